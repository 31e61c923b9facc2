/* member_request.c — the requests of an operator that only the leader can execute: a removal, a transfer
 * of leadership, an upgrade. Another node sends them to its leader. */
#include "membership_module_int.h"
#include <rq/node/version.h>

int node_remove(struct node *n, const struct node_member_request *o, node_done_fn *done, void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (o->name.len == 0 || o->name.len > WIRE_NAME_MAX)
        return ERR_INVALID;
    if (n->view.role == RAFT_LEADER)
        return member_change_remove(n, o->name, o->timeout_ms, done, ctx);
    return peer_rpc_to_leader(n, RPC_REMOVE, o, done, ctx);
}

int node_stepdown(struct node *n, const struct node_member_request *o, node_done_fn *done,
                  void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (o->name.len > WIRE_NAME_MAX)
        return ERR_NOT_FOUND;
    if (n->view.role == RAFT_LEADER)
        return node_transfer(n, o->name, done, ctx);
    return peer_rpc_to_leader(n, RPC_STEPDOWN, o, done, ctx);
}

int node_upgrade(struct node *n, const struct node_member_request *o, node_done_fn *done, void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (n->view.role == RAFT_LEADER)
        return member_change_upgrade(n, o->version, o->timeout_ms, done, ctx);
    return peer_rpc_to_leader(n, RPC_UPGRADE, o, done, ctx);
}
