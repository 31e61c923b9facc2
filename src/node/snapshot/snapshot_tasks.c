/* snapshot_tasks.c — executes the tasks that use the stored snapshot, one at a time, each in its
 * lane. Also encodes the state that is stored with the pages: the configuration, then the state of
 * db.
 *
 *   | 'RQS1' | conf index | conf bytes | conf … | db state … |
 *     u32      u64          u32 */
#include "node_int.h"
#include <rq/db/space.h>
#include <rq/util/endian.h>

enum { STATE_MAGIC = 0x31535152, STATE_HEAD = 16 };

static void task_run(struct env_job *job)
{
    struct snapshot_tasks *tasks = LIST_ENTRY(job, struct snapshot_tasks, job);
    tasks->running->run(tasks->running);
}

static void task_done(struct env_job *job)
{
    struct snapshot_tasks *tasks = LIST_ENTRY(job, struct snapshot_tasks, job);
    struct snapshot_task *t = tasks->running;
    struct node *n = t->node;

    ASSERT(t->queued);
    tasks->running = NULL;
    t->queued = false;
    if (t->rc == ERR_IO) {
        env_error(n->env, "snapshot", "%s", t->why.text);
        env_halt(
            n->env,
            "the stored snapshot of the database cannot be written or read: the machine failed");
    }
    t->done(t);
    snapshot_tasks_start_next(n);
    n->events->job_ended(n);
}

void snapshot_tasks_start_next(struct node *n)
{
    struct snapshot_tasks *tasks = &n->snapshot.stored;

    if (tasks->running || n->phase != NODE_OPEN || list_empty(&tasks->tasks))
        return;
    struct snapshot_task *next = LIST_ENTRY(tasks->tasks.next, struct snapshot_task, link);
    ASSERT(next->queued);
    list_remove(&next->link);
    tasks->running = next;
    tasks->job.run = task_run;
    tasks->job.done = task_done;
    env_job_submit(n->env, tasks->running->lane, &tasks->job);
}

void snapshot_tasks_submit(struct node *n, struct snapshot_task *t, enum env_lane lane,
                           void (*run)(struct snapshot_task *t),
                           void (*done)(struct snapshot_task *t))
{
    ASSERT(!t->queued);
    ASSERT(lane != ENV_LANE_LOG); /* syncs of the log never wait for a snapshot */
    t->node = n;
    t->lane = lane;
    t->run = run;
    t->done = done;
    t->queued = true;
    t->rc = 0;
    t->why.text[0] = '\0';
    list_push_back(&n->snapshot.stored.tasks, &t->link);
    snapshot_tasks_start_next(n);
}

bool snapshot_tasks_remove_spare(struct node *n)
{
    char path[DB_PATH_MAX + 32];

    (void)snprintf(path, sizeof(path), "%s/" DB_SPARE_NAME, n->dir);
    return env_file_remove(n->env, path) == 0; /* or the next start does */
}

bool snapshot_tasks_await_space(void *node, int rc)
{
    struct node *n = node;

    if (rc != ERR_NOSPC)
        return false;
    if (snapshot_tasks_remove_spare(n))
        return true;
    env_error(n->env, "store", "no space left in %s to open the new database: free some", n->dir);
    return env_job_sleep(n->env, ENV_S_NS, &n->snapshot.stored.stopping);
}

void snapshot_tasks_init(struct node *n)
{
    list_init(&n->snapshot.stored.tasks);
    buf_init(&n->snapshot.stored.state, SNAPSHOT_STATE_MAX);
}

void snapshot_tasks_fini(struct node *n)
{
    ASSERT(!n->snapshot.stored.running);
    buf_fini(&n->snapshot.stored.state);
}

/* ---- state ----------------------------------------------------------------------------------- */

int snapshot_tasks_encode_state(struct buf *out, uint64_t conf_index, const struct wire_conf *conf,
                                struct slice db_state)
{
    uint8_t head[STATE_HEAD] = {0};

    buf_reset(out, SNAPSHOT_STATE_MAX);
    (void)buf_append(out, head, sizeof(head));
    (void)wire_conf_put(out, conf);
    if (out->failed)
        return out->failed;
    put_u32(out->data + out->start, STATE_MAGIC);
    put_u64(out->data + out->start + 4, conf_index);
    put_u32(out->data + out->start + 12, (uint32_t)(buf_len(out) - sizeof(head)));
    return buf_append_slice(out, db_state);
}

int snapshot_tasks_decode_state(struct slice state, uint64_t *conf_index, struct wire_conf *conf,
                                struct slice *db_state)
{
    if (state.len < STATE_HEAD || get_u32(state.data) != STATE_MAGIC)
        return ERR_CORRUPT;
    size_t len = get_u32(state.data + 12);
    if (len > state.len - STATE_HEAD)
        return ERR_CORRUPT;
    *conf_index = get_u64(state.data + 4);
    *db_state = slice_of(state.data + STATE_HEAD + len, state.len - STATE_HEAD - len);
    return wire_conf_get(slice_of(state.data + STATE_HEAD, len), conf) ? ERR_CORRUPT : 0;
}

/* ---- opening the database from the stored snapshot
 * ----------------------------------------------------- */

static int source_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct node *n = ctx;
    return snapshot_page_read(n->snapshot.stored.store, (enum snapshot_set)set, number, dst,
                              &n->snapshot.stored.why);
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
static void live_begin(struct node *n)
{
    const struct snapshot_live live = {.read = live_read,
                                       .write = live_write,
                                       .finalize = live_settle,
                                       .repair = live_repair,
                                       .ctx = n->db};

    if (n->live)
        snapshot_live_begin(n->snapshot.stored.store, &live);
}

void snapshot_tasks_close_database(struct node *n)
{
    if (!n->db)
        return;
    ASSERT(!n->snapshot.take.pinned);
    snapshot_live_end(n->snapshot.stored.store);
    db_close(n->db);
    n->db = NULL;
}

/* Describes the content of the stored snapshot for db_open. Borrowed until the stored snapshot
 * changes. */
static int source_fill(struct node *n, struct db_source *source, struct err_text *why)
{
    const struct snapshot_metadata *m = snapshot_store_now(n->snapshot.stored.store);
    struct wire_conf conf;
    uint64_t conf_index;

    ASSERT(m->index > 0);
    *source = (struct db_source){.page = source_page, .ctx = n};
    source->metadata.index = m->index;
    source->metadata.term = m->term;
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        source->metadata.page_bytes[i] = m->set[i].page_bytes;
        source->metadata.page_count[i] = m->set[i].page_count;
    }
    if (n->live)
        source->main_sums = snapshot_sums(n->snapshot.stored.store, SNAPSHOT_MAIN);
    int rc = snapshot_tasks_decode_state(m->state, &conf_index, &conf, &source->metadata.state);
    return rc ? err_set(why, rc, "%s/snapshot: the state beside the pages is malformed", n->dir)
              : 0;
}

/* ---- replacing the main file: called by db, within a task (main_file_replace.c) -------------- */

static int load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    struct node *n = ctx;
    int rc = snapshot_page_read(n->snapshot.stored.store, SNAPSHOT_LOAD, number, dst,
                                &n->snapshot.stored.why);

    if (rc)
        env_error(n->env, "store", "%s", n->snapshot.stored.why.text);
    return rc ? err_set(why, rc, "%s", n->snapshot.stored.why.text) : 0;
}

/* The configuration does not change: there is none between the snapshot and the entry that replaces
 * the main file. */
static int state_make(struct node *n, struct slice db_state)
{
    struct wire_conf conf;
    struct slice old_state;
    uint64_t conf_index;

    int rc = snapshot_tasks_decode_state(snapshot_store_now(n->snapshot.stored.store)->state,
                                         &conf_index, &conf, &old_state);
    return rc ? rc
              : snapshot_tasks_encode_state(&n->snapshot.stored.state, conf_index, &conf, db_state);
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
    struct node *n = ctx;
    struct snapshot_metadata next = {.index = m->index, .term = m->term};

    ASSERT(snapshot_store_now(n->snapshot.stored.store)->index + 1 == m->index);
    snapshot_live_end(n->snapshot.stored.store);
    int rc = load_is_intact(n->snapshot.stored.store, *m) ? state_make(n, m->state) : ERR_CORRUPT;
    next.state = buf_slice(&n->snapshot.stored.state);
    if (rc == 0)
        rc = snapshot_replace(n->snapshot.stored.store, &next);
    while (snapshot_tasks_await_space(n, rc))
        rc = snapshot_replace(n->snapshot.stored.store, &next);
    if (rc)
        return err_set(why, rc, "%s/snapshot: another database cannot take its place: %s", n->dir,
                       err_text_of(rc));
    n->snapshot.replace.done = true;
    do
        rc = n->live ? snapshot_place_finalize(n->snapshot.stored.store, why) : 0;
    while (snapshot_tasks_await_space(n, rc));
    if (rc == 0)
        rc = source_fill(n, source, why);
    live_begin(n);
    return rc;
}

/* ---- open, close ----------------------------------------------------------------------------- */

static int open_from(struct node *n, struct err_text *why)
{
    struct db_config config = n->config.db;
    struct db_source source;

    config.path = n->db_path;
    config.temp_dir = n->dir;
    config.live = n->live;
    config.shared = n->live && n->config.db.shared;

    struct main_file_replace *r = &n->snapshot.replace;
    r->replacer = (struct db_replacer){.ctx = n,
                                       .load_page = load_page,
                                       .replace = replace,
                                       .repeats = snapshot_tasks_await_space};
    config.replacer = &r->replacer;
    if (!config.repairer.fetch)
        config.repairer = (struct db_repairer){.fetch = page_repair_fetch, .ctx = n};

    config.file_operations = &n->request.apply.file_operations;
    if (snapshot_store_now(n->snapshot.stored.store)->index == 0)
        return db_open(n->env, &config, NULL, &n->db, why);
    int rc = source_fill(n, &source, why);
    return rc ? rc : db_open(n->env, &config, &source, &n->db, why);
}

/* Creates the directory of -on-disk-path if it does not exist: it may be on a volatile disk. */
static int directory_create(struct node *n)
{
    char directory[DB_PATH_MAX + 32];
    char *slash;

    (void)snprintf(directory, sizeof(directory), "%s", n->db_path);
    slash = strrchr(directory, '/');
    if (!slash || slash == directory)
        return 0;
    *slash = '\0';
    return env_dir_create(n->env, directory);
}

int snapshot_tasks_open_database(struct node *n, struct err_text *why)
{
    ASSERT(!n->db);
    ASSERT(n->snapshot.stored.store);
    int rc = n->config.db.path ? directory_create(n) : 0;
    if (rc)
        return err_set(why, rc, "cannot create the folder of %s: %s", n->db_path, err_text_of(rc));
    n->snapshot.stored.why.text[0] = '\0';
    rc = open_from(n, why);
    if (rc && n->snapshot.stored.why.text[0] != '\0')
        *why = n->snapshot.stored.why; /* names the damaged page */
    if (rc == 0)
        live_begin(n);
    return rc;
}
