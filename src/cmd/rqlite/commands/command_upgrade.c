/* command_upgrade.c — .upgrade shows the cluster version, or confirms a new one (docs/use/upgrade.md). */
#include "command.h"

#include "confirm.h"

#include <inttypes.h>
#include <rq/util/text.h>

enum { TABLE_BYTES_MAX = 1 << 16 };

static void nodes_show(struct session *s, const struct json_value *nodes)
{
    struct buf json;

    buf_init(&json, TABLE_BYTES_MAX);
    (void)buf_append_str(&json, "{\"columns\":[\"id\",\"supports\"],\"values\":[");
    for (const struct json_value *n = json_first(nodes); n; n = n->next) {
        (void)buf_append_byte(&json, '[');
        print_json_string(&json, json_member_text(n, "id"));
        if (json_member_is_true(n, "connected"))
            (void)buf_printf(&json, ",\"%" PRIu64 " to %" PRIu64 "\"", json_member_u64(n, "min"),
                             json_member_u64(n, "max"));
        else
            (void)buf_append_str(&json, ",\"unknown: not connected\"");
        (void)buf_append_str(&json, n->next ? "]," : "]");
    }
    (void)buf_append_str(&json, "]}");
    session_write_table(s, buf_slice(&json));
    buf_fini(&json);
}

static void version_show(struct session *s)
{
    const struct json_value *state = session_get(s, "cluster-version");

    if (!state)
        return;
    const uint64_t version = json_member_u64(state, "version");
    const uint64_t pending = json_member_u64(state, "pending");
    const uint64_t available = json_member_u64(state, "available");
    nodes_show(s, json_member(state, "nodes"));
    (void)printf("The cluster version is %" PRIu64 ".\n", version);
    if (pending)
        (void)printf("Version %" PRIu64 " is being confirmed. Do not roll back a node now.\n",
                     pending);
    else if (available > version)
        (void)printf("All nodes support version %" PRIu64 ". Confirm it with .upgrade %" PRIu64
                     "; after that, no node can be rolled back.\n",
                     available, available);
}

static void version_confirm(struct session *s, uint64_t version)
{
    char body[64];

    (void)snprintf(body, sizeof(body), "{\"version\":%" PRIu64 "}", version);
    const struct client_request r = {.method = "POST",
                                     .path = "cluster-version",
                                     .body = slice_str(body),
                                     .content_type = "application/json",
                                     .once = true};
    if (session_fetch(s, &r))
        (void)printf("The cluster version is now %" PRIu64 ".\n", version);
}

void command_upgrade(struct session *s, const struct statement_words *w)
{
    uint64_t version;

    if (w->count == 0)
        version_show(s);
    else if (!text_number(slice_str(w->all), UINT16_MAX, &version))
        session_error(s, "invalid cluster version '%s'. Use the number that .upgrade shows",
                      w->all);
    else if (!confirm_applies(s) || confirm_ask(s))
        version_confirm(s, version);
}
