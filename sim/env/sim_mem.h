/* sim_mem — one memory pool per node incarnation, for rq/util/mem.h.
 *
 * Linking this file replaces the allocator of the program before main(). Every block belongs to the
 * pool that was current at its allocation. A crash frees the whole pool; after a clean shutdown the
 * pool should be empty. Blocks that are allocated without a current pool belong to the process
 * (start of SQLite, tests, oracles).
 *
 * The simulator uses malloc directly, so it never changes a pool. */
#ifndef SIM_MEM_H
#define SIM_MEM_H

#include <stddef.h>
#include <stdint.h>

struct sim_pool;

/* strict: blocks may be freed only while this pool is current (hosts); otherwise also without a
 * current pool. */
struct sim_pool *sim_pool_create(uint8_t fill, bool strict);
void sim_pool_drop(struct sim_pool *p); /* frees every block, then the pool; p may be NULL */
size_t sim_pool_live_blocks(const struct sim_pool *p);
size_t sim_pool_live_bytes(const struct sim_pool *p);
uint64_t sim_pool_allocs(const struct sim_pool *p); /* total number of allocations */
/* After k - 1 more allocations of any kind, the next one that may fail (mem_alloc, mem_zalloc,
 * mem_realloc, mem_strdup) returns NULL once. 0: off. */
void sim_pool_fail_at(struct sim_pool *p, uint64_t k);

/* Calls fn for each block that does not come from mem_realloc. fn may change its bytes. */
void sim_pool_each(struct sim_pool *p, void (*fn)(void *ctx, uint8_t *bytes, size_t len),
                   void *ctx);

/* Make p the current pool (NULL: none). Returns the previous one. */
struct sim_pool *sim_pool_switch(struct sim_pool *p);
struct sim_pool *sim_pool_current(void);

#endif
