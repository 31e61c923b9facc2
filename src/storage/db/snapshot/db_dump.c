/* db_dump.c — writes the database as SQL text (reference/loads.md, "SQL text") while it steps through
 * the rows.
 * Called by db_backup.c, on a connection with an open read transaction. The memory is that of
 * SQLite's current row and the caller's buffer.
 *
 *   HEAD ─► OBJECTS ⇄ ROWS ─► OVER
 *
 * The text restores every value, rowid and definition, also into a database that has other tables.
 * The objects come in the order of enum part:
 *   - a virtual table is only its row of sqlite_schema, as in dumps of the sqlite3 program. Its
 *     data is in ordinary tables, so neither side needs its module. It precedes them, so that
 *     change capture recognizes them;
 *   - sqlite_sequence follows the other tables, because their rows change it;
 *   - sqlite_stat1 follows the indexes, and ANALYZE follows its rows: SQLite reads statistics only
 *     with that command, and only those of existing indexes.
 *
 * PRAGMAs are used as statements, because a table of the user can hide a pragma_ table. */
#include "db_dump_check.h"
#include "db_int.h"

enum section { HEAD, OBJECTS, ROWS, OVER };
enum part { PART_VIRTUAL, PART_TABLE, PART_SEQUENCE, PART_OTHER, PART_STATISTICS };
enum { ROW_PIECE_BYTES = 256 };
enum { AT_PART, AT_NAME, AT_TABLE, AT_SQL }; /* the columns of objects_sql */

static const char objects_sql[] =
    "SELECT CASE WHEN type<>'table' THEN 3 WHEN name='sqlite_sequence' THEN 2"
    " WHEN name='sqlite_stat1' THEN 4 WHEN rootpage THEN 1 ELSE 0 END AS part, name, tbl_name, sql"
    " FROM sqlite_schema WHERE sql NOT NULL AND (part<>1 OR name NOT GLOB 'sqlite_*')"
    " ORDER BY part, iif(part=1, name, rowid)";

/* Creates sqlite_stat1 if it does not exist, and makes SQLite read it; does not analyze tables. */
static const char analyze[] = "ANALYZE \"sqlite_master\";\n";

struct db_dump {
    sqlite3 *conn;
    const struct db *db;
    bool is_partial;   /* not all tables are dumped */
    struct buf tables; /* names of the selected ones, each with a NUL */
    enum section section;
    sqlite3_stmt *objects;
    bool unchecked; /* the text has switched off CHECK constraints */
    bool analyzed;  /* the text contains sqlite_stat1 */
    /* Section ROWS: */
    sqlite3_stmt *rows;
    char *insert;       /* text before the values of a row */
    char *insert_rowid; /* the same with the rowid, which is column 0 of rows; NULL: not there */
    int64_t last_rowid; /* SQLite would give the next row this value plus one */
    bool by_table;      /* column 0 is the name of a table */
    int column_count;   /* of those that are written */
    int column;         /* the next one to write; -1: between two rows */
    sqlite3_value **values; /* of the current row, because each sqlite3_column_ call takes time */
    int value_count;
    struct db_dump_check *check;
    struct db_dump_value value;
};

struct db_dump *db_dump_new(sqlite3 *conn, const struct db *db, const struct slice *tables,
                            uint32_t table_count)
{
    struct db_dump *d = mem_zalloc(sizeof(*d));

    ASSERT(!sqlite3_get_autocommit(conn));
    if (!d)
        return NULL;
    *d = (struct db_dump){.conn = conn, .db = db, .is_partial = table_count > 0};
    buf_init(&d->tables, LIMIT_ENTRY_BYTES);
    for (uint32_t i = 0; i < table_count; i++) {
        (void)buf_append_slice(&d->tables, tables[i]);
        (void)buf_append_byte(&d->tables, 0);
    }
    if (!d->tables.failed)
        return d;
    db_dump_free(d);
    return NULL;
}

static void rows_end(struct db_dump *d)
{
    (void)sqlite3_finalize(d->rows);
    sqlite3_free(d->insert);
    sqlite3_free(d->insert_rowid);
    db_dump_check_free(d->check);
    mem_free(d->values);
    d->values = NULL;
    d->check = NULL;
    d->rows = NULL;
    d->insert = d->insert_rowid = NULL;
    d->section = OBJECTS;
}

void db_dump_free(struct db_dump *d)
{
    if (!d)
        return;
    rows_end(d);
    (void)sqlite3_finalize(d->objects);
    buf_fini(&d->tables);
    mem_free(d);
}

/* ---- calls of SQLite ------------------------------------------------------------------------- */

/* Translates the result code rc of SQLite into an error with a text. A failure of memory or disk
 * that the execution context has recorded is the more exact cause. */
static int sqlite_failure(const struct db_dump *d, int rc, struct err_text *why)
{
    int machine = db_exec_context()->machine_rc;

    return err_set(why, db_machine_code(rc), "%s",
                   machine ? db_context_error_text(machine) : sqlite3_errmsg(d->conn));
}

static int unrestorable(const char *table, const char *reason, struct err_text *why)
{
    return err_set(why, ERR_SQL,
                   "table %s cannot be restored from SQL text: %s; make a binary backup, correct "
                   "the table, or select other tables",
                   table, reason);
}

/* format: as for sqlite3_mprintf. */
static int prepare(const struct db_dump *d, sqlite3_stmt **out, struct err_text *why,
                   const char *format, ...)
{
    va_list args;

    va_start(args, format);
    char *sql = sqlite3_vmprintf(format, args);
    va_end(args);
    int rc = sql ? sqlite3_prepare_v2(d->conn, sql, -1, out, NULL) : SQLITE_NOMEM;
    sqlite3_free(sql);
    return rc == SQLITE_OK ? 0 : sqlite_failure(d, rc, why);
}

/* format: as for sqlite3_mprintf. db_dump_step notices a lack of memory. */
static void put(struct buf *out, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    char *text = sqlite3_vmprintf(format, args);
    va_end(args);
    (void)buf_append_str(out, text ? text : "");
    sqlite3_free(text);
}

/* Returns 0 if there is a row, ERR_EOF after the last one, or the error. */
static int next_row(const struct db_dump *d, sqlite3_stmt *s, struct err_text *why)
{
    int rc = sqlite3_step(s);

    if (rc == SQLITE_ROW)
        return 0;
    return rc == SQLITE_DONE ? ERR_EOF : sqlite_failure(d, rc, why);
}

/* Finalizes a statement after a loop over its rows that ended with rc. */
static int finish(sqlite3_stmt *s, int rc)
{
    (void)sqlite3_finalize(s);
    return rc == ERR_EOF ? 0 : rc;
}

static const char *text_of(sqlite3_stmt *s, int column)
{
    const char *text = (const char *)sqlite3_column_text(s, column);
    return text ? text : "";
}

/* ---- selected tables ------------------------------------------------------------------------- */

static const char *name_at(const struct db_dump *d, size_t offset)
{
    ASSERT(offset < buf_len(&d->tables));
    return (const char *)buf_slice(&d->tables).data + offset;
}

static bool wanted(const struct db_dump *d, const char *table)
{
    for (size_t at = 0; at < buf_len(&d->tables); at += strlen(name_at(d, at)) + 1)
        if (sqlite3_stricmp(name_at(d, at), table) == 0)
            return true;
    return !d->is_partial;
}

/* Returns true if the table may hold data of this virtual table. Modules of extensions do not
 * report all their tables, so each one with the prefix counts. */
static bool is_shadow(const char *table, const char *owner, const char *owner_sql)
{
    size_t len = strlen(owner);

    return sqlite3_strnicmp(table, owner, (int)len) == 0 && table[len] == '_' &&
           db_shadow_of(owner_sql, table + len + 1) != DB_SHADOW_NO;
}

static int shadows_select(struct db_dump *d, const char *owner, const char *owner_sql,
                          struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    int rc = prepare(d, &s, why, "SELECT name FROM sqlite_schema WHERE type='table' AND rootpage");

    while (rc == 0) {
        rc = next_row(d, s, why);
        if (rc == 0 && is_shadow(text_of(s, 0), owner, owner_sql))
            rc = buf_append(&d->tables, text_of(s, 0), strlen(text_of(s, 0)) + 1);
    }
    return finish(s, rc);
}

/* Checks that each name exists, and adds the tables that hold the data of virtual tables. */
static int tables_resolve(struct db_dump *d, struct err_text *why)
{
    size_t end = buf_len(&d->tables);
    int rc = 0;

    for (size_t at = 0; rc == 0 && at < end; at += strlen(name_at(d, at)) + 1) {
        sqlite3_stmt *s = NULL;
        rc = prepare(d, &s, why,
                     "SELECT name, sql, type='table' AND NOT rootpage FROM sqlite_schema"
                     " WHERE type IN ('table','view') AND name=%Q COLLATE NOCASE",
                     name_at(d, at));
        if (rc == 0)
            rc = next_row(d, s, why);
        if (rc == ERR_EOF)
            rc = err_set(why, ERR_NOT_FOUND, "no such table: %s", name_at(d, at));
        if (rc == 0 && sqlite3_column_int(s, 2))
            rc = shadows_select(d, text_of(s, 0), text_of(s, 1), why);
        rc = finish(s, rc);
    }
    return rc;
}

/* A loaded file can use collations and functions of another program. SQL text cannot restore its
 * tables, so each table and its indexes are created once in a database in memory. */
static int definitions_check(const struct db_dump *d, struct err_text *why)
{
    struct db_files *files = mem_zalloc(sizeof(*files));
    sqlite3_stmt *s = NULL;
    sqlite3 *trial = NULL;

    if (!files)
        return sqlite_failure(d, SQLITE_NOMEM, why);
    (void)snprintf(files->path, sizeof(files->path), ":memory:");
    files->env = d->db->env;
    int rc = db_conn_open(files, &d->db->config, DB_CONN_CHECKING, &trial, why);
    if (rc == 0)
        rc = db_exec(trial, "PRAGMA query_only=OFF;BEGIN", why);
    if (rc == 0)
        rc =
            prepare(d, &s, why,
                    "SELECT tbl_name, type='table', sql FROM sqlite_schema WHERE rootpage AND sql"
                    " NOT NULL AND tbl_name NOT GLOB 'sqlite_*' ORDER BY 1 COLLATE NOCASE, 2 DESC");
    while (rc == 0) {
        rc = next_row(d, s, why);
        if (rc)
            break;
        if (!wanted(d, text_of(s, 0)))
            continue;
        if (sqlite3_column_int(s,
                               1)) /* the next table: discard the previous one with its indexes */
            rc = db_exec(trial, "ROLLBACK;BEGIN", why);
        sqlite3_stmt *create = NULL;
        if (rc == 0 && (sqlite3_prepare_v2(trial, text_of(s, 2), -1, &create, NULL) ||
                        sqlite3_step(create) != SQLITE_DONE))
            rc = unrestorable(text_of(s, 0), sqlite3_errmsg(trial), why);
        (void)sqlite3_finalize(create);
    }
    (void)sqlite3_close(trial);
    mem_free(files);
    return finish(s, rc);
}

/* ---- rows ------------------------------------------------------------------------------------ */

static const char *const rowid_names[] = {"rowid", "_rowid_", "oid"};
enum { ROWID_NAME_COUNT = sizeof(rowid_names) / sizeof(rowid_names[0]) };

/* Lists the columns that an INSERT accepts. *rowid: a name of the rowid that no column has; NULL if
 * there is none, or if the rowid would be one column too many. */
static int columns_read(struct db_dump *d, const char *table, sqlite3_str *list, const char **rowid,
                        struct err_text *why)
{
    enum { AT_COLUMN = 1, AT_HIDDEN = 6 };
    bool taken[ROWID_NAME_COUNT] = {false};
    sqlite3_stmt *s = NULL;
    int count = 0;

    d->column_count = 0;
    int rc = prepare(d, &s, why, "PRAGMA table_xinfo(%Q)", table);
    while (rc == 0) {
        rc = next_row(d, s, why);
        if (rc)
            break;
        for (size_t i = 0; i < ROWID_NAME_COUNT; i++)
            taken[i] |= sqlite3_stricmp(text_of(s, AT_COLUMN), rowid_names[i]) == 0;
        if (sqlite3_column_int(s, AT_HIDDEN) == 0)
            sqlite3_str_appendf(list, "%s\"%w\"", d->column_count++ ? "," : "",
                                text_of(s, AT_COLUMN));
        count++;
    }
    *rowid = NULL;
    for (size_t i = 0; !*rowid && i < ROWID_NAME_COUNT; i++)
        if (!taken[i] && count < sqlite3_limit(d->conn, SQLITE_LIMIT_COLUMN, -1))
            *rowid = rowid_names[i];
    return finish(s, rc);
}

/* Returns false for WITHOUT ROWID, and if an INTEGER PRIMARY KEY is the rowid. */
static bool rowid_is_hidden(const struct db_dump *d, const char *table, const char *rowid)
{
    sqlite3_stmt *s = NULL;

    if (prepare(d, &s, NULL, "SELECT %s FROM \"%w\"", rowid, table))
        return false;
    const char *origin = sqlite3_column_origin_name(s, 0);
    bool hidden = origin && strcmp(origin, "rowid") == 0;
    (void)sqlite3_finalize(s);
    return hidden;
}

/* rc: of a function of db_dump_check.h. */
static int check_result(const struct db_dump *d, int rc, struct err_text *why)
{
    if (rc == SQLITE_CONSTRAINT)
        return unrestorable(text_of(d->objects, AT_NAME), db_dump_check_finding(d->check), why);
    return rc == SQLITE_OK ? 0 : sqlite_failure(d, rc, why);
}

/* Enters the section ROWS. by_table: the table is sqlite_sequence or sqlite_stat1, in which each
 * row describes another table, and is dumped only with that table. */
static int rows_begin(struct db_dump *d, const char *table, bool by_table, struct err_text *why)
{
    sqlite3_str *list = sqlite3_str_new(d->conn), *checked_list = sqlite3_str_new(d->conn);
    const char *rowid = NULL;

    ASSERT(!d->insert_rowid);
    ASSERT(d->section == OBJECTS);
    int rc = columns_read(d, table, list, &rowid, why);
    char *columns = sqlite3_str_finish(list);
    if (rc == 0 && !by_table && rowid && rowid_is_hidden(d, table, rowid)) {
        d->insert_rowid =
            sqlite3_mprintf("INSERT INTO \"%w\"(%s,%s) VALUES(", table, rowid, columns);
        d->column_count++;
    }
    d->insert = sqlite3_mprintf("INSERT INTO \"%w\" VALUES(", table);
    const struct db_dump_table facts = {table, text_of(d->objects, AT_SQL),
                                        d->insert_rowid ? 1 : 0};
    if (rc == 0)
        rc = check_result(d, db_dump_check_begin(d->conn, facts, checked_list, &d->check), why);
    if (rc == 0 && (!d->insert || !columns || sqlite3_str_errcode(checked_list)))
        rc = sqlite_failure(d, SQLITE_NOMEM, why);
    char *checked = sqlite3_str_finish(checked_list);
    if (rc == 0)
        rc = prepare(d, &d->rows, why, "SELECT %s%s%s%s FROM %s", d->insert_rowid ? rowid : "",
                     d->insert_rowid ? "," : "", columns, checked ? checked : "",
                     db_dump_check_source(d->check));
    sqlite3_free(columns);
    sqlite3_free(checked);
    d->value_count = sqlite3_column_count(d->rows);
    d->values = mem_alloc(mem_array_bytes((size_t)d->value_count, sizeof(sqlite3_value *)));
    if (rc == 0 && !d->values)
        rc = sqlite_failure(d, SQLITE_NOMEM, why);
    d->section = ROWS;
    d->by_table = by_table;
    d->last_rowid = 0;
    d->column = -1;
    return rc;
}

/* The rowid is written only if SQLite would not choose the same one. */
static void row_begin(struct db_dump *d, struct buf *out)
{
    for (int i = 0; i < d->value_count; i++)
        d->values[i] = sqlite3_column_value(d->rows, i);
    int64_t rowid = d->insert_rowid ? sqlite3_value_int64(d->values[0]) : 0;
    bool with_rowid = d->insert_rowid && rowid != d->last_rowid + 1;

    ASSERT(d->column == -1);
    (void)buf_append_str(out, with_rowid ? d->insert_rowid : d->insert);
    d->last_rowid = rowid;
    d->column = d->insert_rowid && !with_rowid ? 1 : 0;
    db_dump_value_begin(&d->value, d->values[d->column++], out);
}

static int row_next(struct db_dump *d, struct buf *out, struct err_text *why)
{
    int rc = next_row(d, d->rows, why);

    if (rc == ERR_EOF) {
        rc = check_result(d, db_dump_check_end(d->check), why);
        rows_end(d);
    } else if (rc == ERR_SQL) {
        rc = unrestorable(text_of(d->objects, AT_NAME), sqlite3_errmsg(d->conn), why);
    } else if (rc == 0 && (!d->by_table || !d->is_partial || wanted(d, text_of(d->rows, 0)))) {
        row_begin(d, out);
    }
    return rc;
}

/* Writes the next piece: a row up to a long value or to its end, or a chunk of a long value. */
static int rows_step(struct db_dump *d, struct buf *out, struct err_text *why)
{
    ASSERT(d->column <= d->column_count);
    if (d->value.rest.len > 0) {
        db_dump_value_continue(&d->value, out);
        return 0;
    }
    if (d->column < 0) {
        const int rc = row_next(d, out, why);
        if (rc != 0 || d->column < 0 || d->value.rest.len > 0)
            return rc;
    }
    const size_t end = buf_len(out) + ROW_PIECE_BYTES;
    while (d->column < d->column_count) {
        (void)buf_append_byte(out, ',');
        db_dump_value_begin(&d->value, d->values[d->column++], out);
        if (d->value.rest.len > 0 || buf_len(out) >= end)
            return 0;
    }
    d->column = -1;
    (void)buf_append_str(out, ");\n");
    return check_result(d, db_dump_check_row(d->check, d->values), why);
}

/* ---- the schema ------------------------------------------------------------------------------ */

/* A stored definition can end inside a comment, which must end before the semicolon. */
static void put_definition(const char *sql, struct buf *out)
{
    static const char *const ends[] = {";\n", "\n;\n", "*/;\n"};
    size_t start = buf_len(out);

    for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]) && !out->failed; i++) {
        buf_truncate(out, start);
        (void)buf_append_str(out, sql);
        if (buf_append_str(out, ends[i]) == 0 &&
            sql_last_token(slice_of(buf_slice(out).data + start, buf_len(out) - start)).kind ==
                SQL_TOKEN_SEMICOLON)
            return;
    }
}

static int table_begin(struct db_dump *d, const char *name, const char *sql, struct buf *out,
                       struct err_text *why)
{
    /* Rows may violate a CHECK: it was switched off, or its result depends on the time. */
    if (!d->unchecked && sql_has_word(slice_str(sql), "CHECK")) {
        d->unchecked = true;
        put(out, "PRAGMA ignore_check_constraints=ON;\n");
    }
    put_definition(sql, out);
    return rows_begin(d, name, false, why);
}

/* Replaces the counters of the dumped tables, and keeps those of other tables in the target. */
static int sequence_begin(struct db_dump *d, struct buf *out, struct err_text *why)
{
    sqlite3_stmt *s = NULL;
    bool has_autoincrement = false;

    int rc =
        prepare(d, &s, why, "SELECT name, sql FROM sqlite_schema WHERE type='table' AND rootpage");
    while (rc == 0) {
        rc = next_row(d, s, why);
        if (rc)
            break;
        if (!wanted(d, text_of(s, 0)) || !sql_has_word(slice_str(text_of(s, 1)), "AUTOINCREMENT"))
            continue;
        put(out, "DELETE FROM \"sqlite_sequence\" WHERE name=%Q;\n", text_of(s, 0));
        has_autoincrement = true;
    }
    rc = finish(s, rc);
    if (rc || (!has_autoincrement && d->is_partial))
        return rc;
    if (!has_autoincrement)
        put(out, DB_SEQUENCE_CREATE_SQL);
    return rows_begin(d, "sqlite_sequence", true, why);
}

static int object_put(struct db_dump *d, struct buf *out, struct err_text *why)
{
    enum part part = (enum part)sqlite3_column_int(d->objects, AT_PART);
    const char *name = text_of(d->objects, AT_NAME), *sql = text_of(d->objects, AT_SQL);
    bool selected = wanted(d, text_of(d->objects, AT_TABLE));

    switch (part) {
    case PART_TABLE:
        return selected ? table_begin(d, name, sql, out, why) : 0;
    case PART_SEQUENCE:
        return sequence_begin(d, out, why);
    case PART_VIRTUAL:
        if (selected)
            put(out,
                "PRAGMA writable_schema=ON;\n"
                "INSERT INTO sqlite_master(type,name,tbl_name,rootpage,sql) "
                "VALUES('table',%Q,%Q,0,%Q);\nPRAGMA writable_schema=RESET;\n",
                name, name, sql);
        return 0;
    case PART_OTHER:
        if (selected)
            put_definition(sql, out);
        return 0;
    case PART_STATISTICS:
        d->analyzed = true;
        put(out, analyze);
        return rows_begin(d, name, true, why);
    }
    UNREACHABLE();
}

/* Writes a PRAGMA that restores this value of the file header, unless the value is 0. */
static int header_value_put(const struct db_dump *d, const char *name, struct buf *out,
                            struct err_text *why)
{
    sqlite3_stmt *s = NULL;

    int rc = prepare(d, &s, why, "PRAGMA %s", name);
    if (rc == 0)
        rc = next_row(d, s, why);
    if (rc == 0 && sqlite3_column_int(s, 0) != 0)
        put(out, "PRAGMA %s=%d;\n", name, sqlite3_column_int(s, 0));
    return finish(s, rc);
}

static int objects_step(struct db_dump *d, struct buf *out, struct err_text *why)
{
    ASSERT(!d->rows);
    int rc = next_row(d, d->objects, why);
    if (rc != ERR_EOF)
        return rc ? rc : object_put(d, out, why);
    d->section = OVER;
    if (d->analyzed)
        put(out, analyze);
    rc = d->is_partial ? 0 : header_value_put(d, "user_version", out, why);
    if (rc == 0 && !d->is_partial)
        rc = header_value_put(d, "application_id", out, why);
    if (d->unchecked)
        put(out, "PRAGMA ignore_check_constraints=OFF;\n");
    put(out, "COMMIT;\n");
    return rc;
}

/* The sqlite3 program recognizes a dump by these two lines, and then allows its virtual tables. */
static int head_step(struct db_dump *d, struct buf *out, struct err_text *why)
{
    ASSERT(!d->objects);
    d->section = OBJECTS;
    put(out, "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n");
    int rc = tables_resolve(d, why);
    if (rc == 0)
        rc = definitions_check(d, why);
    return rc ? rc : prepare(d, &d->objects, why, "%s", objects_sql);
}

int db_dump_step(struct db_dump *d, struct buf *out, size_t bytes, struct err_text *why)
{
    static int (*const step[])(struct db_dump *, struct buf *, struct err_text *) = {
        [HEAD] = head_step, [OBJECTS] = objects_step, [ROWS] = rows_step};
    int rc = 0;

    while (rc == 0 && d->section != OVER && buf_len(out) < bytes) {
        rc = step[d->section](d, out, why);
        if (db_exec_context()->machine_rc)
            rc = sqlite_failure(d, SQLITE_NOMEM, why);
        if (rc == 0)
            rc = out->failed;
    }
    if (rc)
        return rc;
    return d->section == OVER ? 0 : DB_MORE;
}
