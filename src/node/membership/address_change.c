/* address_change.c — transfers leadership if the configuration has an old address of this node.
 *
 * The node was started with another address, and elected before it could join again (daemon.md
 * §3.3). Connections that it opens work, but requests for the leader go to the old address, also
 * its own join request. So it transfers leadership to a member with a correct address. */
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

void address_change_check(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *self = conf_member_by_id(conf, n->id);

    if (n->phase != NODE_OPEN || n->view.role != RAFT_LEADER || n->membership.transfer.active ||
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
