/* read_index.c — determines the index that a linearizable read must see, and waits until it is
 * applied (thesis §6.4). The read then runs on this node, whichever node is leader.
 *
 *   on the leader:  ─► CONFIRM ─(Raft: confirmed)─────────────┐
 *   on a follower:  ─► LEADER_INDEX ─► reply: term, index ────┴─► INDEX ─(applied)─► read
 *                       ▲                                │
 *                       └── other leader, or newer term ─┘
 *
 * One request to the leader is pending at a time. Its reply is valid for the reads that arrived
 * before it was sent, and for no others: a later read may have started after a write that the reply
 * does not include. The leader confirms its leadership for each request (raft_read.c), and replies
 * only to members. "Applied" means that the COMMIT of the batch has returned.
 *
 * If there is no leader when a read arrives, it fails at once. If the leader is lost later, the
 * read waits for the next one until its timeout. */
#include "read_module_int.h"

/* The token of a RAFT_IN_READ tells who waits for the result. With PEER_BIT it is a member: the low
 * bits are its slot in peer_requests, and the upper half is the `token` of that slot. LEADER_TOKEN is
 * for read_index_confirm_leader. Otherwise the upper half is the number of a confirmation, which the
 * reads of this node that arrive together share. */
#define PEER_BIT (UINT64_C(1) << 31)
#define LEADER_TOKEN (UINT64_C(1) << 30)
static_assert((RAFT_NODES_MAX & (RAFT_NODES_MAX - 1)) == 0, "a token holds a slot");

void read_index_init(struct node *n)
{
    list_init(&n->read->index.unsent);
    list_init(&n->read->index.sent);
    list_init(&n->read->index.unrouted);
}

static void move(struct request_pending *req, struct list *to, enum request_state state)
{
    req->state = state;
    list_remove(&req->link);
    list_push_back(to, &req->link);
}

static void move_all(struct list *from, struct list *to)
{
    for (struct list *l; (l = list_pop_front(from));)
        list_push_back(to, l);
}

/* Dispatches all requests of a queue. They may return to a queue of this file. */
static void dispatch_all(struct node *n, struct list *from)
{
    struct list taken;

    list_init(&taken);
    move_all(from, &taken);
    for (struct list *l; (l = list_pop_front(&taken));)
        n->events->dispatch(LIST_ENTRY(l, struct request_pending, link));
}

/* ---- waiting until the index is applied ------------------------------------------------------ */

static uint64_t deadline_ns(const struct request_pending *req)
{
    return req->read_index.until_ns ? req->read_index.until_ns : req->until_ns;
}

void read_index_limit_catch_up(struct request_pending *req)
{
    enum { CATCH_UP_MS = 250 }; /* far more than a follower needs that keeps up with the leader */
    const struct node *n = req->node;

    if (!req->args.leader_may_read || n->view.role == RAFT_LEADER)
        return;
    const uint64_t at_ns = env_now_ns(n->env) + CATCH_UP_MS * ENV_MS_NS;
    if (at_ns >= deadline_ns(req))
        return;
    req->read_index.limits_catch_up = true;
    request_pending_set_timeout(req, at_ns);
}

void read_index_end_catch_up(struct request_pending *req)
{
    ASSERT(req->read_index.limits_catch_up);
    req->read_index.limits_catch_up = false;
    request_pending_set_timeout(req, deadline_ns(req));
}

/* Inserts the request into a queue that is ordered by the awaited index. */
static void wait_in(struct list *queue, struct request_pending *req, uint64_t index)
{
    struct list *after = queue->prev;

    read_index_limit_catch_up(req);
    req->state = REQUEST_INDEX;
    req->read_index.awaited = index;
    list_remove(&req->link);
    while (after != queue &&
           LIST_ENTRY(after, struct request_pending, link)->read_index.awaited > index)
        after = after->prev; /* most reads need a recent index, so the loop is short */
    list_push_back(after->next, &req->link);
    /* The leader may be delaying the entries that the client waits for, so it is asked at once. */
    if (index == req->args.f.wait_index && index > req->node->view.commit_index) {
        req->node->read->index.wanted = true;
        env_turn_schedule(&req->node->turn);
    }
}

void read_index_wait(struct request_pending *req, uint64_t index)
{
    ASSERT(index > database_current_index(req->database));
    if (index > req->node->routed_index)
        wait_in(&req->node->read->index.unrouted, req, index);
    else
        wait_in(&req->database->read->indexed, req, index);
}

void read_index_wait_routed(struct request_pending *req, uint64_t index)
{
    ASSERT(index > req->node->routed_index);
    if (!env_timer_armed(&req->timer))
        request_pending_set_timeout(req, req->until_ns);
    wait_in(&req->node->read->index.unrouted, req, index);
}

static void dispatch_through(struct node *n, struct list *queue, uint64_t index)
{
    struct list ready;

    list_init(&ready);
    while (!list_empty(queue) &&
           LIST_ENTRY(queue->next, struct request_pending, link)->read_index.awaited <= index)
        list_push_back(&ready, list_pop_front(queue));
    dispatch_all(n, &ready);
}

void read_index_on_applied(struct database *d)
{
    dispatch_through(d->node, &d->read->indexed, database_current_index(d));
}

void read_index_on_routed(struct node *n)
{
    dispatch_through(n, &n->read->index.unrouted, n->routed_index);
}

/* ---- determining the index ------------------------------------------------------------------- */

/* On the leader: the read waits for the next confirmation. */
static void confirmation_await(struct request_pending *req)
{
    struct node *n = req->node;

    ASSERT(n->view.role == RAFT_LEADER);
    move(req, &n->read->confirming, REQUEST_CONFIRM);
    req->read_index.confirmation = n->read->index.confirmation;
    req->read_index.awaited = n->view.commit_index;
    request_pending_set_timeout(req, req->read_index.until_ns);
    env_turn_schedule(&n->turn);
}

/* l: a link of the queue `confirming`. Returns its read if that waits for this confirmation, or
 * NULL. */
static struct request_pending *read_awaiting(struct node *n, struct list *l, uint32_t confirmation)
{
    struct request_pending *req =
        l == &n->read->confirming ? NULL : LIST_ENTRY(l, struct request_pending, link);

    return req && req->read_index.confirmation == confirmation ? req : NULL;
}

/* A round of heartbeats costs as much as several reads. So if reads overlap, the node first takes
 * the requests that have reached its sockets meanwhile, without waiting for any. Returns true while
 * it does so. */
static bool gathers_reads(struct node *n)
{
    enum { GATHER_TURNS = 6 }; /* two iterations of the event loop */
    struct read_index_state *reads = &n->read->index;
    const bool overlap = n->read->confirming.next != n->read->confirming.prev;
    const bool is_alone = n->view.peer_count == 0; /* it needs no round */

    if (!overlap || is_alone || reads->gather_turns == GATHER_TURNS) {
        reads->gather_turns = 0;
        return false;
    }
    reads->gather_turns++;
    env_turn_schedule(&n->turn);
    return true;
}

/* On the leader: passes all reads that have arrived since the last call to Raft as one. */
static void confirmation_start(struct node *n)
{
    struct read_index_state *reads = &n->read->index;
    struct raft_in in = {.kind = RAFT_IN_READ, .u.read_token = (uint64_t)reads->confirmation << 32};
    uint32_t confirmation = reads->confirmation;
    struct list refused;

    if (!read_awaiting(n, n->read->confirming.prev, confirmation) || gathers_reads(n))
        return;
    reads->confirmation++;
    int rc = raft_driver_step(n, &in); /* may call read_index_on_confirmed before it returns */
    list_init(&refused);
    while (rc != 0) {
        struct request_pending *req = read_awaiting(n, n->read->confirming.prev, confirmation);
        if (!req)
            break;
        move(req, &refused, REQUEST_CONFIRM);
    }
    if (rc == ERR_NOT_LEADER)
        dispatch_all(n, &refused);
    for (struct list *l; (l = list_pop_front(&refused));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), rc, NULL);
}

void read_index_request(struct request_pending *req)
{
    struct node *n = req->node;
    bool under_way = req->read_index.until_ns != 0;

    request_pending_unbind(req); /* its name may have another database at the new index */
    req->read_index.index = req->read_index.term = 0;
    req->read_index.confirm_ns = env_now_ns(n->env);
    if (!under_way)
        req->read_index.until_ns =
            req->read_index.confirm_ns + req->args.f.linearizable_timeout_ms * ENV_MS_NS;
    if (n->view.role == RAFT_LEADER) {
        confirmation_await(req);
    } else if (req->args.forwarded) {
        request_pending_fail(req, ERR_NOT_LEADER, NULL); /* requests are forwarded only once */
    } else if (n->view.leader == 0 && !under_way) {
        req->read_index.until_ns = 0;
        request_retry_leaderless(req);
    } else {
        move(req, &n->read->index.unsent, REQUEST_LEADER_INDEX);
        request_pending_set_timeout(req, req->read_index.until_ns);
        env_turn_schedule(&n->turn);
    }
}

bool read_index_awaits_confirmation(struct request_pending *req)
{
    if (req->read_index.index)
        return false;
    req->args.f.linearizable_timeout_ms = req->args.f.timeout_ms;
    read_index_request(req);
    return true;
}

static void retry_all(struct list *from, int rc, const char *text)
{
    struct list failed;

    list_init(&failed);
    move_all(from, &failed);
    for (struct list *l; (l = list_pop_front(&failed));)
        request_retry(LIST_ENTRY(l, struct request_pending, link), rc, text);
}

/* Asks the leader for its commit index. Returns false if the request could not be sent. */
static bool rpc_send(struct node *n)
{
    struct read_index_state *reads = &n->read->index;
    peer_conn c = peer_conns_to(n, n->view.leader);

    ASSERT(!reads->in_flight && n->view.leader != 0);
    if (!c)
        return false;
    reads->stream = peer_next_stream(n->peers);
    if (!peer_frame_begin(n->peers, c, WIRE_INDEX_REQ, reads->stream))
        return false;
    (void)peer_frame_send(n->peers, c);
    reads->conn = c;
    reads->leader = n->view.leader;
    reads->term = n->view.hard.term;
    reads->in_flight = true;
    return true;
}

/* Ignores the reply to the pending request. The reads that it covered request again, before the
 * others. */
static void rpc_drop(struct node *n)
{
    struct read_index_state *reads = &n->read->index;

    ASSERT(reads->in_flight);
    reads->in_flight = false;
    move_all(&reads->unsent, &reads->sent);
    move_all(&reads->sent, &reads->unsent);
    env_turn_schedule(&n->turn);
}

/* Sends one request for all reads that have arrived. Without a leader they wait. */
void read_index_end_of_turn(struct node *n)
{
    struct read_index_state *reads = &n->read->index;
    struct err_text t;

    confirmation_start(n);
    if (reads->late && reads->in_flight)
        rpc_drop(n);
    reads->late = false;
    if (reads->in_flight || (list_empty(&reads->unsent) && !reads->wanted) || n->view.leader == 0)
        return;
    reads->wanted = false;
    if (n->view.role == RAFT_LEADER)
        dispatch_all(n, &reads->unsent);
    else if (rpc_send(n))
        move_all(&reads->unsent, &reads->sent);
    else
        retry_all(&reads->unsent, ERR_REFUSED,
                  request_pending_leader_text(n, "dial tcp", "connect: connection refused", &t));
}

void read_index_on_leader_changed(struct node *n)
{
    struct read_index_state *reads = &n->read->index;

    if (reads->in_flight && (reads->leader != n->view.leader || reads->term != n->view.hard.term)) {
        PROBE(INDEX_OVERTAKEN, true);
        rpc_drop(n);
    }
    if (!list_empty(&reads->unsent))
        env_turn_schedule(&n->turn);
}

void read_index_on_disconnect(struct node *n, peer_conn c)
{
    struct read_index_state *reads = &n->read->index;
    struct err_text t;

    if (!reads->in_flight || reads->conn != c)
        return;
    reads->in_flight = false;
    retry_all(&reads->sent, ERR_RESET,
              request_pending_leader_text(n, "read tcp", "connection reset by peer", &t));
    env_turn_schedule(&n->turn);
}

void read_index_on_reply(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct read_index_state *reads = &n->read->index;
    struct wire_index a;

    if (!reads->in_flight || reads->conn != c || reads->stream != f->stream)
        return; /* the reply to a request that is ignored */
    if (wire_index_get(f->body, &a))
        a.rc = ERR_PROTOCOL;
    if (a.rc == 0 && a.term < n->view.hard.term) {
        rpc_drop(n); /* required: the leader has counted this node for its quorum */
        return;
    }
    reads->in_flight = false;
    env_turn_schedule(&n->turn);
    if (a.rc == ERR_NOT_LEADER)
        request_retry_on_resigned(n);
    if (a.rc) {
        retry_all(&reads->sent, a.rc,
                  a.rc == ERR_IDENTITY ? "this node is not a member of the cluster" : NULL);
        return;
    }
    for (struct list *l = reads->sent.next; l != &reads->sent; l = l->next) {
        struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        req->read_index.index = a.index;
        req->read_index.term = a.term;
    }
    dispatch_all(n, &reads->sent);
}

/* ---- confirmation by Raft; requests of other members ----------------------------------------- */

static void rpc_answer(struct node *n, peer_conn c, uint32_t stream, const struct wire_index *a)
{
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_INDEX_RES, stream);

    if (!out)
        return; /* disconnected, or does not read: the connection will end */
    (void)wire_index_put(out, a);
    (void)peer_frame_send(n->peers, c);
}

static bool is_member(const struct node *n, raft_id id)
{
    return node_member(n, id) != NULL;
}

/* A member has one pending request at a time, so a new one replaces the old one. */
static struct read_index_peer_request *rpc_slot(struct node *n, raft_id id)
{
    struct read_index_peer_request *q = NULL;

    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        struct read_index_peer_request *at = &n->read->index.peer_requests[i];
        if (at->id == id)
            return at;
        if (!q && !is_member(n, at->id))
            q = at;
    }
    ASSERT(q); /* there are as many elements as members, including this node */
    return q;
}

static int rpc_confirm(struct node *n, raft_id id, peer_conn c, uint32_t stream)
{
    if (n->view.role != RAFT_LEADER)
        return ERR_NOT_LEADER;
    struct read_index_peer_request *q = rpc_slot(n, id);
    uint32_t slot = (uint32_t)(q - n->read->index.peer_requests);
    *q = (struct read_index_peer_request){
        .id = id, .conn = c, .stream = stream, .token = ++n->read->index.next_token, .open = true};
    struct raft_in in = {.kind = RAFT_IN_READ,
                         .reader = id,
                         .u.read_token = (uint64_t)q->token << 32 | PEER_BIT | slot};
    int rc = raft_driver_step(n, &in); /* may call read_index_on_confirmed before it returns */
    if (rc)
        q->open = false;
    return rc;
}

void read_index_on_request(struct node *n, peer_conn c, const struct wire_frame *f)
{
    const struct peer_conns_entry *from = peer_conns_find(n, c);
    const struct wire_member *m = from ? node_member(n, from->id) : NULL;

    if (f->body.len != 0)
        return;
    bool member = m && m->store_id == from->store_id;
    int rc = member ? rpc_confirm(n, m->id, c, f->stream) : ERR_IDENTITY;
    if (rc)
        rpc_answer(n, c, f->stream, &(struct wire_index){.rc = rc});
}

static void rpc_confirmed(struct node *n, const struct raft_read *r)
{
    struct read_index_peer_request *q =
        &n->read->index.peer_requests[r->token & (RAFT_NODES_MAX - 1)];
    struct wire_index a = {.term = n->view.hard.term, .index = r->index};

    if (!q->open || q->token != r->token >> 32)
        return; /* replaced by a newer request */
    q->open = false;
    if (!r->ok || !is_member(n, q->id))
        a = (struct wire_index){.rc = r->ok ? ERR_IDENTITY : ERR_NOT_LEADER};
    rpc_answer(n, q->conn, q->stream, &a);
}

static void leader_confirm(struct node *n)
{
    struct raft_in in = {.kind = RAFT_IN_READ, .u.read_token = LEADER_TOKEN};
    bool is_idle = n->routed_index == n->view.last_index;

    if (n->read->index.leader_asked_ns != 0)
        return;
    EACH_DATABASE (n, d)
        is_idle = is_idle && n->events->writer_is_idle(d);
    n->read->index.leader_asked_ns = env_now_ns(n->env);
    n->read->index.idle_unconfirmed = n->read->index.idle;
    if (is_idle)
        n->read->index.idle_unconfirmed = (struct node_idle){n->routed_index, env_wall_ns(n->env)};
    if (raft_driver_step(n, &in) != 0)
        n->read->index.leader_asked_ns = 0;
}

bool read_index_confirm_leader(struct node *n, uint64_t since_ns)
{
    if (n->read->index.leader_confirmed_ns < since_ns)
        leader_confirm(n);
    return n->read->index.leader_confirmed_ns >= since_ns;
}

struct node_idle read_index_idle(const struct node *n)
{
    return n->read->index.idle;
}

void read_index_on_confirmed(struct node *n, const struct raft_read *r)
{
    if (r->token == LEADER_TOKEN) {
        if (r->ok) {
            n->read->index.idle = n->read->index.idle_unconfirmed;
            n->read->index.leader_confirmed_ns = n->read->index.leader_asked_ns;
        }
        n->read->index.leader_asked_ns = 0;
        return;
    }
    if (r->token & PEER_BIT) {
        rpc_confirmed(n, r);
        return;
    }
    /* Raft answers in order. All reads of this confirmation may have been canceled. */
    uint64_t now_ns = env_now_ns(n->env);
    const uint32_t confirmation = (uint32_t)(r->token >> 32);
    for (;;) {
        struct request_pending *req = read_awaiting(n, n->read->confirming.next, confirmation);
        if (!req)
            break;
        list_remove(&req->link);
        n->counters.confirm_last_ns = now_ns - req->read_index.confirm_ns;
        n->counters.reads_confirmed += r->ok;
        n->counters.reads_unconfirmed += !r->ok;
        req->read_index.index = r->ok ? r->index : 0; /* 0: the next leader is asked */
        req->read_index.term = 0;
        n->events->dispatch(req);
    }
}

void read_index_check(const struct database *d)
{
    const struct read_index_state *reads = &d->node->read->index;
    uint64_t index = d->applied_index;

    ASSERT(reads->in_flight || list_empty(&reads->sent));
    for (const struct list *l = d->read->indexed.next; l != &d->read->indexed; l = l->next) {
        const struct request_pending *req = LIST_ENTRY(l, struct request_pending, link);
        ASSERT(req->state == REQUEST_INDEX && req->read_index.awaited >= index);
        index = req->read_index.awaited;
    }
}

void read_index_on_timeout(struct node *n)
{
    n->read->index.late = true; /* the reply may never arrive: the other reads request again */
    env_turn_schedule(&n->turn);
}

bool read_index_awaits_routing(const struct node *n)
{
    return !list_empty(&n->read->index.unrouted);
}
