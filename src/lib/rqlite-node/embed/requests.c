/* requests.c — passes a request of an application's thread to the LOOP, and its result back.
 *
 * Each thread queues at most one. A started request cannot be canceled, so it outlives a caller that
 * stops waiting; the node limits the number of those. */
#include "embed_int.h"

#include <rq/node/version.h>

/* Before the leader refuses an upgrade, it waits for the members for two heartbeat timeouts. */
enum { REPLY_MS = 2000, UPGRADE_REPLY_MS = 30 * 1000 };

struct pending {
    struct list link;
    struct embed_node *node;
    enum { QUEUED, STARTED, ABANDONED, DONE } state;
    struct embed_request request; /* belongs to the LOOP while STARTED or ABANDONED */
};

int requests_run(struct embed_node *n, struct embed_request *r, uint64_t until_ns)
{
    struct pending *p = mem_alloc(sizeof(*p));
    int code = RQLITE_NODE_OK;

    if (!p)
        return handles_error(RQLITE_NODE_NOMEM, "out of memory");
    *p = (struct pending){.node = n, .state = QUEUED, .request = *r};
    handles_lock();
    list_push_back(&n->queued, &p->link);
    handles_wake_loop(n);
    while (code == RQLITE_NODE_OK && p->state != DONE) {
        code = handles_check_running(n);
        if (code == RQLITE_NODE_OK && !handles_wait(n, until_ns))
            code = handles_error(RQLITE_NODE_TIMEOUT, "timed out: %s has not answered",
                                 p->state == QUEUED ? "this node" : "the leader");
    }
    if (p->state == DONE)
        *r = p->request;
    if (p->state == STARTED) {
        p->state = ABANDONED;
    } else {
        list_remove(&p->link);
        mem_free(p);
    }
    handles_unlock();
    return code;
}

static void done(void *ctx, int rc, const char *why)
{
    struct pending *p = ctx;

    p->request.rc = err_set(&p->request.why, rc, "%s", text_or(why, rc ? err_text_of(rc) : ""));
    handles_lock();
    if (p->state == ABANDONED) {
        list_remove(&p->link);
        mem_free(p);
    } else {
        ASSERT(p->state == STARTED);
        p->state = DONE;
        uv_cond_broadcast(&p->node->changed);
    }
    handles_unlock();
}

static void meta_done(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    struct pending *p = ctx;

    if (rc == 0 && !meta->leader)
        rc = ERR_NOT_LEADER;
    if (rc == 0) {
        p->request.leader_term = meta->term;
        p->request.leader_commit_index = meta->commit_index;
    }
    done(p, rc, why);
}

/* Returns 0 if done() will be called. */
static int leader_ask(const struct daemon_parts *parts, struct pending *p, uint64_t term_before)
{
    const struct embed_request *r = &p->request;
    const struct node_member_request member = {
        .name = slice_str(r->member),
        .user = slice_str(parts->join_user ? parts->join_user : ""),
        .password = slice_str(parts->join_user ? parts->join_password : ""),
        .timeout_ms = r->kind == REQUEST_UPGRADE ? UPGRADE_REPLY_MS : REPLY_MS,
        .version = r->version,
    };

    if (!parts->node || !r->status.has_leader)
        return ERR_NO_LEADER;
    if (r->kind == REQUEST_COMMIT_INDEX)
        return node_meta(parts->node, slice_str(r->status.leader_name), REPLY_MS, meta_done, p);
    if (r->kind == REQUEST_REMOVE)
        return node_remove(parts->node, &member, done, p);
    if (r->kind == REQUEST_UPGRADE)
        return node_upgrade(parts->node, &member, done, p);
    /* In a later term, an earlier attempt may have succeeded. */
    return r->status.term == term_before ? node_stepdown(parts->node, &member, done, p)
                                         : ERR_NOT_LEADER;
}

static void start(struct embed_node *n, struct pending *p)
{
    struct embed_request *r = &p->request;
    const uint64_t term_before = r->status.term;

    r->clustered = n->parts.clustered;
    r->status = (struct node_status){.not_ready = {"the node is starting or stopping"}};
    if (n->parts.node)
        node_status_get(n->parts.node, &r->status);
    if (r->kind == REQUEST_RELOAD)
        daemon_reload(n->runner.daemon);
    const bool is_local = r->kind == REQUEST_STATUS || r->kind == REQUEST_RELOAD;
    const int rc = is_local ? 0 : leader_ask(&n->parts, p, term_before);
    if (is_local || rc != 0)
        done(p, rc, NULL);
}

void requests_start(struct embed_node *n)
{
    handles_lock();
    /* Later ones wait for the next turn, so that threads that poll cannot occupy the LOOP. */
    for (unsigned left = list_length(&n->queued); left > 0 && !list_empty(&n->queued); left--) {
        struct pending *p = LIST_ENTRY(list_pop_front(&n->queued), struct pending, link);
        ASSERT(p->state == QUEUED);
        p->state = STARTED;
        list_push_back(&n->started, &p->link);
        handles_unlock();
        start(n, p);
        handles_lock();
    }
    handles_unlock();
}

void requests_free(struct embed_node *n)
{
    ASSERT(list_empty(&n->queued));
    while (!list_empty(&n->started))
        mem_free(LIST_ENTRY(list_pop_front(&n->started), struct pending, link));
}
