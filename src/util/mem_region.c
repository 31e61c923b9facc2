/* mem_region.c — a header before each block links it to its region. A block without a region needs no
 * lock. */
#include <rq/util/mem_region.h>

#include <pthread.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>

struct mem_region {
    pthread_mutex_t mutex;
    struct list blocks;
};

struct header {
    alignas(max_align_t) struct list link;
    struct mem_region *region; /* NULL: link is unused */
};

static thread_local struct mem_region *joined; /* allowed global: allocations have no context */

struct mem_region *mem_region_create(void)
{
    struct mem_region *r = mem_must_alloc(sizeof(*r));

    *r = (struct mem_region){.mutex = PTHREAD_MUTEX_INITIALIZER};
    list_init(&r->blocks);
    return r;
}

void mem_region_destroy(struct mem_region *r)
{
    if (!r)
        return;
    ASSERT(joined != r);
    for (struct list *l = r->blocks.next, *next; l != &r->blocks; l = next) {
        next = l->next;
        mem_free(LIST_ENTRY(l, struct header, link));
    }
    (void)pthread_mutex_destroy(&r->mutex);
    mem_free(r);
}

void mem_region_join(struct mem_region *r)
{
    joined = r;
}

static void *block_of(struct header *h)
{
    if (!h)
        return NULL;
    h->region = joined;
    if (h->region) {
        (void)pthread_mutex_lock(&h->region->mutex);
        list_push_back(&h->region->blocks, &h->link);
        (void)pthread_mutex_unlock(&h->region->mutex);
    }
    return h + 1;
}

void *mem_region_zalloc(size_t len)
{
    return block_of(mem_zalloc(sizeof(struct header) + len));
}

void *mem_region_must_zalloc(size_t len)
{
    return block_of(mem_must_zalloc(sizeof(struct header) + len));
}

void mem_region_free(void *p)
{
    if (!p)
        return;
    struct header *h = (struct header *)p - 1;
    if (h->region) {
        (void)pthread_mutex_lock(&h->region->mutex);
        list_remove(&h->link);
        (void)pthread_mutex_unlock(&h->region->mutex);
    }
    mem_free(h);
}
