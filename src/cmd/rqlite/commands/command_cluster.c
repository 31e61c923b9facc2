/* command_cluster.c — dot-commands about nodes: their status, members, snapshots. */
#include "command.h"
#include "members.h"

#include "notice.h"
#include "reason.h"
#include "target.h"

#include <rq/json/value.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <errno.h>

/* ---- documents ------------------------------------------------------------------------------- */

/* only: NULL, or the member to show. It can be a path such as "store.raft". */
static void show_document(struct session *s, const char *path, const char *only)
{
    const struct json_value *root = session_get(s, path);

    while (only && strchr(only, '.') && !json_member(root, only)) {
        const size_t length = strcspn(only, ".");
        char parent[128];
        text_copy(parent, sizeof(parent), slice_of(only, length));
        root = json_member(root, parent);
        only += length + 1;
    }
    if (root)
        print_nested(&s->text, root, only);
    session_say(s);
}

void command_status(struct session *s, const struct statement_words *w)
{
    show_document(s, "status", w->words[0]);
}

void command_expvar(struct session *s, const struct statement_words *w)
{
    show_document(s, "debug/vars", w->words[0]);
}

void command_nodes(struct session *s, const struct statement_words *w)
{
    if (w->count > 0 && strcmp(w->all, "all") != 0)
        session_error(s, "usage: .nodes [all]");
    else
        show_document(s, w->count ? "nodes?nonvoters" : "nodes", NULL);
}

void command_leader(struct session *s, const struct statement_words *w)
{
    const struct json_value *root = session_get(s, "nodes"), *node = json_first(root);

    (void)w;
    while (node && !json_member_is_true(node, "leader"))
        node = node->next;
    if (node) {
        struct json_value only = *node;
        only.next = NULL;
        print_nested(&s->text, &(struct json_value){.kind = JSON_VALUE_OBJECT, .child = &only},
                     NULL);
        session_say(s);
    } else if (root) {
        session_error(s, "no leader found");
    }
}

void command_extensions(struct session *s, const struct statement_words *w)
{
    const struct json_value *root = session_get(s, "status?key=extensions");
    const struct json_value *parent = json_member(root, "extensions");
    const struct json_value *names = json_member(parent ? parent : root, "names");

    (void)w;
    for (const struct json_value *name = json_first(names); name; name = name->next)
        notice_print(stdout, "%.*s\n", (int)name->text.len, (const char *)name->text.data);
}

/* ---- changes of the cluster ------------------------------------------------------------------ */

/* Sends a change, like session_fetch. id: of the node that it concerns; NULL: none. */
static const struct client_reply *change_send(struct session *s, const char *method,
                                              const char *path, const char *id)
{
    /* As in rqlite's shell, .remove sends no Content-Type and words its error differently. */
    const bool removes = strcmp(method, "DELETE") == 0;
    struct buf body;

    buf_init(&body, 1 << 16);
    if (id) {
        (void)buf_append_str(&body, "{\"id\":");
        print_json_string(&body, slice_str(id));
        (void)buf_append_byte(&body, '}');
    }
    const struct client_request r = {.method = method,
                                     .path = path,
                                     .body = buf_slice(&body),
                                     .content_type = id && !removes ? "application/json" : NULL,
                                     .once = true,
                                     .accepts_204 = true};
    const struct client_reply *reply =
        removes ? session_fetch_or(s, &r, "server responded with: ", ": ") : session_fetch(s, &r);
    buf_fini(&body);
    return reply;
}

void command_ready(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "GET", .path = "readyz", .never_waits = true};
    (void)w;

    const struct client_reply *reply = session_send(s, &r);
    if (reply && reply->status == 401)
        session_refused(s, "", "");
    else if (reply && reply->status / 100 == 4) /* it says nothing about the node's state */
        session_refused(s, "server responded with ", ": ");
    else if (reply)
        (void)puts(reply->status == 200 ? "ready" : "not ready");
}

void command_remove(struct session *s, const struct statement_words *w)
{

    const struct client_reply *reply = change_send(s, "DELETE", "remove", w->all);
    if (reply && buf_len(&reply->body))
        notice_print(stdout, "%.*s", (int)buf_len(&reply->body),
                     (const char *)buf_slice(&reply->body).data);
}

void command_promote(struct session *s, const struct statement_words *w)
{
    (void)change_send(s, "POST", "promote", w->all);
}

void command_demote(struct session *s, const struct statement_words *w)
{
    (void)change_send(s, "POST", "demote", w->all);
}

void command_stepdown(struct session *s, const struct statement_words *w)
{
    (void)change_send(s, "POST", "leader?wait=true", w->count > 0 ? w->all : NULL);
}

void command_snapshot(struct session *s, const struct statement_words *w)
{
    uint64_t trailing = 0;
    char path[64];

    if (w->count > 0 && !text_number(slice_str(w->all), INT64_MAX, &trailing)) {
        session_error(s, "invalid trailing logs value: %s", w->all);
        return;
    }
    (void)snprintf(path, sizeof(path), "snapshot?trailing_logs=%llu", (unsigned long long)trailing);
    (void)change_send(s, "POST", path, NULL);
}

void command_reap(struct session *s, const struct statement_words *w)
{
    const struct client_reply *reply = change_send(s, "POST", "reap", NULL);

    (void)w;
    if (reply)
        (void)printf("snapshots reaped: %llu, WALs checkpointed: %llu\n",
                     (unsigned long long)json_member_u64(reply->json, "snapshots_reaped"),
                     (unsigned long long)json_member_u64(reply->json, "wals_checkpointed"));
}

/* ---- diagnostics of all nodes ---------------------------------------------------------------- */

static void dump_node(struct session *s, FILE *f, const char *address)
{
    static const char *const paths[] = {"status?pretty", "nodes?pretty", "readyz", "debug/vars"};
    const struct client_reply *reply = client_reply(s->client);
    struct err_text why;

    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        const struct client_request r = {.method = "GET", .path = paths[i], .address = address};
        int rc = client_send(s->client, &r, &why);
        (void)fprintf(f, "\n=========================================\nURL: %s/%s\nStatus: %s\n\n",
                      address, r.path, rc == 0 ? reply->status_text : why.text);
        if (rc == 0 && reply->status == 200 && buf_len(&reply->body) > 0)
            (void)fwrite(buf_slice(&reply->body).data, 1, buf_len(&reply->body), f);
        if (ferror(f) || rc == ERR_CANCELED) {
            session_error(s, "Error sysdumping %s: the file is not complete", address);
            return;
        }
    }
}

void command_sysdump(struct session *s, const struct statement_words *w)
{

    struct members *m = members_fetch(s, false);
    if (!m)
        return;
    FILE *f = target_direct(w->all, false);
    for (size_t i = 0; f && i < m->count; i++)
        if (m->nodes[i].address[0] != '\0')
            dump_node(s, f, m->nodes[i].address);
    if (!f || fclose(f) != 0)
        session_error(s, "%s %s: %s", f ? "write" : "open", w->all, reason_of(errno));
    mem_free(m);
}
