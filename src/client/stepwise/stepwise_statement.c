/* stepwise_statement.c — splits a DELETE or an UPDATE into its clauses. SQLite checks what is inside them. */
#include "stepwise_int.h"

#include <rq/sql.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

static const char usage[] =
    "it takes DELETE FROM table [AS alias] [WHERE …], or UPDATE table [AS alias] SET … [FROM …] "
    "[WHERE …]";

/* Returns false if the next token is no name. */
static bool name_take(struct sql_tokens *t, struct buf *out)
{
    const struct sql_token token = sql_tokens_next(t);
    const struct slice name = sql_token_unquoted(token).text;

    if (token.kind != SQL_TOKEN_WORD && token.kind != SQL_TOKEN_QUOTED)
        return false;
    const uint8_t first = token.text.data[0];
    const bool doubles_quotes = token.kind == SQL_TOKEN_QUOTED && first != '[';
    for (size_t i = 0; i < name.len; i++) {
        (void)buf_append_byte(out, name.data[i]);
        i += doubles_quotes && name.data[i] == first;
    }
    return true;
}

static bool head_take(struct sql_tokens *t, struct stepwise_statement *s, bool *is_update)
{
    *is_update = sql_tokens_take(t, "UPDATE");
    if (!*is_update && !sql_tokens_take(t, "DELETE FROM"))
        return false;
    if (*is_update && sql_tokens_take(t, "OR"))
        (void)sql_tokens_next(t);
    (void)sql_tokens_take(t, "main .");
    if (!name_take(t, &s->table))
        return false;
    if (!sql_tokens_take(t, "AS"))
        (void)buf_append_slice(&s->alias, buf_slice(&s->table));
    else if (!name_take(t, &s->alias))
        return false;
    s->head = slice_of(t->input.data, t->at);
    return true;
}

/* Returns the text up to the next keyword that begins a clause, and leaves t before that. */
static struct slice clause_take(struct sql_tokens *t)
{
    const size_t begin = t->at;
    struct sql_token before = {0};

    for (int depth = 0;;) {
        struct sql_tokens after = *t;
        const struct sql_token token = sql_tokens_next(&after);
        const bool is_keyword = text_is_one_of(token.text, "FROM WHERE RETURNING ORDER LIMIT )") &&
                                !sql_token_is(before, "DISTINCT");
        if (token.kind == SQL_TOKEN_END || (depth == 0 && is_keyword))
            return slice_of(t->input.data + begin, t->at - begin);
        depth += slice_equal_str(token.text, "(") - slice_equal_str(token.text, ")");
        before = token;
        *t = after;
    }
}

/* In that list, `(a, b) = value` becomes a comparison of the value with as many NULLs. */
static bool assignment_take(struct sql_tokens *t, struct stepwise_statement *s)
{
    const bool is_list = sql_tokens_take(t, "(");
    const char *separator = ", (";

    do {
        if (!name_take(t, &s->assigned))
            return false;
        (void)buf_append_byte(&s->assigned, '\0');
        (void)buf_printf(&s->values, "%sNULL", separator);
        separator = ", ";
    } while (is_list && sql_tokens_take(t, ","));
    if ((is_list && !sql_tokens_take(t, ")")) || !sql_tokens_take(t, "="))
        return false;
    (void)buf_append_str(&s->values, ") IS ");
    (void)buf_append_slice(&s->values, sql_tokens_until(t, ","));
    return true;
}

static bool assignments_read(struct stepwise_statement *s)
{
    struct sql_tokens t;

    sql_tokens_init(&t, s->assignments);
    do {
        if (!assignment_take(&t, s))
            return false;
    } while (sql_tokens_take(&t, ","));
    return true;
}

/* A keyword without its clause must not count as none: `DELETE FROM t WHERE` would delete all rows. */
static bool optional_clause_take(struct sql_tokens *t, const char *keyword, struct slice *out)
{
    if (!sql_tokens_take(t, keyword))
        return true;
    *out = clause_take(t);
    return out->len > 0;
}

static int clauses_read(struct stepwise_statement *s, struct err_text *why)
{
    struct sql_tokens t;
    bool is_update;

    sql_tokens_init(&t, s->whole);
    bool is_valid = head_take(&t, s, &is_update);
    if (is_valid && is_update)
        is_valid = optional_clause_take(&t, "SET", &s->assignments) && assignments_read(s) &&
                   optional_clause_take(&t, "FROM", &s->sources);
    is_valid = is_valid && optional_clause_take(&t, "WHERE", &s->condition);
    const struct sql_token rest = sql_tokens_next(&t);
    if (is_valid && text_is_one_of(rest.text, "RETURNING ORDER LIMIT"))
        return err_set(why, ERR_INVALID,
                       "RETURNING, ORDER BY and LIMIT cannot be split into steps");
    return is_valid && rest.kind == SQL_TOKEN_END ? 0 : err_set(why, ERR_INVALID, "%s", usage);
}

static int tokens_check(struct slice sql, struct err_text *why)
{
    struct sql_tokens t;

    sql_tokens_init(&t, sql);
    for (struct sql_token token; (token = sql_tokens_next(&t)).kind != SQL_TOKEN_END;) {
        if (token.kind == SQL_TOKEN_VARIABLE)
            return err_set(why, ERR_INVALID, "it takes no parameters: write their values");
        if (token.kind == SQL_TOKEN_ILLEGAL)
            return err_set(why, ERR_INVALID, "unrecognized token: %.*s",
                           (int)min_u64(token.text.len, 40), (const char *)token.text.data);
    }
    return 0;
}

int stepwise_statement_parse(struct stepwise_statement *out, struct slice sql, struct err_text *why)
{
    struct sql_tokens t;

    *out = (struct stepwise_statement){0};
    buf_init(&out->table, STEPWISE_BYTES_MAX);
    buf_init(&out->alias, STEPWISE_BYTES_MAX);
    buf_init(&out->assigned, STEPWISE_BYTES_MAX);
    buf_init(&out->values, STEPWISE_BYTES_MAX);
    TRY(tokens_check(sql, why));
    sql_tokens_init(&t, sql);
    out->whole = sql_tokens_until(&t, NULL);
    TRY(clauses_read(out, why));
    if (sql_tokens_first(&t).kind != SQL_TOKEN_END)
        return err_set(why, ERR_INVALID, "it takes one statement, with balanced parentheses");
    if (out->table.failed || out->alias.failed || out->assigned.failed || out->values.failed)
        return err_set(why, ERR_NOMEM, "out of memory");
    return 0;
}

void stepwise_statement_fini(struct stepwise_statement *s)
{
    buf_fini(&s->table);
    buf_fini(&s->alias);
    buf_fini(&s->assigned);
    buf_fini(&s->values);
}

bool stepwise_statement_assigns(const struct stepwise_statement *s, struct slice column)
{
    for (struct slice rest = buf_slice(&s->assigned); rest.len > 0;)
        if (slice_equal_nocase(text_cut(&rest, '\0'), column))
            return true;
    return false;
}
