/* raft_terms.c — maps log indexes to terms, stored as runs of equal terms. For flow control it also
 * stores the payload sizes of recent entries in a ring buffer. */
#include "raft_int.h"
#include <rq/util/mem.h>
#include <string.h>

int raft_terms_init(struct raft_terms *t, uint32_t run_soft_max, uint32_t run_count)
{
    ASSERT(run_soft_max >= 8);
    memset(t, 0, sizeof(*t));
    t->run_soft_max = run_soft_max;
    t->run_cap = 2 * run_soft_max + run_count;
    t->runs = mem_alloc(
        mem_array_bytes(t->run_cap, sizeof(*t->runs))); /* the unused part is not resident */
    t->bytes = mem_zalloc(RAFT_TERMS_BYTES_RING * sizeof(*t->bytes));
    raft_terms_reset(t, 0, 0);
    return t->runs && t->bytes ? 0 : ERR_NOMEM;
}

void raft_terms_fini(struct raft_terms *t)
{
    mem_free(t->runs);
    mem_free(t->bytes);
}

void raft_terms_reset(struct raft_terms *t, uint64_t index, uint64_t term)
{
    t->base_index = index;
    t->base_term = term;
    t->last_index = index;
    t->run_count = 0;
    t->bytes_from = index + 1;
}

/* Returns the position of the run that contains index; index is in (base_index, last_index]. */
static uint32_t run_of(const struct raft_terms *t, uint64_t index)
{
    /* runs[low].first_index <= index < runs[high].first_index. */
    uint32_t low = 0, high = t->run_count;

    ASSERT(index > t->base_index && index <= t->last_index);
    while (high - low > 1) {
        uint32_t middle = low + (high - low) / 2;
        if (t->runs[middle].first_index <= index)
            low = middle;
        else
            high = middle;
    }
    ASSERT(t->runs[low].first_index <= index);
    return low;
}

uint64_t raft_terms_term_at(const struct raft_terms *t, uint64_t index)
{
    if (index < t->base_index || index > t->last_index)
        return 0;
    if (index == t->base_index)
        return t->base_term;
    return t->runs[run_of(t, index)].term;
}

uint64_t raft_terms_last_term(const struct raft_terms *t)
{
    return t->run_count ? t->runs[t->run_count - 1].term : t->base_term;
}

bool raft_terms_has_room(const struct raft_terms *t, uint64_t term)
{
    return t->run_count < t->run_cap || raft_terms_last_term(t) == term;
}

void raft_terms_push(struct raft_terms *t, uint64_t term, uint32_t bytes)
{
    uint64_t index = t->last_index + 1;

    ASSERT(term >= raft_terms_last_term(t) && term > 0);
    if (t->run_count == 0 || t->runs[t->run_count - 1].term != term) {
        ASSERT(t->run_count < t->run_cap);
        t->runs[t->run_count].first_index = index;
        t->runs[t->run_count].term = term;
        t->run_count++;
    }
    t->last_index = index;
    t->bytes[index % RAFT_TERMS_BYTES_RING] = bytes;
    if (index >= RAFT_TERMS_BYTES_RING)
        t->bytes_from = max_u64(t->bytes_from, index - RAFT_TERMS_BYTES_RING + 1);
}

void raft_terms_truncate(struct raft_terms *t, uint64_t from)
{
    ASSERT(from > t->base_index);
    if (from > t->last_index)
        return;
    while (t->run_count && t->runs[t->run_count - 1].first_index >= from)
        t->run_count--;
    t->last_index = from - 1;
    t->bytes_from = min_u64(t->bytes_from, from);
}

void raft_terms_drop(struct raft_terms *t, uint64_t upto)
{
    uint64_t term = raft_terms_term_at(t, upto);
    uint32_t dropped = 0;

    ASSERT(upto >= t->base_index && upto <= t->last_index);
    if (upto == t->base_index)
        return;
    while (dropped < t->run_count && t->runs[dropped].first_index <= upto)
        dropped++;
    if (upto < t->last_index &&
        (dropped == t->run_count || t->runs[dropped].first_index != upto + 1)) {
        dropped--; /* part of this run is after the snapshot */
        t->runs[dropped].first_index = upto + 1;
    }
    memmove(t->runs, t->runs + dropped, (t->run_count - dropped) * sizeof(*t->runs));
    t->run_count -= dropped;
    t->base_index = upto;
    t->base_term = term;
}

uint64_t raft_terms_below_term(const struct raft_terms *t, uint64_t index, uint64_t term)
{
    ASSERT(index <= t->last_index);
    for (uint32_t i = t->run_count; i > 0; i--) {
        const struct raft_term_run *run = &t->runs[i - 1];
        if (run->first_index > index)
            continue;
        if (run->term <= term)
            return index;
        index = run->first_index - 1;
    }
    return t->base_index;
}

uint32_t raft_terms_bytes_at(const struct raft_terms *t, uint64_t index)
{
    ASSERT(index <= t->last_index);
    return index >= t->bytes_from ? t->bytes[index % RAFT_TERMS_BYTES_RING] : ENTRY_BYTES_GUESS;
}
