/* clamp.h — limits a number to a range. Pure: any thread. */
#ifndef RQ_UTIL_CLAMP_H
#define RQ_UTIL_CLAMP_H

#include <stdint.h>

static inline uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static inline uint64_t max_u64(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Both functions return the number of min .. max that is nearest to value; min <= max. */
static inline uint64_t clamp_u64(uint64_t value, uint64_t min, uint64_t max)
{
    if (value < min)
        return min;
    return value > max ? max : value;
}

static inline int64_t clamp_i64(int64_t value, int64_t min, int64_t max)
{
    if (value < min)
        return min;
    return value > max ? max : value;
}

#endif
