/* members.c — fetches the list of nodes and their status. */
#include "members.h"

#include <rq/util/text.h>

struct members *members_fetch(struct session *s, bool with_replicas)
{
    const struct json_value *root = session_get(s, with_replicas ? "nodes?nonvoters" : "nodes");

    if (!root)
        return NULL;
    if (root->count == 0 || root->count > MEMBERS_MAX) {
        session_error(s, "the cluster has %u nodes, this command needs 1 to %d", root->count,
                      MEMBERS_MAX);
        return NULL;
    }
    struct members *m = mem_zalloc(sizeof(*m) + mem_array_bytes(root->count, sizeof(m->nodes[0])));
    if (!m) {
        session_error(s, "out of memory");
        return NULL;
    }
    for (const struct json_value *v = root->child; v; v = v->next) {
        struct members_node *n = &m->nodes[m->count++];
        text_copy(n->id, sizeof(n->id), v->key);
        text_copy(n->address, sizeof(n->address), json_member_text(v, "api_addr"));
        n->leader = json_member_is_true(v, "leader");
        n->voter = json_member_is_true(v, "voter");
        n->reachable = json_member_is_true(v, "reachable");
    }
    return m;
}

const char *members_host(const struct session *s, const struct members_node *n)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]";
    struct slice rest = slice_str(n->address);

    if (!text_take(&rest, client_settings_of(s->client)->scheme) || !text_take(&rest, "://"))
        return NULL;
    const char *host = (const char *)rest.data;
    return host[0] != '\0' && host[strspn(host, allowed)] == '\0' ? host : NULL;
}

/* root: the response to /status. If it is NULL, the text `failure` is shown as the state. */
static void status_store(struct members_node *n, const struct json_value *root, const char *failure)
{
    const struct json_value *store = json_member(root, "store");
    const struct json_value *raft = json_member(store, "raft");
    const struct json_value *sqlite = json_member(store, "sqlite3");
    const struct json_value *checksum = json_member(store, "checksum");

    n->has_status = root != NULL;
    text_copy(n->state, sizeof(n->state),
              root ? json_member_text(raft, "state") : slice_str(failure));
    text_copy(n->checksum, sizeof(n->checksum), json_member_text(checksum, "value"));
    n->checksum_index = json_member_u64(checksum, "index");
    n->applied_index = json_member_u64(raft, "applied_index");
    n->commit_index = json_member_u64(raft, "commit_index");
    n->db_bytes = json_member_u64(sqlite, "db_size");
}

bool members_fetch_status(struct session *s, struct members *m)
{
    for (struct members_node *n = m->nodes; n < m->nodes + m->count; n++) {
        const struct client_request r = {.method = "GET", .path = "status", .address = n->address};
        const struct client_reply *reply = client_reply(s->client);
        struct err_text why;
        if (!members_host(s, n)) {
            if (n->address[0])
                status_store(n, NULL, "no usable address");
            else if (n->reachable)
                status_store(n, NULL, "no HTTP API");
            else
                status_store(n, NULL, "unreachable");
            continue;
        }
        int rc = client_send(s->client, &r, &why);
        if (rc == ERR_CANCELED) {
            session_interrupted(s, false);
            return false;
        }
        if (rc == 0 && reply->status == 200) {
            status_store(n, reply->json, "invalid status");
            text_copy(n->version, sizeof(n->version), client_reply_version(reply));
        } else {
            status_store(n, NULL, rc == 0 ? reply->status_text : "unreachable");
        }
    }
    return true;
}
