/* bootstrap.c — several new nodes create a cluster together
 * (reference/cluster.md, "Creating a cluster of several nodes").
 *
 *   each node notifies all others (NOTIFY) ─► the set of nodes is complete ─► one node requests a
 *   reservation from every node of the set ─► it creates the cluster
 *
 * Several nodes can have a complete set at the same time. If more nodes were started than are
 * expected, these sets can differ. Two separate sets must not both create a cluster. So a node
 * creates a cluster only with the reservations of all members of its set, and each node grants one
 * reservation at a time. Reservations are requested in the order of member ids, including the
 * node's own, so that of two nodes with the same set the first one gets all. Before that, the node
 * needs the reservations of a majority of its list of addresses (src/service/cluster/majority.c).
 *
 * A reservation ends when its holder sends a normal NOTIFY with a later serial number, or when it
 * expires, because the holder may have crashed. The holder renews it in time, creates the cluster
 * well before the first reservation can expire, or gives up. A node that does not get all
 * reservations starts again with its next notices.
 *
 * A member that cannot be reached is removed from the set until it sends a notice again.
 *
 * A node that has just reached a member of a cluster takes no part in this. That cluster may lack a
 * leader only for a moment, and new nodes with the same list must join it instead. The same holds if a
 * handshake was refused, because the other node may be such a member, and if a member expects another
 * data directory or another ID at the address of this node.
 *
 * Not covered, if more nodes have the same list than are expected: a node grants a reservation,
 * restarts before it has joined the new cluster, and grants another one; or the new leader does not
 * reach a node for RESERVATION_MS, but another node does.
 *
 * The first configuration contains the whole set. node_open.c writes it, as for a single node. The
 * other nodes adopt the cluster id when the new leader requests their votes. */
#include "membership_module_int.h"

/* The node that grants a reservation counts RESERVATION_MS from the arrival of the request. The
 * holder counts from its first request: NODE_RESERVE_BY_MS for all reservations, then
 * NODE_FOUND_BY_MS (node.h) until it starts to create the cluster. */
enum { PUSH_MS = 50, PUSH_COUNT = 100, RESERVATION_MS = 60 * 1000 };
static_assert(NODE_RESERVE_BY_MS + NODE_FOUND_BY_MS < RESERVATION_MS);

/* Long enough for a restart of the member. The wait must end, because the creator of a cluster can be
 * lost before any other node has joined it. */
enum { POSTPONE_MS = 60 * 1000 };

/* ---- the set of nodes ------------------------------------------------------------------------ */

static struct wire_member *set_find(struct wire_conf *set, raft_id id)
{
    for (uint32_t i = 0; i < set->count; i++)
        if (set->members[i].id == id)
            return &set->members[i];
    return NULL;
}

static void set_remove(struct wire_conf *set, uint32_t at)
{
    ASSERT(at < set->count);
    memmove(&set->members[at], &set->members[at + 1],
            (set->count - at - 1) * sizeof(set->members[0]));
    set->count--;
}

static bool set_full(const struct node *n)
{
    return n->config.bootstrap_expect > 0 &&
           n->membership->bootstrap.set.count >= n->config.bootstrap_expect;
}

/* Returns true if the set has the expected number of nodes, including this node. This node is in
 * the set if it is on its own join list. */
static bool set_complete(const struct node *n)
{
    return set_full(n) && conf_member_by_id(&n->membership->bootstrap.set, n->id) != NULL;
}

/* Adds a node that has sent a notice to the set, if there is room, or updates its element. */
static void set_note(struct node *n, const struct wire_member *m)
{
    struct wire_conf *set = &n->membership->bootstrap.set;
    struct wire_member *known = set_find(set, m->id);

    ASSERT(!node_has_cluster(n));
    ASSERT(set->count <= n->config.bootstrap_expect);
    if (known) {
        *known = *m;
        return;
    }
    /* A node that was started with a new id at the same address replaces its old element. */
    for (uint32_t i = set->count; i-- > 0;)
        if (set->members[i].id != m->id && strcmp(set->members[i].addr, m->addr) == 0)
            set_remove(set, i);
    /* The node that creates the cluster must be a member of it: replace another node. */
    if (set_full(n) && m->id == n->id)
        set_remove(set, set->count - 1);
    if (set_full(n) || set->count == RAFT_NODES_MAX)
        return;
    wire_conf_insert(set, m);
    if (set_complete(n))
        env_log(n->env, "store",
                "reached expected bootstrap count of %u, starting cluster bootstrap",
                (unsigned)n->config.bootstrap_expect);
}

bool node_bootstrap_is_postponed(const struct node *n)
{
    return env_now_ns(n->env) < n->membership->bootstrap.waits_until_ns;
}

static bool knows_no_cluster(const struct node *n)
{
    return !node_has_cluster(n) && n->view.leader == 0 && !node_bootstrap_is_postponed(n);
}

static bool may_bootstrap(const struct node *n)
{
    return n->config.bootstrap_expect > 0 && knows_no_cluster(n);
}

void bootstrap_on_raft_message(struct node *n)
{
    n->membership->bootstrap.waits_until_ns = env_now_ns(n->env) + POSTPONE_MS * ENV_MS_NS;
}

void bootstrap_postpone(struct node *n, const char *reason)
{
    if (may_bootstrap(n))
        env_log(n->env, "cluster-bootstrap", "creating no cluster for the next %d s: %s",
                POSTPONE_MS / 1000, reason);
    n->membership->bootstrap.waits_until_ns = env_now_ns(n->env) + POSTPONE_MS * ENV_MS_NS;
}

void bootstrap_on_refusing(struct node *n, const struct wire_hello *h)
{
    struct err_text reason;

    if (node_has_cluster(n) || h->cluster_id == 0 || h->expect_id == 0)
        return;
    (void)err_set(&reason, 0,
                  "node %.*s at %.*s expects a member of its cluster at this address. Each of its "
                  "connections renews the wait; to create a new cluster, use another address, or "
                  "remove that member (DELETE /remove)",
                  (int)h->name.len, (const char *)h->name.data, (int)h->raft_addr.len,
                  (const char *)h->raft_addr.data);
    bootstrap_postpone(n, reason.text);
}

void bootstrap_on_handshake(struct node *n, bool dialled, const struct wire_hello *h)
{
    struct wire_conf *set = &n->membership->bootstrap.set;
    const struct version_range supported = wire_hello_versions(h);

    if (dialled && h->cluster_id != 0 && !node_has_cluster(n))
        bootstrap_postpone(n, "a node of the join list is a member of a cluster already");
    /* The creator of a cluster has had a handshake with each member, for its reservation. A node that
     * does not become a member can make the version lower than necessary; the operator can raise it
     * later. */
    if (supported.max < set->version)
        set->version = supported.max;
}

/* ---- requests of other nodes ----------------------------------------------------------------- */

/* Grants or renews this node's reservation for the node with store_id. Returns 0 or ERR_BUSY. A
 * list can also name nodes that only wait to join, such as read replicas, so they grant one too. */
static int reserve(struct node *n, uint64_t store_id, uint64_t serial)
{
    struct bootstrap_state *state = &n->membership->bootstrap;
    uint64_t now_ns = env_now_ns(n->env);

    if (state->reserved_for != 0 && now_ns >= state->reserved_until_ns)
        state->reserved_for = 0;
    const bool is_taken = state->reserved_for != 0 && state->reserved_for != store_id;
    const bool is_outdated = state->reserved_for == store_id && serial < state->reserved_serial;
    if (!knows_no_cluster(n) || is_taken || is_outdated)
        return ERR_BUSY;
    state->reserved_for = store_id;
    state->reserved_serial = serial;
    state->reserved_until_ns = now_ns + RESERVATION_MS * ENV_MS_NS;
    return 0;
}

static void reservation_release(struct node *n, uint64_t store_id, uint64_t serial)
{
    if (n->membership->bootstrap.reserved_for == store_id &&
        serial > n->membership->bootstrap.reserved_serial)
        n->membership->bootstrap.reserved_for = 0;
}

static struct wire_member member_of(const struct wire_join *j)
{
    struct wire_member m = {.id = wire_member_id(j->name), .store_id = j->store_id, .voter = true};

    /* src/format/wire has checked the lengths. */
    ASSERT(j->name.len <= WIRE_NAME_MAX);
    ASSERT(j->addr.len <= WIRE_ADDR_MAX);
    memcpy(m.name, j->name.data, j->name.len);
    memcpy(m.addr, j->addr.data, j->addr.len);
    return m;
}

struct arrival { /* a node whose address is being checked */
    struct node *node;
    struct wire_member member;
    node_done_fn *done;
    void *ctx;
};

static void arrival_reached(void *ctx, int rc, const char *why)
{
    struct arrival *a = ctx;
    node_done_fn *done = a->done;
    void *done_ctx = a->ctx;

    if (rc == 0 && may_bootstrap(a->node))
        set_note(a->node, &a->member);
    mem_free(a);
    done(done_ctx, rc, why);
}

/* Returns 0 if done() was or will be called. */
static int arrival_begin(struct node *n, const struct wire_member *m, node_done_fn *done, void *ctx)
{
    struct arrival *a = mem_zalloc(sizeof(*a));

    if (!a)
        return ERR_NOMEM;
    *a = (struct arrival){n, *m, done, ctx};
    int rc = address_check(n, m->addr, arrival_reached, a);
    if (rc)
        mem_free(a);
    return rc;
}

static bool set_has(struct node *n, const struct wire_member *m)
{
    const struct wire_member *known = set_find(&n->membership->bootstrap.set, m->id);

    return known && strcmp(known->addr, m->addr) == 0;
}

void bootstrap_on_notice(struct node *n, const struct wire_join *j, node_done_fn *done, void *ctx)
{
    const struct wire_member m = member_of(j);
    int rc = 0;

    n->counters.served.notifies++;
    if (!j->voter) { /* only the permission of a read replica was checked */
        done(ctx, ERR_DENIED, err_text_of(ERR_DENIED));
        return;
    }
    n->membership->bootstrap.has_restorer |= j->restores;
    if (j->reserve) {
        rc = reserve(n, j->store_id, j->serial);
    } else {
        reservation_release(n, j->store_id, j->serial);
        if (may_bootstrap(n) && set_has(n, &m))
            set_note(n, &m);
        else if (may_bootstrap(n)) {
            rc = arrival_begin(n, &m, done, ctx);
            if (rc == 0)
                return;
        }
    }
    done(ctx, rc, err_text_of(rc));
}

/* ---- notices of this node -------------------------------------------------------------------- */

/* A node that is on its own join list adds itself. Returns 0 if done() was or will be called. */
static int self_arrive(struct node *n, node_done_fn *done, void *ctx)
{
    const struct wire_join j = {
        .name = slice_str(n->name), .addr = slice_str(n->raft_addr), .store_id = n->store_id};
    const struct wire_member m = member_of(&j);

    n->counters.served.notifies++;
    reservation_release(n, n->store_id, 2); /* later than every reservation for this node itself */
    if (may_bootstrap(n) && !set_has(n, &m))
        return arrival_begin(n, &m, done, ctx);
    if (may_bootstrap(n))
        set_note(n, &m);
    done(ctx, 0, "");
    return 0;
}

struct notice { /* a NOTIFY request of this node, until the reply arrives */
    struct node *node;
    enum peer_rpc_kind kind;
    node_done_fn *done;
    void *ctx;
};

static void notice_answered(void *ctx, int rc, const char *why)
{
    struct notice notified = *(struct notice *)ctx;
    struct node *n = notified.node;

    mem_free(ctx);
    if (rc == ERR_EXISTS) { /* the address belongs to this node */
        const bool reserves = notified.kind == RPC_RESERVE;
        rc = reserves ? reserve(n, n->store_id, 1) : self_arrive(n, notified.done, notified.ctx);
        if (rc == 0 && !reserves)
            return;
        why = err_text_of(rc);
    }
    notified.done(notified.ctx, rc, why);
}

static int notice_send(const struct notice *notice, const char *raft_addr, uint64_t timeout_ms)
{
    struct notice *kept = mem_alloc(sizeof(*kept));

    if (!kept)
        return ERR_NOMEM;
    *kept = *notice;
    int rc = peer_rpc_dial(kept->node, kept->kind, raft_addr, timeout_ms, notice_answered, kept);
    if (rc)
        mem_free(kept);
    return rc;
}

int node_notify(struct node *n, const char *raft_addr, uint64_t timeout_ms, node_done_fn *done,
                void *ctx)
{
    return notice_send(&(struct notice){n, RPC_NOTIFY, done, ctx}, raft_addr, timeout_ms);
}

int node_reserve(struct node *n, const char *raft_addr, uint64_t timeout_ms, node_done_fn *done,
                 void *ctx)
{
    return notice_send(&(struct notice){n, RPC_RESERVE, done, ctx}, raft_addr, timeout_ms);
}

/* ---- reservations for this node -------------------------------------------------------------- */

bool node_bootstrap_members(const struct node *n, struct wire_conf *out)
{
    if (!set_complete(n) || !may_bootstrap(n))
        return false;
    *out = n->membership->bootstrap.set;
    return true;
}

bool node_bootstrap_awaits_restore(const struct node *n)
{
    return n->membership->bootstrap.has_restorer;
}

static void collect_end(struct node *n, int rc, const char *why)
{
    node_done_fn *done = n->membership->bootstrap.done;

    ASSERT(!env_timer_armed(&n->membership->bootstrap.timer));
    n->membership->bootstrap.done = NULL;
    done(n->membership->bootstrap.ctx, rc, why);
}

static void collect_next(struct node *n);

static void collect_timer_fired(struct env_timer *t)
{
    collect_next(t->ctx);
}

static bool has_reservation_of(const struct bootstrap_state *state, const struct wire_member *m)
{
    for (uint32_t i = 0; i < state->got_count; i++)
        if (state->got[i] == m->store_id)
            return true;
    return false;
}

/* Returns the first member, by id, whose reservation is missing; NULL if there is none. The set may
 * have changed since the last request. */
static const struct wire_member *collect_target(const struct bootstrap_state *state)
{
    for (uint32_t i = 0; i < state->set.count; i++)
        if (!has_reservation_of(state, &state->set.members[i]))
            return &state->set.members[i];
    return NULL;
}

static void collect_got(struct bootstrap_state *state)
{
    ASSERT(state->got_count < RAFT_NODES_MAX);
    state->got[state->got_count++] = state->target;
    env_timer_arm(&state->timer, 0);
}

static void collect_answered(void *ctx, int rc, const char *why)
{
    struct node *n = ctx;
    struct bootstrap_state *state = &n->membership->bootstrap;

    ASSERT(state->done);
    if (rc == 0 && state->got_count < RAFT_NODES_MAX) {
        collect_got(state);
        return;
    }
    const bool is_unreachable = rc != ERR_BUSY && rc != ERR_CANCELED;
    for (uint32_t i = state->set.count; is_unreachable && i-- > 0;)
        if (state->set.members[i].store_id == state->target)
            set_remove(&state->set, i);
    collect_end(n, rc ? rc : ERR_FULL, why);
}

static void collect_next(struct node *n)
{
    struct bootstrap_state *state = &n->membership->bootstrap;
    const struct wire_member *m = collect_target(state);
    int rc = 0;

    ASSERT(state->done);
    if (!set_complete(n) || !may_bootstrap(n)) {
        collect_end(n, ERR_BUSY, "another cluster was created");
        return;
    }
    if (!m) {
        collect_end(n, 0, "");
        return;
    }
    state->target = m->store_id;
    if (m->id != n->id) {
        rc = peer_rpc_dial(n, RPC_RESERVE, m->addr, state->timeout_ms, collect_answered, n);
    } else {
        rc = state->got_count < RAFT_NODES_MAX ? reserve(n, n->store_id, 1) : ERR_FULL;
        if (rc == 0)
            collect_got(state);
    }
    if (rc)
        collect_end(n, rc, "reserved for another node");
}

int node_bootstrap_start(struct node *n, uint64_t timeout_ms, node_done_fn *done, void *ctx)
{
    struct bootstrap_state *state = &n->membership->bootstrap;

    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (state->done || !set_complete(n))
        return ERR_BUSY;
    ASSERT(!env_timer_armed(&state->timer));
    state->done = done;
    state->ctx = ctx;
    state->timeout_ms = timeout_ms;
    state->got_count = 0;
    env_timer_init(&state->timer, n->env, collect_timer_fired, n);
    env_timer_arm(&state->timer, 0);
    return 0;
}

/* The node stops. peer_rpc_cancel_all ends pending requests. */
void bootstrap_cancel(struct node *n)
{
    env_timer_disarm(&n->membership->bootstrap.push);
    if (n->membership->bootstrap.done && env_timer_armed(&n->membership->bootstrap.timer)) {
        env_timer_disarm(&n->membership->bootstrap.timer);
        collect_end(n, ERR_CANCELED, "the node is stopping");
    }
}

/* ---- after the cluster was created ----------------------------------------------------------- */

/* Starts an election without waiting for the timeout: the other nodes lack the first configuration, so
 * none of them can become leader. They adopt the cluster id with the first message, and reply to a
 * later one. */
static void push_fired(struct env_timer *t)
{
    struct node *n = t->ctx;
    struct raft_in in = {.kind = RAFT_IN_CAMPAIGN};

    ASSERT(n->phase == NODE_OPEN);
    if (n->view.leader != 0 || n->membership->bootstrap.pushes++ == PUSH_COUNT)
        return;
    if (n->view.role != RAFT_CANDIDATE)
        (void)raft_driver_step(n, &in);
    env_timer_arm(&n->membership->bootstrap.push, PUSH_MS * ENV_MS_NS);
}

void bootstrap_start_election(struct node *n)
{
    ASSERT(n->cluster_id != 0);
    env_timer_disarm(&n->membership->bootstrap.push);
    n->membership->bootstrap.pushes = 0;
    env_timer_init(&n->membership->bootstrap.push, n->env, push_fired, n);
    env_timer_arm(&n->membership->bootstrap.push, 0);
}
