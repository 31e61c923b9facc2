/* log_store_batch.c — writes a batch to the last segment and syncs it.
 *
 * A batch begins on a sector boundary and fills complete sectors, so a torn write of it cannot
 * damage batches that are already durable. A batch is always in one segment, so it needs one
 * sync. */
#include "log_store_int.h"
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <string.h>

/* Combines small writes into large ones. */
struct writer {
    struct log_store *l;
    struct env_file *file;
    uint64_t offset; /* file offset of out[0] */
    size_t len;      /* bytes in `out` */
};

static int writer_flush(struct writer *w)
{
    ASSERT(w->offset >= log_store_tail(w->l)->end); /* durable batches are never overwritten */
    int rc = w->len ? env_file_write(w->file, w->l->out, w->len, w->offset) : 0;
    w->offset += w->len;
    w->len = 0;
    return rc;
}

static int writer_put(struct writer *w, const void *src, size_t len)
{
    const uint8_t *p = src;

    ASSERT(w->len < LOG_STORE_CHUNK_BYTES);
    while (len > 0) {
        size_t room = LOG_STORE_CHUNK_BYTES - w->len, take = len < room ? len : room;
        memcpy(log_store_out(w->l) + w->len, p, take);
        w->len += take;
        p += take;
        len -= take;
        int rc = w->len == LOG_STORE_CHUNK_BYTES ? writer_flush(w) : 0;
        if (rc)
            return rc;
    }
    return 0;
}

static int writer_pad(struct writer *w, uint64_t to)
{
    static const uint8_t zeros[LOG_STORE_SECTOR];
    uint64_t at = w->offset + w->len;

    ASSERT(to <= sizeof(zeros));
    return writer_put(w, zeros, (size_t)(log_store_align(at, to) - at));
}

static uint64_t batch_bytes(const struct log_store_batch *b)
{
    uint64_t bytes = LOG_STORE_HEAD_BYTES;

    for (uint32_t i = 0; i < b->count; i++)
        bytes += log_store_entry_bytes(b->entries[i].payload.len);
    ASSERT(bytes / 8 <= UINT32_MAX);
    return bytes;
}

/* Writes entry i of the batch, and advances *chain to the chain value of its head. */
static int entry_put(struct writer *w, const struct log_store_seg_head *h,
                     const struct log_store_batch *b, uint32_t i, uint32_t *chain)
{
    const struct wire_entry *e = &b->entries[i];
    uint8_t head[LOG_STORE_HEAD_BYTES];
    struct log_store_rec r = {
        .type = LOG_STORE_REC_ENTRY,
        .kind = (uint8_t)e->kind,
        .payload_bytes = (uint32_t)e->payload.len,
        .payload_crc = crc32c(0, e->payload.data, e->payload.len),
        .batch = b->number,
        .index = b->index + 1 + i,
        .term = e->term,
    };

    ASSERT(e->payload.len <= UINT32_MAX);
    ASSERT((w->offset + w->len) % 8 == 0);
    log_store_rec_put(head, h, *chain, &r);
    *chain = r.chain;
    int rc = writer_put(w, head, sizeof(head));
    if (rc)
        return rc;
    if (e->payload.len < LOG_STORE_DIRECT_BYTES) {
        rc = writer_put(w, e->payload.data, e->payload.len);
    } else {
        rc = writer_flush(w);
        if (rc == 0)
            rc = env_file_write(w->file, e->payload.data, e->payload.len, w->offset);
        w->offset += e->payload.len;
    }
    return rc ? rc : writer_pad(w, 8);
}

static int batch_put(struct log_store *l, struct segment *s, const struct log_store_batch *b,
                     uint32_t *chain)
{
    struct writer w = {.l = l, .file = s->file, .offset = s->end};
    uint8_t head[LOG_STORE_HEAD_BYTES];
    struct log_store_rec r = {
        .type = LOG_STORE_REC_BATCH,
        .kind = (uint8_t)b->kind,
        .batch_words = (uint32_t)(batch_bytes(b) / 8),
        .entry_count = b->count,
        .batch = b->number,
        .index = b->index,
        .term = b->term,
    };

    ASSERT(s->end % LOG_STORE_SECTOR == 0);
    log_store_rec_put(head, &s->head, *chain, &r);
    *chain = r.chain;
    int rc = writer_put(&w, head, sizeof(head));
    for (uint32_t i = 0; rc == 0 && i < b->count; i++)
        rc = entry_put(&w, &s->head, b, i, chain);
    if (rc == 0)
        rc = writer_pad(&w, LOG_STORE_SECTOR);
    ASSERT(w.offset + w.len <= s->head.file_bytes);
    return rc ? rc : writer_flush(&w);
}

/* After a failed sync, the page cache may contain a complete batch that is not on the disk, marked
 * as clean. A new process would read it, sync without effect, and treat it as durable (Rebello et
 * al., "Can applications recover from fsync failures?", 2020). So overwrite its first sector. The
 * batch was not acknowledged, so the result of this write does not matter. */
static void batch_invalidate(struct segment *s)
{
    static const uint8_t zeros[LOG_STORE_SECTOR];

    ASSERT(s->end + sizeof(zeros) <= s->head.file_bytes);
    (void)!env_file_write(s->file, zeros, sizeof(zeros), s->end);
}

void log_store_batch_adopt(struct log_store *l, const struct log_store_batch *b, uint32_t chain,
                           uint64_t end)
{
    ASSERT(b->number > l->batch);
    ASSERT(end > log_store_tail(l)->end);
    l->batch = b->number;
    l->chain = chain;
    log_store_tail(l)->end = log_store_align(end, LOG_STORE_SECTOR);
    if (b->kind == LOG_STORE_BATCH_VOID)
        return;
    if (b->kind == LOG_STORE_BATCH_RESET)
        log_store_index_truncate(l, 0, 0); /* remove all entries, also above index */
    log_store_index_truncate(l, b->index, b->term);
}

int log_store_batch_write(struct log_store *l, const struct log_store_batch *b)
{
    uint64_t bytes = batch_bytes(b);
    struct segment *s = log_store_tail(l);

    ASSERT(!l->poisoned);
    ASSERT(b->count == 0 || b->kind == LOG_STORE_BATCH_APPEND);
    ASSERT(b->index <= l->last_index || b->kind == LOG_STORE_BATCH_RESET);
    if (s->end + log_store_align(bytes, LOG_STORE_SECTOR) > s->head.file_bytes) {
        int rc = log_store_segment_make(l, bytes);
        if (rc)
            return rc;
        s = log_store_tail(l);
    }
    uint32_t chain = l->chain;
    log_store_window_clear(l);
    PROBE(LOG_BATCH, bytes > 2 * LOG_STORE_SECTOR);
    int rc = batch_put(l, s, b, &chain);
    if (rc == 0)
        rc = log_store_file_sync(l, s->file);
    if (rc) {
        batch_invalidate(s);
        if (rc == ERR_NOSPC && !l->poisoned) /* a write has failed, not the sync */
            return ERR_NOSPC;
        return log_store_poison(l, ERR_IO);
    }
    uint64_t at = s->end + LOG_STORE_HEAD_BYTES;
    log_store_batch_adopt(l, b, chain, s->end + bytes);
    for (uint32_t i = 0; i < b->count; i++) {
        log_store_index_push(l, at, b->entries[i].term);
        at += log_store_entry_bytes(b->entries[i].payload.len);
    }
    l->batch_count++;
    ASSERT(l->last_index == b->index + b->count);
    return 0;
}
