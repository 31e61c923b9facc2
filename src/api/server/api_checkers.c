/* api_checkers.c — recognizes load balancers by their regular health checks, so that a planned stop
 * waits only if there is one (internals/cluster.md, "Planned stops"). LOOP. */
#include "api_int.h"

#include <rq/util/prng.h>

enum {
    REFUSALS = 3,          /* the default of HAProxy and of Kubernetes */
    REFUSALS_MIN = 2,      /* no usual balancer reacts to fewer */
    REACTION_MS = 250,     /* for requests that a balancer has routed before its last check */
    INTERVAL_MIN_MS = 100, /* a faster client is a script that waits for the node */
};

/* The form of the request separates a balancer from other programs on its host. */
static uint64_t checker_id(const struct api_request *r)
{
    const struct slice agent = http_header_value(r->message, "User-Agent");
    const uint64_t source = auth_queue_source(env_stream_peer(r->conn->stream));
    const uint64_t id =
        prng_hash(source << 32 | r->message->header_count, r->path.data, r->path.len);

    return agent.len > 0 ? prng_hash(id, agent.data, agent.len) : id;
}

/* A new client replaces the one that has been silent longest. */
static struct api_checker *checker_of(struct api_drain *d, uint64_t id)
{
    struct api_checker *oldest = d->checkers;

    for (struct api_checker *c = d->checkers; c < d->checkers + API_CHECKERS_MAX; c++) {
        if (c->id == id)
            return c;
        if (c->last_ns < oldest->last_ns)
            oldest = c;
    }
    *oldest = (struct api_checker){.id = id};
    return oldest;
}

const char *api_checkers_refusal(const struct api *a)
{
    if (a->drain.phase != API_DRAIN_NONE)
        return "this node is stopping";
    return env_now_ns(a->env) < a->drain.removal.until_ns ? "this node is being removed" : NULL;
}

void api_checkers_note(const struct api_request *r)
{
    struct api *a = r->conn->api;
    struct api_checker *c = checker_of(&a->drain, checker_id(r));
    const uint64_t now_ns = env_now_ns(a->env), gap_ns = c->last_ns ? now_ns - c->last_ns : 0;
    const uint64_t jitter_ns = gap_ns > c->gap_ns ? gap_ns - c->gap_ns : c->gap_ns - gap_ns;
    const bool is_refused = api_checkers_refusal(a) != NULL;

    if (!is_refused)
        c->refusals = 0;
    if (c->refusals == REFUSALS)
        return;
    if (is_refused)
        c->refusals++;
    else if (gap_ns < INTERVAL_MIN_MS * ENV_MS_NS)
        c->interval_ns = 0;
    else if (jitter_ns <= gap_ns / 8)
        c->interval_ns = gap_ns;
    c->gap_ns = gap_ns;
    c->last_ns = now_ns;
}

/* Waiting for a slow monitor would only delay the stop. */
static bool notices_in_time(const struct api_drain *d, const struct api_checker *c)
{
    if (c->refusals >= REFUSALS_MIN)
        return true;
    return c->last_ns + (REFUSALS_MIN - c->refusals) * c->interval_ns <= d->since_ns + d->limit_ns;
}

bool api_checkers_send_requests(const struct api_drain *d, uint64_t now_ns)
{
    for (const struct api_checker *c = d->checkers; c < d->checkers + API_CHECKERS_MAX; c++) {
        if (c->interval_ns == 0 || !notices_in_time(d, c))
            continue;
        const uint64_t next_check_ns = c->refusals < REFUSALS ? 2 * c->interval_ns : 0;
        if (now_ns - c->last_ns < next_check_ns + REACTION_MS * ENV_MS_NS)
            return true;
    }
    return false;
}
