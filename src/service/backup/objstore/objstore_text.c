/* objstore_text.c — pure functions for the texts of configurations, requests and responses. */
#include "objstore_int.h"

#include <rq/util/date.h>
#include <stdio.h>

/* ---- JSON ------------------------------------------------------------------------------------ */

int objstore_json(struct slice text, struct arena *a, const struct json_value **out,
                  struct err_text *why)
{
    struct json_value *root;
    int rc = json_value_read(text, 0, a, &root);
    *out = NULL;
    if (rc == ERR_NOMEM)
        return err_set(why, rc, "%s", err_text_of(rc));
    if (rc != 0 || root->kind != JSON_VALUE_OBJECT)
        return err_set(why, ERR_INVALID, "invalid JSON");
    *out = root;
    return 0;
}

const struct json_value *objstore_member(const struct json_value *object, const char *key)
{
    const struct json_value *last = NULL;
    for (const struct json_value *m = json_member(object, key); m; m = m->next)
        last = slice_equal_str(m->key, key) ? m : last;
    return last && last->kind != JSON_VALUE_NULL ? last : NULL;
}

int objstore_member_text(const struct json_value *object, const char *key, struct arena *a,
                         const char **out, struct err_text *why)
{
    const struct json_value *v = objstore_member(object, key);
    *out = "";
    if (!v)
        return 0;
    if (v->kind != JSON_VALUE_STRING)
        return err_set(why, ERR_INVALID, "%s is not a string", key);
    if (v->text.len > 0 && memchr(v->text.data, '\0', v->text.len))
        return err_set(why, ERR_INVALID, "%s contains a NUL character", key);
    *out = arena_dup(a, v->text.data ? (const void *)v->text.data : "", v->text.len);
    return *out ? 0 : err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
}

int objstore_member_bool(const struct json_value *object, const char *key, bool *out,
                         struct err_text *why)
{
    const struct json_value *v = objstore_member(object, key);
    *out = v && v->kind == JSON_VALUE_TRUE;
    return !v || *out || v->kind == JSON_VALUE_FALSE
               ? 0
               : err_set(why, ERR_INVALID, "%s is not a boolean", key);
}

int objstore_mark_read(const struct json_value *object, const char *id_key, const char *cluster_key,
                       struct objstore_mark *mark, struct err_text *why)
{
    const char *id = "", *cluster = "";
    struct arena a;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    memset(mark, 0, sizeof(*mark));
    int rc = objstore_member_text(object, id_key, &a, &id, why);
    if (rc == 0)
        rc = objstore_member_text(object, cluster_key, &a, &cluster, why);
    if (rc == 0 && id[0] != '\0' && strlen(id) < OBJSTORE_ID_MAX &&
        strlen(cluster) < OBJSTORE_ID_MAX) {
        memcpy(mark->id, id, strlen(id));
        memcpy(mark->cluster, cluster, strlen(cluster));
    }
    arena_fini(&a);
    return rc;
}

/* ---- times ----------------------------------------------------------------------------------- */

/* separator: between date and time. */
static void digits_write(int64_t wall_ns, const char *separator, const char *end,
                         char out[OBJSTORE_TIME_MAX])
{
    const struct date d = date_of_seconds(wall_ns / (int64_t)ENV_S_NS);
    (void)snprintf(out, OBJSTORE_TIME_MAX, "%04u%02u%02u%s%02u%02u%02u%s", (unsigned)d.year % 10000,
                   d.month % 100, d.day % 100, separator, d.hour % 100, d.minute % 100,
                   d.second % 100, end);
}

void objstore_time_text(int64_t wall_ns, char out[OBJSTORE_TIME_MAX])
{
    digits_write(wall_ns, "T", "Z", out);
}

int64_t objstore_time_parse(struct slice text)
{
    struct date d;
    return text.len >= DATE_TEXT_MAX - 1 && date_parse((const char *)text.data, &d)
               ? date_seconds(&d)
               : 0;
}

void objstore_stamp(struct buf *out, const char *name, int64_t wall_ns)
{
    const char *slash = strrchr(name, '/');
    const char *last = slash ? slash + 1 : name;
    char stamp[OBJSTORE_TIME_MAX] = "";
    if (wall_ns != 0)
        digits_write(wall_ns, "", "_", stamp);
    (void)buf_append(out, name, (size_t)(last - name));
    (void)buf_append_str(out, stamp);
    (void)buf_append_str(out, last);
}
