/* image_format.h — format of the image's files, and pure functions that encode and decode it.
 *
 * All integers are little-endian. A sector has 512 bytes. A disk writes a sector completely or, at
 * worst, damages the complete sector.
 *
 *   record.a, record.b   metadata of the page files; two copies with one number
 *   cut                  redo journal of the current update
 *   GGGGGGGG.main  .keys  .load      pages, numbered as in SQLite; G: generation, in hex
 *   GGGGGGGG.main.sums  .keys.sums  .load.sums   their checksums
 *
 * Head of a record and of the journal (one sector), followed by `state bytes` of the caller:
 *
 *   0       8         12    16       24           32      40     48      56
 *   | magic | version | crc | number | generation | nonce | index | term |
 *     8 B     u32       u32   u64      u64          u64     u64     u64
 *   56                       64                  72            76          80
 *   | main: page bytes count | keys: bytes count | state bytes | state crc |
 *     u32, u32                 u32, u32            u32           u32
 *   80          88      96           104                      112     512
 *   | main size | inode | changed ns | load: page bytes count | zeros |
 *     u64         u64     u64          u32, u32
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
 * Checksum table: sectors with 127 checksums and a checksum of the sector.
 *
 *   0              508   512
 *   | u32 × 127    | crc |      crc: crc32c seeded with the sector's number, over bytes 0 … 508 */
#ifndef RQ_IMAGE_FORMAT_H
#define RQ_IMAGE_FORMAT_H

#include <rq/image.h>

enum {
    IMAGE_VERSION = 1,
    IMAGE_SECTOR = 512,
    IMAGE_FRAME_HEAD = 24,
    IMAGE_SUMS_PER_SECTOR = 127,
};

enum image_head_kind { IMAGE_HEAD_RECORD, IMAGE_HEAD_JOURNAL };
struct image_head {
    uint64_t number, generation, nonce;
    struct image_metadata metadata; /* .state: only its length is set */
    uint32_t state_crc;
    struct env_file_facts main; /* attributes of the live file; only in records */
    uint32_t crc;               /* set by put and get */
};
void image_head_put(uint8_t out[IMAGE_SECTOR], enum image_head_kind kind, struct image_head *h);
/* Returns 0; ERR_CORRUPT; ERR_VERSION: valid checksum, but written by a newer program. */
int image_head_get(const uint8_t in[IMAGE_SECTOR], enum image_head_kind kind,
                   struct image_head *h) MUST_USE;

enum image_frame_type {
    IMAGE_FRAME_PAGE = 1,
    IMAGE_FRAME_SUMS,
    IMAGE_FRAME_END,
    IMAGE_FRAME_METADATA, /* only in transfers: see image_send.c */
};
struct image_frame {
    enum image_frame_type type;
    enum image_set set;
    uint32_t length;
    uint64_t number;
    uint32_t crc;   /* crc32c of the payload */
    uint32_t chain; /* set by put and get */
};
void image_frame_put(uint8_t out[IMAGE_FRAME_HEAD], uint32_t prev_chain, struct image_frame *f);
/* Returns true if the frame follows a frame with chain prev_chain. */
bool image_frame_get(const uint8_t in[IMAGE_FRAME_HEAD], uint32_t prev_chain,
                     struct image_frame *f) MUST_USE;

void image_sums_put(uint8_t out[IMAGE_SECTOR], uint32_t sector, const uint32_t *sums,
                    uint32_t count);
bool image_sums_get(const uint8_t in[IMAGE_SECTOR], uint32_t sector,
                    uint32_t sums[IMAGE_SUMS_PER_SECTOR]) MUST_USE;
static inline uint32_t image_sums_sectors(uint32_t page_count)
{
    return (page_count + IMAGE_SUMS_PER_SECTOR - 1) / IMAGE_SUMS_PER_SECTOR;
}

/* Returns true if SQLite can have such files: page sizes are powers of two in its range, or page
 * size and count are zero. */
bool image_metadata_is_sane(const struct image_metadata *m);
/* Returns the page that SQLite reserves for its locks. It may be after the end of the file. */
static inline uint32_t image_lock_page(uint32_t page_bytes)
{
    return 0x40000000U / page_bytes + 1;
}

#endif
