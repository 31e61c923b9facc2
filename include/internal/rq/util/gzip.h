/* gzip.h — streaming gzip compression and decompression (RFC 1952). A compressed stream has one
 * member, without name and time. */
#ifndef RQ_UTIL_GZIP_H
#define RQ_UTIL_GZIP_H

#include <rq/util/buf.h>

struct gzip;
struct gzip *gzip_new(void);    /* NULL: out of memory */
void gzip_free(struct gzip *g); /* may be NULL */
/* Compress bytes and append available output to out. last: end of the stream; no call may follow.
 * Returns 0 or out->failed. */
int gzip_add(struct gzip *g, struct slice bytes, bool last, struct buf *out);

/* Returns true if the bytes begin like a compressed stream. */
static inline bool gzip_is_start(struct slice bytes)
{
    return bytes.len >= 2 && bytes.data[0] == 0x1f && bytes.data[1] == 0x8b;
}

/* Decompression. The input may contain several members. */
struct gunzip;
struct gunzip *gunzip_new(void);    /* NULL: out of memory */
void gunzip_free(struct gunzip *g); /* may be NULL */
/* Decompress from the start of *bytes, remove the bytes that were read from it, and append up to
 * max bytes to out. Repeat until *bytes is empty and nothing was appended. Returns 0; ERR_INVALID:
 * not gzip, or damaged; out->failed, ERR_NOMEM. */
int gunzip_step(struct gunzip *g, struct slice *bytes, size_t max, struct buf *out);
bool gunzip_is_complete(const struct gunzip *g); /* true: the last member is complete */

#endif
