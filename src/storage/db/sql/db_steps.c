/* db_steps.c — executes the internal SQL of the statements that SQLite does not have. They learn
 * about the schema only through SQL, where SQLite reports whatever is unusual as an error. */
#include "db_steps.h"

/* Runs the statements until one returns a value other than NULL, and returns a copy of that value.
 * ?1 is the table and ?2 the column. Does nothing after an earlier error. */
static char *statements_run(struct db_steps *s, const char *format, va_list arguments)
{
    if (s->rc)
        return NULL;
    char *sql = sqlite3_vmprintf(format, arguments), *text = NULL;
    s->rc = sql ? SQLITE_OK : SQLITE_NOMEM;
    for (const char *rest = sql; s->rc == SQLITE_OK && !text && *rest;) {
        sqlite3_stmt *stmt = NULL;
        s->rc = sqlite3_prepare_v2(s->conn, rest, -1, &stmt, &rest);
        if (!stmt)
            continue;
        for (int i = 1; i <= sqlite3_bind_parameter_count(stmt); i++)
            (void)sqlite3_bind_text(stmt, i, i == 1 ? s->table : s->column, -1, SQLITE_STATIC);
        bool found =
            sqlite3_step(stmt) == SQLITE_ROW && sqlite3_column_type(stmt, 0) != SQLITE_NULL;
        text = found ? sqlite3_mprintf("%s", sqlite3_column_text(stmt, 0)) : NULL;
        s->rc = sqlite3_finalize(stmt);
        if (found && !text)
            s->rc = SQLITE_NOMEM;
    }
    if (s->rc)
        (void)err_set(s->why, 0, "%s", sqlite3_errmsg(s->conn));
    sqlite3_free(sql);
    return text;
}

char *db_steps_text(struct db_steps *s, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    char *text = statements_run(s, format, arguments);
    va_end(arguments);
    return text;
}

bool db_steps_run(struct db_steps *s, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    char *text = statements_run(s, format, arguments);
    va_end(arguments);
    const bool found = text != NULL;
    sqlite3_free(text);
    return found;
}

void db_steps_check(struct db_steps *s, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    char *text = statements_run(s, format, arguments);
    va_end(arguments);
    if (text)
        db_steps_refuse(s, text, "");
    sqlite3_free(text);
}

void db_steps_refuse(struct db_steps *s, const char *text, const char *name)
{
    if (s->rc == SQLITE_OK)
        s->rc = err_set(s->why, SQLITE_ERROR, "%s%s", text, name);
}

/* PRAGMA foreign_key_check needs the unique index of the parent, but migration tools create indexes
 * last. So this builds one query for each key. As in SQLite, the parent's affinity and collation
 * apply (https://sqlite.org/foreignkeys.html#fk_basics). */
void db_steps_foreign_keys_check(struct db_steps *s, const char *replacement)
{
    static const char queries_sql[] =
        " used(name) AS (SELECT ?2 UNION SELECT name FROM pragma_table_xinfo(?1) WHERE hidden),"
        " part AS (SELECT t.name child, k.id, k.\"table\" named, k.\"from\" source,"
        "   ifnull(r.name, k.\"table\") parent, ifnull(k.\"to\", (SELECT name FROM"
        "    pragma_table_info(ifnull(r.name, k.\"table\"), 'main') WHERE pk = k.seq + 1)) target"
        "  FROM main.sqlite_schema t, pragma_foreign_key_list(t.name, 'main') k, replacement r"
        "  WHERE t.type = 'table' AND ?1 COLLATE NOCASE IN (t.name, k.\"table\")),"
        " checked AS (SELECT child, parent, min(target) target,"
        "   group_concat(format('c.\"%w\" NOT NULL', source), ' AND ') filled,"
        "   group_concat(format('p.\"%w\" = +c.\"%w\"', target, source), ' AND ') equal"
        "  FROM part GROUP BY child, id HAVING max(iif(?2 IS NULL, child <> ?1 COLLATE NOCASE,"
        "   child = ?1 COLLATE NOCASE AND source COLLATE NOCASE IN used"
        "   OR named = ?1 COLLATE NOCASE AND target COLLATE NOCASE IN used)))"
        " SELECT group_concat(format('SELECT %Q FROM main.\"%w\" c %s %s',"
        "  format('FOREIGN KEY constraint failed: a row of %s would have no parent in %s',"
        "   child, parent), child,"
        "  iif(EXISTS (SELECT 1 FROM pragma_table_info(parent, 'main')),"
        "   format('LEFT JOIN main.\"%w\" p ON %s WHERE p.\"%w\" IS NULL AND',"
        "    parent, equal, target), 'WHERE'), filled), ';') FROM checked";
    char *queries =
        db_steps_text(s, "WITH replacement(name) AS (SELECT %Q),%s", replacement, queries_sql);

    if (!queries)
        return;
    db_steps_check(s, "%s", queries);
    if (s->rc == SQLITE_ERROR)
        s->rc = SQLITE_CONSTRAINT_FOREIGNKEY;
    sqlite3_free(queries);
}

int db_steps_end(struct db_steps *s)
{
    sqlite3_free(s->table);
    sqlite3_free(s->column);
    return s->rc;
}

bool db_fragment_is_complete(struct slice fragment)
{
    struct sql_tokens t;
    int depth = 0;

    sql_tokens_init(&t, fragment);
    for (struct sql_token token = sql_tokens_next(&t); token.kind != SQL_TOKEN_END;
         token = sql_tokens_next(&t)) {
        if (token.kind == SQL_TOKEN_ILLEGAL || memchr(token.text.data, 0, token.text.len))
            return false;
        if (slice_equal_str(token.text, "("))
            depth++;
        else if (slice_equal_str(token.text, ")"))
            depth--;
    }
    return depth == 0;
}

struct sql_token db_main_name_take(struct sql_tokens *t)
{
    static const char *const prefixes[] = {"main.", "\"main\".", "`main`.", "[main].", "'main'."};

    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (sql_tokens_take(t, prefixes[i]))
            break;
    return sql_tokens_next(t);
}
