/* import.c — the two passes over a file, and the statements of its rows. */
#include "import_int.h"

#include <rq/limits.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

/* A longer statement saves no more time, and takes more to prepare. */
enum { STATEMENT_ROWS = 250, STATEMENT_VALUES = 2 * IMPORT_COLUMNS_MAX, PREVIEW_ROWS = 5 };

struct import *import_create(const struct import_options *o, struct import_source source)
{
    struct import *m = mem_zalloc(sizeof(*m));

    ASSERT(source.step_bytes > 0);
    if (!m)
        return NULL;
    m->options = *o;
    m->source = source;
    m->rules.options = &m->options;
    columns_init(&m->columns, import_creates_table(o));
    buf_init(&m->rules.scratch, IMPORT_RECORD_BYTES);
    buf_init(&m->create, LIMIT_ENTRY_BYTES);
    buf_init(&m->csv.unnamed, SIZE_MAX / 4);
    arena_init(&m->json.arena, (size_t)8 * IMPORT_RECORD_BYTES);
    return m;
}

void import_destroy(struct import *m)
{
    if (!m)
        return;
    import_text_fini(&m->pass.text);
    csv_fini(&m->csv.reader);
    columns_fini(&m->columns);
    buf_fini(&m->rules.scratch);
    buf_fini(&m->create);
    buf_fini(&m->csv.unnamed);
    arena_fini(&m->json.arena);
    mem_free(m);
}

int import_column_add(struct import *m, struct slice name, struct slice declared_type,
                      bool is_generated)
{
    ASSERT(!m->format);
    ASSERT(!m->columns.are_new);
    if (columns_add(&m->columns, name, column_kind_of(declared_type)))
        return ERR_NOMEM;
    m->columns.at[m->columns.count - 1].is_generated = is_generated;
    return 0;
}

void import_notation_keep(struct import *m)
{
    for (struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++)
        if (c->kind == COLUMN_ANY)
            c->kind = COLUMN_VERBATIM;
}

void import_rowid_allow(struct import *m)
{
    m->allows_rowid = true;
}

struct import_facts import_facts(const struct import *m)
{
    return m->facts;
}

static size_t inserted_column_count(const struct import *m)
{
    size_t count = 0;

    for (size_t i = 0; i < m->columns.count; i++)
        count += column_is_inserted(&m->columns.at[i]);
    return count;
}

/* ---- passes ---------------------------------------------------------------------------------- */

/* Returns the extension of a file's name, without that of gzip. */
static struct slice extension_of(struct slice name)
{
    struct slice last = slice_of(NULL, 0);

    for ((void)text_cut(&name, '.'); name.len > 0;) {
        const struct slice part = text_cut(&name, '.');
        last = slice_equal_str_nocase(part, "gz") ? last : part;
    }
    return last;
}

/* Some programs write the names of a header in brackets, so one character does not decide. */
static bool begins_as_json(struct slice text)
{
    text = slice_trim(text);
    /* A comment or the fence of a code block must give an error of JSON, and not a table of lines. */
    while (slice_begins_with(text, "//") || slice_begins_with(text, "```")) {
        (void)text_cut(&text, '\n');
        text = slice_trim(text);
    }
    const char *followers = slice_begins_with(text, "[") ? "{[]" : "\"}";

    if (!text_take(&text, "[") && !text_take(&text, "{"))
        return false;
    text = slice_trim(text);
    return text.len == 0 || memchr(followers, text.data[0], strlen(followers));
}

static void format_choose(struct import *m)
{
    struct import_options *o = &m->options;
    const struct slice extension = extension_of(o->name);
    bool is_json = o->format == IMPORT_FORMAT_JSON;

    if (o->format == IMPORT_FORMAT_UNKNOWN && !o->separator) {
        if (text_is_one_of(extension, "tsv"))
            o->separator = '\t';
        else
            is_json = text_is_one_of(extension, "json jsonl ndjson") ||
                      begins_as_json(buf_slice(&m->pass.text.window));
    }
    m->format = is_json ? &import_json_ops : &import_csv_ops;
}

static int pass_begin(struct import *m, struct err_text *why)
{
    import_text_fini(&m->pass.text);
    m->pass = (struct import_pass){.has_begun = true, .next_line = 1, .line = 1};
    import_text_init(&m->pass.text, m->source, m->options.encoding);
    const int rc = import_window_fill(m, m->format ? 1 : LAYOUT_SAMPLE_BYTES, why);
    if (rc)
        return rc;
    if (!m->format)
        format_choose(m);
    return m->format->begin(m, why);
}

/* ---- the check ------------------------------------------------------------------------------- */

static int transaction_size_check(struct import *m, struct err_text *why)
{
    const struct import_options *o = &m->options;

    if (m->facts.rows <= o->after)
        return 0;
    const uint64_t earlier = m->facts.rows - o->after - 1;
    const uint64_t earlier_in_batch = o->batch_rows ? earlier % o->batch_rows : earlier;
    m->transaction_bytes = (earlier_in_batch ? m->transaction_bytes : 0) + m->pass.record.len;
    if (earlier_in_batch < IMPORT_TRANSACTION_ROWS &&
        m->transaction_bytes <= IMPORT_TRANSACTION_BYTES)
        return 0;
    return import_size_refuse(o, why);
}

int import_size_refuse(const struct import_options *o, struct err_text *why)
{
    return err_set(why, ERR_TOO_BIG,
                   "one transaction can import at most %d million rows and %d MiB: use %s",
                   IMPORT_TRANSACTION_ROWS / 1000000, IMPORT_TRANSACTION_BYTES >> 20,
                   o->batch_rows ? "a smaller --batch" : "--batch ROWS, as in --batch 100000");
}

static int create_build(struct import *m, struct err_text *why)
{
    (void)buf_append_str(&m->create, "CREATE TABLE ");
    text_quote(&m->create, m->options.table, '"');
    for (size_t i = 0; i < m->columns.count; i++) {
        const char *type;
        const int rc = column_type_choose(&m->columns.at[i], &m->rules, &type, why);
        if (rc)
            return rc;
        (void)buf_append_str(&m->create, i ? ", " : " (");
        text_quote(&m->create, m->columns.at[i].name, '"');
        (void)buf_printf(&m->create, "%s%s", type[0] ? " " : "", type);
    }
    (void)buf_append_byte(&m->create, ')');
    m->facts.create = buf_slice(&m->create);
    return m->create.failed ? ERR_NOMEM : 0;
}

static int check_finish(struct import *m, struct err_text *why)
{
    int rc = m->format->finish(m, why);

    /* Only JSON lines have nothing at all for no rows. */
    if (rc == 0 && m->pass.bytes == 0 && text_is_one_of(extension_of(m->options.name), "json"))
        rc = err_set(why, ERR_INVALID, "the file is empty");
    if (rc == 0 && inserted_column_count(m) == 0 && (m->facts.rows > 0 || m->columns.are_new))
        rc = err_set(why, ERR_INVALID, "the file has no column that can be imported");
    if (rc == 0 && m->options.after > m->facts.rows)
        rc = err_set(why, ERR_INVALID, "--after is %llu, but the file has only %llu rows",
                     (unsigned long long)m->options.after, (unsigned long long)m->facts.rows);
    if (rc == 0 && m->columns.are_new)
        rc = create_build(m, why);
    m->facts.is_checked = rc == 0;
    m->pass.has_begun = false;
    return rc;
}

int import_check(struct import *m, struct err_text *why)
{
    ASSERT(!m->facts.is_checked);
    int rc = m->pass.has_begun ? 0 : pass_begin(m, why);

    for (const uint64_t end = m->pass.bytes + m->source.step_bytes;
         rc == 0 && m->pass.bytes < end;) {
        bool is_row = false;
        rc = m->format->next(m, &is_row, why);
        if (rc || !is_row)
            continue;
        m->facts.rows++;
        m->largest_record = max_u64(m->largest_record, m->pass.record.len);
        rc = m->format->check(m, why);
        if (rc == 0)
            rc = transaction_size_check(m, why);
    }
    m->facts.bytes = m->pass.text.offset;
    return rc == ERR_EOF ? check_finish(m, why) : rc;
}

/* ---- statements ------------------------------------------------------------------------------ */

void import_step_init(struct import_step *s)
{
    *s = (struct import_step){0};
    buf_init(&s->payload, LIMIT_ENTRY_BYTES);
    buf_init(&s->lines, LIMIT_ENTRY_BYTES);
}

void import_step_fini(struct import_step *s)
{
    buf_fini(&s->payload);
    buf_fini(&s->lines);
}

static void insert_sql_build(const struct import *m, size_t rows, struct buf *sql)
{
    size_t count = 0;

    buf_truncate(sql, 0);
    (void)buf_append_str(sql, "INSERT INTO ");
    text_quote(sql, m->options.table, '"');
    for (const struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++) {
        if (!column_is_inserted(c))
            continue;
        (void)buf_append_str(sql, count++ ? "," : "(");
        text_quote(sql, c->name, '"');
    }
    for (size_t row = 0; row < rows; row++) {
        (void)buf_append_str(sql, row ? "),(?" : ") VALUES(?");
        for (size_t i = 1; i < count; i++)
            (void)buf_append_str(sql, ",?");
    }
    (void)buf_append_byte(sql, ')');
}

/* Skips records until the next row. */
static int row_next(struct import *m, struct err_text *why)
{
    int rc = 0;

    for (bool is_row = false; rc == 0 && !is_row;)
        rc = m->format->next(m, &is_row, why);
    m->pass.rows++;
    return rc == ERR_EOF ? ERR_CORRUPT : rc; /* the file has changed after its check */
}

static int statement_put(struct import *m, struct slice sql, size_t rows, struct import_step *s,
                         struct err_text *why)
{
    int rc = 0;

    wire_cmd_statement(&s->payload, sql);
    for (size_t i = 0; rc == 0 && i < rows; i++) {
        rc = row_next(m, why);
        if (rc == 0)
            rc = m->format->put(m, &s->payload, why);
        (void)buf_append(&s->lines, &m->pass.line, sizeof(m->pass.line));
    }
    s->rows += rows;
    return rc ? rc : s->payload.failed;
}

static int rows_put(struct import *m, uint64_t end, struct import_step *s, struct err_text *why)
{
    struct buf sql;
    int rc = 0;

    s->rows_per_statement = clamp_u64(min_u64(STATEMENT_VALUES / inserted_column_count(m),
                                              m->source.step_bytes / max_u64(m->largest_record, 1)),
                                      1, STATEMENT_ROWS);
    buf_init(&sql, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&s->payload, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    do {
        const size_t rows = min_u64(s->rows_per_statement, end - m->pass.rows);
        if (s->rows == 0 || rows < s->rows_per_statement)
            insert_sql_build(m, rows, &sql);
        rc = sql.failed ? sql.failed : statement_put(m, buf_slice(&sql), rows, s, why);
    } while (rc == 0 && m->pass.rows < end && buf_len(&s->payload) < m->source.step_bytes);
    buf_fini(&sql);
    if (rc == 0)
        rc = s->lines.failed;
    return rc ? rc : wire_cmd_finish(&s->payload);
}

int import_statements(struct import *m, uint64_t first, uint64_t end, struct import_step *s,
                      struct err_text *why)
{
    ASSERT(m->facts.is_checked);
    ASSERT(first < end);
    ASSERT(end <= m->facts.rows);
    int rc = m->pass.has_begun && m->pass.rows <= first ? 0 : pass_begin(m, why);
    const uint64_t skipping_end = m->pass.bytes + m->source.step_bytes;

    s->rows = 0;
    buf_reset(&s->payload, 2 * m->source.step_bytes);
    buf_truncate(&s->lines, 0);
    while (rc == 0 && m->pass.rows < first && m->pass.bytes < skipping_end)
        rc = row_next(m, why);
    return rc == 0 && m->pass.rows == first ? rows_put(m, end, s, why) : rc;
}

/* ---- a step that was built ------------------------------------------------------------------- */

/* Returns a reader at the values of a statement. */
static struct wire_cmd statement_open(const struct import_step *s, size_t statement)
{
    struct wire_cmd cmd;
    struct slice sql;
    uint32_t value_count;
    int rc = wire_cmd_open(buf_slice(&s->payload), false, &cmd);

    for (size_t i = 0; rc == 0 && i <= statement; i++)
        rc = wire_cmd_next(&cmd, &sql, &value_count);
    ASSERT(rc == 0);
    return cmd;
}

int import_step_narrow(const struct import *m, struct import_step *s, size_t statement)
{
    const size_t first = statement * s->rows_per_statement, columns = inserted_column_count(m);
    struct wire_cmd cmd = statement_open(s, statement);
    struct wire_param value;
    struct buf payload, sql;

    buf_init(&sql, LIMIT_ENTRY_BYTES);
    insert_sql_build(m, 1, &sql);
    buf_init(&payload, LIMIT_ENTRY_BYTES);
    wire_cmd_begin(&payload, WIRE_CMD_REQUEST, 0, slice_of(NULL, 0));
    for (size_t i = 0; wire_cmd_next_param(&cmd, &value) == 0; i++) {
        if (i % columns == 0)
            wire_cmd_statement(&payload, buf_slice(&sql));
        wire_cmd_param(&payload, &value);
    }
    const bool has_failed = sql.failed || wire_cmd_finish(&payload);
    buf_fini(&sql);
    if (has_failed) {
        buf_fini(&payload);
        return ERR_NOMEM;
    }
    buf_fini(&s->payload);
    s->payload = payload;
    buf_consume(&s->lines, first * sizeof(uint64_t));
    s->rows = min_u64(s->rows_per_statement, s->rows - first);
    s->rows_per_statement = 1;
    return 0;
}

static uint64_t line_of_row(const struct import_step *s, uint64_t row)
{
    uint64_t line;

    ASSERT(row < s->rows);
    memcpy(&line, buf_slice(&s->lines).data + row * sizeof(line), sizeof(line));
    return line;
}

struct import_lines import_step_lines(const struct import_step *s, size_t statement)
{
    const uint64_t first = statement * s->rows_per_statement;

    return (struct import_lines){
        line_of_row(s, first), line_of_row(s, min_u64(first + s->rows_per_statement, s->rows) - 1)};
}

/* A long value is cut, and a BLOB is shown as the array of its first bytes. */
static void sample_value_write(const struct wire_param *value, struct json_writer *w)
{
    char shown[SHOWN_BYTES];

    switch (value->type) {
    case WIRE_NULL:
        json_null(w);
        break;
    case WIRE_INTEGER:
        json_i64(w, value->integer);
        break;
    case WIRE_REAL:
        json_real(w, value->real);
        break;
    case WIRE_TEXT:
        json_string_str(w, import_shown(value->bytes, shown));
        break;
    case WIRE_BLOB:
        json_array_begin(w);
        for (size_t i = 0; i < min_u64(value->bytes.len, SHOWN_BYTES / 2); i++)
            json_u64(w, value->bytes.data[i]);
        json_array_end(w);
        break;
    }
}

void import_preview_write(const struct import *m, const struct import_step *s,
                          struct json_writer *w)
{
    const size_t columns = inserted_column_count(m);
    struct wire_param value;

    json_key_str(w, "columns");
    json_array_begin(w);
    for (const struct column *c = m->columns.at; c < m->columns.at + m->columns.count; c++)
        if (column_is_inserted(c))
            json_string(w, c->name);
    json_array_end(w);
    json_key_str(w, "sample");
    json_array_begin(w);
    for (size_t row = 0; row < min_u64(s->rows, PREVIEW_ROWS); row++) {
        struct wire_cmd cmd = statement_open(s, row / s->rows_per_statement);
        const size_t first = row % s->rows_per_statement * columns;
        json_array_begin(w);
        for (size_t i = 0; i < first + columns && wire_cmd_next_param(&cmd, &value) == 0; i++)
            if (i >= first)
                sample_value_write(&value, w);
        json_array_end(w);
    }
    json_array_end(w);
}
