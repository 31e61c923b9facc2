/* latency.c — a histogram of times. Values below 2^(SUB_BITS+1) have a bucket each. For larger ones
 * the bucket is the octave and the next SUB_BITS bits. */
#include "latency.h"

static uint32_t bucket_of(uint64_t ns)
{
    uint64_t last = (UINT64_C(1) << (LATENCY_SUB_BITS + LATENCY_OCTAVES)) - 1;
    if (ns > last)
        ns = last;
    if (ns >> LATENCY_SUB_BITS == 0)
        return (uint32_t)ns;
    uint32_t shift = 63U - (uint32_t)__builtin_clzll(ns) - LATENCY_SUB_BITS;
    return (shift << LATENCY_SUB_BITS) + (uint32_t)(ns >> shift);
}

/* Returns the largest value of a bucket. */
static uint64_t bucket_end(uint32_t bucket)
{
    if (bucket >> (LATENCY_SUB_BITS + 1) == 0)
        return bucket;
    uint32_t shift = (bucket >> LATENCY_SUB_BITS) - 1;
    uint64_t top = bucket - (shift << LATENCY_SUB_BITS);
    return ((top + 1) << shift) - 1;
}

void latency_add(struct latency *l, uint64_t ns)
{
    if (l->count == 0 || ns < l->min_ns)
        l->min_ns = ns;
    if (ns > l->max_ns)
        l->max_ns = ns;
    l->count++;
    l->sum_ns += ns;
    l->buckets[bucket_of(ns)]++;
}

uint64_t latency_quantile(const struct latency *l, double share)
{
    double wanted = share * (double)l->count;
    uint64_t seen = 0;
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        seen += l->buckets[i];
        if (seen > 0 && (double)seen >= wanted) {
            uint64_t end = bucket_end(i);
            return end > l->max_ns ? l->max_ns : end;
        }
    }
    return l->max_ns;
}
