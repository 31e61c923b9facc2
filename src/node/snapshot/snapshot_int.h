/* snapshot_int.h — the stored snapshot of each database: take, send, receive, install and repair it.
 * Also stores and fetches the catalog, which is Raft's snapshot. Included by node_int.h; the state
 * is private (snapshot_module_int.h).
 *
 * node_events.c starts the work when a job has ended or Raft offers a snapshot, and
 * node_peer_frames.c passes on the frames of transfers. This module guarantees:
 *
 *   - Log entries are deleted only up to the saved index of a durable catalog (catalog_save.c).
 *   - One task at a time uses the stored snapshot (snapshot_tasks.c), so it needs no lock.
 *   - A received snapshot is verified before it replaces anything, and is not installed over
 *     newer data, unless that is damaged.
 *   - The database is closed only when no read, backup or write uses it.
 *
 * Taking a snapshot, installing one and loading a file each have their own states: enum
 * snapshot_step, install_step and replace_step. access_state.c derives from the last two, and
 * from a repair, what requests may do with the database. */
#ifndef RQ_SNAPSHOT_INT_H
#define RQ_SNAPSHOT_INT_H

#include "membership_int.h"
#include "request_int.h"
#include <rq/node/snapshot_state.h>

/* ---- snapshot_module.c ----------------------------------------------------------------------- */

/* Returns true while a job runs that belongs to no database. */
bool snapshot_module_has_jobs(const struct node *n);
void snapshot_module_start(struct database *d); /* it has been opened */
/* Disarms the timers, and fails those that wait for a snapshot. Running jobs continue. */
void snapshot_module_stop(struct database *d);
/* APPLY: closes d->db, the transfers and the stored snapshot, and sets d->clean. */
void snapshot_module_close(struct database *d);
bool snapshot_module_has_transfers(const struct database *d); /* to or from another member */
void snapshot_module_check(const struct database *d);         /* asserts the invariants */
/* Sets the fields about snapshots, transfers and repairs. */
void snapshot_module_status(const struct database *d, struct node_status *out);
void snapshot_module_counters_add(const struct database *d, struct node_counters *out);

/* ---- snapshot_tasks.c ------------------------------------------------------------------------ */

/* In a job: opens the stored snapshot, and sets d->stored. Damage that a repair can remove is no error,
 * but is described in d->found_damage. */
int snapshot_tasks_open_store(struct database *d, struct err_text *why);
/* In a job: decodes the state of the stored snapshot, and checks that it belongs to d. */
int snapshot_tasks_decode_state(struct database *d, struct snapshot_state *out,
                                struct err_text *why);
int snapshot_tasks_open_database(struct database *d, struct err_text *why); /* APPLY */
/* Starts a task that has waited for a write. Called before the next write begins. */
void snapshot_tasks_on_job_ended(struct database *d);

/* ---- access_state.c -------------------------------------------------------------------------- */

enum database_access access_state(const struct database *d);
/* Called when d begins to stop, and after each change of install.step, replace.step or repair.exclusive. */
void access_state_update(struct database *d);

/* ---- snapshot_take.c, snapshot_policy.c, log_compact.c --------------------------------------- */

/* Starts a snapshot, unless one has just failed. Returns true if one is likely to end soon. */
bool snapshot_take_demand(struct database *d);
/* The node is about to stop: snapshots make no more pauses. */
void snapshot_take_hurry(struct database *d);
/* Entries may have been applied: starts a snapshot that is due, or schedules that check. */
void snapshot_policy_check(struct database *d);
/* At intervals: an unsaved change of an idle database keeps all later entries of the others. */
void snapshot_policy_check_idle(struct database *d);
/* A job has ended: starts or ends the reclaiming of disk space (enum reclaim_step). */
void snapshot_policy_reclaim(struct node *n);
/* Keeps fewer entries than usual if the disk is near its reserve. */
void log_compact_for_space(struct node *n);

/* ---- catch_up.c, lease_expiry.c -------------------------------------------------------------- */

/* Repeats a postponed compaction, and adapts the pause of writes to the progress of a joining voter. */
void catch_up_tick(struct node *n);
/* Frees the pages that were kept for expired snapshots of librqlite. */
void lease_expiry_check(struct database *d); /* at intervals */

/* ---- wal_pace.c ------------------------------------------------------------------------------ */

/* The size of the WAL or the step of the snapshot may have changed. Calls write_admission_note_wal. */
void wal_pace_update(struct database *d);
/* Returns true if this follower must apply some of its entries before it accepts more. */
bool wal_pace_refuses_entries(const struct database *d);
void wal_pace_usage(const struct database *d, limit_usage_fn *visit, void *ctx); /* node_usage */

/* ---- snapshot_send.c, snapshot_receive.c ----------------------------------------------------- */

enum { NODE_CHUNK_BYTES = 512 * 1024, NODE_CHUNK_MAX = 1024 * 1024 };

void snapshot_send_on_request(struct database *d, peer_conn c, const struct wire_frame *f);
void snapshot_send_refuse(struct node *n, peer_conn c, uint32_t stream, int rc, const char *text);
void snapshot_send_on_drained(struct database *d, peer_conn c);
void snapshot_send_on_disconnect(struct database *d, peer_conn c);
void snapshot_receive_on_connect(struct database *d, peer_conn c);
void snapshot_receive_on_reply(struct database *d, peer_conn c, const struct wire_frame *f);
void snapshot_receive_on_disconnect(struct database *d, peer_conn c);

/* ---- main_file_replace.c --------------------------------------------------------------------- */

/* The first entry of the current batch replaces the main file. */
void main_file_replace_begin(struct database *d);

/* ---- page_repair.c --------------------------------------------------------------------------- */

void page_repair_check(struct database *d); /* asks the members for the page that a job waits for */
uint64_t page_repair_database(const struct wire_frame *request); /* returns its id */
/* d NULL: it is not open. */
void page_repair_on_request(struct node *n, struct database *d, const struct peer_conns_entry *from,
                            const struct wire_frame *f);
void page_repair_on_reply(struct database *d, const struct peer_conns_entry *from,
                          const struct wire_frame *f);
uint32_t page_repair_job_count(const struct database *d); /* lookups for other members */

/* ---- repair.c, scrub.c ----------------------------------------------------------------------- */

/* Returns the damage that is being repaired, or that cannot be repaired; "": there is none. */
const char *repair_damage(const struct database *d);
bool repair_is_active(const struct database *d);
/* Returns true if the database must not be used until the repair has ended. */
bool repair_is_exclusive(const struct database *d);
/* Returns true if damage of d leaves the node nothing to serve, and no member to repair it from. */
bool repair_must_stop_node(const struct database *d);
/* Begins an exclusive repair. Returns false instead if the node must stop. */
bool repair_on_damaged_database(struct database *d, const char *text);
/* Returns true if there is another voter. */
bool repair_possible(const struct node *n);
/* Returns true if a transfer of leadership to this node is to be ignored. */
bool repair_refuses_leadership(const struct database *d);
/* Transfers leadership, because another leader might serve d. That interrupts the writes of all
 * databases, so if there are several, most calls do nothing. */
void repair_yield_leadership(struct database *d);
/* Returns true if the database is damaged, and further attempts can wait until it is opened again. */
bool repair_may_pause(const struct database *d);
void repair_on_elected(struct database *d);
void repair_finish(struct database *d);
void scrub_round_check(struct node *n); /* at intervals */
bool scrub_keeps_open(const struct database *d);

/* ---- node_export.c --------------------------------------------------------------------------- */

/* Returns true if d must stay open for the next chunk of an export. */
bool node_export_uses(const struct database *d);
/* For node_export_last_offer: returns true if this node counts as the leader from now on. */
bool node_export_last_begin(struct node *n);
void node_export_last_cancel(struct node *n);

/* ---- entry_fetch.c --------------------------------------------------------------------------- */

/* Handles WIRE_ENTRIES_REQ and WIRE_ENTRIES_RES of a member. */
void entry_fetch_on_frame(struct node *n, peer_conn c, const struct wire_frame *frame);

/* ---- catalog_save.c, catalog_fetch.c --------------------------------------------------------- */

enum {
    NODE_PARALLEL_DATABASES = 8
}; /* that are opened, closed, saved or fetched at the same time */

/* In the job that opens the node: reads the stored catalog into n->catalog and n->saved, or stores those
 * again. Both return 0, or an error of catalog_files_load or catalog_files_store. */
int catalog_save_load(struct node *n, struct err_text *why);
int catalog_save_store_again(struct node *n, struct err_text *why);
/* Returns the newest position that a catch-up has fetched; zeros: none. */
struct wire_position catalog_save_origin(const struct node *n);
void catalog_save_on_dropped(struct node *n); /* the files of a database can be removed */
void catalog_save_note(struct database *d);   /* updates its record and slot.unsaved_index */
/* Makes the saved index reach this one. It is pending until that is durable, or
 * impossible for now. */
void catalog_save_demand(struct node *n, uint64_t index);
bool catalog_save_is_pending(const struct node *n);
/* Starts the snapshots that are demanded, answers node_snapshot, and stores the catalog if that is
 * due. */
void catalog_save_progress(struct node *n);
/* Returns why the database cannot take a snapshot of its entries; NULL: it can. */
const char *catalog_save_obstacle(const struct database_slot *s);
/* Answers a pending node_snapshot with ERR_CANCELED. A job that stores the catalog continues. */
void catalog_save_cancel_manual(struct node *n);

enum fetch_step {
    FETCH_IDLE,
    FETCH_CATALOG,   /* it is requested from the leader */
    FETCH_DATABASES, /* those that lack entries are received */
    FETCH_STORE,     /* the catalog is stored with the new position */
    FETCH_RESET_LOG, /* the log is deleted, because it lacks the target */
};

/* The leader offers a snapshot, because it has deleted entries that this node lacks (thesis §5.1). */
void catalog_fetch_on_offer(struct node *n, raft_id from, uint64_t index);
void catalog_fetch_progress(struct node *n);
void catalog_fetch_on_log_reset(struct node *n);
void catalog_fetch_on_frame(struct node *n, const struct peer_conns_entry *from,
                            const struct wire_frame *frame);

#endif
