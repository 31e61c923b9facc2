/* discover.h — opens the discovery service that the flags -disco-mode, -disco-key and -disco-config
 * describe. While this node is leader, it reports its address to the service at intervals
 * (daemon.md §4.1, §4.3). LOOP thread. */
#ifndef RQ_DAEMON_DISCOVER_H
#define RQ_DAEMON_DISCOVER_H

#include <rq/cluster.h>

#include <rq/disco.h>
#include <rq/node.h>

/* Returns 0, or an error; why is the text after "clustering failure: ". */
int discover_open(struct env *e, const struct cluster_options *o, struct disco **out,
                  struct err_text *why) MUST_USE;

struct report { /* memory of the caller */
    struct env *env;
    struct node *node;
    struct disco *disco;
    const struct disco_record *self;
    struct env_timer timer;
    uint64_t reported_ns; /* time of the last report; 0: none since this node is leader */
};
/* Starts the reports. All arguments are borrowed until report_stop. */
void report_start(struct report *r, struct env *e, struct node *n, struct disco *d,
                  const struct disco_record *self);
void report_stop(struct report *r); /* no effect if r is zeroed */

#endif
