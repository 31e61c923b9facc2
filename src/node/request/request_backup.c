/* request_backup.c — creates backups for clients of this node and of other nodes. Each request has
 * its own database connection. The backup is sent in parts, like large results (request_read.c),
 * one part at a time.
 *
 *   start (APPLY: fixes the point in time) ─► part (READ) ⇄ PAUSED: the client reads it ─► end
 *                                               └── the rest is not needed: end (READ) ────┘
 *
 * The read transaction is open until the end, so SQLite's WAL grows. Therefore a node creates at
 * most LIMIT_BACKUPS at the same time, one of them vacuumed. The client must read each part within
 * LIMIT_PARTS_STALL_MS, and all of them within LIMIT_BACKUP_TOTAL_MS. A backup that is slower than
 * the database changes is canceled (wal_limit.c). */
#include "node_int.h"
#include <rq/util/gzip.h>

enum { RAW_BYTES = 64 * 1024, TABLES_MAX = 100 * 1000 };

struct node_backup {      /* belongs to one request */
    struct db_backup *db; /* NULL: not started, or ended */
    struct gzip *gzip;    /* NULL: not compressed */
    struct buf raw;       /* input of the compression */
    struct slice *tables;
    uint32_t table_count;
    enum db_backup_format format;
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

static void backup_free(struct request_pending *w)
{
    struct node_backup *b = w->backup;

    ASSERT(!b->db);
    w->node->request.backup_count--;
    w->node->request.vacuum_count -= b->format == DB_BACKUP_VACUUM;
    gzip_free(b->gzip);
    buf_fini(&b->raw);
    mem_free(b->tables);
    mem_free(b);
    w->backup = NULL;
    w->release = NULL;
    w->read.hold = HOLD_NONE;
}

/* The names of the tables are borrowed from the payload. */
static int backup_new(struct request_pending *w, const struct wire_backup *want)
{
    struct node *n = w->node;
    struct node_backup *b = mem_zalloc(sizeof(*b));
    struct slice rest = want->tables;

    ASSERT(!w->backup && !w->reader);
    if (!b)
        return ERR_NOMEM;
    w->backup = b;
    b->format = format_of(want->format);
    if (b->format != DB_BACKUP_VACUUM) /* its first part creates the whole copy */
        wal_limit_hold(w);
    n->request.backup_count++;
    n->request.vacuum_count += b->format == DB_BACKUP_VACUUM;
    buf_init(&b->raw, LIMIT_RESULT_BYTES);
    (void)snprintf(b->path, sizeof(b->path), "%s/%s%llu.sqlite", n->dir, copy_prefix,
                   (unsigned long long)request_pending_ticket(w));
    b->gzip = want->compress ? gzip_new() : NULL;
    b->tables = want->table_count ? mem_alloc(want->table_count * sizeof(*b->tables)) : NULL;
    if ((want->compress && !b->gzip) || (want->table_count && !b->tables)) {
        backup_free(w);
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
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node_backup *b = w->backup;
    const struct db_backup_config config = {
        .format = b->format,
        .tables = b->tables,
        .table_count = b->table_count,
        .path = b->path,
        .canceled = &w->canceled,
    };

    w->rc = db_backup_begin(w->node->db, &config, &b->db, &w->why);
}

static int compress(struct request_pending *w, size_t bytes)
{
    struct node_backup *b = w->backup;
    int rc = DB_MORE;

    while (rc == DB_MORE && buf_len(&w->out) < bytes) {
        buf_reset(&b->raw, 2 * RAW_BYTES);
        rc = db_backup_step(b->db, &b->raw, RAW_BYTES, &w->why);
        int failed =
            rc == 0 || rc == DB_MORE ? gzip_add(b->gzip, buf_slice(&b->raw), rc == 0, &w->out) : rc;
        rc = failed ? failed : rc;
    }
    return rc;
}

static void part_run(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node_backup *b = w->backup;
    size_t bytes = w->node->config.part_bytes;
    uint64_t began_ns = env_now_ns(w->node->env);

    ASSERT(b->db);
    if (!w->read.run_started_ns)
        w->read.run_started_ns = began_ns;
    w->rc = b->gzip ? compress(w, bytes) : db_backup_step(b->db, &w->out, bytes, &w->why);
    if (w->rc != DB_MORE) {
        db_backup_end(b->db);
        b->db = NULL;
    }
    w->read.run_ns += env_now_ns(w->node->env) - began_ns;
}

static void end_run(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);

    db_backup_end(w->backup->db);
    w->backup->db = NULL;
}

/* ---- on the loop ----------------------------------------------------------------------------- */

static void backup_submit(struct request_pending *w, enum env_lane lane,
                          void (*run)(struct env_job *), void (*done)(struct env_job *))
{
    ASSERT(w->backup && !w->in_lane);
    w->in_lane = true;
    w->job.run = run;
    w->job.done = done;
    env_job_submit(w->node->env, lane, &w->job);
}

static void ended(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node *n = w->node;

    w->in_lane = false;
    backup_free(w);
    request_pending_free(w);
    n->events->job_ended(n);
}

/* Ends a paused backup in a job, then frees the request. */
static void request_backup_end(struct request_pending *w)
{
    ASSERT(w->backup && !w->in_lane);
    list_remove(&w->link);
    w->client = CLIENT_GONE;
    backup_submit(w, ENV_LANE_READ, end_run, ended);
}

/* Returns why the backup cannot continue, or NULL. */
static const char *cancel_reason(const struct node *n)
{
    if (n->phase != NODE_OPEN)
        return "the node is stopping";
    return !database_access_allows(n, USE_BACKUP)
               ? "the database was replaced while a backup was made"
               : NULL;
}

static void over(struct request_pending *w)
{
    struct node *n = w->node;
    struct node_answer a = {.rc = w->rc, .outcome = WIRE_OUTCOME_NOT_EXECUTED};

    ASSERT(w->rc != DB_MORE && !w->in_lane);
    n->counters.backups += w->rc == 0;
    n->counters.backups_failed += w->rc != 0;
    if (w->rc)
        a.reason = w->why.text;
    else
        a.body = buf_slice(&w->out);
    a.phases.run_ns = w->read.run_ns;
    backup_free(w);
    if (w->client == CLIENT_GONE)
        request_pending_free(w);
    else
        request_pending_reply(w, &a);
    n->events->job_ended(n);
}

static void paused(struct request_pending *w)
{
    struct node *n = w->node;
    struct node_answer a = {.more = true, .body = buf_slice(&w->out)};

    if (w->client == CLIENT_GONE) {
        request_backup_end(w);
        return;
    }
    if (cancel_reason(n)) {
        request_pending_fail(w, ERR_CANCELED, cancel_reason(n));
        return;
    }
    w->state = REQUEST_PAUSED;
    list_push_back(&n->request.paused, &w->link);
    if (!request_pending_part(w, &a))
        return;
    buf_reset(&w->out, 2 * n->config.part_bytes);
    if (w->client == CLIENT_WAITING)
        request_backup_next_part(w);
}

static void part_done(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);
    struct node *n = w->node;

    ASSERT(w->in_lane);
    w->in_lane = false;
    if (w->rc == ERR_IO || (w->rc == ERR_CORRUPT && !n->events->damaged(n, w->why.text)))
        env_halt(n->env, "the database cannot be read for a backup: the machine failed");
    if (w->rc == DB_MORE)
        paused(w);
    else
        over(w);
}

static void part_submit(struct request_pending *w)
{
    w->state = REQUEST_READ;
    request_pending_clear_timeout(w);
    /* One allocation instead of repeated growth. */
    (void)!buf_reserve(&w->out, w->node->config.part_bytes);
    backup_submit(w, ENV_LANE_READ, part_run, part_done);
}

void request_backup_next_part(struct request_pending *w)
{
    ASSERT(w->state == REQUEST_PAUSED && w->backup && w->client == CLIENT_WAITING);
    list_remove(&w->link);
    part_submit(w);
}

static void begun(struct env_job *job)
{
    struct request_pending *w = LIST_ENTRY(job, struct request_pending, job);

    w->in_lane = false;
    if (w->rc)
        over(w);
    else if (w->client == CLIENT_GONE)
        request_backup_end(w);
    else if (cancel_reason(w->node))
        request_pending_fail(w, ERR_CANCELED, cancel_reason(w->node));
    else
        part_submit(w);
}

void request_backup_start(struct request_pending *w)
{
    struct node *n = w->node;
    struct wire_backup want;

    list_remove(&w->link);
    int rc = wire_backup_get(w->args.f.payload, &want);
    if (rc || !w->args.f.in_parts) {
        request_pending_fail(w, rc ? rc : ERR_PROTOCOL, NULL);
        return;
    }
    if (n->request.backup_count >= n->config.limits.backups ||
        (want.format == WIRE_BACKUP_VACUUM && n->request.vacuum_count > 0)) {
        request_pending_fail(w, ERR_FULL, "too many backups are being made, try again");
        return;
    }
    if (!database_access_allows(n, USE_BACKUP)) {
        request_pending_fail(w, ERR_FULL, "the database is being replaced, try again");
        return;
    }
    rc = backup_new(w, &want);
    if (rc) {
        request_pending_fail(w, rc, NULL);
        return;
    }
    w->state = REQUEST_READ;
    request_pending_clear_timeout(w);
    w->release = request_backup_end;
    backup_submit(w, ENV_LANE_APPLY, begin_run, begun);
}

/* ---- files of a crashed process -------------------------------------------------------------- */

struct leftovers {
    struct node *node;
    struct buf names; /* separated by NUL */
};

static void leftover_note(void *ctx, const char *name)
{
    struct leftovers *l = ctx;

    if (strncmp(name, copy_prefix, sizeof(copy_prefix) - 1) == 0)
        (void)buf_append(&l->names, name, strlen(name) + 1);
}

void request_backup_remove_leftovers(struct node *n)
{
    struct leftovers l = {.node = n};
    char path[DB_PATH_MAX + 300];

    buf_init(&l.names, 1024 * 1024);
    if (env_dir_list(n->env, n->dir, leftover_note, &l))
        env_warn(n->env, "store", "cannot search %s for leftover files", n->dir);
    for (struct slice rest = buf_slice(&l.names); rest.len > 0;) {
        const char *name = (const char *)rest.data;
        size_t bytes = strlen(name) + 1;
        (void)snprintf(path, sizeof(path), "%s/%s", n->dir, name);
        if (env_file_remove(n->env, path))
            env_warn(n->env, "store", "cannot remove %s", path);
        rest = slice_of(rest.data + bytes, rest.len - bytes);
    }
    buf_fini(&l.names);
}
