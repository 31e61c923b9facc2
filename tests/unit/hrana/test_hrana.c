/* The requests of libSQL's clients: parsing, conditions, and which steps are one transaction. */
#include <rq/hrana.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct arena arena;
static struct hrana_body body;

static int setup(void **state)
{
    (void)state;
    arena_init(&arena, 1024 * 1024);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    arena_fini(&arena);
    return 0;
}

static void parse(const char *text, bool cursor)
{
    struct err_text why = {{0}};
    int rc = hrana_parse(slice_str(text), cursor ? HRANA_FORM_CURSOR : HRANA_FORM_PIPELINE, &arena,
                         &body, &why);

    if (rc != 0)
        fail_msg("%s: %s", text, why.text);
}

static void refused(const char *text, const char *expected)
{
    struct err_text why = {{0}};

    assert_int_equal(hrana_parse(slice_str(text), HRANA_FORM_PIPELINE, &arena, &body, &why),
                     ERR_INVALID);
    assert_string_equal(why.text, expected);
}

static void test_values_have_types(void **state)
{
    (void)state;
    parse("{\"baton\":null,\"requests\":[{\"type\":\"execute\",\"stmt\":{\"sql\":\"x\",\"args\":[{"
          "\"type\":\"null\"},"
          "{\"type\":\"integer\",\"value\":\"-9223372036854775808\"},{\"type\":\"float\",\"value\":"
          "1},"
          "{\"type\":\"text\",\"value\":\"a\\u0000b\"},{\"type\":\"blob\",\"base64\":\"AP8\"},{"
          "\"type\":\"blob\",\"base64\":\"AP8=\"}],"
          "\"named_args\":[{\"name\":\":who\",\"value\":{\"type\":\"integer\",\"value\":"
          "\"9223372036854775807\"}}],"
          "\"replication_index\":null}}]}",
          false);
    const struct hrana_statement *s = &body.requests[0].statement;
    assert_int_equal(body.count, 1);
    assert_int_equal(body.baton.len, 0);
    assert_true(s->want_rows);
    assert_int_equal(s->param_count, 7);
    assert_int_equal(s->params[0].type, WIRE_NULL);
    assert_true(s->params[1].integer == INT64_MIN);
    assert_int_equal(s->params[2].type, WIRE_REAL);
    assert_int_equal(s->params[3].bytes.len, 3);
    assert_memory_equal(s->params[4].bytes.data, "\0\377", 2);
    assert_int_equal(s->params[5].bytes.len, 2);
    assert_true(slice_equal_str(s->params[6].name, ":who"));
    assert_true(s->params[6].integer == INT64_MAX);
}

static void test_malformed_requests_are_refused(void **state)
{
    (void)state;
    refused("[]", "the body is not a JSON object");
    refused("{", "the body is not a JSON object, or has a repeated key, invalid UTF-8 or an "
                 "unpaired surrogate");
    refused("{}", "requests must be an array");
    refused("{\"requests\":[{\"type\":\"sing\"}]}", "a request has an unknown type");
    refused("{\"requests\":[{\"type\":\"execute\"}]}", "stmt is missing");
    refused("{\"requests\":[{\"type\":\"execute\",\"stmt\":{}}]}",
            "one of sql and sql_id is required");
    refused("{\"requests\":[{\"type\":\"store_sql\",\"sql_id\":1}]}",
            "store_sql needs sql_id and sql, close_sql needs sql_id");
    static const char *const values[] = {
        "{\"type\":\"integer\",\"value\":\"9223372036854775808\"}",
        "{\"type\":\"integer\",\"value\":\"\"}",
        "{\"type\":\"integer\",\"value\":\"-\"}",
        "{\"type\":\"integer\",\"value\":7}",
        "{\"type\":\"blob\",\"base64\":\"A\"}",
        "{\"type\":\"blob\",\"base64\":\"A*\"}",
        "{\"type\":\"text\"}",
        "7",
        "{\"type\":\"float\",\"value\":\"1\"}",
        "null",
    };
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        struct buf text;
        buf_init(&text, 4096);
        buf_printf(&text,
                   "{\"requests\":[{\"type\":\"execute\",\"stmt\":{\"sql\":\"x\",\"args\":[%s]}}]}",
                   values[i]);
        buf_append_byte(&text, 0);
        refused((const char *)buf_slice(&text).data, "a value is malformed");
        buf_fini(&text);
    }
    refused("{\"requests\":[{\"type\":\"batch\",\"batch\":{\"steps\":[{\"condition\":{\"type\":"
            "\"ok\",\"step\":0},"
            "\"stmt\":{\"sql\":\"x\"}}]}}]}",
            "the step of a condition must be one before it");
}

#define OK(n) "{\"type\":\"ok\",\"step\":" #n "}"
#define NOT(c) "{\"type\":\"not\",\"cond\":" c "}"
#define STEP(c, sql) "{\"condition\":" c ",\"stmt\":{\"sql\":\"" sql "\"}}"
#define BATCH(steps) "{\"batch\":{\"steps\":[" steps "]}}"

static void test_conditions(void **state)
{
    static const enum hrana_outcome outcomes[] = {HRANA_OK, HRANA_FAILED, HRANA_SKIPPED};
    static const struct {
        const char *condition;
        bool met;
    } rows[] = {
        {"null", true},
        {OK(0), true},
        {OK(1), false},
        {OK(2), false},
        {"{\"type\":\"error\",\"step\":1}", true},
        {"{\"type\":\"error\",\"step\":2}", false},
        {NOT(OK(2)), true},
        {"{\"type\":\"and\",\"conds\":[]}", true},
        {"{\"type\":\"or\",\"conds\":[]}", false},
        {"{\"type\":\"and\",\"conds\":[" OK(0) "," OK(1) "]}", false},
        {"{\"type\":\"or\",\"conds\":[" OK(1) "," OK(0) "]}", true},
        {"{\"type\":\"is_autocommit\"}", false},
        {NOT("{\"type\":\"is_autocommit\"}"), true},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct buf text;
        buf_init(&text, 4096);
        buf_printf(&text,
                   BATCH(STEP("null", "a") "," STEP("null", "b") "," STEP("null",
                                                                          "c") "," STEP("%s", "d")),
                   rows[i].condition);
        buf_append_byte(&text, 0);
        parse((const char *)buf_slice(&text).data, true);
        buf_fini(&text);
        if (hrana_condition_met(body.requests[0].steps[3].condition, outcomes, false) !=
            rows[i].met)
            fail_msg("%s", rows[i].condition);
    }
}

static bool find(const char *text, struct hrana_transaction *t)
{
    parse(text, true);
    return hrana_transaction_at(body.requests[0].steps, body.requests[0].step_count, 0, t);
}

#define OPEN(n) "{\"type\":\"and\",\"conds\":[" OK(n) "," NOT("{\"type\":\"is_autocommit\"}") "]}"

static void test_transactions_are_found(void **state)
{
    struct hrana_transaction t;

    (void)state;
    assert_true(find(
        BATCH(STEP("null", "BEGIN IMMEDIATE") "," STEP(OK(0), "INSERT") "," STEP(
            OK(1), "SELECT") "," STEP(OK(2), "COMMIT") "," STEP(NOT(OK(3)),
                                                                "ROLLBACK") "," STEP("null",
                                                                                     "SELECT")),
        &t));
    assert_int_equal(t.begin, 0);
    assert_int_equal(t.commit, 3);
    assert_int_equal(t.mode, SQL_TRANSACTION_WRITE);
    assert_true(find(BATCH(STEP("null", " /* x */ begin") "," STEP(OPEN(0), "INSERT") "," STEP(
                         OPEN(1), "end") "," STEP(NOT(OK(2)), "rollback")),
                     &t));
    assert_int_equal(t.commit, 2);
}

#define FOUR_STEPS(if_1, sql_1, if_2, sql_2)                                                       \
    BATCH(STEP("null", "BEGIN") "," STEP(if_1, sql_1) "," STEP(if_2, sql_2) "," STEP(NOT(OK(2)),   \
                                                                                     "ROLLBACK"))

/* Their effect is another one: each statement is executed by itself. */
static void test_other_steps_are_no_transaction(void **state)
{
    static const char *const texts[] = {
        BATCH(STEP("null", "INSERT")),
        BATCH(STEP("null", "BEGIN")),
        BATCH(STEP("null", "BEGIN") "," STEP(OK(0), "INSERT")),
        /* After an error the transaction would stay open. */
        BATCH(STEP("null", "BEGIN") "," STEP(OK(0), "INSERT") "," STEP(OK(1), "COMMIT")),
        FOUR_STEPS("null", "INSERT", OK(1), "COMMIT"),
        FOUR_STEPS(OK(0), "INSERT", OK(0), "COMMIT"),
        FOUR_STEPS(OK(0), "INSERT", "null", "COMMIT"),
        FOUR_STEPS(OK(0), "SAVEPOINT a", OK(1), "COMMIT"),
        FOUR_STEPS(OK(0), "INSERT", OK(1), "ROLLBACK"),
    };
    struct hrana_transaction t;

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        if (find(texts[i], &t))
            fail_msg("%s", texts[i]);
}

/* Each allocation fails once. */
static void test_out_of_memory_is_an_error(void **state)
{
    static const char text[] =
        BATCH(STEP("null", "BEGIN") "," STEP(OK(0), "INS\\u0045RT") "," STEP(NOT(OK(1)), "x"));
    struct err_text why;
    int rc = ERR_NOMEM;

    (void)state;
    for (size_t max = 64; rc == ERR_NOMEM && max < 1024 * 1024; max += 64) {
        struct arena small;
        arena_init(&small, max);
        rc = hrana_parse(slice_str(text), HRANA_FORM_CURSOR, &small, &body, &why);
        arena_fini(&small);
    }
    assert_int_equal(rc, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_values_have_types, setup, teardown),
        cmocka_unit_test_setup_teardown(test_malformed_requests_are_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(test_conditions, setup, teardown),
        cmocka_unit_test_setup_teardown(test_transactions_are_found, setup, teardown),
        cmocka_unit_test_setup_teardown(test_other_steps_are_no_transaction, setup, teardown),
        cmocka_unit_test_setup_teardown(test_out_of_memory_is_an_error, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
