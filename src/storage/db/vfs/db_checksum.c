/* db_checksum.c — the checksum of a whole file: the sum of wire_page_share() over its pages. Each entry of
 * the log contains it. */
#include "db_int.h"

#include <rq/util/crc.h>

void db_checksum_add(struct db_checksum *c, struct slice bytes)
{
    ASSERT(c->bytes % DB_PAGE_BYTES != 0 || c->crc == 0);
    for (size_t at = 0; at < bytes.len;) {
        size_t len = DB_PAGE_BYTES - (size_t)(c->bytes % DB_PAGE_BYTES);
        len = len < bytes.len - at ? len : bytes.len - at;
        c->crc = crc32c(c->crc, bytes.data + at, len);
        c->bytes += len;
        at += len;
        if (c->bytes % DB_PAGE_BYTES == 0) {
            c->sum += wire_page_share((uint32_t)(c->bytes / DB_PAGE_BYTES), c->crc);
            c->crc = 0;
        }
    }
}
