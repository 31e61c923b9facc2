/* database_pool.c — decides which of the pooled databases are open.
 *
 *   wanted, by an entry, a request or another member ─► opened, if there is a place
 *   idle for long, or longest while others are wanted ─► snapshot, if it has changed ─► closed
 *   dropped ─► its requests fail ─► closed ─► catalog_save.c removes its files
 *
 * A database is closed only when its stored snapshot has all its applied entries, because its WAL does
 * not survive that. */
#include "database_module_int.h"
#include <rq/node/statements.h>

#include <rq/db/memory.h>

enum { OPEN_RETRY_MS = 1000, FRAMES_MAX = 64, FRAME_WAIT_MS = 10 * 1000 };
/* Clients can keep all places in use. Entries must be applied and snapshots sent nevertheless. */
enum { EXTRA_PLACES = 2, PLACE_WAIT_MS = 1000 };

enum { TRIM_DATABASES = 8 }; /* the memory of fewer is not worth a search of the heap */

enum { TRIM_CLOSES = 512 }; /* memory is also returned while as many are opened as closed */

/* ---- closing --------------------------------------------------------------------------------- */

static void close_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_opening, job)->database;

    database_close_files(d);
    if (d->opening->trims)
        mem_trim();
}

static void close_done(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_opening, job)->database;
    struct database_slot *s = d->slot;
    struct node *n = d->node;

    ASSERT(d->phase == NODE_STOPPED && n->databases.count > 0);
    disk_reserve_count(d);
    node_counters_add(d, &n->counters);
    if (s->record)
        s->record->clean = d->clean && d->opening->rc == 0;
    n->pool->extra -= d->is_extra;
    database_free(d);
    n->databases.count--;
    n->pool->closing--;
    n->counters.databases.closed++;
    if (!s->record)
        catalog_save_on_dropped(n);
    s->for_transfer = s->for_load = false;
    /* It could not be opened, it had an extra place, or its turn has ended. */
    if (s->record && (s->unsaved_index || !list_empty(&s->requests)))
        (void)database_slot_want(n, s->record);
    else if (list_empty(&s->wanted_link))
        database_slot_free(s);
    database_pool_wake(n);
    n->events->job_ended(n);
}

/* Returns true if the next close should return free memory to the system. */
static bool trim_is_due(struct node *n)
{
    struct database_pool *p = n->pool;

    if (n->databases.count + TRIM_DATABASES <= p->peak && n->databases.count <= p->peak / 2) {
        p->peak = n->databases.count;
        return true;
    }
    return (n->counters.databases.closed + p->closing) % TRIM_CLOSES == 0;
}

enum { USERS_BEFORE_CLOSE = USER_CLIENT | USERS_IN_FLIGHT };

static void close_if_unused(struct database *d)
{
    if (d->phase != NODE_STOPPING)
        return;
    if (database_gate_has(d, USER_CLIENT) || database_has_jobs(d)) {
        database_gate_await(d, USERS_BEFORE_CLOSE, &d->opening->closer);
        return;
    }
    d->opening->trims = trim_is_due(d->node);
    d->phase = NODE_STOPPED;
    d->opening->job.run = close_run;
    d->opening->job.done = close_done;
    database_job_submit(d, ENV_LANE_APPLY, &d->opening->job);
}

void database_pool_close_soon(struct database *d)
{
    ASSERT(d->is_pooled && d->phase == NODE_STOPPING);
    database_gate_waiter_init(&d->opening->closer, close_if_unused);
    database_gate_await(d, USERS_BEFORE_CLOSE, &d->opening->closer);
    database_gate_wake(d); /* it may have no users */
}

/* Returns true if closing d would interrupt a request, a transfer or work of the node itself.
 * Queued entries do not count. */
static bool is_in_use(const struct database *d)
{
    /* Damage stays visible in /status until the place is needed. */
    if (repair_damage(d)[0] && (list_empty(&d->node->databases.wanted) ||
                                d->node->databases.count < d->node->config.limits.open_databases))
        return true;
    if (database_gate_has(d, USER_CLIENT) || snapshot_module_has_transfers(d))
        return true;
    if (repair_may_pause(d))
        return false;
    if (database_gate_has(d, USER_MAINTENANCE) || scrub_keeps_open(d))
        return true;
    return writer_needs_database(d) || d->access != ACCESS_SERVING || repair_is_active(d) ||
           node_export_uses(d);
}

/* Closes d unless it is in use, or starts the snapshot that must come first. Returns true if its place
 * will be free soon. */
static bool close_begin(struct database *d)
{
    ASSERT(d->phase == NODE_OPEN);
    /* Entries that cannot be applied before a repair do not keep the place. */
    if (!database_slot_is_empty(d->slot) && !repair_may_pause(d))
        return false;
    if (is_in_use(d) || auto_maintenance_before_close(d))
        return false;
    if (d->slot->unsaved_index || database_gate_has(d, USER_SNAPSHOT))
        return snapshot_take_demand(d);
    database_stop(d);
    close_if_unused(d);
    return true;
}

/* Programs that use librqlite can read without making requests, so is_in_use does not see them. */
static bool has_programs(const struct database *d)
{
    return d->leased_until_ns ||
           (d->phase == NODE_OPEN && database_access_allows(d, USE_READ_START) &&
            db_local_any_attached(d->db));
}

/* Closes the databases that were idle for long, and further ones while others wait for a place. */
static void idle_close(struct node *n)
{
    struct database_pool *p = n->pool;
    const struct list *wanted = &n->databases.wanted;
    const uint64_t now_ns = env_now_ns(n->env);
    const uint64_t idle_ms = disk_reserve_idle_ms(n);
    const uint32_t needed = n->databases.count - p->closing;
    uint32_t freed = 0, waiting = 0;
    bool frees_regular = needed < n->config.limits.open_databases;

    for (const struct list *l = wanted->next; l != wanted && waiting < NODE_PARALLEL_DATABASES;
         l = l->next)
        waiting++;
    for (struct list *l = n->databases.by_use.next, *next;
         l != &n->databases.by_use && freed < NODE_PARALLEL_DATABASES; l = next) {
        struct database *d = LIST_ENTRY(l, struct database, idle_link);
        next = l->next;
        const bool has_places = needed + waiting - freed <= n->config.limits.open_databases;
        if (has_places && now_ns - d->used_ns < idle_ms * ENV_MS_NS)
            break;
        /* A program may still read its snapshot, which is kept unless a resource is short. */
        const bool is_read = has_places ? has_programs(d) : database_turns_has_local(d);
        if ((!is_read || idle_ms < n->config.limits.database_idle_ms) && close_begin(d)) {
            freed++;
            frees_regular |= !d->is_extra;
        }
    }
    database_turns_progress(n, frees_regular);
}

/* Closes databases for the memory that this frees, even if no other one needs their place. */
static void idle_close_for_memory(struct node *n)
{
    const struct list *by_use = &n->databases.by_use;
    uint32_t closing = n->pool->closing;

    if (!n->config.db.budget)
        return;
    for (struct list *l = by_use->next, *next; l != by_use && closing < NODE_PARALLEL_DATABASES;
         l = next) {
        struct database *d = LIST_ENTRY(l, struct database, idle_link);
        next = l->next;
        closing += database_memory_wants_closed(d) && !has_programs(d) && close_begin(d);
    }
}

/* ---- dropping -------------------------------------------------------------------------------- */

/* The catalog is being changed, so replies follow in dropped_stop. */
static void on_dropped(struct catalog *c, struct catalog_record *record)
{
    struct node *n = LIST_ENTRY(c, struct node, catalog);
    struct database_slot *s = record->ctx;

    node_statements_reset(n, record);
    catalog_save_on_dropped(n);
    if (!s)
        return;
    s->record = NULL;
    list_remove(&s->wanted_link);
    request_pending_resubmit_all(&s->requests);
    n->pool->has_dropped |= s->database != NULL;
    if (!s->database)
        database_slot_free(s);
}

/* Ends all requests of a dropped database, because it is closed only when it has no users. */
static void dropped_stop(struct database *d)
{
    database_stop(d);
    EACH_REQUEST (d->node, req) {
        if (!database_gate_has(d, USER_CLIENT))
            break;
        if (req->database != d)
            continue;
        if (req->in_lane)
            request_pending_interrupt(req, ERR_CANCELED, NULL);
        else
            request_pending_fail(req, ERR_CANCELED, NULL);
    }
    close_if_unused(d);
}

/* ---- opening --------------------------------------------------------------------------------- */

/* Without its records the stored snapshot counts as missing, so that a repair can replace it. */
static int records_discard(struct database *d)
{
    static const char *const names[] = {"journal", "record.a", "record.b"};
    char path[sizeof(d->dir) + 32];

    env_error(d->env, "repair", "%s", d->opening->why.text);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        (void)snprintf(path, sizeof(path), "%s/snapshot/%s", d->dir, names[i]);
        const int rc = env_file_remove(d->env, path);
        if (rc && rc != ERR_NOT_FOUND)
            return rc;
    }
    *strrchr(path, '/') = '\0';
    return env_dir_sync(d->env, path);
}

static void open_run(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_opening, job)->database;
    struct database_opening *o = d->opening;

    o->rc = snapshot_tasks_open_store(d, &o->why);
    if (o->rc == ERR_CORRUPT && o->may_repair) {
        o->rc = records_discard(d);
        if (o->rc == 0)
            o->rc = snapshot_tasks_open_store(d, &o->why);
    }
    if (o->rc == 0)
        o->rc = database_open_files(d, &o->why);
}

/* The clients are not told any path. */
static void open_failed(struct database *d)
{
    struct database_slot *s = d->slot;
    struct err_text text;

    if (d->opening->rc == ERR_IO)
        env_halt(d->env, "a database cannot be opened: the machine failed");
    env_log_limited(d->env, &d->node->pool->log, ENV_LOG_ERROR, "store",
                    "the database %s cannot be opened: %s", database_name(d), d->opening->why.text);
    s->not_before_ns = env_now_ns(d->env) + OPEN_RETRY_MS * ENV_MS_NS;
    database_stop(d);
    (void)err_set(&text, 0, "the database cannot be opened on this node: %s",
                  err_text_of(d->opening->rc));
    for (struct list *l; (l = list_pop_front(&s->requests));)
        request_pending_fail(LIST_ENTRY(l, struct request_pending, link), ERR_NOT_READY, text.text);
}

static void open_done(struct env_job *job)
{
    struct database *d = LIST_ENTRY(job, struct database_opening, job)->database;
    struct node *n = d->node;

    n->pool->opening--;
    d->clean = false;
    if (d->opening->rc) {
        open_failed(d);
    } else if (d->phase == NODE_OPENING) {
        n->counters.databases.opened++;
        d->slot->not_before_ns = 0;
        database_start(d);
        request_quota_space_update(d);
        database_touch(d);
        database_schedule(d);
        database_turns_begin(d);
    }
    database_pool_wake(n);
    d->events->database_job_ended(d);
}

/* Returns the size of each cache of a database that is opened now. The few databases of one
 * application get caches like those of `default`. */
static uint64_t share_bytes(const struct node *n)
{
    enum { UNLIMITED_DATABASES = 4, MIN_BYTES = 256 * 1024 };
    const uint64_t bytes =
        db_memory_plan(&n->config.db)->pooled_caches / n->config.limits.open_databases;

    if (n->databases.count <= UNLIMITED_DATABASES)
        return 0; /* no limit */
    return bytes < MIN_BYTES ? MIN_BYTES : bytes;
}

/* Gives d a place, and opens its files in a job. */
static void open_start(struct database *d)
{
    struct node *n = d->node;
    struct database_pool *p = n->pool;
    const struct database_slot *s = d->slot;

    d->is_extra = n->databases.count >= n->config.limits.open_databases;
    p->extra += d->is_extra;
    n->databases.count++;
    p->opening++;
    if (p->peak < n->databases.count)
        p->peak = n->databases.count;
    d->clean = s->record->clean;
    d->share_bytes = share_bytes(n);
    d->least_index = s->record->database.local.stored_index;
    d->opening->may_repair = repair_possible(n);
    d->opening->job.run = open_run;
    d->opening->job.done = open_done;
    database_job_submit(d, ENV_LANE_APPLY, &d->opening->job);
}

/* Opens wanted databases, oldest first, as far as there are places. */
static void wanted_open(struct node *n)
{
    struct database_pool *p = n->pool;
    struct list *wanted = &n->databases.wanted;
    const uint64_t now_ns = env_now_ns(n->env), places = n->config.limits.open_databases;

    if (n->databases.count < places || list_empty(wanted))
        p->had_place_ns = now_ns;
    const uint64_t more = now_ns - p->had_place_ns >= PLACE_WAIT_MS * ENV_MS_NS ? EXTRA_PLACES : 0;
    /* A follower cannot close a database that keeps getting entries. */
    const uint64_t for_clients = places + (n->view.role != RAFT_LEADER);
    for (struct list *l = wanted->next, *next;
         l != wanted && n->databases.count < places + more && p->opening < NODE_PARALLEL_DATABASES;
         l = next) {
        struct database_slot *s = LIST_ENTRY(l, struct database_slot, wanted_link);
        const bool only_for_clients = (!list_empty(&s->requests) || s->for_load) &&
                                      database_slot_is_empty(s) && !s->for_transfer;
        next = l->next;
        /* It is still being closed, has just failed to open, or would take an extra place that is
         * kept for entries and transfers. */
        if (s->database || now_ns < s->not_before_ns ||
            (n->databases.count >= for_clients && only_for_clients))
            continue;
        struct database *d = database_new(s);
        if (!d)
            continue;
        list_remove(l);
        open_start(d);
    }
}

/* Gives free places to databases that have an extra one. */
static void extra_admit(struct node *n)
{
    struct database_pool *p = n->pool;

    if (p->extra == 0)
        return;
    EACH_DATABASE (n, d) {
        if (!d->is_extra || d->phase != NODE_OPEN)
            continue;
        if (n->databases.count - p->extra < n->config.limits.open_databases) {
            d->is_extra = false;
            p->extra--;
            database_turns_begin(d);
        } else if (database_admits_requests(d) && d->turn.state == TURN_RUNNING) {
            request_pending_resubmit_all(&d->slot->requests);
        }
    }
}

/* ---- requests of other members --------------------------------------------------------------- */

struct waiting_frame {
    struct list link;
    peer_conn conn;
    uint64_t id, index, until_ns;
    struct wire_frame frame;
    uint8_t body[];
};

/* Returns false if the frame must wait for its database, or for a snapshot of it. */
static bool frame_handle(struct node *n, const struct waiting_frame *w, bool may_wait)
{
    const struct peer_conns_entry *from = peer_conns_find(n, w->conn);
    struct catalog_record *record = catalog_find_id(&n->catalog, w->id);
    struct database *d = database_find_open(n, w->id);

    if (!from)
        return true; /* the member has disconnected */

    if (record)
        database_slot_want(n, record)->for_transfer = true;
    /* A damaged database cannot take the newer snapshot, so waiting for that would be in vain. */
    if (record && may_wait && (!d || (d->stored.index < w->index && !repair_is_exclusive(d)))) {
        if (d && d->state.complete_index < w->index)
            log_route_skip(d);
        else if (d)
            (void)snapshot_take_demand(d);
        return false;
    }
    if (w->frame.kind == WIRE_PAGE_REQ)
        page_repair_on_request(n, d, from, &w->frame);
    else if (d)
        snapshot_send_on_request(d, w->conn, &w->frame);
    else
        snapshot_send_refuse(n, w->conn, w->frame.stream, ERR_NO_DATABASE,
                             "the sender cannot open that database");
    return true;
}

void database_pool_on_request(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct waiting_frame now = {
        .conn = c, .frame = *f, .until_ns = env_now_ns(n->env) + FRAME_WAIT_MS * ENV_MS_NS};
    struct wire_snapshot_req q;

    if (f->kind == WIRE_PAGE_REQ) {
        now.id = page_repair_database(f);
    } else if (wire_snapshot_req_get(f->body, &q) == 0) {
        now.id = q.database_id;
        now.index = q.transfer ? 0 : q.index;
    }
    if (frame_handle(n, &now,
                     f->body.len <= NODE_CHUNK_MAX && list_length(&n->pool->frames) < FRAMES_MAX))
        return;
    struct waiting_frame *w = mem_alloc(sizeof(*w) + f->body.len);
    if (!w) {
        (void)frame_handle(n, &now, false);
        return;
    }
    *w = now;
    w->frame.body.data = memcpy(w->body, f->body.data, f->body.len);
    list_push_back(&n->pool->frames, &w->link);
}

static void frames_retry(struct node *n)
{
    for (struct list *l = n->pool->frames.next, *next; l != &n->pool->frames; l = next) {
        struct waiting_frame *w = LIST_ENTRY(l, struct waiting_frame, link);
        next = l->next;
        if (n->phase != NODE_OPEN || frame_handle(n, w, env_now_ns(n->env) < w->until_ns)) {
            list_remove(l);
            mem_free(w);
        }
    }
}

/* ---- all of it ------------------------------------------------------------------------------- */

static void progress(struct env_timer *timer)
{
    struct node *n = timer->ctx;

    ASSERT(n->phase == NODE_OPEN);
    extra_admit(n);
    wanted_open(n);
    frames_retry(n);
    catalog_fetch_progress(n);
    catalog_save_progress(n);
    node_load_check_catalog(n);
    migration_check(n);
    database_trash_check(n);
    idle_close(n);
    idle_close_for_memory(n);
    n->events->job_ended(n);
}

static void check_schedule(struct node *n)
{
    enum { CHECK_MAX_MS = 100 };

    env_timer_arm(&n->pool->check, min_u64(n->config.heartbeat_timeout_ms * ENV_MS_NS / 10,
                                           CHECK_MAX_MS * ENV_MS_NS));
}

void database_pool_wake(struct node *n)
{
    struct database_pool *p = n->pool;

    atomic_store(&n->is_shared, node_is_shared(n));
    if (n->phase != NODE_OPEN)
        return;
    if (p->has_dropped) {
        p->has_dropped = false;
        EACH_DATABASE (n, d)
            if (database_slot_is_dropped(d->slot))
                dropped_stop(d);
    }
    wanted_open(n);
    /* The rest visits all open databases, so one run serves many events. */
    if (!env_timer_armed(&p->soon))
        env_timer_arm(&p->soon, ENV_MS_NS);
    if (!env_timer_armed(&p->check))
        check_schedule(n);
}

static void check(struct env_timer *timer)
{
    struct node *n = timer->ctx;

    log_route_check(n);
    scrub_round_check(n);
    database_watch_check(n);
    node_capture_pool_check(n);
    EACH_DATABASE (n, d) {
        if (d->phase != NODE_OPEN)
            continue;
        request_quota_space_update(d);
        page_repair_check(d);
        lease_expiry_check(d);
        snapshot_policy_check_idle(d);
        if (database_access_allows(d, USE_READ_START) && db_local_any_has_read(d->db))
            database_touch(d);
        request_write_resume(d); /* a leadership transfer may have failed */
        log_apply_start_next(d);
    }
    check_schedule(n);
    progress(timer);
}

static void pool_init(struct node *n, void *memory)
{
    struct database_pool *p = memory;

    n->pool = p;
    p->node = n;
    list_init(&p->frames);
    list_init(&p->capture.readers);
    env_timer_init(&p->soon, n->env, progress, n);
    env_timer_init(&p->check, n->env, check, n);
    n->catalog.dropped = on_dropped;
}

const struct node_part database_node_part = {.bytes = sizeof(struct database_pool),
                                             .init = pool_init};

void database_pool_stop(struct node *n)
{
    const struct list *slots = &n->databases.slots;

    ASSERT(n->phase == NODE_STOPPING);
    env_timer_disarm(&n->pool->soon);
    env_timer_disarm(&n->pool->check);
    catalog_save_cancel_manual(n);
    frames_retry(n);
    for (struct list *l = slots->next; l != slots; l = l->next)
        request_pending_cancel_all(&LIST_ENTRY(l, struct database_slot, link)->requests);
    EACH_DATABASE (n, d)
        database_stop(d);
}

bool database_pool_is_busy(const struct node *n)
{
    return n->databases.count > 0 || n->pool->search.state == SEARCH_RUNNING;
}
