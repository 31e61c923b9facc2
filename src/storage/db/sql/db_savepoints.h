/* db_savepoints.h — says how much of a record of changes a rollback takes back. The record only grows,
 * like the events and the commands of an entry, so its length stands for its state. */
#ifndef RQ_DB_SAVEPOINTS_H
#define RQ_DB_SAVEPOINTS_H

#include <rq/util/buf.h>
#include <sqlite3.h>

struct db_savepoints {
    size_t committed_len; /* of the record at the last commit; ROLLBACK returns to it */
    struct buf stack;     /* the open savepoints; `failed` is set if one is missing */
};

void db_savepoints_init(struct db_savepoints *s);
void db_savepoints_fini(struct db_savepoints *s);
/* No transaction is open, and the record has this length. */
void db_savepoints_commit(struct db_savepoints *s, size_t len);
/* Call it after each statement that has succeeded in a transaction. *len: of the record. Returns true for
 * ROLLBACK TO, and sets *len to the length that remains. */
bool db_savepoints_follow(struct db_savepoints *s, sqlite3_stmt *stmt, size_t *len);

#endif
