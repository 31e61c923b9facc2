/* snapshot_update.c — updates the stored snapshot: writes all changes to the journal and syncs it,
 * then writes the page files, then the record. So after a crash either the journal is incomplete
 * and the page files are unchanged, or the journal is complete and is applied again.
 *
 *   seal    journal: head, state, pages, table sectors, end ─► sync
 *   apply   pages, table sectors ─► sync of each file ─► record.a ─► sync ─► record.b ─► sync
 *
 * The next journal overwrites this one only after both records and the files are durable. A
 * journal was applied if a record has its number. */
#include "snapshot_store_int.h"

void snapshot_update_fini(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;

    mem_free(update->state);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        const uint32_t count = snapshot_table_sectors(&update->head, i);
        for (uint32_t s = 0; update->set[i].sectors && s < count; s++)
            if (update->set[i].sectors[s])
                mem_free(update->set[i].sectors[s]);
        mem_free(update->set[i].sectors);
    }
    mem_free(update->load.run);
    if (update->phase != SNAPSHOT_STORE_IDLE)
        snapshot_update_phase_set(store, SNAPSHOT_STORE_IDLE);
    *update = (struct snapshot_update){.phase = SNAPSHOT_STORE_IDLE};
    snapshot_window_free(store);
}

/* ---- writing the journal --------------------------------------------------------------------- */

/* Returns the number of pages whose checksums stay valid unless they are passed. */
static uint32_t pages_kept(const struct snapshot_store *store, unsigned i)
{
    const struct snapshot_metadata *now = &store->now.metadata,
                                   *next = &store->update.head.metadata;
    uint32_t old = next->set[i].page_bytes == now->set[i].page_bytes ? now->set[i].page_count : 0;

    return old < next->set[i].page_count ? old : next->set[i].page_count;
}

/* Returns the update's copy of sector s of the checksum table of set i, which is made at the first
 * call. Only changed sectors are copied, because a load takes thousands of snapshots of a growing
 * table. */
static struct snapshot_sector *sector_change(struct snapshot_store *store, unsigned i, uint32_t s)
{
    struct snapshot_sector *sector = store->update.set[i].sectors[s];
    const uint32_t first = s * SNAPSHOT_SUMS_PER_SECTOR, kept = pages_kept(store, i);

    if (sector)
        return sector;
    sector = store->update.set[i].sectors[s] = mem_must_zalloc(sizeof(*sector));
    for (uint32_t n = 0; n < SNAPSHOT_SUMS_PER_SECTOR && first + n < kept; n++) {
        sector->sums[n] = store->set[i].sums[first + n];
        sector->written[n] = store->now.is_v1 ? 0 : store->set[i].written[first + n];
        sector->known[n] = true;
    }
    return sector;
}

static void sum_set(struct snapshot_store *store, unsigned i, uint32_t number, uint32_t crc)
{
    ASSERT(number - 1 < store->update.head.metadata.set[i].page_count);
    struct snapshot_sector *sector =
        sector_change(store, i, (number - 1) / SNAPSHOT_SUMS_PER_SECTOR);
    const uint32_t n = (number - 1) % SNAPSHOT_SUMS_PER_SECTOR;
    sector->written[n] = (uint32_t)store->update.head.metadata.index;
    sector->sums[n] = crc;
    sector->known[n] = true;
}

/* Initialise the new checksum table. Existing pages keep their checksums. If the number of pages
 * changes, all sectors from there on are new. A table of version 1 is replaced completely. */
static void table_begin(struct snapshot_store *store, unsigned i)
{
    uint32_t bytes = store->update.head.metadata.set[i].page_bytes;
    uint32_t count = store->update.head.metadata.set[i].page_count;
    uint32_t kept = pages_kept(store, i), sectors = snapshot_table_sectors(&store->update.head, i);

    ASSERT(!store->update.set[i].sectors);
    store->update.set[i].sectors =
        mem_must_zalloc(mem_array_bytes(sectors, sizeof(struct snapshot_sector *)));
    for (uint32_t s = 0; store->now.is_v1 && s < sectors; s++)
        (void)sector_change(store, i, s);
    if (kept != count || kept != store->now.metadata.set[i].page_count)
        for (uint32_t s = kept / SNAPSHOT_SUMS_PER_SECTOR; s < sectors; s++)
            (void)sector_change(store, i, s);
    if (count && snapshot_lock_page(bytes) > kept && snapshot_lock_page(bytes) <= count)
        sum_set(store, i, snapshot_lock_page(bytes), snapshot_sum_of_zeros(bytes));
}

static int frame_put(struct snapshot_store *store, struct snapshot_frame *f, const void *payload)
{
    uint8_t head[SNAPSHOT_FRAME_HEAD];

    ASSERT(store->update.at == store->window.offset + store->window.len);
    f->crc = crc32c(0, payload, f->length);
    snapshot_frame_put(head, store->update.chain, f);
    int rc = snapshot_window_put(store, head, sizeof(head));
    if (rc == 0)
        rc = snapshot_window_put(store, payload, f->length);
    store->update.chain = f->chain;
    store->update.at += SNAPSHOT_FRAME_HEAD + f->length;
    store->update.frames++;
    return rc;
}

static int journal_begin(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;
    uint8_t sector[SNAPSHOT_SECTOR];

    ASSERT(update->frames == 0);
    snapshot_head_put(sector, SNAPSHOT_HEAD_JOURNAL, &update->head);
    update->chain = update->head.crc;
    update->at = snapshot_frames_begin(&update->head);
    snapshot_window_begin(store, 0);
    int rc = snapshot_window_put(store, sector, sizeof(sector));
    return rc ? rc : snapshot_window_put(store, update->state, update->head.metadata.state.len);
}

/* The first update creates the files of the first generation. */
static int generation_begin(struct snapshot_store *store)
{
    if (store->now.number != 0 || store->set[0].table)
        return 0;
    int rc = snapshot_present_open(store, store->update.head.generation, true);
    if (rc)
        snapshot_generation_close(store->set);
    if (rc == 0)
        rc = env_dir_sync(store->env, store->dir);
    if (rc || !store->live)
        return rc;
    return snapshot_parent_sync(store->env, store->main_path);
}

static int update_begin(struct snapshot_store *store, const struct snapshot_metadata *m,
                        uint64_t tracked_from)
{
    struct snapshot_update *update = &store->update;

    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    ASSERT(update->phase == SNAPSHOT_STORE_IDLE);
    ASSERT(!snapshot_is_damaged(store));
    ASSERT(snapshot_metadata_is_sane(m));
    ASSERT(m->index >= store->now.metadata.index);
    ASSERT(m->state.len <= SNAPSHOT_STATE_MAX);
    int rc = snapshot_files_acquire(store);
    if (rc)
        return rc;
    snapshot_update_phase_set(store, SNAPSHOT_UPDATING);
    update->head = (struct snapshot_head){
        .number = store->now.number + 1,
        .generation = store->now.number ? store->now.generation : 1,
        .nonce = env_random_u64(store->env),
        .metadata = *m,
        .tracked_from = tracked_from,
        .state_crc = crc32c(0, m->state.data, m->state.len),
    };
    /* A catch-up can be several patches in a row, with nothing tracked between them. */
    const struct snapshot_head *now = &store->now;
    const bool ends_range = tracked_from != now->tracked_from &&
                            (now->tracked_from < now->metadata.index || now->earlier_to == 0);
    update->head.earlier_from = ends_range ? now->tracked_from : now->earlier_from;
    update->head.earlier_to = ends_range ? now->metadata.index : now->earlier_to;
    update->state = mem_must_alloc(m->state.len);
    if (m->state.len)
        memcpy(update->state, m->state.data, m->state.len);
    update->head.metadata.state.data = update->state;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        table_begin(store, i);
    rc = generation_begin(store);
    if (rc == 0)
        rc = journal_begin(store);
    if (rc)
        snapshot_update_fini(store);
    return snapshot_store_poison(store, rc);
}

int snapshot_update_begin(struct snapshot_store *store, const struct snapshot_metadata *m)
{
    return update_begin(store, m, store->now.tracked_from);
}

/* A page that is equal before and after the patch may have been different in between, when another
 * node sent the parent of an increment. */
int snapshot_update_begin_patch(struct snapshot_store *store, const struct snapshot_metadata *m)
{
    return update_begin(store, m, m->index);
}

int snapshot_update_page(struct snapshot_store *store, enum snapshot_set set, uint32_t number,
                         const void *bytes)
{
    struct snapshot_update *update = &store->update;

    if (store->poisoned)
        return ERR_IO;
    ASSERT(update->phase == SNAPSHOT_UPDATING);
    ASSERT(number >= 1);
    ASSERT(number <= update->head.metadata.set[set].page_count);
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE,
                               .set = set,
                               .length = update->head.metadata.set[set].page_bytes,
                               .number = number};
    bool stored = false;
    int rc = 0;
    if (set == SNAPSHOT_LOAD)
        rc = snapshot_load_page(store, number, slice_of(bytes, f.length), &stored);
    if (!stored)
        rc = frame_put(store, &f, bytes);
    sum_set(store, set, number, stored ? crc32c(0, bytes, f.length) : f.crc);
    return snapshot_store_poison(store, rc);
}

static int table_put(struct snapshot_store *store, unsigned i)
{
    uint32_t count = store->update.head.metadata.set[i].page_count;

    for (uint32_t s = 0; s < snapshot_table_sectors(&store->update.head, i); s++) {
        uint8_t sector[SNAPSHOT_SECTOR];
        uint32_t first = s * SNAPSHOT_SUMS_PER_SECTOR;
        struct snapshot_frame f = {.type = SNAPSHOT_FRAME_SUMS,
                                   .set = (enum snapshot_set)i,
                                   .length = SNAPSHOT_SECTOR,
                                   .sector = s};
        const struct snapshot_sector *changed = store->update.set[i].sectors[s];
        if (!changed)
            continue;
        for (uint32_t n = 0; n < SNAPSHOT_SUMS_PER_SECTOR && first + n < count; n++)
            ASSERT(changed->known[n]);
        snapshot_sums_put(sector, s, changed->sums, changed->written,
                          count - first < SNAPSHOT_SUMS_PER_SECTOR ? count - first
                                                                   : SNAPSHOT_SUMS_PER_SECTOR);
        int rc = frame_put(store, &f, sector);
        if (rc)
            return rc;
    }
    return 0;
}

/* Continue at the start of the journal. */
static void frames_rewind(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;

    ASSERT(update->head.number == store->now.number + 1);
    update->at = snapshot_frames_begin(&update->head);
    update->chain = update->head.crc;
    update->frames = 0;
    snapshot_window_begin(store, 0);
}

int snapshot_update_seal(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;
    struct snapshot_frame end = {.type = SNAPSHOT_FRAME_END, .frame_count = update->frames};

    if (store->poisoned)
        return ERR_IO;
    snapshot_store_check(store);
    ASSERT(update->phase == SNAPSHOT_UPDATING);
    int rc = snapshot_load_sync(store);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = table_put(store, i);
    end.number = update->frames;
    if (rc == 0)
        rc = frame_put(store, &end, NULL);
    if (rc == 0)
        rc = snapshot_window_flush(store);
    if (rc == 0)
        rc = snapshot_journal_sync(store);
    if (rc)
        return snapshot_store_poison(store, rc);
    ASSERT(store->window.offset == update->at); /* all frames were written before the sync */
    PROBE(SNAPSHOT_SEALED, true);
    snapshot_update_phase_set(store, SNAPSHOT_SEALED);
    frames_rewind(store);
    return 0;
}

/* Returns the size up to which the journal keeps its space between updates. It is small for a lazy
 * store, or thousands of small databases would take twice their size. */
static uint64_t journal_kept(const struct snapshot_store *store)
{
    enum { LAZY_BYTES = 64 * 1024 };

    return store->is_lazy ? LAZY_BYTES : (uint64_t)SNAPSHOT_JOURNAL_KEPT;
}

void snapshot_update_drop(struct snapshot_store *store)
{
    uint64_t size = 0;

    ASSERT(store->update.phase == SNAPSHOT_UPDATING);
    snapshot_load_drop(store);
    /* It may have filled the disk. If this fails, the space stays allocated. */
    if (env_file_size(store->journal, &size) == 0 && size > journal_kept(store))
        (void)!env_file_truncate(store->journal, journal_kept(store));
    snapshot_update_fini(store);
}

/* ---- applying the journal -------------------------------------------------------------------- */

static bool frame_is_sane(const struct snapshot_head *h, const struct snapshot_frame *f)
{
    uint32_t count = h->metadata.set[f->set].page_count;

    switch (f->type) {
    case SNAPSHOT_FRAME_PAGE:
        return f->length == h->metadata.set[f->set].page_bytes && f->number >= 1 &&
               f->number <= count;
    case SNAPSHOT_FRAME_SUMS:
        return f->length == SNAPSHOT_SECTOR && f->sector < snapshot_table_sectors(h, f->set);
    case SNAPSHOT_FRAME_END:
        return f->length == 0;
    case SNAPSHOT_FRAME_METADATA:
    case SNAPSHOT_FRAME_HASHES:
    case SNAPSHOT_FRAME_PLAN:
        return false;
    }
    return false;
}

/* Read the frame at update->at without advancing; *payload NULL: there is no valid frame. */
static int frame_next(struct snapshot_store *store, struct snapshot_frame *f,
                      const uint8_t **payload)
{
    struct snapshot_update *update = &store->update;
    const uint8_t *p;

    ASSERT(update->phase == SNAPSHOT_SEALED);
    ASSERT(update->at >= snapshot_frames_begin(&update->head));
    int rc = snapshot_window_get(store, update->at, SNAPSHOT_FRAME_HEAD, &p);
    *payload = NULL;
    if (rc || !p || !snapshot_frame_get(p, update->chain, f) || !frame_is_sane(&update->head, f))
        return rc;
    rc = snapshot_window_get(store, update->at, SNAPSHOT_FRAME_HEAD + (size_t)f->length, &p);
    if (rc == 0 && p && crc32c(0, p + SNAPSHOT_FRAME_HEAD, f->length) == f->crc)
        *payload = p + SNAPSHOT_FRAME_HEAD;
    return rc;
}

static void frame_pass(struct snapshot_store *store, const struct snapshot_frame *f)
{
    ASSERT(f->type != SNAPSHOT_FRAME_END);
    store->update.at += SNAPSHOT_FRAME_HEAD + f->length;
    store->update.chain = f->chain;
    store->update.frames++;
}

static int frame_apply(struct snapshot_store *store, const struct snapshot_frame *f,
                       const uint8_t *payload)
{
    ASSERT(f->type == SNAPSHOT_FRAME_SUMS || f->type == SNAPSHOT_FRAME_PAGE);
    store->update.set[f->set].changed = true;
    if (f->type == SNAPSHOT_FRAME_SUMS)
        return env_file_write(store->set[f->set].table, payload, SNAPSHOT_SECTOR,
                              f->sector * SNAPSHOT_SECTOR);
    snapshot_sources_changed(store, f->set, (uint32_t)f->number);
    bool present = false;
    int rc = f->set == SNAPSHOT_LOAD ? snapshot_load_adopt(store, &present) : 0;
    if (rc || present)
        return rc;
    store->update.set[f->set].unsynced = true;
    /* Also write a page that already has this content: after a failed sync, the content may only be
     * in the page cache, and later syncs do not write it (Rebello et al., "Can Applications Recover
     * from fsync Failures?", 2020). */
    return snapshot_pages_write(store, f->set, (uint32_t)f->number, payload, f->length);
}

static int frames_apply(struct snapshot_store *store, uint64_t bytes_max)
{
    struct snapshot_update *update = &store->update;

    for (uint64_t bytes = 0; bytes < bytes_max && update->phase == SNAPSHOT_SEALED;) {
        struct snapshot_frame f;
        const uint8_t *payload;
        int rc = frame_next(store, &f, &payload);
        if (rc || !payload)
            return rc ? rc : ERR_CORRUPT; /* it was complete when it was sealed */
        if (f.type == SNAPSHOT_FRAME_END) {
            snapshot_update_phase_set(store, SNAPSHOT_WRITTEN);
            break;
        }
        rc = frame_apply(store, &f, payload);
        if (rc)
            return rc;
        frame_pass(store, &f);
        bytes += f.length;
    }
    return 0;
}

int snapshot_update_write(struct snapshot_store *store, uint64_t bytes_max, bool *all)
{
    if (store->poisoned)
        return ERR_IO;
    ASSERT(snapshot_is_sealed(store));
    ASSERT(bytes_max > 0);
    int rc = frames_apply(store, bytes_max);
    *all = store->update.phase == SNAPSHOT_WRITTEN;
    return snapshot_store_poison(store, rc);
}

int snapshot_update_flush(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;
    int rc = 0;

    if (store->poisoned)
        return ERR_IO;
    ASSERT(update->phase != SNAPSHOT_STORE_IDLE);
    if (update->phase == SNAPSHOT_UPDATING) {
        rc = snapshot_window_flush(store);
        return snapshot_store_poison(store, rc ? rc : env_file_sync(store->journal));
    }
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        if (update->set[i].unsynced)
            rc = snapshot_pages_sync(store, (enum snapshot_set)i);
        update->set[i].unsynced = false;
    }
    return snapshot_store_poison(store, rc);
}

/* Returns an array of `count` values that begins with `kept` values of the old one, if there is one.
 * A sealed update cannot fail. */
static uint32_t *values_resize(uint32_t *old, size_t kept, size_t count)
{
    uint32_t *values = mem_realloc(old, mem_array_bytes(count, sizeof(*values)));

    if (values)
        return values;
    values = mem_must_alloc(mem_array_bytes(count, sizeof(*values)));
    if (old)
        memcpy(values, old, kept * sizeof(*values));
    mem_free(old);
    return values;
}

/* Merges the changed sectors into the table of set i in memory. */
static void table_finish(struct snapshot_store *store, unsigned i)
{
    struct snapshot_pages *set = &store->set[i];
    const size_t sectors = snapshot_table_sectors(&store->update.head, i);
    const size_t count = (sectors + 1) * SNAPSHOT_SUMS_PER_SECTOR;

    set->sums = values_resize(set->sums, pages_kept(store, i), count);
    set->written = values_resize(set->written, pages_kept(store, i), count);
    for (size_t s = 0; s < sectors; s++) {
        const struct snapshot_sector *changed = store->update.set[i].sectors[s];
        const size_t first = s * SNAPSHOT_SUMS_PER_SECTOR;
        if (!changed)
            continue;
        memcpy(set->sums + first, changed->sums, sizeof(changed->sums));
        memcpy(set->written + first, changed->written, sizeof(changed->written));
    }
}

/* All pages are written: sync them and write the record. */
static int update_finish(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;
    static const uint8_t no_head[SNAPSHOT_SECTOR];
    uint64_t journal_bytes = update->at;

    ASSERT(store->now.number == 0 || update->head.generation == store->now.generation);
    int rc = snapshot_pages_finalize(store, &update->head.metadata);
    if (rc)
        return rc;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT && update->set[i].sectors; i++)
        table_finish(store, i);
    /* frame_apply has not reported the pages that bypassed the journal. */
    for (uint32_t n = update->head.metadata.set[SNAPSHOT_LOAD].page_count;
         update->load.appended && n > pages_kept(store, SNAPSHOT_LOAD); n--)
        snapshot_sources_changed(store, SNAPSHOT_LOAD, n);
    snapshot_store_now_set(store, &update->head, update->state);
    update->state = NULL;
    snapshot_update_fini(store);
    snapshot_sources_resized(store);
    /* During recovery the file is not trusted yet. */
    rc = snapshot_main_inspect(store, store->database.read != NULL);
    if (rc == 0)
        rc = snapshot_records_save(store);
    /* Release the journal's disk space, except for the size that the next one probably needs: a
     * growing file makes the file system slow, and all syncs wait. The number in a valid record
     * shows that the journal was applied. */
    if (rc == 0 && journal_bytes > journal_kept(store))
        rc = env_file_truncate(store->journal, journal_kept(store));
    if (rc == 0)
        rc = env_file_write(store->journal, no_head, sizeof(no_head), 0);
    return rc ? ERR_IO : 0;
}

int snapshot_update_apply(struct snapshot_store *store, uint64_t bytes_max, bool *done)
{
    bool all;

    *done = false;
    int rc = snapshot_update_write(store, bytes_max, &all);
    if (rc || !all)
        return rc;
    rc = update_finish(store);
    *done = rc == 0;
    if (*done && store->condition != SNAPSHOT_OPENING)
        snapshot_files_release(store);
    return snapshot_store_poison(store, rc);
}

/* ---- recovery -------------------------------------------------------------------------------- */

static int head_find(struct snapshot_store *store, bool *there)
{
    struct snapshot_update *update = &store->update;
    const uint8_t *p;

    ASSERT(!update->state);
    int rc = snapshot_window_get(store, 0, SNAPSHOT_SECTOR, &p);
    *there = false;
    if (rc || !p)
        return rc;
    rc = snapshot_head_get(p, SNAPSHOT_HEAD_JOURNAL, &update->head);
    if (rc) /* an invalid head was never sealed, but a newer one may have been */
        return rc == ERR_VERSION ? rc : 0;
    if (update->head.number != store->now.number + 1)
        return 0; /* already applied, or replaced by a received snapshot */
    if (update->head.generation != (store->now.number ? store->now.generation : 1))
        return 0;
    size_t len = update->head.metadata.state.len;
    rc = snapshot_window_get(store, SNAPSHOT_SECTOR, len, &p);
    if (rc || !p || crc32c(0, p, len) != update->head.state_crc)
        return rc;
    update->state = mem_must_alloc(len);
    memcpy(update->state, p, len);
    update->head.metadata.state.data = update->state;
    *there = true;
    return 0;
}

int snapshot_update_find(struct snapshot_store *store)
{
    struct snapshot_update *update = &store->update;
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE};
    bool there;

    ASSERT(update->phase == SNAPSHOT_STORE_IDLE);
    if (!store->journal) /* snapshot_reader.c creates no missing file */
        return 0;
    int rc = head_find(store, &there);
    if (rc || !there) {
        snapshot_update_fini(store);
        return rc;
    }
    snapshot_update_phase_set(store, SNAPSHOT_SEALED);
    frames_rewind(store);
    for (;;) {
        const uint8_t *payload;
        rc = frame_next(store, &f, &payload);
        if (rc || !payload || f.type == SNAPSHOT_FRAME_END)
            break;
        frame_pass(store, &f);
    }
    if (rc || f.type != SNAPSHOT_FRAME_END || f.frame_count != update->frames) {
        snapshot_update_fini(store);
        return rc;
    }
    frames_rewind(store);
    return 0;
}

int snapshot_update_skip_frame(struct snapshot_store *store, struct snapshot_frame *f,
                               uint64_t *payload_offset)
{
    const uint8_t *payload;
    const int rc = frame_next(store, f, &payload);

    if (rc || !payload)
        return rc ? rc : ERR_CORRUPT;
    if (f->type == SNAPSHOT_FRAME_END)
        return ERR_EOF;
    *payload_offset = store->update.at + SNAPSHOT_FRAME_HEAD;
    frame_pass(store, f);
    return 0;
}
