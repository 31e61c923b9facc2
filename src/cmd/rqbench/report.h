/* report.h — prints results as text or JSON. */
#ifndef BENCH_REPORT_H
#define BENCH_REPORT_H

#include "run.h"

struct report { /* results of one server */
    const char *url;
    const struct run_result *result;
    uint64_t total_ns; /* duration for computing rates */
};

/* Prints the three last lines of rqlite v10; with `detailed`, latencies and failures before
 * them. */
void report_text(const struct report *r, bool detailed);
/* Prints one line to standard error, which replaces the previous one. */
void report_second(const struct run_result *r, uint64_t elapsed_ns);

struct report_pair {      /* one round of -against */
    double first, second; /* successful requests per second */
};
/* Prints the ratios of the second server to the first. rounds: sorted by ratio afterwards. */
void report_comparison(const char *first, const char *second, struct report_pair *rounds,
                       uint32_t count);

/* Prints a JSON document to standard output. second: NULL, or the other server with the rounds. */
void report_json(const struct report *first, const struct report *second,
                 struct report_pair *rounds, uint32_t count);

#endif
