/* peer_rpc.c — sends requests to other nodes: join, notify, remove a member, step down, member
 * information. Each request has a timer and a connection, and done() is called exactly once. */
#include "node_int.h"

enum { RPC_HOPS_MAX = 10 };

static void rpc_free(struct peer_rpc *a)
{
    struct node *n = a->node;

    ASSERT(n->membership.rpc_count > 0);
    ASSERT(!list_empty(&a->link));
    env_timer_disarm(&a->timer);
    env_turn_cancel(&a->turn);
    list_remove(&a->link);
    n->membership.rpc_count--;
    if (a->own_conn && a->conn)
        peer_conn_close(n->peers, a->conn);
    mem_free(a);
}

static void rpc_end(struct peer_rpc *a, int rc, const struct wire_meta *meta, const char *why)
{
    node_done_fn *done = a->done;
    void (*meta_done)(void *, int, const struct wire_meta *, const char *) = a->meta_done;
    void *ctx = a->ctx;
    char text[WIRE_TEXT_MAX + 1];

    ASSERT((a->kind == RPC_META) == (meta_done != NULL));
    (void)snprintf(text, sizeof(text), "%s", why ? why : rc ? err_text_of(rc) : "");
    rpc_free(a);
    if (meta_done)
        meta_done(ctx, rc, rc == 0 ? meta : NULL, text);
    else
        done(ctx, rc, text);
}

static void rpc_timed_out(struct env_timer *t)
{
    struct peer_rpc *a = t->ctx;

    a->node->counters.asks_timed_out++;
    rpc_end(a, ERR_TIMEOUT, NULL, "timeout waiting for node to respond");
}

static struct peer_rpc *rpc_new(struct node *n, enum peer_rpc_kind kind, uint64_t timeout_ms,
                                void *ctx)
{
    if (n->membership.rpc_count >= PEER_RPCS_MAX || n->phase != NODE_OPEN)
        return NULL;
    struct peer_rpc *a = mem_zalloc(sizeof(*a));
    if (!a)
        return NULL;
    list_init(&a->link);
    a->node = n;
    a->kind = kind;
    a->ctx = ctx;
    env_timer_init(&a->timer, n->env, rpc_timed_out, a);
    env_timer_arm(&a->timer, timeout_ms * ENV_MS_NS);
    list_push_back(&n->membership.rpcs, &a->link);
    n->membership.rpc_count++;
    return a;
}

static const enum wire_kind rpc_kinds[] = {
    [RPC_JOIN] = WIRE_JOIN_REQ,         [RPC_NOTIFY] = WIRE_NOTIFY_REQ,
    [RPC_RESERVE] = WIRE_NOTIFY_REQ,    [RPC_REMOVE] = WIRE_REMOVE_REQ,
    [RPC_STEPDOWN] = WIRE_STEPDOWN_REQ, [RPC_META] = WIRE_META_REQ,
    [RPC_PROBE] = WIRE_META_REQ,
};

/* Returns a serial number that increases, also over restarts unless the wall clock went back. In
 * that case other nodes keep a reservation for this node until the clock has caught up, or until
 * they restart. */
static uint64_t serial_next(struct node *n)
{
    int64_t wall_ns = env_wall_ns(n->env);

    n->membership.serial = wall_ns > 0 && (uint64_t)wall_ns > n->membership.serial
                               ? (uint64_t)wall_ns
                               : n->membership.serial + 1;
    return n->membership.serial;
}

/* request: content of REMOVE and STEPDOWN, otherwise NULL. */
static int rpc_send(struct peer_rpc *a, const struct node_member_request *request)
{
    struct node *n = a->node;

    ASSERT(a->stream == 0); /* a request is sent once on a connection */
    ASSERT(a->conn != 0);
    ASSERT((request != NULL) == (a->kind == RPC_REMOVE || a->kind == RPC_STEPDOWN));
    a->stream = peer_next_stream(n->peers);
    struct buf *out = peer_frame_begin(n->peers, a->conn, rpc_kinds[a->kind], a->stream);
    if (!out)
        return ERR_RESET;
    if (a->own_conn && a->kind != RPC_PROBE) {
        struct wire_join j = {.serial = a->kind == RPC_JOIN ? 0 : serial_next(n),
                              .name = slice_str(n->name),
                              .addr = slice_str(n->raft_addr),
                              .store_id = n->store_id,
                              .voter = !n->config.non_voter,
                              .reserve = a->kind == RPC_RESERVE};
        if (n->config.peers.join_user) {
            j.user = slice_str(n->config.peers.join_user);
            j.password = slice_str(n->config.peers.join_password);
        }
        (void)wire_join_put(out, &j);
    } else if (request) {
        struct wire_member_request o = {request->name, request->user, request->password};
        (void)wire_member_request_put(out, &o);
    }
    return peer_frame_send(n->peers, a->conn);
}

/* ---- join, notify ---------------------------------------------------------------------------- */

int peer_rpc_dial(struct node *n, enum peer_rpc_kind kind, const char *raft_addr,
                  uint64_t timeout_ms, node_done_fn *done, void *ctx)
{
    struct peer_rpc *a = rpc_new(n, kind, timeout_ms, ctx);
    if (!a)
        return n->phase == NODE_OPEN ? ERR_FULL : ERR_NOT_READY;
    a->done = done;
    a->own_conn = true;
    int rc = peer_dial(n->peers, raft_addr, n->config.peers.connect_timeout_ms, &a->conn);
    if (rc)
        rpc_free(a);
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
    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs; l = l->next) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        if (a->conn == c && a->own_conn) {
            a->conn = 0;
            rpc_end(a, ERR_EXISTS, NULL, "the address is the address of this node");
            return;
        }
    }
}

void peer_rpc_on_connect(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs; l = l->next) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        if (a->conn == c && a->stream == 0) {
            (void)rpc_send(a, NULL);
            return;
        }
    }
}

/* The other node refused the handshake; the answer contains the reason. The connection closes
 * itself. */
void peer_rpc_rejected(struct node *n, peer_conn c, const struct wire_answer *answer)
{
    char text[WIRE_TEXT_MAX + 1] = "";

    if (answer->text.len && answer->text.len <= WIRE_TEXT_MAX)
        memcpy(text, answer->text.data, answer->text.len);
    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs; l = l->next) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        if (a->conn != c || !a->own_conn)
            continue;
        a->conn = 0;
        rpc_end(a, answer->rc, NULL, text[0] ? text : NULL);
        return;
    }
}

/* The node is not the leader: connect to the leader that it reports. */
static void join_redirect(struct peer_rpc *a, const struct wire_answer *answer)
{
    char addr[WIRE_ADDR_MAX + 1] = "";

    ASSERT(a->own_conn);
    if (++a->hops > RPC_HOPS_MAX) {
        rpc_end(a, ERR_NOT_LEADER, NULL, "max redirects exceeded");
        return;
    }
    if (answer->leader_addr.len == 0 || answer->leader_addr.len > WIRE_ADDR_MAX) {
        rpc_end(a, ERR_NO_LEADER, NULL, "no leader");
        return;
    }
    memcpy(addr, answer->leader_addr.data, answer->leader_addr.len);
    /* This node restarted and has been elected since. */
    if (strcmp(addr, a->node->raft_addr) == 0) {
        bool leads = a->node->view.role == RAFT_LEADER;
        rpc_end(a, leads ? 0 : ERR_NO_LEADER, NULL, leads ? "" : "no leader");
        return;
    }
    peer_conn old = a->conn;
    a->conn = 0;
    a->stream = 0;
    peer_conn_close(a->node->peers, old);
    int rc = peer_dial(a->node->peers, addr, a->node->config.peers.connect_timeout_ms, &a->conn);
    if (rc)
        rpc_end(a, rc, NULL, NULL);
}

static void leader_answered(struct peer_rpc *a, struct slice body)
{
    struct wire_answer answer;
    char text[WIRE_TEXT_MAX + 1] = "";

    if (wire_answer_get(body, &answer)) {
        rpc_end(a, ERR_PROTOCOL, NULL, NULL);
        return;
    }
    if (a->kind == RPC_JOIN && answer.rc == ERR_NOT_LEADER) {
        join_redirect(a, &answer);
        return;
    }
    if (answer.text.len <= WIRE_TEXT_MAX && answer.text.len)
        memcpy(text, answer.text.data, answer.text.len);
    rpc_end(a, answer.rc, NULL, text);
}

/* ---- remove, step down, meta ----------------------------------------------------------------- */

/* Sends a request to the leader, which is another node. */
static int rpc_to_leader(struct node *n, enum peer_rpc_kind kind,
                         const struct node_member_request *o, node_done_fn *done, void *ctx)
{
    if (n->view.leader == 0)
        return ERR_NO_LEADER;
    peer_conn c = peer_conn_of(n->peers, n->view.leader);
    if (!c)
        return ERR_REFUSED;
    struct peer_rpc *a = rpc_new(n, kind, o->timeout_ms, ctx);
    if (!a)
        return ERR_FULL;
    a->done = done;
    a->conn = c;
    if (o->name.len)
        memcpy(a->name, o->name.data, o->name.len);
    const struct wire_member *target = conf_member_by_name(node_conf(n), o->name);
    a->of_leader = kind == RPC_REMOVE && target && target->id == n->view.leader;
    n->counters.forwarded.removals += kind == RPC_REMOVE;
    n->counters.forwarded.stepdowns += kind == RPC_STEPDOWN;
    int rc = rpc_send(a, o);
    if (rc)
        rpc_free(a);
    return rc;
}

int node_remove(struct node *n, const struct node_member_request *o, node_done_fn *done, void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (o->name.len == 0 || o->name.len > WIRE_NAME_MAX)
        return ERR_INVALID;
    if (n->view.role == RAFT_LEADER)
        return member_change_remove(n, o->name, done, ctx);
    return rpc_to_leader(n, RPC_REMOVE, o, done, ctx);
}

int node_stepdown(struct node *n, const struct node_member_request *o, node_done_fn *done,
                  void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (o->name.len > WIRE_NAME_MAX)
        return ERR_NOT_FOUND;
    if (n->view.role == RAFT_LEADER)
        return node_transfer(n, o->name, done, ctx);
    return rpc_to_leader(n, RPC_STEPDOWN, o, done, ctx);
}

void peer_rpc_fill_member_info(const struct node *n, struct wire_meta *m)
{
    memset(m, 0, sizeof(*m));
    m->commit_index = n->view.commit_index;
    m->applied_index = n->applied_index;
    m->term = n->view.hard.term;
    m->leader = n->view.role == RAFT_LEADER;
    m->ready = n->events->is_ready(n);
    m->api_url = slice_str(n->api_url);
    m->version = slice_str(n->version);

    struct wire_usage u = {.known = true, .disk_bytes = n->replication.log.stat.disk_bytes};
    uint64_t mapped;
    u.disk_bytes += n->events->database_disk_bytes(n);
    if (n->config.report.memory)
        n->config.report.memory(&u.memory_bytes, &mapped);
    if (n->view.role != RAFT_LEADER)
        u.contact_ms =
            n->view.leader_contact_ms ? node_now_ms(n) - n->view.leader_contact_ms : UINT64_MAX;
    m->usage = u;

    if (n->config.report.problem)
        m->problem = slice_str(n->config.report.problem(n->config.report.problem_ctx));
    m->behind_count = member_lag_get(n, m->behind);
}

static void meta_self(struct env_turn *t)
{
    struct peer_rpc *a = t->ctx;
    struct wire_meta m;

    ASSERT(a->member == a->node->id);
    a->node->counters.self_metas++;
    peer_rpc_fill_member_info(a->node, &m);
    rpc_end(a, 0, &m, NULL);
}

static void meta_unreachable(struct env_turn *t)
{
    struct peer_rpc *a = t->ctx;
    char text[WIRE_TEXT_MAX];

    const char *refusal = cluster_conflict_of(a->node, a->member);
    if (refusal)
        (void)snprintf(text, sizeof(text), "%s", refusal);
    else
        (void)snprintf(text, sizeof(text), "dial tcp %s: connect: connection refused", a->name);
    rpc_end(a, ERR_REFUSED, NULL, text);
}

int node_meta(struct node *n, struct slice name, uint64_t timeout_ms,
              void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
              void *ctx)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    const struct wire_member *m = conf_member_by_name(node_conf(n), name);
    if (!m)
        return ERR_NOT_FOUND;
    struct peer_rpc *a = rpc_new(n, RPC_META, timeout_ms, ctx);
    if (!a)
        return ERR_FULL;
    a->meta_done = done;
    a->member = m->id;
    (void)snprintf(a->name, sizeof(a->name), "%s", m->addr);
    a->conn = m->id == n->id ? 0 : peer_conn_of(n->peers, m->id);
    if (a->conn && rpc_send(a, NULL) == 0)
        return 0;
    env_turn_init(&a->turn, n->env, m->id == n->id ? meta_self : meta_unreachable, a);
    env_turn_schedule(&a->turn);
    return 0;
}

/* ---- replies and lost connections ------------------------------------------------------------ */

void peer_rpc_on_reply(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct wire_meta m;

    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs; l = l->next) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        if (a->conn != c || a->stream != f->stream)
            continue;
        if (a->kind == RPC_PROBE)
            rpc_end(a, 0, NULL, NULL);
        else if (a->kind != RPC_META)
            leader_answered(a, f->body);
        else if (wire_meta_get(f->body, &m))
            rpc_end(a, ERR_PROTOCOL, NULL, NULL);
        else
            rpc_end(a, 0, &m, NULL);
        return;
    }
}

/* Returns true if the leader removes itself at the request of this node. When this node has the
 * entry, it closes its connection to the leader. The committed configuration then shows if the
 * removal succeeded. */
static bool removes_its_leader(const struct node *n, const struct peer_rpc *a)
{
    ASSERT(!a->of_leader || a->kind == RPC_REMOVE);
    return a->of_leader && !conf_member_by_name(node_conf(n), slice_str(a->name));
}

void peer_rpc_on_conf_committed(struct node *n)
{
    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs;) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        l = l->next;
        if (!a->sees_itself)
            continue;
        ASSERT(a->conn == 0);
        bool gone = removes_its_leader(n, a);
        rpc_end(a, gone ? 0 : ERR_RESET, NULL, NULL);
        l = n->membership.rpcs.next; /* done() may have changed the list */
    }
}

void peer_rpc_on_disconnect(struct node *n, peer_conn c)
{
    for (struct list *l = n->membership.rpcs.next; l != &n->membership.rpcs;) {
        struct peer_rpc *a = LIST_ENTRY(l, struct peer_rpc, link);
        l = l->next;
        if (a->conn != c)
            continue;
        a->conn = 0; /* already closed */
        if (removes_its_leader(n, a) && !n->view.conf_committed) {
            a->sees_itself = true;
            continue;
        }
        if (removes_its_leader(n, a))
            rpc_end(a, 0, NULL, NULL);
        else
            rpc_end(a, ERR_RESET, NULL, a->own_conn ? "connection refused or lost" : NULL);
        l = n->membership.rpcs.next; /* done() may have changed the list */
    }
}

void peer_rpc_cancel_all(struct node *n)
{
    while (!list_empty(&n->membership.rpcs))
        rpc_end(LIST_ENTRY(n->membership.rpcs.next, struct peer_rpc, link), ERR_CANCELED, NULL,
                "the node is stopping");
    ASSERT(n->membership.rpc_count == 0);
}
