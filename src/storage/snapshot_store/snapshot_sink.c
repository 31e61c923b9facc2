/* snapshot_sink.c — receives the pages in which another snapshot differs from the stored one. They
 * are written to the sparse files incoming.*; the stored snapshot is unchanged until
 * snapshot_sink_install.c. Chunks are untrusted and validated.
 *
 * These files outlast an interrupted transfer. They need no index and may contain anything: the
 * next transfer hashes each page in them, and the sender replaces those that differ from its own.
 *
 * A plain sink has no store. It writes the main set to a file of the caller. */
#include "snapshot_store_int.h"
#include <rq/env_room.h>
#include <rq/util/endian.h>
#include <rq/util/newer.h>

enum { PAGES_MAX = UINT32_MAX / 2 };

/* ---- the file of a plain sink ---------------------------------------------------------------- */

static int plain_flush(struct snapshot_sink *sink)
{
    const size_t len = sink->plain.run_bytes;

    sink->plain.run_bytes = 0;
    return len ? env_file_write(sink->plain.file, sink->plain.run, len, sink->plain.run_at) : 0;
}

static int plain_write(struct snapshot_sink *sink, unsigned set, uint64_t at, struct slice page)
{
    int rc = 0;

    if (set != SNAPSHOT_MAIN || !sink->plain.file)
        return 0;
    if (at != sink->plain.run_at + sink->plain.run_bytes ||
        sink->plain.run_bytes + page.len > SNAPSHOT_BUF_BYTES) {
        rc = plain_flush(sink);
        sink->plain.run_at = at;
    }
    memcpy(sink->plain.run + sink->plain.run_bytes, page.data, page.len);
    sink->plain.run_bytes += page.len;
    return rc;
}

static int plain_complete(struct snapshot_sink *sink, struct err_text *why)
{
    const struct snapshot_metadata *m = &sink->head.metadata;
    const uint64_t page_bytes = m->set[SNAPSHOT_MAIN].page_bytes;
    int rc = plain_flush(sink);

    if (rc == 0)
        rc = env_file_truncate(sink->plain.file, page_bytes * m->set[SNAPSHOT_MAIN].page_count);
    return rc ? err_set(why, rc, "the database cannot be written: %s", err_text_of(rc)) : 0;
}

/* ---- the incoming files ---------------------------------------------------------------------- */

char *snapshot_incoming_path(const struct snapshot_store *store, unsigned set)
{
    static const char *const names[] = {"incoming.main", "incoming.keys", "incoming.load"};
    return snapshot_path_of(store, names[set]);
}

void snapshot_incoming_remove(struct snapshot_store *store)
{
    ASSERT(!store->sink);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        char *path = snapshot_incoming_path(store, i);
        (void)!env_file_remove(store->env, path); /* a remaining file only takes space */
        mem_free(path);
    }
}

bool snapshot_incoming_read(struct snapshot_sink *sink, unsigned set, uint32_t number)
{
    size_t bytes = sink->got[set].page_bytes, got = 0;

    return env_file_read(sink->set[set].pages, sink->page, bytes, (uint64_t)(number - 1) * bytes,
                         &got) == 0 &&
           got == bytes;
}

int snapshot_incoming_write(struct snapshot_sink *sink, unsigned set, uint32_t number,
                            const uint8_t *page)
{
    size_t bytes = sink->got[set].page_bytes;

    ASSERT(number - 1 < sink->got[set].high);
    if (sink->got[set].have[number - 1] != SNAPSHOT_INCOMING)
        sink->incoming_bytes += bytes;
    sink->got[set].have[number - 1] = SNAPSHOT_INCOMING;
    sink->got[set].unsynced = true;
    if (!sink->store)
        return plain_write(sink, set, (uint64_t)(number - 1) * bytes, slice_of(page, bytes));
    return env_file_write(sink->set[set].pages, page, bytes, (uint64_t)(number - 1) * bytes);
}

/* ---- start and end --------------------------------------------------------------------------- */

bool snapshot_can_be_patched(struct snapshot_store *store)
{
    struct env_file_facts facts;

    /* A file that the open found damaged may be a user's, and is kept (snapshot_file_keep). */
    if (store->now.number == 0 || snapshot_is_damaged(store))
        return false;
    if (!store->live)
        return true;
    /* Another program may have replaced the live file. */
    const uint64_t inode = store->database.read ? store->live_inode : store->now.main.inode;
    return env_file_stat(store->env, store->main_path, &facts) == 0 && facts.inode == inode;
}

static int set_open(struct snapshot_sink *sink, unsigned i, uint32_t page_bytes)
{
    char *path = snapshot_incoming_path(sink->store, i);
    uint64_t size = 0;
    int rc = env_file_open(sink->store->env, path, ENV_FILE_CREATE, &sink->set[i].pages);

    mem_free(path);
    if (rc || page_bytes == 0)
        return rc;
    rc = env_file_size(sink->set[i].pages, &size);
    sink->got[i].page_bytes = page_bytes;
    sink->got[i].inherited = size / page_bytes <= PAGES_MAX ? (uint32_t)(size / page_bytes) : 0;
    sink->got[i].in_store = sink->store->now.metadata.set[i].page_count;
    PROBE(SNAPSHOT_CONTINUED, sink->got[i].inherited > 0);
    return rc;
}

int snapshot_sink_resume(struct snapshot_store *store, uint32_t page_bytes, bool may_patch,
                         struct snapshot_sink **out)
{
    int rc = 0;

    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    ASSERT(!store->sink);
    ASSERT(page_bytes <= SNAPSHOT_PAGE_MAX);
    struct snapshot_sink *sink = mem_must_zalloc(sizeof(*sink));
    store->sink = sink;
    sink->store = store;
    sink->salt = env_random_u64(store->env);
    sink->may_patch = may_patch && snapshot_can_be_patched(store);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = set_open(sink, i, page_bytes);
    if (rc) {
        snapshot_sink_end(sink);
        return rc;
    }
    *out = sink;
    return 0;
}

int snapshot_sink_begin(struct snapshot_store *store, struct snapshot_sink **out)
{
    return snapshot_sink_resume(store, 0, false, out);
}

struct snapshot_sink *snapshot_sink_begin_plain(struct env_file *file)
{
    struct snapshot_sink *sink = mem_must_zalloc(sizeof(*sink));

    sink->plain.file = file;
    sink->plain.run = file ? mem_must_alloc(SNAPSHOT_BUF_BYTES) : NULL;
    return sink;
}

void snapshot_sink_continue(struct snapshot_sink *sink)
{
    snapshot_sink_phase_set(sink, SNAPSHOT_SINK_RECEIVING);
    /* Pages beyond the end are not part of the parent, so the next transfer cannot rely on them. */
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        while (sink->got[i].high > sink->head.metadata.set[i].page_count)
            sink->got[i].have[--sink->got[i].high] = SNAPSHOT_MISSING;
    sink->previous_index = sink->head.metadata.index;
    mem_free(sink->state);
    sink->state = NULL;
}

void snapshot_sink_suspend(struct snapshot_sink *sink)
{
    if (!sink)
        return;
    if (sink->store) {
        ASSERT(sink->store->sink == sink);
        sink->store->sink = NULL;
    }
    snapshot_generation_close(sink->set);
    if (sink->generation)
        snapshot_generation_remove(sink->store, sink->generation);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        mem_free(sink->got[i].have);
    mem_free(sink->state);
    mem_free(sink->plain.run);
    mem_free(sink);
}

void snapshot_sink_end(struct snapshot_sink *sink)
{
    if (!sink)
        return;
    struct snapshot_store *store = sink->store;
    snapshot_sink_suspend(sink);
    if (store)
        snapshot_incoming_remove(store);
}

/* ---- the pages that this node has ------------------------------------------------------------ */

/* Pages are first described or sent in order. So a number far ahead is invalid, and the tables
 * grow with the received data. */
static int got_grow(struct snapshot_sink *sink, unsigned i, uint32_t number)
{
    uint32_t cap = sink->got[i].cap;

    if (number > sink->got[i].high + 2)
        return ERR_PROTOCOL; /* one more than the next page, because the lock page is not sent */
    if (number > cap) {
        cap = cap ? cap * 2 : 1024;
        uint32_t *sums = mem_alloc(mem_array_bytes(cap, sizeof(*sums)));
        uint8_t *have = mem_zalloc(cap);
        if (!sums || !have) {
            mem_free(sums);
            mem_free(have);
            return ERR_NOMEM;
        }
        if (sink->got[i].cap) {
            memcpy(sums, sink->set[i].sums, (size_t)sink->got[i].cap * sizeof(*sums));
            memcpy(have, sink->got[i].have, sink->got[i].cap);
        }
        mem_free(sink->set[i].sums);
        mem_free(sink->got[i].have);
        sink->set[i].sums = sums;
        sink->got[i].have = have;
        sink->got[i].cap = cap;
    }
    if (number > sink->got[i].high)
        sink->got[i].high = number;
    ASSERT(sink->got[i].high <= sink->got[i].cap);
    return 0;
}

/* Notes where this node has the page after got[i].high, and stores its hash; 0: the page is missing.
 * Zeros in the incoming file count as a hole. */
static int page_describe(struct snapshot_sink *sink, unsigned i, uint8_t hash[SNAPSHOT_HASH_BYTES])
{
    uint32_t number = sink->got[i].high + 1, bytes = sink->got[i].page_bytes;
    uint8_t *page = sink->page;
    int rc = got_grow(sink, i, number);

    put_u64(hash, 0);
    if (rc)
        return rc;
    if (number <= sink->got[i].inherited && snapshot_incoming_read(sink, i, number) &&
        !slice_is_zeros(slice_of(page, bytes))) {
        /* After a failed sync it may only be in the page cache, and later syncs would skip it. */
        rc = snapshot_incoming_write(sink, i, number, page);
    } else if (bytes == sink->store->now.metadata.set[i].page_bytes &&
               snapshot_page_salvage(sink->store, (enum snapshot_set)i, number, page)) {
        sink->got[i].have[number - 1] = SNAPSHOT_IN_STORE;
    } else {
        return 0;
    }
    sink->set[i].sums[number - 1] = crc32c(0, page, bytes);
    put_u64(hash,
            snapshot_page_hash(sink->salt, page, bytes) |
                (sink->got[i].have[number - 1] == SNAPSHOT_INCOMING ? SNAPSHOT_HASH_INCOMING : 0));
    return rc;
}

int snapshot_sink_describe(struct snapshot_sink *sink, size_t bytes_max, struct buf *out)
{
    uint8_t *payload =
        mem_must_alloc(mem_array_bytes((size_t)(1 + SNAPSHOT_SUMMARY_PAGES), SNAPSHOT_HASH_BYTES));
    uint32_t chain = 0;
    size_t pages = 0;
    int rc = 0;

    ASSERT(sink->phase == SNAPSHOT_SINK_RECEIVING);
    buf_truncate(out, 0);
    put_u64(payload, sink->salt);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        struct snapshot_frame f = {.type = SNAPSHOT_FRAME_HASHES,
                                   .set = (enum snapshot_set)i,
                                   .length = sizeof(sink->salt),
                                   .number = sink->got[i].high + 1};
        while (rc == 0 && pages < SNAPSHOT_SUMMARY_PAGES &&
               pages * sink->got[i].page_bytes < bytes_max &&
               (sink->got[i].high < sink->got[i].in_store ||
                sink->got[i].high < sink->got[i].inherited)) {
            rc = page_describe(sink, i, payload + f.length);
            f.length += SNAPSHOT_HASH_BYTES;
            pages++;
        }
        if (rc == 0 && f.length > sizeof(sink->salt))
            rc = snapshot_frame_append(out, &chain, &f, payload);
    }
    mem_free(payload);
    return rc;
}

void snapshot_sink_forget(struct snapshot_sink *sink, unsigned set, uint32_t first, uint32_t last)
{
    for (uint32_t n = first - 1; sink && n < last && n < sink->got[set].high; n++)
        if (sink->got[set].have[n] == SNAPSHOT_IN_STORE)
            sink->got[set].have[n] = SNAPSHOT_MISSING;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

uint64_t snapshot_total_bytes(const struct snapshot_metadata *m)
{
    uint64_t bytes = 0;

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        bytes += (uint64_t)m->set[i].page_bytes * m->set[i].page_count;
    return bytes;
}

/* A patch stores each received page a second time, in the journal. New files store each page of the
 * snapshot once. The way that needs less space is taken. */
static bool patches(const struct snapshot_sink *sink, uint64_t incoming_bytes, uint64_t total_bytes)
{
    return sink->may_patch && incoming_bytes <= total_bytes / 2;
}

bool snapshot_sink_is_patch(const struct snapshot_sink *sink)
{
    ASSERT(sink->phase != SNAPSHOT_SINK_RECEIVING);
    return patches(sink, sink->incoming_bytes, snapshot_total_bytes(&sink->head.metadata));
}

/* The sender has announced added_bytes of pages, for a snapshot of total_bytes. Returns ERR_NOSPC if
 * the disk has no room to receive and install them. */
static int plan_take(const struct snapshot_sink *sink, uint64_t added_bytes, uint64_t total_bytes,
                     struct err_text *why)
{
    uint64_t incoming = sink->incoming_bytes + added_bytes;
    uint64_t peak = patches(sink, incoming, total_bytes) ? 2 * incoming : total_bytes;

    if (!sink->store || peak <= sink->incoming_bytes)
        return 0;
    const uint64_t free_bytes = disk_room_free_at(sink->store->env, sink->store->dir);
    if (free_bytes >= peak - sink->incoming_bytes)
        return 0;
    return err_set(why, ERR_NOSPC,
                   "no space left in %s: the snapshot needs %llu bytes, and %llu are free",
                   sink->store->dir, (unsigned long long)(peak - sink->incoming_bytes),
                   (unsigned long long)free_bytes);
}

static int page_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                     const uint8_t *page)
{
    unsigned i = f->set;
    struct snapshot_metadata m = {.set[0] = {f->length, 1}};

    ASSERT(sink->phase == SNAPSHOT_SINK_RECEIVING);
    if (!snapshot_metadata_is_sane(&m) || f->number < 1 || f->number > PAGES_MAX)
        return ERR_PROTOCOL;
    if (f->length != sink->got[i].page_bytes) {
        /* The page size of the sender has changed: it sends all pages again. */
        sink->got[i].page_bytes = f->length;
        sink->got[i].high = 0;
        if (sink->got[i].cap)
            memset(sink->got[i].have, 0, sink->got[i].cap);
    }
    int rc = got_grow(sink, i, (uint32_t)f->number);
    if (rc)
        return rc;
    sink->set[i].sums[f->number - 1] = f->crc;
    return snapshot_incoming_write(sink, i, (uint32_t)f->number, page);
}

/* ---- end of the transfer --------------------------------------------------------------------- */

uint64_t snapshot_digest(const struct snapshot_metadata *m,
                         const uint32_t *const sums[SNAPSHOT_SET_COUNT])
{
    uint32_t crc[SNAPSHOT_SET_COUNT] = {0};

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        for (uint32_t n = 0; n < m->set[i].page_count; n++) {
            uint8_t bytes[4];
            put_u32(bytes, sums[i][n]);
            crc[i] = crc32c(crc[i], bytes, sizeof(bytes));
        }
    }
    return (uint64_t)crc[SNAPSHOT_MAIN] << 32 | (crc[SNAPSHOT_KEYS] ^ crc[SNAPSHOT_LOAD]);
}

static int set_complete(struct snapshot_sink *sink, unsigned i, struct err_text *why)
{
    uint32_t bytes = sink->head.metadata.set[i].page_bytes,
             count = sink->head.metadata.set[i].page_count;

    if (count == 0)
        return 0;
    if (bytes != sink->got[i].page_bytes)
        return err_set(why, ERR_PROTOCOL,
                       "the stored snapshot is not complete: no page of %u bytes was received",
                       bytes);
    uint32_t lock = snapshot_lock_page(bytes);
    if (lock <= count) {
        int rc = got_grow(sink, i, lock);
        if (rc)
            return err_set(
                why, rc, "the stored snapshot is not complete: pages before %u are missing", lock);
        sink->set[i].sums[lock - 1] = snapshot_sum_of_zeros(bytes);
        memset(sink->page, 0, bytes);
        rc = snapshot_incoming_write(sink, i, lock, sink->page);
        if (rc)
            return err_set(why, rc, "%s", err_text_of(rc));
    }
    for (uint32_t n = 0; n < count; n++)
        if (n >= sink->got[i].high || sink->got[i].have[n] == SNAPSHOT_MISSING)
            return err_set(why, ERR_PROTOCOL,
                           "the stored snapshot is not complete: page %u is missing", n + 1);
    return 0;
}

static int metadata_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                         const uint8_t *payload, struct err_text *why)
{
    const uint8_t *state = payload + SNAPSHOT_SECTOR;

    ASSERT(!sink->state);
    const int head_rc = f->length < SNAPSHOT_SECTOR
                            ? ERR_CORRUPT
                            : snapshot_head_get(payload, SNAPSHOT_HEAD_RECORD, &sink->head);
    if (head_rc == ERR_VERSION)
        return err_set(why, head_rc, "the snapshot " NEWER_TEXT);
    if (head_rc || sink->head.metadata.state.len != f->length - SNAPSHOT_SECTOR ||
        crc32c(0, state, sink->head.metadata.state.len) != sink->head.state_crc)
        return err_set(why, ERR_PROTOCOL, "the end of the stored snapshot is malformed");
    const uint64_t parent = sink->head.parent_index;
    if (parent != 0 && sink->previous_index != 0 && parent != sink->previous_index)
        return err_set(why, ERR_PROTOCOL,
                       "the increment builds on index %llu, but follows index %llu",
                       (unsigned long long)parent, (unsigned long long)sink->previous_index);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        int rc = set_complete(sink, i, why);
        if (rc)
            return rc;
    }
    const uint32_t *const sums[] = {sink->set[0].sums, sink->set[1].sums, sink->set[2].sums};
    if (snapshot_digest(&sink->head.metadata, sums) != f->digest)
        return err_set(why, ERR_PROTOCOL,
                       "the pages of the stored snapshot do not match its metadata");
    sink->state = mem_must_alloc(sink->head.metadata.state.len);
    memcpy(sink->state, state, sink->head.metadata.state.len);
    sink->head.metadata.state.data = sink->state;
    snapshot_sink_phase_set(sink, SNAPSHOT_SINK_COMPLETE);
    return sink->plain.file ? plain_complete(sink, why) : 0;
}

static int frame_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                      const uint8_t *payload, struct err_text *why)
{
    if (f->type == SNAPSHOT_FRAME_PLAN && f->length == sizeof(uint64_t))
        return plan_take(sink, f->needed_bytes, get_u64(payload), why);
    if (f->type == SNAPSHOT_FRAME_METADATA)
        return metadata_take(sink, f, payload, why);
    int rc = f->type == SNAPSHOT_FRAME_PAGE ? page_take(sink, f, payload) : ERR_PROTOCOL;
    return rc ? err_set(why, rc, "page %llu of the stored snapshot: %s",
                        (unsigned long long)f->number, err_text_of(rc))
              : 0;
}

int snapshot_sink_chunk(struct snapshot_sink *sink, struct slice chunk, bool *complete,
                        struct err_text *why)
{
    uint32_t chain = 0;

    ASSERT(!sink->store || sink->store->sink == sink);
    if (sink->store && sink->store->poisoned)
        return err_set(why, ERR_IO, "%s", err_text_of(ERR_IO));
    while (chunk.len > 0) {
        struct snapshot_frame f;
        const uint8_t *payload = snapshot_frame_take(&chunk, &chain, &f);
        if (sink->phase != SNAPSHOT_SINK_RECEIVING || !payload)
            return err_set(why, ERR_PROTOCOL, "a chunk of the snapshot is malformed or damaged");
        int rc = frame_take(sink, &f, payload, why);
        if (rc)
            return rc;
    }
    *complete = sink->phase != SNAPSHOT_SINK_RECEIVING;
    return 0;
}

/* Makes the sink describe set i of the stored snapshot, with received pages where they have the stored
 * checksum. Returns false if a page is intact in neither place. */
static bool set_revert(struct snapshot_sink *sink, unsigned i)
{
    struct snapshot_store *store = sink->store;

    for (uint32_t n = 0; n < store->now.metadata.set[i].page_count; n++) {
        if (n >= sink->got[i].high ||
            sink->got[i].page_bytes != store->now.metadata.set[i].page_bytes)
            return false;
        if (sink->got[i].have[n] != SNAPSHOT_MISSING &&
            sink->set[i].sums[n] == store->set[i].sums[n])
            continue;
        if (!snapshot_page_salvage(store, (enum snapshot_set)i, n + 1, sink->page))
            return false;
        sink->got[i].have[n] = SNAPSHOT_IN_STORE;
        sink->set[i].sums[n] = store->set[i].sums[n];
    }
    return true;
}

bool snapshot_sink_revert(struct snapshot_sink *sink)
{
    const struct snapshot_store *store = sink->store;

    if (sink->phase != SNAPSHOT_SINK_RECEIVING)
        snapshot_sink_phase_set(sink, SNAPSHOT_SINK_RECEIVING);
    if (store->now.number == 0 || store->condition == SNAPSHOT_BAD_TABLES ||
        store->update.phase != SNAPSHOT_STORE_IDLE)
        return false;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        if (!set_revert(sink, i))
            return false;
    sink->head = store->now;
    mem_free(sink->state);
    sink->state = mem_must_alloc(sink->head.metadata.state.len);
    memcpy(sink->state, store->state, sink->head.metadata.state.len);
    sink->head.metadata.state.data = sink->state;
    snapshot_sink_phase_set(sink, SNAPSHOT_SINK_COMPLETE);
    return true;
}

int snapshot_sink_flush(struct snapshot_sink *sink)
{
    int rc = sink->store->poisoned ? ERR_IO : 0;

    ASSERT(sink->phase != SNAPSHOT_SINK_SETTLED);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        if (sink->got[i].unsynced)
            rc = env_file_sync(sink->set[i].pages);
        sink->got[i].unsynced = false;
    }
    return snapshot_store_poison(sink->store, rc);
}

const struct snapshot_metadata *snapshot_sink_metadata(const struct snapshot_sink *sink)
{
    ASSERT(sink->phase != SNAPSHOT_SINK_RECEIVING);
    return &sink->head.metadata;
}

const uint32_t *snapshot_sink_sums(const struct snapshot_sink *sink, enum snapshot_set set)
{
    ASSERT(sink->phase != SNAPSHOT_SINK_RECEIVING);
    return sink->set[set].sums;
}
