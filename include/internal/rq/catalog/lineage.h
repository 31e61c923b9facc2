/* lineage.h — the part of the catalog that tells where the data of a cluster comes from
 * (docs/internals/cluster.md). Pure.
 *
 * After a start from older copies of the directories, terms and indexes repeat with other entries. So
 * the log is divided into stretches: one begins with each term, and one with the first command of each
 * term. If two logs have the same stretch id at an index, they have the same data up to it. */
#ifndef RQ_CATALOG_LINEAGE_H
#define RQ_CATALOG_LINEAGE_H

#include <rq/wire/catalog.h>

enum { CATALOG_STRETCHES_MAX = 256 };

struct catalog_lineage { /* zeroed at first */
    struct wire_restore_source source;
    uint32_t count;
    struct catalog_stretch {
        uint64_t first_index;
        uint64_t id;                    /* not 0; odd if it begins with a command */
    } stretches[CATALOG_STRETCHES_MAX]; /* the newest, ascending */
};

/* Call it for each committed entry, in order. payload: borrowed. */
void catalog_lineage_note(struct catalog_lineage *l, uint64_t index, uint64_t term,
                          enum raft_entry_kind kind, struct slice payload);
/* Remove the stretches that begin after this index. */
void catalog_lineage_rewind(struct catalog_lineage *l, uint64_t index);
/* Returns the id of the stretch of a noted entry; 0: it is too old. */
uint64_t catalog_lineage_at(const struct catalog_lineage *l, uint64_t index);
/* Returns true if two ids, which may be from different nodes, are of the same stretch. */
bool catalog_lineage_ids_match(uint64_t a, uint64_t b);

/* Append l to out; nothing if it is zeroed. Errors are stored in out->failed. */
void catalog_lineage_put(struct buf *out, const struct catalog_lineage *l);
/* Decode untrusted bytes into the zeroed l. index: of the catalog. Returns 0 or ERR_PROTOCOL. */
int catalog_lineage_get(struct slice bytes, uint64_t index, struct catalog_lineage *l) MUST_USE;

#endif
