/* speed_links.c — exchanges the reports of the members, and measures the links with them.
 *
 * A node sends its report on the connection that it has dialled, and the reply contains the report
 * of the other member. So a report arrives even if one of the two connections is congested.
 *
 * The links of a busy leader are always slower than the idle links between its followers. To compare
 * them, the followers of such a leader make a trial: they pad a few of their requests to each other
 * with as many bytes as the leader sends and receives. */
#include "speed_module_int.h"

enum {
    REPORT_LIFE_MS = 4 * SPEED_INTERVAL_MS,
    ASK_AGAIN_MS = 5000,      /* the member may have had no room for its reply */
    ELECTION_SPREAD_MS = 100, /* so that two followers rarely start together */
    SLOW_FRAMES_MIN = 3,
    PADDING_BYTES_MAX = 1024 * 1024,
    LEADER_PADDING_BYTES_MAX = 256 * 1024,
};

static const struct speed_member *member_find(const struct node *n, raft_id id)
{
    for (uint32_t i = 0; id != 0 && i < RAFT_NODES_MAX; i++)
        if (n->speed->members[i].id == id)
            return &n->speed->members[i];
    return NULL;
}

/* A new member gets an element that no current member has. */
static struct speed_member *member_of(struct node *n, raft_id id)
{
    struct speed_member *members = n->speed->members;
    const struct speed_member *found = member_find(n, id);
    uint32_t unused = 0;

    if (found)
        return &members[found - members];
    while (unused + 1 < RAFT_NODES_MAX && node_member(n, members[unused].id))
        unused++;
    members[unused] = (struct speed_member){.id = id};
    return &members[unused];
}

const struct wire_speed *node_speed(const struct node *n, raft_id member)
{
    const struct speed_member *m = member_find(n, member);

    if (member == n->id)
        return &n->speed->report;
    return m && node_now_ms(n) < m->report_valid_until_ms ? &m->report : NULL;
}

/* A member that sends nothing may be frozen, which says nothing about the link. */
static bool is_heard(const struct node *n, const struct speed_member *m)
{
    return m && node_now_ms(n) - m->heard_ms < (SPEED_SAMPLES - 1) * SPEED_INTERVAL_MS;
}

uint32_t node_speed_link_ms(const struct node *n, raft_id member)
{
    const struct speed_member *m = member_find(n, member);

    if (!is_heard(n, m))
        return 0;
    /* A message can wait for several turns of both loops. */
    const uint64_t late_ms =
        SPEED_FACTOR * ((uint64_t)n->speed->report.late_ms + m->report.late_ms);
    uint32_t least_ms = speed_samples_range(&m->round_trips).least_ms;
    if (m->traffic.slow.count >= SLOW_FRAMES_MIN)
        least_ms = (uint32_t)max_u64(least_ms, speed_ms(m->traffic.slow.shortest_ns));
    return least_ms - (uint32_t)min_u64(least_ms, late_ms);
}

static uint64_t round_trip_ns(const struct speed_member *m, uint64_t now_ns)
{
    return max_u64(m->round_trip_ns, m->waiting_ns ? now_ns - m->waiting_ns : 0);
}

bool speed_links_replies_late(const struct node *n, raft_id member)
{
    const struct speed_member *m = member_find(n, member);

    return m && round_trip_ns(m, env_now_ns(n->env)) > n->config.heartbeat_timeout_ms * ENV_MS_NS;
}

/* ---- the end of an interval ------------------------------------------------------------------ */

/* After a loss of power, the requests still go to the former process of the member for a while.
 * The bytes of its new process must not make that look like a slow link. */
static void traffic_update(struct node *n, struct speed_member *m)
{
    struct peer_traffic now = {0};

    EACH_PEER_CONN (n, k)
        if (k->id == m->id && k->start_id == m->start_id)
            peer_traffic_add(n->peers, k->conn, &now);
    if (now.received_bytes > m->traffic.received_bytes)
        m->heard_ms = node_now_ms(n);
    /* The sums decrease when a connection ends. */
    const uint64_t bytes = now.received_bytes + now.sent_bytes;
    const uint64_t added =
        bytes - min_u64(bytes, m->traffic.received_bytes + m->traffic.sent_bytes);
    m->interval_bytes = max_u64(added, m->interval_bytes - m->interval_bytes / 4);
    m->traffic = now;
}

/* A member that has restarted never answers the requests to its former process. */
static void restart_note(struct node *n, struct speed_member *m)
{
    const struct peer_conns_entry *newest = peer_conns_find(n, peer_conns_other(n, m->id));

    if (!newest || newest->start_id == m->start_id)
        return;
    m->start_id = newest->start_id;
    m->waiting_ns = 0;
    m->round_trips.count = 0;
}

static void member_end_interval(struct node *n, struct speed_member *m)
{
    const uint64_t now_ns = env_now_ns(n->env), now_ms = now_ns / ENV_MS_NS;
    const peer_conn conn = peer_conns_to(n, m->id);

    restart_note(n, m);
    traffic_update(n, m);
    /* On a congested link the connection of the requests times out, while bytes still arrive on the
     * other one. So the wait for a reply continues, and the next connection repeats the request. */
    if (conn != m->conn) {
        m->conn = conn;
        m->asked_ns = m->round_trip_ns = m->trial_bytes = 0;
    }
    if (!conn && !is_heard(n, m))
        m->waiting_ns = 0;
    const uint64_t ns = round_trip_ns(m, now_ns);
    if (!is_heard(n, m))
        m->round_trips.count = 0;
    else if (ns > 0)
        speed_samples_add(&m->round_trips, now_ms, ns, 0);
    speed_samples_expire(&m->round_trips, now_ms);
    speed_samples_expire(&m->trials, now_ms);
}

/* Returns the time within which this node has a quorum, from the times of other voters; 0: there
 * are too few. */
static uint32_t quorum_ms(const struct node *n, const uint32_t *times_ms, uint32_t count)
{
    const uint32_t needed = conf_quorum(node_conf(n)) - n->view.am_voter;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t faster = 0, equal = 0;
        for (uint32_t k = 0; k < count; k++) {
            faster += times_ms[k] < times_ms[i];
            equal += times_ms[k] == times_ms[i];
        }
        if (faster < needed && faster + equal >= needed)
            return times_ms[i];
    }
    return 0;
}

/* Only the leader's own requests wait behind its entries, so its measurement counts too. */
static uint32_t leader_link_ms(const struct node *n)
{
    const struct wire_speed *leader = node_speed(n, n->view.leader);

    /* It has given up on the leader. If its log is too short to win, another voter must still count
     * its link as slow. */
    if (n->view.role == RAFT_PRECANDIDATE)
        return SPEED_INTERVAL_MS;
    if (n->view.role != RAFT_FOLLOWER)
        return 0;
    return (uint32_t)max_u64(node_speed_link_ms(n, n->view.leader),
                             leader ? leader->quorum_link_ms : 0);
}

void speed_links_end_interval(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    uint32_t links_ms[RAFT_NODES_MAX], trials_ms[RAFT_NODES_MAX], link_count = 0, trial_count = 0;

    for (uint32_t i = 0; i < conf->count; i++) {
        if (conf->members[i].id == n->id)
            continue;
        struct speed_member *m = member_of(n, conf->members[i].id);
        member_end_interval(n, m);
        if (!conf->members[i].voter || !is_heard(n, m))
            continue;
        links_ms[link_count++] = node_speed_link_ms(n, m->id);
        if (m->id != n->view.leader && m->trials.count == SPEED_SAMPLES)
            trials_ms[trial_count++] = speed_samples_range(&m->trials).most_ms;
    }
    n->speed->report.quorum_link_ms = quorum_ms(n, links_ms, link_count);
    n->speed->report.trial_ms = quorum_ms(n, trials_ms, trial_count);
    n->speed->report.leader_link_ms = leader_link_ms(n);
    /* A trial is valid only for the traffic and the links of its time. */
    for (uint32_t i = 0; n->speed->report.leader_link_ms < NODE_SLOW_LINK_MS && i < RAFT_NODES_MAX;
         i++)
        n->speed->members[i].trials.count = 0;
}

/* ---- messages -------------------------------------------------------------------------------- */

static bool report_send(struct node *n, peer_conn c, struct wire_speed_message m)
{
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_SPEED, 0);

    if (!out)
        return false;
    m.speed = n->speed->report;
    (void)wire_speed_put(out, &m);
    return peer_frame_send(n->peers, c) == 0;
}

/* Returns 0 if no trial is needed. After a slow one, further ones would only take bandwidth. */
static uint64_t trial_bytes(const struct node *n, const struct speed_member *to)
{
    const struct speed_member *leader = member_find(n, n->view.leader);

    if (!leader || to == leader || !n->view.am_voter || !node_member(n, to->id)->voter ||
        n->speed->report.leader_link_ms < NODE_SLOW_LINK_MS || to->trials.count == SPEED_SAMPLES ||
        speed_samples_range(&to->trials).most_ms > SPEED_INTERVAL_MS / SPEED_FACTOR)
        return 0;
    return 1 + max_u64(leader->interval_bytes, leader->traffic.slow.largest_bytes) *
                   (node_conf(n)->count - 1);
}

/* Writes that one follower forwards wait only on its own link to the leader, even if all links of the
 * leader are as narrow. So the other followers then pad their requests to the leader. */
static uint64_t leader_padding_bytes(const struct node *n, const struct speed_member *to)
{
    if (to->id != n->view.leader || !n->view.am_voter || to->waiting_ns)
        return 0;
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        const struct wire_speed *s = node_speed(n, n->speed->members[i].id);
        if (s && s->leader_link_ms >= SPEED_INTERVAL_MS)
            return min_u64(to->interval_bytes / 3, LEADER_PADDING_BYTES_MAX);
    }
    return 0;
}

static void request_send(struct node *n, struct speed_member *m)
{
    const uint64_t now_ns = env_now_ns(n->env);

    if (m->waiting_ns && m->asked_ns && now_ns - m->asked_ns < ASK_AGAIN_MS * ENV_MS_NS)
        return;
    const uint64_t bytes = m->waiting_ns ? 0 : trial_bytes(n, m);
    const struct wire_speed_message request = {
        .asked_ns = now_ns,
        .padding_bytes = (uint32_t)min_u64(bytes + leader_padding_bytes(n, m), PADDING_BYTES_MAX)};
    if (!report_send(n, m->conn, request))
        return;
    m->asked_ns = now_ns;
    if (m->waiting_ns)
        return;
    m->waiting_ns = now_ns;
    m->trial_bytes = bytes;
}

void speed_links_send(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; i < conf->count; i++)
        if (conf->members[i].id != n->id)
            request_send(n, member_of(n, conf->members[i].id));
}

/* The report goes as a reply to no request, on the connection that has no entries waiting. */
void speed_links_announce_step_down(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    n->speed->report.leaderless_term = n->view.hard.term;
    for (uint32_t i = 0; i < conf->count; i++)
        if (conf->members[i].id != n->id)
            (void)report_send(n, peer_conns_other(n, conf->members[i].id),
                              (struct wire_speed_message){.is_reply = true});
}

/* Ends the interval early, which informs the other members and starts the election. */
static void leaderless_term_take(struct node *n, uint64_t term)
{
    if (n->phase != NODE_OPEN || term != n->view.hard.term ||
        term == n->speed->report.leaderless_term)
        return;
    const uint64_t delay_ns = env_random_u64(n->env) % (ELECTION_SPREAD_MS * ENV_MS_NS);
    n->speed->report.leaderless_term = term;
    n->speed->due_ns = min_u64(n->speed->due_ns, env_now_ns(n->env) + delay_ns);
    env_timer_arm_at(&n->speed->timer, n->speed->due_ns);
}

static void reply_take(struct node *n, struct speed_member *m, uint64_t asked_ns)
{
    if (!m->waiting_ns || asked_ns < m->waiting_ns || asked_ns > m->asked_ns)
        return;
    const uint64_t ns = env_now_ns(n->env) - asked_ns;
    m->waiting_ns = 0;
    if (m->trial_bytes)
        speed_samples_add(&m->trials, node_now_ms(n), ns * (1 + m->trial_bytes / PADDING_BYTES_MAX),
                          0);
    else
        m->round_trip_ns = max_u64(ns, 1);
}

void speed_links_on_frame(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    struct wire_speed_message got;

    if (wire_speed_get(body, &got) != 0)
        return;
    /* A new member replies before it knows the others. */
    if (!got.is_reply)
        (void)report_send(n, from->conn,
                          (struct wire_speed_message){.is_reply = true, .asked_ns = got.asked_ns});
    if (!node_member(n, from->id) || peer_conns_is_another(n, from) || from->original)
        return;
    struct speed_member *m = member_of(n, from->id);
    m->report = got.speed;
    m->report_valid_until_ms = node_now_ms(n) + REPORT_LIFE_MS;
    leaderless_term_take(n, got.speed.leaderless_term);
    if (got.is_reply)
        reply_take(n, m, got.asked_ns);
}
