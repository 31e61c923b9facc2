/* print_json.c — modes json and jsonl: objects in the order of the columns, numbers as sent. */
#include "print_int.h"

#include <rq/shell_text/width.h>
#include <rq/util/base64.h>

/* Returns the length of the start of the text that needs no escape. */
static size_t plain_len(struct slice text)
{
    struct slice rest = text;

    while (rest.len > 0) {
        const size_t len = text.len - rest.len;
        const uint32_t c = width_next_char(&rest);
        if (c == '"' || c == '\\' || width_is_control(c))
            return len;
    }
    return text.len;
}

void print_json_string(struct buf *out, struct slice text)
{
    static const char short_names[] = "btnvfr"; /* \b … \r; \v has no short form */

    (void)buf_append_byte(out, '"');
    while (text.len > 0) {
        const size_t plain = plain_len(text);
        (void)buf_append(out, text.data, plain);
        text = slice_of(text.data + plain, text.len - plain);
        if (text.len == 0)
            break;
        const uint32_t c = width_next_char(&text);
        if (c == '"' || c == '\\')
            (void)buf_printf(out, "\\%c", (char)c);
        else if (c >= '\b' && c <= '\r' && c != '\v')
            (void)buf_printf(out, "\\%c", short_names[c - '\b']);
        else
            (void)buf_printf(out, "\\u%04x", c);
    }
    (void)buf_append_byte(out, '"');
}

void print_json_value(struct buf *out, const struct json_value *v)
{
    static const char *const words[] = {
        [JSON_VALUE_NULL] = "null", [JSON_VALUE_FALSE] = "false", [JSON_VALUE_TRUE] = "true"};

    if (v->kind == JSON_VALUE_STRING) {
        print_json_string(out, v->text);
        return;
    }
    if (v->kind != JSON_VALUE_ARRAY && v->kind != JSON_VALUE_OBJECT) {
        (void)buf_append_slice(out,
                               v->kind == JSON_VALUE_NUMBER ? v->text : slice_str(words[v->kind]));
        return;
    }
    (void)buf_append_byte(out, v->kind == JSON_VALUE_ARRAY ? '[' : '{');
    for (const struct json_value *item = v->child; item; item = item->next) {
        if (item != v->child)
            (void)buf_append_byte(out, ',');
        if (v->kind == JSON_VALUE_OBJECT) {
            print_json_string(out, item->key);
            (void)buf_append_byte(out, ':');
        }
        print_json_value(out, item);
    }
    (void)buf_append_byte(out, v->kind == JSON_VALUE_ARRAY ? ']' : '}');
}

/* An import reads these objects (docs/reference/import.md). */
static void put_base64(struct buf *out, const char *key, struct slice bytes)
{
    (void)buf_printf(out, "{\"%s\":\"", key);
    (void)base64_append(out, bytes);
    (void)buf_append_str(out, "\"}");
}

static void put_cell(struct buf *out, const struct json_value *v, const struct print_style *style)
{
    struct print_cell c;

    print_cell_init(&c, v, out);
    if (c.kind == PRINT_CELL_BLOB && style->blob_array)
        print_blob_array(out, c.bytes, ",");
    else if (c.kind == PRINT_CELL_BLOB)
        put_base64(out, "$blob", c.bytes);
    else if (v->kind == JSON_VALUE_OBJECT)
        put_base64(out, "$text", c.bytes);
    else
        print_json_value(out, v);
    print_cell_fini(&c);
}

void print_objects(struct buf *out, struct print_parts p, const struct print_style *style)
{
    const struct json_value *first = json_first(p.columns) ? json_first(p.rows) : NULL;
    const bool lines = style->mode == PRINT_JSONL;

    if (!lines)
        (void)buf_append_str(out, first ? "[\n" : "[]\n");
    for (const struct json_value *row = first; row; row = row->next) {
        const struct json_value *name = p.columns->child;
        (void)buf_append_str(out, lines ? "{" : "  {");
        for (const struct json_value *v = row->child; v; v = v->next, name = name->next) {
            (void)buf_append_str(out, lines ? "" : "\n    ");
            print_json_string(out, name->text);
            (void)buf_append_str(out, lines ? ":" : ": ");
            put_cell(out, v, style);
            (void)buf_append_str(out, v->next ? "," : "");
        }
        if (lines)
            (void)buf_append_str(out, "}\n");
        else if (row->next)
            (void)buf_append_str(out, "\n  },\n");
        else
            (void)buf_append_str(out, "\n  }\n]\n");
    }
}
