/* node_int.h — one node of the cluster: Raft, its log, the catalog, the databases and the
 * other members.
 *
 * The subfolders are modules, listed here from the highest to the lowest. Each calls only lower ones, through
 * their header NAME_int.h. Its other headers are private, and have its state. struct node and struct database
 * have a pointer to that state, and the values that several modules use.
 *
 *   node.c              create, destroy
 *   node_parts.c        creates the state of each subfolder
 *   node_open.c         start: lock, catalog, log, `default`, Raft
 *   node_stop.c         shutdown in a fixed order
 *   node_events.c       reactions to events of the modules
 *   node_peer_frames.c  dispatches frames of other nodes by kind
 *   node_health.c       exchanges the conditions that node_health_measure.c finds
 *   node_recovery.c     what a recovery needs to know about this node, and its first entry
 *   node_status.c       status and counters
 *   speed/              measures the members, and moves leadership to the right one
 *   database/           opens and closes databases, and decides which are open
 *   migration/          runs online migrations on the leader
 *   load/               loads a database file that a client sends
 *   snapshot/           snapshots taken, sent, received and installed; repair of a database
 *   dispatch/           accepts requests, and chooses their path
 *   apply/              applies committed entries
 *   write/              admits, executes and proposes writes on the leader
 *   read/               queries and backups
 *   forward/            passes requests to other members
 *   request/            what all requests share: table, limits, replies
 *   slot/               the queues of entries and of jobs of each database
 *   membership/         joins, removals, bootstrap, requests to other members
 *   replication/        Raft, its log entries and its messages
 *
 * A lower module reports to a higher one through completion callbacks and struct node_events.
 * Functions run on the LOOP thread unless they name a lane. The fields of a job belong to its lane
 * between submit and done. */
#ifndef RQ_NODE_INT_H
#define RQ_NODE_INT_H

#include "apply_int.h"
#include "database_int.h"
#include "dispatch_int.h"
#include "forward_int.h"
#include "load_int.h"
#include "membership_int.h"
#include "migration_int.h"
#include "read_int.h"
#include "replication_int.h"
#include "request_int.h"
#include "snapshot_int.h"
#include "speed_int.h"
#include "write_int.h"
#include <rq/auth_queue.h>
#include <rq/cdc.h>
#include <rq/limits.h>
#include <rq/node/export.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <rq/util/probe.h>
#include <stdio.h>

enum node_phase { NODE_OPENING, NODE_OPEN, NODE_STOPPING, NODE_STOPPED };

/* What the modules report. node_events.c has the reactions. */
struct node_events {
    /* A job of any lane has ended. */
    void (*job_ended)(struct node *n);
    void (*database_job_ended)(struct database *d); /* the same, for one that has used d */
    /* The catalog has changed, or there is work for database_pool.c. Only a drop causes replies. */
    void (*databases_changed)(struct node *n);

    /* Outputs of a Raft step, in this order. The reactions must not start another step. */
    /* A proposal was accepted: the reaction adds its entries to the cache. */
    void (*appended)(struct node *n, uint64_t first, uint32_t count);
    void (*committed)(struct node *n, uint64_t first, uint64_t last);
    /* n->view is that after the step. Reported for every step. */
    void (*view_updated)(struct node *n, const struct raft_driver_previous *was,
                         const struct raft_out *out);
    void (*read_confirmed)(struct node *n, const struct raft_read *r);
    void (*snapshot_offered)(struct node *n, raft_id from, uint64_t index);
    void (*step_ended)(struct node *n);

    /* Raft's timer has fired, and its step has ended. */
    void (*tick)(struct node *n);
    /* The reset that log_writer_reset() started is durable. */
    void (*log_reset)(struct node *n);

    /* The condition that the request waited for is met. */
    void (*dispatch)(struct request_pending *w);
    /* The store of captured rows has received further entries. */
    void (*captured)(struct database *d);
    void (*space_checked)(struct node *n); /* the free disk space was read */
    /* The next committed entry replaces the main file of the database. */
    void (*needs_main_file)(struct database *d);
    /* The database is damaged. Returns false if the node must stop (repair_must_stop_node). */
    bool (*damaged)(struct database *d, const char *text);

    /* The snapshot or the database was replaced by a valid one. */
    void (*repaired)(struct database *d);

    /* node_database_disk_bytes, for dir_size of /nodes. */
    uint64_t (*database_disk_bytes)(const struct node *n);
    uint64_t (*applied_index)(const struct node *n);            /* of node_status */
    uint64_t (*current_index)(const struct node *n);            /* node_health_current_index */
    bool (*is_impaired)(const struct node *n);                  /* node_health_is_impaired */
    bool (*replies_late)(const struct node *n, raft_id member); /* speed_links_replies_late */
    bool (*reads_slowly)(const struct node *n);                 /* speed_machine_reads_slowly */
    /* Returns node_status.ready. */
    bool (*is_ready)(const struct node *n);
    /* Returns true if writer_holder_needs_leader is true for any database. */
    bool (*holders_need_leader)(const struct node *n);
    void (*transfer_ended)(struct node *n); /* that of node_transfer, successfully or not */

    /* What request/ and read/ need from the folders above them. */
    void (*leader_index_timed_out)(struct node *n); /* read_index_on_timeout */
    int (*write_timed_out)(struct request_pending *req,
                           struct err_text *t); /* write_wait_on_timeout */
    bool (*writer_is_idle)(const struct database *d);
    bool (*writes_are_lost)(const struct database *d);         /* writer_has_lost_batch */
    bool (*is_first_write)(const struct request_pending *req); /* writer_runs_first */
    bool (*prepare_fork)(struct database *d);                  /* migration_journal_prepare_fork */
};

/* The private state of a subfolder. Its owner allocates it together with struct node or struct database.
 * init gets zeroed memory, and stores the pointer to it. It cannot fail, and may use the lower parts, as may
 * fini. */
struct node_part {
    size_t bytes;
    void (*init)(struct node *n, void *memory);
    void (*fini)(struct node *n); /* may be NULL */
};
struct database_part {
    size_t bytes, bytes_per_reader; /* the second for each of config.reader_count */
    void (*init)(struct database *d, void *memory);
    void (*fini)(struct database *d); /* may be NULL */
};
extern const struct node_part replication_node_part, membership_node_part, slot_node_part,
    request_node_part, forward_node_part, read_node_part, write_node_part, apply_node_part,
    dispatch_node_part, snapshot_node_part, load_node_part, database_node_part, speed_node_part;
extern const struct database_part slot_database_part, read_database_part, write_database_part,
    apply_database_part, snapshot_database_part;

static inline size_t node_part_aligned(size_t bytes)
{
    return (bytes + alignof(max_align_t) - 1) / alignof(max_align_t) * alignof(max_align_t);
}

/* One open database. */
struct database {
    struct list link, idle_link, due_link; /* in databases.all, .by_use and .due */
    struct node *node;
    struct env *env;
    const struct node_events *events;
    struct database_slot *slot;
    uint64_t id;
    enum node_phase phase;
    /* database_pool.c opens and closes it. Thousands can be open, so they share threads and memory.
     * Otherwise it is open as long as the node, as the users of rqlite expect of `default`. */
    bool is_pooled;
    bool is_extra; /* it was opened beyond the limit, and no place has become free since */
    uint64_t used_ns;
    struct database_turn turn;
    uint64_t reclaimed_ns; /* while others still wait, local transactions do not keep it open */

    bool on_disk;         /* only `default` can be in memory */
    bool live;            /* SQLite's main file is the page file of the stored snapshot */
    bool clean;           /* catalog_record.clean, while it is being opened or closed */
    uint64_t share_bytes; /* for db_config */
    struct db_space space;
    struct mem_account *memory; /* for its jobs; NULL: the node has no budget */
    struct db *db;
    struct database_capture {
        struct cdc *cdc; /* NULL: changes are not captured */
        struct db_capture_sink sink;
    } capture;
    uint64_t least_index;         /* that its stored snapshot must have */
    struct err_text found_damage; /* by the job that has opened it; "": none */

    /* Set by log_apply.c. snapshot_take.c resets the counts in `state` that begin at a snapshot. */
    struct db_state state;    /* after the last batch */
    uint64_t applied_index;   /* of db; see database_current_index */
    uint64_t former_index;    /* applied before a repair; reads must not see an older state */
    struct err_text obstacle; /* memory or disk space is too short to apply entries; "": no */

    uint64_t opened_index; /* reads wait for the entries that were queued when it was opened */
    struct wire_position stored; /* of the stored snapshot, for the LOOP thread; zeros: none */

    enum database_access access; /* set by access_state.c, like the next */
    const char *write_refusal;   /* the response to writes while `access` does not allow them */
    uint64_t leased_until_ns;    /* snapshots of librqlite may be kept until then; 0: none is */

    /* Private to one subfolder each. */
    struct database_activity *activity; /* slot/ */
    struct database_reads *read;
    struct database_writes *write;
    struct log_apply *apply;
    struct database_snapshots *snapshot;
    struct database_opening *opening; /* database/ */

    struct db_settings db_settings; /* for /status, which reads those of `default` */
    /* The start of its log lines; "" for `default`. Jobs read it, so a rename does not change it. */
    char label[WIRE_DATABASE_MAX + 48];
    char dir[DB_PATH_MAX], db_path[DB_PATH_MAX + 16];
};

/* A database is freed only by the end of a job, so the body may do anything. */
// NOLINTBEGIN(bugprone-macro-parentheses): d is the name of a variable
#define EACH_DATABASE(n, d)                                                                        \
    for (struct database *d = database_after(n, &(n)->databases.all); d;                           \
         d = database_after(n, &d->link))
// NOLINTEND(bugprone-macro-parentheses)

/* The databases in memory. slot/ and database/ add and remove them. */
struct node_databases {
    struct list all;    /* every struct database; `default` is the first */
    struct list by_use; /* the other open ones, longest idle first */
    struct list due;    /* those that have work at the end of this turn */
    uint32_t count;     /* of `all`, without `default` */
    struct list slots;
    struct list wanted;    /* slots that wait to be opened, oldest first */
    struct cdc_common cdc; /* what their captures share */
};

struct node {
    struct env *env;
    const struct node_events *events;
    enum node_phase phase;

    /* Configuration, copied. */
    struct node_config config;
    char name[WIRE_NAME_MAX + 1], raft_addr[WIRE_ADDR_MAX + 1];
    char api_url[WIRE_ADDR_MAX + 1], version[64], dir[DB_PATH_MAX];

    /* Values that all modules read. */
    raft_id id;
    uint64_t cluster_id, store_id;
    uint64_t start_id;        /* of this process, for its handshakes */
    struct raft_view view;    /* after the last Raft step */
    uint64_t committed_index; /* the last entry that Raft has handed over to be applied */
    uint64_t routed_index;    /* the entries up to here were passed to their databases */
    struct peer_set *peers;
    struct database *default_db; /* for requests that name none */
    struct catalog catalog;
    bool catalog_is_changed;       /* the stored catalog is older than the one in memory */
    struct catalog_position saved; /* of the stored catalog, which is Raft's snapshot */
    enum fetch_step fetch_step;    /* set by catalog_fetch.c */
    atomic_bool is_shared;         /* node_is_shared, for jobs */
    bool restore_logged;           /* at the start, the log had the LOAD_AWAIT entry */
    struct node_databases databases;
    struct node_counters counters;
    struct env_turn turn; /* runs request_route_end_of_turn */

    struct {
        struct env_lock *directory;
        struct env_lock *path; /* of config.db.path; NULL before that file is first opened */
    } locks;

    /* Private to one subfolder each. */
    struct replication_module *replication;
    struct membership_module *membership;
    struct slot_module *slots;
    struct request_module *request;
    struct forward_module *forward;
    struct read_module *read;
    struct write_module *write;
    struct log_route *route; /* apply/ */
    struct dispatch_module *dispatch;
    struct snapshot_module *snapshot;
    struct node_loads *loads;
    struct migration *migration; /* NULL: this node runs none */
    struct database_pool *pool;  /* database/ */
    struct speed_module *speed;

    /* Private to the files of this folder. */
    struct node_start *start;
    struct node_stop *stop;
    struct node_health *health;
};

static inline struct database *database_after(const struct node *n, const struct list *link)
{
    return link->next == &n->databases.all ? NULL : LIST_ENTRY(link->next, struct database, link);
}

/* Returns true if the cluster has several databases. Each then gets only a share of the node, and the
 * trouble of one must not delay the others. */
static inline bool node_is_shared(const struct node *n)
{
    return n->catalog.count > 1;
}

/* Returns the database of a cluster that has only one; else NULL. */
static inline struct database *node_sole_database(const struct node *n)
{
    return node_is_shared(n) ? NULL : n->default_db;
}

static inline bool database_is_sole(const struct database *d)
{
    return d == node_sole_database(d->node);
}

/* Returns true while a catch-up deletes the log. Entries cannot be read or added meanwhile. */
static inline bool node_resets_log(const struct node *n)
{
    return n->fetch_step == FETCH_RESET_LOG;
}

static inline uint64_t node_now_ms(const struct node *n)
{
    return env_now_ns(n->env) / ENV_MS_NS;
}

/* Returns a member of that configuration; NULL: none has this id. */
static inline const struct wire_member *node_member(const struct node *n, raft_id id)
{
    return conf_member_by_id(node_conf(n), id);
}

/* A node without entries and without a snapshot belongs to no cluster, whatever id it has stored. */
static inline bool node_has_cluster(const struct node *n)
{
    return n->view.last_index > 0 || n->catalog.index > 0 || n->fetch_step != FETCH_IDLE ||
           n->default_db->stored.index > 0;
}

/* A cluster that is created to restore a backup has a LOAD_AWAIT entry at this index. */
enum { NODE_AWAIT_INDEX = 2 };
#define NODE_AWAITS_RESTORE_TEXT "the restore of a backup is not finished"
/* Returns true if requests are refused, because a backup will replace the database. */
static inline bool node_awaits_restore(const struct node *n)
{
    const struct db_state *state = &n->default_db->state;

    return (n->config.awaits_restore && state->changed_index == 0) ||
           db_state_awaits_restore(state) ||
           (n->restore_logged && n->default_db->applied_index < NODE_AWAIT_INDEX);
}

/* Members are dialled repeatedly, so a slow attempt is replaced by a new one. */
enum { NODE_MEMBER_DIAL_MS = 2000 };
static inline uint64_t node_member_dial_ms(const struct node *n)
{
    uint64_t ms = n->config.peers.connect_timeout_ms;
    return ms < NODE_MEMBER_DIAL_MS ? ms : NODE_MEMBER_DIAL_MS;
}

extern const struct node_events node_events_table;
extern const struct peer_events node_peer_events;

bool node_is_ready(const struct node *n);
/* Returns true, and the reason, if the node would not be ready even with a leader. */
bool node_lacks_data(const struct node *n, struct err_text *why);
void node_identity_reply(struct node *n, peer_conn c, uint32_t stream);
int node_health_create(struct node *n) MUST_USE; /* starts the checks; 0 or ERR_NOMEM */
void node_health_stop(struct node *n);
void node_health_destroy(struct node *n); /* also if it was not created */
void node_health_on_report(struct node *n, raft_id from, struct slice body);
/* Submits the first job of the start, and returns 0. start.done gets the result. */
int node_open_start(struct node *n);
/* Takes the next step of a shutdown if nothing delays it; no effect without a shutdown. */
void node_stop_progress(struct node *n);
#endif
