/* peer_handshake.c — creates and validates WIRE_HELLO. An address may now belong to another node,
 * or a node may have lost its data directory. Then no Raft message may be exchanged. */
#include "peer_int.h"
#include <rq/util/assert.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>

#include <stdio.h>

/* A connection of rqlite begins with one byte that selects a service. Raft continues with the type
 * of a request and a MessagePack map. The cluster service continues with a u64 length and a
 * Protocol Buffers message whose first field is the command. */
enum {
    RQLITE_RAFT = 1,
    RQLITE_CLUSTER = 2,
    RQLITE_RAFT_TYPE_MAX = 4,
    RQLITE_COMMAND_AT = 10,
    RQLITE_NOTIFY = 7,
    RQLITE_JOIN = 8,
};

int peer_handshake_put(struct peer_conn_state *conn)
{
    const struct peer_self *self = &conn->set->self;
    char padded[WIRE_TEXT_MAX + 1];
    struct wire_hello h = {
        .protocol_min = conn->set->config.protocol_min,
        .protocol_max = conn->set->config.protocol_max,
        .cluster_id = self->cluster_id,
        .store_id = self->store_id,
        .start_id = self->start_id,
        .id = self->id,
        .expect_id = conn->expect_id,
        .expect_store_id = conn->expect_store_id,
        .name = slice_str(self->name),
        .raft_addr = slice_str(self->raft_addr),
        .api_url = slice_str(self->api_url),
        .version = slice_str(self->version),
        .sqlite = slice_str(self->sqlite),
    };

    ASSERT(!conn->was_open);
    ASSERT(conn->challenged || !conn->set->config.secrets || conn->set->config.secret_is_optional);
    if (conn->is_anonymous) {
        h.name = slice_str("(anonymous)");
        h.id = wire_member_id(h.name);
        h.cluster_id = 0;
        h.store_id = h.id;
    }
    /* The frame begins with the low byte of its length. rqlite must not take that for a service:
     * it would interpret the rest of the frame, and can fail. */
    size_t low = wire_hello_bytes(&h) % 256;
    if (low == RQLITE_RAFT || low == RQLITE_CLUSTER) {
        (void)snprintf(padded, sizeof(padded), "%s  ", self->version);
        h.version = slice_str(padded);
    }
    (void)wire_hello_put(peer_output_begin(conn, WIRE_HELLO, 0), &h);
    return peer_secret_commit(conn);
}

/* An expected id of 0 accepts any id. */
static bool contradicts(uint64_t expected, uint64_t actual)
{
    return expected != 0 && expected != actual;
}

/* Limits log lines to one per PEER_FOREIGN_MS, because the node will connect again and again. */
static bool foreign_log_is_due(struct peer_set *s)
{
    uint64_t now = env_now_ns(s->env);

    if (s->foreign_ns && now - s->foreign_ns < PEER_FOREIGN_MS * ENV_MS_NS)
        return false;
    s->foreign_ns = now;
    return true;
}

/* Field 1 of the replies to JOIN and NOTIFY is an error text, which rqlite logs. */
static void rqlite_reply(struct peer_conn_state *conn)
{
    static const char text[] = "that node is another implementation with its own protocol between "
                               "nodes: rqlite cannot be in one cluster with it";
    uint8_t head[10] = {[8] = 0x0a, [9] = sizeof(text) - 1};
    const struct slice parts[] = {slice_of(head, sizeof(head)), slice_str(text)};

    static_assert(sizeof(text) <= 128, "the length is one byte");
    put_u64(head, 2 + parts[1].len);
    conn->replies_to_rqlite = env_stream_write(conn->stream, parts, 2, PEER_HELLO_BYTES_MAX) == 0;
}

int peer_handshake_detect_rqlite(struct peer_conn_state *conn, struct slice bytes)
{
    const uint8_t *b = bytes.data;

    if (bytes.len == 0 || (b[0] != RQLITE_RAFT && b[0] != RQLITE_CLUSTER))
        return 0;
    if (bytes.len <= RQLITE_COMMAND_AT)
        return ERR_EOF;
    /* Other programs can begin with the same byte, so the next bytes must fit too. */
    const bool is_raft = b[0] == RQLITE_RAFT && b[1] <= RQLITE_RAFT_TYPE_MAX && b[2] >= 0x80;
    const bool is_cluster = b[0] == RQLITE_CLUSTER && get_u32(b + 5) == 0; /* a length below 4 GB */
    if (!is_raft && !is_cluster)
        return 0;
    bool joins = is_cluster &&
                 (b[RQLITE_COMMAND_AT] == RQLITE_JOIN || b[RQLITE_COMMAND_AT] == RQLITE_NOTIFY);
    if (joins)
        rqlite_reply(conn);
    if ((joins || is_raft) && foreign_log_is_due(conn->set))
        env_warn(conn->set->env, "cluster",
                 "refusing a node of rqlite: it has another protocol between nodes, so the two "
                 "programs cannot be in one cluster; copy its data with .migrate in the shell");
    return ERR_VERSION;
}

static void foreign_log(struct peer_set *s, const struct wire_hello *h)
{
    if (!foreign_log_is_due(s))
        return;
    env_warn(
        s->env, "cluster",
        "refusing node %.*s at %.*s, version %.*s: it supports protocol versions %u to %u, this "
        "node %u to %u",
        (int)h->name.len, (const char *)h->name.data, (int)h->raft_addr.len,
        (const char *)h->raft_addr.data, (int)h->version.len, (const char *)h->version.data,
        h->protocol_min, h->protocol_max, s->config.protocol_min, s->config.protocol_max);
}

int peer_handshake_check(const struct peer_conn_state *conn, const struct wire_hello *h,
                         uint16_t *protocol)
{
    const struct peer_self *self = &conn->set->self;
    const struct peer_config *config = &conn->set->config;

    ASSERT(conn->state == PEER_HANDSHAKE);
    *protocol = wire_protocol_common(config->protocol_min, config->protocol_max, h);
    if (*protocol == 0) {
        foreign_log(conn->set, h);
        if (conn->set->events->incompatible)
            conn->set->events->incompatible(conn->set->ctx, conn->number, h);
        return ERR_VERSION;
    }
    if (h->cluster_id != 0 && !conn->is_anonymous && contradicts(self->cluster_id, h->cluster_id))
        return ERR_IDENTITY;
    if (contradicts(h->expect_id, self->id) || contradicts(h->expect_store_id, self->store_id))
        return ERR_IDENTITY;
    if (contradicts(conn->expect_id, h->id) || contradicts(conn->expect_store_id, h->store_id))
        return ERR_IDENTITY;
    return 0;
}

int peer_handshake_refuse(struct peer_conn_state *conn, int rc, const struct wire_hello *h)
{
    struct peer_set *s = conn->set;
    struct err_text why = {""};
    struct wire_answer a = {.cluster_id = s->self.cluster_id, .leader_addr = slice_of(NULL, 0)};

    ASSERT(conn->out_ready == 0); /* this node's WIRE_HELLO is not sent */
    a.rc = s->events->refusing(s->ctx, rc, h, &why);
    a.text = slice_str(why.text);
    (void)wire_answer_put(peer_output_begin(conn, WIRE_REFUSED, 0), &a);
    int failed = peer_secret_commit(conn);
    return failed ? failed : peer_output_flush(conn);
}

/* The reply has no proof and no facts about the cluster: anyone can cause it. */
static int denial_send(struct peer_conn_state *conn, const char *text)
{
    const struct wire_answer a = {.rc = ERR_DENIED, .text = slice_str(text)};

    ASSERT(conn->state == PEER_HANDSHAKE);
    (void)wire_answer_put(peer_output_begin(conn, WIRE_REFUSED, 0), &a);
    int failed = peer_output_commit(conn);
    return failed ? failed : peer_output_flush(conn);
}

int peer_handshake_deny(struct peer_conn_state *conn)
{
    struct peer_set *s = conn->set;
    const char *text = conn->challenged ? "the nodes have different secrets in -node-secret-file"
                                        : "the connecting node lacks -node-secret-file";

    env_log_limited(s->env, &s->denied_limit, ENV_LOG_WARN, "cluster",
                    "refusing a connection from %s: %s", env_stream_peer(conn->stream), text);
    return denial_send(conn, text);
}

int peer_handshake_decline(struct peer_conn_state *conn)
{
    if (conn->dialled || conn->is_declined)
        return ERR_PROTOCOL;
    conn->is_declined = true;
    return denial_send(conn, "only the connecting node has -node-secret-file");
}

void peer_self_copy(struct peer_self *dst, const struct peer_self *src)
{
    *dst = *src;
    dst->name = mem_must_strdup(src->name);
    dst->raft_addr = mem_must_strdup(src->raft_addr);
    dst->api_url = mem_must_strdup(src->api_url);
    dst->version = mem_must_strdup(src->version);
    dst->sqlite = mem_must_strdup(src->sqlite);
}

void peer_self_free(struct peer_self *self)
{
    mem_free((void *)(uintptr_t)self->name);
    mem_free((void *)(uintptr_t)self->raft_addr);
    mem_free((void *)(uintptr_t)self->api_url);
    mem_free((void *)(uintptr_t)self->version);
    mem_free((void *)(uintptr_t)self->sqlite);
    memset(self, 0, sizeof(*self));
}
