/* node_identity.c — the term and the cluster of this node (rq/node/identity.h). */
#include "node_int.h"
#include <rq/node/identity.h>

uint64_t node_term(const struct node *n)
{
    return n->view.hard.term;
}

uint64_t node_cluster_id(const struct node *n)
{
    return n->phase == NODE_OPEN && node_conf(n) ? n->cluster_id : 0;
}

bool node_is_of_cluster(const struct node *n, uint64_t cluster_id)
{
    ASSERT(cluster_id != 0);
    if (node_cluster_id(n) == 0)
        return false;
    for (uint32_t i = 0; i < WIRE_FORMER_MAX && !node_former_is_pending(n); i++)
        if (node_conf(n)->former[i].cluster_id == cluster_id)
            return true;
    return n->cluster_id == cluster_id;
}
