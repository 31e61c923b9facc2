/* slot_module.c — creates and frees the state of this folder. */
#include "slot_module_int.h"

static void init(struct node *n, void *memory)
{
    n->slots = memory;
    list_init(&n->databases.all);
    list_init(&n->databases.by_use);
    list_init(&n->databases.due);
    list_init(&n->databases.slots);
    list_init(&n->databases.wanted);
    cpu_share_init(n);
}

static void fini(struct node *n)
{
    struct list *slots = &n->databases.slots;

    ASSERT(n->databases.count == 0);
    while (!list_empty(slots))
        database_slot_free(LIST_ENTRY(slots->next, struct database_slot, link));
}

const struct node_part slot_node_part = {
    .bytes = sizeof(struct slot_module), .init = init, .fini = fini};

static void database_init(struct database *d, void *memory)
{
    d->activity = memory;
    d->activity->database = d;
    database_gate_init(d);
}

const struct database_part slot_database_part = {
    .bytes = sizeof(struct database_activity), .init = database_init, .fini = database_gate_fini};
