/* backup_verify.c — the schedule of verifications, and the repairs that they ask for.
 *
 *   wait ─► read all objects ─► request repairs ─► the uploader stores a snapshot ─► read what is new
 *
 * The result and the time of the next verification are kept in a note in the store, which each new
 * leader loads. So restarts and elections neither postpone nor repeat one
 * (internals/backups.md, "Verification"). */
#include "backup_verify.h"

#include "backup_note.h"
#include <rq/archive/verify.h>
#include <rq/env_proc.h>
#include <rq/json/fields.h>
#include <rq/node/export.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum {
    WATCH_MAX_S = 10,
    DELAY_MAX_S = 300,          /* before the first verification, and after the first failure */
    CLOCK_SLACK_MS = 60 * 1000, /* by which a time may be in the future without counting as wrong */
    DOWNLOAD_LIMIT_S = 60,
    REPAIRS_MAX = 3, /* in one interval, because a store may damage every upload */
    SHOWN_MAX = 16,
};

struct backup_verify {
    struct backup_verify_config config;
    char download_path[DB_PATH_MAX];
    struct env_proc proc; /* it runs only if verifications are configured */
    bool is_busy;         /* it does not merely wait for the next one */

    /* What a continuation does not read again. Jobs use these. */
    struct archive_verifier verifier;
    struct export_check export;
    bool export_is_intact;

    uint64_t term;     /* of the schedule */
    uint64_t due_ns;   /* of the next verification of all objects; 0: none yet */
    uint64_t retry_ns; /* of the continuation after a failure; 0: none */
    uint64_t pause_ns; /* before that continuation; doubled with each failure */
    uint32_t repairs;  /* in this interval */
    bool awaits_repair, awaits_export;
    uint64_t exports, exports_before; /* calls of backup_verify_on_export; before the last job */
    uint64_t snapshots; /* that the uploader had stored when the repair was requested */

    struct archive_report report; /* of the last complete verification */
    uint64_t report_ms;           /* its end; 0: there was none */
    uint64_t report_known_ns;     /* monotonic time since which this process has the report */
    uint64_t intact, damaged, failed;
    uint64_t damaged_ns;   /* when a verification last found a problem */
    struct err_text error; /* of a later one; "": none */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* The times of a note, as Unix times; 0: none. */
struct note_times {
    uint64_t verified_ms, due_ms;
};

/* A job, with what it has read. */
struct reading {
    struct backup_verify *verify;
    struct archive_report report;
    struct note_times times; /* only of a note */
};

struct writing {
    struct backup_verify *verify;
    struct buf note;
};

static void reading_fini(struct reading *r)
{
    archive_report_fini(&r->report);
}

static void access_close(struct archive_access *a)
{
    objstore_free(a->store);
}

static int access_open(struct backup_verify *v, struct archive_access *a, struct err_text *why)
{
    struct objstore_config settings;

    *a = (struct archive_access){.env = v->config.env,
                                 .download_path = v->download_path,
                                 .timeout_ns = DOWNLOAD_LIMIT_S * (int64_t)ENV_S_NS,
                                 .cancel = &v->proc.cancel};
    TRY(objstore_open(a->env, v->config.path, OBJSTORE_VERIFY, &settings, &a->store, why));
    a->identities = settings.identities;
    a->allow_plaintext = settings.archive_allow_plaintext;
    objstore_download_limit(a->store, v->config.settings->verify_bytes_per_s);
    return 0;
}

static const char *note_name(const struct backup_verify *v, char out[ARCHIVE_NAME_MAX])
{
    (void)snprintf(out, ARCHIVE_NAME_MAX, "%016" PRIx64 "-verification.note",
                   v->verifier.cluster_id);
    return out;
}

static int note_take(void *reading, const struct json_value *note)
{
    struct reading *r = reading;

    r->times.verified_ms = json_member_u64(note, "verified_ms");
    r->times.due_ms = json_member_u64(note, "due_ms");
    return archive_report_read(&r->report, note);
}

static int note_read(void *reading, struct err_text *why)
{
    struct reading *r = reading;
    [[gnu::cleanup(access_close)]] struct archive_access a = {};
    char name[ARCHIVE_NAME_MAX];

    TRY(access_open(r->verify, &a, why));
    return backup_note_load(&a, note_name(r->verify, name), note_take, r, why);
}

static int note_write(void *writing, struct err_text *why)
{
    const struct writing *w = writing;
    [[gnu::cleanup(access_close)]] struct archive_access a = {};
    char name[ARCHIVE_NAME_MAX];

    TRY(access_open(w->verify, &a, why));
    return backup_note_store(&a, note_name(w->verify, name), &w->note, why);
}

static int export_verify(struct backup_verify *v, struct archive_access *a, struct err_text *why)
{
    v->export = (struct export_check){.access = a,
                                      .cluster_id = v->verifier.cluster_id,
                                      .has_timestamps = v->verifier.has_timestamps,
                                      .node_dir = v->config.dir};
    const int rc = export_check_run(&v->export, why);
    v->export.access = NULL;
    v->export_is_intact = rc == 0 && v->export.finding.text.text[0] == '\0';
    return rc;
}

static int objects_verify(void *reading, struct err_text *why)
{
    struct reading *r = reading;
    struct backup_verify *v = r->verify;
    [[gnu::cleanup(access_close)]] struct archive_access a = {};

    TRY(access_open(v, &a, why));
    v->verifier.access = &a;
    const int rc = archive_verify(&v->verifier, &r->report, why);
    v->verifier.access = NULL;
    if (rc != 0 || !v->config.settings->exports)
        return rc;
    if (!v->export_is_intact)
        TRY(export_verify(v, &a, why));
    r->report.objects += v->export.was_read;
    r->report.undecrypted += v->export.is_undecrypted;
    return v->export_is_intact ? 0 : archive_report_add(&r->report, &v->export.finding);
}

/* ---- the note -------------------------------------------------------------------------------- */

/* Returns a tenth of the interval, but at most max_s. */
static uint64_t short_ns(const struct backup_verify *v, uint64_t max_s)
{
    return min_u64((uint64_t)v->config.settings->verify_interval_ns / 10, max_s * ENV_S_NS);
}

static uint64_t now_ms(const struct backup_verify *v)
{
    return (uint64_t)env_wall_ns(v->config.env) / ENV_MS_NS;
}

/* If the clock was ahead at a verification, its time would hide that later ones are overdue. */
static uint64_t verified_ms(const struct backup_verify *v)
{
    const uint64_t age_ms = (env_now_ns(v->config.env) - v->report_known_ns) / ENV_MS_NS;
    const uint64_t latest_ms = max_u64(now_ms(v), age_ms) - age_ms;

    return v->report_ms > latest_ms + CLOCK_SLACK_MS ? latest_ms : v->report_ms;
}

/* Takes the content of *report. */
static void report_replace(struct backup_verify *v, struct archive_report *report, uint64_t ms)
{
    archive_report_fini(&v->report);
    v->report = *report;
    *report = (struct archive_report){.ranges = NULL};
    v->report_ms = ms;
    v->report_known_ns = env_now_ns(v->config.env);
    v->error.text[0] = '\0';
}

/* The next leader does not know which repairs are unfinished, so it must verify at once. */
static void note_encode(const struct backup_verify *v, struct buf *note)
{
    const bool is_unfinished = v->awaits_repair || v->awaits_export || v->report.lacks_newest;
    const uint64_t left_ns = v->due_ns - min_u64(v->due_ns, env_now_ns(v->config.env));
    struct json_writer w;

    json_writer_init(&w, note, false, 0);
    json_object_begin(&w);
    json_put_u64(&w, "verified_ms", verified_ms(v));
    json_put_u64(&w, "due_ms", now_ms(v) + (is_unfinished ? 0 : left_ns / ENV_MS_NS));
    archive_report_write(&v->report, SHOWN_MAX, &w);
    json_object_end(&w);
}

static void note_save(struct backup_verify *v)
{
    struct writing w = {.verify = v};
    struct err_text why = {""};

    buf_init(&w.note, BACKUP_NOTE_BYTES_MAX);
    note_encode(v, &w.note);
    const int rc = env_proc_job(&v->proc, ENV_LANE_READ, note_write, &w, &why);
    buf_fini(&w.note);
    if (rc != 0 && !env_proc_is_stopping(&v->proc))
        env_warn(v->config.env, "archive", "cannot store the schedule of verifications: %s",
                 text_or(why.text, err_text_of(rc)));
}

static void schedule_first(struct backup_verify *v)
{
    if (v->due_ns == 0)
        v->due_ns = env_now_ns(v->config.env) + short_ns(v, DELAY_MAX_S);
}

/* A time that is too far in the future is from a wrong clock, or from a longer interval. */
static void schedule_adopt(struct backup_verify *v, struct reading *note)
{
    const struct note_times t = note->times;
    const uint64_t interval_ms = (uint64_t)v->config.settings->verify_interval_ns / ENV_MS_NS;
    const uint64_t left_ms = t.due_ms - min_u64(t.due_ms, now_ms(v));

    v->due_ns = env_now_ns(v->config.env);
    if (t.verified_ms > now_ms(v) + CLOCK_SLACK_MS)
        return;
    if (left_ms <= interval_ms + min_u64(interval_ms / 10, CLOCK_SLACK_MS))
        v->due_ns += min_u64(left_ms, interval_ms) * ENV_MS_NS;
    if (t.verified_ms > verified_ms(v))
        report_replace(v, &note->report, t.verified_ms);
    else if (t.verified_ms < verified_ms(v)) /* it is not known which report is the later one */
        v->due_ns = env_now_ns(v->config.env);
}

/* Returns true if the schedule is that of a note now. */
static bool term_begin(struct backup_verify *v, uint64_t term)
{
    [[gnu::cleanup(reading_fini)]] struct reading note = {.verify = v};
    struct err_text unused = {""};

    v->term = term;
    const int rc = env_proc_job(&v->proc, ENV_LANE_READ, note_read, &note, &unused);
    if (rc == 0 && note.times.due_ms != 0) {
        schedule_adopt(v, &note);
        return true;
    }
    schedule_first(v);
    if (v->report.problems > 0) /* another leader may have repaired them */
        v->due_ns = env_now_ns(v->config.env);
    if (rc == 0 && archive_error(v->config.archive)[0] == '\0')
        note_save(v); /* so that a restart does not begin the delay again */
    return false;
}

/* ---- a verification -------------------------------------------------------------------------- */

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

static void repairs_begin(struct backup_verify *v)
{
    const bool may_repair = v->repairs++ < REPAIRS_MAX;

    v->snapshots = archive_counters(v->config.archive).snapshots;
    v->awaits_repair = may_repair && repairs_request(v);
    v->awaits_export = may_repair && v->export.defect.exists;
    if (v->awaits_export)
        v->config.export_replace(v->config.ctx, &v->export.defect);
    if (!v->awaits_repair && !v->awaits_export)
        archive_verifier_reset(&v->verifier);
}

static void report_take(struct backup_verify *v, struct archive_report *report)
{
    struct env *e = v->config.env;
    const struct archive_report *r = &v->report;

    report_replace(v, report, now_ms(v));
    v->intact += r->problems == 0;
    v->damaged += r->problems > 0;
    if (r->problems > 0)
        v->damaged_ns = env_now_ns(v->config.env);
    for (size_t i = 0; i < r->finding_count; i++)
        if (!r->findings[i].is_warning)
            env_error(e, "archive", "the backup has a problem: %s", r->findings[i].text.text);
    env_log(e, "archive", "verified %" PRIu64 " objects of the backup; problems: %" PRIu64,
            r->objects, r->problems);
}

static void failure_record(struct backup_verify *v, const char *why)
{
    v->failed++;
    (void)err_set(&v->error, 0, "%s", why);
    env_warn(v->config.env, "archive", "failed to verify the backup: %s", v->error.text);
    v->retry_ns = env_now_ns(v->config.env) + v->pause_ns;
    v->pause_ns *= 2;
}

static void verification_run(struct backup_verify *v)
{
    [[gnu::cleanup(reading_fini)]] struct reading found = {.verify = v};
    struct err_text why = {""};

    v->awaits_repair = v->awaits_export = false;
    v->exports_before = v->exports;
    v->retry_ns = 0;
    const int rc = env_proc_job(&v->proc, ENV_LANE_READ, objects_verify, &found, &why);
    if (env_proc_is_stopping(&v->proc))
        return;
    if (rc != 0) {
        failure_record(v, text_or(why.text, err_text_of(rc)));
        return;
    }
    report_take(v, &found.report);
    repairs_begin(v);
    note_save(v);
}

/* ---- the schedule ---------------------------------------------------------------------------- */

/* Returns true if this node leads, and the store has a complete backup. */
static bool may_verify(struct backup_verify *v)
{
    const struct archive_counters stored = archive_counters(v->config.archive);

    if (v->verifier.cluster_id != stored.branch_id)
        v->verifier.known_index = 0;
    v->verifier.cluster_id = stored.branch_id;
    if (stored.has_end_marker) /* before that, the first backup is unfinished */
        v->verifier.known_index = max_u64(v->verifier.known_index, stored.newest_index);
    return node_export_position(v->config.node).leads && v->verifier.known_index != 0;
}

/* The next verification reads all objects. */
static void interval_begin(struct backup_verify *v)
{
    archive_verifier_reset(&v->verifier);
    v->due_ns = env_now_ns(v->config.env) + (uint64_t)v->config.settings->verify_interval_ns;
    v->pause_ns = short_ns(v, DELAY_MAX_S);
    v->repairs = 0;
    v->export_is_intact = false;
}

static bool continuation_is_due(const struct backup_verify *v)
{
    return (v->awaits_repair && archive_counters(v->config.archive).snapshots > v->snapshots) ||
           (v->awaits_export && v->exports > v->exports_before) ||
           (v->retry_ns != 0 && env_now_ns(v->config.env) >= v->retry_ns);
}

/* Does what is due now. */
static void schedule_step(struct backup_verify *v)
{
    for (;;) {
        if (!may_verify(v))
            return;
        const uint64_t term = node_export_position(v->config.node).term;
        if (term == v->term)
            break;
        if (!term_begin(v, term))
            return;
    }
    if (env_now_ns(v->config.env) >= v->due_ns)
        interval_begin(v);
    else if (!continuation_is_due(v))
        return;
    verification_run(v);
}

static void schedule_run(void *verify)
{
    struct backup_verify *v = verify;

    for (;;) {
        const uint64_t now_ns = env_now_ns(v->config.env);
        const uint64_t due_ns = v->due_ns > now_ns ? v->due_ns : ENV_NEVER;
        if (env_proc_wait(&v->proc, min_u64(due_ns, now_ns + short_ns(v, WATCH_MAX_S))) ==
            ERR_CANCELED)
            return;
        v->is_busy = true;
        schedule_step(v);
        v->is_busy = false;
    }
}

void backup_verify_on_listing(struct backup_verify *v)
{
    if (v->config.settings->verify_interval_ns == 0 || v->is_busy)
        return;
    if (archive_counters(v->config.archive).newest_index == 0) { /* so there is no note either */
        v->term = node_export_position(v->config.node).term;
        schedule_first(v);
    }
    env_proc_wake(&v->proc);
}

void backup_verify_on_export(struct backup_verify *v)
{
    v->exports++;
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
    env_proc_init(&v->proc, config->env);
    if (config->settings->verify_interval_ns > 0 &&
        env_proc_start(&v->proc, schedule_run, NULL, v) != 0) {
        mem_free(v);
        return NULL;
    }
    return v;
}

void backup_verify_stop(struct backup_verify *v, void (*stopped)(void *ctx), void *ctx)
{
    env_proc_stop(&v->proc, stopped, ctx);
}

void backup_verify_destroy(struct backup_verify *v)
{
    if (!v)
        return;
    archive_verifier_reset(&v->verifier);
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
    const bool is_in_doubt =
        r->lacks_newest || (stored.is_partial && newest.last >= stored.complete_index);
    const uint64_t index = stored.is_partial ? stored.complete_index : stored.newest_index;
    const uint64_t ms = stored.is_partial ? stored.complete_ms : stored.newest_ms;

    return (struct api_verification){
        .interval_ns = (uint64_t)v->config.settings->verify_interval_ns,
        .restorable_index = is_in_doubt ? newest.last : index,
        .restorable_ms = is_in_doubt ? max_u64(newest.first_ms, newest.last_ms) : ms,
        .verified_index = newest.last,
        .verified_ms = verified_ms(v),
        .problems = r->problems,
        .lacks_newest = r->lacks_newest,
        .running = v->is_busy,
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

void backup_verify_health(const struct backup_verify *v, struct health *h)
{
    enum { HOUR_MS = 3600 * 1000, DAMAGE_SHOWN_MS = 6 * HOUR_MS, SLACK_MS = 12 * HOUR_MS };
    const uint64_t interval_ms = (uint64_t)v->config.settings->verify_interval_ns / ENV_MS_NS;
    const uint64_t damage_age_ms = (env_now_ns(v->config.env) - v->damaged_ns) / ENV_MS_NS;
    const char *finding = v->report.findings ? v->report.findings[0].text.text : "";

    if (v->report.problems > 0 && v->report.lacks_newest)
        health_raise(h, HEALTH_BACKUP_OLD, NULL, "the newest backup cannot be restored: %s",
                     finding);
    if (v->report.problems > 0)
        health_raise(h, HEALTH_BACKUP_DAMAGED, NULL, "a part of the backup is lost: %s", finding);
    else if (v->damaged > 0 && damage_age_ms < DAMAGE_SHOWN_MS)
        health_raise(h, HEALTH_BACKUP_DAMAGED, NULL,
                     "the backup is intact again, but was damaged %" PRIu64 " minutes ago",
                     damage_age_ms / 60000);
    if (v->error.text[0] != '\0')
        health_raise(h, HEALTH_BACKUP_UNVERIFIED, NULL, "the verification has failed: %s",
                     v->error.text);
    else if (interval_ms != 0 && v->report_ms != 0 &&
             now_ms(v) > verified_ms(v) + 2 * interval_ms + SLACK_MS)
        health_raise(h, HEALTH_BACKUP_UNVERIFIED, NULL,
                     "the last verification ended %" PRIu64 " hours ago",
                     (now_ms(v) - verified_ms(v)) / HOUR_MS);
}
