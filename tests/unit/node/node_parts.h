/* node_parts.h — for tests of single files of src/node: a node with nothing but the struct of `default`. */
#ifndef NODE_PARTS_H
#define NODE_PARTS_H

#include "node_int.h"

static inline bool never_impaired(const struct node *n)
{
    (void)n;
    return false;
}

/* n: zeros, with env, events and config. On its LOOP; the memory ends with the simulated host. */
static void node_parts_init(struct node *n)
{
    database_pool_init(n);
    log_route_init(n);
    request_stall_init(n);
    snapshot_module_create(n);
    statement_tables_init(&n->request.statements, mem_plan_of(0).statement_tables);
    n->default_db = database_new(database_slot_new(n, catalog_add_default(&n->catalog)));
    n->default_db->phase = NODE_OPEN;
}

#endif
