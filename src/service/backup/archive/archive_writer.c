/* archive_writer.c — uploads the log and snapshots while this node is leader
 * (docs/spec/operations.md §12.1). One round per interval:
 *
 *   refresh the listing ─► segment, if entries are new ─► begin a snapshot, if one is due
 *                       ─► idle marker, if nothing was written lately ─► prune
 *
 * A snapshot can take hours, so it is uploaded beside the following rounds. A load starts rounds
 * early, and waits for them unless they fail.
 *
 * The store is the only durable state: a new leader continues after the last listed segment. Only
 * applied entries are read, so an upload of a former leader is still correct. Followers only list
 * the store, to keep the entries that they would have to upload as leader. */
#include "archive_int.h"

#include <rq/json/fields.h>
#include <rq/node.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

enum {
    LIST_ROUNDS = 60, /* between two listings, unless a round fails or the node becomes leader */
    RANGES_MAX = 64,
    BACKOFF_MAX = 6,    /* intervals */
    HURRY_MS = 100,     /* between rounds while a load waits */
    HURRY_FAILURES = 3, /* after so many in a row, it no longer waits */
    KEEP_BYTES_MAX = 512 * 1024 * 1024,
};

/* What the store contains. */
struct summary {
    uint64_t index; /* the next segment continues after it; 0: there is no object */
    uint64_t restorable, restorable_ms; /* end of the last range */
    uint64_t gaps;
    /* Last index of the first object within the retention period; UINT64_MAX: none. Nothing from there on has
     * expired, although a clock that was behind may have given it an older time. */
    uint64_t retained_index;
    uint64_t mismatched;            /* last index in an object whose keys are not as configured */
    struct archive_object snapshot; /* the newest; last 0: none */
    uint64_t ms;                    /* time of the last listing or upload */
    uint32_t range_count;
    struct archive_range ranges[RANGES_MAX]; /* the newest, of all clusters */
};

/* The databases other than `default` are copied after each snapshot. */
struct others {
    struct archive_databases *copier; /* NULL: not needed yet */
    bool running;
    uint64_t wanted_index, stored_index; /* of that snapshot: the last round, the last success */
    uint64_t oldest_index;               /* see archive_databases_oldest */
    uint64_t after_ns;                   /* the next round for the same snapshot */
    struct err_text error;
};

struct archive {
    struct env *env;
    struct node *node; /* NULL after archive_stop */
    const char *config_path, *dir;

    struct env_task task; /* its job owns the fields from here to `added` while it runs */
    struct objstore *store, *snapshot_store; /* the job only opens the second one */
    struct objstore_config settings;
    struct archive_listing listing;
    struct summary found;
    struct node_export_position position; /* at the start of the round */
    uint32_t rounds_to_list;
    uint64_t checked_term;       /* in which the history was checked */
    uint64_t resume_index;       /* a snapshot after entries that the log no longer has */
    uint64_t spare_bytes;        /* of the disk, above the reserve of the node */
    struct archive_object added; /* stored, but not yet in the listing; last 0: none */

    void (*then)(struct archive *a); /* follows the job if it succeeds */
    struct summary summary;          /* copy of `found` for the LOOP thread */
    bool between_rounds;             /* and hurry() has not shortened the pause */
    uint64_t archived_bytes;         /* see node_export_pace */
    uint64_t failures, failures_in_row, success_ms;
    struct err_text error; /* of the last round */

    struct others others;
    struct archive_upload segment, snapshot;
    bool snapshot_ended; /* and no round has begun since */
    uint64_t snapshot_failures_in_row;
    uint64_t snapshot_after_ns; /* the next one does not begin earlier */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* Inserts a range in the order of time. If there are too many, the oldest is left out. */
static void range_keep(struct summary *s, const struct archive_range *g)
{
    if (s->range_count == RANGES_MAX) {
        if (g->first_ms < s->ranges[0].first_ms)
            return;
        memmove(s->ranges, s->ranges + 1, --s->range_count * sizeof(*g));
    }
    uint32_t i = s->range_count++;
    for (; i > 0 && s->ranges[i - 1].first_ms > g->first_ms; i--)
        s->ranges[i] = s->ranges[i - 1];
    s->ranges[i] = *g;
}

static void summarize(struct archive *a)
{
    struct summary *s = &a->found;
    struct archive_range g;
    const uint32_t keys = age_keys_tag(&a->settings.recipients);
    const uint64_t retention_ms = (uint64_t)a->settings.archive_retention_ns / ENV_MS_NS;
    *s = (struct summary){.ms = archive_ms(env_wall_ns(a->env)), .retained_index = UINT64_MAX};
    for (size_t i = 0; i < a->listing.count; i++) {
        const struct archive_object *o = &a->listing.at[i];
        if (o->cluster_id != a->position.cluster_id || o->idle)
            continue;
        /* A time far in the future must not keep the archive for ever. */
        const bool is_retained = o->ms + retention_ms > s->ms && o->ms < s->ms + retention_ms;
        if (is_retained && o->last < s->retained_index)
            s->retained_index = o->last;
        /* Segments continue after a snapshot only if it is the first one, or follows a gap. */
        const bool is_continued =
            !archive_is_snapshot(o) || s->snapshot.last == 0 || o->last == a->resume_index;
        if (is_continued && o->last > s->index)
            s->index = o->last;
        if (archive_is_snapshot(o))
            s->snapshot = *o;
        const bool has_other_keys = o->keys != keys || o->encrypted != (keys != 0);
        if (has_other_keys && o->last > s->mismatched)
            s->mismatched = o->last;
    }
    for (size_t at = 0; archive_listing_range(&a->listing, &at, &g);) {
        range_keep(s, &g);
        if (g.cluster_id != a->position.cluster_id)
            continue;
        s->gaps += g.last < s->index;
        s->restorable = g.last;
        s->restorable_ms = g.last_ms;
    }
}

/* A recovery from a node that was behind loses writes that the archive still has. */
static void recovery_check(struct archive *a)
{
    const struct wire_former *former = &a->position.former[0];
    struct archive_range g;
    uint64_t last = 0;
    bool written = false; /* entries of elections and of changes of members have no time */

    for (size_t at = 0; archive_listing_range(&a->listing, &at, &g);) {
        if (g.cluster_id != former->cluster_id)
            continue;
        last = g.last;
        written = g.first > former->last_index;
    }
    for (size_t i = 0; i < a->listing.count; i++) {
        const struct archive_object *o = &a->listing.at[i];
        written |= o->cluster_id == former->cluster_id && o->base < o->last && o->ms != 0 &&
                   o->last > former->last_index;
    }
    if (written && last > former->last_index)
        env_warn(a->env, "archive",
                 "the archive has entries up to index %" PRIu64
                 ", but the recovery kept only those up to %" PRIu64
                 ". To get the lost writes, start a node with an empty directory, "
                 "-auto-restore and -restore-to latest -restore-cluster %016" PRIx64,
                 last, former->last_index, former->cluster_id);
}

static int add_run(void *ctx)
{
    struct archive *a = ctx;
    int rc = archive_listing_add(&a->listing, &a->added);
    a->added.last = 0;
    summarize(a);
    return rc;
}

static int stores_open(struct archive *a)
{
    struct objstore_config unused;
    int rc = 0;
    if (!a->store)
        rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &a->settings, &a->store,
                           &a->task.why);
    if (rc == 0 && !a->snapshot_store)
        rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &unused, &a->snapshot_store,
                           &a->task.why);
    return rc;
}

static int refresh_run(void *ctx)
{
    struct archive *a = ctx;
    a->spare_bytes = archive_spare_bytes(a->env, a->dir);
    int rc = stores_open(a);
    /* After a failure the listing is empty, and must not be summarized. */
    if (rc == 0 && a->added.last != 0 && a->rounds_to_list > 0)
        rc = add_run(a);
    a->added.last = 0;
    if (rc == 0 && !a->settings.archive)
        rc = err_set(&a->task.why, ERR_INVALID, "%s has changed: restart the node", a->config_path);
    if (rc != 0)
        return rc;
    const bool elected = a->position.leads && a->position.term != a->checked_term;
    if (!elected && a->rounds_to_list > 0) {
        a->rounds_to_list--;
        return 0;
    }
    a->rounds_to_list = LIST_ROUNDS;
    rc = archive_listing_read(&a->listing, a->store, &a->task.cancel, &a->task.why);
    if (rc != 0)
        return rc;
    summarize(a);
    if (!elected)
        return 0;
    recovery_check(a);
    rc = archive_listing_check_history(&a->listing, a->env, a->dir, &a->position, &a->task.why);
    if (rc == 0)
        a->checked_term = a->position.term;
    return rc;
}

static int prune_run(void *ctx)
{
    struct archive *a = ctx;
    uint64_t since_ms = archive_ms(env_wall_ns(a->env) - a->settings.archive_retention_ns);
    summarize(a);
    if (a->listing.keep_index == 0 || a->listing.keep_index >= a->found.retained_index)
        a->listing.keep_index = a->found.retained_index > 1 ? a->found.retained_index - 1 : 1;
    int rc = archive_listing_prune(&a->listing, a->store, a->position.cluster_id, since_ms,
                                   &a->task.cancel, &a->task.why);
    summarize(a);
    return rc;
}

/* ---- a round --------------------------------------------------------------------------------- */

static void job_done(void *ctx);
static void round_begin(void *ctx);

static void submit(struct archive *a, env_task_work_fn *work, void (*then)(struct archive *))
{
    env_task_run(&a->task, ENV_LANE_READ, work, job_done);
    a->then = then;
}

static uint64_t interval_ns(const struct archive *a)
{
    if (a->settings.archive_interval_ns > 0)
        return (uint64_t)a->settings.archive_interval_ns;
    return ENV_S_NS;
}

/* The other members have the last tenth of the pause to confirm that the cluster is idle. */
static void round_prepare(void *ctx)
{
    struct archive *a = ctx;
    env_task_after(&a->task, interval_ns(a) / 10, round_begin);
    node_export_confirm_idle(a->node);
}

static uint64_t pause_ns(const struct archive *a, uint64_t failures_in_row)
{
    return interval_ns(a) * clamp_u64(failures_in_row, 1, BACKOFF_MAX) - interval_ns(a) / 10;
}

/* A new snapshot enters the listing and the reports at once. */
static bool round_is_urgent(const struct archive *a)
{
    return a->snapshot_ended && a->snapshot.outcome == ARCHIVE_STORED;
}

/* The node calls this while a load waits for the archive. Starts the next round early, and returns
 * false if the load should not wait, because the archive makes no progress. */
static bool hurry(void *ctx)
{
    struct archive *a = ctx;
    const bool needs_snapshot = a->summary.index == 0 || a->segment.outcome == ARCHIVE_COMPACTED;
    if (!node_export_position(a->node).leads || a->failures_in_row >= HURRY_FAILURES ||
        (needs_snapshot && a->snapshot_failures_in_row > 0))
        return false;
    if (a->between_rounds)
        env_task_after(&a->task, HURRY_MS * ENV_MS_NS, round_begin);
    a->between_rounds = false;
    return true;
}

static void round_schedule(struct archive *a)
{
    a->between_rounds = true;
    if (round_is_urgent(a))
        env_task_after(&a->task, 0, round_begin);
    else
        env_task_after(&a->task, pause_ns(a, a->failures_in_row), round_prepare);
}

static void failure_report(struct archive *a, const char *why)
{
    (void)text_copy(a->error.text, sizeof(a->error.text), slice_str(why));
    env_error(a->env, "archive", "failed to update the archive: %s", why);
    a->failures++;
}

static void fail(struct archive *a, const char *why)
{
    failure_report(a, why);
    a->failures_in_row++;
    a->rounds_to_list = 0; /* the store may have executed a request whose reply was lost */
    round_schedule(a);
}

/* The error of a snapshot stays until one has succeeded, or none is needed. */
static void succeed(struct archive *a)
{
    a->failures_in_row = 0;
    if (!a->position.leads)
        a->snapshot_failures_in_row = 0;
    if (a->snapshot_failures_in_row == 0)
        a->error.text[0] = '\0';
    if (!a->position.leads)
        a->others.error.text[0] = '\0';
    if (a->position.leads && archive_error(a)[0] == '\0')
        a->success_ms = archive_ms(env_wall_ns(a->env));
    round_schedule(a);
}

static void snapshot_begin(struct archive *a)
{
    if (a->snapshot.step == ARCHIVE_UPLOAD_IDLE && !a->snapshot_ended &&
        env_now_ns(a->env) >= a->snapshot_after_ns)
        archive_upload_begin(&a->snapshot, a->snapshot_store, &a->position, 0, 0);
}

static void snapshot_done(void *ctx)
{
    struct archive *a = ctx;
    const struct archive_upload *u = &a->snapshot;
    ASSERT(!a->snapshot_ended);
    ASSERT(u->outcome != ARCHIVE_COMPACTED);
    a->snapshot_ended = true;
    a->snapshot_failures_in_row =
        u->outcome == ARCHIVE_FAILED ? a->snapshot_failures_in_row + 1 : 0;
    a->snapshot_after_ns = env_now_ns(a->env) + pause_ns(a, a->snapshot_failures_in_row);
    if (u->outcome == ARCHIVE_FAILED)
        failure_report(a, u->why.text);
    if (u->outcome == ARCHIVE_STORED)
        env_log(a->env, "archive", "archived a snapshot at index %" PRIu64, u->object.last);
    if (a->between_rounds && round_is_urgent(a))
        round_schedule(a);
}

static bool snapshot_is_due(const struct archive *a)
{
    const struct summary *s = &a->summary;

    if (a->position.index <= s->snapshot.last)
        return false;
    const bool ends_in_gap = s->restorable < s->index;
    const bool needs_former_keys = s->mismatched >= s->snapshot.last;
    if (ends_in_gap || needs_former_keys)
        return true;
    return s->snapshot.ms <= archive_ms(env_wall_ns(a->env) - a->settings.archive_snapshot_ns);
}

static void others_done(void *ctx, int rc, const char *why)
{
    struct archive *a = ctx;
    struct others *o = &a->others;

    ASSERT(o->running);
    o->running = false;
    o->after_ns = env_now_ns(a->env) +
                  (rc ? pause_ns(a, BACKOFF_MAX) : (uint64_t)a->settings.archive_snapshot_ns);
    if (rc == 0) {
        o->stored_index = o->wanted_index;
        o->oldest_index = archive_databases_oldest(o->copier);
        o->error.text[0] = '\0';
    } else if (rc != ERR_NOT_LEADER) {
        failure_report(a, why);
        o->error = a->error;
    }
}

/* Databases that were created after the newest snapshot need no copies, because the segments after
 * it have all their entries. */
static bool others_need_copies(const struct archive *a)
{
    const uint64_t first = node_catalog(a->node)->first_index;
    return first != 0 && first <= a->summary.snapshot.last;
}

static void others_begin(struct archive *a)
{
    struct others *o = &a->others;
    const struct archive_databases_config config = {.env = a->env,
                                                    .node = a->node,
                                                    .path = a->config_path,
                                                    .dir = a->dir,
                                                    .done = others_done,
                                                    .ctx = a};

    if (o->running || !others_need_copies(a) ||
        (o->wanted_index == a->summary.snapshot.last && env_now_ns(a->env) < o->after_ns))
        return;
    o->running = true;
    o->wanted_index = a->summary.snapshot.last;
    if (!o->copier)
        o->copier = archive_databases_create(&config);
    if (o->copier)
        archive_databases_begin(o->copier, o->wanted_index, a->summary.retained_index);
    else
        others_done(a, ERR_NOMEM, err_text_of(ERR_NOMEM));
}

static void prune(struct archive *a)
{
    const uint64_t first = node_catalog(a->node)->first_index;

    /* Without an old enough manifest, the other databases need all entries since their creation. */
    a->listing.keep_index = first > a->others.oldest_index ? first - 1 : a->others.oldest_index;
    submit(a, prune_run, succeed);
}

/* Without the marker, a restore could not tell an idle cluster from writes that were never
 * uploaded. Times of entries are rounded up, so the current millisecond is not covered. */
static void idle_mark(struct archive *a)
{
    const struct node_idle *idle = &a->position.idle;
    uint64_t ms = archive_ms(idle->wall_ns);
    if (idle->index > a->summary.restorable || ms <= a->summary.restorable_ms + 1) {
        prune(a);
        return;
    }
    archive_upload_begin(&a->segment, a->store, &a->position, a->summary.restorable, ms - 1);
}

static void gap_report(struct archive *a, uint64_t end)
{
    if (a->summary.index != 0)
        env_error(a->env, "archive",
                  "the archive has a gap between index %" PRIu64 " and %" PRIu64
                  ": the log no longer contains these entries",
                  a->summary.index, end);
}

/* The archive can only continue at a snapshot after this index. The segments after that snapshot
 * do not wait for the end of its upload. */
static void snapshot_await(struct archive *a, uint64_t index)
{
    const uint64_t base = a->snapshot.step == ARCHIVE_UPLOAD_SENDING ? a->snapshot.object.last : 0;
    if (base > index && base < a->position.index) {
        gap_report(a, base);
        archive_upload_begin(&a->segment, a->store, &a->position, base, 0);
    } else {
        snapshot_begin(a);
        round_schedule(a);
    }
}

static void next_object(struct archive *a)
{
    ASSERT(a->position.leads);
    if (a->summary.index == 0) {
        snapshot_await(a, 0);
    } else if (a->summary.index < a->position.index) {
        archive_upload_begin(&a->segment, a->store, &a->position, a->summary.index, 0);
    } else {
        if (snapshot_is_due(a))
            snapshot_begin(a);
        else
            a->snapshot_failures_in_row = 0;
        idle_mark(a);
    }
}

/* The log does not have the entries after this index. */
static void skip_gap(struct archive *a, uint64_t index)
{
    if (a->summary.snapshot.last <= index) {
        snapshot_await(a, index);
        return;
    }
    gap_report(a, a->summary.snapshot.last);
    a->summary.index = a->found.index = a->resume_index = a->summary.snapshot.last;
    next_object(a);
}

static void segment_done(void *ctx)
{
    struct archive *a = ctx;
    const struct archive_upload *u = &a->segment;
    switch (u->outcome) {
    case ARCHIVE_STORED:
        a->added = u->object;
        submit(a, add_run, u->object.idle ? prune : next_object);
        break;
    case ARCHIVE_FAILED:
        fail(a, u->why.text);
        break;
    case ARCHIVE_COMPACTED:
        skip_gap(a, u->object.base);
        break;
    case ARCHIVE_TERM_OVER:
        round_schedule(a);
        break;
    }
}

static void refreshed(struct archive *a)
{
    const struct node_export_position now = node_export_position(a->node);
    a->position.leads = a->position.leads && archive_still_leads(a->node, a->position.term);
    if (!a->position.leads) {
        succeed(a);
    } else if (a->summary.index > now.index) {
        a->checked_term = 0;
        fail(a, ARCHIVE_AHEAD_TEXT);
    } else {
        others_begin(a);
        next_object(a);
    }
}

static void round_begin(void *ctx)
{
    struct archive *a = ctx;
    const struct node_export_position now = node_export_position(a->node);
    ASSERT(a->segment.step == ARCHIVE_UPLOAD_IDLE); /* it uses the same store as the job */
    if (now.cluster_id != a->position.cluster_id)
        a->rounds_to_list = 0;
    if (a->snapshot_ended && a->snapshot.outcome == ARCHIVE_STORED)
        a->added = a->snapshot.object;
    else if (a->snapshot_ended)
        a->rounds_to_list = 0;
    a->snapshot_ended = a->between_rounds = false;
    a->position = now;
    submit(a, refresh_run, refreshed);
}

static void job_done(void *ctx)
{
    struct archive *a = ctx;
    a->summary = a->found;
    node_export_keep(a->node, a->summary.index,
                     a->spare_bytes / 4 < KEEP_BYTES_MAX ? a->spare_bytes / 4 : KEEP_BYTES_MAX);
    if (a->summary.index >= a->position.index)
        a->archived_bytes = a->position.proposed_bytes;
    node_export_pace(a->node, a->archived_bytes, hurry, a);
    if (a->task.rc != 0)
        fail(a, text_or(a->task.why.text, err_text_of(a->task.rc)));
    else
        a->then(a);
}

/* ---- start and stop -------------------------------------------------------------------------- */

int archive_start(struct env *e, struct node *n, const char *path, const char *dir,
                  struct archive **out)
{
    struct archive *a = mem_zalloc(sizeof(*a));
    if (!a)
        return ERR_NOMEM;
    a->env = e;
    a->node = n;
    a->config_path = path;
    a->dir = dir;
    struct archive_upload_config upload = {.env = e,
                                           .node = n,
                                           .dir = dir,
                                           .recipients = &a->settings.recipients,
                                           .done = segment_done,
                                           .ctx = a};
    archive_upload_init(&a->segment, &upload);
    upload.of_snapshots = true;
    upload.done = snapshot_done;
    archive_upload_init(&a->snapshot, &upload);
    env_task_init(&a->task, e, a);
    env_task_after(&a->task, 0, round_begin);
    node_export_keep(n, 0, KEEP_BYTES_MAX);
    node_export_pace(n, 0, hurry, a);
    *out = a;
    return 0;
}

void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&a->task, NULL, stopped, ctx);
    archive_upload_stop(&a->segment, &a->task);
    archive_upload_stop(&a->snapshot, &a->task);
    if (a->others.copier)
        archive_databases_stop(a->others.copier, &a->task);
    node_export_cancel(a->node);
    a->node = NULL;
}

void archive_destroy(struct archive *a)
{
    if (!a)
        return;
    ASSERT(!env_task_is_running(&a->task));
    archive_databases_destroy(a->others.copier);
    objstore_free(a->store);
    objstore_free(a->snapshot_store);
    mem_free(a->listing.at);
    mem_free(a);
}

/* ---- reports --------------------------------------------------------------------------------- */

struct archive_counters archive_counters(const struct archive *a)
{
    struct archive_counters c = {.index = a->summary.index,
                                 .gaps = a->summary.gaps,
                                 .failures = a->failures,
                                 .success_ms = a->success_ms};
    if (a->node) {
        const struct node_export_position now = node_export_position(a->node);
        c.lag = now.leads && now.index > c.index ? now.index - c.index : 0;
        if (now.leads && others_need_copies(a) && a->others.stored_index < a->summary.snapshot.last)
            c.lag++;
    }
    return c;
}

static void time_put(struct json_writer *w, const char *key, uint64_t ms)
{
    char text[ARCHIVE_TIME_MAX];
    if (ms == 0)
        return;
    json_put_text(w, key, archive_time_text(ms, text));
}

static void cluster_put(struct json_writer *w, uint64_t id)
{
    char text[17];
    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    json_put_text(w, "cluster", text);
}

const char *archive_error(const struct archive *a)
{
    return text_or(a->error.text, a->others.error.text);
}

void archive_status(const struct archive *a, struct json_writer *w)
{
    const struct archive_counters c = archive_counters(a);
    json_object_begin(w);
    cluster_put(w, a->position.cluster_id);
    if (archive_error(a)[0])
        json_put_text(w, "error", archive_error(a));
    json_put_u64(w, "failures", c.failures);
    json_put_u64(w, "gaps", c.gaps);
    json_put_u64(w, "lag_entries", c.lag);
    json_put_u64(w, "last_index", c.index);
    time_put(w, "last_success_time", c.success_ms);
    json_key_str(w, "ranges");
    json_array_begin(w);
    for (uint32_t i = 0; i < a->summary.range_count; i++) {
        const struct archive_range *g = &a->summary.ranges[i];
        json_object_begin(w);
        cluster_put(w, g->cluster_id);
        json_put_u64(w, "first_index", g->first);
        json_put_u64(w, "last_index", g->last);
        if (g->first_ms <= g->last_ms) {
            time_put(w, "first_time", g->first_ms);
            time_put(w, "last_time", g->last_ms);
        }
        json_object_end(w);
    }
    json_array_end(w);
    time_put(w, "ranges_time", a->summary.ms);
    json_object_end(w);
}
