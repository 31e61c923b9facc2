/* snapshot_state.h — the state that a node stores with the pages of each snapshot. snapshot_state.c has
 * its layout. Pure: any thread. */
#ifndef RQ_NODE_SNAPSHOT_STATE_H
#define RQ_NODE_SNAPSHOT_STATE_H

#include <rq/wire.h>

struct snapshot_state {
    uint64_t database_id;
    struct slice db_state; /* opaque; borrowed */
};

/* Replaces the content of out. Returns 0, or the error of the buffer. */
int snapshot_state_encode(const struct snapshot_state *state, struct buf *out);
/* out->db_state points into bytes. Returns 0, ERR_CORRUPT, or ERR_VERSION: its format is unknown. */
int snapshot_state_decode(struct slice bytes, struct snapshot_state *out);

#endif
