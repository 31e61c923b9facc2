/* sim_store_api.c — the HTTP interfaces of the store, with the one bucket "b":
 * https://docs.aws.amazon.com/AmazonS3/latest/API/ and
 * https://cloud.google.com/storage/docs/json_api/v1/objects. Lists have short pages. Each upload must have a
 * checksum, which is verified, and the configured key for encryption. */
#define _GNU_SOURCE /* memmem */
#include "sim_peers.h"
#include <inttypes.h>
#include <openssl/evp.h>
#include <rq/http.h>
#include <rq/json/tree.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/date.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <stdlib.h>

enum { PARAMS_MAX = 8, PAGE_OBJECTS = 25, KEY_LIFE_S = 305 };
#define HASH_HEADER "x-amz-meta-x-rqlite-auto-backup-hash"

struct call {
    struct sim *sim;
    struct sim_store *store;
    const struct sim_peer_request *request;
    struct sim_peer_response *out;
    struct arena arena;
    struct http_param params[PARAMS_MAX];
    uint32_t param_count;
    struct sim_object object; /* of the request: its name, id, cluster and checksum */
};

/* prefix: of the path, before the name of the object. */
static void call_init(struct call *c, struct sim *s, const struct sim_peer_request *r,
                      struct sim_peer_response *out, const char *prefix)
{
    struct slice name = slice_str(""), bad;
    struct err_text why;

    *c = (struct call){.sim = s, .store = &s->peers->store, .request = r, .out = out};
    arena_init(&c->arena, 1 << 20);
    int rc = http_query_parse(slice_str(r->query), &c->arena, c->params, PARAMS_MAX,
                              &c->param_count, &why);
    if (rc == 0 && strncmp(r->path, prefix, strlen(prefix)) == 0)
        rc =
            http_percent_decode(slice_str(r->path + strlen(prefix)), false, &c->arena, &name, &bad);
    sim_evaluated(s, SIM_N6);
    if (rc)
        sim_violate(s, SIM_N6, "the store got the invalid target %s?%s", r->path, r->query);
    else
        (void)snprintf(c->object.name, sizeof(c->object.name), "%.*s", (int)name.len,
                       (const char *)name.data);
}

/* Returns NULL if the request does not have it. */
static const char *param(struct call *c, const char *key)
{
    for (uint32_t i = 0; i < c->param_count; i++)
        if (slice_equal_str(c->params[i].key, key))
            return c->params[i].value.len
                       ? arena_dup(&c->arena, c->params[i].value.data, c->params[i].value.len)
                       : "";
    return NULL;
}

static bool is_method(const struct call *c, const char *method)
{
    return strcmp(c->request->method, method) == 0;
}

/* Returns true now and then, while the store is disturbed. */
static bool has_fault(const struct call *c)
{
    struct sim_peers *p = c->sim->peers;

    return p->all[0]->faults.slow_ns > 0 && prng_chance_ppm(&p->rng, 100000);
}

static void bit_flip(const struct call *c, struct buf *bytes)
{
    if (buf_len(bytes) > 0)
        bytes->data[bytes->start + prng_below(&c->sim->peers->rng, buf_len(bytes))] ^= 1;
}

/* Like the policy of a bucket. The stores of scripts and of the second site have none. */
static void encryption_check(const struct call *c, const char *name, const char *key)
{
    if (sim_store_is_remote(&c->sim->plan.services) &&
        !slice_begins_with(slice_str(name), SIM_SITE_FOLDER) &&
        !(key && strcmp(key, SIM_KMS_KEY) == 0))
        sim_violate(c->sim, SIM_N6, "%s is not encrypted with the configured key", name);
}

/* Calls put() for one page of the names with the prefix. after: the last name of the page before,
 * or NULL. Returns that name for the next page; NULL: this is the last one. */
static const char *page_put(struct call *c, const char *after,
                            void (*put)(struct buf *out, const char *name, bool first))
{
    const char *prefix = param(c, "prefix"), *last = NULL;
    const char *first = param(c, "startOffset"); /* of Google Cloud Storage */
    size_t count = 0;

    for (const struct sim_object *o = c->store->objects; o < c->store->objects + c->store->count;
         o++) {
        if (strncmp(o->name, prefix, strlen(prefix)) != 0 || (after && strcmp(o->name, after) <= 0))
            continue;
        if (first && strcmp(o->name, first) < 0)
            continue;
        if (count == PAGE_OBJECTS)
            return last;
        put(&c->out->body, last = o->name, count++ == 0);
    }
    return NULL;
}

/* ---- S3 -------------------------------------------------------------------------------------- */

static void xml_put(struct buf *out, const char *element, const char *text)
{
    (void)buf_printf(out, "<%s>", element);
    for (; *text; text++)
        (void)(*text == '&' ? buf_append_str(out, "&amp;") : buf_append_byte(out, (uint8_t)*text));
    (void)buf_printf(out, "</%s>", element);
}

static int s3_error(struct call *c, int status, const char *code)
{
    if (!is_method(c, "HEAD"))
        (void)buf_printf(&c->out->body, "<Error><Code>%s</Code></Error>", code);
    return status;
}

static void s3_name_put(struct buf *out, const char *name, bool first)
{
    (void)first;
    (void)buf_append_str(out, "<Contents><Key>");
    http_percent_encode(out, slice_str(name), true);
    (void)buf_append_str(out, "</Key></Contents>");
}

static int s3_list(struct call *c)
{
    struct buf *body = &c->out->body;

    if (!param(c, "encoding-type"))
        sim_violate(c->sim, SIM_N6, "a listing does not ask for encoded keys");
    if (has_fault(c))
        return s3_error(c, 200, "InternalError");
    (void)buf_append_str(body, "<ListBucketResult><EncodingType>url</EncodingType>");
    const char *token = param(c, "continuation-token");
    const char *next = page_put(c, token ? token : param(c, "start-after"), s3_name_put);
    xml_put(body, "IsTruncated", next ? "true" : "false");
    if (next)
        xml_put(body, "NextContinuationToken", next);
    (void)buf_append_str(body, "</ListBucketResult>");
    return 200;
}

static int s3_write(struct call *c, const struct sim_object *head, struct slice bytes)
{
    const char *match = sim_peer_header(c->request, "if-match");
    bool only_new = strcmp(sim_peer_header(c->request, "if-none-match"), "*") == 0;
    const struct sim_object *old = sim_store_find(c->store, head->name);

    if ((match[0] || only_new) && c->sim->plan.services.refuses_conditions)
        return s3_error(c, 501, "NotImplemented");
    if ((match[0] || only_new) && has_fault(c))
        return s3_error(c, 409, "ConditionalRequestConflict");
    if (match[0] && !old)
        return s3_error(c, 404, "NoSuchKey");
    if (old && (only_new || (match[0] && strtoull(match + 1, NULL, 16) != old->version)))
        return s3_error(c, 412, "PreconditionFailed");
    (void)buf_printf(&c->out->headers, "etag: \"%" PRIx64 "\"\n",
                     sim_store_put(c->sim, head, bytes)->version);
    return 200;
}

static struct sim_upload *upload_add(struct call *c)
{
    struct sim_store *store = c->store;

    store->uploads = realloc(store->uploads, (store->upload_count + 1) * sizeof(*store->uploads));
    ASSERT(store->uploads);
    struct sim_upload *u = &store->uploads[store->upload_count++];
    *u = (struct sim_upload){.object = c->object, .open = true};
    return u;
}

/* A part that has not arrived yet is empty. */
static struct buf *upload_part(struct sim_upload *u, size_t number)
{
    if (number >= u->part_count)
        u->parts = realloc(u->parts, (number + 1) * sizeof(*u->parts));
    ASSERT(u->parts);
    while (u->part_count <= number)
        buf_init(&u->parts[u->part_count++], SIZE_MAX);
    return &u->parts[number];
}

static int s3_upload_begin(struct call *c)
{
    (void)buf_printf(&c->out->body, "<Result><UploadId>%zu</UploadId></Result>",
                     c->store->upload_count);
    (void)upload_add(c);
    return 200;
}

static uint64_t part_version(const struct buf *part)
{
    return prng_hash(0, buf_slice(part).data, buf_len(part));
}

/* The object consists of the listed parts. A failure can come with status 200, and a conflict ends
 * the upload. */
static int s3_upload_end(struct call *c, struct sim_upload *u)
{
    const char *list = arena_dup(&c->arena, c->request->body.data, c->request->body.len);
    struct buf whole;
    unsigned number;
    uint64_t version;
    int status = 0;

    if (c->sim->plan.family[SIM_FAMILY_PEER] && !c->sim->faults_over &&
        prng_chance_ppm(&c->sim->peers->rng, 100000))
        return s3_error(c, 200, "InternalError");
    if (has_fault(c)) { /* the response ends while the server keeps the connection alive */
        (void)buf_append_str(&c->out->body, "  ");
        return 200;
    }
    buf_init(&whole, SIZE_MAX);
    while (status == 0 && (list = strstr(list + 1, "<Part>"))) {
        if (sscanf(list, "<Part><PartNumber>%u</PartNumber><ETag>\"%" SCNx64, &number, &version) ==
                2 &&
            number < u->part_count && version == part_version(&u->parts[number]))
            (void)buf_append_slice(&whole, buf_slice(&u->parts[number]));
        else
            status = s3_error(c, 400, "InvalidPart");
    }
    status = status ? status : s3_write(c, &u->object, buf_slice(&whole));
    u->open = status != 200 && status != 409;
    if (status == 200)
        (void)buf_append_str(&c->out->body, "<CompleteMultipartUploadResult/>");
    buf_fini(&whole);
    return status;
}

static int s3_upload(struct call *c, size_t id)
{
    struct sim_upload *u = id < c->store->upload_count ? &c->store->uploads[id] : NULL;

    if (!u || !u->open)
        return s3_error(c, 404, "NoSuchUpload");
    if (is_method(c, "POST"))
        return s3_upload_end(c, u);
    if (is_method(c, "DELETE")) {
        u->open = false;
        return 204;
    }
    size_t number = strtoul(param(c, "partNumber"), NULL, 10);
    ASSERT(number >= 1 && number <= 10000); /* the range of S3 */
    struct buf *part = upload_part(u, number);
    buf_truncate(part, 0);
    (void)buf_append_slice(part, c->request->body);
    (void)buf_printf(&c->out->headers, "etag: \"%" PRIx64 "\"\n", part_version(part));
    return 200;
}

/* Of the ranges, only "bytes=N-" is supported; a server may ignore any (RFC 9110 §14.2).
 * checksum_header: NULL if there is none. Bytes are damaged only if the client can notice it. */
static int object_send(struct call *c, const struct sim_object *o, const char *checksum_header)
{
    const char *range = sim_peer_header(c->request, "range");
    size_t from = range[0] && range[strlen(range) - 1] == '-'
                      ? strtoul(range + strlen("bytes="), NULL, 10)
                      : 0;

    if (from > 0 && from >= o->len)
        return 416;
    (void)buf_printf(&c->out->headers, "etag: \"%" PRIx64 "\"\ncontent-length: %zu\n", o->version,
                     o->len - from);
    if (from > 0)
        (void)buf_printf(&c->out->headers, "content-range: bytes %zu-%zu/%zu\n", from, o->len - 1,
                         o->len);
    if (is_method(c, "GET"))
        (void)buf_append(&c->out->body, o->bytes + from, o->len - from);
    if (checksum_header && o->checksum[0]) {
        (void)buf_printf(&c->out->headers, "%s: crc32c=%s\n", checksum_header, o->checksum);
        if (has_fault(c))
            bit_flip(c, &c->out->body);
    }
    if (c->store->broken_downloads > 0 && !range[0] && buf_len(&c->out->body) > 1) {
        c->store->broken_downloads--;
        c->store->broken_len = o->len;
        buf_truncate(&c->out->body, prng_range(&c->sim->peers->rng, 1, o->len - 1));
    }
    c->store->continued_downloads += from > 0;
    return from > 0 ? 206 : 200;
}

static void s3_upload_check(const struct call *c)
{
    const struct sim_peer_request *r = c->request;
    const char *kind = sim_peer_header(r, "x-amz-server-side-encryption");
    const bool is_part = strstr(r->query, "uploadId=") != NULL;
    uint8_t md5[16], text[25];

    if (strstr(r->query, "uploads=") || (is_method(c, "PUT") && !is_part))
        encryption_check(c, c->object.name,
                         strcmp(kind, "aws:kms") == 0
                             ? sim_peer_header(r, "x-amz-server-side-encryption-aws-kms-key-id")
                             : NULL);
    else if (kind[0])
        sim_violate(c->sim, SIM_N6, "%s %s?%s asks for encryption", r->method, r->path, r->query);
    if (!is_method(c, "PUT"))
        return;
    (void)EVP_Digest(r->body.data, r->body.len, md5, NULL, EVP_md5(), NULL);
    (void)EVP_EncodeBlock(text, md5, sizeof(md5));
    if (strcmp(sim_peer_header(r, "content-md5"), (const char *)text) != 0)
        sim_violate(c->sim, SIM_N6, "the upload of %s lacks its MD5", c->object.name);
}

static int s3_answer(struct call *c)
{
    const struct sim_peer_request *r = c->request;
    bool temporary = c->sim->plan.services.keys >= SIM_KEYS_WEB_IDENTITY;
    const struct sim_object *o = sim_store_find(c->store, c->object.name);

    if (!strstr(sim_peer_header(r, "authorization"), "Credential=" SIM_STORE_KEY "/") ||
        strcmp(sim_peer_header(r, "x-amz-security-token"), temporary ? SIM_TOKEN : "") != 0)
        return s3_error(c, 403, "InvalidAccessKeyId");
    if (!sim_s3_signature_is_valid(r))
        sim_violate(c->sim, SIM_N6, "wrong signature for S3: %s %s?%s", r->method, r->path,
                    r->query);
    s3_upload_check(c);
    if (is_method(c, "PUT") && has_fault(c))
        return s3_error(c, 400, "BadDigest");
    if (param(c, "list-type"))
        return s3_list(c);
    if (param(c, "versions"))
        return s3_error(c, 501, "NotImplemented");
    if (param(c, "uploads"))
        return s3_upload_begin(c);
    if (param(c, "uploadId"))
        return s3_upload(c, strtoul(param(c, "uploadId"), NULL, 10));
    if (is_method(c, "PUT"))
        return s3_write(c, &c->object, r->body);
    if (is_method(c, "DELETE")) {
        sim_store_remove(c->sim, c->request, c->object.name);
        return 204;
    }
    if (!o)
        return s3_error(c, 404, "NoSuchKey");
    if (!c->sim->plan.services.loses_metadata)
        (void)buf_printf(&c->out->headers, "x-amz-meta-x-rqlite-auto-backup-id: %s\n", o->id);
    if (o->cluster[0] && !c->sim->plan.services.loses_metadata)
        (void)buf_printf(&c->out->headers, "x-amz-meta-x-rqlite-auto-backup-cluster: %s\n",
                         o->cluster);
    return object_send(c, o, c->sim->plan.services.loses_metadata ? NULL : HASH_HEADER);
}

static bool is_refused(const struct sim *s, const struct sim_peer_request *r)
{
    return s->peers->store.is_read_only && r->body.len > 0;
}

/* Returns the status for an upload of the object that a script makes the store refuse; 0: none. */
static int scripted_refusal(const struct call *c)
{
    const char *name = strrchr(c->object.name, '/');
    struct archive_object o;

    if (c->request->body.len == 0 || !name || !archive_object_parse(slice_str(name + 1), &o))
        return 0;
    if (c->store->count_max != 0 && c->store->count >= c->store->count_max)
        return 507;
    const bool is_of_database = c->store->refused_id != 0 && o.database_id == c->store->refused_id;
    return o.kind == ARCHIVE_IMAGE && is_of_database ? 403 : 0;
}

void sim_s3_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct call c;

    call_init(&c, ctx, r, out, "/b/");
    (void)snprintf(c.object.id, sizeof(c.object.id), "%s",
                   sim_peer_header(r, "x-amz-meta-x-rqlite-auto-backup-id"));
    (void)snprintf(c.object.cluster, sizeof(c.object.cluster), "%s",
                   sim_peer_header(r, "x-amz-meta-x-rqlite-auto-backup-cluster"));
    (void)sscanf(sim_peer_header(r, HASH_HEADER), "crc32c=%15s", c.object.checksum);
    out->status = is_refused(ctx, r) ? 403 : scripted_refusal(&c);
    if (out->status == 0)
        out->status = s3_answer(&c);
    arena_fini(&c.arena);
}

/* ---- Google Cloud Storage -------------------------------------------------------------------- */

static void gcs_name_put(struct buf *out, const char *name, bool first)
{
    (void)buf_printf(out, "%s{\"name\":\"%s\"}", first ? "" : ",", name);
}

static int gcs_list(struct call *c)
{
    (void)buf_append_str(&c->out->body, "{\"items\":[");
    const char *next = page_put(c, param(c, "pageToken"), gcs_name_put);
    (void)(next ? buf_printf(&c->out->body, "],\"nextPageToken\":\"%s\"}", next)
                : buf_append_str(&c->out->body, "]}"));
    return 200;
}

/* Returns the text before `mark`, and removes both from *text. Its data is NULL without a mark. */
static struct slice take_until(struct slice *text, const char *mark)
{
    const uint8_t *at = text->len ? memmem(text->data, text->len, mark, strlen(mark)) : NULL;

    if (!at)
        return slice_of(NULL, 0);
    const struct slice before = slice_of(text->data, (size_t)(at - text->data));
    *text = slice_of(at + strlen(mark), text->len - before.len - strlen(mark));
    return before;
}

static void text_get(char *out, size_t cap, const cJSON *object, const char *key)
{
    const char *text = cJSON_GetStringValue(cJSON_GetObjectItem(object, key));

    (void)snprintf(out, cap, "%s", text ? text : "");
}

/* Reads the metadata into c->object. Returns the condition, as in struct sim_upload. */
static uint64_t gcs_head_read(struct call *c, struct slice text)
{
    const char *generation = param(c, "ifGenerationMatch");
    struct sim_object *head = &c->object;
    cJSON *json = json_tree_parse(text);

    text_get(head->name, sizeof(head->name), json, "name");
    text_get(head->id, sizeof(head->id), cJSON_GetObjectItem(json, "metadata"),
             "rqlite-auto-backup-id");
    text_get(head->cluster, sizeof(head->cluster), cJSON_GetObjectItem(json, "metadata"),
             "rqlite-auto-backup-cluster");
    text_get(head->checksum, sizeof(head->checksum), json, "crc32c");
    cJSON_Delete(json);
    if (!head->checksum[0])
        sim_violate(c->sim, SIM_N6, "the upload of %s has no checksum", head->name);
    encryption_check(c, head->name, param(c, "kmsKeyName"));
    return generation ? strtoull(generation, NULL, 10) : UINT64_MAX;
}

static int gcs_store(struct call *c, const struct sim_object *head, uint64_t generation,
                     struct slice bytes)
{
    const struct sim_object *old = sim_store_find(c->store, head->name);
    uint8_t sum[4], checksum[9];

    put_be32(sum, crc32c(0, bytes.data, bytes.len));
    (void)EVP_EncodeBlock(checksum, sum, sizeof(sum));
    if (strcmp(head->checksum, (const char *)checksum) != 0)
        return 400;
    if (generation != UINT64_MAX && generation != (old ? old->version : 0))
        return 412;
    (void)sim_store_put(c->sim, head, bytes);
    (void)buf_printf(&c->out->body, "{\"crc32c\":\"%s\"}", head->checksum);
    return 200;
}

/* The body is multipart/related (RFC 2387): the metadata as JSON, then the content. Each ends at the first
 * boundary (RFC 2046 §5.1.1). */
static int gcs_write(struct call *c)
{
    const char *boundary = strstr(sim_peer_header(c->request, "content-type"), "boundary=");
    struct slice rest = c->request->body;
    char delimiter[80];

    if (!boundary || !take_until(&rest, "\r\n\r\n").data)
        return 400;
    (void)snprintf(delimiter, sizeof(delimiter), "\r\n--%s", boundary + strlen("boundary="));
    const struct slice head = take_until(&rest, delimiter);
    if (!head.data || !take_until(&rest, "\r\n\r\n").data)
        return 400;
    const uint64_t generation = gcs_head_read(c, head);
    struct slice content = take_until(&rest, delimiter);
    if (!content.data || !slice_begins_with(rest, "--"))
        return 400;
    content.len -= content.len > 0 && has_fault(c);
    return gcs_store(c, &c->object, generation, content);
}

static int gcs_session_begin(struct call *c)
{
    const uint64_t generation = gcs_head_read(c, c->request->body);

    (void)buf_printf(&c->out->headers, "location: " SIM_STORE_URL "/session?upload_id=%zu\n",
                     c->store->upload_count);
    upload_add(c)->generation = generation;
    return 200;
}

/* Sometimes only half of a part is stored. A part that arrives late is ignored. */
static int gcs_session(struct call *c, size_t id)
{
    const char *range = sim_peer_header(c->request, "content-range"), *total = strchr(range, '/');
    const struct slice part = c->request->body;

    if (id >= c->store->upload_count || !total)
        return 400;
    struct sim_upload *u = &c->store->uploads[id];
    struct buf *bytes = upload_part(u, 0);
    if (!u->open) {
        (void)buf_printf(&c->out->body, "{\"crc32c\":\"%s\"}", u->object.checksum);
        return 200;
    }
    if (part.len > 0 && strtoull(range + strlen("bytes "), NULL, 10) == buf_len(bytes))
        (void)buf_append(bytes, part.data,
                         prng_chance_ppm(&c->sim->peers->rng, 200000) ? (part.len + 1) / 2
                                                                      : part.len);
    if (buf_len(bytes) > 0)
        (void)buf_printf(&c->out->headers, "range: bytes=0-%zu\n", buf_len(bytes) - 1);
    const int status = buf_len(bytes) < strtoull(total + 1, NULL, 10)
                           ? 308
                           : gcs_store(c, &u->object, u->generation, buf_slice(bytes));
    u->open = status != 200;
    return status;
}

static int gcs_answer(struct call *c)
{
    const struct sim_object *o = sim_store_find(c->store, c->object.name);

    if (param(c, "upload_id"))
        return gcs_session(c, strtoul(param(c, "upload_id"), NULL, 10));
    if (strcmp(sim_peer_header(c->request, "authorization"), "Bearer " SIM_TOKEN) != 0)
        return 401;
    if (is_method(c, "POST"))
        return strstr(c->request->query, "=resumable") ? gcs_session_begin(c) : gcs_write(c);
    if (param(c, "prefix"))
        return gcs_list(c);
    if (!o)
        return 404;
    if (is_method(c, "DELETE")) {
        sim_store_remove(c->sim, c->request, c->object.name);
        return 204;
    }
    if (param(c, "alt"))
        return object_send(c, o, "x-goog-hash");
    (void)buf_printf(&c->out->body,
                     "{\"generation\":\"%" PRIu64
                     "\",\"metadata\":{\"rqlite-auto-backup-id\":\"%s\",\"rqlite-auto-backup-"
                     "cluster\":\"%s\"}}",
                     o->version, o->id, o->cluster);
    return 200;
}

void sim_gcs_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    struct call c;

    call_init(&c, ctx, r, out, "/storage/v1/b/b/o/");
    out->status = is_refused(ctx, r) ? 403 : gcs_answer(&c);
    arena_fini(&c.arena);
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Google's token service, and of AWS the token service, the agent of a container and the metadata
 * of an instance. Keys are due for renewal after a few seconds. */
void sim_keys_serve(void *ctx, const struct sim_peer_request *r, struct sim_peer_response *out)
{
    char end[DATE_TEXT_MAX];

    (void)ctx;
    (void)date_text(date_of_seconds(host_wall_ns(r->from) / (int64_t)ENV_S_NS + KEY_LIFE_S), end);
    out->status = 200;
    if (strcmp(r->path, "/oauth") == 0)
        (void)buf_append_str(&out->body,
                             "{\"access_token\":\"" SIM_TOKEN "\",\"expires_in\":3600}");
    else if (strcmp(r->path, "/sts") == 0 &&
             memmem(r->body.data, r->body.len, SIM_TOKEN, strlen(SIM_TOKEN)))
        (void)buf_printf(&out->body,
                         "<Credentials><AccessKeyId>" SIM_STORE_KEY
                         "</AccessKeyId><SecretAccessKey>s</SecretAccessKey>"
                         "<SessionToken>" SIM_TOKEN
                         "</SessionToken><Expiration>%sZ</Expiration></Credentials>",
                         end);
    else if (strcmp(r->path, "/latest/api/token") == 0)
        (void)buf_append_str(&out->body, SIM_TOKEN);
    else if (strcmp(sim_peer_header(r, "authorization"), SIM_TOKEN) != 0 &&
             strcmp(sim_peer_header(r, "x-aws-ec2-metadata-token"), SIM_TOKEN) != 0)
        out->status = 401;
    else if (strcmp(r->path, "/latest/meta-data/iam/security-credentials/") == 0)
        (void)buf_append_str(&out->body, "role\n");
    else
        (void)buf_printf(&out->body,
                         "{\"AccessKeyId\":\"" SIM_STORE_KEY
                         "\",\"SecretAccessKey\":\"s\",\"Token\":\"" SIM_TOKEN
                         "\",\"Expiration\":\"%sZ\"}",
                         end);
}
