/* request_retry.c — repeats attempts to reach the leader
 * (reference/http-api.md, "Forwarding and redirection to the leader"). Each request has one attempt
 * more than its client requested. The next attempt follows when there is a connection or another
 * leader, or after a pause. Without a leader a request fails at once, unless its client requested
 * retries, because this node detects a lost leader within milliseconds. Only requests that certainly
 * had no effect are repeated: reads, and writes of which nothing has left this node.
 *
 * After a leader has given up its leadership, its successor is expected at once. For one election
 * timeout, requests then wait without using up their attempts (internals/cluster.md, "Planned stops"). */
#include "request_module_int.h"

#include <rq/node/leader.h>

enum { RETRY_PAUSE_MS = 100 };

static void retry_timer_fired(struct env_timer *t)
{
    struct node *n = t->ctx;

    env_turn_schedule(&n->turn);
}

void request_retry_init(struct node *n)
{
    list_init(&n->request->retrying);
    env_timer_init(&n->request->retry_timer, n->env, retry_timer_fired, n);
}

static void pause_begin(struct request_pending *req)
{
    struct node *n = req->node;

    if (list_empty(&n->request->retrying))
        env_timer_arm(&n->request->retry_timer, RETRY_PAUSE_MS * ENV_MS_NS);
    req->state = REQUEST_RETRY;
    req->forward.retry_at_ns = env_now_ns(n->env) + RETRY_PAUSE_MS * ENV_MS_NS;
    list_remove(&req->link);
    list_push_back(&n->request->retrying, &req->link);
}

static void successor_expect(struct node *n, uint64_t resigned_term)
{
    const uint64_t ms = max_u64(n->config.election_timeout_ms, n->config.heartbeat_timeout_ms);

    if (resigned_term <= n->request->resigned_term)
        return;
    n->request->resigned_term = resigned_term;
    n->request->successor_until_ns = env_now_ns(n->env) + ms * ENV_MS_NS;
}

void request_retry_on_resigned(struct node *n)
{
    successor_expect(n, n->view.hard.term);
}

/* After a failure, a node usually loses its leader first, and the term changes after the pre-vote. A
 * transfer does both in one step. */
void request_retry_on_view_updated(struct node *n, raft_id former_leader, uint64_t former_term)
{
    if (former_leader != 0 && n->view.hard.term > former_term)
        successor_expect(n, former_term);
    if (n->view.leader != 0 && n->view.hard.term > n->request->resigned_term)
        n->request->successor_until_ns = 0;
}

bool node_awaits_successor(const struct node *n)
{
    return env_now_ns(n->env) < n->request->successor_until_ns;
}

/* A load repeats its chunks itself, in their order. */
static bool awaits_successor(const struct request_pending *req)
{
    return node_awaits_successor(req->node) && !request_is_part_of_file(req);
}

void request_retry(struct request_pending *req, int rc, const char *text)
{
    struct node *n = req->node;

    ASSERT(!req->in_lane && req->parts_end_ns == 0);
    ASSERT(req->state != REQUEST_FORWARD || !req->forward.conn || !request_may_write(req));
    if (awaits_successor(req)) {
        buf_reset(&req->out, 0);
        pause_begin(req);
        return;
    }
    if (req->forward.attempts_left == 0) {
        request_pending_fail(req, rc, text);
        return;
    }
    req->forward.attempts_left--;
    n->counters.retried.last_attempts += req->forward.attempts_left == 0;
    buf_reset(&req->out, 0); /* remove output of the failed attempt */
    n->counters.retried.executions += req->args.f.kind == WIRE_EXECUTE;
    n->counters.retried.queries += req->args.f.kind == WIRE_QUERY;
    n->counters.retried.requests += req->args.f.kind == WIRE_REQUEST;
    n->counters.retried.loads += req->args.f.kind == WIRE_LOAD && !req->args.f.further;
    pause_begin(req);
}

void request_retry_until_timeout(struct request_pending *req, int rc, const char *text)
{
    /* The reply must reach a forwarding node before its own timeout. */
    if (env_now_ns(req->node->env) + 3 * RETRY_PAUSE_MS * ENV_MS_NS < req->until_ns)
        pause_begin(req);
    else
        request_pending_fail(req, rc, text);
}

/* Without a leader, only the retries that the client has requested are used, not the extra
 * attempt. */
void request_retry_leaderless(struct request_pending *req)
{
    if (awaits_successor(req) || (req->forward.attempts_left > 1 && !req->args.redirect))
        request_retry(req, ERR_NO_LEADER, NULL);
    else
        request_pending_fail(req, ERR_NO_LEADER, NULL);
}

void request_retry_now(struct node *n)
{
    if (list_empty(&n->request->retrying))
        return;
    n->request->retry_now = true;
    env_turn_schedule(&n->turn);
}

/* All pauses are equally long, so the first request of the queue is due first. */
static uint64_t next_retry_ns(const struct node *n)
{
    return LIST_ENTRY(n->request->retrying.next, struct request_pending, link)->forward.retry_at_ns;
}

void request_retry_end_of_turn(struct node *n)
{
    uint64_t now = env_now_ns(n->env);
    struct list due;

    list_init(&due);
    while (!list_empty(&n->request->retrying) && (n->request->retry_now || next_retry_ns(n) <= now))
        list_push_back(&due, list_pop_front(&n->request->retrying));
    n->request->retry_now = false;
    for (struct list *l; (l = list_pop_front(&due));)
        n->events->dispatch(LIST_ENTRY(l, struct request_pending, link));
    if (!list_empty(&n->request->retrying)) {
        const uint64_t at = next_retry_ns(n);
        env_timer_arm(&n->request->retry_timer, at > now ? at - now : 0);
    }
}

void request_retry_cancel_all(struct node *n)
{
    request_pending_cancel_all(&n->request->retrying);
}
