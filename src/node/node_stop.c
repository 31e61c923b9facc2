/* node_stop.c — stops a node in a fixed order.
 *
 *   transfer leadership ─► answer forwarded requests ─► last export ─► snapshots, catalog (each for a limited time)
 *   ─► fail pending requests
 *   ─► peers get BYE and the connections close ─► jobs of all lanes end
 *   ─► `default` and the log are closed in their lanes ─► stopped() */
#include "node_int.h"

#include <rq/node/leader.h>

enum { STOP_SNAPSHOT_MS = 20 * 1000, SUCCESSOR_MS = 5000, POLL_MS = 5 };

static bool lanes_idle(const struct node *n)
{
    if (n->start.busy || n->replication.log.busy || n->speed.machine.is_probing ||
        n->route.reader.busy || snapshot_module_has_jobs(n) || n->membership.adopt_id ||
        n->space.in_lane || n->loads.count || n->migration || n->membership.address_check_count)
        return false;
    if (n->membership.succession.busy || n->databases.search.state == SEARCH_RUNNING)
        return false;
    for (uint32_t i = 0; i < n->replication.link_count; i++)
        if (n->replication.links[i].load.busy)
            return false;
    return n->databases.count == 0 && !database_has_jobs(n->default_db);
}

static void close_log_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, stop.job);

    ASSERT(!n->default_db->db);
    ASSERT(!n->replication.log.busy);
    if (n->replication.log_store)
        log_store_close(n->replication.log_store);
    n->replication.log_store = NULL;
    env_lock_release(n->locks.path);
    n->locks.path = NULL;
    env_lock_release(n->locks.directory);
    n->locks.directory = NULL;
}

static void close_log_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, stop.job);

    ASSERT(n->phase == NODE_STOPPING);
    ASSERT(!n->locks.directory);
    n->phase = NODE_STOPPED;
    n->stop.done(n->stop.ctx);
}

static void close_db_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, stop.job);

    database_close_files(n->default_db);
}

static void close_db_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, stop.job);

    n->stop.job.run = close_log_run;
    n->stop.job.done = close_log_done;
    env_job_submit(n->env, ENV_LANE_LOG, &n->stop.job);
}

/* The next start would not continue a compaction before its first snapshot. But a leader no longer
 * accepts writes now, and would keep the other voters from electing a successor. */
static bool awaits_compaction(const struct node *n)
{
    if (n->phase != NODE_OPEN || n->stop.skips_waits || !log_writer_is_compacting(n))
        return false;
    return n->view.role != RAFT_LEADER || conf_quorum(node_conf(n)) == 1;
}

void node_stop_progress(struct node *n)
{
    if (n->stop.saving && !catalog_save_is_pending(n) && !awaits_compaction(n)) {
        n->stop.saving = false;
        env_timer_arm(&n->stop.timer, 0);
    }
    if (n->phase == NODE_STOPPING)
        EACH_DATABASE (n, d)
            database_pool_close_if_stopped(d);
    if (n->phase != NODE_STOPPING || !n->stop.peers_done || n->stop.closing || !lanes_idle(n))
        return;
    n->stop.closing = true;
    env_timer_disarm(&n->replication.log.retry);
    env_timer_disarm(&n->read.places.timer);
    env_timer_disarm(&n->cpu.timer);
    n->stop.job.run = close_db_run;
    n->stop.job.done = close_db_done;
    env_job_submit(n->env, ENV_LANE_APPLY, &n->stop.job);
}

static void peers_stopped(void *ctx)
{
    struct node *n = ctx;
    ASSERT(n->phase == NODE_STOPPING);
    ASSERT(!n->stop.peers_done);
    n->stop.peers_done = true;
    node_stop_progress(n);
}

static void stop_now(struct node *n)
{
    ASSERT(!n->stop.closing);
    n->phase = NODE_STOPPING;
    env_timer_disarm(&n->stop.timer);
    env_timer_disarm(&n->replication.tick);
    env_timer_disarm(&n->membership.change_timer);
    leader_transfer_cancel(n);
    n->stop.saving = false;
    node_load_stop(n);
    migration_stop(n);
    database_pool_stop(n);
    node_health_stop(n);
    cluster_conflict_stop(n);
    succession_stop(n);
    member_clock_stop(n);
    speed_stop(n);
    forwarded_request_cancel_all(n);
    env_timer_disarm(&n->request.retry_timer);
    env_timer_disarm(&n->request.stall.timer);
    address_check_cancel_all(n);
    member_change_on_step_down(n);
    bootstrap_cancel(n);
    request_pending_cancel_all(&n->forward.http.running);
    peer_rpc_cancel_all(n);
    request_pending_cancel_all(&n->request.submitted);
    request_pending_cancel_all(&n->read.confirming);
    read_long_stop(n);
    change_watch_check(n);
    EACH_DATABASE (n, d)
        request_pending_cancel_all(&d->cpu.read_queue);
    request_pending_cancel_all(&n->read.places.waiting);
    request_pending_cancel_all(&n->read.paused);
    request_pending_cancel_all(&n->forward.sent);
    request_pending_cancel_all(&n->read.index.unsent);
    request_pending_cancel_all(&n->read.index.sent);
    request_pending_cancel_all(&n->read.index.unrouted);
    request_pending_cancel_all(&n->write.changes);
    request_pending_cancel_all(&n->write.leases.waiting);
    concurrent_fini(n);
    hosts_forget(n);
    request_pending_cancel_all(&n->request.retrying);
    env_turn_cancel(&n->request.turn);
    peer_set_stop(n->peers, peers_stopped, n);
}

static void stop_timer_fired(struct env_timer *t)
{
    stop_now(t->ctx);
}

/* Takes snapshots, so that the next start has no entries to apply again. A slow disk delays the
 * shutdown by at most STOP_SNAPSHOT_MS. */
static void stop_snapshot(struct node *n)
{
    if (n->stop.export.end)
        n->stop.export.end(n->stop.export.ctx);
    env_timer_init(&n->stop.timer, n->env, stop_timer_fired, n);
    env_timer_arm(&n->stop.timer, STOP_SNAPSHOT_MS * ENV_MS_NS);
    EACH_DATABASE (n, d) {
        writer_stop(d); /* a snapshot would wait behind a running write */
        snapshot_take_hurry(d);
    }
    if (n->phase == NODE_OPEN)
        catalog_save_demand(n, n->routed_index);
    n->stop.saving = true;
    node_stop_progress(n);
}

/* A former leader stays until the others know its successor. Its vote may be needed, and a write that
 * they forward to a closing connection would have an unknown outcome. */
static bool others_need_node(struct node *n)
{
    const uint64_t now_ns = env_now_ns(n->env);

    if (leader_transfer_is_active(n) || node_awaits_successor(n))
        n->stop.quiet_ns = now_ns + n->config.heartbeat_timeout_ms * ENV_MS_NS / 20;
    if (n->view.role == RAFT_LEADER) {
        n->stop.follows_ns = now_ns;
        return leader_transfer_is_active(n);
    }
    if (n->stop.skips_waits)
        return false;
    const uint64_t waited_ms = (now_ns - n->stop.follows_ns) / ENV_MS_NS;
    const bool has_requests =
        !list_empty(&n->dispatch.forwarded_replies) || !list_empty(&n->dispatch.authorizing);
    if (has_requests)
        return waited_ms < max_u64(SUCCESSOR_MS, n->config.shutdown_timeout_ms);
    return now_ns < n->stop.quiet_ns && waited_ms < SUCCESSOR_MS;
}

static void last_export_ended(struct env_timer *t)
{
    struct node *n = t->ctx;

    n->stop.is_exporting = false;
    node_export_last_cancel(n);
    stop_snapshot(n);
}

/* Returns true if last_export_ended will follow. A leader that could not hand over is paused, because it
 * would go on acknowledging writes, or else keep the others from electing a successor. */
static bool last_export_begin(struct node *n)
{
    if (!n->stop.export.begin || n->stop.skips_waits || n->phase != NODE_OPEN ||
        !node_export_last_begin(n))
        return false;
    if (n->view.role == RAFT_LEADER)
        raft_driver_pause(n);
    if (!n->stop.export.begin(n->stop.export.ctx)) {
        node_export_last_cancel(n);
        return false;
    }
    n->stop.is_exporting = true;
    env_timer_init(&n->stop.timer, n->env, last_export_ended, n);
    env_timer_arm(&n->stop.timer, n->config.shutdown_timeout_ms * ENV_MS_NS);
    return true;
}

static void stop_when_unused(struct env_timer *t)
{
    struct node *n = t->ctx;

    if (n->stop.skips_waits)
        leader_transfer_skip_wait(n);
    if (n->phase == NODE_OPEN && others_need_node(n))
        env_timer_arm(t, POLL_MS * ENV_MS_NS);
    else if (!last_export_begin(n))
        stop_snapshot(n);
}

void node_export_last_offer(struct node *n, struct node_last_export last)
{
    ASSERT(!n->stop.done);
    n->stop.export = last;
}

void node_export_last_end(struct node *n)
{
    if (n->stop.is_exporting)
        env_timer_arm(&n->stop.timer, 0);
}

void node_stop_skip_waits(struct node *n)
{
    n->stop.skips_waits = true;
    leader_transfer_skip_wait(n);
    node_export_last_end(n);
}

void node_stop(struct node *n, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(n->phase == NODE_OPENING || n->phase == NODE_OPEN);
    ASSERT(!n->stop.done);
    node_decline_leadership(n);
    n->stop.done = stopped;
    n->stop.ctx = ctx;
    n->stop.follows_ns = env_now_ns(n->env);
    env_timer_init(&n->stop.timer, n->env, stop_when_unused, n);
    if (n->phase == NODE_OPEN && !n->config.no_shutdown_transfer)
        (void)!node_transfer(n, slice_of(NULL, 0), NULL, NULL); /* fails on a follower */
    /* open_ended() continues when the jobs of the start have ended. */
    if (n->phase == NODE_OPENING)
        n->phase = NODE_STOPPING;
    env_timer_arm(&n->stop.timer, 0);
}
