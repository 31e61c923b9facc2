/* archive_snapshot.c — stores a snapshot of all databases (docs/reference/operations.md §12.5):
 *
 *   list ─► an image of each changed database ─► markers of dropped databases ─► the manifest
 *
 * A manifest is stored only after its images. So a failure leaves the previous snapshot intact, and the
 * next attempt, of any leader, uses the images and pieces that have arrived. The catalog tells which stored images
 * are current, so an unchanged database is not opened.
 *
 * A snapshot does not wait for a database that this node cannot read: its manifest is ARCHIVE_PARTIAL,
 * and it ends with an error. */
#include "archive_int.h"

#include <rq/node.h>
#include <rq/util/text.h>

enum { STEP_RECORDS = 4096, FAILURES_IN_ROW_MAX = 3, DISTRUSTED_MAX = 256 };

struct archive_snapshot {
    struct archive_snapshot_config config;
    struct archive_upload upload;

    struct env_task task; /* its job owns the fields from here to `catalog` while it runs */
    struct objstore *store;
    struct archive_listing objects;
    struct buf encoded;
    struct archive_lineage lineage;
    bool lineage_needs_manifest;
    struct catalog catalog; /* at the start */

    enum archive_snapshot_cause cause;
    struct archive_object manifest; /* last: the highest index of its images so far */
    uint64_t changed_index;         /* of the last change before the start */
    uint64_t began_ns;
    size_t records_done, images_done; /* by image_next; by marker_next */
    struct wire_database *record;     /* of the current image */
    /* The next attempt begins with the database that has failed. Otherwise each would add images of
     * those before it, which nothing removes. */
    bool has_failed;
    uint64_t failed_id;
    uint32_t failures_in_row; /* of uploads in this attempt */
    uint64_t images, bytes;   /* that this attempt has stored */
    uint64_t skipped_id;      /* the first database that it has skipped, with this reason */
    struct err_text skipped;
    uint64_t distrusted[DISTRUSTED_MAX]; /* ids of databases with a bad image in the store */
    size_t distrusted_count;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static int list_run(void *ctx)
{
    struct archive_snapshot *s = ctx;
    int rc = s->encoded.failed;

    if (rc == 0)
        rc = catalog_merge(&s->catalog, buf_slice(&s->encoded), true);
    s->catalog.lineage = (struct catalog_lineage){.count = 0}; /* a manifest does not need it */
    if (rc == 0)
        rc = archive_listing_read(&s->objects, s->store, &s->task.cancel, &s->task.why);
    if (rc != 0)
        return rc;
    /* A running copy of this cluster may have stored images. The next round then yields to it. */
    if (archive_lineage_branch(&s->objects, &s->lineage) != s->lineage.branch_id)
        return ERR_NOT_LEADER;
    s->lineage_needs_manifest = archive_lineage_needs_manifest(&s->objects, &s->lineage);
    return 0;
}

static int encode_run(void *ctx)
{
    struct archive_snapshot *s = ctx;

    buf_reset(&s->encoded, 0);
    return catalog_encode(&s->catalog, 0, &s->encoded);
}

/* ---- bad images ------------------------------------------------------------------------------ */

/* Returns distrusted_count if the database is not among them. */
static size_t distrusted_find(const struct archive_snapshot *s, uint64_t id)
{
    size_t i = 0;

    while (i < s->distrusted_count && s->distrusted[i] != id)
        i++;
    return i;
}

static void distrusted_remove(struct archive_snapshot *s, size_t i)
{
    if (i < s->distrusted_count)
        s->distrusted[i] = s->distrusted[--s->distrusted_count];
}

void archive_snapshot_distrust(struct archive_snapshot *s, uint64_t database_id)
{
    for (size_t i = s->distrusted_count; i > 0; i--)
        if (!catalog_find_id(node_catalog(s->config.node), s->distrusted[i - 1]))
            distrusted_remove(s, i - 1);
    if (distrusted_find(s, database_id) == s->distrusted_count &&
        s->distrusted_count < DISTRUSTED_MAX)
        s->distrusted[s->distrusted_count++] = database_id;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void attempt_free(struct archive_snapshot *s)
{
    catalog_fini(&s->catalog);
    s->catalog = (struct catalog){.count = 0};
    mem_free(s->objects.at);
    s->objects = (struct archive_listing){.count = 0};
    buf_reset(&s->encoded, 0);
}

static void end(struct archive_snapshot *s, int rc, const char *why)
{
    const struct archive_snapshot_result result = {
        .rc = node_export_leads(s->config.node, s->manifest.term) ? rc : ERR_NOT_LEADER,
        .why = text_or(why, err_text_of(rc)),
        .bytes = s->bytes};

    attempt_free(s);
    s->config.done(s->config.ctx, &result);
}

static struct archive_object object_of(const struct archive_snapshot *s, enum archive_kind kind,
                                       uint64_t id, uint64_t index)
{
    return (struct archive_object){.cluster_id = s->manifest.cluster_id,
                                   .kind = (uint8_t)kind,
                                   .database_id = id,
                                   .last = index,
                                   .ms = archive_ms(env_wall_ns(s->config.env)),
                                   .term = s->manifest.term};
}

static void complete(struct archive_snapshot *s)
{
    s->has_failed = s->manifest.flags & ARCHIVE_PARTIAL;
    s->failed_id = s->skipped_id;
    end(s, s->has_failed ? ERR_NOT_READY : 0, s->skipped.text);
}

static const struct archive_object *previous_manifest(const struct archive_snapshot *s)
{
    return archive_listing_newest(&s->objects, s->manifest.cluster_id, ARCHIVE_MANIFEST);
}

static bool needs_manifest(const struct archive_snapshot *s)
{
    const struct archive_object *m = previous_manifest(s);

    if (!m || s->cause == ARCHIVE_ALWAYS || s->lineage_needs_manifest || s->images > 0)
        return true;
    /* After a restart, only the count shows that a database was dropped. */
    if (m->base < s->changed_index || m->database_count != s->manifest.database_count)
        return true;
    const bool has_lost_successor =
        (m->flags & ARCHIVE_STANDALONE) &&
        archive_listing_last(&s->objects, m->cluster_id, ARCHIVE_END) > m->base;
    return has_lost_successor || m->last < s->manifest.last || m->flags != s->manifest.flags ||
           !archive_keys_equal(m, &s->manifest);
}

/* The end marker also knows of a manifest that the store has lost. */
static uint64_t previous_base(const struct archive_snapshot *s)
{
    const struct archive_object *listed = previous_manifest(s);
    const uint64_t marked = archive_listing_end(&s->objects, s->manifest.cluster_id).newest_base;
    const uint64_t base = marked < s->manifest.base ? marked : 0;

    if (!listed || listed->base > s->manifest.base)
        return base;
    return max_u64(base, listed->base < s->manifest.base ? listed->base : listed->previous_base);
}

static void manifest_upload(void *ctx)
{
    struct archive_snapshot *s = ctx;
    const struct archive_object *previous = previous_manifest(s);
    struct archive_object *m = &s->manifest;

    if (s->task.rc != 0 || !node_export_leads(s->config.node, m->term)) {
        end(s, s->task.rc, s->task.why.text);
        return;
    }
    ASSERT(s->records_done == s->catalog.count); /* a manifest follows all its images */
    m->last = max_u64(m->last, m->base);
    for (uint32_t i = 0; i < s->catalog.count; i++)
        m->image_sum += s->catalog.by_id[i]->database.image_index;
    m->ms = archive_ms(env_wall_ns(s->config.env));
    m->duration_ms = archive_ms((int64_t)(env_now_ns(s->config.env) - s->began_ns));
    m->retention_s = ((uint64_t)s->config.settings->archive_retention_ns + ENV_S_NS - 1) / ENV_S_NS;
    if (m->retention_s != 0 || s->config.settings->timestamp)
        m->previous_base = previous_base(s);
    if (previous && previous->base == m->base) /* it must sort after the one that it replaces */
        m->ms = max_u64(m->ms, previous->ms + 1);
    s->upload.content = buf_slice(&s->encoded);
    archive_upload_begin(&s->upload, s->store, m);
}

/* Returns false if the database of this image, which is its last, needs no marker. */
static bool marker_begin(struct archive_snapshot *s, const struct archive_object *image)
{
    const uint64_t id = image->database_id;
    const struct catalog_record *r = catalog_find_id(&s->catalog, id);

    if (r && r->database.settings[WIRE_DATABASE_INCOMPLETE] != WIRE_DROPPED_MEANWHILE)
        return false;
    const struct archive_object *previous = previous_manifest(s);
    const struct archive_span drops =
        archive_listing_of_database(&s->objects, image->cluster_id, ARCHIVE_DROPPED, id);
    struct archive_object marker =
        object_of(s, ARCHIVE_DROPPED, id, r ? s->manifest.last : s->manifest.base);
    if (!needs_manifest(s))
        marker.last = min_u64(marker.last, previous->base);
    if (drops.begin < drops.end || image->last >= marker.last)
        return false;
    if (previous && previous->base >= id && previous->base < marker.last)
        marker.base = previous->base;
    archive_upload_begin(&s->upload, s->store, &marker);
    return true;
}

/* Uploads the next marker of a dropped database. The markers precede the manifest, because without them
 * the retention would remove the last snapshot that has such a database. */
static void marker_next(void *ctx)
{
    struct archive_snapshot *s = ctx;
    const struct archive_span all =
        archive_listing_span(&s->objects, s->manifest.cluster_id, ARCHIVE_IMAGE);

    for (size_t count = 0; all.begin + s->images_done < all.end; count++) {
        if (count == STEP_RECORDS) {
            env_task_after(&s->task, 0, marker_next);
            return;
        }
        const struct archive_object *o = all.begin + s->images_done++;
        const bool is_last = o + 1 == all.end || o[1].database_id != o->database_id;
        if (is_last && marker_begin(s, o))
            return;
    }
    if (needs_manifest(s))
        env_task_run(&s->task, ENV_LANE_READ, encode_run, manifest_upload);
    else
        complete(s);
}

static void record_set_image(struct archive_snapshot *s, struct wire_database *r,
                             const struct archive_object *image)
{
    r->image_index = image ? image->last : 0;
    s->manifest.last = max_u64(s->manifest.last, r->image_index);
}

/* For the search of the newest images. Those of a later leader are of no use to this one. */
static struct archive_object manifest_of_now(const struct archive_snapshot *s)
{
    struct archive_object m = s->manifest;

    m.last = node_catalog(s->config.node)->index;
    return m;
}

/* Offers the newest image as the parent, and the full image of its chain as the second choice. */
static void parents_offer(struct node_export_parent *parents, const struct archive_object *newest)
{
    uint64_t bytes = 0, count = 0;

    parents[0] = parents[1] = (struct node_export_parent){.index = 0};
    for (const struct archive_object *o = newest; o; o = archive_image_parent(o)) {
        bytes += o->bytes;
        if (!archive_is_piece(o)) {
            count++;
            parents[1] = (struct node_export_parent){.index = o->last};
        }
        parents[1].chain_bytes += o->bytes;
    }
    if (newest && count < ARCHIVE_CHAIN_MAX)
        parents[0] = (struct node_export_parent){newest->last, bytes};
}

static struct node_export_passed passed_by(const struct archive_object *piece, bool is_required)
{
    return (struct node_export_passed){piece->base, piece->start_index, (uint32_t)piece->end_page,
                                       is_required};
}

/* Returns false if the database needs no new image. */
static bool image_begin(struct archive_snapshot *s, struct wire_database *r)
{
    const struct archive_object now = manifest_of_now(s);
    const struct archive_object *newest = archive_listing_image(&s->objects, &now, r->id);
    const struct archive_object *piece = archive_listing_piece(&s->objects, &now, r->id);
    const bool is_distrusted = distrusted_find(s, r->id) < s->distrusted_count;
    const bool is_bad = newest && is_distrusted;

    if ((now.flags & ARCHIVE_STANDALONE) && r->settings[WIRE_DATABASE_INCOMPLETE] &&
        !wire_database_is_in_trash(r))
        return false;
    record_set_image(s, r, newest);
    if (r->last_index <= r->image_index && !is_bad)
        return false;
    struct archive_object o =
        object_of(s, ARCHIVE_IMAGE, r->id, max_u64(r->last_index, r->image_index));
    if (is_bad) /* it must sort after the one that it replaces */
        o.ms = max_u64(o.ms, newest->ms + 1);
    s->upload.passed = (struct node_export_passed){.page_count = 0};
    if (piece) {
        o.last = max_u64(o.last, piece->last);
        if (is_distrusted)
            o.ms = max_u64(o.ms, piece->ms + 1);
        else if (piece->start_index > r->image_index)
            s->upload.passed = passed_by(piece, false);
    }
    parents_offer(s->upload.parents, is_bad ? NULL : newest);
    s->record = r;
    archive_upload_begin(&s->upload, s->store, &o);
    return true;
}

/* Uploads the image of the next changed database. */
static void image_next(void *ctx)
{
    struct archive_snapshot *s = ctx;
    const size_t first = catalog_seek_id(&s->catalog, s->failed_id);

    for (size_t count = 0; s->records_done < s->catalog.count && count < STEP_RECORDS; count++) {
        const size_t position = (first + s->records_done++) % s->catalog.count;
        if (image_begin(s, &s->catalog.by_id[position]->database))
            return;
    }
    if (s->records_done < s->catalog.count)
        env_task_after(&s->task, 0, image_next);
    else
        marker_next(s);
}

/* The first failure of an upload ends the attempt, because the store may be down. But a database can
 * also be too large for the disk or the store, so the next attempt tries the others. */
static bool may_skip(const struct archive_snapshot *s)
{
    if (s->cause == ARCHIVE_IF_READABLE || s->catalog.count == 1)
        return false;
    if (s->upload.outcome == ARCHIVE_UNREADABLE)
        return true;
    return s->has_failed && s->failures_in_row <= FAILURES_IN_ROW_MAX;
}

static void image_failed(struct archive_snapshot *s)
{
    const struct archive_object now = manifest_of_now(s);
    struct wire_database *r = s->record;
    struct err_text why;

    (void)err_set(&why, 0, "the database %s: %.400s", r->name, s->upload.why.text);
    if (!catalog_find_id(node_catalog(s->config.node), r->id)) {
        /* A replay of the catalog still needs its record, but no moment before the drop is complete. */
        r->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_DROPPED_MEANWHILE;
        s->manifest.last = now.last;
    } else if (may_skip(s)) {
        if (r->image_index == 0)
            record_set_image(s, r, archive_listing_former_image(&s->objects, &now, r->id));
        if (!(s->manifest.flags & ARCHIVE_PARTIAL)) {
            s->skipped = why;
            s->skipped_id = r->id;
        }
        s->manifest.flags |= ARCHIVE_PARTIAL;
    } else {
        s->has_failed = true;
        s->failed_id = r->id;
        end(s, ERR_IO, why.text);
        return;
    }
    image_next(s);
}

static void object_stored(struct archive_snapshot *s)
{
    const struct archive_object *o = &s->upload.object;

    s->failures_in_row = 0;
    s->bytes += s->upload.bytes;
    if (archive_is_piece(o)) {
        struct archive_object next = object_of(s, ARCHIVE_IMAGE, o->database_id, o->last);
        next.ms = max_u64(next.ms, o->ms);
        s->upload.passed = passed_by(o, true);
        archive_upload_begin(&s->upload, s->store, &next);
        return;
    }
    if (o->kind == ARCHIVE_IMAGE) {
        s->images++;
        if (o->base == 0)
            distrusted_remove(s, distrusted_find(s, o->database_id));
        record_set_image(s, s->record, o);
        image_next(s);
        return;
    }
    if (o->kind == ARCHIVE_DROPPED) {
        marker_next(s);
        return;
    }
    env_log(s->config.env, "archive",
            "archived a snapshot at index %" PRIu64 ": %" PRIu64
            " of %u databases had changed, %" PRIu64 " bytes",
            archive_manifest_moment(o), s->images, s->catalog.count, s->bytes);
    complete(s);
}

static void upload_done(void *ctx)
{
    struct archive_snapshot *s = ctx;
    const struct archive_upload *u = &s->upload;
    struct err_text why;

    s->failures_in_row += u->outcome == ARCHIVE_FAILED;
    if (u->outcome == ARCHIVE_STORED) {
        object_stored(s);
    } else if (u->outcome == ARCHIVE_TERM_OVER) {
        end(s, ERR_NOT_LEADER, NULL);
    } else if (u->object.kind == ARCHIVE_IMAGE) {
        image_failed(s);
    } else {
        s->has_failed = false;
        (void)err_set(&why, 0, "the list of databases: %.400s", u->why.text);
        end(s, ERR_IO, why.text);
    }
}

static void listed(void *ctx)
{
    struct archive_snapshot *s = ctx;

    if (s->task.rc != 0)
        end(s, s->task.rc, s->task.why.text);
    else
        image_next(s);
}

void archive_snapshot_begin(struct archive_snapshot *s, struct objstore *store,
                            const struct node_export_position *at,
                            enum archive_snapshot_cause cause)
{
    const struct objstore_config *settings = s->config.settings;
    const struct catalog *c = node_catalog(s->config.node);

    ASSERT(s->upload.step == ARCHIVE_UPLOAD_IDLE);
    ASSERT(s->catalog.count == 0);
    s->store = store;
    s->began_ns = env_now_ns(s->config.env);
    s->cause = cause;
    archive_lineage_get(s->config.node, &s->lineage);
    s->lineage.term = at->term;
    s->lineage.branch_id = at->cluster_id;
    s->manifest = (struct archive_object){.cluster_id = at->cluster_id,
                                          .kind = ARCHIVE_MANIFEST,
                                          .database_count = c->count,
                                          .base = c->index,
                                          .term = at->term,
                                          .flags = settings->archive ? 0 : ARCHIVE_STANDALONE,
                                          .keys = age_keys_tag(&settings->recipients),
                                          .encrypted = settings->recipients.count > 0};
    s->changed_index = catalog_last_change(c, 0);
    s->records_done = s->images_done = 0;
    s->images = s->bytes = s->skipped_id = 0;
    s->failures_in_row = 0;
    (void)!catalog_encode(c, 0, &s->encoded); /* list_run reports it */
    env_task_run(&s->task, ENV_LANE_READ, list_run, listed);
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct archive_snapshot *archive_snapshot_create(const struct archive_snapshot_config *config)
{
    struct archive_snapshot *s = mem_zalloc(sizeof(*s));

    if (!s)
        return NULL;
    s->config = *config;
    const struct archive_upload_config upload = {.env = config->env,
                                                 .node = config->node,
                                                 .dir = config->dir,
                                                 .recipients = &config->settings->recipients,
                                                 .name = "image",
                                                 .done = upload_done,
                                                 .ctx = s};
    archive_upload_init(&s->upload, &upload);
    s->upload.piece_bytes = config->settings->archive_piece_bytes;
    buf_init(&s->encoded, CATALOG_BYTES_MAX);
    env_task_init(&s->task, config->env, s);
    return s;
}

void archive_snapshot_stop(struct archive_snapshot *s, struct env_task *owner)
{
    env_task_stop(&s->task, NULL, env_task_part_stopped, env_task_part(owner));
    archive_upload_stop(&s->upload, owner);
}

void archive_snapshot_destroy(struct archive_snapshot *s)
{
    attempt_free(s);
    mem_free(s);
}
