/* sql_class.c — splits SQL text into statements and classifies them.
 *
 * Statements end at semicolons, except inside the body of a trigger. SQLite's grammar requires a
 * semicolon after each command of a body, so an END directly after a semicolon ends the body, and
 * the END of a CASE never does (the idea is from SQLite complete.c). A semicolon before BEGIN ends
 * even a CREATE TRIGGER: SQLite refuses such a text, and splitting too often hides no statement.
 *
 *              CREATE                TRIGGER             BEGIN
 *     START ------------> CREATE -------------> HEADER ---------> BODY <----- other
 *       | EXPLAIN: START    | other               | ;            ; |  ^        |
 *       v other             v                     v                v  |        |
 *     NORMAL <---------- (NORMAL)              (end)           BODY_SEMI ------+
 *       | ;                                                        | END
 *       v                                                          v
 *     (end)                                                      NORMAL */
#include <rq/sql.h>

enum split_state { START, AFTER_CREATE, HEADER, NORMAL, BODY, BODY_SEMICOLON };

static enum split_state start_step(struct sql_token t)
{
    if (sql_token_is(t, "EXPLAIN") || sql_token_is(t, "QUERY") || sql_token_is(t, "PLAN"))
        return START;
    return sql_token_is(t, "CREATE") ? AFTER_CREATE : NORMAL;
}

static enum split_state create_step(struct sql_token t)
{
    if (sql_token_is(t, "TEMP") || sql_token_is(t, "TEMPORARY"))
        return AFTER_CREATE;
    return sql_token_is(t, "TRIGGER") ? HEADER : NORMAL;
}

/* Returns the state after token t, which does not end the statement. */
static enum split_state split_step(enum split_state state, struct sql_token t)
{
    switch (state) {
    case START:
        return start_step(t);
    case AFTER_CREATE:
        return create_step(t);
    case HEADER:
        return sql_token_is(t, "BEGIN") ? BODY : HEADER;
    case BODY:
    case BODY_SEMICOLON:
        if (t.kind == SQL_TOKEN_SEMICOLON)
            return BODY_SEMICOLON;
        return state == BODY_SEMICOLON && sql_token_is(t, "END") ? NORMAL : BODY;
    case NORMAL:
    default:
        return NORMAL;
    }
}

bool sql_split_next(struct slice *rest, struct slice *statement)
{
    struct sql_tokens tokens;
    enum split_state state = START;
    const uint8_t *first = NULL;
    struct sql_token t;

    sql_tokens_init(&tokens, *rest);
    for (;;) {
        t = sql_tokens_next(&tokens);
        if (t.kind == SQL_TOKEN_END)
            break;
        bool in_body = state == BODY || state == BODY_SEMICOLON;
        if (t.kind == SQL_TOKEN_SEMICOLON && !in_body) {
            if (first)
                break;
            continue; /* SQLite skips empty statements before another one */
        }
        if (!first)
            first = t.text.data;
        state = split_step(state, t);
    }
    if (!first)
        return false;
    const uint8_t *end = rest->data + tokens.at;
    *statement = slice_of(first, (size_t)(end - first));
    *rest = slice_of(end, t.kind == SQL_TOKEN_END ? 0 : rest->len - tokens.at);
    return true;
}

enum sql_class sql_classify(struct slice sql)
{
    static const struct {
        const char *word;
        enum sql_class class_of;
    } table[] = {
        {"BEGIN", SQL_CLASS_TRANSACTION},     {"COMMIT", SQL_CLASS_TRANSACTION},
        {"END", SQL_CLASS_TRANSACTION},       {"ROLLBACK", SQL_CLASS_TRANSACTION},
        {"SAVEPOINT", SQL_CLASS_TRANSACTION}, {"RELEASE", SQL_CLASS_TRANSACTION},
        {"PRAGMA", SQL_CLASS_PRAGMA},         {"VACUUM", SQL_CLASS_ALONE},
        {"ATTACH", SQL_CLASS_ALONE},          {"DETACH", SQL_CLASS_ALONE},
        {"ANALYZE", SQL_CLASS_ALONE},         {"REINDEX", SQL_CLASS_ALONE},
        {"EXPLAIN", SQL_CLASS_EXPLAIN},
    };
    const struct sql_token t = sql_first_token(sql);

    if (t.kind == SQL_TOKEN_END)
        return SQL_CLASS_EMPTY;
    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++)
        if (sql_token_is(t, table[i].word))
            return table[i].class_of;
    return SQL_CLASS_ORDINARY;
}

enum sql_class sql_classify_all(struct slice sql)
{
    enum sql_class strictest = SQL_CLASS_EMPTY;
    struct slice statement;

    while (sql_split_next(&sql, &statement)) {
        enum sql_class class_of = sql_classify(statement);
        struct sql_pragma pragma;
        if (class_of == SQL_CLASS_EXPLAIN)
            class_of = sql_pragma_parse(statement, &pragma) ? SQL_CLASS_PRAGMA : SQL_CLASS_ORDINARY;
        if (class_of > strictest)
            strictest = class_of;
    }
    return strictest;
}

/* ---- PRAGMA ---------------------------------------------------------------------------------- */

/* A name may be a word, "x", [x], `x` or 'x'; the quotes are removed. */
static bool name_of(struct sql_token t, struct slice *name)
{
    /* For a blob literal the result is wrong, but SQLite refuses it as a name. */
    *name = sql_token_unquoted(t).text;
    return t.kind == SQL_TOKEN_WORD || t.kind == SQL_TOKEN_QUOTED || t.kind == SQL_TOKEN_STRING;
}

/* Returns the value after "=" or "(": one token, or a sign and a number. */
static struct slice value_of(struct sql_tokens *tokens)
{
    struct sql_token t = sql_tokens_next(tokens);
    const uint8_t *first = t.text.data;

    if (t.kind == SQL_TOKEN_PUNCT && (sql_token_is(t, "-") || sql_token_is(t, "+")))
        t = sql_tokens_next(tokens);
    else if (t.kind == SQL_TOKEN_PUNCT)
        return slice_of(NULL, 0);
    if (t.kind == SQL_TOKEN_END || t.kind == SQL_TOKEN_SEMICOLON)
        return slice_of(NULL, 0);
    return slice_of(first, (size_t)(t.text.data + t.text.len - first));
}

/* Skip EXPLAIN [QUERY PLAN]. Returns true if the next token is PRAGMA. */
static bool pragma_begins(struct sql_tokens *tokens)
{
    struct sql_token t = sql_tokens_first(tokens);
    if (sql_token_is(t, "EXPLAIN")) {
        t = sql_tokens_next(tokens);
        if (sql_token_is(t, "QUERY")) {
            (void)sql_tokens_next(tokens);
            t = sql_tokens_next(tokens);
        }
    }
    return sql_token_is(t, "PRAGMA");
}

bool sql_pragma_parse(struct slice sql, struct sql_pragma *out)
{
    struct sql_tokens tokens;

    memset(out, 0, sizeof(*out));
    sql_tokens_init(&tokens, sql);
    if (!pragma_begins(&tokens) || !name_of(sql_tokens_next(&tokens), &out->name))
        return false;
    struct sql_token t = sql_tokens_next(&tokens);
    if (t.kind == SQL_TOKEN_PUNCT && sql_token_is(t, ".")) {
        out->schema = out->name;
        if (!name_of(sql_tokens_next(&tokens), &out->name))
            return false;
        t = sql_tokens_next(&tokens);
    }
    if (t.kind != SQL_TOKEN_PUNCT ||
        (!sql_token_is(t, "=") && !sql_token_is(t, "==") && !sql_token_is(t, "(")))
        return true;
    out->has_value = true;
    out->value = value_of(&tokens);
    return true;
}

size_t sql_dump_preamble_bytes(struct slice text)
{
    const struct slice line = slice_str(".dbconfig defensive off");

    return text.len >= line.len && memcmp(text.data, line.data, line.len) == 0 ? line.len : 0;
}

bool sql_controls_transaction(struct slice statement)
{
    struct sql_tokens tokens;

    if (sql_classify(statement) != SQL_CLASS_TRANSACTION)
        return false;
    sql_tokens_init(&tokens, statement);
    struct sql_token t = sql_tokens_next(&tokens);
    if (sql_token_is(t, "SAVEPOINT") || sql_token_is(t, "RELEASE"))
        return false;
    while (t.kind == SQL_TOKEN_WORD && !sql_token_is(t, "TO"))
        t = sql_tokens_next(&tokens);
    return t.kind != SQL_TOKEN_WORD; /* ROLLBACK TO */
}
