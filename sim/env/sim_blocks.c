/* sim_blocks.c — one free list for each size class: multiples of 32 bytes for small blocks, then four
 * classes for each power of two. Each block comes from malloc. Those of a class are never returned to
 * libc. */
#include "env/sim_blocks.h"
#include <malloc.h>
#include <rq/util/assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#ifdef RQ_SANITIZED
enum { LISTED_BYTES_MAX = 0 };

/* A simulated crash frees what the host got from mem. wslay allocates with malloc. */
__attribute__((visibility("default"))) const char *__lsan_default_suppressions(void);
const char *__lsan_default_suppressions(void)
{
    return "leak:wslay_\n";
}
#else
enum { LISTED_BYTES_MAX = 2 * 1024 * 1024 };
#endif

enum { SMALL_STEP = 32, SMALL_BYTES_MAX = 8192, SMALL_LISTS = SMALL_BYTES_MAX / SMALL_STEP + 1 };
enum { LISTS = SMALL_LISTS + 4 * 8 }; /* up to 2 MiB */

/* Linked through the first bytes of the blocks. Only the main thread uses them;
 * some unit tests have more threads. Thread-local lists would be copied for each fiber. */
static void *free_lists[LISTS];
/* Without volatile, clang 14 turns the assignment below into the initial value for all threads. */
static thread_local volatile bool is_main_thread;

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

struct size_class {
    size_t list;
    size_t bytes; /* of each of its blocks */
};

static struct size_class class_of(size_t len)
{
    if (len <= SMALL_BYTES_MAX) {
        const size_t steps = (len + SMALL_STEP - 1) / SMALL_STEP;
        return (struct size_class){steps, steps * SMALL_STEP};
    }
    size_t list = SMALL_LISTS, power = SMALL_BYTES_MAX;
    for (; 2 * power < len; power *= 2)
        list += 4;
    const size_t quarters = (len - power - 1) / (power / 4);
    return (struct size_class){list + quarters, power + (quarters + 1) * (power / 4)};
}

void *sim_block_alloc(size_t len)
{
    if (len > LISTED_BYTES_MAX)
        return malloc(len);
    const struct size_class c = class_of(len);
    void *block = is_main_thread ? free_lists[c.list] : NULL;

    if (!block)
        return malloc(c.bytes);
    free_lists[c.list] = *(void **)block;
    __builtin_prefetch(free_lists[c.list], 1);
    return block;
}

void *sim_block_must_zalloc(size_t len)
{
    void *block = sim_block_alloc(len);

    ASSERT(block);
    return memset(block, 0, len);
}

void sim_block_free(void *block, size_t len)
{
    if (len > LISTED_BYTES_MAX || !is_main_thread) {
        free(block);
        return;
    }
    const size_t list = class_of(len).list;
    *(void **)block = free_lists[list];
    free_lists[list] = block;
}

void *sim_block_resize(void *block, size_t len, size_t new_len)
{
    if (new_len > LISTED_BYTES_MAX)
        return realloc(block, new_len);
    if (len <= LISTED_BYTES_MAX && class_of(len).list == class_of(new_len).list)
        return block;
    void *moved = sim_block_alloc(new_len);
    if (moved) {
        memcpy(moved, block, len < new_len ? len : new_len);
        sim_block_free(block, len);
    }
    return moved;
}
