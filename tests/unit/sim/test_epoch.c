/* test_epoch.c — tests the concatenation of ledgers. Each load starts a new ledger. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <sim_epoch.h>
#include <string.h>

#define AT(load, row) ((load) * SIM_EPOCH_ROWS + (row))
#define OK(k, n, where)                                                                            \
    {.kind = SIM_CLIENT_OP_##k, .end = SIM_END_OK, .number = (n), .position = (where)}
#define DOUBT(k, n, where)                                                                         \
    {.kind = SIM_CLIENT_OP_##k, .end = SIM_END_INFO, .number = (n), .position = (where)}

static struct sim_epochs e;
static struct err_text why;

static bool lay(struct sim_client_op *client_ops, size_t count, const struct sim_epoch_row *last,
                size_t rows)
{
    why.text[0] = '\0';
    return sim_epochs_lay(client_ops, count, last, rows, 0, &e, &why);
}
#define LAY(client_ops, last)                                                                      \
    lay(client_ops, sizeof(client_ops) / sizeof(client_ops[0]), last,                              \
        sizeof(last) / sizeof(last[0]))

static int teardown(void **state)
{
    (void)state;
    sim_epochs_fini(&e);
    return 0;
}

static void test_results_from_before_a_load_are_ordered_before_it(void **state)
{
    struct sim_client_op client_ops[] = {OK(WRITE, 1, 1),       OK(WRITE, 3, 3),
                                         OK(LOAD, 4, AT(1, 0)), OK(WRITE, 5, AT(1, 1)),
                                         OK(READ, 900, 2),      OK(READ, 901, AT(1, 1))};
    const struct sim_epoch_row last[] = {{AT(1, 0), 4}, {AT(1, 1), 5}};
    const uint64_t whole[] = {1, 0, 3, 4, 5};

    (void)state;
    assert_true(LAY(client_ops, last));
    assert_int_equal(e.rows, 5);
    assert_memory_equal(e.ledger, whole, sizeof(whole));
    assert_int_equal(client_ops[2].position, 4);
    assert_int_equal(client_ops[3].position, 5);
    assert_int_equal(client_ops[4].position, 2);
    assert_int_equal(client_ops[5].position, 5);
    assert_int_equal(sim_epoch_of(&e, AT(1, 0))->base, 3);
}

static void test_without_loads_nothing_is_moved(void **state)
{
    struct sim_client_op client_ops[] = {OK(WRITE, 1, 1), OK(READ, 900, 2)};
    const struct sim_epoch_row last[] = {{1, 1}, {2, 7}};

    (void)state;
    assert_true(LAY(client_ops, last));
    assert_int_equal(e.rows, 2);
    assert_int_equal(e.ledger[1], 7);
    assert_int_equal(client_ops[1].position, 2);
}

static void test_an_unobserved_load_counts_only_if_acknowledged(void **state)
{
    struct sim_client_op client_ops[] = {DOUBT(LOAD, 1, AT(1, 0)), OK(LOAD, 2, AT(2, 0)),
                                         OK(LOAD, 3, AT(3, 0))};
    const struct sim_epoch_row last[] = {{AT(3, 0), 3}};

    (void)state;
    assert_true(LAY(client_ops, last));
    assert_int_equal(e.rows, 2);
    assert_int_equal(e.ledger[0], 2);
    assert_int_equal(e.ledger[1], 3);
}

static void test_two_writes_that_report_the_same_row_are_refused(void **state)
{
    struct sim_client_op client_ops[] = {OK(WRITE, 1, 2), OK(WRITE, 2, 2), OK(LOAD, 3, AT(1, 0))};
    const struct sim_epoch_row last[] = {{AT(1, 0), 3}};

    (void)state;
    assert_false(LAY(client_ops, last));
    assert_non_null(strstr(why.text, "the response to write 2 has row 2, which belongs to 1"));
}

static void test_a_row_reported_after_the_end_is_refused(void **state)
{
    struct sim_client_op client_ops[] = {OK(LOAD, 1, AT(1, 0)), OK(WRITE, 2, AT(1, 1))};
    const struct sim_epoch_row last[] = {{AT(1, 0), 1}};

    (void)state;
    assert_false(LAY(client_ops, last));
    assert_non_null(strstr(why.text, "the ledger has 1 rows, but responses reported 2"));
}

static void test_a_gap_in_the_end_is_refused(void **state)
{
    struct sim_client_op client_ops[] = {OK(LOAD, 1, AT(1, 0))};
    const struct sim_epoch_row last[] = {{AT(1, 0), 1}, {AT(1, 2), 5}};

    (void)state;
    assert_false(LAY(client_ops, last));
    assert_non_null(strstr(why.text, "row 2 of the ledger has the number"));
}

static void test_an_unrequested_load_is_refused(void **state)
{
    struct sim_client_op client_ops[] = {OK(LOAD, 1, AT(1, 0)), OK(READ, 900, AT(2, 0))};
    const struct sim_epoch_row last[] = {{AT(1, 0), 1}};

    (void)state;
    assert_false(LAY(client_ops, last));
    assert_non_null(strstr(why.text, "of a load that no client sent"));
}

/* The client abandoned the first load, which took effect after the second one. */
static void test_indexes_of_writes_order_a_load_with_unknown_outcome(void **state)
{
    struct sim_client_op client_ops[] = {DOUBT(LOAD, 1, AT(1, 0)), OK(LOAD, 2, AT(2, 0)),
                                         OK(WRITE, 3, AT(2, 1)), OK(WRITE, 4, AT(1, 1)),
                                         OK(LOAD, 5, AT(3, 0))};
    const struct sim_epoch_row last[] = {{AT(3, 0), 5}};
    const uint64_t whole[] = {2, 3, 1, 4, 5};

    (void)state;
    client_ops[2].raft_index = 50;
    client_ops[3].raft_index = 60;
    assert_true(LAY(client_ops, last));
    assert_int_equal(e.order_count, 1);
    assert_int_equal(e.rows, 5);
    assert_memory_equal(e.ledger, whole, sizeof(whole));
}

static void test_without_indexes_the_order_is_unknown(void **state)
{
    struct sim_client_op client_ops[] = {DOUBT(LOAD, 1, AT(1, 0)), OK(LOAD, 2, AT(2, 0)),
                                         OK(READ, 900, AT(1, 0)), OK(LOAD, 5, AT(3, 0))};
    const struct sim_epoch_row last[] = {{AT(3, 0), 5}};

    (void)state;
    assert_true(sim_epochs_lay(client_ops, 4, last, 1, 1, &e, NULL));
    assert_int_equal(e.order_count, 2);
    const uint64_t delayed[] = {2, 1, 5};
    assert_memory_equal(e.ledger, delayed, sizeof(delayed));
}

#define T(f) cmocka_unit_test_teardown(f, teardown)
int main(void)
{
    const struct CMUnitTest tests[] = {
        T(test_results_from_before_a_load_are_ordered_before_it),
        T(test_without_loads_nothing_is_moved),
        T(test_an_unobserved_load_counts_only_if_acknowledged),
        T(test_two_writes_that_report_the_same_row_are_refused),
        T(test_a_row_reported_after_the_end_is_refused),
        T(test_a_gap_in_the_end_is_refused),
        T(test_an_unrequested_load_is_refused),
        T(test_indexes_of_writes_order_a_load_with_unknown_outcome),
        T(test_without_indexes_the_order_is_unknown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
