/* sql_redact.c — removes values from statements and errors (rq/sql/redact.h). */
#include <rq/sql/redact.h>

#include <rq/sql/message.h>
#include <rq/sql/normalize.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

/* Only the start is shown, and a statement can have many megabytes. */
static struct slice start_of(struct slice sql)
{
    return slice_of(sql.data, min_u64(sql.len, SQL_NORMALIZED_BYTES));
}

static void normalized_copy(struct slice statement, struct sql_names *names, char *out, size_t cap)
{
    struct sql_normalized normalized;

    sql_normalize(statement, names, &normalized);
    (void)text_copy(out, cap, slice_of(normalized.text, normalized.len));
}

/* Shows the tokens that have been read, and marks that others follow. */
static const char *read_tokens_copy(struct sql_tokens *tokens, char *out, size_t cap)
{
    struct sql_names none = {0};

    normalized_copy(slice_of(tokens->input.data, tokens->at), &none, out, cap);
    if (sql_tokens_first(tokens).kind != SQL_TOKEN_END) {
        const size_t len = strlen(out);
        (void)text_copy(out + len, cap - len, slice_str(" ..."));
    }
    return out;
}

const char *sql_redact_unchecked(struct slice sql, char *out, size_t cap)
{
    static const char command_words[] =
        "ALTER ANALYZE BEGIN COMMIT CREATE DELETE DROP EXISTS FROM IF IGNORE INDEX INSERT INTO NOT "
        "OR PRAGMA REINDEX REPLACE SELECT TABLE TRIGGER UNIQUE UPDATE VACUUM VIEW WITH";
    struct sql_tokens tokens, ahead;
    struct sql_token t;
    bool name_follows = false;

    sql_tokens_init(&tokens, start_of(sql));
    ahead = tokens;
    for (t = sql_tokens_first(&ahead); text_is_one_of(t.text, command_words);
         t = sql_tokens_next(&ahead)) {
        name_follows = text_is_one_of(t.text, "EXISTS FROM INDEX INTO TABLE TRIGGER UPDATE VIEW");
        tokens = ahead;
    }
    if (name_follows && (t.kind == SQL_TOKEN_WORD || t.kind == SQL_TOKEN_QUOTED))
        tokens = ahead;
    return read_tokens_copy(&tokens, out, cap);
}

const char *sql_redact(struct slice sql, char *out, size_t cap)
{
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, start_of(sql));
    struct sql_token t = sql_tokens_first(&tokens);
    while (t.kind != SQL_TOKEN_END && t.kind != SQL_TOKEN_STRING && t.kind != SQL_TOKEN_SEMICOLON)
        t = sql_tokens_next(&tokens);
    return read_tokens_copy(&tokens, out, cap);
}

/* SQLite takes an unknown name in double quotes as a string, but only within an expression. So the
 * tokens before the first word that can begin one are names. */
const char *sql_redact_schema(struct slice statement, char *out, size_t cap)
{
    struct sql_names names = {0};
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, start_of(statement));
    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;) {
        if (text_is_one_of(t.text, "AS BEGIN CHECK WHEN WHERE"))
            break;
        if (t.kind == SQL_TOKEN_QUOTED)
            sql_names_add(&names, sql_token_unquoted(t).text);
    }
    normalized_copy(start_of(statement), &names, out, cap);
    return out;
}

/* Any text can come from RAISE() or from an extension, so only known errors are shown. */
struct slice sql_redact_error(struct slice error)
{
    static const struct {
        const char *start;
        bool has_only_names; /* after the start */
    } known[] = {
        {"UNIQUE constraint failed", true},
        {"NOT NULL constraint failed", true},
        {"FOREIGN KEY constraint failed", false},
        {"CHECK constraint failed", false},
        {"no such table", true},
        {"no such function", true},
        {"no such column", false},
        {"datatype mismatch", false},
        {"database or disk is full", false},
        {"incomplete input", false},
        {"integer overflow", false},
        {"malformed JSON", false},
        {"string or blob too big", false},
        {"unrecognized token", false},
    };

    if (sql_message_of(error) == SQL_MESSAGE_SYNTAX)
        return slice_str("syntax error");
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
        if (slice_begins_with(error, known[i].start))
            return known[i].has_only_names ? error : slice_str(known[i].start);
    return slice_str("an error of SQL, whose text is not logged because it may contain values");
}
