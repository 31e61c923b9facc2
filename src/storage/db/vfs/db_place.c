/* db_place.c — stores, reads and frees the bytes of one version of a page
 * (internals/storage.md, "Versions of pages").
 *
 * A new version goes to the pool, or to the spill file if the memory budget has no room for it. A database
 * in memory has counted the room before (db_memory.c). The pool may also have a copy of a version that is
 * in the main file. */
#include "db_int.h"

#include <rq/util/crc.h>

static bool counts_as_changed(const struct db_files *f)
{
    return f->budget && !f->memory.budget;
}

/* Returns true if the pool may hold one more version, and counts it. */
static bool pool_admits(struct db_files *f)
{
    const bool can_spill = f->on_disk && f->temp->dir[0] != '\0';

    if (counts_as_changed(f))
        return mem_budget_changed_add(f->budget, DB_PAGE_BYTES, can_spill);
    if (!can_spill)
        return true;
    sqlite3_mutex_enter(f->mutex);
    const bool has_room = f->wal.table.in_pool < f->pool_pages_max;
    sqlite3_mutex_leave(f->mutex);
    return has_room;
}

int db_place_store(struct db_files *f, struct db_version *v, const uint8_t *page)
{
    if (!pool_admits(f))
        return db_spill_store(f, page, 0, &v->place);
    const int rc = page_pool_hold(f->pool, db_place_key(f, v), page);
    if (rc == 0)
        v->place = DB_IN_POOL;
    else if (counts_as_changed(f))
        mem_budget_changed_remove(f->budget, DB_PAGE_BYTES);
    return rc;
}

int db_place_write(struct db_files *f, const struct db_version *v, const uint8_t *page)
{
    ASSERT(v->place != DB_NOWHERE);
    if (v->place == DB_IN_POOL)
        return page_pool_hold(f->pool, db_place_key(f, v), page);
    return db_files_change(f, db_place_slot(v), page, DB_PAGE_BYTES, db_place_offset(v));
}

/* An unreadable page counts as damaged if it may be repaired: a disk replaces a bad sector when it is
 * written. */
static int file_read(struct db_files *f, const struct db_version *v, uint8_t *page)
{
    const enum db_slot slot = db_place_slot(v);
    size_t got = 0;

    sqlite3_mutex_enter(f->mutex);
    if (!f->stores[slot].file) {
        sqlite3_mutex_leave(f->mutex);
        return ERR_CORRUPT;
    }
    atomic_fetch_add(&f->wal.spill.reads, slot == DB_SLOT_SPILL);
    const int rc = db_files_read_and_unlock(f, slot, page, DB_PAGE_BYTES, db_place_offset(v), &got);
    atomic_fetch_sub(&f->wal.spill.reads, slot == DB_SLOT_SPILL);
    if (rc)
        return rc == ERR_IO && f->repairer.fetch ? ERR_CORRUPT : rc;
    return got == DB_PAGE_BYTES && crc32c(0, page, DB_PAGE_BYTES) == v->crc ? 0 : ERR_CORRUPT;
}

int db_place_read(struct db_files *f, const struct db_version *v, uint8_t *page, bool *is_from_file)
{
    ASSERT(v->place != DB_NOWHERE);
    const int rc = page_pool_get(f->pool, db_place_key(f, v), v->crc, page);

    *is_from_file = rc != 0 && v->place != DB_IN_POOL;
    if (*is_from_file)
        return file_read(f, v, page);
    return rc ? ERR_CORRUPT : 0;
}

void db_place_free(struct db_files *f, const struct db_version *v, bool keeps_copy)
{
    if (v->place == DB_NOWHERE)
        return;
    if (keeps_copy)
        page_pool_release(f->pool, db_place_key(f, v));
    else
        page_pool_remove(f->pool, db_place_key(f, v));
    if (v->place >= DB_IN_SPILL_FILE)
        db_spill_free(f, v->place);
    else if (v->place == DB_IN_POOL && counts_as_changed(f))
        mem_budget_changed_remove(f->budget, DB_PAGE_BYTES);
}

/* Visiting the whole pool would make each close of a small database slow. */
void db_place_free_all(struct db_files *f)
{
    struct db_page_table *t = &f->wal.table;
    struct db_version v;

    for (uint32_t number = 1; number < t->page_cap; number++)
        if (db_page_table_find(t, t->dropped + t->frame_count, number, &v) && v.place != DB_NOWHERE)
            page_pool_remove(f->pool, db_place_key(f, &v));
    for (uint32_t element = 1; element <= t->older_end; element++)
        if (db_page_table_older(t, element, &v))
            page_pool_remove(f->pool, db_place_key(f, &v));
    if (t->is_damaged)
        page_pool_remove_file(f->pool, f->pool_id);
    if (counts_as_changed(f))
        mem_budget_changed_remove(f->budget, (uint64_t)t->in_pool * DB_PAGE_BYTES);
    db_spill_fini(f);
}
