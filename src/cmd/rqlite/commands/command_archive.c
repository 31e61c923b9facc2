/* command_archive.c — commands for the automatic backup: list what it can restore
 * (reference/backups.md, "Reports"), make it now, and restore a dropped database from it. */
#include "command.h"

#include "members.h"

#include <rq/json/value.h>

static void member_put(struct buf *out, const char *before, const struct json_value *v,
                       const char *key)
{
    (void)buf_append_str(out, before);
    (void)buf_append_slice(out, json_member_text(v, key));
}

/* Only the leader has the current list. Returns its status, or else that of the current node, like
 * session_get. */
static const struct json_value *leader_status_get(struct session *s)
{
    struct members *m = members_fetch(s, false);
    bool has_answered = false;
    struct err_text ignored;

    if (!m)
        return NULL;
    for (const struct members_node *n = m->nodes; n < m->nodes + m->count; n++) {
        const struct client_request r = {.method = "GET", .path = "status", .address = n->address};
        if (n->leader && members_host(s, n))
            has_answered =
                client_send(s->client, &r, &ignored) == 0 && client_reply(s->client)->status == 200;
    }
    mem_free(m);
    if (has_answered)
        return client_reply(s->client)->json;
    (void)fputs("No leader has responded, so this list may be out of date.\n", stderr);
    return session_get(s, "status");
}

void command_archive_list(struct session *s)
{
    const struct json_value *root = leader_status_get(s);
    const struct json_value *archive = json_member(json_member(root, "auto_backups"), "archive");

    if (root && !archive)
        session_error(
            s, "this node has no log archive: set \"archive\": true in the file of -auto-backup");
    if (!archive)
        return;
    const struct json_value *ranges = json_member(archive, "ranges");
    for (const struct json_value *r = json_first(ranges); r; r = r->next) {
        member_put(&s->text, "cluster ", r, "cluster");
        member_put(&s->text, ": index ", r, "first_index");
        member_put(&s->text, " to ", r, "last_index");
        if (json_member(r, "first_time")) {
            member_put(&s->text, ", time ", r, "first_time");
            member_put(&s->text, " to ", r, "last_time");
        }
        (void)buf_append_byte(&s->text, '\n');
    }
    if (buf_len(&s->text) == 0)
        (void)buf_append_str(&s->text, "No restorable moment is known yet.\n");
    member_put(&s->text, "This cluster: ", archive, "cluster");
    if (json_member(archive, "ranges_time"))
        member_put(&s->text, "\nAs of: ", archive, "ranges_time");
    if (json_member(archive, "error"))
        member_put(&s->text, "\nLast error: ", archive, "error");
    (void)buf_append_byte(&s->text, '\n');
    session_say(s);
}

/* These requests last as long as the data needs, so they have no time limit. */
static const struct client_reply *post_and_wait(struct session *s, const char *path)
{
    const struct client_request r = {.method = "POST", .path = path, .once = true};
    const int64_t timeout_ms = client_settings_of(s->client)->timeout_ms;

    client_set_timeout(s->client, 0);
    const struct client_reply *reply = session_fetch(s, &r);
    client_set_timeout(s->client, timeout_ms);
    return reply;
}

void command_archive_now(struct session *s)
{
    const struct client_reply *reply = post_and_wait(s, "auto-backup");

    if (reply)
        (void)printf("The automatic backup has all databases up to index %llu.\n",
                     (unsigned long long)json_member_u64(reply->json, "index"));
}

void command_archive_restore(struct session *s, const char *name)
{
    enum { WAIT_MS = 120 * 1000 }; /* for the archive to have the drop, unless .timeout is set */
    char path[160];

    (void)snprintf(path, sizeof(path), "databases/%s/db/restore?timeout=%lldms", name,
                   (long long)(s->requests.timeout_ms ? s->requests.timeout_ms : WAIT_MS));
    const struct client_reply *reply = post_and_wait(s, path);
    if (!reply)
        return;
    if (!s->batch)
        (void)printf("The database %s was restored as the automatic backup last had it.\n", name);
    if (!json_member(reply->json, "notice"))
        return;
    member_put(&s->text, "", reply->json, "notice");
    (void)buf_append_byte(&s->text, '\n');
    session_say(s);
}
