/* peer_int.h — private state and functions of the peer module. Each file calls those below it:
 *
 *   peer.c                            public functions
 *   peer_dial.c, peer_accept.c        dialled and accepted connections
 *   peer_conn.c                       one connection
 *   peer_handshake.c                  HELLO
 *   peer_secret.c                     proofs of the shared secret
 *   peer_output.c                     output
 *   peer_conn_table.c                 all connections of a set
 *
 * A *target* is a member to which this node keeps a connection. The connections of a set are in one
 * array, ordered by their numbers, which are never reused. No result depends on memory
 * addresses. */
#ifndef RQ_PEER_INT_H
#define RQ_PEER_INT_H

#include <rq/peer.h>
#include <rq/util/buf.h>

enum {
    PEER_HELLO_BYTES_MAX = 4096, /* limit for received data before the handshake */
    PEER_CHALLENGE_BYTES = 16,
    PEER_BUF_KEEP_BYTES = 64 * 1024,
    /* Larger buffers are kept up to this size, for so long after they were needed. */
    PEER_BULK_KEEP_BYTES = 2 * 1024 * 1024,
    PEER_BULK_MS = 200,
    PEER_LEAVING_MS = 1000, /* maximum duration of sending a BYE */
    PEER_NO_REPLY_MAX = 5,
    PEER_NO_REPLY_MS = 10,
    PEER_FOREIGN_MS = 10 * 1000,
};

/*   CONNECTING ─opened(0)─► HANDSHAKE ─hello is accepted─► OPEN ─own BYE─► LEAVING
 *        └────────────────────────┴──── any failure ──────────┴───────────────┴──► CLOSING
 *   CLOSING ─closed─► freed
 *
 * LEAVING reads until the other end has closed after the BYE. Closing with unread input would
 * reset the connection, and the reset could destroy the BYE. */
enum peer_state { PEER_CONNECTING, PEER_HANDSHAKE, PEER_OPEN, PEER_LEAVING, PEER_CLOSING };

struct peer_conn_state {
    struct peer_set *set;
    peer_conn number;
    enum peer_state state;
    bool dialled;
    bool is_anonymous;  /* see peer_dial_anonymously */
    bool data_received; /* data was received */
    bool reported;      /* the owner knows the connection: report lost() */
    bool was_open;      /* handshake_done() accepted it */
    bool bye_received;
    bool want_drained;       /* the owner waits for drained() */
    bool rejection_reported; /* dialled: rejected() was called */
    bool replies_to_rqlite;  /* accepted: a reply to a node of rqlite is being sent */
    int end_rc;              /* reason of the end; 0: closed by this node */
    raft_id id;              /* the other end; 0 before the handshake */
    uint16_t protocol;       /* negotiated version; 0 before the handshake */
    bool challenged;         /* the other end's WIRE_CHALLENGE has arrived */
    bool is_declined;        /* the accepting end has no secret, and has declined the challenge */
    uint8_t challenges[2][PEER_CHALLENGE_BYTES]; /* of the accepting end, of the dialling end */
    raft_id expect_id;
    uint64_t expect_store_id;
    uint64_t opened_ns;       /* time of the transition to OPEN */
    uint64_t last_contact_ns; /* when data was last received, or output last made progress */
    uint64_t receiving_ns;    /* start of the frame in `in`, or the last receiving() for it */
    struct peer_traffic traffic;
    struct peer_slow_frames
        frequent_slow;       /* less slow than traffic.slow, but in close succession */
    uint64_t frame_began_ns; /* when the first bytes of the frame in `in` arrived */
    uint64_t ping_ns;        /* time of the last WIRE_PING; 0: none */
    size_t pending_seen;     /* unsent bytes at the last check for idleness */
    uint64_t sent_seen;      /* traffic.sent_bytes at that check */
    /* The member for which it was dialled; NULL: accepted, or peer_dial. */
    struct peer_target *target;
    /* Called after the connection is closed, before lost(). It updates the creator's state. */
    void (*on_closed)(struct peer_conn_state *conn);
    struct env_stream *stream;
    struct env_timer timer; /* limits the duration of the current state */
    struct buf in;          /* an incomplete frame */
    size_t in_need;         /* size of that frame, as far as known */
    uint64_t bulk_ns;       /* when a large buffer was last needed; 0: none is kept */
    struct buf out;         /* frames of this turn */
    size_t out_ready;       /* bytes of complete frames; the rest is under construction */
};

/* A member to which this node keeps a connection. */
struct peer_target {
    struct peer_set *set;
    raft_id id; /* 0: the element is unused */
    uint64_t store_id;
    char addr[WIRE_ADDR_MAX + 1];
    char advertised[WIRE_ADDR_MAX + 1]; /* in its last handshake; at first equal to addr */
    char seen_at[WIRE_ADDR_MAX + 1];    /* where another member has seen it since then; or empty */
    bool dials_advertised;              /* the present or next dial is to that address */
    uint32_t failures;                  /* consecutive failures */
    /* An open connection was lost without BYE; the next dial shows if the process runs. */
    bool fresh_loss;
    bool unreachable;             /* the last dial did not lead to an open connection */
    uint32_t no_reply_count;      /* consecutive dials that were accepted and closed without data */
    bool identity_error_logged;   /* an identity error was logged since the last open connection */
    struct peer_conn_state *conn; /* NULL: the timer starts the next dial */
    struct env_timer timer;       /* next dial */
};

struct peer_set {
    struct env *env;
    struct peer_config config;
    struct peer_self self; /* strings are owned */
    const struct peer_events *events;
    void *ctx;
    struct env_listener *listener;
    struct env_turn turn;           /* writes the output of all connections */
    struct peer_conn_state **conns; /* ascending by number */
    size_t conn_count, conn_cap;
    uint32_t accepted_count;
    uint32_t turned_away; /* closing streams that exceeded the limit */
    peer_conn last_number;
    uint32_t last_stream;
    uint64_t foreign_ns; /* last log line about an unsupported protocol; 0: none */
    struct env_log_limit denied_limit;
    struct peer_target targets[RAFT_NODES_MAX];
    size_t largest_frame; /* bytes, of those that were sent */
    bool stopping;
    void (*stopped)(void *ctx);
    void *stopped_ctx;
    struct env_timer stop_timer;
    struct peer_counters counters;
};

/* ---- peer_conn_table.c: connections by number ------------------------------------------------ */

/* Add a zeroed connection with a new number. NULL: out of memory. */
struct peer_conn_state *peer_conn_table_add(struct peer_set *s);
/* NULL: closed. */
struct peer_conn_state *peer_conn_table_find(const struct peer_set *s, peer_conn number);
void peer_conn_table_remove(struct peer_conn_state *conn); /* also frees it */
/* Call stopped() if the set is stopping and all connections are closed. The set may be freed
 * afterwards. */
void peer_conn_table_finish(struct peer_set *s);

/* ---- peer_output.c: output ------------------------------------------------------------------- */

size_t peer_output_pending(const struct peer_conn_state *conn);
/* Returns the buffer. Unfinished frames are removed from it. */
struct buf *peer_output_begin(struct peer_conn_state *conn, enum wire_kind kind, uint32_t stream);
/* Frames that were added since peer_output_begin are complete. They are sent at the end of the
 * turn. */
int peer_output_commit(struct peer_conn_state *conn);
int peer_output_frame(struct peer_conn_state *conn, enum wire_kind kind, uint32_t stream,
                      struct slice body);
int peer_output_flush(struct peer_conn_state *conn); /* 0, or the error of the stream */
/* Call drained() if it is due. */
void peer_output_report_drained(struct peer_conn_state *conn);

/* ---- peer_secret.c: the shared secret -------------------------------------------------------- */

int peer_secret_challenge(struct peer_conn_state *conn); /* sends it */
int peer_secret_challenge_take(struct peer_conn_state *conn,
                               struct slice body); /* 0, ERR_PROTOCOL */
/* peer_output_commit for a frame of the handshake. After the challenges it appends the proof. */
int peer_secret_commit(struct peer_conn_state *conn);
/* Returns true if this node requires no proof, or if the body ends with a valid one, which it removes. */
bool peer_secret_verify(const struct peer_conn_state *conn, struct slice *body);

/* ---- peer_handshake.c: WIRE_HELLO ------------------------------------------------------------ */

int peer_handshake_put(struct peer_conn_state *conn);
/* bytes: the start of an accepted connection. Returns 0: the sender is not rqlite; ERR_EOF: more
 * bytes are necessary; ERR_VERSION: it is rqlite. Then the cause is logged, and sent if possible.
 */
int peer_handshake_detect_rqlite(struct peer_conn_state *conn, struct slice bytes);
/* Returns 0 and the protocol version; ERR_IDENTITY; ERR_VERSION, which is logged. */
int peer_handshake_check(const struct peer_conn_state *conn, const struct wire_hello *h,
                         uint16_t *protocol);
/* Send the reason why the other end's WIRE_HELLO is refused. Returns 0, or an error if that is not
 * possible. */
int peer_handshake_refuse(struct peer_conn_state *conn, int rc, const struct wire_hello *h);
/* The same for an accepted connection whose other end has not proven the same secret. */
int peer_handshake_deny(struct peer_conn_state *conn);
/* Replies to a challenge that this node has no secret. The handshake continues. Returns 0 or an error. */
int peer_handshake_decline(struct peer_conn_state *conn);
void peer_self_copy(struct peer_self *dst, const struct peer_self *src);
void peer_self_free(struct peer_self *self);

/* ---- peer_conn.c: one connection ------------------------------------------------------------- */

/* Create a connection: connect to addr, or use an accepted stream. Returns 0 and *out; ERR_NOMEM,
 * ERR_INVALID. */
int peer_conn_dial(struct peer_set *s, const char *addr, uint64_t timeout_ms,
                   void (*on_closed)(struct peer_conn_state *), struct peer_conn_state **out);
int peer_conn_accept(struct peer_set *s, struct env_stream *stream,
                     void (*on_closed)(struct peer_conn_state *));
/* Close immediately; no effect if already closing. */
void peer_conn_end(struct peer_conn_state *conn, int rc);
void peer_conn_send_bye(struct peer_conn_state *conn); /* send BYE, then close */

/* ---- peer_dial.c, peer_accept.c -------------------------------------------------------------- */

void peer_dial_stop(struct peer_set *s); /* removes all targets; their connections send BYE */
void peer_accept_stop(struct peer_set *s);

/* Empties conn->in or conn->out after its use. */
void peer_buffer_reset(struct peer_conn_state *conn, struct buf *b);

#endif
