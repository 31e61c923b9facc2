/* archive_restore_others.c — rebuilds the databases other than `default` (docs/spec/operations.md
 * §12.5).
 *
 *   the newest manifest before the target ─► segments: the catalog at the target
 *     ─► segments again: a file of entries for each database ─► for each: image, entries, save
 *
 * So one database is open at a time, and the number of downloads of a segment does not depend on how
 * many there are. A missing segment is an error. A database whose image is damaged or missing is
 * logged and marked, and the others are still rebuilt. Each entry has the checksum of
 * the database after it. The periodic backup has no segments. */
#include "archive_restore_int.h"

#include <rq/util/text.h>

enum { ATTEMPTS = 4 }; /* to read an object that a running cluster replaces */

struct restore_others {
    struct archive_listing objects;
    struct archive_listing later;          /* listed after an image was missing */
    const struct archive_object *manifest; /* NULL: the replay begins with an empty catalog */
    uint64_t complete_index; /* base of the newest usable manifest that is not partial; 0: none */
    uint64_t start_index;    /* the segments are read after it */
    struct catalog newest;   /* of the last manifest in `later` that was read */
    struct buf encoded;
    struct catalog before;   /* of the manifest */
    struct catalog *catalog; /* at the target */
    uint64_t only_id;        /* 0: all are wanted */
    /* The segments are read twice: to replay the changes of the catalog, and then to write the
 * entries of each wanted database to its own file. */
    enum { PASS_CATALOG, PASS_ENTRIES } pass;

    struct env_file *file; /* with the entries of file_id */
    uint64_t file_id, file_bytes;
};

void archive_restore_path(const char *dir, uint64_t id, char *out, size_t cap)
{
    (void)snprintf(out, cap, ARCHIVE_OTHERS_DIR "/%" PRIu64 ".sqlite", dir, id);
}

static bool is_wanted(const struct restore_others *s, uint64_t id)
{
    const struct catalog_record *r = catalog_find_id(s->catalog, id);
    return r && !r->database.settings[WIRE_DATABASE_INCOMPLETE] &&
           (s->only_id == 0 || s->only_id == id);
}

/* Makes the file with the entries of this database the current one, and creates it if necessary. */
static int entries_open(struct restore *r, uint64_t id)
{
    struct restore_others *s = r->others;
    char path[DB_PATH_MAX];

    if (s->file_id == id)
        return 0;
    env_file_close(s->file);
    s->file = NULL;
    s->file_id = id;
    (void)snprintf(path, sizeof(path), ARCHIVE_OTHERS_DIR "/%" PRIu64 ".log", r->config->dir, id);
    const int rc = env_file_open(r->env, path, ENV_FILE_CREATE, &s->file);
    return rc ? rc : env_file_size(s->file, &s->file_bytes);
}

/* ---- the manifest ---------------------------------------------------------------------------- */

/* Returns true if o is a manifest that suits the target, and replaces the one that was found so
 * far. The caller passes the objects of each cluster in the order of their indexes. */
static bool manifest_is_better(const struct restore *r, const struct archive_object *o)
{
    const struct archive_object *found = r->others->manifest;

    if (o->kind != ARCHIVE_MANIFEST && o->kind != ARCHIVE_PARTIAL)
        return false;
    if (r->target.cluster_id != 0 && o->cluster_id != r->target.cluster_id)
        return false;
    if (o->set == ARCHIVE_SET_BACKUP) {
        if (r->config->backup_ms != 0 && o->ms > r->config->backup_ms)
            return false;
        /* Between two clusters, only the time can decide. */
        return !found || found->cluster_id == o->cluster_id || found->ms < o->ms;
    }
    return o->base >= r->range.first && o->last <= r->range.last &&
           !archive_restore_is_after_target(r, o->last, o->ms);
}

static int manifest_part(struct restore *r, struct slice bytes)
{
    return buf_append_slice(&r->others->encoded, bytes);
}

static int manifest_read(struct restore *r)
{
    struct restore_others *s = r->others;
    uint64_t unused;

    int rc = archive_listing_read(&s->objects, r->config->store, r->config->cancel, r->why);
    s->manifest = NULL;
    for (size_t i = 0; i < s->objects.count; i++) {
        if (!manifest_is_better(r, &s->objects.at[i]))
            continue;
        s->manifest = &s->objects.at[i];
        if (s->manifest->kind == ARCHIVE_MANIFEST)
            s->complete_index = s->manifest->base;
    }
    if (!s->manifest)
        return rc;
    rc = archive_restore_read(r, s->manifest, manifest_part, &unused);
    if (rc == 0 && (catalog_merge(&s->before, buf_slice(&s->encoded), true) ||
                    catalog_merge(s->catalog, buf_slice(&s->encoded), false) ||
                    s->before.index != s->manifest->base))
        rc = ERR_CORRUPT;
    /* Release 1.1.0 wrote the fallback in a field that is 0 in all later manifests. */
    for (uint32_t i = 0; i < s->before.count; i++) {
        struct wire_database *d = &s->before.by_id[i]->database;
        if (d->local.stored_index != 0)
            d->fallback_index = d->local.stored_index;
    }
    return rc;
}

/* ---- segments -------------------------------------------------------------------------------- */

static void catalog_entry_apply(struct catalog *catalog, const struct db_entry *e)
{
    struct err_text refusal; /* the original cluster has refused the change too */
    struct wire_cmd cmd;

    if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_kind_of(e->payload) != WIRE_CMD_CATALOG)
        return;
    if (wire_cmd_open(e->payload, true, &cmd) == 0)
        (void)catalog_apply(catalog, &cmd, e->index, &refusal);
}

/* Appends an entry to the file of its database. In a segment, its head precedes e->payload. */
static int entry_append(struct restore *r, const struct db_entry *e)
{
    struct restore_others *s = r->others;

    if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_kind_of(e->payload) == WIRE_CMD_QUERY)
        return 0;
    const uint64_t id = wire_cmd_database(e->payload);
    if (!is_wanted(s, id))
        return 0;
    catalog_find_id(s->catalog, id)->database.last_index = e->index;
    const size_t len = NODE_EXPORT_ENTRY_HEAD + e->payload.len;
    int rc = entries_open(r, id);
    if (rc == 0)
        rc = env_file_write(s->file, e->payload.data - NODE_EXPORT_ENTRY_HEAD, len, s->file_bytes);
    s->file_bytes += len;
    return rc;
}

static int segment_part(struct restore *r, struct slice rest)
{
    struct db_entry e;
    uint64_t ms;
    int rc = 0;

    while (rc == 0 && rest.len > 0 && r->index < r->saved_index) {
        if (archive_entry_take(&rest, &e, &ms) != 0 || e.index > r->index + 1)
            return ERR_CORRUPT;
        if (e.index <= r->index)
            continue;
        /* Whatever the clocks say, the images may have all entries up to the end of the manifest. */
        const bool may_be_in_image = r->others->manifest && e.index <= r->others->manifest->last;
        if (!may_be_in_image && archive_restore_is_after_target(r, e.index, ms)) {
            r->saved_index = r->index;
            break;
        }
        r->index = e.index;
        if (r->others->pass == PASS_CATALOG)
            catalog_entry_apply(r->others->catalog, &e);
        else
            rc = entry_append(r, &e);
    }
    return rc;
}

static int segments_read(struct restore *r)
{
    uint64_t unused;
    int rc = 0;

    r->index = r->others->start_index;
    for (size_t i = 0; rc == 0 && i < r->listing.count && r->index < r->saved_index; i++) {
        const struct archive_object *o = &r->listing.at[i];
        if (o->cluster_id == r->range.cluster_id && o->base <= r->index && o->last > r->index)
            rc = archive_restore_read(r, o, segment_part, &unused);
    }
    if (rc != 0 || r->index >= r->saved_index)
        return rc;
    r->name[0] = '\0';
    return err_set(
        r->why, ERR_NOT_FOUND,
        "it has no copy of the databases other than \"default\" before the target: choose a later "
        "target, or restore only \"default\" with -restore-database");
}

/* ---- one database ---------------------------------------------------------------------------- */

/* Appends len bytes of the file of entries to r->record, and advances *offset. */
static int bytes_read(struct restore *r, size_t len, uint64_t *offset)
{
    uint8_t *to = buf_reserve(&r->record, len);
    size_t got = 0;
    const int rc = to ? env_file_read(r->others->file, to, len, *offset, &got) : r->record.failed;

    if (rc != 0)
        return rc;
    if (got < len)
        return ERR_CORRUPT;
    buf_commit(&r->record, len);
    *offset += len;
    return 0;
}

/* Reads the entry at *offset of the file of entries. Its payload is in r->record. */
static int entry_read(struct restore *r, uint64_t *offset, struct db_entry *e)
{
    enum { PAYLOAD_LEN_OFFSET = NODE_EXPORT_ENTRY_HEAD - 4 };
    uint64_t ms;

    buf_truncate(&r->record, 0);
    int rc = bytes_read(r, NODE_EXPORT_ENTRY_HEAD, offset);
    if (rc == 0)
        rc = bytes_read(r, get_u32(buf_slice(&r->record).data + PAYLOAD_LEN_OFFSET), offset);
    if (rc != 0)
        return rc;
    struct slice bytes = buf_slice(&r->record);
    return archive_entry_take(&bytes, e, &ms);
}

/* Applies the entries that the open image lacks, then frees the disk space of their file. */
static int entries_apply(struct restore *r, uint64_t id)
{
    int rc = entries_open(r, id);

    ASSERT(r->db.id == id);
    for (uint64_t offset = 0; rc == 0 && offset < r->others->file_bytes;) {
        struct db_entry e = {0};
        if (atomic_load(r->config->cancel))
            return ERR_CANCELED;
        rc = entry_read(r, &offset, &e);
        if (rc != 0 || e.index <= r->index)
            continue;
        r->index = e.index;
        rc = archive_db_apply(&r->db, &e, 1, r->why);
    }
    return rc ? rc : env_file_truncate(r->others->file, 0);
}

/* Returns true if a later manifest of the backup lacks the database. */
static bool was_dropped(struct restore *r, uint64_t id)
{
    struct restore_others *s = r->others;
    const struct archive_object *m = s->manifest;
    const struct err_text reason = *r->why;
    uint64_t unused;

    for (size_t i = 0; i < s->later.count; i++)
        if (s->later.at[i].kind == ARCHIVE_MANIFEST && s->later.at[i].cluster_id == m->cluster_id)
            m = &s->later.at[i];
    buf_truncate(&s->encoded, 0);
    if (m->base > s->before.index && m->base > s->newest.index &&
        archive_restore_read(r, m, manifest_part, &unused) == 0)
        (void)!catalog_merge(&s->newest, buf_slice(&s->encoded), false); /* else it is unchanged */
    *r->why = reason;
    return s->newest.index > s->before.index && !catalog_find_id(&s->newest, id);
}

/* Opens a newer image instead of a missing one: a cluster that still runs removes an image of its
 * backup when it has stored a newer one. Returns ERR_NO_DATABASE if it has dropped the database. */
static int successor_open(struct restore *r, uint64_t id, uint64_t least_index)
{
    struct restore_others *s = r->others;
    struct archive_object newest = *s->manifest;
    struct err_text unused; /* the missing image stays the reason */
    int rc = ERR_NOT_FOUND;

    newest.last = UINT64_MAX;
    s->later.set = ARCHIVE_SET_BACKUP;
    for (int i = 0; rc == ERR_NOT_FOUND && i < ATTEMPTS; i++) {
        if (i > 0 && archive_listing_read(&s->later, r->config->store, r->config->cancel, &unused))
            break;
        const struct archive_object *image = archive_listing_image(&s->later, &newest, id);
        if (image && image->last >= least_index)
            rc = archive_restore_open(r, id, image);
        else if (was_dropped(r, id))
            rc = err_set(r->why, ERR_NO_DATABASE, "it was dropped during the restore");
    }
    return rc;
}

/* Returns the least index of the image for a record of the manifest; 0: it needs none. */
static uint64_t image_index(const struct wire_database *d)
{
    const uint64_t older = d->fallback_index;

    if (older == ARCHIVE_NO_IMAGE)
        return 0;
    return older != 0 ? older : d->last_index;
}

/* Opens the image for a record of the manifest as r->db. */
static int image_open(struct restore *r, const struct wire_database *d)
{
    const struct restore_others *s = r->others;
    int rc;

    ASSERT(s->manifest != NULL);
    const struct archive_object *image = archive_listing_image(&s->objects, s->manifest, d->id);
    if (!image && archive_was_unreadable(d))
        image = archive_listing_former_image(&s->objects, s->manifest, d->id);
    const uint64_t found_index = image ? image->last : 0;
    if (found_index < image_index(d))
        rc = err_set(r->why, ERR_NOT_FOUND, "its image is missing in the store");
    else
        rc = archive_restore_open(r, d->id, image);

    const bool wants_newest_backup =
        s->objects.set == ARCHIVE_SET_BACKUP && r->config->backup_ms == 0;
    if (rc == ERR_NOT_FOUND && wants_newest_backup)
        rc = successor_open(r, d->id, image_index(d));
    return rc;
}

/* Creates the file of a database. One that was created after the manifest begins empty. */
static int database_rebuild(struct restore *r, const struct wire_database *d)
{
    const struct restore_others *s = r->others;
    const struct archive_restore_config *c = r->config;
    const struct catalog_record *before = catalog_find_id(&s->before, d->id);
    char path[DB_PATH_MAX];

    ASSERT(s->pass == PASS_ENTRIES);
    r->download_failed = false;
    if (c->settings)
        memcpy(c->settings, d->settings, sizeof(d->settings));
    archive_restore_path(c->dir, d->id, path, sizeof(path));
    int rc = before ? image_open(r, &before->database) : archive_restore_open(r, d->id, NULL);
    if (rc == 0)
        rc = entries_apply(r, d->id);
    if (rc == 0 && before && r->index < before->database.last_index)
        rc = err_set(r->why, ERR_NOT_FOUND, "its image is missing in the store");
    if (rc == 0)
        rc = archive_db_save(&r->db, r->env, s->only_id ? c->path : path, c->cancel, r->why);
    (void)snprintf(r->name, sizeof(r->name), "the database %s", d->name);
    return rc;
}

/* ---- all of them ----------------------------------------------------------------------------- */

/* Logs the databases that the leader could not read for this backup. Each is restored from an older
 * image, or else marked as not restored. */
static void unreadable_accept(struct restore *r)
{
    struct restore_others *s = r->others;

    for (uint32_t i = 0; i < s->before.count; i++) {
        struct wire_database *d = &s->before.by_id[i]->database;
        if (!archive_was_unreadable(d))
            continue;
        const bool is_absent = d->fallback_index == ARCHIVE_NO_IMAGE;
        env_error(r->env, "archive", "the database %s is %s: it could not be read for this backup",
                  d->name, is_absent ? "not restored" : "restored from an older copy");
        d->last_index = d->fallback_index;
        s->catalog->by_id[i]->database.settings[WIRE_DATABASE_INCOMPLETE] =
            is_absent ? WIRE_NOT_RESTORED : 0;
    }
}

static int catalog_of_backup(struct restore *r)
{
    char time[ARCHIVE_TIME_MAX];
    int rc = manifest_read(r);
    const bool was_listed = r->others->manifest != NULL;

    for (int i = 1; was_listed && rc == ERR_NOT_FOUND && r->config->backup_ms == 0 && i < ATTEMPTS;
         i++)
        rc = manifest_read(r);
    const struct archive_object *m = r->others->manifest;
    if (m) {
        env_log(r->env, "archive", "the other databases are those of cluster %016" PRIx64 " at %s",
                m->cluster_id, archive_time_text(m->ms, time));
        if (rc == 0)
            unreadable_accept(r);
    } else if (r->config->may_be_absent && !was_listed) {
        if (rc != 0)
            env_warn(r->env, "archive",
                     "cannot tell if the backup has other databases than \"default\": %s",
                     r->why->text);
        else if (r->config->others)
            env_warn(r->env, "archive",
                     "only \"default\" is restored: if the cluster had other databases, copy the "
                     "folder .archive with the backup and restore again");
        return 0;
    } else if (rc == 0) {
        return err_set(
            r->why, ERR_NOT_FOUND,
            "the backup has several databases, but its folder .archive lacks them: copy that "
            "folder too, or restore only \"default\" with -restore-database");
    }
    return rc;
}

static int catalog_of_archive(struct restore *r)
{
    int rc = manifest_read(r);

    if (r->config->first_index != 0)
        r->empty_index = r->config->first_index - 1;
    if (rc == 0 && !r->others->manifest && r->empty_index == 0)
        rc = archive_restore_open_default(r);
    r->others->start_index = r->others->manifest ? r->others->manifest->base : r->empty_index;
    r->saved_index = r->target.kind == ARCHIVE_TARGET_TIME ? r->range.last : r->target.index;
    return rc ? rc : segments_read(r);
}

static int database_choose(struct restore *r)
{
    const struct archive_restore_config *c = r->config;
    const struct catalog_record *found = catalog_find(r->others->catalog, c->database);

    r->name[0] = '\0';
    r->others->only_id = found ? found->database.id : c->database_id;
    if (is_wanted(r->others, r->others->only_id))
        return 0;
    if (found && found->database.settings[WIRE_DATABASE_INCOMPLETE] == WIRE_NOT_RESTORED)
        return err_set(r->why, ERR_NOT_FOUND,
                       "the database \"%s\" was unavailable at that moment: choose an earlier one, "
                       "or a former cluster with -restore-cluster",
                       found->database.name);
    return err_set(r->why, ERR_NO_DATABASE, "there was no database \"%.*s\" at that moment",
                   (int)c->database.len, (const char *)c->database.data);
}

/* Logs the failure rc, with the reason in r->why, and lets the restore continue without this
 * database. Returns 0, or rc if the database is the only one that is wanted. */
static int database_omit(struct restore *r, uint64_t id, int rc)
{
    struct wire_database *d = &catalog_find_id(r->others->catalog, id)->database;

    if (r->others->only_id != 0)
        return rc;
    env_error(r->env, "archive",
              "the database %s is not restored: %s; its objects have the cluster %016" PRIx64
              " and the id %" PRIu64,
              d->name, text_or(r->why->text, err_text_of(rc)),
              r->others->manifest ? r->others->manifest->cluster_id : r->range.cluster_id, id);
    d->settings[WIRE_DATABASE_INCOMPLETE] =
        rc == ERR_NO_DATABASE ? WIRE_DROPPED_MEANWHILE : WIRE_NOT_RESTORED;
    r->why->text[0] = '\0';
    return 0;
}

/* A database that the leader could not read needs the entries since its image was last current. */
static int unread_plan(struct restore *r)
{
    struct restore_others *s = r->others;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && i < s->before.count; i++) {
        const struct wire_database *d = &s->before.by_id[i]->database;
        if (!archive_was_unreadable(d) || !is_wanted(s, d->id))
            continue;
        uint64_t index = image_index(d);
        if (index == 0)
            index = d->id; /* the index of its creation */
        if (index < s->complete_index)
            index = s->complete_index;
        if (index < r->range.first)
            rc = database_omit(r, d->id,
                               err_set(r->why, ERR_NOT_FOUND,
                                       "the leader could not read the database, and the archive "
                                       "lacks its earlier entries"));
        else if (index < s->start_index)
            s->start_index = index;
    }
    return rc;
}

/* Returns false for a failure of this machine or of the store. No database is omitted for it,
 * because another start can restore them all. */
static bool concerns_one_database(const struct restore *r, int rc)
{
    if (r->download_failed)
        return rc == ERR_NOT_FOUND || rc == ERR_NO_DATABASE;
    return rc == ERR_NOT_FOUND || rc == ERR_NO_DATABASE || rc == ERR_CORRUPT || rc == ERR_DENIED ||
           rc == ERR_VERSION || rc == ERR_INVALID || rc == ERR_PROTOCOL;
}

static int all_rebuild(struct restore *r)
{
    struct restore_others *s = r->others;
    char dir[DB_PATH_MAX];

    (void)snprintf(dir, sizeof(dir), ARCHIVE_OTHERS_DIR, r->config->dir);
    int rc = env_dir_create(r->env, r->dir);
    if (rc == 0)
        rc = env_dir_create(r->env, dir);
    if (rc == 0 && s->manifest && s->manifest->kind == ARCHIVE_PARTIAL)
        rc = unread_plan(r);
    s->pass = PASS_ENTRIES;
    if (rc == 0)
        rc = segments_read(r);
    for (uint32_t i = 0; rc == 0 && i < s->catalog->count; i++) {
        const struct wire_database *d = &s->catalog->by_id[i]->database;
        if (is_wanted(s, d->id) && (d->last_index != 0 || s->only_id != 0))
            rc = database_rebuild(r, d);
        if (rc != 0 && concerns_one_database(r, rc))
            rc = database_omit(r, d->id, rc);
    }
    return rc;
}

int archive_restore_others(struct restore *r)
{
    const bool of_backup = r->target.kind == ARCHIVE_TARGET_NONE;
    struct catalog own = {.count = 0};
    struct restore_others s = {.objects.set =
                                   of_backup ? ARCHIVE_SET_BACKUP : ARCHIVE_SET_DATABASES,
                               .catalog = r->config->others ? r->config->others : &own};

    ASSERT(r->others == NULL);
    r->others = &s;
    r->name[0] = '\0';
    buf_init(&s.encoded, CATALOG_BYTES_MAX);
    int rc = of_backup ? catalog_of_backup(r) : catalog_of_archive(r);
    if (rc == 0 && r->config->database.len > 0)
        rc = database_choose(r);
    if (rc == 0 && s.catalog->count > 0)
        rc = all_rebuild(r);
    env_file_close(s.file);
    buf_fini(&s.encoded);
    catalog_fini(&s.before);
    catalog_fini(&s.newest);
    catalog_fini(&own);
    mem_free(s.objects.at);
    mem_free(s.later.at);
    r->others = NULL;
    return rc;
}
