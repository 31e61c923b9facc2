/* objstore_s3_response.c — interprets the responses of S3: errors, and pages of listings. Pure.
 *
 * https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html */
#include "objstore_int.h"

#include <rq/util/text.h>
#include <stdio.h>

/* ---- errors ---------------------------------------------------------------------------------- */

enum { CODE_MAX = 65, MESSAGE_MAX = 161 };

struct error {
    bool is_well_formed;
    bool is_error; /* the root element, which ends last, is Error */
    char code[CODE_MAX], message[MESSAGE_MAX], region[OBJSTORE_REGION_MAX];
};

static void error_element_read(void *ctx, const char *name, struct slice text)
{
    struct error *e = ctx;

    e->is_error = strcmp(name, "Error") == 0;
    if (strcmp(name, "Code") == 0)
        (void)text_copy(e->code, sizeof(e->code), text);
    else if (strcmp(name, "Message") == 0)
        (void)text_copy(e->message, sizeof(e->message), text);
    else if (strcmp(name, "Region") == 0)
        (void)text_copy(e->region, sizeof(e->region), text);
}

static struct error error_of(const struct objstore_exchange *x)
{
    struct error e = {.is_error = false};

    e.is_well_formed = objstore_xml_all(buf_slice(&x->answer), error_element_read, &e);
    return e;
}

static bool is_code(const struct error *e, const char *codes)
{
    return e->code[0] != '\0' && text_is_one_of(slice_str(e->code), codes);
}

/* S3 sends the status of a long operation before it knows the result. So a failure can have the status
 * 200, with an error as its body, or with a body that ends early. */
static bool is_false_success(const struct objstore_exchange *x)
{
    const bool needs_document = strcmp(x->method, "POST") == 0;

    if (!needs_document && !text_contains(buf_slice(&x->answer), "<Error"))
        return false;
    const struct error e = error_of(x);
    return e.is_error || (needs_document && !e.is_well_formed);
}

void objstore_s3_status_correct(struct objstore_exchange *x)
{
    if (x->status == STATUS_OK && !is_false_success(x))
        return;
    const struct error e = error_of(x);
    /* The body has stalled, or was damaged on its way. */
    if (is_code(&e, "RequestTimeout IncompleteBody BadDigest XAmzContentSHA256Mismatch"))
        x->may_succeed_later = true;
    /* After a conflict, the request that joins the parts of an upload cannot be repeated. */
    if (x->status == STATUS_CONFLICT && strcmp(x->method, "POST") != 0)
        x->may_succeed_later = true;
    if (x->status != STATUS_OK)
        return;
    if (is_code(&e, "PreconditionFailed"))
        x->status = STATUS_PRECONDITION_FAILED;
    else if (is_code(&e, "ConditionalRequestConflict"))
        x->status = STATUS_CONFLICT;
    else
        x->status = STATUS_SERVER_ERROR;
}

/* AWS has no quotas, so other servers have their own codes: Ceph, NooBaa, and two of MinIO. */
static bool is_store_full(const struct objstore_exchange *x, const struct error *e)
{
    /* After a download, ERR_NOSPC means that the local disk is full. */
    if (strcmp(x->method, "PUT") != 0 && strcmp(x->method, "POST") != 0)
        return false;
    return x->status == STATUS_INSUFFICIENT_STORAGE ||
           is_code(e, "QuotaExceeded ObjectQuotaExceeded XMinioAdminBucketQuotaExceeded "
                      "XMinioStorageFull");
}

static int code_of(const struct objstore_exchange *x, const struct error *e, bool has_condition)
{
    if (has_condition && x->status == STATUS_NOT_IMPLEMENTED)
        return ERR_NOT_SUPPORTED;
    /* NoSuchKey: the object that If-Match names was deleted. */
    if (has_condition &&
        (x->status == STATUS_PRECONDITION_FAILED || is_code(e, "PreconditionFailed NoSuchKey")))
        return ERR_STALE;
    return is_store_full(x, e) ? ERR_NOSPC : objstore_http_error(x);
}

int objstore_s3_refusal(const struct objstore *s, const char *key,
                        const struct objstore_exchange *x, bool has_condition, struct err_text *why)
{
    const struct error e = error_of(x);
    const char *region = text_or(x->region, e.region);
    char remedy[2 * OBJSTORE_REGION_MAX + 80] = "";

    if (region[0] != '\0' && strcmp(region, s->s3.region) != 0)
        (void)snprintf(remedy, sizeof(remedy),
                       "; the bucket is in the region %s: set \"region\", and any \"endpoint\", "
                       "accordingly",
                       region);
    return err_set(why, code_of(x, &e, has_condition), "%s %.200s: status %ld%s%s%s%s%s", x->method,
                   text_or(key, "the bucket"), x->status, e.code[0] ? ", " : "", e.code, remedy,
                   e.message[0] ? ": " : "", e.message);
}

/* ---- listings -------------------------------------------------------------------------------- */

struct page {
    struct buf *token;
    struct objstore_visitor visitor;
    bool is_last;
    bool has_encoded_keys; /* some servers ignore that request */
    struct arena arena;    /* for decoded keys */
    int rc;
};

static void page_element_read(void *ctx, const char *name, struct slice text)
{
    struct page *p = ctx;

    if (strcmp(name, "IsTruncated") == 0)
        p->is_last = slice_equal_str(text, "false");
    else if (strcmp(name, "EncodingType") == 0)
        p->has_encoded_keys = slice_equal_str(text, "url");
    else if (strcmp(name, "NextContinuationToken") == 0)
        (void)buf_append_slice(p->token, text);
}

static void key_visit(void *ctx, struct slice key)
{
    struct page *p = ctx;
    struct slice bad;

    if (p->rc == 0 && p->has_encoded_keys)
        p->rc = http_percent_decode(key, true, &p->arena, &key, &bad);
    if (p->rc == 0)
        p->visitor.visit(p->visitor.ctx, key);
}

/* Tells a list that was cut from the response of a server that cannot list at all. */
static bool may_be_start_of_list(struct slice xml, bool is_well_formed)
{
    xml = slice_trim(xml);
    return text_contains(xml, "<ListBucketResult") || xml.len == 0 ||
           (!is_well_formed && slice_begins_with(xml, "<?xml"));
}

int objstore_s3_page_read(struct slice xml, struct buf *token, struct objstore_visitor v,
                          struct err_text *why)
{
    struct page p = {.token = token, .visitor = v};

    buf_truncate(token, 0);
    const bool is_well_formed = objstore_xml_all(xml, page_element_read, &p);
    bool is_valid = is_well_formed && (p.is_last || (!token->failed && buf_len(token) > 0));
    if (p.is_last)
        buf_truncate(token, 0);
    arena_init(&p.arena, 2 * OBJSTORE_ANSWER_MAX);
    is_valid = is_valid && objstore_xml_each(xml, "Key", key_visit, &p) && p.rc == 0;
    arena_fini(&p.arena);
    if (is_valid)
        return 0;
    return err_set(why, may_be_start_of_list(xml, is_well_formed) ? ERR_EOF : ERR_PROTOCOL,
                   "the server sent an incomplete list of objects, or memory is short");
}
