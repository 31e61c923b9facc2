/* catalog_save.c — stores the catalog, which is Raft's snapshot, and then compacts the log.
 *
 * The stored catalog has a *saved index*: the snapshots of the databases contain all their entries up
 * to it. The log is never compacted beyond it, and a start routes the entries
 * after it again. A database takes a snapshot for its own reasons, or before it is closed. Only when
 * they keep much of the log from deletion are all made to take one. The files of a dropped database are
 * removed after a catalog without it is durable. */
#include "snapshot_module_int.h"

enum { PAUSE_MS = 1000, PAUSE_MS_PER_DATABASE = 1 };
enum { RECLAIM_WAIT_MS = 2000, RECLAIM_PAUSE_MS = 30 * 1000 };

/* NODE_CONFS_MAX later configurations may have displaced the one at that index. The position then has no
 * members, like a node that is joining, and the log after it has the current ones. */
void catalog_save_position(const struct node *n, uint64_t index, struct catalog_position *out)
{
    *out = (struct catalog_position){.index = index,
                                     .term = raft_term_at(node_raft(n), index),
                                     .conf.cluster_id = n->cluster_id};
    ASSERT(out->term != 0);
    const struct wire_conf *conf = conf_list_at(n, index, &out->conf_index);
    if (conf)
        out->conf = *conf;
    out->conf.version = cluster_version_at(n, index);
}

void catalog_save_demand(struct node *n, uint64_t index)
{
    n->snapshot->catalog.demanded_index = max_u64(n->snapshot->catalog.demanded_index, index);
    n->snapshot->catalog.is_blocked = false;
    log_route_bytes_reset(n);
    n->events->databases_changed(n);
}

static bool store_is_postponed(const struct node *n)
{
    const bool needs_space = disk_reserve_is_near(n) || log_writer_is_full(n);

    if (needs_space || n->snapshot->catalog.manual.done)
        return false;
    return catalog_fetch_is_reversible(n);
}

const char *catalog_save_obstacle(const struct database_slot *s)
{
    const struct database *d = s->database;

    if (s->not_before_ns)
        return "it cannot be opened";
    if (!d || d->phase != NODE_OPEN)
        return NULL;
    if (d->snapshot->repair.exclusive)
        return "it is damaged";
    if (d->access == ACCESS_STALLED)
        return d->snapshot->replace.stall.text;
    if (d->obstacle.text[0])
        return d->obstacle.text;
    if (snapshot_take_hurries(d) && d->state.complete_index != d->applied_index &&
        d->state.complete_index <= d->stored.index)
        return "the node stops within a large write";
    return snapshot_take_obstacle(d)[0] ? snapshot_take_obstacle(d) : NULL;
}

/* Returns the highest index that the stored snapshots allow as the saved index. */
static uint64_t saved_index_max(const struct node *n)
{
    const struct list *slots = &n->databases.slots;
    uint64_t index = n->routed_index;

    for (const struct list *l = slots->next; l != slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        if (s->record && s->unsaved_index != 0)
            index = min_u64(index, s->unsaved_index - 1);
    }
    if (n->fetch_step == FETCH_STORE)
        index = max_u64(index, n->snapshot->fetch.target.index);
    return max_u64(index, n->saved.index);
}

bool catalog_save_is_pending(const struct node *n)
{
    const struct catalog_save *s = &n->snapshot->catalog;

    if (s->demanded_index <= s->durable_index || s->is_blocked || s->has_failed)
        return false;
    if (!store_is_postponed(n))
        return true;
    /* A recovery postpones only the catalog. After a stop, each db.sqlite must be complete. */
    return n->fetch_step == FETCH_IDLE && saved_index_max(n) < s->demanded_index;
}

/* ---- a snapshot of all databases ------------------------------------------------------------- */

static void manual_reply(struct node *n, int rc, const char *why)
{
    const struct catalog_manual m = n->snapshot->catalog.manual;

    n->snapshot->catalog.manual = (struct catalog_manual){0};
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
    /* Later entries of a sole database would make it take a second snapshot. */
    struct catalog_manual *m = &n->snapshot->catalog.manual;
    m->index = node_is_shared(n) ? n->routed_index : saved_index_max(n);
    if (m->index == 0) /* no entry was applied yet */
        manual_reply(n, ERR_EXISTS, "");
    else
        catalog_save_demand(n, m->index);
}

static void manual_check(struct node *n)
{
    const struct catalog_save *s = &n->snapshot->catalog;
    const struct catalog_manual *m = &s->manual;

    if (m->index == 0)
        return;
    if (s->durable_index >= m->index) {
        log_compact(n, m->index - min_u64(m->index, m->trailing));
        manual_reply(n, 0, "");
    } else if (s->has_failed) {
        manual_reply(n, ERR_BUSY, "the catalog of databases cannot be written");
    } else if (s->is_blocked && saved_index_max(n) < m->index) {
        manual_reply(n, ERR_BUSY,
                     "a database cannot take a snapshot: see store.snapshot in /status");
    }
}

/* rqlite's API reports the outcome for `default`, so that one comes first. */
int node_snapshot(struct node *n, uint64_t trailing, node_done_fn *done, void *ctx)
{
    struct catalog_save *s = &n->snapshot->catalog;

    if (s->manual.done)
        return ERR_BUSY;
    const int rc = snapshot_take_manual(n->default_db, manual_continue, n);
    if (rc && (rc != ERR_EXISTS || n->saved.index >= n->routed_index))
        return rc;
    s->manual = (struct catalog_manual){.done = done, .ctx = ctx, .trailing = trailing};
    if (rc)
        manual_continue(n, 0, "");
    return 0;
}

void catalog_save_cancel_manual(struct node *n)
{
    manual_reply(n, ERR_CANCELED, "the node is stopping");
}

/* A follower applies nothing meanwhile, so only applied entries are awaited. The wait is short,
 * because a snapshot may be behind a long write. */
bool catalog_save_reclaim(struct node *n)
{
    struct catalog_save *s = &n->snapshot->catalog;
    const uint64_t now_ns = env_now_ns(n->env);

    if (n->phase != NODE_OPEN)
        return false;
    if (s->reclaim_index == 0 && now_ns < s->reclaim_ns)
        return false;
    if (s->reclaim_index == 0) {
        /* snapshot_policy.c has already taken the snapshot of a sole database. */
        s->reclaim_index = node_is_shared(n) ? database_applied_index(n) : saved_index_max(n);
        s->reclaim_ns = now_ns + RECLAIM_WAIT_MS * ENV_MS_NS;
        catalog_save_demand(n, node_is_shared(n) ? n->routed_index : s->reclaim_index);
    }
    if (s->durable_index >= s->reclaim_index) {
        s->reclaim_ns = 0;
        return false;
    }
    if (!s->is_blocked && !s->has_failed && now_ns < s->reclaim_ns)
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
    s->rc = catalog_files_store(&s->files, buf_slice(&s->encoded), &s->run_saved);
    s->prune_rc = 0;
    if (s->rc == 0 && s->ids)
        s->prune_rc = catalog_files_prune(&s->files, s->ids, s->id_count, s->run_index);
}

static void store_done(struct env_job *job)
{
    struct catalog_save *s = LIST_ENTRY(job, struct catalog_save, job);
    struct node *n = s->node;

    ASSERT(s->busy && s->run_saved.index >= n->saved.index);
    if (s->rc == ERR_IO)
        env_halt(n->env, "the catalog of databases cannot be written: the machine failed");
    if (s->rc || s->prune_rc)
        env_log_limited(n->env, &s->log, ENV_LOG_ERROR, "store", "%s/databases: %s: %s", n->dir,
                        s->rc ? "the catalog cannot be written"
                              : "a dropped database cannot be removed",
                        err_text_of(s->rc ? s->rc : s->prune_rc));
    s->has_dropped |= s->ids && s->rc;
    n->catalog_is_changed |= s->rc != 0;
    s->has_failed = s->rc != 0;
    const bool has_advanced = s->rc == 0 && s->run_saved.index > s->durable_index;
    if (has_advanced) {
        n->saved = s->run_saved;
        s->durable_index = n->saved.index;
    }
    s->busy = false;
    s->stored_ns = env_now_ns(n->env);
    buf_fini(&s->encoded);
    mem_free(s->ids);
    s->ids = NULL;
    if (has_advanced && n->phase == NODE_OPEN) {
        if (!s->manual.done) /* its caller chooses the number of trailing entries */
            catch_up_compact(n, log_compact_default_index(n, s->durable_index));
        log_compact_for_space(n);
    }
    n->events->databases_changed(n);
    n->events->job_ended(n);
}

/* Lists the databases whose files the job must keep. The files of a dropped database are in use until
 * it is closed, so run_index stays below its id. */
static void ids_collect(struct node *n)
{
    struct catalog_save *s = &n->snapshot->catalog;

    s->run_index = n->catalog.index;
    EACH_DATABASE (n, d)
        if (database_slot_is_dropped(d->slot) && d->id <= s->run_index)
            s->run_index = d->id - 1;
    s->id_count = n->catalog.count;
    s->ids = mem_must_alloc(mem_array_bytes(s->id_count, sizeof(*s->ids)));
    for (uint32_t i = 0; i < s->id_count; i++)
        s->ids[i] = n->catalog.by_id[i]->database.id;
    s->has_dropped = false;
}

static void store_start(struct node *n, uint64_t saved_index)
{
    struct catalog_save *s = &n->snapshot->catalog;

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
    n->catalog_is_changed = false;
    if (saved_index == n->saved.index)
        s->run_saved = n->saved;
    else if (saved_index > n->routed_index)
        s->run_saved = n->snapshot->fetch.target;
    else
        catalog_save_position(n, saved_index, &s->run_saved);
    ASSERT(s->run_saved.index == saved_index);
    s->files.origin = s->origin;
    s->busy = true;
    s->job.run = store_run;
    s->job.done = store_done;
    env_job_submit(n->env, ENV_LANE_READ, &s->job);
}

/* ---- when ------------------------------------------------------------------------------------ */

/* Starts the snapshots that the demanded index needs. */
static void snapshots_start(struct node *n)
{
    struct catalog_save *save = &n->snapshot->catalog;
    const struct list *slots = &n->databases.slots;
    uint32_t running = 0, demanded = 0, blocked = 0;

    for (struct list *l = slots->next; l != slots; l = l->next) {
        const struct database_slot *s = LIST_ENTRY(l, struct database_slot, link);
        if (!s->record || s->unsaved_index == 0 || s->unsaved_index > save->demanded_index)
            continue;
        if (s->database && running < NODE_PARALLEL_DATABASES)
            running += snapshot_take_demand(s->database);
        demanded++;
        blocked += catalog_save_obstacle(s) != NULL;
    }
    save->is_blocked = blocked > 0 && blocked == demanded;
}

static bool log_is_long(const struct node *n)
{
    const struct disk_space space = disk_reserve_space(n);
    const uint64_t bytes = log_route_bytes(n);

    return bytes >= n->config.limits.databases_log_bytes ||
           (bytes > 0 && disk_reserve_is_near(n) &&
            (space.is_low || space.blocks_entries || log_writer_is_full(n) ||
             bytes + space.changed_bytes > space.reserve_bytes / 4));
}

/* Returns true if something waits for a stored catalog with this saved index. */
static bool is_awaited(const struct node *n, uint64_t index)
{
    const struct catalog_save *s = &n->snapshot->catalog;
    const uint64_t awaited[] = {s->demanded_index, s->manual.index, s->reclaim_index};

    for (size_t i = 0; i < sizeof(awaited) / sizeof(awaited[0]); i++)
        if (s->durable_index < awaited[i] && awaited[i] <= index)
            return true;
    return s->durable_index == 0 || (s->has_dropped && disk_reserve_is_near(n));
}

/* Returns true if the catalog should be stored now, with this saved index. With several databases
 * it changes often, so there are pauses, which grow with its size. */
static bool store_is_due(const struct node *n, uint64_t index)
{
    const struct catalog_save *s = &n->snapshot->catalog;
    const uint64_t count = n->catalog.count;
    const uint64_t passed_ms = (env_now_ns(n->env) - s->stored_ns) / ENV_MS_NS;
    const bool is_useful = n->catalog_is_changed || s->has_dropped ||
                           index - n->saved.index >= n->config.snapshot.entries;

    if (is_useful && passed_ms >= PAUSE_MS + count * PAUSE_MS_PER_DATABASE)
        return true;
    if (s->has_failed)
        return false;
    const bool shortens_log = is_useful && index > s->durable_index;
    return is_awaited(n, index) || (shortens_log && !node_is_shared(n));
}

void catalog_save_progress(struct node *n)
{
    struct catalog_save *s = &n->snapshot->catalog;

    if (s->reclaim_index == 0 && log_is_long(n)) {
        catalog_save_demand(n, n->routed_index);
        if (disk_reserve_is_near(n))
            disk_reserve_reclaim_begin(n);
    }
    snapshots_start(n);
    if (s->busy || store_is_postponed(n))
        return;
    manual_check(n);
    const uint64_t index = saved_index_max(n);
    if (index > 0 &&
        store_is_due(n, index)) /* a new member can have the catalog before any entry */
        store_start(n, index);
}

struct wire_position catalog_save_origin(const struct node *n)
{
    const struct catalog_origin *origin = &n->snapshot->catalog.origin;

    return (struct wire_position){origin->index, origin->term};
}

void catalog_save_on_dropped(struct node *n)
{
    n->snapshot->catalog.has_dropped = true;
}

/* ---- at the start of the node ---------------------------------------------------------------- */

/* A catch-up fetches the catalog first, so it can be ahead of the log. That prevents a recovery
 * (database_recovery.c). But a catalog that no entry has ever changed is valid at the saved index too. */
static void catalog_rewind(struct node *n)
{
    struct wire_database *d = &n->catalog.by_id[0]->database;

    ASSERT(n->catalog.count == 1);
    n->catalog.index = n->saved.index;
    catalog_lineage_rewind(&n->catalog.lineage, n->saved.index);
    d->last_index = min_u64(d->last_index, min_u64(d->local.stored_index, n->saved.index));
    n->snapshot->catalog.files.origin = (struct catalog_origin){0};
}

int catalog_save_load(struct node *n, struct err_text *why)
{
    struct catalog_save *s = &n->snapshot->catalog;

    s->files = (struct catalog_files){.env = n->env, .data_dir = n->dir};
    s->has_dropped = true;
    int rc = catalog_files_load(&s->files, &n->catalog, &n->saved, why);
    if (rc == 0 && n->saved.conf.version != 0)
        rc = cluster_version_check_stored(n, n->saved.conf.version, why);
    if (rc)
        return rc;
    if (n->catalog.first_index == 0)
        catalog_rewind(n);
    s->origin = s->files.origin;
    atomic_store(&n->is_shared, node_is_shared(n));
    return 0;
}

int catalog_save_store_again(struct node *n, struct err_text *why)
{
    struct buf encoded;

    buf_init(&encoded, CATALOG_BYTES_MAX);
    int rc = catalog_encode(&n->catalog, 0, &encoded);
    if (rc == 0)
        rc = catalog_files_store(&n->snapshot->catalog.files, buf_slice(&encoded), &n->saved);
    buf_fini(&encoded);
    if (rc)
        return err_set(why, rc, "%.300s/databases: the catalog cannot be written: %s", n->dir,
                       err_text_of(rc));
    return 0;
}
