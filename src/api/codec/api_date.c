/* api_date.c — formats times as RFC 3339, and parses SQLite's date texts (reference/http-api.md, "Values").
 * Proleptic Gregorian calendar, no leap seconds, no time zones except offsets. No side effects. */
#include "api_int.h"

#include <rq/util/date.h>
#include <stdio.h>

struct datetime {
    struct date date;
    unsigned nanos;
    int offset_minutes;
};

static size_t datetime_text(const struct datetime *m, char *dst)
{
    int len = (int)strlen(date_text(m->date, dst));
    if (m->nanos != 0) {
        len += snprintf(dst + len, (size_t)(API_TIME_TEXT_MAX - len), ".%09u", m->nanos);
        while (dst[len - 1] == '0')
            len--;
    }
    if (m->offset_minutes == 0) {
        dst[len++] = 'Z';
        return (size_t)len;
    }
    unsigned offset = (unsigned)(m->offset_minutes < 0 ? -m->offset_minutes : m->offset_minutes);
    len += snprintf(dst + len, (size_t)(API_TIME_TEXT_MAX - len), "%c%02u:%02u",
                    m->offset_minutes < 0 ? '-' : '+', offset / 60 % 100, offset % 60);
    return (size_t)len;
}

size_t api_time_text(int64_t seconds, uint32_t nanos, char *dst)
{
    ASSERT(nanos < 1000000000);
    const struct datetime m = {.date = date_of_seconds(seconds), .nanos = nanos};
    return date_is_valid(&m.date) ? datetime_text(&m, dst) : 0;
}

size_t api_time_wall_text(int64_t wall_ns, char *dst)
{
    int64_t seconds = wall_ns / 1000000000, nanos = wall_ns % 1000000000;
    if (nanos < 0) {
        nanos += 1000000000;
        seconds--;
    }
    return api_time_text(seconds, (uint32_t)nanos, dst);
}

/* ---- parsing --------------------------------------------------------------------------------- */

struct cursor {
    struct slice text;
    size_t at;
};

static uint8_t cursor_peek(const struct cursor *c)
{
    return c->at < c->text.len ? c->text.data[c->at] : 0;
}

static bool cursor_take(struct cursor *c, char expected)
{
    if (c->at >= c->text.len || c->text.data[c->at] != (uint8_t)expected)
        return false;
    c->at++;
    return true;
}

/* Parses between min and max digits. */
static bool cursor_number(struct cursor *c, unsigned min, unsigned max, unsigned *out)
{
    unsigned digits = 0;
    *out = 0;
    while (digits < max && cursor_peek(c) >= '0' && cursor_peek(c) <= '9') {
        *out = *out * 10 + (unsigned)(c->text.data[c->at++] - '0');
        digits++;
    }
    return digits >= min;
}

/* Parses "." or "," and digits. Only zeros may follow the ninth, because it is the last one kept. */
static bool fraction_parse(struct cursor *c, struct datetime *m)
{
    if (cursor_peek(c) != '.' && cursor_peek(c) != ',')
        return true;
    c->at++;
    unsigned digits = 0;
    for (; cursor_peek(c) >= '0' && cursor_peek(c) <= '9'; c->at++, digits++) {
        if (digits < 9)
            m->nanos = m->nanos * 10 + (unsigned)(cursor_peek(c) - '0');
        else if (cursor_peek(c) != '0')
            return false;
    }
    for (unsigned kept = digits < 9 ? digits : 9; kept < 9; kept++)
        m->nanos *= 10;
    return digits > 0;
}

static bool offset_parse(struct cursor *c, struct datetime *m)
{
    uint8_t sign = cursor_peek(c);
    unsigned hours = 0, minutes = 0;
    if (sign != '+' && sign != '-')
        return true;
    c->at++;
    if (!cursor_number(c, 2, 2, &hours) || !cursor_take(c, ':') ||
        !cursor_number(c, 2, 2, &minutes) || hours > 24 || minutes > 59)
        return false;
    m->offset_minutes = (int)(hours * 60 + minutes) * (sign == '-' ? -1 : 1);
    return true;
}

static bool clock_parse(struct cursor *c, struct datetime *m)
{
    if (!cursor_take(c, 'T') && !cursor_take(c, ' '))
        return false;
    if (!cursor_number(c, 1, 2, &m->date.hour) || !cursor_take(c, ':') ||
        !cursor_number(c, 2, 2, &m->date.minute) || m->date.hour > 23 || m->date.minute > 59)
        return false;
    if (!cursor_take(c, ':'))
        return true;
    return cursor_number(c, 2, 2, &m->date.second) && m->date.second <= 59 &&
           fraction_parse(c, m) && offset_parse(c, m);
}

static bool datetime_parse(struct slice text, struct datetime *m)
{
    if (text.len > 0 && text.data[text.len - 1] == 'Z')
        text.len--;
    struct cursor c = {text, 0};
    unsigned year = 0;
    if (!cursor_number(&c, 4, 4, &year) || !cursor_take(&c, '-') ||
        !cursor_number(&c, 2, 2, &m->date.month) || !cursor_take(&c, '-') ||
        !cursor_number(&c, 2, 2, &m->date.day))
        return false;
    m->date.year = year;
    if (!date_is_valid(&m->date))
        return false;
    return c.at == text.len || (clock_parse(&c, m) && c.at == text.len);
}

size_t api_time_from_text(struct slice text, char *dst)
{
    struct datetime m = {0};
    return datetime_parse(text, &m) ? datetime_text(&m, dst) : 0;
}

bool api_time_parse_ms(struct slice text, int64_t *out)
{
    struct datetime m = {0};

    if (!datetime_parse(text, &m))
        return false;
    *out = (date_seconds(&m.date) - (int64_t)m.offset_minutes * 60) * 1000 + m.nanos / 1000000;
    return true;
}
