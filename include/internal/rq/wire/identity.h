/* identity.h — what a node tells other nodes about its cluster, its log and the addresses of members: the
 * bodies of WIRE_IDENTITY_RES and WIRE_SEEN_AT (docs/internals/cluster.md). Pure: any thread. */
#ifndef RQ_WIRE_IDENTITY_H
#define RQ_WIRE_IDENTITY_H

#include <rq/wire.h>

struct wire_position { /* of a log entry; zeros: none */
    uint64_t index, term;
};
/* The order of Raft's elections (thesis §3.6.1): the later term is newer, then the longer log. */
static inline bool wire_position_is_before(struct wire_position a, struct wire_position b)
{
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

struct wire_identity {
    uint64_t cluster_id; /* 0: it has neither entries nor a snapshot */
    uint64_t store_id, start_id;
    uint64_t term;
    struct wire_position last; /* of its log */
    /* The last entry that it knows to be committed. After an interrupted catch-up, only a snapshot has
     * it, and its term can be unknown: 0. */
    struct wire_position committed;
    struct wire_position missing; /* acknowledged, and then lost with a newer data directory */
    uint64_t successor_id;        /* not 0: it has stopped, because that cluster replaces its own */
    bool has_leader;
    bool is_paused;       /* it takes no part in Raft */
    bool awaits_recovery; /* it was started with raft/peers.json, and has not refused that */
    bool is_incomplete;   /* `committed` or `conf` may not describe its disk yet: ask again */
    char name[WIRE_NAME_MAX + 1];
    struct wire_conf conf; /* the latest in its log; without members: none */
};

/* Returns 0 or the error of the buffer. */
int wire_identity_put(struct buf *out, const struct wire_identity *x);
/* body: untrusted. Returns 0, ERR_PROTOCOL, or ERR_VERSION as wire_conf_get does. */
int wire_identity_get(struct slice body, struct wire_identity *x) MUST_USE;

/* The sender has a connection with this member, which probably listens at addr. */
struct wire_seen_at {
    raft_id member;
    struct slice addr; /* "ip:port"; not empty, at most WIRE_ADDR_MAX bytes */
};

/* Returns 0 or the error of the buffer. */
int wire_seen_at_put(struct buf *out, const struct wire_seen_at *x);
/* body: untrusted; x->addr points into it. Returns 0 or ERR_PROTOCOL. */
int wire_seen_at_get(struct slice body, struct wire_seen_at *x) MUST_USE;

#endif
