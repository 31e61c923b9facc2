/* objstore_download.c — writes a download to its file, and continues it after a broken connection
 * or a restart.
 *
 * The file never has bytes of two versions of an object: a partial response is used only if it has
 * the strong ETag of the first response (RFC 9110 §15.3.7.3). Otherwise the download begins again.
 * The client compares them, because not all servers check If-Range or If-Match.
 *
 * A download is complete if it has the length of the object, and the checksum that the store gives for it.
 *
 * An incomplete file ends with a trailer, at the offset where the object will end:
 *
 *   | received bytes | hole | check u32 | CRC32C of the received bytes u32 | their count u64 | ETag |
 *
 * `check` also covers the name and size of the object. Unless both sums match, the file is emptied. */
#include "objstore_int.h"

#include <inttypes.h>
#include <rq/env_room.h>
#include <rq/util/clamp.h>
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/text.h>
#include <stdio.h>

enum { SUM_AT = 4, COUNT_AT = 8, ETAG_AT = 16, TRAILER_BYTES = ETAG_AT + OBJSTORE_VERSION_MAX };
enum { STEP_BYTES = 1024 * 1024, SAVE_BYTES = 16 * STEP_BYTES };
enum { WHOLE_ATTEMPTS = 3 }; /* of a download that arrives, but is not the object */

static bool can_continue(const struct objstore_download *d)
{
    const bool has_strong_etag = d->etag[0] != '\0' && strncmp(d->etag, "W/", 2) != 0;

    return has_strong_etag && d->bytes > 0 && d->bytes < d->total;
}

static uint32_t trailer_check(const struct objstore_download *d, const uint8_t *trailer)
{
    uint8_t total[8];
    put_u64(total, d->total);
    return crc32c(crc32c(d->name_sum, total, sizeof(total)), trailer + SUM_AT,
                  TRAILER_BYTES - SUM_AT);
}

/* After a power failure the previous trailer is as valid as this one, so only the data is synced. */
int objstore_download_save(struct objstore_download *d)
{
    uint8_t trailer[TRAILER_BYTES] = {0};
    if (!d->accepted || !can_continue(d))
        return 0;
    put_u32(trailer + SUM_AT, d->sum);
    put_u64(trailer + COUNT_AT, d->bytes);
    memcpy(trailer + ETAG_AT, d->etag, strlen(d->etag) + 1);
    put_u32(trailer, trailer_check(d, trailer));
    int rc = env_file_sync(d->file);
    return rc ? rc : env_file_write(d->file, trailer, sizeof(trailer), d->total);
}

/* Sets d to the state that its file has saved. Returns 0, ERR_CORRUPT if there is none, ERR_CANCELED,
 * or an error of the machine. */
static int saved_read(struct objstore_download *d, uint64_t size)
{
    uint8_t trailer[TRAILER_BYTES] = {0};
    size_t got = 0;
    if (size <= TRAILER_BYTES)
        return ERR_CORRUPT;
    d->total = size - TRAILER_BYTES;
    int rc = env_file_read(d->file, trailer, sizeof(trailer), d->total, &got);
    const uint64_t count = get_u64(trailer + COUNT_AT);
    if (rc != 0 || get_u32(trailer) != trailer_check(d, trailer) || count >= d->total)
        return ERR_CORRUPT;
    memcpy(d->etag, trailer + ETAG_AT, sizeof(d->etag) - 1);
    uint8_t *step = mem_alloc(STEP_BYTES);
    for (rc = step ? 0 : ERR_NOMEM; rc == 0 && d->bytes < count; d->bytes += got) {
        const size_t len = count - d->bytes < STEP_BYTES ? (size_t)(count - d->bytes) : STEP_BYTES;
        if (atomic_load(d->limits.cancel))
            rc = ERR_CANCELED;
        else if (env_file_read(d->file, step, len, d->bytes, &got) != 0 || got != len)
            rc = ERR_CORRUPT;
        else
            d->sum = crc32c(d->sum, step, len);
        objstore_progress(d->limits.env, &d->progress_ns, "verified", d->bytes, count);
    }
    mem_free(step);
    return rc == 0 && d->sum != get_u32(trailer + SUM_AT) ? ERR_CORRUPT : rc;
}

static int discard(struct objstore_download *d)
{
    d->bytes = d->total = d->sum = 0;
    d->etag[0] = d->checksum.text[0] = '\0';
    d->lacks_length = false;
    return env_file_truncate(d->file, 0);
}

static int resume(const struct objstore *s, const char *name, struct objstore_download *d)
{
    uint64_t size = 0;
    d->name_sum = crc32c(crc32c(0, s->destination, strlen(s->destination)), name, strlen(name));
    int rc = env_file_size(d->file, &size);
    if (rc == 0)
        rc = saved_read(d, size);
    if (rc == 0)
        env_log(s->env, "restore", "an earlier download has left %" PRIu64 " of %" PRIu64 " bytes",
                d->bytes, d->total);
    return rc == ERR_CORRUPT ? discard(d) : rc;
}

static bool lacks_room(const struct objstore_download *d)
{
    return d->room != 0 && d->total > d->room;
}

/* Without a length, a response that was cut can look like one that has ended. Returns 0; ERR_EOF;
 * ERR_CORRUPT; an error of the store. */
static int content_check(struct objstore *s, const char *name, const struct objstore_download *d,
                         struct err_text *why)
{
    struct objstore_found found = {.exists = false};

    if (d->lacks_length) {
        const int rc = s->kind->stat(s, name, &found, &d->limits, why);
        if (rc != 0)
            return rc;
        if (!found.exists || found.bytes != d->bytes)
            return err_set(why, ERR_EOF,
                           "%.200s: the response has %" PRIu64
                           " bytes, but the object has %" PRIu64,
                           name, d->bytes, found.bytes);
    }
    if (objstore_checksum_allows(&d->checksum, d->sum))
        return 0;
    return err_set(why, ERR_CORRUPT, "it is damaged: it does not have the checksum of its upload");
}

/* Only the same wrong bytes twice in a row count as damage of the object, because callers then give it up. */
static int get_checked(struct objstore *s, const char *name, struct objstore_download *d,
                       struct err_text *why)
{
    uint32_t wrong_sum = 0;

    for (int attempt = 1, last_rc = 0;; attempt++) {
        objstore_limits_renew(&d->limits);
        int rc = s->kind->get(s, name, d, why);
        if (rc != 0)
            return rc;
        rc = content_check(s, name, d, why);
        if (rc != ERR_EOF && rc != ERR_CORRUPT)
            return rc;
        const bool is_damaged = rc == ERR_CORRUPT && last_rc == rc && wrong_sum == d->sum;
        last_rc = rc;
        wrong_sum = d->sum;
        d->most = 0;
        const int failed = discard(d);
        if (failed)
            return err_set(why, failed, "the file for the download: %s", err_text_of(failed));
        if (is_damaged || (attempt == WHOLE_ATTEMPTS && rc == ERR_EOF))
            return rc;
        if (attempt == WHOLE_ATTEMPTS)
            return err_set(why, ERR_IO, "%.200s: each download arrives with other damage", name);
    }
}

int objstore_download_run(struct objstore *s, const char *name, struct objstore_download *d,
                          struct err_text *why)
{
    struct disk_room room;
    int rc = resume(s, name, d);
    if (rc != 0)
        return err_set(why, rc, "the file for the download: %s", err_text_of(rc));
    if (d->path && disk_room_measure(s->env, d->path, &room) == 0)
        d->room = room.free_bytes + d->bytes;
    d->pace = s->pace.bytes_per_s ? &s->pace : NULL;
    rc = get_checked(s, name, d, why);
    if (lacks_room(d))
        return err_set(why, ERR_NOSPC,
                       "no space: the object has %" PRIu64 " bytes, but only %" PRIu64 " are free",
                       d->total, d->room);
    return rc ? rc : env_file_truncate(d->file, d->bytes); /* removes the trailer */
}

void objstore_download_limit(struct objstore *s, uint64_t bytes_per_s)
{
    s->pace.bytes_per_s = bytes_per_s;
}

/* Short pauses are combined. Returns false if the download was canceled. */
static bool pace_keep(const struct objstore_download *d, uint64_t bytes)
{
    enum { PAUSE_MIN_MS = 50 };
    const uint64_t now_ns = env_now_ns(d->limits.env);
    struct objstore_pace *p = d->pace;

    p->due_ns = max_u64(p->due_ns, now_ns) + bytes * ENV_S_NS / p->bytes_per_s;
    return p->due_ns - now_ns < PAUSE_MIN_MS * ENV_MS_NS ||
           env_job_sleep(d->limits.env, p->due_ns - now_ns, d->limits.cancel);
}

int objstore_download_write(struct objstore_download *d, struct slice bytes)
{
    if (lacks_room(d))
        return ERR_NOSPC;
    if (d->pace && !pace_keep(d, bytes.len))
        return ERR_CANCELED;
    int rc = bytes.len > 0 ? env_file_write(d->file, bytes.data, bytes.len, d->bytes) : 0;
    if (rc != 0)
        return rc;
    d->bytes += bytes.len;
    if (bytes.len > 0)
        d->sum = crc32c(d->sum, bytes.data, bytes.len);
    if (d->bytes > d->most) {
        d->most = d->bytes;
        objstore_limits_renew(&d->limits);
    }
    if (!d->pace)
        objstore_progress(d->limits.env, &d->progress_ns, "downloaded", d->bytes, d->total);
    const bool passed_multiple = d->bytes % SAVE_BYTES < bytes.len;
    return passed_multiple ? objstore_download_save(d) : 0;
}

const char *objstore_download_range(struct objstore_download *d)
{
    if (!d)
        return NULL;
    d->accepted = false;
    if (!can_continue(d)) {
        d->bytes = d->sum = 0;
        return NULL;
    }
    (void)snprintf(d->range, sizeof(d->range), "bytes=%" PRIu64 "-", d->bytes);
    return d->range;
}

static bool has_range(const struct objstore_exchange *x, uint64_t first, uint64_t total)
{
    char range[sizeof(x->content_range)];

    (void)snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64, first, total - 1,
                   total);
    return strcmp(x->content_range, range) == 0;
}

/* Decides whether the body of a response is the object, or the rest of it. Some servers send a range with
 * the status 200. */
static int response_accept(const struct objstore_exchange *x, int status)
{
    struct objstore_download *d = x->download;
    uint64_t length = 0;
    const bool has_length = text_number(slice_str(x->length), INT64_MAX, &length);

    if (status == STATUS_OK && (x->content_range[0] == '\0' || has_range(x, 0, length))) {
        const int rc = discard(d);
        if (rc != 0)
            return rc;
        memcpy(d->etag, x->etag, sizeof(d->etag));
        d->total = has_length ? length : 0;
        d->lacks_length = !has_length;
    } else if (status == STATUS_BAD_RANGE || strcmp(x->etag, d->etag) != 0 ||
               !has_range(x, d->bytes, d->total)) {
        d->bytes = 0;
        return ERR_UNREACHABLE;
    }
    if (x->checksum.text[0] != '\0')
        d->checksum = x->checksum;
    d->accepted = true;
    return 0;
}

int objstore_download_receive(void *exchange, int status, struct slice bytes)
{
    struct objstore_exchange *x = exchange;
    struct objstore_download *d = x->download;
    if (status != STATUS_OK && status != STATUS_PARTIAL_CONTENT && status != STATUS_BAD_RANGE)
        return buf_append_slice(&x->answer, bytes);
    const int rc = d->accepted ? 0 : response_accept(x, status);
    return rc ? rc : objstore_download_write(d, bytes);
}

int objstore_download_end(struct objstore_exchange *x, int *status, struct err_text *why)
{
    const struct objstore_download *d = x->download;
    /* A response without a body has not been examined yet. */
    int rc = objstore_download_receive(x, *status, slice_of(NULL, 0));
    if (rc != 0 || (d->accepted && !d->lacks_length && d->bytes != d->total))
        return err_set(why, ERR_UNREACHABLE, "the response lacks a part of the object");
    if (d->accepted)
        *status = STATUS_OK;
    return 0;
}
