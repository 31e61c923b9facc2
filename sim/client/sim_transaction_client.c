/* sim_transaction_client.c — clients that run transactions over several requests, in all modes,
 * with /db/transaction and with libSQL streams, over HTTP or a WebSocket. Each HTTP request may go
 * to another node.
 *
 *   draw the steps ─► pause ─► send the next steps ─► check their results ─► record the operation
 *                       ▲                                     │
 *                       └─────────────────────────────────────┘
 *
 * A transaction that writes is recorded as one TRANSACTION of sim_order.h. It cannot take effect
 * before COMMIT is sent, so that is its time of invocation. One that only reads is a SNAPSHOT. The
 * holder of the writer may read what is not committed, so its reads count only after its COMMIT.
 *
 * Most transactions see their position in the ledger, so they conflict with any write that passes
 * them. A sign-up does not, so it can commit after a replay on other data. Without a read it is a WRITE.
 *
 * Some clients are idle or slow while they hold the writer, some never end their transaction, and
 * some send COMMIT although they were told that it is rolled back. */
#include "sim_transaction_protocol.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

enum { STEPS_MAX = 64, SLOW_STEPS = 40, COMMITS_MAX = 5, FIRST_PROCESS = 1 << 29 };
enum { ROWID_UNKNOWN = -1, ROWID_OF_LEDGER = -2 };

enum step {
    STEP_KEYS_ON, /* streams, before BEGIN: PRAGMA foreign_keys */
    STEP_KEYS_OFF,
    STEP_ROWID, /* streams, before BEGIN: an INSERT with a rowid of this client */
    STEP_BEGIN,
    STEP_NOISE, /* reads random() and the clock */
    STEP_READ,  /* reads one key */
    STEP_SET,
    STEP_SCRATCH, /* creates a temporary table, which STEP_ROW then reads */
    STEP_ROW,     /* adds the row to the ledger */
    STEP_READ_OWN,
    STEP_ACCOUNT, /* these four are a sign-up; each may need the results of the earlier ones */
    STEP_COUNT,
    STEP_LOGIN,
    STEP_LINK,
    STEP_BULK_DELETE,
    STEP_BULK_INSERT,
    STEP_SAVEPOINT,
    STEP_WRONG_ROW, /* these two are taken back */
    STEP_WRONG_VALUES,
    STEP_ROLLBACK_TO,
    STEP_ORPHAN, /* fails in mode read, and if foreign keys are enforced */
    STEP_COMMIT,
    STEP_ROLLBACK,
};

struct transaction {
    struct sim_session session;
    enum sim_mode mode;
    enum step steps[STEPS_MAX];
    uint32_t count, at, sent; /* steps in total, completed, in the current request */
    bool writes, slow, keyed, scratch;
    bool reads_end;    /* STEP_READ includes the end of the ledger, which each write changes */
    bool foreign_keys; /* of its stream */
    int64_t rowid;     /* last_insert_rowid() of its stream */
    bool is_concurrent;
    bool has_writer; /* the leader executes its steps, although it may be suspended between them */
    bool has_read, has_read_clock, has_written;
    bool read_snapshot; /* it has read data before it had the writer: a conflict is possible */
    bool ended;         /* a response has said that it is rolled back */
    bool in_doubt;      /* a COMMIT may have taken effect */
    int64_t read[3];    /* first results of STEP_READ: value, rows, last write */
    struct sign_up {
        bool is_drawn, returns_count;
        bool links_newest;             /* it takes the account with the highest id for its own */
        int64_t account, count, login; /* as returned; 0: not yet */
    } sign_up;
    struct suspension_causes {
        uint64_t terms, lost_steps, skipped_snapshots; /* of the cluster, when it began */
    } causes;
    uint64_t elections; /* of the cluster, after its first write */
    struct sim_client_op op;
    size_t history_at;
};

struct sim_transaction_client {
    struct sim *sim;
    struct host *host;
    struct prng rng;
    uint32_t number, process;
    struct env_timer pause, timeout;
    struct sim_http_client http;
    struct sim_text request;
    struct sim_server *server;
    uint64_t sent_ns;
    struct transaction t; /* count 0: none */
};

static bool percent(struct sim_transaction_client *c, uint32_t share)
{
    return prng_below(&c->rng, 100) < share;
}

/* For what may make a transaction fail without a fault. */
static bool misbehaves(struct sim_transaction_client *c, uint32_t share)
{
    return !c->sim->plan.only_sign_ups && percent(c, share);
}

static bool begins_on_writer(const struct transaction *t)
{
    return t->mode != SIM_MODE_DEFERRED && t->mode != SIM_MODE_READ && !t->is_concurrent;
}

/* Changes when any node starts, stops, learns of another term, or repairs a database. */
static uint64_t terms_hash(const struct sim *s)
{
    uint64_t hash = s->result->elections, term;

    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        (void)sim_server_states(&s->servers[i], &term);
        hash = prng_mix(prng_mix(hash, term), s->servers[i].repairs.begun);
    }
    return hash;
}

/* ---- the steps of a transaction -------------------------------------------------------------- */

static void add(struct transaction *t, enum step step)
{
    ASSERT(t->count < STEPS_MAX);
    t->steps[t->count++] = step;
}

static void bulk_add(struct transaction *t)
{
    add(t, STEP_BULK_DELETE);
    add(t, STEP_BULK_INSERT);
}

static void writes_draw(struct sim_transaction_client *c, struct transaction *t)
{
    bool blind = percent(c, 30); /* the first write comes before the read */

    t->scratch = percent(c, 15);
    if (!blind)
        add(t, STEP_READ);
    if (t->scratch)
        add(t, STEP_SCRATCH);
    add(t, STEP_ROW);
    if (percent(c, 20)) {
        add(t, STEP_SAVEPOINT);
        add(t, STEP_WRONG_ROW);
        add(t, STEP_WRONG_VALUES);
        if (percent(c, 40))
            bulk_add(t);
        add(t, STEP_ROLLBACK_TO);
    }
    if (blind || percent(c, 20))
        add(t, STEP_READ);
    add(t, STEP_SET);
    if (percent(c, 10))
        bulk_add(t);
    if (percent(c, 40))
        add(t, STEP_ORPHAN);
    add(t, STEP_READ_OWN);
}

static void sign_up_draw(struct sim_transaction_client *c, struct transaction *t)
{
    t->reads_end = false;
    t->op.is_blind = true;
    t->sign_up.returns_count = percent(c, 40);
    t->sign_up.links_newest = misbehaves(c, 30);
    if (misbehaves(c, 40))
        add(t, STEP_READ);
    else
        t->op.kind = SIM_CLIENT_OP_WRITE;
    add(t, STEP_ACCOUNT);
    add(t, STEP_COUNT);
    add(t, STEP_LOGIN);
    add(t, STEP_LINK);
    add(t, STEP_SET);
}

static void steps_draw(struct sim_transaction_client *c, struct transaction *t)
{
    if (t->session.stream && misbehaves(c, 60))
        add(t, percent(c, 30) ? STEP_KEYS_ON : STEP_KEYS_OFF);
    if (t->session.stream && misbehaves(c, 40))
        add(t, STEP_ROWID);
    add(t, STEP_BEGIN);
    if (percent(c, 15))
        add(t, STEP_NOISE);
    if (t->sign_up.is_drawn) {
        sign_up_draw(c, t);
    } else if (t->writes) {
        writes_draw(c, t);
    } else {
        add(t, STEP_READ);
        if (t->mode == SIM_MODE_READ && percent(c, 30))
            add(t, STEP_ORPHAN);
        for (int i = t->slow ? SLOW_STEPS : percent(c, 50); i > 0; i--)
            add(t, STEP_READ);
    }
    if (!misbehaves(c, 5))
        add(t, misbehaves(c, 10) ? STEP_ROLLBACK : STEP_COMMIT);
}

static void mode_draw(struct sim_transaction_client *c, struct transaction *t)
{
    static const struct {
        uint32_t percent, writes_percent;
    } modes[] = {
        [SIM_MODE_WRITE] = {25, 60},     [SIM_MODE_DEFERRED] = {28, 85},
        [SIM_MODE_READ] = {10, 0},       [SIM_MODE_CONCURRENT] = {25, 90},
        [SIM_MODE_EXCLUSIVE] = {12, 60},
    };
    const struct sim_plan *p = &c->sim->plan;
    uint64_t dice = prng_below(&c->rng, 100);

    if (p->only_sign_ups) {
        t->mode = SIM_MODE_CONCURRENT;
        t->is_concurrent = t->writes = t->sign_up.is_drawn = true;
        return;
    }
    for (t->mode = SIM_MODE_WRITE; dice >= modes[t->mode].percent; t->mode++)
        dice -= modes[t->mode].percent;
    t->is_concurrent =
        t->mode == SIM_MODE_CONCURRENT || (p->all_concurrent && t->mode <= SIM_MODE_DEFERRED);
    t->writes = percent(c, modes[t->mode].writes_percent);
    t->sign_up.is_drawn = t->writes && percent(c, t->is_concurrent ? 75 : 25);
}

static void transaction_draw(struct sim_transaction_client *c)
{
    struct transaction *t = &c->t;
    struct sim *s = c->sim;

    memset(t, 0, sizeof(*t));
    t->session.http = &c->http;
    t->session.stream = percent(c, 50);
    t->session.socket = t->session.stream && percent(c, 40);
    t->foreign_keys = t->session.stream;
    t->causes = (struct suspension_causes){.terms = terms_hash(s),
                                           .lost_steps = s->result->probes[SIM_PROBE_STEP_LOST],
                                           .skipped_snapshots =
                                               s->result->probes[SIM_PROBE_SNAPSHOT_SKIPPED]};
    mode_draw(c, t);
    t->slow = !t->writes && percent(c, 4);
    t->keyed = !t->session.stream && percent(c, 60);
    t->reads_end = !t->writes || percent(c, 30);
    t->op = (struct sim_client_op){.kind = t->writes ? SIM_CLIENT_OP_TRANSACTION
                                                     : SIM_CLIENT_OP_SNAPSHOT,
                                   .level = SIM_LINEARIZABLE,
                                   .number = sim_clients_number(s),
                                   .invoke_ns = world_now_ns(s->world),
                                   .value = sim_clients_value(s)};
    t->op.read_key = (uint32_t)prng_below(&c->rng, s->plan.key_count);
    t->op.key = t->writes ? (uint32_t)prng_below(&c->rng, s->plan.key_count) : t->op.read_key;
    steps_draw(c, t);
}

static int64_t own_rowid(const struct sim_transaction_client *c)
{
    return 100 + 10 * c->number + (int64_t)(c->t.op.number % 10);
}

#define SQL(...) (void)snprintf(sql, SIM_SQL_MAX, __VA_ARGS__)

static void row_sql(const struct transaction *t, enum step step, char *sql)
{
    char number[24];
    const char *op = t->scratch ? "(SELECT op FROM scratch)" : number;

    (void)snprintf(number, sizeof(number), "%llu", (ULL)t->op.number);
    if (step == STEP_WRONG_ROW)
        op = "-1";
    if (t->is_concurrent) /* reserved rowids would leave gaps in the ledger */
        SQL(SIM_SQL_ADD_REPEATABLE_ROW(SIM_SQL_ROWS "+1", "%s"), op);
    else if (t->op.number % 3)
        SQL(SIM_SQL_ADD_REPEATABLE_ROW("NULL", "%s"), op);
    else
        SQL(SIM_SQL_ADD_ROW("%s"), op);
}

static void sign_up_sql(const struct transaction *t, enum step step, char *sql)
{
    const struct sign_up *u = &t->sign_up;

    if (step == STEP_ACCOUNT)
        SQL("INSERT INTO account DEFAULT VALUES RETURNING id");
    else if (step == STEP_COUNT)
        SQL(SIM_SQL_COUNT_SIGN_UP "%s", u->returns_count ? " RETURNING mark" : "");
    else if (step == STEP_LOGIN)
        SQL("INSERT INTO login VALUES(NULL,%lld,%llu,%s-%lld) RETURNING id", (long long)u->account,
            (ULL)t->op.number, u->returns_count ? SIM_SQL_SIGN_UPS : "0", (long long)u->count);
    else if (step == STEP_LINK && u->links_newest)
        SQL("UPDATE account SET login=%lld WHERE id=(SELECT max(id) FROM account)",
            (long long)u->login);
    else if (step == STEP_LINK)
        SQL("UPDATE account SET login=%lld WHERE id=%lld", (long long)u->login,
            (long long)u->account);
    else /* unlike an upsert, it has the same result whether or not the key exists */
        SQL("REPLACE INTO kv VALUES(%u,%lld)", t->op.key, (long long)t->op.value);
}

static void step_sql(const struct sim_transaction_client *c, enum step step, char *sql)
{
    static const char *const constant[] = {
        [STEP_KEYS_ON] = "PRAGMA foreign_keys=ON",
        [STEP_KEYS_OFF] = "PRAGMA foreign_keys=OFF",
        [STEP_NOISE] = "SELECT random()%1000,CAST(julianday('now')*86400000 AS INTEGER)",
        [STEP_BULK_DELETE] = "DELETE FROM bulk",
        [STEP_SAVEPOINT] = "SAVEPOINT s",
        [STEP_WRONG_VALUES] = "UPDATE kv SET v=-1",
        [STEP_ROLLBACK_TO] = "ROLLBACK TO s",
        [STEP_ORPHAN] = SIM_SQL_ORPHAN,
    };
    const struct transaction *t = &c->t;

    if (step == STEP_ROWID)
        SQL("REPLACE INTO child VALUES(%lld,NULL,NULL)", (long long)own_rowid(c));
    else if (step == STEP_READ || step == STEP_READ_OWN)
        SQL("SELECT " SIM_SQL_VALUE ",%s,%s,%s", step == STEP_READ ? t->op.read_key : t->op.key,
            t->reads_end || step == STEP_READ_OWN ? SIM_SQL_END : "0,0",
            t->op.number % 4 ? "0" : SIM_SQL_DEFECTS,
            t->session.stream ? "last_insert_rowid()" : "0");
    else if (t->sign_up.is_drawn && step >= STEP_SET)
        sign_up_sql(t, step, sql);
    else if (step == STEP_SET)
        SQL("INSERT INTO kv VALUES(%u,%lld) ON CONFLICT DO UPDATE SET v=excluded.v", t->op.key,
            (long long)t->op.value);
    else if (step == STEP_SCRATCH)
        SQL("CREATE TEMP TABLE scratch AS SELECT %llu AS op", (ULL)t->op.number);
    else if (step == STEP_ROW || step == STEP_WRONG_ROW)
        row_sql(t, step, sql);
    else if (step == STEP_BULK_INSERT)
        sim_sql_bulk(sql, t->op.number, c->sim->plan.bulk_rows_max);
    else
        SQL("%s", constant[step]);
}

/* ---- conflicts ------------------------------------------------------------------------------- */

static void require(struct sim_transaction_client *c, enum sim_oracle oracle, bool holds,
                    const char *fault)
{
    sim_evaluated(c->sim, oracle);
    if (!holds)
        sim_violate(c->sim, oracle, "transaction %llu, step %u: %s", (ULL)c->t.op.number, c->t.at,
                    fault);
}

/* Returns true if the leader may have rolled the transaction back and forgotten its rowids. A
 * repeated COMMIT does that when it asks for the outcome. */
static bool may_be_forgotten(const struct sim_transaction_client *c)
{
    return c->t.causes.terms != terms_hash(c->sim) || c->t.op.attempts > 1;
}

/* After a conflict, transactions read on the writer instead of a snapshot. */
static bool may_take_turns(const struct sim_transaction_client *c)
{
    return c->t.mode != SIM_MODE_READ &&
           c->t.causes.skipped_snapshots != c->sim->result->probes[SIM_PROBE_SNAPSHOT_SKIPPED];
}

static bool may_be_replayed(const struct sim_transaction_client *c)
{
    const struct transaction *t = &c->t;

    if (t->mode == SIM_MODE_READ || t->mode == SIM_MODE_EXCLUSIVE)
        return false;
    if (!t->writes && !begins_on_writer(t) && !may_take_turns(c)) /* it reads a snapshot */
        return false;
    return !t->has_writer || t->is_concurrent || may_be_forgotten(c) ||
           t->causes.lost_steps != c->sim->result->probes[SIM_PROBE_STEP_LOST];
}

static bool results_may_change(const struct sim_transaction_client *c)
{
    const struct transaction *t = &c->t;
    /* Only the pinned SQLite reserves ids. A load can bring rows with the reserved ids. */
    const bool keeps_ids = RQ_SQLITE_HAS_HOOKS && !c->sim->plan.loads && t->sign_up.is_drawn &&
                           t->is_concurrent && !may_be_forgotten(c) &&
                           !sim_was_injected(c->sim, SIM_FAMILY_NO_MEMORY);

    /* Only a concurrent transaction keeps its time after other commits. Without room for its record,
     * the setting does not make it concurrent. */
    const struct limits *limits = &c->sim->plan.limits;
    const bool may_lack_room =
        t->mode != SIM_MODE_CONCURRENT && (limits->record_bytes || limits->all_record_bytes);
    if (t->has_read_clock && (!t->is_concurrent || may_lack_room))
        return true;
    if (t->sign_up.links_newest && t->sign_up.login > 0)
        return true;
    return t->has_read || t->sign_up.count > 0 || (t->has_written && !keeps_ids);
}

/* Returns true if the error is a conflict. */
static bool conflict_check(struct sim_transaction_client *c, const char *error)
{
    if (!strstr(error, "conflict"))
        return false;
    sim_probe(c->sim, SIM_PROBE_CONFLICT, true);
    require(c, SIM_C13, may_be_replayed(c), "it has a conflict, but had to keep the writer");
    require(c, SIM_C13, results_may_change(c), "it has a conflict, but no result can have changed");
    return true;
}

/* ---- the end of a transaction ---------------------------------------------------------------- */

/* end: of COMMIT; SIM_END_FAIL if none was sent. */
static void transaction_end(struct sim_transaction_client *c, enum sim_op_end end)
{
    struct transaction *t = &c->t;
    struct sim *s = c->sim;

    if (!t->writes) /* only its COMMIT confirms a read on the writer */
        end = end == SIM_END_OK || (t->read_snapshot && !may_take_turns(c)) ? SIM_END_OK
                                                                            : SIM_END_FAIL;
    t->op.end = end;
    t->op.return_ns = world_now_ns(s->world);
    if (t->writes) {
        t->op.expected = t->read[0];
        t->op.position = end == SIM_END_OK ? t->op.position : 0;
    } else {
        t->op.value = t->read[0];
        t->op.position = (uint64_t)t->read[1];
        t->op.last_write = (uint64_t)t->read[2];
        t->op.raft_index = 0;
    }
    if (t->writes && t->op.attempts)
        sim_history_end(s->histories[t->op.key], t->history_at, end, t->op.return_ns, t->op.value,
                        false);
    c->process += end == SIM_END_INFO ? SIM_TRANSACTION_CLIENTS_MAX : 0;
    s->result->ok += end == SIM_END_OK;
    s->result->fail += end == SIM_END_FAIL;
    s->result->info += end == SIM_END_INFO;
    s->result->client_ops_ok[t->op.kind] += end == SIM_END_OK;
    if (t->writes && end == SIM_END_OK) {
        sim_probe(c->sim, SIM_PROBE_COMMIT_REPEATED, t->op.attempts > 1);
        sim_probe(c->sim, SIM_PROBE_DEFERRED_COMMIT, t->read_snapshot);
        sim_probe(c->sim, SIM_PROBE_CONCURRENT_COMMIT, t->is_concurrent);
        sim_probe(c->sim, SIM_PROBE_RESUMED_COMMIT,
                  t->op.attempts == 1 && t->elections != s->result->elections);
        sim_probe(c->sim, SIM_PROBE_STREAM_COMMIT, t->session.stream);
        sim_probe(c->sim, SIM_PROBE_SOCKET_COMMIT, t->session.socket);
    }
    world_note(s->world, "end", t->op.number, (uint64_t)end);
    (void)sim_clients_record(s, &t->op);
    if (t->session.socket && percent(c, 70))
        sim_http_client_drop(&c->http);
    t->count = 0;
}

/* A COMMIT with a key is repeated, usually at another node, until its outcome is known. sent: this
 * attempt may have taken effect. */
static void commit_end(struct sim_transaction_client *c, enum sim_op_end end, bool sent)
{
    struct transaction *t = &c->t;

    if (t->ended && end == SIM_END_OK && t->has_writer)
        sim_violate(c->sim, SIM_C13, "transaction %llu was rolled back, and then committed",
                    (ULL)t->op.number);
    if (t->ended) {
        end = SIM_END_FAIL;
    } else if (end == SIM_END_FAIL && t->op.attempts > 1 && percent(c, 50)) {
        /* That outcome must be final, also for a node that still has the record. */
        t->ended = true;
        t->in_doubt = false;
        c->server = NULL;
        return;
    }
    if (end != SIM_END_INFO) {
        transaction_end(c, end);
        return;
    }
    t->in_doubt = t->in_doubt || sent;
    c->server = NULL;
    if (!t->keyed || t->op.attempts == COMMITS_MAX)
        transaction_end(c, t->in_doubt ? SIM_END_INFO : SIM_END_FAIL);
}

static void commit_answered(struct sim_transaction_client *c, const struct sim_answer *a,
                            const struct sim_results *r)
{
    const enum wire_outcome outcome = r->failed ? sim_failure_check(a) : WIRE_OUTCOME_EXECUTED;
    const bool is_key_lost = a->failure.rc == ERR_KEY_LOST;

    (void)conflict_check(c, r->error);
    c->t.op.raft_index = r->raft_index;
    sim_probe(c->sim, SIM_PROBE_KEY_DISPLACED, is_key_lost);
    if (is_key_lost)
        c->t.keyed = false; /* a repetition cannot find out more */
    if (!r->failed || outcome == WIRE_OUTCOME_ROLLED_BACK)
        commit_end(c, r->failed ? SIM_END_FAIL : SIM_END_OK, true);
    else
        commit_end(c, SIM_END_INFO, outcome != WIRE_OUTCOME_NOT_EXECUTED);
}

/* A request before COMMIT has failed. */
static void steps_abandon(struct sim_transaction_client *c, bool ended)
{
    struct transaction *t = &c->t;

    t->count = t->at;
    t->ended = ended;
    if (t->session.handle[0] && percent(c, 70))
        add(t, ended && t->has_writer && percent(c, 40) ? STEP_COMMIT : STEP_ROLLBACK);
}

/* ---- results --------------------------------------------------------------------------------- */

/* row: value, rows of the ledger, its last write, defects, last_insert_rowid(). */
static void read_check(struct sim_transaction_client *c, enum step step, const int64_t *row)
{
    struct transaction *t = &c->t;

    sim_outcome_check_defects(c->sim, (uint64_t)row[3]);
    if (t->session.stream && t->rowid != ROWID_UNKNOWN && (t->rowid >= 0 || row[1]))
        require(c, SIM_C14, row[4] == (t->rowid == ROWID_OF_LEDGER ? row[1] : t->rowid),
                "last_insert_rowid() is not that of its stream");
    if (step == STEP_READ_OWN) {
        require(c, SIM_C13, row[0] == t->op.value && (uint64_t)row[2] == t->op.number,
                "it does not read its own writes");
        require(c, SIM_C13, !t->reads_end || row[1] == t->read[1] + 1,
                "its row does not follow the rows that it has read");
        t->op.position = (uint64_t)row[1];
        return;
    }
    int64_t rows = row[1] - (t->writes && t->has_writer && (uint64_t)row[2] == t->op.number);
    if (t->has_read) {
        require(c, SIM_C13, row[0] == t->read[0] && rows == t->read[1],
                "a repeated read has another result");
        return;
    }
    t->has_read = true;
    t->read_snapshot = !t->has_writer;
    t->read[0] = row[0];
    t->read[1] = rows;
    t->read[2] = row[2];
}

static bool step_writes(enum step step)
{
    return step >= STEP_SET && step <= STEP_ORPHAN && step != STEP_READ_OWN;
}

static void step_done(struct sim_transaction_client *c, const int64_t *row)
{
    struct transaction *t = &c->t;
    enum step step = t->steps[t->at];

    if (step == STEP_ORPHAN) {
        require(c, SIM_C13, t->mode != SIM_MODE_READ, "a write succeeded in mode read");
        require(c, SIM_C14, !t->foreign_keys, "the foreign keys of its stream are not enforced");
    }
    if (step == STEP_READ || step == STEP_READ_OWN)
        read_check(c, step, row);
    t->has_read_clock |= step == STEP_NOISE;
    if (step == STEP_NOISE) /* Julian day 2451545 is in January 2000 */
        require(c, SIM_C13, row[1] / 86400000 > 2451545, "its clock is decades behind");
    if (step == STEP_KEYS_ON || step == STEP_KEYS_OFF)
        t->foreign_keys = step == STEP_KEYS_ON;
    if (step == STEP_ROWID)
        t->rowid = own_rowid(c);
    else if (step_writes(step))
        t->rowid = step == STEP_ROW ? ROWID_OF_LEDGER : ROWID_UNKNOWN;
    if (step == STEP_ACCOUNT)
        t->sign_up.account = row[0];
    if (step == STEP_COUNT)
        t->sign_up.count = row[0];
    if (step == STEP_LOGIN)
        t->sign_up.login = row[0];
    if (!t->has_written)
        t->elections = c->sim->result->elections;
    t->has_written |= step_writes(step);
    t->has_writer |= t->has_written || (step == STEP_BEGIN && begins_on_writer(t));
    t->at++;
}

static void step_failed(struct sim_transaction_client *c, const struct sim_answer *a,
                        const struct sim_results *r)
{
    struct transaction *t = &c->t;
    const bool conflict = conflict_check(c, r->error);

    if (t->steps[t->at] == STEP_ORPHAN && t->foreign_keys && strstr(r->error, "FOREIGN KEY")) {
        sim_evaluated(c->sim, SIM_C14);
        t->rowid = ROWID_UNKNOWN;
        t->at++;
        return;
    }
    if (t->mode == SIM_MODE_READ && strstr(r->error, "read-only")) {
        require(c, SIM_C13, t->steps[t->at + t->sent - 1] == STEP_ORPHAN, "a read was refused");
        if (t->sent == 1)
            t->at++;
        else /* none of its statements was executed */
            steps_abandon(c, false);
        return;
    }
    bool ended = sim_failure_check(a) == WIRE_OUTCOME_ROLLED_BACK;
    sim_probe(c->sim, SIM_PROBE_HOLDER_ENDED, ended && !conflict && t->has_writer);
    steps_abandon(c, ended);
}

/* ---- requests -------------------------------------------------------------------------------- */

static void pause_begin(struct sim_transaction_client *c)
{
    const struct sim_plan *p = &c->sim->plan;
    uint64_t idle_ns = p->holder_idle_ms * ENV_MS_NS;

    env_timer_disarm(&c->timeout);
    /* A snapshot waits for its follower, not for the writer. */
    if (begins_on_writer(&c->t) || (c->t.is_concurrent && c->t.has_writer))
        sim_clients_check_wait(c->sim, c->sent_ns);
    if (c->t.count && c->t.at == c->t.count)
        transaction_end(c, SIM_END_FAIL);
    /* Other keys can displace that of a COMMIT meanwhile. */
    bool lingers = c->t.in_doubt && p->limits.keys_count;
    uint64_t pause_ns = 0;
    if (c->t.count == 0 || lingers)
        pause_ns = prng_range(&c->rng, 1, 4 * p->think_ns);
    else if (c->t.slow)
        pause_ns = idle_ns / 2;
    else if (misbehaves(c, 2))
        pause_ns = prng_range(&c->rng, idle_ns, 4 * idle_ns);
    else if (misbehaves(c, 5))
        pause_ns = prng_below(&c->rng, idle_ns);
    env_timer_arm(&c->pause, pause_ns);
}

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct sim_transaction_client *c = ctx;
    struct transaction *t = &c->t;
    enum step step = t->steps[t->at];
    struct sim_results r;

    if (world_tracing(c->sim->world))
        world_trace(c->sim->world, "answer t%u transaction %llu step %u: %d %.400s", c->number,
                    (ULL)t->op.number, t->at, a->status, a->body);
    sim_session_read(&t->session, a, &r);
    if (c->sim->plan.only_sign_ups)
        require(c, SIM_C13, !r.failed, r.error);
    if (step == STEP_COMMIT) {
        commit_answered(c, a, &r);
    } else if (step == STEP_ROLLBACK) {
        t->at++;
    } else {
        uint32_t done = step == STEP_BEGIN ? !r.failed : r.count;
        require(c, SIM_C8, r.failed ? done < t->sent : done == t->sent,
                "the number of results is not that of the statements");
        for (uint32_t i = 0; i < done && i < t->sent; i++)
            step_done(c, r.rows[i]);
        if (r.failed)
            step_failed(c, a, &r);
    }
    pause_begin(c);
}

static void on_broken(void *ctx, bool sent)
{
    struct sim_transaction_client *c = ctx;
    enum step step = c->t.steps[c->t.at];

    c->server = NULL;
    if (c->t.session.socket)
        c->t.session.handle[0] = '\0';
    if (step == STEP_COMMIT)
        commit_end(c, SIM_END_INFO, sent);
    else if (step == STEP_ROLLBACK)
        c->t.at++;
    else
        steps_abandon(c, false);
    pause_begin(c);
}

static void on_timeout(struct env_timer *timer)
{
    struct sim_transaction_client *c = timer->ctx;
    sim_http_client_break(&c->http);
}

static void commit_put(struct sim_transaction_client *c)
{
    struct transaction *t = &c->t;

    if (t->op.attempts++ == 0 && t->writes) {
        t->op.invoke_ns = world_now_ns(c->sim->world);
        const struct sim_op op = {.kind = SIM_OP_WRITE,
                                  .invoke_ns = t->op.invoke_ns,
                                  .process = c->process,
                                  .value = t->op.value};
        t->history_at = sim_history_begin(c->sim->histories[t->op.key], &op);
    }
    /* Some clients think of a key only when they need the outcome. */
    const bool has_key = t->keyed && (t->op.attempts > 1 || t->op.number % 4 != 0);
    sim_session_commit(&t->session, has_key ? t->op.number : 0, &c->request);
}

/* A statement that may fail is the last one of its request. One that needs a result is the first. */
static void statements_put(struct sim_transaction_client *c)
{
    struct transaction *t = &c->t;
    char sql[SIM_STATEMENTS_MAX][SIM_SQL_MAX];
    uint32_t most = t->session.stream || t->slow || percent(c, 30) ? 1 : SIM_STATEMENTS_MAX;
    const enum step *steps = t->steps + t->at;

    t->sent = 0;
    do {
        step_sql(c, steps[t->sent], sql[t->sent]);
    } while (steps[t->sent++] != STEP_ORPHAN && t->sent < most && t->at + t->sent < t->count &&
             steps[t->sent] < STEP_COMMIT && steps[t->sent] != STEP_LOGIN &&
             steps[t->sent] != STEP_LINK);
    sim_session_execute(&t->session, sql, t->sent, &c->request);
}

static void on_pause_over(struct env_timer *timer)
{
    struct sim_transaction_client *c = timer->ctx;
    struct transaction *t = &c->t;
    struct sim *s = c->sim;
    uint64_t timeout_ns = s->plan.client_timeout_ns;

    if (s->stop_clients) {
        if (t->count)
            transaction_end(c, t->in_doubt ? SIM_END_INFO : SIM_END_FAIL);
        return;
    }
    if (t->count == 0)
        transaction_draw(c);
    const bool has_socket = t->session.socket && t->session.handle[0];
    if (has_socket && !c->http.conn) { /* it was closed during the pause */
        t->count = t->at;
        pause_begin(c);
        return;
    }
    if (!has_socket && (c->http.socket || t->session.socket))
        sim_http_client_drop(&c->http);
    c->http.socket = t->session.socket;
    t->sent = 1;
    if (t->steps[t->at] == STEP_BEGIN) {
        sim_session_begin(&t->session, t->mode, &c->request);
    } else if (t->steps[t->at] == STEP_ROLLBACK) {
        sim_session_rollback(&t->session, &c->request);
    } else if (t->steps[t->at] == STEP_COMMIT) {
        commit_put(c);
        if (t->op.attempts == 1 && misbehaves(c, t->keyed ? 25 : 3)) /* the response is lost */
            timeout_ns = prng_range(&c->rng, 1, 5 * ENV_MS_NS);
    } else {
        statements_put(c);
    }
    if (!c->server || (!has_socket && percent(c, 15)))
        c->server = &s->servers[prng_below(&c->rng, s->plan.node_count)];
    c->sent_ns = world_now_ns(s->world);
    world_note(s->world, "step", t->op.number, c->server->at);
    if (world_tracing(s->world))
        world_trace(s->world, "request t%u to %s: %.*s", c->number, c->server->name,
                    (int)c->request.len, c->request.data);
    env_timer_arm(&c->timeout, timeout_ns);
    sim_http_client_ask(&c->http, c->server, sim_text_slice(&c->request), 1);
}

/* ---- start and end --------------------------------------------------------------------------- */

static void boot(struct env *e, void *ctx)
{
    struct sim_transaction_client *c = ctx;

    c->http.env = e;
    env_timer_init(&c->pause, e, on_pause_over, c);
    env_timer_init(&c->timeout, e, on_timeout, c);
    env_timer_arm(&c->pause, prng_range(&c->rng, 1, c->sim->plan.think_ns));
}

void sim_transaction_clients_create(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.transaction_client_count; i++) {
        struct sim_transaction_client *c = calloc(1, sizeof(*c));
        char name[16];

        s->transaction_clients[i] = c;
        c->sim = s;
        c->number = i + 1;
        c->process = FIRST_PROCESS + i;
        c->http = (struct sim_http_client){
            .sim = s, .rng = &c->rng, .ctx = c, .answered = on_answered, .broken = on_broken};
        world_stream_init(s->world, &c->rng, "transactions", i);
        (void)snprintf(name, sizeof(name), "t%u", c->number);
        c->host = world_host_add(s->world, name, NULL);
        host_start(c->host, boot, c);
    }
}

void sim_transaction_clients_destroy(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.transaction_client_count; i++) {
        if (s->transaction_clients[i])
            sim_text_free(&s->transaction_clients[i]->request);
        free(s->transaction_clients[i]);
    }
}
