/* json_string.c — decodes JSON strings (RFC 8259 §7).
 *
 * Most strings contain no escapes. They are checked eight bytes at a time and borrowed from the
 * input. For other strings, the exact length is computed first, then they are decoded into the
 * arena. Unpaired surrogates and invalid UTF-8 are refused: a replacement would change the data. */
#include "json_string.h"
#include "json_int.h"

#include <rq/util/assert.h>
#include <rq/util/err.h>
#include <rq/util/hex.h>

enum { NOT_HEX = 0x10000 };

static bool is_surrogate(uint32_t rune)
{
    return rune >= 0xD800 && rune <= 0xDFFF;
}

/* Returns the value of four hex digits at s; NOT_HEX if there are fewer. */
static uint32_t hex4(const uint8_t *s, size_t len)
{
    uint32_t v = 0;

    if (len < 4)
        return NOT_HEX;
    for (size_t i = 0; i < 4; i++) {
        int digit = hex_value(s[i]);
        if (digit < 0)
            return NOT_HEX;
        v = v * 16 + (uint32_t)digit;
    }
    return v;
}

/* Decodes \uXXXX at s, or a surrogate pair; an unpaired surrogate is returned as it is. Returns the
 * consumed length; 0: invalid escape. */
static size_t unicode_escape(const uint8_t *s, size_t len, uint32_t *rune)
{
    uint32_t high = hex4(s + 2, len - 2);

    if (high == NOT_HEX)
        return 0;
    *rune = high;
    if (!is_surrogate(high) || high > 0xDBFF || len < 12 || s[6] != '\\' || s[7] != 'u')
        return 6;
    uint32_t low = hex4(s + 8, len - 8);
    if (low < 0xDC00 || low > 0xDFFF)
        return 6;
    *rune = 0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00);
    return 12;
}

/* Decodes the escape at s (s[0] is the backslash). Returns the consumed length; 0: invalid
 * escape. */
static size_t escape(const uint8_t *s, size_t len, uint32_t *rune)
{
    static const uint8_t meaning[128] = {['"'] = '"',  ['\\'] = '\\', ['/'] = '/',  ['b'] = '\b',
                                         ['f'] = '\f', ['n'] = '\n',  ['r'] = '\r', ['t'] = '\t'};

    *rune = len >= 2 && s[1] < sizeof(meaning) ? meaning[s[1]] : 0;
    if (*rune != 0)
        return 2;
    return len >= 2 && s[1] == 'u' ? unicode_escape(s, len, rune) : 0;
}

static size_t rune_len(uint32_t rune)
{
    if (rune < 0x80)
        return 1;
    if (rune < 0x800)
        return 2;
    if (rune < 0x10000)
        return 3;
    return 4;
}

static uint8_t *rune_put(uint8_t *p, uint32_t rune)
{
    size_t len = rune_len(rune);

    if (len == 1) {
        *p++ = (uint8_t)rune;
        return p;
    }
    static const uint8_t lead[] = {0, 0, 0xC0, 0xE0, 0xF0};
    *p++ = (uint8_t)(lead[len] | rune >> (6 * (len - 1)));
    for (size_t i = len - 1; i-- > 0;)
        *p++ = (uint8_t)(0x80 | ((rune >> (6 * i)) & 0x3F));
    return p;
}

/* Find the closing quote. *inner_len: number of bytes before it; *decoded_len: their length after
 * decoding; *verbatim: decoding does not change them. Returns 0, ERR_PROTOCOL or ERR_INVALID. */
static int measure(struct slice s, size_t *inner_len, size_t *decoded_len, bool *verbatim)
{
    size_t i = 0;
    size_t decoded = 0;

    *verbatim = true;
    for (;;) {
        while (s.len - i >= 8 && json_plain_stop(s.data + i) == 0) {
            i += 8;
            decoded += 8;
        }
        if (i == s.len)
            return ERR_PROTOCOL;
        uint8_t c = s.data[i];
        uint32_t rune;
        size_t len;
        if (c == '"')
            break;
        if (c < 0x20)
            return ERR_PROTOCOL;
        if (c == '\\') {
            len = escape(s.data + i, s.len - i, &rune);
            if (len == 0)
                return ERR_PROTOCOL;
            if (is_surrogate(rune))
                return ERR_INVALID;
            *verbatim = false;
            decoded += rune_len(rune);
        } else {
            len = utf8_len(s.data + i, s.len - i);
            if (len == 0)
                return ERR_INVALID;
            decoded += len;
        }
        i += len;
    }
    *inner_len = i;
    *decoded_len = decoded;
    return 0;
}

static uint8_t *decode(uint8_t *p, struct slice s)
{
    size_t i = 0;

    while (i < s.len) {
        uint32_t rune;
        if (s.data[i] == '\\') {
            i += escape(s.data + i, s.len - i, &rune);
            p = rune_put(p, rune);
        } else {
            *p++ = s.data[i++];
        }
    }
    return p;
}

int json_string_read(struct slice in, struct arena *arena, struct slice *out, size_t *used)
{
    size_t inner_len, decoded_len;
    bool verbatim;

    const int rc = measure(in, &inner_len, &decoded_len, &verbatim);
    if (rc)
        return rc;
    *used = inner_len + 1;
    *out = slice_of(in.data, inner_len);
    if (verbatim)
        return 0;
    uint8_t *bytes = arena_alloc(arena, decoded_len);
    if (!bytes)
        return ERR_NOMEM;
    const uint8_t *end = decode(bytes, *out);
    ASSERT((size_t)(end - bytes) == decoded_len);
    *out = slice_of(bytes, decoded_len);
    return 0;
}
