/* platform/limits.h — what the operating system lets this process use. Any thread. */
#ifndef RQ_PLATFORM_LIMITS_H
#define RQ_PLATFORM_LIMITS_H

#include <stdint.h>

/* Both look at the control groups of the process and at their ancestors. root: the directory that
 * contains proc and sys; "" except in tests. */

/* Returns the lowest memory limit in bytes, at least 1; UINT64_MAX: there is none; 0: a file cannot be
 * read at the moment. */
uint64_t platform_memory_limit(const char *root);
/* Returns how many processors the affinity allows and the quota keeps busy, rounded up; at least 1. */
uint32_t platform_cpu_count(const char *root);

#endif
