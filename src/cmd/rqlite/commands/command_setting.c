/* command_setting.c — dot-commands that print or change a setting. */
#include "command.h"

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
        (void)puts(value);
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
    text_setting(s, w, s->separator, sizeof(s->separator));
    if (strcmp(s->separator, "\\t") == 0)
        (void)strcpy(s->separator, "\t");
    s->style.separator = s->separator[0] ? s->separator : NULL;
}

void command_output(struct session *s, const struct statement_words *w)
{
    bool append = w->count > 1 && strcmp(w->words[0], "-a") == 0;

    if (append && w->count > 2)
        session_error(s, "usage: .output -a FILE");
    else
        session_output(s, append ? w->words[1] : w->all, append);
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
        (void)printf("  nullvalue: %s\n", s->null_text);
    (void)printf("  output: %s\n", s->out_name);
    if (s->style.separator)
        (void)printf("  separator: %s\n", s->separator);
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
