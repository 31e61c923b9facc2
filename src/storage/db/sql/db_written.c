/* db_written.c — lists the tables and the columns that statements write.
 *
 * SQLite's hook shows the values of a row, but not that an UPDATE has assigned a column its former value.
 * The tokens show it exactly, because UPDATE, DELETE, INTO and SET are reserved words
 * (https://sqlite.org/lang_update.html). */
#include "db_change_int.h"

struct parser {
    struct sql_tokens tokens;
    struct db_written written;
    void (*visit)(void *ctx, const struct db_written *w);
    void *ctx;
};

bool db_token_names(struct sql_token t, const char *name)
{
    const struct slice text = sql_token_unquoted(t).text;
    const bool doubles_quotes = text.len < t.text.len && t.text.data[0] != '[';

    for (size_t at = 0; at < text.len; at++, name++) {
        if (!*name || slice_byte_lower(text.data[at]) != slice_byte_lower((uint8_t)*name))
            return false;
        at += doubles_quotes && text.data[at] == t.text.data[0];
    }
    return *name == '\0';
}

static struct sql_token token_peek(struct sql_tokens t)
{
    return sql_tokens_next(&t);
}

static bool is_punctuation(struct sql_token t, const char *text)
{
    return t.kind == SQL_TOKEN_PUNCT && slice_equal_str(t.text, text);
}

static bool is_one_of(struct sql_token t, const char *words)
{
    return t.kind == SQL_TOKEN_WORD && sql_begins_with(t.text, words);
}

static void table_take(struct parser *p, bool deletes)
{
    p->written.table = sql_tokens_next(&p->tokens);
    if (sql_tokens_take(&p->tokens, "."))
        p->written.table = sql_tokens_next(&p->tokens);
    p->written.deletes = deletes;
    p->written.column.kind = SQL_TOKEN_END;
    p->visit(p->ctx, &p->written);
}

static bool ends_value(struct sql_token previous, struct sql_token t)
{
    if (sql_token_is(t, "FROM"))
        return !sql_token_is(previous, "DISTINCT");
    return is_punctuation(t, ",") || is_one_of(t, "WHERE RETURNING ORDER LIMIT ON");
}

/* Any word that could be a column or a table counts, so an operator such as AND does too. */
static bool may_name_data(struct sql_token previous, struct sql_token t, struct sql_token next)
{
    if (t.kind != SQL_TOKEN_WORD)
        return t.kind == SQL_TOKEN_QUOTED || is_punctuation(t, ".");
    const bool is_function = is_punctuation(next, "("), is_type = sql_token_is(previous, "AS");
    return !is_function && !is_type &&
           !is_one_of(t, "AS NULL CURRENT_DATE CURRENT_TIME CURRENT_TIMESTAMP");
}

/* Moves behind the expression of an assignment. */
static enum db_assigned value_take(struct sql_tokens *tokens)
{
    struct sql_token previous = {.kind = SQL_TOKEN_END}, t = token_peek(*tokens);
    bool uses_data = false;

    for (int depth = 0; t.kind != SQL_TOKEN_END && t.kind != SQL_TOKEN_SEMICOLON;) {
        if (depth == 0 && ends_value(previous, t))
            break;
        depth += is_punctuation(t, "(") - is_punctuation(t, ")");
        (void)sql_tokens_next(tokens);
        const struct sql_token next = token_peek(*tokens);
        uses_data |= may_name_data(previous, t, next);
        previous = t;
        t = next;
    }
    return uses_data ? DB_ASSIGNED_COMPUTED : DB_ASSIGNED_CONSTANT;
}

/* column = value, or (column, …) = value. */
static void assignment_take(struct parser *p)
{
    const bool is_list = sql_tokens_take(&p->tokens, "(");
    struct sql_tokens names = p->tokens;

    if (is_list)
        (void)sql_tokens_until(&p->tokens, NULL);
    (void)sql_tokens_next(&p->tokens); /* the name, or ")" */
    p->written.assigned = value_take(&p->tokens);
    do {
        p->written.column = sql_tokens_next(&names);
        p->visit(p->ctx, &p->written);
    } while (sql_tokens_take(&names, ","));
}

void db_written_each(struct slice sql, void (*visit)(void *ctx, const struct db_written *w),
                     void *ctx)
{
    struct parser p = {.visit = visit, .ctx = ctx};

    sql_tokens_init(&p.tokens, sql);
    for (struct sql_token t; (t = sql_tokens_next(&p.tokens)).kind != SQL_TOKEN_END;) {
        if (sql_token_is(t, "INTO")) {
            table_take(&p, false);
        } else if (sql_token_is(t, "DELETE") && sql_tokens_take(&p.tokens, "FROM")) {
            table_take(&p, true);
        } else if (sql_token_is(t, "UPDATE") && !sql_token_is(token_peek(p.tokens), "SET")) {
            if (sql_tokens_take(&p.tokens, "OR"))
                (void)sql_tokens_next(&p.tokens);
            table_take(&p, false);
        } else if (sql_token_is(t, "SET")) {
            p.written.list++;
            do
                assignment_take(&p);
            while (sql_tokens_take(&p.tokens, ","));
        }
    }
}
