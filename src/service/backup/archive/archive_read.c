/* archive_read.c — downloads and verifies objects: one alone, the chain of an image, or consecutive
 * segments. Each error names the object. Memory use does not depend on the size of an object. */
#include "archive_int.h"

#include <rq/util/crc.h>
#include <rq/util/newer.h>
#include <rq/util/text.h>
#include <rq/wire/sqlite_file.h>

enum { STEP_BYTES = 1024 * 1024 };

/* ---- one object ------------------------------------------------------------------------------ */

struct download {
    struct archive_access *access;
    const struct archive_object *object;
    char name[ARCHIVE_NAME_MAX], path[DB_PATH_MAX + sizeof(ARCHIVE_DOWNLOAD_SUFFIX)];
    struct archive_file file;
    bool is_incomplete;
    struct err_text why;
};

/* Images have a file of their own, so that one can be read during a segment, and so that the manifest
 * does not replace what an interrupted restore has received of an image. */
static void download_init(struct download *d, struct archive_access *a,
                          const struct archive_object *o)
{
    *d = (struct download){.access = a, .object = o};
    a->store_failed = false;
    (void)archive_object_name(o, d->name);
    (void)snprintf(d->path, sizeof(d->path), "%s%s", a->download_path,
                   o->kind == ARCHIVE_IMAGE ? "" : ARCHIVE_DOWNLOAD_SUFFIX);
}

static int download_run(struct download *d)
{
    struct archive_access *a = d->access;
    int rc = env_file_open(a->env, d->path, ENV_FILE_CREATE, &d->file.file);

    if (rc != 0)
        return err_set(&d->why, ERR_IO, "%s: %s", d->path, err_text_of(rc));
    rc = objstore_archive_get(a->store, d->name, d->file.file, a->timeout_ns, a->cancel, &d->why);
    a->store_failed = d->is_incomplete = rc != 0 && rc != ERR_NOT_FOUND && rc != ERR_CORRUPT;
    if (rc == 0)
        d->why.text[0] = '\0'; /* an attempt may have failed */
    return rc;
}

static const char *reason_of(int rc)
{
    if (rc == ERR_VERSION)
        return "it " NEWER_TEXT;
    return rc == ERR_CORRUPT ? "it is damaged or truncated" : err_text_of(rc);
}

static int download_end(struct download *d, int rc, struct err_text *why)
{
    const bool stays = d->is_incomplete && d->access->keeps_download;
    const bool exists = d->file.file != NULL;

    archive_file_close(&d->file);
    if (exists && !stays)
        (void)!env_file_remove(d->access->env, d->path);
    return rc ? err_set(why, rc, "%s: %s", d->name, text_or(d->why.text, reason_of(rc))) : 0;
}

static int progress_report(const struct download *d, uint64_t bytes)
{
    if (d->access->progress)
        d->access->progress(d->access->ctx, d->object, bytes);
    return atomic_load(d->access->cancel) ? ERR_CANCELED : 0;
}

int archive_object_check(struct archive_access *a, const struct archive_object *o,
                         struct err_text *why)
{
    struct download d;
    uint8_t *step = mem_alloc(STEP_BYTES);
    uint32_t crc = 0;
    size_t got = STEP_BYTES;

    download_init(&d, a, o);
    int rc = step ? download_run(&d) : ERR_NOMEM;
    for (uint64_t offset = 0; rc == 0 && got == STEP_BYTES; offset += got) {
        rc = env_file_read(d.file.file, step, STEP_BYTES, offset, &got);
        if (rc != 0)
            break;
        crc = crc32c(crc, step, got);
        rc = progress_report(&d, got);
    }
    mem_free(step);
    return download_end(&d, rc == 0 && crc != o->crc ? ERR_CORRUPT : rc, why);
}

static int records_read(struct download *d, archive_part_fn *part, void *ctx)
{
    enum archive_record kind = ARCHIVE_RECORD_PART;
    char name[ARCHIVE_NAME_MAX];
    struct buf record;
    int rc = archive_file_rewind(&d->file, d->object, &d->access->identities, &d->why);

    buf_init(&record, NODE_EXPORT_PART_MAX);
    while (rc == 0 && kind != ARCHIVE_RECORD_END) {
        const uint64_t offset = d->file.offset;
        rc = archive_file_get(&d->file, &kind, &record, &d->why);
        if (rc == 0 && kind == ARCHIVE_RECORD_PART && part)
            rc = part(ctx, buf_slice(&record), &d->why);
        if (rc == 0)
            rc = progress_report(d, d->file.offset - offset);
    }
    if (rc == 0 &&
        !slice_equal_str(buf_slice(&record), archive_object_plain_name(*d->object, name)))
        rc = err_set(&d->why, ERR_CORRUPT, "it was written with another name");
    if (rc == 0 && !archive_file_is_at_end(&d->file))
        rc = err_set(&d->why, ERR_CORRUPT, "it has bytes after its end");
    buf_fini(&record);
    return rc == ERR_INVALID || rc == ERR_PROTOCOL ? ERR_CORRUPT : rc;
}

int archive_object_read(struct archive_access *a, const struct archive_object *o,
                        archive_part_fn *part, void *ctx, struct err_text *why)
{
    const bool is_exception = !o->encrypted && a->identities.count > 0;
    struct download d;

    download_init(&d, a, o);
    int rc = archive_file_check(o, &a->identities, a->allow_plaintext, &d.why);
    if (rc == 0)
        rc = download_run(&d);
    if (rc == 0 && is_exception && !a->plaintext_reported) {
        env_warn(a->env, "archive",
                 "%s is not encrypted, and is used because of archive_allow_plaintext", d.name);
        a->plaintext_reported = true;
    }
    if (rc == 0)
        rc = records_read(&d, part, ctx);
    return download_end(&d, rc, why);
}

/* For an object whose records are intact. */
static int content_refuse(const struct archive_object *o, int rc, const char *reason,
                          struct err_text *why)
{
    char name[ARCHIVE_NAME_MAX];
    return err_set(why, rc, "%s: %s", archive_object_name(o, name), reason);
}

/* ---- several objects at the same time -------------------------------------------------------- */

/* The names have the size before compression. */
static bool is_small(const struct archive_object *o)
{
    enum { BYTES_MAX = 4 * OBJSTORE_PREFETCH_BYTES };

    if (o->kind == ARCHIVE_IMAGE)
        return o->bytes <= BYTES_MAX;
    return o->kind != ARCHIVE_SEGMENT || o->entry_bytes <= BYTES_MAX;
}

bool archive_prefetch_is_due(const struct archive_access *a, const struct archive_object *o)
{
    char name[ARCHIVE_NAME_MAX];

    return is_small(o) && objstore_archive_needs_prefetch(a->store, archive_object_name(o, name));
}

bool archive_prefetch_add(struct archive_prefetch *p, const struct archive_object *o)
{
    if (p->count < OBJSTORE_PREFETCH_MAX && is_small(o))
        p->at[p->count++] = o;
    return p->count < OBJSTORE_PREFETCH_MAX;
}

void archive_prefetch_run(const struct archive_access *a, const struct archive_prefetch *p)
{
    char texts[OBJSTORE_PREFETCH_MAX][ARCHIVE_NAME_MAX];
    const char *names[OBJSTORE_PREFETCH_MAX];

    for (size_t i = 0; i < p->count; i++)
        names[i] = archive_object_name(p->at[i], texts[i]);
    if (p->count > 1)
        objstore_archive_prefetch(a->store, names, p->count, a->cancel);
}

/* ---- manifests ------------------------------------------------------------------------------- */

static int manifest_part(void *encoded, struct slice bytes, struct err_text *why)
{
    const int rc = buf_append_slice(encoded, bytes);

    (void)why;
    return rc == 0 || rc == ERR_NOMEM ? rc : ERR_CORRUPT;
}

int archive_manifest_read(struct archive_access *a, const struct archive_object *manifest,
                          struct catalog *out, struct err_text *why)
{
    struct buf encoded;

    buf_init(&encoded, CATALOG_BYTES_MAX);
    int rc = archive_object_read(a, manifest, manifest_part, &encoded, why);
    if (rc == 0 && (catalog_merge(out, buf_slice(&encoded), true) != 0 ||
                    out->index != manifest->base || !catalog_find_id(out, WIRE_DEFAULT_ID)))
        rc = content_refuse(manifest, ERR_CORRUPT, "its list of databases is invalid", why);
    buf_fini(&encoded);
    return rc;
}

/* ---- images ---------------------------------------------------------------------------------- */

struct receiver {
    struct snapshot_sink *sink;
    bool complete;
};

static int image_part(void *ctx, struct slice bytes, struct err_text *why)
{
    struct receiver *r = ctx;
    return r->complete ? ERR_CORRUPT : snapshot_sink_chunk(r->sink, bytes, &r->complete, why);
}

static int metadata_get(const struct snapshot_sink *sink, struct db_snapshot_metadata *out)
{
    const struct snapshot_metadata *m = snapshot_sink_metadata(sink);

    *out = (struct db_snapshot_metadata){.index = m->index, .term = m->term};
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        out->page_bytes[i] = m->set[i].page_bytes;
        out->page_count[i] = m->set[i].page_count;
    }
    return node_export_db_state(m->state, &out->state);
}

static int image_receive(struct archive_access *a, const struct archive_object *o,
                         struct snapshot_sink *sink, struct err_text *why)
{
    struct receiver r = {.sink = sink};
    struct db_snapshot_metadata m;
    int rc = archive_object_read(a, o, image_part, &r, why);

    if (rc != 0)
        return rc;
    if (archive_is_piece(o))
        return r.complete ? content_refuse(o, ERR_CORRUPT, "it is not a piece of an image", why)
                          : 0;
    if (!r.complete || snapshot_sink_metadata(sink)->index != o->last)
        return content_refuse(o, ERR_CORRUPT, "it is not a complete image of its index", why);
    const uint32_t *const sums[] = {snapshot_sink_sums(sink, SNAPSHOT_MAIN),
                                    snapshot_sink_sums(sink, SNAPSHOT_KEYS)};
    rc = metadata_get(sink, &m);
    if (rc == 0)
        rc = db_snapshot_check(&m, sums);
    if (rc == ERR_CORRUPT)
        return content_refuse(o, rc, "its pages do not have the checksum of the log", why);
    return rc ? content_refuse(o, rc, reason_of(rc), why) : 0;
}

int archive_chain_receive(struct archive_access *a, const struct archive_object *image,
                          struct snapshot_sink *sink, const struct archive_object **bad,
                          struct err_text *why)
{
    int rc = 0;

    ASSERT(image->chain_length > 0);
    for (unsigned length = 1; rc == 0 && length <= image->chain_length; length++) {
        const struct archive_object *o = image;
        while (o->chain_length > length)
            o -= o->parent_distance;
        if (length > 1 && o->begin_page == 0)
            snapshot_sink_continue(sink);
        rc = image_receive(a, o, sink, why);
        if (rc != 0 && bad)
            *bad = o;
    }
    return rc;
}

static int header_write(const struct snapshot_sink *sink, uint64_t id, struct env_file *file)
{
    uint8_t header[FILE_HEADER_BYTES] = {0};
    struct db_snapshot_metadata m;
    size_t got;
    int rc = metadata_get(sink, &m);

    if (rc == 0)
        rc = env_file_read(file, header, sizeof(header), 0, &got);
    if (rc == 0)
        rc = db_snapshot_backup_header(&m, id, header);
    return rc ? rc : env_file_write(file, header, sizeof(header), 0);
}

int archive_chain_read(struct archive_access *a, const struct archive_object *image,
                       struct env_file *file, const struct archive_object **bad,
                       struct err_text *why)
{
    struct snapshot_sink *sink = snapshot_sink_begin_plain(file);

    if (bad)
        *bad = image;
    int rc = archive_chain_receive(a, image, sink, bad, why);
    if (rc == 0 && file) {
        rc = header_write(sink, image->database_id, file);
        if (rc != 0)
            (void)content_refuse(image, rc, err_text_of(rc), why);
    }
    snapshot_sink_end(sink);
    return rc;
}

/* ---- segments -------------------------------------------------------------------------------- */

static int segment_part(void *ctx, struct slice rest, struct err_text *why)
{
    struct archive_replay *p = ctx;
    struct slice wanted = slice_of(rest.data, 0);
    struct db_entry e;
    uint64_t ms;

    while (rest.len > 0 && p->from < p->to) {
        if (archive_entry_take(&rest, &e, &ms) != 0)
            return ERR_CORRUPT;
        if (e.index <= p->from && wanted.len == 0) {
            wanted.data = rest.data;
            continue;
        }
        if (e.index != ++p->from)
            return ERR_CORRUPT;
        wanted.len = (size_t)(rest.data - wanted.data);
    }
    return wanted.len > 0 ? p->take(p->ctx, wanted, why) : 0;
}

/* Returns the first segment from o on that continues after the index; all.end: none. */
static const struct archive_object *segment_next(struct archive_span all,
                                                 const struct archive_object *o, uint64_t index)
{
    while (o < all.end && (o->last <= index || archive_segment_is_passed(o, all)))
        o++;
    return o;
}

static void segments_prefetch(const struct archive_access *a, struct archive_span all,
                              const struct archive_object *o, uint64_t to)
{
    struct archive_prefetch p = {.count = 0};

    while (o < all.end && archive_prefetch_add(&p, o) && o->last < to)
        o = segment_next(all, o, o->last);
    archive_prefetch_run(a, &p);
}

static int listed_segments_read(struct archive_access *a, const struct archive_listing *c,
                                struct archive_replay *replay, struct err_text *why)
{
    const struct archive_span all = archive_listing_span(c, replay->cluster_id, ARCHIVE_SEGMENT);

    for (const struct archive_object *o = all.begin; replay->from < replay->to;) {
        o = segment_next(all, o, replay->from);
        ASSERT(o < all.end);
        if (archive_prefetch_is_due(a, o))
            segments_prefetch(a, all, o, replay->to);
        const int rc = archive_object_read(a, o, segment_part, replay, why);
        if (rc != 0)
            return rc;
        if (replay->from != min_u64(o->last, replay->to))
            return content_refuse(o, ERR_CORRUPT, "it does not have the entries of its name", why);
    }
    return 0;
}

int archive_segments_read(struct archive_access *a, const struct archive_listing *c,
                          struct archive_replay replay, struct err_text *why)
{
    struct archive_listing later = {.count = 0};
    struct err_text unused; /* the missing segment stays the reason */
    int rc = listed_segments_read(a, c, &replay, why);

    /* A segment that has vanished may be within a merged one now. */
    for (uint64_t tried = UINT64_MAX; rc == ERR_NOT_FOUND && replay.from != tried;) {
        tried = replay.from;
        if (archive_listing_read(&later, a->store, a->cancel, &unused) != 0 ||
            archive_listing_reach(&later, replay.cluster_id, replay.from) < replay.to)
            break;
        why->text[0] = '\0';
        rc = listed_segments_read(a, &later, &replay, why);
    }
    mem_free(later.at);
    return rc;
}

static void catalog_entry_apply(void *ctx, const struct db_entry *e, uint64_t ms)
{
    struct catalog *catalog = ctx;
    struct err_text refusal; /* the original cluster has refused the change too */
    struct wire_cmd cmd;

    (void)ms;
    if (e->kind != RAFT_ENTRY_NORMAL || wire_cmd_kind_of(e->payload) != WIRE_CMD_CATALOG)
        return;
    if (e->index > catalog->index && wire_cmd_open(e->payload, true, &cmd) == 0)
        (void)catalog_apply(catalog, &cmd, e->index, &refusal);
}

int archive_catalog_apply(void *catalog, struct slice entries, struct err_text *why)
{
    (void)why;
    return archive_entries_visit(entries, catalog_entry_apply, catalog);
}

/* ---- all databases --------------------------------------------------------------------------- */

struct survey {
    struct catalog catalog;
    uint64_t index; /* the end of the previous range */
    uint64_t first; /* the start of the range whose segments are being read; 0: none are */
    archive_database_fn *visit;
    void *ctx;
};

static void survey_report(const struct survey *s, const struct wire_database *d, uint64_t index,
                          bool is_dropped)
{
    if (d->id <= index && index > 0)
        s->visit(s->ctx, d, index, is_dropped);
}

static void survey_dropped(struct catalog *c, struct catalog_record *r)
{
    const struct survey *s = (const struct survey *)c;
    const bool is_in_range = s->first != 0 && c->index > s->first;

    survey_report(s, &r->database, is_in_range ? c->index - 1 : s->index, true);
}

int archive_databases_visit(struct archive_access *a, const struct archive_listing *c,
                            uint64_t cluster_id, archive_database_fn *visit, void *ctx,
                            struct err_text *why)
{
    struct survey s = {.catalog.dropped = survey_dropped, .visit = visit, .ctx = ctx};
    const struct archive_span all = archive_listing_span(c, cluster_id, ARCHIVE_MANIFEST);
    struct archive_replay replay = {
        .cluster_id = cluster_id, .take = archive_catalog_apply, .ctx = &s.catalog};
    int rc = 0;

    for (const struct archive_object *m = all.begin; rc == 0 && m < all.end; m++) {
        const bool is_replaced = m + 1 < all.end && m[1].base == m->base;
        if (is_replaced || m->base <= replay.to)
            continue;
        s.first = 0;
        rc = archive_manifest_read(a, m, &s.catalog, why);
        s.first = m->last;
        replay.from = m->base;
        replay.to = archive_listing_reach(c, cluster_id, m->base);
        if (rc == 0)
            rc = archive_segments_read(a, c, replay, why);
        s.index = max_u64(replay.to, archive_manifest_moment(m));
    }
    for (uint32_t i = 0; rc == 0 && i < s.catalog.count; i++)
        survey_report(&s, &s.catalog.by_id[i]->database, s.index, false);
    catalog_fini(&s.catalog);
    return rc;
}
