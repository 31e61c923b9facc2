/* api_hrana_encode.c — converts results for libSQL clients to records. The encoder runs where the
 * rows are, possibly on another node. api_hrana.c writes the response from the records, because a
 * batch can consist of several writes and reads.
 *
 * Part of the codec (api_encode.c). Any lane. */
#include "api_hrana_record.h"
#include "api_int.h"

#include <math.h>
#include <rq/json/fields.h>
#include <rq/util/endian.h>
#include <rq/util/utf8.h>
#include <stdio.h>

struct typed {
    struct db_sink sink; /* must be the first field */
    struct buf *out;
    size_t initial_len;        /* length of out when the encoder was created */
    struct db_outcome outcome; /* of the next statement that ends */
    size_t record_at;
    struct json_writer writer;
};

static struct typed *typed_of(struct db_sink *s)
{
    return (struct typed *)(void *)s;
}

static void record_begin(struct typed *t, uint8_t kind)
{
    static const uint8_t no_length[4];

    t->record_at = buf_len(t->out);
    buf_append_byte(t->out, kind);
    buf_append(t->out, no_length, sizeof(no_length));
    json_writer_init(&t->writer, t->out, false, 0);
}

static void record_end(struct typed *t)
{
    if (t->out->failed)
        return;
    uint8_t *record = t->out->data + t->out->start + t->record_at;
    put_u32(record + 1, (uint32_t)(buf_len(t->out) - t->record_at - 5));
}

/* ---- values ---------------------------------------------------------------------------------- */

static void blob_write(struct json_writer *w, struct slice bytes)
{
    size_t padding = (3 - bytes.len % 3) % 3;

    json_base64(w, bytes);
    if (padding == 0 || w->out->failed) /* some clients refuse padding */
        return;
    buf_truncate(w->out, buf_len(w->out) - padding - 1);
    buf_append_byte(w->out, '"');
}

static void value_write(struct json_writer *w, const struct db_value *v)
{
    static const char *const types[] = {[DB_NULL] = "null",
                                        [DB_INTEGER] = "integer",
                                        [DB_REAL] = "float",
                                        [DB_TEXT] = "text",
                                        [DB_BLOB] = "blob"};
    char digits[24];
    /* The protocol has no text that is not UTF-8. As a BLOB, it keeps its bytes. */
    const enum db_type type = v->type == DB_TEXT && !utf8_valid(v->bytes) ? DB_BLOB : v->type;

    json_object_begin(w);
    json_put_text(w, "type", types[type]);
    if (type != DB_NULL)
        json_key_str(w, type == DB_BLOB ? "base64" : "value");
    switch (type) {
    case DB_NULL:
        break;
    case DB_INTEGER:
        (void)snprintf(digits, sizeof(digits), "%lld", (long long)v->integer);
        json_string_str(w, digits);
        break;
    case DB_REAL:
        if (isfinite(v->real))
            json_real(w, v->real);
        else /* JSON has no infinity; parsers of numbers convert this text to one */
            json_raw(w, slice_str(v->real > 0 ? "1e999" : "-1e999"));
        break;
    case DB_TEXT:
        json_string(w, v->bytes);
        break;
    case DB_BLOB:
        blob_write(w, v->bytes);
        break;
    }
    json_object_end(w);
}

static void optional_string(struct json_writer *w, const char *key, struct slice text)
{
    json_key_str(w, key);
    if (text.len > 0)
        json_string(w, text);
    else
        json_null(w);
}

static void columns_write(struct json_writer *w, const struct db_columns *c)
{
    json_array_begin(w);
    for (uint32_t i = 0; i < c->count; i++) {
        json_object_begin(w);
        json_put_slice(w, "name", c->names[i]);
        optional_string(w, "decltype", c->decltypes[i]);
        json_object_end(w);
    }
    json_array_end(w);
}

/* ---- the sink -------------------------------------------------------------------------------- */

static void typed_reset(struct db_sink *s)
{
    struct typed *t = typed_of(s);

    buf_truncate(t->out, t->initial_len);
    buf_append_byte(t->out, API_BODY_HRANA);
}

static void typed_outcome(struct db_sink *s, const struct db_outcome *o)
{
    typed_of(s)->outcome = *o;
}

static void typed_done(struct typed *t)
{
    uint8_t counts[16];

    record_begin(t, API_RECORD_DONE);
    put_u64(counts, (uint64_t)t->outcome.changes);
    put_u64(counts + 8, (uint64_t)t->outcome.last_insert_rowid);
    buf_append(t->out, counts, sizeof(counts));
    record_end(t);
    t->outcome = (struct db_outcome){0};
}

static void typed_blank(struct db_sink *s, bool as_query)
{
    (void)as_query;
    typed_done(typed_of(s));
}

static void typed_write(struct db_sink *s, int64_t last_insert_id, int64_t rows_affected,
                        uint64_t elapsed_ns)
{
    (void)last_insert_id;
    (void)rows_affected;
    (void)elapsed_ns;
    typed_done(typed_of(s));
}

static void typed_columns(struct db_sink *s, const struct db_columns *c)
{
    struct typed *t = typed_of(s);

    record_begin(t, API_RECORD_COLUMNS);
    columns_write(&t->writer, c);
    record_end(t);
}

static int typed_row(struct db_sink *s, const struct db_value *values, uint32_t count)
{
    struct typed *t = typed_of(s);

    record_begin(t, API_RECORD_ROW);
    json_array_begin(&t->writer);
    for (uint32_t i = 0; i < count; i++)
        value_write(&t->writer, &values[i]);
    json_array_end(&t->writer);
    record_end(t);
    return t->out->failed;
}

static void typed_end(struct db_sink *s, uint64_t elapsed_ns)
{
    (void)elapsed_ns;
    typed_done(typed_of(s));
}

static void failure(struct typed *t, uint8_t kind, struct slice text)
{
    uint8_t code[4];

    record_begin(t, kind);
    const int offset = t->outcome.sqlite_rc ? t->outcome.error_offset : -1;
    put_u16(code, (uint16_t)t->outcome.sqlite_rc);
    put_u16(code + 2, offset < UINT16_MAX ? (uint16_t)(offset + 1) : UINT16_MAX);
    buf_append(t->out, code, sizeof(code));
    buf_append_slice(t->out, text);
    record_end(t);
    t->outcome = (struct db_outcome){0};
}

static void typed_error(struct db_sink *s, bool as_query, int sqlite_rc, struct slice text)
{
    (void)as_query;
    if (typed_of(s)->outcome.sqlite_rc == 0) /* a queued write reports no outcome */
        typed_of(s)->outcome = (struct db_outcome){.sqlite_rc = sqlite_rc, .error_offset = -1};
    failure(typed_of(s), API_RECORD_STATEMENT_ERROR, text);
}

static void typed_request_error(struct db_sink *s, struct slice text)
{
    failure(typed_of(s), API_RECORD_REQUEST_ERROR, text);
}

static void typed_describe(struct db_sink *s, const struct db_description *d)
{
    struct typed *t = typed_of(s);

    record_begin(t, API_RECORD_DESCRIPTION);
    struct json_writer *w = &t->writer;
    json_object_begin(w);
    json_key_str(w, "params");
    json_array_begin(w);
    for (uint32_t i = 0; i < d->param_count; i++) {
        json_object_begin(w);
        optional_string(w, "name", d->params[i]);
        json_object_end(w);
    }
    json_array_end(w);
    json_key_str(w, "cols");
    columns_write(w, &d->columns);
    json_put_bool(w, "is_explain", d->is_explain);
    json_put_bool(w, "is_readonly", d->is_read_only);
    json_object_end(w);
    record_end(t);
}

/* ---- start and end --------------------------------------------------------------------------- */

static const struct db_sink_ops typed_ops = {
    .reset = typed_reset,
    .outcome = typed_outcome,
    .describe = typed_describe,
    .blank = typed_blank,
    .write = typed_write,
    .columns = typed_columns,
    .row = typed_row,
    .end = typed_end,
    .error = typed_error,
    .request_error = typed_request_error,
};

struct db_sink *api_hrana_sink_new(struct buf *out)
{
    struct typed *t = mem_zalloc(sizeof(*t));

    if (!t)
        return NULL;
    t->sink.ops = &typed_ops;
    t->out = out;
    t->initial_len = buf_len(out);
    buf_append_byte(out, API_BODY_HRANA);
    return &t->sink;
}

bool api_hrana_sink_is(const struct db_sink *s)
{
    return s->ops == &typed_ops;
}

bool api_hrana_sink_failed(struct db_sink *s)
{
    struct typed *t = typed_of(s);
    int failed = t->out->failed;

    if (!failed)
        return false;
    typed_reset(s);
    t->outcome.sqlite_rc = API_HRANA_NOT_ENCODED;
    failure(t, API_RECORD_REQUEST_ERROR,
            slice_str(failed == ERR_TOO_BIG
                          ? "the result is larger than the limit; the statements were executed"
                          : "out of memory for the result; the statements were executed"));
    return true;
}

void api_hrana_sink_resume(struct db_sink *s)
{
    typed_of(s)->initial_len = 0;
    buf_append_byte(typed_of(s)->out, API_BODY_HRANA);
}

void api_hrana_sink_free(struct db_sink *s)
{
    mem_free(typed_of(s));
}
