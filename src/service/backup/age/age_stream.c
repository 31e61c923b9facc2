/* age_stream.c — the payload of a file: chunks of 64 KiB, each with its tag. The nonce of a chunk
 * has its number and says whether it is the last one, so no chunk can be moved or removed
 * unnoticed. Only an empty payload has an empty chunk. */
#include "age_int.h"

#include <rq/util/assert.h>
#include <rq/util/mem.h>

enum { CHUNK_BYTES = 64 * 1024, STORED_BYTES = CHUNK_BYTES + AGE_TAG_BYTES };

struct chunk {
    uint8_t key[AGE_KEY_BYTES];
    uint64_t number;
    size_t len; /* of the plaintext */
    uint8_t bytes[STORED_BYTES];
};

static bool chunk_cipher(struct chunk *c, enum age_direction direction, bool last)
{
    uint8_t nonce[AGE_NONCE_BYTES] = {[AGE_NONCE_BYTES - 1] = last};

    for (size_t i = 0; i < sizeof(c->number); i++)
        nonce[AGE_NONCE_BYTES - 2 - i] = (uint8_t)(c->number >> (8 * i));
    return age_cipher(direction, c->key, nonce, c->bytes, c->len);
}

static size_t smaller(uint64_t a, uint64_t b)
{
    return (size_t)(a < b ? a : b);
}

/* ---- writing --------------------------------------------------------------------------------- */

struct age_writer {
    struct chunk chunk; /* a full one waits too, because it may be the last */
};

int age_writer_open(struct age_random random, const struct age_keys *recipients, struct buf *file,
                    struct age_writer **out)
{
    struct age_writer *w = mem_zalloc(sizeof(*w));
    int rc = w ? age_header_put(random, recipients, file, w->chunk.key) : ERR_NOMEM;

    if (rc != 0)
        age_writer_close(w);
    *out = rc ? NULL : w;
    return rc;
}

static int chunk_put(struct chunk *c, bool last, struct buf *file)
{
    int rc = ERR_INVALID;
    if (chunk_cipher(c, AGE_ENCRYPT, last))
        rc = buf_append(file, c->bytes, c->len + AGE_TAG_BYTES);
    c->number++;
    c->len = 0;
    return rc;
}

int age_write(struct age_writer *w, struct slice bytes, bool last, struct buf *file)
{
    struct chunk *c = &w->chunk;

    for (size_t at = 0, len; at < bytes.len; at += len) {
        int rc = c->len == CHUNK_BYTES ? chunk_put(c, false, file) : 0;
        if (rc != 0)
            return rc;
        ASSERT(c->len < CHUNK_BYTES);
        len = smaller(bytes.len - at, CHUNK_BYTES - c->len);
        memcpy(c->bytes + c->len, bytes.data + at, len);
        c->len += len;
    }
    return last ? chunk_put(c, true, file) : 0;
}

void age_writer_close(struct age_writer *w)
{
    if (w)
        OPENSSL_cleanse(w->chunk.key, sizeof(w->chunk.key));
    mem_free(w);
}

/* ---- reading --------------------------------------------------------------------------------- */

struct age_reader {
    struct age_source source;
    uint64_t start, end; /* of the chunks in the source */
    uint64_t bytes;      /* of the plaintext */
    bool verified;       /* chunk has plaintext */
    struct chunk chunk;
};

/* Fills chunk.bytes from an offset up to r->end. */
static int source_read(struct age_reader *r, uint64_t offset, size_t *got)
{
    *got = smaller(r->end - offset, STORED_BYTES);
    if (*got == 0)
        return 0;
    if (r->source.file)
        return env_file_read(r->source.file, r->chunk.bytes, *got, offset, got);
    memcpy(r->chunk.bytes, r->source.bytes.data + offset, *got);
    return 0;
}

static int chunk_load(struct age_reader *r, uint64_t number, struct err_text *why)
{
    const uint64_t offset = r->start + number * STORED_BYTES;
    const bool last = r->end - offset <= STORED_BYTES;
    size_t got;

    if (r->verified && r->chunk.number == number)
        return 0;
    int rc = source_read(r, offset, &got);
    const bool complete = rc == 0 && got == smaller(r->end - offset, STORED_BYTES) &&
                          (got > AGE_TAG_BYTES || (got == AGE_TAG_BYTES && number == 0));
    r->chunk.number = number;
    r->chunk.len = complete ? got - AGE_TAG_BYTES : 0;
    r->verified = complete && chunk_cipher(&r->chunk, AGE_DECRYPT, last);
    if (rc != 0 || r->verified)
        return rc;
    return err_set(why, ERR_CORRUPT, "the encrypted data is %s after byte %llu",
                   last ? "truncated or damaged" : "damaged", (unsigned long long)offset);
}

/* Verifies the header and the last chunk, which gives the size of the plaintext. The header may be as long as a chunk, which is enough for 600 recipients. */
static int ends_verify(struct age_reader *r, const struct age_keys *identities,
                       struct err_text *why)
{
    size_t got = 0;

    r->end = r->source.bytes.len;
    int rc = r->source.file ? env_file_size(r->source.file, &r->end) : 0;
    if (rc == 0)
        rc = source_read(r, 0, &got);
    struct slice rest = slice_of(r->chunk.bytes, got);
    if (rc == 0)
        rc = age_header_take(&rest, identities, r->chunk.key, why);
    if (rc != 0)
        return rc;
    r->start = got - rest.len;
    rc = chunk_load(r, r->end > r->start ? (r->end - r->start - 1) / STORED_BYTES : 0, why);
    r->bytes = r->chunk.number * CHUNK_BYTES + r->chunk.len;
    return rc;
}

int age_reader_open(struct age_source source, const struct age_keys *identities,
                    struct age_reader **out, struct err_text *why)
{
    struct age_reader *r = mem_zalloc(sizeof(*r));

    if (r)
        r->source = source;
    int rc = r ? ends_verify(r, identities, why) : ERR_NOMEM;
    if (rc != 0)
        age_reader_close(r);
    *out = rc ? NULL : r;
    return rc;
}

int age_read(struct age_reader *r, void *dst, size_t len, uint64_t offset, size_t *got,
             struct err_text *why)
{
    for (*got = 0; *got < len && offset < r->bytes;) {
        int rc = chunk_load(r, offset / CHUNK_BYTES, why);
        if (rc != 0)
            return rc;
        ASSERT(r->verified); /* no byte is returned before its tag is checked */
        const size_t at = offset % CHUNK_BYTES;
        const size_t count = smaller(len - *got, r->chunk.len - at);
        memcpy((uint8_t *)dst + *got, r->chunk.bytes + at, count);
        *got += count;
        offset += count;
    }
    return 0;
}

void age_reader_close(struct age_reader *r)
{
    if (r)
        OPENSSL_cleanse(r->chunk.key, sizeof(r->chunk.key));
    mem_free(r);
}
