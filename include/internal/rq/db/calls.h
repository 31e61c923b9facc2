/* calls.h — what the statements of one request have cost
 * (internals/sql.md, "Statistics by statement"). A *call* is one execution of a statement for a
 * client. The struct belongs to the request: the lane that executes the request fills it, and the node
 * reads it afterwards, so there is no lock. */
#ifndef RQ_DB_CALLS_H
#define RQ_DB_CALLS_H

#include <rq/util/buf.h>
#include <rq/util/histogram.h>

enum { DB_CALLS_BYTES_MAX = 128 * 1024, DB_CALLS_KEEP_BYTES = 512 };

/* Each statement has a histogram, so it has only half the buckets of struct histogram. */
enum { DB_CALL_BUCKETS = HISTOGRAM_BUCKETS / 2 + 1 };
static inline uint32_t db_call_bucket(uint64_t ns)
{
    return (histogram_bucket(ns) + 1) / 2;
}

struct db_call_totals {
    uint64_t calls, errors, conflicts, rows_returned, rows_changed;
    uint64_t scan_steps; /* from one row to the next, in tables, indexes and sorts */
    uint64_t total_ns, wait_ns, max_ns;
};

static inline void db_call_totals_add(struct db_call_totals *sum, const struct db_call_totals *t)
{
    sum->calls += t->calls;
    sum->errors += t->errors;
    sum->conflicts += t->conflicts;
    sum->rows_returned += t->rows_returned;
    sum->rows_changed += t->rows_changed;
    sum->scan_steps += t->scan_steps;
    sum->total_ns += t->total_ns;
    sum->wait_ns += t->wait_ns;
    if (t->max_ns > sum->max_ns)
        sum->max_ns = t->max_ns;
}

/* The calls of one statement whose durations are in the same bucket. */
struct db_call {
    uint64_t id; /* of struct sql_normalized */
    struct db_call_totals totals;
    uint32_t bucket;
    uint32_t text_len; /* 0: an earlier record has the text */
    char text[];
};

struct db_calls { /* zeros: empty. The owner frees `records` */
    struct buf records;
    uint64_t omitted;  /* calls for which there was no room */
    uint64_t began_ns; /* of the first statement; 0: none has begun */
    /* When the last statement has ended. A caller that has just read the clock may set it first. */
    uint64_t now_ns;
    uint64_t run_ns; /* of all statements */
    uint32_t count;  /* of all statements */
    bool has_error;
    struct {
        struct slice sql; /* with its values; borrowed from the payload */
        uint64_t ns;
        uint32_t number; /* from 1 */
    } slowest;
};

/* Discards all calls, as before another attempt. c may be NULL. */
void db_calls_reset(struct db_calls *c);

/* Returns the record at *offset, which starts as 0, and advances that; NULL: there is no more. */
static inline struct db_call *db_calls_next(const struct db_calls *c, size_t *offset)
{
    if (*offset == c->records.end)
        return NULL;
    struct db_call *call = (void *)(c->records.data + *offset);
    *offset += sizeof(*call) + (((size_t)call->text_len + 7) & ~(size_t)7);
    return call;
}

#endif
