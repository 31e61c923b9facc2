/* fs_content.c — tells by its first bytes what a local file is, and if it can be imported. */
#include "fs_int.h"

#include <rq/wire/sqlite_file.h>
#include <rq/wire/sqlite_variant.h>
#include <sys/sendfile.h>

enum { MARK_BYTES = 24 };

enum fs_content fs_content_of(struct slice start)
{
    static const char magic[] = "SQLite format 3";

    if (start.len >= sizeof(magic) && memcmp(start.data, magic, sizeof(magic)) == 0)
        return FS_SQLITE;
    if (start.len >= MARK_BYTES && memcmp(start.data, CLIENT_PATH_PLACEHOLDER, MARK_BYTES) == 0)
        return FS_PLACEHOLDER;
    return FS_OTHER;
}

bool fs_content_has_magic(struct slice start, enum mount_kind kind)
{
    static const char *const magics[FS_KINDS] = {[MOUNT_MAIN] = "SQLite format 3",
                                                 [MOUNT_WAL] = "\x37\x7F\x06",
                                                 [MOUNT_SHM] = "\x18\xE2\x2D",
                                                 [MOUNT_JOURNAL] = "\xD9\xD5\x05\xF9"};
    const size_t len = strlen(magics[kind]);

    return memcmp(start.data, magics[kind], start.len < len ? start.len : len) == 0;
}

enum fs_content fs_content_take(int fd)
{
    uint8_t start[MARK_BYTES];

    if (fd < 0)
        return FS_OTHER;
    const ssize_t got = pread(fd, start, sizeof(start), 0);
    (void)close(fd);
    return fs_content_of(slice_of(start, got > 0 ? (size_t)got : 0));
}

int fs_content_open(int directory_fd, const char *name)
{
    return openat(directory_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
}

const char *fs_content_variant(int fd)
{
    uint8_t start[WIRE_VARIANT_BYTES];
    struct stat st;

    if (fd < 0 || fstat(fd, &st) || pread(fd, start, sizeof(start), 0) != sizeof(start))
        return NULL;
    return wire_variant_refusal(slice_of(start, sizeof(start)), (uint64_t)st.st_size);
}

uint32_t fs_content_page_bytes(int fd)
{
    uint8_t field[2];

    if (pread(fd, field, sizeof(field), FILE_PAGE_SIZE_AT) != sizeof(field))
        return 0;
    const uint32_t bytes = get_be16(field) == 1 ? 65536 : get_be16(field);
    return bytes >= 512 && (bytes & (bytes - 1)) == 0 ? bytes : 0;
}

const char *fs_content_check(int fd, uint64_t *bytes)
{
    static const char partial[] = "it is incomplete: the file is shorter than its header says";
    const char *variant = fs_content_variant(fd);
    const uint64_t page_bytes = fs_content_page_bytes(fd);
    uint8_t header[FILE_HEADER_BYTES] = {0};
    struct stat st;

    if (variant)
        return variant;
    if (fstat(fd, &st) || pread(fd, header, sizeof(header), 0) < 0)
        return "it cannot be read";
    if (fs_content_of(slice_of(header, sizeof(header))) != FS_SQLITE)
        return "it is not a SQLite file";
    if (st.st_size < FILE_HEADER_BYTES)
        return partial;
    if (page_bytes == 0)
        return "it is damaged: its page size is invalid";
    /* SQLite ignores what follows the last page. Before 3.7.0 it did not store their number. */
    *bytes = page_bytes * get_be32(header + FILE_PAGE_COUNT_AT);
    if (*bytes == 0 || memcmp(header + FILE_CHANGE_COUNTER_AT, header + FILE_VALID_FOR_AT, 4) != 0)
        *bytes = (uint64_t)st.st_size;
    return *bytes > (uint64_t)st.st_size || *bytes % page_bytes != 0 ? partial : NULL;
}

bool fs_content_copy(int from, int to)
{
    off_t offset = 0;
    ssize_t sent;

    while ((sent = sendfile(to, from, &offset, 1 << 30)) > 0)
        continue;
    return sent == 0;
}
