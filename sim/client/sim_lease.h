/* sim_lease — applications that must run once only, in seeds with services.leases. The instances of each
 * compete for its lease with the logic of rq/client_lease.h (sim_lease_client.c). Writers use their
 * tokens, also outdated ones (sim_lease_writer.c, sim_page_client.c, sim_mount.c). */
#ifndef SIM_LEASE_H
#define SIM_LEASE_H

#include "sim_actor.h"
#include "sim_grants.h"
#include <rq/client_lease.h>

enum { SIM_INSTANCES = 3, SIM_LEASE_WRITERS = 2, SIM_TOKEN_HEADER_BYTES = 48 };

/* All instances share a host, so those behind a proxy have the same one. */
struct sim_instance {
    struct sim *sim;
    struct sim_lease *wanted;
    struct client_lease lease;
    struct sim_server *server;
    bool has_proxy; /* the nodes see another port than its own */

    struct sim_instance_conn {
        struct sim_instance *instance;
        struct sim_http_client http;
    } conns[CLIENT_LEASE_UNANSWERED_MAX + 1];
    uint32_t current; /* in conns; the others had no response */
    uint16_t port;
    bool releases;       /* with its next request */
    bool was_disturbed;  /* since its grant */
    uint64_t resumes_ns; /* it sends nothing before */
    struct env_timer pause, timeout;
    struct sim_text request;
};

struct sim_lease_writer {
    struct sim_actor actor;        /* must be the first field */
    const struct sim_grant *grant; /* of the last request; NULL: it had no token */
    uint64_t sent_ns;
    uint64_t created_index; /* in the name of a database that may exist; 0: none */
    enum { SIM_LEASED_CREATE, SIM_LEASED_WRITE, SIM_LEASED_DROP } step; /* for that database */
};

struct sim_lease {
    uint32_t number; /* its position in sim_lease_names */
    struct sim_instance instances[SIM_INSTANCES];
    uint32_t instance_count;
    const struct sim_grant *newest, *previous; /* of which an instance has learned; or NULL */
};

struct sim_leases {
    struct host *host;
    struct prng rng;
    struct sim_lease at[SIM_LEASES]; /* mounts and scripts use the first */
    uint32_t count;
    struct sim_lease_writer writers[SIM_LEASE_WRITERS];
};

enum sim_instance_fault {
    SIM_INSTANCE_RELEASE,
    SIM_INSTANCE_KILL,
    SIM_INSTANCE_PAUSE,
    SIM_INSTANCE_PROXY_STOP, /* closes its connections; new ones are refused */
    SIM_INSTANCE_FAULTS,
};
/* Between events. The instance continues, or starts again, after ms. */
void sim_instance_disturb(struct sim_instance *x, enum sim_instance_fault fault, uint64_t ms);
struct sim_instance *sim_lease_holder(struct sim_lease *l); /* of the newest grant; NULL: none */

/* Returns the grant for a write; NULL: there is none, also in a seed without leases. */
const struct sim_grant *sim_lease_grant_draw(struct sim *s, struct prng *r);
/* Returns the header with the token, stored in out; "" if g is NULL. */
const char *sim_lease_header(const struct sim_grant *g, char out[SIM_TOKEN_HEADER_BYTES]);
void sim_lease_writers_start(struct sim *s);

#endif
