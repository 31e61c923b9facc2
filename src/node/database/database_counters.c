/* database_counters.c — adds the counters of one database to those of the node. */
#include "database_module_int.h"

static void counts_add(struct db_query_counts *sum, const struct db_query_counts *c)
{
    sum->statements += c->statements;
    sum->errors += c->errors;
    sum->transactions += c->transactions;
}

static void writer_counters_add(const struct database *d, struct node_writer_counters *sum)
{
    const struct db_state *s = &d->state;
    const struct db_counters *c = &s->counters;

    sum->statements_prepared += s->statements_prepared;
    sum->statements_cached += s->statements_cached;
    sum->batches += s->batches;
    sum->batches_redone += s->batches_redone;
    counts_add(&sum->db.executions, &c->executions);
    counts_add(&sum->db.requests, &c->requests);
    sum->db.loads += c->loads;
    sum->db.vacuums.done += c->vacuums.done;
    sum->db.vacuums.failed += c->vacuums.failed;
    sum->db.optimizes.done += c->optimizes.done;
    sum->db.optimizes.failed += c->optimizes.failed;
    sum->db.checkpoints += c->checkpoints;
    sum->db.checkpoint_errors += c->checkpoint_errors;
    sum->db.readers_ended += c->readers_ended;
    if (d->id != WIRE_DEFAULT_ID) /* these are rqlite's, and cannot be added */
        return;
    sum->db.vacuums.last_ns = c->vacuums.last_ns;
    sum->db.optimizes.last_ns = c->optimizes.last_ns;
    sum->db.open_ns = c->open_ns;
    sum->db.checkpoint_last_ns = c->checkpoint_last_ns;
}

void node_counters_add(const struct database *d, struct node_counters *out)
{
    writer_counters_add(d, &out->writers);
    snapshot_module_counters_add(d, out);
    read_module_counters_add(d, &out->queries);
}
