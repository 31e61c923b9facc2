/* log_store.c — public functions of the log: open, append, read, compact; hard state and commit
 * hint. Each function checks its arguments and returns ERR_IO if the log is poisoned. */
#include "log_store_int.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <string.h>

/* ---- open and close -------------------------------------------------------------------------- */

static void log_store_destroy(struct log_store *l)
{
    for (uint32_t i = 0; i < l->segment_count; i++)
        log_store_segment_free(l->segments[i]);
    log_store_hard_close(l);
    mem_free(l->segments);
    mem_free(l->window.buf);
    mem_free(l->out);
    mem_free(l->dir);
    mem_free(l);
}

static void found_fill(const struct log_store *l, struct log_store_recovered *found)
{
    found->identity.store_id = l->hard.store_id;
    found->identity.cluster_id = l->hard.cluster_id;
    found->hard = l->hard.hard;
    found->compacted_index = log_store_base(l, &found->compacted_term);
    found->first_index = found->compacted_index + 1;
    found->last_index = l->last_index;
    found->hinted_index = l->hint.commit_index;
}

int log_store_open(struct env *e, const struct log_store_config *config, uint64_t store_id_if_fresh,
                   int (*visit)(void *ctx, uint64_t index, const struct wire_entry *entry),
                   void *ctx, struct log_store_recovered *found, struct log_store **out,
                   struct err_text *why)
{
    struct log_store *l = mem_must_zalloc(sizeof(*l));

    ASSERT(config->segment_bytes >= 4096);
    ASSERT(config->segment_bytes <= UINT32_MAX - 4095);
    ASSERT(config->spare_count <= LOG_STORE_SPARES_MAX);
    l->env = e;
    l->dir = mem_must_strdup(config->dir);
    l->segment_bytes = (uint32_t)log_store_align(config->segment_bytes, 4096);
    l->spare_max = config->spare_count;

    *found = (struct log_store_recovered){0};
    int rc = log_store_recover(l, store_id_if_fresh, found, why);
    if (rc) {
        log_store_destroy(l);
        return rc;
    }

    found_fill(l, found);
    log_store_check(l);
    if (visit && found->last_index >= found->first_index)
        rc = log_store_read(l, found->first_index, UINT32_MAX, SIZE_MAX, visit, ctx);
    if (rc) {
        err_set(why, rc, "%s: replay stopped: %s", l->dir, err_text_of(rc));
        log_store_destroy(l);
        return rc;
    }
    ASSERT(!l->poisoned);
    *out = l;
    return 0;
}

int log_store_open_read_only(struct env *e, const char *dir, struct log_store_recovered *found,
                             struct log_store_damage *damage, struct log_store **out,
                             struct err_text *why)
{
    struct log_store *l = mem_must_zalloc(sizeof(*l));

    l->env = e;
    l->dir = mem_must_strdup(dir);
    l->read_only = true;
    *found = (struct log_store_recovered){0};
    *damage = (struct log_store_damage){.end_is_lost = false};
    const int rc = log_store_salvage(l, found, damage, why);
    if (rc) {
        log_store_destroy(l);
        return rc;
    }
    found_fill(l, found);
    *out = l;
    return 0;
}

void log_store_close(struct log_store *l)
{
    /* With a current hint, the next open can tell a torn tail from damage. */
    if (!l->poisoned && !l->read_only && log_store_hint(l, 0))
        l->poisoned = true;
    log_store_destroy(l);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Read an entry and verify its checksums. e->payload is borrowed until the next
 * log_store_window_get. */
static int entry_get(struct log_store *l, uint64_t index, struct wire_entry *e)
{
    struct log_store_rec r;
    const uint8_t *p;
    uint64_t offset;
    struct segment *s = log_store_index_find(l, index, &offset);
    if (offset == LOG_STORE_LOST)
        return ERR_CORRUPT;
    ASSERT(offset + LOG_STORE_HEAD_BYTES <= s->end);
    int rc = log_store_window_get(l, s, offset, LOG_STORE_HEAD_BYTES, &p);

    if (rc)
        return rc;
    if (!log_store_rec_get(p, &s->head, &r) || r.type != LOG_STORE_REC_ENTRY || r.index != index)
        return ERR_CORRUPT;
    if (offset + log_store_entry_bytes(r.payload_bytes) > s->end)
        return ERR_CORRUPT;
    rc = log_store_window_get(l, s, offset, LOG_STORE_HEAD_BYTES + (size_t)r.payload_bytes, &p);
    if (rc)
        return rc;
    e->term = r.term;
    e->kind = (enum raft_entry_kind)r.kind;
    e->payload = slice_of(p + LOG_STORE_HEAD_BYTES, r.payload_bytes);
    return crc32c(0, e->payload.data, e->payload.len) == r.payload_crc ? 0 : ERR_CORRUPT;
}

static int entries_read(struct log_store *l, uint64_t first, uint32_t count, size_t bytes_max,
                        log_store_visit_fn *visit, void *ctx, bool failure_poisons)
{
    size_t bytes = 0;
    uint64_t term;

    if (l->poisoned)
        return ERR_IO;
    if (first <= log_store_base(l, &term))
        return ERR_NOT_FOUND; /* compacted after the caller had started to read */
    for (uint64_t i = first; count > 0 && i <= l->last_index; i++, count--) {
        struct wire_entry e;
        int rc = entry_get(l, i, &e);
        if (rc)
            return failure_poisons ? log_store_poison(l, rc) : rc;
        ASSERT(bytes <= bytes_max);
        const size_t room = bytes_max - bytes;
        if (i > first && e.payload.len > room) /* the first entry may exceed the limit */
            return 0;
        bytes += e.payload.len < room ? e.payload.len : room;
        rc = visit(ctx, i, &e);
        if (rc)
            return rc;
    }
    return 0;
}

int log_store_read(struct log_store *l, uint64_t first, uint32_t count, size_t bytes_max,
                   log_store_visit_fn *visit, void *ctx)
{
    return entries_read(l, first, count, bytes_max, visit, ctx, true);
}

int log_store_inspect(struct log_store *l, uint64_t first, uint32_t count, size_t bytes_max,
                      log_store_visit_fn *visit, void *ctx)
{
    return entries_read(l, first, count, bytes_max, visit, ctx, false);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Term at base <= index <= last_index. */
static int term_at(struct log_store *l, uint64_t index, uint64_t *term)
{
    struct wire_entry e;

    if (index == l->last_index) {
        *term = l->last_term;
        return 0;
    }
    if (index == log_store_base(l, term))
        return 0;
    int rc = entry_get(l, index, &e);
    *term = rc ? 0 : e.term;
    return rc;
}

int log_store_append(struct log_store *l, uint64_t first, const struct wire_entry *entries,
                     uint32_t count)
{
    uint64_t base_term;
    struct log_store_batch b = {.kind = LOG_STORE_BATCH_APPEND,
                                .number = l->batch + 1,
                                .index = first - 1,
                                .entries = entries,
                                .count = count};

    if (l->poisoned)
        return ERR_IO;
    ASSERT(first > log_store_base(l, &base_term));
    ASSERT(first <= l->last_index + 1);
    if (count == 0 && first > l->last_index)
        return 0;
    int rc = term_at(l, b.index, &b.term);
    return rc ? log_store_poison(l, rc) : log_store_batch_write(l, &b);
}

bool log_store_can_compact(const struct log_store *l, uint64_t index)
{
    const struct segment *oldest = l->segments[0];

    return l->segment_count > 1 &&
           (oldest->count == 0 || oldest->base_index + oldest->count <= index);
}

int log_store_compact(struct log_store *l, uint64_t index, uint64_t term, uint32_t segments_max)
{
    int rc = 0;

    if (l->poisoned)
        return ERR_IO;
    ASSERT(index <= l->last_index);
    ASSERT(index < l->last_index || term == l->last_term);
    for (uint32_t i = 0; rc == 0 && i < segments_max && log_store_can_compact(l, index); i++)
        rc = log_store_segment_drop(l);
    return rc;
}

int log_store_reset(struct log_store *l, uint64_t index, uint64_t term)
{
    struct log_store_batch b = {
        .kind = LOG_STORE_BATCH_RESET, .number = l->batch + 1, .index = index, .term = term};

    if (l->poisoned)
        return ERR_IO;
    int rc = log_store_batch_write(l, &b);
    ASSERT(rc || log_store_tail(l)->count == 0);
    return rc;
}

/* ---- hard state and hint --------------------------------------------------------------------- */

int log_store_hard_save(struct log_store *l, const struct raft_hard *hard)
{
    if (l->poisoned)
        return ERR_IO;
    ASSERT(hard->term >= l->hard.hard.term);
    PROBE(LOG_HARD_SAVED, true);
    l->hard.hard = *hard;
    return log_store_hard_put(l);
}

int log_store_recovery_save(struct log_store *l, const struct raft_hard *hard, uint64_t cluster_id)
{
    ASSERT(cluster_id != 0);
    l->hard.cluster_id = cluster_id;
    return log_store_hard_save(l, hard);
}

int log_store_identity_save(struct log_store *l, uint64_t cluster_id)
{
    if (l->poisoned)
        return ERR_IO;
    ASSERT(cluster_id != 0);
    if (l->hard.cluster_id == cluster_id)
        return 0;
    l->hard.cluster_id = cluster_id;
    return log_store_hard_put(l);
}

int log_store_hint(struct log_store *l, uint64_t commit_index)
{
    if (l->poisoned)
        return ERR_IO;
    if (commit_index > l->last_index)
        commit_index = l->last_index; /* a hint covers only existing entries */
    if (commit_index <= l->hint.commit_index && l->hint.batch == l->batch)
        return 0;
    if (commit_index > l->hint.commit_index)
        l->hint.commit_index = commit_index;
    ASSERT(l->hint.batch <= l->batch);
    l->hint.batch = l->batch;
    return log_store_hint_put(l);
}

/* ---- statistics and invariants --------------------------------------------------------------- */

void log_store_stat(const struct log_store *l, struct log_store_stat *out)
{
    uint64_t term;

    *out = (struct log_store_stat){
        .first_index = log_store_base(l, &term) + 1,
        .last_index = l->last_index,
        .disk_bytes = 2 * LOG_STORE_HARD_BYTES,
        .sync_count = l->sync_count,
        .batch_count = l->batch_count,
        .oldest_segment_entries = l->segment_count ? l->segments[0]->count : 0,
    };
    for (uint32_t i = 0; i < l->segment_count; i++)
        out->disk_bytes += l->segments[i]->head.file_bytes;
    for (uint32_t i = 0; i < LOG_STORE_SPARES_MAX; i++)
        out->disk_bytes += l->spare[i] ? l->segment_bytes : 0;
}

/* *last_index: of the entries in the preceding segments; it is advanced to the end of s. */
static void segment_check(const struct log_store *l, const struct segment *s, uint64_t *last_index)
{
    ASSERT(s->end >= LOG_STORE_SECTOR);
    ASSERT(s->end <= s->head.file_bytes);
    ASSERT(s->end % LOG_STORE_SECTOR == 0);
    ASSERT(s->head.store_id == l->hard.store_id);
    ASSERT(s->count <= s->cap);
    if (s->count == 0)
        return;
    ASSERT(s->base_index == *last_index);
    for (uint32_t i = 1; i < s->count; i++)
        ASSERT(s->at[i - 1] < s->at[i]);
    ASSERT((uint64_t)s->at[s->count - 1] * 8 + LOG_STORE_HEAD_BYTES <= s->end);
    *last_index += s->count;
}

void log_store_check(const struct log_store *l)
{
    uint64_t term, last_index = log_store_base(l, &term);

    ASSERT(l->segment_count >= 1);
    for (uint32_t i = 0; i < l->segment_count; i++) {
        segment_check(l, l->segments[i], &last_index);
        ASSERT(i == 0 || l->segments[i]->head.number == l->segments[i - 1]->head.number + 1);
    }
    ASSERT(last_index == l->last_index);
    ASSERT(l->hint.batch <= l->batch);
    ASSERT(l->hard.store_id != 0);
    ASSERT(l->hard.number != 0);
    ASSERT(l->hint.store_id == l->hard.store_id);
}
