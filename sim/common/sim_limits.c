/* sim_limits.c — draws small limits for the queues and buffers of a seed. */
#include "sim_int.h"

/* Returns 0, the default, in about half of the cases. */
static uint32_t small(struct prng *r, uint32_t least, uint32_t most)
{
    uint32_t value = (uint32_t)prng_range(r, least, prng_range(r, least, most));

    return prng_chance_ppm(r, 450000) ? value : 0;
}

/* Each limit leaves room for the largest request of a client, if it is alone. */
static void limits_draw(struct limits *l, struct prng *r)
{
    l->http_header_bytes = small(r, 2000, 4000);
    l->http_body_bytes = small(r, 4000, 16000);
    l->http_input_bytes = small(r, 1, 20000);
    l->http_input_small_bytes = small(r, 12000, 20000);
    l->http_waiting_bytes = small(r, 1, 2000);
    l->http_output_bytes = small(r, 1, 4000);
    l->http_refusals = small(r, 1, 2);
    l->streams = small(r, 2, 6);
    l->stream_texts = small(r, 2, 3);
    l->record_bytes = small(r, 200, 2000);
    l->all_record_bytes = small(r, 200, 2000);
    l->hrana_answer_bytes = small(r, 1000, 8000);
    l->queue_bytes = small(r, 1, 1000);
    l->queue_batch_bytes = small(r, 1, 500);
    l->queue_blocked_count = small(r, 1, 2);
    l->pending_count = small(r, LIMIT_LOAD_WINDOW, 8);
    l->pending_bytes = small(r, 4000, 8000);
    l->result_bytes = small(r, 12000, 20000);
    l->backups = small(r, 1, 2);
    l->retained_bytes = small(r, 1, 100000);
    l->peer_output_bytes = small(r, 500, 30000);
    l->log_trailing_bytes = small(r, 1, 20000);
    l->load_bytes_since_snapshot = small(r, 1, 20000);
    l->load_ahead_bytes = l->load_bytes_since_snapshot ? small(r, 20000, 40000) : 0;
    l->temp_memory_bytes = small(r, 1, 20000);
    l->io_chunk_bytes = small(r, 4096, 65536);
    l->wal_bytes = small(r, 32768, 262144);
}

/* The storage cases need responses to their requests, so they keep the defaults. */
void sim_bounds_draw(struct sim_plan *p)
{
    struct prng r;

    prng_init(&r, prng_mix(p->seed, 0x626f756e64U));
    p->limits.former_pages = (size_t)4 << prng_mix(p->seed, 0x666f726d6572U) % 6;
    p->limits.loop_decode_bytes = prng_mix(p->seed, 0x6465636f6465U) % 4 * 60;
    p->limits.vacuum_file_bytes = prng_mix(p->seed, 0x76616375756dU) % 3 * 8192;
    p->limits.replay_bytes = prng_mix(p->seed, 0x7265706c6179U) % 3 * 512 * 1024;
    p->stream_idle_ms = (uint32_t)prng_range(&r, 200, 1500);
    p->limits.keys_count = prng_chance_ppm(&r, 200000) ? prng_range(&r, 1, 2) : 0;
    if (p->storage_case != SIM_STORAGE_CASE_NONE || prng_chance_ppm(&r, 200000))
        return;
    limits_draw(&p->limits, &r);
    p->connection_max = small(&r, 5, 12);
    p->transaction_max = small(&r, 1, 4);
    p->queue_capacity = small(&r, 1, 4);
    p->queue_batch_size = small(&r, 1, 4);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++) {
        struct sim_node_plan *n = &p->nodes[i];
        if (p->limits.pending_bytes)
            n->load_chunk_bytes = 700;
        if (p->limits.result_bytes && n->part_bytes == 0)
            n->part_bytes = 4000;
    }
}

void sim_bounds_configure_api(const struct sim_plan *p, struct api_config *c)
{
    c->limits = p->limits;
    if (p->stream_idle_ms == 0) /* the flags apply */
        return;
    c->limits.stream_idle_ms = c->transactions.idle_ms = p->stream_idle_ms;
    c->connection_max = p->connection_max;
    c->transactions.open_max = p->transaction_max;
    c->queue.capacity = p->queue_capacity ? p->queue_capacity : 64;
    c->queue.batch_size = p->queue_batch_size ? p->queue_batch_size : 8;
}
