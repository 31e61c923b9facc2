/* migration_attempt.c — migrates a copy of the database on the leader, and switches to it.
 *
 *   OPENING ─► SURVEYING ─► COPYING ─► EXECUTING ─► MERGING ─► SENDING ─┬─► CLOSING ─► INSTALLING ─► REMOVING
 *                                                      ▲                │ the round has held the writer
 *                                                      ├────────────────┤ it was long
 *                                                      ├── STORING ◄────┤ the next snapshot is large
 *                                                      └── HOLDING ◄────┘ otherwise
 *
 * A *round* applies the rows that have changed to the copy, and sends its changed pages as the chunks of a
 * load. Writes wait only during the last round and the installation. A round that holds the writer for too
 * long releases it, and becomes an ordinary one. After any failure, REMOVING follows. */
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

enum phase {
    PHASE_OPENING,   /* the databases */
    PHASE_SURVEYING, /* asks the members for their disk space */
    PHASE_COPYING,
    PHASE_EXECUTING,
    PHASE_MERGING,
    PHASE_SENDING,
    PHASE_STORING, /* waits for a snapshot, so that the one of the installation is short */
    PHASE_HOLDING, /* waits until the writes that have begun are applied */
    PHASE_CLOSING, /* ends the pins, for which the installation would wait */
    PHASE_INSTALLING,
    PHASE_REMOVING,
};

enum { ORIGINAL, BASE, FORK, DATABASES };

struct rounds {
    uint32_t count;
    uint64_t began_ns;             /* of the current one */
    uint32_t chunk_count;          /* of the current one */
    uint64_t last_ns, shortest_ns; /* durations */
    uint32_t stalls, holds, snapshots;
    uint64_t stored_index; /* STORING waits for it */
    uint64_t held_ns;      /* since when the writer is held and idle; 0: it is not */
};

struct migration_attempt {
    struct node *node;
    struct env_turn *wake;
    struct wire_migration run;
    struct buf texts; /* has its slices */
    enum phase phase;
    uint64_t phase_ns; /* when it began */
    bool is_over;      /* the result is final */
    struct migration_result result;
    atomic_bool canceled;

    struct database *databases[DATABASES]; /* NULL: not used, or not open yet */
    bool reads_databases;
    struct member_survey members;
    uint64_t file_bytes; /* of the database that is copied */
    struct rounds rounds;
    uint32_t in_flight; /* requests whose callbacks refer to this attempt */
    bool has_proposed;

    /* For the jobs. */
    struct env_job job;
    bool has_job;
    int (*work)(struct migration_attempt *a);
    int rc;
    struct err_text why;
    struct db_migration_config config;
    struct db_migration *migration; /* NULL until the copy begins, and after REMOVING has begun */
    struct db_migration *removed;
    struct buf chunks[LIMIT_LOAD_WINDOW]; /* the empty ones are last */
    bool has_read_all;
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

static void phase_set(struct migration_attempt *a, enum phase phase)
{
    a->phase = phase;
    a->phase_ns = env_now_ns(a->node->env);
    env_turn_schedule(a->wake);
}

/* Sets the result; only the first call counts. */
static void finish(struct migration_attempt *a, int rc, const char *why)
{
    if (a->is_over)
        return;
    a->is_over = true;
    atomic_store(&a->canceled, true);
    a->result.rc = rc;
    (void)err_set(&a->result.why, rc, "%s", why && why[0] ? why : err_text_of(rc));
    env_turn_schedule(a->wake);
}

void migration_attempt_cancel(struct migration_attempt *a, const char *why)
{
    if (a->phase != PHASE_INSTALLING)
        finish(a, ERR_CANCELED, why);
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

/* Returns true when all are open, and have applied what was committed before the attempt. */
static bool databases_open(struct migration_attempt *a)
{
    const uint64_t ids[DATABASES] = {a->run.database_id, a->run.base_id, a->run.fork_id};
    bool are_open = true;

    for (size_t i = 0; i < (a->run.fork_id ? DATABASES : 1); i++) {
        struct catalog_record *record = catalog_find_id(&a->node->catalog, ids[i]);
        if (!record || record->database.settings[WIRE_DATABASE_INCOMPLETE]) {
            finish(a, ERR_SQL,
                   "the database, its fork or its base was removed: cancel the migration");
            return false;
        }
        struct database *d = a->databases[i];
        if (!d && (d = a->databases[i] = migration_database_open(a->node, record)))
            database_gate_enter(d, USER_CLIENT);
        are_open &=
            d && database_current_index(d) >= a->run.id && database_access_allows(d, USE_BACKUP);
    }
    if (!are_open && elapsed_ms(a, a->phase_ns) >= OPEN_MS)
        finish(a, ERR_TIMEOUT, "the database and its forks cannot be opened: see -db-max-open");
    return are_open;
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

/* Whatever replaces or closes a database waits for its readers. */
static void databases_watch(struct migration_attempt *a)
{
    for (size_t i = 0; a->phase < PHASE_INSTALLING && i < DATABASES; i++) {
        const struct database *d = a->databases[i];
        if (d && (d->phase != NODE_OPEN ||
                  (a->reads_databases && !database_access_allows(d, USE_BACKUP))))
            finish(a, ERR_CANCELED, "the database was dropped, replaced or repaired meanwhile");
    }
}

static void hold_set(struct migration_attempt *a, bool holds)
{
    struct database *d = a->databases[ORIGINAL];

    a->rounds.held_ns = 0;
    if (d)
        write_admission_hold(d, holds);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

/* The leader has the file, its journal or a vacuumed copy, and the chunks. */
static int space_check(struct migration_attempt *a)
{
    enum { COPIES = 3 };
    const uint64_t need = COPIES * a->file_bytes + LIMIT_DISK_RESERVE_BYTES;
    uint64_t *max = &a->config.limits.copy_bytes, free_bytes = 0;
    const int rc = env_disk_free(a->node->env, a->node->dir, &free_bytes);

    if (rc)
        return err_set(&a->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    if (free_bytes < need)
        return err_set(&a->why, ERR_SQL,
                       "the migration needs %llu MB of free disk space, the leader has %llu",
                       (unsigned long long)(need >> 20), (unsigned long long)(free_bytes >> 20));
    *max = min_u64(*max, (free_bytes - LIMIT_DISK_RESERVE_BYTES) / 2);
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

static void job_run(struct env_job *job)
{
    struct migration_attempt *a = LIST_ENTRY(job, struct migration_attempt, job);
    const struct database *d = a->databases[ORIGINAL];
    const struct mem_scope outer = mem_enter(d ? d->memory : NULL, MEM_LIMITED);

    a->why.text[0] = '\0';
    a->rc = a->work(a);
    (void)mem_leave(outer);
}

static void job_done(struct env_job *job)
{
    struct migration_attempt *a = LIST_ENTRY(job, struct migration_attempt, job);

    a->has_job = false;
    if (a->rc)
        finish(a, a->rc, a->why.text);
    env_turn_schedule(a->wake);
}

static void job_submit(struct migration_attempt *a, int (*work)(struct migration_attempt *a))
{
    ASSERT(!a->has_job);
    a->has_job = true;
    a->work = work;
    a->job.run = job_run;
    a->job.done = job_done;
    env_job_submit(a->node->env, ENV_LANE_READ, &a->job);
}

/* ---- entries --------------------------------------------------------------------------------- */

static void answered(void *ctx, const struct node_answer *answer)
{
    struct migration_attempt *a = ctx;
    const struct slice error =
        answer->rc ? slice_str("") : a->node->config.codec->error_of(answer->body);
    struct err_text why;

    ASSERT(a->in_flight > 0);
    a->in_flight--;
    (void)text_copy(why.text, sizeof(why.text), error);
    /* These two are refusals: by the size limit of the database, and by an operator. */
    if (answer->rc == ERR_TOO_BIG || answer->rc == ERR_SQL)
        finish(a, ERR_SQL, answer->text);
    else if (answer->rc)
        finish(a, answer->rc, answer->text);
    else if (error.len > 0)
        finish(a, ERR_ABORTED, why.text);
    env_turn_schedule(a->wake);
}

/* An entry is never forwarded: another leader has its own attempt. */
static void propose(struct migration_attempt *a, struct slice payload)
{
    const struct database *d = a->databases[ORIGINAL];
    const struct node_request r = {.f = {.kind = WIRE_LOAD,
                                         .database = slice_str(d->id ? database_name(d) : ""),
                                         .database_id = d->id,
                                         .level = WIRE_LEVEL_WEAK,
                                         .timeout_ms = WAIT_MS,
                                         .further = true,
                                         .payload = payload},
                                   .redirect = true};
    const int rc = node_submit(a->node, &r, answered, a, NULL);

    if (rc)
        finish(a, rc, NULL);
    else
        a->in_flight++;
}

static void load_propose(struct migration_attempt *a, enum wire_cmd_kind kind,
                         struct wire_load load)
{
    struct buf payload;

    buf_init(&payload, 1024 + load.migration.commands.len);
    if (wire_cmd_load(&payload, kind, &load))
        finish(a, ERR_NOMEM, NULL);
    else
        propose(a, buf_slice(&payload));
    buf_fini(&payload);
}

/* Returns true when all pages of the round are committed. The next chunks are read meanwhile. */
static bool chunks_send(struct migration_attempt *a)
{
    struct database *d = a->databases[ORIGINAL];

    write_admission_end_chunks_wait(d);
    if (buf_len(&a->chunks[0]) > 0) {
        if (a->in_flight > 0 || write_admission(d, WORK_CHUNKS) != DELAY_NONE)
            return false;
        for (size_t i = 0; i < LIMIT_LOAD_WINDOW && buf_len(&a->chunks[i]) > 0 && !a->is_over;
             i++) {
            propose(a, buf_slice(&a->chunks[i]));
            buf_truncate(&a->chunks[i], 0);
            a->rounds.chunk_count++;
            a->has_proposed = true;
        }
    }
    if (!a->has_read_all && !a->is_over)
        job_submit(a, read_work);
    return !a->has_job && a->in_flight == 0 && !a->is_over;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void round_begin(struct migration_attempt *a)
{
    a->rounds.count++;
    a->rounds.began_ns = env_now_ns(a->node->env);
    a->rounds.chunk_count = 0;
    a->has_read_all = false;
    phase_set(a, PHASE_MERGING);
    job_submit(a, merge_work);
}

static void catch_up_fail(struct migration_attempt *a)
{
    finish(a, ERR_SQL,
           "the migration cannot catch up with the writes of the application without stopping "
           "them: run it when there are fewer writes, or without being online");
}

/* On a slow link, no round is shorter than one window of chunks. */
static void round_end(struct migration_attempt *a)
{
    struct rounds *r = &a->rounds;
    struct database *d = a->databases[ORIGINAL];

    r->last_ns = env_now_ns(a->node->env) - r->began_ns;
    const bool is_minimal = r->count > 1 && r->chunk_count <= LIMIT_LOAD_WINDOW &&
                            r->last_ns < 2 * a->node->config.heartbeat_timeout_ms * ENV_MS_NS;
    const bool is_short = r->last_ns < SHORT_ROUND_MS * ENV_MS_NS || is_minimal;
    const bool is_shorter = r->shortest_ns == 0 || r->last_ns < r->shortest_ns / 10 * 9;
    const bool needs_snapshot =
        d->state.changed_bytes > SMALL_SNAPSHOT_BYTES || database_gate_has(d, USER_SNAPSHOT);

    if (is_shorter)
        r->shortest_ns = r->last_ns;
    r->stalls = is_short || is_shorter ? 0 : r->stalls + 1;
    if (r->held_ns) {
        phase_set(a, PHASE_CLOSING);
        job_submit(a, close_work);
    } else if (r->stalls >= STALLS_MAX || r->holds >= STALLS_MAX) {
        catch_up_fail(a);
    } else if (!is_short) {
        round_begin(a);
    } else if (needs_snapshot && r->snapshots < SNAPSHOTS_MAX) {
        r->snapshots++;
        r->stored_index = d->state.complete_index;
        phase_set(a, PHASE_STORING);
    } else {
        r->holds++;
        hold_set(a, true);
        phase_set(a, PHASE_HOLDING);
    }
}

static void hold_watch(struct migration_attempt *a)
{
    const struct rounds *r = &a->rounds;
    const uint64_t limit_ms = max_u64(HOLD_MS, 2 * r->last_ns / ENV_MS_NS);

    if (r->held_ns && a->phase < PHASE_CLOSING && elapsed_ms(a, r->held_ns) >= limit_ms)
        hold_set(a, false);
}

static void writer_wait_limit(struct migration_attempt *a)
{
    if (elapsed_ms(a, a->phase_ns) >= WAIT_MS)
        finish(a, ERR_SQL,
               "a write or a transaction has kept the migration waiting for a minute: "
               "GET /db/writers shows it");
}

static void holding_step(struct migration_attempt *a)
{
    if (migration_writer_is_idle(a->databases[ORIGINAL])) {
        a->rounds.held_ns = env_now_ns(a->node->env);
        round_begin(a);
    } else {
        writer_wait_limit(a);
    }
}

static void storing_step(struct migration_attempt *a)
{
    struct database *d = a->databases[ORIGINAL];

    if (d->stored.index >= a->rounds.stored_index || elapsed_ms(a, a->phase_ns) >= WAIT_MS)
        round_begin(a);
    else
        (void)snapshot_take_demand(d);
}

/* ---- the beginning --------------------------------------------------------------------------- */

static void member_answered(struct member_survey *s)
{
    struct migration_attempt *a = LIST_ENTRY(s, struct migration_attempt, members);

    a->in_flight--;
}

/* Returns true if the members have answered, and have the space. */
static bool members_have_space(struct migration_attempt *a)
{
    struct member_survey *s = &a->members;
    struct err_text why;

    if (a->file_bytes <
        a->node->config.limits.load_bytes_since_snapshot) /* it fits into the reserve */
        return true;
    if (env_now_ns(a->node->env) < s->again_ns)
        return false;
    s->answered = member_answered;
    if (!member_survey_step(a->node, s)) {
        a->in_flight++;
        return false;
    }
    if (s->spare_bytes == 0 || s->spare_bytes >= a->file_bytes)
        return true;
    (void)err_set(
        &why, 0,
        "the migration needs %llu MB of free disk space beyond the reserve, node %s has %llu",
        (unsigned long long)(a->file_bytes >> 20), s->fullest,
        (unsigned long long)(s->spare_bytes >> 20));
    finish(a, ERR_SQL, why.text);
    return false;
}

static bool journal_has_begun(struct migration_attempt *a)
{
    if (migration_journal_has_begun(a->databases[ORIGINAL]))
        return true;
    writer_wait_limit(a);
    return false;
}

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
                   .canceled = &a->canceled}};
}

static void copy_begin(struct migration_attempt *a)
{
    for (size_t i = 0; i < DATABASES; i++)
        if (a->databases[i] && !database_access_allows(a->databases[i], USE_BACKUP))
            return; /* it is being replaced */
    a->config.original = a->databases[ORIGINAL]->db;
    a->config.base = a->run.fork_id ? a->databases[BASE]->db : NULL;
    a->config.fork = a->run.fork_id ? a->databases[FORK]->db : NULL;
    a->migration = db_migration_create(a->node->env, &a->config);
    if (!a->migration) {
        finish(a, ERR_NOMEM, NULL);
        return;
    }
    reading_set(a, true);
    phase_set(a, PHASE_COPYING);
    job_submit(a, copy_work);
    env_job_confine(&a->job);
}

struct migration_attempt *migration_attempt_begin(struct node *n, const struct wire_migration *run,
                                                  struct env_turn *wake)
{
    struct migration_attempt *a = mem_zalloc(sizeof(*a));

    if (!a)
        return NULL;
    buf_init(&a->texts, 2 * WIRE_MIGRATION_STATEMENTS_MAX);
    wire_migration_put(&a->texts, run);
    struct slice copy = buf_slice(&a->texts);
    if (a->texts.failed || wire_migration_take(&copy, &a->run)) {
        buf_fini(&a->texts);
        mem_free(a);
        return NULL;
    }
    a->node = n;
    a->wake = wake;
    for (size_t i = 0; i < LIMIT_LOAD_WINDOW; i++)
        buf_init(&a->chunks[i], LIMIT_LOAD_CHUNK_BYTES + 1024);
    phase_set(a, PHASE_OPENING);
    return a;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* The job of the phase has ended. */
static void phase_step(struct migration_attempt *a)
{
    switch (a->phase) {
    case PHASE_OPENING:
        if (databases_open(a)) {
            config_set(a);
            phase_set(a, PHASE_SURVEYING);
            job_submit(a, space_check);
        }
        return;
    case PHASE_SURVEYING:
        if (a->in_flight == 0 && members_have_space(a) && journal_has_begun(a))
            copy_begin(a);
        return;
    case PHASE_COPYING:
        phase_set(a, PHASE_EXECUTING);
        job_submit(a, execute_work);
        env_job_confine(&a->job);
        return;
    case PHASE_EXECUTING:
        round_begin(a);
        return;
    case PHASE_MERGING:
        a->result.rows = db_migration_progress(a->migration).rows;
        if (a->run.rehearses)
            finish(a, 0, NULL);
        else
            phase_set(a, PHASE_SENDING);
        return;
    case PHASE_SENDING:
        if (chunks_send(a))
            round_end(a);
        return;
    case PHASE_STORING:
        storing_step(a);
        return;
    case PHASE_HOLDING:
        holding_step(a);
        return;
    case PHASE_CLOSING:
        phase_set(a, PHASE_INSTALLING);
        reading_set(a, false);
        load_propose(a, WIRE_CMD_LOAD_INSTALL, a->install);
        return;
    case PHASE_INSTALLING:
        if (a->in_flight == 0)
            finish(a, 0, NULL);
        return;
    case PHASE_REMOVING:
        break;
    }
    UNREACHABLE();
}

/* Chunks that an installation of unknown outcome still needs precede this drop in the log. */
static void removal_begin(struct migration_attempt *a)
{
    struct database *d = a->databases[ORIGINAL];

    phase_set(a, PHASE_REMOVING);
    if (d)
        write_admission_end_chunks_wait(d);
    if (d && a->has_proposed && a->result.rc && d->phase == NODE_OPEN &&
        a->node->view.role == RAFT_LEADER)
        load_propose(a, WIRE_CMD_LOAD_DROP, (struct wire_load){.id = a->config.load_id});
    a->removed = a->migration;
    a->migration = NULL;
    job_submit(a, remove_work);
}

static void attempt_free(struct migration_attempt *a)
{
    for (size_t i = 0; i < DATABASES; i++) {
        struct database *d = a->databases[i];
        a->databases[i] = NULL;
        if (!d)
            continue;
        database_gate_leave(d, USER_CLIENT);
        a->node->events->database_job_ended(d);
    }
    for (size_t i = 0; i < LIMIT_LOAD_WINDOW; i++)
        buf_fini(&a->chunks[i]);
    buf_fini(&a->texts);
    mem_free(a);
}

bool migration_attempt_step(struct migration_attempt *a, struct migration_result *result)
{
    databases_watch(a);
    hold_watch(a);
    if (!a->is_over && !a->has_job)
        phase_step(a);
    if (!a->is_over)
        return false;
    ASSERT(a->phase != PHASE_INSTALLING || a->in_flight == 0);
    hold_set(a, false);
    if (a->has_job)
        return false;
    if (a->phase != PHASE_REMOVING) {
        removal_begin(a);
        return false;
    }
    reading_set(a, false);
    if (a->in_flight > 0)
        return false;
    *result = a->result;
    attempt_free(a);
    return true;
}

void migration_attempt_show(const struct migration_attempt *a, struct node_migration *out)
{
    static const char *const names[] = {
        [PHASE_OPENING] = "preparing",   [PHASE_SURVEYING] = "preparing",
        [PHASE_COPYING] = "copying",     [PHASE_EXECUTING] = "executing",
        [PHASE_MERGING] = "catching up", [PHASE_SENDING] = "catching up",
        [PHASE_STORING] = "catching up", [PHASE_HOLDING] = "switching",
        [PHASE_CLOSING] = "switching",   [PHASE_INSTALLING] = "switching",
        [PHASE_REMOVING] = "ending"};

    out->phase = a->phase == PHASE_SENDING && a->rounds.count == 1 ? "sending" : names[a->phase];
    out->rounds = a->rounds.count;
    if (a->migration)
        out->progress = db_migration_progress(a->migration);
}
