/* redact.h — SQL and its errors for logs and diagnostics, which must not contain the data of users.
 * Pure: any thread, and signal handlers. The functions with `out` write a C string, cut it to fit
 * cap >= 1, and return it. */
#ifndef RQ_SQL_REDACT_H
#define RQ_SQL_REDACT_H

#include <rq/util/slice.h>

/* Keeps only the command and its table, of a text that SQLite may refuse: there, a value whose quotes
 * are missing or misplaced looks like a name. */
const char *sql_redact_unchecked(struct slice sql, char *out, size_t cap);
/* Replaces the values of a statement that SQLite executes by "?". The text may be cut or go on with
 * other statements. The result ends at the first string. */
const char *sql_redact(struct slice sql, char *out, size_t cap);
/* Replaces the values of a CREATE, ALTER or DROP that SQLite has executed. */
const char *sql_redact_schema(struct slice statement, char *out, size_t cap);
/* Returns what can be shown of the error of a statement: a part of that text, or a static one. */
struct slice sql_redact_error(struct slice error);

#endif
