/* http_duration.c — parses and writes durations as Go does (reference/http-api.md, "Query parameters";
 * Go package time, ParseDuration and Duration.String). Nanoseconds, signed 64 bits. */
#include "http_int.h"

#include <inttypes.h>
#include <stdio.h>

static const uint64_t limit = UINT64_C(1) << 63; /* magnitude of the smallest int64 */

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

/* Parse the digits at *at. Returns false if the number exceeds the limit. */
static bool whole_parse(struct slice s, size_t *at, uint64_t *out)
{
    uint64_t v = 0;
    for (; *at < s.len && is_digit(s.data[*at]); (*at)++) {
        if (v > limit / 10)
            return false;
        v = v * 10 + (uint64_t)(s.data[*at] - '0');
        if (v > limit)
            return false;
    }
    *out = v;
    return true;
}

/* Parse the digits after the decimal point; the result is *fraction / *scale. Digits beyond 63 bits
 * are ignored. */
static void fraction_parse(struct slice s, size_t *at, uint64_t *fraction, double *scale)
{
    bool full = false;
    *fraction = 0;
    *scale = 1;
    for (; *at < s.len && is_digit(s.data[*at]); (*at)++) {
        uint64_t digit = (uint64_t)(s.data[*at] - '0');
        if (full || *fraction > (limit - 1) / 10 || *fraction * 10 + digit > limit) {
            full = true;
            continue;
        }
        *fraction = *fraction * 10 + digit;
        *scale *= 10;
    }
}

static uint64_t unit_parse(struct slice s, size_t *at) /* 0: unknown */
{
    static const struct {
        const char *text;
        uint64_t ns;
    } table[] = {
        {"ns", 1},
        {"us", 1000},
        {"\xc2\xb5s", 1000}, /* U+00B5 micro sign */
        {"\xce\xbcs", 1000}, /* U+03BC Greek mu */
        {"ms", 1000000},
        {"s", 1000000000},
        {"m", UINT64_C(60000000000)},
        {"h", UINT64_C(3600000000000)},
    };
    size_t from = *at;

    while (*at < s.len && s.data[*at] != '.' && !is_digit(s.data[*at]))
        (*at)++;
    struct slice text = slice_of(s.data + from, *at - from);
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
        if (slice_equal_str(text, table[i].text))
            return table[i].ns;
    return 0;
}

/* Parse one number with its unit; *out is at most 2^63. */
static bool group_parse(struct slice s, size_t *at, uint64_t *out)
{
    uint64_t whole, fraction = 0;
    double scale = 1;
    size_t from = *at;

    if (!whole_parse(s, at, &whole))
        return false;
    bool digits = *at > from;
    if (*at < s.len && s.data[*at] == '.') {
        from = ++*at;
        fraction_parse(s, at, &fraction, &scale);
        digits = digits || *at > from;
    }
    if (!digits)
        return false;
    uint64_t unit = unit_parse(s, at);
    if (unit == 0 || whole > limit / unit)
        return false;
    *out = whole * unit;
    if (fraction > 0)
        *out += (uint64_t)((double)fraction * ((double)unit / scale));
    return *out <= limit;
}

int http_duration_parse(struct slice text, int64_t *out_ns)
{
    uint64_t sum = 0;
    size_t at = 0;
    bool negative = text.len > 0 && text.data[0] == '-';

    if (text.len > 0 && (text.data[0] == '-' || text.data[0] == '+'))
        at++;
    *out_ns = 0;
    if (text.len == at + 1 && text.data[at] == '0')
        return 0; /* only 0 is allowed without a unit */
    if (at == text.len)
        return ERR_INVALID;
    while (at < text.len) {
        uint64_t group;
        if (!group_parse(text, &at, &group) || sum > limit - group)
            return ERR_INVALID;
        sum += group;
    }
    if (!negative && sum == limit)
        return ERR_INVALID;
    *out_ns = negative ? (int64_t)(0 - sum) : (int64_t)sum;
    return 0;
}

/* ---- text ------------------------------------------------------------------------------------ */

size_t http_duration_text(int64_t ns, char *dst)
{
    enum { CAP = 32, SECONDS = 3 };
    static const char *const units[] = {"ns", "\xc2\xb5s", "ms", [SECONDS] = "s"};
    const uint64_t magnitude = ns < 0 ? 0 - (uint64_t)ns : (uint64_t)ns;
    uint64_t scale = 1;
    int unit = 0;

    for (; unit < SECONDS && (magnitude == 0 || magnitude / scale >= 1000); unit++)
        scale *= 1000;
    const uint64_t minutes = unit == SECONDS ? magnitude / scale / 60 : 0;
    size_t len = (size_t)snprintf(dst, CAP, "%s", ns < 0 ? "-" : "");
    if (minutes >= 60)
        len += (size_t)snprintf(dst + len, CAP - len, "%" PRIu64 "h", minutes / 60);
    if (minutes > 0)
        len += (size_t)snprintf(dst + len, CAP - len, "%" PRIu64 "m", minutes % 60);
    len += (size_t)snprintf(dst + len, CAP - len, "%" PRIu64 ".%0*" PRIu64,
                            magnitude / scale - minutes * 60, 3 * unit, magnitude % scale);
    while (dst[len - 1] == '0')
        len--;
    len -= dst[len - 1] == '.';
    return len + (size_t)snprintf(dst + len, CAP - len, "%s", units[unit]);
}
