/* db_dump_value.c — writes one value as an SQL expression that gives exactly this value again, in
 * this program and in the sqlite3 program of any version. Called by db_dump.c. Large values are
 * written in chunks. */
#include "db_int.h"
#include <rq/sql/real.h>
#include <rq/util/hex.h>
#include <rq/util/utf8.h>

enum { CHUNK_BYTES = 16 * 1024 };

static void put_hex(struct slice bytes, struct buf *out)
{
    uint8_t *to = buf_reserve(out, bytes.len * 2);

    if (!to)
        return;
    (void)hex_write(bytes, HEX_UPPER, (char *)to);
    buf_commit(out, bytes.len * 2);
}

static void put_quoted(struct slice bytes, struct buf *out)
{
    while (bytes.len) {
        const uint8_t *quote = memchr(bytes.data, '\'', bytes.len);
        size_t n = quote ? (size_t)(quote - bytes.data) + 1 : bytes.len;
        (void)buf_append(out, bytes.data, n);
        if (quote)
            (void)buf_append_byte(out, '\'');
        bytes = slice_of(bytes.data + n, bytes.len - n);
    }
}

/* Returns true if the text can be written between quotes. A NUL ends SQL text, the sqlite3 program
 * removes a CR at the end of a line, and many tools change invalid UTF-8. */
static bool is_plain(struct slice text)
{
    return text.len == 0 || (!memchr(text.data, 0, text.len) &&
                             !memchr(text.data, '\r', text.len) && utf8_valid(text));
}

/* Most texts are short, and have only printable ASCII without quotes. Writes such a text in one
 * pass, or returns false and writes nothing. */
static bool put_simple(struct slice text, struct buf *out)
{
    uint8_t *to = text.len <= CHUNK_BYTES ? buf_reserve(out, text.len + 2) : NULL;
    uint8_t unusual = 0;

    if (!to)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i];
        unusual |= ((int8_t)c < ' ') | (c == '\'');
        to[i + 1] = c;
    }
    if (unusual)
        return false;
    to[0] = to[text.len + 1] = '\'';
    buf_commit(out, text.len + 2);
    return true;
}

void db_dump_value_continue(struct db_dump_value *v, struct buf *out)
{
    size_t len = v->rest.len < CHUNK_BYTES ? v->rest.len : CHUNK_BYTES;

    ASSERT(v->hex || !v->cast);
    if (v->hex)
        put_hex(slice_of(v->rest.data, len), out);
    else
        put_quoted(slice_of(v->rest.data, len), out);
    if (len < v->rest.len) {
        v->rest = slice_of(v->rest.data + len, v->rest.len - len);
        return;
    }
    (void)buf_append_str(out, v->cast ? "' AS TEXT)" : "'");
    v->rest.len = 0;
}

void db_dump_value_begin(struct db_dump_value *v, sqlite3_value *value, struct buf *out)
{
    const int type = sqlite3_value_type(value);

    ASSERT(v->rest.len == 0);
    if (type == SQLITE_NULL) {
        (void)buf_append_str(out, "NULL");
    } else if (type == SQLITE_INTEGER) {
        (void)buf_append_i64(out, sqlite3_value_int64(value));
    } else if (type == SQLITE_FLOAT) {
        sql_real_put(out, sqlite3_value_double(value));
    } else {
        const void *bytes = sqlite3_value_blob(value);
        const struct slice all = slice_of(bytes, bytes ? (size_t)sqlite3_value_bytes(value) : 0);
        if (type == SQLITE_TEXT && put_simple(all, out))
            return;
        v->rest = all;
        v->cast = type == SQLITE_TEXT && !is_plain(v->rest);
        v->hex = type == SQLITE_BLOB || v->cast;
        if (v->cast)
            (void)buf_append_str(out, "CAST(");
        (void)buf_append_str(out, v->hex ? "X'" : "'");
        db_dump_value_continue(v, out);
    }
}
