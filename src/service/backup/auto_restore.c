/* auto_restore.c — loads a backup through the log of a new cluster (docs/internals/identity.md).
 *
 *   a new cluster:  fetch ─► wait ─► leader, and no data: (fetch ─►) load ─► wait
 *   an existing one:         wait ─► data exists, or no restore is pending: clean up
 *
 * The log of the cluster says that a restore is pending, and every node waits until there is data.
 * So each leader repeats the restore of its predecessor. A leader without -auto-restore transfers
 * its leadership instead. The last entry of a restore is refused if there is data, so a late one
 * cannot replace later writes.
 *
 * `default` is loaded last, so no client sees a part of the databases. A leader first drops those of
 * an interrupted attempt, which may be of another backup.
 *
 * What a cluster has stored is loaded without checks by SQLite (docs/decisions/0065). A database whose
 * stored copy is damaged refuses its requests, and the others are restored. */
#include <rq/backup/auto_restore.h>
#include <rq/util/text.h>

#include "restore_files.h"
#include <rq/catalog.h>
#include <rq/env_task.h>
#include <rq/http.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum {
    CHECK_MS = 20,
    RETRY_MS = 500,
    FETCH_RETRY_MS = 2000,
    LOAD_ATTEMPTS = 3, /* in one term */
    PROGRESS_DATABASES = 100,
    STEP_BYTES = 1024 * 1024,
    LOAD_TIMEOUT_MS = 30 * 1000,
};

/* The databases that must be created first. Limits are set last: a database can be above its limit. */
struct others {
    enum { OTHERS_DROP, OTHERS_CREATE, OTHERS_LOAD, OTHERS_LIMIT, OTHERS_DONE } step;
    uint32_t at;     /* the current record */
    uint64_t id;     /* of its database in this cluster */
    uint64_t ticket; /* of a change of the catalog; 0: none */
};

struct auto_restore {
    struct env *env;
    struct auto_restore_config config;
    struct node *node; /* NULL: does not exist now */
    enum { PREPARATION_NONE, PREPARATION_REQUESTED, PREPARATION_DONE } preparation;
    bool has_backup; /* see auto_restore_prepare */
    bool wanted;     /* this node restores the backup as leader, also if the log does not say so */

    struct env_task task; /* its job owns the fields from here to `given` while it runs */
    struct restore_files files;
    char load_path[RESTORE_PATH_BYTES]; /* of the current load */
    struct env_file *file;
    struct buf part;
    uint64_t load_bytes, given; /* size of that file; bytes that were passed to the node */

    struct others others;
    struct node_load *load;
    uint64_t began_ns, progress_ns;
    uint64_t term;           /* of the last attempt to load or to transfer leadership */
    uint32_t failures;       /* of loads in that term */
    struct err_text failure; /* of the last load */
    struct api_transfers counters;
};

static void decide(void *ctx);
static void part_read(void *ctx);
static void fetched(void *ctx);
static void release(void *ctx);

/* ---- in the lane ----------------------------------------------------------------------------- */

static int fetch_run(void *ctx)
{
    struct auto_restore *r = ctx;

    return restore_files_fetch(&r->files, &r->task.why);
}

static int read_run(void *ctx)
{
    struct auto_restore *r = ctx;
    size_t got = 0;
    buf_reset(&r->part, STEP_BYTES);
    uint8_t *to = buf_reserve(&r->part, STEP_BYTES);
    int rc = to ? 0 : ERR_NOMEM;
    if (rc == 0 && r->given == 0) {
        env_file_close(r->file);
        r->file = NULL;
        rc = env_file_open(r->env, r->load_path, ENV_FILE_READONLY, &r->file);
    }
    if (rc == 0 && r->load_bytes == 0)
        rc = env_file_size(r->file, &r->load_bytes);
    if (rc == 0)
        rc = env_file_read(r->file, to, STEP_BYTES, r->given, &got);
    if (rc == 0 && got == 0 && r->given < r->load_bytes)
        rc = ERR_IO;
    buf_commit(&r->part, rc == 0 ? got : 0);
    r->given += got;
    return rc;
}

static int clean_run(void *ctx)
{
    struct auto_restore *r = ctx;
    env_file_close(r->file);
    r->file = NULL;
    catalog_fini(&r->files.others);
    r->files.others = (struct catalog){.count = 0};
    if (r->config.path[0] != '\0')
        auto_restore_remove_leftovers(r->env, r->config.dir, r->files.keeps_download);
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

static void check_after(struct auto_restore *r, uint64_t ms)
{
    env_task_after(&r->task, ms * ENV_MS_NS, decide);
}

/* Returns NULL unless one of the other databases is being loaded. */
static struct wire_database *other_loading(const struct auto_restore *r)
{
    const struct others *o = &r->others;

    if (o->step != OTHERS_LOAD)
        return NULL;
    ASSERT(o->at < r->files.others.count);
    return &r->files.others.by_id[o->at]->database;
}

/* The next attempt reads the file again. */
static void load_failed(struct auto_restore *r, const char *why)
{
    const struct wire_database *d = other_loading(r);
    struct err_text named;

    if (d) {
        (void)err_set(&named, 0, "the database %s: %.400s", d->name, why);
        why = named.text;
    }
    r->counters.restores_failed++;
    r->failures++;
    if (r->others.step != OTHERS_DONE) /* else the load of `default` may still be committed */
        r->others.step = OTHERS_DROP;
    (void)err_set(&r->failure, ERR_INVALID, "failed to preload auto-restore data: %.400s", why);
    env_error(r->env, "store", "failed to auto-restore from %s: %s", r->files.path, why);
}

static void load_taken(void *ctx)
{
    struct auto_restore *r = ctx;
    env_task_run(&r->task, ENV_LANE_READ, read_run, part_read);
}

/* Logs the databases that are not restored, including those that were unavailable in the backup. */
static void unavailable_log(const struct auto_restore *r)
{
    for (uint32_t i = 0; i < r->files.others.count; i++) {
        const struct wire_database *d = &r->files.others.by_id[i]->database;
        if (d->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
            env_warn(r->env, "store",
                     "the database %s is unavailable until a file is loaded into it; the backup of "
                     "a former cluster may have it (-restore-cluster)",
                     d->name);
    }
}

static void load_over(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                      const char *served_by)
{
    struct auto_restore *r = ctx;
    (void)outcome;
    (void)served_by;
    r->load = NULL;
    if (rc == 0 && r->others.step == OTHERS_LOAD) {
        r->others.step = OTHERS_LIMIT;
    } else if (rc == 0) {
        r->counters.restores++;
        env_log(r->env, "store", "node auto-restored successfully from %s", r->files.path);
        unavailable_log(r);
    } else if (other_loading(r) && rc == ERR_INVALID && r->failures + 1 >= LOAD_ATTEMPTS) {
        env_error(r->env, "store", "the database %s is not restored: %s", other_loading(r)->name,
                  why);
        other_loading(r)->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_NOT_RESTORED;
        r->others.step = OTHERS_LIMIT;
    } else {
        load_failed(r, text_or(why, err_text_of(rc)));
    }
    if (!env_task_is_running(&r->task)) /* otherwise part_read continues */
        check_after(r, rc == 0 ? 0 : RETRY_MS);
}

static void load(struct auto_restore *r, const struct node_status *status)
{
    const struct others *o = &r->others;
    const struct wire_database *d = other_loading(r);
    const struct node_load_args ask = {
        .database = slice_str(d ? d->name : ""),
        .database_id = d ? o->id : 0,
        .boot = !d && status->member_count == 1,
        .bytes = d ? 0 : r->files.bytes,
        .origin = r->files.origin,
        .checks = d || restore_files_are_of_a_cluster(&r->files) ? DB_IMPORT_HEADER : DB_IMPORT_ALL,
        .timeout_ms = LOAD_TIMEOUT_MS,
        .waits_while_connected = true,
        .taken = load_taken,
        .done = load_over,
        .ctx = r,
    };
    ASSERT(r->others.ticket == 0);
    if (!d)
        ASSERT(o->at == r->files.others.count); /* `default` is loaded last */
    r->given = r->progress_ns = 0;
    r->load_bytes = ask.bytes;
    memcpy(r->load_path, r->files.path, sizeof(r->files.path));
    if (d)
        archive_restore_path(r->config.dir, d->id, r->load_path, sizeof(r->load_path));
    int rc = node_load_begin(r->node, &ask, &r->load);
    if (rc == 0) {
        if (!d)
            env_log(r->env, "store", "this node is now leader, auto-restoring from %s",
                    r->files.path);
        return;
    }
    if (rc != ERR_BUSY && rc != ERR_FULL)
        load_failed(r, err_text_of(rc));
    check_after(r, RETRY_MS);
}

static void part_read(void *ctx)
{
    struct auto_restore *r = ctx;
    if (r->load && r->task.rc == 0) {
        objstore_progress(r->env, &r->progress_ns, "passed to the node", r->given, r->load_bytes);
        node_load_give(r->load, buf_slice(&r->part), r->given >= r->load_bytes);
        return;
    }
    if (r->load) { /* else the load has failed during the read */
        node_load_cancel(r->load);
        r->load = NULL;
        load_failed(r, err_text_of(r->task.rc));
    }
    check_after(r, RETRY_MS);
}

/* ---- the other databases --------------------------------------------------------------------- */

static void catalog_changed(void *ctx, const struct node_answer *a)
{
    struct auto_restore *r = ctx;
    struct others *o = &r->others;

    o->ticket = 0;
    if (a->rc != 0) {
        load_failed(r, text_or(a->text, err_text_of(a->rc)));
    } else if (o->step == OTHERS_CREATE) {
        const struct wire_database *d = &r->files.others.by_id[o->at]->database;
        o->id = a->raft_index;
        const bool has_file = d->last_index != 0 && !d->settings[WIRE_DATABASE_INCOMPLETE];
        o->step = has_file ? OTHERS_LOAD : OTHERS_LIMIT;
    } else if (o->step == OTHERS_LIMIT) {
        if (++o->at % PROGRESS_DATABASES == 0)
            env_log(r->env, "rqlited", "-auto-restore: %u of %u databases are restored", o->at,
                    r->files.others.count);
        o->step = OTHERS_CREATE;
    }
    check_after(r, a->rc ? RETRY_MS : 0);
}

static void change_submit(struct auto_restore *r, const struct wire_catalog_change *change)
{
    ASSERT(r->others.ticket == 0);
    buf_reset(&r->part, STEP_BYTES);
    int rc = wire_cmd_catalog(&r->part, change);
    const struct node_request request = {
        .f = {.kind = WIRE_EXECUTE, .timeout_ms = LOAD_TIMEOUT_MS, .payload = buf_slice(&r->part)},
        .restore_term = r->term};
    if (rc == 0)
        rc = node_submit(r->node, &request, catalog_changed, r, &r->others.ticket);
    if (rc != 0)
        catalog_changed(r, &(struct node_answer){.rc = rc});
}

static void catalog_change(struct auto_restore *r, enum wire_catalog_operation operation,
                           const struct wire_database *d)
{
    struct wire_catalog_change change = {.operation = operation, .name = slice_str(d->name)};

    if (operation == WIRE_CATALOG_ALTER) {
        change.path = slice_str(d->path);
        change.given = (1U << WIRE_DATABASE_SETTINGS) - 1;
        memcpy(change.settings, d->settings, sizeof(change.settings));
    }
    change_submit(r, &change);
}

/* Records the order to take over the store; with only one of its databases, there is none. Returns false if
 * no entry is needed. */
static bool source_record(struct auto_restore *r, const struct node_status *status)
{
    const struct wire_restore_source *known = &node_catalog(r->node)->lineage.source;
    const struct restore_source *s = &r->files.source;
    struct wire_catalog_change change = {.operation = WIRE_CATALOG_SOURCE,
                                         .name = slice_str(WIRE_DEFAULT_DATABASE)};

    if (r->config.takes_over && r->config.database.len == 0 && s->stored_index != 0)
        change.source =
            (struct wire_restore_source){status->cluster_id, s->target.cluster_id, s->stored_index};
    if (!db_state_awaits_restore(&status->db) || memcmp(known, &change.source, sizeof(*known)) == 0)
        return false;
    change_submit(r, &change);
    return true;
}

static bool is_left_out(const struct wire_database *d)
{
    const uint64_t incomplete = d->settings[WIRE_DATABASE_INCOMPLETE];

    return incomplete == WIRE_BEING_CREATED || incomplete == WIRE_DROPPED_MEANWHILE ||
           incomplete == WIRE_IN_TRASH;
}

/* Starts the next step: drop the databases of an earlier attempt; create, load and limit each
 * database of the backup; load `default`. */
static void step_next(struct auto_restore *r, const struct node_status *status)
{
    struct others *o = &r->others;
    const struct catalog *present = node_catalog(r->node);

    if (o->step == OTHERS_DROP && present->count > 1) {
        catalog_change(r, WIRE_CATALOG_DROP, &present->by_id[present->count - 1]->database);
        return;
    }
    if (o->step == OTHERS_DROP) {
        if (source_record(r, status))
            return;
        o->step = OTHERS_CREATE;
        o->at = 0;
    }
    while (o->at < r->files.others.count && is_left_out(&r->files.others.by_id[o->at]->database))
        o->at++;
    if (o->at == r->files.others.count)
        o->step = OTHERS_DONE;
    if (o->step == OTHERS_LOAD || o->step == OTHERS_DONE)
        load(r, status);
    else
        catalog_change(r, o->step == OTHERS_CREATE ? WIRE_CATALOG_CREATE : WIRE_CATALOG_ALTER,
                       &r->files.others.by_id[o->at]->database);
}

/* ---- states ---------------------------------------------------------------------------------- */

static void fetch(struct auto_restore *r)
{
    env_log(r->env, "rqlited", "auto-restore requested, initiating download");
    if (r->config.target.as_of_ms != 0)
        env_warn(r->env, "rqlited",
                 "-restore-as-of hides all that was uploaded after its time: remove the flag when "
                 "the cluster is restored");
    r->began_ns = env_now_ns(r->env);
    env_task_run(&r->task, ENV_LANE_READ, fetch_run, fetched);
}

static void transferred(void *ctx, int rc, const char *why)
{
    (void)ctx; /* after a failure, the next check tries again */
    (void)rc;
    (void)why;
}

/* This leader cannot restore. It does not know which member can, so it chooses one at random. */
static void hand_over(struct auto_restore *r, const struct node_status *status, bool first)
{
    const struct node_member_view *m =
        &status->members[env_random_u64(r->env) % status->member_count];
    if (first)
        env_error(
            r->env, "store",
            "the cluster waits for the restore of a backup, but this leader has no -auto-restore: "
            "start a voter with that flag, or start all nodes with empty directories");
    if (m->voter && m->connected)
        (void)!node_transfer(r->node, slice_str(m->name), transferred, NULL);
    check_after(r, RETRY_MS);
}

static void lead(struct auto_restore *r, const struct node_status *status)
{
    bool first = r->term != status->term;
    r->term = status->term;
    ASSERT(status->role == RAFT_LEADER);
    if (first) {
        r->failures = 0;
        r->others.step = OTHERS_DROP;
    }
    if (r->config.path[0] == '\0')
        hand_over(r, status, first);
    else if (r->failures >= LOAD_ATTEMPTS)
        r->config.failed(r->config.ctx, r->failure.text);
    else if (r->files.others.count > 0 && !db_state_awaits_restore(&status->db))
        r->config.failed(
            r->config.ctx,
            "the backup has several databases, and this cluster was not created to restore it: "
            "start all nodes with empty directories and -auto-restore");
    else if (r->files.bytes > 0)
        step_next(r, status);
    else
        fetch(r);
}

static bool has_data(const struct auto_restore *r, const struct node_status *status)
{
    return status->db.changed_index > 0 || node_catalog(r->node)->first_index != 0;
}

static void finish(struct auto_restore *r, const struct node_status *status)
{
    bool skips = r->wanted && r->counters.restores == 0;
    if (skips && has_data(r, status) && r->config.state_found) {
        env_log(r->env, "rqlited",
                "auto-restore requested, but data already exists in %s, skipping", r->config.dir);
    } else if (skips) {
        r->counters.restores_skipped++;
        env_log(r->env, "store", "different node became leader, not performing auto-restore");
        /* With -auto-backup for the same place, the flag is meant for every start. */
        if (!r->config.takes_over && status->db.origin == 0)
            env_warn(
                r->env, "rqlited",
                "the backup was NOT restored: this node is now a member of a running cluster, "
                "and its writes change that cluster. For a drill, remove it from that cluster, "
                "and start it without -join and without discovery");
    }
    r->files.keeps_download = false;
    env_task_run(&r->task, ENV_LANE_READ, clean_run, release);
}

static void decide(void *ctx)
{
    struct auto_restore *r = ctx;
    struct node_status status = {.ready = false};
    if (r->node)
        node_status_get(r->node, &status);
    bool leader = status.role == RAFT_LEADER;
    /* A leader knows if there is data when it has applied an entry of its term. */
    bool current = (status.ready || status.awaits_restore) &&
                   (!leader || status.db.applied_term == status.term);
    bool pending =
        db_state_awaits_restore(&status.db) || (leader && r->wanted && !has_data(r, &status));
    if (current && !pending)
        finish(r, &status);
    else if (r->preparation == PREPARATION_REQUESTED && r->wanted)
        fetch(r);
    else if (current && leader)
        lead(r, &status);
    else
        check_after(r, r->wanted ? CHECK_MS : RETRY_MS);
}

/* Lets the node serve clients. From now on, it restores only if the log says that a restore is
 * pending. */
static void release(void *ctx)
{
    struct auto_restore *r = ctx;
    bool wanted = r->wanted;
    r->wanted = false;
    if (r->node)
        node_restored(r->node);
    if (wanted)
        r->config.finished(r->config.ctx);
}

/* Returns true if a failed download lets a new cluster start without data. */
static bool may_start_empty(const struct auto_restore *r)
{
    const bool is_first_start = r->config.takes_over && r->task.rc == ERR_NOT_FOUND;

    return r->files.outcome == RESTORE_CANNOT_DOWNLOAD && !r->has_backup &&
           (is_first_start || (r->files.settings.continue_on_failure && !r->config.takes_over));
}

static void fetched(void *ctx)
{
    struct auto_restore *r = ctx;
    char took[32];
    const bool continues = may_start_empty(r);
    r->counters.downloads += r->files.outcome != RESTORE_CANNOT_DOWNLOAD && r->files.downloaded > 0;
    r->counters.download_bytes += r->files.downloaded;
    r->files.downloaded = 0;
    if (r->files.outcome == RESTORE_FETCHED) {
        took[http_duration_text((int64_t)(env_now_ns(r->env) - r->began_ns), took)] = '\0';
        env_log(r->env, "rqlited", "auto-restore file downloaded in %s", took);
    } else if (r->files.outcome == RESTORE_CANNOT_DOWNLOAD) {
        r->counters.downloads_failed++;
    }
    const bool awaits_store = r->files.outcome == RESTORE_CANNOT_DOWNLOAD && !continues &&
                              (r->config.takes_over || r->files.settings.continue_on_failure);
    if (awaits_store) {
        const bool is_missing = r->has_backup && r->task.rc == ERR_NOT_FOUND;
        env_warn(r->env, "rqlited", "%s, trying again%s", r->task.why.text,
                 is_missing ? ". If the backup was deleted, see -restore-as-of" : "");
        check_after(r, FETCH_RETRY_MS);
        return;
    }
    if (r->files.outcome != RESTORE_FETCHED && !continues) {
        r->config.failed(r->config.ctx, r->task.why.text);
        return;
    }
    if (continues && r->config.takes_over && r->wanted)
        env_log(r->env, "rqlited",
                "-auto-restore: the store has no backup yet, so the cluster starts empty");
    else if (continues)
        env_warn(r->env, "rqlited", "%s, %s", r->task.why.text,
                 r->wanted ? "continuing with node startup anyway"
                           : "trying again, because the restore has begun");
    const bool has_begun = !r->wanted || r->preparation != PREPARATION_REQUESTED;
    if (continues)
        release(r);
    r->preparation = PREPARATION_DONE;
    check_after(r, continues && has_begun ? FETCH_RETRY_MS : 0);
}

bool auto_restore_prepare(struct auto_restore *r, bool has_backup)
{
    r->has_backup |= has_backup;
    if (r->preparation == PREPARATION_NONE)
        r->preparation = PREPARATION_REQUESTED;
    if (has_backup && !r->wanted) /* it has appeared since the download found none */
        r->config.failed(r->config.ctx, "a backup has appeared in the store: start the node again");
    return has_backup ? r->wanted && r->preparation == PREPARATION_DONE
                      : !r->wanted || r->preparation == PREPARATION_DONE;
}

/* ---- start and stop -------------------------------------------------------------------------- */

int auto_restore_start(struct env *e, const struct auto_restore_config *config,
                       struct auto_restore **out)
{
    struct auto_restore *r = mem_zalloc(sizeof(*r));
    if (!r)
        return ERR_NOMEM;
    r->env = e;
    r->config = *config;
    restore_files_init(&r->files, e, &r->config, &r->task.cancel);
    buf_init(&r->part, 2 * STEP_BYTES);
    env_task_init(&r->task, e, r);
    *out = r;
    r->wanted = r->files.keeps_download = config->path[0] != '\0';
    check_after(r, CHECK_MS);
    return 0;
}

void auto_restore_node(struct auto_restore *r, struct node *n)
{
    if (!n && r->load) {
        node_load_cancel(r->load);
        r->load = NULL;
    }
    if (!n && r->others.ticket) {
        node_abandon(r->node, r->others.ticket);
        r->others.ticket = 0;
    }
    r->node = n;
}

bool auto_restore_is_finished(const struct auto_restore *r)
{
    return !r->wanted;
}

void auto_restore_stop(struct auto_restore *r, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!r->load);
    env_task_stop(&r->task, clean_run, stopped, ctx);
}

void auto_restore_destroy(struct auto_restore *r)
{
    if (!r)
        return;
    ASSERT(!env_task_is_running(&r->task));
    buf_fini(&r->part);
    mem_free(r);
}

void auto_restore_counters(const struct auto_restore *r, struct api_transfers *out)
{
    out->downloads = r->counters.downloads;
    out->downloads_failed = r->counters.downloads_failed;
    out->download_bytes = r->counters.download_bytes;
    out->restores = r->counters.restores;
    out->restores_failed = r->counters.restores_failed;
    out->restores_skipped = r->counters.restores_skipped;
}
