/* import_run.h — imports a file from memory, for tests/unit/import and fuzz_import.c.
 *
 * The result has a line of text for each row, such as  1,2.5r,'it''s',x'00ff',NULL */
#ifndef IMPORT_RUN_H
#define IMPORT_RUN_H

#include <rq/import.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/gzip.h>
#include <rq/util/text.h>
#include <rq/wire.h>

enum { IMPORT_RUN_BYTES_MAX = 1024 * 1024 * 1024 };

/* The texts are borrowed as long as the import exists. */
struct import_input {
    struct slice options; /* such as  create&batch=10 */
    struct slice table;   /* such as  id INTEGER,name TEXT,*total REAL  with a generated column */
    struct slice file;
    size_t step_bytes;
};

static inline void import_value_print(struct buf *out, const struct wire_param *value)
{
    switch (value->type) {
    case WIRE_NULL:
        (void)buf_append_str(out, "NULL");
        break;
    case WIRE_INTEGER:
        (void)buf_append_i64(out, value->integer);
        break;
    case WIRE_REAL:
        (void)buf_printf(out, "%.17gr", value->real);
        break;
    case WIRE_TEXT:
        text_quote(out, value->bytes, '\'');
        break;
    case WIRE_BLOB:
        (void)buf_append_str(out, "x'");
        for (size_t i = 0; i < value->bytes.len; i++)
            (void)buf_printf(out, "%02x", value->bytes.data[i]);
        (void)buf_append_byte(out, '\'');
        break;
    }
}

static inline void import_file_compress(struct slice file, struct buf *out)
{
    struct gzip *g = gzip_new();

    ASSERT(g);
    const int rc = gzip_add(g, file, true, out);
    ASSERT(rc == 0);
    gzip_free(g);
}

static inline int import_memory_read(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got)
{
    const struct slice *file = ctx;

    ASSERT(offset <= file->len);
    *got = min_u64(len, file->len - offset);
    if (*got > 0)
        memcpy(dst, file->data + offset, *got);
    return 0;
}

static inline int import_table_describe(struct import *m, struct slice table)
{
    int rc = 0;

    while (rc == 0 && table.len > 0) {
        struct slice type = text_cut(&table, ',');
        const bool is_generated = text_take(&type, "*");
        const struct slice name = text_cut(&type, ' ');
        rc = import_column_add(m, name, type, is_generated);
    }
    return rc;
}

/* Checks the whole file. The caller destroys *out, also after an error. */
static inline int import_open(struct import_input *in, struct import **out, struct err_text *why)
{
    struct import_options options = {.table = slice_str("t")};
    int rc = 0;

    *out = NULL;
    for (struct slice rest = in->options; rc == 0 && rest.len > 0;) {
        struct slice value = text_cut(&rest, '&');
        const struct slice key = text_cut(&value, '=');
        rc = import_option_set(&options, key, value, why);
    }
    if (rc)
        return rc;
    *out = import_create(&options,
                         (struct import_source){import_memory_read, &in->file, in->step_bytes});
    if (!*out)
        return ERR_NOMEM;
    if (!import_creates_table(&options))
        rc = import_table_describe(*out, in->table);
    while (rc == 0 && !import_facts(*out).is_checked)
        rc = import_check(*out, why);
    return rc;
}

static inline void import_step_print(const struct import_step *step, struct buf *out)
{
    struct wire_param value;
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t count;
    uint64_t total = 0, printed = 0;

    const int rc = wire_cmd_open(buf_slice(&step->payload), false, &cmd);
    ASSERT(rc == 0);
    for (struct wire_cmd copy = cmd; wire_cmd_next(&copy, &sql, &count) == 0;)
        total += count;
    ASSERT(total > 0);
    ASSERT(total % step->rows == 0);
    while (wire_cmd_next(&cmd, &sql, &count) == 0) {
        while (wire_cmd_next_param(&cmd, &value) == 0) {
            import_value_print(out, &value);
            (void)buf_append_byte(out, ++printed % (total / step->rows) ? ',' : '\n');
        }
    }
}

/* Appends the rows from `first`, but not from `end`. */
static inline int import_rows_print(struct import *m, uint64_t first, uint64_t end, struct buf *out,
                                    struct err_text *why)
{
    struct import_step step;
    int rc = 0;

    import_step_init(&step);
    while (first < end && (rc = import_statements(m, first, end, &step, why)) == 0) {
        ASSERT(step.rows <= end - first);
        if (step.rows > 0)
            import_step_print(&step, out);
        first += step.rows;
    }
    import_step_fini(&step);
    return rc;
}

/* Appends all rows. A file that has passed the check can only fail for lack of memory. */
static inline int import_run(struct import_input in, struct buf *out, struct err_text *why)
{
    struct import *m;
    int rc = import_open(&in, &m, why);

    if (rc == 0) {
        rc = import_rows_print(m, 0, import_facts(m).rows, out, why);
        ASSERT(rc == 0 || rc == ERR_NOMEM);
    }
    import_destroy(m);
    return rc;
}

#endif
