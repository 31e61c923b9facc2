/* snapshot_tasks.c — executes the tasks that use the stored snapshot, one at a time, each in its
 * lane. Also opens the database from that snapshot. */
#include "snapshot_module_int.h"
#include <rq/db/mirror.h>
#include <rq/db/pause.h>
#include <rq/db/space.h>
#include <rq/util/newer.h>

enum { LONG_WRITE_MS = 500, PAUSE_POLL_MS = 5 };

static void write_resume(struct database *d)
{
    struct snapshot_tasks *tasks = &d->snapshot->stored;

    env_timer_disarm(&tasks->write_timer);
    if (tasks->pauses_write)
        db_write_resume(d->db);
    tasks->pauses_write = false;
}

/* In the lane APPLY, a step of a snapshot would wait until the write ends, and with it the
 * compaction of the log and the backup of all databases. So it is not queued there yet. */
static bool is_behind_write(const struct database *d, const struct snapshot_task *t)
{
    return t->may_pause_write && t->lane == ENV_LANE_APPLY && writer_is_executing(d);
}

/* Returns false if the write has not paused yet. A short write is left to end. */
static bool write_pause(struct database *d)
{
    struct snapshot_tasks *tasks = &d->snapshot->stored;
    const uint64_t long_ns = writer_started_ns(d) + LONG_WRITE_MS * ENV_MS_NS;

    if (tasks->write_wait_ns == 0)
        tasks->write_wait_ns = env_now_ns(d->env);
    if (env_now_ns(d->env) < long_ns) {
        env_timer_arm_at(&tasks->write_timer, long_ns);
        return false;
    }
    tasks->pauses_write = true;
    env_timer_arm(&tasks->write_timer, PAUSE_POLL_MS * ENV_MS_NS);
    return db_write_pause(d->db);
}

static void write_timer_fired(struct env_timer *t)
{
    snapshot_tasks_start_next(t->ctx);
}

static void task_run(struct env_job *job)
{
    struct snapshot_tasks *tasks = LIST_ENTRY(job, struct snapshot_tasks, job);
    const struct mem_scope outer = request_memory_enter_node(tasks->running->database->node);
    tasks->running->run(tasks->running);
    (void)mem_leave(outer);
}

static void task_done(struct env_job *job)
{
    struct snapshot_tasks *tasks = LIST_ENTRY(job, struct snapshot_tasks, job);
    struct snapshot_task *t = tasks->running;
    struct database *d = t->database;

    ASSERT(t->queued);
    tasks->running = NULL;
    database_gate_leave(d, USER_TASK);
    t->queued = false;
    if (tasks->write_wait_ns == 0) /* otherwise the pause is for a step that still waits */
        write_resume(d);
    if (t->rc == ERR_IO) {
        env_error(d->env, "snapshot", "%s%s", d->label, t->why.text);
        env_halt(d->env, "a file of the database cannot be written or read: the machine failed");
    }
    t->done(t);
    snapshot_tasks_start_next(d);
    d->events->database_job_ended(d);
}

/* Returns the task that can run now; NULL: none. While a step waits for a write, a transfer of the
 * stored snapshot continues: a member may need it to catch up. */
static struct snapshot_task *task_choose(struct database *d)
{
    struct snapshot_tasks *tasks = &d->snapshot->stored;
    struct snapshot_task *first = LIST_ENTRY(tasks->tasks.next, struct snapshot_task, link);
    const bool needs_pause = is_behind_write(d, first);

    if (!needs_pause)
        write_resume(d);
    if (!needs_pause || write_pause(d)) {
        tasks->write_wait_ns = 0;
        return first;
    }
    for (struct list *l = first->link.next; l != &tasks->tasks; l = l->next) {
        struct snapshot_task *t = LIST_ENTRY(l, struct snapshot_task, link);
        if (t->lane == ENV_LANE_READ)
            return t;
    }
    return NULL;
}

void snapshot_tasks_start_next(struct database *d)
{
    struct snapshot_tasks *tasks = &d->snapshot->stored;

    if (tasks->running)
        return;
    if (d->phase != NODE_OPEN || list_empty(&tasks->tasks)) {
        write_resume(d);
        return;
    }
    struct snapshot_task *next = task_choose(d);
    if (!next)
        return;
    ASSERT(next->queued);
    list_remove(&next->link);
    tasks->running = next;
    database_gate_enter(d, USER_TASK);
    tasks->job.run = task_run;
    tasks->job.done = task_done;
    database_job_submit(d, tasks->pauses_write ? ENV_LANE_READ : next->lane, &tasks->job);
}

void snapshot_tasks_submit(struct database *d, struct snapshot_task *t, enum env_lane lane,
                           void (*run)(struct snapshot_task *t),
                           void (*done)(struct snapshot_task *t))
{
    ASSERT(!t->queued);
    ASSERT(lane != ENV_LANE_LOG); /* syncs of the log never wait for a snapshot */
    t->database = d;
    t->lane = lane;
    t->run = run;
    t->done = done;
    t->queued = true;
    t->rc = 0;
    t->why.text[0] = '\0';
    list_push_back(&d->snapshot->stored.tasks, &t->link);
    snapshot_tasks_start_next(d);
}

bool snapshot_tasks_remove_spare(struct database *d)
{
    char path[DB_PATH_MAX + 32];

    (void)snprintf(path, sizeof(path), "%s/" DB_SPARE_NAME, d->dir);
    return env_file_remove(d->env, path) == 0; /* or the next start does */
}

bool snapshot_tasks_await_remedy(void *database, int rc)
{
    struct database *d = database;

    if (rc != ERR_NOSPC && rc != ERR_BUSY)
        return false;
    if (rc == ERR_NOSPC && snapshot_tasks_remove_spare(d))
        return true;
    if (rc == ERR_NOSPC)
        env_error(d->env, "store", "no space left in %s to open the new database: free some",
                  d->dir);
    else
        env_error(d->env, "store", "%s is open in another process, which must end first",
                  d->db_path);
    return env_job_sleep(d->env, ENV_S_NS, &d->snapshot->stored.stopping);
}

void snapshot_tasks_init(struct database *d)
{
    list_init(&d->snapshot->stored.tasks);
    env_timer_init(&d->snapshot->stored.write_timer, d->env, write_timer_fired, d);
    buf_init(&d->snapshot->stored.state, SNAPSHOT_STATE_MAX);
}

void snapshot_tasks_fini(struct database *d)
{
    ASSERT(!d->snapshot->stored.running);
    ASSERT(!env_timer_armed(&d->snapshot->stored.write_timer));
    buf_fini(&d->snapshot->stored.state);
}

void snapshot_tasks_on_job_ended(struct database *d)
{
    if (env_timer_armed(&d->snapshot->stored.write_timer))
        snapshot_tasks_start_next(d);
}

/* ---- the store ------------------------------------------------------------------------------- */

/* A database in memory writes its stored snapshot again instead (repair.c). */
static bool page_fetch(void *database, enum snapshot_set set, uint32_t number, uint32_t crc,
                       void *dst)
{
    struct database *d = database;

    return d->on_disk &&
           page_repair_fetch(d, (struct db_page_id){.set = set, .number = number, .crc = crc}, dst);
}

int snapshot_tasks_open_store(struct database *d, struct err_text *why)
{
    char path[DB_PATH_MAX + 32], main_path[DB_PATH_MAX + 32];
    const struct snapshot_place place = {.main_path = main_path,
                                         .live = d->live,
                                         .keeps =
                                             d->id == WIRE_DEFAULT_ID && d->node->config.db.shared,
                                         .fetch = page_fetch,
                                         .fetch_ctx = d,
                                         .lazy = d->is_pooled,
                                         .durable_index = d->least_index,
                                         .clean = d->clean};

    (void)snprintf(path, sizeof(path), "%s/snapshot", d->dir);
    (void)snprintf(main_path, sizeof(main_path), "%s/db.sqlite", d->dir);
    const int rc =
        snapshot_store_open_placed(d->env, path, &place, &d->snapshot->stored.store, why);
    if (!d->snapshot->stored.store)
        return rc;
    if (rc) /* the record of the snapshot is valid, so its index is known */
        d->found_damage = *why;
    d->stored.index = snapshot_store_now(d->snapshot->stored.store)->index;
    d->stored.term = snapshot_store_now(d->snapshot->stored.store)->term;
    if (d->stored.index < d->least_index)
        (void)err_set(&d->found_damage, 0,
                      "%.400s: the files are missing, or older than this node left them", d->dir);
    if (!d->clean)
        request_backup_remove_leftovers(d);
    return 0;
}

/* ---- state ----------------------------------------------------------------------------------- */

int snapshot_tasks_encode_state(struct database *d, struct slice db_state)
{
    const struct snapshot_state state = {.database_id = d->id, .db_state = db_state};

    return snapshot_state_encode(&state, &d->snapshot->stored.state);
}

int snapshot_tasks_decode_state(struct database *d, struct snapshot_state *out,
                                struct err_text *why)
{
    const int rc = snapshot_state_decode(snapshot_store_now(d->snapshot->stored.store)->state, out);

    if (rc == ERR_VERSION)
        return err_set(why, rc, "%.400s/snapshot " NEWER_TEXT, d->dir);
    if (rc)
        return err_set(why, rc, "%s/snapshot: the state beside the pages is malformed", d->dir);
    if (out->database_id != d->id)
        return err_set(why, ERR_CORRUPT, "%.400s has the files of another database", d->dir);
    return 0;
}

/* ---- opening the database from the stored snapshot
 * ----------------------------------------------------- */

static int source_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct database *d = ctx;
    return snapshot_page_read(d->snapshot->stored.store, (enum snapshot_set)set, number, dst,
                              &d->snapshot->stored.why);
}

static int live_read(void *ctx, void *dst, size_t len, uint64_t offset, size_t *got)
{
    return db_main_read(ctx, dst, len, offset, got);
}

static int live_write(void *ctx, uint32_t number, const void *bytes, size_t len)
{
    return db_main_write(ctx, number, bytes, len);
}

static int live_settle(void *ctx, uint64_t size)
{
    return db_main_finalize(ctx, size);
}

static int live_repair(void *ctx, uint32_t number, uint32_t crc, void *dst)
{
    return db_main_repair(ctx, number, crc, dst);
}

/* From now on the stored snapshot accesses the pages of the main file through the database. */
static void live_begin(struct database *d)
{
    const struct snapshot_live live = {.read = live_read,
                                       .write = live_write,
                                       .finalize = live_settle,
                                       .repair = live_repair,
                                       .ctx = d->db};

    if (d->live)
        snapshot_live_begin(d->snapshot->stored.store, &live);
}

void snapshot_tasks_close_database(struct database *d, bool is_replaced)
{
    struct env_file *main_file = NULL;

    main_file_guard_cancel(d);
    if (!d->db)
        return;
    snapshot_live_end(d->snapshot->stored.store);
    db_close_but_main(d->db, is_replaced && database_is_shared(d) ? &main_file : NULL);
    d->db = NULL;
    main_file_guard_retire(d, main_file);
}

/* Describes the content of the stored snapshot for db_open. Borrowed until the stored snapshot
 * changes. */
static int source_fill(struct database *d, struct db_source *source, struct err_text *why)
{
    const struct snapshot_metadata *m = snapshot_store_now(d->snapshot->stored.store);
    struct snapshot_state state;

    ASSERT(m->index > 0);
    *source =
        (struct db_source){.page = source_page, .ctx = d, .main_file = &d->snapshot->guard.next};
    source->metadata.index = m->index;
    source->metadata.term = m->term;
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        source->metadata.page_bytes[i] = m->set[i].page_bytes;
        source->metadata.page_count[i] = m->set[i].page_count;
    }
    if (d->live)
        source->main_sums = snapshot_sums(d->snapshot->stored.store, SNAPSHOT_MAIN);
    const int rc = snapshot_tasks_decode_state(d, &state, why);
    source->metadata.state = state.db_state;
    return rc;
}

/* ---- replacing the main file: called by db, within a task (main_file_replace.c) -------------- */

static int load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    struct database *d = ctx;
    int rc = snapshot_page_read(d->snapshot->stored.store, SNAPSHOT_LOAD, number, dst,
                                &d->snapshot->stored.why);

    if (rc)
        env_error(d->env, "store", "%s%s", d->label, d->snapshot->stored.why.text);
    return rc ? err_set(why, rc, "%s", d->snapshot->stored.why.text) : 0;
}

/* Chunks that were damaged in memory must not replace an intact database. */
static bool load_is_intact(const struct snapshot_store *store, struct db_snapshot_metadata m)
{
    static const enum snapshot_set from[DB_SET_LOAD] = {SNAPSHOT_LOAD, SNAPSHOT_KEYS};
    const uint32_t *sums[DB_SET_LOAD];

    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        m.page_bytes[i] = snapshot_store_now(store)->set[from[i]].page_bytes;
        m.page_count[i] = snapshot_store_now(store)->set[from[i]].page_count;
        sums[i] = snapshot_sums(store, from[i]);
    }
    return db_snapshot_check(&m, sums) == 0;
}

static int replace(void *ctx, const struct db_snapshot_metadata *m, struct db_source *source,
                   struct err_text *why)
{
    struct database *d = ctx;
    struct snapshot_metadata next = {.index = m->index, .term = m->term};
    struct env_file *old_file = d->snapshot->replace.old_file;

    d->snapshot->replace.old_file = NULL;
    ASSERT(snapshot_store_now(d->snapshot->stored.store)->index < m->index);
    snapshot_live_end(d->snapshot->stored.store);
    int rc = load_is_intact(d->snapshot->stored.store, *m)
                 ? snapshot_tasks_encode_state(d, m->state)
                 : ERR_CORRUPT;
    next.state = buf_slice(&d->snapshot->stored.state);
    if (rc == 0)
        rc = snapshot_replace(d->snapshot->stored.store, &next);
    while (snapshot_tasks_await_remedy(d, rc))
        rc = snapshot_replace(d->snapshot->stored.store, &next);
    if (rc) {
        env_file_close(old_file);
        return err_set(why, rc, "%s/snapshot: another database cannot take its place: %s", d->dir,
                       err_text_of(rc));
    }
    d->snapshot->replace.done = true;
    main_file_guard_retire(d, old_file);
    do
        rc = d->live ? main_file_guard_place(d, why) : 0;
    while (snapshot_tasks_await_remedy(d, rc));
    if (rc == 0)
        rc = source_fill(d, source, why);
    live_begin(d);
    return rc;
}

/* ---- open, close ----------------------------------------------------------------------------- */

static int open_from(struct database *d, struct err_text *why)
{
    struct db_config config = d->node->config.db;
    struct db_source source;

    config.path = d->db_path;
    config.temp_dir = d->dir;
    config.space = &d->space;
    config.on_disk = d->on_disk;
    config.live = d->live;
    config.serves_programs = true;
    config.label = d->label;
    config.id = d->id;
    config.lazy = d->is_pooled;
    config.clean = d->clean;
    config.share_bytes = d->share_bytes;
    config.capture = d->capture.cdc ? &d->capture.sink : NULL;
    config.tag = d->id == WIRE_DEFAULT_ID ? config.tag : 0;
    config.shared = database_is_shared(d);

    struct main_file_replace *r = &d->snapshot->replace;
    r->replacer = (struct db_replacer){.ctx = d,
                                       .load_page = load_page,
                                       .replace = replace,
                                       .repeats = snapshot_tasks_await_remedy,
                                       .old_file = d->live ? &r->old_file : NULL};
    config.replacer = &r->replacer;
    if (!config.repairer.fetch)
        config.repairer = (struct db_repairer){.fetch = page_repair_fetch, .ctx = d};

    if (snapshot_store_now(d->snapshot->stored.store)->index == 0)
        return db_open(d->env, &config, NULL, &d->db, why);
    int rc = source_fill(d, &source, why);
    return rc ? rc : db_open(d->env, &config, &source, &d->db, why);
}

/* Creates the directory of -on-disk-path if it does not exist: it may be on a volatile disk. */
static int directory_create(struct database *d)
{
    char directory[DB_PATH_MAX + 32];
    char *slash;

    (void)snprintf(directory, sizeof(directory), "%s", d->db_path);
    slash = strrchr(directory, '/');
    if (!slash || slash == directory)
        return 0;
    *slash = '\0';
    return env_dir_create(d->env, directory);
}

/* Reserves -on-disk-path until the node stops. The lock of the data directory does not cover that
 * path, and the database file cannot carry a lock itself, because a load replaces it. */
static int path_claim(struct database *d, struct err_text *why)
{
    char lock_path[DB_PATH_MAX + 64];

    int rc = directory_create(d);
    if (rc)
        return err_set(why, rc, "cannot create the folder of %s: %s", d->db_path, err_text_of(rc));
    if (d->node->locks.path)
        return 0;
    (void)snprintf(lock_path, sizeof(lock_path), "%s-lock", d->db_path);
    rc = env_lock_take(d->env, lock_path, &d->node->locks.path);
    if (rc == ERR_BUSY)
        return err_set(why, rc,
                       "%s is in use by another node: give each node its own -on-disk-path",
                       d->db_path);
    return rc ? err_set(why, rc, "cannot lock %s: %s", lock_path, err_text_of(rc)) : 0;
}

int snapshot_tasks_open_database(struct database *d, struct err_text *why)
{
    ASSERT(!d->db);
    ASSERT(d->snapshot->stored.store);
    int rc = d->id == WIRE_DEFAULT_ID && d->node->config.db.path ? path_claim(d, why) : 0;
    if (rc)
        return rc;
    d->snapshot->stored.why.text[0] = '\0';
    rc = open_from(d, why);
    if (rc && d->snapshot->stored.why.text[0] != '\0')
        *why = d->snapshot->stored.why; /* names the damaged page */
    if (rc == 0)
        live_begin(d);
    return rc;
}
