/* read_int.h — requests that do not go through the log: queries and backups. Decides which state
 * a read must see, and on which connection and thread it runs. LOOP, except within jobs. */
#ifndef RQ_NODE_READ_INT_H
#define RQ_NODE_READ_INT_H

#include "request_int.h"

/* ---- request_read.c, read_long.c ------------------------------------------------------------- */

/* Queues the request for a read connection. classify: first find out whether it only reads. */
void request_read_start(struct request_pending *req, bool classify);
void request_read_resume(struct database *d); /* it allows USE_READ_START again */
/* Starts a request of step SNAPSHOT or READ. */
void request_read_step(struct request_pending *req);
/* Ends the read transactions that are between two requests. Returns false if there is none. */
bool request_read_end_snapshots(struct database *d);
void request_read_next_part(struct request_pending *req);
/* The database is being replaced: fails paused queries, and optionally interrupts running ones. */
void request_read_cancel_all(struct database *d, bool running);
/* All connections must be idle. READ. */
void request_read_close_connections(struct database *d);
void request_read_free_caches(struct database *d); /* of its idle connections */

void read_long_close(struct node *n); /* when no job is left: disarms the timer */
/* Returns true if a query of d is long, or keeps its connection between two parts of its result. */
bool read_long_uses(const struct database *d);

/* ---- read_short.c ---------------------------------------------------------------------------- */

/* Starts a request that only reads. It is passed to request_read_start if it is not short. */
void read_short_start(struct request_pending *req);
/* Renews the time that the reads of all databases may take on the LOOP. */
void read_short_begin_turn(struct node *n);
/* Runs the queued reads: on the LOOP, in one job, or through request_read_start. */
void read_short_end_of_turn(struct database *d);

/* ---- read_index.c ---------------------------------------------------------------------------- */

/* Determines the index of a linearizable read, then dispatches it. */
void read_index_request(struct request_pending *req);
/* On the leader: returns false if a quorum has confirmed a leader since the request arrived. Otherwise
 * the request waits for that, at most for its timeout, and is dispatched again. */
bool read_index_awaits_confirmation(struct request_pending *req);
/* Dispatches the request when the index is applied. */
void read_index_wait(struct request_pending *req, uint64_t index);
/* Call when a request begins to wait for a database of this node. If the leader may execute it
 * instead, it is dispatched again after a short time, with is_left_to_leader. */
void read_index_limit_catch_up(struct request_pending *req);
/* Gives such a request its own timeout again, when it is dispatched. */
void read_index_end_catch_up(struct request_pending *req);
/* For node_export_confirm: returns true if a confirmation of this leader that began at since_ns or later
 * has succeeded. Otherwise it asks a quorum. One confirmation runs at a time. */
bool read_index_confirm_leader(struct node *n, uint64_t since_ns);
/* Returns the last time at which such a confirmation has found no write in progress; zeros: none. */
struct node_idle read_index_idle(const struct node *n);
/* A read has timed out while it waited for the index of the leader. */
void read_index_on_timeout(struct node *n);
bool read_index_awaits_routing(const struct node *n); /* any read does */
/* Starts one confirmation, or one request to the leader, for all reads that wait for one. */
void read_index_end_of_turn(struct node *n);
void read_index_on_applied(struct database *d);
/* The same as read_index_wait and read_index_on_applied, for node.routed_index. */
void read_index_wait_routed(struct request_pending *req, uint64_t index);
void read_index_on_routed(struct node *n);
void read_index_on_confirmed(struct node *n, const struct raft_read *r);
void read_index_on_leader_changed(struct node *n);
void read_index_on_request(struct node *n, peer_conn c, const struct wire_frame *f);
void read_index_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void read_index_on_disconnect(struct node *n, peer_conn c);
/* Only asserts invariants, for node_check. */
void read_index_check(const struct database *d);

/* ---- read_freshness.c ------------------------------------------------------------------------ */

/* Returns true if the data of this node is as recent as the request demands. */
bool read_freshness_check(const struct node *n, const struct request_pending *req);
void read_freshness_on_contact(struct node *n, const struct raft_msg *m);
void read_freshness_on_applied(struct node *n, const struct db_entry *entries, uint32_t count);

/* ---- request_backup.c ------------------------------------------------------------------------ */

void request_backup_start(struct request_pending *req);
void request_backup_next_part(struct request_pending *req);
/* Removes files of a crashed process, in a job. */
void request_backup_remove_leftovers(struct database *d);

/* ---- change_watch.c -------------------------------------------------------------------------- */

void change_watch_on_applied(struct database *d);
void change_watch_check(struct node *n); /* the catalog has changed, or the node stops */
/* Both tell the observer, if there is one: the catalog has changed; the leader or the term has. */
void change_watch_report_catalog(struct node *n);
void change_watch_report_leader(struct node *n);

/* ---- read_module.c --------------------------------------------------------------------------- */

void read_module_start(struct database *d); /* it has been opened */
/* Fails the reads that wait for this database itself, and not for the node. */
void read_module_stop_database(struct database *d);
/* Fails all other reads, except the short ones that are in a job, and ends the watches. */
void read_module_stop(struct node *n);
/* Sets the waiting reads of the node, and the connections of `default`. */
void read_module_status(const struct node *n, struct node_status *out);
void read_module_counters_add(const struct database *d, struct db_query_counts *sum);
/* For node_usage. lookup_jobs: of page_repair.c, which count as jobs for short reads. node_backups_max:
 * the limit of those for loads and for the backup service. */
void read_module_usage(const struct node *n, uint64_t lookup_jobs, uint32_t node_backups_max,
                       limit_usage_fn *visit, void *ctx);

#endif
