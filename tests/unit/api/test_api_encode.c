/* Results as JSON (reference/http-api.md, "Response documents"), driven through the codec as a
 * database would. */
#include "api_int.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* Both forms of an error without result codes. */
#define ERRORS(text) "\"error\":\"" text "\",\"error_v2\":{\"message\":\"" text "\"}"

struct run {
    struct buf out;
    struct db_sink *sink;
};

static void run_begin(struct run *r, uint32_t options)
{
    buf_init(&r->out, LIMIT_RESULT_BYTES);
    r->sink = api_codec()->sink_new(options, &r->out);
    assert_non_null(r->sink);
}

/* Finish, compare, free. */
static void run_expect(struct run *r, const char *expected)
{
    api_codec()->sink_finish(r->sink);
    buf_append_byte(&r->out, 0);
    assert_string_equal((const char *)buf_slice(&r->out).data, expected);
    api_codec()->sink_free(r->sink);
    buf_fini(&r->out);
}

static struct db_value integer(int64_t v)
{
    struct db_value value = {.type = DB_INTEGER, .integer = v};
    return value;
}
static struct db_value real(double v)
{
    struct db_value value = {.type = DB_REAL, .real = v};
    return value;
}
static struct db_value text(const char *v)
{
    struct db_value value = {.type = DB_TEXT, .bytes = slice_str(v)};
    return value;
}
static struct db_value blob(const void *v, size_t len)
{
    struct db_value value = {.type = DB_BLOB, .bytes = slice_of(v, len)};
    return value;
}
static const struct db_value null_value = {.type = DB_NULL};

enum { COLUMNS_MAX = 16 };
static void columns(struct run *r, uint32_t count, const char *const *names,
                    const char *const *types)
{
    struct slice n[COLUMNS_MAX], t[COLUMNS_MAX];
    const struct db_columns c = {.count = count, .names = n, .decltypes = t};
    for (uint32_t i = 0; i < count; i++) {
        n[i] = slice_str(names[i]);
        t[i] = slice_str(types[i]);
    }
    r->sink->ops->columns(r->sink, &c);
}

/* One column, one value. */
static void one(uint32_t options, const char *type, struct db_value v, const char *expected)
{
    struct run r;
    const char *names[] = {"c"};
    run_begin(&r, options);
    columns(&r, 1, names, &type);
    assert_int_equal(r.sink->ops->row(r.sink, &v, 1), 0);
    r.sink->ops->end(r.sink, 0);
    run_expect(&r, expected);
}

static const char *const pet_names[] = {"id", "name", "kg"};
static const char *const pet_types[] = {"INTEGER", "TEXT", "REAL"};

static void test_write_results_leave_out_zeros(void **state)
{
    struct run r;
    (void)state;
    run_begin(&r, 0);
    r.sink->ops->write(r.sink, 0, 0, 1000);
    r.sink->ops->write(r.sink, 2, 0, 1000);
    r.sink->ops->write(r.sink, 1, 1, 1000);
    r.sink->ops->error(r.sink, false, 0, slice_str("no such table: zoo"));
    run_expect(&r,
               "R[{},{\"last_insert_id\":2},{\"last_insert_id\":1,\"rows_affected\":1},{" ERRORS(
                   "no such table: zoo") "}]");
}

static void test_associative_writes_are_marked_by_null_rows(void **state)
{
    struct run r;
    (void)state;
    run_begin(&r, API_ENCODE_ASSOCIATIVE | API_ENCODE_TIMINGS);
    r.sink->ops->write(r.sink, 5, 1, 20000);
    run_expect(&r, "R[{\"last_insert_id\":5,\"rows_affected\":1,\"time\":0.00002,\"rows\":null}]");
}

static void test_rows_default_form(void **state)
{
    struct run r;
    const struct db_value row[] = {integer(1), text("rex"), real(20)};
    (void)state;
    run_begin(&r, API_ENCODE_TIMINGS);
    columns(&r, 3, pet_names, pet_types);
    assert_int_equal(r.sink->ops->row(r.sink, row, 3), 0);
    r.sink->ops->end(r.sink, 991);
    columns(&r, 3, pet_names, pet_types);
    r.sink->ops->end(r.sink, 1000000000);
    run_expect(&r,
               "R[{\"columns\":[\"id\",\"name\",\"kg\"],\"types\":[\"integer\",\"text\",\"real\"],"
               "\"values\":[[1,\"rex\",20.0]],\"time\":9.91e-7},"
               "{\"columns\":[\"id\",\"name\",\"kg\"],\"types\":[\"integer\",\"text\",\"real\"],"
               "\"time\":1}]");
}

static void test_rows_associative_form_sorts_and_renames_the_earlier_of_equal_names(void **state)
{
    struct run r;
    const struct db_value row[] = {integer(1), text("rex"), real(20)};
    const struct db_value twice[] = {integer(1), integer(2)};
    const char *same[] = {"a", "a"}, *none[] = {"", ""};
    (void)state;
    run_begin(&r, API_ENCODE_ASSOCIATIVE);
    columns(&r, 3, pet_names, pet_types);
    assert_int_equal(r.sink->ops->row(r.sink, row, 3), 0);
    r.sink->ops->end(r.sink, 0);
    columns(&r, 2, same, none);
    assert_int_equal(r.sink->ops->row(r.sink, twice, 2), 0);
    r.sink->ops->end(r.sink, 0);
    columns(&r, 1, pet_names, pet_types);
    r.sink->ops->end(r.sink, 0);
    r.sink->ops->error(r.sink, true, 0, slice_str("no such table: zoo"));
    r.sink->ops->error(r.sink, false, 0, slice_str("near"));
    r.sink->ops->blank(r.sink, true);
    r.sink->ops->blank(r.sink, false);
    run_expect(
        &r, "R[{\"types\":{\"id\":\"integer\",\"kg\":\"real\",\"name\":\"text\"},\"rows\":[{\"id\":"
            "1,\"kg\":20.0,\"name\":\"rex\"}]},{\"types\":{\"a\":\"integer\",\"a:1\":\"integer\"},"
            "\"rows\":[{\"a\":2,\"a:1\":1}]},{\"types\":{\"id\":\"integer\"},\"rows\":[]},{"
            "\"rows\":[]," ERRORS("no such table: zoo") "},{" ERRORS("near") "},{\"rows\":[]},{}]");
}

static void test_pretty_is_indented_for_its_place_in_the_envelope(void **state)
{
    struct run r;
    const char *name[] = {"a"}, *type[] = {""};
    const struct db_value row = integer(1);
    (void)state;
    run_begin(&r, API_ENCODE_PRETTY);
    columns(&r, 1, name, type);
    assert_int_equal(r.sink->ops->row(r.sink, &row, 1), 0);
    r.sink->ops->end(r.sink, 0);
    run_expect(
        &r,
        "R[\n        {\n            \"columns\": [\n                \"a\"\n            ],\n"
        "            \"types\": [\n                \"integer\"\n            ],\n"
        "            \"values\": [\n                [\n                    1\n                ]\n"
        "            ]\n        }\n    ]");
}

static void test_undeclared_types_come_from_the_first_row(void **state)
{
    (void)state;
    one(0, "", null_value, "R[{\"columns\":[\"c\"],\"types\":[\"\"],\"values\":[[null]]}]");
    one(0, "", real(2.5), "R[{\"columns\":[\"c\"],\"types\":[\"real\"],\"values\":[[2.5]]}]");
    one(0, "", blob("AB", 2),
        "R[{\"columns\":[\"c\"],\"types\":[\"text\"],\"values\":[[\"AB\"]]}]");
    one(0, "VARCHAR(20)", integer(5),
        "R[{\"columns\":[\"c\"],\"types\":[\"varchar(20)\"],\"values\":[[5]]}]");
}

static void test_blobs(void **state)
{
    static const uint8_t bytes[] = {0, 255};
    (void)state;
    one(0, "BLOB", blob(bytes, 2),
        "R[{\"columns\":[\"c\"],\"types\":[\"blob\"],\"values\":[[\"AP8=\"]]}]");
    one(0, "BLOB", blob(bytes, 0),
        "R[{\"columns\":[\"c\"],\"types\":[\"blob\"],\"values\":[[\"\"]]}]");
    one(API_ENCODE_BLOB_ARRAY, "BLOB", blob(bytes, 2),
        "R[{\"columns\":[\"c\"],\"types\":[\"blob\"],\"values\":[[[0,255]]]}]");
    one(0, "char(10)", blob("A", 1),
        "R[{\"columns\":[\"c\"],\"types\":[\"char(10)\"],\"values\":[[\"QQ==\"]]}]");
    one(API_ENCODE_BLOB_ARRAY, "Varying Character(5)", blob("A", 1),
        "R[{\"columns\":[\"c\"],\"types\":[\"varying character(5)\"],\"values\":[[\"A\"]]}]");
    one(0, "", blob("\xff", 1),
        "R[{\"columns\":[\"c\"],\"types\":[\"blob\"],\"values\":[[\"/w==\"]]}]");
}

static void test_booleans_by_exactly_that_type(void **state)
{
    (void)state;
    one(0, "Boolean", integer(1),
        "R[{\"columns\":[\"c\"],\"types\":[\"boolean\"],\"values\":[[true]]}]");
    one(0, "BOOLEAN", integer(0),
        "R[{\"columns\":[\"c\"],\"types\":[\"boolean\"],\"values\":[[false]]}]");
    one(0, "BOOLEAN", integer(-1),
        "R[{\"columns\":[\"c\"],\"types\":[\"boolean\"],\"values\":[[-1]]}]");
    one(0, "BOOL", integer(1), "R[{\"columns\":[\"c\"],\"types\":[\"bool\"],\"values\":[[1]]}]");
}

static void expect_timestamp(struct db_value v, const char *expected)
{
    struct run r;
    const char *names[] = {"c"}, *types[] = {"DATETIME"};
    struct buf whole;
    buf_init(&whole, 4096);
    buf_printf(&whole, "R[{\"columns\":[\"c\"],\"types\":[\"datetime\"],\"values\":[[%s]]}]",
               expected);
    buf_append_byte(&whole, 0);
    run_begin(&r, 0);
    columns(&r, 1, names, types);
    assert_int_equal(r.sink->ops->row(r.sink, &v, 1), 0);
    r.sink->ops->end(r.sink, 0);
    run_expect(&r, (const char *)buf_slice(&whole).data);
    buf_fini(&whole);
}

static void test_timestamps_are_formatted_as_rfc3339(void **state)
{
    (void)state;
    expect_timestamp(text("2021-03-04"), "\"2021-03-04T00:00:00Z\"");
    expect_timestamp(text("2021-03-04 05:06"), "\"2021-03-04T05:06:00Z\"");
    expect_timestamp(text("2021-03-04 5:06"), "\"2021-03-04T05:06:00Z\"");
    expect_timestamp(text("2021-03-04 05:06:07.890"), "\"2021-03-04T05:06:07.89Z\"");
    expect_timestamp(text("2021-03-04 05:06:07,1234567890"), "\"2021-03-04T05:06:07.123456789Z\"");
    expect_timestamp(text("2021-03-04 05:06:07,1234567891"), "\"2021-03-04 05:06:07,1234567891\"");
    expect_timestamp(text("2021-03-04T05:06:07+02:00"), "\"2021-03-04T05:06:07+02:00\"");
    expect_timestamp(text("2021-03-04T05:06:07-00:30"), "\"2021-03-04T05:06:07-00:30\"");
    expect_timestamp(text("2021-03-04T05:06:07+00:00"), "\"2021-03-04T05:06:07Z\"");
    expect_timestamp(text("2021-03-04 05:06:07Z"), "\"2021-03-04T05:06:07Z\"");
    expect_timestamp(text("2024-02-29"), "\"2024-02-29T00:00:00Z\"");
    expect_timestamp(integer(1614834367), "\"2021-03-04T05:06:07Z\"");
    expect_timestamp(integer(1614834367123), "\"2021-03-04T05:06:07.123Z\"");
    expect_timestamp(integer(20210101), "\"1970-08-22T21:55:01Z\"");
    expect_timestamp(integer(-1), "\"1969-12-31T23:59:59Z\"");
    expect_timestamp(integer(-1000000000001), "\"1938-04-24T22:13:19.999Z\"");
    expect_timestamp(real(2459277.5), "2459277.5");
}

static void test_an_invalid_timestamp_is_returned_as_stored(void **state)
{
    (void)state;
    expect_timestamp(text("2023-02-29"), "\"2023-02-29\"");
    expect_timestamp(text("2023-11-14  22:13:20"), "\"2023-11-14  22:13:20\"");
    expect_timestamp(text("yesterday"), "\"yesterday\"");
    expect_timestamp(text(""), "\"\"");
    expect_timestamp(text("12:34:56"), "\"12:34:56\"");
    expect_timestamp(text("2021-03-04 05:06:07.890x"), "\"2021-03-04 05:06:07.890x\"");
    expect_timestamp(integer(1700000000000000), "1700000000000000");
    expect_timestamp(integer(1700000000000000000), "1700000000000000000");
    expect_timestamp(integer(INT64_MIN), "-9223372036854775808");
    expect_timestamp(integer(253402300800), "253402300800");
    expect_timestamp(integer(253402300799), "\"9999-12-31T23:59:59Z\"");
}

static void test_rows_with_and_without_timestamps_in_every_form(void **state)
{
    struct run r;
    const char *names[] = {"a", "d", "z"}, *types[] = {"", "DATE", ""};
    const struct db_value good[] = {integer(1), integer(0), integer(2)};
    const struct db_value bad[] = {integer(1), integer(INT64_MAX), integer(2)};
    (void)state;
    run_begin(&r, API_ENCODE_ASSOCIATIVE);
    columns(&r, 3, names, types);
    assert_int_equal(r.sink->ops->row(r.sink, good, 3), 0);
    assert_int_equal(r.sink->ops->row(r.sink, bad, 3), 0);
    r.sink->ops->end(r.sink, 0);
    run_expect(&r, "R[{\"types\":{\"a\":\"integer\",\"d\":\"date\",\"z\":\"integer\"},\"rows\":["
                   "{\"a\":1,\"d\":\"1970-01-01T00:00:00Z\",\"z\":2},"
                   "{\"a\":1,\"d\":9223372036854775807,\"z\":2}]}]");
}

static void test_an_error_after_rows_discards_them(void **state)
{
    struct run r;
    const char *name[] = {"a"}, *type[] = {""};
    const struct db_value row = integer(1), endless = real(INFINITY);
    (void)state;
    run_begin(&r, 0);
    r.sink->ops->blank(r.sink, true);
    columns(&r, 1, name, type);
    assert_int_equal(r.sink->ops->row(r.sink, &row, 1), 0);
    assert_int_equal(r.sink->ops->row(r.sink, &endless, 1), 0);
    r.sink->ops->error(r.sink, true, 0, slice_str("query timeout"));
    columns(&r, 1, name, type);
    r.sink->ops->error(r.sink, true, 0, slice_str("query timeout"));
    run_expect(&r, "R[{},{" ERRORS("query timeout") "},{" ERRORS("query timeout") "}]");
}

static void test_infinity_is_a_number_that_overflows(void **state)
{
    (void)state;
    one(0, "", real(INFINITY),
        "R[{\"columns\":[\"c\"],\"types\":[\"real\"],\"values\":[[9e999]]}]");
    one(0, "DATE", real(-INFINITY),
        "R[{\"columns\":[\"c\"],\"types\":[\"date\"],\"values\":[[-9e999]]}]");
}

static void test_numbers_and_strings(void **state)
{
    (void)state;
    one(0, "", integer(INT64_MAX),
        "R[{\"columns\":[\"c\"],\"types\":[\"integer\"],\"values\":[[9223372036854775807]]}]");
    one(0, "", real(1e21), "R[{\"columns\":[\"c\"],\"types\":[\"real\"],\"values\":[[1e+21]]}]");
    one(0, "", real(-0.0), "R[{\"columns\":[\"c\"],\"types\":[\"real\"],\"values\":[[-0.0]]}]");
    one(0, "", text("<&>"),
        "R[{\"columns\":[\"c\"],\"types\":[\"text\"],\"values\":[[\"\\u003c\\u0026\\u003e\"]]}]");
}

static void test_reset_discards_and_request_errors_replace_everything(void **state)
{
    struct run r;
    (void)state;
    run_begin(&r, 0);
    r.sink->ops->write(r.sink, 1, 1, 0);
    r.sink->ops->reset(r.sink);
    r.sink->ops->write(r.sink, 2, 1, 0);
    run_expect(&r, "R[{\"last_insert_id\":2,\"rows_affected\":1}]");
    run_begin(&r, 0);
    r.sink->ops->write(r.sink, 1, 1, 0);
    r.sink->ops->request_error(r.sink, slice_str("context deadline exceeded"));
    run_expect(&r, "Econtext deadline exceeded");
    run_begin(&r, 0);
    run_expect(&r, "R[]");
}

static void test_a_result_over_the_limit_stops_the_rows(void **state)
{
    struct run r;
    char big[300];
    const char *name[] = {"a"}, *type[] = {""};
    (void)state;
    memset(big, 'x', sizeof(big));
    big[sizeof(big) - 1] = '\0';
    const struct db_value row = text(big);
    buf_init(&r.out, 1000);
    r.sink = api_codec()->sink_new(0, &r.out);
    columns(&r, 1, name, type);
    int rc = 0;
    for (int i = 0; i < 4 && rc == 0; i++)
        rc = r.sink->ops->row(r.sink, &row, 1);
    assert_int_equal(rc, ERR_TOO_BIG);
    r.sink->ops->error(r.sink, true, 0, slice_str("interrupted"));
    run_expect(&r, "Fresult is larger than the limit");
}

/* ---- in parts -------------------------------------------------------------------------------- */

struct parts {
    struct run run;
    struct buf all; /* the parts that were sent, without their first bytes */
    uint32_t every; /* pause after every n-th row or end */
    uint32_t events;
};

static void part_event(struct parts *p)
{
    if (++p->events % p->every != 0)
        return;
    assert_true(api_codec()->sink_pause(p->run.sink));
    const struct slice part = buf_slice(&p->run.out);
    assert_int_equal(part.data[0], 'R');
    buf_append(&p->all, part.data + 1, part.len - 1);
    buf_reset(&p->run.out, 0);
    api_codec()->sink_resume(p->run.sink);
}

/* What a request of every kind of entry becomes. */
static void parts_run(struct parts *p, uint32_t options, uint32_t every)
{
    const struct db_value row[] = {integer(1), text("rex"), real(20)};
    const char *const expect_timestamp[] = {"moment", "c", "d"}, *const types[] = {"DATE", "BLOB",
                                                                                   ""};
    const struct db_value moments[] = {integer(1614834367), blob("\1\2", 2), null_value};
    memset(p, 0, sizeof(*p));
    p->every = every;
    buf_init(&p->all, 1024 * 1024);
    run_begin(&p->run, options);
    struct db_sink *s = p->run.sink;
    for (int i = 0; i < 3; i++) {
        s->ops->blank(s, true);
        columns(&p->run, 3, pet_names, pet_types);
        for (int k = 0; k < 5; k++) {
            assert_int_equal(s->ops->row(s, row, 3), 0);
            part_event(p);
        }
        s->ops->end(s, 1000);
        part_event(p);
        s->ops->error(s, true, 0, slice_str("no such table: zoo"));
        part_event(p);
        columns(&p->run, 3, expect_timestamp, types);
        assert_int_equal(s->ops->row(s, moments, 3), 0);
        part_event(p);
        s->ops->end(s, 1000);
        columns(&p->run, 3, pet_names, pet_types);
        s->ops->end(s, 1000); /* no rows */
    }
    api_codec()->sink_finish(s);
    const struct slice last = buf_slice(&p->run.out);
    buf_append(&p->all, last.data + 1, last.len - 1);
    buf_append_byte(&p->all, 0);
}

static void parts_fini(struct parts *p)
{
    api_codec()->sink_free(p->run.sink);
    buf_fini(&p->run.out);
    buf_fini(&p->all);
}

static void test_parts_make_the_same_whole(void **state)
{
    (void)state;
    for (uint32_t options = 0; options < 32; options++) {
        struct parts whole;
        parts_run(&whole, options, UINT32_MAX);
        for (uint32_t every = 1; every < 8; every++) {
            struct parts p;
            parts_run(&p, options, every);
            assert_string_equal((const char *)buf_slice(&p.all).data,
                                (const char *)buf_slice(&whole.all).data);
            parts_fini(&p);
        }
        parts_fini(&whole);
    }
}

/* Sends two rows, and writes a third after them. */
static void leave_two_rows(struct parts *p, uint32_t options, const char *type)
{
    const char *const name[] = {"c"}, *const types[] = {type};
    const struct db_value row = integer(1);
    memset(p, 0, sizeof(*p));
    p->every = 1;
    buf_init(&p->all, 1024);
    run_begin(&p->run, options);
    columns(&p->run, 1, name, types);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(p->run.sink->ops->row(p->run.sink, &row, 1), 0);
        part_event(p);
    }
    assert_int_equal(p->run.sink->ops->row(p->run.sink, &row, 1), 0);
}

static void parts_expect(struct parts *p, const char *expected)
{
    api_codec()->sink_finish(p->run.sink);
    const struct slice last = buf_slice(&p->run.out);
    buf_append(&p->all, last.data + 1, last.len - 1);
    buf_append_byte(&p->all, 0);
    assert_string_equal((const char *)buf_slice(&p->all).data, expected);
    parts_fini(p);
}

static void test_an_error_follows_rows_that_were_sent(void **state)
{
    struct parts p;
    (void)state;
    leave_two_rows(&p, 0, "INT");
    p.run.sink->ops->error(p.run.sink, true, 0, slice_str("query timeout"));
    p.run.sink->ops->error(p.run.sink, true, 0, slice_str("query timeout"));
    parts_expect(&p, "[{\"columns\":[\"c\"],\"types\":[\"int\"],\"values\":[[1],[1],[1]]," ERRORS(
                         "query timeout") "},{" ERRORS("query timeout") "}]");
    leave_two_rows(&p, API_ENCODE_ASSOCIATIVE, "INT");
    p.run.sink->ops->error(p.run.sink, true, 0, slice_str("query timeout"));
    parts_expect(&p, "[{\"types\":{\"c\":\"int\"},\"rows\":[{\"c\":1},{\"c\":1},{\"c\":1}]," ERRORS(
                         "query timeout") "}]");
}

static void test_a_request_error_is_last_if_a_part_was_sent(void **state)
{
    struct parts p;
    (void)state;
    leave_two_rows(&p, 0, "INT");
    p.run.sink->ops->end(p.run.sink, 1);
    p.run.sink->ops->request_error(p.run.sink, slice_str("too late"));
    parts_expect(&p, "[{\"columns\":[\"c\"],\"types\":[\"int\"],\"values\":[[1],[1],[1]]},{" ERRORS(
                         "too late") "}]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_write_results_leave_out_zeros),
        cmocka_unit_test(test_associative_writes_are_marked_by_null_rows),
        cmocka_unit_test(test_rows_default_form),
        cmocka_unit_test(test_rows_associative_form_sorts_and_renames_the_earlier_of_equal_names),
        cmocka_unit_test(test_pretty_is_indented_for_its_place_in_the_envelope),
        cmocka_unit_test(test_undeclared_types_come_from_the_first_row),
        cmocka_unit_test(test_blobs),
        cmocka_unit_test(test_booleans_by_exactly_that_type),
        cmocka_unit_test(test_timestamps_are_formatted_as_rfc3339),
        cmocka_unit_test(test_an_invalid_timestamp_is_returned_as_stored),
        cmocka_unit_test(test_rows_with_and_without_timestamps_in_every_form),
        cmocka_unit_test(test_an_error_after_rows_discards_them),
        cmocka_unit_test(test_infinity_is_a_number_that_overflows),
        cmocka_unit_test(test_numbers_and_strings),
        cmocka_unit_test(test_reset_discards_and_request_errors_replace_everything),
        cmocka_unit_test(test_a_result_over_the_limit_stops_the_rows),
        cmocka_unit_test(test_parts_make_the_same_whole),
        cmocka_unit_test(test_an_error_follows_rows_that_were_sent),
        cmocka_unit_test(test_a_request_error_is_last_if_a_part_was_sent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
