/* restore_source.c — the archive has all databases, and is the usual source of a restore. The export is
 * read instead of its `default` if the operator has chosen that object, if it is newer, or if there is
 * no archive, as with a backup of rqlite. */
#include "restore_source.h"

#include <rq/archive/lineage.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/wire/catalog.h>

#include <stdlib.h>

/* Returns the highest index that the archive has had for all databases; 0: none. */
static uint64_t archived_index(const struct archive_listing *c, uint64_t cluster_id)
{
    const struct archive_object *m = archive_listing_newest(c, cluster_id, ARCHIVE_MANIFEST);
    const struct archive_object *end = archive_listing_newest(c, cluster_id, ARCHIVE_END);

    return max_u64(m ? archive_listing_reach(c, cluster_id, m->base) : 0, end ? end->last : 0);
}

/* For an export that has lost the name of its cluster: only the time can tell its manifest. */
static const struct archive_object *manifest_guess(const struct archive_listing *c,
                                                   const struct archive_target *target)
{
    const struct archive_object *found = NULL;

    for (size_t i = 0; i < c->count; i++) {
        const struct archive_object *m = &c->at[i];
        if (m->kind != ARCHIVE_MANIFEST || (target->ms != 0 && m->ms > target->ms))
            continue;
        if (!found || found->cluster_id == m->cluster_id || found->ms < m->ms)
            found = m;
    }
    return found;
}

static bool may_have_others(struct env *e, const struct archive_listing *c,
                            const struct objstore_mark *mark, const struct archive_target *target)
{
    const struct archive_object *m = manifest_guess(c, target);

    if (mark->id[0] != '\0')
        return strstr(mark->id, OBJSTORE_MARK_DATABASES) != NULL;
    if (m) {
        env_warn(e, "archive",
                 "\"default\" is restored from the single object, whose age is unknown: to restore "
                 "it from the folder .archive, use -restore-to latest");
        return m->database_count > 1 || archive_listing_reach(c, m->cluster_id, m->base) > m->base;
    }
    if (c->old_manifest_count == 0)
        env_warn(e, "archive",
                 "only \"default\" is restored: if the cluster had other databases, copy the "
                 "folder .archive with the backup and restore again");
    return c->old_manifest_count > 0;
}

static bool has_successor(const struct archive_listing *c)
{
    for (size_t i = 0; i < c->claims.count; i++)
        if (c->claims.at[i].parent_id != 0 || c->claims.at[i].kind == ARCHIVE_CLAIM_RIVAL)
            return true;
    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].kind == ARCHIVE_SUCCESSOR)
            return true;
    return false;
}

static void choose_with_export(struct env *e, const struct archive_listing *c,
                               struct slice database, const struct objstore_found *export,
                               struct restore_source *out)
{
    const uint64_t export_cluster = export->exists ? strtoull(export->mark.cluster, NULL, 16) : 0;
    const struct archive_object *guess = manifest_guess(c, &out->target);
    const bool has_time = out->target.kind == ARCHIVE_TARGET_SNAPSHOT;
    struct err_text unused;

    if (archive_lineage_choose(c, export_cluster, &out->target, &unused) != 0) {
        if (!export->exists || export_cluster != 0 || (has_successor(c) && !has_time))
            return; /* the restore from the archive lists the choices */
        out->target.cluster_id = guess ? guess->cluster_id : 0;
    }
    const bool is_outdated =
        export_cluster ? export_cluster != out->target.cluster_id : has_successor(c);
    if (export->exists && is_outdated && !has_time) {
        env_warn(e, "archive",
                 "the export is not used, because it does not name the cluster %016llx",
                 (unsigned long long)out->target.cluster_id);
        return;
    }
    if (export_cluster != 0)
        out->export_index = strtoull(export->mark.id, NULL, 10);
    if (database.len > 0 && !slice_equal_str(database, WIRE_DEFAULT_DATABASE))
        return;
    if (export->exists)
        out->uses_export = has_time || export_cluster == 0 ||
                           out->export_index > archived_index(c, export_cluster);
    else /* the download will report what is wrong */
        out->uses_export = has_time || c->count + c->old_count == 0;
    out->has_fallback = !has_time && (export_cluster != 0 || export->mark.id[0] == '\0') &&
                        archive_listing_newest(c, out->target.cluster_id, ARCHIVE_MANIFEST);
    if (out->uses_export)
        out->uses_archive = database.len == 0 && may_have_others(e, c, &export->mark, &out->target);
}

/* An account that was set up for rqlite may only have access to the export. */
static bool can_do_without_listing(const struct objstore_found *export, int rc)
{
    const bool is_refused = rc == ERR_DENIED || rc == ERR_PROTOCOL || rc == ERR_NOT_FOUND;

    return export && rc != ERR_VERSION && (is_refused || export->mark.cluster[0] == '\0');
}

int restore_source_choose(const struct archive_access *a, const struct auto_restore_config *config,
                          const struct objstore_found *export, struct restore_source *out,
                          struct err_text *why)
{
    const uint64_t as_of_ms = config->target.as_of_ms;
    const bool has_target = config->target.kind != ARCHIVE_TARGET_NONE || as_of_ms != 0;
    struct archive_listing c = {.count = 0};

    *out = (struct restore_source){.uses_archive = true, .target = config->target};
    if (has_target)
        export = NULL;
    const int64_t stamp_s = has_target ? 0 : objstore_archive_unstamp(a->store);
    if (stamp_s > 0) {
        out->target.kind = ARCHIVE_TARGET_SNAPSHOT;
        out->target.ms = (uint64_t)(stamp_s + 1) * 1000;
    }
    int rc = as_of_ms != 0 ? objstore_archive_as_of(a->store, as_of_ms, a->cancel, why) : 0;
    if (rc == 0)
        rc = archive_listing_read(&c, a->store, a->cancel, why);
    if (rc != 0 && can_do_without_listing(export, rc)) {
        env_warn(a->env, "archive", "cannot list the folder .archive: %s", why->text);
        rc = 0;
    }
    if (rc == 0 && export)
        choose_with_export(a->env, &c, config->database, export, out);
    else if (rc == 0 && c.count + c.old_count == 0 && !has_target)
        rc = err_set(why, ERR_NOT_FOUND, "%s has no archive", objstore_destination(a->store));
    else if (rc == 0) /* the restore from the archive repeats a refusal */
        (void)!archive_lineage_choose(&c, 0, &out->target, why);
    out->stored_index = archive_lineage_stored_index(&c, out->target.cluster_id);
    if (rc == 0)
        why->text[0] = '\0';
    mem_free(c.at);
    return rc;
}
