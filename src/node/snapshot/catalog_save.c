/* catalog_save.c — stores the catalog, so that the log can be compacted although it has entries of
 * many databases.
 *
 * The stored catalog has a *saved index*: the snapshots of the databases other than `default` contain
 * all their entries up to it. The log is never compacted beyond it, and a start routes the entries
 * after it again. A database takes a snapshot for its own reasons, or before it is closed. Only when
 * they keep much of the log from deletion are all made to take one. The files of a dropped database are
 * removed after a catalog without it is durable. */
#include "node_int.h"

enum { RETRY_MS = 1000, PAUSE_MS = 1000, PAUSE_MS_PER_DATABASE = 1 };
enum { RECLAIM_WAIT_MS = 2000, RECLAIM_PAUSE_MS = 30 * 1000 };

void catalog_save_note(struct database *d)
{
    struct database_slot *s = d->slot;
    const struct db_state *state = &d->apply.state;
    const uint64_t stored = d->snapshot.stored.index;

    if (!s->record || d->phase != NODE_OPEN || d->snapshot.repair.exclusive)
        return;
    struct wire_database_local *local = &s->record->database.local;
    if (stored > local->stored_index) {
        local->stored_index = stored;
        d->node->route.changed = true;
    }
    if (s->unsaved_index && stored >= s->unsaved_index)
        s->unsaved_index = stored >= s->routed_index ? 0 : stored + 1;
    const struct queued_entry *next = stored == d->applied_index ? database_slot_oldest(s) : NULL;
    if (next && s->unsaved_index)
        s->unsaved_index = next->index;
    local->bytes = state->page_count * WIRE_PAGE_BYTES;
    local->written_ns = state->entry_wall_ns;
}

void catalog_save_demand(struct node *n)
{
    if (n->catalog.first_index == 0)
        return;
    n->snapshot.catalog.demanded_index = n->routed_index;
    n->snapshot.catalog.is_blocked = false;
    n->route.bytes = 0;
    n->events->databases_changed(n);
}

bool catalog_save_is_pending(const struct node *n)
{
    const struct catalog_save *s = &n->snapshot.catalog;

    return s->demanded_index > s->durable_index && !s->is_blocked;
}

const char *catalog_save_obstacle(const struct database_slot *s)
{
    const struct database *d = s->database;

    if (s->not_before_ns)
        return "it cannot be opened";
    if (!d || d->phase != NODE_OPEN)
        return NULL;
    if (d->snapshot.repair.exclusive)
        return "it is damaged";
    if (d->access == ACCESS_STALLED)
        return d->snapshot.replace.stall.text;
    if (d->apply.obstacle.text[0])
        return d->apply.obstacle.text;
    return d->snapshot.take.obstacle.text[0] ? d->snapshot.take.obstacle.text : NULL;
}

/* ---- a snapshot of all databases ------------------------------------------------------------- */

static void manual_reply(struct node *n, int rc, const char *why)
{
    const struct catalog_manual m = n->snapshot.catalog.manual;

    n->snapshot.catalog.manual = (struct catalog_manual){0};
    if (m.done)
        m.done(m.ctx, rc, why);
}

static void manual_continue(void *node, int rc, const char *why)
{
    struct node *n = node;

    if (rc && rc != ERR_EXISTS) {
        manual_reply(n, rc, why);
        return;
    }
    n->snapshot.catalog.manual.index = n->routed_index;
    catalog_save_demand(n);
}

static void manual_check(struct node *n)
{
    const struct catalog_save *s = &n->snapshot.catalog;

    if (s->manual.index && s->durable_index >= s->manual.index)
        manual_reply(n, 0, "");
    else if (s->manual.index && (s->is_blocked || s->rc))
        manual_reply(n, ERR_BUSY,
                     s->rc ? "the catalog of databases cannot be written"
                           : "a database cannot take a snapshot: see store.snapshot in /status");
}

int node_snapshot(struct node *n, uint64_t trailing, node_done_fn *done, void *ctx)
{
    struct catalog_save *s = &n->snapshot.catalog;

    if (n->phase != NODE_OPEN || n->catalog.first_index == 0)
        return snapshot_take_manual(n->default_db, trailing, done, ctx);
    const int rc = s->manual.done
                       ? ERR_BUSY
                       : snapshot_take_manual(n->default_db, trailing, manual_continue, n);
    if (rc && (rc != ERR_EXISTS || s->durable_index >= n->routed_index))
        return rc;
    s->manual = (struct catalog_manual){.done = done, .ctx = ctx};
    if (rc)
        manual_continue(n, 0, "");
    return 0;
}

void catalog_save_stop(struct node *n)
{
    manual_reply(n, ERR_CANCELED, "the node is stopping");
}

/* A follower applies nothing meanwhile, so only applied entries are awaited. The wait is short,
 * because a snapshot may be behind a long write. */
bool catalog_save_reclaim(struct node *n)
{
    struct catalog_save *s = &n->snapshot.catalog;
    const uint64_t now_ns = env_now_ns(n->env);

    if (n->phase != NODE_OPEN || n->catalog.first_index == 0 ||
        (s->reclaim_index == 0 && now_ns < s->reclaim_ns))
        return false;
    if (s->reclaim_index == 0) {
        s->reclaim_index = database_applied_index(n);
        s->reclaim_ns = now_ns + RECLAIM_WAIT_MS * ENV_MS_NS;
        s->raft_index = s->reclaim_index;
        catalog_save_demand(n);
    }
    const bool is_done =
        s->durable_index >= s->reclaim_index && node_raft_snapshot_index(n) >= s->reclaim_index;
    if (is_done) {
        s->reclaim_ns = 0;
        return false;
    }
    if (!s->is_blocked && now_ns < s->reclaim_ns)
        return true;
    /* The attempt has failed. Writes continue, and do not wait again soon. */
    s->reclaim_index = 0;
    s->reclaim_ns = now_ns + RECLAIM_PAUSE_MS * ENV_MS_NS;
    return false;
}

/* ---- the job --------------------------------------------------------------------------------- */

static void store_run(struct env_job *job)
{
    struct catalog_save *s = LIST_ENTRY(job, struct catalog_save, job);

    PROBE(CATALOG_STORED, true);
    s->rc = catalog_files_store(&s->files, buf_slice(&s->encoded), s->run_saved_index);
    s->prune_rc = 0;
    if (s->rc == 0 && s->ids)
        s->prune_rc = catalog_files_prune(&s->files, s->ids, s->id_count, s->run_index);
}

static void store_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, snapshot.catalog.job);
    struct catalog_save *s = &n->snapshot.catalog;

    ASSERT(s->busy && s->run_saved_index >= n->route.saved_index);
    if (s->rc == ERR_IO)
        env_halt(n->env, "the catalog of databases cannot be written: the machine failed");
    if (s->rc || s->prune_rc)
        env_log_limited(n->env, &s->log, ENV_LOG_ERROR, "store", "%s/databases: %s: %s", n->dir,
                        s->rc ? "the catalog cannot be written"
                              : "a dropped database cannot be removed",
                        err_text_of(s->rc ? s->rc : s->prune_rc));
    s->has_dropped |= s->ids && s->rc;
    n->route.changed |= s->rc != 0;
    if (s->rc == 0)
        n->route.saved_index = s->durable_index = s->run_saved_index;
    s->busy = false;
    s->stored_ns = env_now_ns(n->env);
    buf_fini(&s->encoded);
    mem_free(s->ids);
    s->ids = NULL;
    if (n->phase == NODE_OPEN && !node_installs_raft_snapshot(n))
        log_compact(n, s->compact_index);
    n->events->databases_changed(n);
    n->events->job_ended(n);
}

/* Lists the databases whose files the job must keep. The files of a dropped database are in use until
 * it is closed, so run_index stays below its id. */
static void ids_collect(struct node *n)
{
    struct catalog_save *s = &n->snapshot.catalog;

    s->run_index = n->catalog.index;
    EACH_DATABASE (n, d)
        if (database_slot_is_dropped(d->slot) && d->id <= s->run_index)
            s->run_index = d->id - 1;
    s->id_count = n->catalog.count;
    s->ids = mem_must_alloc(s->id_count * sizeof(*s->ids));
    for (uint32_t i = 0; i < s->id_count; i++)
        s->ids[i] = n->catalog.by_id[i]->database.id;
    s->has_dropped = false;
}

static void store_start(struct node *n, uint64_t saved_index)
{
    struct catalog_save *s = &n->snapshot.catalog;

    ASSERT(!s->busy && saved_index <= n->catalog.index);
    buf_init(&s->encoded, CATALOG_BYTES_MAX);
    if (catalog_encode(&n->catalog, 0, &s->encoded)) { /* the next check tries again */
        buf_fini(&s->encoded);
        return;
    }
    if (s->has_dropped)
        ids_collect(n);
    s->total_bytes = 0;
    for (uint32_t i = 0; i < n->catalog.count; i++)
        s->total_bytes += n->catalog.by_id[i]->database.local.bytes;
    n->route.changed = false;
    s->run_saved_index = saved_index;
    s->files.origin = s->origin;
    s->busy = true;
    s->job.run = store_run;
    s->job.done = store_done;
    env_job_submit(n->env, ENV_LANE_READ, &s->job);
}

/* ---- when ------------------------------------------------------------------------------------ */

bool catalog_save_snapshot(struct database *d)
{
    struct snapshot_take *take = &d->snapshot.take;
    const uint64_t now_ns = env_now_ns(d->env);

    if (take->step == SNAPSHOT_IDLE &&
        (take->result != SNAPSHOT_FAILED || now_ns >= d->snapshot.policy.demand_ns)) {
        snapshot_take_request(d);
        if (take->step != SNAPSHOT_IDLE)
            d->snapshot.policy.demand_ns = now_ns + RETRY_MS * ENV_MS_NS;
    }
    /* A snapshot behind a long write must not keep others from theirs. */
    return take->step != SNAPSHOT_IDLE && now_ns < d->snapshot.policy.demand_ns;
}

/* Starts the snapshots that are demanded. Returns the highest possible saved index. */
static uint64_t snapshots_start(struct node *n)
{
    const struct log_route *r = &n->route;
    uint64_t index = n->routed_index;
    uint32_t running = 0, demanded = 0, blocked = 0;

    for (struct list *l = r->slots.next; l != &r->slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        if (!s->record || s->unsaved_index == 0)
            continue;
        if (s->unsaved_index <= index)
            index = s->unsaved_index - 1;
        if (s->database && s->unsaved_index <= n->snapshot.catalog.demanded_index &&
            running < NODE_PARALLEL_DATABASES)
            running += catalog_save_snapshot(s->database);
        if (s->unsaved_index <= n->snapshot.catalog.demanded_index) {
            demanded++;
            blocked += catalog_save_obstacle(s) != NULL;
        }
    }
    n->snapshot.catalog.is_blocked = blocked > 0 && blocked == demanded;
    if (index < n->snapshot.fetch.fetched_index)
        index = n->snapshot.fetch.fetched_index;
    return index > r->saved_index ? index : r->saved_index;
}

static bool log_is_long(const struct node *n)
{
    const struct disk_reserve *space = &n->space;
    const uint64_t bytes = n->route.bytes;

    return bytes >= n->config.limits.databases_log_bytes ||
           (bytes > 0 && disk_reserve_is_near(n) &&
            (space->low || space->others.obstacles || n->replication.log.full ||
             bytes + space->others.changed > space->reserve_bytes / 4));
}

/* Returns true if something waits for a stored catalog with this saved index. */
static bool is_awaited(const struct node *n, uint64_t index)
{
    const struct catalog_save *s = &n->snapshot.catalog;
    const uint64_t awaited[] = {s->demanded_index, s->manual.index, s->reclaim_index};

    for (size_t i = 0; i < sizeof(awaited) / sizeof(awaited[0]); i++)
        if (s->durable_index < awaited[i] && awaited[i] <= index)
            return true;
    return s->durable_index == 0 || (s->has_dropped && disk_reserve_is_near(n));
}

void catalog_save_progress(struct node *n)
{
    struct catalog_save *s = &n->snapshot.catalog;

    if (n->catalog.first_index == 0)
        return;
    if (s->reclaim_index == 0 && log_is_long(n)) {
        catalog_save_demand(n);
        s->raft_index = n->routed_index;
        if (disk_reserve_is_near(n) && n->space.reclaim == RECLAIM_IDLE)
            n->space.reclaim = RECLAIM_RUNNING;
    }
    if (node_raft_snapshot_index(n) < s->raft_index && node_raft_applied_index(n) >= s->raft_index)
        (void)catalog_save_snapshot(n->default_db);
    if (!node_installs_raft_snapshot(n))
        log_compact(n, s->compact_index);
    const uint64_t index = snapshots_start(n);
    if (s->busy || index == 0) /* a new member can have the catalog before any entry */
        return;
    manual_check(n);
    const bool is_useful = n->route.changed || s->has_dropped ||
                           (s->compact_index > s->durable_index && index > s->durable_index);
    const uint64_t pause_ms = PAUSE_MS + (uint64_t)n->catalog.count * PAUSE_MS_PER_DATABASE;
    if ((is_awaited(n, index) && s->rc == 0) ||
        (is_useful && env_now_ns(n->env) - s->stored_ns >= pause_ms * ENV_MS_NS))
        store_start(n, index);
}
