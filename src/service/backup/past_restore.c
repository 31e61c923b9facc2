/* past_restore.c — restores one database of a running cluster. restore_run has the order. */
#include <rq/backup/past_restore.h>

#include <rq/archive/lineage.h>
#include <rq/catalog.h>
#include <rq/node/export.h>
#include <rq/node/load_file.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>

enum { DOWNLOAD_LIMIT_S = 60, TEXTS_MAX = 64 * 1024 };

static const char no_archive_text[] =
    "this node has no log archive: set \"archive\": true in the file of -auto-backup";

struct past_restore {
    struct env *env;
    struct node *node;
    const char *dir, *backup_path;
    char path[DB_PATH_MAX], download_path[DB_PATH_MAX];
    struct env_proc proc;

    /* The request, and its result. */
    struct api_past past; /* load.done NULL: it was canceled */
    struct buf texts;     /* of `past` */
    int rc;
    enum wire_outcome outcome;
    struct err_text why;

    /* What the archive is asked for, and what it tells. */
    struct archive_restore_config rebuild;
    struct archive_lineage lineage;
    uint64_t last_change, begun_ms; /* of any database, when the request began; that time */
    struct archive_dropped dropped; /* if `rebuild` has no target */
    struct wire_database record;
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

static int file_rebuild(void *ctx, struct err_text *why)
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
        return 0;
    (void)err_set(why, rc, "cannot restore from the archive: %.400s",
                  text_or(reason.text, err_text_of(rc)));
    /* An error of the store must not look like one of the client or of the leader. */
    if (rc == ERR_NOT_FOUND || rc == ERR_INVALID)
        return ERR_INVALID;
    return rc == ERR_NO_DATABASE ? rc : ERR_NOT_READY;
}

static int file_remove(void *ctx, struct err_text *)
{
    const struct past_restore *p = ctx;

    return env_file_remove(p->env, p->path);
}

/* ---- the procedure --------------------------------------------------------------------------- */

static int file_load(struct past_restore *p)
{
    struct node_load_args ask = p->past.load;

    if (p->past.at.len == 0)
        *p->past.notice = p->dropped.notice;
    wire_database_limits_inherit(ask.settings, p->past.given_limits, p->record.settings);
    if (ask.path.len == 0 && slice_equal_str(ask.database, p->record.name))
        ask.path = slice_str(p->record.path);
    ask.from = slice_str("");
    ask.checks = DB_IMPORT_HEADER;
    ask.fork.source_limit = p->record.settings[WIRE_DATABASE_MAX_BYTES];
    ask.empty = false;
    return node_load_from_file(&p->proc, p->node, p->path, ask, NULL, &p->outcome, &p->why);
}

static void restore_run(void *ctx)
{
    struct past_restore *p = ctx;

    p->outcome = WIRE_OUTCOME_NOT_EXECUTED;
    p->rc = env_proc_job(&p->proc, ENV_LANE_READ, file_rebuild, p, &p->why);
    if (p->rc == 0)
        p->rc = file_load(p);
    if (p->rc != 0 && env_proc_is_stopping(&p->proc))
        p->rc = err_set(&p->why, ERR_NOT_READY, "the node is stopping");
    (void)!env_proc_job_always(&p->proc, ENV_LANE_READ, file_remove, p,
                               NULL); /* it may not exist */
    archive_dropped_fini(&p->dropped);
}

static void reply(void *ctx)
{
    struct past_restore *p = ctx;

    buf_reset(&p->texts, 0);
    if (p->past.load.done)
        p->past.load.done(p->past.load.ctx, p->rc, p->outcome, p->why.text, NULL);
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
    if (env_proc_is_stopping(&p->proc) || node_export_position(p->node).cluster_id == 0)
        return err_set(why, ERR_NOT_READY, "store not open");
    if (env_proc_is_running(&p->proc))
        return err_set(why, ERR_BUSY, "this node is restoring for another request: try again");
    if (request_copy(p, past) != 0 || env_proc_start(&p->proc, restore_run, reply, p) != 0)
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
                   .cancel = &p->proc.cancel},
        .database = p->past.from,
        .database_id = now ? now->database.id : 0,
        .record = &p->record,
        .is_online = true};
    archive_dropped_init(&p->dropped, p->past.from, catalog);
    p->dropped.wait_ms = past->load.timeout_ms;
    ASSERT(p->past.load.done != NULL);
    return 0;
}

void past_restore_cancel(struct past_restore *p)
{
    p->past.load.done = NULL;
    env_proc_cancel(&p->proc);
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
    buf_init(&p->texts, TEXTS_MAX);
    env_proc_init(&p->proc, e);
    return p;
}

void past_restore_stop(struct past_restore *p, void (*stopped)(void *ctx), void *ctx)
{
    env_proc_stop(&p->proc, stopped, ctx);
}

void past_restore_destroy(struct past_restore *p)
{
    if (!p)
        return;
    buf_fini(&p->texts);
    mem_free(p);
}
