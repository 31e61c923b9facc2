/* speed.c — completes the report of this node at intervals, and sends it to the other members. */
#include "speed_module_int.h"

static enum wire_candidacy candidacy(const struct node *n)
{
    if (n->speed->declines || log_writer_is_full(n) || n->view.hard.missing_index ||
        !n->events->is_ready(n))
        return WIRE_CANNOT_LEAD;
    if (disk_reserve_is_short(n) || n->events->current_index(n) < n->speed->expected_index ||
        (n->speed->placement.was_slow && leader_placement_rests(n)))
        return WIRE_LEADS_IF_NEEDED;
    if (database_watch_has_damage(n) || n->events->applied_index(n) < n->speed->expected_index)
        return WIRE_LEADS_WITH_DELAY;
    return WIRE_CAN_LEAD;
}

static void report_complete(struct node *n)
{
    struct wire_speed *own = &n->speed->report;
    const struct wire_speed *leader = node_speed(n, n->view.leader);

    own->term = n->view.hard.term;
    own->commit_index = n->view.commit_index;
    own->candidacy = candidacy(n);
    const bool may_claim = own->candidacy == WIRE_CAN_LEAD && !leader_placement_rests(n);
    own->configured_priority = n->config.replication.priority;
    own->priority = may_claim || n->view.role == RAFT_LEADER ? own->configured_priority : 0;
    /* If the leader's links are slow, all followers are behind, and one of them must replace it. */
    const bool can_keep_up = leader && leader->quorum_link_ms < NODE_SLOW_LINK_MS;
    n->speed->expected_index = can_keep_up ? leader->commit_index : n->view.commit_index;
}

/* The length varies, so that the timer does not fall into step with the periods of a CPU quota. */
static void interval_begin(struct node *n)
{
    const uint64_t mean_ns = SPEED_INTERVAL_MS * ENV_MS_NS, spread_ns = mean_ns / 5;

    n->speed->due_ns =
        env_now_ns(n->env) + mean_ns - spread_ns / 2 + env_random_u64(n->env) % spread_ns;
    env_timer_arm_at(&n->speed->timer, n->speed->due_ns);
}

static void interval_ended(struct env_timer *timer)
{
    struct node *n = timer->ctx;
    const uint64_t now_ns = env_now_ns(n->env);
    const uint64_t late_ns = now_ns - min_u64(now_ns, n->speed->due_ns);

    interval_begin(n);
    if (n->phase != NODE_OPEN || !node_conf(n))
        return;
    speed_machine_end_interval(n, late_ns);
    speed_links_end_interval(n);
    report_complete(n);
    speed_links_send(n);
    leader_placement_check(n);
}

void speed_tick(struct node *n)
{
    /* If the whole process was paused, the end of the interval must record that first. */
    if (n->view.role != RAFT_LEADER || env_now_ns(n->env) >= n->speed->due_ns)
        return;
    speed_machine_report_disk(n);
    leader_placement_check(n);
}

void speed_start(struct node *n)
{
    n->speed->machine.totals = env_meter_totals(n->env);
    n->speed->machine.totals_ns = env_now_ns(n->env);
    env_timer_init(&n->speed->timer, n->env, interval_ended, n);
    interval_begin(n);
}

void speed_stop(struct node *n)
{
    env_timer_disarm(&n->speed->timer);
}

void node_decline_leadership(struct node *n)
{
    n->speed->declines = true;
    n->speed->report.candidacy = WIRE_CANNOT_LEAD;
}

static void init(struct node *n, void *memory)
{
    n->speed = memory;
    n->speed->node = n;
}

const struct node_part speed_node_part = {.bytes = sizeof(struct speed_module), .init = init};
