/* import_layout.c — reads the start of a file with each of the usual separators, and compares the
 * readings. The names of an existing table prove one of them. Otherwise only one may give a table. */
#include "import_layout.h"

#include <rq/util/clamp.h>
#include <rq/util/lines.h>
#include <rq/util/text.h>

enum { SAMPLE_RECORDS = 100 };

/* The sample as one separator divides it. */
struct reading {
    uint8_t separator;
    /* The record with most names of the existing table. */
    size_t names;
    struct layout named;
    bool follows_row; /* a line above it is as wide, and is no comment */
    uint64_t widths;  /* of the records since the last empty one; see width_bit */
    /* The first record with a value beyond its first field. What precedes it may be a title. */
    struct layout wide;
    size_t field_count;
    size_t agreeing, disagreeing; /* later records with as many fields, and the others */
    /* `wide` may itself be a title with a separator in its text, and this line the header; or 0. */
    uint64_t rival_header_line;
    bool is_wide_set_off; /* as a title would be */
    bool has_title;
    bool is_title_set_off; /* by empty fields or an empty line, so it cannot be a header itself */
};

struct sample {
    const struct import_options *options;
    const struct columns *columns;
    struct slice text;
    bool is_whole;
    uint64_t line; /* of the first byte */
};

static void sample_advance(struct sample *s, size_t bytes, uint64_t line_ends)
{
    s->text = slice_of(s->text.data + bytes, s->text.len - bytes);
    s->line += line_ends;
}

static struct slice sample_line_take(struct sample *s)
{
    s->line++;
    return lines_take(&s->text);
}

static size_t names_count(const struct sample *s, const struct csv_reader *r)
{
    size_t count = 0;

    if (s->columns->are_new || s->options->columns.len > 0)
        return 0;
    for (size_t i = 0; i < r->field_count; i++) {
        struct csv_field f = r->fields[i];
        (void)value_unguard(s->options, &f);
        count += !csv_field_is_blank(&f) && columns_find(s->columns, f.text);
    }
    return count;
}

static struct layout layout_of(const struct sample *s, const struct csv_reader *r, size_t bytes)
{
    size_t padded = 0;

    for (size_t i = 0; i + 1 < bytes; i++)
        padded += s->text.data[i] == r->separator && s->text.data[i + 1] == ' ';
    return (struct layout){r->separator, s->line, padded > 0 && padded + 1 >= csv_width(r)};
}

static bool may_be_header(const struct csv_reader *r)
{
    uint8_t room[NUMBER_TEXT_MAX];

    for (size_t i = 0, width = csv_width(r); i < width; i++)
        if (number_parse(r->fields[i].text, 0, room).form != NUMBER_NONE)
            return false;
    return true;
}

/* Notes a record after the first wide one. */
static void later_record_note(const struct sample *s, const struct csv_reader *r,
                              struct reading *out)
{
    const bool is_next = out->agreeing + out->disagreeing == 0;

    if (csv_width(r) == 0) {
        /* CR CR LF is one line end that Windows has translated twice. */
        const bool ends_same_line = s->text.data[-1] == '\r' && slice_begins_with(s->text, "\r\n");
        out->is_wide_set_off |= is_next && !ends_same_line;
        return;
    }
    if (is_next && out->is_wide_set_off && may_be_header(r))
        out->rival_header_line = s->line;
    *(r->field_count == out->field_count ? &out->agreeing : &out->disagreeing) += 1;
}

static uint64_t width_bit(size_t width)
{
    return UINT64_C(1) << min_u64(width, 63);
}

static void record_note(const struct sample *s, const struct csv_reader *r, size_t bytes,
                        struct reading *out)
{
    const size_t width = csv_width(r), names = names_count(s, r);

    if (names > out->names) {
        out->names = names;
        out->named = layout_of(s, r, bytes);
        out->follows_row = (out->widths & width_bit(width)) != 0;
    }
    if (width == 0) /* it sets off a title */
        out->widths = 0;
    else if (!slice_begins_with(s->text, "#"))
        out->widths |= width_bit(width);
    if (out->field_count > 0) {
        later_record_note(s, r, out);
    } else if (width > 1) {
        out->wide = layout_of(s, r, bytes);
        out->field_count = r->field_count;
        out->is_wide_set_off = slice_begins_with(s->text, "# ");
    } else if (width == 1) {
        out->has_title = true;
        out->is_title_set_off = r->field_count > 1 || slice_begins_with(s->text, "#");
    } else {
        out->is_title_set_off = true;
    }
}

static int reading_make(struct sample s, uint8_t separator, struct reading *out)
{
    enum csv_result result = CSV_RECORD;
    struct csv_reader r;

    *out = (struct reading){.separator = separator};
    csv_init(&r, separator, s.options->quotes);
    r.skips_spaces = true;
    for (int i = 0; i < SAMPLE_RECORDS && result != CSV_INCOMPLETE && result != CSV_NO_MEMORY;
         i++) {
        size_t used = 0;
        result = csv_next(&r, s.text, s.is_whole, &used);
        if (result == CSV_RECORD) {
            record_note(&s, &r, used, out);
            sample_advance(&s, used, r.line_ends);
        } else if (result != CSV_INCOMPLETE) { /* the check reports it, unless it is in a title */
            out->disagreeing += out->field_count > 0;
            out->has_title |= out->field_count == 0;
            out->is_title_set_off &= out->field_count > 0;
            (void)sample_line_take(&s);
        }
    }
    csv_fini(&r);
    return result == CSV_NO_MEMORY ? ERR_NOMEM : 0;
}

enum rank {
    RANK_NO_TABLE,
    RANK_AFTER_DOUBTFUL_TITLE, /* or the file has one column, and the separator is part of its text */
    RANK_FAULTY_TABLE,
    RANK_TABLE,
};

static enum rank rank_of(const struct reading *r)
{
    const bool has_doubtful_title =
        r->has_title && (!r->is_title_set_off || r->agreeing + r->disagreeing == 0);

    if (r->field_count == 0)
        return RANK_NO_TABLE;
    if (has_doubtful_title)
        return r->agreeing > r->disagreeing ? RANK_AFTER_DOUBTFUL_TITLE : RANK_NO_TABLE;
    return r->disagreeing == 0 ? RANK_TABLE : RANK_FAULTY_TABLE;
}

/* Returns true if a is a table whose header b would drop as a title. */
static bool has_rows_above(const struct reading *a, const struct reading *b)
{
    return a->agreeing > 0 && a->disagreeing == 0 && a->wide.first_line < b->wide.first_line;
}

/* Returns a positive number if a is the better reading, and 0 if nothing decides. */
static int readings_compare(const struct reading *a, const struct reading *b)
{
    if (a->names != b->names)
        return a->names > b->names ? 1 : -1;
    if (a->names > 0) /* the header has one name, and the earlier separator is the usual one */
        return -1;
    if (has_rows_above(a, b) || has_rows_above(b, a))
        return has_rows_above(a, b) ? 1 : -1;
    if (rank_of(a) != rank_of(b))
        return (int)rank_of(a) - (int)rank_of(b);
    if (rank_of(a) == RANK_TABLE)
        return 0;
    return a->agreeing > b->agreeing ? 1 : -1;
}

static const char *separator_name(uint8_t separator)
{
    switch (separator) {
    case ',':
        return "comma";
    case ';':
        return "semicolon";
    case '\t':
        return "tab";
    case ' ':
        return "space";
    default:
        return separator == '|' ? "'|'" : ":";
    }
}

static int best_reading_find(const struct sample *s, struct slice separators, struct reading *best,
                             struct err_text *why)
{
    uint8_t rival = 0;

    for (size_t i = 0; i < separators.len; i++) {
        struct reading r;
        const int rc = reading_make(*s, separators.data[i], &r);
        if (rc)
            return rc;
        const int order = i == 0 ? 1 : readings_compare(&r, best);
        if (order > 0)
            *best = r;
        if (order >= 0)
            rival = order == 0 ? r.separator : 0;
    }
    if (rival)
        return err_set(why, ERR_INVALID,
                       "line %llu: two separators divide the file into columns: use --separator %s "
                       "or --separator %s",
                       (unsigned long long)best->wide.first_line, separator_name(best->separator),
                       separator_name(rival));
    return 0;
}

/* Excel takes the separator from a first line such as sep=; */
static uint8_t separator_line_take(struct sample *s)
{
    struct slice rest = s->text;
    struct slice line = lines_take(&rest);

    (void)text_take(&line, "\"");
    if (!text_take(&line, "sep=") || line.len == 0 || !memchr(",;\t|:", line.data[0], 5))
        return 0;
    (void)sample_line_take(s);
    return line.data[0];
}

int layout_find(const struct import_options *o, const struct columns *columns, struct slice sample,
                bool is_whole, struct layout *out, struct err_text *why)
{
    struct sample s = {o, columns, sample, is_whole, 1};
    const uint8_t stated = separator_line_take(&s);
    const uint8_t given = o->separator ? o->separator : stated;
    struct reading best = {0};

    while (s.line < o->header_line && s.text.len > 0)
        (void)sample_line_take(&s);
    const int rc =
        best_reading_find(&s, given ? slice_of(&given, 1) : slice_str(",;\t|"), &best, why);
    if (rc)
        return rc;
    if (best.names > 0)
        *out = best.named;
    else if (rank_of(&best) > RANK_NO_TABLE)
        *out = best.wide;
    else
        *out = (struct layout){given ? given : ',', s.line, false};
    /* Without a header, nothing can be a title. */
    if (o->header_line || o->columns.len > 0)
        out->first_line = o->header_line ? o->header_line : s.line;
    else if (best.follows_row)
        return err_set(
            why, ERR_INVALID,
            "line %llu has names of columns, but a line above it looks like a row: use "
            "--header %llu to leave out the lines above, or name the columns with --columns",
            (unsigned long long)best.named.first_line, (unsigned long long)best.named.first_line);
    else if (best.names == 0 && rank_of(&best) == RANK_AFTER_DOUBTFUL_TITLE)
        return err_set(why, ERR_INVALID,
                       "line %llu has %zu fields, but the lines above have one: use --header %llu "
                       "if they are a title, or --separator none if the file has one column",
                       (unsigned long long)best.wide.first_line, best.field_count,
                       (unsigned long long)best.wide.first_line);
    else if (columns->are_new && best.rival_header_line && rank_of(&best) > RANK_NO_TABLE)
        return err_set(why, ERR_INVALID,
                       "line %llu can be the header or a title: use --header %llu if it is the "
                       "header, or --header %llu if it is a title",
                       (unsigned long long)best.wide.first_line,
                       (unsigned long long)best.wide.first_line,
                       (unsigned long long)best.rival_header_line);
    return 0;
}
