/* db_program_syntax.c — keeps the schema readable for the programs that use librqlite. SQLite
 * parses the whole schema first, so one statement with newer syntax makes all tables unusable for
 * an older version. Unknown functions do not. Called by db_batch.c.
 *
 * Source: https://sqlite.org/changes.html, from 3.31 on, the oldest version for librqlite. */
#include "db_int.h"

#include <rq/util/endian.h>
#include <rq/util/text.h>

struct syntax {
    const char *text;
    uint32_t since; /* SQLITE_VERSION_NUMBER */
};

static const struct syntax phrases[] = {
    {"AS MATERIALIZED (", 3035000},
    {"NOT MATERIALIZED (", 3035000},
    {"ON CONFLICT DO UPDATE", 3035000},
    {") STRICT", 3037000},
    {"ROWID, STRICT", 3037000},
    {"->", 3038000},
    {"->>", 3038000},
    {"DISTINCT FROM", 3039000},
};

enum { DEPTH_MAX = 64 };

/* Returns true if the message of a RAISE has more than one token. t: the tokens after RAISE. */
static bool raises_expression(struct sql_tokens t)
{
    if (!sql_tokens_take(&t, "(") || sql_token_is(sql_tokens_next(&t), "IGNORE") ||
        !sql_tokens_take(&t, ","))
        return false;
    (void)sql_tokens_next(&t);
    return !sql_tokens_take(&t, ")");
}

/* t: what follows the token. The keywords of a join can have any order, and RIGHT and FULL are also
 * names. */
static bool is_right_or_full_join(struct sql_token before, struct sql_token token,
                                  struct sql_tokens t)
{
    /* Only reserved words: LIKE, for example, may be the name of the left table. */
    static const char before_names[] = "AS FROM JOIN ON AND OR NOT IS IN "
                                       ". , ( = == != <> < <= > >= + - * / % || & | << >> ~";

    return text_is_one_of(token.text, "RIGHT FULL") && !text_is_one_of(before.text, before_names) &&
           text_is_one_of(sql_tokens_next(&t).text, "JOIN OUTER NATURAL LEFT");
}

struct clauses { /* of one statement in a trigger, so far */
    bool has_set, has_upsert;
};

/* Returns the newer clause that begins with this token, if any, and updates *c. The token is
 * outside of parentheses; t: what follows it. */
static struct syntax newer_clause(struct clauses *c, struct sql_token token, struct sql_tokens t)
{
    if (sql_token_is(token, "FROM") && c->has_set)
        return (struct syntax){"FROM in an UPDATE", 3033000};
    if (sql_token_is(token, "ON") && sql_tokens_take(&t, "CONFLICT")) {
        if (c->has_upsert)
            return (struct syntax){"a second ON CONFLICT", 3035000};
        c->has_upsert = sql_tokens_take(&t, "(");
    }
    c->has_set |= sql_token_is(token, "SET");
    if (sql_token_is(token, ";"))
        *c = (struct clauses){false, false};
    return (struct syntax){NULL, 0};
}

/* Returns syntax of the statement that this version lacks; its text is NULL if there is none. */
static struct syntax newer_syntax(struct slice statement, uint32_t version)
{
    bool in_call[DEPTH_MAX] = {false}; /* for each open parenthesis: it is no query or window */
    struct sql_token before = {.kind = SQL_TOKEN_END};
    struct clauses clauses = {false, false};
    struct sql_tokens t;

    sql_tokens_init(&t, statement);
    for (size_t depth = 0;;) {
        for (size_t i = 0; i < sizeof(phrases) / sizeof(phrases[0]); i++)
            if (version < phrases[i].since && sql_tokens_take(&t, phrases[i].text))
                return phrases[i];
        const struct sql_token token = sql_tokens_next(&t);
        struct syntax found = {NULL, 0};
        if (sql_token_is(token, "("))
            in_call[++depth % DEPTH_MAX] =
                !sql_token_is(before, "OVER") && !sql_token_is(before, "AS");
        else if (sql_token_is(token, ")") || sql_token_is(token, "SELECT"))
            in_call[depth % DEPTH_MAX] = false;
        else if (sql_token_is(token, "ORDER") && in_call[depth % DEPTH_MAX])
            found = (struct syntax){"ORDER BY in an aggregate function", 3044000};
        else if (token.kind == SQL_TOKEN_NUMBER && memchr(token.text.data, '_', token.text.len))
            found = (struct syntax){"an underscore in a number", 3046000};
        else if (sql_token_is(token, "RAISE") && raises_expression(t))
            found = (struct syntax){"an expression in RAISE", 3047000};
        else if (is_right_or_full_join(before, token, t))
            found = (struct syntax){"a RIGHT or FULL JOIN", 3039000};
        else if (depth == 0)
            found = newer_clause(&clauses, token, t);
        if (version < found.since || token.kind == SQL_TOKEN_END)
            return found;
        if (depth > 0 && sql_token_is(token, ")"))
            depth--;
        before = token;
    }
}

/* Returns true if the text of the statement goes into the schema. The query of CREATE TABLE AS is
 * not stored. */
static bool is_stored(struct slice statement)
{
    struct sql_tokens t;

    sql_tokens_init(&t, statement);
    if (sql_tokens_take(&t, "CREATE TABLE")) {
        (void)sql_tokens_until(&t, "AS");
        return !sql_tokens_take(&t, "AS");
    }
    return sql_tokens_take(&t, "ALTER") ||
           (sql_tokens_take(&t, "CREATE") && !sql_tokens_take(&t, "TEMP") &&
            !sql_tokens_take(&t, "TEMPORARY"));
}

int db_program_syntax_check(struct db *d, struct wire_cmd cmd, struct err_text *why)
{
    uint8_t first[DB_PAGE_BYTES];
    struct slice sql, statement;
    uint32_t params;
    int rc = db_wal_read(&d->files, db_wal_tip(&d->files), 1, first, NULL);
    const uint32_t version = rc ? 0 : get_be32(first + FILE_PROGRAM_VERSION_AT);

    while (version && wire_cmd_next(&cmd, &sql, &params) == 0) {
        while (sql_split_next(&sql, &statement)) {
            if (!is_stored(statement))
                continue;
            const struct syntax s = newer_syntax(statement, version);
            if (s.text)
                return err_set(
                    why, ERR_SQL,
                    "a program with SQLite 3.%u uses this database through librqlite, and could "
                    "not read it any more: %s needs SQLite 3.%u (the leader has %s). "
                    "Avoid that syntax, or run VACUUM once no such program is left",
                    version / 1000 % 1000, s.text, s.since / 1000 % 1000, sqlite3_libversion());
        }
    }
    return rc;
}
