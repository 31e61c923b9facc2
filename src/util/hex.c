/* hex.c — hexadecimal digits. */
#include <rq/util/hex.h>

bool hex_parse(struct slice text, uint64_t *out)
{
    uint64_t value = 0;

    *out = 0;
    if (text.len == 0 || text.len > 2 * sizeof(value))
        return false;
    for (size_t i = 0; i < text.len; i++) {
        int digit = hex_value(text.data[i]);
        if (digit < 0 || (digit > 9 && text.data[i] < 'a'))
            return false;
        value = value << 4 | (uint64_t)digit;
    }
    *out = value;
    return true;
}

char *hex_write(struct slice bytes, enum hex_case letters, char *out)
{
    const char *digits = letters == HEX_UPPER ? "0123456789ABCDEF" : "0123456789abcdef";

    for (size_t i = 0; i < bytes.len; i++) {
        *out++ = digits[bytes.data[i] >> 4];
        *out++ = digits[bytes.data[i] & 15];
    }
    return out;
}
