/* db_checkpoint.c — keeps the WALs short (docs/decisions/0104). A checkpoint leaves one version of each
 * changed page, in the main file or in a kept block of the WAL:
 *
 *   retain what older pins need ─► copy to the main file, if allowed ─► restart ─► compact
 *
 * Only a snapshot writes to the main file of a live database, and no checkpoint writes to a main file
 * that a snapshot reads. Nothing is synced, because the result is not used after a restart of the node.
 *
 * Readers of this process prevent no checkpoint (db_pin.c). */
#include "db_int.h"

#include <rq/db/memory.h>

enum { OTHER_READERS_WAIT_MS = 20, KEPT_BLOCKS_PER_FRAME = 32 };

static bool may_write_main(const struct db_files *f)
{
    return !f->live && !f->wal.snapshot;
}

/* A checkpoint visits each kept block, so the more there are, the rarer it must be. */
static bool is_due(const struct db *d, const struct db_files *f)
{
    const uint32_t frames = db_wal_frames(f);
    const bool has_many_frames = (uint64_t)frames * DB_PAGE_BYTES >= d->config.wal_limit_bytes &&
                                 frames >= f->wal.sums.kept / KEPT_BLOCKS_PER_FRAME;

    return has_many_frames || f->wal.has_copied_blocks ||
           (may_write_main(f) && f->wal.sums.kept > 0);
}

/* Shortens the file of a WAL that is far above its usual size, as it is after a long snapshot or a
 * large transaction. That of a live database is shortened in steps, by db_wal_truncate. */
static void wal_shrink(struct db *d, struct db_files *f)
{
    const uint64_t keep = d->config.wal_limit_bytes + d->config.wal_limit_bytes / 2;

    sqlite3_mutex_enter(f->mutex);
    const bool is_long = f->stores[DB_SLOT_WAL].size > keep + db_memory_plan(&d->config)->wal_spare;
    sqlite3_mutex_leave(f->mutex);
    if (is_long && db_files_wal_shorten(f, keep) == 0 && !f->on_disk)
        mem_trim(); /* malloc would keep the memory */
}

static bool other_readers_exclude(struct db *d, struct db_files *f, int wait_ms)
{
    for (int waited = 0; !db_shared_exclude_readers(f); waited++) {
        if (waited == wait_ms)
            return false;
        (void)env_job_sleep(d->env, ENV_MS_NS, NULL);
    }
    return true;
}

/* Returns 0, ERR_IO or ERR_CORRUPT. If space is short, or another process reads the WAL for longer than
 * wait_ms, more blocks stay in use. The caller holds the mutex of the view, so nothing is published
 * meanwhile. */
static int checkpoint_run(struct db *d, struct db_files *f, int wait_ms)
{
    const uint64_t began_ns = env_now_ns(d->env);
    const uint32_t base = f->wal.sums.base;
    bool is_short = false;

    int rc = db_retained_advance(f, db_wal_published(f));
    if (rc == 0 && may_write_main(f))
        rc = db_blocks_copy_to_main(f, &is_short);
    if (rc || !other_readers_exclude(d, f, wait_ms))
        return rc;
    rc = db_wal_restart(f);
    if (rc == 0)
        rc = db_blocks_compact(f, base);
    db_shared_admit_readers(f);
    if (rc == 0 && may_write_main(f))
        wal_shrink(d, f);
    if (f == &d->files) { /* only the checkpoints of the main file are counted */
        d->counters.checkpoints++;
        d->counters.checkpoint_last_ns = env_now_ns(d->env) - began_ns;
        d->counters.checkpoint_errors += rc != 0 || is_short;
    }
    return rc;
}

static int checkpoints_run(struct db *d, int wait_ms)
{
    int rc = 0;

    ASSERT(db_writer_is_idle(&d->writer));
    ASSERT(!d->series.on);
    sqlite3_mutex_enter(d->view.mutex);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++) {
        struct db_files *f = db_files_of(d, i);
        db_sparse_free_frames(f);
        rc = is_due(d, f) ? checkpoint_run(d, f, wait_ms) : 0;
    }
    d->view.damaged |= rc != 0;
    sqlite3_mutex_leave(d->view.mutex);
    return rc;
}

int db_checkpoint(struct db *d)
{
    return checkpoints_run(d, 0);
}

int db_checkpoint_after_snapshot(struct db *d)
{
    if (!db_writer_is_idle(&d->writer) || d->series.on || d->view.damaged)
        return 0;
    db_context_query(0);
    const int rc = checkpoints_run(d, OTHER_READERS_WAIT_MS);
    db_context_idle();
    return rc;
}

void db_checkpoint_all(struct db *d)
{
    bool is_short;

    db_context_query(0);
    if (!d->view.damaged && db_retained_advance(&d->files, db_wal_published(&d->files)) == 0)
        (void)db_blocks_copy_to_main(&d->files, &is_short);
    db_context_idle();
}
