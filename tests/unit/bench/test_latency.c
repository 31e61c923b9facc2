#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "latency.h"

#include <rq/util/prng.h>

static struct latency l;

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void test_quantiles_are_within_one_percent(void **state)
{
    constexpr int COUNT = 20000;
    static uint64_t values[COUNT];
    static const double shares[] = {0.001, 0.5, 0.9, 0.99, 0.999, 1};
    struct prng prng;
    (void)state;
    prng_init(&prng, 1);
    memset(&l, 0, sizeof(l));
    for (int i = 0; i < COUNT; i++) {
        values[i] = prng_u64(&prng) >> (24 + prng_below(&prng, 36));
        latency_add(&l, values[i]);
    }
    qsort(values, COUNT, sizeof(values[0]), compare);
    for (size_t i = 0; i < sizeof(shares) / sizeof(shares[0]); i++) {
        uint64_t exact = values[(size_t)(shares[i] * COUNT + 0.5) - 1];
        uint64_t found = latency_quantile(&l, shares[i]);
        assert_true(found >= exact);
        assert_true((double)found <= (double)exact * 1.008 + 1);
    }
    assert_int_equal(l.min_ns, values[0]);
    assert_int_equal(latency_quantile(&l, 1), values[COUNT - 1]);
}

static void test_extremes_are_counted(void **state)
{
    (void)state;
    memset(&l, 0, sizeof(l));
    assert_int_equal(latency_quantile(&l, 0.5), 0);
    latency_add(&l, 0);
    assert_int_equal(latency_quantile(&l, 1), 0);
    latency_add(&l, UINT64_MAX);
    assert_int_equal(l.count, 2);
    assert_true(latency_quantile(&l, 1) > UINT64_C(3600000000000)); /* more than an hour */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_quantiles_are_within_one_percent),
        cmocka_unit_test(test_extremes_are_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
