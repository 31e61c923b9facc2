/* bootstrap_loop.h — creates a cluster with other nodes, or joins it if it exists (daemon.md §3.5).
 * Uses only the public headers of env and node. LOOP thread. */
#ifndef RQ_DAEMON_BOOT_H
#define RQ_DAEMON_BOOT_H

#include "join.h"

struct bootstrap_loop;

struct boot_events {
    /* The node is leader, or has a leader and its configured role; or the bootstrap failed: message
     * is the text for the user. Called exactly once, unless bootstrap_loop_cancel is called before.
     * The object is freed. */
    void (*done)(void *ctx, int rc, const char *message);
    bool (*may_create)(void *ctx); /* as in struct cluster_events */
    /* Create the node again with this first configuration, then call bootstrap_loop_reopened. The
     * old node may be stopped at once. */
    void (*create_cluster)(void *ctx, const struct wire_conf *initial_members);
    /* Starts a lookup of the target nodes; call bootstrap_loop_targets later. NULL: use
     * config.addrs. */
    void (*lookup)(void *ctx);
};
struct boot_config {
    const char *const *addrs; /* borrowed until the loop ends */
    uint32_t count;
    bool voter;        /* false: only join (-raft-non-voter) */
    uint64_t limit_ns; /* time limit, unless join_must_go_on; 0: none */
    struct env *https;
    uint64_t connect_timeout_ms;
    bool anonymous;
};

int bootstrap_loop_start(struct env *e, struct node *n, const struct boot_config *config,
                         const struct boot_events *events, void *ctx,
                         struct bootstrap_loop **out) MUST_USE;
/* Result of lookup(). rc != 0: the lookup failed. addrs: borrowed until the next lookup().
 * missing_count: see disco_missing_count. */
void bootstrap_loop_targets(struct bootstrap_loop *b, int rc, const char *const *addrs,
                            uint32_t count, uint32_t missing_count);
void bootstrap_loop_reopened(struct bootstrap_loop *b, struct node *n);
/* Neither done() nor create_cluster() will be called. b may be NULL. Call it before the node is
 * stopped. */
void bootstrap_loop_cancel(struct bootstrap_loop *b);

#endif
