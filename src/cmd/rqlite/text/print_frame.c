/* print_frame.c — output modes with a frame: column, table, box, markdown. Widths are display
 * columns. A cell with line breaks uses several rows of the terminal. */
#include "print_int.h"

#include <rq/shell_text/width.h>
#include <rq/util/text.h>

enum {
    CELL_FRAME_COLUMNS = 3,   /* two spaces and a bar */
    WRAPPED_COLUMNS_MIN = 12, /* narrower text is hard to read */
    UNCOUNTED_ROWS_MAX = 10,
};

struct frame_line { /* texts of a horizontal line; left NULL: there is none */
    const char *left, *fill, *joint, *right;
};
struct frame {
    struct frame_line top, middle, bottom;
    const char *bar;      /* between the cells of a row, and at both ends */
    bool line_after_each; /* middle is written after every data row */
    bool fits_screen;     /* see print_style.screen_columns */
    bool is_markdown;     /* a cell has one line, and markup in it is escaped */
};

static const struct frame frames[] = {
    [PRINT_COLUMN] = {.top = {"+", "-", "+", "+"},
                      .middle = {"+", "-", "+", "+"},
                      .bar = "|",
                      .line_after_each = true},
    [PRINT_TABLE] = {.top = {"+", "-", "+", "+"},
                     .middle = {"+", "-", "+", "+"},
                     .bottom = {"+", "-", "+", "+"},
                     .bar = "|",
                     .fits_screen = true},
    [PRINT_BOX] = {.top = {"┌", "─", "┬", "┐"},
                   .middle = {"├", "─", "┼", "┤"},
                   .bottom = {"└", "─", "┴", "┘"},
                   .bar = "│",
                   .fits_screen = true},
    [PRINT_MARKDOWN] = {.middle = {"|", "-", "|", "|"}, .bar = "|", .is_markdown = true},
};

/* Removes and returns the first line, but at most limit display columns, and at least one
 * character. A longer line is divided after its last space that fits, if it has one. 0: no limit. */
static struct slice take_part(struct slice *text, size_t limit)
{
    struct slice rest = *text, after_space = *text;

    for (size_t used = 0; limit > 0 && rest.len > 0 && rest.data[0] != '\n';) {
        const struct slice before = rest;
        const uint32_t c = width_next_char(&rest);
        const size_t columns = width_of_char(c);
        if (used > 0 && columns > 0 && used + columns > limit) {
            const struct slice next = after_space.len < text->len ? after_space : before;
            const struct slice part = slice_of(text->data, text->len - next.len);
            *text = next;
            return part;
        }
        used += columns;
        if (c == ' ')
            after_space = rest;
    }
    return text_cut(text, '\n');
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

static bool is_alphanumeric(uint8_t c)
{
    return (c >= '0' && c <= '9') || (slice_byte_lower(c) >= 'a' && slice_byte_lower(c) <= 'z');
}

/* Escapes what has a meaning within a cell of Markdown. An underscore within a word has none. */
static void put_markdown(struct buf *out, struct slice text)
{
    static const char *const replacements[256] = {
        ['<'] = "&lt;", ['>'] = "&gt;", ['&'] = "&amp;", ['\n'] = "<br>", ['\r'] = "<br>",
        ['|'] = "\\|",  ['`'] = "\\`",  ['\\'] = "\\\\", ['*'] = "\\*",   ['_'] = "\\_",
        ['['] = "\\[",  [']'] = "\\]",  ['~'] = "\\~",   ['$'] = "\\$"};

    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.data[i], next = i + 1 < text.len ? text.data[i + 1] : 0;
        const bool is_in_word =
            c == '_' && i > 0 && is_alphanumeric(text.data[i - 1]) && is_alphanumeric(next);
        if (!replacements[c] || is_in_word)
            (void)buf_append_byte(out, c);
        else if (c != '\r' || next != '\n')
            (void)buf_append_str(out, replacements[c]);
    }
}

/* Returns the text of a cell; valid until text changes. */
static struct slice cell_text(struct buf *text, const struct json_value *v,
                              const struct print_style *style, bool is_markdown)
{
    struct buf plain;

    buf_reset(text, 1 << 16);
    if (!is_markdown) {
        print_plain(text, v, style);
        return buf_slice(text);
    }
    buf_init(&plain, text->max_bytes);
    print_plain(&plain, v, style);
    put_markdown(text, buf_slice(&plain));
    buf_fini(&plain);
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
    size_t wrap;        /* limit of a column without a width; 0: none */
    bool has_tall_row;  /* a row takes several lines */
    struct buf *cells;  /* one per column */
    struct slice *rest; /* the rest of each cell that was not written yet */
};

/* Returns the width at which a column wraps; 0: never. */
static size_t limit_of(const struct table *t, size_t column)
{
    const struct print_layout *l = &t->style->layout;

    if (t->frame->is_markdown)
        return 0;
    return column < PRINT_WIDTHS_MAX && l->widths[column] > 0 ? l->widths[column] : t->wrap;
}

static void put_row(struct buf *out, struct table *t, const struct json_value *row)
{
    bool more = true;
    size_t i = 0;

    for (const struct json_value *v = row->child; v; v = v->next, i++)
        t->rest[i] = cell_text(&t->cells[i], v, t->style, t->frame->is_markdown);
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

static void measure_row(struct table *t, const struct json_value *row)
{
    size_t i = 0;

    for (const struct json_value *v = row->child; v; v = v->next, i++) {
        struct slice text = cell_text(&t->cells[i], v, t->style, t->frame->is_markdown);
        do {
            const size_t width = width_of(take_part(&text, limit_of(t, i)));
            t->widths[i] = width > t->widths[i] ? width : t->widths[i];
            t->has_tall_row = t->has_tall_row || text.len > 0;
        } while (text.len > 0);
    }
}

/* Sets widths and has_tall_row for the names and the rows before end. */
static void measure(struct table *t, const struct print_parts *p, const struct json_value *end)
{
    for (size_t i = 0; i < t->count; i++)
        t->widths[i] = i < PRINT_WIDTHS_MAX ? t->style->layout.widths[i] : 0;
    t->has_tall_row = false;
    measure_row(t, p->columns);
    for (const struct json_value *row = json_first(p->rows); row != end; row = row->next)
        measure_row(t, row);
}

/* Returns the width of the measured table if its columns were at most `wrap` wide. */
static size_t total_width(const struct table *t, size_t wrap)
{
    size_t total = 1; /* the first bar */

    for (size_t i = 0; i < t->count; i++)
        total += (t->widths[i] < wrap ? t->widths[i] : wrap) + CELL_FRAME_COLUMNS;
    return total;
}

/* Wraps the widest columns of the measured table until it fits on the screen. Returns false if they
 * would become too narrow. */
static bool fit(struct table *t, const struct print_parts *p, const struct json_value *end)
{
    const size_t screen = t->style->screen_columns;
    size_t wrap = screen;

    if (total_width(t, SIZE_MAX) <= screen)
        return true;
    while (wrap >= WRAPPED_COLUMNS_MIN && total_width(t, wrap) > screen)
        wrap--;
    if (wrap < WRAPPED_COLUMNS_MIN)
        return false;
    t->wrap = wrap;
    measure(t, p, end);
    return true;
}

/* Writes the measured table, with the rows before end. */
static void put_frame(struct buf *out, struct table *t, const struct print_parts *p,
                      const struct json_value *end)
{
    const struct frame *f = t->frame;
    const struct json_value *first = json_first(p->rows);

    put_line(out, f->top, t->widths, t->count);
    put_row(out, t, p->columns);
    put_line(out, first || !f->bottom.left ? f->middle : f->bottom, t->widths, t->count);
    for (const struct json_value *row = first; row != end; row = row->next) {
        put_row(out, t, row);
        if (f->line_after_each || (t->has_tall_row && row->next != end))
            put_line(out, f->middle, t->widths, t->count);
    }
    if (first)
        put_line(out, f->bottom, t->widths, t->count);
}

static void put_table(struct buf *out, struct table *t, const struct print_parts *p)
{
    const struct print_layout *l = &t->style->layout;
    const bool on_screen = t->frame->fits_screen && t->style->screen_columns > 0;
    const uint32_t rows = p->rows ? p->rows->count : 0;
    const struct json_value *end = l->rows_max > 0 ? json_first(p->rows) : NULL;

    for (uint32_t n = 0; end && n < l->rows_max; n++)
        end = end->next;
    measure(t, p, end);
    if (!on_screen || fit(t, p, end) || rows == 0)
        put_frame(out, t, p, end);
    else
        print_lines_until(out, *p, end, t->style);
    if (end)
        (void)buf_printf(out, "(%u of %u rows)\n", l->rows_max, rows);
    else if (on_screen && rows > UNCOUNTED_ROWS_MAX)
        (void)buf_printf(out, "(%u rows)\n", rows);
}

void print_framed(struct buf *out, struct print_parts p, const struct print_style *style)
{
    struct table t = {.frame = &frames[style->mode], .style = style, .wrap = style->layout.wrap};

    if (!p.columns || p.columns->count == 0)
        return;
    t.count = p.columns->count;
    t.widths = mem_zalloc(mem_array_bytes(t.count, sizeof(*t.widths)));
    t.cells = mem_zalloc(mem_array_bytes(t.count, sizeof(*t.cells)));
    t.rest = mem_zalloc(mem_array_bytes(t.count, sizeof(*t.rest)));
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
