/* import_csv_rows.c — the header and the rows of a CSV or TSV file. */
#include "import_int.h"

#include <rq/import/csv_value.h>
#include <rq/util/text.h>
#include <rq/util/text_file.h>

#define QUOTES_TEXT "use --quotes off if quotes have no meaning in this file"

static int syntax_fail(struct import *m, enum csv_result result, struct err_text *why)
{
    m->pass.line = m->pass.next_line;
    switch (result) {
    case CSV_OPEN_QUOTE:
        return import_fail(m, why, "a quote is not closed: close it, or " QUOTES_TEXT);
    case CSV_TEXT_AFTER_QUOTE:
        return import_fail(m, why,
                           "text follows the quote that closes a field: double each quote within "
                           "the field, or " QUOTES_TEXT);
    case CSV_DOUBTFUL_QUOTE:
        return import_fail(m, why,
                           "a field begins with a quote, and the next one is in a later line: use "
                           "--quotes on if that is one field, or " QUOTES_TEXT);
    case CSV_TOO_MANY_FIELDS:
        return import_fail(m, why, "the record has more than %d fields", CSV_FIELDS_MAX);
    case CSV_NO_MEMORY:
        return ERR_NOMEM;
    case CSV_RECORD:
    case CSV_INCOMPLETE:
        break;
    }
    return ERR_EOF;
}

static int record_read(struct import *m, struct err_text *why)
{
    const struct import_text *t = &m->pass.text;

    for (;;) {
        size_t used = 0;
        const enum csv_result result =
            csv_next(&m->csv.reader, buf_slice(&t->window), t->has_ended, &used);
        if (result == CSV_RECORD)
            return import_record_take(m, used, m->csv.reader.line_ends, why);
        if (result != CSV_INCOMPLETE || t->has_ended)
            return syntax_fail(m, result, why);
        const int rc = import_window_grow(m, ". If a quote is not closed, " QUOTES_TEXT, why);
        if (rc)
            return rc;
    }
}

/* Notes a field whose writer quotes without a reason. */
static void quotes_note(struct import *m, struct csv_field f)
{
    const struct csv_style style = {.separator = slice_of(&m->csv.layout.separator, 1),
                                    .null_text = value_null_text(&m->options)};

    (void)value_unguard(&m->options, &f);
    m->csv.has_needless_quotes |= f.is_quoted && !csv_needs_quotes(f.text, &style);
}

/* ---- the header ------------------------------------------------------------------------------ */

/* A title may have stray quotes, so its lines are not parsed. */
static int title_skip(struct import *m, struct err_text *why)
{
    const struct import_text *t = &m->pass.text;

    while (m->pass.next_line < m->csv.layout.first_line) {
        struct slice rest = buf_slice(&t->window);
        const size_t len = lines_take(&rest).len;
        if (len == 0 && t->has_ended)
            break;
        const int rc = len < buf_len(&t->window) || t->has_ended
                           ? import_record_take(m, len, 1, why)
                           : import_window_grow(m, "", why);
        if (rc)
            return rc;
    }
    return 0;
}

/* name: empty if the field has none. */
static int field_name(struct import *m, struct slice name, bool must_be_empty, struct err_text *why)
{
    const size_t field = buf_len(&m->csv.unnamed);
    char shown[SHOWN_BYTES];
    struct column *c;

    if (buf_append_byte(&m->csv.unnamed, name.len == 0 && must_be_empty))
        return ERR_NOMEM;
    m->csv.field_count = field + 1;
    if (name.len == 0)
        return 0;
    const int rc = import_column_use(m, name, &c, why);
    if (rc)
        return rc;
    if (c->is_used)
        return import_fail(m, why,
                           "two columns have the name %s: rename one, or give all names with "
                           "--columns and --header %llu",
                           import_shown(c->name, shown), (unsigned long long)m->pass.line);
    c->is_used = true;
    c->field = field;
    return 0;
}

static int header_take(struct import *m, struct err_text *why)
{
    const struct csv_reader *r = &m->csv.reader;
    uint8_t room[NUMBER_TEXT_MAX];
    int rc = 0;

    for (size_t i = 0, width = csv_width(r); rc == 0 && i < width; i++) {
        struct csv_field f = r->fields[i];
        if (m->columns.are_new && !m->options.header_line && !f.is_quoted &&
            number_parse(f.text, 0, room).form != NUMBER_NONE)
            return import_fail(m, why,
                               "the header has a number, so it may be a row: name the columns with "
                               "--columns if it is one, or confirm it with --header %llu",
                               (unsigned long long)m->pass.line);
        quotes_note(m, f);
        if (!value_unguard(&m->options, &f))
            f.text = slice_trim(f.text);
        /* pandas and R write the numbers of the rows without a name. */
        if (i == 0 && f.text.len == 0 && m->options.create)
            f.text = slice_str("column_1");
        rc = field_name(m, f.text, true, why);
    }
    return rc;
}

static int given_names_take(struct import *m, struct err_text *why)
{
    struct slice rest = m->options.columns;

    for (bool has_more = true; has_more;) {
        has_more = rest.len > 0 && memchr(rest.data, ',', rest.len);
        const int rc = field_name(m, slice_trim(text_cut(&rest, ',')), false, why);
        if (rc)
            return rc;
    }
    return 0;
}

static int header_read(struct import *m, struct err_text *why)
{
    int rc;

    do
        rc = record_read(m, why);
    while (rc == 0 && csv_width(&m->csv.reader) == 0 && m->pass.bytes < LAYOUT_SAMPLE_BYTES);
    if (rc == ERR_EOF || (rc == 0 && csv_width(&m->csv.reader) == 0))
        return err_set(why, ERR_INVALID, "the file has no header: it is empty%s",
                       m->options.header_line ? " from the line of --header on" : "");
    m->facts.header_line = m->pass.line;
    return rc;
}

static int begin(struct import *m, struct err_text *why)
{
    const struct import_options *o = &m->options;
    const struct import_text *t = &m->pass.text;
    struct import_csv_rows *csv = &m->csv;
    const bool has_header = o->header_line || o->columns.len == 0;
    int rc = 0;

    if (!m->facts.is_checked)
        rc = layout_find(o, &m->columns, buf_slice(&t->window), t->has_ended, &csv->layout, why);
    if (rc)
        return rc;
    csv_fini(&csv->reader);
    csv_init(&csv->reader, csv->layout.separator, o->quotes);
    csv->reader.skips_spaces = has_header;
    rc = title_skip(m, why);
    if (rc == 0 && has_header)
        rc = header_read(m, why);
    if (rc == 0 && !m->facts.is_checked)
        rc = o->columns.len > 0 ? given_names_take(m, why) : header_take(m, why);
    /* The spaces in a first row of data may be data themselves. */
    csv->reader.skips_spaces = has_header && csv->layout.is_padded;
    return rc;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static bool has_quoted_field(const struct csv_reader *r)
{
    for (size_t i = 0; i < r->field_count; i++)
        if (r->fields[i].is_quoted)
            return true;
    return false;
}

static int next(struct import *m, bool *is_row, struct err_text *why)
{
    const int rc = record_read(m, why);

    if (rc)
        return rc;
    *is_row = csv_width(&m->csv.reader) > 0;
    if (*is_row || !has_quoted_field(&m->csv.reader) ||
        m->csv.reader.field_count < m->csv.field_count)
        return 0;
    /* Only the whole file shows whether this is a row of empty texts, or an empty row. */
    *is_row = m->facts.is_checked && m->rules.quotes_mean_text;
    m->csv.quoted_empty_rows += !m->facts.is_checked;
    return 0;
}

static int shape_check(const struct import *m, struct err_text *why)
{
    const struct csv_reader *r = &m->csv.reader;
    const uint8_t *unnamed = buf_slice(&m->csv.unnamed).data;

    if (r->field_count < m->csv.field_count || csv_width(r) > m->csv.field_count)
        return import_fail(m, why,
                           "%zu fields, but there are %zu columns: correct the line, or state the "
                           "layout of the file with --separator and --header",
                           r->field_count, m->csv.field_count);
    for (size_t i = 0; i < m->csv.field_count; i++)
        if (unnamed[i] && !csv_field_is_blank(&r->fields[i]))
            return import_fail(m, why,
                               "field %zu has a value, but no name in line %llu: use --header if "
                               "the header is in another line, and --columns to give the names",
                               i + 1, (unsigned long long)m->facts.header_line);
    return 0;
}

/* Joined files have their header several times, and `columns` may be given for a file with one. */
static bool repeats_header(const struct import *m)
{
    size_t names = 0;

    for (const struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++) {
        if (!c->is_used)
            continue;
        struct slice text = m->csv.reader.fields[c->field].text;
        if (text_take(&text, TEXT_FILE_MARK) && text_take(&text, "\""))
            text = text_cut(&text, '"');
        if (!slice_equal_nocase(slice_trim(text), c->name))
            return false;
        names++;
    }
    return names > 1;
}

/* Where files have semicolons, numbers usually have a decimal comma, and 1.234 is an integer. */
static void point_note(const struct import *m, struct column *c, struct csv_field f)
{
    uint8_t room[NUMBER_TEXT_MAX];

    if (c->points.is_settled || csv_field_is_blank(&f) ||
        slice_equal(f.text, value_null_text(&m->options)))
        return;
    if (!number_may_have_thousands(f.text)) {
        const enum number_form form = number_parse(f.text, 0, room).form;
        /* A new column with other text keeps its fields as they are. */
        c->points.is_settled = form == NUMBER_REAL || (form == NUMBER_NONE && m->columns.are_new);
    } else if (c->points.line == 0) {
        c->points.line = m->pass.line;
        (void)import_shown(f.text, c->points.text);
    }
}

static int points_check(struct import *m, struct err_text *why)
{
    char name[SHOWN_BYTES];

    for (const struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++)
        if (c->points.line && !c->points.is_settled)
            return err_set(why, ERR_INVALID,
                           "line %llu, column %s: the point in \"%s\" may separate thousands: use "
                           "--decimal comma if it does, and --decimal point if not",
                           (unsigned long long)c->points.line, import_shown(c->name, name),
                           c->points.text);
    return 0;
}

static int check(struct import *m, struct err_text *why)
{
    const int rc = shape_check(m, why);
    struct wire_param value;

    if (rc)
        return rc;
    if (repeats_header(m) && !m->options.keeps_text)
        return import_fail(
            m, why,
            "this line has the names of the columns: remove it, use --header %llu if "
            "it is the header, or --keep-text if it is a row",
            (unsigned long long)m->pass.line);
    for (struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++) {
        if (!column_is_inserted(c))
            continue;
        const struct csv_field f = m->csv.reader.fields[c->field];
        m->csv.has_bare_value |= !f.is_quoted && f.text.len > 0;
        if (!m->csv.has_bare_value)
            quotes_note(m, f);
        if (m->columns.are_new)
            column_survey_field(c, &m->options, f, m->pass.line);
        if (m->csv.layout.separator == ';' && !m->options.decimal && c->kind != COLUMN_TEXT)
            point_note(m, c, f);
        if ((c->kind == COLUMN_TEXT || c->kind == COLUMN_ANY) && !m->options.dates)
            continue; /* those take any value */
        const enum value_fault fault = value_of_field(&m->rules, c->kind, f, &value);
        if (fault)
            return import_value_fail(m, c, f.text, fault, why);
    }
    return 0;
}

static int put(struct import *m, struct buf *payload, struct err_text *why)
{
    if (m->csv.reader.field_count < m->csv.field_count)
        return ERR_CORRUPT; /* the file has changed after its check */
    for (const struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++) {
        struct wire_param value;
        if (!column_is_inserted(c))
            continue;
        const struct csv_field f = m->csv.reader.fields[c->field];
        const enum value_fault fault = value_of_field(&m->rules, c->kind, f, &value);
        if (fault)
            return import_value_fail(m, c, f.text, fault, why);
        wire_cmd_param(payload, &value);
    }
    return 0;
}

static int finish(struct import *m, struct err_text *why)
{
    const struct import_csv_rows *csv = &m->csv;

    if (m->facts.rows == 0 && m->pass.next_line == 1)
        return import_fail(m, why,
                           "the file has neither rows nor a line end. With curl, send it as "
                           "--data-binary @FILE");
    m->rules.quotes_mean_text = csv->has_bare_value || !csv->has_needless_quotes;
    if (m->rules.quotes_mean_text)
        m->facts.rows += csv->quoted_empty_rows;
    return points_check(m, why);
}

const struct import_format_ops import_csv_ops = {begin, next, check, put, finish};
