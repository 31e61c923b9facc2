/* node_load.c — loads a database file that a client sends.
 *
 *   OPENING ─► WAITING ⇄ WRITING ─► CHECKING ─┬─ a database ─► (REWRITING) ────────┐
 *                                             └─ SQL text ─► (COPYING) ─► EXECUTING ┤
 *   freed ◄─ CLOSING ◄─ (SNAPSHOT) ◄─ INSTALLING ◄─ SENDING ◄─ OFFERING ◄───────────┘
 *
 * After a failure or cancellation in any state, pending proposals are awaited and the chunks are
 * dropped before CLOSING.
 *
 * The file is decompressed and written to disk while it arrives, so memory does not depend on its
 * size, and is validated completely before anything is proposed (node_load_send.c). The file
 * itself becomes part of the stored snapshot of this node (snapshot_load.c). The request of the
 * client enters through node_load_client.c.
 *
 * A database other than `default` adds FINDING at the beginning and, if the load creates it, COMPLETING
 * after the installation (node_load_database.c). The jobs are in node_load_file.c. */
#include "node_load_int.h"
#include <rq/db/memory.h>
#include <rq/node/version.h>

enum { PROGRESS_S = 10 };
/* Checking, rewriting or executing a file is a long job: it takes a thread and the memory of a
 * connection. Loads of named databases start at most LONG_JOBS at a time. A job counts only for its
 * first TURN_MS, so that slow files do not stop the other loads. */
enum { LONG_JOBS = 2, TURN_MS = 1000 };

/* ---- end of a load --------------------------------------------------------------------------- */

static void load_free(struct node_load *u)
{
    struct node *n = u->node;
    struct database *d = u->database;

    ASSERT(n->loads->at[u->place] == u);
    ASSERT(!u->file);
    ASSERT(!u->has_job);
    ASSERT(u->in_flight == 0);
    ASSERT(u->copy.ticket == 0);
    env_turn_cancel(&u->turn);
    env_timer_disarm(&u->timer);
    env_timer_disarm(&u->client.timer);
    /* An installation of unknown outcome may still need the chunks. A database that the load has
     * created is dropped together with them. */
    if (u->proposed && u->result.rc && wire_changed_nothing(u->result.outcome) &&
        n->phase == NODE_OPEN && !u->config.creates)
        node_load_drop_chunks(u);
    if (d)
        database_gate_leave(d, USER_CLIENT);
    n->loads->at[u->place] = NULL;
    n->loads->count--;
    if (u->next)
        node_load_start(u->next);
    node_load_notify(u);
    buf_fini(&u->bytes);
    gunzip_free(u->gunzip);
    mem_wipe(u->client.credentials, sizeof(u->client.credentials));
    mem_free(u);
    if (d)
        n->events->database_job_ended(d);
    else
        n->events->job_ended(n);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static bool has_long_job(const struct node_load *u)
{
    return u && u->place > 0 && u->has_job &&
           (u->state == LOAD_CHECKING || u->state == LOAD_REWRITING || u->state == LOAD_EXECUTING);
}

/* Starts waiting long jobs. The search begins after the place `last`, so that each load gets its
 * turn. */
static void long_jobs_start(struct node *n, uint32_t last)
{
    uint32_t running = 0;

    for (uint32_t i = 0; i < NODE_LOADS; i++)
        running +=
            has_long_job(n->loads->at[i]) && env_timer_armed(&n->loads->at[i]->long_job.turn);
    for (uint32_t i = 1; i <= NODE_LOADS && running < LONG_JOBS; i++) {
        struct node_load *u = n->loads->at[(last + i) % NODE_LOADS];
        if (!u || !u->long_job.waits)
            continue;
        u->long_job.waits = false;
        running++;
        env_timer_arm(&u->long_job.turn, TURN_MS * ENV_MS_NS);
        env_job_submit(n->env, ENV_LANE_READ, &u->job);
    }
}

static void job_turn_ended(struct env_timer *t)
{
    struct node_load *u = t->ctx;

    ASSERT(has_long_job(u));
    env_job_confine(&u->job);
    long_jobs_start(u->node, u->place);
}

static void job_done(struct env_job *job)
{
    struct node_load *u = LIST_ENTRY(job, struct node_load, job);

    ASSERT(u->has_job);
    u->has_job = false;
    env_timer_disarm(&u->long_job.turn);
    long_jobs_start(u->node, u->place);
    if (u->state == LOAD_CLOSING) {
        load_free(u);
        return;
    }
    if (u->rc)
        node_load_fail(u, u->rc, u->why.text);
    node_load_progress(u);
}

void node_load_job_submit(struct node_load *u, void (*run)(struct env_job *job))
{
    u->long_job.statement_ns = node_load_statement_ns(u);
    u->target.memory = node_memory_account(u->node, node_database_id(u->node, u->config.database),
                                           NODE_MEMORY_EXECUTION);
    ASSERT(!u->has_job);
    ASSERT(u->state != LOAD_WAITING); /* the client may then append to `bytes` */
    u->has_job = true;
    u->rc = 0;
    u->why.text[0] = '\0';
    u->job.run = run;
    u->job.done = job_done;
    env_timer_init(&u->long_job.turn, u->node->env, job_turn_ended, u);
    u->long_job.waits = has_long_job(u);
    if (u->long_job.waits)
        long_jobs_start(u->node, u->place);
    else
        env_job_submit(u->node->env, ENV_LANE_READ, &u->job);
}

/* ---- disk space of the other members --------------------------------------------------------- */

static void member_answered(struct member_survey *s)
{
    struct node_load *u = LIST_ENTRY(s, struct node_load, members);

    u->in_flight--;
    env_timer_arm_at(&u->timer, s->again_ns);
}

/* Returns false while the members are asked, or if the load has failed. A small file fits into the reserve. */
static bool members_have_space(struct node_load *u, uint64_t bytes)
{
    struct member_survey *s = &u->members;

    ASSERT(u->in_flight == 0);
    if (bytes <= u->space.members_bytes || bytes < u->node->config.limits.load_bytes_since_snapshot)
        return true;
    s->answered = member_answered;
    if (!member_survey_step(u->node, s)) {
        u->in_flight++;
        return false;
    }
    if (s->spare_bytes != 0 && s->spare_bytes < bytes) {
        (void)err_set(
            &u->why, ERR_NOSPC,
            "loading needs %llu MB of free disk space beyond the reserve, node %s has %llu",
            (unsigned long long)(bytes >> 20), s->fullest,
            (unsigned long long)(s->spare_bytes >> 20));
        node_load_fail(u, ERR_NOSPC, u->why.text);
        return false;
    }
    *s = (struct member_survey){0};
    u->space.members_bytes = bytes;
    return true;
}

/* ---- SQL text -------------------------------------------------------------------------------- */

static void execute_start(struct node_load *u)
{
    const struct node *n = u->node;

    ASSERT(u->is_text);
    ASSERT(u->copy.ticket == 0);
    u->state = LOAD_EXECUTING;
    struct wire_settings settings = u->database->state.settings;
    if (!u->config.text)
        settings.foreign_keys = WIRE_SWITCH_OFF;
    u->file_facts.settings.real_digits = settings.real_digits;
    u->dump = (struct db_import_dump){.text_path = u->body_path,
                                      .database_path = u->pages_path,
                                      .temp_dir = u->database->dir,
                                      .space = &u->database->space,
                                      .settings = settings,
                                      .memory_bytes = db_memory_plan(&n->config.db)->write,
                                      .timeout_ns = node_load_statement_ns(u),
                                      .canceled = &u->canceled};
    node_load_job_submit(u, node_load_execute_run);
}

static void copy_received(void *ctx, const struct node_answer *a)
{
    struct node_load *u = ctx;

    ASSERT(u->state == LOAD_COPYING);
    if (!a->more)
        u->copy.ticket = 0;
    if (a->rc == 0 && !u->over) {
        buf_truncate(&u->bytes, 0);
        if (buf_append_slice(&u->bytes, a->body) == 0) {
            node_load_job_submit(u, node_load_copy_run);
            return;
        }
    }
    node_load_fail(u, a->rc ? a->rc : ERR_NOMEM, a->text);
    env_turn_schedule(&u->turn);
}

/* Submits r as a request for a database file, whose parts go to received(). */
static void backup_request(struct node_load *u, struct node_request r, node_reply_fn *received)
{
    const struct wire_backup backup = {.format = WIRE_BACKUP_DELETE,
                                       .reader = WIRE_BACKUP_FOR_LOAD,
                                       .is_exact =
                                           u->config.fork.is_exact &&
                                           node_cluster_version(u->node) >= CLUSTER_VERSION_1_4};

    buf_truncate(&u->bytes, 0);
    int rc = wire_backup_put(&u->bytes, &backup);
    r.f.payload = buf_slice(&u->bytes);
    r.f.in_parts = true;
    r.waits_while_connected = false;
    if (rc == 0)
        rc = node_submit(u->node, &r, received, u, &u->copy.ticket);
    buf_truncate(&u->bytes, 0);
    if (rc)
        node_load_fail(u, rc, NULL);
}

/* Requests a backup of the database from this node, on which the SQL text is then executed. If this
 * node is behind, the installation is refused, just as if other writes had come in between. */
static void copy_start(struct node_load *u)
{
    struct node_request r = node_load_request(u, WIRE_BACKUP);

    ASSERT(u->state == LOAD_CHECKING);
    u->state = LOAD_COPYING;
    u->copy.index = u->database->applied_index ? u->database->applied_index : 1;
    r.f.level = WIRE_LEVEL_NONE;
    backup_request(u, r, copy_received);
}

/* ---- a fork: the backup of another database takes the place of the client ----------------------- */

static void source_received(void *ctx, const struct node_answer *a)
{
    struct node_load *u = ctx;

    if (!a->more)
        u->copy.ticket = 0;
    if (a->rc == 0) {
        node_load_give(u, a->body, !a->more);
        return;
    }
    node_load_fail(u, a->rc, a->text);
    env_turn_schedule(&u->turn);
}

static void source_request(struct node_load *u)
{
    struct node_request r = node_load_request(u, WIRE_BACKUP);
    const struct catalog_record *source = catalog_find(&u->node->catalog, u->config.from);

    if (source)
        u->config.fork.source_limit = source->database.settings[WIRE_DATABASE_MAX_BYTES];
    r.f.database = u->config.from;
    r.f.database_id = 0;
    if (u->copy.ticket)
        node_request_next_part(u->node, u->copy.ticket);
    else
        backup_request(u, r, source_received);
}

/* ---- states ---------------------------------------------------------------------------------- */

static void snapshot_done(void *ctx, int rc, const char *why)
{
    struct node_load *u = ctx;

    ASSERT(u->state == LOAD_SNAPSHOT);
    ASSERT(u->in_flight == 1);
    u->in_flight--;
    if (rc != 0 && rc != ERR_EXISTS)
        env_warn(u->node->env, "snapshot", "after booting: %s",
                 why && why[0] ? why : err_text_of(rc));
    env_turn_schedule(&u->turn);
}

const char *node_load_label(const struct node_load *u)
{
    return u->database ? u->database->label : "";
}

/* The file is installed. After a boot a snapshot follows, so that the log can be compacted. */
static void load_installed(struct node_load *u)
{
    ASSERT(u->in_flight == 0);
    ASSERT(u->sent == u->total);
    if (u->state == LOAD_INSTALLING && u->file_facts.wal)
        env_log(
            u->node->env, "load",
            "%sthe loaded file was in WAL mode. If it had a -wal file, the rows in that file are "
            "missing; "
            "use VACUUM INTO to copy a database that is open",
            node_load_label(u));
    if (u->state == LOAD_INSTALLING && u->config.boot) {
        u->state = LOAD_SNAPSHOT;
        u->in_flight++;
        int rc = node_snapshot(u->node, 1, snapshot_done, u);
        if (rc)
            snapshot_done(u, rc == ERR_BUSY ? ERR_EXISTS : rc, NULL);
        return;
    }
    if (u->target.incomplete) {
        u->state = LOAD_COMPLETING;
        node_load_complete(u);
        return;
    }
    node_load_over(u, 0, WIRE_OUTCOME_EXECUTED, NULL);
    node_load_progress(u);
}

/* Waits for running jobs and pending proposals before the files are closed. */
static void load_end(struct node_load *u)
{
    ASSERT(u->over);
    ASSERT(u->state != LOAD_CLOSING);
    if (u->copy.ticket)
        node_abandon(u->node, u->copy.ticket);
    u->copy.ticket = 0;
    if (u->long_job.waits)
        u->has_job = u->long_job.waits = false;
    if (u->target.incomplete && u->config.creates)
        node_load_drop_incomplete(u);
    if (u->has_job || u->in_flight > 0)
        return;
    u->state = LOAD_CLOSING;
    node_load_job_submit(u, node_load_close_run);
}

/* Asks the client, or the source of a fork, for the next bytes. */
static void bytes_request(struct node_load *u)
{
    ASSERT(!u->last);
    ASSERT(buf_len(&u->bytes) == 0);
    u->state = LOAD_WAITING;
    if (u->config.from.len > 0)
        source_request(u);
    else if (!u->notified)
        u->config.taken(u->config.ctx);
}

/* A node knows that the database of the cluster is empty if it is a leader that has applied its log, or
 * if it has applied the index after which any change refuses the load. */
static bool may_have_data(const struct node_load *u)
{
    const struct database *d = u->database;
    const struct node *n = u->node;
    const uint64_t index = database_current_index(d);
    const bool is_current = (n->view.role == RAFT_LEADER && index >= n->view.term_start_index) ||
                            (u->copy.index != 0 && index >= u->copy.index);

    return d->state.page_count > 1 || !is_current || !database_access_allows(d, USE_WRITER);
}

/* Chooses the next step after the file was checked, rewritten, or made from SQL text. */
static void load_checked(struct node_load *u)
{
    ASSERT(!u->file);
    ASSERT(!u->proposed); /* the file is checked before any of it enters the log */
    if (u->state == LOAD_CHECKING && u->is_text) {
        if (u->pass_text) {
            node_load_over(u, 0, WIRE_OUTCOME_EXECUTED, NULL);
            return;
        }
        u->written = u->space.checked = 0;
        if (u->config.text)
            copy_start(u);
        else
            execute_start(u);
        return;
    }
    /* Such a file is probably copied without its -wal file, and would remove all data. */
    if (u->file_facts.wal && u->file_facts.unused && !u->config.creates && may_have_data(u)) {
        (void)err_set(&u->why, ERR_INVALID, "the database has no tables");
        node_load_fail(u, db_import_explain_wal(&u->why), u->why.text);
        return;
    }
    if (u->state == LOAD_CHECKING && u->file_facts.rewrite) {
        u->state = LOAD_REWRITING;
        node_load_job_submit(u, node_load_rewrite_run);
        return;
    }
    u->state = LOAD_OFFERING;
    node_load_job_submit(u, node_load_offer_run);
}

static void load_offered(struct node_load *u)
{
    /* Pages of zeros need no space, but they were counted only in the received file. */
    const bool was_converted = u->is_text || u->file_facts.rewrite;
    const uint64_t bytes = was_converted ? u->total : u->total - u->hole_bytes;

    if (!members_have_space(u, bytes))
        return;
    u->state = LOAD_SENDING;
    u->confirmed.ns = env_now_ns(u->node->env);
    buf_reset(&u->bytes, ENV_BULK_BYTES);
    if (node_load_send(u))
        node_load_job_submit(u, node_load_read_run);
}

static void progress_log(struct node_load *u)
{
    struct env *e = u->node->env;

    if (env_now_ns(e) - u->logged_ns < PROGRESS_S * ENV_S_NS)
        return;
    u->logged_ns = env_now_ns(e);
    if (u->state == LOAD_WRITING)
        env_log(e, "load", "%sreceived %llu MB", node_load_label(u),
                (unsigned long long)(u->written >> 20));
    else if (u->state == LOAD_SENDING)
        env_log(e, "load", "%sreplicated %llu of %llu MB", node_load_label(u),
                (unsigned long long)(u->sent >> 20), (unsigned long long)(u->total >> 20));
}

/* Continues after an event that the current state waited for. */
static void load_step(struct node_load *u)
{
    /* A suspended load with a complete file waits for its next client. COPYING continues, because its
 * backup would time out. */
    u->client.step_due = u->client.suspended && u->last && u->state != LOAD_COPYING;
    if (u->client.step_due)
        return;
    progress_log(u);
    switch (u->state) {
    case LOAD_FINDING:
        if (u->in_flight > 0)
            return;
        u->state = LOAD_OPENING;
        node_load_job_submit(u, node_load_open_run);
        return;
    case LOAD_OPENING:
        if (members_have_space(u, u->config.bytes))
            bytes_request(u);
        return;
    case LOAD_WRITING:
        buf_reset(&u->bytes, ENV_BULK_BYTES);
        if (!u->last) {
            bytes_request(u);
            return;
        }
        if (node_load_fork_is_too_large(u)) {
            node_load_fail(u, ERR_TOO_BIG,
                           "the file is larger than the size limit of the database");
            return;
        }
        u->state = LOAD_CHECKING;
        if (u->database)
            u->file_facts.settings.real_digits = u->database->state.settings.real_digits;
        node_load_job_submit(u, node_load_check_run);
        return;
    case LOAD_CHECKING:
    case LOAD_REWRITING:
    case LOAD_EXECUTING:
        if (node_load_hold(u))
            load_checked(u);
        return;
    case LOAD_COPYING: /* a part was stored */
        if (u->copy.ticket)
            node_request_next_part(u->node, u->copy.ticket);
        else
            execute_start(u);
        return;
    case LOAD_OFFERING:
        load_offered(u);
        return;
    case LOAD_SENDING:
        if (node_load_send(u))
            node_load_job_submit(u, node_load_read_run);
        return;
    case LOAD_INSTALLING:
    case LOAD_SNAPSHOT:
    case LOAD_COMPLETING:
        if (u->in_flight == 0)
            load_installed(u);
        return;
    case LOAD_WAITING:
    case LOAD_CLOSING:
        return;
    }
    UNREACHABLE();
}

void node_load_progress(struct node_load *u)
{
    const struct node_load *first = u->node->loads->at[u->place];

    ASSERT(first == u || first->next == u);
    if (u->state == LOAD_CLOSING || first != u)
        return;
    if (u->database) /* if the load still wants to submit chunks, its step asks again */
        write_admission_end_chunks_wait(u->database);
    /* While a job runs, the step waits: job_done calls this function again. */
    if (!u->over && !u->has_job)
        load_step(u);
    if (u->over && u->state != LOAD_CLOSING)
        load_end(u);
}

void node_load_start(struct node_load *u)
{
    ASSERT(!u->node->loads->at[u->place]);
    u->node->loads->at[u->place] = u;
    u->node->loads->count++;
    if (u->node->phase != NODE_OPEN)
        node_load_fail(u, ERR_CANCELED, "the node is stopping");
    if (node_awaits_restore(u->node) && u->config.origin == 0)
        node_load_fail(u, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
    if (u->place > 0 && !u->over && u->config.origin == 0) /* a restore has the id */
        node_load_find(u);
    node_load_progress(u);
}

void node_load_stop(struct node *n)
{
    for (uint32_t i = 0; i < NODE_LOADS; i++) {
        struct node_load *u = n->loads->at[i];
        if (!u || u->state == LOAD_CLOSING)
            continue;
        const bool may_take_effect = u->state == LOAD_INSTALLING || u->state == LOAD_COMPLETING;
        node_load_over(u, ERR_CANCELED,
                       may_take_effect ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED,
                       "the node is stopping");
        load_end(u);
    }
}

bool node_load_is_running(const struct node *n)
{
    return n->loads->count > 0;
}

static void loads_init(struct node *n, void *memory)
{
    n->loads = memory;
}

static void loads_fini(struct node *n)
{
    ASSERT(!node_load_is_running(n));
}

const struct node_part load_node_part = {
    .bytes = sizeof(struct node_loads), .init = loads_init, .fini = loads_fini};
