/* sim_copy_check.c — at the end of a run the ledger contains the order of all writes. Each copy of
 * the database must contain a prefix of the ledger since the last load, and for each key the value
 * at that time (oracles S6, B1, B2). */
#include "sim_copy.h"
#include "sim_epoch.h"
#include <rq/util/assert.h>
#include <stdlib.h>

#define ULL unsigned long long

struct writes {
    const struct sim_client_op **by_number;
    uint64_t number_max;
};

/* The caller frees by_number. */
static struct writes writes_of(const struct sim_order *o)
{
    struct writes w = {.number_max = 0};

    for (size_t i = 0; i < o->count; i++)
        if (sim_client_op_writes(o->client_ops[i].kind) && o->client_ops[i].number > w.number_max)
            w.number_max = o->client_ops[i].number;
    w.by_number = calloc(w.number_max + 1, sizeof(*w.by_number));
    ASSERT(w.by_number);
    for (size_t i = o->count; i-- > 0;)
        if (sim_client_op_writes(o->client_ops[i].kind))
            w.by_number[o->client_ops[i].number] = &o->client_ops[i];
    return w;
}

static const struct sim_client_op *write_find(const struct writes *w, uint64_t number)
{
    return number <= w->number_max ? w->by_number[number] : NULL;
}

/* Does this write set its key to a new value? values: the state before it. */
static bool sets(const struct sim_client_op *d, const int64_t *values)
{
    return !sim_client_op_queues(d->kind) &&
           (!sim_client_op_swaps(d->kind) || values[d->key] == d->expected);
}

static void replay(const struct sim_client_op *d, int64_t *values)
{
    for (uint32_t k = 0; d->kind == SIM_CLIENT_OP_LOAD && k < SIM_ORDER_KEYS_MAX; k++)
        values[k] = k < d->key ? d->value + k : 0;
    if (d->kind != SIM_CLIENT_OP_LOAD && sets(d, values))
        values[d->key] = d->value;
}

/* Checks that the copy contains a prefix of the ledger since a load, that no write in it began
 * after it was taken, and that it has the values of the keys at that point. For the time of an
 * earlier load the ledger may have fewer rows than the copy. */
static bool is_prefix(struct sim *s, const struct sim_order *o, const struct writes *w,
                      const struct sim_epoch *x, const struct sim_copy *c)
{
    int64_t values[SIM_ORDER_KEYS_MAX] = {0};

    for (size_t i = 0; i < c->rows; i++) {
        const struct sim_client_op *d = write_find(w, c->ledger[i]);
        uint64_t there = i < x->rows ? o->ledger[x->base + i] : 0;
        bool differs = there ? there != c->ledger[i] : !o->forgets;
        if (differs || !d || d->invoke_ns > c->taken_ns) {
            sim_violate(s, c->oracle, "row %zu of %s %llu is write %llu: %s", i + 1, c->source,
                        (ULL)c->number, (ULL)c->ledger[i],
                        differs ? "not so in the ledger" : "it came later");
            return false;
        }
        sim_evaluated(s, SIM_S7);
        if (d->committed_ns > c->taken_ns)
            sim_violate(s, SIM_S7, "%s %llu has write %llu before its commit", c->source,
                        (ULL)c->number, (ULL)d->number);
        replay(d, values);
    }
    for (uint32_t k = 0; k < SIM_ORDER_KEYS_MAX; k++)
        if (values[k] != c->values[k])
            sim_violate(s, c->oracle, "%s %llu holds %zu writes, and key %u is %lld, not %lld",
                        c->source, (ULL)c->number, c->rows, k, (long long)c->values[k],
                        (long long)values[k]);
    return !s->result->violated;
}

/* Checks that no write is missing that was acknowledged before the request. */
static void check_acknowledged(struct sim *s, const struct sim_order *o, const struct writes *w,
                               uint64_t from, const struct sim_copy *c)
{
    for (size_t i = from; i < o->rows && !s->result->violated; i++) {
        const struct sim_client_op *d = o->ledger[i] ? write_find(w, o->ledger[i]) : NULL;
        if (d && d->end == SIM_END_OK && d->kind != SIM_CLIENT_OP_QUEUED &&
            d->return_ns < c->complete_ns)
            sim_violate(s, c->oracle, "%s %llu lacks write %llu, which was acknowledged before",
                        c->source, (ULL)c->number, (ULL)d->number);
    }
}

/* A write is in the copy exactly if its entry is not after the index. end: rows of the whole ledger
 * that the copy has. */
static void check_index(struct sim *s, const struct sim_order *o, const struct writes *w,
                        uint64_t end, const struct sim_copy *c)
{
    for (size_t i = 0; i < o->rows && !s->result->violated; i++) {
        const struct sim_client_op *d = o->ledger[i] ? write_find(w, o->ledger[i]) : NULL;
        if (!d || !d->committed_ns)
            continue;
        sim_evaluated(s, c->oracle);
        if ((i < end) != (d->raft_index <= c->index))
            sim_violate(s, c->oracle, "the restore to index %llu %s write %llu of index %llu",
                        (ULL)c->index, i < end ? "has" : "lacks", (ULL)d->number,
                        (ULL)d->raft_index);
    }
}

void sim_copies_check(struct sim *s, const struct sim_order *o, const struct sim_epochs *epochs)
{
    uint64_t newest = 0; /* of the copies that follow each other */
    const struct writes w = writes_of(o);

    for (size_t i = 0; i < s->copies->count && !s->result->violated; i++) {
        const struct sim_copy *c = &s->copies->at[i];
        const struct sim_epoch *x = sim_epoch_of(epochs, c->rows ? c->first : 0);
        (void)sim_skipped(s, SIM_SKIP_COPY, !x);
        if (!x)
            continue; /* of a load with an unknown result, which no other client observed */
        uint64_t end = x->base + (c->rows < x->rows ? c->rows : x->rows);
        sim_evaluated(s, c->oracle);
        if (!is_prefix(s, o, &w, x, c))
            break;
        check_acknowledged(s, o, &w, end, c);
        if (c->index)
            check_index(s, o, &w, end, c);
        if (c->follows && end < newest)
            sim_violate(s, c->oracle, "%s %llu has %llu writes, and replaces a backup with %llu",
                        c->source, (ULL)c->number, (ULL)end, (ULL)newest);
        newest = c->follows ? end : newest;
    }
    free((void *)w.by_number);
}
