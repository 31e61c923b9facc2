/* decimal.h — unsigned integers as decimal digits, written in place. Any thread; no errors. */
#ifndef RQ_UTIL_DECIMAL_H
#define RQ_UTIL_DECIMAL_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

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
    static const char pairs[] = "00010203040506070809101112131415161718192021222324"
                                "25262728293031323334353637383940414243444546474849"
                                "50515253545556575859606162636465666768697071727374"
                                "75767778798081828384858687888990919293949596979899";

    for (; v >= 100; v /= 100) {
        end -= 2;
        memcpy(end, &pairs[v % 100 * 2], 2);
    }
    if (v >= 10)
        memcpy(end - 2, &pairs[v * 2], 2);
    else
        end[-1] = (uint8_t)('0' + v);
}

#endif
