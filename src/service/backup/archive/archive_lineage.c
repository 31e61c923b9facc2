/* archive_lineage.c — the branches of an archive (rq/archive/lineage.h).
 *
 * A branch that takes the place of others first stores a marker for each of them, with how far that one
 * had come. A marker is only a claim, because a drill stores it too:
 *
 *   the predecessor has stored nothing since             the successor is restored
 *   it has stored writes after all of the successor      the predecessor is restored
 *   otherwise                                            the operator must choose */
#include "archive_int.h"

#include <rq/node.h>

void archive_lineage_get(const struct node *n, struct archive_lineage *out)
{
    const struct node_export_position at = node_export_position(n);
    const struct catalog *c = node_catalog(n);

    *out =
        (struct archive_lineage){.cluster_id = at.cluster_id, .index = c->index, .log = c->lineage};
    memcpy(out->former, at.former, sizeof(out->former));
}

/* Returns the lowest id of a branch above this one; 0: none. */
static uint64_t branch_after(const struct archive_listing *c, uint64_t id)
{
    const struct archive_object *next = archive_listing_of_cluster(c, id).end;

    return c->count > 0 && next < c->at + c->count ? next->cluster_id : 0;
}

struct progress {       /* of a branch, without its markers of succession */
    uint64_t index, ms; /* the highest of any object */
    uint64_t write_ms;  /* the highest of an image or an entry after a given index */
};

static struct progress progress_of(const struct archive_listing *c, uint64_t id, uint64_t after)
{
    const struct archive_span all = archive_listing_of_cluster(c, id);
    struct progress p = {.index = 0};

    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        if (o->kind == ARCHIVE_SUCCESSOR)
            continue;
        p.index = max_u64(p.index, o->last);
        p.ms = max_u64(p.ms, o->ms);
        if (o->last > after && (o->kind == ARCHIVE_IMAGE || o->kind == ARCHIVE_SEGMENT))
            p.write_ms = max_u64(p.write_ms, o->ms);
    }
    return p;
}

uint64_t archive_lineage_stored_index(const struct archive_listing *c, uint64_t id)
{
    return progress_of(c, id, 0).index;
}

/* ---- the branch of a node -------------------------------------------------------------------- */

/* One object with the right stretch also proves the older ones, because its leader had checked them. */
static bool is_own(const struct archive_listing *c, const struct archive_lineage *l, uint64_t id)
{
    const struct archive_span all = archive_listing_of_cluster(c, id);
    bool is_proven = l->term == 0 || id == l->branch_id;

    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        if (o->last > l->index) {
            const bool is_own_upload = id == l->branch_id && o->term == l->term;
            if (l->term != 0 && !is_own_upload)
                return false;
            continue;
        }
        const uint64_t stretch_id = catalog_lineage_at(&l->log, o->last);
        if (stretch_id == 0 || o->stretch_id == 0)
            continue;
        if (!catalog_lineage_ids_match(stretch_id, o->stretch_id))
            return false;
        is_proven = true;
    }
    return is_proven;
}

uint64_t archive_lineage_branch(const struct archive_listing *c, const struct archive_lineage *l)
{
    uint64_t own = 0, unused = l->cluster_id;

    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        if (!archive_is_branch_of(id, l->cluster_id))
            continue;
        unused = id + 1;
        if (is_own(c, l, id))
            own = id;
    }
    return own ? own : unused;
}

/* ---- markers --------------------------------------------------------------------------------- */

static const struct archive_object *marker_find(const struct archive_listing *c, uint64_t successor,
                                                uint64_t predecessor)
{
    const struct archive_span all = archive_listing_span(c, successor, ARCHIVE_SUCCESSOR);

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        if (o->predecessor_id == predecessor)
            return o;
    return NULL;
}

static bool is_of_former_cluster(const struct archive_lineage *l, uint64_t id)
{
    for (size_t i = 0; i < WIRE_FORMER_MAX; i++)
        if (archive_is_branch_of(id, l->former[i].cluster_id))
            return true;
    return false;
}

/* A separate cluster that was made from a copy has the catalog of its original, but not its role. */
static bool is_source(const struct archive_lineage *l, uint64_t id)
{
    const struct wire_restore_source *s = &l->log.source;

    return id == s->backup_id &&
           (s->cluster_id == l->cluster_id || is_of_former_cluster(l, s->cluster_id));
}

static bool is_ancestor(const struct archive_lineage *l, uint64_t id)
{
    const bool is_earlier_branch = archive_is_branch_of(id, l->cluster_id) && id < l->branch_id;

    return is_earlier_branch || is_of_former_cluster(l, id) || is_source(l, id);
}

/* The branches that are no ancestors get a marker too. Otherwise a discarded attempt to restore would
 * make all later restores ambiguous. */
struct archive_object archive_lineage_next_marker(const struct archive_listing *c,
                                                  const struct archive_lineage *l, bool continues)
{
    const uint64_t own = l->branch_id;
    struct archive_object marker = {.kind = ARCHIVE_SUCCESSOR};
    bool has_ancestor = false;

    if (!continues && archive_listing_newest(c, own, ARCHIVE_SUCCESSOR) &&
        archive_lineage_stored_index(c, own) != 0)
        return marker;
    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        has_ancestor |= is_ancestor(l, id);
        if (id != own && !marker_find(c, own, id) && !marker_find(c, id, own))
            marker.predecessor_id = id;
    }
    if (!has_ancestor || marker.predecessor_id == 0)
        return marker;
    const struct progress p = progress_of(c, marker.predecessor_id, 0);
    marker.last = l->index;
    marker.predecessor_ms = p.ms;
    if (is_source(l, marker.predecessor_id))
        marker.base = l->log.source.index;
    else if (is_ancestor(l, marker.predecessor_id))
        marker.base = p.index;
    return marker;
}

/* Both times are from the clocks of the predecessor. */
static bool predecessor_has_continued(const struct archive_listing *c,
                                      const struct archive_object *marker)
{
    const struct progress p = progress_of(c, marker->predecessor_id, 0);

    return p.ms > marker->predecessor_ms || (marker->base != 0 && p.index > marker->base);
}

static bool is_succeeded(const struct archive_listing *c, uint64_t id)
{
    for (uint64_t other = branch_after(c, 0); other != 0; other = branch_after(c, other)) {
        const struct archive_object *marker = marker_find(c, other, id);
        if (marker && archive_lineage_stored_index(c, other) != 0 &&
            !predecessor_has_continued(c, marker))
            return true;
    }
    return false;
}

bool archive_lineage_needs_manifest(const struct archive_listing *c,
                                    const struct archive_lineage *l)
{
    enum { AGE_MAX = CATALOG_STRETCHES_MAX / 4 };

    if (l->log.count > AGE_MAX && archive_lineage_stored_index(c, l->branch_id) <
                                      l->log.stretches[l->log.count - AGE_MAX].first_index)
        return true;
    return is_succeeded(c, l->branch_id);
}

/* ---- the choice of a restore ----------------------------------------------------------------- */

static bool was_drill(const struct archive_listing *c, uint64_t id)
{
    const struct archive_span all = archive_listing_span(c, id, ARCHIVE_SUCCESSOR);
    const uint64_t end_ms = progress_of(c, id, 0).ms;

    for (const struct archive_object *o = all.begin; o < all.end; o++)
        if (o->base != 0 && progress_of(c, o->predecessor_id, o->base).write_ms >
                                max_u64(end_ms, o->predecessor_ms))
            return true;
    return false;
}

static bool are_related(const struct archive_listing *c, uint64_t a, uint64_t b)
{
    const bool are_of_one_cluster = archive_is_branch_of(max_u64(a, b), min_u64(a, b));

    return are_of_one_cluster || marker_find(c, a, b) || marker_find(c, b, a);
}

static bool is_current(const struct archive_listing *c, uint64_t id)
{
    return archive_lineage_stored_index(c, id) != 0 && !is_succeeded(c, id) && !was_drill(c, id);
}

/* Returns 0 unless exactly one branch is current. */
static uint64_t current_find(const struct archive_listing *c, uint64_t export_id)
{
    uint64_t found = 0;

    if (export_id != 0 && archive_lineage_stored_index(c, export_id) == 0 &&
        !is_succeeded(c, export_id))
        return export_id;
    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        if (!is_current(c, id) || (export_id != 0 && !are_related(c, id, export_id)))
            continue;
        if (found != 0)
            return 0;
        found = id;
    }
    return found;
}

/* For an export with a time in its name. Returns the branch with the last manifest up to that time. */
static uint64_t branch_at(const struct archive_listing *c, uint64_t ms)
{
    const struct archive_object *found = NULL;

    for (const struct archive_object *m = c->at; m < c->at + c->count; m++)
        if (m->kind == ARCHIVE_MANIFEST && m->ms <= ms && (!found || found->ms < m->ms))
            found = m;
    return found ? found->cluster_id : 0;
}

static void choices_append(const struct archive_listing *c, bool current, struct err_text *why)
{
    char time[ARCHIVE_TIME_MAX];

    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        const struct progress p = progress_of(c, id, 0);
        const struct err_text before = *why;
        if (p.index != 0 && is_current(c, id) == current)
            (void)err_set(why, 0, "%s; %016" PRIx64 " ends at %s", before.text, id,
                          archive_time_text(p.ms, time));
    }
}

int archive_lineage_choose(const struct archive_listing *c, uint64_t export_id,
                           struct archive_target *target, struct err_text *why)
{
    if (target->cluster_id != 0)
        return 0;
    if (c->count == 0 || (export_id != 0 && target->kind == ARCHIVE_TARGET_SNAPSHOT)) {
        target->cluster_id = export_id;
        return 0;
    }
    if (export_id == 0 && branch_after(c, c->at[0].cluster_id) == 0)
        target->cluster_id = c->at[0].cluster_id;
    else if (target->kind == ARCHIVE_TARGET_SNAPSHOT)
        target->cluster_id = branch_at(c, target->ms);
    else if (target->kind != ARCHIVE_TARGET_INDEX) /* each branch has its own indexes */
        target->cluster_id = current_find(c, export_id);
    if (target->cluster_id != 0)
        return 0;
    (void)err_set(why, 0, "it contains several clusters: choose one with %s-restore-cluster ID",
                  target->kind == ARCHIVE_TARGET_NONE ? "-restore-to latest " : "");
    choices_append(c, true, why); /* first, because the text may be cut */
    choices_append(c, false, why);
    return ERR_INVALID;
}
