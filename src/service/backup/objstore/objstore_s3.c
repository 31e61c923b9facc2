/* objstore_s3.c — requests to Amazon S3 and compatible servers.
 *
 *   up to part_size    PUT object
 *   larger             POST ?uploads ─► PUT ?partNumber=N&uploadId=U … ─► POST ?uploadId=U
 *                                           └── failure: DELETE ?uploadId=U
 *
 * An object becomes visible with the last request, so a failure never replaces a good backup.
 * Each request is repeated separately (objstore_http_repeat). The server compares each body with
 * its hash. The last request has the condition: If-Match, or If-None-Match for a new object. */
#include "objstore_int.h"

#include <arpa/inet.h>
#include <rq/util/crc.h>
#include <rq/util/prng.h>
#include <rq/util/text.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

enum {
    RANGE_BYTES = 4 * 1024 * 1024,
    PARTS_MAX = 10000, /* of the protocol */
    URL_MAX = 16 * 1024,
    ABORT_LIMIT_S = 2,
    JOIN_PART_MS = 100, /* a server can need minutes to join the parts */
};

/* ---- address --------------------------------------------------------------------------------- */

static bool is_number_address(const char *host) /* with a port or without */
{
    struct in_addr v4;
    char copy[64];

    return host[0] == '[' || (text_copy(copy, sizeof(copy), slice_of(host, strcspn(host, ":"))) &&
                              inet_pton(AF_INET, copy, &v4) == 1);
}

struct address {
    struct buf url;    /* without the query */
    struct buf host;   /* as in the header Host */
    struct slice path; /* in url */
};

/* "https://bucket.host/key", or "https://host/bucket/key" */
static int address_of(const struct objstore *s, const char *key, struct address *a)
{
    const char *scheme_end = strstr(s->s3.endpoint, "://");
    const char *host = scheme_end + 3;
    size_t host_len = strcspn(host, "/");
    bool tls = strncmp(s->s3.endpoint, "https", 5) == 0;
    bool in_path = s->s3.path_style || is_number_address(host) ||
                   (tls && strchr(s->s3.bucket, '.')); /* a wildcard covers only one label */
    buf_init(&a->url, URL_MAX);
    buf_init(&a->host, URL_MAX);
    if (!in_path)
        (void)buf_printf(&a->host, "%s.", s->s3.bucket);
    (void)buf_append(&a->host, host, host_len);
    (void)buf_append(&a->url, s->s3.endpoint, (size_t)(host - s->s3.endpoint));
    (void)buf_append_str(&a->url, text_terminate(&a->host));
    size_t path_at = buf_len(&a->url);
    /* a path of the endpoint, without '/' at its end. */
    (void)buf_append_str(&a->url, host + host_len);
    if (in_path) {
        (void)buf_append_byte(&a->url, '/');
        http_percent_encode(&a->url, slice_str(s->s3.bucket), false);
    }
    (void)buf_append_byte(&a->url, '/');
    http_percent_encode(&a->url, slice_str(key), true);
    int rc = a->url.failed ? a->url.failed : a->host.failed;
    if (rc == 0)
        a->path = slice_of(buf_slice(&a->url).data + path_at, buf_len(&a->url) - path_at);
    return rc;
}

/* ---- one signed request ---------------------------------------------------------------------- */

struct call {
    struct objstore *s;
    const struct objstore_limits *l;
    struct err_text *why;
    const char *key;
    struct buf query;                      /* sorted, each name with '=' */
    const struct objstore_mark *mark;      /* stored with the object; NULL: none */
    const struct objstore_found *expected; /* the condition; NULL: none */
    const char *range;                     /* RFC 9110 §14.2; NULL: the whole object */
    char hash[OBJSTORE_HASH_HEX];
    char md5[OBJSTORE_MD5_TEXT]; /* of an upload, which Object Lock requires; "": none */
    uint64_t keys_hash;          /* of the keys that have signed the last attempt */
    struct objstore_exchange x;
};

/* Frees the call, and returns rc. */
static int call_end(struct call *c, int rc)
{
    buf_fini(&c->query);
    buf_fini(&c->x.answer);
    return rc;
}

static struct call call_of(struct objstore *s, const char *method, const char *key,
                           const struct objstore_limits *l, struct err_text *why)
{
    struct call c = {.s = s, .l = l, .why = why, .key = key, .x.method = method};

    buf_init(&c.query, URL_MAX);
    buf_init(&c.x.answer, OBJSTORE_ANSWER_MAX);
    objstore_hash(slice_of(NULL, 0), c.hash);
    return c;
}

/* Returns a copy in the arena, or NULL. */
static const char *text_keep(struct arena *arena, const struct buf *text)
{
    return text->failed ? NULL : arena_dup(arena, buf_slice(text).data, buf_len(text));
}

static void headers_set(struct call *c, const char *host, const char *time, const char *token)
{
    struct objstore_exchange *x = &c->x;

    x->header_count = 0;
    if (c->md5[0] != '\0')
        objstore_header_add(x, "content-md5", c->md5);
    objstore_header_add(x, "host", host);
    if (c->expected && !c->expected->exists)
        objstore_header_add(x, "if-none-match", "*");
    else if (c->expected && c->expected->version[0] != '\0')
        objstore_header_add(x, "if-match", c->expected->version);
    const char *range = c->range ? c->range : objstore_download_range(x->download);
    if (range)
        objstore_header_add(x, "range", range);
    objstore_header_add(x, "x-amz-content-sha256", c->hash);
    objstore_header_add(x, "x-amz-date", time);
    if (c->mark) {
        objstore_header_add(x, "x-amz-meta-x-rqlite-auto-backup-cluster", c->mark->cluster);
        objstore_header_add(x, "x-amz-meta-x-rqlite-auto-backup-id", c->mark->id);
    }
    if (token[0] != '\0')
        objstore_header_add(x, "x-amz-security-token", token);
}

/* Sets the URL and the headers of c->x. Their texts are in c and in the arena. */
static int call_sign(struct call *c, struct address *a, const struct objstore_keys *keys,
                     struct arena *arena)
{
    struct objstore_exchange *x = &c->x;
    const char *host = text_keep(arena, &a->host);
    const char *token = arena_dup(arena, keys->token, strlen(keys->token));
    char *time = arena_alloc(arena, OBJSTORE_TIME_MAX);
    struct buf text;

    if (!host || !token || !time)
        return ERR_NOMEM;
    objstore_time_text(env_wall_ns(c->l->env), time);
    headers_set(c, host, time, token);
    const struct objstore_signed request = {
        .method = x->method,
        .path = a->path,
        .query = buf_slice(&c->query),
        .headers = x->headers,
        .header_count = x->header_count,
        .payload_hash = c->hash,
        .time = time,
        .region = c->s->s3.region,
        .service = "s3",
    };
    buf_init(&text, URL_MAX);
    const int rc = objstore_sign(&request, keys, &text);
    const char *authorization = text_keep(arena, &text);
    buf_fini(&text);
    objstore_header_add(x, "authorization", authorization);
    (void)buf_append_str(&a->url, buf_len(&c->query) > 0 ? "?" : "");
    (void)buf_append_slice(&a->url, buf_slice(&c->query));
    x->url = text_keep(arena, &a->url);
    if (rc != 0 || a->url.failed)
        return rc ? rc : a->url.failed;
    return authorization && x->url ? 0 : ERR_NOMEM;
}

static int keys_get(struct call *c, struct objstore_keys *keys)
{
    struct objstore *s = c->s;

    *keys = (struct objstore_keys){s->s3.id, s->s3.secret, ""};
    if (keys->id[0] != '\0' && keys->secret[0] != '\0')
        return 0;
    const int rc = objstore_keys_find(&s->s3.keys, s->s3.region, c->l, c->why);
    *keys = s->s3.keys.keys;
    return rc == ERR_NOT_FOUND ? ERR_DENIED : rc; /* callers would take it for a missing object */
}

static uint64_t keys_hash(const struct objstore_keys *keys)
{
    const uint64_t hash = prng_hash(0, keys->id, strlen(keys->id));

    return prng_hash(prng_hash(hash, keys->secret, strlen(keys->secret)), keys->token,
                     strlen(keys->token));
}

static int call_prepare(struct call *c, struct arena *arena)
{
    struct objstore_keys keys;
    struct address a;
    int rc = address_of(c->s, c->key, &a);

    if (rc == 0)
        rc = keys_get(c, &keys);
    if (rc == 0) {
        c->keys_hash = keys_hash(&keys);
        rc = call_sign(c, &a, &keys, arena);
    }
    buf_fini(&a.url);
    buf_fini(&a.host);
    return rc;
}

/* S3 reports a stalled body with status 400, and a failure to join parts with status 200. */
static void status_correct(struct objstore_exchange *x)
{
    const struct slice answer = buf_slice(&x->answer);
    if (strcmp(x->method, "GET") == 0) /* the answer may be a part of an object */
        return;
    if (text_contains(answer, "<Code>RequestTimeout<"))
        x->status = STATUS_REQUEST_TIMEOUT;
    if (x->status == STATUS_OK &&
        (text_contains(answer, "<Code>InternalError<") || text_contains(answer, "<Code>SlowDown<")))
        x->status = STATUS_SERVER_ERROR;
}

static int call_send(struct call *c)
{
    struct arena arena;

    arena_init(&arena, OBJSTORE_CONFIG_MAX);
    int rc = call_prepare(c, &arena);
    if (rc == 0)
        rc = objstore_http(&c->x, c->l, c->why);
    arena_fini(&arena);
    if (rc == 0)
        status_correct(&c->x);
    return rc;
}

/* Looks for keys again, and returns true if it finds others than those of the last attempt. */
static bool keys_renew(struct call *c)
{
    struct objstore_keys keys;

    c->s->s3.keys.known = false;
    if (c->s->credentials_renew)
        c->s->credentials_renew(c->s);
    return keys_get(c, &keys) == 0 && keys_hash(&keys) != c->keys_hash;
}

/* An expired token gets the status 400, and a response to HEAD has no body that would say so. */
static int call_attempt(void *ctx)
{
    struct call *c = ctx;
    const int rc = call_send(c);
    const bool may_have_old_keys = c->x.status == STATUS_BAD_REQUEST ||
                                   c->x.status == STATUS_UNAUTHORIZED ||
                                   c->x.status == STATUS_FORBIDDEN;

    return rc == 0 && may_have_old_keys && keys_renew(c) ? call_send(c) : rc;
}

/* AWS has no quotas, so other servers have their own codes: Ceph, NooBaa, and two of MinIO. */
static bool is_store_full(const struct objstore_exchange *x, const char *code)
{
    static const char *const codes[] = {"QuotaExceeded", "ObjectQuotaExceeded",
                                        "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull"};

    /* After a download, ERR_NOSPC means that the local disk is full. */
    if (strcmp(x->method, "PUT") != 0 && strcmp(x->method, "POST") != 0)
        return false;
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++)
        if (strcmp(code, codes[i]) == 0)
            return true;
    return x->status == STATUS_INSUFFICIENT_STORAGE;
}

/* `code` is the element Code of the response, or "". */
static int error_of_refusal(const struct call *c, const char *code)
{
    const long status = c->x.status;

    if (c->expected && status == STATUS_NOT_IMPLEMENTED)
        return ERR_NOT_SUPPORTED;
    if (c->expected &&
        (status == STATUS_PRECONDITION_FAILED || strcmp(code, "PreconditionFailed") == 0))
        return ERR_STALE;
    if (is_store_full(&c->x, code))
        return ERR_NOSPC;
    if (objstore_http_is_passing(0, status))
        return ERR_BUSY;
    if (status == STATUS_NOT_FOUND)
        return ERR_NOT_FOUND;
    if (status == STATUS_FORBIDDEN || status == STATUS_UNAUTHORIZED)
        return ERR_DENIED;
    return ERR_PROTOCOL;
}

/* Code and message of the server, if it sent some. */
static int refused(const struct call *c)
{
    const struct objstore_exchange *x = &c->x;
    struct arena a;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    const char *code = objstore_xml(buf_slice(&x->answer), "Code", &a);
    const char *message = objstore_xml(buf_slice(&x->answer), "Message", &a);
    const int rc = error_of_refusal(c, code);
    (void)err_set(c->why, rc, "%s %.200s: status %ld%s%.64s%s%.160s", x->method,
                  text_or(c->key, "the bucket"), x->status, code[0] ? ", " : "", code,
                  message[0] ? ": " : "", message);
    arena_fini(&a);
    return rc;
}

static void text_append(void *out, struct slice text)
{
    (void)buf_append_slice(out, text);
}

static void text_append_encoded(void *out, struct slice text)
{
    http_percent_encode(out, text, false);
}

static void element_found(void *found, struct slice text)
{
    *(bool *)found |= text.len > 0;
}

static void is_false(void *found, struct slice text)
{
    *(bool *)found = slice_equal_str(text, "false");
}

/* Returns 0 if the server executed the request. */
static int call_run(struct call *c)
{
    int rc = c->query.failed ? c->query.failed : objstore_http_repeat(call_attempt, c, &c->x, c->l);
    if (rc != 0)
        return rc;
    if (c->range && c->x.status == STATUS_PARTIAL_CONTENT)
        return 0;
    return c->x.status == STATUS_OK || c->x.status == STATUS_NO_CONTENT ? 0 : refused(c);
}

/* S3 also returns 403 for a missing object, if the account may not list the bucket. */
static int stat_run(struct call *c, struct objstore_found *out)
{
    int rc = call_run(c);
    *out = (struct objstore_found){.exists = rc == 0, .hidden = c->x.status == STATUS_FORBIDDEN};
    if (out->exists) {
        out->mark = c->x.mark;
        out->bytes = strtoull(c->x.length, NULL, 10);
        memcpy(out->version, c->x.etag, sizeof(out->version));
    }
    return call_end(c, out->hidden || c->x.status == STATUS_NOT_FOUND ? 0 : rc);
}

static int s3_stat(struct objstore *s, const char *name, struct objstore_found *out,
                   const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, "HEAD", name, l, why);
    return stat_run(&c, out);
}

/* ---- uploads --------------------------------------------------------------------------------- */

static int put_range(struct call *c, struct env_file *f, uint64_t offset, uint64_t len)
{
    c->x.body.file = f;
    c->x.body.offset = offset;
    c->x.body.len = len;
    int rc = objstore_hash_file(f, offset, len, c->hash, c->md5);
    return rc ? err_set(c->why, rc, "the backup cannot be read: %s", err_text_of(rc)) : call_run(c);
}

static int put_whole(struct objstore *s, const struct objstore_put *p,
                     const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, "PUT", p->name, l, why);
    c.mark = p->mark;
    c.expected = s->unconditional ? NULL : p->expected;
    return call_end(&c, put_range(&c, p->file, 0, p->bytes));
}

struct parts {
    struct objstore *s;
    const struct objstore_put *p;
    const struct objstore_limits *l;
    struct err_text *why;
    struct buf upload; /* "uploadId=…", encoded */
    struct buf list;   /* XML for the last request */
};

static int parts_begin(struct parts *m)
{
    struct call c = call_of(m->s, "POST", m->p->name, m->l, m->why);
    (void)buf_append_str(&c.query, "uploads=");
    c.mark = m->p->mark;
    int rc = call_run(&c);
    (void)buf_append_str(&m->upload, "uploadId=");
    size_t before = buf_len(&m->upload);
    (void)objstore_xml_each(buf_slice(&c.x.answer), "UploadId", text_append_encoded, &m->upload);
    if (rc == 0 && buf_len(&m->upload) == before)
        rc = err_set(m->why, ERR_PROTOCOL,
                     "the server began an upload in parts without an UploadId");
    return call_end(&c, rc ? rc : m->upload.failed);
}

static int part_put(struct parts *m, uint32_t number, uint64_t offset, uint64_t len)
{
    struct call c = call_of(m->s, "PUT", m->p->name, m->l, m->why);

    (void)buf_printf(&c.query, "partNumber=%u&", number);
    (void)buf_append_slice(&c.query, buf_slice(&m->upload));
    c.x.parts_done = number - 1;
    int rc = put_range(&c, m->p->file, offset, len);
    if (rc == 0)
        rc = buf_printf(&m->list, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>", number,
                        c.x.etag);
    return call_end(&c, rc);
}

/* The response can be an error with status 200. If an earlier response was lost, the server does
 * not know the upload any more. So check the object. */
static int parts_end(struct parts *m, uint64_t count)
{
    (void)buf_append_str(&m->list, "</CompleteMultipartUpload>");
    if (m->list.failed)
        return m->list.failed;
    struct call c = call_of(m->s, "POST", m->p->name, m->l, m->why);
    (void)buf_append_slice(&c.query, buf_slice(&m->upload));
    c.expected = m->s->unconditional ? NULL : m->p->expected;
    c.x.parts_done = count;
    c.x.work_ms = count * JOIN_PART_MS;
    c.x.body.head = buf_slice(&m->list);
    objstore_hash(c.x.body.head, c.hash);
    int rc = call_run(&c);
    bool has_error = false;
    (void)objstore_xml_each(buf_slice(&c.x.answer), "Code", element_found, &has_error);
    if (rc == 0 && has_error)
        rc = refused(&c);
    rc = call_end(&c, rc);
    if (rc == 0 || rc == ERR_CANCELED)
        return rc;
    struct err_text ignored;
    struct objstore_found now;
    bool done = s3_stat(m->s, m->p->name, &now, m->l, &ignored) == 0 &&
                objstore_mark_equal(&now.mark, m->p->mark);
    return done ? 0 : rc;
}

/* The parts can take hours, and some servers ignore the condition of the last request. */
static int object_compare(const struct parts *m, uint64_t count)
{
    struct call c = call_of(m->s, "HEAD", m->p->name, m->l, m->why);
    struct objstore_found now;

    c.x.parts_done = count;
    int rc = stat_run(&c, &now);
    if (rc == 0 && !objstore_is_unchanged(&now, m->p->expected))
        return err_set(m->why, ERR_STALE, "the object has changed during the upload");
    return rc;
}

/* Delete uploaded parts, which would cost money. Also done when the node stops. */
static void parts_drop(struct parts *m)
{
    static const atomic_bool continues = false;
    const struct objstore_limits l = {
        .env = m->l->env,
        .cancel = &continues,
        .deadline_ns = env_now_ns(m->l->env) + ABORT_LIMIT_S * ENV_S_NS,
    };
    struct err_text ignored;
    struct call c = call_of(m->s, "DELETE", m->p->name, &l, &ignored);
    (void)buf_append_slice(&c.query, buf_slice(&m->upload));
    (void)call_end(&c, call_run(&c));
}

static int put_parts(struct objstore *s, const struct objstore_put *p,
                     const struct objstore_limits *l, struct err_text *why)
{
    struct parts m = {.s = s, .p = p, .l = l, .why = why};
    uint64_t least = (p->bytes + PARTS_MAX - 1) / PARTS_MAX;
    uint64_t part = least > s->part_bytes ? least : s->part_bytes;
    uint32_t number = 0;
    buf_init(&m.upload, URL_MAX / 2);
    buf_init(&m.list, 8 * 1024 * 1024);
    (void)buf_append_str(
        &m.list, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
    int rc = parts_begin(&m);
    bool begun = rc == 0;
    for (uint64_t at = 0; rc == 0 && at < p->bytes; at += part)
        rc = part_put(&m, ++number, at, p->bytes - at < part ? p->bytes - at : part);
    if (rc == 0 && p->expected)
        rc = object_compare(&m, number);
    if (rc == 0)
        rc = parts_end(&m, number);
    if (rc != 0 && begun)
        parts_drop(&m);
    buf_fini(&m.upload);
    buf_fini(&m.list);
    return rc;
}

static int s3_put(struct objstore *s, const struct objstore_put *p, const struct objstore_limits *l,
                  struct err_text *why)
{
    return p->bytes <= s->part_bytes ? put_whole(s, p, l, why) : put_parts(s, p, l, why);
}

/* ---- reading --------------------------------------------------------------------------------- */

/* name: with its '=', and after a '&' unless it is the first. An empty value adds nothing. */
static void parameter_add(struct call *c, const char *name, const char *value)
{
    if (value[0] == '\0')
        return;
    (void)buf_append_str(&c->query, name);
    http_percent_encode(&c->query, slice_str(value), false);
}

static struct call get_of(struct objstore *s, const char *name, const struct objstore_limits *l,
                          struct err_text *why)
{
    struct call c = call_of(s, "GET", name, l, why);

    parameter_add(&c, "versionId=", objstore_versions_id(&s->s3.versions, name));
    return c;
}

static int s3_get(struct objstore *s, const char *name, struct objstore_download *d,
                  struct err_text *why)
{
    struct call c = get_of(s, name, &d->limits, why);
    c.x.download = d;
    return call_end(&c, call_run(&c));
}

static int s3_get_prepare(struct objstore *s, const char *name, struct objstore_exchange *x,
                          struct arena *a, const struct objstore_limits *l, struct err_text *why)
{
    struct call *c = arena_alloc(a, sizeof(*c)); /* a header refers to its hash */

    if (!c)
        return ERR_NOMEM;
    *c = get_of(s, name, l, why);
    const int rc = call_end(c, c->query.failed ? c->query.failed : call_prepare(c, a));
    *x = c->x;
    return rc;
}

/* Ranges need no temporary file. */
int objstore_s3_sum(struct objstore *s, const char *name, uint64_t bytes, uint32_t *sum,
                    const struct objstore_limits *l, struct err_text *why)
{
    char range[64];
    int rc = 0;
    struct objstore_limits limits = *l;
    struct call c = call_of(s, "GET", name, &limits, why);
    buf_init(&c.x.answer, RANGE_BYTES);
    c.range = range;
    *sum = 0;
    for (unsigned long long at = 0; rc == 0 && at < bytes; at += RANGE_BYTES) {
        (void)snprintf(range, sizeof(range), "bytes=%llu-%llu", at,
                       (bytes - at < RANGE_BYTES ? bytes : at + RANGE_BYTES) - 1);
        rc = call_run(&c);
        objstore_limits_renew(&limits);
        *sum = crc32c(*sum, buf_slice(&c.x.answer).data, buf_len(&c.x.answer));
    }
    return call_end(&c, rc);
}

static int s3_remove(struct objstore *s, const char *name, const struct objstore_limits *l,
                     struct err_text *why)
{
    struct call c = call_of(s, "DELETE", name, l, why);
    return call_end(&c, call_run(&c));
}

static void is_no_such_key(void *found, struct slice code)
{
    *(bool *)found = slice_equal_str(code, "NoSuchKey");
}

/* Writes an empty object if it has an ETag that no object has. ERR_STALE: the server checks that. */
static int put_with_false_condition(struct objstore *s, const char *name,
                                    const struct objstore_limits *l, struct err_text *why)
{
    static const struct objstore_found other = {.exists = true,
                                                .version = "\"00000000000000000000000000000000\""};
    struct call c = call_of(s, "PUT", name, l, why);
    bool key_is_missing = false; /* 404 is also the status for a missing bucket */

    c.expected = s->unconditional ? NULL : &other;
    int rc = put_range(&c, NULL, 0, 0);
    if (rc == ERR_NOT_FOUND)
        (void)objstore_xml_each(buf_slice(&c.x.answer), "Code", is_no_such_key, &key_is_missing);
    return call_end(&c, key_is_missing ? ERR_STALE : rc);
}

/* Some servers check If-Match only if the object exists, so a write that succeeds is repeated. */
int objstore_s3_put_falsely(struct objstore *s, const char *name, const struct objstore_limits *l,
                            struct err_text *why)
{
    struct err_text ignored;
    int rc = put_with_false_condition(s, name, l, why);

    if (rc != 0)
        return rc;
    rc = put_with_false_condition(s, name, l, why);
    (void)!s3_remove(s, name, l, &ignored);
    return rc;
}

/* ListObjectsV2. 500 long keys fit into OBJSTORE_ANSWER_MAX. */
static int s3_list(struct objstore *s, struct objstore_selection selection, struct buf *token,
                   struct objstore_visitor v, const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, "GET", "", l, why);

    if (buf_len(token) > 0) {
        (void)buf_append_str(&c.query, "continuation-token=");
        http_percent_encode(&c.query, buf_slice(token), false);
        (void)buf_append_byte(&c.query, '&');
    }
    (void)buf_append_str(&c.query, "delimiter=%2F&list-type=2&max-keys=500&prefix=");
    http_percent_encode(&c.query, slice_str(selection.prefix), false);
    parameter_add(&c, "&start-after=", buf_len(token) == 0 ? selection.first : "");
    int rc = call_run(&c);
    const struct slice xml = buf_slice(&c.x.answer);
    bool is_last = false;
    buf_truncate(token, 0);
    bool valid = rc == 0 && objstore_xml_each(xml, "IsTruncated", is_false, &is_last);
    if (valid && !is_last)
        valid = objstore_xml_each(xml, "NextContinuationToken", text_append, token) &&
                !token->failed && buf_len(token) > 0;
    /* Its root tells a list that cannot be parsed now from the response of a server that cannot
     * list at all. */
    if (rc == 0 && !(valid && objstore_xml_each(xml, "Key", v.visit, v.ctx)))
        rc = err_set(why, text_contains(xml, "<ListBucketResult") ? ERR_EOF : ERR_PROTOCOL,
                     "the server sent an incomplete list of objects, or memory is short");
    return call_end(&c, rc);
}

/* XML cannot carry all characters, so without the encoding one such key would hide all versions for ever. */
int objstore_s3_versions(struct objstore *s, const struct objstore_versions_query *q,
                         struct buf *out, const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, "GET", "", l, why);

    (void)buf_append_str(&c.query, q->omits_subfolders ? "delimiter=%2F&" : "");
    (void)buf_append_str(&c.query, "encoding-type=url");
    parameter_add(&c, "&key-marker=", q->key_marker);
    (void)buf_append_str(&c.query, "&max-keys=500");
    parameter_add(&c, "&prefix=", q->prefix);
    parameter_add(&c, "&version-id-marker=", q->version_marker);
    (void)buf_append_str(&c.query, "&versions=");
    const int rc = call_run(&c);
    buf_truncate(out, 0);
    return call_end(&c, rc ? rc : buf_append_slice(out, buf_slice(&c.x.answer)));
}

/* ---- configuration --------------------------------------------------------------------------- */

static int endpoint_open(struct objstore *s, struct err_text *why)
{
    const char *given =
        text_or(s->s3.endpoint, text_or(env_variable(s->env, "AWS_ENDPOINT_URL_S3"),
                                        env_variable_text(s->env, "AWS_ENDPOINT_URL")));
    char text[OBJSTORE_DESTINATION_MAX];
    size_t len;
    if (given[0] == '\0')
        len = (size_t)snprintf(text, sizeof(text), "https://s3.%s.amazonaws.com%s", s->s3.region,
                               strncmp(s->s3.region, "cn-", 3) == 0 ? ".cn" : "");
    else
        len = (size_t)snprintf(text, sizeof(text), "%s%s", strstr(given, "://") ? "" : "https://",
                               given);
    if (len >= sizeof(text))
        return err_set(why, ERR_TOO_BIG, "endpoint is too long");
    while (len > 0 && text[len - 1] == '/')
        text[--len] = '\0';
    if (strncmp(text, "http://", 7) != 0 && strncmp(text, "https://", 8) != 0)
        return err_set(why, ERR_INVALID, "endpoint %s is neither http:// nor https://", text);
    const char *at = given[0] == '\0' ? "s3:/" : text;
    if ((size_t)snprintf(s->destination, sizeof(s->destination), "%s/%s/%s", at, s->s3.bucket,
                         s->s3.path) >= sizeof(s->destination))
        return err_set(why, ERR_TOO_BIG, "bucket and path are too long");
    s->s3.endpoint = arena_dup(&s->arena, text, len);
    return s->s3.endpoint ? 0 : ERR_NOMEM;
}

static int s3_open(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                   struct err_text *why)
{
    struct json_fields f = {.arena = &s->arena, .why = why};
    (void)use;
    s->s3.id = json_field_text(&f, sub, "access_key_id");
    s->s3.secret = json_field_text(&f, sub, "secret_access_key");
    s->s3.region = json_field_text(&f, sub, "region");
    s->s3.bucket = json_field_text(&f, sub, "bucket");
    s->s3.path = json_field_text(&f, sub, "path");
    s->s3.endpoint = json_field_text(&f, sub, "endpoint");
    s->s3.path_style = json_field_bool(&f, sub, "force_path_style");
    if (f.rc != 0)
        return f.rc;
    if (s->s3.bucket[0] == '\0' || s->s3.path[0] == '\0')
        return config_refuse(why, sub, NULL, "bucket and path are required");
    if (s->s3.region[0] == '\0')
        s->s3.region = text_or(objstore_region_find(s->env, &s->arena), "us-east-1");
    s->name = s->s3.path;
    return endpoint_open(s, why);
}

static const struct config_key sub_keys[] = {
    {.name = "bucket", .type = CONFIG_TEXT},
    {.name = "path", .type = CONFIG_TEXT},
    {.name = "endpoint", .type = CONFIG_TEXT},
    {.name = "region", .type = CONFIG_TEXT},
    {.name = "access_key_id", .type = CONFIG_TEXT},
    {.name = "secret_access_key", .type = CONFIG_TEXT},
    {.name = "force_path_style", .type = CONFIG_BOOL},
    {.name = "part_size", .type = CONFIG_INTEGER},
    {},
};

const struct objstore_kind objstore_s3 = {
    .type = "s3",
    .keys = sub_keys,
    .open = s3_open,
    .put = s3_put,
    .stat = s3_stat,
    .get = s3_get,
    .get_prepare = s3_get_prepare,
    .remove = s3_remove,
    .list = s3_list,
};
