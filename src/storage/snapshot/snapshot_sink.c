/* snapshot_sink.c — receives a snapshot from another node. Its pages are written to the files of
 * the next generation. When all pages were received and verified, a new record selects them.
 *
 * Until then the old snapshot is unchanged. Chunks are untrusted and validated. */
#include "snapshot_store_int.h"

struct snapshot_sink {
    struct snapshot_store *store;
    uint64_t generation;
    struct snapshot_pages set[SNAPSHOT_SET_COUNT];
    struct {
        uint32_t page_bytes;
        uint32_t high, cap; /* highest page number so far; capacity of sums and have */
        uint8_t *have;
        bool unsynced; /* pages were received since the last sync */
    } got[SNAPSHOT_SET_COUNT];
    bool complete, settled;
    struct snapshot_head head;
    uint8_t *state;
};

int snapshot_sink_begin(struct snapshot_store *store, struct snapshot_sink **out)
{
    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    ASSERT(!store->receiving);
    struct snapshot_sink *sink = mem_must_zalloc(sizeof(*sink));
    store->receiving = true;
    sink->store = store;
    sink->generation = (store->now.number ? store->now.generation : 1) + 1;
    int rc = snapshot_generation_open(store, sink->generation, true, sink->set);
    if (rc) {
        snapshot_sink_end(sink);
        return rc;
    }
    *out = sink;
    return 0;
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* The first transfer of the pages is in order. So a number far ahead is invalid, and the tables
 * grow with the received data. */
static int got_grow(struct snapshot_sink *sink, unsigned i, uint32_t number)
{
    uint32_t cap = sink->got[i].cap;

    if (number > sink->got[i].high + 2)
        return ERR_PROTOCOL; /* one more than the next page, because the lock page is not sent */
    if (number > cap) {
        cap = cap ? cap * 2 : 1024;
        uint32_t *sums = mem_alloc((size_t)cap * sizeof(*sums));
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

static int page_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                     const uint8_t *page)
{
    unsigned i = f->set;
    struct snapshot_metadata m = {.set[0] = {f->length, 1}};

    ASSERT(!sink->complete);
    if (!snapshot_metadata_is_sane(&m) || f->number < 1 || f->number > UINT32_MAX / 2)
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
    rc = env_file_write(sink->set[i].pages, page, f->length, (f->number - 1) * f->length);
    if (rc == 0) {
        sink->set[i].sums[f->number - 1] = f->crc;
        sink->got[i].have[f->number - 1] = 1;
        sink->got[i].unsynced = true;
    }
    return rc;
}

/* ---- end of the transfer --------------------------------------------------------------------- */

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
        sink->got[i].have[lock - 1] = 1;
    }
    for (uint32_t n = 0; n < count; n++)
        if (n >= sink->got[i].high || !sink->got[i].have[n])
            return err_set(why, ERR_PROTOCOL,
                           "the stored snapshot is not complete: page %u is missing", n + 1);
    return 0;
}

static int metadata_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                         const uint8_t *payload, struct err_text *why)
{
    const uint32_t *const sums[] = {sink->set[0].sums, sink->set[1].sums, sink->set[2].sums};
    const uint8_t *state = payload + SNAPSHOT_SECTOR;

    ASSERT(!sink->state);
    if (f->length < SNAPSHOT_SECTOR ||
        snapshot_head_get(payload, SNAPSHOT_HEAD_RECORD, &sink->head) ||
        sink->head.metadata.state.len != f->length - SNAPSHOT_SECTOR ||
        crc32c(0, state, sink->head.metadata.state.len) != sink->head.state_crc)
        return err_set(why, ERR_PROTOCOL, "the end of the stored snapshot is malformed");
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        int rc = set_complete(sink, i, why);
        if (rc)
            return rc;
    }
    if (snapshot_digest(&sink->head.metadata, sums) != f->number)
        return err_set(why, ERR_PROTOCOL,
                       "the pages of the stored snapshot do not match its metadata");
    sink->state = mem_must_alloc(sink->head.metadata.state.len);
    memcpy(sink->state, state, sink->head.metadata.state.len);
    sink->head.metadata.state.data = sink->state;
    sink->complete = true;
    return 0;
}

static int frame_take(struct snapshot_sink *sink, const struct snapshot_frame *f,
                      const uint8_t *payload, struct err_text *why)
{
    if (crc32c(0, payload, f->length) != f->crc)
        return err_set(why, ERR_PROTOCOL, "a chunk of the snapshot is damaged");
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

    ASSERT(sink->store->receiving);
    if (sink->store->poisoned)
        return err_set(why, ERR_IO, "%s", err_text_of(ERR_IO));
    for (size_t at = 0; at < chunk.len;) {
        struct snapshot_frame f;
        if (sink->complete || chunk.len - at < SNAPSHOT_FRAME_HEAD ||
            !snapshot_frame_get(chunk.data + at, chain, &f) ||
            f.length > chunk.len - at - SNAPSHOT_FRAME_HEAD)
            return err_set(why, ERR_PROTOCOL, "a chunk of the snapshot is malformed");
        int rc = frame_take(sink, &f, chunk.data + at + SNAPSHOT_FRAME_HEAD, why);
        if (rc)
            return rc;
        chain = f.chain;
        at += SNAPSHOT_FRAME_HEAD + (size_t)f.length;
    }
    *complete = sink->complete;
    return 0;
}

int snapshot_sink_flush(struct snapshot_sink *sink)
{
    int rc = sink->store->poisoned ? ERR_IO : 0;

    ASSERT(!sink->settled);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        if (sink->got[i].unsynced)
            rc = env_file_sync(sink->set[i].pages);
        sink->got[i].unsynced = false;
    }
    return snapshot_store_poison(sink->store, rc);
}

const struct snapshot_metadata *snapshot_sink_metadata(const struct snapshot_sink *sink)
{
    ASSERT(sink->complete);
    return &sink->head.metadata;
}

/* ---- installation ---------------------------------------------------------------------------- */

int snapshot_sink_finalize(struct snapshot_sink *sink)
{
    struct snapshot_store *store = sink->store;

    if (store->poisoned)
        return ERR_IO;
    ASSERT(sink->complete);
    ASSERT(!sink->settled);
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        uint64_t page_bytes = sink->head.metadata.set[i].page_bytes;
        uint32_t count = sink->head.metadata.set[i].page_count;
        ASSERT(count <= sink->got[i].high);
        rc = env_file_truncate(sink->set[i].pages, page_bytes * count);
        if (rc == 0)
            rc = snapshot_table_write(&sink->set[i], count);
    }
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = snapshot_set_sync(&sink->set[i]);
    if (rc == 0)
        rc = env_dir_sync(store->env, store->dir);
    sink->settled = rc == 0;
    return rc == ERR_NOSPC ? rc : snapshot_store_poison(store, rc);
}

int snapshot_sink_install(struct snapshot_sink *sink)
{
    struct snapshot_store *store = sink->store;
    uint64_t old = store->now.number ? store->now.generation : 1;

    ASSERT(sink->settled);
    ASSERT(sink->head.metadata.index >= store->now.metadata.index);
    ASSERT(store->update.phase != SNAPSHOT_UPDATING);
    ASSERT(sink->generation != old);
    if (store->poisoned) {
        snapshot_sink_end(sink);
        return ERR_IO;
    }
    /* A sealed update of the old snapshot is obsolete: its number is not the next one any more. */
    snapshot_update_fini(store);
    snapshot_sources_ended(store);
    snapshot_generation_close(store->set);
    memcpy(store->set, sink->set, sizeof(store->set));
    memset(sink->set, 0, sizeof(sink->set));
    store->damaged = false;
    sink->head.number = store->now.number + 1;
    sink->head.generation = sink->generation;
    snapshot_store_now_set(store, &sink->head, sink->state);
    sink->state = NULL;
    int rc = snapshot_records_switch(store, old);
    snapshot_sink_end(sink);
    return snapshot_store_poison(store, rc ? ERR_IO : 0);
}

void snapshot_sink_end(struct snapshot_sink *sink)
{
    if (!sink)
        return;
    ASSERT(sink->store->receiving);
    bool files = sink->set[0].pages != NULL;
    sink->store->receiving = false;
    snapshot_generation_close(sink->set);
    if (files)
        snapshot_generation_remove(sink->store, sink->generation);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        mem_free(sink->got[i].have);
    mem_free(sink->state);
    mem_free(sink);
}

const uint32_t *snapshot_sink_sums(const struct snapshot_sink *sink, enum snapshot_set set)
{
    ASSERT(sink->complete);
    return sink->set[set].sums;
}
