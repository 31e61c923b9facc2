/* test_mark.c — the caret below an error. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/shell_text/mark.h>
#include <rq/shell_text/width.h>
#include <rq/util/text.h>
#include <sqlite3.h>

static void test_places(void **state)
{
    static const struct {
        const char *sql, *error, *shown;
    } rows[] = {
        {"SELECT * FORM t", "near \"FORM\": syntax error", "  SELECT * FORM t\n           ^\n"},
        {"SELECT a,\n\t'日本', t.nme\nFROM t", "no such column: t.nme",
         "   '日本', t.nme\n             ^\n"},
        {"SELECT 'u' FROM \"u\"", "no such table: u",
         "  SELECT 'u' FROM \"u\"\n                  ^\n"},
        {"SELECT 1, 2, 3, 4, 5, 6, 7, 8, 9, f(), 1, 2, 3, 4, 5, 6, 7", "no such function: f",
         "  4, 5, 6, 7, 8, 9, f(), 1, 2, 3, 4, 5, \n                    ^\n"},
        {"SELECT a FROM t WHERE a", "no such column: a", ""}, /* either may be wrong */
        {"SELECT * FORM t", "near \"t\": syntax error", ""},  /* the server has another parser */
        {"INSERT INTO t VALUES(1)", "UNIQUE constraint failed: t.a", ""},
    };
    sqlite3 *parser = NULL;
    (void)state;

    assert_int_equal(sqlite3_open(":memory:", &parser), SQLITE_OK);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct buf out;
        buf_init(&out, 1 << 16);
        mark_error(&out, parser, slice_str(rows[i].sql), slice_str(rows[i].error), 40);
        assert_string_equal(text_terminate(&out), rows[i].shown);
        buf_fini(&out);
    }
    assert_int_equal(sqlite3_close(parser), SQLITE_OK);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_places)};

    width_locale_init();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
