/* archive_db.c — the database that a restore applies archived entries to. It is opened from a
 * snapshot as in a node, so it has all replicated state. It is always on disk, so memory does not
 * depend on its size. */
#include "archive_int.h"

#include <rq/db/rebuild.h>

static int source_page(void *ctx, unsigned set, uint32_t number, void *dst)
{
    struct err_text ignored;
    return snapshot_page_read(ctx, (enum snapshot_set)set, number, dst, &ignored);
}

static struct db_source source_of(struct snapshot_store *stored)
{
    const struct snapshot_metadata *m = snapshot_store_now(stored);
    struct db_source s = {.metadata = {.index = m->index, .term = m->term, .state = m->state},
                          .page = source_page,
                          .ctx = stored};
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        s.metadata.page_bytes[i] = m->set[i].page_bytes;
        s.metadata.page_count[i] = m->set[i].page_count;
    }
    return s;
}

static int load_page(void *ctx, uint32_t number, void *dst, struct err_text *why)
{
    return snapshot_page_read(ctx, SNAPSHOT_LOAD, number, dst, why);
}

static int replace(void *ctx, const struct db_snapshot_metadata *m, struct db_source *source,
                   struct err_text *why)
{
    const struct snapshot_metadata next = {.index = m->index, .term = m->term, .state = m->state};
    (void)why;
    int rc = snapshot_replace(ctx, &next);
    *source = source_of(ctx);
    return rc;
}

int archive_db_open(struct archive_db *d, struct env *e, const char *dir, struct err_text *why)
{
    char path[DB_PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", dir);
    d->replacer =
        (struct db_replacer){.ctx = d->stored, .load_page = load_page, .replace = replace};
    const struct db_config config = {.id = d->id,
                                     .path = path,
                                     .on_disk = true,
                                     .temp_dir = dir,
                                     .cache_pages = 2000,
                                     .wal_limit_bytes = 16 * 1024 * 1024,
                                     .replacer = &d->replacer};
    struct db_source source = source_of(d->stored);
    if (source.metadata.index == 0)
        return db_open(e, &config, NULL, &d->db, why);
    int rc = node_export_db_state(source.metadata.state, &source.metadata.state);
    return rc ? rc : db_open(e, &config, &source, &d->db, why);
}

static int update_page(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    return snapshot_update_page(ctx, (enum snapshot_set)set, number, bytes);
}

/* Updates the stored snapshot to the applied index, which db_entry.prepared requires. */
static int snapshot_take(void *ctx, struct err_text *why)
{
    struct archive_db *d = ctx;
    struct db_snapshot *s;
    uint32_t known[DB_SET_COUNT];
    bool done;
    int rc = db_snapshot_begin(d->db, &s, why);
    if (rc != 0)
        return rc;
    const struct db_snapshot_metadata *m = db_snapshot_metadata(s);
    struct snapshot_metadata next = {.index = m->index, .term = m->term, .state = m->state};
    for (unsigned i = 0; i < DB_SET_COUNT; i++) {
        known[i] = snapshot_store_now(d->stored)->set[i].page_count;
        next.set[i].page_bytes = m->page_bytes[i];
        next.set[i].page_count = m->page_count[i];
    }
    rc = snapshot_update_begin(d->stored, &next);
    if (rc == 0)
        snapshot_update_load(d->stored, m->load_id, m->load_is_vacuum);
    if (rc == 0)
        rc = db_snapshot_pages(s, known, update_page, d->stored);
    if (rc == 0)
        rc = snapshot_update_seal(d->stored);
    db_snapshot_end(s, rc == 0);
    return rc ? rc : snapshot_update_apply(d->stored, UINT64_MAX, &done);
}

int archive_db_apply(struct archive_db *d, struct db_entry *entries, uint32_t count,
                     struct err_text *why)
{
    return db_rebuild_apply(d->db, entries, count, snapshot_take, d, why);
}

struct saving {
    struct env *env;
    const atomic_bool *cancel;
    uint64_t progress_ns;
};

static int part_seen(void *ctx, uint64_t offset, struct slice)
{
    struct saving *s = ctx;

    objstore_progress(s->env, &s->progress_ns, "saved", offset, 0);
    return atomic_load(s->cancel) ? ERR_CANCELED : 0;
}

int archive_db_save(struct archive_db *d, struct env *e, const char *path,
                    const atomic_bool *cancel, struct err_text *why)
{
    struct saving saving = {.env = e, .cancel = cancel};
    struct env_file *file = NULL;

    TRY(env_file_open(e, path, ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE, &file));
    const int rc = db_rebuild_save(d->db, file, part_seen, &saving, why);
    env_file_close(file);
    if (rc != 0)
        (void)!env_file_remove(e, path);
    return rc;
}

void archive_db_close(struct archive_db *d)
{
    if (d->db)
        db_close(d->db);
    snapshot_store_close(d->stored);
    *d = (struct archive_db){.db = NULL};
}
