/* lease_request.c — answers the requests of the kind WIRE_LEASE on the leader, and decides when a lease
 * moves (internals/programs.md, "Leases").
 *
 * A request without news waits in the state LEASE, and is then dispatched again, so each step here may
 * be repeated. Each lease has one change in the log at a time, so that change is decided on the grant to
 * which it will be applied. */
#include "write_module_int.h"

#include <rq/node/leases.h>
#include <rq/util/text.h>

enum { POLL_MS = 10, ENTRY_BYTES_MAX = 1024 };
#define RELEASED UINT64_MAX /* in place of a serial: no later request renews the lease */

/* One dispatch of a request. */
struct lease_call {
    struct node *node;
    struct request_pending *req;
    struct wire_lease_request q;
    struct slice name;
    struct catalog_lease *lease;           /* NULL: it is free */
    struct catalog_lease_contact *contact; /* of `lease` */
    uint64_t now_ns, round_end_ns;
};

bool node_lease_is_expired(struct node *n, struct catalog_lease *l)
{
    const uint64_t expires_ns = lease_contact(n, l)->expires_ns;

    return env_now_ns(n->env) >= expires_ns;
}

/* ---- replies --------------------------------------------------------------------------------- */

static uint64_t mark_of(const struct lease_call *c)
{
    const uint64_t grant = prng_mix(c->lease->stored.index, c->contact->term);

    return prng_mix(prng_mix(grant, c->contact->serial), c->contact->is_closed) | 1;
}

static void reply(const struct lease_call *c, enum wire_lease_result result)
{
    struct wire_lease_reply r = {.format = c->q.format, .result = result};

    if (c->lease) {
        r.token = result == WIRE_LEASE_GRANTED ? c->lease->stored.grant.token : 0;
        r.index = c->lease->stored.index;
        r.mark = mark_of(c);
        r.host = slice_str(c->lease->stored.grant.host);
    }
    if (wire_lease_reply_put(&c->req->out, &r))
        request_pending_fail(c->req, ERR_NOMEM, NULL);
    else
        request_pending_reply(c->req, &(struct node_answer){.body = buf_slice(&c->req->out)});
}

static void wait_until(const struct lease_call *c, uint64_t at_ns)
{
    c->req->state = REQUEST_LEASE;
    list_push_back(&c->node->write->leases.waiting, &c->req->link);
    request_pending_set_timeout(c->req, at_ns);
}

static void reply_after_round(const struct lease_call *c, enum wire_lease_result result)
{
    if (c->now_ns < c->round_end_ns)
        wait_until(c, c->round_end_ns);
    else
        reply(c, result);
}

/* A leader that was replaced may lack the client's grant. */
static void reply_ended(const struct lease_call *c)
{
    if (!read_index_awaits_confirmation(c->req))
        reply(c, WIRE_LEASE_ENDED);
}

static void change_await(const struct lease_call *c)
{
    if (c->q.operation == WIRE_LEASE_ACQUIRE && c->now_ns >= c->round_end_ns)
        reply(c, WIRE_LEASE_TAKEN);
    else if (c->now_ns >= c->req->until_ns)
        request_pending_fail(c->req, ERR_TIMEOUT, "the change of the lease is not committed yet");
    else
        wait_until(c, c->now_ns + POLL_MS * ENV_MS_NS);
}

void lease_request_wake_all(struct node *n)
{
    request_pending_resubmit_all(&n->write->leases.waiting);
}

/* ---- changes --------------------------------------------------------------------------------- */

static uint64_t owner_of(const struct lease_call *c)
{
    const struct slice user = c->req->args.f.user;

    return user.len > 0 ? prng_hash(0, user.data, user.len) : 0;
}

static uint64_t name_hash(const struct lease_call *c)
{
    return prng_hash(0, c->name.data, c->name.len);
}

/* The changes that are not routed yet. */
struct pending_changes {
    bool has_this_lease;
    uint32_t count, own_count;         /* of other leases; own: by the user of the call */
    uint32_t new_count, own_new_count; /* those of them that add a lease */
};

static struct pending_changes pending_count(const struct lease_call *c)
{
    const struct lease_change *changes = c->node->write->leases.changes;
    const uint64_t name = name_hash(c), owner = owner_of(c);
    struct pending_changes p = {.has_this_lease = false};

    for (const struct lease_change *x = changes; x < changes + LEASE_CHANGES_MAX; x++) {
        if (x->index <= c->node->routed_index)
            continue;
        if (x->name == name) {
            p.has_this_lease = true;
            continue;
        }
        p.count++;
        p.own_count += x->owner == owner;
        p.new_count += x->ended_token == 0;
        p.own_new_count += x->ended_token == 0 && x->owner == owner;
    }
    return p;
}

void lease_request_on_appended(struct node *n)
{
    struct lease_module *all = &n->write->leases;

    all->changes[all->next_change].index = n->view.last_index;
    all->next_change = (all->next_change + 1) % LEASE_CHANGES_MAX;
    request_write_cache(n, all->proposal);
}

void lease_request_on_elected(struct node *n)
{
    memset(n->write->leases.changes, 0, sizeof(n->write->leases.changes));
    n->write->leases.elected_ns = env_now_ns(n->env);
    lease_fence_on_elected(n);
}

/* Returns NULL if memory is short. */
static struct log_entry *entry_make(const struct node *n, const struct wire_catalog_change *change)
{
    struct buf b;

    buf_init(&b, ENTRY_BYTES_MAX);
    struct log_entry *e = wire_cmd_catalog(&b, change) ? NULL : entry_cache_new_entry(buf_len(&b));
    if (e) {
        memcpy(e->payload, buf_slice(&b).data, e->len);
        wire_cmd_seal(e->payload, e->len, env_wall_ns(n->env), sqlite_build_id(n));
    }
    buf_fini(&b);
    return e;
}

/* Proposes the change if that is possible now. Otherwise a later dispatch of the request tries again. */
static void change_try(const struct lease_call *c, struct wire_catalog_change change)
{
    struct node *n = c->node;
    struct lease_module *all = &n->write->leases;
    const struct pending_changes pending = pending_count(c);
    const bool may_propose =
        !pending.has_this_lease &&
        catalog_share_allows(pending.own_count, pending.count, 1, LEASE_CHANGES_MAX) &&
        !log_writer_is_full(n);

    change.name = c->name;
    change.user = c->req->args.f.user;
    if (may_propose && (!c->lease || lease_fence_close(n, c->lease)))
        all->proposal = entry_make(n, &change);
    if (all->proposal) {
        struct raft_in in = {.kind = RAFT_IN_PROPOSE,
                             .u.propose = {.count = 1, .bytes = &all->proposal->len}};
        ASSERT(all->changes[all->next_change].index <= n->routed_index);
        all->changes[all->next_change] =
            (struct lease_change){.name = name_hash(c),
                                  .owner = owner_of(c),
                                  .ended_token = c->lease ? c->lease->stored.grant.token : 0};
        (void)!raft_driver_step(n, &in); /* refused during a leadership transfer */
        entry_cache_unref(all->proposal);
        all->proposal = NULL;
    }
    change_await(c);
}

static void grant_try(const struct lease_call *c)
{
    struct wire_catalog_change change = {
        .operation = WIRE_CATALOG_GRANT,
        .grant = {.token = env_random_u64(c->node->env) | UINT64_C(1) << 63,
                  .claim = c->q.claim,
                  .cluster_id = c->node->cluster_id,
                  .owner = owner_of(c)}};

    (void)text_copy(change.grant.host, sizeof(change.grant.host), c->q.host);
    change_try(c, change);
}

static void revoke_try(const struct lease_call *c)
{
    change_try(c, (struct wire_catalog_change){.operation = WIRE_CATALOG_REVOKE});
}

/* ---- the holder ------------------------------------------------------------------------------ */

static bool is_of_holder(const struct lease_call *c)
{
    return c->lease && c->lease->stored.grant.claim == c->q.claim;
}

/* Returns a hash of the address of the proxy through which the request has come; 0: of none. */
static uint64_t proxy_of(const struct lease_call *c)
{
    const char *address = c->req->args.f.client.address, *colon = strrchr(address, ':');
    uint64_t port;

    if (colon && text_number(slice_str(colon + 1), UINT16_MAX, &port) && port == c->q.port)
        return 0;
    return prng_hash(0, address, colon ? (size_t)(colon - address) : 0) | 1;
}

static void holder_renew(const struct lease_call *c)
{
    if (c->q.serial > c->contact->serial && !lease_end_is_proposed(c->node, c->lease))
        *c->contact = (struct catalog_lease_contact){
            .term = c->contact->term,
            .serial = c->q.serial,
            .expires_ns = c->now_ns + WIRE_LEASE_SILENCE_MS * ENV_MS_NS};
    if (c->contact->serial == RELEASED)
        revoke_try(c);
    else if (c->contact->is_ending)
        change_await(c);
    else if (c->q.operation == WIRE_LEASE_ACQUIRE)
        reply(c, WIRE_LEASE_GRANTED);
    else
        reply_after_round(c, WIRE_LEASE_GRANTED);
}

static void renew(const struct lease_call *c)
{
    if (is_of_holder(c) && lease_is_valid(c->node, c->lease) &&
        c->q.token == c->lease->stored.grant.token)
        holder_renew(c);
    else
        reply_ended(c);
}

static void release(const struct lease_call *c)
{
    if (is_of_holder(c)) {
        c->contact->serial = RELEASED;
        revoke_try(c);
    } else if (pending_count(c).has_this_lease) { /* it may be a grant to this client */
        change_await(c);
    } else {
        reply_ended(c);
    }
}

/* A node that was frozen reports connections which the holder has long replaced. */
static void closed(const struct lease_call *c)
{
    if (is_of_holder(c) && c->contact->serial != 0 && c->q.serial >= c->contact->serial) {
        c->contact->serial = c->q.serial;
        c->contact->is_closed = true;
        c->contact->proxy = proxy_of(c);
        lease_request_wake_all(c->node);
    }
    reply(c, WIRE_LEASE_ENDED);
}

/* ---- standbys and operators ------------------------------------------------------------------ */

/* The leader's clock alone would blame the holder for an outage of the leader or of a proxy. So the
 * standby must have reached the leader while the holder has not. A proxy also closes connections when it
 * stops, so that counts only if the standby shows that the same proxy works. */
static bool holder_is_gone(const struct lease_call *c)
{
    const struct catalog_lease_contact *contact = c->contact;
    const uint32_t observed_ms = c->q.mark == mark_of(c) ? c->q.observed_ms : 0;

    if (contact->is_ending || contact->serial == RELEASED)
        return true;
    if (contact->is_closed && (contact->proxy == 0 || contact->proxy == proxy_of(c)))
        return observed_ms >= WIRE_LEASE_CLOSED_MS;
    return c->now_ns >= contact->expires_ns && observed_ms >= WIRE_LEASE_OBSERVED_MS;
}

static bool has_room(const struct lease_call *c)
{
    const struct catalog_leases *all = &c->node->catalog.leases;
    const uint64_t owner = owner_of(c);
    const struct pending_changes pending = pending_count(c);
    uint32_t own = pending.own_new_count;

    for (uint32_t i = 0; i < all->count; i++)
        own += all->at[i].stored.grant.owner == owner;
    return catalog_share_allows(own, all->count + pending.new_count, 1, CATALOG_LEASES_MAX);
}

static void acquire(const struct lease_call *c)
{
    if (is_of_holder(c) && lease_is_valid(c->node, c->lease))
        holder_renew(c);
    else if (!c->lease && !has_room(c))
        request_pending_fail(c->req, ERR_TOO_BIG,
                             "there are too many leases: GET /leases lists them, and DELETE "
                             "/leases/NAME removes an expired one");
    else if (!c->lease || holder_is_gone(c))
        grant_try(c);
    else if (c->q.mark == 0 || (c->contact->is_closed && c->q.mark != mark_of(c)))
        reply(c, WIRE_LEASE_TAKEN); /* the observation begins with this reply */
    else
        reply_after_round(c, WIRE_LEASE_TAKEN);
}

static void remove_expired(const struct lease_call *c)
{
    if (!c->lease) {
        hosts_on_lease_removed(c->node, c->name);
        reply_ended(c);
    } else if (node_lease_is_expired(c->node, c->lease)) {
        revoke_try(c);
    } else {
        request_pending_fail(c->req, ERR_EXISTS, "the lease is in use: stop its holder first");
    }
}

void lease_request_dispatch(struct request_pending *req)
{
    static void (*const handlers[])(const struct lease_call *) = {[WIRE_LEASE_ACQUIRE] = acquire,
                                                                  [WIRE_LEASE_RENEW] = renew,
                                                                  [WIRE_LEASE_RELEASE] = release,
                                                                  [WIRE_LEASE_CLOSED] = closed,
                                                                  [WIRE_LEASE_REMOVE] =
                                                                      remove_expired};
    struct node *n = req->node;
    const struct slice name = req->args.f.database;
    struct lease_call c = {.node = n,
                           .req = req,
                           .name = name.len > 0 ? name : slice_str(WIRE_DEFAULT_DATABASE),
                           .now_ns = env_now_ns(n->env),
                           .round_end_ns = req->submitted_ns + WIRE_LEASE_ROUND_MS * ENV_MS_NS};

    list_remove(&req->link);
    request_pending_set_timeout(req, req->until_ns);
    if (wire_lease_request_get(req->args.f.payload, &c.q)) {
        request_pending_fail(req, ERR_PROTOCOL, NULL);
    } else if (n->view.role != RAFT_LEADER) {
        request_forward(req);
    } else if (!lease_awaits_catalog(req)) {
        c.lease = catalog_leases_find(&n->catalog.leases, c.name);
        c.contact = c.lease ? lease_contact(n, c.lease) : NULL;
        handlers[c.q.operation](&c);
    }
}
