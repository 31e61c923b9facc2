/* page_cache.c — shards with a mutex each. The entries of a shard are numbered from 1 without gaps, and
 * their pages lie in slabs. So a shard shrinks by freeing its last slabs, which leaves malloc no small holes. */
#include <rq/util/page_cache.h>

#include <pthread.h>
#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/mem_budget.h>
#include <rq/util/probe.h>
#include <string.h>

enum { SHARDS_MAX = 8, SHARD_PAGES_MIN = 256, SLAB_PAGES = 16, BUCKETS_MIN = 2 * SLAB_PAGES };

struct entry {
    struct page_cache_key key;
    uint32_t next; /* in its bucket; 0: none */
    bool was_read; /* since the hand last passed it */
};

struct shard {
    pthread_mutex_t mutex;
    /* These two have room for half as many entries as there are buckets, a power of two. */
    struct entry *entries;
    uint8_t **slabs; /* each with the pages of SLAB_PAGES entries */
    uint32_t *buckets;
    uint32_t bucket_count;
    uint32_t count;
    uint32_t hand;   /* the entry that was last considered for eviction */
    uint32_t offers; /* while it was full */
    uint64_t hits, misses, evictions;
};

struct page_cache {
    uint32_t shard_count;
    _Atomic uint32_t shard_pages; /* the present limit of each shard */
    _Atomic uint64_t files, damaged;
    struct shard shards[SHARDS_MAX];
};

/* ---- one shard: the caller holds its mutex --------------------------------------------------- */

static uint64_t hash_of(struct page_cache_key key)
{
    return ((key.file << 32) + key.number) * UINT64_C(0x9E3779B97F4A7C15);
}

static struct entry *entry_at(const struct shard *s, uint32_t i)
{
    ASSERT(i > 0 && i <= s->count);
    return &s->entries[i - 1];
}

static uint8_t *page_at(const struct shard *s, uint32_t i)
{
    return s->slabs[(i - 1) / SLAB_PAGES] + (size_t)(i - 1) % SLAB_PAGES * PAGE_CACHE_PAGE_BYTES;
}

/* Returns the link that leads to the entry of that page, with any version, or else the one that ends
 * its bucket. */
static uint32_t *link_of(const struct shard *s, struct page_cache_key key)
{
    uint32_t *link = &s->buckets[(hash_of(key) >> 32) & (s->bucket_count - 1)];

    while (*link != 0) {
        struct entry *e = entry_at(s, *link);
        __builtin_prefetch(
            page_at(s, *link)); /* both are usually far from the processor's caches */
        if (e->key.number == key.number && e->key.file == key.file)
            break;
        link = &e->next;
    }
    return link;
}

static uint32_t entry_find(const struct shard *s, struct page_cache_key key)
{
    return s->count > 0 ? *link_of(s, key) : 0;
}

static void entry_link(struct shard *s, uint32_t i)
{
    entry_at(s, i)->next = 0;
    *link_of(s, entry_at(s, i)->key) = i;
}

static void entry_unlink(struct shard *s, uint32_t i)
{
    uint32_t *link = link_of(s, entry_at(s, i)->key);

    ASSERT(*link == i);
    *link = entry_at(s, i)->next;
}

/* The last entry takes its place. */
static void entry_remove(struct shard *s, uint32_t i)
{
    const uint32_t last = s->count;

    entry_unlink(s, i);
    if (i != last) {
        entry_unlink(s, last);
        *entry_at(s, i) = *entry_at(s, last);
        memcpy(page_at(s, i), page_at(s, last), PAGE_CACHE_PAGE_BYTES);
        entry_link(s, i);
    }
    s->count--;
    if (s->count % SLAB_PAGES == 0)
        mem_free(s->slabs[s->count / SLAB_PAGES]);
}

/* Doubles the tables. Returns false if memory is short. */
static bool tables_grow(struct shard *s)
{
    const uint32_t count = s->bucket_count ? 2 * s->bucket_count : BUCKETS_MIN;
    uint8_t **slabs = mem_realloc(s->slabs, count / 2 / SLAB_PAGES * sizeof(uint8_t *));

    if (!slabs)
        return false;
    s->slabs = slabs;
    struct entry *entries = mem_realloc(s->entries, count / 2 * sizeof(*entries));
    if (!entries)
        return false;
    s->entries = entries;
    uint32_t *buckets = mem_zalloc(count * sizeof(*buckets));
    if (!buckets)
        return false;
    mem_free(s->buckets);
    s->buckets = buckets;
    s->bucket_count = count;
    for (uint32_t i = 1; i <= s->count; i++)
        entry_link(s, i);
    return true;
}

static bool slab_add(struct shard *s)
{
    const struct mem_scope outer = mem_enter(NULL, MEM_COUNTED);
    const bool has_tables = s->count < s->bucket_count / 2 || tables_grow(s);
    uint8_t *slab = has_tables ? mem_alloc((size_t)SLAB_PAGES * PAGE_CACHE_PAGE_BYTES) : NULL;

    (void)mem_leave(outer);
    if (slab)
        s->slabs[s->count / SLAB_PAGES] = slab;
    return slab != NULL;
}

static uint32_t entry_evict(struct shard *s)
{
    for (;;) {
        s->hand = s->hand % s->count + 1;
        struct entry *e = entry_at(s, s->hand);
        if (!e->was_read)
            break;
        e->was_read = false;
    }
    entry_unlink(s, s->hand);
    s->evictions++;
    PROBE(CACHE_EVICTS, true);
    return s->hand;
}

/* Returns an entry that is in no bucket; 0: there is no room. */
static uint32_t entry_take(struct shard *s, uint32_t count_max)
{
    if (s->count < count_max && (s->count % SLAB_PAGES != 0 || slab_add(s)))
        return ++s->count;
    return s->count > 0 ? entry_evict(s) : 0;
}

static void page_store(struct shard *s, uint32_t count_max, struct page_cache_key key,
                       const void *page)
{
    uint32_t i = entry_find(s, key);

    if (i == 0 && (i = entry_take(s, count_max)) != 0) {
        *entry_at(s, i) = (struct entry){.key = key};
        entry_link(s, i);
    }
    if (i != 0) {
        entry_at(s, i)->key.version = key.version;
        memcpy(page_at(s, i), page, PAGE_CACHE_PAGE_BYTES);
    }
}

/* ---- the cache ------------------------------------------------------------------------------- */

static struct shard *shard_lock(struct page_cache *c, struct page_cache_key key)
{
    struct shard *s = &c->shards[(hash_of(key) >> 61) & (c->shard_count - 1)];

    (void)pthread_mutex_lock(&s->mutex);
    return s;
}

static void page_remove(struct page_cache *c, struct page_cache_key key)
{
    struct shard *s = shard_lock(c, key);
    const uint32_t i = entry_find(s, key);

    if (i != 0)
        entry_remove(s, i);
    (void)pthread_mutex_unlock(&s->mutex);
}

struct page_cache *page_cache_create(uint64_t bytes_max)
{
    struct page_cache *c = mem_must_zalloc(sizeof(*c));
    const bool is_small =
        bytes_max / PAGE_CACHE_PAGE_BYTES < (uint64_t)SHARDS_MAX * SHARD_PAGES_MIN;

    c->shard_count = is_small ? 1 : SHARDS_MAX;
    for (uint32_t i = 0; i < c->shard_count; i++)
        c->shards[i] = (struct shard){.mutex = PTHREAD_MUTEX_INITIALIZER};
    (void)page_cache_resize(c, bytes_max);
    return c;
}

void page_cache_destroy(struct page_cache *c)
{
    (void)page_cache_resize(c, 0);
    for (uint32_t i = 0; i < c->shard_count; i++) {
        mem_free(c->shards[i].entries);
        mem_free(c->shards[i].slabs);
        mem_free(c->shards[i].buckets);
        (void)pthread_mutex_destroy(&c->shards[i].mutex);
    }
    mem_free(c);
}

uint64_t page_cache_new_file(struct page_cache *c)
{
    return ++c->files;
}

void page_cache_remove_file(struct page_cache *c, uint64_t file, uint32_t number_end)
{
    for (uint32_t number = 0; number < number_end; number++)
        page_remove(c, (struct page_cache_key){.file = file, .number = number});
}

bool page_cache_get(struct page_cache *c, struct page_cache_key key, uint32_t crc, void *page)
{
    struct shard *s = shard_lock(c, key);
    const uint32_t i = entry_find(s, key);
    const bool is_hit = i != 0 && entry_at(s, i)->key.version == key.version;

    if (is_hit) {
        entry_at(s, i)->was_read = true;
        memcpy(page, page_at(s, i), PAGE_CACHE_PAGE_BYTES);
    }
    s->hits += is_hit;
    s->misses += !is_hit;
    (void)pthread_mutex_unlock(&s->mutex);
    if (!is_hit || crc32c(0, page, PAGE_CACHE_PAGE_BYTES) == crc)
        return is_hit;
    c->damaged++;
    page_remove(c, key);
    return false;
}

void page_cache_put(struct page_cache *c, struct page_cache_key key, const void *page)
{
    struct shard *s = shard_lock(c, key);

    page_store(s, c->shard_pages, key, page);
    (void)pthread_mutex_unlock(&s->mutex);
}

void page_cache_offer(struct page_cache *c, struct page_cache_key key, const void *page)
{
    struct shard *s = shard_lock(c, key);
    const uint32_t count_max = c->shard_pages;

    if (s->count < count_max || ++s->offers % PAGE_CACHE_OFFERS_PER_EVICTION == 0)
        page_store(s, count_max, key, page);
    (void)pthread_mutex_unlock(&s->mutex);
}

uint64_t page_cache_resize(struct page_cache *c, uint64_t bytes_max)
{
    const uint64_t pages = bytes_max / PAGE_CACHE_PAGE_BYTES / c->shard_count;
    const uint32_t count_max = (uint32_t)min_u64(pages, INT32_MAX / SHARDS_MAX);
    uint64_t freed = 0;

    if (count_max == c->shard_pages || atomic_exchange(&c->shard_pages, count_max) <= count_max)
        return 0;
    for (struct shard *s = c->shards; s < c->shards + c->shard_count; s++) {
        (void)pthread_mutex_lock(&s->mutex);
        for (; s->count > count_max; freed += PAGE_CACHE_PAGE_BYTES)
            entry_remove(s, s->count);
        (void)pthread_mutex_unlock(&s->mutex);
    }
    PROBE(CACHE_SHRINKS, freed > 0);
    return freed;
}

struct page_cache_stat page_cache_stat(struct page_cache *c)
{
    struct page_cache_stat stat = {.bytes_max = (uint64_t)c->shard_pages * c->shard_count *
                                                PAGE_CACHE_PAGE_BYTES,
                                   .damaged = c->damaged};

    for (struct shard *s = c->shards; s < c->shards + c->shard_count; s++) {
        (void)pthread_mutex_lock(&s->mutex);
        stat.bytes += (uint64_t)s->count * PAGE_CACHE_PAGE_BYTES;
        stat.hits += s->hits;
        stat.misses += s->misses;
        stat.evictions += s->evictions;
        (void)pthread_mutex_unlock(&s->mutex);
    }
    return stat;
}
