/* fuzz_schema.c — sends hostile but valid SQL to a complete daemon with change capture, by all
 * routes (sim/scenario/sim_script_hostile.c). The node must not stop, each following plain write
 * must succeed, and all other oracles of the simulator apply.
 *
 * Each input has a new node. The first byte selects its settings. Every further four bytes are the
 * seed of one round, so a mutation adds, replaces or moves requests, and keeps the others. */
#include "fuzz_int.h"
#include "sim_scenario.h"

#include <rq/util/assert.h>
#include <rq/util/endian.h>

enum { SEED_BYTES = 4, ROUNDS_MAX = 100 };

static struct slice seeds;

static void play(struct sim_script *g, struct sim_server *leader)
{
    (void)leader;
    for (size_t i = 0; i < seeds.len / SEED_BYTES && i < ROUNDS_MAX; i++)
        (void)sim_hostile_round(g->sim, get_u32(seeds.data + i * SEED_BYTES));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct sim_scenario scenario = {
        .name = "fuzz", .nodes = 1, .any_schema = true, .plan = sim_hostile_plan, .play = play};
    static struct sim_plan plan;
    static struct sim_result result;

    if (size <= SEED_BYTES)
        return 0;
    if (!plan.scenario)
        ASSERT(sim_library_init() == 0);
    seeds = slice_of(data + 1, size - 1);
    sim_scenario_draw(&plan, &scenario, data[0]);
    sim_run(&plan, &result);
    if (result.violated)
        assert_fail(result.text, __FILE__, __LINE__, sim_oracle_name(result.oracle));
    return 0;
}
