/* api_hrana_answer.c — writes the response to a libSQL client. If a result ends in an error, its
 * output is removed. The lines of a cursor stay, as the protocol requires. */
#include "api_hrana.h"

#include <rq/json/fields.h>
#include <rq/sql/message.h>

enum { CODE_ERROR = 1, CODE_CONSTRAINT = 19, CODE_RANGE = 25 }; /* sqlite.org/rescode.html */
enum { MESSAGE_BYTES_MAX = 64 * 1024 }; /* an error of SQLite can quote a whole request */

static const char *code_name(uint32_t sqlite_rc)
{
    static const char *const names[] = {
        "SQLITE_OK",       "SQLITE_UNKNOWN",   "SQLITE_INTERNAL", "SQLITE_PERM",
        "SQLITE_ABORT",    "SQLITE_BUSY",      "SQLITE_LOCKED",   "SQLITE_NOMEM",
        "SQLITE_READONLY", "SQLITE_INTERRUPT", "SQLITE_IOERR",    "SQLITE_CORRUPT",
        "SQLITE_NOTFOUND", "SQLITE_FULL",      "SQLITE_CANTOPEN", "SQLITE_PROTOCOL",
        "SQLITE_EMPTY",    "SQLITE_SCHEMA",    "SQLITE_TOOBIG",   "SQLITE_CONSTRAINT",
        "SQLITE_MISMATCH", "SQLITE_MISUSE",    "SQLITE_NOLFS",    "SQLITE_AUTH",
        "SQLITE_FORMAT",   "SQLITE_RANGE",     "SQLITE_NOTADB",
    };
    uint32_t primary = sqlite_rc & 0xFF;

    if (primary > 0 && primary < sizeof(names) / sizeof(names[0]))
        return names[primary];
    return "SQLITE_UNKNOWN";
}

static const char *constraint_name(uint32_t sqlite_rc)
{
    static const char *const names[] = {
        [1] = "SQLITE_CONSTRAINT_CHECK",   [3] = "SQLITE_CONSTRAINT_FOREIGNKEY",
        [5] = "SQLITE_CONSTRAINT_NOTNULL", [6] = "SQLITE_CONSTRAINT_PRIMARYKEY",
        [7] = "SQLITE_CONSTRAINT_TRIGGER", [8] = "SQLITE_CONSTRAINT_UNIQUE",
        [10] = "SQLITE_CONSTRAINT_ROWID",  [12] = "SQLITE_CONSTRAINT_DATATYPE",
    };

    const uint32_t primary = sqlite_rc & 0xFF, detail = sqlite_rc >> 8;

    if (primary != CODE_CONSTRAINT || detail >= sizeof(names) / sizeof(names[0]))
        return NULL;
    return names[detail];
}

/* libSQL has a code for syntax errors. SQLite has none, so only its text can tell. */
static bool is_syntax_error(struct slice text)
{
    const enum sql_message message = sql_message_of(text);

    return message == SQL_MESSAGE_SYNTAX || message == SQL_MESSAGE_BAD_TOKEN ||
           message == SQL_MESSAGE_INCOMPLETE;
}

struct api_hrana_error api_hrana_error_of_sqlite(uint32_t code, struct slice text)
{
    const uint32_t rc = code & 0xFFFF, position = code >> 16;

    if (rc == API_HRANA_NOT_ENCODED)
        return (struct api_hrana_error){.code = "RESPONSE_TOO_LARGE", .text = text};
    if (rc == CODE_RANGE) /* only from db_bind.c */
        return (struct api_hrana_error){.code = "ARGS_INVALID", .text = text};
    if (rc == CODE_ERROR && is_syntax_error(text))
        return (struct api_hrana_error){
            .code = "SQL_PARSE_ERROR", .text = text, .prefix = "SQL string could not be parsed: "};
    if (position > 0)
        return (struct api_hrana_error){.code = "SQL_INPUT_ERROR",
                                        .text = text,
                                        .prefix = "SQL input error: ",
                                        .position = position};
    return (struct api_hrana_error){.code = code_name(rc),
                                    .text = text,
                                    .prefix = rc ? "SQLite error: " : NULL,
                                    .extended = constraint_name(rc)};
}

struct api_hrana_error api_hrana_error_of_credentials(const struct api_request *r)
{
    const enum auth_jwt_fault fault = r->auth_queue_request.fault;

    if (!r->basic)
        return api_hrana_error_of("AUTH_HEADER_NOT_FOUND",
                                  "Expected authorization header but none given");
    if (api_auth_user(r).len == 0)
        return api_hrana_error_of("AUTH_JWT_INVALID",
                                  "The token is malformed, or longer than 8192 characters");
    return api_hrana_error_of(fault == AUTH_JWT_EXPIRED ? "AUTH_JWT_EXPIRED" : "AUTH_JWT_INVALID",
                              auth_jwt_fault_text(fault));
}

void api_hrana_error_write(struct buf *out, const struct api_hrana_error *e, bool whole)
{
    struct json_writer w;
    struct buf text;

    buf_init(&text, LIMIT_HTTP_BODY_BYTES);
    buf_append_str(&text, e->prefix ? e->prefix : "");
    buf_append(&text, e->text.data,
               e->text.len < MESSAGE_BYTES_MAX ? e->text.len : MESSAGE_BYTES_MAX);
    if (e->position > 0)
        buf_printf(&text, " (at offset %u)", e->position - 1);
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_slice(&w, "message", buf_slice(&text));
    json_put_text(&w, "code", e->code);
    if (e->extended)
        json_put_text(&w, "extended_code", e->extended);
    if (whole) {
        json_put_slice(&w, "error", buf_slice(&text));
    }
    json_object_end(&w);
    if (text.failed)
        out->failed = text.failed;
    buf_fini(&text);
}

void api_hrana_answer_init(struct api_hrana_answer *a, enum hrana_form form, size_t max_bytes)
{
    *a = (struct api_hrana_answer){.form = form, .status = 200};
    buf_init(&a->out, max_bytes);
    buf_init(&a->errors, max_bytes);
}

void api_hrana_answer_fini(struct api_hrana_answer *a)
{
    buf_fini(&a->out);
    buf_fini(&a->errors);
}

/* ---- requests -------------------------------------------------------------------------------- */

static bool is_cursor(const struct api_hrana_answer *a)
{
    return a->form == HRANA_FORM_CURSOR;
}

static bool is_v1(const struct api_hrana_answer *a)
{
    return a->form == HRANA_FORM_V1_EXECUTE || a->form == HRANA_FORM_V1_BATCH;
}

static bool is_plain(const struct api_hrana_answer *a)
{
    return a->form == HRANA_FORM_STATEMENTS;
}

/* Begins the object around a response or an error. type: "ok" or "error". */
static void envelope_begin(struct api_hrana_answer *a, const char *type)
{
    if (a->form == HRANA_FORM_SOCKET) {
        buf_printf(&a->out, "{\"type\":\"response_%s\",\"request_id\":%d,", type,
                   (int)a->request_id);
        return;
    }
    buf_append_str(&a->out, a->count > 0 ? ",{\"type\":\"" : "{\"type\":\"");
    buf_append_str(&a->out, type);
    buf_append_str(&a->out, "\",");
}

static bool has_result(enum hrana_kind kind)
{
    return kind == HRANA_EXECUTE || kind == HRANA_BATCH || kind == HRANA_DESCRIBE;
}

static void result_begin(struct api_hrana_answer *a)
{
    a->previous_at = a->begun_at;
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
    if (is_plain(a)) {
        buf_append_byte(&a->out, '[');
    } else if (is_v1(a)) {
        buf_append_str(&a->out, "{\"result\":");
    } else if (!is_cursor(a)) {
        envelope_begin(a, "ok");
        buf_append_str(&a->out, "\"response\":{\"type\":\"");
        buf_append_str(&a->out, hrana_kind_name(kind));
        buf_append_str(&a->out, has_result(kind) ? "\",\"result\":" : "\"");
    }
    if (!is_cursor(a) && !is_plain(a) && kind == HRANA_BATCH)
        buf_append_str(&a->out, "{\"step_results\":[");
    result_begin(a);
}

void api_hrana_end(struct api_hrana_answer *a)
{
    if (is_plain(a)) {
        if (a->step > 0 && !a->out.failed) /* the ROLLBACK is not the client's */
            buf_truncate(&a->out, a->previous_at);
        buf_append_byte(&a->out, ']');
    } else if (!is_cursor(a)) {
        if (a->kind == HRANA_BATCH) {
            buf_append_str(&a->out, "],\"step_errors\":[");
            buf_append_slice(&a->out, buf_slice(&a->errors));
            buf_append_str(&a->out, "]}");
        }
        buf_append_str(&a->out, is_v1(a) ? "}" : "}}");
    }
    a->count++;
}

void api_hrana_fail(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (!is_cursor(a) && !a->out.failed)
        buf_truncate(&a->out, a->request_at);
    a->failed = true;
    if (is_v1(a) || is_plain(a)) {
        bool of_client = strncmp(e->code, "SQL_", 4) == 0 || strcmp(e->code, "ARGS_INVALID") == 0 ||
                         strcmp(e->code, "BLOCKED") == 0;
        a->status = of_client ? 400 : 500;
        api_hrana_error_write(&a->out, e, is_plain(a));
    } else {
        envelope_begin(a, "error");
        buf_append_str(&a->out, "\"error\":");
        api_hrana_error_write(&a->out, e, false);
        buf_append_str(&a->out, is_cursor(a) ? "}\n" : "}");
    }
    a->count++;
}

/* ---- results --------------------------------------------------------------------------------- */

/* Separates the elements of a batch's arrays. */
static void element_begin(struct api_hrana_answer *a)
{
    if (a->kind == HRANA_BATCH && !is_cursor(a) && a->step > 0)
        buf_append_byte(&a->out, ',');
}

static void step_over(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (a->kind != HRANA_BATCH)
        return;
    if (!is_cursor(a)) {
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
    if (is_cursor(a))
        buf_printf(&a->out, "{\"type\":\"step_begin\",\"step\":%u,\"cols\":", a->step);
    else
        buf_append_str(&a->out, is_plain(a) ? "{\"results\":{\"columns\":" : "{\"cols\":");
    if (is_plain(a))
        api_hrana_plain_columns(&a->out, json);
    else
        buf_append_slice(&a->out, json);
    buf_append_str(&a->out, is_cursor(a) ? "}\n" : ",\"rows\":[");
    a->columns = true;
}

void api_hrana_row(struct api_hrana_answer *a, struct slice json)
{
    if (!has_result(a->kind) || !a->want_rows)
        return;
    if (is_cursor(a))
        buf_append_str(&a->out, "{\"type\":\"row\",\"row\":");
    else if (a->rows)
        buf_append_byte(&a->out, ',');
    if (is_plain(a))
        api_hrana_plain_row(&a->out, json);
    else
        buf_append_slice(&a->out, json);
    if (is_cursor(a))
        buf_append_str(&a->out, "}\n");
    a->rows = true;
}

void api_hrana_done(struct api_hrana_answer *a, int64_t changes, const int64_t *last_insert_rowid)
{
    if (!has_result(a->kind))
        return;
    if (!a->columns)
        api_hrana_columns(a, slice_str("[]"));
    if (is_plain(a)) {
        buf_printf(&a->out, "],\"rows_written\":%lld}}", (long long)changes);
        step_over(a, NULL);
        return;
    }
    buf_append_str(&a->out, is_cursor(a) ? "{\"type\":\"step_end\"" : "]");
    buf_printf(&a->out, ",\"affected_row_count\":%lld,\"last_insert_rowid\":", (long long)changes);
    if (last_insert_rowid)
        buf_printf(&a->out, "\"%lld\"}", (long long)*last_insert_rowid);
    else
        buf_append_str(&a->out, "null}");
    if (is_cursor(a))
        buf_append_byte(&a->out, '\n');
    step_over(a, NULL);
}

void api_hrana_error(struct api_hrana_answer *a, const struct api_hrana_error *e)
{
    if (is_cursor(a)) {
        buf_printf(&a->out, "{\"type\":\"step_error\",\"step\":%u,\"error\":", a->step);
        api_hrana_error_write(&a->out, e, false);
        buf_append_str(&a->out, "}\n");
    } else if (!a->out.failed) {
        buf_truncate(&a->out, a->begun_at);
        element_begin(a);
        if (is_plain(a))
            api_hrana_error_write(&a->out, e, true);
        else
            buf_append_str(&a->out, "null");
    }
    step_over(a, e);
}

void api_hrana_skip(struct api_hrana_answer *a)
{
    if (!is_cursor(a)) {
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
