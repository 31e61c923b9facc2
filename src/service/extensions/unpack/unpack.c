/* unpack.c — reads flat archives. Sources: PKWARE's APPNOTE.TXT, 4.3; POSIX pax, "ustar Interchange
 * Format". Links, encryption, ZIP64 and long names of tar are refused. */
#include <rq/unpack.h>
#include <rq/util/endian.h>
#include <rq/util/gzip.h>
#include <rq/util/mem.h>
#define ZLIB_CONST 1
#include <zlib.h>

static int damaged(struct err_text *why)
{
    return err_set(why, ERR_INVALID, "the archive is damaged or incomplete");
}

static int too_big(const struct unpack *u, struct err_text *why)
{
    return err_set(why, ERR_TOO_BIG, "the content is larger than %u bytes", u->bytes_max);
}

static int not_regular(const char *name, struct err_text *why)
{
    return err_set(why, ERR_INVALID, "%s is not a regular file", name);
}

/* Returns the address of len bytes at offset; NULL: they are not all within s. */
static const uint8_t *range(struct slice s, uint64_t offset, uint64_t len)
{
    return s.len > 0 && offset <= s.len && len <= s.len - offset ? s.data + offset : NULL;
}

/* Copies a path to name if it is a plain file name, with or without "./" before it. */
static int name_take(struct slice path, const char *format, char name[UNPACK_NAME_MAX + 1],
                     struct err_text *why)
{
    if (path.len > 2 && memcmp(path.data, "./", 2) == 0)
        path = slice_of(path.data + 2, path.len - 2);
    bool valid = path.len > 0 && path.len <= UNPACK_NAME_MAX;
    for (size_t i = 0; valid && i < path.len; i++)
        valid = path.data[i] >= ' ' && path.data[i] != '\\';
    if (!valid)
        return err_set(why, ERR_INVALID, "invalid file path");
    memcpy(name, path.data, path.len);
    name[path.len] = '\0';
    if (name[0] == '/' || strstr(name, "../") || strspn(name, ".") == path.len)
        return err_set(why, ERR_INVALID, "invalid file path: %s", name);
    if (strchr(name, '/'))
        return err_set(why, ERR_INVALID, "%s file contains subdirectories", format);
    return 0;
}

/* ---- zip ------------------------------------------------------------------------------------- */

/* Offsets and sizes of three records: end of the directory, entry of it, header of a file. */
enum { END_COUNT = 10, END_DIRECTORY = 16, END_COMMENT_LEN = 20, END_BYTES = 22 };
enum {
    ENTRY_FLAGS = 8,
    ENTRY_METHOD = 10,
    ENTRY_CRC = 16,
    ENTRY_PACKED = 20,
    ENTRY_SIZE = 24,
    ENTRY_NAME_LEN = 28,
    ENTRY_EXTRA_LEN = 30,
    ENTRY_COMMENT_LEN = 32,
    ENTRY_MODE = 40,
    ENTRY_LOCAL = 42,
    ENTRY_BYTES = 46
};
enum { LOCAL_NAME_LEN = 26, LOCAL_EXTRA_LEN = 28, LOCAL_BYTES = 30 };
enum { FLAG_ENCRYPTED = 1, METHOD_STORED = 0, MODE_TYPE = 0170000, MODE_REGULAR = 0100000 };

static const uint8_t *zip_record(struct slice zip, uint64_t offset, size_t len, const char *magic)
{
    const uint8_t *p = range(zip, offset, len);
    return p && memcmp(p, magic, 4) == 0 ? p : NULL;
}

static const uint8_t *zip_end(struct slice zip)
{
    for (size_t comment = 0; comment <= UINT16_MAX && comment + END_BYTES <= zip.len; comment++) {
        const uint8_t *p = zip_record(zip, zip.len - END_BYTES - comment, END_BYTES, "PK\5\6");
        if (p && get_u16(p + END_COMMENT_LEN) <= comment)
            return p;
    }
    return NULL;
}

/* Returns the bytes of a file as they are stored; data NULL: they are not within the archive. */
static struct slice zip_packed(struct slice zip, const uint8_t *entry)
{
    uint64_t offset = get_u32(entry + ENTRY_LOCAL), len = get_u32(entry + ENTRY_PACKED);
    const uint8_t *local = zip_record(zip, offset, LOCAL_BYTES, "PK\3\4");

    if (!local)
        return slice_of(NULL, 0);
    offset +=
        (uint64_t)LOCAL_BYTES + get_u16(local + LOCAL_NAME_LEN) + get_u16(local + LOCAL_EXTRA_LEN);
    const uint8_t *data = range(zip, offset, len);
    return slice_of(data, data ? len : 0);
}

/* Returns true if packed has exactly size bytes of content. */
static bool zip_decode(uint16_t method, struct slice packed, uint8_t *out, uint32_t size)
{
    z_stream z = {
        .next_in = packed.data, .avail_in = (uInt)packed.len, .next_out = out, .avail_out = size};

    if (method == METHOD_STORED) {
        if (packed.len == size)
            memcpy(out, packed.data, size);
        return packed.len == size;
    }
    if (inflateInit2(&z, -MAX_WBITS) != Z_OK)
        return false;
    bool complete = inflate(&z, Z_FINISH) == Z_STREAM_END && z.avail_out == 0;
    (void)inflateEnd(&z);
    return complete;
}

static int zip_file(struct slice zip, const uint8_t *entry, const struct unpack *u,
                    struct err_text *why)
{
    char name[UNPACK_NAME_MAX + 1];
    uint16_t method = get_u16(entry + ENTRY_METHOD);
    uint32_t size = get_u32(entry + ENTRY_SIZE), type = get_u16(entry + ENTRY_MODE) & MODE_TYPE;
    struct slice packed = zip_packed(zip, entry);

    int rc =
        name_take(slice_of(entry + ENTRY_BYTES, get_u16(entry + ENTRY_NAME_LEN)), "zip", name, why);
    if (rc)
        return rc;
    if (type != 0 && type != MODE_REGULAR)
        return not_regular(name, why);
    if ((get_u16(entry + ENTRY_FLAGS) & FLAG_ENCRYPTED) ||
        (method != METHOD_STORED && method != Z_DEFLATED))
        return err_set(why, ERR_INVALID, "%s is encrypted, or not compressed with deflate", name);
    uint8_t *content = mem_alloc(size);
    if (!content)
        return err_set(why, ERR_NOMEM, "no memory for %s", name);
    bool valid = packed.data && zip_decode(method, packed, content, size) &&
                 crc32(0, content, size) == get_u32(entry + ENTRY_CRC);
    rc = valid ? u->file(u->ctx, name, slice_of(content, size), why) : damaged(why);
    mem_free(content);
    return rc;
}

int unpack_zip(struct slice archive, const struct unpack *u, struct err_text *why)
{
    const uint8_t *end = zip_end(archive);
    uint64_t bytes = 0, packed_bytes = 0;
    int rc = 0;

    if (!end)
        return damaged(why);
    uint64_t offset = get_u32(end + END_DIRECTORY);
    if (offset == UINT32_MAX)
        return err_set(why, ERR_INVALID, "ZIP64 is not supported");
    for (uint32_t i = 0; rc == 0 && i < get_u16(end + END_COUNT); i++) {
        const uint8_t *entry = zip_record(archive, offset, ENTRY_BYTES, "PK\1\2");
        if (!entry)
            return damaged(why);
        offset += (uint64_t)ENTRY_BYTES + get_u16(entry + ENTRY_NAME_LEN) +
                  get_u16(entry + ENTRY_EXTRA_LEN) + get_u16(entry + ENTRY_COMMENT_LEN);
        bytes += get_u32(entry + ENTRY_SIZE);
        packed_bytes += get_u32(entry + ENTRY_PACKED); /* limits the work for files that overlap */
        if (offset > archive.len || packed_bytes > archive.len)
            return damaged(why);
        rc = bytes > u->bytes_max ? too_big(u, why) : zip_file(archive, entry, u, why);
    }
    return rc;
}

/* ---- tar.gz ---------------------------------------------------------------------------------- */

enum {
    TAR_NAME_BYTES = 100,
    TAR_SIZE = 124,
    TAR_SIZE_BYTES = 12,
    TAR_TYPE = 156,
    TAR_MAGIC = 257,
    TAR_PREFIX = 345,
    TAR_BLOCK = 512,
    GUNZIP_STEP_BYTES = 64 * 1024
};

/* Returns UINT64_MAX if the field is not an octal number. */
static uint64_t tar_size(const uint8_t *head)
{
    const uint8_t *p = head + TAR_SIZE, *end = p + TAR_SIZE_BYTES;
    uint64_t size = 0;

    while (p < end && *p == ' ')
        p++;
    for (; p < end && *p >= '0' && *p <= '7'; p++)
        size = size * 8 + (uint64_t)(*p - '0');
    return p == end || *p == ' ' || *p == '\0' ? size : UINT64_MAX;
}

/* Returns true if an extended header replaces the name of the next file. */
static bool pax_has_path(struct slice records)
{
    static const char key[] = " path=";

    for (size_t i = 0; i + strlen(key) <= records.len; i++)
        if (memcmp(records.data + i, key, strlen(key)) == 0)
            return true;
    return false;
}

static int tar_file(const uint8_t *head, struct slice content, const struct unpack *u,
                    struct err_text *why)
{
    struct slice path = slice_of(head, strnlen((const char *)head, TAR_NAME_BYTES));
    uint8_t type = head[TAR_TYPE];
    bool extended = type == 'x' || type == 'g', directory = type == '5';
    bool prefixed = memcmp(head + TAR_MAGIC, "ustar", sizeof("ustar")) == 0 && head[TAR_PREFIX];
    char name[UNPACK_NAME_MAX + 1];

    if (type == 'L' || (extended && pax_has_path(content)))
        return err_set(why, ERR_INVALID, "invalid file path: not ASCII, or over 100 bytes");
    if (extended || (directory && slice_equal_str(path, "./")))
        return 0;
    if (directory || prefixed)
        return err_set(why, ERR_INVALID, "tar.gz file contains subdirectories");
    int rc = name_take(path, "tar.gz", name, why);
    if (rc)
        return rc;
    return type == '0' || type == '\0' ? u->file(u->ctx, name, content, why)
                                       : not_regular(name, why);
}

/* The checksums of the headers are not needed: that of gzip covers all bytes. */
static int tar_read(struct slice tar, const struct unpack *u, struct err_text *why)
{
    static const uint8_t last[TAR_BLOCK];

    for (uint64_t offset = 0;;) {
        const uint8_t *head = range(tar, offset, TAR_BLOCK);
        if (!head)
            return damaged(why);
        if (memcmp(head, last, TAR_BLOCK) == 0)
            return 0;
        if (memcmp(head + TAR_MAGIC, "ustar", strlen("ustar")) != 0)
            return err_set(why, ERR_INVALID, "the content is not a tar archive");
        uint64_t size = tar_size(head);
        const uint8_t *data = range(tar, offset + TAR_BLOCK, size);
        int rc = data ? tar_file(head, slice_of(data, size), u, why) : damaged(why);
        if (rc)
            return rc;
        offset += TAR_BLOCK + (size + TAR_BLOCK - 1) / TAR_BLOCK * TAR_BLOCK;
    }
}

static int gunzip_all(struct slice bytes, struct buf *out)
{
    struct gunzip *g = gunzip_new();
    int rc = g ? 0 : ERR_NOMEM;

    for (bool more = true; rc == 0 && more;) {
        size_t before = buf_len(out);
        rc = gunzip_step(g, &bytes, GUNZIP_STEP_BYTES, out);
        more = bytes.len > 0 || buf_len(out) > before;
    }
    if (rc == 0 && !gunzip_is_complete(g))
        rc = ERR_INVALID;
    gunzip_free(g);
    return rc;
}

int unpack_tar_gz(struct slice archive, const struct unpack *u, struct err_text *why)
{
    struct buf tar;

    buf_init(&tar, (size_t)u->bytes_max + GUNZIP_STEP_BYTES);
    int rc = gunzip_all(archive, &tar);
    if (rc == ERR_TOO_BIG || buf_len(&tar) > u->bytes_max)
        rc = too_big(u, why);
    else if (rc == ERR_NOMEM)
        rc = err_set(why, rc, "no memory for the content");
    else
        rc = rc ? damaged(why) : tar_read(buf_slice(&tar), u, why);
    buf_fini(&tar);
    return rc;
}
