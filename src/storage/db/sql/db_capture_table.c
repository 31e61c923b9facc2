/* db_capture_table.c — reads the names and keys of tables for db_capture.c. The queries run on the
 * writer, also within its pre-update hook, as those of SQLite's session extension do. They change
 * nothing that SQL can observe. */
#include "db_capture_int.h"

/* This is SQLite's rule (https://sqlite.org/vtab.html#the_xshadowname_method). PRAGMA table_list
 * would tell the same, but it first compiles all views and connects all virtual tables, which a
 * hook must not do. */
enum db_shadow db_shadow_of(const char *create, const char *suffix)
{
    static const struct {
        const char *modules, *suffixes;
    } all[] = {{"fts5", "config content data docsize idx"},
               {"fts3 fts4", "content docsize segdir segments stat"},
               {"rtree rtree_i32 geopoly", "node parent rowid"},
               {"fts5vocab fts4aux fts3tokenize dbstat", ""}};
    struct sql_tokens t;
    const struct slice module = db_module_take(&t, create).text;

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        if (text_is_one_of(module, all[i].modules))
            return text_is_one_of(slice_str(suffix), all[i].suffixes) ? DB_SHADOW_YES
                                                                      : DB_SHADOW_NO;
    return DB_SHADOW_UNKNOWN;
}

/* Prepares a statement on the writer, without the authorizer. sql: transferred; may be NULL.
 * Returns NULL after a failure. */
static sqlite3_stmt *prepare(struct db *d, char *sql)
{
    enum db_authorizer_mode mode = d->writer.authorizer.mode;
    sqlite3_stmt *s = NULL;

    d->writer.authorizer.mode = DB_AUTHORIZER_OFF;
    if (sql)
        (void)sqlite3_prepare_v2(d->writer.conn, sql, -1, &s, NULL);
    d->writer.authorizer.mode = mode;
    sqlite3_free(sql);
    return s;
}

/* Inserts the column in the order of names. column.name: transferred, also after a failure. Returns
 * false if memory is lacking. */
static bool column_add(struct db_capture_table *t, struct db_capture_column column)
{
    struct db_capture_column *all = sqlite3_realloc64(t->columns, (t->count + 1) * sizeof(*all));

    if (all)
        t->columns = all;
    if (!all || !column.name) {
        sqlite3_free(column.name);
        return false;
    }
    uint32_t at = t->count++;
    for (; at > 0 && strcmp(all[at - 1].name, column.name) > 0; at--)
        all[at] = all[at - 1];
    all[at] = column;
    return true;
}

/* Sets t->columns and t->rowid. Returns false after a failure. */
static bool columns_read(struct db *d, struct db_capture_table *t)
{
    enum { NUMBER = 0, NAME = 1, KEY = 5, HIDDEN = 6, HIDDEN_VIRTUAL = 2 };
    const char *rowids[] = {"rowid", "_rowid_", "oid"}; /* unless a column has that name */
    sqlite3_stmt *s = prepare(d, sqlite3_mprintf("PRAGMA main.table_xinfo(%Q)", t->name));
    bool ok = s != NULL;

    ASSERT(t->count == 0);
    while (ok && sqlite3_step(s) == SQLITE_ROW) {
        const char *name = (const char *)sqlite3_column_text(s, NAME);
        for (size_t i = 0; i < 3; i++)
            if (sqlite3_stricmp(rowids[i], name) == 0)
                rowids[i] = NULL;
        if (sqlite3_column_int(s, HIDDEN) != HIDDEN_VIRTUAL)
            ok = column_add(t, (struct db_capture_column){.name = sqlite3_mprintf("%s", name),
                                                          .number = sqlite3_column_int(s, NUMBER),
                                                          .key = sqlite3_column_int(s, KEY) != 0});
    }
    if (sqlite3_finalize(s) != SQLITE_OK || !ok)
        return false;
    /* This PRAGMA has rows for a table only if it is WITHOUT ROWID. */
    s = prepare(d, sqlite3_mprintf("PRAGMA main.index_info(%Q)", t->name));
    int rc = s ? sqlite3_step(s) : SQLITE_ERROR;
    (void)sqlite3_finalize(s);
    if (rc == SQLITE_DONE) {
        t->rowid = NULL;
        for (size_t i = 0; !t->rowid && i < sizeof(rowids) / sizeof(rowids[0]); i++)
            t->rowid = rowids[i];
    }
    return rc == SQLITE_DONE || rc == SQLITE_ROW;
}

/* Sets t->wanted and, for a table that is captured, its columns. Returns false after a failure. */
static bool table_describe(struct db *d, struct db_capture_table *t)
{
    const struct db_capture_sink *sink = d->config.capture;
    bool passes_filter = false;

    if (sqlite3_strnicmp(t->name, "sqlite_", 7) == 0)
        return true;
    if (sink->wanted(sink->ctx, t->name, &passes_filter) != 0)
        return false;
    if (!passes_filter)
        return true;
    /* Virtual tables, and the tables in which they store their data, are not captured. */
    const char *suffix = strrchr(t->name, '_');
    sqlite3_stmt *s = prepare(
        d, sqlite3_mprintf("SELECT name=%Q, sql FROM main.sqlite_schema WHERE type='table'"
                           " AND rootpage=0 AND name IN (%Q, %.*Q)",
                           t->name, t->name, suffix ? (int)(suffix - t->name) : 0, t->name));
    bool skipped = false;
    while (s && !skipped && sqlite3_step(s) == SQLITE_ROW) {
        const bool is_virtual = sqlite3_column_int(s, 0);
        if (is_virtual)
            skipped = true;
        else if (suffix) /* the row is that of a virtual table whose name is the prefix */
            skipped =
                db_shadow_of((const char *)sqlite3_column_text(s, 1), suffix + 1) == DB_SHADOW_YES;
    }
    if (!s || sqlite3_finalize(s) != SQLITE_OK)
        return false;
    t->wanted = !skipped;
    return skipped || columns_read(d, t);
}

void db_capture_tables_free(struct db_capture_table **list)
{
    while (*list) {
        struct db_capture_table *t = *list;
        *list = t->next;
        for (uint32_t i = 0; i < t->count; i++)
            sqlite3_free(t->columns[i].name);
        sqlite3_free(t->columns);
        sqlite3_free(t->name);
        sqlite3_free(t);
    }
}

const struct db_capture_table *db_capture_table_get(struct db *d, struct db_capture_table **list,
                                                    const char *name)
{
    struct db_capture_table *t = *list;

    while (t && strcmp(t->name, name) != 0)
        t = t->next;
    if (t)
        return t;
    t = sqlite3_malloc64(sizeof(*t));
    if (!t)
        return NULL;
    *t = (struct db_capture_table){.name = sqlite3_mprintf("%s", name)};
    if (!t->name || !table_describe(d, t)) {
        db_capture_tables_free(&t);
        return NULL;
    }
    t->next = *list;
    *list = t;
    return t;
}

sqlite3_stmt *db_capture_table_select(struct db *d, const struct db_capture_table *t)
{
    sqlite3_str *sql = sqlite3_str_new(NULL);

    ASSERT(t->wanted);
    sqlite3_str_appendall(sql, "SELECT ");
    for (uint32_t i = 0; i < t->count; i++)
        sqlite3_str_appendf(sql, "\"%w\",", t->columns[i].name);
    sqlite3_str_appendf(sql, "%s FROM main.\"%w\" NOT INDEXED WHERE 1", t->rowid ? t->rowid : "0",
                        t->name);
    if (t->rowid)
        sqlite3_str_appendf(sql, " AND %s=?", t->rowid);
    for (uint32_t i = 0; !t->rowid && i < t->count; i++)
        if (t->columns[i].key)
            sqlite3_str_appendf(sql, " AND \"%w\"=?", t->columns[i].name);
    return prepare(d, sqlite3_str_finish(sql));
}
