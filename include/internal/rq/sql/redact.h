/* redact.h — SQL and its errors for logs and diagnostics, which must not contain the data of users.
 * Pure: any thread, and signal handlers. The functions with `out` write a C string, cut it to fit
 * cap >= 1, and return it. */
#ifndef RQ_SQL_REDACT_H
#define RQ_SQL_REDACT_H

#include <rq/util/slice.h>

/* Replaces the values of the first statement by "?". The text may be invalid or incomplete. After a
 * misplaced quote, a value looks like a name, so the result ends at the first string. */
const char *sql_redact(struct slice sql, char *out, size_t cap);
/* Replaces the values of a CREATE, ALTER or DROP that SQLite has executed. */
const char *sql_redact_schema(struct slice statement, char *out, size_t cap);
/* Returns what can be shown of the error of a statement: a part of that text, or a static one. */
struct slice sql_redact_error(struct slice error);

#endif
