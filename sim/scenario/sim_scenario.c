/* sim_scenario.c — the list of scenarios, and the plan of a seed for one of them. */
#include "sim_scenario.h"
#include <string.h>

enum { HEARTBEAT_MAX_MS = 500 }; /* a script takes many heartbeat timeouts */

const struct sim_scenario *sim_scenario_at(size_t i)
{
    const struct sim_scenario *const *lists[] = {
        sim_scripts_of_links,        sim_scripts_of_time,        sim_scripts_of_members,
        sim_scripts_of_learners,     sim_scripts_of_addresses,   sim_scripts_of_sql,
        sim_scripts_of_requests,     sim_scripts_of_daemons,     sim_scripts_of_state,
        sim_scripts_of_transactions, sim_scripts_of_hostile_sql, sim_scripts_of_excuses,
        sim_scripts_of_api,          sim_scripts_of_backups,     sim_scripts_of_stops,
        sim_scripts_of_slowness,     sim_scripts_of_leases,      sim_scripts_of_releases,
        sim_scripts_of_exports,      sim_scripts_of_operators,   sim_scripts_of_migrations,
        sim_scripts_of_reads,        sim_scripts_of_admission};

    for (size_t k = 0; k < sizeof(lists) / sizeof(lists[0]); k++)
        for (const struct sim_scenario *const *at = lists[k]; *at; at++)
            if (i-- == 0)
                return *at;
    return NULL;
}

const struct sim_scenario *sim_scenario_named(const char *name)
{
    const struct sim_scenario *sc;

    for (size_t i = 0; (sc = sim_scenario_at(i)); i++)
        if (strcmp(sc->name, name) == 0)
            return sc;
    return NULL;
}

/* Few clients with long pauses: the script makes the important requests. */
void sim_scenario_draw(struct sim_plan *p, const struct sim_scenario *sc, uint64_t seed)
{
    sim_plan_draw(p, seed, SIM_QUIET, sc->nodes);
    p->scenario = sc;
    p->client_count = 2;
    p->think_ns = 400 * ENV_MS_NS;
    p->transaction_client_count = 1;
    p->tenant_count = p->mount_count = p->application_count = 0;
    p->holder_idle_ms = 10; /* far below the limits of the scripts */
    p->holder_ms = 20;
    p->bulk_rows_max = 3;
    p->loads = p->imports = p->purges = false;
    p->unusual_http = p->generates_sql = p->operates = p->all_concurrent = false;
    p->limits = (struct limits){0};
    p->stream_idle_ms = LIMIT_STREAM_IDLE_MS;
    p->connection_max = p->transaction_max = p->queue_capacity = 0;
    p->services = (struct sim_services){.start = SIM_START_JOIN};
    p->storage_case = SIM_STORAGE_CASE_NONE;
    if (p->heartbeat_timeout_ms > HEARTBEAT_MAX_MS)
        p->heartbeat_timeout_ms = HEARTBEAT_MAX_MS;
    if (p->world.net.cut == SIM_SPLIT_BYTE)
        p->world.net.cut = SIM_SPLIT_RANDOM;
    if (sc->plan)
        sc->plan(p);
}
