/* test_page_pool.c — the pool returns the wanted version of a page, intact, and never loses a held one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <rq/util/crc.h>
#include <rq/util/page_pool.h>
#include <rq/util/prng.h>
#include <string.h>

enum { PAGE = PAGE_POOL_PAGE_BYTES };

static struct page_key key_of(uint32_t number)
{
    return (struct page_key){.file = 1, .number = number};
}

/* content: tells the pages apart that a key has had. */
static uint32_t page_make(struct page_key key, uint32_t content, uint8_t page[PAGE])
{
    const uint64_t words[] = {key.file, key.version, key.number, content};

    memset(page, 0, PAGE);
    memcpy(page + key.number % 100, words, sizeof(words));
    return crc32c(0, page, PAGE);
}

static void cache(struct page_pool *p, struct page_key key)
{
    uint8_t page[PAGE];

    (void)page_make(key, 0, page);
    page_pool_cache(p, key, page);
}

static bool has(struct page_pool *p, struct page_key key, uint32_t content)
{
    uint8_t expected[PAGE];
    uint8_t got[PAGE];
    const int rc = page_pool_get(p, key, page_make(key, content, expected), got);

    if (rc == 0)
        assert_true(memcmp(got, expected, PAGE) == 0);
    else
        assert_int_equal(rc, ERR_NOT_FOUND);
    return rc == 0;
}

/* Two versions can have the same checksum, by chance or because a client has chosen their bytes. */
static void test_the_checksum_alone_identifies_no_version(void **state)
{
    struct page_pool *p = page_pool_create(PAGE);
    uint8_t page[PAGE];
    const uint32_t crc = page_make(key_of(1), 0, page);

    (void)state;
    page_pool_cache(p, (struct page_key){1, 1, 1}, page);
    assert_int_equal(page_pool_get(p, (struct page_key){1, 2, 1}, crc, page), ERR_NOT_FOUND);
    assert_int_equal(page_pool_get(p, (struct page_key){2, 1, 1}, crc, page), ERR_NOT_FOUND);
    assert_int_equal(page_pool_get(p, (struct page_key){1, 1, 1}, crc, page), 0);
    page_pool_destroy(p);
}

static void test_a_flipped_bit_drops_a_copy_and_is_reported_for_a_held_page(void **state)
{
    struct page_pool *p = page_pool_create(PAGE);
    uint8_t page[PAGE];
    const uint32_t crc = page_make(key_of(1), 0, page);

    (void)state;
    page[3000] ^= 4;
    assert_int_equal(page_pool_hold(p, key_of(1), page), 0);
    assert_int_equal(page_pool_get(p, key_of(1), crc, page), ERR_CORRUPT);
    page_pool_release(p, key_of(1));
    assert_false(has(p, key_of(1), 0));
    assert_int_equal(page_pool_stat(p).damaged, 1);
    assert_int_equal(page_pool_stat(p).copy_bytes, 0);
    page_pool_destroy(p);
}

static void test_a_scan_leaves_the_pages_that_are_read(void **state)
{
    struct page_pool *p = page_pool_create(40 * (uint64_t)PAGE);

    (void)state;
    cache(p, key_of(1));
    for (uint32_t number = 2; number < 1000; number++) {
        assert_true(number % 20 != 2 || has(p, key_of(1), 0));
        cache(p, key_of(number));
    }
    page_pool_destroy(p);
}

/* Returns true if the pool had the page; otherwise offers it, as a query does. */
static bool read_through(struct page_pool *p, uint32_t number)
{
    uint8_t page[PAGE];

    if (has(p, key_of(number), 0))
        return true;
    (void)page_make(key_of(number), 0, page);
    page_pool_offer(p, key_of(number), page);
    return false;
}

static void test_a_full_pool_takes_only_pages_that_are_read_often(void **state)
{
    struct page_pool *p = page_pool_create(40 * (uint64_t)PAGE);
    unsigned kept = 0;
    unsigned misses = 0;

    (void)state;
    for (uint32_t number = 1; number < 1000; number++)
        assert_false(read_through(p, number));
    for (uint32_t number = 1; number <= 40; number++)
        kept += has(p, key_of(number), 0);
    assert_in_range(kept, 30, 39);
    for (unsigned i = 0; i < 1000; i++)
        misses += !read_through(p, 5000);
    assert_in_range(misses, 1, PAGE_POOL_OFFERS_PER_EVICTION);
    page_pool_destroy(p);
}

static void test_scattered_removals_free_their_memory(void **state)
{
    enum { PAGES = 4000, STAYING = PAGES / 10, SLACK = 50 };
    struct page_pool *p = page_pool_create(0);
    uint8_t page[PAGE];

    (void)state;
    for (uint32_t number = 0; number < PAGES; number++) {
        (void)page_make(key_of(number), 0, page);
        assert_int_equal(page_pool_hold(p, key_of(number), page), 0);
    }
    for (uint32_t number = 0; number < PAGES; number++)
        if (number % 10 != 0)
            page_pool_remove(p, key_of(number));
    assert_in_range(page_pool_resize(p, 0) / PAGE, PAGES - STAYING - SLACK, PAGES - STAYING);
    for (uint32_t number = 0; number < PAGES; number++)
        assert_int_equal(has(p, key_of(number), 0), number % 10 == 0);
    page_pool_destroy(p);
}

/* ---- against a model ------------------------------------------------------------------------- */

enum { FILES = 3, NUMBERS = 500, VERSIONS = 3, KEYS = FILES * NUMBERS * VERSIONS };

struct model {
    struct page_pool *pool;
    struct prng random;
    struct model_page {
        enum { ABSENT, HELD, MAYBE_COPY } state;
        uint32_t content;
    } pages[KEYS];
    uint32_t held;
};

static struct page_key key_at(uint32_t i)
{
    return (struct page_key){
        .file = 1 + i % FILES, .version = i / FILES % VERSIONS, .number = i / FILES / VERSIONS};
}

static void model_remove(struct model *m, uint32_t i)
{
    m->held -= m->pages[i].state == HELD;
    m->pages[i].state = ABSENT;
}

static void model_compare(struct model *m, uint32_t i)
{
    const bool is_found = has(m->pool, key_at(i), m->pages[i].content);

    if (m->pages[i].state != MAYBE_COPY)
        assert_int_equal(is_found, m->pages[i].state == HELD);
}

static void one_page_change(struct model *m, uint32_t i)
{
    struct model_page *expected = &m->pages[i];
    uint8_t page[PAGE];

    switch (prng_below(&m->random, 5)) {
    case 0:
        (void)page_make(key_at(i), ++expected->content, page);
        assert_int_equal(page_pool_hold(m->pool, key_at(i), page), 0);
        m->held += expected->state != HELD;
        expected->state = HELD;
        break;
    case 1:
        page_pool_release(m->pool, key_at(i));
        m->held -= expected->state == HELD;
        expected->state = expected->state == ABSENT ? ABSENT : MAYBE_COPY;
        break;
    case 2:
        page_pool_remove(m->pool, key_at(i));
        model_remove(m, i);
        break;
    default:
        (void)page_make(key_at(i), expected->content, page);
        page_pool_cache(m->pool, key_at(i), page);
        expected->state = expected->state == HELD ? HELD : MAYBE_COPY;
    }
}

static void model_run(uint64_t seed, uint64_t copies_max)
{
    static struct model m;

    m = (struct model){.pool = page_pool_create(copies_max * PAGE)};
    prng_init(&m.random, seed);
    for (uint32_t step = 1; step <= 30000; step++) {
        const uint32_t i = (uint32_t)prng_below(&m.random, KEYS);
        one_page_change(&m, i);
        model_compare(&m, i);
        model_compare(&m, (uint32_t)prng_below(&m.random, KEYS));
        if (step % 4000 == 0)
            (void)page_pool_resize(m.pool, prng_below(&m.random, copies_max / 2) * PAGE);
        if (step % 9000 == 0) {
            page_pool_remove_file(m.pool, key_at(i).file);
            for (uint32_t other = i % FILES; other < KEYS; other += FILES)
                model_remove(&m, other);
        }
        const struct page_pool_stat stat = page_pool_stat(m.pool);
        assert_int_equal(stat.held_bytes, (uint64_t)m.held * PAGE);
        assert_in_range(stat.copy_bytes, 0, stat.copy_bytes_max);
    }
    for (uint32_t i = 0; i < KEYS; i++)
        model_compare(&m, i);
    assert_int_equal(page_pool_stat(m.pool).damaged, 0);
    assert_true(page_pool_stat(m.pool).evictions > 0);
    page_pool_remove_all(m.pool);
    assert_int_equal(page_pool_stat(m.pool).held_bytes + page_pool_stat(m.pool).copy_bytes, 0);
    page_pool_destroy(m.pool);
}

static void test_random_calls_agree_with_a_model(void **state)
{
    (void)state;
    model_run(1, 100);  /* one shard */
    model_run(2, 2400); /* eight */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_checksum_alone_identifies_no_version),
        cmocka_unit_test(test_a_flipped_bit_drops_a_copy_and_is_reported_for_a_held_page),
        cmocka_unit_test(test_a_scan_leaves_the_pages_that_are_read),
        cmocka_unit_test(test_a_full_pool_takes_only_pages_that_are_read_often),
        cmocka_unit_test(test_scattered_removals_free_their_memory),
        cmocka_unit_test(test_random_calls_agree_with_a_model),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
