/* api_json_tree.c — builds and writes the JSON document of /status as a tree of cJSON. Integers are
 * stored as exact text. Escapes and indentation follow reference/http-api.md, "Response documents".
 *
 * If memory is short, a member cannot be added. Its parent records that, and the tree is then not written. */
#include "api_json_tree.h"

#include <rq/util/date.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { LACKS_A_MEMBER = 1 }; /* in `valueint`, which cJSON does not use for objects and arrays */

/* Returns item, or NULL if it could not be added. */
static cJSON *member_add(cJSON *parent, const char *key, cJSON *item)
{
    if (key ? cJSON_AddItemToObject(parent, key, item) : cJSON_AddItemToArray(parent, item))
        return item;
    cJSON_Delete(item);
    if (parent)
        parent->valueint = LACKS_A_MEMBER;
    return NULL;
}

cJSON *api_json_tree_object(cJSON *parent, const char *key)
{
    return member_add(parent, key, cJSON_CreateObject());
}
cJSON *api_json_tree_array(cJSON *parent, const char *key)
{
    return member_add(parent, key, cJSON_CreateArray());
}
void api_json_tree_add(cJSON *parent, const char *key, cJSON *item)
{
    (void)member_add(parent, key, item);
}

void api_json_tree_text(cJSON *parent, const char *key, const char *value)
{
    api_json_tree_add(parent, key, cJSON_CreateString(value ? value : "unknown"));
}
void api_json_tree_texts(cJSON *parent, const char *key, const char *const *values, uint32_t count)
{
    cJSON *array = api_json_tree_array(parent, key);
    for (uint32_t i = 0; array && i < count; i++)
        api_json_tree_add(array, NULL, cJSON_CreateString(values[i]));
}

void api_json_tree_bool(cJSON *parent, const char *key, bool value)
{
    api_json_tree_add(parent, key, cJSON_CreateBool(value));
}

void api_json_tree_u64(cJSON *parent, const char *key, uint64_t value)
{
    char text[24];

    (void)snprintf(text, sizeof(text), "%llu", (unsigned long long)value);
    api_json_tree_add(parent, key, cJSON_CreateRaw(text));
}
void api_json_tree_i64(cJSON *parent, const char *key, int64_t value)
{
    char text[24];

    (void)snprintf(text, sizeof(text), "%lld", (long long)value);
    api_json_tree_add(parent, key, cJSON_CreateRaw(text));
}
void api_json_tree_duration(cJSON *parent, const char *key, int64_t ns)
{
    char text[64];
    text[http_duration_text(ns, text)] = '\0';
    api_json_tree_text(parent, key, text);
}
void api_json_tree_wall(cJSON *parent, const char *key, int64_t wall_ns)
{
    char text[API_TIME_TEXT_MAX + 1];
    if (wall_ns == 0) {
        api_json_tree_text(parent, key, date_wall_text(0, false, text));
        return;
    }
    text[api_time_wall_text(wall_ns, text)] = '\0';
    api_json_tree_text(parent, key, text);
}
void api_json_tree_hex(cJSON *parent, const char *key, uint64_t value)
{
    struct err_text text;
    err_set(&text, 0, "%016llx", (unsigned long long)value);
    api_json_tree_text(parent, key, text.text);
}
void api_json_tree_bytes(cJSON *parent, const char *key, uint64_t bytes)
{
    static const char *const units[] = {"B", "kB", "MB", "GB", "TB", "PB", "EB"};
    struct err_text text;
    uint64_t base = 1;
    size_t unit = 0;
    while (bytes / base >= 1000 && unit + 1 < sizeof(units) / sizeof(units[0])) {
        base *= 1000;
        unit++;
    }
    uint64_t tenths = unit > 0 ? (bytes + base / 20) / (base / 10) : bytes * 10;
    if (unit > 0 && tenths < 100)
        err_set(&text, 0, "%u.%u %s", (unsigned)(tenths / 10), (unsigned)(tenths % 10),
                units[unit]);
    else
        err_set(&text, 0, "%llu %s", (unsigned long long)((tenths + 5) / 10), units[unit]);
    api_json_tree_text(parent, key, text.text);
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool is_complete(const cJSON *item)
{
    const cJSON *child;

    if (!cJSON_IsObject(item) && !cJSON_IsArray(item))
        return item != NULL;
    cJSON_ArrayForEach(child, item)
    {
        if (!is_complete(child))
            return false;
    }
    return item->valueint != LACKS_A_MEMBER;
}

/* Returns the child with the next key after `after` in byte order; NULL: no more. */
static const cJSON *child_next(const cJSON *item, const char *after)
{
    const cJSON *child, *best = NULL;
    cJSON_ArrayForEach(child, item)
    {
        if ((!after || strcmp(child->string, after) > 0) &&
            (!best || strcmp(child->string, best->string) < 0))
            best = child;
    }
    return best;
}

/* text: digits only, because cJSON_Raw is used for integers alone. doubles: convert to a double and
 * back, like Go's decoder. */
static void number_write(struct json_writer *w, const char *text, bool doubles)
{
    if (!doubles) {
        json_raw(w, slice_str(text));
        return;
    }
    uint64_t value = 0; /* rounded once, at the end */
    for (const char *c = *text == '-' ? text + 1 : text; *c != '\0'; c++)
        value = value * 10 + (uint64_t)(*c - '0');
    json_real(w, *text == '-' ? -(double)value : (double)value);
}

static void tree_write(struct json_writer *w, const cJSON *item, bool as_part)
{
    const cJSON *child;
    if (cJSON_IsObject(item)) {
        json_object_begin(w);
        for (child = as_part ? child_next(item, NULL) : item->child; child;
             child = as_part ? child_next(item, child->string) : child->next) {
            json_key_str(w, child->string);
            tree_write(w, child, as_part);
        }
        json_object_end(w);
    } else if (cJSON_IsArray(item)) {
        json_array_begin(w);
        cJSON_ArrayForEach(child, item) tree_write(w, child, as_part);
        json_array_end(w);
    } else if (cJSON_IsString(item)) {
        json_string_str(w, item->valuestring);
    } else if (cJSON_IsRaw(item)) {
        number_write(w, item->valuestring, as_part);
    } else if (cJSON_IsNumber(item)) { /* part of a tree that was parsed */
        json_i64(w, (int64_t)item->valuedouble);
    } else if (cJSON_IsBool(item)) {
        json_bool(w, cJSON_IsTrue(item));
    } else {
        json_null(w);
    }
}

/* Finds the member a.b.c, starting at item. Returns NULL if there is no such member. A value that
 * is not an object ends the search (reference/monitoring.md, "Counters of rqlite"). */
static const cJSON *tree_find(const cJSON *item, struct slice key)
{
    bool more = key.len > 0;
    while (more && cJSON_IsObject(item)) {
        more = memchr(key.data, '.', key.len) != NULL;
        const struct slice part = text_cut(&key, '.');
        const cJSON *child, *found = NULL;
        cJSON_ArrayForEach(child, item)
        {
            if (slice_equal_str(part, child->string))
                found = child;
        }
        if (!found)
            return NULL;
        item = found;
    }
    return item;
}

void api_json_tree_write(struct buf *out, const cJSON *root)
{
    struct json_writer w;

    json_writer_init(&w, out, false, 0);
    if (is_complete(root))
        tree_write(&w, root, false);
    else
        out->failed = ERR_NOMEM;
}

void api_json_tree_reply(struct api_request *r, cJSON *root)
{
    const struct api_params *p = &r->params;
    struct buf text;
    struct json_writer w;
    bool part = p->has_key && p->key.len > 0;
    const cJSON *item = part ? tree_find(root, p->key) : root;
    buf_init(&text, 4 * 1024 * 1024);
    json_writer_init(&w, &text, api_params_has(p, API_FLAG_PRETTY) && !part, 0);
    if (item)
        tree_write(&w, item, part);
    else
        buf_append_str(&text, "{}");
    /* A request other than GET may have taken effect, so it must not look refused. */
    if (!text.failed && is_complete(root))
        api_reply_buf(r, API_TYPE_JSON, &text);
    else if (r->message->method == HTTP_METHOD_GET)
        api_refuse(r, text.failed ? text.failed : ERR_NOMEM, NULL);
    else
        api_conn_close(r->conn);
    buf_fini(&text);
    cJSON_Delete(root);
}
