/* majority.h — collects the reservations of more than half of a list of addresses, which a node needs
 * before it creates a cluster (reference/cluster.md, "Creating a cluster of several nodes"). LOOP
 * thread. */
#ifndef RQ_DAEMON_MAJORITY_H
#define RQ_DAEMON_MAJORITY_H

#include "join.h"

/* count: at least 1. missing_count: further nodes that are listed, but whose addresses are unknown.
 *   returns  0            a majority has granted a reservation
 *            ERR_BUSY     a node has refused
 *            ERR_REFUSED  too few have answered; why has the numbers
 *            ERR_NOMEM, ERR_CANCELED */
int majority_reserve(struct join *j, const char *const *addrs, uint32_t count,
                     uint32_t missing_count, struct err_text *why) MUST_USE;

#endif
