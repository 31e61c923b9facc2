/* sim_slow.c — makes one resource of a server slow (sim_slow.h). */
#include "sim_slow.h"
#include <rq/util/assert.h>

const char *sim_resource_name(enum sim_resource r)
{
    static const char *const names[SIM_RESOURCE_COUNT] = {
        "slow syncs",  "slow writes",      "slow reads",    "hung syncs",      "hung reads",
        "a hung disk", "little bandwidth", "delayed links", "a slow processor"};

    return names[r];
}

static void links_set(struct sim_server *v, struct link_slowness slowness)
{
    struct sim *s = v->sim;

    for (struct sim_server *o = s->servers; o < s->servers + s->plan.node_count; o++) {
        if (o == v)
            continue;
        *world_link_slowness(s->world, v->host, o->host) = slowness;
        *world_link_slowness(s->world, o->host, v->host) = slowness;
    }
}

void sim_slow_set(struct sim_server *v, enum sim_resource r, uint32_t percent)
{
    struct host_slowness *slow = host_slowness(v->host);
    const uint64_t scaled_ms_ns = ENV_MS_NS * percent / 100, hung_ns = percent ? HOST_HANGS_NS : 0;

    v->slowed |= (unsigned)(percent > 0) << r;
    world_trace(v->sim->world, "slowness: %s has %s at %u %%", v->name, sim_resource_name(r),
                percent);
    switch (r) {
    case SIM_SLOW_SYNCS:
        slow->sync_ns = 500 * scaled_ms_ns;
        return;
    case SIM_SLOW_WRITES:
        slow->write_ns = 100 * scaled_ms_ns;
        return;
    case SIM_SLOW_READS:
        slow->read_ns = 200 * scaled_ms_ns;
        return;
    case SIM_HUNG_SYNCS:
        slow->sync_ns = hung_ns;
        return;
    case SIM_HUNG_READS:
        slow->read_ns = hung_ns;
        return;
    case SIM_HUNG_DISK:
        slow->read_ns = slow->write_ns = slow->sync_ns = hung_ns;
        return;
    case SIM_SLOW_BANDWIDTH:
        links_set(v, (struct link_slowness){.ns_per_kib = 64 * scaled_ms_ns});
        return;
    case SIM_SLOW_DELAY:
        links_set(v, (struct link_slowness){.latency_ns = 150 * scaled_ms_ns});
        return;
    case SIM_SLOW_CPU:
        slow->cpu_permille = percent ? 50 * 100 / percent : 0;
        return;
    case SIM_RESOURCE_COUNT:
        break;
    }
    UNREACHABLE();
}

void sim_slow_heal(struct sim *s)
{
    for (struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        for (int r = 0; r < SIM_RESOURCE_COUNT; r++)
            if (v->slowed >> r & 1)
                sim_slow_set(v, (enum sim_resource)r, 0);
}
