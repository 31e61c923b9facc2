/* db_extensions.c — the SQLite extensions of a node (docs/decisions/0018). db_conn.c loads
 * them into every connection. */
#include "db_int.h"

/* Constant while a database is open. */
struct loaded {
    struct db_extensions set;
    /* Keeps the libraries mapped, so that later connections do not depend on the files. */
    sqlite3 *conn;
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

int db_extensions_open(struct env *e, const struct db_extensions *set, struct err_text *why)
{
    struct loaded *loaded = mem_must_zalloc(sizeof(*loaded));

    ASSERT(*env_loaded_code(e) == NULL);
    loaded->set = *set;
    *env_loaded_code(e) = loaded;
    db_context_idle();
    int rc = sqlite3_open(":memory:", &loaded->conn) == SQLITE_OK
                 ? db_extensions_install(e, loaded->conn, why)
                 : err_set(why, ERR_NOMEM, "no memory for extensions");
    if (rc)
        db_extensions_close(e);
    return rc;
}

void db_extensions_close(struct env *e)
{
    struct loaded *loaded = *env_loaded_code(e);

    if (loaded)
        (void)sqlite3_close_v2(loaded->conn);
    mem_free(loaded);
    *env_loaded_code(e) = NULL;
}
