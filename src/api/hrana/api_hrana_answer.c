/* api_hrana_answer.c — writes the response to a libSQL client. If a result ends in an error, its
 * output is removed. The lines of a cursor stay, as the protocol requires. */
#include "api_hrana.h"

const char *api_hrana_code(uint32_t sqlite_rc)
{
    static const char *const names[] = {
        "SQLITE_OK",       "SQLITE_ERROR",     "SQLITE_INTERNAL", "SQLITE_PERM",
        "SQLITE_ABORT",    "SQLITE_BUSY",      "SQLITE_LOCKED",   "SQLITE_NOMEM",
        "SQLITE_READONLY", "SQLITE_INTERRUPT", "SQLITE_IOERR",    "SQLITE_CORRUPT",
        "SQLITE_NOTFOUND", "SQLITE_FULL",      "SQLITE_CANTOPEN", "SQLITE_PROTOCOL",
        "SQLITE_EMPTY",    "SQLITE_SCHEMA",    "SQLITE_TOOBIG",   "SQLITE_CONSTRAINT",
        "SQLITE_MISMATCH", "SQLITE_MISUSE",    "SQLITE_NOLFS",    "SQLITE_AUTH",
        "SQLITE_FORMAT",   "SQLITE_RANGE",     "SQLITE_NOTADB",
    };
    uint32_t primary = sqlite_rc & 0xFF;

    return primary > 0 && primary < sizeof(names) / sizeof(names[0]) ? names[primary]
                                                                     : "SQLITE_ERROR";
}

void api_hrana_error_write(struct buf *out, const struct api_hrana_error *e, bool whole)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, LIMIT_HTTP_BODY_BYTES);
    if (e->of_sqlite)
        buf_append_str(&text, "SQLite error: ");
    buf_append_slice(&text, e->text);
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_key_str(&w, "message");
    json_string(&w, buf_slice(&text));
    json_key_str(&w, "code");
    json_string_str(&w, e->code);
    if (whole) {
        json_key_str(&w, "error");
        json_string(&w, buf_slice(&text));
    }
    json_object_end(&w);
    if (text.failed)
        out->failed = text.failed;
    buf_fini(&text);
}

void api_hrana_answer_init(struct api_hrana_answer *a, bool cursor, size_t max_bytes)
{
    a->cursor = cursor;
    buf_init(&a->out, max_bytes);
    buf_init(&a->errors, max_bytes);
}

void api_hrana_answer_fini(struct api_hrana_answer *a)
{
    buf_fini(&a->out);
    buf_fini(&a->errors);
}

/* ---- requests -------------------------------------------------------------------------------- */

static const char *type_of(enum hrana_kind kind)
{
    static const char *const types[] = {
        [HRANA_EXECUTE] = "execute",
        [HRANA_BATCH] = "batch",
        [HRANA_SEQUENCE] = "sequence",
        [HRANA_DESCRIBE] = "describe",
        [HRANA_STORE_SQL] = "store_sql",
        [HRANA_CLOSE_SQL] = "close_sql",
        [HRANA_GET_AUTOCOMMIT] = "get_autocommit",
        [HRANA_CLOSE] = "close",
    };
    return types[kind];
}

static bool has_result(enum hrana_kind kind)
{
    return kind == HRANA_EXECUTE || kind == HRANA_BATCH || kind == HRANA_DESCRIBE;
}

static void result_begin(struct api_hrana_answer *a)
{
    a->begun_at = buf_len(&a->out);
    a->columns = a->rows = false;
    a->want_rows = true;
}

void api_hrana_begin(struct api_hrana_answer *a, enum hrana_kind kind)
{
    a->kind = kind;
    a->step = 0;
    buf_reset(&a->errors, 64 * 1024);
    a->request_at = buf_len(&a->out);
    if (!a->cursor) {
        buf_append_str(&a->out, a->count > 0 ? ",{\"type\":\"ok\",\"response\":{\"type\":\""
                                             : "{\"type\":\"ok\",\"response\":{\"type\":\"");
        buf_append_str(&a->out, type_of(kind));
        buf_append_str(&a->out, has_result(kind) ? "\",\"result\":" : "\"");
        if (kind == HRANA_BATCH)
            buf_append_str(&a->out, "{\"step_results\":[");
    }
    result_begin(a);
}

void api_hrana_end(struct api_hrana_answer *a)
{
    if (!a->cursor && a->kind == HRANA_BATCH) {
        buf_append_str(&a->out, "],\"step_errors\":[");
        buf_append_slice(&a->out, buf_slice(&a->errors));
        buf_append_str(&a->out, "]}");
    }
    if (!a->cursor)
        buf_append_str(&a->out, "}}");
    a->count++;
}

void api_hrana_fail(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (a->cursor) {
        buf_append_str(&a->out, "{\"type\":\"error\",\"error\":");
        api_hrana_error_write(&a->out, e, false);
        buf_append_str(&a->out, "}\n");
    } else {
        if (!a->out.failed)
            buf_truncate(&a->out, a->request_at);
        buf_append_str(&a->out, a->count > 0 ? ",{\"type\":\"error\",\"error\":"
                                             : "{\"type\":\"error\",\"error\":");
        api_hrana_error_write(&a->out, e, false);
        buf_append_str(&a->out, "}");
    }
    a->count++;
}

/* ---- results --------------------------------------------------------------------------------- */

/* Separates the elements of a batch's arrays. */
static void element_begin(struct api_hrana_answer *a)
{
    if (a->kind == HRANA_BATCH && !a->cursor && a->step > 0)
        buf_append_byte(&a->out, ',');
}

static void step_over(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (a->kind != HRANA_BATCH)
        return;
    if (!a->cursor) {
        if (a->step > 0)
            buf_append_byte(&a->errors, ',');
        if (e)
            api_hrana_error_write(&a->errors, e, false);
        else
            buf_append_str(&a->errors, "null");
        if (a->errors.failed)
            a->out.failed = a->errors.failed;
    }
    a->step++;
    result_begin(a);
}

void api_hrana_columns(struct api_hrana_answer *a, struct slice json)
{
    if (!has_result(a->kind))
        return;
    element_begin(a);
    if (a->cursor)
        buf_printf(&a->out, "{\"type\":\"step_begin\",\"step\":%u,\"cols\":", a->step);
    else
        buf_append_str(&a->out, "{\"cols\":");
    buf_append_slice(&a->out, json);
    buf_append_str(&a->out, a->cursor ? "}\n" : ",\"rows\":[");
    a->columns = true;
}

void api_hrana_row(struct api_hrana_answer *a, struct slice json)
{
    if (!has_result(a->kind) || !a->want_rows)
        return;
    if (a->cursor)
        buf_append_str(&a->out, "{\"type\":\"row\",\"row\":");
    else if (a->rows)
        buf_append_byte(&a->out, ',');
    buf_append_slice(&a->out, json);
    if (a->cursor)
        buf_append_str(&a->out, "}\n");
    a->rows = true;
}

void api_hrana_done(struct api_hrana_answer *a, int64_t changes, int64_t last_insert_rowid)
{
    if (!has_result(a->kind))
        return;
    if (!a->columns)
        api_hrana_columns(a, slice_str("[]"));
    buf_append_str(&a->out, a->cursor ? "{\"type\":\"step_end\"" : "]");
    buf_printf(&a->out, ",\"affected_row_count\":%lld,\"last_insert_rowid\":\"%lld\"}",
               (long long)changes, (long long)last_insert_rowid);
    if (a->cursor)
        buf_append_byte(&a->out, '\n');
    step_over(a, NULL);
}

void api_hrana_error(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (a->cursor) {
        buf_printf(&a->out, "{\"type\":\"step_error\",\"step\":%u,\"error\":", a->step);
        api_hrana_error_write(&a->out, e, false);
        buf_append_str(&a->out, "}\n");
    } else if (!a->out.failed) {
        buf_truncate(&a->out, a->begun_at);
        element_begin(a);
        buf_append_str(&a->out, "null");
    }
    step_over(a, e);
}

void api_hrana_skip(struct api_hrana_answer *a)
{
    if (!a->cursor) {
        element_begin(a);
        buf_append_str(&a->out, "null");
    }
    step_over(a, NULL);
}

void api_hrana_description(struct api_hrana_answer *a, struct slice json)
{
    buf_append_slice(&a->out, json);
}

void api_hrana_autocommit(struct api_hrana_answer *a, bool autocommit)
{
    buf_append_str(&a->out, autocommit ? ",\"is_autocommit\":true" : ",\"is_autocommit\":false");
}
