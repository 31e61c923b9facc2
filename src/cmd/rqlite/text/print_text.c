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

/* Prints an element of an array; an object as map[k:v], without quotes or commas. */
static void print_item(struct buf *out, const struct json_value *v);

static void print_array(struct buf *out, const struct json_value *v)
{
    (void)buf_append_byte(out, '[');
    for (const struct json_value *item = v->child; item; item = item->next) {
        if (item != v->child)
            (void)buf_append_byte(out, ' ');
        print_item(out, item);
    }
    (void)buf_append_byte(out, ']');
}

static int key_compare(struct slice a, struct slice b)
{
    size_t len = a.len < b.len ? a.len : b.len;
    int order = len > 0 ? memcmp(a.data, b.data, len) : 0;
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

/* Returns the member with the next key after `after` in byte order; NULL: no more. */
static const struct json_value *next_by_key(const struct json_value *object,
                                            const struct json_value *after)
{
    const struct json_value *best = NULL;
    for (const struct json_value *m = object->child; m; m = m->next) {
        if (after && key_compare(m->key, after->key) <= 0)
            continue;
        if (!best || key_compare(m->key, best->key) < 0)
            best = m;
    }
    return best;
}

static void print_map(struct buf *out, const struct json_value *v)
{
    (void)buf_append_str(out, "map[");
    for (const struct json_value *m = next_by_key(v, NULL); m; m = next_by_key(v, m)) {
        if (m != next_by_key(v, NULL))
            (void)buf_append_byte(out, ' ');
        (void)buf_append_slice(out, m->key);
        (void)buf_append_byte(out, ':');
        print_item(out, m);
    }
    (void)buf_append_byte(out, ']');
}

static void print_item(struct buf *out, const struct json_value *v)
{
    switch (v->kind) {
    case JSON_VALUE_NULL:
        (void)buf_append_str(out, "<nil>");
        return;
    case JSON_VALUE_FALSE:
        (void)buf_append_str(out, "false");
        return;
    case JSON_VALUE_TRUE:
        (void)buf_append_str(out, "true");
        return;
    case JSON_VALUE_NUMBER:
    case JSON_VALUE_STRING:
        (void)buf_append_slice(out, v->text);
        return;
    case JSON_VALUE_ARRAY:
        print_array(out, v);
        return;
    case JSON_VALUE_OBJECT:
    default:
        print_map(out, v);
        return;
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

static void print_members(struct buf *out, const struct json_value *object, unsigned indent,
                          const char *only);

static void print_member(struct buf *out, const struct json_value *m, unsigned indent)
{
    if (m->kind == JSON_VALUE_NULL)
        return;
    for (unsigned i = 0; i < indent; i++)
        (void)buf_append_byte(out, ' ');
    (void)buf_append_slice(out, m->key);
    (void)buf_append_byte(out, ':');
    if (m->kind == JSON_VALUE_OBJECT) {
        (void)buf_append_byte(out, '\n');
        print_members(out, m, indent + 2, NULL);
        return;
    }
    (void)buf_append_byte(out, ' ');
    print_item(out, m);
    (void)buf_append_byte(out, '\n');
}

static void print_members(struct buf *out, const struct json_value *object, unsigned indent,
                          const char *only)
{
    for (const struct json_value *m = next_by_key(object, NULL); m; m = next_by_key(object, m))
        if (!only || slice_equal_str(m->key, only))
            print_member(out, m, indent);
}

void print_nested(struct buf *out, const struct json_value *object, const char *only)
{
    if (object->kind == JSON_VALUE_OBJECT)
        print_members(out, object, 0, only);
}
