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

void command_freshness(struct session *s, const struct statement_words *w)
{
    struct session_requests *r = &s->requests;
    bool strict = w->count == 2 && strcmp(w->words[1], "strict") == 0;

    if (w->count == 0 && r->freshness_ms == 0)
        (void)printf("off\n");
    else if (w->count == 0)
        (void)printf("%lldms%s\n", (long long)r->freshness_ms, r->strict ? " strict" : "");
    else if (strcmp(w->all, "off") == 0)
        r->freshness_ms = 0;
    else if (duration_parse(s, strict ? w->words[0] : w->all, &r->freshness_ms))
        r->strict = strict;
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
