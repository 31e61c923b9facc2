/* api_transaction.c — the states of a transaction over several requests, for both protocols. */
#include "api_transaction.h"
#include "api_stream.h"

#include <rq/node/identity.h>
#include <rq/node/writers.h>
#include <rq/util/clamp.h>
#include <rq/util/machine.h>
#include <rq/util/probe.h>
#include <rq/util/text.h>
#include <rq/wire/replay.h>
#include <stdio.h>

enum {
    /* A concurrent transaction is usually suspended. Up to this size, it sends its record without
     * being asked. */
    EAGER_RECORD_BYTES = 64 * 1024,
    REPEAT_PAUSE_MS = 25,
    REPEAT_MS = 10 * 1000, /* for an election */
};

static const struct slice no_key = {NULL, 0};

void api_transaction_defaults(struct api_transaction_config *c)
{
    if (!c->idle_ms)
        c->idle_ms = LIMIT_TRANSACTION_IDLE_MS;
    if (!c->age_ms)
        c->age_ms = LIMIT_TRANSACTION_MS;
    if (!c->open_max)
        c->open_max = LIMIT_TRANSACTIONS;
}

/* ---- requests to src/node -------------------------------------------------------------------- */

static struct node_request request_of(const struct api_transaction_request *ask, uint64_t number,
                                      enum wire_step step, struct slice payload)
{
    const struct api_request *r = ask->request;
    const struct api_params *p = &r->params;

    struct node_request request = api_node_request(r, WIRE_REQUEST, payload);
    request.f.encode_options = ask->encode_options;
    request.f.db_timeout_ns = p->db_timeout_ns > 0 ? (uint64_t)p->db_timeout_ns : 0;
    request.f.session.own = true;
    request.f.step = step;
    request.f.transaction = number;
    request.retries = api_params_retries(p);
    request.waits_while_connected = !p->has_timeout;
    return request;
}

static struct wire_cmd cmd_of(struct slice payload)
{
    struct wire_cmd cmd;

    if (wire_cmd_open(payload, false, &cmd))
        UNREACHABLE(); /* this node has built it */
    return cmd;
}

/* Builds a payload without statements. */
static int payload_empty(struct buf *payload, struct slice key)
{
    buf_reset(payload, 64 * 1024);
    wire_cmd_begin(payload, WIRE_CMD_REQUEST, 0, key);
    return wire_cmd_finish(payload);
}

int api_transaction_submit(const struct api_transaction_request *ask, uint64_t number,
                           uint64_t begin_index, enum wire_step step, struct slice key)
{
    struct api_conn *c = ask->request->conn;
    int rc = payload_empty(&c->payload, key);
    struct node_request request = request_of(ask, number, step, buf_slice(&c->payload));

    request.f.repeated = true;
    request.f.begin_index = begin_index;
    return rc ? rc : api_submit(c->api, &request, ask->reply, c, &ask->request->ticket);
}

static void reply_ignore(void *ctx, const struct node_answer *a)
{
    (void)ctx;
    (void)a;
}

/* request: has the database and the credentials. */
static void rollback_submit(struct api *a, struct node_request request, uint64_t number)
{
    struct buf payload;

    buf_init(&payload, 256);
    int rc = payload_empty(&payload, no_key);
    request.f.kind = WIRE_REQUEST;
    request.f.level = WIRE_LEVEL_LINEARIZABLE;
    request.f.timeout_ms = LIMIT_HOLDER_SILENCE_MS;
    request.f.payload = buf_slice(&payload);
    request.f.session.own = true;
    request.f.step = WIRE_STEP_ROLLBACK;
    request.f.transaction = number;
    if (rc == 0)
        (void)api_submit(a, &request, reply_ignore, NULL, NULL);
    buf_fini(&payload);
}

void api_writer_release(const struct api_request *r, uint64_t number)
{
    rollback_submit(r->conn->api, api_node_request(r, WIRE_REQUEST, slice_of(NULL, 0)), number);
}

static void writer_release(const struct api_transaction *t)
{
    const struct node_request request = {.f = {.database = slice_str(t->database),
                                               .database_id = t->database_id,
                                               .user = t->user,
                                               .password = t->password}};

    rollback_submit(t->api, request, t->number);
}

/* ---- states ---------------------------------------------------------------------------------- */

static node_reply_fn read_replied, write_replied, commit_replied;
static void pause_ended(struct env_timer *timer);

/* /status shows the names of the open states. */
static const struct machine_state transaction_states[] = {
    [API_TRANSACTION_NEW] = {"new", TO(API_TRANSACTION_READING) | TO(API_TRANSACTION_WAITING) |
                                        TO(API_TRANSACTION_COMMITTED) |
                                        TO(API_TRANSACTION_ABORTED)},
    [API_TRANSACTION_READING] = {"reading", TO(API_TRANSACTION_WAITING) |
                                                TO(API_TRANSACTION_COMMITTED) |
                                                TO(API_TRANSACTION_ABORTED)},
    [API_TRANSACTION_WAITING] = {"waiting", TO(API_TRANSACTION_NEW) | TO(API_TRANSACTION_WRITING) |
                                                TO(API_TRANSACTION_ROLLED_BACK) |
                                                TO(API_TRANSACTION_ABORTED)},
    [API_TRANSACTION_WRITING] = {"writing", TO(API_TRANSACTION_COMMITTING) |
                                                TO(API_TRANSACTION_ROLLED_BACK) |
                                                TO(API_TRANSACTION_ABORTED)},
    /* It continues to write after SQLite has refused the COMMIT for a deferred foreign key. */
    [API_TRANSACTION_COMMITTING] = {"committing",
                                    TO(API_TRANSACTION_WRITING) | TO(API_TRANSACTION_COMMITTED) |
                                        TO(API_TRANSACTION_ABORTED) | TO(API_TRANSACTION_UNKNOWN)},
    [API_TRANSACTION_COMMITTED] = {"committed", 0},
    [API_TRANSACTION_ROLLED_BACK] = {"rolled back", 0},
    [API_TRANSACTION_ABORTED] = {"aborted", 0},
    [API_TRANSACTION_UNKNOWN] = {"unknown", 0},
};
static const struct machine transaction_machine = MACHINE("transaction", transaction_states);

/* Receives the reply to a request that is pending in that state. */
static node_reply_fn *const reply_of_state[] = {
    [API_TRANSACTION_READING] = read_replied,
    [API_TRANSACTION_WAITING] = write_replied,
    [API_TRANSACTION_WRITING] = write_replied,
    [API_TRANSACTION_COMMITTING] = commit_replied,
};

/* The state in which a transaction is while that step is pending. */
static const enum api_transaction_state state_of_step[] = {
    [WIRE_STEP_SNAPSHOT] = API_TRANSACTION_READING,  [WIRE_STEP_READ] = API_TRANSACTION_READING,
    [WIRE_STEP_BEGIN] = API_TRANSACTION_WAITING,     [WIRE_STEP_CONTINUE] = API_TRANSACTION_WRITING,
    [WIRE_STEP_COMMIT] = API_TRANSACTION_COMMITTING,
};

/* The only function that changes the state. It frees what the next state does not hold. */
static void move(struct api_transaction *t, enum api_transaction_state next)
{
    if (next == t->state)
        return;
    machine_check(&transaction_machine, t->state, next);
    if (t->state == API_TRANSACTION_READING) {
        if (t->api->node)
            node_snapshot_release(t->api->node, t->number);
    } else if (t->state != API_TRANSACTION_NEW &&
               (next == API_TRANSACTION_NEW || next > API_TRANSACTION_COMMITTED)) {
        writer_release(t);
    }
    t->state = next;
    if (!api_transaction_is_open(t))
        api_transaction_record_drop(t);
}

const char *api_transaction_state_name(const struct api_transaction *t)
{
    ASSERT(api_transaction_is_open(t));
    const bool has_writer = t->api->node && t->writer_term == node_term(t->api->node);
    if (t->state == API_TRANSACTION_WRITING && !has_writer && t->pending.request)
        return "resuming";
    if (t->state == API_TRANSACTION_WRITING && !has_writer)
        return t->record.is_complete ? "suspended" : "lost";
    return transaction_states[t->state].name;
}

/* ---- begin and end --------------------------------------------------------------------------- */

static struct slice copy_to(uint8_t *at, struct slice text)
{
    if (text.len > 0)
        memcpy(at, text.data, text.len);
    return slice_of(at, text.len);
}

struct api_transaction *api_transaction_begin(const struct api_request *r,
                                              enum sql_transaction_mode mode, uint64_t number,
                                              struct wire_session *session)
{
    struct api *a = r->conn->api;
    const struct slice user = api_auth_user(r), password = api_auth_password(r);

    ASSERT(number != 0);
    ASSERT(session->own);
    ASSERT(a->transaction_count < a->transactions.open_max);
    struct api_transaction *t = mem_zalloc(sizeof(*t) + user.len + password.len);
    if (!t)
        return NULL;
    t->api = a;
    t->mode = mode;
    t->is_concurrent = mode == SQL_TRANSACTION_CONCURRENT;
    t->number = number;
    (void)text_copy(t->database, sizeof(t->database), r->database);
    t->database_id = r->database_id;
    t->began_ns = t->used_ns = env_now_ns(a->env);
    t->client = api_auth_client(r);
    t->session = session;
    t->user = copy_to(t->credentials, user);
    t->password = copy_to(t->credentials + user.len, password);
    buf_init(&t->record.steps, LIMIT_ENTRY_BYTES);
    t->record.is_complete = mode != SQL_TRANSACTION_READ && mode != SQL_TRANSACTION_EXCLUSIVE;
    for (size_t i = 0; i < WIRE_SEED_WORDS; i++)
        t->record.seed.words[i] = env_random_u64(a->env);
    env_timer_init(&t->step.pause, a->env, pause_ended, t);
    a->transaction_count++;
    return t;
}

void api_transaction_end(struct api_transaction *t)
{
    if (!t)
        return;
    if (api_transaction_is_open(t))
        move(t, t->state == API_TRANSACTION_COMMITTING ? API_TRANSACTION_UNKNOWN
                                                       : API_TRANSACTION_ABORTED);
    env_timer_disarm(&t->step.pause);
    ASSERT(buf_len(&t->record.steps) == 0);
    ASSERT(t->api->transaction_count > 0);
    t->api->transaction_count--;
    mem_wipe(t->credentials, t->user.len + t->password.len);
    mem_free(t);
}

static void fail(struct api_transaction *t, enum api_transaction_state state, const char *reason)
{
    move(t, state);
    (void)err_set(&t->why, 0, "the transaction was rolled back, and nothing was changed: %s",
                  reason);
}

/* The request has ended the transaction with the error in *a. Adapts *a for the client. */
static void fail_by(struct api_transaction *t, struct node_answer *a)
{
    if (a->rc == ERR_ABORTED && t->step.has_record) /* its replay has failed */
        api_streams_conflict_note(t->api, t->database_id);
    t->cause = a->rc;
    fail(t, API_TRANSACTION_ABORTED, a->reason ? a->reason : err_text_of(a->rc));
    if (a->rc == ERR_ABORTED && a->text)
        (void)err_set(&t->why, 0, "%s", a->text); /* it states the consequence already */
    else if (a->rc != ERR_SQL && a->rc != ERR_DENIED && a->rc != ERR_CANCELED)
        a->rc = ERR_ABORTED;
    a->outcome = WIRE_OUTCOME_ROLLED_BACK;
    a->text = t->why.text;
}

bool api_transaction_abort(struct api_transaction *t, const char *reason)
{
    if (t->state < API_TRANSACTION_COMMITTING)
        fail(t, API_TRANSACTION_ABORTED, reason);
    return api_transaction_has_failed(t);
}

/* Returns true, and fills *now, if t accepts neither statements nor a COMMIT. */
static bool refuses(struct api_transaction *t, struct node_answer *now)
{
    ASSERT(!t->pending.request);
    ASSERT(t->state != API_TRANSACTION_COMMITTED);
    if (env_now_ns(t->api->env) - t->began_ns >= t->api->transactions.age_ms * ENV_MS_NS)
        (void)api_transaction_abort(t, "it was open for too long (-tx-timeout)");
    if (api_transaction_is_open(t))
        return false;
    t->cause = 0;
    if (api_transaction_has_failed(t))
        *now = (struct node_answer){.rc = ERR_ABORTED, .outcome = WIRE_OUTCOME_ROLLED_BACK};
    else
        *now = (struct node_answer){.rc = ERR_LEADERSHIP_LOST, .outcome = WIRE_OUTCOME_UNKNOWN};
    now->text = t->why.text;
    return true;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static bool record_reserve(struct api_transaction *t, size_t payload_bytes, bool is_optional)
{
    const size_t more = wire_record_step_bytes(payload_bytes, t->step.statement_count);

    return !api_streams_records_exceed_share(t->api, t->database_id, more) &&
           api_transaction_record_reserve(t, payload_bytes, is_optional);
}

/* Sends an attempt of t->step. Returns as node_submit. */
static int attempt_submit(struct api_transaction *t, const struct api_transaction_request *ask,
                          bool with_record)
{
    const struct slice payload = buf_slice(&ask->request->conn->payload);
    struct node_request request = request_of(ask, t->number, t->step.kind, payload);
    struct buf joined;
    int rc = 0;

    buf_init(&joined, LIMIT_ENTRY_BYTES);
    t->step.has_record = with_record && buf_len(&t->record.steps) > 0;
    if (t->step.has_record) {
        rc = api_transaction_record_attach(t, payload, &joined);
        request.f.payload = buf_slice(&joined);
    }
    request.f.session = *t->session;
    request.f.client = t->client;
    request.f.begin_index = t->begin_index;
    request.f.replay = (struct wire_replay){.serial = ++t->record.serial,
                                            .after = t->record.after,
                                            .resumable = t->record.is_complete,
                                            .records = t->step.records,
                                            .concurrent = t->is_concurrent,
                                            .seed = t->record.seed};
    if (t->step.kind == WIRE_STEP_READ)
        request.f.level = WIRE_LEVEL_NONE;
    request.snapshot_wall_ns = t->snapshot_wall_ns;
    ASSERT(request.f.database_id == t->database_id);
    if (rc == 0)
        rc = api_submit(t->api, &request, reply_of_state[state_of_step[t->step.kind]], t,
                        &ask->request->ticket);
    buf_fini(&joined);
    return rc;
}

/* Sends the payload of the request's connection. Returns as api_transaction_execute. If it returns
 * false, nothing was done. */
static bool step_submit(struct api_transaction *t, const struct api_transaction_request *ask,
                        enum wire_step step, struct node_answer *now)
{
    const size_t payload_bytes = buf_len(&ask->request->conn->payload);
    const bool on_writer = step < WIRE_STEP_SNAPSHOT;
    const bool is_eager = on_writer && t->is_concurrent &&
                          buf_len(&t->record.steps) + payload_bytes <= EAGER_RECORD_BYTES;

    t->step.kind = step;
    t->step.records = step != WIRE_STEP_COMMIT && record_reserve(t, payload_bytes, on_writer);
    t->step.was_lost = false;
    t->step.until_ns = 0;
    if (step == WIRE_STEP_SNAPSHOT)
        t->snapshot_wall_ns = env_wall_ns(t->api->env);
    *now = api_refusal(attempt_submit(t, ask, step == WIRE_STEP_BEGIN || is_eager));
    if (now->rc)
        return false;
    t->pending = *ask;
    move(t, state_of_step[step]);
    return true;
}

/* Returns true if a leader can execute the next step without any earlier state. */
static bool can_resume(const struct api_transaction *t)
{
    return t->record.is_complete || t->record.after == 0;
}

/* The leader decides that for the mode write. This node only knows what it will probably decide. */
static bool expects_concurrent(const struct api_transaction *t)
{
    return t->is_concurrent || (t->mode == SQL_TRANSACTION_WRITE && t->api->node &&
                                node_transactions_are_concurrent(t->api->node, t->database_id));
}

/* A snapshot spares a transaction that only reads all conflicts. But only the leader can let
 * transactions take turns, and it does not see the reads of a snapshot. */
static bool reads_snapshot(const struct api_transaction *t)
{
    if (t->state == API_TRANSACTION_READING || t->mode == SQL_TRANSACTION_READ)
        return true;
    if (t->mode != SQL_TRANSACTION_DEFERRED && !expects_concurrent(t))
        return false;
    const bool takes_turns = api_streams_had_conflict(t->api, t->database_id);
    PROBE(SNAPSHOT_SKIPPED, takes_turns);
    return !takes_turns;
}

/* Executes the first statements that need the writer. Returns as api_transaction_execute. */
static bool writer_acquire(struct api_transaction *t, const struct api_transaction_request *ask,
                           struct node_answer *now)
{
    if (t->mode == SQL_TRANSACTION_READ) {
        *now = (struct node_answer){.rc = ERR_READ_ONLY,
                                    .outcome = WIRE_OUTCOME_NOT_EXECUTED,
                                    .text = "attempt to write in a read-only transaction"};
        return false;
    }
    if (can_resume(t))
        return step_submit(t, ask, WIRE_STEP_BEGIN, now);
    *now = (struct node_answer){
        .rc = ERR_SQL,
        .reason = "its reads are too many or too slow to repeat them before its first "
                  "write; begin it in mode write (BEGIN IMMEDIATE)"};
    fail_by(t, now);
    return false;
}

/* ---- further attempts of a step -------------------------------------------------------------- */

static bool is_loss_of_leader(const struct node_answer *a)
{
    switch (a->rc) {
    case ERR_NO_LEADER:
    case ERR_NOT_LEADER:
    case ERR_NOT_OPEN:
    case ERR_REFUSED:
    case ERR_RESET:
        return true;
    case ERR_CANCELED: /* by a leader that stops, not by the client */
        return a->outcome == WIRE_OUTCOME_NOT_EXECUTED;
    default:
        return false;
    }
}

/* Returns true if the pending step is sent again, with the record. Otherwise *a is final. */
static bool step_repeat(struct api_transaction *t, struct node_answer *a)
{
    struct api_transaction_step *step = &t->step;

    if (a->rc == 0 || !api_transaction_is_open(t) || !can_resume(t))
        return false;
    if (!wire_changed_nothing(a->outcome)) {
        /* A COMMIT may have been applied. Other steps get one more attempt, because the step itself
         * may be the cause. */
        if (step->kind == WIRE_STEP_COMMIT || step->was_lost)
            return false;
        step->was_lost = true;
        PROBE(STEP_LOST, true);
    }
    t->pending.request->ticket = 0;
    if (a->rc == ERR_STALE && !step->has_record && buf_len(&t->record.steps) > 0) {
        *a = api_refusal(attempt_submit(t, &t->pending, true));
        return a->rc == 0;
    }
    const uint64_t now_ns = env_now_ns(t->api->env);
    if (step->until_ns == 0) {
        const uint64_t timeout_ms = request_of(&t->pending, 0, step->kind, no_key).f.timeout_ms;
        step->until_ns = now_ns + min_u64(timeout_ms, REPEAT_MS) * ENV_MS_NS;
    }
    if (!is_loss_of_leader(a) || now_ns >= step->until_ns || t->api->stopping)
        return false;
    env_timer_arm(&step->pause, REPEAT_PAUSE_MS * ENV_MS_NS);
    return true;
}

static void pause_ended(struct env_timer *timer)
{
    struct api_transaction *t = timer->ctx;
    struct node_answer a = api_refusal(ERR_ABORTED);

    /* A large record is not copied until a leader asks for it. */
    if (api_transaction_is_open(t))
        a.rc = attempt_submit(t, &t->pending, t->step.kind == WIRE_STEP_BEGIN);
    if (a.rc)
        reply_of_state[state_of_step[t->step.kind]](t, &a);
}

/* ---- replies --------------------------------------------------------------------------------- */

/* The client learns from a refused COMMIT that a foreign key is violated, so a replay must check that. */
static void refused_commit_record(struct api_transaction *t, struct slice receipt)
{
    struct buf payload; /* without the key */

    buf_init(&payload, 256);
    t->step.statement_count = 0;
    t->step.records =
        payload_empty(&payload, no_key) == 0 && record_reserve(t, buf_len(&payload), true);
    api_transaction_record_append(t, buf_slice(&payload), receipt);
    buf_fini(&payload);
}

static struct slice receipt_of(const struct node_answer *a)
{
    if (a->receipt_bytes == 0)
        return slice_of(NULL, 0);
    return slice_of(a->body.data + a->body.len - a->receipt_bytes, a->receipt_bytes);
}

/* Notes if the leader has made the transaction concurrent. This node may not have expected that: its
 * copy of the database can be closed, damaged or behind. Returns true if the step in *a should then
 * have read a snapshot. */
static bool setting_learn(struct api_transaction *t, const struct node_answer *a)
{
    struct wire_receipt how;

    if (a->rc || t->is_concurrent || wire_receipt_get(receipt_of(a), &how) || !how.concurrent)
        return false;
    t->is_concurrent = true;
    return t->state == API_TRANSACTION_WAITING && t->mode == SQL_TRANSACTION_WRITE &&
           t->step.may_only_read && reads_snapshot(t);
}

/* The client gets the results in *a. Moves their receipt to the record. */
static void step_executed(struct api_transaction *t, struct node_answer *a)
{
    const struct slice receipt = receipt_of(a);

    a->body.len -= receipt.len;
    if (t->state == API_TRANSACTION_NEW) /* the step was taken back */
        return;
    if (t->step.kind != WIRE_STEP_COMMIT && api_transaction_is_open(t))
        api_transaction_record_append(t, buf_slice(&t->pending.request->conn->payload), receipt);
    if (t->step.kind == WIRE_STEP_COMMIT && receipt.len > 0)
        refused_commit_record(t, receipt);
    t->record.after = t->record.serial;
    *t->session = a->session;
    t->writer_term = t->api->node && !a->is_suspended ? node_term(t->api->node) : 0;
}

/* Returns the request that *a answers. If api_transaction_abort has ended the transaction
 * meanwhile, *a gets that reason. */
static struct api_transaction_request pending_end(struct api_transaction *t, struct node_answer *a)
{
    const struct api_transaction_request ask = t->pending;

    if (a->rc == 0 && !a->writes)
        step_executed(t, a);
    t->pending.request = NULL;
    t->used_ns = env_now_ns(t->api->env);
    ask.request->ticket = 0;
    if (t->state == API_TRANSACTION_ABORTED)
        *a = (struct node_answer){
            .rc = ERR_ABORTED, .outcome = WIRE_OUTCOME_ROLLED_BACK, .text = t->why.text};
    return ask;
}

static void read_replied(void *ctx, const struct node_answer *answer)
{
    struct api_transaction *t = ctx;
    struct node_answer a = *answer;

    if (t->step.kind == WIRE_STEP_SNAPSHOT && step_repeat(t, &a)) /* it needs the leader's index */
        return;
    const struct api_transaction_request ask = pending_end(t, &a);
    t->step.may_only_read = false; /* any further attempt writes */
    if (t->state == API_TRANSACTION_ABORTED) {
        node_snapshot_release(t->api->node, t->number); /* the abort could not, during the read */
    } else if (a.rc) {
        fail_by(t, &a);
    } else if (a.writes && writer_acquire(t, &ask, &a)) {
        return;
    }
    ask.reply(ask.request->conn, &a);
}

/* Takes back the first step, whose results *a has, and executes its statements on a snapshot. */
static void snapshot_restart(struct api_transaction *t, struct node_answer *a)
{
    move(t, API_TRANSACTION_NEW);
    const struct api_transaction_request ask = pending_end(t, a);
    if (t->step.statement_count == 0 || !step_submit(t, &ask, WIRE_STEP_SNAPSHOT, a))
        ask.reply(ask.request->conn, a);
}

static void write_replied(void *ctx, const struct node_answer *answer)
{
    struct api_transaction *t = ctx;
    struct node_answer a = *answer;

    if (step_repeat(t, &a))
        return;
    if (setting_learn(t, &a)) {
        snapshot_restart(t, &a);
        return;
    }
    const struct api_transaction_request ask = pending_end(t, &a);
    if (t->state == API_TRANSACTION_ABORTED)
        writer_release(t); /* a BEGIN may have reached the leader after the first ROLLBACK */
    else if (a.rc)
        fail_by(t, &a);
    else if (a.in_transaction)
        move(t, API_TRANSACTION_WRITING);
    else
        fail(t, API_TRANSACTION_ROLLED_BACK,
             "a statement failed with the conflict resolution ROLLBACK");
    ask.reply(ask.request->conn, &a);
}

/* If the leader loses its leadership before it has proposed the entry, nothing was changed.
 * Afterwards the outcome is unknown (request_write_on_step_down). */
static void commit_replied(void *ctx, const struct node_answer *answer)
{
    struct api_transaction *t = ctx;
    struct node_answer a = *answer;

    if (step_repeat(t, &a))
        return;
    const struct api_transaction_request ask = pending_end(t, &a);
    ASSERT(t->state == API_TRANSACTION_COMMITTING);
    if (a.rc == 0) {
        move(t, a.in_transaction ? API_TRANSACTION_WRITING : API_TRANSACTION_COMMITTED);
    } else if (wire_changed_nothing(a.outcome)) {
        fail_by(t, &a);
    } else {
        move(t, API_TRANSACTION_UNKNOWN);
        (void)err_set(&t->why, 0, "COMMIT was sent for this transaction and may have been applied");
    }
    ask.reply(ask.request->conn, &a);
}

/* ---- requests of the client ------------------------------------------------------------------ */

struct api_transaction_statements api_transaction_statements_of(struct slice payload)
{
    struct wire_cmd cmd = cmd_of(payload);
    struct api_transaction_statements s = {.count = cmd.statement_count};
    uint32_t params;

    while (wire_cmd_next(&cmd, &s.last, &params) == 0)
        s.writes = s.writes || sql_effect_of(s.last) == SQL_EFFECT_WRITES;
    return s;
}

bool api_transaction_execute(struct api_transaction *t, const struct api_transaction_request *ask,
                             const struct api_transaction_statements *statements,
                             struct node_answer *now)
{
    if (refuses(t, now))
        return false;
    t->step.statement_count = statements->count;
    t->step.may_only_read = !statements->writes;
    /* For /status. */
    t->statement_count += statements->count;
    (void)text_copy(t->last_statement, sizeof(t->last_statement), statements->last);
    if (t->state == API_TRANSACTION_WRITING)
        return step_submit(t, ask, WIRE_STEP_CONTINUE, now);
    if (statements->writes || !reads_snapshot(t))
        return writer_acquire(t, ask, now);
    return step_submit(t, ask,
                       t->state == API_TRANSACTION_NEW ? WIRE_STEP_SNAPSHOT : WIRE_STEP_READ, now);
}

bool api_transaction_locks_at_begin(const struct api_transaction *t)
{
    return t->mode == SQL_TRANSACTION_EXCLUSIVE ||
           (t->mode == SQL_TRANSACTION_WRITE && !expects_concurrent(t));
}

bool api_transaction_lock(struct api_transaction *t, const struct api_transaction_request *ask,
                          struct node_answer *now)
{
    ASSERT(t->state == API_TRANSACTION_NEW);
    t->step.statement_count = 0;
    t->step.may_only_read = true;
    *now = api_refusal(payload_empty(&ask->request->conn->payload, no_key));
    return now->rc == 0 && writer_acquire(t, ask, now);
}

bool api_transaction_commit(struct api_transaction *t, const struct api_transaction_request *ask,
                            struct slice key, struct node_answer *now)
{
    struct buf *payload = &ask->request->conn->payload;

    if (refuses(t, now))
        return false;
    *now = (struct node_answer){0};
    if (t->state != API_TRANSACTION_WRITING) {
        move(t, API_TRANSACTION_COMMITTED);
        return false;
    }
    *now = api_refusal(payload_empty(payload, key));
    return now->rc == 0 && step_submit(t, ask, WIRE_STEP_COMMIT, now);
}
