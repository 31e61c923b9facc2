/* slice.h — a borrowed byte range: pointer and length. */
#ifndef RQ_UTIL_SLICE_H
#define RQ_UTIL_SLICE_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct slice {
    const uint8_t *data; /* borrowed; NULL is allowed only if len is 0 */
    size_t len;          /* bytes */
};

static inline struct slice slice_of(const void *data, size_t len)
{
    struct slice s = {(const uint8_t *)data, len};
    return s;
}

static inline struct slice slice_str(const char *nul_terminated)
{
    return slice_of(nul_terminated, strlen(nul_terminated));
}

static inline bool slice_equal(struct slice a, struct slice b)
{
    return a.len == b.len && (a.len == 0 || memcmp(a.data, b.data, a.len) == 0);
}

static inline bool slice_is_zeros(struct slice s)
{
    return s.len == 0 || (s.data[0] == 0 && memcmp(s.data, s.data + 1, s.len - 1) == 0);
}

static inline bool slice_equal_str(struct slice a, const char *b)
{
    return slice_equal(a, slice_str(b));
}

/* Orders by bytes, as memcmp does; a prefix comes before the longer slice. */
static inline int slice_compare(struct slice a, struct slice b)
{
    const size_t len = a.len < b.len ? a.len : b.len;
    const int order = len > 0 ? memcmp(a.data, b.data, len) : 0;

    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

static inline bool slice_begins_with(struct slice s, const char *prefix)
{
    return s.len >= strlen(prefix) && slice_equal_str(slice_of(s.data, strlen(prefix)), prefix);
}

/* These four change or ignore only the case of ASCII letters, whatever the locale. */
static inline uint8_t slice_byte_lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte | 0x20) : byte;
}

static inline bool slice_equal_nocase(struct slice a, struct slice b)
{
    if (slice_equal(a, b)) /* most texts have the usual spelling */
        return true;
    for (size_t i = 0; a.len == b.len && i < a.len; i++)
        if (slice_byte_lower(a.data[i]) != slice_byte_lower(b.data[i]))
            return false;
    return a.len == b.len;
}

static inline bool slice_equal_str_nocase(struct slice a, const char *b)
{
    return slice_equal_nocase(a, slice_str(b));
}

/* Orders like slice_compare. */
static inline int slice_compare_nocase(struct slice a, struct slice b)
{
    for (size_t i = 0; i < a.len && i < b.len; i++)
        if (slice_byte_lower(a.data[i]) != slice_byte_lower(b.data[i]))
            return slice_byte_lower(a.data[i]) - slice_byte_lower(b.data[i]);
    return (a.len > b.len) - (a.len < b.len);
}

static inline bool slice_byte_is_space(uint8_t byte)
{
    return byte == ' ' || (byte >= '\t' && byte <= '\r');
}

/* Returns the part of s without ASCII white space at both ends. */
static inline struct slice slice_trim(struct slice s)
{
    while (s.len > 0 && slice_byte_is_space(s.data[0]))
        s = slice_of(s.data + 1, s.len - 1);
    while (s.len > 0 && slice_byte_is_space(s.data[s.len - 1]))
        s.len--;
    return s;
}

#endif
