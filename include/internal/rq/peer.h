/* peer.h — connections between nodes: dialling with back-off, accepting, handshake, frames, limited
 * output.
 *
 * Each node dials every member that it sends requests to. A connection carries frames in both
 * directions. A reply is sent on the connection of its request, and is lost if that one closes. I/O
 * module: uses env, wire, util. LOOP only.
 *
 * The owner is the node (node_peer_frames.c). It gets no frame before the handshake has checked
 * the identity of the other end, and after that only complete frames with a valid checksum, in
 * order. Nothing is sent again after a connection is lost, and a frame is refused while too much
 * output is pending, so the sender must repeat what matters. The number of a connection is never
 * reused. peer_int.h has the states of a connection. */
#ifndef RQ_PEER_H
#define RQ_PEER_H

#include <rq/env.h>
#include <rq/limits.h>
#include <rq/wire.h>

struct peer_set;

/* Content of this node's WIRE_HELLO; strings are copied. */
struct peer_self {
    uint64_t cluster_id, store_id, start_id;
    raft_id id;
    const char *name, *raft_addr, *api_url, *version, *sqlite;
};

/* Number of a connection; never reused. 0: none. Sending to a closed one has no effect. */
typedef uint64_t peer_conn;

struct peer_events {
    /* The other end sent a valid WIRE_HELLO: there is a common protocol version, the cluster ids
     * are equal (or one node has none yet), and both nodes have the expected ids. Return 0 to keep
     * the connection, or an ERR_* to refuse it; then it is closed, and refusing() provides the
     * reason for the other end. The accepting node decides first and sends its WIRE_HELLO only if
     * it keeps the connection. So on a dialled connection this event means that the other end keeps
     * it too. dialled: this node dialled. hello: borrowed. The callback may already send frames. */
    int (*handshake_done)(void *ctx, peer_conn c, bool dialled, const struct wire_hello *hello);
    /* A complete, valid frame after the handshake; body borrowed. */
    void (*frame)(void *ctx, peer_conn c, const struct wire_frame *frame);
    /* More bytes of a WIRE_RAFT frame have arrived, and it is still incomplete. See
     * peer_config.receiving_ms. */
    void (*receiving)(void *ctx, peer_conn c);
    /* The connection is closed: its requests will have no replies. Called exactly once, in a later
     * turn, for each connection that handshake_done() kept and for each peer_dial, also if this
     * node closed it. bye_received: the other end closed it intentionally (it sent WIRE_BYE). */
    void (*lost)(void *ctx, peer_conn c, bool bye_received);
    /* An open connection that this node had dialled was lost without BYE, and the next dial was
     * refused or reset: the member's process has probably crashed. */
    void (*refused)(void *ctx, raft_id member);
    /* The other end has no protocol version in common with this node, and the connection is about to close.
     * May be NULL. hello: borrowed. */
    void (*incompatible)(void *ctx, peer_conn c, const struct wire_hello *hello);
    /* The handshake of an accepted connection is refused, by this module or by handshake_done(),
     * with reason rc. Returns the code that is sent to the other end, and fills the text. hello:
     * borrowed. */
    int (*refusing)(void *ctx, int rc, const struct wire_hello *hello, struct err_text *why);
    /* The other end refused the handshake of a dialled connection. member: the expected one; 0: the
     * connection is from peer_dial, and lost() follows. For such a connection, it also reports with
     * ERR_RESET that this node has refused the other end's certificate. answer: borrowed. */
    void (*rejected)(void *ctx, raft_id member, peer_conn c, const struct wire_answer *answer);
    /* Once after peer_drained_want, in a later turn: all output of the connection was sent. */
    void (*drained)(void *ctx, peer_conn c);
};

/* The content of -node-secret-file. A node proves that it knows the first secret, and accepts a
 * proof of any. */
enum { PEER_SECRETS_MAX = 4, PEER_SECRET_MIN = 16, PEER_SECRET_MAX = 256 };
struct peer_secrets {
    uint32_t count;
    struct peer_secret {
        uint8_t bytes[PEER_SECRET_MAX + 3];
        size_t len;
    } at[2 * PEER_SECRETS_MAX]; /* each with and without a byte order mark */
};
/* text: one secret on each line; borrowed. White space around a secret and empty lines are ignored.
 * Returns 0 with count >= 1, or ERR_INVALID with `why`. Pure. */
int peer_secrets_parse(struct slice text, struct peer_secrets *out, struct err_text *why) MUST_USE;

/* Returns 64 bits of the HMAC-SHA256 of a printable text; 0 if memory is short. Pure. */
uint64_t peer_secret_tag(const struct peer_secret *secret, struct slice text);

struct peer_config {
    /* Borrowed until peer_set_destroy; the owner may replace the content. NULL: no secret. */
    const struct peer_secrets *secrets;
    bool secret_is_optional; /* connections with nodes that have none are accepted too */
    uint16_t protocol_min, protocol_max; /* supported protocol versions; 0: all that wire.h lists */
    /* Environment for streams and listeners (tls_net); NULL: the environment of the set. Borrowed
     * until peer_set_destroy. */
    struct env *net;
    uint64_t dial_timeout_ms;                /* limit for one connection attempt to a member */
    uint64_t backoff_min_ms, backoff_max_ms; /* doubled after each failure, with a random part */
    uint64_t hello_timeout_ms;               /* limit for the handshake */
    /* A connection without input for this long is closed. The dialling end sends WIRE_PING before.
     * The accepting end waits twice as long. Progress of the output counts as input. 0: never. */
    uint64_t idle_timeout_ms;
    /* Minimum time from the first bytes of a frame to receiving(), and between calls. 0: never. */
    uint64_t receiving_ms;
    /* LIMIT_PEER_OUTPUT_BYTES; a single frame may exceed it if the queue is empty. */
    size_t output_bytes_max;
    uint32_t accepted_max; /* LIMIT_PEER_CONNECTIONS */
};

int peer_set_create(struct env *e, const struct peer_config *config, const struct peer_self *self,
                    const struct peer_events *events, void *ctx, struct peer_set **out) MUST_USE;
/* Listen on bind_addr. Returns 0 or ERR_ADDRESS. */
int peer_set_listen(struct peer_set *s, const char *bind_addr, struct err_text *why) MUST_USE;
const char *peer_set_bound_addr(const struct peer_set *s); /* numeric; "" if not listening */
/* For later handshakes; copied. */
void peer_self_set(struct peer_set *s, const struct peer_self *self);
/* Send BYE on all connections and close them. Only stopped() is called from now on, in a later
 * turn, after at most about a second. Then call peer_set_destroy. */
void peer_set_stop(struct peer_set *s, void (*stopped)(void *ctx), void *ctx);
/* Call it after stopped(), or if the set never listened or dialled. s may be NULL. */
void peer_set_destroy(struct peer_set *s);

/* Set the members to which this node keeps connections. Replaces the previous list; this node is
 * ignored. Dials immediately, then repeatedly with back-off. A changed address or store id leads to
 * a new connection. While a member does not answer at its address, it is also dialled at the one that
 * it has advertised in any handshake. At most RAFT_NODES_MAX. Strings are copied. It allocates no
 * memory, so it cannot fail. */
struct peer_member {
    raft_id id;
    uint64_t store_id; /* expected; 0: any */
    const char *addr;
};
void peer_members_set(struct peer_set *s, const struct peer_member *members, uint32_t count);
/* Another node has a connection with this member (not 0), which it expects at the numeric address addr
 * (copied). From now on, the dials to the advertised address go there without a lookup, until the member
 * advertises an address again. No effect for an unknown member. */
void peer_member_seen_at(struct peer_set *s, raft_id member, struct slice addr);
/* Returns the other end of a connection, "ip:port", borrowed for this turn; NULL: it is not open, or that
 * is unknown. */
const char *peer_remote_addr(const struct peer_set *s, peer_conn c);

/* Adds the bytes of a connection since its start to *sum; nothing if it is not open. Sent bytes
 * include those that still wait, and received bytes those of an incomplete frame. */
struct peer_traffic {
    uint64_t sent_bytes, received_bytes;
    /* Large frames in a row that have lately needed long to arrive, at less than 1 MB/s. They show a
     * narrow link even if it is mostly idle. A sum has the longest series. */
    struct peer_slow_frames {
        uint32_t count;
        uint64_t shortest_ns, largest_bytes;
        uint64_t valid_until_ns;
    } slow;
};
void peer_traffic_add(const struct peer_set *s, peer_conn c, struct peer_traffic *sum);

/* Returns the open connection that this node dialled to a member; 0: none. */
peer_conn peer_conn_of(const struct peer_set *s, raft_id member);
/* Returns true if the last attempt to open that connection has failed. */
bool peer_dial_has_failed(const struct peer_set *s, raft_id member);
/* Returns the negotiated protocol version; 0: no such connection, or the handshake is
 * incomplete. */
uint16_t peer_protocol_of(const struct peer_set *s, peer_conn c);
/* Returns true if the connection is open, and the other end has proven that it knows a secret. */
bool peer_has_proven_secret(const struct peer_set *s, peer_conn c);
/* Returns true if the connection is established, but its handshake is incomplete. */
bool peer_awaits_handshake(const struct peer_set *s, peer_conn c);
/* Dial any address once, for at most timeout_ms (join, state of a node outside of the cluster).
 * Returns 0 and the connection: handshake_done() and later lost() follow, or only lost().
 * ERR_INVALID, ERR_NOMEM: no event follows. */
int peer_dial(struct peer_set *s, const char *addr, uint64_t timeout_ms, peer_conn *out) MUST_USE;
/* The same, but this node neither names itself nor its cluster, and accepts a node of any cluster. */
int peer_dial_anonymously(struct peer_set *s, const char *addr, uint64_t timeout_ms,
                          peer_conn *out) MUST_USE;
/* Send BYE and close. A connection to a member is dialled again. */
void peer_conn_close(struct peer_set *s, peer_conn c);

/* Queue one frame; body is copied. The frames of one turn are sent with one write at its end.
 * Returns 0; ERR_NOT_FOUND: no such connection, or the handshake is incomplete; ERR_FULL: over
 * output_bytes_max; ERR_TOO_BIG, ERR_NOMEM. After an error nothing was queued.
 * A queued frame is lost too if the connection ends. A sender may therefore ignore the result if the frame
 * is repeated, or if the node that waits for it has a timeout. */
int peer_send(struct peer_set *s, peer_conn c, enum wire_kind kind, uint32_t stream,
              struct slice body) MUST_USE;
/* Like peer_send, without a copy: starts a frame in the output of the connection. The caller
 * appends the body to the returned buffer, which is borrowed until peer_frame_send. NULL: no such
 * connection (also for c 0), or its output is full. A frame without peer_frame_send is discarded.
 */
struct buf *peer_frame_begin(struct peer_set *s, peer_conn c, enum wire_kind kind, uint32_t stream);
/* Queue the frame that peer_frame_begin has started. Returns 0; ERR_NOT_FOUND; ERR_TOO_BIG or
 * ERR_NOMEM, also if appending the body failed. After an error nothing was queued. */
int peer_frame_send(struct peer_set *s, peer_conn c);
/* Returns a new number for `stream` of a frame; never 0; unique in this set. */
uint32_t peer_next_stream(struct peer_set *s);
/* Request drained(). A sender of much data sends it in chunks, so that other frames do not wait for
 * all of it. No effect if the connection is closed (drained() is not called then) or if it was
 * requested before. */
void peer_drained_want(struct peer_set *s, peer_conn c);
/* Returns the number of queued bytes that were not sent yet. */
size_t peer_pending(const struct peer_set *s, peer_conn c);

/* Totals since the set was created. */
struct peer_counters {
    uint64_t accepted, turned_away; /* connections from other nodes; closed because of the limit */
    uint64_t unidentified;          /* accepted connections without a valid WIRE_HELLO */
    uint64_t dialled, lost;         /* started dials; open connections that were closed */
    uint64_t frames_in, frames_out, bytes_in, bytes_out;
};
void peer_counters_get(const struct peer_set *s, struct peer_counters *out);
/* As node_usage, for the connections and their output. */
void peer_set_usage(const struct peer_set *s, limit_usage_fn *visit, void *ctx);

#endif
