/* text.c — copies, splits and quotes text. */
#include <rq/util/text.h>

#include <rq/util/assert.h>

const char *text_or(const char *text, const char *otherwise)
{
    return text && text[0] != '\0' ? text : otherwise;
}

bool text_copy(char *dst, size_t cap, struct slice text)
{
    const size_t len = text.len < cap ? text.len : cap - 1;

    ASSERT(cap > 0);
    if (len > 0)
        memcpy(dst, text.data, len);
    dst[len] = '\0';
    return len == text.len;
}

const char *text_terminate(struct buf *b)
{
    uint8_t *end = buf_reserve(b, 1);

    if (!end)
        return "";
    *end = '\0';
    return (const char *)buf_slice(b).data;
}

void text_quote(struct buf *out, struct slice text, char quote)
{
    (void)buf_append_byte(out, (uint8_t)quote);
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] == (uint8_t)quote)
            (void)buf_append_byte(out, (uint8_t)quote);
        (void)buf_append_byte(out, text.data[i]);
    }
    (void)buf_append_byte(out, (uint8_t)quote);
}

struct slice text_cut(struct slice *rest, char separator)
{
    if (rest->len == 0)
        return *rest;
    const uint8_t *end = memchr(rest->data, separator, rest->len);
    const struct slice part = slice_of(rest->data, end ? (size_t)(end - rest->data) : rest->len);
    const size_t used = part.len + (end != NULL);
    *rest = slice_of(rest->data + used, rest->len - used);
    return part;
}

bool text_take(struct slice *rest, const char *prefix)
{
    const size_t len = strlen(prefix);

    ASSERT(len > 0);
    if (rest->len < len || memcmp(rest->data, prefix, len) != 0)
        return false;
    *rest = slice_of(rest->data + len, rest->len - len);
    return true;
}

bool text_contains(struct slice text, const char *part)
{
    const size_t len = strlen(part);

    ASSERT(len > 0);
    while (text.len >= len) {
        const uint8_t *first = memchr(text.data, part[0], text.len - len + 1);
        if (!first)
            return false;
        if (memcmp(first, part, len) == 0)
            return true;
        text = slice_of(first + 1, text.len - (size_t)(first + 1 - text.data));
    }
    return false;
}

/* The words are short, so one pass over their bytes is faster than calls of memchr and memcmp. */
bool text_is_one_of(struct slice text, const char *words)
{
    for (const uint8_t *word = (const uint8_t *)words; *word != '\0';) {
        size_t len = 0;
        while (word[len] != ' ' && word[len] != '\0')
            len++;
        if (len == text.len && slice_compare_nocase(text, slice_of(word, len)) == 0)
            return true;
        word += len + (word[len] == ' ');
    }
    return false;
}

bool text_number(struct slice text, uint64_t max, uint64_t *out)
{
    uint64_t number = 0;

    if (text.len == 0)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        const unsigned digit = (unsigned)text.data[i] - '0';
        if (digit > 9 || digit > max || number > (max - digit) / 10)
            return false;
        number = number * 10 + digit;
    }
    *out = number;
    return true;
}

size_t text_distance(struct slice a, struct slice b)
{
    /* row[j]: the distance between the bytes of a that were read and the first j bytes of b. */
    size_t row[TEXT_DISTANCE_BYTES_MAX + 1];

    if (b.len > TEXT_DISTANCE_BYTES_MAX)
        return SIZE_MAX;
    for (size_t j = 0; j <= b.len; j++)
        row[j] = j;
    for (size_t i = 0; i < a.len; i++) {
        size_t without_both = row[0]++;
        for (size_t j = 1; j <= b.len; j++) {
            const bool differs = slice_byte_lower(a.data[i]) != slice_byte_lower(b.data[j - 1]);
            const size_t replaced = without_both + differs;
            const size_t inserted_or_deleted = (row[j] < row[j - 1] ? row[j] : row[j - 1]) + 1;
            without_both = row[j];
            row[j] = replaced < inserted_or_deleted ? replaced : inserted_or_deleted;
        }
    }
    return row[b.len];
}
