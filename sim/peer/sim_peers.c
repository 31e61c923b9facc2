/* sim_peers.c — creates the services that the plan uses, and injects their faults. */
#include "sim_peers.h"
#include <stdlib.h>

/* ---- the OTLP collector ---------------------------------------------------------------------- */

/* A gRPC message has a byte for its compression, and its length in four bytes, big-endian. */
static void collector_serve(void *ctx, const struct sim_peer_request *r,
                            struct sim_peer_response *out)
{
    struct sim *s = ctx;
    size_t len = 0;

    for (size_t i = 1; i < 5 && i < r->body.len; i++)
        len = len << 8 | r->body.data[i];
    sim_evaluated(s, SIM_N6);
    if (len == 0 || r->body.len != 5 + len ||
        strcmp(sim_peer_header(r, "content-type"), "application/grpc") != 0)
        sim_violate(s, SIM_N6, "%s sent the collector no gRPC message", host_name(r->from));
    out->status = 200;
    (void)buf_append_str(&out->headers, prng_chance_ppm(&s->peers->rng, 800000)
                                            ? "grpc-status: 0\n"
                                            : "grpc-status: 14\ngrpc-message: busy\n");
}

/* ---- faults ---------------------------------------------------------------------------------- */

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

/* ---- start and end --------------------------------------------------------------------------- */

static struct sim_peer_config *peer_add(struct sim *s, const char *authority,
                                        void (*serve)(void *, const struct sim_peer_request *,
                                                      struct sim_peer_response *))
{
    struct sim_peers *p = s->peers;
    const struct sim_peer_config c = {.authority = authority,
                                      .serve = serve,
                                      .ctx = s,
                                      .latency_max_ns = PICK(&p->rng, 1, 5, 40) * ENV_MS_NS};

    return p->all[p->count++] = world_peer_add(s->world, &c);
}

void sim_peers_create(struct sim *s)
{
    const struct sim_services *x = &s->plan.services;

    s->peers = calloc(1, sizeof(*s->peers));
    world_stream_init(s->world, &s->peers->rng, "peers", 0);
    buf_init(&s->peers->record, SIZE_MAX);
    if (x->store == SIM_STORE_S3 || x->store == SIM_STORE_GCS)
        peer_add(s, "store:9000", x->store == SIM_STORE_S3 ? sim_s3_serve : sim_gcs_serve)
            ->delay_ns = upload_delay_ns;
    if (x->store == SIM_STORE_GCS || (x->store == SIM_STORE_S3 && x->keys >= SIM_KEYS_WEB_IDENTITY))
        (void)peer_add(s, "keys", sim_keys_serve);
    if (x->start == SIM_START_DNS || x->start == SIM_START_DNS_SRV)
        (void)peer_add(s, "dns", sim_dns_serve);
    if (x->start == SIM_START_CONSUL)
        (void)peer_add(s, "consul:8500", sim_consul_serve);
    if (x->start == SIM_START_ETCD)
        (void)peer_add(s, "etcd:2379", sim_etcd_serve);
    if (s->plan.captures && x->sink == SIM_SINK_WEBHOOK)
        (void)peer_add(s, "webhook", sim_webhook_serve);
    if (x->otlp)
        (void)peer_add(s, "collector:4317", collector_serve);
    sim_store_fill(s);
}

void sim_peers_destroy(struct sim *s)
{
    sim_store_fini(&s->peers->store);
    buf_fini(&s->peers->record);
    free(s->peers);
}
