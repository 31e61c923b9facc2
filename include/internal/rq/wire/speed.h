/* speed.h — the body of WIRE_SPEED: what a member has measured about itself
 * (internals/cluster.md, "Slow leaders"). Any thread. */
#ifndef RQ_WIRE_SPEED_H
#define RQ_WIRE_SPEED_H

#include <rq/util/buf.h>
#include <rq/util/err.h>
#include <rq/util/slice.h>
#include <stdint.h>

/* How long something has lately taken. A member is called slow by the first value, and fast by the
 * second. So a doubt never leads to a transfer of leadership. */
struct wire_duration {
    uint32_t least_ms; /* every time, and without the part that the member's own work explains */
    uint32_t most_ms;  /* 0: not measured */
};

enum wire_candidacy {
    WIRE_CANNOT_LEAD,
    WIRE_LEADS_IF_NEEDED,  /* it is behind or was a slow leader: it replaces only a stalled one */
    WIRE_LEADS_WITH_DELAY, /* the clients of a database that is behind would wait */
    WIRE_CAN_LEAD,
};

struct wire_speed {
    uint64_t term, commit_index;
    uint64_t leaderless_term; /* the leader of this term is known to have stepped down; 0: none */
    enum wire_candidacy candidacy;
    uint32_t configured_priority; /* -raft-priority */
    uint32_t priority;            /* the same, but 0 while the member should not claim leadership */
    struct wire_duration log;     /* a write and sync of the log */
    struct wire_duration files;   /* a read or write of a database file */
    uint32_t late_ms;             /* the longest recent delay of its event loop */
    bool is_often_late;
    uint32_t cpu_permille;   /* the share of one core that it can get; 0: not measured */
    uint32_t quorum_link_ms; /* the round trip to a quorum takes at least this long */
    uint32_t leader_link_ms; /* the same between this follower and the leader of `term` */
    /* The most that it needed to send the leader's traffic of one interval to a quorum of followers.
     * 0: not measured. */
    uint32_t trial_ms;
};

struct wire_speed_message {
    bool is_reply;
    uint64_t asked_ns; /* on the monotonic clock of the member that has asked */
    struct wire_speed speed;
    uint32_t padding_bytes; /* zeros that follow, for a trial of the link */
};

/* Appends the message. Returns 0 or out->failed. */
int wire_speed_put(struct buf *out, const struct wire_speed_message *m);
/* Returns 0; or ERR_PROTOCOL, and *m is undefined. */
int wire_speed_get(struct slice body, struct wire_speed_message *m) MUST_USE;

#endif
