/* archive_reader.c — reads single segments of the archive, for the history of commands. A search
 * reads many in a row, so the list of objects is kept for a while. */
#include "archive_int.h"

#include <rq/util/text.h>

enum { LIST_KEEP_S = 60, DOWNLOAD_LIMIT_S = 60 };

struct archive_reader {
    struct env *env;
    const char *config_path;
    char path[DB_PATH_MAX];
    struct objstore *store;
    struct objstore_config settings;
    struct archive_listing listing;
    uint64_t listed_until_ns;
};

struct archive_reader *archive_reader_create(struct env *e, const char *path, const char *dir)
{
    struct archive_reader *r = mem_zalloc(sizeof(*r));

    if (!r)
        return NULL;
    r->env = e;
    r->config_path = path;
    /* The node removes files of this kind when it opens its directory. */
    (void)snprintf(r->path, sizeof(r->path), "%s/rqlite-backup-temp-history", dir);
    return r;
}

void archive_reader_destroy(struct archive_reader *r)
{
    if (!r)
        return;
    objstore_free(r->store);
    mem_free(r->listing.at);
    mem_free(r);
}

/* Returns the newest segment with an entry before the index, but none after the first one that
 * reaches beyond the time. */
static const struct archive_object *segment_find(const struct archive_listing *c,
                                                 const struct archive_search *s)
{
    const struct archive_object *found = NULL;

    for (const struct archive_object *o = c->at; o < c->at + c->count; o++) {
        if (o->cluster_id != s->cluster_id || o->base == o->last || o->base + 1 >= s->before)
            continue;
        if (!found || (o->last > found->last && found->ms <= s->until_ms))
            found = o;
    }
    return found;
}

static int listing_refresh(struct archive_reader *r, const struct archive_search *s,
                           const atomic_bool *cancel, struct err_text *why)
{
    const struct archive_object *o = segment_find(&r->listing, s);
    bool covers = o && (o->last + 1 >= s->before || o->ms > s->until_ms);

    if (covers && env_now_ns(r->env) < r->listed_until_ns)
        return 0;
    int rc = archive_listing_read(&r->listing, r->store, cancel, why);
    r->listed_until_ns = env_now_ns(r->env) + LIST_KEEP_S * ENV_S_NS;
    return rc;
}

/* Reports a segment that the keys cannot decrypt. Returns 0, so that the caller can use the entries
 * that it has already found. */
static int unreadable(const struct archive_search *s, const struct archive_object *o,
                      const char *reason)
{
    char name[ARCHIVE_NAME_MAX];

    return err_set(s->unreadable, 0, "%s: %s", archive_object_name(o, name), reason);
}

static int records_visit(struct archive_reader *r, const struct archive_object *o,
                         struct archive_file *file, const struct archive_search *s,
                         struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    enum archive_record kind = ARCHIVE_RECORD_PART;
    struct buf record;
    struct err_text reason = {""};
    int rc = archive_file_rewind(file, o, &r->settings.identities, &reason);

    if (rc == ERR_DENIED)
        return unreadable(s, o, reason.text);
    buf_init(&record, NODE_EXPORT_PART_MAX);
    while (rc == 0 && kind != ARCHIVE_RECORD_END) {
        rc = archive_file_get(file, &kind, &record, &reason);
        if (rc == 0 && kind == ARCHIVE_RECORD_PART)
            rc = archive_entries_visit(buf_slice(&record), s->visit, s->ctx);
    }
    buf_fini(&record);
    if (rc != 0)
        return err_set(why, rc, "%s: %s", archive_object_name(o, name),
                       text_or(reason.text, err_text_of(rc)));
    return 0;
}

int archive_reader_segment(struct archive_reader *r, const struct archive_search *s,
                           uint64_t *first, const atomic_bool *cancel, struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    struct archive_file file = {.file = NULL};
    int rc = 0;
    if (!r->store)
        rc = objstore_open(r->env, r->config_path, OBJSTORE_READ_BACKUP, &r->settings, &r->store,
                           why);

    *first = 0;
    s->unreadable->text[0] = '\0';
    if (rc != 0 || !r->settings.archive)
        return rc;
    rc = listing_refresh(r, s, cancel, why);
    const struct archive_object *o = segment_find(&r->listing, s);
    if (rc != 0 || !o)
        return rc;
    if (archive_file_check(o, &r->settings.identities, r->settings.archive_allow_plaintext, why) !=
        0)
        return unreadable(s, o, why->text);
    rc = env_file_open(r->env, r->path, ENV_FILE_CREATE, &file.file);
    if (rc == 0)
        rc = objstore_archive_get(r->store, archive_object_name(o, name), file.file,
                                  DOWNLOAD_LIMIT_S * (int64_t)ENV_S_NS, cancel, why);
    if (rc == 0)
        rc = records_visit(r, o, &file, s, why);
    archive_file_close(&file);
    (void)!env_file_remove(r->env, r->path);
    if (rc != 0) /* the leader may have pruned the segment */
        r->listed_until_ns = 0;
    *first = s->unreadable->text[0] != '\0' ? 0 : o->base + 1;
    return rc;
}
