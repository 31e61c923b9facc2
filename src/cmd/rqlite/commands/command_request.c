/* command_request.c — dot-commands that change how statements are sent. */
#include "command.h"

#include "queue.h"

#include <rq/shell_text/options.h>

/* Returns false after printing a message; *ms is then unchanged. */
static bool duration_parse(struct session *s, const char *text, int64_t *ms)
{
    if (options_duration_ms(text, ms) == 0)
        return true;
    session_error(s, "invalid duration '%s'. Use seconds, or a duration such as 500ms or 1m30s",
                  text);
    return false;
}

void command_timeout(struct session *s, const struct statement_words *w)
{
    if (w->count == 0)
        (void)printf("%lldms\n", (long long)client_settings_of(s->client)->timeout_ms);
    else if (duration_parse(s, w->all, &s->requests.timeout_ms))
        client_set_timeout(s->client, s->requests.timeout_ms);
}

static void consistency_show(const struct session *s)
{
    const struct session_requests *r = &s->requests;

    if (r->freshness_ms == 0)
        (void)puts(s->level);
    else
        (void)printf("%s %lldms%s\n", s->level, (long long)r->freshness_ms,
                     r->strict ? " strict" : "");
}

void command_consistency(struct session *s, const struct statement_words *w)
{
    static const char *const levels[] = {"none", "weak", "linearizable", "strong"};
    const bool strict = w->count == 3 && strcmp(w->words[2], "strict") == 0;
    const bool has_age = (w->count == 2 || strict) && strcmp(w->words[0], "none") == 0;
    const char *level = has_age ? "none" : w->all;
    int64_t freshness_ms = 0;

    if (w->count == 0) {
        consistency_show(s);
        return;
    }
    if (has_age && !duration_parse(s, w->words[1], &freshness_ms))
        return;
    for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++)
        if (strcmp(levels[i], level) == 0) {
            (void)strcpy(s->level, level);
            s->requests.freshness_ms = freshness_ms;
            s->requests.strict = strict;
            return;
        }
    session_error(s, "invalid consistency '%s'. Use 'none', 'weak', 'linearizable', or 'strong'",
                  w->all);
}

void command_queue(struct session *s, const struct statement_words *w)
{
    if (w->count == 0)
        (void)printf("%s\n", s->requests.queue ? "on" : "off");
    else if (strcmp(w->all, "flush") == 0)
        (void)queue_flush(s);
    else if (strcmp(w->all, "on") == 0 || strcmp(w->all, "off") == 0)
        s->requests.queue = strcmp(w->all, "on") == 0;
    else
        session_error(s, "invalid option '%s'. Use 'on', 'off' (default) or 'flush'", w->all);
}
