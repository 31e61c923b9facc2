/* log_store_segment.c — creates, recycles and reads segment files; index from log entry to file
 * offset.
 *
 * States of a segment file:
 *
 *   spare.new ─(zeros, head, sync)─► rename ─► NNNNNNNNNN.seg ─(compacted)─► rename ─► spare.K
 *                                      ▲                                              │
 *                                      └──────────(new head, sync)────────────────────┘
 *
 * So each file with a name in .seg has a complete head. A directory sync follows each rename
 * before anything depends on it: the old name of a spare must be removed durably before its head
 * is overwritten. Segments are removed oldest first, so a gap between numbers is always damage. */
#include "log_store_int.h"
#include <rq/env_meter.h>
#include <rq/env_room.h>
#include <rq/util/assert.h>
#include <rq/util/mem.h>
#include <stdio.h>
#include <string.h>

/* ---- names and syncs ------------------------------------------------------------------------- */

void *log_store_grow(void *array, size_t element_bytes, size_t count, size_t cap)
{
    void *grown = mem_must_alloc(mem_array_bytes(cap, element_bytes));

    ASSERT(count < cap);
    if (count)
        memcpy(grown, array, count * element_bytes);
    mem_free(array);
    return grown;
}

int log_store_file_open(struct log_store *l, const char *name, unsigned flags,
                        struct env_file **out)
{
    char *path = log_store_path(l, name);

    ASSERT(!*out);
    int rc = env_file_open(l->env, path, l->read_only ? ENV_FILE_READONLY : flags, out);
    mem_free(path);
    return rc;
}

char *log_store_path(const struct log_store *l, const char *name)
{
    size_t len = strlen(l->dir) + strlen(name) + 2;
    char *path = mem_must_alloc(len);

    snprintf(path, len, "%s/%s", l->dir, name);
    return path;
}

void log_store_segment_name(char out[LOG_STORE_NAME_MAX], uint64_t number)
{
    snprintf(out, LOG_STORE_NAME_MAX, "%010llu.seg", (unsigned long long)number);
}

void log_store_spare_name(char out[LOG_STORE_NAME_MAX], uint32_t slot)
{
    ASSERT(slot < LOG_STORE_SPARES_MAX);
    snprintf(out, LOG_STORE_NAME_MAX, "spare.%u", (unsigned)slot);
}

int log_store_poison(struct log_store *l, int rc)
{
    ASSERT(rc != 0);
    l->poisoned = true;
    return rc;
}

int log_store_file_sync(struct log_store *l, struct env_file *f)
{
    ASSERT(!l->poisoned); /* a failed sync is never repeated */
    l->sync_count++;
    return env_file_sync(f) ? log_store_poison(l, ERR_IO) : 0;
}

int log_store_dir_sync(struct log_store *l)
{
    ASSERT(!l->poisoned);
    l->sync_count++;
    return env_dir_sync(l->env, l->dir) ? log_store_poison(l, ERR_IO) : 0;
}

int log_store_file_remove(struct log_store *l, const char *name)
{
    char *path = log_store_path(l, name);
    int rc = env_file_remove(l->env, path);

    mem_free(path);
    return rc == 0 || rc == ERR_NOT_FOUND ? 0 : log_store_poison(l, ERR_IO);
}

int log_store_file_rename(struct log_store *l, const char *from, const char *to)
{
    char *from_path = log_store_path(l, from), *to_path = log_store_path(l, to);
    int rc = env_file_rename(l->env, from_path, to_path);

    mem_free(from_path);
    mem_free(to_path);
    return rc;
}

uint8_t *log_store_out(struct log_store *l)
{
    if (l->out == NULL)
        l->out = mem_must_alloc(LOG_STORE_CHUNK_BYTES);
    return l->out;
}

/* ---- creation -------------------------------------------------------------------------------- */

static int zeros_fill(struct log_store *l, struct env_file *f, uint64_t bytes)
{
    memset(log_store_out(l), 0,
           bytes < LOG_STORE_CHUNK_BYTES ? (size_t)bytes : LOG_STORE_CHUNK_BYTES);
    for (uint64_t at = 0; at < bytes; at += LOG_STORE_CHUNK_BYTES) {
        uint64_t left = bytes - at;
        int rc = env_file_write(
            f, l->out, left < LOG_STORE_CHUNK_BYTES ? (size_t)left : LOG_STORE_CHUNK_BYTES, at);
        if (rc)
            return rc;
    }
    return 0;
}

void log_store_keep_free(struct log_store *l, uint64_t bytes)
{
    l->keep_free_bytes = bytes;
}

/* Create a file of zeros, unless that would leave less than keep_free_bytes on the disk. Returns
 * its name in `name`, also after an error. */
static int blank_create(struct log_store *l, uint64_t bytes, char name[LOG_STORE_NAME_MAX],
                        struct env_file **out)
{
    snprintf(name, LOG_STORE_NAME_MAX, "spare.new");
    if (l->keep_free_bytes && disk_room_free_at(l->env, l->dir) < bytes + l->keep_free_bytes)
        return ERR_NOSPC;
    int rc = log_store_file_remove(l, name);
    if (rc == 0)
        rc = log_store_file_open(l, name, ENV_FILE_CREATE, out);
    return rc ? rc : zeros_fill(l, *out, bytes);
}

/* Open a spare, or create a file of zeros. Returns its name in `name`. */
static int blank_open(struct log_store *l, uint64_t bytes, char name[LOG_STORE_NAME_MAX],
                      struct env_file **out)
{
    uint32_t slot = 0;

    ASSERT(bytes >= l->segment_bytes);
    while (slot < LOG_STORE_SPARES_MAX && !l->spare[slot])
        slot++;
    bool recycled = slot < LOG_STORE_SPARES_MAX && bytes == l->segment_bytes;
    ASSERT(!recycled || slot < l->spare_max);
    PROBE(LOG_SEGMENT_REUSED, recycled);
    if (!recycled)
        return blank_create(l, bytes, name, out);
    log_store_spare_name(name, slot);
    int rc = log_store_file_open(l, name, 0, out);
    if (rc == 0)
        l->spare[slot] = false; /* from here on, the file is not a spare, even after an error */
    return rc;
}

/* Write the head, sync, rename, sync the directory. Then the file is durably the last segment. */
static int segment_publish(struct log_store *l, struct segment *s, const char *from)
{
    uint8_t sector[LOG_STORE_SECTOR];
    char name[LOG_STORE_NAME_MAX];

    log_store_seg_head_put(sector, &s->head);
    int rc = env_file_write(s->file, sector, sizeof(sector), 0);
    if (rc)
        return rc;
    rc = env_file_sync(s->file);
    l->sync_count++;
    if (rc)
        return rc;
    log_store_segment_name(name, s->head.number);
    rc = log_store_file_rename(l, from, name);
    return rc ? rc : log_store_dir_sync(l);
}

int log_store_segment_make(struct log_store *l, uint64_t batch_bytes)
{
    uint64_t need = log_store_align(LOG_STORE_SECTOR + batch_bytes, 4096);
    uint64_t bytes = need > l->segment_bytes ? need : l->segment_bytes;
    struct segment *s = mem_must_zalloc(sizeof(*s));
    char name[LOG_STORE_NAME_MAX];

    bool first = l->segment_count == 0;
    uint32_t low = (uint32_t)env_random_u64(l->env), high = (uint32_t)env_random_u64(l->env);
    s->head = (struct log_store_seg_head){
        .store_id = l->hard.store_id,
        .number = first ? 1 : log_store_tail(l)->head.number + 1,
        /* The tag is never 0, unlike the zeros after the last batch. */
        .nonce = (uint64_t)(high | 1U) << 32 | low,
        .file_bytes = bytes,
        .next_batch = l->batch + 1,
        .base_index = l->last_index,
        .base_term = l->last_term,
        .prev_end = first ? 0 : log_store_tail(l)->end,
        .prev_chain = first ? 0 : l->chain,
    };

    s->end = LOG_STORE_SECTOR;
    s->base_index = l->last_index;
    s->base_term = l->last_term;
    int rc = blank_open(l, bytes, name, &s->file);
    if (rc == 0)
        rc = segment_publish(l, s, name);
    if (rc == 0) {
        ASSERT(s->end + batch_bytes <= s->head.file_bytes);
        log_store_segment_push(l, s);
        l->chain = s->head.seed;
        return 0;
    }
    log_store_segment_free(s);
    if (rc != ERR_NOSPC || l->poisoned)
        return log_store_poison(l, ERR_IO);
    /* Release the disk space. If a file spare.N remains, the next open checks it. */
    rc = log_store_file_remove(l, name);
    return rc ? rc : ERR_NOSPC;
}

void log_store_segment_push(struct log_store *l, struct segment *s)
{
    ASSERT(s->head.store_id == l->hard.store_id);
    if (l->segment_count == l->segment_cap) {
        l->segment_cap = l->segment_cap ? l->segment_cap * 2 : 8;
        l->segments =
            log_store_grow(l->segments, sizeof(struct segment *), l->segment_count, l->segment_cap);
    }
    if (!l->read_only)
        ASSERT(l->segment_count == 0 || s->head.number == log_store_tail(l)->head.number + 1);
    l->segments[l->segment_count++] = s;
}

void log_store_segment_free(struct segment *s)
{
    env_file_close(s->file);
    mem_free(s->at);
    mem_free(s);
}

/* ---- removal --------------------------------------------------------------------------------- */

int log_store_segment_drop(struct log_store *l)
{
    struct segment *s = l->segments[0];
    char name[LOG_STORE_NAME_MAX], spare[LOG_STORE_NAME_MAX];
    uint32_t slot = 0;
    int rc = 0;

    ASSERT(l->segment_count >= 2);
    ASSERT(!l->poisoned);
    log_store_segment_name(name, s->head.number);
    while (slot < l->spare_max && l->spare[slot])
        slot++;
    bool keep = slot < l->spare_max && s->head.file_bytes == l->segment_bytes;
    PROBE(LOG_SEGMENT_DROPPED, true);
    if (l->window.of == s)
        log_store_window_clear(l);
    l->segment_count--;
    memmove(l->segments, l->segments + 1, l->segment_count * sizeof(struct segment *));
    log_store_segment_free(s);
    if (keep) {
        log_store_spare_name(spare, slot);
        rc = log_store_file_rename(l, name, spare);
        keep = rc != ERR_NOSPC; /* a new name may need space in the directory; a removal does not */
    }
    if (!keep)
        rc = log_store_file_remove(l, name);
    else if (rc)
        rc = log_store_poison(l, ERR_IO);
    if (rc == 0)
        rc = log_store_dir_sync(l);
    if (rc == 0 && keep)
        l->spare[slot] = true;
    return rc;
}

/* ---- index ----------------------------------------------------------------------------------- */

uint64_t log_store_base(const struct log_store *l, uint64_t *term)
{
    for (uint32_t i = 0; i < l->segment_count; i++) {
        const struct segment *s = l->segments[i];
        if (s->count == 0)
            continue;
        *term = s->base_term;
        return s->base_index;
    }
    *term = l->last_term;
    return l->last_index;
}

void log_store_index_truncate(struct log_store *l, uint64_t index, uint64_t term)
{
    uint32_t i = l->segment_count;

    while (i-- > 0) {
        struct segment *s = l->segments[i];
        if (s->count != 0 && index > s->base_index && index <= s->base_index + s->count) {
            s->count = (uint32_t)(index - s->base_index);
            break; /* this segment contains the new last entry */
        }
        s->count = 0;
        s->base_index = index;
        s->base_term = term;
    }
    l->last_index = index;
    l->last_term = term;
}

void log_store_index_push(struct log_store *l, uint64_t offset, uint64_t term)
{
    struct segment *s = log_store_tail(l);

    ASSERT(offset % 8 == 0);
    ASSERT(offset / 8 <= UINT32_MAX);
    ASSERT(offset < s->end);
    if (!l->read_only)
        ASSERT(s->count == 0 || offset / 8 > s->at[s->count - 1]);
    if (s->count == 0) {
        s->base_index = l->last_index;
        s->base_term = l->last_term;
    }
    ASSERT(s->base_index + s->count == l->last_index);
    if (s->count == s->cap) {
        s->cap = s->cap ? s->cap * 2 : 64;
        s->at = log_store_grow(s->at, sizeof(*s->at), s->count, s->cap);
    }
    s->at[s->count++] = (uint32_t)(offset / 8);
    l->last_index++;
    l->last_term = term;
}

struct segment *log_store_index_find(const struct log_store *l, uint64_t index, uint64_t *offset)
{
    /* Newest first: most reads are near the end. */
    for (uint32_t i = l->segment_count; i-- > 0;) {
        struct segment *s = l->segments[i];
        if (s->count == 0 || index <= s->base_index)
            continue;
        ASSERT(index <= s->base_index + s->count);
        ASSERT(index <= l->last_index);
        *offset = (uint64_t)s->at[index - s->base_index - 1] * 8;
        return s;
    }
    UNREACHABLE();
}

int log_store_window_get(struct log_store *l, const struct segment *s, uint64_t offset, size_t len,
                         const uint8_t **out)
{
    struct window *w = &l->window;

    if (w->of == s && offset >= w->offset && offset + len <= w->offset + w->len) {
        *out = w->buf + (offset - w->offset);
        return 0;
    }
    uint64_t left = s->head.file_bytes > offset ? s->head.file_bytes - offset : 0;
    size_t want = left < LOG_STORE_WINDOW_BYTES ? (size_t)left : LOG_STORE_WINDOW_BYTES;
    want = want < len ? len : want;
    if (w->cap < want) {
        mem_free(w->buf);
        w->buf = mem_must_alloc(want);
        w->cap = want;
    }
    log_store_window_clear(l); /* a read that fails may have changed the buffer */
    /* Appends wait for this read, so its time counts for the speed of the disk. But a large entry
     * takes long even on a fast one. */
    const int rc = want <= LOG_STORE_WINDOW_BYTES
                       ? env_meter_read(s->file, w->buf, want, offset, &w->len)
                       : env_file_read(s->file, w->buf, want, offset, &w->len);
    if (rc)
        return ERR_IO;
    if (w->len < len)
        return ERR_CORRUPT;
    w->of = s;
    w->offset = offset;
    *out = w->buf;
    return 0;
}
