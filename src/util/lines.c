/* lines.c — finds the ends of lines (rq/util/lines.h). */
#include <rq/util/lines.h>

static bool ends_line(struct slice text, size_t i)
{
    return text.data[i] == '\n' ||
           (text.data[i] == '\r' && (i + 1 == text.len || text.data[i + 1] != '\n'));
}

struct slice lines_take(struct slice *text)
{
    const struct slice all = *text;

    for (size_t i = 0; i < all.len; i++) {
        if (ends_line(all, i)) {
            *text = slice_of(all.data + i + 1, all.len - i - 1);
            return slice_of(all.data, i + 1);
        }
    }
    text->len = 0;
    return all;
}

uint64_t lines_count(struct slice text)
{
    uint64_t count = 0;

    for (size_t i = 0; i < text.len; i++)
        count += ends_line(text, i);
    return count;
}
