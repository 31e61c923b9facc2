/* decimal.h — unsigned integers as decimal digits, written in place. Any thread; no errors. */
#ifndef RQ_UTIL_DECIMAL_H
#define RQ_UTIL_DECIMAL_H

#include <stddef.h>
#include <stdint.h>

/* Returns the number of digits of v, 1 to 20. */
static inline size_t decimal_len(uint64_t v)
{
    size_t len = 1;

    for (; v >= 10000; v /= 10000)
        len += 4;
    return len + (v >= 10) + (v >= 100) + (v >= 1000);
}

/* Writes the digits of v to the decimal_len(v) bytes before `end`. */
static inline void decimal_put(uint8_t *end, uint64_t v)
{
    do {
        *--end = (uint8_t)('0' + v % 10);
        v /= 10;
    } while (v);
}

#endif
