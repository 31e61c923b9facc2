/* normalize.h — the text of a statement without its values (reference/monitoring.md, "Statements").
 * Statements that differ only in values, comments, white space or case have the same id. Pure: any
 * thread. */
#ifndef RQ_SQL_NORMALIZE_H
#define RQ_SQL_NORMALIZE_H

#include <rq/sql.h>

enum { SQL_NORMALIZED_BYTES = 4096, SQL_NAMES_MAX = 256 };

/* SQLite takes a token in double quotes as a string if no column has that name. So within an
 * expression, such a token is only kept if it is in this set. */
struct sql_names {
    uint32_t count;
    uint32_t hashes[SQL_NAMES_MAX];
};
/* name: without quotes. No effect if the set is full. */
void sql_names_add(struct sql_names *names, struct slice name);

struct sql_normalized {
    uint64_t id; /* depends on the whole statement, even if the text is cut */
    size_t len;
    char text[SQL_NORMALIZED_BYTES]; /* without NUL; ends with " ..." if it is cut */
};
/* Normalizes one statement. The text is free of values only if SQLite could prepare the statement:
 * after a misplaced quote, a value looks like a name.
 *   names  the tables and columns that it uses; its aliases are added. NULL: all tokens in double
 *          quotes are kept, so the text must not be shown */
void sql_normalize(struct slice statement, struct sql_names *names, struct sql_normalized *out);

#endif
