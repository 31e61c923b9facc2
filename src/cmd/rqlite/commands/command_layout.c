/* command_layout.c — dot-commands that set the numbers of struct print_layout. */
#include "command.h"

#include <rq/util/text.h>
#include <stdlib.h>

enum { WIDTH_MAX = 10000, ROWS_MAX = 1000000000 };

_Static_assert((int)STATEMENT_WORDS_MAX <= (int)PRINT_WIDTHS_MAX, "each word can be a width");

/* Returns false after printing a message; *value is then unchanged. */
static bool number_parse(struct session *s, const char *text, uint32_t max, uint32_t *value)
{
    uint64_t number;

    if (!text_number(slice_str(text), max, &number)) {
        session_error(s, "invalid number '%s'. Use 0 to %u", text, max);
        return false;
    }
    *value = (uint32_t)number;
    return true;
}

static void number_setting(struct session *s, const struct statement_words *w, uint32_t max,
                           uint32_t *value)
{
    if (w->count == 0)
        (void)printf("%u\n", *value);
    else
        (void)number_parse(s, w->all, max, value);
}

void command_maxrows(struct session *s, const struct statement_words *w)
{
    number_setting(s, w, ROWS_MAX, &s->style.layout.rows_max);
}

void command_wrap(struct session *s, const struct statement_words *w)
{
    number_setting(s, w, WIDTH_MAX, &s->style.layout.wrap);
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
