/* nul.h — SQLite stops reading a text at a NUL byte, so that "DELETE FROM t", NUL, " WHERE id=1"
 * would delete all rows. Each protocol refuses such a text. Pure: any thread. */
#ifndef RQ_SQL_NUL_H
#define RQ_SQL_NUL_H

#include <rq/util/slice.h>

#define SQL_NUL_TEXT "SQL text cannot contain a NUL character: send such a value as a parameter"

static inline bool sql_has_nul(struct slice sql)
{
    return sql.len > 0 && memchr(sql.data, '\0', sql.len) != NULL;
}

#endif
