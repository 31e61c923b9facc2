/* value.h — a JSON document that was read into an arena. Unlike cJSON, it keeps numbers as they
 * were written, so 64-bit integers are exact, and strings may contain NUL (internals/tools.md, "Parsers").
 * Pure: any thread. */
#ifndef RQ_JSON_VALUE_H
#define RQ_JSON_VALUE_H

#include <rq/json.h>
#include <rq/util/err.h>

enum json_value_kind {
    JSON_VALUE_NULL,
    JSON_VALUE_FALSE,
    JSON_VALUE_TRUE,
    JSON_VALUE_NUMBER, /* text: as written */
    JSON_VALUE_STRING, /* text: decoded */
    JSON_VALUE_ARRAY,
    JSON_VALUE_OBJECT
};

struct json_value {
    struct json_value *next;  /* next item of the same array or object; NULL: last */
    struct json_value *child; /* first item of an array or object; NULL: empty, or a scalar */
    struct slice key;         /* member name; empty in arrays */
    struct slice text;        /* of NUMBER and STRING */
    uint32_t count;           /* items of an array or object */
    enum json_value_kind kind;
};

enum {
    JSON_VALUE_UNIQUE = 1, /* no object may have a key twice */
    JSON_VALUE_FINITE = 2, /* no number may exceed the range of a double */
    /* An array or object within two arrays, such as a BLOB in a row, gets its JSON as `text`, and no
     * items. An item takes much more memory than its JSON. */
    JSON_VALUE_FOLDED = 4,
};
/* Read one document.
 *   text, arena  borrowed as long as *out is used: its texts point into both
 *   returns      0; ERR_NOMEM; ERR_INVALID: not JSON, nested deeper than LIMIT_JSON_DEPTH, or
 *                refused by the flags. After an error *out is NULL */
int json_value_read(struct slice text, unsigned flags, struct arena *arena,
                    struct json_value **out) MUST_USE;
/* The same without flags; NULL after an error. */
struct json_value *json_value_parse(struct slice text, struct arena *arena);

/* Returns true and *out if v is a number without fraction and exponent that fits. v may be NULL. */
bool json_value_i64(const struct json_value *v, int64_t *out);

/* First such member of an object; NULL if there is none, or v is NULL or no object. */
const struct json_value *json_member(const struct json_value *v, const char *key);
/* Returns the first item of an array or object; NULL if there is none, or v is NULL. */
const struct json_value *json_first(const struct json_value *v);
bool json_member_is_true(const struct json_value *v, const char *key);
/* Text of a string or number member; empty if there is none. */
struct slice json_member_text(const struct json_value *v, const char *key);
/* Non-negative integer member, also in a string; 0 if it is absent or no integer. */
uint64_t json_member_u64(const struct json_value *v, const char *key);

#endif
