/* print_json.c — modes json and jsonl: objects in the order of the columns, numbers as sent. */
#include "print_int.h"

#include <rq/util/text.h>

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

/* Writes the column names as JSON strings, one per line. A repeated name becomes name:1, name:2,
 * … */
static void put_keys(struct buf *keys, const struct json_value *first)
{
    for (const struct json_value *c = first; c; c = c->next) {
        unsigned same = 0;
        for (const struct json_value *before = first; before != c; before = before->next)
            same += slice_equal(before->text, c->text);
        print_json_string(keys, c->text);
        if (same && !keys->failed) {
            buf_truncate(keys, buf_len(keys) - 1); /* the closing quote */
            (void)buf_printf(keys, ":%u\"", same);
        }
        (void)buf_append_byte(keys, '\n');
    }
}

void print_objects(struct buf *out, struct print_parts p, const struct print_style *style)
{
    const struct json_value *first = json_first(p.columns) ? json_first(p.rows) : NULL;
    const bool lines = style->mode == PRINT_JSONL;
    struct buf keys;

    buf_init(&keys, out->max_bytes);
    put_keys(&keys, json_first(p.columns));
    out->failed = keys.failed ? keys.failed : out->failed;
    if (!lines)
        (void)buf_append_str(out, first ? "[\n" : "[]\n");
    for (const struct json_value *row = first; row; row = row->next) {
        struct slice rest = buf_slice(&keys);
        (void)buf_append_str(out, lines ? "{" : "  {");
        for (const struct json_value *v = row->child; v; v = v->next) {
            (void)buf_append_str(out, lines ? "" : "\n    ");
            (void)buf_append_slice(out, text_cut(&rest, '\n'));
            (void)buf_append_str(out, lines ? ":" : ": ");
            print_json_value(out, v);
            (void)buf_append_str(out, v->next ? "," : "");
        }
        if (lines)
            (void)buf_append_str(out, "}\n");
        else if (row->next)
            (void)buf_append_str(out, "\n  },\n");
        else
            (void)buf_append_str(out, "\n  }\n]\n");
    }
    buf_fini(&keys);
}
