/* snapshot_policy.c — decides when to take a snapshot. It checks at intervals after entries were
 * applied, so an idle node does nothing. Reasons are: the number of entries since the last
 * snapshot, the number of changed bytes, a recovery, and the shutdown of the node. */
#include "node_int.h"

/* After a failed snapshot only newer entries count. Otherwise a full disk would cause an attempt at
 * every check. */
static bool due_by_entries(const struct node *n)
{
    uint64_t since = n->snapshot.take.index > n->snapshot.stored.index ? n->snapshot.take.index
                                                                       : n->snapshot.stored.index;

    return n->request.apply.state.complete_index > since &&
           n->request.apply.state.complete_index - since >= n->config.snapshot.entries;
}

static bool due_by_bytes(const struct node *n)
{
    bool given_up = n->snapshot.take.index > n->snapshot.stored.index;
    uint64_t before = given_up ? n->snapshot.policy.started_bytes : 0;
    uint64_t waiting = n->request.apply.state.bytes_since_snapshot;

    return n->config.snapshot.wal_bytes && waiting > before &&
           waiting - before >= n->config.snapshot.wal_bytes;
}

/* Chunks of a load are stored both in the log and next to the database until a snapshot contains
 * them. */
static bool due_by_load(const struct node *n)
{
    bool given_up = n->snapshot.take.index > n->snapshot.stored.index;
    uint64_t before = given_up ? n->snapshot.policy.started_load_bytes : 0;
    uint64_t waiting = n->request.apply.state.load_bytes_since_snapshot;

    return waiting > before && waiting - before >= n->config.limits.load_bytes_since_snapshot;
}

static bool may_begin(const struct node *n)
{
    return snapshot_take_possible(n) &&
           n->request.apply.state.complete_index > n->snapshot.stored.index;
}

/* Each snapshot changes pages that a transfer must send again, and deletes entries that its
 * receiver needs next. A member that this keeps from catching up gets a limited time without
 * snapshots, if the disk has room for the longer log. */
static bool waits_for_receiver(struct node *n)
{
    struct snapshot_policy *p = &n->snapshot.policy;

    if (p->late_receiver == 0)
        return false;
    raft_view_get(n->replication.raft, &n->view);
    if (!snapshot_send_is_active(n, p->late_receiver) &&
        !member_is_catching_up(n, p->late_receiver, n->snapshot.stored.index)) {
        p->late_receiver = 0;
        return false;
    }
    uint64_t log_bytes = n->replication.log.stat.disk_bytes;
    uint64_t bytes_max = n->config.limits.snapshot_postponed_bytes;
    const struct disk_reserve *space = &n->request.space;
    if (space->reserve_bytes && space->free_bytes < space->reserve_bytes + bytes_max)
        return false;
    if (p->log_bytes_max == 0)
        p->log_bytes_max = log_bytes + bytes_max;
    return log_bytes < p->log_bytes_max && n->request.apply.state.bytes_since_snapshot < bytes_max;
}

static bool is_due(struct node *n)
{
    return n->snapshot.policy.wanted || due_by_load(n) ||
           ((due_by_bytes(n) || due_by_entries(n)) && !waits_for_receiver(n));
}

static void check_now(struct node *n)
{
    if (!may_begin(n) || !is_due(n))
        return;
    n->snapshot.policy.log_bytes_max = 0;
    n->counters.snapshots_wal += due_by_bytes(n);
    n->snapshot.policy.started_bytes = n->request.apply.state.bytes_since_snapshot;
    n->snapshot.policy.started_load_bytes = n->request.apply.state.load_bytes_since_snapshot;
    snapshot_take_begin(n);
}

static void check_fired(struct env_timer *t)
{
    check_now(t->ctx);
}

void snapshot_policy_check(struct node *n)
{
    struct env_timer *timer = &n->snapshot.policy.timer;
    uint64_t interval_ms = n->config.snapshot.interval_ms;

    snapshot_take_resume(n);
    if (!may_begin(n))
        return;
    if (interval_ms == 0 || n->snapshot.policy.wanted || due_by_load(n))
        check_now(n);
    else if (!env_timer_armed(timer))
        env_timer_arm(timer, (interval_ms + env_random_u64(n->env) % interval_ms) * ENV_MS_NS);
}

bool snapshot_policy_final(struct node *n, void (*done)(void *ctx, int rc, const char *why),
                           void *ctx)
{
    n->snapshot.take.final = true;
    return n->request.apply.state.bytes_since_snapshot > 0 &&
           n->snapshot.replace.step == REPLACE_IDLE &&
           node_snapshot(n, n->config.snapshot.trailing, done, ctx) == 0;
}

void snapshot_policy_stop(struct node *n)
{
    env_timer_disarm(&n->snapshot.policy.timer);
}

void snapshot_policy_init(struct node *n)
{
    env_timer_init(&n->snapshot.policy.timer, n->env, check_fired, n);
}
