/* node_usage.c — reports the size of each queue and buffer together with its bound (rq/node.h).
 * Sizes are computed from the elements. A counter that enforces a limit is also reported, with the
 * computed size as its bound, so that a wrong counter shows in either direction. */
#include "node_int.h"

enum { RECOUNT_EVERY = 16 };

static void requests_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct request_module *r = &n->request;
    const struct node_config *c = &n->config;
    uint64_t count = 0, bytes = 0, readers = 0, kept = 0, backups = 0;
    bool short_job = r->short_reads.batch.next != &r->short_reads.batch;

    for (uint32_t i = 0; i < r->table.cap; i++) {
        const struct request_pending *w = r->table.slots[i];
        if (!w || w->state == REQUEST_FREE)
            continue;
        count++;
        bytes += w->payload->len;
        readers += w->reader != NULL;
        kept += w->read.keeps_connection;
        backups += w->backup != NULL;
        if (!w->in_lane)
            visit(ctx, "bytes of a result", buf_len(&w->out),
                  w->args.f.kind == WIRE_HTTP ? HTTP_RESULT_BYTES : c->limits.result_bytes);
    }
    visit(ctx, "pending requests", count, c->limits.pending_count);
    visit(ctx, "counted requests", r->table.live_count, count);
    visit(ctx, "bytes of pending requests", bytes, c->limits.pending_bytes);
    visit(ctx, "counted bytes of requests", r->table.live_bytes, bytes);
    visit(ctx, "bytes that wait for a password check", r->authorizing_bytes,
          c->limits.pending_bytes);
    visit(ctx, "read connections in use", readers, c->reader_count);
    visit(ctx, "counted read connections", r->readers_busy,
          readers + short_job + r->short_reads.prefetch_jobs + n->snapshot.pages.lookups);
    visit(ctx, "prefetches", r->short_reads.prefetch_jobs, LIMIT_PREFETCH_JOBS);
    visit(ctx, "paused reads", kept, c->reader_count - c->reader_jobs - c->reader_long_jobs - 1);
    visit(ctx, "counted paused reads", r->parts_count, kept);
    visit(ctx, "counted running reads", r->reads_running + r->reading.long_count, readers);
    visit(ctx, "backups", backups, c->limits.backups);
    visit(ctx, "counted backups", r->backup_count, backups);
    visit(ctx, "vacuumed backups", r->vacuum_count, backups > 0);
    /* Each belongs to a pending request, or sends the rest of its result. */
    uint64_t running = 0;
    for (const struct list *l = r->forwarded_replies.next; l != &r->forwarded_replies; l = l->next)
        running += LIST_ENTRY(l, struct forwarded_reply, link)->state != REPLY_SENDING;
    visit(ctx, "forwarded requests", running, count);
}

/* An entry may exceed the limit of unpublished bytes. Entries stay until they are committed and
 * stored. */
static void entries_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct entry_cache *c = &n->replication.cache;
    const struct writer *x = &n->request.writer;
    uint64_t bytes = 0, kept = 0, own_count = 0, own_bytes = 0, newest = 0;
    uint64_t end = c->first + c->count;
    uint64_t old = c->evictable_index < n->applied_index ? c->evictable_index : n->applied_index;
    /* The old entries are many, and a wrong counter stays wrong, so they are seldom added up. */
    bool all = old < c->first + RECOUNT_EVERY || end % RECOUNT_EVERY == 0;

    for (uint64_t index = all ? c->first : old + 1; index < end; index++) {
        const struct log_entry *e = entry_cache_get(c, index);
        bytes += e->len;
        kept += index > c->evictable_index ? e->len : 0;
        if (!e->of_writer || index <= n->applied_index || e->term != n->view.hard.term)
            continue;
        own_count++;
        own_bytes += e->len;
        newest = e->len;
    }
    if (all)
        visit(ctx, "counted bytes of cached entries", c->bytes, bytes);
    visit(ctx, "bytes of cached entries", (all ? bytes : c->bytes) - kept, c->bytes_max);
    visit(ctx, "unpublished entries", own_count, DB_UNPUBLISHED_MAX);
    visit(ctx, "counted unpublished entries", x->unpublished_count, own_count);
    visit(ctx, "unpublished bytes", own_bytes - newest, n->config.unpublished_bytes);
    visit(ctx, "counted unpublished bytes", x->unpublished_bytes, own_bytes);
}

static void wal_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    enum { WRITES_UNDER_WAY = 16 };
    const struct wal_pace *p = &n->snapshot.wal_pace;

    if (p->start_bytes)
        visit(ctx, "bytes of the WAL", n->request.apply.state.wal_used_bytes,
              2 * p->start_bytes + WRITES_UNDER_WAY * p->growth_bytes);
}

void node_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    if (n->phase != NODE_OPEN)
        return;
    requests_usage(n, visit, ctx);
    entries_usage(n, visit, ctx);
    wal_usage(n, visit, ctx);
    peer_set_usage(n->peers, visit, ctx);
}
