/* pg_source.h — sends queries to PostgreSQL, with libpq. That library is loaded only now, so the
 * shell runs without it. */
#ifndef RQ_SHELL_PG_SOURCE_H
#define RQ_SHELL_PG_SOURCE_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

struct pg_source;

/* Connects. In any case, call pg_source_close.
 *   returns  0; ERR_NOT_SUPPORTED, ERR_INVALID, ERR_UNREACHABLE, ERR_SQL, ERR_NOMEM */
int pg_source_open(struct pg_source **out, const char *url, struct err_text *why) MUST_USE;
void pg_source_close(struct pg_source *s); /* s may be NULL */
/* Returns the time zone that the server has given the session. The texts of all values use UTC. */
const char *pg_source_time_zone(const struct pg_source *s);

/* row: each value as text, followed by a NUL; for NULL, `data` is NULL. It is valid during the call, in which
 * no other query may run. A result other than 0 ends the query, and the use of the source. */
typedef int pg_row_fn(void *ctx, const struct slice *row, struct err_text *why);
/* Executes one statement, and holds only one row at a time.
 *   parameter  for $1; may be NULL
 *   each       may be NULL
 *   returns    0; ERR_SQL, ERR_CANCELED (Ctrl-C), or the result of `each` */
int pg_source_query(struct pg_source *s, const char *sql, const char *parameter, pg_row_fn *each,
                    void *ctx, struct err_text *why) MUST_USE;

#endif
