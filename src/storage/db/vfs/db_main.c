/* db_main.c — the main file of a replicated file. A database in memory has none.
 *
 * That of a live database is part of the stored snapshot, so only the code that takes snapshots copies pages
 * into it: from its journal, in steps, between db_snapshot_wait_readers and db_snapshot_copy. Meanwhile
 * readers get these pages from their other places. */
#include "db_int.h"

/* ---- the first state ------------------------------------------------------------------------- */

static int file_create(struct db_files *f)
{
    struct env_file *file = NULL;

    if (f->stores[DB_SLOT_MAIN].file)
        return 0;
    const int rc = env_file_open(f->env, f->path, ENV_FILE_CREATE, &file);
    sqlite3_mutex_enter(f->mutex);
    f->stores[DB_SLOT_MAIN].file = file;
    sqlite3_mutex_leave(f->mutex);
    return rc;
}

int db_main_create(struct db_files *f, uint32_t page_count)
{
    enum { LAZY_PAGES = 16 };
    const bool can_wait = f->lazy && !f->live && page_count <= LAZY_PAGES;

    f->stores[DB_SLOT_MAIN].exists = true;
    return f->on_disk && !can_wait ? file_create(f) : 0;
}

int db_main_fill(struct db_files *f, uint32_t number, const uint8_t *page, uint32_t crc)
{
    struct db_backing *store = &f->stores[DB_SLOT_MAIN];
    struct db_version v = {.number = number, .crc = crc, .place = DB_IN_MAIN_FILE};

    int rc = store->file ? db_backing_write(store, page, DB_PAGE_BYTES, db_page_offset(number))
                         : db_place_store(f, &v, page);
    if (rc)
        return rc;
    rc = db_page_table_set(&f->wal.table, number, crc, v.place);
    if (rc)
        db_place_free(f, &v, false);
    return rc;
}

int db_main_adopt(struct db_files *f, uint32_t page_count)
{
    struct db_backing *store = &f->stores[DB_SLOT_MAIN];

    ASSERT(f->live);
    ASSERT(store->exists == f->shared.on);
    ASSERT(page_count > 0);
    int rc = store->file ? 0 : env_file_open(f->env, f->path, 0, &store->file);
    if (rc)
        return rc == ERR_NOT_FOUND ? ERR_CORRUPT : rc;
    store->exists = true;
    rc = env_file_size(store->file, &store->size);
    return rc == 0 && store->size < (uint64_t)DB_PAGE_BYTES * page_count ? ERR_CORRUPT : rc;
}

struct env_file *db_main_take(struct db_files *f)
{
    struct env_file *file = f->stores[DB_SLOT_MAIN].file;

    if (file && f->shared.on)
        db_shared_admit_no_more(f);
    sqlite3_mutex_enter(f->mutex);
    f->stores[DB_SLOT_MAIN].file = NULL;
    sqlite3_mutex_leave(f->mutex);
    return file;
}

/* ---- later states ---------------------------------------------------------------------------- */

void db_main_has_page(struct db_files *f, uint64_t view, uint32_t number)
{
    struct db_version v;

    sqlite3_mutex_enter(f->wal.retained.changing);
    sqlite3_mutex_enter(f->mutex);
    if (db_page_table_find(&f->wal.table, view, number, &v) && v.place >= DB_IN_POOL) {
        ASSERT(v.role != DB_RETAINED);
        db_place_free(f, &v, v.role == DB_CURRENT);
        v.place = DB_IN_MAIN_FILE;
        db_page_table_update(&f->wal.table, &v);
    }
    sqlite3_mutex_leave(f->mutex);
    sqlite3_mutex_leave(f->wal.retained.changing);
}

int db_main_has_state(struct db_files *f, struct db_position at)
{
    const uint64_t size = (uint64_t)at.page_count * DB_PAGE_BYTES;

    sqlite3_mutex_enter(f->mutex);
    ASSERT(at.frames >= f->wal.copied);
    f->wal.copied = at.frames;
    const bool is_longer = f->stores[DB_SLOT_MAIN].size > size;
    sqlite3_mutex_leave(f->mutex);
    db_spill_shrink(f);
    return is_longer ? db_files_truncate(f, DB_SLOT_MAIN, size) : 0;
}

static int page_update(struct db_files *f, uint64_t view, uint32_t number)
{
    uint8_t page[DB_PAGE_BYTES];
    struct db_version v;

    int rc = db_version_find(f, view, number, &v);
    if (rc || v.place < DB_IN_POOL)
        return rc;
    rc = db_version_read(f, view, number, false, page, &v);
    if (rc == 0)
        rc = db_files_write(f, DB_SLOT_MAIN, page, DB_PAGE_BYTES, db_page_offset(number));
    if (rc == 0)
        db_main_has_page(f, view, number);
    return rc;
}

int db_main_update(struct db_files *f)
{
    const struct db_position at = f->wal.retained.through;

    ASSERT(f->on_disk);
    ASSERT(!f->live);
    ASSERT(!f->wal.snapshot);
    int rc = file_create(f);
    rc = rc ? rc : db_retained_leave_main(f, at);
    for (uint32_t number = 1; rc == 0 && number <= at.page_count; number++)
        rc = page_update(f, at.frames, number);
    return rc ? rc : db_main_has_state(f, at);
}

/* ---- the stored snapshot --------------------------------------------------------------------- */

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
    return db_files_write(&d->files, DB_SLOT_MAIN, bytes, len, db_page_offset(number));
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
