/* discovery_record.h — finds or creates a cluster with one record in Consul or etcd. The first node
 * that writes the record bootstraps the cluster. The other nodes join the node in the record
 * (daemon.md §4.3). LOOP. */
#ifndef RQ_DAEMON_DISCOVERY_RECORD_H
#define RQ_DAEMON_DISCOVERY_RECORD_H

#include "join.h"

#include <rq/disco.h>

struct discovery_record;

struct discovery_record_events {
    /* The node is a member. Called once, unless discovery_record_cancel is called before. The
     * object is freed. */
    void (*done)(void *ctx);
    bool (*may_create)(void *ctx); /* as in struct cluster_events */
    /* The owner must create the node again as the only initial member, and then call
     * discovery_record_reopened. */
    void (*create_cluster)(void *ctx);
};
struct discovery_record_config {
    struct disco *disco; /* all pointers are borrowed until the object is freed */
    const struct disco_record *self;
    bool voter;
    struct join_config join; /* discovery_record.c sets the addresses */
};

int discovery_record_start(struct env *e, struct node *n,
                           const struct discovery_record_config *config,
                           const struct discovery_record_events *events, void *ctx,
                           struct discovery_record **out) MUST_USE;
void discovery_record_reopened(struct discovery_record *s, struct node *n);
/* Stops all events. The caller must also cancel a running request with disco_stop. */
void discovery_record_cancel(struct discovery_record *s); /* s may be NULL */

#endif
