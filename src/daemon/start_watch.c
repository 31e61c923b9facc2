/* start_watch.c — asks the leader for its commit index, and checks CHECK_MS later whether this node
 * has reached that index. It repeats this until the node has, or has had no leader for ALONE_MS. */
#include "start_watch.h"

enum { CHECK_MS = 500, REPLY_MS = 5000, ALONE_MS = 5000 };

static void leader_replied(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    struct start_watch *w = ctx;

    (void)why;
    if (rc == 0 && meta->leader) {
        w->term = meta->term;
        w->commit_index = meta->commit_index;
    }
    if (w->node)
        env_timer_arm(&w->timer, CHECK_MS * ENV_MS_NS);
}

static void check(struct env_timer *t)
{
    struct start_watch *w = t->ctx;
    uint64_t now_ns = env_now_ns(w->env);
    struct node_status s;

    node_status_get(w->node, &s);
    if (s.has_leader && s.conflict != NODE_CONFLICT_CLUSTER)
        w->led_ns = now_ns;
    const bool has_caught_up =
        s.ready && w->term && node_has_caught_up(&s, w->term, w->commit_index);
    const bool lacks_leader = now_ns - w->led_ns >= ALONE_MS * ENV_MS_NS;
    if (has_caught_up || lacks_leader) {
        w->started(w->ctx);
        return;
    }
    w->term = 0;
    if (!s.ready || node_meta(w->node, slice_str(s.leader_name), REPLY_MS, leader_replied, w) != 0)
        env_timer_arm(t, CHECK_MS * ENV_MS_NS);
}

void start_watch_begin(struct start_watch *w, struct env *e, struct node *n,
                       void (*started)(void *ctx), void *ctx)
{
    *w = (struct start_watch){
        .env = e, .node = n, .led_ns = env_now_ns(e), .started = started, .ctx = ctx};
    env_timer_init(&w->timer, e, check, w);
    env_timer_arm(&w->timer, 0);
}

void start_watch_cancel(struct start_watch *w)
{
    if (w->node)
        env_timer_disarm(&w->timer);
    w->node = NULL;
}
