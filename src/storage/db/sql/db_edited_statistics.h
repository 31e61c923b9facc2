/* db_edited_statistics.h — marks the tables whose rows in sqlite_stat1 a client has changed, so that the
 * automatic ANALYZE leaves them alone (internals/sql.md, "Statistics of the planner").
 *
 * The mark is a further row without statistics. SQLite ignores it, and removes it with the others when
 * the table is analyzed or dropped. */
#ifndef RQ_DB_EDITED_STATISTICS_H
#define RQ_DB_EDITED_STATISTICS_H

#include "db_int.h"

#define DB_EDITED_TABLES_SQL "SELECT tbl FROM sqlite_stat1 WHERE stat IS NULL AND tbl NOT NULL"

/* Precedes a statement that may change sqlite_stat1. Returns its content, or NULL if there is none; free it
 * with sqlite3_free. */
char *db_edited_statistics_begin(struct db_authorizer *g);
/* Follows that statement. A system error is recorded in the context. */
void db_edited_statistics_end(struct db_authorizer *g, const char *before);

#endif
