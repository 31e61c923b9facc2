/* objstore_versions.c — a folder of a versioned S3 bucket as it was at a time.
 *
 * Deleting or overwriting an object only adds a delete marker or a version, and Object Lock protects the
 * earlier ones. So each object is the last version up to that time, unless that is a delete marker
 * (https://docs.aws.amazon.com/AmazonS3/latest/API/API_ListObjectVersions.html).
 *
 * Most objects of an archive are soon deleted, so each page is reduced before the next one is read. */
#include "objstore_int.h"

#include <rq/http.h>
#include <rq/util/date.h>
#include <rq/util/search.h>
#include <rq/util/text.h>
#include <stdlib.h>

enum { TEXT_BYTES = 1025, PAGES_MAX = 200 * 1000, OBJECTS_MAX = 2 * OBJSTORE_ARCHIVE_OBJECTS_MAX };

struct page {
    /* It receives the versions up to `ms`; NULL: they are only counted. */
    struct objstore_versions *all;
    struct arena *arena; /* for decoded keys, while a page is read */
    int64_t ms;
    uint64_t position; /* the number of versions so far */
    int rc;
    bool is_list, is_truncated;
    bool has_encoded_keys; /* some servers ignore that request */
    char next_key[TEXT_BYTES], next_id[TEXT_BYTES];
    char key[TEXT_BYTES], id[TEXT_BYTES], time[64]; /* of the current version */
};

/* ---- one page -------------------------------------------------------------------------------- */

/* "2013-05-24T00:00:00.250Z"; -1: it is not such a time. */
static int64_t time_parse(const char *text)
{
    struct date date;

    if (!date_parse(text, &date))
        return -1;
    int64_t ms = date_seconds(&date) * 1000;
    text += DATE_TEXT_MAX - 1;
    if (*text++ == '.')
        for (int64_t unit = 100; *text >= '0' && *text <= '9'; unit /= 10)
            ms += unit * (*text++ - '0');
    return ms;
}

static int version_add(struct page *p, int64_t ms, bool is_delete_marker)
{
    struct objstore_versions *all = p->all;
    const size_t key_bytes = strlen(p->key) + 1, id_bytes = strlen(p->id) + 1;

    if (all->count == OBJECTS_MAX)
        return ERR_TOO_BIG;
    if (all->count == all->cap) {
        const size_t cap = all->cap ? 2 * all->cap : 1024;
        struct objstore_version *grown = mem_realloc(all->at, mem_array_bytes(cap, sizeof(*grown)));
        if (!grown)
            return ERR_NOMEM;
        all->at = grown;
        all->cap = cap;
    }
    char *texts = mem_alloc(key_bytes + id_bytes);
    if (!texts)
        return ERR_NOMEM;
    memcpy(texts, p->key, key_bytes);
    memcpy(texts + key_bytes, p->id, id_bytes);
    all->at[all->count++] =
        (struct objstore_version){texts, texts + key_bytes, ms, p->position, is_delete_marker};
    return 0;
}

static void version_end(struct page *p, bool is_delete_marker)
{
    const int64_t ms = time_parse(p->time);

    p->position++;
    if (p->rc == 0 && (ms < 0 || p->key[0] == '\0'))
        p->rc = ERR_PROTOCOL;
    if (p->rc == 0 && p->all && ms <= p->ms)
        p->rc = version_add(p, ms, is_delete_marker);
    p->key[0] = p->id[0] = p->time[0] = '\0';
}

static void element_read(void *ctx, const char *name, struct slice text)
{
    struct page *p = ctx;
    const bool is_key = strcmp(name, "Key") == 0 || strcmp(name, "NextKeyMarker") == 0;
    struct slice bad;
    const struct {
        const char *name;
        char *text;
        size_t cap;
    } fields[] = {{"Key", p->key, sizeof(p->key)},
                  {"VersionId", p->id, sizeof(p->id)},
                  {"LastModified", p->time, sizeof(p->time)},
                  {"NextKeyMarker", p->next_key, sizeof(p->next_key)},
                  {"NextVersionIdMarker", p->next_id, sizeof(p->next_id)}};

    if (is_key && p->has_encoded_keys && http_percent_decode(text, true, p->arena, &text, &bad))
        p->rc = ERR_PROTOCOL;
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
        if (strcmp(name, fields[i].name) == 0 && !text_copy(fields[i].text, fields[i].cap, text))
            p->rc = ERR_PROTOCOL;
    if (strcmp(name, "Version") == 0 || strcmp(name, "DeleteMarker") == 0)
        version_end(p, strcmp(name, "DeleteMarker") == 0);
    else if (strcmp(name, "IsTruncated") == 0)
        p->is_truncated = !slice_equal_str(text, "false");
    p->is_list |= strcmp(name, "ListVersionsResult") == 0;
}

/* Reads the page after the one that p has. */
static int page_read(struct objstore *s, struct objstore_versions_query query, struct page *p,
                     const struct objstore_limits *l, struct err_text *why)
{
    struct buf xml;
    struct arena a;

    query.key_marker = p->next_key;
    query.version_marker = p->next_id;
    buf_init(&xml, OBJSTORE_ANSWER_MAX);
    arena_init(&a, OBJSTORE_ANSWER_MAX);
    int rc = objstore_s3_versions(s, &query, &xml, l, why);
    p->arena = &a;
    p->has_encoded_keys = strcmp(objstore_xml(buf_slice(&xml), "EncodingType", &a), "url") == 0;
    p->next_key[0] = p->next_id[0] = '\0';
    p->is_list = false;
    p->is_truncated = true;
    if (rc == 0 && (!objstore_xml_all(buf_slice(&xml), element_read, p) || !p->is_list ||
                    p->rc == ERR_PROTOCOL || (p->is_truncated && p->next_key[0] == '\0')))
        rc = err_set(why, ERR_PROTOCOL, "the server has sent no valid list of versions");
    else if (rc == 0 && p->rc != 0)
        rc = err_set(why, p->rc, "the list of versions: %s", err_text_of(p->rc));
    p->arena = NULL;
    arena_fini(&a);
    buf_fini(&xml);
    return rc;
}

/* ---- the version of each object -------------------------------------------------------------- */

/* Of the versions of a key, the one that counts is first. Amazon's times are whole seconds, and within one
 * the oldest version counts: a later one may be an intruder's, and a deleted object does no harm. */
static int version_compare(const void *left, const void *right)
{
    const struct objstore_version *a = left, *b = right;
    const int order = strcmp(a->key, b->key);

    if (order != 0)
        return order;
    if (a->ms != b->ms)
        return a->ms > b->ms ? -1 : 1;
    if (a->is_delete_marker != b->is_delete_marker)
        return a->is_delete_marker ? 1 : -1;
    return (a->position < b->position) - (a->position > b->position);
}

/* Keeps one version of each key from `first` on. With may_continue, a delete marker of the last key stays,
 * because the next page can have earlier versions of it. */
static void versions_reduce(struct objstore_versions *all, size_t first, bool may_continue)
{
    size_t kept = first;

    if (all->count > first)
        qsort(all->at + first, all->count - first, sizeof(*all->at), version_compare);
    for (size_t i = first, next; i < all->count; i = next) {
        const struct objstore_version v = all->at[i];
        for (next = i + 1; next < all->count && strcmp(all->at[next].key, v.key) == 0; next++)
            mem_free(all->at[next].key);
        if (!v.is_delete_marker || (may_continue && next == all->count))
            all->at[kept++] = v;
        else
            mem_free(v.key);
    }
    all->count = kept;
}

int objstore_versions_read(struct objstore *s, const char *folder, int64_t ms,
                           const struct objstore_limits *l, struct err_text *why)
{
    struct objstore_versions *all = &s->s3.versions;
    struct page page = {.all = all, .ms = ms, .is_truncated = true};
    struct objstore_limits limits = *l;
    int rc = 0;

    objstore_versions_fini(all);
    for (uint32_t count = 0; rc == 0 && page.is_truncated; count++) {
        const size_t open = all->count > 0 ? all->count - 1 : 0;
        objstore_limits_renew(&limits);
        if (count == PAGES_MAX)
            rc = err_set(why, ERR_TOO_BIG, "the list of versions is too long");
        else
            rc = page_read(s, (struct objstore_versions_query){.prefix = folder}, &page, &limits,
                           why);
        versions_reduce(all, open, true);
    }
    versions_reduce(all, 0, false);
    all->is_used = true;
    if (rc != 0)
        objstore_versions_fini(all);
    return rc;
}

int objstore_versions_exist(struct objstore *s, const char *folder, bool *exist,
                            const struct objstore_limits *l, struct err_text *why)
{
    const struct objstore_versions_query query = {.prefix = folder, .omits_subfolders = true};
    struct page page = {.is_truncated = true};
    int rc = 0;

    /* A page may be empty although others follow. */
    for (uint32_t count = 0; rc == 0 && page.is_truncated && page.position == 0; count++)
        rc = count < PAGES_MAX ? page_read(s, query, &page, l, why)
                               : err_set(why, ERR_TOO_BIG, "the list of versions is too long");
    *exist = page.position > 0;
    return rc == ERR_DENIED || rc == ERR_PROTOCOL || rc == ERR_NOT_FOUND ? 0 : rc;
}

void objstore_versions_list(const struct objstore_versions *all, const char *folder,
                            struct objstore_visitor v)
{
    const size_t len = strlen(folder);

    for (size_t i = 0; i < all->count; i++)
        if (strncmp(all->at[i].key, folder, len) == 0 && !strchr(all->at[i].key + len, '/'))
            v.visit(v.ctx, slice_str(all->at[i].key));
}

static bool is_below(const void *versions, size_t at, const void *name)
{
    return strcmp(((const struct objstore_version *)versions)[at].key, name) < 0;
}

const char *objstore_versions_id(const struct objstore_versions *all, const char *name)
{
    const size_t at = search_lower_bound(all->at, all->count, name, is_below);

    return at < all->count && strcmp(all->at[at].key, name) == 0 ? all->at[at].id : "";
}

void objstore_versions_fini(struct objstore_versions *all)
{
    for (size_t i = 0; i < all->count; i++)
        mem_free(all->at[i].key);
    mem_free(all->at);
    *all = (struct objstore_versions){.is_used = false};
}
