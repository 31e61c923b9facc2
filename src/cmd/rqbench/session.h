/* session.h — all runs of one command: preparation, the measured runs of one or two servers, the
 * reports.
 *
 * main.c calls it. workload.c makes the requests, run.c sends and times them, check.c judges
 * each response, and report.c prints the result. Only successful requests count towards rates
 * and latencies. */
#ifndef BENCH_SESSION_H
#define BENCH_SESSION_H

#include "options.h"

/* Returns the exit status: 0, or 1 if a request failed; the reason was then printed. */
int session_run(const struct bench_options *o);

#endif
