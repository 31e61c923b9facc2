/* sim_load_client.c — a client that replaces the database by small databases, in some seeds. In the
 * histories a load is one write of every key at the same time. In the order check its row is the
 * first one of a new ledger (sim_epoch.h).
 *
 *   think ─► make a file ─► POST /db/load ─► loaded | refused | unknown ─► think
 *
 * If the cluster has one node, half of the requests use /boot. Some files have another page
 * size, some are marked as WAL databases, and some are truncated or corrupt: the node must
 * refuse the last two. Some are compressed.
 *
 * Other requests are SQL text that only adds a table of its own. The node executes it on a copy of
 * the database, so the other checks notice if the installation of that copy loses a write. */
#include "sim_epoch.h"
#include "sim_http_client.h"
#include <rq/util/assert.h>
#include <rq/util/gzip.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THINK_MS = 700, TIMEOUT_MS = 8000, FILLER_MAX = 30, FIRST_PROCESS = 1 << 30 };

struct sim_load_client {
    struct sim *sim;
    struct host *host;
    struct prng rng;
    struct env_timer think, timeout;
    struct sim_http_client http;
    uint64_t loads; /* started so far */
    uint32_t process;
    bool busy, bad, boot, adds;
    uint8_t *request; /* malloc'ed */
    size_t request_len;
    size_t history_at[SIM_KEYS_MAX];
    struct sim_client_op client_op; /* the load as an operation of the order check */
    size_t client_op_at;
};

/* ---- the database file ----------------------------------------------------------------------- */

/* Returns a value that no other client writes. */
static int64_t value_of(const struct sim_load_client *l, uint32_t key)
{
    return INT64_C(1000000000000) + (int64_t)l->loads * SIM_KEYS_MAX + key;
}

static void file_sql(struct sim_load_client *l, char *sql, size_t cap)
{
    static const unsigned page_bytes[] = {4096, 4096, 4096, 4096, 512, 16384};
    int n = snprintf(sql, cap,
                     "PRAGMA page_size=%u;CREATE TABLE filler(x);%s"
                     "INSERT INTO ledger VALUES(%llu,%llu,0,'load');",
                     page_bytes[prng_below(&l->rng, 6)], SIM_SQL_SCHEMA,
                     (unsigned long long)(l->loads * SIM_EPOCH_ROWS),
                     (unsigned long long)l->client_op.number);

    for (uint32_t k = 0; k < l->sim->plan.key_count; k++)
        n += snprintf(sql + n, cap - (size_t)n, "INSERT INTO kv VALUES(%u,%lld);", k,
                      (long long)value_of(l, k));
    n += snprintf(sql + n, cap - (size_t)n,
                  "INSERT INTO filler WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c "
                  "WHERE i<%u) SELECT hex(zeroblob(500))||i FROM c;",
                  1 + (unsigned)prng_below(&l->rng, FILLER_MAX));
    ASSERT((size_t)n < cap);
}

/* Returns the file content as SQLite serializes it. Free it with sqlite3_free. */
static uint8_t *file_make(struct sim_load_client *l, size_t *len)
{
    char sql[4000];
    sqlite3 *conn = NULL;
    sqlite3_int64 bytes = 0;

    file_sql(l, sql, sizeof(sql));
    int rc = sqlite3_open(":memory:", &conn);
    if (rc == SQLITE_OK)
        rc = sqlite3_exec(conn, sql, NULL, NULL, NULL);
    ASSERT(rc == SQLITE_OK);
    uint8_t *file = sqlite3_serialize(conn, "main", &bytes, 0);
    ASSERT(file);
    (void)sqlite3_close(conn);
    *len = (size_t)bytes;
    return file;
}

/* Returns true if the file is not a valid database any more. */
static bool file_corrupt(struct sim_load_client *l, uint8_t *file, size_t *len)
{
    if (prng_chance_ppm(&l->rng, 300000))
        file[18] = file[19] = 2; /* marks it as a WAL database */
    if (!prng_chance_ppm(&l->rng, 150000))
        return false;
    if (prng_chance_ppm(&l->rng, 500000))
        *len = 100 + (size_t)prng_below(&l->rng, *len - 100);
    else
        file[100] ^= 0x55; /* page type of the schema's root page */
    return true;
}

static void request_build(struct sim_load_client *l, struct slice body, bool compress)
{
    struct buf packed;
    char head[200];

    buf_init(&packed, SIZE_MAX);
    if (compress) {
        struct gzip *g = gzip_new();
        int rc = g ? gzip_add(g, body, true, &packed) : ERR_NOMEM;
        ASSERT(rc == 0);
        gzip_free(g);
        body = buf_slice(&packed);
    }
    int n = snprintf(head, sizeof(head),
                     "POST %s?timeout=%ums HTTP/1.1\r\nHost: sim\r\nContent-Length: %zu\r\n\r\n",
                     l->boot ? "/boot" : "/db/load", l->sim->plan.answer_ms, body.len);
    free(l->request);
    l->request_len = (size_t)n + body.len;
    l->request = malloc(l->request_len);
    ASSERT(l->request);
    memcpy(l->request, head, (size_t)n);
    memcpy(l->request + n, body.data, body.len);
    buf_fini(&packed);
}

static void file_request_build(struct sim_load_client *l)
{
    size_t len;
    uint8_t *file = file_make(l, &len);

    l->bad = file_corrupt(l, file, &len);
    l->boot = l->sim->plan.node_count == 1 && prng_chance_ppm(&l->rng, 500000);
    request_build(l, slice_of(file, len), prng_chance_ppm(&l->rng, 200000));
    sqlite3_free(file);
}

/* ---- a load ---------------------------------------------------------------------------------- */

static void load_end(struct sim_load_client *l, enum sim_op_end end)
{
    uint64_t now_ns = world_now_ns(l->sim->world);

    ASSERT(l->busy);
    l->busy = false;
    env_timer_disarm(&l->timeout);
    env_timer_arm(&l->think, prng_range(&l->rng, 1, 2 * THINK_MS) * ENV_MS_NS);
    if (l->adds)
        return;
    world_note(l->sim->world, "loaded", l->loads, (uint64_t)end);
    l->sim->result->loads_ok += end == SIM_END_OK;
    l->sim->result->boots_ok += end == SIM_END_OK && l->boot;
    l->sim->result->loads_refused += end == SIM_END_FAIL;
    l->client_op.end = end;
    l->client_op.return_ns = now_ns;
    sim_clients_ops(l->sim)->at[l->client_op_at] = l->client_op;
    for (uint32_t k = 0; k < l->sim->plan.key_count; k++)
        sim_history_end(l->sim->histories[k], l->history_at[k], end, now_ns, value_of(l, k), false);
    if (end == SIM_END_INFO)
        l->process++; /* the result stays unknown: this process never ends its operation */
}

/* Only an error from before the last step of the load proves that it had no effect. */
static enum sim_op_end outcome_of(const struct sim_load_client *l, const struct sim_answer *a)
{
    static const char *const refused[] = {
        "store not ready",
        "store not open",
        "not leader",
        "not single-node",
        "connect: connection refused",
        "another load is in progress",
        "error swapping databases: ",
        "error swapping database file: ",
        "the load was canceled",
        "a chunk of the load is",
        "loading needs ",
    };

    if (a->status == 200)
        return strcmp(a->body, l->boot ? "" : "{\"results\":[]}") == 0 ? SIM_END_OK : SIM_END_INFO;
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++)
        if (strstr(a->body, refused[i]))
            return SIM_END_FAIL;
    return SIM_END_INFO;
}

static void on_answered(void *ctx, const struct sim_answer *a)
{
    struct sim_load_client *l = ctx;
    enum sim_op_end end = outcome_of(l, a);

    if (world_tracing(l->sim->world))
        world_trace(l->sim->world, "answer load %llu: %d %.200s", (unsigned long long)l->loads,
                    a->status, a->body);
    sim_evaluated(l->sim, SIM_C8);
    if (l->bad && a->status == 200)
        sim_violate(l->sim, SIM_C8, "load %llu, of a corrupt file, got the response: %.200s",
                    (unsigned long long)l->loads, a->body);
    load_end(l, end);
}

static void on_broken(void *ctx, bool sent)
{
    load_end(ctx, sent ? SIM_END_INFO : SIM_END_FAIL);
}

static void on_timeout(struct env_timer *t)
{
    struct sim_load_client *l = t->ctx;
    sim_http_client_break(&l->http);
}

/* The result is unknown until the response arrives. */
static void op_begin(struct sim_load_client *l)
{
    l->client_op = (struct sim_client_op){.kind = SIM_CLIENT_OP_LOAD,
                                          .end = SIM_END_INFO,
                                          .number = sim_clients_number(l->sim),
                                          .invoke_ns = world_now_ns(l->sim->world),
                                          .return_ns = UINT64_MAX,
                                          .key = l->sim->plan.key_count,
                                          .value = value_of(l, 0),
                                          .attempts = 1,
                                          .position = l->loads * SIM_EPOCH_ROWS};
    l->client_op_at = sim_clients_record(l->sim, &l->client_op);
}

static void load_begin(struct sim_load_client *l)
{
    struct sim *s = l->sim;

    l->loads++;
    op_begin(l);
    file_request_build(l);
    for (uint32_t k = 0; k < s->plan.key_count; k++) {
        struct sim_op op = {.kind = SIM_OP_WRITE,
                            .invoke_ns = world_now_ns(s->world),
                            .process = l->process,
                            .value = value_of(l, k)};
        l->history_at[k] = sim_history_begin(s->histories[k], &op);
    }
}

static void on_think(struct env_timer *t)
{
    struct sim_load_client *l = t->ctx;
    struct sim *s = l->sim;

    if (s->stop_clients)
        return;
    l->busy = true;
    l->bad = l->boot = false;
    l->adds = prng_chance_ppm(&l->rng, 250000);
    if (l->adds)
        request_build(
            l,
            slice_str("CREATE TABLE IF NOT EXISTS added(x); INSERT INTO added VALUES(random());"),
            true);
    else
        load_begin(l);
    struct sim_server *v = &s->servers[prng_below(&l->rng, s->plan.node_count)];
    world_note(s->world, "load", l->loads, v->at);
    env_timer_arm(&l->timeout, TIMEOUT_MS * ENV_MS_NS);
    sim_http_client_ask(&l->http, v, slice_of(l->request, l->request_len), 1);
}

/* ---- start and end --------------------------------------------------------------------------- */

static void boot(struct env *e, void *ctx)
{
    struct sim_load_client *l = ctx;

    l->http.env = e;
    env_timer_init(&l->think, e, on_think, l);
    env_timer_init(&l->timeout, e, on_timeout, l);
    env_timer_arm(&l->think, prng_range(&l->rng, 1, 2 * THINK_MS) * ENV_MS_NS);
}

void sim_loader_create(struct sim *s)
{
    if (!s->plan.loads)
        return;
    struct sim_load_client *l = calloc(1, sizeof(*l));
    ASSERT(l);
    s->loader = l;
    l->sim = s;
    l->http.sim = s;
    l->http.ctx = l;
    l->http.answered = on_answered;
    l->http.broken = on_broken;
    l->process = FIRST_PROCESS;
    world_stream_init(s->world, &l->rng, "loader", 0);
    l->host = world_host_add(s->world, "loader", NULL);
    host_start(l->host, boot, l);
}

void sim_loader_destroy(struct sim *s)
{
    if (s->loader)
        free(s->loader->request);
    free(s->loader);
}

bool sim_loader_is_busy(const struct sim *s)
{
    return s->loader && s->loader->busy;
}
