/* api_hrana_plan.c — reads the SQL of a libSQL request, decides how its next step is executed, and
 * builds the payload. It changes nothing outside of the request, so api_hrana.c can call it in a
 * job. */
#include "api_hrana.h"

/* ---- texts and arguments --------------------------------------------------------------------- */

/* Finds the text of a request. must_be_single: the text must have exactly one statement. Returns
 * false and sets *e if there is none. */
static bool text_find(struct api_hrana_plan *p, struct hrana_text *t, bool must_be_single,
                      struct api_hrana_error *e)
{
    struct slice rest, statement;

    if (t->has_id && !api_stream_text(p->stream, t->id, &t->sql)) {
        *e = api_hrana_error_of("SQL_NOT_FOUND", "no SQL text is stored with this sql_id");
        return false;
    }
    rest = t->sql;
    p->stored_bytes += t->has_id ? t->sql.len : 0;
    if (p->stored_bytes > LIMIT_STORED_USE_BYTES)
        *e = api_hrana_error_of("SQL_STORE_TOO_MANY",
                                "the stored SQL that this request uses is larger than 16 MB");
    else if (must_be_single && !sql_split_next(&rest, &statement))
        *e = api_hrana_error_of("SQL_NO_STATEMENT", "SQL string does not contain any statement");
    else if (must_be_single && sql_split_next(&rest, &statement))
        *e = api_hrana_error_of("SQL_MANY_STATEMENTS",
                                "SQL string contains more than one statement");
    else
        return true;
    return false;
}

/* Finds the text of a statement, and orders its arguments. Returns as text_find. */
static bool statement_find(struct api_hrana_plan *p, struct hrana_statement *s,
                           struct api_hrana_error *e)
{
    struct arena *arena = &p->conn->arena;
    struct err_text why;

    if (!text_find(p, &s->text, true, e))
        return false;
    s->inserts = sql_is_insert(s->text.sql);
    int rc = hrana_bind(s, arena, &why);
    if (rc == ERR_INVALID)
        s->refusal = arena_dup(arena, why.text, strlen(why.text));
    if (rc && !s->refusal)
        *e = api_hrana_error_of("NOMEM", err_text_of(ERR_NOMEM));
    return !e->code;
}

static void batch_begin(struct api_hrana_plan *p, struct hrana_request *q,
                        struct api_hrana_error *e)
{
    p->outcomes = arena_alloc(&p->conn->arena, (q->step_count + 1) * sizeof(*p->outcomes));
    if (!p->outcomes) {
        *e = api_hrana_error_of("NOMEM", err_text_of(ERR_NOMEM));
        return;
    }
    for (uint32_t i = 0; i < q->step_count; i++)
        if (!statement_find(p, &q->steps[i].statement, e))
            return;
}

/* ---- payloads -------------------------------------------------------------------------------- */

static enum wire_cmd_kind command_of(enum wire_request_kind kind)
{
    if (kind == WIRE_QUERY)
        return WIRE_CMD_QUERY;
    if (kind == WIRE_EXECUTE)
        return WIRE_CMD_EXECUTE;
    return WIRE_CMD_REQUEST;
}

static struct buf *payload_begin(struct api_hrana_plan *p, enum wire_request_kind kind,
                                 uint16_t flags)
{
    struct buf *payload = &p->conn->payload;

    p->kind = kind;
    buf_reset(payload, 64 * 1024);
    wire_cmd_begin(payload, command_of(kind), flags, slice_of(NULL, 0));
    return payload;
}

static void statement_put(struct buf *payload, const struct hrana_statement *s)
{
    wire_cmd_statement(payload, s->text.sql);
    for (uint32_t i = 0; i < s->param_count; i++)
        wire_cmd_param(payload, &s->params[i]);
}

static void payload_finish(struct api_hrana_plan *p, enum api_hrana_action action)
{
    struct buf *payload = &p->conn->payload;

    p->action = action;
    p->payload_rc = wire_cmd_finish(payload);
    if (p->payload_rc == 0 && p->kind == WIRE_REQUEST)
        p->statements = api_transaction_statements_of(buf_slice(payload));
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* A client that may only read gets a read connection, which refuses all changes. */
static enum wire_request_kind kind_of(const struct api_hrana_plan *p, struct slice sql)
{
    static const enum wire_request_kind kinds[] = {[SQL_EFFECT_UNKNOWN] = WIRE_REQUEST,
                                                   [SQL_EFFECT_READS] = WIRE_QUERY,
                                                   [SQL_EFFECT_WRITES] = WIRE_EXECUTE};
    return p->conn->request.read_only ? WIRE_QUERY : kinds[sql_effect_of(sql)];
}

static void refuse(struct api_hrana_plan *p, const char *code, const char *prefix, const char *text)
{
    p->action = API_HRANA_REFUSE;
    p->error = (struct api_hrana_error){.code = code, .text = slice_str(text), .prefix = prefix};
}

/* A temporary object ends with its request to src/node. So the rest of a sequence becomes a part of
 * that request. Otherwise a script could copy rows to such a table, delete the originals, and so
 * lose the rows. */
static void temporary_plan(struct api_hrana_plan *p, const struct hrana_statement *s)
{
    bool joins = p->request->kind == HRANA_SEQUENCE;
    struct slice rest = p->rest, statement;

    while (joins && sql_split_next(&rest, &statement))
        joins = sql_control_parse(statement).kind == SQL_CONTROL_NONE;
    if (!joins) {
        refuse(p, "SQLITE_UNKNOWN", "SQLite error: ", SQL_TEMPORARY_TEXT);
        return;
    }
    const struct slice whole = p->request->text.sql;
    wire_cmd_statement(
        payload_begin(p, WIRE_EXECUTE, 0),
        slice_of(s->text.sql.data, (size_t)(whole.data + whole.len - s->text.sql.data)));
    p->rest.len = 0;
    payload_finish(p, API_HRANA_STATEMENT);
}

static void statement_plan(struct api_hrana_plan *p, const struct hrana_statement *s)
{
    p->control = sql_control_parse(s->text.sql);
    const bool autocommits = !p->in_transaction && p->control.kind == SQL_CONTROL_NONE;

    if (s->refusal) {
        refuse(p, "ARGS_INVALID", "Arguments do not match SQL parameters: ", s->refusal);
    } else if (autocommits && !p->conn->request.read_only && sql_creates_temporary(s->text.sql)) {
        temporary_plan(p, s);
    } else {
        statement_put(payload_begin(p, autocommits ? kind_of(p, s->text.sql) : WIRE_REQUEST, 0), s);
        payload_finish(p, API_HRANA_STATEMENT);
    }
}

static void span_plan(struct api_hrana_plan *p, const struct hrana_step *steps)
{
    const struct hrana_transaction *t = &p->span;
    enum wire_request_kind kind = 0;

    for (uint32_t i = t->begin + 1; i < t->commit; i++) {
        enum wire_request_kind k = kind_of(p, steps[i].statement.text.sql);
        if (kind == 0)
            kind = k;
        else if (kind != k)
            kind = WIRE_REQUEST; /* it allows both reads and writes */
    }
    if (t->mode == SQL_TRANSACTION_READ)
        kind = WIRE_QUERY;
    struct buf *payload = payload_begin(p, kind, WIRE_CMD_TRANSACTION);
    for (uint32_t i = t->begin + 1; i < t->commit; i++)
        statement_put(payload, &steps[i].statement);
    payload_finish(p, API_HRANA_SPAN);
}

static void batch_plan(struct api_hrana_plan *p, const struct hrana_request *q)
{
    if (!p->in_transaction && hrana_transaction_at(q->steps, q->step_count, p->step, &p->span))
        span_plan(p, q->steps);
    else if (hrana_condition_met(q->steps[p->step].condition, p->outcomes, !p->in_transaction))
        statement_plan(p, &q->steps[p->step].statement);
    else
        p->action = API_HRANA_SKIP;
}

/* Only the writer knows the schema of a transaction that holds it. */
static void describe_plan(struct api_hrana_plan *p, struct slice sql)
{
    p->by_writer = p->holds_writer && sql_classify(sql) != SQL_CLASS_TRANSACTION;
    wire_cmd_statement(payload_begin(p, p->by_writer ? WIRE_REQUEST : WIRE_QUERY, 0), sql);
    payload_finish(p, API_HRANA_DESCRIBE);
}

/* Finds all texts and arguments of the request, or sets p->error. */
static void request_prepare(struct api_hrana_plan *p)
{
    struct hrana_request *q = p->request;

    if (q->kind == HRANA_EXECUTE)
        (void)statement_find(p, &q->statement, &p->error);
    else if (q->kind == HRANA_BATCH)
        batch_begin(p, q, &p->error);
    else if (text_find(p, &q->text, q->kind == HRANA_DESCRIBE, &p->error))
        p->rest = q->text.sql;
}

void api_hrana_plan_next(struct api_hrana_plan *p)
{
    struct hrana_request *q = p->request;
    struct hrana_statement next = {0};

    p->error.code = NULL;
    if (p->first)
        request_prepare(p);
    p->first = false;
    if (p->error.code)
        p->action = API_HRANA_FAIL;
    else if (q->kind == HRANA_EXECUTE)
        statement_plan(p, &q->statement);
    else if (q->kind == HRANA_DESCRIBE)
        describe_plan(p, q->text.sql);
    else if (q->kind == HRANA_BATCH && p->step < q->step_count)
        batch_plan(p, q);
    else if (q->kind == HRANA_SEQUENCE && sql_split_next(&p->rest, &next.text.sql))
        statement_plan(p, &next);
    else
        p->action = API_HRANA_END;
}
