/* api_hrana_plain.c — converts the columns and typed values of records (api_hrana_record.h) to the plain
 * JSON of POST /. The records are the same for all endpoints, because a leader of any version may
 * write them. Called by api_hrana_answer.c. */
#include "api_hrana.h"

#include <rq/json/fields.h>
#include <rq/json/value.h>
#include <rq/util/text.h>

static void array_convert(struct buf *out, struct slice json,
                          void (*item_write)(struct json_writer *w, const struct json_value *item))
{
    [[gnu::cleanup(arena_fini)]] struct arena arena;
    struct json_value *array;
    struct json_writer w;

    arena_init(&arena, SIZE_MAX / 2); /* the size of a record is limited */
    const int rc = json_value_read(json, 0, &arena, &array);
    if (rc) {
        out->failed = rc;
        return;
    }
    json_writer_init(&w, out, false, 0);
    json_array_begin(&w);
    for (const struct json_value *item = json_first(array); item; item = item->next)
        item_write(&w, item);
    json_array_end(&w);
}

static void name_write(struct json_writer *w, const struct json_value *column)
{
    json_string(w, json_member_text(column, "name"));
}

static void value_write(struct json_writer *w, const struct json_value *typed)
{
    const struct slice type = json_member_text(typed, "type");
    const struct slice value = json_member_text(typed, "value");

    if (slice_equal_str(type, "integer")) {
        json_raw(w, value);
    } else if (slice_equal_str(type, "float")) {
        json_raw(w, value);
        if (!text_contains(value, ".") && !text_contains(value, "e"))
            buf_append_str(w->out, ".0"); /* nothing else tells it from an integer */
    } else if (slice_equal_str(type, "text")) {
        json_string(w, value);
    } else if (slice_equal_str(type, "blob")) {
        json_object_begin(w);
        json_put_slice(w, "base64", json_member_text(typed, "base64"));
        json_object_end(w);
    } else {
        json_null(w);
    }
}

void api_hrana_plain_columns(struct buf *out, struct slice json)
{
    array_convert(out, json, name_write);
}

void api_hrana_plain_row(struct buf *out, struct slice json)
{
    array_convert(out, json, value_write);
}
