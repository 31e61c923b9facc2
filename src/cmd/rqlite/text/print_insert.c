/* print_insert.c — the mode insert: statements that store exactly the values of a result. */
#include "print_int.h"

#include <rq/sql/real.h>
#include <rq/util/text.h>

static void put_number(struct buf *out, const struct json_value *v)
{
    int64_t integer;

    if (v->kind != JSON_VALUE_NUMBER)
        (void)buf_append_byte(out, v->kind == JSON_VALUE_TRUE ? '1' : '0');
    else if (json_value_i64(v, &integer))
        (void)buf_append_i64(out, integer);
    else
        sql_real_put(out, json_real_parse(v->text));
}

/* SQL has no escapes. A NUL would end the script, a CR may get lost, and a terminal would obey other
 * control characters. */
static void put_text(struct buf *out, struct slice text)
{
    if (print_is_harmless(text)) {
        text_quote(out, text, '\'');
        return;
    }
    (void)buf_append_str(out, "CAST(");
    print_blob(out, text);
    (void)buf_append_str(out, " AS TEXT)");
}

static void put_literal(struct buf *out, const struct json_value *v)
{
    struct print_cell c;

    print_cell_init(&c, v, out);
    switch (c.kind) {
    case PRINT_CELL_NULL:
        (void)buf_append_str(out, "NULL");
        break;
    case PRINT_CELL_NUMBER:
        put_number(out, v);
        break;
    case PRINT_CELL_TEXT:
        put_text(out, c.bytes);
        break;
    case PRINT_CELL_BLOB:
        print_blob(out, c.bytes);
        break;
    }
    print_cell_fini(&c);
}

static bool is_generated(struct slice name, const struct print_style *style)
{
    for (struct slice rest = style->generated; rest.len > 0;)
        if (slice_equal_nocase(name, text_cut(&rest, '\0')))
            return true;
    return false;
}

/* Writes the start of each statement. is_omitted: gets a byte for each column. */
static void put_head(struct buf *head, struct buf *is_omitted, const struct json_value *columns,
                     const struct print_style *style)
{
    const char *joint = "(";
    bool has_other = false;

    for (const struct json_value *c = json_first(columns); c; c = c->next)
        has_other = has_other || !is_generated(c->text, style);
    (void)buf_append_str(head, "INSERT INTO ");
    text_quote(head, slice_str(style->table ? style->table : "table"), '"');
    for (const struct json_value *c = json_first(columns); c; c = c->next) {
        const bool omits = has_other && is_generated(c->text, style);
        (void)buf_append_byte(is_omitted, omits);
        if (omits)
            continue;
        (void)buf_append_str(head, joint);
        text_quote(head, c->text, '"');
        joint = ",";
    }
    (void)buf_append_str(head, ") VALUES(");
}

static void put_values(struct buf *out, const struct json_value *row, const uint8_t *is_omitted)
{
    const char *joint = "";
    size_t i = 0;

    for (const struct json_value *v = row->child; v; v = v->next, i++) {
        if (is_omitted[i])
            continue;
        (void)buf_append_str(out, joint);
        put_literal(out, v);
        joint = ",";
    }
    (void)buf_append_str(out, ");\n");
}

void print_insert(struct buf *out, struct print_parts p, const struct print_style *style)
{
    struct buf head, is_omitted;

    buf_init(&head, out->max_bytes);
    buf_init(&is_omitted, out->max_bytes);
    put_head(&head, &is_omitted, p.columns, style);
    if (head.failed || is_omitted.failed)
        out->failed = ERR_NOMEM;
    for (const struct json_value *row = json_first(p.rows); row && !out->failed; row = row->next) {
        (void)buf_append_slice(out, buf_slice(&head));
        put_values(out, row, buf_slice(&is_omitted).data);
    }
    buf_fini(&head);
    buf_fini(&is_omitted);
}
