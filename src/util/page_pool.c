/* page_pool.c — shards with a mutex each. The entries of a shard are numbered from 1, and their pages lie in
 * slabs. Only a few entries are unused; beyond those, the last entry fills each gap. So a shard shrinks by
 * freeing its last slabs, which leaves malloc no small holes. */
#include <rq/util/page_pool.h>

#include <pthread.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/mem_budget.h>
#include <rq/util/probe.h>
#include <string.h>

enum { SHARDS_MAX = 8, SHARD_PAGES_MIN = 256, SLAB_PAGES = 16, BUCKETS_MIN = 2 * SLAB_PAGES };
enum { SLAB_BYTES = SLAB_PAGES * PAGE_POOL_PAGE_BYTES };
enum { UNUSED_MAX = 32 }; /* enough for the versions that a batch of writes replaces */

struct entry {
    uint64_t file, version; /* file 0: the entry is unused */
    uint32_t number;
    uint32_t next; /* in its bucket; 0: none */
    uint32_t copy; /* its position in shard.copies, from 1; 0: it is held */
    bool was_read; /* since the hand last passed it */
};

struct shard {
    pthread_mutex_t mutex;
    struct page_pool *pool;
    /* These three have room for half as many entries as there are buckets, a power of two. */
    struct entry *entries;
    uint8_t **slabs;  /* each with the pages of SLAB_PAGES entries */
    uint32_t *copies; /* the entries that can be evicted */
    uint32_t *buckets;
    uint32_t bucket_count, count, copy_count;
    uint32_t unused[UNUSED_MAX], unused_count;
    uint32_t hand;   /* the position in `copies` that was last considered for eviction */
    uint32_t offers; /* while it was full */
    uint64_t hits, misses, evictions;
};

struct page_pool {
    uint32_t shard_count;
    _Atomic uint32_t shard_copies; /* the present limit of each shard */
    _Atomic uint64_t files, damaged, freed_bytes;
    struct shard shards[SHARDS_MAX];
};

/* ---- the tables of a shard: the caller holds its mutex --------------------------------------- */

static uint64_t hash_of(struct page_key key)
{
    const uint64_t golden_ratio = UINT64_C(0x9E3779B97F4A7C15);
    const uint64_t of_page = ((key.file << 32) + key.number) * golden_ratio;

    return ((of_page >> 32 ^ of_page) + key.version) * golden_ratio;
}

static struct entry *entry_at(const struct shard *s, uint32_t i)
{
    ASSERT(i > 0 && i <= s->count);
    return &s->entries[i - 1];
}

static struct page_key key_of(const struct entry *e)
{
    return (struct page_key){.file = e->file, .version = e->version, .number = e->number};
}

static uint8_t *page_at(const struct shard *s, uint32_t i)
{
    return s->slabs[(i - 1) / SLAB_PAGES] + (size_t)(i - 1) % SLAB_PAGES * PAGE_POOL_PAGE_BYTES;
}

/* Returns the link that leads to the entry with that key, or else the one that ends its bucket. */
static uint32_t *link_of(const struct shard *s, struct page_key key)
{
    uint32_t *link = &s->buckets[(hash_of(key) >> 32) & (s->bucket_count - 1)];

    while (*link != 0) {
        struct entry *e = entry_at(s, *link);
        if (e->number == key.number && e->version == key.version && e->file == key.file)
            break;
        link = &e->next;
    }
    return link;
}

static uint32_t entry_find(const struct shard *s, struct page_key key)
{
    return s->count > 0 ? *link_of(s, key) : 0;
}

static void entry_link(struct shard *s, uint32_t i)
{
    entry_at(s, i)->next = 0;
    *link_of(s, key_of(entry_at(s, i))) = i;
}

static void entry_unlink(struct shard *s, uint32_t i)
{
    uint32_t *link = link_of(s, key_of(entry_at(s, i)));

    ASSERT(*link == i);
    *link = entry_at(s, i)->next;
}

static void copies_add(struct shard *s, uint32_t i)
{
    ASSERT(entry_at(s, i)->copy == 0);
    s->copies[s->copy_count++] = i;
    entry_at(s, i)->copy = s->copy_count;
}

/* No effect on a held page. */
static void copies_remove(struct shard *s, uint32_t i)
{
    const uint32_t at = entry_at(s, i)->copy;

    if (at == 0)
        return;
    ASSERT(s->copies[at - 1] == i);
    s->copies[at - 1] = s->copies[--s->copy_count];
    entry_at(s, s->copies[at - 1])->copy = at;
    entry_at(s, i)->copy = 0;
}

/* Doubles the tables. Returns false if memory is short. */
static bool tables_grow(struct shard *s)
{
    const uint32_t count = s->bucket_count ? 2 * s->bucket_count : BUCKETS_MIN;
    uint8_t **slabs = (uint8_t **)mem_realloc(
        (void *)s->slabs, mem_array_bytes(count / 2 / SLAB_PAGES, sizeof(uint8_t *)));

    if (!slabs)
        return false;
    s->slabs = slabs;
    struct entry *entries = mem_realloc(s->entries, mem_array_bytes(count / 2, sizeof(*entries)));
    if (!entries)
        return false;
    s->entries = entries;
    uint32_t *copies = mem_realloc(s->copies, mem_array_bytes(count / 2, sizeof(*copies)));
    if (!copies)
        return false;
    s->copies = copies;
    uint32_t *buckets = mem_zalloc(mem_array_bytes(count, sizeof(*buckets)));
    if (!buckets)
        return false;
    mem_free(s->buckets);
    s->buckets = buckets;
    s->bucket_count = count;
    ASSERT(s->unused_count == 0);
    for (uint32_t i = 1; i <= s->count; i++)
        entry_link(s, i);
    return true;
}

/* ---- the memory of a shard ------------------------------------------------------------------- */

static bool slab_add(struct shard *s)
{
    const struct mem_scope outer = mem_enter(NULL, MEM_COUNTED);
    const bool has_tables = s->count < s->bucket_count / 2 || tables_grow(s);
    uint8_t *slab = has_tables ? mem_alloc(SLAB_BYTES) : NULL;

    (void)mem_leave(outer);
    if (slab)
        s->slabs[s->count / SLAB_PAGES] = slab;
    return slab != NULL;
}

/* Returns a new held entry; 0: memory is short. */
static uint32_t entry_add(struct shard *s, struct page_key key)
{
    uint32_t i = 0;

    ASSERT(key.file != 0);
    if (s->unused_count > 0)
        i = s->unused[--s->unused_count];
    else if (s->count % SLAB_PAGES != 0 || slab_add(s))
        i = ++s->count;
    else
        return 0;
    *entry_at(s, i) =
        (struct entry){.file = key.file, .version = key.version, .number = key.number};
    entry_link(s, i);
    return i;
}

static void entry_move(struct shard *s, uint32_t from, uint32_t to)
{
    entry_unlink(s, from);
    *entry_at(s, to) = *entry_at(s, from);
    memcpy(page_at(s, to), page_at(s, from), PAGE_POOL_PAGE_BYTES);
    entry_link(s, to);
    if (entry_at(s, to)->copy != 0)
        s->copies[entry_at(s, to)->copy - 1] = to;
}

/* Gives up one unused entry: the last entry if that is one, else the one to which the last one moves. */
static void shard_shrink(struct shard *s)
{
    uint32_t at = 0;

    ASSERT(s->unused_count > 0);
    while (at + 1 < s->unused_count && s->unused[at] != s->count)
        at++;
    if (s->unused[at] != s->count)
        entry_move(s, s->count, s->unused[at]);
    s->unused[at] = s->unused[--s->unused_count];
    s->count--;
    if (s->count % SLAB_PAGES != 0)
        return;
    mem_free(s->slabs[s->count / SLAB_PAGES]);
    s->pool->freed_bytes += SLAB_BYTES;
}

/* Other entries may get another number. */
static void entry_remove(struct shard *s, uint32_t i)
{
    copies_remove(s, i);
    entry_unlink(s, i);
    entry_at(s, i)->file = 0;
    s->unused[s->unused_count++] = i;
    if (s->unused_count == UNUSED_MAX)
        shard_shrink(s);
    const bool is_empty = s->unused_count == s->count;
    while (is_empty && s->count > 0)
        shard_shrink(s);
}

/* Evicts copies until at most `count` are left. */
static void copies_evict(struct shard *s, uint32_t count)
{
    while (s->copy_count > count) {
        s->hand = s->hand % s->copy_count + 1;
        const uint32_t i = s->copies[s->hand - 1];
        if (entry_at(s, i)->was_read) {
            entry_at(s, i)->was_read = false;
            continue;
        }
        entry_remove(s, i);
        s->evictions++;
        PROBE(CACHE_EVICTS, true);
    }
}

static void copy_store(struct shard *s, struct page_key key, const void *page)
{
    const uint32_t count_max = s->pool->shard_copies;

    if (count_max == 0 || entry_find(s, key) != 0)
        return;
    copies_evict(s, count_max - 1);
    const uint32_t i = entry_add(s, key);
    if (i == 0)
        return;
    memcpy(page_at(s, i), page, PAGE_POOL_PAGE_BYTES);
    copies_add(s, i);
}

/* ---- pages ----------------------------------------------------------------------------------- */

static struct shard *shard_lock(struct page_pool *p, struct page_key key)
{
    struct shard *s = &p->shards[(hash_of(key) >> 61) & (p->shard_count - 1)];

    (void)pthread_mutex_lock(&s->mutex);
    return s;
}

static void shard_unlock(struct shard *s)
{
    (void)pthread_mutex_unlock(&s->mutex);
}

/* Returns ERR_CORRUPT if the page is held; else drops it. */
static int damaged_page_drop(struct page_pool *p, struct page_key key)
{
    struct shard *s = shard_lock(p, key);
    const uint32_t i = entry_find(s, key);
    const bool is_held = i != 0 && entry_at(s, i)->copy == 0;

    if (i != 0 && !is_held) {
        entry_remove(s, i);
        p->damaged++;
    }
    shard_unlock(s);
    return is_held ? ERR_CORRUPT : ERR_NOT_FOUND;
}

int page_pool_get(struct page_pool *p, struct page_key key, uint32_t crc, void *page)
{
    struct shard *s = shard_lock(p, key);
    const uint32_t i = entry_find(s, key);

    if (i != 0) {
        entry_at(s, i)->was_read = true;
        memcpy(page, page_at(s, i), PAGE_POOL_PAGE_BYTES);
    }
    s->hits += i != 0;
    s->misses += i == 0;
    shard_unlock(s);
    if (i == 0)
        return ERR_NOT_FOUND;
    return crc32c(0, page, PAGE_POOL_PAGE_BYTES) == crc ? 0 : damaged_page_drop(p, key);
}

int page_pool_hold(struct page_pool *p, struct page_key key, const void *page)
{
    struct shard *s = shard_lock(p, key);
    uint32_t i = entry_find(s, key);

    if (i == 0)
        i = entry_add(s, key);
    if (i != 0) {
        copies_remove(s, i);
        memcpy(page_at(s, i), page, PAGE_POOL_PAGE_BYTES);
    }
    shard_unlock(s);
    return i != 0 ? 0 : ERR_NOMEM;
}

void page_pool_release(struct page_pool *p, struct page_key key)
{
    struct shard *s = shard_lock(p, key);
    const uint32_t i = entry_find(s, key);

    if (i != 0 && entry_at(s, i)->copy == 0)
        copies_add(s, i);
    copies_evict(s, p->shard_copies);
    shard_unlock(s);
}

void page_pool_cache(struct page_pool *p, struct page_key key, const void *page)
{
    struct shard *s = shard_lock(p, key);

    copy_store(s, key, page);
    shard_unlock(s);
}

void page_pool_offer(struct page_pool *p, struct page_key key, const void *page)
{
    struct shard *s = shard_lock(p, key);

    if (s->copy_count < p->shard_copies || ++s->offers % PAGE_POOL_OFFERS_PER_EVICTION == 0)
        copy_store(s, key, page);
    shard_unlock(s);
}

void page_pool_remove(struct page_pool *p, struct page_key key)
{
    struct shard *s = shard_lock(p, key);
    const uint32_t i = entry_find(s, key);

    if (i != 0)
        entry_remove(s, i);
    shard_unlock(s);
}

/* ---- the whole pool -------------------------------------------------------------------------- */

static void files_remove(struct page_pool *p, uint64_t first, uint64_t last)
{
    for (struct shard *s = p->shards; s < p->shards + p->shard_count; s++) {
        (void)pthread_mutex_lock(&s->mutex);
        /* From the end, so that only entries that stay are moved. */
        for (uint32_t i = s->count; i > 0; i = (uint32_t)min_u64(i - 1, s->count))
            if (entry_at(s, i)->file >= first && entry_at(s, i)->file <= last)
                entry_remove(s, i);
        shard_unlock(s);
    }
}

void page_pool_remove_file(struct page_pool *p, uint64_t file)
{
    files_remove(p, file, file);
}

void page_pool_remove_all(struct page_pool *p)
{
    files_remove(p, 1, UINT64_MAX);
}

uint64_t page_pool_resize(struct page_pool *p, uint64_t copy_bytes_max)
{
    const uint64_t pages = copy_bytes_max / PAGE_POOL_PAGE_BYTES / p->shard_count;
    const uint32_t count_max = (uint32_t)min_u64(pages, INT32_MAX / SHARDS_MAX);
    const bool shrinks =
        count_max != p->shard_copies && atomic_exchange(&p->shard_copies, count_max) > count_max;

    for (struct shard *s = p->shards; shrinks && s < p->shards + p->shard_count; s++) {
        (void)pthread_mutex_lock(&s->mutex);
        PROBE(CACHE_SHRINKS, s->copy_count > count_max);
        copies_evict(s, count_max);
        shard_unlock(s);
    }
    return p->freed_bytes > 0 ? atomic_exchange(&p->freed_bytes, 0) : 0;
}

struct page_pool_stat page_pool_stat(struct page_pool *p)
{
    const uint64_t copies_max = (uint64_t)p->shard_copies * p->shard_count;
    struct page_pool_stat stat = {.copy_bytes_max = copies_max * PAGE_POOL_PAGE_BYTES,
                                  .damaged = p->damaged};

    for (struct shard *s = p->shards; s < p->shards + p->shard_count; s++) {
        (void)pthread_mutex_lock(&s->mutex);
        stat.held_bytes +=
            (uint64_t)(s->count - s->unused_count - s->copy_count) * PAGE_POOL_PAGE_BYTES;
        stat.copy_bytes += (uint64_t)s->copy_count * PAGE_POOL_PAGE_BYTES;
        stat.hits += s->hits;
        stat.misses += s->misses;
        stat.evictions += s->evictions;
        shard_unlock(s);
    }
    return stat;
}

uint64_t page_pool_new_file(struct page_pool *p)
{
    return ++p->files;
}

struct page_pool *page_pool_create(uint64_t copy_bytes_max)
{
    struct page_pool *p = mem_must_zalloc(sizeof(*p));
    const bool is_small =
        copy_bytes_max / PAGE_POOL_PAGE_BYTES < (uint64_t)SHARDS_MAX * SHARD_PAGES_MIN;

    p->shard_count = is_small ? 1 : SHARDS_MAX;
    for (uint32_t i = 0; i < p->shard_count; i++)
        p->shards[i] = (struct shard){.mutex = PTHREAD_MUTEX_INITIALIZER, .pool = p};
    (void)page_pool_resize(p, copy_bytes_max);
    return p;
}

void page_pool_destroy(struct page_pool *p)
{
    page_pool_remove_all(p);
    for (struct shard *s = p->shards; s < p->shards + p->shard_count; s++) {
        mem_free(s->entries);
        mem_free((void *)s->slabs);
        mem_free(s->copies);
        mem_free(s->buckets);
        (void)pthread_mutex_destroy(&s->mutex);
    }
    mem_free(p);
}
