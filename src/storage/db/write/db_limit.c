/* db_limit.c — limits time, memory and disk space of a write. The VFS checks the space for its
 * pages (struct db_wal_room), the allocator its memory (db_heap_limit). */
#include "db_int.h"
#include <rq/db/memory.h>
#include <rq/db/pause.h>
#include <rq/util/clamp.h>

enum { MEMORY_MIN_BYTES = 16 * 1024 * 1024 };

/* For a database in memory, a changed page has an old and a new version for a while; the
 * third part is for SQLite's own needs and for the entries. */
static uint64_t memory_max(struct db *d)
{
    const uint64_t all = db_memory_plan(&d->config)->limit;
    const uint64_t stored = d->view.reported.main_bytes + d->view.reported.wal_bytes;

    if (all == 0)
        return 0; /* no limit */
    if (d->config.on_disk)
        return db_memory_plan(&d->config)->write;
    return max_u64((all - min_u64(all, stored)) / 3, MEMORY_MIN_BYTES);
}

void db_limit_wal_release(struct db *d)
{
    db_spill_shrink(&d->files);
    db_memory_count(&d->files);
}

void db_limit_room(struct db *d, const struct db_batch *b)
{
    uint64_t from = db_wal_tip_end(&d->files);
    uint32_t page_count = db_wal_tip(&d->files).page_count;

    d->files.wal.room = (struct db_wal_room){.from = from,
                                             .checked = from,
                                             .memory_bytes = d->config.on_disk ? 0 : memory_max(d),
                                             .dir = d->temp.dir,
                                             .temp = &d->temp,
                                             .pending_bytes = b->pending_bytes,
                                             .reserve_bytes = b->reserve_bytes,
                                             .page_count = page_count,
                                             .last_page = page_count};
}

uint64_t db_limit_for_file(const struct db *d, uint64_t deadline_ns)
{
    enum { PAGES_PER_S = 256 }; /* each may be a random read */

    return deadline_ns ? deadline_ns + db_wal_tip(&d->files).page_count / PAGES_PER_S * ENV_S_NS
                       : 0;
}

bool db_limit_reached(struct db *d)
{
    struct db_writer *writer = &d->writer;

    if (writer->limit_rc)
        return true;
    if (writer->limit.canceled &&
        atomic_load_explicit(writer->limit.canceled, memory_order_relaxed))
        writer->limit_rc = ERR_CANCELED;
    else if (writer->limit.deadline_ns && env_now_ns(d->env) >= writer->limit.deadline_ns)
        writer->limit_rc = ERR_TIMEOUT;
    return writer->limit_rc != 0;
}

bool db_write_pause(struct db *d)
{
    int found = DB_PAUSE_NONE;

    (void)atomic_compare_exchange_strong(&d->writer.pause, &found, DB_PAUSE_WANTED);
    return found == DB_PAUSED;
}

void db_write_resume(struct db *d)
{
    atomic_store(&d->writer.pause, DB_PAUSE_NONE);
}

/* Not even a cancellation ends the wait: another job may be using the database. */
static void pause_if_wanted(struct db *d)
{
    int wanted = DB_PAUSE_WANTED;

    if (atomic_load_explicit(&d->writer.pause, memory_order_relaxed) != wanted ||
        !atomic_compare_exchange_strong(&d->writer.pause, &wanted, DB_PAUSED))
        return;
    while (atomic_load(&d->writer.pause) == DB_PAUSED && !env_halted(d->env))
        (void)env_job_sleep(d->env, ENV_MS_NS, NULL);
}

int db_limit_on_progress(void *ctx)
{
    struct db *d = ctx;

    d->writer.replay.progress_calls++;
    if (!db_progress_is_due(d->env))
        return 0;
    pause_if_wanted(d);
    if (env_halted(d->env))
        d->writer.limit_rc = ERR_CANCELED;
    return db_limit_reached(d);
}

void db_limit_install(struct db *d)
{
    sqlite3_progress_handler(d->writer.conn, DB_PROGRESS_STEPS, db_limit_on_progress, d);
}

void db_limit_set(struct db *d, const struct db_limit *limit)
{
    struct db_writer *writer = &d->writer;
    int64_t max = limit ? (int64_t)memory_max(d) : 0;

    writer->limit = limit ? *limit : (struct db_limit){.deadline_ns = 0};
    writer->limit_rc = 0;
    if (!limit)
        writer->heap_bytes += db_heap_used();
    if (max == 0)
        db_heap_limit(0);
    else if (max > writer->heap_bytes)
        db_heap_limit((uint64_t)(max - writer->heap_bytes));
    else
        db_heap_limit(1); /* nothing is left, but 0 would remove the limit */
}
