/* mount_publish.c — shows committed frames to programs, and copies them to the main file. It follows
 * the rules of SQLite's own writers and checkpoints (https://sqlite.org/walformat.html), so no open
 * transaction sees a change.
 *
 * It never reads the WAL index. The index follows from the frames, and a reader's snapshot has at
 * least the frames that were published when it got its lock. */
#include "mount_int.h"

enum { STORE_PAGES = 64, CHECKPOINT_STEPS = 32 };

static int cache_store(struct replica *r, enum mount_kind kind, const struct mount_store *parts,
                       size_t count)
{
    const struct mount_host *host = &r->mount->config.host;

    if (r->mount->phase == MOUNT_ENDING)
        return ERR_CANCELED;
    mount_leave(r->mount);
    int rc = host->cache_store(host->ctx, r->name, kind, parts, count);
    mount_enter(r->mount);
    return rc ? replica_fail(r, rc, "the kernel's cache could not be updated") : 0;
}

/* Takes the next pages with cache_is_old, and clears that flag. Returns how many there are. */
static size_t old_pages_take(struct replica *r, uint32_t numbers[STORE_PAGES])
{
    struct replica_cache *c = &r->cache;
    size_t count = 0;

    for (; c->first <= c->last && count < STORE_PAGES; c->first++) {
        if (r->pages[c->first].cache_is_old && c->first <= c->page_count)
            numbers[count++] = c->first;
        r->pages[c->first].cache_is_old = false;
    }
    if (c->first > c->last)
        c->first = c->last = 0;
    return count;
}

/* Stores these pages in the cache. buffer: has room for all of them. */
static int pages_store(struct replica *r, const uint32_t *numbers, size_t count, uint8_t *buffer)
{
    struct mount_store parts[STORE_PAGES];

    ASSERT(count <= STORE_PAGES);
    if (count == 0)
        return 0;
    for (size_t i = 0; i < count; i++) {
        uint8_t *page = buffer + i * PAGE;
        const uint64_t offset = (uint64_t)(numbers[i] - 1) * PAGE;
        const int rc = r->cache.has_frames ? page_read(r, numbers[i], false, page)
                                           : replica_read(r, MOUNT_MAIN, page, PAGE, offset);
        if (rc)
            return rc;
        parts[i] = (struct mount_store){offset, slice_of(page, PAGE)};
    }
    return cache_store(r, MOUNT_MAIN, parts, count);
}

int cache_refresh(struct replica *r)
{
    int rc = 0;

    ASSERT(r->busy);
    if (r->cache.first == 0)
        return 0;
    uint8_t *buffer = mem_alloc(STORE_PAGES * PAGE);
    if (!buffer)
        return ERR_NOMEM;
    while (rc == 0 && r->cache.first) {
        uint32_t numbers[STORE_PAGES];
        const size_t count = old_pages_take(r, numbers);
        rc = pages_store(r, numbers, count, buffer);
        if (rc == ERR_CORRUPT) { /* another attempt would fail too */
            cache_distrust(r);
        } else if (rc) {
            for (size_t i = 0; i < count; i++)
                page_cache_outdate(r, numbers[i]);
        }
    }
    mem_free(buffer);
    return rc;
}

/* ---- the WAL index --------------------------------------------------------------------------- */

/* Reads the salt and the checksum of the last committed frame, which a program may have written. */
static int wal_chain_load(struct replica *r)
{
    struct replica_wal *w = &r->wal;
    uint8_t sum[8] = {0};
    int rc = 0;

    if (w->committed > 0)
        rc = replica_read(r, MOUNT_WAL, w->salt, sizeof(w->salt), WAL_SALT_AT);
    if (w->committed > 0 && rc == 0)
        rc = replica_read(r, MOUNT_WAL, sum, 8, wal_frame_offset(w->committed) + WAL_FRAME_SUM_AT);
    w->sum[0] = get_be32(sum);
    w->sum[1] = get_be32(sum + 4);
    return rc;
}

/* Builds one region of the index in `bytes`, from the committed frames. The entries of published
 * frames get the values that they already have, so storing the region disturbs no reader. */
static struct mount_store region_make(const struct replica_wal *w, uint32_t region, uint8_t *bytes)
{
    const struct wal_segment s = wal_segment_of(bytes, region);
    const size_t start = (size_t)((uint8_t *)s.pages - bytes);

    wal_segment_clear(s);
    for (uint32_t frame = s.before + 1; frame <= w->committed && wal_region_of(frame) == region;
         frame++)
        wal_segment_add(s, frame, w->page_of[frame]);
    return (struct mount_store){(uint64_t)region * WAL_REGION_BYTES + start,
                                slice_of(s.pages, WAL_REGION_BYTES - start)};
}

static struct mount_store copied_part(const uint32_t *frames)
{
    return (struct mount_store){offsetof(struct wal_index_start, copied), slice_of(frames, 4)};
}

/* A reader needs a read mark that is not beyond the last frame, and one without the permission to write
 * cannot set one. So all marks are cleared while the WAL is empty. */
static struct mount_store checkpoint_part(const struct replica_wal *w)
{
    static const uint32_t zeros[1 + WAL_READ_MARKS];

    if (w->committed > 0)
        return copied_part(&w->copied);
    return (struct mount_store){offsetof(struct wal_index_start, copied),
                                slice_of(zeros, sizeof(zeros))};
}

/* Stores the regions that have new frames, or all regions if the index is old. The two copies of
 * the header follow the last region, the second copy first, as in SQLite. */
static int index_store(struct replica *r)
{
    struct replica_wal *w = &r->wal;
    const uint32_t distrusts = w->index_distrusts;
    uint32_t region = w->index_is_old ? 0 : wal_region_of(w->published + 1);
    uint8_t *bytes = mem_alloc(WAL_REGION_BYTES);
    int rc = bytes ? wal_chain_load(r) : ERR_NOMEM;
    struct wal_index_header h = {.change = (uint32_t)env_random_u64(r->mount->config.env),
                                 .big_endian = WAL_BIG_ENDIAN,
                                 .frames = w->committed,
                                 .page_count = r->version.page_count,
                                 .frame_checksum = {w->sum[0], w->sum[1]},
                                 .salt = {w->salt[0], w->salt[1]}};

    ASSERT(r->busy);
    wal_index_header_seal(&h);
    for (bool is_last = false; rc == 0 && !is_last; region++) {
        const struct mount_store parts[] = {region_make(w, region, bytes),
                                            {sizeof(h), slice_of(&h, sizeof(h))},
                                            {0, slice_of(&h, sizeof(h))},
                                            checkpoint_part(w)};
        is_last = region >= wal_region_of(w->committed);
        rc = cache_store(r, MOUNT_SHM, parts, is_last ? 4 : 1);
    }
    mem_free(bytes);
    w->index_is_old = rc != 0 || w->index_distrusts != distrusts;
    return rc;
}

/* ---- checkpoints ----------------------------------------------------------------------------- */

int wal_copy(struct replica *r, uint32_t frames)
{
    uint8_t page[PAGE];
    int rc = 0;

    ASSERT(r->busy);
    ASSERT(frames <= r->wal.committed);
    for (uint32_t frame = r->wal.copied + 1; rc == 0 && frame <= frames; frame++) {
        const uint32_t number = r->wal.page_of[frame];
        const bool is_cut_off = frames == r->wal.committed && number > r->version.page_count;
        if (r->pages[number].frame != frame || is_cut_off)
            continue;
        rc = page_read(r, number, false, page);
        rc = rc ? rc : page_write(r, number, page);
        if (!r->transaction.last_page) /* otherwise the program has written it to the cache */
            page_cache_outdate(r, number);
    }
    if (rc == 0 && frames == r->wal.committed &&
        (r->cache.page_count != r->version.page_count || r->cache.has_frames)) {
        rc = replica_truncate(r, MOUNT_MAIN, (uint64_t)r->version.page_count * PAGE);
        if (rc == 0)
            r->cache.page_count = r->version.page_count;
    }
    return rc;
}

void wal_reset(struct replica *r)
{
    struct replica_wal *w = &r->wal;
    const bool is_large = w->cap > 256 + 4 * r->mount->config.checkpoint_frames;

    ASSERT(r->busy);
    staged_discard(r);
    for (uint32_t frame = 1; frame <= w->committed; frame++)
        r->pages[w->page_of[frame]].frame = 0;
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next)
        memset(LIST_ENTRY(l, struct lock_owner, link)->frames, 0, 4 * WAL_READ_MARKS);
    w->copied = w->published = w->committed = w->tail = 0;
    w->bytes = 0;
    blocks_forget(r, MOUNT_WAL, 0);
    r->cache.has_frames = false;
    if (!is_large)
        return;
    mem_free(w->page_of);
    w->page_of = NULL;
    w->cap = 0;
    (void)replica_truncate(r, MOUNT_WAL, 0);
    (void)replica_truncate(r, MOUNT_JOURNAL, r->transaction.journal_bytes);
}

int wal_restart(struct replica *r)
{
    if (r->wal.committed == 0 || r->wal.copied < r->wal.committed || r->held & LOCK_READ_WAL)
        return 0;
    /* A reader with the new header and the former count of copied frames would ignore its own. */
    r->wal.index_is_old = true;
    wal_reset(r);
    return index_store(r);
}

/* Returns the last frame that every open read transaction sees. A checkpoint must end there. */
static uint32_t frames_of_all_readers(const struct replica *r)
{
    uint32_t frames = r->held & LOCK_READ_MAIN ? 0 : r->wal.published;

    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        for (unsigned i = 1; i < WAL_READ_MARKS; i++)
            if (o->held & (unsigned)LOCK_READ_MAIN << i && o->frames[i] < frames)
                frames = o->frames[i];
    }
    return frames;
}

static int checkpoint_step(struct replica *r, uint32_t frames)
{
    const struct mount_store part = copied_part(&frames);

    ASSERT(frames > r->wal.copied);
    ASSERT(frames <= r->wal.published);
    int rc = wal_copy(r, frames);
    if (rc == 0)
        rc = cache_refresh(r);
    if (rc)
        return rc;
    r->wal.copied = frames;
    rc = cache_store(r, MOUNT_SHM, &part, 1);
    if (rc != 0)
        r->wal.index_is_old = true;
    return rc;
}

/* Unlike a checkpoint of SQLite, this one excludes writers. So it works in steps, and ends early if
 * a program wants to write. The steps grow with the WAL, so that it copies more than writers
 * add. */
void replica_checkpoint(struct replica *r)
{
    replica_settle(r);
    const uint32_t frames = frames_of_all_readers(r);
    const uint32_t step = 4 * r->mount->config.checkpoint_frames + frames / CHECKPOINT_STEPS;
    const uint64_t wanted_ns = r->writer.wanted_until_ns;

    if (r->uses_journal || !replica_is_published(r) || frames <= r->wal.copied)
        return;
    if (!replica_busy_try_between_writes(r))
        return;
    while (r->wal.copied < frames) {
        const uint32_t step_end = frames - r->wal.copied > step ? r->wal.copied + step : frames;
        if (checkpoint_step(r, step_end))
            break;
        if (r->writer.wanted_until_ns != wanted_ns) /* a program has asked for the write lock */
            break;
    }
    replica_busy_end(r);
}

/* ---- frames ---------------------------------------------------------------------------------- */

static void sum_put(uint8_t *at, const uint32_t sum[2])
{
    put_be32(at, sum[0]);
    put_be32(at + 4, sum[1]);
}

/* Prepares the WAL for the mount's first staged frame: restarts it if possible, and writes a new
 * header if it is empty. */
static int frames_begin(struct replica *r)
{
    struct replica_wal *w = &r->wal;
    const uint64_t salt = env_random_u64(r->mount->config.env);
    uint8_t header[WAL_HEADER_BYTES] = {0};
    int rc = wal_restart(r);

    rc = rc ? rc : wal_chain_load(r);
    if (rc || w->committed > 0)
        return rc;
    put_be32(header, WAL_MAGIC);
    put_be32(header + 4, WAL_VERSION);
    put_be32(header + WAL_PAGE_SIZE_AT, PAGE);
    memcpy(w->salt, &salt, sizeof(w->salt));
    memcpy(header + WAL_SALT_AT, w->salt, sizeof(w->salt));
    wal_checksum(header, WAL_SUM_AT, w->sum);
    sum_put(header + WAL_SUM_AT, w->sum);
    return replica_write(r, MOUNT_WAL, slice_of(header, sizeof(header)), 0);
}

int page_stage(struct replica *r, uint32_t number, const uint8_t *page, uint32_t page_count)
{
    struct replica_wal *w = &r->wal;
    uint8_t frame[WAL_FRAME_BYTES];

    ASSERT(r->busy);
    if (!r->is_complete) /* no program reads the replica */
        return page_write(r, number, page);
    int rc = w->tail == w->committed ? frames_begin(r) : 0;
    rc = rc ? rc : frame_note(r, w->tail + 1, number);
    if (rc)
        return rc;
    r->pages[number].staged_frame = w->tail;
    w->bytes = wal_frame_offset(w->tail + 1);
    put_be32(frame, number);
    put_be32(frame + 4, page_count);
    memcpy(frame + 8, w->salt, sizeof(w->salt));
    wal_checksum(frame, 8, w->sum);
    wal_checksum(page, PAGE, w->sum);
    sum_put(frame + WAL_FRAME_SUM_AT, w->sum);
    memcpy(frame + WAL_FRAME_HEADER_BYTES, page, PAGE);
    return replica_write(r, MOUNT_WAL, slice_of(frame, sizeof(frame)), wal_frame_offset(w->tail));
}

int header_stage(struct replica *r, const uint8_t *first, uint32_t page_count, bool reparses)
{
    const uint32_t shift = reparses ? 1 << 16 : 0;
    uint8_t page[PAGE];

    r->cookie_shift += shift;
    memcpy(page, first, PAGE);
    header_for_programs(r, page, page_count);
    int rc = page_stage(r, 1, page, page_count);
    if (rc)
        r->cookie_shift -= shift;
    return rc;
}

/* ---- publishing ------------------------------------------------------------------------------ */

void replica_confirm(struct replica *r, uint64_t ns)
{
    if (ns > r->confirmed_ns)
        r->confirmed_ns = ns;
    if (r->wal.published == r->wal.committed)
        r->fresh_ns = r->confirmed_ns;
    mount_wake(r->mount, r);
}

void replica_mark_published(struct replica *r)
{
    r->wal.published = r->wal.committed;
    r->wal.generation++;
    replica_confirm(r, 0);
}

/* Programs with a journal read only the main file, so it can change only between transactions. */
static void main_publish(struct replica *r)
{
    r->cache.is_torn = true;
    if (wal_copy(r, r->wal.committed) || cache_refresh(r))
        return;
    wal_reset(r);
    r->cache.is_torn = false;
    r->wal.index_is_old = !r->uses_journal;
    replica_mark_published(r);
}

static void wal_publish(struct replica *r)
{
    if (cache_refresh(r))
        return;
    r->cache.is_torn = false;
    if (!frames_are_published(r) && index_store(r) == 0)
        replica_mark_published(r);
}

void replica_publish(struct replica *r)
{
    ASSERT(r->busy);
    if (r->uses_journal || r->cache.has_frames)
        main_publish(r);
    if (!r->uses_journal && !r->cache.has_frames) /* main_publish may have cleared has_frames */
        wal_publish(r);
}

/* What a failed transaction has written may take the space that the next checkpoint needs. */
static void files_shorten(struct replica *r)
{
    if (!r->lacks_space || r->phase != REPLICA_OPEN || !replica_busy_try_between_writes(r))
        return;
    (void)replica_truncate(r, MOUNT_JOURNAL, 0);
    (void)replica_truncate(r, MOUNT_WAL, wal_frame_offset(r->wal.tail + 1));
    r->lacks_space = false;
    replica_busy_end(r);
}

/* After foreign bytes were in the cache: appends a first page with a new change counter and schema
 * cookie. Programs treat it as a commit that has changed the schema. So they drop their cached
 * pages and statements, and an open read transaction cannot begin to write. */
static void header_renew(struct replica *r)
{
    if (!r->cache.needs_header || !cache_is_trusted(r) || !frames_are_published(r))
        return;
    if (r->phase != REPLICA_OPEN || !replica_busy_try_between_writes(r))
        return;
    const uint32_t distrusts = r->cache.distrusts;
    if (header_stage(r, r->first, r->version.page_count, true) == 0) {
        staged_accept(r, &(struct buf){0}, &r->version);
        r->cache.needs_header = r->cache.distrusts != distrusts;
    }
    staged_discard(r);
    replica_busy_end(r);
}

/* Publishes committed frames and refreshes the cache, unless the locks of a program prevent
 * that. */
static void frames_settle(struct replica *r)
{
    const bool has_readers = r->uses_journal && r->wal.committed > 0 && r->held & LOCK_FILE;

    if (frames_are_published(r) && r->cache.first == 0)
        return;
    if (has_readers || r->phase != REPLICA_OPEN || !replica_busy_try_between_writes(r))
        return;
    replica_publish(r);
    replica_busy_end(r);
}

void replica_settle(struct replica *r)
{
    files_shorten(r);
    frames_settle(r);
    if (!r->cache.needs_header)
        return;
    header_renew(r);
    frames_settle(r);
}
