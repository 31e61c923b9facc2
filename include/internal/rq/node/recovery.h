/* recovery.h — the steps with which a node forms a new cluster from its log, after its cluster has lost
 * its quorum (docs/internals/cluster.md). src/service/recovery decides whether it does. All functions need
 * an open node, and borrow their arguments. LOOP. */
#ifndef RQ_NODE_RECOVERY_H
#define RQ_NODE_RECOVERY_H

#include <rq/node.h>
#include <rq/wire/identity.h>

/* Describes this node. The first call starts a job, until whose end the result is incomplete. */
void node_identity_get(struct node *n, struct wire_identity *out);

enum { NODE_INQUIRY_MS = 3000 };
/* identity: borrowed; NULL unless rc is 0. Otherwise why has the reason, and rc is ERR_RESET or ERR_TIMEOUT
 * if no node has answered; ERR_CANCELED if this node stops; else the node there has refused. */
typedef void node_identity_fn(void *ctx, int rc, const struct wire_identity *identity,
                              const char *why);
/* Asks the node at a Raft address to describe itself, whatever its cluster is. Returns 0: done() is called
 * once, in a later turn, within NODE_INQUIRY_MS. Else ERR_INVALID for the address, ERR_FULL, ERR_NOMEM or
 * ERR_NOT_READY. */
int node_inquire(struct node *n, const char *raft_addr, node_identity_fn *done, void *ctx) MUST_USE;

/* Returns the configuration before the latest, unless the latest is known to be committed; else NULL.
 * A member that only this one has may have acknowledged later writes. Borrowed for this turn. */
const struct wire_conf *node_previous_conf(const struct node *n);
/* Returns true if the log has a committed entry, or had it before a compaction. */
bool node_log_has(const struct node *n, struct wire_position committed);

struct node_recovery {
    struct wire_conf members; /* only its members are used; this node is one of its voters */
    uint64_t term;            /* the highest of all members */
    bool is_copy;             /* see struct wire_former */
};
/* Appends the first configuration of a new cluster with a random id. The other members enter that cluster
 * when this node connects to them. Returns 0; or ERR_NOMEM, ERR_INVALID or ERR_NOT_READY, and nothing has
 * changed. */
int node_recover(struct node *n, const struct node_recovery *recovery) MUST_USE;
/* On the leader: proposes that its cluster replaces this former cluster, and those in between. Returns 0;
 * ERR_NOT_FOUND; or ERR_NOT_LEADER, ERR_BUSY, ERR_FULL or ERR_NOMEM, and nothing has changed. */
int node_replace_former(struct node *n, uint64_t cluster_id) MUST_USE;
/* The operator has replaced the cluster of this node by another one. The node serves no more data.
 * successor_id: the node's own cluster id if the successor is another history of that cluster. */
void node_stop_replaced(struct node *n, uint64_t successor_id);

/* These two are for node_start_config.awaits_recovery. The first gives the reason why the node is not ready.
 * Without takes_part, it no longer enters a cluster that is only a copy. The second continues with the
 * present cluster. */
void node_recovery_wait(struct node *n, const char *reason, bool takes_part);
void node_recovery_skip(struct node *n);

#endif
