/* api_value.c — writes one SQLite value as JSON, depending on storage class and reported type
 * (http-api.md §5.5, §5.6). An integer or text that is not a date is written as stored
 * (docs/use/api.md, "Values"). Called by api_encode.c in the lane that has the rows. No side
 * effects. */
#include "api_int.h"

#include <math.h>
#include <rq/util/text.h>

/* Exactly the types of §5.6.4; char(n), for example, is not one of them. */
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

FLATTEN void api_column_classify(struct api_column *c)
{
    c->kind = API_COLUMN_PLAIN;
    if (slice_equal_str(c->type, "boolean"))
        c->kind = API_COLUMN_BOOLEAN;
    else if (slice_equal_str(c->type, "date") || slice_equal_str(c->type, "datetime") ||
             slice_equal_str(c->type, "timestamp"))
        c->kind = API_COLUMN_DATE;
}

const char *api_value_type(const struct db_value *v)
{
    switch (v->type) {
    case DB_INTEGER:
        return "integer";
    case DB_REAL:
        return "real";
    case DB_TEXT:
    case DB_BLOB: /* §5.6.4, as in rqlite */
        return "text";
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
    if (c->kind == API_COLUMN_BOOLEAN)
        json_bool(w, v > 0);
    else if (c->kind != API_COLUMN_DATE || !value_datetime(w, v))
        json_i64(w, v);
}

/* Writes an infinity as a number that overflows, like the sqlite3 program. */
static void value_real(struct json_writer *w, double v)
{
    if (isinf(v))
        json_raw(w, slice_str(v > 0 ? "9e999" : "-9e999"));
    else
        json_real(w, v);
}

static void value_text(struct json_writer *w, const struct api_column *c, struct slice text)
{
    char datetime[API_TIME_TEXT_MAX];
    size_t len = c->kind == API_COLUMN_DATE ? api_time_from_text(text, datetime) : 0;
    json_string(w, len > 0 ? slice_of(datetime, len) : text);
}

static void value_blob(struct json_writer *w, const struct api_column *c, struct slice bytes,
                       uint32_t options)
{
    if (!(options & API_ENCODE_EXACT_BLOBS) && type_is_text_like(c->type)) {
        json_string(w, bytes);
        return;
    }
    if (!(options & API_ENCODE_BLOB_ARRAY)) {
        json_base64(w, bytes);
        return;
    }
    json_array_begin(w);
    for (size_t i = 0; i < bytes.len; i++)
        json_i64(w, bytes.data[i]);
    json_array_end(w);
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
        value_text(w, c, v->bytes);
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
