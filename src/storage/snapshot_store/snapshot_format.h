/* snapshot_format.h — format of the stored snapshot's files, and pure functions that encode and
 * decode it.
 *
 * All integers are little-endian. A sector has 512 bytes. A disk writes a sector completely or, at
 * worst, damages the complete sector.
 *
 *   record.a, record.b   metadata of the page files; two copies with one number
 *   journal              redo journal of the current update
 *   GGGGGGGG.main  .keys  .load      pages, numbered as in SQLite; G: generation, in hex
 *   GGGGGGGG.main.sums  .keys.sums  .load.sums   their checksum tables
 *   incoming.main  .keys  .load      received pages at their offsets, with holes between them
 *
 * Head of a record and of the journal (one sector), followed by `state bytes` of the caller:
 *
 *   0       8         12    16       24           32      40     48      56
 *   | magic | version | crc | number | generation | nonce | index | term |
 *     8 B     u32       u32   u64      u64          u64     u64     u64
 *   56                       64                  72            76          80
 *   | main: page bytes count | keys: bytes count | state bytes | state crc |
 *     u32, u32                 u32, u32            u32           u32
 *   80          88      96           104                      112            120      128
 *   | main size | inode | changed ns | load: page bytes count | tracked from | parent |
 *     u64         u64     u64          u32, u32                 u64            u64
 *   128            136          144     512
 *   | earlier from | earlier to | zeros |
 *     u64            u64
 *
 *   tracked from: the tables show each page that an entry after this index has written.
 *   earlier: the indexes that were tracked before the last patch, or zeros. The tables show each page
 *   that differs from the database at such an index.
 *   parent: in the last chunk of an increment, the index of its parent; otherwise 0.
 *
 *   main size, inode, changed: attributes of the live main file when the record was written; zeros
 *   if it is not live.
 *
 *   crc covers the complete sector except itself. number increases by one with each record. The
 *   journal has the number of the record that will follow it. nonce: random for each journal; 0 in
 *   records.
 *
 * Frames of the journal follow the state without gaps:
 *
 *   0      1     2   4        8        16    20      24
 *   | type | set | 0 | length | number | crc | chain | payload …
 *     u8     u8    u16 u32      u64      u32   u32
 *
 *   type    1 page (number: of the page), 2 sector of a checksum table (number: of the sector),
 *           3 end (number: of frames before it; length 0)
 *   crc     crc32c of the payload
 *   chain   crc32c seeded with the predecessor's chain (the first frame: with the head's crc), over
 *           bytes 0 … 20, so that remains of an earlier journal are never read as a continuation
 *
 * Checksum table: one sector for 63 pages.
 *
 *   0                     252                 504 508   512
 *   | checksum: u32 × 63  | written: u32 × 63 | 0 | crc |
 *
 *   written  the low 32 bits of the index of the update that last wrote the page; any value if that
 *            index is not above any tracked one
 *   crc      crc32c seeded with the complement of the sector's number, over bytes 0 … 508
 *
 * With a head of version 1, a sector has 127 checksums and a crc that is seeded with its number. The
 * next update converts such tables. A transfer has no tables, and its head has version 1. */
#ifndef RQ_SNAPSHOT_FORMAT_H
#define RQ_SNAPSHOT_FORMAT_H

#include <rq/snapshot_store.h>

enum {
    SNAPSHOT_VERSION = 2,
    SNAPSHOT_SECTOR = 512,
    SNAPSHOT_FRAME_HEAD = 24,
    SNAPSHOT_SUMS_PER_SECTOR = 63,
    SNAPSHOT_SUMS_PER_SECTOR_V1 = 127,
    SNAPSHOT_HASH_BYTES = 8,
    SNAPSHOT_SUMMARY_PAGES = 4096, /* at most, in one summary */
};

enum snapshot_head_kind { SNAPSHOT_HEAD_RECORD, SNAPSHOT_HEAD_JOURNAL };
struct snapshot_head {
    uint64_t number, generation, nonce;
    struct snapshot_metadata metadata; /* .state: only its length is set */
    uint64_t tracked_from, parent_index;
    uint64_t earlier_from, earlier_to;
    bool is_v1;
    uint32_t state_crc;
    struct env_file_facts main; /* attributes of the live file; only in records */
    uint32_t crc;               /* set by put and get */
};
void snapshot_head_put(uint8_t out[SNAPSHOT_SECTOR], enum snapshot_head_kind kind,
                       struct snapshot_head *h);
/* Returns 0; ERR_CORRUPT; ERR_VERSION: valid checksum, but written by a newer program. */
int snapshot_head_get(const uint8_t in[SNAPSHOT_SECTOR], enum snapshot_head_kind kind,
                      struct snapshot_head *h) MUST_USE;

enum snapshot_frame_type {
    SNAPSHOT_FRAME_PAGE = 1,
    SNAPSHOT_FRAME_SUMS,
    SNAPSHOT_FRAME_END,
    /* Only in transfers: see snapshot_source.c. */
    SNAPSHOT_FRAME_METADATA,
    SNAPSHOT_FRAME_HASHES,
    SNAPSHOT_FRAME_PLAN,
};
struct snapshot_frame {
    enum snapshot_frame_type type;
    enum snapshot_set set;
    uint32_t length;
    union {                    /* by type */
        uint64_t number;       /* PAGE: of the page; HASHES: of the first page */
        uint64_t sector;       /* SUMS: in the table of checksums */
        uint64_t frame_count;  /* END: of the journal */
        uint64_t digest;       /* METADATA: of all pages */
        uint64_t needed_bytes; /* PLAN: the space for the pages that will follow */
    };
    uint32_t crc;   /* crc32c of the payload */
    uint32_t chain; /* set by put and get */
};
void snapshot_frame_put(uint8_t out[SNAPSHOT_FRAME_HEAD], uint32_t prev_chain,
                        struct snapshot_frame *f);
/* Returns true if the frame follows a frame with chain prev_chain. */
bool snapshot_frame_get(const uint8_t in[SNAPSHOT_FRAME_HEAD], uint32_t prev_chain,
                        struct snapshot_frame *f) MUST_USE;

/* Append a frame to a message of a transfer; sets f->crc. *chain: 0 before the first frame. */
int snapshot_frame_append(struct buf *out, uint32_t *chain, struct snapshot_frame *f,
                          const void *payload);
/* Remove the first frame from *rest. Returns its payload; NULL: it is malformed or damaged. */
const uint8_t *snapshot_frame_take(struct slice *rest, uint32_t *chain, struct snapshot_frame *f);
enum { SNAPSHOT_HASH_INCOMING = 1 }; /* added to the hash of a page from an earlier transfer */
/* Returns 63 bits of the SHA-256 of salt and page; never 0. Each transfer has a random salt, so a
 * client cannot prepare pages with equal hashes. */
uint64_t snapshot_page_hash(uint64_t salt, const uint8_t *page, uint32_t bytes);

/* One sector of a table. written NULL: it has version 1. The get fills in the pages of a whole
 * sector, and returns false if it is damaged. */
void snapshot_sums_put(uint8_t out[SNAPSHOT_SECTOR], uint32_t sector, const uint32_t *sums,
                       const uint32_t *written, uint32_t count);
bool snapshot_sums_get(const uint8_t in[SNAPSHOT_SECTOR], uint32_t sector, uint32_t *sums,
                       uint32_t *written) MUST_USE;
static inline uint32_t snapshot_sums_per_sector(const struct snapshot_head *h)
{
    return h->is_v1 ? SNAPSHOT_SUMS_PER_SECTOR_V1 : SNAPSHOT_SUMS_PER_SECTOR;
}
static inline uint32_t snapshot_table_sectors(const struct snapshot_head *h, unsigned set)
{
    const uint64_t per_sector = snapshot_sums_per_sector(h);

    return (uint32_t)((h->metadata.set[set].page_count + per_sector - 1) / per_sector);
}

/* Returns true if SQLite can have such files: page sizes are powers of two in its range, or page
 * size and count are zero. */
bool snapshot_metadata_is_sane(const struct snapshot_metadata *m);
/* Returns the page that SQLite reserves for its locks. It may be after the end of the file. */
static inline uint32_t snapshot_lock_page(uint32_t page_bytes)
{
    return 0x40000000U / page_bytes + 1;
}

#endif
