/* apply_int.h — passes each committed entry to its database, which applies its entries in the order
 * of the log. LOOP, except within jobs. */
#ifndef RQ_NODE_APPLY_INT_H
#define RQ_NODE_APPLY_INT_H

#include "slot_int.h"
#include <rq/wire/identity.h>
#include <stdatomic.h>

/* ---- log_route.c ----------------------------------------------------------------------------- */

void log_route_start(struct node *n); /* at the saved index */
void log_route_on_committed(struct node *n, uint64_t first, uint64_t last);
/* Routes committed entries, up to the next change of the catalog, which could cause replies. */
void log_route_start_next(struct node *n); /* also within a Raft step */
/* The same, including changes of the catalog. Then dispatches the reads that waited for routing. */
void log_route_end_of_turn(struct node *n);
/* Ends a long pause of the routing by releasing the payloads that the slots hold. */
void log_route_check(struct node *n); /* at intervals */
/* A catch-up has given all databases their entries up to this one. */
void log_route_on_installed(struct node *n, uint64_t index, uint64_t term);
/* Advances an open database to node.routed_index, after its queued entries. */
void log_route_skip(struct database *d);
bool log_route_is_paused(const struct node *n);  /* until databases have applied more */
bool log_route_is_reading(const struct node *n); /* a job reads entries back from the log */
uint64_t log_route_term(const struct node *n);   /* of node.routed_index; 0: unknown */
/* Returns the last entry that this node has routed as its leader; zeros: none. */
struct wire_position log_route_last_led(const struct node *n);
/* Both concern the size of the entries since all databases were last made to take a snapshot. Those of a
 * sole database do not count. */
uint64_t log_route_bytes(const struct node *n);
void log_route_bytes_reset(struct node *n);

/* ---- log_apply.c ----------------------------------------------------------------------------- */

/* In the job that opens d: reads the state of d->db. A damaged database counts as empty at this index. */
void log_apply_open(struct database *d, uint64_t index);
void log_apply_start(struct database *d); /* after that job: sets d->state and d->applied_index */
void log_apply_stop(struct database *d);  /* no batch is tried again */
/* Both start the next batch if possible. On a leader, the first leaves that to the end of the
 * turn. */
void log_apply_start_next(struct database *d);
void log_apply_end_of_turn(struct database *d);
/* Returns the entry of the batch for which the event needs_main_file was reported. */
struct wire_position log_apply_awaited(const struct database *d);
/* Both apply the remaining entries of the batch within a job of the caller, who has prepared the main
 * file: first in APPLY, then on the LOOP thread. The first returns false if the database has no state. */
bool log_apply_run_prepared(struct database *d);
void log_apply_finished(struct database *d);
/* Fails the requests of the batch. Its entries are applied later, or a snapshot contains them. */
void log_apply_abandon(struct database *d, int rc, const char *why);
/* A received snapshot has replaced the database. Only one that repairs it can be older than its content. */
void log_apply_on_installed(struct database *d, uint64_t index, const struct db_state *state,
                            bool repairs);
/* Then reports that snapshot to all that wait for entries. before: the applied index before it. */
void log_apply_report_installed(struct database *d, uint64_t before, const struct db_state *state);
/* Returns the index up to which the store of changes has the captured rows. */
uint64_t log_apply_captured_index(const struct database *d);
int64_t log_apply_wall_ns(const struct database *d);   /* the end of the last batch; 0: none */
bool log_apply_lacks_memory(const struct database *d); /* d->obstacle is that, and not the disk */

#endif
