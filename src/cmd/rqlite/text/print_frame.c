/* print_frame.c — output modes with a frame: column, table, box, markdown. Widths are display
 * columns. A cell with line breaks uses several rows of the terminal. */
#include "print_int.h"

#include <rq/shell_text/width.h>
#include <rq/util/text.h>

struct frame_line { /* texts of a horizontal line; left NULL: there is none */
    const char *left, *fill, *joint, *right;
};
struct frame {
    struct frame_line top, middle, bottom;
    const char *bar;      /* between the cells of a row, and at both ends */
    bool line_after_each; /* middle is written after every data row */
    bool flat;            /* a line break is written as <br> */
};

static const struct frame frames[] = {
    [PRINT_COLUMN] = {.top = {"+", "-", "+", "+"},
                      .middle = {"+", "-", "+", "+"},
                      .bar = "|",
                      .line_after_each = true},
    [PRINT_TABLE] = {.top = {"+", "-", "+", "+"},
                     .middle = {"+", "-", "+", "+"},
                     .bottom = {"+", "-", "+", "+"},
                     .bar = "|"},
    [PRINT_BOX] = {.top = {"┌", "─", "┬", "┐"},
                   .middle = {"├", "─", "┼", "┤"},
                   .bottom = {"└", "─", "┴", "┘"},
                   .bar = "│"},
    [PRINT_MARKDOWN] = {.middle = {"|", "-", "|", "|"}, .bar = "|", .flat = true},
};

/* Removes and returns the first line, but at most limit display columns, and at least one
 * character. 0: no limit. */
static struct slice take_part(struct slice *text, size_t limit)
{
    struct slice rest = *text;

    for (size_t used = 0; limit > 0 && rest.len > 0 && rest.data[0] != '\n';) {
        const struct slice before = rest;
        size_t columns = width_of_char(width_next_char(&rest));
        if (used > 0 && columns > 0 && used + columns > limit) {
            const struct slice part = slice_of(text->data, text->len - before.len);
            *text = before;
            return part;
        }
        used += columns;
    }
    return text_cut(text, '\n');
}

static size_t widest_line(struct slice text, size_t limit)
{
    size_t widest = 0;
    do {
        size_t columns = width_of(take_part(&text, limit));
        widest = columns > widest ? columns : widest;
    } while (text.len > 0);
    return widest;
}

static void put_line(struct buf *out, struct frame_line line, const size_t *widths, size_t count)
{
    if (!line.left)
        return;
    (void)buf_append_str(out, line.left);
    for (size_t i = 0; i < count; i++) {
        for (size_t n = 0; n < widths[i] + 2; n++)
            (void)buf_append_str(out, line.fill);
        (void)buf_append_str(out, i + 1 < count ? line.joint : line.right);
    }
    (void)buf_append_byte(out, '\n');
}

/* Returns the text of a cell; valid until text changes. */
static struct slice cell_text(struct buf *text, const struct json_value *v,
                              const struct print_style *style, bool flat)
{
    buf_reset(text, 1 << 16);
    print_plain(text, v, style);
    if (!flat || !buf_len(text) || !memchr(buf_slice(text).data, '\n', buf_len(text)))
        return buf_slice(text);
    struct slice rest = buf_slice(text);
    struct buf joined;
    buf_init(&joined, text->max_bytes);
    while (rest.len > 0) {
        (void)buf_append_slice(&joined, text_cut(&rest, '\n'));
        if (rest.len > 0)
            (void)buf_append_str(&joined, "<br>");
    }
    buf_fini(text);
    *text = joined;
    return buf_slice(text);
}

static void put_cell(struct buf *out, struct slice line, size_t width, bool right)
{
    size_t used = width_of(line);

    (void)buf_append_byte(out, ' ');
    for (; right && used < width; used++)
        (void)buf_append_byte(out, ' ');
    (void)buf_append_slice(out, line);
    for (; used < width + 1; used++)
        (void)buf_append_byte(out, ' ');
}

struct table {
    const struct frame *frame;
    const struct print_style *style;
    size_t count; /* columns */
    size_t *widths;
    struct buf *cells;  /* one per column */
    struct slice *rest; /* the rest of each cell that was not written yet */
};

/* Returns the width at which a column wraps; 0: never. */
static size_t limit_of(const struct table *t, size_t column)
{
    const struct print_layout *l = &t->style->layout;

    if (t->frame->flat)
        return 0;
    return column < PRINT_WIDTHS_MAX && l->widths[column] > 0 ? l->widths[column] : l->wrap;
}

static void put_row(struct buf *out, struct table *t, const struct json_value *row)
{
    bool more = true;
    size_t i = 0;

    for (const struct json_value *v = row->child; v; v = v->next, i++)
        t->rest[i] = cell_text(&t->cells[i], v, t->style, t->frame->flat);
    while (more) {
        more = false;
        (void)buf_append_str(out, t->frame->bar);
        i = 0;
        for (const struct json_value *v = row->child; v; v = v->next, i++) {
            put_cell(out, take_part(&t->rest[i], limit_of(t, i)), t->widths[i],
                     t->style->layout.align && v->kind == JSON_VALUE_NUMBER);
            (void)buf_append_str(out, t->frame->bar);
            more = more || t->rest[i].len > 0;
        }
        (void)buf_append_byte(out, '\n');
    }
}

static void measure(struct table *t, const struct json_value *row)
{
    size_t i = 0;
    for (const struct json_value *v = row->child; v; v = v->next, i++) {
        size_t width =
            widest_line(cell_text(&t->cells[i], v, t->style, t->frame->flat), limit_of(t, i));
        t->widths[i] = width > t->widths[i] ? width : t->widths[i];
    }
}

static void put_table(struct buf *out, struct table *t, const struct print_parts *p)
{
    const struct json_value *first = json_first(p->rows);
    const struct print_layout *l = &t->style->layout;
    const struct json_value *end = l->rows_max > 0 ? first : NULL;

    for (uint32_t n = 0; end && n < l->rows_max; n++)
        end = end->next;
    for (size_t i = 0; i < t->count && i < PRINT_WIDTHS_MAX; i++)
        t->widths[i] = l->widths[i];
    measure(t, p->columns);
    for (const struct json_value *row = first; row != end; row = row->next)
        measure(t, row);
    put_line(out, t->frame->top, t->widths, t->count);
    put_row(out, t, p->columns);
    put_line(out, first || !t->frame->bottom.left ? t->frame->middle : t->frame->bottom, t->widths,
             t->count);
    for (const struct json_value *row = first; row != end; row = row->next) {
        put_row(out, t, row);
        if (t->frame->line_after_each)
            put_line(out, t->frame->middle, t->widths, t->count);
    }
    if (first)
        put_line(out, t->frame->bottom, t->widths, t->count);
    if (end)
        (void)buf_printf(out, "(%u of %u rows)\n", l->rows_max, p->rows->count);
}

void print_framed(struct buf *out, struct print_parts p, const struct print_style *style)
{
    struct table t = {.frame = &frames[style->mode], .style = style};

    if (!p.columns || p.columns->count == 0)
        return;
    t.count = p.columns->count;
    t.widths = mem_zalloc(t.count * sizeof(*t.widths));
    t.cells = mem_zalloc(t.count * sizeof(*t.cells));
    t.rest = mem_zalloc(t.count * sizeof(*t.rest));
    if (t.widths && t.cells && t.rest) {
        for (size_t i = 0; i < t.count; i++)
            buf_init(&t.cells[i], out->max_bytes);
        put_table(out, &t, &p);
        for (size_t i = 0; i < t.count; i++)
            buf_fini(&t.cells[i]);
    } else {
        out->failed = ERR_NOMEM;
    }
    mem_free(t.widths);
    mem_free(t.cells);
    mem_free(t.rest);
}
