/* config_parse.c — builds the tree of a configuration, with the position of each value (RFC 8259).
 *
 * The reader of json.h decodes the strings and numbers. Objects and arrays are read here, because a
 * variable may stand for a value, and because each syntax error needs its own remedy. */
#include "config_int.h"

#include <rq/util/names.h>
#include <rq/util/text_file.h>

enum { DEPTH_MAX = 32 };

static int value_read(struct config_parser *p, uint32_t depth, struct json_value *v);

/* Skips white space, and returns the next byte; 0 at the end. */
static uint8_t peek(struct config_parser *p)
{
    while (p->rest.len > 0 && strchr(" \t\r\n", p->rest.data[0]))
        config_advance(p, 1);
    return p->rest.len > 0 ? p->rest.data[0] : 0;
}

static bool take(struct config_parser *p, uint8_t c)
{
    if (peek(p) != c)
        return false;
    config_advance(p, 1);
    return true;
}

/* Returns a value at the position of the next token; NULL if memory is short. */
static struct json_value *value_create(struct config_parser *p)
{
    struct config_node *node = arena_alloc(p->arena, sizeof(*node));

    if (!node)
        return NULL;
    (void)peek(p);
    *node = (struct config_node){.place = p->place};
    return &node->value;
}

static int repeated_keys_refuse(struct config_parser *p, const struct json_value *object)
{
    char shown[CONFIG_NAME_BYTES];
    struct names seen;

    if (object->count < 2)
        return 0;
    if (names_init(&seen, object->count, p->arena) != 0)
        return config_lacks_memory(p);
    for (const struct json_value *m = object->child; m; m = m->next) {
        char *lower = arena_dup(p->arena, m->key.data, m->key.len);
        if (!lower)
            return config_lacks_memory(p);
        for (size_t i = 0; i < m->key.len; i++)
            lower[i] = (char)slice_byte_lower(m->key.data[i]);
        struct names_entry *first = names_add(&seen, slice_str(lower));
        if (first->number != 0)
            return config_refuse(p->why, m, NULL,
                                 "the key%s is already in line %u: remove one of the two",
                                 config_name_show(m->key, shown), first->number);
        first->number = config_line(m);
    }
    return 0;
}

static int key_read(struct config_parser *p, struct json_value *member)
{
    if (peek(p) != '"')
        return config_refuse_syntax(p, "a key in quotes");
    const int rc = config_key_read(p, &member->key);
    if (rc != 0)
        return rc;
    return take(p, ':') ? 0 : config_refuse_syntax(p, "a colon");
}

/* Reads what follows the opening bracket of an object or an array. */
static int items_read(struct config_parser *p, uint32_t depth, struct json_value *parent)
{
    const bool is_object = parent->kind == JSON_VALUE_OBJECT;
    const uint8_t end = is_object ? '}' : ']';

    if (take(p, end))
        return 0;
    for (struct json_value **tail = &parent->child;; tail = &(*tail)->next) {
        *tail = value_create(p);
        if (!*tail)
            return config_lacks_memory(p);
        parent->count++;
        int rc = is_object ? key_read(p, *tail) : 0;
        if (rc == 0)
            rc = value_read(p, depth, *tail);
        if (rc != 0)
            return rc;
        if (take(p, end))
            return is_object ? repeated_keys_refuse(p, parent) : 0;
        const struct config_place comma = p->place;
        if (!take(p, ','))
            return config_refuse_syntax(p, is_object ? "a comma or }" : "a comma or ]");
        if (peek(p) == end)
            return config_refuse_at(p->why, comma, "JSON allows no comma before %c: remove it",
                                    end);
    }
}

static int value_read(struct config_parser *p, uint32_t depth, struct json_value *v)
{
    const uint8_t first = peek(p);

    if (first != '{' && first != '[')
        return config_scalar_read(p, v);
    if (depth == DEPTH_MAX)
        return config_refuse_at(p->why, p->place, "more than %d levels are nested", DEPTH_MAX);
    v->kind = first == '{' ? JSON_VALUE_OBJECT : JSON_VALUE_ARRAY;
    config_advance(p, 1);
    return items_read(p, depth + 1, v);
}

int config_parse(struct slice text, const struct config_variables *variables, struct arena *arena,
                 const struct json_value **out, struct err_text *why)
{
    struct config_parser p = {.rest = text,
                              .place = {.line = 1, .column = 1},
                              .variables = variables,
                              .arena = arena,
                              .why = why};
    struct err_text reason;

    *out = NULL;
    if (text_file_begin(&p.rest, &reason) != 0)
        return config_refuse_at(why, p.place, "%s", reason.text);
    if (peek(&p) != '{' && peek(&p) != '[')
        return config_refuse_syntax(&p, "an object in { } or an array in [ ]");
    struct json_value *root = value_create(&p);
    const int rc = root ? value_read(&p, 0, root) : config_lacks_memory(&p);
    if (rc != 0)
        return rc;
    if (peek(&p) != 0)
        return config_refuse_syntax(&p, "nothing after the closing bracket");
    *out = root;
    return 0;
}
