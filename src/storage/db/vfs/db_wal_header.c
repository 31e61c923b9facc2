/* db_wal_header.c — the two copies of the header of a WAL index (https://sqlite.org/walformat.html
 * §2.1). Other threads and processes read them without a lock. */
#include "db_int.h"

enum { HEADER_WORDS = sizeof(struct wal_index_header) / sizeof(uint32_t) };

struct wal_index_header db_wal_header_load(const uint8_t *region, size_t copy)
{
    const uint32_t *from = (const uint32_t *)(const void *)region + copy * HEADER_WORDS;
    uint32_t words[HEADER_WORDS];
    struct wal_index_header h;

    for (size_t i = 0; i < HEADER_WORDS; i++)
        words[i] = __atomic_load_n(&from[i], __ATOMIC_RELAXED);
    memcpy(&h, words, sizeof(h));
    return h;
}

static void header_store(uint8_t *region, size_t copy, const struct wal_index_header *h)
{
    uint32_t words[HEADER_WORDS], *to = (uint32_t *)(void *)region + copy * HEADER_WORDS;

    memcpy(words, h, sizeof(words));
    db_memory_barrier();
    for (size_t i = 0; i < HEADER_WORDS; i++)
        __atomic_store_n(&to[i], words[i], __ATOMIC_RELAXED);
}

bool db_wal_header_is_valid(const struct wal_index_header *h)
{
    uint32_t sum[2] = {0};

    wal_checksum(h, offsetof(struct wal_index_header, checksum), sum);
    return h->is_initialized && sum[0] == h->checksum[0] && sum[1] == h->checksum[1];
}

bool db_wal_headers_are_valid(const uint8_t *region)
{
    const struct wal_index_header first = db_wal_header_load(region, 0),
                                  second = db_wal_header_load(region, 1);

    return memcmp(&first, &second, sizeof(first)) == 0 && db_wal_header_is_valid(&first);
}

/* Readers compare the two copies, and read the first one first. A connection that finds another
 * header than before empties its cache. Frames are never verified by their salt, so that field
 * carries the position, for db_wal_reader_lock. */
void db_wal_header_write(uint8_t *region, uint32_t frames, struct db_position at)
{
    struct wal_index_header h = {.change = db_wal_header_load(region, 0).change + 1,
                                 .frames = frames,
                                 .page_count = at.page_count,
                                 .salt = {(uint32_t)at.frames, (uint32_t)(at.frames >> 32)}};

    wal_index_header_seal(&h);
    header_store(region, 1, &h);
    header_store(region, 0, &h);
}

void db_wal_header_invalidate(uint8_t *region)
{
    struct wal_index_header h = db_wal_header_load(region, 0);

    h.is_initialized = 0;
    header_store(region, 0, &h);
}

/* The header is valid, but of an unknown version. */
void db_wal_header_retire(uint8_t *region)
{
    struct wal_index_header h = {.is_initialized = 1, .page_bytes = DB_PAGE_BYTES};

    wal_checksum(&h, offsetof(struct wal_index_header, checksum), h.checksum);
    header_store(region, 1, &h);
    header_store(region, 0, &h);
}
