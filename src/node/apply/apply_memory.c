/* apply_memory.c — limits how many databases in memory grow at the same time (docs/decisions/0067).
 *
 * A database cannot be closed while it has queued entries. If many caught up side by side, all of them
 * would be in memory before the first one has finished. So beyond half of the limit, a database that
 * grows much waits until no other one does. It waits only for running jobs, never for further entries. */
#include "node_int.h"

static bool grows_much(const struct database *d)
{
    const uint64_t bytes = d->apply.growth.bytes;

    return bytes > 0 && !mem_budget_is_small(d->node->config.db.budget, bytes);
}

static bool is_growing(const struct database *d)
{
    return grows_much(d) && (d->apply.busy || d->apply.load.busy);
}

bool apply_memory_must_wait(const struct database *d)
{
    const struct mem_budget *b = d->node->config.db.budget;
    uint64_t others_bytes = 0;

    if (!grows_much(d))
        return false;
    EACH_DATABASE (d->node, other)
        if (other != d && is_growing(other))
            others_bytes += other->apply.growth.bytes;
    return others_bytes > 0 && b->pages + others_bytes + d->apply.growth.bytes > b->limit / 2;
}

/* The length of an entry says little, because a few bytes can stand for a whole page. */
static uint64_t page_count_of(const struct db_entry *e)
{
    struct wire_cmd cmd;
    struct wire_delta delta;
    struct wire_page page;
    uint64_t count = 0;

    if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_kind_of(e->payload) != WIRE_CMD_DELTA ||
        wire_cmd_open(e->payload, true, &cmd) != 0) /* db_apply reports that */
        return 0;
    wire_delta_open(&cmd, &delta);
    while (wire_delta_next_page(&delta.pages, &page))
        count++;
    return count;
}

bool apply_memory_admits_batch(struct database *d)
{
    enum { COPIES = 2 }; /* of a page: in the WAL and in the main file */
    const struct db_config *c = &d->node->config.db;
    struct log_apply *a = &d->apply;

    if (!c->budget || c->on_disk || !d->is_pooled)
        return true;
    a->growth.bytes = a->growth.earlier_bytes;
    for (uint32_t i = 0; i < a->count; i++)
        a->growth.bytes += COPIES * page_count_of(&a->entries[i]) * WIRE_PAGE_BYTES;
    if (apply_memory_must_wait(d))
        return false;
    const bool empties_queue = a->count == d->slot->end - d->slot->first;
    a->growth.earlier_bytes = empties_queue ? 0 : a->growth.bytes;
    return true;
}

void apply_memory_on_batch_end(struct database *d)
{
    const bool grew_much = grows_much(d);

    d->apply.growth.bytes = d->apply.growth.earlier_bytes;
    if (!grew_much || grows_much(d))
        return;
    EACH_DATABASE (d->node, other)
        if (grows_much(other))
            database_schedule(other);
}
