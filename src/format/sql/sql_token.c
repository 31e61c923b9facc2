/* sql_token.c — splits SQL text into tokens, with the rules of SQLite's tokenizer (SQLite
 * tokenize.c, "sqlite3GetToken").
 *
 * A check before the execution must split the text exactly as SQLite does. Otherwise a comment or a
 * quote could hide a statement from the check. Two rules are unusual, but intended: a NUL byte ends
 * the text, as in sqlite3_prepare; and "slash star" as the last two bytes is two operators, not a
 * comment.
 *
 * All accesses are inside of the slice: byte_at() returns 0 after its end, which all rules treat as
 * the end. */
#include <rq/sql.h>

#include <rq/limits.h>
#include <rq/util/text.h>

/* Returns byte i of s; 0 after the end. */
static uint8_t byte_at(struct slice s, size_t i)
{
    return i < s.len ? s.data[i] : 0;
}

static bool is_space(uint8_t c) /* white space; 0x0b is not allowed as the first character */
{
    return c == ' ' || (c >= 0x09 && c <= 0x0d);
}

static bool is_digit(uint8_t c)
{
    return c >= '0' && c <= '9';
}

static bool is_hex(uint8_t c)
{
    return is_digit(c) || (slice_byte_lower(c) >= 'a' && slice_byte_lower(c) <= 'f');
}

static bool is_word_start(uint8_t c)
{
    return ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '_' || c >= 0x80;
}

static bool is_word(uint8_t c)
{
    return is_word_start(c) || is_digit(c) || c == '$';
}

/* ---- white space and comments ---------------------------------------------------------------- */

static size_t line_comment_len(struct slice s)
{
    size_t i = 2;
    while (byte_at(s, i) != 0 && byte_at(s, i) != '\n')
        i++;
    return i;
}

/* An unterminated comment ends at the end of the text. */
static size_t block_comment_len(struct slice s)
{
    size_t i = 2;
    while (byte_at(s, i) != 0 && (byte_at(s, i) != '*' || byte_at(s, i + 1) != '/'))
        i++;
    return byte_at(s, i) ? i + 2 : i;
}

/* Returns the length of the white space or comment at the start of s; 0: none. */
static size_t space_len(struct slice s)
{
    uint8_t c = byte_at(s, 0);
    size_t i = 1;

    if (c > '/' && c != 0xEF) /* most tokens */
        return 0;
    if (c == '-' && byte_at(s, 1) == '-')
        return line_comment_len(s);
    if (c == '/' && byte_at(s, 1) == '*' && byte_at(s, 2) != 0)
        return block_comment_len(s);
    if (c == 0xEF && byte_at(s, 1) == 0xBB && byte_at(s, 2) == 0xBF)
        return 3; /* byte order mark */
    if (!is_space(c) || c == 0x0b)
        return 0;
    while (is_space(byte_at(s, i)))
        i++;
    return i;
}

/* ---- tokens ---------------------------------------------------------------------------------- */

/* 'x', "x", `x`: a doubled delimiter is part of the text. */
static size_t quoted_len(struct slice s, enum sql_token_kind *kind)
{
    uint8_t quote = byte_at(s, 0);
    size_t i = 1;

    for (; byte_at(s, i) != 0; i++) {
        if (byte_at(s, i) != quote)
            continue;
        if (byte_at(s, i + 1) != quote) {
            *kind = quote == '\'' ? SQL_TOKEN_STRING : SQL_TOKEN_QUOTED;
            return i + 1;
        }
        i++;
    }
    return i; /* unterminated: ILLEGAL */
}

static size_t bracketed_len(struct slice s, enum sql_token_kind *kind)
{
    size_t i = 1;
    while (byte_at(s, i) != 0 && byte_at(s, i) != ']')
        i++;
    if (byte_at(s, i) == 0)
        return i;
    *kind = SQL_TOKEN_QUOTED;
    return i + 1;
}

static size_t blob_len(struct slice s, enum sql_token_kind *kind)
{
    size_t i = 2;
    while (is_hex(byte_at(s, i)))
        i++;
    if (byte_at(s, i) == '\'' && i % 2 == 0)
        *kind = SQL_TOKEN_STRING;
    while (byte_at(s, i) != 0 && byte_at(s, i) != '\'')
        i++;
    return byte_at(s, i) ? i + 1 : i;
}

static size_t digits_end(struct slice s, size_t i)
{
    while (is_digit(byte_at(s, i))) /* 1_000 */
        i += byte_at(s, i + 1) == '_' && is_digit(byte_at(s, i + 2)) ? 2 : 1;
    return i;
}

static size_t number_len(struct slice s, enum sql_token_kind *kind)
{
    size_t i;

    *kind = SQL_TOKEN_NUMBER;
    if (byte_at(s, 0) == '0' && slice_byte_lower(byte_at(s, 1)) == 'x' && is_hex(byte_at(s, 2))) {
        for (i = 3; is_hex(byte_at(s, i)) || byte_at(s, i) == '_'; i++)
            ;
        return i;
    }
    i = digits_end(s, 0);
    if (byte_at(s, i) == '.')
        i = digits_end(s, i + 1);
    if (slice_byte_lower(byte_at(s, i)) == 'e') {
        bool sign = byte_at(s, i + 1) == '+' || byte_at(s, i + 1) == '-';
        if (is_digit(byte_at(s, i + 1 + sign)))
            i = digits_end(s, i + 1 + sign);
    }
    for (; is_word(byte_at(s, i)); i++)
        *kind = SQL_TOKEN_ILLEGAL; /* 1abc */
    return i;
}

/* :a @a $a #a, and Tcl's $a::b(c). ILLEGAL without a name, or with an open parenthesis. */
static size_t named_variable_len(struct slice s, enum sql_token_kind *kind)
{
    size_t i = 1;
    size_t name_bytes = 0;

    for (;; i++) {
        uint8_t c = byte_at(s, i);
        if (is_word(c)) {
            name_bytes++;
        } else if (c == '(' && name_bytes > 0) {
            do {
                c = byte_at(s, ++i);
            } while (c != 0 && !is_space(c) && c != ')');
            if (c != ')')
                return i;
            i++;
            break;
        } else if (c == ':' && byte_at(s, i + 1) == ':') {
            i++;
        } else {
            break;
        }
    }
    if (name_bytes > 0)
        *kind = SQL_TOKEN_VARIABLE;
    return i;
}

/* Returns the length of the longest operator at the start of s; 0: none. */
static size_t punct_len(struct slice s)
{
    const uint8_t next = byte_at(s, 1);

    switch (s.data[0]) {
    case '-':
        if (next != '>')
            return 1;
        return byte_at(s, 2) == '>' ? 3 : 2;
    case '<':
        return next == '=' || next == '>' || next == '<' ? 2 : 1;
    case '>':
        return next == '=' || next == '>' ? 2 : 1;
    case '=':
    case '|':
        return next == s.data[0] ? 2 : 1;
    case '!':
        return next == '=' ? 2 : 0;
    default: /* the range is ( ) * + , - . / */
        return (s.data[0] >= '(' && s.data[0] <= '/') || s.data[0] == '%' || s.data[0] == '&' ||
               s.data[0] == '~';
    }
}

static size_t word_len(struct slice s)
{
    size_t i = 1;
    while (i < s.len && is_word(s.data[i]))
        i++;
    return i;
}

static size_t other_len(struct slice s, enum sql_token_kind *kind)
{
    size_t len = punct_len(s);
    if (len == 0)
        return 1; /* ILLEGAL: no token starts with this byte */
    *kind = SQL_TOKEN_PUNCT;
    return len;
}

/* Returns the length of the token at the start of s (not empty, no white space). *kind is ILLEGAL
 * on entry. */
static size_t token_len(struct slice s, enum sql_token_kind *kind)
{
    uint8_t c = byte_at(s, 0);

    if ((c == 'x' || c == 'X') && byte_at(s, 1) == '\'')
        return blob_len(s, kind);
    if (is_word_start(c)) {
        *kind = SQL_TOKEN_WORD;
        return word_len(s);
    }
    if (is_digit(c) || (c == '.' && is_digit(byte_at(s, 1))))
        return number_len(s, kind);
    switch (c) {
    case ';':
        *kind = SQL_TOKEN_SEMICOLON;
        return 1;
    case '\'':
    case '"':
    case '`':
        return quoted_len(s, kind);
    case '[':
        return bracketed_len(s, kind);
    case '?':
        *kind = SQL_TOKEN_VARIABLE;
        return digits_end(s, 1);
    case ':':
    case '@':
    case '$':
    case '#':
        return named_variable_len(s, kind);
    default:
        return other_len(s, kind);
    }
}

void sql_tokens_init(struct sql_tokens *t, struct slice sql)
{
    t->input = sql;
    t->at = 0;
}

struct sql_token sql_tokens_next(struct sql_tokens *t)
{
    struct sql_token token = {SQL_TOKEN_END, slice_of(NULL, 0)};

    while (t->at < t->input.len) {
        struct slice rest = slice_of(t->input.data + t->at, t->input.len - t->at);
        size_t len = space_len(rest);
        if (len > 0) {
            t->at += len;
            continue;
        }
        if (rest.data[0] == 0)
            break; /* SQLite stops here, so later bytes are never executed */
        token.kind = SQL_TOKEN_ILLEGAL;
        len = token_len(rest, &token.kind);
        token.text = slice_of(rest.data, len);
        t->at += len;
        break;
    }
    return token;
}

bool sql_token_is(struct sql_token t, const char *word)
{
    for (size_t i = 0; i < t.text.len; i++)
        if (word[i] == '\0' ||
            slice_byte_lower(t.text.data[i]) != slice_byte_lower((uint8_t)word[i]))
            return false;
    return word[t.text.len] == '\0';
}

struct sql_token sql_token_unquoted(struct sql_token t)
{
    if (t.kind == SQL_TOKEN_QUOTED || t.kind == SQL_TOKEN_STRING)
        t.text = slice_of(t.text.data + 1, t.text.len - 2);
    return t;
}

uint32_t sql_variable_number(struct slice variable)
{
    uint32_t number = 0;

    for (size_t i = 1; i < variable.len && number <= LIMIT_PARAMS_PER_STATEMENT; i++)
        number = number * 10 + (uint32_t)(variable.data[i] - '0');
    return number;
}

struct sql_token sql_tokens_first(struct sql_tokens *t)
{
    struct sql_token token;

    do {
        token = sql_tokens_next(t);
    } while (token.kind == SQL_TOKEN_SEMICOLON);
    return token;
}

bool sql_has_word(struct slice sql, const char *word)
{
    struct sql_tokens tokens;
    struct sql_token t;

    sql_tokens_init(&tokens, sql);
    do {
        t = sql_tokens_next(&tokens);
    } while (t.kind != SQL_TOKEN_END && !sql_token_is(t, word));
    return t.kind != SQL_TOKEN_END;
}

struct sql_token sql_first_token(struct slice sql)
{
    return sql_tokens_first(&(struct sql_tokens){.input = sql});
}

struct sql_token sql_last_token(struct slice sql)
{
    struct sql_tokens tokens = {.input = sql};
    struct sql_token last = {.kind = SQL_TOKEN_END};

    for (struct sql_token t; (t = sql_tokens_next(&tokens)).kind != SQL_TOKEN_END;)
        last = t;
    return last;
}

bool sql_begins_with(struct slice sql, const char *words)
{
    return text_is_one_of(sql_first_token(sql).text, words);
}

bool sql_tokens_take(struct sql_tokens *t, const char *words)
{
    struct sql_tokens expected, at = *t;

    sql_tokens_init(&expected, slice_str(words));
    for (struct sql_token w; (w = sql_tokens_next(&expected)).kind != SQL_TOKEN_END;)
        if (!slice_equal_nocase(sql_tokens_next(&at).text, w.text))
            return false;
    *t = at;
    return true;
}

static struct slice tokens_until(struct sql_tokens *t, const char *separator, bool semicolon_ends)
{
    struct slice text = slice_of(t->input.data + t->at, 0);

    for (int depth = 0;;) {
        struct sql_tokens after = *t;
        const struct sql_token token = sql_tokens_next(&after);
        if (token.kind == SQL_TOKEN_END || (semicolon_ends && token.kind == SQL_TOKEN_SEMICOLON) ||
            (depth == 0 && (slice_equal_str(token.text, ")") ||
                            (separator && slice_equal_str(token.text, separator)))))
            return text;
        depth += slice_equal_str(token.text, "(") - slice_equal_str(token.text, ")");
        text.data = text.len > 0 ? text.data : token.text.data;
        text.len = (size_t)(token.text.data - text.data) + token.text.len;
        *t = after;
    }
}

struct slice sql_tokens_until(struct sql_tokens *t, const char *separator)
{
    return tokens_until(t, separator, true);
}

struct slice sql_tokens_argument(struct sql_tokens *t)
{
    return tokens_until(t, ",", false);
}
