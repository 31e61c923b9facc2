/* node_upload.c — loads a database file that a client sends.
 *
 *   OPENING ─► WAITING ⇄ WRITING ─► CHECKING ─┬─ a database ─► (REWRITING) ────────┐
 *                                             └─ SQL text ─► (COPYING) ─► EXECUTING ┤
 *   freed ◄─ CLOSING ◄─ (SNAPSHOT) ◄─ INSTALLING ◄─ SENDING ◄───────────────────────┘
 *
 * After a failure or cancellation in any state, pending proposals are awaited and the chunks are
 * dropped before CLOSING.
 *
 * The file is decompressed and written to disk while it arrives, so memory does not depend on its
 * size, and is validated completely before anything is proposed. Then it is read back in chunks,
 * one log entry each. Up to LIMIT_LOAD_WINDOW of them are pending at a time, so other writes are
 * proposed between them. The disk space of a chunk is released after it was read: the received file
 * and its chunks together need the space of one of them. The first chunk is proposed alone, with
 * the client's credentials. If this node is not the leader, chunks are forwarded like all writes.
 * If the outcome of a chunk is unknown, the load fails, and nothing was installed. Only if the
 * outcome of the installation is unknown, the client does not know if the database was replaced.
 *
 * The next start removes the files of a crashed process. */
#include "node_int.h"
#include <rq/util/crc.h>
#include <rq/util/gzip.h>

enum upload_state {
    UPLOAD_OPENING,
    UPLOAD_WAITING, /* waits for the next bytes of the client */
    UPLOAD_WRITING,
    UPLOAD_CHECKING,
    UPLOAD_REWRITING,
    UPLOAD_COPYING, /* stores a backup of the database, on which SQL text is then executed */
    UPLOAD_EXECUTING,
    UPLOAD_SENDING,
    UPLOAD_INSTALLING,
    UPLOAD_SNAPSHOT,
    UPLOAD_CLOSING,
};
enum {
    INSTALL_BYTES_PER_MS = 10 * 1024,
    SPACE_CHECK_BYTES = 16 * 1024 * 1024,
    AHEAD_POLL_MS = 20,
    HOLE_BYTES = 4096,
    GUNZIP_BYTES = 256 * 1024
};

struct node_upload {
    struct node *node;
    struct node_upload_config config;
    uint8_t credentials[WIRE_USER_MAX + WIRE_PASSWORD_MAX];
    bool notified; /* done() was called or is not wanted */
    bool over;     /* the outcome below is final: nothing more is proposed */
    bool unknown;
    int outcome;
    char message[WIRE_TEXT_MAX + 1];
    enum upload_state state;
    char body_path[DB_PATH_MAX + 32], pages_path[DB_PATH_MAX + 32];
    const char *served_by;
    char served_text[WIRE_ADDR_MAX + 1];

    struct env_job job;
    bool job_out;
    struct env_file *file;
    struct buf bytes; /* received bytes that are being written, or the chunk that is being read */
    bool last;
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    struct db_import file_facts;
    bool is_text, pass_text; /* the file is SQL text; it is in `bytes`, for config.text() */
    atomic_bool canceled;
    uint64_t copy_ticket; /* of the backup that is being stored; 0: none */
    uint64_t copy_index;  /* the backup has all changes up to this index; 0: no backup */
    struct db_import_dump dump;
    bool punches;                    /* the file system can release parts of a file */
    uint64_t written, space_checked; /* size of u->file now, and at the last space_check */
    uint64_t spare_bytes;            /* free disk space beyond the need of that check */
    int rc;
    struct err_text why;

    uint64_t id, total, sent;
    uint32_t digest, in_flight;
    struct db_checksum checksum;
    bool proposed;          /* a chunk was proposed */
    struct env_turn turn;   /* calls done() outside of the caller's functions */
    struct env_timer timer; /* next check if a snapshot contains the last chunks */
    uint64_t waits_ns;      /* start of that wait; 0: no wait */
};

static void upload_progress(struct node_upload *u);

/* ---- end of a load --------------------------------------------------------------------------- */

static void upload_notify(struct node_upload *u)
{
    if (u->notified)
        return;
    u->notified = true;
    if (u->outcome == 0 && u->pass_text)
        u->config.text(u->config.ctx, buf_slice(&u->bytes));
    else
        u->config.done(u->config.ctx, u->outcome, u->unknown, u->message, u->served_by);
}

/* Sets the outcome; only the first one counts. done() is called when the next load may start, or at
 * once if it would otherwise wait for other nodes. */
static void upload_over(struct node_upload *u, int rc, bool unknown, const char *why)
{
    if (u->over)
        return;
    u->over = true;
    atomic_store(&u->canceled, true);
    u->outcome = rc;
    u->unknown = unknown;
    (void)snprintf(u->message, sizeof(u->message), "%s",
                   why && why[0] != '\0' ? why : err_text_of(rc));
    if (u->in_flight > 0)
        upload_notify(u);
}

static void upload_fail(struct node_upload *u, int rc, const char *why)
{
    upload_over(u, rc, false, why);
}

static int remove_path(struct env *e, const char *path)
{
    int rc = env_file_remove(e, path);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static void paths_fill(const struct node *n, char *body, char *pages, size_t cap)
{
    (void)snprintf(body, cap, "%s/rqlite-load-body", n->dir);
    (void)snprintf(pages, cap, "%s/rqlite-load-pages", n->dir);
}

void node_upload_remove_leftovers(struct node *n)
{
    char body[DB_PATH_MAX + 32], pages[DB_PATH_MAX + 32];

    paths_fill(n, body, pages, sizeof(body));
    (void)remove_path(n->env, body); /* if this fails, the file is removed before the next load */
    (void)remove_path(n->env, pages);
}

static void close_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    env_file_close(u->file);
    u->file = NULL;
    node_upload_remove_leftovers(u->node);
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
    struct node_request r = {.f = {.kind = WIRE_LOAD,
                                   .level = WIRE_LEVEL_WEAK,
                                   .further = true,
                                   .user = u->config.user,
                                   .password = u->config.password}};
    struct buf payload;

    r.f.timeout_ms = u->config.timeout_ms;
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

    env_turn_cancel(&u->turn);
    env_timer_disarm(&u->timer);
    if (u->proposed && u->outcome && !u->unknown && n->phase == NODE_OPEN)
        chunks_drop(u);
    n->upload = NULL;
    upload_notify(u);
    buf_fini(&u->bytes);
    gunzip_free(u->gunzip);
    explicit_bzero(u->credentials, sizeof(u->credentials));
    mem_free(u);
    n->events->job_ended(n);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void job_done(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    u->job_out = false;
    if (u->state == UPLOAD_CLOSING) {
        upload_free(u);
        return;
    }
    if (u->rc)
        upload_fail(u, u->rc, u->why.text);
    upload_progress(u);
}

static void job_submit(struct node_upload *u, enum env_lane lane, void (*run)(struct env_job *job))
{
    ASSERT(!u->job_out);
    u->job_out = true;
    u->rc = 0;
    u->why.text[0] = '\0';
    u->job.run = run;
    u->job.done = job_done;
    env_job_submit(u->node->env, lane, &u->job);
}

/* Checks if the disk has space for so many bytes more. */
static int space_check(struct node_upload *u, uint64_t bytes)
{
    uint64_t free_bytes = 0, need = bytes + LIMIT_DISK_RESERVE_BYTES;

    int rc = env_disk_free(u->node->env, u->node->dir, &free_bytes);
    if (rc)
        return err_set(&u->why, rc, "the free disk space is not known: %s", err_text_of(rc));
    u->space_checked = u->written;
    u->spare_bytes = free_bytes - need;
    if (free_bytes >= need)
        return 0;
    return err_set(&u->why, ERR_NOSPC, "loading needs %llu MB of free disk space, there are %llu",
                   (unsigned long long)(need >> 20), (unsigned long long)(free_bytes >> 20));
}

/* Returns the disk space that the chunks need in addition to the received file. */
static uint64_t chunks_bytes(const struct node_upload *u, uint64_t bytes)
{
    return u->punches ? 0 : bytes;
}

static int probe_holes(struct node_upload *u)
{
    int rc = env_file_truncate(u->file, HOLE_BYTES);

    if (rc == 0)
        u->punches = env_file_punch(u->file, 0, HOLE_BYTES) == 0;
    return rc ? rc : env_file_truncate(u->file, 0);
}

static void open_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    node_upload_remove_leftovers(u->node);
    u->rc =
        env_file_open(u->node->env, u->body_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &u->file);
    if (u->rc == 0)
        u->rc = probe_holes(u);
    if (u->rc == 0)
        u->rc = space_check(u, u->config.bytes + chunks_bytes(u, u->config.bytes));
    if (u->rc && u->why.text[0] == '\0')
        (void)err_set(&u->why, u->rc, "%s: %s", u->body_path, err_text_of(u->rc));
}

/* Appends bytes to u->file. They no longer count as free space. */
static void file_append(struct node_upload *u, struct slice bytes)
{
    bool announced = u->config.bytes && !u->gunzip && u->state == UPLOAD_WRITING;

    if (bytes.len == 0)
        return;
    if (bytes.len > LIMIT_LOAD_BYTES - u->written)
        u->rc = err_set(&u->why, ERR_INVALID, "the database is larger than the limit");
    else if (u->written - u->space_checked >= SPACE_CHECK_BYTES)
        u->rc = space_check(u, announced ? 0 : chunks_bytes(u, u->written));
    if (u->rc)
        return;
    u->rc = env_file_write(u->file, bytes.data, bytes.len, u->written);
    u->written += bytes.len;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "a file in %s cannot be written: %s", u->node->dir,
                      err_text_of(u->rc));
}

static void decompress(struct node_upload *u, struct slice bytes)
{
    struct buf plain;

    buf_init(&plain, GUNZIP_BYTES);
    do {
        buf_truncate(&plain, 0);
        u->rc = gunzip_step(u->gunzip, &bytes, GUNZIP_BYTES, &plain);
        if (u->rc == ERR_INVALID)
            (void)err_set(&u->why, u->rc, "the compressed file is damaged");
        if (u->rc == 0)
            file_append(u, buf_slice(&plain));
    } while (u->rc == 0 && (bytes.len > 0 || buf_len(&plain) > 0));
    buf_fini(&plain);
    if (u->rc == 0 && u->last && !gunzip_is_complete(u->gunzip))
        u->rc = err_set(&u->why, ERR_INVALID, "the compressed file is incomplete");
}

static void write_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    struct slice bytes = buf_slice(&u->bytes);

    if (u->written == 0 && !u->gunzip && gzip_is_start(bytes) && !(u->gunzip = gunzip_new()))
        u->rc = ERR_NOMEM;
    else if (u->gunzip)
        decompress(u, bytes);
    else
        file_append(u, bytes);
}

/* Reads len bytes of u->file into u->bytes. */
static void file_read(struct node_upload *u, uint64_t offset, size_t len)
{
    size_t got = 0;

    buf_reset(&u->bytes, len);
    uint8_t *to = buf_reserve(&u->bytes, len);
    u->rc = len == 0 ? 0 : to ? env_file_read(u->file, to, len, offset, &got) : ERR_NOMEM;
    if (u->rc == 0 && got != len)
        u->rc = ERR_IO;
    if (u->rc)
        (void)err_set(&u->why, u->rc, "the file that was received cannot be read: %s",
                      err_text_of(u->rc));
    else
        buf_commit(&u->bytes, len);
}

static void check_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    const struct slice magic = slice_str("SQLite format");

    file_read(u, 0, u->written < magic.len ? (size_t)u->written : magic.len);
    u->is_text = !slice_equal(buf_slice(&u->bytes), magic);
    u->pass_text = u->is_text && u->config.text && u->written <= u->node->config.load.text_bytes;
    if (u->rc == 0 && u->pass_text)
        file_read(u, 0, (size_t)u->written);
    env_file_close(u->file);
    u->file = NULL;
    if (u->rc == 0 && !u->is_text)
        u->rc = db_import_check(u->node->env, u->body_path, &u->file_facts, &u->why);
    u->total = u->file_facts.bytes;
}

static void copy_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    if (!u->file)
        u->rc = env_file_open(u->node->env, u->pages_path, ENV_FILE_CREATE, &u->file);
    if (u->rc == 0)
        file_append(u, buf_slice(&u->bytes));
}

static void execute_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    env_file_close(u->file);
    u->file = NULL;
    u->rc = space_check(u, 0);
    if (u->rc)
        return;
    uint64_t bytes = u->written + u->spare_bytes / (u->punches ? 1 : 2);
    u->dump.bytes_max = bytes < LIMIT_LOAD_BYTES ? bytes : LIMIT_LOAD_BYTES;
    u->rc = db_import_dump(u->node->env, &u->dump, &u->total, &u->why);
    /* If this fails, the file is removed at the end. */
    (void)remove_path(u->node->env, u->body_path);
}

static void rewrite_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);

    u->rc = space_check(u, u->total);
    if (u->rc == 0)
        u->rc = db_import_rewrite(u->node->env, u->body_path, u->pages_path, &u->total, &u->why);
    /* If this fails, the file is removed at the end. */
    if (u->rc == 0)
        (void)remove_path(u->node->env, u->body_path);
}

static void read_run(struct env_job *job)
{
    struct node_upload *u = LIST_ENTRY(job, struct node_upload, job);
    uint64_t left = u->total - u->sent;
    size_t max = u->node->config.load.chunk_bytes, len = left < max ? (size_t)left : max;
    const char *path = u->is_text || u->file_facts.rewrite ? u->pages_path : u->body_path;

    if (!u->file && (u->rc = env_file_open(u->node->env, path, 0, &u->file)) != 0)
        (void)err_set(&u->why, u->rc, "%s: %s", path, err_text_of(u->rc));
    if (u->rc == 0)
        file_read(u, u->sent, len);
    if (u->rc)
        return;
    uint8_t *to = u->bytes.data + u->bytes.start;
    if (u->punches && env_file_punch(u->file, u->sent, len) != 0)
        u->punches = false; /* continue without, if there is enough space */
    if (u->sent == 0)
        db_import_prepare(to, len);
    u->digest = crc32c(u->digest, to, len);
    db_checksum_add(&u->checksum, slice_of(to, len));
}

/* ---- proposing ------------------------------------------------------------------------------- */

/* Returns true if the proposed entry may have been committed in spite of the error. */
static bool outcome_unknown(int rc)
{
    return rc == ERR_LEADERSHIP_LOST || rc == ERR_TIMEOUT || rc == ERR_RESET ||
           rc == ERR_CANCELED || rc == ERR_NOMEM;
}

static void served_note(struct node_upload *u, const struct node_answer *a)
{
    if (!a->served_by)
        return;
    (void)snprintf(u->served_text, sizeof(u->served_text), "%s", a->served_by);
    u->served_by = u->served_text;
}

static void proposal_answered(void *ctx, const struct node_answer *a)
{
    struct node_upload *u = ctx;
    char message[WIRE_TEXT_MAX + 1] = "";
    struct slice error = a->rc ? slice_of(NULL, 0) : u->node->config.codec->error_of(a->body);

    u->in_flight--;
    served_note(u, a);
    if (error.len > 0)
        (void)snprintf(message, sizeof(message), "%.*s", (int)error.len, (const char *)error.data);
    if (a->rc && u->state == UPLOAD_INSTALLING && outcome_unknown(a->rc)) {
        upload_over(u, a->rc, true, a->text);
    } else if (a->rc) {
        upload_fail(u, a->rc, a->text);
    } else if (error.len > 0) {
        upload_fail(u, ERR_INVALID, message);
    }
    /* In a later turn: this function can run while other requests are being failed. */
    env_turn_schedule(&u->turn);
}

static void propose(struct node_upload *u, enum wire_cmd_kind kind, const struct wire_load *load)
{
    bool first = kind == WIRE_CMD_LOAD_CHUNK && load->at == 0;
    struct buf payload;
    struct node_request r = {
        .f = {.kind = WIRE_LOAD,
              .level = WIRE_LEVEL_WEAK,
              .timeout_ms = u->config.timeout_ms,
              .further = !first,
              .user = u->config.user,
              .password = u->config.password},
        .retries = u->config.retries,
        .waits_while_connected = u->config.waits_while_connected,
    };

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
    const struct wire_load load = {.id = u->id, .at = u->sent, .bytes = buf_slice(&u->bytes)};

    u->sent += load.bytes.len;
    propose(u, WIRE_CMD_LOAD_CHUNK, &load);
    u->proposed = true;
    buf_reset(&u->bytes, LIMIT_LOAD_CHUNK_BYTES);
}

/* Returns true if chunks are proposed faster than snapshots include them. They would need more and
 * more space in the log and next to the database. */
static bool is_ahead(struct node_upload *u)
{
    struct node *n = u->node;
    uint64_t now_ns = env_now_ns(n->env);
    bool ahead =
        n->request.apply.state.load_bytes_since_snapshot > n->config.limits.load_ahead_bytes;

    if (!ahead || u->waits_ns == 0)
        u->waits_ns = ahead ? now_ns : 0;
    if (!ahead || now_ns - u->waits_ns >= LIMIT_LOAD_AHEAD_MS * ENV_MS_NS)
        return false; /* … or something blocks the snapshots */
    if (!env_timer_armed(&u->timer))
        env_timer_arm(&u->timer, AHEAD_POLL_MS * ENV_MS_NS);
    return true;
}

static void upload_send(struct node_upload *u)
{
    uint32_t window = u->sent <= u->node->config.load.chunk_bytes ? 1 : LIMIT_LOAD_WINDOW;

    if (buf_len(&u->bytes) > 0 && u->in_flight < window && !is_ahead(u))
        chunk_send(u);
    if (u->over)
        return;
    if (buf_len(&u->bytes) == 0 && u->sent < u->total) {
        job_submit(u, ENV_LANE_READ, read_run);
    } else if (u->sent == u->total && u->in_flight == 0) {
        const struct wire_load load = {.id = u->id,
                                       .origin = u->config.origin,
                                       .at = u->total,
                                       .digest = u->digest,
                                       .sum = u->checksum.sum,
                                       .if_index = u->copy_index};
        u->state = UPLOAD_INSTALLING;
        propose(u, WIRE_CMD_LOAD_INSTALL, &load);
    }
}

/* ---- SQL text -------------------------------------------------------------------------------- */

static void execute_start(struct node_upload *u)
{
    const struct node *n = u->node;

    u->state = UPLOAD_EXECUTING;
    u->dump =
        (struct db_import_dump){.text_path = u->body_path,
                                .database_path = u->pages_path,
                                .temp_dir = n->dir,
                                .settings = u->config.text ? n->request.apply.state.settings : 0,
                                .seed = env_random_u64(n->env),
                                .memory_bytes = n->config.db.memory_bytes / 2,
                                .timeout_ns = n->config.write_timeout_ns,
                                .canceled = &u->canceled};
    job_submit(u, ENV_LANE_READ, execute_run);
}

static void copy_received(void *ctx, const struct node_answer *a)
{
    struct node_upload *u = ctx;

    if (!a->more)
        u->copy_ticket = 0;
    if (a->rc == 0 && !u->over) {
        buf_truncate(&u->bytes, 0);
        if (buf_append_slice(&u->bytes, a->body) == 0) {
            job_submit(u, ENV_LANE_READ, copy_run);
            return;
        }
    }
    upload_fail(u, a->rc ? a->rc : ERR_NOMEM, a->text);
    env_turn_schedule(&u->turn);
}

/* The state of this node may be old. Then the installation is refused, like after other writes. */
static void copy_start(struct node_upload *u)
{
    const struct wire_backup backup = {.format = WIRE_BACKUP_DELETE};
    struct node_request r = {.f = {.kind = WIRE_BACKUP,
                                   .level = WIRE_LEVEL_NONE,
                                   .timeout_ms = u->config.timeout_ms,
                                   .in_parts = true}};

    u->state = UPLOAD_COPYING;
    u->copy_index = u->node->applied_index ? u->node->applied_index : 1;
    buf_truncate(&u->bytes, 0);
    int rc = wire_backup_put(&u->bytes, &backup);
    r.f.payload = buf_slice(&u->bytes);
    if (rc == 0)
        rc = node_submit(u->node, &r, copy_received, u, &u->copy_ticket);
    if (rc)
        upload_fail(u, rc, NULL);
}

static void text_received(struct node_upload *u)
{
    if (u->pass_text) {
        upload_over(u, 0, false, NULL);
        return;
    }
    u->written = u->space_checked = 0;
    if (u->config.text)
        copy_start(u);
    else
        execute_start(u);
}

/* ---- states ---------------------------------------------------------------------------------- */

static void snapshot_done(void *ctx, int rc, const char *why)
{
    struct node_upload *u = ctx;

    u->in_flight--;
    if (rc != 0 && rc != ERR_EXISTS)
        env_log(u->node->env, "snapshot", "after booting: %s",
                why && why[0] ? why : err_text_of(rc));
    env_turn_schedule(&u->turn);
}

/* The file is installed. After a boot a snapshot follows, so that the log can be compacted. */
static void upload_installed(struct node_upload *u)
{
    if (u->state == UPLOAD_INSTALLING && u->file_facts.wal)
        env_log(
            u->node->env, "load",
            "the loaded file was in WAL mode: rows that were only in its -wal file are missing; "
            "use VACUUM INTO to copy a database that is open");
    if (u->state == UPLOAD_INSTALLING && u->config.boot) {
        u->state = UPLOAD_SNAPSHOT;
        u->in_flight++;
        int rc = node_snapshot(u->node, 1, snapshot_done, u);
        if (rc)
            snapshot_done(u, rc == ERR_BUSY ? ERR_EXISTS : rc, NULL);
        return;
    }
    upload_over(u, 0, false, NULL);
    upload_progress(u);
}

/* Waits for running jobs and pending proposals before the files are closed. */
static void upload_end(struct node_upload *u)
{
    if (u->copy_ticket)
        node_abandon(u->node, u->copy_ticket);
    u->copy_ticket = 0;
    if (u->job_out || u->in_flight > 0)
        return;
    u->state = UPLOAD_CLOSING;
    job_submit(u, ENV_LANE_READ, close_run);
}

static void upload_opened(struct node_upload *u)
{
    u->state = UPLOAD_WAITING;
    if (!u->notified)
        u->config.taken(u->config.ctx);
}

static void upload_checked(struct node_upload *u)
{
    if (u->state == UPLOAD_CHECKING && u->is_text) {
        text_received(u);
        return;
    }
    /* Such a file is probably copied without its -wal file, and would remove all data. */
    if (u->file_facts.wal && u->file_facts.unused && u->node->request.apply.state.page_count > 1) {
        (void)err_set(&u->why, ERR_INVALID, "the database has no tables");
        upload_fail(u, db_import_explain_wal(&u->why), u->why.text);
        return;
    }
    if (u->state == UPLOAD_CHECKING && u->file_facts.rewrite) {
        u->state = UPLOAD_REWRITING;
        job_submit(u, ENV_LANE_READ, rewrite_run);
        return;
    }
    u->state = UPLOAD_SENDING;
    buf_reset(&u->bytes, LIMIT_LOAD_CHUNK_BYTES);
    upload_send(u);
}

static void upload_written(struct node_upload *u)
{
    buf_reset(&u->bytes, LIMIT_LOAD_CHUNK_BYTES);
    if (!u->last) {
        upload_opened(u);
        return;
    }
    u->state = UPLOAD_CHECKING;
    job_submit(u, ENV_LANE_READ, check_run);
}

/* Continues after an event that the current state waited for. */
static void upload_step(struct node_upload *u)
{
    switch (u->state) {
    case UPLOAD_OPENING:
        upload_opened(u);
        return;
    case UPLOAD_WRITING:
        upload_written(u);
        return;
    case UPLOAD_CHECKING:
    case UPLOAD_REWRITING:
    case UPLOAD_EXECUTING:
        upload_checked(u);
        return;
    case UPLOAD_COPYING: /* a part was stored */
        if (u->copy_ticket)
            node_request_next_part(u->node, u->copy_ticket);
        else
            execute_start(u);
        return;
    case UPLOAD_SENDING:
        upload_send(u);
        return;
    case UPLOAD_INSTALLING:
    case UPLOAD_SNAPSHOT:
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
    if (u->state == UPLOAD_CLOSING)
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

/* ---- functions for the client's request ------------------------------------------------------ */

int node_upload_begin(struct node *n, const struct node_upload_config *config,
                      struct node_upload **out)
{
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    if (n->upload)
        return ERR_BUSY;
    if (config->bytes > LIMIT_LOAD_BYTES)
        return ERR_TOO_BIG;
    struct node_upload *u = mem_zalloc(sizeof(*u));
    if (!u)
        return ERR_NOMEM;
    ASSERT(config->user.len <= WIRE_USER_MAX && config->password.len <= WIRE_PASSWORD_MAX);
    u->node = n;
    u->config = *config;
    if (config->user.len)
        memcpy(u->credentials, config->user.data, config->user.len);
    if (config->password.len)
        memcpy(u->credentials + config->user.len, config->password.data, config->password.len);
    u->config.user = slice_of(u->credentials, config->user.len);
    u->config.password = slice_of(u->credentials + config->user.len, config->password.len);
    u->id = env_random_u64(n->env) | 1;
    buf_init(&u->bytes, LIMIT_HTTP_BODY_BYTES);
    env_turn_init(&u->turn, n->env, upload_turn, u);
    env_timer_init(&u->timer, n->env, upload_poll, u);
    paths_fill(n, u->body_path, u->pages_path, sizeof(u->body_path));
    n->upload = u;
    *out = u;
    if (node_awaits_restore(n) && config->origin == 0)
        upload_fail(u, ERR_NOT_READY, NODE_AWAITS_RESTORE_TEXT);
    job_submit(u, ENV_LANE_READ, open_run);
    return 0;
}

void node_upload_give(struct node_upload *u, struct slice bytes, bool last)
{
    if (u->over)
        return; /* done() will be called */
    ASSERT(u->state == UPLOAD_WAITING && !u->notified);
    u->last = last;
    if (buf_append_slice(&u->bytes, bytes)) {
        upload_fail(u, u->bytes.failed, NULL);
        env_turn_schedule(&u->turn);
        return;
    }
    u->state = UPLOAD_WRITING;
    job_submit(u, ENV_LANE_READ, write_run);
}

void node_upload_cancel(struct node_upload *u)
{
    u->notified = true;
    if (u->state == UPLOAD_INSTALLING || u->state == UPLOAD_SNAPSHOT)
        return;
    upload_over(u, ERR_CANCELED, false, NULL);
    env_turn_schedule(&u->turn);
}

void node_upload_stop(struct node *n)
{
    struct node_upload *u = n->upload;

    if (!u || u->state == UPLOAD_CLOSING)
        return;
    upload_over(u, ERR_CANCELED, u->state == UPLOAD_INSTALLING, "the node is stopping");
    upload_end(u);
}
