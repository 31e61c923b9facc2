/* test_text.c — tests the decompression with which the simulator checks backups. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/util/gzip.h>
#include <sim_text.h>

enum { PAGE_BYTES = 4096 };

/* The caller frees the result. */
static struct sim_text compressed_pages(size_t count)
{
    static const uint8_t page[PAGE_BYTES] = {1};
    struct gzip *g = gzip_new();
    struct sim_text text = {0};
    struct buf out;

    assert_non_null(g);
    buf_init(&out, 1 << 20);
    for (size_t i = 1; i <= count; i++)
        assert_int_equal(gzip_add(g, slice_of(page, sizeof(page)), i == count, &out), 0);
    sim_text_put(&text, buf_slice(&out));
    buf_fini(&out);
    gzip_free(g);
    return text;
}

static void test_a_large_backup_is_decompressed_whole(void **state)
{
    enum { PAGES = 4000 };
    struct sim_text text = compressed_pages(PAGES);

    (void)state;
    assert_true(sim_text_gunzip(&text));
    assert_int_equal(text.len, PAGES * PAGE_BYTES);
    assert_int_equal(text.data[text.len - PAGE_BYTES], 1);
    sim_text_free(&text);
}

static void test_a_missing_or_surplus_byte_is_noticed(void **state)
{
    struct sim_text shorter = compressed_pages(2), longer = compressed_pages(2);

    (void)state;
    sim_text_truncate(&shorter, shorter.len - 1);
    assert_false(sim_text_gunzip(&shorter));
    sim_text_put(&longer, slice_str("x"));
    assert_false(sim_text_gunzip(&longer));
    sim_text_free(&shorter);
    sim_text_free(&longer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_large_backup_is_decompressed_whole),
        cmocka_unit_test(test_a_missing_or_surplus_byte_is_noticed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
