/* base64.h — base64 with the standard alphabet (RFC 4648 §4). Pure: any thread. */
#ifndef RQ_UTIL_BASE64_H
#define RQ_UTIL_BASE64_H

#include <rq/util/buf.h>

/* Append the text for bytes, with padding. Returns out->failed. */
int base64_append(struct buf *out, struct slice bytes);
/* Decode text, which may have its padding or omit it, into dst. A cap of text.len always suffices.
 * Returns false if the text has other characters, or needs more than cap bytes; then dst and *len
 * are undefined. */
bool base64_decode(struct slice text, uint8_t *dst, size_t cap, size_t *len) MUST_USE;

#endif
