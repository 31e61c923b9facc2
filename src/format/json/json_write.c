/* json_write.c — writes JSON into a buffer. Layout as in reference/http-api.md, "Response documents",
 * strings as in reference/http-api.md, "Values":
 * `<`, `>`, `&`, U+2028 and U+2029 are escaped, so that a response can be embedded in an HTML page.
 *
 * Errors are stored in the buffer; its owner checks them once at the end. */
#include <math.h>
#include <rq/json.h>

#include "json_int.h"

#include <rq/util/assert.h>
#include <rq/util/base64.h>
#include <rq/util/decimal.h>
#include <rq/util/endian.h>
#include <rq/util/hex.h>

enum { DEPTH_LIMIT = 128, INDENT = 4 };

void json_writer_init(struct json_writer *w, struct buf *out, bool pretty, uint32_t base_depth)
{
    memset(w, 0, sizeof(*w));
    w->out = out;
    w->pretty = pretty;
    w->base_depth = base_depth;
}

/* ---- layout ---------------------------------------------------------------------------------- */

NOINLINE static void new_line(struct json_writer *w, bool comma)
{
    if (comma)
        (void)buf_append_byte(w->out, ',');
    size_t blanks = (size_t)INDENT * (w->depth + w->base_depth);
    uint8_t *p = buf_reserve(w->out, 1 + blanks);
    if (!p)
        return;
    p[0] = '\n';
    memset(p + 1, ' ', blanks);
    buf_commit(w->out, 1 + blanks);
}

/* Writes the separator before an item: comma, line end, indentation. Then adds len bytes, which the
 * caller must fill. Returns them; NULL: the buffer has failed. */
static inline uint8_t *item_add(struct json_writer *w, size_t len)
{
    bool separate = !w->after_key && w->depth > 0, comma = separate && w->has_item;
    struct buf *out = w->out;

    w->after_key = false;
    w->has_item = true;
    if (w->pretty && separate) {
        new_line(w, comma);
        comma = false;
    }
    uint8_t *p = buf_reserve(out, comma + len);
    if (!p)
        return NULL;
    buf_commit(out, comma + len);
    if (comma)
        *p++ = ',';
    return p;
}

static void item_begin(struct json_writer *w)
{
    (void)item_add(w, 0);
}

static inline void container_begin(struct json_writer *w, uint8_t bracket)
{
    uint8_t *p = item_add(w, 1);

    ASSERT(w->depth < DEPTH_LIMIT);
    w->depth++;
    w->has_item = false;
    if (p)
        *p = bracket;
}

static inline void container_end(struct json_writer *w, uint8_t bracket)
{
    ASSERT(w->depth > 0);
    ASSERT(!w->after_key);
    w->depth--;
    if (w->pretty && w->has_item)
        new_line(w, false);
    w->has_item = true;
    (void)buf_append_byte(w->out, bracket);
}

void json_object_begin(struct json_writer *w)
{
    container_begin(w, '{');
}

void json_object_end(struct json_writer *w)
{
    container_end(w, '}');
}

void json_array_begin(struct json_writer *w)
{
    container_begin(w, '[');
}

void json_array_end(struct json_writer *w)
{
    container_end(w, ']');
}

/* ---- strings --------------------------------------------------------------------------------- */

/* Tests eight bytes at once. Returns a value other than 0 if one of them must be escaped or is not
 * ASCII. */
static inline uint64_t written_plain_stop(const uint8_t *p)
{
    uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t tops = UINT64_C(0x8080808080808080);
    uint64_t w;

    memcpy(&w, p, sizeof(w));
    uint64_t angle = (w | (ones * 2)) ^ (ones * '>'); /* '<' and '>' differ in one bit */
    uint64_t ampersand = w ^ (ones * '&');
    return json_plain_stop(p) | (((angle - ones) | (ampersand - ones)) & tops);
}

static bool is_plain_ascii(uint8_t c)
{
    /* One bit for each byte below 64 that needs an escape. */
    uint64_t escaped = UINT32_MAX | UINT64_C(1) << '"' | UINT64_C(1) << '&' | UINT64_C(1) << '<' |
                       UINT64_C(1) << '>';

    return c < 64 ? !(escaped >> c & 1) : c < 0x80 && c != '\\';
}

/* Returns the number of bytes at the start of s that need no escape. */
static size_t plain_len(const uint8_t *s, size_t len)
{
    size_t i = 0;

    while (i < len) {
        while (len - i >= 8 && written_plain_stop(s + i) == 0)
            i += 8;
        while (i < len && is_plain_ascii(s[i]))
            i++;
        if (i == len || s[i] < 0x80)
            break;
        uint8_t c = s[i];
        size_t sequence = utf8_len(s + i, len - i);
        bool separator =
            sequence == 3 && c == 0xE2 && s[i + 1] == 0x80 && (s[i + 2] & 0xFE) == 0xA8;
        if (sequence == 0 || separator)
            break;
        i += sequence;
    }
    return i;
}

/* Write an escape for the start of s; returns the consumed bytes of s. */
static size_t put_escape(struct buf *out, const uint8_t *s, size_t len)
{
    static const char letters[] = {['"'] = '"',  ['\\'] = '\\', ['\b'] = 'b', ['\f'] = 'f',
                                   ['\n'] = 'n', ['\r'] = 'r',  ['\t'] = 't'};
    uint8_t c = s[0];
    char text[6] = {'\\', 'u', '0', '0'};

    if (c < sizeof(letters) && letters[c]) {
        text[1] = letters[c];
        (void)buf_append(out, text, 2);
        return 1;
    }
    if (c < 0x80) {
        (void)hex_write(slice_of(s, 1), HEX_LOWER, text + 4);
        (void)buf_append(out, text, 6);
        return 1;
    }
    /* At a valid sequence, plain_len stops only for U+2028 and U+2029. Otherwise the byte is
     * invalid UTF-8. */
    if (c == 0xE2 && utf8_len(s, len) == 3) {
        (void)buf_append_str(out, s[2] == 0xA8 ? "\\u2028" : "\\u2029");
        return 3;
    }
    (void)buf_append_str(out, "\\ufffd");
    return 1;
}

NOINLINE static void put_string(struct buf *out, struct slice text)
{
    size_t i = 0;

    (void)buf_append_byte(out, '"');
    while (i < text.len && !out->failed) {
        size_t plain = plain_len(text.data + i, text.len - i);
        (void)buf_append(out, text.data + i, plain);
        i += plain;
        if (i < text.len)
            i += put_escape(out, text.data + i, text.len - i);
    }
    (void)buf_append_byte(out, '"');
}

/* Returns true for ASCII that needs no escape. The last test overlaps the one before it. */
static inline bool all_plain(const uint8_t *s, size_t len)
{
    if (len < 4)
        return len == 0 ||
               (is_plain_ascii(s[0]) && is_plain_ascii(s[len / 2]) && is_plain_ascii(s[len - 1]));
    if (len < 8) {
        uint64_t both_ends = (uint64_t)get_u32(s) << 32 | get_u32(s + len - 4);
        return written_plain_stop((const uint8_t *)&both_ends) == 0;
    }
    for (size_t i = 0; i < len - 8; i += 8)
        if (written_plain_stop(s + i))
            return false;
    return written_plain_stop(s + len - 8) == 0;
}

/* Writes text in quotes. Returns the address after them. */
static inline uint8_t *put_plain(uint8_t *p, struct slice text)
{
    *p++ = '"';
    if (text.len > 0)
        memcpy(p, text.data, text.len);
    p[text.len] = '"';
    return p + text.len + 1;
}

FLATTEN void json_string(struct json_writer *w, struct slice text)
{
    if (!all_plain(text.data, text.len)) {
        item_begin(w);
        put_string(w->out, text);
        return;
    }
    uint8_t *p = item_add(w, text.len + 2);
    if (p)
        (void)put_plain(p, text);
}

void json_key(struct json_writer *w, struct slice key)
{
    ASSERT(w->depth > 0);
    ASSERT(!w->after_key);
    if (w->pretty || !all_plain(key.data, key.len)) {
        item_begin(w);
        put_string(w->out, key);
        (void)buf_append_str(w->out, w->pretty ? ": " : ":");
    } else {
        uint8_t *p = item_add(w, key.len + 3);
        if (p)
            *put_plain(p, key) = ':';
    }
    w->after_key = true;
}

void json_key_str(struct json_writer *w, const char *key)
{
    json_key(w, slice_str(key));
}

void json_string_str(struct json_writer *w, const char *text)
{
    json_string(w, slice_str(text));
}

/* ---- other scalars --------------------------------------------------------------------------- */

static inline uint64_t magnitude_of(int64_t v)
{
    return v < 0 ? ~(uint64_t)v + 1 : (uint64_t)v;
}

static inline size_t i64_len(int64_t v)
{
    return (v < 0) + decimal_len(magnitude_of(v));
}

static inline void put_i64(uint8_t *p, size_t len, int64_t v)
{
    p[0] = '-'; /* a digit replaces it if v >= 0 */
    decimal_put(p + len, magnitude_of(v));
}

void json_i64(struct json_writer *w, int64_t v)
{
    size_t len = i64_len(v);
    uint8_t *p = item_add(w, len);

    if (p)
        put_i64(p, len, v);
}

void json_u64(struct json_writer *w, uint64_t v)
{
    item_begin(w);
    (void)buf_append_u64(w->out, v);
}

void json_real(struct json_writer *w, double v)
{
    char text[32];

    if (!isfinite(v)) { /* not possible in JSON */
        w->not_finite = true;
        json_null(w);
        return;
    }
    item_begin(w);
    (void)buf_append(w->out, text, json_real_text(v, text));
}

void json_bool(struct json_writer *w, bool v)
{
    item_begin(w);
    (void)buf_append_str(w->out, v ? "true" : "false");
}

void json_null(struct json_writer *w)
{
    item_begin(w);
    (void)buf_append_str(w->out, "null");
}

void json_raw(struct json_writer *w, struct slice value)
{
    item_begin(w);
    (void)buf_append_slice(w->out, value);
}

void json_base64(struct json_writer *w, struct slice bytes)
{
    item_begin(w);
    (void)buf_append_byte(w->out, '"');
    (void)base64_append(w->out, bytes);
    (void)buf_append_byte(w->out, '"');
}

/* ---- cursor: each item is followed by a comma, and the last comma is removed ----------------- */

struct json_cursor json_cursor_begin(const struct json_writer *w)
{
    size_t room = buf_room(w->out);

    if (w->pretty || room < 2)
        return (struct json_cursor){NULL, NULL};
    uint8_t *p = w->out->data + w->out->end, *end = p + room;
    if (!w->after_key && w->depth > 0 && w->has_item)
        *p++ = ',';
    *p++ = '[';
    return (struct json_cursor){p, end};
}

/* Adds len bytes, which the caller must fill. Returns them; NULL: no space. */
static inline uint8_t *cursor_add(struct json_cursor *c, size_t len)
{
    uint8_t *p = c->at;

    if (!p || len >= (size_t)(c->end - p))
        return NULL;
    p[len] = ',';
    c->at = p + len + 1;
    return p;
}

bool json_cursor_i64(struct json_cursor *c, int64_t v)
{
    size_t len = i64_len(v);
    uint8_t *p = cursor_add(c, len);

    if (p)
        put_i64(p, len, v);
    return p != NULL;
}

bool json_cursor_string(struct json_cursor *c, struct slice text)
{
    uint8_t *p = c->at && all_plain(text.data, text.len) ? cursor_add(c, text.len + 2) : NULL;

    if (p)
        (void)put_plain(p, text);
    return p != NULL;
}

bool json_cursor_null(struct json_cursor *c)
{
    static const uint8_t null[] = {'n', 'u', 'l', 'l'};
    uint8_t *p = cursor_add(c, sizeof(null));

    if (p)
        memcpy(p, null, sizeof(null));
    return p != NULL;
}

void json_cursor_end(struct json_writer *w, struct json_cursor c, bool complete)
{
    if (!c.at || c.at[-1] == '[') { /* no item was added */
        json_array_begin(w);
        if (complete)
            json_array_end(w);
        return;
    }
    w->out->end = (size_t)(c.at - w->out->data) - !complete;
    w->after_key = false;
    w->has_item = true;
    if (complete)
        c.at[-1] = ']';
    else
        w->depth++;
}
