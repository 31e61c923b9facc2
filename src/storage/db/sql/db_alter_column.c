/* db_alter_column.c — libSQL's statement (internals/sql.md, "The SQL of libSQL")
 *
 *   ALTER TABLE table ALTER COLUMN name TO name definition
 *
 * It replaces the definition in the stored CREATE TABLE, as in
 * https://sqlite.org/lang_altertable.html#otheralter, all within one savepoint:
 *
 *   1. A temporary table with the new text must have the same keys and generated columns, because
 *      these decide how rows are stored.
 *   2. If the new type converts values, the old type must convert each of them back.
 *   3. Each row is written, because a row from before ADD COLUMN would take the new default.
 *   4. The text is replaced.
 *   5. Each row is written again, which converts it.
 *   6. Constraints, indexes, foreign keys and full-text indexes are checked. */
#include "db_steps.h"
#include <rq/sql/message.h>

#include <stdlib.h>

/* ---- the new text ---------------------------------------------------------------------------- */

static bool is_column(const struct db_steps *s, struct sql_token token)
{
    char *name = db_name_of(token);
    bool same = name && sqlite3_stricmp(name, s->column) == 0;

    sqlite3_free(name);
    return same;
}

/* Returns the CREATE TABLE `old` with the new definition of the column, or NULL. Columns precede
 * the constraints of a table, so the first item with that name is the column. */
static char *create_edit(const struct db_steps *s, const char *old, struct slice definition)
{
    struct sql_tokens t;

    sql_tokens_init(&t, slice_str(old));
    (void)sql_tokens_until(&t, "(");
    for (bool more = sql_tokens_take(&t, "("); more; more = sql_tokens_take(&t, ",")) {
        struct sql_tokens first = t;
        const struct slice item = sql_tokens_until(&t, ",");
        if (is_column(s, sql_tokens_next(&first)))
            return sqlite3_mprintf("%.*s%.*s%s", (int)((const char *)item.data - old), old,
                                   (int)definition.len, definition.data, item.data + item.len);
    }
    return NULL;
}

/* Returns the new CREATE TABLE; NULL after an error. */
static char *create_make(struct db_steps *s, struct slice definition)
{
    char *old = db_steps_text(s, "SELECT sql FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE"
                                 " AND sql GLOB 'CREATE TABLE *' AND " DB_STEPS_IS_ORDINARY);
    char *create = NULL;

    if (old &&
        db_steps_run(s, "SELECT 1 FROM pragma_table_xinfo(?1) WHERE name = ?2 COLLATE NOCASE"))
        create = create_edit(s, old, definition);
    if (!old)
        db_steps_refuse(s, "no such table: ", s->table);
    else if (!create)
        db_steps_refuse(s, "no such column: ", s->column);
    sqlite3_free(old);
    return create;
}

/* ---- checks before the change ---------------------------------------------------------------- */

/* Returns a text that describes all that decides how the table is stored in this schema. In a table
 * without rowid, that includes the types and collations of the primary key. Returns NULL if
 * the column is generated. */
static char *layout_of(struct db_steps *s, const char *schema)
{
    return db_steps_text(
        s,
        "WITH c AS (SELECT * FROM pragma_table_xinfo(?1, %Q)),"
        " l AS (SELECT * FROM pragma_index_list(?1, %Q))"
        "SELECT json_array((SELECT group_concat(pk || ' ' || hidden) FROM c),"
        " (SELECT count(*) FROM c WHERE pk AND type = 'INTEGER' COLLATE NOCASE"
        "  AND NOT EXISTS (SELECT 1 FROM l WHERE origin = 'pk')),"
        " (SELECT group_concat(part) FROM (SELECT json_array(l.name, l.origin, x.cid, x.desc,"
        "   iif(t.wr AND l.origin = 'pk', upper(x.coll || c.type), '')) part"
        "  FROM l, pragma_index_xinfo(l.name, %Q) x, c, pragma_table_list(?1) t"
        "  WHERE l.origin <> 'c' AND x.key AND c.cid = x.cid AND t.schema = %Q"
        "  ORDER BY l.name, x.seqno)))"
        " FROM c WHERE name = ?2 COLLATE NOCASE AND NOT hidden",
        schema, schema, schema, schema);
}

/* Returns INT, REAL, NUM, TEXT or "": https://sqlite.org/lang_createtable.html#createtabas */
static char *affinity_of(struct db_steps *s, const char *schema)
{
    return db_steps_text(s,
                         "CREATE TEMP TABLE \"rqlited %s\" AS SELECT \"%w\" FROM %s.\"%w\" LIMIT 0;"
                         "SELECT type FROM pragma_table_info('rqlited %s', 'temp')",
                         schema, s->column, schema, s->table, schema);
}

/* Creates the new table as a temporary one. The text is partly the client's, and no authorizer
 * checks it, so it must be one statement. */
static void trial_create(struct db_steps *s, const char *create)
{
    if (s->rc)
        return;
    char *sql = sqlite3_mprintf("CREATE TEMP %s", create + strlen("CREATE "));
    const char *tail = "";
    sqlite3_stmt *stmt = NULL;

    s->rc = sql ? sqlite3_prepare_v2(s->conn, sql, -1, &stmt, &tail) : SQLITE_NOMEM;
    if (stmt && *tail == '\0')
        (void)sqlite3_step(stmt);
    s->rc = stmt ? sqlite3_finalize(stmt) : s->rc;
    if (s->rc)
        (void)err_set(s->why, 0, "%s", sqlite3_errmsg(s->conn));
    if (*tail)
        db_steps_refuse(s, "ALTER COLUMN: syntax error", "");
    sqlite3_free(sql);
}

/* Lets SQLite convert each value to the new affinity and back. Returns true if any is converted.
 * The CHECK only saves the space for the other values. */
static bool values_check(struct db_steps *s, const char *from, const char *to)
{
    db_steps_check(
        s,
        "CREATE TEMP TABLE \"rqlited values\"(old, new %s, back %s AS (new),"
        " CHECK (typeof(old) <> typeof(new)));"
        "INSERT OR IGNORE INTO temp.\"rqlited values\" SELECT \"%w\", \"%w\" FROM main.\"%w\";"
        "SELECT 'ALTER COLUMN: the new type would change ' || substr(quote(old), 1, 60) || ' to '"
        " || quote(new) || ' irreversibly: choose another type, or first convert the values with"
        " UPDATE and CAST' FROM temp.\"rqlited values\""
        " WHERE typeof(old) <> typeof(back) OR +old <> +back",
        to, from, s->column, s->column, s->table);
    return db_steps_run(s, "SELECT 1 FROM temp.\"rqlited values\"");
}

struct conversion {
    bool any;       /* a value gets another type */
    bool from_real; /* such a column stores 5.0 as an integer, which another type would read as 5 */
};

/* Steps 1 and 2, which are rolled back afterwards. Returns what the change will do to the
 * values. */
static struct conversion trial_run(struct db_steps *s, const char *create)
{
    struct conversion conversion = {.any = false};
    char *before = layout_of(s, "main");

    db_steps_run(s, "SAVEPOINT rq_entry_trial");
    trial_create(s, create);
    char *after = layout_of(s, "temp");
    if (!before || !after || strcmp(before, after) != 0)
        db_steps_refuse(s,
                        "PRIMARY KEY, UNIQUE and GENERATED cannot be altered: create a new table "
                        "to change them for ",
                        s->column);
    char *from = affinity_of(s, "main"), *to = affinity_of(s, "temp");
    if (from && to && strcmp(from, to) != 0)
        conversion = (struct conversion){values_check(s, from, to), strcmp(from, "REAL") == 0};
    db_steps_run(s, "ROLLBACK TO rq_entry_trial; RELEASE rq_entry_trial");
    sqlite3_free(before);
    sqlite3_free(after);
    sqlite3_free(from);
    sqlite3_free(to);
    return conversion;
}

/* ---- other tables that depend on the column -------------------------------------------------- */

/* Returns statements that succeed now, and must still succeed after the change. They check that
 * foreign keys of other tables find their index, which depends on the collation; and, if values are
 * converted, that full-text indexes with options, such as content=, match their source. */
static char *dependents_find(struct db_steps *s, bool converts)
{
    char *all = db_steps_text(
        s,
        "SELECT group_concat(probe, '') FROM ("
        " SELECT format('EXPLAIN PRAGMA main.foreign_key_check(%%Q);', t.name) probe"
        "  FROM sqlite_schema t, pragma_foreign_key_list(t.name, 'main') k WHERE t.type = 'table'"
        "  AND k.\"table\" = ?1 COLLATE NOCASE AND t.name <> ?1 COLLATE NOCASE"
        " UNION SELECT format('INSERT INTO main.\"%%w\"(\"%%w\"%%s);', t.name, t.name,"
        "   iif(d.name = t.name || '_config', ', rank) VALUES(''integrity-check'', 1',"
        "    ') VALUES(''integrity-check'' '))"
        "  FROM sqlite_schema t, pragma_table_list d WHERE %d AND t.type = 'table'"
        "  AND d.type = 'shadow' AND d.name IN (t.name || '_config', t.name || '_segdir')"
        "  AND instr(t.sql, '='))",
        converts);
    struct slice rest = slice_str(all ? all : ""), statement;
    sqlite3_str *passed = sqlite3_str_new(NULL);

    while (s->rc == SQLITE_OK && sql_split_next(&rest, &statement)) {
        db_steps_run(s, "%.*s", (int)statement.len, statement.data);
        if (s->rc == SQLITE_OK)
            sqlite3_str_append(passed, (const char *)statement.data, (int)statement.len);
        else if (s->rc == SQLITE_ERROR || s->rc == SQLITE_CORRUPT_VTAB)
            s->rc = SQLITE_OK;
    }
    sqlite3_free(all);
    return sqlite3_str_finish(passed);
}

static void dependents_check(struct db_steps *s, const char *checks)
{
    struct slice rest = slice_str(checks ? checks : ""), statement;

    while (s->rc == SQLITE_OK && sql_split_next(&rest, &statement)) {
        db_steps_run(s, "%.*s", (int)statement.len, statement.data);
        if (s->rc == SQLITE_CORRUPT_VTAB)
            s->rc = err_set(s->why, SQLITE_ERROR,
                            "ALTER COLUMN: first drop the full-text index that would not match the "
                            "converted values: this check fails: %.*s",
                            (int)statement.len, (const char *)statement.data);
    }
}

/* ---- the change ------------------------------------------------------------------------------ */

/* Steps 3 and 5. from_real: see struct conversion. */
static void rows_write(struct db_steps *s, bool from_real)
{
    const char *c = s->column;

    db_steps_run(s,
                 "UPDATE OR ABORT main.\"%w\" SET \"%w\" ="
                 " iif(%d AND typeof(\"%w\") = 'integer', CAST(\"%w\" AS REAL), \"%w\")",
                 s->table, c, from_real, c, c, c);
}

static void text_replace(struct db_steps *s, const char *create)
{
    char *version = db_steps_text(s, "PRAGMA schema_version");

    db_steps_run(
        s,
        "PRAGMA writable_schema=ON;"
        "UPDATE sqlite_schema SET sql = %Q WHERE type = 'table' AND name = ?1 COLLATE NOCASE;"
        "PRAGMA schema_version=%llu; PRAGMA writable_schema=RESET; REINDEX main.\"%w\"",
        create, version ? (strtoull(version, NULL, 10) + 1) & INT32_MAX : 0, s->table);
    sqlite3_free(version);
}

/* SQLite keeps the row in sqlite_sequence only while the table has AUTOINCREMENT. Without the highest
 * key there, ids would be used again. A row that is left would apply to a later table of that name. */
static void sequence_update(struct db_steps *s, const char *create, struct slice definition)
{
    if (sql_has_word(definition, "AUTOINCREMENT")) {
        db_steps_run(s, "%s", DB_SEQUENCE_CREATE_SQL);
        db_steps_run(
            s,
            "REPLACE INTO main.sqlite_sequence(rowid, name, seq) SELECT q.rowid, t.name, highest"
            " FROM (SELECT max(\"%w\") highest FROM main.\"%w\"), sqlite_schema t"
            " LEFT JOIN main.sqlite_sequence q ON q.name = t.name"
            " WHERE t.type = 'table' AND t.name = ?1 COLLATE NOCASE AND highest > coalesce(q.seq, "
            "0)",
            s->column, s->table);
    } else if (!sql_has_word(slice_str(create), "AUTOINCREMENT") &&
               db_steps_run(s, "SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'")) {
        db_steps_run(s, "DELETE FROM main.sqlite_sequence WHERE name = ?1 COLLATE NOCASE");
    }
}

static void steps_run(struct db_steps *s, struct slice definition)
{
    char *create = create_make(s, definition);

    if (!create)
        return;

    /* A vector index contains the size of its vectors (db_vector_index.c). Temporary triggers
     * cannot be switched off. */
    db_steps_check(s, "SELECT 'ALTER COLUMN: first drop the vector index ' || s.name"
                      " FROM sqlite_schema s, pragma_index_info(s.name) i"
                      " WHERE s.type = 'index' AND s.tbl_name = ?1 COLLATE NOCASE"
                      " AND i.name = ?2 COLLATE NOCASE AND instr(s.sql, '/* libsql_vector_idx');"
                      "SELECT 'ALTER COLUMN: first drop the temporary trigger ' || name"
                      " FROM sqlite_temp_schema WHERE tbl_name = ?1 COLLATE NOCASE");

    /* A file from libSQL can have texts in a numeric column, which writing their row would
     * convert. */
    db_steps_check(s, "SELECT 'ALTER COLUMN: a ' || quick_check || ' would become a number: copy"
                      " the rows to a new table in which that column is TEXT'"
                      " FROM pragma_quick_check(?1)"
                      " WHERE quick_check GLOB '" SQL_FINDING_TEXT_VALUE "*'");
    if (s->rc == SQLITE_OK &&
        db_index_guard(s->conn, DB_INDEXES_ALL, s->table, "ALTER COLUMN", s->why))
        s->rc = SQLITE_ERROR;
    const struct conversion conversion = trial_run(s, create);
    char *checks = dependents_find(s, conversion.any);
    sequence_update(s, create, definition);
    rows_write(s, false);
    text_replace(s, create);
    rows_write(s, conversion.from_real);
    /* The UPDATE skips a CHECK that does not use the column. */
    db_steps_check(s, "SELECT nullif(integrity_check, 'ok') FROM pragma_integrity_check(?1)");
    db_steps_foreign_keys_check(s, NULL);
    dependents_check(s, checks);
    sqlite3_free(checks);
    sqlite3_free(create);
}

/* Runs all steps or none. Meanwhile the schema is writable, and rewriting the rows fires neither
 * triggers nor foreign key actions. */
static void savepoint_run(struct db_steps *s, struct slice definition)
{
    static const int switched_off[] = {SQLITE_DBCONFIG_DEFENSIVE, SQLITE_DBCONFIG_ENABLE_TRIGGER,
                                       SQLITE_DBCONFIG_ENABLE_FKEY};
    const int64_t rowid = sqlite3_last_insert_rowid(s->conn);
    int was_on[3];

    db_steps_run(s, "SAVEPOINT rq_entry_schema");
    if (s->rc)
        return;
    for (int i = 0; i < 3; i++) {
        (void)sqlite3_db_config(s->conn, switched_off[i], -1, &was_on[i]);
        (void)sqlite3_db_config(s->conn, switched_off[i], 0, NULL);
    }
    steps_run(s, definition);
    db_steps_run(s, "RELEASE rq_entry_schema");
    if (s->rc) {
        int undone = sqlite3_exec(s->conn, "ROLLBACK TO rq_entry_schema; RELEASE rq_entry_schema",
                                  NULL, NULL, NULL);
        if (undone != SQLITE_OK && !sqlite3_get_autocommit(s->conn))
            (void)db_context_failed(db_machine_code(undone));
        (void)sqlite3_exec(s->conn, "PRAGMA writable_schema=RESET", NULL, NULL, NULL);
    }
    for (int i = 0; i < 3; i++)
        (void)sqlite3_db_config(s->conn, switched_off[i], was_on[i], NULL);
    sqlite3_set_last_insert_rowid(s->conn, rowid);
}

/* ---- the statement --------------------------------------------------------------------------- */

/* Moves *t after TO. */
static bool head_parse(struct sql_tokens *t, struct sql_token *table, struct sql_token *column)
{
    if (!sql_token_is(sql_tokens_first(t), "ALTER") || !sql_tokens_take(t, "TABLE"))
        return false;
    *table = db_main_name_take(t);
    if (!sql_tokens_take(t, "ALTER COLUMN"))
        return false;
    *column = sql_tokens_next(t);
    return sql_tokens_take(t, "TO");
}

bool db_alter_column_is(struct slice sql)
{
    struct sql_token table, column;
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    return head_parse(&t, &table, &column);
}

int db_alter_column(struct db_authorizer *g, struct slice statement, struct err_text *why)
{
    const enum db_authorizer_mode mode = g->mode;
    struct sql_token table, column;
    struct sql_tokens t;

    ASSERT(mode != DB_AUTHORIZER_READER);
    sql_tokens_init(&t, statement);
    if (!head_parse(&t, &table, &column))
        UNREACHABLE();
    struct sql_tokens name = t;
    const struct slice definition = sql_tokens_until(&t, ",");
    struct db_steps s = {
        .conn = g->conn, .table = db_name_of(table), .column = db_name_of(column), .why = why};
    if (!s.table || !s.column || !db_fragment_is_complete(definition) ||
        sql_tokens_first(&t).kind != SQL_TOKEN_END)
        db_steps_refuse(&s, "ALTER COLUMN: syntax error", "");
    else if (!is_column(&s, sql_tokens_next(&name)))
        db_steps_refuse(&s, "ALTER COLUMN cannot rename a column: use RENAME COLUMN", "");
    g->mode = DB_AUTHORIZER_OFF;
    savepoint_run(&s, definition);
    g->mode = mode;
    return db_steps_end(&s);
}
