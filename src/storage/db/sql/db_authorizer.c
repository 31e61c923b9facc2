/* db_authorizer.c — refuses SQL that would reach beyond the database: other files, and code. It
 * also records what a statement uses. SQLite calls the authorizer while it prepares a statement.
 * db_pragma.c decides about PRAGMAs, and db_privileges.c about clients that are limited to some tables. */
#include "db_int.h"

static bool same_word(const char *a, const char *b)
{
    return sqlite3_stricmp(a, b) == 0;
}

static int refuse(const char *why)
{
    ASSERT(why);
    ASSERT(why[0]);
    db_exec_context()->refused = why;
    return SQLITE_DENY;
}

static int check_pragma(struct db_authorizer *g, const char *name, const char *value)
{
    const char *refusal = NULL;
    int verdict = db_pragma(g, name, value, &refusal);

    ASSERT((verdict == SQLITE_DENY) == (refusal != NULL));
    return refusal ? refuse(refusal) : verdict;
}

static int authorize(void *ctx, int action, const char *a, const char *b, const char *schema,
                     const char *trigger)
{
    struct db_authorizer *g = ctx;

    ASSERT(g->mode <= DB_AUTHORIZER_OFF);
    if (g->mode == DB_AUTHORIZER_OFF)
        return SQLITE_OK;
    if (db_exec_context()->privileges && !db_privileges_allow(action, a, b, trigger))
        return SQLITE_DENY;
    if (g->collects_names)
        db_names_note(g, action, a, b);
    if (g->drop)
        db_drop_note(g->drop, action, a, schema);
    g->triggers |= trigger != NULL;
    /* Every new object is a row that is inserted into its schema table. */
    g->temporary |= (action == SQLITE_INSERT || (action == SQLITE_PRAGMA && b)) && schema &&
                    same_word(schema, "temp");
    switch (action) {
    case SQLITE_PRAGMA:
        return check_pragma(g, a, b);
    case SQLITE_ATTACH:
        return g->vacuum && a && a[0] == '\0' ? SQLITE_OK : refuse("ATTACH is not supported");
    case SQLITE_DETACH:
        return g->vacuum ? SQLITE_OK : refuse("DETACH is not supported");
    case SQLITE_INSERT:
    case SQLITE_UPDATE:
    case SQLITE_DELETE:
        /* sqlite_stat1 and similar tables: SQLite reads them only together with the schema. */
        g->statistics |= a && sqlite3_strnicmp(a, "sqlite_stat", 11) == 0;
        return SQLITE_OK;
    case SQLITE_READ: /* clients share connections */
        return a && same_word(a, "sqlite_stmt")
                   ? refuse("sqlite_stmt is not supported: it shows statements of other clients")
                   : SQLITE_OK;
    case SQLITE_FUNCTION:
        g->changes |= b && same_word(b, "changes");
        g->counts_directly |=
            b && !trigger && (same_word(b, "changes") || same_word(b, "total_changes"));
        g->rowid |= b && same_word(b, "last_insert_rowid");
        return b && (same_word(b, "load_extension") || same_word(b, "fts3_tokenizer"))
                   ? refuse("this function is not supported")
                   : SQLITE_OK;
    default:
        return SQLITE_OK;
    }
}

void db_authorizer_install(sqlite3 *conn, struct db_authorizer *g)
{
    g->conn = conn;
    (void)sqlite3_set_authorizer(conn, authorize, g);
    db_open_transaction_install(g);
}
