/* db_content.c — see db_content.h. */
#include "db_content.h"

#include "db_int.h"

static int fold_select(sqlite3 *conn, const char *sql, uint64_t *h)
{
    sqlite3_stmt *s = NULL;

    int rc = sqlite3_prepare_v2(conn, sql, -1, &s, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(s)) == SQLITE_ROW) {
        for (int i = 0; i < sqlite3_column_count(s); i++) {
            double real = sqlite3_column_double(s, i);
            int type = sqlite3_column_type(s, i);
            *h = prng_mix(*h, (uint64_t)type);
            if (type == SQLITE_INTEGER)
                *h = prng_mix(*h, (uint64_t)sqlite3_column_int64(s, i));
            else if (type == SQLITE_FLOAT)
                *h = prng_hash(*h, &real, sizeof(real));
            else if (type != SQLITE_NULL)
                *h = prng_hash(*h, sqlite3_column_blob(s, i), (size_t)sqlite3_column_bytes(s, i));
        }
        rc = SQLITE_OK;
    }
    (void)sqlite3_finalize(s);
    return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* Reads the rows by rowid, or in the order of the primary key for a table without rowid. */
static int fold_table(sqlite3 *conn, const char *name, uint64_t *h)
{
    static const char *const forms[] = {"SELECT rowid,* FROM \"%w\" ORDER BY rowid",
                                        "SELECT * FROM \"%w\" NOT INDEXED"};
    int rc = SQLITE_ERROR;
    uint64_t folded = 0;

    for (int i = 0; i < 2 && rc == SQLITE_ERROR; i++) {
        char *sql = sqlite3_mprintf(forms[i], name);
        folded = *h;
        rc = sql ? fold_select(conn, sql, &folded) : SQLITE_NOMEM;
        sqlite3_free(sql);
    }
    *h = folded;
    return rc;
}

static int content_hash(sqlite3 *conn, uint64_t *out)
{
    sqlite3_stmt *tables = NULL;
    uint64_t h = 1;

    int rc = fold_select(conn,
                         "SELECT type,name,tbl_name,sql FROM sqlite_schema ORDER BY type,name", &h);
    if (rc == SQLITE_OK) /* the content of virtual tables is in their shadow tables */
        rc =
            sqlite3_prepare_v2(conn,
                               "SELECT name FROM sqlite_schema WHERE type='table' AND sql NOT LIKE "
                               "'CREATE VIRTUAL%' ORDER BY name",
                               -1, &tables, NULL);
    while (rc == SQLITE_OK && (rc = sqlite3_step(tables)) == SQLITE_ROW)
        rc = fold_table(conn, (const char *)sqlite3_column_text(tables, 0), &h);
    (void)sqlite3_finalize(tables);
    *out = h;
    return rc == SQLITE_DONE ? 0 : db_machine_code(rc);
}

int db_content_hash(struct db *d, uint64_t *out)
{
    sqlite3 *conn = NULL;

    db_context_query(0);
    int rc = db_conn_open(&d->files, &d->config, DB_CONN_READER, &conn, NULL);
    if (rc == 0)
        rc = content_hash(conn, out);
    db_conn_close(conn);
    db_context_idle();
    return rc;
}

int db_integrity_check(struct db *d, struct err_text *why)
{
    sqlite3 *conn = NULL;

    db_context_query(0);
    int rc = db_conn_open(&d->files, &d->config, DB_CONN_CHECKING, &conn, why);
    if (rc == 0)
        rc = db_check(conn, DB_CHECK_ALL, why);
    db_conn_close(conn);
    db_context_idle();
    return rc;
}
