/* sim_changes_check.c — at the end of a run, each delivered event must have its row in the ledger,
 * and no row before it may be missing without a GAP event that explains it (S8). */
#include "sim_changes.h"
#include "sim_epoch.h"

#define ULL unsigned long long

/* number: of a write; 0: the writer of the row is not known. */
static bool may_be_of_program(const struct sim_order *o, uint64_t number)
{
    for (size_t i = 0; i < o->count; i++)
        if (o->client_ops[i].number == number && o->client_ops[i].as_pages)
            return true;
    return number == 0;
}

/* c is at `place` in the whole ledger, and the consumer has nothing between `highest` and c. Returns
 * a row since the last load that the gap does not excuse; 0: none. */
static uint64_t missing_row(const struct sim_order *o, const struct change *c, uint64_t place,
                            uint64_t highest, enum sim_gap gap)
{
    if (gap == SIM_GAP_LOSS)
        return 0;
    for (uint64_t back = 1; back < c->row % SIM_EPOCH_ROWS && place - back > highest; back++)
        if (gap == SIM_GAP_NONE || !may_be_of_program(o, o->ledger[place - back - 1]))
            return c->row - back;
    return 0;
}

static void consumer_check(struct sim *s, const struct sim_consumer *consumer,
                           const struct sim_order *o, const struct sim_epochs *epochs)
{
    uint64_t highest = 0; /* place in the whole ledger */
    enum sim_gap gap = SIM_GAP_NONE;

    for (size_t i = 0; i < consumer->count && !s->result->violated; i++) {
        const struct change *c = &consumer->at[i];
        const struct sim_epoch *x = sim_epoch_of(epochs, c->row);
        uint64_t in_epoch = c->row % SIM_EPOCH_ROWS + (c->row >= SIM_EPOCH_ROWS);
        if (c->gap > gap)
            gap = c->gap;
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
        const uint64_t missing = missing_row(o, c, place, highest, gap);
        if (missing)
            sim_violate(s, SIM_S8, "%s did not get row %llu before row %llu", consumer->name,
                        (ULL)missing, (ULL)c->row);
        highest = place;
        gap = SIM_GAP_NONE;
    }
}

void sim_changes_expect(struct sim *s, const struct sim_client_ops *ops,
                        const struct sim_epoch_row *ledger, size_t rows)
{
    const struct sim_order o = {.client_ops = ops->at, .count = ops->count};

    while (rows > 0 && may_be_of_program(&o, ledger[rows - 1].op))
        rows--;
    if (rows > 0 && ledger[rows - 1].row % SIM_EPOCH_ROWS != 0) /* not the row of a load */
        s->changes->last_sql_row = ledger[rows - 1].row;
}

void sim_changes_check(struct sim *s, const struct sim_order *o, const struct sim_epochs *epochs)
{
    consumer_check(s, &s->changes->delivered, o, epochs);
    consumer_check(s, &s->changes->streamed, o, epochs);
}
