/* archive_writer.c — uploads the log and snapshots while this node is leader
 * (docs/spec/operations.md §12.1). One round per interval:
 *
 *   refresh the catalog ─► segment, if entries are new ─► snapshot, if one is due
 *                       ─► idle marker, if nothing was written lately ─► prune
 *   each object:  get a part from the node ⇄ append it to a local file ─► upload the file
 *
 * The store is the only durable state: a new leader continues after the last listed segment. Only
 * applied entries are read, so an upload of a former leader is still correct. Followers only list
 * the store, to keep the entries that they would have to upload as leader. */
#include "archive_int.h"

#include <rq/env_task.h>
#include <rq/json/fields.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>

enum {
    LIST_ROUNDS = 60, /* between two listings, unless a round fails or the node becomes leader */
    RANGES_MAX = 64,
    BACKOFF_MAX = 6, /* intervals */
    BUSY_MS = 20,
    PAUSE_MAX_MS = 200,
    KEEP_BYTES_MAX = 512 * 1024 * 1024,
};

static const char ahead_text[] =
    "it has entries that this leader does not have; if the cluster was started from a copy of its "
    "directories, configure another path";

/* What the catalog contains. */
struct summary {
    uint64_t index; /* the next segment continues after it; 0: there is no object */
    uint64_t restorable, restorable_ms; /* end of the last range */
    uint64_t gaps;
    uint64_t mismatched; /* last index in an object whose encryption is not as configured */
    struct archive_object snapshot; /* the newest; last 0: none */
    uint64_t ms;                    /* time of the last listing or upload */
    uint32_t range_count;
    struct archive_range ranges[RANGES_MAX]; /* the newest, of all clusters */
};

struct archive {
    struct env *env;
    struct node *node; /* NULL after archive_stop */
    const char *config_path, *dir;
    char path[DB_PATH_MAX];

    struct env_task task; /* its job owns the fields from here to `complete` while it runs */
    struct objstore *store;
    struct objstore_config settings;
    struct archive_catalog catalog;
    struct summary found;
    struct node_export_position position; /* at the start of the round */
    uint32_t rounds_to_list;
    uint64_t checked_term;        /* in which history_check has succeeded */
    uint64_t resume_index;        /* a snapshot after entries that the log no longer has */
    uint64_t spare_bytes;         /* of the disk, above the reserve of the node */
    struct archive_object object; /* being written */
    struct archive_file file;
    struct buf part;
    bool is_snapshot, complete;

    void (*then)(struct archive *a); /* follows the job if it succeeds */
    struct summary summary;          /* copy of `found` for the LOOP thread */
    uint64_t step_ns;                /* start of the current part */
    uint64_t failures, failures_in_row, success_ms;
    struct err_text error; /* of the last round */
};

/* ---- in the lane ----------------------------------------------------------------------------- */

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
    *s = (struct summary){.ms = archive_ms(env_wall_ns(a->env))};
    for (size_t i = 0; i < a->catalog.count; i++) {
        const struct archive_object *o = &a->catalog.at[i];
        if (o->cluster_id != a->position.cluster_id || o->idle)
            continue;
        /* Only the first snapshot makes the entries before it unnecessary. */
        if (o->last > s->index &&
            (!archive_is_snapshot(o) || s->snapshot.last == 0 || o->last == a->resume_index))
            s->index = o->last;
        if (archive_is_snapshot(o))
            s->snapshot = *o;
        if (o->encrypted != (a->settings.recipients.count > 0) && o->last > s->mismatched)
            s->mismatched = o->last;
    }
    for (size_t at = 0; archive_catalog_range(&a->catalog, &at, &g);) {
        range_keep(s, &g);
        if (g.cluster_id != a->position.cluster_id)
            continue;
        s->gaps += g.last < s->index;
        s->restorable = g.last;
        s->restorable_ms = g.last_ms;
    }
}

static void space_measure(struct archive *a)
{
    uint64_t free_bytes = 0, size = 0;
    if (env_disk_free(a->env, a->dir, &free_bytes) != 0 ||
        env_disk_size(a->env, a->dir, &size) != 0)
        a->spare_bytes = UINT64_MAX;
    else
        a->spare_bytes =
            free_bytes > limit_disk_reserve(size) ? free_bytes - limit_disk_reserve(size) : 0;
}

/* Before the first upload of a term, the archive can only have entries of earlier terms. Later ones
 * are of a newer leader, or this cluster was started from a copy of its directories. In that case a
 * restore would mix the entries of two histories. */
static int history_check(struct archive *a)
{
    char name[ARCHIVE_NAME_MAX];
    const struct archive_object *newest = NULL;
    for (size_t i = 0; i < a->catalog.count; i++) {
        const struct archive_object *o = &a->catalog.at[i];
        if (o->cluster_id == a->position.cluster_id && !o->idle &&
            (!newest || o->last > newest->last))
            newest = o;
    }
    if (!newest)
        return 0;
    uint64_t fingerprint = prng_hash(0, name, strlen(archive_object_name(newest, name)));
    if (newest->last < a->position.term_start_index &&
        !objstore_conflict_is_recorded(a->env, a->dir, fingerprint))
        return 0;
    /* A newer leader would have a higher term, and entries that this node has not applied. */
    if (newest->term <= a->position.term || newest->last <= a->position.index)
        objstore_conflict_record(a->env, a->dir, fingerprint);
    return err_set(&a->task.why, ERR_STALE, "%s", ahead_text);
}

/* A recovery from a node that was behind loses writes that the archive still has. */
static void recovery_check(struct archive *a)
{
    const struct wire_former *former = &a->position.former[0];
    struct archive_range g;
    uint64_t last = 0;
    bool written = false; /* entries of elections and of changes of members have no time */

    for (size_t at = 0; archive_catalog_range(&a->catalog, &at, &g);) {
        if (g.cluster_id != former->cluster_id)
            continue;
        last = g.last;
        written = g.first > former->last_index;
    }
    for (size_t i = 0; i < a->catalog.count; i++) {
        const struct archive_object *o = &a->catalog.at[i];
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

static int refresh_run(void *ctx)
{
    struct archive *a = ctx;
    int rc = 0;
    space_measure(a);
    if (!a->store)
        rc = objstore_open(a->env, a->config_path, OBJSTORE_BACKUP, &a->settings, &a->store,
                           &a->task.why);
    if (rc == 0 && !a->settings.archive)
        rc = err_set(&a->task.why, ERR_INVALID, "%s has changed: restart the node", a->config_path);
    bool elected = a->position.leads && a->position.term != a->checked_term;
    if (rc != 0 || (!elected && a->rounds_to_list-- > 0))
        return rc;
    a->rounds_to_list = LIST_ROUNDS;
    rc = archive_catalog_list(&a->catalog, a->store, &a->task.cancel, &a->task.why);
    if (rc == 0 && elected)
        recovery_check(a);
    if (rc == 0)
        summarize(a);
    if (rc == 0 && elected && (rc = history_check(a)) == 0)
        a->checked_term = a->position.term;
    return rc;
}

static int drop_run(void *ctx)
{
    struct archive *a = ctx;
    archive_file_close(&a->file);
    (void)!env_file_remove(a->env, a->path); /* it may not exist */
    return 0;
}

static int file_open(struct archive *a)
{
    return a->file.file ? 0
                        : archive_file_create(&a->file, a->env, a->path, &a->settings.recipients);
}

static int append_run(void *ctx)
{
    struct archive *a = ctx;
    space_measure(a);
    int rc = a->spare_bytes < 2 * buf_len(&a->part) ? ERR_NOSPC : file_open(a);
    rc = rc ? rc : archive_file_put(&a->file, ARCHIVE_RECORD_PART, buf_slice(&a->part));
    buf_reset(&a->part, 0);
    return rc ? err_set(&a->task.why, rc, "%s: %s", a->path, err_text_of(rc)) : 0;
}

static int upload_run(void *ctx)
{
    struct archive *a = ctx;
    uint8_t end[8 + ARCHIVE_NAME_MAX];
    char name[ARCHIVE_NAME_MAX];
    const size_t name_len = strlen(archive_object_plain_name(a->object, (char *)end + 8));
    a->object.encrypted = a->settings.recipients.count > 0;
    put_u64(end, a->object.base == a->object.last ? 0 : a->position.checksum);
    int rc = file_open(a);
    rc = rc ? rc : archive_file_put(&a->file, ARCHIVE_RECORD_END, slice_of(end, 8 + name_len));
    rc = rc ? rc
            : objstore_archive_put(a->store, archive_object_name(&a->object, name), a->file.file,
                                   a->file.offset, &a->task.cancel, &a->task.why);
    rc = rc ? rc : archive_catalog_add(&a->catalog, &a->object);
    if (rc != 0)
        return rc;
    summarize(a);
    return drop_run(a);
}

static int prune_run(void *ctx)
{
    struct archive *a = ctx;
    uint64_t since_ms = archive_ms(env_wall_ns(a->env) - a->settings.archive_retention_ns);
    int rc = archive_catalog_prune(&a->catalog, a->store, a->position.cluster_id, since_ms,
                                   &a->task.cancel, &a->task.why);
    summarize(a);
    return rc;
}

/* ---- a round --------------------------------------------------------------------------------- */

static void job_done(void *ctx);
static void round_begin(void *ctx);
static void part_request(void *ctx);

static void submit(struct archive *a, env_task_work_fn *work, void (*then)(struct archive *))
{
    env_task_run(&a->task, ENV_LANE_READ, work, job_done);
    a->then = then;
}

static uint64_t interval_ns(const struct archive *a)
{
    return a->settings.archive_interval_ns > 0 ? (uint64_t)a->settings.archive_interval_ns
                                               : ENV_S_NS;
}

/* The other members have the last tenth of the pause to confirm that the cluster is idle. */
static void round_prepare(void *ctx)
{
    struct archive *a = ctx;
    env_task_after(&a->task, interval_ns(a) / 10, round_begin);
    node_export_confirm_idle(a->node);
}

static void rest(struct archive *a)
{
    uint64_t ns = interval_ns(a);
    uint64_t factor = a->failures_in_row < BACKOFF_MAX ? a->failures_in_row : BACKOFF_MAX;
    env_task_after(&a->task, ns * (factor ? factor : 1) - ns / 10, round_prepare);
}

static void fail(struct archive *a, int rc, const char *why)
{
    (void)err_set(&a->error, rc, "%s", text_or(why, err_text_of(rc)));
    env_error(a->env, "archive", "failed to update the archive: %s", a->error.text);
    a->failures++;
    a->failures_in_row++;
    a->rounds_to_list = 0; /* the store may have executed a request whose reply was lost */
    submit(a, drop_run, rest);
}

static void succeed(struct archive *a)
{
    a->failures_in_row = 0;
    a->error.text[0] = '\0';
    if (a->position.leads)
        a->success_ms = archive_ms(env_wall_ns(a->env));
    rest(a);
}

static void object_begin(struct archive *a, bool is_snapshot)
{
    a->is_snapshot = is_snapshot;
    a->object = (struct archive_object){.cluster_id = a->position.cluster_id,
                                        .base = a->summary.index,
                                        .last = a->summary.index,
                                        .term = a->position.term};
    env_task_after(&a->task, 0, part_request);
}

static bool snapshot_is_due(const struct archive *a)
{
    const struct summary *s = &a->summary;
    return a->position.index > s->snapshot.last &&
           (s->restorable < s->index || s->mismatched >= s->snapshot.last ||
            s->snapshot.ms <= archive_ms(env_wall_ns(a->env) - a->settings.archive_snapshot_ns));
}

static void prune(struct archive *a)
{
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
    a->object = (struct archive_object){.cluster_id = a->position.cluster_id,
                                        .base = a->summary.restorable,
                                        .last = a->summary.restorable,
                                        .ms = ms - 1,
                                        .term = a->position.term,
                                        .idle = true};
    submit(a, upload_run, prune);
}

static void next_object(struct archive *a)
{
    if (a->summary.snapshot.last != 0 && a->summary.index < a->position.index)
        object_begin(a, false);
    else if (snapshot_is_due(a))
        object_begin(a, true);
    else
        idle_mark(a);
}

static void uploaded(struct archive *a)
{
    if (a->is_snapshot)
        env_log(a->env, "archive", "archived a snapshot at index %" PRIu64, a->object.last);
    next_object(a);
}

/* The log does not have the next entries. The archive continues at a later snapshot. */
static void skip_gap(struct archive *a)
{
    if (a->summary.snapshot.last <= a->summary.index) {
        object_begin(a, true);
        return;
    }
    env_error(a->env, "archive",
              "the archive has a gap between index %" PRIu64 " and %" PRIu64
              ": the log no longer contains these entries",
              a->summary.index, a->summary.snapshot.last);
    a->summary.index = a->found.index = a->resume_index = a->summary.snapshot.last;
    next_object(a);
}

/* A snapshot takes at most half of the time. Entries must be read as fast as they are written. */
static void appended(struct archive *a)
{
    uint64_t ns = a->is_snapshot ? env_now_ns(a->env) - a->step_ns : 0;
    if (a->complete)
        submit(a, upload_run, uploaded);
    else
        env_task_after(&a->task, ns < PAUSE_MAX_MS * ENV_MS_NS ? ns : PAUSE_MAX_MS * ENV_MS_NS,
                       part_request);
}

/* A round ends with its term. A snapshot that it uploaded later could have entries of the next
 * leader, whose history_check would take them for those of another history. */
static bool still_leads(const struct archive *a)
{
    const struct node_export_position now = node_export_position(a->node);
    return now.leads && now.term == a->position.term;
}

static void part_received(void *ctx, const struct node_export_part *p)
{
    struct archive *a = ctx;
    if (!still_leads(a)) {
        submit(a, drop_run, rest);
    } else if (p->rc == ERR_BUSY) {
        env_task_after(&a->task, BUSY_MS * ENV_MS_NS, part_request);
    } else if (p->rc == ERR_NOT_FOUND && !a->is_snapshot) {
        submit(a, drop_run, skip_gap);
    } else if (p->rc != 0) {
        (void)err_set(&a->task.why, p->rc, "cannot read the %s of this node: %s",
                      a->is_snapshot ? "snapshot" : "log", err_text_of(p->rc));
        fail(a, p->rc, a->task.why.text);
    } else {
        const struct buf empty = a->part;
        a->part = *p->bytes;
        *p->bytes = empty;
        a->object.last = p->index;
        if (a->is_snapshot)
            a->object.base = p->index;
        if (archive_ms(p->wall_ns) > a->object.ms)
            a->object.ms = archive_ms(p->wall_ns);
        a->complete = a->is_snapshot ? p->last : p->index == a->position.index;
        submit(a, append_run, appended);
    }
}

static void part_request(void *ctx)
{
    struct archive *a = ctx;
    a->step_ns = env_now_ns(a->env);
    if (!still_leads(a))
        submit(a, drop_run, rest);
    else if (a->is_snapshot)
        node_export_snapshot(a->node, a->position.index, !a->file.file, part_received, a);
    else
        node_export_entries(a->node, a->object.last + 1, a->position.index, part_received, a);
}

static void refreshed(struct archive *a)
{
    const struct node_export_position now = node_export_position(a->node);
    a->position.leads = a->position.leads && still_leads(a);
    if (!a->position.leads) {
        succeed(a);
    } else if (a->summary.index > now.index) {
        a->checked_term = 0;
        fail(a, ERR_STALE, ahead_text);
    } else {
        next_object(a);
    }
}

static void round_begin(void *ctx)
{
    struct archive *a = ctx;
    const struct node_export_position now = node_export_position(a->node);
    if (now.cluster_id != a->position.cluster_id)
        a->rounds_to_list = 0;
    a->position = now;
    submit(a, refresh_run, refreshed);
}

static void job_done(void *ctx)
{
    struct archive *a = ctx;
    a->summary = a->found;
    node_export_keep(a->node, a->summary.index,
                     a->spare_bytes / 4 < KEEP_BYTES_MAX ? a->spare_bytes / 4 : KEEP_BYTES_MAX);
    if (a->task.rc != 0)
        fail(a, a->task.rc, a->task.why.text);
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
    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(a->path, sizeof(a->path), "%s/rqlite-backup-temp-archive", dir);
    buf_init(&a->part, 0);
    env_task_init(&a->task, e, a);
    env_task_after(&a->task, 0, round_begin);
    node_export_keep(n, 0, KEEP_BYTES_MAX);
    *out = a;
    return 0;
}

void archive_stop(struct archive *a, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&a->task, drop_run, stopped, ctx);
    node_export_cancel(a->node);
    a->node = NULL;
}

void archive_destroy(struct archive *a)
{
    if (!a)
        return;
    ASSERT(!env_task_is_running(&a->task));
    objstore_free(a->store);
    buf_fini(&a->part);
    mem_free(a->catalog.at);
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
    return a->error.text;
}

void archive_status(const struct archive *a, struct json_writer *w)
{
    const struct archive_counters c = archive_counters(a);
    json_object_begin(w);
    cluster_put(w, a->position.cluster_id);
    if (a->error.text[0])
        json_put_text(w, "error", a->error.text);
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
