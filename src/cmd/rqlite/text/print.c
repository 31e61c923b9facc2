/* print.c — the table of output modes. */
#include "print_int.h"

typedef void (*print_fn)(struct buf *out, struct print_parts p, const struct print_style *style);

static const struct {
    const char *name;
    print_fn print;
} modes[PRINT_MODES] = {
    [PRINT_COLUMN] = {"column", print_framed},     [PRINT_CSV] = {"csv", print_separated},
    [PRINT_JSON] = {"json", print_objects},        [PRINT_LINE] = {"line", print_lines},
    [PRINT_BOX] = {"box", print_framed},           [PRINT_TABLE] = {"table", print_framed},
    [PRINT_MARKDOWN] = {"markdown", print_framed}, [PRINT_TSV] = {"tsv", print_separated},
    [PRINT_JSONL] = {"jsonl", print_objects},      [PRINT_HTML] = {"html", print_html},
    [PRINT_INSERT] = {"insert", print_insert},     [PRINT_LIST] = {"list", print_separated},
};

enum print_mode print_mode_of(const char *name)
{
    enum print_mode m = PRINT_COLUMN;
    while (m < PRINT_MODES && strcmp(modes[m].name, name) != 0)
        m++;
    return m;
}

const char *print_mode_name(enum print_mode mode)
{
    return modes[mode].name;
}

static bool is_table(const struct print_parts *p)
{
    uint32_t columns = p->columns ? p->columns->count : 0;

    if ((p->columns && p->columns->kind != JSON_VALUE_ARRAY) ||
        (p->rows && p->rows->kind != JSON_VALUE_ARRAY))
        return false;
    for (const struct json_value *name = json_first(p->columns); name; name = name->next)
        if (name->kind != JSON_VALUE_STRING)
            return false;
    for (const struct json_value *row = json_first(p->rows); row; row = row->next)
        if (row->kind != JSON_VALUE_ARRAY || row->count != columns)
            return false;
    return true;
}

bool print_result(struct buf *out, const struct json_value *result, const struct print_style *style)
{
    const struct print_parts p = {json_member(result, "columns"), json_member(result, "values")};
    if (!is_table(&p))
        return false;
    modes[style->mode].print(out, p, style);
    return true;
}
