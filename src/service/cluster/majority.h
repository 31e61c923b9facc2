/* majority.h — collects the reservations of more than half of a list of addresses, which a node needs
 * before it creates a cluster (daemon.md §3.5). LOOP thread. */
#ifndef RQ_DAEMON_MAJORITY_H
#define RQ_DAEMON_MAJORITY_H

#include "join.h"

struct majority;

/* config: for JOIN_RESERVE, with at least one address; those are borrowed until the end.
 * missing_count: further nodes that are listed, but whose addresses are unknown. Returns 0 or
 * ERR_NOMEM. After 0, done() is called exactly once, in a later turn, unless majority_cancel is called
 * before; the object is freed then. rc 0: a majority has granted a reservation. ERR_BUSY: a node has
 * refused. ERR_REFUSED: too few have answered; why has the numbers, and is borrowed. */
int majority_start(struct env *e, struct node *n, const struct join_config *config,
                   uint32_t missing_count, void (*done)(void *ctx, int rc, const char *why),
                   void *ctx, struct majority **out) MUST_USE;
/* done() will not be called. m may be NULL. Call it before the node is stopped. */
void majority_cancel(struct majority *m);

#endif
