/* test_csv_value.c — random values that are written as CSV or TSV come back from an import. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <math.h>
#include <rq/import/csv_value.h>
#include <rq/util/prng.h>
#include <stdlib.h>

#include "import_run.h"

#define PICK(r, table) ((table)[prng_below(r, sizeof(table) / sizeof((table)[0]))])

enum { SEEDS = 3000, COLUMNS_MAX = 4, ROWS_MAX = 6 };

/* A file, and what its import must give. */
struct export {
    struct prng random;
    struct csv_style style;
    bool creates; /* the import gets no table, so each column has values of one type */
    size_t column_count;
    struct exported_column {
        const char *declared_type;
        enum wire_param_type value_type; /* if `creates` */
    } columns[COLUMNS_MAX];
    struct buf table, file, rows, bytes;
};

/* Joins parts that have a meaning for a reader or for a spreadsheet. */
static void text_draw(struct export *e)
{
    /* clang-format off */
    static const char *const parts[] = {
        "a", "Zoë", "日本", "😀", " ", "\t", "\n", "\r", "\r\n", "\"", "'", ",", ";", "|", ":", "\\.", "\\N", "#", "=", "+",
        "-", "@", "0", "7", "007", "1.5", "1,50", "1e5", "99999999999999999999", "NULL", "null", "n/a", "true", "x'00ff'",
        "X''", "2026-03-04", "4.3.2026", "[{", "sep=", "\u00a0", "\ufeff", CSV_GUARD};
    /* clang-format on */

    buf_truncate(&e->bytes, 0);
    for (uint64_t n = prng_below(&e->random, 4); n > 0; n--)
        (void)buf_append_str(&e->bytes, PICK(&e->random, parts));
    if (prng_below(&e->random, 50) == 0)
        (void)buf_append_byte(&e->bytes, '\0');
}

/* Returns true if SQLite would have stored the drawn text as a number, so that no table can have it. */
static bool text_is_converted(struct export *e, const char *declared_type)
{
    const char *text = text_terminate(&e->bytes);
    char *end;

    if (!declared_type[0] || text_is_one_of(slice_str(declared_type), "TEXT VARCHAR(9) BLOB"))
        return false;
    (void)strtod(text, &end);
    return end > text && slice_trim(slice_str(end)).len == 0;
}

static struct slice blob_draw(struct export *e)
{
    buf_truncate(&e->bytes, 0);
    for (uint64_t n = prng_below(&e->random, 4); n > 0; n--)
        (void)buf_append_byte(&e->bytes, (uint8_t)prng_u64(&e->random));
    return buf_slice(&e->bytes);
}

static int64_t integer_draw(struct prng *r)
{
    static const int64_t edges[] = {0, 1, -1, INT64_MAX, INT64_MIN, (INT64_C(1) << 53) + 1};

    return prng_below(r, 2) ? PICK(r, edges) : (int64_t)prng_u64(r) >> prng_below(r, 64);
}

static double real_draw(struct prng *r)
{
    static const double edges[] = {0.0, 1.0, -0.1, 1e15, 1e21, 5e-324, INFINITY, -INFINITY};
    double real;

    prng_fill(r, &real, sizeof(real));
    return prng_below(r, 2) || isnan(real) ? PICK(r, edges) : real;
}

static void real_put(struct buf *out, double real)
{
    char text[64] = "";

    if (isinf(real)) {
        (void)buf_append_str(out, real < 0 ? "-9e999" : "9e999");
        return;
    }
    text[json_real_text(real, text)] = '\0';
    (void)buf_printf(out, "%s%s", text, strpbrk(text, ".e") ? "" : ".0");
}

static enum wire_param_type type_draw(struct prng *r, const char *declared_type)
{
    static const enum wire_param_type in_text[] = {WIRE_TEXT, WIRE_TEXT, WIRE_TEXT, WIRE_BLOB};
    static const enum wire_param_type in_others[] = {WIRE_INTEGER, WIRE_REAL, WIRE_TEXT, WIRE_TEXT,
                                                     WIRE_BLOB};

    /* SQLite stores no number in a column of text. */
    if (strstr(declared_type, "TEXT") || strstr(declared_type, "CHAR"))
        return PICK(r, in_text);
    return PICK(r, in_others);
}

static void value_add(struct export *e, const struct exported_column *c)
{
    const struct slice declared_type = slice_str(c->declared_type);
    struct wire_param value = {.type = WIRE_NULL};

    if (prng_below(&e->random, 6) > 0)
        value.type = e->creates ? c->value_type : type_draw(&e->random, c->declared_type);
    switch (value.type) {
    case WIRE_NULL:
        (void)buf_append_slice(&e->file, e->style.null_text);
        break;
    case WIRE_INTEGER:
        value.integer = integer_draw(&e->random);
        (void)buf_append_i64(&e->file, value.integer);
        break;
    case WIRE_REAL:
        value.real = real_draw(&e->random);
        real_put(&e->file, value.real);
        break;
    case WIRE_TEXT:
        do
            text_draw(e);
        while (!e->creates && text_is_converted(e, c->declared_type));
        value.bytes = buf_slice(&e->bytes);
        csv_text_put(&e->file, value.bytes, declared_type, &e->style);
        break;
    case WIRE_BLOB:
        value.bytes = blob_draw(e);
        csv_blob_put(&e->file, value.bytes, declared_type, &e->style);
        break;
    }
    import_value_print(&e->rows, &value);
}

static void header_add(struct export *e)
{
    static const char *const types[] = {"",     "TEXT",     "VARCHAR(9)", "INTEGER",
                                        "REAL", "BLOB",     "NUMERIC",    "BOOLEAN",
                                        "DATE", "DATETIME", "JSON"};
    static const char *const names[COLUMNS_MAX] = {"first", "=second", "3", "fourth"};

    e->column_count = prng_range(&e->random, 1, COLUMNS_MAX);
    for (size_t i = 0; i < e->column_count; i++) {
        struct exported_column *c = &e->columns[i];
        c->declared_type = PICK(&e->random, types);
        c->value_type = type_draw(&e->random, c->declared_type);
        (void)buf_printf(&e->table, "%s %s,", names[i], c->declared_type);
        csv_text_put(&e->file, slice_str(names[i]), slice_str(""), &e->style);
        (void)buf_append_slice(&e->file,
                               i + 1 < e->column_count ? e->style.separator : slice_str("\n"));
    }
}

static void row_add(struct export *e)
{
    for (size_t i = 0; i < e->column_count; i++) {
        const bool is_last = i + 1 == e->column_count;
        value_add(e, &e->columns[i]);
        (void)buf_append_slice(&e->file, is_last ? slice_str("\n") : e->style.separator);
        (void)buf_append_byte(&e->rows, is_last ? '\n' : ',');
    }
}

/* Returns false if the file is refused. */
static bool round_trip(uint64_t seed, const char *options, bool creates)
{
    static const char *const separators[] = {",", ";", "\t", "|"};
    struct export e = {.creates = creates};
    struct err_text why = {""};
    struct buf found;
    struct buf *const all[] = {&e.table, &e.file, &e.rows, &e.bytes, &found};

    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_init(all[i], IMPORT_RUN_BYTES_MAX);
    prng_init(&e.random, seed);
    e.style = (struct csv_style){slice_str(PICK(&e.random, separators)),
                                 slice_str(strstr(options, "null=") ? "\\N" : "NULL"), true};
    header_add(&e);
    for (uint64_t n = prng_range(&e.random, 1, ROWS_MAX); n > 0; n--)
        row_add(&e);
    const struct import_input in = {slice_str(options), buf_slice(&e.table), buf_slice(&e.file),
                                    1 + seed % 200};
    const int rc = import_run(in, &found, &why);
    if (rc ? !creates : !slice_equal(buf_slice(&found), buf_slice(&e.rows)))
        fail_msg("seed %llu, table %s\n%s\ninstead of\n%s\nit gives\n%s%s",
                 (unsigned long long)seed, text_terminate(&e.table), text_terminate(&e.file),
                 text_terminate(&e.rows), text_terminate(&found), why.text);
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++)
        buf_fini(all[i]);
    return rc == 0;
}

static void test_values_return_to_their_table(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        assert_true(round_trip(seed, seed % 5 ? "" : "null=\\N", false));
}

/* Without a table, a column that has only texts such as 1,50 is ambiguous. */
static void test_a_new_table_keeps_the_values_or_the_file_is_refused(void **state)
{
    unsigned refusals = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        refusals += !round_trip(seed, "create", true);
    assert_true(refusals < SEEDS / 50);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values_return_to_their_table),
        cmocka_unit_test(test_a_new_table_keeps_the_values_or_the_file_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
