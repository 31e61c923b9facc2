/* db_snapshot.c — creates a snapshot of the database at one log index, and restores one.
 *
 *   db_snapshot_begin (APPLY, between batches): starts read transactions, saves the state
 *   db_snapshot_pages (any lane): returns the pages that changed since the last successful snapshot
 *   db_snapshot_end   (APPLY): ends the transactions. After a failure the pages count as changed
 *                     again
 *
 * The replicated state outside the pages is in `state`: the counters that SQL can read, the digest,
 * sums over the idempotency keys, and the PRAGMAs of the writer's connection
 * (docs/internals/determinism.md):
 *
 *   0       4        12      20        28      36          44          52         60
 *   | magic | digest | rowid | changes | total | key count | key bytes | key wall |
 *   60            64              72           80             88      96              104     112
 *   | PRAGMA bits | changed index | first wall | VACUUM: wall | index | ANALYZE: wall | index |
 *   112        120     128           136       144      148     152
 *   | load: id | bytes | chunk bytes | touched | digest | ended |
 *   152     160      168                  176            184
 *   | build | origin | foreign keys index | origin index |
 *
 * build: db_build_id of the SQLite that wrote the indexes; 0: unknown. The foreign keys index and
 * the bit of foreign_keys are struct db_foreign_keys. The magic is 'RBD6' if a field after build is
 * not 0. Otherwise it is 'RBD5', which ends at 160, so that members with an earlier program can
 * read the snapshot. 'RBD4' ends at 152, 'RBD3' at 112, 'RBD2' at 72; missing fields are unknown.
 */
#include "db_int.h"
#include <rq/util/endian.h>

enum {
    STATE_BYTES = DB_STATE_BYTES,
    STATE_MAGIC = 0x36444252,
    STATE_BYTES_5 = 160,
    STATE_MAGIC_5 = 0x35444252,
    STATE_BYTES_4 = 152,
    STATE_MAGIC_4 = 0x34444252,
    STATE_BYTES_3 = 112,
    STATE_MAGIC_3 = 0x33444252,
    STATE_BYTES_2 = 72,
    STATE_MAGIC_2 = 0x32444252
};

struct db_snapshot {
    struct db *db;
    struct db_pin pin[DB_SET_LOAD];
    uint32_t load_given;
    struct db_snapshot_metadata metadata;
    uint8_t state[STATE_BYTES];
};

/* ---- state ----------------------------------------------------------------------------------- */

static void stage_put(const struct db_load_staging_state *s, uint8_t *out)
{
    put_u64(out + 112, s->id);
    put_u64(out + 120, s->bytes);
    put_u64(out + 128, s->chunk_bytes);
    put_u64(out + 136, s->touched);
    put_u32(out + 144, s->digest);
    put_u32(out + 148, s->ended);
}

static uint64_t build_of(const struct db *d)
{
    return db_build_id(d->config.build ? d->config.build : db_library_identity());
}

size_t db_state_bytes(const struct db *d)
{
    return d->origin.fingerprint || d->foreign_keys.index ? STATE_BYTES : STATE_BYTES_5;
}

int db_state_put(struct db *d, uint8_t out[STATE_BYTES])
{
    struct db_conn_state s;
    uint32_t bits;
    int rc = db_conn_settings_get(d, &bits);

    db_conn_state_save(d, &s);
    put_u32(out, db_state_bytes(d) == STATE_BYTES ? STATE_MAGIC : STATE_MAGIC_5);
    put_u64(out + 4, s.digest);
    put_u64(out + 12, (uint64_t)s.rowid);
    put_u64(out + 20, (uint64_t)s.changes);
    put_u64(out + 28, (uint64_t)s.total);
    put_u64(out + 36, d->keys.now.count);
    put_u64(out + 44, d->keys.now.bytes);
    put_u64(out + 52, (uint64_t)d->keys.now.wall_ns);
    bits &= ~(uint32_t)DB_SETTING_FOREIGN_KEYS;
    put_u32(out + 60, s.foreign_keys.on ? bits | DB_SETTING_FOREIGN_KEYS : bits);
    put_u64(out + 64, s.changed_index);
    put_u64(out + 72, (uint64_t)d->maintenance.first_wall_ns);
    put_u64(out + 80, (uint64_t)d->maintenance.vacuum.wall_ns);
    put_u64(out + 88, d->maintenance.vacuum.index);
    put_u64(out + 96, (uint64_t)d->maintenance.optimize.wall_ns);
    put_u64(out + 104, d->maintenance.optimize.index);
    stage_put(&d->stage.now, out);
    put_u64(out + DB_STATE_BUILD, build_of(d));
    put_u64(out + 160, d->origin.fingerprint);
    put_u64(out + 168, s.foreign_keys.index);
    put_u64(out + 176, d->origin.index);
    return rc;
}

static bool state_is(struct slice s)
{
    return (s.len == STATE_BYTES && get_u32(s.data) == STATE_MAGIC) ||
           (s.len == STATE_BYTES_5 && get_u32(s.data) == STATE_MAGIC_5) ||
           (s.len == STATE_BYTES_4 && get_u32(s.data) == STATE_MAGIC_4) ||
           (s.len == STATE_BYTES_3 && get_u32(s.data) == STATE_MAGIC_3) ||
           (s.len == STATE_BYTES_2 && get_u32(s.data) == STATE_MAGIC_2);
}

static void maintenance_get(struct db *d, const uint8_t *in)
{
    d->maintenance.first_wall_ns = (int64_t)get_u64(in + 72);
    d->maintenance.vacuum.wall_ns = (int64_t)get_u64(in + 80);
    d->maintenance.vacuum.index = get_u64(in + 88);
    d->maintenance.optimize.wall_ns = (int64_t)get_u64(in + 96);
    d->maintenance.optimize.index = get_u64(in + 104);
}

static void stage_get(struct db_load_staging_state *s, const uint8_t *in)
{
    *s = (struct db_load_staging_state){
        .id = get_u64(in + 112),
        .bytes = get_u64(in + 120),
        .chunk_bytes = get_u64(in + 128),
        .touched = get_u64(in + 136),
        .digest = get_u32(in + 144),
        .ended = get_u32(in + 148) != 0,
    };
}

static int state_get(struct db *d, struct slice state)
{
    const uint8_t *in = state.data;
    struct db_conn_state s = {
        .digest = get_u64(in + 4),
        .rowid = (int64_t)get_u64(in + 12),
        .changes = (int64_t)get_u64(in + 20),
        .total = (int64_t)get_u64(in + 28),
        .changed_index = get_u64(in + 64),
    };

    d->keys.now.count = get_u64(in + 36);
    d->keys.now.bytes = get_u64(in + 44);
    d->keys.now.wall_ns = (int64_t)get_u64(in + 52);
    if (state.len >= STATE_BYTES_3)
        maintenance_get(d, in);
    d->stage.now = (struct db_load_staging_state){.id = 0};
    if (state.len >= STATE_BYTES_4)
        stage_get(&d->stage.now, in);
    d->origin.fingerprint = state.len >= STATE_BYTES ? get_u64(in + 160) : 0;
    d->origin.index = state.len >= STATE_BYTES ? get_u64(in + 176) : 0;
    uint32_t bits = get_u32(in + 60);
    s.foreign_keys.on = (bits & DB_SETTING_FOREIGN_KEYS) != 0;
    s.foreign_keys.index = state.len >= STATE_BYTES ? get_u64(in + 168) : s.foreign_keys.on;
    int rc = db_conn_settings_set(d, bits);
    return rc ? rc : db_conn_state_restore(d, &s);
}

/* ---- creating a snapshot --------------------------------------------------------------------- */

int db_snapshot_begin(struct db *d, struct db_snapshot **out, struct err_text *why)
{
    struct db_files *files[DB_SET_LOAD] = {&d->files, &d->keys.files};
    struct db_snapshot *c = mem_zalloc(sizeof(*c));

    if (!c)
        return err_set(why, ERR_NOMEM, "no memory for a snapshot");
    ASSERT(sqlite3_get_autocommit(d->writer) && !d->keys.in_transaction);
    c->db = d;
    db_context_query(0, 0);
    int rc = db_state_put(d, c->state);
    if (rc == 0)
        rc = db_load_staging_snapshot_begin(d);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++)
        rc = db_pin_take(&c->pin[i], files[i], &d->config, why);
    db_context_idle();
    if (rc) {
        db_snapshot_end(c, false);
        return rc;
    }
    c->metadata = (struct db_snapshot_metadata){.index = d->applied_index,
                                                .term = d->applied_term,
                                                .state = slice_of(c->state, db_state_bytes(d))};
    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        c->metadata.page_bytes[i] = c->pin[i].page_bytes;
        c->metadata.page_count[i] = c->pin[i].page_count;
    }
    c->metadata.page_count[DB_SET_LOAD] = db_load_staging_pages(d);
    c->metadata.page_bytes[DB_SET_LOAD] = db_load_staging_pages(d) ? DB_PAGE_BYTES : 0;
    *out = c;
    return 0;
}

const struct db_snapshot_metadata *db_snapshot_metadata(const struct db_snapshot *c)
{
    return &c->metadata;
}

struct giving {
    unsigned set;
    int (*page)(void *ctx, unsigned set, uint32_t number, const void *bytes);
    void *ctx;
};

static int give_page(void *ctx, uint32_t number, const void *bytes)
{
    struct giving *g = ctx;
    return g->page(g->ctx, g->set, number, bytes);
}

int db_snapshot_pages(struct db_snapshot *c, const uint32_t known_count[DB_SET_COUNT],
                      int (*page)(void *ctx, unsigned set, uint32_t number, const void *bytes),
                      void *ctx)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++) {
        struct giving g = {i, page, ctx};
        rc = db_pin_pages(&c->pin[i], known_count[i], give_page, &g);
    }
    return rc ? rc : db_load_staging_snapshot_pages(c->db, &c->load_given, page, ctx);
}

int db_snapshot_wait_readers(struct db_snapshot *c)
{
    ASSERT(c->db->config.live);
    db_context_query(0, 0);
    int rc = db_pin_clear(&c->pin[DB_SET_MAIN], &c->db->config);
    db_context_idle();
    return rc;
}

int db_snapshot_copy(struct db_snapshot *c)
{
    ASSERT(c->db->config.live);
    db_context_query(0, 0);
    int rc = db_pin_copy(&c->pin[DB_SET_MAIN], &c->db->config);
    db_context_idle();
    return rc;
}

uint64_t db_snapshot_new_bytes(const struct db_snapshot *c)
{
    const struct db_pin *p = &c->pin[DB_SET_MAIN];
    return p->frames ? (uint64_t)(p->frames - p->first + 1) * p->page_bytes : 0;
}

void db_snapshot_end(struct db_snapshot *c, bool kept)
{
    db_context_query(0, 0);
    db_load_staging_snapshot_end(c->db, kept);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        db_pin_release(&c->pin[i], kept);
    db_context_idle();
    mem_free(c);
}

/* Size to which the WAL file is truncated: overwriting an existing file is faster than extending
 * it. */
static uint64_t wal_keep_bytes(const struct db *d)
{
    uint64_t limit = d->config.wal_limit_bytes;
    return d->files.wal_end > limit ? d->files.wal_end : limit;
}

static bool wal_has_free_tail(const struct db *d)
{
    return d->config.live && d->files.stores[DB_SLOT_WAL].size / 2 > wal_keep_bytes(d);
}

bool db_wal_has_free_tail(struct db *d)
{
    sqlite3_mutex_enter(d->files.mutex);
    bool has_free_tail = wal_has_free_tail(d);
    sqlite3_mutex_leave(d->files.mutex);
    return has_free_tail;
}

/* The WAL was restarted, so no reader needs the old frames after its end. Frees them in steps,
 * because a file system needs a long time to free much space at once. */
int db_wal_truncate(struct db *d)
{
    struct db_backing *wal = &d->files.stores[DB_SLOT_WAL];
    int rc = 0;

    sqlite3_mutex_enter(d->files.mutex);
    if (wal_has_free_tail(d)) {
        uint64_t keep = wal_keep_bytes(d);
        rc = db_backing_truncate(
            wal, wal->size - keep > DB_WAL_CHUNK_BYTES ? wal->size - DB_WAL_CHUNK_BYTES : keep);
        if (rc == 0 && wal_has_free_tail(d))
            rc = DB_MORE;
    }
    sqlite3_mutex_leave(d->files.mutex);
    return rc;
}

int db_wal_restart(struct db *d)
{
    enum { WAIT_MS = 20, BUSY_MS = 5000 };

    uint64_t limit = d->config.wal_limit_bytes, size = d->files.stores[DB_SLOT_WAL].size;
    int mode = size / 2 > limit ? SQLITE_CHECKPOINT_TRUNCATE : SQLITE_CHECKPOINT_RESTART;

    ASSERT(d->config.live);
    if (!db_pages_all_copied(&d->files))
        return 0;
    db_context_entry(0, 0, d->applied_index);
    (void)sqlite3_busy_timeout(d->writer, WAIT_MS);
    int rc = sqlite3_wal_checkpoint_v2(d->writer, NULL, mode, NULL, NULL);
    (void)sqlite3_busy_timeout(d->writer, BUSY_MS);
    if (rc == SQLITE_OK)
        d->wal_frames = 0;
    rc = db_exec_context()->machine_rc;
    db_context_idle();
    return rc;
}

/* ---- restoring a snapshot -------------------------------------------------------------------- */

struct taking {
    const struct db_source *source;
    unsigned set;
};

static int take_page(void *ctx, uint32_t number, void *dst)
{
    struct taking *t = ctx;
    return t->source->page(t->source->ctx, t->set, number, dst);
}

int db_source_fill(struct db *d, const struct db_source *source)
{
    struct db_files *files[DB_SET_LOAD] = {&d->files, &d->keys.files};
    const struct db_snapshot_metadata *m = &source->metadata;
    int rc = state_is(m->state) ? 0 : ERR_CORRUPT;

    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++) {
        struct taking t = {source, i};
        if (m->page_count[i] == 0)
            continue;
        rc = i == DB_SET_MAIN && source->main_sums
                 ? db_live_adopt(files[i], m->page_bytes[i], m->page_count[i], source->main_sums)
                 : db_pages_fill(files[i], m->page_bytes[i], m->page_count[i], take_page, &t);
        files[i]->dirty.all = false;
    }
    return rc;
}

int db_source_finalize(struct db *d, const struct db_source *source, struct err_text *why)
{
    struct slice state = source->metadata.state;
    bool same = state.len >= STATE_BYTES_5 && get_u64(state.data + DB_STATE_BUILD) == build_of(d);
    int rc = same ? 0 : db_reindex(d, why);

    if (rc)
        return rc;
    d->applied_index = source->metadata.index;
    d->applied_term = source->metadata.term;
    return state_get(d, state);
}
