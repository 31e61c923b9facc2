/* command_mode.c — .mode and .width, which choose the form of results. */
#include "command.h"

#include <rq/util/text.h>

enum { WIDTH_MAX = 10000, ROWS_MAX = 1000000000 };

static_assert((int)STATEMENT_WORDS_MAX <= (int)PRINT_WIDTHS_MAX, "each word can be a width");

/* text: may be NULL. Returns false after printing a message; *value is then unchanged. */
static bool number_parse(struct session *s, const char *text, uint32_t max, uint32_t *value)
{
    uint64_t number;

    if (!text || !text_number(slice_str(text), max, &number)) {
        session_error(s, "invalid number '%s'. Use 0 to %u", text_or(text, ""), max);
        return false;
    }
    *value = (uint32_t)number;
    return true;
}

/* words: ends with NULL. Returns false after printing a message; *layout may be partly changed. */
static bool layout_parse(struct session *s, const char *const *words, struct print_layout *layout)
{
    bool is_valid = true;

    while (is_valid && *words) {
        const char *option = *words++;
        if (strcmp(option, "--align") == 0) {
            layout->align = true;
        } else if (strcmp(option, "--wrap") == 0) {
            is_valid = number_parse(s, *words++, WIDTH_MAX, &layout->wrap);
        } else if (strcmp(option, "--maxrows") == 0) {
            is_valid = number_parse(s, *words++, ROWS_MAX, &layout->rows_max);
        } else {
            session_error(s, "invalid option '%s'. Use --align, --wrap N or --maxrows N", option);
            is_valid = false;
        }
    }
    return is_valid;
}

void command_mode(struct session *s, const struct statement_words *w)
{
    if (w->count == 0) {
        (void)puts(print_mode_name(s->style.mode));
        return;
    }
    const enum print_mode mode = print_mode_of(w->words[0]);
    const char *table = mode == PRINT_INSERT ? w->words[1] : NULL;
    struct print_layout layout = {0};

    if (mode == PRINT_MODES) {
        session_error(s, "invalid mode '%s'. Use 'column', 'csv', 'json', or 'line'", w->all);
        return;
    }
    if (table && strlen(table) >= sizeof(s->texts.table)) {
        session_error(s, "the name of the table is longer than %zu bytes",
                      sizeof(s->texts.table) - 1);
        return;
    }
    if (!layout_parse(s, w->words + (table ? 2 : 1), &layout))
        return;
    memcpy(layout.widths, s->style.layout.widths, sizeof(layout.widths));
    s->style.layout = layout;
    s->style.mode = mode;
    if (table) {
        (void)strcpy(s->texts.table, table);
        s->style.table = s->texts.table;
    }
}

static void widths_show(const uint32_t widths[PRINT_WIDTHS_MAX])
{
    size_t count = PRINT_WIDTHS_MAX;

    while (count > 1 && widths[count - 1] == 0)
        count--;
    for (size_t i = 0; i < count; i++)
        (void)printf("%u%c", widths[i], i + 1 < count ? ' ' : '\n');
}

void command_width(struct session *s, const struct statement_words *w)
{
    uint32_t widths[PRINT_WIDTHS_MAX] = {0};

    if (w->count == 0) {
        widths_show(s->style.layout.widths);
        return;
    }
    for (size_t i = 0; i < w->count; i++)
        if (!number_parse(s, w->words[i], WIDTH_MAX, &widths[i]))
            return;
    memcpy(s->style.layout.widths, widths, sizeof(widths));
}
