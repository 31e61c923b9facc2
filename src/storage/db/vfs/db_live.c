/* db_live.c — main file of a live database. The same file is part of the stored snapshot,
 * so only the code that takes snapshots copies pages into it: from its journal, in steps, between
 * db_snapshot_wait_readers and db_snapshot_copy. Meanwhile readers get these pages from the WAL,
 * or from db_retained.c. */
#include "db_int.h"

int db_live_adopt(struct db_files *files, uint32_t page_count)
{
    struct db_backing *store = &files->stores[DB_SLOT_MAIN];

    ASSERT(files->live);
    ASSERT(store->exists == files->shared.on);
    ASSERT(page_count > 0);
    int rc = store->file ? 0 : env_file_open(files->env, files->path, 0, &store->file);
    if (rc)
        return rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc;
    store->exists = true;
    rc = env_file_size(store->file, &store->size);
    return rc == 0 && store->size < (uint64_t)DB_PAGE_BYTES * page_count ? ERR_CORRUPT : rc;
}

int db_main_read(struct db *d, void *dst, size_t len, uint64_t offset, size_t *got)
{
    sqlite3_mutex_enter(d->files.mutex);
    return db_files_read_and_unlock(&d->files, DB_SLOT_MAIN, dst, len, offset, got);
}

int db_main_write(struct db *d, uint32_t number, const void *bytes, size_t len)
{
    ASSERT(d->files.live);
    ASSERT(number >= 1);
    ASSERT(len == DB_PAGE_BYTES);
    return db_files_write(&d->files, DB_SLOT_MAIN, bytes, len, db_page_offset(number, 0));
}

int db_main_finalize(struct db *d, uint64_t size)
{
    const struct db_backing *store = &d->files.stores[DB_SLOT_MAIN];

    ASSERT(d->files.live);
    ASSERT(store->file);
    sqlite3_mutex_enter(d->files.mutex);
    const bool shorter = store->size < size;
    sqlite3_mutex_leave(d->files.mutex);
    int rc = shorter ? db_files_truncate(&d->files, DB_SLOT_MAIN, size) : 0;
    return rc ? rc : env_file_sync(store->file);
}
