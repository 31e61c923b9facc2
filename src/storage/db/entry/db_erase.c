/* db_erase.c — removes deleted content from a database file. First from the tables in which SQLite
 * keeps it: full-text indexes until their segments are merged, the unused cells of R-tree nodes, and
 * the samples of ANALYZE. Then from the unused bytes of the file (db_erase_pages.c). */
#include "db_erase_int.h"

#include <rq/util/text.h>

struct eraser {
    sqlite3 *conn;
    struct err_text *why;
};

static int failed(const struct eraser *x, const char *table, int sqlite_rc)
{
    const int rc = db_machine_code(sqlite_rc);

    return err_set(x->why, rc == ERR_SQL || rc == ERR_CANCELED ? ERR_INVALID : rc,
                   "the table %.100s: %.150s", table, sqlite3_errmsg(x->conn));
}

/* The SQL function rq_node_erase(node, coordinates) returns the R-tree node with zeros after its
 * last cell. A node is | depth u16 | count u16 | cells |, and a cell has an id of 8 bytes and
 * coordinates of 4. */
static void node_erase(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    const uint8_t *node = sqlite3_value_blob(argv[0]);
    const int len = sqlite3_value_bytes(argv[0]), coordinates = sqlite3_value_int(argv[1]);
    const int64_t used =
        node && len >= 4 ? 4 + get_be16(node + 2) * (8 + 4 * (int64_t)coordinates) : len;

    ASSERT(argc == 2);
    if (!node || coordinates < 2 || used >= len) {
        sqlite3_result_value(c, argv[0]);
        return;
    }
    uint8_t *copy = sqlite3_malloc(len);
    if (!copy) {
        sqlite3_result_error_nomem(c);
        return;
    }
    memcpy(copy, node, (size_t)used);
    memset(copy + used, 0, (size_t)(len - used));
    sqlite3_result_blob(c, copy, len, sqlite3_free);
}

/* 'optimize' skips an index of FTS3 or FTS4 that has one segment, although that can contain deleted
 * words. So the segment is listed twice, and merged with itself. Each index has 1024 levels. */
#define FTS3_OPTIMIZE_SQL                                                                          \
    "INSERT INTO \"%w_segdir\" SELECT level, idx + 1, start_block, leaves_end_block, end_block,"   \
    " root FROM \"%w_segdir\" GROUP BY level / 1024 HAVING count(*) = 1;"                          \
    "INSERT INTO \"%w\"(\"%w\") VALUES('optimize')"

/* FTS5 accepts each prefix of the name of an option. */
static bool has_content_option(struct sql_tokens t)
{
    for (struct sql_token word = sql_tokens_next(&t); word.kind != SQL_TOKEN_END;
         word = sql_tokens_next(&t))
        if (text_is_one_of(word.text, "c co con cont conte conten content") &&
            sql_tokens_take(&t, "="))
            return true;
    return false;
}

/* With 'secure-delete', FTS5 removes a word from its segment at once, which sets the version to 5.
 * But the key of a page can keep the word, and 'optimize' skips a single segment. Only a table that
 * stores its own content can be rebuilt. */
static bool fts5_needs_rebuild(const struct eraser *x, const char *name,
                               struct sql_tokens arguments)
{
    struct db_authorizer none = {.conn = x->conn};
    int needed = 0;

    if (has_content_option(arguments))
        return false;
    char *sql = sqlite3_mprintf("SELECT v = 5 FROM \"%w_config\" WHERE k = 'version'", name);
    const int rc = sql ? db_query_integer(&none, sql, &needed) : ERR_NOMEM;
    sqlite3_free(sql);
    return rc == 0 && needed;
}

static int table_erase(const struct eraser *x, const char *name, const char *create)
{
    struct sql_tokens t;
    const struct slice module = db_module_take(&t, create).text;
    char *sql;

    if (text_is_one_of(module, "fts3 fts4"))
        sql = sqlite3_mprintf(FTS3_OPTIMIZE_SQL, name, name, name, name);
    else if (text_is_one_of(module, "fts5"))
        sql = sqlite3_mprintf("INSERT INTO \"%w\"(\"%w\") VALUES(%Q)", name, name,
                              fts5_needs_rebuild(x, name, t) ? "rebuild" : "optimize");
    else if (text_is_one_of(module, "rtree rtree_i32")) /* auxiliary columns cancel out below */
        sql = sqlite3_mprintf("UPDATE \"%w_node\" SET data = rq_node_erase(data, 1 +"
                              " (SELECT count(*) FROM pragma_table_info('%q')) -"
                              " (SELECT count(*) FROM pragma_table_info('%q_rowid')))",
                              name, name, name);
    else if (text_is_one_of(module, "geopoly"))
        sql = sqlite3_mprintf("UPDATE \"%w_node\" SET data = rq_node_erase(data, 4)", name);
    else if (text_is_one_of(slice_str(name), "sqlite_stat2 sqlite_stat3 sqlite_stat4"))
        sql = sqlite3_mprintf("DELETE FROM \"%w\"", name);
    else
        return 0;
    const int rc = sql ? sqlite3_exec(x->conn, sql, NULL, NULL, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc == SQLITE_OK ? 0 : failed(x, name, rc);
}

/* Calls table_erase for each object of the schema, and appends the u32 root page of each b-tree to
 * roots, for db_erase_pages. */
static int tables_erase(struct eraser *x, struct buf *roots)
{
    sqlite3_stmt *s = NULL;
    int rc = 0;

    (void)sqlite3_db_config(x->conn, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, NULL);
    int step = sqlite3_create_function(x->conn, "rq_node_erase", 2, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                       NULL, node_erase, NULL, NULL);
    /* With writable_schema, SQLite skips the definitions that it cannot parse. */
    if (step == SQLITE_OK)
        step = sqlite3_exec(
            x->conn, "PRAGMA writable_schema=ON;PRAGMA journal_mode=OFF;PRAGMA synchronous=OFF",
            NULL, NULL, NULL);
    if (step == SQLITE_OK)
        step = sqlite3_prepare_v2(x->conn, "SELECT rootpage, name, sql FROM sqlite_schema", -1, &s,
                                  NULL);
    db_append_u32(roots, 1); /* sqlite_schema has no row for itself */
    while (s && rc == 0) {
        step = sqlite3_step(s);
        if (step != SQLITE_ROW)
            break;
        db_append_u32(roots, (uint32_t)sqlite3_column_int64(s, 0));
        rc = table_erase(x, text_or((const char *)sqlite3_column_text(s, 1), ""),
                         (const char *)sqlite3_column_text(s, 2));
    }
    if (rc == 0 && step != SQLITE_DONE)
        rc = failed(x, "sqlite_schema", step);
    (void)sqlite3_finalize(s);
    return rc ? rc : db_exec_context()->machine_rc;
}

int db_erase_deleted(struct env *e, const struct db_erase *config, uint64_t *bytes,
                     struct err_text *why)
{
    struct err_text reason = {""};
    struct eraser x = {.why = &reason};
    struct db_import_file *file = NULL;
    struct buf roots;

    buf_init(&roots, LIMIT_ENTRY_BYTES);
    db_import_work_begin(e, config->limits, *bytes);
    int rc = db_import_open(e, config->path, &file, &reason);
    x.conn = file ? file->conn : NULL;
    if (x.conn && (rc == 0 || rc == ERR_SQL)) { /* ERR_SQL: its schema cannot be parsed */
        reason.text[0] = '\0';
        rc = tables_erase(&x, &roots);
    }
    db_import_close(file);
    rc = db_import_work_end(rc, &reason);
    rc = rc ? rc : db_erase_pages(e, config, &roots, bytes, &reason);
    buf_fini(&roots);
    if (rc == 0)
        return 0;
    return err_set(why, rc,
                   "deleted content cannot be removed from the fork: %.280s; for a copy with that "
                   "content, create the database from /db/backup of the source",
                   text_or(reason.text, err_text_of(rc)));
}
