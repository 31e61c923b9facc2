/* sim_lease_client.c — the instances of the applications, and their faults (sim_lease.h). The transport
 * follows the rules in rq/client_lease.h. */
#include "sim_lease.h"
#include <rq/util/assert.h>
#include <stdlib.h>

enum { CONNS = CLIENT_LEASE_UNANSWERED_MAX + 1, FAULT_GAP_MS = 2000 };

static void instance_start(struct sim_instance *x)
{
    const uint64_t claim = prng_u64(&x->sim->programs.leases->rng) | 1;

    ASSERT(client_lease_init(&x->lease, sim_lease_names[x->wanted->number], "instance", claim) ==
           0);
    x->releases = false;
}

static void conns_drop(struct sim_instance *x, bool also_current)
{
    for (uint32_t i = 0; i < CONNS; i++)
        if (also_current || i != x->current)
            sim_http_client_drop(&x->conns[i].http);
}

/* ---- responses ------------------------------------------------------------------------------- */

static void granted(struct sim_instance *x)
{
    struct sim_lease *l = x->wanted;
    /* NULL if its leader has crashed before the catalog was inspected. */
    const struct sim_grant *g = sim_grants_find(x->sim, x->lease.token);

    x->was_disturbed = world_now_ns(x->sim->world) < x->resumes_ns;
    if (g && g->lease != l->number)
        sim_violate(x->sim, SIM_F2, "an instance of %s has got the token of %s",
                    sim_lease_names[l->number], sim_lease_names[g->lease]);
    if (!g || (l->newest && l->newest->index >= g->index))
        return;
    l->previous = l->newest;
    l->newest = g;
}

static void lost(struct sim_instance *x)
{
    const struct sim_grant *g = sim_grants_find(x->sim, x->lease.token);

    sim_probe(x->sim, SIM_PROBE_LEASE_LOST, true);
    if (g)
        sim_grants_check_refusal(x->sim, g);
    if (!x->was_disturbed)
        sim_violate(x->sim, SIM_F3,
                    "a holder whose renewals have all succeeded has lost the lease");
}

static void replied(struct sim_instance *x, int status, struct slice body)
{
    const enum client_lease_state was = x->lease.state;
    struct sim *s = x->sim;

    env_timer_disarm(&x->timeout);
    client_lease_replied(&x->lease, world_now_ns(s->world), status, body);
    world_trace(s->world, "instance %d of %s at %s: status %d, state %d, grant %llu",
                (int)(x - x->wanted->instances), x->lease.path, x->server->name, status,
                (int)x->lease.state, (unsigned long long)x->lease.index);
    sim_evaluated(s, SIM_F3);
    if (x->lease.state == CLIENT_LEASE_HELD && was != CLIENT_LEASE_HELD)
        granted(x);
    else if (x->lease.state == CLIENT_LEASE_LOST)
        lost(x);
    else if (x->lease.state == CLIENT_LEASE_REFUSED)
        sim_violate(s, SIM_A1, "the lease was refused: %s", x->lease.error.text);
    if (x->lease.failures == 0) {
        conns_drop(x, false);
        env_timer_arm(&x->pause, 0);
        return;
    }
    x->was_disturbed = true;
    sim_http_client_drop(&x->conns[x->current].http);
    x->server = &s->servers[(x->server->at + 1) % s->plan.node_count];
    env_timer_arm(&x->pause, CLIENT_LEASE_PAUSE_MS * ENV_MS_NS);
}

static bool is_current(const struct sim_instance_conn *c)
{
    return c == &c->instance->conns[c->instance->current];
}

static void answered(void *ctx, const struct sim_answer *a)
{
    struct sim_instance_conn *c = ctx;

    if (is_current(c))
        replied(c->instance, a->status, slice_of(a->body, a->len));
}

static void broken(void *ctx, bool sent)
{
    struct sim_instance_conn *c = ctx;

    (void)sent;
    if (is_current(c))
        replied(c->instance, CLIENT_PAGES_NO_RESPONSE, slice_str("broken"));
}

static void timed_out(struct env_timer *t)
{
    struct sim_instance *x = t->ctx;

    if (x->conns[x->current].http.sent)
        x->current = (x->current + 1) % CONNS;
    replied(x, CLIENT_PAGES_NO_RESPONSE, slice_str("no response"));
}

/* ---- requests -------------------------------------------------------------------------------- */

static void request_send(struct sim_instance *x)
{
    struct sim_http_client *http = &x->conns[x->current].http;
    struct buf body;

    if (!http->conn)
        x->port = host_next_port(x->sim->programs.leases->host);
    buf_init(&body, WIRE_LEASE_MESSAGE_MAX);
    ASSERT(client_lease_request(&x->lease, world_now_ns(x->sim->world), x->has_proxy ? 1 : x->port,
                                &body) == 0);
    sim_text_truncate(&x->request, 0);
    sim_http_request_add(&x->request, http, "POST", x->lease.path, "", buf_slice(&body));
    buf_fini(&body);
    env_timer_arm(&x->timeout, WIRE_LEASE_ATTEMPT_MS * ENV_MS_NS);
    sim_http_client_ask(http, x->server, sim_text_slice(&x->request), 1);
}

static void pause_ended(struct env_timer *t)
{
    struct sim_instance *x = t->ctx;
    const uint64_t now_ns = world_now_ns(x->sim->world);

    if (client_lease_has_ended(&x->lease))
        instance_start(x);
    if (x->releases)
        client_lease_release(&x->lease);
    if (x->sim->stop_clients)
        conns_drop(x, true);
    else if (now_ns < x->resumes_ns && !x->releases)
        env_timer_arm(t, x->resumes_ns - now_ns);
    else
        request_send(x);
}

/* ---- faults ---------------------------------------------------------------------------------- */

static void disconnect(struct env *e, void *ctx)
{
    struct sim_instance *x = ctx;

    (void)e;
    conns_drop(x, true);
    if (!client_lease_has_ended(&x->lease))
        replied(x, CLIENT_PAGES_NO_RESPONSE, slice_str("closed"));
}

void sim_instance_disturb(struct sim_instance *x, enum sim_instance_fault fault, uint64_t ms)
{
    x->resumes_ns = world_now_ns(x->sim->world) + ms * ENV_MS_NS;
    x->was_disturbed = true;
    x->releases |= fault == SIM_INSTANCE_RELEASE;
    if (fault == SIM_INSTANCE_KILL || fault == SIM_INSTANCE_PROXY_STOP)
        (void)host_call(x->sim->programs.leases->host, disconnect, x);
    if (fault == SIM_INSTANCE_KILL)
        instance_start(x);
}

struct sim_instance *sim_lease_holder(struct sim_lease *l)
{
    for (struct sim_instance *x = l->instances; x < l->instances + l->instance_count; x++)
        if (x->lease.state == CLIENT_LEASE_HELD && l->newest && x->lease.token == l->newest->token)
            return x;
    return NULL;
}

/* All holders of one round get the same fault, so that their leases change at the same time. */
static void fault_inject(void *ctx)
{
    struct sim *s = ctx;
    struct sim_leases *all = s->programs.leases;
    struct prng *r = &all->rng;
    const enum sim_instance_fault fault =
        (enum sim_instance_fault)prng_below(r, SIM_INSTANCE_FAULTS);
    uint32_t disturbed = 0;

    if (s->faults_over)
        return;
    for (struct sim_lease *l = all->at; l < all->at + all->count; l++) {
        struct sim_instance *x = sim_lease_holder(l);
        if (!x || (all->count > 1 && prng_chance_ppm(r, 350000)))
            continue;
        sim_instance_disturb(x, fault, PICK(r, 0, 100, 1000, 1000, 6000));
        disturbed++;
    }
    sim_probe(s, SIM_PROBE_LEASES_DISTURBED, disturbed > 1);
    world_after(s->world, prng_range(r, 1, FAULT_GAP_MS) * ENV_MS_NS, fault_inject, s);
}

/* ---- start and end --------------------------------------------------------------------------- */

static void instance_init(struct sim_instance *x, struct sim *s, struct env *e, struct sim_lease *l)
{
    x->sim = s;
    x->wanted = l;
    x->server = &s->servers[prng_below(&s->programs.leases->rng, s->plan.node_count)];
    for (struct sim_instance_conn *c = x->conns; c < x->conns + CONNS; c++)
        *c = (struct sim_instance_conn){
            x, {.sim = s, .env = e, .ctx = c, .answered = answered, .broken = broken}};
    instance_start(x);
    env_timer_init(&x->timeout, e, timed_out, x);
    env_timer_init(&x->pause, e, pause_ended, x);
    env_timer_arm(&x->pause, 0);
}

static void boot(struct env *e, void *ctx)
{
    struct sim *s = ctx;
    struct sim_leases *all = s->programs.leases;

    for (struct sim_lease *l = all->at; l < all->at + all->count; l++)
        for (uint32_t i = 0; i < l->instance_count; i++)
            instance_init(&l->instances[i], s, e, l);
}

void sim_leases_create(struct sim *s)
{
    if (!s->plan.services.leases)
        return;
    struct sim_leases *all = s->programs.leases = calloc(1, sizeof(*all));
    s->programs.grants = calloc(1, sizeof(*s->programs.grants));
    ASSERT(all && s->programs.grants);
    /* Each instance always has a request open, so more of them would use up such limits. */
    all->count = s->plan.connection_max || s->plan.limits.pending_count ? 1 : SIM_LEASES;
    for (uint32_t i = 0; i < all->count; i++) {
        all->at[i].number = i;
        all->at[i].instance_count = i == 0 ? SIM_INSTANCES : 2;
    }
    world_stream_init(s->world, &all->rng, "instances", 0);
    all->host = world_host_add(s->world, "instances", NULL);
    host_start(all->host, boot, s);
    sim_lease_writers_start(s);
    if (!s->plan.scenario)
        world_after(s->world, ENV_S_NS, fault_inject, s);
}

void sim_leases_destroy(struct sim *s)
{
    struct sim_leases *all = s->programs.leases;

    for (uint32_t i = 0; all && i < all->count; i++)
        for (uint32_t k = 0; k < SIM_INSTANCES; k++)
            sim_text_free(&all->at[i].instances[k].request);
    for (uint32_t i = 0; all && i < SIM_LEASE_WRITERS; i++)
        sim_actor_fini(&all->writers[i].actor);
    free(all);
    free(s->programs.grants);
}
