/* leader_transfer.c — transfers leadership on request (thesis §3.10), and reports the result. */
#include "node_int.h"

static void transfer_end(struct node *n, int rc, const char *why)
{
    node_done_fn *done = n->membership.transfer.done;
    void *ctx = n->membership.transfer.ctx;

    ASSERT(n->membership.transfer.active);
    n->membership.transfer.active = false;
    env_timer_disarm(&n->membership.transfer.timer);
    if (done)
        done(ctx, rc, why);
}

static void transfer_timer_fired(struct env_timer *t)
{
    struct node *n = t->ctx;

    if (n->view.role != RAFT_LEADER)
        transfer_end(n, 0, "");
    else
        transfer_end(n, ERR_TIMEOUT, "leadership transfer timeout");
}

/* Called after each step: has leadership been transferred, or has Raft given up? The timer calls
 * done(), because this function runs inside the step. */
void leader_transfer_progress(struct node *n)
{
    if (n->membership.transfer.active && (n->view.role != RAFT_LEADER || !n->view.transferring))
        env_timer_arm(&n->membership.transfer.timer, 0);
}

/* The node stops. */
void leader_transfer_cancel(struct node *n)
{
    if (n->membership.transfer.active)
        transfer_end(n, ERR_CANCELED, "the node is stopping");
}

int node_transfer(struct node *n, struct slice name, node_done_fn *done, void *ctx)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *m = name.len ? conf_member_by_name(conf, name) : NULL;

    if (!n->replication.raft || n->view.role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (name.len && !m)
        return ERR_NOT_FOUND;
    if (n->membership.transfer.active)
        return ERR_BUSY;
    struct raft_in in = {.kind = RAFT_IN_TRANSFER, .u.transfer_to = m ? m->id : 0};
    int rc = raft_driver_step(n, &in);
    if (rc)
        return rc;
    ASSERT(!env_timer_armed(&n->membership.transfer.timer));
    n->membership.transfer.active = true;
    n->membership.transfer.done = done;
    n->membership.transfer.ctx = ctx;
    env_timer_init(&n->membership.transfer.timer, n->env, transfer_timer_fired, n);
    /* Raft gives up after the election timeout. This limit is a little longer. */
    uint64_t heartbeat = n->config.heartbeat_timeout_ms, election = n->config.election_timeout_ms;
    uint64_t limit_ms = (election > heartbeat ? election : heartbeat) + heartbeat;
    env_timer_arm(&n->membership.transfer.timer, limit_ms * ENV_MS_NS);
    return 0;
}
