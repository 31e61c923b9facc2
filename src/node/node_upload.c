/* node_upload.c — loads a database file that a client sends.
 *
 *   OPENING ─► WAITING ⇄ WRITING ─► CHECKING ─┬─ a database ─► (REWRITING) ────────┐
 *                                             └─ SQL text ─► (COPYING) ─► EXECUTING ┤
 *   freed ◄─ CLOSING ◄─ (SNAPSHOT) ◄─ INSTALLING ◄─ SENDING ◄─ OFFERING ◄───────────┘
 *
 * After a failure or cancellation in any state, pending proposals are awaited and the chunks are
 * dropped before CLOSING.
 *
 * The file is decompressed and written to disk while it arrives, so memory does not depend on its
 * size, and is validated completely before anything is proposed. Then it is read back in chunks,
 * one log entry each. LIMIT_LOAD_WINDOW of them are proposed at a time, and other writes
 * between them. The file itself becomes part of the stored snapshot of this node (snapshot_load.c). The first chunk is proposed alone, with
 * the client's credentials. If this node is not the leader, chunks are forwarded like all writes.
 * If the leader is lost, the unconfirmed chunks are repeated. Only if the
 * outcome of the installation is unknown, the client does not know if the database was replaced.
 *
 * A resumable load that loses its client before INSTALLING is suspended. It keeps its state and
 * proposes nothing until a client continues it, so it cannot replace later writes by itself.
 *
 * A database other than `default` adds FINDING at the beginning and, if the load creates it, COMPLETING
 * after the installation (node_upload_database.c). The jobs are in node_upload_file.c. */
#include "node_upload_int.h"

enum { INSTALL_BYTES_PER_MS = 10 * 1024, PROGRESS_S = 10 };
enum { INTERRUPTION_MS = 15 * 60 * 1000 };
/* Of databases other than `default`. Each takes a thread, and the memory of a connection. */
enum { LONG_JOBS = 2 };

static void upload_progress(struct node_upload *u);
static void upload_start(struct node_upload *u);

/* ---- end of a load --------------------------------------------------------------------------- */

static void upload_notify(struct node_upload *u)
{
    ASSERT(u->over);
    if (u->notified)
        return;
    u->notified = true;
    if (u->result.rc == 0 && u->pass_text)
        u->config.text(u->config.ctx, buf_slice(&u->bytes));
    else
        u->config.done(u->config.ctx, u->result.rc, u->result.outcome, u->result.message,
                       u->result.served_by);
}

/* done() is called when the next load may start, or at once if it would otherwise wait for other
 * nodes. A failed creation first frees its name. */
void node_upload_over(struct node_upload *u, int rc, enum wire_outcome outcome, const char *why)
{
    if (u->over)
        return;
    u->over = true;
    atomic_store(&u->canceled, true);
    u->result.rc = rc;
    u->result.outcome = outcome;
    (void)snprintf(u->result.message, sizeof(u->result.message), "%s",
                   why && why[0] != '\0' ? why : err_text_of(rc));
    if (u->in_flight > 0 && !u->config.creates)
        upload_notify(u);
}

static void upload_fail(struct node_upload *u, int rc, const char *why)
{
    node_upload_over(u, rc, WIRE_OUTCOME_NOT_EXECUTED, why);
}

static void dropped(void *ctx, const struct node_answer *a)
{
    (void)ctx; /* if this failed, the chunks expire */
    (void)a;
}

/* Drops the chunks of a failed load, so that they do not stay until they expire. */
static void chunks_drop(const struct node_upload *u)
{
    const struct wire_load load = {.id = u->id};
    struct node_request r = node_upload_request(u, WIRE_LOAD);
    struct buf payload;

    r.f.further = true;
    r.retries = 0;
    r.waits_while_connected = false;
    buf_init(&payload, 1024);
    if (wire_cmd_load(&payload, WIRE_CMD_LOAD_DROP, &load) == 0) {
        r.f.payload = buf_slice(&payload);
        (void)!node_submit(u->node, &r, dropped, NULL, NULL);
    }
    buf_fini(&payload);
}

static void upload_free(struct node_upload *u)
{
    struct node *n = u->node;
    struct database *d = u->database ? u->database : n->default_db;

    ASSERT(n->uploads.at[u->place] == u);
    ASSERT(!u->file);
    ASSERT(!u->job_out);
    ASSERT(u->in_flight == 0);
    ASSERT(u->copy.ticket == 0);
    env_turn_cancel(&u->turn);
    env_timer_disarm(&u->timer);
    env_timer_disarm(&u->client.timer);
    if (u->proposed && u->result.rc && wire_changed_nothing(u->result.outcome) &&
        n->phase == NODE_OPEN && !u->config.creates)
        chunks_drop(u);
    d->users -= d->id != 0;
    n->uploads.at[u->place] = NULL;
    n->uploads.count--;
    if (u->next)
        upload_start(u->next);
    upload_notify(u);
    buf_fini(&u->bytes);
    gunzip_free(u->gunzip);
    mem_wipe(u->client.credentials, sizeof(u->client.credentials));
    mem_free(u);
    n->events->database_job_ended(d);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static bool has_long_job(const struct node_upload *u)
{
    return u && u->place > 0 && u->job_out &&
           (u->state == UPLOAD_CHECKING || u->state == UPLOAD_REWRITING ||
            u->state == UPLOAD_EXECUTING);
}

/* Begins after the place `last`, so that every load gets its turn. */
static void long_jobs_start(struct node *n, uint32_t last)
{
    uint32_t running = 0;

    for (uint32_t i = 0; i < NODE_UPLOADS; i++)
        running += has_long_job(n->uploads.at[i]) && !n->uploads.at[i]->job_waits;
    for (uint32_t i = 1; i <= NODE_UPLOADS && running < LONG_JOBS; i++) {
        struct node_upload *u = n->uploads.at[(last + i) % NODE_UPLOADS];
        if (!u || !u->job_waits)
            continue;
        u->job_waits = false;
        running++;
        env_job_submit(n->env, ENV_LANE_READ, &u->job);
    }
}

static void job_done(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    ASSERT(u->job_out);
    u->job_out = false;
    long_jobs_start(u->node, u->place);
    if (u->state == UPLOAD_CLOSING) {
        upload_free(u);
        return;
    }
    if (u->rc)
        upload_fail(u, u->rc, u->why.text);
    upload_progress(u);
}

static void job_submit(struct node_upload *u, void (*run)(struct env_job *job))
{
    ASSERT(!u->job_out);
    ASSERT(u->state != UPLOAD_WAITING); /* the client may then append to `bytes` */
    u->job_out = true;
    u->rc = 0;
    u->why.text[0] = '\0';
    u->job.run = run;
    u->job.done = job_done;
    u->job_waits = has_long_job(u);
    if (u->job_waits)
        long_jobs_start(u->node, u->place);
    else
        env_job_submit(u->node->env, ENV_LANE_READ, &u->job);
}

/* ---- disk space of the other members --------------------------------------------------------- */

static void member_answered(struct member_survey *s)
{
    struct node_upload *u = LIST_ENTRY(s, struct node_upload, members);

    u->in_flight--;
    env_timer_arm_at(&u->timer, s->again_ns);
}

/* Returns false while they are asked, or if the load has failed. A small file fits into the reserve. */
static bool members_have_space(struct node_upload *u, uint64_t bytes)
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
        upload_fail(u, ERR_NOSPC, u->why.text);
        return false;
    }
    *s = (struct member_survey){0};
    u->space.members_bytes = bytes;
    return true;
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void leader_lost(struct node_upload *u)
{
    enum { RECENT_S = 30 };
    const struct node *n = u->node;
    const struct log_writer *l = &n->replication.log;
    uint64_t now_ns = env_now_ns(n->env);
    bool slow = (l->slow_ns && now_ns - l->slow_ns < RECENT_S * ENV_S_NS) ||
                (l->busy && now_ns - l->started_ns > n->config.heartbeat_timeout_ms * ENV_MS_NS);
    struct err_text why;

    (void)err_set(
        &why, ERR_NOT_READY,
        "store not ready: the leader was lost during the load, and nothing was loaded; %s",
        l->full ? "the disk of this node is full"
        : slow ? "the disk of this node has needed longer than -raft-heartbeat-timeout for one sync"
               : "the logs of the nodes have the cause. Repeat the load");
    upload_fail(u, ERR_NOT_READY, why.text);
}

/* Returns how long an interruption of the load may last. */
static uint64_t interruption_ns(const struct node_upload *u)
{
    const bool shorter = !u->config.waits_while_connected && u->config.timeout_ms < INTERRUPTION_MS;

    return (shorter ? u->config.timeout_ms : INTERRUPTION_MS) * ENV_MS_NS;
}

bool node_upload_repeats(const struct node_upload *u, const struct node_answer *a)
{
    /* The next leader begins its own automatic restore. */
    if ((u->notified && !u->client.suspended) || u->config.origin ||
        env_now_ns(u->node->env) - u->confirmed.ns >= interruption_ns(u))
        return false;
    if (a->rc == 0)
        return u->flow != UPLOAD_ALONE;
    /* A second first chunk could revive a load after another one has overwritten its file. */
    if ((u->confirmed.bytes == 0 || u->state == UPLOAD_INSTALLING) &&
        !wire_changed_nothing(a->outcome))
        return false;
    return a->rc == ERR_NO_LEADER || a->rc == ERR_NOT_LEADER || a->rc == ERR_LEADERSHIP_LOST ||
           a->rc == ERR_RESET || a->rc == ERR_UNREACHABLE || a->rc == ERR_REFUSED ||
           a->rc == ERR_TIMEOUT || a->rc == ERR_CANCELED;
}

/* Chunks are accepted without gaps, so it does not matter which of the pending ones this was. */
static void proposal_confirmed(struct node_upload *u)
{
    const uint64_t next = u->confirmed.bytes + u->node->config.load.chunk_bytes;

    u->confirmed.bytes = next < u->total ? next : u->total;
    u->confirmed.ns = env_now_ns(u->node->env);
    ASSERT(u->confirmed.bytes <= u->sent);
    if (u->flow == UPLOAD_ALONE)
        u->flow = UPLOAD_PIPELINED;
}

static void proposal_answered(void *ctx, const struct node_answer *a)
{
    struct node_upload *u = ctx;
    char message[WIRE_TEXT_MAX + 1] = "";
    struct slice error = a->rc ? slice_of(NULL, 0) : u->node->config.codec->error_of(a->body);

    ASSERT(u->in_flight > 0);
    ASSERT(u->state == UPLOAD_SENDING || u->state == UPLOAD_INSTALLING);
    u->in_flight--;
    if (a->served_by) {
        (void)snprintf(u->result.served_text, sizeof(u->result.served_text), "%s", a->served_by);
        u->result.served_by = u->result.served_text;
    }
    if (error.len > 0)
        (void)snprintf(message, sizeof(message), "%.*s", (int)error.len, (const char *)error.data);
    if (a->rc == 0 && error.len == 0) {
        proposal_confirmed(u);
    } else if (node_upload_repeats(u, a)) {
        u->state = UPLOAD_SENDING;
        u->flow = UPLOAD_REWINDING;
        u->again_ns = env_now_ns(u->node->env) + UPLOAD_AGAIN_MS * ENV_MS_NS;
    } else if (a->rc && u->state == UPLOAD_INSTALLING && !wire_changed_nothing(a->outcome)) {
        node_upload_over(u, a->rc, a->outcome, a->text);
    } else if (a->rc == ERR_NO_LEADER || a->rc == ERR_LEADERSHIP_LOST) {
        leader_lost(u);
    } else if (a->rc) {
        upload_fail(u, a->rc, a->text);
    } else {
        upload_fail(u, ERR_INVALID, message);
    }
    /* In a later turn: this function can run while other requests are being failed. */
    env_turn_schedule(&u->turn);
}

static void propose(struct node_upload *u, enum wire_cmd_kind kind, const struct wire_load *load)
{
    bool first = kind == WIRE_CMD_LOAD_CHUNK && load->at == 0;
    struct buf payload;
    struct node_request r = node_upload_request(u, WIRE_LOAD);

    ASSERT(!u->over);
    ASSERT(u->in_flight < LIMIT_LOAD_WINDOW);
    ASSERT(u->checksum.bytes >= u->sent);
    r.f.further = !first;
    if (kind == WIRE_CMD_LOAD_INSTALL)
        r.f.timeout_ms += u->total / INSTALL_BYTES_PER_MS;
    buf_init(&payload, LIMIT_LOAD_CHUNK_BYTES + 1024);
    int rc = wire_cmd_load(&payload, kind, load);
    r.f.payload = buf_slice(&payload);
    u->in_flight++;
    if (rc == 0)
        rc = node_submit(u->node, &r, proposal_answered, u, NULL);
    buf_fini(&payload);
    if (rc == 0)
        return;
    u->in_flight--;
    upload_fail(u, rc, NULL);
}

static void chunk_send(struct node_upload *u)
{
    const struct slice rest = buf_slice(&u->bytes);
    const size_t max = u->node->config.load.chunk_bytes;
    const struct wire_load load = {
        .id = u->id, .at = u->sent, .bytes = slice_of(rest.data, rest.len < max ? rest.len : max)};

    ASSERT(u->state == UPLOAD_SENDING);
    ASSERT(load.bytes.len <= u->total - u->sent);
    u->sent += load.bytes.len;
    propose(u, WIRE_CMD_LOAD_CHUNK, &load);
    u->proposed = true;
    buf_consume(&u->bytes, load.bytes.len);
}

static bool is_ahead(struct node_upload *u)
{
    bool ahead = load_pace_awaits_snapshot(u->database);

    if (ahead && !env_timer_armed(&u->timer))
        env_timer_arm(&u->timer, UPLOAD_POLL_MS * ENV_MS_NS);
    return ahead;
}

/* Returns false while it is too early. */
static bool upload_rewind(struct node_upload *u)
{
    if (u->in_flight > 0)
        return false;
    if (env_now_ns(u->node->env) < u->again_ns) {
        env_timer_arm_at(&u->timer, u->again_ns);
        return false;
    }
    u->flow = UPLOAD_ALONE;
    u->sent = u->confirmed.bytes;
    buf_truncate(&u->bytes, 0);
    return true;
}

static void upload_send(struct node_upload *u)
{
    const uint32_t window = u->flow == UPLOAD_PIPELINED ? LIMIT_LOAD_WINDOW : 1;

    ASSERT(!u->job_out);
    ASSERT(u->sent <= u->total);
    if (u->flow == UPLOAD_REWINDING && !upload_rewind(u))
        return;
    /* Chunks that are proposed together share their messages, syncs and jobs. */
    if (buf_len(&u->bytes) > 0 && u->in_flight == 0 && !is_ahead(u))
        while (buf_len(&u->bytes) > 0 && u->in_flight < window && !u->over)
            chunk_send(u);
    if (u->over)
        return;
    if (buf_len(&u->bytes) == 0 && (u->sent < u->total || (u->in_flight == 0 && u->file))) {
        job_submit(u, node_upload_read_run);
    } else if (u->sent == u->total && u->in_flight == 0) {
        ASSERT(u->confirmed.bytes == u->total);
        u->flow = UPLOAD_ALONE;
        const struct wire_load load = {.id = u->id,
                                       .origin = u->config.origin,
                                       .at = u->total,
                                       .digest = u->digest,
                                       .sum = u->checksum.sum,
                                       .if_index = u->copy.index};
        u->state = UPLOAD_INSTALLING;
        propose(u, WIRE_CMD_LOAD_INSTALL, &load);
    }
}

/* ---- SQL text -------------------------------------------------------------------------------- */

static void execute_start(struct node_upload *u)
{
    const struct node *n = u->node;

    ASSERT(u->is_text);
    ASSERT(u->copy.ticket == 0);
    u->state = UPLOAD_EXECUTING;
    u->dump = (struct db_import_dump){
        .text_path = u->body_path,
        .database_path = u->pages_path,
        .temp_dir = u->database->dir,
        .settings = u->config.text ? u->database->request.apply.state.settings : 0,
        .memory_bytes = n->config.db.memory_bytes / 2,
        .timeout_ns = node_upload_statement_ns(u),
        .canceled = &u->canceled};
    job_submit(u, node_upload_execute_run);
}

static void copy_received(void *ctx, const struct node_answer *a)
{
    struct node_upload *u = ctx;

    ASSERT(u->state == UPLOAD_COPYING);
    if (!a->more)
        u->copy.ticket = 0;
    if (a->rc == 0 && !u->over) {
        buf_truncate(&u->bytes, 0);
        if (buf_append_slice(&u->bytes, a->body) == 0) {
            job_submit(u, node_upload_copy_run);
            return;
        }
    }
    upload_fail(u, a->rc ? a->rc : ERR_NOMEM, a->text);
    env_turn_schedule(&u->turn);
}

static void backup_request(struct node_upload *u, struct node_request r, node_reply_fn *received)
{
    const struct wire_backup backup = {.format = WIRE_BACKUP_DELETE};

    buf_truncate(&u->bytes, 0);
    int rc = wire_backup_put(&u->bytes, &backup);
    r.f.payload = buf_slice(&u->bytes);
    r.f.in_parts = true;
    r.waits_while_connected = false;
    if (rc == 0)
        rc = node_submit(u->node, &r, received, u, &u->copy.ticket);
    buf_truncate(&u->bytes, 0);
    if (rc)
        upload_fail(u, rc, NULL);
}

/* The state of this node may be old. Then the installation is refused, like after other writes. */
static void copy_start(struct node_upload *u)
{
    struct node_request r = node_upload_request(u, WIRE_BACKUP);

    ASSERT(u->state == UPLOAD_CHECKING);
    u->state = UPLOAD_COPYING;
    u->copy.index = u->database->applied_index ? u->database->applied_index : 1;
    r.f.level = WIRE_LEVEL_NONE;
    backup_request(u, r, copy_received);
}

/* ---- a fork: the backup of another database takes the place of the client ----------------------- */

static void source_received(void *ctx, const struct node_answer *a)
{
    struct node_upload *u = ctx;

    if (!a->more)
        u->copy.ticket = 0;
    if (a->rc == 0) {
        node_upload_give(u, a->body, !a->more);
        return;
    }
    upload_fail(u, a->rc, a->text);
    env_turn_schedule(&u->turn);
}

static void source_request(struct node_upload *u)
{
    struct node_request r = node_upload_request(u, WIRE_BACKUP);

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
    struct node_upload *u = ctx;

    ASSERT(u->state == UPLOAD_SNAPSHOT);
    ASSERT(u->in_flight == 1);
    u->in_flight--;
    if (rc != 0 && rc != ERR_EXISTS)
        env_warn(u->node->env, "snapshot", "after booting: %s",
                 why && why[0] ? why : err_text_of(rc));
    env_turn_schedule(&u->turn);
}

static const char *label_of(const struct node_upload *u)
{
    return u->database ? u->database->label : "";
}

/* The file is installed. After a boot a snapshot follows, so that the log can be compacted. */
static void upload_installed(struct node_upload *u)
{
    ASSERT(u->in_flight == 0);
    ASSERT(u->sent == u->total);
    if (u->state == UPLOAD_INSTALLING && u->file_facts.wal)
        env_log(
            u->node->env, "load",
            "%sthe loaded file was in WAL mode. If it had a -wal file, the rows in that file are "
            "missing; "
            "use VACUUM INTO to copy a database that is open",
            label_of(u));
    if (u->state == UPLOAD_INSTALLING && u->config.boot) {
        u->state = UPLOAD_SNAPSHOT;
        u->in_flight++;
        int rc = node_snapshot(u->node, 1, snapshot_done, u);
        if (rc)
            snapshot_done(u, rc == ERR_BUSY ? ERR_EXISTS : rc, NULL);
        return;
    }
    if (u->target.incomplete) {
        u->state = UPLOAD_COMPLETING;
        node_upload_complete(u);
        return;
    }
    node_upload_over(u, 0, WIRE_OUTCOME_COMMITTED, NULL);
    upload_progress(u);
}

/* Waits for running jobs and pending proposals before the files are closed. */
static void upload_end(struct node_upload *u)
{
    ASSERT(u->over);
    ASSERT(u->state != UPLOAD_CLOSING);
    if (u->copy.ticket)
        node_abandon(u->node, u->copy.ticket);
    u->copy.ticket = 0;
    if (u->job_waits)
        u->job_out = u->job_waits = false;
    if (u->target.incomplete)
        node_upload_drop_incomplete(u);
    if (u->job_out || u->in_flight > 0)
        return;
    u->state = UPLOAD_CLOSING;
    job_submit(u, node_upload_close_run);
}

static void upload_opened(struct node_upload *u)
{
    ASSERT(!u->last);
    ASSERT(buf_len(&u->bytes) == 0);
    u->state = UPLOAD_WAITING;
    if (u->config.from.len > 0)
        source_request(u);
    else if (!u->notified)
        u->config.taken(u->config.ctx);
}

/* Only a leader that has applied its log knows that the database of the cluster is empty. */
static bool may_have_data(const struct database *d)
{
    const struct node *n = d->node;

    return d->request.apply.state.page_count > 1 || n->view.role != RAFT_LEADER ||
           database_current_index(d) < n->view.term_start_index ||
           !database_access_allows(d, USE_WRITER);
}

static void upload_checked(struct node_upload *u)
{
    ASSERT(!u->file);
    ASSERT(!u->proposed); /* the file is checked before any of it enters the log */
    if (u->state == UPLOAD_CHECKING && u->is_text) {
        if (u->pass_text) {
            node_upload_over(u, 0, WIRE_OUTCOME_COMMITTED, NULL);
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
    if (u->file_facts.wal && u->file_facts.unused && !u->config.creates &&
        may_have_data(u->database)) {
        (void)err_set(&u->why, ERR_INVALID, "the database has no tables");
        upload_fail(u, db_import_explain_wal(&u->why), u->why.text);
        return;
    }
    if (u->state == UPLOAD_CHECKING && u->file_facts.rewrite) {
        u->state = UPLOAD_REWRITING;
        job_submit(u, node_upload_rewrite_run);
        return;
    }
    u->state = UPLOAD_OFFERING;
    job_submit(u, node_upload_offer_run);
}

static void upload_offered(struct node_upload *u)
{
    if (!members_have_space(u,
                            u->total - (u->is_text || u->file_facts.rewrite ? 0 : u->hole_bytes)))
        return;
    u->state = UPLOAD_SENDING;
    u->confirmed.ns = env_now_ns(u->node->env);
    buf_reset(&u->bytes, ENV_BULK_BYTES);
    upload_send(u);
}

static void progress_log(struct node_upload *u)
{
    struct env *e = u->node->env;

    if (env_now_ns(e) - u->logged_ns < PROGRESS_S * ENV_S_NS)
        return;
    u->logged_ns = env_now_ns(e);
    if (u->state == UPLOAD_WRITING)
        env_log(e, "load", "%sreceived %llu MB", label_of(u),
                (unsigned long long)(u->written >> 20));
    else if (u->state == UPLOAD_SENDING)
        env_log(e, "load", "%sreplicated %llu of %llu MB", label_of(u),
                (unsigned long long)(u->sent >> 20), (unsigned long long)(u->total >> 20));
}

/* Continues after an event that the current state waited for. */
static void upload_step(struct node_upload *u)
{
    /* The backup for a copy would time out. */
    u->client.step_due = u->client.suspended && u->last && u->state != UPLOAD_COPYING;
    if (u->client.step_due)
        return;
    progress_log(u);
    switch (u->state) {
    case UPLOAD_FINDING:
        if (u->in_flight > 0)
            return;
        u->state = UPLOAD_OPENING;
        job_submit(u, node_upload_open_run);
        return;
    case UPLOAD_OPENING:
        if (members_have_space(u, u->config.bytes))
            upload_opened(u);
        return;
    case UPLOAD_WRITING:
        buf_reset(&u->bytes, ENV_BULK_BYTES);
        if (!u->last) {
            upload_opened(u);
            return;
        }
        u->state = UPLOAD_CHECKING;
        job_submit(u, node_upload_check_run);
        return;
    case UPLOAD_CHECKING:
    case UPLOAD_REWRITING:
    case UPLOAD_EXECUTING:
        if (node_upload_hold(u))
            upload_checked(u);
        return;
    case UPLOAD_COPYING: /* a part was stored */
        if (u->copy.ticket)
            node_request_next_part(u->node, u->copy.ticket);
        else
            execute_start(u);
        return;
    case UPLOAD_OFFERING:
        upload_offered(u);
        return;
    case UPLOAD_SENDING:
        upload_send(u);
        return;
    case UPLOAD_INSTALLING:
    case UPLOAD_SNAPSHOT:
    case UPLOAD_COMPLETING:
        if (u->in_flight == 0)
            upload_installed(u);
        return;
    case UPLOAD_WAITING:
    case UPLOAD_CLOSING:
        return;
    }
    UNREACHABLE();
}

static void upload_progress(struct node_upload *u)
{
    const struct node_upload *first = u->node->uploads.at[u->place];

    ASSERT(first == u || first->next == u);
    if (u->state == UPLOAD_CLOSING || first != u)
        return;
    /* Otherwise done() of the job calls this function. */
    if (!u->over && !u->job_out)
        upload_step(u);
    if (u->over && u->state != UPLOAD_CLOSING)
        upload_end(u);
}

static void upload_turn(struct env_turn *t)
{
    upload_progress(t->ctx);
}

static void upload_poll(struct env_timer *t)
{
    upload_progress(t->ctx);
}

static void upload_start(struct node_upload *u)
{
    ASSERT(!u->node->uploads.at[u->place]);
    u->node->uploads.at[u->place] = u;
    u->node->uploads.count++;
    if (u->node->phase != NODE_OPEN)
        upload_fail(u, ERR_CANCELED, "the node is stopping");
    if (node_awaits_restore(u->node) && u->config.origin == 0)
        upload_fail(u, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
    if (u->place > 0 && !u->over && u->config.origin == 0) /* a restore has the id */
        node_upload_find(u);
    upload_progress(u);
}

/* ---- suspended loads ------------------------------------------------------------------------- */

static void upload_drop(struct node_upload *u)
{
    ASSERT(u->notified);
    upload_fail(u, ERR_CANCELED, NULL);
    env_turn_schedule(&u->turn);
}

static void client_timer_fired(struct env_timer *t)
{
    struct node_upload *u = t->ctx;

    ASSERT(u->client.suspended);
    if (u->notified)
        upload_drop(u);
    else if (!u->over)
        u->config.taken(u->config.ctx);
}

static bool is_resumable_by(const struct node_upload *u, const struct node_upload_config *ask)
{
    return u && u->config.resumable && ask->resumable && u->client.received > 0 && !u->over &&
           u->state < UPLOAD_INSTALLING && slice_equal(u->config.user, ask->user) &&
           memcmp(u->config.sha256, ask->sha256, sizeof(ask->sha256)) == 0;
}

static int upload_resume(struct node_upload *u, const struct node_upload_config *ask,
                         struct node_upload **out)
{
    if (!is_resumable_by(u, ask) || !u->notified || ask->offset != u->client.received)
        return ERR_NOT_FOUND;
    if ((ask->bytes || ask->empty) && u->config.bytes &&
        ask->bytes != u->config.bytes - u->client.received)
        return ERR_NOT_FOUND;
    ASSERT(u->client.suspended);
    env_log(u->node->env, "load", "%scontinued at byte %llu", label_of(u),
            (unsigned long long)u->client.received);
    u->notified = false;
    u->config.ctx = ask->ctx;
    u->confirmed.ns = env_now_ns(u->node->env);
    env_timer_disarm(&u->client.timer);
    if (u->state == UPLOAD_WAITING || u->last) /* otherwise taken() follows the running job */
        env_timer_arm(&u->client.timer, 0);
    *out = u;
    return 0;
}

/* Returns the place of the load of that database, or else a free one; NODE_UPLOADS: there is none. */
static uint32_t place_find(const struct node *n, const struct node_upload_config *ask)
{
    uint32_t place = NODE_UPLOADS;

    if (ask->database.len == 0 || slice_equal_str(ask->database, WIRE_DEFAULT_DATABASE))
        return 0;
    for (uint32_t i = NODE_UPLOADS - 1; i > 0; i--) {
        const struct node_upload *u = n->uploads.at[i];
        if (!u)
            place = i;
        else if (!ask->creates && !u->config.creates && !node_upload_lost_database(u) &&
                 slice_equal(u->config.database, ask->database))
            return i;
    }
    return place;
}

uint64_t node_upload_suspend(struct node *n, const struct node_upload_config *ask)
{
    const uint32_t place = place_find(n, ask);
    struct node_upload *u = place < NODE_UPLOADS ? n->uploads.at[place] : NULL;

    if (!is_resumable_by(u, ask))
        return 0;
    if (!u->notified) { /* this node has not noticed that the connection is broken */
        node_upload_cancel(u);
        u->config.done(u->config.ctx, ERR_BUSY, WIRE_OUTCOME_NOT_EXECUTED,
                       "another request has taken over this load", NULL);
    }
    return u->client.received;
}

/* ---- functions for the client's request ------------------------------------------------------ */

static void text_keep(struct slice *text, void *copy, size_t cap)
{
    ASSERT(text->len <= cap);
    if (text->len > 0)
        memcpy(copy, text->data, text->len);
    text->data = copy;
}

int node_upload_begin(struct node *n, const struct node_upload_config *config,
                      struct node_upload **out)
{
    const uint32_t place = place_find(n, config);
    struct node_upload *former = place < NODE_UPLOADS ? n->uploads.at[place] : NULL;

    ASSERT(!config->creates || (!config->resumable && !config->text));
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (config->creates && place == 0)
        return ERR_EXISTS;
    if (config->offset)
        return upload_resume(former, config, out);
    if (former && (!former->client.suspended || !former->notified || former->next))
        return ERR_BUSY;
    if (place == NODE_UPLOADS)
        return ERR_FULL;
    if (config->bytes > LIMIT_LOAD_BYTES)
        return ERR_TOO_BIG;
    struct node_upload *u = mem_zalloc(sizeof(*u));
    if (!u)
        return ERR_NOMEM;
    u->node = n;
    u->place = place;
    u->config = *config;
    text_keep(&u->config.user, u->client.credentials, WIRE_USER_MAX);
    text_keep(&u->config.password, u->client.credentials + WIRE_USER_MAX, WIRE_PASSWORD_MAX);
    text_keep(&u->config.database, u->target.name, sizeof(u->target.name));
    text_keep(&u->config.from, u->target.from, sizeof(u->target.from));
    u->id =
        env_random_u64(n->env) | UINT64_C(1) << 63 | 1; /* no generation, and no id of a VACUUM */
    u->logged_ns = env_now_ns(n->env);
    buf_init(&u->bytes, LIMIT_HTTP_BODY_BYTES);
    env_turn_init(&u->turn, n->env, upload_turn, u);
    env_timer_init(&u->timer, n->env, upload_poll, u);
    node_upload_paths(n, place, u->body_path, u->pages_path, sizeof(u->body_path));
    env_timer_init(&u->client.timer, n->env, client_timer_fired, u);
    *out = u;
    if (former) {
        former->next = u;
        upload_drop(former);
    } else {
        upload_start(u);
    }
    return 0;
}

void node_upload_give(struct node_upload *u, struct slice bytes, bool last)
{
    if (u->over)
        return; /* done() will be called */
    ASSERT(!u->notified);
    ASSERT(u->client.suspended || !u->last);
    u->client.suspended = false;
    if (u->last) { /* it was suspended with the complete file */
        if (bytes.len > 0 || !last)
            upload_fail(u, ERR_INVALID, "the body continues after the end of the file");
        if (u->over || u->client.step_due)
            env_turn_schedule(&u->turn);
        return;
    }
    ASSERT(u->state == UPLOAD_WAITING);
    u->client.received += bytes.len;
    u->last = last;
    if (buf_append_slice(&u->bytes, bytes)) {
        upload_fail(u, u->bytes.failed, NULL);
        env_turn_schedule(&u->turn);
        return;
    }
    u->state = UPLOAD_WRITING;
    u->space.bytes_max = node_upload_bytes_max(u);
    job_submit(u, node_upload_write_run);
}

void node_upload_cancel(struct node_upload *u)
{
    u->notified = true;
    if (u->state >= UPLOAD_INSTALLING)
        return;
    if (is_resumable_by(u, &u->config)) {
        u->client.suspended = true;
        env_timer_arm(&u->client.timer, interruption_ns(u));
    } else {
        upload_drop(u);
    }
}

void node_upload_stop(struct node *n)
{
    for (uint32_t i = 0; i < NODE_UPLOADS; i++) {
        struct node_upload *u = n->uploads.at[i];
        if (!u || u->state == UPLOAD_CLOSING)
            continue;
        const bool decides = u->state == UPLOAD_INSTALLING || u->state == UPLOAD_COMPLETING;
        node_upload_over(u, ERR_CANCELED,
                         decides ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED,
                         "the node is stopping");
        upload_end(u);
    }
}
