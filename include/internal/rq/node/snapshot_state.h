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

/* What releases 1.0 and 1.1 kept in the state of `default`, and later ones keep in the catalog. */
struct snapshot_state_raft {
    struct wire_conf conf;
    uint64_t conf_index;           /* of the log entry with conf */
    uint64_t first_database_index; /* catalog.first_index */
};
/* Returns 0, ERR_CORRUPT, or ERR_NOT_FOUND: the state is not from those releases. */
int snapshot_state_decode_raft(struct slice bytes, struct snapshot_state_raft *out);

#endif
