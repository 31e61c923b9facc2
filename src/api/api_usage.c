/* api_usage.c — reports the size of each queue and buffer together with its bound (rq/api.h), in
 * the way of node_usage.c. */
#include "api_queue.h"

/* The transport delivers this much at once, so input may exceed a limit by it. */
enum { READ_BYTES_MAX = 64 * 1024 };

static void conns_usage(const struct api *a, limit_usage_fn *visit, void *ctx)
{
    const struct limits *max = &a->limits;
    uint64_t served = 0, open = 0, input_bytes = 0;

    for (const struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        input_bytes += c->input_bytes;
        open += c->state != API_CONN_CLOSED;
        if (c->state != API_CONN_OPEN)
            continue;
        served += !c->in_reserve;
        visit(ctx, "waiting input of a connection", buf_len(&c->in),
              max->http_waiting_bytes + READ_BYTES_MAX);
        visit(ctx, "connections that are read beyond a limit",
              c->reading && (buf_len(&c->in) >= max->http_waiting_bytes ||
                             (!c->busy && env_stream_pending(c->stream) > max->http_output_bytes)),
              0);
        visit(ctx, "parts that are read before the last one was sent",
              c->busy && c->request.in_parts && !c->request.part_due &&
                  env_stream_pending(c->stream) > 0,
              0);
    }
    visit(ctx, "connections", served, a->conn_max);
    visit(ctx, "connections with the reserve", open, a->conn_max + max->http_refusals);
    visit(ctx, "counted connections", a->conn_count - a->conn_closed_count, open);
    visit(ctx, "counted bytes of input", a->bytes.input, input_bytes);
}

static void queue_usage(const struct api_queued *d, limit_usage_fn *visit, void *ctx)
{
    const struct api *a = d->api;
    const struct api_queue *q = &d->queue;
    uint64_t count = list_length(&q->items), blocked = list_length(&d->blocked);

    api_queue_check(q);
    visit(ctx, "queued writes", count, q->config.capacity);
    if (count > 1) /* one request is accepted with any size */
        visit(ctx, "bytes of queued writes", q->bytes, a->limits.queue_bytes);
    visit(ctx, "writes of a batch", list_length(&q->batch.items), q->config.batch_size);
    visit(ctx, "writes that wait for the queue", blocked, a->limits.queue_blocked_count);
    visit(ctx, "counted writes that wait", d->blocked_count, blocked);
}

void api_usage(const struct api *a, limit_usage_fn *visit, void *ctx)
{
    conns_usage(a, visit, ctx);
    for (struct list *l = a->databases.queues.next; l != &a->databases.queues; l = l->next)
        queue_usage(api_queued_of(l), visit, ctx);
    api_streams_usage(a, visit, ctx);
}
