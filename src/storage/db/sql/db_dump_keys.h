/* db_dump_keys.h — lets a dump fill a table before the tables to which it refers exist.
 *
 * While foreign keys are enforced, SQLite refuses such an INSERT, even if the checks are deferred. So
 * as long as a transaction has only created objects and added rows to its own new tables, those rows
 * are inserted without foreign keys, and are checked together before any other statement, such as
 * COMMIT. No action of a foreign key is lost, because no row is changed or deleted until then. If a
 * row still lacks its parent, a later statement may add that, so the commit gets another check. */
#ifndef RQ_DB_DUMP_KEYS_H
#define RQ_DB_DUMP_KEYS_H

#include <rq/sql.h>
#include <rq/util/err.h>
#include <rq/util/slice.h>

struct db_authorizer;

struct db_dump_keys { /* private; all zero before the first statement */
    enum {
        DB_DUMP_KEYS_OUTSIDE,
        DB_DUMP_KEYS_ADDING,
        DB_DUMP_KEYS_AWAITING_PARENTS, /* SQLite enforces the keys, but has not counted all orphans */
        DB_DUMP_KEYS_CHECKED
    } phase;
    struct sql_control opening; /* the statement that has begun the transaction */
    int old_schema_rowid;       /* the last row of sqlite_schema before the transaction */
    bool has_unchecked_rows;
    char table[128]; /* the last one that was found to be new, as it was written; or "" */
};

/* Call it before the first statement of sql runs. *postpones: it must run without foreign keys.
 * Returns SQLite's result code; after an error, with its text in why, the statement must not run. */
int db_dump_keys_follow(struct db_dump_keys *k, struct db_authorizer *g, struct slice sql,
                        bool *postpones, struct err_text *why) MUST_USE;

#endif
