/* node_identity.c — the term and the cluster of this node (rq/node/identity.h). */
#include "replication_module_int.h"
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
    const struct wire_former *former = wire_conf_former(node_conf(n), cluster_id);
    return n->cluster_id == cluster_id || (former && !former->is_copy);
}

uint64_t node_original_id(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    return conf && conf->former[0].is_copy ? conf->former[0].cluster_id : 0;
}

bool node_lacks_first_entry(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    const uint64_t missing = n->view.hard.missing_index;

    if (missing == 0 || !conf)
        return false;
    /* Otherwise the entry is missing because the data directory was replaced by an older copy. */
    const bool is_yet_to_be_appended = conf->cluster_id != n->cluster_id;
    const bool is_yet_to_be_durable =
        conf->former[0].cluster_id != 0 && missing == conf->former[0].last_index + 1;
    return is_yet_to_be_appended || is_yet_to_be_durable;
}
