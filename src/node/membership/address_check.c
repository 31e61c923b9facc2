/* address_check.c — checks that this node can resolve the address in a join or bootstrap request. A
 * name that cannot be resolved must not become part of a configuration, because all members would
 * try to connect to it in vain (reference/cluster.md, "Joining" and "Creating a cluster of several nodes").
 *
 * The check opens a connection and closes it. This resolves the name and, with TLS, verifies the
 * certificate of the other node. It does not matter if the connection succeeds: a node can be
 * announced before it is reachable. Called by join_check.c and bootstrap.c. */
#include "membership_module_int.h"

enum { CHECKS_MAX = 64, CHECK_MS = 3000 };

struct address_check {
    struct list link; /* in the list until done() is called */
    struct node *node;
    struct env_stream *stream;
    struct env_timer timer;
    node_done_fn *done;
    void *ctx;
    char addr[WIRE_ADDR_MAX + 1];
};

static void check_report(node_done_fn *done, void *ctx, const char *addr, int rc)
{
    char text[WIRE_TEXT_MAX + 1] = "";

    if (rc == ERR_IDENTITY || rc == ERR_PROTOCOL)
        (void)snprintf(text, sizeof(text), "%s at %s",
                       rc == ERR_IDENTITY ? "this cluster does not accept the certificate shown"
                                          : "this cluster uses TLS, which fails",
                       addr);
    else if (rc == ERR_ADDRESS || rc == ERR_INVALID)
        (void)snprintf(text, sizeof(text), "failed to resolve %s: %s", addr,
                       rc == ERR_INVALID ? "not host:port" : "no such host");
    else if (rc)
        (void)snprintf(text, sizeof(text), "%s", err_text_of(rc));
    done(ctx, rc, text);
}

/* Calls done() once. The stream closes later. */
static void check_end(struct address_check *r, int rc)
{
    node_done_fn *done = r->done;

    if (!done)
        return;
    ASSERT(!list_empty(&r->link));
    r->done = NULL;
    list_remove(&r->link);
    env_timer_disarm(&r->timer);
    env_stream_close(r->stream);
    check_report(done, r->ctx, r->addr, rc);
}

static void check_opened(void *ctx, int rc)
{
    bool refused = rc == ERR_ADDRESS || rc == ERR_IDENTITY || rc == ERR_PROTOCOL;

    check_end(ctx, refused ? rc : 0);
}

static void check_ended(void *ctx, int rc)
{
    (void)rc;
    check_end(ctx, 0);
}

static void check_data(void *ctx, struct slice bytes)
{
    (void)ctx; /* received data is ignored */
    (void)bytes;
}

static void check_drained(void *ctx)
{
    (void)ctx;
}

static void check_closed(void *ctx)
{
    struct address_check *r = ctx;
    struct node *n = r->node;

    ASSERT(!r->done);
    ASSERT(n->membership->address_check_count > 0);
    ASSERT(list_empty(&r->link));
    ASSERT(!env_timer_armed(&r->timer));
    n->membership->address_check_count--;
    mem_free(r);
    n->events->job_ended(n);
}

static void check_timed_out(struct env_timer *t)
{
    /* The name was resolved, or the name server is slow: not a fault of the joining node. */
    check_end(t->ctx, 0);
}

static const struct env_stream_events check_events = {
    .opened = check_opened,
    .data = check_data,
    .ended = check_ended,
    .drained = check_drained,
    .closed = check_closed,
};

int address_check(struct node *n, const char *addr, node_done_fn *done, void *ctx)
{
    if (n->membership->address_check_count >= CHECKS_MAX)
        return ERR_FULL;
    struct address_check *r = mem_zalloc(sizeof(*r));
    if (!r)
        return ERR_NOMEM;
    r->node = n;
    r->done = done;
    r->ctx = ctx;
    list_init(&r->link);
    (void)snprintf(r->addr, sizeof(r->addr), "%s", addr);
    env_timer_init(&r->timer, n->env, check_timed_out, r);
    struct env *net = n->config.peers.net ? n->config.peers.net : n->env;
    int rc = env_stream_connect(net, addr, &check_events, r, &r->stream);
    if (rc == 0) {
        list_push_back(&n->membership->address_checks, &r->link);
        n->membership->address_check_count++;
        env_timer_arm(&r->timer, CHECK_MS * ENV_MS_NS);
        return 0;
    }
    mem_free(r);
    if (rc == ERR_INVALID)
        check_report(done, ctx, addr, rc);
    return rc == ERR_INVALID ? 0 : rc;
}

void address_check_cancel_all(struct node *n)
{
    ASSERT(n->phase == NODE_STOPPING);
    while (!list_empty(&n->membership->address_checks))
        check_end(LIST_ENTRY(n->membership->address_checks.next, struct address_check, link),
                  ERR_CANCELED);
}
