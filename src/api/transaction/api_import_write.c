/* api_import_write.c — the transactions of an import. A job builds the next step while the leader
 * executes the last one. */
#include "api_import.h"
#include "api_stream.h"

#include <rq/json/value.h>
#include <rq/node/identity.h>
#include <rq/util/clamp.h>
#include <rq/util/probe.h>
#include <rq/util/text.h>
#include <rq/wire/session.h>

#include <stdio.h>

enum { ATTEMPTS_MAX = 4, ASK_PAUSE_MS = 100, KEY_MAX = 96 };

static void batch_begin(struct api_import *m);
static void advance(struct api_import *m);
static void outcome_ask(void *import);

static struct api_request *request_of(const struct api_import *m)
{
    return &m->op.conn->request;
}

static struct api_import *import_of_conn(void *conn)
{
    return api_import_of(&((struct api_conn *)conn)->request);
}

/* The same key with another file or other options is another import. */
static struct slice batch_key(const struct api_import *m, char out[KEY_MAX])
{
    (void)snprintf(out, KEY_MAX, "import-%016llx-%016llx-%llu-%llu", (unsigned long long)m->key,
                   (unsigned long long)prng_mix(m->work.checksum, m->options_hash),
                   (unsigned long long)m->imported, (unsigned long long)m->batch.end);
    return slice_str(out);
}

static uint64_t batch_end_of(const struct api_import *m, uint64_t row)
{
    const uint64_t size = m->options.batch_rows;

    return size ? min_u64(row + size - (row - m->options.after) % size, m->facts.rows)
                : m->facts.rows;
}

const struct json_value *api_import_results(struct slice body, struct arena *arena,
                                            struct err_text *why)
{
    ASSERT(body.len > 0);
    const struct slice rest = slice_of(body.data + 1, body.len - 1);
    if (body.data[0] != API_BODY_RESULTS) {
        (void)err_set(why, 0, "%.*s", (int)rest.len, (const char *)rest.data);
        return NULL;
    }
    const struct json_value *results = json_value_parse(rest, arena);
    if (!results)
        (void)err_set(why, 0, "%s", err_text_of(ERR_NOMEM));
    return results;
}

/* ---- the end of a batch ---------------------------------------------------------------------- */

static void transaction_end(struct api_import *m)
{
    api_transaction_end(m->batch.transaction);
    m->batch.transaction = NULL;
}

static void batch_committed(struct api_import *m)
{
    transaction_end(m);
    m->imported = m->batch.end;
    m->batch.is_in_doubt = false;
    m->batch.has_table = true;
    m->batch.attempts = 0;
    if (m->imported == m->facts.rows)
        api_import_succeed(m);
    else
        batch_begin(m);
}

static bool has_lost_leader(const struct api_import *m)
{
    switch (m->batch.failure.rc) {
    case ERR_NO_LEADER:
    case ERR_NOT_LEADER:
    case ERR_LEADERSHIP_LOST:
    case ERR_NOT_OPEN:
    case ERR_REFUSED:
    case ERR_RESET:
        return true;
    case ERR_CANCELED: /* by a leader that stops, unless the client has left */
        return !m->op.conn->saw_eof;
    default:
        return node_term(m->api->node) != m->batch.term;
    }
}

static void batch_rolled_back(struct api_import *m)
{
    const int rc = m->batch.failure.rc;
    const bool suggests_batches = rc == ERR_ABORTED && !m->options.batch_rows;
    struct err_text why;

    m->batch.is_in_doubt = false;
    if (has_lost_leader(m) && m->batch.attempts < ATTEMPTS_MAX && !m->api->stopping) {
        PROBE(IMPORT_BATCH_REPEATED, true);
        batch_begin(m);
        return;
    }
    if (rc == ERR_SQL && has_lost_leader(m)) { /* its cause may have been discarded */
        api_import_fail(m, ERR_LEADERSHIP_LOST, NULL);
        return;
    }
    (void)err_set(&why, 0, "%s%s", m->batch.failure.why.text,
                  suggests_batches ? ". --batch ROWS divides an import into shorter transactions"
                                   : "");
    api_import_fail(m, rc, why.text);
}

/* A statement may have failed only because an earlier request has imported the same rows, or because
 * of changes that are never committed. So an error of SQL counts only after the leader was asked.
 * text: NULL if batch.failure has it already. */
static void batch_failed(struct api_import *m, int rc, const char *text)
{
    m->batch.failure.rc = rc;
    if (text)
        (void)text_copy(m->batch.failure.why.text, ERR_TEXT_MAX, slice_str(text));
    transaction_end(m);
    if (!m->batch.is_in_doubt && rc != ERR_SQL) {
        batch_rolled_back(m);
        return;
    }
    m->phase = API_IMPORT_ASKING;
    m->batch.asks_until_ns =
        env_now_ns(m->api->env) + api_params_timeout_ms(&request_of(m)->params) * ENV_MS_NS;
    outcome_ask(m);
}

static void transaction_failed(struct api_import *m, const struct node_answer *a)
{
    const int cause = m->batch.transaction->cause;

    batch_failed(m, cause ? cause : a->rc,
                 a->reason ? a->reason : text_or(a->text, err_text_of(a->rc)));
}

/* ---- asking for the outcome, as api_db_transaction.c does ------------------------------------ */

static void asking_failed(struct api_import *m, int rc)
{
    const bool is_final = rc == ERR_NOT_FOUND || rc == ERR_DENIED || rc == ERR_NO_DATABASE;

    if (!is_final && env_now_ns(m->api->env) < m->batch.asks_until_ns && !m->api->stopping)
        env_task_after(&m->task, ASK_PAUSE_MS * ENV_MS_NS, outcome_ask);
    else if (!is_final && rc && !m->batch.is_in_doubt) /* the file may not be to blame */
        api_import_fail(m, rc, NULL);
    else
        api_import_fail(m, m->batch.failure.rc, m->batch.failure.why.text);
}

static void asking_submit(struct api_import *m, enum wire_step step, node_reply_fn *reply)
{
    const struct api_transaction_request ask = {request_of(m), 0, reply};
    char key[KEY_MAX];
    const int rc =
        api_transaction_submit(&ask, m->batch.number, m->batch.begin_index, step,
                               step == WIRE_STEP_COMMIT ? batch_key(m, key) : slice_of(NULL, 0));

    if (rc)
        asking_failed(m, rc);
}

/* Returns true if the key of the batch is known: from this transaction, or from an earlier one. */
static bool key_is_known(struct slice body)
{
    return body.len > 0 &&
           (body.data[0] == API_BODY_REPLAYED || body.data[0] == API_BODY_KEY_REUSED);
}

static void outcome_replied(void *conn, const struct node_answer *a)
{
    struct api_import *m = import_of_conn(conn);

    request_of(m)->ticket = 0;
    PROBE(IMPORT_BATCH_FOUND, a->rc == 0);
    if (a->rc == 0 && key_is_known(a->body))
        batch_committed(m);
    else if (a->rc == ERR_ABORTED)
        batch_rolled_back(m);
    else
        asking_failed(m, a->rc);
}

static void outcome_rolled_back(void *conn, const struct node_answer *a)
{
    struct api_import *m = import_of_conn(conn);

    request_of(m)->ticket = 0;
    if (a->rc)
        asking_failed(m, a->rc);
    else
        asking_submit(m, WIRE_STEP_COMMIT, outcome_replied);
}

static void outcome_ask(void *import)
{
    asking_submit(import, WIRE_STEP_ROLLBACK, outcome_rolled_back);
}

/* ---- committing ------------------------------------------------------------------------------ */

static void commit_replied(void *conn, const struct node_answer *a)
{
    struct api_import *m = import_of_conn(conn);
    const enum api_transaction_state state = m->batch.transaction->state;
    struct err_text why = {""};

    m->batch.is_in_doubt = state == API_TRANSACTION_UNKNOWN;
    if (a->rc) {
        transaction_failed(m, a);
    } else if (key_is_known(a->body) ||
               (state == API_TRANSACTION_COMMITTED && a->body.data[0] == API_BODY_RESULTS)) {
        m->ignored += key_is_known(a->body) ? 0 : m->batch.ignored;
        batch_committed(m);
    } else { /* a deferred foreign key is violated */
        (void)text_copy(why.text, sizeof(why.text), slice_of(a->body.data + 1, a->body.len - 1));
        batch_failed(m, ERR_SQL, why.text);
    }
}

static void commit(struct api_import *m)
{
    const struct api_transaction_request ask = {request_of(m), 0, commit_replied};
    struct node_answer now;
    char key[KEY_MAX];

    ASSERT(m->batch.transaction->state == API_TRANSACTION_WRITING ||
           api_transaction_has_failed(m->batch.transaction));
    m->phase = API_IMPORT_COMMITTING;
    if (!api_transaction_commit(m->batch.transaction, &ask, batch_key(m, key), &now))
        commit_replied(m->op.conn, &now);
}

/* ---- inserting ------------------------------------------------------------------------------- */

static node_reply_fn step_replied;

/* Sends the payload of the connection. */
static void payload_send(struct api_import *m, int rc)
{
    const struct api_transaction_request ask = {request_of(m), API_ENCODE_ONLY_ERROR_V1,
                                                step_replied};
    const struct api_transaction_statements statements = {.writes = true};
    struct node_answer now;

    if (rc)
        batch_failed(m, rc, err_text_of(rc));
    else if (!api_transaction_execute(m->batch.transaction, &ask, &statements, &now))
        transaction_failed(m, &now);
}

static void step_send(struct api_import *m)
{
    struct buf *payload = &m->op.conn->payload;

    buf_truncate(payload, 0);
    payload_send(m, buf_append_slice(payload, buf_slice(&m->batch.step.payload)));
}

static void create_send(struct api_import *m)
{
    struct buf *payload = &m->op.conn->payload;

    buf_truncate(payload, 0);
    wire_cmd_begin(payload, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    wire_cmd_statement(payload, m->facts.create);
    payload_send(m, wire_cmd_finish(payload));
}

/* A statement has many rows. To find the one that fails, they are sent again, one by one. */
static void statement_failed(struct api_import *m, size_t statement, struct slice error)
{
    struct api_import_batch *b = &m->batch;
    struct err_text *why = &b->failure.why;
    const struct import_lines lines =
        b->sent > m->imported ? import_step_lines(&b->step, statement) : (struct import_lines){0};

    if (lines.first == 0)
        (void)text_copy(why->text, sizeof(why->text), error);
    else if (lines.first == lines.last)
        (void)err_set(why, 0, "line %llu: %.*s", (unsigned long long)lines.first, (int)error.len,
                      (const char *)error.data);
    else
        (void)err_set(why, 0, "one of the lines %llu to %llu: %.*s",
                      (unsigned long long)lines.first, (unsigned long long)lines.last,
                      (int)error.len, (const char *)error.data);
    b->is_narrowed = lines.first != lines.last && api_transaction_is_open(b->transaction) &&
                     import_step_narrow(m->work.reader, &b->step, statement) == 0;
    if (b->is_narrowed)
        step_send(m);
    else
        batch_failed(m, ERR_SQL, NULL);
}

static void results_take(struct api_import *m, const struct json_value *results)
{
    uint64_t inserted = 0;
    size_t statement = 0;

    for (const struct json_value *v = json_first(results); v; v = v->next, statement++) {
        if (json_member(v, "error")) {
            statement_failed(m, statement, json_member_text(v, "error"));
            return;
        }
        inserted += json_member_u64(v, "rows_affected");
    }
    if (m->counts_rows && inserted < m->batch.step.rows)
        m->batch.ignored += m->batch.step.rows - inserted;
    if (m->batch.is_narrowed) /* the rows fail only together */
        batch_failed(m, ERR_SQL, NULL);
    else
        advance(m);
}

static void step_replied(void *conn, const struct node_answer *a)
{
    struct api_import *m = import_of_conn(conn);
    struct err_text why;
    struct arena arena;

    if (a->rc) {
        transaction_failed(m, a);
        return;
    }
    arena_init(&arena, LIMIT_ENTRY_BYTES);
    const struct json_value *results = api_import_results(a->body, &arena, &why);
    if (results)
        results_take(m, results);
    else
        batch_failed(m, ERR_SQL, why.text);
    arena_fini(&arena);
}

static void step_built(void *import)
{
    struct api_import *m = import;

    m->has_next_step = m->task.rc != 0 || m->work.step.rows > 0;
    advance(m);
}

/* Sends and builds whatever is due. It is called after each event. */
static void advance(struct api_import *m)
{
    struct api_import_batch *b = &m->batch;

    if (m->phase != API_IMPORT_INSERTING)
        return;
    m->has_next_step &= m->work.first == b->sent; /* otherwise the batch has begun again */
    const bool is_idle = !b->transaction->pending.request;
    const bool sends = is_idle && m->has_next_step && b->sent < b->end;
    if (sends && m->task.rc) {
        api_import_fail_by_job(m);
        return;
    }
    if (sends) {
        const struct import_step used = b->step;
        b->step = m->work.step;
        m->work.step = used;
        m->has_next_step = false;
        b->sent += b->step.rows;
    }
    if (!m->has_next_step && !env_task_is_running(&m->task) && b->sent < m->facts.rows) {
        m->work.first = b->sent;
        m->work.end = batch_end_of(m, b->sent);
        env_task_run(&m->task, ENV_LANE_READ, api_import_step_run, step_built);
    }
    if (sends)
        step_send(m);
    else if (is_idle && b->sent == b->end)
        commit(m);
}

static void batch_begin(struct api_import *m)
{
    struct api_import_batch *b = &m->batch;
    struct api *a = m->api;
    struct node_status status;

    (void)api_node_status(a, &status);
    m->phase = API_IMPORT_INSERTING;
    b->session = wire_session_of_request();
    b->session.own = true;
    b->number = env_random_u64(a->env) | 1;
    b->begin_index = max_u64(status.commit_index, 1);
    b->term = status.term;
    b->sent = m->imported;
    b->end = batch_end_of(m, m->imported);
    b->is_narrowed = false;
    b->ignored = 0;
    b->attempts++;
    if (m->is_canceled) {
        api_import_fail(m, ERR_ABORTED, API_IMPORT_CANCELED_TEXT);
        return;
    }
    if (!api_streams_allow_transaction(a->streams, m->database_id)) {
        api_import_fail(m, ERR_FULL, "too many transactions are open, try again");
        return;
    }
    b->transaction =
        api_transaction_begin(request_of(m), SQL_TRANSACTION_EXCLUSIVE, b->number, &b->session);
    if (!b->transaction) {
        api_import_fail(m, ERR_NOMEM, NULL);
        return;
    }
    b->transaction->begin_index = b->begin_index;
    if (b->has_table)
        advance(m);
    else
        create_send(m);
}

void api_import_write(struct api_import *m)
{
    m->batch.has_table = m->facts.create.len == 0;
    if (m->batch.has_table && m->imported == m->facts.rows)
        api_import_succeed(m);
    else
        batch_begin(m);
}
