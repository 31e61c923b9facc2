/* db_index_check.c — verifies that a program has computed the entries of an index as this SQLite
 * does. PRAGMA integrity_check would read whole tables for each commit, so only changed rows are
 * looked up. Called by db_page_commit.c. Each computed index has two queries:
 *
 *   keys:    SELECT condition, key, …, rowid FROM t NOT INDEXED [WHERE rowid=?]
 *   lookup:  SELECT 1 FROM t INDEXED BY i WHERE (condition) AND key IS ? AND … AND rowid IS ?
 *
 * A page does not name its table, so a changed rowid is tried in each table. An index whose queries
 * cannot be prepared needs a function of the program; then no other client changes it. */
#include "db_int.h"

#include <rq/util/endian.h>

/* writer.checks.indexes has these strings for each index, each with its NUL. */
enum { NAME, ROOT_PAGE, ROWID /* its name; empty: none */, KEYS, LOOKUP, FIELD_COUNT };

static const char indexes_sql[] =
    "SELECT name, rootpage, (SELECT column1 FROM (VALUES('rowid'),('oid'),('_rowid_'))"
    " WHERE column1 NOT IN (SELECT lower(name) FROM pragma_table_xinfo(s.tbl_name))"
    " AND -1 IN (SELECT cid FROM pragma_index_xinfo(s.name))), tbl_name, sql,"
    " (SELECT name FROM pragma_index_list(s.tbl_name) WHERE origin='pk')"
    " FROM sqlite_schema s WHERE type='index' AND name IN (" DB_COMPUTED_INDEXES_SQL ")";
enum { COLUMN_TABLE = 3, COLUMN_SQL, COLUMN_PRIMARY_KEY };

static const char *text_of(sqlite3_stmt *s, int column)
{
    const char *text = (const char *)sqlite3_column_text(s, column);

    return text ? text : "";
}

/* ---- the queries ----------------------------------------------------------------------------- */

static bool is_expression(sqlite3_stmt *index, struct slice term)
{
    char *sql = sqlite3_mprintf("SELECT (%.*s) FROM \"%w\"", (int)term.len, term.data,
                                text_of(index, COLUMN_TABLE));
    sqlite3_stmt *s = NULL;
    const bool valid =
        sql && sqlite3_prepare_v2(sqlite3_db_handle(index), sql, -1, &s, NULL) == SQLITE_OK;

    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    return valid;
}

/* Takes the next term of CREATE INDEX, and returns it without its order. ASC and DESC can also be
 * names of columns. */
static struct slice term_take(sqlite3_stmt *index, struct sql_tokens *t)
{
    struct slice term = sql_tokens_until(t, ",");
    const struct sql_token last = sql_last_token(term);

    (void)sql_tokens_next(t);
    if (text_is_one_of(last.text, "asc desc") && !is_expression(index, term))
        term.len -= last.text.len;
    return term;
}

static void key_put(sqlite3_str *out, sqlite3_stmt *column, struct slice term, const char *rowid)
{
    const int cid = sqlite3_column_int(column, 0);

    if (cid == -2)
        sqlite3_str_appendf(out, "(%.*s)", (int)term.len, (const char *)term.data);
    else if (cid == -1)
        sqlite3_str_appendall(out, rowid);
    else
        sqlite3_str_appendf(out, "\"%w\"", text_of(column, 1));
}

static void field_put(struct buf *out, const char *text)
{
    (void)buf_append(out, text ? text : "", (text ? strlen(text) : 0) + 1);
}

static void index_put(sqlite3_stmt *index, sqlite3_stmt *columns, struct buf *out)
{
    sqlite3_str *keys = sqlite3_str_new(NULL), *lookup = sqlite3_str_new(NULL);
    struct sql_tokens terms;

    sql_tokens_init(&terms, slice_str(text_of(index, COLUMN_SQL)));
    while (!sql_tokens_take(&terms, "(") && sql_tokens_next(&terms).kind != SQL_TOKEN_END)
        ;
    struct sql_tokens end = terms;
    (void)sql_tokens_until(&end, NULL);
    const struct slice condition =
        sql_tokens_take(&end, ") WHERE") ? sql_tokens_until(&end, NULL) : slice_str("1");
    sqlite3_str_appendf(keys, "SELECT NOT NOT (%.*s)", (int)condition.len, condition.data);
    sqlite3_str_appendf(lookup, "SELECT 1 FROM \"%w\" INDEXED BY \"%w\" WHERE (%.*s)",
                        text_of(index, COLUMN_TABLE), text_of(index, NAME), (int)condition.len,
                        condition.data);
    (void)sqlite3_bind_value(columns, 1, sqlite3_column_value(index, NAME));
    while (sqlite3_step(columns) == SQLITE_ROW) {
        const struct slice term = term_take(index, &terms);
        sqlite3_str_appendall(keys, ",");
        key_put(keys, columns, term, text_of(index, ROWID));
        sqlite3_str_appendall(lookup, " AND ");
        key_put(lookup, columns, term, text_of(index, ROWID));
        sqlite3_str_appendf(lookup, " COLLATE \"%w\" IS ?", text_of(columns, 2));
    }
    (void)sqlite3_reset(columns);
    sqlite3_str_appendf(keys, " FROM \"%w\" ", text_of(index, COLUMN_TABLE));
    /* WITHOUT ROWID, SQLite would take the keys from a covering index despite NOT INDEXED. */
    sqlite3_str_appendf(keys, text_of(index, ROWID)[0] ? "NOT INDEXED" : "INDEXED BY \"%w\"",
                        text_of(index, COLUMN_PRIMARY_KEY));
    for (int i = NAME; i <= ROWID; i++)
        field_put(out, text_of(index, i));
    field_put(out, sqlite3_str_value(keys));
    field_put(out, sqlite3_str_value(lookup));
    sqlite3_free(sqlite3_str_finish(keys));
    sqlite3_free(sqlite3_str_finish(lookup));
}

int db_index_check_prepare(struct db *d)
{
    struct db_writer *writer = &d->writer;
    const enum db_authorizer_mode mode = writer->authorizer.mode;
    sqlite3_stmt *index = NULL, *columns = NULL;

    buf_reset(&writer->checks.indexes, 0);
    db_context_statement();
    writer->authorizer.mode = DB_AUTHORIZER_OFF;
    if (sqlite3_prepare_v2(writer->conn, indexes_sql, -1, &index, NULL) == SQLITE_OK &&
        sqlite3_prepare_v2(writer->conn, "SELECT cid, name, coll FROM pragma_index_xinfo(?)", -1,
                           &columns, NULL) == SQLITE_OK)
        while (sqlite3_step(index) == SQLITE_ROW)
            index_put(index, columns, &writer->checks.indexes);
    (void)sqlite3_finalize(index);
    (void)sqlite3_finalize(columns);
    writer->authorizer.mode = mode;
    return db_exec_context()->machine_rc ? db_exec_context()->machine_rc
                                         : writer->checks.indexes.failed;
}

/* ---- the check ------------------------------------------------------------------------------- */

/* SQLite does not evaluate the condition again for the entries of a partial index, so the lookup
 * also finds an entry that should not exist. */
static bool rows_agree(sqlite3_stmt *keys, sqlite3_stmt *lookup)
{
    bool agree = true;

    while (agree && sqlite3_step(keys) == SQLITE_ROW) {
        for (int i = 1; i < sqlite3_column_count(keys); i++)
            (void)sqlite3_bind_value(lookup, i, sqlite3_column_value(keys, i));
        agree = sqlite3_step(lookup) != (sqlite3_column_int(keys, 0) ? SQLITE_DONE : SQLITE_ROW);
        (void)sqlite3_reset(lookup);
    }
    (void)sqlite3_reset(keys);
    return agree;
}

static bool index_agrees(struct db *d, const char *const field[FIELD_COUNT], bool all,
                         struct slice rowids)
{
    char *sql = sqlite3_mprintf(all ? "%s" : "%s WHERE %s=?", field[KEYS], field[ROWID]);
    sqlite3_stmt *keys = NULL, *lookup = NULL;
    bool agrees = true;

    if (sql && sqlite3_prepare_v2(d->writer.conn, sql, -1, &keys, NULL) == SQLITE_OK &&
        sqlite3_prepare_v2(d->writer.conn, field[LOOKUP], -1, &lookup, NULL) == SQLITE_OK) {
        agrees = !all || rows_agree(keys, lookup);
        for (size_t at = 0; !all && agrees && at < rowids.len && !d->writer.limit_rc; at += 8) {
            (void)sqlite3_bind_int64(keys, 1, (sqlite3_int64)get_u64(rowids.data + at));
            agrees = rows_agree(keys, lookup);
        }
    }
    (void)sqlite3_finalize(keys);
    (void)sqlite3_finalize(lookup);
    sqlite3_free(sql);
    return agrees;
}

static bool has_page(const struct db *d, const char *digits)
{
    const struct db_files *f = &d->files;
    uint32_t number = 0;

    for (; *digits; digits++)
        number = number * 10 + (uint32_t)(*digits - '0');
    for (uint64_t at = d->writer.held.at[DB_SET_MAIN].frames; at < db_wal_tip(f).frames; at++)
        if (db_wal_page_of(f, (uint32_t)(at - f->wal.dropped) + 1) == number)
            return true;
    return false;
}

int db_index_check(struct db *d, struct err_text *why)
{
    const struct db_page_parts *parts = &d->writer.parts;
    const struct slice rowids = buf_slice(&parts->rowids);
    const struct slice list = buf_slice(&d->writer.checks.indexes);
    const char *field[FIELD_COUNT];
    bool agrees = true;

    db_context_statement();
    for (size_t at = 0; agrees && at < list.len;) {
        for (int i = 0; i < FIELD_COUNT; at += strlen(field[i++]) + 1)
            field[i] = (const char *)list.data + at;
        /* The index may be new, or its changed rows are not known. */
        const bool all = parts->rowids.failed || ((parts->changes_schema || !field[ROWID][0]) &&
                                                  has_page(d, field[ROOT_PAGE]));
        if (all || (field[ROWID][0] && rowids.len > 0))
            agrees = index_agrees(d, field, all, rowids);
    }
    int rc = db_exec_context()->machine_rc ? db_exec_context()->machine_rc : d->writer.limit_rc;
    return rc || agrees
               ? rc
               : err_set(why, ERR_SQL,
                         "SQLite %s of the leader computes other entries for the index %.100s; "
                         "change its expression, or use the same version and functions",
                         sqlite3_libversion(), field[NAME]);
}
