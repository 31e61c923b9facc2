/* sim_peers.c — creates the services that the plan uses. */
#include "sim_peers.h"
#include <rq/util/assert.h>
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

/* ---- start and end --------------------------------------------------------------------------- */

static void peer_add(struct sim *s, const char *authority,
                     void (*serve)(void *, const struct sim_peer_request *,
                                   struct sim_peer_response *))
{
    struct sim_peers *p = s->peers;
    const struct sim_peer_config c = {.authority = authority,
                                      .serve = serve,
                                      .ctx = s,
                                      .latency_max_ns = PICK(&p->rng, 1, 5, 40) * ENV_MS_NS};

    p->all[p->count++] = world_peer_add(s->world, &c);
}

static void recorder_serve(void *ctx, const struct sim_peer_request *r,
                           struct sim_peer_response *out)
{
    struct sim_peers *p = ((struct sim *)ctx)->peers;

    out->status = p->recorder_status;
    (void)buf_printf(&p->recorded, "%d ", out->status);
    (void)buf_append_slice(&p->recorded, r->body);
    (void)buf_append_byte(&p->recorded, '\n');
}

static uint64_t recorder_delay_ns(void *ctx, const struct sim_peer_request *r)
{
    (void)r;
    return ((struct sim *)ctx)->peers->recorder_delay_ns;
}

void sim_peers_add_recorder(struct sim *s)
{
    s->peers->recorder_status = 200;
    peer_add(s, "recorder", recorder_serve);
    s->peers->all[s->peers->count - 1]->delay_ns = recorder_delay_ns;
}

void sim_peers_add_s3(struct sim *s)
{
    ASSERT(s->peers->count == 0);
    peer_add(s, "store:9000", sim_s3_serve);
}

void sim_peers_create(struct sim *s)
{
    const struct sim_services *x = &s->plan.services;

    s->peers = calloc(1, sizeof(*s->peers));
    world_stream_init(s->world, &s->peers->rng, "peers", 0);
    buf_init(&s->peers->record, SIZE_MAX);
    buf_init(&s->peers->recorded, SIZE_MAX);
    const bool *family = s->plan.family;
    const bool vacuum_may_fail = family[SIM_FAMILY_NO_MEMORY] || family[SIM_FAMILY_NOSPC] ||
                                 family[SIM_FAMILY_WRITE_EIO] || family[SIM_FAMILY_READ_EIO] ||
                                 s->plan.storage_case == SIM_STORAGE_CASE_FULL;
    s->peers->store.vacuum_may_fail = x->vacuum && vacuum_may_fail;
    if (s->peers->store.vacuum_may_fail || x->verify_ms != 0)
        world_on_log(s->world, sim_store_on_log, s);
    if (sim_store_is_remote(x))
        peer_add(s, "store:9000", x->store == SIM_STORE_S3 ? sim_s3_serve : sim_gcs_serve);
    if (x->store == SIM_STORE_GCS || (x->store == SIM_STORE_S3 && x->keys >= SIM_KEYS_WEB_IDENTITY))
        peer_add(s, "keys", sim_keys_serve);
    if (x->start == SIM_START_DNS || x->start == SIM_START_DNS_SRV)
        peer_add(s, "dns", sim_dns_serve);
    if (x->start == SIM_START_CONSUL)
        peer_add(s, "consul:8500", sim_consul_serve);
    if (x->start == SIM_START_ETCD)
        peer_add(s, "etcd:2379", sim_etcd_serve);
    if (s->plan.captures && x->sink == SIM_SINK_WEBHOOK)
        peer_add(s, "webhook", sim_webhook_serve);
    if (x->otlp)
        peer_add(s, "collector:4317", collector_serve);
    if (x->stored == SIM_STORED_ORIGIN)
        sim_store_fill(s);
}

void sim_peers_destroy(struct sim *s)
{
    sim_store_fini(&s->peers->store);
    buf_fini(&s->peers->record);
    buf_fini(&s->peers->recorded);
    free(s->peers);
}
