/* dispatch_module.c — creates and frees the state of this folder, and reports it. */
#include "dispatch_module_int.h"

static void init(struct node *n, void *memory)
{
    n->dispatch = memory;
    list_init(&n->dispatch->forwarded_replies);
    list_init(&n->dispatch->authorizing);
}

const struct node_part dispatch_node_part = {
    .bytes = sizeof(struct dispatch_module), .init = init, .fini = forwarded_reply_fini};

bool dispatch_module_serves_others(const struct node *n)
{
    return !list_empty(&n->dispatch->forwarded_replies) || !list_empty(&n->dispatch->authorizing);
}

void dispatch_module_usage(const struct node *n, uint64_t request_count, limit_usage_fn *visit,
                           void *ctx)
{
    const struct list *replies = &n->dispatch->forwarded_replies;
    uint64_t running = 0;

    visit(ctx, "bytes that wait for a password check", n->dispatch->authorizing_bytes,
          n->config.limits.pending_bytes);
    /* Each belongs to a pending request, or sends the rest of its result. */
    for (const struct list *l = replies->next; l != replies; l = l->next)
        running += LIST_ENTRY(l, struct forwarded_reply, link)->state != REPLY_SENDING;
    visit(ctx, "forwarded requests", running, request_count);
}
