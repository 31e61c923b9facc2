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
#include <rq/node/recovery.h>
#include <rq/util/list.h>

typedef void node_done_fn(void *ctx, int rc, const char *why);

/* ---- member_change.c ------------------------------------------------------------------------- */

enum member_change_step {
    CHANGE_START,
    CHANGE_REMOVING,
    CHANGE_ADDING,
    CHANGE_CATCHING_UP,
    CHANGE_PROMOTING,
    CHANGE_UPGRADING,
    CHANGE_SETTING_ROLE
};
enum member_change_kind { CHANGE_JOIN, CHANGE_REMOVAL, CHANGE_UPGRADE, CHANGE_ROLE };

/* One join, removal, change of a role or rise of the cluster version, on the leader. */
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
    uint64_t start_id;     /* of the joining node */
    struct join_findings { /* join_check.c */
        bool is_reached;   /* the joining node has answered at its address */
        /* Not 0: the member with the same name has this store id, and does not run at its address. */
        uint64_t absent_store_id;
        node_done_fn *done;
    } findings;
    uint64_t conf_index;     /* entry of the current step */
    uint64_t catch_up_index; /* the commit index when the step began */
    uint64_t started_ms;     /* its last entry into CHANGE_START; 0: it waits in the queue */
    uint64_t deadline_ns;
    uint64_t drain_until_ns; /* of CHANGE_REMOVAL: the limit of the wait for the member's clients */
    node_done_fn *done;      /* NULL: the reply is sent on conn */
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
/* member_role.c. Returns 0 and the configuration in which member m has its new role; otherwise `why`,
 * with ERR_BUSY if only is_ready is missing: the voters of that configuration could commit it. */
int member_role_plan(const struct node *n, const struct wire_member *m, bool votes, bool is_ready,
                     struct wire_conf *out, struct err_text *why);
void member_change_progress(struct node *n);
/* On a leader: raises a cluster version that this build only reads to the lowest that it writes. */
void member_change_raise_old_version(struct node *n);
/* On the leader: returns true if the member has replied within the heartbeat timeout. */
bool member_has_recent_contact(const struct node *n, raft_id id);
/* Returns true if a removal of `name` would start at once, and that member is not joining. */
bool member_change_allows_reaping(const struct node *n, const char *name);
void member_change_resume(struct node *n); /* at intervals: promotes a learner without a request */
/* Returns 0, or an error if the leader cannot append a configuration now. The cluster version stays
 * as it is, unless conf has a higher one. */
int member_change_propose(struct node *n, const struct wire_conf *conf);
void member_change_on_step_down(struct node *n);
enum {
    MEMBER_CATCH_UP_SLACK = 64
}; /* committed entries that a learner may lack at its promotion */
/* This node leads, and the member replies, but still needs entries that a snapshot could delete. */
bool member_is_catching_up(const struct node *n, raft_id id, uint64_t stored_index);
/* Handles WIRE_DRAIN_REQ and WIRE_DRAIN_RES of a member. */
void member_change_on_drain(struct node *n, const struct peer_conns_entry *from,
                            enum wire_kind kind);
/* Handles a request to join. */
void member_change_on_request(struct node *n, peer_conn c, const struct wire_frame *f);

/* ---- join_check.c ---------------------------------------------------------------------------- */

/* Finds out who runs at the addresses that the join c concerns. c must stay valid until done(c, …) runs,
 * which happens once, possibly within this call. With an error, the join must be refused. */
void join_check_start(struct member_change *c, node_done_fn *done);
/* Returns 0 if the join may take the place of the members that have its name or address now; else an error
 * with `why`. */
int join_check_members(const struct member_change *c, struct err_text *why) MUST_USE;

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
    RPC_PROBE,
    RPC_IDENTITY
};

/* A request of this node to another one. */
struct peer_rpc {
    struct list link;
    struct node *node;
    enum peer_rpc_kind kind;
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
    node_identity_fn *identity_done;
    void *ctx;
    uint64_t database_id; /* META */
    int silent_rc;        /* the result of a timeout during the handshake */
};

/* Sends a request on a new connection. Returns 0 if done() will be called, in a later turn. */
int peer_rpc_dial(struct node *n, enum peer_rpc_kind kind, const char *raft_addr,
                  uint64_t timeout_ms, node_done_fn *done, void *ctx);
/* Sends a request to the leader, which is another node. Returns 0 if done() will be called. */
int peer_rpc_to_leader(struct node *n, enum peer_rpc_kind kind, const struct node_member_request *o,
                       node_done_fn *done, void *ctx);
/* Like node_inquire. If a process accepts the connection, but does not answer, done() gets silent_rc. */
int peer_rpc_inquire(struct node *n, const char *raft_addr, int silent_rc, node_identity_fn *done,
                     void *ctx);
/* Handles the handshake of a connection of node_inquire. Returns false if c is not one. */
bool peer_rpc_on_inquiry_connect(struct node *n, peer_conn c);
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
    uint64_t due_ms; /* of the warning about two voters; 0: this node does not lead two */
};

/* Both only log warnings: about a lasting risk, and about flags that have no effect. */
void member_advice_check(struct node *n);          /* also when the leader changes */
void member_advice_on_flags(const struct node *n); /* once, when the node has found its cluster */

/* ---- bootstrap.c ----------------------------------------------------------------------------- */

struct bootstrap_state {
    struct wire_conf set;    /* nodes that have notified this one, by id */
    uint64_t waits_until_ns; /* see bootstrap_postpone */
    bool has_restorer;       /* one of them has a backup to restore */

    /* The reservation that this node has granted. */
    uint64_t reserved_for;    /* store id; 0: none */
    uint64_t reserved_serial; /* of the request */
    uint64_t reserved_until_ns;

    /* The reservations that this node collects. */
    node_done_fn *done; /* NULL: not collecting */
    void *ctx;
    uint64_t timeout_ms;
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
/* The same, silently: this node has no entries, and a member of a cluster has sent it a message. */
void bootstrap_on_raft_message(struct node *n);
/* This node refuses the handshake. Postpones the bootstrap if a member was expected here. */
void bootstrap_on_refusing(struct node *n, const struct wire_hello *h);
/* Notes if the other node is a member of a cluster, and limits the version of a new cluster to one
 * that the other node supports. */
void bootstrap_on_handshake(struct node *n, bool dialled, const struct wire_hello *h);
/* Handles a NOTIFY of another node. done() runs once, possibly within this call. */
void bootstrap_on_notice(struct node *n, const struct wire_join *j, node_done_fn *done, void *ctx);
/* This node has just appended the first configuration of a cluster. */
void bootstrap_start_election(struct node *n);
void bootstrap_cancel(struct node *n);

/* ---- cluster_conflict.c ---------------------------------------------------------------------- */

enum { CONFLICT_TEXTS_MAX = 8 };
struct cluster_conflict {
    enum cluster_conflict_kind kind;
    struct err_text text;         /* with the next step for the operator; "": none */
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
/* Replaces any conflict by this one, and logs its text. NODE_CONFLICT_NONE with NULL ends it. */
void cluster_conflict_set(struct node *n, enum cluster_conflict_kind kind, const char *text);
void cluster_conflict_probe_old_address(
    struct node *n); /* ends member_copy_is_unchecked; at intervals */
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
/* This node has dialled a node with its own ids. It does not return if this node is a copy. */
void member_copy_on_own_id(struct node *n, const struct wire_hello *h);

/* ---- address_check.c ------------------------------------------------------------------------- */

/* Returns 0: done() runs once, possibly within this call. It gets an error only for a name that
 * does not resolve, a refused certificate, or a shutdown. ERR_FULL, ERR_NOMEM: it never runs. */
int address_check(struct node *n, const char *addr, node_done_fn *done, void *ctx) MUST_USE;
void address_check_cancel_all(struct node *n);

/* ---- succession.c ---------------------------------------------------------------------------- */

struct succession {
    char addr[WIRE_ADDR_MAX + 1]; /* of the node that is asked next, or now */
    bool is_asking;
    uint64_t asked_ns;
    bool has_diverged; /* in the last step of Raft */
    struct env_timer timer;
    /* The content of the file raft/stopped, which the job writes. cluster_id 0: there is none. */
    struct stop_record {
        uint64_t cluster_id;
        uint64_t successor_id; /* 0: its leader lacks an entry that this node has committed */
    } record, written;
    struct env_job job;
    bool busy;
};

void succession_init(struct node *n);
/* Reads raft/stopped. At the start, in LOG. Returns 0, or an error with
 * `why`. */
int succession_open(struct node *n, struct err_text *why) MUST_USE;
/* Before Raft starts: pauses it if this node has stopped, or awaits a recovery. */
void succession_start(struct node *n);
void succession_stop(struct node *n);
/* A node at this address has refused this one, or was refused, and may know of a recovery. */
void succession_on_refusal(struct node *n, struct slice addr);
void succession_on_divergence(struct node *n); /* within a step of Raft */
/* Makes this node a member of the cluster conf, which was made by a recovery. With `term` not 0, this node
 * appends conf as the first entry of that cluster. Returns 0, or an error of raft_driver_step_conf. */
int succession_enter(struct node *n, const struct wire_conf *conf, uint64_t term) MUST_USE;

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
    struct succession succession;
    bool was_member; /* at some time since the start */
    bool started;    /* node_cluster_ready was called */

    uint64_t adopt_id; /* cluster id that adopt_job is writing; 0: none */
    struct env_job adopt_job;
    int adopt_rc;
};

#endif
