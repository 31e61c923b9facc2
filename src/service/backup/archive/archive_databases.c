/* archive_databases.c — copies the databases other than `default` to the store, for the log archive
 * or for the periodic backup (docs/spec/operations.md §12.5). A round:
 *
 *   list ─► an image of each changed database ─► the manifest ─► markers of drops ─► list ─► prune
 *
 * A manifest is stored only after an image of each of its databases, so a failed round leaves the
 * previous one intact, and the next round continues its work. The catalog tells which stored images
 * are current, so an unchanged database is not opened. Only names are read: a leader may have no
 * key to decrypt objects.
 *
 * A round does not wait for a database that this node cannot read: its manifest says that this one is
 * out of date, and it ends with an error. In the log archive such a manifest is ARCHIVE_PARTIAL and
 * makes nothing expire, because older objects may be the only copy of that database. */
#include "archive_int.h"

#include <rq/node.h>
#include <rq/util/text.h>

enum { STEP_RECORDS = 4096, FAILURES_IN_ROW_MAX = 3 };

struct archive_databases {
    struct archive_databases_config config;
    struct archive_upload upload;

    struct env_task task; /* its job owns the following fields while it runs */
    struct objstore *store;
    struct objstore_config settings;
    struct node_export_position position;
    uint64_t checked_term, wanted_index, retained_index, oldest_index;
    struct archive_listing objects;
    struct buf encoded;
    struct catalog catalog;         /* at the start of the round */
    struct archive_object manifest; /* last: UINT64_MAX until all images are stored */
    bool is_current;                /* the store has a sufficient manifest */
    bool has_partial;               /* it has a recent ARCHIVE_PARTIAL, so another is of no use */
    size_t records_done;            /* of the catalog, by image_next */
    size_t objects_done;            /* by marker_next */
    struct wire_database *record;   /* of the current image */
    /* Rounds begin with the database that has failed. Otherwise each attempt would add images of
     * those before it, which nothing removes. */
    uint64_t failed_id;
    uint32_t failures_in_row; /* of uploads in this round */
    uint64_t images, bytes;   /* that this round has stored */
    struct err_text unread;   /* about the first database that this round has skipped */
    bool is_partial;          /* the newest manifest may be of such a round */
};

static const struct wire_database *record_of(const struct catalog *c, uint64_t id)
{
    const struct catalog_record *r = catalog_find_id(c, id);
    return r ? &r->database : NULL;
}

static bool is_own(const struct archive_databases *d, const struct archive_object *o,
                   enum archive_kind kind)
{
    return o->cluster_id == d->position.cluster_id && o->kind == kind;
}

/* ---- in the lane ----------------------------------------------------------------------------- */

/* Lists the store, and finds out if this round has to upload a manifest. */
static int list_run(void *ctx)
{
    struct archive_databases *d = ctx;
    const struct archive_databases_config *c = &d->config;
    struct err_text *why = &d->task.why;

    int rc = d->encoded.failed;
    if (rc == 0)
        rc = catalog_merge(&d->catalog, buf_slice(&d->encoded), false);
    if (rc == 0) /* its snapshot is an object of its own */
        catalog_remove(&d->catalog, catalog_find_id(&d->catalog, WIRE_DEFAULT_ID));
    if (rc == 0 && !d->store)
        rc = objstore_open(c->env, c->path, OBJSTORE_BACKUP, &d->settings, &d->store, why);
    if (rc == 0)
        rc = archive_listing_read(&d->objects, d->store, &d->task.cancel, why);
    if (rc == 0 && d->checked_term != d->position.term)
        rc = archive_listing_check_history(&d->objects, c->env, c->dir, &d->position, why);
    if (rc != 0)
        return rc;
    d->checked_term = d->position.term;
    d->manifest = (struct archive_object){.cluster_id = d->position.cluster_id,
                                          .base = d->catalog.index,
                                          .last = UINT64_MAX,
                                          .term = d->position.term,
                                          .keys = age_keys_tag(&d->settings.recipients),
                                          .encrypted = d->settings.recipients.count > 0,
                                          .set = (uint8_t)d->objects.set};
    d->is_current = d->has_partial = false;
    for (size_t i = 0; i < d->objects.count; i++) {
        const struct archive_object *o = &d->objects.at[i];
        const bool is_recent = o->base >= d->wanted_index && o->keys == d->manifest.keys;
        if (is_own(d, o, ARCHIVE_MANIFEST))
            d->is_current = is_recent && !d->is_partial;
        if (is_own(d, o, ARCHIVE_PARTIAL))
            d->has_partial = is_recent;
    }
    return 0;
}

static int encode_run(void *ctx)
{
    struct archive_databases *d = ctx;

    buf_reset(&d->encoded, 0);
    return catalog_encode(&d->catalog, 0, &d->encoded);
}

/* Returns the index at which the database of the object i is known to be dropped; else UINT64_MAX. */
static uint64_t dropped_index(const struct archive_databases *d, size_t i)
{
    const struct archive_listing *c = &d->objects;
    const uint64_t id = c->at[i].database_id;

    ASSERT(id != 0);
    for (; i < c->count && archive_object_number(&c->at[i]) == id; i++)
        if (is_own(d, &c->at[i], ARCHIVE_DROPPED))
            return c->at[i].last;
    return UINT64_MAX;
}

/* Returns true if neither the manifest `oldest` nor a later one needs the object i. */
static bool is_expired(const struct archive_databases *d, const struct archive_object *oldest,
                       size_t i)
{
    const struct archive_object *o = &d->objects.at[i];

    if (o->cluster_id != oldest->cluster_id)
        return false;
    if (o->kind == ARCHIVE_MANIFEST || o->kind == ARCHIVE_PARTIAL)
        return o < oldest; /* both are in the sorted list */
    if (dropped_index(d, i) <= oldest->base)
        return true;
    const struct archive_object *used = archive_listing_image(&d->objects, oldest, o->database_id);
    if (!used || o->last > used->last)
        return false;
    if (o->keys == used->keys)
        return o->last < used->last;
    /* Keys change only with the leader, so other keys in an earlier term are former keys. */
    return o->term < oldest->term && oldest->keys == d->manifest.keys;
}

/* Returns the earliest time that a restore can ask for; 0: unknown. Backups with a time in their name
 * are removed by the operator. */
static uint64_t oldest_target_ms(struct archive_databases *d)
{
    if (!d->config.for_backup)
        return archive_ms(env_wall_ns(d->config.env) - d->settings.archive_retention_ns);
    if (!d->settings.timestamp)
        return UINT64_MAX; /* only the newest backup exists */
    return (uint64_t)objstore_oldest_stamp(d->store, &d->task.cancel) * 1000;
}

static int prune_run(void *ctx)
{
    struct archive_databases *d = ctx;
    const uint64_t since_ms = oldest_target_ms(d);
    const struct archive_object *oldest = NULL;
    char name[ARCHIVE_NAME_MAX];

    if (since_ms == 0)
        return 0;
    int rc = archive_listing_read(&d->objects, d->store, &d->task.cancel, &d->task.why);
    for (size_t i = 0; i < d->objects.count; i++)
        if (is_own(d, &d->objects.at[i], ARCHIVE_MANIFEST) && d->objects.at[i].ms <= since_ms &&
            d->objects.at[i].last < d->retained_index)
            oldest = &d->objects.at[i];
    d->oldest_index = oldest ? oldest->base : 0;
    /* In this order, an interruption leaves no manifest without its images. */
    for (unsigned kind = 0; oldest && kind < ARCHIVE_KINDS; kind++)
        for (size_t i = 0; rc == 0 && i < d->objects.count; i++)
            if (d->objects.at[i].kind == kind && is_expired(d, oldest, i))
                rc = objstore_archive_remove(d->store, archive_object_name(&d->objects.at[i], name),
                                             &d->task.cancel, &d->task.why);
    return rc;
}

/* ---- a round --------------------------------------------------------------------------------- */

static void round_free(struct archive_databases *d)
{
    catalog_fini(&d->catalog);
    d->catalog = (struct catalog){.count = 0};
    mem_free(d->objects.at);
    d->objects = (struct archive_listing){.set = d->objects.set};
    buf_reset(&d->encoded, 0);
}

static void round_end(void *ctx)
{
    struct archive_databases *d = ctx;
    int rc = archive_still_leads(d->config.node, d->position.term) ? d->task.rc : ERR_NOT_LEADER;

    if (rc == 0 && d->unread.text[0])
        rc = err_set(&d->task.why, ERR_NOT_READY, "%s", d->unread.text);
    if (rc == 0) {
        d->is_partial = false;
        d->failed_id = 0;
    }
    round_free(d);
    d->config.done(d->config.ctx, rc, text_or(d->task.why.text, err_text_of(rc)));
}

static void object_upload(struct archive_databases *d, enum archive_kind kind, uint64_t id,
                          uint64_t index)
{
    struct archive_object o = d->manifest;

    o.kind = (uint8_t)kind;
    o.base = 0;
    o.database_id = id;
    o.last = index;
    archive_upload_object(&d->upload, d->store, &o, slice_str(""));
}

/* Returns true if the object i is an image of a dropped database that has no ARCHIVE_DROPPED yet. */
static bool needs_drop_marker(const struct archive_databases *d, size_t i)
{
    const struct archive_object *o = &d->objects.at[i];
    const struct archive_object *uploaded = &d->upload.object; /* the list lacks it */

    if (!is_own(d, o, ARCHIVE_IMAGE))
        return false;
    if (o->last >= d->catalog.index || record_of(&d->catalog, o->database_id))
        return false;
    if (uploaded->kind == ARCHIVE_DROPPED && uploaded->database_id == o->database_id)
        return false;
    return dropped_index(d, i) == UINT64_MAX;
}

/* Uploads the next marker of a drop. After the last one, it removes the expired objects. */
static void marker_next(void *ctx)
{
    struct archive_databases *d = ctx;

    ASSERT(d->objects_done <= d->objects.count);
    for (size_t count = 0; d->objects_done < d->objects.count && count < STEP_RECORDS; count++) {
        if (needs_drop_marker(d, d->objects_done)) {
            object_upload(d, ARCHIVE_DROPPED, d->objects.at[d->objects_done].database_id,
                          d->catalog.index);
            return;
        }
        d->objects_done++;
    }
    if (d->objects_done < d->objects.count)
        env_task_after(&d->task, 0, marker_next);
    else
        env_task_run(&d->task, ENV_LANE_READ, prune_run, round_end);
}

static void manifest_upload(void *ctx)
{
    struct archive_databases *d = ctx;

    if (d->task.rc != 0 || !archive_still_leads(d->config.node, d->position.term)) {
        round_end(d);
        return;
    }
    ASSERT(d->records_done == d->catalog.count); /* a manifest follows all its images */
    ASSERT(d->manifest.last == UINT64_MAX);
    d->manifest.last = node_catalog(d->config.node)->index;
    d->manifest.ms = archive_ms(env_wall_ns(d->config.env));
    archive_upload_object(&d->upload, d->store, &d->manifest, buf_slice(&d->encoded));
}

static bool needs_image(const struct archive_databases *d, const struct wire_database *r)
{
    const struct archive_object *image = archive_listing_image(&d->objects, &d->manifest, r->id);
    const uint64_t stored_index = image ? image->last : 0;

    if (d->config.for_backup && r->settings[WIRE_DATABASE_INCOMPLETE])
        return false;
    return r->last_index > stored_index;
}

/* Uploads the image of the next changed database. After the last one, it uploads the manifest. */
static void image_next(void *ctx)
{
    struct archive_databases *d = ctx;
    const size_t first = catalog_seek_id(&d->catalog, d->failed_id);

    for (size_t count = 0; d->records_done < d->catalog.count && count < STEP_RECORDS; count++) {
        const size_t position = (first + d->records_done) % d->catalog.count;
        struct wire_database *r = &d->catalog.by_id[position]->database;
        d->records_done++;
        if (needs_image(d, r)) {
            d->record = r;
            object_upload(d, ARCHIVE_IMAGE, r->id, r->last_index);
            return;
        }
    }
    if (d->records_done < d->catalog.count)
        env_task_after(&d->task, 0, image_next);
    else
        env_task_run(&d->task, ENV_LANE_READ, encode_run, manifest_upload);
}

/* The first failure of an upload ends the round, because the store may be down. But a database can
 * also be too large for the disk or the store, so the next round of the backup tries the others. */
static bool may_skip(const struct archive_databases *d)
{
    if (d->upload.is_unreadable)
        return !d->has_partial;
    return d->config.for_backup && d->failed_id != 0 && d->failures_in_row <= FAILURES_IN_ROW_MAX;
}

/* Images for former keys do not expire until there is one for the present keys. */
static void record_skip(struct archive_databases *d, struct wire_database *r)
{
    const struct archive_object *image = archive_listing_image(&d->objects, &d->manifest, r->id);

    if (!image)
        image = archive_listing_former_image(&d->objects, &d->manifest, r->id);
    r->fallback_index = image ? image->last : ARCHIVE_NO_IMAGE;
    if (d->config.for_backup)
        d->is_partial = true;
    else
        d->manifest.kind = ARCHIVE_PARTIAL;
    if (d->unread.text[0] == '\0')
        (void)err_set(&d->unread, 0, "the database %s: %.400s", r->name, d->upload.why.text);
}

static void image_failed(struct archive_databases *d)
{
    struct wire_database *r = d->record;

    ASSERT(r->id == d->upload.object.database_id);
    if (!record_of(node_catalog(d->config.node), r->id)) {
        /* It was dropped during the round. A replay of the catalog still needs its record. */
        r->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_DROPPED_MEANWHILE;
        image_next(d);
    } else if (may_skip(d)) {
        record_skip(d, r);
        image_next(d);
    } else {
        d->failed_id = r->id;
        d->task.rc =
            err_set(&d->task.why, ERR_IO, "the database %s: %.400s", r->name, d->upload.why.text);
        round_end(d);
    }
}

static void object_stored(struct archive_databases *d)
{
    const struct archive_upload *u = &d->upload;

    d->failures_in_row = 0;
    d->bytes += u->bytes;
    if (u->object.kind == ARCHIVE_IMAGE) {
        d->images++;
        image_next(d);
        return;
    }
    if (d->config.for_backup && u->object.kind == ARCHIVE_MANIFEST)
        env_log(d->config.env, "uploader",
                "completed auto upload of other databases: %" PRIu64 " of %u copied, %" PRIu64
                " bytes",
                d->images, d->catalog.count, d->bytes);
    marker_next(d);
}

static void upload_done(void *ctx)
{
    struct archive_databases *d = ctx;
    const struct archive_upload *u = &d->upload;

    if (u->outcome == ARCHIVE_STORED) {
        object_stored(d);
        return;
    }
    if (!u->is_unreadable)
        d->failures_in_row++;
    if (u->object.kind == ARCHIVE_IMAGE) {
        image_failed(d);
        return;
    }
    d->failed_id = 0;
    d->task.rc = err_set(&d->task.why, ERR_IO, "the list of databases: %.400s", u->why.text);
    round_end(d);
}

static void listed(void *ctx)
{
    struct archive_databases *d = ctx;

    d->records_done = 0;
    d->objects_done = 0;
    if (d->task.rc != 0)
        round_end(d);
    else if (d->is_current)
        marker_next(d);
    else
        image_next(d);
}

void archive_databases_begin(struct archive_databases *d, uint64_t index, uint64_t retained_index)
{
    /* The previous round has ended. */
    ASSERT(d->upload.step == ARCHIVE_UPLOAD_IDLE);
    ASSERT(d->catalog.count == 0);
    d->retained_index = retained_index;
    d->position = node_export_position(d->config.node);
    d->wanted_index = index;
    d->images = d->bytes = 0;
    d->failures_in_row = 0;
    d->unread.text[0] = '\0';
    (void)!catalog_encode(node_catalog(d->config.node), 0, &d->encoded); /* list_run reports it */
    env_task_run(&d->task, ENV_LANE_READ, list_run, listed);
}

uint64_t archive_databases_oldest(const struct archive_databases *d)
{
    return d->oldest_index;
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct archive_databases *archive_databases_create(const struct archive_databases_config *config)
{
    struct archive_databases *d = mem_zalloc(sizeof(*d));

    if (!d)
        return NULL;
    d->config = *config;
    d->objects.set = config->for_backup ? ARCHIVE_SET_BACKUP : ARCHIVE_SET_DATABASES;
    const struct archive_upload_config upload = {.env = config->env,
                                                 .node = config->node,
                                                 .dir = config->dir,
                                                 .recipients = &d->settings.recipients,
                                                 .set = d->objects.set,
                                                 .of_snapshots = true,
                                                 .done = upload_done,
                                                 .ctx = d};
    archive_upload_init(&d->upload, &upload);
    buf_init(&d->encoded, CATALOG_BYTES_MAX);
    env_task_init(&d->task, config->env, d);
    return d;
}

void archive_databases_stop(struct archive_databases *d, struct env_task *owner)
{
    env_task_stop(&d->task, NULL, env_task_part_stopped, env_task_part(owner));
    archive_upload_stop(&d->upload, owner);
    node_export_cancel(d->config.node);
}

void archive_databases_destroy(struct archive_databases *d)
{
    if (!d)
        return;
    round_free(d);
    objstore_free(d->store);
    mem_free(d);
}
