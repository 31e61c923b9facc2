/* objstore_gcs.c — requests to Google Cloud Storage, with its JSON API and the key file of a
 * service account.
 *
 *   signed statement (JWT, RS256) ─► token URL ─► access token, valid for an hour ─► requests
 *
 * The token URL is from the key file. It is Google's, except in tests.
 *
 *   up to part_size    POST ?uploadType=multipart
 *   larger             POST ?uploadType=resumable ─► URL of a session ─► PUT for each part
 *
 * An object becomes visible with its last byte, and only if it has the CRC32C in its metadata
 * (https://docs.cloud.google.com/storage/docs/data-validation). The server discards an abandoned
 * session. */
#include "objstore_int.h"

#include <inttypes.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <rq/json.h>
#include <rq/json/fields.h>
#include <rq/util/base64.h>
#include <rq/util/text.h>
#include <stdio.h>

enum {
    TEXT_MAX = 64 * 1024,
    TOKEN_LIFE_S = 60 * 60,
    TOKEN_MARGIN_S = 2 * 60,
};
static const char token_url[] = "https://oauth2.googleapis.com/token";
static const char scope[] = "https://www.googleapis.com/auth/devstorage.read_write";
static const char checksum_header[] = "x-goog-hash";
#define JSON_TYPE "application/json; charset=UTF-8"
#define OBJECT_TYPE "application/octet-stream"

/* ---- access token ---------------------------------------------------------------------------- */

/* base64url without padding (RFC 7515 §2) */
static int base64url_put(struct buf *out, struct slice bytes)
{
    size_t at = buf_len(out);

    if (base64_append(out, bytes))
        return out->failed;
    for (uint8_t *text = out->data + out->start; at < buf_len(out) && text[at] != '='; at++) {
        if (text[at] == '+')
            text[at] = '-';
        else if (text[at] == '/')
            text[at] = '_';
    }
    buf_truncate(out, at);
    return 0;
}

static void claims_put(const struct objstore *s, int64_t now_s, struct buf *out)
{
    struct json_writer w;
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "iss", s->gcs.email);
    json_put_text(&w, "scope", scope);
    json_put_text(&w, "aud", s->gcs.token_url);
    json_put_i64(&w, "iat", now_s);
    json_put_i64(&w, "exp", now_s + TOKEN_LIFE_S);
    json_object_end(&w);
}

static int rsa_sign(const char *pem, struct slice text, struct buf *signature)
{
    BIO *bio = BIO_new_mem_buf(pem, -1);
    EVP_PKEY *key = bio ? PEM_read_bio_PrivateKey(bio, NULL, NULL, NULL) : NULL;
    EVP_MD_CTX *md = EVP_MD_CTX_new();
    size_t len = key ? (size_t)EVP_PKEY_get_size(key) : 0;
    uint8_t *to = buf_reserve(signature, len + 1);
    int rc = key ? ERR_NOMEM : ERR_INVALID;
    if (key && md && to && EVP_DigestSignInit(md, NULL, EVP_sha256(), NULL, key) == 1 &&
        EVP_DigestSign(md, to, &len, text.data, text.len) == 1) {
        buf_commit(signature, len);
        rc = 0;
    }
    EVP_MD_CTX_free(md);
    EVP_PKEY_free(key);
    BIO_free(bio);
    return rc;
}

/* grant_type=…&assertion=header.claims.signature */
static int form_make(const struct objstore *s, int64_t now_s, struct buf *form)
{
    static const char grant[] =
        "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=";
    struct buf part;
    buf_init(&part, TEXT_MAX);
    (void)buf_append_str(form, grant);
    (void)base64url_put(form, slice_str("{\"alg\":\"RS256\",\"typ\":\"JWT\"}"));
    (void)buf_append_byte(form, '.');
    claims_put(s, now_s, &part);
    (void)base64url_put(form, buf_slice(&part));
    const struct slice all = buf_slice(form);
    size_t skip = sizeof(grant) - 1;
    int rc = part.failed ? part.failed : form->failed;
    buf_reset(&part, TEXT_MAX);
    if (rc == 0)
        rc = rsa_sign(s->gcs.private_key, slice_of(all.data + skip, all.len - skip), &part);
    (void)buf_append_byte(form, '.');
    if (rc == 0)
        rc = base64url_put(form, buf_slice(&part));
    buf_fini(&part);
    return rc ? rc : form->failed;
}

static int token_keep(struct objstore *s, struct slice answer, int64_t now_s, struct err_text *why)
{
    struct arena a;
    struct json_fields f = {.arena = &a, .why = why};
    int64_t life_s = 0;
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    const struct json_value *root = json_fields_parse(&f, answer);
    const char *text = json_field_text(&f, root, "access_token");
    int rc = f.rc;
    (void)json_value_i64(json_field(root, "expires_in"), &life_s);
    if (rc == 0 && text[0] == '\0')
        rc = err_set(why, ERR_PROTOCOL, "%s gave no access token", s->gcs.token_url);
    const size_t cap = strlen(text) + sizeof("Bearer ");
    char *token = rc == 0 ? mem_alloc(cap) : NULL;
    if (token) {
        (void)snprintf(token, cap, "Bearer %s", text);
        mem_free(s->gcs.token);
        s->gcs.token = token;
        s->gcs.token_until_s = now_s + (life_s > 0 ? life_s : TOKEN_LIFE_S);
    }
    arena_fini(&a);
    return token || rc ? rc : ERR_NOMEM;
}

/* Returns rc, and describes the response in `why`. */
static int failure_of(const struct objstore_exchange *x, int rc, struct err_text *why)
{
    const struct slice text = buf_slice(&x->answer);

    return err_set(why, rc, "%s %.*s: status %ld: %.*s", x->method, (int)strcspn(x->url, "?"),
                   x->url, x->status, (int)(text.len < 200 ? text.len : 200),
                   text.len ? (const char *)text.data : "");
}

/* One attempt. After ERR_UNREACHABLE, the request that needs the token is repeated, and with it this one. */
static int token_get(struct objstore *s, const struct objstore_limits *l, struct err_text *why)
{
    int64_t now_s = env_wall_ns(l->env) / (int64_t)ENV_S_NS;
    struct objstore_exchange x = {.method = "POST", .url = s->gcs.token_url};
    struct buf form;
    buf_init(&form, TEXT_MAX);
    buf_init(&x.answer, OBJSTORE_ANSWER_MAX);
    int rc = form_make(s, now_s, &form);
    if (rc != 0)
        (void)err_set(why, rc, "the private key of the service account cannot sign: %s",
                      err_text_of(rc));
    x.body.head = buf_slice(&form);
    objstore_header_add(&x, "content-type", "application/x-www-form-urlencoded");
    if (rc == 0)
        rc = objstore_http(&x, l, why);
    if (rc == 0 && x.status == STATUS_OK)
        rc = token_keep(s, buf_slice(&x.answer), now_s, why);
    else if (rc == 0)
        rc =
            failure_of(&x, objstore_http_error(&x) == ERR_BUSY ? ERR_UNREACHABLE : ERR_DENIED, why);
    buf_fini(&form);
    buf_fini(&x.answer);
    return rc;
}

/* ---- one request with the token -------------------------------------------------------------- */

struct call {
    struct objstore *s;
    const struct objstore_limits *l;
    struct err_text *why;
    struct objstore_exchange x;
    struct buf url;
    char content_type[80]; /* "": no body */
    char upload_bytes[24]; /* of the session that the request begins; "": none */
};

/* Begins the URL with that of an object, or with that of all objects if name is NULL. */
static void call_init(struct call *c, struct objstore *s, const char *method, const char *name,
                      const struct objstore_limits *l, struct err_text *why)
{
    *c = (struct call){
        .s = s, .l = l, .why = why, .x = {.method = method, .checksum_header = checksum_header}};
    buf_init(&c->x.answer, OBJSTORE_ANSWER_MAX);
    buf_init(&c->url, TEXT_MAX);
    (void)buf_printf(&c->url, "%s%s/storage/v1/b/", s->gcs.endpoint,
                     strcmp(method, "POST") == 0 ? "/upload" : "");
    http_percent_encode(&c->url, slice_str(s->gcs.bucket), false);
    (void)buf_append_str(&c->url, name ? "/o/" : "/o");
    http_percent_encode(&c->url, slice_str(text_or(name, "")), false);
}

/* Frees the call, and returns rc. */
static int call_end(struct call *c, int rc)
{
    buf_fini(&c->x.answer);
    buf_fini(&c->url);
    return rc;
}

static bool has_token(const struct objstore *s, int64_t for_s, const struct objstore_limits *l)
{
    return s->gcs.token && env_wall_ns(l->env) / (int64_t)ENV_S_NS + for_s < s->gcs.token_until_s;
}

/* The key of the account may have been replaced since the last token. If no new token is given, the
 * present one is used as long as it is valid. */
static int token_renew(struct objstore *s, const struct objstore_limits *l, struct err_text *why)
{
    if (has_token(s, TOKEN_MARGIN_S, l))
        return 0;
    if (s->credentials_renew)
        s->credentials_renew(s);
    const int rc = token_get(s, l, why);
    return rc != ERR_CANCELED && has_token(s, 0, l) ? 0 : rc;
}

/* Without Accept-Encoding, Google unpacks an object that is stored with the encoding gzip. The response
 * then has no length, and its checksum is that of other bytes. */
static void media_headers_add(struct objstore_exchange *x)
{
    objstore_header_add(x, "accept-encoding", "gzip");
}

static int call_send(struct call *c)
{
    int rc = token_renew(c->s, c->l, c->why);
    if (rc != 0)
        return rc;
    c->x.header_count = 0;
    const char *range = objstore_download_range(c->x.download);
    if (range)
        objstore_header_add(&c->x, "range", range);
    if (c->x.download)
        media_headers_add(&c->x);
    if (c->content_type[0] != '\0')
        objstore_header_add(&c->x, "content-type", c->content_type);
    if (c->upload_bytes[0] != '\0')
        objstore_header_add(&c->x, "x-upload-content-length", c->upload_bytes);
    objstore_header_add(&c->x, "authorization", c->s->gcs.token);
    rc = objstore_http(&c->x, c->l, c->why);
    if (rc == 0 && c->x.status == STATUS_UNAUTHORIZED)
        c->s->gcs.token_until_s = 0;
    /* A limit of the rate can have the status of a missing permission. */
    if (rc == 0 && c->x.status == STATUS_FORBIDDEN)
        c->x.may_succeed_later = text_contains(buf_slice(&c->x.answer), "ateLimitExceeded\"");
    return rc;
}

/* A token can be revoked, or expire by another clock. */
static int call_attempt(void *ctx)
{
    struct call *c = ctx;
    const int rc = call_send(c);

    return rc == 0 && c->x.status == STATUS_UNAUTHORIZED ? call_send(c) : rc;
}

static int refused(const struct objstore_exchange *x, struct err_text *why)
{
    if (x->status == STATUS_PRECONDITION_FAILED)
        return failure_of(x, ERR_STALE, why);
    /* After a download, ERR_NOSPC means that the local disk is full. */
    if (x->status == STATUS_INSUFFICIENT_STORAGE && strcmp(x->method, "GET") != 0)
        return failure_of(x, ERR_NOSPC, why);
    return failure_of(x, objstore_http_error(x), why);
}

static int call_run(struct call *c)
{
    c->x.url = text_terminate(&c->url);
    if (c->url.failed)
        return c->url.failed;
    int rc = objstore_http_repeat(call_attempt, c, &c->x, c->l);
    return rc == 0 && c->x.status != STATUS_OK ? refused(&c->x, c->why) : rc;
}

/* ---- uploads --------------------------------------------------------------------------------- */

/* The JSON API has checksums without a prefix. */
static const char *value_of(const struct objstore_checksum *c)
{
    return c->text + strlen(OBJSTORE_CHECKSUM_PREFIX);
}

static void metadata_put(const struct objstore_put *p, struct buf *out)
{
    const struct objstore_checksum checksum = objstore_checksum_of(p->sum);
    struct json_writer w;
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "name", p->name);
    json_put_text(&w, "crc32c", value_of(&checksum));
    json_key_str(&w, "metadata");
    json_object_begin(&w);
    json_put_text(&w, "rqlite-auto-backup-id", p->mark->id);
    json_put_text(&w, "rqlite-auto-backup-cluster", p->mark->cluster);
    json_object_end(&w);
    json_object_end(&w);
}

/* The content must not contain the boundary (RFC 2046 §5.1.1), so that is chosen at random when the
 * content is fixed. If they matched nevertheless, the checksum would fail the upload. */
static int put_whole(struct call *c, const struct objstore_put *p, struct buf *head)
{
    const uint64_t high = env_random_u64(c->l->env), low = env_random_u64(c->l->env);
    char boundary[2 * 16 + 1], tail[sizeof(boundary) + 8];

    (void)snprintf(boundary, sizeof(boundary), "%016" PRIx64 "%016" PRIx64, high, low);
    (void)snprintf(c->content_type, sizeof(c->content_type), "multipart/related; boundary=%s",
                   boundary);
    (void)snprintf(tail, sizeof(tail), "\r\n--%s--\r\n", boundary);
    (void)buf_printf(head, "--%s\r\nContent-Type: " JSON_TYPE "\r\n\r\n", boundary);
    metadata_put(p, head);
    (void)buf_printf(head, "\r\n--%s\r\nContent-Type: " OBJECT_TYPE "\r\n\r\n", boundary);
    c->x.body = (struct env_fetch_body){
        .head = buf_slice(head), .file = p->file, .len = p->bytes, .tail = slice_str(tail)};
    const int rc = head->failed ? head->failed : call_run(c);
    c->x.body = (struct env_fetch_body){.len = 0};
    return rc;
}

struct session {
    struct call *call;
    const struct objstore_put *p;
    uint64_t stored; /* bytes that the server has confirmed */
    uint64_t sent;   /* end of the last part */
    bool unsure;     /* the server may have more than `stored` */
    char range[80];
};

/* Sends the next part, or after a failure asks what has arrived. The URL is the authorization. */
static int part_once(void *ctx)
{
    struct session *u = ctx;
    struct call *c = u->call;
    const uint64_t left = u->unsure ? 0 : u->p->bytes - u->stored;
    const uint64_t len = left < c->s->part_bytes ? left : c->s->part_bytes;
    if (len == 0) {
        (void)snprintf(u->range, sizeof(u->range), "bytes */%" PRIu64, u->p->bytes);
    } else {
        u->sent = u->stored + len;
        (void)snprintf(u->range, sizeof(u->range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64,
                       u->stored, u->sent - 1, u->p->bytes);
    }
    u->unsure = true;
    c->x.body = (struct env_fetch_body){.file = u->p->file, .offset = u->stored, .len = len};
    c->x.header_count = 0;
    objstore_header_add(&c->x, "content-range", u->range);
    objstore_header_add(&c->x, "content-type", OBJECT_TYPE);
    return objstore_http(&c->x, c->l, c->why);
}

/* Reads from the header Range how many bytes the server has; it is missing until there is one.
 * Returns false if that is more than was sent, or less than the server has confirmed before. */
static bool stored_update(struct session *u, struct slice range)
{
    uint64_t last = 0;
    u->unsure = false;
    if (range.len == 0)
        return u->stored == 0;
    if (!text_take(&range, "bytes=0-") || !text_number(range, INT64_MAX, &last) ||
        last >= u->sent || last + 1 < u->stored)
        return false;
    u->stored = last + 1;
    return true;
}

static int parts_send(struct session *u)
{
    enum { FRUITLESS_PAUSE_MS = 5000 };
    struct call *c = u->call;
    for (uint64_t fruitless = 0; fruitless < objstore_attempts(&c->x);) {
        const uint64_t before = u->stored;
        int rc = objstore_http_repeat(part_once, u, &c->x, c->l);
        if (rc != 0)
            return rc;
        if (u->sent == u->p->bytes && (c->x.status == STATUS_OK || c->x.status == STATUS_CREATED))
            return 0;
        if (c->x.status != STATUS_RESUME_INCOMPLETE)
            return refused(&c->x, c->why);
        if (!stored_update(u, slice_str(c->x.range)))
            return err_set(c->why, ERR_PROTOCOL, "the server has confirmed a wrong range of bytes");
        c->x.parts_done = u->stored / c->s->part_bytes;
        fruitless = u->stored > before ? 0 : fruitless + 1;
        /* An overloaded server refuses the parts, but answers the questions between them. */
        if (fruitless > 1 && !objstore_pause(FRUITLESS_PAUSE_MS, c->l))
            break;
    }
    return err_set(c->why, ERR_TIMEOUT, "the upload makes no progress after %" PRIu64 " bytes",
                   u->stored);
}

static int put_parts(struct call *c, const struct objstore_put *p, struct buf *head)
{
    struct session u = {.call = c, .p = p};
    struct buf url;
    buf_init(&url, TEXT_MAX);
    metadata_put(p, head);
    (void)snprintf(c->upload_bytes, sizeof(c->upload_bytes), "%" PRIu64, p->bytes);
    (void)text_copy(c->content_type, sizeof(c->content_type), slice_str(JSON_TYPE));
    c->x.body.head = buf_slice(head);
    c->x.location = &url;
    int rc = head->failed ? head->failed : call_run(c);
    c->x.location = NULL;
    c->x.method = "PUT";
    c->x.url = text_terminate(&url);
    if (rc == 0)
        rc = url.failed;
    if (rc == 0 && c->x.url[0] == '\0')
        rc = err_set(c->why, ERR_PROTOCOL, "the server began an upload without a Location");
    if (rc == 0)
        rc = parts_send(&u);
    buf_fini(&url);
    return rc;
}

/* The last response describes the new object. A gateway can send the status 200 with another body, and an
 * emulator may not verify checksums. */
static int stored_check(const struct call *c, const struct objstore_put *p)
{
    const struct objstore_checksum checksum = objstore_checksum_of(p->sum);
    struct arena a;
    struct json_fields f = {.arena = &a};

    arena_init(&a, OBJSTORE_ANSWER_MAX);
    const struct json_value *root = json_fields_parse(&f, buf_slice(&c->x.answer));
    const char *stored = json_field_text(&f, root, "crc32c");
    const bool differs = stored[0] != '\0' && strcmp(stored, value_of(&checksum)) != 0;
    arena_fini(&a);
    if (f.rc != 0)
        return err_set(c->why, f.rc == ERR_NOMEM ? f.rc : ERR_PROTOCOL,
                       "%.200s: the response does not confirm the upload", p->name);
    if (differs)
        return err_set(c->why, ERR_IO, "%.200s: the server has stored other bytes than were sent",
                       p->name);
    return 0;
}

static int gcs_put(struct objstore *s, const struct objstore_put *p,
                   const struct objstore_limits *l, struct err_text *why)
{
    const bool whole = p->bytes <= s->part_bytes;
    struct call c;
    struct buf head;
    buf_init(&head, TEXT_MAX);
    call_init(&c, s, "POST", NULL, l, why);
    (void)buf_printf(&c.url, "?uploadType=%s", whole ? "multipart" : "resumable");
    if (p->expected) { /* generation 0: there is no object */
        (void)buf_append_str(&c.url, "&ifGenerationMatch=");
        http_percent_encode(&c.url, slice_str(p->expected->exists ? p->expected->version : "0"),
                            false);
    }
    if (text_or(s->gcs.kms_key, NULL)) {
        (void)buf_append_str(&c.url, "&kmsKeyName=");
        http_percent_encode(&c.url, slice_str(s->gcs.kms_key), false);
    }
    int rc = whole ? put_whole(&c, p, &head) : put_parts(&c, p, &head);
    buf_fini(&head);
    return call_end(&c, rc ? rc : stored_check(&c, p));
}

/* ---- other requests -------------------------------------------------------------------------- */

static int found_read(struct slice json, struct objstore_found *out, struct err_text *why)
{
    struct arena a;
    struct json_fields f = {.arena = &a, .why = why};

    arena_init(&a, OBJSTORE_ANSWER_MAX);
    const struct json_value *root = json_fields_parse(&f, json);
    (void)text_copy(out->version, sizeof(out->version),
                    slice_str(json_field_text(&f, root, "generation")));
    out->mark = objstore_mark_read(&f, json_field(root, "metadata"), "rqlite-auto-backup-id",
                                   "rqlite-auto-backup-cluster");
    if (!text_number(json_member_text(root, "size"), INT64_MAX, &out->bytes))
        out->bytes = 0;
    out->exists = f.rc == 0;
    arena_fini(&a);
    return f.rc;
}

static int gcs_stat(struct objstore *s, const char *name, struct objstore_found *out,
                    const struct objstore_limits *l, struct err_text *why)
{
    struct call c;
    call_init(&c, s, "GET", name, l, why);
    int rc = call_run(&c);
    if (rc == 0)
        rc = found_read(buf_slice(&c.x.answer), out, why);
    out->hidden = c.x.status == STATUS_FORBIDDEN && !c.x.may_succeed_later;
    return call_end(&c, out->hidden || c.x.status == STATUS_NOT_FOUND ? 0 : rc);
}

static int gcs_get(struct objstore *s, const char *name, struct objstore_download *d,
                   struct err_text *why)
{
    struct call c;
    call_init(&c, s, "GET", name, &d->limits, why);
    (void)buf_append_str(&c.url, "?alt=media");
    c.x.download = d;
    return call_end(&c, call_run(&c));
}

static int gcs_get_prepare(struct objstore *s, const char *name, struct objstore_exchange *x,
                           struct arena *a, const struct objstore_limits *l, struct err_text *why)
{
    struct call c;
    call_init(&c, s, "GET", name, l, why);
    (void)buf_append_str(&c.url, "?alt=media");
    const int rc = c.url.failed ? c.url.failed : token_renew(s, l, why);
    if (rc != 0)
        return call_end(&c, rc);
    const char *token = arena_dup(a, s->gcs.token, strlen(s->gcs.token));
    *x = (struct objstore_exchange){.method = "GET",
                                    .url = arena_dup(a, buf_slice(&c.url).data, buf_len(&c.url)),
                                    .checksum_header = checksum_header};
    media_headers_add(x);
    objstore_header_add(x, "authorization", token);
    return call_end(&c, token && x->url ? 0 : ERR_NOMEM);
}

static int gcs_remove(struct objstore *s, const char *name, const struct objstore_limits *l,
                      struct err_text *why)
{
    struct call c;
    call_init(&c, s, "DELETE", name, l, why);
    int rc = call_run(&c);
    return call_end(&c, c.x.status == STATUS_NO_CONTENT ? 0 : rc);
}

/* {"items": [{"name": …}, …], "nextPageToken": …} */
static int page_read(struct slice json, struct buf *token, struct objstore_visitor v,
                     struct err_text *why)
{
    struct arena a;

    arena_init(&a, 2 * OBJSTORE_ANSWER_MAX);
    const struct json_value *root = json_value_parse(json, &a);
    for (const struct json_value *o = json_first(json_member(root, "items")); o; o = o->next)
        v.visit(v.ctx, json_member_text(o, "name"));
    const bool is_list = root && root->kind == JSON_VALUE_OBJECT && !json_member(root, "error") &&
                         buf_append_slice(token, json_member_text(root, "nextPageToken")) == 0;
    arena_fini(&a);
    if (is_list)
        return 0;
    return err_set(why, ERR_EOF,
                   "the server sent an incomplete list of objects, or memory is short");
}

static int gcs_list(struct objstore *s, struct objstore_selection selection, struct buf *token,
                    struct objstore_visitor v, const struct objstore_limits *l,
                    struct err_text *why)
{
    struct call c;
    call_init(&c, s, "GET", NULL, l, why);
    (void)buf_append_str(&c.url,
                         "?fields=items(name),nextPageToken&maxResults=500&delimiter=%2F&prefix=");
    http_percent_encode(&c.url, slice_str(selection.prefix), false);
    if (selection.first[0] != '\0') {
        (void)buf_append_str(&c.url, "&startOffset=");
        http_percent_encode(&c.url, slice_str(selection.first), false);
    }
    if (buf_len(token) > 0) {
        (void)buf_append_str(&c.url, "&pageToken=");
        http_percent_encode(&c.url, buf_slice(token), false);
    }
    buf_truncate(token, 0);
    int rc = call_run(&c);
    if (rc == 0)
        rc = page_read(buf_slice(&c.x.answer), token, v, why);
    return call_end(&c, rc);
}

/* ---- configuration --------------------------------------------------------------------------- */

/* The file is Google's, so it has more keys than these. */
static int account_read(struct objstore *s, const char *path, struct err_text *why)
{
    const struct json_value *root = NULL;
    struct err_text reason = {""};
    struct buf text;

    buf_init(&text, 2 * OBJSTORE_CONFIG_MAX);
    int rc = env_file_load(s->env, path, &text, NULL);
    if (rc == 0)
        rc = config_parse(buf_slice(&text), NULL, &s->arena, &root, &reason);
    buf_wipe(&text);
    if (rc != 0)
        return err_set(why, rc, "failed to read credentials file %s: %s", path,
                       text_or(reason.text, err_text_of(rc)));
    struct json_fields f = {.arena = &s->arena, .why = why};
    s->gcs.email = json_field_text(&f, root, "client_email");
    s->gcs.private_key = json_field_text(&f, root, "private_key");
    s->gcs.token_url = text_or(json_field_text(&f, root, "token_uri"), token_url);
    if (s->gcs.email[0] == '\0' || s->gcs.private_key[0] == '\0')
        return json_fields_fail(&f, path, "is not the key file of a service account");
    return f.rc;
}

/* projects/P/locations/L/keyRings/R/cryptoKeys/K. Google uses the primary version, so none may follow. */
static bool is_kms_key(struct slice name)
{
    static const char *const labels[] = {"projects/", "locations/", "keyRings/", "cryptoKeys/"};

    if (name.data[name.len - 1] == '/')
        return false;
    for (size_t i = 0; i < sizeof(labels) / sizeof(labels[0]); i++)
        if (!text_take(&name, labels[i]) || text_cut(&name, '/').len == 0)
            return false;
    return name.len == 0;
}

static int gcs_open(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                    struct err_text *why)
{
    s->gcs.bucket = config_text(sub, "bucket");
    s->gcs.name = config_text(sub, "name");
    s->gcs.endpoint = text_or(config_text(sub, "endpoint"), "https://storage.googleapis.com");
    const char *credentials = config_text(sub, "credentials_path");
    s->gcs.kms_key = config_text(sub, "kms_key_name");
    if (s->gcs.kms_key[0] != '\0' && !is_kms_key(slice_str(s->gcs.kms_key)))
        return config_refuse(
            why, sub, "kms_key_name",
            "kms_key_name must have the form projects/P/locations/L/keyRings/R/cryptoKeys/K");
    if (s->gcs.bucket[0] == '\0' || s->gcs.name[0] == '\0')
        return config_refuse(why, sub, NULL, "bucket and name are required");
    /* Google would refuse only the first large upload. Other servers have their own rules. */
    if (use == OBJSTORE_BACKUP && strstr(s->gcs.endpoint, ".googleapis.com") &&
        s->part_bytes % (UINT64_C(256) * 1024) != 0)
        return config_refuse(why, sub, "part_size",
                             "part_size must be a multiple of 262144 (256 KiB)");
    const int rc = objstore_endpoint_parse(s->gcs.endpoint, &s->arena, &s->gcs.endpoint, why);
    if (rc != 0)
        return rc;
    (void)snprintf(s->destination, sizeof(s->destination), "gs://%s/%s", s->gcs.bucket,
                   s->gcs.name);
    s->name = s->gcs.name;
    return account_read(s, credentials, why);
}

static const struct config_key sub_keys[] = {
    {.name = "bucket", .type = CONFIG_TEXT},
    {.name = "name", .type = CONFIG_TEXT},
    {.name = "endpoint", .type = CONFIG_TEXT},
    {.name = "credentials_path", .type = CONFIG_TEXT},
    {.name = "project_id", .type = CONFIG_TEXT}, /* no request for an object needs it */
    {.name = "part_size", .type = CONFIG_INTEGER},
    {.name = "kms_key_name", .type = CONFIG_TEXT},
    {},
};

const struct objstore_kind objstore_gcs = {
    .type = "gcs",
    .keys = sub_keys,
    .open = gcs_open,
    .put = gcs_put,
    .stat = gcs_stat,
    .get = gcs_get,
    .get_prepare = gcs_get_prepare,
    .remove = gcs_remove,
    .list = gcs_list,
};
