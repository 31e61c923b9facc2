/* objstore_archive.c — public functions for the objects of the log archive, which are in a folder
 * next to the backup. */
#include "objstore_int.h"

#include <rq/util/date.h>
#include <stdio.h>

enum { NAME_BYTES = 2 * OBJSTORE_DESTINATION_MAX, TOKEN_MAX = 4096, PAGES_MAX = 20000 };

enum { STAMP_DIGITS = 14 };

int64_t objstore_archive_unstamp(struct objstore *s)
{
    const char *slash = strrchr(s->name, '/'), *at = slash ? slash + 1 : s->name;
    char text[DATE_TEXT_MAX];
    struct date date;

    if (strlen(at) <= STAMP_DIGITS || at[STAMP_DIGITS] != '_')
        return 0;
    (void)snprintf(text, sizeof(text), "%.4s-%.2s-%.2sT%.2s:%.2s:%.2s", at, at + 4, at + 6, at + 8,
                   at + 10, at + 12);
    if (!date_parse(text, &date))
        return 0;
    s->stamp = at;
    return date_seconds(&date);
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
    const struct objstore_limits l = {.env = s->env, .cancel = cancel};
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
    const struct objstore_limits l = {.env = s->env, .cancel = cancel};
    char full[NAME_BYTES];
    int rc = name_make(s, name, full, why);
    rc = rc ? rc : s->kind->remove(s, full, &l, why);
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

int objstore_archive_list(struct objstore *s, struct objstore_visitor v, const atomic_bool *cancel,
                          struct err_text *why)
{
    const struct objstore_limits l = {.env = s->env, .cancel = cancel};
    const struct objstore_visitor outer = {visit_last_element, &v};
    char folder[NAME_BYTES];
    struct buf token;
    buf_init(&token, TOKEN_MAX);
    int rc = name_make(s, "", folder, why);
    for (uint32_t page = 0; rc == 0 && (page == 0 || buf_len(&token) > 0); page++)
        rc = page < PAGES_MAX ? s->kind->list(s, folder, &token, outer, &l, why)
                              : err_set(why, ERR_TOO_BIG, "the list of objects is too long");
    buf_fini(&token);
    return rc;
}
