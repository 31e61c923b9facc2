/* submit.c — the steps between SQL of the user and query.c. */
#include "submit.h"

#include "confirm.h"
#include "query.h"
#include "reason.h"

#include <rq/shell_text/statement.h>
#include <rq/sql/script.h>
#include <rq/util/lines.h>

#include <errno.h>

void submit_implied_end(struct session *s)
{
    if (s->input.implied != SQL_IMPLIED_OPEN)
        return;
    s->input.implied = SQL_IMPLIED_NONE;
    query_run(s, slice_str("COMMIT"));
}

/* Begins or commits the implied transaction. It cannot return rows, so a query ends it too. */
static void implied_follow(struct session *s, struct slice statement)
{
    if (s->input.implied == SQL_IMPLIED_NONE)
        return;
    if (statement_returns_rows(statement)) {
        submit_implied_end(s);
        s->input.implied = SQL_IMPLIED_NONE;
        return;
    }
    const char *control = sql_implied_follow(&s->input.implied, statement);
    if (control)
        query_run(s, slice_str(control));
}

/* Runs the statements of one input up to the first that fails. */
static void run_statements(struct session *s, struct slice sql)
{
    const unsigned failures = s->failures;
    const bool typed = s->input.typed, once = s->once && !s->exporting;
    const uint8_t *counted = sql.data;
    struct slice statement;

    if (sql_classify(sql) == SQL_CLASS_EMPTY)
        query_run(s, sql); /* rqlite's shell sends a comment too */
    while (!s->leaving && statement_next(&sql, &statement)) {
        /* Several statements on a line are a script. */
        s->input.typed = s->input.typed && sql_classify(sql) == SQL_CLASS_EMPTY;
        if (s->failures == failures) {
            s->input.place.line +=
                lines_count(slice_of(counted, (size_t)(statement.data - counted)));
            counted = statement.data;
            implied_follow(s, statement);
        }
        if (s->failures == failures)
            query_run(s, statement);
        else
            query_skip(s, statement);
    }
    s->input.typed = typed;
    if (once && s->transaction.state != SESSION_TRANSACTION_COLLECTING) {
        s->once = false;
        session_output(s, NULL, false);
    }
}

/* A further statement on the line could follow the end of the transaction. */
static bool can_be_rolled_back(const struct session *s, struct slice sql)
{
    struct slice first;

    return s->transaction.state != SESSION_TRANSACTION_NONE && statement_next(&sql, &first) &&
           sql_classify(sql) == SQL_CLASS_EMPTY;
}

void submit_sql(struct session *s, struct slice sql)
{
    if (sql.len > 0 && memchr(sql.data, '\0', sql.len))
        session_error(s, "the statement contains a NUL byte and was not sent");
    else if (!s->input.typed && statement_is_cut(sql))
        session_error(s, "the input ends inside a quote, a comment or a trigger: its last "
                         "statement was not sent");
    else if (!confirm_applies(s) || !statement_is_destructive(sql) || can_be_rolled_back(s, sql) ||
             confirm_ask(s))
        run_statements(s, sql);
}

bool submit_load(struct session *s, const char *path, struct buf *sql)
{
    char piece[4096];
    FILE *f = session_open(s, path);
    if (!f)
        return false;
    while (!sql->failed) {
        const size_t len = fread(piece, 1, sizeof(piece), f);
        if (len == 0)
            break;
        (void)buf_append(sql, piece, len);
    }
    bool complete = !sql->failed && !ferror(f);
    if (!complete)
        session_error(s, "read %s: %s", path,
                      sql->failed ? "the file is too large" : reason_of(errno));
    (void)fclose(f);
    return complete;
}
