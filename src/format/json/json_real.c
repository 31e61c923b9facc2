/* json_real.c — exact conversion between doubles and text (internals/tools.md, "Parsers").
 *
 * snprintf and strtod do the rounding. strtod never gets a decimal point, and that of snprintf is
 * skipped, so the locale has no effect. Numbers of up to 15 digits need neither function: digits
 * and power of ten are both exact doubles, so one division or multiplication rounds correctly. */
#include <rq/json.h>

#include <float.h>
#include <math.h>
#include <rq/util/assert.h>
#include <rq/util/decimal.h>
#include <stdio.h>
#include <stdlib.h>

static_assert(FLT_RADIX == 2 && DBL_MANT_DIG == 53 && sizeof(double) == 8, "IEEE 754 binary64");

/* The point half-way between two doubles has at most 768 significant digits. */
enum { DIGITS_MAX = 800, EXPONENT_BYTES = 24, POW10_EXACT_MAX = 22 };

static const double pow10_exact[] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                     1e8,  1e9,  1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
                                     1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};

struct decimal { /* digits * 10^exponent */
    uint64_t digits;
    int64_t exponent;
};

static char *put_digits(char *p, uint64_t digits)
{
    p += decimal_len(digits);
    decimal_put((uint8_t *)p, digits);
    return p;
}

static char *put_exponent(char *p, int64_t exponent)
{
    *p++ = 'e';
    *p++ = exponent < 0 ? '-' : '+';
    return put_digits(p, (uint64_t)(exponent < 0 ? -exponent : exponent));
}

static double double_of(struct decimal d)
{
    char text[2 * EXPONENT_BYTES];

    if (FLT_EVAL_METHOD == 0 && d.digits <= UINT64_C(1) << DBL_MANT_DIG &&
        d.exponent >= -POW10_EXACT_MAX && d.exponent <= POW10_EXACT_MAX)
        return d.exponent < 0 ? (double)d.digits / pow10_exact[-d.exponent]
                              : (double)d.digits * pow10_exact[d.exponent];
    *put_exponent(put_digits(text, d.digits), d.exponent) = '\0';
    return strtod(text, NULL);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Rounds v > 0 to so many significant digits. */
static struct decimal decimal_round(double v, int count)
{
    char text[2 * EXPONENT_BYTES];
    const char *p = text;
    uint64_t digits = 0;

    (void)snprintf(text, sizeof(text), "%.*e", count - 1, v);
    for (; *p != 'e'; p++)
        if (*p >= '0' && *p <= '9')
            digits = digits * 10 + (uint64_t)(*p - '0');
    return (struct decimal){digits, strtol(p + 1, NULL, 10) - (count - 1)};
}

/* Returns the shortest decimal that reads back as v >= 0, and the nearest if there are several. It
 * may have trailing zeros. Different decimals of up to 15 digits give different normal doubles, so
 * any of them that reads back as v is the shortest. */
static struct decimal decimal_shortest(double v)
{
    int count = v < DBL_MIN ? 1 : DBL_DIG, unused;

    /* If some digits fit, the product is within 0.23 of them, so this loop finds them. */
    for (int scale = 0; FLT_EVAL_METHOD == 0 && scale <= POW10_EXACT_MAX; scale++) {
        const double scaled = v * pow10_exact[scale] + 0.5;
        if (scaled >= 1e15) {
            count += scale > 0; /* all decimals of 15 digits were tried */
            break;
        }
        if ((double)(int64_t)scaled / pow10_exact[scale] == v)
            return (struct decimal){(uint64_t)scaled, -scale};
    }
    for (; count < DBL_DECIMAL_DIG; count++) {
        struct decimal d = decimal_round(v, count);
        if (double_of(d) == v)
            return d;
        /* The gap above a power of two is twice the gap below, so a farther decimal may fit. */
        d.digits++;
        if (frexp(v, &unused) == 0.5 && double_of(d) == v)
            return d;
    }
    return decimal_round(v, DBL_DECIMAL_DIG);
}

size_t json_real_text(double v, char *dst)
{
    char digits[EXPONENT_BYTES], *p = dst;

    ASSERT(isfinite(v));
    if (signbit(v))
        *p++ = '-';
    const struct decimal d = decimal_shortest(signbit(v) ? -v : v);
    int64_t count = put_digits(digits, d.digits) - digits;
    const int64_t magnitude = d.exponent + count - 1;
    const bool plain = magnitude >= -6 && magnitude < 21;
    const int64_t units = plain ? magnitude : 0; /* the index of the digit before the point */

    while (count > 1 && digits[count - 1] == '0')
        count--;
    for (int64_t i = units < 0 ? units : 0; i < count || i <= units; i++) {
        if (i == units + 1)
            *p++ = '.';
        *p++ = (char)(i >= 0 && i < count ? digits[i] : '0');
    }
    return (size_t)((plain ? p : put_exponent(p, magnitude)) - dst);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Parses the rest of a number, from its "e" on. Huge exponents are limited. */
static int64_t exponent_parse(struct slice text, size_t at)
{
    const bool negative = at + 1 < text.len && text.data[at + 1] == '-';
    int64_t exponent = 0;

    for (at++; at < text.len; at++)
        if (text.data[at] >= '0' && exponent < INT64_C(1) << 58)
            exponent = exponent * 10 + (text.data[at] - '0');
    return negative ? -exponent : exponent;
}

double json_real_parse(struct slice text)
{
    const bool negative = text.len > 0 && text.data[0] == '-';
    char digits[DIGITS_MAX + EXPONENT_BYTES];
    struct decimal d = {0, 0}; /* its digits wrap around if there are many */
    size_t at = negative, count = 0;

    for (bool after_point = false; at < text.len && (text.data[at] | 0x20) != 'e'; at++) {
        const char c = (char)text.data[at];
        d.exponent -= after_point;
        if (c == '.') {
            after_point = true;
        } else if (count == DIGITS_MAX) { /* further digits only decide a tie, unless all are 0 */
            d.exponent++;
            if (c != '0')
                digits[count - 1] = '1';
        } else if (count > 0 || c != '0') {
            digits[count++] = c;
            d.digits = d.digits * 10 + (uint64_t)(c - '0');
        }
    }
    d.exponent += exponent_parse(text, at);
    if (count > DBL_DIG)
        *put_exponent(digits + count, d.exponent) = '\0';
    const double v = count > DBL_DIG ? strtod(digits, NULL) : double_of(d);
    return negative ? -v : v;
}
