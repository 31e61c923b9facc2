/* sim_epoch.c — orders the epochs and builds one ledger from them (sim_epoch.h).
 *
 * The epoch before any load is the first one, and the epoch that exists at the end is the last one.
 * The epochs between them are in the order of the load requests, because one client sends them one
 * after the other. But a load with an unknown result may take effect later. Then the Raft indexes
 * of writes determine the order; without them several orders are possible. */
#include "sim_epoch.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long
#define REFUSE(why, ...) ((void)err_set((why), ERR_INVALID, __VA_ARGS__), false)

const struct sim_epoch *sim_epoch_of(const struct sim_epochs *e, uint64_t row)
{
    for (size_t i = 0; i < e->count; i++)
        if (e->at[i].id == row / SIM_EPOCH_ROWS)
            return &e->at[i];
    return NULL;
}

/* Number of rows of the epoch up to this row number, including the row of its load. */
static uint64_t rows_upto(const struct sim_epoch *x, uint64_t row)
{
    return row % SIM_EPOCH_ROWS + (x->id != 0);
}

static bool reports_position(const struct sim_client_op *d)
{
    return d->end == SIM_END_OK && d->kind != SIM_CLIENT_OP_LOAD &&
           (d->position || !sim_client_op_writes(d->kind));
}

/* ---- observed rows of each epoch ------------------------------------------------------------- */

static bool op_observe(struct sim_epochs *e, const struct sim_client_op *d, struct err_text *why)
{
    struct sim_epoch *x = (struct sim_epoch *)sim_epoch_of(e, d->position);

    if (!x)
        return REFUSE(why, "the response to %s %llu has row %llu, of a load that no client sent",
                      sim_client_op_name(d->kind), (ULL)d->number, (ULL)d->position);
    x->seen = true;
    if (rows_upto(x, d->position) > x->rows)
        x->rows = rows_upto(x, d->position);
    if (d->raft_index && (x->index_min == 0 || d->raft_index < x->index_min))
        x->index_min = d->raft_index;
    return true;
}

static bool epochs_observe(struct sim_epochs *e, const struct sim_client_op *client_ops,
                           size_t count, struct err_text *why)
{
    e->at = calloc(count + 1, sizeof(*e->at));
    ASSERT(e->at);
    e->at[e->count++] = (struct sim_epoch){.seen = true};
    for (size_t i = 0; i < count; i++)
        if (client_ops[i].kind == SIM_CLIENT_OP_LOAD)
            e->at[e->count++] = (struct sim_epoch){.id = client_ops[i].position / SIM_EPOCH_ROWS,
                                                   .load = &client_ops[i],
                                                   .rows = 1,
                                                   .seen = client_ops[i].end == SIM_END_OK};
    for (size_t i = 0; i < count; i++)
        if (reports_position(&client_ops[i]) && !op_observe(e, &client_ops[i], why))
            return false;
    return true;
}

/* The ledger at the end must be one epoch, from its first row to its last. */
static bool last_observe(struct sim_epochs *e, const struct sim_epoch_row *last, size_t rows,
                         uint64_t *id, struct err_text *why)
{
    struct sim_epoch *x = (struct sim_epoch *)sim_epoch_of(e, rows ? last[0].row : 0);

    if (!x)
        return REFUSE(why, "the ledger starts with row %llu, of a load that no client sent",
                      (ULL)last[0].row);
    for (size_t i = 0; i < rows; i++)
        if (last[i].row != x->id * SIM_EPOCH_ROWS + i + (x->id == 0))
            return REFUSE(why, "row %zu of the ledger has the number %llu", i + 1,
                          (ULL)last[i].row);
    if (rows < x->rows)
        return REFUSE(why, "the ledger has %zu rows, but responses reported %llu", rows,
                      (ULL)x->rows);
    x->seen = true;
    x->rows = rows;
    *id = x->id;
    return true;
}

/* ---- order of the epochs --------------------------------------------------------------------- */

static bool in_doubt(const struct sim_epoch *x)
{
    return x->load && x->load->end != SIM_END_OK;
}

static bool comes_before(const struct sim_epoch *a, const struct sim_epoch *b, uint64_t last)
{
    if (a->id == 0 || b->id == last)
        return true;
    if (b->id == 0 || a->id == last)
        return false;
    return a->index_min && b->index_min ? a->index_min < b->index_min : a->id < b->id;
}

/* The epochs are in the order of their requests. Each load with an unknown result may take effect
 * after any number of later ones; the digits of `order` are those numbers. */
static void doubts_delay(struct sim_epochs *e, uint64_t order)
{
    for (size_t i = e->count - 2; i > 0; i--) {
        const struct sim_epoch x = e->at[i];
        const size_t places = in_doubt(&x) ? e->count - 1 - i : 1, delay = order % places;
        memmove(&e->at[i], &e->at[i + 1], delay * sizeof(x));
        e->at[i + delay] = x;
        order /= places;
        if (e->order_count <= SIM_EPOCH_ORDERS_MAX)
            e->order_count *= places;
    }
}

static void epochs_order(struct sim_epochs *e, uint64_t last, uint64_t order)
{
    size_t seen = 0, doubts = 0, without_index = 0;

    for (size_t i = 0; i < e->count; i++)
        if (e->at[i].seen)
            e->at[seen++] = e->at[i];
    e->count = seen;
    for (size_t i = 0; i < seen; i++) {
        const struct sim_epoch *x = &e->at[i];
        bool between = x->id != 0 && x->id != last;
        doubts += between && in_doubt(x);
        without_index += between && x->index_min == 0;
    }
    const bool unordered = doubts && without_index;
    for (size_t i = 0; unordered && i < seen; i++)
        e->at[i].index_min = 0; /* so they are sorted by their requests */
    for (size_t i = 1; i < seen; i++) {
        struct sim_epoch x = e->at[i];
        size_t at = i;
        for (; at > 0 && !comes_before(&e->at[at - 1], &x, last); at--)
            e->at[at] = e->at[at - 1];
        e->at[at] = x;
    }
    if (unordered)
        doubts_delay(e, order);
    for (size_t i = 0; i < seen; i++) {
        e->at[i].base = e->rows;
        e->rows += e->at[i].rows;
    }
}

/* ---- the ledger ------------------------------------------------------------------------------ */

static bool op_place(struct sim_epochs *e, struct sim_client_op *d, struct err_text *why)
{
    const struct sim_epoch *x = sim_epoch_of(e, d->position);
    uint64_t row = d->position;

    if (!x)
        return true; /* a load that no client observed */
    d->position = x->base + (d->kind == SIM_CLIENT_OP_LOAD ? 1 : rows_upto(x, row));
    if (!sim_client_op_writes(d->kind))
        return true;
    uint64_t *slot = &e->ledger[d->position - 1];
    if (*slot && *slot != d->number)
        return REFUSE(why, "the response to %s %llu has row %llu, which belongs to %llu",
                      sim_client_op_name(d->kind), (ULL)d->number, (ULL)row, (ULL)*slot);
    *slot = d->number;
    return true;
}

static bool has_loads(const struct sim_client_op *client_ops, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (client_ops[i].kind == SIM_CLIENT_OP_LOAD)
            return true;
    return false;
}

/* Without loads there is one epoch, and all its rows are known. */
static void one_epoch(const struct sim_epoch_row *last, size_t rows, struct sim_epochs *out)
{
    out->at = calloc(1, sizeof(*out->at));
    out->ledger = calloc(rows + 1, sizeof(*out->ledger));
    ASSERT(out->at && out->ledger);
    out->at[0] = (struct sim_epoch){.rows = rows, .seen = true};
    out->count = 1;
    out->rows = rows;
    for (size_t i = 0; i < rows; i++)
        out->ledger[i] = last[i].op;
}

bool sim_epochs_lay(struct sim_client_op *client_ops, size_t count,
                    const struct sim_epoch_row *last, size_t last_rows, uint64_t order,
                    struct sim_epochs *out, struct err_text *why)
{
    uint64_t id = 0;

    *out = (struct sim_epochs){.order_count = 1};
    if (!has_loads(client_ops, count)) {
        one_epoch(last, last_rows, out);
        return true;
    }
    if (!epochs_observe(out, client_ops, count, why) ||
        !last_observe(out, last, last_rows, &id, why))
        return false;
    epochs_order(out, id, order);
    out->ledger = calloc(out->rows + 1, sizeof(*out->ledger));
    ASSERT(out->ledger);
    const struct sim_epoch *x = sim_epoch_of(out, id * SIM_EPOCH_ROWS);
    for (size_t i = 0; i < last_rows; i++)
        out->ledger[x->base + i] = last[i].op;
    for (size_t i = 0; i < count; i++)
        if ((reports_position(&client_ops[i]) || client_ops[i].kind == SIM_CLIENT_OP_LOAD) &&
            !op_place(out, &client_ops[i], why))
            return false;
    return true;
}

void sim_epochs_fini(struct sim_epochs *e)
{
    free(e->at);
    free(e->ledger);
}
