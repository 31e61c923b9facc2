/* apply_memory.c — limits how many databases in memory grow at the same time (docs/decisions/0067).
 *
 * A database cannot be closed while it applies entries. If many caught up side by side, all of them
 * would be in memory before the first one has finished. So beyond half of the limit, a database that
 * grows much waits until no other one does. It waits only for running jobs, never for further entries. */
#include "node_int.h"

enum { PAGE_MEMORY_BYTES = 2 * WIRE_PAGE_BYTES }; /* in the WAL and in the main file */

/* Near the level at which jobs wait for memory, each batch of a large database counts, because a
 * database cannot be closed while its job waits. */
static bool grows_much(const struct database *d)
{
    enum { LEVEL_NEAR = 9 }; /* in sixteenths of the limit */
    const struct mem_budget *b = d->node->config.db.budget;
    uint64_t bytes = d->apply.growth.earlier_bytes + d->apply.growth.batch_bytes;

    if (bytes == 0)
        return false;
    if (b->pages > mem_budget_pages_max(b, LEVEL_NEAR))
        bytes += d->apply.state.page_count * WIRE_PAGE_BYTES;
    return !mem_budget_is_small(b, bytes);
}

static bool is_growing(const struct database *d)
{
    return grows_much(d) && (d->apply.busy || d->apply.load.busy);
}

bool apply_memory_must_wait(const struct database *d)
{
    const struct mem_budget *b = d->node->config.db.budget;
    uint64_t expected_bytes = d->apply.growth.batch_bytes;
    bool others_grow = false;

    /* Skipping the entries of other databases takes no memory. */
    if (!grows_much(d) || !database_slot_oldest(d->slot))
        return false;
    EACH_DATABASE (d->node, other) {
        if (other == d || !is_growing(other))
            continue;
        others_grow = true;
        expected_bytes += other->apply.growth.batch_bytes;
    }
    return others_grow && b->pages + expected_bytes > b->limit / 2;
}

bool apply_memory_allows_close(const struct database *d)
{
    return apply_memory_must_wait(d) && !is_growing(d) && d->apply.count == 0 &&
           d->apply.state.complete_index == d->applied_index;
}

bool apply_memory_any_grows(const struct node *n)
{
    EACH_DATABASE (n, d)
        if (is_growing(d))
            return true;
    return false;
}

uint64_t apply_memory_wal_max(const struct node *n)
{
    enum { MEMORY_SHARE = 8 };
    const struct db_config *c = &n->config.db;

    return c->budget && !c->on_disk ? c->budget->limit / MEMORY_SHARE : UINT64_MAX;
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
    const struct db_config *c = &d->node->config.db;
    struct log_apply *a = &d->apply;

    if (!c->budget || c->on_disk || !d->is_pooled)
        return true;
    a->growth.batch_bytes = 0;
    for (uint32_t i = 0; i < a->count; i++)
        a->growth.batch_bytes += page_count_of(&a->entries[i]) * PAGE_MEMORY_BYTES;
    a->growth.pages_before = a->state.page_count;
    a->growth.continues = a->count < d->slot->end - d->slot->first;
    return !apply_memory_must_wait(d);
}

/* Pages that a batch has only rewritten do not count, because a checkpoint frees their memory. Otherwise
 * a flood of updates would keep all other databases waiting. Within a series there is no checkpoint. */
static uint64_t kept_bytes(const struct database *d)
{
    const struct log_apply *a = &d->apply;
    const uint64_t pages = max_u64(a->state.page_count, a->growth.pages_before);

    if (a->state.complete_index != d->applied_index)
        return a->growth.batch_bytes;
    return (pages - a->growth.pages_before) * PAGE_MEMORY_BYTES;
}

static uint64_t next_index(const struct database *d)
{
    return d->slot->entries[d->slot->first].index;
}

struct database *apply_memory_on_batch_end(struct database *d)
{
    struct apply_growth *g = &d->apply.growth;
    const bool grew_much = grows_much(d);
    const uint64_t kept = g->continues ? kept_bytes(d) : 0;
    struct database *oldest = NULL;

    *g = (struct apply_growth){.earlier_bytes = g->continues ? g->earlier_bytes + kept : 0};
    if (!grew_much || (kept > 0 && grows_much(d)))
        return NULL;
    EACH_DATABASE (d->node, other) {
        if (other == d || !grows_much(other) || is_growing(other) ||
            database_slot_is_empty(other->slot))
            continue;
        database_schedule(other);
        /* The entries of a damaged database stay the oldest ones until its repair. */
        if (other->phase != NODE_OPEN || !database_access_allows(other, USE_WRITER))
            continue;
        if (!oldest || next_index(other) < next_index(oldest))
            oldest = other;
    }
    return oldest;
}
