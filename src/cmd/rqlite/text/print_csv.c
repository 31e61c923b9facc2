/* print_csv.c — the modes csv and tsv, in the form that an import reads (docs/reference/import.md). */
#include "print_int.h"

#include <rq/import/csv_value.h>
#include <rq/util/text.h>

struct csv {
    const struct print_style *style;
    const char *separator;
    struct csv_style fields;
};

/* Writes a number or an array of bytes, which needs quotes only with an unusual separator. */
static void put_plain(struct buf *out, const struct csv *csv, const struct json_value *v)
{
    struct buf text;

    buf_init(&text, out->max_bytes);
    print_plain(&text, v, csv->style);
    if (text.failed)
        out->failed = text.failed;
    else if (text_contains(buf_slice(&text), csv->separator))
        text_quote(out, buf_slice(&text), '"');
    else
        (void)buf_append_slice(out, buf_slice(&text));
    buf_fini(&text);
}

static void put_field(struct buf *out, const struct csv *csv, const struct json_value *v,
                      struct slice declared_type)
{
    struct print_cell c;

    print_cell_init(&c, v, out);
    if (c.kind == PRINT_CELL_NULL)
        (void)buf_append_slice(out, csv->fields.null_text);
    else if (c.kind == PRINT_CELL_TEXT)
        csv_text_put(out, c.bytes, declared_type, &csv->fields);
    else if (c.kind == PRINT_CELL_BLOB && !csv->style->blob_array)
        csv_blob_put(out, c.bytes, declared_type, &csv->fields);
    else
        put_plain(out, csv, v);
    print_cell_fini(&c);
}

/* type: that of the first column; NULL: there are no types. */
static void put_record(struct buf *out, const struct csv *csv, const struct json_value *row,
                       const struct json_value *type)
{
    for (const struct json_value *v = row->child; v; v = v->next) {
        if (v != row->child)
            (void)buf_append_slice(out, csv->fields.separator);
        put_field(out, csv, v, type ? type->text : slice_str(""));
        type = type ? type->next : NULL;
    }
    (void)buf_append_byte(out, '\n');
}

void print_csv(struct buf *out, struct print_parts p, const struct print_style *style)
{
    const char *separator = style->mode == PRINT_TSV ? "\t" : text_or(style->separator, ",");
    const struct csv csv = {
        style, separator, {slice_str(separator), slice_str(style->null_text), style->guards}};

    if (p.columns && style->headers)
        put_record(out, &csv, p.columns, NULL);
    for (const struct json_value *row = json_first(p.rows); row; row = row->next)
        put_record(out, &csv, row, json_first(p.types));
}
