/* db_mirror.c — lets other processes read a live database, whose changed pages are only in the pool
 * (internals/storage.md, "Versions of pages").
 *
 * Usually the header of the shared WAL index is invalid, so SQLite in another process waits for up to ten
 * seconds. The node looks for such a process at intervals, and then writes what it needs to the WAL:
 *
 *   | one block for each page that the main file lacks | each frame that is written afterwards |
 *
 *   CLOSED ─► FILLING ─► OPEN ─► CLOSED, when no process has come for a while, or the frames are too many
 *                          └─► BROKEN ─► CLOSED
 *
 * While it is open, each publication reaches the other processes at once. The node never reads this file.
 *
 * db_mirror_check and db_mirror_open run neither together nor beside a step of a snapshot. The mirror is
 * closed under f->writing[DB_SLOT_WAL], which orders that with the frames, and under the mutex of the files,
 * which orders it with their publication. */
#include "db_int.h"

#include <rq/db/mirror.h>

/* Filling can take a second, so a program that opens the file again and again should not repeat that. */
enum { LINGER_MS = 10 * 1000 };
enum { RETRY_MS = 2000, SPACE_CHECK_BLOCKS = 256 };

static uint32_t block_of(const struct db_mirror *m, uint64_t position)
{
    ASSERT(position >= m->position);
    return m->blocks + (uint32_t)(position - m->position);
}

/* The caller holds f->writing[DB_SLOT_WAL]. The headers of the frames stay zeros (db_shared.c). */
static int block_write(struct db_files *f, uint32_t block, const uint8_t *page)
{
    const uint64_t offset = wal_frame_offset(block) + WAL_FRAME_HEADER_BYTES;

    if (block % SPACE_CHECK_BLOCKS == 0 && offset >= f->stores[DB_SLOT_WAL].size &&
        db_temp_space_check(f->temp, DB_READER_RESERVES))
        return ERR_NOSPC;
    const int rc = db_shared_reserve(f, block);
    return rc ? rc : db_files_change(f, DB_SLOT_WAL, page, DB_PAGE_BYTES, offset);
}

/* The mirror is closed. After a failure the file only keeps its space. */
static void blocks_free(struct db_files *f)
{
    if (f->stores[DB_SLOT_WAL].size > 0)
        (void)db_files_truncate(f, DB_SLOT_WAL, 0);
}

/* Returns the error if it is damage of the database; else 0. */
static int filling_give_up(struct db_files *f, int rc)
{
    f->mirror.state = DB_MIRROR_CLOSED;
    f->mirror.retry_ns = env_now_ns(f->env) + RETRY_MS * ENV_MS_NS;
    blocks_free(f);
    env_log_limited(f->env, &f->mirror.log, ENV_LOG_WARN, "store",
                    "another process waits for %s, but its changed pages cannot be written: %s",
                    f->path, err_text_of(rc));
    return rc == ERR_CORRUPT ? rc : 0;
}

/* ---- while it is open ------------------------------------------------------------------------ */

/* A write must not fail because of another process. */
void db_mirror_write(struct db_files *f, uint64_t position, const uint8_t *page)
{
    struct db_mirror *m = &f->mirror;

    if (m->state != DB_MIRROR_OPEN)
        return;
    sqlite3_mutex_enter(f->writing[DB_SLOT_WAL]);
    if (m->state == DB_MIRROR_OPEN && block_write(f, block_of(m, position), page) != 0)
        m->state = DB_MIRROR_BROKEN;
    sqlite3_mutex_leave(f->writing[DB_SLOT_WAL]);
}

void db_mirror_publish(struct db_files *f, uint64_t from, struct db_position to)
{
    struct db_mirror *m = &f->mirror;

    if (m->state < DB_MIRROR_OPEN)
        return;
    sqlite3_mutex_enter(f->mutex);
    const enum db_mirror_state state = m->state;
    if (state == DB_MIRROR_OPEN) {
        for (uint64_t position = from + 1; position <= to.frames; position++)
            db_shared_add(f, block_of(m, position),
                          db_wal_page_of(f, (uint32_t)(position - f->wal.table.dropped)));
        db_shared_publish(f, block_of(m, to.frames), to);
    } else if (state == DB_MIRROR_BROKEN) {
        db_shared_withdraw(f);
    }
    sqlite3_mutex_leave(f->mutex);
}

bool db_mirror_readers_are_after(struct db_files *f, uint64_t position)
{
    const struct db_mirror *m = &f->mirror;
    const bool is_among_frames = m->state >= DB_MIRROR_OPEN && position > m->position;

    return !f->shared.on || db_shared_readers_see(f, is_among_frames ? block_of(m, position) : 0);
}

/* Frees the blocks of a large write that was taken back. */
static void tail_free(struct db_files *f, uint64_t spare_bytes)
{
    const struct db_page_table *t = &f->wal.table;

    sqlite3_mutex_enter(f->writing[DB_SLOT_WAL]);
    sqlite3_mutex_enter(f->mutex);
    const uint64_t end = wal_frame_offset(block_of(&f->mirror, t->dropped + t->frame_count) + 1);
    sqlite3_mutex_leave(f->mutex);
    if (f->stores[DB_SLOT_WAL].size > end + spare_bytes)
        (void)db_files_change(f, DB_SLOT_WAL, NULL, 0, end);
    sqlite3_mutex_leave(f->writing[DB_SLOT_WAL]);
}

/* ---- closing --------------------------------------------------------------------------------- */

/* Returns false if another process reads the blocks. */
static bool mirror_close(struct db_files *f)
{
    if (!db_shared_exclude_readers(f))
        return false;
    sqlite3_mutex_enter(f->writing[DB_SLOT_WAL]);
    sqlite3_mutex_enter(f->mutex);
    db_shared_withdraw(f);
    f->mirror.state = DB_MIRROR_CLOSED;
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_leave(f->writing[DB_SLOT_WAL]);
    db_shared_admit_readers(f);
    return true;
}

/* A new filling costs as much as its blocks, so it waits for as many frames. */
static bool is_too_long(struct db *d)
{
    struct db_files *f = &d->files;

    sqlite3_mutex_enter(f->mutex);
    const uint64_t frames = db_wal_published(f).frames - f->mirror.position;
    const bool has_reached_main = f->mirror.blocks + frames > 0 && f->wal.table.in_pool == 0 &&
                                  f->wal.table.in_spill_file == 0;
    sqlite3_mutex_leave(f->mutex);
    return has_reached_main ||
           (frames > f->mirror.blocks && frames * DB_PAGE_BYTES > d->config.wal_limit_bytes);
}

/* ---- filling --------------------------------------------------------------------------------- */

/* Adds the pages of a pin to the blocks. Only the first call may leave out those of the main file: since
 * then a snapshot may have put a version there that replaces one of the blocks. */
static int blocks_add(struct db_files *f, const struct db_pin *pin, bool is_first)
{
    struct db_mirror *m = &f->mirror;
    uint8_t page[DB_PAGE_BYTES];

    for (uint32_t number = 1; number <= pin->at.page_count; number++) {
        struct db_version v;
        int rc = db_version_find(f, pin->at.frames, number, &v);
        const bool is_needed = is_first ? v.place != DB_IN_MAIN_FILE : v.position > m->position;
        if (rc == 0 && (!is_needed || number == DB_LOCK_PAGE))
            continue;
        rc = rc ? rc : db_pin_read(pin, number, page, NULL);
        sqlite3_mutex_enter(f->writing[DB_SLOT_WAL]);
        rc = rc ? rc : block_write(f, m->blocks + 1, page);
        sqlite3_mutex_leave(f->writing[DB_SLOT_WAL]);
        if (rc)
            return rc;
        db_shared_add(f, ++m->blocks, number);
    }
    m->position = pin->at.frames;
    return 0;
}

static int published_pages_add(struct db_files *f, bool is_first)
{
    struct db_pin pin;

    db_pin_begin(&pin, f);
    pin.is_bulk = true;
    const int rc = blocks_add(f, &pin, is_first);
    db_pin_end(&pin);
    return rc;
}

/* Writes a version to its block if it is not published. Such a version does not move. */
static int unpublished_write(struct db_files *f, const struct db_version *v)
{
    uint8_t page[DB_PAGE_BYTES];
    bool is_from_file = false;

    if (v->position <= f->mirror.position)
        return 0;
    int rc = db_place_read(f, v, page, &is_from_file);
    sqlite3_mutex_enter(f->writing[DB_SLOT_WAL]);
    rc = rc ? rc : block_write(f, block_of(&f->mirror, v->position), page);
    sqlite3_mutex_leave(f->writing[DB_SLOT_WAL]);
    return rc;
}

/* Each version is the newest of its page, or the one that a later frame has replaced. Searching for each
 * instead would take long if thousands of frames have the same page. */
static int unpublished_frames_add(struct db_files *f)
{
    struct db_page_table *t = &f->wal.table;
    int rc = 0;

    for (uint32_t frame = db_wal_frames(f) + 1; rc == 0 && frame <= t->frame_count; frame++) {
        struct db_version newest;
        struct db_version replaced = {.position = 0};
        sqlite3_mutex_enter(f->mutex);
        (void)db_page_table_older(t, t->frames[frame].replaced, &replaced);
        const bool is_intact =
            db_page_table_find(t, t->dropped + t->frame_count, t->frames[frame].number, &newest);
        sqlite3_mutex_leave(f->mutex);
        rc = is_intact ? unpublished_write(f, &replaced) : ERR_CORRUPT;
        if (rc == 0 && newest.position == t->dropped + frame)
            rc = unpublished_write(f, &newest);
    }
    return rc;
}

int db_mirror_check(struct db *d)
{
    struct db_files *f = &d->files;
    struct db_mirror *m = &f->mirror;

    if (!f->shared.on || !d->keys.files.shm[0])
        return 0;
    const uint64_t now_ns = env_now_ns(d->env);
    const bool is_visited = db_shared_is_visited(f);
    m->visited_ns = is_visited ? now_ns : m->visited_ns;
    if (m->state >= DB_MIRROR_OPEN)
        tail_free(f, d->config.wal_limit_bytes);
    if (m->state == DB_MIRROR_OPEN && now_ns - m->visited_ns < LINGER_MS * ENV_MS_NS &&
        !is_too_long(d))
        return 0;
    if (m->state != DB_MIRROR_CLOSED && !mirror_close(f))
        return 0;
    blocks_free(f);
    if (!is_visited || now_ns < m->retry_ns)
        return 0;
    m->blocks = 0;
    db_context_query(0);
    const int rc = published_pages_add(f, true);
    db_context_idle();
    if (rc)
        return filling_give_up(f, rc);
    m->state = DB_MIRROR_FILLING;
    return DB_MORE;
}

int db_mirror_open(struct db *d)
{
    struct db_files *f = &d->files;
    struct db_mirror *m = &f->mirror;

    if (m->state != DB_MIRROR_FILLING) /* the files were replaced meanwhile */
        return 0;
    db_context_query(0);
    sqlite3_mutex_enter(d->view.mutex);
    int rc = d->view.damaged ? ERR_CORRUPT : published_pages_add(f, false);
    rc = rc ? rc : unpublished_frames_add(f);
    if (rc == 0) {
        m->state = DB_MIRROR_OPEN;
        db_shared_publish(f, m->blocks, db_wal_published(f));
    }
    sqlite3_mutex_leave(d->view.mutex);
    db_context_idle();
    PROBE(MIRROR_OPENED, rc == 0 && m->blocks > 0);
    return rc ? filling_give_up(f, rc) : 0;
}
