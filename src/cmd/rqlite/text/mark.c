/* mark.c — finds the place of an error in a statement, and prints it. */
#include <rq/shell_text/mark.h>
#include <rq/shell_text/width.h>
#include <rq/sql.h>
#include <rq/sql/message.h>
#include <rq/util/text.h>
#include <sqlite3.h>

enum { INDENT = 2, COLUMNS_AFTER_MARK = 20 };

/* Both return the first byte of the wrong token, or NULL. */
static const uint8_t *syntax_error_find(sqlite3 *parser, struct slice sql, struct slice error)
{
    sqlite3_stmt *prepared = NULL;

    if (!parser || sql.len >= INT32_MAX)
        return NULL;
    const int rc =
        sqlite3_prepare_v2(parser, (const char *)sql.data, (int)sql.len, &prepared, NULL);
    const int offset = sqlite3_error_offset(parser);
    const bool is_same = rc != SQLITE_OK && slice_equal_str(error, sqlite3_errmsg(parser));
    (void)sqlite3_finalize(prepared);
    return is_same && offset >= 0 && (size_t)offset < sql.len ? sql.data + offset : NULL;
}

static const uint8_t *only_occurrence_find(struct slice sql, struct slice name)
{
    const uint8_t *found = NULL;
    struct sql_tokens tokens;

    sql_tokens_init(&tokens, sql);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        if (t.kind == SQL_TOKEN_STRING || !slice_equal_nocase(sql_token_unquoted(t).text, name))
            continue;
        if (found)
            return NULL;
        found = t.text.data;
    }
    return found;
}

/* Appends at most `columns` display columns of text. Control characters become spaces, so that the
 * caret stays below its token. */
static void part_put(struct buf *out, struct slice text, size_t columns)
{
    for (size_t used = 0; text.len > 0;) {
        const struct slice before = text;
        const uint32_t c = width_next_char(&text);
        const bool is_control = width_is_control(c);
        used += is_control ? 1 : width_of_char(c);
        if (used > columns)
            return;
        if (is_control)
            (void)buf_append_byte(out, ' ');
        else
            (void)buf_append(out, before.data, before.len - text.len);
    }
}

static void lines_put(struct buf *out, struct slice sql, const uint8_t *place, size_t columns)
{
    struct slice rest = slice_of(place, (size_t)(sql.data + sql.len - place));
    const uint8_t *begin = place;

    /* A character takes at most as many columns as it has bytes. */
    while (begin > sql.data && begin[-1] != '\n' &&
           (size_t)(place - begin) + INDENT + COLUMNS_AFTER_MARK < columns)
        begin--;
    while (begin < place && (*begin & 0xc0) == 0x80) /* the middle of a character of UTF-8 */
        begin++;
    const size_t line_offset = buf_len(out);
    (void)buf_printf(out, "%*s", INDENT, "");
    part_put(out, slice_of(begin, (size_t)(place - begin)), columns);
    if (out->failed)
        return;
    const size_t before =
        width_of(slice_of(buf_slice(out).data + line_offset, buf_len(out) - line_offset));
    part_put(out, text_cut(&rest, '\n'), columns > before ? columns - before : 0);
    (void)buf_printf(out, "\n%*s^\n", (int)before, "");
}

void mark_error(struct buf *out, struct sqlite3 *parser, struct slice sql, struct slice error,
                size_t columns)
{
    const enum sql_message kind = sql_message_of(error);
    const struct slice name = sql_message_unknown_name(error);
    const uint8_t *place = NULL;

    if (sql.len == 0)
        return;
    if (kind == SQL_MESSAGE_SYNTAX || kind == SQL_MESSAGE_BAD_TOKEN)
        place = syntax_error_find(parser, sql, error);
    else if (name.len > 0)
        place = only_occurrence_find(sql, name);
    if (place)
        lines_put(out, sql, place, columns);
}
