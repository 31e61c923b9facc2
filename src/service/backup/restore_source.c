/* restore_source.c — the archive has all databases, and is the usual source of a restore. The export is
 * read instead of its `default` if the operator has chosen that object, if it is newer, or if there is
 * no archive, as with a backup of rqlite. If nothing shows which data is the newest, the operator must choose. */
#include "restore_source.h"

#include <rq/archive/lineage.h>
#include <rq/backup/export_check.h>
#include <rq/util/clamp.h>
#include <rq/util/mem.h>
#include <rq/wire/catalog.h>

#include <stdlib.h>

/* Returns the highest index that the archive has had for all databases; 0: none. */
static uint64_t archived_index(const struct archive_listing *c, uint64_t cluster_id)
{
    const struct archive_object *m = archive_listing_newest(c, cluster_id, ARCHIVE_MANIFEST);
    const struct archive_object *end = archive_listing_newest(c, cluster_id, ARCHIVE_END);
    const struct archive_object *segment = archive_listing_newest(c, cluster_id, ARCHIVE_SEGMENT);

    return max_u64(
        max_u64(m ? archive_listing_reach(c, cluster_id, m->base) : 0, end ? end->last : 0),
        segment ? segment->last : 0);
}

/* Images alone are of a first snapshot that was not completed. */
static bool has_had_moment(const struct archive_listing *c)
{
    for (const struct archive_object *o = c->at; o < c->at + c->count; o++)
        if (o->kind == ARCHIVE_MANIFEST || o->kind == ARCHIVE_SEGMENT || o->kind == ARCHIVE_END)
            return true;
    return false;
}

/* An export that names no cluster may be a copy that has lost its mark, or a file of any age that another
 * program has stored. The checksum in the note of the last upload tells them apart. */
static int mark_recover(const struct archive_access *a, struct objstore_found *export,
                        bool *is_intact, struct err_text *why)
{
    struct export_check check = {.access = a};
    const int rc = export->mark.id[0] == '\0' ? export_check_run(&check, why) : 0;

    if (rc != 0)
        return rc;
    if (check.noted_mark.cluster[0] == '\0')
        return err_set(why, ERR_EXISTS,
                       "%.150s is not known to be an export of the cluster in the folder .archive, "
                       "so either may be newer. For the archive, give -restore-to latest; for that "
                       "object, restore a copy of it with another name",
                       objstore_destination(a->store));
    if (check.finding.text.text[0] != '\0')
        env_warn(a->env, "archive", "%s", check.finding.text.text);
    export->mark = check.noted_mark;
    *is_intact = check.finding.text.text[0] == '\0' || check.finding.is_warning;
    return 0;
}

/* For an export with a time that has lost the name of its cluster: only the time can tell its manifest. */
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
    if (m)
        return m->database_count > 1 || archive_listing_reach(c, m->cluster_id, m->base) > m->base;
    if (c->old.count == 0)
        env_warn(e, "archive",
                 "only \"default\" is restored: if the cluster had other databases, copy the "
                 "folder .archive with the backup and restore again");
    return c->old.count > 0;
}

static bool wants_default(struct slice database)
{
    return database.len == 0 || slice_equal_str(database, WIRE_DEFAULT_DATABASE);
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
    if (!wants_default(database))
        return;
    if (export_cluster != 0)
        out->export_index = strtoull(export->mark.id, NULL, 10);
    if (export->exists)
        out->uses_export = has_time || export_cluster == 0 ||
                           out->export_index > archived_index(c, export_cluster);
    else /* the download will report what is wrong */
        out->uses_export = has_time || c->count == 0;
    out->has_older_default =
        !has_time && archive_listing_newest(c, out->target.cluster_id, ARCHIVE_MANIFEST);
    if (out->uses_export)
        out->uses_archive = database.len == 0 && may_have_others(e, c, &export->mark, &out->target);
}

/* An account that was set up for rqlite may only have access to the export. */
static bool can_do_without_listing(const struct objstore_found *export, int rc)
{
    const bool is_refused = rc == ERR_DENIED || rc == ERR_PROTOCOL || rc == ERR_NOT_FOUND;

    return export && rc != ERR_VERSION && (is_refused || !export->exists);
}

/* Without a time in the name of the export, the newest data is wanted. */
static int newest_choose(const struct archive_access *a, const struct archive_listing *c,
                         struct slice database, struct objstore_found *export,
                         struct restore_source *out, struct err_text *why)
{
    const bool has_no_cluster = export->exists && export->mark.cluster[0] == '\0';
    bool is_intact = false;
    int rc = archive_lineage_old_check(c, out->target.cluster_id, why);

    if (rc == 0 && has_no_cluster && wants_default(database) && has_had_moment(c))
        rc = mark_recover(a, export, &is_intact, why);
    if (rc != 0)
        return rc;
    choose_with_export(a->env, c, database, export, out);
    /* The operator may have encrypted only the export for a new key. */
    if (is_intact && out->export_index != 0 &&
        out->export_index == archived_index(c, out->target.cluster_id)) {
        out->uses_export = true;
        out->uses_archive =
            database.len == 0 && may_have_others(a->env, c, &export->mark, &out->target);
    }
    return archive_lineage_old_check(c, out->target.cluster_id, why);
}

int restore_source_choose(const struct archive_access *a, const struct auto_restore_config *config,
                          struct objstore_found *export, struct restore_source *out,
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
    if (rc == 0 && !export)
        rc = archive_lineage_old_check(&c, out->target.cluster_id, why);
    if (rc == 0 && export && stamp_s > 0)
        choose_with_export(a->env, &c, config->database, export, out);
    else if (rc == 0 && export)
        rc = newest_choose(a, &c, config->database, export, out, why);
    else if (rc == 0 && c.count == 0 && !has_target)
        rc = err_set(why, ERR_NOT_FOUND, "%s has no archive", objstore_destination(a->store));
    else if (rc == 0) /* the restore from the archive repeats a refusal */
        (void)!archive_lineage_choose(&c, 0, &out->target, why);
    out->stored_index = archive_lineage_stored_index(&c, out->target.cluster_id);
    if (rc == 0)
        why->text[0] = '\0';
    mem_free(c.at);
    return rc;
}
