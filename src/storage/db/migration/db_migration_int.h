/* db_migration_int.h — private declarations of src/storage/db/migration (rq/db/migration.h).
 *
 *   db_migration.c    the file: its copy, its statements, its chunks
 *   db_merge.c        one round: finds the changed tables
 *   db_merge_rows.c     applies the changed rows of one table
 *   db_merge_rules.c    triggers and foreign keys of the migrated schema
 *   db_merge_plan.c     which table and column of the file continues which one of the original
 *   db_past.c         a past state of a database, as pages and as a connection
 *
 * *Source* names belong to the original, and *target* names to the file. Functions with `why` return
 * the errors of rq/db/migration.h. */
#ifndef RQ_DB_MIGRATION_INT_H
#define RQ_DB_MIGRATION_INT_H

#include "db_btree_int.h"
#include "db_schema_int.h"
#include <rq/db/migration.h>

/* ---- db_past.c ------------------------------------------------------------------------------- */

/* It must not move. A zeroed one is closed. */
struct db_past {
    struct db *db; /* NULL: it is closed */
    struct db_pin pin;
    struct db_replicated state;
    struct wire_settings settings; /* effective */
    struct db_files files;
    struct db_schema schema; /* has the connection */
};
/* Pins the published state. The caller closes p, also after an error. */
int db_past_open(struct db_past *p, struct db *d, struct err_text *why) MUST_USE;
void db_past_close(struct db_past *p);
/* Reads any page up to the size of the file. Returns 0, or an error that the context has too. */
int db_past_read(const struct db_past *p, uint32_t number, uint8_t *page) MUST_USE;
/* Sets c->files and c->written. numbers: has the bytes of c->written afterwards. */
int db_past_compare(struct db_past *const states[DB_SIDES], struct db_comparison *c,
                    struct buf *numbers, struct err_text *why) MUST_USE;

/* ---- db_merge_plan.c ------------------------------------------------------------------------- */

/* A table or a column that the user has named. */
struct db_merge_name {
    const char *table;
    const char *column;   /* NULL: the table itself */
    const char *new_name; /* NULL: it is dropped */
};
struct db_merge_names {
    struct arena arena;
    struct db_merge_name *at;
    uint32_t count;
};
/* n: zeros; it needs db_merge_names_fini in any case. Each name must be in the source. */
int db_merge_names_read(struct db_merge_names *n, const struct wire_migration *run,
                        struct db_schema *source, struct err_text *why) MUST_USE;
void db_merge_names_fini(struct db_merge_names *n);
/* Returns true if two definitions are equal after the renames, and the second has no dropped name. */
bool db_merge_sql_continues(const struct db_merge_names *n, const char *source_sql,
                            const char *target_sql);

enum { DB_MERGE_DROPPED = -1 };

/* A table of the source that is not dropped. */
struct db_merge_table {
    const char *source_name, *target_name;
    struct db_table *target; /* NULL: a virtual table */
    /* For each of the source's db_table.columns. */
    uint32_t column_count;
    struct db_merge_column {
        int position; /* in target->columns, or DB_MERGE_DROPPED */
        bool is_key;  /* of the declared primary key */
    } *columns;
    bool has_key;         /* a declared one; otherwise rows are found by their rowid */
    int alias_position;   /* of the target's INTEGER PRIMARY KEY; -1: it has none */
    bool has_on_conflict; /* the target may resolve a conflict by itself */
    bool has_new_column;  /* that is not generated */
    bool has_new_trigger; /* set by db_merge_rules_install */
    /* The virtual table that stores its data here, if the migration has written to it; else NULL. Rows of two
     * full-text indexes or R-trees do not combine. */
    const char *written_owner;
};

struct db_merge_key;
struct db_merge {
    const struct db_merge_names *names;
    struct db_schema target; /* has the connection, and owns the tables and keys */
    struct db_stmts stmts;
    struct db_merge_table *tables;
    uint32_t table_count;
    bool has_virtual_table;    /* among these; it may refer to the rowids of any table */
    struct db_merge_key *keys; /* db_merge_rules.c */
    uint32_t key_count;
    struct err_text denial; /* if a new trigger has done what it must not */
    struct db_trees *trees;
    struct db_past *states[DB_SIDES]; /* of the current round */
    bool may_be_vacuumed;             /* between these two */
    struct wire_migration_rows rows;
};
/* Sets m->tables. Fails unless the user has named just the tables and columns that the target lacks. */
int db_merge_plan(struct db_merge *m, struct db_schema *source, struct err_text *why) MUST_USE;
/* Returns NULL if the table with this target name is new. */
struct db_merge_table *db_merge_table_of(const struct db_merge *m, const char *target_name);
/* Returns true if that column of the target continues one of the source. t: no virtual table. */
bool db_merge_column_is_old(const struct db_merge_table *t, const char *target_column);
/* Returns true for sqlite_stat1 and its like, which ANALYZE can create and fill at any time. */
bool db_merge_is_statistics(const struct db_object *o);

/* ---- db_merge_rules.c ------------------------------------------------------------------------ */

int db_merge_rules_install(struct db_merge *m, const struct db_schema *source,
                           struct err_text *why) MUST_USE;
void db_merge_rules_remove(struct db_merge *m); /* also if they were not installed */
/* At the end of a round: fails if its rows have violated a foreign key. */
int db_merge_keys_check(struct db_merge *m, struct err_text *why) MUST_USE;

/* ---- db_merge_rows.c ------------------------------------------------------------------------- */

int db_merge_rows(struct db_merge *m, const struct db_merge_table *t, const struct db_comparison *c,
                  const struct db_tree *tree, struct err_text *why) MUST_USE;

/* ---- db_merge.c ------------------------------------------------------------------------------ */

/* m: zeros; it needs db_merge_close in any case. conn, names: borrowed until then. */
int db_merge_open(struct db_merge *m, sqlite3 *conn, const struct db_merge_names *names,
                  struct db_schema *source, struct err_text *why) MUST_USE;
void db_merge_close(struct db_merge *m); /* makes it zeros */
/* Applies the difference between two states of the source in one transaction. */
int db_merge_round(struct db_merge *m, struct db_past *before, struct db_past *after,
                   struct err_text *why) MUST_USE;

/* Returns rc, and gives why its text. */
static inline int db_merge_failed(int rc, struct err_text *why)
{
    return rc ? err_set(why, rc, "%s", db_context_error_text(rc)) : 0;
}

#endif
