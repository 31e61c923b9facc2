/* database_memory.c — keeps the open databases within the memory budget (docs/decisions/0067): delays
 * opening, chooses those to close, frees caches, and logs refusals. */
#include "node_int.h"

enum {
    WANTED_MS = 250,  /* longer than the interval at which a waiting database asks again */
    STALLED_MS = 100, /* without a database to close; then less room is kept for writes */
    EXCEED_MS = 1000, /* the same; then committed data exceeds the budget */
    SHRINK_MS = 200,
    IDLE_MS = 2000, /* then a database is closed for the memory of its connections */
};

/* Levels for the pages of all databases, in sixteenths of the budget. */
enum {
    LEVEL_OPEN = 10,  /* up to here, a database is opened at once */
    LEVEL_FULL = 12,  /* up to here, it is opened if no other one can be closed */
    LEVEL_SMALL = 13, /* up to here, a small database is opened at once */
};

static bool is_older(const struct node *n, uint64_t ns, uint64_t ms)
{
    return env_now_ns(n->env) - ns >= ms * ENV_MS_NS;
}

/* A database that is being opened has no state yet, so its size comes from the catalog. */
static uint64_t page_bytes_of(const struct database *d)
{
    const struct db_state *s = &d->apply.state;

    if (d->phase == NODE_OPENING && d->slot->record)
        return d->slot->record->database.local.bytes;
    return s->page_count * WIRE_PAGE_BYTES + s->wal_bytes;
}

bool database_memory_is_large(const struct database *d)
{
    return d->is_pooled && !mem_budget_is_small(d->node->config.db.budget, page_bytes_of(d));
}

bool node_memory_is_used_only_by(const struct node *n, uint64_t database_id)
{
    const struct mem_budget *b = node_memory_budget(n);

    if (!b || n->view.role != RAFT_LEADER)
        return false;
    EACH_DATABASE (n, d) {
        if (d->id != database_id || d->phase != NODE_OPEN)
            continue;
        const int64_t pages = n->config.db.on_disk ? 0 : (int64_t)page_bytes_of(d);
        const int64_t own =
            pages + d->memory->bytes + node_memory_account(n, d->id, NODE_MEMORY_INPUT)->bytes;
        return (int64_t)(b->pages + mem_budget_work(b)) - own < (int64_t)(b->limit / 16);
    }
    return false;
}

bool database_memory_is_exceeded(const struct node *n)
{
    const struct mem_budget *b = n->config.db.budget;

    return env_now_ns(n->env) < n->databases.memory.exceeded_until_ns &&
           b->pages > mem_budget_pages_max(b, LEVEL_FULL);
}

/* A database stays open if opening it again would load far more than closing it frees. */
bool database_memory_wants_closed(const struct database *d)
{
    const struct db_config *c = &d->node->config.db;

    ASSERT(c->budget);
    /* After a VACUUM the main file keeps its size until a checkpoint, which only writes cause. */
    if (!c->on_disk &&
        d->apply.state.main_bytes >
            2 * (uint64_t)d->apply.state.page_count * WIRE_PAGE_BYTES + c->budget->limit / 32)
        return true;
    if (!mem_budget_is_short(c->budget) || !is_older(d->node, d->used_ns, IDLE_MS))
        return false;
    const int64_t bytes = d->memory->bytes;
    return bytes > (int64_t)(c->budget->limit / 1024) &&
           (c->on_disk || page_bytes_of(d) / 4 < (uint64_t)bytes);
}

bool database_memory_admits(struct node *n, const struct database_slot *s, bool first)
{
    struct database_memory *m = &n->databases.memory;
    struct mem_budget *b = n->config.db.budget;
    const uint64_t bytes = s->record->database.local.bytes;
    bool alone = true;

    if (!b || n->config.db.on_disk)
        return true;
    uint64_t all = b->pages + bytes;
    if (mem_budget_is_small(b, bytes) && all <= b->limit / 16 * LEVEL_SMALL)
        return true;
    EACH_DATABASE (n, d) {
        all += d->phase == NODE_OPENING ? page_bytes_of(d) : 0;
        alone &= !database_memory_is_large(d);
    }
    if (first && all <= mem_budget_pages_max(b, LEVEL_OPEN))
        return true;
    b->wants_pages = true;
    /* The higher levels apply only after database_memory_reclaim has found nothing to close, and
     * while `all` contains no estimate for a database that is being opened. */
    if (m->wanted_ns < m->freeing_ns + STALLED_MS * ENV_MS_NS || n->databases.opening > 0)
        return false;
    /* Entries and transfers cannot be refused; db_open waits for their memory. */
    if (s->for_transfer)
        return true;
    const bool fits = all <= mem_budget_pages_max(b, LEVEL_FULL);
    /* But a large database must not take back the memory that it has freed for a growing one. */
    if (!database_slot_is_empty(s))
        return fits || mem_budget_is_small(b, bytes) || !apply_memory_any_grows(n);
    if (first && fits)
        return true;
    /* The only large database may take the whole budget, or it could never be made smaller. */
    if (first && alone && all <= b->limit)
        return true;
    m->lacks_until_ns = env_now_ns(n->env) + EXCEED_MS * ENV_MS_NS;
    return false;
}

/* On a slow disk, the snapshot before a close takes much longer than EXCEED_MS. */
static bool only_awaits_snapshot(const struct database *d)
{
    return d->users == 0 && database_slot_is_empty(d->slot) &&
           d->snapshot.take.step != SNAPSHOT_IDLE;
}

/* Small databases free little. They are closed after a short idle time (disk_reserve_idle_ms). */
void database_memory_reclaim(struct node *n, bool (*try_close)(struct database *d))
{
    struct database_memory *m = &n->databases.memory;
    struct mem_budget *b = n->config.db.budget;
    const struct list *by_use = &n->databases.by_use;
    const uint64_t now_ns = env_now_ns(n->env);
    uint64_t freed = 0;

    if (!b)
        return;
    if (!atomic_exchange(&b->wants_pages, false)) {
        if (is_older(n, m->wanted_ns, WANTED_MS)) {
            m->freeing_ns = now_ns;
            b->may_exceed = false;
        }
        return;
    }
    m->wanted_ns = now_ns;
    EACH_DATABASE (n, d)
        if (d->phase > NODE_OPEN && database_memory_is_large(d)) /* it is being closed */
            freed += page_bytes_of(d);
    for (struct list *l = by_use->next, *next; l != by_use && freed < b->limit / 8; l = next) {
        struct database *d = LIST_ENTRY(l, struct database, idle_link);
        next = l->next;
        if (database_memory_is_large(d) && (try_close(d) || only_awaits_snapshot(d)))
            freed += page_bytes_of(d);
    }
    if (freed > 0) {
        n->databases.freed_ns = m->freeing_ns = now_ns;
        b->may_exceed = false;
        /* The readers must not return before the snapshot has ended. */
        if (database_memory_is_exceeded(n))
            m->exceeded_until_ns = now_ns + 2 * EXCEED_MS * ENV_MS_NS;
    } else if (is_older(n, m->freeing_ns, EXCEED_MS)) {
        env_log_limited(
            n->env, &m->log, ENV_LOG_WARN, "store",
            "databases wait for memory, because those in use take %llu MB of the budget "
            "of %llu MB: give the node more memory, or use -on-disk",
            (unsigned long long)(b->pages + mem_budget_work(b)) >> 20,
            (unsigned long long)b->total >> 20);
        m->freeing_ns = now_ns;
        b->may_exceed = true;
        if (b->pages > mem_budget_pages_max(b, LEVEL_FULL))
            m->exceeded_until_ns = now_ns + 2 * EXCEED_MS * ENV_MS_NS;
    }
}

/* Frees the caches of idle read connections. A busy connection belongs to its job. */
static void caches_free(struct database *d)
{
    if (d->phase != NODE_OPEN || !database_access_allows(d, USE_READ_START))
        return;
    for (uint32_t i = 0; i < d->node->config.reader_count; i++)
        if (!d->read.readers[i].busy && d->read.readers[i].reader)
            db_reader_shrink(d->read.readers[i].reader);
}

void database_memory_check(struct node *n)
{
    struct database_memory *m = &n->databases.memory;
    const struct mem_budget *b = n->config.db.budget;

    if (!b)
        return;
    const uint64_t refusals = b->refusals;
    const bool refused = refusals != m->refusals;
    if (refused)
        env_log_limited(
            n->env, &m->log, ENV_LOG_WARN, "store",
            "requests were refused for lack of memory, the last one for the database %s: "
            "pages take %llu MB, requests and caches %llu MB of the budget of %llu MB",
            request_memory_owner(n, b->last_refused), (unsigned long long)b->pages >> 20,
            (unsigned long long)mem_budget_work(b) >> 20, (unsigned long long)b->total >> 20);
    m->refusals = refusals;
    if (!(refused || mem_budget_is_short(b)) || !is_older(n, m->shrunk_ns, SHRINK_MS))
        return;
    m->shrunk_ns = env_now_ns(n->env);
    EACH_DATABASE (n, d)
        if (d->memory->bytes > (int64_t)(b->limit / 256))
            caches_free(d);
}
