/* node_stop.c — stops a node in a fixed order.
 *
 *   transfer leadership ─► answer forwarded requests ─► last export ─► snapshots, catalog (each for a limited time)
 *   ─► fail pending requests
 *   ─► peers get BYE and the connections close ─► jobs of all lanes end
 *   ─► `default` and the log are closed in their lanes ─► stopped() */
#include "node_root_int.h"

#include <rq/node/leader.h>
#include <rq/util/machine.h>

enum { STOP_SNAPSHOT_MS = 20 * 1000, SUCCESSOR_MS = 5000, POLL_MS = 5 };

static const struct machine_state stop_states[] = {
    [STOP_NONE] = {"none", TO(STOP_HANDING_OVER)},
    [STOP_HANDING_OVER] = {"handing_over", TO(STOP_EXPORTING) | TO(STOP_SAVING)},
    [STOP_EXPORTING] = {"exporting", TO(STOP_EXPORTED)},
    [STOP_EXPORTED] = {"exported", TO(STOP_SAVING)},
    [STOP_SAVING] = {"saving", TO(STOP_SAVED) | TO(STOP_DISCONNECTING)},
    [STOP_SAVED] = {"saved", TO(STOP_DISCONNECTING)},
    [STOP_DISCONNECTING] = {"disconnecting", TO(STOP_DRAINING)},
    [STOP_DRAINING] = {"draining", TO(STOP_CLOSING)},
    [STOP_CLOSING] = {"closing", 0},
};
static const struct machine stop_machine = MACHINE("node stop", stop_states);

static void step_set(struct node *n, enum stop_step to)
{
    machine_check(&stop_machine, n->stop->step, to);
    ASSERT(to < STOP_DISCONNECTING ||
           (n->phase == NODE_STOPPING && !env_timer_armed(&n->stop->timer)));
    n->stop->step = to;
}

static bool lanes_idle(const struct node *n)
{
    if (n->start->busy || replication_module_has_jobs(n) || membership_module_has_jobs(n) ||
        disk_reserve_is_checking(n) || log_route_is_reading(n) || snapshot_module_has_jobs(n))
        return false;
    if (node_load_is_running(n) || n->migration || speed_machine_is_probing(n))
        return false;
    return !database_pool_is_busy(n) && !database_has_jobs(n->default_db);
}

static void close_log_run(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, stop.job)->node;

    ASSERT(!n->default_db->db);
    replication_log_close(n);
    env_lock_release(n->locks.path);
    n->locks.path = NULL;
    env_lock_release(n->locks.directory);
    n->locks.directory = NULL;
}

static void close_log_done(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, stop.job)->node;

    ASSERT(n->phase == NODE_STOPPING);
    ASSERT(!n->locks.directory);
    n->phase = NODE_STOPPED;
    n->stop->done(n->stop->ctx);
}

static void close_db_run(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, stop.job)->node;

    database_close_files(n->default_db);
}

static void close_db_done(struct env_job *job)
{
    struct node *n = &LIST_ENTRY(job, struct node_root, stop.job)->node;

    n->stop->job.run = close_log_run;
    n->stop->job.done = close_log_done;
    env_job_submit(n->env, ENV_LANE_LOG, &n->stop->job);
}

/* The next start would not continue a compaction before its first snapshot. But a leader no longer
 * accepts writes now, and would keep the other voters from electing a successor. */
static bool awaits_compaction(const struct node *n)
{
    if (n->phase != NODE_OPEN || n->stop->skips_waits || !log_writer_is_compacting(n))
        return false;
    return n->view.role != RAFT_LEADER || conf_quorum(node_conf(n)) == 1;
}

void node_stop_progress(struct node *n)
{
    if (n->stop->step == STOP_SAVING && !catalog_save_is_pending(n) && !awaits_compaction(n)) {
        step_set(n, STOP_SAVED);
        env_timer_arm(&n->stop->timer, 0);
    }
    if (n->stop->step != STOP_DRAINING || !lanes_idle(n))
        return;
    step_set(n, STOP_CLOSING);
    log_writer_stop(n);
    read_long_close(n);
    cpu_share_stop(n);
    n->stop->job.run = close_db_run;
    n->stop->job.done = close_db_done;
    env_job_submit(n->env, ENV_LANE_APPLY, &n->stop->job);
}

static void peers_stopped(void *ctx)
{
    struct node *n = ctx;

    step_set(n, STOP_DRAINING);
    node_stop_progress(n);
}

static void stop_now(struct node *n)
{
    n->phase = NODE_STOPPING;
    env_timer_disarm(&n->stop->timer);
    step_set(n, STOP_DISCONNECTING);
    raft_driver_stop(n);
    member_change_stop(n);
    leader_transfer_cancel(n);
    node_load_stop(n);
    migration_stop(n);
    database_pool_stop(n);
    node_health_stop(n);
    cluster_conflict_stop(n);
    succession_stop(n);
    member_clock_stop(n);
    speed_stop(n);
    forwarded_request_cancel_all(n);
    address_check_cancel_all(n);
    member_change_on_step_down(n);
    bootstrap_cancel(n);
    forwarded_http_cancel_all(n);
    peer_rpc_cancel_all(n);
    request_module_stop(n);
    read_module_stop(n);
    request_forward_cancel_all(n);
    write_module_stop(n);
    request_retry_cancel_all(n);
    env_turn_cancel(&n->turn);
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
    if (n->stop->export.end)
        n->stop->export.end(n->stop->export.ctx);
    env_timer_init(&n->stop->timer, n->env, stop_timer_fired, n);
    env_timer_arm(&n->stop->timer, STOP_SNAPSHOT_MS * ENV_MS_NS);
    EACH_DATABASE (n, d) {
        writer_stop(d); /* a snapshot would wait behind a running write */
        snapshot_take_hurry(d);
    }
    if (n->phase == NODE_OPEN)
        catalog_save_demand(n, n->routed_index);
    step_set(n, STOP_SAVING);
    node_stop_progress(n);
}

/* A former leader stays until the others know its successor. Its vote may be needed, and a write that
 * they forward to a closing connection would have an unknown outcome. */
static bool others_need_node(struct node *n)
{
    const uint64_t now_ns = env_now_ns(n->env);

    if (leader_transfer_is_active(n) || node_awaits_successor(n))
        n->stop->quiet_ns = now_ns + n->config.heartbeat_timeout_ms * ENV_MS_NS / 20;
    if (n->view.role == RAFT_LEADER) {
        n->stop->follows_ns = now_ns;
        return leader_transfer_is_active(n);
    }
    if (n->stop->skips_waits)
        return false;
    const uint64_t waited_ms = (now_ns - n->stop->follows_ns) / ENV_MS_NS;
    if (dispatch_module_serves_others(n))
        return waited_ms < max_u64(SUCCESSOR_MS, n->config.shutdown_timeout_ms);
    return now_ns < n->stop->quiet_ns && waited_ms < SUCCESSOR_MS;
}

static void last_export_ended(struct env_timer *t)
{
    struct node *n = t->ctx;

    step_set(n, STOP_EXPORTED);
    node_export_last_cancel(n);
    stop_snapshot(n);
}

/* Returns true if last_export_ended will follow. A leader that could not hand over is paused, because it
 * would go on acknowledging writes, or else keep the others from electing a successor. */
static bool last_export_begin(struct node *n)
{
    if (!n->stop->export.begin || n->stop->skips_waits || n->phase != NODE_OPEN ||
        !node_export_last_begin(n))
        return false;
    if (n->view.role == RAFT_LEADER)
        raft_driver_pause(n);
    if (!n->stop->export.begin(n->stop->export.ctx)) {
        node_export_last_cancel(n);
        return false;
    }
    step_set(n, STOP_EXPORTING);
    env_timer_init(&n->stop->timer, n->env, last_export_ended, n);
    env_timer_arm(&n->stop->timer, n->config.shutdown_timeout_ms * ENV_MS_NS);
    return true;
}

static void stop_when_unused(struct env_timer *t)
{
    struct node *n = t->ctx;

    if (n->stop->skips_waits)
        leader_transfer_skip_wait(n);
    if (n->phase == NODE_OPEN && others_need_node(n))
        env_timer_arm(t, POLL_MS * ENV_MS_NS);
    else if (!last_export_begin(n))
        stop_snapshot(n);
}

void node_export_last_offer(struct node *n, struct node_last_export last)
{
    ASSERT(n->stop->step == STOP_NONE);
    n->stop->export = last;
}

void node_export_last_end(struct node *n)
{
    if (n->stop->step == STOP_EXPORTING)
        env_timer_arm(&n->stop->timer, 0);
}

void node_stop_skip_waits(struct node *n)
{
    n->stop->skips_waits = true;
    leader_transfer_skip_wait(n);
    node_export_last_end(n);
}

void node_stop(struct node *n, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(n->phase == NODE_OPENING || n->phase == NODE_OPEN);
    step_set(n, STOP_HANDING_OVER);
    node_decline_leadership(n);
    n->stop->done = stopped;
    n->stop->ctx = ctx;
    n->stop->follows_ns = env_now_ns(n->env);
    env_timer_init(&n->stop->timer, n->env, stop_when_unused, n);
    if (n->phase == NODE_OPEN && !n->config.no_shutdown_transfer)
        (void)!node_transfer(n, slice_of(NULL, 0), NULL, NULL); /* fails on a follower */
    /* open_ended() continues when the jobs of the start have ended. */
    if (n->phase == NODE_OPENING)
        n->phase = NODE_STOPPING;
    env_timer_arm(&n->stop->timer, 0);
}
