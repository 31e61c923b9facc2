/* sim_actor.c — timers and connection of a client (sim_actor.h). */
#include "sim_actor.h"

enum { TRACE_BYTES = 4000 };

static void on_answered(void *ctx, const struct sim_answer *answer)
{
    struct sim_actor *a = ctx;

    if (answer && world_tracing(a->sim->world))
        world_trace(a->sim->world, "answer %s: %d %.*s", host_name(a->host), answer->status,
                    TRACE_BYTES, answer->body);
    world_note(a->sim->world, "answered", host_index(a->host),
               answer ? (uint64_t)answer->status : 0);
    env_timer_disarm(&a->timeout);
    env_timer_arm(&a->pause, a->answered(a, answer));
    if (!answer)
        a->server = NULL;
}

static void on_broken(void *ctx, bool sent)
{
    (void)sent;
    on_answered(ctx, NULL);
}

static void on_timeout(struct env_timer *t)
{
    struct sim_actor *a = t->ctx;

    sim_http_client_break(&a->http);
}

static void on_pause_over(struct env_timer *t)
{
    struct sim_actor *a = t->ctx;

    if (!a->sim->stop_clients)
        a->next(a);
}

void sim_actor_build(struct sim_actor *a, const char *method, const char *target,
                     const char *header, struct slice body)
{
    sim_text_truncate(&a->request, 0);
    sim_http_request_add(&a->request, &a->http, method, target, header, body);
}

void sim_actor_send(struct sim_actor *a, struct sim_server *v)
{
    struct sim *s = a->sim;

    if (v)
        a->server = v;
    else if (!a->server || sim_actor_chance(a, 30))
        a->server = &s->servers[prng_below(&a->rng, s->plan.node_count)];
    if (world_tracing(s->world))
        world_trace(s->world, "request %s to %s: %.*s", host_name(a->host), a->server->name,
                    TRACE_BYTES, a->request.data);
    env_timer_arm(&a->timeout, a->timeout_ns);
    sim_http_client_ask(&a->http, a->server, sim_text_slice(&a->request), 1);
}

static void boot(struct env *e, void *ctx)
{
    struct sim_actor *a = ctx;

    a->http.env = e;
    env_timer_init(&a->pause, e, on_pause_over, a);
    env_timer_init(&a->timeout, e, on_timeout, a);
}

static void first_pause_over(struct env *e, void *ctx)
{
    struct sim_actor *a = ctx;

    (void)e;
    on_pause_over(&a->pause);
}

void sim_actor_start(struct sim_actor *a, struct sim *s, const char *name, uint64_t pause_ns)
{
    a->sim = s;
    a->http = (struct sim_http_client){
        .sim = s, .rng = &a->rng, .ctx = a, .answered = on_answered, .broken = on_broken};
    world_stream_init(s->world, &a->rng, name, 0);
    a->host = world_host_add(s->world, name, NULL);
    host_start(a->host, boot, a);
    host_post(a->host, prng_range(&a->rng, ENV_MS_NS, pause_ns), first_pause_over, a);
}

void sim_actor_fini(struct sim_actor *a)
{
    sim_text_free(&a->request);
}
