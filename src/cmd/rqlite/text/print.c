/* print.c — the table of output modes, and the parts of a result that they get. */
#include "print_int.h"

#include <rq/util/names.h>

#include <stdio.h>

typedef void (*print_fn)(struct buf *out, struct print_parts p, const struct print_style *style);

static const struct {
    const char *name;
    print_fn print;
} modes[PRINT_MODES] = {
    [PRINT_COLUMN] = {"column", print_framed},     [PRINT_CSV] = {"csv", print_csv},
    [PRINT_JSON] = {"json", print_objects},        [PRINT_LINE] = {"line", print_lines},
    [PRINT_BOX] = {"box", print_framed},           [PRINT_TABLE] = {"table", print_framed},
    [PRINT_MARKDOWN] = {"markdown", print_framed}, [PRINT_TSV] = {"tsv", print_csv},
    [PRINT_JSONL] = {"jsonl", print_objects},      [PRINT_HTML] = {"html", print_html},
    [PRINT_INSERT] = {"insert", print_insert},     [PRINT_LIST] = {"list", print_list},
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

/* ---- repeated names -------------------------------------------------------------------------- */

enum { SUFFIX_BYTES = sizeof(":4294967295") };

struct name {
    char *text, *folded; /* the second in lower case; each with room for a suffix */
    size_t len;          /* without the suffix */
};

static bool name_init(struct name *n, struct slice text, struct arena *arena)
{
    *n = (struct name){arena_alloc(arena, text.len + SUFFIX_BYTES),
                       arena_alloc(arena, text.len + SUFFIX_BYTES), text.len};
    for (size_t i = 0; n->text && n->folded && i < text.len; i++) {
        n->text[i] = (char)text.data[i];
        n->folded[i] = (char)slice_byte_lower(text.data[i]);
    }
    return n->text && n->folded;
}

/* Returns the name, or name:1, name:2, … if an earlier column has it. The number of an entry in
 * `taken` is one more than its next suffix. */
static struct slice name_choose(struct name *n, struct names *taken)
{
    struct names_entry *entry = names_add(taken, slice_of(n->folded, n->len));
    size_t len = n->len;

    if (entry->number == 1) {
        entry->number++;
        return slice_of(n->text, len);
    }
    do
        len =
            n->len + (size_t)snprintf(n->folded + n->len, SUFFIX_BYTES, ":%u", entry->number++ - 1);
    while (names_find(taken, slice_of(n->folded, len)));
    memcpy(n->text + n->len, n->folded + n->len, len - n->len);
    return slice_of(n->text, len);
}

/* Returns a copy of the columns whose names SQLite can tell apart; NULL if memory is short. */
static const struct json_value *columns_make_unique(const struct json_value *columns,
                                                    struct arena *arena)
{
    struct json_value *copy = arena_alloc(arena, (1 + (size_t)columns->count) * sizeof(*copy));
    struct name *names = arena_alloc(arena, columns->count * sizeof(*names));
    struct names taken;
    size_t count = 0;

    if (!copy || !names || names_init(&taken, columns->count + 1, arena))
        return NULL;
    for (const struct json_value *c = columns->child; c; c = c->next, count++) {
        if (!name_init(&names[count], c->text, arena))
            return NULL;
        names_add(&taken, slice_of(names[count].folded, c->text.len))->number = 1;
    }
    copy[0] =
        (struct json_value){.kind = columns->kind, .count = columns->count, .child = copy + 1};
    for (size_t i = 1; i <= count; i++)
        copy[i] = (struct json_value){.kind = JSON_VALUE_STRING,
                                      .text = name_choose(&names[i - 1], &taken),
                                      .next = i < count ? &copy[i + 1] : NULL};
    return copy;
}

/* Of two columns with one name, a reader of JSON and an INSERT would keep only one, and an import
 * refuses them. */
static bool needs_unique_names(const struct print_style *style)
{
    const print_fn print = modes[style->mode].print;

    return print == print_objects || print == print_insert || (print == print_csv && style->guards);
}

/* ---- results --------------------------------------------------------------------------------- */

static struct print_parts parts_of(const struct json_value *result)
{
    return (struct print_parts){json_member(result, "columns"), json_member(result, "types"),
                                json_member(result, "values")};
}

bool print_result(struct buf *out, const struct json_value *result, const struct print_style *style)
{
    struct print_parts p = parts_of(result);
    const bool renames = json_first(p.columns) && needs_unique_names(style);
    struct arena arena;

    if (!is_table(&p))
        return false;
    arena_init(&arena, SIZE_MAX / 4);
    if (renames)
        p.columns = columns_make_unique(p.columns, &arena);
    if (renames && !p.columns)
        out->failed = ERR_NOMEM;
    else
        modes[style->mode].print(out, p, style);
    arena_fini(&arena);
    return true;
}

const struct json_value *print_invalid_text_find(const struct json_value *result, size_t *row)
{
    const struct print_parts p = parts_of(result);

    *row = 1;
    for (const struct json_value *r = json_first(p.rows); r; r = r->next, ++*row) {
        const struct json_value *name = json_first(p.columns);
        for (const struct json_value *v = r->child; v && name; v = v->next, name = name->next)
            if (v->kind == JSON_VALUE_OBJECT)
                return name;
    }
    return NULL;
}
