/* snapshot_jobs.c — the work of each step of a snapshot. It runs in a lane, as a task of the stored
 * snapshot. snapshot_take.c decides on the LOOP thread which step follows. */
#include "snapshot_taking_int.h"

/* Syncs a chunk that was written. */
static int chunk_flush(struct snapshot_take *take, uint64_t started_ns)
{
    struct database *d = take->task.database;

    ASSERT(take->step == SNAPSHOT_WRITE || take->step == SNAPSHOT_COPY);
    int rc = snapshot_update_flush(d->snapshot->stored.store);
    io_throttle_measured(&take->throttle, env_now_ns(d->env) - started_ns);
    return rc;
}

static int write_page(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    struct snapshot_take *take = ctx;
    int rc = snapshot_update_page(take->task.database->snapshot->stored.store,
                                  (enum snapshot_set)set, number, bytes);

    /* A load is limited by the disk anyway, so it is written in larger steps. */
    take->chunk_bytes +=
        db_snapshot_metadata(take->pinned)->page_bytes[set] / (set == DB_SET_LOAD ? 32 : 1);
    return rc == 0 && take->chunk_bytes >= take->throttle.chunk_bytes ? DB_MORE : rc;
}

/* A sealed journal cannot be given up. If the page files could not grow, the node would neither
 * receive a snapshot nor start again. */
static int growth_check(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    const struct db_snapshot_metadata *m = db_snapshot_metadata(take->pinned);
    const struct snapshot_metadata *now = snapshot_store_now(d->snapshot->stored.store);
    struct disk_room room;
    uint64_t bytes = 0;

    for (unsigned i = 0; i < DB_SET_LOAD; i++) /* the file of a load has grown already */
        if (m->page_count[i] > now->set[i].page_count)
            bytes += (uint64_t)(m->page_count[i] - now->set[i].page_count) * m->page_bytes[i];
    if (bytes == 0 || disk_room_measure(d->env, d->dir, &room) != 0)
        return 0;
    /* The end of the journal is not written yet. The reserve is meant for snapshots. */
    return room.free_bytes < bytes + bytes / 128 + take->chunk_bytes ? ERR_NOSPC : 0;
}

/* Writes one chunk of changed pages to the journal, and seals it after the last one. */
static int write_chunk(struct snapshot_take *take, const uint32_t known[DB_SET_COUNT])
{
    struct database *d = take->task.database;
    uint64_t started_ns = env_now_ns(d->env);

    take->chunk_bytes = 0;
    int rc = db_snapshot_pages(take->pinned, known, write_page, take);
    if (rc == DB_MORE) {
        rc = chunk_flush(take, started_ns);
        return rc ? rc : DB_MORE;
    }
    if (rc == 0)
        rc = growth_check(take);
    if (rc == 0)
        rc = snapshot_update_seal(d->snapshot->stored.store);
    io_throttle_measured(&take->throttle, env_now_ns(d->env) - started_ns);
    return rc;
}

static int write_journal(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    struct snapshot_store *store = d->snapshot->stored.store;
    const struct db_snapshot_metadata *m = db_snapshot_metadata(take->pinned);
    const struct snapshot_metadata *now = snapshot_store_now(store);
    uint32_t known[DB_SET_COUNT] = {0};
    struct snapshot_metadata next = {
        .index = m->index, .term = m->term, .state = buf_slice(&d->snapshot->stored.state)};

    ASSERT(take->journal < JOURNAL_SEALED);
    ASSERT(m->index == take->index);
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        known[i] = take->rewrite_all ? 0 : now->set[i].page_count;
        next.set[i].page_bytes = m->page_bytes[i];
        next.set[i].page_count = m->page_count[i];
    }
    int rc = take->journal == JOURNAL_OPEN ? 0 : snapshot_update_begin(store, &next);
    if (rc == 0) {
        snapshot_update_load(store, m->load_id, m->load_is_vacuum);
        rc = write_chunk(take, known);
        if (rc && rc != ERR_IO && rc != DB_MORE)
            snapshot_update_drop(store);
    }
    if (rc != 0 && rc != DB_MORE) {
        take->journal = JOURNAL_NONE;
        return err_set(&take->task.why, rc, "a snapshot at index %llu failed: %s",
                       (unsigned long long)m->index, err_text_of(rc));
    }
    take->journal = rc == DB_MORE ? JOURNAL_OPEN : JOURNAL_SEALED;
    return rc;
}

static int copy_chunk(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    uint64_t started_ns = env_now_ns(d->env);
    const uint64_t bytes = take->throttle.chunk_bytes;
    bool complete = false;

    ASSERT(take->journal == JOURNAL_SEALED);
    ASSERT((take->pinned != NULL) == d->live);
    int rc = snapshot_update_write(d->snapshot->stored.store, bytes, &complete);
    take->chunk_bytes = complete || rc ? 0 : bytes;
    if (complete)
        take->journal = JOURNAL_COPIED;
    /* Most other databases have one chunk, which the end of the update syncs anyway. */
    return rc || (complete && d->is_pooled) ? rc : chunk_flush(take, started_ns);
}

static int release(struct snapshot_take *take)
{
    struct database *d = take->task.database;

    ASSERT(take->pinned);
    db_snapshot_end(take->pinned, take->journal >= JOURNAL_SEALED);
    take->pinned = NULL;
    const int rc = db_checkpoint_after_snapshot(d->db);
    db_state(d->db, &take->released_state);
    return rc;
}

static int finish(struct database *d)
{
    bool complete = false;

    ASSERT(d->snapshot->taking->take.journal == JOURNAL_COPIED);
    int rc = snapshot_update_apply(d->snapshot->stored.store, UINT64_MAX, &complete);
    ASSERT(rc || complete);
    ASSERT(rc ||
           snapshot_store_now(d->snapshot->stored.store)->index == d->snapshot->taking->take.index);
    return rc;
}

/* The entries of a snapshot are not applied again, so their captured changes must be durable. */
static int pin(struct snapshot_take *take)
{
    struct database *d = take->task.database;
    const struct db_capture_sink *sink = d->capture.sink.sync ? &d->capture.sink : NULL;

    ASSERT(d->db);
    ASSERT(!take->pinned);
    ASSERT(take->journal == JOURNAL_NONE);
    int rc = db_snapshot_begin(d->db, &take->pinned, &take->task.why);
    if (rc || !sink)
        return rc;
    rc = sink->sync(sink->ctx, db_capture_flush(d->db));
    if (rc) {
        db_snapshot_end(take->pinned, false);
        take->pinned = NULL;
    }
    return rc;
}

static int run_step(struct snapshot_take *take)
{
    switch (take->step) {
    case SNAPSHOT_CAPTURE:
        return pin(take);
    case SNAPSHOT_WRITE:
        return write_journal(take);
    case SNAPSHOT_WAIT_READERS:
        return db_snapshot_wait_readers(take->pinned);
    case SNAPSHOT_COPY:
        return copy_chunk(take);
    case SNAPSHOT_CHECKPOINT:
        return db_snapshot_copy(take->pinned);
    case SNAPSHOT_RELEASE:
        return release(take);
    case SNAPSHOT_FINISH:
        return finish(take->task.database);
    case SNAPSHOT_IDLE:
        break;
    }
    UNREACHABLE();
}

void snapshot_jobs_run(struct snapshot_task *t)
{
    t->rc = run_step(LIST_ENTRY(t, struct snapshot_take, task));
    if (t->rc && t->rc != DB_MORE && !t->why.text[0])
        (void)err_set(&t->why, t->rc, "the snapshot files cannot be updated: %s",
                      err_text_of(t->rc));
}
