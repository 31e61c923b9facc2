/* db_checkpoint.c — tidies the versions of pages between two transactions
 * (internals/storage.md, "Versions of pages"):
 *
 *   free those that are replaced ─► shorten the writer's WAL index ─► write the main file, if allowed
 *
 * Only a snapshot writes to the main file of a live database. Any other main file is not used after a
 * restart of the node, so it is not synced. */
#include "db_int.h"

#include <rq/util/clamp.h>

/* The writer empties its cache at each restart of its index, and searches each region of the index for each
 * page. So the index gets longer than wal_limit_bytes, but stays within one region. */
static bool index_is_long(const struct db *d, const struct db_files *f)
{
    enum { LIMITS = 4, FRAMES_MAX = WAL_REGION_FRAMES * 7 / 8 };
    const uint64_t frames = f->wal.retained.through.frames - f->wal.table.dropped;

    return frames > 0 &&
           frames >= min_u64(LIMITS * d->config.wal_limit_bytes / DB_PAGE_BYTES, FRAMES_MAX);
}

/* An update visits each page, so the more there are, the rarer it must be. It waits for a running snapshot,
 * whose pages it would otherwise have to move. */
static bool main_is_due(const struct db *d, struct db_files *f)
{
    enum { PAGES_PER_CHANGED_PAGE = 256 };
    const struct db_page_table *t = &f->wal.table;

    if (!f->on_disk || f->live || f->wal.snapshot ||
        f->wal.retained.through.frames == f->wal.copied)
        return false;
    sqlite3_mutex_enter(f->mutex);
    const uint64_t pages = (uint64_t)t->in_pool + t->in_spill_file - t->retained;
    sqlite3_mutex_leave(f->mutex);
    return pages * DB_PAGE_BYTES >= d->config.wal_limit_bytes &&
           pages >= f->wal.retained.through.page_count / PAGES_PER_CHANGED_PAGE;
}

/* While the mutex of the view is free, all that a new pin can see is at least this state. */
static struct db_position published_of(struct db *d, const struct db_files *f)
{
    sqlite3_mutex_enter(d->view.mutex);
    const struct db_position published = db_wal_published(f);
    sqlite3_mutex_leave(d->view.mutex);
    return published;
}

static int index_restart(struct db *d, struct db_files *f)
{
    const uint64_t began_ns = env_now_ns(d->env);

    sqlite3_mutex_enter(d->view.mutex);
    const int rc = db_wal_restart(f);
    sqlite3_mutex_leave(d->view.mutex);
    if (f == &d->files) { /* only the checkpoints of the main file are counted */
        d->counters.checkpoints++;
        d->counters.checkpoint_last_ns = env_now_ns(d->env) - began_ns;
    }
    return rc;
}

/* Returns 0, ERR_IO or ERR_CORRUPT. If space is short, more versions stay. */
static int checkpoint_run(struct db *d, struct db_files *f, bool is_thorough)
{
    const struct db_position published = published_of(d, f);
    const struct db_position through = f->wal.retained.through;
    const bool has_advanced =
        published.frames != through.frames || published.page_count != through.page_count;

    int rc = has_advanced || is_thorough ? db_retained_advance(f, published, is_thorough) : 0;
    if (rc == 0 && index_is_long(d, f) && db_writer_is_idle(&d->writer) && !d->series.on)
        rc = index_restart(d, f);
    if (rc == 0 && main_is_due(d, f))
        rc = db_main_update(f);
    d->counters.checkpoint_errors += f == &d->files && rc != 0 && rc != ERR_BUSY;
    return rc == ERR_IO || rc == ERR_CORRUPT ? rc : 0;
}

static int checkpoints_run(struct db *d, bool is_thorough)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++)
        rc = checkpoint_run(d, db_files_of(d, i), is_thorough);
    if (rc) {
        sqlite3_mutex_enter(d->view.mutex);
        d->view.damaged = true;
        sqlite3_mutex_leave(d->view.mutex);
    }
    return rc;
}

int db_checkpoint(struct db *d)
{
    return checkpoints_run(d, false);
}

int db_checkpoint_after_snapshot(struct db *d)
{
    if (d->view.damaged)
        return 0;
    db_context_query(0);
    const int rc = checkpoints_run(d, true);
    db_context_idle();
    return rc;
}

void db_checkpoint_all(struct db *d)
{
    db_context_query(0);
    if (!d->view.damaged && db_retained_advance(&d->files, db_wal_published(&d->files), true) == 0)
        (void)db_main_update(&d->files);
    db_context_idle();
}
