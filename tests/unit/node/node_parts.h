/* node_parts.h — for tests of single files of src/node: a node with nothing but the struct of `default`. */
#ifndef NODE_PARTS_H
#define NODE_PARTS_H

#include "node_state.h"

static inline bool never_impaired(const struct node *n)
{
    (void)n;
    return false;
}

/* n: zeros, with env, events and config. On its LOOP; the memory ends with the simulated host. */
static void partial_node_init(struct node *n)
{
    n->config.db.memory.statement_tables = mem_plan_of(0).statement_tables;
    node_parts_init(n, mem_must_zalloc(node_parts_bytes()));
    n->default_db = database_new(database_slot_new(n, catalog_add_default(&n->catalog)));
    n->default_db->phase = NODE_OPEN;
}

#endif
