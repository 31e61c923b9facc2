/* csv_value.c — writes values as fields of CSV. import_value.c reads them. */
#include "import_value.h"

#include <rq/import/csv_value.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>

static bool has_only(struct slice text, const char *allowed)
{
    for (size_t i = 0; i < text.len; i++)
        if (!text.data[i] || !strchr(allowed, text.data[i]))
            return false;
    return true;
}

/* Negative numbers and phone numbers cannot call a function, so they are left alone. */
static bool is_formula(struct slice text)
{
    uint8_t room[NUMBER_TEXT_MAX];

    text = slice_trim(text);
    if (slice_begins_with(text, "=") || slice_begins_with(text, "@"))
        return true;
    if (!slice_begins_with(text, "+") && !slice_begins_with(text, "-"))
        return false;
    return !has_only(slice_of(text.data + 1, text.len - 1), "0123456789 ()-./,") &&
           number_parse(text, 0, room).form == NUMBER_NONE;
}

static bool needs_guard(struct slice text, enum column_kind kind)
{
    uint8_t room[NUMBER_TEXT_MAX];

    if (kind == COLUMN_OTHER && number_parse(text, 0, room).form != NUMBER_NONE)
        return true;
    if (kind == COLUMN_NUMBER || kind == COLUMN_BOOLEAN)
        return true;
    if (kind == COLUMN_DATE)
        return !date_has_iso_start(text);
    return is_formula(text) || slice_begins_with(text, CSV_GUARD);
}

/* In TSV, an import cannot tell such a field from rows with stray quotes. */
static bool looks_like_rows(struct slice text, const struct csv_style *style)
{
    return slice_equal_str(style->separator, "\t") && text_contains(text, "\t") &&
           (text_contains(text, "\n") || text_contains(text, "\r"));
}

/* A backslash with a dot ends the data of PostgreSQL's COPY. An import looks for each of the usual
 * separators, so all of them are quoted. */
bool csv_needs_quotes(struct slice text, const struct csv_style *style)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const struct number n = number_parse(text, 0, room);

    if (text.len == 0 || slice_trim(text).len < text.len || slice_equal_str(text, "\\.") ||
        slice_equal(text, style->null_text) || blob_is_literal(text) ||
        (n.form != NUMBER_NONE && !n.has_prefix))
        return true;
    for (size_t i = 0; i < text.len; i++) {
        const struct slice rest = slice_of(text.data + i, text.len - i);
        if (memchr("\"\r\n,;|\t", text.data[i], 7) ||
            (rest.len >= style->separator.len &&
             slice_equal(slice_of(rest.data, style->separator.len), style->separator)))
            return true;
    }
    return false;
}

void csv_text_put(struct buf *out, struct slice text, struct slice declared_type,
                  const struct csv_style *style)
{
    const bool is_quoted = csv_needs_quotes(text, style);

    if (is_quoted)
        (void)buf_append_byte(out, '"');
    if (style->guards &&
        (needs_guard(text, column_kind_of(declared_type)) || looks_like_rows(text, style)))
        (void)buf_append_str(out, CSV_GUARD);
    while (text.len > 0) {
        const uint8_t *quote = memchr(text.data, '"', text.len);
        (void)buf_append_slice(out, text_cut(&text, '"'));
        if (quote)
            (void)buf_append_str(out, "\"\"");
    }
    if (is_quoted)
        (void)buf_append_byte(out, '"');
}

void csv_blob_put(struct buf *out, struct slice bytes, struct slice declared_type,
                  const struct csv_style *style)
{
    if (style->guards && column_kind_of(declared_type) == COLUMN_TEXT)
        (void)buf_append_str(out, CSV_GUARD);
    (void)buf_append_str(out, "x'");
    char *digits = (char *)buf_reserve(out, 2 * bytes.len);
    if (digits)
        buf_commit(out, (size_t)(hex_write(bytes, HEX_LOWER, digits) - digits));
    (void)buf_append_byte(out, '\'');
}
