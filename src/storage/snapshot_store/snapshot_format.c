/* snapshot_format.c — encodes, decodes and validates the records that snapshot_format.h specifies.
 * Pure. */
#define OPENSSL_API_COMPAT 10101 /* SHA256_CTX: a digest that allocates nothing and cannot fail */
#include "snapshot_format.h"
#include <openssl/sha.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <string.h>

static const char *const head_magic[] = {[SNAPSHOT_HEAD_RECORD] = "rqimgrec",
                                         [SNAPSHOT_HEAD_JOURNAL] = "rqimgcut"};

static int set_at(int set)
{
    return set == SNAPSHOT_LOAD ? 104 : 56 + 8 * set;
}

static uint32_t head_crc(const uint8_t s[SNAPSHOT_SECTOR])
{
    return crc32c(crc32c(0, s, 12), s + 16, SNAPSHOT_SECTOR - 16);
}

void snapshot_head_put(uint8_t out[SNAPSHOT_SECTOR], enum snapshot_head_kind kind,
                       struct snapshot_head *h)
{
    const struct snapshot_metadata *m = &h->metadata;

    ASSERT(m->state.len <= SNAPSHOT_STATE_MAX);
    ASSERT(snapshot_metadata_is_sane(m));
    memset(out, 0, SNAPSHOT_SECTOR);
    memcpy(out, head_magic[kind], 8);
    put_u32(out + 8, h->is_v1 ? 1 : SNAPSHOT_VERSION);
    put_u64(out + 16, h->number);
    put_u64(out + 24, h->generation);
    put_u64(out + 32, h->nonce);
    put_u64(out + 40, m->index);
    put_u64(out + 48, m->term);
    for (int i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        put_u32(out + set_at(i), m->set[i].page_bytes);
        put_u32(out + set_at(i) + 4, m->set[i].page_count);
    }
    put_u32(out + 72, (uint32_t)m->state.len);
    put_u32(out + 76, h->state_crc);
    if (kind == SNAPSHOT_HEAD_RECORD) {
        put_u64(out + 80, h->main.size);
        put_u64(out + 88, h->main.inode);
        put_u64(out + 96, (uint64_t)h->main.changed_ns);
    }
    put_u64(out + 112, h->is_v1 ? 0 : h->tracked_from);
    put_u64(out + 120, h->parent_index);
    put_u64(out + 128, h->is_v1 ? 0 : h->earlier_from);
    put_u64(out + 136, h->is_v1 ? 0 : h->earlier_to);
    h->crc = head_crc(out);
    put_u32(out + 12, h->crc);
}

int snapshot_head_get(const uint8_t in[SNAPSHOT_SECTOR], enum snapshot_head_kind kind,
                      struct snapshot_head *h)
{
    if (memcmp(in, head_magic[kind], 8) != 0 || get_u32(in + 12) != head_crc(in))
        return ERR_CORRUPT;
    const uint32_t version = get_u32(in + 8);
    if (version == 0 || version > SNAPSHOT_VERSION)
        return version ? ERR_VERSION : ERR_CORRUPT;
    *h = (struct snapshot_head){
        .number = get_u64(in + 16),
        .generation = get_u64(in + 24),
        .nonce = get_u64(in + 32),
        .metadata = {.index = get_u64(in + 40), .term = get_u64(in + 48)},
        .parent_index = get_u64(in + 120),
        .is_v1 = version == 1,
        .state_crc = get_u32(in + 76),
        .main = {.size = get_u64(in + 80),
                 .inode = get_u64(in + 88),
                 .changed_ns = (int64_t)get_u64(in + 96)},
        .crc = get_u32(in + 12),
    };
    for (int i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        h->metadata.set[i].page_bytes = get_u32(in + set_at(i));
        h->metadata.set[i].page_count = get_u32(in + set_at(i) + 4);
    }
    h->metadata.state = slice_of(NULL, get_u32(in + 72));
    h->tracked_from = h->is_v1 ? h->metadata.index : get_u64(in + 112);
    h->earlier_from = h->is_v1 ? 0 : get_u64(in + 128);
    h->earlier_to = h->is_v1 ? 0 : get_u64(in + 136);
    bool sane = h->number != 0 && h->generation != 0 && h->metadata.state.len <= SNAPSHOT_STATE_MAX;
    return sane && snapshot_metadata_is_sane(&h->metadata) ? 0 : ERR_CORRUPT;
}

static uint32_t frame_chain(const uint8_t in[SNAPSHOT_FRAME_HEAD], uint32_t prev_chain)
{
    return crc32c(prev_chain, in, 20);
}

void snapshot_frame_put(uint8_t out[SNAPSHOT_FRAME_HEAD], uint32_t prev_chain,
                        struct snapshot_frame *f)
{
    ASSERT(f->type >= SNAPSHOT_FRAME_PAGE);
    ASSERT(f->type <= SNAPSHOT_FRAME_PLAN);
    ASSERT(f->set < SNAPSHOT_SET_COUNT);
    out[0] = (uint8_t)f->type;
    out[1] = (uint8_t)f->set;
    put_u16(out + 2, 0);
    put_u32(out + 4, f->length);
    put_u64(out + 8, f->number);
    put_u32(out + 16, f->crc);
    f->chain = frame_chain(out, prev_chain);
    put_u32(out + 20, f->chain);
}

bool snapshot_frame_get(const uint8_t in[SNAPSHOT_FRAME_HEAD], uint32_t prev_chain,
                        struct snapshot_frame *f)
{
    if (get_u32(in + 20) != frame_chain(in, prev_chain))
        return false;
    if (in[0] < SNAPSHOT_FRAME_PAGE || in[0] > SNAPSHOT_FRAME_PLAN || in[1] >= SNAPSHOT_SET_COUNT ||
        get_u16(in + 2) != 0)
        return false;
    *f = (struct snapshot_frame){
        .type = (enum snapshot_frame_type)in[0],
        .set = (enum snapshot_set)in[1],
        .length = get_u32(in + 4),
        .number = get_u64(in + 8),
        .crc = get_u32(in + 16),
        .chain = get_u32(in + 20),
    };
    return true;
}

int snapshot_frame_append(struct buf *out, uint32_t *chain, struct snapshot_frame *f,
                          const void *payload)
{
    uint8_t head[SNAPSHOT_FRAME_HEAD];

    f->crc = crc32c(0, payload, f->length);
    snapshot_frame_put(head, *chain, f);
    *chain = f->chain;
    (void)buf_append(out, head, sizeof(head));
    return buf_append(out, payload, f->length);
}

const uint8_t *snapshot_frame_take(struct slice *rest, uint32_t *chain, struct snapshot_frame *f)
{
    if (rest->len < SNAPSHOT_FRAME_HEAD || !snapshot_frame_get(rest->data, *chain, f) ||
        f->length > rest->len - SNAPSHOT_FRAME_HEAD)
        return NULL;
    const uint8_t *payload = rest->data + SNAPSHOT_FRAME_HEAD;
    *chain = f->chain;
    *rest = slice_of(payload + f->length, rest->len - SNAPSHOT_FRAME_HEAD - f->length);
    return crc32c(0, payload, f->length) == f->crc ? payload : NULL;
}

uint64_t snapshot_page_hash(uint64_t salt, const uint8_t *page, uint32_t bytes)
{
    uint8_t prefix[sizeof(salt)], digest[SHA256_DIGEST_LENGTH];
    SHA256_CTX hash;

    put_u64(prefix, salt);
    (void)SHA256_Init(&hash);
    (void)SHA256_Update(&hash, prefix, sizeof(prefix));
    (void)SHA256_Update(&hash, page, bytes);
    (void)SHA256_Final(digest, &hash);
    const uint64_t bits = get_u64(digest) & ~(uint64_t)SNAPSHOT_HASH_INCOMING;
    return bits ? bits : 2; /* 0 means a missing page, and the lowest bit is the flag */
}

enum { WRITTEN_AT = 4 * SNAPSHOT_SUMS_PER_SECTOR };

/* The seeds differ, so that a sector of one version is never valid in the other. */
static uint32_t sector_crc(const uint8_t bytes[SNAPSHOT_SECTOR], uint32_t sector, bool is_v1)
{
    return crc32c(is_v1 ? sector : ~sector, bytes, 508);
}

void snapshot_sums_put(uint8_t out[SNAPSHOT_SECTOR], uint32_t sector, const uint32_t *sums,
                       const uint32_t *written, uint32_t count)
{
    ASSERT(count >= 1);
    ASSERT(count <= (written ? SNAPSHOT_SUMS_PER_SECTOR : SNAPSHOT_SUMS_PER_SECTOR_V1));
    memset(out, 0, SNAPSHOT_SECTOR);
    for (size_t i = 0; i < count; i++)
        put_u32(out + 4 * i, sums[i]);
    for (size_t i = 0; written && i < count; i++)
        put_u32(out + WRITTEN_AT + 4 * i, written[i]);
    put_u32(out + 508, sector_crc(out, sector, !written));
}

bool snapshot_sums_get(const uint8_t in[SNAPSHOT_SECTOR], uint32_t sector, uint32_t *sums,
                       uint32_t *written)
{
    const size_t count = written ? SNAPSHOT_SUMS_PER_SECTOR : SNAPSHOT_SUMS_PER_SECTOR_V1;

    if (get_u32(in + 508) != sector_crc(in, sector, !written))
        return false;
    for (size_t i = 0; i < count; i++)
        sums[i] = get_u32(in + 4 * i);
    for (size_t i = 0; written && i < count; i++)
        written[i] = get_u32(in + WRITTEN_AT + 4 * i);
    return true;
}

bool snapshot_metadata_is_sane(const struct snapshot_metadata *m)
{
    for (int i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        uint32_t bytes = m->set[i].page_bytes;
        if (m->set[i].page_count == 0 && bytes == 0)
            continue;
        if (bytes < SNAPSHOT_PAGE_MIN || bytes > SNAPSHOT_PAGE_MAX || (bytes & (bytes - 1)) != 0)
            return false;
        if (m->set[i].page_count == 0 || m->set[i].page_count > 0xfffffffeU)
            return false;
    }
    return true;
}
