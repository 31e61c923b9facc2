/* forward_module.c — creates the state of this folder. */
#include "forward_module_int.h"

static void init(struct node *n, void *memory)
{
    n->forward = memory;
    list_init(&n->forward->sent);
    list_init(&n->forward->http.running);
}

const struct node_part forward_node_part = {.bytes = sizeof(struct forward_module), .init = init};
