/* peer_dial.c — keeps a connection to each member, and decides when to dial again.
 *
 * If a connection that was open for a while is lost, it is dialled again immediately. If that dial
 * is refused, the process has probably crashed, and refused() reports it before any timeout. In all
 * other cases a delay follows: backoff_min, doubled after each failure, up to backoff_max. Half of
 * the delay is random, so that restarted nodes do not dial at the same time. If the connection was
 * open for longer than the last delay, the next delay is the shortest again: a leader must not lose
 * its quorum on a network that often resets connections. The delay for an unreachable member
 * ends when that member connects to this node (peer_conn.c).
 *
 * A member may have moved before the owner knows its new address. So after a failed dial, the next one
 * goes to the other of two addresses: that of the owner, and the one that the member has advertised.
 * A name can resolve to a former address. So the second dial needs no lookup if another member has reported
 * where it sees this one, and that report shortens the wait for a dial that gets no answer. */
#include "peer_int.h"
#include <rq/util/assert.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { DOUBTED_DIAL_MS = 300 };

static void target_dial_later(struct peer_target *target, uint64_t after_ns)
{
    ASSERT(target->conn == NULL);
    env_timer_arm(&target->timer, after_ns);
}

/* Maximum delay before the next dial. */
static uint64_t backoff_most_ns(const struct peer_target *target)
{
    const struct peer_config *c = &target->set->config;
    uint64_t ms = c->backoff_min_ms;

    for (uint32_t i = 1; i < target->failures && ms < c->backoff_max_ms; i++)
        ms *= 2;
    return (ms > c->backoff_max_ms ? c->backoff_max_ms : ms) * ENV_MS_NS;
}

static uint64_t backoff_ns(struct peer_target *target)
{
    uint64_t half = backoff_most_ns(target) / 2;
    return half + env_random_u64(target->set->env) % (half + 1);
}

/* After a process was killed, its sockets are not all closed at once. Its listener may still accept
 * a connection, which is then closed without any data. A running member that closes the connection
 * looks the same, so only a refused dial is reported. */
static bool conn_closed_without_reply(const struct peer_conn_state *conn)
{
    const struct peer_target *target = conn->target;

    return target->fresh_loss && !conn->was_open && conn->last_contact_ns != 0 &&
           (conn->end_rc == ERR_RESET || conn->end_rc == ERR_EOF) &&
           target->no_reply_count < PEER_NO_REPLY_MAX;
}

/* A connection to a target was closed. The reason determines the next dial. */
static void target_conn_closed(struct peer_conn_state *conn)
{
    struct peer_set *s = conn->set;
    struct peer_target *target = conn->target;

    if (!target)
        return; /* the member was removed */
    ASSERT(target->conn == conn);
    env_timer_disarm(&target->timer);
    bool refused = target->fresh_loss && !conn->was_open && conn->last_contact_ns == 0 &&
                   (conn->end_rc == ERR_REFUSED || conn->end_rc == ERR_RESET);
    uint64_t lived_ns = conn->was_open ? env_now_ns(s->env) - conn->opened_ns : 0;
    raft_id id = target->id;

    target->conn = NULL;
    if (conn_closed_without_reply(conn)) {
        target->no_reply_count++;
        target_dial_later(target, PEER_NO_REPLY_MS * ENV_MS_NS);
        return;
    }
    target->no_reply_count = 0;
    target->unreachable = !conn->was_open;
    target->dials_advertised = target->unreachable && !target->dials_advertised;
    target->fresh_loss = conn->was_open && !conn->bye_received && conn->end_rc != 0;
    if (!conn->rejection_reported && !target->identity_error_logged &&
        (conn->end_rc == ERR_IDENTITY || conn->end_rc == ERR_VERSION)) {
        target->identity_error_logged = true;
        env_warn(s->env, "cluster", "the node at %s is not the member expected there: %s",
                 target->addr, err_text_of(conn->end_rc));
    }
    if (conn->was_open)
        target->identity_error_logged = false;
    if (lived_ns >= s->config.backoff_max_ms * ENV_MS_NS)
        target->failures = 0;
    /* After repeated resets, the delay must not be longer than the connection was open. */
    else if (lived_ns >= backoff_most_ns(target))
        target->failures = 1;
    /* Also if it was closed soon after the handshake, to avoid dialling without a pause. */
    else
        target->failures++;
    const bool at_once = target->fresh_loss && target->failures == 0;
    target_dial_later(target, at_once ? 0 : backoff_ns(target));
    if (refused && !s->stopping)
        s->events->refused(s->ctx, id);
}

/* The connection sends a BYE and closes without its target. */
static void target_conn_abandon(struct peer_target *target)
{
    ASSERT(target->conn->target == target);
    target->conn->target = NULL;
    peer_conn_send_bye(target->conn);
    target->conn = NULL;
}

static void target_timer_fired(struct env_timer *t)
{
    struct peer_target *target = t->ctx;
    struct peer_conn_state *conn;
    char advertised[2 * WIRE_ADDR_MAX + 2];

    if (target->conn && target->conn->last_contact_ns != 0)
        return;
    if (target->conn) { /* peer_member_seen_at */
        target_conn_abandon(target);
        target->dials_advertised = true;
    }
    (void)snprintf(advertised, sizeof(advertised), "%s%s%s", target->advertised,
                   target->seen_at[0] ? "@" : "", target->seen_at);
    if (peer_conn_dial(target->set, target->dials_advertised ? advertised : target->addr,
                       target->set->config.dial_timeout_ms, target_conn_closed, &conn)) {
        target->dials_advertised = !target->dials_advertised;
        target->failures++;
        target_dial_later(target, backoff_ns(target));
        return;
    }
    conn->target = target;
    conn->expect_id = target->id;
    conn->expect_store_id = target->store_id;
    target->conn = conn;
}

/* ---- list of members ------------------------------------------------------------------------- */

static void target_release(struct peer_target *target)
{
    env_timer_disarm(&target->timer);
    if (target->conn)
        target_conn_abandon(target);
    *target = (struct peer_target){0};
}

/* A connection to the new address of a member stays open when the owner learns that address. */
static bool target_is(const struct peer_target *target, const struct peer_member *m)
{
    const bool has_address = strcmp(target->addr, m->addr) == 0 ||
                             (target->dials_advertised && strcmp(target->advertised, m->addr) == 0);

    return target->id == m->id && target->store_id == m->store_id && has_address;
}

static void target_set(struct peer_set *s, const struct peer_member *m)
{
    struct peer_target *unused = NULL;

    for (struct peer_target *target = s->targets; target < s->targets + RAFT_NODES_MAX; target++) {
        if (target_is(target, m)) {
            (void)snprintf(target->addr, sizeof(target->addr), "%s", m->addr);
            return;
        }
        if (!unused && target->id == 0)
            unused = target;
    }
    ASSERT(unused);
    *unused = (struct peer_target){.set = s, .id = m->id, .store_id = m->store_id};
    (void)snprintf(unused->addr, sizeof(unused->addr), "%s", m->addr);
    (void)snprintf(unused->advertised, sizeof(unused->advertised), "%s", m->addr);
    env_timer_init(&unused->timer, s->env, target_timer_fired, unused);
    target_dial_later(unused, 0);
}

void peer_members_set(struct peer_set *s, const struct peer_member *members, uint32_t count)
{
    ASSERT(count <= RAFT_NODES_MAX);
    ASSERT(!s->stopping);
    for (struct peer_target *target = s->targets; target < s->targets + RAFT_NODES_MAX; target++) {
        bool stays = false;
        for (uint32_t i = 0; i < count; i++)
            stays |= target_is(target, &members[i]);
        if (target->id && !stays)
            target_release(target);
    }
    for (uint32_t i = 0; i < count; i++)
        if (members[i].id != s->self.id)
            target_set(s, &members[i]);
}

void peer_member_seen_at(struct peer_set *s, raft_id member, struct slice addr)
{
    ASSERT(member != 0);
    for (struct peer_target *target = s->targets; target < s->targets + RAFT_NODES_MAX; target++) {
        if (target->id != member)
            continue;
        (void)text_copy(target->seen_at, sizeof(target->seen_at), addr);
        const bool is_unanswered = target->conn && target->conn->last_contact_ns == 0;
        if (is_unanswered && !target->dials_advertised && !env_timer_armed(&target->timer))
            env_timer_arm(&target->timer, DOUBTED_DIAL_MS * ENV_MS_NS);
    }
}

peer_conn peer_conn_of(const struct peer_set *s, raft_id member)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        const struct peer_conn_state *conn = s->targets[i].conn;
        if (s->targets[i].id == member)
            return conn && conn->state == PEER_OPEN ? conn->number : 0;
    }
    return 0;
}

bool peer_dial_has_failed(const struct peer_set *s, raft_id member)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        if (s->targets[i].id == member)
            return s->targets[i].unreachable && !peer_conn_of(s, member);
    return false;
}

void peer_dial_stop(struct peer_set *s)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        if (s->targets[i].id)
            target_release(&s->targets[i]);
}

/* ---- connections to other addresses ---------------------------------------------------------- */

static void non_member_closed(struct peer_conn_state *conn)
{
    ASSERT(conn->dialled);
    ASSERT(!conn->target);
}

int peer_dial(struct peer_set *s, const char *addr, uint64_t timeout_ms, peer_conn *out)
{
    struct peer_conn_state *conn;

    ASSERT(!s->stopping);
    ASSERT(timeout_ms > 0);
    int rc = peer_conn_dial(s, addr, timeout_ms, non_member_closed, &conn);
    if (rc)
        return rc;
    conn->reported = true; /* lost() is called from here on */
    *out = conn->number;
    return 0;
}

int peer_dial_anonymously(struct peer_set *s, const char *addr, uint64_t timeout_ms, peer_conn *out)
{
    const int rc = peer_dial(s, addr, timeout_ms, out);

    if (rc == 0)
        peer_conn_table_find(s, *out)->is_anonymous = true;
    return rc;
}
