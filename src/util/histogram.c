/* histogram.c — the bucket bounds of a histogram. */
#include <rq/util/assert.h>
#include <rq/util/histogram.h>

uint64_t histogram_bound(uint32_t bucket)
{
    ASSERT(bucket < HISTOGRAM_BUCKETS);
    if (bucket == 0)
        return UINT64_C(1) << HISTOGRAM_LOW_BITS;
    if (bucket == HISTOGRAM_BUCKETS - 1)
        return UINT64_MAX;
    uint32_t exponent = HISTOGRAM_LOW_BITS + ((bucket - 1) >> HISTOGRAM_SUB_BITS);
    uint64_t sub = (bucket - 1) & ((1U << HISTOGRAM_SUB_BITS) - 1);
    return (UINT64_C(1) << exponent) + ((sub + 1) << (exponent - HISTOGRAM_SUB_BITS));
}
