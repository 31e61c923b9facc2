/* import_text.h — the bytes of a file as UTF-8, a part at a time. */
#ifndef RQ_IMPORT_TEXT_H
#define RQ_IMPORT_TEXT_H

#include <rq/import.h>
#include <rq/util/lines.h>

#include <iconv.h>

struct import_text {
    struct buf window; /* the caller consumes what it has parsed */
    bool has_ended;    /* nothing follows the window */
    uint64_t offset;   /* of the next byte in the file */

    /* Private. */
    struct import_source source;
    struct slice encoding;
    struct gunzip *gunzip; /* NULL: the file is not compressed */
    struct buf compressed;
    struct buf encoded; /* bytes that wait for the converter */
    bool has_begun, converts, is_read;
    iconv_t converter;
};

void import_text_init(struct import_text *t, struct import_source source, struct slice encoding);
void import_text_fini(struct import_text *t);
/* Reads until the window has `wanted` bytes or the file ends. The caller validates the UTF-8.
 * Returns 0; ERR_PROTOCOL: the bytes after the window are invalid in the encoding; or as import_check. */
int import_text_fill(struct import_text *t, size_t wanted, struct err_text *why) MUST_USE;

#endif
