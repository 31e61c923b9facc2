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

static bool set_is_kept(const struct snapshot_store *im, unsigned i)
{
    return im->update.head.metadata.set[i].page_bytes == im->now.metadata.set[i].page_bytes;
}

void snapshot_update_fini(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;

    mem_free(c->state);
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        mem_free(c->set[i].sums);
        mem_free(c->set[i].given);
        mem_free(c->set[i].sector_new);
    }
    *c = (struct snapshot_update){.phase = SNAPSHOT_STORE_IDLE};
    snapshot_window_free(im);
}

/* ---- writing the journal --------------------------------------------------------------------- */

static void sum_set(struct snapshot_store *im, unsigned i, uint32_t number, uint32_t crc)
{
    im->update.set[i].sums[number - 1] = crc;
    im->update.set[i].given[number - 1] = 1;
    im->update.set[i].sector_new[(number - 1) / SNAPSHOT_SUMS_PER_SECTOR] = 1;
}

/* Initialise the new checksum table. Existing pages keep their checksums. If the number of pages
 * changes, all sectors from there on are new. */
static void table_begin(struct snapshot_store *im, unsigned i)
{
    uint32_t bytes = im->update.head.metadata.set[i].page_bytes;
    uint32_t count = im->update.head.metadata.set[i].page_count;
    uint32_t old = set_is_kept(im, i) ? im->now.metadata.set[i].page_count : 0;
    uint32_t kept = old < count ? old : count;
    uint32_t sectors = snapshot_sums_sectors(count);

    im->update.set[i].sums =
        mem_must_zalloc((size_t)sectors * SNAPSHOT_SUMS_PER_SECTOR * sizeof(uint32_t));
    im->update.set[i].given = mem_must_zalloc(count);
    im->update.set[i].sector_new = mem_must_zalloc(sectors);
    if (kept)
        memcpy(im->update.set[i].sums, im->set[i].sums, (size_t)kept * sizeof(uint32_t));
    if (kept)
        memset(im->update.set[i].given, 1, kept);
    if (old != count)
        for (uint32_t s = kept / SNAPSHOT_SUMS_PER_SECTOR; s < sectors; s++)
            im->update.set[i].sector_new[s] = 1;
    if (count && snapshot_lock_page(bytes) > kept && snapshot_lock_page(bytes) <= count)
        sum_set(im, i, snapshot_lock_page(bytes), snapshot_sum_of_zeros(bytes));
}

static int frame_put(struct snapshot_store *im, struct snapshot_frame *f, const void *payload)
{
    uint8_t head[SNAPSHOT_FRAME_HEAD];

    f->crc = crc32c(0, payload, f->length);
    snapshot_frame_put(head, im->update.chain, f);
    int rc = snapshot_window_put(im, head, sizeof(head));
    if (rc == 0)
        rc = snapshot_window_put(im, payload, f->length);
    im->update.chain = f->chain;
    im->update.at += SNAPSHOT_FRAME_HEAD + f->length;
    im->update.frames++;
    return rc;
}

static int journal_begin(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;
    uint8_t sector[SNAPSHOT_SECTOR];

    snapshot_head_put(sector, SNAPSHOT_HEAD_JOURNAL, &c->head);
    c->chain = c->head.crc;
    c->at = snapshot_frames_begin(&c->head);
    snapshot_window_begin(im, 0);
    int rc = snapshot_window_put(im, sector, sizeof(sector));
    return rc ? rc : snapshot_window_put(im, c->state, c->head.metadata.state.len);
}

/* The first update creates the files of the first generation. */
static int generation_begin(struct snapshot_store *im)
{
    if (im->now.number != 0 || im->set[0].table)
        return 0;
    int rc = snapshot_present_open(im, im->update.head.generation, true);
    if (rc)
        snapshot_generation_close(im->set);
    if (rc == 0)
        rc = env_dir_sync(im->env, im->dir);
    return rc || !im->live ? rc : snapshot_parent_sync(im->env, im->main_path);
}

static int update_failed(struct snapshot_store *im, int rc)
{
    if (rc == ERR_NOSPC)
        return rc;
    return snapshot_store_poison(im, rc);
}

int snapshot_update_begin(struct snapshot_store *im, const struct snapshot_metadata *m)
{
    struct snapshot_update *c = &im->update;

    if (im->poisoned)
        return ERR_IO;
    ASSERT(c->phase == SNAPSHOT_STORE_IDLE && !im->damaged && snapshot_metadata_is_sane(m));
    ASSERT(m->index >= im->now.metadata.index && m->state.len <= SNAPSHOT_STATE_MAX);
    c->phase = SNAPSHOT_UPDATING;
    c->head = (struct snapshot_head){
        .number = im->now.number + 1,
        .generation = im->now.number ? im->now.generation : 1,
        .nonce = env_random_u64(im->env),
        .metadata = *m,
        .state_crc = crc32c(0, m->state.data, m->state.len),
    };
    c->state = mem_must_alloc(m->state.len);
    if (m->state.len)
        memcpy(c->state, m->state.data, m->state.len);
    c->head.metadata.state.data = c->state;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        table_begin(im, i);
    int rc = generation_begin(im);
    if (rc == 0)
        rc = journal_begin(im);
    if (rc)
        snapshot_update_fini(im);
    return update_failed(im, rc);
}

int snapshot_update_page(struct snapshot_store *im, enum snapshot_set set, uint32_t number,
                         const void *bytes)
{
    struct snapshot_update *c = &im->update;

    if (im->poisoned)
        return ERR_IO;
    ASSERT(c->phase == SNAPSHOT_UPDATING);
    ASSERT(number >= 1 && number <= c->head.metadata.set[set].page_count);
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE,
                               .set = set,
                               .length = c->head.metadata.set[set].page_bytes,
                               .number = number};
    int rc = frame_put(im, &f, bytes);
    sum_set(im, set, number, f.crc);
    return update_failed(im, rc);
}

static int table_put(struct snapshot_store *im, unsigned i)
{
    uint32_t count = im->update.head.metadata.set[i].page_count;

    for (uint32_t n = 0; n < count; n++)
        ASSERT(im->update.set[i].given[n]);
    for (uint32_t s = 0; s < snapshot_sums_sectors(count); s++) {
        uint8_t sector[SNAPSHOT_SECTOR];
        uint32_t first = s * SNAPSHOT_SUMS_PER_SECTOR;
        struct snapshot_frame f = {.type = SNAPSHOT_FRAME_SUMS,
                                   .set = (enum snapshot_set)i,
                                   .length = SNAPSHOT_SECTOR,
                                   .number = s};
        if (!im->update.set[i].sector_new[s])
            continue;
        snapshot_sums_put(sector, s, im->update.set[i].sums + first,
                          count - first < SNAPSHOT_SUMS_PER_SECTOR ? count - first
                                                                   : SNAPSHOT_SUMS_PER_SECTOR);
        int rc = frame_put(im, &f, sector);
        if (rc)
            return rc;
    }
    return 0;
}

/* Continue at the start of the journal. */
static void apply_begin(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;

    c->phase = SNAPSHOT_SEALED;
    c->at = snapshot_frames_begin(&c->head);
    c->chain = c->head.crc;
    c->frames = 0;
    c->frames_done = false;
    snapshot_window_begin(im, 0);
}

int snapshot_update_seal(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;
    struct snapshot_frame end = {.type = SNAPSHOT_FRAME_END, .number = c->frames};
    int rc = 0;

    if (im->poisoned)
        return ERR_IO;
    ASSERT(c->phase == SNAPSHOT_UPDATING);
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++)
        rc = table_put(im, i);
    end.number = c->frames;
    if (rc == 0)
        rc = frame_put(im, &end, NULL);
    if (rc == 0)
        rc = snapshot_window_flush(im);
    if (rc == 0)
        rc = env_file_sync(im->journal);
    if (rc)
        return update_failed(im, rc);
    PROBE(SNAPSHOT_SEALED, true);
    apply_begin(im);
    return 0;
}

void snapshot_update_drop(struct snapshot_store *im)
{
    uint64_t size = 0;

    ASSERT(im->update.phase == SNAPSHOT_UPDATING);
    /* It may have filled the disk. If this fails, the space stays allocated. */
    if (env_file_size(im->journal, &size) == 0 && size > SNAPSHOT_JOURNAL_KEPT)
        (void)!env_file_truncate(im->journal, SNAPSHOT_JOURNAL_KEPT);
    snapshot_update_fini(im);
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
        return f->length == SNAPSHOT_SECTOR && f->number < snapshot_sums_sectors(count);
    case SNAPSHOT_FRAME_END:
        return f->length == 0;
    case SNAPSHOT_FRAME_METADATA:
        return false;
    }
    return false;
}

/* Read the frame at c->at without advancing; *payload NULL: there is no valid frame. */
static int frame_next(struct snapshot_store *im, struct snapshot_frame *f, const uint8_t **payload)
{
    struct snapshot_update *c = &im->update;
    const uint8_t *p;
    int rc = snapshot_window_get(im, c->at, SNAPSHOT_FRAME_HEAD, &p);

    *payload = NULL;
    if (rc || !p || !snapshot_frame_get(p, c->chain, f) || !frame_is_sane(&c->head, f))
        return rc;
    rc = snapshot_window_get(im, c->at, SNAPSHOT_FRAME_HEAD + (size_t)f->length, &p);
    if (rc == 0 && p && crc32c(0, p + SNAPSHOT_FRAME_HEAD, f->length) == f->crc)
        *payload = p + SNAPSHOT_FRAME_HEAD;
    return rc;
}

static void frame_pass(struct snapshot_store *im, const struct snapshot_frame *f)
{
    im->update.at += SNAPSHOT_FRAME_HEAD + f->length;
    im->update.chain = f->chain;
    im->update.frames++;
}

static int frame_apply(struct snapshot_store *im, const struct snapshot_frame *f,
                       const uint8_t *payload)
{
    if (f->type == SNAPSHOT_FRAME_SUMS)
        return env_file_write(im->set[f->set].table, payload, SNAPSHOT_SECTOR,
                              f->number * SNAPSHOT_SECTOR);
    snapshot_sources_changed(im, f->set, (uint32_t)f->number);
    im->update.set[f->set].unsynced = true;
    /* Also write a page that already has this content: after a failed sync, the content may only be
     * in the page cache, and later syncs do not write it (Rebello et al., "Can Applications Recover
     * from fsync Failures?", 2020). */
    return snapshot_pages_write(im, f->set, (uint32_t)f->number, payload, f->length);
}

static int frames_apply(struct snapshot_store *im, uint64_t bytes_max)
{
    struct snapshot_update *c = &im->update;

    for (uint64_t bytes = 0; bytes < bytes_max && !c->frames_done;) {
        struct snapshot_frame f;
        const uint8_t *payload;
        int rc = frame_next(im, &f, &payload);
        if (rc || !payload)
            return rc ? rc : ERR_CORRUPT; /* it was complete when it was sealed */
        if (f.type == SNAPSHOT_FRAME_END) {
            c->frames_done = true;
            break;
        }
        rc = frame_apply(im, &f, payload);
        if (rc)
            return rc;
        frame_pass(im, &f);
        bytes += f.length;
    }
    return 0;
}

int snapshot_update_write(struct snapshot_store *im, uint64_t bytes_max, bool *all)
{
    if (im->poisoned)
        return ERR_IO;
    ASSERT(im->update.phase == SNAPSHOT_SEALED && bytes_max > 0);
    int rc = frames_apply(im, bytes_max);
    *all = im->update.frames_done;
    return update_failed(im, rc);
}

int snapshot_update_flush(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;
    int rc = 0;

    if (im->poisoned)
        return ERR_IO;
    ASSERT(c->phase != SNAPSHOT_STORE_IDLE);
    if (c->phase == SNAPSHOT_UPDATING) {
        rc = snapshot_window_flush(im);
        return update_failed(im, rc ? rc : env_file_sync(im->journal));
    }
    for (unsigned i = 0; rc == 0 && i < SNAPSHOT_SET_COUNT; i++) {
        if (c->set[i].unsynced)
            rc = snapshot_pages_sync(im, (enum snapshot_set)i);
        c->set[i].unsynced = false;
    }
    return update_failed(im, rc);
}

/* All pages are written: sync them and write the record. */
static int update_finish(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;
    static const uint8_t no_head[SNAPSHOT_SECTOR];
    uint64_t journal_bytes = c->at;
    int rc = snapshot_pages_finalize(im, &c->head.metadata);

    if (rc)
        return rc;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT && c->set[i].sums; i++) {
        mem_free(im->set[i].sums);
        im->set[i].sums = c->set[i].sums;
        c->set[i].sums = NULL;
    }
    snapshot_store_now_set(im, &c->head, c->state);
    c->state = NULL;
    snapshot_update_fini(im);
    snapshot_sources_resized(im);
    /* During recovery the file is not trusted yet. */
    rc = snapshot_main_inspect(im, im->database.read != NULL);
    if (rc == 0)
        rc = snapshot_record_write(im, 0);
    if (rc == 0)
        rc = snapshot_record_write(im, 1);
    /* Release the journal's disk space, except for the size that the next one probably needs: a
     * growing file makes the file system slow, and all syncs wait. The number in a valid record
     * shows that the journal was applied. */
    if (rc == 0 && journal_bytes > SNAPSHOT_JOURNAL_KEPT)
        rc = env_file_truncate(im->journal, SNAPSHOT_JOURNAL_KEPT);
    if (rc == 0)
        rc = env_file_write(im->journal, no_head, sizeof(no_head), 0);
    return rc ? ERR_IO : 0;
}

int snapshot_update_apply(struct snapshot_store *im, uint64_t bytes_max, bool *done)
{
    bool all;

    *done = false;
    int rc = snapshot_update_write(im, bytes_max, &all);
    if (rc || !all)
        return rc;
    rc = update_finish(im);
    *done = rc == 0;
    return update_failed(im, rc);
}

/* ---- recovery -------------------------------------------------------------------------------- */

static int head_find(struct snapshot_store *im, bool *there)
{
    struct snapshot_update *c = &im->update;
    const uint8_t *p;
    int rc = snapshot_window_get(im, 0, SNAPSHOT_SECTOR, &p);

    *there = false;
    if (rc || !p || snapshot_head_get(p, SNAPSHOT_HEAD_JOURNAL, &c->head))
        return rc;
    if (c->head.number != im->now.number + 1)
        return 0; /* already applied, or replaced by a received snapshot */
    if (c->head.generation != (im->now.number ? im->now.generation : 1))
        return 0;
    size_t len = c->head.metadata.state.len;
    rc = snapshot_window_get(im, SNAPSHOT_SECTOR, len, &p);
    if (rc || !p || crc32c(0, p, len) != c->head.state_crc)
        return rc;
    c->state = mem_must_alloc(len);
    memcpy(c->state, p, len);
    c->head.metadata.state.data = c->state;
    *there = true;
    return 0;
}

int snapshot_update_find(struct snapshot_store *im)
{
    struct snapshot_update *c = &im->update;
    struct snapshot_frame f = {.type = SNAPSHOT_FRAME_PAGE};
    bool there;
    int rc = head_find(im, &there);

    if (rc || !there) {
        snapshot_update_fini(im);
        return rc;
    }
    apply_begin(im);
    for (;;) {
        const uint8_t *payload;
        rc = frame_next(im, &f, &payload);
        if (rc || !payload || f.type == SNAPSHOT_FRAME_END)
            break;
        frame_pass(im, &f);
    }
    if (rc || f.type != SNAPSHOT_FRAME_END || f.number != c->frames) {
        snapshot_update_fini(im);
        return rc;
    }
    apply_begin(im);
    return 0;
}
