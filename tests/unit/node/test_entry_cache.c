/* test_entry_cache.c — which entries stay in memory, and which sizes stay known. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replication_module_int.h"

static struct entry_cache cache;

static void push(size_t len)
{
    struct log_entry *e = entry_cache_new_entry(len);

    entry_cache_push(&cache, e);
    entry_cache_unref(e);
}

static void test_replicated_entries_have_the_lower_limit(void **state)
{
    (void)state;
    entry_cache_init(&cache, 1, 6400);
    for (int i = 0; i < 100; i++)
        push(100);
    entry_cache_evict(&cache, 10, 100);
    assert_int_equal(cache.first, 11);
    entry_cache_evict(&cache, 100, 0);
    assert_int_equal(cache.bytes, 6400);
    entry_cache_evict(&cache, 100, 80);
    assert_int_equal(cache.first, 81);
    entry_cache_evict(&cache, 100, 100);
    assert_int_equal(cache.bytes, 200);
    entry_cache_fini(&cache);
}

static void test_a_size_is_right_or_unknown(void **state)
{
    enum { LAST = 30000 };
    uint32_t size, known = 0;

    (void)state;
    entry_cache_init(&cache, 1, 6400);
    for (uint64_t i = 1; i <= LAST; i++) {
        push(i % 97);
        entry_cache_evict(&cache, i, i);
    }
    for (uint64_t i = 0; i <= LAST + 1; i++) {
        if (entry_cache_size(&cache, i, &size)) {
            assert_int_equal(size, i % 97);
            known++;
        }
    }
    assert_int_equal(known, cache.count + 12 * 1024);
    entry_cache_reset(&cache, LAST + 50);
    assert_false(entry_cache_size(&cache, LAST, &size));
    entry_cache_fini(&cache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_replicated_entries_have_the_lower_limit),
        cmocka_unit_test(test_a_size_is_right_or_unknown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
