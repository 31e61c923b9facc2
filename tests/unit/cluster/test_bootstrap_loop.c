/* Tests the bootstrap of a cluster by several nodes
 * (reference/cluster.md, "Creating a cluster of several nodes") in the simulated world.
 * Complete nodes run the daemon's boot loop. They start at random times on a network with random
 * delays, refusals and resets, for many seeds.
 *
 * Invariant: all nodes that have an entry of a cluster have the same cluster ID. */
#include "bootstrap_loop.h"

#include <env/world.h>
#include <rq/api.h>
#include <rq/util/mem.h>
#include <sampling.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { NODES_MAX = 6, SEEDS = 72 / SAMPLE_STEP };

struct host_info {
    struct host *host;
    char name[16], addr[32];
    struct node *node;
    struct env_proc proc;
    bool awaits_node;
    struct wire_conf initial_members; /* count 0: no bootstrap */
    bool stays_down;
    bool done;
    struct node_status status; /* from the last check */
};

static struct {
    struct world *world;
    struct host_info machines[NODES_MAX];
    const char *addrs[NODES_MAX];
    uint32_t count, listed, expect;
    uint64_t cluster_id; /* of all; 0: none yet */
    uint64_t seed;
} t;

/* ---- the program ----------------------------------------------------------------------------- */

static void node_stopped(void *ctx)
{
    struct host_info *m = ctx;
    m->awaits_node = false;
    env_proc_wake(&m->proc);
}

static void opened(void *ctx, int rc, const char *why)
{
    struct host_info *m = ctx;
    if (rc != 0)
        fail_msg("seed %llu: %s: %s", (unsigned long long)t.seed, m->name, why);
    m->awaits_node = false;
    env_proc_wake(&m->proc);
}

static void node_await(struct host_info *m)
{
    m->awaits_node = true;
    while (m->awaits_node)
        env_proc_wait_always(&m->proc);
}

static void open_node(struct host_info *m)
{
    struct err_text why;
    const struct node_config config = {
        .name = m->name,
        .dir = "data",
        .raft_bind = m->addr,
        .raft_addr = m->addr,
        .api_url = "http://api",
        .version = "v10",
        .codec = api_codec(),
        .bootstrap = m->initial_members.count > 0,
        .initial_members = m->initial_members.count > 0 ? &m->initial_members : NULL,
        .bootstrap_expect = t.expect,
        .db = {.statement_cache = 4, .cache_pages = 100, .wal_limit_bytes = 1 << 20},
        .segment_bytes = 64 * 1024,
        .heartbeat_timeout_ms = 500,
        .election_timeout_ms = 500,
        .lease_timeout_ms = 250,
        .apply_timeout_ms = 1000,
        .reader_count = 2,
        .reader_jobs = 1,
    };
    assert_int_equal(node_create(host_env(m->host), &config, opened, m, &m->node, &why), 0);
    node_await(m);
}

static struct node *create_cluster(void *ctx, const struct wire_conf *initial_members)
{
    struct host_info *m = ctx;
    m->initial_members = *initial_members;
    node_stop(m->node, node_stopped, m);
    node_await(m);
    node_destroy(m->node);
    m->node = NULL;
    open_node(m);
    return m->node;
}

static bool may_create(void *ctx)
{
    (void)ctx;
    return true;
}

static void program_run(void *ctx)
{
    struct host_info *m = ctx;
    open_node(m);
    const struct cluster_config config = {.options = {.joins = t.addrs,
                                                      .join_count = t.listed,
                                                      .cluster_connect_timeout = 2 * ENV_S_NS},
                                          .owner = {may_create, create_cluster, m},
                                          .anonymous = true};
    struct search search = {
        .env = m->proc.env, .proc = &m->proc, .node = m->node, .config = &config};
    assert_int_equal(bootstrap_loop_run(&search, 0), 0);
    m->done = true;
}

static void boot_host(struct env *e, void *ctx)
{
    struct host_info *m = ctx;
    m->node = NULL; /* whatever it was belonged to the incarnation before */
    m->initial_members.count = 0;
    m->done = false;
    env_proc_init(&m->proc, e);
    assert_int_equal(env_proc_start(&m->proc, program_run, NULL, m), 0);
}

/* ---- the world ------------------------------------------------------------------------------- */

static void start_later(void *ctx)
{
    struct host_info *m = ctx;
    if (!host_up(m->host) && !m->stays_down)
        host_start(m->host, boot_host, m);
}

static void set_up_world(uint64_t seed, uint32_t count, uint32_t listed, uint32_t expect)
{
    struct world_config config;
    struct prng rng;
    memset(&t, 0, sizeof(t));
    world_config_default(&config, seed);
    config.net.refuse_ppm = seed % 3 == 0 ? 100 * 1000 : 0;
    config.net.reset_ppm = seed % 4 == 0 ? 5000 : 0;
    config.net.latency_max_ns = (seed % 5 == 0 ? 60 : 5) * ENV_MS_NS;
    t.world = world_create(&config);
    t.seed = seed;
    t.count = count;
    t.listed = listed;
    t.expect = expect;
    world_stream_init(t.world, &rng, "starts", 0);
    for (uint32_t i = 0; i < count; i++) {
        struct host_info *m = &t.machines[i];
        (void)snprintf(m->name, sizeof(m->name), "n%u", i);
        (void)snprintf(m->addr, sizeof(m->addr), "n%u:4002", i);
        m->host = world_host_add(t.world, m->name, NULL);
        t.addrs[i] = m->addr;
        uint64_t late = seed % 2 ? prng_below(&rng, 4000) : prng_below(&rng, 20);
        world_after(t.world, late * ENV_MS_NS, start_later, m);
    }
}

static void look(struct env *e, void *ctx)
{
    struct host_info *m = ctx;
    (void)e;
    memset(&m->status, 0, sizeof(m->status));
    if (m->node)
        node_status_get(m->node, &m->status);
}

static void check_invariants(void)
{
    for (uint32_t i = 0; i < t.count; i++) {
        struct host_info *m = &t.machines[i];
        if (!host_up(m->host) || !host_call(m->host, look, m))
            continue;
        if (!m->status.open || m->status.cluster_id == 0)
            continue;
        if (t.cluster_id == 0)
            t.cluster_id = m->status.cluster_id;
        if (t.cluster_id != m->status.cluster_id)
            fail_msg("seed %llu: %s belongs to a second cluster", (unsigned long long)t.seed,
                     m->name);
    }
}

static void run_judged(uint64_t ms)
{
    for (uint64_t at = 0; at < ms; at += 20) {
        (void)world_run_for(t.world, 20 * ENV_MS_NS);
        check_invariants();
    }
}

static bool all_done(void)
{
    for (uint32_t i = 0; i < t.count; i++)
        if (!t.machines[i].done)
            return false;
    return true;
}

static void expect_one_cluster_of_all(void)
{
    for (uint32_t k = 0; k < 300 && !all_done(); k++)
        run_judged(200);
    run_judged(3000);
    for (uint32_t i = 0; i < t.count; i++) {
        const struct host_info *m = &t.machines[i];
        if (!m->done || m->status.member_count != t.count || !m->status.voter)
            fail_msg("seed %llu: %s: done %d, %u members", (unsigned long long)t.seed, m->name,
                     m->done, m->status.member_count);
    }
    world_destroy(t.world);
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void test_the_expected_nodes_bootstrap_one_cluster(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        set_up_world(seed, 3, 3, 3);
        expect_one_cluster_of_all();
    }
}

/* Any three of five may be the first set of any of them. */
static void test_more_nodes_than_expected_bootstrap_one_cluster(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        set_up_world(seed, 5, 5, 3);
        expect_one_cluster_of_all();
    }
}

/* Two sets of two can be complete at once, but only one can have a majority of the list. */
static void test_a_small_expectation_bootstraps_one_cluster(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS / 2; seed++) {
        set_up_world(seed, 5, 5, 2);
        expect_one_cluster_of_all();
    }
}

/* Those that are not on the list join. */
static void test_an_unlisted_node_joins(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        set_up_world(seed, 4, 3, 3);
        expect_one_cluster_of_all();
    }
}

static void test_crashes_during_bootstrap(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct prng rng;
        set_up_world(seed, 3, 3, 3);
        world_stream_init(t.world, &rng, "crashes", 0);
        for (uint32_t k = 0; k < 12; k++) {
            struct host_info *m = &t.machines[prng_below(&rng, t.count)];
            run_judged(prng_below(&rng, 30) * 20);
            if (!host_up(m->host))
                continue;
            host_crash(m->host, k % 3 ? HOST_CRASH_PROCESS : HOST_CRASH_POWER);
            m->node = NULL;
            m->done = false;
            world_after(t.world, prng_below(&rng, 500) * ENV_MS_NS, start_later, m);
        }
        run_judged(1000);
        expect_one_cluster_of_all();
    }
}

static bool living_done(const struct host_info *gone)
{
    for (uint32_t i = 0; i < t.count; i++)
        if (&t.machines[i] != gone && !t.machines[i].done)
            return false;
    return true;
}

/* A node that holds reservations may crash before it bootstraps. The remaining nodes then bootstrap
 * with the fourth node. */
static void test_a_reservation_for_a_crashed_node_expires(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct prng rng;
        set_up_world(seed, 4, 4, 3);
        world_stream_init(t.world, &rng, "deaths", 0);
        struct host_info *gone = &t.machines[prng_below(&rng, t.count)];
        do
            run_judged(20);
        while (!host_up(gone->host));
        run_judged(prng_below(&rng, 150) * 20);
        host_crash(gone->host, HOST_CRASH_POWER);
        gone->node = NULL;
        t.cluster_id = 0; /* a cluster of which no other node has an entry ends with this one */
        /* With refused connections, several reservations of 60 s may have to expire in turn. */
        for (uint32_t k = 0; k < 400 && !living_done(gone); k++)
            run_judged(1000);
        if (!living_done(gone))
            fail_msg("seed %llu: no cluster without %s", (unsigned long long)seed, gone->name);
        world_destroy(t.world);
    }
}

static void start_range(uint32_t first, uint32_t end)
{
    for (uint32_t i = first; i < end; i++) {
        t.machines[i].stays_down = false;
        start_later(&t.machines[i]);
    }
}

/* A cluster of three grows to six while some of its members are down. There is no leader, so no join
 * succeeds, and the new nodes alone are as many as expected. */
static void grow_while_down(uint32_t down_count)
{
    for (uint64_t seed = 1; seed <= SEEDS / 6; seed++) {
        set_up_world(seed, 6, 3, 3);
        for (uint32_t i = 3; i < 6; i++)
            t.machines[i].stays_down = true;
        while (!t.machines[0].done || !t.machines[1].done || !t.machines[2].done)
            run_judged(1000);
        for (uint32_t i = 0; i < down_count; i++) {
            host_crash(t.machines[i].host, HOST_CRASH_PROCESS);
            t.machines[i].node = NULL;
        }
        t.listed = 6;
        start_range(3, 6);
        run_judged(90 * 1000);
        start_range(0, down_count);
        run_judged(1000);
        expect_one_cluster_of_all();
    }
}

static void test_new_nodes_wait_for_a_cluster_without_a_leader(void **state)
{
    (void)state;
    grow_while_down(2);
}

static void test_new_nodes_wait_for_a_cluster_that_is_down(void **state)
{
    (void)state;
    grow_while_down(3);
}

static int group_set_up(void **state)
{
    (void)state;
    return db_library_init(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_expected_nodes_bootstrap_one_cluster),
        cmocka_unit_test(test_more_nodes_than_expected_bootstrap_one_cluster),
        cmocka_unit_test(test_a_small_expectation_bootstraps_one_cluster),
        cmocka_unit_test(test_an_unlisted_node_joins),
        cmocka_unit_test(test_crashes_during_bootstrap),
        cmocka_unit_test(test_a_reservation_for_a_crashed_node_expires),
        cmocka_unit_test(test_new_nodes_wait_for_a_cluster_without_a_leader),
        cmocka_unit_test(test_new_nodes_wait_for_a_cluster_that_is_down),
    };
    return cmocka_run_group_tests(tests, group_set_up, NULL);
}
