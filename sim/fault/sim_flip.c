/* sim_flip.c — changes bits in the database of a running node, in memory or in the page cache of
 * its disk: in its pages, in the files of the idempotency keys, or in the tables that
 * lead to a page and verify it. The bits of pages belong to SIM_MARKER, so reads and backups notice
 * if the node returns them or passes them on (S3, S6, S2). SQLite's own page cache is not changed,
 * because no checksum protects it. Called by sim_nemesis.c. */
#include "env/sim_mem.h"
#include "sim_int.h"
#include <fnmatch.h>
#include <rq/db/tables.h>
#include <stdlib.h>
#include <string.h>

enum { MARKER_BYTES = sizeof(SIM_MARKER) - 1, CHUNK_BYTES = 64 * 1024 /* a slab of the pool */ };

struct flips {
    struct prng *rng;
    struct sim_disk *disk;
    const char *path; /* NULL: the bytes are in memory */
    uint32_t ppm;     /* share of the markers that are changed */
    uint32_t count;
};

uint8_t *sim_marker_find(uint8_t *bytes, size_t len)
{
    for (size_t at = 0; at + MARKER_BYTES <= len; at++)
        if (bytes[at] == SIM_MARKER[0] && memcmp(bytes + at, SIM_MARKER, MARKER_BYTES) == 0)
            return bytes + at;
    return NULL;
}

static void markers_flip(struct flips *f, uint8_t *bytes, size_t len)
{
    for (uint8_t *at = bytes; (at = sim_marker_find(at, len - (size_t)(at - bytes))); at++) {
        if (!prng_chance_ppm(f->rng, f->ppm))
            continue;
        size_t offset = (size_t)(at - bytes) + (size_t)prng_below(f->rng, MARKER_BYTES);
        unsigned bit = (unsigned)prng_below(f->rng, 7);
        bytes[offset] = (uint8_t)(bytes[offset] ^ 1U << bit);
        f->count += !f->path || sim_disk_flip_cached(f->disk, f->path, offset, bit) == 0;
    }
}

static void block_seen(void *ctx, uint8_t *bytes, size_t len)
{
    if (len == CHUNK_BYTES)
        markers_flip(ctx, bytes, len);
}

static void file_flip(struct flips *f, const char *path)
{
    uint64_t size = 0;
    size_t got = 0;

    if (sim_disk_cache_size(f->disk, path, &size) || size == 0)
        return;
    uint8_t *bytes = malloc(size);
    f->path = path;
    if (sim_disk_cache_read(f->disk, path, bytes, size, 0, &got) == 0)
        markers_flip(f, bytes, got);
    free(bytes);
}

static void spill_file_flip(void *ctx, const char *path, uint64_t size)
{
    (void)size;
    if (fnmatch("data/rqlite-temp-spill-*", path, 0) == 0)
        file_flip(ctx, path);
}

static void file_end_flip(struct flips *f, const char *path)
{
    enum { END_BYTES = 16 * 1024 };
    uint64_t size = 0;

    if (sim_disk_cache_size(f->disk, path, &size) || size == 0)
        return;
    const uint64_t offset = size - 1 - prng_below(f->rng, size < END_BYTES ? size : END_BYTES);
    f->count += sim_disk_flip_cached(f->disk, path, offset, (unsigned)prng_below(f->rng, 8)) == 0;
}

/* Parity protects the tables of former versions, so each of them gets at most one flip. */
static void tables_flip(struct flips *f, struct sim_server *v)
{
    struct db *d = host_has_preempted_job(v->host) ? NULL : node_database(v->node);

    for (unsigned table = 0; d && table < DB_TABLE_COUNT; table++) {
        uint8_t *byte =
            prng_below(f->rng, 2) ? db_table_byte(d, (enum db_table)table, f->rng) : NULL;
        if (!byte || (table >= DB_TABLE_CHANGED_AT && v->tables_flipped >> table & 1))
            continue;
        *byte ^= (uint8_t)(1U << prng_below(f->rng, 8));
        world_trace(v->sim->world, "flip: table %u of %s", table, v->name);
        v->tables_flipped |= 1U << table;
        f->count++;
    }
}

/* The database may be open or closed. */
static void tenant_flip(struct flips *f, const struct catalog *c)
{
    char dir[64], path[96];

    catalog_database_dir("data", c->by_id[1 + prng_below(f->rng, c->count - 1)]->database.id, dir,
                         sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", dir);
    file_end_flip(f, path);
}

bool sim_flip(struct sim_server *v, struct prng *r)
{
    struct flips f = {
        .rng = r, .disk = host_disk(v->host), .ppm = prng_below(r, 2) ? 1000000 : 400000};

    if (node_catalog(v->node)->count > 1 && prng_below(r, 2)) {
        tenant_flip(&f, node_catalog(v->node));
    } else if (prng_below(r, 2)) {
        tables_flip(&f, v);
    } else if (v->plan->on_disk && prng_below(r, 4) == 0) {
        file_end_flip(&f, "data/db.sqlite-keys");
    } else if (v->plan->on_disk && prng_below(r, 2)) {
        file_flip(&f, "data/db.sqlite");
        sim_disk_list(f.disk, false, spill_file_flip, &f);
    } else if (!sim_loader_is_busy(v->sim) && !host_has_preempted_job(v->host)) {
        /* Otherwise the file of a load, or a statement journal, would look like the database. */
        sim_pool_each(host_pool(v->host), block_seen, &f);
    }
    return f.count > 0;
}
