/* api_drain.c — the first part of a planned stop (internals/cluster.md, "Planned stops"). The node is
 * not ready, but it serves all requests.
 *
 *   BALANCERS ─► STREAMS ─► CONNECTIONS ─► ENDED
 *
 * A phase with nothing to wait for takes no time. A node that is about to be removed from its cluster
 * makes the first two waits too, and also waits for its requests to end. LOOP. */
#include "api_choice.h"
#include "api_int.h"

enum { POLL_MS = 10 };

/* ---- connections ----------------------------------------------------------------------------- */

/* Lets each WebSocket check whether it can close. Returns true if there is any. */
static bool sockets_wake(struct api *a)
{
    bool found = false;

    for (struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (c->busy && c->request.op && c->request.op->upgraded && !c->output_blocked) {
            c->request.op->upgraded(c->request.op);
            found = true;
        }
    }
    return found;
}

/* A balancer of TCP connections can move a client only when it connects again. */
static void keep_alive_end(struct api *a)
{
    for (struct list *l = a->conns.next; l != &a->conns; l = l->next)
        LIST_ENTRY(l, struct api_conn, link)->ends_keep_alive = true;
}

/* The port closes first, because that resets the connections that are not accepted yet. */
static void conns_retire(struct api *a)
{
    if (a->listener)
        env_listener_close(a->listener);
    a->listener = NULL;
    keep_alive_end(a);
    for (struct list *l = a->conns.next, *next; l != &a->conns; l = next) {
        struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        next = l->next;
        if (!c->busy && !c->retiring)
            api_conn_retire(c);
    }
}

static bool conns_await_request(const struct api *a)
{
    for (const struct list *l = a->conns.next; l != &a->conns; l = l->next) {
        const struct api_conn *c = LIST_ENTRY(l, struct api_conn, link);
        if (c->retiring && c->state == API_CONN_OPEN && !c->busy)
            return true;
        /* In a named database, a transaction begins only after this lookup. */
        if (c->busy && api_choice_is_binding(&c->request))
            return true;
    }
    return false;
}

/* ---- the phases ------------------------------------------------------------------------------ */

/* Returns false if there is nothing left to wait for. */
static bool drain_continues(struct api *a)
{
    struct api_drain *d = &a->drain;
    const uint64_t now_ns = env_now_ns(a->env);

    if (d->phase == API_DRAIN_BALANCERS) {
        if (now_ns < d->since_ns + d->limit_ns && api_checkers_send_requests(d, now_ns))
            return true;
        d->phase = API_DRAIN_STREAMS;
        d->since_ns = now_ns;
        if (d->has_balancer)
            keep_alive_end(a);
    }
    if (now_ns >= d->since_ns + d->limit_ns)
        return false;
    if (sockets_wake(a) || api_streams_are_active(a))
        return true;
    /* Not earlier, because the client of a transaction may know only this node. A last request
     * can still begin a transaction, whose connection then stays open and is retired again. */
    conns_retire(a);
    d->phase = API_DRAIN_CONNECTIONS;
    return conns_await_request(a);
}

static void timer_fired(struct env_timer *t)
{
    struct api *a = t->ctx;

    if (drain_continues(a)) {
        env_timer_arm(t, POLL_MS * ENV_MS_NS);
        return;
    }
    if (a->transaction_count > 0)
        env_warn(a->env, "http", "stopping with %u unfinished transactions (-shutdown-timeout)",
                 a->transaction_count);
    a->drain.phase = API_DRAIN_ENDED;
    a->drain.done(a->drain.ctx);
}

void api_drain(struct api *a, uint64_t limit_ms, void (*done)(void *ctx), void *ctx)
{
    struct api_drain *d = &a->drain;

    ASSERT(d->phase == API_DRAIN_NONE);
    d->phase = API_DRAIN_BALANCERS;
    d->since_ns = env_now_ns(a->env);
    d->limit_ns = limit_ms * ENV_MS_NS;
    d->done = done;
    d->ctx = ctx;
    d->has_balancer = limit_ms > 0 && api_checkers_send_requests(d, d->since_ns);
    if (d->has_balancer)
        env_log(a->env, "http", "not ready any more; serving until health checks have noticed");
    env_timer_init(&d->timer, a->env, timer_fired, a);
    timer_fired(&d->timer);
}

void api_drain_skip(struct api *a)
{
    a->drain.limit_ns = 0;
}

/* A balancer whose checks are irregular, or have only just begun, is not recognized. The requests that it
 * still sends show it. Without any check, no balancer can notice that the node is not ready. */
static bool requests_still_arrive(const struct api_drain *d, uint64_t now_ns)
{
    enum { QUIET_MS = 2000 };
    const bool was_checked = d->checkers[0].last_ns != 0;

    return was_checked && d->request_ns != 0 && now_ns - d->request_ns < QUIET_MS * ENV_MS_NS;
}

bool api_drain_for_removal(struct api *a, uint64_t limit_ms)
{
    enum { NOTICE_MS = 5000 }; /* by then, a removed node has noticed that it has no leader */
    struct api_drain *d = &a->drain;
    const uint64_t now_ns = env_now_ns(a->env);

    if (d->phase != API_DRAIN_NONE)
        return d->phase == API_DRAIN_ENDED;
    if (now_ns >= d->removal.until_ns) {
        env_log(a->env, "http", "not ready any more: this node is being removed from its cluster");
        d->removal.awaits_balancers = true;
        d->since_ns = now_ns;
        d->limit_ns = limit_ms * ENV_MS_NS;
    }
    d->removal.until_ns = now_ns + NOTICE_MS * ENV_MS_NS;
    if (d->removal.awaits_balancers) {
        if (now_ns < d->since_ns + d->limit_ns && api_checkers_send_requests(d, now_ns))
            return false;
        d->removal.awaits_balancers = false;
        d->since_ns = now_ns;
    }
    keep_alive_end(a);
    return now_ns >= d->since_ns + d->limit_ns ||
           (!api_streams_are_active(a) && !requests_still_arrive(d, now_ns));
}
