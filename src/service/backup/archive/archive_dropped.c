/* archive_dropped.c — finds the database that was removed last under a name, and the last moment that has
 * it (docs/reference/databases.md, "Backups and past moments").
 *
 * A database is removed when it is dropped or moves to the trash. Only its last record counts, so one that
 * was renamed, or has returned from the trash, was not removed under its former name. The search goes back
 * from one manifest to the previous one, so a recent removal needs only the recent segments. */
#include "archive_int.h"

#include <rq/catalog.h>

enum { POLL_MS = 500 };

struct search {
    struct catalog catalog; /* of the current section; must be the first field */
    struct archive_dropped *result;
    /* The databases that a later section has judged: these ids, and all above later_index. */
    struct buf later_ids;
    uint64_t later_index;
    uint64_t gap_index; /* the end of the newest gap; 0: none was met */
};

static bool has_content(const struct wire_database *d)
{
    return !d->settings[WIRE_DATABASE_INCOMPLETE] || wire_database_is_in_trash(d);
}

static void ids_append(struct buf *ids, const struct catalog *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        const struct wire_database *d = &c->by_id[i]->database;
        if (d->settings[WIRE_DATABASE_INCOMPLETE] != WIRE_DROPPED_MEANWHILE)
            (void)buf_append(ids, &d->id, sizeof(d->id));
    }
}

static bool ids_contain(struct slice ids, uint64_t id)
{
    for (size_t at = 0; at < ids.len; at += sizeof(id))
        if (memcmp(ids.data + at, &id, sizeof(id)) == 0)
            return true;
    return false;
}

/* A failed attempt to create or restore a database must not hide the one with content. */
static bool is_candidate(const struct archive_dropped *result, const struct wire_database *d)
{
    const char *name = wire_database_is_in_trash(d) ? d->trash.former_name : d->name;

    return has_content(d) && slice_equal_str(result->name, name);
}

/* d: the last record of a database, which it still has at `index`. */
static void candidate_note(struct archive_dropped *result, const struct wire_database *d,
                           uint64_t index)
{
    const uint64_t named_index = wire_database_is_in_trash(d) ? d->altered_index - 1 : index;

    if (named_index <= result->named_index)
        return;
    result->id = d->id;
    result->named_index = named_index;
    result->index = index;
}

void archive_dropped_init(struct archive_dropped *d, struct slice name,
                          const struct catalog *present)
{
    *d = (struct archive_dropped){.name = name};
    buf_init(&d->present_ids, SIZE_MAX / 2);
    if (!present)
        return;
    d->absent_index = present->index;
    ids_append(&d->present_ids, present);
    uint32_t position = 0;
    for (const struct wire_database *x; (x = catalog_trash_next(present, &position));)
        if (is_candidate(d, x))
            candidate_note(d, x, 0);
}

void archive_dropped_fini(struct archive_dropped *d)
{
    buf_fini(&d->present_ids);
}

static void drop_note(struct catalog *c, struct catalog_record *r)
{
    const struct search *s = (struct search *)c;

    if (is_candidate(s->result, &r->database))
        candidate_note(s->result, &r->database, c->index - 1);
}

/* Notes the databases of the catalog at `index` that nothing later has. */
static void rest_note(const struct search *s, uint64_t index)
{
    for (uint32_t i = 0; i < s->catalog.count; i++) {
        const struct wire_database *d = &s->catalog.by_id[i]->database;
        if (is_candidate(s->result, d) && d->id <= s->later_index &&
            !ids_contain(buf_slice(&s->later_ids), d->id))
            candidate_note(s->result, d, index);
    }
}

/* Searches the moments from the manifest m up to the index `end`. */
static int section_search(struct archive_access *a, const struct archive_listing *c,
                          const struct archive_object *m, struct search *s, uint64_t end,
                          struct err_text *why)
{
    const bool has_log = !(m->flags & ARCHIVE_STANDALONE);
    const uint64_t reach = has_log ? archive_listing_reach(c, m->cluster_id, m->base) : m->base;
    const struct archive_replay replay = {.cluster_id = m->cluster_id,
                                          .from = m->base,
                                          .to = min_u64(reach, end),
                                          .take = archive_catalog_apply,
                                          .ctx = &s->catalog};
    struct buf ids;

    s->catalog = (struct catalog){.dropped = drop_note};
    buf_init(&ids, SIZE_MAX / 2);
    int rc = archive_manifest_read(a, m, &s->catalog, why);
    ids_append(&ids, &s->catalog);
    if (rc == 0)
        rc = archive_segments_read(a, c, replay, why);
    if (rc == 0)
        rest_note(s, max_u64(replay.to, archive_manifest_moment(m)));
    if (has_log && reach < s->later_index)
        s->gap_index = max_u64(s->gap_index, s->later_index);
    catalog_fini(&s->catalog);
    buf_fini(&s->later_ids);
    s->later_ids = ids;
    s->later_index = m->base;
    return rc ? rc : ids.failed;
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

static int result_check(const struct search *s, struct err_text *why)
{
    const struct archive_dropped *d = s->result;

    if (d->named_index == 0)
        return err_set(why, ERR_NO_DATABASE, "it has no dropped database \"%.*s\" of this cluster",
                       (int)d->name.len, (const char *)d->name.data);
    if (d->index == 0)
        return err_set(why, ERR_INVALID,
                       "the last database with this name is still in the trash: bring it back with "
                       "`.database undelete %" PRIu64 "`",
                       d->id);
    if (s->gap_index <= d->named_index)
        return 0;
    return err_set(why, ERR_NOT_FOUND,
                   "it has a gap before the drop or after it, so the last writes or a later "
                   "database with this name may be missing; to accept that, give `.database fork`, "
                   "\"at\" or -restore-index the index %" PRIu64,
                   d->named_index);
}

int archive_dropped_find(struct archive_access *a, struct archive_dropped *d, struct err_text *why)
{
    struct archive_listing c = {.at = NULL};
    struct search s = {.result = d, .later_ids = d->present_ids, .later_index = d->absent_index};
    uint64_t end = d->absent_index;

    buf_init(&d->present_ids, 0);
    int rc = s.later_ids.failed ? s.later_ids.failed : listing_await(a, &c, d, why);
    const struct archive_span all = archive_listing_span(&c, d->cluster_id, ARCHIVE_MANIFEST);
    for (const struct archive_object *m = all.end;
         rc == 0 && d->named_index < s.later_index && m != all.begin;) {
        m--;
        const bool is_replaced = m + 1 < all.end && m[1].base == m->base;
        if (is_replaced || m->base > end)
            continue;
        rc = section_search(a, &c, m, &s, end, why);
        /* A database that was dropped during a snapshot has its content only in an earlier one. */
        end = min_u64(end, m->last);
    }
    buf_fini(&s.later_ids);
    mem_free(c.at);
    return rc ? rc : result_check(&s, why);
}
