/* member_change.c — executes joins, removals, changes of roles and upgrades on the leader, one at a
 * time.
 *
 *   START ─► (old record of that name or address?) REMOVING ─► START
 *         ─► ADDING as learner ─► CATCHING_UP ─► PROMOTING ─► reply
 *         ─► a member at a new address: ADDING with that address ─► CATCHING_UP ─► reply
 *         ─► removal, when enough of the other voters have replied and its clients have left:
 *            REMOVING ─► reply
 *         ─► another role, when member_role.c allows it: SETTING_ROLE ─► reply
 *         ─► new cluster version, when all members support it and have replied: UPGRADING ─► reply
 *
 * Each step is one CONF entry of Raft (thesis §4.1); a step ends when its entry is committed. A new
 * member starts as a learner, so that a slow or crashed node never weakens the quorum (thesis
 * §4.2.1). */
#include "membership_module_int.h"

#include <rq/node/role.h>

enum {
    CHANGE_LIMIT_MS = 60 * 1000,
    CHANGE_LEAST_MS = 1000,
    CHANGE_RETRY_MS = 20,
    CHANGES_MAX = 64
};
enum { REPLY_WAIT_TIMEOUTS = 2 };

static void change_answer(struct node *n, struct member_change *c, int rc, const char *text)
{
    const struct wire_member *leader = node_member(n, n->view.leader);
    ASSERT(!c->done || !c->conn);
    if (!text)
        text = rc ? err_text_of(rc) : "";
    list_remove(&c->link);
    if (c->done) {
        c->done(c->ctx, rc, text);
    } else {
        struct wire_answer a = {
            .rc = rc,
            .cluster_id = n->cluster_id,
            .leader_addr = leader ? slice_str(leader->addr) : slice_of(NULL, 0),
            .text = slice_str(text),
        };
        struct buf *out = peer_frame_begin(n->peers, c->conn, WIRE_JOIN_RES, c->stream);
        if (out) {
            (void)wire_answer_put(out, &a);
            (void)peer_frame_send(n->peers, c->conn);
        }
    }
    mem_free(c);
}

/* ---- proposing ------------------------------------------------------------------------------- */

int member_change_propose(struct node *n, const struct wire_conf *conf)
{
    struct raft_conf numbers;
    struct wire_conf proposed = *conf;

    proposed.version = (uint32_t)max_u64(conf->version, cluster_version_least(n));
    wire_conf_to_raft(conf, n->id, n->store_id, &numbers);
    return raft_driver_step_conf(n, &(struct raft_in){.kind = RAFT_IN_CONF, .u.conf = &numbers},
                                 &proposed);
}

static const struct wire_member *find_addr(const struct wire_conf *conf, const char *addr)
{
    for (uint32_t i = 0; i < conf->count; i++)
        if (strcmp(conf->members[i].addr, addr) == 0)
            return &conf->members[i];
    return NULL;
}

/* Proposes the configuration and moves to `step`. After ERR_BUSY the step does not change. */
static void change_move(struct node *n, struct member_change *c, const struct wire_conf *conf,
                        enum member_change_step step)
{
    ASSERT(n->view.role == RAFT_LEADER);
    ASSERT(n->membership->changes.next == &c->link); /* one change at a time */
    ASSERT(step > c->step);
    int rc = member_change_propose(n, conf);
    /* Leadership ended in this step: all changes have been answered, and c is freed. */
    if (rc == 0 && n->view.role != RAFT_LEADER)
        return;
    if (rc == 0) {
        c->conf_index = n->view.conf_index;
        c->step = step;
    } else if (rc != ERR_BUSY) {
        change_answer(n, c, rc,
                      rc == ERR_INVALID ? "need at least one voter in configuration: {[]}" : NULL);
    }
}

static const struct raft_peer_view *peer_of(const struct node *n, raft_id id)
{
    for (uint32_t i = 0; i < n->view.peer_count; i++)
        if (n->view.peers[i].id == id)
            return &n->view.peers[i];
    return NULL;
}

bool member_has_recent_contact(const struct node *n, raft_id id)
{
    const struct raft_peer_view *p = peer_of(n, id);

    return p && p->last_reply_ms &&
           node_now_ms(n) - p->last_reply_ms < n->config.heartbeat_timeout_ms;
}

/* Returns true if the voter has replied since the change began, and has stored what was committed
 * then. A reply alone is not enough: the voter may have a full disk, or be receiving a snapshot. */
static bool can_commit(const struct node *n, const struct member_change *c,
                       const struct raft_peer_view *p)
{
    return p->last_reply_ms > c->started_ms && member_has_recent_contact(n, p->id) &&
           p->match >= c->catch_up_index;
}

/* Returns true if a majority of the voters other than `removed` can commit an entry. */
static bool quorum_remains(const struct node *n, const struct member_change *c, raft_id removed)
{
    uint32_t voters = n->view.am_voter && n->id != removed, ready = voters;

    for (const struct raft_peer_view *p = n->view.peers; p < n->view.peers + n->view.peer_count;
         p++) {
        voters += p->voter && p->id != removed;
        ready += p->voter && p->id != removed && can_commit(n, c, p);
    }
    return voters == 0 /* Raft refuses that */ || ready > voters / 2;
}

static bool has_waited(const struct node *n, uint64_t since_ms)
{
    return node_now_ms(n) - since_ms > REPLY_WAIT_TIMEOUTS * n->config.heartbeat_timeout_ms;
}

static bool own_clients_have_left(const struct node *n)
{
    return !n->config.report.drain || n->config.report.drain(n->config.report.ctx);
}

/* A removed node cannot serve, so balancers must notice that it is not ready while it still can. Asks
 * the member to drain, and returns true if its removal need not wait any longer. */
static bool has_drained(struct node *n, const struct member_change *c, raft_id id)
{
    const peer_conn conn = peer_conns_to(n, id);

    if (env_now_ns(n->env) >= c->drain_until_ns)
        return true;
    if (id == n->id)
        return own_clients_have_left(n);
    if (!member_has_recent_contact(n, id))
        return true;
    (void)!peer_send(n->peers, conn, WIRE_DRAIN_REQ, 0, slice_of(NULL, 0)); /* it is repeated */
    return false;
}

void member_change_on_drain(struct node *n, const struct peer_conns_entry *from,
                            enum wire_kind kind)
{
    if (kind == WIRE_DRAIN_REQ && own_clients_have_left(n))
        (void)!peer_send(n->peers, from->conn, WIRE_DRAIN_RES, 0, slice_of(NULL, 0));
    if (kind != WIRE_DRAIN_RES || list_empty(&n->membership->changes))
        return;
    struct member_change *c = LIST_ENTRY(n->membership->changes.next, struct member_change, link);
    if (wire_member_id(slice_str(c->name)) == from->id)
        c->drain_until_ns = 0;
}

/* A configuration takes effect when it is in the log (thesis §4.1). If it cannot be committed, the
 * removed node cannot help to elect a leader any more, although it runs. So this waits for replies
 * of the other voters first. */
static void change_remove(struct node *n, struct member_change *c, const struct wire_member *m)
{
    struct wire_conf conf = *node_conf(n);

    ASSERT(c->step == CHANGE_START);
    if (!m->voter || quorum_remains(n, c, m->id)) {
        const bool is_last_voter = m->voter && conf_quorum(&conf) == 1; /* Raft refuses that */
        if (!is_last_voter && !has_drained(n, c, m->id))
            return;
        size_t at = (size_t)(m - node_conf(n)->members);
        ASSERT(at < conf.count);
        conf.count--;
        memmove(&conf.members[at], &conf.members[at + 1], (conf.count - at) * sizeof(*m));
        memcpy(c->removed_name, m->name, sizeof(c->removed_name));
        change_move(n, c, &conf, CHANGE_REMOVING);
    } else if (has_waited(n, c->started_ms)) {
        change_answer(n, c, ERR_INVALID,
                      "nothing was removed: the remaining voters would have no quorum; first "
                      "restart or remove the voters that are unreachable or behind");
    }
}

/* m is the node that joins. It may be a learner from an earlier attempt, with the same address. */
static void change_address(struct node *n, struct member_change *c, const struct wire_member *m)
{
    struct wire_conf conf = *node_conf(n);

    if (strcmp(m->addr, c->addr) == 0) {
        c->step = CHANGE_CATCHING_UP;
        return;
    }
    memcpy(conf.members[m - node_conf(n)->members].addr, c->addr, sizeof(c->addr));
    change_move(n, c, &conf, CHANGE_ADDING);
}

/* Chooses the first step of a join, from the members that have the same name or the same
 * address. */
static void start_join(struct node *n, struct member_change *c)
{
    const struct wire_conf *now = node_conf(n);
    const struct wire_member *same_name = conf_member_by_name(now, slice_str(c->name));
    const struct wire_member *same_addr = find_addr(now, c->addr);
    struct err_text why;

    if (same_name && strcmp(same_name->addr, c->addr) == 0 && same_name->store_id == c->store_id &&
        (same_name->voter || same_name->replica)) {
        n->counters.joins_ignored++;
        env_log(n->env, "store", "node %s at %s already member of cluster, ignoring join request",
                c->name, c->addr);
        change_answer(n, c, 0, NULL);
        return;
    }
    /* A demoted member still has the flags of a voter. */
    if (same_name && same_name->store_id == c->store_id && same_name->replica)
        c->voter = false;
    const int rc = join_check_members(c, &why);
    if (rc) {
        change_answer(n, c, rc, why.text);
        return;
    }
    /* A member that has moved keeps its log and its vote. Its new address may be the former one of
     * another member that has moved too, so nothing is removed. */
    if (same_name && same_name->store_id == c->store_id && same_name->replica != c->voter) {
        change_address(n, c, same_name);
        return;
    }
    /* The former owner of the address is removed first, while the joining node still votes. */
    if (same_addr && same_addr != same_name) {
        change_remove(n, c, same_addr);
        return;
    }
    if (same_name) {
        change_remove(n, c, same_name);
        return;
    }
    struct wire_conf conf = *now;
    if (conf.count == RAFT_NODES_MAX) {
        change_answer(n, c, ERR_FULL, "the cluster has as many nodes as it can have");
        return;
    }
    struct wire_member m = {
        .id = wire_member_id(slice_str(c->name)), .store_id = c->store_id, .replica = !c->voter};
    memcpy(m.name, c->name, sizeof(m.name));
    memcpy(m.addr, c->addr, sizeof(m.addr));
    if (conf_member_by_id(now, m.id)) {
        change_answer(n, c, ERR_INVALID, "this node ID collides with a member's, choose another");
        return;
    }
    wire_conf_insert(&conf, &m);
    change_move(n, c, &conf, CHANGE_ADDING);
}

/* Answers ERR_NOT_FOUND, with a text that lists the members. api_members.c turns that into a success,
 * as rqlite does. */
static void remove_unknown(struct node *n, struct member_change *c)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *m = wire_conf_next_by_name(conf, "");
    struct err_text text;
    size_t len;

    /* The name comes from a client: remove control characters before it is logged. */
    for (char *at = c->name; *at; at++)
        if ((unsigned char)*at < ' ')
            *at = '?';
    (void)err_set(&text, 0, "nothing was removed: no node has the ID %.100s. The members are",
                  c->name);
    len = strlen(text.text);
    for (const char *comma = ""; m && len < sizeof(text.text); comma = ",") {
        len += (size_t)snprintf(text.text + len, sizeof(text.text) - len, "%s %s", comma, m->name);
        m = wire_conf_next_by_name(conf, m->name);
    }
    env_log(n->env, "store", "%s", text.text);
    change_answer(n, c, ERR_NOT_FOUND, text.text);
}

/* The handshake is not enough: the version may have risen while the join waited in the queue. */
static bool join_is_refused_for_version(struct node *n, struct member_change *c)
{
    const uint32_t version = cluster_version_least(n);
    struct err_text why;

    if (version_range_has(c->supported, version))
        return false;
    const int rc = cluster_version_refusal(slice_str(c->name), c->supported, version, &why);
    change_answer(n, c, rc, why.text);
    return true;
}

/* Returns 0 if all members support the version; else ERR_VERSION, or ERR_BUSY if one has yet to show
 * that, both with `why`. A connection can outlive its process, so each member must also reply. */
static int upgrade_check(const struct node *n, const struct member_change *c, struct err_text *why)
{
    const struct wire_conf *conf = node_conf(n);
    int rc = 0;

    if (c->version < cluster_version_committed(n))
        return err_set(why, ERR_VERSION, "the cluster version is %u, and cannot be lowered",
                       cluster_version_committed(n));
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        const struct version_range supported = cluster_version_of_member(n, m->id);
        const struct raft_peer_view *p = peer_of(n, m->id);
        const bool is_connected = supported.max != 0;
        if (is_connected && !version_range_has(supported, c->version))
            return err_set(
                why, ERR_VERSION,
                "nothing was changed: node %s supports cluster versions %u to %u; upgrade "
                "it first",
                m->name, supported.min, supported.max);
        if (m->id != n->id && !(is_connected && p && can_commit(n, c, p)))
            rc = err_set(why, ERR_BUSY,
                         "nothing was changed: node %s is unreachable or behind; start it with the "
                         "new release and wait until it is ready, or remove it",
                         m->name);
    }
    return rc;
}

/* Raft allows one uncommitted configuration, so no node joins between the check and the commit. */
static void start_upgrade(struct node *n, struct member_change *c)
{
    struct err_text why;

    /* Until then, the outcome of an earlier confirmation may be open. */
    if (!n->view.committed_in_term || !n->view.conf_committed)
        return;
    if (c->version == cluster_version_committed(n)) {
        change_answer(n, c, 0, NULL);
        return;
    }
    const int rc = upgrade_check(n, c, &why);
    if (rc == 0) {
        struct wire_conf conf = *node_conf(n);
        conf.version = c->version;
        change_move(n, c, &conf, CHANGE_UPGRADING);
    } else if (rc == ERR_VERSION || has_waited(n, c->started_ms)) {
        change_answer(n, c, ERR_VERSION, why.text);
    }
}

static void start_role(struct node *n, struct member_change *c)
{
    const struct wire_member *m = conf_member_by_name(node_conf(n), slice_str(c->name));
    struct wire_conf conf;
    struct err_text why;

    /* Until then, the outcome of an earlier change may be open. */
    if (!n->view.committed_in_term || !n->view.conf_committed)
        return;
    if (!m) {
        change_answer(n, c, ERR_NOT_FOUND, "node not found in cluster");
        return;
    }
    if (c->voter ? m->voter : m->replica) {
        change_answer(n, c, 0, NULL);
        return;
    }
    const struct raft_peer_view *p = peer_of(n, m->id);
    const bool is_ready =
        c->voter ? p && can_commit(n, c, p) : !m->voter || quorum_remains(n, c, m->id);
    const int rc = member_role_plan(n, m, c->voter, is_ready, &conf, &why);
    if (rc == 0)
        change_move(n, c, &conf, CHANGE_SETTING_ROLE);
    else if (rc != ERR_BUSY || has_waited(n, c->started_ms))
        change_answer(n, c, rc == ERR_BUSY ? ERR_NOT_READY : rc, why.text);
}

static void role_set(struct node *n, struct member_change *c)
{
    env_log(n->env, "store", "node %s %s successfully", c->name, c->voter ? "promoted" : "demoted");
    change_answer(n, c, 0, NULL);
}

void member_change_raise_old_version(struct node *n)
{
    if (n->view.role == RAFT_LEADER && cluster_version_latest(n) < cluster_version_least(n))
        (void)member_change_propose(n, node_conf(n)); /* the next tick repeats it */
}

static void start_change(struct node *n, struct member_change *c)
{
    if (c->kind == CHANGE_ROLE) {
        start_role(n, c);
        return;
    }
    if (c->kind == CHANGE_UPGRADE) {
        start_upgrade(n, c);
        return;
    }
    if (c->kind == CHANGE_JOIN) {
        if (join_is_refused_for_version(n, c))
            return;
        if (!member_copy_is_suspected(n, wire_member_id(slice_str(c->name)), c->store_id,
                                      c->start_id))
            start_join(n, c);
        else if (!peer_conns_find(n, c->conn)) /* member_copy.c has refused it */
            change_answer(n, c, ERR_IDENTITY, NULL);
        return;
    }
    const struct wire_member *m = conf_member_by_name(node_conf(n), slice_str(c->name));
    if (!m) {
        remove_unknown(n, c);
        return;
    }
    memcpy(c->addr, m->addr, sizeof(c->addr));
    change_remove(n, c, m);
}

static void removed(struct node *n, struct member_change *c)
{
    ASSERT(c->step == CHANGE_REMOVING);
    env_log(n->env, "store", "node with ID %s, at %s, removed from the cluster", c->name, c->addr);
    change_answer(n, c, 0, NULL);
}

/* ---- waiting for commit and catch-up --------------------------------------------------------- */

static bool change_committed(const struct node *n, const struct member_change *c)
{
    ASSERT(c->conf_index > 0);
    return n->view.commit_index >= c->conf_index;
}

static bool caught_up(const struct node *n, raft_id id, uint64_t index)
{
    const struct raft_peer_view *p = peer_of(n, id);

    return p && p->match >= index && p->match + MEMBER_CATCH_UP_SLACK >= n->view.commit_index;
}

bool member_is_catching_up(const struct node *n, raft_id id, uint64_t stored_index)
{
    const struct raft_peer_view *p = peer_of(n, id);

    return n->view.role == RAFT_LEADER && member_has_recent_contact(n, id) &&
           (p->match <= stored_index || p->next <= n->routed_index);
}

static void joined(struct node *n, struct member_change *c)
{
    ASSERT(c->step >= CHANGE_CATCHING_UP);
    n->counters.joins++;
    env_log(n->env, "store", "node with ID %s, at %s, joined successfully as %s", c->name, c->addr,
            c->voter ? "voter" : "non-voter");
    change_answer(n, c, 0, NULL);
}

static bool removal_waits(const struct node *n)
{
    for (struct list *l = n->membership->changes.next; l != &n->membership->changes; l = l->next)
        if (LIST_ENTRY(l, struct member_change, link)->kind == CHANGE_REMOVAL)
            return true;
    return false;
}

bool member_change_allows_reaping(const struct node *n, const char *name)
{
    for (struct list *l = n->membership->changes.next; l != &n->membership->changes; l = l->next) {
        const struct member_change *c = LIST_ENTRY(l, struct member_change, link);
        if (c->step != CHANGE_CATCHING_UP || strcmp(c->name, name) == 0)
            return false;
    }
    return true;
}

/* Catching up can take long, so removals go first. A learner that has crashed must neither get a
 * vote nor delay other joins. If it returns, member_change_resume() completes its join. */
static void catch_up_check(struct node *n, struct member_change *c)
{
    raft_id id = wire_member_id(slice_str(c->name));
    const struct wire_member *m = node_member(n, id);
    bool replies = member_has_recent_contact(n, id);
    bool others_wait = c->link.next != &n->membership->changes;

    if (!m || m->store_id != c->store_id || m->replica == c->voter) {
        change_answer(n, c, ERR_CANCELED, "the joining node was removed before it had the data");
        return;
    }
    if (removal_waits(n)) {
        list_remove(&c->link);
        list_push_back(&n->membership->changes, &c->link);
        return;
    }
    if (!replies && others_wait && has_waited(n, c->started_ms)) {
        change_answer(n, c, ERR_TIMEOUT, "the joining node does not reply to the leader");
        return;
    }
    if (!replies || !caught_up(n, id, c->catch_up_index))
        return;
    if (c->voter && !m->voter) {
        struct wire_conf conf = *node_conf(n);
        for (uint32_t i = 0; i < conf.count; i++)
            if (strcmp(conf.members[i].name, c->name) == 0)
                conf.members[i].voter = true;
        change_move(n, c, &conf, CHANGE_PROMOTING);
    } else {
        joined(n, c);
    }
}

static void change_progress(struct node *n, struct member_change *c)
{
    ASSERT(c->kind != CHANGE_REMOVAL || c->step <= CHANGE_REMOVING);
    if (c->started_ms == 0) {
        c->started_ms = node_now_ms(n);
        c->catch_up_index = n->view.commit_index;
    }
    switch (c->step) {
    case CHANGE_START:
        start_change(n, c);
        return;
    case CHANGE_REMOVING:
        if (!change_committed(n, c))
            return;
        if (c->kind == CHANGE_REMOVAL) {
            removed(n, c);
        } else {
            n->counters.removed_before_joins++;
            env_log(n->env, "store", "removed node %s prior to rejoin with changed ID or address",
                    c->removed_name);
            c->step = CHANGE_START;
            c->started_ms = 0;
        }
        return;
    case CHANGE_ADDING:
        if (!change_committed(n, c))
            return;
        c->step = CHANGE_CATCHING_UP;
        c->catch_up_index = n->view.commit_index;
        return;
    case CHANGE_CATCHING_UP:
        catch_up_check(n, c);
        return;
    case CHANGE_PROMOTING:
        if (change_committed(n, c))
            joined(n, c);
        return;
    case CHANGE_UPGRADING:
        if (change_committed(n, c))
            change_answer(n, c, 0, NULL);
        return;
    case CHANGE_SETTING_ROLE:
        if (change_committed(n, c))
            role_set(n, c);
        return;
    }
}

/* A node that was elected at a new address has no other leader to which it could send its join. */
static void own_address_correct(struct node *n)
{
    const struct wire_conf *now = node_conf(n);
    const struct wire_member *self = conf_member_by_id(now, n->id);

    if (!self || strcmp(self->addr, n->raft_addr) == 0)
        return;
    struct wire_conf conf = *now;
    (void)snprintf(conf.members[self - now->members].addr, sizeof(self->addr), "%s", n->raft_addr);
    if (member_change_propose(n, &conf) == 0)
        env_log(n->env, "store", "the address of this node is now %s", n->raft_addr);
}

static struct member_change *expired_find(struct node *n)
{
    for (struct list *l = n->membership->changes.next; l != &n->membership->changes; l = l->next)
        if (env_now_ns(n->env) > LIST_ENTRY(l, struct member_change, link)->deadline_ns)
            return LIST_ENTRY(l, struct member_change, link);
    return NULL;
}

void member_change_progress(struct node *n)
{
    if (n->view.role != RAFT_LEADER || n->phase != NODE_OPEN || member_copy_is_unchecked(n))
        return;
    own_address_correct(n);
    if (list_empty(&n->membership->changes))
        return;
    struct member_change *c = LIST_ENTRY(n->membership->changes.next, struct member_change, link);
    raft_driver_view_refresh(n);
    struct member_change *expired = expired_find(n);
    if (expired)
        change_answer(n, expired, ERR_TIMEOUT, "timed out; the change may still take effect");
    else
        change_progress(n, c);
    if (!list_empty(&n->membership->changes))
        env_timer_arm(&n->membership->change_timer, CHANGE_RETRY_MS * ENV_MS_NS);
}

/* This node is no longer leader. The reason may be its own removal or demotion, which is then complete. */
void member_change_on_step_down(struct node *n)
{
    if (!list_empty(&n->membership->changes)) {
        struct member_change *c =
            LIST_ENTRY(n->membership->changes.next, struct member_change, link);
        if (c->kind == CHANGE_REMOVAL && c->step == CHANGE_REMOVING && change_committed(n, c))
            removed(n, c);
        else if (c->step == CHANGE_SETTING_ROLE && change_committed(n, c))
            role_set(n, c);
    }
    while (!list_empty(&n->membership->changes)) {
        struct member_change *c =
            LIST_ENTRY(n->membership->changes.next, struct member_change, link);
        /* The next leader may still commit a removal or a role that was proposed. */
        const bool is_in_doubt = (c->kind == CHANGE_REMOVAL && c->step == CHANGE_REMOVING) ||
                                 c->step == CHANGE_SETTING_ROLE;
        change_answer(n, c, is_in_doubt ? ERR_LEADERSHIP_LOST : ERR_NOT_LEADER, NULL);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

static struct member_change *change_new(struct node *n, enum member_change_kind kind,
                                        struct slice name)
{
    uint32_t waiting = 0;

    for (struct list *l = n->membership->changes.next; l != &n->membership->changes; l = l->next)
        waiting++;
    if ((name.len == 0 && kind != CHANGE_UPGRADE) || name.len > WIRE_NAME_MAX ||
        waiting >= CHANGES_MAX)
        return NULL;
    struct member_change *c = mem_zalloc(sizeof(*c));
    if (!c)
        return NULL;
    list_init(&c->link);
    c->node = n;
    c->kind = kind;
    memcpy(c->name, name.data, name.len);
    c->deadline_ns = env_now_ns(n->env) + CHANGE_LIMIT_MS * ENV_MS_NS;
    return c;
}

static void change_queue(struct node *n, struct member_change *c)
{
    ASSERT(list_empty(&c->link));
    ASSERT(c->conf_index == 0);
    list_push_back(&n->membership->changes, &c->link);
    if (n->view.role != RAFT_LEADER) {
        change_answer(n, c, n->view.leader ? ERR_NOT_LEADER : ERR_NO_LEADER, NULL);
        return;
    }
    env_timer_arm(&n->membership->change_timer, 0);
}

static void join_checked(void *ctx, int rc, const char *why)
{
    struct member_change *c = ctx;

    if (rc)
        change_answer(c->node, c, rc, why);
    else
        change_queue(c->node, c);
}

void member_change_on_request(struct node *n, peer_conn conn, const struct wire_frame *f)
{
    const struct peer_conns_entry *from = peer_conns_find(n, conn);
    struct wire_join j = {0};

    if (!from || wire_join_get(f->body, &j) || j.addr.len == 0 || j.addr.len > WIRE_ADDR_MAX)
        return;
    n->counters.served.joins++;
    struct member_change *c = change_new(n, CHANGE_JOIN, j.name);
    if (!c)
        return; /* the requester has its own timeout */
    memcpy(c->addr, j.addr.data, j.addr.len);
    c->store_id = j.store_id;
    c->start_id = from->start_id;
    c->supported = from->versions;
    c->voter = j.voter;
    c->conn = conn;
    c->stream = f->stream;
    if (n->view.role == RAFT_LEADER)
        join_check_start(c, join_checked);
    else
        change_queue(n, c); /* the reply contains the address of the leader */
}

static void change_submit(struct member_change *c, uint64_t timeout_ms, node_done_fn *done,
                          void *ctx)
{
    struct node *n = c->node;

    if (timeout_ms != 0 && timeout_ms < CHANGE_LIMIT_MS)
        c->deadline_ns = env_now_ns(n->env) + max_u64(timeout_ms, CHANGE_LEAST_MS) * ENV_MS_NS;
    if (c->kind == CHANGE_REMOVAL) /* the commit needs time too */
        c->drain_until_ns = c->deadline_ns - (c->deadline_ns - env_now_ns(n->env)) / 4;
    c->done = done;
    c->ctx = ctx;
    change_queue(n, c);
}

int member_change_remove(struct node *n, struct slice name, uint64_t timeout_ms, node_done_fn *done,
                         void *ctx)
{
    struct member_change *c = change_new(n, CHANGE_REMOVAL, name);
    if (!c)
        return ERR_FULL;
    change_submit(c, timeout_ms, done, ctx);
    return 0;
}

int member_change_upgrade(struct node *n, uint32_t version, uint64_t timeout_ms, node_done_fn *done,
                          void *ctx)
{
    struct member_change *c = change_new(n, CHANGE_UPGRADE, slice_str(""));
    if (!c)
        return ERR_FULL;
    c->version = version;
    change_submit(c, timeout_ms, done, ctx);
    return 0;
}

void node_role_change(struct node *n, struct slice name, bool votes, uint64_t timeout_ms,
                      node_done_fn *done, void *ctx)
{
    if (n->phase != NODE_OPEN) {
        done(ctx, ERR_NOT_READY, NULL);
        return;
    }
    if (name.len == 0 || name.len > WIRE_NAME_MAX) {
        done(ctx, ERR_NOT_FOUND, "node not found in cluster");
        return;
    }
    struct member_change *c = change_new(n, CHANGE_ROLE, name);
    if (!c) {
        done(ctx, ERR_FULL, NULL);
        return;
    }
    c->voter = votes;
    change_submit(c, timeout_ms, done, ctx);
}

static void resumed(void *ctx, int rc, const char *why)
{
    (void)ctx;
    (void)rc;
    (void)why;
}

/* A crash can end a join after its first step. The learner has a configuration from then on, and
 * may never send its request again. */
void member_change_resume(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    if (n->view.role != RAFT_LEADER || n->phase != NODE_OPEN ||
        !list_empty(&n->membership->changes))
        return;
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        if (m->voter || m->replica || !member_has_recent_contact(n, m->id) ||
            !caught_up(n, m->id, n->view.conf_index))
            continue;
        struct member_change *c = change_new(n, CHANGE_JOIN, slice_str(m->name));
        if (!c)
            return;
        memcpy(c->addr, m->addr, sizeof(c->addr));
        c->store_id = m->store_id;
        c->voter = true;
        c->step = CHANGE_CATCHING_UP;
        c->done = resumed;
        change_queue(n, c);
        return;
    }
}

static void change_timer_fired(struct env_timer *t)
{
    member_change_progress(t->ctx);
}

void member_change_init(struct node *n)
{
    list_init(&n->membership->changes);
    env_timer_init(&n->membership->change_timer, n->env, change_timer_fired, n);
}

bool member_change_is_pending(const struct node *n)
{
    return !list_empty(&n->membership->changes);
}

void member_change_stop(struct node *n)
{
    env_timer_disarm(&n->membership->change_timer);
}
