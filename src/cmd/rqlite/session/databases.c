/* databases.c — reads all pages of the list of databases. */
#include "databases.h"

#include <rq/http.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>

bool databases_name_check(struct session *s, const char *name)
{
    if (wire_database_name_is_valid(slice_str(name)))
        return true;
    session_error(s, CLIENT_INVALID_DATABASE, name);
    return false;
}

static const struct json_value *page_get(struct session *s, const char *pattern, const char *after)
{
    struct buf path;

    buf_init(&path, SIZE_MAX / 4);
    (void)buf_append_str(&path, "databases?limit=1000&match=");
    http_percent_encode(&path, slice_str(pattern), false);
    (void)buf_printf(&path, "%s%s", after[0] ? "&after=" : "", after);
    const char *text = text_terminate(&path);
    const struct json_value *page = path.failed ? NULL : session_get(s, text);
    if (path.failed)
        session_error(s, "out of memory");
    buf_fini(&path);
    return page;
}

bool databases_list(struct session *s, const char *pattern, databases_put_fn *put, struct buf *out)
{
    char after[WIRE_DATABASE_MAX + 1] = "", next[sizeof(after)];

    for (;;) {
        const struct json_value *page = page_get(s, pattern, after);
        if (!page)
            return false;
        const struct json_value *list = json_member(page, "databases"), *d = json_first(list);
        for (; d && wire_database_name_is_valid(json_member_text(d, "name")); d = d->next)
            put(out, d);
        (void)text_copy(next, sizeof(next), json_member_text(page, "next"));
        const bool advances =
            wire_database_name_is_valid(slice_str(next)) && strcmp(next, after) > 0;
        const bool has_invalid_name = d != NULL;
        if (!list || has_invalid_name || out->failed || (next[0] && !advances)) {
            session_error(s, "the list of databases is invalid or too long");
            return false;
        }
        if (!next[0])
            return true;
        memcpy(after, next, sizeof(after));
    }
}
