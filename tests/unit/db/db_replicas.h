/* db_replicas.h — executes a list of requests on a reference (one at a time, no caches). Nodes that
 * differ in every setting that must not matter then
 *
 *   follow  apply its entries, and must have its bytes wherever they stop;
 *   lead    execute the requests themselves, and must give its results and come to its content. */
#ifndef DB_REPLICAS_H
#define DB_REPLICAS_H

#include "db_fixture.h"

enum { LOG_MAX = 1000 };

static UNUSED uint64_t round_seed; /* named when something differs */

struct replica_log {
    uint32_t count;
    struct payload at[LOG_MAX];
    char kind[LOG_MAX]; /* of payload_make; 'L': an entry of a load */
    /* what the reference made of them */
    struct node_db reference;
    char *answer[LOG_MAX];
    uint64_t index[LOG_MAX], bytes[LOG_MAX], content[LOG_MAX];
};

static void log_put(struct replica_log *l, char kind, struct payload p)
{
    assert_true(l->count < LOG_MAX);
    l->kind[l->count] = kind;
    l->at[l->count++] = p;
}

static UNUSED void log_add_keyed(struct replica_log *l, char kind, const char *key,
                                 const char *const *sql, size_t count)
{
    log_put(l, kind, payload_make_keyed(kind, slice_str(key), sql, count));
}

static UNUSED void log_add(struct replica_log *l, char kind, const char *const *sql, size_t count)
{
    log_add_keyed(l, kind, "", sql, count);
}

static UNUSED void log_add_load(struct replica_log *l, enum wire_cmd_kind kind,
                                const struct wire_load *load)
{
    log_put(l, 'L', load_make(kind, load));
}

/* Replaces the random functions in the last request by others of the same length. */
static UNUSED void log_remove_random(struct replica_log *l)
{
    const struct payload *p = &l->at[l->count - 1];

    for (uint8_t *at = p->bytes; at + 11 <= p->bytes + p->len; at++) {
        if (memcmp(at, "random()", 8) == 0)
            memcpy(at, "abs(123)", 8);
        if (memcmp(at, "randomblob(", 11) == 0)
            memcpy(at, "  zeroblob(", 11);
    }
}

static UNUSED void log_fini(struct replica_log *l)
{
    for (uint32_t i = 0; i < l->count; i++) {
        free(l->at[i].bytes);
        free(l->answer[i]);
    }
    l->count = 0;
    node_db_fini(&l->reference);
}

/* ---- a fake snapshot that stores the pages of snapshots -----------------------------------------
 */

struct fake_store {
    struct db_reader **reader;            /* to be closed before a replacement; NULL: none */
    struct db_snapshot **cut;             /* to be ended before a replacement */
    struct db_snapshot_metadata metadata; /* index 0: nothing yet */
    uint8_t state[512];
    uint8_t *page[DB_SET_COUNT][4096];
    uint32_t given; /* by the last snapshot */
};

static int fake_store_put(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    struct fake_store *s = ctx;
    assert_true(number >= 1);
    assert_true(number < 4096);
    if (!s->page[set][number])
        s->page[set][number] = malloc(65536);
    memcpy(s->page[set][number], bytes,
           65536 < s->metadata.page_bytes[set] ? 65536 : s->metadata.page_bytes[set]);
    s->given++;
    return 0;
}

static int fake_store_get(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct fake_store *s = ctx;
    assert_non_null(s->page[set][number]);
    memcpy(dst, s->page[set][number], s->metadata.page_bytes[set]);
    return 0;
}

static UNUSED void fake_store_fini(struct fake_store *s)
{
    for (unsigned i = 0; i < DB_SET_COUNT; i++)
        for (uint32_t n = 0; n < 4096; n++)
            free(s->page[i][n]);
    memset(s, 0, sizeof(*s));
}

/* Copies the pages of a snapshot that started earlier. After a failure the fake snapshot is
 * unusable. */
static UNUSED int fake_store_snapshot_try(struct fake_store *s, struct db_snapshot *c)
{
    const struct db_snapshot_metadata *m = db_snapshot_metadata(c);
    uint32_t known[DB_SET_COUNT] = {s->metadata.page_count[0], s->metadata.page_count[1],
                                    s->metadata.page_count[2]};

    s->metadata = *m;
    assert_true(m->state.len <= sizeof(s->state));
    memcpy(s->state, m->state.data, m->state.len);
    s->metadata.state.data = s->state;
    s->given = 0;
    int rc = db_snapshot_pages(c, known, fake_store_put, s);
    db_snapshot_end(c, rc == 0);
    return rc;
}

static UNUSED void fake_store_snapshot_take(struct fake_store *s, struct db_snapshot *c)
{
    assert_int_equal(fake_store_snapshot_try(s, c), 0);
}

/* ---- another main file ----------------------------------------------------------------------- */

static int fake_store_load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    (void)why;
    return fake_store_get(ctx, DB_SET_LOAD, number, dst);
}

static void fake_store_set_move(struct fake_store *s, unsigned to, unsigned from)
{
    for (uint32_t n = 0; n < 4096; n++) {
        free(s->page[to][n]);
        s->page[to][n] = s->page[from][n];
        s->page[from][n] = NULL;
    }
    s->metadata.page_count[to] = s->metadata.page_count[from];
    s->metadata.page_bytes[to] = s->metadata.page_bytes[from];
    s->metadata.page_count[from] = s->metadata.page_bytes[from] = 0;
}

static int fake_store_replace(void *ctx, const struct db_snapshot_metadata *m,
                              struct db_source *source, struct err_text *why)
{
    struct fake_store *s = ctx;

    (void)why;
    assert_int_equal(m->index, s->metadata.index + 1);
    fake_store_set_move(s, DB_SET_MAIN, DB_SET_LOAD);
    s->metadata.index = m->index;
    s->metadata.term = m->term;
    memcpy(s->state, m->state.data, m->state.len);
    s->metadata.state = slice_of(s->state, m->state.len);
    *source = (struct db_source){.metadata = s->metadata, .page = fake_store_get, .ctx = s};
    return 0;
}

/* Makes s the stored snapshot of a database. r must stay valid as long. */
static UNUSED void fake_store_serve(struct fake_store *s, struct db_replacer *r)
{
    *r = (struct db_replacer){
        .ctx = s, .load_page = fake_store_load_page, .replace = fake_store_replace};
}

/* Applies entries as a node does: it updates the stored snapshot before an entry that requires it.
 */
static UNUSED int fake_store_apply(struct fake_store *s, struct db *d, struct db_entry *entries,
                                   uint32_t count, struct err_text *why)
{
    int rc = db_apply(d, entries, count, why);

    while (rc == DB_PREPARE) {
        struct db_state state;
        struct db_snapshot *cut;
        db_state(d, &state);
        uint32_t at = (uint32_t)(state.applied_index + 1 - entries[0].index);
        assert_true(at < count);
        assert_true(s);
        if (s->reader && *s->reader) {
            db_reader_close(*s->reader);
            *s->reader = NULL;
        }
        if (s->cut && *s->cut) {
            db_snapshot_end(*s->cut, false);
            *s->cut = NULL;
        }
        rc = db_snapshot_begin(d, &cut, why);
        if (rc == 0)
            rc = fake_store_snapshot_try(s, cut);
        entries[at].prepared = true;
        if (rc == 0)
            rc = db_apply(d, entries + at, count - at, why);
    }
    return rc;
}

static int snapshot_apply(struct node_db *n, struct db_entry *entries, uint32_t count)
{
    return fake_store_apply(n->config.replacer->ctx, n->db, entries, count, &n->why);
}

/* Like node_db_init, for a node that can apply loads. r must stay valid as long. */
static UNUSED void node_db_init_snapshot(struct node_db *n, uint64_t seed, struct db_config c,
                                         struct fake_store *s, struct db_replacer *r)
{
    fake_store_fini(s);
    fake_store_serve(s, r);
    c.replacer = r;
    node_db_init(n, seed, &c);
    n->apply = snapshot_apply;
}

static UNUSED void node_db_open_from(struct node_db *n, struct fake_store *s)
{
    struct db_source source = {.metadata = s->metadata, .page = fake_store_get, .ctx = s};

    node_db_open_source(n, s->metadata.index ? &source : NULL);
}

/* Takes a snapshot, and starts from it. */
static UNUSED void node_db_restart(struct node_db *n, struct fake_store *s)
{
    struct db_snapshot *cut;

    assert_int_equal(db_snapshot_begin(n->db, &cut, &n->why), 0);
    fake_store_snapshot_take(s, cut);
    db_close(n->db);
    node_db_open_from(n, s);
}

/* ---- the reference --------------------------------------------------------------------------- */

static bool is_write(char kind)
{
    return kind != 'L' && kind != 'q';
}

/* Proposes request i, which needs no writer: a part of a load, or the marker of a strong read. */
static void log_propose(struct node_db *n, const struct replica_log *l, uint32_t i)
{
    struct payload p = {memcpy(malloc(l->at[i].len), l->at[i].bytes, l->at[i].len), l->at[i].len};

    wire_cmd_seal(p.bytes, p.len, 1, 0);
    propose(n, p);
}

/* Executes one batch from request `from` on, with at most `count`. Returns the result of
 * batch_propose; n->batch.done is their number. */
static int log_execute(struct node_db *n, const struct replica_log *l, uint32_t from,
                       uint32_t count, struct record *reported)
{
    struct db_write writes[64];
    uint32_t k = 0;

    for (; k < count && from + k < l->count && is_write(l->kind[from + k]); k++)
        writes[k] =
            (struct db_write){.payload = slice_of(l->at[from + k].bytes, l->at[from + k].len),
                              .sink = &reported[k].sink};
    env_sim_wall_set(n->env, 1600000000987654321);
    return batch_propose(n, writes, k);
}

static UNUSED void reference_run(struct replica_log *l, const struct db_config *like)
{
    static struct fake_store stored;
    static struct db_replacer replacer;
    struct db_config c = *like;
    struct node_db *n = &l->reference;

    c.statement_cache = 0;
    c.on_disk = false;
    c.delta_bytes = 20000;
    node_db_init_snapshot(n, 1, c, &stored, &replacer);
    for (uint32_t i = 0; i < l->count; i++) {
        if (i % 100 == 0)
            term_begin(n);
        on_reset(&n->last.sink);
        if (!is_write(l->kind[i]))
            log_propose(n, l, i);
        else if (log_execute(n, l, i, 1, &n->last))
            fail_msg("seed %llu, request %u: %s", (unsigned long long)round_seed, i, n->why.text);
        commit_all(n);
        l->answer[i] = strdup(n->last.text);
        l->index[i] = n->applied;
        l->bytes[i] = bytes_of(n);
        l->content[i] = content_of(n);
    }
    expect_intact(n);
    fake_store_fini(&stored);
}

/* ---- other nodes ----------------------------------------------------------------------------- */

enum {
    REPLICA_DISK = 1,
    REPLICA_READERS = 2,
    REPLICA_SNAPSHOTS = 4, /* and restarts from them, at random */
    REPLICA_FRESH = 8,     /* restarts from a snapshot after each step */
    REPLICA_LOSES = 16,    /* as a leader, it often loses writes and executes them again */
};
struct replica {
    const char *path;
    unsigned flags;
    uint32_t batch_max, cache, pages;
    uint64_t wal_limit;
};
static UNUSED const struct replica replicas[] = {
    {"memory/small", 0, 7, 3, 10, 1 << 14},
    {"disk/readers", REPLICA_DISK | REPLICA_READERS, 60, 1000, 2000, 1 << 16},
    {"disk/loses", REPLICA_DISK | REPLICA_LOSES, 2, 0, 10, 1 << 15},
    {"memory/snapshots", REPLICA_SNAPSHOTS | REPLICA_LOSES, 7, 100, 100, 1 << 14},
    {"disk/snapshots", REPLICA_DISK | REPLICA_SNAPSHOTS, 60, 3, 10, 1 << 13},
    {"memory/fresh", REPLICA_FRESH, 3, 3, 100, 1 << 14},
};
enum { REPLICAS = sizeof(replicas) / sizeof(replicas[0]) };

struct replica_run {
    const struct replica_log *l;
    const struct replica *v;
    struct node_db n;
    struct fake_store stored;
    struct db_replacer replacer;
    struct db_reader *reader;
    struct db_snapshot *cut;
    struct prng p;
};

static struct replica_run *replica_begin(const struct replica_log *l, const struct replica *v)
{
    struct replica_run *r = calloc(1, sizeof(*r));
    struct db_config c = l->reference.config;
    uint64_t seed = 2 + (uint64_t)(v - replicas);

    r->l = l;
    r->v = v;
    c.path = v->path;
    c.on_disk = v->flags & REPLICA_DISK;
    c.statement_cache = v->cache;
    c.cache_pages = v->pages;
    c.wal_limit_bytes = v->wal_limit;
    node_db_init_snapshot(&r->n, seed, c, &r->stored, &r->replacer);
    r->stored.reader = &r->reader;
    r->stored.cut = &r->cut;
    prng_init(&r->p, prng_mix(seed, round_seed));
    return r;
}

static void replica_end(struct replica_run *r)
{
    if (r->cut)
        db_snapshot_end(r->cut, false);
    if (r->reader)
        db_reader_close(r->reader);
    expect_intact(&r->n);
    fake_store_fini(&r->stored);
    node_db_fini(&r->n);
    free(r);
}

static void replica_expect(const struct replica_run *r, bool same, const char *what, uint32_t i)
{
    if (!same)
        fail_msg("seed %llu, %s: %s at request %u: %.200s", (unsigned long long)round_seed,
                 r->v->path, what, i, (const char *)r->l->at[i].bytes + WIRE_CMD_HEAD + 4);
}

/* At random: starts a snapshot, cancels it, copies its pages (after more entries), or restarts from
 * the fake snapshot. */
static void replica_snapshot(struct replica_run *r)
{
    uint64_t draw = prng_below(&r->p, 15);

    if (draw < 6 && !r->cut) {
        assert_int_equal(db_snapshot_begin(r->n.db, &r->cut, &r->n.why), 0);
    } else if (draw >= 6 && draw < 12 && r->cut) {
        if (draw == 6)
            db_snapshot_end(r->cut, false);
        else
            fake_store_snapshot_take(&r->stored, r->cut);
        r->cut = NULL;
    } else if (draw >= 12 && !r->cut && r->stored.metadata.index) {
        db_close(r->n.db);
        node_db_open_from(&r->n, &r->stored);
    }
}

static void replica_read(struct replica_run *r)
{
    if ((r->v->flags & REPLICA_READERS) && !r->reader)
        assert_int_equal(db_reader_open(r->n.db, &r->reader, &r->n.why), 0);
    if (r->reader)
        query(r->reader, &r->n.last, 'q', "BEGIN; SELECT count(*), random() FROM sqlite_schema");
}

/* It stops anywhere, also within a series. */
static UNUSED void replica_follow(const struct replica_log *l, const struct replica *v)
{
    struct replica_run *r = replica_begin(l, v);
    const struct node_db *leader = &l->reference;
    struct db_entry entries[64];

    for (uint64_t at = 0; at < leader->applied; at = state_of(&r->n).applied_index) {
        uint32_t count = 1 + (uint32_t)prng_below(&r->p, v->batch_max), i = 0;
        count = at + count < leader->applied ? count : (uint32_t)(leader->applied - at);
        for (uint32_t k = 0; k < count; k++) {
            entries[k] = leader->log[at + k].entry;
            entries[k].prepared = false;
        }
        if (entries_apply(&r->n, entries, count))
            fail_msg("seed %llu, %s: %s", (unsigned long long)round_seed, v->path, r->n.why.text);
        struct db_state s = state_of(&r->n);
        if (s.complete_index < s.applied_index) /* it opens a connection on the tip */
            db_settings(r->n.db, &(struct db_settings){0});
        while (i + 1 < l->count && l->index[i + 1] <= s.applied_index)
            i++;
        replica_expect(r, s.checksum == leader->log[at + count - 1].checksum, "checksum", i);
        if (s.applied_index >= l->index[0]) {
            replica_expect(r, r->cut || bytes_of(&r->n) == l->bytes[i], "other bytes", i);
            replica_expect(r, content_of(&r->n) == l->content[i], "other content", i);
        }
        if (v->flags & REPLICA_SNAPSHOTS)
            replica_snapshot(r);
        if ((v->flags & REPLICA_FRESH) && s.complete_index == s.applied_index)
            node_db_restart(&r->n, &r->stored);
        replica_read(r);
    }
    replica_end(r);
}

/* Applies the committed entries of a leader on a new node, which must come to the same bytes. */
static UNUSED void expect_log_is_complete(struct node_db *leader)
{
    static struct fake_store stored;
    struct db_replacer replacer;
    struct node_db n;

    node_db_init_snapshot(&n, 98, config_default(), &stored, &replacer);
    follow(&n, leader);
    expect_equal_nodes(&n, leader);
    node_db_fini(&n);
    fake_store_fini(&stored);
}

/* SQLite reads sqlite_stat1 when a connection loads the schema, and with ANALYZE. After any other
 * change of the statistics, a writer that has stayed open has other query plans than a new one, and
 * a LIMIT without ORDER BY can select other rows. Both are correct. This statement makes them equal
 * (sqlite.org/lang_analyze.html). */
#define STATISTICS_RELOAD "ANALYZE sqlite_schema"

/* The results of the requests must not depend on random numbers, on the node, or on statistics that
 * were changed without STATISTICS_RELOAD. */
static UNUSED void replica_lead(const struct replica_log *l, const struct replica *v)
{
    struct replica_run *r = replica_begin(l, v);
    struct node_db *n = &r->n;
    struct record reported[64];

    for (uint32_t k = 0; k < 64; k++)
        record_init(&reported[k]);
    lead(n);
    for (uint32_t i = 0, committed = 0; i < l->count;) {
        if (!is_write(l->kind[i])) {
            log_propose(n, l, i++);
        } else {
            replica_expect(r, log_execute(n, l, i, v->batch_max, reported) == 0, n->why.text, i);
            for (uint32_t k = 0; k < n->batch.done; k++, i++) {
                bool same = results_equal(reported[k].text, l->answer[i]);
                if (!same)
                    print_message("%s-- expected:\n%s", reported[k].text, l->answer[i]);
                replica_expect(r, same, "other results", i);
            }
        }
        replica_read(r);
        uint64_t draw = prng_below(&r->p, 4);
        if (draw == 0 && (v->flags & REPLICA_LOSES)) {
            term_begin(n);
            i = committed;
        } else if (draw < 3 || i == l->count || l->kind[i - 1] == 'L') {
            commit_all(n);
            committed = i;
            replica_expect(r, content_of(n) == l->content[i - 1], "other content", i - 1);
            if (v->flags & REPLICA_FRESH)
                node_db_restart(n, &r->stored);
        }
    }
    for (uint32_t k = 0; k < 64; k++)
        record_fini(&reported[k]);
    expect_log_is_complete(n);
    replica_end(r);
}

#endif
