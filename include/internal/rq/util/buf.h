/* buf.h — growing byte buffer with a maximum size. Bytes are appended at the end and consumed from
 * the front. After a failed append the buffer is `failed` and refuses further appends, so a caller
 * can append several times and check for errors once at the end. */
#ifndef RQ_UTIL_BUF_H
#define RQ_UTIL_BUF_H

#include <rq/util/err.h>
#include <rq/util/slice.h>

struct buf {
    uint8_t *data;    /* owned; the first unconsumed byte is data[start] */
    size_t start;     /* consumed bytes */
    size_t end;       /* one past the last byte */
    size_t cap;       /* allocated bytes */
    size_t max_bytes; /* maximum of end - start */
    int failed;       /* 0, or ERR_NOMEM or ERR_TOO_BIG of the first failed append */
};

void buf_init(struct buf *b, size_t max_bytes);
void buf_fini(struct buf *b);
void buf_wipe(struct buf *b); /* buf_fini for a secret: overwrites the memory first */
/* Remove all bytes and clear `failed`. The memory is kept, unless it is larger than keep_bytes. */
void buf_reset(struct buf *b, size_t keep_bytes);

static inline size_t buf_len(const struct buf *b)
{
    return b->end - b->start;
}
/* Returns the unconsumed bytes; borrowed until the next call that changes b. */
static inline struct slice buf_slice(const struct buf *b)
{
    /* NULL + 0 is undefined. */
    return slice_of(b->start ? b->data + b->start : b->data, b->end - b->start);
}

/* Returns a number of bytes that buf_reserve would provide at once, at data + end. */
static inline size_t buf_room(const struct buf *b)
{
    size_t limit = b->cap < b->max_bytes ? b->cap : b->max_bytes;

    return b->failed || limit < b->end ? 0 : limit - b->end;
}
/* The part of buf_reserve that is not inline. */
uint8_t *buf_grow(struct buf *b, size_t len) MUST_USE;
/* Reserve space for len more bytes and return its address; then call buf_commit. NULL: b->failed is
 * set. Later appends then fail too, so a caller that only allocates in advance may ignore the result. */
MUST_USE static inline uint8_t *buf_reserve(struct buf *b, size_t len)
{
    if (len < b->cap - b->end && b->end + len <= b->max_bytes && !b->failed)
        return b->data + b->end;
    return buf_grow(b, len);
}
static inline void buf_commit(struct buf *b, size_t len)
{
    b->end += len;
}
/* Append bytes. Returns 0, or b->failed; then nothing was appended. */
static inline int buf_append(struct buf *b, const void *src, size_t len)
{
    uint8_t *dst = buf_reserve(b, len);
    if (!dst)
        return b->failed;
    if (len)
        memcpy(dst, src, len);
    b->end += len;
    return 0;
}
static inline int buf_append_slice(struct buf *b, struct slice s)
{
    return buf_append(b, s.data, s.len);
}
static inline int buf_append_str(struct buf *b, const char *nul_terminated)
{
    return buf_append(b, nul_terminated, strlen(nul_terminated));
}
static inline int buf_append_byte(struct buf *b, uint8_t byte)
{
    return buf_append(b, &byte, 1);
}
int buf_printf(struct buf *b, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Append a decimal number; faster than buf_printf. */
int buf_append_i64(struct buf *b, int64_t v);
int buf_append_u64(struct buf *b, uint64_t v);
/* Remove len <= buf_len bytes from the front. */
void buf_consume(struct buf *b, size_t len);
/* Remove bytes from the end until len remain; len <= buf_len. Clears `failed`. */
void buf_truncate(struct buf *b, size_t len);

#endif
