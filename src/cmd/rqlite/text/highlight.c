/* highlight.c — colours SQL text, with the tokens and keywords of SQLite. */
#include <rq/shell_text/highlight.h>
#include <rq/sql.h>
#include <sqlite3.h>

static const char comment_color[] = "90", open_color[] = "31";

static void put(struct buf *out, struct slice text, const char *color)
{
    if (text.len == 0)
        return;
    if (color)
        (void)buf_printf(out, "\x1b[%sm", color);
    (void)buf_append_slice(out, text);
    if (color)
        (void)buf_append_str(out, "\x1b[0m");
}

static const char *color_of(struct sql_token t)
{
    static const char *const colors[] = {[SQL_TOKEN_STRING] = "32",
                                         [SQL_TOKEN_NUMBER] = "36",
                                         [SQL_TOKEN_VARIABLE] = "35",
                                         [SQL_TOKEN_ILLEGAL] = open_color};

    if (t.kind == SQL_TOKEN_WORD &&
        sqlite3_keyword_check((const char *)t.text.data, (int)t.text.len))
        return "1;34";
    return colors[t.kind];
}

/* Writes the text between two tokens: white space or a comment. */
static void put_gap(struct buf *out, struct slice gap)
{
    size_t blank = 0;
    while (blank < gap.len && gap.data[blank] <= ' ')
        blank++;
    put(out, slice_of(gap.data, blank), NULL);
    put(out, slice_of(gap.data + blank, gap.len - blank), comment_color);
}

void highlight_line(struct buf *out, struct slice line)
{
    struct sql_tokens tokens;
    const uint8_t *done = line.data, *end = line.data + line.len;

    if (line.len > 0 && line.data[0] == '.') {
        const uint8_t *blank = memchr(line.data, ' ', line.len);
        size_t len = blank ? (size_t)(blank - line.data) : line.len;
        put(out, slice_of(line.data, len), "1;34");
        put(out, slice_of(line.data + len, line.len - len), NULL);
        return;
    }
    sql_tokens_init(&tokens, line);
    for (struct sql_token t = sql_tokens_next(&tokens); t.kind != SQL_TOKEN_END;
         t = sql_tokens_next(&tokens)) {
        put_gap(out, slice_of(done, (size_t)(t.text.data - done)));
        put(out, t.text, color_of(t));
        done = t.text.data + t.text.len;
    }
    if (line.len > 0)
        put_gap(out, slice_of(done, (size_t)(end - done)));
}
