/* lineage.h — which objects of an archive belong to a cluster, which cluster owns the store, and which one
 * a restore takes (docs/internals/cluster.md). It needs only the names of the objects.
 *
 * The objects with one `cluster_id` are a branch. The first branch of a cluster has the id of the
 * cluster. If another history of that cluster takes the store over, it uses the next id.
 *
 * Each leader stores a claim before it uploads. The newest claim names the owner.
 *
 * All functions are pure and borrow their arguments, unless they say otherwise. */
#ifndef RQ_ARCHIVE_LINEAGE_H
#define RQ_ARCHIVE_LINEAGE_H

#include <rq/archive.h>
#include <rq/catalog/lineage.h>

enum { ARCHIVE_BRANCHES_MAX = 1 << 24 };

static inline bool archive_is_branch_of(uint64_t id, uint64_t cluster_id)
{
    return cluster_id != 0 && id - cluster_id < ARCHIVE_BRANCHES_MAX;
}

/* A copy of what a node knows, for a job. */
struct archive_lineage {
    uint64_t cluster_id, start_id;
    uint64_t index; /* up to which `log` is known */
    struct wire_former former[WIRE_FORMER_MAX];
    struct catalog_lineage log;
    /* Set by a leader that will upload, and so needs a proof; else 0. Objects after `index` are then of
     * another log, except those of this term in the branch that it already uses in this term. */
    uint64_t term, branch_id;
};
void archive_lineage_get(const struct node *n, struct archive_lineage *out); /* LOOP */

/* Returns the id of the branch that the log of this node continues. It may have no objects yet. */
uint64_t archive_lineage_branch(const struct archive_listing *c, const struct archive_lineage *l);
/* Returns the highest index that a branch has stored; 0: it has no data. */
uint64_t archive_lineage_stored_index(const struct archive_listing *c, uint64_t id);
/* Returns true if l->branch_id must store a manifest although no data has changed, because the stretch of
 * its newest object will leave the catalog. */
bool archive_lineage_needs_manifest(const struct archive_listing *c,
                                    const struct archive_lineage *l);

/* Returns the claim of the owner, in `claims`; NULL: there is none. */
const struct archive_claim *archive_claims_owner(const struct archive_claims *claims);
/* Returns a branch that disputes the store with its owner; 0: none. */
uint64_t archive_owner_rival(const struct archive_listing *c);
/* Returns another cluster by which the operator has replaced this one; 0: none. */
uint64_t archive_owner_successor(const struct archive_claims *claims, uint64_t cluster_id);
/* Read the members that a claim names. It uses the file a->download_path. Returns 0, ERR_CORRUPT, or an
 * error of the store or of files, with `why`. run() */
int archive_claim_read(const struct archive_access *a, const struct archive_claim *claim,
                       struct wire_conf *out, struct err_text *why) MUST_USE;

/* Returns ERR_VERSION if objects of release 1.1 or earlier may have newer data than a restore would get,
 * else 0. cluster_id: the branch that was chosen; 0: none. */
int archive_lineage_old_check(const struct archive_listing *c, uint64_t cluster_id,
                              struct err_text *why) MUST_USE;
/* Set target->cluster_id, unless it is set or the archive is empty.
 *   export_id  the cluster of the export, which decides in an archive without claims; 0: unknown
 *   returns    0; ERR_INVALID: the operator must choose, and why lists the choices */
int archive_lineage_choose(const struct archive_listing *c, uint64_t export_id,
                           struct archive_target *target, struct err_text *why) MUST_USE;

#endif
