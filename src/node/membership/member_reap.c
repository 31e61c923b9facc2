/* member_reap.c — the leader removes members that were unreachable for too long
 * (reference/cluster.md, "Removal of unreachable members").
 * Also handles the removal of this node (reference/cluster.md, "Removal"). */
#include "membership_module_int.h"

/* ---- reaping --------------------------------------------------------------------------------- */

static void reaped(void *ctx, int rc, const char *why)
{
    struct node *n = ctx;
    struct member_reap *r = &n->membership->reap;
    const char *kind = r->replica ? "non-voting" : "voting";

    ASSERT(r->active);
    r->active = false;
    if (rc == 0 || rc == ERR_NOT_FOUND) { /* another request may have removed it first */
        n->counters.members_reaped++;
        env_log(n->env, "store", "successfully reaped %s node %s", kind, r->name);
    } else {
        n->counters.members_not_reaped++;
        env_warn(n->env, "store", "failed to reap %s node %s: %s", kind, r->name, why);
    }
}

/* Returns how long the member has been unreachable. The time starts at the earliest when this
 * leader was elected. */
static uint64_t no_contact_ms(const struct node *n, const struct raft_peer_view *p)
{
    uint64_t since = p->last_reply_ms > n->membership->reap.leader_since_ms
                         ? p->last_reply_ms
                         : n->membership->reap.leader_since_ms;
    uint64_t now = node_now_ms(n);

    ASSERT(n->membership->reap.term == n->view.hard.term);
    return now > since ? now - since : 0;
}

static bool reap(struct node *n, const struct raft_peer_view *p)
{
    const struct wire_member *m = node_member(n, p->id);

    ASSERT(!n->membership->reap.active);
    ASSERT(p->id != n->id);
    if (!m || !member_change_allows_reaping(n, m->name))
        return false;
    uint64_t limit_ms = m->replica ? n->config.reap.replica_ms : n->config.reap.voter_ms;
    if (limit_ms == 0 || no_contact_ms(n, p) <= limit_ms)
        return false;
    n->membership->reap.active = true;
    n->membership->reap.replica = m->replica;
    memcpy(n->membership->reap.name, m->name, sizeof(n->membership->reap.name));
    int rc = member_change_remove(n, slice_str(n->membership->reap.name), 0, reaped, n);
    if (rc)
        reaped(n, rc, err_text_of(rc));
    return true;
}

void member_reap_check(struct node *n)
{
    struct member_reap *r = &n->membership->reap;

    if (n->phase != NODE_OPEN || n->view.role != RAFT_LEADER)
        return;
    if (r->term != n->view.hard.term) {
        r->term = n->view.hard.term;
        r->leader_since_ms = node_now_ms(n);
    }
    if (r->active || (n->config.reap.voter_ms == 0 && n->config.reap.replica_ms == 0))
        return;
    raft_driver_view_refresh(n);
    for (uint32_t i = 0; i < n->view.peer_count; i++)
        if (reap(n, &n->view.peers[i]))
            return;
}

/* ---- removal of this node -------------------------------------------------------------------- */

enum { NO_CONTACT_TIMEOUTS = 3 };

/* A leader sends messages only to its members. If this node still receives them and reads its own
 * removal from the log, it was added again later, and is behind (RedisLabs/redisraft#2). */
static bool leader_is_unreachable(const struct node *n)
{
    const struct raft_view *v = &n->view;

    return v->leader == 0 && node_now_ms(n) - v->leader_contact_ms >=
                                 NO_CONTACT_TIMEOUTS * n->config.heartbeat_timeout_ms;
}

void node_cluster_ready(struct node *n)
{
    n->membership->started = true;
    member_advice_on_flags(n);
}

/* This node is no longer a member: it stops to send and receive Raft messages. The database can
 * still be read. */
void member_reap_check_own_removal(struct node *n)
{
    const struct raft_view *v = &n->view;

    n->membership->was_member = n->membership->was_member || v->am_member;
    if (!n->membership->started) /* it may still ask to join, and then needs Raft */
        return;
    if (!n->config.remove_shutdown || raft_driver_is_shut_down(n) || !n->membership->was_member ||
        v->am_member || !v->conf_committed || !leader_is_unreachable(n))
        return;
    raft_driver_shut_down(n);
    env_warn(n->env, "store", "this node was removed from the cluster: its Raft part is shut down");
    peer_members_set(n->peers, NULL, 0);
}
