/* hex.h — hexadecimal digits. Pure: any thread. */
#ifndef RQ_UTIL_HEX_H
#define RQ_UTIL_HEX_H

#include <rq/util/slice.h>

/* Returns the value of a digit in upper or lower case; -1: c is not a digit. */
static inline int hex_value(uint8_t c)
{
    uint8_t lower = c | 0x20;

    if (c >= '0' && c <= '9')
        return c - '0';
    return lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

/* Parse an identifier as printf's %x writes it. Returns false, and *out is 0, unless text is 1 to
 * 16 digits in lower case. */
bool hex_parse(struct slice text, uint64_t *out);

enum hex_case { HEX_LOWER, HEX_UPPER };
/* Write two digits for each byte, and no NUL. Returns the end of the digits. */
char *hex_write(struct slice bytes, enum hex_case letters, char *out);

#endif
