/* db_load_staging.c — stores the chunks of a database file, which arrive in one entry each, until
 * an entry installs the file (db_load_entry.c).
 *
 * The log alone determines which chunks exist. They arrive in order and without gaps. The first
 * chunk of another load replaces the previous load. A load that receives no chunk for
 * LIMIT_LOAD_IDLE_ENTRIES entries is dropped. These facts are part of the replicated state
 * (db_snapshot.c).
 *
 * The bytes are stored once: in the snapshot files, as the pages of DB_SET_LOAD. Only the
 * bytes that arrived after the last snapshot are here, in memory or in a file that is useless after
 * a crash, because the log contains the chunks:
 *
 *   | in the stored snapshot | older: copied by the current snapshot | newest: new bytes |
 *   0              older.from                              newest.from         now.bytes
 *
 * A part starts at a page boundary. If older ends within a page, newest also contains the start of
 * that page.
 */
#include "db_int.h"
#include <rq/util/crc.h>

static void path_of(const struct db *d, unsigned slot, char out[DB_PATH_MAX + 16])
{
    (void)snprintf(out, DB_PATH_MAX + 16, "%s-load%u", d->files.path, slot);
}

static void part_drop(struct db *d, struct db_load_staging_part *p)
{
    char path[DB_PATH_MAX + 16];
    bool on_disk = p->store.file != NULL;

    db_backing_drop(&p->store);
    path_of(d, p->slot, path);
    if (on_disk && env_file_remove(d->env, path))
        env_warn(d->env, "store", "cannot remove %s", path);
    *p = (struct db_load_staging_part){.slot = p->slot};
}

static int part_write(struct db *d, struct db_load_staging_part *p, const void *bytes, size_t len)
{
    char path[DB_PATH_MAX + 16];
    int rc = 0;

    ASSERT(p->from <= p->to);
    ASSERT(p->from % DB_PAGE_BYTES == 0);
    ASSERT(p != &d->stage.older || !d->stage.in_snapshot);
    if (d->config.on_disk && !p->store.file) {
        path_of(d, p->slot, path);
        rc = env_file_open(d->env, path, ENV_FILE_CREATE, &p->store.file);
        if (rc == 0)
            rc = env_file_truncate(p->store.file, 0);
    }
    p->store.exists = true;
    if (rc == 0)
        rc = db_backing_write(&p->store, bytes, len, p->to - p->from);
    if (rc)
        return db_context_failed(rc);
    p->to += len;
    return 0;
}

/* ---- open, close ----------------------------------------------------------------------------- */

static uint64_t page_floor(uint64_t bytes)
{
    return bytes / DB_PAGE_BYTES * DB_PAGE_BYTES;
}

int db_load_staging_open(struct db *d, const struct db_source *source)
{
    struct db_load_staging *s = &d->stage;

    ASSERT(!s->older.store.exists);
    ASSERT(!s->newest.store.exists);
    s->older = (struct db_load_staging_part){.slot = 0};
    s->newest = (struct db_load_staging_part){.slot = 1};
    for (unsigned slot = 0; d->config.on_disk && slot < 2; slot++) {
        char path[DB_PATH_MAX + 16];
        path_of(d, slot, path);
        int rc = env_file_remove(d->env, path);
        if (rc && rc != ERR_NOT_FOUND)
            return rc;
    }

    /* If the last page is incomplete, the next chunk continues within it, so its start is read from
     * the stored snapshot. */
    uint8_t page[DB_PAGE_BYTES];
    size_t len = (size_t)(s->now.bytes % DB_PAGE_BYTES);
    s->newest.from = s->newest.to = page_floor(s->now.bytes);
    if (!source || len == 0)
        return 0;
    int rc = source->page(source->ctx, DB_SET_LOAD, db_load_staging_pages(d), page);
    return rc ? rc : part_write(d, &s->newest, page, len);
}

void db_load_staging_close(struct db *d)
{
    part_drop(d, &d->stage.older);
    part_drop(d, &d->stage.newest);
}

/* ---- applying an entry ----------------------------------------------------------------------- */

void db_load_staging_drop(struct db *d)
{
    struct db_load_staging *s = &d->stage;

    s->now = (struct db_load_staging_state){.id = 0};
    part_drop(d, &s->newest);
    s->dropped = s->in_snapshot; /* the snapshot uses `older` until it ends */
    if (!s->in_snapshot)
        part_drop(d, &s->older);
}

void db_load_staging_age(struct db *d, uint64_t index)
{
    if (d->stage.now.id && index - d->stage.now.touched > LIMIT_LOAD_IDLE_ENTRIES)
        db_load_staging_drop(d);
}

static const char *chunk_refused(const struct db_load_staging_state *s,
                                 const struct wire_load *chunk)
{
    if (s->id != chunk->id)
        return "the load was canceled: another load started, or the next chunk arrived too late";
    if (chunk->at != s->bytes || s->ended)
        return "a chunk of the load is missing";
    if (chunk->bytes.len > s->chunk_bytes)
        return "the chunks of the load differ in size";
    if (chunk->bytes.len > LIMIT_LOAD_BYTES - s->bytes)
        return "the load is larger than the limit";
    return NULL;
}

int db_load_staging_put(struct db *d, const struct wire_load *chunk, uint64_t index,
                        const char **refused)
{
    struct db_load_staging_state *s = &d->stage.now;

    *refused = chunk->at ? chunk_refused(s, chunk) : NULL;
    if (*refused)
        return 0;
    if (chunk->at == 0) {
        db_load_staging_drop(d);
        *s = (struct db_load_staging_state){.id = chunk->id, .chunk_bytes = chunk->bytes.len};
    }
    ASSERT(s->bytes == chunk->at);
    int rc = part_write(d, &d->stage.newest, chunk->bytes.data, chunk->bytes.len);
    if (rc)
        return rc;
    s->ended = chunk->bytes.len < s->chunk_bytes;
    s->digest = crc32c(s->digest, chunk->bytes.data, chunk->bytes.len);
    s->bytes += chunk->bytes.len;
    s->touched = index;
    ASSERT(d->stage.newest.to == s->bytes);
    return 0;
}

/* ---- snapshots ------------------------------------------------------------------------------- */

uint32_t db_load_staging_pages(const struct db *d)
{
    return (uint32_t)((d->stage.now.bytes + DB_PAGE_BYTES - 1) / DB_PAGE_BYTES);
}

uint64_t db_load_staging_since_snapshot(const struct db *d)
{
    const struct db_load_staging *s = &d->stage;
    return s->older.to - s->older.from + s->newest.to - s->newest.from;
}

static int bytes_copy(struct db *d, struct db_load_staging_part *to,
                      struct db_load_staging_part *from, uint64_t offset)
{
    uint8_t bytes[DB_PAGE_BYTES];
    int rc = 0;

    ASSERT(offset >= from->from);
    ASSERT(offset == to->to);
    while (rc == 0 && offset < from->to) {
        size_t want =
            from->to - offset < sizeof(bytes) ? (size_t)(from->to - offset) : sizeof(bytes);
        size_t got = 0;
        rc = db_backing_read(&from->store, bytes, want, offset - from->from, &got);
        if (rc == 0 && got != want)
            rc = ERR_IO;
        if (rc == 0)
            rc = part_write(d, to, bytes, want);
        offset += want;
    }
    return rc;
}

static void parts_swap(struct db_load_staging *s)
{
    struct db_load_staging_part p = s->older;
    ASSERT(!s->in_snapshot);
    ASSERT(s->older.slot != s->newest.slot);
    s->older = s->newest;
    s->newest = p;
}

/* Moves all bytes that the stored snapshot does not contain to `older`. After a failed snapshot,
 * `older` still contains their start. */
static int parts_join(struct db *d)
{
    struct db_load_staging *s = &d->stage;

    if (s->older.to == s->older.from) {
        parts_swap(s);
        return 0;
    }
    int rc = bytes_copy(d, &s->older, &s->newest, s->older.to);
    if (rc == 0)
        part_drop(d, &s->newest);
    return rc;
}

int db_load_staging_snapshot_begin(struct db *d)
{
    struct db_load_staging *s = &d->stage;

    ASSERT(!s->in_snapshot);
    if (db_load_staging_since_snapshot(d) == 0)
        return 0;
    int rc = parts_join(d);
    if (rc)
        return rc;
    ASSERT(s->older.to == s->now.bytes);
    s->newest.from = s->newest.to = page_floor(s->now.bytes);
    rc = bytes_copy(d, &s->newest, &s->older, s->newest.from);
    s->in_snapshot = rc == 0;
    if (rc == 0)
        return 0;
    part_drop(d, &s->newest);
    parts_swap(s); /* restore the state before the call */
    return rc;
}

int db_load_staging_snapshot_pages(struct db *d, uint32_t *given,
                                   int (*page)(void *ctx, unsigned set, uint32_t number,
                                               const void *bytes),
                                   void *ctx)
{
    struct db_load_staging_part *p = &d->stage.older;
    uint8_t bytes[DB_PAGE_BYTES];
    int rc = 0;

    ASSERT(d->stage.in_snapshot || p->from == p->to);
    while (rc == 0 && p->from + (uint64_t)*given * DB_PAGE_BYTES < p->to) {
        uint64_t at = (uint64_t)*given * DB_PAGE_BYTES;
        uint32_t number = (uint32_t)((p->from + at) / DB_PAGE_BYTES) + 1;
        size_t len =
            p->to - p->from - at < sizeof(bytes) ? (size_t)(p->to - p->from - at) : sizeof(bytes);
        size_t got = 0;
        memset(bytes, 0, sizeof(bytes));
        rc = db_backing_read(&p->store, bytes, len, at, &got);
        if (rc == 0 && got != len)
            rc = ERR_IO;
        ++*given;
        if (rc == 0 && number != DB_LOCK_PAGE)
            rc = page(ctx, DB_SET_LOAD, number, bytes);
    }
    return rc;
}

void db_load_staging_snapshot_end(struct db *d, bool kept)
{
    struct db_load_staging *s = &d->stage;

    ASSERT(!s->dropped || s->in_snapshot);
    if (s->in_snapshot && (kept || s->dropped))
        part_drop(d, &s->older);
    s->in_snapshot = s->dropped = false;
}
