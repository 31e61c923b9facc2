/* archive_reader.c — reads single segments of the archive, for the history of commands. A search
 * reads many in a row, so the list of objects is kept for a while. */
#include "archive_int.h"

enum { LIST_KEEP_S = 60, DOWNLOAD_LIMIT_S = 60 };

struct archive_reader {
    struct env *env;
    const char *config_path;
    char path[DB_PATH_MAX];
    struct objstore *store;
    struct objstore_config settings;
    struct archive_listing listing;
    uint64_t branch_id, listed_until_ns;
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
static const struct archive_object *segment_find(const struct archive_reader *r,
                                                 const struct archive_search *s)
{
    const struct archive_span all =
        archive_listing_span(&r->listing, r->branch_id, ARCHIVE_SEGMENT);
    const struct archive_object *found = NULL;

    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        if (o->base + 1 >= s->before)
            continue;
        if (!found || (o->last > found->last && found->ms <= s->until_ms))
            found = o;
    }
    return found;
}

static int listing_refresh(struct archive_reader *r, const struct archive_search *s,
                           const atomic_bool *cancel, struct err_text *why)
{
    const struct archive_object *o = segment_find(r, s);
    bool covers = o && (o->last + 1 >= s->before || o->ms > s->until_ms);

    if (covers && env_now_ns(r->env) < r->listed_until_ns)
        return 0;
    int rc = archive_listing_read(&r->listing, r->store, cancel, why);
    r->branch_id = archive_lineage_branch(&r->listing, s->lineage);
    r->listed_until_ns = env_now_ns(r->env) + LIST_KEEP_S * ENV_S_NS;
    return rc;
}

static int part_visit(void *ctx, struct slice entries, struct err_text *why)
{
    const struct archive_search *s = ctx;

    (void)why;
    return archive_entries_visit(entries, s->visit, s->ctx);
}

static int segment_read(struct archive_reader *r, const struct archive_search *s, uint64_t *first,
                        const atomic_bool *cancel, struct err_text *why)
{
    struct archive_search search = *s;
    int rc = 0;
    if (!r->store)
        rc = objstore_open(r->env, r->config_path, OBJSTORE_READ_BACKUP, &r->settings, &r->store,
                           why);

    *first = 0;
    s->unreadable->text[0] = '\0';
    if (rc != 0 || !r->settings.archive)
        return rc;
    rc = listing_refresh(r, s, cancel, why);
    const struct archive_object *o = segment_find(r, s);
    if (rc != 0 || !o)
        return rc;
    struct archive_access access = {.env = r->env,
                                    .store = r->store,
                                    .identities = r->settings.identities,
                                    .allow_plaintext = r->settings.archive_allow_plaintext,
                                    .download_path = r->path,
                                    .timeout_ns = DOWNLOAD_LIMIT_S * (int64_t)ENV_S_NS,
                                    .cancel = cancel,
                                    .plaintext_reported = true};
    rc = archive_object_read(&access, o, part_visit, &search, why);
    if (rc == ERR_DENIED && !access.store_failed) { /* the caller can use the entries that it has */
        *s->unreadable = *why;
        objstore_free(r->store); /* the next search reads the identities again */
        r->store = NULL;
        return 0;
    }
    if (rc != 0) /* the leader may have removed or merged the segment */
        r->listed_until_ns = 0;
    *first = o->base + 1;
    return rc;
}

int archive_reader_segment(struct archive_reader *r, const struct archive_search *s,
                           uint64_t *first, const atomic_bool *cancel, struct err_text *why)
{
    const int rc = segment_read(r, s, first, cancel, why);

    return rc == ERR_NOT_FOUND ? segment_read(r, s, first, cancel, why) : rc;
}
