/* db_merge_statement.c — runs the SQL of a merge, and gives its errors the table and the row. */
#include "db_migration_int.h"

#include <stdarg.h>

/* ---- statements ------------------------------------------------------------------------------ */

int db_merge_exec(struct db_merge *m, struct err_text *why, const char *format, ...)
{
    va_list arguments;

    va_start(arguments, format);
    char *sql = sqlite3_vmprintf(format, arguments);
    va_end(arguments);
    const int rc = sql ? db_exec(m->target.conn, sql, why) : db_merge_failed(ERR_NOMEM, why);
    sqlite3_free(sql);
    return rc;
}

int db_merge_queries_compare(sqlite3_stmt *a, sqlite3_stmt *b, bool *are_equal)
{
    *are_equal = a && b && sqlite3_column_count(a) == sqlite3_column_count(b);
    for (int step = SQLITE_ROW; *are_equal && step == SQLITE_ROW;) {
        step = sqlite3_step(a);
        *are_equal = sqlite3_step(b) == step;
        for (int i = 0; *are_equal && i < sqlite3_data_count(a); i++)
            *are_equal = db_values_equal(sqlite3_column_value(a, i), sqlite3_column_value(b, i));
    }
    const int a_rc = db_statement_finish(a, true), b_rc = db_statement_finish(b, true);
    return a_rc ? a_rc : b_rc;
}

void db_merge_parameter_add(struct db_merge *m, struct db_value value)
{
    (void)buf_append(&m->parameters, &value, sizeof(value));
}

int db_merge_statement_step(struct db_merge *m, struct db_stmt **out)
{
    const struct slice sql =
        slice_of(sqlite3_str_value(m->sql), (size_t)sqlite3_str_length(m->sql));
    const struct slice parameters = buf_slice(&m->parameters);
    struct db_value value;
    struct slice tail;
    int rc = m->parameters.failed ? SQLITE_NOMEM : sqlite3_str_errcode(m->sql);

    *out = rc ? NULL : db_stmts_find(&m->stmts, sql, 0);
    if (*out)
        db_stmts_used(&m->stmts, *out);
    else if (rc == SQLITE_OK)
        rc = db_stmts_prepare(&m->stmts, m->target.conn, sql, out, &tail);
    for (size_t i = 0; rc == SQLITE_OK && i < parameters.len / sizeof(value); i++) {
        memcpy(&value, parameters.data + i * sizeof(value), sizeof(value));
        db_value_bind((*out)->stmt, (int)i + 1, &value);
    }
    sqlite3_str_reset(m->sql);
    buf_truncate(&m->parameters, 0);
    return rc == SQLITE_OK ? sqlite3_step((*out)->stmt) : rc;
}

/* ---- errors ---------------------------------------------------------------------------------- */

static void value_append(sqlite3_str *text, const struct db_value *v)
{
    enum { SHOWN_MAX = 60 };

    if (v->type == DB_INTEGER)
        sqlite3_str_appendf(text, "%lld", (long long)v->integer);
    else if (v->type == DB_REAL)
        sqlite3_str_appendf(text, "%!.15g", v->real);
    else if (v->type == DB_TEXT)
        sqlite3_str_append(text, (const char *)v->bytes.data,
                           v->bytes.len < SHOWN_MAX ? (int)v->bytes.len : SHOWN_MAX);
    else
        sqlite3_str_appendall(text, v->type == DB_BLOB ? "(a blob)" : "NULL");
}

/* Returns the key of the row, as in "id = 5"; NULL without memory. Free it with sqlite3_free. */
static char *key_text(const struct db_merge_step *s)
{
    const struct db_merge_table *t = s->table;
    const enum db_side side = s->change->exists[DB_BEFORE] ? DB_BEFORE : DB_AFTER;
    sqlite3_str *text = sqlite3_str_new(NULL);

    if (!t->has_key)
        sqlite3_str_appendf(text, "rowid = %lld", (long long)s->change->rowids[side]);
    for (uint32_t i = 0; i < t->column_count; i++) {
        if (!t->columns[i].is_key)
            continue;
        sqlite3_str_appendf(text, "%s%s = ", sqlite3_str_length(text) > 0 ? ", " : "",
                            t->columns[i].name);
        value_append(text, &s->change->columns[i].values[side]);
    }
    return sqlite3_str_finish(text);
}

int db_merge_refuse(const struct db_merge_step *s, const char *format, ...)
{
    char *key = key_text(s), reason[sizeof(s->why->text)];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(reason, sizeof(reason), format, arguments);
    va_end(arguments);
    (void)err_set(s->why, ERR_SQL, "table %.80s, row with %.100s: %.310s", s->table->source_name,
                  text_or(key, "an unknown key"), reason);
    sqlite3_free(key);
    return ERR_SQL;
}

int db_merge_statement_failed(const struct db_merge_step *s, int sqlite_rc)
{
    const struct db_merge *m = s->merge;
    const int rc = db_machine_code(sqlite_rc);

    if (rc != ERR_SQL || db_exec_context()->machine_rc)
        return db_merge_failed(rc, s->why);
    return db_merge_refuse(s, "%s",
                           m->denial.text[0] ? m->denial.text : sqlite3_errmsg(m->target.conn));
}
