/* auto_backup.c — decides when the leader makes a backup, and reports the result. schedule_step has the
 * order.
 *
 * The schedule and the age follow the store, so restarts and elections neither postpone a backup nor
 * hide that one is missing. A failure is logged and counted; the next interval tries again. */
#include <rq/backup/auto_backup.h>

#include "backup_export.h"
#include "backup_verify.h"
#include <rq/archive.h>
#include <rq/catalog.h>
#include <rq/env_proc.h>
#include <rq/env_watch.h>
#include <rq/http.h>
#include <rq/json/fields.h>
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/date.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>

enum {
    INTERVAL_MIN_MS = 10,
    WATCH_MS = 500, /* between two checks for a new term */
    REQUESTS_MAX = 16,
    SLACK_S = 15 * 60, /* by which a backup may be late */
};

/* For /status and /metrics. */
struct backup_health {
    bool needs_backup;          /* this leader began with data that it must store */
    uint64_t age_ns, age_at_ns; /* the age of the stored backup, at that monotonic time */
    int64_t current_wall_ns;    /* when the stored backup last had all changes; 0: unknown */
    struct err_text error;      /* of the last backup since then; "": none */
};

struct auto_backup {
    struct env *env;
    struct node *node; /* NULL after auto_backup_stop: the node may have stopped */
    struct auto_backup_config config;
    struct env_proc proc;
    struct archive *archive;
    struct backup_verify *verify; /* NULL: the service has not opened; see is_open */
    struct backup_export *export; /* NULL: not configured */
    struct objstore *store;
    struct objstore_config settings;

    atomic_uint stalls;    /* of the store */
    bool is_finishing;     /* no further backup begins */
    bool repairs_export;   /* the next backup begins at once */
    uint64_t term, due_ns; /* of the schedule; 0: none */
    struct backup_request {
        api_backup_done_fn *done;
        void *ctx;
    } requests[REQUESTS_MAX];
    size_t request_count;
    uint64_t stored_index;        /* the archive has all databases up to it */
    uint64_t last_index, last_ns; /* of the last upload by this process, and its duration */
    struct api_transfers counters;
    struct backup_health health;

    struct {
        uint32_t waits;
        void (*done)(void *ctx);
        void *ctx;
    } stop;
};

/* Until then, a job may use the store and the settings. */
static bool is_open(const struct auto_backup *b)
{
    return b->verify != NULL;
}

static bool is_leader(const struct auto_backup *b)
{
    return node_export_position(b->node).leads;
}

static uint64_t interval_ns(const struct auto_backup *b)
{
    return max_u64((uint64_t)b->settings.interval_ns, INTERVAL_MIN_MS * ENV_MS_NS);
}

static bool has_data(const struct auto_backup *b)
{
    return catalog_last_change(node_catalog(b->node), 0) != 0;
}

static void age_set(struct auto_backup *b, uint64_t ns)
{
    b->health.age_ns = ns;
    b->health.age_at_ns = env_now_ns(b->env);
}

/* A time in the future is from a wrong clock. It counts as equally far in the past, so that it cannot
 * postpone a backup. */
static uint64_t age_of(const struct auto_backup *b, uint64_t ms)
{
    const uint64_t now_ms = (uint64_t)env_wall_ns(b->env) / ENV_MS_NS;

    return min_u64(max_u64(now_ms, ms) - min_u64(now_ms, ms), INT64_MAX / ENV_MS_NS) * ENV_MS_NS;
}

/* ---- the archive ----------------------------------------------------------------------------- */

/* The end of an archive_update. The next round may begin before the procedure continues. */
struct update {
    struct auto_backup *backup;
    bool has_ended;
    int rc;
    struct archive_counters counters;
    struct err_text why; /* "" if rc is 0 */
};

static void update_ended(void *update, int rc)
{
    struct update *u = update;
    const struct archive *a = u->backup->archive;

    u->has_ended = true;
    u->rc = err_set(&u->why, rc, "%s", rc != 0 ? archive_error(a) : "");
    u->counters = archive_counters(a);
    env_proc_wake(&u->backup->proc);
}

/* Returns 0 or ERR_CANCELED. The archive stops together with the procedure, and then no longer uses *u. */
static int archive_await(struct auto_backup *b, bool needs_snapshot, struct update *u)
{
    *u = (struct update){.backup = b};
    archive_update(b->archive, needs_snapshot, update_ended, u);
    while (!u->has_ended)
        TRY(env_proc_wait(&b->proc, ENV_NEVER));
    return 0;
}

/* ---- a backup -------------------------------------------------------------------------------- */

struct attempt {
    uint64_t began_ns;
    struct archive_counters before;
    size_t request_count; /* the first requests, which it answers */
    struct err_text why;  /* "": it has not failed */
};

static void requests_answer(struct auto_backup *b, size_t count, int rc, const char *why)
{
    for (; count > 0; count--) {
        const struct backup_request first = b->requests[0];
        memmove(b->requests, b->requests + 1, --b->request_count * sizeof(first));
        first.done(first.ctx, rc, b->stored_index, why);
    }
}

static void upload_count(struct auto_backup *b, uint64_t index, uint64_t bytes, uint64_t ns)
{
    char took[32];

    b->last_index = index;
    b->last_ns = ns;
    b->counters.uploads++;
    b->counters.upload_bytes += bytes;
    b->counters.upload_last_bytes = bytes;
    b->counters.upload_wall_ns = env_wall_ns(b->env);
    took[http_duration_text((int64_t)ns, took)] = '\0';
    env_log(b->env, "uploader", "completed auto upload of %llu bytes to %s in %s",
            (unsigned long long)bytes, objstore_destination(b->store), took);
}

/* Returns as backup_store. t->why is the error of the archive. */
static int export_store(struct auto_backup *b, struct attempt *t, const struct update *u)
{
    const struct archive_counters *c = &u->counters;
    const struct backup_export_folder folder = {u->rc == 0, c->is_owner, c->parents,
                                                c->snapshot_index, c->branch_id};
    struct backup_export_result r;

    if (t->request_count > 0)
        backup_export_distrust(b->export);
    TRY(backup_export_run(b->export, folder, &r));
    if (r.outcome == BACKUP_EXPORT_NOT_LEADER) {
        t->why.text[0] = '\0';
        return ERR_NOT_LEADER;
    }
    if (r.outcome == BACKUP_EXPORT_STORED)
        upload_count(b, r.index, r.bytes, r.upload_ns);
    if (r.outcome == BACKUP_EXPORT_STORED || r.outcome == BACKUP_EXPORT_SAME_ID)
        backup_verify_on_export(b->verify);
    if (r.outcome == BACKUP_EXPORT_NO_ID || r.outcome == BACKUP_EXPORT_FAILED)
        t->why = r.why;
    b->counters.ids_failed += r.outcome == BACKUP_EXPORT_NO_ID;
    if (t->why.text[0] != '\0')
        return ERR_IO;
    b->counters.uploads_skipped += r.outcome == BACKUP_EXPORT_UNCHANGED;
    b->counters.uploads_skipped_id += r.outcome == BACKUP_EXPORT_SAME_ID;
    return 0;
}

/* Without an export, the counters are about the archive. */
static void archive_count(struct auto_backup *b, const struct attempt *t,
                          const struct archive_counters *c)
{
    if (c->snapshots > t->before.snapshots ||
        (b->settings.archive && c->newest_index > b->last_index))
        upload_count(b, c->newest_index, c->snapshot_bytes - t->before.snapshot_bytes,
                     env_now_ns(b->env) - t->began_ns);
    else
        b->counters.uploads_skipped++;
}

/* A failure of the archive does not prevent the export of the owner. An account that was set up for rqlite
 * may have no access to the claims; then only the mark of the export protects it. */
static bool may_export(const struct update *u)
{
    if (u->rc == ERR_VERSION)
        return false;
    return u->rc == 0 || u->counters.is_owner || (u->rc == ERR_DENIED && u->counters.rival_id == 0);
}

/* Returns 0, ERR_CANCELED, ERR_NOT_LEADER, or ERR_IO with t->why. */
static int backup_store(struct auto_backup *b, struct attempt *t)
{
    /* Segments make a snapshot unnecessary, except for an export that outlasts them. */
    const bool needs_snapshot = has_data(b) && (!b->settings.archive || b->settings.timestamp);
    struct update u;

    TRY(archive_await(b, needs_snapshot || t->request_count > 0, &u));
    b->settings.recipients = archive_recipients(b->archive);
    t->why = u.why;
    if (u.rc == ERR_NOT_LEADER)
        return ERR_NOT_LEADER;
    if (u.rc == 0)
        b->stored_index = u.counters.newest_index;
    if (b->export && may_export(&u))
        return export_store(b, t, &u);
    if (u.rc != 0)
        return ERR_IO;
    archive_count(b, t, &u.counters);
    return 0;
}

static void attempt_record(struct auto_backup *b, const struct attempt *t, int rc)
{
    if (rc == 0) {
        age_set(b, env_now_ns(b->env) - t->began_ns);
        if (b->stored_index != 0) /* else the cluster is new, and there is no backup */
            b->health.current_wall_ns = env_wall_ns(b->env) - (int64_t)b->health.age_ns;
        b->health.error.text[0] = '\0';
    } else if (rc == ERR_NOT_LEADER) {
        b->term = 0;
    } else {
        b->counters.uploads_failed++;
        b->health.error = t->why;
        env_error(b->env, "uploader", "failed to upload to %s: %s", objstore_destination(b->store),
                  t->why.text);
    }
}

/* Returns 0 or ERR_CANCELED. */
static int attempt_run(struct auto_backup *b)
{
    struct attempt t = {.began_ns = env_now_ns(b->env),
                        .before = archive_counters(b->archive),
                        .request_count = b->request_count};

    b->health.needs_backup = has_data(b);
    b->repairs_export = false;
    b->counters.uploading = true;
    const int rc = backup_store(b, &t);
    b->counters.uploading = false;
    if (rc == ERR_CANCELED)
        return rc;
    attempt_record(b, &t, rc);
    b->due_ns = env_now_ns(b->env) + interval_ns(b);
    requests_answer(b, t.request_count, rc, t.why.text);
    return 0;
}

/* ---- the schedule ---------------------------------------------------------------------------- */

/* Lists the store, to find the age of the last backup. Returns 0 or ERR_CANCELED. */
static int term_begin(struct auto_backup *b, uint64_t term)
{
    struct update u;

    b->term = term;
    b->health.needs_backup = has_data(b);
    TRY(archive_await(b, false, &u));
    const struct archive_counters *c = &u.counters;
    /* With segments, a snapshot does not tell when the last export was made. */
    const bool knows_last = c->snapshot_ms != 0 && !c->is_partial && !b->settings.archive;
    if (c->newest_ms != 0 && c->newest_index < catalog_last_change(node_catalog(b->node), 0))
        age_set(b, age_of(b, c->newest_ms));
    b->due_ns = env_now_ns(b->env);
    if (u.rc == 0 && knows_last)
        b->due_ns += interval_ns(b) - min_u64(interval_ns(b), age_of(b, c->snapshot_ms));
    if (u.rc == ERR_NOT_LEADER)
        b->term = 0;
    else if (u.rc != 0)
        b->health.error = u.why;
    else
        backup_verify_on_listing(b->verify);
    return 0;
}

/* Does what is due now. Returns 0 or ERR_CANCELED. */
static int schedule_step(struct auto_backup *b)
{
    const struct node_export_position now = node_export_position(b->node);

    if (!now.leads) {
        b->term = 0;
        b->health.needs_backup = false;
        age_set(b, 0);
        requests_answer(b, b->request_count, ERR_NOT_LEADER, NULL);
        return 0;
    }
    if (b->term != now.term)
        return term_begin(b, now.term);
    if (b->request_count > 0 || b->repairs_export || env_now_ns(b->env) >= b->due_ns)
        return attempt_run(b);
    return 0;
}

/* Waits until something may be due. Returns 0 or ERR_CANCELED. */
static int schedule_await(struct auto_backup *b)
{
    uint64_t until_ns = env_now_ns(b->env) + min_u64(interval_ns(b), WATCH_MS * ENV_MS_NS);

    if (b->request_count > 0)
        return env_proc_sleep(&b->proc, 0);
    if (b->term != 0)
        until_ns = min_u64(until_ns, b->due_ns);
    const int rc = env_proc_wait(&b->proc, until_ns);
    return rc == ERR_TIMEOUT ? 0 : rc;
}

int auto_backup_now(struct auto_backup *b, api_backup_done_fn *done, void *ctx,
                    struct err_text *why)
{
    if (!b->node)
        return err_set(why, ERR_NOT_READY, "the node is stopping");
    if (b->request_count == REQUESTS_MAX)
        return err_set(why, ERR_BUSY, "too many requests wait for a backup: try again");
    b->requests[b->request_count++] = (struct backup_request){done, ctx};
    env_proc_wake(&b->proc);
    return 0;
}

uint64_t auto_backup_rival(const struct auto_backup *b)
{
    return is_open(b) && b->node ? archive_counters(b->archive).rival_id : 0;
}

bool auto_backup_is_owner(const struct auto_backup *b)
{
    return is_open(b) && b->node && archive_counters(b->archive).is_owner;
}

void auto_backup_take_over(struct auto_backup *b, uint64_t rival_id)
{
    if (is_open(b) && b->node)
        archive_take_over(b->archive, rival_id);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static int store_open(void *backup, struct err_text *why)
{
    struct auto_backup *b = backup;
    const int rc =
        objstore_open(b->env, b->config.path, OBJSTORE_BACKUP, &b->settings, &b->store, why);

    objstore_count_stalls(b->store, &b->stalls);
    return rc;
}

static int conditions_test(void *backup, struct err_text *)
{
    struct auto_backup *b = backup;

    if (b->settings.exports && !b->settings.timestamp)
        objstore_conditions_test(b->store, &b->proc.cancel);
    return 0;
}

static void export_replace(void *ctx, const struct export_defect *defect)
{
    struct auto_backup *b = ctx;

    backup_export_replace(b->export, defect);
    b->repairs_export = true;
}

static int verify_start(struct auto_backup *b)
{
    const struct backup_verify_config config = {.env = b->env,
                                                .node = b->node,
                                                .archive = b->archive,
                                                .path = b->config.path,
                                                .dir = b->config.dir,
                                                .settings = &b->settings,
                                                .export_replace = export_replace,
                                                .ctx = b};

    b->verify = backup_verify_start(&config);
    return b->verify ? 0 : ERR_NOMEM;
}

static int export_create(struct auto_backup *b)
{
    const struct backup_export_config config = {.proc = &b->proc,
                                                .node = b->node,
                                                .dir = b->config.dir,
                                                .store = b->store,
                                                .settings = &b->settings};

    b->export = backup_export_create(&config);
    return b->export ? 0 : ERR_NOMEM;
}

static int service_open(struct auto_backup *b, struct err_text *why)
{
    char interval[32];

    TRY(env_proc_job(&b->proc, ENV_LANE_READ, store_open, b, why));
    if (b->settings.exports)
        TRY(export_create(b));
    TRY(archive_start(b->env, b->node, b->config.path, b->config.dir, &b->settings, &b->archive));
    TRY(verify_start(b));
    age_set(b, 0);
    b->counters.upload_interval_ns = (uint64_t)b->settings.interval_ns;
    interval[http_duration_text(b->settings.interval_ns, interval)] = '\0';
    env_log(b->env, "uploader", "starting upload to %s every %s%s", objstore_destination(b->store),
            interval, b->settings.recipients.count > 0 ? ", encrypted" : "");
    return env_proc_job(&b->proc, ENV_LANE_READ, conditions_test, b, NULL);
}

static void service_run(void *backup)
{
    struct auto_backup *b = backup;
    struct err_text why = {""};

    const int rc = service_open(b, &why);
    if (rc != 0 && !env_proc_is_stopping(&b->proc))
        b->config.failed(b->config.ctx, text_or(why.text, err_text_of(rc)));
    if (rc != 0)
        return;
    while (!b->is_finishing)
        if (schedule_step(b) != 0 || schedule_await(b) != 0)
            return;
}

int auto_backup_check_config(struct env *e, const char *path, bool writes, struct err_text *why)
{
    struct objstore_config settings;
    struct objstore *store = NULL;

    int rc =
        objstore_open(e, path, writes ? OBJSTORE_BACKUP : OBJSTORE_LIST, &settings, &store, why);
    if (rc == 0 && writes)
        rc = objstore_write_test(store, why);
    objstore_free(store);
    return rc;
}

int auto_backup_start(struct env *e, struct node *n, const struct auto_backup_config *config,
                      struct auto_backup **out)
{
    struct auto_backup *b = mem_zalloc(sizeof(*b));
    if (!b)
        return ERR_NOMEM;
    b->env = e;
    b->node = n;
    b->config = *config;
    env_proc_init(&b->proc, e);
    if (env_proc_start(&b->proc, service_run, NULL, b) != 0) {
        mem_free(b);
        return ERR_NOMEM;
    }
    *out = b;
    return 0;
}

bool auto_backup_finish(struct auto_backup *b, void (*done)(void *ctx), void *ctx)
{
    b->is_finishing = is_open(b) && archive_finish(b->archive, done, ctx);
    return b->is_finishing;
}

static void part_stopped(void *backup)
{
    struct auto_backup *b = backup;

    if (--b->stop.waits == 0)
        b->stop.done(b->stop.ctx);
}

void auto_backup_stop(struct auto_backup *b, void (*stopped)(void *ctx), void *ctx)
{
    b->stop.done = stopped;
    b->stop.ctx = ctx;
    b->stop.waits = 1;
    env_proc_stop(&b->proc, part_stopped, b);
    if (b->verify) {
        b->stop.waits++;
        backup_verify_stop(b->verify, part_stopped, b);
    }
    if (b->archive) {
        b->stop.waits++;
        archive_stop(b->archive, part_stopped, b);
    }
    b->node = NULL;
    requests_answer(b, b->request_count, ERR_NOT_READY, "the node is stopping");
}

void auto_backup_destroy(struct auto_backup *b)
{
    if (!b)
        return;
    ASSERT(!env_proc_is_running(&b->proc));
    backup_verify_destroy(b->verify);
    archive_destroy(b->archive);
    backup_export_destroy(b->export);
    objstore_free(b->store);
    mem_free(b);
}

/* ---- reports --------------------------------------------------------------------------------- */

void auto_backup_status(const struct auto_backup *b, struct buf *out)
{
    struct json_writer w;
    char text[32], time[DATE_WALL_TEXT_MAX];
    if (!is_open(b))
        return;
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    if (b->settings.archive) {
        json_key_str(&w, "archive");
        archive_status(b->archive, &w);
    }
    json_put_u64(&w, "databases_index", b->stored_index);
    json_put_text(&w, "last_current_time", date_wall_text(b->health.current_wall_ns, false, time));
    if (b->health.error.text[0] != '\0')
        json_put_text(&w, "last_error", b->health.error.text);
    (void)snprintf(text, sizeof(text), "%llu", (unsigned long long)b->last_index);
    json_put_text(&w, "last_index", text);
    json_put_slice(&w, "last_upload_duration",
                   slice_of(text, http_duration_text((int64_t)b->last_ns, text)));
    json_put_text(&w, "last_upload_time", date_wall_text(b->counters.upload_wall_ns, false, time));
    json_put_text(&w, "upload_destination", objstore_destination(b->store));
    json_put_slice(&w, "upload_interval",
                   slice_of(text, http_duration_text(b->settings.interval_ns, text)));
    backup_verify_status(b->verify, &w);
    json_object_end(&w);
}

/* The leader may have no -auto-backup, or another store, and then sees nothing wrong. */
static void follower_health(const struct auto_backup *b, struct health *h)
{
    const uint64_t stopped_s = archive_counters(b->archive).stopped_ns / ENV_S_NS;
    const int64_t interval_ns =
        b->settings.archive ? b->settings.archive_interval_ns : b->settings.interval_ns;

    if (stopped_s > 2 * ((uint64_t)interval_ns / ENV_S_NS) + SLACK_S)
        health_raise(h, HEALTH_BACKUP_OLD, NULL,
                     "%s lacks the changes of %llu minutes: check that the leader has the same "
                     "-auto-backup",
                     objstore_destination(b->store), (unsigned long long)(stopped_s / 60));
}

void auto_backup_health(const struct auto_backup *b, struct health *h)
{
    enum { HUNG_S = 30, LOSS_SHOWN_MS = 6 * 3600 * 1000 };
    struct api_transfers t;

    if (!is_open(b) || !b->node)
        return;
    if (!is_leader(b)) { /* the errors of a former leader are out of date */
        follower_health(b, h);
        return;
    }
    const struct archive_counters stored = archive_counters(b->archive);
    if (stored.rival_id != 0)
        health_raise(h, HEALTH_BACKUP_DISPUTED, NULL,
                     "%s %s %016llx, so %s. To choose this cluster, run: rqlited recover -replace "
                     "%016llx URL",
                     objstore_destination(b->store),
                     stored.is_owner ? "is also claimed by" : "belongs to",
                     (unsigned long long)stored.rival_id,
                     stored.is_owner ? "restores refuse" : "nothing is uploaded",
                     (unsigned long long)stored.rival_id);
    auto_backup_counters(b, &t);
    if (b->health.error.text[0] != '\0')
        health_raise(h, HEALTH_BACKUP_FAILING, NULL, "the upload to %s has failed: %s",
                     objstore_destination(b->store), b->health.error.text);
    if (archive_error(b->archive)[0] != '\0')
        health_raise(h, HEALTH_BACKUP_FAILING, NULL, "the log archive fails: %s",
                     archive_error(b->archive));
    if (env_other_disk_wait_ns(b->env) >= HUNG_S * ENV_S_NS)
        health_raise(h, HEALTH_BACKUP_FAILING, NULL,
                     "a file outside the data directory has not responded for more than %d s",
                     HUNG_S);
    if (atomic_load(&b->stalls) > 0 || archive_is_stalled(b->archive))
        health_raise(h, HEALTH_BACKUP_FAILING, NULL,
                     "a request to %s has timed out, and is being repeated",
                     objstore_destination(b->store));
    backup_verify_health(b->verify, h);
    if (t.backup_age_ns / ENV_S_NS > 2 * (t.upload_interval_ns / ENV_S_NS) + SLACK_S)
        health_raise(h, HEALTH_BACKUP_OLD, NULL, "the backup lacks the changes of %llu minutes",
                     (unsigned long long)(t.backup_age_ns / ENV_S_NS / 60));
    if (t.archive_lag > 0 &&
        (uint64_t)env_wall_ns(b->env) / ENV_S_NS > t.archive_success_s + SLACK_S)
        health_raise(h, HEALTH_BACKUP_OLD, NULL, "the log archive lacks %llu entries",
                     (unsigned long long)t.archive_lag);
    if (stored.gaps > 0)
        health_raise(h, HEALTH_BACKUP_DAMAGED, NULL,
                     "the log archive has a gap, so some moments cannot be restored");
    if (stored.vanished_ms != 0 &&
        stored.vanished_ms + LOSS_SHOWN_MS > (uint64_t)env_wall_ns(b->env) / ENV_MS_NS)
        health_raise(h, HEALTH_BACKUP_DAMAGED, NULL,
                     "all snapshots have vanished from the store, so the earlier moments cannot be "
                     "restored: find out who has deleted them");
}

void auto_backup_counters(const struct auto_backup *b, struct api_transfers *out)
{
    *out = b->counters;
    out->backup_age_ns = b->health.age_ns + (env_now_ns(b->env) - b->health.age_at_ns);
    /* No backup is known, so the age must not count from the start of this process. */
    if (b->health.needs_backup && archive_counters(b->archive).snapshot_ms == 0)
        out->backup_age_ns = age_of(b, 0);
    if (is_open(b))
        out->verification = backup_verify_counters(b->verify);
    if (!is_open(b) || !b->settings.archive)
        return;
    const struct archive_counters c = archive_counters(b->archive);
    out->archives = true;
    out->archive_index = c.index;
    out->archive_lag = c.lag;
    out->archive_failures = c.failures;
    out->archive_gaps = c.gaps;
    out->archive_success_s = c.success_ms / 1000;
}
