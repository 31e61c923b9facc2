/* log_store_recover.c — opens a directory: reads and validates all files, then makes the log
 * durable.
 *
 *   list names ─► hard state ─► segments, oldest first: every batch ─► last one: torn or damaged?
 *        (only reads so far; after ERR_CORRUPT the files are unchanged)
 *   ─► repair: void batch over a torn tail, syncs, hard state copies and hint, leftover files
 *
 * Torn or damaged: a segment with a successor ends at the offset in the successor's head. All
 * batches before that offset were synced, so an invalid one is damage. In the last segment, an
 * invalid head is damage if there is proof that its batch was synced: either a head of a later
 * batch after it, because that is only written after the sync has returned, or the commit hint.
 * Otherwise the batch was never acknowledged: a torn tail. It is replaced by a void batch with a
 * number above those of all remains after it.
 *
 * "Protocol-aware recovery for consensus-based storage", FAST 2018. */
#include "log_store_int.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <string.h>

/* The result of reading a head, a payload or a batch. */
enum verdict {
    VERDICT_WHOLE, /* complete and valid */
    VERDICT_BAD,   /* invalid at bad_offset: the end of the log, a torn write, or damage */
    VERDICT_STOP,  /* the recovery fails; the error is in the argument *rc */
};

struct recovery {
    struct log_store *l;
    struct err_text *why;
    uint64_t *numbers; /* numbers of the .seg files, ascending */
    size_t number_count, number_cap;
    /* spare.N exists, with this size and with this number in its head. */
    bool spare_exists[LOG_STORE_SPARES_MAX];
    uint64_t spare_bytes[LOG_STORE_SPARES_MAX], spare_number[LOG_STORE_SPARES_MAX];
    struct log_store_hard_found hard;
    uint32_t *offsets; /* offset / 8 of each entry in the current batch */
    uint64_t *terms;
    uint32_t entry_count, entry_cap;
    uint64_t last_offset; /* of the last batch that was read, in its segment */
    uint64_t bad_offset;  /* valid after VERDICT_BAD */
    bool torn;            /* remains of an unacknowledged batch follow the last valid batch */
    bool salvages;        /* the log is damaged, and segments_salvage reads it */
    bool chain_is_lost;   /* the batch before the next head is damaged */
    bool file_is_short;   /* with salvages: the last opened segment has lost its end */
};

static int corrupt(struct recovery *r, uint64_t number, uint64_t offset, const char *what)
{
    return err_set(r->why, ERR_CORRUPT, "%s/%010llu.seg: offset %llu: %s", r->l->dir,
                   (unsigned long long)number, (unsigned long long)offset, what);
}

/* ---- names ----------------------------------------------------------------------------------- */

static bool segment_number_of(const char *name, uint64_t *out)
{
    struct slice rest = slice_str(name);
    const struct slice digits = text_cut(&rest, '.');

    return digits.len == 10 && text_number(digits, UINT64_MAX, out) && slice_equal_str(rest, "seg");
}

/* Files with other names are ignored. */
static void name_seen(void *ctx, const char *name)
{
    struct recovery *r = ctx;
    uint64_t number;

    if (strncmp(name, "spare.", 6) == 0 && name[6] >= '0' && name[6] < '0' + LOG_STORE_SPARES_MAX &&
        !name[7])
        r->spare_exists[name[6] - '0'] = true;
    if (!segment_number_of(name, &number))
        return;
    if (r->number_count == r->number_cap) {
        r->number_cap = r->number_cap ? r->number_cap * 2 : 16;
        r->numbers =
            log_store_grow(r->numbers, sizeof(*r->numbers), r->number_count, r->number_cap);
    }
    size_t at = r->number_count++;
    for (; at > 0 && r->numbers[at - 1] > number; at--)
        r->numbers[at] = r->numbers[at - 1];
    r->numbers[at] = number;
}

/* Call before the segments are opened: a spare may be a second name of a segment, and a file must
 * be open only once. */
static int spare_inspect(struct recovery *r, uint32_t slot)
{
    struct log_store *l = r->l;
    char name[LOG_STORE_NAME_MAX];
    uint8_t sector[LOG_STORE_SECTOR];
    struct log_store_seg_head h;
    struct env_file *f = NULL;
    size_t got = 0;

    ASSERT(l->segment_count == 0);
    log_store_spare_name(name, slot);
    int rc = log_store_file_open(l, name, ENV_FILE_READONLY, &f);
    if (rc == 0)
        rc = env_file_size(f, &r->spare_bytes[slot]);
    if (rc == 0)
        rc = env_file_read(f, sector, sizeof(sector), 0, &got);
    env_file_close(f);
    if (rc == 0 && got == sizeof(sector) && log_store_seg_head_get(sector, &h) == 0)
        r->spare_number[slot] = h.number;
    return rc ? err_set(r->why, rc, "%s/%s: cannot be read: %s", l->dir, name, err_text_of(rc)) : 0;
}

/* ---- hard state ------------------------------------------------------------------------------ */

/* Returns true if nothing was ever stored in the directory: no segment (a creation ends with the
 * first one), no spare, and hard state files that are missing or as created. In all other cases
 * without segments, the segments are lost. */
static bool directory_is_fresh(const struct recovery *r)
{
    for (unsigned i = 0; i < 2; i++)
        if (r->hard.there[i] && (!r->hard.good[i] || r->hard.rec[i].number != 1))
            return false;
    for (unsigned i = 0; i < LOG_STORE_SPARES_MAX; i++)
        if (r->spare_exists[i])
            return false;
    return r->number_count == 0;
}

/* Returns true if both copies are valid, but differ in a way that an interrupted save cannot
 * cause. */
static bool copies_contradict(const struct log_store_hard_found *h)
{
    const struct log_store_hard_rec *a = &h->rec[0], *b = &h->rec[1];

    if (!h->good[0] || !h->good[1])
        return false;
    if (a->number != b->number)
        return a->store_id != b->store_id;
    return a->store_id != b->store_id || a->cluster_id != b->cluster_id ||
           a->hard.term != b->hard.term || a->hard.vote != b->hard.vote ||
           a->hard.missing_index != b->hard.missing_index ||
           a->hard.missing_term != b->hard.missing_term;
}

static int hard_choose(struct recovery *r)
{
    struct log_store *l = r->l;
    const struct log_store_hard_found *h = &r->hard;

    if (!h->good[0] && !h->good[1])
        return err_set(
            r->why, ERR_CORRUPT,
            "%s/hard.a, hard.b: offset 0: no good copy of term and vote; this node does not vote",
            l->dir);
    if (r->number_count == 0)
        return err_set(r->why, ERR_CORRUPT, "%s: hard state exists, but all segments are missing",
                       l->dir);
    if (copies_contradict(h))
        return err_set(r->why, ERR_CORRUPT,
                       "%s/hard.a, hard.b: offset 16: two good copies contradict each other",
                       l->dir);
    l->hard = h->rec[two_copies_newest(log_store_hard_copies(h))];
    if (h->hint.store_id == l->hard.store_id)
        l->hint = h->hint;
    l->hint.store_id = l->hard.store_id;
    return 0;
}

/* ---- one batch ------------------------------------------------------------------------------- */

/* Records an entry of the current batch. It enters the index only if the whole batch is valid. */
static void entry_note(struct recovery *r, uint64_t offset, uint64_t term)
{
    if (r->entry_count == r->entry_cap) {
        r->entry_cap = r->entry_cap ? r->entry_cap * 2 : 256;
        r->offsets = log_store_grow(r->offsets, sizeof(*r->offsets), r->entry_count, r->entry_cap);
        r->terms = log_store_grow(r->terms, sizeof(*r->terms), r->entry_count, r->entry_cap);
    }
    r->offsets[r->entry_count] = (uint32_t)(offset / 8);
    r->terms[r->entry_count++] = term;
}

static enum verdict verdict_bad(struct recovery *r, uint64_t offset)
{
    r->bad_offset = offset;
    return VERDICT_BAD;
}

/* Reads a valid head at offset that follows `chain` into *out. */
static enum verdict rec_read(struct recovery *r, struct segment *s, uint64_t offset, uint32_t chain,
                             struct log_store_rec *out, int *rc)
{
    const uint8_t *p;

    ASSERT(offset % 8 == 0);
    if (offset + LOG_STORE_HEAD_BYTES > s->head.file_bytes)
        return verdict_bad(r, offset);
    *rc = log_store_window_get(r->l, s, offset, LOG_STORE_HEAD_BYTES, &p);
    if (*rc)
        return VERDICT_STOP;
    if (!log_store_rec_get(p, &s->head, out))
        return verdict_bad(r, offset);
    if (!r->chain_is_lost && !log_store_rec_follows(out, chain))
        return verdict_bad(r, offset);
    r->chain_is_lost = false;
    return VERDICT_WHOLE;
}

/* Verifies the payload of the entry whose head e is at offset. end: offset of the end of its
 * batch. */
static enum verdict payload_verify(struct recovery *r, struct segment *s, uint64_t offset,
                                   uint64_t end, struct log_store_rec *e, int *rc)
{
    const uint8_t *p;

    if (offset + log_store_entry_bytes(e->payload_bytes) > end)
        return verdict_bad(r, offset);
    *rc =
        log_store_window_get(r->l, s, offset, LOG_STORE_HEAD_BYTES + (size_t)e->payload_bytes, &p);
    if (*rc)
        return VERDICT_STOP;
    if (crc32c(0, p + LOG_STORE_HEAD_BYTES, e->payload_bytes) != e->payload_crc)
        return verdict_bad(r, offset);
    return VERDICT_WHOLE;
}

/* Returns true if the batch head is consistent with the log before it. A batch with valid checksums
 * that is inconsistent was not torn. */
static bool batch_fits(const struct log_store *l, const struct log_store_rec *b)
{
    if (b->type != LOG_STORE_REC_BATCH || b->batch <= l->batch)
        return false;
    switch (b->kind) {
    case LOG_STORE_BATCH_APPEND:
        return b->batch == l->batch + 1 && b->index <= l->last_index &&
               (b->index != l->last_index || b->term == l->last_term);
    case LOG_STORE_BATCH_RESET:
        return b->batch == l->batch + 1 && b->entry_count == 0;
    case LOG_STORE_BATCH_VOID:
        return b->index == l->last_index && b->entry_count == 0;
    default:
        return false;
    }
}

/* Read the batch at s->end. VERDICT_WHOLE: it was added to the in-memory state. */
static enum verdict batch_read(struct recovery *r, struct segment *s, int *rc)
{
    struct log_store *l = r->l;
    struct log_store_rec head, e;

    ASSERT(s == log_store_tail(l));
    enum verdict verdict = rec_read(r, s, s->end, l->chain, &head, rc);
    if (verdict != VERDICT_WHOLE)
        return verdict;
    if (!batch_fits(l, &head)) {
        *rc = corrupt(r, s->head.number, s->end, "intact batch that does not belong here");
        return VERDICT_STOP;
    }
    uint64_t at = s->end + LOG_STORE_HEAD_BYTES, end = s->end + (uint64_t)head.batch_words * 8;
    uint32_t chain = head.chain;
    r->entry_count = 0;
    for (uint32_t i = 0; i < head.entry_count; i++) {
        verdict = rec_read(r, s, at, chain, &e, rc);
        if (verdict == VERDICT_WHOLE &&
            (e.type != LOG_STORE_REC_ENTRY || e.index != head.index + 1 + i))
            verdict = verdict_bad(r, at);
        if (verdict == VERDICT_WHOLE)
            verdict = payload_verify(r, s, at, end, &e, rc);
        if (verdict != VERDICT_WHOLE)
            return verdict;
        entry_note(r, at, e.term);
        at += log_store_entry_bytes(e.payload_bytes);
        chain = e.chain;
    }
    if (at != end)
        return verdict_bad(r, s->end);
    struct log_store_batch b = {.kind = (enum log_store_batch_kind)head.kind,
                                .number = head.batch,
                                .index = head.index,
                                .term = head.term};
    r->last_offset = s->end;
    log_store_batch_adopt(l, &b, chain, end);
    for (uint32_t i = 0; i < r->entry_count; i++)
        log_store_index_push(l, (uint64_t)r->offsets[i] * 8, r->terms[i]);
    return VERDICT_WHOLE;
}

/* ---- segments -------------------------------------------------------------------------------- */

/* Accepts a segment with the wrong size, and one whose hard state is lost. */
static void head_salvage(struct recovery *r, struct segment *s, uint64_t size)
{
    r->file_is_short = size < s->head.file_bytes;
    s->head.file_bytes = size;
    if (r->l->hard.store_id == 0)
        r->l->hard.store_id = s->head.store_id;
}

static int segment_open(struct recovery *r, uint64_t number)
{
    struct log_store *l = r->l;
    struct segment *s = mem_must_zalloc(sizeof(*s));
    char name[LOG_STORE_NAME_MAX];
    const uint8_t *p;
    uint64_t size = 0;

    r->last_offset = 0;
    log_store_segment_name(name, number);
    /* The previous process may have been killed just after a failed sync of its last batch. */
    const bool is_last = number == r->numbers[r->number_count - 1];
    int rc = log_store_file_open(l, name, is_last ? ENV_FILE_RELOAD : 0, &s->file);
    if (rc)
        rc = err_set(r->why, rc, "%s/%s: cannot be opened: %s", l->dir, name, err_text_of(rc));
    if (rc == 0 && env_file_size(s->file, &size))
        rc = err_set(r->why, ERR_IO, "%s/%s: cannot be read", l->dir, name);
    if (rc == 0)
        rc = log_store_window_get(l, s, 0, LOG_STORE_SECTOR, &p);
    if (rc == 0)
        rc = log_store_seg_head_get(p, &s->head);
    if (rc == 0 && r->salvages)
        head_salvage(r, s, size);
    if (rc == ERR_IO && s->file)
        rc = err_set(r->why, rc, "%s/%s: cannot be read", l->dir, name);
    else if (rc == ERR_VERSION)
        rc = err_set(r->why, rc, "%s/%s " LOG_STORE_VERSION_TEXT, l->dir, name);
    else if (rc == ERR_CORRUPT)
        rc = corrupt(r, number, 0, "bad segment head");
    else if (rc == 0 && s->head.file_bytes != size)
        rc = corrupt(r, number, size, "the file size does not match its head");
    else if (rc == 0 && s->head.number != number)
        rc = corrupt(r, number, 24, "head of another segment");
    else if (rc == 0 && s->head.store_id != l->hard.store_id)
        rc = corrupt(r, number, 16, "segment of another store");
    log_store_window_clear(l); /* s may be freed now */
    if (rc) {
        log_store_segment_free(s);
        return rc;
    }
    s->end = LOG_STORE_SECTOR;
    s->base_index = s->head.base_index;
    s->base_term = s->head.base_term;
    log_store_segment_push(l, s);
    return 0;
}

/* The head of the first segment contains the position where the log starts. The heads of later ones
 * must match the entries before them. */
static int segment_enter(struct recovery *r, struct segment *s, bool first)
{
    struct log_store *l = r->l;
    const struct log_store_seg_head *h = &s->head;

    ASSERT(s->end == LOG_STORE_SECTOR);
    if (first) {
        l->last_index = h->base_index;
        l->last_term = h->base_term;
        l->batch = h->next_batch - 1;
    } else if (h->base_index != l->last_index || h->base_term != l->last_term ||
               h->next_batch != l->batch + 1 || h->prev_chain != l->chain) {
        return corrupt(r, h->number, 48, "head disagrees with the segment before");
    }
    l->chain = h->seed;
    return 0;
}

/* Reads all batches of s. next: the head of the following segment, or NULL for the last segment,
 * which is read up to its first invalid batch; tail_check then examines the rest. */
static int segment_read(struct recovery *r, struct segment *s,
                        const struct log_store_seg_head *next)
{
    int rc = 0;
    enum verdict verdict = VERDICT_WHOLE;
    uint64_t limit = next ? next->prev_end : UINT64_MAX;

    while (verdict == VERDICT_WHOLE && s->end < limit)
        verdict = batch_read(r, s, &rc);
    if (verdict == VERDICT_STOP && rc == ERR_IO)
        return err_set(r->why, rc, "%s/%010llu.seg: offset %llu: cannot be read", r->l->dir,
                       (unsigned long long)s->head.number, (unsigned long long)s->end);
    if (verdict == VERDICT_STOP)
        return rc;
    if (next && verdict == VERDICT_BAD)
        return corrupt(r, s->head.number, r->bad_offset, "bad record, followed by a later segment");
    if (next && s->end != limit)
        return corrupt(r, next->number, 72, "head disagrees with the segment before");
    return 0;
}

static int segments_read(struct recovery *r)
{
    struct log_store *l = r->l;
    int rc = 0;

    ASSERT(r->number_count > 0);
    for (size_t i = 0; i < r->number_count; i++) {
        if (i > 0 && r->numbers[i] != r->numbers[i - 1] + 1)
            return corrupt(r, r->numbers[i - 1] + 1, 0, "segment is missing");
        rc = segment_open(r, r->numbers[i]);
        if (rc)
            return rc;
    }
    /* While segment i is read, the list ends with it, because log_store_tail must return it. */
    uint32_t count = l->segment_count;
    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        l->segment_count = i + 1;
        rc = segment_enter(r, l->segments[i], i == 0);
        if (rc == 0)
            rc = segment_read(r, l->segments[i], i + 1 < count ? &l->segments[i + 1]->head : NULL);
    }
    l->segment_count = count;
    return rc;
}

/* ---- torn or damaged tail -------------------------------------------------------------------- */

/* Finds valid heads in the len bytes at p. A head that is cut off at the end is found in the next
 * window. */
static void remains_inspect(const struct segment *s, const uint8_t *p, size_t len,
                            uint64_t *highest)
{
    /* Fast check that excludes most offsets. */
    uint8_t tag_first = (uint8_t)(s->head.nonce >> 32);
    struct log_store_rec m;

    for (size_t at = 0; at + LOG_STORE_HEAD_BYTES <= len; at += 8)
        if (p[at] == tag_first && log_store_rec_get(p + at, &s->head, &m) && m.batch > *highest)
            *highest = m.batch;
}

/* Returns the highest batch number of all valid heads from offset on. Heads are at multiples of
 * 8. */
static int remains_scan(struct recovery *r, struct segment *s, uint64_t offset, uint64_t *highest)
{
    uint64_t step = LOG_STORE_WINDOW_BYTES - LOG_STORE_SECTOR;
    const uint8_t *p;

    ASSERT(offset % LOG_STORE_SECTOR == 0);
    *highest = 0;
    for (; offset < s->head.file_bytes; offset += step) {
        uint64_t left = s->head.file_bytes - offset;
        size_t len = left < LOG_STORE_WINDOW_BYTES ? (size_t)left : LOG_STORE_WINDOW_BYTES;
        int rc = log_store_window_get(r->l, s, offset, len, &p);
        if (rc)
            return rc;
        remains_inspect(s, p, len, highest);
    }
    return 0;
}

/* Decides whether the bytes after the last valid batch are unused, torn (r->torn) or damaged
 * (ERR_CORRUPT). The rule is at the top of this file. */
static int tail_check(struct recovery *r)
{
    struct log_store *l = r->l;
    struct segment *s = log_store_tail(l);
    uint64_t highest;

    ASSERT(l->sync_count == 0); /* nothing is repaired before all is checked */
    ASSERT(l->segment_count == r->number_count);
    int rc = remains_scan(r, s, s->end, &highest);
    if (rc)
        return err_set(r->why, rc, "%s/%010llu.seg: cannot be read", l->dir,
                       (unsigned long long)s->head.number);
    if (highest > l->batch + 1)
        return corrupt(r, s->head.number, r->bad_offset, "bad record, followed by a later batch");
    if (l->hint.batch > l->batch)
        return corrupt(r, s->head.number, r->bad_offset,
                       "bad or missing record of a batch known to be synced");
    r->torn = highest == l->batch + 1;
    return 0;
}

/* ---- repair ---------------------------------------------------------------------------------- */

static int leftovers_repair(struct recovery *r)
{
    struct log_store *l = r->l;
    int rc = log_store_file_remove(l, "spare.new");

    for (uint32_t i = 0; rc == 0 && i < LOG_STORE_SPARES_MAX; i++) {
        char name[LOG_STORE_NAME_MAX];
        if (!r->spare_exists[i])
            continue;
        /* Reuse a spare of the right size, unless it is a second name of a current segment (a
         * rename interrupted by a power failure). */
        const bool is_current_segment = r->spare_number[i] >= l->segments[0]->head.number &&
                                        r->spare_number[i] <= log_store_tail(l)->head.number;
        l->spare[i] =
            i < l->spare_max && r->spare_bytes[i] == l->segment_bytes && !is_current_segment;
        log_store_spare_name(name, i);
        if (!l->spare[i])
            rc = log_store_file_remove(l, name);
    }
    return rc;
}

/* After a failed sync the kernel may keep the last batch in its cache without ever writing it, and
 * the sync of the next start would succeed. The batch may also have been acknowledged long ago, so
 * it must not be invalidated. Writing the batch again marks its pages as dirty, so the next sync
 * stores them. */
static void last_batch_rewrite(struct recovery *r)
{
    const struct segment *s = log_store_tail(r->l);
    uint8_t sector[LOG_STORE_SECTOR];
    size_t got = 0;

    ASSERT(r->l->poisoned);
    for (uint64_t at = r->last_offset; at > 0 && at < s->end; at += sizeof(sector))
        if (env_file_read(s->file, sector, sizeof(sector), at, &got) ||
            env_file_write(s->file, sector, got, at))
            return; /* nothing else can be done */
}

/* The last batches may only be in the page cache, if the process that wrote them crashed before its
 * sync. Make them durable before they are reported. */
static int tail_repair(struct recovery *r)
{
    struct log_store *l = r->l;
    struct log_store_batch void_batch = {.kind = LOG_STORE_BATCH_VOID,
                                         .number = l->batch + 2,
                                         .index = l->last_index,
                                         .term = l->last_term};

    int rc = r->torn ? log_store_batch_write(l, &void_batch)
                     : log_store_file_sync(l, log_store_tail(l)->file);
    if (rc == ERR_IO)
        last_batch_rewrite(r);
    return rc;
}

static int directory_create(struct recovery *r, uint64_t store_id)
{
    struct log_store *l = r->l;

    ASSERT(store_id != 0);
    int rc = log_store_hard_create(l, store_id);
    if (rc == 0)
        rc = log_store_segment_make(l, 0);
    l->hint.store_id = store_id;
    return rc ? err_set(r->why, rc, "%s: cannot be created: %s", l->dir, err_text_of(rc)) : 0;
}

static int directory_repair(struct recovery *r, struct log_store_recovered *found)
{
    struct log_store *l = r->l;
    /* Sync the directory first: if the name of the first segment is lost, the next start must find
     * unchanged hard state files, as after a creation. */
    int rc = log_store_dir_sync(l);

    if (rc == 0)
        rc = tail_repair(r);
    if (rc == 0)
        rc = log_store_hard_finalize(l, &r->hard, &found->hard_repaired);
    if (rc == 0)
        rc = leftovers_repair(r);
    PROBE(LOG_TORN_TAIL, r->torn);
    found->torn_tail_removed = r->torn;
    return rc ? err_set(r->why, rc, "%s: cannot be recovered: %s", l->dir, err_text_of(rc)) : 0;
}

int log_store_recover(struct log_store *l, uint64_t store_id_if_fresh,
                      struct log_store_recovered *found, struct err_text *why)
{
    struct recovery r = {.l = l, .why = why};
    int rc = env_dir_create(l->env, l->dir);

    if (rc == 0)
        rc = env_dir_list(l->env, l->dir, name_seen, &r);
    if (rc)
        rc = err_set(why, rc, "%s: cannot be listed: %s", l->dir, err_text_of(rc));
    if (rc == 0)
        rc = log_store_hard_inspect(l, &r.hard, why);
    if (rc == 0 && directory_is_fresh(&r)) {
        found->fresh = true;
        rc = directory_create(&r, store_id_if_fresh);
    } else if (rc == 0) {
        PROBE(LOG_RECOVERY, true);
        rc = hard_choose(&r);
        for (uint32_t i = 0; rc == 0 && i < LOG_STORE_SPARES_MAX; i++)
            if (r.spare_exists[i])
                rc = spare_inspect(&r, i);
        if (rc == 0)
            rc = segments_read(&r);
        rc = rc ? rc : tail_check(&r);
        if (rc == 0)
            rc = directory_repair(&r, found);
        /* If a power failure removed the hint, the next start would take the damage for a torn tail. */
        if (rc == ERR_CORRUPT)
            log_store_hint_sync(l);
    }
    mem_free(r.numbers);
    mem_free(r.offsets);
    mem_free(r.terms);
    return rc;
}

/* ---- without writing ------------------------------------------------------------------------- */

static bool is_damage(int rc)
{
    return rc == ERR_CORRUPT || rc == ERR_IO;
}

/* Continues the log with this batch, which follows the entry (index, term). Earlier batches are lost. */
static void gap_skip(struct log_store *l, uint64_t batch, uint64_t index, uint64_t term)
{
    enum {
        LOST_ENTRIES_MAX = 1000 * 1000
    }; /* after more, as after a reset, the log begins again */

    /* A lost batch may have replaced entries, so those that are left need not be the committed ones. */
    l->hint.commit_index = 0;
    if (index > 0 && index <= l->last_index && term != l->last_term)
        log_store_index_truncate(l, index - 1, term);
    while (l->last_index < index && index - l->last_index <= LOST_ENTRIES_MAX)
        log_store_index_push(l, LOG_STORE_LOST, term);
    log_store_index_truncate(l, index, term);
    l->batch = batch - 1;
}

/* Moves s->end to the next valid head of a later batch. Returns false if there is none. */
static bool batch_seek(struct recovery *r, struct segment *s)
{
    struct log_store_rec head;
    const uint8_t *p;

    for (uint64_t at = s->end + LOG_STORE_SECTOR; at < s->head.file_bytes; at += LOG_STORE_SECTOR) {
        if (log_store_window_get(r->l, s, at, LOG_STORE_HEAD_BYTES, &p) != 0) {
            at += LOG_STORE_WINDOW_BYTES; /* or the same bad sector would be read many times */
        } else if (log_store_rec_get(p, &s->head, &head) && head.type == LOG_STORE_REC_BATCH &&
                   head.batch > r->l->batch) {
            gap_skip(r->l, head.batch, head.index, head.term);
            s->end = at;
            r->chain_is_lost = true;
            return true;
        }
    }
    return false;
}

/* Like segments_read, but skips what is damaged. */
static int segments_salvage(struct recovery *r, bool *end_is_lost)
{
    struct log_store *l = r->l;

    while (l->segment_count > 0)
        log_store_segment_free(l->segments[--l->segment_count]);
    log_store_window_clear(l);
    r->salvages = *end_is_lost = true;
    for (size_t i = 0; i < r->number_count; i++) {
        int rc = segment_open(r, r->numbers[i]);
        *end_is_lost = rc != 0 || r->file_is_short;
        if (is_damage(rc))
            continue;
        if (rc)
            return rc;
        struct segment *s = log_store_tail(l);
        if (segment_enter(r, s, l->segment_count == 1) != 0) {
            gap_skip(l, s->head.next_batch, s->head.base_index, s->head.base_term);
            l->chain = s->head.seed;
        }
        for (bool more = true; more;)
            more = batch_read(r, s, &rc) == VERDICT_WHOLE || batch_seek(r, s);
    }
    r->number_count = l->segment_count;
    /* In a damaged log, an invalid last batch is more likely damaged too than torn. */
    *end_is_lost = *end_is_lost || tail_check(r) != 0 || r->torn;
    if (*end_is_lost)
        l->hint.commit_index = 0;
    return 0;
}

int log_store_salvage(struct log_store *l, struct log_store_recovered *found,
                      struct log_store_damage *damage, struct err_text *why)
{
    struct recovery r = {.l = l, .why = why};

    ASSERT(l->read_only);
    int rc = env_dir_list(l->env, l->dir, name_seen, &r);
    if (rc)
        rc = err_set(why, rc, "%s: cannot be listed: %s", l->dir, err_text_of(rc));
    rc = rc ? rc : log_store_hard_inspect(l, &r.hard, why);
    if (rc == 0 && directory_is_fresh(&r))
        rc = ERR_NOT_FOUND;
    rc = rc ? rc : hard_choose(&r);
    rc = rc ? rc : segments_read(&r);
    rc = rc ? rc : tail_check(&r);
    found->torn_tail_removed = r.torn;
    found->hard_repaired = r.hard.good[COPY_A] != r.hard.good[COPY_B];
    if (is_damage(rc)) {
        damage->first = *why;
        rc = segments_salvage(&r, &damage->end_is_lost);
    }
    mem_free(r.numbers);
    mem_free(r.offsets);
    mem_free(r.terms);
    return rc;
}
