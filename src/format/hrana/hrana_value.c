/* hrana_value.c — converts typed values:
 *
 *   {"type":"null"}                {"type":"integer","value":"9223372036854775807"}
 *   {"type":"float","value":1.5}   {"type":"text","value":"é"}
 *   {"type":"blob","base64":"AP8"} (with and without padding)
 *
 * and plain ones: null, true, 7, 1.5, "é", {"base64":"AP8"}. */
#include "hrana_int.h"

#include <rq/util/base64.h>
#include <rq/util/text.h>

/* Parses a decimal integer with an optional minus; the complete text must match. */
static int integer_read(struct slice text, int64_t *out)
{
    bool negative = text.len > 0 && text.data[0] == '-';
    uint64_t max = (uint64_t)INT64_MAX + negative;
    uint64_t v = 0;

    if (text.len == negative)
        return ERR_INVALID;
    for (size_t i = negative; i < text.len; i++) {
        unsigned digit = (unsigned)text.data[i] - '0';
        if (digit > 9 || v > (max - digit) / 10)
            return ERR_INVALID;
        v = v * 10 + digit;
    }
    *out = (int64_t)(negative ? 0 - v : v);
    return 0;
}

static int base64_read(struct slice text, struct arena *arena, struct slice *out)
{
    size_t cap = text.len * 3 / 4 + 1;
    uint8_t *bytes = arena_alloc(arena, cap);

    *out = slice_of(bytes, 0);
    if (!bytes)
        return ERR_NOMEM;
    return base64_decode(text, bytes, cap, &out->len) ? 0 : ERR_INVALID;
}

int hrana_value_read(const struct json_value *n, struct arena *arena, struct wire_param *out)
{
    const struct json_value *type = hrana_member(n, "type"), *value = hrana_member(n, "value");

    if (!type || type->kind != JSON_VALUE_STRING)
        return ERR_INVALID;
    if (slice_equal_str(type->text, "null")) {
        out->type = WIRE_NULL;
        return 0;
    }
    if (slice_equal_str(type->text, "blob")) {
        const struct json_value *base64 = hrana_member(n, "base64");
        out->type = WIRE_BLOB;
        if (base64 && base64->kind == JSON_VALUE_STRING)
            return base64_read(base64->text, arena, &out->bytes);
        return ERR_INVALID;
    }
    if (!value)
        return ERR_INVALID;
    if (slice_equal_str(type->text, "text") && value->kind == JSON_VALUE_STRING) {
        out->type = WIRE_TEXT;
        out->bytes = value->text;
        return 0;
    }
    if (slice_equal_str(type->text, "float") && value->kind == JSON_VALUE_NUMBER) {
        out->type = WIRE_REAL;
        out->real = json_real_parse(value->text);
        return 0;
    }
    if (slice_equal_str(type->text, "integer") && value->kind == JSON_VALUE_STRING) {
        out->type = WIRE_INTEGER;
        return integer_read(value->text, &out->integer);
    }
    return ERR_INVALID;
}

/* An integer that does not fit is refused, because a real number would lose digits. */
static int plain_number_read(struct slice text, struct wire_param *out)
{
    if (text_contains(text, ".") || text_contains(text, "e") || text_contains(text, "E")) {
        out->type = WIRE_REAL;
        out->real = json_real_parse(text);
        return 0;
    }
    out->type = WIRE_INTEGER;
    return integer_read(text, &out->integer);
}

int hrana_plain_value_read(const struct json_value *n, struct arena *arena, struct wire_param *out)
{
    const struct json_value *base64 = hrana_member(n, "base64");

    switch (n->kind) {
    case JSON_VALUE_NULL:
        out->type = WIRE_NULL;
        return 0;
    case JSON_VALUE_FALSE:
    case JSON_VALUE_TRUE:
        out->type = WIRE_INTEGER;
        out->integer = n->kind == JSON_VALUE_TRUE;
        return 0;
    case JSON_VALUE_NUMBER:
        return plain_number_read(n->text, out);
    case JSON_VALUE_STRING:
        out->type = WIRE_TEXT;
        out->bytes = n->text;
        return 0;
    case JSON_VALUE_OBJECT:
    case JSON_VALUE_ARRAY:
        break;
    }
    if (!base64 || base64->kind != JSON_VALUE_STRING || n->count != 1)
        return ERR_INVALID;
    out->type = WIRE_BLOB;
    return base64_read(base64->text, arena, &out->bytes);
}
