/* db_commands.h — the statements that an entry records for /db/history and for the log of changes of the
 * schema (reference/monitoring.md, "The history of commands"). A statement is added once it was
 * executed, and a rollback removes it again.
 * So an entry names only statements that it commits. */
#ifndef RQ_DB_COMMANDS_H
#define RQ_DB_COMMANDS_H

#include "db_savepoints.h"

struct db_commands {
    struct buf list; /* see wire_delta_command */
    struct db_savepoints savepoints;
};

void db_commands_init(struct db_commands *c);
void db_commands_fini(struct db_commands *c);
/* Adds one statement, unless the entry has it already or has no room. user, sql: copied. */
void db_commands_add(struct db_commands *c, struct slice user, struct slice sql);
/* Says that some are missing. */
void db_commands_add_ellipsis(struct db_commands *c);
/* Call it after each statement that has succeeded or has left autocommit mode on. */
void db_commands_follow(struct db_commands *c, sqlite3_stmt *stmt);
void db_commands_roll_back(struct db_commands *c); /* for SQLite's rollback hook */
/* Keeps the first len bytes of the list as committed. No transaction may be open. */
void db_commands_truncate(struct db_commands *c, size_t len);
/* Returns true if memory was short, so that the list may be wrong. */
bool db_commands_failed(const struct db_commands *c);

#endif
