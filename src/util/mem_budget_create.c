/* mem_budget_create.c — gives a budget its pool of pages. The allocator calls the budget, and the pool
 * allocates, so mem_budget.c reaches the pool only through the functions that are set here. */
#include <rq/util/mem_budget.h>

struct mem_budget *mem_budget_create(const struct mem_plan *plan)
{
    if (plan->limit == 0)
        return NULL;
    struct mem_budget *b = mem_must_zalloc(sizeof(*b));
    b->plan = *plan;
    b->pool = page_pool_create(plan->page_cache);
    b->of_pool.resize = page_pool_resize;
    b->of_pool.remove_all = page_pool_remove_all;
    b->of_pool.destroy = page_pool_destroy;
    b->held = MEM_OWNER_BYTES;
    b->of_node.budget = b;
    return b;
}
