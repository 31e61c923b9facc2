/* sql_normalize.c — replaces the values of a statement by "?", and shortens its lists. The result is
 * still SQL, so that a client can ask for its plan. It runs for every prepared statement, so it
 * reads the tokens once, and decides by the two that precede each. */
#include <rq/sql/normalize.h>

#include <rq/util/text.h>

enum { DEPTH_MAX = 16 }; /* of parentheses; deeper lists are not shortened */
static const char cut_text[] = " ...";

/* What a token means for the next one. */
enum role {
    ROLE_OPERAND, /* also any keyword without a role */
    ROLE_QUOTED_NAME,
    ROLE_COLUMN_NUMBER, /* of ORDER BY or GROUP BY */
    ROLE_CONSTANT,      /* NULL, TRUE, FALSE */
    ROLE_RAISE,
    ROLE_OPERATOR, /* an expression follows */
    ROLE_OPEN,
    ROLE_CLOSE,
    ROLE_COMMA,
    ROLE_DOT,
    ROLE_BEFORE_NAME,
    ROLE_BEFORE_TABLE, /* a list of columns may follow the table */
    ROLE_AS,
    ROLE_BY,
    ROLE_DEFAULT,
    ROLE_DISTINCT,
    ROLE_IN,
    ROLE_IS,
    ROLE_SELECT,
    ROLE_VALUES,
};

enum list_kind { LIST_NONE, LIST_VALUES, LIST_COLUMNS, LIST_RAISE, LIST_TYPE_SIZES };

struct normalizer {
    struct sql_tokens tokens;
    struct sql_names *names;
    struct sql_normalized *out;
    bool is_cut;
    enum role last, before_last;
    bool in_table_name;
    size_t depth;
    enum list_kind lists[DEPTH_MAX + 1]; /* by depth */
};

/* ---- names ----------------------------------------------------------------------------------- */

/* FNV-1a, ignoring ASCII case. */
static uint64_t hash_add(uint64_t hash, struct slice text)
{
    const uint64_t prime = UINT64_C(0x100000001b3);

    for (size_t i = 0; i < text.len; i++)
        hash = (hash ^ slice_byte_lower(text.data[i])) * prime;
    return (hash ^ (hash >> 32)) * prime;
}

static bool names_contain(const struct sql_names *names, struct slice name)
{
    const uint32_t hash = (uint32_t)hash_add(1, name);

    for (uint32_t i = 0; i < names->count; i++)
        if (names->hashes[i] == hash)
            return true;
    return false;
}

void sql_names_add(struct sql_names *names, struct slice name)
{
    if (names->count < SQL_NAMES_MAX && !names_contain(names, name))
        names->hashes[names->count++] = (uint32_t)hash_add(1, name);
}

/* ---- tokens ---------------------------------------------------------------------------------- */

static enum role word_role(struct slice word)
{
    enum { LEN_MAX = 10, SAME_LEN_MAX = 8 };
    static const struct keyword {
        char text[LEN_MAX + 1];
        uint8_t role;
    } by_len[LEN_MAX + 1][SAME_LEN_MAX + 1] = {
        [2] = {{"as", ROLE_AS}, {"by", ROLE_BY}, {"in", ROLE_IN}, {"is", ROLE_IS}},
        [3] = {{"and", ROLE_OPERATOR}, {"not", ROLE_IS}},
        [4] = {{"else", ROLE_OPERATOR},
               {"from", ROLE_BEFORE_NAME},
               {"into", ROLE_BEFORE_TABLE},
               {"join", ROLE_BEFORE_NAME},
               {"null", ROLE_CONSTANT},
               {"then", ROLE_OPERATOR},
               {"true", ROLE_CONSTANT},
               {"with", ROLE_SELECT}},
        [5] = {{"false", ROLE_CONSTANT},
               {"index", ROLE_BEFORE_NAME},
               {"limit", ROLE_OPERATOR},
               {"raise", ROLE_RAISE},
               {"table", ROLE_BEFORE_TABLE}},
        [6] = {{"select", ROLE_SELECT}, {"update", ROLE_BEFORE_NAME}, {"values", ROLE_VALUES}},
        [7] = {{"between", ROLE_OPERATOR}, {"default", ROLE_DEFAULT}},
        [8] = {{"distinct", ROLE_DISTINCT}},
        [10] = {{"references", ROLE_BEFORE_TABLE}},
    };

    if (word.len > LEN_MAX)
        return ROLE_OPERAND;
    const uint8_t first = slice_byte_lower(word.data[0]);
    for (const struct keyword *k = by_len[word.len]; k->text[0]; k++)
        if ((uint8_t)k->text[0] == first && slice_equal_nocase(word, slice_of(k->text, word.len)))
            return (enum role)k->role;
    return ROLE_OPERAND;
}

static enum role role_of(struct sql_token t)
{
    if (t.kind == SQL_TOKEN_WORD)
        return word_role(t.text);
    if (t.kind != SQL_TOKEN_PUNCT)
        return t.kind == SQL_TOKEN_QUOTED ? ROLE_QUOTED_NAME : ROLE_OPERAND;
    switch (t.text.data[0]) {
    case '(':
        return ROLE_OPEN;
    case ')':
        return ROLE_CLOSE;
    case ',':
        return ROLE_COMMA;
    case '.':
        return ROLE_DOT;
    default:
        return ROLE_OPERATOR;
    }
}

static struct sql_token peek(const struct normalizer *n)
{
    struct sql_tokens ahead = n->tokens;

    return sql_tokens_next(&ahead);
}

static enum list_kind list_of(const struct normalizer *n)
{
    return n->depth <= DEPTH_MAX ? n->lists[n->depth] : LIST_NONE;
}

static void list_set(struct normalizer *n, enum list_kind kind)
{
    if (n->depth <= DEPTH_MAX)
        n->lists[n->depth] = kind;
}

/* ---- values ---------------------------------------------------------------------------------- */

static bool is_literal(const struct normalizer *n, struct sql_token t)
{
    if (t.kind == SQL_TOKEN_QUOTED)
        return t.text.data[0] == '"' && n->names &&
               !names_contain(n->names, sql_token_unquoted(t).text);
    return t.kind != SQL_TOKEN_WORD && t.kind != SQL_TOKEN_PUNCT && t.kind != SQL_TOKEN_SEMICOLON;
}

/* Returns true if the grammar allows only a name in the place of the current token. */
static bool must_be_name(const struct normalizer *n)
{
    if (n->last == ROLE_BEFORE_NAME)
        return n->before_last != ROLE_DISTINCT; /* the operator IS DISTINCT FROM */
    if (n->last == ROLE_AS || n->last == ROLE_BEFORE_TABLE || n->last == ROLE_DOT ||
        n->last == ROLE_QUOTED_NAME)
        return true;
    if (list_of(n) == LIST_COLUMNS && (n->last == ROLE_OPEN || n->last == ROLE_COMMA))
        return true;
    struct sql_tokens ahead = n->tokens;
    const struct sql_token next = sql_tokens_next(&ahead);
    if (sql_token_is(next, "AS")) /* a common table expression */
        return sql_token_is(sql_tokens_next(&ahead), "(");
    return sql_token_is(next, ".") || sql_token_is(next, "(");
}

static bool is_column_number(const struct normalizer *n, struct sql_token t)
{
    if (n->last != ROLE_BY && (n->last != ROLE_COMMA || n->before_last != ROLE_COLUMN_NUMBER))
        return false;
    const struct sql_token next = peek(n);
    return t.text.len <= 2 && (next.kind == SQL_TOKEN_END ||
                               text_is_one_of(next.text, ", ) ; ASC DESC HAVING LIMIT ORDER"));
}

/* If t is the sign of a number, skips that number and returns true. */
static bool signed_number_take(struct normalizer *n, struct sql_token t)
{
    if (t.text.len != 1 || (t.text.data[0] != '-' && t.text.data[0] != '+'))
        return false;
    if (n->last < ROLE_OPERATOR || n->last == ROLE_CLOSE || peek(n).kind != SQL_TOKEN_NUMBER)
        return false;
    (void)sql_tokens_next(&n->tokens);
    return true;
}

static bool is_value(struct normalizer *n, struct sql_token t, enum role role)
{
    if (t.kind == SQL_TOKEN_PUNCT)
        return signed_number_take(n, t);
    if (n->last == ROLE_DEFAULT) /* here any name is a string; but there is also SET DEFAULT ON … */
        return !text_is_one_of(t.text, "VALUES ON CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP");
    if (n->last == ROLE_COMMA && list_of(n) == LIST_RAISE && sql_token_is(peek(n), ")"))
        return true; /* the message may be written like a name */
    if (t.kind == SQL_TOKEN_NUMBER && list_of(n) == LIST_TYPE_SIZES)
        return false; /* the grammar allows no parameter here */
    if (t.kind == SQL_TOKEN_WORD)
        return role == ROLE_CONSTANT && n->last != ROLE_IS;
    if (role == ROLE_COLUMN_NUMBER || !is_literal(n, t))
        return false;
    if (t.kind != SQL_TOKEN_QUOTED || !must_be_name(n))
        return true;
    sql_names_add(n->names, sql_token_unquoted(t).text);
    return false;
}

/* After a comma in a list: skips the next element and returns true, if it has a value and no query.
 * Of rows, the element ends with its parenthesis. */
static bool element_skip(struct normalizer *n)
{
    struct sql_tokens ahead = n->tokens, end = ahead;
    bool has_value = false;
    size_t depth = 0;

    for (struct sql_token t; (t = sql_tokens_next(&ahead)).kind != SQL_TOKEN_END;) {
        const enum role role = role_of(t);
        if (role == ROLE_SELECT)
            return false;
        if (depth == 0 && (role == ROLE_COMMA || role == ROLE_CLOSE))
            break;
        has_value = has_value || role == ROLE_CONSTANT || is_literal(n, t);
        end = ahead;
        depth += role == ROLE_OPEN;
        if (role == ROLE_CLOSE && --depth == 0)
            break;
    }
    if (has_value)
        n->tokens = end;
    return has_value;
}

/* ---- the statement --------------------------------------------------------------------------- */

static void put(struct normalizer *n, struct slice text, bool after_space)
{
    struct sql_normalized *out = n->out;

    out->id = hash_add(out->id, text);
    if (n->is_cut)
        return;
    n->is_cut = out->len + text.len + sizeof(cut_text) > sizeof(out->text);
    if (n->is_cut)
        text = slice_str(cut_text);
    else if (after_space && out->len > 0)
        out->text[out->len++] = ' ';
    if (text.len == 1)
        out->text[out->len] = (char)text.data[0];
    else
        memcpy(out->text + out->len, text.data, text.len);
    out->len += text.len;
}

/* Notes where the next token is. */
static void advance(struct normalizer *n, enum role role)
{
    const bool follows_table = n->in_table_name;

    if (role == ROLE_OPEN) {
        n->depth++;
        list_set(n, follows_table ? LIST_COLUMNS : LIST_NONE);
        if (n->last == ROLE_IN)
            list_set(n, LIST_VALUES);
        else if (n->last == ROLE_RAISE && !follows_table)
            list_set(n, LIST_RAISE);
        else if (n->last == ROLE_OPERAND && n->before_last == ROLE_AS)
            list_set(n, LIST_TYPE_SIZES);
    } else if (role == ROLE_CLOSE) {
        n->depth -= n->depth > 0;
    } else if (role == ROLE_VALUES) {
        list_set(n, LIST_VALUES);
    } else if (role == ROLE_SELECT ||
               (n->last == ROLE_CLOSE && role != ROLE_COMMA && list_of(n) == LIST_VALUES)) {
        list_set(n, LIST_NONE);
    }
    n->in_table_name = n->last == ROLE_BEFORE_TABLE ||
                       (follows_table && (role == ROLE_DOT || n->last == ROLE_DOT));
    n->before_last = n->last;
    n->last = role;
}

/* Returns the tokens after which the rest of this statement can have values without quotes, or NULL.
 * Programs also generate the names of savepoints. */
static const char *last_tokens_of(const struct normalizer *n, struct sql_token first)
{
    if (sql_token_is(first, "SELECT") || sql_token_is(first, "INSERT") ||
        sql_token_is(first, "UPDATE")) /* for speed */
        return NULL;
    if (text_is_one_of(first.text, "PRAGMA RELEASE ROLLBACK SAVEPOINT VACUUM"))
        return "= ( RELEASE TO SAVEPOINT INTO";
    return sql_token_is(peek(n), "VIRTUAL") ? "(" : NULL;
}

void sql_normalize(struct slice statement, struct sql_names *names, struct sql_normalized *out)
{
    struct normalizer n = {.tokens.input = statement, .names = names, .out = out};
    struct sql_token t = sql_tokens_first(&n.tokens);
    const char *last_tokens = last_tokens_of(&n, t);

    out->id = 1;
    out->len = 0;
    for (size_t end = 0; t.kind != SQL_TOKEN_END;
         end = n.tokens.at, t = sql_tokens_next(&n.tokens)) {
        enum role role = role_of(t);
        if (t.kind == SQL_TOKEN_SEMICOLON && peek(&n).kind == SQL_TOKEN_END)
            return;
        if (role == ROLE_COMMA && list_of(&n) == LIST_VALUES && element_skip(&n))
            continue;
        if (t.kind == SQL_TOKEN_NUMBER && is_column_number(&n, t))
            role = ROLE_COLUMN_NUMBER;
        const bool hides = is_value(&n, t, role);
        put(&n, hides ? slice_str("?") : t.text, t.text.data != statement.data + end);
        if (last_tokens && text_is_one_of(t.text, last_tokens)) {
            put(&n, slice_str(role == ROLE_OPEN ? "?)" : "?"), role != ROLE_OPEN);
            return;
        }
        advance(&n, hides ? ROLE_OPERAND : role);
    }
}
