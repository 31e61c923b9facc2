/* real.h — writes a REAL as SQL. Pure: any thread. */
#ifndef RQ_SQL_REAL_H
#define RQ_SQL_REAL_H

#include <rq/util/buf.h>

/* Appends an expression that gives exactly v in any version of SQLite. v is not a NaN. */
void sql_real_put(struct buf *out, double v);

#endif
