/* api_value.c — writes one SQLite value as JSON, depending on storage class and reported type
 * (reference/http-api.md, "Reported types" and "Values"). rqlite's conversions apply only to values
 * that they do not damage, and not at all with API_ENCODE_EXACT_VALUES. Called by api_encode.c in the
 * lane that has the rows. No side effects. */
#include "api_int.h"

#include <math.h>
#include <rq/util/text.h>
#include <rq/util/utf8.h>

/* Exactly the types of reference/http-api.md, "Values"; char(n), for example, is not one of them. */
static bool type_is_text_like(struct slice type)
{
    static const char *const prefixes[] = {"varchar",          "varying character", "nchar",
                                           "native character", "nvarchar",          "clob"};
    if (type.len == 0 || slice_equal_str(type, "text") || slice_equal_str(type, "json"))
        return true;
    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (text_take(&type, prefixes[i]))
            return true;
    return false;
}

FLATTEN void api_column_classify(struct api_column *c, uint32_t options)
{
    c->kind = API_COLUMN_PLAIN;
    if (options & API_ENCODE_EXACT_VALUES)
        return;
    if (slice_equal_str(c->type, "boolean"))
        c->kind = API_COLUMN_BOOLEAN;
    else if (slice_equal_str(c->type, "date") || slice_equal_str(c->type, "datetime") ||
             slice_equal_str(c->type, "timestamp"))
        c->kind = API_COLUMN_DATE;
}

const char *api_value_type(const struct db_value *v, uint32_t options)
{
    if (options & API_ENCODE_EXACT_VALUES) /* a client could not tell it from a declared type */
        return "";
    switch (v->type) {
    case DB_INTEGER:
        return "integer";
    case DB_REAL:
        return "real";
    case DB_TEXT:
        return "text";
    case DB_BLOB: /* reference/http-api.md, "Values": rqlite sends it as a string */
        return utf8_valid(v->bytes) ? "text" : "blob";
    case DB_NULL:
        break;
    }
    return "";
}

/* Interprets v as Unix seconds, or as milliseconds if it is too large for seconds. Returns false if
 * the result is outside of the years 0 to 9999, for example for microseconds. */
static bool value_datetime(struct json_writer *w, int64_t v)
{
    static const int64_t seconds_max = INT64_C(1000000000000);
    char text[API_TIME_TEXT_MAX];
    int64_t seconds = v, millis = 0;
    if (v > seconds_max || v < -seconds_max) {
        seconds = v / 1000;
        millis = v % 1000;
        if (millis < 0) {
            millis += 1000;
            seconds--;
        }
    }
    size_t len = api_time_text(seconds, (uint32_t)millis * 1000000, text);
    if (len > 0)
        json_string(w, slice_of(text, len));
    return len > 0;
}

static void value_integer(struct json_writer *w, const struct api_column *c, int64_t v)
{
    if (c->kind == API_COLUMN_BOOLEAN && (v == 0 || v == 1))
        json_bool(w, v == 1);
    else if (c->kind != API_COLUMN_DATE || !value_datetime(w, v))
        json_i64(w, v);
}

/* An infinity is a number that overflows, as in the sqlite3 program. Any other real has a point or an
 * exponent, because parsers read plain digits as an integer. */
static void value_real(struct json_writer *w, double v)
{
    char text[32 + sizeof(".0")];

    if (isinf(v)) {
        json_raw(w, slice_str(v > 0 ? "9e999" : "-9e999"));
        return;
    }
    size_t len = json_real_text(v, text);
    if (!memchr(text, '.', len) && !memchr(text, 'e', len)) {
        text[len++] = '.';
        text[len++] = '0';
    }
    json_raw(w, slice_of(text, len));
}

static void bytes_array(struct json_writer *w, struct slice bytes)
{
    json_array_begin(w);
    for (size_t i = 0; i < bytes.len; i++)
        json_i64(w, bytes.data[i]);
    json_array_end(w);
}

static void value_text(struct json_writer *w, const struct api_column *c, struct slice text,
                       uint32_t options)
{
    char datetime[API_TIME_TEXT_MAX];
    size_t len = c->kind == API_COLUMN_DATE ? api_time_from_text(text, datetime) : 0;

    if (len > 0) {
        json_string(w, slice_of(datetime, len));
    } else if (utf8_valid(text)) {
        json_string(w, text);
    } else if (options & API_ENCODE_EXACT_VALUES) { /* a plain array is a BLOB there */
        json_object_begin(w);
        json_key_str(w, "text");
        bytes_array(w, text);
        json_object_end(w);
    } else {
        bytes_array(w, text);
    }
}

/* In a text-like column, a client could not tell base64 from a text. So bytes that no string can hold
 * are an array there. */
static void value_blob(struct json_writer *w, const struct api_column *c, struct slice bytes,
                       uint32_t options)
{
    const bool is_text_like = !(options & (API_ENCODE_EXACT_BLOBS | API_ENCODE_EXACT_VALUES)) &&
                              type_is_text_like(c->type);

    if (is_text_like && utf8_valid(bytes))
        json_string(w, bytes);
    else if (is_text_like || (options & (API_ENCODE_BLOB_ARRAY | API_ENCODE_EXACT_VALUES)))
        bytes_array(w, bytes);
    else
        json_base64(w, bytes);
}

void api_value_write(struct json_writer *w, const struct api_column *c, const struct db_value *v,
                     uint32_t options)
{
    switch (v->type) {
    case DB_INTEGER:
        value_integer(w, c, v->integer);
        return;
    case DB_REAL:
        value_real(w, v->real);
        return;
    case DB_TEXT:
        value_text(w, c, v->bytes, options);
        return;
    case DB_BLOB:
        value_blob(w, c, v->bytes, options);
        return;
    case DB_NULL:
        break;
    }
    json_null(w);
}

static bool value_add(struct json_cursor *to, const struct api_column *c, const struct db_value *v)
{
    if (v->type == DB_INTEGER)
        return c->kind == API_COLUMN_PLAIN && json_cursor_i64(to, v->integer);
    if (v->type == DB_TEXT)
        return c->kind == API_COLUMN_PLAIN && json_cursor_string(to, v->bytes);
    return v->type == DB_NULL && json_cursor_null(to);
}

NOINLINE FLATTEN static void row_finish(struct json_writer *w, const struct api_column *columns,
                                        const struct db_value *values, uint32_t count,
                                        uint32_t options)
{
    for (uint32_t i = 0; i < count; i++)
        api_value_write(w, &columns[i], &values[i], options);
    json_array_end(w);
}

FLATTEN void api_row_write(struct json_writer *w, const struct api_column *columns,
                           const struct db_value *values, uint32_t count, uint32_t options)
{
    struct json_cursor cursor = json_cursor_begin(w);
    uint32_t i = 0;

    while (i < count && value_add(&cursor, &columns[i], &values[i]))
        i++;
    json_cursor_end(w, cursor, i == count);
    if (i < count)
        row_finish(w, columns + i, values + i, count - i, options);
}
