/* probe.h — checks if the addresses in -join are HTTP ports, or nodes of rqlite, which are common
 * mistakes (daemon.md §3.2). LOOP thread. */
#ifndef RQ_DAEMON_PROBE_H
#define RQ_DAEMON_PROBE_H

#include <rq/env.h>

struct probe;
enum probe_kind { PROBE_HTTP, PROBE_RQLITE };

/* done() is called exactly once, in a later turn, unless canceled. addr: the first address that
 * replied with that protocol; NULL: none. URLs in addrs are skipped. addrs: borrowed until then. */
int probe_start(struct env *e, enum probe_kind kind, const char *const *addrs, uint32_t count,
                void (*done)(void *ctx, const char *addr), void *ctx, struct probe **out) MUST_USE;
void probe_cancel(struct probe *p); /* done() will not be called; p may be NULL */

#endif
