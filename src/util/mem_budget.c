/* mem_budget.c — counts the memory of a node, and decides which allocations are refused.
 *
 * An account must leave as much free as it has. So each gets at most half of what the others leave,
 * and there is room for the copy that sending its result needs. */
#include <rq/util/mem_budget.h>

#include <rq/util/assert.h>
#include <rq/util/clamp.h>

enum { PROBES = 8 };

/* Allowed global: allocations have no context. */
static thread_local struct {
    struct mem_scope scope;
    int64_t uncounted; /* allocated minus freed, since the account was last updated */
} current;

/* Frees the budget when its owner has released it, and its last block is freed. */
static void held_add(struct mem_budget *b, int64_t bytes)
{
    if (atomic_fetch_add(&b->held, bytes) + bytes != 0)
        return;
    b->of_pool.destroy(b->pool);
    mem_free(b);
}

void mem_budget_release(struct mem_budget *b)
{
    if (!b)
        return;
    b->of_pool.remove_all(b->pool);
    held_add(b, -MEM_OWNER_BYTES);
}

struct mem_account *mem_budget_account(struct mem_budget *b, uint64_t key)
{
    struct mem_account *least = NULL;

    if (!b)
        return NULL;
    for (uint64_t i = 0; i < PROBES; i++) {
        struct mem_account *a = &b->accounts[(key % MEM_ACCOUNTS + i * 61) % MEM_ACCOUNTS];
        if (!a->budget) {
            a->budget = b;
            a->key = key;
        }
        if (a->key == key)
            return a;
        if (!least || a->bytes < least->bytes)
            least = a;
    }
    least->key = key;
    return least;
}

/* A block can be freed before the thread that has allocated it updates the account. */
static uint64_t at_least_zero(int64_t bytes)
{
    return bytes > 0 ? (uint64_t)bytes : 0;
}

uint64_t mem_budget_work(const struct mem_budget *b)
{
    return at_least_zero(b->held - MEM_OWNER_BYTES);
}

/* Returns the bytes that all accounts together may use. That is never nothing,
 * because a node whose pages fill the budget must still read and delete. */
static uint64_t work_max(const struct mem_budget *b)
{
    const uint64_t pages = b->pages + b->changed, least = b->plan.least_work;

    return pages + least < b->plan.budget ? b->plan.budget - pages : least;
}

bool mem_budget_is_short(const struct mem_budget *b)
{
    return b && mem_budget_work(b) > work_max(b) / 3;
}

uint64_t mem_budget_cache_max(const struct mem_budget *b, uint64_t wanted)
{
    return b ? min_u64(wanted, (work_max(b) - min_u64(work_max(b), mem_budget_work(b))) / 4)
             : wanted;
}

/* One account gets at most a half; the rest of the 9/16 is a margin. */
static bool work_exceeds_one_share(const struct mem_budget *b)
{
    return mem_budget_work(b) > work_max(b) / 16 * 9;
}

/* Even if a connection with its cache takes twice the size of its schema, two of them leave a
 * third of the largest share for requests. */
bool mem_budget_keeps_two_schemas(const struct mem_budget *b, uint64_t schema_bytes)
{
    return schema_bytes <= work_max(b) / 12 && !work_exceeds_one_share(b);
}

/* Reading a schema for each request is slow. So ordinary schemas are kept until the work exceeds what
 * one account can cause. */
bool mem_budget_frees_schema(const struct mem_budget *b, uint64_t schema_bytes)
{
    enum { ALWAYS_KEPT_BYTES = 128 * 1024 };

    return schema_bytes > b->plan.kept_schema ||
           (schema_bytes > ALWAYS_KEPT_BYTES && work_exceeds_one_share(b));
}

static uint64_t bytes_in_use(const struct mem_budget *b)
{
    return b->pages + b->changed + mem_budget_work(b);
}

/* Returns the room for pages that could also be in a file. It ends well below the budget, because malloc
 * keeps memory that is not counted. */
static uint64_t spare_room(const struct mem_budget *b)
{
    const uint64_t max = b->plan.budget / 4 * 3;

    return max - min_u64(max, bytes_in_use(b));
}

static uint64_t cache_room(const struct mem_budget *b)
{
    return min_u64(spare_room(b), b->plan.page_cache);
}

void mem_budget_fit_cache(struct mem_budget *b)
{
    const uint64_t freed = b->of_pool.resize(b->pool, cache_room(b));

    if (freed > 0)
        b->freed += freed;
}

/* Makes room after pages or work have grown: shrinks the cache, and returns freed memory to the system.
 * malloc keeps that for the thread that has used it, so it is not free for the others. It also keeps
 * memory that was never counted, so this begins well below the budget. */
static void room_make(struct mem_budget *b)
{
    mem_budget_fit_cache(b);
    const uint64_t freed = b->freed;
    if (freed <= b->plan.limit / 32)
        return;
    const uint64_t resident = bytes_in_use(b) + cache_room(b) + freed;
    if (resident <= b->plan.limit / 8 * 5)
        return;
    if (atomic_exchange(&b->freed, 0) >= freed) /* else another thread has just done it */
        mem_trim();
}

void mem_budget_replan(struct mem_budget *b, const struct mem_plan *plan)
{
    const bool shrinks = plan->limit < b->plan.limit;

    ASSERT(plan->limit > 0);
    b->plan.limit = plan->limit;
#define SHARE_SET(name) b->plan.name = plan->name;
    MEM_PLAN_SHARES(SHARE_SET)
#undef SHARE_SET
    mem_budget_fit_cache(b);
    if (shrinks)
        mem_trim();
}

/* ---- pages ----------------------------------------------------------------------------------- */

uint64_t mem_budget_pages_max(const struct mem_budget *b)
{
    return at_least_zero((int64_t)b->plan.budget - (int64_t)(b->changed + mem_budget_work(b)));
}

bool mem_budget_pages_add(struct mem_budget *b, uint64_t bytes, uint64_t max)
{
    uint64_t pages = b->pages;

    do {
        if (pages + bytes > max)
            return false;
    } while (!atomic_compare_exchange_weak(&b->pages, &pages, pages + bytes));
    room_make(b);
    return true;
}

void mem_budget_pages_remove(struct mem_budget *b, uint64_t bytes)
{
    const uint64_t before = atomic_fetch_sub(&b->pages, bytes);

    ASSERT(before >= bytes);
}

bool mem_budget_changed_add(struct mem_budget *b, uint64_t bytes, bool may_fail)
{
    if (may_fail && (b->changed + bytes > b->plan.changed_pages || bytes > spare_room(b)))
        return false;
    b->changed += bytes;
    room_make(b);
    return true;
}

void mem_budget_changed_remove(struct mem_budget *b, uint64_t bytes)
{
    const uint64_t before = atomic_fetch_sub(&b->changed, bytes);

    ASSERT(before >= bytes);
}

/* ---- work ------------------------------------------------------------------------------------ */

static void account_add(struct mem_account *a, int64_t bytes)
{
    /* Most smaller blocks are used again at once. Chunks of arenas can be freed by the thousand. */
    enum { RETURNED_BYTES_MIN = 1024 };

    if (bytes <= -RETURNED_BYTES_MIN)
        a->budget->freed += (uint64_t)-bytes;
    a->bytes += bytes;
    held_add(a->budget, bytes);
}

static void account_update(void)
{
    if (current.scope.account && current.uncounted != 0)
        account_add(current.scope.account, current.uncounted);
    current.scope.bytes += current.uncounted;
    current.uncounted = 0;
}

struct mem_scope mem_enter(struct mem_account *a, enum mem_mode mode)
{
    account_update();
    const struct mem_scope outer = current.scope;
    current.scope = (struct mem_scope){.account = a, .mode = mode};
    return outer;
}

bool mem_leave(struct mem_scope outer)
{
    const bool refused = current.scope.refused;

    account_update();
    current.scope = outer;
    return refused;
}

void mem_mode_set(enum mem_mode mode)
{
    current.scope.mode = mode;
    if (mode == MEM_LIMITED) {
        current.scope.refused = false;
        current.scope.too_large = false;
    }
}

bool mem_was_refused(void)
{
    return current.scope.refused;
}

bool mem_refusal_is_final(void)
{
    return current.scope.too_large;
}

static void refusal_count(struct mem_account *a)
{
    a->budget->last_refused = a;
    a->budget->refusals++;
}

void mem_refusal_note(void)
{
    struct mem_account *a = current.scope.account;

    if (!a || current.scope.refused)
        return;
    current.scope.refused = true;
    refusal_count(a);
}

/* Returns true if the account may grow by `more` bytes. held: the value of mem_budget.held. */
static bool share_allows(const struct mem_account *a, int64_t held, int64_t more)
{
    const struct mem_budget *b = a->budget;
    const uint64_t own = at_least_zero(a->bytes + more);
    const uint64_t all = at_least_zero(held - MEM_OWNER_BYTES + more);
    const uint64_t max = work_max(b), small = b->plan.small_work;

    if (all + own <= max) /* it leaves as much free as it has */
        return true;
    /* Work that is only counted can fill the budget. Small accounts then use a part of the reserve. */
    if (own <= small && all <= max + small)
        return true;
    return own < MEM_STEP_BYTES;
}

bool mem_account_admits(struct mem_account *a, size_t len)
{
    if (!a || share_allows(a, a->budget->held, (int64_t)len))
        return true;
    refusal_count(a);
    return false;
}

/* Charges an allocation to the account of this thread. Returns false if it is refused. */
NOINLINE static bool step_take(int64_t bytes, bool may_fail)
{
    struct mem_account *a = current.scope.account;

    account_update();
    int64_t held = a->budget->held;
    do {
        if (may_fail && current.scope.mode != MEM_COUNTED && !share_allows(a, held, bytes)) {
            /* With nearly half of the budget, the same work would also fail on an idle node. */
            if (at_least_zero(current.scope.bytes + bytes) > a->budget->plan.budget / 16 * 7)
                current.scope.too_large = true;
            mem_refusal_note();
            return false;
        }
    } while (!atomic_compare_exchange_weak(&a->budget->held, &held, held + bytes));
    a->bytes += bytes;
    current.scope.bytes += bytes;
    room_make(a->budget);
    return true;
}

struct mem_account *mem_scope_account(void)
{
    return current.scope.account;
}

bool mem_scope_add(size_t len, bool may_fail)
{
    if (!current.scope.account)
        return true;
    if (current.uncounted + (int64_t)len >= MEM_STEP_BYTES || current.scope.mode == MEM_STRICT)
        return step_take((int64_t)len, may_fail);
    current.uncounted += (int64_t)len;
    return true;
}

void mem_account_remove(struct mem_account *a, size_t len)
{
    if (!a || len == 0)
        return;
    if (a != current.scope.account) {
        account_add(a, -(int64_t)len);
        return;
    }
    current.uncounted -= (int64_t)len;
    if (current.uncounted <= -MEM_STEP_BYTES)
        account_update();
}
