/* import_json_rows.c — the rows of a JSON file: an array of objects, or one object after the other. */
#include "import_int.h"

#include <rq/limits.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>

#define BLOB_START "{\"$blob\":\""
#define TEXT_START "{\"$text\":\"" /* a text that is not valid UTF-8 */

static int begin(struct import *m, struct err_text *why)
{
    struct column *c;

    if (m->options.dates || m->options.decimal)
        return err_set(why, ERR_INVALID,
                       "--dates and --decimal apply only to CSV and TSV: omit them");
    m->json.place = JSON_ROWS_START;
    for (struct slice rest = m->options.columns; rest.len > 0 && !m->facts.is_checked;) {
        const int rc = import_column_use(m, slice_trim(text_cut(&rest, ',')), &c, why);
        if (rc)
            return rc;
        c->is_used = true;
    }
    return 0;
}

/* ---- finding the objects --------------------------------------------------------------------- */

/* Returns the length of the object at the start of the text, or 0 if it does not end there. The
 * reader of JSON checks its syntax later. */
static size_t object_len(struct slice text)
{
    size_t depth = 0;
    bool in_string = false;

    for (size_t at = 0; at < text.len; at++) {
        const uint8_t c = text.data[at];
        if (in_string && c == '\n')
            return at; /* a stray quote must not take the following rows */
        if (in_string && c == '\\')
            at++;
        else if (c == '"')
            in_string = !in_string;
        else if (!in_string && c == '{')
            depth++;
        else if (!in_string && c == '}' && --depth == 0)
            return at + 1;
    }
    return 0;
}

static int object_take(struct import *m, struct err_text *why)
{
    const struct import_text *t = &m->pass.text;

    for (;;) {
        const struct slice window = buf_slice(&t->window);
        const size_t found = object_len(window), len = found ? found : window.len;
        if (found || t->has_ended)
            return import_record_take(m, len, lines_count(slice_of(window.data, len)), why);
        const int rc = import_window_grow(m, ": each row must be an object of its own", why);
        if (rc)
            return rc;
    }
}

/* Returns the place after this character, which is outside of the objects; -1 if it is misplaced. */
static int place_after(enum import_json_place place, uint8_t c)
{
    switch (place) {
    case JSON_ROWS_START:
        if (c == '[')
            return JSON_ROWS_FIRST;
        [[fallthrough]];
    case JSON_ROWS_LOOSE:
        return c == '{' ? JSON_ROWS_LOOSE : -1;
    case JSON_ROWS_FIRST:
        if (c == ']')
            return JSON_ROWS_END;
        [[fallthrough]];
    case JSON_ROWS_AFTER_COMMA:
        return c == '{' ? JSON_ROWS_AFTER_ROW : -1;
    case JSON_ROWS_AFTER_ROW:
        if (c == ',')
            return JSON_ROWS_AFTER_COMMA;
        return c == ']' ? JSON_ROWS_END : -1;
    case JSON_ROWS_END:
        break;
    }
    return -1;
}

static int end_check(struct import *m, struct err_text *why)
{
    const enum import_json_place place = m->json.place;

    if (place == JSON_ROWS_START || place == JSON_ROWS_LOOSE || place == JSON_ROWS_END)
        return ERR_EOF;
    m->pass.line = m->pass.next_line;
    return import_fail(m, why, "the file ends within its array, so it is incomplete");
}

static int next(struct import *m, bool *is_row, struct err_text *why)
{
    const struct import_text *t = &m->pass.text;
    struct slice window = buf_slice(&t->window);
    char shown[SHOWN_BYTES];

    *is_row = false;
    if (window.len < 2 && !t->has_ended) /* a line can end with two bytes */
        return import_window_fill(m, 2, why);
    if (window.len == 0)
        return end_check(m, why);
    const uint8_t c = window.data[0];
    if (slice_byte_is_space(c))
        return import_record_take(m, slice_begins_with(window, "\r\n") ? 2 : 1,
                                  c == '\r' || c == '\n', why);
    const int place = place_after(m->json.place, c);
    if (place < 0) {
        m->pass.line = m->pass.next_line;
        return import_fail(m, why,
                           "\"%s\" does not fit here: the file must be one array of objects, or "
                           "have an object in each line. Use --csv if it is not JSON",
                           import_shown(slice_trim(lines_take(&window)), shown));
    }
    m->json.place = (enum import_json_place)place;
    *is_row = c == '{';
    return *is_row ? object_take(m, why) : import_record_take(m, 1, 0, why);
}

/* ---- the members of an object ---------------------------------------------------------------- */

static int syntax_fail(struct import *m, const struct json_reader *r, struct err_text *why)
{
    if (r->failed == ERR_NOMEM)
        return ERR_NOMEM;
    m->pass.line += lines_count(slice_of(r->input.data, r->at < r->input.len ? r->at : 0));
    return import_fail(m, why, "this is no valid JSON object%s",
                       r->failed == ERR_INVALID ? ": an escape is only half of a character" : "");
}

/* Removes the indentation, so that it does not become part of the value. */
static bool spaces_remove(struct arena *arena, struct slice *json)
{
    uint8_t *out = arena_alloc(arena, json->len);
    bool in_string = false, is_escaped = false;
    size_t len = 0;

    for (size_t i = 0; out && i < json->len; i++) {
        const uint8_t c = json->data[i];
        if (in_string || !slice_byte_is_space(c))
            out[len++] = c;
        in_string ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
    }
    *json = slice_of(out, len);
    return out != NULL;
}

/* An array or an object is stored as its text, unless it has bytes in base64. */
static int nested_value(struct import *m, struct slice json, struct wire_param *out)
{
    if (!spaces_remove(&m->json.arena, &json))
        return ERR_NOMEM;
    *out = (struct wire_param){.type = WIRE_TEXT, .bytes = json};
    m->json.wraps_rows |= slice_begins_with(json, "[{") || slice_begins_with(json, "[[");
    const bool is_blob = text_take(&json, BLOB_START);
    if (!is_blob && !text_take(&json, TEXT_START))
        return 0;
    const struct slice base64 = text_cut(&json, '"');
    m->json.has_scalar = true;
    uint8_t *bytes = arena_alloc(&m->json.arena, base64.len + 1);
    size_t len;
    if (!bytes)
        return ERR_NOMEM;
    if (slice_equal_str(json, "}") && base64_decode(base64, bytes, base64.len, &len))
        *out = (struct wire_param){.type = is_blob ? WIRE_BLOB : WIRE_TEXT,
                                   .bytes = slice_of(bytes, len)};
    return 0;
}

static int number_take(const struct import *m, const struct column *c, struct slice text,
                       struct wire_param *out, struct err_text *why)
{
    uint8_t room[NUMBER_TEXT_MAX];
    const struct number n = number_parse(text, 0, room);
    const bool is_typed = column_kind_is_strict(c->kind);

    if ((is_typed || c->kind == COLUMN_OTHER) && n.form == NUMBER_LONG_INTEGER &&
        !number_is_exact(&n) && !m->options.keeps_text)
        return import_value_fail(m, c, text, VALUE_TOO_MANY_DIGITS, why);
    if (is_typed || (c->kind != COLUMN_TEXT && number_is_exact(&n)))
        *out = number_value(&n);
    else
        *out = (struct wire_param){.type = WIRE_TEXT, .bytes = text};
    return 0;
}

/* Reads the value after a key. c: NULL if it is skipped. */
static int value_read(struct import *m, struct json_reader *r, const struct column *c,
                      struct wire_param *out, struct err_text *why)
{
    const enum json_event event = json_next(r);
    const size_t start = r->at - 1; /* of an array or an object */

    *out = (struct wire_param){.type = WIRE_NULL};
    if (event == JSON_ERROR || json_skip(r) == JSON_ERROR)
        return syntax_fail(m, r, why);
    m->json.has_scalar |= event != JSON_OBJECT_BEGIN && event != JSON_ARRAY_BEGIN;
    if (!c || event == JSON_NULL)
        return 0;
    if (event == JSON_NUMBER)
        return number_take(m, c, r->text, out, why);
    if (event == JSON_STRING) {
        const enum value_fault fault = value_of_text(&m->options, c->kind, r->text, out);
        return fault ? import_value_fail(m, c, r->text, fault, why) : 0;
    }
    if (event == JSON_TRUE || event == JSON_FALSE)
        *out = (struct wire_param){.type = WIRE_INTEGER, .integer = event == JSON_TRUE};
    else
        return nested_value(m, slice_of(r->input.data + start, r->at - start), out);
    return 0;
}

/* Sets *out to the column of a key; NULL if the option `columns` leaves it out. */
static int column_of_key(struct import *m, struct slice key, struct column **out,
                         struct err_text *why)
{
    char shown[SHOWN_BYTES];

    if (m->options.columns.len > 0 || m->facts.is_checked) {
        *out = columns_find(&m->columns, key);
        *out = *out && (*out)->is_used ? *out : NULL;
    } else {
        const int rc = import_column_use(m, key, out, why);
        if (rc)
            return rc;
        (*out)->is_used = true;
    }
    if (*out && (*out)->object == m->json.object)
        return import_fail(m, why, "the object has two values for the column %s: rename one",
                           import_shown((*out)->name, shown));
    return 0;
}

/* Stores the values of the last record in their columns. */
static int object_read(struct import *m, struct err_text *why)
{
    struct json_reader r;
    enum json_event event;

    arena_reset(&m->json.arena);
    m->json.object++;
    json_reader_init(&r, m->pass.record, LIMIT_JSON_DEPTH, &m->json.arena);
    (void)json_next(&r); /* the start of the object */
    while ((event = json_next(&r)) == JSON_KEY) {
        struct wire_param value;
        struct column *c;
        int rc = column_of_key(m, r.text, &c, why);
        if (rc == 0)
            rc = value_read(m, &r, c, &value, why);
        if (rc)
            return rc;
        if (!c)
            continue;
        c->object = m->json.object;
        c->value = value;
        if (!m->facts.is_checked && m->columns.are_new)
            column_survey_value(c, &value);
    }
    return event == JSON_OBJECT_END ? 0 : syntax_fail(m, &r, why);
}

static int put(struct import *m, struct buf *payload, struct err_text *why)
{
    static const struct wire_param null = {.type = WIRE_NULL};
    const int rc = object_read(m, why);

    for (const struct column *c = m->columns.at; rc == 0 && c < m->columns.at + m->columns.count;
         c++)
        if (column_is_inserted(c))
            wire_cmd_param(payload, c->object == m->json.object ? &c->value : &null);
    return rc;
}

static int finish(struct import *m, struct err_text *why)
{
    if (m->columns.are_new && m->facts.rows == 1 && m->json.place == JSON_ROWS_LOOSE &&
        (m->json.wraps_rows || !m->json.has_scalar) && !m->options.keeps_text)
        return err_set(why, ERR_INVALID,
                       "the file is one object that contains further ones, or arrays: save it with "
                       "an object for each row, as with orient=\"records\" in pandas, or use "
                       "--keep-text to import it as one row");
    return 0;
}

const struct import_format_ops import_json_ops = {begin, next, object_read, put, finish};
