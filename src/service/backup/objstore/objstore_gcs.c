/* objstore_gcs.c — requests to Google Cloud Storage, with its JSON API and the key file of a
 * service account.
 *
 *   signed statement (JWT, RS256) ─► token URL ─► access token, valid for an hour ─► requests
 *
 * The token URL is from the key file. It is Google's, except in tests. */
#include "objstore_int.h"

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
static const char boundary[] = "rqlited-3c9d1f7a5e8b2046";

/* ---- access token ---------------------------------------------------------------------------- */

/* base64url without padding (RFC 7515 §2) */
static int base64url_put(struct buf *out, struct slice bytes)
{
    size_t at = buf_len(out);

    if (base64_append(out, bytes))
        return out->failed;
    for (uint8_t *text = out->data + out->start; at < buf_len(out) && text[at] != '='; at++)
        text[at] = text[at] == '+' ? '-' : text[at] == '/' ? '_' : text[at];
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
    mem_free(s->gcs.token);
    const size_t cap = strlen(text) + sizeof("Bearer ");
    s->gcs.token = rc == 0 ? mem_alloc(cap) : NULL;
    if (s->gcs.token)
        (void)snprintf(s->gcs.token, cap, "Bearer %s", text);
    else if (rc == 0)
        rc = ERR_NOMEM;
    s->gcs.token_until_s = now_s + (life_s > 0 ? life_s : TOKEN_LIFE_S) - TOKEN_MARGIN_S;
    arena_fini(&a);
    return rc;
}

static int refused(const struct objstore_exchange *x, struct err_text *why)
{
    const struct slice text = buf_slice(&x->answer);
    int rc = x->status == STATUS_NOT_FOUND             ? ERR_NOT_FOUND
             : x->status == STATUS_PRECONDITION_FAILED ? ERR_STALE
             : x->status == STATUS_UNAUTHORIZED        ? ERR_DENIED
                                                       : ERR_PROTOCOL;
    return err_set(why, rc, "%s %.*s: status %ld: %.*s", x->method, (int)strcspn(x->url, "?"),
                   x->url, x->status, (int)(text.len < 200 ? text.len : 200),
                   text.len ? (const char *)text.data : "");
}

static int token_get(struct objstore *s, const struct objstore_limits *l, struct err_text *why)
{
    int64_t now_s = env_wall_ns(l->env) / (int64_t)ENV_S_NS;
    struct objstore_exchange x = {.method = "POST", .url = s->gcs.token_url};
    struct buf form;
    if (s->gcs.token && now_s < s->gcs.token_until_s)
        return 0;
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
    if (rc == 0)
        rc = x.status == STATUS_OK ? token_keep(s, buf_slice(&x.answer), now_s, why)
                                   : refused(&x, why);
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
};

/* Begins the URL with that of an object, or with that of all objects if name is NULL. */
static void call_init(struct call *c, struct objstore *s, const char *method, const char *name,
                      const struct objstore_limits *l, struct err_text *why)
{
    *c = (struct call){.s = s, .l = l, .why = why, .x.method = method};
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

static int call_once(void *ctx)
{
    struct call *c = ctx;
    int rc = token_get(c->s, c->l, c->why);
    if (rc != 0)
        return rc;
    c->x.header_count = 0;
    const char *range = objstore_download_range(c->x.download);
    if (range)
        objstore_header_add(&c->x, "range", range);
    if (c->x.body.head.len > 0)
        objstore_header_add(&c->x, "content-type",
                            "multipart/related; boundary=rqlited-3c9d1f7a5e8b2046");
    objstore_header_add(&c->x, "authorization", c->s->gcs.token);
    rc = objstore_http(&c->x, c->l, c->why);
    if (rc == 0 && c->x.status == STATUS_UNAUTHORIZED)
        c->s->gcs.token_until_s = 0;
    return rc;
}

static int call_run(struct call *c)
{
    c->x.url = text_terminate(&c->url);
    if (c->url.failed)
        return c->url.failed;
    int rc = objstore_http_repeat(call_once, c, &c->x, c->l);
    return rc == 0 && c->x.status != STATUS_OK ? refused(&c->x, c->why) : rc;
}

/* ---- the object ------------------------------------------------------------------------------ */

/* The first part of multipart/related, and the head of the second. */
static int head_make(const struct objstore_put *p, struct buf *out)
{
    struct json_writer w;
    (void)buf_printf(out, "--%s\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n",
                     boundary);
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    json_put_text(&w, "name", p->name);
    json_key_str(&w, "metadata");
    json_object_begin(&w);
    json_put_text(&w, "rqlite-auto-backup-id", p->mark->id);
    json_put_text(&w, "rqlite-auto-backup-cluster", p->mark->cluster);
    json_object_end(&w);
    json_object_end(&w);
    (void)buf_printf(out, "\r\n--%s\r\nContent-Type: application/octet-stream\r\n\r\n", boundary);
    return out->failed;
}

static int gcs_put(struct objstore *s, const struct objstore_put *p,
                   const struct objstore_limits *l, struct err_text *why)
{
    struct call c;
    struct buf head;
    char tail[64];
    (void)snprintf(tail, sizeof(tail), "\r\n--%s--\r\n", boundary);
    buf_init(&head, TEXT_MAX);
    call_init(&c, s, "POST", NULL, l, why);
    int rc = head_make(p, &head);
    (void)buf_append_str(&c.url, "?uploadType=multipart");
    if (p->expected) { /* generation 0: there is no object */
        (void)buf_append_str(&c.url, "&ifGenerationMatch=");
        http_percent_encode(&c.url, slice_str(p->expected->exists ? p->expected->version : "0"),
                            false);
    }
    c.x.body.head = buf_slice(&head);
    c.x.body.file = p->file;
    c.x.body.len = p->bytes;
    c.x.body.tail = slice_str(tail);
    if (rc == 0)
        rc = call_run(&c);
    buf_fini(&head);
    return call_end(&c, rc);
}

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
    out->hidden = c.x.status == STATUS_FORBIDDEN;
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

static int gcs_remove(struct objstore *s, const char *name, const struct objstore_limits *l,
                      struct err_text *why)
{
    struct call c;
    call_init(&c, s, "DELETE", name, l, why);
    int rc = call_run(&c);
    return call_end(&c, c.x.status == STATUS_NO_CONTENT ? 0 : rc);
}

/* {"items": [{"name": …}, …], "nextPageToken": …} */
static int page_read(struct slice json, struct buf *token, struct objstore_visitor v)
{
    struct arena a;

    arena_init(&a, 2 * OBJSTORE_ANSWER_MAX);
    const struct json_value *root = json_value_parse(json, &a);
    for (const struct json_value *o = json_first(json_member(root, "items")); o; o = o->next)
        v.visit(v.ctx, json_member_text(o, "name"));
    int rc = root ? buf_append_slice(token, json_member_text(root, "nextPageToken")) : ERR_PROTOCOL;
    arena_fini(&a);
    return rc;
}

static int gcs_list(struct objstore *s, const char *folder, struct buf *token,
                    struct objstore_visitor v, const struct objstore_limits *l,
                    struct err_text *why)
{
    struct call c;
    call_init(&c, s, "GET", NULL, l, why);
    (void)buf_append_str(&c.url,
                         "?fields=items(name),nextPageToken&maxResults=500&delimiter=%2F&prefix=");
    http_percent_encode(&c.url, slice_str(folder), false);
    if (buf_len(token) > 0) {
        (void)buf_append_str(&c.url, "&pageToken=");
        http_percent_encode(&c.url, buf_slice(token), false);
    }
    buf_truncate(token, 0);
    int rc = call_run(&c);
    if (rc == 0)
        rc = page_read(buf_slice(&c.x.answer), token, v);
    return call_end(&c, rc);
}

/* ---- configuration --------------------------------------------------------------------------- */

static int account_read(struct objstore *s, const char *path, struct err_text *why)
{
    struct buf text;
    buf_init(&text, 2 * OBJSTORE_CONFIG_MAX);
    int rc = env_file_load(s->env, path, &text, NULL);
    if (rc != 0)
        (void)err_set(why, rc, "failed to read credentials file %s: %s", path, err_text_of(rc));
    struct json_fields f = {.arena = &s->arena, .why = why, .rc = rc};
    const struct json_value *root = json_fields_parse(&f, buf_slice(&text));
    s->gcs.email = json_field_text(&f, root, "client_email");
    s->gcs.private_key = json_field_text(&f, root, "private_key");
    s->gcs.token_url = text_or(json_field_text(&f, root, "token_uri"), token_url);
    buf_fini(&text);
    if (s->gcs.email[0] == '\0' || s->gcs.private_key[0] == '\0')
        return json_fields_fail(&f, path, "is not the key file of a service account");
    return f.rc;
}

static int gcs_open(struct objstore *s, const struct json_value *sub, enum objstore_use use,
                    struct err_text *why)
{
    struct json_fields f = {.arena = &s->arena, .why = why};

    (void)use;
    s->gcs.bucket = json_field_text(&f, sub, "bucket");
    s->gcs.name = json_field_text(&f, sub, "name");
    s->gcs.endpoint =
        text_or(json_field_text(&f, sub, "endpoint"), "https://storage.googleapis.com");
    const char *credentials = json_field_text(&f, sub, "credentials_path");
    if (f.rc != 0)
        return f.rc;
    if (s->gcs.bucket[0] == '\0' || s->gcs.name[0] == '\0')
        return err_set(why, ERR_INVALID, "bucket and name are required");
    size_t len = strlen(s->gcs.endpoint);
    if (s->gcs.endpoint[len - 1] == '/')
        s->gcs.endpoint = arena_dup(&s->arena, s->gcs.endpoint, len - 1);
    if (!s->gcs.endpoint)
        return ERR_NOMEM;
    (void)snprintf(s->destination, sizeof(s->destination), "gs://%s/%s", s->gcs.bucket,
                   s->gcs.name);
    s->name = s->gcs.name;
    return account_read(s, credentials, why);
}

const struct objstore_kind objstore_gcs = {
    "gcs",      "sub.bucket sub.name sub.endpoint sub.credentials_path",
    gcs_open,   gcs_put,
    gcs_stat,   gcs_get,
    gcs_remove, gcs_list};
