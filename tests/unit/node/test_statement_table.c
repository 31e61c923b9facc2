/* test_statement_table.c — tests which statements stay when memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "statement_table.h"
#include <cmocka.h>
#include <rq/catalog.h>
#include <rq/util/mem_plan.h>

static struct statement_tables all;
static struct catalog_record databases[4];

static void usage_check(void *ctx, const char *what, uint64_t used, uint64_t max)
{
    (void)ctx;
    if (used > max)
        fail_msg("%s", what);
}

static void add(int database, uint64_t first_id, uint64_t count, uint64_t ns)
{
    for (uint64_t id = first_id; id < first_id + count; id++) {
        const struct db_call call = {.id = id, .totals = {.calls = 1, .total_ns = ns}};
        statement_table_add(&all, &databases[database], &call, slice_str("SELECT ?"), 0);
        statement_tables_usage(&all, usage_check, NULL);
    }
}

static uint64_t kept(int database, uint64_t count)
{
    uint64_t found = 0;

    for (uint64_t id = 0; id < count; id++)
        found += statement_table_has(&all, &databases[database], id);
    return found;
}

static void test_costly_statements_outlast_many_cheap_ones(void **state)
{
    (void)state;
    statement_tables_init(&all, mem_plan_of(0).statement_tables);
    add(0, 0, 50, 1000 * 1000);
    add(0, 50, 10000, 1000);
    assert_int_equal(kept(0, 50), 50);
    assert_in_range(kept(0, 10050), 400, 512);
    statement_tables_fini(&all);
}

static void test_each_database_keeps_an_equal_share_of_a_full_node(void **state)
{
    (void)state;
    statement_tables_init(&all, 400 * 1024);
    add(0, 0, 80, 1);
    add(1, 0, 2000, 1000 * 1000);
    add(2, 0, 2000, 1000 * 1000);
    add(3, 0, 80, 1);
    add(1, 2000, 2000, 1000 * 1000);
    assert_int_equal(kept(0, 80), 80);
    assert_int_equal(kept(3, 80), 80);
    assert_true(kept(2, 2000) >= 80);
    statement_tables_fini(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_costly_statements_outlast_many_cheap_ones),
        cmocka_unit_test(test_each_database_keeps_an_equal_share_of_a_full_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
