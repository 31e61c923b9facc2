/* raft_cluster.h — an in-memory cluster of raft instances with disks and a network, driven by a
 * script or a generator. It checks the safety properties of the thesis (fig. 3.2) against a global
 * history.
 *
 * An output changes a node's memory at once, and its disk when rworld_stored is called. Only the
 * disk survives a crash. Messages of send_stored are deferred until their output is stored.
 *
 *   raft_cluster.c  creation, shutdown, restart, time
 *   raft_events.c   the events that a script can cause
 *   raft_outputs.c  one step of one node, and its outputs
 *   raft_watch.c    the invariants of each step
 *   raft_trace.c    the trace */
#ifndef RQ_TEST_RAFT_WORLD_H
#define RQ_TEST_RAFT_WORLD_H

#include <rq/raft.h>
#include <rq/util/buf.h>
#include <stdint.h>

enum {
    WORLD_NODES = 8, /* ids 1 … 7 */
    WORLD_LOG = 700, /* entries per log */
    WORLD_TERMS = 2000,
    WORLD_NET = 3000,    /* messages in flight; more are lost */
    WORLD_BATCHES = 600, /* outputs not yet stored, per node */
    WORLD_READS = 4000,
};

struct world_entry {
    uint64_t term, value;
    uint64_t chain; /* of this and everything before it */
    enum raft_entry_kind kind;
    uint32_t bytes;
    struct raft_conf conf;
};
struct world_msg {
    struct raft_msg m;
    struct world_entry *entries; /* m.span.count, from `values` of the sender's log */
};
struct world_batch {
    uint64_t seq;
    bool hard_set;
    struct raft_hard hard;
    uint64_t first;
    uint32_t count;
    struct world_entry *entries;
    uint32_t msg_count;
    struct raft_msg *msgs;
};
struct world_node {
    raft_id id;
    bool up;
    struct raft *raft;
    struct raft_view view;
    uint64_t wake_ms;
    /* the log in memory and the log on disk; [0] unused */
    struct world_entry *log, *disk;
    uint64_t last, disk_last;
    struct raft_hard hard, disk_hard;
    uint64_t snapshot_index, snapshot_term;
    struct raft_conf snapshot_conf;
    uint64_t apply_ordered, applied; /* state machine: prefix of log, thus an index */
    struct world_batch *batches;
    uint32_t batch_head, batch_count;
    uint64_t unreported_seq; /* on disk, but not yet reported to raft */
    uint64_t install_from, install_index;
    uint64_t snapshot_to[RAFT_NODES_MAX];
    uint32_t snapshot_to_count;
};
struct world {
    uint64_t now_ms, seed, value;
    struct world_node nodes[WORLD_NODES]; /* by id; [0] unused */
    uint32_t node_count;
    struct raft_config config;
    struct raft_conf bootstrap;
    struct world_msg net[WORLD_NET];
    uint32_t net_count;
    bool cut[WORLD_NODES][WORLD_NODES]; /* from, to */
    struct buf *trace;                  /* NULL: silent */
    /* the global history */
    raft_id leader_of[WORLD_TERMS];
    raft_id vote_of[WORLD_TERMS][WORLD_NODES];
    uint64_t chain_of[WORLD_LOG][32][2]; /* per index: (term, chain) pairs seen */
    uint64_t committed[WORLD_LOG];       /* chain; 0: not yet */
    uint64_t committed_term[WORLD_LOG];  /* of the leader that did it first */
    uint64_t committed_max;
    uint64_t read_floor[WORLD_READS];
    uint64_t read_next;
    uint64_t served, elected, changes, installs, truncations, transfers;
    uint64_t missed; /* outputs that record that acknowledged entries are missing */
};

/* ---- lifecycle ------------------------------------------------------------------------------- */

void rworld_init(struct world *w, uint64_t seed, uint32_t node_count, uint32_t voter_count);
void rworld_fini(struct world *w);
void rworld_node_down(struct world_node *n);
/* From what is on the disk alone. The database comes back at the snapshot or any later applied
 * index. */
void rworld_restart(struct world *w, raft_id id, uint64_t applied);
void rworld_net_drop(struct world *w, uint32_t at);
void rworld_batch_free(struct world_batch *b);

/* ---- events ---------------------------------------------------------------------------------- */

/* Runs one step of one node and processes its outputs. from_net: entries of a MSG. */
int rworld_step(struct world *w, struct world_node *n, struct raft_in *in,
                const struct world_entry *from_net);
void rworld_post(struct world *w, struct world_node *n, const struct raft_msg *m);
int rworld_simple(struct world *w, raft_id id, enum raft_in_kind kind);
void rworld_notify_stored(struct world *w, struct world_node *n);
/* Writes the oldest batch to the disk. notify: report it to raft; otherwise a later STORED covers
 * it. */
void rworld_stored(struct world *w, raft_id id, bool notify);
void rworld_deliver(struct world *w, uint32_t at);
void rworld_duplicate(struct world *w, uint32_t at);
void rworld_applied(struct world *w, raft_id id);
int rworld_propose(struct world *w, raft_id id, uint32_t count, uint32_t bytes, bool more);
int rworld_read(struct world *w, raft_id id, raft_id reader);
int rworld_conf(struct world *w, raft_id id, const struct raft_conf *c);
/* change: '+' add voter, '?' add learner or demote, '^' promote, '-' remove. Returns false if the
 * change cannot be expressed. */
bool rworld_conf_changed(const struct raft_conf *from, char change, raft_id id,
                         struct raft_conf *to);
/* Takes a snapshot of the applied state. */
void rworld_snapshot(struct world *w, raft_id id, uint64_t index);
/* Installs the offered snapshot durably. The log after it is dropped or kept. stored_first: pending
 * batches are stored first, as on the LOG lane; otherwise they stay pending. */
void rworld_install(struct world *w, raft_id id, bool stored_first);

/* ---- time ------------------------------------------------------------------------------------ */

/* Delivers all messages, and stores and applies all outputs. Time does not advance. */
void rworld_settle(struct world *w);
/* Time passes in small steps; every node is woken when it asked to be. */
void rworld_run(struct world *w, uint64_t ms);

/* ---- what must always hold (each ends the program when it does not) -------------------------- */

bool rworld_disk_has(const struct world_node *n, uint64_t index, uint64_t chain);
/* R3 log matching: one (index, term), one history. */
void rworld_watch_entry(struct world *w, uint64_t index, const struct world_entry *e);
void rworld_watch_view(struct world *w, struct world_node *n, const struct raft_view *old);
/* Checks that the state which a vote or an acknowledgement confirms is already durable. */
void rworld_watch_durable(struct world *w, const struct world_node *n, const struct raft_msg *m);

/* ---- trace ----------------------------------------------------------------------------------- */

raft_id rworld_leader(const struct world *w);
/* One line per node, for people. */
void rworld_dump(const struct world *w, struct buf *out);
void rworld_print_msg(struct world *w, const struct raft_msg *m);
const char *rworld_kind_name(enum raft_entry_kind kind);
void rworld_print_out(struct world *w, const struct raft_out *out);
void rworld_print_change(struct world *w, const struct world_node *n, const struct raft_out *out);
#define WORLD_PRINT(w, ...)                                                                        \
    do {                                                                                           \
        if ((w)->trace)                                                                            \
            buf_printf((w)->trace, __VA_ARGS__);                                                   \
    } while (0)

#endif
