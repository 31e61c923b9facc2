/* File descriptors: connections never get those that the node needs for its files. */
#include <rq/runner.h>

#include <rq/limits.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

static void test_connections_leave_the_reserve(void **state)
{
    struct descriptors d;
    struct err_text why;
    (void)state;
    uint32_t http_before = 0;
    for (uint64_t limit = 0; limit < 10000; limit++) {
        if (descriptors_divide(limit, &d, &why) != 0) {
            assert_int_equal(http_before, 0); /* a higher limit is never worse */
            continue;
        }
        uint64_t connections =
            (uint64_t)d.http_max + LIMIT_HTTP_REFUSALS + d.peer_max + LIMIT_CLUSTER_NODES;
        assert_true(connections + LIMIT_FILES_RESERVED <= limit);
        assert_true(d.database_max == 1 ||
                    connections + LIMIT_FILES_RESERVED + (d.database_max + 2ULL) * 14 <= limit);
        assert_true(d.database_max >= 1 + limit / 800);
        assert_true(d.http_max >= 16);
        assert_true(d.http_max >= http_before);
        assert_true(d.peer_max >= 2 * LIMIT_CLUSTER_NODES);
        http_before = d.http_max;
    }
    assert_int_equal(d.http_max, LIMIT_HTTP_CONNECTIONS);
    assert_int_equal(d.peer_max, LIMIT_PEER_CONNECTIONS);
}

static void test_too_few_are_refused_with_the_number_needed(void **state)
{
    struct descriptors d;
    struct err_text why;
    (void)state;
    assert_int_equal(descriptors_divide(64, &d, &why), ERR_INVALID);
    assert_non_null(strstr(why.text, "may open 64 files, but needs 224"));
    assert_int_equal(descriptors_divide(224, &d, &why), 0);
    assert_int_equal(descriptors_divide(223, &d, &why), ERR_INVALID);
}

static void test_an_application_keeps_half(void **state)
{
    struct descriptors d;
    (void)state;
    assert_int_equal(descriptors_share(447, false, &d, NULL), ERR_INVALID);
    for (uint64_t limit = 448; limit < 30000; limit++) {
        const bool has_http = limit % 2;
        assert_int_equal(descriptors_share(limit, has_http, &d, NULL), 0);
        uint64_t used = (has_http ? d.http_max : 0) + LIMIT_HTTP_REFUSALS + d.peer_max +
                        LIMIT_CLUSTER_NODES + LIMIT_FILES_RESERVED;
        assert_true(used + (d.database_max > 1 ? (d.database_max + 2ULL) * 14 : 0) <= limit / 2);
        assert_true(d.http_max >= 8);
        assert_true(d.database_max >= (limit < 1024 ? 1 : 7));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_connections_leave_the_reserve),
        cmocka_unit_test(test_too_few_are_refused_with_the_number_needed),
        cmocka_unit_test(test_an_application_keeps_half),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
