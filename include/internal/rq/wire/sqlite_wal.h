/* sqlite_wal.h — the WAL of SQLite (https://sqlite.org/fileformat2.html §4) and its index
 * (https://sqlite.org/walformat.html §2), for the server and for the mount. Pure: any thread. */
#ifndef RQ_WIRE_SQLITE_WAL_H
#define RQ_WIRE_SQLITE_WAL_H

#include <rq/util/assert.h>
#include <rq/wire/delta.h>

enum {
    WAL_BIG_ENDIAN = __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__, /* of the words in a checksum */
    WAL_MAGIC = 0x377F0682 + WAL_BIG_ENDIAN,
    WAL_VERSION = 3007000,
    WAL_PAGE_SIZE_AT = 8,
    WAL_SALT_AT = 16,
    WAL_SUM_AT = 24,
    WAL_HEADER_BYTES = 32,
    WAL_FRAME_SUM_AT = 16,
    WAL_FRAME_HEADER_BYTES = 24,
    WAL_FRAME_BYTES = WAL_FRAME_HEADER_BYTES + WIRE_PAGE_BYTES,
};

static inline uint64_t wal_frame_offset(uint32_t frame) /* frames are numbered from 1 */
{
    return WAL_HEADER_BYTES + (uint64_t)(frame - 1) * WAL_FRAME_BYTES;
}

static inline uint32_t wal_frame_at(uint64_t offset)
{
    return (uint32_t)((offset - WAL_HEADER_BYTES) / WAL_FRAME_BYTES) + 1;
}

/* Continues `sum` over len bytes, a multiple of 8. */
static inline void wal_checksum(const void *bytes, size_t len, uint32_t sum[2])
{
    uint32_t words[2], a = sum[0], b = sum[1];

    for (size_t at = 0; at < len; at += sizeof(words)) {
        memcpy(words, (const uint8_t *)bytes + at, sizeof(words));
        a += words[0] + b;
        b += words[1] + a;
    }
    sum[0] = a;
    sum[1] = b;
}

/* ---- the index ------------------------------------------------------------------------------- */

enum {
    WAL_REGION_BYTES = 32768,
    WAL_REGION_FRAMES = 4096,
    WAL_HASH_SLOTS = 2 * WAL_REGION_FRAMES,
    WAL_HASH_FACTOR = 383,
    WAL_READ_MARKS = 5,
};

struct wal_index_header {
    uint32_t version, unused, change;
    uint8_t is_initialized, big_endian;
    uint16_t page_bytes;
    uint32_t frames, page_count, frame_checksum[2], salt[2], checksum[2];
};
struct wal_index_start {
    struct wal_index_header header[2];
    uint32_t copied, read_mark[WAL_READ_MARKS], locks[2], copy_attempted, unused;
};
/* In the first region, struct wal_index_start replaces so many page numbers. */
enum { WAL_START_WORDS = sizeof(struct wal_index_start) / sizeof(uint32_t) };
static_assert(sizeof(struct wal_index_start) == 136, "walformat.html §2.1");

/* Sets the constant fields and the checksum. */
static inline void wal_index_header_seal(struct wal_index_header *h)
{
    h->version = WAL_VERSION;
    h->is_initialized = 1;
    h->page_bytes = WIRE_PAGE_BYTES;
    h->checksum[0] = h->checksum[1] = 0;
    wal_checksum(h, offsetof(struct wal_index_header, checksum), h->checksum);
}

struct wal_segment { /* the index in one region */
    uint32_t *pages; /* pages[i]: the page of frame before + 1 + i */
    uint16_t *slots; /* a hash table by page: i + 1; 0: free */
    uint32_t before;
};

static inline uint32_t wal_region_of(uint32_t frame)
{
    return (frame - 1 + WAL_START_WORDS) / WAL_REGION_FRAMES;
}

/* bytes: of the region with this number. */
static inline struct wal_segment wal_segment_of(uint8_t *bytes, uint32_t region)
{
    uint32_t *words = (uint32_t *)(void *)bytes;

    ASSERT(words);
    return (struct wal_segment){.pages = words + (region ? 0 : WAL_START_WORDS),
                                .slots = (uint16_t *)(void *)(words + WAL_REGION_FRAMES),
                                .before =
                                    region ? region * WAL_REGION_FRAMES - WAL_START_WORDS : 0};
}

static inline void wal_segment_clear(struct wal_segment s)
{
    memset(s.pages, 0, (size_t)((uint8_t *)(s.slots + WAL_HASH_SLOTS) - (uint8_t *)s.pages));
}

/* Returns the slot number `step` of a search. A search ends after WAL_HASH_SLOTS steps, because a
 * damaged table may have no free slot. */
static inline uint16_t *wal_slot_of(struct wal_segment s, uint32_t page, uint32_t step)
{
    return &s.slots[(page * WAL_HASH_FACTOR + step) % WAL_HASH_SLOTS];
}

static inline void wal_segment_add(struct wal_segment s, uint32_t frame, uint32_t page)
{
    uint32_t step = 0, count = frame - s.before;

    ASSERT(frame > s.before);
    ASSERT(count <= WAL_REGION_FRAMES);
    if (count == 1) /* the region may still list frames from before a restart or a rewind */
        wal_segment_clear(s);
    while (step < WAL_HASH_SLOTS && *wal_slot_of(s, page, step))
        step++;
    s.pages[count - 1] = page;
    __atomic_store_n(wal_slot_of(s, page, step), (uint16_t)count, __ATOMIC_RELEASE);
}

#endif
