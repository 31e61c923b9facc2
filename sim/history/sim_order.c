/* sim_order.c — checks the order of all operations (sim_order.h). Each guarantee has one function.
 * They share struct sight: the row of each write, and the values of the keys after each row. */
#include "sim_order.h"
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

static const char *const client_op_names[SIM_CLIENT_OP_COUNT] = {
#define CLIENT_OP_NAME_(name, text) text,
    SIM_CLIENT_OP_TABLE(CLIENT_OP_NAME_)
#undef CLIENT_OP_NAME_
};

const char *sim_client_op_name(enum sim_client_op_kind k)
{
    return client_op_names[k];
}

struct sight {
    const struct sim_order *o;
    const struct sim_client_op **by_number; /* writes */
    uint64_t numbers;                       /* highest number */
    uint64_t *row_of;                       /* by number; 0: not in the ledger */
    uint32_t *times;                        /* by number: how many rows it has */
    int64_t (*values)[SIM_ORDER_KEYS_MAX];  /* after each row; [0]: at the start */
    bool *took_effect;                      /* by row: a swap found the expected value */
    bool (*unsure)[SIM_ORDER_KEYS_MAX];     /* as values: a row with an unknown writer may have
                                             * changed the key */
    enum sim_oracle oracle;
    struct err_text *why;
};

static void evaluated(const struct sight *s, enum sim_oracle o)
{
    if (s->o->evaluations)
        s->o->evaluations[o]++;
}

#define REFUSE(s, o, ...)                                                                          \
    ((s)->oracle = (o), (void)err_set((s)->why, ERR_INVALID, __VA_ARGS__), false)

/* ---- the state after each row ---------------------------------------------------------------- */

static void sight_fini(struct sight *s)
{
    free(s->by_number);
    free(s->row_of);
    free(s->times);
    free(s->values);
    free(s->took_effect);
    free(s->unsure);
}

static void sight_init(struct sight *s)
{
    const struct sim_order *o = s->o;

    for (size_t i = 0; i < o->count; i++)
        if (sim_client_op_writes(o->client_ops[i].kind) && o->client_ops[i].number > s->numbers)
            s->numbers = o->client_ops[i].number;
    s->by_number = calloc(s->numbers + 1, sizeof(*s->by_number));
    s->row_of = calloc(s->numbers + 1, sizeof(*s->row_of));
    s->times = calloc(s->numbers + 1, sizeof(*s->times));
    s->values = calloc(o->rows + 1, sizeof(*s->values));
    s->took_effect = calloc(o->rows + 1, sizeof(*s->took_effect));
    s->unsure = calloc(o->rows + 1, sizeof(*s->unsure));
    ASSERT(s->by_number && s->row_of && s->times && s->values && s->took_effect && s->unsure);
    for (size_t i = 0; i < o->count; i++)
        if (sim_client_op_writes(o->client_ops[i].kind))
            s->by_number[o->client_ops[i].number] = &o->client_ops[i];
}

static void load_replay(struct sight *s, size_t row, const struct sim_client_op *d)
{
    for (uint32_t k = 0; k < SIM_ORDER_KEYS_MAX; k++) {
        s->values[row][k] = k < d->key ? d->value + k : 0;
        s->unsure[row][k] = false;
    }
}

/* Replay the writes in the order of their rows. */
static bool ledger_replay(struct sight *s)
{
    for (size_t row = 1; row <= s->o->rows; row++) {
        uint64_t number = s->o->ledger[row - 1];
        const struct sim_client_op *d = number <= s->numbers ? s->by_number[number] : NULL;
        memcpy(s->values[row], s->values[row - 1], sizeof(s->values[row]));
        memcpy(s->unsure[row], s->unsure[row - 1], sizeof(s->unsure[row]));
        if (number == 0) {
            memset(s->unsure[row], true, sizeof(s->unsure[row]));
            continue;
        }
        if (!d)
            return REFUSE(s, SIM_C2, "the ledger contains operation %llu, which no client sent",
                          (ULL)number);
        s->times[number]++;
        if (s->row_of[number] == 0)
            s->row_of[number] = row;
        if (sim_client_op_queues(d->kind))
            continue;
        if (d->kind == SIM_CLIENT_OP_LOAD) {
            load_replay(s, row, d);
            continue;
        }
        int64_t *value = &s->values[row][d->key];
        bool use_response = s->unsure[row][d->key] && d->end == SIM_END_OK;
        s->took_effect[row] =
            !sim_client_op_swaps(d->kind) || (use_response ? d->swapped : *value == d->expected);
        if (s->took_effect[row]) {
            *value = d->value;
            s->unsure[row][d->key] = false;
        }
    }
    return true;
}

/* ---- C2, C7, C9: each write exists once, if its response says so ----------------------------- */

static bool has_condition(const struct sim_client_op *d)
{
    return d->kind == SIM_CLIENT_OP_CONDITION || d->kind == SIM_CLIENT_OP_UNCHANGED;
}

/* An UPDATE adds its row even if it did not swap. A write with a false condition adds none. */
static bool adds_row(const struct sim_client_op *d)
{
    return !d->is_doomed && (!has_condition(d) || d->swapped);
}

/* Checks that the previous row does not come from an entry after the named index. */
static bool check_unchanged(struct sight *s, const struct sim_client_op *d)
{
    uint64_t row = s->row_of[d->number];
    const struct sim_client_op *before = row > 1 ? s->by_number[s->o->ledger[row - 2]] : NULL;

    if (!before || before->end != SIM_END_OK || before->raft_index <= d->wait_index)
        return true;
    return REFUSE(s, SIM_C9,
                  "unchanged %llu, to be written if nothing has changed since index %llu, is row "
                  "%llu after a write of index %llu",
                  (ULL)d->number, (ULL)d->wait_index, (ULL)row, (ULL)before->raft_index);
}

/* Checks that a committed transaction has read the state directly before its own row. */
static bool check_serial(struct sight *s, const struct sim_client_op *d)
{
    uint64_t before = s->row_of[d->number] - 1;

    evaluated(s, SIM_C13);
    if (s->unsure[before][d->read_key] || s->values[before][d->read_key] == d->expected)
        return true;
    return REFUSE(s, SIM_C13, "transaction %llu read %lld of key %u, but committed after %lld",
                  (ULL)d->number, (long long)d->expected, d->read_key,
                  (long long)s->values[before][d->read_key]);
}

static enum sim_oracle oracle_of_write(const struct sim_client_op *d)
{
    if (d->kind == SIM_CLIENT_OP_KEYED && d->attempts > 1)
        return SIM_C7;
    if (has_condition(d))
        return SIM_C9;
    if (d->kind == SIM_CLIENT_OP_QUEUED)
        return SIM_C6;
    return SIM_C2;
}

static bool check_write(struct sight *s, const struct sim_client_op *d)
{
    uint32_t times = s->times[d->number];
    uint64_t row = s->row_of[d->number];
    bool ok = d->end == SIM_END_OK;
    enum sim_oracle of = oracle_of_write(d);
    /* A queue only guarantees a write while its node runs. */
    bool must = ok && adds_row(d) && (d->kind != SIM_CLIENT_OP_QUEUED || d->survived) &&
                !(s->o->forgets && (sim_client_op_queues(d->kind) || d->is_blind));
    bool may = d->end != SIM_END_FAIL && !d->is_doomed && (!ok || adds_row(d));

    evaluated(s, of);
    if (times > 1)
        return REFUSE(s, of, "%s %llu, sent %u times, is in the ledger %u times",
                      sim_client_op_name(d->kind), (ULL)d->number, d->attempts, times);
    if (must && times == 0)
        return REFUSE(s, of, "%s %llu was acknowledged and is not in the ledger",
                      sim_client_op_name(d->kind), (ULL)d->number);
    if (d->was_executed && !has_condition(d) && d->kind != SIM_CLIENT_OP_ABORTED && times == 0)
        return REFUSE(s, of, "%s %llu was reported as executed, and is not in the ledger",
                      sim_client_op_name(d->kind), (ULL)d->number);
    if (!may && times)
        return REFUSE(s, of, "%s %llu %s, and is in the ledger", sim_client_op_name(d->kind),
                      (ULL)d->number,
                      ok && !d->is_doomed ? "found its condition not met" : "certainly failed");
    if (times && ok && d->position && d->position != row)
        return REFUSE(s, SIM_C2, "%s %llu is row %llu of the ledger, but its response says %llu",
                      sim_client_op_name(d->kind), (ULL)d->number, (ULL)row, (ULL)d->position);
    if (times && ok && sim_client_op_swaps(d->kind) && d->swapped != s->took_effect[row])
        return REFUSE(
            s, d->kind == SIM_CLIENT_OP_CONDITION ? SIM_C9 : SIM_C5,
            "%s %llu of key %u to %lld reports that it %s %lld, but at row %llu the value was %lld",
            sim_client_op_name(d->kind), (ULL)d->number, d->key, (long long)d->value,
            d->swapped ? "found" : "did not find", (long long)d->expected, (ULL)row,
            (long long)s->values[row - 1][d->key]);
    if (times && d->kind == SIM_CLIENT_OP_TRANSACTION)
        return check_serial(s, d);
    return d->kind != SIM_CLIENT_OP_UNCHANGED || times == 0 || check_unchanged(s, d);
}

static bool check_writes(struct sight *s)
{
    for (size_t i = 0; i < s->o->count; i++)
        if (sim_client_op_writes(s->o->client_ops[i].kind) && !check_write(s, &s->o->client_ops[i]))
            return false;
    return true;
}

/* ---- C3: the state existed ------------------------------------------------------------------- */

static bool check_read(struct sight *s, const struct sim_client_op *d)
{
    evaluated(s, SIM_C3);
    if (d->position > s->o->rows)
        return REFUSE(s, SIM_C3, "read %llu saw %llu rows, and in the end there are %llu",
                      (ULL)d->number, (ULL)d->position, (ULL)s->o->rows);
    if (d->kind != SIM_CLIENT_OP_LARGE && !s->unsure[d->position][d->key] &&
        d->value != s->values[d->position][d->key])
        return REFUSE(s, SIM_C3, "read %llu of key %u saw %lld after %llu rows, where it was %lld",
                      (ULL)d->number, d->key, (long long)d->value, (ULL)d->position,
                      (long long)s->values[d->position][d->key]);
    uint64_t last = d->position ? s->o->ledger[d->position - 1] : 0;
    if (last && d->last_write && last != d->last_write)
        return REFUSE(s, SIM_C3, "read %llu saw write %llu in row %llu, which belongs to %llu",
                      (ULL)d->number, (ULL)d->last_write, (ULL)d->position, (ULL)last);
    return true;
}

/* ---- C3, C4, C5, C6, C10: the order agrees with time ----------------------------------------- */

/* The row of an operation in the order; 0: unknown. */
static uint64_t row_of(const struct sight *s, const struct sim_client_op *d)
{
    if (sim_client_op_writes(d->kind))
        return s->row_of[d->number];
    return d->end == SIM_END_OK ? d->position : 0;
}

static bool is_strict(const struct sim_client_op *d)
{
    return sim_client_op_writes(d->kind) || d->level == SIM_LINEARIZABLE || d->level == SIM_STRONG;
}

static int compare_invokes(const void *a, const void *b)
{
    const struct sim_client_op *x = *(const struct sim_client_op *const *)a;
    const struct sim_client_op *y = *(const struct sim_client_op *const *)b;
    if (x->invoke_ns != y->invoke_ns)
        return x->invoke_ns < y->invoke_ns ? -1 : 1;
    return x < y ? -1 : x > y;
}

static int compare_returns(const void *a, const void *b)
{
    const struct sim_client_op *x = *(const struct sim_client_op *const *)a;
    const struct sim_client_op *y = *(const struct sim_client_op *const *)b;
    if (x->return_ns != y->return_ns)
        return x->return_ns < y->return_ns ? -1 : 1;
    return x < y ? -1 : x > y;
}

/* True if operations that start after the end of d must see the state that d shows. A state that
 * was read is committed; the number that a queue returns guarantees nothing yet. */
static bool binds(const struct sim_client_op *d)
{
    return d->end == SIM_END_OK && d->kind != SIM_CLIENT_OP_QUEUED &&
           d->kind != SIM_CLIENT_OP_ABORTED;
}

/* Checks d against the highest row that was shown by an operation which ended before d started. */
static bool check_strict(struct sight *s, const struct sim_client_op *d,
                         const struct sim_client_op *shown, uint64_t floor)
{
    uint64_t row = row_of(s, d);
    bool writes = sim_client_op_writes(d->kind);

    if (!is_strict(d) || (writes ? row == 0 : d->end != SIM_END_OK))
        return true;
    evaluated(s, SIM_C5);
    if (!shown || row > floor || (!writes && row == floor))
        return true;
    return REFUSE(s, SIM_C5,
                  "%s %llu, sent at %llu us, is at row %llu; row %llu was shown by %s "
                  "%llu, which ended at %llu us",
                  sim_client_op_name(d->kind), (ULL)d->number, (ULL)(d->invoke_ns / 1000), (ULL)row,
                  (ULL)floor, sim_client_op_name(shown->kind), (ULL)shown->number,
                  (ULL)(shown->return_ns / 1000));
}

static bool check_times(struct sight *s, const struct sim_client_op **by_start,
                        const struct sim_client_op **by_end)
{
    const struct sim_client_op *shown = NULL;
    uint64_t floor = 0;
    size_t n = s->o->count;

    for (size_t i = 0, j = 0; i < n; i++) {
        for (; j < n && by_end[j]->return_ns < by_start[i]->invoke_ns; j++) {
            uint64_t row = binds(by_end[j]) ? row_of(s, by_end[j]) : 0;
            if (row > floor) {
                floor = row;
                shown = by_end[j];
            }
        }
        if (!check_strict(s, by_start[i], shown, floor))
            return false;
    }
    return true;
}

/* /db/request forwards a read if the node does not have its tables yet. */
static bool is_local(const struct sim_client_op *d)
{
    return !sim_client_op_writes(d->kind) && d->level == SIM_NONE && d->end == SIM_END_OK &&
           !d->forwarded && !d->mount;
}

/* Within one incarnation of one node, reads must not return older states than before. */
static bool check_node(struct sight *s, const struct sim_client_op **by_start,
                       const struct sim_client_op **by_end, const struct sim_client_op *of)
{
    uint64_t floor = 0, floor_read = 0;
    size_t n = s->o->count;

    for (size_t i = 0, j = 0; i < n; i++) {
        const struct sim_client_op *d = by_start[i];
        if (!is_local(d) || d->server != of->server || d->incarnation != of->incarnation)
            continue;
        for (; j < n && by_end[j]->return_ns < d->invoke_ns; j++) {
            const struct sim_client_op *a = by_end[j];
            if (is_local(a) && a->server == of->server && a->incarnation == of->incarnation &&
                a->position > floor) {
                floor = a->position;
                floor_read = a->number;
            }
        }
        evaluated(s, SIM_C3);
        if (d->position < floor)
            return REFUSE(
                s, SIM_C3, "read %llu of node %u saw %llu rows after read %llu had shown %llu",
                (ULL)d->number, d->server + 1, (ULL)d->position, (ULL)floor_read, (ULL)floor);
    }
    return true;
}

static int compare_lives(const void *a, const void *b)
{
    const struct sim_client_op *x = *(const struct sim_client_op *const *)a;
    const struct sim_client_op *y = *(const struct sim_client_op *const *)b;
    if (x->server != y->server)
        return x->server < y->server ? -1 : 1;
    return x->incarnation < y->incarnation ? -1 : x->incarnation > y->incarnation;
}

/* Calls node_judge for each incarnation of each node. */
static bool check_nodes(struct sight *s, const struct sim_client_op **by_start,
                        const struct sim_client_op **by_end)
{
    const struct sim_client_op **lives = malloc((s->o->count + 1) * sizeof(*lives));
    size_t n = 0;
    bool good = true;

    ASSERT(lives);
    for (size_t i = 0; i < s->o->count; i++)
        if (is_local(by_start[i]))
            lives[n++] = by_start[i];
    qsort(lives, n, sizeof(*lives), compare_lives);
    for (size_t i = 0; good && i < n; i++)
        if (i == 0 || compare_lives(&lives[i - 1], &lives[i]) != 0)
            good = check_node(s, by_start, by_end, lives[i]);
    free(lives);
    return good;
}

/* The highest row that is known to come from an entry up to this index. */
static uint64_t rows_by_index(const struct sight *s, uint64_t index)
{
    uint64_t rows = 0;

    for (size_t i = 0; index && i < s->o->count; i++) {
        const struct sim_client_op *d = &s->o->client_ops[i];
        if (sim_client_op_writes(d->kind) && d->end == SIM_END_OK && d->raft_index &&
            d->raft_index <= index && s->row_of[d->number] > rows)
            rows = s->row_of[d->number];
    }
    return rows;
}

static bool check_index(struct sight *s, const struct sim_client_op *d, enum sim_oracle of,
                        uint64_t index)
{
    uint64_t rows = rows_by_index(s, index);

    evaluated(s, of);
    return d->position >= rows
               ? true
               : REFUSE(s, of, "%s %llu saw %llu rows; index %llu, which it had to see, made %llu",
                        sim_client_op_name(d->kind), (ULL)d->number, (ULL)d->position, (ULL)index,
                        (ULL)rows);
}

static bool check_mount(struct sight *s, const struct sim_client_op *d)
{
    evaluated(s, SIM_C19);
    for (size_t i = 0; i < s->o->count; i++) {
        const struct sim_client_op *a = &s->o->client_ops[i];
        const bool same = a->mount == d->mount;
        if (a->return_ns < (same ? d->invoke_ns : d->fresh_ns) && binds(a) &&
            row_of(s, a) > d->position)
            return REFUSE(
                s, SIM_C19,
                "read %llu of mount %u saw %llu rows, %llu us after %s %llu of %s had shown %llu",
                (ULL)d->number, d->mount, (ULL)d->position,
                (ULL)((d->invoke_ns - a->return_ns) / 1000), sim_client_op_name(a->kind),
                (ULL)a->number, same ? "that mount" : "another client", (ULL)row_of(s, a));
    }
    return true;
}

static bool check_reads(struct sight *s)
{
    for (size_t i = 0; i < s->o->count; i++) {
        const struct sim_client_op *d = &s->o->client_ops[i];
        if (sim_client_op_writes(d->kind) || d->end != SIM_END_OK)
            continue;
        if (!check_read(s, d) || (d->mount && !check_mount(s, d)))
            return false;
        if (d->level == SIM_WEAK && !check_index(s, d, SIM_C4, d->leader_index))
            return false;
        if (d->kind == SIM_CLIENT_OP_CAUGHT_UP && !check_index(s, d, SIM_C10, d->wait_index))
            return false;
    }
    return true;
}

/* ---- S7 -------------------------------------------------------------------------------------- */

/* No response may show a row before Raft has committed it. */
static bool check_committed(struct sight *s)
{
    for (size_t i = 0; i < s->o->count; i++) {
        const struct sim_client_op *d = &s->o->client_ops[i];
        uint64_t row = binds(d) ? row_of(s, d) : 0;
        const struct sim_client_op *write = row ? s->by_number[s->o->ledger[row - 1]] : NULL;
        if (!write || !write->committed_ns)
            continue;
        evaluated(s, SIM_S7);
        if (d->return_ns < write->committed_ns)
            return REFUSE(s, SIM_S7, "%s %llu showed row %llu at %llu us, committed at %llu us",
                          sim_client_op_name(d->kind), (ULL)d->number, (ULL)row,
                          (ULL)(d->return_ns / 1000), (ULL)(write->committed_ns / 1000));
    }
    return true;
}

/* ---- C6 -------------------------------------------------------------------------------------- */

/* In the order of rows, the numbers that one queue assigned must increase. */
static bool check_queues(struct sight *s)
{
    for (size_t row = 1; row <= s->o->rows; row++) {
        const struct sim_client_op *d = s->by_number[s->o->ledger[row - 1]];
        if (!d || !sim_client_op_queues(d->kind) || d->sequence == 0)
            continue;
        for (size_t before = row - 1; before > 0;
             before--) { /* the previous row from the same queue */
            const struct sim_client_op *b = s->by_number[s->o->ledger[before - 1]];
            if (!b || !sim_client_op_queues(b->kind) || b->sequence == 0 ||
                b->server != d->server || b->incarnation != d->incarnation)
                continue;
            evaluated(s, SIM_C6);
            if (b->sequence >= d->sequence)
                return REFUSE(
                    s, SIM_C6, "node %u wrote its number %llu (row %llu) before %llu (row %llu)",
                    d->server + 1, (ULL)b->sequence, (ULL)before, (ULL)d->sequence, (ULL)row);
            break;
        }
    }
    return true;
}

/* ---- all checks ------------------------------------------------------------------------------ */

static bool check_all(struct sight *s)
{
    size_t n = s->o->count;
    const struct sim_client_op **by_start = malloc((n + 1) * sizeof(*by_start));
    const struct sim_client_op **by_end = malloc((n + 1) * sizeof(*by_end));

    ASSERT(by_start && by_end);
    for (size_t i = 0; i < n; i++)
        by_start[i] = by_end[i] = &s->o->client_ops[i];
    qsort(by_start, n, sizeof(*by_start), compare_invokes);
    qsort(by_end, n, sizeof(*by_end), compare_returns);
    bool good = ledger_replay(s) && check_writes(s) && check_reads(s) &&
                check_times(s, by_start, by_end) && check_nodes(s, by_start, by_end) &&
                check_committed(s) && check_queues(s);
    free(by_start);
    free(by_end);
    return good;
}

bool sim_order_check(const struct sim_order *o, enum sim_oracle *oracle, struct err_text *why)
{
    struct sight s = {.o = o, .why = why};

    sight_init(&s);
    bool good = check_all(&s);
    *oracle = s.oracle;
    sight_fini(&s);
    return good;
}
