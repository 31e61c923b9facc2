/* api_import_batch.c — the transaction that inserts one batch of an import. */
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

int api_import_batch_begin(struct api_import *m, struct api_import_batch *b, struct err_text *why)
{
    struct api *a = m->api;
    struct node_status status;

    (void)api_node_status(a, &status);
    api_import_phase_set(m, API_IMPORT_INSERTING);
    m->session = wire_session_of_request();
    m->session.own = true;
    m->sent = m->imported;
    b->number = env_random_u64(a->env) | 1;
    b->begin_index = max_u64(status.commit_index, 1);
    b->term = status.term;
    b->end = api_import_batch_end_of(m, m->imported);
    b->ignored = 0;
    b->failure.rc = 0;
    b->attempts++;
    if (m->is_canceled)
        return err_set(why, ERR_ABORTED, API_IMPORT_CANCELED_TEXT);
    if (!api_streams_allow_transaction(a->streams, m->database_id))
        return err_set(why, ERR_FULL, "too many transactions are open, try again");
    m->transaction = api_transaction_begin(api_import_request(m), SQL_TRANSACTION_EXCLUSIVE,
                                           b->number, &m->session);
    if (!m->transaction)
        return ERR_NOMEM;
    m->transaction->begin_index = b->begin_index;
    return 0;
}

static void failure_set(struct api_import_batch *b, int rc, const char *text)
{
    b->failure.rc = err_set(&b->failure.why, rc, "%s", text);
}

/* m->answer has an error of the transaction, or one of SQL for the request as a whole. */
static void failure_take(const struct api_import *m, struct api_import_batch *b)
{
    const struct api_import_answer *a = &m->answer;
    const int cause = m->transaction->cause;

    if (a->rc == 0)
        failure_set(b, ERR_SQL, a->text.text);
    else
        failure_set(b, cause ? cause : a->rc,
                    text_or(a->reason.text, text_or(a->text.text, err_text_of(a->rc))));
}

/* ---- inserting ------------------------------------------------------------------------------- */

struct results {
    uint64_t inserted;
    bool has_error; /* then the next two describe the first one */
    size_t statement;
    struct slice error; /* borrowed until the next answer */
};

static struct results results_read(const struct json_value *array)
{
    struct results r = {};

    for (const struct json_value *v = json_first(array); v; v = v->next, r.statement++) {
        if (json_member(v, "error")) {
            r.has_error = true;
            r.error = json_member_text(v, "error");
            break;
        }
        r.inserted += json_member_u64(v, "rows_affected");
    }
    return r;
}

/* Executes the payload of the connection, unless building it has failed with payload_rc. */
static int payload_execute(struct api_import *m, struct api_import_batch *b, int payload_rc,
                           struct results *out)
{
    const struct api_transaction_request ask = {api_import_request(m), API_ENCODE_ONLY_ERROR_V1,
                                                api_import_answered};
    const struct api_transaction_statements statements = {.writes = true};
    struct node_answer now;

    *out = (struct results){};
    if (payload_rc) {
        failure_set(b, payload_rc, err_text_of(payload_rc));
        return 0;
    }
    const bool is_submitted = api_transaction_execute(m->transaction, &ask, &statements, &now);
    TRY(api_import_answer_await(m, is_submitted, &now));
    if (m->answer.results)
        *out = results_read(m->answer.results);
    else
        failure_take(m, b);
    return 0;
}

/* lines: of the rows in the statement that has failed; zeros if it has none. */
static void statement_failure_set(struct api_import_batch *b, struct import_lines lines,
                                  struct slice error)
{
    struct err_text *why = &b->failure.why;

    b->failure.rc = ERR_SQL;
    if (lines.first == 0)
        (void)text_copy(why->text, sizeof(why->text), error);
    else if (lines.first == lines.last)
        (void)err_set(why, 0, "line %llu: %.*s", (unsigned long long)lines.first, (int)error.len,
                      (const char *)error.data);
    else
        (void)err_set(why, 0, "one of the lines %llu to %llu: %.*s",
                      (unsigned long long)lines.first, (unsigned long long)lines.last,
                      (int)error.len, (const char *)error.data);
}

static int table_create(struct api_import *m, struct api_import_batch *b)
{
    struct buf *payload = &m->op.conn->payload;
    struct results r;

    buf_truncate(payload, 0);
    wire_cmd_begin(payload, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    wire_cmd_statement(payload, m->facts.create);
    TRY(payload_execute(m, b, wire_cmd_finish(payload), &r));
    if (r.has_error)
        statement_failure_set(b, (struct import_lines){}, r.error);
    return 0;
}

static int step_execute(struct api_import *m, struct api_import_batch *b, struct results *out)
{
    struct buf *payload = &m->op.conn->payload;

    buf_truncate(payload, 0);
    TRY(payload_execute(m, b, buf_append_slice(payload, buf_slice(&b->step.payload)), out));
    if (out->has_error)
        statement_failure_set(b, import_step_lines(&b->step, out->statement), out->error);
    return 0;
}

/* A statement has many rows. To find the one that fails, they are sent again, one by one. The first failure
 * stays if they fail only together, or with another error, as in a transaction that it has left half done. */
static int failure_narrow(struct api_import *m, struct api_import_batch *b,
                          const struct results *first)
{
    const struct import_lines lines = import_step_lines(&b->step, first->statement);
    const struct err_text of_all_rows = b->failure.why;
    struct err_text cause;
    struct results r;

    if (lines.first == lines.last || !api_transaction_is_open(m->transaction) ||
        import_step_narrow(m->file.reader, &b->step, first->statement) != 0)
        return 0;
    (void)text_copy(cause.text, sizeof(cause.text), first->error);
    TRY(step_execute(m, b, &r));
    if (r.has_error && !slice_equal_str(r.error, cause.text))
        b->failure.why = of_all_rows;
    return 0;
}

int api_import_batch_insert(struct api_import *m, struct api_import_batch *b, struct err_text *why)
{
    if (!b->has_table)
        TRY(table_create(m, b));
    while (b->failure.rc == 0 && m->sent < b->end) {
        struct results r;
        TRY(api_import_step_take(m, &b->step, why));
        TRY(step_execute(m, b, &r));
        if (r.has_error)
            return failure_narrow(m, b, &r);
        if (m->counts_rows && r.inserted < b->step.rows)
            b->ignored += b->step.rows - r.inserted;
    }
    return 0;
}

/* ---- committing ------------------------------------------------------------------------------ */

/* The same key with another file or other options is another import. */
static struct slice batch_key(const struct api_import *m, const struct api_import_batch *b,
                              char out[static KEY_MAX])
{
    (void)snprintf(out, KEY_MAX, "import-%016llx-%016llx-%llu-%llu", (unsigned long long)m->key,
                   (unsigned long long)prng_mix(m->file.checksum, m->options_hash),
                   (unsigned long long)m->imported, (unsigned long long)b->end);
    return slice_str(out);
}

/* Returns true if the key of the batch is known: from this transaction, or from an earlier one. */
static bool key_is_known(const struct api_import_answer *a)
{
    return a->rc == 0 && (a->kind == API_BODY_REPLAYED || a->kind == API_BODY_KEY_REUSED);
}

int api_import_batch_commit(struct api_import *m, struct api_import_batch *b)
{
    const struct api_transaction_request ask = {api_import_request(m), 0, api_import_answered};
    const struct api_import_answer *a = &m->answer;
    struct api_transaction *t = m->transaction;
    struct node_answer now;
    char key[KEY_MAX];

    ASSERT(t->state == API_TRANSACTION_WRITING || api_transaction_has_failed(t));
    api_import_phase_set(m, API_IMPORT_DECIDING);
    const bool is_submitted = api_transaction_commit(t, &ask, batch_key(m, b, key), &now);
    TRY(api_import_answer_await(m, is_submitted, &now));
    m->is_in_doubt = t->state == API_TRANSACTION_UNKNOWN;
    /* A known key that leaves the transaction open is from an earlier request, whose entry may still be
     * lost. Only api_import_batch_ask waits for that entry. */
    if (t->state == API_TRANSACTION_COMMITTED && key_is_known(a))
        b->ignored = 0;
    else if (a->rc || t->state != API_TRANSACTION_COMMITTED || a->kind != API_BODY_RESULTS)
        failure_take(m, b); /* without a->rc, that or a deferred foreign key is the cause */
    return 0;
}

void api_import_batch_count(struct api_import *m, struct api_import_batch *b)
{
    m->imported = b->end;
    m->ignored += b->ignored;
    b->has_table = true;
    b->attempts = 0;
}

/* ---- asking for the outcome, as api_db_transaction.c does ------------------------------------ */

static int outcome_step_send(struct api_import *m, const struct api_import_batch *b,
                             enum wire_step step, struct slice key)
{
    const struct api_transaction_request ask = {api_import_request(m), 0, api_import_answered};
    const struct node_answer refusal = {
        .rc = api_transaction_submit(&ask, b->number, b->begin_index, step, key)};

    return api_import_answer_await(m, refusal.rc == 0, &refusal);
}

/* If *is_known stays false, m->answer tells why. */
static int outcome_request(struct api_import *m, const struct api_import_batch *b, bool *is_known)
{
    const struct api_import_answer *a = &m->answer;
    char key[KEY_MAX];

    TRY(outcome_step_send(m, b, WIRE_STEP_ROLLBACK, slice_of(NULL, 0)));
    if (a->rc)
        return 0;
    TRY(outcome_step_send(m, b, WIRE_STEP_COMMIT, batch_key(m, b, key)));
    PROBE(IMPORT_BATCH_FOUND, a->rc == 0);
    *is_known = key_is_known(a) || a->rc == ERR_ABORTED;
    return 0;
}

int api_import_batch_ask(struct api_import *m, struct api_import_batch *b, struct err_text *why)
{
    const struct api_import_answer *a = &m->answer;
    const uint64_t until_ns =
        env_now_ns(m->api->env) + api_params_timeout_ms(&api_import_request(m)->params) * ENV_MS_NS;

    api_import_phase_set(m, API_IMPORT_DECIDING);
    for (;;) {
        bool is_known = false;
        TRY(outcome_request(m, b, &is_known));
        if (is_known)
            break;
        const bool is_final =
            a->rc == ERR_NOT_FOUND || a->rc == ERR_DENIED || a->rc == ERR_NO_DATABASE;
        if (is_final || env_now_ns(m->api->env) >= until_ns || m->api->stopping) {
            if (!is_final && a->rc && !m->is_in_doubt) /* the file may not be to blame */
                return a->rc;
            *why = b->failure.why;
            return b->failure.rc;
        }
        TRY(env_proc_sleep(&m->proc, ASK_PAUSE_MS * ENV_MS_NS));
    }
    m->is_in_doubt = false;
    if (key_is_known(a)) {
        b->failure.rc = 0;
        b->ignored = 0; /* it may be the key of an earlier request */
    }
    return 0;
}

/* ---- repeating ------------------------------------------------------------------------------- */

static bool has_lost_leader(const struct api_import *m, const struct api_import_batch *b)
{
    switch (b->failure.rc) {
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
        return node_term(m->api->node) != b->term;
    }
}

int api_import_batch_repeat_check(const struct api_import *m, const struct api_import_batch *b,
                                  struct err_text *why)
{
    const int rc = b->failure.rc;
    const bool suggests_batches = rc == ERR_ABORTED && !m->options.batch_rows;

    if (has_lost_leader(m, b) && b->attempts < ATTEMPTS_MAX && !m->api->stopping) {
        PROBE(IMPORT_BATCH_REPEATED, true);
        return 0;
    }
    if (rc == ERR_SQL && has_lost_leader(m, b)) /* its cause may have been discarded */
        return ERR_LEADERSHIP_LOST;
    return err_set(why, rc, "%s%s", b->failure.why.text,
                   suggests_batches ? ". --batch ROWS divides an import into shorter transactions"
                                    : "");
}
