/* archive_upload.c — copies one object from the node to the store:
 *
 *   get a part from the node ⇄ append it to a local file ─► upload the file ─► remove it
 *
 * An object has only what was committed when the node was the leader of the object's term. Entries that its
 * log lacks come from another member. The local file never uses the reserve of the disk, and is removed
 * whatever the outcome. */
#include "archive_int.h"

#include <rq/env_room.h>
#include <rq/node.h>
#include <rq/node/entry_fetch.h>
#include <rq/node/version.h>
#include <rq/util/text.h>

enum { PAUSE_MAX_MS = 200, CONTENT_PART_BYTES = 512 * 1024, PIECES_OF_ONE_SIZE = 32 };
/* Most images wait only for their database to open. */
enum { BUSY_MIN_MS = 2, BUSY_MAX_MS = 20, IMAGE_WAIT_S = 300 };

struct transfer {
    struct archive_uploader by;
    struct env *env;
    struct archive_upload *upload;
    uint64_t index; /* that the object must include */
    char path[DB_PATH_MAX];
    struct archive_file file;
    bool is_store_full; /* the cause of the failure of a job */

    /* The answer to the last request for a part. */
    bool has_answer;
    struct node_export_part part; /* without its bytes */
    struct buf bytes;
};

/* ---- in the lane ----------------------------------------------------------------------------- */

static int file_remove(void *transfer, struct err_text *)
{
    struct transfer *t = transfer;

    archive_file_close(&t->file);
    buf_fini(&t->bytes);
    return env_file_remove(t->env, t->path);
}

static int record_put(struct transfer *t, enum archive_record kind, struct slice bytes)
{
    if (!t->file.file)
        TRY(archive_file_create(&t->file, t->env, t->path, t->by.recipients));
    return archive_file_put(&t->file, kind, bytes);
}

/* Records an error of the temporary file, and returns it. A directory may be on the same disk, where
 * only the retention can make room. */
static int file_failed(struct transfer *t, int rc, struct err_text *why)
{
    t->is_store_full = rc == ERR_NOSPC && objstore_is_directory(t->by.store);
    return err_set(why, rc, "%s: %s", t->path, err_text_of(rc));
}

static int part_append(void *transfer, struct err_text *why)
{
    struct transfer *t = transfer;
    int rc = ERR_NOSPC;

    if (disk_room_spare_at(t->env, t->by.dir) >= 2 * buf_len(&t->bytes))
        rc = record_put(t, ARCHIVE_RECORD_PART, buf_slice(&t->bytes));
    buf_reset(&t->bytes, 0);
    return rc ? file_failed(t, rc, why) : 0;
}

static int file_complete(struct transfer *t)
{
    const struct slice content = t->upload->content;
    char name[ARCHIVE_NAME_MAX];

    for (size_t at = 0; at < content.len; at += CONTENT_PART_BYTES) {
        const size_t len = min_u64(content.len - at, CONTENT_PART_BYTES);
        TRY(record_put(t, ARCHIVE_RECORD_PART, slice_of(content.data + at, len)));
    }
    return record_put(t, ARCHIVE_RECORD_END,
                      slice_str(archive_object_plain_name(t->upload->object, name)));
}

static int file_send(void *transfer, struct err_text *why)
{
    struct transfer *t = transfer;
    struct archive_upload *u = t->upload;
    char name[ARCHIVE_NAME_MAX];

    int rc = file_complete(t);
    if (rc != 0)
        return file_failed(t, rc, why);
    u->object.crc = t->file.written_crc;
    u->bytes = t->file.offset;
    rc = objstore_archive_put(t->by.store, archive_object_name(&u->object, name), t->file.file,
                              t->file.offset, &t->by.proc->cancel, why);
    t->is_store_full = rc == ERR_NOSPC;
    return rc;
}

/* ---- waits ----------------------------------------------------------------------------------- */

/* Turns the result of a job into one of archive_upload_run. */
static int job_result(const struct transfer *t, int rc)
{
    struct err_text *why = &t->upload->why;

    if (rc == 0)
        return 0;
    if (env_proc_is_stopping(t->by.proc))
        return ERR_CANCELED;
    if (why->text[0] == '\0')
        (void)err_set(why, rc, "%s", err_text_of(rc));
    return t->is_store_full ? ERR_NOSPC : ERR_IO;
}

static int part_store(struct transfer *t)
{
    return job_result(t, env_proc_job(t->by.proc, ENV_LANE_READ, part_append, t, &t->upload->why));
}

static void part_received(void *transfer, const struct node_export_part *part)
{
    struct transfer *t = transfer;

    t->part = *part;
    t->part.bytes = NULL;
    if (part->rc == 0) {
        const struct buf empty = t->bytes;
        t->bytes = *part->bytes;
        *part->bytes = empty;
    }
    t->has_answer = true;
    env_proc_wake(t->by.proc);
}

/* An upload ends with its term. A later image could have entries of the next leader, which would take
 * them for those of another history. */
static int term_check(const struct transfer *t)
{
    return node_export_leads(t->by.node, t->upload->object.term) ? 0 : ERR_NOT_LEADER;
}

static int answer_await(struct transfer *t)
{
    while (!t->has_answer)
        TRY(env_proc_wait(t->by.proc, ENV_NEVER));
    t->has_answer = false;
    return term_check(t);
}

static int unreadable(const struct transfer *t, const char *source)
{
    return err_set(&t->upload->why, ERR_NOT_READY, "cannot read the %s of this node: %s", source,
                   err_text_of(t->part.rc));
}

/* ---- an image -------------------------------------------------------------------------------- */

/* *asked_ns: the time of the request that was successful. */
static int chunk_get(struct transfer *t, uint64_t busy_since_ns, uint64_t *asked_ns)
{
    const struct archive_upload *u = t->upload;
    struct node_export_source image = {.database_id = u->object.database_id,
                                       .index = t->index,
                                       .restart = !t->file.file,
                                       .passed = u->passed,
                                       .chunk_bytes_max = u->piece_bytes};

    memcpy(image.parents, u->parents, sizeof(image.parents));
    for (;;) {
        TRY(term_check(t));
        *asked_ns = env_now_ns(t->env);
        node_export_database(t->by.node, &image, part_received, t);
        TRY(answer_await(t));
        const uint64_t busy_ns = env_now_ns(t->env) - busy_since_ns;
        if (t->part.rc != ERR_BUSY || busy_ns >= IMAGE_WAIT_S * ENV_S_NS)
            return t->part.rc ? unreadable(t, "snapshot") : 0;
        TRY(env_proc_sleep(
            t->by.proc, clamp_u64(busy_ns / 4, BUSY_MIN_MS * ENV_MS_NS, BUSY_MAX_MS * ENV_MS_NS)));
    }
}

static void image_extend(struct archive_upload *u, const struct node_export_part *p, size_t bytes)
{
    struct archive_object *o = &u->object;

    if (o->bytes == 0) {
        o->base = p->parent_index;
        o->start_index = p->is_resumed ? u->passed.start_index : p->index;
        o->begin_page = p->is_resumed ? u->passed.page_count : 0;
    }
    o->last = p->index;
    o->bytes += bytes;
    /* Later pieces are larger, so that an image of any size has less than a thousand. */
    if (o->bytes >= max_u64(u->piece_bytes, o->begin_page * WIRE_PAGE_BYTES / PIECES_OF_ONE_SIZE))
        o->end_page = p->page_count;
}

/* After each chunk, it pauses for as long as the chunk took, to leave time for clients. */
static int image_read(struct transfer *t)
{
    uint64_t progress_ns = env_now_ns(t->env);

    for (;;) {
        uint64_t asked_ns = 0;
        TRY(chunk_get(t, progress_ns, &asked_ns));
        progress_ns = env_now_ns(t->env);
        image_extend(t->upload, &t->part, buf_len(&t->bytes));
        TRY(part_store(t));
        if (t->part.last || t->upload->object.end_page != 0)
            return 0;
        const uint64_t took_ns = env_now_ns(t->env) - asked_ns;
        TRY(env_proc_sleep(t->by.proc, min_u64(took_ns, PAUSE_MAX_MS * ENV_MS_NS)));
    }
}

/* ---- a segment ------------------------------------------------------------------------------- */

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

/* Entries that are not the requested ones count as missing. */
static void entries_fetched(void *transfer, struct slice entries)
{
    struct transfer *t = transfer;
    [[gnu::cleanup(buf_fini)]] struct buf bytes;
    struct node_export_part p = {.bytes = &bytes, .index = t->upload->object.last};
    const bool is_valid = entries.len > 0 &&
                          archive_entries_visit(entries, fetched_examine, &p) == 0 && p.rc == 0 &&
                          p.index <= t->index;

    buf_init(&bytes, NODE_EXPORT_PART_MAX);
    if (!is_valid || buf_append_slice(&bytes, entries) != 0)
        p.rc = ERR_NOT_FOUND;
    part_received(t, &p);
}

/* Gets some of the entries that the segment still lacks. Returns ERR_NOT_FOUND if no member has them. */
static int entries_get(struct transfer *t)
{
    const uint64_t first = t->upload->object.last + 1;

    TRY(term_check(t));
    node_export_entries(t->by.node, first, t->index, part_received, t);
    TRY(answer_await(t));
    if (t->part.rc != ERR_NOT_FOUND)
        return t->part.rc ? unreadable(t, "log") : 0;
    entry_fetch_begin(t->by.node, first, t->index, entries_fetched, t);
    TRY(answer_await(t));
    return t->part.rc;
}

static void segment_extend(struct archive_object *o, const struct node_export_part *p, size_t bytes)
{
    const uint64_t earliest_ms = archive_ms(p->earliest_ns);

    if (earliest_ms != 0 && (o->earliest_ms == 0 || earliest_ms < o->earliest_ms))
        o->earliest_ms = earliest_ms;
    o->ms = max_u64(o->ms, archive_ms(p->latest_ns));
    o->last = p->index;
    o->entry_bytes += bytes;
}

/* It never pauses: entries must be read as fast as they are written. */
static int segment_read(struct transfer *t)
{
    struct archive_object *o = &t->upload->object;

    ASSERT(o->base < t->index);
    o->last = o->base;
    for (;;) {
        const int rc = entries_get(t);
        /* The entries that have arrived are still worth a segment, unless that was to replace others. */
        if (rc == ERR_NOT_FOUND && o->last > o->base && o->merged_count == 0)
            return 0;
        TRY(rc);
        segment_extend(o, &t->part, buf_len(&t->bytes));
        const bool is_last = o->last == t->index || t->file.offset >= t->upload->piece_bytes;
        TRY(part_store(t));
        if (is_last)
            return 0;
    }
}

/* ---- an object ------------------------------------------------------------------------------- */

static int object_transfer(struct transfer *t)
{
    struct archive_object *o = &t->upload->object;

    o->keys = age_keys_tag(t->by.recipients);
    o->encrypted = t->by.recipients->count > 0;
    if (o->kind == ARCHIVE_IMAGE)
        TRY(image_read(t));
    if (o->kind == ARCHIVE_SEGMENT)
        TRY(segment_read(t));
    /* rqsim gives nodes versions that this program does not have, and whose formats are the same. */
    o->version = (uint16_t)min_u64(node_cluster_version(t->by.node), CLUSTER_VERSION_MAX);
    o->stretch_id = catalog_lineage_at(&node_catalog(t->by.node)->lineage, o->last);
    return job_result(t, env_proc_job(t->by.proc, ENV_LANE_READ, file_send, t, &t->upload->why));
}

int archive_upload_run(const struct archive_uploader *by, struct archive_upload *u)
{
    struct transfer t = {.by = *by, .env = by->proc->env, .upload = u, .index = u->object.last};

    /* The node removes files of this kind when it opens its directory (request_backup.c). */
    (void)snprintf(t.path, sizeof(t.path), "%s/rqlite-backup-temp-%s", by->dir, by->name);
    buf_init(&t.bytes, 0);
    u->why.text[0] = '\0';
    const int rc = object_transfer(&t);
    (void)!env_proc_job_always(by->proc, ENV_LANE_READ, file_remove, &t, NULL); /* if it exists */
    return env_proc_is_stopping(by->proc) ? ERR_CANCELED : rc;
}
