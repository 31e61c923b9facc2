/* db_changes.c — processes the rows that SQLite reports as changed: hashes them for the digest that
 * nodes compare, and records them for db_rows.c.
 *
 * Result codes and row counts do not show which rows a statement changed. A statement without ORDER
 * BY changes the rows that its query plan finds first. SQLite's pre-update hook reports each
 * changed row:
 *
 *   table, operation, rowid
 *   new values             if the statement reads other rows or has triggers; otherwise they follow
 *                          from the entry and the old row. Also while nodes have different versions
 *                          of SQLite
 *   old and new values     of an updated or deleted row without rowid, because they contain the
 *                          primary key
 *
 * The hook also reports rows that triggers, foreign key actions and REPLACE change, and the tables
 * in which virtual tables store their data. It does not report two cases:
 *
 *   CREATE TABLE … AS SELECT   the new table is read again (db_changes_created)
 *   DELETE FROM t              without a hook SQLite frees all pages of the table at once. All rows
 *                              are deleted on every node, so the hook is suspended (db_run.c)
 *
 * ALTER TABLE, ANALYZE and VACUUM are not reported either: what they write follows from the content
 * of the database.
 *
 * The hashes of an entry are added, so their order does not matter: versions of SQLite can visit
 * rows in another order.
 *
 * Source: https://sqlite.org/c3ref/preupdate_blobwrite.html */
#include "db_int.h"
#include <rq/util/crc.h>

/* ---- which rows, for db_rows.c --------------------------------------------------------------- */

void db_rows_begin(struct db *d)
{
    struct db_rows *r = &d->rows;

    r->on = true;
    r->incomplete = false;
    r->count = 0;
    r->changes = 0;
    r->total_before = sqlite3_total_changes64(d->writer);
    buf_reset(&r->names, DB_ROWS_NAMES_BYTES);
}

#if RQ_SQLITE_HAS_PREUPDATE

/* Returns the offset of the table's name in r->names. */
static uint32_t table_of(struct db_rows *r, const char *table)
{
    size_t len = strlen(table) + 1, end = buf_len(&r->names);
    size_t at = 0;

    while (at < end && strcmp((const char *)buf_slice(&r->names).data + at, table) != 0)
        at += strlen((const char *)buf_slice(&r->names).data + at) + 1;
    if (at == end && buf_append(&r->names, table, len))
        r->incomplete = true;
    return (uint32_t)at;
}

static void note(struct db_rows *r, uint32_t table, int64_t rowid)
{
    if (r->count > 0 && r->at[r->count - 1].rowid == rowid && r->at[r->count - 1].table == table)
        return;
    if (r->count == r->cap) {
        uint32_t cap = r->cap ? r->cap * 2 : DB_ROWS_MAX / 1024;
        struct db_row_at *grown =
            cap <= DB_ROWS_MAX ? mem_realloc(r->at, cap * sizeof(*grown)) : NULL;
        if (!grown) {
            r->incomplete = true;
            return;
        }
        r->at = grown;
        r->cap = cap;
    }
    r->at[r->count++] = (struct db_row_at){.table = table, .rowid = rowid};
}

static void rows_note(struct db_rows *r, const char *table, int64_t old_rowid, int64_t new_rowid)
{
    if (!r->on || r->incomplete)
        return;
    uint32_t at = table_of(r, table);
    r->changes++;
    note(r, at, old_rowid);
    note(r, at, new_rowid);
}

/* ---- hashes ---------------------------------------------------------------------------------- */

static uint64_t hash_value(uint64_t h, sqlite3_value *v)
{
    uint64_t bits = 0;
    int type = sqlite3_value_type(v);
    double real;

    switch (type) {
    case SQLITE_INTEGER:
        bits = (uint64_t)sqlite3_value_int64(v);
        break;
    case SQLITE_FLOAT:
        real = sqlite3_value_double(v);
        memcpy(&bits, &real, sizeof(bits));
        break;
    case SQLITE_TEXT:
    case SQLITE_BLOB: {
        const void *bytes = sqlite3_value_blob(v);
        size_t len = (size_t)sqlite3_value_bytes(v);
        bits = (uint64_t)len << 32 | crc32c(0, bytes, len);
        break;
    }
    default:
        break;
    }
    return (h + (uint64_t)type) * 0x9E3779B97F4A7C15ULL + bits; /* on_change mixes the bits */
}

static void on_change(void *ctx, sqlite3 *conn, int op, const char *schema, const char *table,
                      sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db *d = ctx;
    struct db_changes *r = &d->changes;
    bool keyed = old_rowid == 0 && new_rowid == 0; /* WITHOUT ROWID, or the row with rowid 0 */
    sqlite3_value *v;

    if (strcmp(schema, "main") != 0)
        return;
    rows_note(&d->rows, table, old_rowid, new_rowid);
    /* Different versions of FTS and R-Tree can store the same content differently. */
    if (!r->counted || (r->skip_shadows && db_table_has_shadow_suffix(table)))
        return;
    uint64_t h = (uint64_t)old_rowid * 31 + (uint64_t)new_rowid;
    bool values = op == SQLITE_INSERT ? r->values : keyed || (r->values && op == SQLITE_UPDATE);
    int count = values ? sqlite3_preupdate_count(conn) : 0;
    for (int i = 0; i < count; i++) {
        if (keyed && op != SQLITE_INSERT && sqlite3_preupdate_old(conn, i, &v) == SQLITE_OK)
            h = hash_value(h, v);
        if (op != SQLITE_DELETE && sqlite3_preupdate_new(conn, i, &v) == SQLITE_OK)
            h = hash_value(h, v);
    }
    r->sum += prng_mix((uint64_t)op << 32 | crc32c(0, table, strlen(table)), h);
}

/* Hashes first: reading a value as text can change its encoding. */
static void on_change_captured(void *ctx, sqlite3 *conn, int op, const char *schema,
                               const char *table, sqlite3_int64 old_rowid, sqlite3_int64 new_rowid)
{
    struct db *d = ctx;

    on_change(ctx, conn, op, schema, table, old_rowid, new_rowid);
    if (strcmp(schema, "main") == 0)
        db_capture_row(d->capture, op, table, old_rowid, new_rowid);
}

void db_changes_install(struct db *d)
{
    db_changes_resume(d->writer, d);
    if (d->capture)
        db_capture_install(d->capture);
}

struct db *db_changes_suspend(sqlite3 *conn)
{
    return sqlite3_preupdate_hook(conn, NULL, NULL);
}

void db_changes_resume(sqlite3 *conn, struct db *d)
{
    if (d)
        (void)sqlite3_preupdate_hook(conn, d->capture ? on_change_captured : on_change, d);
}

/* Returns the first column of the first row, or 0 if there is no row. *name, if not NULL: the
 * second column; the caller frees it with sqlite3_free. */
static int64_t schema_row(sqlite3 *conn, int64_t after, char **name)
{
    static const char sql[] =
        "SELECT rowid, name FROM sqlite_schema WHERE rowid>?1 ORDER BY rowid DESC";
    sqlite3_stmt *s = NULL;
    int64_t rowid = 0;

    if (sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK &&
        sqlite3_bind_int64(s, 1, after) == SQLITE_OK && sqlite3_step(s) == SQLITE_ROW) {
        rowid = sqlite3_column_int64(s, 0);
        if (name)
            *name = sqlite3_mprintf("%s", sqlite3_column_text(s, 1));
    }
    (void)sqlite3_finalize(s);
    return rowid;
}

void db_changes_creating(sqlite3 *conn, struct db_changes *r)
{
    r->schema_rows = schema_row(conn, 0, NULL);
}

void db_changes_created(sqlite3 *conn, struct db_changes *r)
{
    char *name = NULL;
    sqlite3_stmt *s = NULL;

    if (!r->counted || !schema_row(conn, r->schema_rows, &name) || !name)
        return; /* IF NOT EXISTS, and the table existed */
    char *sql = sqlite3_mprintf("SELECT rowid,* FROM main.\"%w\"", name);
    if (sql && sqlite3_prepare_v2(conn, sql, -1, &s, NULL) == SQLITE_OK) {
        while (sqlite3_step(s) == SQLITE_ROW) {
            uint64_t h = 0;
            for (int i = 0; i < sqlite3_column_count(s); i++)
                h = hash_value(h, sqlite3_column_value(s, i));
            r->sum += prng_mix(0, h);
        }
    }
    (void)sqlite3_finalize(s);
    sqlite3_free(sql);
    sqlite3_free(name);
}

#else /* SQLite was compiled without the hook: the digest does not include rows */

void db_changes_install(struct db *d)
{
    (void)d;
}

struct db *db_changes_suspend(sqlite3 *conn)
{
    (void)conn;
    return NULL;
}

void db_changes_resume(sqlite3 *conn, struct db *d)
{
    (void)conn;
    (void)d;
}

void db_changes_creating(sqlite3 *conn, struct db_changes *r)
{
    (void)conn;
    (void)r;
}

void db_changes_created(sqlite3 *conn, struct db_changes *r)
{
    (void)conn;
    (void)r;
}

#endif

/* Returns the token after `name` or `schema.name`. */
static struct sql_token behind_name(struct sql_tokens *t)
{
    (void)sql_tokens_next(t);
    struct sql_token next = sql_tokens_next(t);

    if (!sql_token_is(next, "."))
        return next;
    (void)sql_tokens_next(t);
    return sql_tokens_next(t);
}

static bool is_end(struct sql_token t)
{
    return t.kind == SQL_TOKEN_END || t.kind == SQL_TOKEN_SEMICOLON || t.kind == SQL_TOKEN_ILLEGAL;
}

static bool creates_from_select(struct sql_tokens t)
{
    if (!sql_token_is(sql_tokens_next(&t), "TABLE"))
        return false;
    struct sql_tokens name = t;
    if (sql_token_is(sql_tokens_next(&t), "IF")) {
        (void)sql_tokens_next(&t); /* NOT */
        (void)sql_tokens_next(&t); /* EXISTS */
        name = t;
    }
    return sql_token_is(behind_name(&name), "AS");
}

enum db_change_kind db_change_kind(struct slice sql)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    struct sql_token t = sql_tokens_first(&tokens);
    if (sql_token_is(t, "CREATE"))
        return creates_from_select(tokens) ? DB_CHANGE_CREATED : DB_CHANGE_GIVEN;
    if (sql_token_is(t, "DELETE")) {
        (void)sql_tokens_next(&tokens); /* FROM */
        return is_end(behind_name(&tokens)) ? DB_CHANGE_ALL : DB_CHANGE_GIVEN;
    }
    while (!is_end(t)) {
        if (sql_token_is(t, "SELECT") || sql_token_is(t, "FROM"))
            return DB_CHANGE_SELECTED;
        t = sql_tokens_next(&tokens);
    }
    return DB_CHANGE_GIVEN;
}

bool db_library_reports_rows(void)
{
    return RQ_SQLITE_HAS_PREUPDATE;
}
