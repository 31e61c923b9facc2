/* log_store_format.h — format of the log's files, and pure functions that encode, decode and
 * validate it.
 *
 * All integers are little-endian. A sector has 512 bytes. A disk writes a sector completely or, at
 * worst, damages the complete sector.
 *
 * Segment file NNNNNNNNNN.seg: a head in sector 0, then batches, each beginning on a sector
 * boundary:
 *
 *   0       512                                                             file_bytes
 *   | head  | batch 7        | pad | batch 8 | pad | zeros, or bytes of an earlier use …    |
 *
 *   head    0        8         12      16         24       32      40           48
 *           | magic  | version | crc   | store id | number | nonce | file bytes | next batch |
 *             8 B      u32       u32     u64        u64      u64     u64          u64
 *           56           64          72         80           84                 512
 *           | base index | base term | prev end | prev chain | zeros            |
 *             u64          u64         u64        u32
 *
 *   crc covers the complete sector except itself. nonce is random for each use of the file. base:
 *   last index and term before this segment. prev end and prev chain: end of the batches of segment
 *   number - 1, and the chain value there (0: this is the first segment).
 *
 * Batch: one batch head, then its entries. Batch heads and entry heads have the same 48-byte
 * format. An entry head is followed by its payload, with zeros up to a multiple of 8:
 *
 *   0     4       8       12     13     14    16       20      24      32      40     48
 *   | tag | check | chain | type | kind | 0   | length | aux   | batch | index | term | payload …
 *     u32   u32     u32     u8     u8     u16   u32      u32     u64     u64     u64
 *
 *   tag     upper half of the segment's nonce
 *   check   crc32c seeded with the segment head's crc, over bytes 12 … 48
 *   chain   crc32c seeded with the predecessor's chain (the first head of a segment: with the
 *           segment head's crc), over check
 *   type    1 batch head, 2 entry
 *   kind    batch: 1 append, 2 reset, 3 void; entry: enum raft_entry_kind
 *   length  batch: bytes of the complete batch / 8; entry: bytes of payload
 *   aux     batch: number of entries; entry: crc32c of the payload
 *   index   batch: truncate the log after this index first; entry: index of the entry
 *   term    batch: the term at that index; entry: term of the entry
 *
 * hard.a, hard.b: two records in separate pages, so that a torn write of one cannot damage the
 * other:
 *
 *   hard    0        8         12    16       24         32           40     48     56
 *           | magic  | version | crc | number | store id | cluster id | term | vote |
 *           56     57      64              72             80      512
 *           | copy | zeros | missing index | missing term | zeros |
 *   hint    4096     4104      4108  4112       4120    4128            4608
 *           | magic  | version | crc | store id | batch | commit index  | zeros | */
#ifndef RQ_LOG_STORE_FORMAT_H
#define RQ_LOG_STORE_FORMAT_H

#include <rq/raft.h>
#include <rq/util/err.h>
#include <stdint.h>

#define LOG_STORE_VERSION_TEXT                                                                     \
    "was written by a newer release, or by a very old one: use that release"

enum {
    LOG_STORE_VERSION = 2,
    LOG_STORE_SECTOR = 512,
    LOG_STORE_HEAD_BYTES = 48,
    LOG_STORE_HINT_OFFSET = 4096, /* offset of the commit hint in hard.a and hard.b */
    LOG_STORE_HARD_BYTES = 8192,  /* size of hard.a and hard.b */
};

struct log_store_seg_head {
    uint64_t store_id, number, nonce, file_bytes;
    uint64_t next_batch;            /* smallest number that the first batch may have */
    uint64_t base_index, base_term; /* last index and term before this segment */
    uint64_t prev_end;              /* end of the batches of segment number - 1; 0: none */
    uint32_t prev_chain;
    uint32_t seed; /* crc of the head; set by put and get */
};

enum log_store_rec_type { LOG_STORE_REC_BATCH = 1, LOG_STORE_REC_ENTRY };
enum log_store_batch_kind {
    LOG_STORE_BATCH_APPEND = 1, /* truncate after index, then append the entries */
    LOG_STORE_BATCH_RESET,      /* the log is empty; its first entry has index + 1 */
    LOG_STORE_BATCH_VOID,       /* no effect; written over a torn batch */
};

/* Head of a batch or of an entry. */
struct log_store_rec {
    enum log_store_rec_type type;
    uint8_t kind; /* enum log_store_batch_kind or enum raft_entry_kind, according to the type */
    /* The stored fields `length` and `aux`. The pair of the other type is 0. */
    uint32_t batch_words, entry_count;   /* batch: its size in units of 8 bytes; its entries */
    uint32_t payload_bytes, payload_crc; /* entry */
    uint64_t batch, index, term;         /* see the format above */
    uint32_t check, chain;               /* set by put and get */
};

struct log_store_hard_rec {
    uint64_t number; /* equal in both copies after a completed save; 1: as created */
    uint64_t store_id, cluster_id;
    struct raft_hard hard;
    char copy; /* 'a' or 'b'; a record with the other letter is invalid */
};

struct log_store_hint_rec {
    uint64_t store_id;
    uint64_t batch; /* batches up to this number were synced */
    uint64_t commit_index;
};

/* Each put function fills the complete sector (or head). Each get function validates all bytes. It
 * returns 0, ERR_CORRUPT, or ERR_VERSION (valid checksum, but written by another version). */
void log_store_seg_head_put(uint8_t out[LOG_STORE_SECTOR], struct log_store_seg_head *h);
int log_store_seg_head_get(const uint8_t in[LOG_STORE_SECTOR],
                           struct log_store_seg_head *h) MUST_USE;
void log_store_hard_rec_put(uint8_t out[LOG_STORE_SECTOR], const struct log_store_hard_rec *h);
int log_store_hard_rec_get(const uint8_t in[LOG_STORE_SECTOR],
                           struct log_store_hard_rec *h) MUST_USE;
void log_store_hint_rec_put(uint8_t out[LOG_STORE_SECTOR], const struct log_store_hint_rec *m);
int log_store_hint_rec_get(const uint8_t in[LOG_STORE_SECTOR],
                           struct log_store_hint_rec *m) MUST_USE;

/* Encode r. prev_chain: chain value of the preceding head. Sets r->check and r->chain. */
void log_store_rec_put(uint8_t out[LOG_STORE_HEAD_BYTES], const struct log_store_seg_head *h,
                       uint32_t prev_chain, struct log_store_rec *r);
/* Returns true if the bytes are a head that was written during this use of the segment file, at any
 * offset. It does not check the chain; log_store_rec_follows does. */
bool log_store_rec_get(const uint8_t in[LOG_STORE_HEAD_BYTES], const struct log_store_seg_head *h,
                       struct log_store_rec *r) MUST_USE;
bool log_store_rec_follows(const struct log_store_rec *r, uint32_t prev_chain) MUST_USE;

static inline uint64_t log_store_align(uint64_t n, uint64_t to) /* `to` is a power of two */
{
    return (n + to - 1) & ~(to - 1);
}
/* Size of an entry in the file, including head and padding. */
static inline uint64_t log_store_entry_bytes(uint64_t payload_bytes)
{
    return LOG_STORE_HEAD_BYTES + log_store_align(payload_bytes, 8);
}

#endif
