/* objstore_http.c — sends one HTTP request with the limits of object stores, and repeats it after a
 * temporary failure. Used in jobs. */
#include "objstore_int.h"

#include <rq/util/assert.h>
#include <rq/util/text.h>

enum {
    CONNECT_MS = 10 * 1000,
    STALL_MS = 60 * 1000,
    PAUSE_MS = 500, /* before the second attempt; doubled each time */
    PAUSE_MAX_MS = 4000,
    ATTEMPTS = 4,
    ATTEMPTS_MAX = 100, /* their pauses take about ten minutes */
};

void objstore_header_add(struct objstore_exchange *x, const char *name, const char *value)
{
    ASSERT(x->header_count < OBJSTORE_HEADERS_MAX);
    x->headers[x->header_count++] = (struct env_fetch_header){name, value};
}

/* ---- one request ----------------------------------------------------------------------------- */

static void value_keep(struct slice value, char *out, size_t cap)
{
    if (value.len < cap)
        (void)text_copy(out, cap, value);
}

/* value: a list of checksums of several kinds. */
static void checksum_keep(struct slice value, struct objstore_checksum *out)
{
    while (value.len > 0) {
        const struct slice one = slice_trim(text_cut(&value, ','));
        if (slice_begins_with(one, OBJSTORE_CHECKSUM_PREFIX))
            value_keep(one, out->text, sizeof(out->text));
    }
}

static void on_header(void *ctx, struct slice name, struct slice value)
{
    struct objstore_exchange *x = ctx;
    if (slice_equal_str(name, "content-length"))
        value_keep(value, x->length, sizeof(x->length));
    if (slice_equal_str(name, "content-range"))
        value_keep(value, x->content_range, sizeof(x->content_range));
    if (slice_equal_str(name, "range"))
        value_keep(value, x->range, sizeof(x->range));
    if (x->location && slice_equal_str(name, "location")) {
        buf_truncate(x->location, 0);
        (void)buf_append_slice(x->location, value);
    }
    if (slice_equal_str(name, "etag"))
        value_keep(value, x->etag, sizeof(x->etag));
    if (slice_equal_str(name, "x-amz-meta-x-rqlite-auto-backup-id"))
        value_keep(value, x->mark.id, sizeof(x->mark.id));
    if (slice_equal_str(name, "x-amz-meta-x-rqlite-auto-backup-cluster"))
        value_keep(value, x->mark.cluster, sizeof(x->mark.cluster));
    if (x->checksum_header && slice_equal_str(name, x->checksum_header))
        checksum_keep(value, &x->checksum);
    if (slice_equal_str(name, "x-amz-bucket-region"))
        value_keep(value, x->region, sizeof(x->region));
}

/* A silent connection ends early enough for another attempt. */
static void silence_limit(struct env_fetch *f, const struct objstore_limits *l)
{
    const uint64_t ms = l->timeout_ns / ENV_MS_NS / 2 + 1;
    f->stall_ms = ms < STALL_MS ? ms : STALL_MS;
    f->connect_ms = ms < CONNECT_MS ? ms : CONNECT_MS;
}

struct env_fetch objstore_request_of(struct objstore_exchange *x, const struct objstore_limits *l)
{
    const uint64_t now_ns = env_now_ns(l->env);

    return (struct env_fetch){
        .method = x->method,
        .url = x->url,
        .headers = x->headers,
        .header_count = x->header_count,
        .body = x->body,
        .tls = {.ca_file = env_variable(l->env, "AWS_CA_BUNDLE"), .system_ca_dir = true},
        .timeout_ms = l->deadline_ns > now_ns ? (l->deadline_ns - now_ns) / ENV_MS_NS + 1 : 0,
        .connect_ms = CONNECT_MS,
        .stall_ms = STALL_MS + x->work_ms,
        .http1 = true,
        .on_header = on_header,
        .ctx = x,
    };
}

int objstore_http(struct objstore_exchange *x, const struct objstore_limits *l,
                  struct err_text *why)
{
    const uint64_t now_ns = env_now_ns(l->env);
    struct env_fetch f = objstore_request_of(x, l);
    struct err_text reason;

    f.answer = &x->answer;
    f.on_body = x->download ? objstore_download_receive : NULL;
    if (x->download) /* it takes any time */
        f.timeout_ms = 0;
    if (x->download || l->timeout_ns != 0)
        silence_limit(&f, l);
    x->content_range[0] = x->range[0] = x->etag[0] = x->length[0] = '\0';
    x->checksum.text[0] = x->region[0] = '\0';
    x->may_succeed_later = false;
    memset(&x->mark, 0, sizeof(x->mark));
    buf_reset(&x->answer, OBJSTORE_ANSWER_MAX);
    int rc;
    if (l->deadline_ns != 0 && now_ns >= l->deadline_ns)
        rc = err_set(&reason, ERR_TIMEOUT, "%s", err_text_of(ERR_TIMEOUT));
    else
        rc = env_fetch(l->env, &f, l->cancel, &reason);
    if (rc == 0 && x->download)
        rc = objstore_download_end(x, &f.status, &reason);
    if (x->download && (rc == ERR_CANCELED || objstore_http_is_passing(rc, 0))) {
        const int failed = objstore_download_save(x->download);
        if (failed)
            rc = err_set(&reason, failed, "%s", err_text_of(failed));
    }
    x->status = rc ? 0 : f.status;
    if (rc != 0)
        return err_set(why, rc, "%s %.*s: %s", x->method, (int)strcspn(x->url, "?"), x->url,
                       reason.text);
    return 0;
}

/* ---- repeated requests ----------------------------------------------------------------------- */

bool objstore_http_is_passing(int rc, long status)
{
    if (rc != 0)
        return rc == ERR_TIMEOUT || rc == ERR_REFUSED || rc == ERR_UNREACHABLE;
    return status == STATUS_REQUEST_TIMEOUT || status == STATUS_TOO_MANY ||
           (status >= STATUS_SERVER_ERROR && status != STATUS_NOT_IMPLEMENTED &&
            status != STATUS_INSUFFICIENT_STORAGE);
}

int objstore_http_error(const struct objstore_exchange *x)
{
    if (x->may_succeed_later || objstore_http_is_passing(0, x->status))
        return ERR_BUSY;
    if (x->status == STATUS_NOT_FOUND)
        return ERR_NOT_FOUND;
    if (x->status == STATUS_FORBIDDEN || x->status == STATUS_UNAUTHORIZED)
        return ERR_DENIED;
    return ERR_PROTOCOL;
}

bool objstore_pause(uint64_t ms, const struct objstore_limits *l)
{
    const uint64_t now_ns = env_now_ns(l->env), ns = ms * ENV_MS_NS;
    if (l->deadline_ns == 0 || l->deadline_ns > now_ns + ns)
        return env_job_sleep(l->env, ns, l->cancel);
    if (l->deadline_ns > now_ns)
        (void)env_job_sleep(l->env, l->deadline_ns - now_ns, l->cancel);
    return false;
}

/* The more of an upload a failure would discard, the longer an outage it waits for. */
uint64_t objstore_attempts(const struct objstore_exchange *x)
{
    return x->parts_done < ATTEMPTS_MAX - ATTEMPTS ? ATTEMPTS + x->parts_done : ATTEMPTS_MAX;
}

int objstore_http_repeat(int (*once)(void *ctx), void *ctx, struct objstore_exchange *x,
                         const struct objstore_limits *l)
{
    uint64_t pause_ms = PAUSE_MS, received = 0;
    int rc = 0;
    for (unsigned attempt = 1;; attempt++) {
        atomic_uint *stalls = rc == ERR_TIMEOUT ? l->stalls : NULL;
        if (stalls)
            atomic_fetch_add(stalls, 1);
        rc = once(ctx);
        if (stalls)
            atomic_fetch_sub(stalls, 1);
        if (!objstore_http_is_passing(rc, x->status) && !(rc == 0 && x->may_succeed_later))
            return rc;
        if (x->download && x->download->most > received) {
            received = x->download->most;
            pause_ms = PAUSE_MS;
            env_warn(l->env, "restore", "the download was interrupted after %llu bytes",
                     (unsigned long long)received);
        }
        if ((attempt >= objstore_attempts(x) && received == 0) ||
            !objstore_pause(pause_ms + env_random_u64(l->env) % pause_ms, l))
            return rc;
        if (pause_ms < PAUSE_MAX_MS)
            pause_ms = 2 * pause_ms;
    }
}
