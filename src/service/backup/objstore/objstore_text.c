/* objstore_text.c — pure functions for the texts of configurations, requests and responses. */
#include "objstore_int.h"

#include <rq/json.h>
#include <rq/util/date.h>
#include <stdio.h>

/* ---- JSON ------------------------------------------------------------------------------------ */

static int value_of(struct json_reader *r, enum json_event event, struct objstore_value *out)
{
    size_t begin = r->at - 1;
    *out = (struct objstore_value){.kind = OBJSTORE_JSON_OTHER};
    if (event == JSON_STRING) {
        out->kind = OBJSTORE_JSON_STRING;
        out->text = r->text;
    } else if (event == JSON_NUMBER) {
        out->kind = OBJSTORE_JSON_NUMBER;
        out->integer = r->number_kind == JSON_INT64 ? r->integer : 0;
    } else if (event == JSON_TRUE || event == JSON_FALSE) {
        out->kind = OBJSTORE_JSON_BOOL;
        out->boolean = event == JSON_TRUE;
    } else if (event == JSON_NULL) {
        out->kind = OBJSTORE_JSON_ABSENT;
    }
    if (json_skip(r) == JSON_ERROR)
        return r->failed == ERR_NOMEM ? ERR_NOMEM : ERR_INVALID;
    if (event == JSON_OBJECT_BEGIN) {
        out->kind = OBJSTORE_JSON_OBJECT;
        out->text = slice_of(r->input.data + begin, r->at - begin);
    }
    return 0;
}

int objstore_member(struct slice object, const char *key, struct arena *a,
                    struct objstore_value *out)
{
    enum { DEPTH_MAX = 32 };
    struct json_reader r;
    enum json_event event;
    *out = (struct objstore_value){.kind = OBJSTORE_JSON_ABSENT};
    json_reader_init(&r, object, DEPTH_MAX, a);
    if (json_next(&r) != JSON_OBJECT_BEGIN)
        return r.failed == ERR_NOMEM ? ERR_NOMEM : ERR_INVALID;
    while ((event = json_next(&r)) == JSON_KEY) {
        bool wanted = slice_equal_str(r.text, key);
        struct objstore_value value;
        event = json_next(&r);
        int rc = event == JSON_ERROR ? ERR_INVALID : value_of(&r, event, &value);
        if (rc != 0)
            return r.failed == ERR_NOMEM ? ERR_NOMEM : rc;
        if (wanted)
            *out = value;
    }
    return event == JSON_OBJECT_END ? 0 : r.failed == ERR_NOMEM ? ERR_NOMEM : ERR_INVALID;
}

int objstore_member_text(struct slice object, const char *key, struct arena *a, const char **out,
                         struct err_text *why)
{
    struct objstore_value value;
    int rc = objstore_member(object, key, a, &value);
    *out = "";
    if (rc != 0)
        return err_set(why, rc, "%s", rc == ERR_NOMEM ? err_text_of(rc) : "invalid JSON");
    if (value.kind == OBJSTORE_JSON_ABSENT)
        return 0;
    if (value.kind != OBJSTORE_JSON_STRING)
        return err_set(why, ERR_INVALID, "%s is not a string", key);
    if (value.text.len > 0 && memchr(value.text.data, '\0', value.text.len))
        return err_set(why, ERR_INVALID, "%s contains a NUL character", key);
    *out = arena_dup(a, value.text.data ? (const void *)value.text.data : "", value.text.len);
    return *out ? 0 : err_set(why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
}

int objstore_mark_read(struct slice json, const char *id_key, const char *cluster_key,
                       struct objstore_mark *mark, struct err_text *why)
{
    const char *id = "", *cluster = "";
    struct arena a;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    memset(mark, 0, sizeof(*mark));
    int rc = objstore_member_text(json, id_key, &a, &id, why);
    if (rc == 0)
        rc = objstore_member_text(json, cluster_key, &a, &cluster, why);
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
