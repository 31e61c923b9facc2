/* value.c — builds a tree of values from the events of the JSON parser. */
#include <rq/json.h>
#include <rq/shell_text/value.h>

enum { DEPTH_MAX = 100, NUMBER_MAX = 20 };

static enum value_kind kind_of(enum json_event event)
{
    switch (event) {
    case JSON_OBJECT_BEGIN:
        return VALUE_OBJECT;
    case JSON_ARRAY_BEGIN:
        return VALUE_ARRAY;
    case JSON_STRING:
        return VALUE_STRING;
    case JSON_NUMBER:
        return VALUE_NUMBER;
    case JSON_TRUE:
        return VALUE_TRUE;
    case JSON_FALSE:
        return VALUE_FALSE;
    case JSON_OBJECT_END:
    case JSON_ARRAY_END:
    case JSON_KEY:
    case JSON_NULL:
    case JSON_END:
    case JSON_ERROR:
    default:
        return VALUE_NULL;
    }
}

struct builder {
    struct value *open[DEPTH_MAX + 1]; /* containers that are not closed yet */
    struct value **tail[DEPTH_MAX + 1];
    uint32_t depth;
    struct slice key;
};

/* Adds the value that starts with this event. Returns NULL if memory is short. */
static struct value *add(struct builder *b, struct arena *arena, const struct json_reader *r,
                         enum json_event event)
{
    struct value *v = arena_alloc(arena, sizeof(*v));
    if (!v)
        return NULL;
    *v = (struct value){.kind = kind_of(event), .key = b->key};
    if (event == JSON_STRING || event == JSON_NUMBER)
        v->text = r->text;
    b->key = slice_of(NULL, 0);
    *b->tail[b->depth] = v;
    b->tail[b->depth] = &v->next;
    if (b->depth > 0)
        b->open[b->depth]->count++;
    if (event == JSON_OBJECT_BEGIN || event == JSON_ARRAY_BEGIN) {
        b->depth++;
        b->open[b->depth] = v;
        b->tail[b->depth] = &v->child;
    }
    return v;
}

static bool only_space_behind(const struct json_reader *r)
{
    for (size_t at = r->at; at < r->input.len; at++)
        if (!memchr(" \t\r\n", r->input.data[at], 4))
            return false;
    return true;
}

struct value *value_parse(struct slice json, struct arena *arena)
{
    struct value *root = NULL;
    struct json_reader r;
    struct builder b = {.depth = 0};

    b.tail[0] = &root;
    json_reader_init(&r, json, DEPTH_MAX, arena);
    for (;;) {
        enum json_event event = json_next(&r);
        if (event == JSON_END)
            return only_space_behind(&r) ? root : NULL;
        if (event == JSON_ERROR)
            return NULL;
        if (event == JSON_KEY)
            b.key = r.text;
        else if (event == JSON_OBJECT_END || event == JSON_ARRAY_END)
            b.depth--;
        else if (!add(&b, arena, &r, event))
            return NULL;
    }
}

const struct value *value_member(const struct value *v, const char *key)
{
    if (!v || v->kind != VALUE_OBJECT)
        return NULL;
    for (const struct value *m = v->child; m; m = m->next)
        if (slice_equal_str(m->key, key))
            return m;
    return NULL;
}

struct slice value_member_text(const struct value *v, const char *key)
{
    const struct value *m = value_member(v, key);
    return m ? m->text : slice_of(NULL, 0);
}

uint64_t value_member_u64(const struct value *v, const char *key)
{
    const struct slice text = value_member_text(v, key);
    uint64_t n = 0;

    if (text.len == 0 || text.len >= NUMBER_MAX)
        return 0;
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return 0;
        n = n * 10 + (uint64_t)(text.data[i] - '0');
    }
    return n;
}
