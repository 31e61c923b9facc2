/* archive_restore.c — rebuilds the database of an index or a time (docs/spec/operations.md §12.3).
 *
 *   list ─► find the range of the target ─► open its newest snapshot before the target
 *        ─► apply segments up to the target ─► save the database ─► apply the rest of the segment
 *
 * A segment ends with the checksum of the original database. The rest of the last segment is
 * applied only to compare it. */
#include "archive_restore_int.h"

#include <rq/util/text.h>

enum { BATCH_MAX = 256, PATH_BYTES = DB_PATH_MAX + 256 };

/* ---- plan ------------------------------------------------------------------------------------ */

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

/* Completes the target. *newest: last archived index of its cluster. */
static int target_resolve(struct restore *r, uint64_t *newest)
{
    const struct archive_listing *c = &r->listing;
    struct archive_target *t = &r->target;
    if (t->cluster_id == 0 && c->count > 0) {
        t->cluster_id = c->at[0].cluster_id;
        if (t->cluster_id != c->at[c->count - 1].cluster_id)
            return err_set(r->why, ERR_INVALID,
                           "it contains several clusters: choose one with -restore-cluster");
    }
    for (size_t i = 0; i < c->count; i++)
        if (c->at[i].cluster_id == t->cluster_id && c->at[i].last > *newest)
            *newest = c->at[i].last;
    if (t->kind == ARCHIVE_TARGET_LATEST) {
        t->kind = ARCHIVE_TARGET_INDEX;
        t->index = *newest;
    }
    return 0;
}

/* Sets r->range to the range that contains the target, or explains why there is none. */
static int range_find(struct restore *r)
{
    struct archive_range *g = &r->range;
    uint64_t newest = 0, before = 0; /* before: end of the last range before the target */
    int rc = target_resolve(r, &newest);
    if (rc != 0)
        return rc;
    bool by_time = r->target.kind == ARCHIVE_TARGET_TIME;
    for (size_t at = 0; archive_listing_range(&r->listing, &at, g);) {
        if (g->cluster_id != r->target.cluster_id ||
            (by_time ? r->target.ms < g->first_ms : r->target.index < g->first))
            continue;
        if (by_time ? r->target.ms <= g->last_ms : r->target.index <= g->last)
            return 0;
        before = g->last;
    }
    if (newest == 0)
        return err_set(r->why, ERR_NOT_FOUND, "%s has no archive%s",
                       objstore_destination(r->config->store),
                       r->target.cluster_id ? " of this cluster" : "");
    if (before == 0)
        return err_set(r->why, ERR_NOT_FOUND, "it has no snapshot before the target");
    if (before < newest)
        return err_set(r->why, ERR_NOT_FOUND,
                       "it has a gap after index %" PRIu64 ": choose a target in a listed range",
                       before);
    return err_set(
        r->why, ERR_NOT_FOUND,
        "it ends before the target, at index %" PRIu64 ": %stry again after its archive_interval",
        before,
        r->config->is_online ? "" : "use -restore-to latest, or, if the cluster still runs, ");
}

static const struct archive_object *snapshot_find(const struct restore *r)
{
    const struct archive_object *found = NULL;
    for (size_t i = 0; i < r->listing.count; i++) {
        const struct archive_object *o = &r->listing.at[i];
        const bool is_early_enough = r->target.kind == ARCHIVE_TARGET_TIME
                                         ? o->ms <= r->target.ms
                                         : o->last <= r->target.index;
        if (o->cluster_id == r->range.cluster_id && archive_is_snapshot(o) &&
            o->last <= r->range.last && is_early_enough)
            found = o;
    }
    ASSERT(found != NULL); /* a range begins with a snapshot */
    ASSERT(found->last >= r->range.first);
    return found;
}

/* ---- objects --------------------------------------------------------------------------------- */

/* Tells an operator who has lost a key where another one may be enough. */
static int key_missing(struct restore *r, const struct archive_object *o)
{
    const struct err_text reason = *r->why;
    for (const struct archive_object *s = o; s < r->listing.at + r->listing.count; s++)
        if (s->cluster_id == o->cluster_id && archive_is_snapshot(s) && s->keys != o->keys)
            return err_set(r->why, ERR_DENIED,
                           "%s; the next snapshot with other keys is at index %" PRIu64,
                           reason.text, s->last);
    return ERR_DENIED;
}

static int object_download(struct restore *r, const struct archive_object *o)
{
    const struct archive_restore_config *c = r->config;
    const char *name = archive_object_name(o, r->name);
    r->download_failed = false;
    int rc = archive_file_check(o, &c->identities, c->allow_plaintext, r->why);
    if (rc != 0)
        return rc;
    if (!r->file.file)
        rc = env_file_open(r->env, c->download_path, ENV_FILE_CREATE, &r->file.file);
    if (rc == 0)
        rc = objstore_archive_get(c->store, name, r->file.file, c->timeout_ns, c->cancel, r->why);
    r->downloaded |= rc == 0;
    r->download_failed = rc != 0;
    if (rc != 0)
        return rc;
    const bool is_exception = !o->encrypted && c->identities.count > 0;
    if (is_exception && !r->plaintext_reported)
        env_warn(r->env, "archive",
                 "%s is not encrypted, and is used because of archive_allow_plaintext", name);
    r->plaintext_reported = is_exception;
    r->why->text[0] = '\0'; /* an attempt may have failed */
    rc = archive_file_rewind(&r->file, o, &c->identities, r->why);
    return rc == ERR_DENIED && o->set == ARCHIVE_SET_LOG ? key_missing(r, o) : rc;
}

int archive_restore_read(struct restore *r, const struct archive_object *o,
                         int (*part)(struct restore *r, struct slice bytes), uint64_t *checksum)
{
    const struct archive_restore_config *c = r->config;
    enum archive_record kind = ARCHIVE_RECORD_PART;
    char plain_name[ARCHIVE_NAME_MAX];
    const uint64_t before = r->replayed_bytes;
    int rc = object_download(r, o);
    while (rc == 0 && kind != ARCHIVE_RECORD_END) {
        if (atomic_load(c->cancel))
            rc = ERR_CANCELED;
        else
            rc = archive_file_get(&r->file, &kind, &r->record, r->why);
        const struct slice b = buf_slice(&r->record);
        if (rc == 0 && kind == ARCHIVE_RECORD_PART)
            rc = part(r, b);
        r->replayed_bytes += b.len;
        /* Opening and saving the database make two more copies. */
        if (rc == 0 && c->is_online &&
            archive_spare_bytes(r->env, c->dir) / 2 < r->replayed_bytes - before)
            rc = ERR_NOSPC;
        objstore_progress(r->env, &r->progress_ns, "replayed", r->replayed_bytes, 0);
    }
    if (rc != 0)
        return rc;
    const struct slice end = buf_slice(&r->record);
    if (end.len < 8 || !slice_equal_str(slice_of(end.data + 8, end.len - 8),
                                        archive_object_plain_name(*o, plain_name)))
        return err_set(r->why, ERR_CORRUPT, "it was written with another name");
    *checksum = get_u64(end.data);
    return 0;
}

static int snapshot_part(struct restore *r, struct slice bytes)
{
    return r->received ? ERR_CORRUPT : snapshot_sink_chunk(r->receive, bytes, &r->received, r->why);
}

static int snapshot_open(struct restore *r, const struct archive_object *o)
{
    uint64_t unused;
    int rc = snapshot_sink_begin(r->db.stored, &r->receive);
    if (rc == 0)
        rc = archive_restore_read(r, o, snapshot_part, &unused);
    if (rc == 0 && (!r->received || snapshot_sink_metadata(r->receive)->index != o->last))
        rc = ERR_CORRUPT;
    if (rc == 0)
        rc = env_file_truncate(r->file.file, 0);
    if (rc == 0)
        rc = snapshot_sink_finalize(r->receive);
    if (rc != 0) {
        snapshot_sink_end(r->receive);
        return rc;
    }
    r->index = o->last;
    r->term = snapshot_sink_metadata(r->receive)->term;
    rc = snapshot_sink_install(r->receive);
    return rc ? rc : archive_db_open(&r->db, r->env, r->dir, r->why);
}

static void file_remove(void *ctx, const char *name)
{
    const struct restore *r = ctx;
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/%s", r->dir, name);
    (void)!env_file_remove(r->env, path);
}

int archive_restore_open(struct restore *r, uint64_t id, const struct archive_object *o)
{
    const bool was_open = r->db.stored != NULL;

    archive_db_close(&r->db);
    r->db.id = id;
    r->received = false;
    r->receive = NULL;
    r->index = r->term = 0;
    int rc = was_open ? env_dir_list(r->env, r->dir, file_remove, r) : 0;
    if (rc == 0)
        rc = snapshot_store_open(r->env, r->dir, &r->db.stored, r->why);
    if (rc != 0)
        return rc;
    return o ? snapshot_open(r, o) : archive_db_open(&r->db, r->env, r->dir, r->why);
}

int archive_restore_open_default(struct restore *r)
{
    const struct archive_object *snapshot = snapshot_find(r);
    env_log(r->env, "archive", "restoring from the snapshot at index %" PRIu64, snapshot->last);
    const int rc = archive_restore_open(r, 0, snapshot);
    const uint64_t first =
        rc ? 0 : node_export_first_database(snapshot_store_now(r->db.stored)->state);
    r->empty_index = first != 0 && first <= r->index ? first - 1 : r->index;
    return rc;
}

/* ---- replay ---------------------------------------------------------------------------------- */

bool archive_restore_is_after_target(const struct restore *r, uint64_t index, uint64_t ms)
{
    return r->target.kind == ARCHIVE_TARGET_TIME ? ms > r->target.ms : index > r->target.index;
}

static int save(struct restore *r)
{
    struct db_state state;

    db_state(r->db.db, &state);
    if (db_state_is_not_restored(&state))
        return err_set(r->why, ERR_CORRUPT,
                       "the database default was not restored in that cluster");
    ASSERT(r->saved_index == 0);
    r->saved_index = r->index;
    return archive_db_save(&r->db, r->env, r->config->path, r->config->cancel, r->why);
}

static int segment_part(struct restore *r, struct slice rest)
{
    struct db_entry batch[BATCH_MAX], e;
    uint32_t count = 0;
    uint64_t ms;
    while (rest.len > 0) {
        int rc = archive_entry_take(&rest, &e, &ms);
        if (rc == 0 && e.index <= r->index)
            continue;
        if (rc != 0 || e.index != r->index + 1 || e.term < r->term)
            return ERR_CORRUPT;
        bool saves = r->saved_index == 0 && archive_restore_is_after_target(r, e.index, ms);
        if (saves || count == BATCH_MAX) {
            rc = archive_db_apply(&r->db, batch, count, r->why);
            count = 0;
        }
        if (rc == 0 && saves)
            rc = save(r);
        if (rc != 0)
            return rc;
        if (r->empty_index == r->index &&
            (e.kind != RAFT_ENTRY_NORMAL || archive_entry_is_of(&e, 0)))
            r->empty_index = e.index;
        if (!archive_entry_is_of(&e, 0))
            e = (struct db_entry){.index = e.index, .term = e.term, .kind = RAFT_ENTRY_NOOP};
        batch[count++] = e;
        r->index = e.index;
        r->term = e.term;
    }
    return archive_db_apply(&r->db, batch, count, r->why);
}

static int segment_apply(struct restore *r, const struct archive_object *o)
{
    struct db_state state;
    uint64_t checksum = 0;
    int rc = archive_restore_read(r, o, segment_part, &checksum);
    if (rc != 0)
        return rc;
    db_state(r->db.db, &state);
    if (state.applied_index != o->last || state.checksum != checksum)
        return err_set(r->why, ERR_CORRUPT,
                       "its entries give another database than in the original cluster: use "
                       "a target up to index %" PRIu64,
                       o->base);
    return 0;
}

static int replay(struct restore *r)
{
    int rc = archive_restore_open_default(r);
    for (size_t i = 0; rc == 0 && i < r->listing.count; i++) {
        const struct archive_object *o = &r->listing.at[i];
        if (r->saved_index != 0 || archive_restore_is_after_target(r, r->index + 1, 0))
            break;
        if (o->cluster_id == r->range.cluster_id && o->base <= r->index && o->last > r->index)
            rc = segment_apply(r, o);
    }
    return rc == 0 && r->saved_index == 0 ? save(r) : rc;
}

/* ---- start and end --------------------------------------------------------------------------- */

static void dir_make(const char *parent, char dir[DB_PATH_MAX])
{
    (void)snprintf(dir, DB_PATH_MAX, "%s/rqlite-restore-replay", parent);
}

void archive_restore_remove_leftovers(struct env *e, const char *dir)
{
    struct restore r = {.env = e};
    dir_make(dir, r.dir);
    if (env_dir_list(e, r.dir, file_remove, &r) != 0) /* usually it does not exist */
        return;
    (void)snprintf(r.dir, sizeof(r.dir), ARCHIVE_OTHERS_DIR, dir);
    if (env_dir_list(e, r.dir, file_remove, &r) == 0)
        (void)!env_dir_remove(e, r.dir);
}

/* `default` is damaged, with the reason in r->why. Succeeds if other databases can be restored. */
static int without_default(struct restore *r)
{
    const struct archive_restore_config *c = r->config;
    struct err_text damage;

    (void)err_set(&damage, 0, "%s: %s", r->name, text_or(r->why->text, err_text_of(ERR_CORRUPT)));
    (void)!env_file_remove(r->env, c->path); /* it may not exist */
    const int rc = archive_restore_others(r);
    if (rc != 0 || c->others->count == 0) {
        r->name[0] = '\0';
        *r->why = damage;
        return ERR_CORRUPT;
    }
    *c->default_damage = damage;
    return 0;
}

static int from_archive(struct restore *r)
{
    const struct archive_restore_config *c = r->config;
    int rc = archive_listing_read(&r->listing, c->store, c->cancel, r->why);
    ranges_log(r);
    if (rc == 0)
        rc = range_find(r);
    if (rc != 0)
        return rc;
    if (c->database.len > 0)
        return archive_restore_others(r);
    rc = replay(r);
    /* A damaged header of age looks like another format, or like one for another key. */
    const bool is_damage = rc == ERR_CORRUPT || rc == ERR_INVALID || rc == ERR_DENIED;
    if (is_damage && !r->download_failed && c->others && c->default_damage)
        return without_default(r);
    if (rc != 0 || !c->others || r->empty_index >= r->saved_index)
        return rc;
    r->target.kind = ARCHIVE_TARGET_INDEX;
    r->target.index = r->saved_index;
    return archive_restore_others(r);
}

int archive_restore(struct env *e, const struct archive_restore_config *config,
                    struct err_text *why)
{
    struct err_text reason = {""};
    struct restore r = {.env = e, .config = config, .target = config->target, .why = &reason};
    const bool of_backup = config->target.kind == ARCHIVE_TARGET_NONE;
    dir_make(config->dir, r.dir);
    buf_init(&r.record, NODE_EXPORT_PART_MAX);
    archive_restore_remove_leftovers(e, config->dir);
    const int rc = of_backup ? archive_restore_others(&r) : from_archive(&r);
    archive_db_close(&r.db);
    archive_file_close(&r.file);
    if (r.downloaded)
        (void)!env_file_remove(e, config->download_path);
    buf_fini(&r.record);
    mem_free(r.listing.at);
    if (rc == 0 && config->others)
        (void)!env_dir_list(e, r.dir, file_remove, &r);
    else
        archive_restore_remove_leftovers(e, config->dir);
    if (rc != 0) {
        (void)!env_file_remove(e, config->path);
        return err_set(why, rc, "%s%s%s", r.name, r.name[0] ? ": " : "",
                       text_or(reason.text, err_text_of(rc)));
    }
    if (!of_backup)
        env_log(e, "archive", "rebuilt the database of cluster %016" PRIx64 " at index %" PRIu64,
                r.range.cluster_id, r.saved_index);
    return 0;
}
