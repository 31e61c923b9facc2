/* mem.c — memory allocation, with fault injection for tests and a replaceable allocator for the
 * simulator. */
#include <rq/util/assert.h>
#include <rq/util/fatal.h>
#include <rq/util/mem_budget.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#ifdef __GLIBC__
#include <malloc.h>
#include <sys/mman.h>
#include <unistd.h>
#endif

enum { THREAD_CACHE_BYTES = 1024 }; /* glibc allocates blocks up to this size without a lock */
enum { MAPPED_BYTES = 32 * 1024 * 1024 };
#define BLOCK_BYTES_MAX (SIZE_MAX / 4) /* so that sums of sizes do not overflow */

static const struct mem_allocator *allocator; /* NULL: libc's */
static unsigned long fault_countdown;         /* 0: off */
static int fault_fired;

void mem_allocator_set(const struct mem_allocator *a)
{
    allocator = a;
}

int mem_is_under_test(void)
{
    return allocator != NULL || fault_countdown != 0;
}

void mem_fault_arm(unsigned long n)
{
    fault_countdown = n;
    fault_fired = 0;
}

int mem_fault_fired(void)
{
    return fault_fired;
}

static int fault_now(void)
{
    if (fault_countdown == 0 || --fault_countdown != 0)
        return 0;
    fault_fired = 1;
    return 1;
}

/* glibc maps each block of this size anew, and page faults then take most of the time of a copy
 * (internals/runtime.md, "Large requests"). The advice covers the whole mapping, or realloc could not
 * remap it. */
static void huge_pages_advise(void *p, size_t len)
{
#if defined(__GLIBC__) && defined(MADV_HUGEPAGE)
    if (len >= MAPPED_BYTES) {
        const size_t before = (uintptr_t)p % (size_t)getpagesize();
        (void)madvise((char *)p - before, before + malloc_usable_size(p), MADV_HUGEPAGE);
    }
#else
    (void)p, (void)len;
#endif
}

/* Before each block of libc's allocator. */
struct header {
    alignas(max_align_t) struct mem_account *account; /* NULL: it is not counted */
    size_t bytes;                                     /* with the header and MALLOC_BYTES */
};

/* What malloc adds to a block, on average. It is a fifth of a parsed schema. */
enum { MALLOC_BYTES = 16 };

enum { ZEROED = 1, MUST = 2 };

/* calloc leaves large blocks untouched, so that their unused pages are not resident. For small ones
 * it is slower: glibc before 2.41 does not use the cache of the thread. */
static inline void *block_new(size_t len, unsigned flags)
{
    if (!len)
        len = 1;
    const size_t bytes = len + sizeof(struct header);
    const bool untouched = (flags & ZEROED) && bytes > THREAD_CACHE_BYTES;

    if (allocator) {
        void *p = allocator->alloc(len);
        if (p && (flags & ZEROED))
            memset(p, 0, len);
        return p;
    }
    if (len > BLOCK_BYTES_MAX || !mem_scope_add(bytes + MALLOC_BYTES, !(flags & MUST)))
        return NULL;
    struct header *h = untouched ? calloc(1, bytes) : malloc(bytes);
    if (!h) {
        mem_account_remove(mem_scope_account(), bytes + MALLOC_BYTES);
        return NULL;
    }
    *h = (struct header){mem_scope_account(), bytes + MALLOC_BYTES};
    if (flags == 0)
        huge_pages_advise(h, bytes);
    if ((flags & ZEROED) && !untouched)
        memset(h + 1, 0, len);
    return h + 1;
}

/* The block moves to the account of this thread, if it has entered one. */
static void *block_resize(struct header *block, size_t len)
{
    const size_t bytes = len + MALLOC_BYTES;
    const struct header old = *block;
    struct mem_account *account = mem_scope_account();
    const size_t smaller = bytes < old.bytes ? bytes : old.bytes;
    const size_t kept = account == old.account ? smaller : 0;

    if (!mem_scope_add(bytes - kept, bytes > old.bytes))
        return NULL;
    struct header *h = realloc(block, len);
    if (!h) {
        mem_account_remove(account, bytes - kept);
        return NULL;
    }
    mem_account_remove(old.account, old.bytes - kept);
    *h = (struct header){account, bytes};
    huge_pages_advise(h, len);
    return h + 1;
}

void *mem_alloc(size_t len)
{
    return fault_now() ? NULL : block_new(len, 0);
}

void *mem_zalloc(size_t len)
{
    return fault_now() ? NULL : block_new(len, ZEROED);
}

void *mem_realloc(void *p, size_t len)
{
    if (!len)
        len = 1;
    if (fault_now() || len > BLOCK_BYTES_MAX)
        return NULL;
    if (allocator)
        return allocator->realloc(p, len);
    if (!p)
        return block_new(len, 0);
    struct header *h = (struct header *)p - 1;
    if (!h->account || mem_scope_account())
        return block_resize(h, len + sizeof(*h));
    const struct mem_scope outer = mem_enter(h->account, MEM_COUNTED);
    p = block_resize(h, len + sizeof(*h));
    (void)mem_leave(outer);
    return p;
}

void mem_free(void *p)
{
    if (p && allocator) {
        allocator->free(p);
    } else if (p) {
        const struct header h = ((struct header *)p)[-1];
        free((struct header *)p - 1);
        mem_account_remove(h.account, h.bytes);
    }
}

/* glibc raises both thresholds by itself, up to 32 and 64 MB, and the second applies to each thread. */
void mem_tune(uint64_t limit_bytes)
{
#ifdef __GLIBC__
    const uint64_t bytes = limit_bytes / 256;

    if (bytes > 0 && bytes < MAPPED_BYTES) {
        (void)mallopt(M_MMAP_THRESHOLD, (int)bytes);
        (void)mallopt(M_TRIM_THRESHOLD, (int)bytes);
    }
#else
    (void)limit_bytes;
#endif
}

void mem_trim(void)
{
#ifdef __GLIBC__
    if (!allocator)
        (void)malloc_trim(0);
#endif
}

void mem_wipe(void *p, size_t len)
{
    memset(p, 0, len);
    __asm__ volatile("" : : "r"(p) : "memory");
}

static void *mem_must(void *p)
{
    if (!p)
        fatal_abort("out of memory");
    return p;
}

char *mem_must_strdup(const char *s)
{
    size_t len = strlen(s) + 1;

    return memcpy(mem_must_alloc(len), s, len);
}

void *mem_must_alloc(size_t len)
{
    return mem_must(block_new(len, MUST));
}

void *mem_must_zalloc(size_t len)
{
    return mem_must(block_new(len, ZEROED | MUST));
}

char *mem_strdup(const char *s)
{
    size_t len = strlen(s) + 1;
    char *copy = mem_alloc(len);
    if (copy)
        memcpy(copy, s, len);
    return copy;
}

enum { ARENA_CHUNK_BYTES = THREAD_CACHE_BYTES - 48, ARENA_ALIGN = 16 };

struct arena_chunk {
    struct arena_chunk *next;
    size_t cap;
    size_t used;
    uint8_t pad_[8]; /* keeps bytes[] 16-byte aligned */
    uint8_t bytes[];
};

void arena_init(struct arena *a, size_t max_bytes)
{
    a->chunks = NULL;
    a->used_bytes = 0;
    a->max_bytes = max_bytes;
}

static struct arena_chunk *arena_grow(struct arena *a, size_t len)
{
    size_t cap = len > ARENA_CHUNK_BYTES ? len : ARENA_CHUNK_BYTES;
    struct arena_chunk *c = mem_alloc(sizeof(*c) + cap);
    if (!c)
        return NULL;
    c->cap = cap;
    c->used = 0;
    c->next = a->chunks;
    a->chunks = c;
    return c;
}

void *arena_alloc(struct arena *a, size_t len)
{
    struct arena_chunk *c = a->chunks;

    if (len > a->max_bytes || a->used_bytes > a->max_bytes - len)
        return NULL;
    size_t rounded = (len + ARENA_ALIGN - 1) & ~(size_t)(ARENA_ALIGN - 1);
    if (!c || c->cap - c->used < rounded)
        c = arena_grow(a, rounded);
    if (!c)
        return NULL;
    void *p = c->bytes + c->used;
    c->used += rounded;
    a->used_bytes += len;
    return p;
}

char *arena_dup(struct arena *a, const void *bytes, size_t len)
{
    char *p = arena_alloc(a, len + 1);
    if (!p)
        return NULL;
    if (len)
        memcpy(p, bytes, len);
    p[len] = '\0';
    return p;
}

static void arena_drop(struct arena *a, struct arena_chunk *keep)
{
    struct arena_chunk *c = a->chunks;
    while (c) {
        struct arena_chunk *next = c->next;
        if (c != keep)
            mem_free(c);
        c = next;
    }
    a->chunks = keep;
    a->used_bytes = 0;
}

void arena_reset(struct arena *a)
{
    struct arena_chunk *keep = a->chunks;
    if (keep && keep->cap != ARENA_CHUNK_BYTES)
        keep = NULL;
    arena_drop(a, keep);
    if (keep) {
        keep->used = 0;
        keep->next = NULL;
    }
}

void arena_fini(struct arena *a)
{
    arena_drop(a, NULL);
}
