/* archive_merge.c — replaces many small segments by one (internals/backups.md, "An archive that ages").
 *
 * A leader may have no key for its own segments. So it uploads their entries again from its log, and then
 * removes them. Segments may overlap, so each step leaves an archive that restores the same moments.
 *
 *   … merged │ merged │ small small small … │ large │ small small
 *                       a run that is due              a run that is open
 *
 * Each node keeps the entries of the next run in its log. Only the newest segments can be in a run, so that
 * this stays little even if no leader merges them. */
#include "archive_int.h"

#include <rq/util/probe.h>

enum { SMALL_BYTES = 1024 * 1024, RUN_BYTES = 16 * SMALL_BYTES };
enum { ENDED_RUN_MIN = 8 };  /* segments; fewer are not worth a second upload */
enum { REMOVALS_MAX = 100 }; /* in one call, so that new segments do not wait for long */

static bool is_small(const struct archive_object *o, const struct objstore_config *settings)
{
    return o->entry_bytes != 0 && o->entry_bytes < SMALL_BYTES &&
           !archive_has_other_keys(settings, o);
}

/* Returns the first segment after the newest merged one, but not more than about two runs before the end. */
static const struct archive_object *candidates_begin(struct archive_span all,
                                                     const struct objstore_config *settings)
{
    const struct archive_object *o = all.end;

    for (uint64_t count = 0, bytes = 0; o > all.begin; o--) {
        bytes += min_u64(o[-1].entry_bytes, RUN_BYTES / 2);
        if (o[-1].merged_count != 0 || ++count > 2 * settings->archive_merge_count ||
            bytes > 2 * (uint64_t)RUN_BYTES)
            break;
    }
    return o;
}

static uint64_t merged_index(struct archive_span all)
{
    uint64_t index = 0;

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        if (o->merged_count != 0)
            index = max_u64(index, o->last);
    return index;
}

/* The retention removes the segments up to a manifest, so those must not be joined to later ones. */
static bool passes_manifest(const struct archive_listing *c, const struct archive_run *run,
                            const struct archive_object *next)
{
    const struct archive_span all = archive_listing_span(c, next->cluster_id, ARCHIVE_MANIFEST);

    for (const struct archive_object *m = all.end; m > all.begin && m[-1].base >= run->last; m--)
        if (m[-1].base < next->last)
            return true;
    return false;
}

struct archive_run archive_merge_next(const struct archive_listing *c, uint64_t cluster_id,
                                      uint64_t least_base, const struct objstore_config *settings)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_SEGMENT);
    const uint64_t count_max = settings->archive_merge_count;
    struct archive_run run = {.count = 0};
    uint64_t bytes = 0;

    least_base = max_u64(least_base, merged_index(all));
    for (const struct archive_object *o = candidates_begin(all, settings); o < all.end; o++) {
        const bool may_join = o->base >= least_base && is_small(o, settings);
        if (run.count > 0 && (!may_join || o->base > run.last || passes_manifest(c, &run, o))) {
            run.is_due = run.count >= min_u64(ENDED_RUN_MIN, count_max);
            if (run.is_due)
                break;
            run.count = bytes = 0;
        }
        if (!may_join)
            continue;
        if (run.count++ == 0)
            run.base = o->base;
        run.last = max_u64(run.last, o->last);
        bytes += o->entry_bytes;
        run.is_due = run.count >= count_max || bytes >= RUN_BYTES;
        if (run.is_due)
            break;
    }
    return run;
}

/* Strictly, so that no two segments can each be removed for the other. */
static bool is_within(const struct archive_object *o, const struct archive_object *merged)
{
    return o->base >= merged->base && o->last <= merged->last &&
           o->last - o->base < merged->last - merged->base && archive_keys_equal(o, merged);
}

/* Returns false if nothing more is to be removed now. */
static bool parts_remove(const struct archive_access *a, struct archive_listing *c,
                         struct archive_span all, const struct archive_object *merged,
                         size_t *count)
{
    const struct archive_object *o = merged;
    char name[ARCHIVE_NAME_MAX];
    struct err_text unused;

    while (o > all.begin && o[-1].base == merged->base)
        o--;
    for (; o < all.end && o->base < merged->last; o++) {
        if (o->cluster_id == 0 || !is_within(o, merged))
            continue;
        if (++*count > REMOVALS_MAX ||
            objstore_archive_remove(a->store, archive_object_name(o, name), a->cancel, &unused))
            return false;
        c->at[o - c->at].cluster_id = 0;
        PROBE(SEGMENT_MERGED, true);
    }
    return true;
}

void archive_merge_remove(const struct archive_access *a, struct archive_listing *c,
                          uint64_t cluster_id)
{
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_SEGMENT);
    size_t count = 0;

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        if (o->merged_count != 0 && o->cluster_id != 0 && !parts_remove(a, c, all, o, &count))
            break;
    if (count > 0)
        archive_listing_compact(c);
}
