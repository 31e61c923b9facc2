/* membership_module_int.h — the state of this folder, and the functions that only its files call. Other
 * folders use membership_int.h. */
#ifndef RQ_NODE_MEMBERSHIP_MODULE_INT_H
#define RQ_NODE_MEMBERSHIP_MODULE_INT_H

#include "node_int.h"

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
/* member_role.c. Returns 0 and the configuration in which member m has its new role; otherwise `why`,
 * with ERR_BUSY if only is_ready is missing: the voters of that configuration could commit it. */
int member_role_plan(const struct node *n, const struct wire_member *m, bool votes, bool is_ready,
                     struct wire_conf *out, struct err_text *why);
/* Returns true if a removal of `name` would start at once, and that member is not joining. */
bool member_change_allows_reaping(const struct node *n, const char *name);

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
/* The other node has refused the handshake: ends the request of that connection. */
void peer_rpc_rejected(struct node *n, peer_conn c, const struct wire_answer *a);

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

/* ---- member_advice.c ------------------------------------------------------------------------- */

struct member_advice {
    uint64_t due_ms; /* of the warning about two voters; 0: this node does not lead two */
};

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
/* Replaces any conflict by this one, and logs its text. NODE_CONFLICT_NONE with NULL ends it. */
void cluster_conflict_set(struct node *n, enum cluster_conflict_kind kind, const char *text);
/* Returns why the member refused the last handshake; NULL: it did not, or is connected. */
const char *cluster_conflict_of(const struct node *n, raft_id member);

/* ---- member_copy.c --------------------------------------------------------------------------- */

/* Returns true while another process with this store id is connected at the address of a member. */
bool member_copy_is_suspected(const struct node *n, raft_id id, uint64_t store_id,
                              uint64_t start_id);

/* ---- address_check.c ------------------------------------------------------------------------- */

/* Returns 0: done() runs once, possibly within this call. It gets an error only for a name that
 * does not resolve, a refused certificate, or a shutdown. ERR_FULL, ERR_NOMEM: it never runs. */
int address_check(struct node *n, const char *addr, node_done_fn *done, void *ctx) MUST_USE;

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

/* ---- state of the module --------------------------------------------------------------------- */

struct membership_module {
    struct node *node;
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
