/* membership_int.h — the members of the cluster: joins, removals, bootstrap, recovery, and requests
 * to other nodes. Uses replication/. Included by node_int.h.
 *
 * The functions named *_check(n) are called on each tick of Raft.
 *
 * The callers are the cluster service and the API (rq/node.h), and other nodes through their
 * frames. The leader makes one change at a time, and proposes each step only after the previous
 * one is committed. A new member gets its vote only when it has caught up, and a voter is
 * removed only if the remaining ones have shown that they can commit.
 *
 *   a node:  without a cluster ─► has its id ─► learner ─► voter ─► removed
 *
 * A read replica stays a learner. The members of a bootstrap or a recovery begin as voters. Each
 * accepted request calls back exactly once, also when the node stops. */
#ifndef RQ_MEMBERSHIP_INT_H
#define RQ_MEMBERSHIP_INT_H

#include "replication_int.h"
#include <rq/node/export.h>
#include <rq/util/list.h>

typedef void node_done_fn(void *ctx, int rc, const char *why);

/* ---- member_change.c ------------------------------------------------------------------------- */

enum member_change_step {
    CHANGE_START,
    CHANGE_REMOVING,
    CHANGE_ADDING,
    CHANGE_CATCHING_UP,
    CHANGE_PROMOTING,
    CHANGE_UPGRADING
};
enum member_change_kind { CHANGE_JOIN, CHANGE_REMOVAL, CHANGE_UPGRADE };

/* One join, removal or rise of the cluster version, on the leader. */
struct member_change {
    struct list link;
    struct node *node;
    enum member_change_kind kind;
    bool voter;
    struct version_range supported; /* by the joining node */
    uint32_t version;               /* of CHANGE_UPGRADE */
    enum member_change_step step;
    char name[WIRE_NAME_MAX + 1], addr[WIRE_ADDR_MAX + 1];
    char removed_name[WIRE_NAME_MAX + 1]; /* in CHANGE_REMOVING */
    uint64_t store_id;
    uint64_t start_id;       /* of the joining node */
    uint64_t conf_index;     /* entry of the current step */
    uint64_t catch_up_index; /* the commit index when the step began */
    uint64_t started_ms;     /* its last entry into CHANGE_START; 0: it waits in the queue */
    uint64_t deadline_ns;
    node_done_fn *done; /* NULL: the reply is sent on conn */
    void *ctx;
    peer_conn conn;
    uint32_t stream;
};

void member_change_init(struct node *n);
/* timeout_ms: of the client; 0: only the limit of all changes applies. */
int member_change_remove(struct node *n, struct slice name, uint64_t timeout_ms, node_done_fn *done,
                         void *ctx);
/* Like node_upgrade, but it is not forwarded. Returns 0 or ERR_FULL. */
int member_change_upgrade(struct node *n, uint32_t version, uint64_t timeout_ms, node_done_fn *done,
                          void *ctx);
void member_change_progress(struct node *n);
/* On the leader: returns true if the member has replied within the heartbeat timeout. */
bool member_has_recent_contact(const struct node *n, raft_id id);
/* Returns true if a removal of `name` would start at once, and that member is not joining. */
bool member_change_allows_reaping(const struct node *n, const char *name);
void member_change_resume(struct node *n); /* at intervals: promotes a learner without a request */
/* Returns 0, or an error if the leader cannot append a configuration now. The cluster version stays
 * as it is, unless conf has a higher one. */
int member_change_propose(struct node *n, const struct wire_conf *conf);
/* A member whose ID is new in peers.json has no store id, so any data directory could vote in its name,
 * even an empty one. On the leader: adds the store ids of those members that reply. Returns true if
 * conf has changed. */
bool member_store_ids_fill(struct node *n, struct wire_conf *conf);
/* Proposes the store ids of the members that have started after the first election of a recovery. */
void member_store_ids_check(struct node *n);
void member_change_on_step_down(struct node *n);
enum {
    MEMBER_CATCH_UP_SLACK = 64
}; /* committed entries that a learner may lack at its promotion */
/* This node leads, and the member replies, but still needs entries that a snapshot could delete. */
bool member_is_catching_up(const struct node *n, raft_id id, uint64_t stored_index);
/* Handles a request to join. */
void member_change_on_request(struct node *n, peer_conn c, const struct wire_frame *f);

/* ---- leader_transfer.c ----------------------------------------------------------------------- */

struct leader_transfer {
    enum { TRANSFER_NONE, TRANSFER_AWAITS_HOLDERS, TRANSFER_IN_RAFT } state;
    raft_id to;        /* 0: any voter */
    uint64_t until_ns; /* end of the wait for the holders */
    node_done_fn *done;
    void *ctx;
    struct env_timer timer;
};

/* Schedules done() if Raft has ended the transfer. */
void leader_transfer_progress(struct node *n);
void leader_transfer_cancel(struct node *n);
bool leader_transfer_is_active(const struct node *n);
void leader_transfer_skip_wait(struct node *n); /* for the holders */

/* ---- peer_rpc.c ------------------------------------------------------------------------------ */

enum { PEER_RPCS_MAX = 64 };
enum peer_rpc_kind {
    RPC_JOIN = 1,
    RPC_NOTIFY,
    RPC_RESERVE,
    RPC_REMOVE,
    RPC_STEPDOWN,
    RPC_UPGRADE,
    RPC_META,
    RPC_PROBE
};

/* A request of this node to another one. */
struct peer_rpc {
    struct list link;
    struct node *node;
    enum peer_rpc_kind kind;
    uint64_t cluster_id; /* of peer_rpc_find_cluster, else 0 */
    peer_conn conn;
    uint32_t stream;
    bool own_conn;    /* dialled for this request, and closed after it */
    bool of_leader;   /* REMOVE: the node to remove was the leader when the request was sent */
    bool awaits_conf; /* REMOVE: the committed configuration can take the place of the reply */
    uint32_t hops;    /* redirects so far */
    raft_id member;   /* META: the receiver */
    struct env_timer timer;
    struct env_turn turn;         /* META about this node: the reply follows in a later turn */
    char name[WIRE_NAME_MAX + 1]; /* REMOVE, STEPDOWN: the member that the request is about */
    char addr[WIRE_ADDR_MAX + 1]; /* META: of the receiver, for the error text */
    node_done_fn *done;
    void (*meta_done)(void *ctx, int rc, const struct wire_meta *meta, const char *why);
    void *ctx;
    uint64_t database_id; /* META */
};

/* Sends a request on a new connection. Returns 0 if done() will be called, in a later turn. */
int peer_rpc_dial(struct node *n, enum peer_rpc_kind kind, const char *raft_addr,
                  uint64_t timeout_ms, node_done_fn *done, void *ctx);
/* Probes the node at raft_addr. done() gets 0 only if that node belongs to the cluster cluster_id,
 * which must differ from the cluster of n. */
int peer_rpc_find_cluster(struct node *n, const char *raft_addr, uint64_t cluster_id,
                          uint64_t timeout_ms, node_done_fn *done, void *ctx) MUST_USE;
/* Like node_meta; wire_meta.reading concerns this database. */
int peer_rpc_meta(struct node *n, struct slice name, uint64_t database_id, uint64_t timeout_ms,
                  void (*done)(void *ctx, int rc, const struct wire_meta *meta, const char *why),
                  void *ctx);
/* The connection has reached this node itself: its request ends with ERR_EXISTS. */
void peer_rpc_on_own_address(struct node *n, peer_conn c);
void peer_rpc_on_reply(struct node *n, peer_conn c, const struct wire_frame *f);
void peer_rpc_on_connect(struct node *n, peer_conn c);
bool peer_rpc_is_join(const struct node *n, peer_conn c); /* the connection is for a join request */
/* The other node has refused the handshake: ends the request of that connection. */
void peer_rpc_rejected(struct node *n, peer_conn c, const struct wire_answer *a);
void peer_rpc_on_disconnect(struct node *n, peer_conn c);
void peer_rpc_on_conf_committed(struct node *n);
void peer_rpc_cancel_all(struct node *n);
/* Describes this node. member_survey_fill adds the rest. */
void peer_rpc_fill_member_info(const struct node *n, struct wire_meta *m);

/* ---- member_reap.c, member_lag.c ------------------------------------------------------------- */

struct member_reap {
    uint64_t term, leader_since_ms;
    bool active;  /* a removal is in progress */
    bool replica; /* the member that is being removed is a read replica */
    char name[WIRE_NAME_MAX + 1];
};

struct member_lag {
    uint64_t term; /* in which this node was leader */
    uint32_t count;
    struct node_follower {
        raft_id id;
        uint64_t index, at_ms; /* a commit index, and its time */
        uint64_t had_all_ms;   /* when it last had all committed entries, or became a follower */
    } followers[RAFT_NODES_MAX];
};

/* On the leader: begins to remove a member that was unreachable for too long. */
void member_reap_check(struct node *n);
/* With remove_shutdown: stops Raft after this node was removed. */
void member_reap_check_own_removal(struct node *n); /* after each step */
/* On the leader: notes when each member last had all committed entries. */
void member_lag_check(struct node *n);
/* Returns the members that are behind; 0 if this node is not the leader. */
uint32_t member_lag_get(const struct node *n, struct wire_behind out[RAFT_NODES_MAX]);
/* Sets match_index and lag_ms of a member. */
void member_lag_progress(const struct node *n, raft_id id, struct node_member_view *out);

/* ---- member_clock.c -------------------------------------------------------------------------- */

/* A wall clock minus the monotonic clock of this node. The duration of a reading makes it a range. */
struct clock_offset {
    int64_t min_ns, max_ns;
};
struct member_clock {
    raft_id id;                  /* 0: unused, or the clock of this node */
    struct clock_offset current; /* of the last reading */
    struct clock_offset settled; /* the same, or that before a recent jump */
    uint64_t read_ns, jumped_ns; /* monotonic times of the last reading and the last jump */
    int64_t ahead_ns;            /* of this node's clock, at the last reading */
    bool was_read;
};
struct member_clocks {
    struct env_timer timer;
    struct member_clock own, others[RAFT_NODES_MAX];
};

void member_clock_start(struct node *n);
void member_clock_stop(struct node *n);
void member_clock_ask(struct node *n, raft_id member); /* no effect without a connection to it */
/* These two handle the bodies of WIRE_PING and WIRE_PONG, and ignore invalid ones. */
void member_clock_on_request(struct node *n, peer_conn c, struct slice body);
void member_clock_on_reply(struct node *n, const struct peer_conns_entry *from, struct slice body);

/* ---- member_advice.c ------------------------------------------------------------------------- */

struct member_advice {
    uint64_t due_ms;          /* of the warning about two voters; 0: this node does not lead two */
    uint64_t recovery_due_ms; /* of the next warning about a recovery; 0: none waits for a leader */
};

/* Both only log warnings: about a lasting risk, and about flags that have no effect. */
void member_advice_check(struct node *n);          /* also when the leader changes */
void member_advice_on_flags(const struct node *n); /* once, when the node has found its cluster */

/* ---- bootstrap.c ----------------------------------------------------------------------------- */

struct bootstrap_state {
    struct wire_conf set;    /* nodes that have notified this one, by id */
    uint64_t waits_until_ns; /* see bootstrap_postpone */

    /* The reservation that this node has granted. */
    uint64_t reserved_for;    /* store id; 0: none */
    uint64_t reserved_serial; /* of the request */
    uint64_t reserved_until_ns;

    /* The reservations that this node collects. */
    node_done_fn *done; /* NULL: not collecting */
    void *ctx;
    uint64_t timeout_ms;
    uint64_t began_ns;            /* first request */
    uint64_t got[RAFT_NODES_MAX]; /* store ids of the nodes that have granted one */
    uint32_t got_count;
    uint64_t target;        /* store id of the receiver of the current request */
    struct env_timer timer; /* sends the next request, in a later turn */

    /* The first election. */
    struct env_timer push;
    uint32_t pushes;
};

/* A cluster may exist already, so this node takes no part in creating one for a minute. */
void bootstrap_postpone(struct node *n, const char *reason);
/* This node refuses the handshake. Postpones the bootstrap if a member was expected here. */
void bootstrap_on_refusing(struct node *n, const struct wire_hello *h);
/* Notes if the other node is a member of a cluster, and limits the version of a new cluster to one
 * that the other node supports. */
void bootstrap_on_handshake(struct node *n, bool dialled, const struct wire_hello *h);
/* Handles a NOTIFY of another node. done() runs once, possibly within this call. */
void bootstrap_on_notice(struct node *n, const struct wire_join *j, node_done_fn *done, void *ctx);
/* This node has just created a cluster with other members. */
void bootstrap_start_election(struct node *n);
void bootstrap_cancel(struct node *n);

/* ---- cluster_conflict.c ---------------------------------------------------------------------- */

enum { CONFLICT_TEXTS_MAX = 8 };
struct cluster_conflict {
    enum cluster_conflict_kind kind;
    struct err_text text;         /* with the next step for the operator; "": none */
    bool recovered;               /* an operator has used raft/peers.json on this node */
    uint64_t other_id;            /* another cluster that has this node as a member; 0: none */
    char addr[WIRE_ADDR_MAX + 1]; /* of one of its members */
    uint64_t claimed_ms;          /* last connection of that member */
    bool probing;                 /* a request checks if this node is still a member there */
    struct env_timer timer;       /* sends the next such request */
    uint64_t leaderless_ms;       /* last change of the leader, or the start */
    struct logged_text {          /* recent log lines, which are not repeated */
        uint32_t hash;
        uint64_t at_ms; /* 0: free */
    } logged[CONFLICT_TEXTS_MAX];
    struct node_rejection { /* members that refused the last handshake of this node */
        raft_id id;         /* 0: free */
        uint64_t at_ms;
        struct err_text text;
    } rejections[RAFT_NODES_MAX];
    /* member_copy.c */
    struct env_log_limit copies_limit;
    enum { OLD_ADDRESS_UNCHECKED, OLD_ADDRESS_PROBING, OLD_ADDRESS_FREE } old_address;
};

void cluster_conflict_init(struct node *n);
void cluster_conflict_stop(struct node *n);
/* Events of the peers: this node refuses a handshake; another node has refused one. */
int cluster_conflict_refusing(struct node *n, int rc, const struct wire_hello *h,
                              struct err_text *why);
void cluster_conflict_rejected(struct node *n, raft_id member, peer_conn c,
                               const struct wire_answer *a);
/* Returns why the member refused the last handshake; NULL: it did not, or is connected. */
const char *cluster_conflict_of(const struct node *n, raft_id member);
/* Tells a node that it is no member, if a leader is known and the configuration is committed. The
 * next function handles that frame. */
void cluster_conflict_notify_removed(struct node *n, const struct peer_conns_entry *to);
void cluster_conflict_notice(struct node *n, const struct peer_conns_entry *from,
                             struct slice body);
void cluster_conflict_leader_changed(struct node *n);
/* On a non-voter that has long had no leader: finds out whether it was removed. */
void cluster_conflict_check(struct node *n);
/* Begins or ends NODE_CONFLICT_OLDER. */
void cluster_conflict_stepped(struct node *n); /* after each step */
/* A follower has lost entries that it had acknowledged to this leader. */
void cluster_conflict_follower_older(struct node *n, const struct peer_conns_entry *from);

/* ---- member_copy.c --------------------------------------------------------------------------- */

/* Marks connections that may come from a copy of a member, and probes the original. */
void member_copy_check(struct node *n); /* when a connection opens or closes, and at intervals */
/* Returns true while another process with this store id is connected at the address of a member. */
bool member_copy_is_suspected(const struct node *n, raft_id id, uint64_t store_id,
                              uint64_t start_id);
/* Closes the connection and returns true if the other node is a copy of this one. */
bool member_copy_refuse_own(struct node *n, const struct peer_conns_entry *from);
/* If this answers such a probe, the original runs, and the copy is refused. */
void member_copy_on_reply(struct node *n, const struct peer_conns_entry *from, uint32_t stream);
/* body: of WIRE_REFUSED. It does not return if this node is a copy. */
void member_copy_notice(struct node *n, const struct peer_conns_entry *from, struct slice body);
/* Returns true while the only voter has a new address, and its original may run at the old one. It
 * must then neither store the new address nor upload backups. */
bool member_copy_is_unchecked(const struct node *n);
void member_copy_probe_old_address(struct node *n); /* ends that state; at intervals */
/* This node has dialled a node with its own ids. It does not return if this node is a copy. */
void member_copy_on_own_id(struct node *n, const struct wire_hello *h);

/* ---- address_check.c ------------------------------------------------------------------------- */

/* Returns 0: done() runs once, possibly within this call. It gets an error only for a name that
 * does not resolve, a refused certificate, or a shutdown. ERR_FULL, ERR_NOMEM: it never runs. */
int address_check(struct node *n, const char *addr, node_done_fn *done, void *ctx) MUST_USE;
void address_check_cancel_all(struct node *n);

/* ---- peers_file.c, peers_recovery.c: at the start, in LOG ------------------------------------ */

struct peers_recovery {
    struct env *env;
    const char *dir; /* of the log */
    raft_id self;
    uint64_t store_id;
    const struct conf_list *confs; /* of the stored catalog and the log */
    uint64_t cluster_id;           /* changed by a recovery */
    struct raft_hard hard;         /* a recovery clears the record of missing entries */
    uint64_t last_index;           /* of the log */
    uint64_t ahead_index;          /* in the catalog or a database, but not the log; 0: none */
    bool forced_exists;            /* the file raft/forced */
    bool forced;                   /* its configuration `conf` is valid */
    struct wire_conf conf;
    bool recovered;        /* by this start */
    bool recovered_before; /* by an earlier one */
};

/* Parses raft/peers.json. Returns 0, or ERR_INVALID with rqlite's text. */
int peers_file_parse(struct slice text, struct wire_conf *out, struct err_text *why);
/* Executes the recovery if peers.json exists. After an error the next start can repeat it. */
int peers_recovery_run(struct peers_recovery *r, struct log_store *log, struct err_text *why);
/* Removes configurations of former clusters. stored_index: the saved index. *base: the
 * configuration of raft/forced replaces that of the stored catalog. ERR_CORRUPT: the stored catalog
 * is of a former cluster, and raft/forced is missing. */
int peers_recovery_confs(const struct peers_recovery *r, struct conf_list *confs,
                         uint64_t stored_index, bool *base);
/* Returns true if conf was forced, and its member m may have entries of the former cluster. No leader
 * is elected without the vote of m until the first leader has replaced conf. */
bool peers_recovery_awaits_vote(const struct wire_conf *conf, const struct wire_member *m);
/* Sets must_vote for those members. out: the result of wire_conf_to_raft for conf. */
void peers_recovery_require_votes(const struct wire_conf *conf, struct raft_conf *out);
/* Removes raft/forced, when the stored catalog contains its configuration. */
void peers_recovery_remove_file(const struct peers_recovery *r);

/* ---- former_cluster.c ------------------------------------------------------------------------ */

struct former_cluster {
    struct wire_conf conf; /* the last one before a recovery; without members: unknown */
    uint32_t next;         /* the first of its members that was not dialled yet */
    uint32_t voters;       /* among the members before it */
    uint32_t probing;      /* voters whose probe has not ended */
    uint32_t running;      /* voters that have answered as members of the former cluster */
};

/* Keeps the last configuration of another cluster than cluster_id, which is that of this node. At
 * the start, in LOG, before peers_recovery_confs. */
void former_cluster_note(struct node *n, uint64_t cluster_id);
/* Probes the former voters, then proposes a configuration that records what was inherited. The
 * leader calls it at intervals while node_former_is_pending. last_index: of the last change. */
void former_cluster_record(struct node *n, uint64_t last_index);

/* ---- state of the module --------------------------------------------------------------------- */

struct membership_module {
    struct list changes; /* struct member_change; the first one is in progress */
    struct env_timer change_timer;
    struct list address_checks;   /* without a result yet */
    uint32_t address_check_count; /* these, and those that are closing their connection */
    struct list rpcs;             /* struct peer_rpc */
    uint32_t rpc_count;
    uint64_t serial; /* of the last NOTIFY that this node sent */
    struct leader_transfer transfer;
    struct bootstrap_state bootstrap;
    struct member_reap reap;
    struct member_lag lag;
    struct member_clocks clocks;
    struct member_advice advice;
    struct cluster_conflict conflict;
    struct former_cluster former;
    bool was_member; /* at some time since the start */
    bool started;    /* node_cluster_ready was called */

    bool joining;      /* this node has no cluster id yet */
    uint64_t adopt_id; /* cluster id that adopt_job is writing; 0: none */
    struct env_job adopt_job;
    int adopt_rc;
};

#endif
