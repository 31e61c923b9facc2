/* command_setting.c — dot-commands that print or change a setting. */
#include "command.h"

#include "notice.h"
#include "prompt.h"

/* ---- on and off ------------------------------------------------------------------------------ */

void command_toggle(struct session *s, const struct statement_words *w, bool *value)
{
    if (w->count == 0)
        (void)puts(*value ? "on" : "off");
    else if (strcmp(w->all, "on") == 0 || strcmp(w->all, "off") == 0)
        *value = strcmp(w->all, "on") == 0;
    else
        session_error(s, "invalid option '%s'. Use 'on' or 'off'%s", w->all,
                      value == &s->bail ? "" : " (default)");
}

/* Until .timer is used, only writes show their time, as in older releases of rqlite. */
void command_timer(struct session *s, const struct statement_words *w)
{
    const unsigned failures = s->failures;

    command_toggle(s, w, &s->timer);
    if (w->count > 0 && s->failures == failures)
        s->writetime = s->timer;
}

/* ---- texts ----------------------------------------------------------------------------------- */

static void text_setting(struct session *s, const struct statement_words *w, char *value,
                         size_t cap)
{
    if (w->count == 0)
        notice_print(stdout, "%s\n", value);
    else if (strlen(w->all) >= cap)
        session_error(s, "the text is longer than %zu bytes", cap - 1);
    else
        (void)strcpy(value, w->all);
}

void command_nullvalue(struct session *s, const struct statement_words *w)
{
    text_setting(s, w, s->null_text, sizeof(s->null_text));
}

void command_prompt(struct session *s, const struct statement_words *w)
{
    if (strlen(w->all) < sizeof(s->input.prompt) && prompt_is_valid(w->all))
        (void)strcpy(s->input.prompt, w->all);
    else
        session_error(s,
                      "invalid prompt. Use at most %zu bytes, with %%h, %%d, %%l, %%t, %%n or %%%%",
                      sizeof(s->input.prompt) - 1);
}

void command_separator(struct session *s, const struct statement_words *w)
{
    text_setting(s, w, s->texts.separator, sizeof(s->texts.separator));
    if (strcmp(s->texts.separator, "\\t") == 0)
        (void)strcpy(s->texts.separator, "\t");
    s->style.separator = s->texts.separator[0] ? s->texts.separator : NULL;
}

/* ---- the target of results ------------------------------------------------------------------- */

/* Without options, the name of the file needs no quotes. */
bool command_output_choose(struct session *s, const struct statement_words *w, bool may_append)
{
    const char *path = NULL;
    bool appends = false, is_raw = false;
    size_t paths = 0;

    for (size_t i = 0; i < w->count; i++) {
        if (may_append && i + 1 < w->count && strcmp(w->words[i], "-a") == 0) {
            appends = true;
        } else if (strcmp(w->words[i], "--raw") == 0) {
            is_raw = true;
        } else {
            path = w->words[i];
            paths++;
        }
    }
    if ((appends || is_raw) && paths != 1) {
        session_error(s, "usage: %s [--raw] FILE", may_append ? ".output [-a]" : ".once");
        return false;
    }
    if (!session_output(s, paths == 1 ? path : w->all, appends))
        return false;
    s->raw.out = is_raw;
    return true;
}

void command_output(struct session *s, const struct statement_words *w)
{
    (void)command_output_choose(s, w, true);
}

/* ---- overview -------------------------------------------------------------------------------- */

static const char *on_off(bool value)
{
    return value ? "on" : "off";
}

/* Prints the seven lines of rqlite. Settings that rqlite does not have are printed only if they
 * differ from their defaults. */
void command_show(struct session *s, const struct statement_words *w)
{
    (void)w;
    if (!s->bail)
        (void)puts("  bail: off");
    (void)printf("  blobarray: %s\n", on_off(s->blobarray));
    (void)printf("  changes: %s\n", on_off(s->changes));
    (void)printf("  consistency: %s\n", s->level);
    if (client_database(s->client)[0])
        (void)printf("  database: %s\n", client_database(s->client));
    (void)printf("  forcewrites: %s\n", on_off(s->forcewrites));
    if (!s->style.headers)
        (void)puts("  headers: off");
    (void)printf("  mode: %s\n", print_mode_name(s->style.mode));
    if (strcmp(s->null_text, "NULL") != 0)
        notice_print(stdout, "  nullvalue: %s\n", s->null_text);
    notice_print(stdout, "  output: %s\n", s->out_name);
    if (s->style.separator)
        notice_print(stdout, "  separator: %s\n", s->texts.separator);
    (void)printf("  timer: %s\n", on_off(s->timer));
    if (s->input.echo)
        (void)puts("  echo: on");
    if (s->style.layout.align)
        (void)puts("  align: on");
    if (s->style.layout.rows_max > 0)
        (void)printf("  maxrows: %u\n", s->style.layout.rows_max);
    if (s->style.layout.wrap > 0)
        (void)printf("  wrap: %u\n", s->style.layout.wrap);
    if (!s->input.confirm)
        (void)puts("  confirm: off");
    if (s->input.multiline)
        (void)puts("  multiline: on");
    if (s->requests.freshness_ms > 0)
        (void)printf("  freshness: %lldms%s\n", (long long)s->requests.freshness_ms,
                     s->requests.strict ? " strict" : "");
    if (s->requests.queue)
        (void)puts("  queue: on");
    if (s->requests.timeout_ms > 0)
        (void)printf("  timeout: %lldms\n", (long long)s->requests.timeout_ms);
}
