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
 * Some connections break within the request or soon after it. The client then asks for the offset
 * and sends the rest. Sometimes it alters a byte or the offset, which the node must refuse.
 *
 * Other requests are SQL text that only adds a table of its own. The node executes it on a copy of
 * the database, so the other checks notice if the installation of that copy loses a write.
 *
 * In some seeds, some or all requests are online migrations, or their cancellation. They change nothing that
 * the other clients see, so the other checks notice if one loses or repeats a row. */
#include "sim_actor.h"
#include "sim_epoch.h"
#include "sim_failure.h"
#include <openssl/sha.h>
#include <rq/util/assert.h>
#include <rq/util/base64.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THINK_MS = 700, TIMEOUT_MS = 8000, FILLER_MAX = 30, FIRST_PROCESS = 1 << 30 };

struct sim_load_client {
    struct sim_actor actor; /* must be the first field */
    uint64_t loads;         /* started so far */
    uint32_t process;
    bool busy, bad, boot, adds;
    struct {
        struct prng rng;
        uint32_t percent; /* of the requests */
        uint64_t count;
        bool is_pending;
    } migrations;
    size_t history_at[SIM_KEYS_MAX];
    struct sim_client_op client_op; /* the load as an operation of the order check */
    size_t client_op_at;
    enum { STEP_LAST, STEP_BREAKS, STEP_ASKS, STEP_CONTINUES } step;
    struct sim_text body, digest; /* of a resumable load; its header line */
    uint64_t offset;
    struct sim_server *server; /* has the bytes before it */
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
                     page_bytes[prng_below(&l->actor.rng, 6)], SIM_SQL_SCHEMA,
                     (unsigned long long)(l->loads * SIM_EPOCH_ROWS),
                     (unsigned long long)l->client_op.number);

    for (uint32_t k = 0; k < l->actor.sim->plan.key_count; k++)
        n += snprintf(sql + n, cap - (size_t)n, "INSERT INTO kv VALUES(%u,%lld);", k,
                      (long long)value_of(l, k));
    n += snprintf(sql + n, cap - (size_t)n,
                  "INSERT INTO filler WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c "
                  "WHERE i<%u) SELECT hex(zeroblob(500))||i FROM c;",
                  1 + (unsigned)prng_below(&l->actor.rng, FILLER_MAX));
    ASSERT((size_t)n < cap);
}

/* Returns the file content as SQLite serializes it. Free it with sqlite3_free. */
static uint8_t *file_make(const char *sql, size_t *len)
{
    sqlite3 *conn = NULL;
    sqlite3_int64 bytes = 0;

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
    if (prng_chance_ppm(&l->actor.rng, 300000))
        file[18] = file[19] = 2; /* marks it as a WAL database */
    if (!prng_chance_ppm(&l->actor.rng, 150000))
        return false;
    if (prng_chance_ppm(&l->actor.rng, 500000))
        *len = 100 + (size_t)prng_below(&l->actor.rng, *len - 100);
    else
        file[100] ^= 0x55; /* page type of the schema's root page */
    return true;
}

static void resumable_build(struct sim_load_client *l, struct slice body)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    struct buf text;

    buf_init(&text, 100);
    (void)base64_append(&text, slice_of(SHA256(body.data, body.len, hash), sizeof(hash)));
    sim_text_truncate(&l->digest, 0);
    sim_text_add(&l->digest, "Repr-Digest: sha-256=:%s:\r\n", text_terminate(&text));
    buf_fini(&text);
    sim_text_truncate(&l->body, 0);
    sim_text_put(&l->body, body);
    sim_actor_build(&l->actor, "POST", "/db/load?timeout=5s", l->digest.data, body);
    if (sim_actor_chance(&l->actor, 50))
        sim_text_truncate(&l->actor.request,
                          l->actor.request.len - prng_range(&l->actor.rng, 1, body.len));
    l->step = STEP_BREAKS;
    l->actor.timeout_ns = ENV_MS_NS << prng_below(&l->actor.rng, 8);
}

static void continuation_build(struct sim_load_client *l)
{
    char header[200];
    const bool alters = l->offset < l->body.len && sim_actor_chance(&l->actor, 15);
    const bool shifts = sim_actor_chance(&l->actor, 10);

    if (alters)
        l->body.data[prng_range(&l->actor.rng, l->offset, l->body.len - 1)] ^= 1;
    l->bad = l->bad || alters || shifts;
    (void)snprintf(header, sizeof(header), "%sUpload-Offset: %llu\r\n", l->digest.data,
                   (unsigned long long)l->offset + shifts);
    sim_actor_build(&l->actor, "POST", "/db/load?timeout=5s", header,
                    slice_of(l->body.data + l->offset, l->body.len - l->offset));
}

static void request_build(struct sim_load_client *l, struct slice body, bool compress)
{
    struct buf packed;
    char target[64];

    buf_init(&packed, SIZE_MAX);
    if (compress) {
        struct gzip *g = gzip_new();
        int rc = g ? gzip_add(g, body, true, &packed) : ERR_NOMEM;
        ASSERT(rc == 0);
        gzip_free(g);
        body = buf_slice(&packed);
    }
    (void)snprintf(target, sizeof(target), "%s?timeout=%ums", l->boot ? "/boot" : "/db/load",
                   l->actor.sim->plan.answer_ms);
    if (!l->boot && sim_actor_chance(&l->actor, 30))
        resumable_build(l, body);
    else
        sim_actor_build(&l->actor, "POST", target, "", body);
    buf_fini(&packed);
}

static void file_request_build(struct sim_load_client *l)
{
    char sql[4000];
    size_t len;

    l->boot = l->actor.sim->plan.node_count == 1 && sim_actor_chance(&l->actor, 60);
    file_sql(l, sql, sizeof(sql));
    if (l->boot && sim_actor_chance(&l->actor, 40)) {
        request_build(l, slice_str(sql), sim_actor_chance(&l->actor, 50));
        return;
    }
    /* The main file of a database whose tables are all in its WAL. */
    bool unused = sim_actor_chance(&l->actor, 5);
    uint8_t *file = file_make(unused ? "PRAGMA user_version=1" : sql, &len);
    if (unused)
        file[18] = file[19] = 2;
    l->bad = unused || file_corrupt(l, file, &len);
    request_build(l, slice_of(file, len), prng_chance_ppm(&l->actor.rng, 200000));
    sqlite3_free(file);
}

/* All but the first two texts must be refused, so their DELETE must have no effect. */
static void text_request_build(struct sim_load_client *l)
{
    static const char *const texts[] = {
        "CREATE TABLE IF NOT EXISTS added(x); INSERT INTO added VALUES(random());",
        ("BEGIN;CREATE TABLE IF NOT EXISTS added(x);\nINSERT INTO added VALUES(Inf);\n"
         "CREATE TABLE IF NOT EXISTS sqlite_stat1(tbl,idx,stat);COMMIT;"),
        "BEGIN;DELETE FROM child;\nINSERT INTO nowhere VALUES(1);",
        "BEGIN;DELETE FROM child;",
        "BEGIN;DELETE FROM child;\nROLLBACK; -- due to errors\n",
    };
    uint64_t at = prng_below(&l->actor.rng, sim_actor_chance(&l->actor, 50) ? 2 : 5);

    l->bad = at >= 2;
    request_build(l, slice_str(texts[at]), true);
}

/* ---- online migrations ----------------------------------------------------------------------- */

/* Its row in `migrated` makes a second execution fail. */
static void migration_request_build(struct sim_load_client *l)
{
    static const char *const changes[] = {
        "DROP INDEX IF EXISTS by_value;CREATE INDEX by_value ON kv(v)",
        "VACUUM",
        ("DROP TABLE IF EXISTS copied;CREATE TABLE copied AS SELECT *, zeroblob(300) FROM ledger "
         "LIMIT 200"),
        "DROP TABLE IF EXISTS copied;VACUUM",
    };
    struct prng *rng = &l->migrations.rng;
    char sql[300];

    if (prng_chance_ppm(rng, 100000)) {
        sim_actor_build(&l->actor, "DELETE", "/db/migration", "", slice_str(""));
        return;
    }
    (void)snprintf(
        sql, sizeof(sql),
        "[\"CREATE TABLE IF NOT EXISTS migrated(n UNIQUE);INSERT INTO migrated VALUES(%llu);%s\"]",
        (unsigned long long)++l->migrations.count, changes[prng_below(rng, 4)]);
    sim_actor_build(&l->actor, "POST", "/db/execute?online", "", slice_str(sql));
    if (prng_chance_ppm(rng, 200000)) /* so that the next request finds it running */
        l->actor.timeout_ns = ENV_MS_NS << prng_below(rng, 8);
}

/* No change of the other clients conflicts with these migrations. */
static void migration_answered(struct sim_load_client *l, const struct sim_answer *a)
{
    struct sim *s = l->actor.sim;

    l->busy = l->migrations.is_pending = false;
    if (!a)
        return;
    sim_evaluated(s, SIM_C8);
    if (strstr(a->body, "migrated.n") || strstr(a->body, ", row with "))
        sim_violate(s, SIM_C8, "a migration ran twice, or has found a conflict: %.400s", a->body);
    sim_probe(s, SIM_PROBE_MIGRATION_MERGED,
              strstr(a->body, "\"switched\"") && strstr(a->body, "\"inserted\":") &&
                  !strstr(a->body, "\"inserted\":0"));
}

/* ---- a load ---------------------------------------------------------------------------------- */

static void load_end(struct sim_load_client *l, enum sim_op_end end)
{
    uint64_t now_ns = world_now_ns(l->actor.sim->world);

    ASSERT(l->busy);
    l->busy = false;
    if (l->adds)
        return;
    world_note(l->actor.sim->world, "loaded", l->loads, (uint64_t)end);
    l->actor.sim->result->loads_ok += end == SIM_END_OK;
    l->actor.sim->result->boots_ok += end == SIM_END_OK && l->boot;
    l->actor.sim->result->loads_refused += end == SIM_END_FAIL;
    l->client_op.end = end;
    l->client_op.return_ns = now_ns;
    sim_clients_ops(l->actor.sim)->at[l->client_op_at] = l->client_op;
    for (uint32_t k = 0; k < l->actor.sim->plan.key_count; k++)
        sim_history_end(l->actor.sim->histories[k], l->history_at[k], end, now_ns, value_of(l, k),
                        false);
    if (end == SIM_END_INFO)
        l->process++; /* the result stays unknown: this process never ends its operation */
}

/* Many files are damaged on purpose, so a load can fail without any other cause. */
static enum sim_op_end outcome_of(const struct sim_load_client *l, const struct sim_answer *a)
{
    if (a->status == 200 && !strstr(a->body, "\"error\"")) {
        if (!l->adds && strcmp(a->body, l->boot ? "" : "{\"results\":[]}") != 0)
            sim_violate(l->actor.sim, SIM_C8, "a load got an invalid response: %.200s", a->body);
        return SIM_END_OK;
    }
    if (l->adds && a->failure.rc == 0) /* a statement has failed */
        return SIM_END_FAIL;
    if (l->adds || (a->status == 409 && l->step == STEP_CONTINUES) || a->status == 500 ||
        a->status == 503)
        return wire_changed_nothing(a->failure.outcome) ? SIM_END_FAIL : SIM_END_INFO;
    return sim_failure_end(a);
}

/* Returns true if another request of this load follows. */
static bool goes_on(struct sim_load_client *l, const struct sim_answer *a)
{
    if (l->step == STEP_BREAKS && !a && l->actor.http.sent) {
        l->step = STEP_ASKS;
        l->server = l->actor.server;
        sim_actor_build(&l->actor, "POST", "/db/load", l->digest.data, slice_str(""));
        return true;
    }
    if (l->step != STEP_ASKS || !a ||
        !text_number(http_header_value(a->message, "Upload-Offset"), UINT64_MAX, &l->offset) ||
        l->offset == 0)
        return false;
    if (l->offset > l->body.len) {
        sim_violate(l->actor.sim, SIM_C8, "the offset of a load is beyond its file");
        return false;
    }
    l->step = STEP_CONTINUES;
    continuation_build(l);
    return true;
}

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    struct sim_load_client *l = (struct sim_load_client *)actor;

    actor->timeout_ns = TIMEOUT_MS * ENV_MS_NS;
    if (l->migrations.is_pending) {
        migration_answered(l, a);
        return prng_range(&l->migrations.rng, 1, THINK_MS) * ENV_MS_NS;
    }
    if (goes_on(l, a))
        return ENV_MS_NS << prng_below(&actor->rng, 8);
    if (l->step == STEP_ASKS) { /* the first request may have reached its last step */
        load_end(l, SIM_END_INFO);
        return THINK_MS * ENV_MS_NS;
    }
    if (a)
        sim_evaluated(actor->sim, SIM_C8);
    if (a && l->bad && a->status == 200 && !strstr(a->body, "\"error\""))
        sim_violate(actor->sim, SIM_C8, "load %llu, of a corrupt file, got the response: %.200s",
                    (unsigned long long)l->loads, a->body);
    load_end(l, a ? outcome_of(l, a) : sim_actor_unanswered_end(actor));
    return prng_range(&actor->rng, 1, 2 * THINK_MS) * ENV_MS_NS;
}

/* The result is unknown until the response arrives. */
static void op_begin(struct sim_load_client *l)
{
    l->client_op = (struct sim_client_op){.kind = SIM_CLIENT_OP_LOAD,
                                          .end = SIM_END_INFO,
                                          .number = sim_clients_number(l->actor.sim),
                                          .invoke_ns = world_now_ns(l->actor.sim->world),
                                          .return_ns = UINT64_MAX,
                                          .key = l->actor.sim->plan.key_count,
                                          .value = value_of(l, 0),
                                          .attempts = 1,
                                          .position = l->loads * SIM_EPOCH_ROWS};
    l->client_op_at = sim_clients_record(l->actor.sim, &l->client_op);
}

static void load_begin(struct sim_load_client *l)
{
    struct sim *s = l->actor.sim;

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

static void next(struct sim_actor *a)
{
    struct sim_load_client *l = (struct sim_load_client *)a;

    if (l->busy) {
        sim_actor_send(a, l->server);
        return;
    }
    l->busy = true;
    l->migrations.is_pending = prng_below(&l->migrations.rng, 100) < l->migrations.percent;
    if (l->migrations.is_pending) {
        migration_request_build(l);
        sim_actor_send(a, NULL);
        return;
    }
    l->step = STEP_LAST;
    l->bad = l->boot = false;
    l->adds = prng_chance_ppm(&l->actor.rng, 250000);
    if (l->adds)
        text_request_build(l);
    else
        load_begin(l);
    sim_actor_send(a, NULL);
}

/* ---- start and end --------------------------------------------------------------------------- */

void sim_loader_create(struct sim *s)
{
    if (!s->plan.loads)
        return;
    struct sim_load_client *l = calloc(1, sizeof(*l));
    ASSERT(l);
    s->files.loader = l;
    l->process = FIRST_PROCESS;
    world_stream_init(s->world, &l->migrations.rng, "migrations", 0);
    l->migrations.percent = (uint32_t)PICK(&l->migrations.rng, 0, 0, 50, 100, 100);
    l->actor = (struct sim_actor){
        .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
    sim_actor_start(&l->actor, s, "loader", 2 * THINK_MS * ENV_MS_NS);
}

void sim_loader_destroy(struct sim *s)
{
    if (!s->files.loader)
        return;
    sim_actor_fini(&s->files.loader->actor);
    sim_text_free(&s->files.loader->body);
    sim_text_free(&s->files.loader->digest);
    free(s->files.loader);
}

bool sim_loader_is_busy(const struct sim *s)
{
    /* A stopped client does not continue its load. */
    return s->files.loader && s->files.loader->busy &&
           (!s->stop_clients || env_timer_armed(&s->files.loader->actor.timeout));
}
