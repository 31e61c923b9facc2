/* read_module.c — creates, stops and frees the state of this folder, and reports it. */
#include "read_module_int.h"

static void init(struct node *n, void *memory)
{
    n->read = memory;
    list_init(&n->read->confirming);
    request_read_init(n);
    read_index_init(n);
    (void)err_set(
        &n->read->timeout_text, 0,
        "query timeout: it computed for more than %llu s; a request can set another limit "
        "with the parameter db_timeout",
        (unsigned long long)(n->config.read_timeout_ns / ENV_S_NS));
}

const struct node_part read_node_part = {.bytes = sizeof(struct read_module), .init = init};

void read_module_stop(struct node *n)
{
    request_pending_cancel_all(&n->read->confirming);
    read_long_stop(n);
    change_watch_check(n);
    EACH_DATABASE (n, d)
        request_pending_cancel_all(&d->read->read_queue);
    request_pending_cancel_all(&n->read->places.waiting);
    request_pending_cancel_all(&n->read->paused);
    request_pending_cancel_all(&n->read->index.unsent);
    request_pending_cancel_all(&n->read->index.sent);
    request_pending_cancel_all(&n->read->index.unrouted);
}

/* ---- one database ---------------------------------------------------------------------------- */

static void database_init(struct database *d, void *memory)
{
    d->read = memory;
    d->read->database = d;
    list_init(&d->read->indexed);
    list_init(&d->read->blocked);
    list_init(&d->read->read_queue);
    list_init(&d->read->turn_link);
    read_short_init(d);
}

static void database_fini(struct database *d)
{
    list_remove(&d->read->turn_link);
    list_remove(&d->read->short_reads.link);
}

const struct database_part read_database_part = {.bytes = sizeof(struct database_reads),
                                                 .bytes_per_reader = sizeof(struct read_connection),
                                                 .init = database_init,
                                                 .fini = database_fini};

void read_module_start(struct database *d)
{
    d->read->observed_index = d->state.changed_index;
}

void read_module_stop_database(struct database *d)
{
    request_pending_cancel_all(&d->read->short_reads.queue);
    request_pending_cancel_all(&d->read->short_reads.uncached);
    request_pending_cancel_all(&d->read->blocked);
    request_pending_cancel_all(&d->read->indexed);
}

/* ---- reports --------------------------------------------------------------------------------- */

void read_module_status(const struct node *n, struct node_status *out)
{
    out->pending_reads = list_length(&n->read->places.waiting);
    EACH_DATABASE (n, d)
        out->pending_reads += list_length(&d->read->blocked) + list_length(&d->read->read_queue);
    out->readers.max = n->config.reader_count;
    for (uint32_t i = 0; i < n->config.reader_count; i++) {
        out->readers.open += n->default_db->read->readers[i].open;
        out->readers.busy += n->default_db->read->readers[i].busy;
    }
}

void read_module_counters_add(const struct database *d, struct db_query_counts *sum)
{
    for (uint32_t i = 0; i < d->node->config.reader_count; i++) {
        const struct db_query_counts *c = &d->read->readers[i].counts;
        sum->statements += c->statements;
        sum->errors += c->errors;
        sum->transactions += c->transactions;
    }
}

void read_module_usage(const struct node *n, uint64_t lookup_jobs, uint32_t node_backups_max,
                       limit_usage_fn *visit, void *ctx)
{
    const struct node_config *c = &n->config;
    uint64_t readers = 0, kept = 0, backups = 0, busy = 0, jobs = lookup_jobs;

    EACH_REQUEST (n, req) {
        readers += req->reader != NULL;
        kept += req->read.keeps_connection;
        backups += req->backup != NULL;
    }
    visit(ctx, "read connections in use", readers, c->reader_count);
    EACH_DATABASE (n, d) {
        const struct read_short *s = &d->read->short_reads;
        busy += database_gate_count(d, USER_READER);
        jobs += !list_empty(&s->batch) + s->prefetch_jobs;
        visit(ctx, "vacuumed backups", d->read->client_backups.vacuumed,
              database_gate_has(d, USER_BACKUP));
    }
    visit(ctx, "jobs for short reads", n->read->short_reads.jobs, LIMIT_PREFETCH_JOBS);
    visit(ctx, "counted jobs for short reads", n->read->short_reads.jobs, jobs);
    visit(ctx, "counted read connections", busy, readers + jobs);
    visit(ctx, "paused reads", kept, c->reader_count - c->reader_jobs - c->reader_long_jobs - 1);
    visit(ctx, "counted paused reads", n->read->parts_count, kept);
    visit(ctx, "counted running reads", n->read->reads_running + n->read->places.long_count,
          readers);
    const uint32_t of_node =
        n->read->backups[WIRE_BACKUP_FOR_LOAD] + n->read->backups[WIRE_BACKUP_FOR_STORE];
    visit(ctx, "backups", backups - of_node, c->limits.backups);
    visit(ctx, "backups of the node", of_node, node_backups_max);
    visit(ctx, "counted backups", n->read->backups[WIRE_BACKUP_FOR_CLIENT] + of_node, backups);
}
