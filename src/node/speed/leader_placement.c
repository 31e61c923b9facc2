/* leader_placement.c — moves leadership to a faster member, or to one with a higher priority.
 *
 * All voters make the same choice from the same reports. The leader acts first, because a transfer
 * fails no write (thesis §3.10). Over a bad link it cannot complete one. So if it is still the leader
 * a little later, a faster follower starts an election. */
#include "speed_module_int.h"

enum {
    /* How long a reason must hold. If all members become slow, their reports show it meanwhile. */
    TRANSFER_AFTER_MS = 2 * SPEED_INTERVAL_MS,
    ELECTION_AFTER_MS = 5 * SPEED_INTERVAL_MS,
    PRIORITY_AFTER_MS = 5000,
    LONG_WRITE_MS = 1000,
    PAUSE_MIN_MS = 2000, /* between two attempts */
    PAUSE_MAX_MS = 60 * 1000,
    REST_MIN_MS = 15 * 1000,
    REST_MAX_MS = 16 * 60 * 1000,
};

static void field_get(const struct node *n, struct leader_field *f)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_speed *leader = node_speed(n, n->view.leader);

    *f = (struct leader_field){.quorum = conf_quorum(conf),
                               .stall_ms = n->config.heartbeat_timeout_ms};
    if (leader)
        f->leader = *leader;
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        const struct wire_speed *s = node_speed(n, m->id);
        if (m->voter && m->id != n->view.leader && s && s->term == n->view.hard.term)
            f->candidates[f->count++] = (struct leader_candidate){m->id, *s};
    }
}

/* A follower reads few pages, so its disk can look fast until it leads. If the successor is about as
 * slow as its predecessor, the disks are alike, and a further change would gain nothing. */
static void slow_files_compare(struct node *n, struct leader_field *f)
{
    struct slow_files *first = &n->speed->placement.slow_files;
    const uint32_t ms = f->leader.files.least_ms;

    if (ms < NODE_SLOW_DISK_MS || ms > f->stall_ms)
        return;
    if (node_now_ms(n) >= first->valid_until_ms || first->leader == n->view.leader) {
        *first = (struct slow_files){.leader = n->view.leader,
                                     .took_ms = ms,
                                     .valid_until_ms = node_now_ms(n) + REST_MIN_MS};
    } else if (ms / SPEED_FACTOR < first->took_ms) {
        f->leader.files.least_ms = 0;
        first->valid_until_ms = node_now_ms(n) + REST_MAX_MS;
    }
}

static void reason_describe(enum leader_reason reason, const struct wire_speed *leader,
                            const struct wire_speed *c, struct err_text *out)
{
    switch (reason) {
    case LEADER_SLOW_LOG:
        (void)err_set(out, 0, "the leader's disk needs at least %u ms to sync the log",
                      leader->log.least_ms);
        return;
    case LEADER_SLOW_FILES:
        (void)err_set(out, 0, "the leader's disk needs at least %u ms to read or write a page",
                      leader->files.least_ms);
        return;
    case LEADER_SLOW_CPU:
        (void)err_set(out, 0, "the leader gets only %u%% of a processor",
                      leader->cpu_permille / 10);
        return;
    case LEADER_SLOW_LINKS:
        (void)err_set(out, 0, "a round trip on the leader's links takes at least %u ms",
                      c->leader_link_ms);
        return;
    case LEADER_LOWER_PRIORITY:
        (void)err_set(out, 0, "it has -raft-priority %u, and this node %u", c->priority,
                      leader->priority);
        return;
    case LEADER_STAYS:
        break;
    }
    UNREACHABLE();
}

/* Returns for how long the reason has held. */
static uint64_t reason_note(struct node *n, enum leader_reason reason)
{
    struct leader_attempts *a = &n->speed->placement.attempts;

    if (a->term != n->view.hard.term)
        *a = (struct leader_attempts){.term = n->view.hard.term};
    if (a->reason != reason) {
        a->reason = reason;
        a->since_ms = node_now_ms(n);
    }
    return node_now_ms(n) - a->since_ms;
}

/* Writes wait during a transfer, so attempts that fail become rare. */
static bool attempt_begin(struct node *n)
{
    struct leader_attempts *a = &n->speed->placement.attempts;

    if (node_now_ms(n) < a->next_ms)
        return false;
    a->pause_ms = min_u64(a->pause_ms + a->pause_ms / 2 + PAUSE_MIN_MS, PAUSE_MAX_MS);
    a->next_ms = node_now_ms(n) + a->pause_ms;
    return true;
}

/* A priority is not worth the interruption of long work. The transfer waits for short transactions. */
static bool priority_is_due(const struct node *n, uint64_t held_ms)
{
    if (held_ms < PRIORITY_AFTER_MS || node_load_is_running(n) || member_change_is_pending(n) ||
        leader_transfer_is_active(n))
        return false;
    EACH_DATABASE (n, d)
        if (writer_has_long_work(d, LONG_WRITE_MS * ENV_MS_NS))
            return false;
    return true;
}

static void leader_check(struct node *n, const struct leader_field *f)
{
    const struct leader_candidate *c = leader_choice_best(f);
    const enum leader_reason reason = c ? leader_choice_reason(f, &c->speed) : LEADER_STAYS;
    const uint64_t held_ms = reason_note(n, reason);
    struct err_text why;

    if (!c || n->view.transferring)
        return;
    const bool by_priority = reason == LEADER_LOWER_PRIORITY;
    const bool is_due = by_priority ? priority_is_due(n, held_ms)
                                    : held_ms >= TRANSFER_AFTER_MS || leader_choice_is_stalled(f);
    if (!is_due || !attempt_begin(n))
        return;
    const char *name = node_member(n, c->id)->name;
    reason_describe(reason, &f->leader, &c->speed, &why);
    env_log_at(n->env, by_priority ? ENV_LOG_INFO : ENV_LOG_WARN, "store",
               "transferring leadership to node %s: %s", name, why.text);
    /* After a failure, the next attempt follows. */
    if (by_priority)
        (void)!node_transfer(n, slice_str(name), NULL, NULL);
    else
        (void)raft_driver_step(n,
                               &(struct raft_in){.kind = RAFT_IN_TRANSFER, .u.transfer_to = c->id});
}

/* Each suitable follower tries, because only one with an up-to-date log wins the pre-vote. */
static void follower_check(struct node *n, const struct leader_field *f)
{
    const enum leader_reason reason = leader_choice_reason(f, &n->speed->report);
    const uint64_t held_ms = reason_note(n, reason);
    struct err_text why;

    if (reason == LEADER_STAYS || reason == LEADER_LOWER_PRIORITY || held_ms < ELECTION_AFTER_MS ||
        !attempt_begin(n))
        return;
    reason_describe(reason, &f->leader, &n->speed->report, &why);
    env_warn(n->env, "store", "starting an election: %s", why.text);
    (void)raft_driver_step(n, &(struct raft_in){.kind = RAFT_IN_TAKE_OVER});
}

void leader_placement_check(struct node *n)
{
    struct leader_field f;

    if (n->view.leader == 0 || !n->view.am_voter || n->speed->report.term != n->view.hard.term)
        return;
    /* Over a congested link, the messages of a former leader keep arriving for a long time, and each
     * of them restarts the election timeout. */
    if (n->view.role == RAFT_FOLLOWER && n->speed->report.leaderless_term == n->view.hard.term) {
        (void)raft_driver_step(n, &(struct raft_in){.kind = RAFT_IN_TAKE_OVER});
        return;
    }
    field_get(n, &f);
    slow_files_compare(n, &f);
    if (n->view.role == RAFT_LEADER)
        leader_check(n, &f);
    else
        follower_check(n, &f);
}

/* A member may look fine only because it no longer has the work of a leader. So its rest doubles
 * with each loss of leadership, until it has lost none for a long time. */
void leader_placement_on_step_down(struct node *n)
{
    struct leader_placement *p = &n->speed->placement;
    const enum leader_reason reason = p->attempts.reason;

    if (p->rest_ms == 0 || node_now_ms(n) - p->lost_ms > 2 * (uint64_t)REST_MAX_MS)
        p->rest_ms = REST_MIN_MS;
    else
        p->rest_ms = min_u64(2 * p->rest_ms, REST_MAX_MS);
    p->lost_ms = node_now_ms(n);
    p->was_slow = (reason != LEADER_STAYS && reason != LEADER_LOWER_PRIORITY) ||
                  n->speed->report.quorum_link_ms >= SPEED_INTERVAL_MS;
}

bool leader_placement_rests(const struct node *n)
{
    return node_now_ms(n) - n->speed->placement.lost_ms < n->speed->placement.rest_ms;
}
