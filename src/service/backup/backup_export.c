/* backup_export.c — uploads `default` as one SQLite file, which is what rqlite calls its backup.
 *
 *   compare ─► get a part of the copy ⇄ write it ─► compress ─► upload ─► store its checksums
 *
 * The comparison reads the state of the stored object and decides if it may be replaced
 * (docs/reference/operations.md §1.6). The upload succeeds only if the object still has that state.
 *
 * The copy is a file in the data directory, so that neither compression nor a slow server delays
 * the restart of the database's WAL. Its identifier is the index of the last entry that changed the
 * database *before* the copy is created: a change in the meantime causes another upload, and never
 * a missing one.
 *
 * With encryption, the last of the two files is encrypted while it is written. The identifier
 * includes the keys, so a change of them causes an upload too.
 *
 * The identifier also says if the cluster has other databases, so a restore cannot overlook them.
 *
 * Requests of clients have priority: after each step of a copy, the service pauses for as long as
 * the step took. */
#include "backup_export.h"

#include <rq/archive/lineage.h>
#include <rq/catalog.h>
#include <rq/env_task.h>
#include <rq/limits.h>
#include <rq/node/export.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <rq/util/gzip.h>
#include <rq/util/mem.h>
#include <rq/util/text.h>

#include <stdio.h>
#include <stdlib.h>

enum {
    PATH_BYTES = 1024,
    COPY_ATTEMPTS = 10,
    COPY_PAUSE_MS = 500,
    PAUSE_MAX_MS = 200,
    SPACE_CHECK_BYTES = 16 * 1024 * 1024,
    STEP_BYTES = 1024 * 1024,
    SLICE_BYTES = 8 * 1024, /* are compressed before other threads may get the processor */
    SYNC_BYTES = 2 * 1024 * 1024,
    PART_BYTES_MAX = 4 * STEP_BYTES,
};
/* The node removes files of this kind when it opens its directory (request_backup.c). */
static const char copy_name[] = "rqlite-backup-temp-upload";

/* The state of the leader at the last check. */
struct backup_source {
    struct objstore_mark mark;
    uint64_t index; /* the index in mark */
    uint64_t cluster_id, term, term_start_index;
    uint64_t origin; /* see struct db_state */
    bool vacuum;     /* as configured, unless it has failed */
    bool has_others; /* the cluster has had further databases */
    int64_t wall_ns; /* for the name of the object; 0: none */
    struct export_defect defect;
};

struct backup_export {
    struct env *env;
    struct node *node; /* NULL after backup_export_stop: the node may have stopped */
    struct backup_export_config config;
    char copy_path[PATH_BYTES], packed_path[PATH_BYTES];
    const struct objstore_config *settings;
    uint64_t step_began_ns;
    struct backup_export_folder folder;
    struct export_defect defect; /* that is not repaired yet */

    struct env_task task; /* its job owns the fields from here to accepted_term while it runs */
    struct objstore *store;
    struct env_file *file, *packed;
    struct gzip *gzip;
    struct age_writer *age;
    struct buf part, packed_part, encrypted_part;
    uint64_t copied, compressed; /* bytes of the copy; bytes of it that are compressed */
    uint64_t packed_bytes, upload_bytes;
    uint64_t written, checked; /* bytes in both files; the same at the last check of free space */
    uint32_t crc, content_crc; /* as in struct export_note */
    struct objstore_found stored;
    uint64_t accepted_term; /* in which the stored object was found to be replaceable */

    struct backup_source source;    /* of the current backup; the job reads it */
    uint64_t last_index, last_term; /* of the last upload; 0: none by this process */
    uint64_t ticket;                /* of the request that creates the copy; 0: none */
    int copy_rc; /* error of the request, received while a part was being written; 0: none */
    struct err_text copy_why;
    bool last_part;
    uint32_t attempt;
    uint64_t began_ns;       /* start of the current upload */
    struct err_text failure; /* of the copy */
};

static void check(void *ctx);
static void compared(void *ctx);
static void copy_begin(void *ctx);
static void written(void *ctx);
static void compressed(void *ctx);

static void submit(struct backup_export *b, env_task_work_fn *work, env_task_step_fn *then)
{
    env_task_run(&b->task, ENV_LANE_READ, work, then);
}

/* ---- in the lane ----------------------------------------------------------------------------- */

static int refuse(struct backup_export *b, const char *reason)
{
    return err_set(
        &b->task.why, ERR_EXISTS,
        "%s, and is not replaced. To keep it, configure another name. To replace it, add "
        "\"replace\": \"%016llx\" to the file of -auto-backup and restart the nodes",
        reason, (unsigned long long)b->stored.fingerprint);
}

/* A store can keep the version of an object although its bytes have changed, so the mark counts too. */
static bool has_defect(const struct backup_export *b)
{
    const struct export_defect *d = &b->source.defect;

    return d->exists && (!b->stored.exists || b->stored.fingerprint == d->fingerprint ||
                         (d->fingerprint != 0 && objstore_mark_equal(&b->stored.mark, &d->mark)));
}

/* The export may be of an earlier branch of that cluster. */
static bool is_of_former_owner(const struct backup_export *b, uint64_t branch_id)
{
    for (size_t i = 0; i < ARCHIVE_PARENTS_MAX; i++)
        if (archive_is_branch_of(b->folder.parents.ids[i], branch_id))
            return true;
    return false;
}

/* Earlier leaders have written indexes before this term. Without a claim, only that shows a cluster that was
 * started from older directories. */
static bool is_newer(const struct backup_export *b, uint64_t index)
{
    const struct backup_source *s = &b->source;
    const bool is_known = b->folder.is_owner || b->accepted_term == s->term;

    return index > s->index || (!is_known && index >= s->term_start_index);
}

/* Returns 0 if the stored object may be replaced, else ERR_EXISTS. */
static int replacement_check(struct backup_export *b)
{
    const struct backup_source *s = &b->source;
    const struct objstore_found *o = &b->stored;
    const struct objstore_mark *mark = has_defect(b) ? &s->defect.mark : &o->mark;
    uint64_t index = strtoull(mark->id, NULL, 10), cluster = strtoull(mark->cluster, NULL, 16);
    struct err_text reason;
    if (objstore_mark_equal(mark, &s->mark))
        return 0;
    if (!o->exists || o->fingerprint == s->origin || o->fingerprint == b->settings->replace)
        return 0;
    if (cluster == 0)
        return refuse(b, "the stored backup was written by rqlite or another program");
    /* The owner of the store has also taken over the export. But if `default` was not restored, that export may be
     * its only copy. */
    if (cluster != strtoull(s->mark.cluster, NULL, 16) && is_of_former_owner(b, cluster) &&
        s->origin != DB_ORIGIN_DAMAGED)
        return 0;
    if (!archive_is_branch_of(cluster, s->cluster_id))
        (void)err_set(&reason, ERR_EXISTS, "the stored backup belongs to another cluster, %016llx",
                      (unsigned long long)cluster);
    else if (is_newer(b, index))
        (void)err_set(&reason, ERR_EXISTS,
                      "the stored backup is newer: it has changes up to index %llu that this node "
                      "does not have",
                      (unsigned long long)index);
    else
        return 0;
    return refuse(b, reason.text);
}

static bool is_stored(const struct backup_export *b)
{
    return objstore_mark_equal(&b->source.mark, &b->stored.mark) && !has_defect(b);
}

/* Reads the state of the stored backup. Returns 0 if it is current or may be replaced. */
static int compare_run(void *ctx)
{
    struct backup_export *b = ctx;
    int rc =
        objstore_stat(b->store, b->source.wall_ns, 0, &b->stored, &b->task.cancel, &b->task.why);
    if (rc != 0 || is_stored(b))
        return rc;
    rc = replacement_check(b);
    if (rc != 0)
        return rc;
    b->accepted_term = b->source.term;
    const bool is_of_former_cluster =
        b->stored.exists && strcmp(b->stored.mark.cluster, b->source.mark.cluster) != 0;
    /* Without a listing, the mark would name a branch that this cluster has left. */
    if (is_of_former_cluster && b->folder.branch_id == 0 &&
        archive_is_branch_of(strtoull(b->stored.mark.cluster, NULL, 16), b->source.cluster_id))
        return err_set(&b->task.why, ERR_EXISTS, "the folder .archive cannot be listed");
    if (is_of_former_cluster && b->source.has_others && !b->folder.is_current)
        return err_set(&b->task.why, ERR_EXISTS,
                       "the backup of the former cluster stays until all databases are uploaded");
    return 0;
}

/* Checks that the copy does not use the node's reserve of disk space. */
static int space_check(struct backup_export *b)
{
    uint64_t free_bytes = 0, size = 0;
    if (b->written > 0 && b->written - b->checked < SPACE_CHECK_BYTES)
        return 0;
    b->checked = b->written;
    if (env_disk_free(b->env, b->config.dir, &free_bytes) != 0 ||
        env_disk_size(b->env, b->config.dir, &size) != 0 ||
        free_bytes >= limit_disk_reserve(size) + SPACE_CHECK_BYTES)
        return 0;
    return err_set(&b->task.why, ERR_NOSPC, "a copy of the database does not fit on the disk of %s",
                   b->config.dir);
}

/* Appends to one of the two files. They need not be durable. But left alone, the kernel would write
 * hundreds of megabytes at once, and syncs of the log would wait for that. */
static int append(struct backup_export *b, struct env_file *f, struct slice part, uint64_t *size)
{
    uint64_t offset = *size;
    int rc = space_check(b);
    if (rc == 0 && part.len > 0)
        rc = env_file_write(f, part.data, part.len, offset);
    *size += part.len;
    b->written += part.len;
    if (rc == 0 && offset / SYNC_BYTES != *size / SYNC_BYTES)
        rc = env_file_sync(f);
    return rc;
}

static void crc_add(uint32_t *crc, struct slice bytes)
{
    if (bytes.len > 0)
        *crc = crc32c(*crc, bytes.data, bytes.len);
}

/* Appends to the file that will be uploaded. */
static int object_append(struct backup_export *b, struct env_file *f, struct slice part, bool last,
                         uint64_t *size)
{
    if (b->settings->recipients.count == 0) {
        crc_add(&b->crc, part);
        return append(b, f, part, size);
    }
    buf_truncate(&b->encrypted_part, 0);
    int rc = 0;
    if (!b->age)
        rc = age_writer_open(age_random_of(b->env), &b->settings->recipients, &b->encrypted_part,
                             &b->age);
    if (rc == 0)
        rc = age_write(b->age, part, last, &b->encrypted_part);
    if (rc != 0)
        return err_set(&b->task.why, rc, "cannot encrypt: %s", err_text_of(rc));
    crc_add(&b->crc, buf_slice(&b->encrypted_part));
    return append(b, f, buf_slice(&b->encrypted_part), size);
}

static int write_run(void *ctx)
{
    struct backup_export *b = ctx;
    int rc = 0;
    crc_add(&b->content_crc, buf_slice(&b->part));
    if (!b->file)
        rc = env_file_open(b->env, b->copy_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &b->file);
    if (rc == 0 && b->settings->no_compress)
        rc = object_append(b, b->file, buf_slice(&b->part), b->last_part, &b->copied);
    else if (rc == 0)
        rc = append(b, b->file, buf_slice(&b->part), &b->copied);
    if (rc != 0 && b->task.why.text[0] == '\0')
        (void)err_set(&b->task.why, rc, "%s: %s", b->copy_path, err_text_of(rc));
    return rc;
}

/* Compresses the next STEP_BYTES of the copy into the other file. */
static int compress_run(void *ctx)
{
    struct backup_export *b = ctx;
    size_t got = 0;
    buf_reset(&b->part, STEP_BYTES);
    buf_reset(&b->packed_part, PART_BYTES_MAX);
    uint8_t *to = buf_reserve(&b->part, STEP_BYTES);
    if (!b->gzip)
        b->gzip = gzip_new();
    int rc = to && b->gzip ? 0 : ERR_NOMEM;
    if (rc == 0 && !b->packed)
        rc =
            env_file_open(b->env, b->packed_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &b->packed);
    if (rc == 0)
        rc = env_file_read(b->file, to, STEP_BYTES, b->compressed, &got);
    b->compressed += got;
    if (rc == 0 && got == 0)
        rc = ERR_IO;
    for (size_t at = 0, len; rc == 0 && at < got; at += len) {
        len = got - at < SLICE_BYTES ? got - at : SLICE_BYTES;
        rc = gzip_add(b->gzip, slice_of(to + at, len),
                      b->compressed == b->copied && at + len == got, &b->packed_part);
        env_job_computed(b->env, len); /* a byte takes about as long as an instruction of SQLite */
    }
    if (rc == 0)
        rc = object_append(b, b->packed, buf_slice(&b->packed_part), b->compressed == b->copied,
                           &b->packed_bytes);
    return rc;
}

static void copy_close(struct backup_export *b)
{
    env_file_close(b->file);
    env_file_close(b->packed);
    gzip_free(b->gzip);
    age_writer_close(b->age);
    b->age = NULL;
    b->file = b->packed = NULL;
    b->gzip = NULL;
}

static int drop_run(void *ctx)
{
    struct backup_export *b = ctx;

    copy_close(b);
    (void)!env_file_remove(b->env, b->copy_path); /* usually the files do not exist */
    (void)!env_file_remove(b->env, b->packed_path);
    return 0;
}

/* The export is usable without its note. The next verification then has it uploaded again. */
static void note_store(struct backup_export *b)
{
    const struct archive_access access = {
        .env = b->env, .store = b->store, .download_path = b->copy_path, .cancel = &b->task.cancel};
    const struct export_note note = {.mark = b->source.mark,
                                     .stamp_s = b->source.wall_ns / (int64_t)ENV_S_NS,
                                     .bytes = b->upload_bytes,
                                     .crc = b->crc,
                                     .content_crc = b->content_crc};
    struct err_text why = {""};
    const int rc = export_note_store(&access, &note, &why);

    if (rc != 0 && rc != ERR_CANCELED)
        env_warn(b->env, "uploader", "cannot store the checksum of the export: %s",
                 text_or(why.text, err_text_of(rc)));
}

static int upload_run(void *ctx)
{
    struct backup_export *b = ctx;
    bool packed = b->packed != NULL;
    copy_close(b);
    b->upload_bytes = packed ? b->packed_bytes : b->copied;
    if (packed) /* frees its disk space before the upload */
        (void)!env_file_remove(b->env, b->copy_path);
    const struct objstore_upload upload = {.path = packed ? b->packed_path : b->copy_path,
                                           .mark = &b->source.mark,
                                           .wall_ns = b->source.wall_ns,
                                           .expected = &b->stored};
    if (!b->settings->timestamp)
        objstore_conditions_test(b->store, &b->task.cancel);
    int rc = objstore_put(b->store, &upload, &b->task.cancel, &b->task.why);
    (void)drop_run(b);
    if (rc == 0)
        note_store(b);
    return rc;
}

/* ---- the copy -------------------------------------------------------------------------------- */

static void end(struct backup_export *b, enum backup_export_outcome outcome, const char *why)
{
    const struct backup_export_result result = {.outcome = outcome,
                                                .why = why,
                                                .index = b->source.index,
                                                .bytes = b->upload_bytes,
                                                .upload_ns = env_now_ns(b->env) - b->began_ns};

    if (outcome == BACKUP_EXPORT_STORED ||
        (outcome == BACKUP_EXPORT_SAME_ID && b->source.defect.exists))
        b->defect.exists = false;
    b->config.done(b->config.ctx, &result);
}

static const char *error_text_of(const struct backup_export *b)
{
    return text_or(b->task.why.text, err_text_of(b->task.rc));
}

static bool is_leader(const struct backup_export *b)
{
    return node_export_position(b->node).leads;
}

static void copy_dropped(void *ctx)
{
    struct backup_export *b = ctx;

    if (!is_leader(b))
        end(b, BACKUP_EXPORT_NOT_LEADER, NULL);
    else if (b->attempt >= COPY_ATTEMPTS)
        end(b, BACKUP_EXPORT_FAILED, b->failure.text);
    else /* the database may have been replaced meanwhile */
        env_task_after(&b->task, COPY_PAUSE_MS * ENV_MS_NS, check);
}

static void copy_failed(struct backup_export *b, int rc, const char *why)
{
    if (b->ticket)
        node_abandon(b->node, b->ticket);
    b->ticket = 0;
    env_timer_disarm(&b->task.timer);
    (void)err_set(&b->failure, rc, "%s", text_or(why, err_text_of(rc)));
    b->attempt = rc == ERR_NOSPC || rc == ERR_IO ? COPY_ATTEMPTS : b->attempt + 1;
    submit(b, drop_run, copy_dropped);
}

static void copy_replied(void *ctx, const struct node_answer *a)
{
    struct backup_export *b = ctx;
    if (!a->more)
        b->ticket = 0;
    if (env_task_is_running(&b->task)) { /* the node stops, or the last write took too long */
        b->copy_rc = err_set(&b->copy_why, a->rc, "%s", a->text ? a->text : err_text_of(a->rc));
        return;
    }
    if (b->source.vacuum && (a->rc == ERR_SQL || a->rc == ERR_NOMEM || a->rc == ERR_NOSPC)) {
        env_warn(b->env, "uploader", "the database default is copied without vacuum: %s",
                 text_or(a->text, err_text_of(a->rc)));
        b->source.vacuum = false;
        submit(b, drop_run, copy_begin);
        return;
    }
    if (a->rc != 0) {
        copy_failed(b, a->rc, a->text);
        return;
    }
    buf_reset(&b->part, PART_BYTES_MAX);
    if (buf_append_slice(&b->part, a->body) != 0) {
        copy_failed(b, b->part.failed, NULL);
        return;
    }
    b->last_part = !a->more;
    submit(b, write_run, written);
}

static void copy_begin(void *ctx)
{
    struct backup_export *b = ctx;
    const struct wire_backup want = {
        .format = b->source.vacuum ? WIRE_BACKUP_VACUUM : WIRE_BACKUP_BINARY,
        .reader = WIRE_BACKUP_FOR_STORE,
    };
    struct buf payload;
    ASSERT(b->ticket == 0);
    ASSERT(b->file == NULL);
    ASSERT(b->age == NULL); /* each copy is encrypted with a new key */
    b->copied = b->compressed = b->packed_bytes = b->written = b->checked = 0;
    b->step_began_ns = env_now_ns(b->env);
    b->copy_rc = 0;
    b->crc = b->content_crc = 0;
    buf_init(&payload, PATH_BYTES);
    int rc = wire_backup_put(&payload, &want);
    const struct node_request r = {.f = {.kind = WIRE_BACKUP,
                                         .level = WIRE_LEVEL_NONE,
                                         .in_parts = true,
                                         .payload = buf_slice(&payload)}};
    if (rc == 0)
        rc = node_submit(b->node, &r, copy_replied, b, &b->ticket);
    buf_fini(&payload);
    if (rc != 0)
        copy_failed(b, rc, NULL);
}

/* ---- states ---------------------------------------------------------------------------------- */

/* The time for the name is taken now, so that the upload of a former leader sorts before those of
 * its successor, however late it ends. */
static void source_note(struct backup_export *b)
{
    struct node_status status;
    struct backup_source *s = &b->source;
    node_status_get(b->node, &status);
    *s = (struct backup_source){.index = status.db.changed_index,
                                .cluster_id = status.cluster_id,
                                .term = status.term,
                                .term_start_index = node_export_position(b->node).term_start_index,
                                .origin = status.db.origin,
                                .vacuum = b->settings->vacuum,
                                .defect = b->defect,
                                .wall_ns = b->settings->timestamp ? env_wall_ns(b->env) : 0};
    const uint64_t first_index = node_catalog(b->node)->first_index;
    s->has_others = first_index != 0;
    const bool has_data = s->index > 0 || s->has_others; /* else there is no export */
    if (has_data && status.db.settings_index > s->index)
        s->index = status.db.settings_index;
    /* With times in the names, a restore finds each snapshot of the others by an export of its own. */
    const uint64_t others = b->settings->timestamp ? b->folder.snapshot_index : first_index;
    if (s->has_others && others > s->index)
        s->index = others;
    s->mark = objstore_mark_of(b->folder.branch_id ? b->folder.branch_id : status.cluster_id,
                               s->index, age_keys_tag(&b->settings->recipients));
    if (s->has_others)
        objstore_mark_add_databases(&s->mark);
}

static void check(void *ctx)
{
    struct backup_export *b = ctx;

    source_note(b);
    /* A leader in between may have replaced the backup by one for other keys. */
    const bool reelected = b->last_index > 0 && b->last_term != b->source.term;
    if (!is_leader(b))
        end(b, BACKUP_EXPORT_NOT_LEADER, NULL);
    else if (!node_export_is_current(b->node, WIRE_DEFAULT_ID))
        end(b, BACKUP_EXPORT_FAILED, "the database default: cannot read it on this node");
    else if (b->source.index > b->last_index || reelected ||
             (b->defect.exists && b->source.index > 0))
        submit(b, compare_run, compared);
    else
        end(b, BACKUP_EXPORT_UNCHANGED, NULL);
}

void backup_export_distrust(struct backup_export *b)
{
    b->last_term = 0;
}

void backup_export_replace(struct backup_export *b, const struct export_defect *defect)
{
    b->defect = *defect;
}

void backup_export_begin(struct backup_export *b, struct backup_export_folder folder)
{
    /* The time in the name of the last export may select an incomplete snapshot of the same index. */
    if (b->settings->timestamp && b->source.has_others && folder.is_current &&
        !b->folder.is_current)
        backup_export_distrust(b);
    if (folder.branch_id != b->folder.branch_id)
        backup_export_distrust(b);
    b->folder = folder;
    b->attempt = 0;
    env_task_after(&b->task, 0, check);
}

static void compared(void *ctx)
{
    struct backup_export *b = ctx;

    if (b->task.rc != 0)
        end(b, b->task.rc == ERR_EXISTS ? BACKUP_EXPORT_FAILED : BACKUP_EXPORT_NO_ID,
            error_text_of(b));
    else if (is_stored(b))
        end(b, BACKUP_EXPORT_SAME_ID, NULL);
    else
        copy_begin(b);
}

/* Starts the next step of the copy after a pause. */
static void step_later(struct backup_export *b, env_task_step_fn *step)
{
    uint64_t took_ns = env_now_ns(b->env) - b->step_began_ns;
    uint64_t most_ns = PAUSE_MAX_MS * ENV_MS_NS;
    env_task_after(&b->task, took_ns < most_ns ? took_ns : most_ns, step);
}

static void part_request(void *ctx)
{
    struct backup_export *b = ctx;
    b->step_began_ns = env_now_ns(b->env);
    node_request_next_part(b->node, b->ticket);
}

static void compress_step(void *ctx)
{
    struct backup_export *b = ctx;
    b->step_began_ns = env_now_ns(b->env);
    submit(b, compress_run, compressed);
}

static void uploaded(void *ctx)
{
    struct backup_export *b = ctx;

    if (b->task.rc != 0) {
        end(b, BACKUP_EXPORT_FAILED, error_text_of(b));
        return;
    }
    b->last_index = b->source.index;
    b->last_term = b->source.term;
    end(b, BACKUP_EXPORT_STORED, NULL);
}

static void upload(struct backup_export *b)
{
    ASSERT(b->last_part);
    ASSERT(b->ticket == 0);
    ASSERT(b->accepted_term == b->source.term); /* the stored backup may be replaced */
    b->began_ns = env_now_ns(b->env);
    submit(b, upload_run, uploaded);
}

static void compressed(void *ctx)
{
    struct backup_export *b = ctx;
    if (b->task.rc != 0)
        copy_failed(b, b->task.rc, text_or(b->task.why.text, NULL));
    else if (b->compressed < b->copied)
        step_later(b, compress_step);
    else
        upload(b);
}

static void written(void *ctx)
{
    struct backup_export *b = ctx;
    if (b->task.rc != 0) {
        copy_failed(b, b->task.rc, b->task.why.text);
    } else if (b->copy_rc != 0) {
        copy_failed(b, b->copy_rc, b->copy_why.text);
    } else if (!b->last_part) {
        step_later(b, part_request);
    } else if (!is_leader(b)) {
        env_log(b->env, "uploader", "backup dropped: the new leader uploads the next one");
        submit(b, drop_run, copy_dropped);
    } else if (b->settings->no_compress) {
        upload(b);
    } else {
        compress_step(b);
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct backup_export *backup_export_create(const struct backup_export_config *config)
{
    struct backup_export *b = mem_zalloc(sizeof(*b));
    if (!b)
        return NULL;
    b->env = config->env;
    b->node = config->node;
    b->store = config->store;
    b->settings = config->settings;
    b->config = *config;
    (void)snprintf(b->copy_path, sizeof(b->copy_path), "%s/%s", config->dir, copy_name);
    (void)snprintf(b->packed_path, sizeof(b->packed_path), "%s/%s.gz", config->dir, copy_name);
    buf_init(&b->part, PART_BYTES_MAX);
    buf_init(&b->packed_part, PART_BYTES_MAX);
    buf_init(&b->encrypted_part, 2 * PART_BYTES_MAX);
    env_task_init(&b->task, b->env, b);
    return b;
}

void backup_export_stop(struct backup_export *b, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&b->task, drop_run, stopped, ctx);
    if (b->ticket)
        node_abandon(b->node, b->ticket);
    b->ticket = 0;
    b->node = NULL;
}

void backup_export_destroy(struct backup_export *b)
{
    if (!b)
        return;
    ASSERT(!env_task_is_running(&b->task));
    buf_fini(&b->part);
    buf_fini(&b->packed_part);
    buf_fini(&b->encrypted_part);
    mem_free(b);
}
