/* objstore_archive.c — public functions for the objects of the log archive, which are in a folder
 * next to the backup. */
#include "objstore_int.h"

#include <rq/util/assert.h>
#include <rq/util/clamp.h>
#include <rq/util/date.h>
#include <stdio.h>

enum { NAME_BYTES = 2 * OBJSTORE_DESTINATION_MAX, TOKEN_MAX = 4096, PAGES_MAX = 20000 };

enum { STAMP_DIGITS = 14 };

static const char *last_element(const char *name)
{
    const char *slash = strrchr(name, '/');
    return slash ? slash + 1 : name;
}

/* Returns the Unix time at the start of a name; 0: it has none. */
static int64_t stamp_parse(struct slice name)
{
    const char *at = (const char *)name.data;
    char text[DATE_TEXT_MAX];
    struct date date;

    if (name.len <= STAMP_DIGITS || at[STAMP_DIGITS] != '_')
        return 0;
    (void)snprintf(text, sizeof(text), "%.4s-%.2s-%.2sT%.2s:%.2s:%.2s", at, at + 4, at + 6, at + 8,
                   at + 10, at + 12);
    return date_parse(text, &date) ? date_seconds(&date) : 0;
}

int64_t objstore_archive_unstamp(struct objstore *s)
{
    const int64_t seconds = stamp_parse(slice_str(last_element(s->name)));

    if (seconds != 0)
        s->stamp = last_element(s->name);
    return seconds;
}

static int name_make(const struct objstore *s, const char *name, char out[NAME_BYTES],
                     struct err_text *why)
{
    /* MinIO drops a leading slash from a key, but not from the prefix of a list. */
    const char *backup = s->name + strspn(s->name, "/");
    int len = snprintf(out, NAME_BYTES, "%.*s%s" OBJSTORE_ARCHIVE_FOLDER "%s",
                       s->stamp ? (int)(s->stamp - backup) : 0, backup,
                       s->stamp ? s->stamp + STAMP_DIGITS + 1 : backup, name);
    return len < NAME_BYTES ? 0 : err_set(why, ERR_TOO_BIG, "the name of the backup is too long");
}

int objstore_archive_put(struct objstore *s, const char *name, struct env_file *from,
                         uint64_t bytes, const atomic_bool *cancel, struct err_text *why)
{
    static const struct objstore_mark mark = {"archive", "archive"}; /* the name identifies it */
    const struct objstore_limits l = {.env = s->env, .cancel = cancel, .stalls = s->stalls};
    char full[NAME_BYTES];
    int rc = name_make(s, name, full, why);
    struct objstore_put p = {
        .name = full, .archive = true, .file = from, .bytes = bytes, .mark = &mark};
    if (rc == 0)
        rc = objstore_put_sum(s, &p, &l, why);
    return rc ? rc : s->kind->put(s, &p, &l, why);
}

int objstore_archive_get(struct objstore *s, const char *name, struct env_file *into,
                         int64_t timeout_ns, const atomic_bool *cancel, struct err_text *why)
{
    struct objstore_download d = {
        .file = into,
        .limits = {.env = s->env, .cancel = cancel, .timeout_ns = (uint64_t)timeout_ns}};
    char full[NAME_BYTES];
    int rc = name_make(s, name, full, why);
    if (rc != 0 || objstore_prefetched_take(s, full, into))
        return rc;
    return objstore_download_run(s, full, &d, why);
}

void objstore_archive_prefetch(struct objstore *s, const char *const *names, size_t count,
                               const atomic_bool *cancel)
{
    char (*texts)[NAME_BYTES] = mem_alloc((size_t)OBJSTORE_PREFETCH_MAX * NAME_BYTES);
    const char *full[OBJSTORE_PREFETCH_MAX];
    struct err_text unused;
    size_t made = 0;

    ASSERT(count <= OBJSTORE_PREFETCH_MAX);
    for (; texts && made < count && name_make(s, names[made], texts[made], &unused) == 0; made++)
        full[made] = texts[made];
    objstore_prefetch(s, full, made, cancel);
    mem_free(texts);
}

bool objstore_archive_needs_prefetch(const struct objstore *s, const char *name)
{
    char full[NAME_BYTES];
    struct err_text unused;

    return objstore_may_prefetch(s) && name_make(s, name, full, &unused) == 0 &&
           objstore_prefetched_find(s, full) < 0;
}

int objstore_archive_remove(struct objstore *s, const char *name, const atomic_bool *cancel,
                            struct err_text *why)
{
    const struct objstore_limits l = {.env = s->env, .cancel = cancel, .stalls = s->stalls};
    char full[NAME_BYTES];
    int rc = name_make(s, name, full, why);
    if (rc == 0)
        rc = s->kind->remove(s, full, &l, why);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

struct selector {
    struct objstore_visitor visitor;
    const char *prefix, *first; /* without the folder */
};

static void last_element_select(void *ctx, struct slice name)
{
    const struct selector *s = ctx;
    size_t at = name.len;

    while (at > 0 && name.data[at - 1] != '/')
        at--;
    if (at == name.len)
        return;
    const struct slice last = slice_of(name.data + at, name.len - at);
    const size_t common = min_u64(last.len, strlen(s->first));
    if (slice_begins_with(last, s->prefix) && memcmp(last.data, s->first, common) >= 0)
        s->visitor.visit(s->visitor.ctx, last);
}

static struct objstore_limits limits_of_list(struct objstore *s, const atomic_bool *cancel)
{
    struct objstore_limits l = {
        .env = s->env, .cancel = cancel, .stalls = s->stalls, .timeout_ns = s->list_timeout_ns};

    objstore_limits_renew(&l);
    return l;
}

static int selection_list(struct objstore *s, struct objstore_selection selection,
                          struct objstore_visitor v, const atomic_bool *cancel,
                          struct err_text *why)
{
    const size_t skipped = strlen(selection.folder);
    struct selector selector = {v, selection.prefix + skipped,
                                selection.first[0] != '\0' ? selection.first + skipped : ""};
    const struct objstore_visitor outer = {last_element_select, &selector};
    struct buf token;
    int rc = 0;

    if (s->s3.versions.is_used) {
        objstore_versions_list(&s->s3.versions, selection.folder, outer);
        return 0;
    }
    buf_init(&token, TOKEN_MAX);
    for (uint32_t page = 0; rc == 0 && (page == 0 || buf_len(&token) > 0); page++) {
        const struct objstore_limits l = limits_of_list(s, cancel);
        rc = page < PAGES_MAX ? s->kind->list(s, selection, &token, outer, &l, why)
                              : err_set(why, ERR_TOO_BIG, "the list of objects is too long");
    }
    buf_fini(&token);
    return rc;
}

static int folder_list(struct objstore *s, const char *folder, struct objstore_visitor v,
                       const atomic_bool *cancel, struct err_text *why)
{
    return selection_list(s, (struct objstore_selection){folder, folder, ""}, v, cancel, why);
}

int objstore_archive_list_folder(struct objstore *s, const char *folder, struct objstore_visitor v,
                                 const atomic_bool *cancel, struct err_text *why)
{
    char full[NAME_BYTES];
    const int rc = name_make(s, folder, full, why);
    return rc ? rc : folder_list(s, full, v, cancel, why);
}

int objstore_archive_list_from(struct objstore *s, const char *prefix, const char *first,
                               struct objstore_visitor v, const atomic_bool *cancel,
                               struct err_text *why)
{
    char folder[NAME_BYTES], full_prefix[NAME_BYTES], full_first[NAME_BYTES];
    int rc = name_make(s, "", folder, why);

    rc = rc ? rc : name_make(s, prefix, full_prefix, why);
    rc = rc ? rc : name_make(s, first, full_first, why);
    return rc ? rc
              : selection_list(s, (struct objstore_selection){folder, full_prefix, full_first}, v,
                               cancel, why);
}

int objstore_archive_as_of(struct objstore *s, uint64_t ms, const atomic_bool *cancel,
                           struct err_text *why)
{
    const struct objstore_limits l = limits_of_list(s, cancel);
    char folder[NAME_BYTES];

    if (s->kind != &objstore_s3)
        return err_set(why, ERR_NOT_SUPPORTED,
                       "not supported: only a store of the type s3 can be read as of a time");
    const int rc = name_make(s, "", folder, why);
    return rc ? rc : objstore_versions_read(s, folder, (int64_t)ms, &l, why);
}

int objstore_archive_has_versions(struct objstore *s, bool *has, const atomic_bool *cancel,
                                  struct err_text *why)
{
    const struct objstore_limits l = limits_of_list(s, cancel);
    char folder[NAME_BYTES];
    const int rc = name_make(s, "", folder, why);

    *has = false;
    return rc || s->kind != &objstore_s3 ? rc : objstore_versions_exist(s, folder, has, &l, why);
}

int objstore_archive_list(struct objstore *s, struct objstore_visitor v, const atomic_bool *cancel,
                          struct err_text *why)
{
    return objstore_archive_list_folder(s, "", v, cancel, why);
}

static const char *without_stamp(const char *name)
{
    return stamp_parse(slice_str(name)) != 0 ? name + STAMP_DIGITS + 1 : name;
}

bool objstore_is_same_place(const struct objstore *a, const struct objstore *b)
{
    const char *name_a = last_element(a->destination), *name_b = last_element(b->destination);

    return slice_equal(slice_of(a->destination, (size_t)(name_a - a->destination)),
                       slice_of(b->destination, (size_t)(name_b - b->destination))) &&
           strcmp(without_stamp(name_a), without_stamp(name_b)) == 0;
}

struct stamp_search {
    const char *name;
    int64_t oldest_s;
};

static void stamp_visit(void *ctx, struct slice name)
{
    struct stamp_search *f = ctx;
    const int64_t seconds = stamp_parse(name);

    if (seconds > 0 && (f->oldest_s == 0 || seconds < f->oldest_s) &&
        slice_equal_str(slice_of(name.data + STAMP_DIGITS + 1, name.len - STAMP_DIGITS - 1),
                        f->name))
        f->oldest_s = seconds;
}

int64_t objstore_oldest_stamp(struct objstore *s, const atomic_bool *cancel)
{
    const char *backup = s->name + strspn(s->name, "/");
    struct stamp_search f = {.name = last_element(backup)};
    char folder[NAME_BYTES];
    struct err_text unused = {""};

    (void)snprintf(folder, sizeof(folder), "%.*s", (int)(f.name - backup), backup);
    return folder_list(s, folder, (struct objstore_visitor){stamp_visit, &f}, cancel, &unused)
               ? 0
               : f.oldest_s;
}
