/* print_objects.c — the modes json and jsonl: objects in the order of the columns, numbers as sent. */
#include "print_int.h"

#include <rq/util/base64.h>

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
