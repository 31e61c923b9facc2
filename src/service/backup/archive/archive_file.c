/* archive_file.c — writes and reads the records of an archived object (docs/spec/operations.md
 * §12.2).
 *
 *   | crc u32 | length u32 | version u8 | kind u8 | packed u8 | bytes |
 *
 * The CRC32C covers the rest of the record and continues that of the record before it. */
#include "archive_int.h"

#include <rq/util/crc.h>

enum { HEAD_BYTES = 11, VERSION = 1 };

static void advance(struct archive_file *f, const uint8_t *head, struct slice bytes)
{
    f->crc = crc32c(crc32c(f->crc, head + 4, HEAD_BYTES - 4), bytes.data, bytes.len);
    f->offset += HEAD_BYTES + bytes.len;
}

int archive_file_put(struct archive_file *f, enum archive_record kind, struct slice bytes)
{
    uint8_t head[HEAD_BYTES] = {[8] = VERSION, [9] = (uint8_t)kind};
    uint64_t offset = f->offset;
    struct buf packed;
    ASSERT(bytes.len > 0);
    buf_init(&packed, NODE_EXPORT_PART_MAX);
    head[10] = kind == ARCHIVE_RECORD_PART && snapshot_pack(bytes, &packed) == 0;
    if (head[10])
        bytes = buf_slice(&packed);
    put_u32(head + 4, (uint32_t)bytes.len);
    advance(f, head, bytes);
    put_u32(head, f->crc);
    int rc = env_file_write(f->file, head, sizeof(head), offset);
    rc = rc ? rc : env_file_write(f->file, bytes.data, bytes.len, offset + sizeof(head));
    buf_fini(&packed);
    return rc;
}

static int read_all(struct env_file *file, void *dst, size_t len, uint64_t offset)
{
    size_t got = 0;
    int rc = env_file_read(file, dst, len, offset, &got);
    return rc == 0 && got < len ? ERR_CORRUPT : rc;
}

static int decode(struct archive_file *f, const uint8_t *head, struct slice bytes, struct buf *out)
{
    advance(f, head, bytes);
    if (f->crc != get_u32(head))
        return ERR_CORRUPT;
    if (head[8] != VERSION)
        return ERR_VERSION;
    buf_truncate(out, 0);
    return head[10] ? snapshot_unpack(bytes, out) : buf_append_slice(out, bytes);
}

int archive_file_get(struct archive_file *f, enum archive_record *kind, struct buf *out)
{
    uint8_t head[HEAD_BYTES];
    int rc = read_all(f->file, head, sizeof(head), f->offset);
    if (rc != 0)
        return rc;
    size_t len = get_u32(head + 4);
    if (len == 0 || len > NODE_EXPORT_PART_MAX)
        return ERR_CORRUPT;
    uint8_t *bytes = mem_alloc(len);
    rc = bytes ? read_all(f->file, bytes, len, f->offset + sizeof(head)) : ERR_NOMEM;
    rc = rc ? rc : decode(f, head, slice_of(bytes, len), out);
    *kind = (enum archive_record)head[9];
    mem_free(bytes);
    return rc;
}
