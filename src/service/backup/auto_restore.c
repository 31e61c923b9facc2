/* auto_restore.c — loads a backup through the log of a new cluster (docs/decisions/0024).
 *
 *   new directory:  fetch ─► wait ─► leader, and no data: (fetch ─►) load ─► wait
 *   existing log:            wait ─► data exists, or no restore is pending: clean up
 *
 * The log of the cluster says that a restore is pending, and every node waits until there is data.
 * So each leader repeats the restore of its predecessor. A leader without -auto-restore transfers
 * its leadership instead. The last entry of a restore is refused if there is data, so a late one
 * cannot replace later writes.
 *
 * `default` is loaded last, so no client sees a part of the databases. A leader first drops those of
 * an interrupted attempt, which may be of another backup.
 *
 * What a cluster has stored is loaded without checks by SQLite (docs/decisions/0065). A database whose
 * stored copy is damaged refuses its requests, and the others are restored. */
#include <rq/backup/auto_restore.h>
#include <rq/util/text.h>

#include "restore_source.h"
#include <rq/catalog.h>
#include <rq/env_task.h>
#include <rq/http.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/gzip.h>
#include <rq/util/mem.h>
#include <rq/wire/sqlite_file.h>

#include <stdio.h>
#include <stdlib.h>

enum {
    PATH_BYTES = 1024,
    CHECK_MS = 20,
    RETRY_MS = 500,
    FETCH_RETRY_MS = 2000,
    LOAD_ATTEMPTS = 3, /* in one term */
    PROGRESS_DATABASES = 100,
    STEP_BYTES = 1024 * 1024,
    LOAD_TIMEOUT_MS = 30 * 1000,
};

enum outcome { DONE, CANNOT_DOWNLOAD, CANNOT_START }; /* result of fetch_run */

/* The databases that must be created first. Limits are set last: a database can be above its limit. */
struct others {
    struct catalog catalog;
    enum { OTHERS_DROP, OTHERS_CREATE, OTHERS_LOAD, OTHERS_LIMIT, OTHERS_DONE } step;
    uint32_t at;     /* the current record */
    uint64_t id;     /* of its database in this cluster */
    uint64_t ticket; /* of a change of the catalog; 0: none */
};

struct auto_restore {
    struct env *env;
    struct auto_restore_config config;
    struct node *node; /* NULL: does not exist now */
    bool prepared;
    bool wanted; /* this node restores the backup as leader, also if the log does not say so */

    struct env_task task; /* its job owns the fields from here to `origin` while it runs */
    char download_path[PATH_BYTES]; /* the received file */
    char path[PATH_BYTES];          /* the uncompressed database */
    struct objstore_config settings;
    enum outcome outcome;
    bool keeps_download; /* it may be incomplete, and the next start may need it */
    struct env_file *file;
    struct buf part;
    /* Size of the database; number of bytes that were passed to the node. */
    uint64_t bytes, given;
    char load_path[PATH_BYTES]; /* of the current load */
    uint64_t load_bytes;
    struct others others;
    struct restore_source source;
    struct archive_plan plan;
    struct objstore_mark mark; /* of the export */
    uint64_t downloaded;
    struct err_text damage; /* why `default` cannot be restored; "": it can */
    bool has_lost_mark;     /* a cluster has written the backup, but its mark is gone */
    bool has_checksum;      /* the backup was compressed or encrypted */
    uint64_t origin;        /* see struct wire_load */

    struct node_load *load;
    uint64_t began_ns, progress_ns;
    uint64_t term;           /* of the last attempt to load or to transfer leadership */
    uint32_t failures;       /* of loads in that term */
    struct err_text failure; /* of the last load */
    struct api_transfers counters;
};

static void decide(void *ctx);
static void part_read(void *ctx);
static void fetched(void *ctx);
static void release(void *ctx);

static bool has_target(const struct auto_restore *r)
{
    return r->config.target.kind != ARCHIVE_TARGET_NONE;
}

/* Returns true if archive_restore() creates the file of `default`, false if it is downloaded. */
static bool is_rebuilt(const struct auto_restore *r)
{
    return !r->source.uses_export;
}

/* ---- in the lane ----------------------------------------------------------------------------- */

static void paths_make(const char *dir, char download_path[PATH_BYTES], char path[PATH_BYTES])
{
    (void)snprintf(download_path, PATH_BYTES, "%s/rqlite-restore-download", dir);
    (void)snprintf(path, PATH_BYTES, "%s/rqlite-restore-database", dir);
}

void auto_restore_remove_leftovers(struct env *e, const char *dir, bool keeps_download)
{
    char download_path[PATH_BYTES], path[PATH_BYTES];
    paths_make(dir, download_path, path);
    (void)!env_file_remove(e, path); /* usually the files do not exist */
    if (!keeps_download) {
        (void)!env_file_remove(e, download_path);
        (void)snprintf(path, sizeof(path), "%.1000s" ARCHIVE_DOWNLOAD_SUFFIX, download_path);
        (void)!env_file_remove(e, path);
    }
    archive_restore_remove_leftovers(e, dir);
}

struct download {
    struct env_file *file;
    struct age_reader *age; /* NULL: not encrypted */
    struct gunzip *gunzip;  /* NULL: not compressed */
    struct err_text *why;
};

static int download_read(struct download *d, void *dst, size_t len, uint64_t offset, size_t *got)
{
    if (d->age)
        return age_read(d->age, dst, len, offset, got, d->why);
    return env_file_read(d->file, dst, len, offset, got);
}

/* The configuration decides about decryption, so plaintext in its place is an error. */
static int download_open(struct auto_restore *r, struct download *d)
{
    uint8_t bytes[sizeof(AGE_MAGIC)];
    struct slice first = {bytes, 0};
    int rc = env_file_open(r->env, r->download_path, ENV_FILE_READONLY, &d->file);
    if (rc == 0 && r->settings.identities.count > 0)
        rc = age_reader_open((struct age_source){.file = d->file}, &r->settings.identities, &d->age,
                             d->why);
    if (rc == 0)
        rc = download_read(d, bytes, sizeof(bytes), 0, &first.len);
    if (rc != 0)
        return rc;
    if (text_take(&first, AGE_MAGIC))
        return err_set(d->why, ERR_DENIED, "it is encrypted: set age_identity_file");
    if (!text_take(&first, "\x1f\x8b\x08")) /* the start of gzip (RFC 1952 §2.3) */
        return 0;
    d->gunzip = gunzip_new();
    return d->gunzip ? 0 : ERR_NOMEM;
}

/* Moves bytes from *rest to the empty buffer out. */
static int unpack_step(struct download *d, struct slice *rest, struct buf *out)
{
    if (d->gunzip)
        return gunzip_step(d->gunzip, rest, STEP_BYTES, out);
    int rc = buf_append_slice(out, *rest);
    rest->len = 0;
    return rc;
}

static int unpack_all(struct auto_restore *r, struct download *d, struct env_file *to)
{
    uint8_t *input = mem_alloc(STEP_BYTES);
    struct slice rest = {NULL, 0};
    uint64_t at = 0, written = 0, progress_ns = 0;
    int rc = input ? 0 : ERR_NOMEM;

    for (bool more = true; rc == 0 && more; written += buf_len(&r->part)) {
        if (rest.len == 0) {
            rest.data = input;
            rc = download_read(d, input, STEP_BYTES, at, &rest.len);
            at += rest.len;
        }
        const bool has_input = rest.len > 0;
        buf_truncate(&r->part, 0);
        if (rc == 0)
            rc = atomic_load(&r->task.cancel) ? ERR_CANCELED : unpack_step(d, &rest, &r->part);
        if (rc == 0 && buf_len(&r->part) > 0)
            rc = env_file_write(to, buf_slice(&r->part).data, buf_len(&r->part), written);
        objstore_progress(r->env, &progress_ns, "unpacked", written, 0);
        more = has_input || buf_len(&r->part) > 0;
    }
    mem_free(input);
    if (rc == ERR_INVALID || (rc == 0 && d->gunzip && !gunzip_is_complete(d->gunzip)))
        return err_set(d->why, ERR_INVALID, "the compressed data is damaged");
    return rc;
}

/* Decrypts and decompresses the download to r->path, or renames it if neither is needed. */
static int unpack(struct auto_restore *r, struct err_text *why)
{
    struct download d = {.why = why};
    struct env_file *to = NULL;
    int rc = download_open(r, &d);
    const bool packed = d.age || d.gunzip;
    r->has_checksum = packed;
    if (rc == 0 && packed) {
        rc = env_file_open(r->env, r->path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &to);
        if (rc == 0)
            rc = unpack_all(r, &d, to);
    }
    gunzip_free(d.gunzip);
    age_reader_close(d.age);
    env_file_close(d.file);
    env_file_close(to);
    if (rc == 0)
        rc = packed ? env_file_remove(r->env, r->download_path)
                    : env_file_rename(r->env, r->download_path, r->path);
    return rc;
}

static bool has_sqlite_header(struct auto_restore *r)
{
    static const char magic[] = "SQLite format 3";
    char first[sizeof(magic)] = "";
    struct env_file *f = NULL;
    size_t got = 0;
    int rc = env_file_open(r->env, r->path, ENV_FILE_READONLY, &f);
    bool same = rc == 0 && env_file_read(f, first, sizeof(first), 0, &got) == 0 &&
                got == sizeof(first) && memcmp(first, magic, sizeof(magic)) == 0;
    env_file_close(f);
    return same;
}

static bool is_of_a_cluster(const struct auto_restore *r)
{
    return is_rebuilt(r) || r->mark.cluster[0] != '\0' || r->has_lost_mark;
}

/* A backup loses its mark when it is copied or changed. Without a checksum it cannot be trusted then.
 * One without settings is from an earlier build, with 15 digits, if other databases are stored beside
 * it; but if its indexes are valid with 17, an operator may have put it there. */
static bool is_backup_without_mark(const struct auto_restore *r)
{
    const struct db_import_limits none = {0};
    struct db_import facts;
    struct err_text ignored;

    if (!r->has_checksum ||
        db_import_check(r->env, r->path, DB_IMPORT_HEADER, none, &facts, &ignored))
        return false;
    if (facts.settings.foreign_keys)
        return true;
    if (r->others.catalog.count == 0)
        return false;
    return db_import_check(r->env, r->path, DB_IMPORT_ALL, none, &facts, &ignored) != 0 ||
           facts.settings.real_digits != FILE_DIGITS_EXACT;
}

static int file_check(struct auto_restore *r, struct err_text *why)
{
    const struct db_import_limits none = {0};
    struct db_import facts;
    struct err_text finding;

    r->has_lost_mark = !is_rebuilt(r) && r->mark.cluster[0] == '\0' && is_backup_without_mark(r);
    if (!is_of_a_cluster(r))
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
static int examine(struct auto_restore *r, struct err_text *why)
{
    struct env_file_facts file = {.size = 0};
    const int rc = env_file_stat(r->env, r->path, &file);

    if (rc != 0)
        return err_set(why, rc, "%s: %s", r->path, err_text_of(rc));
    r->bytes = file.size;
    if (file.size == 0)
        return err_set(why, ERR_INVALID, "the backup is empty");
    return has_sqlite_header(r) || r->others.catalog.count > 0 ? file_check(r, why) : 0;
}

/* Replaces a damaged `default` by an empty database, because only a load ends the restore. With the
 * origin DB_ORIGIN_DAMAGED, it refuses requests, and this cluster keeps the stored backup. */
static int default_omit(struct auto_restore *r)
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
    struct auto_restore *r = ctx;

    (void)o;
    r->downloaded += bytes;
    objstore_progress(r->env, &r->progress_ns, "replayed", r->downloaded, 0);
}

static struct archive_access access_of(struct auto_restore *r, struct objstore *store)
{
    return (struct archive_access){.env = r->env,
                                   .store = store,
                                   .identities = r->settings.identities,
                                   .allow_plaintext = r->settings.archive_allow_plaintext,
                                   .download_path = r->download_path,
                                   .keeps_download = true,
                                   .timeout_ns = r->settings.timeout_ns,
                                   .cancel = &r->task.cancel,
                                   .progress = progress_note,
                                   .ctx = r};
}

/* Also identifies the export, which the restored cluster may replace. It is read before the download:
 * if the object changes in between, it is not replaced. */
static int source_find(struct auto_restore *r, struct objstore *store, struct err_text *why)
{
    const struct archive_access access = access_of(r, store);
    const uint64_t cluster = r->config.target.cluster_id;
    struct objstore_found found = {.exists = false};
    int rc = 0;

    if (r->settings.exports)
        rc = objstore_stat(store, 0, r->settings.timeout_ns, &found, &r->task.cancel, why);
    if (rc != 0)
        return rc;
    const uint64_t stored = strtoull(found.mark.cluster, NULL, 16);
    const bool is_of_target_cluster = stored != 0 && (cluster == 0 || cluster == stored);
    const bool is_origin = found.exists && (!has_target(r) || is_of_target_cluster);
    /* A cluster that restores only one of the databases must not replace the backup of all. */
    const bool restores_all = r->config.database.len == 0;
    r->mark = found.mark;
    r->origin = is_origin && restores_all ? found.fingerprint : DB_ORIGIN_UNKNOWN;
    why->text[0] = '\0';
    return restore_source_choose(&access, &r->config, r->settings.exports ? &found : NULL,
                                 &r->source, why);
}

/* Only a load ends the restore, so `default` needs a file even if it is empty. */
static bool database_is_skipped(void *ctx, const struct wire_database *d)
{
    const struct auto_restore *r = ctx;

    return d->id == WIRE_DEFAULT_ID ? r->source.uses_export : d->last_index == 0;
}

static void database_omitted(void *ctx, const struct wire_database *d, const char *why)
{
    struct auto_restore *r = ctx;

    if (d->id == WIRE_DEFAULT_ID)
        (void)err_set(&r->damage, 0, "%s", why);
    else
        env_error(r->env, "archive",
                  "the database %s is not restored: %s; its objects have the cluster %016llx and "
                  "the id %llu",
                  d->name, why, (unsigned long long)r->plan.manifest.cluster_id,
                  (unsigned long long)d->id);
}

static void database_outdated(void *ctx, const struct wire_database *d)
{
    const struct auto_restore *r = ctx;

    env_error(r->env, "archive",
              "the database %s is restored from an older copy, of index %llu: it could not be read "
              "for this backup",
              d->name, (unsigned long long)d->image_index);
}

/* Creates the files from the archive. Damage of `default` is an error only if there are no others. */
static int rebuild(struct auto_restore *r, struct objstore *store, struct err_text *why)
{
    struct catalog *all = r->config.database.len > 0 ? NULL : &r->others.catalog;
    const struct archive_restore_config config = {.access = access_of(r, store),
                                                  .target = r->source.target,
                                                  .dir = r->config.dir,
                                                  .plan = &r->plan,
                                                  .database = r->config.database,
                                                  .path = r->path,
                                                  .all = all,
                                                  .skips = database_is_skipped,
                                                  .omitted = database_omitted,
                                                  .outdated =
                                                      has_target(r) ? NULL : database_outdated,
                                                  .ctx = r};
    char path[PATH_BYTES];
    const int rc = archive_restore(&config, why);

    if (rc != 0 || !all)
        return rc;
    catalog_remove(all, catalog_find_id(all, WIRE_DEFAULT_ID));
    if (r->damage.text[0] != '\0')
        return all->count > 0 ? 0 : err_set(why, ERR_CORRUPT, "%s", r->damage.text);
    archive_restore_path(r->config.dir, WIRE_DEFAULT_ID, path, sizeof(path));
    return is_rebuilt(r) ? env_file_rename(r->env, path, r->path) : 0;
}

/* Rebuilds the databases that belong to an export. */
static int others_fetch(struct auto_restore *r, struct objstore *store)
{
    struct err_text reason = {""};
    const int rc = r->source.uses_export && r->source.uses_archive ? rebuild(r, store, &reason) : 0;

    if (rc == 0)
        return 0;
    return err_set(&r->task.why, rc,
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
 * if there are no other databases to restore. */
static int files_prepare(struct auto_restore *r, struct objstore *store)
{
    struct err_text reason = {""};
    int rc = is_rebuilt(r) ? 0 : unpack(r, &reason);

    if (is_damage(rc)) /* the next download must not continue it */
        (void)!env_file_remove(r->env, r->download_path);
    if (is_damage(rc) && r->source.has_fallback) {
        env_error(r->env, "store",
                  "the export is unusable, so \"default\" is restored from the archive, which may "
                  "be older: %s",
                  text_or(reason.text, err_text_of(rc)));
        (void)!env_file_remove(r->env, r->path);
        r->source.uses_export = false;
        r->origin = DB_ORIGIN_UNKNOWN;
        rc = rebuild(r, store, &reason);
        if (rc != 0)
            return err_set(&r->task.why, rc, "failed to preload auto-restore data: %.400s",
                           reason.text);
    }
    const int others_rc = rc == 0 || is_damage(rc) ? others_fetch(r, store) : 0;
    if (rc == 0 && others_rc != 0)
        return others_rc;
    if (rc == 0 && r->damage.text[0] == '\0')
        rc = examine(r, &reason);
    if (is_damage(rc) && others_rc == 0 && r->others.catalog.count > 0)
        (void)err_set(&r->damage, rc, "%s", text_or(reason.text, err_text_of(rc)));
    if (r->damage.text[0] != '\0')
        rc = default_omit(r);
    if (rc == 0)
        return 0;
    r->bytes = 0;
    return err_set(&r->task.why, rc,
                   "failed to preload auto-restore data: %.400s (the database default)",
                   text_or(reason.text, err_text_of(rc)));
}

static int fetch_run(void *ctx)
{
    struct auto_restore *r = ctx;
    struct objstore *store = NULL;
    struct err_text reason = {""};
    r->outcome = CANNOT_START;
    r->damage.text[0] = '\0';
    r->keeps_download = true;
    auto_restore_remove_leftovers(r->env, r->config.dir, true);
    int rc = env_dir_create(r->env, r->config.dir);
    if (rc == 0)
        rc = objstore_open(r->env, r->config.path, OBJSTORE_RESTORE, &r->settings, &store, &reason);
    if (r->settings.unused.text[0] != '\0')
        env_warn(r->env, "rqlited", "-auto-restore: %s", r->settings.unused.text);
    if (rc == 0) {
        r->outcome = has_target(r) || r->config.database.len > 0 ? CANNOT_START : CANNOT_DOWNLOAD;
        rc = source_find(r, store, &reason);
    }
    if (rc == ERR_EXISTS)
        r->outcome = CANNOT_START;
    const bool rebuilds = rc == 0 && is_rebuilt(r);
    if (rebuilds) {
        r->outcome = CANNOT_START;
        rc = rebuild(r, store, &reason);
        if ((rc != 0 || r->damage.text[0] != '\0') && r->mark.id[0] != '\0' && !has_target(r))
            env_warn(r->env, "archive",
                     "the export may have an intact \"default\": to use it, load that object, or "
                     "restore a copy of it with another name");
    } else if (rc == 0) {
        rc = objstore_get(store, r->download_path, r->settings.timeout_ns, &r->task.cancel,
                          &r->downloaded, &reason);
    }
    if (rc != 0) {
        objstore_free(store);
        (void)err_set(&r->task.why, rc, "failed to %s: %.400s",
                      rebuilds || has_target(r) ? "restore from the archive"
                                                : "download auto-restore file",
                      text_or(reason.text, err_text_of(rc)));
        return rc;
    }
    r->keeps_download = false;
    rc = files_prepare(r, store);
    objstore_free(store);
    r->outcome = rc == 0 ? DONE : CANNOT_START;
    return rc;
}

static int read_run(void *ctx)
{
    struct auto_restore *r = ctx;
    size_t got = 0;
    buf_reset(&r->part, STEP_BYTES);
    uint8_t *to = buf_reserve(&r->part, STEP_BYTES);
    int rc = to ? 0 : ERR_NOMEM;
    if (rc == 0 && r->given == 0) {
        env_file_close(r->file);
        r->file = NULL;
        rc = env_file_open(r->env, r->load_path, ENV_FILE_READONLY, &r->file);
    }
    if (rc == 0 && r->load_bytes == 0)
        rc = env_file_size(r->file, &r->load_bytes);
    if (rc == 0)
        rc = env_file_read(r->file, to, STEP_BYTES, r->given, &got);
    if (rc == 0 && got == 0 && r->given < r->load_bytes)
        rc = ERR_IO;
    buf_commit(&r->part, rc == 0 ? got : 0);
    r->given += got;
    return rc;
}

static int clean_run(void *ctx)
{
    struct auto_restore *r = ctx;
    env_file_close(r->file);
    r->file = NULL;
    catalog_fini(&r->others.catalog);
    r->others.catalog = (struct catalog){.count = 0};
    if (r->config.path[0] != '\0')
        auto_restore_remove_leftovers(r->env, r->config.dir, r->keeps_download);
    return 0;
}

/* ---- loading --------------------------------------------------------------------------------- */

static void check_after(struct auto_restore *r, uint64_t ms)
{
    env_task_after(&r->task, ms * ENV_MS_NS, decide);
}

/* Returns NULL unless one of the other databases is being loaded. */
static struct wire_database *other_loading(const struct auto_restore *r)
{
    const struct others *o = &r->others;

    if (o->step != OTHERS_LOAD)
        return NULL;
    ASSERT(o->at < o->catalog.count);
    return &o->catalog.by_id[o->at]->database;
}

/* The next attempt reads the file again. */
static void load_failed(struct auto_restore *r, const char *why)
{
    const struct wire_database *d = other_loading(r);
    struct err_text named;

    if (d) {
        (void)err_set(&named, 0, "the database %s: %.400s", d->name, why);
        why = named.text;
    }
    r->counters.restores_failed++;
    r->failures++;
    if (r->others.step != OTHERS_DONE) /* else the load of `default` may still be committed */
        r->others.step = OTHERS_DROP;
    (void)err_set(&r->failure, ERR_INVALID, "failed to preload auto-restore data: %.400s", why);
    env_error(r->env, "store", "failed to auto-restore from %s: %s", r->path, why);
}

static void load_taken(void *ctx)
{
    struct auto_restore *r = ctx;
    env_task_run(&r->task, ENV_LANE_READ, read_run, part_read);
}

/* Logs the databases that are not restored, including those that were unavailable in the backup. */
static void unavailable_log(const struct auto_restore *r)
{
    for (uint32_t i = 0; i < r->others.catalog.count; i++) {
        const struct wire_database *d = &r->others.catalog.by_id[i]->database;
        if (d->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
            env_warn(r->env, "store",
                     "the database %s is unavailable until a file is loaded into it; the backup of "
                     "a former cluster may have it (-restore-cluster)",
                     d->name);
    }
}

static void load_over(void *ctx, int rc, enum wire_outcome outcome, const char *why,
                      const char *served_by)
{
    struct auto_restore *r = ctx;
    (void)outcome;
    (void)served_by;
    r->load = NULL;
    if (rc == 0 && r->others.step == OTHERS_LOAD) {
        r->others.step = OTHERS_LIMIT;
    } else if (rc == 0) {
        r->counters.restores++;
        env_log(r->env, "store", "node auto-restored successfully from %s", r->path);
        unavailable_log(r);
    } else if (other_loading(r) && rc == ERR_INVALID && r->failures + 1 >= LOAD_ATTEMPTS) {
        env_error(r->env, "store", "the database %s is not restored: %s", other_loading(r)->name,
                  why);
        other_loading(r)->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_NOT_RESTORED;
        r->others.step = OTHERS_LIMIT;
    } else {
        load_failed(r, text_or(why, err_text_of(rc)));
    }
    if (!env_task_is_running(&r->task)) /* otherwise part_read continues */
        check_after(r, rc == 0 ? 0 : RETRY_MS);
}

static void load(struct auto_restore *r, const struct node_status *status)
{
    const struct others *o = &r->others;
    const struct wire_database *d = other_loading(r);
    const struct node_load_args ask = {
        .database = slice_str(d ? d->name : ""),
        .database_id = d ? o->id : 0,
        .boot = !d && status->member_count == 1,
        .bytes = d ? 0 : r->bytes,
        .origin = r->origin,
        .checks = d || is_of_a_cluster(r) ? DB_IMPORT_HEADER : DB_IMPORT_ALL,
        .timeout_ms = LOAD_TIMEOUT_MS,
        .waits_while_connected = true,
        .taken = load_taken,
        .done = load_over,
        .ctx = r,
    };
    ASSERT(r->others.ticket == 0);
    if (!d)
        ASSERT(o->at == o->catalog.count); /* `default` is loaded last */
    r->given = r->progress_ns = 0;
    r->load_bytes = ask.bytes;
    memcpy(r->load_path, r->path, sizeof(r->path));
    if (d)
        archive_restore_path(r->config.dir, d->id, r->load_path, sizeof(r->load_path));
    int rc = node_load_begin(r->node, &ask, &r->load);
    if (rc == 0) {
        if (!d)
            env_log(r->env, "store", "this node is now leader, auto-restoring from %s", r->path);
        return;
    }
    if (rc != ERR_BUSY && rc != ERR_FULL)
        load_failed(r, err_text_of(rc));
    check_after(r, RETRY_MS);
}

static void part_read(void *ctx)
{
    struct auto_restore *r = ctx;
    if (r->load && r->task.rc == 0) {
        objstore_progress(r->env, &r->progress_ns, "passed to the node", r->given, r->load_bytes);
        node_load_give(r->load, buf_slice(&r->part), r->given >= r->load_bytes);
        return;
    }
    if (r->load) { /* else the load has failed during the read */
        node_load_cancel(r->load);
        r->load = NULL;
        load_failed(r, err_text_of(r->task.rc));
    }
    check_after(r, RETRY_MS);
}

/* ---- the other databases --------------------------------------------------------------------- */

static void catalog_changed(void *ctx, const struct node_answer *a)
{
    struct auto_restore *r = ctx;
    struct others *o = &r->others;

    o->ticket = 0;
    if (a->rc != 0) {
        load_failed(r, text_or(a->text, err_text_of(a->rc)));
    } else if (o->step == OTHERS_CREATE) {
        const struct wire_database *d = &o->catalog.by_id[o->at]->database;
        o->id = a->raft_index;
        const bool has_file = d->last_index != 0 && !d->settings[WIRE_DATABASE_INCOMPLETE];
        o->step = has_file ? OTHERS_LOAD : OTHERS_LIMIT;
    } else if (o->step == OTHERS_LIMIT) {
        if (++o->at % PROGRESS_DATABASES == 0)
            env_log(r->env, "rqlited", "-auto-restore: %u of %u databases are restored", o->at,
                    o->catalog.count);
        o->step = OTHERS_CREATE;
    }
    check_after(r, a->rc ? RETRY_MS : 0);
}

static void catalog_change(struct auto_restore *r, enum wire_catalog_operation operation,
                           const struct wire_database *d)
{
    struct wire_catalog_change change = {.operation = operation, .name = slice_str(d->name)};

    ASSERT(r->others.ticket == 0);
    if (operation == WIRE_CATALOG_ALTER) {
        change.given = (1U << WIRE_DATABASE_SETTINGS) - 1;
        memcpy(change.settings, d->settings, sizeof(change.settings));
    }
    buf_reset(&r->part, STEP_BYTES);
    int rc = wire_cmd_catalog(&r->part, &change);
    const struct node_request request = {
        .f = {.kind = WIRE_EXECUTE, .timeout_ms = LOAD_TIMEOUT_MS, .payload = buf_slice(&r->part)},
        .restore_term = r->term};
    if (rc == 0)
        rc = node_submit(r->node, &request, catalog_changed, r, &r->others.ticket);
    if (rc != 0)
        catalog_changed(r, &(struct node_answer){.rc = rc});
}

static bool is_left_out(const struct wire_database *d)
{
    const uint64_t incomplete = d->settings[WIRE_DATABASE_INCOMPLETE];

    return incomplete == WIRE_BEING_CREATED || incomplete == WIRE_DROPPED_MEANWHILE;
}

/* Starts the next step: drop the databases of an earlier attempt; create, load and limit each
 * database of the backup; load `default`. */
static void step_next(struct auto_restore *r, const struct node_status *status)
{
    struct others *o = &r->others;
    const struct catalog *present = node_catalog(r->node);

    if (o->step == OTHERS_DROP && present->count > 1) {
        catalog_change(r, WIRE_CATALOG_DROP, &present->by_id[present->count - 1]->database);
        return;
    }
    if (o->step == OTHERS_DROP) {
        o->step = OTHERS_CREATE;
        o->at = 0;
    }
    while (o->at < o->catalog.count && is_left_out(&o->catalog.by_id[o->at]->database))
        o->at++;
    if (o->at == o->catalog.count)
        o->step = OTHERS_DONE;
    if (o->step == OTHERS_LOAD || o->step == OTHERS_DONE)
        load(r, status);
    else
        catalog_change(r, o->step == OTHERS_CREATE ? WIRE_CATALOG_CREATE : WIRE_CATALOG_ALTER,
                       &o->catalog.by_id[o->at]->database);
}

/* ---- states ---------------------------------------------------------------------------------- */

static void fetch(struct auto_restore *r)
{
    env_log(r->env, "rqlited", "auto-restore requested, initiating download");
    r->began_ns = env_now_ns(r->env);
    env_task_run(&r->task, ENV_LANE_READ, fetch_run, fetched);
}

static void transferred(void *ctx, int rc, const char *why)
{
    (void)ctx; /* after a failure, the next check tries again */
    (void)rc;
    (void)why;
}

/* This leader cannot restore. It does not know which member can, so it chooses one at random. */
static void hand_over(struct auto_restore *r, const struct node_status *status, bool first)
{
    const struct node_member_view *m =
        &status->members[env_random_u64(r->env) % status->member_count];
    if (first)
        env_error(
            r->env, "store",
            "the cluster waits for the restore of a backup, but this leader has no -auto-restore: "
            "start a voter with that flag, or start all nodes with empty directories");
    if (m->voter && m->connected)
        (void)!node_transfer(r->node, slice_str(m->name), transferred, NULL);
    check_after(r, RETRY_MS);
}

static void lead(struct auto_restore *r, const struct node_status *status)
{
    bool first = r->term != status->term;
    r->term = status->term;
    ASSERT(status->role == RAFT_LEADER);
    if (first) {
        r->failures = 0;
        r->others.step = OTHERS_DROP;
    }
    if (r->config.path[0] == '\0')
        hand_over(r, status, first);
    else if (r->failures >= LOAD_ATTEMPTS)
        r->config.failed(r->config.ctx, r->failure.text);
    else if (r->others.catalog.count > 0 && !db_state_awaits_restore(&status->db))
        r->config.failed(
            r->config.ctx,
            "the backup has several databases, and this cluster was not created to restore it: "
            "start all nodes with empty directories and -auto-restore");
    else if (r->bytes > 0)
        step_next(r, status);
    else
        fetch(r);
}

static bool has_data(const struct auto_restore *r, const struct node_status *status)
{
    return status->db.changed_index > 0 || node_catalog(r->node)->first_index != 0;
}

static void finish(struct auto_restore *r, const struct node_status *status)
{
    bool skips = r->wanted && r->counters.restores == 0;
    if (skips && has_data(r, status) && r->config.state_found) {
        env_log(r->env, "rqlited",
                "auto-restore requested, but data already exists in %s, skipping", r->config.dir);
    } else if (skips) {
        r->counters.restores_skipped++;
        env_log(r->env, "store", "different node became leader, not performing auto-restore");
    }
    r->keeps_download = false;
    env_task_run(&r->task, ENV_LANE_READ, clean_run, release);
}

static void decide(void *ctx)
{
    struct auto_restore *r = ctx;
    struct node_status status = {.ready = false};
    if (r->node)
        node_status_get(r->node, &status);
    bool leader = status.role == RAFT_LEADER;
    /* A leader knows if there is data when it has applied an entry of its term. */
    bool current = (status.ready || status.awaits_restore) &&
                   (!leader || status.db.applied_term == status.term);
    bool pending =
        db_state_awaits_restore(&status.db) || (leader && r->wanted && !has_data(r, &status));
    if (current && !pending)
        finish(r, &status);
    else if (current && leader)
        lead(r, &status);
    else
        check_after(r, r->wanted ? CHECK_MS : RETRY_MS);
}

static void prepared(void *ctx)
{
    struct auto_restore *r = ctx;
    r->prepared = true;
    check_after(r, CHECK_MS);
    r->config.prepared(r->config.ctx);
}

/* Lets the node serve clients. From now on, it restores only if the log says that a restore is
 * pending. */
static void release(void *ctx)
{
    struct auto_restore *r = ctx;
    bool wanted = r->wanted;
    r->wanted = false;
    if (r->node)
        node_restored(r->node);
    if (wanted)
        r->config.finished(r->config.ctx);
}

static void fetched(void *ctx)
{
    struct auto_restore *r = ctx;
    char took[32];
    bool continues = r->outcome == CANNOT_DOWNLOAD && r->settings.continue_on_failure;
    r->counters.downloads += r->outcome != CANNOT_DOWNLOAD && r->downloaded > 0;
    r->counters.download_bytes += r->downloaded;
    r->downloaded = 0;
    if (r->outcome == DONE) {
        took[http_duration_text((int64_t)(env_now_ns(r->env) - r->began_ns), took)] = '\0';
        env_log(r->env, "rqlited", "auto-restore file downloaded in %s", took);
    } else if (r->outcome == CANNOT_DOWNLOAD) {
        r->counters.downloads_failed++;
    }
    if (r->outcome != DONE && !continues) {
        r->config.failed(r->config.ctx, r->task.why.text);
        return;
    }
    if (continues) {
        env_warn(r->env, "rqlited", "%s, %s", r->task.why.text,
                 r->wanted ? "continuing with node startup anyway"
                           : "trying again, because the restore has begun");
        release(r);
    }
    if (!r->prepared)
        prepared(r);
    else
        check_after(r, continues ? FETCH_RETRY_MS : 0);
}

/* ---- start and stop -------------------------------------------------------------------------- */

int auto_restore_start(struct env *e, const struct auto_restore_config *config,
                       struct auto_restore **out)
{
    struct auto_restore *r = mem_zalloc(sizeof(*r));
    if (!r)
        return ERR_NOMEM;
    r->env = e;
    r->config = *config;
    paths_make(config->dir, r->download_path, r->path);
    buf_init(&r->part, 2 * STEP_BYTES);
    env_task_init(&r->task, e, r);
    *out = r;
    r->wanted = r->keeps_download = config->path[0] != '\0';
    if (config->state_found || !r->wanted)
        env_task_after(&r->task, 0, prepared);
    else
        fetch(r);
    return 0;
}

void auto_restore_node(struct auto_restore *r, struct node *n)
{
    if (!n && r->load) {
        node_load_cancel(r->load);
        r->load = NULL;
    }
    if (!n && r->others.ticket) {
        node_abandon(r->node, r->others.ticket);
        r->others.ticket = 0;
    }
    r->node = n;
}

bool auto_restore_is_finished(const struct auto_restore *r)
{
    return !r->wanted;
}

void auto_restore_stop(struct auto_restore *r, void (*stopped)(void *ctx), void *ctx)
{
    ASSERT(!r->load);
    env_task_stop(&r->task, clean_run, stopped, ctx);
}

void auto_restore_destroy(struct auto_restore *r)
{
    if (!r)
        return;
    ASSERT(!env_task_is_running(&r->task));
    buf_fini(&r->part);
    mem_free(r);
}

void auto_restore_counters(const struct auto_restore *r, struct api_transfers *out)
{
    out->downloads = r->counters.downloads;
    out->downloads_failed = r->counters.downloads_failed;
    out->download_bytes = r->counters.download_bytes;
    out->restores = r->counters.restores;
    out->restores_failed = r->counters.restores_failed;
    out->restores_skipped = r->counters.restores_skipped;
}
