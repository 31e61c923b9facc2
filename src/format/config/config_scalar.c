/* config_scalar.c — reads strings, numbers and words, and replaces variables.
 *
 * A variable has the syntax of Go's os.ExpandEnv, which rqlite applies to the text of the same
 * files. Here its value is inserted after the JSON is decoded, so it cannot end a string or add a
 * key. No message names a variable, because the name may be the rest of a password. */
#include "config_int.h"

#include <rq/util/assert.h>
#include <rq/util/text.h>

enum { STRING_BYTES_MAX = 1024 * 1024, NAME_BYTES_MAX = 255 };

#define DOLLAR_HINT "write \\u0024 for a dollar sign"

void config_advance(struct config_parser *p, size_t len)
{
    ASSERT(len <= p->rest.len);
    for (size_t i = 0; i < len; i++) {
        const uint8_t c = p->rest.data[i];
        if (c == '\n')
            p->place = (struct config_place){.line = p->place.line + 1, .column = 1};
        else if ((c & 0xC0) != 0x80) /* not a continuation byte of UTF-8 */
            p->place.column++;
    }
    p->rest = slice_of(p->rest.data + len, p->rest.len - len);
}

static int text_keep(struct config_parser *p, struct slice text, struct slice *out)
{
    const char *copy = arena_dup(p->arena, text.data, text.len);

    if (!copy)
        return config_lacks_memory(p);
    *out = slice_of(copy, text.len);
    return 0;
}

/* ---- variables ------------------------------------------------------------------------------- */

static bool is_name_character(uint8_t c)
{
    return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '_';
}

/* Before any other character, Go keeps the dollar sign. */
static bool variable_begins(const struct config_parser *p, size_t at)
{
    if (!p->variables || at + 1 >= p->rest.len || p->rest.data[at] != '$')
        return false;
    const uint8_t next = p->rest.data[at + 1];
    return is_name_character(next) || strchr("{*#$@!?-", next);
}

static int variable_read(struct config_parser *p, const char **value)
{
    struct slice rest = p->rest;
    const bool braced = text_take(&rest, "${");
    char name[NAME_BYTES_MAX + 1];
    size_t len = 0;

    if (!braced)
        (void)text_take(&rest, "$");
    /* Go ends a name without braces after a leading digit, so "$1x" would be $1 and an x. */
    const bool is_valid = braced || rest.data[0] > '9';
    while (len < rest.len && is_name_character(rest.data[len]))
        len++;
    const bool is_closed = !braced || (len < rest.len && rest.data[len] == '}');
    if (!is_valid || len == 0 || !is_closed ||
        !text_copy(name, sizeof(name), slice_of(rest.data, len)))
        return config_refuse_at(p->why, p->place,
                                "this is not a variable: write $NAME or ${NAME}, or " DOLLAR_HINT);
    *value = p->variables->get(p->variables->ctx, name);
    if (!*value)
        return config_refuse_at(
            p->why, p->place,
            "this variable is not set: set it, if only to an empty text, or " DOLLAR_HINT);
    config_advance(p, len + (braced ? strlen("${}") : strlen("$")));
    return 0;
}

/* source: a string as it stands between its quotes. A $NAME within other text does not count,
 * because many passwords have one. */
static bool has_variable(struct slice source)
{
    for (size_t at = 0; at + 1 < source.len; at++)
        if (source.data[at] == '$' && source.data[at + 1] == '{')
            return memchr(source.data + at, '}', source.len - at) != NULL;
    if (!text_take(&source, "$") || source.len == 0 || source.data[0] <= '9')
        return false;
    for (size_t at = 0; at < source.len; at++)
        if (!is_name_character(source.data[at]))
            return false;
    return true;
}

bool config_has_variable(const struct json_value *string)
{
    return string && config_node_of(string)->has_variable;
}

/* ---- strings --------------------------------------------------------------------------------- */

static int string_refuse(const struct config_parser *p, int failure)
{
    if (failure == ERR_NOMEM)
        return config_lacks_memory(p);
    if (failure == ERR_INVALID)
        return config_refuse_at(p->why, p->place,
                                "this string is not valid UTF-8: save the file as UTF-8");
    return config_refuse_at(p->why, p->place,
                            "this string is not valid JSON: end it with \" on the same line, and "
                            "write \\\\ for a backslash and \\t for a tab");
}

/* Decodes the string at the start of text. *len: its length in text, with the quotes. */
static int string_decode(struct config_parser *p, struct slice text, struct slice *out, size_t *len)
{
    struct json_reader r;

    json_reader_init(&r, text, 0, p->arena);
    if (json_next(&r) != JSON_STRING)
        return string_refuse(p, r.failed);
    if (r.text.len > 0 && memchr(r.text.data, '\0', r.text.len))
        return config_refuse_at(p->why, p->place, "this string has a NUL character: remove it");
    *out = r.text;
    *len = r.at;
    return 0;
}

/* Appends the next len bytes of a valid string, decoded. They do not end inside an escape. */
static int part_append(struct config_parser *p, size_t len, struct buf *out)
{
    uint8_t *quoted = arena_alloc(p->arena, len + 2);
    struct slice decoded = slice_of(NULL, 0);
    size_t unused;

    if (!quoted)
        return config_lacks_memory(p);
    quoted[0] = quoted[len + 1] = '"';
    memcpy(quoted + 1, p->rest.data, len);
    const int rc = string_decode(p, slice_of(quoted, len + 2), &decoded, &unused);
    (void)buf_append_slice(out, decoded);
    config_advance(p, len);
    return rc;
}

/* Reads the content of a valid string, until only `after` bytes of the text remain. */
static int content_expand(struct config_parser *p, size_t after, struct buf *out)
{
    while (p->rest.len > after) {
        const char *value = "";
        size_t len = 0;
        while (len < p->rest.len - after && !variable_begins(p, len))
            len++;
        const int rc = len > 0 ? part_append(p, len, out) : variable_read(p, &value);
        if (rc != 0)
            return rc;
        (void)buf_append_str(out, value);
    }
    if (out->failed == ERR_NOMEM)
        return config_lacks_memory(p);
    return out->failed ? config_refuse_at(p->why, p->place, "this string is too long") : 0;
}

/* len: of the string in the text, with its quotes. */
static int string_expand(struct config_parser *p, size_t len, struct slice *out)
{
    const size_t after = p->rest.len - len + 1;
    struct buf content;

    buf_init(&content, STRING_BYTES_MAX);
    config_advance(p, 1);
    int rc = content_expand(p, after, &content);
    if (rc == 0) {
        config_advance(p, 1);
        rc = text_keep(p, buf_slice(&content), out);
    }
    buf_wipe(&content);
    return rc;
}

static int string_read(struct config_parser *p, bool expands, struct slice *out)
{
    struct slice decoded = slice_of(NULL, 0);
    size_t len = 0;
    const int rc = string_decode(p, p->rest, &decoded, &len);

    if (rc != 0)
        return rc;
    if (expands && memchr(p->rest.data, '$', len))
        return string_expand(p, len, out);
    config_advance(p, len);
    return text_keep(p, decoded, out);
}

int config_key_read(struct config_parser *p, struct slice *out)
{
    return string_read(p, false, out);
}

/* ---- values without quotes ------------------------------------------------------------------- */

/* Reads a number, true, false or null at the start of text. Returns its length; 0: there is none. */
static size_t word_read(struct slice text, struct json_value *v)
{
    struct json_reader r;

    if (text.len == 0 || text.data[0] == '"')
        return 0;
    json_reader_init(&r, text, 0, NULL);
    const enum json_event event = json_next(&r);
    if (event == JSON_ERROR || (r.at < text.len && is_name_character(text.data[r.at])))
        return 0;
    if (event == JSON_NUMBER)
        v->kind = JSON_VALUE_NUMBER;
    else if (event == JSON_NULL)
        v->kind = JSON_VALUE_NULL;
    else
        v->kind = event == JSON_TRUE ? JSON_VALUE_TRUE : JSON_VALUE_FALSE;
    v->text = r.text;
    return r.at;
}

static int bare_variable_read(struct config_parser *p, struct json_value *v)
{
    const struct config_place place = p->place;
    const char *value = "";
    const int rc = variable_read(p, &value);

    if (rc != 0)
        return rc;
    const size_t len = strlen(value);
    if (len == 0 || strpbrk(value, " \t\r\n") || word_read(slice_str(value), v) != len ||
        v->kind == JSON_VALUE_NULL)
        return config_refuse_at(p->why, place,
                                "a variable without quotes must be a number, true or false: "
                                "correct its value, or put it in quotes");
    return text_keep(p, v->text, &v->text);
}

int config_scalar_read(struct config_parser *p, struct json_value *v)
{
    if (p->rest.len > 0 && p->rest.data[0] == '"') {
        const uint8_t *source = p->rest.data + 1;
        const int rc = string_read(p, p->variables != NULL, &v->text);
        v->kind = JSON_VALUE_STRING;
        ((struct config_node *)v)->has_variable =
            rc == 0 && has_variable(slice_of(source, (size_t)(p->rest.data - source) - 1));
        return rc;
    }
    if (variable_begins(p, 0))
        return bare_variable_read(p, v);
    const size_t len = word_read(p->rest, v);
    if (len == 0)
        return config_refuse_syntax(p,
                                    "a value, such as a text in quotes, a number, true or false");
    config_advance(p, len);
    return text_keep(p, v->text, &v->text);
}
