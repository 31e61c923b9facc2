/* past_restore.c — restores one database of a running cluster:
 *
 *   rebuild it as a file ─► read a part ⇄ pass it to node_load ─► remove the file ─► reply */
#include <rq/backup/past_restore.h>

#include <rq/archive/lineage.h>
#include <rq/catalog.h>
#include <rq/env_task.h>
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { STEP_BYTES = 1024 * 1024, DOWNLOAD_LIMIT_S = 60, WAIT_MS = 5, TEXTS_MAX = 64 * 1024 };

static const char no_archive_text[] =
    "this node has no log archive: set \"archive\": true in the file of -auto-backup";

struct past_restore {
    struct env *env;
    struct node *node;
    const char *dir, *backup_path;
    char path[DB_PATH_MAX], download_path[DB_PATH_MAX];

    struct env_task task; /* its job owns the fields from here to `given` while it runs */
    struct archive_restore_config rebuild;
    struct archive_lineage lineage;
    uint64_t last_change, begun_ms; /* of any database, when the request began; that time */
    struct archive_dropped dropped; /* if `rebuild` has no target */
    struct wire_database record;
    struct env_file *file;
    struct buf part;
    uint64_t bytes, given;

    bool busy;
    uint64_t waits;       /* for a place among the loads of the node */
    atomic_bool over;     /* the result is final, and nothing more begins */
    struct api_past past; /* load.done NULL: the request was canceled or answered */
    struct buf texts;     /* of `past` */
    struct node_load *load;
    int rc;
    enum wire_outcome outcome;
    struct err_text why;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static void database_outdated(void *env, const struct wire_database *d)
{
    env_warn(env, "store",
             "the database %s is restored from an older copy, of index %llu: the leader could not "
             "upload its later changes",
             d->name, (unsigned long long)d->image_index);
}

static int dropped_rebuild(struct archive_restore_config *c, struct archive_dropped *d,
                           struct err_text *why)
{
    const int rc = archive_dropped_find(&c->access, d, why);

    if (rc != 0)
        return rc;
    env_log(c->access.env, "store", "restoring the dropped database %.*s as of index %llu",
            (int)d->name.len, (const char *)d->name.data, (unsigned long long)d->named_index);
    c->target.kind = ARCHIVE_TARGET_INDEX;
    c->target.index = d->index;
    c->database = slice_str("");
    c->database_id = d->id;
    if (!d->has_log) { /* then only its last upload is promised */
        c->outdated = database_outdated;
        c->ctx = c->access.env;
    }
    return archive_restore(c, why);
}

/* The end marker of an idle cluster can be minutes old. But this node knows that nothing has changed since,
 * because its request has waited for a linearizable read. */
static void idle_time_resolve(const struct past_restore *p, const struct archive_listing *listing,
                              struct archive_target *target)
{
    struct archive_range g;

    if (target->kind != ARCHIVE_TARGET_TIME || target->ms > p->begun_ms)
        return;
    for (size_t at = 0; archive_listing_range(listing, &at, &g);) {
        if (g.cluster_id != target->cluster_id || g.is_standalone || g.last < p->last_change ||
            target->ms <= g.last_ms || target->ms < g.first_ms)
            continue;
        target->kind = ARCHIVE_TARGET_INDEX;
        target->index = g.last;
        return;
    }
}

static int branch_find(struct past_restore *p, struct archive_restore_config *c,
                       struct err_text *why)
{
    struct archive_listing listing = {.count = 0};
    const int rc = archive_listing_read(&listing, c->access.store, c->access.cancel, why);

    c->target.cluster_id = p->dropped.cluster_id = archive_lineage_branch(&listing, &p->lineage);
    idle_time_resolve(p, &listing, &c->target);
    mem_free(listing.at);
    return rc;
}

static int rebuild_run(void *ctx)
{
    struct past_restore *p = ctx;
    struct archive_restore_config c = p->rebuild;
    struct objstore_config settings;
    struct err_text reason = {""};

    int rc = objstore_open(p->env, p->backup_path, OBJSTORE_READ_BACKUP, &settings, &c.access.store,
                           &reason);
    if (rc == 0)
        rc = branch_find(p, &c, &reason);
    if (rc == 0) {
        c.access.identities = settings.identities;
        c.access.allow_plaintext = settings.archive_allow_plaintext;
        p->dropped.has_log = settings.archive;
        if (c.target.kind == ARCHIVE_TARGET_NONE)
            rc = dropped_rebuild(&c, &p->dropped, &reason);
        else if (settings.archive)
            rc = archive_restore(&c, &reason);
        else
            rc = err_set(&reason, ERR_INVALID, "%s", no_archive_text);
    }
    objstore_free(c.access.store);
    if (rc == 0)
        rc = env_file_open(p->env, p->path, ENV_FILE_READONLY, &p->file);
    if (rc == 0)
        rc = env_file_size(p->file, &p->bytes);
    p->given = 0;
    if (rc != 0)
        return err_set(&p->task.why, rc, "cannot restore from the archive: %.400s",
                       text_or(reason.text, err_text_of(rc)));
    return 0;
}

static int read_run(void *ctx)
{
    struct past_restore *p = ctx;
    size_t got = 0;

    buf_reset(&p->part, STEP_BYTES);
    uint8_t *to = buf_reserve(&p->part, STEP_BYTES);
    const int rc = to ? env_file_read(p->file, to, STEP_BYTES, p->given, &got) : ERR_NOMEM;
    if (rc != 0)
        return rc;
    if (got == 0)
        return ERR_IO;
    buf_commit(&p->part, got);
    p->given += got;
    return 0;
}

static int clean_run(void *ctx)
{
    struct past_restore *p = ctx;

    env_file_close(p->file);
    p->file = NULL;
    buf_reset(&p->part, 0);
    archive_dropped_fini(&p->dropped);
    (void)!env_file_remove(p->env, p->path); /* it may not exist */
    return 0;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void reply(void *ctx)
{
    struct past_restore *p = ctx;
    const struct node_load_args load = p->past.load;

    ASSERT(atomic_load(&p->over));
    ASSERT(p->file == NULL);
    p->busy = false;
    p->past.load.done = NULL;
    buf_reset(&p->texts, 0);
    if (load.done)
        load.done(load.ctx, p->rc, p->outcome, p->why.text, NULL);
}

/* Only the first result counts. A running job calls it again when it has ended. */
static void end(struct past_restore *p, int rc, enum wire_outcome outcome, const char *why)
{
    if (!atomic_exchange(&p->over, true)) {
        p->rc = err_set(&p->why, rc, "%s", text_or(why, err_text_of(rc)));
        p->outcome = outcome;
    }
    if (p->load)
        node_load_cancel(p->load);
    p->load = NULL;
    env_timer_disarm(&p->task.timer);
    if (!env_task_is_running(&p->task))
        env_task_run(&p->task, ENV_LANE_READ, clean_run, reply);
}

static void part_read(void *ctx)
{
    struct past_restore *p = ctx;

    if (p->load && p->task.rc == 0)
        node_load_give(p->load, buf_slice(&p->part), p->given >= p->bytes);
    else
        end(p, p->task.rc, WIRE_OUTCOME_NOT_EXECUTED, NULL);
}

static void load_taken(void *ctx)
{
    struct past_restore *p = ctx;

    env_task_run(&p->task, ENV_LANE_READ, read_run, part_read);
}

static void load_done(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                      const char *served_by)
{
    struct past_restore *p = ctx;

    (void)served_by;
    p->load = NULL;
    end(p, rc, outcome, why);
}

static void rebuilt(void *ctx)
{
    struct past_restore *p = ctx;
    struct node_load_args ask = p->past.load;
    int rc = p->task.rc == ERR_NOT_FOUND ? ERR_INVALID : p->task.rc;

    if (rc != 0 || atomic_load(&p->over)) {
        /* An error of the store must not look like one of the client or of the leader. */
        end(p, rc == ERR_INVALID || rc == ERR_NO_DATABASE ? rc : ERR_NOT_READY,
            WIRE_OUTCOME_NOT_EXECUTED, p->task.why.text);
        return;
    }
    if (p->past.at.len == 0)
        *p->past.notice = p->dropped.notice;
    wire_database_limits_inherit(ask.settings, p->past.given_limits, p->record.settings);
    if (ask.path.len == 0 && slice_equal_str(ask.database, p->record.name))
        ask.path = slice_str(p->record.path);
    ask.from = slice_str("");
    ask.checks = DB_IMPORT_HEADER;
    ask.fork.source_limit = p->record.settings[WIRE_DATABASE_MAX_BYTES];
    ask.bytes = p->bytes;
    ask.empty = false;
    ask.taken = load_taken;
    ask.done = load_done;
    ask.text = NULL;
    ask.ctx = p;
    rc = node_load_begin(p->node, &ask, &p->load);
    if (rc == ERR_FULL && ++p->waits < ask.timeout_ms / WAIT_MS)
        env_task_after(&p->task, WAIT_MS * ENV_MS_NS, rebuilt);
    else if (rc != 0)
        end(p, rc, WIRE_OUTCOME_NOT_EXECUTED,
            rc == ERR_BUSY ? "another load is in progress" : NULL);
}

/* Copies the request to p->past, and the texts that it borrows to p->texts. */
static int request_copy(struct past_restore *p, const struct api_past *past)
{
    struct api_past copy = *past;
    struct slice *const texts[] = {&copy.from, &copy.load.database, &copy.load.user,
                                   &copy.load.password};
    const size_t count = sizeof(texts) / sizeof(texts[0]);

    if (slice_equal_str(copy.from, WIRE_DEFAULT_DATABASE))
        copy.from.len = 0;
    buf_reset(&p->texts, 0);
    for (size_t i = 0; i < count; i++)
        (void)buf_append_slice(&p->texts, *texts[i]);
    if (buf_append_byte(&p->texts, 0) != 0)
        return ERR_NOMEM;
    for (size_t i = 0, at = 0; i < count; at += texts[i++]->len)
        texts[i]->data = buf_slice(&p->texts).data + at;
    p->past = copy;
    return 0;
}

/* Returns true if the text is a time or an index. */
static bool target_parse(struct slice text, struct archive_target *target)
{
    char at[ARCHIVE_TIME_MAX];
    struct err_text unused;

    if (text.len == 0 || !text_copy(at, sizeof(at), text) || strlen(at) != text.len)
        return false;
    if (archive_target_parse(at, "", "", target, &unused) == 0)
        return true;
    return archive_target_parse("", at, "", target, &unused) == 0;
}

int past_restore_begin(struct past_restore *p, const struct api_past *past, struct err_text *why)
{
    struct archive_target target = {.kind = ARCHIVE_TARGET_NONE};

    if (past->at.len > 0 && !target_parse(past->at, &target))
        return err_set(why, ERR_INVALID,
                       "\"at\" must be an index of the log, or a time with its zone such as "
                       "2026-12-19T10:15:00Z");
    if (p->backup_path[0] == '\0')
        return err_set(why, ERR_INVALID, "%s", no_archive_text);
    if (env_task_is_stopping(&p->task) || node_export_position(p->node).cluster_id == 0)
        return err_set(why, ERR_NOT_READY, "store not open");
    if (p->busy)
        return err_set(why, ERR_BUSY, "this node is restoring for another request: try again");
    if (request_copy(p, past) != 0)
        return err_set(why, ERR_NOMEM, "out of memory");
    const struct catalog *catalog = node_catalog(p->node);
    const struct catalog_record *now = catalog_find(catalog, p->past.from);
    archive_lineage_get(p->node, &p->lineage);
    p->last_change = catalog_last_change(catalog, 0);
    p->begun_ms = (uint64_t)env_wall_ns(p->env) / ENV_MS_NS;
    p->rebuild = (struct archive_restore_config){
        .target = target,
        .dir = p->dir,
        .path = p->path,
        .access = {.env = p->env,
                   .download_path = p->download_path,
                   .timeout_ns = DOWNLOAD_LIMIT_S * (int64_t)ENV_S_NS,
                   .cancel = &p->over},
        .database = p->past.from,
        .database_id = now ? now->database.id : 0,
        .record = &p->record,
        .is_online = true};
    archive_dropped_init(&p->dropped, p->past.from, catalog);
    p->dropped.wait_ms = past->load.timeout_ms;
    ASSERT(p->past.load.done != NULL);
    p->busy = true;
    p->waits = 0;
    atomic_store(&p->over, false);
    env_task_run(&p->task, ENV_LANE_READ, rebuild_run, rebuilt);
    return 0;
}

void past_restore_cancel(struct past_restore *p)
{
    p->past.load.done = NULL;
    end(p, ERR_CANCELED, WIRE_OUTCOME_UNKNOWN, NULL);
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct past_restore *past_restore_create(struct env *e, struct node *n, const char *dir,
                                         const char *backup_path)
{
    struct past_restore *p = mem_zalloc(sizeof(*p));

    if (!p)
        return NULL;
    p->env = e;
    p->node = n;
    p->dir = dir;
    p->backup_path = backup_path;
    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(p->path, sizeof(p->path), "%s/rqlite-backup-temp-past", dir);
    (void)snprintf(p->download_path, sizeof(p->download_path), "%s/rqlite-backup-temp-object", dir);
    buf_init(&p->part, 2 * STEP_BYTES);
    buf_init(&p->texts, TEXTS_MAX);
    env_task_init(&p->task, e, p);
    return p;
}

void past_restore_stop(struct past_restore *p, void (*stopped)(void *ctx), void *ctx)
{
    const struct node_load_args load = p->past.load;

    if (p->busy)
        end(p, ERR_NOT_READY, p->load ? WIRE_OUTCOME_UNKNOWN : WIRE_OUTCOME_NOT_EXECUTED,
            "the node is stopping");
    env_task_stop(&p->task, clean_run, stopped, ctx);
    if (load.done) /* not reply(): a job may still use the texts */
        load.done(load.ctx, p->rc, p->outcome, p->why.text, NULL);
}

void past_restore_destroy(struct past_restore *p)
{
    if (!p)
        return;
    buf_fini(&p->part);
    buf_fini(&p->texts);
    mem_free(p);
}
