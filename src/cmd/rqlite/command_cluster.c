/* command_cluster.c — dot-commands about nodes: their status, members, snapshots. */
#include "command.h"

#include "document.h"
#include "reason.h"

#include <rq/json/value.h>
#include <rq/util/mem.h>

#include <errno.h>

enum { ARENA_MAX = 1 << 28 };

/* ---- documents ------------------------------------------------------------------------------- */

static void say_nested(const struct json_value *root, const char *only)
{
    struct buf out;
    buf_init(&out, SIZE_MAX / 4);
    print_nested(&out, root, only);
    session_say(&out);
    buf_fini(&out);
}

static void show_document(struct session *s, const char *path, const char *only)
{
    struct document d;
    if (document_fetch(s, &d, path))
        say_nested(d.root, only);
    document_fini(&d);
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
    show_document(s, w->count ? "nodes?nonvoters" : "nodes", NULL);
}

void command_leader(struct session *s, const struct statement_words *w)
{
    struct document d;
    (void)w;

    if (document_fetch(s, &d, "nodes")) {
        const struct json_value *node = d.root->child;
        while (node && (!json_member(node, "leader") ||
                        json_member(node, "leader")->kind != JSON_VALUE_TRUE))
            node = node->next;
        if (node) {
            struct json_value only = *node;
            only.next = NULL;
            const struct json_value root = {.kind = JSON_VALUE_OBJECT, .child = &only, .count = 1};
            say_nested(&root, NULL);
        } else {
            session_error(s, "no leader found");
        }
    }
    document_fini(&d);
}

void command_extensions(struct session *s, const struct statement_words *w)
{
    struct document d;
    (void)w;

    if (document_fetch(s, &d, "status?key=extensions")) {
        const struct json_value *parent = json_member(d.root, "extensions");
        const struct json_value *names = json_member(parent ? parent : d.root, "names");
        for (const struct json_value *name = names ? names->child : NULL; name; name = name->next)
            (void)printf("%.*s\n", (int)name->text.len, (const char *)name->text.data);
    }
    document_fini(&d);
}

/* ---- changes of the cluster ------------------------------------------------------------------ */

/* Sends a request. Returns true for status 200 or 204; otherwise prints a message. */
static bool order(struct session *s, const struct client_request *r, struct client_reply *reply,
                  const char *lead)
{
    if (!session_send(s, r, reply))
        return false;
    if (reply->status == 200 || reply->status == 204)
        return true;
    session_refused(s, reply, lead, ": ");
    return false;
}

/* {"id":"…"} */
static void put_id(struct buf *out, const char *id)
{
    (void)buf_append_str(out, "{\"id\":");
    print_json_string(out, slice_str(id));
    (void)buf_append_byte(out, '}');
}

void command_ready(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "GET", .path = "readyz"};
    struct client_reply reply;
    (void)w;

    buf_init(&reply.body, 0);
    if (session_send(s, &r, &reply)) {
        if (reply.status == 401)
            session_refused(s, &reply, "", "");
        else
            (void)printf("%s\n", reply.status == 200 ? "ready" : "not ready");
    }
    buf_fini(&reply.body);
}

void command_remove(struct session *s, const struct statement_words *w)
{
    struct client_reply reply;
    struct buf body;

    if (w->count == 0) {
        session_error(s, "please specify a node ID to remove");
        return;
    }
    buf_init(&reply.body, 0);
    buf_init(&body, 1 << 16);
    put_id(&body, w->all);
    const struct client_request r = {
        .method = "DELETE", .path = "remove", .body = buf_slice(&body), .once = true};
    if (order(s, &r, &reply, "server responded with: ") && buf_len(&reply.body))
        (void)printf("%.*s", (int)buf_len(&reply.body), (const char *)buf_slice(&reply.body).data);
    buf_fini(&body);
    buf_fini(&reply.body);
}

void command_stepdown(struct session *s, const struct statement_words *w)
{
    struct client_reply reply;
    struct buf body;

    buf_init(&reply.body, 0);
    buf_init(&body, 1 << 16);
    if (w->count > 0)
        put_id(&body, w->all);
    const struct client_request r = {.method = "POST",
                                     .path = "leader?wait=true",
                                     .body = buf_slice(&body),
                                     .content_type = w->count ? "application/json" : NULL,
                                     .once = true};
    (void)order(s, &r, &reply, "server responded with ");
    buf_fini(&body);
    buf_fini(&reply.body);
}

void command_snapshot(struct session *s, const struct statement_words *w)
{
    struct client_reply reply;
    char path[64] = "snapshot?trailing_logs=0";

    if (w->count > 0) {
        size_t digits = strspn(w->all, "0123456789");
        if (w->all[digits] != '\0' || digits > 18) {
            session_error(s, "invalid trailing logs value: %s", w->all);
            return;
        }
        (void)snprintf(path, sizeof(path), "snapshot?trailing_logs=%s", w->all);
    }
    buf_init(&reply.body, 0);
    const struct client_request r = {.method = "POST", .path = path, .once = true};
    (void)order(s, &r, &reply, "server responded with ");
    buf_fini(&reply.body);
}

void command_reap(struct session *s, const struct statement_words *w)
{
    const struct client_request r = {.method = "POST", .path = "reap", .once = true};
    struct client_reply reply;
    struct arena arena;
    (void)w;

    buf_init(&reply.body, 0);
    arena_init(&arena, ARENA_MAX);
    if (order(s, &r, &reply, "server responded with ")) {
        const struct json_value *root = json_value_parse(buf_slice(&reply.body), &arena);
        (void)printf("snapshots reaped: %llu, WALs checkpointed: %llu\n",
                     (unsigned long long)json_member_u64(root, "snapshots_reaped"),
                     (unsigned long long)json_member_u64(root, "wals_checkpointed"));
    }
    arena_fini(&arena);
    buf_fini(&reply.body);
}

/* ---- diagnostics of all nodes ---------------------------------------------------------------- */

/* Writes the response of one node for one endpoint. Returns false if the file cannot be written. */
static bool dump_section(struct session *s, FILE *f, const char *address, const char *path)
{
    const struct client_request r = {.method = "GET", .path = path, .address = address};
    struct client_reply reply;
    struct err_text why;

    buf_init(&reply.body, 0);
    int rc = client_send(s->client, &r, &reply, &why);
    (void)fprintf(f, "\n=========================================\nURL: %s/%s\nStatus: %s\n\n",
                  address, path, rc == 0 ? reply.status_text : why.text);
    if (rc == 0 && reply.status == 200 && buf_len(&reply.body) > 0)
        (void)fwrite(buf_slice(&reply.body).data, 1, buf_len(&reply.body), f);
    buf_fini(&reply.body);
    return !ferror(f) && rc != ERR_CANCELED;
}

static void dump_node(struct session *s, FILE *f, struct slice address)
{
    static const char *const paths[] = {"status?pretty", "nodes?pretty", "readyz", "debug/vars"};
    char text[300];

    (void)snprintf(text, sizeof(text), "%.*s", (int)address.len, (const char *)address.data);
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++)
        if (!dump_section(s, f, text, paths[i])) {
            session_error(s, "Error sysdumping %s: the file is not complete", text);
            return;
        }
}

void command_sysdump(struct session *s, const struct statement_words *w)
{
    struct document d;

    if (w->count == 0) {
        session_error(s, "please specify an output file for the sysdump");
        return;
    }
    if (document_fetch(s, &d, "nodes")) {
        char reason[REASON_MAX];
        FILE *f = fopen(w->all, "wb");
        for (const struct json_value *node = f ? d.root->child : NULL; node; node = node->next)
            if (json_member_text(node, "api_addr").len > 0)
                dump_node(s, f, json_member_text(node, "api_addr"));
        if (!f || fclose(f) != 0)
            session_error(s, "%s %s: %s", f ? "write" : "open", w->all, reason_of(errno, reason));
    }
    document_fini(&d);
}
