/* database_memory.c — frees the memory of idle connections and databases when the budget is short, and
 * logs its refusals (internals/runtime.md, "The memory budget"). */
#include "database_module_int.h"

#include <rq/util/clamp.h>

enum {
    SHRINK_MS = 200,
    IDLE_MS = 2000, /* then a database is closed for the memory of its connections */
};

static bool is_older(const struct node *n, uint64_t ns, uint64_t ms)
{
    return env_now_ns(n->env) - ns >= ms * ENV_MS_NS;
}

bool node_memory_is_used_only_by(const struct node *n, uint64_t database_id)
{
    const struct mem_budget *b = node_memory_budget(n);

    if (!b || n->view.role != RAFT_LEADER)
        return false;
    EACH_DATABASE (n, d) {
        if (d->id != database_id || d->phase != NODE_OPEN)
            continue;
        const int64_t pages = d->on_disk ? 0 : (int64_t)b->pages;
        const int64_t own =
            pages + d->memory->bytes + node_memory_account(n, d->id, NODE_MEMORY_INPUT)->bytes;
        return (int64_t)(b->pages + mem_budget_work(b)) - own < (int64_t)b->plan.other_work;
    }
    return false;
}

bool database_memory_wants_closed(const struct database *d)
{
    const struct mem_budget *b = d->node->config.db.budget;

    return mem_budget_is_short(b) && is_older(d->node, d->used_ns, IDLE_MS) &&
           d->memory->bytes > (int64_t)b->plan.idle_database;
}

/* These two are outside of the budget. Each gives up what is too much when it gets a new item. */
static void uncounted_caches_fit(struct node *n, const struct mem_plan *plan)
{
    log_cache_limit(n, plan->entry_cache);
    request_module_limit_statements(n, plan->statement_tables);
}

void database_memory_check(struct node *n)
{
    struct database_memory *m = &n->pool->memory;
    struct mem_budget *b = n->config.db.budget;

    if (!b)
        return;
    mem_budget_fit_cache(b);
    uncounted_caches_fit(n, &b->plan);
    const uint64_t refusals = b->refusals;
    const bool refused = refusals != m->refusals;
    if (refused)
        env_log_limited(
            n->env, &m->log, ENV_LOG_WARN, "store",
            "requests were refused for lack of memory, the last one for the database %s: "
            "pages take %llu MB, requests and caches %llu MB of the budget of %llu MB",
            request_memory_owner(n, b->last_refused), (unsigned long long)b->pages >> 20,
            (unsigned long long)mem_budget_work(b) >> 20, (unsigned long long)b->plan.budget >> 20);
    m->refusals = refusals;
    if (!(refused || mem_budget_is_short(b)) || !is_older(n, m->shrunk_ns, SHRINK_MS))
        return;
    m->shrunk_ns = env_now_ns(n->env);
    EACH_DATABASE (n, d)
        if (d->memory->bytes > (int64_t)b->plan.idle_caches)
            request_read_free_caches(d);
}
