/* db_checkpoint.c — keeps the WALs short: copies their published frames to the main files, and
 * restarts them. Nothing is synced, because these files are not used after a restart of the node.
 * The main file of a live database is the exception: only a snapshot copies frames to it.
 *
 * A WAL restarts only if no reader uses it. If there is always a reader, this would never happen.
 * So above four times the limit the checkpoint waits for the readers for a short time, and again
 * only after the WAL has grown by a quarter. New readers do not need a WAL that was copied
 * completely (sqlite.org/c3ref/wal_checkpoint_v2, RESTART). */
#include "db_int.h"

enum { WAIT_MS = 20, KEEP_BYTES = 64 * 1024 * 1024 };

/* Returns 0 or a system error. Readers and a lack of space can keep frames from being copied. */
static int frames_copy(struct db *d, struct db_files *f)
{
    struct db_counters unused = {0}, *c = f == &d->files ? &d->counters : &unused;
    uint64_t began_ns = env_now_ns(d->env);
    int frames = 0, copied = 0;
    uint32_t before, last = db_wal_frames(f, &before);

    ASSERT(!f->live.on); /* only a snapshot writes to a live file */
    if (db_wal_index_check(f, false, before + 1, last))
        return ERR_CORRUPT;
    db_context_statement();
    if (!f->wal.checkpointer &&
        (db_conn_open(f, &d->config, DB_CONN_PAGES, &f->wal.checkpointer, NULL) ||
         db_exec(f->wal.checkpointer, "PRAGMA schema_version", NULL)))
        db_checkpoint_close(f);
    int rc = f->wal.checkpointer
                 ? sqlite3_wal_checkpoint_v2(f->wal.checkpointer, "main", SQLITE_CHECKPOINT_PASSIVE,
                                             &frames, &copied)
                 : SQLITE_CANTOPEN;
    PROBE(CHECKPOINT_PARTIAL, rc == SQLITE_OK && frames != copied);
    c->checkpoints++;
    c->checkpoint_last_ns = env_now_ns(d->env) - began_ns;
    c->checkpoint_busy += (rc & 0xFF) == SQLITE_BUSY;
    c->checkpoint_errors += rc != SQLITE_OK && (rc & 0xFF) != SQLITE_BUSY;
    c->checkpoint_partial += rc == SQLITE_OK && frames != copied;
    rc = db_exec_context()->machine_rc;
    return rc == ERR_IO || rc == ERR_CORRUPT ? rc : 0;
}

/* The WAL grows as long as a slow reader prevents its restart, and with a large transaction. */
static void wal_shrink(struct db *d, struct db_files *f)
{
    struct db_backing *wal = &f->stores[DB_SLOT_WAL];
    uint64_t keep = d->config.wal_limit_bytes + d->config.wal_limit_bytes / 2;

    ASSERT(db_wal_frames(f, NULL) == 0);
    sqlite3_mutex_enter(f->mutex);
    keep = keep > f->wal_end ? keep : f->wal_end;
    bool shrinks =
        !f->live.on && wal->size > keep + KEEP_BYTES / 4 && db_backing_truncate(wal, keep) == 0;
    sqlite3_mutex_leave(f->mutex);
    if (shrinks && !f->on_disk)
        mem_trim(); /* malloc would keep the memory */
}

/* The caller holds the mutex of the view, so nothing is published meanwhile. */
static int wal_restart(struct db *d, struct db_files *f, bool copies, int wait_ms)
{
    uint32_t copied, frames = db_wal_frames(f, &copied);
    bool done = false;
    int rc = 0;

    ASSERT(!d->series.on);
    for (int waited = 0; rc == 0 && !done && waited <= wait_ms; waited++) {
        if (waited > 0)
            (void)env_job_sleep(d->env, ENV_MS_NS, NULL);
        if (copies && db_wal_frames(f, &copied) != copied)
            rc = frames_copy(d, f);
        if (rc == 0)
            rc = db_wal_drop_copied(f, &done);
    }
    d->view.damaged |= rc != 0;
    if (done || wait_ms > 0)
        f->wal.wait_bytes = done ? 0 : (uint64_t)frames * DB_PAGE_BYTES / 4 * 5;
    if (done && frames > 0)
        wal_shrink(d, f);
    return rc;
}

int db_checkpoint(struct db *d)
{
    uint64_t limit = d->config.wal_limit_bytes;
    int rc = 0;

    ASSERT(!d->series.on);
    ASSERT(db_writer_is_idle(&d->writer));
    sqlite3_mutex_enter(d->view.mutex);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++) {
        struct db_files *f = db_files_of(d, i);
        uint64_t bytes = (uint64_t)db_wal_frames(f, NULL) * DB_PAGE_BYTES;
        bool copies = !f->live.on && bytes >= limit;
        bool waits = copies && bytes / 4 >= limit && bytes >= f->wal.wait_bytes;
        rc = wal_restart(d, f, copies, waits ? WAIT_MS : 0);
    }
    sqlite3_mutex_leave(d->view.mutex);
    return rc;
}

int db_wal_restart(struct db *d)
{
    uint32_t copied;
    int rc = 0;

    ASSERT(d->config.live);
    db_context_query(0);
    sqlite3_mutex_enter(d->view.mutex);
    if (db_writer_is_idle(&d->writer) && !d->series.on &&
        db_wal_frames(&d->files, &copied) == copied)
        rc = wal_restart(d, &d->files, false, WAIT_MS);
    sqlite3_mutex_leave(d->view.mutex);
    db_context_idle();
    return rc;
}

void db_checkpoint_all(struct db *d)
{
    db_context_query(0);
    if (!d->view.damaged)
        (void)frames_copy(d, &d->files);
    db_context_idle();
}

void db_checkpoint_close(struct db_files *f)
{
    db_conn_close(f->wal.checkpointer);
    f->wal.checkpointer = NULL;
}
