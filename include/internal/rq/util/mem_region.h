/* mem_region.h — blocks that can also be freed all at once, when the code that owns them will never
 * run again: the pages of a halted node (internals/library.md, "A halt does not end the process").
 * Thread: any. */
#ifndef RQ_UTIL_MEM_REGION_H
#define RQ_UTIL_MEM_REGION_H

#include <rq/util/mem.h>

struct mem_region;

struct mem_region *mem_region_create(void) MUST_USE;
/* Frees the remaining blocks. No thread may use r or them any more. r may be NULL. */
void mem_region_destroy(struct mem_region *r);
/* The blocks that this thread allocates from now on belong to r. NULL, as at first: to no region. */
void mem_region_join(struct mem_region *r);

/* Like the functions of mem.h. Only mem_region_free frees such a block, on any thread. */
void *mem_region_zalloc(size_t len) MUST_USE;
void *mem_region_must_zalloc(size_t len) MUST_USE;
void mem_region_free(void *p); /* p may be NULL */

#endif
