/* json_int.h — the test for plain text that the reader and the writer share. */
#ifndef RQ_JSON_INT_H
#define RQ_JSON_INT_H

#include <rq/util/utf8.h>

/* Tests eight bytes at once. Returns a value other than 0 if one of them is below 0x20, above 0x7f,
 * or `"` or `\`. */
static inline uint64_t json_plain_stop(const uint8_t *p)
{
    uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t tops = UINT64_C(0x8080808080808080);
    uint64_t w, quote, slash;

    memcpy(&w, p, sizeof(w)); /* the result does not depend on the byte order */
    quote = w ^ (ones * '"');
    slash = w ^ (ones * '\\');
    return (w | (w - ones * 0x20) | (quote - ones) | (slash - ones)) & tops;
}

#endif
