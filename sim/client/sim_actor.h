/* sim_actor — the common part of clients that send one request at a time, on a host of their own.
 *
 *   pause ─► next() ─► sim_actor_send ─► response | broken | timeout ─► answered() ─► pause */
#ifndef SIM_ACTOR_H
#define SIM_ACTOR_H

#include "sim_http_client.h"

struct sim_actor {
    /* Set by the client. next() must send a request; it is not called after the clients have
     * stopped. answered(): answer is NULL without a response, and http.sent tells if the request
     * may have arrived. It returns the pause before the next request, in nanoseconds. */
    void (*next)(struct sim_actor *a);
    uint64_t (*answered)(struct sim_actor *a, const struct sim_answer *answer);
    uint64_t timeout_ns;

    struct sim *sim;
    struct host *host;
    struct prng rng;
    struct env_timer pause, timeout;
    struct sim_http_client http;
    struct sim_text request;   /* the last one */
    struct sim_server *server; /* that got it */
};

/* name: of its host and its random numbers. The first pause is at most pause_ns. */
void sim_actor_start(struct sim_actor *a, struct sim *s, const char *name, uint64_t pause_ns);
void sim_actor_fini(struct sim_actor *a); /* after world_destroy */
/* Replaces a->request; arguments as for sim_http_request_add. */
void sim_actor_build(struct sim_actor *a, const char *method, const char *target,
                     const char *header, struct slice body);
/* Sends a->request. v NULL: to any server, usually the last one if it has responded. */
void sim_actor_send(struct sim_actor *a, struct sim_server *v);

/* The outcome of the last request, if it got no response. */
static inline enum sim_op_end sim_actor_unanswered_end(const struct sim_actor *a)
{
    return a->http.sent ? SIM_END_INFO : SIM_END_FAIL;
}

static inline bool sim_actor_chance(struct sim_actor *a, uint32_t percent)
{
    return prng_below(&a->rng, 100) < percent;
}

#endif
