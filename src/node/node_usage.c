/* node_usage.c — reports the size of each queue and buffer together with its bound (rq/node.h).
 * Sizes are computed from the elements. A counter that enforces a limit is also reported, with the
 * computed size as its bound, so that a wrong counter shows in either direction. */
#include "node_int.h"

enum { RECOUNT_EVERY = 16 };

static void requests_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct node_config *c = &n->config;
    uint64_t count = 0, bytes = 0, readers = 0, kept = 0, backups = 0;
    uint64_t busy = 0, jobs = 0, probes = 0, probe_bytes = 0;

    /* Free slots are used again before new ones, so those that were never used are at the end. */
    for (uint32_t i = 0; i < n->request.table.cap && n->request.table.slots[i]; i++) {
        const struct request_pending *w = n->request.table.slots[i];
        if (w->state == REQUEST_FREE)
            continue;
        count++;
        bytes += w->payload->len;
        const bool is_exempt = w->args.health || w->args.f.kind == WIRE_LEASE;
        probes += is_exempt;
        probe_bytes += is_exempt ? w->payload->len : 0;
        readers += w->reader != NULL;
        kept += w->read.keeps_connection;
        backups += w->backup != NULL;
        if (!w->in_lane)
            visit(ctx, "bytes of a result", buf_len(&w->out),
                  w->args.f.kind == WIRE_HTTP ? HTTP_RESULT_BYTES : c->limits.result_bytes);
    }
    visit(ctx, "pending requests", count - probes, c->limits.pending_count);
    visit(ctx, "counted requests", n->request.table.live_count, count);
    visit(ctx, "bytes of pending requests", bytes - probe_bytes, c->limits.pending_bytes);
    visit(ctx, "counted bytes of requests", n->request.table.live_bytes, bytes);
    visit(ctx, "bytes that wait for a password check", n->dispatch.authorizing_bytes,
          c->limits.pending_bytes);
    visit(ctx, "read connections in use", readers, c->reader_count);
    EACH_DATABASE (n, d) {
        const struct read_short *s = &d->read.short_reads;
        busy += database_gate_count(d, USER_READER);
        jobs += !list_empty(&s->batch) + s->prefetch_jobs + page_repair_job_count(d);
        visit(ctx, "vacuumed backups", d->read.client_backups.vacuumed,
              database_gate_has(d, USER_BACKUP));
    }
    visit(ctx, "jobs for short reads", n->read.short_reads.jobs, LIMIT_PREFETCH_JOBS);
    visit(ctx, "counted jobs for short reads", n->read.short_reads.jobs, jobs);
    visit(ctx, "counted read connections", busy, readers + jobs);
    visit(ctx, "paused reads", kept, c->reader_count - c->reader_jobs - c->reader_long_jobs - 1);
    visit(ctx, "counted paused reads", n->read.parts_count, kept);
    visit(ctx, "counted running reads", n->read.reads_running + n->read.places.long_count, readers);
    const uint32_t of_node =
        n->read.backups[WIRE_BACKUP_FOR_LOAD] + n->read.backups[WIRE_BACKUP_FOR_STORE];
    visit(ctx, "backups", backups - of_node, c->limits.backups);
    visit(ctx, "backups of the node", of_node, NODE_LOADS + 1);
    visit(ctx, "counted backups", n->read.backups[WIRE_BACKUP_FOR_CLIENT] + of_node, backups);
    /* Each belongs to a pending request, or sends the rest of its result. */
    uint64_t running = 0;
    for (const struct list *l = n->dispatch.forwarded_replies.next;
         l != &n->dispatch.forwarded_replies; l = l->next)
        running += LIST_ENTRY(l, struct forwarded_reply, link)->state != REPLY_SENDING;
    visit(ctx, "forwarded requests", running, count);
}

/* Entries stay in the cache until they are committed and stored. */
static void cache_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    const struct entry_cache *c = &n->replication.cache;
    const uint64_t end = c->first + c->count;
    /* The old entries are many, and a wrong counter stays wrong, so they are seldom added up. */
    const bool all = c->evictable_index < c->first + RECOUNT_EVERY || end % RECOUNT_EVERY == 0;
    uint64_t bytes = 0, kept = 0;

    for (uint64_t index = all ? c->first : c->evictable_index + 1; index < end; index++) {
        const struct log_entry *e = entry_cache_get(c, index);
        bytes += e->len;
        kept += index > c->evictable_index ? e->len : 0;
    }
    if (all)
        visit(ctx, "counted bytes of cached entries", c->bytes, bytes);
    visit(ctx, "bytes of cached entries", (all ? bytes : c->bytes) - kept, c->bytes_max);
}

struct unpublished {
    uint64_t count, bytes, newest;
};

static void unpublished_add(struct unpublished *u, const struct database *d,
                            const struct log_entry *e)
{
    if (!e || !e->of_writer || e->term != d->node->view.hard.term ||
        wire_cmd_database(slice_of(e->payload, e->len)) != d->id)
        return;
    u->count++;
    u->bytes += e->len;
    u->newest = e->len;
}

/* An entry may exceed the limit of unpublished bytes. */
static void writer_usage(const struct database *d, limit_usage_fn *visit, void *ctx)
{
    const struct node *n = d->node;
    struct unpublished u = {0};

    if (d->write.writer.batch.term == n->view.hard.term) {
        for (size_t i = d->slot->first; i < d->slot->end; i++)
            unpublished_add(&u, d, d->slot->entries[i].entry);
        for (uint64_t index = n->routed_index + 1; index <= n->view.last_index; index++)
            unpublished_add(&u, d, entry_cache_get(&n->replication.cache, index));
    }
    visit(ctx, "unpublished entries", u.count, DB_UNPUBLISHED_MAX);
    visit(ctx, "counted unpublished entries", d->write.writer.unpublished_count, u.count);
    visit(ctx, "unpublished bytes", u.bytes - u.newest, n->config.unpublished_bytes);
    visit(ctx, "counted unpublished bytes", d->write.writer.unpublished_bytes, u.bytes);
}

void node_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    if (n->phase != NODE_OPEN)
        return;
    requests_usage(n, visit, ctx);
    cache_usage(n, visit, ctx);
    concurrent_usage(n, visit, ctx);
    statement_tables_usage(&n->request.statements, visit, ctx);
    visit(ctx, "tables of statements", n->request.statements.count, n->catalog.count);
    EACH_DATABASE (n, d) {
        writer_usage(d, visit, ctx);
        wal_pace_usage(d, visit, ctx);
    }
    peer_set_usage(n->peers, visit, ctx);
}
