/* db_live.c — main file of a live database. The same file is part of the stored snapshot,
 * so only the code that takes snapshots copies pages into it.
 *
 * SQLite's own checkpoint is not suitable. It copies all pages in one call. If a page changed again
 * after frame F, the last frame of the snapshot, SQLite uses only the newest frame and skips the
 * page, but the stored snapshot needs the content at F (walCheckpoint, walIteratorNext in SQLite's
 * wal.c). Therefore the snapshot code copies the pages in steps with db_main_write, and calls
 * SQLite for two checkpoints that a read transaction at F limits (db_pages.c):
 *
 *   rehearsal  tests if the checkpoint is possible. SQLite starts to write only when no reader
 *              older than F exists. That write is refused, which ends the checkpoint. New readers
 *              see at least F.
 *   …          pages are copied with db_main_write. Readers do not read them in the main file, but
 *              in frames of the WAL.
 *   last       its writes are skipped. SQLite records the checkpoint as complete. */
#include "db_int.h"

int db_live_adopt(struct db_files *files, uint32_t page_count)
{
    struct db_backing *store = &files->stores[DB_SLOT_MAIN];

    ASSERT(files->live.on);
    ASSERT(store->exists == files->shared.on);
    ASSERT(page_count > 0);
    int rc = store->file ? 0 : env_file_open(files->env, files->path, 0, &store->file);
    if (rc)
        return rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc;
    store->exists = true;
    rc = env_file_size(store->file, &store->size);
    return rc == 0 && store->size < (uint64_t)DB_PAGE_BYTES * page_count ? ERR_CORRUPT : rc;
}

/* ---- writes ---------------------------------------------------------------------------------- */

int db_live_write_sqlite(struct db_files *files, uint32_t number, const uint8_t *page)
{
    if (!files->live.on)
        return db_main_page_write(files, number, page);
    return files->live.copy == DB_COPY_LAST ? 0 : ERR_CANCELED;
}

void db_live_copy_set(struct db_files *files, enum db_live_copy copy)
{
    struct db_live *l = &files->live;

    ASSERT(l->on);
    sqlite3_mutex_enter(files->mutex);
    ASSERT((l->copy == DB_COPY_NONE) != (copy == DB_COPY_NONE)); /* one checkpoint at a time */
    l->copy = copy;
    sqlite3_mutex_leave(files->mutex);
}

/* ---- direct access to the main file ---------------------------------------------------------- */

int db_main_read(struct db *d, void *dst, size_t len, uint64_t offset, size_t *got)
{
    sqlite3_mutex_enter(d->files.mutex);
    int rc = db_backing_read(&d->files.stores[DB_SLOT_MAIN], dst, len, offset, got);
    sqlite3_mutex_leave(d->files.mutex);
    return rc;
}

int db_main_write(struct db *d, uint32_t number, const void *bytes, size_t len)
{
    struct db_files *f = &d->files;

    ASSERT(f->live.on);
    ASSERT(number >= 1);
    ASSERT(len == DB_PAGE_BYTES);
    sqlite3_mutex_enter(f->mutex);
    ASSERT(f->live.copy == DB_COPY_NONE);
    int rc = db_main_page_write(f, number, bytes);
    sqlite3_mutex_leave(f->mutex);
    return rc;
}

int db_main_finalize(struct db *d, uint64_t size)
{
    struct db_backing *store = &d->files.stores[DB_SLOT_MAIN];

    ASSERT(d->files.live.on);
    ASSERT(store->file);
    sqlite3_mutex_enter(d->files.mutex);
    int rc = store->size < size ? db_backing_truncate(store, size) : 0;
    sqlite3_mutex_leave(d->files.mutex);
    return rc ? rc : env_file_sync(store->file);
}
