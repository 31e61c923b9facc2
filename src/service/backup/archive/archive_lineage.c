/* archive_lineage.c — the branches of an archive: the one that a log continues, and the one that a restore
 * takes (rq/archive/lineage.h). */
#include "archive_int.h"

#include <rq/node.h>

void archive_lineage_get(const struct node *n, struct archive_lineage *out)
{
    const struct node_export_position at = node_export_position(n);
    const struct catalog *c = node_catalog(n);

    *out = (struct archive_lineage){
        .cluster_id = at.cluster_id, .start_id = at.start_id, .index = c->index, .log = c->lineage};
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
};

static struct progress progress_of(const struct archive_listing *c, uint64_t id)
{
    const struct archive_span all = archive_listing_of_cluster(c, id);
    struct progress p = {.index = 0};

    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        if (o->kind == ARCHIVE_SUCCESSOR)
            continue;
        p.index = max_u64(p.index, o->last);
        p.ms = max_u64(p.ms, o->ms);
    }
    return p;
}

uint64_t archive_lineage_stored_index(const struct archive_listing *c, uint64_t id)
{
    return progress_of(c, id).index;
}

/* ---- the branch of a node -------------------------------------------------------------------- */

/* One object with the right stretch also proves the older ones, because its leader had checked them. */
static bool is_own(const struct archive_listing *c, const struct archive_lineage *l, uint64_t id)
{
    const struct archive_span all = archive_listing_of_cluster(c, id);
    bool is_proven = l->term == 0 || id == l->branch_id || all.begin == all.end;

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

/* A term has one leader, so another process in the same term runs on a copy. */
bool archive_lineage_has_claim(const struct archive_lineage *l, const struct archive_claim *claim)
{
    if (claim->cluster_id != l->cluster_id || l->term == 0)
        return claim->cluster_id == l->cluster_id;
    if (claim->term >= l->term)
        return claim->term == l->term && claim->start_id == l->start_id;
    const uint64_t stretch_id = catalog_lineage_at(&l->log, claim->index);
    return claim->index <= l->index &&
           (stretch_id == 0 || catalog_lineage_ids_match(stretch_id, claim->stretch_id));
}

uint64_t archive_lineage_unused(const struct archive_listing *c, uint64_t cluster_id)
{
    uint64_t used = 0; /* the number of ids up to the highest one that is in use */

    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id))
        if (archive_is_branch_of(id, cluster_id))
            used = max_u64(used, id - cluster_id + 1);
    for (const struct archive_claim *x = c->claims.at; x < c->claims.at + c->claims.count; x++) {
        if (x->cluster_id == cluster_id && x->kind != ARCHIVE_CLAIM_RIVAL)
            used = max_u64(used, x->branch_id - cluster_id + 1);
        if (archive_is_branch_of(x->parent_id, cluster_id))
            used = max_u64(used, x->parent_id - cluster_id + 1);
    }
    return cluster_id + used;
}

uint64_t archive_lineage_branch(const struct archive_listing *c, const struct archive_lineage *l)
{
    const struct archive_claim *owner = archive_claims_owner(&c->claims);
    uint64_t own = 0;

    if (owner && archive_lineage_has_claim(l, owner) && is_own(c, l, owner->branch_id))
        return owner->branch_id;
    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id))
        if (archive_is_branch_of(id, l->cluster_id) && is_own(c, l, id))
            own = id;
    return own ? own : archive_lineage_unused(c, l->cluster_id);
}

bool archive_lineage_needs_manifest(const struct archive_listing *c,
                                    const struct archive_lineage *l)
{
    enum { AGE_MAX = CATALOG_STRETCHES_MAX / 4 };

    return l->log.count > AGE_MAX && archive_lineage_stored_index(c, l->branch_id) <
                                         l->log.stretches[l->log.count - AGE_MAX].first_index;
}

/* ---- the choice of a restore ----------------------------------------------------------------- */

/* A lost manifest must not make a restore fall back to an earlier owner. The end marker shows the loss. */
static bool has_had_snapshot(const struct archive_listing *c, uint64_t id)
{
    return archive_listing_newest(c, id, ARCHIVE_MANIFEST) ||
           archive_listing_end(c, id).newest_base;
}

/* For the markers of release 1.2. Both times are from the clocks of the predecessor. */
static bool is_succeeded(const struct archive_listing *c, uint64_t id)
{
    const struct progress p = progress_of(c, id);

    for (const struct archive_object *o = c->at; o < c->at + c->count; o++)
        if (o->kind == ARCHIVE_SUCCESSOR && o->predecessor_id == id && p.ms <= o->predecessor_ms &&
            (o->base == 0 || p.index <= o->base) &&
            archive_lineage_stored_index(c, o->cluster_id) != 0)
            return true;
    return false;
}

static uint64_t unclaimed_current(const struct archive_listing *c, uint64_t export_id)
{
    uint64_t found = 0, count = 0;

    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        if (archive_lineage_stored_index(c, id) == 0 || is_succeeded(c, id))
            continue;
        found = id;
        count++;
    }
    if (export_id != 0 && archive_lineage_stored_index(c, export_id) == 0 &&
        !is_succeeded(c, export_id))
        return export_id;
    return count == 1 ? found : 0;
}

/* Until a new owner has stored its first snapshot, the backup of its parent is the newest. */
uint64_t archive_lineage_current(const struct archive_listing *c, uint64_t export_id)
{
    const struct archive_claim *owner = archive_claims_owner(&c->claims);

    if (!owner)
        return unclaimed_current(c, export_id);
    uint64_t id = owner->branch_id;
    for (size_t i = c->claims.count; i-- > 0 && !has_had_snapshot(c, id);) {
        const struct archive_claim *x = &c->claims.at[i];
        if (x->kind != ARCHIVE_CLAIM_RIVAL && x->branch_id == id && x->parent_id != 0)
            id = x->parent_id;
    }
    return has_had_snapshot(c, id) ? id : owner->branch_id;
}

static bool has_moment(const struct archive_listing *c, uint64_t id, const struct archive_target *t)
{
    struct archive_range g;

    for (size_t at = 0; archive_listing_range(c, &at, &g);) {
        const bool has = t->kind == ARCHIVE_TARGET_INDEX
                             ? g.first <= t->index && t->index <= g.last
                             : g.first_ms <= t->ms && t->ms <= g.last_ms;
        if (g.cluster_id == id && has)
            return true;
    }
    return false;
}

/* Returns the branch whose data a branch has inherited; 0: none. */
static uint64_t ancestor_of(const struct archive_listing *c, uint64_t id)
{
    for (const struct archive_claim *x = c->claims.at; x < c->claims.at + c->claims.count; x++)
        if (x->branch_id == id && x->parent_index != 0)
            return x->parent_id;
    for (const struct archive_object *o = c->at; o < c->at + c->count; o++)
        if (o->kind == ARCHIVE_SUCCESSOR && o->cluster_id == id && o->base != 0)
            return o->predecessor_id;
    return 0;
}

/* A time belongs to the latest owner that has it. A restored cluster begins its indexes anew, so an index
 * must be in only one branch. Returns 0 if the operator must choose. */
static uint64_t branch_of_moment(const struct archive_listing *c, uint64_t current,
                                 const struct archive_target *t)
{
    uint64_t found = 0, id = current;

    for (size_t depth = 0; id != 0 && depth < ARCHIVE_CLAIMS_MAX;
         depth++, id = ancestor_of(c, id)) {
        if (!has_moment(c, id, t) || id == found)
            continue;
        if (t->kind == ARCHIVE_TARGET_TIME)
            return id;
        if (found != 0)
            return 0;
        found = id;
    }
    if (found != 0)
        return found;
    for (id = branch_after(c, 0); id != 0; id = branch_after(c, id))
        if (t->kind == ARCHIVE_TARGET_TIME && has_moment(c, id, t))
            return 0;
    return current; /* the plan says what is missing */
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

static int choices_report(const struct archive_listing *c, const struct archive_target *target,
                          struct err_text *why)
{
    char time[ARCHIVE_TIME_MAX];

    (void)err_set(why, 0, "it contains several clusters%s: choose one with %s-restore-cluster ID",
                  archive_owner_rival(c) ? ", and two of them claim it" : "",
                  target->kind == ARCHIVE_TARGET_NONE ? "-restore-to latest " : "");
    for (uint64_t id = branch_after(c, 0); id != 0; id = branch_after(c, id)) {
        const struct progress p = progress_of(c, id);
        const struct err_text before = *why;
        if (p.index != 0)
            (void)err_set(why, 0, "%s; %016" PRIx64 " ends at %s", before.text, id,
                          archive_time_text(p.ms, time));
    }
    return ERR_INVALID;
}

/* An operator can return to such a release with a copy of the directory, so its objects can be the newest
 * ones also after an upgrade. Only the choice of a cluster overrides their time. */
int archive_lineage_old_check(const struct archive_listing *c, uint64_t cluster_id,
                              struct err_text *why)
{
    if (c->old.count == 0 || archive_listing_newest(c, cluster_id, ARCHIVE_MANIFEST))
        return 0;
    for (const struct archive_object *o = c->at; cluster_id == 0 && o < c->at + c->count; o++)
        if (o->kind == ARCHIVE_MANIFEST && o->ms > c->old.ms)
            return 0;
    return err_set(why, ERR_VERSION, ARCHIVE_OLD_FORMAT_TEXT);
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
    if (archive_owner_rival(c) != 0)
        return choices_report(c, target, why);
    const bool has_one = export_id == 0 && branch_after(c, c->at[0].cluster_id) == 0;
    const uint64_t current = has_one ? c->at[0].cluster_id : archive_lineage_current(c, export_id);
    if (target->kind == ARCHIVE_TARGET_SNAPSHOT && !has_one)
        target->cluster_id = branch_at(c, target->ms);
    else if (target->kind == ARCHIVE_TARGET_INDEX || target->kind == ARCHIVE_TARGET_TIME)
        target->cluster_id = branch_of_moment(c, current, target);
    else
        target->cluster_id = current;
    return target->cluster_id != 0 ? 0 : choices_report(c, target, why);
}
