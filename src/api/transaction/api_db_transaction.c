/* api_db_transaction.c — /db/transaction: a transaction over several requests, for any HTTP client
 * (docs/reference/transactions.md).
 *
 *   POST   /db/transaction[?mode=…]      starts a transaction: {"transaction":"ID"}
 *   POST   /db/transaction/ID            executes statements in it; body and response as for
 *                                        /db/request
 *   POST   /db/transaction/ID/commit
 *   POST   /db/transaction/ID/rollback   or DELETE /db/transaction/ID
 *
 * ID is the baton of a stream (api_stream.c), which stays the same. A request with the ID of
 * another node is relayed to it. A client that may only read has only transactions in the mode `read`,
 * which never reach the writer. Called by api_route.c. LOOP. */
#include "api_activity.h"
#include "api_auth.h"
#include "api_choice.h"
#include "api_stream.h"

#include <stdio.h>

enum action { ACTION_EXECUTE, ACTION_COMMIT, ACTION_ROLLBACK, ACTION_TERMINATE };

struct target {
    struct slice id;
    enum action action;
    struct slice key; /* COMMIT: the idempotency key; may be empty */
};

struct step {
    struct api_op op; /* must be the first field */
    struct api_stream *stream;
    bool commits;
    struct slice key;
};

static const char path_start[] = "/db/transaction";

/* Returns 0, or ERR_INVALID for an invalid key or a condition. */
static int target_parse(const struct api_request *r, struct target *t, struct err_text *why)
{
    const size_t start = sizeof(path_start) - 1;
    const struct slice rest = slice_of(r->path.data + start, r->path.len - start);
    const uint8_t *slash = rest.len > 0 ? memchr(rest.data + 1, '/', rest.len - 1) : NULL;
    const size_t len = slash ? (size_t)(slash - rest.data) : rest.len;
    const struct slice action = slice_of(rest.data + len, rest.len - len);
    bool removes = r->message->method == HTTP_METHOD_DELETE;

    *t = (struct target){0};
    if (len > 0 && rest.data[0] == '/')
        t->id = slice_of(rest.data + 1, len - 1);
    if (action.len == 0)
        t->action = removes ? ACTION_TERMINATE : ACTION_EXECUTE;
    else if (slice_equal_str(action, "/rollback"))
        t->action = ACTION_ROLLBACK;
    else /* the router accepts no other path */
        t->action = ACTION_COMMIT;
    if (r->params.has_if_index || r->params.has_if || r->params.has_is)
        return err_set(why, ERR_INVALID,
                       "a request of a transaction cannot have a condition: read in the "
                       "transaction, and roll back");
    if (t->action == ACTION_EXECUTE && http_header_find(r->message, "Idempotency-Key"))
        return err_set(why, ERR_INVALID,
                       "in a transaction only the commit can have an Idempotency-Key");
    return t->action == ACTION_COMMIT ? api_write_options_key(r, &t->key, why) : 0;
}

/* For a request that api_db_transaction has accepted. */
static struct target target_of(const struct api_request *r)
{
    struct target t;

    if (target_parse(r, &t, NULL))
        UNREACHABLE();
    return t;
}

/* Responds to a COMMIT with a key that has failed with the error in *a. Its outcome is that of this
 * attempt only: an earlier one may have committed. */
static void reply_ask_again(struct api_request *r, const struct node_answer *a)
{
    struct err_text why;

    (void)err_set(&why, 0, "the outcome of the transaction is not known, repeat this request: %s",
                  a->reason ? a->reason : err_text_of(a->rc));
    api_reply_error(r, 503, (struct wire_failure){a->rc, WIRE_OUTCOME_UNKNOWN}, why.text);
}

/* ---- requests in a transaction of this node -------------------------------------------------- */

/* Ends the transaction. A COMMIT that was already sent may still be applied. */
static void step_disconnected(struct api_op *op)
{
    struct step *s = LIST_ENTRY(op, struct step, op);

    api_stream_close(s->stream);
    mem_free(s);
}

static void step_replied(void *ctx, const struct node_answer *answer)
{
    struct api_conn *c = ctx;
    struct step *s = LIST_ENTRY(c->request.op, struct step, op);
    struct api_request *r = api_op_end(&s->op);
    const struct api_transaction *t = s->stream->transaction;
    const struct node_answer a = *answer;
    struct err_text why;
    bool may_repeat = s->key.len > 0 && t->state == API_TRANSACTION_UNKNOWN;

    const bool was_aborted = api_transaction_has_failed(t) && a.rc != 0 && a.rc != ERR_DENIED;
    const struct wire_failure rollback = {t->cause ? t->cause : ERR_ABORTED,
                                          WIRE_OUTCOME_ROLLED_BACK};

    api_activity_count_results(r, &a);
    if (was_aborted)
        why = t->why;
    /* SQLite keeps the transaction open after it has refused a COMMIT. */
    r->sql_failure_outcome =
        api_transaction_has_failed(t) ? WIRE_OUTCOME_ROLLED_BACK : WIRE_OUTCOME_NOT_EXECUTED;
    /* Before the response, because the next request of the connection may start within it. */
    if (s->commits && !api_transaction_is_open(t))
        api_stream_close(s->stream);
    else
        api_stream_keep(s->stream);
    mem_free(s);
    if (may_repeat)
        reply_ask_again(r, &a);
    else if (was_aborted)
        api_db_reply_error(r, 409, rollback, why.text);
    else
        api_db_reply(r, &a);
}

/* statements: of the payload of the connection; NULL: commit. */
static void step_run(struct api_request *r, const struct api_transaction_statements *statements)
{
    const struct api_transaction_request ask = {r, api_db_encode_options(r), step_replied};
    struct step *s = LIST_ENTRY(r->op, struct step, op);
    struct api_transaction *t = s->stream->transaction;
    struct node_answer now;

    api_conn_cancelable(r->conn);
    bool is_pending;
    if (statements)
        is_pending = api_transaction_execute(t, &ask, statements, &now);
    else
        is_pending = api_transaction_commit(t, &ask, s->key, &now);
    if (!is_pending)
        step_replied(r->conn, &now);
}

struct decoding {
    int rc; /* ERR_SQL: a disallowed pragma */
    struct err_text why;
    struct api_transaction_statements statements;
};

static void decode(struct api_request *r, void *state)
{
    struct api_conn *c = r->conn;
    struct decoding *d = state;
    uint32_t count;

    wire_cmd_begin(&c->payload, WIRE_CMD_REQUEST, api_db_cmd_flags(r), slice_of(NULL, 0));
    d->rc = api_body_statements(r, &count, &d->why);
    if (d->rc == 0 && db_disallowed_pragma(buf_slice(&c->payload)))
        d->rc = ERR_SQL;
    if (d->rc == 0)
        d->statements = api_transaction_statements_of(buf_slice(&c->payload));
}

static void decoded(struct api_request *r, void *state)
{
    struct step *s = LIST_ENTRY(r->op, struct step, op);
    const struct decoding *d = state;

    if (d->rc == 0) {
        step_run(r, &d->statements);
        return;
    }
    (void)api_op_end(&s->op);
    api_stream_keep(s->stream);
    mem_free(s);
    if (d->rc == ERR_SQL)
        api_db_reply_own_fault(r, wire_refusal(ERR_SQL), "disallowed pragma");
    else
        api_refuse(r, d->rc, d->rc == ERR_INVALID ? d->why.text : NULL);
}

static void step_begin(struct api_request *r, struct api_stream *stream, const struct target *t)
{
    struct step *s = api_op_begin(r, sizeof(*s));
    struct decoding d = {0};

    if (!s) {
        api_stream_keep(stream);
        return;
    }
    s->op.disconnected = step_disconnected;
    s->stream = stream;
    s->commits = t->action == ACTION_COMMIT;
    s->key = t->key;
    if (s->commits)
        step_run(r, NULL);
    else
        api_job_run(r, api_request_bytes(r), decode, decoded, &d, sizeof(d));
}

static bool mode_parse(struct slice text, enum sql_transaction_mode *mode)
{
    for (*mode = SQL_TRANSACTION_WRITE; *mode <= SQL_TRANSACTION_READ; (*mode)++)
        if (slice_equal_str(text, sql_transaction_mode_name(*mode)))
            return true;
    return false;
}

static void begin(struct api_request *r, const struct node_answer *found)
{
    enum sql_transaction_mode mode = SQL_TRANSACTION_WRITE;
    char text[API_BATON_MAX + 32];

    if (found->rc) {
        api_database_failed(r, api_failure_of(found), found->text);
        return;
    }
    if (r->params.mode.len > 0 && !mode_parse(r->params.mode, &mode)) {
        api_refuse(r, ERR_INVALID, "mode must be write, concurrent, exclusive, deferred or read");
        return;
    }
    if (r->read_only && mode == SQL_TRANSACTION_DEFERRED)
        mode = SQL_TRANSACTION_READ;
    if (r->read_only && mode != SQL_TRANSACTION_READ) {
        api_auth_refuse(r);
        return;
    }
    struct api_stream *s = NULL;
    int rc = api_stream_open(r, true, &s);
    if (rc == 0 && !api_stream_may_begin(s))
        rc = ERR_FULL;
    if (rc == 0)
        s->transaction = api_transaction_begin(
            r, mode, api_baton_transaction(r, slice_str(s->baton)), &s->session);
    if (rc || !s->transaction) {
        if (s)
            api_stream_close(s);
        if (rc == ERR_FULL)
            api_refuse(r, ERR_FULL, "too many transactions are open, try again");
        else
            api_refuse(r, ERR_NOMEM, NULL);
        return;
    }
    const struct wire_session given = api_db_session(r, true);
    if (given.own)
        s->session = given;
    s->transaction->begin_index = api_baton_begin_index(slice_str(s->baton));
    api_stream_keep(s);
    (void)snprintf(text, sizeof(text), "{\"transaction\":\"%s\"}", s->baton);
    api_reply_json(r, slice_str(text));
}

/* Ends a transaction of any user and of either protocol. The stream of another client stays, so
 * that its pending or next request gets the reason. */
static void terminate(struct api_request *r, struct api_stream *s)
{
    const struct api_transaction *t = s->transaction;
    const struct api_request *reading =
        t && t->state == API_TRANSACTION_READING ? t->pending.request : NULL;

    if (s->idle_ns != 0 && (!t || api_stream_take(r, slice_str(s->baton), true))) {
        api_stream_close(s);
    } else if (s->transaction &&
               !api_transaction_abort(s->transaction, API_TRANSACTION_ENDED_TEXT)) {
        api_refuse(r, ERR_INVALID,
                   "COMMIT was sent for this transaction and may have been applied");
        return;
    }
    /* A rollback interrupts only the writer. A read would continue until its time limit. */
    if (reading)
        node_interrupt(r->conn->api->node, reading->ticket);
    api_db_reply_nothing(r, NULL);
}

/* ---- the outcome of a COMMIT with a key ------------------------------------------------------
 *
 * If the transaction cannot be found, the leader is asked. ROLLBACK comes first, so that an earlier
 * COMMIT that is still on its way cannot succeed later. It also ensures that only the node which
 * knows the state of a transaction commits it. The COMMIT then gets the stored outcome of the
 * transaction, whichever key it had, or ERR_ABORTED; or ERR_NOT_FOUND if that may have been removed. */

static const struct wire_failure key_lost = {ERR_KEY_LOST, WIRE_OUTCOME_UNKNOWN};

static void outcome_replied(void *ctx, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)ctx)->request;

    r->ticket = 0;
    if (a->rc == 0 || a->rc == ERR_ABORTED || a->rc == ERR_DENIED)
        api_db_reply(r, a);
    else if (a->rc == ERR_NOT_FOUND)
        api_db_reply_error(r, 410, key_lost, a->text);
    else
        reply_ask_again(r, a);
}

static void outcome_submit(struct api_request *r, enum wire_step step, node_reply_fn *reply)
{
    const struct api_transaction_request ask = {r, api_db_encode_options(r), reply};
    const struct target t = target_of(r);
    int rc =
        api_transaction_submit(&ask, api_baton_transaction(r, t.id), api_baton_begin_index(t.id),
                               step, step == WIRE_STEP_COMMIT ? t.key : slice_of(NULL, 0));

    if (rc)
        reply_ask_again(r, &(struct node_answer){.rc = rc});
}

static void outcome_rolled_back(void *ctx, const struct node_answer *a)
{
    struct api_request *r = &((struct api_conn *)ctx)->request;

    r->ticket = 0;
    if (a->rc == 0)
        outcome_submit(r, WIRE_STEP_COMMIT, outcome_replied);
    else if (a->rc == ERR_DENIED)
        api_db_reply(r, a);
    else
        reply_ask_again(r, a);
}

/* The database must still be the one in which the transaction began. Another database lacks the
 * key, and would wrongly report that the transaction has changed nothing. */
static void outcome_database_found(struct api_request *r, const struct node_answer *a)
{
    r->database_id = a->database_id;
    if (a->rc && a->rc != ERR_NO_DATABASE)
        reply_ask_again(r, a);
    else if (a->rc || !api_baton_has_database(target_of(r).id, a->database_id))
        api_db_reply_error(r, 410, key_lost,
                           "the outcome of the transaction is not known: it began in another "
                           "database, or its database was dropped or renamed");
    else
        outcome_submit(r, WIRE_STEP_ROLLBACK, outcome_rolled_back);
}

static void outcome_ask(struct api_request *r)
{
    if (r->read_only) /* it may have had the permission `execute` when it sent an earlier COMMIT */
        api_db_reply_error(r, 410, key_lost,
                           "the transaction has ended, and asking for its outcome needs the "
                           "permission \"execute\"");
    else if (r->database.len > 0)
        api_database_find_at(r, WIRE_LEVEL_LINEARIZABLE, outcome_database_found);
    else
        outcome_database_found(r, &(struct node_answer){0});
}

/* ---- dispatch -------------------------------------------------------------------------------- */

static void relay_failed(struct api_request *r, int rc)
{
    const struct wire_failure f = api_relay_failure(rc);

    if (target_of(r).key.len > 0)
        outcome_ask(r);
    else if (rc == ERR_RESET && target_of(r).action == ACTION_COMMIT)
        api_db_reply_error(
            r, 200, f,
            api_relay_text(
                rc)); /* as for a write (reference/http-api.md, "Forwarding and redirection to the leader") */
    else if (rc == ERR_RESET)
        api_reply_error(r, 502, f, api_relay_text(rc));
    else if (rc == ERR_NOT_FOUND)
        api_refuse(r, ERR_NO_TRANSACTION, api_relay_text(rc));
    else
        api_reply_error(r, rc == ERR_TOO_BIG ? 413 : 503, f, api_relay_text(rc));
}

/* Handles a request whose transaction this node cannot find or use. */
static void not_here(struct api_request *r, const struct target *t)
{
    uint32_t address;
    enum api_baton_origin origin = api_baton_origin(r->conn->api, t->id, &address);

    if (origin == API_BATON_OTHER_NODE)
        api_relay(r, address, relay_failed);
    else if (api_stream_is_elsewhere(r, t->id))
        api_refuse(r, ERR_INVALID, API_STREAM_ELSEWHERE_TEXT);
    else if (origin != API_BATON_INVALID && t->key.len > 0)
        outcome_ask(r);
    else if (api_stream_is_busy(r, t->id))
        api_refuse(r, ERR_BUSY,
                   "the transaction is still executing an earlier request: wait for its response, "
                   "or end the transaction with DELETE");
    else if (origin == API_BATON_EARLIER_START)
        api_refuse(r, ERR_NO_TRANSACTION,
                   "no such transaction: the node that began it has restarted");
    else
        api_refuse(r, ERR_NO_TRANSACTION,
                   "no such transaction: it has ended, an operator has ended it, it was idle "
                   "for too long, or it started with other credentials");
}

void api_db_transaction(struct api_request *r)
{
    struct err_text why;
    struct target t;

    if (slice_equal_str(r->path, path_start)) {
        api_choice_prepare(r, true, begin);
        return;
    }
    if (target_parse(r, &t, &why)) {
        api_refuse(r, ERR_INVALID, why.text);
        return;
    }
    if ((r->read_only || r->privileges.len > 0) &&
        t.action == ACTION_TERMINATE) /* only its own transaction */
        t.action = ACTION_ROLLBACK;
    struct api_stream *s =
        t.action == ACTION_TERMINATE ? api_stream_find(r, t.id) : api_stream_take(r, t.id, true);
    if (!s) {
        not_here(r, &t);
    } else if (t.action == ACTION_TERMINATE) {
        terminate(r, s);
    } else if (t.action == ACTION_ROLLBACK) {
        api_stream_close(s);
        api_db_reply_nothing(r, NULL);
    } else if (r->read_only && s->transaction->mode != SQL_TRANSACTION_READ) {
        api_stream_keep(s); /* the user has lost the permission `execute` since it began */
        api_auth_refuse(r);
    } else {
        step_begin(r, s, &t);
    }
}
