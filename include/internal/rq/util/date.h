/* date.h — converts between Unix time and the proleptic Gregorian calendar, in UTC and without leap
 * seconds. Unlike gmtime_r and timegm, it reads no time zone files. Pure: any thread. */
#ifndef RQ_UTIL_DATE_H
#define RQ_UTIL_DATE_H

#include <stdint.h>

struct date {
    int64_t year;
    unsigned month, day; /* from 1 */
    unsigned hour, minute, second;
};

/* seconds: since 1970-01-01T00:00:00Z; may be negative. */
struct date date_of_seconds(int64_t seconds);
/* Returns true if the year is from 0 to 9999, and the other fields exist in that year. */
bool date_is_valid(const struct date *d);
int64_t date_seconds(const struct date *d); /* d must be valid */

enum { DATE_TEXT_MAX = sizeof("2006-01-02T15:04:05") };
/* Write the date in that form (RFC 3339, without fraction and offset), and return out. Only the
 * last four digits of the year are written. */
const char *date_text(struct date d, char out[DATE_TEXT_MAX]);
enum { DATE_WALL_TEXT_MAX = DATE_TEXT_MAX + sizeof(".999999999Z") - 1 };
/* Write nanoseconds since 1970 as RFC 3339 in UTC, and return out. 0 stands for "never", and is
 * written like Go's zero time. fraction: with nine digits after the seconds. */
const char *date_wall_text(int64_t wall_ns, bool fraction, char out[DATE_WALL_TEXT_MAX]);
/* Parse the start of a text in the same form. Returns false unless it is a valid date. */
bool date_parse(const char *text, struct date *out);

#endif
