/* sim_mount_kernel.c — what Linux does between a program and a mount.
 *
 * A cached page of MAIN stays until the mount stores another one, the file gets shorter, or an open
 * drops the cache; a few pages are evicted or read ahead. All programs map one copy of SHM, which is
 * written back when a descriptor is closed. Other threads may run, and the program may be killed,
 * at the start and at the end of each system call. */
#include "sim_mount.h"
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <string.h>

enum { PAGE = SIM_PAGE_BYTES, PAGES_MAX = 4096, REGIONS_MAX = 16 };

struct cached {
    struct sim_mutex mutex; /* locked while it is read from the mount */
    uint8_t *bytes;
    bool valid;
};

struct sim_page_cache {
    struct cached pages[PAGES_MAX], regions[REGIONS_MAX];
    uint32_t page_count;      /* no later page is valid */
    struct mount_file *index; /* SHM, for cache_store; NULL: closed */
};

static thread_local struct sim_program *self; /* an allowed global: the calling process */

/* ---- the page cache -------------------------------------------------------------------------- */

static void preempt(struct sim_mount *m)
{
    if (sim_mount_chance(m, 4))
        (void)env_job_sleep(m->config.env, (8 * ENV_MS_NS) >> prng_below(&m->rng, 10), NULL);
}

static struct cached *page_lock(struct sim_page_cache *c, uint64_t index)
{
    ASSERT(index < PAGES_MAX);
    struct cached *page = &c->pages[index];

    sim_mutex_lock(&page->mutex);
    page->bytes = page->bytes ? page->bytes : mem_must_zalloc(PAGE);
    c->page_count = index < c->page_count ? c->page_count : (uint32_t)index + 1;
    return page;
}

static void pages_drop(struct sim_page_cache *c, uint64_t first, uint64_t end)
{
    for (uint64_t i = first; i < end && i < c->page_count; i++) {
        if (!c->pages[i].valid && !c->pages[i].mutex.locked)
            continue;
        page_lock(c, i)->valid = false;
        sim_mutex_unlock(&c->pages[i].mutex);
    }
}

static void pages_store(struct sim_page_cache *c, struct slice bytes, uint64_t offset)
{
    ASSERT(offset % PAGE == 0 && bytes.len % PAGE == 0);
    for (size_t at = 0; at < bytes.len; at += PAGE) {
        struct cached *page = page_lock(c, (offset + at) / PAGE);
        memcpy(page->bytes, bytes.data + at, PAGE);
        page->valid = true;
        sim_mutex_unlock(&page->mutex);
    }
}

static int page_read(struct mount_file *f, void *dst, size_t len, uint64_t offset, size_t *got)
{
    struct sim_mount *m = self->mount;
    struct cached *page = page_lock(m->cache, offset / PAGE);
    int rc = 0;

    ASSERT(offset % PAGE + len <= PAGE);
    if (!page->valid || sim_mount_chance(m, 2)) {
        rc = mount_read(f, page->bytes, PAGE, offset / PAGE * PAGE, got);
        page->valid = rc == 0 && *got == PAGE;
        preempt(m);
    }
    *got = page->valid ? len : 0;
    memcpy(dst, page->bytes + offset % PAGE, *got);
    sim_mutex_unlock(&page->mutex);
    return rc;
}

static uint8_t *region_map(struct sim_mount *m, struct mount_file *f, uint64_t index)
{
    ASSERT(index < REGIONS_MAX);
    struct cached *region = &m->cache->regions[index];
    size_t got = SIM_REGION_BYTES;

    if (region->valid)
        return region->bytes;
    sim_mutex_lock(&region->mutex);
    region->bytes = region->bytes ? region->bytes : mem_must_zalloc(SIM_REGION_BYTES);
    if (!region->valid &&
        (mount_read(f, region->bytes, got, index * got, &got) || got < SIM_REGION_BYTES))
        sim_violate(m->sim, SIM_C19, "an access to the WAL index of a mount ends with SIGBUS");
    region->valid = true;
    sim_mutex_unlock(&region->mutex);
    return region->bytes;
}

static void regions_write_back(struct sim_mount *m, struct mount_file *f)
{
    for (uint64_t i = 0; i < REGIONS_MAX; i++)
        if (m->cache->regions[i].valid)
            (void)!mount_write(f, 0, slice_of(m->cache->regions[i].bytes, SIM_REGION_BYTES),
                               i * SIM_REGION_BYTES);
}

static int file_open(struct sim_mount *m, enum mount_kind kind, unsigned flags,
                     struct mount_file **out)
{
    const int rc = mount_open(m->mount, SIM_MOUNT_DATABASE, kind, flags, NULL, NULL, out);

    if (rc || mount_keeps_cache(*out))
        return rc;
    preempt(m);
    if (kind == MOUNT_MAIN)
        pages_drop(m->cache, 0, PAGES_MAX);
    for (int i = 0; kind == MOUNT_SHM && i < REGIONS_MAX; i++)
        m->cache->regions[i].valid = false;
    return 0;
}

static void words_store(struct sim_mount *m, const struct mount_store *part)
{
    const size_t pause_at = prng_below(&m->rng, part->bytes.len / 4 + 1) * 4;

    ASSERT(part->offset % 4 == 0 && part->bytes.len % 4 == 0);
    for (size_t at = 0, len; at < part->bytes.len; at += len) {
        const uint64_t offset = part->offset + at, within = offset % SIM_REGION_BYTES;
        len = (at < pause_at ? pause_at : part->bytes.len) - at;
        len = len < SIM_REGION_BYTES - within ? len : SIM_REGION_BYTES - within;
        memcpy(region_map(m, m->cache->index, offset / SIM_REGION_BYTES) + within,
               part->bytes.data + at, len);
        preempt(m);
    }
}

static int cache_store(void *ctx, const char *database, enum mount_kind kind,
                       const struct mount_store *parts, size_t count)
{
    struct sim_mount *m = ctx;

    (void)database;
    preempt(m);
    if (kind == MOUNT_SHM && !m->cache->index &&
        file_open(m, MOUNT_SHM, MOUNT_OPEN_CACHE, &m->cache->index))
        return ERR_IO;
    for (size_t i = 0; i < count; i++) {
        if (kind == MOUNT_SHM)
            words_store(m, &parts[i]);
        else
            pages_store(m->cache, parts[i].bytes, parts[i].offset);
    }
    preempt(m);
    return 0;
}

static int part_load(struct sim_mount *m, const struct mount_load *part, uint8_t *dst)
{
    struct mount_file *f;
    size_t got;
    int rc = file_open(m, part->kind, MOUNT_OPEN_CACHE, &f);

    if (rc)
        return rc;
    if (part->kind == MOUNT_SHM) {
        memcpy(dst, region_map(m, f, part->offset / SIM_REGION_BYTES), part->len);
    } else {
        struct cached *page = page_lock(m->cache, part->offset / PAGE);
        memcpy(dst, page->bytes, PAGE);
        rc = page->valid ? 0 : mount_read(f, dst, PAGE, part->offset, &got);
        sim_mutex_unlock(&page->mutex);
    }
    mount_close(f);
    return rc;
}

static int cache_load(void *ctx, const char *database, const struct mount_load *parts, size_t count,
                      uint8_t *dst, const struct mount_store *word)
{
    preempt(ctx);
    for (size_t i = 0; i < count; dst += parts[i++].len)
        if (part_load(ctx, &parts[i], dst))
            return ERR_IO;
    return word ? cache_store(ctx, database, MOUNT_SHM, word, 1) : 0;
}

static int cache_drop(void *ctx, const char *database)
{
    struct sim_mount *m = ctx;

    (void)database;
    preempt(m);
    pages_drop(m->cache, 0, PAGES_MAX);
    return 0;
}

static void cache_close(void *ctx, const char *database)
{
    struct sim_mount *m = ctx;
    struct mount_file *f = m->cache->index;

    (void)database;
    m->cache->index = NULL;
    if (!f)
        return;
    regions_write_back(m, f);
    mount_close(f);
}

void sim_kernel_start(struct sim_mount *m)
{
    m->cache = mem_must_zalloc(sizeof(*m->cache));
    m->config.host.cache_store = cache_store;
    m->config.host.cache_load = cache_load;
    m->config.host.cache_drop = cache_drop;
    m->config.host.cache_close = cache_close;
}

void sim_kernel_stop(struct sim_mount *m)
{
    for (int i = 0; i < PAGES_MAX; i++)
        mem_free(m->cache->pages[i].bytes);
    for (int i = 0; i < REGIONS_MAX; i++)
        mem_free(m->cache->regions[i].bytes);
    mem_free(m->cache);
}

/* ---- processes ------------------------------------------------------------------------------- */

static void signal_point(void)
{
    preempt(self->mount);
    if (self->kill_in && --self->kill_in == 0)
        longjmp(self->killed, 1);
}

static struct sim_mount *call_begin(void)
{
    (void)sim_pool_switch(host_pool(self->mount->host));
    signal_point();
    return self->mount;
}

static int call_end(const char *name, enum mount_kind kind, uint64_t a, uint64_t b, int rc)
{
    static const char *const kinds[] = {"main", "wal", "shm", "journal"};
    struct sim *s = self->mount->sim;

    if (name && world_tracing(s->world))
        world_trace(s->world, "%s program %llu: %s %s %llu %llu: %d", host_name(self->mount->host),
                    (unsigned long long)self->owner, name, kinds[kind], (unsigned long long)a,
                    (unsigned long long)b, rc);
    /* SQLite ignores that it cannot remove SHM. */
    if (rc == ERR_PERMISSION && kind != MOUNT_SHM && !self->may_be_refused)
        sim_violate(s, SIM_C8, "a mount refuses what SQLite does: %s of %s", name, kinds[kind]);
    sim_probe(s, SIM_PROBE_MOUNT_FULL, rc == ERR_NOSPC);
    self->in_doubt |= rc == ERR_TIMEOUT;
    signal_point();
    (void)sim_pool_switch(self->pool);
    return rc;
}

static void descriptor_close(struct sim_descriptor *d)
{
    if (d->kind == MOUNT_SHM)
        regions_write_back(self->mount, d->file);
    mount_flush(d->file, self->owner);
    preempt(self->mount);
    mount_close(d->file);
    d->file = NULL;
}

void sim_kernel_run(struct sim_program *p, void (*program)(struct sim_program *p))
{
    self = p;
    *p = (struct sim_program){
        .mount = p->mount, .owner = ++p->mount->last_owner, .pool = sim_pool_create(0x80, true)};
    (void)sim_pool_switch(p->pool);
    if (setjmp(p->killed) == 0)
        program(p);
    (void)sim_pool_switch(host_pool(p->mount->host));
    world_trace(p->mount->sim->world, "%s program %llu: ends", host_name(p->mount->host),
                (unsigned long long)p->owner);
    sim_probe(p->mount->sim, SIM_PROBE_MOUNT_KILLED_COMMIT, p->commits);
    sim_pool_drop(p->pool);
    p->pool = NULL;
    const uint64_t first = prng_below(&p->mount->rng, SIM_DESCRIPTORS_MAX);
    for (uint64_t i = first; i < first + SIM_DESCRIPTORS_MAX; i++)
        if (p->descriptors[i % SIM_DESCRIPTORS_MAX].file)
            descriptor_close(&p->descriptors[i % SIM_DESCRIPTORS_MAX]);
}

/* ---- system calls ---------------------------------------------------------------------------- */

int sim_kernel_open(enum mount_kind kind, struct sim_descriptor **out)
{
    struct sim_descriptor *d = self->descriptors;
    struct mount_file *f = NULL;

    for (; d->file; d++)
        ASSERT(d + 1 < self->descriptors + SIM_DESCRIPTORS_MAX);
    const int rc = file_open(call_begin(), kind, 0, &f);
    *d = (struct sim_descriptor){.file = rc ? NULL : f, .kind = kind};
    *out = rc ? NULL : d;
    return call_end("open", kind, 0, 0, rc);
}

void sim_kernel_close(struct sim_descriptor *d)
{
    (void)call_begin();
    descriptor_close(d);
    (void)call_end("close", d->kind, 0, 0, 0);
}

int sim_kernel_size(enum mount_kind kind, uint64_t *bytes)
{
    struct sim_mount *m = call_begin();
    const int rc = mount_size(m->mount, SIM_MOUNT_DATABASE, kind, bytes);

    *bytes = rc ? 0 : *bytes;
    if (kind == MOUNT_MAIN)
        pages_drop(m->cache, *bytes / PAGE, PAGES_MAX);
    return call_end("stat", kind, *bytes, 0, rc);
}

int sim_kernel_remove(enum mount_kind kind)
{
    return call_end("unlink", kind, 0, 0,
                    mount_remove(call_begin()->mount, SIM_MOUNT_DATABASE, kind));
}

int sim_kernel_read(struct sim_descriptor *d, void *dst, size_t len, uint64_t offset, size_t *got)
{
    struct sim_mount *m = call_begin();

    if (d->kind == MOUNT_MAIN && sim_mount_chance(m, 10))
        (void)page_read(d->file, dst, 0, offset + prng_range(&m->rng, 1, 8) * PAGE, got);
    return call_end(
        "read", d->kind, offset, len,
        (d->kind == MOUNT_MAIN ? page_read : mount_read)(d->file, dst, len, offset, got));
}

int sim_kernel_write(struct sim_descriptor *d, struct slice bytes, uint64_t offset)
{
    struct sim_mount *m = call_begin();

    if (d->kind == MOUNT_MAIN)
        pages_store(m->cache, bytes, offset);
    const int rc = mount_write(d->file, d->kind == MOUNT_MAIN ? 0 : self->owner, bytes, offset);
    if (d->kind == MOUNT_MAIN && rc && sim_mount_chance(m, 50)) /* Linux may keep the page */
        pages_drop(m->cache, offset / PAGE, offset / PAGE + 1);
    return call_end("write", d->kind, offset, bytes.len, rc);
}

int sim_kernel_truncate(struct sim_descriptor *d, uint64_t bytes)
{
    struct sim_mount *m = call_begin();
    const int rc = mount_truncate(d->file, bytes);

    if (d->kind == MOUNT_MAIN && rc == 0)
        pages_drop(m->cache, bytes / PAGE, PAGES_MAX);
    return call_end("truncate", d->kind, bytes, 0, rc);
}

int sim_kernel_lock(struct sim_descriptor *d, enum env_file_lock lock, uint64_t first,
                    uint64_t count)
{
    static const char *const names[] = {"unlock", "read lock", "write lock"};

    (void)call_begin();
    return call_end(
        names[lock], d->kind, first, count,
        mount_lock(d->file, self->owner, lock, first, count ? first + count - 1 : INT64_MAX));
}

enum env_file_lock sim_kernel_lock_test(struct sim_descriptor *d, uint64_t offset)
{
    (void)call_begin();
    const enum env_file_lock held =
        mount_lock_test(d->file, self->owner, ENV_LOCKED_EXCLUSIVE, offset, offset);
    (void)call_end("test lock", d->kind, offset, held, 0);
    return held;
}

void *sim_kernel_map(struct sim_descriptor *d, uint32_t region)
{
    void *bytes = region_map(call_begin(), d->file, region);

    (void)call_end("map", d->kind, region, 0, 0);
    return bytes;
}

void sim_kernel_sleep(uint64_t ns)
{
    struct sim_mount *m = call_begin();

    if (ns)
        (void)env_job_sleep(m->config.env, ns, NULL);
    (void)call_end(NULL, MOUNT_MAIN, 0, 0, 0);
}
