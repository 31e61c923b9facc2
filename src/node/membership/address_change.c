/* address_change.c — transfers leadership if the configuration has an old address of this node.
 *
 * The node was started with another address, and elected before it could join again (daemon.md
 * §3.3). Connections that it opens work, but requests for the leader go to the old address, also
 * its own join request. So it transfers leadership to a member with a correct address.
 * The only voter instead checks that its old address is free. */
#include "node_int.h"

/* Returns true if the address in the handshake of the member is that of the configuration. */
static bool can_be_found(const struct node *n, const struct wire_member *m)
{
    for (uint32_t i = 0; i < n->replication.conn_count; i++)
        if (n->replication.conns[i].id == m->id &&
            strcmp(n->replication.conns[i].raft_addr, m->addr) == 0)
            return true;
    return false;
}

static void old_address_probed(void *ctx, int rc, const char *why)
{
    struct node *n = ctx;

    (void)rc, (void)why;
    n->membership.conflict.old_address = OLD_ADDRESS_FREE;
}

/* If the original of this node answers there, the handshake stops this node (member_copy.c). */
static void old_address_probe(struct node *n)
{
    enum { TIMEOUT_MS = 2000 };
    struct cluster_conflict *c = &n->membership.conflict;

    if (c->old_address != OLD_ADDRESS_UNCHECKED || !member_copy_is_unchecked(n))
        return;
    const int rc =
        peer_rpc_dial(n, RPC_PROBE, node_member(n, n->id)->addr, TIMEOUT_MS, old_address_probed, n);
    if (rc == 0)
        c->old_address = OLD_ADDRESS_PROBING;
    else if (rc == ERR_INVALID)
        c->old_address = OLD_ADDRESS_FREE;
}

void address_change_check(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *self = conf_member_by_id(conf, n->id);

    old_address_probe(n);
    if (n->phase != NODE_OPEN || n->view.role != RAFT_LEADER || leader_transfer_is_active(n) ||
        !self || strcmp(self->addr, n->raft_addr) == 0)
        return;
    for (uint32_t i = 0; i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        if (m == self || !m->voter || !can_be_found(n, m))
            continue;
        env_log(n->env, "store",
                "the cluster has address %s for this node, its address is %s: transferring "
                "leadership to %s",
                self->addr, n->raft_addr, m->name);
        if (node_transfer(n, slice_str(m->name), NULL, NULL) == 0)
            return;
    }
}
