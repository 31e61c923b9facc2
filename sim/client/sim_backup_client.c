/* sim_backup_client.c — a client that makes backups, in some seeds, and the check of these backups
 * (oracle S6).
 *
 *   think ─► GET /db/backup ─► complete ─► opened by SQLite, checked, stored ─► think
 *                           └─► refused or interrupted ─────────────────────► think
 *
 * At the end of the run the ledger contains the order of all writes. A backup must contain a
 * prefix of the ledger since the last load, and for each key the value at that time. A backup
 * from the leader contains every write that was acknowledged before the request. No backup
 * contains a write that began after the response. */
#include "sim_actor.h"
#include "sim_epoch.h"
#include <rq/util/assert.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>

enum { THINK_MS = 900, TIMEOUT_MS = 8000, COPIES_MAX = 256, BODY_MAX = 4 * 1024 * 1024 };
#define ULL unsigned long long

struct copy {
    uint64_t number, invoke_ns, return_ns;
    bool local; /* the node that received the request made it (parameter noleader) */
    uint64_t *ledger;
    uint64_t first; /* number of the first row */
    size_t rows;
    int64_t values[SIM_ORDER_KEYS_MAX]; /* 0: no row for this key */
};

struct sim_backup_client {
    struct sim_actor actor; /* must be the first field */
    bool text, packed;
    int version; /* expected file format version in the header */
    char target[100];
    struct copy now; /* the requested backup */
    struct copy copies[COPIES_MAX];
    uint32_t count;
};

/* ---- check of a backup's content ------------------------------------------------------------- */

static void violate(struct sim_backup_client *v, const char *what, const char *more)
{
    sim_violate(v->actor.sim, SIM_S6, "backup %llu (%.60s): %s%.200s", (ULL)v->now.number,
                v->target, what, more);
}

/* Decompress a gzip stream. The caller frees the result. NULL: it is not exactly one complete
 * stream. */
static uint8_t *decompress(const char *bytes, size_t len, size_t *out)
{
    uint8_t *plain = malloc(BODY_MAX);
    z_stream z;

    memset(&z, 0, sizeof(z));
    z.next_in = (Bytef *)(uintptr_t)bytes;
    z.avail_in = (uInt)len;
    z.next_out = plain;
    z.avail_out = BODY_MAX;
    bool whole = inflateInit2(&z, 15 + 16) == Z_OK && inflate(&z, Z_FINISH) == Z_STREAM_END &&
                 z.avail_in == 0;
    *out = z.total_out;
    (void)inflateEnd(&z);
    if (whole)
        return plain;
    free(plain);
    return NULL;
}

/* sqlite3_deserialize does not support the WAL format, so the copy gets format version 1. */
static bool file_open(struct sim_backup_client *v, sqlite3 *conn, const uint8_t *bytes, size_t len)
{
    if (len < 512 || memcmp(bytes, "SQLite format 3", 16) != 0 || bytes[18] != v->version ||
        bytes[19] != v->version) {
        violate(v, "not such a file", "");
        return false;
    }
    uint8_t *copy = sqlite3_malloc64(len);
    ASSERT(copy);
    memcpy(copy, bytes, len);
    copy[18] = copy[19] = 1;
    int rc = sqlite3_deserialize(conn, "main", copy, (sqlite3_int64)len, (sqlite3_int64)len,
                                 SQLITE_DESERIALIZE_FREEONCLOSE);
    ASSERT(rc == SQLITE_OK);
    return true;
}

static bool text_open(struct sim_backup_client *v, sqlite3 *conn, const uint8_t *bytes, size_t len)
{
    char *sql = malloc(len + 1);

    memcpy(sql, bytes, len);
    sql[len] = '\0';
    bool good = sqlite3_exec(conn, sql, NULL, NULL, NULL) == SQLITE_OK;
    free(sql);
    if (!good)
        violate(v, "cannot be loaded: ", sqlite3_errmsg(conn));
    return good;
}

static bool ledger_take(struct sim_backup_client *v, sqlite3_stmt *s)
{
    struct copy *c = &v->now;

    if (c->rows % 64 == 0)
        c->ledger = realloc(c->ledger, (c->rows + 64) * sizeof(*c->ledger));
    uint64_t row = (uint64_t)sqlite3_column_int64(s, 0);
    if (c->rows == 0)
        c->first = row;
    c->ledger[c->rows++] = (uint64_t)sqlite3_column_int64(s, 1);
    return row == c->first + c->rows - 1;
}

static bool value_take(struct sim_backup_client *v, sqlite3_stmt *s)
{
    int64_t key = sqlite3_column_int64(s, 0);

    if (key >= 0 && key < SIM_ORDER_KEYS_MAX)
        v->now.values[key] = sqlite3_column_int64(s, 1);
    return key >= 0 && key < SIM_ORDER_KEYS_MAX;
}

static bool is_ok(struct sim_backup_client *v, sqlite3_stmt *s)
{
    const char *text = (const char *)sqlite3_column_text(s, 0);

    (void)v;
    return text && strcmp(text, "ok") == 0;
}

static bool is_zero(struct sim_backup_client *v, sqlite3_stmt *s)
{
    (void)v;
    return sqlite3_column_int64(s, 0) == 0;
}

static bool rows_take(struct sim_backup_client *v, sqlite3 *conn, const char *sql,
                      bool (*take)(struct sim_backup_client *v, sqlite3_stmt *s))
{
    sqlite3_stmt *s = NULL;
    int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    bool good = rc == SQLITE_OK;

    while (good && (rc = sqlite3_step(s)) == SQLITE_ROW)
        good = take(v, s);
    good = good && rc == SQLITE_DONE;
    if (!good)
        violate(v, sql, sqlite3_errmsg(conn));
    (void)sqlite3_finalize(s);
    return good;
}

static bool is_empty(sqlite3 *conn)
{
    sqlite3_stmt *s = NULL;
    bool empty =
        sqlite3_prepare_v2(conn, "SELECT 1 FROM sqlite_schema", -1, &s, NULL) == SQLITE_OK &&
        sqlite3_step(s) == SQLITE_DONE;

    (void)sqlite3_finalize(s);
    return empty;
}

static bool check_content(struct sim_backup_client *v, const uint8_t *bytes, size_t len)
{
    sqlite3 *conn = NULL;
    int rc = sqlite3_open(":memory:", &conn);

    ASSERT(rc == SQLITE_OK);
    bool good = (v->text ? text_open : file_open)(v, conn, bytes, len) &&
                rows_take(v, conn, "PRAGMA integrity_check", is_ok);
    if (good && !(v->now.local && is_empty(conn))) /* a node that has not applied the schema yet */
        good = rows_take(v, conn, "SELECT n, op FROM ledger ORDER BY n", ledger_take) &&
               rows_take(v, conn, "SELECT k, v FROM kv", value_take) &&
               rows_take(v, conn, "SELECT " SIM_SQL_DEFECTS, is_zero);
    (void)sqlite3_close(conn);
    return good;
}

static void backup_store(struct sim_backup_client *v, const struct sim_answer *a)
{
    size_t len = a->len;
    uint8_t *plain = v->packed ? decompress(a->body, a->len, &len) : NULL;

    sim_evaluated(v->actor.sim, SIM_S6);
    v->now.return_ns = world_now_ns(v->actor.sim->world);
    if (v->packed && !plain)
        violate(v, "not whole, or not compressed", "");
    else if (check_content(v, plain ? plain : (const uint8_t *)a->body, len) &&
             v->count < COPIES_MAX)
        v->copies[v->count++] = v->now;
    else
        free(v->now.ledger);
    v->now.ledger = NULL;
    free(plain);
}

/* ---- requests -------------------------------------------------------------------------------- */

static uint64_t answered(struct sim_actor *actor, const struct sim_answer *a)
{
    if (a && a->status == 200)
        backup_store((struct sim_backup_client *)actor, a);
    return prng_range(&actor->rng, 1, 2 * THINK_MS) * ENV_MS_NS;
}

static void request_build(struct sim_backup_client *v)
{
    static const struct {
        const char *form;
        bool text;
        int version;
    } forms[] = {
        {"", false, 2}, {"&fmt=delete", false, 1}, {"&vacuum", false, 1}, {"&fmt=sql", true, 0}};
    size_t form = (size_t)prng_below(&v->actor.rng, 4);

    v->now =
        (struct copy){.number = v->now.number + 1, .local = prng_chance_ppm(&v->actor.rng, 300000)};
    v->packed = prng_chance_ppm(&v->actor.rng, 300000);
    v->text = forms[form].text;
    v->version = forms[form].version;
    (void)snprintf(v->target, sizeof(v->target), "/db/backup?timeout=%ums%s%s%s",
                   v->actor.sim->plan.answer_ms, forms[form].form, v->packed ? "&compress" : "",
                   v->now.local ? "&noleader" : "");
    sim_actor_build(&v->actor, "GET", v->target, "", slice_str(""));
}

static void next(struct sim_actor *a)
{
    struct sim_backup_client *v = (struct sim_backup_client *)a;

    request_build(v);
    v->now.invoke_ns = world_now_ns(a->sim->world);
    sim_actor_send(a, NULL);
}

/* ---- check against the ledger ---------------------------------------------------------------- */

static const struct sim_client_op *write_find(const struct sim_order *o, uint64_t number)
{
    for (size_t i = 0; i < o->count; i++)
        if (sim_client_op_writes(o->client_ops[i].kind) && o->client_ops[i].number == number)
            return &o->client_ops[i];
    return NULL;
}

/* Does this write set its key to a new value? values: the state before it. */
static bool sets(const struct sim_client_op *d, const int64_t *values)
{
    return !sim_client_op_queues(d->kind) &&
           (!sim_client_op_swaps(d->kind) || values[d->key] == d->expected);
}

static void replay(const struct sim_client_op *d, int64_t *values)
{
    for (uint32_t k = 0; d->kind == SIM_CLIENT_OP_LOAD && k < SIM_ORDER_KEYS_MAX; k++)
        values[k] = k < d->key ? d->value + k : 0;
    if (d->kind != SIM_CLIENT_OP_LOAD && sets(d, values))
        values[d->key] = d->value;
}

/* Checks that the backup contains a prefix of the ledger since a load, that no write in it began
 * after the response, and that it has the values of the keys at that point. For the time of an
 * earlier load the ledger may have fewer rows than the backup. */
static bool is_prefix(struct sim *s, const struct sim_order *o, const struct sim_epoch *x,
                      const struct copy *c)
{
    int64_t values[SIM_ORDER_KEYS_MAX] = {0};

    for (size_t i = 0; i < c->rows; i++) {
        const struct sim_client_op *d = write_find(o, c->ledger[i]);
        uint64_t there = i < x->rows ? o->ledger[x->base + i] : 0;
        bool differs = there ? there != c->ledger[i] : !o->forgets;
        if (differs || !d || d->invoke_ns > c->return_ns) {
            sim_violate(s, SIM_S6, "row %zu of backup %llu is write %llu: %s", i + 1,
                        (ULL)c->number, (ULL)c->ledger[i],
                        differs ? "not so in the ledger" : "it came later");
            return false;
        }
        sim_evaluated(s, SIM_S7);
        if (d->committed_ns > c->return_ns)
            sim_violate(s, SIM_S7, "backup %llu has write %llu before its commit", (ULL)c->number,
                        (ULL)d->number);
        replay(d, values);
    }
    for (uint32_t k = 0; k < SIM_ORDER_KEYS_MAX; k++)
        if (values[k] != c->values[k])
            sim_violate(s, SIM_S6, "backup %llu holds %zu writes, and key %u is %lld, not %lld",
                        (ULL)c->number, c->rows, k, (long long)c->values[k], (long long)values[k]);
    return !s->result->violated;
}

/* Checks that no write is missing that was acknowledged before the request. */
static void check_acknowledged(struct sim *s, const struct sim_order *o, uint64_t from,
                               const struct copy *c)
{
    for (size_t i = from; i < o->rows && !s->result->violated; i++) {
        const struct sim_client_op *d = o->ledger[i] ? write_find(o, o->ledger[i]) : NULL;
        if (d && d->end == SIM_END_OK && d->kind != SIM_CLIENT_OP_QUEUED &&
            d->return_ns < c->invoke_ns)
            sim_violate(s, SIM_S6,
                        "backup %llu of the leader lacks write %llu, which was acknowledged before",
                        (ULL)c->number, (ULL)d->number);
    }
}

void sim_backup_client_check(struct sim *s, const struct sim_order *o,
                             const struct sim_epochs *epochs)
{
    const struct sim_backup_client *v = s->saver;

    for (uint32_t i = 0; v && i < v->count && !s->result->violated; i++) {
        const struct copy *c = &v->copies[i];
        const struct sim_epoch *x = sim_epoch_of(epochs, c->rows ? c->first : 0);
        if (!x)
            continue; /* of a load with an unknown result, which no other client observed */
        sim_evaluated(s, SIM_S6);
        if (is_prefix(s, o, x, c) && !c->local)
            check_acknowledged(s, o, x->base + c->rows, c);
    }
}

/* ---- start and end --------------------------------------------------------------------------- */

/* Not with one event per byte: a backup would take too long. */
static bool happens(const struct sim *s)
{
    return prng_mix(s->plan.seed, 0x6261636b7570) % 3 == 0 &&
           s->plan.world.net.cut != SIM_SPLIT_BYTE;
}

void sim_saver_create(struct sim *s)
{
    if (!happens(s))
        return;
    struct sim_backup_client *v = calloc(1, sizeof(*v));
    ASSERT(v);
    s->saver = v;
    v->actor = (struct sim_actor){
        .next = next, .answered = answered, .timeout_ns = TIMEOUT_MS * ENV_MS_NS};
    sim_actor_start(&v->actor, s, "saver", 2 * THINK_MS * ENV_MS_NS);
}

void sim_saver_destroy(struct sim *s)
{
    for (uint32_t i = 0; s->saver && i < s->saver->count; i++)
        free(s->saver->copies[i].ledger);
    if (s->saver)
        sim_actor_fini(&s->saver->actor);
    free(s->saver);
}
