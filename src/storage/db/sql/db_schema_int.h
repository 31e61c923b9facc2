/* db_schema_int.h — the schema of one connection: its objects (db_schema.c), and the comparison of
 * indexes and stored columns with the rows of their table (db_index.c).
 *
 * These functions run internal SQL, so the caller turns the authorizer off. They change nothing that SQL
 * can observe, and may run within the pre-update hook, as the queries of SQLite's session extension do. */
#ifndef RQ_DB_SCHEMA_INT_H
#define RQ_DB_SCHEMA_INT_H

#include "db_int.h"

struct db_column {
    const char *name;
    int number;        /* position in the table */
    bool is_generated; /* it is stored nevertheless */
};

/* A query that is prepared at its first use. */
struct db_query_text {
    const char *sql;
    sqlite3_stmt *stmt;
};

struct db_index {
    const char *name;
    const struct db_object *object; /* NULL: it is the primary key of a table without rowid */
    bool is_partial, is_primary_key;
    bool is_collated; /* its order is not binary. A program can replace NOCASE and RTRIM */
    /* A lookup has passed many entries, because SQLite does not search by a term that is constant. The
     * index is not verified then. */
    bool needs_scans;
    uint32_t *key_fields; /* the fields of an entry that have the key of its row */
    const char *keys_sql, *count_sql;
    struct db_query_text row_keys, lookup;
    struct db_query_text equals; /* its sql is NULL unless the index is unique */
};

/* The *key* of a row is its rowid, or else the columns of its primary key. */
struct db_table {
    const char *name;
    uint32_t column_count;
    struct db_column *columns; /* the stored ones, ordered by name */
    bool has_rowid;
    uint32_t key_count;
    int *key_columns;         /* without rowid: their numbers, in the order of the records */
    uint32_t *key_fields;     /* 0, 1, …: where those records have them */
    const char *from;         /* SQL that reads the table, and no index */
    const char *rowid;        /* its name in SQL; NULL: there is none, or columns hide all names */
    const char *has_key;      /* a condition with a parameter for each part of the key */
    const char *rows_sql;     /* selects `columns`, and then the rowid or 0 */
    struct db_query_text row; /* the same for one key */
    /* After db_indexes_read. */
    bool has_indexes_read;
    uint32_t index_count;
    struct db_index *indexes;
    /* SQL for a row: the position in `columns` of a generated one on which an index depends, and whose
     * value this SQLite computes differently, or NULL. Both are NULL if the table has no such columns. */
    const char *differing_column;
    struct db_query_text row_difference;
};

/* A row of sqlite_schema. */
struct db_object {
    const char *type, *name, *table;
    const char *sql;              /* "": SQLite has created this index for a constraint */
    uint32_t root;                /* 0: it has no b-tree */
    struct db_table *description; /* see db_schema_table */
    /* The owner sets it for a table of the schema after a change: if the definition has changed, the
     * former rows are gone. */
    bool is_rewritten;
    enum { DB_CAPTURE_UNKNOWN, DB_CAPTURE_YES, DB_CAPTURE_NO } capture; /* of db_events_include */
};

/* It owns all texts, tables and statements. A zeroed one is empty. */
struct db_schema {
    sqlite3 *conn;             /* NULL: it was not read */
    struct db_object *objects; /* in the order of sqlite_schema */
    struct db_object **by_name;
    uint32_t count;
    struct slice
        new_index; /* the owner may set a CREATE INDEX; it then replaces the indexes in differing_column */
    struct arena arena;
    struct buf prepared; /* pointers to the struct db_query_text that have a statement */
};

/* Reads the main schema. s: empty, and again so after an error. Returns 0, or as db_machine_code. */
int db_schema_read(struct db_schema *s, sqlite3 *conn) MUST_USE;
void db_schema_fini(struct db_schema *s); /* before its connection is closed; makes it empty */
/* Returns the object with this type and name, or NULL. */
struct db_object *db_schema_find(const struct db_schema *s, const char *type, const char *name);
static inline bool db_object_has_rows(const struct db_object *o)
{
    return o->root != 0 && strcmp(o->type, "table") == 0;
}
/* Returns the virtual table that stores its data in this table. NULL: none does, or memory is short. */
struct db_object *db_schema_owner(const struct db_schema *s, const char *table);
/* Describes an object that has rows. Returns 0, or as db_machine_code. */
int db_schema_table(struct db_schema *s, struct db_object *o, struct db_table **out) MUST_USE;

/* A table is *altered* if it gets another definition and keeps its rows. With any other change of its
 * definition or of its name, an object counts as dropped and created, and so do its indexes and triggers.
 * Returns the object of `before` that continues as o of `after`, or NULL. */
struct db_object *db_schema_former(const struct db_schema *before, const struct db_schema *after,
                                   const struct db_object *o);
/* Returns true if a column of the table has another type or default than the one at its position had, or is
 * gone. Rows can then have other values although their records are the same. */
bool db_schema_columns_differ(const struct db_schema *before, const struct db_schema *after,
                              const struct db_object *table);
/* A copy can apply a change in this order, with the changes of rows between the two parts. */
enum db_changes {
    DB_CHANGES_FIRST, /* the dropped objects; then the created and the altered tables */
    DB_CHANGES_LAST,  /* the other created objects */
};
/* Calls visit() for each of these objects, with NULL for the side on which it does not exist. */
void db_schema_changes(const struct db_schema *before, const struct db_schema *after,
                       enum db_changes part,
                       void (*visit)(void *ctx, struct db_object *old, struct db_object *now),
                       void *ctx);
/* Returns such a change as a command for the history; free it with sqlite3_free. NULL: out of memory. */
char *db_schema_change_text(const struct db_object *old, const struct db_object *now);

/* v: borrowed until the statement is reset. */
void db_value_bind(sqlite3_stmt *stmt, int number, const struct db_value *v);
/* Returns a statement that the caller finalizes, or NULL. format: as for sqlite3_mprintf. */
sqlite3_stmt *db_schema_prepare(const struct db_schema *s, const char *format, ...);
/* Returns the statement of q with the values as its parameters; the caller resets it before they become
 * invalid. NULL: it cannot be prepared, as with a function or a collation of a program. */
sqlite3_stmt *db_schema_query(struct db_schema *s, struct db_query_text *q,
                              const struct db_value *values, uint32_t count);
void db_schema_trim(struct db_schema *s); /* finalizes those statements if they are many */
/* These two return a text that belongs to s, or NULL if memory is short. The second frees `text`. */
const char *db_schema_printf(struct db_schema *s, const char *format, ...);
const char *db_schema_keep(struct db_schema *s, sqlite3_str *text);
void *db_schema_keep_array(struct db_schema *s, struct buf *array); /* like db_schema_keep */
/* Finalizes a statement of db_schema_prepare, which may be NULL. Returns 0; as db_machine_code if it has
 * failed; else ERR_NOMEM unless had_memory. */
int db_statement_finish(sqlite3_stmt *stmt, bool had_memory) MUST_USE;

static inline const char *db_column_text(sqlite3_stmt *s, int column)
{
    return text_or((const char *)sqlite3_column_text(s, column), "");
}

static inline struct slice db_column_blob(sqlite3_stmt *s, int column)
{
    const void *bytes = sqlite3_column_blob(s, column);

    return slice_of(bytes, bytes ? (size_t)sqlite3_column_bytes(s, column) : 0);
}

/* ---- db_index.c ------------------------------------------------------------------------------ */

enum db_verdict {
    DB_AGREES,
    DB_DIFFERS,
    /* This SQLite cannot compute the values, so no client of the node can change them. Or the query was
     * interrupted or has had a system error, which the caller finds in its limit and in machine_rc. */
    DB_UNDECIDED,
};

/* Like db_schema_table, and also sets the fields that follow has_indexes_read. */
int db_indexes_read(struct db_schema *s, struct db_object *o, struct db_table **out) MUST_USE;
/* Verifies that the index has the entry of each row, and no others. */
enum db_verdict db_index_verify(struct db_schema *s, struct db_index *index);
/* Returns true if no query can search the index, because SQLite does not recognize its condition. It can then
 * be verified only as a whole. */
bool db_index_refuses_queries(struct db_schema *s, struct db_index *index);
/* Verifies that it has the entry of one row. *needs_entry: the row exists, and belongs to the index. */
enum db_verdict db_index_verify_row(struct db_schema *s, const struct db_table *t,
                                    struct db_index *index, const struct db_value *key,
                                    bool *needs_entry);
/* Returns false if a unique index has no entry with these terms. entry: a row_keys query at a row, of the
 * same index in any state of the database. */
bool db_index_may_have(struct db_schema *s, struct db_index *index, sqlite3_stmt *entry);
/* Returns the name of a stored generated column as in db_table.differing_column, or NULL.
 * key: of the row; NULL: any row. */
const char *db_stored_difference(struct db_schema *s, struct db_table *t,
                                 const struct db_value *key);
/* Calls visit() for each table, after db_indexes_read, until it returns another result than 0. Returns
 * that result, or as db_machine_code. */
int db_tables_each(sqlite3 *conn, int (*visit)(void *ctx, struct db_schema *s, struct db_table *t),
                   void *ctx) MUST_USE;

#endif
