/* net_int — connections in the simulated network.
 *
 * A connection has two ends and two directions; dir[i] carries bytes from end[i] to end[1 - i]:
 *
 *   ring of bytes:   delivered ≤ arrived ≤ sent ≤ written
 *                     └ in the receive buffer ┘ └ on the wire ┘ └ in the send buffer ┘
 *
 * Each direction has one event for its first segment. Later segments wait for it, which keeps
 * the order. Connections exist until the world is destroyed; only their bytes are freed earlier. */
#ifndef NET_INT_H
#define NET_INT_H

#include "env/world_int.h"

enum end_state {
    ES_CONNECTING, /* dialed without a response yet, or not passed to accepted() yet */
    ES_OPEN,
    ES_FINISHING, /* after env_stream_finish; closed() follows when everything is sent */
    ES_CLOSED,    /* closed() is planned or done: the owner must not use the stream */
};

struct conn;

struct end {
    struct env_stream base; /* first */
    struct conn *conn;
    unsigned side;
    struct host *host;
    uint64_t incarnation;
    enum end_state state;
    bool close_called;
    bool requires_finish;
    bool kernel_closed; /* the kernel has no such connection: it replies to segments with a reset */
    bool app_closed;    /* the owner reads no more data */
    bool reading, deliver_posted, opened_posted, closed_posted, linger_posted, ended_reported;
    int broken; /* ERR_*: ended() is planned or done */
    char addr[80];
};

struct segment {
    struct segment *next;
    uint64_t at_ns, len;
    bool fin;
};

struct dir {
    uint8_t *data; /* bytes delivered .. written, from data[start] */
    size_t start, cap;
    uint64_t delivered, arrived, sent, written;
    struct segment *first, *last;
    bool wire_posted, dead, fin_wanted, fin_sent, fin_arrived, drain_owed;
    uint64_t last_at_ns, stalled_since_ns, rto_ns, ack_lost_since_ns;
};

struct conn {
    struct conn *next; /* all of the world */
    uint64_t id;
    struct world *world;
    struct end end[2]; /* end[0] dialed */
    struct dir dir[2];
    uint16_t port;         /* of the listener */
    uint32_t buffer_bytes; /* sim_stream_buffers_set; 0: those of the configuration */
    bool established, hung, black_hole;
    uint64_t black_hole_after; /* number of bytes after which the black hole starts; 0: none
                                * planned */
    uint64_t syn_wait_ns;
};

struct sim_listener {
    struct env_listener base; /* first */
    struct list in_host;
    struct host *host;
    uint16_t port;
    uint32_t waiting; /* established, not accepted */
    void (*accepted)(void *, struct env_stream *);
    void *ctx;
    char addr[80];
};

struct link {
    bool blocked, drawn;
    bool has_stale_name; /* see world_name_stale */
    uint64_t blocked_since_ns;
    uint64_t latency_ns, ns_per_kib, free_at_ns;
    struct link_slowness slowness;
    uint64_t reset_after; /* remaining bytes before the reset */
    bool reset_armed;
    enum sim_net_learn learn;
};

struct net {
    struct link links[WORLD_HOST_MAX][WORLD_HOST_MAX]; /* [from][to] */
    struct conn *conns;
    uint64_t conn_next;
    void (*on_bytes)(void *, const struct world_bytes *);
    void *on_bytes_ctx;
    void (*on_end)(void *, struct host *, uint64_t);
    void *on_end_ctx;
};

/* net_link.c */
struct link *link_of(struct world *w, const struct host *from, const struct host *to);
/* Base latency and random jitter. */
uint64_t link_delay_ns(struct world *w, const struct host *from, const struct host *to);
uint64_t link_send_ns(struct world *w, const struct host *from, const struct host *to,
                      uint64_t len); /* also bandwidth and loss */
bool link_blocked(struct world *w, const struct host *from, const struct host *to);

/* net_conn.c */
static inline struct end *end_of(struct env_stream *s)
{
    return (struct end *)(void *)s;
}
static inline struct end *end_peer(struct end *en)
{
    return &en->conn->end[1 - en->side];
}
bool end_alive(const struct end *en); /* its process is running and still owns the stream */
struct conn *conn_new(struct world *w, struct host *dialer);
void conn_syn(struct conn *c, uint64_t after_ns);
void conn_pump(struct conn *c, unsigned side); /* sends as much as the window allows */
void conn_break(struct conn *c, unsigned from, enum sim_net_learn learn);
void end_broken(struct end *en, int rc); /* the kernel gives up the connection: notifies the
                                          * owner */
void end_deliver_later(struct end *en);
void end_release(struct end *en); /* the owner closed it: sends FIN or a reset to the peer, like a
                                   * kernel */
void end_reset_peer(struct end *en);
size_t end_pending(const struct end *en);
void dir_drop(struct dir *d);
void end_post_closed(struct end *en);
void end_finish_progress(struct end *en);

#endif
