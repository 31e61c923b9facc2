/* plan.c — prints a query plan as a tree. */
#include <rq/shell_text/plan.h>
#include <rq/shell_text/print.h>

enum { DEPTH_MAX = 64 };
enum { COLUMN_ID, COLUMN_PARENT, COLUMN_UNUSED, COLUMN_DETAIL, COLUMNS }; /* EXPLAIN QUERY PLAN */

static const struct json_value *cell(const struct json_value *row, unsigned n)
{
    const struct json_value *v = row->child;
    while (n-- > 0)
        v = v->next;
    return v;
}

/* Returns the first row from `first` on that has this parent. Parents precede their children, so a
 * row is never its own descendant. */
static const struct json_value *next_child(const struct json_value *first, struct slice parent)
{
    const struct json_value *row = first;
    while (row && !slice_equal(cell(row, COLUMN_PARENT)->text, parent))
        row = row->next;
    return row;
}

static void put_children(struct buf *out, const struct json_value *first, struct slice parent,
                         struct buf *lead)
{
    const struct json_value *row = next_child(first, parent);

    while (row) {
        const struct json_value *next = next_child(row->next, parent);
        size_t indent = buf_len(lead);
        (void)buf_append_slice(out, buf_slice(lead));
        (void)buf_append_str(out, next ? "|--" : "`--");
        print_escaped(out, cell(row, COLUMN_DETAIL)->text);
        (void)buf_append_byte(out, '\n');
        (void)buf_append_str(lead, next ? "|  " : "   ");
        if (indent < DEPTH_MAX * 3)
            put_children(out, row->next, cell(row, COLUMN_ID)->text, lead);
        buf_truncate(lead, indent);
        row = next;
    }
}

bool plan_print(struct buf *out, const struct json_value *result)
{
    const struct json_value *rows = json_member(result, "values");
    struct buf lead;

    for (const struct json_value *row = json_first(rows); row; row = row->next)
        if (row->kind != JSON_VALUE_ARRAY || row->count != COLUMNS)
            return false;
    buf_init(&lead, 1 << 12);
    (void)buf_append_str(out, "QUERY PLAN\n");
    if (rows)
        put_children(out, rows->child, slice_str("0"), &lead);
    buf_fini(&lead);
    return true;
}
