/* workload.h — the requests of a run: statements with weights, and values that differ from request
 * to request.
 *
 * Text form, one entry per line (docs/use/rqbench.md):
 *   setup SQL                executed once, before the run
 *   WEIGHT[*BATCH] PATH SQL  sent with this weight to this endpoint, BATCH times per request
 *   + SQL                    a further statement of the entry above
 * In SQL, :seq is an integer that was not used before, :rand(A,B) a random integer, :str(N) a text
 * of N letters, :hex(N) one of N hexadecimal digits, :same(N) the Nth value of the entry again,
 * :result(N) the first value that the Nth statement of the transaction has returned.
 * They are sent as parameters, so the server always receives the same text. No side effects. */
#ifndef BENCH_WORKLOAD_H
#define BENCH_WORKLOAD_H

#include <rq/util/buf.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>

enum {
    WORKLOAD_ENTRIES_MAX = 64,
    WORKLOAD_STATEMENTS_MAX = 64, /* of an entry */
    WORKLOAD_VALUES_MAX = 256,    /* of an entry */
    WORKLOAD_SETUP_MAX = 64
};

enum workload_kind {
    WORKLOAD_SEQ,
    WORKLOAD_RAND,
    WORKLOAD_STR,
    WORKLOAD_HEX,
    WORKLOAD_SAME,
    WORKLOAD_RESULT
};
struct workload_value {
    enum workload_kind kind;
    /* RAND: limits. STR, HEX: high is the length. SAME: high is the number of an earlier integer,
     * from 1. RESULT: high is the number of an earlier statement, from 1. */
    int64_t low, high;
};
struct workload_statement {
    struct slice sql;    /* with a ? for each value */
    uint32_t values_end; /* its values end here in the entry's, and follow those of the previous */
    bool result_is_used; /* by a :result of a later statement */
};
struct workload_entry {
    struct slice path;
    bool interactive; /* path begins a transaction; each statement is a request of its own */
    uint32_t weight, batch;
    uint32_t statement_count, value_count;
    struct workload_statement statements[WORKLOAD_STATEMENTS_MAX];
    struct workload_value values[WORKLOAD_VALUES_MAX];
};
struct workload {
    struct arena arena; /* all texts */
    struct workload_entry entries[WORKLOAD_ENTRIES_MAX];
    uint32_t entry_count;
    uint64_t weight_sum;
    uint32_t setup_count;
    struct slice setup[WORKLOAD_SETUP_MAX]; /* statements to execute once, before the run */
    struct prng prng;
    int64_t seq; /* next value of :seq */
};

/* Creates an empty workload. seq: first value of :seq. Free it with workload_fini. */
void workload_init(struct workload *w, uint64_t seed, int64_t seq);
void workload_fini(struct workload *w);
/* Adds one statement without values. batch 0: a request with an empty body. path, sql: copied.
 * Returns 0 or ERR_NOMEM. */
int workload_add(struct workload *w, struct slice path, struct slice sql, uint32_t batch) MUST_USE;
/* Adds all lines of the text form. Returns 0; ERR_INVALID with the line in why; ERR_NOMEM. */
int workload_parse(struct workload *w, struct slice text, struct err_text *why) MUST_USE;
/* Returns the text form of a named workload; NULL if there is none. */
const char *workload_named(const char *name);
/* Selects an entry by weight and appends its body, a JSON array of statements or nothing. For an
 * interactive entry it appends one line with such an array for each statement. An error is stored
 * in body->failed. */
const struct workload_entry *workload_next(struct workload *w, struct buf *body);
/* Appends one such line to out, with the values of :result. results: one for each statement of the
 * entry. An error is stored in out->failed. */
void workload_line_complete(struct slice line, const int64_t *results, struct buf *out);

#endif
