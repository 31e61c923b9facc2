/* import_csv.c — parses CSV and TSV records. A field is borrowed from the input, unless it has
 * doubled quotes. */
#include "import_csv.h"
#include "import_text.h"

#include <rq/import/csv_value.h>
#include <rq/util/mem.h>

void csv_init(struct csv_reader *r, uint8_t separator, enum import_quotes quotes)
{
    *r = (struct csv_reader){.separator = separator, .quoting = CSV_QUOTING_PROVEN};
    if (quotes == IMPORT_QUOTES_OFF)
        r->quoting = CSV_QUOTING_OFF;
    else if (quotes == IMPORT_QUOTES_UNKNOWN && separator == '\t')
        r->quoting = CSV_QUOTING_UNSEEN;
    r->ends_field[separator] = r->ends_field['\r'] = r->ends_field['\n'] = true;
    buf_init(&r->unquoted, SIZE_MAX / 4);
}

void csv_fini(struct csv_reader *r)
{
    mem_free(r->fields);
    buf_fini(&r->unquoted);
}

static enum csv_result fields_grow(struct csv_reader *r)
{
    const size_t count = r->fields_allocated ? r->fields_allocated * 2 : 16;

    if (count > CSV_FIELDS_MAX)
        return CSV_TOO_MANY_FIELDS;
    struct csv_field *more = mem_realloc(r->fields, mem_array_bytes(count, sizeof(*more)));
    if (!more)
        return CSV_NO_MEMORY;
    r->fields = more;
    r->fields_allocated = count;
    return CSV_RECORD;
}

/* Finds the quote that closes the one at input.data[open]. */
static enum csv_result closing_quote_find(struct slice input, bool is_last, size_t open,
                                          size_t *close)
{
    for (size_t from = open + 1;; from = *close + 2) {
        const uint8_t *quote = memchr(input.data + from, '"', input.len - from);
        if (!quote)
            return is_last ? CSV_OPEN_QUOTE : CSV_INCOMPLETE;
        *close = (size_t)(quote - input.data);
        if (*close + 1 == input.len || quote[1] != '"')
            return CSV_RECORD;
    }
}

/* Learns from a quoted field if the writer of the file uses quotes. A stray quote that a later row
 * happens to close would enclose both separators and line ends. */
static enum csv_result quoting_learn(struct csv_reader *r, struct slice text, bool has_line_end)
{
    const bool has_separator = memchr(text.data, r->separator, text.len) != NULL;

    if (has_separator && has_line_end && !slice_begins_with(text, CSV_GUARD))
        return CSV_DOUBTFUL_QUOTE;
    const bool needs_quotes = has_separator || has_line_end || memchr(text.data, '"', text.len);
    r->quoting = needs_quotes ? CSV_QUOTING_PROVEN : CSV_QUOTING_SEEN;
    return CSV_RECORD;
}

/* Reads the field whose first quote is at *at. Its text still has the doubled quotes. */
static enum csv_result quoted_take(struct csv_reader *r, struct slice input, bool is_last,
                                   size_t *at, struct csv_field *out)
{
    size_t close = 0;
    const enum csv_result result = closing_quote_find(input, is_last, *at, &close);

    if (result != CSV_RECORD)
        return result;
    size_t end = close + 1;
    while (end < input.len && input.data[end] == ' ' && r->separator != ' ')
        end++;
    if (end == input.len && !is_last)
        return CSV_INCOMPLETE;
    if (end < input.len && !r->ends_field[input.data[end]])
        return CSV_TEXT_AFTER_QUOTE;
    *out = (struct csv_field){slice_of(input.data + *at + 1, close - *at - 1), true};
    *at = end;
    const uint64_t line_ends = lines_count(out->text);
    r->line_ends += line_ends;
    return r->quoting == CSV_QUOTING_PROVEN ? result : quoting_learn(r, out->text, line_ends > 0);
}

static enum csv_result field_take(struct csv_reader *r, struct slice input, bool is_last,
                                  size_t *at, struct csv_field *out)
{
    while (r->skips_spaces && *at < input.len && input.data[*at] == ' ' && r->separator != ' ')
        (*at)++;
    if (*at < input.len && input.data[*at] == '"' && r->quoting != CSV_QUOTING_OFF) {
        const enum csv_result result = quoted_take(r, input, is_last, at, out);
        const bool is_malformed = result == CSV_OPEN_QUOTE || result == CSV_TEXT_AFTER_QUOTE;
        if (!is_malformed || r->quoting != CSV_QUOTING_UNSEEN)
            return result;
        r->quoting = CSV_QUOTING_OFF;
    }
    size_t end = *at;
    while (end < input.len && !r->ends_field[input.data[end]])
        end++;
    *out = (struct csv_field){slice_of(input.data + *at, end - *at), false};
    *at = end;
    return end < input.len || is_last ? CSV_RECORD : CSV_INCOMPLETE;
}

/* Replaces the doubled quotes in the fields of a record of so many bytes. */
static enum csv_result quotes_undouble(struct csv_reader *r, size_t record_bytes)
{
    uint8_t *to = NULL;

    for (struct csv_field *f = r->fields; f < r->fields + r->field_count; f++) {
        if (!f->is_quoted || !memchr(f->text.data, '"', f->text.len))
            continue;
        if (!to && !(to = buf_reserve(&r->unquoted, record_bytes)))
            return CSV_NO_MEMORY;
        size_t len = 0;
        for (size_t i = 0; i < f->text.len; i += f->text.data[i] == '"' ? 2 : 1)
            to[len++] = f->text.data[i];
        f->text = slice_of(to, len);
        to += len;
    }
    return CSV_RECORD;
}

enum csv_result csv_next(struct csv_reader *r, struct slice input, bool is_last, size_t *used)
{
    size_t at = 0;

    r->field_count = 0;
    r->line_ends = 0;
    if (input.len == 0)
        return CSV_INCOMPLETE;
    for (;; at++) { /* skips the separator */
        enum csv_result result = r->field_count < r->fields_allocated ? CSV_RECORD : fields_grow(r);
        if (result == CSV_RECORD)
            result = field_take(r, input, is_last, &at, &r->fields[r->field_count++]);
        if (result != CSV_RECORD)
            return result;
        if (at == input.len || input.data[at] == '\r' || input.data[at] == '\n')
            break;
    }
    if (at + 1 == input.len && input.data[at] == '\r' && !is_last)
        return CSV_INCOMPLETE;
    if (at < input.len) {
        at += at + 1 < input.len && input.data[at] == '\r' && input.data[at + 1] == '\n' ? 2 : 1;
        r->line_ends++;
    }
    *used = at;
    return quotes_undouble(r, at);
}

size_t csv_width(const struct csv_reader *r)
{
    size_t width = r->field_count;

    while (width > 0 && csv_field_is_blank(&r->fields[width - 1]))
        width--;
    return width;
}
