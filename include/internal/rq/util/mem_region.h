/* mem_region.h — blocks that can also be freed all at once, when the code that owns them will never
 * run again: the pages of a halted node (docs/decisions/0061). Thread: any. */
#ifndef RQ_UTIL_MEM_GROUP_H
#define RQ_UTIL_MEM_GROUP_H

#include <rq/util/mem.h>

struct mem_group;

struct mem_group *mem_group_create(void) MUST_USE;
/* Frees the remaining blocks. No thread may use g or them any more. g may be NULL. */
void mem_group_destroy(struct mem_group *g);
/* The blocks that this thread allocates from now on belong to g. NULL, as at first: to no group. */
void mem_group_join(struct mem_group *g);

/* Like the functions of mem.h. Only mem_group_free frees such a block, on any thread. */
void *mem_group_zalloc(size_t len) MUST_USE;
void *mem_group_must_zalloc(size_t len) MUST_USE;
void mem_group_free(void *p); /* p may be NULL */

#endif
