/* config_check.c — compares the objects of a configuration with the tables of their keys, and
 * returns the checked values. */
#include "config_int.h"

#include <rq/http.h>
#include <rq/json/fields.h>
#include <rq/util/assert.h>

#include <stdio.h>

static const char *const type_names[] = {
    [CONFIG_TEXT] = "a text in quotes",
    [CONFIG_BOOL] = "true or false, without quotes",
    [CONFIG_INTEGER] = "an integer, without quotes",
    [CONFIG_NUMBER] = "a number, without quotes",
    [CONFIG_DURATION] = "a duration such as \"30s\" or \"1h30m\", with the units ms, s, m and h",
    [CONFIG_TEXTS] = "an array of texts, such as [\"a\", \"b\"]",
    [CONFIG_OBJECT] = "an object in { }",
};

/* Also accepts a whole number with a fraction or an exponent, as programs write large ones. */
static bool integer_parse(const struct json_value *v, int64_t *out)
{
    if (v->kind != JSON_VALUE_NUMBER)
        return false;
    if (json_value_i64(v, out))
        return true;
    const double real = json_real_parse(v->text);
    if (real <= -0x1p63 || real >= 0x1p63)
        return false;
    *out = (int64_t)real;
    return (double)*out == real;
}

static bool has_only_strings(const struct json_value *array)
{
    for (const struct json_value *item = array->child; item; item = item->next)
        if (item->kind != JSON_VALUE_STRING)
            return false;
    return true;
}

/* Returns false if the value has another type. Sets the number of an integer or a duration. */
static bool type_apply(struct config_node *node, enum config_type type)
{
    const struct json_value *v = &node->value;

    switch (type) {
    case CONFIG_TEXT:
        return v->kind == JSON_VALUE_STRING;
    case CONFIG_BOOL:
        return v->kind == JSON_VALUE_TRUE || v->kind == JSON_VALUE_FALSE;
    case CONFIG_INTEGER:
        return integer_parse(v, &node->number);
    case CONFIG_NUMBER:
        return v->kind == JSON_VALUE_NUMBER;
    case CONFIG_DURATION:
        if (v->kind == JSON_VALUE_STRING)
            return http_duration_parse(v->text, &node->number) == 0;
        return integer_parse(v, &node->number);
    case CONFIG_TEXTS:
        return v->kind == JSON_VALUE_ARRAY && has_only_strings(v);
    case CONFIG_OBJECT:
        return v->kind == JSON_VALUE_OBJECT;
    case CONFIG_ANY:
        return true;
    }
    UNREACHABLE();
}

static int duration_check(const struct config_node *node, const char *key, struct err_text *why)
{
    enum { MS_NS = 1000 * 1000 };
    const struct json_value *v = &node->value;

    if (node->number <= 0 || node->number >= MS_NS)
        return 0;
    if (v->kind == JSON_VALUE_STRING)
        return config_refuse(why, v, NULL, "%s must be at least 1ms", key);
    return config_refuse(why, v, NULL,
                         "%s is less than 1ms, because a number counts nanoseconds: write a text "
                         "with a unit, such as \"%ds\"",
                         key, (int)node->number);
}

static int member_check(struct json_value *member, const struct config_key *key,
                        struct err_text *why)
{
    struct config_node *node = (struct config_node *)member;

    member->key = slice_str(key->name);
    if (member->kind == JSON_VALUE_NULL)
        return 0;
    if (!type_apply(node, key->type))
        return config_refuse(why, member, NULL, "%s must be %s", key->name, type_names[key->type]);
    if (key->type == CONFIG_DURATION)
        return duration_check(node, key->name, why);
    return key->keys ? config_check(member, key->keys, why) : 0;
}

static int unknown_key_refuse(const struct json_value *member, const struct config_key *keys,
                              struct err_text *why)
{
    char known[1024] = "";
    size_t len = 0;

    for (const struct config_key *key = keys; key->name; key++) {
        len += (size_t)snprintf(known + len, sizeof(known) - len, "%s%s", len > 0 ? " " : "",
                                key->name);
        ASSERT(len < sizeof(known));
    }
    return config_refuse_unknown(why, member, "key", member->key, known);
}

const struct config_key *config_key_find(const struct config_key *keys, struct slice name)
{
    for (const struct config_key *key = keys; key->name; key++)
        if (slice_equal_str_nocase(name, key->name))
            return key;
    return NULL;
}

int config_check(const struct json_value *object, const struct config_key *keys,
                 struct err_text *why)
{
    if (object->kind != JSON_VALUE_OBJECT)
        return config_refuse(why, object, NULL, "this must be %s", type_names[CONFIG_OBJECT]);
    for (struct json_value *member = object->child; member; member = member->next) {
        const struct config_key *key = config_key_find(keys, member->key);
        const int rc = key ? member_check(member, key, why) : unknown_key_refuse(member, keys, why);
        if (rc != 0)
            return rc;
    }
    return 0;
}

const char *config_string(const struct json_value *string)
{
    ASSERT(string->kind == JSON_VALUE_STRING);
    return (const char *)string->text.data;
}

const char *config_text(const struct json_value *object, const char *key)
{
    const struct json_value *v = json_field(object, key);

    return v ? config_string(v) : "";
}

bool config_bool(const struct json_value *object, const char *key)
{
    return json_member_is_true(object, key);
}

int64_t config_number(const struct json_value *object, const char *key, int64_t otherwise)
{
    const struct json_value *v = json_field(object, key);

    return v ? config_node_of(v)->number : otherwise;
}
