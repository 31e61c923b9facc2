/* mem_budget_create.c — gives a budget its page cache. The allocator calls the budget, and the cache
 * allocates, so mem_budget.c reaches the cache only through the functions that are set here. */
#include <rq/util/mem_budget.h>

struct mem_budget *mem_budget_create(const struct mem_plan *plan)
{
    if (plan->limit == 0)
        return NULL;
    struct mem_budget *b = mem_must_zalloc(sizeof(*b));
    b->plan = *plan;
    b->cache = page_cache_create(plan->page_cache);
    b->cache_resize = page_cache_resize;
    b->cache_destroy = page_cache_destroy;
    b->held = MEM_OWNER_BYTES;
    b->of_node.budget = b;
    return b;
}
