/* json_fields.c — typed access to the fields of an object. */
#include <rq/json/fields.h>

int json_fields_fail(struct json_fields *f, const char *key, const char *problem)
{
    if (f->rc == 0)
        f->rc = err_set(f->why, ERR_INVALID, "%s %s", key, problem);
    return f->rc;
}

const struct json_value *json_fields_parse(struct json_fields *f, struct slice text)
{
    struct json_value *root;
    const int rc = json_value_read(text, 0, f->arena, &root);

    if (rc == 0 && root->kind == JSON_VALUE_OBJECT)
        return root;
    if (f->rc == 0)
        f->rc = rc == ERR_NOMEM ? err_set(f->why, rc, "%s", err_text_of(rc))
                                : err_set(f->why, ERR_INVALID, "invalid JSON");
    return NULL;
}

const struct json_value *json_field(const struct json_value *object, const char *key)
{
    const struct json_value *last = NULL;

    for (const struct json_value *m = json_member(object, key); m; m = m->next)
        last = slice_equal_str(m->key, key) ? m : last;
    return last && last->kind != JSON_VALUE_NULL ? last : NULL;
}

const char *json_field_text(struct json_fields *f, const struct json_value *object, const char *key)
{
    const struct json_value *v = json_field(object, key);

    if (!v || f->rc != 0)
        return "";
    const char *text = arena_dup(f->arena, v->text.data, v->text.len);
    if (!text)
        f->rc = err_set(f->why, ERR_NOMEM, "%s", err_text_of(ERR_NOMEM));
    else if (v->kind != JSON_VALUE_STRING)
        (void)json_fields_fail(f, key, "is not a string");
    else if (strlen(text) < v->text.len)
        (void)json_fields_fail(f, key, "contains a NUL character");
    else
        return text;
    return "";
}

bool json_field_bool(struct json_fields *f, const struct json_value *object, const char *key)
{
    const struct json_value *v = json_field(object, key);

    if (v && v->kind != JSON_VALUE_TRUE && v->kind != JSON_VALUE_FALSE)
        (void)json_fields_fail(f, key, "is not a boolean");
    return v && v->kind == JSON_VALUE_TRUE;
}

void json_put_text(struct json_writer *w, const char *key, const char *value)
{
    json_key_str(w, key);
    json_string_str(w, value);
}

void json_put_slice(struct json_writer *w, const char *key, struct slice value)
{
    json_key_str(w, key);
    json_string(w, value);
}

void json_put_i64(struct json_writer *w, const char *key, int64_t value)
{
    json_key_str(w, key);
    json_i64(w, value);
}

void json_put_u64(struct json_writer *w, const char *key, uint64_t value)
{
    json_key_str(w, key);
    json_u64(w, value);
}

void json_put_bool(struct json_writer *w, const char *key, bool value)
{
    json_key_str(w, key);
    json_bool(w, value);
}

void json_put_seconds(struct json_writer *w, const char *key, uint64_t ns)
{
    json_key_str(w, key);
    json_real(w, (double)ns / 1e9);
}
