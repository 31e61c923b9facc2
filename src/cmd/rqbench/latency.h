/* latency.h — a histogram of times with an error of at most 0.8 %. The buckets of
 * rq/util/histogram.h, for the metrics of the server, have an error of an eighth, which would hide
 * differences in a comparison. One thread. */
#ifndef BENCH_LATENCY_H
#define BENCH_LATENCY_H

#include <stdint.h>

enum {
    LATENCY_SUB_BITS = 7, /* 128 buckets for each power of two */
    LATENCY_OCTAVES = 35, /* up to 2^42 ns: 73 minutes; longer times count as that */
    LATENCY_BUCKETS = (LATENCY_OCTAVES + 1) << LATENCY_SUB_BITS,
};
struct latency { /* all zero: empty */
    uint64_t count, sum_ns, min_ns, max_ns;
    uint64_t buckets[LATENCY_BUCKETS];
};

void latency_add(struct latency *l, uint64_t ns);
/* Returns the time that the given share of all times does not exceed; 0 if there are none. 0 <
 * share <= 1. */
uint64_t latency_quantile(const struct latency *l, double share);

#endif
