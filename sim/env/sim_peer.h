/* sim_peer — services outside of the cluster that hosts call with env_fetch and env_resolve. This
 * is the way to them and back: delays, refused connections, lost requests and lost replies. What a
 * service answers is in sim/peer/.
 *
 * A request that was sent arrives even if its sender has given up, is paused, or has crashed. */
#ifndef SIM_PEER_H
#define SIM_PEER_H

#include <rq/env_fetch.h>

struct host;
struct world;

enum { SIM_PEER_HEADERS_MAX = 16 };

struct sim_peer_request { /* borrowed for the call */
    struct host *from;
    uint64_t sent_ns;
    const char *method; /* for env_resolve: "A" or "SRV" */
    const char *path,
        *query;       /* percent-encoded; query: "" if none. For env_resolve path is the name */
    const char *user; /* "": none */
    struct env_fetch_header headers[SIM_PEER_HEADERS_MAX];
    size_t header_count;
    struct slice body;
};
/* name: in any case. Returns "" if there is none. */
const char *sim_peer_header(const struct sim_peer_request *r, const char *name);

struct sim_peer_response { /* initialised and empty */
    int status;            /* for env_resolve: 200 or 404 */
    struct buf headers;    /* lines "name: value\n", names in lower case */
    /* For env_resolve: lines "host\n"; for SRV "host:port\n", or "\n" if a target has no address. */
    struct buf body;
};

/* Each request meets at most one of the faults, with these chances in parts per million. */
struct sim_peer_faults {
    uint32_t refused_ppm; /* no connection */
    uint32_t
        request_lost_ppm;    /* the connection breaks or hangs before the service has the request */
    uint32_t reply_lost_ppm; /* … or after that; a part of the reply may arrive */
    uint32_t busy_ppm;       /* status 503, without effect */
    uint32_t slow_ppm;       /* the request or the reply takes up to slow_ns more */
    uint64_t slow_ns;
};

struct sim_peer_config {
    const char *authority; /* as in URLs, "s3:9000"; "dns" answers env_resolve. Borrowed */
    /* Runs as an event of the world when a request has arrived. */
    void (*serve)(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out);
    /* Called when a request is sent, on the stack of the sender; returns a delay for it. May be
     * NULL. */
    uint64_t (*delay_ns)(void *ctx, const struct sim_peer_request *r);
    void *ctx;
    uint64_t latency_max_ns; /* in each direction */
    struct sim_peer_faults faults;
};
/* Returns the peer's own copy of c, which may be changed between events. */
struct sim_peer_config *world_peer_add(struct world *w, const struct sim_peer_config *c);

#endif
