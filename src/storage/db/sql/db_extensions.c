/* db_extensions.c — the SQLite extensions of a node (internals/sql.md, "Extensions"). db_conn.c loads
 * them into every connection. */
#include "db_int.h"

/* Constant while a database is open. */
struct loaded {
    struct db_extensions set;
    /* Keeps the libraries mapped, so that later connections do not depend on the files. */
    sqlite3 *conn;
    char *volatile_functions; /* "name(arguments)" as in EXPLAIN, one on each line; NULL: none */
};

const struct db_extensions *db_extensions(struct env *e)
{
    static const struct db_extensions none;
    const struct loaded *loaded = *env_loaded_code(e);

    return loaded ? &loaded->set : &none;
}

static int load_one(sqlite3 *conn, const char *dir, const char *name, struct err_text *why)
{
    char *path = sqlite3_mprintf("%s/%s", dir, name), *text = NULL;
    int rc = path ? sqlite3_load_extension(conn, path, NULL, &text) : SQLITE_NOMEM;

    if (rc != SQLITE_OK)
        rc = err_set(why, db_machine_code(rc), "cannot load the extension %s: %s", name,
                     text ? text : sqlite3_errstr(rc));
    sqlite3_free(text);
    sqlite3_free(path);
    return rc;
}

int db_extensions_install(struct env *e, sqlite3 *conn, struct err_text *why)
{
    const struct db_extensions *set = db_extensions(e);
    int rc = 0;

    /* This enables only the C function, not load_extension() of SQL. */
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 1, NULL);
    for (uint32_t i = 0; rc == 0 && i < set->count; i++)
        rc = load_one(conn, set->dir, set->names[i], why);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    return rc;
}

/* Loads the extensions into loaded->conn, and lists the volatile functions that they add. */
static int load_first(struct env *e, struct loaded *loaded, struct err_text *why)
{
    static const char added_sql[] =
        "SELECT group_concat(name || '(' || narg || ')', char(10)) FROM"
        " (SELECT * FROM pragma_function_list EXCEPT SELECT * FROM own) WHERE flags & ? = 0";
    sqlite3_stmt *added = NULL;

    /* If this fails, so does the query. */
    (void)sqlite3_exec(loaded->conn, "CREATE TABLE own AS SELECT * FROM pragma_function_list", NULL,
                       NULL, NULL);
    const int rc = db_extensions_install(e, loaded->conn, why);
    if (rc)
        return rc;
    bool ok = sqlite3_prepare_v2(loaded->conn, added_sql, -1, &added, NULL) == SQLITE_OK &&
              sqlite3_bind_int(added, 1, SQLITE_DETERMINISTIC) == SQLITE_OK &&
              sqlite3_step(added) == SQLITE_ROW;
    if (ok && sqlite3_column_type(added, 0) != SQLITE_NULL) {
        loaded->volatile_functions = sqlite3_mprintf("%s", sqlite3_column_text(added, 0));
        ok = loaded->volatile_functions != NULL;
    }
    (void)sqlite3_finalize(added);
    return ok ? 0 : err_set(why, ERR_SQL, "cannot list the functions of the extensions");
}

int db_extensions_open(struct env *e, const struct db_extensions *set, struct err_text *why)
{
    struct loaded *loaded = mem_must_zalloc(sizeof(*loaded));

    ASSERT(*env_loaded_code(e) == NULL);
    loaded->set = *set;
    *env_loaded_code(e) = loaded;
    db_context_idle();
    int rc = sqlite3_open(":memory:", &loaded->conn) == SQLITE_OK
                 ? load_first(e, loaded, why)
                 : err_set(why, ERR_NOMEM, "no memory for extensions");
    if (rc)
        db_extensions_close(e);
    return rc;
}

void db_extensions_close(struct env *e)
{
    struct loaded *loaded = *env_loaded_code(e);

    if (!loaded)
        return;
    (void)sqlite3_close_v2(loaded->conn);
    sqlite3_free(loaded->volatile_functions);
    mem_free(loaded);
    *env_loaded_code(e) = NULL;
}

/* ---- functions that a replay cannot repeat --------------------------------------------------- */

bool db_extensions_have_volatile(struct env *e)
{
    const struct loaded *loaded = *env_loaded_code(e);

    return loaded && loaded->volatile_functions;
}

bool db_extensions_is_volatile(struct env *e, const char *function)
{
    const struct loaded *loaded = *env_loaded_code(e);
    struct slice rest = slice_str(loaded ? text_or(loaded->volatile_functions, "") : "");

    while (rest.len > 0) {
        struct slice line = text_cut(&rest, '\n');
        if (slice_equal_str_nocase(text_cut(&line, '('), function))
            return true;
    }
    return false;
}

/* row: of EXPLAIN (https://sqlite.org/opcode.html). */
static bool is_volatile_call(const struct loaded *loaded, sqlite3_stmt *row)
{
    enum { OPCODE = 1, P4 = 5 };
    const char *opcode = text_or((const char *)sqlite3_column_text(row, OPCODE), "");

    if (!text_is_one_of(slice_str(opcode), "Function PureFunc AggStep"))
        return false;
    const char *function = text_or((const char *)sqlite3_column_text(row, P4), "");
    for (struct slice rest = slice_str(loaded->volatile_functions); rest.len > 0;)
        if (slice_equal_str(text_cut(&rest, '\n'), function))
            return true;
    return false;
}

/* The authorizer does not see the DEFAULT or the CHECK of a column. The program of a statement has
 * those, and its views and triggers. */
bool db_extensions_volatile_in(const struct db_run *r)
{
    struct db_stmt *s = r->at.stmt;
    const unsigned prepares =
        (unsigned)sqlite3_stmt_status(s->stmt, SQLITE_STMTSTATUS_REPREPARE, 0) + 1;
    sqlite3_stmt *program = NULL;

    ASSERT(db_extensions_have_volatile(r->env));
    if (s->is_explain || s->is_pragma) /* preparing a PRAGMA can execute it */
        return false;
    if (s->examined_prepares == prepares)
        return s->calls_volatile;
    int rc = db_stmt_explain(s, &program);
    if (rc == SQLITE_OK)
        rc = sqlite3_step(program);
    while (rc == SQLITE_ROW && !is_volatile_call(*env_loaded_code(r->env), program))
        rc = sqlite3_step(program);
    (void)sqlite3_finalize(program);
    s->examined_prepares = rc == SQLITE_ROW || rc == SQLITE_DONE ? prepares : 0;
    s->calls_volatile = rc != SQLITE_DONE;
    return s->calls_volatile;
}
