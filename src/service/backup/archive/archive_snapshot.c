/* archive_snapshot.c — stores a snapshot of all databases
 * (reference/backups.md, "Snapshots of the databases").
 * snapshot_store has the order.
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

/* The state of the node when a snapshot was requested. */
struct snapshot_order {
    struct objstore *store;
    enum archive_snapshot_cause cause;
    struct archive_lineage lineage;
    struct archive_object manifest;
    struct buf catalog;     /* encoded */
    uint64_t changed_index; /* of the last change */
    uint64_t began_ns;
};

struct archive_snapshot {
    struct archive_snapshot_config config;
    struct env_proc proc;
    struct snapshot_order order;
    struct archive_snapshot_result result;

    /* The next attempt begins with the database that has failed. Otherwise each would add images of
     * those before it, which nothing removes. */
    bool has_failed;
    uint64_t failed_id;
    uint64_t distrusted[DISTRUSTED_MAX]; /* ids of databases with a bad image in the store */
    size_t distrusted_count;
};

struct attempt {
    struct archive_snapshot *snapshot;
    struct env *env;
    struct node *node;
    struct snapshot_order *order;
    struct catalog catalog;
    struct archive_listing objects;
    bool lineage_needs_manifest;
    struct archive_object manifest; /* last: the highest index of its images so far */
    uint32_t failures_in_row;       /* of uploads */
    uint64_t images, bytes;         /* that it has stored */
    uint64_t skipped_id;            /* the first database that it has skipped, with this reason */
    struct err_text skipped;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static int objects_list(void *attempt, struct err_text *why)
{
    struct attempt *t = attempt;
    const struct snapshot_order *order = t->order;

    TRY(order->catalog.failed);
    TRY(catalog_merge(&t->catalog, buf_slice(&order->catalog), true));
    t->catalog.lineage = (struct catalog_lineage){.count = 0}; /* a manifest does not need it */
    TRY(archive_listing_read(&t->objects, order->store, &t->snapshot->proc.cancel, why));
    /* A running copy of this cluster may have stored images. The next round then yields to it. */
    if (archive_lineage_branch(&t->objects, &order->lineage) != order->lineage.branch_id)
        return ERR_NOT_LEADER;
    t->lineage_needs_manifest = archive_lineage_needs_manifest(&t->objects, &order->lineage);
    return 0;
}

static int catalog_reencode(void *attempt, struct err_text *)
{
    struct attempt *t = attempt;

    buf_reset(&t->order->catalog, 0);
    return catalog_encode(&t->catalog, 0, &t->order->catalog);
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

/* ---- uploads --------------------------------------------------------------------------------- */

static struct archive_object object_of(const struct attempt *t, enum archive_kind kind, uint64_t id,
                                       uint64_t index)
{
    return (struct archive_object){.cluster_id = t->manifest.cluster_id,
                                   .kind = (uint8_t)kind,
                                   .database_id = id,
                                   .last = index,
                                   .ms = archive_ms(env_wall_ns(t->env)),
                                   .term = t->manifest.term};
}

/* Returns as archive_upload_run. */
static int object_upload(struct attempt *t, struct archive_upload *u)
{
    struct archive_snapshot *s = t->snapshot;
    const struct archive_uploader by = {.proc = &s->proc,
                                        .node = t->node,
                                        .store = t->order->store,
                                        .dir = s->config.dir,
                                        .recipients = &s->config.settings->recipients,
                                        .name = "image"};
    const int rc = archive_upload_run(&by, u);

    if (rc == ERR_IO || rc == ERR_NOSPC)
        t->failures_in_row++;
    TRY(rc);
    t->failures_in_row = 0;
    t->bytes += u->bytes;
    return 0;
}

/* For a marker or a manifest. */
static int description_upload(struct attempt *t, struct archive_upload *u, struct err_text *why)
{
    const int rc = object_upload(t, u);

    if (rc == 0 || rc == ERR_CANCELED)
        return rc;
    t->snapshot->has_failed = false;
    return err_set(why, ERR_IO, "the list of databases: %.400s", u->why.text);
}

/* Call it for each step of a loop over all databases or images, which may upload nothing for long. */
static int turn_share(struct attempt *t, size_t step)
{
    return (step + 1) % STEP_RECORDS == 0 ? env_proc_sleep(&t->snapshot->proc, 0) : 0;
}

/* ---- images ---------------------------------------------------------------------------------- */

static void record_set_image(struct attempt *t, struct wire_database *r,
                             const struct archive_object *image)
{
    r->image_index = image ? image->last : 0;
    t->manifest.last = max_u64(t->manifest.last, r->image_index);
}

/* For the search of the newest images. Those of a later leader are of no use to this one. */
static struct archive_object manifest_of_now(const struct attempt *t)
{
    struct archive_object m = t->manifest;

    m.last = node_catalog(t->node)->index;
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

/* Returns false if the database needs no new image. Otherwise it fills u. */
static bool image_plan(struct attempt *t, struct wire_database *r, struct archive_upload *u)
{
    const struct archive_snapshot *s = t->snapshot;
    const struct archive_object now = manifest_of_now(t);
    const struct archive_object *newest = archive_listing_image(&t->objects, &now, r->id);
    const struct archive_object *piece = archive_listing_piece(&t->objects, &now, r->id);
    const bool is_distrusted = distrusted_find(s, r->id) < s->distrusted_count;
    const bool is_bad = newest && is_distrusted;

    if ((now.flags & ARCHIVE_STANDALONE) && r->settings[WIRE_DATABASE_INCOMPLETE] &&
        !wire_database_is_in_trash(r))
        return false;
    record_set_image(t, r, newest);
    if (r->last_index <= r->image_index && !is_bad)
        return false;
    *u = (struct archive_upload){
        .object = object_of(t, ARCHIVE_IMAGE, r->id, max_u64(r->last_index, r->image_index)),
        .piece_bytes = s->config.settings->archive_piece_bytes};
    struct archive_object *o = &u->object;
    if (is_bad) /* it must sort after the one that it replaces */
        o->ms = max_u64(o->ms, newest->ms + 1);
    if (piece) {
        o->last = max_u64(o->last, piece->last);
        if (is_distrusted)
            o->ms = max_u64(o->ms, piece->ms + 1);
        else if (piece->start_index > r->image_index)
            u->passed = passed_by(piece, false);
    }
    parents_offer(u->parents, is_bad ? NULL : newest);
    return true;
}

/* Returns as archive_upload_run. After a success, u->object ends the image. */
static int pieces_upload(struct attempt *t, struct archive_upload *u)
{
    TRY(object_upload(t, u));
    while (archive_is_piece(&u->object)) {
        const struct archive_object piece = u->object;
        u->object = object_of(t, ARCHIVE_IMAGE, piece.database_id, piece.last);
        u->object.ms = max_u64(u->object.ms, piece.ms);
        u->passed = passed_by(&piece, true);
        TRY(object_upload(t, u));
    }
    return 0;
}

/* The first failure of an upload ends the attempt, because the store may be down. But a database can
 * also be too large for the disk or the store, so the next attempt tries the others. */
static bool may_skip(const struct attempt *t, int upload_rc)
{
    if (t->order->cause == ARCHIVE_IF_READABLE || t->catalog.count == 1)
        return false;
    if (upload_rc == ERR_NOT_READY)
        return true;
    return t->snapshot->has_failed && t->failures_in_row <= FAILURES_IN_ROW_MAX;
}

static void image_skip(struct attempt *t, struct wire_database *r, const struct err_text *reason)
{
    const struct archive_object now = manifest_of_now(t);

    if (r->image_index == 0)
        record_set_image(t, r, archive_listing_former_image(&t->objects, &now, r->id));
    if (!(t->manifest.flags & ARCHIVE_PARTIAL)) {
        t->skipped = *reason;
        t->skipped_id = r->id;
    }
    t->manifest.flags |= ARCHIVE_PARTIAL;
}

/* Returns 0 if the attempt continues, with or without a new image of this database. */
static int image_store(struct attempt *t, struct wire_database *r, struct err_text *why)
{
    struct archive_snapshot *s = t->snapshot;
    struct archive_upload u;
    struct err_text reason;

    if (!image_plan(t, r, &u))
        return 0;
    const int rc = pieces_upload(t, &u);
    if (rc == ERR_CANCELED || rc == ERR_NOT_LEADER)
        return rc;
    if (rc == 0) {
        t->images++;
        if (u.object.base == 0)
            distrusted_remove(s, distrusted_find(s, r->id));
        record_set_image(t, r, &u.object);
        return 0;
    }
    if (!catalog_find_id(node_catalog(t->node), r->id)) {
        /* A replay of the catalog still needs its record, but no moment before the drop is complete. */
        r->settings[WIRE_DATABASE_INCOMPLETE] = WIRE_DROPPED_MEANWHILE;
        t->manifest.last = node_catalog(t->node)->index;
        return 0;
    }
    (void)err_set(&reason, 0, "the database %s: %.400s", r->name, u.why.text);
    if (may_skip(t, rc)) {
        image_skip(t, r, &reason);
        return 0;
    }
    s->has_failed = true;
    s->failed_id = r->id;
    *why = reason;
    return ERR_IO;
}

static int images_store(struct attempt *t, struct err_text *why)
{
    const size_t first = catalog_seek_id(&t->catalog, t->snapshot->failed_id);

    for (size_t i = 0; i < t->catalog.count; i++) {
        TRY(image_store(t, &t->catalog.by_id[(first + i) % t->catalog.count]->database, why));
        TRY(turn_share(t, i));
    }
    return 0;
}

/* ---- the manifest ---------------------------------------------------------------------------- */

static const struct archive_object *previous_manifest(const struct attempt *t)
{
    return archive_listing_newest(&t->objects, t->manifest.cluster_id, ARCHIVE_MANIFEST);
}

static bool needs_manifest(const struct attempt *t)
{
    const struct archive_object *m = previous_manifest(t);

    if (!m || t->order->cause == ARCHIVE_ALWAYS || t->lineage_needs_manifest || t->images > 0)
        return true;
    /* After a restart, only the count shows that a database was dropped. */
    if (m->base < t->order->changed_index || m->database_count != t->manifest.database_count)
        return true;
    const bool has_lost_successor =
        (m->flags & ARCHIVE_STANDALONE) &&
        archive_listing_last(&t->objects, m->cluster_id, ARCHIVE_END) > m->base;
    return has_lost_successor || m->last < t->manifest.last || m->flags != t->manifest.flags ||
           !archive_keys_equal(m, &t->manifest);
}

/* The end marker also knows of a manifest that the store has lost. */
static uint64_t previous_base(const struct attempt *t)
{
    const struct archive_object *listed = previous_manifest(t);
    const uint64_t marked = archive_listing_end(&t->objects, t->manifest.cluster_id).newest_base;
    const uint64_t base = marked < t->manifest.base ? marked : 0;

    if (!listed || listed->base > t->manifest.base)
        return base;
    return max_u64(base, listed->base < t->manifest.base ? listed->base : listed->previous_base);
}

static void manifest_complete(struct attempt *t)
{
    const struct objstore_config *settings = t->snapshot->config.settings;
    const struct archive_object *previous = previous_manifest(t);
    struct archive_object *m = &t->manifest;

    m->last = max_u64(m->last, m->base);
    for (uint32_t i = 0; i < t->catalog.count; i++)
        m->image_sum += t->catalog.by_id[i]->database.image_index;
    m->ms = archive_ms(env_wall_ns(t->env));
    m->duration_ms = archive_ms((int64_t)(env_now_ns(t->env) - t->order->began_ns));
    m->retention_s = ((uint64_t)settings->archive_retention_ns + ENV_S_NS - 1) / ENV_S_NS;
    if (m->retention_s != 0 || settings->timestamp)
        m->previous_base = previous_base(t);
    if (previous && previous->base == m->base) /* it must sort after the one that it replaces */
        m->ms = max_u64(m->ms, previous->ms + 1);
}

static int manifest_store(struct attempt *t, struct err_text *why)
{
    TRY(env_proc_job(&t->snapshot->proc, ENV_LANE_READ, catalog_reencode, t, why));
    if (!node_export_leads(t->node, t->manifest.term))
        return ERR_NOT_LEADER;
    manifest_complete(t);
    struct archive_upload u = {.object = t->manifest, .content = buf_slice(&t->order->catalog)};
    TRY(description_upload(t, &u, why));
    env_log(t->env, "archive",
            "archived a snapshot at index %" PRIu64 ": %" PRIu64
            " of %u databases had changed, %" PRIu64 " bytes",
            archive_manifest_moment(&u.object), t->images, t->catalog.count, t->bytes);
    return 0;
}

/* ---- markers of dropped databases ------------------------------------------------------------ */

/* image: the last one of a database, which may need no marker. */
static int marker_store(struct attempt *t, const struct archive_object *image, struct err_text *why)
{
    const uint64_t id = image->database_id;
    const struct catalog_record *r = catalog_find_id(&t->catalog, id);

    if (r && r->database.settings[WIRE_DATABASE_INCOMPLETE] != WIRE_DROPPED_MEANWHILE)
        return 0;
    const struct archive_object *previous = previous_manifest(t);
    const struct archive_span drops =
        archive_listing_of_database(&t->objects, image->cluster_id, ARCHIVE_DROPPED, id);
    struct archive_object marker =
        object_of(t, ARCHIVE_DROPPED, id, r ? t->manifest.last : t->manifest.base);
    if (!needs_manifest(t))
        marker.last = min_u64(marker.last, previous->base);
    if (drops.begin < drops.end || image->last >= marker.last)
        return 0;
    if (previous && previous->base >= id && previous->base < marker.last)
        marker.base = previous->base;
    return description_upload(t, &(struct archive_upload){.object = marker}, why);
}

static int markers_store(struct attempt *t, struct err_text *why)
{
    const struct archive_span all =
        archive_listing_span(&t->objects, t->manifest.cluster_id, ARCHIVE_IMAGE);

    for (const struct archive_object *o = all.begin; o < all.end; o++) {
        if (o + 1 == all.end || o[1].database_id != o->database_id)
            TRY(marker_store(t, o, why));
        TRY(turn_share(t, (size_t)(o - all.begin)));
    }
    return 0;
}

/* ---- the procedure --------------------------------------------------------------------------- */

/* The markers precede the manifest, because without them the retention would remove the last snapshot that has
 * a dropped database. */
static int snapshot_store(struct attempt *t, struct err_text *why)
{
    struct archive_snapshot *s = t->snapshot;

    TRY(env_proc_job(&s->proc, ENV_LANE_READ, objects_list, t, why));
    TRY(images_store(t, why));
    TRY(markers_store(t, why));
    if (needs_manifest(t))
        TRY(manifest_store(t, why));
    s->has_failed = t->manifest.flags & ARCHIVE_PARTIAL;
    s->failed_id = t->skipped_id;
    *why = t->skipped;
    return s->has_failed ? ERR_NOT_READY : 0;
}

static void snapshot_run(void *snapshot)
{
    struct archive_snapshot *s = snapshot;
    struct attempt t = {.snapshot = s,
                        .env = s->config.env,
                        .node = s->config.node,
                        .order = &s->order,
                        .manifest = s->order.manifest};

    s->result = (struct archive_snapshot_result){.rc = 0};
    s->result.rc = snapshot_store(&t, &s->result.why);
    s->result.bytes = t.bytes;
    catalog_fini(&t.catalog);
    mem_free(t.objects.at);
    buf_reset(&s->order.catalog, 0);
}

static void result_report(void *snapshot)
{
    struct archive_snapshot *s = snapshot;
    struct archive_snapshot_result *r = &s->result;

    if (env_proc_is_stopping(&s->proc))
        return;
    if (r->why.text[0] == '\0')
        (void)err_set(&r->why, r->rc, "%s", err_text_of(r->rc));
    if (!node_export_leads(s->config.node, s->order.manifest.term))
        r->rc = ERR_NOT_LEADER;
    s->config.done(s->config.ctx, r);
}

int archive_snapshot_begin(struct archive_snapshot *s, struct objstore *store,
                           const struct node_export_position *at, enum archive_snapshot_cause cause)
{
    const struct objstore_config *settings = s->config.settings;
    const struct catalog *c = node_catalog(s->config.node);
    struct snapshot_order *order = &s->order;

    TRY(env_proc_start(&s->proc, snapshot_run, result_report, s));
    order->store = store;
    order->cause = cause;
    archive_lineage_get(s->config.node, &order->lineage);
    order->lineage.term = at->term;
    order->lineage.branch_id = at->cluster_id;
    order->manifest = (struct archive_object){.cluster_id = at->cluster_id,
                                              .kind = ARCHIVE_MANIFEST,
                                              .database_count = c->count,
                                              .base = c->index,
                                              .term = at->term,
                                              .flags = settings->archive ? 0 : ARCHIVE_STANDALONE,
                                              .keys = age_keys_tag(&settings->recipients),
                                              .encrypted = settings->recipients.count > 0};
    (void)!catalog_encode(c, 0, &order->catalog); /* objects_list reports it */
    order->changed_index = catalog_last_change(c, 0);
    order->began_ns = env_now_ns(s->config.env);
    return 0;
}

/* ---- start and stop -------------------------------------------------------------------------- */

struct archive_snapshot *archive_snapshot_create(const struct archive_snapshot_config *config)
{
    struct archive_snapshot *s = mem_zalloc(sizeof(*s));

    if (!s)
        return NULL;
    s->config = *config;
    buf_init(&s->order.catalog, CATALOG_BYTES_MAX);
    env_proc_init(&s->proc, config->env);
    return s;
}

void archive_snapshot_stop(struct archive_snapshot *s, void (*stopped)(void *ctx), void *ctx)
{
    env_proc_stop(&s->proc, stopped, ctx);
}

void archive_snapshot_destroy(struct archive_snapshot *s)
{
    if (s)
        ASSERT(!env_proc_is_running(&s->proc));
    mem_free(s);
}
