/* sql_script.c — the comments and the implied transaction of a script (rq/sql/script.h). */
#include <rq/sql/script.h>

#include <rq/util/text.h>

/* ---- comments -------------------------------------------------------------------------------- */

void sql_comments_init(struct sql_comments *c, struct slice sql)
{
    sql_tokens_init(&c->tokens, sql);
    c->gap = slice_of(NULL, 0);
}

static void byte_skip(struct slice *text)
{
    if (text->len > 0)
        *text = slice_of(text->data + 1, text->len - 1);
}

static bool gap_search(struct slice *gap, struct slice *comment)
{
    while (gap->len > 0) {
        if (slice_begins_with(*gap, "--")) {
            *comment = text_cut(gap, '\n');
            return true;
        }
        const uint8_t *start = gap->data;
        if (!text_take(gap, "/*")) {
            byte_skip(gap);
            continue;
        }
        while (gap->len > 0 && !text_take(gap, "*/"))
            byte_skip(gap);
        *comment = slice_of(start, (size_t)(gap->data - start));
        return true;
    }
    return false;
}

bool sql_comments_next(struct sql_comments *c, struct slice *comment)
{
    while (!gap_search(&c->gap, comment)) {
        const size_t from = c->tokens.at;
        const size_t token_len = sql_tokens_next(&c->tokens).text.len;
        if (c->tokens.at == from)
            return false;
        c->gap = slice_of(c->tokens.input.data + from, c->tokens.at - token_len - from);
    }
    return true;
}

static bool has_hiding_comment(struct slice sql, bool is_definition)
{
    struct sql_comments comments;
    struct slice comment;

    sql_comments_init(&comments, sql);
    while (sql_comments_next(&comments, &comment)) {
        if (!slice_begins_with(comment, "--"))
            continue;
        const bool is_ended = comment.data + comment.len < sql.data + sql.len;
        if (!(is_definition && is_ended) && text_contains(slice_trim(comment), "\r"))
            return true;
    }
    return false;
}

bool sql_comment_hides_line(struct slice sql)
{
    struct slice statement;

    if (sql.len == 0 || !memchr(sql.data, '\r', sql.len))
        return false;
    for (const uint8_t *gap = sql.data; sql_split_next(&sql, &statement); gap = sql.data)
        if (has_hiding_comment(slice_of(gap, (size_t)(statement.data - gap)), false) ||
            has_hiding_comment(statement, sql_begins_with(statement, "CREATE")))
            return true;
    return has_hiding_comment(sql, false);
}

/* ---- the implied transaction ----------------------------------------------------------------- */

static bool defers_foreign_keys(struct slice statement)
{
    struct sql_pragma pragma;

    return sql_pragma_parse(statement, &pragma) &&
           slice_equal_str_nocase(pragma.name, "defer_foreign_keys") &&
           text_is_one_of(sql_token_unquoted(sql_first_token(pragma.value)).text, SQL_PRAGMA_ON);
}

static bool fits_transaction(struct slice statement)
{
    return sql_classify(statement) != SQL_CLASS_TRANSACTION &&
           !sql_begins_with(statement, "VACUUM ATTACH DETACH");
}

const char *sql_implied_follow(enum sql_implied *state, struct slice statement)
{
    switch (*state) {
    case SQL_IMPLIED_START:
        *state = defers_foreign_keys(statement) ? SQL_IMPLIED_REQUESTED : SQL_IMPLIED_NONE;
        break;
    case SQL_IMPLIED_REQUESTED:
        if (sql_begins_with(statement, "PRAGMA"))
            break;
        *state = fits_transaction(statement) ? SQL_IMPLIED_OPEN : SQL_IMPLIED_NONE;
        return *state == SQL_IMPLIED_OPEN ? "BEGIN;" : NULL;
    case SQL_IMPLIED_OPEN:
        if (fits_transaction(statement))
            break;
        *state = SQL_IMPLIED_NONE;
        return "COMMIT;";
    case SQL_IMPLIED_NONE:
        break;
    }
    return NULL;
}

bool sql_implied_insert(struct slice script, struct buf *out)
{
    enum sql_implied state = SQL_IMPLIED_START;
    struct slice rest = script, statement;
    const uint8_t *begin = NULL, *end = NULL;
    size_t count = 0;

    while (state != SQL_IMPLIED_NONE && sql_split_next(&rest, &statement)) {
        (void)sql_implied_follow(&state, statement);
        if (state != SQL_IMPLIED_OPEN)
            continue;
        if (count++ == 0)
            begin = statement.data;
        end = statement.data + statement.len;
    }
    if (count < 2)
        return false;
    (void)buf_append(out, script.data, (size_t)(begin - script.data));
    (void)buf_append_str(out, "BEGIN;");
    (void)buf_append(out, begin, (size_t)(end - begin));
    /* The last statement of the script may lack its semicolon, and end with a comment. */
    (void)buf_append_str(out, end == script.data + script.len ? "\n;COMMIT;" : "COMMIT;");
    (void)buf_append(out, end, (size_t)(script.data + script.len - end));
    return true;
}
