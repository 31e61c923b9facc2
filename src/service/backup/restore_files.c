/* restore_files.c — turns a stored backup into one file for each database, for auto_restore.c.
 *
 *   choose the source ─► download and unpack the export, rebuild from the archive, or both ─► check
 *
 * The export and the archive both have `default`, so an export that is not older can replace a damaged copy
 * in the archive. */
#include "restore_files.h"

#include "export_file.h"
#include <rq/util/mem.h>
#include <rq/util/text.h>
#include <rq/wire/sqlite_file.h>

#include <stdio.h>
#include <stdlib.h>

static bool has_target(const struct restore_files *r)
{
    return r->config->target.kind != ARCHIVE_TARGET_NONE || r->config->target.as_of_ms != 0;
}

/* Returns true if archive_restore() creates the file of `default`, false if it is downloaded. */
static bool is_rebuilt(const struct restore_files *r)
{
    return !r->source.uses_export;
}

static void paths_make(const char *dir, char download_path[RESTORE_PATH_BYTES],
                       char path[RESTORE_PATH_BYTES])
{
    (void)snprintf(download_path, RESTORE_PATH_BYTES, "%s/rqlite-restore-download", dir);
    (void)snprintf(path, RESTORE_PATH_BYTES, "%s/rqlite-restore-database", dir);
}

void auto_restore_remove_leftovers(struct env *e, const char *dir, bool keeps_download)
{
    char download_path[RESTORE_PATH_BYTES], path[RESTORE_PATH_BYTES];
    paths_make(dir, download_path, path);
    (void)!env_file_remove(e, path); /* usually the files do not exist */
    if (!keeps_download) {
        (void)!env_file_remove(e, download_path);
        (void)snprintf(path, sizeof(path), "%.1000s" ARCHIVE_DOWNLOAD_SUFFIX, download_path);
        (void)!env_file_remove(e, path);
    }
    archive_restore_remove_leftovers(e, dir);
}

/* Decrypts and decompresses the download to r->path, or renames it if neither is needed. */
static int unpack(struct restore_files *r, struct err_text *why)
{
    const struct archive_access access = {.env = r->env,
                                          .identities = r->settings.identities,
                                          .download_path = r->download_path,
                                          .cancel = r->cancel};
    struct export_content content;
    const int rc = export_file_unpack(&access, r->path, &content, why);

    r->has_checksum = content.is_packed;
    if (rc != 0)
        return rc;
    return content.is_packed ? env_file_remove(r->env, r->download_path)
                             : env_file_rename(r->env, r->download_path, r->path);
}

/* Returns the number of bytes that were read from the start of `default`. */
static size_t head_read(const struct restore_files *r, char *out, size_t len)
{
    struct env_file *f = NULL;
    size_t got = 0;
    int rc = env_file_open(r->env, r->path, ENV_FILE_READONLY, &f);

    if (rc == 0)
        rc = env_file_read(f, out, len, 0, &got);
    env_file_close(f);
    return rc == 0 ? got : 0;
}

static bool has_sqlite_header(const struct restore_files *r)
{
    static const char magic[] = "SQLite format 3";
    char first[sizeof(magic)] = "";

    return head_read(r, first, sizeof(first)) == sizeof(first) &&
           memcmp(first, magic, sizeof(magic)) == 0;
}

/* With a damaged first byte, an export would be loaded as SQL text. But text has no zero byte. */
static bool has_damaged_header(const struct restore_files *r)
{
    char first[32] = "";
    const size_t len = head_read(r, first, sizeof(first));

    return !has_sqlite_header(r) && (len == 0 || memchr(first, 0, len));
}

bool restore_files_are_of_a_cluster(const struct restore_files *r)
{
    return is_rebuilt(r) || r->mark.cluster[0] != '\0' || r->has_lost_mark;
}

/* A backup loses its mark when it is copied or changed. Without a checksum it cannot be trusted then.
 * One without settings is from an earlier build, with 15 digits, if other databases are stored beside
 * it; but if its values fit only 17, an operator may have put it there. */
static bool is_backup_without_mark(const struct restore_files *r)
{
    const struct db_import_limits none = {0};
    struct db_import facts;
    struct err_text ignored;

    if (!r->has_checksum ||
        db_import_check(r->env, r->path, DB_IMPORT_HEADER, none, &facts, &ignored))
        return false;
    if (facts.settings.foreign_keys)
        return true;
    if (r->others.count == 0)
        return false;
    const struct db_import_limits earlier = {.real_digits = FILE_DIGITS_SHORT};
    return db_import_check(r->env, r->path, DB_IMPORT_ALL, earlier, &facts, &ignored) != 0 ||
           facts.settings.real_digits != FILE_DIGITS_EXACT;
}

static int file_check(struct restore_files *r, struct err_text *why)
{
    const struct db_import_limits none = {0};
    struct db_import facts;
    struct err_text finding;

    r->has_lost_mark = !is_rebuilt(r) && r->mark.cluster[0] == '\0' && is_backup_without_mark(r);
    if (!restore_files_are_of_a_cluster(r))
        return db_import_check(r->env, r->path, DB_IMPORT_ALL, none, &facts, why);
    const int rc = db_import_check(r->env, r->path, DB_IMPORT_HEADER, none, &facts, why);
    if (rc == 0 && !is_rebuilt(r) && !r->has_checksum &&
        db_import_check(r->env, r->path, DB_IMPORT_ALL, none, &facts, &finding) == ERR_INVALID)
        env_error(r->env, "store",
                  "the database default is restored although it is damaged. With no_compress a "
                  "backup has no checksum, so the store may be the cause: %s",
                  finding.text);
    return rc;
}

/* Validates a database file before a cluster is created for it. Any other content is left to
 * node_load, which loads it as SQL text. */
static int examine(struct restore_files *r, struct err_text *why)
{
    struct env_file_facts file = {.size = 0};
    const int rc = env_file_stat(r->env, r->path, &file);

    if (rc != 0)
        return err_set(why, rc, "%s: %s", r->path, err_text_of(rc));
    r->bytes = file.size;
    if (file.size == 0)
        return err_set(why, ERR_INVALID, "the backup is empty");
    return has_sqlite_header(r) || r->others.count > 0 ? file_check(r, why) : 0;
}

/* Replaces a damaged `default` by an empty database, because only a load ends the restore. With the
 * origin DB_ORIGIN_DAMAGED, it refuses requests, and this cluster keeps the stored backup. */
static int default_omit(struct restore_files *r)
{
    const struct slice empty = slice_str("CREATE TABLE t(a); DROP TABLE t;");
    struct env_file *f = NULL;

    env_error(r->env, "store", "the database default is not restored: %s", r->damage.text);
    r->origin = DB_ORIGIN_DAMAGED;
    r->bytes = empty.len;
    int rc = env_file_open(r->env, r->path, ENV_FILE_CREATE, &f);
    if (rc == 0)
        rc = env_file_truncate(f, 0);
    if (rc == 0)
        rc = env_file_write(f, empty.data, empty.len, 0);
    env_file_close(f);
    return rc;
}

static void progress_note(void *ctx, const struct archive_object *o, uint64_t bytes)
{
    struct restore_files *r = ctx;

    (void)o;
    r->downloaded += bytes;
    objstore_progress(r->env, &r->progress_ns, "replayed", r->downloaded, 0);
}

static struct archive_access access_of(struct restore_files *r, struct objstore *store)
{
    return (struct archive_access){.env = r->env,
                                   .store = store,
                                   .identities = r->settings.identities,
                                   .allow_plaintext = r->settings.archive_allow_plaintext,
                                   .download_path = r->download_path,
                                   .keeps_download = true,
                                   .timeout_ns = r->settings.timeout_ns,
                                   .cancel = r->cancel,
                                   .progress = progress_note,
                                   .ctx = r};
}

/* Also identifies the export, which the restored cluster may replace. It is read before the download:
 * if the object changes in between, it is not replaced. */
static int source_find(struct restore_files *r, struct objstore *store, struct err_text *why)
{
    const struct archive_access access = access_of(r, store);
    struct objstore_found found = {.exists = false};
    int rc = 0;

    if (r->settings.exports)
        rc = objstore_stat(store, 0, r->settings.timeout_ns, &found, r->cancel, why);
    if (rc != 0)
        return rc;
    why->text[0] = '\0';
    rc = restore_source_choose(&access, r->config, r->settings.exports ? &found : NULL, &r->source,
                               why);
    if (rc != 0)
        return rc;
    const uint64_t stored = strtoull(found.mark.cluster, NULL, 16);
    const bool is_restored = stored ? stored == r->source.target.cluster_id : r->source.uses_export;
    const bool is_origin = found.exists && is_restored;
    /* A cluster that restores only one of the databases must not replace the backup of all. */
    const bool restores_all = r->config->database.len == 0;
    r->mark = found.mark;
    r->origin = is_origin && restores_all ? found.fingerprint : DB_ORIGIN_UNKNOWN;
    return 0;
}

/* Only a load ends the restore, so `default` needs a file even if it is empty. */
static bool database_is_skipped(void *ctx, const struct wire_database *d)
{
    const struct restore_files *r = ctx;

    return d->id == WIRE_DEFAULT_ID ? r->source.uses_export : d->last_index == 0;
}

static void database_omitted(void *ctx, const struct wire_database *d, const char *why)
{
    struct restore_files *r = ctx;

    if (d->id != WIRE_DEFAULT_ID) {
        env_error(r->env, "archive",
                  "the database %s is not restored: %s; its objects have the cluster %016llx and "
                  "the id %llu",
                  d->name, why, (unsigned long long)r->plan.manifest.cluster_id,
                  (unsigned long long)d->id);
    } else if (r->source.export_index != 0 && r->source.export_index >= d->last_index) {
        env_warn(r->env, "archive", "the database default is restored in full from the export: %s",
                 why);
        r->source.uses_export = true;
        r->source.uses_archive = r->source.has_older_default = false; /* it is being read already */
    } else {
        (void)err_set(&r->damage, 0, "%s", why);
    }
}

static void database_outdated(void *ctx, const struct wire_database *d)
{
    const struct restore_files *r = ctx;

    env_error(r->env, "archive",
              "the database %s is restored from an older copy, of index %llu: it could not be read "
              "for this backup",
              d->name, (unsigned long long)d->image_index);
}

/* Creates the files from the archive. Damage of `default` is an error only if there are no others. */
static int rebuild(struct restore_files *r, struct objstore *store, struct err_text *why)
{
    struct catalog *all = r->config->database.len > 0 ? NULL : &r->others;
    const struct archive_restore_config config = {.access = access_of(r, store),
                                                  .target = r->source.target,
                                                  .dir = r->config->dir,
                                                  .plan = &r->plan,
                                                  .database = r->config->database,
                                                  .path = r->path,
                                                  .all = all,
                                                  .skips = database_is_skipped,
                                                  .omitted = database_omitted,
                                                  .outdated =
                                                      has_target(r) ? NULL : database_outdated,
                                                  .ctx = r};
    char path[RESTORE_PATH_BYTES];
    const int rc = archive_restore(&config, why);

    if (rc != 0 || !all)
        return rc;
    catalog_remove(all, catalog_find_id(all, WIRE_DEFAULT_ID));
    if (r->damage.text[0] != '\0')
        return all->count > 0 ? 0 : err_set(why, ERR_CORRUPT, "%s", r->damage.text);
    archive_restore_path(r->config->dir, WIRE_DEFAULT_ID, path, sizeof(path));
    return is_rebuilt(r) ? env_file_rename(r->env, path, r->path) : 0;
}

/* Rebuilds the databases that belong to an export. */
static int others_fetch(struct restore_files *r, struct objstore *store, struct err_text *why)
{
    struct err_text reason = {""};
    const int rc = r->source.uses_export && r->source.uses_archive ? rebuild(r, store, &reason) : 0;

    if (rc == 0)
        return 0;
    return err_set(why, rc,
                   "failed to restore the other databases: %.330s. If the backup has several "
                   "databases, it needs its folder "
                   ".archive; -restore-database default restores only that one",
                   reason.text);
}

/* A damaged header of age looks like one for another key. A wrong key also fails the manifest. */
static bool is_damage(int rc)
{
    return rc == ERR_INVALID || rc == ERR_CORRUPT || rc == ERR_DENIED;
}

/* Prepares the files of all databases after the download. Damage of `default` fails the restore only
 * if there are no other databases to restore. damage: what the download has found; NULL: none. */
static int files_prepare(struct restore_files *r, struct objstore *store, const char *damage,
                         struct err_text *why)
{
    struct err_text reason = {""};
    int rc = damage ? err_set(&reason, ERR_CORRUPT, "%s", damage) : 0;

    if (rc == 0 && !is_rebuilt(r))
        rc = unpack(r, &reason);
    if (rc == 0 && !is_rebuilt(r) && r->source.has_older_default && has_damaged_header(r))
        rc = err_set(&reason, ERR_CORRUPT, "it is not a database");
    if (is_damage(rc)) /* the next download must not continue it */
        (void)!env_file_remove(r->env, r->download_path);
    if (is_damage(rc) && r->source.has_older_default)
        return err_set(why, rc,
                       "failed to preload auto-restore data: the export is unusable: %.250s. The "
                       "archive has an older \"default\": to accept that, give -restore-to latest",
                       text_or(reason.text, err_text_of(rc)));
    const int others_rc = rc == 0 || is_damage(rc) ? others_fetch(r, store, why) : 0;
    if (rc == 0 && others_rc != 0)
        return others_rc;
    if (rc == 0 && r->damage.text[0] == '\0')
        rc = examine(r, &reason);
    if (is_damage(rc) && others_rc == 0 && r->others.count > 0)
        (void)err_set(&r->damage, rc, "%s", text_or(reason.text, err_text_of(rc)));
    if (r->damage.text[0] != '\0')
        rc = default_omit(r);
    if (rc == 0)
        return 0;
    r->bytes = 0;
    return err_set(why, rc, "failed to preload auto-restore data: %.400s (the database default)",
                   text_or(reason.text, err_text_of(rc)));
}

static void dropped_mention(const struct restore_files *r, struct err_text *why)
{
    const struct slice name = r->config->database;
    const struct err_text reason = *why;

    if (name.len > 0)
        (void)err_set(why, 0,
                      "%.150s. If it was dropped, give -restore-index the index that `rqlited "
                      "backup list` shows for it, or run `rqlited backup restore -database %.*s`",
                      reason.text, (int)name.len, (const char *)name.data);
}

int restore_files_fetch(struct restore_files *r, struct err_text *why)
{
    struct objstore *store = NULL;
    struct err_text reason = {""};
    r->outcome = RESTORE_CANNOT_START;
    r->damage.text[0] = '\0';
    r->keeps_download = true;
    auto_restore_remove_leftovers(r->env, r->config->dir, true);
    int rc = env_dir_create(r->env, r->config->dir);
    if (rc == 0)
        rc =
            objstore_open(r->env, r->config->path, OBJSTORE_RESTORE, &r->settings, &store, &reason);
    if (rc == 0) {
        r->outcome = has_target(r) || r->config->database.len > 0 ? RESTORE_CANNOT_START
                                                                  : RESTORE_CANNOT_DOWNLOAD;
        rc = source_find(r, store, &reason);
    }
    if (rc == ERR_EXISTS || rc == ERR_VERSION) /* there is a backup, so do not start without it */
        r->outcome = RESTORE_CANNOT_START;
    const bool rebuilds = rc == 0 && is_rebuilt(r);
    if (rebuilds) {
        r->outcome = RESTORE_CANNOT_START;
        rc = rebuild(r, store, &reason);
        if (rc == ERR_NO_DATABASE)
            dropped_mention(r, &reason);
        if ((rc != 0 || r->damage.text[0] != '\0') && r->source.export_index != 0)
            env_warn(r->env, "archive",
                     "the export may have an older \"default\": to use it, load that object, or "
                     "restore a copy of it with another name");
    }
    bool is_damaged = false;
    if (rc == 0 && !is_rebuilt(r)) {
        rc = objstore_get(store, 0, r->download_path, r->settings.timeout_ns, r->cancel,
                          &r->downloaded, &reason);
        is_damaged = rc == ERR_CORRUPT;
    }
    if (rc != 0 && !is_damaged) {
        objstore_free(store);
        (void)err_set(why, rc, "failed to %s: %.400s",
                      rebuilds || has_target(r) ? "restore from the archive"
                                                : "download auto-restore file",
                      text_or(reason.text, err_text_of(rc)));
        return rc;
    }
    r->keeps_download = false;
    rc = files_prepare(r, store, is_damaged ? reason.text : NULL, why);
    objstore_free(store);
    r->outcome = rc == 0 ? RESTORE_FETCHED : RESTORE_CANNOT_START;
    return rc;
}

void restore_files_init(struct restore_files *r, struct env *e,
                        const struct auto_restore_config *config, const atomic_bool *cancel)
{
    *r = (struct restore_files){.env = e, .config = config, .cancel = cancel};
    paths_make(config->dir, r->download_path, r->path);
}
