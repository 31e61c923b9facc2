#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <rq/util/mem_budget.h>

enum { MB = 1024 * 1024 };

static struct mem_budget *budget;

static int set_up(void **state)
{
    (void)state;
    mem_allocator_set(NULL);
    const struct mem_plan plan = mem_plan_of(32 * MB); /* a budget of 24 MB */
    budget = mem_budget_create(&plan);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    assert_int_equal(mem_budget_work(budget), 0);
    mem_budget_release(budget);
    return 0;
}

static void *resize(uint64_t key, void *p, size_t len)
{
    const struct mem_scope outer = mem_enter(mem_budget_account(budget, key), MEM_LIMITED);

    p = mem_realloc(p, len);
    assert_int_equal(mem_leave(outer), p == NULL);
    return p;
}

static void test_an_account_gets_half_of_what_the_others_leave(void **state)
{
    void *first = resize(1, NULL, 11 * MB);

    (void)state;
    assert_non_null(first);
    assert_null(resize(1, first, 13 * MB));
    assert_null(resize(1 + MEM_ACCOUNTS, NULL, 7 * MB));
    void *second = resize(1 + MEM_ACCOUNTS, NULL, 6 * MB);
    assert_non_null(second);
    assert_int_equal(budget->refusals, 2);
    mem_free(first);
    mem_free(second);
}

static void test_small_blocks_add_up(void **state)
{
    const struct mem_scope outer = mem_enter(mem_budget_account(budget, 1), MEM_LIMITED);
    struct arena a;

    (void)state;
    arena_init(&a, 32 * MB);
    while (arena_alloc(&a, 500))
        continue;
    assert_true(mem_leave(outer));
    assert_in_range(mem_budget_work(budget), 11 * MB, 12 * MB + MEM_STEP_BYTES);
    arena_fini(&a);
}

static void test_only_strict_mode_refuses_one_small_block(void **state)
{
    const struct mem_scope outer = mem_enter(mem_budget_account(budget, 1), MEM_COUNTED);
    void *large = mem_alloc(13 * MB);

    (void)state;
    mem_mode_set(MEM_LIMITED);
    void *small = mem_alloc(100);
    assert_non_null(small);
    mem_mode_set(MEM_STRICT);
    assert_null(mem_alloc(100));
    assert_true(mem_leave(outer));
    mem_free(small);
    mem_free(large);
}

static void test_a_resized_block_moves_only_to_another_account(void **state)
{
    void *p = mem_realloc(resize(2, resize(1, NULL, MB), 2 * MB), 3 * MB);

    (void)state;
    assert_int_equal(mem_budget_account(budget, 1)->bytes, 0);
    assert_int_equal(mem_budget_account(budget, 2)->bytes / MB, 3);
    mem_free(p);
}

static void test_pages_never_take_all_room_for_work(void **state)
{
    (void)state;
    assert_true(mem_budget_pages_add(budget, 30 * MB, UINT64_MAX));
    assert_null(resize(1, NULL, 3 * MB));
    void *p = resize(1, NULL, MB);
    assert_non_null(p);
    mem_free(p);
}

static void cache_fill(void)
{
    static const uint8_t page[PAGE_POOL_PAGE_BYTES];

    for (uint32_t number = 1; number <= 8 * MB / sizeof(page); number++)
        page_pool_cache(budget->pool, (struct page_key){.file = 1, .number = number}, page);
}

static void test_the_cache_gives_way_to_work(void **state)
{
    (void)state;
    cache_fill();
    assert_int_equal(page_pool_stat(budget->pool).copy_bytes, 4 * MB);
    assert_int_equal(mem_budget_work(budget), 0);
    void *first = resize(1, NULL, 11 * MB), *second = resize(2, NULL, 6 * MB);
    assert_non_null(second);
    cache_fill();
    assert_in_range(page_pool_stat(budget->pool).copy_bytes, MB / 2, MB);
    mem_free(first);
    mem_free(second);
    mem_budget_fit_cache(budget);
    cache_fill();
    assert_int_equal(page_pool_stat(budget->pool).copy_bytes, 4 * MB);
}

static void test_changed_pages_have_a_share_and_leave_room_for_work(void **state)
{
    (void)state;
    assert_true(mem_budget_changed_add(budget, budget->plan.changed_pages, true));
    assert_false(mem_budget_changed_add(budget, 1, true));
    assert_null(resize(1, NULL, 11 * MB));
    mem_budget_changed_remove(budget, budget->plan.changed_pages);
    void *first = resize(1, NULL, 11 * MB);
    void *second = resize(2, NULL, 6 * MB);
    assert_non_null(second);
    assert_false(mem_budget_changed_add(budget, 2 * MB, true));
    assert_true(mem_budget_changed_add(budget, 2 * MB, false));
    mem_budget_changed_remove(budget, 2 * MB);
    mem_free(first);
    mem_free(second);
}

static void test_a_block_may_outlive_the_owner_of_its_budget(void **state)
{
    void *p = resize(1, NULL, 10);

    mem_budget_release(budget);
    mem_free(p);
    (void)set_up(state);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_an_account_gets_half_of_what_the_others_leave),
        TEST(test_small_blocks_add_up),
        TEST(test_only_strict_mode_refuses_one_small_block),
        TEST(test_a_resized_block_moves_only_to_another_account),
        TEST(test_pages_never_take_all_room_for_work),
        TEST(test_the_cache_gives_way_to_work),
        TEST(test_changed_pages_have_a_share_and_leave_room_for_work),
        TEST(test_a_block_may_outlive_the_owner_of_its_budget),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
