/* cluster.h — makes an open node a member of its cluster, depending on its options and its stored
 * state (reference/cluster.md, "What a starting node does"). LOOP thread.
 *
 * The daemon calls cluster_enter when the node is open. It joins a cluster, creates one alone or with
 * other nodes, or continues with the stored configuration; cluster.c has the table. It changes
 * the membership only through requests to the node, and stores nothing on this machine. */
#ifndef RQ_CLUSTER_H
#define RQ_CLUSTER_H

#include <rq/env_proc.h>
#include <rq/node.h>

struct cluster;

struct cluster_owner { /* cluster_enter calls these, in its procedure */
    /* This node has found no cluster to join. It takes no step to create one until this returns true. */
    bool (*may_create)(void *ctx);
    /* Creates the node again with this first configuration (NULL: only this node), and waits until it is
     * open. Returns it, or NULL if the procedure was canceled. */
    struct node *(*create_cluster)(void *ctx, const struct wire_conf *initial_members);
    void *ctx;
};
/* The flags of the same names (docs/reference/flags.md). Texts are borrowed until cluster_destroy;
 * times are in nanoseconds. */
struct cluster_options {
    const char *node_id, *raft_addr, *raft_adv_addr;
    const char *const *joins;
    uint32_t join_count;
    int64_t join_attempts, join_interval, cluster_connect_timeout;
    int64_t bootstrap_expect, bootstrap_expect_timeout;
    bool raft_non_voter;
    const char *disco_mode, *disco_key, *disco_config;
};
struct cluster_config {
    struct cluster_options options;
    struct cluster_owner owner;
    struct env *https;   /* for https:// addresses; NULL: there are none */
    bool anonymous;      /* requests to other nodes have no credentials */
    bool state_found;    /* the data directory contained state */
    bool creates_alone;  /* without other options, a node that has no entries creates a cluster */
    const char *api_url; /* sent to Consul and etcd; borrowed until cluster_destroy */
};

/* Returns true if an element of -join begins with http:// or https://, in any case. Pure. */
bool cluster_address_is_url(const char *address);

/* Reads the configuration of the discovery, if there is one and it is no pipe, and sends nothing.
 * Returns 0, or an error with the text after "clustering failure: ". run() */
int cluster_discovery_check(struct env *e, const struct cluster_options *o,
                            struct err_text *why) MUST_USE;

struct cluster *cluster_create(struct env *e,
                               const struct cluster_config *config); /* NULL: no memory */
/* Waits until the node is in a cluster. Call it once, in the body of p. Returns 0, or an error with the
 * text after "clustering failure: ". After ERR_CANCELED, that is "" if the node is a member already.
 * After 0, the node is borrowed until cluster_stop. */
int cluster_enter(struct cluster *c, struct env_proc *p, struct node *n,
                  struct err_text *why) MUST_USE;
/* Writes the object `disco` of /status; nothing if there is no discovery. */
void cluster_status(const struct cluster *c, struct buf *out);
/* Not during cluster_enter. stopped() is called once, later; then call cluster_destroy. */
void cluster_stop(struct cluster *c, void (*stopped)(void *ctx), void *ctx);
void cluster_destroy(struct cluster *c); /* may be NULL */

#endif
