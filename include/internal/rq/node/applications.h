/* applications.h — the applications that use the cluster, and their hosts
 * (internals/programs.md, "Reports of hosts"). Only the leader knows the hosts, from their reports, so
 * call these functions only on the leader. LOOP. */
#ifndef RQ_NODE_APPLICATIONS_H
#define RQ_NODE_APPLICATIONS_H

#include <rq/node/leases.h>
#include <rq/wire/host.h>

enum {
    NODE_HOSTS_MAX = 1024,
    NODE_HOST_KEPT_MS = 10 * 60 * 1000, /* a silent host is forgotten after so long */
};

struct node_host {
    struct wire_host report; /* the last one */
    char user[AUTH_USER_MAX + 1];
    uint64_t reported_ns; /* of env_now_ns */
};

/* Takes the report of a host. The caller has checked that the user may send it. After the state
 * WIRE_HOST_STOPPED, further reports with that id are ignored.
 *   user, report, work  copied
 *   returns  0
 *            ERR_TOO_BIG  it is a new host, and the user has its share of NODE_HOSTS_MAX
 *            ERR_INVALID  that id belongs to another user or application
 *            ERR_NOMEM    nothing is changed after any error */
int node_host_report(struct node *n, struct slice user, const struct wire_host *report,
                     const struct wire_host_work *work) MUST_USE;
bool node_host_is_silent(const struct node *n, const struct node_host *h);

/* Borrowed for the visit. Without a lease, the hosts of an application all have the same user. */
struct node_application {
    const char *name;                     /* that of its lease, or its directory */
    bool uses_lease;                      /* its hosts compete for the lease `name` */
    struct catalog_lease *lease;          /* NULL: none is granted */
    const struct node_host *const *hosts; /* in the order of their first reports */
    uint32_t host_count;                  /* may be 0 if it has a lease */
    /* Its lease has expired; or none is granted, and all its hosts are silent. */
    bool lacks_host;
};
/* Visits the applications by ascending name. visit() may only call node_host_is_silent and
 * node_lease_is_expired. */
void node_applications_visit(struct node *n,
                             void (*visit)(void *ctx, const struct node_application *a), void *ctx);

#endif
