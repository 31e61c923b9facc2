/* sim_changes_check.c — at the end of a run, each delivered event must have its row in the ledger,
 * and no row before it may be missing without a GAP event that explains it (S8). */
#include "sim_changes.h"
#include "sim_epoch.h"

#define ULL unsigned long long

static void consumer_check(struct sim *s, const struct sim_consumer *consumer,
                           const struct sim_order *o, const struct sim_epochs *epochs)
{
    uint64_t highest = 0; /* place in the whole ledger */
    bool has_gap = false;

    for (size_t i = 0; i < consumer->count && !s->result->violated; i++) {
        const struct change *c = &consumer->at[i];
        const struct sim_epoch *x = sim_epoch_of(epochs, c->row);
        uint64_t in_epoch = c->row % SIM_EPOCH_ROWS + (c->row >= SIM_EPOCH_ROWS);
        has_gap |= c->follows_gap;
        if (o->forgets && (!x || in_epoch > x->rows))
            continue; /* a load has removed it before any response showed it */
        uint64_t place = x ? x->base + in_epoch : UINT64_MAX;
        uint64_t op = place <= o->rows ? o->ledger[place - 1] : UINT64_MAX;
        sim_evaluated(s, SIM_S8);
        if (op == UINT64_MAX || (op && c->op && op != c->op))
            sim_violate(s, SIM_S8, "%s got write %llu in row %llu, but the ledger has not",
                        consumer->name, (ULL)c->op, (ULL)c->row);
        if (place <= highest && !consumer->repeats)
            sim_violate(s, SIM_S8, "%s got row %llu again or late", consumer->name, (ULL)c->row);
        if (place <= highest || s->result->violated)
            continue;
        /* The first row after a load has no predecessor with an event. */
        if (!has_gap && place > highest + 1 && c->row % SIM_EPOCH_ROWS > 1)
            sim_violate(s, SIM_S8, "%s did not get row %llu before row %llu", consumer->name,
                        (ULL)c->row - 1, (ULL)c->row);
        highest = place;
        has_gap = false;
    }
}

void sim_changes_check(struct sim *s, const struct sim_order *o, const struct sim_epochs *epochs)
{
    consumer_check(s, &s->changes->delivered, o, epochs);
    consumer_check(s, &s->changes->streamed, o, epochs);
}
