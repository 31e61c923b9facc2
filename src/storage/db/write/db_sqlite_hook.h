/* db_sqlite_hook.h — the interface of the only changes that rqlited makes to SQLite
 * (internals/transactions.md, "Suspend and replay"). tools/cmake/sqlite.cmake copies this file and
 * tools/cmake/sqlite_*.inc into the pinned version. They do nothing for a connection without this
 * client data or an authorizer.
 *
 * A b-tree is named by its root page. A row is *later* if another transaction has inserted it above a
 * rowid that the open transaction has generated. */
#ifndef RQ_DB_SQLITE_HOOK_H
#define RQ_DB_SQLITE_HOOK_H

#define DB_SQLITE_HOOK_NAME "rqlited hook" /* of the client data */

/* The authorizer is also called with this number added to SQLITE_READ, SQLITE_INSERT, SQLITE_UPDATE or
 * SQLITE_DELETE, for each table or view that the text of a statement names itself. It is not called so for
 * what views, triggers, foreign keys and virtual tables do. The arguments are the name and one of these
 * kinds. SQLite's own calls cannot tell a view from a CTE of that name, and omit the columns of USING. */
enum { DB_AUTHORIZE_OWN = 1000 };
#define DB_KIND_STORED "stored"
#define DB_KIND_VIRTUAL "virtual"
#define DB_KIND_FUNCTION "function" /* a virtual table that needs no CREATE, such as json_each */

/* A set of b-trees has one bit for each, which several of them may share. */
#define DB_TREE_BIT(root) ((root) % 64U)

enum { DB_VIRTUAL_TABLES = 0 }; /* a root page that stands for all of them */

struct db_sqlite_hook {
    /* Returns the rowid for a new row. next: SQLite's choice, which it keeps if the result is in use.
     * NULL: SQLite calls neither this nor the next two. */
    long long (*choose)(struct db_sqlite_hook *hook, const char *table, unsigned root,
                        long long next, int is_autoincrement);
    /* The rowid that a row has got; not for triggers and virtual tables. */
    void (*report)(struct db_sqlite_hook *hook, long long rowid);
    /* A row has got the rowid `own`, although rows up to `highest` may exist. It is called for the
     * table, and for each b-tree that can show its rowids. */
    void (*overtaken)(struct db_sqlite_hook *hook, unsigned root, unsigned table_root,
                      long long own, long long highest);

    int follows_cursors; /* otherwise SQLite ignores the remaining fields */
    /* Returns the lowest rowid that the transaction will generate in this table, or INT64_MAX. SQLite asks
     * for all tables before it uses a row, calls `overtaken`, and sets this field to NULL. */
    long long (*first_own)(struct db_sqlite_hook *hook, const char *table);
    int (*has_later_rows)(struct db_sqlite_hook *hook, unsigned root);
    int (*is_later_row)(struct db_sqlite_hook *hook, unsigned root, long long rowid);
    /* The row with this rowid is deleted; or all rows of the table are, and it is the highest. */
    void (*deleted)(struct db_sqlite_hook *hook, unsigned root, long long rowid);
    /* A search has found the row with this key, or a scan begins there. May be NULL. */
    void (*found)(struct db_sqlite_hook *hook, unsigned root, const void *key, unsigned key_bytes);
    /* SQLite only adds to these two. */
    unsigned long long opened_trees;
    int has_used_later_row;
};

#endif
