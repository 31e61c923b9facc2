/* insert.c — builds INSERT requests for .import. */
#include <rq/shell_text/insert.h>
#include <rq/shell_text/print.h>
#include <rq/shell_text/statement.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>

void insert_init(struct insert *i, struct slice table)
{
    *i = (struct insert){.columns = 0};
    buf_init(&i->target, 1 << 24);
    buf_init(&i->values, SIZE_MAX / 4);
    buf_init(&i->ends, SIZE_MAX / 4);
    buf_init(&i->casts, SIZE_MAX / 4);
    text_quote(&i->target, table, '"');
}

void insert_fini(struct insert *i)
{
    buf_fini(&i->target);
    buf_fini(&i->values);
    buf_fini(&i->ends);
    buf_fini(&i->casts);
}

void insert_column(struct insert *i, struct slice name)
{
    (void)buf_append_byte(&i->target, i->columns++ ? ',' : '(');
    text_quote(&i->target, name, '"');
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* Returns true for x'…' with any hexadecimal digits, also with spaces around it. */
static bool is_like_blob(struct slice text)
{
    text = slice_trim(text);
    return text.len >= 3 && (text.data[0] | 0x20) == 'x' && text.data[1] == '\'' &&
           text.data[text.len - 1] == '\'';
}

int insert_text(struct insert *i, struct slice text)
{
    if (!utf8_valid(text))
        return ERR_INVALID;
    (void)buf_append_byte(&i->values, ',');
    if (!is_like_blob(text)) {
        print_json_string(&i->values, text);
        i->column++;
        return 0;
    }
    /* The server would take this string for a BLOB, so its bytes are sent, and cast to TEXT. */
    const struct insert_cast cast = {i->rows, i->column++};
    (void)buf_append(&i->casts, &cast, sizeof(cast));
    for (size_t k = 0; k < text.len; k++)
        (void)buf_printf(&i->values, "%c%u", k ? ',' : '[', text.data[k]);
    (void)buf_append_byte(&i->values, ']');
    return 0;
}

void insert_json(struct insert *i, struct slice json)
{
    (void)buf_append_byte(&i->values, ',');
    (void)buf_append_slice(&i->values, json);
    i->column++;
}

void insert_row(struct insert *i)
{
    size_t end = buf_len(&i->values);
    (void)buf_append(&i->ends, &end, sizeof(end));
    i->rows++;
    i->column = 0;
}

size_t insert_bytes(const struct insert *i)
{
    return buf_len(&i->values);
}

void insert_clear(struct insert *i)
{
    buf_reset(&i->values, SIZE_MAX);
    buf_reset(&i->ends, SIZE_MAX);
    buf_reset(&i->casts, SIZE_MAX);
    i->rows = 0;
}

/* ---- the request ----------------------------------------------------------------------------- */

static struct insert_cast cast_at(const struct insert *i, size_t n)
{
    struct insert_cast cast = {SIZE_MAX, SIZE_MAX};
    if (n < buf_len(&i->casts) / sizeof(cast))
        memcpy(&cast, buf_slice(&i->casts).data + n * sizeof(cast), sizeof(cast));
    return cast;
}

/* Writes INSERT INTO … VALUES(?,?),(?,?) as a JSON string.
 *    cast  the next cast that was not used yet; only statements with one row have any */
static void put_statement(struct buf *out, const struct insert *i, size_t first, size_t rows,
                          size_t *cast)
{
    struct buf sql;

    buf_init(&sql, SIZE_MAX / 4);
    (void)buf_append_str(&sql, "INSERT INTO ");
    (void)buf_append_slice(&sql, buf_slice(&i->target));
    (void)buf_append_str(&sql, ") VALUES");
    for (size_t row = first; row < first + rows; row++) {
        (void)buf_append_str(&sql, row > first ? ",(" : "(");
        for (size_t column = 0; column < i->columns; column++) {
            const struct insert_cast next = cast_at(i, *cast);
            bool casts = next.row == row && next.column == column;
            (void)buf_append_str(&sql, column ? "," : "");
            (void)buf_append_str(&sql, casts ? "CAST(? AS TEXT)" : "?");
            *cast += casts;
        }
        (void)buf_append_byte(&sql, ')');
    }
    print_json_string(out, buf_slice(&sql));
    if (sql.failed)
        out->failed = sql.failed;
    buf_fini(&sql);
}

/* Returns how many rows fit into one INSERT; at least 1. */
static size_t statement_rows_max(const struct insert *i)
{
    if (i->columns == 0 || i->columns > INSERT_PARAMETERS_MAX)
        return 1;
    const size_t rows = INSERT_PARAMETERS_MAX / i->columns;
    return rows < INSERT_STATEMENT_ROWS ? rows : INSERT_STATEMENT_ROWS;
}

bool insert_body(const struct insert *i, struct slice first, bool single, struct buf *out)
{
    const uint8_t *values = buf_slice(&i->values).data, *ends = buf_slice(&i->ends).data;
    const size_t rows_max = single ? 1 : statement_rows_max(i);
    size_t begin = 0, end = 0, cast = 0;

    (void)buf_append_byte(out, '[');
    if (first.len > 0)
        print_json_string(out, first);
    for (size_t row = 0, count = 0; row < i->rows; row += count) {
        const size_t cast_row = cast_at(i, cast).row; /* that row gets a statement of its own */
        count = i->rows - row < rows_max ? i->rows - row : rows_max;
        if (cast_row == row)
            count = 1;
        else if (cast_row < row + count)
            count = cast_row - row;
        (void)buf_append_str(out, row || first.len ? ",[" : "[");
        put_statement(out, i, row, count, &cast);
        memcpy(&end, ends + (row + count - 1) * sizeof(end), sizeof(end));
        (void)buf_append(out, values + begin, end - begin); /* each value starts with its comma */
        (void)buf_append_byte(out, ']');
        begin = end;
    }
    (void)buf_append_byte(out, ']');
    return !out->failed && !i->values.failed && !i->ends.failed && !i->target.failed &&
           !i->casts.failed;
}
