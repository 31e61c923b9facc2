/* command_export.c — .export writes one result to a file. The file changes only after success. */
#include "command.h"

#include "submit.h"
#include "target.h"

/* Returns the mode that the extension of a file names; PRINT_MODES if it names none. */
static enum print_mode mode_of_path(const char *path)
{
    const char *dot = strrchr(path, '.');

    return dot ? print_mode_of(dot + 1) : PRINT_MODES;
}

/* Runs the query with t as the target of results. Returns false after printing a message. */
static bool rows_write(struct session *s, const struct target *t, enum print_mode mode,
                       struct slice sql)
{
    const struct session before = *s;

    s->out = t->file;
    s->out_name = mem_must_strdup(t->path);
    s->style.mode = mode;
    s->style.escape = false;
    s->style.layout = (struct print_layout){0};
    s->outcome = SESSION_GOOD;
    s->exporting = true;
    submit_sql(s, sql);
    bool good = s->outcome == SESSION_GOOD;
    s->exporting = false;
    s->out = before.out;
    mem_free(s->out_name);
    s->out_name = before.out_name;
    s->style = before.style;
    if (before.outcome != SESSION_GOOD && s->outcome != SESSION_INTERRUPTED)
        s->outcome = before.outcome;
    if (good && ferror(t->file)) {
        session_error(s, "write %s: not everything could be written", t->path);
        return false;
    }
    return good;
}

void command_export(struct session *s, const struct statement_words *w)
{
    enum print_mode mode = w->count > 1 ? print_mode_of(w->words[1]) : PRINT_MODES;
    struct slice sql = w->raw;
    struct err_text why;
    struct target t;

    (void)statement_take_word(&sql);
    if (mode != PRINT_MODES)
        (void)statement_take_word(&sql);
    else if (w->count > 0)
        mode = mode_of_path(w->words[0]);
    if (sql.len == 0 || statement_kind_of(sql) != STATEMENT_READ)
        session_error(s, "please specify a file and a query: .export FILE [MODE] SELECT …");
    else if (mode == PRINT_MODES)
        session_error(s, "the name of the file does not end with a format that the shell writes, "
                         "such as .csv, .tsv, .json or .jsonl: rename it, or give a MODE");
    else if (s->transaction.state == SESSION_TRANSACTION_COLLECTING)
        session_error(s, "collected statements have no result yet: COMMIT or ROLLBACK first");
    else if (target_open(&t, w->words[0], &why) != 0)
        session_error(s, "%s", why.text);
    else if (!rows_write(s, &t, mode, sql))
        target_abort(&t);
    else if (target_commit(&t, &why) != 0)
        session_error(s, "%s", why.text);
}
