/* archive_owner.c — decides whether a leader may upload to its store (docs/internals/cluster.md).
 *
 *   the owner is                                     this leader
 *   an earlier leader of its own history             claims the store for its term, and uploads
 *   none                                             begins an epoch
 *   what the operator has told it to replace         begins an epoch, and names that branch as its parent
 *   a cluster that replaces its own, or its history  stops serving, if the node secret proves that claim
 *   any other                                        uploads nothing
 *
 * In the last case, it may have writes that belong in this store. It then claims to be a rival, once, and
 * restores refuse until the operator has chosen. */
#include "archive_int.h"

static struct archive_claim claim_of(const struct archive_lineage *l, struct archive_claim epoch)
{
    epoch.cluster_id = l->cluster_id;
    epoch.term = l->term;
    epoch.start_id = l->start_id;
    epoch.index = l->index;
    epoch.stretch_id = catalog_lineage_at(&l->log, l->index);
    return epoch;
}

uint64_t archive_owner_successor(const struct archive_claims *claims, uint64_t cluster_id)
{
    for (const struct archive_claim *x = claims->at; x < claims->at + claims->count; x++)
        if (x->kind == ARCHIVE_CLAIM_SUCCESSOR && x->cluster_id != cluster_id &&
            archive_is_branch_of(x->parent_id, cluster_id))
            return x->cluster_id;
    return 0;
}

/* ---- taking the store over ------------------------------------------------------------------- */

static const struct wire_former *replaced_former(const struct archive_lineage *l,
                                                 uint64_t branch_id)
{
    for (const struct wire_former *f = l->former; f < l->former + WIRE_FORMER_MAX; f++)
        if (archive_is_branch_of(branch_id, f->cluster_id) && !f->is_copy)
            return f;
    return NULL;
}

/* Returns true if the cluster was created with -auto-restore and -auto-backup for this store. That order
 * is used up once the cluster has been the owner. */
static bool is_restored_from(const struct archive_listing *c, const struct archive_lineage *l)
{
    const struct wire_restore_source *s = &l->log.source;

    if (s->cluster_id != l->cluster_id && !replaced_former(l, s->cluster_id))
        return false;
    for (size_t i = 0; i < c->claims.count; i++)
        if (c->claims.at[i].cluster_id == s->cluster_id)
            return false;
    return archive_lineage_stored_index(c, s->backup_id) != 0 &&
           archive_lineage_stored_index(c, s->cluster_id) == 0;
}

/* Two histories of one cluster must not share a branch. */
static struct archive_claim epoch_begin(const struct archive_listing *c,
                                        const struct archive_lineage *l,
                                        const struct archive_claimant *self, uint64_t parent_id)
{
    const struct wire_former *former = replaced_former(l, parent_id);
    const bool is_ordered = parent_id != 0 && parent_id == self->ordered_id;
    const bool is_own_cluster = archive_is_branch_of(parent_id, l->cluster_id);
    struct archive_claim epoch = {
        .kind = former || is_ordered ? ARCHIVE_CLAIM_SUCCESSOR : ARCHIVE_CLAIM_OWNER,
        .epoch = c->claims.count > 0 ? c->claims.at[c->claims.count - 1].epoch + 1 : 1,
        .branch_id = is_own_cluster ? archive_lineage_unused(c, l->cluster_id) : l->branch_id,
        .parent_id = parent_id,
        .ms = self->now_ms};

    if (former)
        epoch.parent_index = former->last_index;
    else if (parent_id != 0 && parent_id == l->log.source.backup_id)
        epoch.parent_index = l->log.source.index;
    return claim_of(l, epoch);
}

/* ---- rivals ---------------------------------------------------------------------------------- */

/* A former owner that has failed meanwhile stores no claim as a rival. But its
 * objects show whether it has uploaded more than was restored. */
uint64_t archive_owner_rival(const struct archive_listing *c)
{
    const struct archive_claim *owner = archive_claims_owner(&c->claims);

    if (!owner)
        return 0;
    for (const struct archive_claim *x = c->claims.at; x < c->claims.at + c->claims.count; x++)
        if (x->kind == ARCHIVE_CLAIM_RIVAL && x->epoch == owner->epoch)
            return x->branch_id;
    const bool is_restored = owner->kind == ARCHIVE_CLAIM_OWNER && owner->parent_index != 0;
    if (is_restored && archive_lineage_stored_index(c, owner->parent_id) > owner->parent_index)
        return owner->parent_id;
    return 0;
}

/* Returns true if this history was the owner when the present epoch began. */
static bool has_begun_epoch(const struct archive_claims *claims, const struct archive_lineage *l)
{
    return archive_lineage_has_claim(l, archive_claims_first_of_epoch(claims));
}

/* Returns true if the operator has replaced this history of a cluster, as the owner or as a rival. The claim
 * of a rival can be from a time when the chosen history had the same log. */
static bool is_replaced_history(const struct archive_claims *claims,
                                const struct archive_lineage *l)
{
    const struct archive_claim *owner = archive_claims_owner(claims);

    if (!owner || owner->kind != ARCHIVE_CLAIM_SUCCESSOR || has_begun_epoch(claims, l))
        return false;
    for (const struct archive_claim *x = claims->at; x < owner; x++)
        if (x->kind == ARCHIVE_CLAIM_RIVAL && x->branch_id == owner->parent_id &&
            archive_lineage_has_claim(l, x))
            return true;
    return owner->parent_id == l->branch_id;
}

/* Of two histories of one cluster, either can be the copy. A former owner with another id is a rival only
 * if it has writes that its successor lacks. A rival that the operator has passed over stays silent. */
static bool is_rival(const struct archive_claims *claims, const struct archive_lineage *l,
                     const struct archive_claimant *self, const struct archive_claim *owner)
{
    bool is = owner->cluster_id == l->cluster_id;

    for (const struct archive_claim *x = claims->at; x < claims->at + claims->count; x++) {
        if (x->kind == ARCHIVE_CLAIM_RIVAL && archive_lineage_has_claim(l, x) &&
            (x->epoch == owner->epoch || !has_begun_epoch(claims, l)))
            return false;
        const bool was_owner = x->kind != ARCHIVE_CLAIM_RIVAL && x->cluster_id == l->cluster_id &&
                               x->epoch == owner->epoch;
        const bool was_parent = archive_is_branch_of(x->parent_id, l->cluster_id);
        is |= was_owner || (was_parent && self->last_change > x->parent_index);
    }
    return is;
}

/* ---- the decision ---------------------------------------------------------------------------- */

static bool is_authentic(const struct archive_claimant *self, const struct archive_claim *owner)
{
    const struct archive_claim *x = archive_claims_owner(self->authentic);

    return x && x->kind == owner->kind && x->epoch == owner->epoch &&
           x->branch_id == owner->branch_id && x->parent_id == owner->parent_id &&
           x->parent_index == owner->parent_index && x->ms == owner->ms;
}

static struct archive_decision owner_continues(const struct archive_listing *c,
                                               const struct archive_lineage *l,
                                               const struct archive_claimant *self,
                                               const struct archive_claim *owner)
{
    struct archive_decision d = {.verdict = ARCHIVE_UPLOADS, .rival_id = archive_owner_rival(c)};
    struct archive_claim next = *owner;
    const bool is_chosen = d.rival_id != 0 && d.rival_id == self->ordered_id;

    if (is_chosen)
        next = (struct archive_claim){.kind = ARCHIVE_CLAIM_SUCCESSOR,
                                      .epoch = owner->epoch + 1,
                                      .branch_id = owner->branch_id,
                                      .parent_id = d.rival_id,
                                      .parent_index =
                                          d.rival_id == owner->parent_id ? owner->parent_index : 0,
                                      .ms = self->now_ms};
    /* The members in the claim must be the present ones. */
    if (is_chosen || owner->term != l->term ||
        (owner->index < self->conf_index && self->conf_index <= l->index))
        d.claim = claim_of(l, next);
    /* After a change of the secret, the configuration still shows which cluster was recovered. */
    d.is_unproven =
        !is_chosen && !is_authentic(self, owner) && !replaced_former(l, owner->parent_id);
    return d;
}

/* In an archive without claims, the owner is the branch that a restore would take. If there are several,
 * one that has uploaded before goes on. */
static uint64_t unclaimed_owner(const struct archive_listing *c, const struct archive_lineage *l)
{
    if (c->count == 0 || archive_lineage_stored_index(c, l->branch_id) != 0)
        return l->branch_id;
    const uint64_t current = archive_lineage_current(c, 0);
    return current != 0 ? current : c->at[c->count - 1].cluster_id;
}

struct archive_decision archive_owner_decide(const struct archive_listing *c,
                                             const struct archive_lineage *l,
                                             const struct archive_claimant *self)
{
    const struct archive_claim *owner = archive_claims_owner(&c->claims);
    const uint64_t successor_id = archive_owner_successor(self->authentic, l->cluster_id);
    const uint64_t owner_id = owner ? owner->branch_id : unclaimed_owner(c, l);
    const bool is_own = owner_id == l->branch_id && (!owner || archive_lineage_has_claim(l, owner));
    const bool may_claim = self->last_change != 0;
    struct archive_decision d = {.verdict = ARCHIVE_YIELDS, .rival_id = owner_id};

    if (successor_id != 0)
        return (struct archive_decision){.verdict = ARCHIVE_REPLACED, .rival_id = successor_id};
    if (owner && is_own)
        return owner_continues(c, l, self, owner);
    if (is_replaced_history(self->authentic, l))
        return (struct archive_decision){.verdict = ARCHIVE_REPLACED,
                                         .rival_id =
                                             archive_claims_owner(self->authentic)->cluster_id};
    if (is_own) {
        /* A recovered cluster names its parent even so, because the lost nodes may return. */
        const uint64_t parent_id =
            replaced_former(l, l->former[0].cluster_id) ? l->former[0].cluster_id : 0;
        d = (struct archive_decision){.verdict = ARCHIVE_UPLOADS};
        if (may_claim)
            d.claim = epoch_begin(c, l, self, parent_id);
    } else if (may_claim && (owner_id == self->ordered_id || replaced_former(l, owner_id) ||
                             is_restored_from(c, l))) {
        d.claim = epoch_begin(c, l, self, owner_id);
    } else if (owner && self->last_change != 0 && is_rival(&c->claims, l, self, owner)) {
        /* The operator names a rival by its branch. */
        const uint64_t branch_id =
            l->branch_id != owner_id ? l->branch_id : archive_lineage_unused(c, l->cluster_id);
        d.claim = claim_of(l, (struct archive_claim){.kind = ARCHIVE_CLAIM_RIVAL,
                                                     .epoch = owner->epoch,
                                                     .branch_id = branch_id,
                                                     .ms = self->now_ms});
    }
    return d;
}
