/* db_hash.c — computes one hash of the content of a database: schema and all rows in order. The
 * hash does not depend on how the content is distributed over pages. Also contains the integrity
 * check. */
#include "db_int.h"
#include <rq/sql/message.h>
#include <rq/util/endian.h>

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

/* A row that violates a constraint of its table is no damage: PRAGMA ignore_check_constraints
 * allows it. */
static bool is_damage(const char *line, enum db_check_kind kind)
{
    const enum sql_finding finding = sql_finding_of(slice_str(line));

    return finding == SQL_FINDING_DAMAGE ||
           (finding == SQL_FINDING_KEY_ORDER && kind == DB_CHECK_ALL);
}

int db_check(sqlite3 *conn, enum db_check_kind kind, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    int result = 0;

    bool all = kind == DB_CHECK_ALL;
    int rc = sqlite3_prepare_v2(
        conn, all ? "PRAGMA integrity_check(1000)" : "PRAGMA quick_check(1000)", -1, &s, NULL);
    while (rc == SQLITE_OK && result == 0 && (rc = sqlite3_step(s)) == SQLITE_ROW) {
        const char *line = (const char *)sqlite3_column_text(s, 0);
        if (line && is_damage(line, kind))
            result = err_set(why, ERR_CORRUPT, "%s", line);
        rc = SQLITE_OK;
    }
    /* SQLite checks the pages of all tables first. A later error of an expression, such as that of
     * a generated column that was added to existing rows, is no damage. */
    bool by_expression = s && ((rc & 0xFF) == SQLITE_ERROR || rc == SQLITE_TOOBIG);
    if (result == 0 && rc != SQLITE_DONE && !by_expression)
        result = err_set(why, db_machine_code(rc), "%s", sqlite3_errmsg(conn));
    (void)sqlite3_finalize(s);
    return result;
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
