/* api_body.c — converts the statements of a request body to the payload of a command, without a
 * tree in between (reference/http-api.md, "Statement request bodies").
 *
 * The body is read as a stream of events and written at once by the command builder; nothing is
 * executed before the whole body was read. After an error in a statement the rest of the body is
 * still parsed, because a syntax error of JSON after it has priority ("invalid JSON body"). No side
 * effects. Called by the endpoints that take statements. */
#include "api_int.h"

#include <math.h>
#include <rq/sql/nul.h>
#include <rq/util/hex.h>
#include <stdio.h>

struct decode {
    struct json_reader reader;
    struct arena *arena;
    struct buf *payload;
    struct err_text *why;
    uint32_t params;        /* of the current statement */
    struct api_slots slots; /* of the current statement; names is NULL until an object was read */
    bool exact_values;      /* no string stands for a BLOB */
};

enum { NAMED_SLOTS_MIN = 16, NUMBER_SHOWN_MAX = 400 };

static int body_refuse(struct decode *d, const char *text)
{
    return err_set(d->why, ERR_INVALID, "%s", text);
}

static int body_not_json(struct decode *d)
{
    const struct json_reader *r = &d->reader;

    if (r->failed == ERR_NOMEM)
        return ERR_NOMEM;
    if (r->failed == ERR_INVALID)
        return body_refuse(d, "invalid JSON body: a string has invalid UTF-8 or an unpaired "
                              "surrogate; send text in UTF-8, and bytes as a BLOB");
    return body_refuse(d, "invalid JSON body");
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Accepts x'…' with an even number of hex digits, and ignores spaces around it. Returns the digits,
 * or false. */
static bool hex_literal(struct slice text, struct slice *digits)
{
    text = slice_trim(text);
    if (text.len < 3 || text.len % 2 == 0 || (text.data[0] | 0x20) != 'x' || text.data[1] != '\'' ||
        text.data[text.len - 1] != '\'')
        return false;
    *digits = slice_of(text.data + 2, text.len - 3);
    for (size_t i = 0; i < digits->len; i++)
        if (hex_value(digits->data[i]) < 0)
            return false;
    return true;
}

static int value_string(struct decode *d, struct slice text, struct wire_param *p)
{
    struct slice digits;
    p->type = WIRE_TEXT;
    p->bytes = text;
    if (d->exact_values || text.len < 3 || !hex_literal(text, &digits))
        return 0;
    uint8_t *bytes = arena_alloc(d->arena, digits.len / 2 + 1);
    if (!bytes)
        return ERR_NOMEM;
    for (size_t i = 0; i < digits.len / 2; i++)
        bytes[i] =
            (uint8_t)((hex_value(digits.data[2 * i]) << 4) | hex_value(digits.data[2 * i + 1]));
    p->type = WIRE_BLOB;
    p->bytes = slice_of(bytes, digits.len / 2);
    return 0;
}

/* Returns true if an integer beyond 64 bits is a double: either its exact value, or its shortest
 * form, in which JavaScript and Go write large reals. */
static bool integer_is_real(struct slice digits, double real)
{
    char text[NUMBER_SHOWN_MAX];

    if (slice_equal(digits, slice_of(text, json_real_text(real, text))))
        return true;
    (void)snprintf(text, sizeof(text), "%.0f", real);
    return slice_equal_str(digits, text);
}

/* Returns true if a number that is no 64-bit integer keeps its value as a double, apart from the
 * rounding that every decimal fraction needs. */
static bool number_is_real(struct slice text, double real)
{
    bool is_integer = true, is_zero = true;

    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = slice_byte_lower(text.data[i]);
        is_integer &= c != '.' && c != 'e';
        if (c == 'e')
            break;
        is_zero &= c < '1' || c > '9';
    }
    if (!isfinite(real) || (fpclassify(real) == FP_ZERO && !is_zero))
        return false;
    return !is_integer || integer_is_real(text, real);
}

static int value_number(struct decode *d, struct wire_param *p)
{
    const struct json_reader *r = &d->reader;
    if (r->number_kind != JSON_INT64 && !number_is_real(r->text, r->real)) {
        int len = r->text.len > NUMBER_SHOWN_MAX ? NUMBER_SHOWN_MAX : (int)r->text.len;
        return err_set(d->why, ERR_INVALID, "invalid number %.*s%s", len,
                       (const char *)r->text.data,
                       r->number_kind == JSON_OVERFLOW
                           ? ""
                           : ": neither an INTEGER nor a REAL can hold it; send it as a string");
    }
    p->type = r->number_kind == JSON_INT64 ? WIRE_INTEGER : WIRE_REAL;
    p->integer = r->integer;
    p->real = r->real;
    return 0;
}

/* Returns the error for a value that is not allowed at its place, with Go's name of the type. */
static int type_refuse(struct decode *d, enum json_event event)
{
    static const char *const types[JSON_ERROR + 1] = {
        [JSON_STRING] = "string",
        [JSON_TRUE] = "bool",
        [JSON_FALSE] = "bool",
        [JSON_NULL] = "<nil>",
        [JSON_ARRAY_BEGIN] = "[]interface {}",
        [JSON_OBJECT_BEGIN] = "map[string]interface {}",
    };

    if (types[event])
        return err_set(d->why, ERR_INVALID, "unsupported type %s", types[event]);
    return body_not_json(d);
}

/* Reads integers 0..255 up to "]". The "[" was read. */
static int value_bytes(struct decode *d, struct wire_param *p)
{
    struct buf bytes;
    buf_init(&bytes, LIMIT_HTTP_BODY_BYTES);
    enum json_event event;
    int rc = 0;
    while ((event = json_next(&d->reader)) != JSON_ARRAY_END) {
        if (event != JSON_NUMBER) {
            rc = type_refuse(d, event);
            goto out;
        }
        const struct json_reader *r = &d->reader;
        if (r->number_kind != JSON_INT64 || r->integer < 0 || r->integer > 255) {
            int len = r->text.len > NUMBER_SHOWN_MAX ? NUMBER_SHOWN_MAX : (int)r->text.len;
            rc = err_set(d->why, ERR_INVALID, "unsupported type %.*s", len,
                         (const char *)r->text.data);
            goto out;
        }
        buf_append_byte(&bytes, (uint8_t)r->integer);
    }
    p->type = WIRE_BLOB;
    char *copy = bytes.failed ? NULL : arena_dup(d->arena, buf_slice(&bytes).data, buf_len(&bytes));
    if (!copy)
        rc = ERR_NOMEM;
    else
        p->bytes = slice_of(copy, buf_len(&bytes));
out:
    buf_fini(&bytes);
    return rc;
}

/* Reads a value whose first event was read. Objects are not values. */
static int value_read(struct decode *d, enum json_event event, struct wire_param *p)
{
    switch (event) {
    case JSON_STRING:
        return value_string(d, d->reader.text, p);
    case JSON_NUMBER:
        return value_number(d, p);
    case JSON_TRUE:
    case JSON_FALSE:
        p->type = WIRE_INTEGER;
        p->integer = event == JSON_TRUE;
        return 0;
    case JSON_NULL:
        p->type = WIRE_NULL;
        return 0;
    case JSON_ARRAY_BEGIN:
        return value_bytes(d, p);
    case JSON_OBJECT_BEGIN:
    case JSON_OBJECT_END:
    case JSON_ARRAY_END:
    case JSON_KEY:
    case JSON_END:
    case JSON_ERROR:
        break;
    }
    return type_refuse(d, event);
}

/* ---- named parameters ------------------------------------------------------------------------ */

/* Records the name of a parameter, or that it has none, for api_slots_check. */
static int param_note(struct decode *d, struct slice name)
{
    struct api_slots *s = &d->slots;
    uint32_t at = d->params - 1 - s->first_named;
    if (at == s->cap) {
        uint32_t cap = s->cap ? s->cap * 2 : NAMED_SLOTS_MIN;
        struct slice *names = arena_alloc(d->arena, cap * sizeof(*names));
        if (!names)
            return ERR_NOMEM;
        if (at > 0)
            memcpy(names, s->names, at * sizeof(*names));
        s->names = names;
        s->cap = cap;
    }
    s->names[at] = name;
    s->count = d->params;
    return 0;
}

static int param_emit(struct decode *d, const struct wire_param *p)
{
    if (++d->params > LIMIT_PARAMS_PER_STATEMENT)
        return body_refuse(d, "too many parameters");
    wire_cmd_param(d->payload, p);
    if (!d->slots.names && p->name.len == 0)
        return 0;
    if (!d->slots.names)
        d->slots.first_named = d->params - 1;
    return param_note(d, p->name);
}

/* Reads names and values up to "}". The "{" was read. A repeated name is an error of its statement. */
static int named_read(struct decode *d)
{
    enum json_event event;
    while ((event = json_next(&d->reader)) == JSON_KEY) {
        struct wire_param p = {.name = d->reader.text};
        if (p.name.len > UINT8_MAX)
            return body_refuse(d, "the name of a parameter can have at most 255 bytes");
        int rc = value_read(d, json_next(&d->reader), &p);
        if (rc == 0)
            rc = param_emit(d, &p);
        if (rc != 0)
            return rc;
    }
    return event == JSON_OBJECT_END ? 0 : body_not_json(d);
}

/* ---- statements ------------------------------------------------------------------------------ */

/* Begins a statement with the string that was read. */
static int statement_text(struct decode *d)
{
    if (sql_has_nul(d->reader.text))
        return body_refuse(d, SQL_NUL_TEXT);
    wire_cmd_statement(d->payload, d->reader.text);
    return 0;
}

/* Reads SQL text and parameters up to "]". The "[" was read. */
static int statement_array(struct decode *d)
{
    enum json_event event = json_next(&d->reader);
    if (event == JSON_ERROR)
        return body_not_json(d);
    if (event != JSON_STRING)
        return body_refuse(d, "invalid request");
    const struct slice sql = d->reader.text;
    if (statement_text(d))
        return ERR_INVALID;
    d->params = 0;
    memset(&d->slots, 0, sizeof(d->slots));
    while ((event = json_next(&d->reader)) != JSON_ARRAY_END) {
        struct wire_param p = {0};
        int rc = 0;
        if (event == JSON_OBJECT_BEGIN)
            rc = named_read(d);
        else if ((rc = value_read(d, event, &p)) == 0)
            rc = param_emit(d, &p);
        if (rc != 0)
            return rc;
    }
    return d->slots.names ? api_slots_check(&d->slots, sql, d->arena, d->why) : 0;
}

static int statements_read(struct decode *d, uint32_t *count)
{
    enum json_event event = json_next(&d->reader);
    if (event == JSON_ERROR)
        return body_not_json(d);
    if (event != JSON_ARRAY_BEGIN)
        return body_refuse(d, "invalid request");
    while ((event = json_next(&d->reader)) != JSON_ARRAY_END) {
        int rc = 0;
        if (event == JSON_STRING)
            rc = statement_text(d);
        else if (event == JSON_ARRAY_BEGIN)
            rc = statement_array(d);
        else
            rc = event == JSON_ERROR ? body_not_json(d) : body_refuse(d, "invalid request");
        if (rc == 0 && ++*count > LIMIT_STATEMENTS)
            rc = body_refuse(d, "too many statements");
        if (rc != 0)
            return rc;
    }
    return *count == 0 ? body_refuse(d, "no statements") : 0;
}

static int body_read(struct decode *d, struct slice body, uint32_t *count)
{
    enum json_event event;

    json_reader_init(&d->reader, body, LIMIT_JSON_DEPTH, d->arena);
    *count = 0;
    const int rc = statements_read(d, count);
    if (rc == 0 && json_next(&d->reader) != JSON_END)
        return body_refuse(d, "invalid JSON body: text follows the array; send all statements in "
                              "one array");
    if (rc != ERR_INVALID)
        return rc != 0 ? rc : wire_cmd_finish(d->payload);
    while ((event = json_next(&d->reader)) != JSON_END && event != JSON_ERROR)
        continue;
    return event == JSON_ERROR ? body_not_json(d) : rc;
}

static struct decode decode_of(const struct api_request *r, struct err_text *why)
{
    return (struct decode){.arena = &r->conn->arena,
                           .payload = &r->conn->payload,
                           .why = why,
                           .exact_values = api_params_has(&r->params, API_FLAG_EXACT_VALUES)};
}

int api_body_statements(const struct api_request *r, uint32_t *count, struct err_text *why)
{
    struct decode d = decode_of(r, why);

    return body_read(&d, r->message->body, count);
}

/* ---- conditions ------------------------------------------------------------------------------ */

/* Adds the name of the parameter to the error text. */
static int condition_refuse(struct decode *d, const char *param, int rc)
{
    if (rc != ERR_INVALID)
        return rc;
    const struct err_text inner = *d->why;
    return err_set(d->why, rc, "%s: %.400s", param, inner.text);
}

/* Refuses text after the value of a parameter. */
static int condition_end(struct decode *d, int rc)
{
    return rc == 0 && json_next(&d->reader) != JSON_END ? body_refuse(d, "invalid JSON") : rc;
}

static int condition_query(struct decode *d)
{
    enum json_event event = json_next(&d->reader);
    int rc = 0;
    if (event == JSON_STRING)
        rc = statement_text(d);
    else if (event == JSON_ARRAY_BEGIN)
        rc = statement_array(d);
    else
        rc = body_refuse(d, "not a statement");
    return condition_end(d, rc);
}

static int condition_row(struct decode *d)
{
    enum json_event event;
    wire_cmd_statement(d->payload, slice_of(NULL, 0));
    d->params = 0;
    memset(&d->slots, 0, sizeof(d->slots));
    while ((event = json_next(&d->reader)) != JSON_ARRAY_END) {
        struct wire_param p = {0};
        int rc = value_read(d, event, &p);
        if (rc == 0)
            rc = param_emit(d, &p);
        if (rc != 0)
            return rc;
    }
    return 0;
}

static int condition_rows(struct decode *d)
{
    enum json_event event;
    uint32_t count = 0;
    if (json_next(&d->reader) != JSON_ARRAY_BEGIN)
        return body_refuse(d, "not an array of rows");
    while ((event = json_next(&d->reader)) != JSON_ARRAY_END) {
        int rc = 0;
        if (event != JSON_ARRAY_BEGIN || ++count >= LIMIT_STATEMENTS)
            rc = body_refuse(d, "not an array of rows");
        if (rc == 0)
            rc = condition_row(d);
        if (rc != 0)
            return rc;
    }
    return condition_end(d, 0);
}

int api_body_condition(const struct api_request *r, struct err_text *why)
{
    const struct api_params *p = &r->params;
    struct decode d = decode_of(r, why);
    wire_cmd_if_begin(d.payload, p->has_is);
    json_reader_init(&d.reader, p->if_query, LIMIT_JSON_DEPTH, d.arena);
    int rc = condition_refuse(&d, "if", condition_query(&d));
    if (rc == 0 && p->has_is) {
        json_reader_init(&d.reader, p->is_rows, LIMIT_JSON_DEPTH, d.arena);
        rc = condition_refuse(&d, "is", condition_rows(&d));
    }
    if (rc == 0)
        wire_cmd_if_end(d.payload);
    return rc;
}

int api_body_decode(struct slice body, enum wire_cmd_kind kind, uint16_t flags,
                    struct arena *scratch, struct buf *payload, uint32_t *count,
                    struct err_text *why)
{
    struct decode d = {.arena = scratch, .payload = payload, .why = why};

    wire_cmd_begin(payload, kind, flags, slice_of(NULL, 0));
    return body_read(&d, body, count);
}

int api_body_plain(struct slice sql, enum wire_cmd_kind kind, uint16_t flags, struct buf *payload)
{
    wire_cmd_begin(payload, kind, flags, slice_of(NULL, 0));
    wire_cmd_statement(payload, sql);
    return wire_cmd_finish(payload);
}
