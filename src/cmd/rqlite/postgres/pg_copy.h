/* pg_copy.h — carries out a plan: builds a SQLite file, and compares it with what PostgreSQL has sent. After an
 * error, the file is of no use. */
#ifndef RQ_SHELL_PG_COPY_H
#define RQ_SHELL_PG_COPY_H

#include "pg_plan.h"

struct sqlite3;

/* Creates the tables in an empty file. In any case, call sqlite3_close. Returns 0 or ERR_SQL. */
int pg_copy_begin(struct sqlite3 **out, const char *file, const struct pg_plan *plan,
                  struct err_text *why) MUST_USE;

struct pg_copied {
    uint64_t rows;
    uint64_t checksum; /* of all values, in any order of the rows */
};
/* Copies the rows, the indexes and the position of the sequence, and shows its progress.
 *   returns  0; ERR_INVALID (a value), ERR_CORRUPT (a difference), ERR_SQL, ERR_CANCELED, ERR_NOMEM */
int pg_copy_table(struct sqlite3 *db, const struct pg_plan *plan, const struct pg_table *t,
                  struct pg_copied *out, struct err_text *why) MUST_USE;

/* Checks the foreign keys, and commits. Returns 0, ERR_INVALID or ERR_SQL. */
int pg_copy_end(struct sqlite3 *db, struct err_text *why) MUST_USE;

#endif
