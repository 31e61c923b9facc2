/* auto_backup.c — while this node is leader, uploads a copy of the database when it has changed.
 *
 *   open ─► wait ─► compare ─► get a part of the copy ⇄ write it ─► compress ─► upload ─► wait
 *
 * An interval is skipped if this node is not leader, or nothing changed (a restore is no change).
 * The comparison reads the state of the stored object and decides if it may be replaced
 * (docs/spec/operations.md §1.6). The upload succeeds only if the object still has that state.
 *
 * The copy is a file in the data directory, so that neither compression nor a slow server delays
 * the restart of the database's WAL. Its identifier is the index of the last entry that changed the
 * database *before* the copy is created: a change in the meantime causes another upload, and never
 * a missing one. A failure is logged and counted; the next interval tries again.
 *
 * With encryption, the last of the two files is encrypted while it is written. The identifier
 * includes the keys, so a change of them causes an upload too.
 *
 * That object is `default`. The other databases are copied before it (archive_databases.c), and its
 * identifier says that they exist, so a restore cannot overlook them.
 *
 * Requests of clients have priority: after each step of a copy, the service pauses for as long as
 * the step took. */
#include <rq/backup/auto_backup.h>
#include <rq/json/fields.h>
#include <rq/util/text.h>

#include <rq/archive.h>
#include <rq/catalog.h>
#include <rq/env_task.h>
#include <rq/http.h>
#include <rq/json.h>
#include <rq/limits.h>
#include <rq/node/export.h>
#include <rq/objstore.h>
#include <rq/util/assert.h>
#include <rq/util/gzip.h>
#include <rq/util/mem.h>

#include <rq/util/date.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    PATH_BYTES = 1024,
    INTERVAL_MIN_MS = 10,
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

/* For /status and /metrics. */
struct backup_health {
    uint64_t check_ns;       /* the last check for a change */
    uint64_t age_from_ns;    /* the last check that left nothing to upload, or the start */
    int64_t current_wall_ns; /* when the stored backup last had all changes; 0: unknown */
    struct err_text error;   /* of the last upload since then; "": none */
};

/* The state of the leader at the last check. */
struct backup_source {
    struct objstore_mark mark;
    uint64_t index; /* the index in mark */
    uint64_t term, term_start_index;
    uint64_t origin; /* see struct db_state */
    struct wire_former former[WIRE_FORMER_MAX];
    bool vacuum;     /* as configured, unless it has failed */
    bool alone;      /* the cluster has no other member */
    int64_t wall_ns; /* for the name of the object; 0: none */
};

/* The databases other than `default`. */
struct backup_others {
    struct archive_databases *copier;    /* NULL: not needed yet */
    uint64_t first_index;                /* of the catalog, at the last check */
    uint64_t wanted_index, stored_index; /* of the last round; of the last successful one */
    uint64_t listed_index; /* of the last round with a manifest, which may lack some changes */
};

struct auto_backup {
    struct env *env;
    struct node *node; /* NULL after auto_backup_stop: the node may have stopped */
    struct auto_backup_config config;
    char copy_path[PATH_BYTES], packed_path[PATH_BYTES];
    bool opened;
    uint64_t step_began_ns;
    struct archive *archive; /* NULL: not configured */

    struct env_task task; /* its job owns the fields from here to accepted_term while it runs */
    struct objstore *store;
    struct objstore_config settings;
    struct env_file *file, *packed;
    struct gzip *gzip;
    struct age_writer *age;
    struct buf part, packed_part, encrypted_part;
    uint64_t copied, compressed; /* bytes of the copy; bytes of it that are compressed */
    uint64_t packed_bytes, upload_bytes;
    uint64_t written, checked; /* bytes in both files; the same at the last check of free space */
    struct objstore_found stored;
    uint64_t accepted_term; /* in which the stored object was found to be replaceable */

    struct backup_source source;    /* of the current backup; the job reads it */
    uint64_t last_index, last_term; /* of the last upload; 0: none by this process */
    uint64_t ticket;                /* of the request that creates the copy; 0: none */
    int copy_rc; /* error of the request, received while a part was being written; 0: none */
    struct err_text copy_why;
    bool last_part;
    uint32_t attempt;
    uint64_t began_ns, last_ns; /* start of the current upload; duration of the last one */
    struct api_transfers counters;
    struct backup_health health;
    struct backup_others others;
};

static void check(void *ctx);
static void compared(void *ctx);
static void copy_begin(void *ctx);
static void written(void *ctx);
static void compressed(void *ctx);

static void submit(struct auto_backup *b, env_task_work_fn *work, env_task_step_fn *then)
{
    env_task_run(&b->task, ENV_LANE_READ, work, then);
}

/* ---- in the lane ----------------------------------------------------------------------------- */

static int open_run(void *ctx)
{
    struct auto_backup *b = ctx;
    int rc = objstore_open(b->env, b->config.path, OBJSTORE_BACKUP, &b->settings, &b->store,
                           &b->task.why);
    if (b->settings.unused.text[0] != '\0')
        env_warn(b->env, "rqlited", "-auto-backup: %s", b->settings.unused.text);
    return rc;
}

/* At the start, and before uploads until the server has answered. */
static int conditions_run(void *ctx)
{
    struct auto_backup *b = ctx;
    if (!b->settings.timestamp)
        objstore_conditions_test(b->store, &b->task.cancel);
    return 0;
}

static int refuse(struct auto_backup *b, const char *reason)
{
    return err_set(
        &b->task.why, ERR_EXISTS,
        "%s, and is not replaced. To keep it, configure another name. To replace it, add "
        "\"replace\": \"%016llx\" to the file of -auto-backup and restart the nodes",
        reason, (unsigned long long)b->stored.fingerprint);
}

/* Returns true if a backup of this cluster has entries that this leader does not have. Earlier
 * leaders have written backups of indexes before this term. A later leader has written none below
 * the index of this one. Any other index shows that the cluster was started from an older copy of
 * its directories. That is recorded, because it does not show in the next term. */
static bool is_newer(struct auto_backup *b, uint64_t index)
{
    const struct backup_source *s = &b->source;
    const bool precedes_term = index < s->term_start_index;
    bool conflict;

    if (index > s->index) /* only a later leader can have written it */
        conflict = precedes_term || s->alone;
    else /* an earlier leader has written it, or this one */
        conflict = !precedes_term && b->accepted_term != s->term;
    if (conflict && index != s->index) /* else a later leader may have written it for other keys */
        objstore_conflict_record(b->env, b->config.dir, b->stored.fingerprint);
    return conflict || index > s->index ||
           objstore_conflict_is_recorded(b->env, b->config.dir, b->stored.fingerprint);
}

static const struct wire_former *former_find(const struct backup_source *s, uint64_t cluster_id)
{
    for (size_t i = 0; i < WIRE_FORMER_MAX; i++)
        if (s->former[i].cluster_id == cluster_id)
            return &s->former[i];
    return NULL;
}

/* Returns 0 if the stored object may be replaced, else ERR_EXISTS. */
static int replacement_check(struct auto_backup *b)
{
    const struct backup_source *s = &b->source;
    const struct objstore_found *o = &b->stored;
    uint64_t index = strtoull(o->mark.id, NULL, 10), cluster = strtoull(o->mark.cluster, NULL, 16);
    struct err_text reason;
    if (!o->exists || o->fingerprint == s->origin || o->fingerprint == b->settings.replace)
        return 0;
    if (cluster == 0)
        return refuse(b, "the stored backup was written by rqlite or another program");
    bool own = strcmp(o->mark.cluster, s->mark.cluster) == 0;
    const struct wire_former *former = former_find(s, cluster);
    if (!own && !former)
        (void)err_set(&reason, ERR_EXISTS, "the stored backup belongs to another cluster, %016llx",
                      (unsigned long long)cluster);
    else if (own ? is_newer(b, index) : index > former->last_index)
        (void)err_set(&reason, ERR_EXISTS,
                      "the stored backup is newer: it has changes up to index %llu that this node "
                      "does not have",
                      (unsigned long long)index);
    else
        return 0;
    return refuse(b, reason.text);
}

static bool is_stored(const struct auto_backup *b)
{
    return objstore_mark_equal(&b->source.mark, &b->stored.mark);
}

static bool others_are_stored(const struct auto_backup *b)
{
    return b->others.stored_index >= b->others.wanted_index;
}

/* Reads the state of the stored backup. Returns 0 if it is current or may be replaced. */
static int compare_run(void *ctx)
{
    struct auto_backup *b = ctx;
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
    if (is_of_former_cluster && !others_are_stored(b))
        return err_set(&b->task.why, ERR_EXISTS,
                       "the backup of the former cluster stays until all databases are uploaded");
    return 0;
}

/* Checks that the copy does not use the node's reserve of disk space. */
static int space_check(struct auto_backup *b)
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
static int append(struct auto_backup *b, struct env_file *f, struct slice part, uint64_t *size)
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

/* Appends to the file that will be uploaded. */
static int object_append(struct auto_backup *b, struct env_file *f, struct slice part, bool last,
                         uint64_t *size)
{
    if (b->settings.recipients.count == 0)
        return append(b, f, part, size);
    buf_truncate(&b->encrypted_part, 0);
    int rc = 0;
    if (!b->age)
        rc = age_writer_open(age_random_of(b->env), &b->settings.recipients, &b->encrypted_part,
                             &b->age);
    if (rc == 0)
        rc = age_write(b->age, part, last, &b->encrypted_part);
    if (rc != 0)
        return err_set(&b->task.why, rc, "cannot encrypt: %s", err_text_of(rc));
    return append(b, f, buf_slice(&b->encrypted_part), size);
}

static int write_run(void *ctx)
{
    struct auto_backup *b = ctx;
    int rc = 0;
    if (!b->file)
        rc = env_file_open(b->env, b->copy_path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &b->file);
    if (rc == 0 && b->settings.no_compress)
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
    struct auto_backup *b = ctx;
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

static void copy_close(struct auto_backup *b)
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
    struct auto_backup *b = ctx;

    copy_close(b);
    (void)!env_file_remove(b->env, b->copy_path); /* usually the files do not exist */
    (void)!env_file_remove(b->env, b->packed_path);
    return 0;
}

static int upload_run(void *ctx)
{
    struct auto_backup *b = ctx;
    bool packed = b->packed != NULL;
    copy_close(b);
    b->upload_bytes = packed ? b->packed_bytes : b->copied;
    if (packed) /* frees its disk space before the upload */
        (void)!env_file_remove(b->env, b->copy_path);
    const struct objstore_upload upload = {.path = packed ? b->packed_path : b->copy_path,
                                           .mark = &b->source.mark,
                                           .wall_ns = b->source.wall_ns,
                                           .expected = &b->stored};
    (void)conditions_run(b);
    int rc = objstore_put(b->store, &upload, &b->task.cancel, &b->task.why);
    (void)drop_run(b);
    return rc;
}

/* ---- the copy -------------------------------------------------------------------------------- */

static void interval_wait(void *ctx)
{
    struct auto_backup *b = ctx;
    uint64_t least_ns = INTERVAL_MIN_MS * ENV_MS_NS;
    uint64_t ns = (uint64_t)b->settings.interval_ns;
    env_task_after(&b->task, ns > least_ns ? ns : least_ns, check);
}

/* A copy that has failed is repeated before the next interval. */
static void copy_dropped(void *ctx)
{
    struct auto_backup *b = ctx;
    if (b->attempt == 0)
        interval_wait(b);
    else
        env_task_after(&b->task, COPY_PAUSE_MS * ENV_MS_NS, check);
}

static const char *error_text_of(const struct auto_backup *b)
{
    return text_or(b->task.why.text, err_text_of(b->task.rc));
}

/* The stored backup has all changes up to the last check. */
static void mark_current(struct auto_backup *b)
{
    if (!others_are_stored(b))
        return;
    b->health.age_from_ns = b->health.check_ns;
    b->health.current_wall_ns =
        env_wall_ns(b->env) - (int64_t)(env_now_ns(b->env) - b->health.check_ns);
    b->health.error.text[0] = '\0';
}

static void upload_failed(struct auto_backup *b)
{
    b->counters.uploads_failed++;
    (void)err_set(&b->health.error, b->task.rc, "%s", error_text_of(b));
    env_error(b->env, "uploader", "failed to upload to %s: %s", objstore_destination(b->store),
              error_text_of(b));
}

static bool is_leader(const struct auto_backup *b)
{
    return node_export_position(b->node).leads;
}

static void copy_failed(struct auto_backup *b, int rc, const char *why)
{
    if (b->ticket)
        node_abandon(b->node, b->ticket);
    b->ticket = 0;
    env_timer_disarm(&b->task.timer);
    b->task.rc = rc;
    if (why != b->task.why.text)
        (void)err_set(&b->task.why, rc, "%s", text_or(why, err_text_of(rc)));
    /* the database may be being replaced: try again soon */
    const bool again = rc != ERR_NOSPC && rc != ERR_IO && ++b->attempt < COPY_ATTEMPTS;
    if (!again) {
        b->attempt = 0;
        upload_failed(b);
    }
    submit(b, drop_run, copy_dropped);
}

static void copy_replied(void *ctx, const struct node_answer *a)
{
    struct auto_backup *b = ctx;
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
    struct auto_backup *b = ctx;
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
static void source_note(struct auto_backup *b)
{
    struct node_status status;
    struct backup_source *s = &b->source;
    const struct node_export_position position = node_export_position(b->node);
    node_status_get(b->node, &status);
    *s = (struct backup_source){.index = status.db.changed_index,
                                .term = status.term,
                                .term_start_index = position.term_start_index,
                                .origin = status.db.origin,
                                .alone = status.member_count == 1,
                                .vacuum = b->settings.vacuum,
                                .wall_ns = b->settings.timestamp ? env_wall_ns(b->env) : 0};
    memcpy(s->former, position.former, sizeof(s->former));
    const bool has_data = s->index > 0 || b->others.first_index != 0; /* else there is no backup */
    if (has_data && status.db.settings_index > s->index)
        s->index = status.db.settings_index;
    /* With times in the names, a restore finds each state of the others by an object of its own. */
    const uint64_t others = b->settings.timestamp ? b->others.listed_index : b->others.first_index;
    if (others > s->index)
        s->index = others;
    s->mark = objstore_mark_of(status.cluster_id, s->index, age_keys_tag(&b->settings.recipients));
    if (b->others.first_index != 0)
        objstore_mark_add_databases(&s->mark);
}

static void default_check(struct auto_backup *b, bool leader)
{
    source_note(b);
    /* A leader in between may have replaced the backup by one for other keys. */
    const bool reelected = b->last_index > 0 && b->last_term != b->source.term;
    if (leader && (b->source.index > b->last_index || reelected)) {
        submit(b, compare_run, compared);
        return;
    }
    b->counters.uploads_skipped += leader;
    if (leader && b->last_index > 0) /* else the database is new, and there is no backup */
        mark_current(b);
    if (!leader || others_are_stored(b))
        b->health.age_from_ns = b->health.check_ns;
    b->attempt = 0;
    interval_wait(b);
}

/* A failure does not keep `default` from its backup. */
static void others_done(void *ctx, int rc, const char *why)
{
    struct auto_backup *b = ctx;

    /* If the previous round stored an incomplete manifest for this index, the time in the name of the
 * last backup selects that manifest. Resetting last_term causes an upload with a later time. */
    if (rc == 0 && b->settings.timestamp && b->others.listed_index == b->others.wanted_index)
        b->last_term = 0;
    if (rc == 0 || rc == ERR_NOT_READY)
        b->others.listed_index = b->others.wanted_index;
    if (rc == 0) {
        b->others.stored_index = b->others.wanted_index;
    } else if (rc != ERR_NOT_LEADER) {
        b->task.rc = err_set(&b->task.why, rc, "%s", why);
        upload_failed(b);
    }
    default_check(b, rc != ERR_NOT_LEADER);
}

static void check(void *ctx)
{
    struct auto_backup *b = ctx;
    struct backup_others *o = &b->others;
    const struct catalog *c = node_catalog(b->node);
    const struct node_export_position now = node_export_position(b->node);
    const struct archive_databases_config config = {.env = b->env,
                                                    .node = b->node,
                                                    .path = b->config.path,
                                                    .dir = b->config.dir,
                                                    .for_backup = true,
                                                    .done = others_done,
                                                    .ctx = b};

    b->health.check_ns = env_now_ns(b->env);
    o->first_index = c->first_index;
    if (now.leads && c->first_index != 0) /* a new leader may not know of the last drop */
        o->wanted_index =
            c->changed_index > now.term_start_index ? c->changed_index : now.term_start_index;
    if (!now.leads || others_are_stored(b)) {
        default_check(b, now.leads);
        return;
    }
    if (!o->copier)
        o->copier = archive_databases_create(&config);
    if (o->copier)
        archive_databases_begin(o->copier, o->wanted_index, UINT64_MAX);
    else
        others_done(b, ERR_NOMEM, err_text_of(ERR_NOMEM));
}

static void opened(void *ctx)
{
    struct auto_backup *b = ctx;
    char interval[32];
    if (b->task.rc == 0 && b->settings.archive)
        b->task.rc = archive_start(b->env, b->node, b->config.path, b->config.dir, &b->archive);
    if (b->task.rc != 0) {
        b->config.failed(b->config.ctx, error_text_of(b));
        return;
    }
    b->opened = true;
    b->health.age_from_ns = env_now_ns(b->env);
    b->counters.upload_interval_ns = (uint64_t)b->settings.interval_ns;
    interval[http_duration_text(b->settings.interval_ns, interval)] = '\0';
    env_log(b->env, "uploader", "starting upload to %s every %s%s", objstore_destination(b->store),
            interval, b->settings.recipients.count > 0 ? ", encrypted" : "");
    submit(b, conditions_run, interval_wait);
}

static void compared(void *ctx)
{
    struct auto_backup *b = ctx;
    if (b->task.rc == 0 && !is_stored(b)) {
        copy_begin(b);
        return;
    }
    if (b->task.rc == 0) {
        b->counters.uploads_skipped_id++;
        mark_current(b);
    } else {
        b->counters.ids_failed += b->task.rc != ERR_EXISTS;
        upload_failed(b);
    }
    b->attempt = 0;
    interval_wait(b);
}

/* Starts the next step of the copy after a pause. */
static void step_later(struct auto_backup *b, env_task_step_fn *step)
{
    uint64_t took_ns = env_now_ns(b->env) - b->step_began_ns;
    uint64_t most_ns = PAUSE_MAX_MS * ENV_MS_NS;
    env_task_after(&b->task, took_ns < most_ns ? took_ns : most_ns, step);
}

static void part_request(void *ctx)
{
    struct auto_backup *b = ctx;
    b->step_began_ns = env_now_ns(b->env);
    node_request_next_part(b->node, b->ticket);
}

static void compress_step(void *ctx)
{
    struct auto_backup *b = ctx;
    b->step_began_ns = env_now_ns(b->env);
    submit(b, compress_run, compressed);
}

static void uploaded(void *ctx)
{
    struct auto_backup *b = ctx;
    char took[32];
    b->attempt = 0;
    if (b->task.rc != 0) {
        upload_failed(b);
    } else {
        b->last_index = b->source.index;
        b->last_term = b->source.term;
        b->last_ns = env_now_ns(b->env) - b->began_ns;
        b->counters.uploads++;
        mark_current(b);
        b->counters.upload_bytes += b->upload_bytes;
        b->counters.upload_last_bytes = b->upload_bytes;
        b->counters.upload_wall_ns = env_wall_ns(b->env);
        took[http_duration_text((int64_t)b->last_ns, took)] = '\0';
        env_log(b->env, "uploader", "completed auto upload of %llu bytes to %s in %s",
                (unsigned long long)b->upload_bytes, objstore_destination(b->store), took);
    }
    interval_wait(b);
}

static void upload(struct auto_backup *b)
{
    ASSERT(b->last_part);
    ASSERT(b->ticket == 0);
    ASSERT(b->accepted_term == b->source.term); /* the stored backup may be replaced */
    b->began_ns = env_now_ns(b->env);
    submit(b, upload_run, uploaded);
}

static void compressed(void *ctx)
{
    struct auto_backup *b = ctx;
    if (b->task.rc != 0)
        copy_failed(b, b->task.rc, text_or(b->task.why.text, NULL));
    else if (b->compressed < b->copied)
        step_later(b, compress_step);
    else
        upload(b);
}

static void written(void *ctx)
{
    struct auto_backup *b = ctx;
    if (b->task.rc != 0) {
        copy_failed(b, b->task.rc, b->task.why.text);
    } else if (b->copy_rc != 0) {
        copy_failed(b, b->copy_rc, b->copy_why.text);
    } else if (!b->last_part) {
        step_later(b, part_request);
    } else if (!is_leader(b)) {
        env_log(b->env, "uploader", "backup dropped: the new leader uploads the next one");
        submit(b, drop_run, copy_dropped);
    } else if (b->settings.no_compress) {
        upload(b);
    } else {
        compress_step(b);
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

int auto_backup_start(struct env *e, struct node *n, const struct auto_backup_config *config,
                      struct auto_backup **out)
{
    struct auto_backup *b = mem_zalloc(sizeof(*b));
    if (!b)
        return ERR_NOMEM;
    b->env = e;
    b->node = n;
    b->config = *config;
    (void)snprintf(b->copy_path, sizeof(b->copy_path), "%s/%s", config->dir, copy_name);
    (void)snprintf(b->packed_path, sizeof(b->packed_path), "%s/%s.gz", config->dir, copy_name);
    buf_init(&b->part, PART_BYTES_MAX);
    buf_init(&b->packed_part, PART_BYTES_MAX);
    buf_init(&b->encrypted_part, 2 * PART_BYTES_MAX);
    env_task_init(&b->task, e, b);
    submit(b, open_run, opened);
    *out = b;
    return 0;
}

void auto_backup_stop(struct auto_backup *b, void (*stopped)(void *ctx), void *ctx)
{
    env_task_stop(&b->task, drop_run, stopped, ctx);
    if (b->others.copier)
        archive_databases_stop(b->others.copier, &b->task);
    if (b->archive)
        archive_stop(b->archive, env_task_part_stopped, env_task_part(&b->task));
    if (b->ticket)
        node_abandon(b->node, b->ticket);
    b->ticket = 0;
    b->node = NULL;
}

void auto_backup_destroy(struct auto_backup *b)
{
    if (!b)
        return;
    ASSERT(!env_task_is_running(&b->task));
    archive_destroy(b->archive);
    archive_databases_destroy(b->others.copier);
    objstore_free(b->store);
    buf_fini(&b->part);
    buf_fini(&b->packed_part);
    buf_fini(&b->encrypted_part);
    mem_free(b);
}

/* ---- reports --------------------------------------------------------------------------------- */

void auto_backup_status(const struct auto_backup *b, struct buf *out)
{
    struct json_writer w;
    char text[32], time[DATE_WALL_TEXT_MAX];
    if (!b->opened) /* until then, a job may use the store */
        return;
    json_writer_init(&w, out, false, 0);
    json_object_begin(&w);
    if (b->archive) {
        json_key_str(&w, "archive");
        archive_status(b->archive, &w);
    }
    if (b->others.copier)
        json_put_u64(&w, "databases_index", b->others.stored_index);
    json_put_text(&w, "last_current_time", date_wall_text(b->health.current_wall_ns, false, time));
    if (b->health.error.text[0] != '\0')
        json_put_text(&w, "last_error", b->health.error.text);
    (void)snprintf(text, sizeof(text), "%llu", (unsigned long long)b->last_index);
    json_put_text(&w, "last_index", text);
    json_put_slice(&w, "last_upload_duration",
                   slice_of(text, http_duration_text((int64_t)b->last_ns, text)));
    json_put_text(&w, "last_upload_time", date_wall_text(b->counters.upload_wall_ns, false, time));
    json_put_text(&w, "upload_destination", objstore_destination(b->store));
    json_put_slice(&w, "upload_interval",
                   slice_of(text, http_duration_text(b->settings.interval_ns, text)));
    json_object_end(&w);
}

void auto_backup_problem(const struct auto_backup *b, struct err_text *out)
{
    if (!b->node || !is_leader(b)) /* the errors of a former leader are out of date */
        return;
    if (b->health.error.text[0] != '\0')
        (void)err_set(out, 0, "Backups fail: %.300s.", b->health.error.text);
    else if (b->archive && archive_error(b->archive)[0] != '\0')
        (void)err_set(out, 0, "The log archive fails: %.300s.", archive_error(b->archive));
    else if (b->archive && archive_counters(b->archive).gaps > 0)
        (void)err_set(out, 0, "The log archive has a gap, so some moments cannot be restored.");
}

void auto_backup_counters(const struct auto_backup *b, struct api_transfers *out)
{
    *out = b->counters;
    out->backup_age_ns = env_now_ns(b->env) - b->health.age_from_ns;
    if (!b->archive)
        return;
    const struct archive_counters c = archive_counters(b->archive);
    out->archives = true;
    out->archive_index = c.index;
    out->archive_lag = c.lag;
    out->archive_failures = c.failures;
    out->archive_gaps = c.gaps;
    out->archive_success_s = c.success_ms / 1000;
}
