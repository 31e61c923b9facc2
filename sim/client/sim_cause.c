/* sim_cause.c — finds the causes that apply to a response (sim_cause.h). */
#include "sim_cause.h"

/* Below the shortest timeout of any plan, 30 ms, because the clock of a node may be fast. */
enum { WAIT_MS_MIN = 25 };
enum { FEW_READERS_MAX = 3 };

static unsigned bit_if(enum sim_cause cause, bool applies)
{
    return applies ? cause : 0;
}

static unsigned causes_of_request(const struct sim_http_client *client)
{
    const struct sim_asked *q = &client->asked;
    const uint64_t waited_ns = world_now_ns(client->sim->world) - q->at_ns;

    return bit_if(SIM_BY_WAIT, waited_ns >= WAIT_MS_MIN * ENV_MS_NS) |
           bit_if(SIM_BY_TRANSACTION, q->has_stream) | bit_if(SIM_BY_QUEUE, q->is_queued) |
           bit_if(SIM_BY_KEY, q->has_key) | bit_if(SIM_BY_FRESHNESS, q->has_freshness) |
           bit_if(SIM_BY_TENANT, q->names_database) | bit_if(SIM_BY_HALF_CLOSE, q->is_half_closed);
}

/* A script does not announce its faults, so their effects count. */
static bool script_had_fault(const struct sim *s)
{
    static const enum world_fault faults[] = {WORLD_FAULT_PAUSE, WORLD_FAULT_PARTITION,
                                              WORLD_FAULT_RESET, WORLD_FAULT_BLACK_HOLE,
                                              WORLD_FAULT_STALL, WORLD_FAULT_SLOW};

    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++)
        if (world_fault_count(s->world, faults[i]) > 0)
            return true;
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct sim_server *v = &s->servers[i];
        if (!v->open || v->stopping || host_incarnation(v->host) > 1)
            return true;
    }
    return false;
}

/* `disturbed` alone is also true at the end of a run without faults. */
static bool had_fault(const struct sim *s)
{
    const struct sim_plan *p = &s->plan;

    if (s->stop_clients) /* the final checks restart nodes */
        return true;
    if (p->scenario)
        return script_had_fault(s);
    return s->disturbed && (p->profile != SIM_QUIET || p->services.faults_at_start ||
                            p->storage_case != SIM_STORAGE_CASE_NONE);
}

bool sim_clocks_may_expire_keys(const struct sim *s)
{
    uint32_t jumped = 0;

    for (uint32_t i = 0; i < s->plan.voter_count; i++)
        jumped += host_largest_wall_jump_ns(s->servers[i].host) > DB_KEY_AGE_NS;
    return jumped > s->plan.voter_count / 2;
}

static unsigned causes_of_run(const struct sim *s)
{
    const struct sim_plan *p = &s->plan;
    const bool has_loads = p->loads || p->generates_sql || p->services.stored == SIM_STORED_ORIGIN;
    const bool has_installs = s->result->probes[SIM_PROBE_CHUNK_STORED] > 0 ||
                              s->result->probes[SIM_PROBE_INSTALL_BEGUN] > 0;
    unsigned causes = bit_if(SIM_BY_LEADER, s->result->elections > 1) |
                      bit_if(SIM_BY_FAULT, had_fault(s)) |
                      bit_if(SIM_BY_MEMORY, sim_was_injected(s, SIM_FAMILY_NO_MEMORY)) |
                      bit_if(SIM_BY_SPACE, sim_disk_was_full(s)) |
                      bit_if(SIM_BY_CLOCKS, sim_clocks_may_expire_keys(s)) |
                      bit_if(SIM_BY_REPLACEMENT, has_loads || has_installs || s->vacuumed_ns != 0);

    for (const struct sim_server *v = s->servers; v < s->servers + p->node_count; v++)
        causes |= bit_if(SIM_BY_DAMAGE, sim_may_have_damage(v)) |
                  bit_if(SIM_BY_LEADER, v->lacked_leader_ns != 0);
    return causes;
}

static unsigned causes_of_plan(const struct sim_plan *p)
{
    const struct limits *l = &p->limits;
    bool has_few_readers = false;

    for (uint32_t i = 0; i < p->node_count; i++)
        has_few_readers |= p->nodes[i].reader_count <= FEW_READERS_MAX;
    return bit_if(SIM_BY_STORE, p->services.store != SIM_STORE_NONE) |
           bit_if(SIM_BY_CREDENTIALS, p->services.auth) |
           bit_if(SIM_BY_FEW_KEYS, l->keys_count > 0) |
           bit_if(SIM_BY_FEW_CONNECTIONS, p->connection_max > 0) |
           bit_if(SIM_BY_FEW_STREAMS, l->streams > 0) |
           bit_if(SIM_BY_FEW_REQUESTS,
                  l->pending_count || l->pending_bytes || l->peer_output_bytes) |
           bit_if(SIM_BY_FEW_BACKUPS, l->backups > 0 || p->tenant_count > 0) |
           bit_if(SIM_BY_FEW_READERS, has_few_readers) |
           bit_if(SIM_BY_FEW_OLD_PAGES, l->retained_bytes > 0) |
           bit_if(SIM_BY_SMALL_INPUT, l->http_input_bytes || l->http_input_small_bytes) |
           bit_if(SIM_BY_SMALL_REQUESTS, l->http_header_bytes || l->http_body_bytes) |
           bit_if(SIM_BY_SMALL_RESULTS, l->result_bytes || l->hrana_answer_bytes);
}

bool sim_cause_excuses(const struct sim_http_client *client, unsigned causes)
{
    struct sim *s = client->sim;
    const unsigned of_request = causes & causes_of_request(client);
    const unsigned of_run = causes & causes_of_run(s);
    const unsigned of_plan = causes & causes_of_plan(&s->plan);

    /* Only the first that applies is counted, so the least specific causes are last. */
    return sim_skipped(s, SIM_SKIP_ERROR_SETTING, of_plan & (SIM_BY_STORE | SIM_BY_CREDENTIALS)) ||
           sim_skipped(s, SIM_SKIP_ERROR_LIMIT, of_plan != 0) ||
           sim_skipped(s, SIM_SKIP_ERROR_WAIT, of_request & SIM_BY_WAIT) ||
           sim_skipped(s, SIM_SKIP_ERROR_REQUEST, of_request != 0) ||
           sim_skipped(s, SIM_SKIP_KEY_EXPIRED, of_run & SIM_BY_CLOCKS) ||
           sim_skipped(s, SIM_SKIP_ERROR_SPACE, of_run & SIM_BY_SPACE) ||
           sim_skipped(s, SIM_SKIP_ERROR_MEMORY, of_run & SIM_BY_MEMORY) ||
           sim_skipped(s, SIM_SKIP_ERROR_DAMAGE, of_run & SIM_BY_DAMAGE) ||
           sim_skipped(s, SIM_SKIP_ERROR_REPLACEMENT, of_run & SIM_BY_REPLACEMENT) ||
           sim_skipped(s, SIM_SKIP_ERROR_LEADER, of_run & SIM_BY_LEADER) ||
           sim_skipped(s, SIM_SKIP_ERROR_FAULT, of_run & SIM_BY_FAULT);
}
