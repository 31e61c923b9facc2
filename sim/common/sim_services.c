/* sim_services.c — draws the services of a seed. */
#include "sim_plan.h"

static enum sim_stored stored_draw(struct prng *r)
{
    if (prng_chance_ppm(r, 400000))
        return SIM_STORED_ORIGIN;
    if (prng_chance_ppm(r, 100000))
        return SIM_STORED_FOREIGN;
    return SIM_STORED_NOTHING;
}

static void draw_store(struct sim_services *x, struct prng *r)
{
    x->store = (enum sim_store_kind)PICK(r, SIM_STORE_S3, SIM_STORE_S3, SIM_STORE_S3, SIM_STORE_GCS,
                                         SIM_STORE_FILE);
    x->keys = (enum sim_keys)prng_below(r, SIM_KEYS_COUNT);
    x->vacuum = prng_chance_ppm(r, 200000);
    x->compress = prng_chance_ppm(r, 300000);
    x->timestamp = prng_chance_ppm(r, 100000);
    x->archive = prng_chance_ppm(r, 500000);
    x->backup_ms = (uint32_t)PICK(r, 300, 1000, 2000);
    x->archive_ms = (uint32_t)PICK(r, 100, 500, 2000);
    x->archive_snapshot_ms = (uint32_t)PICK(r, 2000, 5000, 86400000);
    x->retention_ms = (uint32_t)PICK(r, 3000, 20000, 7200000);
    if (!x->archive && x->retention_ms > 3000)
        x->retention_ms = 0; /* only the newest snapshot stays */
    x->part_bytes = (uint32_t)PICK(r, 0, 0, 20000);
    struct prng copy = *r; /* keeps the other choices of a seed */
    x->refuses_conditions = x->store == SIM_STORE_S3 && prng_chance_ppm(r, 100000);
    x->loses_metadata =
        x->store == SIM_STORE_S3 && !x->refuses_conditions && prng_chance_ppm(&copy, 300000);
    if (x->store != SIM_STORE_FILE) /* each node has its own directory */
        x->stored = stored_draw(r);
    x->encrypts = prng_mix(prng_below(&copy, UINT32_MAX), 0) % 2;
    x->verify_ms = (uint32_t)PICK(&copy, 0, 0, 3000);
    x->merge_count = (uint32_t)PICK(&copy, 0, 2, 3, 10);
}

void sim_services_draw(struct sim_plan *p)
{
    struct sim_services *x = &p->services;
    struct prng r;
    bool calm = p->profile == SIM_QUIET || p->profile == SIM_DISK_ONLY;

    if (p->world.net.cut == SIM_SPLIT_BYTE) /* it would take too long */
        return;
    prng_init(&r, prng_mix(p->world.seed, 0x73657276U));
    if (prng_chance_ppm(&r, 600000))
        x->start = (enum sim_start)prng_below(&r, SIM_START_COUNT);
    x->keeps_join = prng_chance_ppm(&r, 300000);
    x->auth = prng_chance_ppm(&r, 250000);
    const uint64_t of_twenty = p->mount_count > 0 ? 10 : 5; /* otherwise few seeds have both */
    x->leases = prng_mix(p->world.seed, 0x6c656173U) % 20 < of_twenty;
    x->otlp = prng_chance_ppm(&r, 50000);
    x->sink = (enum sim_sink)PICK(&r, SIM_SINK_WEBHOOK, SIM_SINK_WEBHOOK, SIM_SINK_WEBHOOK,
                                  SIM_SINK_STDOUT, SIM_SINK_STREAM_ONLY);
    x->all_tables = prng_chance_ppm(&r, 150000);
    x->row_ids_only = prng_chance_ppm(&r, 100000);
    x->short_history = prng_chance_ppm(&r, 500000);
    x->streams = x->sink == SIM_SINK_STREAM_ONLY || prng_chance_ppm(&r, 500000);
    if (prng_chance_ppm(&r, 300000)) {
        draw_store(x, &r);
        p->limits.result_bytes = 0; /* a part of a backup has whole pages */
    }
    x->faults_at_start =
        !calm && prng_chance_ppm(&r, x->stored == SIM_STORED_ORIGIN ? 800000 : 300000);

    bool remote = sim_store_is_remote(x);
    bool calls = remote || x->otlp || x->start >= SIM_START_DNS ||
                 (p->captures && x->sink == SIM_SINK_WEBHOOK);
    p->family[SIM_FAMILY_PEER] = !calm && calls && prng_chance_ppm(&r, 600000);
    p->family[SIM_FAMILY_LATE_UPLOAD] = !calm && remote && p->voter_count >= 3 &&
                                        x->stored != SIM_STORED_FOREIGN &&
                                        prng_chance_ppm(&r, 600000);
}
