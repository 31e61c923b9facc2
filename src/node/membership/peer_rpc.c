/* peer_rpc.c — sends requests to other nodes: join, notify, remove a member, step down, upgrade,
 * member information, identity. Each request has a timer and a connection, and done() is called exactly once. */
#include "membership_module_int.h"
#include <rq/util/endian.h>

enum { RPC_HOPS_MAX = 10 };

static void rpc_free(struct peer_rpc *rpc)
{
    struct node *n = rpc->node;

    ASSERT(n->membership->rpc_count > 0);
    ASSERT(!list_empty(&rpc->link));
    env_timer_disarm(&rpc->timer);
    env_turn_cancel(&rpc->turn);
    list_remove(&rpc->link);
    n->membership->rpc_count--;
    if (rpc->own_conn && rpc->conn)
        peer_conn_close(n->peers, rpc->conn);
    mem_free(rpc);
}

static void rpc_end(struct peer_rpc *rpc, int rc, const struct wire_meta *meta, const char *why)
{
    node_done_fn *done = rpc->done;
    void (*meta_done)(void *, int, const struct wire_meta *, const char *) = rpc->meta_done;
    node_identity_fn *identity_done = rpc->identity_done;
    void *ctx = rpc->ctx;
    char text[WIRE_TEXT_MAX + 1];

    ASSERT((rpc->kind == RPC_META) == (meta_done != NULL));
    if (!why)
        why = rc ? err_text_of(rc) : "";
    (void)snprintf(text, sizeof(text), "%s", why);
    rpc_free(rpc);
    if (meta_done)
        meta_done(ctx, rc, rc == 0 ? meta : NULL, text);
    else if (identity_done)
        identity_done(ctx, rc, NULL, text);
    else
        done(ctx, rc, text);
}

static void rpc_timed_out(struct env_timer *t)
{
    struct peer_rpc *rpc = t->ctx;
    const bool is_silent = peer_awaits_handshake(rpc->node->peers, rpc->conn);

    rpc->node->counters.asks_timed_out++;
    rpc_end(rpc, is_silent ? rpc->silent_rc : ERR_TIMEOUT, NULL,
            "timeout waiting for node to respond");
}

static struct peer_rpc *rpc_new(struct node *n, enum peer_rpc_kind kind, uint64_t timeout_ms,
                                void *ctx)
{
    if (n->membership->rpc_count >= PEER_RPCS_MAX || n->phase != NODE_OPEN)
        return NULL;
    struct peer_rpc *rpc = mem_zalloc(sizeof(*rpc));
    if (!rpc)
        return NULL;
    list_init(&rpc->link);
    rpc->node = n;
    rpc->kind = kind;
    rpc->silent_rc = ERR_TIMEOUT;
    rpc->ctx = ctx;
    env_timer_init(&rpc->timer, n->env, rpc_timed_out, rpc);
    env_timer_arm(&rpc->timer, timeout_ms * ENV_MS_NS);
    list_push_back(&n->membership->rpcs, &rpc->link);
    n->membership->rpc_count++;
    return rpc;
}

static const enum wire_kind rpc_kinds[] = {
    [RPC_JOIN] = WIRE_JOIN_REQ,         [RPC_NOTIFY] = WIRE_NOTIFY_REQ,
    [RPC_RESERVE] = WIRE_NOTIFY_REQ,    [RPC_REMOVE] = WIRE_REMOVE_REQ,
    [RPC_STEPDOWN] = WIRE_STEPDOWN_REQ, [RPC_META] = WIRE_META_REQ,
    [RPC_PROBE] = WIRE_META_REQ,        [RPC_UPGRADE] = WIRE_UPGRADE_REQ,
    [RPC_IDENTITY] = WIRE_IDENTITY_REQ,
};

/* Returns a serial number that increases, also over restarts unless the wall clock went back. In
 * that case other nodes keep a reservation for this node until the reservation expires. */
static uint64_t serial_next(struct node *n)
{
    int64_t wall_ns = env_wall_ns(n->env);

    if (wall_ns > 0 && (uint64_t)wall_ns > n->membership->serial)
        n->membership->serial = (uint64_t)wall_ns;
    else
        n->membership->serial++;
    return n->membership->serial;
}

/* request: content of REMOVE, STEPDOWN and UPGRADE, otherwise NULL. */
static int rpc_send(struct peer_rpc *rpc, const struct node_member_request *request)
{
    struct node *n = rpc->node;

    ASSERT(rpc->stream == 0); /* a request is sent once on a connection */
    ASSERT(rpc->conn != 0);
    ASSERT((request != NULL) ==
           (rpc->kind == RPC_REMOVE || rpc->kind == RPC_STEPDOWN || rpc->kind == RPC_UPGRADE));
    rpc->stream = peer_next_stream(n->peers);
    struct buf *out = peer_frame_begin(n->peers, rpc->conn, rpc_kinds[rpc->kind], rpc->stream);
    if (!out)
        return ERR_RESET;
    if (rpc->own_conn && rpc->kind != RPC_PROBE && rpc->kind != RPC_IDENTITY) {
        struct wire_join j = {.serial = rpc->kind == RPC_JOIN ? 0 : serial_next(n),
                              .name = slice_str(n->name),
                              .addr = slice_str(n->raft_addr),
                              .store_id = n->store_id,
                              .voter = !n->config.non_voter,
                              .reserve = rpc->kind == RPC_RESERVE,
                              .restores = rpc->kind != RPC_JOIN && n->config.awaits_restore};
        if (n->config.peers.join_user) {
            j.user = slice_str(n->config.peers.join_user);
            j.password = slice_str(n->config.peers.join_password);
        }
        (void)wire_join_put(out, &j);
    } else if (rpc->kind == RPC_UPGRADE) {
        struct wire_upgrade u = {request->version, request->user, request->password};
        (void)wire_upgrade_put(out, &u);
    } else if (request) {
        struct wire_member_request o = {request->name, request->user, request->password};
        (void)wire_member_request_put(out, &o);
    } else if (rpc->database_id) {
        uint8_t id[sizeof(uint64_t)];
        put_u64(id, rpc->database_id);
        (void)buf_append(out, id, sizeof(id));
    }
    return peer_frame_send(n->peers, rpc->conn);
}

/* ---- join, notify ---------------------------------------------------------------------------- */

int peer_rpc_dial(struct node *n, enum peer_rpc_kind kind, const char *raft_addr,
                  uint64_t timeout_ms, node_done_fn *done, void *ctx)
{
    struct peer_rpc *rpc = rpc_new(n, kind, timeout_ms, ctx);
    if (!rpc)
        return n->phase == NODE_OPEN ? ERR_FULL : ERR_NOT_READY;
    rpc->done = done;
    rpc->own_conn = true;
    int rc = peer_dial(n->peers, raft_addr, n->config.peers.connect_timeout_ms, &rpc->conn);
    if (rc)
        rpc_free(rpc);
    return rc;
}

int node_join(struct node *n, const char *raft_addr, uint64_t timeout_ms, node_done_fn *done,
              void *ctx)
{
    return peer_rpc_dial(n, RPC_JOIN, raft_addr, timeout_ms, done, ctx);
}

/* The address belongs to this node. The caller closes the connection. */
void peer_rpc_on_own_address(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn == c && rpc->own_conn) {
            rpc->conn = 0;
            rpc_end(rpc, ERR_EXISTS, NULL, "the address is the address of this node");
            return;
        }
    }
}

void peer_rpc_on_connect(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn == c && rpc->stream == 0) {
            (void)rpc_send(rpc, NULL);
            return;
        }
    }
}

bool peer_rpc_is_join(const struct node *n, peer_conn c)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        const struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn == c && rpc->kind == RPC_JOIN)
            return true;
    }
    return false;
}

/* The other node refused the handshake; the answer contains the reason. The connection closes
 * itself. */
void peer_rpc_rejected(struct node *n, peer_conn c, const struct wire_answer *answer)
{
    char text[WIRE_TEXT_MAX + 1] = "";

    if (answer->text.len && answer->text.len <= WIRE_TEXT_MAX)
        memcpy(text, answer->text.data, answer->text.len);
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn != c || !rpc->own_conn)
            continue;
        rpc->conn = 0;
        rpc_end(rpc, answer->rc, NULL, text[0] ? text : NULL);
        return;
    }
}

/* The node is not the leader: connect to the leader that it reports. */
static void join_redirect(struct peer_rpc *rpc, const struct wire_answer *answer)
{
    char addr[WIRE_ADDR_MAX + 1] = "";

    ASSERT(rpc->own_conn);
    if (++rpc->hops > RPC_HOPS_MAX) {
        rpc_end(rpc, ERR_NOT_LEADER, NULL, "max redirects exceeded");
        return;
    }
    if (answer->leader_addr.len == 0 || answer->leader_addr.len > WIRE_ADDR_MAX) {
        rpc_end(rpc, ERR_NO_LEADER, NULL, "no leader");
        return;
    }
    memcpy(addr, answer->leader_addr.data, answer->leader_addr.len);
    /* This node restarted and has been elected since. */
    if (strcmp(addr, rpc->node->raft_addr) == 0) {
        bool leads = rpc->node->view.role == RAFT_LEADER;
        rpc_end(rpc, leads ? 0 : ERR_NO_LEADER, NULL, leads ? "" : "no leader");
        return;
    }
    peer_conn old = rpc->conn;
    rpc->conn = 0;
    rpc->stream = 0;
    peer_conn_close(rpc->node->peers, old);
    int rc =
        peer_dial(rpc->node->peers, addr, rpc->node->config.peers.connect_timeout_ms, &rpc->conn);
    if (rc)
        rpc_end(rpc, rc, NULL, NULL);
}

static void leader_answered(struct peer_rpc *rpc, struct slice body)
{
    struct wire_answer answer;
    char text[WIRE_TEXT_MAX + 1] = "";

    if (wire_answer_get(body, &answer)) {
        rpc_end(rpc, ERR_PROTOCOL, NULL, NULL);
        return;
    }
    if (rpc->kind == RPC_JOIN && answer.rc == ERR_NOT_LEADER) {
        join_redirect(rpc, &answer);
        return;
    }
    if (answer.text.len <= WIRE_TEXT_MAX && answer.text.len)
        memcpy(text, answer.text.data, answer.text.len);
    rpc_end(rpc, answer.rc, NULL, text);
}

/* ---- identity -------------------------------------------------------------------------------- */

int node_inquire(struct node *n, const char *raft_addr, node_identity_fn *done, void *ctx)
{
    return peer_rpc_inquire(n, raft_addr, ERR_TIMEOUT, done, ctx);
}

int peer_rpc_inquire(struct node *n, const char *raft_addr, int silent_rc, node_identity_fn *done,
                     void *ctx)
{
    struct peer_rpc *rpc = rpc_new(n, RPC_IDENTITY, NODE_INQUIRY_MS, ctx);
    if (!rpc)
        return n->phase == NODE_OPEN ? ERR_FULL : ERR_NOT_READY;
    rpc->identity_done = done;
    rpc->silent_rc = silent_rc;
    rpc->own_conn = true;
    const int rc = peer_dial_anonymously(n->peers, raft_addr, NODE_INQUIRY_MS, &rpc->conn);
    if (rc)
        rpc_free(rpc);
    return rc;
}

bool peer_rpc_on_inquiry_connect(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn != c || rpc->kind != RPC_IDENTITY)
            continue;
        (void)rpc_send(rpc, NULL);
        return true;
    }
    return false;
}

static void identity_answered(struct peer_rpc *rpc, struct slice body)
{
    node_identity_fn *done = rpc->identity_done;
    void *ctx = rpc->ctx;
    struct wire_identity identity;
    const int rc = wire_identity_get(body, &identity);

    if (rc) {
        rpc_end(rpc, rc, NULL, NULL);
        return;
    }
    rpc_free(rpc);
    done(ctx, 0, &identity, "");
}

/* ---- remove, step down, meta ----------------------------------------------------------------- */

int peer_rpc_to_leader(struct node *n, enum peer_rpc_kind kind, const struct node_member_request *o,
                       node_done_fn *done, void *ctx)
{
    if (n->view.leader == 0)
        return ERR_NO_LEADER;
    peer_conn c = peer_conns_to(n, n->view.leader);
    if (!c)
        return ERR_REFUSED;
    struct peer_rpc *rpc = rpc_new(n, kind, o->timeout_ms, ctx);
    if (!rpc)
        return ERR_FULL;
    rpc->done = done;
    rpc->conn = c;
    if (o->name.len)
        memcpy(rpc->name, o->name.data, o->name.len);
    const struct wire_member *target = conf_member_by_name(node_conf(n), o->name);
    rpc->of_leader = kind == RPC_REMOVE && target && target->id == n->view.leader;
    n->counters.forwarded.removals += kind == RPC_REMOVE;
    n->counters.forwarded.stepdowns += kind == RPC_STEPDOWN;
    int rc = rpc_send(rpc, o);
    if (rc)
        rpc_free(rpc);
    return rc;
}

void peer_rpc_fill_member_info(const struct node *n, struct wire_meta *m)
{
    memset(m, 0, sizeof(*m));
    m->commit_index = n->view.commit_index;
    m->applied_index = n->events->applied_index(n);
    m->term = n->view.hard.term;
    m->leader = n->view.role == RAFT_LEADER;
    m->ready = n->events->is_ready(n);
    m->api_url = slice_str(n->api_url);
    m->version = slice_str(n->version);

    struct wire_usage u = {.known = true, .disk_bytes = log_writer_stat(n)->disk_bytes};
    uint64_t mapped;
    u.disk_bytes += n->events->database_disk_bytes(n);
    if (n->config.report.memory)
        n->config.report.memory(&u.memory_bytes, &mapped);
    if (n->view.role != RAFT_LEADER)
        u.contact_ms =
            n->view.leader_contact_ms ? node_now_ms(n) - n->view.leader_contact_ms : UINT64_MAX;
    m->usage = u;

    m->behind_count = member_lag_get(n, m->behind);
}

static void meta_self(struct env_turn *t)
{
    struct peer_rpc *rpc = t->ctx;
    struct wire_meta m;

    ASSERT(rpc->member == rpc->node->id);
    rpc->node->counters.self_metas++;
    peer_rpc_fill_member_info(rpc->node, &m);
    rpc_end(rpc, 0, &m, NULL);
}

static void meta_unreachable(struct env_turn *t)
{
    struct peer_rpc *rpc = t->ctx;
    char text[WIRE_TEXT_MAX];

    const char *refusal = cluster_conflict_of(rpc->node, rpc->member);
    if (refusal)
        (void)snprintf(text, sizeof(text), "%s", refusal);
    else
        (void)snprintf(text, sizeof(text), "dial tcp %s: connect: connection refused", rpc->addr);
    rpc_end(rpc, ERR_REFUSED, NULL, text);
}

int node_meta(struct node *n, struct slice name, uint64_t timeout_ms,
              void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
              void *ctx)
{
    return peer_rpc_meta(n, name, 0, timeout_ms, done, ctx);
}

int peer_rpc_meta(struct node *n, struct slice name, uint64_t database_id, uint64_t timeout_ms,
                  void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
                  void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    const struct wire_member *m = conf_member_by_name(node_conf(n), name);
    if (!m)
        return ERR_NOT_FOUND;
    struct peer_rpc *rpc = rpc_new(n, RPC_META, timeout_ms, ctx);
    if (!rpc)
        return ERR_FULL;
    rpc->meta_done = done;
    rpc->database_id = database_id;
    rpc->member = m->id;
    (void)snprintf(rpc->addr, sizeof(rpc->addr), "%s", m->addr);
    rpc->conn = m->id == n->id ? 0 : peer_conns_to(n, m->id);
    if (rpc->conn && rpc_send(rpc, NULL) == 0)
        return 0;
    env_turn_init(&rpc->turn, n->env, m->id == n->id ? meta_self : meta_unreachable, rpc);
    env_turn_schedule(&rpc->turn);
    return 0;
}

/* ---- replies and lost connections ------------------------------------------------------------ */

void peer_rpc_on_reply(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct wire_meta m;

    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs; l = l->next) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        if (rpc->conn != c || rpc->stream != f->stream)
            continue;
        if (rpc->kind == RPC_PROBE) /* another cluster would have refused the handshake */
            rpc_end(rpc, 0, NULL, NULL);
        else if (rpc->kind == RPC_IDENTITY)
            identity_answered(rpc, f->body);
        else if (rpc->kind != RPC_META)
            leader_answered(rpc, f->body);
        else if (wire_meta_get(f->body, &m))
            rpc_end(rpc, ERR_PROTOCOL, NULL, NULL);
        else
            rpc_end(rpc, 0, &m, NULL);
        return;
    }
}

/* Returns true if the leader removes itself at the request of this node. When this node has the
 * entry, it closes its connection to the leader. The committed configuration then shows if the
 * removal succeeded. */
static bool removes_its_leader(const struct node *n, const struct peer_rpc *rpc)
{
    ASSERT(!rpc->of_leader || rpc->kind == RPC_REMOVE);
    return rpc->of_leader && !conf_member_by_name(node_conf(n), slice_str(rpc->name));
}

void peer_rpc_on_conf_committed(struct node *n)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs;) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        l = l->next;
        if (!rpc->awaits_conf)
            continue;
        ASSERT(rpc->conn == 0);
        bool gone = removes_its_leader(n, rpc);
        rpc_end(rpc, gone ? 0 : ERR_RESET, NULL, NULL);
        l = n->membership->rpcs.next; /* done() may have changed the list */
    }
}

void peer_rpc_on_disconnect(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership->rpcs.next; l != &n->membership->rpcs;) {
        struct peer_rpc *rpc = LIST_ENTRY(l, struct peer_rpc, link);
        l = l->next;
        if (rpc->conn != c)
            continue;
        rpc->conn = 0; /* already closed */
        if (removes_its_leader(n, rpc) && !n->view.conf_committed) {
            rpc->awaits_conf = true;
            continue;
        }
        if (removes_its_leader(n, rpc))
            rpc_end(rpc, 0, NULL, NULL);
        else
            rpc_end(rpc, ERR_RESET, NULL, rpc->own_conn ? "connection refused or lost" : NULL);
        l = n->membership->rpcs.next; /* done() may have changed the list */
    }
}

void peer_rpc_cancel_all(struct node *n)
{
    while (!list_empty(&n->membership->rpcs))
        rpc_end(LIST_ENTRY(n->membership->rpcs.next, struct peer_rpc, link), ERR_CANCELED, NULL,
                "the node is stopping");
    ASSERT(n->membership->rpc_count == 0);
}
