/* test_page_cache.c — the cache returns the wanted version of a page, intact, or nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <rq/util/crc.h>
#include <rq/util/page_cache.h>
#include <rq/util/prng.h>
#include <string.h>

enum { PAGE = PAGE_CACHE_PAGE_BYTES };

static uint32_t content_make(struct page_cache_key key, uint8_t page[PAGE])
{
    memset(page, 0, PAGE);
    memcpy(page + key.number % 100, &key, sizeof(key));
    return crc32c(0, page, PAGE);
}

static void put(struct page_cache *c, struct page_cache_key key)
{
    uint8_t page[PAGE];

    (void)content_make(key, page);
    page_cache_put(c, key, page);
}

static bool has(struct page_cache *c, struct page_cache_key key)
{
    uint8_t expected[PAGE], got[PAGE];
    const bool is_hit = page_cache_get(c, key, content_make(key, expected), got);

    if (is_hit)
        assert_memory_equal(got, expected, PAGE);
    return is_hit;
}

/* Two versions can have the same checksum, by chance or because a client has chosen their bytes. */
static void test_the_checksum_alone_identifies_no_version(void **state)
{
    struct page_cache *c = page_cache_create(PAGE);
    uint8_t page[PAGE];
    const uint32_t crc = content_make((struct page_cache_key){1, 1, 1}, page);

    (void)state;
    page_cache_put(c, (struct page_cache_key){1, 1, 1}, page);
    assert_false(page_cache_get(c, (struct page_cache_key){1, 1, 2}, crc, page));
    assert_false(page_cache_get(c, (struct page_cache_key){2, 1, 1}, crc, page));
    assert_true(page_cache_get(c, (struct page_cache_key){1, 1, 1}, crc, page));
    page_cache_destroy(c);
}

static void test_a_page_with_a_flipped_bit_is_dropped(void **state)
{
    struct page_cache *c = page_cache_create(PAGE);
    const struct page_cache_key key = {1, 1, 1};
    uint8_t page[PAGE];

    (void)state;
    (void)content_make(key, page);
    page[3000] ^= 4;
    page_cache_put(c, key, page);
    assert_false(has(c, key));
    assert_int_equal(page_cache_stat(c).damaged, 1);
    assert_int_equal(page_cache_stat(c).bytes, 0);
    page_cache_destroy(c);
}

static void test_a_scan_leaves_the_pages_that_are_read(void **state)
{
    struct page_cache *c = page_cache_create(40 * PAGE);

    (void)state;
    put(c, (struct page_cache_key){1, 1, 0});
    for (uint32_t number = 2; number < 1000; number++) {
        assert_true(number % 20 != 2 || has(c, (struct page_cache_key){1, 1, 0}));
        put(c, (struct page_cache_key){1, number, 0});
    }
    page_cache_destroy(c);
}

/* Returns true if the cache had the page; otherwise offers it, as a query does. */
static bool read_through(struct page_cache *c, uint32_t number)
{
    const struct page_cache_key key = {1, number, 0};
    uint8_t page[PAGE];

    if (has(c, key))
        return true;
    (void)content_make(key, page);
    page_cache_offer(c, key, page);
    return false;
}

static void test_a_full_cache_takes_only_pages_that_are_read_often(void **state)
{
    struct page_cache *c = page_cache_create(40 * PAGE);
    unsigned kept = 0, misses = 0;

    (void)state;
    for (uint32_t number = 1; number < 1000; number++)
        assert_false(read_through(c, number));
    for (uint32_t number = 1; number <= 40; number++)
        kept += has(c, (struct page_cache_key){1, number, 0});
    assert_in_range(kept, 30, 39);
    for (unsigned i = 0; i < 1000; i++)
        misses += !read_through(c, 5000);
    assert_in_range(misses, 1, PAGE_CACHE_OFFERS_PER_EVICTION);
    page_cache_destroy(c);
}

static void test_random_calls_keep_the_limit_and_the_contents(void **state)
{
    enum { FILES = 3, NUMBERS = 1500, PAGES_MAX = 3000 };
    struct page_cache *c = page_cache_create(PAGES_MAX * PAGE);
    struct prng r;

    (void)state;
    prng_init(&r, 1);
    for (int step = 1; step <= 40000; step++) {
        const struct page_cache_key key = {prng_below(&r, FILES), (uint32_t)prng_below(&r, NUMBERS),
                                           (uint32_t)prng_below(&r, 2)};
        if (!has(c, key))
            put(c, key);
        assert_true(has(c, key));
        if (step % 7000 == 0)
            (void)page_cache_resize(c, prng_range(&r, 8, 2 * PAGES_MAX) * PAGE);
        if (step % 9000 == 0) {
            page_cache_remove_file(c, key.file, NUMBERS);
            assert_false(has(c, key));
        }
        assert_in_range(page_cache_stat(c).bytes, 0, page_cache_stat(c).bytes_max);
    }
    assert_int_equal(page_cache_stat(c).damaged, 0);
    assert_true(page_cache_stat(c).evictions > 0);
    for (uint64_t file = 0; file < FILES; file++)
        page_cache_remove_file(c, file, NUMBERS);
    assert_int_equal(page_cache_stat(c).bytes, 0);
    page_cache_destroy(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_checksum_alone_identifies_no_version),
        cmocka_unit_test(test_a_page_with_a_flipped_bit_is_dropped),
        cmocka_unit_test(test_a_scan_leaves_the_pages_that_are_read),
        cmocka_unit_test(test_a_full_cache_takes_only_pages_that_are_read_often),
        cmocka_unit_test(test_random_calls_keep_the_limit_and_the_contents),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
