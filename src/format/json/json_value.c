/* json_value.c — builds a tree of values from the events of the JSON parser. */
#include <rq/json/value.h>
#include <rq/util/names.h>
#include <rq/util/text.h>

#include <rq/limits.h>

static const enum json_value_kind kind_of_event[] = {[JSON_OBJECT_BEGIN] = JSON_VALUE_OBJECT,
                                                     [JSON_ARRAY_BEGIN] = JSON_VALUE_ARRAY,
                                                     [JSON_STRING] = JSON_VALUE_STRING,
                                                     [JSON_NUMBER] = JSON_VALUE_NUMBER,
                                                     [JSON_TRUE] = JSON_VALUE_TRUE,
                                                     [JSON_FALSE] = JSON_VALUE_FALSE,
                                                     [JSON_NULL] = JSON_VALUE_NULL};

struct builder {
    struct json_value *open[LIMIT_JSON_DEPTH + 1]; /* containers that are not closed yet */
    struct json_value **tail[LIMIT_JSON_DEPTH + 1];
    uint32_t depth;
    struct slice key;
};

/* Adds the value that starts with this event. Returns NULL if memory is short. */
static struct json_value *add(struct builder *b, struct arena *arena, const struct json_reader *r,
                              enum json_event event)
{
    struct json_value *v = arena_alloc(arena, sizeof(*v));
    if (!v)
        return NULL;
    *v = (struct json_value){.kind = kind_of_event[event], .key = b->key};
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

static bool is_foldable(const struct builder *b, enum json_event event)
{
    return (event == JSON_OBJECT_BEGIN || event == JSON_ARRAY_BEGIN) && b->depth >= 2 &&
           b->open[b->depth]->kind == JSON_VALUE_ARRAY &&
           b->open[b->depth - 1]->kind == JSON_VALUE_ARRAY;
}

/* Adds the array or object that starts with this event as its text. The reader keeps a syntax
 * error for its next event. Returns false if memory is short. */
static bool add_folded(struct builder *b, struct arena *arena, struct json_reader *r,
                       enum json_event event)
{
    const size_t start = r->at - 1;
    struct json_value *v = add(b, arena, r, event);

    if (!v)
        return false;
    b->depth--;
    if (json_skip(r) != JSON_ERROR)
        v->text = slice_of(r->input.data + start, r->at - start);
    return true;
}

/* Returns 0; ERR_INVALID if the object has a key twice; ERR_NOMEM. */
static int keys_check(const struct json_value *object, struct arena *arena)
{
    enum { COMPARED_MAX = 8 }; /* most objects are this small, and need no memory for a table */
    struct names keys;

    if (object->count <= COMPARED_MAX) {
        for (const struct json_value *m = object->child; m; m = m->next)
            for (const struct json_value *later = m->next; later; later = later->next)
                if (slice_equal(m->key, later->key))
                    return ERR_INVALID;
        return 0;
    }
    if (names_init(&keys, object->count, arena))
        return ERR_NOMEM;
    for (const struct json_value *m = object->child; m; m = m->next)
        (void)names_add(&keys, m->key);
    return keys.count == object->count ? 0 : ERR_INVALID;
}

int json_value_read(struct slice text, unsigned flags, struct arena *arena, struct json_value **out)
{
    struct json_value *root = NULL;
    struct json_reader r;
    struct builder b = {.tail = {&root}};
    enum json_event event;

    *out = NULL;
    json_reader_init(&r, text, LIMIT_JSON_DEPTH, arena);
    while ((event = json_next(&r)) != JSON_END) {
        if (event == JSON_ERROR)
            return r.failed == ERR_NOMEM ? ERR_NOMEM : ERR_INVALID;
        if (event == JSON_NUMBER && r.number_kind == JSON_OVERFLOW && flags & JSON_VALUE_FINITE)
            return ERR_INVALID;
        if (event == JSON_OBJECT_END && flags & JSON_VALUE_UNIQUE) {
            const int rc = keys_check(b.open[b.depth], arena);
            if (rc)
                return rc;
        }
        const bool folds = flags & JSON_VALUE_FOLDED && is_foldable(&b, event);
        if (event == JSON_KEY)
            b.key = r.text;
        else if (event == JSON_OBJECT_END || event == JSON_ARRAY_END)
            b.depth--;
        else if (folds ? !add_folded(&b, arena, &r, event) : !add(&b, arena, &r, event))
            return ERR_NOMEM;
    }
    *out = root;
    return 0;
}

struct json_value *json_value_parse(struct slice text, struct arena *arena)
{
    struct json_value *root;

    return json_value_read(text, 0, arena, &root) == 0 ? root : NULL;
}

bool json_value_i64(const struct json_value *v, int64_t *out)
{
    struct json_reader r;

    if (!v || v->kind != JSON_VALUE_NUMBER)
        return false;
    json_reader_init(&r, v->text, 1, NULL);
    if (json_next(&r) != JSON_NUMBER || r.number_kind != JSON_INT64)
        return false;
    *out = r.integer;
    return true;
}

const struct json_value *json_member(const struct json_value *v, const char *key)
{
    if (!v || v->kind != JSON_VALUE_OBJECT)
        return NULL;
    for (const struct json_value *m = v->child; m; m = m->next)
        if (slice_equal_str(m->key, key))
            return m;
    return NULL;
}

struct slice json_member_text(const struct json_value *v, const char *key)
{
    const struct json_value *m = json_member(v, key);
    return m ? m->text : slice_of(NULL, 0);
}

const struct json_value *json_first(const struct json_value *v)
{
    return v ? v->child : NULL;
}

bool json_member_is_true(const struct json_value *v, const char *key)
{
    const struct json_value *m = json_member(v, key);
    return m && m->kind == JSON_VALUE_TRUE;
}

uint64_t json_member_u64(const struct json_value *v, const char *key)
{
    uint64_t number;
    return text_number(json_member_text(v, key), UINT64_MAX, &number) ? number : 0;
}
