/* snapshot_policy.c — decides when to take a snapshot. It checks at intervals after entries were
 * applied, so an idle node does nothing. Reasons are: the number of entries since the last
 * snapshot, the number of changed bytes, little disk space, a recovery, and the shutdown of the
 * node. */
#include "node_int.h"

enum { RECLAIM_READERS_MS = 1000, RECLAIM_RETRY_MS = 5000, FAILURE_PAUSE_MS = 1000 };

static bool has_just_failed(const struct node *n)
{
    const uint64_t failed_ns = n->snapshot.take.failed_ns;

    return failed_ns && env_now_ns(n->env) - failed_ns < FAILURE_PAUSE_MS * ENV_MS_NS;
}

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

    return (n->request.apply.state.load_dropped && !given_up) ||
           (waiting > before && waiting - before >= n->config.limits.load_bytes_since_snapshot);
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
    ASSERT(p->late_receiver != n->id);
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

static void check_now(struct node *n)
{
    if (!may_begin(n))
        return;
    if (n->snapshot.policy.wanted && has_just_failed(n)) { /* it stays due without new entries */
        env_timer_arm(&n->snapshot.policy.timer, FAILURE_PAUSE_MS * ENV_MS_NS);
        return;
    }
    bool due = n->snapshot.policy.wanted || wal_pace_is_exceeded(n) || due_by_load(n) ||
               ((due_by_bytes(n) || due_by_entries(n)) && !waits_for_receiver(n));
    if (!due)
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
    const bool soon_full = n->live && n->snapshot.take.index <= n->snapshot.stored.index &&
                           !n->snapshot.policy.late_receiver && due_by_bytes(n) &&
                           n->request.apply.state.bytes_since_snapshot > wal_pace_limit(n) / 2;
    if (interval_ms == 0 || soon_full || wal_pace_is_exceeded(n) || n->snapshot.policy.wanted ||
        due_by_load(n))
        check_now(n);
    else if (!env_timer_armed(timer))
        env_timer_arm(timer, (interval_ms + env_random_u64(n->env) % interval_ms) * ENV_MS_NS);
}

static bool due_by_space(const struct node *n)
{
    const struct disk_reserve *s = &n->request.space;
    const struct db_state *db = &n->request.apply.state;

    return db->complete_index > n->snapshot.stored.index &&
           (n->replication.log.full || n->request.apply.obstacle.text[0] ||
            db->bytes_since_snapshot >
                (s->low || s->reclaim == RECLAIM_RUNNING ? 0 : s->reserve_bytes / 4));
}

/* Returns true if writes would wait too long for a snapshot, or in vain. */
static bool is_hindered(const struct node *n, uint64_t now_ns)
{
    const struct snapshot_take *take = &n->snapshot.take;

    if (has_just_failed(n)) /* the next attempt may be running already */
        return true;
    if (take->step == SNAPSHOT_IDLE)
        return take->result == SNAPSHOT_FAILED && n->snapshot.policy.running_ns &&
               now_ns - n->snapshot.policy.running_ns < RECLAIM_RETRY_MS * ENV_MS_NS;
    return snapshot_take_stalled(n) || (take->step == SNAPSHOT_WAIT_READERS && take->blocked_ns &&
                                        now_ns - take->blocked_ns > RECLAIM_READERS_MS * ENV_MS_NS);
}

void snapshot_policy_reclaim(struct node *n)
{
    struct disk_reserve *s = &n->request.space;
    const struct log_writer *log = &n->replication.log;
    bool running = n->snapshot.take.step != SNAPSHOT_IDLE;

    if (s->reclaim != RECLAIM_RUNNING && (s->reclaim != RECLAIM_IDLE || !disk_reserve_is_near(n)))
        return;
    uint64_t now_ns = env_now_ns(n->env);
    bool hindered = is_hindered(n, now_ns);
    bool shortens = n->snapshot.wal_truncate.active || (log->compact_pending && !log->full) ||
                    (log->busy && log->run_compact);
    if (running)
        n->snapshot.policy.running_ns = now_ns;
    if (!hindered && due_by_space(n) && (running || may_begin(n))) {
        s->reclaim = RECLAIM_RUNNING;
        n->snapshot.policy.running_ns = now_ns;
        snapshot_take_request(n);
    } else if (s->reclaim == RECLAIM_RUNNING && (hindered || !(running || shortens))) {
        s->reclaim = RECLAIM_ENDED;
    }
}

bool snapshot_policy_final(struct node *n, void (*done)(void *ctx, int rc, const char *why),
                           void *ctx)
{
    ASSERT(!n->snapshot.take.final);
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
