/* print_json.c — modes json and jsonl: objects in the order of the columns, numbers as sent. */
#include "print_int.h"

void print_json_string(struct buf *out, struct slice text)
{
    static const char short_names[] = "btnvfr"; /* \b … \r; \v has no short form */
    size_t from = 0;

    (void)buf_append_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c >= 0x20 && c != '"' && c != '\\' && c != 0x7f)
            continue;
        (void)buf_append(out, text.data + from, i - from);
        from = i + 1;
        if (c == '"' || c == '\\')
            (void)buf_printf(out, "\\%c", c);
        else if (c >= '\b' && c <= '\r' && c != '\v')
            (void)buf_printf(out, "\\%c", short_names[c - '\b']);
        else
            (void)buf_printf(out, "\\u%04x", c);
    }
    (void)buf_append(out, text.len ? text.data + from : NULL, text.len - from);
    (void)buf_append_byte(out, '"');
}

void print_json_value(struct buf *out, const struct json_value *v)
{
    switch (v->kind) {
    case JSON_VALUE_NULL:
        (void)buf_append_str(out, "null");
        return;
    case JSON_VALUE_FALSE:
        (void)buf_append_str(out, "false");
        return;
    case JSON_VALUE_TRUE:
        (void)buf_append_str(out, "true");
        return;
    case JSON_VALUE_NUMBER:
        (void)buf_append_slice(out, v->text);
        return;
    case JSON_VALUE_STRING:
        print_json_string(out, v->text);
        return;
    case JSON_VALUE_ARRAY:
    case JSON_VALUE_OBJECT:
    default:
        break;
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

/* Writes the column names as JSON strings; a repeated name becomes name:1, name:2, … */
static bool name_columns(struct buf *names, struct slice *keys, const struct json_value *columns)
{
    size_t at = 0;

    for (const struct json_value *c = columns->child; c; c = c->next, at++) {
        unsigned same = 0;
        for (const struct json_value *before = columns->child; before != c; before = before->next)
            same += slice_equal(before->text, c->text);
        struct buf unique;
        buf_init(&unique, names->max_bytes);
        (void)buf_append_slice(&unique, c->text);
        if (same)
            (void)buf_printf(&unique, ":%u", same);
        size_t begin = buf_len(names);
        print_json_string(names, buf_slice(&unique));
        keys[at] = slice_of(NULL, buf_len(names) - begin);
        buf_fini(&unique);
    }
    size_t begin = 0;
    for (size_t i = 0; i < at && !names->failed; i++) {
        keys[i].data = buf_slice(names).data + begin;
        begin += keys[i].len;
    }
    return !names->failed;
}

static void put_object(struct buf *out, const struct slice *keys, const struct json_value *row,
                       bool line)
{
    size_t i = 0;

    (void)buf_append_str(out, line ? "{" : "  {\n");
    for (const struct json_value *v = row->child; v; v = v->next, i++) {
        (void)buf_append_str(out, line ? "" : "    ");
        (void)buf_append_slice(out, keys[i]);
        (void)buf_append_str(out, line ? ":" : ": ");
        print_json_value(out, v);
        (void)buf_append_str(out, v->next ? "," : "");
        (void)buf_append_str(out, line ? "" : "\n");
    }
    (void)buf_append_str(out, line ? "}" : "  }");
}

static void put_objects(struct buf *out, const struct slice *keys, const struct json_value *first,
                        bool lines)
{
    if (!lines)
        (void)buf_append_str(out, first ? "[\n" : "[");
    for (const struct json_value *row = first; row; row = row->next) {
        put_object(out, keys, row, lines);
        (void)buf_append_str(out, !lines && row->next ? ",\n" : "\n");
    }
    if (!lines)
        (void)buf_append_str(out, "]\n");
}

void print_objects(struct buf *out, struct print_parts p, const struct print_style *style)
{
    size_t count = p.columns ? p.columns->count : 0;
    struct slice *keys = mem_zalloc((count + 1) * sizeof(*keys));
    struct buf names;
    const struct json_value *row = p.rows ? p.rows->child : NULL;

    buf_init(&names, out->max_bytes);
    if (keys && (count == 0 || name_columns(&names, keys, p.columns)))
        put_objects(out, keys, count ? row : NULL, style->mode == PRINT_JSONL);
    else
        out->failed = ERR_NOMEM;
    buf_fini(&names);
    mem_free(keys);
}
