/* backup_verify.c — the schedule of verifications, and the repairs that they ask for.
 *
 *   wait ─► read all objects ─► request repairs ─► the uploader stores a snapshot ─► read what is new
 *
 * Nothing about a verification is stored, so a process makes its first one soon after it has become
 * leader (docs/decisions/0078). */
#include "backup_verify.h"

#include <rq/archive/verify.h>
#include <rq/env_task.h>
#include <rq/json/fields.h>
#include <rq/node/export.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum {
    WATCH_MAX_S = 10,
    DELAY_MAX_S = 300, /* after an election, and after the first failure */
    DOWNLOAD_LIMIT_S = 60,
    REPAIRS_MAX = 3, /* in one interval, because a store may damage every upload */
    SHOWN_MAX = 16,
};

struct backup_verify {
    struct backup_verify_config config;
    char download_path[DB_PATH_MAX];

    struct env_task task; /* its job owns the next two fields while it runs */
    struct archive_verifier verifier;
    struct archive_report found;

    uint64_t term;     /* in which this node was last seen as leader */
    uint64_t due_ns;   /* of the next verification of all objects */
    uint64_t retry_ns; /* of the continuation after a failure; 0: none */
    uint64_t pause_ns; /* before that continuation; doubled with each failure */
    uint32_t repairs;  /* in this interval */
    bool awaits_repair;
    uint64_t snapshots; /* that the uploader had stored when the repair was requested */

    struct archive_report report; /* of the last complete verification */
    uint64_t report_ms;           /* its end; 0: there was none */
    uint64_t intact, damaged, failed;
    struct err_text error; /* of a later one; "": none */
};

static void watch(void *ctx);

/* ---- in the lane ----------------------------------------------------------------------------- */

/* The identity file may be named for restores, but be absent from the nodes. */
static int verify_run(void *ctx)
{
    struct backup_verify *v = ctx;
    struct archive_access access = {.env = v->config.env,
                                    .download_path = v->download_path,
                                    .timeout_ns = DOWNLOAD_LIMIT_S * (int64_t)ENV_S_NS,
                                    .cancel = &v->task.cancel};
    struct objstore_config settings;
    struct err_text unused;
    int rc = objstore_open(access.env, v->config.path, OBJSTORE_READ_BACKUP, &settings,
                           &access.store, &unused);

    if (rc != 0)
        rc = objstore_open(access.env, v->config.path, OBJSTORE_BACKUP, &settings, &access.store,
                           &v->task.why);
    if (rc != 0)
        return rc;
    access.identities = settings.identities;
    access.allow_plaintext = settings.archive_allow_plaintext;
    objstore_download_limit(access.store, v->config.settings->verify_bytes_per_s);
    v->verifier.access = &access;
    rc = archive_verify(&v->verifier, &v->found, &v->task.why);
    v->verifier.access = NULL;
    objstore_free(access.store);
    return rc;
}

/* ---- steps ----------------------------------------------------------------------------------- */

/* Returns a tenth of the interval, but at most max_s. */
static uint64_t short_ns(const struct backup_verify *v, uint64_t max_s)
{
    return min_u64((uint64_t)v->config.settings->verify_interval_ns / 10, max_s * ENV_S_NS);
}

static void watch_later(struct backup_verify *v)
{
    env_task_after(&v->task, short_ns(v, WATCH_MAX_S), watch);
}

/* The node has only the present state of each database, and the end of the log. */
static bool can_replace(const struct backup_verify *v, const struct archive_finding *f)
{
    if (f->is_warning)
        return false;
    if (f->object.kind == ARCHIVE_SEGMENT)
        return f->object.base + 1 >= node_export_first_index(v->config.node);
    return f->concerns_newest || f->object.kind == ARCHIVE_END;
}

/* Returns false if nothing can be repaired. Any new snapshot uploads the images that are missing. */
static bool repairs_request(struct backup_verify *v)
{
    const struct archive_object manifest = {.cluster_id = v->verifier.cluster_id,
                                            .kind = ARCHIVE_MANIFEST};
    bool has_requested = v->report.lacks_newest;

    if (v->report.lacks_newest)
        archive_replace(v->config.archive, &manifest);
    for (size_t i = 0; i < v->report.finding_count; i++) {
        if (can_replace(v, &v->report.findings[i])) {
            archive_replace(v->config.archive, &v->report.findings[i].object);
            has_requested = true;
        }
    }
    return has_requested;
}

static void report_take(struct backup_verify *v)
{
    struct env *e = v->config.env;
    struct archive_report *r = &v->report;

    archive_report_fini(r);
    *r = v->found;
    v->found = (struct archive_report){.ranges = NULL};
    v->report_ms = (uint64_t)env_wall_ns(e) / ENV_MS_NS;
    v->error.text[0] = '\0';
    v->intact += r->problems == 0;
    v->damaged += r->problems > 0;
    for (size_t i = 0; i < r->finding_count; i++)
        if (!r->findings[i].is_warning)
            env_error(e, "archive", "the backup has a problem: %s", r->findings[i].text.text);
    env_log(e, "archive", "verified %" PRIu64 " objects of the backup; problems: %" PRIu64,
            r->objects, r->problems);
}

static void verified(void *ctx)
{
    struct backup_verify *v = ctx;

    watch_later(v);
    if (v->task.rc != 0) {
        v->failed++;
        (void)err_set(&v->error, 0, "%s", text_or(v->task.why.text, err_text_of(v->task.rc)));
        env_warn(v->config.env, "archive", "failed to verify the backup: %s", v->error.text);
        v->retry_ns = env_now_ns(v->config.env) + v->pause_ns;
        v->pause_ns *= 2;
        return;
    }
    report_take(v);
    v->snapshots = archive_counters(v->config.archive).snapshots;
    v->awaits_repair = v->repairs++ < REPAIRS_MAX && repairs_request(v);
    if (!v->awaits_repair)
        archive_verifier_reset(&v->verifier);
}

static void watch(void *ctx)
{
    struct backup_verify *v = ctx;
    const struct node_export_position at = node_export_position(v->config.node);
    const struct archive_counters stored = archive_counters(v->config.archive);
    const uint64_t now_ns = env_now_ns(v->config.env);

    if (at.leads && at.term != v->term) {
        if (v->term == 0 || v->report.problems > 0) /* another leader may have repaired them */
            v->due_ns = now_ns + short_ns(v, DELAY_MAX_S);
        v->term = at.term;
    }
    if (v->verifier.cluster_id != stored.branch_id)
        v->verifier.known_index = 0;
    v->verifier.cluster_id = stored.branch_id;
    if (stored.has_end_marker) /* before that, the first backup is unfinished */
        v->verifier.known_index = max_u64(v->verifier.known_index, stored.newest_index);
    const bool is_due = now_ns >= v->due_ns;
    const bool continues = (v->awaits_repair && stored.snapshots > v->snapshots) ||
                           (v->retry_ns != 0 && now_ns >= v->retry_ns);
    if (!at.leads || v->verifier.known_index == 0 || !(is_due || continues)) {
        watch_later(v);
        return;
    }
    if (is_due) {
        archive_verifier_reset(&v->verifier);
        v->due_ns = now_ns + (uint64_t)v->config.settings->verify_interval_ns;
        v->pause_ns = short_ns(v, DELAY_MAX_S);
        v->repairs = 0;
    }
    v->awaits_repair = false;
    v->retry_ns = 0;
    env_task_run(&v->task, ENV_LANE_READ, verify_run, verified);
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct backup_verify *backup_verify_start(const struct backup_verify_config *config)
{
    struct backup_verify *v = mem_zalloc(sizeof(*v));

    if (!v)
        return NULL;
    v->config = *config;
    v->verifier.node_dir = config->dir;
    v->verifier.has_timestamps = config->settings->timestamp;
    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(v->download_path, sizeof(v->download_path), "%s/rqlite-backup-temp-verify",
                   config->dir);
    env_task_init(&v->task, config->env, v);
    if (config->settings->verify_interval_ns > 0)
        watch_later(v);
    return v;
}

void backup_verify_stop(struct backup_verify *v, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&v->task, NULL, stopped, ctx);
}

void backup_verify_destroy(struct backup_verify *v)
{
    if (!v)
        return;
    archive_verifier_reset(&v->verifier);
    archive_report_fini(&v->found);
    archive_report_fini(&v->report);
    mem_free(v);
}

/* ---- reports --------------------------------------------------------------------------------- */

/* After a loss, later uploads count only when they are verified: they may depend on the lost object. */
struct api_verification backup_verify_counters(const struct backup_verify *v)
{
    const struct archive_counters stored = archive_counters(v->config.archive);
    const struct archive_report *r = &v->report;
    const struct archive_range newest =
        r->range_count > 0 ? r->ranges[r->range_count - 1] : (struct archive_range){.last = 0};
    const bool is_in_doubt = r->lacks_newest || stored.is_partial;

    return (struct api_verification){
        .interval_ns = (uint64_t)v->config.settings->verify_interval_ns,
        .restorable_index = is_in_doubt ? newest.last : stored.newest_index,
        .restorable_ms = is_in_doubt ? max_u64(newest.first_ms, newest.last_ms) : stored.newest_ms,
        .verified_index = newest.last,
        .verified_ms = v->report_ms,
        .problems = r->problems,
        .lacks_newest = r->lacks_newest,
        .intact = v->intact,
        .damaged = v->damaged,
        .failed = v->failed};
}

void backup_verify_status(const struct backup_verify *v, struct json_writer *w)
{
    const struct api_verification c = backup_verify_counters(v);
    char text[ARCHIVE_TIME_MAX];

    json_put_u64(w, "restorable_index", c.restorable_index);
    if (c.restorable_ms != 0)
        json_put_text(w, "restorable_time", archive_time_text(c.restorable_ms, text));
    if (c.interval_ns == 0)
        return;
    json_key_str(w, "verification");
    json_object_begin(w);
    json_put_u64(w, "runs", c.intact + c.damaged);
    json_put_u64(w, "runs_with_problems", c.damaged);
    if (v->error.text[0] != '\0')
        json_put_text(w, "error", v->error.text);
    if (c.verified_ms != 0) {
        json_put_text(w, "time", archive_time_text(c.verified_ms, text));
        json_put_u64(w, "index", c.verified_index);
        archive_report_write(&v->report, SHOWN_MAX, w);
    }
    json_object_end(w);
}

void backup_verify_problem(const struct backup_verify *v, struct err_text *out)
{
    if (v->report.problems > 0 && v->report.lacks_newest)
        (void)err_set(out, 0, "The newest backup cannot be restored: %.300s.",
                      v->report.findings[0].text.text);
    else if (v->report.problems > 0)
        (void)err_set(out, 0, "An older part of the backup is lost: %.300s.",
                      v->report.findings[0].text.text);
    else if (v->error.text[0] != '\0')
        (void)err_set(out, 0, "The backup cannot be verified: %.300s.", v->error.text);
}
