/* membership_module.c — creates the state of this folder, and checks it. */
#include "membership_module_int.h"

static void init(struct node *n, void *memory)
{
    n->membership = memory;
    n->membership->node = n;
    n->membership->bootstrap.set.version = n->config.replication.versions.max;
    list_init(&n->membership->address_checks);
    list_init(&n->membership->rpcs);
    cluster_conflict_init(n);
    member_change_init(n);
    succession_init(n);
}

static void fini(struct node *n)
{
    ASSERT(n->membership->rpc_count == 0);
    ASSERT(n->membership->address_check_count == 0);
}

const struct node_part membership_node_part = {
    .bytes = sizeof(struct membership_module), .init = init, .fini = fini};

bool membership_module_has_jobs(const struct node *n)
{
    return cluster_adopt_is_running(n) || n->membership->address_check_count > 0 ||
           n->membership->succession.busy;
}

void membership_module_check(const struct node *n)
{
    ASSERT(list_empty(&n->membership->rpcs) == (n->membership->rpc_count == 0));
}
