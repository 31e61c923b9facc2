/* databases.c — reads all pages of the list of databases. */
#include "databases.h"

#include "progress.h"
#include "repeat.h"

#include <rq/http.h>
#include <rq/util/text.h>
#include <rq/wire/catalog.h>

enum { ELECTION_MS = 20 * 1000, PAUSE_MS = 500 };

bool databases_name_check(struct session *s, const char *name)
{
    if (wire_database_name_is_valid(slice_str(name)))
        return true;
    session_error(s, CLIENT_INVALID_DATABASE, name);
    return false;
}

/* Like session_get, but it waits for a change of leader. */
static const struct json_value *get_with_retries(struct session *s, const char *path)
{
    const struct client_request r = {.method = "GET", .path = path};
    const int64_t until_ms = progress_clock_ms() + ELECTION_MS;
    const struct client_reply *reply = session_send(s, &r);

    while (reply && reply->status >= 500 && progress_clock_ms() < until_ms) {
        repeat_pause_until(progress_clock_ms() + PAUSE_MS);
        reply = session_send(s, &r);
    }
    if (reply && reply->status == 200 && reply->json)
        return reply->json;
    if (reply)
        session_refused(s, "server responded with ", ": ");
    return NULL;
}

static const struct json_value *page_get(struct session *s, const char *pattern, const char *after)
{
    struct buf path;

    buf_init(&path, SIZE_MAX / 4);
    (void)buf_append_str(&path, "databases?limit=1000&match=");
    http_percent_encode(&path, slice_str(pattern), false);
    (void)buf_printf(&path, "%s%s", after[0] ? "&after=" : "", after);
    const char *text = text_terminate(&path);
    const struct json_value *page = path.failed ? NULL : get_with_retries(s, text);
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
