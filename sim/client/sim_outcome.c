/* sim_outcome.c — parses a response and decides how the operation ended. It has failed if the
 * response promises that it had no effect (sim_failure.h). */
#include "sim_workload_int.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ULL unsigned long long

static bool unmet(const struct sim_client_op *d, const struct sim_answer *a)
{
    return (d->kind == SIM_CLIENT_OP_CONDITION || d->kind == SIM_CLIENT_OP_UNCHANGED) &&
           a->failure.rc == ERR_CONDITION;
}

/* Returns true for the errors that belong to the operation. Each write is one transaction. */
static bool fails_by_itself(const struct sim_client_op *d, const struct sim_answer *a)
{
    if (a->status != 200)
        return false;
    if (sim_client_op_writes(d->kind))
        return (d->kind == SIM_CLIENT_OP_ABORTED || d->is_doomed) &&
               strstr(a->body, "no such table: nowhere");
    /* A node may not have applied the schema yet. */
    return strstr(a->body, "the request ends inside a transaction") ||
           (d->level <= SIM_WEAK && strstr(a->body, "no such table: "));
}

static enum sim_op_end outcome_of(struct sim_client_op *d, const struct sim_answer *a)
{
    if (a->status == 200 && !strstr(a->body, "\"error\""))
        return SIM_END_OK;
    if (fails_by_itself(d, a))
        return SIM_END_FAIL;
    const enum wire_outcome outcome = sim_failure_check(a);
    /* The ledger starts again after a load, and only a result tells on which side a write was. */
    d->was_executed |= outcome == WIRE_OUTCOME_EXECUTED && !a->client->sim->plan.loads;
    return wire_changed_nothing(outcome) ? SIM_END_FAIL : SIM_END_INFO;
}

static uint64_t number_after(const char *body, const char *name)
{
    const char *at = body ? strstr(body, name) : NULL;
    return at ? strtoull(at + strlen(name), NULL, 10) : 0;
}

static uint64_t last_number_after(const char *body, const char *name)
{
    uint64_t found = 0;

    for (const char *at = strstr(body, name); at; at = strstr(at + 1, name))
        found = strtoull(at + strlen(name), NULL, 10);
    return found;
}

void sim_outcome_check_defects(struct sim *s, uint64_t defects)
{
    sim_evaluated(s, SIM_S3);
    if (defects)
        sim_violate(s, SIM_S3, "a read returned a part of a large write, or a changed bit");
}

/* ---- writes: expected result of each statement ----------------------------------------------- */

static bool shows_rows(const char *body, uint32_t least)
{
    uint32_t shown = 0;

    for (const char *at = strstr(body, "\"rows_affected\":1"); at;
         at = strstr(at + 1, "\"rows_affected\":1"))
        shown++;
    return shown >= least;
}

static bool mixed_fits(const struct sim_client_op *d, const char *body)
{
    const char *row = strstr(body, "\"values\":[[");
    ULL mark;
    long long value;

    return row && sscanf(row, "\"values\":[[%llu,%lld]]", &mark, &value) == 2 &&
           mark == d->number && value == d->value;
}

static bool write_fits(struct sim_client_op *d, const char *body)
{
    if (sim_client_op_queues(d->kind)) {
        d->sequence = number_after(body, "\"sequence_number\":");
        return d->sequence != 0 && !(d->is_doomed && d->kind == SIM_CLIENT_OP_AWAITED);
    }
    d->raft_index = number_after(body, "\"raft_index\":");
    d->position = last_number_after(body, "\"last_insert_id\":");
    if (d->kind == SIM_CLIENT_OP_SWAP) {
        const char *first = strstr(body, "},{");
        const char *hit = strstr(body, "\"rows_affected\":1");
        d->swapped = hit && first && hit < first;
        return first && shows_rows(first, 1);
    }
    d->swapped = true;
    if (d->kind == SIM_CLIENT_OP_MIXED && !mixed_fits(d, body))
        return false;
    return d->kind != SIM_CLIENT_OP_ABORTED && d->raft_index && d->position && shows_rows(body, 2);
}

/* ---- reads ----------------------------------------------------------------------------------- */

static bool read_fits(struct sim *s, struct sim_client_op *d, const char *body)
{
    const char *row = strstr(body, "\"values\":[[");
    ULL mark, rows, last, defects;
    long long value;

    if (!row || sscanf(row, "\"values\":[[%llu,%lld,%llu,%llu,%llu]]", &mark, &value, &rows, &last,
                       &defects) != 5)
        return false;
    sim_outcome_check_defects(s, defects);
    d->last_write = last;
    d->value = value;
    d->position = rows;
    return mark == d->number;
}

/* The result must contain all rows in order, and all must come from one state. */
static bool large_fits(struct sim_client_op *d, uint32_t large_rows, const char *body)
{
    const char *at = strstr(body, "\"values\":[");
    uint32_t seen = 0;

    for (at = at ? at + 10 : NULL; at && *at == '['; seen++) {
        ULL mark, x, rows;
        int len = 0;
        if (sscanf(at, "[%llu,%llu,%llu,\"000000000000000000000000\"]%n", &mark, &x, &rows, &len) !=
                3 ||
            len == 0 || mark != d->number || x != seen + 1 || (seen && rows != d->position))
            return false;
        d->position = rows;
        at += len;
        at += *at == ',';
    }
    return seen == large_rows;
}

/* The whole ledger, read page by page. Rows must be consecutive, and their number must be the one
 * that the first row reports. */
static bool ledger_fits(struct sim_client_op *d, const char *body)
{
    const char *at = strstr(body, "\"values\":[");
    ULL before = 0;

    for (at = at ? at + 10 : NULL; at && *at == '[';) {
        ULL mark, n, rows, op;
        int len = 0;
        if (sscanf(at, "[%llu,%llu,%llu,%llu]%n", &mark, &n, &rows, &op, &len) != 4 || len == 0 ||
            mark != d->number || (before && n != before + 1) || (before && rows != d->position))
            return false;
        d->position = rows;
        before = n;
        at += len;
        at += *at == ',';
    }
    return before == d->position && strstr(body, "\"columns\"");
}

enum sim_op_end sim_outcome(struct sim *s, struct sim_client_op *d, uint32_t large_rows,
                            const struct sim_answer *a)
{
    s->result->refused_for_space += a->failure.rc == ERR_NOSPC;
    bool large = d->kind == SIM_CLIENT_OP_LARGE;

    const struct http_header *by = http_header_find(a->message, "X-Rqlite-Served-By");
    d->forwarded = by && !slice_equal_str(by->value, s->servers[d->server].api_addr);
    d->incarnation = a->incarnation;
    if (unmet(d, a))
        return SIM_END_OK;
    if (d->kind == SIM_CLIENT_OP_KEYED && a->failure.rc == ERR_KEY_REUSED)
        sim_violate(s, SIM_C7,
                    "keyed write %llu was repeated and treated as a different request: %.200s",
                    (ULL)d->number, a->body);
    enum sim_op_end end = outcome_of(d, a);
    if (end != SIM_END_OK)
        return end;
    sim_evaluated(s, large ? SIM_C11 : SIM_C8);
    bool fits;
    if (large && large_rows == 0)
        fits = ledger_fits(d, a->body);
    else if (large)
        fits = large_fits(d, large_rows, a->body);
    else if (sim_client_op_writes(d->kind))
        fits = write_fits(d, a->body);
    else
        fits = read_fits(s, d, a->body);
    if (fits)
        return end;
    sim_violate(s, large ? SIM_C11 : SIM_C8, "%s %llu got an invalid response: %.200s",
                sim_client_op_name(d->kind), (ULL)d->number, a->body);
    return SIM_END_INFO;
}
