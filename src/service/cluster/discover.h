/* discover.h — opens the discovery service that the flags -disco-mode, -disco-key and -disco-config
 * describe. While this node is leader, it reports its address to the service at intervals
 * (reference/cluster.md, "Consul and etcd"). LOOP thread. */
#ifndef RQ_DAEMON_DISCOVER_H
#define RQ_DAEMON_DISCOVER_H

#include <rq/cluster.h>

#include <rq/disco.h>
#include <rq/node.h>

/* Returns 0, or an error; why is the text after "clustering failure: ". */
int discover_open(struct env *e, const struct cluster_options *o, struct disco **out,
                  struct err_text *why) MUST_USE;

struct report { /* all pointers are borrowed until the procedure is stopped */
    struct env_proc proc;
    struct node *node;
    struct disco *disco;
    const struct disco_record *self;
};
/* The body of report.proc. It runs until it is canceled. */
void report_run(void *report);

#endif
