/* archive_writer_claim.c — lets a round upload only if a quorum has confirmed its leader, and if its cluster
 * owns the store (docs/internals/cluster.md). archive_owner.c has the rules. */
#include "archive_writer.h"

#include <rq/node/recovery.h>

enum {
    CONFIRM_MS = 5, /* between two checks for the confirmation */
    CLAIMS_MAX = 3, /* in a round; one is enough unless another cluster claims the store at once */
};

struct claiming {
    struct archive *archive;
    struct archive_claim claim;
    struct wire_conf members;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

/* A claim of this history as a rival has served its purpose when it becomes the owner. The claim of the rival
 * that it replaces stays, although it may be from a time when both had the same log. */
static int claim_put(void *claiming, struct err_text *why)
{
    const struct claiming *c = claiming;
    struct archive *a = c->archive;
    struct archive_claims *claims = &a->listing.claims;
    char path[DB_PATH_MAX + 32];
    const struct archive_access access = {
        .env = a->env, .store = a->store, .download_path = path, .cancel = &a->proc.cancel};
    struct err_text unused;

    (void)snprintf(path, sizeof(path), "%s/rqlite-backup-temp-claim", a->dir);
    TRY(archive_claim_store(&access, &c->claim, &c->members, why));
    for (const struct archive_claim *x = claims->at; x < claims->at + claims->count; x++)
        if (x->kind == ARCHIVE_CLAIM_RIVAL && x->epoch < c->claim.epoch &&
            x->branch_id != c->claim.parent_id && archive_lineage_has_claim(&a->lineage, x))
            (void)!archive_claim_remove(&access, x, &unused);
    TRY(archive_claims_read(claims, a->store, &a->proc.cancel, why));
    archive_look_on_claims(a);
    return 0;
}

/* ---- in the procedure ------------------------------------------------------------------------ */

static void successor_check(struct archive *a, const struct archive_claims *authentic)
{
    const uint64_t successor_id = archive_owner_successor(authentic, a->lineage.cluster_id);

    if (successor_id != 0 && a->lineage.cluster_id == node_export_position(a->node).cluster_id)
        node_stop_replaced(a->node, successor_id);
}

/* After the confirmation, the position includes all writes that were acknowledged before the round, and
 * every later leader will list what this one has listed. */
static int confirmation_await(struct archive *a)
{
    const uint64_t listed_ns = env_now_ns(a->env);

    for (;;) {
        if (!a->position.leads || !node_export_leads(a->node, a->position.term))
            return ERR_NOT_LEADER;
        if (node_export_confirm(a->node, listed_ns))
            break;
        TRY(env_proc_sleep(&a->proc, CONFIRM_MS * ENV_MS_NS));
    }
    const struct node_export_position now = node_export_position(a->node);
    a->position.index = now.index;
    a->position.proposed_bytes = now.proposed_bytes;
    a->position.idle = now.idle;
    return 0;
}

static void ownership_decide(struct archive *a, const struct archive_claims *authentic)
{
    struct archive_ownership *o = &a->owner;
    const struct archive_claimant self = {.last_change =
                                              catalog_last_change(node_catalog(a->node), 0),
                                          .conf_index = a->position.conf_index,
                                          .ordered_id = o->ordered_id,
                                          .now_ms = archive_ms(env_wall_ns(a->env)),
                                          .authentic = authentic};

    a->lineage.term = a->position.term;
    o->decision = archive_owner_decide(&a->listing, &a->lineage, &self);
    o->term = o->decision.claim.epoch == 0 ? a->position.term : 0;
    o->parents = archive_claims_parents(&a->listing.claims);
    o->ordered_id = 0;
}

static int claim_store(struct archive *a, struct err_text *why)
{
    const struct archive_decision *d = &a->owner.decision;
    struct claiming c = {.archive = a, .claim = d->claim};

    node_export_members(a->node, &c.members);
    c.claim.tag = d->is_unproven ? 0 : archive_claim_tag(a->node, &c.claim);
    const int job_rc = env_proc_job(&a->proc, ENV_LANE_READ, claim_put, &c, why);
    const int rc = archive_look_after_job(a, job_rc, why);
    /* The owner may run its retention without a new claim, and only that makes room in a full store. */
    return job_rc == ERR_NOSPC && d->verdict == ARCHIVE_UPLOADS ? ERR_NOSPC : rc;
}

/* For a decision that needs no further claim. */
static int verdict_follow(struct archive *a, struct err_text *why)
{
    const struct archive_decision *d = &a->owner.decision;

    if (d->verdict == ARCHIVE_REPLACED) {
        node_stop_replaced(a->node, d->rival_id);
        return ERR_NOT_LEADER;
    }
    if (d->verdict == ARCHIVE_YIELDS)
        return err_set(why, ERR_IO,
                       "the store belongs to %s %016" PRIx64
                       ", so nothing is uploaded. To keep its "
                       "backup, use another place. To replace it, run: rqlited recover -replace "
                       "%016" PRIx64 " URL",
                       archive_is_branch_of(d->rival_id, a->lineage.cluster_id)
                           ? "another history of this cluster,"
                           : "the cluster",
                       d->rival_id, d->rival_id);
    /* Otherwise the archive would seem to have all changes, and nothing would be uploaded. */
    if (a->summary.index > a->position.index)
        return err_set(
            why, ERR_IO,
            "an object in the store names the index %" PRIu64
            ", which this cluster has not reached, so nothing is uploaded. Find out who has "
            "written it, and remove it",
            a->summary.index);
    return 0;
}

int archive_ownership_secure(struct archive *a, struct err_text *why)
{
    const struct archive_decision *d = &a->owner.decision;

    for (uint32_t claims = 0;; claims++) {
        struct archive_claims authentic;
        archive_claims_authenticate(a->node, &a->listing.claims, &authentic);
        successor_check(a, &authentic);
        TRY(confirmation_await(a));
        ownership_decide(a, &authentic);
        if (archive_is_finishing(a) && d->verdict != ARCHIVE_UPLOADS)
            return ERR_NOT_LEADER; /* without a quorum, a successor looks like a rival */
        if (d->claim.epoch == 0)
            return verdict_follow(a, why);
        if (claims == CLAIMS_MAX)
            return err_set(why, ERR_IO, "the store does not list the claim that was just stored");
        TRY(claim_store(a, why));
    }
}

void archive_take_over(struct archive *a, uint64_t rival_id)
{
    a->owner.ordered_id = rival_id;
}
