/* sim_release.c — an operator who upgrades nodes, rolls them back and confirms the upgrade, without
 * waiting for anything. So confirmations come too early, and coincide with rollbacks and with the
 * other faults of the seed. */
#include "sim_int.h"
#include <rq/node/version.h>

enum { STEPS = 30, CONFIRM_TIMEOUT_MS = 2000 };

/* A node that creates a cluster alone chooses its highest version, and older nodes could not join.
 * That is the first node, or any node with Consul and etcd. */
void sim_release_prepare(struct sim *s)
{
    const enum sim_start start = s->plan.services.start;

    if (!s->plan.family[SIM_FAMILY_RELEASE] || start == SIM_START_CONSUL || start == SIM_START_ETCD)
        return;
    for (uint32_t i = 1; i < s->plan.node_count; i++)
        s->servers[i].release.installs_newer = prng_mix(s->plan.world.seed, i) % 4 != 0;
}

static void install(struct sim_server *v, bool newer, bool crashes)
{
    world_trace(v->sim->world, "%s gets the %s release", v->name, newer ? "newer" : "older");
    v->release.installs_newer = newer;
    if (!host_up(v->host) || v->release.runs_newer == newer)
        return;
    if (crashes || v->plan->leaves)
        host_crash(v->host, HOST_CRASH_PROCESS);
    else if (!v->stopping)
        sim_server_stop(v);
}

static void confirmed(void *ctx, int rc, const char *why)
{
    const struct sim_server *v = ctx;

    world_trace(v->sim->world, "confirmation through %s: %s %s", v->name, err_name_of(rc), why);
}

static void confirm(struct env *e, void *ctx)
{
    struct sim_server *v = ctx;
    const struct node_member_request request = {.user = slice_str("client"),
                                                .password = slice_str("secret"),
                                                .timeout_ms = CONFIRM_TIMEOUT_MS,
                                                .version = SIM_NEWER_VERSION};

    (void)e;
    const int rc = v->open ? node_upgrade(v->node, &request, confirmed, v) : ERR_NOT_OPEN;
    if (rc)
        confirmed(v, rc, "");
}

static void step(void *ctx)
{
    struct sim *s = ctx;
    struct sim_upgrade *u = &s->upgrade;

    if (u->steps_left == 0)
        return;
    struct sim_server *v = &s->servers[prng_below(&u->rng, s->plan.node_count)];
    const bool crashes = prng_chance_ppm(&u->rng, 500000);
    if (!v->release.installs_newer) {
        install(v, true, crashes);
    } else if (prng_chance_ppm(&u->rng, 60000)) {
        install(v, false, crashes);
    } else if (!host_up(v->host)) {
        sim_server_start(v);
    } else {
        u->was_requested = true;
        host_post(v->host, 0, confirm, v);
    }
    const uint64_t pause_max_ms = PICK(&u->rng, 50, 500);
    if (--u->steps_left > 0)
        world_after(s->world, prng_below(&u->rng, pause_max_ms * ENV_MS_NS), step, s);
}

void sim_release_begin(struct sim *s, struct prng *r)
{
    const bool is_idle = s->upgrade.steps_left == 0;

    prng_init(&s->upgrade.rng, prng_u64(r));
    s->upgrade.steps_left = STEPS;
    if (is_idle)
        step(s);
}

/* A confirmation may still take effect, so all nodes need the newer release. Without one, the final
 * checks run on a mixed cluster. */
void sim_release_heal(struct sim *s)
{
    s->upgrade.steps_left = 0;
    for (uint32_t i = 0; s->upgrade.was_requested && i < s->plan.node_count; i++)
        install(&s->servers[i], true, true);
}
