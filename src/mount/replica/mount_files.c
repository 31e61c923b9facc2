/* mount_files.c — reads and writes the files of a replica. A read returns what was written, or fails:
 * the checksum of each block stays in memory. A block is a page of the main file, the page of a
 * frame, or 4 KB of the journal. */
#include "mount_int.h"

#include <rq/util/crc.h>
#include <stdio.h>

int replica_fail(struct replica *r, int rc, const char *fmt, ...)
{
    char text[2 * ERR_TEXT_MAX];
    va_list arguments;

    va_start(arguments, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, arguments);
    va_end(arguments);
    env_log_limited(r->mount->config.env, &r->log_limit, ENV_LOG_WARN, "mount", "%s: %s", r->name,
                    text);
    return rc;
}

void *replica_array_grow(void *array, uint32_t *cap, size_t element_bytes, uint32_t at)
{
    const size_t count = (size_t)at + at / 4 + 256;

    if (at < *cap)
        return array;
    uint8_t *grown = count <= UINT32_MAX / element_bytes
                         ? mem_realloc(array, mem_array_bytes(count, element_bytes))
                         : NULL;
    if (grown) {
        memset(grown + *cap * element_bytes, 0, (count - *cap) * element_bytes);
        *cap = (uint32_t)count;
    }
    return grown;
}

/* Logs an error of the disk, records its consequences, and returns rc. */
static int disk_result(struct replica *r, int rc)
{
    if (rc == 0)
        return 0;
    if (rc == ERR_NOSPC)
        r->lacks_space = true;
    /* SQLite may still correct the checksums of frames after their commit. If that fails, a program
 * with exclusive locking continues on the former state. */
    const bool has_committed = r->wal.published < r->wal.committed;
    if (has_committed && !r->uses_journal && r->exclusive & LOCK_FILE)
        r->transaction.may_lack_commit = true;
    return replica_fail(r, rc, "the disk of the replica has failed: %s", err_text_of(rc));
}

static int disk_read(struct replica *r, enum mount_kind kind, uint8_t *dst, size_t len,
                     uint64_t offset)
{
    size_t got = 0;

    mount_leave(r->mount);
    int rc = env_file_read(r->files[kind], dst, len, offset, &got);
    if (rc == 0)
        memset(dst + got, 0, len - got);
    mount_enter(r->mount);
    return rc;
}

/* ---- blocks ---------------------------------------------------------------------------------- */

/* Returns the first block that ends after this offset. */
static uint32_t block_at(enum mount_kind kind, uint64_t offset)
{
    if (kind != MOUNT_WAL)
        return (uint32_t)(offset / PAGE);
    return offset < WAL_HEADER_BYTES ? 0 : wal_frame_at(offset) - 1;
}

static uint64_t block_offset(enum mount_kind kind, uint32_t block)
{
    return kind == MOUNT_WAL ? wal_frame_offset(block + 1) + WAL_FRAME_HEADER_BYTES
                             : (uint64_t)block * PAGE;
}

static int blocks_reserve(struct replica_blocks *b, uint32_t block)
{
    struct replica_block *grown = replica_array_grow(b->at, &b->cap, sizeof(*grown), block);

    if (!grown)
        return ERR_NOMEM;
    b->at = grown;
    return 0;
}

void blocks_forget(struct replica *r, enum mount_kind kind, uint64_t offset)
{
    struct replica_blocks *b = &r->blocks[kind];

    if (offset == 0) {
        mem_free(b->at);
        *b = (struct replica_blocks){.writes = b->writes};
    }
    for (uint32_t block = block_at(kind, offset); block < b->cap; block++)
        b->at[block].len = 0;
}

/* The first page is skipped. It differs from that of the cluster, and got its checksum when the
 * mount wrote it. */
int blocks_assume_version(struct replica *r)
{
    struct replica_blocks *b = &r->blocks[MOUNT_MAIN];
    int rc = blocks_reserve(b, r->version.page_count);

    for (uint32_t number = 2; rc == 0 && number <= r->version.page_count; number++)
        if (number != FILE_LOCK_PAGE)
            b->at[number - 1] = (struct replica_block){r->pages[number].crc, PAGE};
    return rc;
}

int block_verify(const struct replica_blocks *b, uint32_t block, const uint8_t *bytes)
{
    if (block >= b->cap || b->at[block].len == 0)
        return 0;
    return crc32c(0, bytes, b->at[block].len) == b->at[block].crc ? 0 : ERR_CORRUPT;
}

static int block_read(struct replica *r, enum mount_kind kind, uint32_t block, uint8_t *bytes)
{
    int rc = disk_read(r, kind, bytes, PAGE, block_offset(kind, block));

    return rc ? rc : block_verify(&r->blocks[kind], block, bytes);
}

/* Sets *out to the checksum that the block will have with these bytes. */
static int block_predict(struct replica *r, enum mount_kind kind, uint64_t offset,
                         struct slice bytes, struct replica_block *out)
{
    const uint32_t block = block_at(kind, offset);
    const struct replica_block old = r->blocks[kind].at[block];
    const uint32_t at = (uint32_t)(offset - block_offset(kind, block));
    const uint32_t end = at + (uint32_t)bytes.len;
    uint8_t whole[PAGE];

    ASSERT(end <= PAGE);
    out->len = end > old.len ? end : old.len;
    const bool replaces_all = bytes.len == out->len;
    const bool appends = at == old.len;
    if (replaces_all || appends) {
        out->crc = crc32c(at ? old.crc : 0, bytes.data, bytes.len);
        return 0;
    }
    int rc = block_read(r, kind, block, whole);
    if (rc)
        return rc;
    memcpy(whole + at, bytes.data, bytes.len);
    out->crc = crc32c(0, whole, out->len);
    return 0;
}

/* ---- files ----------------------------------------------------------------------------------- */

/* A block that the range covers only in part is read again as a whole, to verify it. */
static int verified_read(struct replica *r, enum mount_kind kind, uint8_t *dst, size_t len,
                         uint64_t offset)
{
    const uint64_t end = offset + len;
    uint8_t whole[PAGE];
    int rc = disk_read(r, kind, dst, len, offset);

    for (uint32_t block = block_at(kind, offset); rc == 0 && block_offset(kind, block) < end;
         block++) {
        const uint64_t start = block_offset(kind, block);
        const uint64_t from = start > offset ? start : offset;
        const uint64_t to = start + PAGE < end ? start + PAGE : end;
        if (to - from == PAGE)
            rc = block_verify(&r->blocks[kind], block, dst + (from - offset));
        else if ((rc = block_read(r, kind, block, whole)) == 0)
            memcpy(dst + (from - offset), whole + (from - start), (size_t)(to - from));
    }
    return rc;
}

/* The kernel's read-ahead can overlap a write, and is then repeated. */
int replica_read(struct replica *r, enum mount_kind kind, void *dst, size_t len, uint64_t offset)
{
    uint32_t writes;
    int rc;

    ASSERT(kind != MOUNT_SHM);
    do {
        writes = r->blocks[kind].writes;
        rc = verified_read(r, kind, dst, len, offset);
    } while (rc == ERR_CORRUPT && writes != r->blocks[kind].writes);
    if (rc == ERR_CORRUPT && kind != MOUNT_JOURNAL)
        r->is_suspect = true;
    return disk_result(r, rc);
}

static int disk_write(struct replica *r, enum mount_kind kind, struct slice bytes, uint64_t offset)
{
    mount_leave(r->mount);
    int rc = env_file_write(r->files[kind], bytes.data, bytes.len, offset);
    mount_enter(r->mount);
    return rc;
}

/* The bytes are in at most one block, and in the header before it. */
static int block_write(struct replica *r, enum mount_kind kind, struct slice bytes, uint64_t offset)
{
    struct replica_blocks *b = &r->blocks[kind];
    const uint32_t block = block_at(kind, offset);
    const uint64_t start = block_offset(kind, block);
    const size_t header_len = start > offset ? (size_t)(start - offset) : 0;
    struct replica_block next;

    if (bytes.len <= header_len)
        return disk_write(r, kind, bytes, offset);
    const struct slice content = slice_of(bytes.data + header_len, bytes.len - header_len);
    int rc = blocks_reserve(b, block);
    if (rc == 0)
        rc = block_predict(r, kind, offset + header_len, content, &next);
    if (rc)
        return rc;
    b->at[block].len = 0; /* the content is unknown during the write, and after its failure */
    rc = disk_write(r, kind, bytes, offset);
    if (rc == 0)
        b->at[block] = next;
    b->writes++;
    return rc;
}

int replica_write(struct replica *r, enum mount_kind kind, struct slice bytes, uint64_t offset)
{
    int rc = 0;

    ASSERT(kind != MOUNT_SHM);
    for (size_t done = 0, len; rc == 0 && done < bytes.len; done += len) {
        const uint64_t at = offset + done;
        const size_t room = (size_t)(block_offset(kind, block_at(kind, at)) + PAGE - at);
        len = bytes.len - done < room ? bytes.len - done : room;
        rc = block_write(r, kind, slice_of(bytes.data + done, len), at);
    }
    return disk_result(r, rc);
}

int replica_truncate(struct replica *r, enum mount_kind kind, uint64_t bytes)
{
    blocks_forget(r, kind, bytes);
    mount_leave(r->mount);
    int rc = env_file_truncate(r->files[kind], bytes);
    mount_enter(r->mount);
    return disk_result(r, rc);
}
