/* cdc_line.c — finds the parts of a group without a JSON parser. It relies on the exact form that
 * rq/db.h specifies. Within a JSON string a quote is escaped, so no value contains the patterns. */
#include "cdc_int.h"

#include <rq/util/text.h>

static const char index_key[] = "{\"index\":", op_key[] = "{\"op\":", table_key[] = ",\"table\":";

uint64_t cdc_line_index(struct slice line)
{
    uint64_t index = 0;

    for (size_t i = strlen(index_key); i < line.len && line.data[i] != ','; i++)
        index = index * 10 + (uint64_t)(line.data[i] - '0');
    return index;
}

struct slice cdc_lines_after(struct slice lines, uint64_t after)
{
    while (lines.len > 0 && cdc_line_index(lines) <= after)
        (void)text_cut(&lines, '\n');
    return lines;
}

static bool has_at(struct slice s, size_t at, const char *text)
{
    return at + strlen(text) <= s.len && memcmp(s.data + at, text, strlen(text)) == 0;
}

/* Returns the offset of the first event after `at`, or line.len. */
static size_t event_after(struct slice line, size_t at)
{
    const uint8_t *p;

    while (at + 1 < line.len && (p = memchr(line.data + at + 1, '{', line.len - at - 1)) != NULL) {
        at = (size_t)(p - line.data);
        if (p[-1] != ':' && has_at(line, at, op_key)) /* ':' precedes a row with a column "op" */
            return at;
    }
    return line.len;
}

/* Returns the string after the key at *at, and moves *at after it; empty if the key is not there.
 */
static struct slice string_at(struct slice line, size_t *at, const char *key)
{
    size_t start = *at + strlen(key), end = start + 1;

    if (!has_at(line, *at, key))
        return slice_of(NULL, 0);
    while (end < line.len && line.data[end] != '"')
        end += line.data[end] == '\\' ? 2 : 1;
    *at = end < line.len ? end + 1 : line.len;
    return slice_of(line.data + start, *at - start);
}

bool cdc_line_filter(struct slice line,
                     bool (*keep)(void *ctx, struct slice op, struct slice table), void *ctx,
                     struct buf *out)
{
    size_t first = event_after(line, 0), next;
    bool any = false;

    for (size_t start = first; start < line.len; start = next) {
        size_t at = start;
        const struct slice op = string_at(line, &at, op_key);
        const struct slice table = string_at(line, &at, table_key);
        next = event_after(line, start);
        if (!keep(ctx, op, table))
            continue;
        (void)buf_append_slice(out, any ? slice_str(",") : slice_of(line.data, first));
        (void)buf_append(out, line.data + start,
                         next - start - strlen(next < line.len ? "," : "]}"));
        any = true;
    }
    if (any)
        (void)buf_append_str(out, "]}");
    return any;
}
