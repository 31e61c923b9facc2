/* test_import.c — the two passes over a file: their rows and lines, and failures of memory and disk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <rq/util/mem.h>

#include "import_run.h"

#define COUNT(table) (sizeof(table) / sizeof((table)[0]))
#define TABLE "id INTEGER,name TEXT,day DATE,extra,*total REAL"

enum { ROWS_BYTES = 4096 };

static const struct example {
    const char *options, *file;
    const char *rows;
} examples[] = {
    {"", "name,id,total\n\"a \"\"b\"\"\",1,9\n,,\nNULL,,\n", "1,'a \"b\"'\nNULL,NULL\n"},
    {"dates=dmy&decimal=comma", "ID;Day;Extra\n1.000;4.3.2026 8:30;x'00ff'\n2;;0,5\n",
     "1000,'2026-03-04 08:30',x'00ff'\n2,NULL,0.5r\n"},
    {"columns=,name&header=2&encoding=windows-1252", "title\na,b\n1,M\xfcller\n", "'Müller'\n"},
    {"create", "a,b,c,d\n9,1.5,007,x'01'\n,2,8,\n", "9,1.5r,'007',x'01'\nNULL,2,'8',NULL\n"},
    {"create", "[{\"a\":\"\\u00e9\",\"b\":{\"$blob\":\"AP8=\"}},\n {\"c\":[1, 2],\"a\":null}]",
     "'é',x'00ff',NULL\nNULL,NULL,'[1,2]'\n"},
    {"columns=id,name", "{\"id\":true,\"other\":1}\n{\"name\":1.50}\n", "1,NULL\nNULL,'1.50'\n"},
};

static struct import_input input_of(const char *options, const char *file)
{
    return (struct import_input){slice_str(options), slice_str(TABLE), slice_str(file), 1024};
}

/* Returns the number of allocations. */
static unsigned long allocations_fail(struct import_input in, const char *expected)
{
    struct err_text why;
    struct buf rows;
    unsigned long n = 0;

    buf_init(&rows, IMPORT_RUN_BYTES_MAX);
    assert_non_null(buf_reserve(&rows, ROWS_BYTES)); /* so that only the import allocates */
    for (bool has_fired = true; has_fired;) {
        buf_truncate(&rows, 0);
        mem_fault_arm(++n);
        const int rc = import_run(in, &rows, &why);
        has_fired = mem_fault_fired();
        mem_fault_arm(0);
        if (has_fired && rc == ERR_NOMEM)
            continue;
        if (rc)
            fail_msg("allocation %lu gives %s: %s", n, err_name_of(rc), why.text);
        assert_string_equal(text_terminate(&rows), expected);
    }
    buf_fini(&rows);
    return n - 1;
}

static void test_a_failed_allocation_gives_no_other_rows_and_blames_no_line(void **state)
{
    (void)state;
    for (const struct example *e = examples; e < examples + COUNT(examples); e++) {
        struct import_input in = input_of(e->options, e->file);
        struct buf compressed;
        const unsigned long count = allocations_fail(in, e->rows);
        assert_true(count > 5);

        buf_init(&compressed, IMPORT_RUN_BYTES_MAX);
        import_file_compress(in.file, &compressed);
        in.file = buf_slice(&compressed);
        in.step_bytes = 1;
        assert_true(allocations_fail(in, e->rows) > count);
        buf_fini(&compressed);
    }
}

static void test_a_compressed_file_that_is_cut_is_refused(void **state)
{
    struct import_input in = input_of("", "id\n1\n2\n");
    struct buf compressed, rows;
    struct err_text why;

    (void)state;
    buf_init(&compressed, IMPORT_RUN_BYTES_MAX);
    buf_init(&rows, IMPORT_RUN_BYTES_MAX);
    import_file_compress(in.file, &compressed);
    for (size_t len = 2; len < buf_len(&compressed); len++) {
        in.file = slice_of(compressed.data, len);
        assert_int_equal(import_run(in, &rows, &why), ERR_INVALID);
        assert_non_null(strstr(why.text, "incomplete"));
    }
    buf_fini(&compressed);
    buf_fini(&rows);
}

static void test_a_file_that_shrinks_after_its_check_is_damage(void **state)
{
    struct import_input in = input_of("", "id,name\n1,a\n2,b\n");
    struct err_text why;
    struct import *m;
    struct buf rows;

    (void)state;
    buf_init(&rows, IMPORT_RUN_BYTES_MAX);
    assert_int_equal(import_open(&in, &m, &why), 0);
    in.file.len -= strlen("2,b\n");
    assert_int_equal(import_rows_print(m, 0, 2, &rows, &why), ERR_CORRUPT);
    import_destroy(m);
    buf_fini(&rows);
}

static void test_a_narrowed_step_has_a_statement_and_a_line_for_each_row(void **state)
{
    struct import_input in = input_of("", "title\n\nid,name\r\n1,a\r\n2,\"b\r\nc\"\r\n\r\n3,d\r\n");
    struct import_step step;
    struct err_text why;
    struct import *m;
    struct buf rows;

    (void)state;
    buf_init(&rows, IMPORT_RUN_BYTES_MAX);
    import_step_init(&step);
    assert_int_equal(import_open(&in, &m, &why), 0);
    assert_int_equal(import_facts(m).header_line, 3);
    assert_int_equal(import_statements(m, 1, 3, &step, &why), 0);
    assert_int_equal(import_step_lines(&step, 0).first, 5);
    assert_int_equal(import_step_lines(&step, 0).last, 8);

    assert_int_equal(import_step_narrow(m, &step, 0), 0);
    assert_int_equal(import_step_lines(&step, 0).last, 5);
    assert_int_equal(import_step_lines(&step, 1).first, 8);
    import_step_print(&step, &rows);
    assert_string_equal(text_terminate(&rows), "2,'b\r\nc'\n3,'d'\n");
    import_step_fini(&step);
    import_destroy(m);
    buf_fini(&rows);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_failed_allocation_gives_no_other_rows_and_blames_no_line),
        cmocka_unit_test(test_a_compressed_file_that_is_cut_is_refused),
        cmocka_unit_test(test_a_file_that_shrinks_after_its_check_is_damage),
        cmocka_unit_test(test_a_narrowed_step_has_a_statement_and_a_line_for_each_row),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
