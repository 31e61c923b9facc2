/* mem_region.c — a header before each block links it to its group. A block without a group needs no
 * lock. */
#include <rq/util/mem_region.h>

#include <pthread.h>
#include <rq/util/assert.h>
#include <rq/util/list.h>

struct mem_group {
    pthread_mutex_t mutex;
    struct list blocks;
};

struct header {
    _Alignas(max_align_t) struct list link;
    struct mem_group *group; /* NULL: link is unused */
};

static _Thread_local struct mem_group *joined; /* allowed global: allocations have no context */

struct mem_group *mem_group_create(void)
{
    struct mem_group *g = mem_must_alloc(sizeof(*g));

    *g = (struct mem_group){.mutex = PTHREAD_MUTEX_INITIALIZER};
    list_init(&g->blocks);
    return g;
}

void mem_group_destroy(struct mem_group *g)
{
    if (!g)
        return;
    ASSERT(joined != g);
    for (struct list *l = g->blocks.next, *next; l != &g->blocks; l = next) {
        next = l->next;
        mem_free(LIST_ENTRY(l, struct header, link));
    }
    (void)pthread_mutex_destroy(&g->mutex);
    mem_free(g);
}

void mem_group_join(struct mem_group *g)
{
    joined = g;
}

static void *block_of(struct header *h)
{
    if (!h)
        return NULL;
    h->group = joined;
    if (h->group) {
        (void)pthread_mutex_lock(&h->group->mutex);
        list_push_back(&h->group->blocks, &h->link);
        (void)pthread_mutex_unlock(&h->group->mutex);
    }
    return h + 1;
}

void *mem_group_zalloc(size_t len)
{
    return block_of(mem_zalloc(sizeof(struct header) + len));
}

void *mem_group_must_zalloc(size_t len)
{
    return block_of(mem_must_zalloc(sizeof(struct header) + len));
}

void mem_group_free(void *p)
{
    if (!p)
        return;
    struct header *h = (struct header *)p - 1;
    if (h->group) {
        (void)pthread_mutex_lock(&h->group->mutex);
        list_remove(&h->link);
        (void)pthread_mutex_unlock(&h->group->mutex);
    }
    mem_free(h);
}
