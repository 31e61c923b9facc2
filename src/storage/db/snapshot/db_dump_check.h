/* db_dump_check.h — finds the rows of a table whose INSERT or CREATE INDEX would fail when a dump is loaded, or
 * which an ON CONFLICT clause would omit or change. A file that was loaded without a check, or the pages of a
 * program, can have such rows. No PRAGMA switches NOT NULL, STRICT or UNIQUE off.
 *
 * The functions return a result code of SQLite. With SQLITE_CONSTRAINT, db_dump_check_finding has the cause;
 * otherwise the connection has it. */
#ifndef RQ_DB_DUMP_CHECK_H
#define RQ_DB_DUMP_CHECK_H

#include <sqlite3.h>

struct db_dump_check;

struct db_dump_table {
    const char *name;       /* borrowed until db_dump_check_free */
    const char *definition; /* borrowed */
    /* The query for the rows has the columns that are not generated, in their order, from this position on. */
    int first;
};
/* Prepare the checks of a table. `more` receives the expressions that must follow in that query, each after a
 * comma. *out must be freed also after an error. */
int db_dump_check_begin(sqlite3 *conn, struct db_dump_table table, sqlite3_str *more,
                        struct db_dump_check **out);
/* Returns the table for the FROM of that query, such that no index supplies its rows, values or order. */
const char *db_dump_check_source(const struct db_dump_check *c);
/* Call it for each row after its values were used, because it may convert them. */
int db_dump_check_row(struct db_dump_check *c, sqlite3_value *const *row);
int db_dump_check_end(struct db_dump_check *c); /* after the last row */
const char *db_dump_check_finding(const struct db_dump_check *c);
void db_dump_check_free(struct db_dump_check *c); /* c may be NULL */

#endif
