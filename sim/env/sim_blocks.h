/* sim_blocks — malloc with free lists for each size. The simulator and SQLite allocate and free
 * millions of them, often thousands at a time, which is more than glibc keeps in its own lists.
 * Builds with sanitizers use malloc only, so that a use after free is still found. */
#ifndef SIM_BLOCKS_H
#define SIM_BLOCKS_H

#include <stddef.h>

/* Returns len > 0 bytes that are not initialised, or NULL. */
void *sim_block_alloc(size_t len);
/* Returns len > 0 zeros. Faster than calloc, which glibc serves without its lists. */
void *sim_block_must_zalloc(size_t len);
/* len: as it was requested. */
void sim_block_free(void *block, size_t len);
/* Like realloc; block must not be NULL. */
void *sim_block_resize(void *block, size_t len, size_t new_len);

/* For a process that runs many seeds: its free blocks are spread over more pages than the TLB
 * holds. */
void sim_blocks_use_huge_pages(void);

#endif
