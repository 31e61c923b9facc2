/* database_int.h — the life cycle of a database: opens and closes it, decides which databases are
 * open, and connects them to change capture. LOOP, unless a function names a lane. */
#ifndef RQ_NODE_DATABASE_INT_H
#define RQ_NODE_DATABASE_INT_H

#include "membership_int.h"
#include "slot_int.h"
#include <rq/cdc.h>
#include <rq/wire/identity.h>

struct database *database_new(struct database_slot *s); /* NULL: memory is short */
void database_free(struct database *d);
/* In a job, after snapshot_tasks_open_store. Damage that can be repaired is no error: found_damage
 * has it. */
int database_open_files(struct database *d, struct err_text *why);
/* After database_open_files: makes d OPEN, and starts its timers and any repair. */
void database_start(struct database *d);
bool database_has_jobs(const struct database *d);
void database_close_files(struct database *d); /* APPLY */

/* Cancels what waits for a database or for node_snapshot, and stops all databases. */
void database_pool_stop(struct node *n); /* also stops `default` */
/* Returns true while a pooled database is not freed yet, or a job of the pool runs. */
bool database_pool_is_busy(const struct node *n);
/* Stops dropped databases and opens wanted ones now. Schedules the rest: catch-up, storing the
 * catalog, and closing idle databases. */
void database_pool_wake(struct node *n);
/* A WIRE_SNAPSHOT_REQ or WIRE_PAGE_REQ. */
void database_pool_on_request(struct node *n, peer_conn c, const struct wire_frame *f);

/* Logs refusals of the budget, and frees caches if memory is short. */
void database_memory_check(struct node *n); /* at intervals */

/* Looks for damage, and for a database that keeps the log from being compacted. */
void database_watch_check(struct node *n); /* at intervals */
/* On the leader: yields leadership for databases that cannot apply entries. */
void database_watch_tick(struct node *n);
/* These three describe the open databases at the last check. */
bool database_watch_has_damage(const struct node *n);
bool database_watch_refuses_entries(const struct node *n); /* wal_pace_refuses_entries of any */
const char *database_watch_trouble(const struct node *n);  /* for /status; "": none */
/* Finds the newest entry that the catalog or a stored snapshot contains; its term may be 0. Returns false
 * while a job, which the first call starts, still reads the snapshots. */
bool database_recovery_newest(struct node *n, struct wire_position *out);

void node_counters_add(const struct database *d, struct node_counters *out);
/* Tells the capture of d how far its rows are stored, and whether this node delivers them. */
void node_capture_update(struct database *d);
void node_capture_on_message(struct node *n, raft_id from, struct slice body);

#endif
