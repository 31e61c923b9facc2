/* raft.h — Raft consensus as a pure state machine: the caller passes inputs and processes the
 * outputs.
 *
 * The module has no clock, no I/O and no payloads, and allocates memory only in raft_create. The
 * same state and the same input always give the same outputs.
 *
 * Source: Ongaro's dissertation ("thesis" below), chapters 3, 4, 6 and 9, with pre-vote,
 * check-quorum and leader stickiness combined.
 *
 * Thread: any, one at a time for each instance. */
#ifndef RQ_RAFT_H
#define RQ_RAFT_H

#include <rq/util/err.h>
#include <stddef.h>
#include <stdint.h>

enum {
    RAFT_NODES_MAX = 16,          /* members of a configuration, including learners */
    RAFT_MSGS_MAX = 256,          /* messages in one raft_out */
    RAFT_READS_MAX = 16 * 1024,   /* unconfirmed reads */
    RAFT_ENTRIES_PER_STEP = 4096, /* entries in one PROPOSE or one APPEND message */
};

/* Stable number of a member. 0: no member. The caller derives it from the node id
 * (wire_member_id). */
typedef uint64_t raft_id;

/* ---- configuration (thesis §4.1: one server at a time) --------------------------------------- */

enum raft_role { RAFT_FOLLOWER, RAFT_PRECANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_member {
    raft_id id;
    bool voter; /* false: learner or read replica; not part of any quorum */
    /* The member has the id of this node, but was an earlier node with another data directory. This
     * node reads such configurations in the log while it catches up; they do not include it. */
    bool predecessor;
};
/* Members are ordered by id and unique. count 0: no configuration yet. Such a node waits until a
 * leader adds it, and never campaigns. */
struct raft_conf {
    uint32_t count;
    struct raft_member members[RAFT_NODES_MAX];
};

/* ---- durable state --------------------------------------------------------------------------- */

struct raft_hard { /* thesis fig. 3.1: currentTerm, votedFor */
    uint64_t term;
    raft_id vote; /* 0: no vote in this term */
    /* The last entry that this node acknowledged and does not have any more, because its data
     * directory was replaced by an older copy; or the entry of RAFT_IN_RECOVER. 0, 0: none. Until the entry is durable again, the
     * node does not campaign, and it grants votes as if it had the entry. */
    uint64_t missing_index, missing_term;
};

enum raft_entry_kind { RAFT_ENTRY_NORMAL, RAFT_ENTRY_NOOP, RAFT_ENTRY_CONF };

/* Metadata of a log entry. The payload stays with the caller. */
struct raft_entry {
    uint64_t term;
    enum raft_entry_kind kind;
    uint32_t bytes;               /* payload size, for flow control */
    const struct raft_conf *conf; /* borrowed; CONF only, else NULL */
};

/* A range of consecutive indexes. count 0: empty. */
struct raft_span {
    uint64_t first;
    uint32_t count;
};

/* ---- messages between nodes ------------------------------------------------------------------ */

enum raft_msg_kind {
    RAFT_MSG_PREVOTE_REQ = 1, /* thesis §9.6; term is the term of the planned election */
    RAFT_MSG_PREVOTE_RES,
    RAFT_MSG_VOTE_REQ, /* §3.4 */
    RAFT_MSG_VOTE_RES,
    RAFT_MSG_APPEND_REQ, /* §3.5; without entries: heartbeat or probe */
    RAFT_MSG_APPEND_RES,
    RAFT_MSG_TIMEOUT_NOW, /* §3.10: the receiver campaigns immediately */
    /* Offers a snapshot, which the caller transfers: see raft_out.snapshots. */
    RAFT_MSG_SNAPSHOT_REQ,
    /* Installed, or refused; log_index and log_term: the durable position of the follower. */
    RAFT_MSG_SNAPSHOT_RES,
    /* See RAFT_IN_RECEIVING. Counts for check-quorum, but confirms neither entries nor reads. */
    RAFT_MSG_RECEIVING,
};

struct raft_msg {
    enum raft_msg_kind kind;
    raft_id from, to;
    /* Term of the sender. PREVOTE_REQ and granted PREVOTE_RES: term of the planned election. */
    uint64_t term;

    /* VOTE_REQ, PREVOTE_REQ: last log position. APPEND_REQ: position before the entries.
     * APPEND_RES accepted: log_index = last index that matches and is durable at the follower.
     * APPEND_RES rejected: log_index = position that did not match; see hint_index.
     * SNAPSHOT_*: position of the snapshot. */
    uint64_t log_index;
    uint64_t log_term;

    bool granted; /* VOTE_RES, PREVOTE_RES; APPEND_RES and SNAPSHOT_RES: accepted */
    /* VOTE_REQ, PREVOTE_REQ: the election replaces a live leader, so leader stickiness does not
     * apply. */
    bool transfer;
    bool missing; /* APPEND_RES rejected: the follower lost entries that it had acknowledged */

    uint64_t commit; /* APPEND_REQ: commit index of the leader */
    /* APPEND_REQ: entries to send. The caller adds kinds, terms and payloads. */
    struct raft_span span;
    /* APPEND_REQ, received messages only: metadata of the span.count entries; borrowed. */
    const struct raft_entry *entries;

    /* Read confirmation (§6.4). APPEND_REQ: the newest round of the leader. APPEND_RES: the round
     * of the request. */
    uint64_t read_round;

    /* APPEND_RES accepted: hint_index = last matching index that the follower received, durable
     * or not. It is used only for flow control. In the reply to a heartbeat it may be greater
     * than log_index. APPEND_RES rejected: the last index at or below which the terms of
     * follower and leader can match, and its term at the follower (end of §3.5). 0: none.
     * APPEND_REQ: the last entry that the receiver acknowledged to this leader; 0, 0: none, or
     * unknown. */
    uint64_t hint_index;
    uint64_t hint_term;
};

/* ---- inputs ---------------------------------------------------------------------------------- */

enum raft_in_kind {
    RAFT_IN_TICK, /* time passed */
    RAFT_IN_MSG,  /* from a peer; the caller has checked format, cluster id and store id */
    /* Leader only: append `propose.count` NORMAL entries with the given payload sizes. */
    RAFT_IN_PROPOSE,
    RAFT_IN_CONF,   /* leader only: propose this configuration (one membership change) */
    RAFT_IN_STORED, /* all outputs up to number `stored_seq` are durable */
    RAFT_IN_READ,   /* leader only: confirm leadership for `read_token` (§6.4) */
    /* Leader only: transfer leadership to transfer_to; 0: to the most up-to-date voter (§3.10). */
    RAFT_IN_TRANSFER,
    /* The process of `suspect` refused a new connection. If it is the leader, its last contact is
     * discarded, and this node starts a pre-vote soon. */
    RAFT_IN_SUSPECT,
    /* There is a new connection to the member `connected`. A leader repeats unacknowledged entries
     * now, not after a timeout: they may have been lost with the old one. */
    RAFT_IN_CONNECTED,
    /* A snapshot up to snapshot.index is durable on this node (created or installed). The module
     * removes the log entries that it covers. */
    RAFT_IN_SNAPSHOT,
    /* The snapshot transfer to snapshot_sent.to has ended, successfully or not; the leader probes
     * the peer again. Also use it when a lost connection to a peer was restored: messages that were
     * lost with the connection are then repeated immediately, instead of after three heartbeats. */
    RAFT_IN_SNAPSHOT_SENT,
    RAFT_IN_CAMPAIGN, /* start a pre-vote now (tests, start of a single node) */
    /* More bytes of an incomplete message have arrived from the member `receiving`. If that is the
     * leader, its heartbeats wait behind the message, so this counts as contact on both nodes. */
    RAFT_IN_RECEIVING,
    /* The leader is alive, but too slow: start a pre-vote and an election to which leader stickiness
     * does not apply. The next message of the leader ends the pre-vote. */
    RAFT_IN_TAKE_OVER,
    /* An operator has ended this cluster. The node becomes a follower in a new term, which is at least
     * recover.term, and forgets any entries that it was missing. With recover.index, the first entry
     * of the next cluster has that index and that term, or a later one. Until this node has it, it
     * starts no election, and votes only for a node that has it. With recover.conf, this node appends
     * that entry now. The caller must pass no further message of the former cluster. */
    RAFT_IN_RECOVER,
};

enum { RAFT_DEFER_MS = 2 };

struct raft_in {
    enum raft_in_kind kind;
    uint64_t now_ms; /* monotonic clock; never less than before */
    /* READ: the member that executes the read; 0: this node. It counts for the quorum, so it must
     * discard the result if its own term is higher than this node's when the result arrives. */
    raft_id reader;
    /* STORED: only the terms and votes of those outputs are durable, because the disk has no space
     * for their entries. The caller may send their messages about votes. */
    bool without_entries;
    union {
        const struct raft_msg *msg; /* borrowed */
        struct {
            uint32_t count;        /* 1..RAFT_ENTRIES_PER_STEP */
            const uint32_t *bytes; /* borrowed; payload size of each entry */
            /* Another proposal follows soon. New entries are sent with the next proposal without
             * this flag, but after RAFT_DEFER_MS or commit_delay_ms at the latest. */
            bool more;
        } propose;
        const struct raft_conf *conf; /* borrowed */
        uint64_t stored_seq;
        uint64_t read_token; /* chosen by the caller; returned in out.reads */
        raft_id transfer_to;
        raft_id suspect, connected, receiving;
        struct {
            uint64_t index, term;
            const struct raft_conf *conf; /* borrowed; the configuration at index */
            /* true: received from a leader. The log up to index is replaced by it (paper, fig.
             * 13). */
            bool installed;
        } snapshot;
        struct {
            raft_id to;
            bool ok;
        } snapshot_sent;
        struct {
            uint64_t index, term;
            const struct raft_conf *conf; /* borrowed; may be NULL */
        } recover;
    } u;
};

/* ---- outputs --------------------------------------------------------------------------------- */

struct raft_msgs {
    const struct raft_msg *msgs;
    uint32_t count;
};
struct raft_read {
    uint64_t token;
    /* true: leadership was confirmed after the read had arrived; false: leadership was lost. */
    bool ok;
    /* Execute the read when the database contains this entry; may be greater than the applied
     * index. */
    uint64_t index;
};
struct raft_reads {
    const struct raft_read *reads;
    uint32_t count;
};
struct raft_snapshot_order {
    raft_id to;     /* this member needs entries that were removed from the log */
    uint64_t index; /* last index of the newest snapshot */
};

/* The outputs of one step. All pointers are borrowed until the next raft_step. Process the fields
 * in the order of their numbers. Fields 1 and 2 require durable storage: report their completion
 * with RAFT_IN_STORED. If both are empty, this batch is stored as soon as the previous one is, and
 * needs no RAFT_IN_STORED. */
struct raft_out {
    /* Number of this batch: 1, 2, 3, … Reported back in RAFT_IN_STORED. A step without outputs
     * repeats the last number. */
    uint64_t seq;
    const struct raft_hard *hard; /* 1. NULL, or term and vote to store */
    /* 2. truncate the log from append.first on, then append these (§3.5). */
    struct raft_span append;
    /* Kind of all these entries, if they are new entries of the leader. If append_from_msg is set,
     * entry append.first is msg->entries[append.first - (msg->log_index + 1)] of the input: the
     * message may begin with entries that the log already has. */
    enum raft_entry_kind append_kind;
    bool append_from_msg;
    struct raft_msgs send_now; /* 3. may be sent before 1 and 2 are durable (§10.2.1) */
    /* 4. send only after `seq` is stored: votes, append replies (§3.8). */
    struct raft_msgs send_stored;
    /* 5. committed and durable on this node; each index once, ascending. */
    struct raft_span apply;
    struct raft_reads reads;                     /* 6. completed reads */
    const struct raft_snapshot_order *snapshots; /* 7. snapshots to send */
    uint32_t snapshot_count;
    /* 8. A leader offers a snapshot with entries that this node does not have: receive it (from,
     * index, term below). Repeated with each offer, also while a transfer is running. */
    bool install_wanted;
    raft_id install_from;
    uint64_t install_index, install_term;
    /* The leader has another entry than one that this node has committed: the cluster has lost an
     * acknowledged write. The message was ignored. */
    bool diverged;
    bool role_changed; /* 9. role, term or leader changed: see raft_view_get */
    bool conf_changed; /* the active configuration changed (appended, or truncated) */
    uint64_t wake_ms;  /* call raft_step with TICK at this time or earlier (absolute) */
};

/* ---- instance -------------------------------------------------------------------------------- */

struct raft_config {
    raft_id id;            /* not 0 */
    uint64_t seed;         /* for the random part of the election timeout */
    uint64_t heartbeat_ms; /* maximum interval of the leader's heartbeats; >= 1 */
    /* A follower waits [election_ms, 2 election_ms) for its leader; > heartbeat_ms. */
    uint64_t election_ms;
    /* A candidate waits [campaign_ms, 2 campaign_ms) for votes. It also limits a leadership
     * transfer. >= election_ms; 0: election_ms. */
    uint64_t campaign_ms;
    /* A leader without replies of a quorum for this long steps down (check-quorum). */
    uint64_t lease_ms;
    /* While commits follow each other within this time, the commit index is sent only with entries,
     * and peers that the quorum does not need get entries less often. When commits pause for this
     * time, or for a read of a follower, everything is sent
     * (internals/replication.md, "Combining work under steady writes"). 0: no message is delayed. */
    uint64_t commit_delay_ms;
    uint32_t append_count_max; /* entries per APPEND_REQ, 1..RAFT_ENTRIES_PER_STEP */
    uint32_t append_bytes_max; /* bytes per APPEND_REQ; one entry may be larger */
    uint32_t window_msgs;      /* unacknowledged APPEND_REQs per peer, >= 1 */
    uint32_t window_bytes;     /* unacknowledged bytes per peer; one message may be larger */
    /* Maximum number of runs of entries with equal terms, >= 8. At this number PROPOSE returns
     * ERR_FULL. */
    uint32_t term_runs_max;
};

/* A run of entries with the same term. */
struct raft_term_run {
    uint64_t first_index; /* the run ends before the first_index of the next one */
    uint64_t term;
};
struct raft_conf_at {
    uint64_t index;
    struct raft_conf conf;
};
struct raft_restore {
    struct raft_hard hard;
    uint64_t snapshot_index, snapshot_term; /* 0, 0: no snapshot */
    /* Configuration at snapshot_index; at bootstrap: at 0. */
    struct raft_conf snapshot_conf;
    uint64_t last_index; /* >= snapshot_index */
    /* borrowed; ascending; cover snapshot_index+1 .. last_index. */
    const struct raft_term_run *runs;
    uint32_t run_count;
    const struct raft_conf_at *confs; /* borrowed; ascending; configurations after snapshot_index */
    uint32_t conf_count;
    uint64_t applied_index; /* last entry that the database contains; >= snapshot_index */
};

struct raft;
/* Create an instance. It allocates all memory here.
 *   config   copied
 *   restore  state recovered from disk; borrowed; NULL: empty log. All of it counts as durable.
 *   returns  0           *out is returned to the caller, which frees it with raft_destroy
 *            ERR_NOMEM
 *            ERR_INVALID config or restore is inconsistent; why names the field */
int raft_create(const struct raft_config *config, const struct raft_restore *restore,
                uint64_t now_ms, struct raft **out, struct err_text *why) MUST_USE;
void raft_destroy(struct raft *r);

/* Process one input.
 *   returns 0               out contains the outputs
 *           ERR_NOT_LEADER  PROPOSE, CONF, READ, TRANSFER on a non-leader, PROPOSE during a
 *                           transfer
 *           ERR_FULL        PROPOSE, CONF: too many term runs (a snapshot removes them);
 *                           READ: RAFT_READS_MAX unconfirmed reads
 *           ERR_BUSY        CONF: a change is uncommitted, or no entry of this term is committed
 *                           yet (thesis erratum of 2015), or a transfer is running; TRANSFER: one
 *                           is running
 *           ERR_INVALID     CONF: a change of several members, or no voter would remain.
 *                           TRANSFER: not a voter, or this node.
 *                           RECOVER with conf: it has no voter, its index does not follow the log,
 *                           its term is not new, or there is no room for it
 *                           SNAPSHOT: beyond raft_out.apply so far, or inconsistent with the log
 * After an error the state is unchanged and out contains no outputs, only a valid wake_ms.
 * Invalid messages are ignored. They never fail an assertion. */
int raft_step(struct raft *r, const struct raft_in *in, struct raft_out *out) MUST_USE;

/* State of a peer, as seen by the leader. */
struct raft_peer_view {
    raft_id id;
    bool voter;
    uint64_t match, next;
    uint64_t acked;         /* highest match in this term; above match: the peer lost entries */
    uint64_t last_reply_ms; /* time of the last reply; 0: none */
    bool snapshotting;
};
struct raft_view {
    enum raft_role role;
    raft_id leader; /* 0: unknown */
    struct raft_hard hard;
    uint64_t snapshot_index, last_index, last_term;
    uint64_t commit_index;     /* as known on this node */
    uint64_t durable_index;    /* last entry that is durable on this node */
    uint64_t term_start_index; /* leader: index of its no-op; 0 otherwise */
    bool committed_in_term;    /* leader: an entry of this term is committed */
    bool transferring;
    bool defers; /* leader: new entries wait for the next ones, so their sync may wait too */
    bool am_voter, am_member;
    uint32_t term_run_count; /* at most term_runs_max; create a snapshot before it is reached */
    /* Index of the active configuration; after an install: of the snapshot. */
    uint64_t conf_index;
    bool conf_committed;
    /* Active configuration: the latest in the log, committed or not (§4.1). Borrowed until the next
     * raft_step. */
    const struct raft_conf *conf;
    uint64_t leader_contact_ms; /* follower: time of the last contact; 0: none */
    uint32_t peer_count;        /* leader only */
    struct raft_peer_view peers[RAFT_NODES_MAX];
};
void raft_view_get(const struct raft *r, struct raft_view *out);
/* Term of an index in [snapshot_index, last_index]; 0 if outside. */
uint64_t raft_term_at(const struct raft *r, uint64_t index);

/* Assert all invariants of the state. Tests and the simulator call it after each step. */
void raft_check(const struct raft *r);

/* Returns "Follower", "Candidate" (also for a pre-candidate) or "Leader". */
const char *raft_role_name(enum raft_role role);
const char *raft_msg_name(enum raft_msg_kind kind); /* "VOTE_REQ", …; for traces */

#endif
