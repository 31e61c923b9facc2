/* request_write.c — proposes requests that go through the log, on the leader.
 *
 *   WRITE_QUEUED ─(end of the turn: one proposal for all)─► PROPOSED ─► log_apply.c ─► reply
 *     └─ not leader: forward                                  └─ leadership lost: outcome unknown
 *
 * Nothing can be proposed during a leadership transfer. Requests wait for its end, at most for the
 * apply timeout, and are then proposed or forwarded.
 *
 * A write whose form does not limit its cost is executed before it is proposed (request_exec.c).
 * The others wait, in their order. */
#include "node_int.h"

enum {
    GROUP_COUNT = 128, /* so many writes never wait for more */
    PEAK_COUNT_MIN = 32,
    GOAL_PERCENT = 45,
    GOAL_WRITE_NS = 60 * 1000, /* more than the CPU time of one write on a slow machine */
    BUSY_COUNT = 16, /* with fewer entries in progress, writes wait only for this node's sync */
};

void request_write_queue(struct request_pending *w)
{
    struct node *n = w->node;
    uint64_t limit_ns = n->config.apply_timeout_ms * ENV_MS_NS;

    if (!database_access_allows(n, USE_PROPOSE)) {
        request_pending_fail(w, ERR_NOT_READY, n->request.write_refusal);
        return;
    }
    if (n->request.undecided_index) {
        request_pending_fail(w, ERR_NOT_READY,
                             "writes are refused: the nodes have different data and no majority "
                             "agrees; see /status");
        return;
    }
    const char *refusal = disk_reserve_refusal(n, w->payload);
    if (refusal) {
        request_pending_fail(w, ERR_NOSPC, refusal);
        return;
    }
    if (n->membership.conflict.kind == NODE_CONFLICT_CLUSTER) {
        request_pending_fail(w, ERR_NOT_READY, n->membership.conflict.text.text);
        return;
    }
    w->state = REQUEST_WRITE_QUEUED;
    list_remove(&w->link);
    list_push_back(&n->request.write_queue, &w->link);
    if (w->options.forwarded && w->until_ns < env_now_ns(n->env) + limit_ns)
        request_pending_set_timeout(w, w->until_ns);
    else
        env_timer_arm(&w->timer, limit_ns);
    env_turn_schedule(&n->request.turn);
}

/* Returns the number of queued writes before the first that must be executed first, or of all.
 * *more: others follow them. */
static uint32_t queued_sizes(struct node *n, bool all, bool *more)
{
    struct list *l = n->request.write_queue.next;
    uint32_t count = 0;
    for (; l != &n->request.write_queue && count < RAFT_ENTRIES_PER_STEP; l = l->next) {
        struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        if (!all && !request_cost_limited(w))
            break;
        n->request.propose_bytes[count++] = w->payload->len;
    }
    *more = l != &n->request.write_queue;
    return count;
}

static void refuse_queued(struct node *n, uint32_t count, int rc)
{
    struct list refused;

    list_init(&refused);
    while (count--)
        list_push_back(&refused, list_pop_front(&n->request.write_queue));
    for (struct list *l; (l = list_pop_front(&refused));) {
        struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        if (rc != ERR_NOT_LEADER)
            request_pending_fail(w, rc, NULL);
        else if (n->view.leader == 0 && !w->options.forwarded && !w->options.redirect)
            request_retry(w, ERR_NO_LEADER, NULL); /* a new leader is expected soon */
        else
            request_forward(w);
    }
}

void request_write_refuse_all(struct node *n, const char *text)
{
    for (struct list *l; (l = list_pop_front(&n->request.write_queue));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), ERR_NOT_READY, text);
}

/* Returns how long after the last proposal `count` queued writes wait for the entries before them.
 */
static uint64_t earlier_entries_ns(const struct node *n, uint32_t count)
{
    uint64_t in_progress = n->view.last_index - n->applied_index;

    if (count >= GROUP_COUNT)
        return 0;
    if (n->view.durable_index < n->view.last_index)
        return UINT64_MAX; /* their own sync could not start anyway */
    if (in_progress < BUSY_COUNT || in_progress <= count)
        return 0;
    if (n->view.commit_index == n->view.last_index)
        return UINT64_MAX;
    /* Followers are waited for as long as their disks should take, but not for a slow network. */
    return 3 * latency_sync_ns(n, n->view.last_index);
}

/* Clients that wait for their replies need the least CPU time in two large groups: one is synced
 * while the other gets its replies and sends again. Returns the size of a group; 0: few clients. */
static uint32_t group_goal(const struct node *n)
{
    uint64_t goal = n->request.peak_count * GOAL_PERCENT / 100;

    return n->request.peak_count < PEAK_COUNT_MIN ? 0
           : goal < GROUP_COUNT                   ? (uint32_t)goal
                                                  : GROUP_COUNT;
}

/* Returns how long after the last proposal `count` queued writes wait for more. Each proposal costs
 * messages and a sync on each node (docs/decisions/0020). */
static uint64_t collect_ns(const struct node *n, uint32_t count)
{
    uint64_t limit_ns = n->config.replication.delay_ms * ENV_MS_NS;
    uint64_t goal = group_goal(n), ns = earlier_entries_ns(n, count);

    if (count < goal && ns < goal * GOAL_WRITE_NS)
        ns = goal * GOAL_WRITE_NS;
    return ns < limit_ns ? ns : limit_ns;
}

static bool write_collects(struct node *n, uint32_t count)
{
    uint64_t unanswered = n->view.last_index - n->applied_index + count;

    if (unanswered > n->request.peak_count)
        n->request.peak_count = unanswered;
    uint64_t now_ns = env_now_ns(n->env), end_ns = n->request.proposed_ns + collect_ns(n, count);
    if (now_ns < end_ns)
        env_timer_arm(&n->request.collect_timer, end_ns - now_ns);
    return now_ns < end_ns;
}

static void collect_ended(struct env_timer *t)
{
    request_write_resume(t->ctx);
}

void request_write_init(struct node *n)
{
    env_timer_init(&n->request.collect_timer, n->env, collect_ended, n);
}

bool request_write_propose(struct node *n)
{
    while (!list_empty(&n->request.write_queue) && !n->view.transferring) {
        int rc = n->view.role != RAFT_LEADER ? ERR_NOT_LEADER
                 : n->replication.log.full   ? ERR_NOSPC
                                             : 0;
        if (rc == 0 && request_exec_blocks(&n->request.exec, n->applied_index))
            return false;
        bool more;
        uint32_t count = queued_sizes(n, rc != 0, &more);
        if (count == 0)
            return true;
        if (rc == 0 && !more && write_collects(n, count))
            return false;
        if (rc == 0) {
            struct raft_in in = {.kind = RAFT_IN_PROPOSE,
                                 .u.propose = {.count = count, .bytes = n->request.propose_bytes}};
            rc = raft_driver_step(n, &in); /* calls request_write_on_appended */
        }
        if (rc)
            refuse_queued(n, count, rc);
    }
    return false;
}

int request_write_list(struct node *n, struct request_pending **requests, uint32_t count)
{
    struct raft_in in = {.kind = RAFT_IN_PROPOSE,
                         .u.propose = {.count = count, .bytes = n->request.propose_bytes}};

    for (uint32_t i = count; i > 0; i--) {
        requests[i - 1]->state = REQUEST_WRITE_QUEUED;
        list_push_front(&n->request.write_queue, &requests[i - 1]->link);
        n->request.propose_bytes[i - 1] = requests[i - 1]->payload->len;
    }
    int rc = raft_driver_step(n, &in);
    for (uint32_t i = 0; rc && i < count; i++)
        list_remove(&requests[i]->link);
    return rc;
}

void request_write_again(struct request_pending *w)
{
    struct node *n = w->node;

    w->state = REQUEST_WRITE_QUEUED;
    w->executed = false;
    list_push_front(&n->request.write_queue, &w->link);
    request_pending_set_timeout(w, env_now_ns(n->env) + n->config.apply_timeout_ms * ENV_MS_NS);
    env_turn_schedule(&n->request.turn);
}

void request_write_resume(struct node *n)
{
    if (!list_empty(&n->request.write_queue))
        env_turn_schedule(&n->request.turn);
}

void request_write_seal(const struct node *n, struct log_entry *e, int64_t wall_ns)
{
    wire_cmd_stamp(e->payload, n->replication.builds.own, sqlite_build_mixed(n));
    if (db_extensions()->count > 0)
        wire_cmd_stamp_extensions(e->payload);
    /* A member with another build may be an earlier program, which would refuse the entry. */
    if (n->config.db.foreign_keys && !sqlite_build_mixed(n))
        wire_cmd_stamp_foreign_keys(e->payload, n->replication.start_index);
    wire_cmd_seal(e->payload, e->len, wall_ns, env_random_u64(n->env));
}

/* Within a Raft step: the first `count` queued requests have become entries. */
void request_write_on_appended(struct node *n, uint64_t first, uint32_t count)
{
    uint64_t term = n->view.hard.term;
    int64_t wall_ns = env_wall_ns(n->env);
    uint64_t now_ns = env_now_ns(n->env);

    for (uint32_t i = 0; i < count; i++) {
        struct list *l = list_pop_front(&n->request.write_queue);
        ASSERT(l);
        struct request_pending *w = LIST_ENTRY(l, struct request_pending, link);
        struct log_entry *e = w->payload;
        if (!w->executed) /* else with the clock and seed that it was executed with */
            request_write_seal(n, e, wall_ns);
        e->term = term;
        e->kind = RAFT_ENTRY_NORMAL;
        entry_cache_push(&n->replication.cache, e);
        w->index = first + i;
        w->term = term;
        w->proposed_ns = now_ns;
        w->state = REQUEST_PROPOSED;
        request_pending_clear_timeout(w);
        histogram_add(&n->replication.latency.times.write_queue, now_ns - w->submitted_ns);
        n->counters.command_bytes_proposed += e->len;
        list_push_back(&n->request.proposed, &w->link);
    }
    n->counters.commands_proposed += count;
    n->request.proposed_ns = now_ns;
    /* It decreases quickly if most clients have stopped. */
    n->request.peak_count -= n->request.peak_count / (4 * count < group_goal(n) ? 2 : 32);
    env_timer_disarm(&n->request.collect_timer);
}

struct request_pending *request_write_take(struct node *n, uint64_t index, uint64_t term)
{
    while (!list_empty(&n->request.proposed)) {
        struct request_pending *w =
            LIST_ENTRY(n->request.proposed.next, struct request_pending, link);
        if (w->index > index)
            return NULL;
        list_remove(&w->link);
        if (w->index == index && w->term == term)
            return w;
        /* Its place was taken by another leader's entry. */
        request_pending_fail(w, ERR_LEADERSHIP_LOST, NULL);
    }
    return NULL;
}

/* Committed entries will be applied, with a reply. The outcome of the others is unknown. */
void request_write_on_step_down(struct node *n)
{
    struct list lost;

    list_init(&lost);
    for (struct list *l = n->request.proposed.next; l != &n->request.proposed;) {
        struct list *next = l->next;
        if (LIST_ENTRY(l, struct request_pending, link)->index > n->request.apply.target) {
            list_remove(l);
            list_push_back(&lost, l);
        }
        l = next;
    }
    for (struct list *l; (l = list_pop_front(&lost));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), ERR_LEADERSHIP_LOST,
                             NULL);
}
