/* print_text.c — prints single values as text, and nested documents. */
#include "print_int.h"

#include <rq/shell_text/width.h>

void print_escaped(struct buf *out, struct slice text)
{
    while (text.len > 0) {
        const struct slice before = text;
        uint32_t c = width_next_char(&text);
        if ((c < 0x20 && c != '\n' && c != '\t') || (c >= 0x7f && c < 0xa0))
            (void)buf_printf(out, "\\x%02x", c);
        else
            (void)buf_append(out, before.data, before.len - text.len);
    }
}

/* Returns the member with the next key after `after` in byte order; NULL: no more. */
static const struct json_value *next_by_key(const struct json_value *object,
                                            const struct json_value *after)
{
    const struct json_value *best = NULL;
    for (const struct json_value *m = object->child; m; m = m->next) {
        if (after && slice_compare(m->key, after->key) <= 0)
            continue;
        if (!best || slice_compare(m->key, best->key) < 0)
            best = m;
    }
    return best;
}

/* Prints a value as Go does: [a b] and map[k:v], without quotes or commas. */
static void print_item(struct buf *out, const struct json_value *v)
{
    const bool is_map = v->kind == JSON_VALUE_OBJECT;

    if (v->kind == JSON_VALUE_NULL) {
        (void)buf_append_str(out, "<nil>");
    } else if (v->kind == JSON_VALUE_STRING) {
        (void)buf_append_slice(out, v->text);
    } else if (!is_map && v->kind != JSON_VALUE_ARRAY) {
        print_json_value(out, v);
    } else {
        (void)buf_append_str(out, is_map ? "map[" : "[");
        for (const struct json_value *m = is_map ? next_by_key(v, NULL) : v->child; m;) {
            (void)buf_append_slice(out, m->key);
            (void)buf_append_str(out, is_map ? ":" : "");
            print_item(out, m);
            m = is_map ? next_by_key(v, m) : m->next;
            (void)buf_append_str(out, m ? " " : "");
        }
        (void)buf_append_byte(out, ']');
    }
}

void print_plain(struct buf *out, const struct json_value *v, const struct print_style *style)
{
    if (v->kind == JSON_VALUE_NULL)
        (void)buf_append_str(out, style->null_text);
    else if (v->kind == JSON_VALUE_STRING && style->escape)
        print_escaped(out, v->text);
    else
        print_item(out, v);
}

/* ---- nested documents ------------------------------------------------------------------------ */

static void print_members(struct buf *out, const struct json_value *object, int indent,
                          const char *only)
{
    for (const struct json_value *m = next_by_key(object, NULL); m; m = next_by_key(object, m)) {
        if (m->kind == JSON_VALUE_NULL || (only && !slice_equal_str(m->key, only)))
            continue;
        (void)buf_printf(out, "%*s", indent, "");
        (void)buf_append_slice(out, m->key);
        if (m->kind == JSON_VALUE_OBJECT) {
            (void)buf_append_str(out, ":\n");
            print_members(out, m, indent + 2, NULL);
        } else {
            (void)buf_append_str(out, ": ");
            print_item(out, m);
            (void)buf_append_byte(out, '\n');
        }
    }
}

void print_nested(struct buf *out, const struct json_value *object, const char *only)
{
    if (object->kind == JSON_VALUE_OBJECT)
        print_members(out, object, 0, only);
}
