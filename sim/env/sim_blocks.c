/* sim_blocks.c — one free list for each multiple of 32 bytes. Each block comes from malloc, so
 * realloc accepts it. Small blocks are never returned to libc. */
#include "env/sim_blocks.h"
#include <malloc.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#ifdef RQ_SANITIZED
enum { STEP = 1, LISTS = 1 }; /* no block is small */

/* A simulated crash frees what the host got from mem. wslay allocates with malloc. */
__attribute__((visibility("default"))) const char *__lsan_default_suppressions(void);
const char *__lsan_default_suppressions(void)
{
    return "leak:wslay_\n";
}
#else
enum { STEP = 32, LISTS = 160 }; /* includes a page with its headers */
#endif

/* Linked through the first bytes of the blocks. Only the main thread uses them;
 * some unit tests have more threads. Thread-local lists would be copied for each fiber. */
static void *free_lists[LISTS];
static _Thread_local bool is_main_thread;

__attribute__((constructor)) static void main_thread_mark(void)
{
    is_main_thread = true;
}

void sim_blocks_use_huge_pages(void)
{
#if defined(__GLIBC__) && !defined(RQ_SANITIZED)
    enum { HEAP_BYTES = 512 * 1024 * 1024, PAGE_BYTES = 4096 };

    /* The heap grows once, and keeps the advice after the block is freed. */
    (void)mallopt(M_MMAP_MAX, 0);
    (void)mallopt(M_TRIM_THRESHOLD, -1);
    void *heap = aligned_alloc(PAGE_BYTES, HEAP_BYTES);
    if (heap)
        (void)madvise(heap, HEAP_BYTES, MADV_HUGEPAGE);
    free(heap);
#endif
}

static size_t steps_of(size_t len)
{
    return (len + STEP - 1) / STEP;
}

void *sim_block_alloc(size_t len)
{
    size_t steps = steps_of(len);
    void *block = steps < LISTS && is_main_thread ? free_lists[steps] : NULL;

    if (!block)
        return malloc(steps * STEP);
    free_lists[steps] = *(void **)block;
    __builtin_prefetch(free_lists[steps], 1);
    return block;
}

void sim_block_free(void *block, size_t len)
{
    size_t steps = steps_of(len);

    if (steps >= LISTS || !is_main_thread) {
        free(block);
        return;
    }
    *(void **)block = free_lists[steps];
    free_lists[steps] = block;
}

void *sim_block_resize(void *block, size_t len, size_t new_len)
{
    if (steps_of(new_len) >= LISTS)
        return realloc(block, steps_of(new_len) * STEP);
    void *moved = sim_block_alloc(new_len);
    if (moved) {
        memcpy(moved, block, len < new_len ? len : new_len);
        sim_block_free(block, len);
    }
    return moved;
}
