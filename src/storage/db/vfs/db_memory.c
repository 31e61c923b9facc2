/* db_memory.c — counts the versions of a database in memory as pages of the node's budget
 * (internals/runtime.md, "The memory budget"), before they enter the pool. APPLY.
 *
 * A write can be refused. Committed data cannot. */
#include "db_int.h"

#include <rq/util/clamp.h>

enum { SMALL_WRITE_BYTES = 256 * 1024, STEP_PAGES = 16 };

/* Returns the size of the file in the pool with so many further versions, rounded up. */
static uint64_t bytes_with(struct db_files *f, uint64_t more_pages)
{
    sqlite3_mutex_enter(f->mutex);
    const uint64_t pages = f->wal.table.in_pool + more_pages;
    sqlite3_mutex_leave(f->mutex);
    return (pages + STEP_PAGES - 1) / STEP_PAGES * STEP_PAGES * DB_PAGE_BYTES;
}

/* Raises the counted size of this database to `bytes`. Returns false, and changes nothing, if the pages
 * of both its files would then exceed max. */
static bool grow(struct db_memory *m, uint64_t bytes, uint64_t max)
{
    ASSERT(bytes > m->bytes);
    if (!mem_budget_pages_add(m->budget, bytes - m->bytes, max))
        return false;
    m->bytes = bytes;
    return true;
}

void db_memory_count(struct db_files *f)
{
    struct db_memory *m = &f->memory;
    const uint64_t bytes = m->budget ? bytes_with(f, 0) : 0;

    if (bytes > m->bytes)
        (void)grow(m, bytes, UINT64_MAX);
    else if (bytes < m->bytes)
        mem_budget_pages_remove(m->budget, m->bytes - bytes);
    m->bytes = bytes;
}

int db_memory_for_write(struct db_files *f, uint64_t wal_end)
{
    const struct db_wal_room *r = &f->wal.room;
    struct db_memory *m = &f->memory;
    const uint64_t frames = wal_end / WAL_FRAME_BYTES;
    const uint64_t more_pages = frames - min_u64(frames, f->wal.table.frame_count);
    const uint64_t bytes = m->budget ? bytes_with(f, more_pages) : 0;
    uint64_t max = UINT64_MAX; /* deleting in small steps is always possible */

    if (bytes <= m->bytes)
        return 0;
    if (r->last_page > r->page_count)
        max = min_u64(mem_budget_pages_max(m->budget), m->budget->plan.database_write);
    else if (wal_end > r->from + SMALL_WRITE_BYTES)
        max = mem_budget_pages_max(m->budget);
    if (bytes <=
        m->budget->plan.small_work) /* requests must not keep a small database from growing */
        max = UINT64_MAX;
    if (grow(m, bytes, max))
        return 0;
    mem_refusal_note();
    return ERR_NOMEM;
}

void db_memory_for_entry(struct db_files *f, uint32_t pages)
{
    struct db_memory *m = &f->memory;
    const uint64_t bytes = m->budget ? bytes_with(f, pages) : 0;

    if (bytes > m->bytes)
        (void)grow(m, bytes, UINT64_MAX);
}
