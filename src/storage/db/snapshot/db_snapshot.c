/* db_snapshot.c — creates a snapshot of the published view, and restores one.
 *
 *   db_snapshot_begin (APPLY): pins the files, saves the state
 *   db_snapshot_pages (any lane): returns the pages that changed since the last successful snapshot
 *   db_snapshot_end   (APPLY): ends the pins. After a failure the pages count as changed
 *                     again
 *
 * The replicated state outside the pages is in `state`:
 *
 *   | magic | struct db_replicated | origin | its index | time of the last entry |
 *     u32                            u64      u64         i64
 *   | load: id | bytes | chunk bytes | touched | digest | ended |
 *     u64        u64     u64           u64       u32      u32
 *
 * From the first chunk of an online migration on, the magic is another, and the origin is preceded by the u64 id
 * of the last installed migration and the u32 page count of the load. */
#include "db_int.h"
#include <rq/db/salvage.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/newer.h>

enum {
    STATE_MAGIC = 0x37444252 /* "RBD7" */,
    MIGRATED_MAGIC = 0x38444252 /* "RBD8" */,
    MIGRATED_BYTES = 12,
    TAIL_BYTES = DB_STATE_BYTES - 4 - DB_REPLICATED_BYTES - MIGRATED_BYTES
};

struct db_snapshot {
    struct db *db;
    struct snapshot_file {
        struct db_pin pin;
        struct db_dirty dirty; /* pages changed between the last snapshot and this one */
        uint32_t given;        /* progress of db_snapshot_pages */
        uint32_t known_count;  /* its argument */
    } files[DB_SET_LOAD];
    uint32_t load_given;
    struct db_snapshot_metadata metadata;
    uint8_t state[DB_STATE_BYTES];
};

/* ---- state ----------------------------------------------------------------------------------- */

struct slice db_state_put(const struct db *d, const struct db_replicated *r,
                          uint8_t out[DB_STATE_BYTES])
{
    const struct db_load_staging_state *s = &d->stage.now;
    const bool is_migrated = d->view.migration_id != 0 || s->page_count != 0;
    uint8_t *tail = out + 4 + DB_REPLICATED_BYTES;

    put_u32(out, is_migrated ? MIGRATED_MAGIC : STATE_MAGIC);
    db_replicated_put(r, out + 4);
    if (is_migrated) {
        put_u64(tail, d->view.migration_id);
        put_u32(tail + 8, s->page_count);
        tail += MIGRATED_BYTES;
    }
    put_u64(tail, d->view.origin.fingerprint);
    put_u64(tail + 8, d->view.origin.index);
    put_u64(tail + 16, (uint64_t)d->view.wall_ns);
    put_u64(tail + 24, s->id);
    put_u64(tail + 32, s->bytes);
    put_u64(tail + 40, s->chunk_bytes);
    put_u64(tail + 48, s->touched);
    put_u32(tail + 56, s->digest);
    put_u32(tail + 60, s->ended);
    return slice_of(out, (size_t)(tail - out) + TAIL_BYTES);
}

static void tail_get(struct db *d, struct slice state)
{
    const uint8_t *tail = state.data + state.len - TAIL_BYTES;
    const bool is_migrated = get_u32(state.data) == MIGRATED_MAGIC;

    d->view.migration_id = is_migrated ? get_u64(tail - MIGRATED_BYTES) : 0;
    d->view.origin = (struct db_origin){.fingerprint = get_u64(tail), .index = get_u64(tail + 8)};
    d->view.wall_ns = (int64_t)get_u64(tail + 16);
    d->stage.now = (struct db_load_staging_state){
        .id = get_u64(tail + 24),
        .bytes = get_u64(tail + 32),
        .chunk_bytes = get_u64(tail + 40),
        .touched = get_u64(tail + 48),
        .digest = get_u32(tail + 56),
        .ended = get_u32(tail + 60) != 0,
        .page_count = is_migrated ? get_u32(tail - MIGRATED_BYTES + 8) : 0,
    };
}

/* Returns 0; ERR_CORRUPT; ERR_VERSION with why, which may be NULL. */
static int replicated_of(const struct db_snapshot_metadata *m, struct db_replicated *r,
                         struct err_text *why)
{
    const uint32_t magic = m->state.len >= 4 ? get_u32(m->state.data) : 0;
    const size_t other_bytes = 4 + TAIL_BYTES + (magic == MIGRATED_MAGIC ? MIGRATED_BYTES : 0U);

    /* The record around the state has a checksum, so a higher digit is no damage. */
    if (slice_begins_with(m->state, "RBD") && magic > MIGRATED_MAGIC)
        return err_set(why, ERR_VERSION, "the snapshot of the database " NEWER_TEXT);
    if (m->state.len < other_bytes || (magic != STATE_MAGIC && magic != MIGRATED_MAGIC))
        return ERR_CORRUPT;
    const struct slice bytes = slice_of(m->state.data + 4, m->state.len - other_bytes);
    if (!db_replicated_get(bytes, m->index, r))
        return ERR_CORRUPT;
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        if (m->page_bytes[i] != DB_PAGE_BYTES || m->page_count[i] != r->files[i].page_count)
            return ERR_CORRUPT;
    return 0;
}

int db_snapshot_check(const struct db_snapshot_metadata *m, const uint32_t *const sums[DB_SET_LOAD])
{
    struct db_replicated r;
    int rc = replicated_of(m, &r, NULL);

    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++) {
        uint64_t sum = 0;
        for (uint32_t page = 0; page < m->page_count[i]; page++)
            sum += wire_page_share(page + 1, sums[i][page]);
        rc = sum == r.files[i].sum ? 0 : ERR_CORRUPT;
    }
    return rc;
}

int db_snapshot_backup_header(const struct db_snapshot_metadata *m, uint64_t id, uint8_t *header)
{
    const struct db_config config = {.id = id};
    struct db_replicated r;
    const int rc = replicated_of(m, &r, NULL);

    if (rc)
        return rc;
    const uint8_t *tail = m->state.data + m->state.len - TAIL_BYTES;
    const struct db_state state = {.changed_index = r.changed_index,
                                   .origin = get_u64(tail),
                                   .origin_index = get_u64(tail + 8)};
    db_backup_header_write(header, m->page_count[DB_SET_MAIN], true);
    put_be32(header + FILE_INDEX_BUILD_AT, (uint16_t)r.build);
    put_be32(header + FILE_SETTINGS_AT, wire_settings_pack(db_settings_exported(&config, &r)));
    return db_state_is_not_restored(&state) ? ERR_NOT_RESTORED : 0;
}

/* ---- creating a snapshot --------------------------------------------------------------------- */

/* db_retained_advance also verifies the WAL index, from which the record of changed pages comes. */
static int file_pin(struct snapshot_file *s, struct db_files *f, struct err_text *why)
{
    const int rc = db_retained_advance(f, db_wal_published(f), true);

    if (rc)
        return err_set(why, rc, "%s: its pages cannot be pinned: %s", f->path, err_text_of(rc));
    db_pin_begin_snapshot(&s->pin, f);
    s->dirty = f->dirty;
    f->wal.snapshot_pages = f->dirty.count;
    f->dirty = (struct db_dirty){0};
    return 0;
}

static void file_release(struct snapshot_file *s, bool kept)
{
    if (!s->pin.files)
        return;
    ASSERT(!kept || !s->dirty.page ||
           s->given == s->pin.at.page_count); /* or a change would be lost */
    if (kept)
        mem_free(s->dirty.page);
    else
        db_dirty_merge(&s->pin.files->dirty, &s->dirty);
    s->pin.files->wal.snapshot_pages = 0;
    db_pin_end(&s->pin);
}

/* Returns the first page after this one that has changed, or is new; 0: none. */
static uint32_t page_after(const struct snapshot_file *s, uint32_t after)
{
    const struct db_dirty *d = &s->dirty;

    for (uint32_t number = after + 1; number <= s->pin.at.page_count; number++)
        if ((d->all || number > s->known_count || (number < d->cap && d->page[number])) &&
            number != DB_LOCK_PAGE)
            return number;
    return 0;
}

int db_snapshot_begin(struct db *d, struct db_snapshot **out, struct err_text *why)
{
    struct db_snapshot *c = mem_zalloc(sizeof(*c));

    if (!c)
        return err_set(why, ERR_NOMEM, "no memory for a snapshot");
    c->db = d;
    db_context_query(0);
    sqlite3_mutex_enter(d->view.mutex);
    db_load_staging_age(d, d->view.complete_index);
    c->metadata = (struct db_snapshot_metadata){.index = d->view.complete_index,
                                                .term = d->view.complete_term,
                                                .state = db_state_put(d, &d->view.state, c->state)};
    int rc = d->view.damaged ? ERR_CORRUPT : db_load_staging_snapshot_begin(d);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++)
        rc = file_pin(&c->files[i], db_files_of(d, i), why);
    ASSERT(c->metadata.index == d->view.complete_index); /* the pins have that state */
    sqlite3_mutex_leave(d->view.mutex);
    db_context_idle();
    if (rc) {
        db_snapshot_end(c, false);
        return rc;
    }
    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        c->metadata.page_bytes[i] = DB_PAGE_BYTES;
        c->metadata.page_count[i] = c->files[i].pin.at.page_count;
    }
    c->metadata.load_id = d->stage.now.id;
    c->metadata.load_is_vacuum = db_load_is_vacuum(&d->stage.now);
    c->metadata.page_count[DB_SET_LOAD] = db_load_staging_pages(d);
    c->metadata.page_bytes[DB_SET_LOAD] = db_load_staging_pages(d) ? DB_PAGE_BYTES : 0;
    *out = c;
    return 0;
}

const struct db_snapshot_metadata *db_snapshot_metadata(const struct db_snapshot *c)
{
    return &c->metadata;
}

int db_snapshot_pages(struct db_snapshot *c, const uint32_t known_count[DB_SET_COUNT],
                      int (*page)(void *ctx, unsigned set, uint32_t number, const void *bytes),
                      void *ctx)
{
    uint8_t bytes[DB_PAGE_BYTES];
    int rc = 0;

    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        struct snapshot_file *s = &c->files[i];
        s->known_count = known_count[i];
        while (rc == 0) {
            const uint32_t number = page_after(s, s->given);
            s->given = number ? number : s->pin.at.page_count;
            if (number == 0)
                break;
            rc = db_pin_read(&s->pin, number, bytes, NULL);
            rc = rc ? rc : page(ctx, i, number, bytes);
        }
    }
    return rc ? rc : db_load_staging_snapshot_pages(c->db, &c->load_given, page, ctx);
}

int db_snapshot_wait_readers(struct db_snapshot *c)
{
    struct db_files *f = &c->db->files;
    const struct db_position at = c->files[DB_SET_MAIN].pin.at;

    ASSERT(c->db->config.live);
    if (at.frames != f->wal.copied && !db_mirror_readers_are_after(f, at.frames))
        return ERR_BUSY;
    const int rc = db_retained_leave_main(f, at);
    PROBE(CHECKPOINT_BEGUN, rc == 0);
    /* With a damaged table every read fails, and starts the repair. So no reader needs the old content. */
    return rc == ERR_CORRUPT ? 0 : rc;
}

int db_snapshot_copy(struct db_snapshot *c)
{
    const struct snapshot_file *s = &c->files[DB_SET_MAIN];

    ASSERT(c->db->config.live);
    PROBE(CHECKPOINT_ENDED, true);
    for (uint32_t number = page_after(s, 0); number != 0; number = page_after(s, number))
        db_main_has_page(&c->db->files, s->pin.at.frames, number);
    return db_main_has_state(&c->db->files, s->pin.at);
}

void db_snapshot_end(struct db_snapshot *c, bool kept)
{
    db_context_query(0);
    sqlite3_mutex_enter(c->db->view.mutex);
    db_load_staging_snapshot_end(c->db, kept);
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        file_release(&c->files[i], kept);
    sqlite3_mutex_leave(c->db->view.mutex);
    db_context_idle();
    mem_free(c);
}

/* ---- restoring a snapshot -------------------------------------------------------------------- */

/* The only page of a new database, equal for all builds of SQLite: the header in WAL mode, and an
 * empty table (sqlite.org/fileformat2.html §1.3, §1.6). */
static int empty_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    static const uint8_t start[108] = {
        [16] = DB_PAGE_BYTES >> 8, /* page size */
        [18] = 2,
        [19] = 2, /* WAL mode */
        [21] = 64,
        [22] = 32,
        [23] = 32, /* payload fractions */
        [27] = 1,
        [31] = 1,
        [95] = 1, /* change counter; page count, valid for that counter */
        [100] = 13,
        [105] = DB_PAGE_BYTES >> 8, /* a leaf of a table, without cells */
    };

    (void)ctx;
    (void)set;
    (void)number;
    memset(dst, 0, DB_PAGE_BYTES);
    memcpy(dst, start, sizeof(start));
    memcpy(dst, "SQLite format 3", 16);
    return 0;
}

/* *sum: the checksum of the file. */
static int file_fill(struct db_files *f, const struct db_source *source, unsigned set,
                     uint64_t *sum)
{
    const uint32_t count = source->metadata.page_count[set];
    const bool adopts = set == DB_SET_MAIN && source->main_sums;
    uint8_t page[DB_PAGE_BYTES];

    db_memory_for_entry(f, count);
    int rc = adopts ? db_main_adopt(f, count) : db_main_create(f, count);
    *sum = 0;
    for (uint32_t number = 1; rc == 0 && number <= count; number++) {
        rc = adopts ? 0 : source->page(source->ctx, set, number, page);
        if (rc)
            return rc;
        const uint32_t crc = adopts ? source->main_sums[number - 1] : crc32c(0, page, sizeof(page));
        *sum += wire_page_share(number, crc);
        rc = adopts ? db_page_table_set(&f->wal.table, number, crc, DB_IN_MAIN_FILE)
                    : db_main_fill(f, number, page, crc);
    }
    return rc;
}

/* The file of the keys is only a copy of limited size (LIMIT_KEYS_BYTES), so a full disk need not
 * keep the database closed. The next db_connect tries the disk again. */
static int keys_fill_in_memory(struct db_files *f, const struct db_source *source, uint64_t *sum)
{
    db_backing_drop(&f->stores[DB_SLOT_MAIN]);
    db_place_free_all(f);
    db_page_table_fini(&f->wal.table);
    int rc = env_file_remove(f->env, f->path);
    if (rc && rc != ERR_NOT_FOUND)
        return rc;
    env_warn(f->env, "store", "no space left for %s: its content stays in memory", f->path);
    f->on_disk = false;
    return file_fill(f, source, DB_SET_KEYS, sum);
}

int db_source_fill(struct db *d, const struct db_source *source, struct err_text *why)
{
    static const struct db_source empty = {.metadata.page_count = {1, 1}, .page = empty_page};
    const struct db_snapshot_metadata *m = source ? &source->metadata : &empty.metadata;
    struct db_view *v = &d->view;
    int rc = source ? replicated_of(m, &v->state, why) : 0;

    if (rc == ERR_VERSION)
        return rc;
    if (rc)
        return err_set(why, rc, "the state of the snapshot cannot be read: %s", err_text_of(rc));
    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        struct db_files *f = db_files_of(d, i);
        uint64_t sum;
        ASSERT(f->wal.table.page_cap == 0);
        rc = file_fill(f, source ? source : &empty, i, &sum);
        if (rc == ERR_NOSPC && i == DB_SET_KEYS && source && f->on_disk)
            rc = keys_fill_in_memory(f, source, &sum);
        rc = rc ? rc : db_wal_open(f, m->page_count[i]);
        if (rc)
            return err_set(why, rc, "%s cannot be filled: %s", f->path, err_text_of(rc));
        const bool is_damaged = source && sum != v->state.files[i].sum;
        if (d->salvage)
            d->salvage->is_damaged[i] = is_damaged;
        else if (is_damaged)
            return err_set(
                why, ERR_CORRUPT,
                "%s: the pages of the snapshot of index %llu do not have the checksum of the log",
                f->path, (unsigned long long)m->index);
        v->state.files[i].sum = sum;
        v->state.files[i].page_count = m->page_count[i];
        f->dirty.all = !source;
    }
    if (source)
        tail_get(d, m->state);
    v->index = v->complete_index = v->lines_after = m->index;
    v->term = v->complete_term = m->term;
    return 0;
}
