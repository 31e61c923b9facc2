/* print_text.c — prints text for a terminal, and nested documents. */
#include "print_int.h"

#include <rq/shell_text/width.h>

/* Removes the first character of the text. Returns true if a terminal may get it; otherwise *c is
 * its code point, or the invalid byte. */
static bool harmless_take(struct slice *text, uint32_t *c)
{
    const struct slice before = *text;

    *c = width_next_char(text);
    if (before.data[0] >= 0x80 && before.len - text->len == 1) {
        *c = before.data[0];
        return false;
    }
    return *c == '\n' || *c == '\t' || !width_is_control(*c);
}

void print_escaped(struct buf *out, struct slice text)
{
    while (text.len > 0) {
        const struct slice before = text;
        uint32_t c;
        if (harmless_take(&text, &c))
            (void)buf_append(out, before.data, before.len - text.len);
        else
            (void)buf_printf(out, c <= UINT8_MAX ? "\\x%02x" : "\\u%04x", c);
    }
}

bool print_is_harmless(struct slice text)
{
    for (uint32_t c; text.len > 0;)
        if (!harmless_take(&text, &c))
            return false;
    return true;
}

/* ---- nested documents ------------------------------------------------------------------------ */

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
