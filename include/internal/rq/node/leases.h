/* leases.h — the leases of applications (internals/programs.md, "Leases"). node_catalog lists them,
 * and requests of the kind WIRE_LEASE change them. LOOP. */
#ifndef RQ_NODE_LEASES_H
#define RQ_NODE_LEASES_H

#include <rq/auth.h>
#include <rq/node.h>
#include <rq/wire/lease.h>

/* A holder needs these for a database with the name of its lease. REMOVE needs AUTH_DATABASES. */
enum { NODE_LEASE_PERMS = AUTH_PAGES | AUTH_QUERY | AUTH_EXECUTE };

/* On the leader: returns true if the holder has not renewed this lease of node_catalog in time. */
bool node_lease_is_expired(struct node *n, struct catalog_lease *l);

#endif
