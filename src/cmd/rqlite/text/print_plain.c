/* print_plain.c — the modes list, line and html. */
#include "print_int.h"

#include <rq/shell_text/width.h>

/* ---- list ------------------------------------------------------------------------------------ */

static void put_list_row(struct buf *out, const struct json_value *row,
                         const struct print_style *style)
{
    for (const struct json_value *v = row->child; v; v = v->next) {
        if (v != row->child)
            (void)buf_append_str(out, style->separator ? style->separator : "|");
        print_plain(out, v, style);
    }
    (void)buf_append_byte(out, '\n');
}

void print_list(struct buf *out, struct print_parts p, const struct print_style *style)
{
    if (p.columns && style->headers)
        put_list_row(out, p.columns, style);
    for (const struct json_value *row = json_first(p.rows); row; row = row->next)
        put_list_row(out, row, style);
}

/* ---- line ------------------------------------------------------------------------------------ */

void print_lines_until(struct buf *out, struct print_parts p, const struct json_value *end,
                       const struct print_style *style)
{
    size_t widest = 0;

    for (const struct json_value *c = json_first(p.columns); c; c = c->next) {
        size_t columns = width_of(c->text);
        widest = columns > widest ? columns : widest;
    }
    for (const struct json_value *row = json_first(p.rows); row != end; row = row->next) {
        const struct json_value *name = json_first(p.columns);
        if (row != p.rows->child)
            (void)buf_append_byte(out, '\n');
        for (const struct json_value *v = row->child; v && name; v = v->next, name = name->next) {
            for (size_t used = width_of(name->text); used < widest; used++)
                (void)buf_append_byte(out, ' ');
            print_plain(out, name, style);
            (void)buf_append_str(out, " = ");
            print_plain(out, v, style);
            (void)buf_append_byte(out, '\n');
        }
    }
}

void print_lines(struct buf *out, struct print_parts p, const struct print_style *style)
{
    print_lines_until(out, p, NULL, style);
}

/* ---- html ------------------------------------------------------------------------------------ */

static void put_html_text(struct buf *out, struct slice text)
{
    static const char *const entities[256] = {
        ['<'] = "&lt;", ['>'] = "&gt;", ['&'] = "&amp;", ['"'] = "&quot;"};

    for (size_t i = 0; i < text.len; i++) {
        const char *entity = entities[text.data[i]];
        (void)buf_append_slice(out, entity ? slice_str(entity) : slice_of(text.data + i, 1));
    }
}

static void put_html_row(struct buf *out, const struct json_value *row, const char *tag,
                         const struct print_style *style)
{
    struct buf text;

    buf_init(&text, out->max_bytes);
    (void)buf_append_str(out, "<tr>");
    for (const struct json_value *v = row->child; v; v = v->next) {
        buf_reset(&text, 1 << 16);
        print_plain(&text, v, style);
        (void)buf_printf(out, "<%s>", tag);
        put_html_text(out, buf_slice(&text));
        (void)buf_printf(out, "</%s>", tag);
    }
    (void)buf_append_str(out, "</tr>\n");
    buf_fini(&text);
}

void print_html(struct buf *out, struct print_parts p, const struct print_style *style)
{
    if (!p.columns)
        return;
    (void)buf_append_str(out, "<table>\n");
    put_html_row(out, p.columns, "th", style);
    for (const struct json_value *row = json_first(p.rows); row; row = row->next)
        put_html_row(out, row, "td", style);
    (void)buf_append_str(out, "</table>\n");
}
