/* db_backup_pages.c — returns all pages of the database as a pin sees them (db_pin.c), in
 * order, as one file. Called by db_backup.c. */
#include "db_int.h"

/* SQLite uses the size in the header only if the two counters are equal; otherwise it uses the size
 * of the file. */
void db_backup_header_write(uint8_t *page, uint32_t page_count, bool delete_mode)
{
    page[FILE_WRITE_VERSION_AT] = page[FILE_READ_VERSION_AT] = delete_mode ? 1 : 2;
    for (int i = 0; i < 4; i++)
        page[FILE_PAGE_COUNT_AT + i] = (uint8_t)(page_count >> (24 - 8 * i));
    memcpy(page + FILE_VALID_FOR_AT, page + FILE_CHANGE_COUNTER_AT, 4);
    /* SQLite sets schema format and text encoding with the first table. Without them, the backup of
     * an empty database would look like a file whose tables are all in its WAL (db_import.c). */
    if (page[FILE_ENCODING_AT + 3] == 0) {
        page[FILE_SCHEMA_FORMAT_AT + 3] = 4;
        page[FILE_ENCODING_AT + 3] = 1;
    }
}

int db_backup_pages_step(struct db_backup_pages *p, struct buf *out, size_t bytes)
{
    ASSERT(p->next - 1 <= p->pin->at.page_count);
    while (p->next <= p->pin->at.page_count && buf_len(out) < bytes) {
        uint8_t *dst = buf_reserve(out, DB_PAGE_BYTES);
        if (!dst)
            return out->failed;
        if (p->next == DB_LOCK_PAGE)
            memset(dst, 0, DB_PAGE_BYTES);
        int rc = p->next == DB_LOCK_PAGE ? 0 : db_pin_read(p->pin, p->next, dst, NULL);
        if (rc)
            return rc;
        if (p->next == 1)
            db_backup_header_write(dst, p->pin->at.page_count, p->delete_mode);
        buf_commit(out, DB_PAGE_BYTES);
        p->next++;
    }
    return p->next > p->pin->at.page_count ? 0 : DB_MORE;
}
