/* discovery_record.h — finds or creates a cluster with one record in Consul or etcd. The first node
 * that writes the record bootstraps the cluster. The other nodes join the node in the record
 * (reference/cluster.md, "Consul and etcd"). LOOP. */
#ifndef RQ_DAEMON_DISCOVERY_RECORD_H
#define RQ_DAEMON_DISCOVERY_RECORD_H

#include "search.h"

#include <rq/disco.h>

/* Returns 0 when the node is a member, or ERR_CANCELED. */
int discovery_record_run(struct search *s, const struct disco_record *self) MUST_USE;

#endif
