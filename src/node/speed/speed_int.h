/* speed_int.h — measures the disk, links and processor of each member, and moves leadership to the
 * member that should have it (internals/cluster.md, "Slow leaders"). Included by node_int.h.
 *
 *   speed.c             the interval, and this node's report
 *   leader_placement.c  acts on the choice
 *   leader_choice.c     chooses a successor from the reports; a pure function
 *   speed_links.c       exchanges the reports, and so measures the links
 *   speed_machine.c     measures the disk and the processor
 *   speed_samples.c     the last few values of one measurement */
#ifndef RQ_SPEED_INT_H
#define RQ_SPEED_INT_H

#include <rq/env_meter.h>
#include <rq/node/speed.h>
#include <rq/peer.h>

enum {
    SPEED_INTERVAL_MS = 500,
    SPEED_SAMPLES = 4,
    SPEED_SAMPLE_LIFE_MS = 20 * 1000,
    SPEED_FACTOR = 4, /* what "much slower" means */
};

/* ---- speed_machine.c ------------------------------------------------------------------------- */

/* Returns true if the database files or the processor are slow. The samples of the files expire when
 * they are not used, so a caller that avoids them tries them again from time to time. */
bool speed_machine_reads_slowly(const struct node *n);
/* The least time that recent operations of the disk have needed; 0: unknown. */
struct speed_disk {
    uint32_t log_ms; /* also 0 if the log has not been used recently */
    uint32_t files_ms;
};
struct speed_disk speed_machine_disk(const struct node *n);
bool speed_machine_is_probing(const struct node *n); /* in a job */

/* ---- speed_links.c --------------------------------------------------------------------------- */

struct peer_conns_entry;
/* Returns true if the last request to the member took, or has taken, more than the heartbeat timeout. */
bool speed_links_replies_late(const struct node *n, raft_id member);
/* Tells the members at once that this node no longer leads the current term. */
void speed_links_announce_step_down(struct node *n);
/* Handles WIRE_SPEED, and ignores an invalid body. */
void speed_links_on_frame(struct node *n, const struct peer_conns_entry *from, struct slice body);

/* ---- leader_placement.c ---------------------------------------------------------------------- */

void leader_placement_on_step_down(struct node *n);

/* ---- speed.c --------------------------------------------------------------------------------- */

void speed_start(struct node *n);
void speed_stop(struct node *n); /* a running probe still ends with the event job_ended */
/* For the ticks of Raft: a leader notices a stalled disk before the interval ends. */
void speed_tick(struct node *n);

#endif
