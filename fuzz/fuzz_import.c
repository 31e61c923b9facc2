/* fuzz_import.c — any bytes as a file to import. The first line of the input has the options, and the
 * second one the columns of the table, as in struct import_input.
 *
 * The result depends neither on the size of the steps nor on compression. A file that passes the check
 * gives the rows that the check has counted, from any position, and without an error. */
#include "fuzz_int.h"
#include "import_run.h"

#include <rq/json/value.h>
#include <rq/util/prng.h>

struct result {
    int rc;
    struct err_text why;
    struct buf text; /* the facts, and then the rows */
};

/* The later rows are read first, so the import has to skip rows, and then to begin again. */
static void rows_print(struct import *m, uint64_t cut, struct buf *out)
{
    struct err_text why;
    struct buf later;

    buf_init(&later, IMPORT_RUN_BYTES_MAX);
    int rc = import_rows_print(m, cut, import_facts(m).rows, &later, &why);
    ASSERT(rc == 0);
    rc = import_rows_print(m, 0, cut, out, &why);
    ASSERT(rc == 0);
    (void)buf_append_slice(out, buf_slice(&later));
    buf_fini(&later);
}

static void preview_check(const struct import *m, const struct import_step *step)
{
    struct json_writer w;
    struct arena arena;
    struct buf text;

    buf_init(&text, IMPORT_RUN_BYTES_MAX);
    arena_init(&arena, IMPORT_RUN_BYTES_MAX);
    json_writer_init(&w, &text, false, 0);
    json_object_begin(&w);
    import_preview_write(m, step, &w);
    json_object_end(&w);
    const struct json_value *preview = json_value_parse(buf_slice(&text), &arena);
    ASSERT(preview);
    ASSERT(json_member(preview, "sample")->count == min_u64(step->rows, 5));
    for (const struct json_value *row = json_first(json_member(preview, "sample")); row;
         row = row->next)
        ASSERT(row->count == json_member(preview, "columns")->count);
    arena_fini(&arena);
    buf_fini(&text);
}

/* What follows the check in a dry run, and what follows a statement that has failed. */
static void first_step_check(struct import *m)
{
    struct import_step step;
    struct err_text why;

    import_step_init(&step);
    int rc = import_statements(m, 0, import_facts(m).rows, &step, &why);
    ASSERT(rc == 0);
    preview_check(m, &step);
    const struct import_lines lines = import_step_lines(&step, 0);
    ASSERT(lines.first > import_facts(m).header_line);
    ASSERT(lines.first <= lines.last);
    rc = import_step_narrow(m, &step, 0);
    ASSERT(rc == 0);
    ASSERT(import_step_lines(&step, 0).last == lines.first);
    ASSERT(import_step_lines(&step, step.rows - 1).first == lines.last);
    import_step_fini(&step);
}

static struct result result_of(struct import_input in, uint64_t dice)
{
    struct result r = {0};
    struct import *m;

    buf_init(&r.text, IMPORT_RUN_BYTES_MAX);
    r.rc = import_open(&in, &m, &r.why);
    if (r.rc == 0) {
        const struct import_facts facts = import_facts(m);
        ASSERT(facts.bytes == in.file.len);
        (void)buf_printf(&r.text, "%llu rows, header %llu, ", (unsigned long long)facts.rows,
                         (unsigned long long)facts.header_line);
        (void)buf_append_slice(&r.text, facts.create);
        rows_print(m, dice % (facts.rows + 1), &r.text);
        if (facts.rows > 0)
            first_step_check(m);
    }
    import_destroy(m);
    return r;
}

static void compare(const struct result *expected, struct import_input in, uint64_t dice)
{
    struct result r = result_of(in, dice);

    ASSERT(r.rc == expected->rc);
    ASSERT(strcmp(r.why.text, expected->why.text) == 0);
    ASSERT(slice_equal(buf_slice(&r.text), buf_slice(&expected->text)));
    buf_fini(&r.text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint64_t dice = prng_hash(0, data, size);
    struct import_input in = {.file = slice_of(data, size), .step_bytes = 64 * 1024};
    struct buf compressed;

    in.options = text_cut(&in.file, '\n');
    in.table = text_cut(&in.file, '\n');
    struct result expected = result_of(in, 0);
    ASSERT(expected.rc == 0 || expected.rc == ERR_NOT_FOUND || expected.why.text[0]);

    in.step_bytes = 1 + dice % 40;
    compare(&expected, in, dice >> 16);
    if (!gzip_is_start(in.file)) {
        buf_init(&compressed, IMPORT_RUN_BYTES_MAX);
        import_file_compress(in.file, &compressed);
        in.file = buf_slice(&compressed);
        in.step_bytes = 1 + (dice >> 8) % 100;
        compare(&expected, in, dice >> 32);
        buf_fini(&compressed);
    }
    buf_fini(&expected.text);
    return 0;
}
