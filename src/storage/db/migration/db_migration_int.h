/* db_migration_int.h — private declarations of src/storage/db/migration (rq/db/migration.h).
 *
 *   db_migration.c          the file: its copy, its statements, its chunks
 *   db_migration_history.c  the commands that describe the switch
 *   db_merge.c              one round: chooses the changes of each table, and their order
 *   db_merge_journal.c        the changes that the journal has
 *   db_merge_difference.c     those that two states show
 *   db_merge_deferred.c       applies one, or keeps it until its row satisfies the constraints
 *   db_merge_rows.c             the statement for it
 *   db_merge_conflicts.c        finds its row, unless the migration conflicts with it
 *   db_merge_triggers.c       the triggers of both schemas
 *   db_merge_keys.c           the foreign keys of the migrated schema
 *   db_merge_unique.c         the UNIQUE constraints of the original
 *   db_merge_sequences.c      the counters of AUTOINCREMENT
 *   db_merge_statement.c      runs the SQL of all these
 *   db_merge_plan.c         which table and column of the file continues which one of the original
 *   db_merge_defaults.c       the defaults of their columns
 *   db_past.c               a past state of a database, as pages and as a connection
 *
 * *Source* names belong to the original, and *target* names to the file. Functions with `why` return
 * the errors of rq/db/migration.h. */
#ifndef RQ_DB_MIGRATION_INT_H
#define RQ_DB_MIGRATION_INT_H

#include "db_change_int.h"
#include <rq/db/migration.h>

/* ---- db_past.c ------------------------------------------------------------------------------- */

struct db_past_file {
    struct db_pin pin;
    struct db_files files;
};

/* It must not move. A zeroed one is closed. */
struct db_past {
    struct db *db; /* NULL: it is closed */
    struct db_past_file main, keys;
    struct db_replicated state;
    uint64_t journal_sum;          /* see db_journal_sum */
    struct wire_settings settings; /* effective */
    struct db_schema schema;       /* has the connection */
};
/* Pins the published state. The caller closes p, also after an error. */
int db_past_open(struct db_past *p, struct db *d, struct err_text *why) MUST_USE;
void db_past_close(struct db_past *p);
/* Reads any page up to the size of the file. Returns 0, or an error that the context has too. */
int db_past_read(const struct db_past *p, uint32_t number, uint8_t *page) MUST_USE;
/* Opens a connection to the file that has the journal. The caller closes *out, also after an error, and
 * then releases that file, so that the database retains no pages for it. */
int db_past_keys_open(struct db_past *p, sqlite3 **out, struct err_text *why) MUST_USE;
void db_past_keys_release(struct db_past *p); /* may be repeated */
/* Pins the published state, and begins a transaction on it that may change a few pages, but cannot commit.
 * f: zeros; it must not move. The caller closes it, also after an error. */
int db_past_draft_open(struct db_past_file *f, struct db *d, sqlite3 **out,
                       struct err_text *why) MUST_USE;
void db_past_draft_close(struct db_past_file *f, sqlite3 *conn);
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

/* A fact that takes a scan, and is therefore only determined when it is needed. */
enum db_merge_fact { DB_MERGE_UNKNOWN, DB_MERGE_YES, DB_MERGE_NO };

/* The columns that one SET clause in a trigger of the source assigns. */
struct db_merge_set {
    struct db_merge_set *next;
    enum db_assigned *assigned; /* for each column of the source */
};

/* A table of the source that is not dropped. */
struct db_merge_table {
    const char *source_name, *target_name;
    struct db_table *target;      /* NULL: a virtual table */
    struct db_merge_table *owner; /* the virtual table that stores its data here, or NULL */
    /* For each of the source's db_table.columns. */
    uint32_t column_count;
    struct db_merge_column {
        const char *name;
        int position; /* in target->columns, or DB_MERGE_DROPPED */
        bool is_key;  /* of the declared primary key */
        bool is_generated;
        bool is_unique;         /* a unique index of the source may depend on it */
        bool is_set_by_trigger; /* of the source */
        bool cascades;          /* it is in a foreign key of the source with ON DELETE CASCADE */
        /* SQL that is true for a value ?1 which may be the source's default. NULL: the target has the
         * same default. */
        const char *is_former_default;
    } *columns;
    /* The columns of the target that continue none, and are not generated. */
    uint32_t new_column_count;
    struct db_merge_new_column {
        const char *name, *default_sql;
    } *new_columns;
    bool has_rowid;       /* in the source */
    bool has_key;         /* a declared one; otherwise rows are found by their rowid */
    int alias_position;   /* of the target's INTEGER PRIMARY KEY; -1: it has none */
    bool has_on_conflict; /* the target may resolve a conflict by itself */
    bool has_lost_unique; /* see db_merge_unique_plan */
    /* A virtual table to which the migration has written. Rows of two full-text indexes or R-trees do not
     * combine. */
    bool is_written;
    enum db_merge_fact keeps_keys; /* see db_merge_table_examine */
    /* Set by db_merge_triggers_install. */
    const char *new_trigger;  /* the name of one that this table has; NULL: none */
    const char *lost_trigger; /* of one that writes to it, and that the target lacks; NULL: none */
    /* Of a new one that must fire at times which the journal does not show, and why; NULL: none. */
    const char *untimed_trigger, *untimed_reason;
    uint8_t new_firings;     /* a bit for each time and event that has a new trigger */
    bool has_update_trigger; /* that continues, and fires for any column */
    bool
        is_read_after_action; /* a new trigger of a parent uses it, after the actions of its keys */
    struct db_merge_set *sets;
    bool may_be_replaced; /* a trigger of the source may delete its rows by REPLACE */
    /* db_merge_keys.c: a column whose foreign key has an action that the target lacks; NULL: none. */
    const char *lost_action;
    bool has_cascade; /* one of its columns `cascades` */
    /* Of a foreign key of the source that has an action. */
    bool is_action_child, is_action_parent;
    /* db_merge_sequences.c */
    int64_t sequence; /* of the source, as far as it is merged */
    bool is_rebuilt;  /* and its counter is not restored yet */
    struct db_merge_round_table {
        uint64_t effect; /* of its changes in the journal; see db_change_effect */
        bool has_recorded_changes;
        bool has_delete;
        bool is_recorded;    /* these are all of its changes */
        bool has_net_insert; /* db_merge_difference.c */
    } round;
};

/* An object of the target. */
struct db_merge_object {
    struct db_merge_table *table; /* that it continues; NULL: it is new, or no table */
    /* A new trigger can read or write it. The changes of all such tables are applied in one order. */
    bool is_ordered;
    struct db_merge_watch *watches; /* db_merge_keys.c */
};

struct db_merge_key;
struct db_merge {
    const struct db_merge_names *names;
    struct db_schema target;         /* has the connection, and owns the tables and keys */
    struct db_merge_object *objects; /* for target.objects */
    struct db_stmts stmts;
    struct db_merge_table *tables; /* ordered by source_name, as db_schema.by_name */
    uint32_t table_count;
    bool has_virtual_table;    /* among these; it may refer to the rowids of any table */
    bool has_changed_view;     /* db_merge_triggers.c */
    struct db_merge_key *keys; /* db_merge_keys.c */
    uint32_t key_count;
    struct err_text denial; /* if a new trigger has done what it must not */
    struct db_trees *trees;
    struct wire_migration_rows rows;
    /* Of the current round. */
    struct db_past *states[DB_SIDES];
    bool may_be_vacuumed;     /* between these two */
    bool is_journal_complete; /* it has each entry between them */
    uint64_t deferred_count;
    /* Of the change that is being applied, for the triggers. */
    bool is_silent; /* see DB_CHANGE_SILENT */
    bool ends_row;  /* its row may no longer be the one to which other rows have referred */
    /* The statement that is being made. */
    sqlite3_str *sql;
    struct buf parameters; /* struct db_value */
};
/* Sets m->tables and m->objects. Fails unless the user has named just the tables and columns that the target
 * lacks. */
int db_merge_plan(struct db_merge *m, struct db_schema *source, struct err_text *why) MUST_USE;
/* These two return NULL if the table is new, or dropped. */
struct db_merge_table *db_merge_table_of(const struct db_merge *m, const char *target_name);
struct db_merge_table *db_merge_table_from(const struct db_merge *m, struct slice source_name);
/* Returns NULL if the target has no such table. */
struct db_merge_object *db_merge_object_of(const struct db_merge *m, const char *target_name);
/* Returns the column of the source that continues as this one, or NULL. t: no virtual table. */
const struct db_merge_column *db_merge_column_of(const struct db_merge_table *t,
                                                 const char *target_column);
/* Returns true if both schemas have this object, with the same definition after the renames. */
bool db_merge_object_continues(const struct db_merge *m, const struct db_schema *source,
                               const char *type, const char *name);
/* Returns true for sqlite_stat1 and its like, which ANALYZE can create and fill at any time. */
bool db_merge_is_statistics(const struct db_object *o);

/* ---- db_merge_defaults.c --------------------------------------------------------------------- */

/* Sets t->new_columns and each is_former_default. Returns 0, or as db_machine_code. */
int db_merge_defaults_plan(struct db_merge *m, struct db_schema *source,
                           struct db_merge_table *t) MUST_USE;

/* ---- db_merge_unique.c ----------------------------------------------------------------------- */

/* Sets each has_lost_unique and is_unique. */
int db_merge_unique_plan(struct db_merge *m, const struct db_schema *source,
                         struct err_text *why) MUST_USE;

/* ---- db_merge_triggers.c --------------------------------------------------------------------- */

int db_merge_triggers_install(struct db_merge *m, const struct db_schema *source,
                              struct err_text *why) MUST_USE;
void db_merge_triggers_remove(struct db_merge *m); /* also if they were not installed */

/* ---- db_merge_keys.c ------------------------------------------------------------------------- */

int db_merge_keys_plan(struct db_merge *m, struct db_schema *source, struct err_text *why) MUST_USE;
/* Call these before and after rows of this table of the target change. */
int db_merge_keys_watch(struct db_merge *m, const struct db_merge_object *o,
                        struct err_text *why) MUST_USE;
int db_merge_keys_unwatch(struct db_merge *m, const struct db_merge_object *o,
                          struct err_text *why) MUST_USE;
/* At the end of a round: fails if its rows have violated a foreign key. */
int db_merge_keys_check(struct db_merge *m, struct err_text *why) MUST_USE;

/* ---- db_merge_sequences.c -------------------------------------------------------------------- */

int db_merge_sequences_plan(struct db_merge *m, const struct db_schema *source,
                            struct err_text *why) MUST_USE;
int db_merge_sequences_apply(struct db_merge *m, struct err_text *why) MUST_USE;

/* ---- db_merge_statement.c -------------------------------------------------------------------- */

/* The application of one change. */
struct db_merge_step {
    struct db_merge *merge;
    struct db_merge_table *table;
    struct db_change *change; /* it has the columns of that table */
    struct err_text *why;
};

/* Executes SQL on the target. format: as for sqlite3_mprintf. */
int db_merge_exec(struct db_merge *m, struct err_text *why, const char *format, ...) MUST_USE;
/* Gets whether two queries have the same rows, and finalizes both. Returns 0, or as db_machine_code. */
int db_merge_queries_compare(sqlite3_stmt *a, sqlite3_stmt *b, bool *are_equal) MUST_USE;

/* Returns ERR_SQL, with the table and the row before this reason. */
int db_merge_refuse(const struct db_merge_step *s, const char *format, ...) PRINTF_LIKE(2, 3);

/* Appends a parameter to the statement that is being made. value: borrowed until it is released. */
void db_merge_parameter_add(struct db_merge *m, struct db_value value);
/* Steps that statement once, and begins the next one. The caller releases *out unless it is NULL. Returns a
 * SQLite code. */
int db_merge_statement_step(struct db_merge *m, struct db_stmt **out);
/* Returns the error for such a code. */
int db_merge_statement_failed(const struct db_merge_step *s, int sqlite_rc) MUST_USE;

/* ---- one change (db_merge_conflicts.c, db_merge_rows.c, db_merge_deferred.c) ----------------- */

/* Sets t->keeps_keys, unless it is known. Call it before a round that deletes rows changes the table. */
int db_merge_table_examine(struct db_merge *m, struct db_merge_table *t,
                           struct err_text *why) MUST_USE;
/* Completes the assignments of a new change, and fails if triggers make its result unknown. */
int db_merge_change_examine(const struct db_merge_step *s) MUST_USE;
/* Returns true if the change may have been that of another row with the same key or the same values. */
bool db_merge_change_is_ambiguous(const struct db_change *c);
/* Appends WHERE with the condition for the row before the change. */
void db_merge_condition_add(const struct db_merge_step *s);
/* No row has met that condition. Returns ERR_SQL with the reason, or another error. */
int db_merge_conflict_explain(const struct db_merge_step *s) MUST_USE;
/* Beside ERR_*: the row would violate a constraint. Nothing has changed, and why has the text. */
enum { DB_MERGE_VIOLATES = DB_MORE };
int db_merge_row_apply(const struct db_merge_step *s) MUST_USE;
/* These two apply an update in halves, so that rows can exchange unique values. The first appends the row of
 * the target to `rows`, and the second removes it from the start of *rows. */
int db_merge_row_take_out(const struct db_merge_step *s, struct buf *rows) MUST_USE;
int db_merge_row_put_back(const struct db_merge_step *s, struct slice *rows) MUST_USE;

int db_merge_deferred_open(struct db_merge *m, struct err_text *why) MUST_USE;
/* Applies the next change of a table. */
int db_merge_change_apply(const struct db_merge_step *s) MUST_USE;
/* After the last change of the table: applies those that were deferred, or fails. */
int db_merge_deferred_apply(struct db_merge *m, struct db_merge_table *t,
                            struct err_text *why) MUST_USE;

/* ---- the changes of a round (db_merge_journal.c, db_merge_difference.c) ---------------------- */

/* Reads the journal between m->states. Sets is_journal_complete, and the first three fields of each table's
 * `round`. */
int db_merge_journal_read(struct db_merge *m, struct err_text *why) MUST_USE;
/* Applies those changes to one table that is not ordered. t NULL: to all that are. */
int db_merge_journal_apply(struct db_merge *m, struct db_merge_table *t,
                           struct err_text *why) MUST_USE;

struct db_merge_difference {
    struct db_merge *merge;
    struct db_merge_table *table;
    const struct db_comparison *comparison;
    const struct db_tree *tree;
    struct err_text *why;
};
/* Gets the sum of db_change_effect for the rows that differ. */
int db_merge_difference_effect(const struct db_merge_difference *d, uint64_t *effect) MUST_USE;
int db_merge_difference_apply(const struct db_merge_difference *d) MUST_USE; /* after that */

/* ---- db_merge.c ------------------------------------------------------------------------------ */

/* m: zeros; it needs db_merge_close in any case. conn, names: borrowed until then. */
int db_merge_open(struct db_merge *m, sqlite3 *conn, const struct db_merge_names *names,
                  struct db_past *base, struct err_text *why) MUST_USE;
void db_merge_close(struct db_merge *m); /* makes it zeros */
/* Applies what was written between two states of the source, in one transaction. */
int db_merge_round(struct db_merge *m, struct db_past *before, struct db_past *after,
                   struct err_text *why) MUST_USE;

static inline bool db_merge_is_ordered(const struct db_merge *m, const struct db_merge_table *t)
{
    return db_merge_object_of(m, (t->owner ? t->owner : t)->target_name)->is_ordered;
}

/* ---- db_migration_history.c ------------------------------------------------------------------ */

/* Appends what the migration has done, as in wire_delta.commands. Errors are stored in out->failed. */
void db_migration_history_put(struct buf *out, const struct wire_migration *run,
                              const struct db_schema *source, const struct db_schema *target);

/* Returns rc, and gives why its text. */
static inline int db_merge_failed(int rc, struct err_text *why)
{
    return rc ? err_set(why, rc, "%s", db_context_error_text(rc)) : 0;
}

#endif
