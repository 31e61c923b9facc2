/* mount_verify.c — checks before each commit that its transaction has read the version on which it
 * will be committed (internals/mount.md, "A commit rests on the pages that its transaction has read").
 * The check compares bytes, so it needs to know nothing about the cause of a difference.
 *
 *   rollback journal   SQLite has copied each page to the journal as it has read it
 *   WAL mode           the mount reads the pages and the WAL index through the kernel's cache
 *
 * After foreign bytes were in a cache:
 *
 *   the writer fails ─► the cache is dropped ─► reads begin ─► a new first page ─► writes begin */
#include "mount_int.h"

#include <rq/util/crc.h>

/* The list of free pages (https://sqlite.org/fileformat2.html §1.5). */
enum { FIRST_TRUNK_AT = 32, LEAF_COUNT_AT = 4, LEAVES_AT = 8, LEAVES_MAX = (PAGE - LEAVES_AT) / 4 };

/* ---- foreign bytes --------------------------------------------------------------------------- */

void index_distrust(struct replica *r)
{
    if (!r->uses_journal)
        r->wal.index_is_old = true;
    r->wal.index_distrusts++;
    /* With exclusive locking there is no write lock, and the index is not stored again. */
    if (program_may_write(r) && !r->uses_journal)
        r->transaction.may_have_misread = true;
}

/* Drops the cache until it is trusted again. This needs its own thread, because the kernel may
 * first wait for the reply to the refused write. */
static void cache_drop_run(void *replica)
{
    struct replica *r = replica;
    const struct mount *m = r->mount;
    int rc = 0;

    mount_enter(m);
    while (rc == 0 && !cache_is_trusted(r) && m->phase != MOUNT_ENDING) {
        const uint32_t distrusts = r->cache.distrusts;
        mount_leave(m);
        rc = m->config.host.cache_drop(m->config.host.ctx, r->name);
        mount_enter(m);
        if (rc)
            (void)replica_fail(r, rc, "the kernel's cache could not be dropped");
        else
            r->cache.drops = distrusts;
    }
    ASSERT(r->cache.has_thread);
    r->cache.has_thread = false;
    mount_wake(m, r);
    mount_leave(m);
}

static void cache_drop_start(struct replica *r)
{
    const struct mount_host *host = &r->mount->config.host;

    if (!cache_is_trusted(r) && !r->cache.has_thread && r->phase == REPLICA_OPEN)
        r->cache.has_thread = host->spawn(host->ctx, cache_drop_run, r) == 0;
}

void cache_drop_await(struct replica *r)
{
    if (cache_is_trusted(r))
        return;
    const uint64_t end_ns = mount_deadline_ns(r->mount, LOCK_PATIENCE_MS);
    cache_drop_start(r);
    while (r->cache.has_thread && mount_wait(r->mount, r, end_ns))
        continue;
}

void cache_distrust(struct replica *r)
{
    r->cache.distrusts++;
    r->cache.needs_header = true;
    if (program_may_write(r))
        r->transaction.may_have_misread = true;
    cache_drop_start(r);
}

static int misread_refuse(struct replica *r, const char *evidence)
{
    index_distrust(r);
    cache_distrust(r);
    return replica_fail(r, ERR_PERMISSION,
                        "COMMIT was refused, because the transaction may have read other bytes "
                        "than those of its version: %s; repeat the transaction",
                        evidence);
}

/* ---- the rollback journal -------------------------------------------------------------------- */

/* With a journal, each version has its own change counter, so the first page identifies it. */
int journal_image_verify(struct replica *r, uint32_t number, const uint8_t *image)
{
    uint8_t first[PAGE];
    bool equals;

    ASSERT(r->busy);
    if (number == 0 || number > r->version.page_count)
        return 0;
    if (number > 1) {
        equals = crc32c(0, image, PAGE) == r->pages[number].crc;
    } else if (r->uses_journal) {
        int rc = page_read(r, 1, false, first);
        if (rc)
            return rc;
        equals = memcmp(image, first, PAGE) == 0;
    } else { /* the program leaves WAL mode */
        memcpy(first, image, PAGE);
        header_for_cluster(r, first);
        memcpy(first + FILE_PAGE_COUNT_AT, r->first + FILE_PAGE_COUNT_AT, 4);
        equals = memcmp(first, r->first, PAGE) == 0;
    }
    r->pages[number].journal_number = equals ? r->journal_number : 0;
    return 0;
}

static bool lacks_image(const struct replica *r, uint32_t number)
{
    return number <= r->version.page_count && r->pages[number].staged_frame &&
           r->pages[number].journal_number != r->journal_number;
}

/* Checks that the journal has the committed content of each changed page. Only leaves of the list
 * of free pages may be missing: their content has no meaning, and SQLite does not preserve it. */
static int journal_verify(struct replica *r)
{
    uint32_t lacking = 0, trunk = get_be32(r->first + FIRST_TRUNK_AT);
    uint8_t page[PAGE];

    for (uint32_t frame = r->wal.committed + 1; frame <= r->wal.tail; frame++)
        lacking += lacks_image(r, r->wal.page_of[frame]);
    for (uint32_t steps = 0; lacking > 0; steps++) {
        if (trunk == 0 || trunk > r->version.page_count || steps == r->version.page_count)
            return misread_refuse(r, "its journal lacks the current content of a changed page");
        int rc = page_read(r, trunk, false, page);
        if (rc)
            return rc;
        const uint32_t leaves = get_be32(page + LEAF_COUNT_AT);
        for (size_t i = 0; i < leaves && i < LEAVES_MAX && lacking > 0; i++)
            lacking -= lacks_image(r, get_be32(page + LEAVES_AT + 4 * i));
        trunk = get_be32(page);
    }
    return 0;
}

/* ---- the kernel's cache ---------------------------------------------------------------------- */

struct loads { /* the parts of the cache that the next call of cache_load reads */
    struct mount_load parts[MOUNT_LOADS_MAX];
    size_t count, bytes;
    bool has_region[SHM_REGIONS];
};

/* Returns the last committed frame that SQLite finds for this page; 0: none. */
static uint32_t segment_find(const struct replica *r, struct wal_segment s, uint32_t number)
{
    uint32_t found = 0;

    for (uint32_t step = 0, slot; step < WAL_HASH_SLOTS && (slot = *wal_slot_of(s, number, step));
         step++) {
        const uint32_t frame = s.before + slot;
        if (slot <= WAL_REGION_FRAMES && frame <= r->wal.committed && s.pages[slot - 1] == number)
            found = frame;
    }
    return found;
}

/* Returns true if this region of the index leads SQLite to the frames that are not copied yet. */
static bool region_is_right(const struct replica *r, uint32_t region, uint8_t *bytes)
{
    const struct replica_wal *w = &r->wal;
    const struct wal_segment s = wal_segment_of(bytes, region);

    if (region == 0 && ((const struct wal_index_start *)(void *)bytes)->copied > w->copied)
        return false;
    for (uint32_t frame = (s.before > w->copied ? s.before : w->copied) + 1;
         frame <= w->committed && wal_region_of(frame) == region; frame++) {
        const uint32_t number = w->page_of[frame];
        if (s.pages[frame - s.before - 1] != number)
            return false;
        if (r->pages[number].frame == frame && segment_find(r, s, number) != frame)
            return false;
    }
    return true;
}

static int part_verify(struct replica *r, const struct mount_load *part, uint8_t *bytes)
{
    const uint32_t at = (uint32_t)(part->offset / part->len);

    if (part->kind == MOUNT_SHM && !region_is_right(r, at, bytes))
        return misread_refuse(r, "the WAL index is wrong");
    if (part->kind == MOUNT_MAIN && block_verify(&r->blocks[MOUNT_MAIN], at, bytes))
        return misread_refuse(r, "the kernel has a wrong page");
    return 0;
}

/* Reads the collected parts from the cache, compares them with the replica, and empties l.
 * word: as for cache_load. */
static int loads_verify(struct replica *r, struct loads *l, const struct mount_store *word)
{
    const struct mount_host *host = &r->mount->config.host;
    uint8_t *bytes = mem_alloc(l->bytes + 1);

    if (!bytes)
        return ERR_NOMEM;
    mount_leave(r->mount);
    int rc = host->cache_load(host->ctx, r->name, l->parts, l->count, bytes, word);
    mount_enter(r->mount);
    if (rc)
        (void)replica_fail(r, rc, "COMMIT has failed: the kernel's cache could not be read");
    for (size_t i = 0, at = 0; rc == 0 && i < l->count; at += l->parts[i++].len)
        rc = part_verify(r, &l->parts[i], bytes + at);
    mem_free(bytes);
    l->count = l->bytes = 0;
    return rc;
}

static void load_add(struct loads *l, enum mount_kind kind, uint32_t at, size_t len)
{
    ASSERT(l->count < MOUNT_LOADS_MAX);
    l->parts[l->count++] = (struct mount_load){kind, (uint64_t)at * len, len};
    l->bytes += len;
}

/* Adds a region of the index once; but not with exclusive locking, where the program may have a
 * private index. */
static void region_add(const struct replica *r, struct loads *l, uint32_t region)
{
    if (!l->has_region[region] && !(r->exclusive & LOCK_FILE))
        load_add(l, MOUNT_SHM, region, WAL_REGION_BYTES);
    l->has_region[region] = true;
}

/* Frames are not cached, so for a page in the WAL only the index can be wrong. */
static void page_add(const struct replica *r, struct loads *l, uint32_t number)
{
    if (r->pages[number].frame > r->wal.copied)
        region_add(r, l, wal_region_of(r->pages[number].frame));
    else if (number <= r->version.page_count && number <= r->cache.page_count &&
             !r->pages[number].cache_is_old)
        load_add(l, MOUNT_MAIN, number - 1, PAGE);
}

/* Verifies what the cache has for the first page and the changed pages. The last parts stay in l,
 * and the caller verifies them. */
static int wal_verify(struct replica *r, struct loads *l, const struct buf *numbers)
{
    int rc = 0;

    if (r->wal.copied < r->wal.committed) {
        region_add(r, l, 0);
        region_add(r, l, wal_region_of(r->wal.committed));
    }
    if (!r->pages[1].staged_frame)
        page_add(r, l, 1);
    for (size_t i = 0; rc == 0 && i < buf_len(numbers) / 4; i++) {
        page_add(r, l, numbers_at(numbers, i));
        if (l->count == MOUNT_LOADS_MAX)
            rc = loads_verify(r, l, NULL);
    }
    return rc;
}

/* The next transaction would set an unused read mark to the frame that commits now, which takes two
 * calls for its lock. So the mount sets it. SQLite ignores a mark beyond the last committed frame, and the
 * mount's checkpoints use no marks. Returns out, or NULL if there is no such mark. */
static const struct mount_store *read_mark_prepare(const struct replica *r, struct mount_store *out)
{
    if (r->exclusive & LOCK_FILE)
        return NULL;
    for (size_t i = 1; i < WAL_READ_MARKS; i++) {
        if (r->held & (unsigned)LOCK_READ_MAIN << i)
            continue;
        *out = (struct mount_store){offsetof(struct wal_index_start, read_mark) + 4 * i,
                                    slice_of(&r->wal.tail, 4)};
        return out;
    }
    return NULL;
}

int transaction_verify(struct replica *r, const struct buf *numbers)
{
    const struct replica_transaction *t = &r->transaction;
    struct loads l = {0};
    struct mount_store mark;

    ASSERT(r->busy);
    /* To fill a sector, SQLite repeats its commit frame before it updates the index. */
    if (r->wal.published < r->wal.committed && !(r->exclusive & LOCK_FILE))
        return 0;
    if (t->may_be_partial)
        return replica_fail(r, ERR_IO,
                            "COMMIT was refused, because a statement may have failed halfway for "
                            "lack of a read lock; repeat the transaction");
    int rc = t->last_page ? journal_verify(r) : wal_verify(r, &l, numbers);
    /* Even without parts, this reveals a store to a mapping of any page. */
    rc = rc ? rc : loads_verify(r, &l, read_mark_prepare(r, &mark));
    if (rc == 0 && t->may_have_misread)
        return misread_refuse(r, "a program has written to the file");
    return rc;
}
