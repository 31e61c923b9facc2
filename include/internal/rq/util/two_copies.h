/* two_copies.h — the rule for a record that is overwritten in place in two files, A and B: the hard
 * state, the record of a stored snapshot, and the catalog (internals/storage.md, "Hard state"). Pure:
 * any thread.
 *
 * A power failure can destroy a sector that is being written, even with the same bytes. Therefore:
 *
 *   A copy is written only while the other copy is durable.
 *
 * A save writes a version with a higher number to one copy, syncs it, and then does the same with
 * the other copy. Nothing may depend on that version before the second sync has succeeded.
 *
 * A valid checksum does not show that a copy is durable: after a failed sync, the page cache can have
 * bytes that no later sync writes. But the order of a save shows which copy is. */
#ifndef RQ_UTIL_TWO_COPIES_H
#define RQ_UTIL_TWO_COPIES_H

#include <rq/util/assert.h>
#include <stdint.h>

enum { COPY_A = 0, COPY_B = 1 };

/* What a start has read. The functions below need at least one valid copy. */
struct two_copies {
    bool valid[2];      /* the file exists, and has the right checksum */
    uint64_t number[2]; /* of the version in a valid copy */
};

static inline unsigned two_copies_other(unsigned copy)
{
    return copy == COPY_A ? COPY_B : COPY_A;
}

/* Returns the valid copy with the higher number; A if the numbers are equal. */
static inline unsigned two_copies_newest(struct two_copies c)
{
    ASSERT(c.valid[COPY_A] || c.valid[COPY_B]);
    if (!c.valid[COPY_A])
        return COPY_B;
    if (!c.valid[COPY_B])
        return COPY_A;
    return c.number[COPY_B] > c.number[COPY_A] ? COPY_B : COPY_A;
}

/* Returns the copy that must stay unchanged until the other one has been written and synced.
 * first: the copy with which the save began; it matters only if both have the same version. */
static inline unsigned two_copies_durable(struct two_copies c, unsigned first)
{
    const unsigned newest = two_copies_newest(c), other = two_copies_other(newest);

    if (!c.valid[other])
        return newest;
    if (c.number[other] < c.number[newest])
        return other; /* the save was interrupted, possibly by a failed sync */
    return first;     /* the write of the second copy began after the sync of the first */
}

/* For a store whose saves begin with A, and whose start completes the save of the newest version.
 * Returns true if that start must write A before it writes B; otherwise it must not write A. */
static inline bool two_copies_must_write_a(struct two_copies c)
{
    return two_copies_newest(c) != COPY_A || two_copies_durable(c, COPY_A) != COPY_A;
}

#endif
