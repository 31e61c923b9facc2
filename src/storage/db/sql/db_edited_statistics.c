/* db_edited_statistics.c — see db_edited_statistics.h. */
#include "db_edited_statistics.h"

#include "db_steps.h"

#define CONTENT_SQL                                                                                \
    "WITH content AS (SELECT tbl, quote(tbl) || group_concat(quote(idx) || quote(stat)) AS rows"   \
    " FROM main.sqlite_stat1 WHERE stat NOT NULL GROUP BY tbl)"

char *db_edited_statistics_begin(struct db_authorizer *g)
{
    struct err_text ignored; /* the statement itself reports a missing table */
    struct db_steps s = {.conn = g->conn, .why = &ignored};

    return db_steps_text(&s, CONTENT_SQL " SELECT json_group_array(rows) FROM content");
}

void db_edited_statistics_end(struct db_authorizer *g, const char *before)
{
    const int64_t rowid = sqlite3_last_insert_rowid(g->conn);
    char *sql = sqlite3_mprintf(CONTENT_SQL " INSERT INTO main.sqlite_stat1"
                                            " SELECT tbl, 'edited by a client', NULL FROM content"
                                            " WHERE rows NOT IN (SELECT value FROM json_each(%Q))"
                                            " AND tbl NOT IN (" DB_EDITED_TABLES_SQL ")",
                                before);
    const int rc = sql ? db_exec_internal(g, sql, NULL) : ERR_NOMEM;

    if (rc)
        (void)db_context_failed(rc);
    sqlite3_set_last_insert_rowid(g->conn, rowid);
    sqlite3_free(sql);
}
