/* A node neither depends on the settings of its program, nor shares its own with other nodes. */
#include "nodes.h"

#include <cjson/cJSON.h>
#include <locale.h>
#include <time.h>

static char source_dir[512];

static bool selects(int node, const char *expression, const char *part)
{
    return http(node, "POST /db/query", text("[\"SELECT %s\"]", expression), part);
}

static void test_localtime_is_utc(void **state)
{
    (void)state;
    setenv("TZ", "JST-9", 1);
    tzset();
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), NULL);
    assert_true(selects(1, "datetime(951827696, 'unixepoch', 'localtime')", "2000-02-29 12:34:56"));
    assert_true(selects(1, "datetime('1900-12-31 23:00', 'utc')", "1900-12-31 23:00:00"));
    SUCCEEDS(rqlite_node_close(node));
}

/* Turkish has a decimal comma, and its I is not the capital of i. */
static void test_the_locale_has_no_effect(void **state)
{
    (void)state;
    if (system("localedef -i tr_TR -f ISO-8859-9 ./comma") != 0) {
        print_message("it needs the package locales\n");
        skip();
    }
    setenv("LOCPATH", folder, 1);
    assert_non_null(setlocale(LC_ALL, "comma"));
    unsetenv("LOCPATH");
    const rqlite_node node =
        ready_node(1, OPTIONS(with_http(1), "-log-level=INFO", "-raft-log-level=info"), NULL);
    assert_true(http(1, "POST /db/execute", "[[\"CREATE TABLE t AS SELECT ?\", 1.25]]", "200 OK"));
    assert_true(selects(1, "*, 0.1 + 0.2 FROM t", "[[1.25,0.30000000000000004]]"));
    assert_true(http(1, "GET /db/backup?fmt=sql", "", "VALUES(1.25)"));
    SUCCEEDS(rqlite_node_close(node));
    assert_string_equal(text("%.1f", 1.5), "1,5");
    assert_non_null(setlocale(LC_ALL, "C"));
}

static atomic_int allocations;

static void *counting_malloc(size_t len)
{
    allocations++;
    return malloc(len);
}

static void test_the_hooks_of_cjson_stay(void **state)
{
    (void)state;
    cJSON_InitHooks(&(cJSON_Hooks){counting_malloc, free});
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), NULL);
    assert_true(http(1, "GET /status?key=build", "", "200 OK"));
    SUCCEEDS(rqlite_node_close(node));
    allocations = 0;
    cJSON_Delete(cJSON_CreateNull());
    assert_int_equal(allocations, 1);
}

static rqlite_node node_with_extension(int i, int shift)
{
    assert_int_equal(
        system(text("${CC:-cc} -shared -fPIC -DSHIFT=%d -DENTRY=sqlite3_extension_init -o rot.so "
                    "'%s/tests/integration/sql/sample_extension.c'",
                    shift, source_dir)),
        0);
    return ready_node(i, OPTIONS(with_http(i), "-extensions-path=rot.so"), NULL);
}

static void test_each_node_has_its_own_extensions(void **state)
{
    (void)state;
    const rqlite_node first = node_with_extension(1, 1), second = node_with_extension(2, 2);
    const rqlite_node plain = ready_node(3, OPTIONS(with_http(3)), NULL);
    assert_true(selects(3, "rot13('a')", "no such function"));
    SUCCEEDS(rqlite_node_close(plain));
    assert_true(selects(2, "rot13('a')", "[[\"c\"]]"));
    SUCCEEDS(rqlite_node_close(second));
    assert_true(selects(1, "rot13('a')", "[[\"b\"]]"));
    SUCCEEDS(rqlite_node_close(first));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        NODE_TEST(test_localtime_is_utc),
        NODE_TEST(test_the_locale_has_no_effect),
        NODE_TEST(test_the_hooks_of_cjson_stay),
        NODE_TEST(test_each_node_has_its_own_extensions),
    };
    return !getcwd(source_dir, sizeof(source_dir)) || cmocka_run_group_tests(tests, NULL, NULL);
}
