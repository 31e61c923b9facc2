/* options.h — the command line of rqbench (docs/reference/rqbench.md). */
#ifndef BENCH_OPTIONS_H
#define BENCH_OPTIONS_H

#include <rq/util/err.h>
#include <stdint.h>

struct bench_options { /* texts: borrowed from argv or static */
    const char *sql;   /* the statement; NULL with -workload */
    /* As in rqlite v10: */
    const char *address, *one_shot, *path, *transport;
    int64_t batch, progress, requests;
    bool queued, transaction;
    /* Not in rqlite: */
    const char *workload, *against, *user, *ca, *cert, *key, *database;
    int64_t databases, connections, rate, retries, rounds;
    int64_t duration_ns, warm_up_ns, pause_ns, timeout_ns;
    bool keep_going, json, insecure;
    bool detailed; /* one of these was given: latencies are printed */
};

/* Fills out from argv. Returns -1 if the benchmark can run. Otherwise it prints the usage or the
 * error to standard error, and returns the exit status. */
int bench_options_parse(int argc, const char *const *argv, struct bench_options *out);

#endif
