/* db_pages.c — reads the pages of a database as of one point in time. It uses
 * the files of the VFS (db_backing.c, db_shm.c) and a pin, which is an open read transaction.
 * During the transaction SQLite does not restart the WAL over frames that the pin sees, and no
 * checkpoint goes beyond them (sqlite.org/walformat.html §2.3.1, §3.2).
 *
 *   WAL   | header 32 | frame 1: page number … 24 | page | frame 2 | … | frame F | later ones
 *
 * The pin sees the frames up to F. The content of a page is in its last frame up to F, or in the
 * main file. If all frames were already in the main file when the pin was created, the pin sees the
 * main file only. */
#include "db_int.h"

enum {
    READ_MARKS = 5,
    /* Two copies of the header, then the progress of checkpoints and the read marks. */
    WAL_INDEX_HEADER = 136,
    WAL_INDEX_READ_MARKS = 100,
    WAL_INDEX_PAGES = 4096, /* page numbers in each region, before its hash table */
};

/* ---- the pin --------------------------------------------------------------------------------- */

/* Returns the read mark of the pin's lock (walformat.html §2.3.1); NULL if it ignores the WAL. */
static uint32_t *read_mark_of(const struct db_pin *p)
{
    for (unsigned i = 1; i < READ_MARKS; i++)
        if (db_file_of(p->conn)->shm_shared_mask & 1U << (DB_SHM_LOCK_READ + i))
            return (uint32_t *)(void *)(p->files->shm[0] + WAL_INDEX_READ_MARKS) + i;
    return NULL;
}

/* If all marks are in use, SQLite shares a lock whose mark is older than F. A checkpoint then stops
 * at that mark, so the pin is not exact. */
static int position_set(struct db_pin *p)
{
    struct db_files *f = p->files;
    const uint32_t *mark = read_mark_of(p);
    uint32_t copied, frames = db_wal_frames(f, &copied);

    p->frames = mark && frames > copied ? frames : 0;
    p->first = copied + 1;
    p->page_count = db_wal_published(f).page_count;
    p->exact = p->frames == 0 || __atomic_load_n(mark, __ATOMIC_RELAXED) == frames;
    sqlite3_mutex_enter(f->mutex);
    int rc = db_wal_index_check(f, false, p->first, frames);
    sqlite3_mutex_leave(f->mutex);
    return rc;
}

int db_pin_hold(struct db_pin *p, struct db_files *files, const struct db_config *config,
                enum db_conn_kind kind, struct err_text *why)
{
    ASSERT(kind != DB_CONN_WRITER); /* it would see the tip */
    *p = (struct db_pin){.files = files};
    int rc = db_conn_open(files, config, kind, &p->conn, why);
    if (rc == 0)
        rc = db_exec(p->conn, "BEGIN;PRAGMA schema_version", why);
    if (rc == 0 && position_set(p))
        rc = err_set(why, ERR_CORRUPT, "%s: the WAL index is damaged", files->path);
    if (rc) {
        db_pin_release(p, true);
        return db_exec_context()->machine_rc ? db_exec_context()->machine_rc : rc;
    }
    return 0;
}

int db_pin_take(struct db_pin *p, struct db_files *files, const struct db_config *config,
                struct err_text *why)
{
    int rc = db_pin_hold(p, files, config, DB_CONN_PAGES, why);

    if (rc == 0 && files->live.on && !p->exact) {
        db_pin_release(p, true);
        rc = ERR_BUSY;
    }
    if (rc)
        return rc;
    p->dirty = files->dirty;
    files->dirty = (struct db_dirty){0};
    return 0;
}

void db_pin_release(struct db_pin *p, bool kept)
{
    ASSERT(!kept || !p->dirty.page || p->given == p->page_count); /* or a change would be lost */
    if (kept)
        mem_free(p->dirty.page);
    else if (p->files)
        db_dirty_merge(&p->files->dirty, &p->dirty);
    mem_free(p->frame_of);
    (void)sqlite3_exec(p->conn, "ROLLBACK", NULL, NULL, NULL);
    db_conn_close(p->conn);
    *p = (struct db_pin){.files = NULL};
}

/* ---- reading pages --------------------------------------------------------------------------- */

/* Finds the last frame up to F of each page that may not be in the main file. It uses the WAL index
 * (walformat.html §2.3.1, §2.3.2), in which frames up to F do not change during the transaction.
 * The page numbers in the headers of the frames have no checksum, so they are not used. Each
 * region starts with 4096 page numbers; in the first region the header replaces some of them. */
static void frames_map(struct db_pin *p, uint32_t *frame_of)
{
    const uint32_t *region = NULL;

    ASSERT(p->first > 0);
    for (uint32_t i = p->first; i <= p->frames; i++) {
        uint32_t word = WAL_INDEX_HEADER / 4 + i - 1;
        if (!region || word % WAL_INDEX_PAGES == 0) {
            sqlite3_mutex_enter(p->files->mutex);
            region = (const uint32_t *)(const void *)p->files->shm[word / WAL_INDEX_PAGES];
            sqlite3_mutex_leave(p->files->mutex);
            ASSERT(region); /* the connection that wrote the frame has mapped the region */
        }
        uint32_t page = region[word % WAL_INDEX_PAGES];
        if (page >= 1 && page <= p->page_count)
            frame_of[page] = i;
    }
}

static bool wanted(const struct db_pin *p, uint32_t number, uint32_t known_count)
{
    if (number == DB_LOCK_PAGE)
        return false;
    return p->dirty.all || number > known_count || (number < p->dirty.cap && p->dirty.page[number]);
}

int db_pin_page(struct db_pin *p, uint32_t number, uint8_t *page)
{
    ASSERT(p->conn);
    ASSERT(number >= 1);
    ASSERT(number <= p->page_count);
    if (!p->frame_of) {
        p->frame_of = mem_zalloc(((size_t)p->page_count + 1) * sizeof(*p->frame_of));
        if (!p->frame_of)
            return ERR_NOMEM;
        frames_map(p, p->frame_of);
    }
    if (number != DB_LOCK_PAGE)
        return db_page_read(p->files, db_file_of(p->conn)->view.frames, number, p->frame_of[number],
                            page, NULL);
    memset(page, 0, DB_PAGE_BYTES);
    return 0;
}

int db_pin_pages(struct db_pin *p, unsigned set, uint32_t known_count,
                 int (*page)(void *ctx, unsigned set, uint32_t number, const void *bytes),
                 void *ctx)
{
    uint8_t bytes[DB_PAGE_BYTES];
    int rc = 0;

    ASSERT(p->given <= p->page_count);
    while (rc == 0 && p->given < p->page_count) {
        uint32_t number = ++p->given;
        if (!wanted(p, number, known_count))
            continue;
        rc = db_pin_page(p, number, bytes);
        if (rc == 0)
            rc = page(ctx, set, number, bytes);
    }
    return rc;
}

/* ---- copying pages to the main file ---------------------------------------------------------- */

/* *refused: the checkpoint was a rehearsal and would have written. */
static int checkpoint(struct db_pin *p, const struct db_config *config, enum db_live_copy copy,
                      bool *refused)
{
    sqlite3 *conn = NULL;
    int in_wal = 0, copied = 0;

    ASSERT(p->frames >= p->first);
    ASSERT(copy != DB_COPY_NONE);
    *refused = false;
    int rc = db_conn_open(p->files, config, DB_CONN_PAGES, &conn, NULL);
    if (rc == 0)
        rc = db_exec(conn, "PRAGMA schema_version", NULL);
    /* The mark limits the checkpoint and has no checksum. The pin's lock keeps others from it. */
    __atomic_store_n(read_mark_of(p), p->frames, __ATOMIC_RELAXED);
    db_live_copy_set(p->files, copy);
    PROBE(CHECKPOINT_BEGUN, copy == DB_COPY_LAST);
    int sqlite_rc =
        rc ? SQLITE_OK
           : sqlite3_wal_checkpoint_v2(conn, NULL, SQLITE_CHECKPOINT_PASSIVE, &in_wal, &copied);
    PROBE(CHECKPOINT_ENDED, copy == DB_COPY_LAST);
    db_live_copy_set(p->files, DB_COPY_NONE);
    db_conn_close(conn);
    *refused = sqlite_rc == SQLITE_INTERRUPT;
    if (rc || db_exec_context()->machine_rc)
        return rc ? rc : db_exec_context()->machine_rc;
    if (sqlite_rc != SQLITE_OK && (sqlite_rc & 0xFF) != SQLITE_BUSY && !*refused)
        return db_machine_code(sqlite_rc);
    if (copied > (int)p->frames)
        return ERR_CORRUPT;
    return sqlite_rc == SQLITE_OK && copied == (int)p->frames ? 0 : ERR_BUSY;
}

/* Returns how far the last checkpoint intended to go (walformat.html §2.3.1, nBackfillAttempted):
 * to the oldest mark of a reader at that time. */
static uint32_t frames_attempted(struct db_files *files)
{
    uint32_t attempted;

    sqlite3_mutex_enter(files->mutex);
    memcpy(&attempted, files->shm[0] + 128, sizeof(attempted));
    sqlite3_mutex_leave(files->mutex);
    return attempted;
}

int db_pin_clear(struct db_pin *p, const struct db_config *config)
{
    bool refused;

    ASSERT(p->files->live.on);
    ASSERT(p->exact);
    if (p->frames == 0)
        return 0;
    int rc = checkpoint(p, config, DB_COPY_DRY_RUN, &refused);
    /* If no write was refused, all pages changed again after F, and SQLite skipped them. */
    return refused && frames_attempted(p->files) == p->frames ? 0 : rc;
}

int db_pin_copy(struct db_pin *p, const struct db_config *config)
{
    bool refused;

    ASSERT(p->files->live.on);
    ASSERT(p->exact);
    return p->frames == 0 ? 0 : checkpoint(p, config, DB_COPY_LAST, &refused);
}
