/* archive_dropped.c — finds the last moment that has a dropped database. It goes back from one
 * manifest to the previous one, so a recent drop needs only the recent segments. */
#include "archive_int.h"

#include <rq/catalog.h>

enum { POLL_MS = 500 };

struct search {
    struct catalog catalog; /* must be the first field */
    struct slice name;
    uint64_t index; /* the result; 0: none yet */
};

/* A failed attempt to create or restore the database must not hide its content. */
static bool has_content(const struct catalog_record *r)
{
    return r && !r->database.settings[WIRE_DATABASE_INCOMPLETE];
}

static void drop_note(struct catalog *c, struct catalog_record *r)
{
    struct search *s = (struct search *)c;

    if (has_content(r) && slice_equal_str(s->name, r->database.name))
        s->index = c->index - 1;
}

/* Searches the moments from the manifest m up to the index `end`. d->index stays 0 if none is found. */
static int section_search(struct archive_access *a, const struct archive_listing *c,
                          const struct archive_object *m, struct archive_dropped *d, uint64_t end,
                          struct err_text *why)
{
    struct search s = {.catalog.dropped = drop_note, .name = d->name};
    const uint64_t reach = archive_listing_reach(c, m->cluster_id, m->base);
    const struct archive_replay replay = {.cluster_id = m->cluster_id,
                                          .from = m->base,
                                          .to = min_u64(reach, end),
                                          .take = archive_catalog_apply,
                                          .ctx = &s.catalog};

    int rc = archive_manifest_read(a, m, &s.catalog, why);
    if (rc == 0)
        rc = archive_segments_read(a, c, replay, why);
    const bool precedes_gap = reach < end && has_content(catalog_find(&s.catalog, d->name));
    catalog_fini(&s.catalog);
    d->index = precedes_gap ? max_u64(reach, archive_manifest_moment(m)) : s.index;
    if (rc != 0 || !precedes_gap || (m->flags & ARCHIVE_STANDALONE))
        return rc;
    return err_set(why, ERR_NOT_FOUND,
                   "it has a gap before the drop, so the last writes may be missing; to accept "
                   "that, give `.database fork`, \"at\" or -restore-index the index %llu",
                   (unsigned long long)d->index);
}

/* Lists the store until it has the drop. Otherwise the search could find the drop of an earlier
 * database with this name. */
static int listing_await(struct archive_access *a, struct archive_listing *c,
                         const struct archive_dropped *d, struct err_text *why)
{
    for (uint64_t waited_ms = 0;; waited_ms += POLL_MS) {
        const int rc = archive_listing_read(c, a->store, a->cancel, why);
        if (rc != 0 || !d->has_log)
            return rc;
        const struct archive_object *m = archive_listing_newest(c, d->cluster_id, ARCHIVE_MANIFEST);
        const uint64_t reach = m ? archive_listing_reach(c, d->cluster_id, m->base) : 0;
        if (reach >= d->absent_index)
            return 0;
        if (waited_ms >= d->wait_ms)
            return err_set(why, ERR_TIMEOUT,
                           "it ends at index %llu, and may not have the drop yet: try again with a "
                           "longer timeout, or restore an index",
                           (unsigned long long)reach);
        if (!env_job_sleep(a->env, POLL_MS * ENV_MS_NS, a->cancel))
            return ERR_CANCELED;
    }
}

int archive_dropped_find(struct archive_access *a, struct archive_dropped *d, struct err_text *why)
{
    struct archive_listing c = {.at = NULL};
    uint64_t end = d->absent_index;

    d->index = 0;
    int rc = listing_await(a, &c, d, why);
    const struct archive_span all = archive_listing_span(&c, d->cluster_id, ARCHIVE_MANIFEST);
    for (const struct archive_object *m = all.end; rc == 0 && d->index == 0 && m != all.begin;) {
        m--;
        if (m->base >= end)
            continue;
        rc = section_search(a, &c, m, d, end, why);
        /* A database that was dropped during a snapshot has its content only in an earlier one. */
        end = min_u64(end, m->last);
    }
    mem_free(c.at);
    if (rc != 0 || d->index != 0)
        return rc;
    return err_set(why, ERR_NO_DATABASE, "it has no dropped database \"%.*s\" of this cluster",
                   (int)d->name.len, (const char *)d->name.data);
}
