/* mem_budget.h — the memory budget of one node, and the share of each database
 * (internals/runtime.md, "The memory budget").
 *
 *   limit of the process = reserve + plan.budget        plan.budget >= pages + changed + work + cache
 *
 * Work is what threads allocate through mem.h while they have entered an account. A block counts until
 * it is freed, by any thread. The other three are in the pool of pages. `pages` are those of the database
 * in memory, and `changed` those that a database on disk has not written to its file yet. Their owners
 * count both before they store them. The cache, which has copies from files, shrinks when the others need
 * its room. With a replaced allocator (mem_allocator_set) no work is counted.
 *
 * All sizes are in bytes. Thread: any, unless stated. */
#ifndef RQ_UTIL_MEM_BUDGET_H
#define RQ_UTIL_MEM_BUDGET_H

#include <rq/util/mem.h>
#include <rq/util/mem_plan.h>
#include <rq/util/page_pool.h>
#include <stdatomic.h>
#include <stdint.h>

enum {
    MEM_ACCOUNTS = 4093,
    /* A thread updates its account after this much; only then does MEM_LIMITED refuse anything. */
    MEM_STEP_BYTES = 32 * 1024,
};

#define MEM_OWNER_BYTES (INT64_C(1) << 60)

struct mem_account {
    struct mem_budget *budget; /* NULL: never used */
    uint64_t key;              /* only for the thread that calls mem_budget_account */
    _Atomic int64_t bytes;     /* of its work */
};

struct mem_budget {
    struct mem_plan plan; /* changed only by mem_budget_replan */
    struct page_pool *pool;
    struct { /* private: see mem_budget_create.c */
        uint64_t (*resize)(struct page_pool *p, uint64_t copy_bytes_max);
        void (*remove_all)(struct page_pool *p);
        void (*destroy)(struct page_pool *p);
    } of_pool;
    _Atomic uint64_t pages, changed;
    _Atomic int64_t held;   /* private: work, plus MEM_OWNER_BYTES until mem_budget_release */
    _Atomic uint64_t freed; /* private: since memory was last returned to the system */
    _Atomic uint64_t refusals;
    struct mem_account *_Atomic last_refused; /* NULL: none */
    struct mem_account of_node;               /* work that belongs to no request */
    struct mem_account accounts[MEM_ACCOUNTS];
};

/* Makes malloc keep little freed memory, relative to the limit of the process (0: unknown). It
 * affects the whole process, so only main() may call it. */
void mem_tune(uint64_t limit_bytes);

/* plan: copied. Returns NULL if its limit is unknown. */
struct mem_budget *mem_budget_create(const struct mem_plan *plan) MUST_USE;
/* The limit of the process has changed. What is in use stays valid, and further work is refused while it
 * exceeds the new shares. plan: copied; its limit is known. One thread at a time. */
void mem_budget_replan(struct mem_budget *b, const struct mem_plan *plan);
/* No thread may use b afterwards. Its pages are freed now, and the rest with its last block. b may be
 * NULL. */
void mem_budget_release(struct mem_budget *b);
/* Returns the account with this key, valid as long as b; NULL if b is NULL. With thousands of busy
 * keys, two may have the same account. One thread at a time. */
struct mem_account *mem_budget_account(struct mem_budget *b, uint64_t key);
uint64_t mem_budget_work(const struct mem_budget *b);
/* For memory that will only be counted: returns false, and notes a refusal, if so many more bytes
 * would exceed the share of the account. a may be NULL. */
bool mem_account_admits(struct mem_account *a, size_t len);
/* Returns true if caches must not be kept. b may be NULL. */
bool mem_budget_is_short(const struct mem_budget *b);
/* While the budget is short: returns true if a connection whose schema takes so much must be closed
 * after its request. */
bool mem_budget_frees_schema(const struct mem_budget *b, uint64_t schema_bytes);
/* Returns true if the writer and the first read connection of a database stay open nevertheless. */
bool mem_budget_keeps_two_schemas(const struct mem_budget *b, uint64_t schema_bytes);

/* Gives the page cache the room that pages and work leave. Their growth does that by itself; call it at
 * intervals, so that the cache can grow again. */
void mem_budget_fit_cache(struct mem_budget *b);

/* Returns the size of a cache that one piece of work may use now: `wanted`, or less, so that it fits well
 * into a share. b may be NULL. */
uint64_t mem_budget_cache_max(const struct mem_budget *b, uint64_t wanted);

/* Returns what the work leaves for pages. */
uint64_t mem_budget_pages_max(const struct mem_budget *b);
/* Adds to the pages. Returns false, and adds nothing, if they would exceed max. */
bool mem_budget_pages_add(struct mem_budget *b, uint64_t bytes, uint64_t max);
void mem_budget_pages_remove(struct mem_budget *b, uint64_t bytes);
/* Adds to the changed pages. If may_fail, it returns false instead when they have their share, or when
 * requests need the memory. */
bool mem_budget_changed_add(struct mem_budget *b, uint64_t bytes, bool may_fail);
void mem_budget_changed_remove(struct mem_budget *b, uint64_t bytes);

/* ---- the account of this thread -------------------------------------------------------------- */

enum mem_mode {
    MEM_COUNTED, /* for work that must not fail */
    MEM_LIMITED, /* an allocation beyond the share of the account returns NULL */
    MEM_STRICT,  /* also a small one: for blocks of which a client can accumulate any number */
};
struct mem_scope {
    struct mem_account *account; /* NULL: nothing is counted */
    enum mem_mode mode;
    bool refused;   /* the budget has refused something since MEM_LIMITED was last set */
    bool too_large; /* private: see mem_refusal_is_final */
    int64_t bytes;  /* private: allocated minus freed in this scope */
};
/* Returns the outer scope, for mem_leave. a may be NULL. */
struct mem_scope mem_enter(struct mem_account *a, enum mem_mode mode) MUST_USE;
bool mem_leave(struct mem_scope outer); /* returns `refused` of the scope that ends */
void mem_mode_set(enum mem_mode mode);
bool mem_was_refused(void);
/* Returns true if this scope alone has asked for about as much as an idle node would give it. */
bool mem_refusal_is_final(void);
void mem_refusal_note(void); /* for a refusal that the caller has decided */

struct mem_account *mem_scope_account(void); /* NULL: none */

/* For mem.c. */
bool mem_scope_add(size_t len, bool may_fail);              /* false: refused, and not added */
void mem_account_remove(struct mem_account *a, size_t len); /* a may be NULL */

#endif
