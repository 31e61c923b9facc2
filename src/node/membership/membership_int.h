/* membership_int.h — the members of the cluster: joins, removals, bootstrap, recovery, and requests
 * to other nodes. Uses replication/. Included by node_int.h.
 *
 * The functions named *_check(n) are called on each tick of Raft.
 *
 * The callers are the cluster service and the API (rq/node.h), and other nodes through their
 * frames. The leader makes one change at a time, and proposes each step only after the previous
 * one is committed. A new member gets its vote only when it has caught up, and a voter is
 * removed only if the remaining ones have shown that they can commit.
 *
 *   a node:  without a cluster ─► has its id ─► learner ─► voter ─► removed
 *
 * A read replica stays a learner. The members of a bootstrap or a recovery begin as voters. Each
 * accepted request calls back exactly once, also when the node stops. */
#ifndef RQ_MEMBERSHIP_INT_H
#define RQ_MEMBERSHIP_INT_H

#include "replication_int.h"
#include <rq/node/export.h>
#include <rq/node/recovery.h>
#include <rq/util/list.h>

typedef void node_done_fn(void *ctx, int rc, const char *why);

/* ---- member_change.c ------------------------------------------------------------------------- */

/* timeout_ms: of the client; 0: only the limit of all changes applies. */
int member_change_remove(struct node *n, struct slice name, uint64_t timeout_ms, node_done_fn *done,
                         void *ctx);
/* Like node_upgrade, but it is not forwarded. Returns 0 or ERR_FULL. */
int member_change_upgrade(struct node *n, uint32_t version, uint64_t timeout_ms, node_done_fn *done,
                          void *ctx);
void member_change_progress(struct node *n);
bool member_change_is_pending(const struct node *n); /* any, also a queued one */
void member_change_stop(struct node *n); /* disarms the timer; member_change_on_step_down replies */
/* On a leader: raises a cluster version that this build only reads to the lowest that it writes. */
void member_change_raise_old_version(struct node *n);
/* On the leader: returns true if the member has replied within the heartbeat timeout. */
bool member_has_recent_contact(const struct node *n, raft_id id);
void member_change_resume(struct node *n); /* at intervals: promotes a learner without a request */
/* Returns 0, or an error if the leader cannot append a configuration now. The cluster version stays
 * as it is, unless conf has a higher one. */
int member_change_propose(struct node *n, const struct wire_conf *conf);
void member_change_on_step_down(struct node *n);
enum {
    MEMBER_CATCH_UP_SLACK = 64
}; /* committed entries that a learner may lack at its promotion */
/* This node leads, and the member replies, but still needs entries that a snapshot could delete. */
bool member_is_catching_up(const struct node *n, raft_id id, uint64_t stored_index);
/* Handles WIRE_DRAIN_REQ and WIRE_DRAIN_RES of a member. */
void member_change_on_drain(struct node *n, const struct peer_conns_entry *from,
                            enum wire_kind kind);
/* Handles a request to join. */
void member_change_on_request(struct node *n, peer_conn c, const struct wire_frame *f);

/* ---- leader_transfer.c ----------------------------------------------------------------------- */

/* Schedules done() if Raft has ended the transfer. */
void leader_transfer_progress(struct node *n);
void leader_transfer_cancel(struct node *n);
bool leader_transfer_is_active(const struct node *n);
void leader_transfer_skip_wait(struct node *n); /* for the holders */

/* ---- peer_rpc.c ------------------------------------------------------------------------------ */

/* Handles the handshake of a connection of node_inquire. Returns false if c is not one. */
bool peer_rpc_on_inquiry_connect(struct node *n, peer_conn c);
/* Like node_meta; wire_meta.reading concerns this database. */
int peer_rpc_meta(struct node *n, struct slice name, uint64_t database_id, uint64_t timeout_ms,
                  void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
                  void *ctx);
/* The connection has reached this node itself: its request ends with ERR_EXISTS. */
void peer_rpc_on_own_address(struct node *n, peer_conn c);
void peer_rpc_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void peer_rpc_on_connect(struct node *n, peer_conn c);
bool peer_rpc_is_join(const struct node *n, peer_conn c); /* the connection is for a join request */
void peer_rpc_on_disconnect(struct node *n, peer_conn c);
void peer_rpc_on_conf_committed(struct node *n);
void peer_rpc_cancel_all(struct node *n);
/* Describes this node. member_survey_fill adds the rest. */
void peer_rpc_fill_member_info(const struct node *n, struct wire_meta *m);

/* ---- member_reap.c, member_lag.c ------------------------------------------------------------- */

/* On the leader: begins to remove a member that was unreachable for too long. */
void member_reap_check(struct node *n);
/* With remove_shutdown: stops Raft after this node was removed. */
void member_reap_check_own_removal(struct node *n); /* after each step */
/* On the leader: notes when each member last had all committed entries. */
void member_lag_check(struct node *n);
/* Returns the members that are behind; 0 if this node is not the leader. */
uint32_t member_lag_get(const struct node *n, struct wire_behind out[RAFT_NODES_MAX]);
/* Sets match_index and lag_ms of a member. */
void member_lag_progress(const struct node *n, raft_id id, struct node_member_view *out);

/* ---- member_clock.c -------------------------------------------------------------------------- */

void member_clock_start(struct node *n);
void member_clock_stop(struct node *n);
void member_clock_ask(struct node *n, raft_id member); /* no effect without a connection to it */
/* These two handle the bodies of WIRE_PING and WIRE_PONG, and ignore invalid ones. */
void member_clock_on_request(struct node *n, peer_conn c, struct slice body);
void member_clock_on_reply(struct node *n, const struct peer_conns_entry *from, struct slice body);

/* ---- member_advice.c ------------------------------------------------------------------------- */

/* Both only log warnings: about a lasting risk, and about flags that have no effect. */
void member_advice_check(struct node *n);          /* also when the leader changes */
void member_advice_on_flags(const struct node *n); /* once, when the node has found its cluster */

/* ---- bootstrap.c ----------------------------------------------------------------------------- */

/* A cluster may exist already, so this node takes no part in creating one for a minute. */
void bootstrap_postpone(struct node *n, const char *reason);
/* The same, silently: this node has no entries, and a member of a cluster has sent it a message. */
void bootstrap_on_raft_message(struct node *n);
/* This node refuses the handshake. Postpones the bootstrap if a member was expected here. */
void bootstrap_on_refusing(struct node *n, const struct wire_hello *h);
/* Notes if the other node is a member of a cluster, and limits the version of a new cluster to one
 * that the other node supports. */
void bootstrap_on_handshake(struct node *n, bool dialled, const struct wire_hello *h);
/* Handles a NOTIFY of another node. done() runs once, possibly within this call. */
void bootstrap_on_notice(struct node *n, const struct wire_join *j, node_done_fn *done, void *ctx);
/* This node has just appended the first configuration of a cluster. */
void bootstrap_start_election(struct node *n);
void bootstrap_cancel(struct node *n);

/* ---- cluster_conflict.c ---------------------------------------------------------------------- */

void cluster_conflict_stop(struct node *n);
enum cluster_conflict_kind cluster_conflict_current(const struct node *n);
/* Describes that conflict, with the next step for the operator; NULL: there is none. */
const char *cluster_conflict_text(const struct node *n);
void cluster_conflict_probe_old_address(
    struct node *n); /* ends member_copy_is_unchecked; at intervals */
/* Events of the peers: this node refuses a handshake; another node has refused one. */
int cluster_conflict_refusing(struct node *n, int rc, const struct wire_hello *h,
                              struct err_text *why);
void cluster_conflict_rejected(struct node *n, raft_id member, peer_conn c,
                               const struct wire_answer *a);
/* Tells a node that it is no member, if a leader is known and the configuration is committed. The
 * next function handles that frame. */
void cluster_conflict_notify_removed(struct node *n, const struct peer_conns_entry *to);
void cluster_conflict_notice(struct node *n, const struct peer_conns_entry *from,
                             struct slice body);
void cluster_conflict_leader_changed(struct node *n);
/* On a non-voter that has long had no leader: finds out whether it was removed. */
void cluster_conflict_check(struct node *n);
/* Begins or ends NODE_CONFLICT_OLDER. */
void cluster_conflict_stepped(struct node *n); /* after each step */
/* A follower has lost entries that it had acknowledged to this leader. */
void cluster_conflict_follower_older(struct node *n, const struct peer_conns_entry *from);

/* ---- member_copy.c --------------------------------------------------------------------------- */

/* Marks connections that may come from a copy of a member, and probes the original. */
void member_copy_check(struct node *n); /* when a connection opens or closes, and at intervals */
/* Closes the connection and returns true if the other node is a copy of this one. */
bool member_copy_refuse_own(struct node *n, const struct peer_conns_entry *from);
/* If this answers such a probe, the original runs, and the copy is refused. */
void member_copy_on_reply(struct node *n, const struct peer_conns_entry *from, uint32_t stream);
/* body: of WIRE_REFUSED. It does not return if this node is a copy. */
void member_copy_notice(struct node *n, const struct peer_conns_entry *from, struct slice body);
/* Returns true while the only voter has a new address, and its original may run at the old one. It
 * must then neither store the new address nor upload backups. */
bool member_copy_is_unchecked(const struct node *n);
/* This node has dialled a node with its own ids. It does not return if this node is a copy. */
void member_copy_on_own_id(struct node *n, const struct wire_hello *h);

/* ---- address_check.c ------------------------------------------------------------------------- */

void address_check_cancel_all(struct node *n);

/* ---- succession.c ---------------------------------------------------------------------------- */

/* Reads raft/stopped. At the start, in LOG. Returns 0, or an error with
 * `why`. */
int succession_open(struct node *n, struct err_text *why) MUST_USE;
/* Before Raft starts. Returns true if it must be paused, because this node has stopped, or awaits a
 * recovery. */
bool succession_start(struct node *n) MUST_USE;
/* Returns the cluster that has replaced the one of this node; 0: none is known. */
uint64_t succession_successor_id(const struct node *n);
void succession_stop(struct node *n);
/* A node at this address has refused this one, or was refused, and may know of a recovery. */
void succession_on_refusal(struct node *n, struct slice addr);
void succession_on_divergence(struct node *n); /* within a step of Raft */
/* Makes this node a member of the cluster conf, which was made by a recovery. With `term` not 0, this node
 * appends conf as the first entry of that cluster. Returns 0, or an error of raft_driver_step_conf. */
int succession_enter(struct node *n, const struct wire_conf *conf, uint64_t term) MUST_USE;

/* ---- cluster_adopt.c ------------------------------------------------------------------------- */

/* Makes the id durable, and then that of this node. Raft's messages must be ignored meanwhile. */
void cluster_adopt_start(struct node *n, uint64_t cluster_id);
bool cluster_adopt_is_running(const struct node *n);

/* ---- membership_module.c --------------------------------------------------------------------- */

bool membership_module_has_jobs(const struct node *n);
void membership_module_check(const struct node *n); /* asserts the invariants */

#endif
