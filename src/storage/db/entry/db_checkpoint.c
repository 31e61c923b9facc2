/* db_checkpoint.c — keeps the WALs short: copies their published frames to the main files, and
 * restarts them. Nothing is synced, because these files are not used after a restart of the node.
 * The main file of a live database is the exception: only a snapshot copies frames to it.
 *
 * Readers of this process prevent neither (db_pin.c). */
#include "db_int.h"

enum { OTHER_READERS_WAIT_MS = 20, SHRINK_BYTES = 16 * 1024 * 1024 };

/* Copies the frame if it is the last one of its page in the published view. */
static int frame_copy(struct db_files *f, uint32_t frame, uint32_t last)
{
    const uint32_t number = db_page_sums_page(&f->wal.sums, frame);
    uint8_t page[DB_PAGE_BYTES];
    uint32_t newest, crc;

    if (!db_page_sums_find(&f->wal.sums, last, number, &newest, &crc) || newest < frame)
        return db_page_sums_damaged(f);
    if (newest != frame || number > db_wal_published(f).page_count)
        return 0;
    int rc = db_page_read(f, last, number, frame, page, NULL);
    if (rc == 0)
        rc = db_files_write(f, DB_SLOT_MAIN, page, DB_PAGE_BYTES, db_page_offset(number, 0));
    return rc;
}

/* Returns 0, ERR_IO or ERR_CORRUPT. If space is short, the frames stay in use. */
static int frames_copy(struct db *d, struct db_files *f)
{
    /* Only the checkpoints of the main file are counted. */
    struct db_counters unused = {0}, *c = f == &d->files ? &d->counters : &unused;
    const struct db_position to = db_wal_published(f);
    const uint64_t began_ns = env_now_ns(d->env);
    uint32_t copied, last = db_wal_frames(f, &copied);

    ASSERT(!f->live); /* only a snapshot writes to a live file */
    ASSERT(!f->wal.in_snapshot);
    if (copied == last)
        return 0;
    int rc = db_wal_index_check(f, false, copied + 1, last);
    if (rc == 0)
        rc = db_wal_checkpoint_begin(f, to);
    for (uint32_t frame = copied + 1; rc == 0 && frame <= last; frame++)
        rc = frame_copy(f, frame, last);
    if (rc == 0)
        rc = db_wal_checkpoint_end(f, to);
    c->checkpoints++;
    c->checkpoint_last_ns = env_now_ns(d->env) - began_ns;
    c->checkpoint_errors += rc != 0;
    return rc == ERR_IO || rc == ERR_CORRUPT ? rc : 0;
}

/* Shortens the file of an empty WAL that is far above its usual size, as it is after a long
 * snapshot or a large transaction. */
static void wal_shrink(struct db *d, struct db_files *f)
{
    const uint64_t keep = d->config.wal_limit_bytes + d->config.wal_limit_bytes / 2;
    const struct mem_budget *b = f->memory.budget;
    const uint64_t spare = b && b->limit / 128 < SHRINK_BYTES ? b->limit / 128 : SHRINK_BYTES;

    ASSERT(db_wal_frames(f, NULL) == 0);
    sqlite3_mutex_enter(f->mutex);
    const bool is_long = f->stores[DB_SLOT_WAL].size > keep + spare;
    sqlite3_mutex_leave(f->mutex);
    if (is_long && db_files_wal_shorten(f, keep) == 0 && !f->on_disk)
        mem_trim(); /* malloc would keep the memory */
}

/* Copies the frames of a long WAL to the main file, if that is allowed now, and drops the copied
 * frames. wait_ms: how long to wait for readers in other processes. The caller holds the mutex of
 * the view, so nothing is published meanwhile. */
static int wal_restart(struct db *d, struct db_files *f, int wait_ms)
{
    const uint64_t bytes = (uint64_t)db_wal_frames(f, NULL) * DB_PAGE_BYTES;
    bool done = false;

    ASSERT(!d->series.on);
    db_sparse_free_frames(f);
    const bool may_copy = !f->live && !f->wal.in_snapshot;
    int rc = 0;
    if (may_copy && bytes >= d->config.wal_limit_bytes)
        rc = frames_copy(d, f);
    for (int waited = 0; rc == 0 && !done && waited <= wait_ms; waited++) {
        if (waited > 0)
            (void)env_job_sleep(d->env, ENV_MS_NS, NULL);
        rc = db_wal_drop_copied(f, &done);
    }
    d->view.damaged |= rc != 0;
    if (done && bytes > 0 && !f->live)
        wal_shrink(d, f);
    return rc;
}

int db_checkpoint(struct db *d)
{
    int rc = 0;

    ASSERT(db_writer_is_idle(&d->writer));
    sqlite3_mutex_enter(d->view.mutex);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++)
        rc = wal_restart(d, db_files_of(d, i), 0);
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
        rc = wal_restart(d, &d->files, OTHER_READERS_WAIT_MS);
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
