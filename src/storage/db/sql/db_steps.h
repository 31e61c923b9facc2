/* db_steps.h — a sequence of internal SQL for one statement of a client. An error of a step is the
 * error of that statement. */
#ifndef RQ_DB_STEPS_H
#define RQ_DB_STEPS_H

#include "db_int.h"

struct db_steps {
    sqlite3 *conn;
    char *table, *column; /* of db_name_of, or NULL; the parameters ?1 and ?2 of each step */
    struct err_text *why;
    int rc; /* of SQLite: the first error. Later steps do nothing. */
};

/* A condition: ?1 is an ordinary table of the schema main, and no temporary object hides it. */
#define DB_STEPS_IS_ORDINARY                                                                       \
    "(SELECT min(schema = 'main' AND type = 'table' AND name NOT GLOB 'sqlite_*')"                 \
    " FROM pragma_table_list(?1))"

/* Executes statements, with the formats of sqlite3_mprintf, until the first value of one of them is
 * not NULL. Returns that value, or NULL; free it with sqlite3_free. */
char *db_steps_text(struct db_steps *s, const char *format, ...);
/* The same, but returns only whether there is a value. */
bool db_steps_run(struct db_steps *s, const char *format, ...);
/* The same, but a value is the text of an error. */
void db_steps_check(struct db_steps *s, const char *format, ...);
/* Fails with the error text + name, unless an earlier step has failed. */
void db_steps_refuse(struct db_steps *s, const char *text, const char *name);
/* Fails if a row has no parent. With a column, it checks the foreign keys that may depend on that
 * column. Without one, it checks those that refer to the table, against `replacement`. */
void db_steps_foreign_keys_check(struct db_steps *s, const char *replacement);
/* Frees the names, and returns s->rc. */
int db_steps_end(struct db_steps *s);

/* Returns false if a part of a client's statement has an open quote or parenthesis, which would
 * continue in the SQL around it. */
bool db_fragment_is_complete(struct slice fragment);
/* Reads a name, which may follow the schema main. */
struct sql_token db_main_name_take(struct sql_tokens *t);

#endif
