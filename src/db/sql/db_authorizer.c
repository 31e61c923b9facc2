/* db_authorizer.c — decides which SQL is refused. SQLite calls the authorizer while it prepares a
 * statement. The decision uses compiled-in tables only, so it is equal on all nodes
 * (docs/internals/determinism.md lists it with reasons). db_pragma.c decides about PRAGMAs. */
#include "db_int.h"

/* Functions and tables whose results depend on the node or its build, not on the data. Refused in
 * entries only. */
static const char *const refused_functions[] = {
    "sqlite_source_id", "sqlite_compileoption_get", "sqlite_compileoption_used",
    "sqlite_offset",    "fts5_source_id",
};
static const char *const refused_tables[] = {
    "sqlite_stmt", "dbstat", "sqlite_dbpage", "sqlite_memstat", "bytecode", "tables_used",
};
/* Table-valued PRAGMAs whose rows and order follow from the schema alone. All others show
 * properties of the node, or the content of SQLite's hash tables, whose order depends on the
 * history of the connection. */
static const char *const allowed_pragma_tables[] = {
    "pragma_table_info", "pragma_table_xinfo",      "pragma_index_info",   "pragma_index_xinfo",
    "pragma_index_list", "pragma_foreign_key_list", "pragma_user_version", "pragma_application_id",
};

static bool same_word(const char *a, const char *b)
{
    return sqlite3_stricmp(a, b) == 0;
}

static int refuse(const char *why)
{
    ASSERT(why && why[0]);
    db_exec_context()->refused = why;
    return SQLITE_DENY;
}

static bool in_list(const char *const *list, size_t count, const char *word)
{
    for (size_t i = 0; word && i < count; i++)
        if (same_word(list[i], word))
            return true;
    return false;
}

#define LISTED(list, word) in_list(list, sizeof(list) / sizeof((list)[0]), word)

static int check_pragma(struct db_authorizer *g, const char *name, const char *value)
{
    const char *refusal = NULL;
    int verdict = db_pragma(g, name, value, &refusal);

    ASSERT((verdict == SQLITE_DENY) == (refusal != NULL));
    return refusal ? refuse(refusal) : verdict;
}

/* Returns true if the name is that of a virtual table of SQLite that writes must not read. */
static bool shows_node(const char *name)
{
    bool pragma = sqlite3_strnicmp(name, "pragma_", 7) == 0 && db_pragma_exists(name + 7);

    return LISTED(refused_tables, name) || (pragma && !LISTED(allowed_pragma_tables, name));
}

static int check_module(const struct db_authorizer *g, const char *name)
{
    return g->mode != DB_AUTHORIZER_READER && name && shows_node(name)
               ? refuse("this table is not supported: it shows one node only")
               : SQLITE_OK;
}

static int check_read(const struct db_authorizer *g, const char *name, const char *column)
{
    /* ALTER TABLE checks the rows against a new constraint with pragma_quick_check, and the CHECK
     * of CREATE TABLE reads a table that is not in the schema yet. */
    if (!name || g->defines || !shows_node(name))
        return SQLITE_OK;
    /* A table of the schema hides a virtual table of the same name. */
    if (sqlite3_table_column_metadata(g->conn, "main", name, column && column[0] ? column : NULL,
                                      NULL, NULL, NULL, NULL, NULL) == SQLITE_OK)
        return SQLITE_OK;
    return check_module(g, name);
}

static int check_function(const struct db_authorizer *g, const char *name)
{
    bool node_only = g->mode != DB_AUTHORIZER_READER && LISTED(refused_functions, name);

    if (node_only)
        return refuse("this function is not supported: it shows one node only");
    if (name && (same_word(name, "load_extension") || same_word(name, "fts3_tokenizer")))
        return refuse("this function is not supported");
    return SQLITE_OK;
}

/* sqlite_stat1 and similar tables: SQLite reads them only together with the schema. */
static bool is_statistics(const char *table)
{
    return table && sqlite3_strnicmp(table, "sqlite_stat", 11) == 0;
}

static int authorize(void *ctx, int action, const char *a, const char *b, const char *schema,
                     const char *trigger)
{
    struct db_authorizer *g = ctx;

    ASSERT(g->mode <= DB_AUTHORIZER_OFF);
    if (g->mode == DB_AUTHORIZER_OFF)
        return SQLITE_OK;
    g->triggers |= trigger != NULL;
    /* SQLite reports CREATE TABLE temp.t and ANALYZE temp without a SQLITE_CREATE_TEMP_* action.
     * But every new object is a row inserted into the schema table. ALTER TABLE only updates that
     * table. */
    if (action == SQLITE_INSERT && schema && same_word(schema, "temp"))
        return refuse("temporary objects are not supported");
    switch (action) {
    case SQLITE_PRAGMA: /* PRAGMA temp.user_version would be stored in the connection */
        return b && schema && same_word(schema, "temp") && !db_pragma_has_argument(a)
                   ? refuse("temporary objects are not supported")
                   : check_pragma(g, a, b);
    case SQLITE_ATTACH:
        return g->vacuum && a && (a[0] == '\0' || (g->into && strcmp(a, g->into) == 0))
                   ? SQLITE_OK
                   : refuse("ATTACH is not supported");
    case SQLITE_DETACH:
        return g->vacuum ? SQLITE_OK : refuse("DETACH is not supported");
    case SQLITE_CREATE_TEMP_INDEX:
    case SQLITE_CREATE_TEMP_TABLE:
    case SQLITE_CREATE_TEMP_TRIGGER:
    case SQLITE_CREATE_TEMP_VIEW:
    case SQLITE_DROP_TEMP_INDEX:
    case SQLITE_DROP_TEMP_TABLE:
    case SQLITE_DROP_TEMP_TRIGGER:
    case SQLITE_DROP_TEMP_VIEW:
        return refuse("temporary objects are not supported");
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
    case SQLITE_DELETE:
        g->statistics |= is_statistics(a);
        g->writes++;
        /* For a DELETE, SQLITE_IGNORE means: delete row by row instead of clearing the table.
         * db_changes.c then receives the rows that a trigger deletes. */
        return action == SQLITE_DELETE && trigger ? SQLITE_IGNORE : SQLITE_OK;
    case SQLITE_FUNCTION:
        return check_function(g, b);
    case SQLITE_CREATE_VTABLE: /* b is the module */
        return check_module(g, b);
    case SQLITE_READ:
        return check_read(g, a, b);
    default:
        return SQLITE_OK;
    }
}

void db_authorizer_install(sqlite3 *conn, struct db_authorizer *g)
{
    g->conn = conn;
    (void)sqlite3_set_authorizer(conn, authorize, g);
}
