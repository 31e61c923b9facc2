/* db_statistics.c — runs SQLite's own ANALYZE on a past state of the database, in a transaction that stays
 * in the cache of its connection and is never committed. Its rows become an ordinary write
 * (rq/db/statistics.h). */
#include "migration/db_migration_int.h"
#include "sql/db_edited_statistics.h"

#include <rq/db/statistics.h>
#include <rq/util/clamp.h>

enum { OUTDATED_SHARE = 10 }; /* statistics are renewed when a tenth of the rows has come or gone */

/* Each table that may be analyzed: its name, its rows by the statistics, and whether an index has none. */
static const char tables_sql[] =
    "WITH known AS MATERIALIZED (SELECT tbl, max(CAST(stat AS INTEGER)) AS n FROM sqlite_stat1"
    "  GROUP BY tbl),"
    " lacking AS (SELECT tbl_name FROM sqlite_schema WHERE type = 'index' AND"
    "  name NOT IN (SELECT idx FROM sqlite_stat1 WHERE idx NOT NULL))"
    " SELECT name, n, name IN lacking FROM sqlite_schema LEFT JOIN known ON tbl = name"
    " WHERE type = 'table' AND rootpage > 0 AND name NOT GLOB 'sqlite_*'"
    " AND name NOT IN (" DB_EDITED_TABLES_SQL ")";

/* The results are a JSON array of [table, index, statistics]. An empty table has one with two NULLs. */
static const char results_sql[] =
    "SELECT json_array(?1, idx, stat) FROM (SELECT 1) LEFT JOIN sqlite_stat1";

/* Clients may edit statistics, or drop tables and indexes, before these two are executed. */
static const char delete_sql[] =
    "DELETE FROM sqlite_stat1 WHERE tbl IN (SELECT value->>0 FROM json_each(?1))"
    " AND tbl NOT IN (" DB_EDITED_TABLES_SQL ")";
static const char insert_sql[] =
    "WITH results(t, i, s) AS (SELECT value->>0, value->>1, value->>2 FROM json_each(?1))"
    " INSERT INTO sqlite_stat1 SELECT * FROM results WHERE s NOT NULL"
    " AND t NOT IN (" DB_EDITED_TABLES_SQL ")"
    " AND (t, ifnull(i, t)) IN (SELECT tbl_name, name FROM sqlite_schema)";

struct gathering {
    const struct db_statistics_order *order;
    struct db_past_file file;
    sqlite3 *conn;
    struct buf outdated; /* the names of tables, each with its NUL */
    bool is_needed;      /* one of them has changed by DB_STATISTICS_ROWS_MIN */
    struct buf results;  /* JSON, without the last bracket */
};

static int failed(const struct gathering *g, int sqlite_rc, struct err_text *why)
{
    return err_set(why, db_machine_code(sqlite_rc), "%s", sqlite3_errmsg(g->conn));
}

/* ---- which tables ---------------------------------------------------------------------------- */

/* Counting reads a whole index. So a table is counted only each time that the database has had enough changes
 * to outdate its statistics. */
static bool may_be_outdated(const struct db_statistics_order *order, uint64_t known_rows)
{
    const uint64_t period = known_rows / OUTDATED_SHARE;

    return order->counts_all || period < DB_STATISTICS_ROWS_MIN ||
           order->changed_rows_before / period != order->changed_rows / period;
}

/* Returns 0, also if SQLite cannot read this table: it then counts as empty. Or a system error. */
static int rows_count(const struct gathering *g, const char *table, uint64_t *out)
{
    char *sql = sqlite3_mprintf("SELECT count(*) FROM main.\"%w\"", table);
    sqlite3_stmt *s = NULL;

    *out = 0;
    if (sql && sqlite3_prepare_v2(g->conn, sql, -1, &s, NULL) == SQLITE_OK &&
        sqlite3_step(s) == SQLITE_ROW)
        *out = (uint64_t)sqlite3_column_int64(s, 0);
    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    return db_exec_context()->machine_rc;
}

/* row: of tables_sql. */
static int table_examine(struct gathering *g, sqlite3_stmt *row)
{
    const char *table = text_or((const char *)sqlite3_column_text(row, 0), "");
    const int64_t stated = sqlite3_column_int64(row, 1);
    const bool lacks_index = sqlite3_column_int(row, 2);
    const uint64_t known = stated > 0 && !lacks_index ? (uint64_t)stated : 0;
    uint64_t rows;

    if (!g->order->renews_all) {
        if (!may_be_outdated(g->order, known))
            return 0;
        TRY(rows_count(g, table, &rows));
        const uint64_t difference = max_u64(rows, known) - min_u64(rows, known);
        if (difference <= known / OUTDATED_SHARE)
            return 0;
        g->is_needed |= difference >= DB_STATISTICS_ROWS_MIN;
    }
    return buf_append(&g->outdated, table, strlen(table) + 1);
}

/* Small tables are included as soon as a large one is. Without statistics, SQLite would take them for large
 * ones, and join in the wrong order. */
static int tables_choose(struct gathering *g, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    int sqlite_rc = sqlite3_prepare_v2(g->conn, tables_sql, -1, &s, NULL), rc = 0;

    while (sqlite_rc == SQLITE_OK && rc == 0 && sqlite3_step(s) == SQLITE_ROW)
        rc = table_examine(g, s);
    if (sqlite_rc == SQLITE_OK)
        sqlite_rc = sqlite3_finalize(s);
    return rc == 0 && sqlite_rc != SQLITE_OK ? failed(g, sqlite_rc, why) : rc;
}

/* ---- the analysis ---------------------------------------------------------------------------- */

static int results_add(struct gathering *g, const char *table, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    int rc = sqlite3_prepare_v2(g->conn, results_sql, -1, &s, NULL);

    if (rc == SQLITE_OK)
        rc = sqlite3_bind_text(s, 1, table, -1, SQLITE_STATIC);
    while (rc == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW)
        (void)buf_printf(&g->results, "%s%s", buf_len(&g->results) > 1 ? "," : "",
                         text_or((const char *)sqlite3_column_text(s, 0), "[]"));
    const int ended = sqlite3_finalize(s);
    if (rc == SQLITE_OK)
        rc = ended;
    return rc ? failed(g, rc, why) : g->results.failed;
}

/* A table that SQLite refuses, such as one with an unknown collation, must not keep the others from their
 * statistics. */
static int table_analyze(struct gathering *g, const char *table, struct err_text *why)
{
    char *sql = sqlite3_mprintf("DELETE FROM sqlite_stat1; ANALYZE main.\"%w\"", table);
    const int rc = sql ? db_exec(g->conn, sql, why) : ERR_NOMEM;

    sqlite3_free(sql);
    if (rc == ERR_SQL && !db_exec_context()->machine_rc && !sqlite3_get_autocommit(g->conn))
        return 0;
    return rc ? rc : results_add(g, table, why);
}

static void statement_add(struct buf *payload, const char *sql, const struct buf *results)
{
    wire_cmd_statement(payload, slice_str(sql));
    wire_cmd_param(payload, &(struct wire_param){.type = WIRE_TEXT, .bytes = buf_slice(results)});
}

/* `ANALYZE sqlite_schema` creates sqlite_stat1, and makes the connection read it. */
static int payload_build(struct gathering *g, struct buf *payload)
{
    TRY(buf_append_byte(&g->results, ']'));
    wire_cmd_begin(payload, WIRE_CMD_EXECUTE, WIRE_CMD_MAINTENANCE | WIRE_CMD_TRANSACTION,
                   slice_of(NULL, 0));
    wire_cmd_statement(payload, slice_str(g->order->renews_all ? DB_MAINTENANCE_OPTIMIZE
                                                               : "ANALYZE sqlite_schema"));
    statement_add(payload, delete_sql, &g->results);
    statement_add(payload, insert_sql, &g->results);
    wire_cmd_statement(payload, slice_str("ANALYZE sqlite_schema"));
    return wire_cmd_finish(payload);
}

static int gather(struct db *d, struct gathering *g, struct buf *payload, struct err_text *why)
{
    TRY(db_past_draft_open(&g->file, d, &g->conn, why));
    TRY(db_exec(g->conn, "ANALYZE sqlite_schema", why));
    TRY(tables_choose(g, why));
    if (!g->is_needed && !g->order->renews_all)
        return 0;
    (void)buf_append_byte(&g->results, '[');
    for (struct slice rest = buf_slice(&g->outdated); rest.len > 0;)
        TRY(table_analyze(g, (const char *)text_cut(&rest, '\0').data, why));
    if (buf_len(&g->results) == 1 && !g->order->renews_all)
        return 0;
    return payload_build(g, payload);
}

int db_statistics_gather(struct db *d, const struct db_statistics_order *order, struct buf *payload,
                         struct err_text *why)
{
    struct gathering *g = mem_zalloc(sizeof(*g));

    if (!g)
        return ERR_NOMEM;
    g->order = order;
    buf_init(&g->outdated, LIMIT_ENTRY_BYTES);
    buf_init(&g->results, LIMIT_ENTRY_BYTES / 4);
    db_context_query(env_wall_ns(d->env));
    db_work_begin(d->env, (struct db_limit){.canceled = order->canceled});
    int rc = gather(d, g, payload, why);
    if (db_exec_context()->machine_rc)
        rc = db_exec_context()->machine_rc;
    (void)db_work_end();
    db_past_draft_close(&g->file, g->conn);
    db_context_idle();
    buf_fini(&g->outdated);
    buf_fini(&g->results);
    mem_free(g);
    return rc;
}
