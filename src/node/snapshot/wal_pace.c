/* wal_pace.c — bounds the WAL when clients write faster than snapshots do (docs/decisions/0050).
 *
 * The WAL restarts only after a snapshot during which little was written. On a slow disk that never
 * happens by itself. So once the WAL has exceeded its limit, it may grow by only half of what
 * snapshots store. Each snapshot is then half as large as the one before, and the WAL restarts before
 * it has doubled, apart from the writes that were under way.
 *
 * A leader delays new writes, and every node the applying of entries of other leaders. Nothing waits
 * for a snapshot that cannot proceed. A follower that falls far behind in this way stops accepting
 * entries, or its log would grow instead. */
#include "node_int.h"

enum { PROGRESS_SHARE = 4 }; /* half, and a snapshot writes each page twice */

static uint64_t node_limit(const struct node *n)
{
    const uint64_t configured = 2 * n->config.db.wal_limit_bytes;

    return configured > n->config.limits.wal_bytes ? configured : n->config.limits.wal_bytes;
}

uint64_t wal_pace_limit(const struct database *d)
{
    const uint64_t own = atomic_load(&d->space.working_bytes);
    const uint64_t of_node = min_u64(node_limit(d->node), apply_memory_wal_max(d->node));

    return own && own < of_node ? own : of_node;
}

/* Returns true if waiting helps. In memory, only a snapshot that reads the WAL keeps it from
 * restarting. */
static bool snapshots_proceed(const struct database *d)
{
    const struct snapshot_take *take = &d->snapshot.take;

    if (!d->live)
        return take->step == SNAPSHOT_WRITE;
    if (take->obstacle.text[0])
        return false;
    if (take->step == SNAPSHOT_IDLE)
        return database_access_allows(d, USE_SNAPSHOT) && take->index <= d->snapshot.stored.index;
    return take->step != SNAPSHOT_WAIT_READERS || take->blocked_ns == 0;
}

void wal_pace_update(struct database *d)
{
    struct wal_pace *p = &d->snapshot.wal_pace;
    const uint64_t bytes = d->apply.state.wal_used_bytes;

    if (bytes <= wal_pace_limit(d) || !snapshots_proceed(d))
        p->start_bytes = 0;
    /* Pacing begins, or begins again because the WAL has restarted. */
    else if (p->start_bytes == 0 || bytes < p->last_bytes)
        p->start_bytes = p->allowed_bytes = bytes;
    if (bytes > p->last_bytes + p->growth_bytes)
        p->growth_bytes = bytes - p->last_bytes;
    p->last_bytes = bytes;
    const bool was_full = d->write.wal_is_full;
    d->write.wal_is_full = wal_pace_is_exceeded(d) && d->snapshot.take.step != SNAPSHOT_IDLE;
    PROBE(WAL_DELAYS_WRITES, d->write.wal_is_full);
    if (was_full && !d->write.wal_is_full && d->phase == NODE_OPEN) {
        log_apply_start_next(d);
        request_write_resume(d);
    }
}

void wal_pace_on_progress(struct database *d, uint64_t bytes)
{
    struct wal_pace *p = &d->snapshot.wal_pace;

    ASSERT(p->start_bytes <= p->allowed_bytes);
    p->allowed_bytes += bytes / PROGRESS_SHARE;
    if (p->allowed_bytes > 2 * p->start_bytes) /* a snapshot also has pages of other files */
        p->allowed_bytes = 2 * p->start_bytes;
}

bool wal_pace_is_exceeded(const struct database *d)
{
    const struct wal_pace *p = &d->snapshot.wal_pace;

    return p->start_bytes && d->apply.state.wal_used_bytes > p->allowed_bytes &&
           snapshots_proceed(d);
}

/* The size of the entries is estimated by the average. A node that cannot apply any still stores them,
 * because a quorum may need it. */
bool wal_pace_refuses_entries(const struct database *d)
{
    const struct log_store_stat *s = &d->node->replication.log.stat;
    const uint64_t waiting =
        d->node->route.target - d->node->routed_index + (d->slot->end - d->slot->first);

    if (d->applied_index + 1 >= d->node->replication.cache.first ||
        d->node->view.role != RAFT_FOLLOWER || !database_access_allows(d, USE_WRITER) ||
        d->apply.obstacle.text[0])
        return false;
    const uint64_t average_bytes = s->disk_bytes / (s->last_index - s->first_index + 2);
    return waiting * average_bytes > node_limit(d->node);
}
