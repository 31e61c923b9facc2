/* leader_transfer.c — transfers leadership on request (thesis §3.10), and reports the result.
 *
 * The transactions that hold a writer may finish first. No other one gets a writer meanwhile, but
 * plain writes continue (internals/cluster.md, "Planned stops"). */
#include "membership_module_int.h"

enum { HOLDERS_MS = 5000, POLL_MS = 2 };

bool leader_transfer_is_active(const struct node *n)
{
    return n->membership->transfer.state != TRANSFER_NONE;
}

static void transfer_end(struct node *n, int rc, const char *why)
{
    struct leader_transfer *t = &n->membership->transfer;

    ASSERT(t->state != TRANSFER_NONE);
    t->state = TRANSFER_NONE;
    env_timer_disarm(&t->timer);
    if (n->phase == NODE_OPEN)
        n->events->transfer_ended(n);
    if (t->done)
        t->done(t->ctx, rc, why);
}

/* Waits for the holders, or passes the transfer to Raft. Returns 0, or the error of Raft. */
static int transfer_continue(struct node *n)
{
    struct leader_transfer *t = &n->membership->transfer;

    if (env_now_ns(n->env) < t->until_ns && n->events->holders_need_leader(n)) {
        t->state = TRANSFER_AWAITS_HOLDERS;
        env_timer_arm(&t->timer, POLL_MS * ENV_MS_NS);
        return 0;
    }
    struct raft_in in = {.kind = RAFT_IN_TRANSFER, .u.transfer_to = t->to};
    int rc = raft_driver_step(n, &in);
    if (rc)
        return rc;
    t->state = TRANSFER_IN_RAFT;
    /* Raft gives up after the election timeout. This limit is a little longer. */
    uint64_t heartbeat = n->config.heartbeat_timeout_ms, election = n->config.election_timeout_ms;
    env_timer_arm(&t->timer, (max_u64(election, heartbeat) + heartbeat) * ENV_MS_NS);
    return 0;
}

static void transfer_timer_fired(struct env_timer *t)
{
    struct node *n = t->ctx;

    if (n->view.role != RAFT_LEADER) {
        transfer_end(n, 0, "");
    } else if (n->membership->transfer.state == TRANSFER_IN_RAFT) {
        transfer_end(n, ERR_TIMEOUT, "leadership transfer timeout");
    } else {
        const int rc = transfer_continue(n);
        if (rc)
            transfer_end(n, rc, err_text_of(rc));
    }
}

/* Called after each step: has leadership been transferred, or has Raft given up? The timer calls
 * done(), because this function runs inside the step. */
void leader_transfer_progress(struct node *n)
{
    if (n->membership->transfer.state == TRANSFER_IN_RAFT &&
        (n->view.role != RAFT_LEADER || !n->view.transferring))
        env_timer_arm(&n->membership->transfer.timer, 0);
}

void leader_transfer_skip_wait(struct node *n)
{
    n->membership->transfer.until_ns = 0;
}

/* The node stops. */
void leader_transfer_cancel(struct node *n)
{
    if (leader_transfer_is_active(n))
        transfer_end(n, ERR_CANCELED, "the node is stopping");
}

/* Raft checks this too, but only after the wait. named: NULL for any member. */
static bool has_successor(const struct node *n, const struct wire_member *named)
{
    const struct wire_conf *conf = node_conf(n);

    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++)
        if (m->voter && m->id != n->id && (!named || m == named))
            return true;
    return false;
}

int node_transfer(struct node *n, struct slice name, node_done_fn *done, void *ctx)
{
    const struct wire_member *m = name.len ? conf_member_by_name(node_conf(n), name) : NULL;
    struct leader_transfer *t = &n->membership->transfer;

    if (!node_raft(n) || n->view.role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    if (name.len && !m)
        return ERR_NOT_FOUND;
    if (t->state != TRANSFER_NONE)
        return ERR_BUSY;
    if (!has_successor(n, m))
        return ERR_INVALID;
    ASSERT(!env_timer_armed(&t->timer));
    /* The transactions that are not admitted meanwhile must not reach -tx-busy-timeout. */
    const uint64_t wait_ms = min_u64(HOLDERS_MS, n->config.transaction.wait_ms / 2);
    t->until_ns = env_now_ns(n->env) + min_u64(wait_ms, n->config.transaction.hold_ms) * ENV_MS_NS;
    t->to = m ? m->id : 0;
    t->done = done;
    t->ctx = ctx;
    env_timer_init(&t->timer, n->env, transfer_timer_fired, n);
    return transfer_continue(n);
}
