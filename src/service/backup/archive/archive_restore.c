/* archive_restore.c — rebuilds one database or all of them as SQLite files
 * (reference/backups.md, "Choosing a moment").
 *
 *
 *   list ─► plan ─► manifest ─► segments ─► for each database: its chain of images, its entries
 *
 * If a database has no entries after its image, the pages go straight into its file. Otherwise it is
 * opened as in a node, and each entry verifies the checksum of the result. One database is open at a
 * time: the first that has entries gets them at once, and those of the others wait in a file each. */
#include "archive_int.h"

#include <rq/env_room.h>
#include <rq/util/text.h>

#define WORK_DIR "%s/rqlite-restore-replay"     /* of the open database */
#define FILES_DIR "%s/rqlite-restore-databases" /* it exists only beside WORK_DIR */

enum { BATCH_MAX = 256, PATH_BYTES = DB_PATH_MAX + 256 };
enum { ATTEMPTS = 4 }; /* to read an object that a running cluster replaces */

struct restore {
    struct env *env;
    const struct archive_restore_config *config;
    struct archive_access access;
    struct err_text *why;
    char work_dir[DB_PATH_MAX], files_dir[DB_PATH_MAX];
    struct archive_listing listing;
    struct archive_plan plan;
    /* At the target. A record has a ctx if its image is out of date and no segments make up for that. */
    struct catalog *catalog;
    uint64_t only_id;             /* without config->all */
    struct archive_listing later; /* listed after an image was missing */
    uint64_t later_index;         /* the highest of the images that were taken from it */

    struct archive_db db;
    uint64_t index; /* of its last entry that is applied or in a batch */
    struct {        /* the database that is open while the segments are read */
        bool exists, store_failed;
        uint64_t id;
        int rc;
        struct err_text why;
    } first;
    struct { /* the file with the entries of another database */
        struct env_file *file;
        uint64_t id, bytes;
    } waiting;
};

/* ---- files ----------------------------------------------------------------------------------- */

void archive_restore_path(const char *dir, uint64_t id, char *out, size_t cap)
{
    (void)snprintf(out, cap, FILES_DIR "/%" PRIu64 ".sqlite", dir, id);
}

struct folder {
    struct env *env;
    const char *path;
    int rc; /* of the first removal that has failed */
};

static void file_remove(void *ctx, const char *name)
{
    struct folder *f = ctx;
    char path[PATH_BYTES];

    (void)snprintf(path, sizeof(path), "%s/%s", f->path, name);
    const int rc = env_file_remove(f->env, path);
    if (f->rc == 0 && rc != ERR_NOT_FOUND)
        f->rc = rc;
}

/* Removes as many files as it can. Returns 0 if none is left; ERR_NOT_FOUND: there is no such directory;
 * otherwise the first error. */
static int dir_clear(struct env *e, const char *path)
{
    struct folder f = {.env = e, .path = path};
    const int rc = env_dir_list(e, path, file_remove, &f);

    return f.rc ? f.rc : rc;
}

static int dir_prepare(const struct restore *r, const char *path)
{
    int rc = env_dir_create(r->env, path);

    if (rc == 0)
        rc = dir_clear(r->env, path);
    return rc ? err_set(r->why, rc, "%s: %s", path, err_text_of(rc)) : 0;
}

void archive_restore_remove_leftovers(struct env *e, const char *dir)
{
    char work_dir[DB_PATH_MAX], files_dir[DB_PATH_MAX];

    (void)snprintf(work_dir, sizeof(work_dir), WORK_DIR, dir);
    (void)snprintf(files_dir, sizeof(files_dir), FILES_DIR, dir);
    if (dir_clear(e, work_dir) == ERR_NOT_FOUND) /* the usual case */
        return;
    /* What stays only takes space: the next restore clears both directories, or fails. */
    if (dir_clear(e, files_dir) == 0)
        (void)!env_dir_remove(e, files_dir);
    (void)!env_dir_remove(e, work_dir);
}

static int space_check(const struct restore *r, uint64_t bytes)
{
    return r->config->is_online && disk_room_spare_at(r->env, r->config->dir) < bytes ? ERR_NOSPC
                                                                                      : 0;
}

/* A restore needs two copies at a time: the download or the stored snapshot, and the database. */
static int chain_space_check(const struct restore *r, const struct archive_object *image)
{
    uint64_t bytes = 0;

    for (; image; image = archive_image_parent(image))
        bytes += image->bytes;
    return space_check(r, 2 * bytes);
}

/* Makes the file with the entries of this database the current one, and creates it if necessary. */
static int waiting_open(struct restore *r, uint64_t id)
{
    char path[PATH_BYTES];

    if (r->waiting.file && r->waiting.id == id)
        return 0;
    env_file_close(r->waiting.file);
    r->waiting.file = NULL;
    r->waiting.id = id;
    (void)snprintf(path, sizeof(path), "%s/%" PRIu64 ".log", r->files_dir, id);
    const int rc = env_file_open(r->env, path, ENV_FILE_CREATE, &r->waiting.file);
    return rc ? rc : env_file_size(r->waiting.file, &r->waiting.bytes);
}

/* In a segment, the head of an entry precedes e->payload. */
static int waiting_append(struct restore *r, uint64_t id, const struct db_entry *e)
{
    const size_t len = NODE_EXPORT_ENTRY_HEAD + e->payload.len;
    int rc = waiting_open(r, id);

    if (rc == 0)
        rc = env_file_write(r->waiting.file, e->payload.data - NODE_EXPORT_ENTRY_HEAD, len,
                            r->waiting.bytes);
    r->waiting.bytes += len;
    return rc;
}

/* Appends len bytes of that file to out, and advances *offset. */
static int waiting_read(struct restore *r, size_t len, uint64_t *offset, struct buf *out)
{
    uint8_t *to = buf_reserve(out, len);
    size_t got = 0;
    const int rc = to ? env_file_read(r->waiting.file, to, len, *offset, &got) : out->failed;

    if (rc != 0)
        return rc;
    buf_commit(out, got);
    *offset += got;
    return got == len ? 0 : ERR_IO;
}

/* ---- a database with entries ----------------------------------------------------------------- */

static int chain_install(struct restore *r, const struct archive_object *image,
                         struct err_text *why)
{
    struct snapshot_sink *sink = NULL;
    int rc = snapshot_sink_begin(r->db.stored, &sink);

    if (rc == 0)
        rc = archive_chain_receive(&r->access, image, sink, NULL, why);
    if (rc == 0)
        rc = snapshot_sink_finalize(sink);
    if (rc == 0)
        return snapshot_sink_install(sink);
    snapshot_sink_end(sink);
    return rc;
}

/* Frees the disk space of r->db. */
static int database_close(struct restore *r)
{
    archive_db_close(&r->db);
    return dir_clear(r->env, r->work_dir);
}

/* Replaces r->db. A database without an image begins empty. */
static int database_open(struct restore *r, const struct archive_object *manifest,
                         const struct wire_database *d, struct err_text *why)
{
    const struct archive_object *image = NULL;
    int rc = database_close(r);

    r->db.id = d->id;
    if (rc == 0)
        rc = archive_image_find(&r->listing, manifest, d, &image, why);
    if (rc == 0)
        rc = chain_space_check(r, image);
    if (rc == 0)
        rc = snapshot_store_open(r->env, r->work_dir, &r->db.stored, why);
    if (rc == 0 && image)
        rc = chain_install(r, image, why);
    r->index = image ? image->last : 0;
    return rc ? rc : archive_db_open(&r->db, r->env, r->work_dir, why);
}

static bool changes_a_database(const struct db_entry *e)
{
    return e->kind == RAFT_ENTRY_NORMAL && wire_cmd_kind_of(e->payload) != WIRE_CMD_CATALOG &&
           wire_cmd_kind_of(e->payload) != WIRE_CMD_QUERY;
}

/* Applies those of the entries that the open database lacks. */
static int entries_apply(void *ctx, struct slice rest, struct err_text *why)
{
    struct restore *r = ctx;
    struct db_entry batch[BATCH_MAX];
    uint32_t count = 0;
    uint64_t ms;
    int rc = atomic_load(r->access.cancel) ? ERR_CANCELED : space_check(r, 2 * rest.len);

    while (rc == 0 && rest.len > 0) {
        struct db_entry *e = &batch[count];
        if (archive_entry_take(&rest, e, &ms) != 0)
            return ERR_CORRUPT;
        if (changes_a_database(e) && wire_cmd_database(e->payload) == r->db.id &&
            e->index > r->index) {
            r->index = e->index;
            count++;
        }
        if (count == BATCH_MAX || rest.len == 0) {
            rc = archive_db_apply(&r->db, batch, count, why);
            count = 0;
        }
    }
    return rc;
}

/* Applies the entries in the file of the open database, then frees their disk space. */
static int waiting_apply(struct restore *r)
{
    enum { PAYLOAD_LEN_OFFSET = NODE_EXPORT_ENTRY_HEAD - 4 };
    struct buf entry;
    int rc = waiting_open(r, r->db.id);

    buf_init(&entry, NODE_EXPORT_PART_MAX);
    for (uint64_t offset = 0; rc == 0 && offset < r->waiting.bytes;) {
        buf_truncate(&entry, 0);
        rc = waiting_read(r, NODE_EXPORT_ENTRY_HEAD, &offset, &entry);
        if (rc == 0)
            rc = waiting_read(r, get_u32(buf_slice(&entry).data + PAYLOAD_LEN_OFFSET), &offset,
                              &entry);
        if (rc == 0)
            rc = entries_apply(r, buf_slice(&entry), r->why);
    }
    buf_fini(&entry);
    return rc ? rc : env_file_truncate(r->waiting.file, 0);
}

static bool is_first(const struct restore *r, uint64_t id)
{
    return r->first.exists && r->first.id == id;
}

static int database_save(struct restore *r, const struct wire_database *d, const char *path)
{
    struct db_state state;

    db_state(r->db.db, &state);
    if (db_state_is_not_restored(&state))
        return ERR_NOT_RESTORED;
    if (r->index < d->last_index)
        return err_set(r->why, ERR_NOT_FOUND, "its entries after index %" PRIu64 " are missing",
                       r->index);
    const int rc = space_check(r, state.page_count * WIRE_PAGE_BYTES);
    return rc ? rc : archive_db_save(&r->db, r->env, path, r->access.cancel, r->why);
}

static int database_replay(struct restore *r, const struct wire_database *d, const char *path)
{
    int rc;

    if (is_first(r, d->id)) {
        rc = r->first.rc;
        *r->why = r->first.why;
        r->access.store_failed = r->first.store_failed;
    } else {
        rc = database_open(r, &r->plan.manifest, d, r->why);
        if (rc == 0)
            rc = waiting_apply(r);
    }
    return rc ? rc : database_save(r, d, path);
}

/* ---- a database without entries -------------------------------------------------------------- */

static int image_copy(struct restore *r, const struct archive_object *image, const char *path)
{
    struct env_file *file = NULL;
    int rc = chain_space_check(r, image);

    if (rc == 0)
        rc = env_file_open(r->env, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &file);
    if (rc != 0)
        return err_set(r->why, rc == ERR_NOSPC ? rc : ERR_IO, "%s: %s", path, err_text_of(rc));
    rc = archive_chain_read(&r->access, image, file, NULL, r->why);
    env_file_close(file);
    if (rc != 0)
        (void)!env_file_remove(r->env, path);
    return rc;
}

static bool wants_latest(const struct restore *r)
{
    return r->config->target.kind == ARCHIVE_TARGET_NONE ||
           r->config->target.kind == ARCHIVE_TARGET_LATEST;
}

/* Returns true if a later manifest lacks the database. */
static bool was_dropped(struct restore *r, uint64_t id)
{
    const struct archive_object *m =
        archive_listing_newest(&r->later, r->plan.manifest.cluster_id, ARCHIVE_MANIFEST);
    struct catalog newest = {.count = 0};
    struct err_text unused;

    if (!m || m->base <= r->plan.manifest.base)
        return false;
    const bool lacks = archive_manifest_read(&r->access, m, &newest, &unused) == 0 &&
                       !catalog_find_id(&newest, id);
    catalog_fini(&newest);
    return lacks;
}

/* A cluster that still runs and keeps only its newest snapshot removes an image when it has stored a
 * newer one. Returns ERR_NO_DATABASE if it has dropped the database. */
static int successor_copy(struct restore *r, const struct wire_database *d, const char *path)
{
    struct archive_object newest = r->plan.manifest;
    struct err_text unused; /* the missing image stays the reason */
    int rc = ERR_NOT_FOUND;

    newest.last = UINT64_MAX;
    for (int i = 0; rc == ERR_NOT_FOUND && i < ATTEMPTS; i++) {
        if (i > 0 && archive_listing_read(&r->later, r->access.store, r->access.cancel, &unused))
            break;
        const struct archive_object *image = archive_listing_image(&r->later, &newest, d->id);
        if (image && image->last >= d->image_index)
            rc = image_copy(r, image, path);
        else if (was_dropped(r, d->id))
            rc = err_set(r->why, ERR_NO_DATABASE, "it was dropped during the restore");
        if (image && rc == 0 && image->last > r->plan.manifest.last) {
            r->later_index = max_u64(r->later_index, image->last);
            env_warn(r->env, "archive",
                     "the database %s is restored from a later snapshot, at index %" PRIu64
                     ", because the cluster has replaced its image meanwhile",
                     d->name, image->last);
        }
    }
    return rc;
}

static int database_copy(struct restore *r, const struct wire_database *d, const char *path)
{
    const struct archive_object *image = NULL;
    int rc = archive_image_find(&r->listing, &r->plan.manifest, d, &image, r->why);

    if (rc == 0)
        rc = image_copy(r, image, path);
    if (rc == ERR_NOT_FOUND && wants_latest(r) && (r->plan.manifest.flags & ARCHIVE_STANDALONE))
        rc = successor_copy(r, d, path);
    return rc;
}

/* ---- the manifest and the segments ----------------------------------------------------------- */

static void ranges_log(const struct restore *r)
{
    char from[ARCHIVE_TIME_MAX], to[ARCHIVE_TIME_MAX];
    struct archive_range g;
    for (size_t at = 0; archive_listing_range(&r->listing, &at, &g);) {
        char times[3 * ARCHIVE_TIME_MAX] = "";
        if (g.first_ms <= g.last_ms)
            (void)snprintf(times, sizeof(times), ", time %s to %s",
                           archive_time_text(g.first_ms, from), archive_time_text(g.last_ms, to));
        env_log(r->env, "archive", "cluster %016" PRIx64 ": index %" PRIu64 " to %" PRIu64 "%s",
                g.cluster_id, g.first, g.last, times);
    }
}

/* Tells an operator who has lost a key where another one may be enough. */
static void other_keys_mention(const struct restore *r)
{
    const struct archive_object *used = &r->plan.manifest;
    const struct archive_span all =
        archive_listing_span(&r->listing, used->cluster_id, ARCHIVE_MANIFEST);
    const struct err_text reason = *r->why;

    for (const struct archive_object *m = all.begin; m < all.end; m++) {
        if (m->base > used->base && m->keys != used->keys) {
            (void)err_set(r->why, 0, "%s; the next snapshot with other keys is at index %" PRIu64,
                          reason.text, m->last);
            return;
        }
    }
}

static void other_clusters_mention(const struct restore *r)
{
    const struct archive_listing *c = &r->listing;
    const struct err_text reason = *r->why;

    if (c->at[0].cluster_id != c->at[c->count - 1].cluster_id)
        (void)err_set(r->why, 0, "%s; -restore-cluster selects another of its clusters",
                      reason.text);
}

static int manifest_load(struct restore *r)
{
    int rc = ERR_NOT_FOUND;

    for (int i = 0; rc == ERR_NOT_FOUND && i < ATTEMPTS; i++) {
        rc = archive_listing_read(&r->listing, r->access.store, r->access.cancel, r->why);
        if (rc != 0)
            return rc;
        if (i == 0)
            ranges_log(r);
        rc = archive_plan_make(&r->access, &r->listing, r->config->target, &r->plan, r->why);
        if (rc == 0)
            rc = archive_manifest_read(&r->access, &r->plan.manifest, r->catalog, r->why);
        else if (!wants_latest(r) && i > 0) /* a listing can miss a new manifest, or a merge */
            break;
    }
    if (rc == ERR_DENIED)
        other_keys_mention(r);
    if (rc == ERR_NOT_FOUND && r->listing.count > 0)
        other_clusters_mention(r);
    return rc;
}

static bool is_wanted(const struct restore *r, const struct wire_database *d)
{
    const struct archive_restore_config *c = r->config;

    if (!c->all)
        return d->id == r->only_id;
    return !c->skips || !c->skips(c->ctx, d);
}

static int segments_read(struct restore *r, uint64_t from, archive_part_fn *take, void *ctx)
{
    const struct archive_replay replay = {r->plan.manifest.cluster_id, from, r->plan.index, take,
                                          ctx};
    return archive_segments_read(&r->access, &r->listing, replay, r->why);
}

/* A name can move between databases, so finding its id needs a pass over the segments. */
static int database_choose(struct restore *r)
{
    const struct archive_restore_config *c = r->config;

    if (c->database.len == 0 ? c->database_id == WIRE_DEFAULT_ID
                             : slice_equal_str(c->database, WIRE_DEFAULT_DATABASE))
        return 0;
    const int rc = segments_read(r, r->plan.manifest.base, archive_catalog_apply, r->catalog);
    if (rc != 0)
        return rc;
    struct catalog_record *found = catalog_find(r->catalog, c->database);
    if (!found && c->database_id != 0)
        found = catalog_find_id(r->catalog, c->database_id);
    if (found && c->database.len == 0 && wire_database_is_in_trash(&found->database))
        found->database.settings[WIRE_DATABASE_INCOMPLETE] = 0;
    if (found && found->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
        return err_set(r->why, ERR_NOT_FOUND,
                       "the database \"%s\" was unavailable at that moment: choose an earlier one, "
                       "or a former cluster with -restore-cluster",
                       found->database.name);
    if (!found || found->database.settings[WIRE_DATABASE_INCOMPLETE])
        return err_set(r->why, ERR_NO_DATABASE, "there was no database \"%.*s\" at that moment",
                       (int)c->database.len, (const char *)c->database.data);
    r->only_id = found->database.id;
    return 0;
}

/* Returns the index after which the segments are needed. A database that the leader could not read
 * needs the entries since its image was last current. */
static uint64_t replay_start(struct restore *r)
{
    const struct archive_object *used = &r->plan.manifest;
    const struct archive_span all =
        archive_listing_span(&r->listing, used->cluster_id, ARCHIVE_MANIFEST);
    uint64_t start = used->base, complete_index = 0;

    if (!(used->flags & ARCHIVE_PARTIAL))
        return start;
    for (const struct archive_object *m = all.begin; m < all.end && m->base <= used->base; m++)
        if (m->flags == 0)
            complete_index = m->base;
    for (uint32_t i = 0; i < r->catalog->count; i++) {
        const struct wire_database *d = &r->catalog->by_id[i]->database;
        if (d->image_index >= d->last_index || !is_wanted(r, d))
            continue;
        /* The id is the index of its creation. */
        const uint64_t index = max_u64(max_u64(d->image_index, d->id), complete_index);
        if (archive_listing_reach(&r->listing, used->cluster_id, index) >= r->plan.index)
            start = min_u64(start, index);
        else
            r->catalog->by_id[i]->ctx = r;
    }
    return start;
}

static int entry_route(struct restore *r, const struct db_entry *e)
{
    struct catalog_record *record = catalog_find_id(r->catalog, wire_cmd_database(e->payload));

    if (!record || record->ctx || e->index <= record->database.image_index)
        return 0;
    struct wire_database *d = &record->database;
    d->last_index = max_u64(d->last_index, e->index);
    if (!is_wanted(r, d) || is_first(r, d->id))
        return 0;
    if (r->first.exists)
        return waiting_append(r, d->id, e);
    r->first.exists = true;
    r->first.id = d->id;
    r->first.rc = database_open(r, &r->plan.manifest, d, &r->first.why);
    r->first.store_failed = r->access.store_failed;
    return r->first.rc == ERR_NOSPC ? database_close(r) : 0;
}

/* A failure of the first database is reported later, because it need not end the restore. */
static int entries_route(void *ctx, struct slice entries, struct err_text *why)
{
    struct restore *r = ctx;
    struct db_entry e;
    uint64_t ms;
    int rc = archive_catalog_apply(r->catalog, entries, why);

    for (struct slice rest = entries; rc == 0 && rest.len > 0;) {
        rc = archive_entry_take(&rest, &e, &ms);
        if (rc == 0 && changes_a_database(&e))
            rc = entry_route(r, &e);
    }
    if (rc != 0 || !r->first.exists || r->first.rc != 0)
        return rc;
    r->first.rc = entries_apply(r, entries, &r->first.why);
    return r->first.rc == ERR_NOSPC ? database_close(r) : 0;
}

/* ---- all databases --------------------------------------------------------------------------- */

static int file_create(struct restore *r, const struct catalog_record *record, const char *path)
{
    const struct archive_restore_config *c = r->config;
    const struct wire_database *d = &record->database;

    if (!record->ctx) {
        const bool has_only_image = d->image_index != 0 && d->image_index >= d->last_index;
        return has_only_image ? database_copy(r, d, path) : database_replay(r, d, path);
    }
    if (!c->outdated || d->image_index == 0)
        return err_set(r->why, ERR_NOT_FOUND,
                       "the leader could not read it or store it, and the archive lacks its "
                       "changes after index %" PRIu64 ": choose an earlier listed moment",
                       max_u64(d->image_index, d->id));
    const int rc = database_copy(r, d, path);
    if (rc == 0)
        c->outdated(c->ctx, d);
    return rc;
}

/* Returns false for a failure of this machine, this release or the store. No database is omitted for it,
 * because another attempt can restore them all. */
static bool concerns_one_database(const struct restore *r, int rc)
{
    if (r->access.store_failed)
        return false;
    return rc == ERR_NOT_FOUND || rc == ERR_NO_DATABASE || rc == ERR_CORRUPT || rc == ERR_DENIED ||
           rc == ERR_NOT_RESTORED;
}

/* Opens the database as of an earlier manifest. *tried is the record whose image has failed last, and
 * gets the index of this image. */
static int earlier_open(struct restore *r, const struct archive_object *m,
                        struct wire_database *tried)
{
    struct catalog catalog = {.count = 0};
    const int rc = archive_manifest_read(&r->access, m, &catalog, r->why);
    const struct catalog_record *record = rc ? NULL : catalog_find_id(&catalog, tried->id);
    const uint64_t image_index = record ? record->database.image_index : 0;

    catalog_fini(&catalog);
    if (rc != 0)
        return rc;
    if (image_index == tried->image_index)
        return ERR_NOT_FOUND;
    tried->image_index = image_index;
    return database_open(r, m, tried, r->why);
}

/* Rebuilds a database whose chain is lost or damaged from an earlier snapshot and the segments after it.
 * If the archive does not have those either, `failure` and its reason stay the result. */
static int earlier_replay(struct restore *r, const struct wire_database *d, const char *path,
                          int failure)
{
    const struct archive_object *used = &r->plan.manifest;
    const struct archive_span all =
        archive_listing_span(&r->listing, used->cluster_id, ARCHIVE_MANIFEST);
    const struct archive_object *m = all.end;
    const struct err_text reason = *r->why;
    struct wire_database tried = *d;
    int rc = failure;

    for (int count = 0;
         m > all.begin && count < ARCHIVE_CHAIN_MAX && concerns_one_database(r, rc);) {
        m--;
        if (m->flags != 0 || m->base >= used->base || m->last > r->plan.index)
            continue;
        if (archive_listing_reach(&r->listing, m->cluster_id, m->base) < r->plan.index)
            break;
        r->why->text[0] = '\0';
        rc = earlier_open(r, m, &tried);
        count++;
    }
    if (rc == 0)
        rc = segments_read(r, m->base, entries_apply, r);
    if (rc == 0)
        rc = database_save(r, d, path);
    if (rc == 0)
        env_warn(r->env, "archive",
                 "the database %s is rebuilt in full from an earlier snapshot and the log: %s",
                 d->name, reason.text);
    if (!concerns_one_database(r, rc))
        return rc;
    *r->why = reason;
    return failure;
}

static int database_restore(struct restore *r, struct catalog_record *record)
{
    const struct archive_restore_config *c = r->config;
    struct wire_database *d = &record->database;
    char path[DB_PATH_MAX];
    struct err_text reason;

    if (d->settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED && is_wanted(r, d) &&
        !c->omitted)
        return err_set(r->why, ERR_NOT_RESTORED,
                       "the database %s: it was not restored in that cluster", d->name);
    if (d->settings[WIRE_DATABASE_INCOMPLETE] || !is_wanted(r, d))
        return 0;
    if (c->record)
        *c->record = *d;
    if (c->record && d->trash.since_ns != 0)
        (void)text_copy(c->record->name, sizeof(d->name), slice_str(d->trash.former_name));
    archive_restore_path(c->dir, d->id, path, sizeof(path));
    r->why->text[0] = '\0';
    r->access.store_failed = false;
    int rc = file_create(r, record, c->all ? path : c->path);
    if ((rc == ERR_NOT_FOUND || rc == ERR_CORRUPT) && !record->ctx)
        rc = earlier_replay(r, d, c->all ? path : c->path, rc);
    record->ctx = NULL;
    if (rc == 0)
        return 0;
    if (rc == ERR_NOT_RESTORED)
        (void)err_set(r->why, rc, "it was not restored in that cluster");
    (void)err_set(&reason, rc, "%s", text_or(r->why->text, err_text_of(rc)));
    const bool lacks_space = rc == ERR_NOSPC && c->omits_without_space && database_close(r) == 0;
    if (lacks_space)
        (void)err_set(&reason, rc, "the local disk of %s has no room for it", c->dir);
    else if (!c->all || !c->omitted || !concerns_one_database(r, rc))
        return err_set(r->why, rc, "the database %s: %s", d->name, reason.text);
    (void)!env_file_remove(r->env, path); /* usually it does not exist */
    d->settings[WIRE_DATABASE_INCOMPLETE] =
        rc == ERR_NO_DATABASE ? WIRE_DROPPED_MEANWHILE : WIRE_NOT_RESTORED;
    c->omitted(c->ctx, d, reason.text);
    return 0;
}

/* With many small databases, the time of a restore is that of their requests. */
static void images_prefetch(const struct restore *r, uint32_t position)
{
    struct archive_prefetch p = {.count = 0};
    const uint32_t end = (uint32_t)min_u64(r->catalog->count, position + OBJSTORE_PREFETCH_MAX);
    struct err_text unused;

    for (uint32_t i = position; i < end; i++) {
        const struct wire_database *d = &r->catalog->by_id[i]->database;
        const struct archive_object *o = NULL;
        if (is_wanted(r, d) && !is_first(r, d->id))
            (void)!archive_image_find(&r->listing, &r->plan.manifest, d, &o, &unused);
        if (i == position && !(o && archive_prefetch_is_due(&r->access, o)))
            return;
        if (o && i > position && p.count + o->chain_length > OBJSTORE_PREFETCH_MAX)
            break;
        while (o && archive_prefetch_add(&p, o))
            o = archive_image_parent(o);
    }
    archive_prefetch_run(&r->access, &p);
}

static int restore_run(struct restore *r)
{
    int rc = dir_prepare(r, r->work_dir);

    if (rc == 0)
        rc = dir_prepare(r, r->files_dir);
    if (rc == 0)
        rc = manifest_load(r);
    if (r->config->plan) /* the callbacks need it already */
        *r->config->plan = r->plan;
    if (rc == 0 && !r->config->all)
        rc = database_choose(r);
    if (rc == 0)
        rc = segments_read(r, replay_start(r), entries_route, r);
    struct catalog_record *first = catalog_find_id(r->catalog, r->first.id);
    if (rc == 0 && first)
        rc = database_restore(r, first);
    for (uint32_t i = 0; rc == 0 && i < r->catalog->count; i++) {
        images_prefetch(r, i);
        if (r->catalog->by_id[i] != first)
            rc = database_restore(r, r->catalog->by_id[i]);
    }
    return rc;
}

static void result_log(const struct restore *r)
{
    const struct archive_object *m = &r->plan.manifest;

    env_log(r->env, "archive", "rebuilt the backup of cluster %016" PRIx64 " at index %" PRIu64,
            m->cluster_id, m->database_count > 1 ? r->plan.index : max_u64(r->plan.index, m->last));
    if (r->plan.index < m->last && m->database_count > 1)
        env_log(r->env, "archive",
                "each database is as of its own upload, between index %" PRIu64 " and %" PRIu64,
                r->plan.index, m->last);
}

int archive_restore(const struct archive_restore_config *config, struct err_text *why)
{
    struct err_text reason = {""};
    struct catalog own = {.count = 0};
    struct restore r = {.env = config->access.env,
                        .config = config,
                        .access = config->access,
                        .why = &reason,
                        .catalog = config->all ? config->all : &own};

    (void)snprintf(r.work_dir, sizeof(r.work_dir), WORK_DIR, config->dir);
    (void)snprintf(r.files_dir, sizeof(r.files_dir), FILES_DIR, config->dir);
    const int rc = restore_run(&r);
    r.plan.manifest.last = max_u64(r.plan.manifest.last, r.later_index);
    if (config->plan)
        *config->plan = r.plan;
    archive_db_close(&r.db);
    env_file_close(r.waiting.file);
    catalog_fini(&own);
    mem_free(r.listing.at);
    mem_free(r.later.at);
    if (rc == 0 && config->all)
        (void)dir_clear(r.env, r.work_dir);
    else
        archive_restore_remove_leftovers(r.env, config->dir);
    if (rc != 0)
        return err_set(why, rc, "%s", text_or(reason.text, err_text_of(rc)));
    result_log(&r);
    return 0;
}
