/* print_plain.c — modes without a frame: csv, tsv, list, line, html, insert. */
#include "print_int.h"

#include <rq/shell_text/width.h>
#include <rq/util/text.h>

/* ---- csv, tsv, list -------------------------------------------------------------------------- */

/* Also true for leading white space, which some readers drop, and for a backslash with a dot, which
 * ends the data of PostgreSQL's COPY. */
static bool needs_quotes(struct slice text, struct slice separator)
{
    if (text.len == 0)
        return false;
    if (memchr(" \t\v\f", text.data[0], 4) || slice_equal_str(text, "\\."))
        return true;
    for (size_t i = 0; i < text.len; i++) {
        if (memchr("\"\r\n", text.data[i], 3))
            return true;
        if (text.len - i >= separator.len &&
            memcmp(text.data + i, separator.data, separator.len) == 0)
            return true;
    }
    return false;
}

struct separated {
    const struct print_style *style;
    struct slice separator;
    bool quote;
    struct buf text; /* of one field */
};

static void put_record(struct buf *out, struct separated *s, const struct json_value *row)
{
    for (const struct json_value *v = row->child; v; v = v->next) {
        if (v != row->child)
            (void)buf_append_slice(out, s->separator);
        buf_reset(&s->text, 1 << 16);
        print_plain(&s->text, v, s->style);
        const struct slice text = buf_slice(&s->text);
        /* A text that is equal to the NULL text is quoted, so that both can be distinguished. */
        bool like_null = v->kind == JSON_VALUE_STRING && text.len > 0 &&
                         slice_equal_str(text, s->style->null_text);
        if (s->quote && v->kind != JSON_VALUE_NULL &&
            (like_null || needs_quotes(text, s->separator)))
            text_quote(out, text, '"');
        else
            (void)buf_append_slice(out, text);
    }
    (void)buf_append_byte(out, '\n');
}

void print_separated(struct buf *out, struct print_parts p, const struct print_style *style)
{
    static const char *const separators[PRINT_MODES] = {
        [PRINT_CSV] = ",", [PRINT_TSV] = "\t", [PRINT_LIST] = "|"};
    bool own = style->separator && style->mode != PRINT_TSV;
    struct separated s = {.style = style,
                          .separator = slice_str(own ? style->separator : separators[style->mode]),
                          .quote = style->mode != PRINT_LIST};

    buf_init(&s.text, out->max_bytes);
    if (p.columns && style->headers)
        put_record(out, &s, p.columns);
    for (const struct json_value *row = json_first(p.rows); row; row = row->next)
        put_record(out, &s, row);
    buf_fini(&s.text);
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

/* ---- insert ---------------------------------------------------------------------------------- */

static void put_bytes(struct buf *out, const struct json_value *array)
{
    uint64_t byte;

    (void)buf_append_str(out, "x'");
    for (const struct json_value *b = json_first(array); b; b = b->next)
        (void)buf_printf(out, "%02x", text_number(b->text, 255, &byte) ? (unsigned)byte : 0);
    (void)buf_append_byte(out, '\'');
}

/* The shell requests exact_values in this mode: an array is a BLOB, and an object is TEXT that is not UTF-8. */
static void put_literal(struct buf *out, const struct json_value *v)
{
    static const char *const words[] = {
        [JSON_VALUE_NULL] = "NULL", [JSON_VALUE_FALSE] = "0", [JSON_VALUE_TRUE] = "1"};

    if (v->kind == JSON_VALUE_STRING) {
        text_quote(out, v->text, '\'');
    } else if (v->kind == JSON_VALUE_ARRAY) {
        put_bytes(out, v);
    } else if (v->kind == JSON_VALUE_OBJECT) {
        (void)buf_append_str(out, "CAST(");
        put_bytes(out, json_member(v, "text"));
        (void)buf_append_str(out, " AS TEXT)");
    } else {
        (void)buf_append_slice(out,
                               v->kind == JSON_VALUE_NUMBER ? v->text : slice_str(words[v->kind]));
    }
}

void print_insert(struct buf *out, struct print_parts p, const struct print_style *style)
{
    for (const struct json_value *row = json_first(p.rows); row; row = row->next) {
        (void)buf_append_str(out, "INSERT INTO ");
        text_quote(out, slice_str(style->table ? style->table : "table"), '"');
        for (const struct json_value *c = json_first(p.columns); c; c = c->next) {
            (void)buf_append_str(out, c == p.columns->child ? "(" : ",");
            text_quote(out, c->text, '"');
        }
        (void)buf_append_str(out, ") VALUES(");
        for (const struct json_value *v = row->child; v; v = v->next) {
            if (v != row->child)
                (void)buf_append_byte(out, ',');
            put_literal(out, v);
        }
        (void)buf_append_str(out, ");\n");
    }
}
