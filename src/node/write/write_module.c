/* write_module.c — creates, stops and frees the state of this folder, passes the events of Raft to its
 * files, and reports it. */
#include "write_module_int.h"

static void init(struct node *n, void *memory)
{
    n->write = memory;
    list_init(&n->write->changes);
    list_init(&n->write->leases.waiting);
    concurrent_init(n);
    disk_reserve_init(n);
}

const struct node_part write_node_part = {.bytes = sizeof(struct write_module), .init = init};

void write_module_on_appended(struct node *n, uint64_t first, uint32_t count)
{
    struct database *d = n->write->proposer;

    if (n->write->leases.proposal)
        lease_request_on_appended(n);
    else if (!d)
        request_database_on_appended(n);
    else if (d->write->writer.proposal)
        writer_on_appended(d);
    else
        request_write_on_appended(d, first, count);
}

void write_module_on_step_down(struct node *n)
{
    n->write->pause_ms = 0;
    EACH_DATABASE (n, d) {
        writer_on_step_down(d);
        request_write_on_step_down(n, &d->write->proposed);
    }
    request_write_on_step_down(n, &n->write->changes);
    lease_request_wake_all(n);
    hosts_forget(n);
}

void write_module_stop(struct node *n)
{
    request_pending_cancel_all(&n->write->changes);
    request_pending_cancel_all(&n->write->leases.waiting);
    concurrent_fini(n);
    hosts_forget(n);
}

/* ---- one database ---------------------------------------------------------------------------- */

static void database_init(struct database *d, void *memory)
{
    d->write = memory;
    d->write->database = d;
    list_init(&d->write->queue);
    list_init(&d->write->entry_queue);
    list_init(&d->write->proposed);
    writer_init(d);
    writer_holder_init(d);
    auto_maintenance_init(d);
    load_pace_init(d);
}

const struct database_part write_database_part = {
    .bytes = sizeof(struct database_writes), .init = database_init, .fini = writer_fini};

void write_module_stop_database(struct database *d)
{
    env_timer_disarm(&d->write->pace.timer);
    writer_on_step_down(d);
    request_pending_cancel_all(&d->write->queue);
    request_pending_cancel_all(&d->write->proposed);
    request_pending_cancel_all(&d->write->entry_queue);
    request_pending_cancel_all(&d->write->holder.waiting);
    request_pending_cancel_all(&d->write->holder.blocked);
}

void write_module_check(const struct database *d)
{
    const struct list *proposed = &d->write->proposed;
    uint64_t index = 0;

    ASSERT(d->node->view.role == RAFT_LEADER || d->write->holder.transaction == 0);
    for (const struct list *l = proposed->next; l != proposed; l = l->next) {
        const struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        ASSERT(w->index >= index && w->term != 0 && w->database == d);
        index = w->index;
    }
}

/* ---- reports --------------------------------------------------------------------------------- */

void write_module_status(const struct node *n, struct node_status *out)
{
    out->strong_read_term = n->write->strong_read_term;
    out->disk.free_bytes = n->write->space.free_bytes;
    out->disk.reserve_bytes = n->write->space.reserve_bytes;
    out->disk.low = n->write->space.low;
    out->transfers.write_pause_ms = n->write->pause_ms;
    out->write_delay = write_admission_status(n);
}

void write_module_counters_add(const struct database *d, struct node_writer_counters *sum)
{
    const struct writer_holder *holder = &d->write->holder;

    sum->waiting += list_length(&d->write->queue) + list_length(&holder->waiting) +
                    list_length(&holder->blocked);
    sum->held += holder->transaction != 0;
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

    if (d->write->writer.batch.term == n->view.hard.term) {
        for (size_t i = d->slot->first; i < d->slot->end; i++)
            unpublished_add(&u, d, d->slot->entries[i].entry);
        for (uint64_t index = n->routed_index + 1; index <= n->view.last_index; index++)
            unpublished_add(&u, d, log_cache_get(n, index));
    }
    visit(ctx, "unpublished entries", u.count, DB_UNPUBLISHED_MAX);
    visit(ctx, "counted unpublished entries", d->write->writer.unpublished_count, u.count);
    visit(ctx, "unpublished bytes", u.bytes - u.newest, n->config.unpublished_bytes);
    visit(ctx, "counted unpublished bytes", d->write->writer.unpublished_bytes, u.bytes);
}

void write_module_usage(const struct node *n, limit_usage_fn *visit, void *ctx)
{
    concurrent_usage(n, visit, ctx);
    EACH_DATABASE (n, d)
        writer_usage(d, visit, ctx);
}
