/* db_extensions.c — the SQLite extensions of this process (docs/decisions/0018). db_conn.c loads
 * them into every connection. */
#include "db_int.h"

/* Allowed global: shared libraries belong to the process. Constant while a database is open. */
static struct {
    struct db_extensions set;
    /* Keeps the libraries mapped, so that later connections do not depend on the files. */
    sqlite3 *conn;
} loaded;

const struct db_extensions *db_extensions(void)
{
    return &loaded.set;
}

static int load_one(sqlite3 *conn, const char *name, struct err_text *why)
{
    char *path = sqlite3_mprintf("%s/%s", loaded.set.dir, name), *text = NULL;
    int rc = path ? sqlite3_load_extension(conn, path, NULL, &text) : SQLITE_NOMEM;

    if (rc != SQLITE_OK)
        rc = err_set(why, db_machine_code(rc), "cannot load the extension %s: %s", name,
                     text ? text : sqlite3_errstr(rc));
    sqlite3_free(text);
    sqlite3_free(path);
    return rc;
}

int db_extensions_install(sqlite3 *conn, struct err_text *why)
{
    int rc = 0;

    ASSERT(loaded.set.count == 0 || loaded.conn);
    /* This enables only the C function, not load_extension() of SQL. */
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 1, NULL);
    for (uint32_t i = 0; rc == 0 && i < loaded.set.count; i++)
        rc = load_one(conn, loaded.set.names[i], why);
    (void)sqlite3_db_config(conn, SQLITE_DBCONFIG_ENABLE_LOAD_EXTENSION, 0, NULL);
    return rc;
}

int db_extensions_open(const struct db_extensions *set, struct err_text *why)
{
    ASSERT(loaded.conn == NULL);
    loaded.set = *set;
    db_context_idle();
    int rc = sqlite3_open(":memory:", &loaded.conn) == SQLITE_OK
                 ? db_extensions_install(loaded.conn, why)
                 : err_set(why, ERR_NOMEM, "no memory for extensions");
    if (rc)
        db_extensions_close();
    return rc;
}

void db_extensions_close(void)
{
    (void)sqlite3_close_v2(loaded.conn);
    memset(&loaded, 0, sizeof(loaded));
}
