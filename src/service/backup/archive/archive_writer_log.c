/* archive_writer_log.c — stores the log as segments, and marks its end. archive_log_store has the order. */
#include "archive_writer.h"

enum { IDLE_MARKER_PAUSES = 3 }; /* of archive_schedule_idle_ns, between two end markers */

/* An object that was just stored. */
struct addition {
    struct archive *archive;
    struct archive_object object;
    bool replaces_segment; /* with the same entries */
    bool removes_merged;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static bool takes_place_of(const struct addition *added, const struct archive_object *o)
{
    const struct archive_object *stored = &added->object;

    if (o->cluster_id != stored->cluster_id || o->kind != stored->kind || o->term > stored->term)
        return false;
    if (o->crc == stored->crc)
        return false;
    if (o->kind == ARCHIVE_END)
        return o->last <= stored->last;
    return added->replaces_segment && o->base == stored->base && o->last == stored->last;
}

/* A store may protect its objects for some time, so a failure to remove one is no error. */
static int listing_add(void *addition, struct err_text *)
{
    enum { REMOVALS_MAX = 100 };
    const struct addition *added = addition;
    struct archive *a = added->archive;
    char name[ARCHIVE_NAME_MAX];
    struct err_text unused;
    const int rc = archive_listing_add(&a->listing, &added->object);

    for (size_t i = 0, count = 0; i < a->listing.count && count < REMOVALS_MAX; i++) {
        struct archive_object *o = &a->listing.at[i];
        if (!takes_place_of(added, o))
            continue;
        if (objstore_archive_remove(a->store, archive_object_name(o, name), &a->proc.cancel,
                                    &unused))
            break;
        o->cluster_id = 0;
        count++;
    }
    archive_listing_compact(&a->listing);
    if (rc == 0 && added->removes_merged)
        archive_merge_remove(&(struct archive_access){.store = a->store, .cancel = &a->proc.cancel},
                             &a->listing, a->position.cluster_id);
    archive_look_summarize(a);
    return rc;
}

/* ---- one object ------------------------------------------------------------------------------ */

/* Returns as archive_upload_run. */
static int object_upload(struct archive *a, struct archive_upload *u)
{
    const struct archive_uploader by = {.proc = &a->proc,
                                        .node = a->node,
                                        .store = a->store,
                                        .dir = a->dir,
                                        .recipients = &a->settings.recipients,
                                        .name = "segment"};

    u->object.cluster_id = a->position.cluster_id;
    u->object.term = a->position.term;
    return archive_upload_run(&by, u);
}

static int object_add(struct archive *a, const struct archive_object *o, bool replaces_segment,
                      struct err_text *why)
{
    struct addition added = {.archive = a,
                             .object = *o,
                             .replaces_segment = replaces_segment,
                             .removes_merged = a->finish.state < FINISH_RUNNING};
    const int rc = env_proc_job(&a->proc, ENV_LANE_READ, listing_add, &added, why);

    return archive_look_after_job(a, rc, why);
}

/* Returns as a step, or ERR_NOT_FOUND if no connected member has the entries of a segment.
 * replaces_segment: o is a bad one, so the new one must not end earlier. */
static int object_store(struct archive *a, struct archive_object o, bool replaces_segment,
                        struct err_text *why)
{
    struct archive_upload u = {.object = o,
                               .piece_bytes =
                                   replaces_segment ? UINT64_MAX : a->settings.archive_piece_bytes};
    const int rc = object_upload(a, &u);

    if (rc == 0)
        return object_add(a, &u.object, replaces_segment, why);
    if (rc != ERR_NOT_FOUND)
        *why = u.why;
    return rc;
}

static struct archive_object segment_of(uint64_t base, uint64_t last, uint64_t merged_count)
{
    return (struct archive_object){
        .kind = ARCHIVE_SEGMENT, .base = base, .last = last, .merged_count = merged_count};
}

/* ---- segments -------------------------------------------------------------------------------- */

void archive_log_report(struct archive *a, const struct archive_object *bad, uint64_t last_index)
{
    struct archive_log *log = &a->log;
    const bool has_entries = bad->kind == ARCHIVE_SEGMENT && bad->base > 0 &&
                             bad->base < bad->last && bad->last <= last_index;

    if (has_entries && log->bad_segment_count < ARCHIVE_BAD_SEGMENTS_MAX)
        log->bad_segments[log->bad_segment_count++] = *bad;
    log->has_bad_end |= bad->kind == ARCHIVE_END;
}

static int bad_segments_replace(struct archive *a, struct err_text *why)
{
    while (a->log.bad_segment_count > 0) {
        const struct archive_object bad = a->log.bad_segments[--a->log.bad_segment_count];
        const int rc = object_store(a, segment_of(bad.base, bad.last, bad.merged_count), true, why);
        if (rc != ERR_NOT_FOUND)
            TRY(rc);
    }
    return 0;
}

/* No connected member has the entries after this index, so the archive continues at a later snapshot. The
 * segments after that snapshot do not wait for the end of its upload.
 * Returns the base of the next segment; 0: there is none in this round. */
static uint64_t gap_skip(struct archive *a, uint64_t index)
{
    const struct archive_object *m = &a->summary.manifest;
    uint64_t base = m->flags & ARCHIVE_STANDALONE ? 0 : m->base;

    if (base <= index && a->snapshot.state == SNAPSHOT_RUNNING)
        base = a->snapshot.base;
    a->log.lacks_entries = base <= index;
    if (a->log.lacks_entries || base >= a->position.index)
        return 0;
    if (a->summary.index != 0)
        env_error(a->env, "archive",
                  "the archive has a gap between index %" PRIu64 " and %" PRIu64
                  ": no connected member has these entries",
                  a->summary.index, base);
    return base;
}

/* Stores the first of the new entries that a member has. Returns ERR_NOT_FOUND if there are none. */
static int next_segment_store(struct archive *a, struct err_text *why)
{
    uint64_t base = a->summary.index != 0 ? a->summary.index : gap_skip(a, 0);

    for (; base != 0; base = gap_skip(a, base)) {
        const int rc = object_store(a, segment_of(base, a->position.index, 0), false, why);
        if (rc != ERR_NOT_FOUND)
            return rc;
    }
    return ERR_NOT_FOUND;
}

static int segments_store(struct archive *a, struct err_text *why)
{
    TRY(bad_segments_replace(a, why));
    while (a->settings.archive && a->summary.index < a->position.index) {
        const int rc = next_segment_store(a, why);
        if (rc != 0)
            return rc == ERR_NOT_FOUND ? 0 : rc;
        TRY(bad_segments_replace(a, why));
    }
    a->log.lacks_entries = false;
    return 0;
}

static bool may_improve(const struct archive *a)
{
    return a->settings.archive && !archive_is_finishing(a);
}

/* A member that has the entries of a hole may have returned. Each round asks once for each hole. */
static int holes_fill(struct archive *a, struct err_text *why)
{
    for (uint64_t base = 0;;) {
        const struct archive_hole *hole = archive_summary_hole(&a->summary, base);
        if (!hole || !may_improve(a))
            return 0;
        base = hole->base + 1;
        const int rc = object_store(a, segment_of(hole->base, hole->last, 0), false, why);
        if (rc != ERR_NOT_FOUND)
            TRY(rc);
    }
}

/* An upload that fails here must not be the reason why nothing expires and no snapshot begins. */
static int segments_merge(struct archive *a, struct err_text *why)
{
    const struct archive_run run = a->summary.run;

    if (!run.is_due || !may_improve(a))
        return 0;
    struct archive_upload u = {.object = segment_of(run.base, run.last, run.count),
                               .piece_bytes = UINT64_MAX};
    const int rc = object_upload(a, &u);
    if (rc == 0)
        return object_add(a, &u.object, false, why);
    if (rc == ERR_CANCELED || rc == ERR_NOT_LEADER)
        return rc;
    a->least_merge_base = run.last;
    archive_schedule_relist(a);
    if (rc != ERR_NOT_FOUND)
        env_warn(a->env, "archive", "%" PRIu64 " segments are not merged: %s", run.count,
                 u.why.text);
    return 0;
}

/* ---- the end marker -------------------------------------------------------------------------- */

/* The longer a cluster has been idle, the more seldom its marker gets a new time. */
static bool marker_time_is_due(const struct archive *a, uint64_t ms)
{
    const struct archive_summary *s = &a->summary;
    const uint64_t idle_ms = s->end.ms - min_u64(s->end.ms, s->entry_ms);
    const uint64_t pause_ms =
        min_u64(idle_ms, IDLE_MARKER_PAUSES * archive_schedule_idle_ns(a) / ENV_MS_NS);
    const bool is_requested = a->update.state == UPDATE_NEEDS_SNAPSHOT;

    return ms != s->end.ms && (ms < s->end.ms || ms - s->end.ms >= pause_ms || is_requested);
}

/* Without the time in the marker, a restore could not tell an idle cluster from writes that were never
 * uploaded. Times of entries are rounded up, so the current millisecond is not covered. */
static struct archive_object marker_of_now(const struct archive *a)
{
    const struct archive_summary *s = &a->summary;
    const struct node_idle *idle = &a->position.idle;
    struct archive_object end = {.kind = ARCHIVE_END, .last = max_u64(s->index, s->reach)};

    if (a->settings.archive && idle->index == end.last && idle->wall_ns > 0)
        end.ms = archive_ms(idle->wall_ns) - 1;
    else if (a->settings.archive && s->end.ms >= s->entry_ms)
        end.ms = s->end.ms;
    end.newest_base = max_u64(s->end.newest_base, s->manifest.base);
    end.kept_base = s->end.last != 0 ? s->end.kept_base : s->oldest_base;
    if (a->retention.cluster_id == a->position.cluster_id)
        end.kept_base = max_u64(end.kept_base, a->retention.kept_base);
    return end;
}

/* Stores a new end marker, unless the stored one says the same and is intact. */
static int end_mark(struct archive *a, struct err_text *why)
{
    const struct archive_object *stored = &a->summary.end;
    const struct archive_object end = marker_of_now(a);
    const bool has_other_bases =
        end.newest_base != stored->newest_base || end.kept_base != stored->kept_base;
    const bool differs = has_other_bases || end.last != stored->last ||
                         marker_time_is_due(a, end.ms) || a->log.has_bad_end ||
                         archive_has_other_keys(&a->settings, stored);

    if (!differs || end.last == 0 || end.last < stored->last)
        return 0;
    TRY(object_store(a, end, false, why));
    a->log.has_bad_end = false;
    return 0;
}

/* ---- the step -------------------------------------------------------------------------------- */

/* The most urgent comes first. */
int archive_log_store(struct archive *a, struct err_text *why)
{
    TRY(segments_store(a, why));
    TRY(end_mark(a, why));
    TRY(holes_fill(a, why));
    return segments_merge(a, why);
}
