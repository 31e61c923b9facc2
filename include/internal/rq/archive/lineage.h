/* lineage.h — which objects of an archive belong to a cluster, and which cluster a restore takes
 * (docs/reference/operations.md §12.7, docs/decisions/0082). It needs only the names of the objects.
 *
 * The objects with one `cluster_id` are a branch. The first branch of a cluster has the id of the
 * cluster. If that has entries which the log of the cluster lacks, the uploads go to the next id.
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
    uint64_t cluster_id;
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

/* Returns the next ARCHIVE_SUCCESSOR that l->branch_id must store before anything else; `last` is 0 if
 * there is none. continues: its previous upload was such a marker. */
struct archive_object archive_lineage_next_marker(const struct archive_listing *c,
                                                  const struct archive_lineage *l, bool continues);
/* Returns true if l->branch_id must store a manifest although no data has changed: to show that it runs
 * beside its successor, or because the stretch of its newest object will leave the catalog. */
bool archive_lineage_needs_manifest(const struct archive_listing *c,
                                    const struct archive_lineage *l);

/* Set target->cluster_id, unless it is set or the archive is empty.
 *   export_id  the cluster of the export, which decides between unrelated clusters; 0: unknown
 *   returns    0; ERR_INVALID: the operator must choose, and why lists the choices */
int archive_lineage_choose(const struct archive_listing *c, uint64_t export_id,
                           struct archive_target *target, struct err_text *why) MUST_USE;

#endif
