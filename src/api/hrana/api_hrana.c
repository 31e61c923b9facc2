/* api_hrana.c — executes the requests of a libSQL client on a stream, one after the other
 * (docs/reference/libsql.md). Each statement is one request to src/node:
 *
 *   body ─► next request ─► plan its next step ─► node_submit ─► encoded records ─► response
 *              ▲                 ▲───────────────────────────────────┤
 *              └─────────────────────────────────────────────────────┘
 *
 * The steps of a batch from BEGIN to COMMIT (a span) are one request. Other transactions use
 * api_transaction.c. LOOP thread; the steps of a large body are planned in jobs. */
#include "api_hrana.h"
#include "api_activity.h"
#include "api_hrana_record.h"

#include <rq/util/endian.h>

enum { REQUESTS_PER_TURN = 1024 }; /* of those without SQL */

struct hrana {
    struct api_op op; /* must be the first field */
    struct api_stream *stream;
    struct hrana_body body; /* in the arena of the connection */
    struct api_hrana_answer answer;
    void (*done)(struct api_request *r, const struct api_hrana_result *result);
    uint32_t at;   /* number of the current request */
    bool begun;    /* the current request is started in the response */
    bool failed;   /* the current request has failed as a whole */
    bool closed;   /* the stream ends with this response */
    bool executed; /* an earlier request to src/node has ended */
    bool waits;    /* a job, or a request to src/node, is pending */
    /* The request to src/node has failed; its later records are ignored. */
    bool node_request_failed;
    bool in_span;               /* the request to src/node consists of the steps of plan.span */
    bool commits;               /* … commits the open transaction */
    bool locks;                 /* … takes the writer for its BEGIN */
    struct sql_control control; /* … is this statement of the open transaction */
    struct api_hrana_plan plan;
    struct env_turn turn;
    struct api *api;
    size_t answer_bytes; /* its part of api.bytes.hrana_answers */
    size_t input_bytes;  /* of the body, and of the stored texts that it has used so far */
};

static void run(struct hrana *h);

static struct hrana *hrana_of(struct api_op *op)
{
    return LIST_ENTRY(op, struct hrana, op);
}

static bool is_read_only(const struct hrana *h)
{
    return h->op.conn->request.read_only;
}

static struct api_hrana_error blocked(void)
{
    return api_hrana_error_of("BLOCKED",
                              "Operation was blocked: SQL write operations are forbidden (current "
                              "session doesn't have write permission)");
}

/* ---- end of a request ------------------------------------------------------------------------ */

static void hrana_free(struct hrana *h)
{
    env_turn_cancel(&h->turn);
    h->api->bytes.hrana_answers -= h->answer_bytes;
    api_hrana_answer_fini(&h->answer);
    mem_free(h);
}

static void hrana_close(void *ctx)
{
    struct hrana *h = ctx;

    api_stream_close(h->stream);
    hrana_free(h);
}

/* The client has disconnected. It does not know the state of its stream, so the stream is
 * closed. */
static void hrana_disconnected(struct api_op *op)
{
    struct hrana *h = hrana_of(op);

    api_stream_transaction_end(h->stream);
    api_job_release(h->plan.conn, hrana_close, h);
}

/* Responds with an error instead of the results. */
static void give_up(struct hrana *h, int status, struct wire_failure f,
                    const struct api_hrana_error *e)
{
    struct api_request *r = api_op_end(&h->op);
    struct err_text text; /* e->text may belong to the transaction of the stream */

    (void)err_set(&text, 0, "%.*s", (int)e->text.len, (const char *)e->text.data);
    const struct api_hrana_error copy = api_hrana_error_of(e->code, text.text);
    api_stream_close(h->stream);
    h->done(r, &(struct api_hrana_result){.error = &copy, .failure = f, .status = status});
    hrana_free(h);
}

static void finish(struct hrana *h)
{
    ASSERT(!h->waits);
    if (h->answer.out.failed) {
        const struct api_hrana_error e = api_hrana_error_of(
            "RESPONSE_TOO_LARGE", "the response is larger than 64 MB, or too many large responses "
                                  "are in progress for the memory of the node; the statements were "
                                  "executed, and an open transaction was rolled back");
        give_up(h, 500, (struct wire_failure){ERR_TOO_BIG, WIRE_OUTCOME_UNKNOWN}, &e);
        return;
    }
    struct api_request *r = api_op_end(&h->op);
    if (h->closed)
        api_stream_close(h->stream);
    h->done(r, &(struct api_hrana_result){.stream = h->closed ? NULL : h->stream,
                                          .answer = &h->answer,
                                          .status = h->answer.status});
    hrana_free(h);
}

/* ---- results of steps ------------------------------------------------------------------------ */

static bool is_batch(const struct hrana *h)
{
    return h->body.requests[h->at].kind == HRANA_BATCH;
}

static void outcome_set(struct hrana *h, enum hrana_outcome outcome)
{
    if (is_batch(h))
        h->plan.outcomes[h->plan.step++] = outcome;
}

static void step_done(struct hrana *h)
{
    api_hrana_done(&h->answer, 0, NULL);
    outcome_set(h, HRANA_OK);
}

static void step_failed(struct hrana *h, const struct api_hrana_error *e)
{
    if (is_batch(h))
        api_hrana_error(&h->answer, e);
    else
        api_hrana_fail(&h->answer, e);
    h->failed = !is_batch(h);
    outcome_set(h, HRANA_FAILED);
}

static void step_skipped(struct hrana *h)
{
    api_hrana_skip(&h->answer);
    outcome_set(h, HRANA_SKIPPED);
}

static const struct hrana_statement *current_statement(const struct hrana *h)
{
    const struct hrana_request *q = &h->body.requests[h->at];

    return q->kind == HRANA_BATCH ? &q->steps[h->plan.step].statement : &q->statement;
}

/* Writes the result of BEGIN, when the first record of the span arrives. */
static void span_begin(struct hrana *h)
{
    if (h->in_span && h->plan.step == h->plan.span.begin)
        step_done(h);
}

/* Writes the results of the remaining steps. failed: one of the steps has failed. */
static void span_end(struct hrana *h, bool failed)
{
    uint32_t rollback = h->plan.span.commit + 1;

    span_begin(h);
    while (h->plan.step <= rollback) {
        if (h->plan.step == (failed ? rollback : h->plan.span.commit))
            step_done(h);
        else
            step_skipped(h);
    }
    h->in_span = false;
}

/* ---- records --------------------------------------------------------------------------------- */

/* As in libSQL's server, only the result of an INSERT has the rowid. */
static void record_done(struct hrana *h, struct slice counts)
{
    const int64_t rowid = (int64_t)get_u64(counts.data + 8);

    api_hrana_done(&h->answer, (int64_t)get_u64(counts.data),
                   current_statement(h)->inserts ? &rowid : NULL);
    outcome_set(h, HRANA_OK);
}

static void record_error(struct hrana *h, struct slice record)
{
    enum { PRIMARY_MASK = 0xFF, CODE_READONLY = 8 }; /* sqlite.org/rescode.html */
    const uint32_t code = get_u32(record.data);
    struct api_hrana_error e =
        api_hrana_error_of_sqlite(code, slice_of(record.data + 4, record.len - 4));

    if (is_read_only(h) && (code & PRIMARY_MASK) == CODE_READONLY)
        e = blocked();
    step_failed(h, &e);
    if (h->in_span)
        span_end(h, true);
}

static void record_take(struct hrana *h, uint8_t kind, struct slice record)
{
    /* Rest of a request that has failed. */
    if (h->node_request_failed)
        return;
    span_begin(h);
    switch (kind) {
    case API_RECORD_COLUMNS:
        h->answer.want_rows = current_statement(h)->want_rows;
        api_hrana_columns(&h->answer, record);
        return;
    case API_RECORD_ROW:
        api_hrana_row(&h->answer, record);
        return;
    case API_RECORD_DONE:
        record_done(h, record);
        return;
    case API_RECORD_DESCRIPTION:
        api_hrana_description(&h->answer, record);
        return;
    default:
        record_error(h, record);
        h->node_request_failed = true;
        return;
    }
}

/* Returns false if the records are malformed: the other node has another version of this
 * program. */
static bool records_take(struct hrana *h, struct slice body)
{
    if (body.len == 0 || body.data[0] != API_BODY_HRANA)
        return false;
    for (struct slice rest = slice_of(body.data + 1, body.len - 1); rest.len > 0;) {
        struct slice record;
        uint8_t kind;
        if (!api_record_next(&rest, &kind, &record))
            return false;
        if (!h->node_request_failed && is_batch(h) && h->plan.step == h->plan.request->step_count)
            return false; /* more results than steps */
        record_take(h, kind, record);
    }
    return true;
}

/* ---- replies of src/node --------------------------------------------------------------------- */

/* A response can have the errors of several statements, so the code of each has to tell its outcome. */
static const char *code_of_error(const struct node_answer *a)
{
    if (!wire_changed_nothing(a->outcome))
        return API_HRANA_OUTCOME_UNKNOWN;
    switch (a->rc) {
    case ERR_ABORTED: /* clients repeat a transaction after this code */
    case ERR_BUSY:
        return "SQLITE_BUSY";
    case ERR_READ_ONLY:
        return "SQLITE_READONLY";
    default:
        return wire_failure_code(a->rc);
    }
}

static struct api_hrana_error error_of_answer(const struct hrana *h, const struct node_answer *a)
{
    if (a->rc == ERR_READ_ONLY && is_read_only(h))
        return blocked();
    return api_hrana_error_of(code_of_error(a), a->text ? a->text : err_text_of(a->rc));
}

/* Ends a request to src/node after its records. e: an error that has no record; NULL: none. */
static void node_request_end(struct hrana *h, const struct api_hrana_error *e)
{
    struct api_stream *s = h->stream;
    bool succeeded = !e && !h->node_request_failed;

    if (e && !h->node_request_failed)
        step_failed(h, e);
    else if ((h->commits || h->locks) && succeeded)
        step_done(h);
    if (h->in_span)
        span_end(h, !succeeded);
    api_stream_savepoints_follow(s, &h->control, succeeded);
    /* After other failures the stream does not return to autocommit until ROLLBACK. */
    if (s->transaction && (s->transaction->state == API_TRANSACTION_COMMITTED ||
                           s->transaction->state == API_TRANSACTION_ROLLED_BACK))
        api_stream_transaction_end(s);
    else if (s->transaction && (h->commits || h->locks)) /* clients may send no ROLLBACK now */
        s->begin_may_replace = s->transaction->state == API_TRANSACTION_ABORTED ||
                               s->transaction->state == API_TRANSACTION_UNKNOWN;
    h->waits = h->node_request_failed = h->commits = h->locks = false;
    h->control.kind = SQL_CONTROL_NONE;
}

/* Status 503 promises that no statement of the body has changed anything. */
static void canceled(struct hrana *h, const struct node_answer *a)
{
    struct api_hrana_error e = error_of_answer(h, a);
    bool unchanged = a->outcome == WIRE_OUTCOME_ROLLED_BACK;
    struct err_text text;

    if (h->executed) {
        static const char partly[] = "a statement was canceled; those before it were executed";
        if (unchanged)
            (void)err_set(&text, 0, "%s", partly);
        else
            (void)err_set(&text, 0, "%s: %.*s", partly, (int)e.text.len, (const char *)e.text.data);
        e.text = slice_str(text.text);
    }
    const struct wire_failure f = {a->rc, h->executed ? WIRE_OUTCOME_UNKNOWN : a->outcome};
    if (!wire_changed_nothing(f.outcome))
        e.code = API_HRANA_OUTCOME_UNKNOWN;
    give_up(h, unchanged && !h->executed ? 503 : 500, f, &e);
}

/* A large response fails while all responses together exceed their limit. */
static void answer_count(struct hrana *h)
{
    const struct limits *limits = &h->api->limits;

    h->api->bytes.hrana_answers += h->answer.out.cap - h->answer_bytes;
    h->answer_bytes = h->answer.out.cap;
    if (h->answer_bytes > limits->http_output_bytes &&
        h->api->bytes.hrana_answers > LIMIT_HRANA_LARGE_ANSWERS * limits->hrana_answer_bytes)
        h->answer.out.failed = ERR_TOO_BIG;
}

static void replied(void *ctx, const struct node_answer *a)
{
    struct api_conn *c = ctx;
    struct api_request *r = &c->request;
    struct hrana *h = hrana_of(r->op);
    struct api_hrana_error e = {0};

    ASSERT(c->busy);
    ASSERT(h->waits);
    const struct mem_scope outer =
        mem_enter(api_conn_account(c, NODE_MEMORY_EXECUTION), MEM_LIMITED);
    if (a->rc)
        e = error_of_answer(h, a);
    else if (!records_take(h, a->body))
        e = api_hrana_error_of("VERSION",
                               "the leader has another version of this program: upgrade all nodes");
    (void)mem_leave(outer);
    answer_count(h);
    if (a->more && !e.code && !h->answer.out.failed) {
        node_request_next_part(c->api->node, r->ticket);
        return;
    }
    if (a->more)
        node_abandon(c->api->node, r->ticket);
    else if (a->rc == 0 && a->session.own)
        h->stream->session = a->session;
    r->ticket = 0;
    api_activity_count(r, a, h->node_request_failed);
    if (a->rc == ERR_CANCELED) {
        canceled(h, a);
        return;
    }
    h->executed = true;
    node_request_end(h, e.code ? &e : NULL);
    run(h);
}

/* Handles an answer that needed no reply of src/node. */
static void answered_now(struct hrana *h, const struct node_answer *a)
{
    const struct api_hrana_error e = a->rc ? error_of_answer(h, a) : (struct api_hrana_error){0};

    node_request_end(h, a->rc ? &e : NULL);
}

/* ---- requests to src/node -------------------------------------------------------------------- */

/* Returns false if the step has failed because of its payload. */
static bool payload_check(struct hrana *h)
{
    const int rc = h->plan.payload_rc;

    if (rc)
        answered_now(h, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
    return rc == 0;
}

/* Submits the payload of the connection outside of an open transaction. */
static void submit(struct hrana *h, uint32_t options)
{
    struct api_conn *c = h->op.conn;
    struct api_request *r = &c->request;

    ASSERT(h->plan.kind == WIRE_QUERY || !is_read_only(h));
    if (!payload_check(h))
        return;
    struct node_request request = api_node_request(r, h->plan.kind, buf_slice(&c->payload));
    if (h->plan.kind != WIRE_QUERY)
        request.f.client = api_auth_client(r);
    else if (c->api->databases.local_reads)
        request.f.level = WIRE_LEVEL_NONE;
    request.f.encode_options = API_ENCODE_HRANA | options;
    request.f.db_timeout_ns = r->params.db_timeout_ns > 0 ? (uint64_t)r->params.db_timeout_ns : 0;
    request.f.in_parts = true;
    request.f.session = h->stream->session;
    request.waits_while_connected = true;
    int rc = api_submit(c->api, &request, replied, c, &r->ticket);
    h->waits = rc == 0;
    if (rc)
        answered_now(h, &(struct node_answer){.rc = rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED});
}

/* Executes the payload in the open transaction, or commits it. */
static void transaction_step(struct hrana *h, bool commits, uint32_t options)
{
    struct api_transaction *t = h->stream->transaction;
    const struct api_transaction_request ask = {&h->op.conn->request, API_ENCODE_HRANA | options,
                                                replied};
    struct node_answer now;

    if (is_read_only(h) && t->mode != SQL_TRANSACTION_READ) /* a WebSocket has another token now */
        (void)api_transaction_abort(t, "the credentials do not permit writes any more");
    if (t->state == API_TRANSACTION_UNKNOWN) {
        const struct api_hrana_error e = api_hrana_error_of(API_HRANA_OUTCOME_UNKNOWN, t->why.text);
        node_request_end(h, &e);
        return;
    }
    if (!commits && !payload_check(h))
        return;
    h->commits = commits;
    if (commits)
        h->waits = api_transaction_commit(t, &ask, slice_of(NULL, 0), &now);
    else
        h->waits = api_transaction_execute(t, &ask, &h->plan.statements, &now);
    if (!h->waits)
        answered_now(h, &now);
}

static void transaction_lock(struct hrana *h)
{
    const struct api_transaction_request ask = {&h->op.conn->request, API_ENCODE_HRANA, replied};
    struct node_answer now;

    h->locks = true;
    h->waits = api_transaction_lock(h->stream->transaction, &ask, &now);
    if (!h->waits)
        answered_now(h, &now);
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Fails the step with an error of SQLite. */
static void step_refused(struct hrana *h, const char *code, const char *text)
{
    const struct api_hrana_error e = {
        .code = code, .text = slice_str(text), .prefix = "SQLite error: "};

    step_failed(h, &e);
}

static void statement_in_transaction(struct hrana *h, const struct sql_control *c)
{
    struct api_stream *stream = h->stream;

    if (c->kind == SQL_CONTROL_BEGIN) {
        step_refused(h, "SQLITE_UNKNOWN", "cannot start a transaction within a transaction");
    } else if (c->kind == SQL_CONTROL_ROLLBACK) {
        api_stream_transaction_end(stream);
        step_done(h);
    } else if (c->kind == SQL_CONTROL_COMMIT ||
               (c->kind == SQL_CONTROL_RELEASE &&
                api_stream_savepoint_depth(stream, c->name) == 1)) {
        transaction_step(h, true, 0);
    } else if (c->kind == SQL_CONTROL_SAVEPOINT && buf_len(&stream->savepoints) > 0 &&
               !api_stream_savepoint_push(stream, c->name)) {
        step_refused(h, "SQLITE_FULL", "the transaction has too many savepoints");
    } else {
        h->control = *c;
        transaction_step(h, false, 0);
    }
}

/* BEGIN, or a SAVEPOINT outside of a transaction. */
static void transaction_begin(struct hrana *h, const struct sql_control *c)
{
    struct api_conn *conn = h->op.conn;
    struct api_stream *stream = h->stream;

    if (!api_stream_may_begin(stream)) {
        step_refused(h, "SQLITE_BUSY", "too many transactions are open, try again");
        return;
    }
    stream->transaction =
        api_transaction_begin(&conn->request, is_read_only(h) ? SQL_TRANSACTION_READ : c->mode,
                              env_random_u64(conn->api->env) | 1, &stream->session);
    if (!stream->transaction ||
        (c->kind == SQL_CONTROL_SAVEPOINT && !api_stream_savepoint_push(stream, c->name))) {
        api_stream_transaction_end(stream);
        step_refused(h, "SQLITE_NOMEM", err_text_of(ERR_NOMEM));
    } else if (c->kind == SQL_CONTROL_SAVEPOINT) {
        h->control = *c;
        transaction_step(h, false, 0);
    } else if (api_transaction_locks_at_begin(stream->transaction)) {
        transaction_lock(h);
    } else {
        step_done(h);
    }
}

static void statement_run(struct hrana *h)
{
    const struct sql_control c = h->plan.control;

    /* After a failed COMMIT, Go's database/sql returns the connection to its pool without a
     * ROLLBACK. Any statement but BEGIN could be meant as a part of the old transaction. */
    if (c.kind == SQL_CONTROL_BEGIN && h->stream->begin_may_replace)
        api_stream_transaction_end(h->stream);
    if (h->stream->transaction) {
        statement_in_transaction(h, &c);
    } else if (c.kind == SQL_CONTROL_BEGIN || c.kind == SQL_CONTROL_SAVEPOINT) {
        transaction_begin(h, &c);
    } else if (c.kind == SQL_CONTROL_COMMIT) {
        step_refused(h, "SQLITE_UNKNOWN", "cannot commit - no transaction is active");
    } else if (c.kind == SQL_CONTROL_ROLLBACK) {
        step_refused(h, "SQLITE_UNKNOWN", "cannot rollback - no transaction is active");
    } else if (c.kind != SQL_CONTROL_NONE) {
        step_refused(h, "SQLITE_UNKNOWN", "no such savepoint: no transaction is active");
    } else {
        submit(h, 0);
    }
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void step_run(struct hrana *h)
{
    const struct api_hrana_plan *p = &h->plan;

    switch (p->action) {
    case API_HRANA_END:
        break;
    case API_HRANA_FAIL:
        api_hrana_fail(&h->answer, &p->error);
        h->failed = true;
        break;
    case API_HRANA_REFUSE:
        step_failed(h, &p->error);
        break;
    case API_HRANA_SKIP:
        step_skipped(h);
        break;
    case API_HRANA_STATEMENT:
        statement_run(h);
        break;
    case API_HRANA_SPAN:
        h->in_span = true;
        if (p->span.commit == p->span.begin + 1) /* an empty transaction */
            span_end(h, false);
        else
            submit(h, 0);
        break;
    case API_HRANA_DESCRIBE:
        if (p->by_writer)
            transaction_step(h, false, API_ENCODE_DESCRIBE);
        else
            submit(h, API_ENCODE_DESCRIBE);
        break;
    }
}

static bool has_step(const struct hrana *h)
{
    const struct api_hrana_plan *p = &h->plan;

    if (h->failed || h->answer.out.failed)
        return false;
    if (p->first)
        return true;
    if (is_batch(h))
        return p->step < p->request->step_count;
    return p->request->kind == HRANA_SEQUENCE && p->action != API_HRANA_END;
}

static void plan_make(struct api_request *r, void *state)
{
    (void)r;
    api_hrana_plan_next(&(*(struct hrana **)state)->plan);
}

static void planned(struct api_request *r, void *state)
{
    struct hrana *h = *(struct hrana **)state;

    (void)r;
    h->waits = false;
    step_run(h);
    run(h);
}

/* Estimates the SQL that the next plan reads. The first step of a batch reads all of it. */
static size_t step_bytes(const struct hrana *h)
{
    const struct api_hrana_plan *p = &h->plan;

    if (p->request->kind == HRANA_SEQUENCE && !p->first) {
        const uint8_t *end = p->rest.len > 0 ? memchr(p->rest.data, ';', p->rest.len) : NULL;
        return end ? (size_t)(end - p->rest.data) : p->rest.len;
    }
    if (p->first && (p->request->kind != HRANA_EXECUTE || p->request->statement.text.has_id))
        return h->input_bytes;
    return current_statement(h)->text.sql.len;
}

/* Plans the next step and runs it. With a large input the plan is made in a job, and planned()
 * continues. */
static void step_begin(struct hrana *h)
{
    const struct api_transaction *t = h->stream->transaction;

    h->plan.in_transaction = t != NULL;
    h->plan.holds_writer = t && t->state == API_TRANSACTION_WRITING;
    h->waits = h->input_bytes > h->api->limits.loop_decode_bytes &&
               api_job_start(&h->op.conn->request, step_bytes(h), plan_make, planned,
                             (const void *)&h, sizeof(struct hrana *));
    if (h->waits)
        return;
    api_job_work_now(&h->op.conn->request, h->input_bytes, plan_make, (void *)&h);
    step_run(h);
}

/* ---- requests -------------------------------------------------------------------------------- */

static size_t stored_len(const struct hrana *h, const struct hrana_text *t)
{
    struct slice sql;

    return t->has_id && api_stream_text(h->stream, t->id, &sql) ? sql.len : 0;
}

/* Adds the stored texts that the request uses to h->input_bytes. It stops early once the input is
 * too large for the LOOP. */
static void input_count(struct hrana *h, const struct hrana_request *q)
{
    h->input_bytes += stored_len(h, &q->text) + stored_len(h, &q->statement.text);
    for (uint32_t i = 0; i < q->step_count && h->input_bytes <= h->api->limits.loop_decode_bytes;
         i++)
        h->input_bytes += stored_len(h, &q->steps[i].statement.text);
}

struct api_hrana_error api_hrana_text_store(struct api_stream *s, const struct hrana_text *text)
{
    int rc = api_stream_store_text(s, text->id, text->sql);

    switch (rc) {
    case 0:
        return (struct api_hrana_error){0};
    case ERR_EXISTS:
        return api_hrana_error_of("SQL_STORE_EXISTS", "this sql_id is in use");
    case ERR_NOMEM:
        return api_hrana_error_of("SQLITE_NOMEM", err_text_of(rc));
    default:
        return api_hrana_error_of("SQL_STORE_TOO_MANY", "too many SQL texts are stored");
    }
}

static void request_begin(struct hrana *h)
{
    struct hrana_request *q = &h->body.requests[h->at];
    struct api_hrana_error e = {0};

    h->plan.request = q;
    h->begun = true;
    h->failed = false;
    api_hrana_begin(&h->answer, q->kind);
    switch (q->kind) {
    case HRANA_EXECUTE:
    case HRANA_BATCH:
    case HRANA_SEQUENCE:
    case HRANA_DESCRIBE:
        h->plan.first = true;
        h->plan.step = 0;
        input_count(h, q);
        break;
    case HRANA_STORE_SQL:
        e = api_hrana_text_store(h->stream, &q->text);
        break;
    case HRANA_CLOSE_SQL:
        api_stream_remove_text(h->stream, q->text.id);
        break;
    case HRANA_GET_AUTOCOMMIT:
        api_hrana_autocommit(&h->answer, h->stream->transaction == NULL);
        break;
    case HRANA_CLOSE:
        h->closed = true;
        break;
    case HRANA_HELLO:
    case HRANA_OPEN_STREAM:
    case HRANA_CLOSE_STREAM:
    case HRANA_OPEN_CURSOR:
    case HRANA_FETCH_CURSOR:
    case HRANA_CLOSE_CURSOR:
        UNREACHABLE();
    }
    if (!e.code)
        return;
    api_hrana_fail(&h->answer, &e);
    h->failed = true;
}

/* Executes requests until one has to wait. After the last one, it responds and frees h. */
static void run(struct hrana *h)
{
    for (uint32_t count = 0; h->at < h->body.count && (h->waits || !h->answer.out.failed);
         count++) {
        if (count == REQUESTS_PER_TURN) {
            env_turn_schedule(&h->turn);
            return;
        }
        if (!h->begun)
            request_begin(h);
        while (!h->waits && has_step(h))
            step_begin(h);
        if (h->waits)
            return;
        if (!h->failed)
            api_hrana_end(&h->answer);
        h->begun = false;
        h->at++;
    }
    finish(h);
}

static void turn_run(struct env_turn *t)
{
    run(t->ctx);
}

void api_hrana_start(struct api_request *r, const struct api_hrana_task *task)
{
    struct hrana *h = mem_zalloc(sizeof(*h));

    ASSERT(!r->op);
    if (!h) {
        const struct api_hrana_error e = api_hrana_error_of("NOMEM", err_text_of(ERR_NOMEM));
        api_stream_close(task->stream);
        task->done(r, &(struct api_hrana_result){
                          .error = &e, .failure = wire_refusal(ERR_NOMEM), .status = 503});
        return;
    }
    h->op = (struct api_op){.conn = r->conn, .disconnected = hrana_disconnected};
    r->op = &h->op;
    h->api = r->conn->api;
    h->stream = task->stream;
    h->body = task->body;
    h->input_bytes = task->body_bytes;
    h->plan.conn = r->conn;
    h->plan.stream = task->stream;
    env_turn_init(&h->turn, h->api->env, turn_run, h);
    h->done = task->done;
    api_hrana_answer_init(&h->answer, task->form, r->conn->api->limits.hrana_answer_bytes);
    h->answer.request_id = task->request_id;
    run(h);
}
