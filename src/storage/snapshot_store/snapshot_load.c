/* snapshot_load.c — writes each page of a load at most once, without changing what a record covers
 * before a journal is sealed (internals/storage.md, "Loads").
 *
 * Pages beyond the record's count go directly to the page file, and are durable before the seal. Pages
 * of zeros become holes.
 *
 * If the complete file is offered, the first update of the load has all its pages in the journal, and
 * the file is renamed after the seal. Whichever file a crash leaves under that name, or none, the journal restores these pages.
 * Later updates write only checksums. */
#include "snapshot_store_int.h"
#include <stdio.h>

enum {
    PATH_BYTES = 4096 + SNAPSHOT_NAME_MAX,
    RUN_BYTES = 1024 * 1024,
    CACHED_BYTES = 32 * RUN_BYTES
};

/* The load id takes the place of the generation in the name, so an open removes the file as a
 * leftover. */
void snapshot_load_offer_path(const char *dir, uint64_t load_id, char *out, size_t cap)
{
    char name[SNAPSHOT_NAME_MAX];

    snapshot_set_name(name, load_id, SNAPSHOT_LOAD, false);
    (void)snprintf(out, cap, "%s/%s", dir, name);
}

void snapshot_update_load(struct snapshot_store *store, uint64_t load_id, bool is_vacuum)
{
    ASSERT(store->update.phase == SNAPSHOT_UPDATING);
    store->update.load.id = load_id;
    store->update.load.is_vacuum = is_vacuum;
}

/* Returns true if the complete file of the load is in the directory. A low id does not count, because
 * its name could be that of a real generation. */
static bool is_offered(const struct snapshot_store *store)
{
    char path[PATH_BYTES];
    struct env_file_facts facts;

    snapshot_load_offer_path(store->dir, store->update.load.id, path, sizeof(path));
    return store->update.load.id > UINT32_MAX && env_file_stat(store->env, path, &facts) == 0;
}

/* ---- before the seal ------------------------------------------------------------------------- */

static int size_set(struct snapshot_store *store, const struct snapshot_metadata *m)
{
    store->set[SNAPSHOT_LOAD].adopted_id = 0;
    return env_file_truncate(store->set[SNAPSHOT_LOAD].pages,
                             (uint64_t)m->set[SNAPSHOT_LOAD].page_count *
                                 m->set[SNAPSHOT_LOAD].page_bytes);
}

/* Returns the first address in l->run that is aligned for a direct write. */
static uint8_t *run_of(const struct snapshot_load *l)
{
    return l->run + -(uintptr_t)l->run % ENV_DIRECT_ALIGN;
}

/* Filling the cache takes several times the CPU of a direct write, and displaces the database that
 * still serves reads. It pays off for a database in memory, which reads the whole file next, and
 * for a VACUUM, whose clients expect the same speed afterwards. */
static int run_write(struct snapshot_store *store)
{
    struct snapshot_load *l = &store->update.load;
    const size_t len = l->run_bytes;
    const bool direct =
        len == RUN_BYTES && l->run_at >= CACHED_BYTES && store->database.read && !l->is_vacuum;

    l->run_bytes = 0;
    if (len == 0)
        return 0;
    struct env_file *file = store->set[SNAPSHOT_LOAD].pages;
    if (direct)
        return env_file_write_direct(file, run_of(l), len, l->run_at);
    return env_file_write(file, run_of(l), len, l->run_at);
}

static int run_add(struct snapshot_store *store, uint64_t at, struct slice page)
{
    struct snapshot_load *l = &store->update.load;
    int rc = 0;

    if (!l->run) {
        PROBE(LOAD_APPENDED, true);
        l->run = mem_must_alloc(RUN_BYTES + ENV_DIRECT_ALIGN);
        /* An interrupted update may have left bytes where this one needs holes. */
        rc = size_set(store, &store->now.metadata);
    }
    if (rc || slice_is_zeros(page))
        return rc;
    if (at != l->run_at + l->run_bytes || l->run_bytes + page.len > RUN_BYTES) {
        rc = run_write(store);
        l->run_at = at;
    }
    memcpy(run_of(l) + l->run_bytes, page.data, page.len);
    l->run_bytes += page.len;
    return rc;
}

int snapshot_load_page(struct snapshot_store *store, uint32_t number, struct slice page,
                       bool *stored)
{
    struct snapshot_load *l = &store->update.load;
    const uint32_t recorded = store->now.metadata.set[SNAPSHOT_LOAD].page_count;

    if (number == 1)
        l->adopts = is_offered(store);
    *stored = l->id != 0 && !l->adopts && number > recorded;
    if (!*stored)
        return 0;
    ASSERT(recorded == 0 || page.len == store->now.metadata.set[SNAPSHOT_LOAD].page_bytes);
    l->appended = true;
    if (snapshot_load_is_adopted(store))
        return 0; /* the adopted file has the page already */
    return run_add(store, (uint64_t)(number - 1) * page.len, page);
}

int snapshot_load_sync(struct snapshot_store *store)
{
    if (!store->update.load.run)
        return 0;
    int rc = run_write(store);
    if (rc == 0)
        rc = size_set(store, &store->update.head.metadata);
    return rc ? rc : env_file_sync(store->set[SNAPSHOT_LOAD].pages);
}

void snapshot_load_drop(struct snapshot_store *store)
{
    if (store->update.load.run) /* if this fails, the next update frees the space */
        (void)!size_set(store, &store->now.metadata);
}

/* ---- after the seal -------------------------------------------------------------------------- */

int snapshot_load_adopt(struct snapshot_store *store, bool *present)
{
    struct snapshot_load *l = &store->update.load;
    struct snapshot_pages *set = &store->set[SNAPSHOT_LOAD];
    char from[PATH_BYTES], to[PATH_BYTES];
    int rc = 0;

    ASSERT(snapshot_is_sealed(store));
    if (l->adopts) {
        ASSERT(!l->appended);
        l->adopts = false;
        snapshot_load_offer_path(store->dir, l->id, from, sizeof(from));
        snapshot_load_offer_path(store->dir, store->update.head.generation, to, sizeof(to));
        env_file_close(set->pages);
        set->pages = NULL;
        rc = env_file_rename(store->env, from, to);
        PROBE(LOAD_ADOPTED, rc == 0);
        set->adopted_id = rc == 0 ? l->id : 0;
        if (rc != ERR_IO) /* after other errors the former file is still there */
            rc = env_file_open(store->env, to, 0, &set->pages);
        if (rc == 0)
            rc = env_dir_sync(store->env, store->dir);
    }
    *present = l->id != 0 && l->id == set->adopted_id;
    return rc ? ERR_IO : 0;
}

int snapshot_load_recover(struct snapshot_store *store)
{
    char name[SNAPSHOT_NAME_MAX];
    struct env_file *f = NULL;

    if (store->update.head.metadata.set[SNAPSHOT_LOAD].page_count == 0)
        return 0;
    snapshot_set_name(name, store->update.head.generation, SNAPSHOT_LOAD, false);
    int rc = snapshot_file_open(store, name, ENV_FILE_CREATE, &f);
    env_file_close(f);
    return rc ? rc : env_dir_sync(store->env, store->dir);
}
