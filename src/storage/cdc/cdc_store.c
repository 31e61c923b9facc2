/* cdc_store.c — the files in cdc/ of a database. APPLY only. Integers are little-endian; names are hex.
 *
 *   <store id>-<after>.changes   a segment: records for the entries after index `after`
 *       record: u32 checksum of the rest, u32 length of the lines, u64 through, lines
 *       padding: a record with through 0 and zeros for lines, which ends at the end of a sector
 *   mark                         the watermark: one record without lines
 *
 * A segment has all groups from `after` to `through` of its last valid record. The entries from
 * there to the next segment, and those before the first one, are missing. So an installed snapshot,
 * a full disk, a damaged record and a deleted segment all have the same effect on readers.
 *
 * Records are synced only before a snapshot and at the end of a segment. After a crash the log is
 * applied again, which produces the lost records. Padding precedes each sync, because a power failure
 * during the next write can destroy the whole sector in which that write begins. */
#include "cdc_int.h"
#include <rq/env_meter.h>
#include <rq/env_replace.h>
#include <rq/env_room.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/hex.h>
#include <stdio.h>

enum {
    AT_LEN = 4,
    AT_THROUGH = 8,
    HEAD_BYTES = 16,
    SECTOR_BYTES = 512,
    RECORD_BYTES = 64 * 1024, /* pending lines are written at this size */
    SEGMENT_BYTES = 8 * 1024 * 1024,
    SEGMENTS_RETAINED = 4, /* at least */
    HEX_DIGITS = 16,
};

struct path {
    char text[CDC_PATH_MAX + 64];
};

static struct path path_of(const struct cdc_store *s, const char *name)
{
    struct path p;
    (void)snprintf(p.text, sizeof(p.text), "%s/%s", s->dir, name);
    return p;
}

static struct path segment_path(const struct cdc_store *s, uint64_t after)
{
    char name[48];
    (void)snprintf(name, sizeof(name), "%016llx-%016llx.changes", (unsigned long long)s->id,
                   (unsigned long long)after);
    return path_of(s, name);
}

/* ---- records --------------------------------------------------------------------------------- */

static uint32_t checksum(const struct cdc_store *s, const uint8_t *head, struct slice lines)
{
    return crc32c(crc32c((uint32_t)s->id, head + AT_LEN, HEAD_BYTES - AT_LEN), lines.data,
                  lines.len);
}

static void head_make(const struct cdc_store *s, uint64_t through, struct slice lines,
                      uint8_t head[HEAD_BYTES])
{
    put_u32(head + AT_LEN, (uint32_t)lines.len);
    put_u64(head + AT_THROUGH, through);
    put_u32(head, checksum(s, head, lines));
}

static int record_write(const struct cdc_store *s, struct env_file *f, uint64_t offset,
                        uint64_t through, struct slice lines)
{
    uint8_t head[HEAD_BYTES];

    head_make(s, through, lines, head);
    int rc = env_file_write(f, head, sizeof(head), offset);
    return rc || lines.len == 0 ? rc
                                : env_file_write(f, lines.data, lines.len, offset + HEAD_BYTES);
}

/* Appends the lines of the record at *p, and advances *p. ERR_EOF: there is no valid record.
 * Writes wait for these reads, so their time counts for the speed of the disk. */
static int record_read(const struct cdc_store *s, struct env_file *f, struct cdc_position *p,
                       struct buf *text)
{
    uint8_t head[HEAD_BYTES] = {0};
    size_t got = 0;

    int rc = env_meter_read(f, head, sizeof(head), p->offset, &got);
    size_t len = get_u32(head + AT_LEN);
    const uint64_t through = get_u64(head + AT_THROUGH);
    const bool is_padding = through == 0;
    if (rc || got < sizeof(head) || len > CDC_BYTES_MAX || (!is_padding && through <= p->through))
        return rc ? rc : ERR_EOF;
    uint8_t *lines = buf_reserve(text, len + 1);
    if (!lines)
        return ERR_NOMEM;
    rc = len ? env_meter_read(f, lines, len, p->offset + HEAD_BYTES, &got) : 0;
    if (rc || got < len || get_u32(head) != checksum(s, head, slice_of(lines, len)))
        return rc ? rc : ERR_EOF;
    p->offset += HEAD_BYTES + len;
    if (!is_padding) {
        buf_commit(text, len);
        p->through = through;
    }
    return 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

static void must_be_synced(const struct cdc_store *s, int rc)
{
    if (rc)
        env_halt(s->env, "the captured changes cannot be synced to disk");
}

static int flush(struct cdc_store *s)
{
    struct cdc_segment *g = &s->segments[s->count - 1];

    ASSERT(s->synced <= s->written);
    ASSERT(s->written <= s->last);
    ASSERT(g->after <= s->written);
    ASSERT(buf_len(&s->pending) == 0 || s->written < s->last);
    if (s->written == s->last)
        return 0;
    int rc = record_write(s, s->file, g->bytes, s->last, buf_slice(&s->pending));
    if (rc && !s->failing)
        env_warn(s->env, CDC_LOG, "cannot write to %s: %s", s->dir, err_text_of(rc));
    s->failing = rc != 0;
    if (rc)
        return rc;
    g->bytes += HEAD_BYTES + buf_len(&s->pending);
    s->written = s->last;
    buf_reset(&s->pending, cdc_keep_bytes(s));
    return 0;
}

/* A full disk must not prevent the snapshot that frees the log, so the padding may be left out. */
static void padding_write(struct cdc_store *s, struct cdc_segment *g)
{
    static const uint8_t zeros[SECTOR_BYTES];
    const size_t len = (SECTOR_BYTES - (g->bytes + HEAD_BYTES) % SECTOR_BYTES) % SECTOR_BYTES;

    if (g->bytes % SECTOR_BYTES != 0 &&
        record_write(s, s->file, g->bytes, 0, slice_of(zeros, len)) == 0)
        g->bytes += HEAD_BYTES + len;
}

/* After a failed sync, the page cache shows records that no later sync writes, and the next process
 * would rely on them. They are written again, so that the sync of its open covers them. */
static void unsynced_rewrite(struct cdc_store *s, const struct cdc_segment *g)
{
    uint8_t bytes[8 * SECTOR_BYTES];
    size_t got = 0;

    for (uint64_t offset = g->synced_bytes; offset < g->bytes; offset += got) {
        if (env_file_read(s->file, bytes, sizeof(bytes), offset, &got) != 0 || got == 0)
            return;
        if (env_file_write(s->file, bytes, got, offset) != 0)
            return;
    }
}

static int last_segment_sync(struct cdc_store *s)
{
    struct cdc_segment *g = &s->segments[s->count - 1];

    padding_write(s, g);
    const int rc = env_file_sync(s->file);
    if (rc)
        unsynced_rewrite(s, g);
    else
        g->synced_bytes = g->bytes;
    return rc;
}

int cdc_store_sync(struct cdc_store *s)
{
    int rc = flush(s);

    if (rc == 0 && s->synced < s->written) {
        must_be_synced(s, last_segment_sync(s));
        s->synced = s->written;
    }
    ASSERT(rc || s->synced == s->last);
    return rc;
}

static void segment_insert(struct cdc_store *s, uint64_t after)
{
    struct cdc_segment *all = mem_must_alloc(mem_array_bytes(s->count + 1, sizeof(*all)));
    uint32_t at = s->count++;

    if (at > 0)
        memcpy(all, s->segments, at * sizeof(*all));
    mem_free(s->segments);
    s->segments = all;
    for (; at > 0 && all[at - 1].after > after; at--)
        all[at] = all[at - 1];
    all[at] = (struct cdc_segment){.after = after};
}

static int segment_begin(struct cdc_store *s, uint64_t after)
{
    const struct path path = segment_path(s, after);
    struct env_file *f;

    ASSERT(after >= s->last);
    ASSERT(after > s->segments[s->count - 1].after);
    int rc = cdc_store_sync(s);
    if (rc == 0)
        rc = env_file_open(s->env, path.text, ENV_FILE_CREATE, &f);
    if (rc)
        return rc;
    must_be_synced(s, env_dir_sync(s->env, s->dir));
    ASSERT(buf_len(&s->pending) == 0);
    env_file_close(s->file);
    s->file = f;
    segment_insert(s, after);
    if (after > s->last)
        s->last_group = after; /* the missing entries may have groups */
    s->last = s->written = s->synced = after;
    return 0;
}

/* Returns the index of the last line. Only a pooled database needs it exactly, for
 * segment_end_for_share; the others get the upper bound `through`. */
static uint64_t last_group_of(const struct cdc_store *s, struct slice lines, uint64_t through)
{
    size_t at = lines.len - 1;

    if (!s->is_pooled)
        return through;
    while (at > 0 && lines.data[at - 1] != '\n')
        at--;
    const uint64_t index = cdc_line_index(slice_of(lines.data + at, lines.len - at));
    return index < through ? index : through;
}

int cdc_store_append(struct cdc_store *s, uint64_t after, uint64_t through, struct slice lines)
{
    ASSERT(after <= through);
    if (through <= s->last)
        return 0; /* the log is applied again */
    int rc = after > s->last ? segment_begin(s, after) : 0;
    if (rc)
        return rc;
    lines = cdc_lines_after(lines, s->last);
    rc = lines.len ? buf_append_slice(&s->pending, lines) : 0;
    if (rc) {
        buf_truncate(&s->pending, buf_len(&s->pending)); /* clears the error */
        return rc;
    }
    s->last = through;
    if (lines.len > 0)
        s->last_group = last_group_of(s, lines, through);
    /* After a failure the lines stay pending, and the next call tries again. */
    uint64_t bytes = s->segments[s->count - 1].bytes + buf_len(&s->pending);
    if (bytes >= SEGMENT_BYTES || bytes >= s->config->retention_bytes / SEGMENTS_RETAINED)
        (void)segment_begin(s, through);
    else if (buf_len(&s->pending) >= RECORD_BYTES)
        (void)flush(s);
    return 0;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Reads records until text has a chunk. *through <= after: the segment has nothing newer. */
static int segment_read(struct cdc_store *s, const struct cdc_segment *g, uint64_t after,
                        struct buf *text, uint64_t *through)
{
    const struct path path = segment_path(s, g->after);
    struct cdc_position p = {.segment = g->after, .through = g->after};
    struct env_file *f = g == &s->segments[s->count - 1] ? s->file : NULL;

    ASSERT(g->after <= after);
    for (const struct cdc_position *q = s->positions; q < s->positions + CDC_POSITIONS; q++)
        if (q->segment == g->after && q->through <= after && q->through > p.through)
            p = *q;
    int rc = f ? 0 : env_file_open(s->env, path.text, ENV_FILE_READONLY, &f);
    while (rc == 0 && p.offset < g->bytes && buf_len(text) < CDC_CHUNK_BYTES) {
        rc = record_read(s, f, &p, text);
        if (p.through <= after)
            buf_truncate(text, 0);
    }
    if (f != s->file)
        env_file_close(f);
    s->positions[s->position_next++ % CDC_POSITIONS] = p;
    *through = p.through;
    return rc == ERR_EOF || rc == ERR_NOT_FOUND ? 0 : rc;
}

int cdc_store_read(struct cdc_store *s, uint64_t after, struct buf *text, struct cdc_chunk *out)
{
    uint32_t next = s->count;
    int rc = 0;

    ASSERT(after < s->last);
    ASSERT(buf_len(text) == 0);
    *out = (struct cdc_chunk){0};
    while (next > 0 && s->segments[next - 1].after > after)
        next--;
    if (after < s->written && next > 0)
        rc = segment_read(s, &s->segments[next - 1], after, text, &out->through);
    const bool has_room_at_end = out->through == s->written && buf_len(text) < CDC_CHUNK_BYTES;
    if (rc == 0 && (after >= s->written || has_room_at_end)) { /* adds the lines in memory */
        out->through = s->last;
        rc = buf_len(&s->pending) ? buf_append_slice(text, buf_slice(&s->pending)) : 0;
    }
    out->lines = cdc_lines_after(buf_slice(text), after);
    if (rc || out->through > after)
        return rc;
    if (next == s->count) /* the last segment is damaged: nothing can follow in it */
        rc = segment_begin(s, s->last);
    if (rc == 0)
        *out = (struct cdc_chunk){.through = s->segments[next].after, .missing = true};
    ASSERT(rc || out->through > after);
    return rc;
}

/* ---- the watermark and old segments ---------------------------------------------------------- */

static int watermark_write(struct cdc_store *s, uint64_t watermark)
{
    const struct path path = path_of(s, "mark");
    uint8_t record[HEAD_BYTES];
    bool sync_failed;

    head_make(s, watermark, slice_str(""), record);
    const int rc =
        env_file_replace(s->env, path.text, slice_of(record, sizeof(record)), &sync_failed);
    if (sync_failed)
        must_be_synced(s, rc);
    return rc;
}

uint64_t cdc_store_bytes(const struct cdc_store *s)
{
    uint64_t bytes = buf_len(&s->pending);

    for (uint32_t i = 0; i < s->count; i++)
        bytes += s->segments[i].bytes;
    return bytes;
}

/* Returns true if delivered groups should be deleted early because the disk is almost full. Up to a
 * quarter of the reserve always stays, for the readers that follow the newest groups. */
static bool lacks_space(const struct cdc_store *s)
{
    const uint64_t reserve = atomic_load(&s->reserve_bytes);

    return reserve && cdc_store_bytes(s) > reserve / 4 &&
           disk_room_free_at(s->env, s->dir) < 3 * reserve;
}

/* Ends the last segment early, so that it can be deleted. Delivered lines that cannot be written
 * are dropped: they would block the snapshot that frees the log. */
static void segment_end_for_space(struct cdc_store *s, uint64_t watermark)
{
    const struct cdc_segment g = s->segments[s->count - 1];
    const uint64_t last = s->last;

    if (g.bytes + buf_len(&s->pending) <= atomic_load(&s->reserve_bytes) / 16 || !lacks_space(s))
        return;
    if (s->count == 1 && (!s->config->post || last <= watermark) && flush(s) != 0) {
        buf_reset(&s->pending, cdc_keep_bytes(s));
        s->last = s->written;
    }
    (void)segment_begin(s, last);
}

/* The next segment begins directly after the last group, so that a reader who has all groups misses
 * nothing when this one is deleted. */
static void segment_end_for_share(struct cdc_store *s)
{
    const struct cdc_segment g = s->segments[s->count - 1];
    const uint64_t last = s->last, share = s->share.retention_bytes;

    /* Behind an undelivered segment, many small ones would be of no use. */
    if (share == 0 || s->count > SEGMENTS_RETAINED ||
        g.bytes + buf_len(&s->pending) <= share / SEGMENTS_RETAINED || cdc_store_sync(s) != 0)
        return;
    s->last = s->written = s->synced = s->last_group > g.after ? s->last_group : last;
    if (segment_begin(s, s->last) != 0)
        s->written = s->synced = last;
    s->last = last;
    (void)cdc_store_sync(s);
}

static void watermark_store(struct cdc_store *s, uint64_t watermark)
{
    if (watermark > s->watermark && watermark_write(s, watermark) == 0)
        s->watermark = watermark;
}

static uint64_t bytes_max(const struct cdc_store *s, bool delivered)
{
    const uint64_t own = delivered ? s->config->retention_bytes : s->config->queue_bytes,
                   share = delivered ? s->share.retention_bytes : s->share.queue_bytes;

    return share && share < own ? share : own;
}

void cdc_store_prune(struct cdc_store *s, uint64_t watermark)
{
    ASSERT(s->count > 0);
    /* After a recovery of the cluster from this node, higher indexes belong to other entries. */
    watermark = watermark < s->last ? watermark : s->last;
    if (!s->is_pooled) /* the owner stores the watermarks of pooled databases together */
        watermark_store(s, watermark);
    segment_end_for_space(s, watermark);
    while (s->count > 1) {
        const struct path path = segment_path(s, s->segments[0].after);
        bool delivered = !s->config->post || s->segments[1].after <= watermark;
        if (cdc_store_bytes(s) <= bytes_max(s, delivered) && !(delivered && lacks_space(s)))
            break;
        if (s->is_pooled) /* with an older watermark, these groups would count as lost */
            watermark_store(s, watermark);
        int rc = env_file_remove(s->env, path.text);
        if (rc && rc != ERR_NOT_FOUND)
            return;
        if (!delivered)
            env_warn(s->env, CDC_LOG,
                     "max_queue_bytes is reached: deleted undelivered changes up to index %llu%s%s",
                     (unsigned long long)s->segments[1].after, s->is_pooled ? " in " : "",
                     s->is_pooled ? s->dir : "");
        s->count--;
        memmove(s->segments, s->segments + 1, s->count * sizeof(*s->segments));
    }
    segment_end_for_share(s); /* its readers have time until the next call */
}

/* ---- open, close ----------------------------------------------------------------------------- */

struct listing {
    struct cdc_store *store;
    struct buf obsolete; /* names of files to remove, each with its NUL */
};

static void listed(void *ctx, const char *name)
{
    struct listing *l = ctx;
    uint64_t numbers[2] = {0};
    const char *at = name;

    if (strcmp(name, "mark.new") == 0) { /* a crash has interrupted watermark_write */
        (void)buf_append(&l->obsolete, name, strlen(name) + 1);
        return;
    }
    for (int i = 0; i < 2; i++) {
        if (strlen(at) <= HEX_DIGITS || !hex_parse(slice_of(at, HEX_DIGITS), &numbers[i]) ||
            at[HEX_DIGITS] != "-."[i])
            return;
        at += HEX_DIGITS + 1;
    }
    if (strcmp(at, "changes") != 0)
        return;
    if (numbers[0] == l->store->id)
        segment_insert(l->store, numbers[1]);
    else /* its indexes are those of another log */
        (void)buf_append(&l->obsolete, name, strlen(name) + 1);
}

static int segments_list(struct cdc_store *s)
{
    struct listing l = {.store = s};

    buf_init(&l.obsolete, CDC_BYTES_MAX);
    int rc = env_dir_list(s->env, s->dir, listed, &l);
    while (rc == 0 && buf_len(&l.obsolete) > 0) {
        const char *name = (const char *)buf_slice(&l.obsolete).data;
        const struct path path = path_of(s, name);
        rc = env_file_remove(s->env, path.text);
        buf_consume(&l.obsolete, strlen(name) + 1);
    }
    buf_fini(&l.obsolete);
    for (uint32_t i = 0; rc == 0 && i < s->count; i++) {
        const struct path path = segment_path(s, s->segments[i].after);
        struct env_file_facts facts = {0};
        rc = env_file_stat(s->env, path.text, &facts);
        s->segments[i].bytes = facts.size;
    }
    if (s->count == 0)
        segment_insert(s, 0);
    return rc;
}

/* Opens the last segment, and removes what follows its valid records. */
static int tail_recover(struct cdc_store *s)
{
    struct cdc_segment *g = &s->segments[s->count - 1];
    const struct path path = segment_path(s, g->after);
    struct cdc_position p = {.through = g->after};

    ASSERT(!s->file);
    ASSERT(buf_len(&s->pending) == 0);
    s->last_group = g->after;
    int rc = env_file_open(s->env, path.text, ENV_FILE_CREATE | ENV_FILE_RELOAD, &s->file);
    while (rc == 0) {
        rc = record_read(s, s->file, &p, &s->pending);
        if (buf_len(&s->pending) > 0)
            s->last_group = last_group_of(s, buf_slice(&s->pending), p.through);
        buf_reset(&s->pending, cdc_keep_bytes(s));
    }
    g->bytes = p.offset;
    s->last = s->written = s->synced = p.through;
    if (rc == ERR_EOF)
        rc = env_file_truncate(s->file, p.offset);
    if (rc == 0)
        rc = last_segment_sync(s);
    return rc ? rc : env_dir_sync(s->env, s->dir);
}

/* Without a valid watermark, the stored groups are delivered again. */
static int watermark_read(struct cdc_store *s)
{
    const struct path path = path_of(s, "mark");
    struct cdc_position p = {0};
    struct env_file *f = NULL;

    int rc = env_file_open(s->env, path.text, ENV_FILE_READONLY, &f);
    if (rc == 0)
        rc = record_read(s, f, &p, &s->pending);
    env_file_close(f);
    buf_reset(&s->pending, 0);
    s->watermark = p.through;
    return rc == ERR_NOT_FOUND || rc == ERR_EOF ? 0 : rc;
}

int cdc_store_open(struct cdc_store *s, uint64_t id)
{
    ASSERT(s->count == 0);
    s->id = id;
    buf_init(&s->pending, CDC_BYTES_MAX + 1);
    int rc = env_dir_create(s->env, s->dir);
    if (rc == 0)
        rc = segments_list(s);
    if (rc == 0)
        rc = watermark_read(s);
    if (rc == 0)
        rc = tail_recover(s);
    if (rc)
        cdc_store_close(s);
    return rc;
}

void cdc_store_close(struct cdc_store *s)
{
    env_file_close(s->file);
    mem_free(s->segments);
    buf_reset(&s->pending, 0);
    s->file = NULL;
    s->segments = NULL;
    s->count = 0;
}
