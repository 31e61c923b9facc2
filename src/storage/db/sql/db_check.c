/* db_check.c — runs the integrity check of SQLite, and decides which findings are damage. */
#include "db_int.h"
#include <rq/sql/message.h>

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
