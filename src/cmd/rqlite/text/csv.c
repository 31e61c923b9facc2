/* csv.c — parses CSV and TSV records. A field without quotes is borrowed from the input; other
 * fields are copied. */
#include <rq/shell_text/csv.h>
#include <rq/util/mem.h>

void csv_init(struct csv_reader *r, uint8_t separator)
{
    *r = (struct csv_reader){.separator = separator, .next_line = 1};
    buf_init(&r->unquoted, SIZE_MAX / 4);
}

void csv_fini(struct csv_reader *r)
{
    mem_free(r->fields);
    buf_fini(&r->unquoted);
}

static int field_add(struct csv_reader *r, struct slice text, bool quoted)
{
    if (r->fields_count == CSV_FIELDS_MAX)
        return ERR_TOO_BIG;
    if (r->fields_count == r->fields_allocated) {
        size_t count = r->fields_allocated ? r->fields_allocated * 2 : 16;
        struct csv_field *more = mem_realloc(r->fields, count * sizeof(*more));
        if (!more)
            return ERR_NOMEM;
        r->fields = more;
        r->fields_allocated = count;
    }
    r->fields[r->fields_count++] = (struct csv_field){text, quoted};
    return 0;
}

static bool ends_record(uint8_t c)
{
    return c == '\n' || c == '\r';
}

/* Reads a quoted field whose first quote is at *at. Its text is appended to r->unquoted, because ""
 * represents a quote. Its position is stored as an offset, because that buffer may be reallocated.
 *    returns  1, 0 (the input ends), ERR_* */
static int quoted_take(struct csv_reader *r, struct slice input, bool last, size_t *at)
{
    size_t begin = buf_len(&r->unquoted);
    size_t from = *at + 1;

    for (;;) {
        const uint8_t *quote =
            from < input.len ? memchr(input.data + from, '"', input.len - from) : NULL;
        if (!quote)
            return last ? ERR_PROTOCOL : 0;
        size_t end = (size_t)(quote - input.data);
        if (end + 1 == input.len && !last)
            return 0; /* the next byte decides */
        bool doubled = end + 1 < input.len && input.data[end + 1] == '"';
        if (buf_append(&r->unquoted, input.data + from, end - from + doubled) != 0)
            return ERR_NOMEM;
        from = end + 1 + doubled;
        if (!doubled)
            break;
    }
    *at = from;
    if (from < input.len && input.data[from] != r->separator && !ends_record(input.data[from]))
        return ERR_PROTOCOL;
    int rc = field_add(r, slice_of(NULL, buf_len(&r->unquoted) - begin), true);
    return rc != 0 ? rc : 1;
}

static int plain_take(struct csv_reader *r, struct slice input, bool last, size_t *at)
{
    size_t end = *at;
    while (end < input.len && input.data[end] != r->separator && !ends_record(input.data[end]))
        end++;
    if (end == input.len && !last)
        return 0;
    int rc = field_add(r, slice_of(input.data + *at, end - *at), false);
    *at = end;
    return rc != 0 ? rc : 1;
}

/* The quoted fields are stored in r->unquoted one after the other. */
static void place_quoted(struct csv_reader *r)
{
    const uint8_t *at = buf_slice(&r->unquoted).data;
    for (size_t i = 0; i < r->fields_count; i++) {
        if (!r->fields[i].quoted || r->fields[i].text.len == 0)
            continue;
        r->fields[i].text.data = at;
        at += r->fields[i].text.len;
    }
}

/* Counts the lines of text that was processed. CR LF is one line end. */
static void pass_over(struct csv_reader *r, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        r->next_line += text.data[i] == '\r' || (text.data[i] == '\n' && !r->after_cr);
        r->after_cr = text.data[i] == '\r';
    }
}

int csv_next(struct csv_reader *r, struct slice input, bool last, size_t *used)
{
    size_t begin = 0;

    while (begin < input.len && ends_record(input.data[begin]))
        begin++;
    *used = begin;
    pass_over(r, slice_of(input.data, begin));
    r->line = r->next_line;
    r->fields_count = 0;
    buf_reset(&r->unquoted, 1 << 20);
    for (size_t at = begin; at < input.len; at++) { /* skips the separator */
        int rc = input.data[at] == '"' ? quoted_take(r, input, last, &at)
                                       : plain_take(r, input, last, &at);
        if (rc <= 0)
            return rc;
        if (at < input.len && input.data[at] == r->separator && at + 1 < input.len)
            continue;
        if (at < input.len && input.data[at] == r->separator) { /* the last byte of input */
            if (!last)
                return 0;
            int added = field_add(r, slice_of(NULL, 0), false);
            if (added != 0)
                return added;
            at++;
        }
        place_quoted(r);
        pass_over(r, slice_of(input.data + begin, at - begin));
        *used = at;
        return 1;
    }
    return 0;
}
