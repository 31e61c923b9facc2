/* applications.c — the list of applications: the table of hosts, merged with the leases of the catalog, whose
 * holders may not have reported (rq/node/applications.h). Both are sorted by name. */
#include "write_module_int.h"

#include <rq/node/applications.h>

void node_applications_visit(struct node *n,
                             void (*visit)(void *ctx, const struct node_application *a), void *ctx)
{
    const struct catalog_leases *leases = &n->catalog.leases;
    uint32_t host = 0, lease = 0;

    ASSERT(n->view.role == RAFT_LEADER);
    const uint32_t host_count = hosts_expire(n);
    while (host < host_count || lease < leases->count) {
        struct catalog_lease *l = lease < leases->count ? &leases->at[lease] : NULL;
        struct node_application a = {.name = l ? l->stored.name : "", .uses_lease = true};
        if (host < host_count) {
            struct node_application reported;
            const uint32_t next = hosts_application_at(n, host, &reported);
            if (!l || strcmp(reported.name, a.name) <= 0) {
                a = reported;
                host = next;
            }
        }
        if (l && strcmp(l->stored.name, a.name) == 0) {
            a.lease = l;
            a.lacks_host = node_lease_is_expired(n, l);
            lease++;
        }
        if (a.lease || a.host_count > 0)
            visit(ctx, &a);
    }
}
