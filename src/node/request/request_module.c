/* request_module.c — creates, stops and frees the state of this folder, and reports it. */
#include "request_module_int.h"

static void init(struct node *n, void *memory)
{
    n->request = memory;
    list_init(&n->request->submitted);
    request_retry_init(n);
    request_stall_init(n);
    statement_tables_init(&n->request->statements, n->config.db.memory.statement_tables);
}

static void fini(struct node *n)
{
    statement_tables_fini(&n->request->statements);
    ASSERT(n->request->table.live_count == 0);
    request_table_fini(&n->request->table);
}

const struct node_part request_node_part = {
    .bytes = sizeof(struct request_module), .init = init, .fini = fini};

void request_module_stop(struct node *n)
{
    env_timer_disarm(&n->request->retry_timer);
    env_timer_disarm(&n->request->stall.timer);
    request_pending_cancel_all(&n->request->submitted);
}

void request_module_limit_statements(struct node *n, size_t bytes)
{
    n->request->statements.bytes_max = bytes;
}

void request_module_check(const struct node *n)
{
    const struct request_table *t = &n->request->table;

    ASSERT(t->live_count + t->free_count == t->cap);
}

void request_module_status(const struct node *n, struct node_status *out)
{
    out->pending_writes = n->request->table.live_count;
    out->pending_bytes = n->request->table.live_bytes;
}

uint64_t request_module_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct limits *limits = &n->config.limits;
    uint64_t count = 0, bytes = 0, exempt = 0, exempt_bytes = 0;

    EACH_REQUEST (n, req) {
        const bool is_exempt = req->args.health || req->args.f.kind == WIRE_LEASE;
        count++;
        bytes += req->payload->len;
        exempt += is_exempt;
        exempt_bytes += is_exempt ? req->payload->len : 0;
        if (!req->in_lane)
            visit(ctx, "bytes of a result", buf_len(&req->out),
                  req->args.f.kind == WIRE_HTTP ? HTTP_RESULT_BYTES : limits->result_bytes);
    }
    visit(ctx, "pending requests", count - exempt, limits->pending_count);
    visit(ctx, "counted requests", n->request->table.live_count, count);
    visit(ctx, "bytes of pending requests", bytes - exempt_bytes, limits->pending_bytes);
    visit(ctx, "counted bytes of requests", n->request->table.live_bytes, bytes);
    statement_tables_usage(&n->request->statements, visit, ctx);
    visit(ctx, "tables of statements", n->request->statements.count, n->catalog.count);
    return count;
}
