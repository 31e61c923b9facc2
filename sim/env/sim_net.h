/* sim_net — byte streams between the hosts of a world, and their faults. Part of world.h.
 *
 *   write ─► pending ─► send buffer ─► segments on the wire ─► receive buffer ─► data()
 *            (lost by close)  (sent even after the process ended)  (waits for read_start)
 *
 * Within a connection the order is kept and no data is lost: a lost segment arrives later (after
 * 200 ms, doubling), and after retransmit_ns the connection is reset. There is no order between
 * connections. Addresses are "name:port" of hosts in the same world. */
#ifndef SIM_NET_H
#define SIM_NET_H

#include <stddef.h>
#include <stdint.h>

struct world;
struct host;

enum sim_net_latency {
    SIM_LATENCY_CONSTANT,
    SIM_LATENCY_UNIFORM,
    SIM_LATENCY_EXPONENTIAL,
    SIM_LATENCY_BIMODAL
};
/* Size of segments: random, as written, always one byte. */
enum sim_net_split { SIM_SPLIT_RANDOM, SIM_SPLIT_WHOLE, SIM_SPLIT_BYTE };

/* May be changed between events. The base latency of a pair is drawn at its first connection. */
struct sim_net_config {
    enum sim_net_latency latency;
    uint64_t latency_min_ns, latency_max_ns; /* range of the base latency of an ordered pair */
    uint64_t jitter_ns;                      /* mean additional latency per segment; distribution by
                                              * `latency` */
    uint64_t ns_per_kib;                     /* bandwidth of each ordered pair */
    enum sim_net_split cut;
    uint32_t send_buffer_bytes, receive_window_bytes, backlog;
    uint64_t retransmit_ns; /* a connection breaks after this time without progress */
    uint64_t connect_ns;    /* timeout for connecting */
    uint32_t loss_ppm;      /* per segment: it arrives late */
    uint32_t reset_ppm;     /* per segment: the connection breaks at a random byte */
    uint32_t half_open_ppm; /* of resets: only one side detects it at once, the other much later */
    /* Per connection: after some bytes all data is lost without an error. */
    uint32_t black_hole_ppm;
    uint32_t refuse_ppm, hang_ppm; /* per connect */
    uint32_t flip_ppm;             /* per segment: one bit changes */
};
void sim_net_config_default(struct sim_net_config *c);
struct sim_net_config *world_net(struct world *w);

uint16_t host_next_port(const struct host *h); /* the local port of its next connection */

/* For simulated clients, on an open stream. */
struct env_stream;
/* Sends FIN, but continues to receive. Nothing may be written afterwards. */
void sim_stream_shutdown(struct env_stream *s);
/* Sets the send buffers and receive windows of both ends, before the first byte. */
void sim_stream_buffers_set(struct env_stream *s, uint32_t bytes);

/* ---- links: a matrix of ordered pairs; changes apply to segments that arrive from now on ----- */

void world_link_set(struct world *w, struct host *from, struct host *to, bool allowed);
bool world_link_get(const struct world *w, const struct host *from, const struct host *to);
/* Base latency and bandwidth of one ordered pair. */
void world_link_tune(struct world *w, struct host *from, struct host *to, uint64_t latency_ns,
                     uint64_t ns_per_kib);
/* Added to those two; zeros: nothing. It may be changed between events, for later segments. */
struct link_slowness {
    uint64_t latency_ns, ns_per_kib;
};
struct link_slowness *world_link_slowness(struct world *w, struct host *from, struct host *to);
/* Returns when all links will have sent the segments that wait for their bandwidth now. */
uint64_t world_links_free_at_ns(const struct world *w);
/* `from` resolves the name of `to` to an address that no host has, until world_links_heal. Connections
 * that are open, that `to` opens, or whose address needs no lookup ("…@ip:port") still work. */
void world_name_stale(struct world *w, struct host *from, struct host *to);
void world_links_heal(struct world *w); /* allows all links */
/* Generators; each changes only pairs among the given hosts. */
void world_partition_isolate(struct world *w, struct host *const *hosts, size_t count,
                             size_t victim);
void world_partition_halves(struct world *w, struct host *const *hosts, size_t count,
                            uint64_t left_mask);
void world_partition_bridge(struct world *w, struct host *const *hosts, size_t count,
                            size_t bridge); /* the lower and the upper half are connected only
                                             * through it */
/* Each host reaches a majority, and all majorities differ. */
void world_partition_ring(struct world *w, struct host *const *hosts, size_t count);
/* `to` receives nothing from `from` any more. */
void world_partition_one_way(struct world *w, struct host *from, struct host *to);

/* ---- single faults --------------------------------------------------------------------------- */

/* The other side detects it when it sends the next time, or never. */
enum sim_net_learn { SIM_LEARN_BOTH, SIM_LEARN_SENDER, SIM_LEARN_RECEIVER };
/* After `bytes` more bytes from `from` to `to`, on any connection, that connection breaks. */
void world_reset_after(struct world *w, struct host *from, struct host *to, uint64_t bytes,
                       enum sim_net_learn learn);
/* Breaks every connection between the two now. */
void world_reset_all(struct world *w, struct host *a, struct host *b);
/* Only existing connections; without an error. */
void world_black_hole(struct world *w, struct host *a, struct host *b);
/* Tests that the trace hash depends on content: swaps the halves of the n-th segment to arrive (1:
 * the next) with at least 2 bytes. */
void world_swap_segment(struct world *w, uint64_t nth);
/* The newest connection between the two that is open on both sides; 0: none. */
uint64_t world_connection_between(const struct world *w, const struct host *a,
                                  const struct host *b);
/* Open streams of the host. */
size_t world_connection_count(const struct world *w, const struct host *h);

/* ---- observing the bytes --------------------------------------------------------------------- */

struct world_bytes {
    struct host *host; /* the sender */
    uint64_t incarnation;
    uint64_t connection;        /* unique in the world */
    uint64_t offset;            /* of the first byte in this direction of the connection */
    bool dialed;                /* the host opened the connection */
    const char *local, *remote; /* "n1:4001"; the end that dialed has an ephemeral port */
    const uint8_t *data;        /* borrowed */
    size_t len;
};
/* Runs within env_stream_write, before any byte can be delivered. The durability oracles use it.
 * The callback may read any state and call host_crash (takes effect when it returns). It must not
 * run other hosts. */
void world_on_stream_bytes(struct world *w, void (*fn)(void *ctx, const struct world_bytes *b),
                           void *ctx);
/* A connection of `host` was closed or its process ended: decoders can free their state. */
void world_on_stream_end(struct world *w,
                         void (*fn)(void *ctx, struct host *host, uint64_t connection), void *ctx);

#endif
