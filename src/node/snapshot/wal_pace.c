/* wal_pace.c — bounds the WAL when clients write faster than snapshots do
 * (internals/storage.md, "Readers do not hold the WAL").
 *
 * The WAL has one version of each page that has changed since the last snapshot, and those that the
 * running snapshot needs. If clients change different pages faster than snapshots store them, each
 * snapshot is larger than the one before. So once the WAL has exceeded its limit, it may grow by only
 * half of what the snapshot stores. The next snapshot is then half as large, and the WAL never doubles,
 * apart from the writes that were under way.
 *
 * A leader delays new writes, and every node the applying of entries of other leaders. Nothing waits
 * for a snapshot that cannot proceed. A follower that falls far behind in this way stops accepting
 * entries, or its log would grow instead. */
#include "snapshot_taking_int.h"

enum { PROGRESS_SHARE = 4 }; /* half, and a snapshot writes each page twice */

static uint64_t node_limit(const struct node *n)
{
    const uint64_t configured = 2 * n->config.db.wal_limit_bytes;

    return configured > n->config.limits.wal_bytes ? configured : n->config.limits.wal_bytes;
}

/* Returns the size of the WAL, in bytes, above which writes are slowed down. */
static uint64_t wal_pace_limit(const struct database *d)
{
    const uint64_t own = atomic_load(&d->space.working_bytes);
    const uint64_t of_node = min_u64(node_limit(d->node), database_wal_memory_limit(d));

    return own && own < of_node ? own : of_node;
}

/* Returns true if waiting helps. In memory, only a snapshot that reads the WAL keeps its pages
 * from the main file. */
static bool snapshots_proceed(const struct database *d)
{
    const struct snapshot_take *take = &d->snapshot->taking->take;

    if (!d->live)
        return take->step == SNAPSHOT_WRITE;
    if (take->obstacle.text[0])
        return false;
    if (take->step == SNAPSHOT_IDLE)
        return database_access_allows(d, USE_SNAPSHOT) && take->index <= d->stored.index;
    return take->step != SNAPSHOT_WAIT_READERS || take->blocked_ns == 0;
}

void wal_pace_update(struct database *d)
{
    struct wal_pace *p = &d->snapshot->taking->wal_pace;
    const uint64_t bytes = d->state.wal_used_bytes;

    if (bytes <= wal_pace_limit(d) || !snapshots_proceed(d))
        p->start_bytes = 0;
    /* Pacing begins, or begins again because the WAL has shrunk. */
    else if (p->start_bytes == 0 || bytes < p->start_bytes)
        p->start_bytes = p->allowed_bytes = bytes;
    if (bytes > p->last_bytes + p->growth_bytes)
        p->growth_bytes = bytes - p->last_bytes;
    p->last_bytes = bytes;
    const bool was_full = write_admission_wal_is_full(d);
    const bool is_full = wal_pace_is_exceeded(d) && d->snapshot->taking->take.step != SNAPSHOT_IDLE;
    write_admission_note_wal(d, is_full);
    PROBE(WAL_DELAYS_WRITES, is_full);
    if (was_full && !is_full && d->phase == NODE_OPEN) {
        log_apply_start_next(d);
        request_write_resume(d);
    }
}

void wal_pace_on_progress(struct database *d, uint64_t bytes)
{
    struct wal_pace *p = &d->snapshot->taking->wal_pace;

    ASSERT(p->start_bytes <= p->allowed_bytes);
    p->allowed_bytes += bytes / PROGRESS_SHARE;
    if (p->allowed_bytes > 2 * p->start_bytes) /* a snapshot also has pages of other files */
        p->allowed_bytes = 2 * p->start_bytes;
}

bool wal_pace_is_exceeded(const struct database *d)
{
    const struct wal_pace *p = &d->snapshot->taking->wal_pace;

    return p->start_bytes && d->state.wal_used_bytes > p->allowed_bytes && snapshots_proceed(d);
}

bool wal_pace_is_half_used(const struct database *d)
{
    const uint64_t limit = d->live ? wal_pace_limit(d) : node_limit(d->node);

    return d->state.changed_bytes > limit / 2;
}

/* The size of the entries is estimated by the average. A node that cannot apply any still stores them,
 * because a quorum may need it. */
bool wal_pace_refuses_entries(const struct database *d)
{
    const struct log_store_stat *s = log_writer_stat(d->node);
    const uint64_t waiting =
        d->node->committed_index - d->node->routed_index + (d->slot->end - d->slot->first);

    if (d->applied_index + 1 >= log_cache_first_index(d->node) ||
        d->node->view.role != RAFT_FOLLOWER || !database_access_allows(d, USE_WRITER) ||
        d->obstacle.text[0])
        return false;
    const uint64_t average_bytes = s->disk_bytes / (s->last_index - s->first_index + 2);
    return waiting * average_bytes > min_u64(node_limit(d->node), LIMIT_WAL_BYTES);
}

void wal_pace_usage(const struct database *d, limit_usage_fn *visit, void *ctx)
{
    enum { WRITES_UNDER_WAY = 16 };
    const struct wal_pace *p = &d->snapshot->taking->wal_pace;

    if (p->start_bytes)
        visit(ctx, "bytes of the WAL", d->state.wal_used_bytes,
              2 * p->start_bytes + WRITES_UNDER_WAY * p->growth_bytes);
}
