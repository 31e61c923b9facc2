/* sql_control.c — parses the statements that control a transaction
 * (https://sqlite.org/lang_transaction.html, https://sqlite.org/lang_savepoint.html). */
#include <rq/sql.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>

struct parser {
    struct sql_tokens tokens;
    struct sql_token next;
};

static bool take_word(struct parser *p, const char *word)
{
    if (!sql_token_is(p->next, word))
        return false;
    p->next = sql_tokens_next(&p->tokens);
    return true;
}

/* Returns a hash of the name, without its quotes and in lower case; 0: the token is no name. */
static uint64_t take_name(struct parser *p)
{
    const struct sql_token t = p->next;
    size_t quoted = t.kind == SQL_TOKEN_QUOTED || t.kind == SQL_TOKEN_STRING;
    uint64_t hash = 0;

    if (!quoted && t.kind != SQL_TOKEN_WORD)
        return 0;
    for (size_t i = quoted; i + quoted < t.text.len; i++) {
        uint8_t c = t.text.data[i];
        hash = prng_mix(hash, slice_byte_lower(c));
        i += quoted && c == t.text.data[0] && c != '['; /* a quote in a name is doubled */
    }
    p->next = sql_tokens_next(&p->tokens);
    return hash | 1;
}

/* Skips "TRANSACTION [name]". Returns true if the name is libSQL's READONLY. */
static bool take_transaction(struct parser *p)
{
    if (!take_word(p, "TRANSACTION") || sql_token_is(p->next, "TO"))
        return false;
    if (take_word(p, "READONLY"))
        return true;
    (void)take_name(p);
    return false;
}

static enum sql_transaction_mode take_mode(struct parser *p)
{
    enum sql_transaction_mode mode = SQL_TRANSACTION_DEFERRED;

    if (take_word(p, "IMMEDIATE"))
        mode = SQL_TRANSACTION_WRITE;
    else if (take_word(p, "EXCLUSIVE"))
        mode = SQL_TRANSACTION_EXCLUSIVE;
    else if (take_word(p, "CONCURRENT"))
        mode = SQL_TRANSACTION_CONCURRENT;
    else if (take_word(p, "READONLY"))
        mode = SQL_TRANSACTION_READ;
    else
        (void)take_word(p, "DEFERRED");
    return take_transaction(p) ? SQL_TRANSACTION_READ : mode;
}

struct sql_control sql_control_parse(struct slice sql)
{
    struct sql_control c = {.kind = SQL_CONTROL_NONE, .mode = SQL_TRANSACTION_DEFERRED};
    struct parser p;

    sql_tokens_init(&p.tokens, sql);
    p.next = sql_tokens_first(&p.tokens);
    if (take_word(&p, "BEGIN")) {
        c.kind = SQL_CONTROL_BEGIN;
        c.mode = take_mode(&p);
    } else if (take_word(&p, "COMMIT") || take_word(&p, "END")) {
        c.kind = SQL_CONTROL_COMMIT;
        (void)take_transaction(&p);
    } else if (take_word(&p, "ROLLBACK")) {
        (void)take_transaction(&p);
        c.kind = take_word(&p, "TO") ? SQL_CONTROL_ROLLBACK_TO : SQL_CONTROL_ROLLBACK;
    } else if (take_word(&p, "SAVEPOINT")) {
        c.kind = SQL_CONTROL_SAVEPOINT;
    } else if (take_word(&p, "RELEASE")) {
        c.kind = SQL_CONTROL_RELEASE;
    }
    if (c.kind > SQL_CONTROL_SAVEPOINT)
        (void)take_word(&p, "SAVEPOINT");
    if (c.kind >= SQL_CONTROL_SAVEPOINT && (c.name = take_name(&p)) == 0)
        c.kind = SQL_CONTROL_NONE;
    if (p.next.kind != SQL_TOKEN_END && p.next.kind != SQL_TOKEN_SEMICOLON)
        c.kind = SQL_CONTROL_NONE;
    return c;
}

const char *sql_transaction_mode_name(enum sql_transaction_mode mode)
{
    static const char *const names[] = {[SQL_TRANSACTION_WRITE] = "write",
                                        [SQL_TRANSACTION_CONCURRENT] = "concurrent",
                                        [SQL_TRANSACTION_EXCLUSIVE] = "exclusive",
                                        [SQL_TRANSACTION_DEFERRED] = "deferred",
                                        [SQL_TRANSACTION_READ] = "read"};
    return names[mode];
}

enum sql_effect sql_effect_of(struct slice sql)
{
    const struct slice first = sql_first_token(sql).text;

    if (text_is_one_of(first, "SELECT VALUES"))
        return SQL_EFFECT_READS;
    if (text_is_one_of(first, "INSERT UPDATE DELETE REPLACE CREATE DROP ALTER"))
        return SQL_EFFECT_WRITES;
    return SQL_EFFECT_UNKNOWN;
}

bool sql_creates_temporary(struct slice statement)
{
    static const char *const before_name[] = {"VIRTUAL", "UNIQUE", "TABLE", "VIEW",  "INDEX",
                                              "TRIGGER", "IF",     "NOT",   "EXISTS"};
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, statement);
    if (!sql_token_is(sql_tokens_first(&tokens), "CREATE"))
        return false;
    struct sql_token t = sql_tokens_next(&tokens);
    if (sql_token_is(t, "TEMP") || sql_token_is(t, "TEMPORARY"))
        return true;
    for (size_t i = 0; i < sizeof(before_name) / sizeof(before_name[0]); i++)
        if (sql_token_is(t, before_name[i]))
            t = sql_tokens_next(&tokens);
    return sql_token_is(sql_token_unquoted(t), "temp") &&
           slice_equal_str(sql_tokens_next(&tokens).text, ".");
}

bool sql_is_insert(struct slice statement)
{
    return sql_begins_with(statement, "INSERT REPLACE") ||
           (sql_begins_with(statement, "WITH") && sql_has_word(statement, "INTO"));
}

bool sql_changes_schema(struct slice statement)
{
    return sql_begins_with(statement, "CREATE ALTER DROP");
}
