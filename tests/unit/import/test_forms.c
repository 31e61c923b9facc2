/* test_forms.c — random tables, saved in the forms that spreadsheets, scripts and editors produce. An
 * import gives the rows of the table, or refuses a form that it cannot be sure of. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <iconv.h>
#include <rq/util/prng.h>
#include <stdio.h>

#include "import_run.h"

#define PICK(r, table) ((table)[prng_below(r, sizeof(table) / sizeof((table)[0]))])

enum { SEEDS = 4000, COLUMNS_MAX = 5, CELL_BYTES = 64 };

struct encoding {
    const char *name, *option;
    bool has_mark;
};

struct form {
    char separator;
    const char *line_end;
    enum quoting { QUOTES_IF_NEEDED, QUOTES_ON_TEXT, QUOTES_ON_ALL } quoting;
    enum title {
        TITLE_NONE,
        TITLE_SEPARATOR_LINE,
        TITLE_COMMENT,
        TITLE_AND_EMPTY_LINE,
        TITLE_IN_A_CELL,
        TITLE_ALONE,
    } title;
    const char *title_text;
    struct encoding encoding;
    size_t empty_columns; /* after the last one */
    bool is_padded, has_empty_rows, has_other_names, lacks_last_line_end, is_compressed;
};

struct sheet {
    struct prng random;
    struct form form;
    bool creates;
    size_t column_count;
    enum wire_param_type types[COLUMNS_MAX];
    struct buf table, text, rows;
};

static bool one_in(struct prng *r, uint64_t n)
{
    return prng_below(r, n) == 0;
}

static struct form form_draw(struct prng *r)
{
    static const char separators[] = {',', ',', ';', '\t', '|'};
    static const char *const line_ends[] = {"\n", "\r\n", "\r\n", "\r"};
    static const char *const titles[] = {"Report", "Sales, March 2026", "The 5\" disks",
                                         "Stand: 4.3.2026; vorläufig"};
    static const struct encoding encodings[] = {
        {"UTF-8", "", false},        {"UTF-8", "", false},
        {"UTF-8", "", true},         {"UTF-16LE", "", true},
        {"UTF-16BE", "", true},      {"UTF-16LE", "encoding=utf-16le&", false},
        {"WINDOWS-1252", "", false}, {"WINDOWS-1252", "encoding=windows-1252&", false},
    };
    struct form f = {0};

    f.separator = PICK(r, separators);
    f.line_end = PICK(r, line_ends);
    f.quoting = one_in(r, 2) ? QUOTES_IF_NEEDED : (enum quoting)prng_below(r, 3);
    f.title = one_in(r, 2) ? TITLE_NONE : (enum title)prng_below(r, TITLE_ALONE + 1);
    f.title_text = PICK(r, titles);
    f.encoding = PICK(r, encodings);
    f.empty_columns = one_in(r, 6) ? prng_range(r, 1, 2) : 0;
    f.is_padded = f.separator != '\t' && one_in(r, 6);
    f.has_empty_rows = one_in(r, 4);
    f.has_other_names = one_in(r, 3);
    f.lacks_last_line_end = one_in(r, 4);
    f.is_compressed = one_in(r, 20);
    /* With a separator, and nothing to set it off, such a line is a header like any other. */
    if (f.title == TITLE_ALONE && strpbrk(f.title_text, ",;"))
        f.title_text = titles[0];
    return f;
}

/* ---- writing the file ------------------------------------------------------------------------ */

static void field_put(struct sheet *s, size_t column, const char *text, bool is_text)
{
    const struct form *f = &s->form;
    const bool needs_quotes = strpbrk(text, "\"\n") || strchr(text, f->separator);

    if (column > 0)
        (void)buf_printf(&s->text, "%c%s", f->separator, f->is_padded ? " " : "");
    if (needs_quotes || f->quoting == QUOTES_ON_ALL || (f->quoting == QUOTES_ON_TEXT && is_text))
        text_quote(&s->text, slice_str(text), '"');
    else
        (void)buf_append_str(&s->text, text);
}

/* Fills the line with empty fields from this column on, and ends it. */
static void line_finish(struct sheet *s, size_t column)
{
    for (; column < s->column_count + s->form.empty_columns; column++)
        field_put(s, column, "", false);
    (void)buf_append_str(&s->text, s->form.line_end);
}

static void title_put(struct sheet *s)
{
    const struct form *f = &s->form;

    switch (f->title) {
    case TITLE_NONE:
        break;
    case TITLE_SEPARATOR_LINE:
        (void)buf_printf(&s->text, "sep=%c%s", f->separator, f->line_end);
        break;
    case TITLE_COMMENT:
        (void)buf_printf(&s->text, "# %s%s", f->title_text, f->line_end);
        break;
    case TITLE_AND_EMPTY_LINE:
        (void)buf_printf(&s->text, "%s%s%s", f->title_text, f->line_end, f->line_end);
        break;
    case TITLE_IN_A_CELL:
        field_put(s, 0, f->title_text, true);
        line_finish(s, 1);
        break;
    case TITLE_ALONE:
        (void)buf_printf(&s->text, "%s%s", f->title_text, f->line_end);
        break;
    }
}

static void header_put(struct sheet *s)
{
    static const char *const names[COLUMNS_MAX][2] = {{"id", "ID"},
                                                      {"first_name", "First Name"},
                                                      {"größe", "Größe "},
                                                      {"e_mail", "E-Mail"},
                                                      {"note", "NOTE"}};
    static const char *const declared_types[] = {
        [WIRE_INTEGER] = "INTEGER", [WIRE_REAL] = "REAL", [WIRE_TEXT] = "TEXT"};
    static const enum wire_param_type types[] = {WIRE_INTEGER, WIRE_REAL, WIRE_TEXT, WIRE_TEXT};

    for (size_t i = 0; i < s->column_count; i++) {
        s->types[i] = PICK(&s->random, types);
        (void)buf_printf(&s->table, "%s %s,", names[i][0], declared_types[s->types[i]]);
        field_put(s, i, names[i][s->form.has_other_names], true);
    }
    line_finish(s, s->column_count);
}

static void cell_put(struct sheet *s, size_t column, bool is_empty)
{
    /* clang-format off */
    static const char *const texts[] = {
        "Ann", "Bob", "New York", "Müller, Hans", "a; b; c", "this|that", "\"Big\" Joe", "5\" disk", "it's", "two\nlines",
        "Dear Bob,\nthanks", "12 €", "#1", "ann@example.com", "2026-03-04"};
    /* clang-format on */
    const int number = (int)prng_below(&s->random, 2000) - 500;
    struct wire_param value = {.type = s->types[column], .integer = number, .real = number / 4.0};
    char text[CELL_BYTES] = "";

    if (is_empty)
        value.type = value.type == WIRE_TEXT ? WIRE_TEXT : WIRE_NULL;
    else if (value.type == WIRE_INTEGER)
        (void)snprintf(text, sizeof(text), "%d", number);
    else if (value.type == WIRE_REAL)
        (void)snprintf(text, sizeof(text), "%.2f", value.real);
    else
        (void)snprintf(text, sizeof(text), "%s", PICK(&s->random, texts));
    value.bytes = slice_str(text);
    field_put(s, column, text, value.type == WIRE_TEXT);
    import_value_print(&s->rows, &value);
    (void)buf_append_byte(&s->rows, column + 1 < s->column_count ? ',' : '\n');
}

/* The first row is complete, so that it shows the types. No row is empty. */
static void rows_put(struct sheet *s, uint64_t count)
{
    for (uint64_t row = 0; row < count; row++) {
        const size_t filled = prng_below(&s->random, s->column_count);
        for (size_t i = 0; i < s->column_count; i++)
            cell_put(s, i, row > 0 && i != filled && one_in(&s->random, 5));
        line_finish(s, s->column_count);
        if (s->form.has_empty_rows && one_in(&s->random, 3))
            line_finish(s, one_in(&s->random, 2) ? 0 : SIZE_MAX);
    }
}

static void text_encode(const struct sheet *s, struct buf *out)
{
    size_t in_left = buf_len(&s->text), out_left = 2 * in_left;
    char *in = (char *)s->text.data, *to = (char *)buf_reserve(out, out_left);
    iconv_t converter = iconv_open(s->form.encoding.name, "UTF-8");

    assert_true((intptr_t)converter != -1);
    assert_int_equal(iconv(converter, &in, &in_left, &to, &out_left), 0);
    buf_commit(out, 2 * buf_len(&s->text) - out_left);
    (void)iconv_close(converter);
}

static void file_write(struct sheet *s, uint64_t row_count, struct buf *out)
{
    struct buf plain;

    if (s->form.encoding.has_mark)
        (void)buf_append_str(&s->text, "\ufeff");
    title_put(s);
    header_put(s);
    rows_put(s, row_count);
    if (s->form.lacks_last_line_end)
        buf_truncate(&s->text, buf_len(&s->text) - strlen(s->form.line_end));
    buf_init(&plain, IMPORT_RUN_BYTES_MAX);
    text_encode(s, s->form.is_compressed ? &plain : out);
    if (s->form.is_compressed)
        import_file_compress(buf_slice(&plain), out);
    buf_fini(&plain);
}

/* ---- importing it ---------------------------------------------------------------------------- */

/* The names of an existing table settle any layout. Nothing settles an encoding. */
static bool may_be_refused(const struct sheet *s, const char *why)
{
    const struct form *f = &s->form;

    if (!strstr(why, "line "))
        return false;
    if (strcmp(f->encoding.name, "WINDOWS-1252") == 0 && !f->encoding.option[0])
        return true;
    return s->creates && f->title > TITLE_SEPARATOR_LINE;
}

/* Returns false if the file is refused. */
static bool sheet_check(uint64_t seed, bool creates, uint64_t rows_min, uint64_t rows_max)
{
    struct sheet s = {.creates = creates};
    struct err_text why = {""};
    struct buf options, file, found;
    struct buf *const all[] = {&s.table, &s.text, &s.rows, &options, &file, &found};

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_init(all[i], IMPORT_RUN_BYTES_MAX);
    prng_init(&s.random, seed);
    s.form = form_draw(&s.random);
    s.column_count = prng_range(&s.random, 2, COLUMNS_MAX);
    file_write(&s, prng_range(&s.random, rows_min, rows_max), &file);
    (void)buf_printf(&options, "%s%s", s.form.encoding.option, creates ? "create" : "");
    const int rc = import_run((struct import_input){buf_slice(&options), buf_slice(&s.table),
                                                    buf_slice(&file), 1 + seed % 200},
                              &found, &why);
    if (rc ? !may_be_refused(&s, why.text) : !slice_equal(buf_slice(&found), buf_slice(&s.rows)))
        fail_msg("seed %llu, table %s\n%.300s\ninstead of\n%.300s\nit gives\n%.300s%s",
                 (unsigned long long)seed, text_terminate(&s.table), text_terminate(&s.text),
                 text_terminate(&s.rows), text_terminate(&found), why.text);
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_fini(all[i]);
    return rc == 0;
}

static void small_sheets_check(bool creates)
{
    unsigned refusals = 0;

    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        refusals += !sheet_check(seed, creates, 1, 6);
    assert_true(refusals < SEEDS / 4);
}

static void test_an_existing_table_gets_the_rows_in_any_form(void **state)
{
    (void)state;
    small_sheets_check(false);
}

static void test_a_new_table_gets_the_rows_or_the_file_is_refused(void **state)
{
    (void)state;
    small_sheets_check(true);
}

/* Only after its first 256 KB does the check get a file in parts. */
static void test_a_large_file_gives_its_rows_in_small_steps(void **state)
{
    unsigned imported = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= 6; seed++)
        imported += sheet_check(seed, seed % 2, 30000, 30000);
    assert_true(imported >= 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_existing_table_gets_the_rows_in_any_form),
        cmocka_unit_test(test_a_new_table_gets_the_rows_or_the_file_is_refused),
        cmocka_unit_test(test_a_large_file_gives_its_rows_in_small_steps),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
