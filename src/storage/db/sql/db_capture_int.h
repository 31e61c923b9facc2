/* db_capture_int.h — the tables of captured rows (db_capture_table.c), and their disk space. */
#ifndef RQ_DB_CAPTURE_INT_H
#define RQ_DB_CAPTURE_INT_H

#include "db_int.h"

struct db_capture_column {
    char *name;
    int number; /* position in the table */
    bool key;   /* part of the primary key */
};
struct db_capture_table {
    struct db_capture_table *next;
    char *name;
    bool wanted;       /* false: the fields below are empty */
    const char *rowid; /* SQL name of the rowid; NULL: none */
    uint32_t count;
    struct db_capture_column *columns; /* the stored ones, ordered by name */
};

/* Finds a table in the list, or reads its description and adds it. The list is valid until the
 * schema changes. Returns NULL after a failure. */
const struct db_capture_table *db_capture_table_get(struct db *d, struct db_capture_table **list,
                                                    const char *name);
void db_capture_tables_free(struct db_capture_table **list);
/* Prepares a query for t->columns and the rowid (0 if there is none). Its parameters are
 * the rowid, or else the key columns. Returns NULL after a failure. */
sqlite3_stmt *db_capture_table_select(struct db *d, const struct db_capture_table *t);

/* Returns ERR_NOSPC if the current writes and their events do not fit on the disk; ERR_NOMEM if no
 * memory can be reserved for copies of the events; else 0. end: of the WAL. */
int db_capture_room_check(struct db *d, uint64_t end) MUST_USE;

#endif
