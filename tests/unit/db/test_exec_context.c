/* test_exec_context.c — the random numbers of a statement. They are part of the format of the log:
 * each version of this program must compute the same ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "db_int.h"

static void expect_seed(uint64_t seed)
{
    struct prng expected;

    prng_init(&expected, seed);
    for (int i = 0; i < 3; i++)
        assert_int_equal(prng_u64(db_context_random()), prng_u64(&expected));
}

static void test_numbers_depend_only_on_seed_index_and_statement(void **state)
{
    (void)state;
    for (uint64_t index = 1; index < 4; index++) {
        db_context_entry(0, 77, index);
        expect_seed(prng_mix(77, index));
        for (uint64_t statement = 1; statement < 5; statement++) {
            db_context_statement();
            if (statement != index) /* one statement uses none */
                expect_seed(prng_mix(prng_mix(77, index), statement));
        }
    }
    db_context_idle();
    expect_seed(1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_numbers_depend_only_on_seed_index_and_statement),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
