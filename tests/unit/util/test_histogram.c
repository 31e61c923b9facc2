#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include <rq/util/histogram.h>

static void test_buckets_join_without_gap_or_overlap(void **state)
{
    (void)state;
    assert_int_equal(histogram_bucket(0), 0);
    for (uint32_t i = 0; i + 1 < HISTOGRAM_BUCKETS; i++) {
        uint64_t bound = histogram_bound(i);
        assert_int_equal(histogram_bucket(bound), i); /* its bound belongs to it */
        assert_int_equal(histogram_bucket(bound + 1), i + 1);
        assert_true(bound < histogram_bound(i + 1));
    }
    assert_int_equal(histogram_bucket(UINT64_MAX), HISTOGRAM_BUCKETS - 1);
}

static void test_powers_of_two_end_a_bucket(void **state)
{
    (void)state; /* so that what is shown per octave is exact */
    for (uint32_t octave = 0; octave <= HISTOGRAM_OCTAVES; octave++)
        assert_int_equal(histogram_bound(octave << HISTOGRAM_SUB_BITS),
                         UINT64_C(1) << (HISTOGRAM_LOW_BITS + octave));
}

static void test_count_and_sum_are_exact(void **state)
{
    struct histogram h = {0};
    uint64_t sum = 0, counted = 0;
    (void)state;
    for (uint64_t v = 0; v < 100000; v += 7) {
        histogram_add(&h, v);
        sum += v;
    }
    for (uint32_t i = 0; i < HISTOGRAM_BUCKETS; i++)
        counted += h.buckets[i];
    assert_int_equal(h.sum, sum);
    assert_int_equal(h.count, 14286);
    assert_int_equal(counted, h.count);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_buckets_join_without_gap_or_overlap),
        cmocka_unit_test(test_powers_of_two_end_a_bucket),
        cmocka_unit_test(test_count_and_sum_are_exact),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
