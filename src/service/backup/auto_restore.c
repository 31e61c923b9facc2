/* auto_restore.c — loads a backup through the log of a new cluster (docs/internals/cluster.md).
 *
 * restore_run has the order, and term_lead that of a leader.
 *
 * The log of the cluster says that a restore is pending, and every node waits until there is data.
 * So each leader repeats the restore of its predecessor. A leader without -auto-restore transfers
 * its leadership instead. The last entry of a restore is refused if there is data, so a late one
 * cannot replace later writes.
 *
 * `default` is loaded last, so no client sees a part of the databases. A leader first drops those of
 * an interrupted attempt, which may be of another backup.
 *
 * What a cluster has stored is loaded without checks by SQLite
 * (internals/backups.md, "What was stored is restored"). A database whose stored copy is damaged
 * refuses its requests, and the others are restored. */
#include <rq/backup/auto_restore.h>
#include <rq/util/text.h>

#include "restore_files.h"
#include <rq/catalog.h>
#include <rq/http.h>
#include <rq/node/load_file.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum {
    CHECK_MS = 20,
    RETRY_MS = 500,
    FETCH_RETRY_MS = 2000,
    LOAD_ATTEMPTS = 3, /* in one term */
    PROGRESS_DATABASES = 100,
    CHANGE_BYTES_MAX = 1024 * 1024,
    LOAD_TIMEOUT_MS = 30 * 1000,
};

struct auto_restore {
    struct env *env;
    struct auto_restore_config config;
    struct node *node; /* NULL: does not exist now */
    enum { PREPARATION_NONE, PREPARATION_REQUESTED, PREPARATION_DONE } preparation;
    bool has_backup; /* see auto_restore_prepare */
    bool wanted;     /* this node restores the backup as leader, also if the log does not say so */

    struct env_proc proc;
    struct restore_files files; /* a job owns it while it runs */
    uint64_t handed_term;       /* of the last attempt to transfer leadership */
    struct api_transfers counters;
};

static bool has_data(const struct auto_restore *r, const struct node_status *status)
{
    return status->db.changed_index > 0 || node_catalog(r->node)->first_index != 0;
}

enum duty {
    DUTY_WAIT, /* for another node, or until this one knows whether a restore is pending */
    DUTY_LEAD, /* it is the leader of a cluster that needs the restore */
    DUTY_NONE,
};

static enum duty duty_get(const struct auto_restore *r, struct node_status *status)
{
    *status = (struct node_status){.ready = false};
    if (r->node)
        node_status_get(r->node, status);
    const bool leader = status->role == RAFT_LEADER;
    /* A leader knows if there is data when it has applied an entry of its term. */
    const bool current = (status->ready || status->awaits_restore) &&
                         (!leader || status->db.applied_term == status->term);
    if (!current)
        return DUTY_WAIT;
    const bool pending =
        db_state_awaits_restore(&status->db) || (leader && r->wanted && !has_data(r, status));
    if (!pending)
        return DUTY_NONE;
    return leader ? DUTY_LEAD : DUTY_WAIT;
}

/* Waits until the duty should be checked again. The node announces no change of it. */
static int check_await(struct auto_restore *r)
{
    const uint64_t ms = r->wanted ? CHECK_MS : RETRY_MS;
    const int rc = env_proc_wait(&r->proc, env_now_ns(r->env) + ms * ENV_MS_NS);

    return rc == ERR_TIMEOUT ? 0 : rc;
}

/* Ends the start of the node. Returns ERR_CANCELED. */
static int give_up(const struct auto_restore *r, const char *why)
{
    r->config.failed(r->config.ctx, why);
    return ERR_CANCELED;
}

/* ---- the steps of a leader -------------------------------------------------------------------
 *
 * They return 0, ERR_CANCELED, ERR_NOT_LEADER from duty_confirm, or ERR_ABORTED from attempt_fail. */

struct lead {
    struct auto_restore *restore;
    uint64_t term;
    struct node_status status; /* as of the last duty_confirm */
    uint32_t failures;
    struct err_text failure; /* the last one */
};

/* Precedes each step. Returns ERR_NOT_LEADER if nothing more is to be done in this term. */
static int duty_confirm(struct lead *l)
{
    for (;;) {
        const enum duty duty = duty_get(l->restore, &l->status);
        if (duty == DUTY_NONE || l->status.role != RAFT_LEADER || l->status.term != l->term)
            return ERR_NOT_LEADER;
        if (duty == DUTY_LEAD)
            return 0;
        TRY(check_await(l->restore));
    }
}

/* loaded: the database whose load has failed; NULL: `default`, or none. */
static int attempt_fail(struct lead *l, const struct wire_database *loaded, const char *why)
{
    struct auto_restore *r = l->restore;
    struct err_text named;

    if (loaded) {
        (void)err_set(&named, 0, "the database %s: %.400s", loaded->name, why);
        why = named.text;
    }
    r->counters.restores_failed++;
    l->failures++;
    (void)err_set(&l->failure, ERR_INVALID, "failed to preload auto-restore data: %.400s", why);
    env_error(r->env, "store", "failed to auto-restore from %s: %s", r->files.path, why);
    return ERR_ABORTED;
}

struct change_reply {
    struct env_proc *proc;
    uint64_t ticket; /* 0: the reply has arrived */
    uint64_t index;
    int rc;
    struct err_text why;
};

static void catalog_changed(void *ctx, const struct node_answer *a)
{
    struct change_reply *reply = ctx;

    reply->ticket = 0;
    reply->index = a->raft_index;
    reply->rc = err_set(&reply->why, a->rc, "%s", text_or(a->text, ""));
    env_proc_wake(reply->proc);
}

static int change_submit(const struct lead *l, const struct wire_catalog_change *change,
                         struct change_reply *reply)
{
    [[gnu::cleanup(buf_fini)]] struct buf payload;

    buf_init(&payload, CHANGE_BYTES_MAX);
    TRY(wire_cmd_catalog(&payload, change));
    const struct node_request request = {
        .f = {.kind = WIRE_EXECUTE, .timeout_ms = LOAD_TIMEOUT_MS, .payload = buf_slice(&payload)},
        .restore_term = l->term};
    return node_submit(l->restore->node, &request, catalog_changed, reply, &reply->ticket);
}

/* *index: that of its entry; may be NULL. */
static int change_commit(struct lead *l, const struct wire_catalog_change *change, uint64_t *index)
{
    struct node *node = l->restore->node; /* it replies before it stops */
    struct change_reply reply = {.proc = &l->restore->proc};
    const int rc = change_submit(l, change, &reply);

    if (rc != 0)
        return attempt_fail(l, NULL, err_text_of(rc));
    while (reply.ticket != 0) {
        if (env_proc_wait(reply.proc, ENV_NEVER) == 0)
            continue;
        if (reply.ticket != 0)
            node_abandon(node, reply.ticket);
        return ERR_CANCELED;
    }
    if (reply.rc != 0)
        return attempt_fail(l, NULL, text_or(reply.why.text, err_text_of(reply.rc)));
    if (index)
        *index = reply.index;
    return 0;
}

/* Drops the databases of an earlier attempt. */
static int others_drop(struct lead *l)
{
    for (;;) {
        TRY(duty_confirm(l));
        const struct catalog *present = node_catalog(l->restore->node);
        if (present->count <= 1)
            return 0;
        const struct wire_catalog_change drop = {
            .operation = WIRE_CATALOG_DROP,
            .name = slice_str(present->by_id[present->count - 1]->database.name)};
        TRY(change_commit(l, &drop, NULL));
    }
}

/* The record in the catalog allows later leaders to continue the backups in this store
 * (archive_owner.c). A restore of one database must not, so it records zeros, which also erase the record
 * of an earlier attempt. */
static int source_record(struct lead *l)
{
    const struct auto_restore *r = l->restore;
    const struct restore_source *s = &r->files.source;
    struct wire_catalog_change change = {.operation = WIRE_CATALOG_SOURCE,
                                         .name = slice_str(WIRE_DEFAULT_DATABASE)};

    if (r->config.takes_over && r->config.database.len == 0 && s->stored_index != 0)
        change.source = (struct wire_restore_source){l->status.cluster_id, s->target.cluster_id,
                                                     s->stored_index};
    for (;;) {
        TRY(duty_confirm(l));
        const struct wire_restore_source *known = &node_catalog(r->node)->lineage.source;
        if (!db_state_awaits_restore(&l->status.db) ||
            memcmp(known, &change.source, sizeof(*known)) == 0)
            return 0;
        TRY(change_commit(l, &change, NULL));
    }
}

struct load {
    const struct auto_restore *restore;
    const struct wire_database *database; /* NULL: `default` */
    uint64_t id;                          /* of that database in this cluster */
    bool has_begun;
    uint64_t progress_ns;
    int rc;
    struct err_text why;
};

static void load_progressed(void *ctx, uint64_t bytes, uint64_t total)
{
    struct load *load = ctx;
    const struct auto_restore *r = load->restore;

    if (load->has_begun)
        objstore_progress(r->env, &load->progress_ns, "passed to the node", bytes, total);
    else if (!load->database)
        env_log(r->env, "store", "this node is now leader, auto-restoring from %s", r->files.path);
    load->has_begun = true;
}

/* Waits until the node has room for the load. After 0, load->rc is its result. */
static int file_load(struct lead *l, const char *path, struct load *load)
{
    struct auto_restore *r = l->restore;
    const struct wire_database *d = load->database;
    const struct node_load_progress progress = {load_progressed, load};
    enum wire_outcome outcome;

    for (;;) {
        TRY(duty_confirm(l));
        const struct node_load_args args = {
            .database = slice_str(d ? d->name : ""),
            .database_id = load->id,
            .boot = !d && l->status.member_count == 1,
            .origin = r->files.origin,
            .checks =
                d || restore_files_are_of_a_cluster(&r->files) ? DB_IMPORT_HEADER : DB_IMPORT_ALL,
            .timeout_ms = LOAD_TIMEOUT_MS,
            .waits_while_connected = true,
        };
        load->rc =
            node_load_from_file(&r->proc, r->node, path, args, &progress, &outcome, &load->why);
        if (env_proc_is_stopping(&r->proc))
            return ERR_CANCELED;
        if (load->has_begun || (load->rc != ERR_BUSY && load->rc != ERR_FULL))
            return 0;
        TRY(env_proc_sleep(&r->proc, RETRY_MS * ENV_MS_NS));
    }
}

/* In the last attempt, a file that the node refuses only makes its database unavailable. */
static int other_load(struct lead *l, struct wire_database *d, uint64_t id)
{
    const struct auto_restore *r = l->restore;
    struct load load = {.restore = r, .database = d, .id = id};
    char path[RESTORE_PATH_BYTES];

    archive_restore_path(r->config.dir, d->id, path, sizeof(path));
    TRY(file_load(l, path, &load));
    if (load.rc == 0)
        return 0;
    if (load.rc != ERR_INVALID || l->failures + 1 < LOAD_ATTEMPTS)
        return attempt_fail(l, d, load.why.text);
    env_error(r->env, "store", "the database %s is not restored: %s", d->name, load.why.text);
    d->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_NOT_RESTORED;
    return 0;
}

/* The limits are set last, because a database can be above its limit. */
static int other_restore(struct lead *l, struct wire_database *d)
{
    struct wire_catalog_change change = {.operation = WIRE_CATALOG_CREATE,
                                         .name = slice_str(d->name)};
    uint64_t id = 0;

    TRY(duty_confirm(l));
    TRY(change_commit(l, &change, &id));
    if (d->last_index != 0 && !d->settings[WIRE_DATABASE_INCOMPLETE])
        TRY(other_load(l, d, id));
    TRY(duty_confirm(l));
    change.operation = WIRE_CATALOG_ALTER;
    change.path = slice_str(d->path);
    change.given = (1U << WIRE_DATABASE_SETTINGS) - 1;
    memcpy(change.settings, d->settings, sizeof(change.settings));
    return change_commit(l, &change, NULL);
}

static bool is_left_out(const struct wire_database *d)
{
    const uint64_t incomplete = d->settings[WIRE_DATABASE_INCOMPLETE];

    return incomplete == WIRE_BEING_CREATED || incomplete == WIRE_DROPPED_MEANWHILE ||
           incomplete == WIRE_IN_TRASH;
}

static int others_restore(struct lead *l)
{
    const struct catalog *others = &l->restore->files.others;

    TRY(others_drop(l));
    TRY(source_record(l));
    for (uint32_t i = 0; i < others->count; i++) {
        if (is_left_out(&others->by_id[i]->database))
            continue;
        TRY(other_restore(l, &others->by_id[i]->database));
        if ((i + 1) % PROGRESS_DATABASES == 0)
            env_log(l->restore->env, "rqlited", "-auto-restore: %u of %u databases are restored",
                    i + 1, others->count);
    }
    return 0;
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

static int default_load(struct lead *l)
{
    struct auto_restore *r = l->restore;
    struct load load = {.restore = r};

    TRY(file_load(l, r->files.path, &load));
    if (load.rc != 0)
        return attempt_fail(l, NULL, load.why.text);
    r->counters.restores++;
    env_log(r->env, "store", "node auto-restored successfully from %s", r->files.path);
    unavailable_log(r);
    return 0;
}

/* Repeats the step until it succeeds, or the attempts of this term are used up. */
static int step_repeat(struct lead *l, int (*step)(struct lead *l))
{
    for (;;) {
        const int rc = step(l);
        if (rc != ERR_ABORTED)
            return rc;
        TRY(env_proc_sleep(&l->restore->proc, RETRY_MS * ENV_MS_NS));
        TRY(duty_confirm(l));
        if (l->failures >= LOAD_ATTEMPTS)
            return give_up(l->restore, l->failure.text);
    }
}

/* A failed load of `default` may still be committed, so the other databases stay when it is repeated.
 * Returns ERR_NOT_LEADER or ERR_CANCELED. */
static int term_lead(struct auto_restore *r, const struct node_status *status)
{
    struct lead l = {.restore = r, .term = status->term, .status = *status};

    if (r->files.others.count > 0 && !db_state_awaits_restore(&status->db))
        return give_up(
            r, "the backup has several databases, and this cluster was not created to restore it: "
               "start all nodes with empty directories and -auto-restore");
    TRY(step_repeat(&l, others_restore));
    for (;;)
        TRY(step_repeat(&l, default_load));
}

/* This leader cannot restore. It does not know which member can, so it chooses one at random. */
static int hand_over(struct auto_restore *r, const struct node_status *status)
{
    const struct node_member_view *m =
        &status->members[env_random_u64(r->env) % status->member_count];

    if (r->handed_term != status->term)
        env_error(
            r->env, "store",
            "the cluster waits for the restore of a backup, but this leader has no -auto-restore: "
            "start a voter with that flag, or start all nodes with empty directories");
    r->handed_term = status->term;
    if (m->voter && m->connected) /* after a failure, the next check tries again */
        (void)!node_transfer(r->node, slice_str(m->name), NULL, NULL);
    return env_proc_sleep(&r->proc, RETRY_MS * ENV_MS_NS);
}

/* ---- the download ---------------------------------------------------------------------------- */

/* Lets the node serve clients. From now on, it restores only if the log says that a restore is
 * pending. */
static void release(struct auto_restore *r)
{
    const bool wanted = r->wanted;

    r->wanted = false;
    if (r->node)
        node_restored(r->node);
    if (wanted)
        r->config.finished(r->config.ctx);
}

/* Returns true if a failed download lets a new cluster start without data. */
static bool may_start_empty(const struct auto_restore *r, int rc)
{
    if (r->has_backup)
        return false;
    return r->config.takes_over ? rc == ERR_NOT_FOUND : r->files.settings.continue_on_failure;
}

static int start_empty(struct auto_restore *r, const char *why)
{
    const bool has_begun = !r->wanted || r->preparation != PREPARATION_REQUESTED;

    if (r->config.takes_over && r->wanted)
        env_log(r->env, "rqlited",
                "-auto-restore: the store has no backup yet, so the cluster starts empty");
    else
        env_warn(r->env, "rqlited", "%s, %s", why,
                 r->wanted ? "continuing with node startup anyway"
                           : "trying again, because the restore has begun");
    release(r);
    r->preparation = PREPARATION_DONE;
    return has_begun ? env_proc_sleep(&r->proc, FETCH_RETRY_MS * ENV_MS_NS) : 0;
}

static int download_failed(struct auto_restore *r, int rc, const char *why)
{
    r->counters.downloads_failed++;
    if (may_start_empty(r, rc))
        return start_empty(r, why);
    if (!r->config.takes_over && !r->files.settings.continue_on_failure)
        return give_up(r, why);
    const bool is_missing = r->has_backup && rc == ERR_NOT_FOUND;
    env_warn(r->env, "rqlited", "%s, trying again%s", why,
             is_missing ? ". If the backup was deleted, see -restore-as-of" : "");
    return env_proc_sleep(&r->proc, FETCH_RETRY_MS * ENV_MS_NS);
}

static int fetch_run(void *files, struct err_text *why)
{
    return restore_files_fetch(files, why);
}

/* Makes one attempt. Returns 0, also if another one is needed, or ERR_CANCELED. */
static int fetch(struct auto_restore *r)
{
    const uint64_t began_ns = env_now_ns(r->env);
    struct err_text why = {""};
    char took[32];

    env_log(r->env, "rqlited", "auto-restore requested, initiating download");
    if (r->config.target.as_of_ms != 0)
        env_warn(r->env, "rqlited",
                 "-restore-as-of hides all that was uploaded after its time: remove the flag when "
                 "the cluster is restored");
    const int rc = env_proc_job(&r->proc, ENV_LANE_READ, fetch_run, &r->files, &why);
    if (env_proc_is_stopping(&r->proc))
        return ERR_CANCELED;
    r->counters.downloads += r->files.outcome != RESTORE_CANNOT_DOWNLOAD && r->files.downloaded > 0;
    r->counters.download_bytes += r->files.downloaded;
    r->files.downloaded = 0;
    if (r->files.outcome == RESTORE_CANNOT_DOWNLOAD)
        return download_failed(r, rc, why.text);
    if (r->files.outcome == RESTORE_CANNOT_START)
        return give_up(r, why.text);
    took[http_duration_text((int64_t)(env_now_ns(r->env) - began_ns), took)] = '\0';
    env_log(r->env, "rqlited", "auto-restore file downloaded in %s", took);
    r->preparation = PREPARATION_DONE;
    return 0;
}

/* ---- the procedure --------------------------------------------------------------------------- */

static void skip_report(struct auto_restore *r, const struct node_status *status)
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
}

/* Returns 0 when no restore is pending any more, or ERR_CANCELED. */
static int duties_fulfill(struct auto_restore *r, struct node_status *status)
{
    for (enum duty duty = duty_get(r, status); duty != DUTY_NONE; duty = duty_get(r, status)) {
        const bool prepares = r->wanted && r->preparation == PREPARATION_REQUESTED;
        int rc;
        if (duty == DUTY_WAIT && !prepares)
            rc = check_await(r);
        else if (r->config.path[0] == '\0')
            rc = hand_over(r, status);
        else if (prepares || r->files.bytes == 0)
            rc = fetch(r);
        else
            rc = term_lead(r, status);
        if (rc == ERR_CANCELED)
            return rc;
    }
    return 0;
}

static int files_remove(void *ctx, struct err_text *)
{
    struct auto_restore *r = ctx;

    catalog_fini(&r->files.others);
    r->files.others = (struct catalog){.count = 0};
    auto_restore_remove_leftovers(r->env, r->config.dir, r->files.keeps_download);
    return 0;
}

static void restore_run(void *ctx)
{
    struct auto_restore *r = ctx;
    struct node_status status;
    const bool is_over = duties_fulfill(r, &status) == 0;

    if (is_over) {
        skip_report(r, &status);
        r->files.keeps_download = false;
    }
    if (r->config.path[0] != '\0')
        (void)!env_proc_job_always(&r->proc, ENV_LANE_READ, files_remove, r, NULL);
    if (is_over && !env_proc_is_stopping(&r->proc))
        release(r);
}

bool auto_restore_prepare(struct auto_restore *r, bool has_backup)
{
    r->has_backup |= has_backup;
    if (r->preparation == PREPARATION_NONE)
        r->preparation = PREPARATION_REQUESTED;
    if (r->wanted && r->preparation == PREPARATION_REQUESTED)
        env_proc_wake(&r->proc);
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
    env_proc_init(&r->proc, e);
    restore_files_init(&r->files, e, &r->config, &r->proc.cancel);
    r->wanted = r->files.keeps_download = config->path[0] != '\0';
    if (env_proc_start(&r->proc, restore_run, NULL, r) != 0) {
        mem_free(r);
        return ERR_NOMEM;
    }
    *out = r;
    return 0;
}

void auto_restore_node(struct auto_restore *r, struct node *n)
{
    r->node = n;
}

bool auto_restore_is_finished(const struct auto_restore *r)
{
    return !r->wanted;
}

void auto_restore_stop(struct auto_restore *r, void (*stopped)(void *ctx), void *ctx)
{
    r->node = NULL;
    env_proc_stop(&r->proc, stopped, ctx);
}

void auto_restore_destroy(struct auto_restore *r)
{
    if (!r)
        return;
    ASSERT(!env_proc_is_running(&r->proc));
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
