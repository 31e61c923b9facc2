/* db_change_int.h — the change of one row, as the journal of an online migration has it
 * (internals/sql.md, "Online migrations").
 *
 *   sql/db_change.c          its encoding
 *   sql/db_written.c         what a statement writes, which SQLite's hook does not report
 *   sql/db_capture.c         records the changes of SQL
 *   write/db_page_journal.c  records those of programs that commit pages
 *   write/db_journal.c       stores them with each entry
 *   migration/               applies them */
#ifndef RQ_DB_CHANGE_INT_H
#define RQ_DB_CHANGE_INT_H

#include "db_btree_int.h"
#include "db_capture_int.h"

/* ---- db_change.c ----------------------------------------------------------------------------- */

/* The numbers of both enums are stored. */
enum db_change_flag {
    DB_CHANGE_INDIRECT = 1, /* by a trigger, or by the action of a foreign key */
    DB_CHANGE_SILENT = 2,   /* a deletion by REPLACE, for which no trigger fires */
    /* It is the difference between two states. So there may have been any number of writes, and an update
     * may have been a deletion and an insertion. */
    DB_CHANGE_NET = 4,
    /* With NET: a row was inserted too, so this deletion may have been an update of the key. */
    DB_CHANGE_BESIDE_INSERT = 8,
};

/* What an update has assigned to a column, even if the value is the same as before. Two updates of one
 * row amount to the higher one. */
enum db_assigned {
    DB_ASSIGNED_NOTHING = 0,
    DB_ASSIGNED_MAYBE = 1,
    DB_ASSIGNED_CONSTANT = 2, /* a value that depends on no stored data */
    DB_ASSIGNED_COMPUTED = 3,
};

/* It owns `columns`, and borrows all bytes. A zeroed one is empty. */
struct db_change {
    struct slice table;
    uint8_t flags;
    bool exists[DB_SIDES];
    int64_t rowids[DB_SIDES]; /* 0 in a table without rowid */
    uint32_t column_count, column_cap;
    struct db_change_column {
        struct db_value values[DB_SIDES];
        enum db_assigned assigned;
    } *columns; /* for db_table.columns */
};

void db_change_fini(struct db_change *c);
/* Makes c the change between two rows, of which one may be missing; without flags and assignments. Its
 * values are borrowed from them. Returns 0 or ERR_NOMEM. */
int db_change_set(struct db_change *c, const struct db_row *before,
                  const struct db_row *after) MUST_USE;
bool db_change_is_update(const struct db_change *c);
bool db_change_column_differs(const struct db_change *c, uint32_t column); /* of an update */
bool db_change_is_empty(const struct db_change *c); /* an update that leaves everything as it is */
/* Returns a hash of the row after the change, minus one of the row before it. So the sums of two lists of
 * changes are equal if they have the same effect. */
uint64_t db_change_effect(const struct db_change *c);
/* Returns the same for 1 and 1.0, because SQLite's hook may report one as the other. */
uint64_t db_value_hash(const struct db_value *v);

/* One row in two states of a table that has the same definition in both. */
struct db_row_pair {
    struct db_schema *schemas[DB_SIDES];
    struct db_table *tables[DB_SIDES];
    struct db_row at[DB_SIDES];
};
/* Sets p->at to the rows with this key. Returns false if a query fails. db_row_pair_release must follow. */
bool db_row_pair_read(struct db_row_pair *p, const struct db_value *key) MUST_USE;
void db_row_pair_release(struct db_row_pair *p);

/* These append an encoding. Errors are stored in out->failed. */
void db_value_put(struct buf *out, const struct db_value *v);
void db_change_put(struct buf *out, const struct db_change *c);
/* Removes the first change from *rest (untrusted). Returns 0, ERR_CORRUPT or ERR_NOMEM. */
int db_change_take(struct slice *rest, struct db_change *c) MUST_USE;

/* ---- db_written.c ---------------------------------------------------------------------------- */

/* The table of an INSERT, UPDATE or DELETE, or a column that it assigns. */
struct db_written {
    struct sql_token table;
    bool deletes;
    struct sql_token column;   /* SQL_TOKEN_END: this is the table, and the rest is not set */
    enum db_assigned assigned; /* CONSTANT or COMPUTED */
    uint32_t list;             /* counts the SET clauses, from 1 */
};
/* sql: statements that SQLite has accepted, such as the body of a trigger. */
void db_written_each(struct slice sql, void (*visit)(void *ctx, const struct db_written *w),
                     void *ctx);
/* Returns true if the token is this name, with or without quotes. */
bool db_token_names(struct sql_token t, const char *name);

/* ---- write/db_journal.c ---------------------------------------------------------------------- */

/* Adds the rows of the next entry to the stored journal, or removes that if it is no longer wanted. Call it
 * when writer.state has the checksum of the main file. Returns 0 or a system error. */
int db_journal_store(struct db *d) MUST_USE;
/* The journal identifies a state by this checksum. It omits page 1, in which an exact fork differs. */
static inline uint64_t db_journal_sum(const struct db_replicated *state, uint32_t first_page_crc)
{
    return state->files[DB_SET_MAIN].sum - wire_page_share(1, first_page_crc);
}
/* Keeps only the first len bytes of the changes. A failure at that very length came before, and stays. */
static inline void db_journal_truncate(struct db_journal *j, size_t len)
{
    if (len < buf_len(&j->changes))
        buf_truncate(&j->changes, len);
}
/* Returns true if the rows of this object are recorded. Those of SQLite and of virtual tables are not. */
static inline bool db_journal_includes(const struct db_schema *s, const struct db_object *o)
{
    return db_object_has_rows(o) && sqlite3_strnicmp(o->name, "sqlite_", 7) != 0 &&
           !db_schema_owner(s, o->name);
}

#endif
