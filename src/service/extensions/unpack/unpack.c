/* unpack.c — reads flat archives with libarchive. Directories, links and encryption are refused. */
#include <rq/unpack.h>

#if RQ_HAS_EXTENSION_ARCHIVES

#include <archive.h>
#include <archive_entry.h>
#include <rq/util/gzip.h>

enum { STEP_BYTES = 64 * 1024 };

static int damaged(struct err_text *why)
{
    return err_set(why, ERR_INVALID, "the archive is damaged or incomplete");
}

static int too_big(const struct unpack *u, struct err_text *why)
{
    return err_set(why, ERR_TOO_BIG, "the content is larger than %u bytes", u->bytes_max);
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

/* Reads the content of the current file. left: what may still be read of all files. */
static int content_read(struct archive *a, const struct unpack *u, size_t left, struct buf *out,
                        struct err_text *why)
{
    for (;;) {
        uint8_t *dst = buf_reserve(out, STEP_BYTES);
        if (!dst)
            return err_set(why, ERR_NOMEM, "no memory for the content");
        la_ssize_t got = archive_read_data(a, dst, STEP_BYTES);
        if (got <= 0)
            return got < 0 ? damaged(why) : 0;
        buf_commit(out, (size_t)got);
        if (buf_len(out) > left)
            return too_big(u, why);
    }
}

static int entry_read(struct archive *a, struct archive_entry *entry, const char *format,
                      const struct unpack *u, size_t *left, struct err_text *why)
{
    const char *path = archive_entry_pathname(entry);
    char name[UNPACK_NAME_MAX + 1];
    struct buf content;

    if (path && archive_entry_filetype(entry) == AE_IFDIR)
        return strcmp(path, "./") == 0
                   ? 0
                   : err_set(why, ERR_INVALID, "%s file contains subdirectories", format);
    int rc = name_take(slice_str(path ? path : ""), format, name, why);
    if (rc)
        return rc;
    if (archive_entry_filetype(entry) != AE_IFREG || archive_entry_hardlink(entry))
        return err_set(why, ERR_INVALID, "%s is not a regular file", name);
    if (archive_entry_is_encrypted(entry))
        return err_set(why, ERR_INVALID, "%s is encrypted", name);
    if (archive_entry_size(entry) > (la_int64_t)*left)
        return too_big(u, why);
    buf_init(&content, *left + STEP_BYTES);
    rc = content_read(a, u, *left, &content, why);
    if (rc == 0) {
        *left -= buf_len(&content);
        rc = u->file(u->ctx, name, buf_slice(&content), why);
    }
    buf_fini(&content);
    return rc;
}

/* support: enables the only format that is accepted. */
static int entries_read(struct slice bytes, int (*support)(struct archive *), const char *format,
                        const struct unpack *u, struct err_text *why)
{
    struct archive *a = archive_read_new();
    struct archive_entry *entry;
    size_t left = u->bytes_max;
    int rc = 0;

    if (!a)
        return err_set(why, ERR_NOMEM, "no memory to read the archive");
    if (bytes.len == 0 || support(a) != ARCHIVE_OK ||
        archive_read_open_memory(a, bytes.data, bytes.len) != ARCHIVE_OK)
        rc = damaged(why);
    for (int status; rc == 0 && (status = archive_read_next_header(a, &entry)) != ARCHIVE_EOF;)
        rc = status == ARCHIVE_OK || status == ARCHIVE_WARN
                 ? entry_read(a, entry, format, u, &left, why)
                 : damaged(why);
    (void)archive_read_free(a);
    return rc;
}

/* This reader needs the directory at the end, so it notices a truncated file. */
int unpack_zip(struct slice archive, const struct unpack *u, struct err_text *why)
{
    return entries_read(archive, archive_read_support_format_zip_seekable, "zip", u, why);
}

/* The tar reader stops at the last file, before the checksum of gzip. So that comes first. */
static int gunzip_all(struct slice bytes, struct buf *out)
{
    struct gunzip *g = gunzip_new();
    int rc = g ? 0 : ERR_NOMEM;

    for (bool more = true; rc == 0 && more;) {
        size_t before = buf_len(out);
        rc = gunzip_step(g, &bytes, STEP_BYTES, out);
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

    buf_init(&tar, (size_t)u->bytes_max + STEP_BYTES);
    int rc = gunzip_all(archive, &tar);
    if (rc == ERR_TOO_BIG || buf_len(&tar) > u->bytes_max)
        rc = too_big(u, why);
    else if (rc == ERR_NOMEM)
        rc = err_set(why, rc, "no memory for the content");
    else
        rc = rc ? damaged(why)
                : entries_read(buf_slice(&tar), archive_read_support_format_tar, "tar.gz", u, why);
    buf_fini(&tar);
    return rc;
}

#else

int unpack_zip(struct slice archive, const struct unpack *u, struct err_text *why)
{
    (void)archive, (void)u;
    return err_set(why, ERR_NOT_SUPPORTED,
                   "archives are not supported in this build: unpack the archive and name its "
                   "directory, or build with -DRQ_WITH_EXTENSION_ARCHIVES=ON");
}

int unpack_tar_gz(struct slice archive, const struct unpack *u, struct err_text *why)
{
    return unpack_zip(archive, u, why);
}

#endif
