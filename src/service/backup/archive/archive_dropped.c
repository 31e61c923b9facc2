/* archive_dropped.c — finds the database that was removed last under a name, and the last moment that has
 * it (docs/reference/databases.md, "Backups and past moments").
 *
 * A database is removed when it is dropped or moves to the trash. Only its last record counts, so one that
 * was renamed, or has returned from the trash, was not removed under its former name. The search goes back
 * from one manifest to the previous one, so a recent removal needs only the recent segments.
 *
 * Without segments, a database can get the name and be dropped between two manifests. Only a node that has
 * applied that drop knows of it, so the result also says which database it is. */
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
    /* The end of the newest stretch after a manifest without segments; 0: none was met. */
    uint64_t unlogged_index;
    uint64_t created_ms; /* of the result */
    uint64_t backup_ms;  /* of its manifest, if that has no segments; else 0 */
};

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

/* d: the last record of a database, which it still has at `index`. Returns true if it is the result now. */
static bool candidate_note(struct archive_dropped *result, const struct wire_database *d,
                           uint64_t index)
{
    const struct catalog_removal r = catalog_removal_of(d, index);

    if (r.named_index <= result->named_index || !slice_equal_str(result->name, r.name))
        return false;
    result->id = r.id;
    result->named_index = r.named_index;
    result->index = index;
    return true;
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
        (void)candidate_note(d, x, 0);
    const struct catalog_removal known = catalog_last_drop(present, name);
    d->known_id = known.id;
    d->known_index = known.named_index;
}

void archive_dropped_fini(struct archive_dropped *d)
{
    buf_fini(&d->present_ids);
}

static void record_note(struct search *s, const struct wire_database *d, uint64_t index,
                        uint64_t backup_ms)
{
    if (!candidate_note(s->result, d, index))
        return;
    s->created_ms = archive_ms(d->created_ns);
    s->backup_ms = backup_ms;
}

static void drop_note(struct catalog *c, struct catalog_record *r)
{
    record_note((struct search *)c, &r->database, c->index - 1, 0);
}

/* Notes the databases of the catalog at `index` that nothing later has. */
static void rest_note(struct search *s, uint64_t index, uint64_t backup_ms)
{
    for (uint32_t i = 0; i < s->catalog.count; i++) {
        const struct wire_database *d = &s->catalog.by_id[i]->database;
        const struct catalog_removal r = catalog_removal_of(d, index);
        /* The name is compared first, because the search of the ids is linear. */
        if (slice_equal_str(s->result->name, r.name) && d->id <= s->later_index &&
            !ids_contain(buf_slice(&s->later_ids), d->id))
            record_note(s, d, index, backup_ms);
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
        rest_note(s, max_u64(replay.to, archive_manifest_moment(m)), has_log ? 0 : m->ms);
    if (has_log && reach < s->later_index)
        s->gap_index = max_u64(s->gap_index, s->later_index);
    if (!has_log)
        s->unlogged_index = max_u64(s->unlogged_index, s->later_index);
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

static int unsaved_refuse(const struct archive_dropped *d, struct err_text *why)
{
    char moment[48] = "";

    if (d->index == d->named_index) /* in the trash, it has no name at its last moment */
        (void)snprintf(moment, sizeof(moment), " -restore-index %" PRIu64, d->index);
    return err_set(why, ERR_NOT_FOUND,
                   "no backup has the last database with this name (id %" PRIu64
                   ") under that name. There is an earlier one (id %" PRIu64
                   "): to get it, run `rqlited backup restore -database %.*s%s FILE FOLDER`",
                   d->known_id, d->id, (int)d->name.len, (const char *)d->name.data, moment);
}

static void notice_write(const struct search *s)
{
    struct archive_dropped *d = s->result;
    char created[ARCHIVE_TIME_MAX], saved[ARCHIVE_TIME_MAX];

    (void)err_set(&d->notice, 0,
                  "This is the database %.*s with the id %" PRIu64
                  ", created at %s, as of index %" PRIu64 "%s%s. "
                  "Without the log archive, the backup cannot show later writes, or a later "
                  "database with this name.",
                  (int)d->name.len, (const char *)d->name.data, d->id,
                  archive_time_text(s->created_ms, created), d->named_index,
                  s->backup_ms ? " in the backup of " : "",
                  s->backup_ms ? archive_time_text(s->backup_ms, saved) : "");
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
    if (s->gap_index > d->named_index)
        return err_set(
            why, ERR_NOT_FOUND,
            "it has a gap before the drop or after it, so the last writes or a later "
            "database with this name may be missing; to accept that, give `.database fork`, "
            "\"at\" or -restore-index the index %" PRIu64,
            d->named_index);
    if (d->known_id != d->id && d->known_index > d->named_index)
        return unsaved_refuse(d, why);
    return 0;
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
    rc = rc ? rc : result_check(&s, why);
    if (rc == 0 && s.unlogged_index > d->named_index)
        notice_write(&s);
    return rc;
}
