/* backup_tools.c — `rqlited backup list`, `verify` and `restore`
 * (use/backups.md, "Keep the private key off the nodes"). They read the store with the functions that
 * a node uses, and never write to it. */
#include "output_folder.h"
#include "subcommand.h"

#include <rq/archive/lineage.h>
#include <rq/archive/verify.h>
#include <rq/backup/export_check.h>
#include <rq/backup/newer_export.h>
#include <rq/catalog.h>
#include <rq/db.h>
#include <rq/util/clamp.h>
#include <rq/util/text.h>

#include <inttypes.h>
#include <stdio.h>

enum { KEY_FILE_BYTES_MAX = 1024 * 1024, MB = 1000 * 1000 };

struct options {
    const char *identity, *cluster, *time, *index, *database, *as_of;
    bool no_restore;
    int64_t max_age_ns;
};

struct tool {
    struct subcommand_call *call;
    const struct options *options;
    struct objstore_config settings;
    struct archive_access access;
    struct archive_target target;
    struct archive_listing listing;
    struct archive_verifier verifier;
    const char *temp_dir;
    char download_path[DB_PATH_MAX];
    char export_path[DB_PATH_MAX];
    uint64_t export_index;   /* of that file, which replaces the archive's `default`; 0: none */
    uint64_t bytes;          /* that were read */
    int64_t stamp_s;         /* in the name of the export that the file names; 0: none */
    uint64_t restored_index; /* by the verification of the current cluster; 0: none */
    uint64_t newest_ms;      /* of the intact moments of all clusters */

    uint64_t problems;
    struct err_text first_problem;
};

/* ---- the store ------------------------------------------------------------------------------- */

static void progress_show(void *ctx, const struct archive_object *o, uint64_t bytes)
{
    struct tool *t = ctx;
    const struct archive_verifier *v = &t->verifier;
    char step[96];

    t->bytes += bytes;
    (void)snprintf(step, sizeof(step), "%" PRIu64 " MB read, at index %" PRIu64, t->bytes / MB,
                   o->last);
    subcommand_progress(t->call, step, v->objects_done, v->only_manifests ? 0 : v->objects_total);
}

static int identities_load(struct tool *t, struct err_text *why)
{
    struct err_text reason = {""};
    struct buf text;

    if (strstr(t->options->identity, "AGE-SECRET-KEY-")) /* the error of the file would print it */
        return err_set(why, ERR_INVALID, "-identity must be a path, not a key");
    buf_init(&text, KEY_FILE_BYTES_MAX);
    int rc = env_file_load(t->call->env, t->options->identity, &text, &reason);
    if (rc == 0)
        rc = age_keys_parse(buf_slice(&text), AGE_IDENTITIES, &t->settings.identities, &reason);
    buf_wipe(&text);
    return rc ? err_set(why, rc, "-identity: %s", reason.text) : 0;
}

/* A file that names an export with a time selects the snapshot of that export, as for a node. */
static void stamp_apply(struct tool *t)
{
    const int64_t stamp_s = objstore_archive_unstamp(t->access.store);

    if (stamp_s <= 0)
        return;
    t->stamp_s = stamp_s;
    t->settings.timestamp = true;
    if (t->target.kind == ARCHIVE_TARGET_NONE) {
        t->target.kind = ARCHIVE_TARGET_SNAPSHOT;
        t->target.ms = ((uint64_t)stamp_s + 1) * 1000;
    }
}

/* Call tool_close also after an error. */
static int tool_open(struct tool *t, struct subcommand_call *call, struct err_text *why)
{
    const struct options *o = call->options;
    const char *folder = call->operands[1];
    struct archive_access *a = &t->access;

    *t = (struct tool){.call = call, .options = o};
    *a = (struct archive_access){.env = call->env,
                                 .download_path = t->download_path,
                                 .cancel = call->cancel,
                                 .progress = progress_show,
                                 .ctx = t};
    int rc = archive_target_parse(text_or(o->time, ""), text_or(o->index, ""),
                                  text_or(o->cluster, ""), &t->target, why);
    if (rc == 0)
        rc = archive_target_as_of_parse(text_or(o->as_of, ""), &t->target, why);
    if (rc == 0)
        rc = objstore_open(a->env, call->operands[0],
                           o->identity ? OBJSTORE_INSPECT_OWN_KEYS : OBJSTORE_INSPECT, &t->settings,
                           &a->store, why);
    if (rc == 0 && o->identity)
        rc = identities_load(t, why);
    if (rc == 0 && folder)
        rc = output_folder_create(a->env, folder, why);
    if (rc == 0)
        rc = subcommand_temp_dir(call, folder, &t->temp_dir, why);
    if (rc != 0)
        return rc;
    if (strlen(t->temp_dir) > DB_PATH_MAX / 2)
        return err_set(why, ERR_NAME_TOO_LONG, "the path of the folder is too long");
    (void)snprintf(t->download_path, sizeof(t->download_path), "%s/download", t->temp_dir);
    (void)snprintf(t->export_path, sizeof(t->export_path), "%s/export", t->temp_dir);
    a->identities = t->settings.identities;
    a->allow_plaintext = t->settings.archive_allow_plaintext;
    a->timeout_ns = t->settings.timeout_ns;
    stamp_apply(t);
    if (t->target.as_of_ms == 0)
        return 0;
    t->settings.exports = false; /* only the archive is read by its versions */
    subcommand_progress(call, "listing the versions of the objects", 0, 0);
    return objstore_archive_as_of(a->store, t->target.as_of_ms, a->cancel, why);
}

static void problems_add(struct tool *t, uint64_t count, const char *text)
{
    if (t->problems == 0)
        (void)err_set(&t->first_problem, 0, "%s", text);
    t->problems += count;
}

/* Explains a store without objects, if it has their earlier versions. */
static void deletion_report(struct tool *t)
{
    const struct archive_access *a = &t->access;
    struct err_text unused;
    bool has_versions = false;

    if (t->target.as_of_ms == 0 &&
        archive_listing_read(&t->listing, a->store, a->cancel, &unused) == 0 &&
        t->listing.count == 0 &&
        objstore_archive_has_versions(a->store, &has_versions, a->cancel, &unused) == 0 &&
        has_versions)
        env_warn(a->env, "archive", "%s " ARCHIVE_DELETED_TEXT, objstore_destination(a->store));
}

/* Returns rc, or an error if there were problems. */
static int tool_close(struct tool *t, int rc, struct err_text *why)
{
    if (rc == ERR_NOT_FOUND && t->access.store)
        deletion_report(t);
    objstore_free(t->access.store);
    mem_free(t->listing.at);
    if (rc == ERR_NOSPC && t->temp_dir) { /* the error of a download names only the store */
        const struct err_text reason = *why;
        return err_set(why, rc, "the local disk of %s is full: %s", t->temp_dir, reason.text);
    }
    if (rc != 0 || t->problems == 0)
        return rc;
    if (t->problems == 1)
        return err_set(why, ERR_CORRUPT, "%s", t->first_problem.text);
    return err_set(why, ERR_CORRUPT, "%" PRIu64 " problems; the first is %s", t->problems,
                   t->first_problem.text);
}

static void cluster_write(struct json_writer *w, uint64_t id)
{
    char text[17];

    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    json_put_text(w, "cluster", text);
}

/* ---- list and verify ------------------------------------------------------------------------- */

static void range_print(struct subcommand_call *call, const struct archive_range *g)
{
    char text[ARCHIVE_TIME_MAX];

    subcommand_print(call, "  index %" PRIu64, g->first);
    if (g->last > g->first)
        subcommand_print(call, " to %" PRIu64, g->last);
    if (g->last_ms >= g->first_ms)
        subcommand_print(call, ", time %s", archive_time_text(g->first_ms, text));
    if (g->last_ms > g->first_ms)
        subcommand_print(call, " to %s", archive_time_text(g->last_ms, text));
    subcommand_print(call, "\n");
}

static void report_print(struct tool *t, const struct archive_report *r)
{
    subcommand_print(t->call, "Cluster %016" PRIx64 "\nMoments:%s\n", t->verifier.cluster_id,
                     r->range_count ? "" : " none");
    for (size_t i = 0; i < r->range_count; i++)
        range_print(t->call, &r->ranges[i]);
    for (size_t i = 0; i < r->finding_count; i++)
        subcommand_print(t->call, "%s: %s\n", r->findings[i].is_warning ? "Warning" : "Problem",
                         r->findings[i].text.text);
    if (r->lacks_newest)
        subcommand_print(t->call, "The newest moment that was uploaded cannot be restored.\n");
    if (t->verifier.only_manifests)
        return;
    if (t->restored_index != 0)
        subcommand_print(t->call,
                         "All databases were restored to index %" PRIu64
                         ", and match the log's checksums.\n",
                         t->restored_index);
    subcommand_print(t->call, "Objects: %" PRIu64 ". Problems: %" PRIu64 ".\n", r->objects,
                     r->problems);
    if (r->undecrypted > 0)
        subcommand_print(t->call,
                         "%" PRIu64
                         " objects are stored as they were uploaded, but were not decrypted. Give "
                         "-identity to check your key, their content and a restore.\n",
                         r->undecrypted);
}

static void database_show(void *ctx, const struct wire_database *d, uint64_t index, bool is_dropped)
{
    struct tool *t = ctx;
    struct json_writer *w = t->call->json;
    const bool is_in_trash = wire_database_is_in_trash(d);
    const bool is_missing = d->settings[WIRE_DATABASE_INCOMPLETE] != 0 && !is_in_trash;
    const char *name = is_in_trash ? d->trash.former_name : d->name;

    subcommand_print(t->call, "  %s%s", name, is_missing ? ", without content" : "");
    if (is_in_trash)
        subcommand_print(t->call, ", moved to the trash at index %" PRIu64, d->altered_index);
    if (is_dropped)
        subcommand_print(t->call, ", dropped after index %" PRIu64, index);
    subcommand_print(t->call, "\n");
    if (!w)
        return;
    json_object_begin(w);
    json_put_text(w, "name", name);
    json_put_u64(w, "id", d->id);
    json_put_u64(w, "last_index", index);
    json_put_bool(w, "dropped", is_dropped || is_in_trash);
    json_put_bool(w, "missing", is_missing);
    output_folder_record_write(d, w);
    json_object_end(w);
}

static void databases_show(struct tool *t)
{
    struct json_writer *w = t->call->json;
    struct err_text why = {""};

    subcommand_print(t->call, "Databases:\n");
    if (w) {
        json_key_str(w, "databases");
        json_array_begin(w);
    }
    const int rc = archive_databases_visit(&t->access, &t->verifier.listing, t->verifier.cluster_id,
                                           database_show, t, &why);
    if (w)
        json_array_end(w);
    if (rc != 0)
        problems_add(t, 1, text_or(why.text, err_text_of(rc)));
}

struct damage {
    struct subcommand_call *call;
    const struct archive_report *report;
};

static bool is_of_bad_image(const struct archive_finding *f)
{
    return !f->is_warning && f->object.kind == ARCHIVE_IMAGE;
}

static void affected_print(void *ctx, const struct wire_database *d, uint64_t index,
                           bool is_dropped)
{
    const struct damage *x = ctx;

    (void)index;
    for (size_t i = 0; i < x->report->finding_count; i++) {
        const struct archive_finding *f = &x->report->findings[i];
        if (is_of_bad_image(f) && f->object.database_id == d->id) {
            subcommand_print(x->call, "Affected database: %s%s, id %" PRIu64 "\n", d->name,
                             is_dropped ? " (dropped)" : "", d->id);
            return;
        }
    }
}

/* The findings have no names of databases, because a leader stores its findings without encryption. */
static void advice_print(struct tool *t, const struct archive_report *r)
{
    struct err_text unused;
    bool has_bad_image = false;

    for (size_t i = 0; i < r->finding_count; i++)
        has_bad_image |= is_of_bad_image(&r->findings[i]);
    if (!has_bad_image || t->call->json)
        return;
    if (archive_databases_visit(&t->access, &t->verifier.listing, t->verifier.cluster_id,
                                affected_print, &(struct damage){t->call, r}, &unused) != 0)
        subcommand_print(t->call,
                         "The second field in the name of an image is the id of its database.\n");
    subcommand_print(
        t->call,
        "A moment is listed only if it has all databases: `restore` still saves the others.\n");
    if (r->lacks_newest)
        subcommand_print(
            t->call,
            "An object that is encrypted for another key may be intact: check -identity.\n"
            "A running cluster repairs damage at its next verification. To repair it now,\n"
            "move damaged images out of the folder .archive, and run `.backup --now`.\n");
}

static void cluster_show(struct tool *t, const struct archive_report *r)
{
    struct json_writer *w = t->call->json;

    report_print(t, r);
    advice_print(t, r);
    for (const struct archive_range *g = r->ranges; g < r->ranges + r->range_count; g++)
        t->newest_ms = max_u64(t->newest_ms, max_u64(g->first_ms, g->last_ms));
    if (r->problems > 0)
        problems_add(t, r->problems, r->findings[0].text.text);
    if (w) {
        json_object_begin(w);
        cluster_write(w, t->verifier.cluster_id);
        archive_report_write(r, SIZE_MAX, w);
        if (t->restored_index != 0)
            json_put_u64(w, "restored_index", t->restored_index);
    }
    if (t->verifier.only_manifests && r->undecrypted > 0)
        subcommand_print(t->call, "The names of the databases are encrypted: give -identity.\n");
    else if (t->verifier.only_manifests)
        databases_show(t);
    if (w)
        json_object_end(w);
}

/* Restores the newest moment into the temporary folder. Intact objects can still have entries that do
 * not fit the pages before them, which only applying them shows. */
static int newest_restore(struct tool *t, struct archive_report *r, struct err_text *why)
{
    struct archive_finding f = {.object.kind = ARCHIVE_KINDS};
    struct archive_plan plan = {.index = 0};
    struct catalog all = {.count = 0};
    struct err_text reason = {""};
    const struct archive_restore_config config = {
        .access = t->access,
        .target = {.kind = ARCHIVE_TARGET_LATEST, .cluster_id = t->verifier.cluster_id},
        .dir = t->temp_dir,
        .plan = &plan,
        .all = &all};

    t->restored_index = 0;
    if (t->options->no_restore || r->lacks_newest || r->undecrypted > 0)
        return 0;
    const int rc = archive_restore(&config, &reason);
    catalog_fini(&all);
    archive_restore_remove_leftovers(t->access.env, t->temp_dir);
    if (rc == 0) {
        t->restored_index = plan.index;
        return 0;
    }
    (void)err_set(&f.text, 0, "the restore of index %" PRIu64 " fails: %s", plan.index,
                  reason.text);
    if (rc == ERR_NOSPC)
        return err_set(why, rc, "%s: set TMPDIR, or give -no-restore", f.text.text);
    if (rc != ERR_CORRUPT && rc != ERR_NOT_RESTORED)
        return err_set(why, rc, "%s", f.text.text); /* the backup need not be the cause */
    r->lacks_newest = true;
    r->range_count -= r->range_count > 0; /* it is not known which of its moments are intact */
    return archive_report_add(r, &f);
}

static int export_examine(struct tool *t, struct err_text *why)
{
    struct export_check c = {.access = &t->access,
                             .has_timestamps = t->settings.timestamp,
                             .named_stamp_s = t->stamp_s,
                             .requires_key = t->access.identities.count > 0};
    struct json_writer *w = t->call->json;
    const char *text = c.finding.text.text;

    subcommand_progress(t->call, "reading the export", 0, 0);
    const int rc = export_check_run(&c, why);
    if (rc != 0)
        return rc;
    if (text[0] == '\0')
        subcommand_print(t->call, "The export is intact%s.\n",
                         c.is_undecrypted ? ", but was not decrypted" : "");
    else
        subcommand_print(t->call, "%s: %s\n", c.finding.is_warning ? "Warning" : "Problem", text);
    if (text[0] != '\0' && !c.finding.is_warning)
        problems_add(t, 1, text);
    if (!w)
        return 0;
    json_key_str(w, "export");
    json_object_begin(w);
    json_put_bool(w, "intact", text[0] == '\0');
    json_put_bool(w, "not_decrypted", c.is_undecrypted);
    if (text[0] != '\0')
        json_put_text(w, c.finding.is_warning ? "warning" : "problem", text);
    json_object_end(w);
    return 0;
}

static void choice_show(struct tool *t)
{
    const struct archive_listing *c = &t->listing;
    struct archive_target newest = {.cluster_id = 0};
    struct err_text why;

    if (c->count == 0 || t->target.cluster_id != 0)
        return;
    if (archive_lineage_choose(c, 0, &newest, &why) != 0)
        subcommand_print(t->call, "A restore refuses, because %s.\n", why.text);
    else if (c->at[0].cluster_id != c->at[c->count - 1].cluster_id)
        subcommand_print(t->call, "A restore takes cluster %016" PRIx64 ".\n", newest.cluster_id);
}

static int clusters_examine(struct tool *t, bool only_manifests, struct err_text *why)
{
    struct archive_verifier *v = &t->verifier;
    struct archive_report report = {.ranges = NULL};
    int rc = archive_listing_read(&t->listing, t->access.store, t->access.cancel, why);

    *v = (struct archive_verifier){.access = &t->access,
                                   .has_timestamps = t->settings.timestamp,
                                   .requires_key = t->access.identities.count > 0,
                                   .only_manifests = only_manifests};
    for (size_t i = 0; rc == 0 && i < t->listing.count; i++) {
        const uint64_t id = t->listing.at[i].cluster_id;
        if (id == v->cluster_id || (t->target.cluster_id != 0 && id != t->target.cluster_id))
            continue;
        v->cluster_id = id;
        rc = archive_verify(v, &report, why);
        if (rc == 0 && !only_manifests)
            rc = newest_restore(t, &report, why);
        if (rc == 0)
            cluster_show(t, &report);
        archive_verifier_reset(v);
    }
    archive_report_fini(&report);
    if (rc == 0)
        choice_show(t);
    if (rc == 0)
        rc = archive_lineage_old_check(&t->listing, t->target.cluster_id, why);
    if (rc == 0 && t->listing.old.count > 0)
        env_warn(t->access.env, "archive", ARCHIVE_OLD_FORMAT_TEXT);
    if (rc != 0 || v->cluster_id != 0)
        return rc;
    return err_set(why, ERR_NOT_FOUND, "%s has no backup%s in its folder .archive%s",
                   objstore_destination(t->access.store),
                   t->target.cluster_id ? " of this cluster" : "",
                   t->target.as_of_ms ? " at the time of -restore-as-of" : "");
}

static void age_check(struct tool *t)
{
    const int64_t age_ns = env_wall_ns(t->access.env) - (int64_t)(t->newest_ms * ENV_MS_NS);
    char time[ARCHIVE_TIME_MAX];
    struct err_text text;

    if (t->options->max_age_ns == 0 || t->newest_ms == 0 || age_ns <= t->options->max_age_ns)
        return;
    (void)err_set(&text, 0,
                  "the newest moment, %s, is older than -max-age: check that all nodes have "
                  "-auto-backup, and run `rqlite doctor`",
                  archive_time_text(t->newest_ms, time));
    subcommand_print(t->call, "Problem: %s\n", text.text);
    problems_add(t, 1, text.text);
}

static int examine(struct subcommand_call *call, bool only_manifests, struct err_text *why)
{
    struct tool t;
    int rc = tool_open(&t, call, why);

    if (call->json) {
        json_key_str(call->json, "clusters");
        json_array_begin(call->json);
    }
    if (rc == 0)
        rc = clusters_examine(&t, only_manifests, why);
    if (call->json)
        json_array_end(call->json);
    if (rc == 0)
        age_check(&t);
    if (rc == 0 && !only_manifests && t.settings.exports)
        rc = export_examine(&t, why);
    return tool_close(&t, rc, why);
}

static int list_run(struct subcommand_call *call, struct err_text *why)
{
    return examine(call, true, why);
}

static int verify_run(struct subcommand_call *call, struct err_text *why)
{
    return examine(call, false, why);
}

/* ---- restore --------------------------------------------------------------------------------- */

static void database_omitted(void *ctx, const struct wire_database *d, const char *why)
{
    struct tool *t = ctx;
    struct err_text text;

    (void)err_set(&text, 0, "the database %s is not restored: %s", d->name, why);
    env_error(t->access.env, "archive", "%s", text.text);
    problems_add(t, 1, text.text);
}

static void database_outdated(void *ctx, const struct wire_database *d)
{
    struct tool *t = ctx;
    struct err_text text;

    (void)err_set(&text, 0,
                  "the database %s is restored from an older copy, of index %" PRIu64
                  ": the leader could not upload its later changes",
                  d->name, d->image_index);
    env_error(t->access.env, "archive", "%s", text.text);
    problems_add(t, 1, text.text);
}

/* Moves the file of a database into the folder, and adds the database to the list. */
static int database_save(struct tool *t, const struct wire_database *d, const char *path,
                         struct json_writer *list, struct err_text *why)
{
    const char *folder = t->call->operands[1];
    const bool is_missing = d->settings[WIRE_DATABASE_INCOMPLETE] != 0;
    struct env_file_facts file = {.size = 0};
    char name[sizeof(d->name) + sizeof(".sqlite")];

    (void)snprintf(name, sizeof(name), "%s.sqlite", d->name);
    if (is_missing) {
        subcommand_print(t->call, "%s: not restored\n", d->name);
        if (t->problems == 0)
            database_omitted(t, d, "the backup has no content for it at that moment");
    } else {
        int rc = env_file_stat(t->access.env, path, &file);
        if (rc == 0)
            rc = output_folder_add(t->access.env, path, folder, name, why);
        if (rc != 0)
            return rc;
        subcommand_print(t->call, "%s/%s: %" PRIu64 " bytes\n", folder, name, file.size);
    }
    json_object_begin(list);
    json_put_text(list, "name", d->name);
    if (is_missing)
        json_put_bool(list, "missing", true);
    else
        json_put_u64(list, "size", file.size);
    output_folder_record_write(d, list);
    json_object_end(list);
    return 0;
}

static bool is_from_export(const struct tool *t, const struct wire_database *d)
{
    return d->id == WIRE_DEFAULT_ID && t->export_index != 0;
}

static bool database_is_skipped(void *ctx, const struct wire_database *d)
{
    const struct tool *t = ctx;

    return is_from_export(t, d) || t->options->database;
}

/* With -database, it saves only the `default` of the export. */
static int all_restore(struct tool *t, struct archive_restore_config config,
                       struct json_writer *list, struct err_text *why)
{
    struct catalog all = {.count = 0};
    char path[DB_PATH_MAX];

    config.all = &all;
    config.skips = database_is_skipped;
    config.omitted = database_omitted;
    config.omits_without_space = true;
    int rc = archive_restore(&config, why);
    for (uint32_t i = 0; rc == 0 && i < all.count; i++) {
        const struct wire_database *d = &all.by_name[i]->database;
        const uint64_t state = d->settings[WIRE_DATABASE_INCOMPLETE];
        archive_restore_path(t->temp_dir, d->id, path, sizeof(path));
        if (is_from_export(t, d))
            rc = database_save(t, d, t->export_path, list, why);
        else if (!database_is_skipped(t, d) && state != WIRE_BEING_CREATED &&
                 state != WIRE_DROPPED_MEANWHILE && state != WIRE_IN_TRASH)
            rc = database_save(t, d, path, list, why);
    }
    catalog_fini(&all);
    return rc;
}

/* Restores the last moment of the last database that was dropped with this name. */
static int dropped_restore(struct tool *t, struct archive_restore_config config,
                           struct err_text *why)
{
    struct archive_dropped d;

    archive_dropped_init(&d, config.database, NULL);
    d.cluster_id = config.plan->manifest.cluster_id;
    d.absent_index = config.plan->index;
    const int rc = archive_dropped_find(&t->access, &d, why);
    archive_dropped_fini(&d);
    if (rc == ERR_NO_DATABASE)
        return err_set(why, ERR_NO_DATABASE,
                       "the backup has no database \"%s\": `rqlited backup list` shows the names",
                       t->options->database);
    if (rc != 0)
        return rc;
    subcommand_print(t->call, "The database %s was dropped after index %" PRIu64 ".\n",
                     t->options->database, d.named_index);
    if (d.notice.text[0] != '\0')
        subcommand_print(t->call, "%s\n", d.notice.text);
    if (d.notice.text[0] != '\0' && t->call->json)
        json_put_text(t->call->json, "notice", d.notice.text);
    config.database = slice_str("");
    config.database_id = d.id;
    config.target.kind = ARCHIVE_TARGET_INDEX;
    config.target.index = d.index;
    config.target.cluster_id = config.plan->manifest.cluster_id;
    return archive_restore(&config, why);
}

static int one_restore(struct tool *t, struct archive_restore_config config,
                       struct json_writer *list, struct err_text *why)
{
    struct wire_database d = {.id = 0};
    char path[DB_PATH_MAX];

    config.database = slice_str(t->options->database);
    if (!wire_database_name_is_valid(config.database))
        return err_set(why, ERR_INVALID, "-database is not a valid name");
    (void)snprintf(path, sizeof(path), "%s/database", t->temp_dir);
    config.path = path;
    config.record = &d;
    int rc = archive_restore(&config, why);
    if (rc == ERR_NO_DATABASE && config.target.kind == ARCHIVE_TARGET_NONE)
        rc = dropped_restore(t, config, why);
    (void)text_copy(d.name, sizeof(d.name), config.database); /* it may have had another one */
    return rc ? rc : database_save(t, &d, path, list, why);
}

static void result_write(const struct archive_plan *plan, struct slice list, struct json_writer *w)
{
    cluster_write(w, plan->manifest.cluster_id);
    json_put_u64(w, "index", plan->index);
    json_put_u64(w, "highest_index", max_u64(plan->index, plan->manifest.last));
    json_key_str(w, "databases");
    json_raw(w, list);
}

static int result_save(struct tool *t, const struct archive_plan *plan, struct slice list,
                       struct err_text *why)
{
    struct json_writer w;
    struct buf text;

    subcommand_print(t->call, "Cluster %016" PRIx64 ", index %" PRIu64 "\n",
                     plan->manifest.cluster_id, plan->index);
    if (plan->index < plan->manifest.last)
        subcommand_print(t->call,
                         "Each database is as of its own upload, up to index %" PRIu64 ".\n",
                         plan->manifest.last);
    if (t->export_index != 0)
        subcommand_print(t->call,
                         "The database default is from the export, of index %" PRIu64
                         ". For the archive alone, give -restore-to latest.\n",
                         t->export_index);
    if (t->call->json)
        result_write(plan, list, t->call->json);
    buf_init(&text, SIZE_MAX / 2);
    json_writer_init(&w, &text, true, 0);
    json_object_begin(&w);
    result_write(plan, list, &w);
    json_object_end(&w);
    const int rc = output_folder_finish(t->access.env, t->call->operands[1], &text, why);
    buf_fini(&text);
    return rc;
}

static int export_fetch(struct tool *t, struct err_text *why)
{
    const char *name = text_or(t->options->database, WIRE_DEFAULT_DATABASE);

    if (t->target.kind != ARCHIVE_TARGET_NONE || !t->settings.exports ||
        strcmp(name, WIRE_DEFAULT_DATABASE) != 0)
        return 0;
    return newer_export_fetch(&t->access, t->target.cluster_id, t->export_path, &t->export_index,
                              why);
}

static int databases_restore(struct tool *t, struct err_text *why)
{
    struct archive_plan plan = {.index = 0};
    const struct archive_restore_config config = {
        .access = t->access,
        .target = t->target,
        .dir = t->temp_dir,
        .plan = &plan,
        .outdated = t->target.kind == ARCHIVE_TARGET_NONE ? database_outdated : NULL,
        .ctx = t};
    struct json_writer w;
    struct buf list;

    buf_init(&list, SIZE_MAX / 2);
    json_writer_init(&w, &list, true, 1);
    json_array_begin(&w);
    int rc = export_fetch(t, why);
    if (rc == 0 && t->options->database && t->export_index == 0)
        rc = one_restore(t, config, &w, why);
    else if (rc == 0)
        rc = all_restore(t, config, &w, why);
    plan.manifest.last = max_u64(plan.manifest.last, t->export_index);
    json_array_end(&w);
    if (rc == 0)
        rc = list.failed ? list.failed : result_save(t, &plan, buf_slice(&list), why);
    buf_fini(&list);
    return rc;
}

static int restore_run(struct subcommand_call *call, struct err_text *why)
{
    struct tool t;
    const int rc = tool_open(&t, call, why);

    return tool_close(&t, rc ? rc : databases_restore(&t, why), why);
}

/* ---- the tools ------------------------------------------------------------------------------- */

#define OPTION(name, field, value, meaning)                                                        \
    {{name, CLI_TEXT, offsetof(struct options, field)}, value, meaning}
#define STORE_OPTIONS                                                                              \
    OPTION("identity", identity, "PATH",                                                           \
           "the private keys of age, instead of FILE's age_identity_file"),                        \
        OPTION("restore-cluster", cluster, "ID", "the cluster, if the store has several"),         \
        OPTION("restore-as-of", as_of, "TIME",                                                     \
               "read a versioned S3 bucket as it was at this time")
#define FILE_DETAILS "FILE is the configuration of -auto-backup or -auto-restore.\n"

static const struct subcommand tools[] = {
    {
        .name = "list",
        .operands = {"FILE"},
        .summary = "Show the moments and the databases that a backup has.",
        .details =
            FILE_DETAILS "It finds missing objects, but only `verify` finds all damaged ones.\n",
        .options = {STORE_OPTIONS},
        .options_bytes = sizeof(struct options),
        .run = list_run,
    },
    {
        .name = "verify",
        .operands = {"FILE"},
        .summary = "Read a whole backup, and name what is missing or damaged.",
        .details = FILE_DETAILS
        "It also restores the newest moment in $TMPDIR, or /var/tmp, which needs space for all\n"
        "databases and two more copies of the largest.\n",
        .options = {{{"no-restore", CLI_BOOL, offsetof(struct options, no_restore)},
                     NULL,
                     "only read the objects, which needs space for the largest one"},
                    {{"max-age", CLI_TIME, offsetof(struct options, max_age_ns)},
                     "DURATION",
                     "fail if the newest moment is older, such as 1h"},
                    STORE_OPTIONS},
        .options_bytes = sizeof(struct options),
        .run = verify_run,
    },
    {
        .name = "restore",
        .operands = {"FILE", "FOLDER"},
        .summary = "Save the databases of a backup as SQLite files.",
        .details = FILE_DETAILS
        "FOLDER must be new or empty. It gets NAME.sqlite for each database, and databases.json.\n"
        "If one is damaged, missing or too large, the others are saved, and the exit status is "
        "1.\n",
        .options = {OPTION("database", database, "NAME",
                           "only this database; without a moment, it may be a dropped one"),
                    OPTION("restore-to", time, "TIME",
                           "the moment, such as 2026-12-19T10:15:00Z; by default the newest"),
                    OPTION("restore-index", index, "N", "the moment, as an index of the log"),
                    STORE_OPTIONS},
        .options_bytes = sizeof(struct options),
        .run = restore_run,
    },
};

const struct subcommand_family backup_tools = {"backup", tools, sizeof(tools) / sizeof(tools[0]),
                                               .uses_sqlite = true};
