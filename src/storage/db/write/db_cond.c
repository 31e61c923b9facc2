/* db_cond.c — evaluates the condition of a write on the tip, directly before its statements.
 *
 *   if_index   true if nothing has changed data after the request that returned this index
 *   if, is     true if the query returns exactly these rows; without `is`: at least one row
 *
 * Several requests can share an entry. Its index then does not tell which of them a client has
 * seen, so if_index is false for it. */
#include "db_int.h"

/* ---- validation ------------------------------------------------------------------------------ */

static const char *text_refused(struct slice sql)
{
    struct slice rest = sql, statement;

    if (!sql_split_next(&rest, &statement))
        return "a condition must be a query";
    if (!sql_begins_with(statement, "SELECT VALUES WITH"))
        return "a condition must be a query: SELECT, VALUES or WITH";
    if (sql_split_next(&rest, &statement))
        return "a condition must be one statement";
    return NULL;
}

static struct slice query_of(const struct wire_cmd *c, struct wire_cmd *condition, uint32_t *params)
{
    struct slice sql = slice_of(NULL, 0);

    wire_cmd_if_open(c, condition);
    if (wire_cmd_next(condition, &sql, params))
        UNREACHABLE(); /* wire_cmd_open has validated it */
    return sql;
}

const char *db_condition_refused(struct slice payload)
{
    struct wire_cmd c, condition;
    uint32_t params;

    if (!wire_cmd_must_log(payload) || wire_cmd_open(payload, false, &c) ||
        !(c.flags & WIRE_CMD_IF))
        return NULL;
    return text_refused(query_of(&c, &condition, &params));
}

/* ---- comparing rows -------------------------------------------------------------------------- */

struct checker {
    struct db_sink sink;  /* must be the first field */
    bool exactly;         /* compare with `rows`; otherwise any row is sufficient */
    struct wire_cmd rows; /* expected rows that were not compared yet */
    uint64_t count;       /* rows that matched */
    bool differs;
    struct err_text *why; /* stays empty unless the query fails */
};

static struct checker *checker_of(struct db_sink *s)
{
    return (struct checker *)(void *)s;
}

/* Compares like SQLite: 5 equals 5.0. 2^63 is the first real that no integer equals. */
static bool number_equal(int64_t integer, double real)
{
    double limit = 9223372036854775808.0;

    return real >= -limit && real < limit && (int64_t)real == integer &&
           !((double)(int64_t)real < real) && !((double)(int64_t)real > real);
}

static bool value_equal(const struct db_value *v, const struct wire_param *p)
{
    switch (v->type) {
    case DB_NULL:
        return p->type == WIRE_NULL;
    case DB_INTEGER:
        return p->type == WIRE_INTEGER ? p->integer == v->integer
                                       : p->type == WIRE_REAL && number_equal(v->integer, p->real);
    case DB_REAL:
        return p->type == WIRE_REAL ? !(p->real < v->real) && !(p->real > v->real)
                                    : p->type == WIRE_INTEGER && number_equal(p->integer, v->real);
    case DB_TEXT:
        return p->type == WIRE_TEXT && slice_equal(p->bytes, v->bytes);
    case DB_BLOB:
        return p->type == WIRE_BLOB && slice_equal(p->bytes, v->bytes);
    }
    UNREACHABLE();
}

static bool row_equal(struct checker *j, const struct db_value *values, uint32_t count)
{
    struct wire_param p;
    struct slice none;
    uint32_t wanted;

    if (wire_cmd_next(&j->rows, &none, &wanted) || wanted != count)
        return false;
    for (uint32_t i = 0; i < count; i++)
        if (wire_cmd_next_param(&j->rows, &p) || !value_equal(&values[i], &p))
            return false;
    return true;
}

static int on_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct checker *j = checker_of(s);

    j->count++;
    j->differs = j->exactly && !row_equal(j, values, count);
    return j->differs || !j->exactly; /* stop: the result is known */
}

static void on_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    struct checker *j = checker_of(s);

    (void)as_query;
    (void)sqlite_rc;
    (void)err_set(j->why, ERR_SQL, "condition: %.*s",
                  text.len < ERR_TEXT_MAX ? (int)text.len : ERR_TEXT_MAX, (const char *)text.data);
}

static void on_columns(struct db_sink *s, const struct db_columns *c)
{
    (void)s;
    (void)c;
}

static void on_end(struct db_sink *s, uint64_t elapsed_ns)
{
    (void)s;
    (void)elapsed_ns;
}

static bool is_met(struct checker *j)
{
    struct slice none;
    uint32_t params;

    if (!j->exactly)
        return j->count > 0;
    return !j->differs && wire_cmd_next(&j->rows, &none, &params) != 0;
}

/* ---- evaluation ------------------------------------------------------------------------------ */

static int query_evaluate(struct db *d, const struct wire_cmd *cmd, struct db_run *write, bool *met,
                          struct err_text *why)
{
    static const struct db_sink_ops ops = {
        .columns = on_columns, .row = on_row, .end = on_end, .error = on_error};
    struct checker j = {.sink.ops = &ops, .exactly = cmd->flags & WIRE_CMD_IS, .why = why};
    struct db_run run = *write;
    uint32_t params;
    bool ok;
    struct slice sql = query_of(cmd, &j.rows, &params);
    const char *refused = text_refused(sql);

    if (refused) {
        (void)err_set(why, ERR_SQL, "%s", refused);
        return 0;
    }
    int rc = db_params_read(&d->writer.params, &j.rows, params);
    run.params = d->writer.params;
    run.mode = DB_RUN_QUERY;
    run.sink = &j.sink;
    run.failure = NULL;
    if (rc == 0)
        rc = db_run_text(&run, sql, &ok);
    write->stopped = run.stopped;
    *met = why->text[0] == '\0' && is_met(&j);
    return rc;
}

int db_cond_evaluate(struct db *d, const struct wire_cmd *cmd, struct db_run *run, bool *met)
{
    const struct db_replicated *s = &d->writer.state;
    struct db_sink *sink = run->sink;
    struct err_text why;
    int rc = 0;

    why.text[0] = '\0';
    *met =
        !(cmd->flags & WIRE_CMD_IF_INDEX) || s->changed_index + s->changed_by_many <= cmd->if_index;
    if (*met && (cmd->flags & WIRE_CMD_IF)) {
        *met = false;
        rc = query_evaluate(d, cmd, run, met, &why);
    }
    if (rc || *met)
        return rc;
    if (why.text[0] == '\0' && sink->ops->note)
        sink->ops->note(sink, DB_NOTE_UNMET, 0);
    sink->ops->request_error(sink, slice_str(why.text[0] ? why.text : "condition not met"));
    return 0;
}
