/* objstore_archive.c — public functions for the objects of the log archive, which are in a folder
 * next to the backup. */
#include "objstore_int.h"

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
    const struct objstore_put p = {
        .name = full, .archive = true, .file = from, .bytes = bytes, .mark = &mark};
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
    return rc ? rc : objstore_download_run(s, full, &d, why);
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

static void visit_last_element(void *ctx, struct slice name)
{
    const struct objstore_visitor *v = ctx;
    size_t at = name.len;
    while (at > 0 && name.data[at - 1] != '/')
        at--;
    if (at < name.len)
        v->visit(v->ctx, slice_of(name.data + at, name.len - at));
}

static int folder_list(struct objstore *s, const char *folder, struct objstore_visitor v,
                       const atomic_bool *cancel, struct err_text *why)
{
    struct objstore_limits l = {
        .env = s->env, .cancel = cancel, .stalls = s->stalls, .timeout_ns = s->list_timeout_ns};
    const struct objstore_visitor outer = {visit_last_element, &v};
    struct buf token;
    buf_init(&token, TOKEN_MAX);
    int rc = 0;
    for (uint32_t page = 0; rc == 0 && (page == 0 || buf_len(&token) > 0); page++) {
        objstore_limits_renew(&l);
        rc = page < PAGES_MAX ? s->kind->list(s, folder, &token, outer, &l, why)
                              : err_set(why, ERR_TOO_BIG, "the list of objects is too long");
    }
    buf_fini(&token);
    return rc;
}

int objstore_archive_list_folder(struct objstore *s, const char *folder, struct objstore_visitor v,
                                 const atomic_bool *cancel, struct err_text *why)
{
    char full[NAME_BYTES];
    const int rc = name_make(s, folder, full, why);
    return rc ? rc : folder_list(s, full, v, cancel, why);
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
