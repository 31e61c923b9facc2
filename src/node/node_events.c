/* node_events.c — the reactions to events of the modules in the subfolders. A module never calls a
 * higher one by name; this file connects them. The order of the calls is part of the behaviour. */
#include "node_health_int.h"

static void log_leader(const struct node *n)
{
    const struct wire_member *m = node_member(n, n->view.leader);

    if (n->view.leader == 0)
        env_log(n->env, "store", "Leader is now unknown");
    else if (m && m->id != n->id)
        env_log(n->env, "store", "node %s at %s is now Leader", m->name, m->addr);
}

static void writes_resume(struct node *n)
{
    EACH_DATABASE (n, d)
        request_write_resume(d);
}

static void view_updated(struct node *n, const struct raft_driver_previous *was,
                         const struct raft_out *out)
{
    bool was_leader = was->role == RAFT_LEADER;

    if (was_leader && n->view.role != RAFT_LEADER) {
        write_module_on_step_down(n);
        member_change_on_step_down(n);
        leader_placement_on_step_down(n);
        if (was->term == n->view.hard.term && n->view.am_voter)
            speed_links_announce_step_down(n);
    }
    request_retry_on_view_updated(n, was->leader, was->term);
    concurrent_on_view_updated(n, was->term);
    leader_transfer_progress(n);
    if (out->role_changed) {
        read_index_on_leader_changed(n);
        request_retry_now(n);
        writes_resume(n);
    }
    if (n->view.role == RAFT_LEADER && !was_leader) {
        env_log(n->env, "store", "this node (ID=%s, addr=%s) is now Leader", n->name, n->raft_addr);
        lease_request_on_elected(n);
        EACH_DATABASE (n, d)
            if (d->phase == NODE_OPEN)
                repair_on_elected(d);
    }
    if (n->view.conf_committed)
        peer_rpc_on_conf_committed(n);
    member_reap_check_own_removal(n);
    cluster_conflict_stepped(n);
    if (out->diverged)
        succession_on_divergence(n);
    if (was_leader != (n->view.role == RAFT_LEADER) || was->conf_index != n->view.conf_index)
        EACH_DATABASE (n, d)
            node_capture_update(d);
    if (disk_reserve_has_member_wait(n))
        writes_resume(n);
    if (n->view.leader != was->leader) {
        log_leader(n);
        cluster_conflict_leader_changed(n);
        member_advice_check(n);
    }
    if (n->view.leader != was->leader || n->view.hard.term != was->term)
        change_watch_report_leader(n);
}

/* Without that, no successor could commit its first entry, and linearizable reads would stop too. */
static bool others_are_quorum(const struct node *n)
{
    uint32_t voters = n->view.am_voter, replying = 0;

    for (uint32_t i = 0; i < n->view.peer_count; i++) {
        const struct raft_peer_view *p = &n->view.peers[i];
        voters += p->voter;
        replying += p->voter && p->last_reply_ms != 0 &&
                    node_now_ms(n) - p->last_reply_ms < n->config.heartbeat_timeout_ms;
    }
    return replying > voters / 2;
}

/* Transfers leadership if the disk has no space for the log. */
static void watch_log(struct node *n)
{
    if (n->view.role != RAFT_LEADER || !log_writer_is_full(n) || n->view.transferring)
        return;
    if (others_are_quorum(n) &&
        raft_driver_step(n, &(struct raft_in){.kind = RAFT_IN_TRANSFER}) == 0)
        env_warn(n->env, "store", "transferring leadership: the log's disk is full");
}

static void tick(struct node *n)
{
    speed_tick(n);
    watch_log(n);
    database_watch_tick(n);
    concurrent_tick(n);
    member_change_raise_old_version(n);
    member_change_progress(n);
    member_change_resume(n);
    member_reap_check(n);
    cluster_conflict_check(n);
    member_lag_check(n);
    catch_up_tick(n);
    member_advice_check(n);
    member_copy_check(n);
    cluster_conflict_probe_old_address(n);
    database_memory_check(n);
    migration_check(n);
}

/* A job of a lane has ended: these two count what it has changed, and start what may follow. Whoever
 * waits for the users of a database is woken by its gate. */
static void job_ended(struct node *n)
{
    snapshot_policy_reclaim(n);
    disk_reserve_check(n);
    if (log_route_is_paused(n) && n->phase == NODE_OPEN)
        env_turn_schedule(&n->turn);
    node_stop_progress(n);
}

static void database_job_ended(struct database *d)
{
    snapshot_tasks_on_job_ended(d);
    catalog_save_note(d);
    disk_reserve_count(d);
    wal_pace_update(d);
    request_write_resume(d);
    snapshot_policy_check(d);
    job_ended(d->node);
}

static void repaired(struct database *d)
{
    if (!repair_is_active(d))
        return;
    repair_finish(d);
    page_repair_check(d);
    database_watch_check(d->node);
}

static void space_checked(struct node *n)
{
    log_compact_for_space(n);
    EACH_DATABASE (n, d) {
        log_apply_start_next(d);
        request_write_resume(d);
    }
    if (disk_reserve_is_near(n))
        database_pool_wake(n);
}

static bool holders_need_leader(const struct node *n)
{
    EACH_DATABASE (n, d)
        if (writer_holder_needs_leader(d))
            return true;
    return false;
}

const struct node_events node_events_table = {
    .job_ended = job_ended,
    .database_job_ended = database_job_ended,
    .databases_changed = database_pool_wake,
    .appended = write_module_on_appended,
    .committed = log_route_on_committed,
    .view_updated = view_updated,
    .read_confirmed = read_index_on_confirmed,
    .snapshot_offered = catalog_fetch_on_offer,
    .step_ended = log_route_start_next,
    .tick = tick,
    .log_reset = catalog_fetch_on_log_reset,
    .dispatch = request_route_dispatch,
    .space_checked = space_checked,
    .captured = node_capture_update,
    .needs_main_file = main_file_replace_begin,
    .damaged = repair_on_damaged_database,
    .repaired = repaired,
    .database_disk_bytes = node_database_disk_bytes,
    .applied_index = database_applied_index,
    .current_index = node_health_current_index,
    .is_impaired = node_health_is_impaired,
    .replies_late = speed_links_replies_late,
    .reads_slowly = speed_machine_reads_slowly,
    .is_ready = node_is_ready,
    .holders_need_leader = holders_need_leader,
    .transfer_ended = writes_resume,
    .leader_index_timed_out = read_index_on_timeout,
    .write_timed_out = write_wait_on_timeout,
    .writer_is_idle = writer_is_idle,
    .writes_are_lost = writer_has_lost_batch,
    .is_first_write = writer_runs_first,
    .prepare_fork = migration_journal_prepare_fork,
};
