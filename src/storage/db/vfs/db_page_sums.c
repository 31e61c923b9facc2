/* db_page_sums.c — the checksum of each page of a replicated file: one for each page of the main
 * file, and one for each frame of the WAL. A write records it, and every read compares it. So a
 * changed bit in these files, in memory or on disk, reaches no client, log entry or snapshot.
 *
 * The checksum of a whole file is the sum of db_page_share() over its pages. Each entry of the log
 * contains it. */
#include "db_int.h"

#include <rq/util/crc.h>

uint64_t db_page_share(uint32_t number, uint32_t crc)
{
    return number == DB_LOCK_PAGE ? 0 : prng_mix(number, crc);
}

void db_checksum_add(struct db_checksum *c, struct slice bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        size_t len = DB_PAGE_BYTES - (size_t)(c->bytes % DB_PAGE_BYTES);
        len = len < bytes.len - at ? len : bytes.len - at;
        c->crc = crc32c(c->crc, bytes.data + at, len);
        c->bytes += len;
        at += len;
        if (c->bytes % DB_PAGE_BYTES == 0) {
            c->sum += db_page_share((uint32_t)(c->bytes / DB_PAGE_BYTES), c->crc);
            c->crc = 0;
        }
    }
}

int db_page_sums_set(struct db_page_sums *s, uint32_t number, uint32_t crc)
{
    if (number >= s->cap) {
        uint64_t cap = (uint64_t)number + number / 2 + 256;
        uint32_t *grown = cap <= UINT32_MAX ? mem_realloc(s->at, cap * sizeof(*grown)) : NULL;
        if (!grown)
            return ERR_NOMEM;
        memset(grown + s->cap, 0, (cap - s->cap) * sizeof(*grown));
        *s = (struct db_page_sums){.at = grown, .cap = (uint32_t)cap};
    }
    s->at[number] = crc;
    return 0;
}

/* Finds the checksum of the page with which a range ends. Returns NULL if the file has no
 * checksums, or if the range contains no whole page: SQLite also accesses headers alone. */
static struct db_page_sums *sums_of(struct db_files *files, const struct db_backing *store,
                                    size_t len, uint64_t offset, uint32_t *number)
{
    if (!files || !files->wal.tip || len < DB_PAGE_BYTES)
        return NULL;
    if (store == &files->stores[DB_SLOT_MAIN]) {
        *number = (uint32_t)((offset + len) / DB_PAGE_BYTES);
        return *number == DB_LOCK_PAGE ? NULL : &files->wal.main_sums;
    }
    *number = (uint32_t)((offset + len - DB_WAL_HEADER_BYTES) / DB_FRAME_BYTES);
    return store == &files->stores[DB_SLOT_WAL] ? &files->wal.frame_sums : NULL;
}

static uint32_t crc_of(const void *range, size_t len)
{
    return crc32c(0, (const uint8_t *)range + len - DB_PAGE_BYTES, DB_PAGE_BYTES);
}

int db_page_sums_read(struct db_files *files, struct db_backing *store, void *dst, size_t len,
                      uint64_t offset, size_t *got)
{
    uint32_t number = 0;
    const struct db_page_sums *sums = sums_of(files, store, len, offset, &number);
    sqlite3_mutex *mutex = files ? files->mutex : NULL;

    sqlite3_mutex_enter(mutex);
    int rc = db_backing_read(store, dst, len, offset, got);
    uint32_t crc = sums && number < sums->cap ? sums->at[number] : 0;
    sqlite3_mutex_leave(mutex);
    /* The writer can read a page beyond the end that it has allocated and not yet written. */
    if (rc || !sums || (*got == 0 && sums == &files->wal.main_sums) ||
        (*got == len && crc_of(dst, len) == crc))
        return rc;
    env_error(files->env, "store", "%s%s: offset %llu: %s %u is damaged", files->path,
              sums == &files->wal.main_sums ? "" : "-wal", (unsigned long long)offset,
              sums == &files->wal.main_sums ? "page" : "frame", number);
    return ERR_CORRUPT;
}

int db_page_sums_write(struct db_files *files, struct db_backing *store, const void *src,
                       size_t len, uint64_t offset)
{
    uint32_t number = 0;
    struct db_page_sums *sums = sums_of(files, store, len, offset, &number);
    int rc = sums ? db_page_sums_set(sums, number, crc_of(src, len)) : 0;

    if (store == &files->stores[DB_SLOT_WAL] && offset + len > files->wal_end)
        files->wal_end = offset + len;
    return rc ? rc : db_backing_write(store, src, len, offset);
}
