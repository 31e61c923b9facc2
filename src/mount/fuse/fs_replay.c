/* fs_replay.c — applies a WAL or a hot journal to a copy of its database (fileformat2.html §3 and §4).
 *
 * SQLite cannot do that here: it resolves paths, which would lead into the mount, and it deletes the
 * super-journal that a journal names. All bytes are untrusted; a node checks the result. */
#include "fs_int.h"

#include <rq/wire/sqlite_file.h>
#include <rq/wire/sqlite_wal.h>

enum { PAGE_BYTES_MAX = 65536, JOURNAL_HEADER_BYTES = 28 };
enum {
    COUNT_AT = 8,
    NONCE_AT = 12,
    PAGES_AT = 16,
    SECTOR_AT = 20,
    PAGE_SIZE_AT = 24
}; /* in that header */

static const uint8_t journal_magic[] = {0xD9, 0xD5, 0x05, 0xF9, 0x20, 0xA1, 0x63, 0xD7};
static const char partial[] = "its WAL or journal is incomplete";
static const char truncated[] =
    "it is incomplete: pages are missing that its WAL or journal does not have";
static const char foreign[] = "its WAL or journal is damaged, or belongs to another database";

struct replay {
    int file, companion;
    uint64_t companion_bytes;
    uint32_t page_bytes;
    uint64_t file_pages;  /* the whole ones before the replay */
    uint64_t added_pages; /* that follow them in the result */
    uint8_t *explained;   /* one bit for each of those */
    uint8_t record[WAL_FRAME_HEADER_BYTES + PAGE_BYTES_MAX];
};

static bool bytes_read(const struct replay *r, uint8_t *dst, size_t len, uint64_t offset)
{
    return pread(r->companion, dst, len, (off_t)offset) == (ssize_t)len;
}

/* The page was stored, or needs no content. */
static void page_explain(const struct replay *r, uint64_t number)
{
    if (number <= r->file_pages || number > r->file_pages + r->added_pages)
        return;
    const uint64_t bit = number - r->file_pages - 1;
    r->explained[bit / 8] |= (uint8_t)(1U << bit % 8);
}

static bool page_store(const struct replay *r, uint32_t number, const uint8_t *page)
{
    page_explain(r, number);
    errno = ENOSPC; /* a short write sets no errno */
    return pwrite(r->file, page, r->page_bytes, (off_t)(number - 1) * r->page_bytes) ==
           (ssize_t)r->page_bytes;
}

static const char *size_set(struct replay *r, uint32_t page_count)
{
    r->added_pages = page_count > r->file_pages ? page_count - r->file_pages : 0;
    /* Even a free page takes four bytes in one of the files. */
    if (r->added_pages > (r->file_pages * r->page_bytes + r->companion_bytes) / 4)
        return truncated;
    if (!(r->explained = mem_zalloc((size_t)(r->added_pages / 8) + 1)))
        return "out of memory";
    return ftruncate(r->file, (off_t)page_count * r->page_bytes) ? strerror(errno) : NULL;
}

static bool page_load(struct replay *r, uint32_t number)
{
    return number > 0 && pread(r->file, r->record, r->page_bytes,
                               (off_t)(number - 1) * r->page_bytes) == (ssize_t)r->page_bytes;
}

/* Finds a truncated main file, which size_set has filled with zeros. SQLite need not write the page
 * of its locks, or the leaves of the freelist (fileformat2.html §1.4, §1.5). */
static const char *added_pages_check(struct replay *r)
{
    enum { FIRST_TRUNK_AT = 32 };
    uint32_t trunk = page_load(r, 1) ? get_be32(r->record + FIRST_TRUNK_AT) : 0;

    page_explain(r, FS_SQLITE_LOCKS_AT / r->page_bytes + 1);
    for (uint64_t left = r->file_pages + r->companion_bytes / r->page_bytes;
         left > 0 && page_load(r, trunk); left--) {
        for (size_t i = 0; i < get_be32(r->record + 4) && 8 + 4 * i < r->page_bytes; i++)
            page_explain(r, get_be32(r->record + 8 + 4 * i));
        trunk = get_be32(r->record);
    }
    for (uint64_t bit = 0; bit < r->added_pages; bit++)
        if (!(r->explained[bit / 8] >> bit % 8 & 1))
            return truncated;
    return NULL;
}

static bool sum_equal(const uint32_t sum[2], const uint8_t *stored)
{
    return sum[0] == get_be32(stored) && sum[1] == get_be32(stored + 4);
}

/* Finds the end of the last commit, and the size of the database then. */
static const char *wal_scan(struct replay *r, uint64_t *end, uint32_t *page_count)
{
    const size_t frame_bytes = WAL_FRAME_HEADER_BYTES + r->page_bytes;
    uint8_t header[WAL_HEADER_BYTES], *frame = r->record;
    uint32_t sum[2] = {0};

    if (!bytes_read(r, header, sizeof(header), 0))
        return partial;
    if (get_be32(header) == (WAL_MAGIC ^ 1))
        return "its WAL is from a machine with another byte order";
    wal_checksum(header, WAL_SUM_AT, sum);
    if (get_be32(header) != WAL_MAGIC || !sum_equal(sum, header + WAL_SUM_AT) ||
        get_be32(header + WAL_PAGE_SIZE_AT) != r->page_bytes)
        return foreign;
    /* A killed program can leave the header of a frame without its page. */
    for (uint64_t at = sizeof(header); at + WAL_FRAME_HEADER_BYTES < r->companion_bytes;
         at += frame_bytes) {
        if (!bytes_read(r, frame, WAL_FRAME_HEADER_BYTES, at))
            return partial;
        if (get_be32(frame) == 0 || memcmp(frame + 8, header + WAL_SALT_AT, 8) != 0)
            break;
        if (!bytes_read(r, frame, frame_bytes, at))
            return partial;
        wal_checksum(frame, 8, sum);
        wal_checksum(frame + WAL_FRAME_HEADER_BYTES, r->page_bytes, sum);
        if (!sum_equal(sum, frame + WAL_FRAME_SUM_AT))
            break;
        if (get_be32(frame + 4) != 0) {
            *page_count = get_be32(frame + 4);
            *end = at + frame_bytes;
        }
    }
    return NULL;
}

static const char *wal_replay(struct replay *r)
{
    const size_t frame_bytes = WAL_FRAME_HEADER_BYTES + r->page_bytes;
    uint32_t page_count = 0;
    uint64_t end = 0;
    const char *failure = wal_scan(r, &end, &page_count);

    if (failure || end == 0 || (failure = size_set(r, page_count)))
        return failure;
    for (uint64_t at = WAL_HEADER_BYTES; at < end; at += frame_bytes) {
        if (!bytes_read(r, r->record, frame_bytes, at))
            return partial;
        if (get_be32(r->record) <= page_count &&
            !page_store(r, get_be32(r->record), r->record + WAL_FRAME_HEADER_BYTES))
            return strerror(errno);
    }
    return NULL;
}

static bool record_is_valid(const struct replay *r, uint32_t nonce)
{
    for (int at = (int)r->page_bytes - 200; at > 0; at -= 200)
        nonce += r->record[4 + at];
    return get_be32(r->record) != 0 && nonce == get_be32(r->record + 4 + r->page_bytes);
}

/* A journal has segments, each with a header in a sector of its own. The first invalid header or
 * record ends it. */
static const char *segments_replay(struct replay *r, uint32_t sector_bytes, uint32_t page_count)
{
    const size_t record_bytes = r->page_bytes + 8;
    uint8_t header[JOURNAL_HEADER_BYTES];

    for (uint64_t at = 0; at + sector_bytes <= r->companion_bytes;) {
        if (!bytes_read(r, header, sizeof(header), at))
            return partial;
        if (memcmp(header, journal_magic, sizeof(journal_magic)) != 0)
            break;
        at += sector_bytes;
        uint64_t count = get_be32(header + COUNT_AT);
        if (count == UINT32_MAX) /* synchronous=OFF */
            count = (r->companion_bytes - at) / record_bytes;
        for (; count > 0; count--, at += record_bytes) {
            if (!bytes_read(r, r->record, record_bytes, at))
                return partial;
            if (get_be32(r->record) > page_count)
                continue;
            if (!record_is_valid(r, get_be32(header + NONCE_AT)))
                return NULL;
            if (!page_store(r, get_be32(r->record), r->record + 4))
                return strerror(errno);
        }
        at = (at + sector_bytes - 1) / sector_bytes * sector_bytes;
    }
    return NULL;
}

static const char *journal_replay(struct replay *r)
{
    uint8_t header[JOURNAL_HEADER_BYTES], end[sizeof(journal_magic)];

    if (!bytes_read(r, header, sizeof(header), 0) ||
        !bytes_read(r, end, sizeof(end), r->companion_bytes - sizeof(end)))
        return partial;
    const uint32_t sector_bytes = get_be32(header + SECTOR_AT),
                   page_count = get_be32(header + PAGES_AT);
    if (memcmp(header, journal_magic, sizeof(journal_magic)) != 0 ||
        sector_bytes < sizeof(header) || get_be32(header + PAGE_SIZE_AT) != r->page_bytes)
        return foreign;
    if (sector_bytes > r->companion_bytes)
        return partial;
    if (memcmp(end, journal_magic, sizeof(end)) == 0)
        return "its journal belongs to a transaction over several files";
    const char *failure = size_set(r, page_count);
    return failure ? failure : segments_replay(r, sector_bytes, page_count);
}

bool fs_replay_is_needed(int companion)
{
    uint8_t first = 0;

    return companion >= 0 && (pread(companion, &first, 1, 0) < 0 || first != 0);
}

const char *fs_replay(int file, int companion, enum mount_kind kind)
{
    const uint32_t page_bytes = fs_content_page_bytes(file);
    struct stat st, main_facts;

    if (page_bytes == 0)
        return NULL; /* fs_content_check has the reason */
    if (fstat(companion, &st) || fstat(file, &main_facts))
        return strerror(errno);
    struct replay *r = mem_zalloc(sizeof(*r));
    if (!r)
        return "out of memory";
    r->file = file;
    r->companion = companion;
    r->companion_bytes = (uint64_t)st.st_size;
    r->page_bytes = page_bytes;
    r->file_pages = (uint64_t)main_facts.st_size / page_bytes;
    const char *failure = kind == MOUNT_WAL ? wal_replay(r) : journal_replay(r);
    if (!failure && r->added_pages > 0)
        failure = added_pages_check(r);
    mem_free(r->explained);
    mem_free(r);
    return failure;
}
