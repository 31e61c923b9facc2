/* db_load_staging.c — stores the chunks of a database file, which arrive in one entry each, until
 * an entry installs the file (db_load_entry.c).
 *
 * The log alone determines which chunks exist. They arrive in order and without gaps. The first
 * chunk of another load replaces the previous load. Any other chunk may be repeated, without effect. A load that receives no chunk for
 * LIMIT_LOAD_IDLE_ENTRIES entries is dropped. These facts are part of the replicated state
 * (db_snapshot.c).
 *
 * The bytes are stored once: in the snapshot files, as the pages of DB_SET_LOAD. Only the
 * bytes that arrived after the last snapshot are here, in memory. If snapshots fall behind or memory is
 * short, the excess goes into a file, which is useless after a crash:
 *
 *   | in the stored snapshot | older: copied by the current snapshot | newest: new bytes |
 *   0              older.from                              newest.from         now.bytes
 *
 * A part starts at a page boundary. If older ends within a page, newest also contains the start of
 * that page.
 *
 * The chunks of a migration are stored in the same way. But each of their pages has a number, under which
 * the snapshot stores it (db_load_order.c).
 */
#include "db_int.h"
#include <rq/db/memory.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/machine.h>

static bool may_use_files(const struct db *d)
{
    return d->config.on_disk || d->config.budget;
}

static void path_of(const struct db *d, unsigned slot, char out[DB_PATH_MAX + 16])
{
    (void)snprintf(out, DB_PATH_MAX + 16, "%s-load%u", d->files.path, slot);
}

static void part_drop(struct db *d, struct db_load_staging_part *p)
{
    char path[DB_PATH_MAX + 16];
    bool on_disk = p->file.exists;

    db_backing_drop(&p->memory);
    db_backing_drop(&p->file);
    path_of(d, p->slot, path);
    if (on_disk && env_file_remove(d->env, path))
        env_warn(d->env, "store", "cannot remove %s", path);
    *p = (struct db_load_staging_part){.slot = p->slot};
}

/* Returns how much of a part may be in memory now, in whole pages. Many loads can run at once, so
 * a part takes no further memory while the budget of the node is short. */
static uint64_t memory_bytes_allowed(const struct db *d, const struct db_load_staging_part *p)
{
    uint64_t max = d->config.limits.load_ahead_bytes / 3 * 2;

    if (!may_use_files(d))
        return UINT64_MAX;
    max = min_u64(max, db_memory_plan(&d->config)->load_chunks);
    if (mem_budget_is_short(d->config.budget))
        max = p->to - p->from + DB_PAGE_BYTES - 1;
    return max - max % DB_PAGE_BYTES;
}

/* Returns how many of len bytes at this offset of a part are in memory. */
static size_t in_memory(const struct db_load_staging_part *p, uint64_t at, size_t len)
{
    if (at >= p->file_from)
        return 0;
    return at + len <= p->file_from ? len : (size_t)(p->file_from - at);
}

static int file_write(struct db *d, struct db_load_staging_part *p, struct slice bytes, uint64_t at)
{
    char path[DB_PATH_MAX + 16];

    path_of(d, p->slot, path);
    int rc = p->file.exists ? 0 : env_file_open(d->env, path, ENV_FILE_CREATE, &p->file.file);
    p->file.exists = rc == 0;
    return rc ? rc : db_backing_write(&p->file, bytes.data, bytes.len, at - p->file_from);
}

static int part_write(struct db *d, struct db_load_staging_part *p, const uint8_t *bytes,
                      size_t len)
{
    const uint64_t at = p->to - p->from;

    ASSERT(p->from <= p->to);
    ASSERT(p->from % DB_PAGE_BYTES == 0);
    ASSERT(p != &d->stage.older || d->stage.older_use == DB_OLDER_UNUSED);
    if (!p->file.exists)
        p->file_from = memory_bytes_allowed(d, p);
    const size_t first = in_memory(p, at, len);
    p->memory.exists = true;
    int rc = first ? db_backing_write(&p->memory, bytes, first, at) : 0;
    if (rc == 0 && first < len)
        rc = file_write(d, p, slice_of(bytes + first, len - first), at + first);
    if (rc)
        return db_context_failed(rc);
    p->to += len;
    return 0;
}

/* Reads from an offset of the load to the end of its page, or of the part. */
static int part_read(struct db_load_staging_part *p, uint64_t offset, uint8_t *dst, size_t *len)
{
    const uint64_t at = offset - p->from, rest = DB_PAGE_BYTES - at % DB_PAGE_BYTES;
    size_t got = 0;

    ASSERT(p->from <= offset);
    ASSERT(offset < p->to);
    *len = (size_t)(p->to - offset < rest ? p->to - offset : rest);
    int rc = in_memory(p, at, *len) ? db_backing_read(&p->memory, dst, *len, at, &got)
                                    : db_backing_read(&p->file, dst, *len, at - p->file_from, &got);
    return rc == 0 && got != *len ? ERR_IO : rc;
}

/* ---- open, close ----------------------------------------------------------------------------- */

static uint64_t page_floor(uint64_t bytes)
{
    return bytes / DB_PAGE_BYTES * DB_PAGE_BYTES;
}

int db_load_staging_open(struct db *d, const struct db_source *source)
{
    struct db_load_staging *s = &d->stage;

    ASSERT(!s->older.memory.exists);
    ASSERT(!s->newest.memory.exists);
    s->older = (struct db_load_staging_part){.slot = 0};
    s->newest = (struct db_load_staging_part){.slot = 1};
    s->stored = s->now.id != 0;
    buf_init(&s->order.numbers, INT32_MAX);
    for (unsigned slot = 0; may_use_files(d) && !d->config.clean && slot < 2; slot++) {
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
    db_load_order_end(&d->stage.order, false);
    buf_fini(&d->stage.order.numbers);
}

static void older_use_set(struct db_load_staging *s, enum db_older_use to)
{
    static const struct machine_state states[] = {
        [DB_OLDER_UNUSED] = {"unused", TO(DB_OLDER_IN_SNAPSHOT)},
        [DB_OLDER_IN_SNAPSHOT] = {"in snapshot", TO(DB_OLDER_UNUSED) | TO(DB_OLDER_DROPPED)},
        [DB_OLDER_DROPPED] = {"dropped", TO(DB_OLDER_UNUSED)},
    };
    static const struct machine machine = MACHINE("staged chunks", states);

    machine_check(&machine, s->older_use, to);
    s->older_use = to;
}

/* ---- applying an entry ----------------------------------------------------------------------- */

void db_load_staging_drop(struct db *d)
{
    struct db_load_staging *s = &d->stage;

    s->now = (struct db_load_staging_state){.id = 0};
    part_drop(d, &s->newest);
    buf_reset(&s->order.numbers, 0);
    if (s->older_use == DB_OLDER_UNUSED)
        part_drop(d, &s->older);
    else if (s->older_use == DB_OLDER_IN_SNAPSHOT)
        older_use_set(s, DB_OLDER_DROPPED);
}

bool db_load_staging_is_abandoned(const struct db *d)
{
    const struct db_load_staging_state *s = &d->stage.now;

    return db_load_is_vacuum(s) && (s->id != db_vacuum_load_id(d->view.complete_term) ||
                                    d->view.state.last_index > s->touched);
}

bool db_load_staging_is_active(const struct db *d)
{
    enum { ACTIVE_S = 60 };
    const struct db_load_staging *s = &d->stage;

    return s->now.id && !db_load_is_vacuum(&s->now) && s->touched_ns &&
           env_now_ns(d->env) - s->touched_ns < ACTIVE_S * ENV_S_NS;
}

void db_load_staging_age(struct db *d, uint64_t index)
{
    const struct db_load_staging_state *s = &d->stage.now;

    const bool is_clients_load = s->id != 0 && !db_load_is_vacuum(s);
    const bool is_idle = index - s->touched > LIMIT_LOAD_IDLE_ENTRIES;

    if ((is_clients_load && is_idle) || db_load_staging_is_abandoned(d))
        db_load_staging_drop(d);
}

static const char *chunk_refused(const struct db_load_staging_state *s,
                                 const struct wire_load *chunk)
{
    if (s->id != chunk->id)
        return "the load was canceled: another load started, or the next chunk arrived too late";
    if (chunk->at != s->bytes || s->ended || !chunk->migration.id != !s->page_count)
        return "a chunk of the load is missing";
    if (!s->page_count && wire_load_chunk_bytes(chunk) > s->chunk_bytes)
        return "the chunks of the load differ in size";
    if (wire_load_chunk_bytes(chunk) > LIMIT_LOAD_BYTES - s->bytes)
        return "the load is larger than the limit";
    return NULL;
}

/* After an error nothing has changed. */
static int chunk_write(struct db *d, const struct wire_load *chunk)
{
    static const uint8_t zeros[DB_PAGE_BYTES];
    struct db_load_staging *s = &d->stage;
    struct slice rest = chunk->bytes;
    uint32_t digest = s->now.digest;

    /* Each bit stands for a page; 1: it consists of zeros, and chunk->bytes omits it. */
    for (uint64_t zero = chunk->zero_pages; zero || rest.len > 0; zero >>= 1) {
        struct slice next = rest; /* after the last omitted page, all at once */
        if (zero & 1)
            next = slice_of(zeros, DB_PAGE_BYTES);
        else if (zero != 0)
            next = slice_of(rest.data, DB_PAGE_BYTES);
        int rc = part_write(d, &s->newest, next.data, next.len);
        if (rc) {
            s->newest.to = s->now.bytes;
            return rc;
        }
        digest = crc32c(digest, next.data, next.len);
        if (!(zero & 1))
            rest = slice_of(rest.data + next.len, rest.len - next.len);
    }
    s->now.digest = digest;
    s->touched_ns = env_now_ns(d->env);
    return 0;
}

/* After an error nothing has changed. */
static int chunk_store(struct db *d, const struct wire_load *chunk)
{
    struct buf *numbers = &d->stage.order.numbers;
    const struct slice added = chunk->migration.numbers;

    if (added.len == 0)
        return chunk_write(d, chunk);
    if (!buf_reserve(numbers, added.len)) {
        numbers->failed = 0; /* the entry is applied again */
        return db_context_failed(ERR_NOMEM);
    }
    const int rc = chunk_write(d, chunk);
    return rc ? rc : buf_append_slice(numbers, added);
}

int db_load_staging_put(struct db *d, const struct wire_load *chunk, uint64_t index,
                        const char **refused)
{
    struct db_load_staging_state *s = &d->stage.now;

    /* A sender that did not learn the outcome repeats its chunk. The bytes need no comparison,
     * because the digest of the file covers the stored ones. */
    *refused = NULL;
    if (s->id == chunk->id && chunk->at > 0 && chunk->at < s->bytes)
        return 0;
    *refused = chunk->at ? chunk_refused(s, chunk) : NULL;
    if (!*refused && chunk->migration.id &&
        !db_load_order_fits(chunk->at ? s->page_count : 0, &chunk->migration))
        *refused = "a page of the load is missing";
    if (*refused)
        return 0;
    if (chunk->at == 0) {
        db_load_staging_drop(d);
        *s = (struct db_load_staging_state){.id = chunk->id,
                                            .chunk_bytes = wire_load_chunk_bytes(chunk)};
    }
    ASSERT(s->bytes == chunk->at);
    int rc = chunk_store(d, chunk);
    if (rc)
        return rc;
    s->page_count = chunk->migration.page_count;
    s->ended = !s->page_count && wire_load_chunk_bytes(chunk) < s->chunk_bytes;
    s->bytes += wire_load_chunk_bytes(chunk);
    s->touched = index;
    ASSERT(d->stage.newest.to == s->bytes);
    return 0;
}

/* ---- snapshots ------------------------------------------------------------------------------- */

uint64_t db_load_staging_bytes(const struct db *d)
{
    const struct db_load_staging_state *s = &d->stage.now;

    return s->page_count ? (uint64_t)s->page_count * DB_PAGE_BYTES : s->bytes;
}

uint32_t db_load_staging_pages(const struct db *d)
{
    return (uint32_t)((db_load_staging_bytes(d) + DB_PAGE_BYTES - 1) / DB_PAGE_BYTES);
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
        size_t want;
        rc = part_read(from, offset, bytes, &want);
        if (rc == 0)
            rc = part_write(d, to, bytes, want);
        offset += want;
    }
    return rc;
}

static void parts_swap(struct db_load_staging *s)
{
    struct db_load_staging_part p = s->older;
    ASSERT(s->older_use == DB_OLDER_UNUSED);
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

    ASSERT(s->older_use == DB_OLDER_UNUSED);
    s->stores = s->now.id != 0;
    if (db_load_staging_since_snapshot(d) == 0) {
        db_backing_drop(&s->older.memory);
        db_backing_drop(&s->newest.memory);
        return 0;
    }
    int rc = s->now.page_count ? db_load_order_sort(&s->order, s->now.page_count) : 0;
    rc = rc ? rc : parts_join(d);
    if (rc)
        return rc;
    ASSERT(s->older.to == s->now.bytes);
    s->newest.from = s->newest.to = page_floor(s->now.bytes);
    rc = bytes_copy(d, &s->newest, &s->older, s->newest.from);
    if (rc == 0) {
        older_use_set(s, DB_OLDER_IN_SNAPSHOT);
        return 0;
    }
    part_drop(d, &s->newest);
    parts_swap(s); /* restore the state before the call */
    return rc;
}

/* Gets the offset in `older` and the number of the page that follows so many. Returns false at the end. */
static bool page_next(const struct db_load_staging *s, uint32_t given, uint64_t *at,
                      uint32_t *number)
{
    if (!s->order.sorted) {
        *at = (uint64_t)given * DB_PAGE_BYTES;
        *number = (uint32_t)((s->older.from + *at) / DB_PAGE_BYTES) + 1;
        return s->older.from + *at < s->older.to;
    }
    if (given == s->order.sorted_count)
        return false;
    *at = (s->order.sorted[given] & UINT32_MAX) * DB_PAGE_BYTES;
    *number = (uint32_t)(s->order.sorted[given] >> 32);
    return true;
}

int db_load_staging_snapshot_pages(struct db *d, uint32_t *given,
                                   int (*page)(void *ctx, unsigned set, uint32_t number,
                                               const void *bytes),
                                   void *ctx)
{
    struct db_load_staging_part *p = &d->stage.older;
    uint8_t bytes[DB_PAGE_BYTES];
    uint64_t at;
    int rc = 0;

    ASSERT(d->stage.older_use != DB_OLDER_UNUSED || p->from == p->to);
    for (uint32_t number; rc == 0 && page_next(&d->stage, *given, &at, &number);) {
        const uint8_t *from = bytes;
        if (p->from + at + DB_PAGE_BYTES <= p->to && in_memory(p, at, DB_PAGE_BYTES)) {
            from = p->memory.chunks[at / STORE_CHUNK_BYTES] + at % STORE_CHUNK_BYTES;
        } else {
            size_t len;
            rc = part_read(p, p->from + at, bytes, &len);
            memset(bytes + len, 0, sizeof(bytes) - len);
        }
        ++*given;
        if (rc == 0 && number != DB_LOCK_PAGE)
            rc = page(ctx, DB_SET_LOAD, number, from);
    }
    return rc;
}

void db_load_staging_snapshot_end(struct db *d, bool kept)
{
    struct db_load_staging *s = &d->stage;
    const bool is_older_stored = kept && s->older_use == DB_OLDER_IN_SNAPSHOT;

    db_load_order_end(&s->order, is_older_stored);
    if (s->older_use == DB_OLDER_DROPPED || (is_older_stored && s->older.file.exists))
        part_drop(d, &s->older);
    else if (is_older_stored) /* the next chunks reuse its memory */
        s->older.from = s->older.to = 0;
    if (kept)
        s->stored = s->stores;
    if (s->older_use != DB_OLDER_UNUSED)
        older_use_set(s, DB_OLDER_UNUSED);
}
