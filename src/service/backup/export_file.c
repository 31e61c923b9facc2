/* export_file.c — unpacks a downloaded export, for a restore and for a verification. */
#include "export_file.h"

#include <rq/util/crc.h>
#include <rq/util/gzip.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

enum { STEP_BYTES = 256 * 1024 };

struct download {
    struct env_file *file;
    struct age_reader *age; /* NULL: not encrypted */
    struct gunzip *gunzip;  /* NULL: not compressed */
    struct buf part;
    uint32_t crc; /* of the content so far */
    struct err_text *why;
};

static int download_read(struct download *d, void *dst, size_t len, uint64_t offset, size_t *got)
{
    if (d->age)
        return age_read(d->age, dst, len, offset, got, d->why);
    return env_file_read(d->file, dst, len, offset, got);
}

/* The configuration decides about decryption, so plaintext in its place is an error. */
static int download_open(const struct archive_access *a, struct download *d)
{
    uint8_t bytes[sizeof(AGE_MAGIC)];
    struct slice first = {bytes, 0};
    int rc = env_file_open(a->env, a->download_path, ENV_FILE_READONLY, &d->file);
    if (rc == 0 && a->identities.count > 0)
        rc = age_reader_open((struct age_source){.file = d->file}, &a->identities, &d->age, d->why);
    if (rc == 0)
        rc = download_read(d, bytes, sizeof(bytes), 0, &first.len);
    if (rc != 0)
        return rc;
    if (text_take(&first, AGE_MAGIC))
        return err_set(d->why, ERR_DENIED, "it is encrypted: set age_identity_file");
    if (!text_take(&first, "\x1f\x8b\x08")) /* the start of gzip (RFC 1952 §2.3) */
        return 0;
    d->gunzip = gunzip_new();
    return d->gunzip ? 0 : ERR_NOMEM;
}

/* Moves bytes from *rest to the empty buffer out. */
static int unpack_step(struct download *d, struct slice *rest, struct buf *out)
{
    if (d->gunzip)
        return gunzip_step(d->gunzip, rest, STEP_BYTES, out);
    int rc = buf_append_slice(out, *rest);
    rest->len = 0;
    return rc;
}

static int unpack_all(const struct archive_access *a, struct download *d, struct env_file *to)
{
    uint8_t *input = mem_alloc(STEP_BYTES);
    struct slice rest = {NULL, 0};
    uint64_t at = 0, written = 0, progress_ns = 0;
    int rc = input ? 0 : ERR_NOMEM;

    for (bool more = true; rc == 0 && more; written += buf_len(&d->part)) {
        if (rest.len == 0) {
            rest.data = input;
            rc = download_read(d, input, STEP_BYTES, at, &rest.len);
            at += rest.len;
        }
        const bool has_input = rest.len > 0;
        buf_truncate(&d->part, 0);
        if (rc == 0)
            rc = atomic_load(a->cancel) ? ERR_CANCELED : unpack_step(d, &rest, &d->part);
        if (rc == 0 && buf_len(&d->part) > 0)
            d->crc = crc32c(d->crc, buf_slice(&d->part).data, buf_len(&d->part));
        if (rc == 0 && to && buf_len(&d->part) > 0)
            rc = env_file_write(to, buf_slice(&d->part).data, buf_len(&d->part), written);
        if (to)
            objstore_progress(a->env, &progress_ns, "unpacked", written, 0);
        more = has_input || buf_len(&d->part) > 0;
    }
    mem_free(input);
    if (rc == ERR_INVALID || (rc == 0 && d->gunzip && !gunzip_is_complete(d->gunzip)))
        return err_set(d->why, ERR_INVALID, "the compressed data is damaged");
    return rc;
}

int export_file_unpack(const struct archive_access *a, const char *path, struct export_content *out,
                       struct err_text *why)
{
    struct download d = {.why = why};
    struct env_file *to = NULL;

    buf_init(&d.part, 2 * STEP_BYTES);
    int rc = download_open(a, &d);
    out->is_packed = d.age || d.gunzip;
    if (rc == 0 && out->is_packed && path)
        rc = env_file_open(a->env, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &to);
    if (rc == 0 && out->is_packed)
        rc = unpack_all(a, &d, to);
    out->crc = d.crc;
    buf_fini(&d.part);
    gunzip_free(d.gunzip);
    age_reader_close(d.age);
    env_file_close(d.file);
    env_file_close(to);
    return rc;
}
