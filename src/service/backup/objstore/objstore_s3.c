/* objstore_s3.c — requests to Amazon S3 and compatible servers.
 *
 *   up to part_size    PUT object
 *   larger             POST ?uploads ─► PUT ?partNumber=N&uploadId=U … ─► POST ?uploadId=U
 *                                           └── failure: DELETE ?uploadId=U
 *
 * An object becomes visible with the last request, so a failure never replaces a good backup.
 * Each request is repeated separately (objstore_http_repeat). The server compares each body with
 * its SHA-256 and its MD5. The last request has the condition: If-Match, or If-None-Match for a new
 * object. The CRC32C of the whole object is stored as metadata, which downloads are compared with. */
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
    JOIN_PART_MS = 100,    /* a server can need minutes to join the parts */
    CONFLICT_ATTEMPTS = 3, /* of a whole upload in parts */
};
static const char checksum_header[] = "x-amz-meta-x-rqlite-auto-backup-hash";

/* ---- address --------------------------------------------------------------------------------- */

static bool is_number_address(const char *host) /* with a port or without */
{
    struct in_addr v4;
    char copy[64];

    return host[0] == '[' || (text_copy(copy, sizeof(copy), slice_of(host, strcspn(host, ":"))) &&
                              inet_pton(AF_INET, copy, &v4) == 1);
}

/* A wildcard certificate covers only one label. */
static bool can_be_in_host(const char *bucket, bool tls)
{
    const size_t len = strlen(bucket);

    return len >= 3 && len <= 63 &&
           strspn(bucket, "abcdefghijklmnopqrstuvwxyz0123456789-.") == len &&
           !(tls && strchr(bucket, '.'));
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
    bool in_path =
        s->s3.path_style || is_number_address(host) || !can_be_in_host(s->s3.bucket, tls);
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
    const struct objstore_put *creates;    /* the object that the request begins; NULL: none */
    struct objstore_checksum checksum;     /* of that object */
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
    struct call c = {.s = s,
                     .l = l,
                     .why = why,
                     .key = key,
                     .x = {.method = method, .checksum_header = checksum_header}};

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

static void header_add_if_set(struct objstore_exchange *x, const char *name, const char *value)
{
    if (value && value[0] != '\0')
        objstore_header_add(x, name, value);
}

/* They are in the order of their names, for the signature. */
static void headers_set(struct call *c, const char *host, const char *time, const char *token)
{
    struct objstore_exchange *x = &c->x;

    x->header_count = 0;
    header_add_if_set(x, "content-md5", c->md5);
    objstore_header_add(x, "host", host);
    if (c->expected && !c->expected->exists)
        objstore_header_add(x, "if-none-match", "*");
    else if (c->expected)
        header_add_if_set(x, "if-match", c->expected->version);
    header_add_if_set(x, "range", c->range ? c->range : objstore_download_range(x->download));
    objstore_header_add(x, "x-amz-content-sha256", c->hash);
    objstore_header_add(x, "x-amz-date", time);
    if (c->creates && c->creates->mark) {
        const struct objstore_mark *mark = c->creates->mark;
        c->checksum = objstore_checksum_of(c->creates->sum);
        objstore_header_add(x, "x-amz-meta-x-rqlite-auto-backup-cluster", mark->cluster);
        objstore_header_add(x, checksum_header, c->checksum.text);
        objstore_header_add(x, "x-amz-meta-x-rqlite-auto-backup-id", mark->id);
    }
    header_add_if_set(x, "x-amz-security-token", token);
    if (c->creates) { /* S3 refuses these headers in other requests */
        header_add_if_set(x, "x-amz-server-side-encryption", c->s->s3.encryption);
        header_add_if_set(x, "x-amz-server-side-encryption-aws-kms-key-id", c->s->s3.kms_key);
    }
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

static int call_send(struct call *c)
{
    struct arena arena;

    arena_init(&arena, OBJSTORE_CONFIG_MAX);
    int rc = call_prepare(c, &arena);
    if (rc == 0)
        rc = objstore_http(&c->x, c->l, c->why);
    arena_fini(&arena);
    if (rc == 0 && !c->range)
        objstore_s3_status_correct(&c->x);
    return rc;
}

/* Looks for keys again, and returns true if it finds others than those of the last attempt. */
static bool keys_renew(struct call *c)
{
    struct objstore_keys keys;

    c->s->s3.keys.renew_s = 0;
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

static void text_append_encoded(void *out, struct slice text)
{
    http_percent_encode(out, text, false);
}

/* Returns 0 if the server executed the request. */
static int call_run(struct call *c)
{
    int rc = c->query.failed ? c->query.failed : objstore_http_repeat(call_attempt, c, &c->x, c->l);
    if (rc != 0)
        return rc;
    if (c->range && c->x.status == STATUS_PARTIAL_CONTENT)
        return 0;
    if (c->x.status == STATUS_OK ||
        (c->x.status == STATUS_NO_CONTENT && strcmp(c->x.method, "GET") != 0))
        return 0;
    return objstore_s3_refusal(c->s, c->key, &c->x, c->expected != NULL, c->why);
}

/* name: with its '=', and after a '&' unless it is the first. An empty value adds nothing. */
static void parameter_add(struct call *c, const char *name, const char *value)
{
    if (value[0] == '\0')
        return;
    (void)buf_append_str(&c->query, name);
    http_percent_encode(&c->query, slice_str(value), false);
}

/* A call that reads an object, or the version that it had at the chosen time. */
static struct call read_of(struct objstore *s, const char *method, const char *name,
                           const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, method, name, l, why);

    parameter_add(&c, "versionId=", objstore_versions_id(&s->s3.versions, name));
    return c;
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
    struct call c = read_of(s, "HEAD", name, l, why);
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
    c.creates = p;
    c.expected = s->unconditional ? NULL : p->expected;
    return call_end(&c, put_range(&c, p->file, 0, p->bytes));
}

struct parts {
    struct objstore *s;
    const struct objstore_put *p;
    const struct objstore_limits *l;
    struct err_text *why;
    struct buf upload;            /* "uploadId=…", encoded */
    struct buf list;              /* XML for the last request */
    struct objstore_found before; /* the object, directly before the last request */
    bool has_conflict;            /* that request has met another one for the object */
};

static int parts_begin(struct parts *m)
{
    struct call c = call_of(m->s, "POST", m->p->name, m->l, m->why);
    (void)buf_append_str(&c.query, "uploads=");
    c.creates = m->p;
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

/* If an earlier response was lost, the server does not know the upload any more. So after a failure,
 * the object is checked. It must have changed, because a damaged one can have the same mark. */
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
    m->has_conflict = c.x.status == STATUS_CONFLICT;
    rc = call_end(&c, rc);
    if (rc == 0 || rc == ERR_CANCELED)
        return rc;
    struct err_text ignored;
    struct objstore_found now;
    bool done = s3_stat(m->s, m->p->name, &now, m->l, &ignored) == 0 &&
                objstore_mark_equal(&now.mark, m->p->mark) &&
                !objstore_is_unchanged(&now, &m->before);
    return done ? 0 : rc;
}

/* The parts can take hours, and some servers ignore the condition of the last request. */
static int object_compare(struct parts *m, uint64_t count)
{
    struct call c = call_of(m->s, "HEAD", m->p->name, m->l, m->why);

    c.x.parts_done = count;
    int rc = stat_run(&c, &m->before);
    if (rc == 0 && m->p->expected && !objstore_is_unchanged(&m->before, m->p->expected))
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

static int put_parts(struct parts *m)
{
    const struct objstore *s = m->s;
    const struct objstore_put *p = m->p;
    uint64_t least = (p->bytes + PARTS_MAX - 1) / PARTS_MAX;
    uint64_t part = least > s->part_bytes ? least : s->part_bytes;
    uint32_t number = 0;
    buf_init(&m->upload, URL_MAX / 2);
    buf_init(&m->list, 8 * 1024 * 1024);
    (void)buf_append_str(
        &m->list, "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">");
    int rc = parts_begin(m);
    bool begun = rc == 0;
    for (uint64_t at = 0; rc == 0 && at < p->bytes; at += part)
        rc = part_put(m, ++number, at, p->bytes - at < part ? p->bytes - at : part);
    if (rc == 0)
        rc = object_compare(m, number);
    if (rc == 0)
        rc = parts_end(m, number);
    if (rc != 0 && begun)
        parts_drop(m);
    buf_fini(&m->upload);
    buf_fini(&m->list);
    return rc;
}

/* After a conflict, S3 requires a new upload of all parts. */
static int s3_put(struct objstore *s, const struct objstore_put *p, const struct objstore_limits *l,
                  struct err_text *why)
{
    if (p->bytes <= s->part_bytes)
        return put_whole(s, p, l, why);
    for (int attempt = 1;; attempt++) {
        struct parts m = {.s = s, .p = p, .l = l, .why = why};
        const int rc = put_parts(&m);
        if (rc == 0 || !m.has_conflict || attempt == CONFLICT_ATTEMPTS)
            return rc;
    }
}

/* ---- reading --------------------------------------------------------------------------------- */

static int s3_get(struct objstore *s, const char *name, struct objstore_download *d,
                  struct err_text *why)
{
    struct call c = read_of(s, "GET", name, &d->limits, why);
    c.x.download = d;
    return call_end(&c, call_run(&c));
}

static int s3_get_prepare(struct objstore *s, const char *name, struct objstore_exchange *x,
                          struct arena *a, const struct objstore_limits *l, struct err_text *why)
{
    struct call *c = arena_alloc(a, sizeof(*c)); /* a header refers to its hash */

    if (!c)
        return ERR_NOMEM;
    *c = read_of(s, "GET", name, l, why);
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

/* Writes an empty object if it has an ETag that no object has. ERR_STALE: the server checks that. */
static int put_with_false_condition(struct objstore *s, const char *name,
                                    const struct objstore_limits *l, struct err_text *why)
{
    static const struct objstore_found other = {.exists = true,
                                                .version = "\"00000000000000000000000000000000\""};
    struct call c = call_of(s, "PUT", name, l, why);

    c.creates = &(struct objstore_put){.name = name};
    c.expected = s->unconditional ? NULL : &other;
    return call_end(&c, put_range(&c, NULL, 0, 0));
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

/* ListObjectsV2. 500 long keys fit into OBJSTORE_ANSWER_MAX. XML cannot carry all characters, so without
 * the encoding one such key would hide all others. */
static int s3_list(struct objstore *s, struct objstore_selection selection, struct buf *token,
                   struct objstore_visitor v, const struct objstore_limits *l, struct err_text *why)
{
    struct call c = call_of(s, "GET", "", l, why);

    if (buf_len(token) > 0) {
        (void)buf_append_str(&c.query, "continuation-token=");
        http_percent_encode(&c.query, buf_slice(token), false);
        (void)buf_append_byte(&c.query, '&');
    }
    (void)buf_append_str(&c.query,
                         "delimiter=%2F&encoding-type=url&list-type=2&max-keys=500&prefix=");
    http_percent_encode(&c.query, slice_str(selection.prefix), false);
    parameter_add(&c, "&start-after=", buf_len(token) == 0 ? selection.first : "");
    const int rc = call_run(&c);
    return call_end(&c, rc ? rc : objstore_s3_page_read(buf_slice(&c.x.answer), token, v, why));
}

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

static int amazon_open(struct objstore *s, struct objstore_profile *profile)
{
    struct buf url;

    buf_init(&url, OBJSTORE_DESTINATION_MAX);
    objstore_profile_amazon_url(profile, OBJSTORE_SERVICE_S3, s->s3.region, &url);
    s->s3.endpoint = text_keep(&s->arena, &url);
    const int rc = url.failed;
    buf_fini(&url);
    return rc || s->s3.endpoint ? rc : ERR_NOMEM;
}

/* Completes the region and the endpoint from the settings that AWS programs share. */
static int endpoint_find(struct objstore *s, struct objstore_profile *profile, struct err_text *why)
{
    const char *given = s->s3.endpoint;
    const char *shared = text_or(env_variable(s->env, "AWS_REGION"),
                                 objstore_profile_value(profile, "AWS_DEFAULT_REGION", "region"));
    const char *region = text_or(s->s3.region, text_or(shared, "us-east-1"));
    int rc = 0;

    s->s3.region = arena_dup(&s->arena, region, strlen(region));
    if (!s->s3.region)
        return ERR_NOMEM;
    if (given[0] == '\0')
        rc = objstore_profile_endpoint(profile, OBJSTORE_SERVICE_S3, &given, why);
    if (rc == 0 && given[0] == '\0')
        rc = amazon_open(s, profile);
    else if (rc == 0)
        rc = objstore_endpoint_parse(given, &s->arena, &s->s3.endpoint, why);
    if (rc != 0)
        return rc;
    if ((size_t)snprintf(s->destination, sizeof(s->destination), "%s/%s/%s",
                         given[0] == '\0' ? "s3:/" : s->s3.endpoint, s->s3.bucket,
                         s->s3.path) >= sizeof(s->destination))
        return err_set(why, ERR_TOO_BIG, "bucket and path are too long");
    return 0;
}

static int endpoint_open(struct objstore *s, struct err_text *why)
{
    struct objstore_profile profile;

    objstore_profile_init(&profile, s->env);
    const int rc = endpoint_find(s, &profile, why);
    objstore_profile_fini(&profile);
    return rc;
}

static int encryption_check(const struct objstore *s, const struct json_value *sub,
                            struct err_text *why)
{
    const char *kind = s->s3.encryption, *key = s->s3.kms_key;
    const bool uses_kms = strcmp(kind, "aws:kms") == 0 || strcmp(kind, "aws:kms:dsse") == 0;

    if (kind[0] != '\0' && !uses_kms && strcmp(kind, "AES256") != 0)
        return config_refuse(why, sub, "server_side_encryption",
                             "server_side_encryption must be AES256, aws:kms or aws:kms:dsse");
    if (key[0] != '\0' && !uses_kms)
        return config_refuse(
            why, sub, "sse_kms_key_id",
            "sse_kms_key_id needs the server_side_encryption aws:kms or aws:kms:dsse");
    if (key[strcspn(key, " \t\r\n")] != '\0') /* it is sent as a header */
        return config_refuse(why, sub, "sse_kms_key_id",
                             "sse_kms_key_id must not contain white space");
    return 0;
}

static int s3_open(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                   struct err_text *why)
{
    s->s3.id = config_text(sub, "access_key_id");
    s->s3.secret = config_text(sub, "secret_access_key");
    s->s3.region = config_text(sub, "region");
    s->s3.bucket = config_text(sub, "bucket");
    s->s3.path = config_text(sub, "path");
    s->s3.endpoint = config_text(sub, "endpoint");
    s->s3.path_style = config_bool(sub, "force_path_style");
    s->s3.encryption = config_text(sub, "server_side_encryption");
    s->s3.kms_key = config_text(sub, "sse_kms_key_id");
    if (s->s3.bucket[0] == '\0' || s->s3.path[0] == '\0')
        return config_refuse(why, sub, NULL, "bucket and path are required");
    s->name = s->s3.path;
    int rc = encryption_check(s, sub, why);
    rc = rc ? rc : endpoint_open(s, why);
    /* Amazon would refuse only the first large upload. Other servers have their own rules. */
    if (rc == 0 && use == OBJSTORE_BACKUP &&
        slice_begins_with(slice_str(s->destination), "s3://") &&
        (s->part_bytes < UINT64_C(5) << 20 || s->part_bytes > UINT64_C(5) << 30))
        return config_refuse(why, sub, "part_size",
                             "part_size must be from 5 MiB to 5 GiB for Amazon S3");
    return rc;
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
    {.name = "server_side_encryption", .type = CONFIG_TEXT},
    {.name = "sse_kms_key_id", .type = CONFIG_TEXT},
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
