/* probe.h — checks if the addresses in -join are HTTP ports, or nodes of rqlite, which are common
 * mistakes (reference/cluster.md, "Joining"). LOOP thread. */
#ifndef RQ_DAEMON_PROBE_H
#define RQ_DAEMON_PROBE_H

#include "search.h"

enum probe_kind { PROBE_HTTP, PROBE_RQLITE };

/* *found: the first address that replied with that protocol; NULL: none. URLs in addrs are skipped.
 * Returns 0, ERR_NOMEM or ERR_CANCELED. w may be NULL. */
int probe_run(const struct search *s, struct watch *w, enum probe_kind kind,
              const char *const *addrs, uint32_t count, const char **found) MUST_USE;

#endif
