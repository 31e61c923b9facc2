/* sim_peer_fault.c — faults of the services around the cluster. */
#include "sim_peers.h"

static void faults_end(void *ctx)
{
    struct sim *s = ctx;

    for (uint32_t i = 0; i < s->peers->count && world_now_ns(s->world) >= s->peers->faulty_until_ns;
         i++)
        s->peers->all[i]->faults = (struct sim_peer_faults){.slow_ns = 0};
}

void sim_peers_heal(struct sim *s)
{
    s->peers->faulty_until_ns = 0;
    s->peers->store.delays_upload = false;
    faults_end(s);
}

bool sim_peers_disturb(struct sim *s, struct prng *r)
{
    struct sim_peers *p = s->peers;
    uint64_t ns = prng_range(r, 200, 5000) * ENV_MS_NS;

    if (p->count == 0)
        return false;
    p->all[prng_below(r, p->count)]->faults =
        (struct sim_peer_faults){.refused_ppm = (uint32_t)PICK(r, 0, 0, 200000, 1000000),
                                 .request_lost_ppm = (uint32_t)PICK(r, 0, 200000),
                                 .reply_lost_ppm = (uint32_t)PICK(r, 0, 200000, 600000),
                                 .busy_ppm = (uint32_t)PICK(r, 0, 200000),
                                 .slow_ppm = (uint32_t)PICK(r, 100000, 500000),
                                 .slow_ns = PICK(r, 300, 3000, 7000) * ENV_MS_NS};
    p->faulty_until_ns = world_now_ns(s->world) + ns;
    world_after(s->world, ns, faults_end, s);
    return true;
}

static void leader_replace(void *ctx)
{
    struct sim *s = ctx;
    struct sim_server *leader = sim_leader(s);

    if (leader)
        sim_server_transfer(leader);
}

/* The upload of a leader is under way while the next leader makes a newer backup. */
static uint64_t upload_delay_ns(void *ctx, const struct sim_peer_request *r)
{
    struct sim *s = ctx;
    bool is_upload =
        r->body.len > 0 && !strstr(r->path, ".archive") && !strstr(r->query, "partNumber") &&
        (s->plan.services.store == SIM_STORE_S3 || strstr(r->query, "ifGenerationMatch"));

    if (!is_upload || !s->peers->store.delays_upload)
        return 0;
    s->peers->store.delays_upload = false;
    s->result->families[SIM_FAMILY_LATE_UPLOAD]++;
    world_after(s->world, 0, leader_replace, s);
    return (2 * s->plan.services.backup_ms + s->plan.heartbeat_timeout_ms) * ENV_MS_NS;
}

void sim_peers_delay_upload(struct sim *s)
{
    if (!sim_store_is_remote(&s->plan.services))
        return;
    s->peers->store.delays_upload = true;
    s->peers->all[0]->delay_ns = upload_delay_ns;
}
