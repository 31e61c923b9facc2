/* archive_upload.c — copies one object from the node to the store:
 *
 *   get a part from the node ⇄ append it to a local file ─► upload the file ─► remove it
 *
 * An object has only what was committed when the node was the leader of the object's term. Entries that its
 * log lacks come from another member. The local file never uses the reserve of the disk, and is removed
 * whatever the outcome. */
#include "archive_int.h"

#include <rq/node.h>
#include <rq/node/entry_fetch.h>
#include <rq/node/version.h>
#include <rq/util/text.h>

enum { PAUSE_MAX_MS = 200, CONTENT_PART_BYTES = 512 * 1024, PIECES_OF_ONE_SIZE = 32 };
/* Most images wait only for their database to open. */
enum { BUSY_MIN_MS = 2, BUSY_MAX_MS = 20, IMAGE_WAIT_S = 300 };

/* ---- in the lane ----------------------------------------------------------------------------- */

uint64_t archive_spare_bytes(struct env *e, const char *dir)
{
    uint64_t free_bytes = 0, size = 0;
    if (env_disk_free(e, dir, &free_bytes) != 0 || env_disk_size(e, dir, &size) != 0)
        return UINT64_MAX;
    return free_bytes > limit_disk_reserve(size) ? free_bytes - limit_disk_reserve(size) : 0;
}

static int drop_run(void *ctx)
{
    struct archive_upload *u = ctx;
    archive_file_close(&u->file);
    buf_reset(&u->part, 0);
    (void)!env_file_remove(u->config.env, u->path); /* it may not exist */
    return 0;
}

static int record_put(struct archive_upload *u, enum archive_record kind, struct slice bytes)
{
    int rc = 0;
    if (!u->file.file)
        rc = archive_file_create(&u->file, u->config.env, u->path, u->config.recipients);
    return rc ? rc : archive_file_put(&u->file, kind, bytes);
}

/* Records an error of the temporary file, and returns it. A directory may be on the same disk, where
 * only the retention can make room. */
static int file_failed(struct archive_upload *u, int rc)
{
    u->is_store_full = rc == ERR_NOSPC && objstore_is_directory(u->store);
    return err_set(&u->task.why, rc, "%s: %s", u->path, err_text_of(rc));
}

static int append_run(void *ctx)
{
    struct archive_upload *u = ctx;
    int rc = ERR_NOSPC;

    if (archive_spare_bytes(u->config.env, u->config.dir) >= 2 * buf_len(&u->part))
        rc = record_put(u, ARCHIVE_RECORD_PART, buf_slice(&u->part));
    buf_reset(&u->part, 0);
    return rc ? file_failed(u, rc) : 0;
}

static int send_run(void *ctx)
{
    struct archive_upload *u = ctx;
    char name[ARCHIVE_NAME_MAX];
    int rc = 0;

    for (size_t at = 0, len; rc == 0 && at < u->content.len; at += len) {
        len = u->content.len - at < CONTENT_PART_BYTES ? u->content.len - at : CONTENT_PART_BYTES;
        rc = record_put(u, ARCHIVE_RECORD_PART, slice_of(u->content.data + at, len));
    }
    if (rc == 0)
        rc = record_put(u, ARCHIVE_RECORD_END,
                        slice_str(archive_object_plain_name(u->object, name)));
    u->object.crc = u->file.written_crc;
    u->bytes = u->file.offset;
    if (rc != 0)
        return file_failed(u, rc);
    rc = objstore_archive_put(u->store, archive_object_name(&u->object, name), u->file.file,
                              u->file.offset, &u->task.cancel, &u->task.why);
    u->is_store_full = rc == ERR_NOSPC;
    return rc;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void part_request(void *ctx);

static void dropped(void *ctx)
{
    struct archive_upload *u = ctx;
    ASSERT(u->file.file == NULL);
    u->step = ARCHIVE_UPLOAD_IDLE;
    u->config.done(u->config.ctx);
}

static void end(struct archive_upload *u, enum archive_outcome outcome)
{
    ASSERT(u->step != ARCHIVE_UPLOAD_IDLE);
    if (outcome == ARCHIVE_STORED)
        ASSERT(u->step == ARCHIVE_UPLOAD_SENDING);
    u->outcome = outcome;
    u->content = slice_str("");
    env_task_run(&u->task, ENV_LANE_READ, drop_run, dropped);
}

static void end_after_job(void *ctx)
{
    struct archive_upload *u = ctx;
    if (u->task.rc != 0)
        (void)err_set(&u->why, u->task.rc, "%s",
                      text_or(u->task.why.text, err_text_of(u->task.rc)));
    end(u, u->task.rc ? ARCHIVE_FAILED : ARCHIVE_STORED);
}

static void send_begin(struct archive_upload *u)
{
    ASSERT(u->step == ARCHIVE_UPLOAD_READING);
    u->step = ARCHIVE_UPLOAD_SENDING;
    /* rqsim gives nodes versions that this program does not have, and whose formats are the same. */
    u->object.version =
        (uint16_t)min_u64(node_cluster_version(u->config.node), CLUSTER_VERSION_MAX);
    u->object.stretch_id =
        catalog_lineage_at(&node_catalog(u->config.node)->lineage, u->object.last);
    env_task_run(&u->task, ENV_LANE_READ, send_run, end_after_job);
}

/* After a part of an image, the upload pauses for as long as the part took, to leave time for
 * clients. Entries get no pause: they must be read as fast as they are written. */
static void appended(void *ctx)
{
    struct archive_upload *u = ctx;
    uint64_t ns = u->object.kind == ARCHIVE_IMAGE ? env_now_ns(u->config.env) - u->part_ns : 0;
    if (u->task.rc != 0)
        end_after_job(u);
    else if (u->complete)
        send_begin(u);
    else
        env_task_after(&u->task, ns < PAUSE_MAX_MS * ENV_MS_NS ? ns : PAUSE_MAX_MS * ENV_MS_NS,
                       part_request);
}

static void image_extend(struct archive_upload *u, const struct node_export_part *p)
{
    struct archive_object *o = &u->object;

    if (o->bytes == 0) {
        o->base = p->parent_index;
        o->start_index = p->is_resumed ? u->passed.start_index : p->index;
        o->begin_page = p->is_resumed ? u->passed.page_count : 0;
    }
    o->bytes += buf_len(&u->part);
    /* Later pieces are larger, so that an image of any size has less than a thousand. */
    if (o->bytes >= max_u64(u->piece_bytes, o->begin_page * WIRE_PAGE_BYTES / PIECES_OF_ONE_SIZE))
        o->end_page = p->page_count;
    u->complete = p->last || o->end_page != 0;
}

static void part_take(struct archive_upload *u, const struct node_export_part *p)
{
    struct archive_object *o = &u->object;
    const struct buf empty = u->part;

    u->part = *p->bytes;
    *p->bytes = empty;
    u->busy_since_ns = env_now_ns(u->config.env);
    o->last = p->index;
    if (o->kind == ARCHIVE_IMAGE) {
        image_extend(u, p);
    } else {
        const uint64_t earliest_ms = archive_ms(p->earliest_ns);
        if (earliest_ms != 0 && (o->earliest_ms == 0 || earliest_ms < o->earliest_ms))
            o->earliest_ms = earliest_ms;
        o->ms = max_u64(o->ms, archive_ms(p->latest_ns));
        o->entry_bytes += buf_len(&u->part);
        u->complete = p->index == u->index || u->file.offset >= u->piece_bytes;
    }
    env_task_run(&u->task, ENV_LANE_READ, append_run, appended);
}

/* The entries that have arrived are still worth a segment, unless that was to replace others. */
static void entries_lack(struct archive_upload *u)
{
    if (u->object.last > u->object.base && u->object.merged_count == 0)
        send_begin(u);
    else
        end(u, ARCHIVE_COMPACTED);
}

static void fetched_examine(void *ctx, const struct db_entry *e, uint64_t ms)
{
    struct node_export_part *p = ctx;

    if (e->index != ++p->index)
        p->rc = ERR_CORRUPT;
    const int64_t ns = (int64_t)(ms * ENV_MS_NS);
    if (ns > p->latest_ns)
        p->latest_ns = ns;
    if (ns > 0 && (p->earliest_ns == 0 || ns < p->earliest_ns))
        p->earliest_ns = ns;
}

static void entries_fetched(void *ctx, struct slice entries)
{
    struct archive_upload *u = ctx;
    struct buf bytes;
    struct node_export_part p = {.bytes = &bytes, .index = u->object.last};
    const bool is_valid = entries.len > 0 &&
                          archive_entries_visit(entries, fetched_examine, &p) == 0 && p.rc == 0 &&
                          p.index <= u->index;

    buf_init(&bytes, NODE_EXPORT_PART_MAX);
    if (!node_export_leads(u->config.node, u->object.term))
        end(u, ARCHIVE_TERM_OVER);
    else if (is_valid && buf_append_slice(&bytes, entries) == 0)
        part_take(u, &p);
    else
        entries_lack(u);
    buf_fini(&bytes);
}

/* An upload ends with its term. A later image could have entries of the next leader, which would take
 * them for those of another history. */
static void part_received(void *ctx, const struct node_export_part *p)
{
    struct archive_upload *u = ctx;
    const bool is_image = u->object.kind == ARCHIVE_IMAGE;
    const uint64_t busy_ns = env_now_ns(u->config.env) - u->busy_since_ns;

    if (!node_export_leads(u->config.node, u->object.term)) {
        end(u, ARCHIVE_TERM_OVER);
    } else if (p->rc == ERR_BUSY && busy_ns < IMAGE_WAIT_S * ENV_S_NS) {
        env_task_after(&u->task,
                       clamp_u64(busy_ns / 4, BUSY_MIN_MS * ENV_MS_NS, BUSY_MAX_MS * ENV_MS_NS),
                       part_request);
    } else if (p->rc == ERR_NOT_FOUND && !is_image) {
        entry_fetch_begin(u->config.node, u->object.last + 1, u->index, entries_fetched, u);
    } else if (p->rc != 0) {
        (void)err_set(&u->why, p->rc, "cannot read the %s of this node: %s",
                      is_image ? "snapshot" : "log", err_text_of(p->rc));
        end(u, ARCHIVE_UNREADABLE);
    } else {
        part_take(u, p);
    }
}

static void part_request(void *ctx)
{
    struct archive_upload *u = ctx;
    struct node *n = u->config.node;
    struct node_export_source image = {.database_id = u->object.database_id,
                                       .index = u->index,
                                       .restart = !u->file.file,
                                       .passed = u->passed,
                                       .chunk_bytes_max = u->piece_bytes};

    ASSERT(u->step == ARCHIVE_UPLOAD_READING);
    memcpy(image.parents, u->parents, sizeof(image.parents));
    u->part_ns = env_now_ns(u->config.env);
    if (!node_export_leads(n, u->object.term))
        end(u, ARCHIVE_TERM_OVER);
    else if (u->object.kind == ARCHIVE_IMAGE)
        node_export_database(n, &image, part_received, u);
    else
        node_export_entries(n, u->object.last + 1, u->index, part_received, u);
}

/* ---- start and stop -------------------------------------------------------------------------- */

void archive_upload_init(struct archive_upload *u, const struct archive_upload_config *config)
{
    *u = (struct archive_upload){.config = *config};
    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(u->path, sizeof(u->path), "%s/rqlite-backup-temp-%s", config->dir, config->name);
    buf_init(&u->part, 0);
    env_task_init(&u->task, config->env, u);
}

void archive_upload_begin(struct archive_upload *u, struct objstore *store,
                          const struct archive_object *o)
{
    ASSERT(u->step == ARCHIVE_UPLOAD_IDLE);
    u->step = ARCHIVE_UPLOAD_READING;
    u->store = store;
    u->is_store_full = false;
    u->index = o->last;
    u->object = *o;
    u->object.keys = age_keys_tag(u->config.recipients);
    u->object.encrypted = u->config.recipients->count > 0;
    u->busy_since_ns = env_now_ns(u->config.env);
    if (o->kind == ARCHIVE_SEGMENT) {
        ASSERT(o->base < o->last);
        u->object.last = o->base;
    }
    if (o->kind == ARCHIVE_IMAGE || o->kind == ARCHIVE_SEGMENT)
        env_task_after(&u->task, 0, part_request);
    else
        send_begin(u);
}

void archive_upload_stop(struct archive_upload *u, struct env_task *owner)
{
    env_task_stop(&u->task, drop_run, env_task_part_stopped, env_task_part(owner));
}
