/* raft_int.h — the complete state of the raft module, with the invariants of each field.
 *
 * A file calls only files on the same line or on lines below it:
 *   raft.c                       creation, dispatch of the inputs, end of a step
 *   raft_follower.c              appended entries, offered and installed snapshots, recovery
 *   raft_election.c              pre-vote, vote, return to follower
 *   raft_leader.c                proposals, progress of each peer, leadership transfer
 *   raft_commit.c  raft_read.c   quorums; read rounds
 *   raft_conf.c    raft_output.c membership table; outgoing messages, state of the disk writes
 *   raft_terms.c                 table from log index to term
 * raft_check.c reads all of the state. No file of the module calls it. */
#ifndef RQ_RAFT_INT_H
#define RQ_RAFT_INT_H

#include <rq/raft.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/prng.h>
#include <rq/util/probe.h>

enum {
    RAFT_TERMS_BYTES_RING =
        64 * 1024,            /* entries at the end of the log with a stored payload size */
    ENTRY_BYTES_GUESS = 1024, /* assumed size of older entries; used only for flow control */
    /* Unfinished log writes that are tracked separately; more are merged. */
    WRITES_MAX = 1024,
    /* Uncommitted configurations; more than a log can contain in practice. */
    CONFS_SPARE = 256,
    ROUNDS_OPEN_MAX = 4, /* unconfirmed read rounds; later reads share the next round */
    /* Part of RAFT_MSGS_MAX that is reserved for heartbeats and replies. */
    MSGS_SPARE = 64,
    SUSPECT_JITTER_MS = 50,
    SUSPECT_TRIES = 5,    /* pre-votes with the short delay after RAFT_IN_SUSPECT */
    RETRY_HEARTBEATS = 3, /* heartbeat intervals before a probe or a stalled window is retried */
    PATIENCE_TIMEOUTS_MAX = 10, /* limit of raft.patience_ms, in units of campaign_ms */
    WINDOW_MSGS_MAX = 4096,
};

/* Terms and indexes in messages above this value are invalid. Those of a correct node never reach
 * it. */
#define NUMBER_MAX (UINT64_MAX / 4)

/* ---- trail: the terms of the log entries ----------------------------------------------------- */

/*   base_index        runs[0]            runs[1]                 last_index
 *       |      base+1 … : term a    first_index … : term b           |
 * The terms increase strictly from run to run and are >= base_term. */
struct raft_terms {
    uint64_t base_index, base_term; /* position of the newest snapshot */
    uint64_t last_index;            /* == base_index: the log is empty */
    struct raft_term_run *runs;
    uint32_t run_count;
    uint32_t run_soft_max; /* new proposals are refused at this count … */
    uint32_t run_cap;      /* … so that the no-ops of later leaders still fit */
    uint32_t *bytes;       /* ring buffer by index: payload sizes of [bytes_from, last_index] */
    uint64_t bytes_from;
};

int raft_terms_init(struct raft_terms *t, uint32_t run_soft_max, uint32_t run_count);
void raft_terms_fini(struct raft_terms *t);
/* Remove all entries. The next entry has index + 1. */
void raft_terms_reset(struct raft_terms *t, uint64_t index, uint64_t term);
/* Returns 0 outside [base_index, last_index]. */
uint64_t raft_terms_term_at(const struct raft_terms *t, uint64_t index);
uint64_t raft_terms_last_term(const struct raft_terms *t);
/* true: one more entry of this term fits. */
bool raft_terms_has_room(const struct raft_terms *t, uint64_t term);
void raft_terms_push(struct raft_terms *t, uint64_t term, uint32_t bytes);
void raft_terms_truncate(struct raft_terms *t, uint64_t from); /* remove from … last_index */
/* Remove the entries up to upto, which becomes the base. */
void raft_terms_drop(struct raft_terms *t, uint64_t upto);
/* Returns the largest index <= index with a term <= term, at least base_index (end of §3.5). */
uint64_t raft_terms_below_term(const struct raft_terms *t, uint64_t index, uint64_t term);
uint32_t raft_terms_bytes_at(const struct raft_terms *t, uint64_t index);

/* ---- disk: which batches are durable --------------------------------------------------------- */

struct write {
    uint64_t seq;
    /* Entries up to here are durable when batch `seq` is. Truncating the log lowers it. */
    uint64_t last_index;
    uint64_t began_ms;
};
/* Durability of an entry is derived from the batch that wrote it, not from its index: an index can
 * be overwritten while its first write is unfinished, and the end of that write does not make the
 * second one durable. In the ring buffer, `seq` increases strictly and last_index never
 * decreases. */
struct disk {
    uint64_t seq;        /* last batch that was returned */
    uint64_t stored_seq; /* batches up to this one are durable */
    uint64_t hard_order; /* batch that contains the current term and vote */
    uint64_t
        hard_stored_seq; /* terms and votes up to this batch are durable, even if entries are not */
    uint64_t durable_index; /* current log entries up to here are durable */
    struct write *writes;   /* ring buffer of WRITES_MAX */
    uint32_t write_head, write_count;
};

/* ---- membership ------------------------------------------------------------------------------ */

/* base: the latest configuration that is known to be committed. pending: later ones in the log,
 * ascending. The last of them is active, committed or not (§4.1). Truncating the log removes it
 * again. */
struct confs {
    struct raft_conf_at base;
    struct raft_conf_at *pending;
    uint32_t pending_count, pending_cap;
};

/* ---- progress of a peer, as seen by the leader ----------------------------------------------- */

/*              accepted                    needed entries were compacted
 *     PROBE ───────────────► REPLICATE          ┌──────────────► SNAPSHOT
 *       ▲ ◄───────────────────── rejected,      │                   │ sent, failed,
 *       │                        or stalled     │ (from PROBE)      │ or match catches up
 *       └───────────────────────────────────────┴───────────────────┘ */
enum peer_state { PEER_PROBE, PEER_REPLICATE, PEER_SNAPSHOT };

struct flight {
    uint64_t sent_ms;
    uint64_t last_index; /* last entry of an unacknowledged APPEND_REQ */
    uint32_t bytes;
};

struct peer {
    raft_id id;
    bool voter;
    enum peer_state state;
    uint64_t match; /* last index that is durable on the peer */
    /* Highest match in this term, and the term of that entry. If match is lower, the peer lost
     * entries. */
    uint64_t acked_index, acked_term;
    uint64_t next;        /* > match; first entry of the next message */
    uint64_t received;    /* last index that the peer received, durable or not; >= match */
    uint64_t reply_ms;    /* last reply in this term; 0: none */
    uint64_t contact_ms;  /* the same for check-quorum; starts when the member becomes a peer */
    uint64_t acked_round; /* newest read round that the peer acknowledged */
    /* Replies with an older round are ignored: they precede the peer's last reset. */
    uint64_t min_round;
    uint64_t probe_round; /* rejections with an older round are ignored: they precede this probe */
    bool probe_sent;      /* PROBE: one message is unacknowledged */
    uint64_t probe_last;  /* PROBE: last entry of that message */
    uint32_t probe_bytes;
    uint64_t moved_ms;     /* when probe_sent was set, or the window last advanced */
    uint64_t entries_ms;   /* when entries were last sent */
    bool sent_all;         /* they ended with the last entry of the log */
    bool in_quorum;        /* its reply counted for the last commit or read round */
    uint64_t commit_sent;  /* newest commit index that was sent to the peer */
    uint64_t urgent_index; /* as raft.urgent_index, for this peer alone */
    uint64_t offered;      /* SNAPSHOT: index of the offered snapshot */
    struct flight *window; /* ring buffer of config.window_msgs, in raft.windows */
    uint32_t flight_head, flight_count;
    uint64_t flight_bytes;
    uint64_t
        window_bytes; /* limit of flight_bytes unless it is a voter; follows the speed of its link */
};

/* ---- reads ----------------------------------------------------------------------------------- */

struct read_waiting {
    uint64_t token;
    uint64_t index; /* read index; valid if round is not 0 */
    uint64_t round; /* replies to this or a later round confirm the read; 0: no round yet */
};
struct reads {
    /* RAFT_READS_MAX, oldest first. Rounds never decrease; reads with round 0 are at the end. */
    struct read_waiting *ring;
    uint32_t head, count, begun_count;
    uint64_t round;                 /* newest round number; part of each APPEND_REQ */
    uint64_t confirmed;             /* newest round that a quorum acknowledged */
    uint64_t open[ROUNDS_OPEN_MAX]; /* unconfirmed rounds that contain reads, ascending */
    uint32_t open_count;
};

/* ---- outputs of the current step ------------------------------------------------------------- */

struct output {
    struct raft_hard hard;
    bool hard_set;
    struct raft_span append;
    enum raft_entry_kind append_kind;
    bool append_from_msg;
    struct raft_msg *now, *stored; /* RAFT_MSGS_MAX each */
    uint32_t now_count, stored_count;
    struct raft_read *reads; /* RAFT_READS_MAX */
    uint32_t read_count;
    struct raft_snapshot_order snapshots[RAFT_NODES_MAX];
    uint32_t snapshot_count;
    bool install_wanted;
    raft_id install_from;
    uint64_t install_index, install_term;
    bool diverged, conf_changed, transfer_changed;
    bool more; /* some messages did not fit: the caller must step again immediately */
};

/* ---- the instance ---------------------------------------------------------------------------- */

struct raft {
    struct raft_config config;
    struct prng prng;
    uint64_t now_ms;

    struct raft_hard hard;
    enum raft_role role;
    raft_id leader;             /* 0: unknown. LEADER: this node */
    uint64_t leader_contact_ms; /* last message of any leader; 0: none yet */
    uint64_t deadline_ms;       /* not LEADER: time of the next campaign */
    uint32_t suspect_tries;     /* remaining pre-votes with the short delay (RAFT_IN_SUSPECT) */
    uint64_t match_index; /* FOLLOWER: the log matches that of this term's leader up to here */
    uint64_t round_seen;  /* FOLLOWER: newest read round of this term's leader */
    /* (pre-)candidate: members that granted the vote, without this node. */
    raft_id votes[RAFT_NODES_MAX];
    uint32_t vote_count;
    bool takes_over;      /* PRECANDIDATE: after RAFT_IN_TAKE_OVER */
    uint64_t voted_ms;    /* when this node last cast a vote, for itself or another */
    bool syncs_vote;      /* that vote is not durable yet */
    uint64_t patience_ms; /* how long votes have lately taken: it is added to their timeouts */

    struct raft_terms terms;
    struct disk disk;
    struct confs confs;
    uint64_t commit_index; /* <= last_index */
    /* Last entry that was output for applying; <= commit_index, <= durable_index. */
    uint64_t apply_index;

    /* LEADER only */
    struct peer peers[RAFT_NODES_MAX]; /* active configuration without this node, by id */
    uint32_t peer_count;
    struct flight *windows;    /* memory of peers[].window */
    uint64_t term_start_index; /* index of this leader's no-op */
    uint64_t beat_ms;          /* time of the next heartbeat */
    uint64_t commit_ms;        /* when commit_index last advanced */
    uint32_t commit_streak;    /* high while commits are frequent or large: see commit_work */
    uint64_t urgent_index;     /* up to here, entries and commit index are sent without a delay */
    uint64_t deferred_ms;      /* until then no entries are sent; 0: no delay */
    uint64_t quorum_until_ms;  /* until then read rounds go only to peers with in_quorum */
    bool round_is_partial;     /* an open round was sent like that */
    bool peer_reads;           /* a read for a follower waits for its round */
    raft_id transfer_to;       /* target of the leadership transfer; 0: none */
    uint64_t transfer_deadline_ms;
    bool transfer_any; /* no target was named: transfer_to may change until TIMEOUT_NOW is sent */
    bool timeout_now_sent; /* TIMEOUT_NOW was sent */
    struct reads reads;

    struct output output;
};

/* raft_output.c */
struct raft_msg msg_to(const struct raft *r, raft_id to, enum raft_msg_kind kind);
void output_reset(struct raft *r);
bool output_empty(const struct raft *r);
void output_send_now(struct raft *r, const struct raft_msg *m);
/* Replies that confirm a vote or entries. */
void output_send_stored(struct raft *r, const struct raft_msg *m);
/* Replies that confirm only the term. */
void output_send_answer(struct raft *r, const struct raft_msg *m);
/* true: bulk appends may be added. */
bool output_has_space(const struct raft *r);
void hard_set(struct raft *r, uint64_t term, raft_id vote);
bool hard_is_durable(const struct raft *r);
/* Record an acknowledged entry that is missing. */
void hard_miss(struct raft *r, uint64_t index, uint64_t term);
/* Clear the record if the entry is durable again. */
void hard_miss_check(struct raft *r);
/* This batch writes entries up to last_index. */
void disk_wrote(struct raft *r, uint64_t last_index);
void disk_log_truncated(struct raft *r, uint64_t from);
void disk_stored(struct raft *r, uint64_t seq);
bool disk_is_stalled(const struct raft *r);      /* an entry has waited for an election timeout */
void disk_reset(struct raft *r, uint64_t index); /* a durable snapshot replaced the log */
void log_append_own(struct raft *r, uint32_t count, enum raft_entry_kind kind,
                    const uint32_t *bytes);

/* raft_conf.c */
const struct raft_conf *conf_active(const struct raft *r);
uint64_t conf_active_index(const struct raft *r);
const struct raft_member *conf_find(const struct raft_conf *c, raft_id id);
bool conf_has_voter(const struct raft_conf *c, raft_id id);
uint32_t conf_voter_count(const struct raft_conf *c);
bool conf_is_sane(const struct raft_conf *c); /* ordered by id, unique, no id 0 */
/* At most one member differs. None does if only an address changes, which Raft does not know. */
bool conf_is_one_change(const struct raft_conf *from, const struct raft_conf *to);
void conf_push(struct raft *r, uint64_t index, const struct raft_conf *c);
void conf_truncate(struct raft *r, uint64_t from); /* remove configurations of truncated entries */
void conf_commit(struct raft *r);                  /* call after commit_index has increased */
void conf_reset(struct raft *r, uint64_t index, const struct raft_conf *c);

/* raft_commit.c */
bool commit_has_vote(const struct raft *r, raft_id id); /* a candidate has its own */
bool commit_quorum_of_votes(const struct raft *r);      /* votes[] and the vote of this node */
bool commit_advance(struct raft *r);                    /* LEADER; true: commit_index increased */
uint64_t commit_contact_ms(const struct raft *r); /* LEADER: since then a quorum has replied */
/* LEADER: newest round that a quorum acknowledged. */
uint64_t commit_round(const struct raft *r);
bool commit_in_term(const struct raft *r);

/* raft_read.c */
int read_add(struct raft *r, uint64_t token, raft_id reader);
bool read_begin(struct raft *r); /* true: a new round began; send it to the voters */
void read_confirm(struct raft *r);
void read_serve(struct raft *r);
void read_fail_all(struct raft *r);

/* raft_leader.c */
void leader_begin(struct raft *r);
void leader_end(struct raft *r);
int leader_propose(struct raft *r, uint32_t count, const uint32_t *bytes, bool more);
int leader_conf(struct raft *r, const struct raft_conf *conf);
int leader_transfer(struct raft *r, raft_id to);
void leader_answered(struct raft *r, const struct raft_msg *m);
void leader_snapshot_answered(struct raft *r, const struct raft_msg *m);
void leader_peer_receiving(struct raft *r, raft_id id);
void leader_connected(struct raft *r, raft_id id);
void leader_snapshot_sent(struct raft *r, raft_id to, bool ok);
void leader_tick(struct raft *r);
void leader_work(struct raft *r); /* end of a step: commit, confirm reads, send messages */
bool leader_must_step_down(const struct raft *r);
void leader_transfer_on_removal(struct raft *r); /* last messages of a leader that was removed */
uint64_t leader_wake_ms(const struct raft *r);

/* raft_election.c */
void election_rearm(struct raft *r);
void election_follow(struct raft *r, uint64_t term, raft_id leader);
bool election_has_leader_contact(const struct raft *r);
void election_prevote(struct raft *r, bool takes_over);
void election_tick(struct raft *r);
void election_stored(struct raft *r);
void election_suspect(struct raft *r, raft_id id);
void election_prevote_req(struct raft *r, const struct raft_msg *m);
void election_prevote_res(struct raft *r, const struct raft_msg *m);
void election_vote_req(struct raft *r, const struct raft_msg *m);
void election_vote_res(struct raft *r, const struct raft_msg *m);
void election_timeout_now(struct raft *r, const struct raft_msg *m);

/* raft_follower.c */
void follower_append(struct raft *r, const struct raft_msg *m);
void follower_receiving(struct raft *r, raft_id from);
void follower_snapshot_offered(struct raft *r, const struct raft_msg *m);
int follower_snapshot(struct raft *r, uint64_t index, uint64_t term, const struct raft_conf *conf,
                      bool installed);
int follower_recover(struct raft *r, uint64_t index, uint64_t term, const struct raft_conf *conf);

/* Compares log positions (§3.6.1): the later term is newer, then the longer log. */
static inline bool is_before(uint64_t index, uint64_t term, uint64_t other_index,
                             uint64_t other_term)
{
    return term != other_term ? term < other_term : index < other_index;
}

#endif
