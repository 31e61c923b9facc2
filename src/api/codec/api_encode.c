/* api_encode.c — writes results as JSON while rows are read
 * (reference/http-api.md, "Response documents"). Runs in the lane that has the rows, on the node that
 * executes the statements. The node that received the request writes the envelope (api_db.c). It also
 * reads the first byte:
 *
 *   'R' [ {…}, {…} ]       the array of results
 *   'E' text               the whole request failed: the envelope's "error"
 *   'F' text               the results cannot be represented: status 500
 *   'U' text, 'K' text     also an "error": condition not met (412), key used by another request
 *                          (422)
 *   'P' u64 …              the outcome of an earlier entry with this index and the same key; then
 *                          one of the above
 *
 * The start of the current result is stored, so that the output can be truncated if a statement
 * fails after its first rows. Columns without a declared type get the type of the first row's
 * values, so their header is written together with this row.
 *
 * A large result is sent in parts, each with its first byte; the array continues from one 'R' to
 * the next. A part that was sent cannot be truncated: the error then follows the rows. An 'F' after
 * an 'R' means that the rest cannot be represented. */
#include "api_int.h"

#include <rq/json/fields.h>
#include <rq/util/endian.h>
#include <stdio.h>

enum { COLUMNS_BYTES_MAX = 64 * 1024 * 1024, SUFFIX_BYTES_MAX = sizeof(":4294967295") };

struct encoder {
    struct db_sink sink; /* must be the first field */
    struct buf *out;
    size_t initial_len; /* length of out when the encoder was created */
    size_t begun_at;    /* position of the first byte; later for a replayed outcome */
    uint8_t error_kind; /* first byte for an error of the request */
    uint32_t options;
    struct json_writer writer;
    bool parted;       /* a part was sent */
    bool entry_parted; /* … which ends within the rows of the current result */
    /* Length of out, and state of the writer, at the start of the current result. */
    size_t entry_at;
    struct json_writer entry_writer;
    /* Of the current statement. One allocation: the columns, `order`, names and types. */
    struct api_column *columns;
    uint32_t *order; /* associative: columns ordered by name */
    uint32_t column_count, order_count;
    bool head_written;
    bool request_over;
};

static bool encode_has(const struct encoder *e, uint32_t option)
{
    return (e->options & option) != 0;
}

static struct encoder *encoder_of(struct db_sink *s)
{
    return (struct encoder *)(void *)s;
}

static void encode_begin(struct encoder *e)
{
    buf_truncate(e->out, e->begun_at);
    buf_append_byte(e->out, API_BODY_RESULTS);
    json_writer_init(&e->writer, e->out, encode_has(e, API_ENCODE_PRETTY), 1);
    json_array_begin(&e->writer);
    e->request_over = false;
}

static void entry_begin(struct encoder *e)
{
    e->entry_at = buf_len(e->out);
    e->entry_writer = e->writer;
    e->entry_parted = false;
    e->head_written = false;
    json_object_begin(&e->writer);
}

static void entry_time(struct encoder *e, uint64_t elapsed_ns)
{
    if (encode_has(e, API_ENCODE_TIMINGS))
        json_put_seconds(&e->writer, "time", elapsed_ns);
}

static void entry_empty_rows(struct encoder *e)
{
    json_key_str(&e->writer, "rows");
    json_array_begin(&e->writer);
    json_array_end(&e->writer);
}

void api_error_put(struct json_writer *w, uint32_t options, int sqlite_rc, struct slice text)
{
    if (!(options & API_ENCODE_ONLY_ERROR_V2))
        json_put_slice(w, "error", text);
    if (options & API_ENCODE_ONLY_ERROR_V1)
        return;
    json_key_str(w, "error_v2");
    json_object_begin(w);
    json_put_slice(w, "message", text);
    if (sqlite_rc != 0) {
        json_key_str(w, "sqlite");
        json_object_begin(w);
        json_put_i64(w, "code", sqlite_rc & 0xFF);
        json_put_i64(w, "extended_code", sqlite_rc);
        json_object_end(w);
    }
    json_object_end(w);
}

/* pyrqlite and rqlite-js look for errors only in the results, and another status than 200 would make
 * gorqlite and rqlite-js repeat the write. */
void api_error_results_put(const struct api_request *r, struct json_writer *w, struct slice error,
                           bool unknown)
{
    struct err_text marked;

    if (unknown) { /* the error of a statement would mean that it was rolled back */
        (void)err_set(&marked, 0, "outcome unknown: %.*s", (int)error.len,
                      (const char *)error.data);
        error = slice_str(marked.text);
    }
    json_array_begin(w);
    json_object_begin(w);
    api_error_put(w, r->params.error_options, 0, error);
    json_object_end(w);
    json_array_end(w);
}

static void entry_error(struct encoder *e, bool as_query, int sqlite_rc, struct slice text)
{
    entry_begin(e);
    if (as_query && encode_has(e, API_ENCODE_ASSOCIATIVE))
        entry_empty_rows(e);
    api_error_put(&e->writer, e->options, sqlite_rc, text);
    json_object_end(&e->writer);
}

/* Removes the output of the current result. */
static void entry_undo(struct encoder *e)
{
    ASSERT(!e->entry_parted);
    if (e->out->failed)
        return;
    buf_truncate(e->out, e->entry_at);
    e->writer = e->entry_writer;
}

/* ---- columns --------------------------------------------------------------------------------- */

/* Copies text to *at, and advances it. */
static inline struct slice copy_text(uint8_t **at, struct slice text, bool lower)
{
    uint8_t *copy = *at;
    for (size_t i = 0; i < text.len; i++)
        copy[i] = lower ? slice_byte_lower(text.data[i]) : text.data[i];
    *at += text.len;
    return slice_of(copy, text.len);
}

/* Inserts a column in sorted order. Returns false, and does nothing, if its name is there already. */
static bool order_insert(struct encoder *e, uint32_t column)
{
    uint32_t low = 0, high = e->order_count;
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        int c = slice_compare(e->columns[e->order[middle]].name, e->columns[column].name);
        if (c == 0)
            return false;
        if (c < 0)
            low = middle + 1;
        else
            high = middle;
    }
    memmove(&e->order[low + 1], &e->order[low], (e->order_count - low) * sizeof(*e->order));
    e->order[low] = column;
    e->order_count++;
    return true;
}

/* Orders the columns for the associative form. Of those with one name, the last keeps it, as in rqlite.
 * The others get their position as a suffix, for which there is room after each name. */
NOINLINE static void order_make(struct encoder *e)
{
    for (uint32_t i = e->column_count; i-- > 0;)
        e->columns[i].is_repeated = !order_insert(e, i);
    for (uint32_t i = 0; i < e->column_count; i++) {
        struct api_column *c = &e->columns[i];
        const size_t len = c->name.len;
        /* The first number fails only if a column has such a name in the query. */
        for (uint32_t number = i + 1; c->is_repeated; number += e->column_count) {
            char *suffix = (char *)e->columns + (c->name.data + len - (const uint8_t *)e->columns);
            c->name.len = len + (size_t)snprintf(suffix, SUFFIX_BYTES_MAX, ":%u", number);
            c->is_repeated = !order_insert(e, i);
        }
    }
}

FLATTEN static void sink_columns(struct db_sink *s, const struct db_columns *c)
{
    struct encoder *e = encoder_of(s);
    const size_t suffix_bytes = encode_has(e, API_ENCODE_ASSOCIATIVE) ? SUFFIX_BYTES_MAX : 0;
    size_t bytes = c->count * (sizeof(*e->columns) + sizeof(*e->order) + suffix_bytes);

    if (e->out->failed) /* nothing would close the entry */
        return;
    for (uint32_t i = 0; i < c->count; i++)
        bytes += c->names[i].len + c->decltypes[i].len;
    entry_begin(e);
    e->column_count = 0;
    e->order_count = 0;
    mem_free(e->columns);
    e->columns = bytes <= COLUMNS_BYTES_MAX ? mem_alloc(bytes) : NULL;
    if (!e->columns) {
        e->out->failed = ERR_NOMEM;
        return;
    }
    e->order = (void *)(e->columns + c->count);
    uint8_t *texts = (void *)(e->order + c->count);
    for (uint32_t i = 0; i < c->count; i++) {
        struct api_column *column = &e->columns[i];
        column->name = copy_text(&texts, c->names[i], false);
        texts += suffix_bytes;
        column->declared = c->decltypes[i].len > 0;
        column->type = copy_text(&texts, c->decltypes[i], true);
        api_column_classify(column, e->options);
    }
    e->column_count = c->count;
    if (encode_has(e, API_ENCODE_ASSOCIATIVE))
        order_make(e);
}

/* Writes the array of all types, or of all names. */
static void head_array(struct encoder *e, bool types)
{
    const struct api_column *c = e->columns, *end = c + e->column_count;
    struct json_cursor cursor = json_cursor_begin(&e->writer);

    while (c < end && json_cursor_string(&cursor, types ? c->type : c->name))
        c++;
    json_cursor_end(&e->writer, cursor, c == end);
    if (c == end)
        return;
    for (; c < end; c++)
        json_string(&e->writer, types ? c->type : c->name);
    json_array_end(&e->writer);
}

static void head_default(struct encoder *e)
{
    json_key_str(&e->writer, "columns");
    head_array(e, false);
    json_key_str(&e->writer, "types");
    head_array(e, true);
}

NOINLINE static void head_associative(struct encoder *e)
{
    struct json_writer *w = &e->writer;
    json_key_str(w, "types");
    json_object_begin(w);
    for (uint32_t i = 0; i < e->order_count; i++) {
        json_key(w, e->columns[e->order[i]].name);
        json_string(w, e->columns[e->order[i]].type);
    }
    json_object_end(w);
}

/* Writes names and types. first: values of the first row; NULL: no rows. */
NOINLINE FLATTEN static void head_write(struct encoder *e, const struct db_value *first)
{
    for (uint32_t i = 0; first && i < e->column_count; i++) {
        if (e->columns[i].declared)
            continue;
        e->columns[i].type = slice_str(api_value_type(&first[i], e->options));
        api_column_classify(&e->columns[i], e->options);
    }
    if (e->column_count > 0) {
        if (encode_has(e, API_ENCODE_ASSOCIATIVE))
            head_associative(e);
        else
            head_default(e);
    }
    if (first) {
        if (encode_has(e, API_ENCODE_ASSOCIATIVE))
            json_key_str(&e->writer, "rows");
        else
            json_key_str(&e->writer, "values");
        json_array_begin(&e->writer);
    }
    e->head_written = true;
}

/* ---- rows ------------------------------------------------------------------------------------ */

NOINLINE static void row_associative(struct encoder *e, const struct db_value *values)
{
    json_object_begin(&e->writer);
    for (uint32_t i = 0; i < e->order_count; i++) {
        uint32_t column = e->order[i];
        json_key(&e->writer, e->columns[column].name);
        api_value_write(&e->writer, &e->columns[column], &values[column], e->options);
    }
    json_object_end(&e->writer);
}

FLATTEN static int sink_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct encoder *e = encoder_of(s);
    if (e->out->failed)
        return e->out->failed;
    ASSERT(count == e->column_count);
    if (!e->head_written)
        head_write(e, values);
    if (encode_has(e, API_ENCODE_ASSOCIATIVE))
        row_associative(e, values);
    else
        api_row_write(&e->writer, e->columns, values, count, e->options);
    return e->out->failed;
}

static void sink_end(struct db_sink *s, uint64_t elapsed_ns)
{
    struct encoder *e = encoder_of(s);
    if (e->out->failed)
        return;
    bool had_rows = e->head_written;
    if (had_rows)
        json_array_end(&e->writer);
    else
        head_write(e, NULL);
    if (!had_rows && encode_has(e, API_ENCODE_ASSOCIATIVE))
        entry_empty_rows(e);
    entry_time(e, elapsed_ns);
    json_object_end(&e->writer);
    e->entry_parted = false;
}

/* ---- other entries --------------------------------------------------------------------------- */

static void sink_reset(struct db_sink *s)
{
    struct encoder *e = encoder_of(s);
    e->begun_at = e->initial_len;
    e->error_kind = API_BODY_ERROR;
    encode_begin(e);
}

static void sink_note(struct db_sink *s, enum db_note note, uint64_t index)
{
    struct encoder *e = encoder_of(s);
    uint8_t bytes[8];
    switch (note) {
    case DB_NOTE_REPLAYED:
        buf_truncate(e->out, e->begun_at);
        put_u64(bytes, index);
        buf_append_byte(e->out, API_BODY_REPLAYED);
        buf_append(e->out, bytes, sizeof(bytes));
        e->begun_at = buf_len(e->out);
        encode_begin(e);
        return;
    case DB_NOTE_EXPIRED:
        e->error_kind = API_BODY_EXPIRED;
        return;
    case DB_NOTE_UNMET:
        e->error_kind = API_BODY_UNMET;
        return;
    case DB_NOTE_KEY_REUSED:
        e->error_kind = API_BODY_KEY_REUSED;
        return;
    }
}

static void sink_blank(struct db_sink *s, bool as_query)
{
    struct encoder *e = encoder_of(s);
    entry_begin(e);
    if (as_query && encode_has(e, API_ENCODE_ASSOCIATIVE))
        entry_empty_rows(e);
    json_object_end(&e->writer);
}

FLATTEN static void sink_write(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                               uint64_t elapsed_ns)
{
    struct encoder *e = encoder_of(s);
    struct json_writer *w = &e->writer;
    entry_begin(e);
    if (last_insert_id != 0)
        json_put_i64(w, "last_insert_id", last_insert_id);
    if (rows_affected != 0) {
        json_put_i64(w, "rows_affected", rows_affected);
    }
    entry_time(e, elapsed_ns);
    if (encode_has(e, API_ENCODE_ASSOCIATIVE)) {
        json_key_str(w, "rows");
        json_null(w);
    }
    json_object_end(w);
}

/* Replaces the current result by an error, even if a part of it was written or sent. The statement
 * did not start, or its columns and rows were written; the depth of the writer shows which. */
static void sink_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    struct encoder *e = encoder_of(s);
    if (e->out->failed)
        return;
    if (!e->entry_parted) {
        if (e->writer.depth > 1)
            entry_undo(e);
        entry_error(e, as_query, sqlite_rc, text);
        return;
    }
    json_array_end(&e->writer); /* a part always ends after a row */
    api_error_put(&e->writer, e->options, sqlite_rc, text);
    json_object_end(&e->writer);
    e->entry_parted = false;
}

static void sink_request_error(struct db_sink *s, struct slice text)
{
    struct encoder *e = encoder_of(s);
    if (e->parted) { /* earlier results were sent already, so the error follows them */
        entry_error(e, true, 0, text);
        return;
    }
    buf_truncate(e->out, e->begun_at);
    buf_append_byte(e->out, e->error_kind);
    buf_append_slice(e->out, text);
    e->request_over = true;
}

/* ---- start and end --------------------------------------------------------------------------- */

/* If the results cannot be represented, replaces them by the reason and returns true. */
static bool encode_failed(struct encoder *e)
{
    const int failed = e->out->failed;

    if (!failed)
        return false;
    buf_truncate(e->out, e->begun_at);
    buf_append_byte(e->out, API_BODY_FAIL);
    buf_append_str(e->out, failed == ERR_TOO_BIG ? "result is larger than the limit"
                                                 : "out of memory while encoding the result");
    return true;
}

static void codec_finish(struct db_sink *s)
{
    struct encoder *e = encoder_of(s);
    if (api_hrana_sink_is(s)) {
        (void)api_hrana_sink_failed(s);
        return;
    }
    if (encode_failed(e) || e->request_over)
        return;
    json_array_end(&e->writer);
    (void)encode_failed(e);
}

static bool codec_pause(struct db_sink *s)
{
    struct encoder *e = encoder_of(s);
    if (api_hrana_sink_is(s))
        return !api_hrana_sink_failed(s);
    ASSERT(!e->request_over);
    return !encode_failed(e);
}

static void codec_resume(struct db_sink *s)
{
    struct encoder *e = encoder_of(s);
    if (api_hrana_sink_is(s)) {
        api_hrana_sink_resume(s);
        return;
    }
    ASSERT(buf_len(e->out) == 0);
    e->begun_at = 0;
    e->parted = true;
    e->entry_parted = e->writer.depth > 1;
    buf_append_byte(e->out, API_BODY_RESULTS);
}

static const struct db_sink_ops sink_ops = {
    .reset = sink_reset,
    .note = sink_note,
    .blank = sink_blank,
    .write = sink_write,
    .columns = sink_columns,
    .row = sink_row,
    .end = sink_end,
    .error = sink_error,
    .request_error = sink_request_error,
};

static struct db_sink *codec_new(uint32_t encode_options, struct buf *out)
{
    if (encode_options & API_ENCODE_HRANA)
        return api_hrana_sink_new(out);
    struct encoder *e = mem_zalloc(sizeof(*e));
    if (!e)
        return NULL;
    e->sink.ops = &sink_ops;
    e->sink.untimed = !(encode_options & API_ENCODE_TIMINGS);
    e->out = out;
    e->initial_len = buf_len(out);
    e->options = encode_options;
    sink_reset(&e->sink);
    return &e->sink;
}

static void codec_free(struct db_sink *s)
{
    struct encoder *e = encoder_of(s);
    if (api_hrana_sink_is(s)) {
        api_hrana_sink_free(s);
        return;
    }
    mem_free(e->columns);
    mem_free(e);
}

static struct slice codec_error_of(struct slice body)
{
    bool failed = body.len > 1 && body.data[0] != API_BODY_RESULTS &&
                  body.data[0] != API_BODY_FAIL && body.data[0] != API_BODY_REPLAYED &&
                  body.data[0] != API_BODY_HRANA;
    return failed ? slice_of(body.data + 1, body.len - 1) : slice_of(NULL, 0);
}

static const struct node_codec codec = {
    .sink_new = codec_new,
    .sink_finish = codec_finish,
    .sink_pause = codec_pause,
    .sink_resume = codec_resume,
    .sink_free = codec_free,
    .error_of = codec_error_of,
    .qualify_columns_option = API_ENCODE_QUALIFY,
    .describe_option = API_ENCODE_DESCRIBE,
    .phases_option = API_ENCODE_PHASES,
};

const struct node_codec *api_codec(void)
{
    return &codec;
}
