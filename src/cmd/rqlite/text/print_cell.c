/* print_cell.c — reads a value of a result (reference/http-api.md, "exact_values"), and writes it as
 * plain text. */
#include "print_int.h"

#include <rq/util/hex.h>

/* json: an array of bytes, or an object whose only member is one. */
static void bytes_decode(struct buf *out, struct slice json)
{
    int byte = -1; /* between two numbers */

    for (size_t i = 0; i < json.len; i++) {
        const uint8_t c = json.data[i];
        if (c >= '0' && c <= '9') {
            byte = ((byte < 0 ? 0 : 10 * byte) + c - '0') & UINT8_MAX;
        } else if (byte >= 0) {
            (void)buf_append_byte(out, (uint8_t)byte);
            byte = -1;
        }
    }
}

void print_cell_init(struct print_cell *c, const struct json_value *v, struct buf *out)
{
    *c = (struct print_cell){.bytes = v->text};
    buf_init(&c->decoded, out->max_bytes);
    switch (v->kind) {
    case JSON_VALUE_NULL:
        c->kind = PRINT_CELL_NULL;
        break;
    case JSON_VALUE_FALSE:
    case JSON_VALUE_TRUE:
        c->bytes = slice_str(v->kind == JSON_VALUE_TRUE ? "true" : "false");
        [[fallthrough]];
    case JSON_VALUE_NUMBER:
        c->kind = PRINT_CELL_NUMBER;
        break;
    case JSON_VALUE_STRING:
        c->kind = PRINT_CELL_TEXT;
        break;
    case JSON_VALUE_ARRAY:
    case JSON_VALUE_OBJECT:
        c->kind = v->kind == JSON_VALUE_ARRAY ? PRINT_CELL_BLOB : PRINT_CELL_TEXT;
        bytes_decode(&c->decoded, v->text);
        c->bytes = buf_slice(&c->decoded);
        if (c->decoded.failed)
            out->failed = c->decoded.failed;
        break;
    }
}

void print_cell_fini(struct print_cell *c)
{
    buf_fini(&c->decoded);
}

void print_blob(struct buf *out, struct slice bytes)
{
    (void)buf_append_str(out, "x'");
    char *digits = (char *)buf_reserve(out, 2 * bytes.len);
    if (digits)
        buf_commit(out, (size_t)(hex_write(bytes, HEX_LOWER, digits) - digits));
    (void)buf_append_byte(out, '\'');
}

void print_blob_array(struct buf *out, struct slice bytes, const char *separator)
{
    (void)buf_append_byte(out, '[');
    for (size_t i = 0; i < bytes.len; i++) {
        (void)buf_append_str(out, i > 0 ? separator : "");
        (void)buf_append_u64(out, bytes.data[i]);
    }
    (void)buf_append_byte(out, ']');
}

void print_plain(struct buf *out, const struct json_value *v, const struct print_style *style)
{
    struct print_cell c;

    print_cell_init(&c, v, out);
    if (c.kind == PRINT_CELL_NULL)
        (void)buf_append_str(out, style->null_text);
    else if (c.kind == PRINT_CELL_BLOB && style->blob_array)
        print_blob_array(out, c.bytes, " ");
    else if (c.kind == PRINT_CELL_BLOB)
        print_blob(out, c.bytes);
    else if (style->escape)
        print_escaped(out, c.bytes);
    else
        (void)buf_append_slice(out, c.bytes);
    print_cell_fini(&c);
}
