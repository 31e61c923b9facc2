/* hrana_tree.c — reads a JSON text into a tree, because the members of an object can have any
 * order. */
#include "hrana_int.h"

#include <rq/limits.h>

struct level {
    struct hrana_node *parent;
    struct hrana_node **end; /* address of the link to the next child */
};

static int node_new(const struct json_reader *r, enum json_event event, struct slice key,
                    struct arena *arena, struct hrana_node **out)
{
    struct hrana_node *n = arena_alloc(arena, sizeof(*n));

    if (!n)
        return ERR_NOMEM;
    memset(n, 0, sizeof(*n));
    n->kind = event;
    n->key = key;
    if (event == JSON_STRING)
        n->text = r->text;
    if (event == JSON_NUMBER) {
        if (r->number_kind == JSON_OVERFLOW)
            return ERR_INVALID;
        n->is_integer = r->number_kind == JSON_INT64;
        n->integer = n->is_integer ? r->integer : 0;
        n->real = r->real;
    }
    *out = n;
    return 0;
}

int hrana_tree_read(struct slice text, struct arena *arena, struct hrana_node **out)
{
    struct level levels[LIMIT_JSON_DEPTH + 1];
    struct slice key = slice_of(NULL, 0);
    struct json_reader r;
    uint32_t depth = 0;

    *out = NULL;
    levels[0] = (struct level){.end = out};
    json_reader_init(&r, text, LIMIT_JSON_DEPTH, arena);
    for (;;) {
        enum json_event event = json_next(&r);
        struct hrana_node *n;
        if (event == JSON_END)
            return 0;
        if (event == JSON_ERROR)
            return r.failed == ERR_NOMEM ? ERR_NOMEM : ERR_INVALID;
        if (event == JSON_KEY) {
            key = r.text;
            continue;
        }
        if (event == JSON_OBJECT_END || event == JSON_ARRAY_END) {
            depth--;
            continue;
        }
        int rc = node_new(&r, event, key, arena, &n);
        if (rc)
            return rc;
        key = slice_of(NULL, 0);
        struct level *l = &levels[depth];
        *l->end = n;
        l->end = &n->next;
        if (l->parent)
            l->parent->count++;
        if (event == JSON_OBJECT_BEGIN || event == JSON_ARRAY_BEGIN)
            levels[++depth] = (struct level){.parent = n, .end = &n->child};
    }
}

const struct hrana_node *hrana_member(const struct hrana_node *n, const char *key)
{
    if (!n || n->kind != JSON_OBJECT_BEGIN)
        return NULL;
    for (const struct hrana_node *c = n->child; c; c = c->next)
        if (slice_equal_str(c->key, key))
            return c->kind == JSON_NULL ? NULL : c;
    return NULL;
}
