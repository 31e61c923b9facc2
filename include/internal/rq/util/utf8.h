/* utf8.h — validation of UTF-8 (RFC 3629): no overlong forms, no surrogates, nothing above
 * U+10FFFF. Pure functions; any thread. */
#ifndef RQ_UTIL_UTF8_H
#define RQ_UTIL_UTF8_H

#include <rq/util/slice.h>

/* Returns the length (1..4) of the valid sequence at s, or 0. s: borrowed; len > 0. */
size_t utf8_len(const uint8_t *s, size_t len);
/* Returns true if all of text is valid. NUL is a valid character. text: borrowed. */
bool utf8_valid(struct slice text);

#endif
