/* request_backup.c — creates backups for clients of this node and of other nodes. Each request has
 * its own database connection. The backup is sent in parts, like large results (request_read.c),
 * one part at a time.
 *
 *   start (READ: fixes the point in time)  ─► part (READ) ⇄ PAUSED: the client reads it ─► end
 *                                               └── the rest is not needed: end (READ) ────┘
 *
 * Loads and the automatic backup have their own shares, so clients that read slowly cannot delay them.
 * Clients get LIMIT_BACKUPS at the same time, and one vacuumed for each database. A client must read
 * each part within LIMIT_PARTS_STALL_MS, and all of them within LIMIT_BACKUP_TOTAL_MS plus
 * LIMIT_BACKUP_NS_PER_BYTE. Pages that change meanwhile are retained; at their limit the oldest
 * reader, which can be a backup, is canceled (db_retained.c). */
#include "read_module_int.h"
#include <rq/util/gzip.h>

enum { RAW_BYTES = 64 * 1024, TABLES_MAX = 100 * 1000 };

struct node_backup {      /* belongs to one request */
    struct db_backup *db; /* NULL: not started, or ended */
    struct gzip *gzip;    /* NULL: not compressed */
    struct buf raw;       /* input of the compression */
    struct slice *tables;
    uint32_t table_count;
    enum db_backup_format format;
    enum wire_backup_reader reader;
    uint64_t timeout_ns;
    char path[DB_PATH_MAX + 64]; /* path of a vacuumed copy */
};

static const char copy_prefix[] = "rqlite-backup-temp-";

/* ---- parameters ------------------------------------------------------------------------------ */

static enum db_backup_format format_of(enum wire_backup_format f)
{
    switch (f) {
    case WIRE_BACKUP_BINARY:
        return DB_BACKUP_WAL;
    case WIRE_BACKUP_DELETE:
        return DB_BACKUP_DELETE;
    case WIRE_BACKUP_SQL:
        return DB_BACKUP_SQL;
    case WIRE_BACKUP_VACUUM:
        return DB_BACKUP_VACUUM;
    }
    UNREACHABLE();
}

static void backup_free(struct request_pending *req)
{
    struct node_backup *b = req->backup;

    ASSERT(!b->db);
    database_gate_leave(req->database, USER_BACKUP);
    req->node->read->backups[b->reader]--;
    if (b->reader == WIRE_BACKUP_FOR_CLIENT) {
        req->database->read->client_backups.count--;
        req->database->read->client_backups.vacuumed -= b->format == DB_BACKUP_VACUUM;
    }
    gzip_free(b->gzip);
    buf_fini(&b->raw);
    mem_free(b->tables);
    mem_free(b);
    req->backup = NULL;
    req->release = NULL;
}

/* The names of the tables are borrowed from the payload. */
static int backup_new(struct request_pending *req, const struct wire_backup *want)
{
    struct database *d = req->database;
    struct node_backup *b = mem_zalloc(sizeof(*b));
    struct slice rest = want->tables;

    ASSERT(!req->backup && !req->reader);
    if (!b)
        return ERR_NOMEM;
    req->backup = b;
    b->format = format_of(want->format);
    database_gate_enter(d, USER_BACKUP);
    b->reader = want->reader;
    b->timeout_ns = request_quota_timeout_ns(req, d->node->config.write_timeout_ns);
    d->node->read->backups[b->reader]++;
    if (b->reader == WIRE_BACKUP_FOR_CLIENT) {
        d->read->client_backups.count++;
        d->read->client_backups.vacuumed += b->format == DB_BACKUP_VACUUM;
    }
    buf_init(&b->raw, LIMIT_RESULT_BYTES);
    (void)snprintf(b->path, sizeof(b->path), "%s/%s%llu.sqlite", d->dir, copy_prefix,
                   (unsigned long long)request_pending_ticket(req));
    b->gzip = want->compress ? gzip_new() : NULL;
    b->tables = want->table_count
                    ? mem_alloc(mem_array_bytes(want->table_count, sizeof(*b->tables)))
                    : NULL;
    if ((want->compress && !b->gzip) || (want->table_count && !b->tables)) {
        backup_free(req);
        return ERR_NOMEM;
    }
    while (b->table_count < want->table_count &&
           wire_backup_next(&rest, &b->tables[b->table_count]))
        b->table_count++;
    return 0;
}

/* ---- in the lanes ---------------------------------------------------------------------------- */

static void begin_run(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct node_backup *b = req->backup;
    const struct db_backup_config config = {
        .format = b->format,
        .tables = b->tables,
        .table_count = b->table_count,
        .path = b->path,
        .canceled = &req->canceled,
        .timeout_ns = b->timeout_ns,
        .is_for_fork = b->reader == WIRE_BACKUP_FOR_LOAD,
    };

    const struct mem_scope outer = mem_enter(req->database->memory, MEM_LIMITED);
    req->rc = db_backup_begin(req->database->db, &config, &b->db, &req->why);
    request_memory_leave(req, outer);
}

/* Appends about `bytes` of compressed output. Returns 0 at the end, DB_MORE, or an error. */
static int compress(struct request_pending *req, size_t bytes)
{
    struct node_backup *b = req->backup;
    int rc = DB_MORE;

    while (rc == DB_MORE && buf_len(&req->out) < bytes) {
        buf_reset(&b->raw, 2 * RAW_BYTES);
        rc = db_backup_step(b->db, &b->raw, RAW_BYTES, &req->why);
        if (rc != 0 && rc != DB_MORE)
            return rc;
        const int gzip_rc = gzip_add(b->gzip, buf_slice(&b->raw), rc == 0, &req->out);
        if (gzip_rc)
            return gzip_rc;
    }
    return rc;
}

static void part_run(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct node_backup *b = req->backup;
    size_t bytes = req->node->config.part_bytes;
    uint64_t began_ns = env_now_ns(req->node->env);

    ASSERT(b->db);
    if (!req->read.run_started_ns)
        req->read.run_started_ns = began_ns;
    const struct mem_scope outer = mem_enter(req->database->memory, MEM_LIMITED);
    req->rc = b->gzip ? compress(req, bytes) : db_backup_step(b->db, &req->out, bytes, &req->why);
    request_memory_leave(req, outer);
    if (req->rc != DB_MORE) {
        db_backup_end(b->db);
        b->db = NULL;
    }
    req->read.run_ns += env_now_ns(req->node->env) - began_ns;
}

static void end_run(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);

    db_backup_end(req->backup->db);
    req->backup->db = NULL;
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void backup_submit(struct request_pending *req, void (*run)(struct env_job *),
                          void (*done)(struct env_job *))
{
    ASSERT(req->backup && !req->in_lane);
    req->in_lane = true;
    req->job.run = run;
    req->job.done = done;
    database_job_submit(req->database, ENV_LANE_READ, &req->job);
}

static void end_done(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct database *d = req->database;

    req->in_lane = false;
    backup_free(req);
    request_pending_free(req);
    d->events->database_job_ended(d);
}

/* Ends a paused backup in a job, then frees the request. */
static void request_backup_end(struct request_pending *req)
{
    ASSERT(req->backup && !req->in_lane);
    list_remove(&req->link);
    req->client = CLIENT_GONE;
    backup_submit(req, end_run, end_done);
}

/* Returns why the backup cannot continue, or NULL. */
static const char *cancel_reason(const struct database *d)
{
    if (d->phase != NODE_OPEN)
        return "the node is stopping";
    if (!database_access_allows(d, USE_BACKUP))
        return "the database was replaced while a backup was made";
    return NULL;
}

static void last_reply_send(struct request_pending *req)
{
    struct database *d = req->database;
    struct node_answer a = {.rc = req->rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED};

    ASSERT(req->rc != DB_MORE && !req->in_lane);
    d->node->counters.backups += req->rc == 0;
    d->node->counters.backups_failed += req->rc != 0;
    if (req->rc)
        a.reason = req->why.text;
    else
        a.body = buf_slice(&req->out);
    a.phases.run_ns = req->read.run_ns;
    backup_free(req);
    if (req->client == CLIENT_GONE)
        request_pending_free(req);
    else
        request_pending_reply(req, &a);
    d->events->database_job_ended(d);
}

static void part_send(struct request_pending *req)
{
    struct database *d = req->database;
    struct node_answer a = {.more = true, .body = buf_slice(&req->out)};

    if (req->client == CLIENT_GONE) {
        request_backup_end(req);
        return;
    }
    if (cancel_reason(d)) {
        request_pending_fail(req, ERR_CANCELED, cancel_reason(d));
        return;
    }
    req->state = REQUEST_PAUSED;
    list_push_back(&d->node->read->paused, &req->link);
    if (!request_pending_part(req, &a))
        return;
    buf_reset(&req->out, 2 * d->node->config.part_bytes);
    if (req->client == CLIENT_WAITING)
        request_backup_next_part(req);
}

static void part_done(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);
    struct database *d = req->database;

    ASSERT(req->in_lane);
    cpu_share_job_ended(&req->read.cpu);
    req->in_lane = false;
    if (req->rc == ERR_IO || (req->rc == ERR_CORRUPT && !d->events->damaged(d, req->why.text)))
        env_halt(d->env, "the database cannot be read for a backup: the machine failed");
    if (req->rc == DB_MORE)
        part_send(req);
    else
        last_reply_send(req);
}

static void part_submit(struct request_pending *req)
{
    req->state = REQUEST_READ;
    request_pending_clear_timeout(req);
    /* One allocation instead of repeated growth. */
    (void)!buf_reserve(&req->out, req->node->config.part_bytes);
    backup_submit(req, part_run, part_done);
    cpu_share_job_started(&req->read.cpu, req->database, &req->job);
}

void request_backup_next_part(struct request_pending *req)
{
    ASSERT(req->state == REQUEST_PAUSED && req->backup && req->client == CLIENT_WAITING);
    list_remove(&req->link);
    part_submit(req);
}

static void begin_done(struct env_job *job)
{
    struct request_pending *req = LIST_ENTRY(job, struct request_pending, job);

    req->in_lane = false;
    if (req->rc == ERR_CORRUPT)
        (void)req->database->events->damaged(req->database, req->why.text);
    if (req->rc)
        last_reply_send(req);
    else if (req->client == CLIENT_GONE)
        request_backup_end(req);
    else if (cancel_reason(req->database))
        request_pending_fail(req, ERR_CANCELED, cancel_reason(req->database));
    else
        part_submit(req);
}

static bool has_share(const struct database *d, const struct wire_backup *want)
{
    const struct node *n = d->node;
    const uint32_t running = n->read->backups[want->reader];

    switch (want->reader) {
    case WIRE_BACKUP_FOR_CLIENT:
        return request_quota_has_share(n, d->read->client_backups.count, running,
                                       n->config.limits.backups) &&
               (want->format != WIRE_BACKUP_VACUUM || d->read->client_backups.vacuumed == 0);
    case WIRE_BACKUP_FOR_LOAD:
        return running < NODE_LOADS;
    case WIRE_BACKUP_FOR_STORE:
        return running == 0;
    }
    UNREACHABLE();
}

void request_backup_start(struct request_pending *req)
{
    struct database *d = req->database;
    struct wire_backup want;

    list_remove(&req->link);
    int rc = wire_backup_get(req->args.f.payload, &want);
    if (rc || !req->args.f.in_parts) {
        request_pending_fail(req, rc ? rc : ERR_PROTOCOL, NULL);
        return;
    }
    if (!has_share(d, &want)) {
        static const char text[] = "too many backups are being made, try again";
        if (want.reader == WIRE_BACKUP_FOR_LOAD)
            request_retry_until_timeout(req, ERR_FULL, text);
        else
            request_pending_fail(req, ERR_FULL, text);
        return;
    }
    if (!database_access_allows(d, USE_BACKUP)) {
        request_pending_fail(req, ERR_FULL, "the database is being replaced, try again");
        return;
    }
    if (want.is_exact && !d->events->prepare_fork(d)) {
        request_retry_until_timeout(req, ERR_FULL,
                                    "an exact fork waits for a write or a transaction that has not "
                                    "ended: GET /db/writers shows it");
        return;
    }
    rc = backup_new(req, &want);
    if (rc) {
        request_pending_fail(req, rc, NULL);
        return;
    }
    req->state = REQUEST_READ;
    request_pending_clear_timeout(req);
    req->release = request_backup_end;
    backup_submit(req, begin_run, begin_done);
}

/* ---- files of a crashed process -------------------------------------------------------------- */

struct leftovers {
    struct buf names; /* separated by NUL */
};

static void leftover_note(void *ctx, const char *name)
{
    struct leftovers *l = ctx;

    if (strncmp(name, copy_prefix, sizeof(copy_prefix) - 1) == 0)
        (void)buf_append(&l->names, name, strlen(name) + 1);
}

void request_backup_remove_leftovers(struct database *d)
{
    struct leftovers l;
    char path[DB_PATH_MAX + 300];

    buf_init(&l.names, 1024 * 1024);
    if (env_dir_list(d->env, d->dir, leftover_note, &l))
        env_warn(d->env, "store", "cannot search %s for leftover files", d->dir);
    for (struct slice rest = buf_slice(&l.names); rest.len > 0;) {
        const char *name = (const char *)rest.data;
        size_t bytes = strlen(name) + 1;
        (void)snprintf(path, sizeof(path), "%s/%s", d->dir, name);
        if (env_file_remove(d->env, path))
            env_warn(d->env, "store", "cannot remove %s", path);
        rest = slice_of(rest.data + bytes, rest.len - bytes);
    }
    buf_fini(&l.names);
}
