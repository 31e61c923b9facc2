/* db_simple.c — recognizes the queries that may be prepared on the LOOP
 * (internals/runtime.md, "Short reads").
 *
 * Nothing interrupts SQLite while it resolves names. So a query is simple only if everything that
 * SQLite looks at is small: a few tokens, and the definition of one ordinary table. */
#include "db_int.h"

enum { TOKENS_MAX = 128, DEFINITION_BYTES_MAX = 4096 };

/* Hashes the name of a table. Only letters and digits count, so case and quotes make no difference.
 * A collision is harmless: at worst a simple query is prepared in a job instead of on the LOOP. */
static size_t slot_of(struct slice name)
{
    size_t hash = 0;

    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i], lower = c | 0x20;
        if ((lower >= 'a' && lower <= 'z') || (c >= '0' && c <= '9'))
            hash = (hash * 31 + lower) % DB_SIMPLE_SLOTS;
    }
    return hash;
}

static struct slice text_of(sqlite3_stmt *s, int column)
{
    return slice_str(text_or((const char *)sqlite3_column_text(s, column), ""));
}

/* A definition with the word AS counts as too large: it is a view, or has a generated column. */
bool db_simple_read_schema(struct db_simple *out, sqlite3 *conn)
{
    sqlite3_stmt *s = NULL;

    if (sqlite3_prepare_v2(conn, "SELECT tbl_name, sql FROM sqlite_schema WHERE type<>'trigger'",
                           -1, &s, NULL))
        return false;
    while (sqlite3_step(s) == SQLITE_ROW) {
        uint16_t *bytes = &out->definition_bytes[slot_of(text_of(s, 0))];
        const struct slice sql = text_of(s, 1);
        if (*bytes + sql.len > DEFINITION_BYTES_MAX || sql_has_word(sql, "AS"))
            *bytes = UINT16_MAX;
        else
            *bytes = (uint16_t)(*bytes + sql.len);
    }
    return sqlite3_finalize(s) == SQLITE_OK && db_exec_context()->machine_rc == 0;
}

struct scan {
    enum { EXPRESSIONS, AFTER_IN, AFTER_FROM, AFTER_TABLE } place;
    bool in_parentheses;
};

/* Returns false for nested parentheses and for the start of a subquery. */
static bool expression_allows(struct scan *s, struct sql_token t)
{
    if (t.kind == SQL_TOKEN_PUNCT) {
        const bool opens = t.text.data[0] == '(', nested = opens && s->in_parentheses;
        if (opens || t.text.data[0] == ')')
            s->in_parentheses = opens;
        return !nested;
    }
    if (sql_token_is(t, "FROM"))
        s->place = AFTER_FROM;
    else if (sql_token_is(t, "IN"))
        s->place = AFTER_IN;
    return !sql_token_is(t, "SELECT") && !sql_token_is(t, "VALUES");
}

/* Advances the scan by one token. Returns false if the token shows that the query is not simple. */
static bool scan_allows(struct scan *s, const struct db_simple *schema, struct sql_token t)
{
    switch (s->place) {
    case EXPRESSIONS:
        return expression_allows(s, t);
    case AFTER_IN: /* a name would be a table */
        s->place = EXPRESSIONS;
        return t.kind == SQL_TOKEN_PUNCT && expression_allows(s, t);
    case AFTER_FROM:
        s->place = AFTER_TABLE;
        return t.kind != SQL_TOKEN_PUNCT &&
               schema->definition_bytes[slot_of(t.text)] <= DEFINITION_BYTES_MAX;
    case AFTER_TABLE:
        if (!text_is_one_of(t.text, "WHERE GROUP ORDER LIMIT"))
            return t.kind != SQL_TOKEN_PUNCT && !text_is_one_of(t.text, "JOIN SELECT IN");
        s->place = EXPRESSIONS;
        return true;
    }
    UNREACHABLE();
}

bool db_simple_is(const struct db_simple *schema, struct slice sql)
{
    struct scan scan = {.place = EXPRESSIONS};
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    if (!sql_token_is(sql_tokens_next(&tokens), "SELECT"))
        return false;
    for (unsigned i = 0; i < TOKENS_MAX; i++) {
        const struct sql_token t = sql_tokens_next(&tokens);
        if (t.kind == SQL_TOKEN_END || t.kind == SQL_TOKEN_SEMICOLON)
            return sql_tokens_next(&tokens).kind == SQL_TOKEN_END;
        if (!scan_allows(&scan, schema, t))
            return false;
    }
    return false;
}
