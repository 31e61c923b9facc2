/* migration_attempt.c — migrates a copy of the database on the leader, and switches to it.
 * attempt_perform has the order of the steps.
 *
 * A *round* applies the rows that have changed to the copy, and sends its changed pages as the chunks of a
 * load. Writes wait only during the last round and the installation. A round that holds the writer for too
 * long releases it, and becomes an ordinary one. */
#include "migration_attempt_int.h"

#include <rq/db/memory.h>
#include <rq/node/version.h>
#include <rq/util/text.h>

enum {
    OPEN_MS = 60 * 1000,
    SHORT_ROUND_MS = 200,
    HOLD_MS = 400,       /* from the moment when the writer is idle */
    WAIT_MS = 60 * 1000, /* for a snapshot, or for the end of a transaction */
    STALLS_MAX = 20,     /* rounds in a row that get no shorter; or holds that were given up */
    SNAPSHOTS_MAX = 4,
    SMALL_SNAPSHOT_BYTES = 16 * 1024 * 1024,
};

enum { ORIGINAL, BASE, FORK, DATABASES };

struct migration_attempt {
    struct node *node;
    struct env_proc proc; /* canceled when the result is final */
    struct env_proc *owner;
    struct wire_migration run;
    struct buf texts; /* has its slices */
    struct migration_result result;
    const char *activity; /* node_migration.phase */
    uint32_t round_count;

    struct database *databases[DATABASES]; /* NULL: not used, or not open yet */
    bool reads_databases;
    struct env_timer hold; /* armed during a round that holds the writer, which it releases */
    bool is_installing;    /* the switch is proposed, so only its reply tells the result */
    struct load_sender sender;

    /* For the jobs. */
    int (*work)(struct migration_attempt *a);
    struct err_text why;
    uint64_t file_bytes; /* of the database that is copied */
    struct db_migration_config config;
    struct db_migration
        *migration; /* NULL until the copy begins, and after its removal has begun */
    struct db_migration *removed;
    struct buf *chunks; /* of the sender */
    bool has_read_all;  /* of this round */
    struct wire_load install;
    char path[MIGRATION_PATH_BYTES];
};

void migration_path(const struct node *n, char out[MIGRATION_PATH_BYTES])
{
    (void)snprintf(out, MIGRATION_PATH_BYTES, "%s/rqlite-migration", n->dir);
}

static uint64_t elapsed_ms(const struct migration_attempt *a, uint64_t since_ns)
{
    return (env_now_ns(a->node->env) - since_ns) / ENV_MS_NS;
}

static bool is_over(const struct migration_attempt *a)
{
    return atomic_load(&a->proc.cancel);
}

/* Sets the result; only the first call counts. Writes must not wait for a job that still runs. */
static void finish(struct migration_attempt *a, int rc, const char *why)
{
    if (is_over(a))
        return;
    a->result.rc = err_set(&a->result.why, rc, "%s", text_or(why, err_text_of(rc)));
    env_proc_cancel(&a->proc);
    if (a->databases[ORIGINAL])
        env_timer_arm(&a->hold, 0);
}

void migration_attempt_cancel(struct migration_attempt *a, const char *why)
{
    if (!a->is_installing)
        finish(a, ERR_CANCELED, why);
}

/* Whatever replaces or closes a database waits for its readers. */
void migration_attempt_watch(struct migration_attempt *a)
{
    for (size_t i = 0; i < DATABASES; i++) {
        const struct database *d = a->databases[i];
        if (d && (d->phase != NODE_OPEN ||
                  (a->reads_databases && !database_access_allows(d, USE_BACKUP))))
            migration_attempt_cancel(a, "the database was dropped, replaced or repaired meanwhile");
    }
}

/* Follows each wait whose result is rc, so that the next step finds the databases usable. */
static int after_wait(struct migration_attempt *a, int rc)
{
    migration_attempt_watch(a);
    return is_over(a) ? ERR_CANCELED : rc;
}

static int poll_wait(struct migration_attempt *a)
{
    return after_wait(a, env_proc_sleep(&a->proc, MIGRATION_POLL_MS * ENV_MS_NS));
}

/* ---- the databases --------------------------------------------------------------------------- */

struct database *migration_database_open(struct node *n, struct catalog_record *record)
{
    struct database *d = database_find_open(n, record->database.id);
    const bool is_open = d && database_admits_requests(d) && d->turn.state == TURN_RUNNING;

    database_slot_want(n, record)->for_load = !is_open;
    return is_open ? d : NULL;
}

bool migration_attempt_uses(const struct migration_attempt *a, const struct database *d)
{
    return a->databases[ORIGINAL] == d || a->databases[BASE] == d || a->databases[FORK] == d;
}

/* Waits until all are open, and have applied what was committed before the attempt. */
static int databases_open(struct migration_attempt *a)
{
    const uint64_t ids[DATABASES] = {a->run.database_id, a->run.base_id, a->run.fork_id};
    const uint64_t began_ns = env_now_ns(a->node->env);

    for (;;) {
        bool are_open = true;
        for (size_t i = 0; i < (a->run.fork_id ? DATABASES : 1); i++) {
            struct catalog_record *record = catalog_find_id(&a->node->catalog, ids[i]);
            if (!record || record->database.settings[WIRE_DATABASE_INCOMPLETE])
                return err_set(
                    &a->why, ERR_SQL,
                    "the database, its fork or its base was removed: cancel the migration");
            struct database *d = a->databases[i];
            if (!d && (d = a->databases[i] = migration_database_open(a->node, record)))
                database_gate_enter(d, USER_CLIENT);
            are_open &= d && database_current_index(d) >= a->run.id &&
                        database_access_allows(d, USE_BACKUP);
        }
        if (are_open)
            return 0;
        if (elapsed_ms(a, began_ns) >= OPEN_MS)
            return err_set(&a->why, ERR_TIMEOUT,
                           "the database and its forks cannot be opened: see -db-max-open");
        TRY(poll_wait(a));
    }
}

static void databases_release(struct migration_attempt *a)
{
    for (size_t i = 0; i < DATABASES; i++) {
        struct database *d = a->databases[i];
        a->databases[i] = NULL;
        if (!d)
            continue;
        database_gate_leave(d, USER_CLIENT);
        a->node->events->database_job_ended(d);
    }
}

static void reading_set(struct migration_attempt *a, bool reads)
{
    if (a->reads_databases == reads)
        return;
    a->reads_databases = reads;
    for (size_t i = 0; i < DATABASES && a->databases[i]; i++) {
        if (reads) {
            database_gate_enter(a->databases[i], USER_BACKUP);
            continue;
        }
        database_gate_leave(a->databases[i], USER_BACKUP);
        a->node->events->database_job_ended(a->databases[i]);
    }
}

static int writer_await(struct migration_attempt *a, bool (*is_ready)(const struct database *d),
                        uint64_t since_ns)
{
    while (!is_ready(a->databases[ORIGINAL])) {
        if (elapsed_ms(a, since_ns) >= WAIT_MS)
            return err_set(&a->why, ERR_SQL,
                           "a write or a transaction has kept the migration waiting for a minute: "
                           "GET /db/writers shows it");
        TRY(poll_wait(a));
    }
    return 0;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* The leader has the file, its journal or a vacuumed copy, and the chunks. */
static int space_check(struct migration_attempt *a)
{
    enum { COPIES = 3 };
    uint64_t *max = &a->config.limits.copy_bytes;
    struct disk_room room;
    const int rc = disk_room_measure(a->node->env, a->node->dir, &room);

    if (rc)
        return err_set(&a->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    const uint64_t need = COPIES * a->file_bytes + room.reserve_bytes;
    if (room.free_bytes < need)
        return err_set(
            &a->why, ERR_SQL, "the migration needs %llu MB of free disk space, the leader has %llu",
            (unsigned long long)(need >> 20), (unsigned long long)(room.free_bytes >> 20));
    *max = min_u64(*max, disk_room_spare(&room) / 2);
    return 0;
}

static int copy_work(struct migration_attempt *a)
{
    return db_migration_copy(a->migration, &a->why);
}

static int execute_work(struct migration_attempt *a)
{
    return db_migration_execute(a->migration, &a->why);
}

static int merge_work(struct migration_attempt *a)
{
    return db_migration_merge(a->migration, &a->why);
}

static int read_work(struct migration_attempt *a)
{
    const uint32_t pages = (uint32_t)max_u64(a->node->config.load.chunk_bytes / WIRE_PAGE_BYTES, 1);
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < LIMIT_LOAD_WINDOW && !a->has_read_all; i++) {
        rc = db_migration_chunk(a->migration, pages, &a->chunks[i], &a->why);
        a->has_read_all = buf_len(&a->chunks[i]) == 0;
    }
    return rc;
}

static int close_work(struct migration_attempt *a)
{
    a->install = db_migration_install(a->migration);
    db_migration_close(a->migration);
    return 0;
}

static int remove_work(struct migration_attempt *a)
{
    db_migration_destroy(a->removed);
    return 0;
}

static int work_run(void *attempt, struct err_text *)
{
    struct migration_attempt *a = attempt;
    const struct database *d = a->databases[ORIGINAL];
    const struct mem_scope outer = mem_enter(d ? d->memory : NULL, MEM_LIMITED);

    a->why.text[0] = '\0';
    const int rc = a->work(a);
    (void)mem_leave(outer);
    return rc;
}

static int job_run(struct migration_attempt *a, int (*work)(struct migration_attempt *a))
{
    a->work = work;
    return after_wait(a, env_proc_job(&a->proc, ENV_LANE_READ, work_run, a, NULL));
}

static int confined_job_run(struct migration_attempt *a, int (*work)(struct migration_attempt *a))
{
    struct env_proc_work job;

    a->work = work;
    env_proc_work_begin(&job, &a->proc, ENV_LANE_READ, work_run, a, NULL);
    env_job_confine(&job.job);
    return after_wait(a, env_proc_work_await(&job));
}

/* ---- for the sender -------------------------------------------------------------------------- */

static int answer_judge(void *attempt, const struct node_answer *answer, const char *refusal)
{
    struct migration_attempt *a = attempt;

    /* These two are refusals: by the size limit of the database, and by an operator. */
    if (answer->rc == ERR_TOO_BIG || answer->rc == ERR_SQL)
        finish(a, ERR_SQL, answer->text);
    else if (answer->rc)
        finish(a, answer->rc, answer->text);
    else if (refusal)
        finish(a, ERR_ABORTED, refusal);
    return is_over(a) ? ERR_CANCELED : 0;
}

static int chunks_read(void *attempt, struct buf chunks[LIMIT_LOAD_WINDOW])
{
    struct migration_attempt *a = attempt;

    a->chunks = chunks;
    return a->has_read_all ? 0 : job_run(a, read_work);
}

/* An entry is never forwarded: another leader has its own attempt. */
static struct node_request request_make(const void *attempt)
{
    const struct migration_attempt *a = attempt;
    const struct database *d = a->databases[ORIGINAL];

    return (struct node_request){.f = {.kind = WIRE_LOAD,
                                       .database = slice_str(d->id ? database_name(d) : ""),
                                       .database_id = d->id,
                                       .level = WIRE_LEVEL_WEAK,
                                       .timeout_ms = WAIT_MS,
                                       .further = true},
                                 .redirect = true};
}

/* ---- rounds ---------------------------------------------------------------------------------- */

struct rounds {
    uint64_t last_ns, shortest_ns; /* durations */
    bool last_was_short;
    uint32_t stalls, holds, snapshots;
};

static int merge(struct migration_attempt *a)
{
    a->activity = "catching up";
    a->round_count++;
    TRY(job_run(a, merge_work));
    a->result.rows = db_migration_progress(a->migration).rows;
    return 0;
}

/* On a slow link, no round is shorter than one window of chunks. */
static int round_run(struct migration_attempt *a, struct rounds *r)
{
    const uint64_t began_ns = env_now_ns(a->node->env), chunks_before = a->sender.chunk_count;

    TRY(merge(a));
    if (a->round_count == 1)
        a->activity = "sending";
    a->has_read_all = false;
    TRY(after_wait(a, load_sender_send(&a->sender, LIMIT_LOAD_WINDOW)));
    r->last_ns = env_now_ns(a->node->env) - began_ns;
    const bool is_minimal = a->round_count > 1 &&
                            a->sender.chunk_count - chunks_before <= LIMIT_LOAD_WINDOW &&
                            r->last_ns < 2 * a->node->config.heartbeat_timeout_ms * ENV_MS_NS;
    const bool is_shorter = r->shortest_ns == 0 || r->last_ns < r->shortest_ns / 10 * 9;
    r->last_was_short = r->last_ns < SHORT_ROUND_MS * ENV_MS_NS || is_minimal;
    if (is_shorter)
        r->shortest_ns = r->last_ns;
    r->stalls = r->last_was_short || is_shorter ? 0 : r->stalls + 1;
    return 0;
}

/* Waits for a snapshot, so that the one of the installation is short. */
static int snapshot_await(struct migration_attempt *a)
{
    struct database *d = a->databases[ORIGINAL];
    const uint64_t index = d->state.complete_index, began_ns = env_now_ns(a->node->env);

    a->activity = "catching up";
    while (d->stored.index < index && elapsed_ms(a, began_ns) < WAIT_MS) {
        (void)snapshot_take_demand(d);
        TRY(poll_wait(a));
    }
    return 0;
}

static void hold_expired(struct env_timer *t)
{
    const struct migration_attempt *a = t->ctx;

    write_admission_hold(a->databases[ORIGINAL], false);
}

/* Holds the writer, and waits until the writes that have begun are applied. */
static int writer_hold(struct migration_attempt *a, const struct rounds *r)
{
    a->activity = "switching";
    write_admission_hold(a->databases[ORIGINAL], true);
    TRY(writer_await(a, migration_writer_is_idle, env_now_ns(a->node->env)));
    env_timer_arm(&a->hold, max_u64(HOLD_MS * ENV_MS_NS, 2 * r->last_ns));
    return 0;
}

/* Runs rounds until one has held the writer to its end. The writer then stays held. */
static int catch_up(struct migration_attempt *a)
{
    const struct database *d = a->databases[ORIGINAL];
    struct rounds r = {};

    for (;;) {
        TRY(round_run(a, &r));
        if (env_timer_armed(&a->hold))
            break;
        if (r.stalls >= STALLS_MAX || r.holds >= STALLS_MAX)
            return err_set(&a->why, ERR_SQL,
                           "the migration cannot catch up with the writes of the application "
                           "without stopping them: run it when there are fewer writes, or without "
                           "being online");
        if (!r.last_was_short)
            continue;
        const bool needs_snapshot =
            d->state.changed_bytes > SMALL_SNAPSHOT_BYTES || database_gate_has(d, USER_SNAPSHOT);
        if (needs_snapshot && r.snapshots < SNAPSHOTS_MAX) {
            r.snapshots++;
            TRY(snapshot_await(a));
        } else {
            r.holds++;
            TRY(writer_hold(a, &r));
        }
    }
    env_timer_disarm(&a->hold);
    return 0;
}

/* ---- the procedure --------------------------------------------------------------------------- */

/* A statement gets the time of a write, and a second for each megabyte. The file of a database with a size
 * limit can exceed that limit until a VACUUM. */
static void config_set(struct migration_attempt *a)
{
    const struct node *n = a->node;
    const struct db_config *c = &n->config.db;
    const uint64_t limit_bytes =
        (uint64_t)request_quota_pages(a->databases[ORIGINAL]) * WIRE_PAGE_BYTES;
    const uint64_t timeout_ns = n->config.write_timeout_ns;

    a->file_bytes =
        a->databases[a->run.fork_id ? FORK : ORIGINAL]->state.page_count * WIRE_PAGE_BYTES;
    migration_path(n, a->path);
    a->config = (struct db_migration_config){
        .run = &a->run,
        .load_id = env_random_u64(n->env) | UINT64_C(1) << 63 | 1, /* as in node_load_begin */
        .path = a->path,
        .has_history = node_cluster_version(n) >= CLUSTER_VERSION_1_4,
        .limits = {.memory_bytes = db_memory_plan(c)->write,
                   .cache_bytes =
                       mem_budget_cache_max(c->budget, db_memory_plan(c)->check_cache) / 4,
                   .timeout_ns = timeout_ns ? timeout_ns + (a->file_bytes >> 20) * ENV_S_NS : 0,
                   .copy_bytes = limit_bytes ? a->file_bytes + 2 * limit_bytes : LIMIT_LOAD_BYTES,
                   .canceled = &a->proc.cancel}};
}

static bool databases_are_readable(const struct migration_attempt *a)
{
    for (size_t i = 0; i < DATABASES; i++)
        if (a->databases[i] && !database_access_allows(a->databases[i], USE_BACKUP))
            return false;
    return true;
}

/* Waits until the copy may begin. */
static int prepare(struct migration_attempt *a)
{
    const uint64_t began_ns = env_now_ns(a->node->env);

    config_set(a);
    TRY(job_run(a, space_check));
    const int rc =
        member_survey_require_space(&a->proc, a->node, a->file_bytes, "the migration", &a->why);
    TRY(after_wait(a, rc == ERR_NOSPC ? ERR_SQL : rc));
    for (;;) {
        TRY(writer_await(a, migration_journal_has_begun, began_ns));
        if (databases_are_readable(a))
            return 0;
        TRY(poll_wait(a)); /* one is being replaced */
    }
}

static int copy(struct migration_attempt *a)
{
    a->config.original = a->databases[ORIGINAL]->db;
    a->config.base = a->run.fork_id ? a->databases[BASE]->db : NULL;
    a->config.fork = a->run.fork_id ? a->databases[FORK]->db : NULL;
    a->migration = db_migration_create(a->node->env, &a->config);
    if (!a->migration)
        return ERR_NOMEM;
    reading_set(a, true);
    a->activity = "copying";
    return confined_job_run(a, copy_work);
}

static int install(struct migration_attempt *a)
{
    a->activity = "switching";
    TRY(job_run(a, close_work)); /* ends the pins, for which the installation would wait */
    a->is_installing = true;
    reading_set(a, false);
    TRY(load_sender_propose(&a->sender, WIRE_CMD_LOAD_INSTALL, &a->install));
    return load_sender_await(&a->sender);
}

static int attempt_perform(struct migration_attempt *a)
{
    TRY(after_wait(a, 0));
    TRY(databases_open(a));
    a->sender.database = a->databases[ORIGINAL];
    TRY(prepare(a));
    TRY(copy(a));
    a->activity = "executing";
    TRY(confined_job_run(a, execute_work));
    if (a->run.rehearses)
        return merge(a);
    TRY(catch_up(a));
    return install(a);
}

/* Chunks that an installation of unknown outcome still needs precede this drop in the log. If it fails,
 * they expire. */
static void chunks_drop(struct migration_attempt *a)
{
    if (a->sender.chunk_count > 0 && a->sender.database->phase == NODE_OPEN &&
        a->node->view.role == RAFT_LEADER)
        (void)!load_sender_propose(&a->sender, WIRE_CMD_LOAD_DROP,
                                   &(struct wire_load){.id = a->config.load_id});
}

static void attempt_run(void *attempt)
{
    struct migration_attempt *a = attempt;
    const int rc = attempt_perform(a);

    finish(a, rc, rc ? a->why.text : NULL);
    a->activity = "ending";
    env_timer_disarm(&a->hold);
    if (a->databases[ORIGINAL])
        write_admission_hold(a->databases[ORIGINAL], false);
    if (a->result.rc)
        chunks_drop(a);
    a->removed = a->migration;
    a->migration = NULL;
    a->work = remove_work;
    (void)!env_proc_job_always(&a->proc, ENV_LANE_READ, work_run, a, NULL);
    reading_set(a, false);
    while (a->sender.pending > 0)
        env_proc_wait_always(&a->proc);
    databases_release(a);
}

/* ---- for the owner --------------------------------------------------------------------------- */

static void attempt_ended(void *attempt)
{
    env_proc_wake(((struct migration_attempt *)attempt)->owner);
}

static void attempt_free(struct migration_attempt *a)
{
    load_sender_fini(&a->sender);
    buf_fini(&a->texts);
    mem_free(a);
}

struct migration_attempt *migration_attempt_begin(struct node *n, const struct wire_migration *run,
                                                  struct env_proc *owner)
{
    struct migration_attempt *a = mem_zalloc(sizeof(*a));

    if (!a)
        return NULL;
    a->node = n;
    a->owner = owner;
    a->activity = "preparing";
    a->sender = (struct load_sender){.proc = &a->proc,
                                     .request = request_make,
                                     .read = chunks_read,
                                     .judge = answer_judge,
                                     .ctx = a};
    load_sender_init(&a->sender);
    env_proc_init(&a->proc, n->env);
    env_timer_init(&a->hold, n->env, hold_expired, a);
    buf_init(&a->texts, 2 * WIRE_MIGRATION_STATEMENTS_MAX);
    wire_migration_put(&a->texts, run);
    struct slice text = buf_slice(&a->texts);
    if (a->texts.failed || wire_migration_take(&text, &a->run) ||
        env_proc_start(&a->proc, attempt_run, attempt_ended, a)) {
        attempt_free(a);
        return NULL;
    }
    return a;
}

struct migration_result migration_attempt_await(struct migration_attempt *a)
{
    while (env_proc_is_running(&a->proc))
        env_proc_wait_always(a->owner);
    const struct migration_result result = a->result;
    attempt_free(a);
    return result;
}

void migration_attempt_show(const struct migration_attempt *a, struct node_migration *out)
{
    out->phase = a->activity;
    out->rounds = a->round_count;
    if (a->migration)
        out->progress = db_migration_progress(a->migration);
}
