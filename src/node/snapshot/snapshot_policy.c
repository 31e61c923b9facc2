/* snapshot_policy.c — decides when to take a snapshot. It checks at intervals after entries were
 * applied, so an idle node does nothing. Reasons are: the number of entries since the last
 * snapshot, the number of changed bytes, a database that has shrunk, and little disk space. catalog_save.c has those that concern
 * all databases.
 *
 * A large snapshot is postponed while writes continue, because they would change most of its pages
 * again (internals/storage.md, "Versions of pages"). */
#include "snapshot_taking_int.h"

enum { RECLAIM_READERS_MS = 1000, RECLAIM_RETRY_MS = 5000, FAILURE_PAUSE_MS = 1000 };
enum { EXPORT_POLL_MS = 20, SURPLUS_BYTES_MAX = 16 * 1024 * 1024 };

static bool has_just_failed(const struct database *d)
{
    const uint64_t failed_ns = d->snapshot->taking->take.failed_ns;

    return failed_ns && env_now_ns(d->env) - failed_ns < FAILURE_PAUSE_MS * ENV_MS_NS;
}

/* After a failed snapshot only newer entries count. Otherwise a full disk would cause an attempt at
 * every check. The entries belong to all open databases, so the threshold grows with their number. */
static bool due_by_entries(const struct database *d, uint64_t index)
{
    const struct snapshot_taking *s = d->snapshot->taking;
    const uint64_t since = max_u64(max_u64(s->take.index, d->stored.index), s->policy.opened_index);
    const uint64_t open_count = 1 + (uint64_t)d->node->databases.count;

    return d->slot->unsaved_index != 0 && index > since &&
           (index - since) / open_count >= d->node->config.snapshot.entries;
}

/* After a failed snapshot only newer bytes count, as in due_by_entries. */
static bool due_by_bytes(const struct database *d)
{
    bool given_up = d->snapshot->taking->take.index > d->stored.index;
    uint64_t before = given_up ? d->snapshot->taking->policy.started_bytes : 0;
    uint64_t waiting = d->state.bytes_since_snapshot;

    return d->node->config.snapshot.wal_bytes && waiting > before &&
           waiting - before >= d->node->config.snapshot.wal_bytes;
}

/* Chunks of a load are stored both in the log and next to the database until a snapshot contains
 * them. */
static bool due_by_load(const struct database *d)
{
    bool given_up = d->snapshot->taking->take.index > d->stored.index;
    uint64_t before = given_up ? d->snapshot->taking->policy.started_load_bytes : 0;
    uint64_t waiting = d->state.load_bytes_since_snapshot;

    return (d->state.load_dropped && !given_up) ||
           (waiting > before &&
            waiting - before >= d->node->config.limits.load_bytes_since_snapshot);
}

/* Only a snapshot truncates a live main file, and a VACUUM that leaves little writes little. */
static bool due_by_surplus(const struct database *d)
{
    const bool given_up = d->snapshot->taking->take.index > d->stored.index;
    const struct db_state *db = &d->state;

    return d->live && !given_up &&
           db->main_bytes > db->page_count * WIRE_PAGE_BYTES + SURPLUS_BYTES_MAX;
}

static bool may_begin(const struct database *d)
{
    return snapshot_take_possible(d) && d->state.complete_index > d->stored.index;
}

/* A backup that snapshots keep from ending gets a time without them: at first only while that costs
 * little, and then even if writes have to wait. That time is at most that of one local copy. */
static bool waits_for_export(struct database *d)
{
    const uint64_t rounds = node_export_rounds(d);

    if (rounds == 0)
        return false;
    const bool is_urgent =
        wal_pace_is_exceeded(d) || due_by_load(d) ||
        d->state.bytes_since_snapshot >= d->node->config.limits.snapshot_postponed_bytes;
    if (rounds == 1 && is_urgent)
        return false;
    env_timer_arm(&d->snapshot->taking->policy.timer, EXPORT_POLL_MS * ENV_MS_NS);
    return true;
}

/* Each snapshot changes pages that a transfer must send again, and deletes entries that its
 * receiver needs next. A member that this keeps from catching up gets a limited time without
 * snapshots, if the disk has room for the longer log. */
static bool waits_for_receiver(struct database *d)
{
    struct snapshot_policy *p = &d->snapshot->taking->policy;

    if (p->late_receiver == 0)
        return false;
    ASSERT(p->late_receiver != d->node->id);
    raft_driver_view_refresh(d->node);
    if (!snapshot_send_is_active(d, p->late_receiver) &&
        !member_is_catching_up(d->node, p->late_receiver, d->stored.index)) {
        p->late_receiver = 0;
        return false;
    }
    uint64_t log_bytes = log_writer_stat(d->node)->disk_bytes;
    uint64_t bytes_max = d->node->config.limits.snapshot_postponed_bytes;
    const struct disk_space space = disk_reserve_space(d->node);
    if (space.reserve_bytes && space.free_bytes < space.reserve_bytes + bytes_max)
        return false;
    if (p->log_bytes_max == 0)
        p->log_bytes_max = log_bytes + bytes_max;
    return log_bytes < p->log_bytes_max && d->state.bytes_since_snapshot < bytes_max;
}

/* Returns true if a postponed snapshot must begin now. The limits are shared by the open databases. */
static bool postponement_is_over(const struct database *d)
{
    const struct snapshot_postponement *p = &d->snapshot->taking->policy.postponed;
    const struct db_state *db = &d->state;
    const uint64_t open_count = 1 + (uint64_t)d->node->databases.count;

    return db->bytes_since_snapshot > p->bytes_max / open_count ||
           db->changed_bytes > d->node->config.limits.wal_bytes / 2 / open_count ||
           wal_pace_is_half_used(d) || env_now_ns(d->env) >= p->end_ns;
}

/* Returns a value between half of max and max, so that the nodes do not take their snapshots together. */
static uint64_t randomly_below(struct env *e, uint64_t max)
{
    return max - env_random_u64(e) % (max / 2 + 1);
}

static void check_schedule(struct database *d)
{
    const uint64_t interval_ms = d->node->config.snapshot.interval_ms;

    env_timer_arm(&d->snapshot->taking->policy.timer,
                  (interval_ms + env_random_u64(d->env) % interval_ms) * ENV_MS_NS);
}

/* Returns true if a snapshot that is due can wait for the next check: it is large, the writes continue,
 * and neither the WAL nor the work of a restart has reached its limit. */
static bool waits_for_writes(struct database *d)
{
    struct snapshot_postponement *p = &d->snapshot->taking->policy.postponed;
    const struct node_config *c = &d->node->config;
    const struct db_state *db = &d->state;

    if (!c->snapshot.postpones || c->snapshot.interval_ms == 0 ||
        db->changed_bytes <= c->db.wal_limit_bytes || db->bytes_since_snapshot == p->checked_bytes)
        return false;
    if (p->end_ns == 0) {
        p->end_ns = env_now_ns(d->env) + randomly_below(d->env, LIMIT_SNAPSHOT_AGE_MS * ENV_MS_NS);
        p->bytes_max = randomly_below(d->env, c->limits.replay_bytes);
    }
    if (postponement_is_over(d))
        return false;
    PROBE(SNAPSHOT_POSTPONED, true);
    p->checked_bytes = db->bytes_since_snapshot;
    check_schedule(d);
    return true;
}

static void check_now(struct database *d)
{
    if (!may_begin(d))
        return;
    bool due =
        wal_pace_is_exceeded(d) || due_by_load(d) ||
        ((due_by_bytes(d) || due_by_entries(d, d->state.complete_index) || due_by_surplus(d)) &&
         !waits_for_writes(d) && !waits_for_receiver(d));
    if (!due || waits_for_export(d))
        return;
    d->snapshot->taking->policy.log_bytes_max = 0;
    d->node->counters.snapshots_wal += due_by_bytes(d);
    d->snapshot->taking->policy.started_bytes = d->state.bytes_since_snapshot;
    d->snapshot->taking->policy.started_load_bytes = d->state.load_bytes_since_snapshot;
    snapshot_take_begin(d);
}

static void check_fired(struct env_timer *t)
{
    check_now(t->ctx);
}

void snapshot_policy_check(struct database *d)
{
    snapshot_take_resume(d);
    if (!may_begin(d))
        return;
    /* By the next interval the WAL may reach its limit, which delays writes. A failed snapshot and
     * a late receiver are reasons to wait nevertheless. */
    const bool is_near_limit = d->snapshot->taking->policy.postponed.end_ns
                                   ? postponement_is_over(d)
                                   : d->live && wal_pace_is_half_used(d);
    const bool cannot_wait = is_near_limit && d->snapshot->taking->take.index <= d->stored.index &&
                             !d->snapshot->taking->policy.late_receiver && due_by_bytes(d);
    if (d->node->config.snapshot.interval_ms == 0 || cannot_wait || wal_pace_is_exceeded(d) ||
        due_by_load(d))
        check_now(d);
    else if (!env_timer_armed(&d->snapshot->taking->policy.timer))
        check_schedule(d);
}

/* Returns true if a snapshot is worth taking for the disk space that it frees. Any amount is enough
 * once entries or writes lack space. */
static bool due_by_space(const struct database *d)
{
    const struct disk_space space = disk_reserve_space(d->node);
    const bool is_urgent = space.is_low || disk_reserve_reclaim_step(d->node) == RECLAIM_RUNNING;
    const struct db_state *db = &d->state;

    return db->complete_index > d->stored.index &&
           (log_writer_is_full(d->node) || d->obstacle.text[0] ||
            db->bytes_since_snapshot > (is_urgent ? 0 : space.reserve_bytes / 4));
}

/* Returns true if writes would wait too long for a snapshot, or in vain. */
static bool is_hindered(const struct database *d, uint64_t now_ns)
{
    const struct snapshot_take *take = &d->snapshot->taking->take;

    if (has_just_failed(d)) /* the next attempt may be running already */
        return true;
    if (take->step == SNAPSHOT_IDLE)
        return take->result == SNAPSHOT_FAILED && d->snapshot->taking->policy.running_ns &&
               now_ns - d->snapshot->taking->policy.running_ns < RECLAIM_RETRY_MS * ENV_MS_NS;
    return snapshot_take_stalled(d) || (take->step == SNAPSHOT_WAIT_READERS && take->blocked_ns &&
                                        now_ns - take->blocked_ns > RECLAIM_READERS_MS * ENV_MS_NS);
}

/* Takes a snapshot of the sole database if that frees space. Returns true while writes should wait. */
static bool sole_reclaim(struct database *d)
{
    const uint64_t now_ns = env_now_ns(d->env);
    const bool is_running = d->snapshot->taking->take.step != SNAPSHOT_IDLE;
    const bool hindered = is_hindered(d, now_ns);

    if (is_running)
        d->snapshot->taking->policy.running_ns = now_ns;
    if (hindered)
        return false;
    if (due_by_space(d) && (is_running || may_begin(d))) {
        disk_reserve_reclaim_begin(d->node);
        d->snapshot->taking->policy.running_ns = now_ns;
        snapshot_take_request(d);
        return true;
    }
    return is_running;
}

void snapshot_policy_reclaim(struct node *n)
{
    const enum reclaim_step step = disk_reserve_reclaim_step(n);

    if (step != RECLAIM_RUNNING && (step != RECLAIM_IDLE || !disk_reserve_is_near(n)))
        return;
    struct database *sole = node_sole_database(n);
    if (sole && sole_reclaim(sole))
        return;
    if (disk_reserve_reclaim_step(n) == RECLAIM_RUNNING && !catalog_save_reclaim(n) &&
        !log_writer_is_compacting(n)) {
        disk_reserve_reclaim_end(n);
        n->snapshot->catalog.reclaim_index = 0;
    }
}

void snapshot_policy_check_idle(struct database *d)
{
    if (database_slot_is_empty(d->slot) && !env_timer_armed(&d->snapshot->taking->policy.timer) &&
        may_begin(d) && due_by_entries(d, d->node->routed_index))
        log_route_skip(d); /* snapshot_policy_check follows */
}

void snapshot_policy_on_transfer(struct database *d, raft_id to)
{
    struct snapshot_policy *p = &d->snapshot->taking->policy;

    if (p->last_receiver == to) /* the last one may not have been enough */
        p->late_receiver = to;
    p->last_receiver = to;
}

void snapshot_policy_on_outrun(struct database *d, raft_id to)
{
    d->snapshot->taking->policy.late_receiver = to;
}

void snapshot_policy_start(struct database *d)
{
    d->snapshot->taking->policy.opened_index = d->node->routed_index;
}

void snapshot_policy_stop(struct database *d)
{
    env_timer_disarm(&d->snapshot->taking->policy.timer);
}

void snapshot_policy_init(struct database *d)
{
    d->snapshot->taking = mem_must_zalloc(sizeof(*d->snapshot->taking));
    env_timer_init(&d->snapshot->taking->policy.timer, d->env, check_fired, d);
    snapshot_take_init(d);
}

void snapshot_policy_fini(struct database *d)
{
    ASSERT(!d->snapshot->taking->take.pinned);
    mem_free(d->snapshot->taking);
}
