/* members.c — fetches the list of nodes and their status. */
#include "members.h"

#include "document.h"

static void copy(char *to, size_t cap, struct slice text)
{
    size_t len = text.len < cap ? text.len : cap - 1;
    if (len > 0)
        memcpy(to, text.data, len);
    to[len] = '\0';
}

static bool is_true(const struct json_value *object, const char *key)
{
    const struct json_value *v = json_member(object, key);
    return v && v->kind == JSON_VALUE_TRUE;
}

struct members *members_fetch(struct session *s)
{
    struct members *m = NULL;
    struct document d;

    if (document_fetch(s, &d, "nodes?nonvoters")) {
        if (d.root->count == 0 || d.root->count > MEMBERS_MAX)
            session_error(s, "the cluster has %u nodes, this command needs 1 to %d", d.root->count,
                          MEMBERS_MAX);
        else if ((m = mem_zalloc(sizeof(*m) + d.root->count * sizeof(m->nodes[0]))) == NULL)
            session_error(s, "out of memory");
    }
    for (const struct json_value *v = m ? d.root->child : NULL; v; v = v->next) {
        struct members_node *n = &m->nodes[m->count++];
        copy(n->id, sizeof(n->id), v->key);
        copy(n->address, sizeof(n->address), json_member_text(v, "api_addr"));
        n->leader = is_true(v, "leader");
        n->voter = is_true(v, "voter");
        n->reachable = is_true(v, "reachable");
    }
    document_fini(&d);
    return m;
}

const char *members_host(const struct session *s, const struct members_node *n)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]";
    const char *scheme = client_settings_of(s->client)->scheme;
    size_t len = strlen(scheme);
    const char *host = n->address + len + 3;

    if (strncmp(n->address, scheme, len) != 0 || strncmp(n->address + len, "://", 3) != 0)
        return NULL;
    return host[0] != '\0' && host[strspn(host, allowed)] == '\0' ? host : NULL;
}

/* root NULL: there is no status, because of failure. */
static void status_store(struct members_node *n, const struct json_value *root, const char *failure)
{
    const struct json_value *store = json_member(root, "store");
    const struct json_value *raft = json_member(store, "raft");
    const struct json_value *sqlite = json_member(store, "sqlite3");
    const struct json_value *checksum = json_member(store, "checksum");

    n->has_status = root != NULL;
    copy(n->state, sizeof(n->state), root ? json_member_text(raft, "state") : slice_str(failure));
    copy(n->version, sizeof(n->version), json_member_text(json_member(root, "build"), "version"));
    copy(n->checksum, sizeof(n->checksum), json_member_text(checksum, "value"));
    n->checksum_index = json_member_u64(checksum, "index");
    n->applied_index = json_member_u64(raft, "applied_index");
    n->commit_index = json_member_u64(raft, "commit_index");
    n->db_bytes = json_member_u64(sqlite, "db_size");
    n->wal_bytes = json_member_u64(sqlite, "wal_size");
}

/* Returns the result of client_send. */
static int status_fetch(struct session *s, struct members_node *n)
{
    const struct client_request r = {.method = "GET", .path = "status", .address = n->address};
    struct client_reply reply;
    struct err_text why;
    struct arena arena;

    buf_init(&reply.body, 0);
    arena_init(&arena, 1 << 26);
    int rc = client_send(s->client, &r, &reply, &why);
    if (rc == 0 && reply.status == 200)
        status_store(n, json_value_parse(buf_slice(&reply.body), &arena), "invalid status");
    else
        status_store(n, NULL, rc == 0 ? reply.status_text : "unreachable");
    arena_fini(&arena);
    buf_fini(&reply.body);
    return rc;
}

bool members_fetch_status(struct session *s, struct members *m)
{
    for (struct members_node *n = m->nodes; n < m->nodes + m->count; n++) {
        if (!members_host(s, n)) {
            status_store(n, NULL, n->address[0] ? "no usable address" : "unreachable");
        } else if (status_fetch(s, n) == ERR_CANCELED) {
            session_interrupted(s, false);
            return false;
        }
    }
    return true;
}
