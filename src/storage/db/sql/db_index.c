/* db_index.c — finds out if this connection computes and orders the entries of an index as their
 * writer did. Unlike PRAGMA integrity_check, it can check one index and single rows. Each index has
 * two queries:
 *
 *   keys:    SELECT condition, key, …, rowid FROM t NOT INDEXED [WHERE rowid=?]
 *   lookup:  SELECT 1 FROM t INDEXED BY i WHERE (condition) AND key IS ? AND … AND rowid IS ?
 *
 * An index whose queries cannot be prepared needs a function of a program; then no other client
 * changes it. A list has the strings of struct db_index for each index, each with its NUL. */
#include "db_int.h"

/* The primary key of a table without rowid has no row of its own in sqlite_schema. */
static const char indexes_sql[] =
    "SELECT i.name, coalesce(s.rootpage, t.rootpage),"
    " (SELECT column1 FROM (VALUES('rowid'),('oid'),('_rowid_'))"
    " WHERE column1 NOT IN (SELECT lower(name) FROM pragma_table_xinfo(t.name))"
    " AND -1 IN (SELECT cid FROM pragma_index_xinfo(i.name))), t.name, s.sql,"
    " (SELECT name FROM pragma_index_list(t.name) WHERE origin='pk')"
    " FROM sqlite_schema t, pragma_index_list(t.name) i"
    " LEFT JOIN sqlite_schema s ON s.type='index' AND s.name=i.name"
    " WHERE t.type='table' AND t.name=coalesce(%Q, t.name) COLLATE NOCASE AND i.name IN (%s)";
enum { NAME, ROOT_PAGE, ROWID, COLUMN_TABLE, COLUMN_SQL, COLUMN_PRIMARY_KEY };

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

/* Appends the SQL for one key of an index. term: its text in CREATE INDEX, used for an
 * expression. */
static void key_put(sqlite3_str *out, sqlite3_stmt *column, struct slice term, const char *rowid)
{
    enum { CID_EXPRESSION = -2, CID_ROWID = -1 }; /* of PRAGMA index_xinfo */
    const int cid = sqlite3_column_int(column, 0);

    if (cid == CID_EXPRESSION)
        sqlite3_str_appendf(out, "(%.*s)", (int)term.len, (const char *)term.data);
    else if (cid == CID_ROWID)
        sqlite3_str_appendall(out, rowid);
    else
        sqlite3_str_appendf(out, "\"%w\"", text_of(column, 1));
}

static void field_put(struct buf *out, const char *text)
{
    if (!text)
        text = "";
    (void)buf_append(out, text, strlen(text) + 1);
}

/* Appends the strings of struct db_index to the list. index: at a row of indexes_sql. columns: the
 * prepared query for the columns of an index. */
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
    /* For a table WITHOUT ROWID, SQLite would take the keys from a covering index despite NOT
     * INDEXED. */
    sqlite3_str_appendf(keys, text_of(index, ROWID)[0] ? "NOT INDEXED" : "INDEXED BY \"%w\"",
                        text_of(index, COLUMN_PRIMARY_KEY));
    for (int i = NAME; i <= ROWID; i++)
        field_put(out, text_of(index, i));
    field_put(out, sqlite3_str_value(keys));
    field_put(out, sqlite3_str_value(lookup));
    sqlite3_free(sqlite3_str_finish(keys));
    sqlite3_free(sqlite3_str_finish(lookup));
}

int db_index_list(sqlite3 *conn, const char *names_sql, const char *table, struct buf *list)
{
    char *sql = sqlite3_mprintf(indexes_sql, table, names_sql);
    sqlite3_stmt *index = NULL, *columns = NULL;

    if (!sql)
        return ERR_NOMEM;
    if (sqlite3_prepare_v2(conn, sql, -1, &index, NULL) == SQLITE_OK &&
        sqlite3_prepare_v2(conn, "SELECT cid, name, coll FROM pragma_index_xinfo(?)", -1, &columns,
                           NULL) == SQLITE_OK)
        while (sqlite3_step(index) == SQLITE_ROW)
            index_put(index, columns, list);
    (void)sqlite3_finalize(index);
    (void)sqlite3_finalize(columns);
    sqlite3_free(sql);
    return db_exec_context()->machine_rc ? db_exec_context()->machine_rc : list->failed;
}

bool db_index_next(struct slice *list, struct db_index *out)
{
    const char **const fields[] = {&out->name, &out->root_page, &out->rowid, &out->keys_sql,
                                   &out->lookup_sql};

    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        if (list->len == 0)
            return false;
        *fields[i] = (const char *)text_cut(list, '\0').data;
    }
    return true;
}

/* ---- the check ------------------------------------------------------------------------------- */

enum verdict { AGREES, DIFFERS, INTERRUPTED };

/* SQLite does not evaluate the condition again for the entries of a partial index, so the lookup
 * also finds an entry that should not exist. steps_max: of one lookup; 0: no limit. */
static enum verdict rows_compare(sqlite3_stmt *keys, sqlite3_stmt *lookup, int steps_max)
{
    enum verdict verdict = AGREES;

    while (verdict == AGREES && sqlite3_step(keys) == SQLITE_ROW) {
        for (int i = 1; i < sqlite3_column_count(keys); i++)
            (void)sqlite3_bind_value(lookup, i, sqlite3_column_value(keys, i));
        const bool needs_entry = sqlite3_column_int(keys, 0) != 0;
        const int step = sqlite3_step(lookup);
        if ((needs_entry && step == SQLITE_DONE) || (!needs_entry && step == SQLITE_ROW))
            verdict = DIFFERS;
        else if (steps_max && sqlite3_stmt_status(lookup, SQLITE_STMTSTATUS_VM_STEP, 1) > steps_max)
            verdict = INTERRUPTED;
        if (sqlite3_reset(lookup) == SQLITE_INTERRUPT)
            verdict = INTERRUPTED;
    }
    return sqlite3_reset(keys) == SQLITE_INTERRUPT ? INTERRUPTED : verdict;
}

static bool index_agrees(sqlite3 *conn, const struct db_index *index, const struct slice *rowids,
                         int steps_max)
{
    char *sql = sqlite3_mprintf(rowids ? "%s WHERE %s=?" : "%s", index->keys_sql, index->rowid);
    sqlite3_stmt *keys = NULL, *lookup = NULL;
    enum verdict verdict = AGREES;

    ASSERT(!rowids || index->rowid[0]);
    if (sql && sqlite3_prepare_v2(conn, sql, -1, &keys, NULL) == SQLITE_OK &&
        sqlite3_prepare_v2(conn, index->lookup_sql, -1, &lookup, NULL) == SQLITE_OK) {
        if (!rowids)
            verdict = rows_compare(keys, lookup, steps_max);
        for (size_t at = 0; rowids && verdict == AGREES && at < rowids->len; at += 8) {
            (void)sqlite3_bind_int64(keys, 1, (sqlite3_int64)get_u64(rowids->data + at));
            verdict = rows_compare(keys, lookup, steps_max);
        }
    }
    (void)sqlite3_finalize(keys);
    (void)sqlite3_finalize(lookup);
    sqlite3_free(sql);
    return verdict != DIFFERS;
}

bool db_index_agrees(sqlite3 *conn, const struct db_index *index, const struct slice *rowids)
{
    return index_agrees(conn, index, rowids, 0);
}

bool db_index_seems_to_agree(sqlite3 *conn, const struct db_index *index)
{
    enum { LOOKUP_STEPS_MAX = 2000 };

    return index_agrees(conn, index, NULL, LOOKUP_STEPS_MAX);
}

int db_index_guard(sqlite3 *conn, const char *names_sql, const char *table, const char *statement,
                   struct err_text *why)
{
    struct db_index index;
    struct buf list;

    buf_init(&list, LIMIT_ENTRY_BYTES);
    int rc = db_index_list(conn, names_sql, table, &list);
    if (rc)
        (void)err_set(why, rc, "%s: %s", statement, err_text_of(rc));
    for (struct slice rest = buf_slice(&list); rc == 0 && db_index_next(&rest, &index);)
        if (!db_index_agrees(conn, &index, NULL))
            rc = err_set(why, ERR_SQL,
                         "%s would rebuild the index %.100s, which was written with another "
                         "collation or function than this node has: do it in the program that "
                         "uses the index, or run REINDEX first if there is no such program",
                         statement, index.name);
    buf_fini(&list);
    return rc;
}
