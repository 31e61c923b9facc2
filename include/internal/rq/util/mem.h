/* mem.h — all allocations of the program, so that tests can make the n-th one fail, and the
 * simulator can release all memory of a crashed node at once.
 *
 * Thread: any. mem_alloc and mem_realloc return NULL if memory is short. For a client's request
 * this becomes ERR_NOMEM. Where the program cannot continue without the memory (start, outputs of
 * Raft), use the mem_must_ functions, which abort the process. */
#ifndef RQ_UTIL_MEM_H
#define RQ_UTIL_MEM_H

#include <rq/util/err.h>
#include <stdckdint.h>
#include <stddef.h>
#include <stdint.h>

/* Returns the size of an array. If that overflows, it returns a size that no allocation can have. */
static inline size_t mem_array_bytes(uint64_t count, size_t element_bytes)
{
    size_t bytes;

    return ckd_mul(&bytes, count, element_bytes) ? SIZE_MAX / 2 : bytes;
}

/* Uninitialised bytes; len may be 0 (then a unique pointer). NULL if memory is short. Free with
 * mem_free. */
void *mem_alloc(size_t len) MUST_USE;
/* The same, initialised with zeros. */
void *mem_zalloc(size_t len) MUST_USE;
/* As realloc; p may be NULL. After a failure p is unchanged and still owned by the caller. */
void *mem_realloc(void *p, size_t len) MUST_USE;
void mem_free(void *p); /* p may be NULL */
/* Return freed memory to the operating system, which malloc would keep. Takes about 0.1 ms per MB
 * returned. Any thread. */
void mem_trim(void);
/* Overwrites a secret with zeros. Unlike with memset, the compiler cannot omit that. */
void mem_wipe(void *p, size_t len);
void *mem_must_alloc(size_t len) MUST_USE;
void *mem_must_zalloc(size_t len) MUST_USE;
/* Copy of a NUL-terminated string; NULL if memory is short. Free with mem_free. */
char *mem_strdup(const char *s) MUST_USE;
char *mem_must_strdup(const char *s) MUST_USE;

/* Fault injection for single-threaded unit tests: the n-th mem_alloc, mem_zalloc, mem_realloc or
 * mem_strdup from now on returns NULL (n >= 1), once. 0: off. mem_fault_fired returns 1 after that
 * has happened. */
void mem_fault_arm(unsigned long n);
int mem_fault_fired(void);

/* Replace the allocator of the process; NULL: libc's. The simulator uses one memory pool per start
 * of a node. Memory must be freed with the allocator that returned it. */
struct mem_allocator {
    void *(*alloc)(size_t len);
    void *(*realloc)(void *p, size_t len);
    void (*free)(void *p);
};
void mem_allocator_set(const struct mem_allocator *a);
int mem_is_under_test(void); /* 1: the allocator is replaced, or a fault is armed */

/* Arena: many small allocations that are freed together. Not thread-safe. */
struct arena_chunk;
struct arena {
    struct arena_chunk *chunks; /* newest first; private */
    size_t used_bytes;          /* allocated so far */
    size_t max_bytes;           /* limit of used_bytes */
};
void arena_init(struct arena *a, size_t max_bytes);
/* 16-byte aligned, uninitialised; NULL if memory is short or max_bytes would be exceeded. Valid
 * until arena_reset or arena_fini. */
void *arena_alloc(struct arena *a, size_t len) MUST_USE;
/* Copy of len bytes, with a NUL appended. NULL as above. */
char *arena_dup(struct arena *a, const void *bytes, size_t len) MUST_USE;
void arena_reset(struct arena *a); /* frees all allocations; may keep one chunk for reuse */
void arena_fini(struct arena *a);

#endif
