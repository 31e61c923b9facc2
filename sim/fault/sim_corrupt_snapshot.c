/* sim_corrupt_snapshot.c — changes the stored snapshot of a node while the node is down. Either it
 * flips a bit in a page, in the page checksums or in one copy of the record or the catalog; or it changes a page
 * and its checksum, so that only the checksum of the database differs. The node must detect this
 * and repair itself from the other nodes. Called by sim_nemesis.c. */
#include "sim_int.h"
#include <rq/snapshot_store.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <rq/wire/delta.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- flipped bits ---------------------------------------------------------------------------- */

struct snapshot_file {
    const char *end;  /* end of its path */
    struct prng *rng; /* chooses among the databases; NULL: there is only `default` */
    uint32_t count;
    char path[128];
    uint64_t size;
};

static void file_seen(void *ctx, const char *path, uint64_t size)
{
    struct snapshot_file *f = ctx;
    size_t len = strlen(path), end = strlen(f->end);

    if (strncmp(path, "data/", 5) == 0 && len > end && len < sizeof(f->path) &&
        strcmp(path + len - end, f->end) == 0 && size &&
        (!f->rng || prng_below(f->rng, ++f->count) == 0)) {
        memcpy(f->path, path, len + 1);
        f->size = size;
    }
}

bool sim_other_copy_is_durable(const struct sim_server *v, const char *path)
{
    const size_t len = strlen(path);
    char other[sizeof(((struct snapshot_file *)NULL)->path)];

    ASSERT(len >= 2 && len < sizeof(other));
    if (strcmp(path + len - 2, ".a") != 0 && strcmp(path + len - 2, ".b") != 0)
        return true;
    memcpy(other, path, len + 1);
    other[len - 1] = path[len - 1] == 'a' ? 'b' : 'a';
    return sim_disk_is_durable(host_disk(v->host), other);
}

static bool damage(struct sim_server *v, struct prng *r)
{
    /* A database on disk has its pages in a separate file. Tenants are always on disk. */
    const bool on_disk = v->plan->on_disk || (v->sim->tenants && prng_below(r, 2));
    const char *main_end = on_disk ? "/db.sqlite" : ".main";
    const char *const ends[] = {main_end,
                                main_end,
                                main_end,
                                ".main.sums",
                                ".keys",
                                ".keys.sums",
                                "/snapshot/record.a",
                                "/snapshot/record.b"};
    struct snapshot_file f = {.end = ends[prng_below(r, sizeof(ends) / sizeof(ends[0]))]};

    f.rng = v->sim->tenants ? r : NULL;
    if (f.rng && prng_chance_ppm(r, 200000))
        f.end = prng_below(r, 2) ? "/catalog.a" : "/catalog.b";
    sim_disk_list(host_disk(v->host), true, file_seen, &f);
    if (f.size == 0 || !sim_other_copy_is_durable(v, f.path))
        return false;
    if (sim_disk_flip(host_disk(v->host), f.path, prng_below(r, f.size),
                      (unsigned)prng_below(r, 8)))
        return false;
    host_crash(v->host, HOST_CRASH_PROCESS);
    return true;
}

/* ---- a changed page -------------------------------------------------------------------------- */

struct edit { /* allocated from the host's pool */
    struct env_job job;
    struct env *env;
    struct sim_server *server;
};

/* A snapshot update that changes only the first page with a marker. */
static int page_edit(struct snapshot_store *store)
{
    const struct snapshot_metadata m = *snapshot_store_now(store);
    uint8_t page[WIRE_PAGE_BYTES], *marker = NULL;
    struct err_text why;
    uint32_t number = 0;
    bool done = false;

    while (!marker && ++number <= m.set[SNAPSHOT_MAIN].page_count)
        if (snapshot_page_read(store, SNAPSHOT_MAIN, number, page, &why) == 0)
            marker = sim_marker_find(page, sizeof(page));
    if (!marker)
        return ERR_NOT_FOUND;
    *marker ^= 1;
    int rc = snapshot_update_begin(store, &m);
    rc = rc ? rc : snapshot_update_page(store, SNAPSHOT_MAIN, number, page);
    rc = rc ? rc : snapshot_update_seal(store);
    while (rc == 0 && !done)
        rc = snapshot_update_apply(store, UINT64_MAX, &done);
    return rc;
}

static void edit_run(struct env_job *job)
{
    struct edit *x = (struct edit *)(void *)job;
    struct snapshot_store *store = NULL;
    struct err_text why;

    if (snapshot_store_open(x->env, "data/snapshot", &store, &why) == 0 &&
        snapshot_store_now(store)->index)
        (void)page_edit(store);
    snapshot_store_close(store);
}

static void edit_done(struct env_job *job)
{
    struct edit *x = (struct edit *)(void *)job;
    struct host *h = x->server->host;

    mem_free(x);
    host_exit(h); /* the nemesis starts it again */
}

static void edit_boot(struct env *e, void *ctx)
{
    struct edit *x = mem_must_zalloc(sizeof(*x));

    x->env = e;
    x->server = ctx;
    x->job.run = edit_run;
    x->job.done = edit_done;
    env_job_submit(e, ENV_LANE_READ, &x->job);
}

bool sim_corrupt_snapshot(struct sim *s, struct sim_server *v, struct prng *r)
{
    ASSERT(s->plan.node_count >= 3);
    if (prng_chance_ppm(r, s->tenants ? 800000 : 500000))
        return damage(v, r);
    host_crash(v->host, HOST_CRASH_PROCESS);
    host_start(v->host, edit_boot, v);
    return true;
}
