/* log_store_peek.c — reads entries without a recovery, which would write to the directory. */
#include "log_store_int.h"
#include <rq/util/crc.h>
#include <rq/util/mem.h>
#include <stdio.h>

struct peek {
    struct env_file *file; /* the current segment */
    log_store_visit_fn *visit;
    void *ctx;
    int result; /* of the last visit */
};

static bool read_all(const struct peek *p, void *dst, size_t len, uint64_t offset)
{
    size_t got = 0;

    return len == 0 || (env_file_read(p->file, dst, len, offset, &got) == 0 && got == len);
}

/* Returns true if the next entry is wanted. */
static bool entry_peek(struct peek *p, const struct log_store_rec *head, uint64_t payload_offset)
{
    uint8_t *payload = mem_alloc((size_t)head->payload_bytes + 1);
    const bool is_intact = payload && read_all(p, payload, head->payload_bytes, payload_offset) &&
                           crc32c(0, payload, head->payload_bytes) == head->payload_crc;

    if (is_intact) {
        const struct wire_entry entry = {.term = head->term,
                                         .kind = head->kind,
                                         .payload = slice_of(payload, head->payload_bytes)};
        p->result = p->visit(p->ctx, head->index, &entry);
    }
    mem_free(payload);
    return is_intact && p->result == 0;
}

/* Returns true if the next segment is wanted. */
static bool segment_peek(struct peek *p)
{
    uint8_t bytes[LOG_STORE_SECTOR];
    struct log_store_seg_head segment;
    struct log_store_rec head;
    uint64_t offset = LOG_STORE_SECTOR, batch_end = 0;

    if (!read_all(p, bytes, sizeof(bytes), 0) || log_store_seg_head_get(bytes, &segment))
        return false;
    while (read_all(p, bytes, LOG_STORE_HEAD_BYTES, offset) &&
           log_store_rec_get(bytes, &segment, &head)) {
        if (head.type == LOG_STORE_REC_BATCH) {
            batch_end = offset + (uint64_t)head.batch_words * 8;
            offset += LOG_STORE_HEAD_BYTES;
        } else if (entry_peek(p, &head, offset + LOG_STORE_HEAD_BYTES)) {
            offset += log_store_entry_bytes(head.payload_bytes);
        } else {
            return false;
        }
        if (offset == batch_end)
            offset = log_store_align(offset, LOG_STORE_SECTOR);
    }
    return true;
}

int log_store_peek(struct env *e, const char *dir, log_store_visit_fn *visit, void *ctx)
{
    struct peek p = {.visit = visit, .ctx = ctx};
    char name[LOG_STORE_NAME_MAX], path[4096];
    bool continues = true;

    for (uint64_t number = 1; continues; number++) {
        log_store_segment_name(name, number);
        const int len = snprintf(path, sizeof(path), "%s/%s", dir, name);
        if ((size_t)len >= sizeof(path) || env_file_open(e, path, ENV_FILE_READONLY, &p.file))
            break;
        continues = segment_peek(&p);
        env_file_close(p.file);
    }
    return p.result;
}
