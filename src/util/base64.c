/* base64.c — encodes and decodes base64 (RFC 4648 §4). */
#include <rq/util/base64.h>

static void group_put(uint8_t *p, const uint8_t *in, size_t len)
{
    static const char alphabet[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    uint32_t v = (uint32_t)in[0] << 16;

    if (len > 1)
        v |= (uint32_t)in[1] << 8;
    if (len > 2)
        v |= in[2];
    p[0] = (uint8_t)alphabet[v >> 18];
    p[1] = (uint8_t)alphabet[(v >> 12) & 63];
    p[2] = (uint8_t)(len > 1 ? alphabet[(v >> 6) & 63] : '=');
    p[3] = (uint8_t)(len > 2 ? alphabet[v & 63] : '=');
}

int base64_append(struct buf *out, struct slice bytes)
{
    size_t text_len = (bytes.len + 2) / 3 * 4;
    uint8_t *p = text_len > 0 ? buf_reserve(out, text_len) : NULL;

    if (!p)
        return out->failed;
    for (size_t i = 0; i < bytes.len; i += 3, p += 4)
        group_put(p, bytes.data + i, bytes.len - i);
    buf_commit(out, text_len);
    return 0;
}

static int digit_of(uint8_t c)
{
    if (c >= 'A' && c <= 'Z')
        return c - 'A';
    if (c >= 'a' && c <= 'z')
        return c - 'a' + 26;
    if (c >= '0' && c <= '9')
        return c - '0' + 52;
    if (c == '+')
        return 62;
    if (c == '/')
        return 63;
    return -1;
}

bool base64_decode(struct slice text, uint8_t *dst, size_t cap, size_t *len)
{
    uint32_t bits = 0;

    for (int i = 0; i < 2 && text.len > 0 && text.data[text.len - 1] == '='; i++)
        text.len--;
    if (text.len % 4 == 1 || text.len * 3 / 4 > cap)
        return false;
    *len = 0;
    for (size_t i = 0; i < text.len; i++) {
        int digit = digit_of(text.data[i]);
        if (digit < 0)
            return false;
        bits = (bits << 6) | (uint32_t)digit;
        if (i % 4 > 0) /* each digit except the first of four completes a byte */
            dst[(*len)++] = (uint8_t)(bits >> (6 - 2 * (i % 4)));
    }
    return true;
}
