/* sim_text.c — a growing text, and the comparison of JSON with a pattern (sim_text.h). */
#include "sim_text.h"
#include <rq/json.h>
#include <rq/util/assert.h>
#include <stdio.h>
#include <stdlib.h>
#define ZLIB_CONST
#include <zlib.h>

static char *room_make(struct sim_text *t, size_t len)
{
    if (t->len + len >= t->cap) {
        t->cap = 2 * (t->len + len) + 256;
        t->data = realloc(t->data, t->cap);
        ASSERT(t->data);
    }
    return t->data + t->len;
}

void sim_text_put(struct sim_text *t, struct slice bytes)
{
    char *end = room_make(t, bytes.len);

    if (bytes.len)
        memcpy(end, bytes.data, bytes.len);
    end[bytes.len] = '\0';
    t->len += bytes.len;
}

void sim_text_add(struct sim_text *t, const char *fmt, ...)
{
    for (size_t len = 0;;) {
        va_list args;
        char *end = room_make(t, len);
        va_start(args, fmt);
        len = (size_t)vsnprintf(end, t->cap - t->len, fmt, args);
        va_end(args);
        if (len < t->cap - t->len) {
            t->len += len;
            return;
        }
    }
}

void sim_text_add_json(struct sim_text *t, struct slice text)
{
    size_t from = 0;

    sim_text_put(t, slice_str("\""));
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c >= ' ' && c != '"' && c != '\\')
            continue;
        sim_text_put(t, slice_of(text.data + from, i - from));
        sim_text_add(t, c < ' ' ? "\\u%04x" : "\\%c", c);
        from = i + 1;
    }
    if (from < text.len)
        sim_text_put(t, slice_of(text.data + from, text.len - from));
    sim_text_put(t, slice_str("\""));
}

void sim_text_add_url(struct sim_text *t, struct slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == ' ')
            sim_text_put(t, slice_str("+"));
        else if (c > ' ' && c <= '~' && !strchr("+&%#;\"", c))
            sim_text_put(t, slice_of(&c, 1));
        else
            sim_text_add(t, "%%%02X", c);
    }
}

void sim_text_separate(struct sim_text *t)
{
    if (t->len > 0 && !strchr("[{", t->data[t->len - 1]))
        sim_text_put(t, slice_str(","));
}

void sim_text_truncate(struct sim_text *t, size_t len)
{
    ASSERT(len <= t->len);
    t->len = len;
    if (t->data)
        t->data[len] = '\0';
}

bool sim_text_gunzip(struct sim_text *t)
{
    z_stream z = {.next_in = sim_text_slice(t).data, .avail_in = (uInt)t->len};
    struct sim_text plain = {0};
    uint8_t part[4096];
    int rc = inflateInit2(&z, MAX_WBITS + 16);

    while (rc == Z_OK) {
        z.next_out = part;
        z.avail_out = sizeof(part);
        rc = inflate(&z, Z_NO_FLUSH);
        sim_text_put(&plain, slice_of(part, sizeof(part) - z.avail_out));
    }
    const bool is_whole = rc == Z_STREAM_END && z.avail_in == 0;
    (void)inflateEnd(&z);
    sim_text_free(t);
    *t = plain;
    return is_whole;
}

void sim_text_free(struct sim_text *t)
{
    free(t->data);
    *t = (struct sim_text){0};
}

/* ---- patterns -------------------------------------------------------------------------------- */

static bool has_prefix(struct slice text, char c)
{
    return text.len > 0 && text.data[0] == (uint8_t)c;
}

static bool strings_match(struct slice pattern, struct slice actual)
{
    if (!has_prefix(pattern, '*'))
        return slice_equal(pattern, actual);
    size_t len = pattern.len - 1;
    return actual.len >= len && memcmp(pattern.data + 1, actual.data + actual.len - len, len) == 0;
}

static bool numbers_match(const struct json_reader *p, const struct json_reader *a)
{
    if (p->number_kind == JSON_INT64 && a->number_kind == JSON_INT64)
        return p->integer == a->integer;
    return p->real <= a->real && p->real >= a->real;
}

/* Skips the value of the current key, and returns the event after it. */
static enum json_event member_skip(struct json_reader *r)
{
    (void)json_next(r);
    (void)json_skip(r);
    return json_next(r);
}

/* Advances both readers past the members that need no counterpart. Returns true if they are then
 * at equal keys, or both at the end of their object. */
static bool keys_align(struct json_reader *p, enum json_event *pe, struct json_reader *a,
                       enum json_event *ae)
{
    for (bool open = false; *pe == JSON_KEY || (open && *ae == JSON_KEY);) {
        bool is_key = *pe == JSON_KEY, optional = is_key && has_prefix(p->text, '?');
        if (is_key && *ae == JSON_KEY &&
            slice_equal(slice_of(p->text.data + optional, p->text.len - optional), a->text))
            return true;
        if (optional || (is_key && slice_equal_str(p->text, "..."))) {
            open = open || !optional;
            *pe = member_skip(p);
        } else if (open && *ae == JSON_KEY) {
            *ae = member_skip(a);
        } else {
            return false;
        }
    }
    return *pe == *ae;
}

static bool events_match(struct json_reader *p, struct json_reader *a)
{
    for (;;) {
        enum json_event pe = json_next(p), ae = json_next(a);
        ASSERT(pe != JSON_ERROR);
        if (pe == JSON_KEY) {
            if (!keys_align(p, &pe, a, &ae))
                return false;
        } else if (pe == JSON_STRING && slice_equal_str(p->text, "*")) {
            if (ae == JSON_ARRAY_END || json_skip(a) == JSON_ERROR)
                return false;
        } else if (pe != ae || (pe == JSON_STRING && !strings_match(p->text, a->text)) ||
                   (pe == JSON_NUMBER && !numbers_match(p, a))) {
            return false;
        } else if (pe == JSON_END) {
            return true;
        }
    }
}

bool sim_json_matches(struct slice pattern, struct slice actual, size_t *at)
{
    struct json_reader p, a;
    struct arena arena;

    arena_init(&arena, SIZE_MAX / 2);
    json_reader_init(&p, pattern, 100, &arena);
    json_reader_init(&a, actual, 100, &arena);
    bool matches = events_match(&p, &a);
    *at = a.at;
    arena_fini(&arena);
    return matches;
}
