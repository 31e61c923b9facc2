/* sim_page_client.c — a program with librqlite, in some seeds. It runs the logic of rq/remote.h,
 * and sends each request to any node. In place of the VFS, which would block, it copies all pages
 * of its snapshot to a database in memory, and commits those that its SQL has changed.
 *
 *   begin ─► read all pages ─► SQL ─► lock ─► commit ─► end
 *
 * Its transactions are recorded like those of sim_transaction_client.c. */
#include "sim_actor.h"
#include "sim_workload_int.h"
#include <rq/remote.h>
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdlib.h>
#include <string.h>

enum { PAGE = WIRE_PAGE_BYTES, FIRST_PROCESS = 1 << 28, TIMEOUT_MS = 3000 };
enum phase { PHASE_NONE, PHASE_READ, PHASE_LOCK, PHASE_COMMIT, PHASE_END };

struct sim_page_client {
    struct sim_actor actor; /* must be the first field */
    struct remote *remote;
    enum phase phase;        /* of the pending operation */
    uint8_t *before, *after; /* the file of the snapshot, and after the SQL; from sqlite3_malloc */
    uint32_t pages_read, page_count_after;
    struct sim_client_op op;
    size_t op_at, history_at;
    uint32_t process, attempts, parts;
    struct sim_http_client hold; /* for remote_hold_request */
    struct sim_text hold_body, hold_request;
    struct env_timer hold_cut;
};

static uint64_t now_of(const struct sim_page_client *c)
{
    return world_now_ns(c->actor.sim->world);
}

/* ---- SQL ------------------------------------------------------------------------------------- */

static void row_read(struct sim_page_client *c, sqlite3 *conn, uint32_t key, int64_t row[3])
{
    char sql[SIM_SQL_MAX];
    sqlite3_stmt *s = NULL;

    (void)snprintf(sql, sizeof(sql),
                   "SELECT " SIM_SQL_VALUE "," SIM_SQL_END "," SIM_SQL_DEFECTS
                   " OR (SELECT * FROM pragma_quick_check) <> 'ok'",
                   key);
    const bool good =
        sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW;
    for (int i = 0; i < 3; i++)
        row[i] = good ? sqlite3_column_int64(s, i) : 0;
    sim_outcome_check_defects(c->actor.sim, !good || sqlite3_column_int64(s, 3));
    (void)sqlite3_finalize(s);
}

static void rows_write(struct sim_page_client *c, sqlite3 *conn)
{
    char sql[2 * SIM_SQL_MAX], bulk[SIM_SQL_MAX] = "";
    sqlite3_int64 bytes = 0;
    int64_t row[3];

    if (sim_actor_chance(&c->actor, 20))
        sim_sql_bulk(bulk, c->op.number, c->actor.sim->plan.bulk_rows_max);
    (void)snprintf(
        sql, sizeof(sql),
        "INSERT INTO ledger(op,r,t) VALUES(%llu,0,''); REPLACE INTO kv VALUES(%u,%lld);%s%s",
        (unsigned long long)c->op.number, c->op.key, (long long)c->op.value,
        bulk[0] ? "DELETE FROM bulk;" : "", bulk);
    sim_outcome_check_defects(c->actor.sim, sqlite3_exec(conn, sql, NULL, NULL, NULL) != SQLITE_OK);
    row_read(c, conn, c->op.key, row);
    c->op.position = (uint64_t)row[1];
    c->after = sqlite3_serialize(conn, "main", &bytes, 0);
    ASSERT(c->after);
    c->after[18] = c->after[19] = 2;
    c->page_count_after = (uint32_t)(bytes / PAGE);
}

static void sql_run(struct sim_page_client *c)
{
    const sqlite3_int64 bytes = (sqlite3_int64)c->pages_read * PAGE;
    uint8_t *file = sqlite3_malloc64((sqlite3_uint64)bytes);
    sqlite3 *conn = NULL;
    int64_t row[3];

    ASSERT(file && sqlite3_open(":memory:", &conn) == SQLITE_OK);
    memcpy(file, c->before, (size_t)bytes);
    file[18] = file[19] = 1; /* sqlite3_deserialize does not support the WAL format */
    (void)sqlite3_deserialize(conn, "main", file, bytes, bytes,
                              SQLITE_DESERIALIZE_FREEONCLOSE | SQLITE_DESERIALIZE_RESIZEABLE);
    row_read(c, conn, c->op.read_key, row);
    if (c->op.kind == SIM_CLIENT_OP_TRANSACTION) {
        c->op.expected = row[0];
        rows_write(c, conn);
    } else {
        c->op.value = row[0];
        c->op.position = (uint64_t)row[1];
        c->op.last_write = (uint64_t)row[2];
    }
    (void)sqlite3_close(conn);
}

/* ---- the phases ------------------------------------------------------------------------------ */

static void op_end(struct sim_page_client *c, enum sim_op_end end)
{
    struct sim *s = c->actor.sim;

    c->op.end = end;
    c->op.return_ns = now_of(c);
    c->op.position = end == SIM_END_OK ? c->op.position : 0;
    s->result->client_ops_ok[c->op.kind] += end == SIM_END_OK;
    if (c->phase != PHASE_COMMIT) {
        (void)sim_clients_record(s, &c->op);
        return;
    }
    sim_clients_ops(s)->at[c->op_at] = c->op;
    sim_history_end(s->histories[c->op.key], c->history_at, end, c->op.return_ns, c->op.value,
                    false);
    sim_probe(s, SIM_PROBE_PAGES_COMMIT, end == SIM_END_OK);
    sim_probe(s, SIM_PROBE_PAGES_IN_PARTS, end == SIM_END_OK && c->parts > 0);
    sim_probe(s, SIM_PROBE_PAGES_REPEATED, end == SIM_END_OK && c->attempts > 1);
}

/* The outcome is recorded as unknown at first, because the clients may stop at any time. */
static int commit_begin(struct sim_page_client *c)
{
    struct sim *s = c->actor.sim;
    struct sim_client_op unknown;

    for (size_t i = 0; i < c->page_count_after; i++)
        if (i >= c->pages_read || memcmp(c->before + i * PAGE, c->after + i * PAGE, PAGE) != 0)
            ASSERT(remote_page_write(c->remote, (uint32_t)i + 1, c->after + i * PAGE) == 0);
    c->phase = PHASE_COMMIT;
    c->attempts = c->parts = 0;
    c->op.attempts = 1;
    c->op.invoke_ns = c->op.return_ns = now_of(c);
    unknown = c->op;
    unknown.end = SIM_END_INFO;
    unknown.position = 0;
    c->op_at = sim_clients_record(s, &unknown);
    c->history_at =
        sim_history_begin(s->histories[c->op.key], &(struct sim_op){.kind = SIM_OP_WRITE,
                                                                    .invoke_ns = c->op.invoke_ns,
                                                                    .process = c->process++,
                                                                    .value = c->op.value});
    return remote_commit(c->remote, now_of(c), c->page_count_after);
}

static int pages_read(struct sim_page_client *c)
{
    const uint32_t count = remote_page_count(c->remote);

    if (!c->before)
        c->before = sqlite3_malloc64((sqlite3_uint64)count * PAGE);
    for (; c->pages_read < count; c->pages_read++) {
        const uint8_t *page = remote_page(c->remote, c->pages_read + 1);
        if (!page)
            return remote_fetch(c->remote, now_of(c), c->pages_read + 1);
        memcpy(c->before + (size_t)c->pages_read * PAGE, page, PAGE);
    }
    sql_run(c);
    if (c->op.kind == SIM_CLIENT_OP_TRANSACTION) {
        c->phase = PHASE_LOCK;
        return remote_lock(c->remote, now_of(c));
    }
    op_end(c, SIM_END_OK);
    c->phase = PHASE_END;
    return remote_end(c->remote, now_of(c));
}

/* Continues after an operation with this result, until a request is pending or the phase is NONE.
 */
static void advance(struct sim_page_client *c, int rc)
{
    struct sim *s = c->actor.sim;

    while (rc != REMOTE_PENDING && c->phase != PHASE_END) {
        if (rc == ERR_INVALID || rc == ERR_PROTOCOL || rc == ERR_DENIED)
            sim_violate(s, SIM_C8, "librqlite was refused: %s", remote_error(c->remote));
        sim_probe(s, SIM_PROBE_PAGES_TOO_OLD, rc == ERR_STALE);
        if (rc == 0 && c->phase != PHASE_COMMIT) {
            rc = c->phase == PHASE_READ ? pages_read(c) : commit_begin(c);
            continue;
        }
        op_end(c, rc == 0 ? SIM_END_OK : rc == ERR_TIMEOUT ? SIM_END_INFO : SIM_END_FAIL);
        c->phase = PHASE_END;
        rc = remote_end(c->remote, now_of(c));
    }
    if (rc != REMOTE_PENDING)
        c->phase = PHASE_NONE;
}

static void transaction_begin(struct sim_page_client *c)
{
    struct sim *s = c->actor.sim;
    const bool writes = sim_actor_chance(&c->actor, 70);

    sqlite3_free(c->before);
    sqlite3_free(c->after);
    c->before = c->after = NULL;
    c->pages_read = 0;
    c->op =
        (struct sim_client_op){.kind = writes ? SIM_CLIENT_OP_TRANSACTION : SIM_CLIENT_OP_SNAPSHOT,
                               .level = SIM_LINEARIZABLE,
                               .number = sim_clients_number(s),
                               .invoke_ns = now_of(c),
                               .value = sim_clients_value(s)};
    c->op.read_key = (uint32_t)prng_below(&c->actor.rng, s->plan.key_count);
    c->op.key = writes ? (uint32_t)prng_below(&c->actor.rng, s->plan.key_count) : c->op.read_key;
    c->phase = PHASE_READ;
    advance(c, remote_begin(c->remote, now_of(c), sim_actor_chance(&c->actor, writes ? 70 : 10)));
}

/* ---- requests -------------------------------------------------------------------------------- */

static void hold_answered(void *ctx, const struct sim_answer *answer)
{
    (void)ctx, (void)answer;
}

static void hold_broken(void *ctx, bool sent)
{
    (void)ctx, (void)sent;
}

static void hold_cut(struct env_timer *t)
{
    sim_http_client_break(t->ctx);
}

/* Its connection breaks at any time, which frees the writer, also between two parts. */
static void hold_renew(struct sim_page_client *c)
{
    const struct remote_request *q = remote_hold_request(c->remote);
    struct sim_actor *a = &c->actor;
    struct sim *s = a->sim;

    if (!q || (c->hold.due && slice_equal(q->body, sim_text_slice(&c->hold_body))))
        return;
    sim_http_client_break(&c->hold);
    sim_text_truncate(&c->hold_body, 0);
    sim_text_put(&c->hold_body, q->body);
    sim_text_truncate(&c->hold_request, 0);
    sim_http_request_add(&c->hold_request, &c->hold, "POST", q->path, "", q->body);
    sim_http_client_ask(&c->hold, &s->servers[prng_below(&a->rng, s->plan.node_count)],
                        sim_text_slice(&c->hold_request), 1);
    env_timer_arm(&c->hold_cut,
                  prng_range(&a->rng, 1, (sim_actor_chance(a, 20) ? 10 : 500) * ENV_MS_NS));
}

static uint64_t answered(struct sim_actor *a, const struct sim_answer *answer)
{
    struct sim_page_client *c = (struct sim_page_client *)a;
    const int status = answer         ? answer->status
                       : a->http.sent ? REMOTE_NO_RESPONSE
                                      : REMOTE_NOT_SENT;

    advance(c, remote_replied(c->remote, now_of(c), status,
                              answer ? slice_of(answer->body, answer->len) : slice_str("broken")));
    if (status == 200)
        hold_renew(c);
    if (c->phase == PHASE_NONE || sim_actor_chance(a, 3))
        return prng_range(&a->rng, 1, 4 * a->sim->plan.think_ns);
    return remote_request(c->remote)->delay_ns;
}

/* `after` serves as the temporary file. */
static int spill_read(void *ctx, uint32_t number, uint8_t *page)
{
    memcpy(page, ((struct sim_page_client *)ctx)->after + (size_t)(number - 1) * PAGE, PAGE);
    return 0;
}

static int spill_write(void *ctx, uint32_t number, const uint8_t *page)
{
    memmove(((struct sim_page_client *)ctx)->after + (size_t)(number - 1) * PAGE, page, PAGE);
    return 0;
}

/* Its memory belongs to the host, and ends with the world. */
static void remote_start(struct sim_page_client *c)
{
    static const uint32_t part_bytes[] = {0, 1, 200};
    struct env *e = c->actor.http.env;
    const struct remote_config config = {
        .part_bytes = part_bytes[prng_mix(c->actor.sim->plan.seed, 1) % 3],
        .node_count = c->actor.sim->plan.node_count,
        .cache_pages = sim_actor_chance(&c->actor, 30) ? REMOTE_CACHE_PAGES_MIN : 1000,
        .timeout_ns = (uint64_t)2 * TIMEOUT_MS * ENV_MS_NS};

    c->remote = remote_create(&config, prng_u64(&c->actor.rng));
    ASSERT(c->remote);
    remote_spill_set(c->remote, &(struct remote_spill){3, spill_read, spill_write, c});
    c->hold = (struct sim_http_client){
        .sim = c->actor.sim, .env = e, .answered = hold_answered, .broken = hold_broken};
    env_timer_init(&c->hold_cut, e, hold_cut, &c->hold);
}

static void next(struct sim_actor *a)
{
    struct sim_page_client *c = (struct sim_page_client *)a;

    if (!c->remote)
        remote_start(c);
    if (c->phase == PHASE_NONE)
        transaction_begin(c);
    const struct remote_request *q = remote_request(c->remote);
    const uint8_t operation = q->body.data[WIRE_PAGES_OPERATION_AT];
    const bool loses_response = operation == WIRE_PAGES_COMMIT
                                    ? c->attempts++ == 0 && sim_actor_chance(a, 25)
                                    : operation == WIRE_PAGES_PART && sim_actor_chance(a, 10);
    c->parts += operation == WIRE_PAGES_PART;
    a->timeout_ns = loses_response ? prng_range(&a->rng, 1, 5 * ENV_MS_NS) : TIMEOUT_MS * ENV_MS_NS;
    a->server = q->other_node ? NULL : a->server;
    sim_actor_build(a, "POST", q->path, "", q->body);
    sim_actor_send(a, NULL);
}

/* Not with one event per byte: the pages would take too long. */
static bool happens(const struct sim *s)
{
    return prng_mix(s->plan.seed, 0x7061676573) % 3 == 0 && !s->plan.scenario &&
           s->plan.storage_case == SIM_STORAGE_CASE_NONE && s->plan.world.net.cut != SIM_SPLIT_BYTE;
}

void sim_page_client_create(struct sim *s)
{
    if (!happens(s))
        return;
    struct sim_page_client *c = calloc(1, sizeof(*c));
    ASSERT(c);
    s->page_client = c;
    c->process = FIRST_PROCESS;
    c->actor = (struct sim_actor){.next = next, .answered = answered};
    sim_actor_start(&c->actor, s, "program", 500 * ENV_MS_NS);
}

void sim_page_client_destroy(struct sim *s)
{
    struct sim_page_client *c = s->page_client;

    if (!c)
        return;
    sim_actor_fini(&c->actor);
    sim_text_free(&c->hold_body);
    sim_text_free(&c->hold_request);
    free(c);
}
