/* archive_plan.c — finds the manifest and the index for the target of a restore, or says why the archive
 * does not have it (reference/backups.md, "Choosing a moment").
 *
 * A time is first turned into an index: the one before the first entry with a later time. Entries have
 * the time of the leader's clock. If the entries after that one show that a clock was wrong, the time
 * has no single index, and is refused. */
#include "archive_int.h"

enum {
    CLOCK_TOLERANCE_MS = 250, /* times of consecutive entries may go back by so much */
    LONG_WRITES_MAX = 64,
};

struct planner {
    struct archive_access *access;
    const struct archive_listing *listing;
    struct archive_target target; /* with its cluster */
    struct archive_span manifests, segments;
    struct archive_plan *plan;
    struct err_text *why;
};

static uint64_t reach_of(const struct planner *p, const struct archive_object *manifest)
{
    if (manifest->flags & ARCHIVE_STANDALONE)
        return manifest->base;
    return archive_listing_reach(p->listing, p->target.cluster_id, manifest->base);
}

/* Returns the highest index that the archive is known to have had. */
static uint64_t end_index(const struct planner *p)
{
    return max_u64(archive_listing_last(p->listing, p->target.cluster_id, ARCHIVE_SEGMENT),
                   archive_listing_last(p->listing, p->target.cluster_id, ARCHIVE_END));
}

static int manifest_refuse(const struct planner *p)
{
    return err_set(p->why, ERR_NOT_FOUND,
                   "%016" PRIx64 "-*-%" PRIu64 "-*.manifest: the newest manifest is missing",
                   p->target.cluster_id, end_index(p));
}

/* Explains why nothing can be restored directly after this index; 0: before the first snapshot. */
static int refuse_after(const struct planner *p, uint64_t index)
{
    struct archive_object missing = {.cluster_id = p->target.cluster_id,
                                     .kind = ARCHIVE_SEGMENT,
                                     .last = max_u64(end_index(p), p->manifests.end[-1].base)};
    char name[ARCHIVE_NAME_MAX];

    if (index == 0)
        return err_set(p->why, ERR_NOT_FOUND, "it has no snapshot before the target%s",
                       p->listing->old.count > 0 ? "; " ARCHIVE_OLD_FORMAT_TEXT : "");
    if (p->segments.begin == p->segments.end && (p->manifests.end[-1].flags & ARCHIVE_STANDALONE))
        return err_set(p->why, ERR_NOT_FOUND,
                       "without \"archive\": true it has only the moments of its snapshots: the "
                       "last one before the target has the index %" PRIu64,
                       index);
    if (missing.last <= index)
        return err_set(
            p->why, ERR_NOT_FOUND,
            "it ends before the target, at index %" PRIu64
            ": use the target latest, or, if the cluster still runs, run `.backup --now` "
            "and try again",
            index);
    for (const struct archive_object *o = p->segments.begin; o < p->segments.end; o++)
        if (o->base > index)
            missing.last = min_u64(missing.last, o->base);
    return err_set(p->why, ERR_NOT_FOUND,
                   "it has a gap after index %" PRIu64
                   ", because %s is missing: choose a target in a listed range",
                   index, archive_object_pattern(&missing, name));
}

static int plan_latest(const struct planner *p)
{
    const struct archive_object *m = p->manifests.end - 1;

    *p->plan = (struct archive_plan){*m, reach_of(p, m)};
    if (p->plan->index >= end_index(p))
        return 0;
    return m->flags & ARCHIVE_STANDALONE ? manifest_refuse(p) : refuse_after(p, p->plan->index);
}

/* An export follows its snapshot at once, or nothing has changed since that snapshot. So an image between
 * the two shows that the right manifest is missing. */
static int plan_snapshot(const struct planner *p)
{
    enum { EXPORT_DELAY_MS = 1500 }; /* the target is rounded up to seconds */
    const struct archive_span images =
        archive_listing_span(p->listing, p->target.cluster_id, ARCHIVE_IMAGE);
    const struct archive_object *found = NULL;
    char name[ARCHIVE_NAME_MAX];

    for (const struct archive_object *m = p->manifests.begin;
         m < p->manifests.end && m->ms <= p->target.ms; m++)
        found = m;
    if (!found)
        return refuse_after(p, 0);
    *p->plan = (struct archive_plan){*found, found->base};
    const uint64_t named_base =
        found + 1 < p->manifests.end
            ? found[1].previous_base
            : archive_listing_end(p->listing, found->cluster_id).newest_base;
    const bool lacks_next = named_base > found->base;
    if (found->ms + EXPORT_DELAY_MS >= p->target.ms && !lacks_next)
        return 0;
    for (const struct archive_object *o = images.begin; o < images.end; o++)
        if (o->last > found->last && o->ms <= p->target.ms)
            return err_set(
                p->why, ERR_NOT_FOUND,
                "the manifest after %s is missing, or a clock was wrong: choose a listed index",
                archive_object_name(o, name));
    return 0;
}

static int plan_index(const struct planner *p, uint64_t index)
{
    const struct archive_object *with_log = NULL, *standalone = NULL;

    for (const struct archive_object *m = p->manifests.begin; m < p->manifests.end; m++) {
        if ((m->flags & ARCHIVE_STANDALONE ? m->base : m->last) > index)
            continue;
        if (m->flags & ARCHIVE_STANDALONE)
            standalone = m;
        else
            with_log = m;
    }
    const uint64_t reach = with_log ? reach_of(p, with_log) : 0;
    if (with_log && reach >= index)
        *p->plan = (struct archive_plan){*with_log, index};
    else if (standalone &&
             (index == standalone->base || index == archive_manifest_moment(standalone)))
        *p->plan = (struct archive_plan){*standalone, standalone->base};
    else
        return refuse_after(p,
                            max_u64(reach, standalone ? archive_manifest_moment(standalone) : 0));
    return 0;
}

/* ---- times ----------------------------------------------------------------------------------- */

struct timed_entry {
    uint64_t index, term, ms;
    uint64_t database_id; /* UINT64_MAX: it changes the catalog */
};

struct time_search {
    uint64_t target_ms;
    struct timed_entry late;     /* the first one after the target; index 0: not found yet */
    struct timed_entry contrary; /* a following one that is older; index 0: none */
    uint64_t last_index;         /* of an entry with a time up to the target */
    struct timed_entry long_writes[LONG_WRITES_MAX];
    size_t long_write_count;
};

static bool is_before_late(const struct time_search *s, uint64_t ms)
{
    return ms != 0 && ms + CLOCK_TOLERANCE_MS < s->late.ms;
}

/* A write has the time of its start. So with right clocks, each other database can have one write that
 * follows the late entry with an earlier time. */
static bool long_write_accept(struct time_search *s, const struct timed_entry *e)
{
    if (e->term != s->late.term || e->database_id == s->late.database_id ||
        e->database_id == UINT64_MAX)
        return false;
    for (size_t i = 0; i < s->long_write_count; i++)
        if (s->long_writes[i].database_id == e->database_id)
            return s->long_writes[i].ms == e->ms;
    if (s->long_write_count == LONG_WRITES_MAX)
        return false;
    s->long_writes[s->long_write_count++] = *e;
    return true;
}

static void entry_examine(void *ctx, const struct db_entry *entry, uint64_t ms)
{
    struct time_search *s = ctx;

    if (ms == 0 || entry->index <= s->late.index)
        return;
    const bool of_catalog = wire_cmd_kind_of(entry->payload) == WIRE_CMD_CATALOG;
    const struct timed_entry e = {entry->index, entry->term, ms,
                                  of_catalog ? UINT64_MAX : wire_cmd_database(entry->payload)};
    if (ms <= s->target_ms)
        s->last_index = max_u64(s->last_index, e.index);
    if (s->late.index == 0 && ms > s->target_ms)
        s->late = e;
    else if (s->contrary.index == 0 && is_before_late(s, ms) && !long_write_accept(s, &e))
        s->contrary = e;
}

static int entries_examine(void *ctx, struct slice entries, struct err_text *why)
{
    (void)why;
    return archive_entries_visit(entries, entry_examine, ctx);
}

/* With right clocks, the names usually leave one segment to read. */
static int segments_examine(const struct planner *p, const struct archive_range *g,
                            struct time_search *s)
{
    const struct archive_object *last_early = NULL;
    int rc = 0;

    for (const struct archive_object *o = p->segments.begin; rc == 0 && o < p->segments.end; o++) {
        const bool has_late = o->ms > s->target_ms && o->last >= g->first && o->last <= g->last;
        const bool is_needed = s->late.index == 0 ? has_late : is_before_late(s, o->earliest_ms);
        if (is_needed && s->contrary.index == 0)
            rc = archive_object_read(p->access, o, entries_examine, s, p->why);
        else if (is_needed && o->earliest_ms <= s->target_ms)
            last_early = o;
    }
    if (rc == 0 && last_early)
        rc = archive_object_read(p->access, last_early, entries_examine, s, p->why);
    return rc;
}

static int clock_refuse(const struct planner *p, const struct time_search *s)
{
    char late[ARCHIVE_TIME_MAX], contrary[ARCHIVE_TIME_MAX];

    return err_set(p->why, ERR_INVALID,
                   "a clock was wrong: index %" PRIu64
                   " has the time %s, but the clock later showed %s, at index %" PRIu64
                   ". Restore to an index instead: the target is probably between index %" PRIu64
                   " and index %" PRIu64,
                   s->late.index, archive_time_text(s->late.ms, late),
                   archive_time_text(s->contrary.ms, contrary), s->contrary.index,
                   s->late.index - 1, max_u64(s->last_index, s->late.index));
}

static int range_of_time(const struct planner *p, struct archive_range *found)
{
    struct archive_range g;
    uint64_t before = 0; /* the end of the last range before the target */

    for (size_t at = 0; archive_listing_range(p->listing, &at, &g);) {
        if (g.cluster_id != p->target.cluster_id || p->target.ms < g.first_ms)
            continue;
        if (p->target.ms > g.last_ms)
            before = g.last;
        else if (found->last == 0)
            *found = g;
        else if (g.first > found->last)
            return err_set(p->why, ERR_INVALID,
                           "a clock was wrong: the target is both before index %" PRIu64
                           " and after index %" PRIu64 ". Restore to an index instead",
                           found->last + 1, g.first);
    }
    return found->last ? 0 : refuse_after(p, before);
}

static int plan_time(const struct planner *p)
{
    const struct archive_object *end =
        archive_listing_newest(p->listing, p->target.cluster_id, ARCHIVE_END);
    struct time_search s = {.target_ms = p->target.ms};
    struct archive_range g = {.last = 0};
    int rc = range_of_time(p, &g);

    if (rc == 0 && !g.is_standalone)
        rc = segments_examine(p, &g, &s);
    if (rc != 0)
        return rc;
    if (s.late.index == 0)
        return plan_index(p, g.last);
    if (s.contrary.index == 0 && end && end->last >= s.late.index && is_before_late(&s, end->ms))
        s.contrary = (struct timed_entry){.index = end->last, .ms = end->ms};
    if (s.contrary.index != 0)
        return clock_refuse(p, &s);
    if (s.last_index > s.late.index)
        env_warn(p->access->env, "archive",
                 "the write at index %" PRIu64
                 " began before the target but ended after it, and is not restored",
                 s.last_index);
    return plan_index(p, s.late.index - 1);
}

/* ---- any target ------------------------------------------------------------------------------ */

static int refuse_without_manifest(const struct planner *p)
{
    if (p->segments.begin < p->segments.end)
        return err_set(
            p->why, ERR_NOT_FOUND,
            "%016" PRIx64
            "-*.manifest: the manifest is missing, so it has no snapshot before the target",
            p->target.cluster_id);
    if (end_index(p) != 0)
        return manifest_refuse(p);
    return err_set(p->why, ERR_NOT_FOUND, "the store has no archive%s under this name",
                   p->target.cluster_id ? " of this cluster" : "");
}

int archive_plan_make(struct archive_access *a, const struct archive_listing *c,
                      struct archive_target target, struct archive_plan *out, struct err_text *why)
{
    *out = (struct archive_plan){.index = 0};
    int rc = archive_lineage_old_check(c, target.cluster_id, why);
    if (rc == 0)
        rc = archive_lineage_choose(c, 0, &target, why);
    if (rc != 0)
        return rc;
    const struct planner p = {
        .access = a,
        .listing = c,
        .target = target,
        .manifests = archive_listing_span(c, target.cluster_id, ARCHIVE_MANIFEST),
        .segments = archive_listing_span(c, target.cluster_id, ARCHIVE_SEGMENT),
        .plan = out,
        .why = why};
    if (p.manifests.begin == p.manifests.end)
        return refuse_without_manifest(&p);
    switch (target.kind) {
    case ARCHIVE_TARGET_INDEX:
        return plan_index(&p, target.index);
    case ARCHIVE_TARGET_TIME:
        return plan_time(&p);
    case ARCHIVE_TARGET_SNAPSHOT:
        return plan_snapshot(&p);
    case ARCHIVE_TARGET_NONE:
    case ARCHIVE_TARGET_LATEST:
        break;
    }
    return plan_latest(&p);
}
