/* objstore_download.c — writes a download to its file, and continues it after a broken connection.
 *
 * The file never has bytes of two versions of an object: a partial response is used only if it has
 * the strong ETag of the first response (RFC 9110 §15.3.7.3). Otherwise the download begins again.
 * The client compares them, because not all servers check If-Range or If-Match. */
#include "objstore_int.h"

#include <inttypes.h>
#include <rq/util/text.h>
#include <stdio.h>

static bool lacks_room(const struct objstore_download *d)
{
    return d->room != 0 && d->total > d->room;
}

int objstore_download_run(struct objstore *s, const char *name, struct objstore_download *d,
                          struct err_text *why)
{
    objstore_limits_renew(&d->limits);
    int rc = s->kind->get(s, name, d, why);
    if (lacks_room(d))
        return err_set(why, ERR_NOSPC,
                       "no space: the object has %" PRIu64 " bytes, but only %" PRIu64 " are free",
                       d->total, d->room);
    return rc ? rc : env_file_truncate(d->file, d->bytes); /* it may have been longer */
}

int objstore_download_write(struct objstore_download *d, struct slice bytes)
{
    if (lacks_room(d))
        return ERR_NOSPC;
    int rc = bytes.len > 0 ? env_file_write(d->file, bytes.data, bytes.len, d->bytes) : 0;
    if (rc != 0)
        return rc;
    d->bytes += bytes.len;
    if (d->bytes > d->most) {
        d->most = d->bytes;
        objstore_limits_renew(&d->limits);
    }
    objstore_progress(d->limits.env, &d->progress_ns, "downloaded", d->bytes, d->total);
    return 0;
}

const char *objstore_download_range(struct objstore_download *d)
{
    if (!d)
        return NULL;
    d->accepted = false;
    if (d->etag[0] == '\0' || strncmp(d->etag, "W/", 2) == 0 || d->bytes >= d->total)
        d->bytes = 0;
    if (d->bytes == 0)
        return NULL;
    (void)snprintf(d->range, sizeof(d->range), "bytes=%" PRIu64 "-", d->bytes);
    return d->range;
}

static bool is_the_rest(const struct objstore_download *d, const struct objstore_exchange *x)
{
    char range[sizeof(x->content_range)];
    (void)snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, d->bytes,
                   d->total - 1, d->total);
    return strcmp(x->etag, d->etag) == 0 && strcmp(x->content_range, range) == 0;
}

int objstore_download_receive(void *exchange, int status, struct slice bytes)
{
    struct objstore_exchange *x = exchange;
    struct objstore_download *d = x->download;
    if (status != STATUS_OK && status != STATUS_PARTIAL_CONTENT && status != STATUS_BAD_RANGE)
        return buf_append_slice(&x->answer, bytes);
    if (!d->accepted && status == STATUS_OK) {
        d->bytes = 0;
        memcpy(d->etag, x->etag, sizeof(d->etag));
        if (!text_number(slice_str(x->length), INT64_MAX, &d->total))
            d->total = 0;
    } else if (!d->accepted && (status == STATUS_BAD_RANGE || !is_the_rest(d, x))) {
        d->bytes = 0;
        return ERR_UNREACHABLE;
    }
    d->accepted = true;
    return objstore_download_write(d, bytes);
}

int objstore_download_end(struct objstore_exchange *x, int *status, struct err_text *why)
{
    const struct objstore_download *d = x->download;
    /* A response without a body has not been examined yet. */
    int rc = objstore_download_receive(x, *status, slice_of(NULL, 0));
    if (rc != 0 || (d->accepted && d->bytes < d->total))
        return err_set(why, ERR_UNREACHABLE, "the response lacks a part of the object");
    if (d->accepted)
        *status = STATUS_OK;
    return 0;
}
