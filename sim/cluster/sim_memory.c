/* sim_memory.c — the memory budget of a simulated node. Its pool has a few pages, so that it evicts
 * and spills in ordinary runs. The allocator of the simulator counts no work, so some nodes get a load that stands
 * for large requests: memory is then short, and the page cache must give way. The limit of some
 * nodes rises and falls while they run. */
#include "sim_operator.h"

enum {
    LIMIT_BYTES = 1024 * 1024 * 1024,
    PAGE_BYTES = 4096,
    PERIOD_ENTRIES = 64,
    SHORT_ENTRIES = 16
};

static uint64_t draw(const struct sim_server *v, uint64_t purpose)
{
    return prng_mix(prng_mix(v->sim->plan.seed, v->at), purpose);
}

static void load_set(struct sim_server *v, bool is_on)
{
    struct mem_budget *b = v->process->memory.budget;
    const size_t bytes = (size_t)(b->plan.budget / 4 * 3);

    if (is_on == v->process->memory.is_loaded)
        return;
    v->process->memory.is_loaded = is_on;
    const struct mem_scope outer = mem_enter(&b->of_node, MEM_COUNTED);
    if (is_on)
        (void)mem_scope_add(bytes, false);
    else
        mem_account_remove(&b->of_node, bytes);
    (void)mem_leave(outer);
}

static struct mem_plan plan_of(const struct sim_server *v, uint64_t limit_bytes)
{
    static const uint64_t cache_pages[] = {2, 8, 32, 128};
    static const uint64_t changed_pages[] = {0, 4, 32, 4096};
    const uint64_t given_pages = v->plan->page_cache_pages;
    struct mem_plan plan = mem_plan_of(limit_bytes);

    plan.page_cache = (given_pages ? given_pages : cache_pages[draw(v, 1) % 4]) * PAGE_BYTES;
    plan.changed_pages = v->plan->spills_all_pages ? 0 : changed_pages[draw(v, 5) % 4] * PAGE_BYTES;
    plan.write_cache = draw(v, 2) % 2 * 16 * PAGE_BYTES;
    return plan;
}

void sim_memory_begin(struct sim_server *v)
{
    const struct mem_plan plan = plan_of(v, LIMIT_BYTES);

    v->process->memory = (struct sim_memory){.budget = mem_budget_create(&plan)};
}

void sim_memory_on_applied(struct sim_server *v, uint64_t index)
{
    const bool is_doubled = draw(v, 4) % 4 == 0 && index / PERIOD_ENTRIES % 2 == 1;
    const uint64_t limit_bytes = (uint64_t)LIMIT_BYTES << is_doubled;

    if (limit_bytes != v->process->memory.budget->plan.limit) {
        const struct mem_plan plan = plan_of(v, limit_bytes);
        load_set(v, false); /* its size depends on the plan */
        mem_budget_replan(v->process->memory.budget, &plan);
    }
    load_set(v, draw(v, 3) % 4 == 0 && index % PERIOD_ENTRIES >= PERIOD_ENTRIES - SHORT_ENTRIES);
}

void sim_memory_end(struct sim_server *v)
{
    load_set(v, false);
    mem_budget_release(v->process->memory.budget);
    v->process->memory.budget = NULL;
}
