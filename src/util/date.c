/* date.c — the calendar. For the calculations a year starts in March, so that the leap day is its
 * last day. An era is 400 years. Source: H. Hinnant, "chrono-Compatible Low-Level Date Algorithms".
 */
#include <rq/util/assert.h>
#include <rq/util/date.h>
#include <stdio.h>
#include <string.h>

enum { DAY_S = 24 * 60 * 60, ERA_DAYS = 146097, DAYS_BEFORE_1970 = 719468 /* from 0000-03-01 */ };

static int64_t floor_divide(int64_t a, int64_t b)
{
    return a / b - (a % b < 0);
}

struct date date_of_seconds(int64_t seconds)
{
    int64_t days = floor_divide(seconds, DAY_S) + DAYS_BEFORE_1970;
    int64_t era = floor_divide(days, ERA_DAYS);
    unsigned in_day = (unsigned)((seconds % DAY_S + DAY_S) % DAY_S);
    unsigned day_of_era = (unsigned)(days - era * ERA_DAYS);
    unsigned year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36524 - day_of_era / 146096) / 365;
    unsigned day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    unsigned from_march = (5 * day_of_year + 2) / 153;

    return (struct date){.year = era * 400 + year_of_era + (from_march >= 10),
                         .month = (from_march + 2) % 12 + 1,
                         .day = day_of_year - (153 * from_march + 2) / 5 + 1,
                         .hour = in_day / 3600,
                         .minute = in_day / 60 % 60,
                         .second = in_day % 60};
}

bool date_is_valid(const struct date *d)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool is_leap = (d->year % 4 == 0 && d->year % 100 != 0) || d->year % 400 == 0;

    return d->year >= 0 && d->year <= 9999 && d->month >= 1 && d->month <= 12 && d->day >= 1 &&
           d->day <= (d->month == 2 && is_leap ? 29U : days[d->month - 1]) && d->hour < 24 &&
           d->minute < 60 && d->second < 60;
}

int64_t date_seconds(const struct date *d)
{
    ASSERT(date_is_valid(d));
    int64_t year = d->year - (d->month <= 2);
    int64_t leap_days = floor_divide(year, 4) - floor_divide(year, 100) + floor_divide(year, 400);
    int64_t day_of_year = (153 * ((d->month + 9) % 12) + 2) / 5 + d->day - 1;
    int64_t days = 365 * year + leap_days + day_of_year - DAYS_BEFORE_1970;

    return ((days * 24 + d->hour) * 60 + d->minute) * 60 + d->second;
}

const char *date_text(struct date d, char out[DATE_TEXT_MAX])
{
    (void)snprintf(out, DATE_TEXT_MAX, "%04u-%02u-%02uT%02u:%02u:%02u", (unsigned)d.year % 10000U,
                   d.month % 100, d.day % 100, d.hour % 100, d.minute % 100, d.second % 100);
    return out;
}

const char *date_wall_text(int64_t wall_ns, bool fraction, char out[DATE_WALL_TEXT_MAX])
{
    const int64_t second_ns = 1000 * 1000 * 1000;
    const struct date never = {.year = 1, .month = 1, .day = 1};
    char *end = out + DATE_TEXT_MAX - 1;

    (void)date_text(wall_ns ? date_of_seconds(floor_divide(wall_ns, second_ns)) : never, out);
    if (fraction && wall_ns != 0)
        (void)snprintf(end, sizeof(".999999999Z"), ".%09uZ",
                       (unsigned)(wall_ns % second_ns + second_ns) % 1000000000U);
    else
        memcpy(end, "Z", sizeof("Z"));
    return out;
}

bool date_parse(const char *text, struct date *out)
{
    static const char form[] = "0000-00-00T00:00:00";
    unsigned fields[6] = {0}, at = 0;

    for (size_t i = 0; form[i] != '\0'; i++) {
        if (form[i] == '0' && text[i] >= '0' && text[i] <= '9')
            fields[at] = fields[at] * 10 + (unsigned)(text[i] - '0');
        else if (form[i] == text[i])
            at++;
        else
            return false;
    }
    *out = (struct date){fields[0], fields[1], fields[2], fields[3], fields[4], fields[5]};
    return date_is_valid(out);
}
