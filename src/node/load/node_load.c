/* node_load.c — loads a database file that a client sends. load_perform has the order of the steps.
 *
 * The file is decompressed and written to disk while it arrives, so memory does not depend on its
 * size, and is validated completely before anything is proposed (node_load_send.c). The file
 * itself becomes part of the stored snapshot of this node (snapshot_load.c). The request of the
 * client enters through node_load_client.c. node_load_database.c finds or creates a database other
 * than `default`. The jobs are in node_load_file.c.
 *
 * Any event can end a load with node_load_over, which cancels its procedure. */
#include "node_load_int.h"
#include <rq/db/memory.h>
#include <rq/node/version.h>

/* Checking, rewriting or executing a file is a long job: it takes a thread and the memory of a
 * connection. Loads of named databases start at most LONG_JOBS at a time. A job counts only for its
 * first TURN_MS, so that slow files do not stop the other loads. */
enum { LONG_JOBS = 2, TURN_MS = 1000 };

/* ---- waits ----------------------------------------------------------------------------------- */

struct waiter {
    struct list link;
    struct env_proc *proc;
};

static void waiters_wake(struct list *waiters)
{
    for (struct list *at = waiters->next; at != waiters; at = at->next)
        env_proc_wake(LIST_ENTRY(at, struct waiter, link)->proc);
}

int node_load_await_place(struct env_proc *p, struct node *n, uint64_t deadline_ns)
{
    struct waiter w = {.proc = p};

    list_push_back(&n->loads->place_waiters, &w.link);
    const int rc = env_proc_wait(p, deadline_ns);
    list_remove(&w.link);
    return rc;
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void job_prepare(const struct node_load *u, struct load_files *f)
{
    ASSERT(u->phase != LOAD_WAITING); /* the client may then append to `bytes` */
    f->why.text[0] = '\0';
    f->statement_ns = node_load_statement_ns(u);
    f->memory = node_memory_account(u->node, node_database_id(u->node, u->config.database),
                                    NODE_MEMORY_EXECUTION);
}

static void long_job_wake_next(const struct node_loads *all)
{
    if (all->long_job_count < LONG_JOBS && !list_empty(&all->long_job_waiters))
        env_proc_wake(LIST_ENTRY(all->long_job_waiters.next, struct waiter, link)->proc);
}

/* The loads get their turns in the order of their arrival. */
static int long_job_turn_take(struct node_load *u)
{
    struct node_loads *all = u->node->loads;
    struct waiter w = {.proc = &u->proc};
    int rc = node_load_is_over(u) ? ERR_CANCELED : 0;

    list_push_back(&all->long_job_waiters, &w.link);
    while (rc == 0 && (all->long_job_count >= LONG_JOBS || all->long_job_waiters.next != &w.link))
        rc = env_proc_wait(&u->proc, ENV_NEVER);
    list_remove(&w.link);
    if (rc == 0)
        all->long_job_count++;
    long_job_wake_next(all);
    return rc;
}

static int long_job_run(struct node_load *u, struct load_files *f, env_proc_work_fn *work)
{
    struct env_proc_work job;

    job_prepare(u, f);
    if (u->place == 0)
        return env_proc_job(&u->proc, ENV_LANE_READ, work, f, NULL);
    TRY(long_job_turn_take(u));
    const uint64_t turn_end_ns = env_now_ns(u->node->env) + TURN_MS * ENV_MS_NS;
    env_proc_work_begin(&job, &u->proc, ENV_LANE_READ, work, f, NULL);
    while (job.is_running && env_proc_wait(&u->proc, turn_end_ns) == 0)
        continue;
    if (job.is_running)
        env_job_confine(&job.job);
    u->node->loads->long_job_count--;
    long_job_wake_next(u->node->loads);
    return env_proc_work_await(&job);
}

/* Appends u->bytes to a file. */
static int part_store(struct node_load *u, struct load_files *f, env_proc_work_fn *append)
{
    ASSERT(u->phase == LOAD_WORKING);
    f->bytes_max = node_load_bytes_max(u);
    TRY(env_proc_job(&u->proc, ENV_LANE_READ, append, f, NULL));
    buf_reset(&u->bytes, ENV_BULK_BYTES);
    if (append != load_files_append_copy && node_load_progress_is_due(u))
        env_log(u->node->env, "load", "%sreceived %llu MB", node_load_label(u),
                (unsigned long long)(f->written >> 20));
    return 0;
}

/* ---- a backup as the source of a file -------------------------------------------------------- */

struct backup {
    struct node_load *load;
    uint64_t ticket; /* 0: the last part has arrived */
    bool has_part;   /* in node_load.bytes */
};

static void backup_abandon(struct backup *b)
{
    if (b->ticket)
        node_abandon(b->load->node, b->ticket);
}

static void backup_received(void *backup, const struct node_answer *a)
{
    struct backup *b = backup;
    struct node_load *u = b->load;

    if (!a->more)
        b->ticket = 0;
    if (a->rc) {
        node_load_fail(u, a->rc, a->text);
        return;
    }
    ASSERT(!b->has_part);
    b->has_part = true;
    if (buf_append_slice(&u->bytes, a->body))
        node_load_fail(u, u->bytes.failed, NULL);
    env_proc_wake(&u->proc);
}

static int backup_request(struct backup *b, struct node_request r)
{
    const struct node_load *u = b->load;
    const struct wire_backup backup = {.format = WIRE_BACKUP_DELETE,
                                       .reader = WIRE_BACKUP_FOR_LOAD,
                                       .is_exact =
                                           u->config.fork.is_exact &&
                                           node_cluster_version(u->node) >= CLUSTER_VERSION_1_4};
    [[gnu::cleanup(buf_fini)]] struct buf payload;

    buf_init(&payload, 1024);
    TRY(wire_backup_put(&payload, &backup));
    r.f.payload = buf_slice(&payload);
    r.f.in_parts = true;
    r.waits_while_connected = false;
    return node_submit(u->node, &r, backup_received, b, &b->ticket);
}

/* A follower may learn of the source of a fork, or of its limit, only while the parts arrive. */
static void source_limit_update(struct node_load *u)
{
    const struct catalog_record *source =
        u->config.from.len > 0 ? catalog_find(&u->node->catalog, u->config.from) : NULL;

    if (source)
        u->config.fork.source_limit = source->database.settings[WIRE_DATABASE_MAX_BYTES];
}

/* Submits r as a request for a database file, and stores its parts. */
static int backup_store(struct node_load *u, struct load_files *f, struct node_request r,
                        env_proc_work_fn *append)
{
    [[gnu::cleanup(backup_abandon)]] struct backup b = {.load = u};

    buf_truncate(&u->bytes, 0);
    source_limit_update(u);
    TRY(backup_request(&b, r));
    for (;;) {
        while (!b.has_part)
            TRY(env_proc_wait(&u->proc, ENV_NEVER));
        TRY(part_store(u, f, append));
        if (b.ticket == 0)
            return 0;
        b.has_part = false;
        source_limit_update(u);
        node_request_next_part(u->node, b.ticket);
    }
}

/* ---- the steps ------------------------------------------------------------------------------- */

static int file_receive(struct node_load *u, struct load_files *f)
{
    if (u->config.from.len > 0) {
        struct node_request r = node_load_request(u, WIRE_BACKUP);
        r.f.database = u->config.from;
        r.f.database_id = 0;
        return backup_store(u, f, r, load_files_append);
    }
    while (!u->client.has_given_all) {
        TRY(node_load_await_bytes(u));
        TRY(part_store(u, f, load_files_receive));
    }
    return node_load_await_client(u);
}

static int file_check(struct node_load *u, struct load_files *f)
{
    if (node_load_fork_is_too_large(u, f->written))
        return err_set(&f->why, ERR_TOO_BIG,
                       "the file is larger than the size limit of the database");
    TRY(long_job_run(u, f, load_files_check));
    return node_load_await_client(u);
}

/* Stores a backup of the database from this node. If this node is behind, the installation is refused,
 * just as if other writes had come in between. */
static int database_copy(struct node_load *u, struct load_files *f)
{
    struct node_request r = node_load_request(u, WIRE_BACKUP);

    r.f.level = WIRE_LEVEL_NONE;
    f->if_index = u->database->applied_index ? u->database->applied_index : 1;
    return backup_store(u, f, r, load_files_append_copy);
}

static int text_execute(struct node_load *u, struct load_files *f)
{
    f->written = f->space.checked = 0;
    if (u->config.text)
        TRY(database_copy(u, f));
    node_load_phase_set(u, LOAD_EXECUTING);
    struct wire_settings settings = u->database->state.settings;
    if (!u->config.text)
        settings.foreign_keys = WIRE_SWITCH_OFF;
    f->facts.settings.real_digits = settings.real_digits;
    f->dump = (struct db_import_dump){.text_path = f->body_path,
                                      .database_path = f->pages_path,
                                      .temp_dir = u->database->dir,
                                      .space = &u->database->space,
                                      .settings = settings,
                                      .memory_bytes = db_memory_plan(&u->node->config.db)->write,
                                      .timeout_ns = node_load_statement_ns(u),
                                      .canceled = &u->proc.cancel};
    TRY(long_job_run(u, f, load_files_execute));
    TRY(node_load_await_client(u));
    node_load_phase_set(u, LOAD_WORKING);
    return 0;
}

/* A node knows that the database of the cluster is empty if it is a leader that has applied its log, or
 * if it has applied the index after which any change refuses the load. */
static bool may_have_data(const struct node_load *u, uint64_t if_index)
{
    const struct database *d = u->database;
    const struct node *n = u->node;
    const uint64_t index = database_current_index(d);
    const bool is_current = (n->view.role == RAFT_LEADER && index >= n->view.term_start_index) ||
                            (if_index != 0 && index >= if_index);

    return d->state.page_count > 1 || !is_current || !database_access_allows(d, USE_WRITER);
}

/* An unused file in WAL mode is probably copied without its -wal file, and would remove all data. */
static int missing_wal_check(const struct node_load *u, struct load_files *f)
{
    if (!f->facts.wal || !f->facts.unused || u->config.creates || !may_have_data(u, f->if_index))
        return 0;
    (void)err_set(&f->why, ERR_INVALID, "the database has no tables");
    return db_import_explain_wal(&f->why);
}

/* Makes a database file with the page size of this node. */
static int file_convert(struct node_load *u, struct load_files *f)
{
    if (f->content == LOAD_TEXT)
        return text_execute(u, f);
    TRY(missing_wal_check(u, f));
    if (!f->facts.rewrite)
        return 0;
    TRY(long_job_run(u, f, load_files_rewrite));
    TRY(node_load_await_client(u));
    return missing_wal_check(u, f); /* writes may have come meanwhile */
}

/* The members have been asked for the announced size already. */
static int members_check(struct node_load *u, struct load_files *f)
{
    /* Pages of zeros need no space, but they were counted only in the received file. */
    const bool was_converted = f->content == LOAD_TEXT || f->facts.rewrite;
    const uint64_t bytes = was_converted ? f->total : f->total - f->hole_bytes;

    if (bytes <= u->config.bytes)
        return 0;
    TRY(node_load_await_client(u));
    return member_survey_require_space(&u->proc, u->node, bytes, "loading", &f->why);
}

struct boot_snapshot {
    struct node_load *load;
    uint32_t pending;
};

static void snapshot_done(void *snapshot, int rc, const char *why)
{
    struct boot_snapshot *s = snapshot;

    if (rc != 0 && rc != ERR_EXISTS)
        env_warn(s->load->node->env, "snapshot", "after booting: %s",
                 why && why[0] ? why : err_text_of(rc));
    s->pending = 0;
    env_proc_wake(&s->load->proc);
}

/* It allows the log to be compacted. Its failure is none of the load. */
static int boot_snapshot_take(struct node_load *u)
{
    struct boot_snapshot s = {.load = u, .pending = 1};
    const int rc = node_snapshot(u->node, 1, snapshot_done, &s);

    if (rc)
        snapshot_done(&s, rc == ERR_BUSY ? ERR_EXISTS : rc, NULL);
    return node_load_await_replies(u, &s.pending);
}

static int load_admit(struct node_load *u, struct err_text *why)
{
    while (u->node->loads->at[u->place] != u) /* the replaced load still has the same files */
        env_proc_wait_always(&u->proc);
    if (u->node->phase != NODE_OPEN)
        return err_set(why, ERR_CANCELED, "the node is stopping");
    if (node_awaits_restore(u->node) && u->config.origin == 0)
        return err_set(why, ERR_NOT_READY, "%s", NODE_AWAITS_RESTORE_TEXT);
    return node_load_is_over(u) ? ERR_CANCELED : 0;
}

/* An error means that nothing was loaded, unless node_load_over has set another result before. */
static int load_perform(struct node_load *u, struct load_files *f)
{
    struct env_proc *p = &u->proc;

    TRY(load_admit(u, &f->why));
    if (u->place > 0 && u->config.origin == 0) /* a restore has the id */
        TRY(node_load_find(u));
    node_load_phase_set(u, LOAD_WORKING);
    TRY(env_proc_job(p, ENV_LANE_READ, load_files_create, f, NULL));
    if (u->config.bytes > 0)
        TRY(member_survey_require_space(p, u->node, u->config.bytes, "loading", &f->why));
    TRY(file_receive(u, f));
    TRY(file_check(u, f));
    TRY(node_load_hold(u));
    TRY(node_load_await_client(u));
    u->result.is_text = f->content == LOAD_SMALL_TEXT;
    if (u->result.is_text)
        return 0;
    TRY(file_convert(u, f));
    TRY(env_proc_job(p, ENV_LANE_READ, load_files_offer, f, NULL));
    TRY(members_check(u, f));
    TRY(node_load_send(u, f));
    node_load_phase_set(u, LOAD_INSTALLED);
    if (f->facts.wal)
        env_log(u->node->env, "load",
                "%sthe loaded file was in WAL mode. If it had a -wal file, the rows in that file "
                "are missing; use VACUUM INTO to copy a database that is open",
                node_load_label(u));
    if (u->config.boot)
        TRY(boot_snapshot_take(u));
    return node_load_complete(u);
}

static void load_run(void *load)
{
    struct node_load *u = load;
    struct load_files f;

    load_files_init(&f, u);
    const int rc = load_perform(u, &f);
    node_load_over(u, rc, rc ? WIRE_OUTCOME_NOT_EXECUTED : WIRE_OUTCOME_EXECUTED,
                   rc ? f.why.text : NULL);
    node_load_phase_set(u, LOAD_CLOSING);
    node_load_drop_incomplete(u);
    (void)!env_proc_job_always(&u->proc, ENV_LANE_READ, load_files_remove, &f, NULL);
    gunzip_free(f.gunzip);
    /* An installation of unknown outcome may still need the chunks. A database that the load has
     * created is dropped together with them. */
    if (u->has_proposed && u->result.rc && wire_changed_nothing(u->result.outcome) &&
        u->node->phase == NODE_OPEN && !u->config.creates)
        node_load_drop_chunks(u);
}

/* ---- the places ------------------------------------------------------------------------------ */

static void load_free(void *load)
{
    struct node_load *u = load;
    struct node *n = u->node;
    struct database *d = u->database;

    ASSERT(n->loads->at[u->place] == u);
    env_timer_disarm(&u->client.timer);
    if (d)
        database_gate_leave(d, USER_CLIENT);
    n->loads->at[u->place] = u->next;
    n->loads->count--;
    if (u->next)
        env_proc_wake(&u->next->proc);
    waiters_wake(&n->loads->place_waiters);
    node_load_notify(u);
    buf_fini(&u->bytes);
    mem_wipe(u->client.credentials, sizeof(u->client.credentials));
    mem_free(u);
    if (d)
        n->events->database_job_ended(d);
    else
        n->events->job_ended(n);
}

int node_load_start(struct node_load *u, struct node_load *former)
{
    struct node_loads *all = u->node->loads;

    ASSERT(all->at[u->place] == former);
    env_proc_init(&u->proc, u->node->env);
    TRY(env_proc_start(&u->proc, load_run, load_free, u));
    all->count++;
    if (former)
        former->next = u;
    else
        all->at[u->place] = u;
    return 0;
}

void node_load_stop(struct node *n)
{
    for (uint32_t i = 0; i < NODE_LOADS; i++) {
        struct node_load *u = n->loads->at[i];
        if (!u)
            continue;
        const bool may_take_effect = u->phase >= LOAD_INSTALLING;
        node_load_over(u, ERR_CANCELED,
                       may_take_effect ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED,
                       "the node is stopping");
    }
}

bool node_load_is_running(const struct node *n)
{
    return n->loads->count > 0;
}

static void loads_init(struct node *n, void *memory)
{
    n->loads = memory;
    list_init(&n->loads->long_job_waiters);
    list_init(&n->loads->place_waiters);
}

static void loads_fini(struct node *n)
{
    ASSERT(!node_load_is_running(n));
}

const struct node_part load_node_part = {
    .bytes = sizeof(struct node_loads), .init = loads_init, .fini = loads_fini};
