/* database_turns.c — makes open databases give up their places while others wait for one
 * (internals/databases.md, "Working space"). database_pool.c closes a database as soon as nothing uses
 * it. LOOP.
 *
 *              no place was given            none was freed for IDLE_MS, and
 *              for TURN_MS                   a database has waited five times as long
 *   RUNNING ───────────────────────► ENDING ─────────────────────────────────────────► OVER
 *      ▲                                │                                                │
 *      └────────────────────────────────┴────────────────────────────────────────────────┘
 *         another database has freed its place first, none waits, or the node needs it
 *
 * Only OVER ends work that makes progress. Transactions and results that their clients have left unused
 * for IDLE_MS end earlier. A lower -tx-lock-idle replaces that time. */
#include "database_module_int.h"

enum { TURN_MS = 100, IDLE_MS = 2000, ACTIVE_FACTOR = 5 };

struct waiters {
    uint32_t count;    /* at most NODE_PARALLEL_DATABASES */
    uint64_t since_ns; /* of the oldest */
};

static void waiter_add(struct waiters *w, const struct database_slot *s)
{
    if (w->count < NODE_PARALLEL_DATABASES)
        w->count++;
    if (s->wanted_ns < w->since_ns)
        w->since_ns = s->wanted_ns;
}

/* Counts the databases that wait for a regular place: the wanted ones, and those with waiting clients
 * that a transfer keeps open in an extra place. */
static struct waiters waiters_find(struct node *n)
{
    const struct list *wanted = &n->databases.wanted;
    struct waiters w = {.since_ns = UINT64_MAX};

    for (struct list *l = wanted->next; l != wanted && w.count < NODE_PARALLEL_DATABASES;
         l = l->next)
        waiter_add(&w, LIST_ENTRY(l, struct database_slot, wanted_link));
    EACH_DATABASE (n, d)
        if (d->phase == NODE_OPEN && !database_admits_requests(d) &&
            (!list_empty(&d->slot->requests) || d->slot->for_load))
            waiter_add(&w, d->slot);
    return w;
}

static void state_set(struct database *d, enum database_turn_state state)
{
    ASSERT(d->is_pooled && d->phase == NODE_OPEN);
    d->turn = (struct database_turn){state, env_now_ns(d->env)};
    if (state == TURN_RUNNING)
        request_pending_resubmit_all(&d->slot->requests);
    else
        d->node->pool->turns_end = true;
}

/* Returns false if d would stay open without its clients too. */
static bool may_end(const struct database *d)
{
    return d->is_pooled && d->phase == NODE_OPEN && database_admits_requests(d) &&
           !database_gate_has(d, USER_MAINTENANCE) && !snapshot_module_has_transfers(d) &&
           !node_export_uses(d) && !node_load_needs_place(d) && !migration_uses(d);
}

static bool has_lasted(const struct database *d)
{
    return env_now_ns(d->env) - d->turn.since_ns >= TURN_MS * ENV_MS_NS;
}

void database_turns_begin(struct database *d)
{
    struct database_pool *p = d->node->pool;

    state_set(d, TURN_RUNNING);
    if (!database_admits_requests(d))
        return;
    p->turned_ns = env_now_ns(d->env);
    if (!p->turns_end)
        return;
    /* While places become free, a long request must not delay the other requests of its database.
     * On a follower, arriving entries can keep a database open in the same way, without any user. */
    EACH_DATABASE (d->node, other)
        if (other->phase == NODE_OPEN && other->turn.state == TURN_ENDING && has_lasted(other) &&
            (database_gate_has(other, USER_CLIENT) || d->node->view.role != RAFT_LEADER))
            state_set(other, TURN_RUNNING);
}

/* Begins to end the longest turn. Returns false if no turn has lasted long enough. */
static bool longest_end(struct node *n)
{
    struct database *longest = NULL;

    EACH_DATABASE (n, d)
        if (d->turn.state == TURN_RUNNING &&
            (!longest || d->turn.since_ns < longest->turn.since_ns) && may_end(d))
            longest = d;
    if (!longest || !has_lasted(longest))
        return false;
    state_set(longest, TURN_ENDING);
    return true;
}

bool database_turns_has_local(const struct database *d)
{
    return d->reclaimed_ns <= d->node->pool->none_waited_ns &&
           database_access_allows(d, USE_READ_START) && db_local_any_pinned(d->db);
}

/* Ends transactions and unread results; with TURN_OVER also all other requests. Returns true if there
 * were any. */
static bool clients_end(struct database *d)
{
    const bool had_requests = request_running_end_turn(d, d->turn.state != TURN_OVER);
    const bool had_snapshots = request_read_end_snapshots(d);
    const bool had_local = database_turns_has_local(d);

    if (had_local)
        d->reclaimed_ns = env_now_ns(d->env);
    if (d->turn.state == TURN_OVER)
        node_load_end_turn(d);
    return writer_holder_expire(d) || had_requests || had_snapshots || had_local;
}

/* Ends the clients of one database whose turn is ENDING, beginning with the database that was idle
 * longest. Returns true if a place will be free soon. */
static bool place_reclaim(struct node *n, struct waiters w, uint64_t idle_ns)
{
    struct database_pool *p = n->pool;
    const uint64_t now_ns = env_now_ns(n->env);
    const bool is_overdue = now_ns - w.since_ns >= ACTIVE_FACTOR * idle_ns;

    env_log_limited(n->env, &p->log, ENV_LOG_WARN, "store",
                    "databases wait to be opened, because all %u open ones are in use: raise "
                    "-db-max-open",
                    n->databases.count);
    for (struct list *l = n->databases.by_use.next; l != &n->databases.by_use; l = l->next) {
        struct database *d = LIST_ENTRY(l, struct database, idle_link);
        if (d->turn.state != TURN_ENDING)
            continue;
        if (is_overdue)
            state_set(d, TURN_OVER);
        else if (now_ns - d->used_ns < idle_ns || !clients_end(d))
            continue;
        env_warn(n->env, "store", "%sending its %s, because another database needs its place",
                 d->label, is_overdue ? "requests" : "idle transactions and unread results");
        return true;
    }
    return false;
}

/* Resumes the turns whose end would help no other database, and ends the clients of those that are
 * OVER. */
static void ending_continue(struct node *n, bool others_wait)
{
    n->pool->turns_end = false;
    EACH_DATABASE (n, d) {
        if (d->phase != NODE_OPEN || d->turn.state == TURN_RUNNING)
            continue;
        if (!others_wait || !may_end(d))
            state_set(d, TURN_RUNNING);
        else if (d->turn.state == TURN_OVER)
            (void)clients_end(d);
        n->pool->turns_end |= d->turn.state != TURN_RUNNING;
    }
}

void database_turns_progress(struct node *n, bool frees)
{
    struct database_pool *p = n->pool;
    const struct waiters w = waiters_find(n);
    const uint64_t now_ns = env_now_ns(n->env);
    const uint64_t idle_ns = min_u64(n->config.transaction.idle_ms, IDLE_MS) * ENV_MS_NS;
    const bool lacks_place =
        w.count > 0 && n->databases.count - p->closing >= n->config.limits.open_databases;

    if (w.count == 0)
        p->none_waited_ns = now_ns;
    if (!lacks_place)
        p->turned_ns = now_ns;
    if (now_ns - p->turned_ns >= TURN_MS * ENV_MS_NS)
        for (uint32_t i = 0; i < w.count && longest_end(n); i++)
            p->turned_ns = now_ns;
    const bool is_stuck = lacks_place && !frees;
    if (!is_stuck || (now_ns - p->freed_ns >= idle_ns && place_reclaim(n, w, idle_ns)))
        p->freed_ns = now_ns;
    if (p->turns_end)
        ending_continue(n, w.count > 0 && n->databases.count >= n->config.limits.open_databases);
}
