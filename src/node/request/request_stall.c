/* request_stall.c — fails the requests that wait for a disk or a quorum which makes no progress
 * (internals/runtime.md, "Operations that hang").
 *
 * The timeout of a request limits neither its SQL nor its wait for a working writer, so its own timer
 * does not end it in those states. A job that hangs keeps the memory of its request. */
#include "request_module_int.h"

#include <rq/env_watch.h>

enum {
    REFUSE_S = 30,
    DEPOSED_MS = 3000, /* limits the timeout of a write that a former leader has begun */
};

#define DISK_TEXT "timed out without progress: the disk of node %s does not respond"
#define COMMIT_TEXT "timed out without progress: no quorum stores the log of node %s"

static uint64_t commit_wait_ns(struct node *n, uint64_t now_ns)
{
    struct request_stall *s = &n->request->stall;
    const bool waits = n->view.role == RAFT_LEADER && n->view.commit_index < n->view.last_index;
    const uint64_t index = waits ? n->view.commit_index + 1 : 0;

    if (!waits || index != s->awaited_index || n->view.hard.term != s->term)
        s->awaited_ns = now_ns;
    s->awaited_index = index;
    s->term = n->view.hard.term;
    return now_ns - s->awaited_ns;
}

static bool is_plain_write(const struct request_pending *req)
{
    const struct wire_forward *f = &req->args.f;

    return (f->kind == WIRE_EXECUTE || f->kind == WIRE_REQUEST) && f->step == WIRE_STEP_NONE &&
           request_command(req) < WIRE_CMD_QUERY;
}

/* The result of a job is discarded if the node has lost its leadership meanwhile. So the member or
 * the client that has sent the write can send it to the next leader. Returns true after that reply. */
static bool lost_write_return(struct request_pending *req)
{
    if (req->state != REQUEST_EXECUTE || !req->node->events->writes_are_lost(req->database) ||
        req->cancel_rc || !is_plain_write(req))
        return false;
    request_pending_reply(
        req, &(struct node_answer){.rc = req->args.forwarded ? ERR_NOT_LEADER : ERR_NO_LEADER,
                                   .outcome = WIRE_OUTCOME_NOT_EXECUTED});
    return true;
}

static void request_check(struct request_pending *req, uint64_t now_ns)
{
    const struct node *n = req->node;
    const uint64_t age_ns = now_ns - req->submitted_ns;
    const bool has_begun = req->state == REQUEST_EXECUTE || req->state == REQUEST_PROPOSED;
    const bool needs_commit =
        has_begun || req->state == REQUEST_WRITE_QUEUED || req->state == REQUEST_CONFIRM;
    const bool is_deposed =
        has_begun && n->view.role != RAFT_LEADER && req->args.f.kind != WIRE_LOAD;
    const uint64_t timeout_ms =
        min_u64(req->args.f.timeout_ms, is_deposed ? DEPOSED_MS : UINT64_MAX);
    const char *outcome =
        has_begun && request_may_write(req) ? "; the outcome of a write is unknown" : "";
    struct err_text t;

    if (!needs_commit && !req->in_lane && req->state != REQUEST_INDEX)
        return;
    if (is_deposed && lost_write_return(req))
        return;
    if (env_stall_exceeds(n->request->stall.disk_ns, age_ns, timeout_ms))
        (void)err_set(&t, 0, DISK_TEXT "%s", n->name, outcome);
    else if (needs_commit && env_stall_exceeds(n->request->stall.commit_ns, age_ns, timeout_ms))
        (void)err_set(&t, 0, COMMIT_TEXT "%s", n->name, outcome);
    else
        return;
    request_pending_fail(req, ERR_TIMEOUT, t.text);
}

static void timer_fired(struct env_timer *t)
{
    struct node *n = t->ctx;
    struct request_stall *s = &n->request->stall;
    const struct request_table *table = &n->request->table;
    const uint64_t now_ns = env_now_ns(n->env);

    s->disk_ns = env_disk_wait_ns(n->env);
    s->commit_ns = commit_wait_ns(n, now_ns);
    const uint64_t stalled_ns = max_u64(s->disk_ns, s->commit_ns);
    if (table->live_count > 0 || stalled_ns > 0)
        env_timer_arm(t, ENV_STALL_CHECK_MS * ENV_MS_NS);
    if (!env_stall_exceeds(stalled_ns, 0, 0))
        return;
    for (uint32_t i = 0; i < table->cap; i++) {
        struct request_pending *req = table->slots[i];
        /* A request from a reply in this loop is younger than now_ns, but still SUBMITTED. */
        if (req && req->state > REQUEST_SUBMITTED && req->client == CLIENT_WAITING)
            request_check(req, now_ns);
    }
}

void request_stall_init(struct node *n)
{
    env_timer_init(&n->request->stall.timer, n->env, timer_fired, n);
}

bool request_stall_disk_hangs(const struct node *n)
{
    return env_stall_exceeds(n->request->stall.disk_ns, 0, 0);
}

bool request_stall_refuse(struct request_pending *req)
{
    const struct node *n = req->node;
    const struct request_stall *s = &n->request->stall;
    struct err_text t;

    if (s->commit_ns < REFUSE_S * ENV_S_NS || n->view.commit_index >= s->awaited_index)
        return false;
    (void)err_set(&t, 0, COMMIT_TEXT, n->name);
    request_pending_fail(req, ERR_FULL, t.text);
    return true;
}

uint64_t request_stall_commit_ns(const struct node *n)
{
    return n->request->stall.commit_ns;
}
