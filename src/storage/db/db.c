/* db.c — opens and closes the database. db_connect and db_disconnect also serve db_replace.c, which
 * replaces the main file while struct db remains.
 *
 * A second SQLite file contains replicated data that clients cannot access (db_idempotency_keys.c).
 *
 * The database starts empty, whatever the file contains, unless a snapshot is the source: the log
 * is authoritative. SQLite runs in WAL mode without syncs.
 *
 * The callers are the node, in lane APPLY, and the restore from a log archive. An open database
 * applies the entries of others, or has a writer for one term. In both cases readers, backups
 * and snapshots see only complete transactions of committed entries, and all nodes have the same
 * pages at the same index. */
#include "db_int.h"

#include <rq/db/mirror.h>
#include <rq/db/salvage.h>

/* ---- open ------------------------------------------------------------------------------------ */

static int remove_file(const struct db_files *f, const char *suffix, struct err_text *why)
{
    char path[DB_PATH_MAX + 16];

    (void)snprintf(path, sizeof(path), "%s%s", f->path, suffix);
    int rc = env_file_remove(f->env, path);
    if (rc && rc != ERR_NOT_FOUND)
        return err_set(why, rc, "cannot remove %s: %s", path, err_text_of(rc));
    return 0;
}

/* Removes the files that an earlier use has left. */
static int remove_old(const struct db_files *f, bool keeps_main, struct err_text *why)
{
    ASSERT(!f->stores[DB_SLOT_MAIN].exists);
    ASSERT(!keeps_main || f->live);
    if (!f->on_disk)
        return 0;
    int rc = keeps_main ? 0 : remove_file(f, "", why);
    /* db_shared.c removes the -wal and -shm files when no other process uses them. */
    if (f->shared.on && rc == 0)
        return remove_file(f, "-journal", why);
    if (rc == 0)
        rc = remove_file(f, "-wal", why);
    if (rc == 0)
        rc = remove_file(f, "-shm", why);
    return rc ? rc : remove_file(f, "-journal", why);
}

static int files_init(struct db_files *f, const struct db *d, const char *suffix,
                      struct err_text *why)
{
    int len = snprintf(f->path, sizeof(f->path), "%s%s", d->config.path, suffix);

    f->env = d->env;
    f->shows_path = d->config.id == 0;
    f->repairer = d->config.repairer;
    f->on_disk = d->config.on_disk;
    f->lazy = d->config.lazy;
    f->dirty.all = true;
    f->mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    /* SQLite would silently ignore the calls that lock a NULL mutex. */
    if (!f->mutex || !d->view.mutex || !d->versions.mutex)
        return err_set(why, ERR_NOMEM, "no memory for opening the database");
    if (len >= (int)sizeof(f->path))
        return err_set(why, ERR_INVALID, "the database's path is too long");
    return 0;
}

static void files_close(struct db_files *f)
{
    db_retained_fini(f);
    if (f->shared.on)
        db_shared_close(f);
    db_wal_fini(f);
    const bool removes_main = f->lazy && !f->live && f->stores[DB_SLOT_MAIN].file;
    for (int i = 0; i < DB_SLOT_COUNT; i++)
        db_backing_drop(&f->stores[i]);
    if (removes_main) /* the content of a leftover is never read */
        (void)!env_file_remove(f->env, f->path);
    db_memory_count(f);
    db_shm_free(f);
    f->live = false;
    mem_free(f->dirty.page);
    f->dirty = (struct db_dirty){.all = true};
}

/* Reduces the caches to what c->share_bytes allows. */
static void share_apply(struct db_config *c)
{
    enum { STATEMENT_BYTES = 16 * 1024 }; /* several times that of a usual statement */

    if (c->cache_pages > c->share_bytes / DB_PAGE_BYTES)
        c->cache_pages = (uint32_t)(c->share_bytes / DB_PAGE_BYTES);
    if (c->statement_cache > c->share_bytes / STATEMENT_BYTES)
        c->statement_cache = (uint32_t)(c->share_bytes / STATEMENT_BYTES);
}

static int db_init(struct db *d, struct env *e, const struct db_config *config,
                   struct err_text *why)
{
    d->env = e;
    list_init(&d->local_readers);
    d->config = *config;
    d->config.limits = limits_complete(config->limits);
    if (d->config.memory.limit == 0)
        d->config.memory = mem_plan_of(0);
    if (d->config.delta_bytes == 0)
        d->config.delta_bytes = LIMIT_DELTA_BYTES;
    if (d->config.cache_pages < 10)
        d->config.cache_pages = 2000;
    if (d->config.wal_limit_bytes == 0)
        d->config.wal_limit_bytes = 4 * 1024 * 1024;
    if (config->share_bytes)
        share_apply(&d->config);
    d->own_pool = config->budget ? NULL : page_pool_create(0);
    d->view.mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    d->versions.mutex = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    buf_init(&d->view.lines, (size_t)2 * LIMIT_ENTRY_BYTES);
    d->build = db_build_id(config->build ? config->build : db_library_identity(d->env));
    db_writer_init(&d->writer);
    d->keys.sum = &d->writer.state.keys;
    d->keys.limit = (struct db_keys_limit){
        .count = d->config.limits.keys_count, .bytes = LIMIT_KEYS_BYTES, .age_ns = DB_KEY_AGE_NS};
    if (config->capture) {
        d->capture = db_capture_create(d);
        if (!d->capture)
            return err_set(why, ERR_NOMEM, "no memory for capturing changes");
    }
    if (db_temp_init(&d->temp, e, config->temp_dir))
        return err_set(why, ERR_INVALID, "the path for temporary files is too long");
    if (config->temp_dir && !config->clean)
        db_temp_remove_leftovers(&d->temp);
    d->config.temp_dir = d->temp.dir;
    d->temp.memory_bytes = d->config.limits.temp_memory_bytes;
    d->temp.space = config->space;
    int rc = files_init(&d->files, d, "", why);
    if (rc == 0)
        rc = files_init(&d->keys.files, d, "-keys", why);
    if (rc == 0)
        rc = files_init(&d->staged, d, "-load", why);
    /* The main file is read through a callback; SQLite's other files stay in memory. */
    d->staged.on_disk = false;
    d->config.path = d->files.path;
    return rc;
}

static int replicated_files_init(struct db *d, unsigned set)
{
    struct db_files *f = db_files_of(d, set);
    struct mem_budget *budget = d->config.budget;

    f->set = set;
    f->budget = budget;
    f->memory = (struct db_memory){.budget = d->config.on_disk ? NULL : budget};
    f->pool = budget ? budget->pool : d->own_pool;
    f->pool_pages_max = (uint32_t)(d->config.memory.changed_pages / DB_PAGE_BYTES);
    f->temp = &d->temp;
    const int rc = db_wal_init(f);
    return rc ? rc : db_retained_init(f, &d->config);
}

int db_connect(struct db *d, const struct db_source *source, struct err_text *why)
{
    bool in_place = source && source->main_sums; /* the existing main file is used */

    ASSERT(!d->files.shm[0]);
    ASSERT(!d->writer.conn);
    ASSERT(!d->config.live || d->config.on_disk);
    ASSERT(!d->series.on);
    d->keys.files.on_disk = d->config.on_disk;
    d->files.live = d->config.live;
    d->files.shared.on = d->config.shared;
    d->files.stores[DB_SLOT_MAIN].tag = d->config.tag;
    int rc = d->config.clean && in_place ? 0 : remove_old(&d->files, in_place, why);
    if (rc == 0 && !d->config.clean)
        rc = remove_old(&d->keys.files, false, why);
    if (rc == 0 && d->config.shared)
        rc = db_shared_open(&d->files, in_place ? source : NULL, why);
    for (unsigned i = 0; rc == 0 && i < DB_SET_LOAD; i++)
        rc = replicated_files_init(d, i);
    if (rc == 0)
        rc = db_source_fill(d, source, why);
    db_versions_reset(d);
    db_lease_publish(&d->files, db_wal_published(&d->files), d->view.state.last_index,
                     d->view.state.files[DB_SET_MAIN].sum);
    db_settings_publish(d);
    return rc ? rc : db_load_staging_open(d, source);
}

int db_open(struct env *e, const struct db_config *config, const struct db_source *source,
            struct db **out, struct err_text *why)
{
    return db_open_to_salvage(e, config, source, NULL, out, why);
}

int db_open_to_salvage(struct env *e, const struct db_config *config,
                       const struct db_source *source, struct db_salvage *salvage, struct db **out,
                       struct err_text *why)
{
    struct db *d = mem_zalloc(sizeof(*d));

    if (!d)
        return ERR_NOMEM;
    d->salvage = salvage;
    uint64_t began_ns = env_now_ns(e);
    db_random_seed(e);
    db_context_query(0);
    int rc = db_init(d, e, config, why);
    if (rc == 0)
        rc = db_connect(d, source, why);
    db_context_idle();
    if (rc) {
        db_close(d);
        return rc;
    }
    d->counters.open_ns = env_now_ns(e) - began_ns;
    *out = d;
    return 0;
}

void db_disconnect(struct db *d, struct env_file **main_file)
{
    ASSERT(d->stage.older_use == DB_OLDER_UNUSED);
    db_local_detach_all(d);
    db_writer_end(d);
    db_versions_reset(d);
    db_lease_fini(&d->files);
    db_load_staging_close(d);
    if (main_file)
        *main_file = db_main_take(&d->files);
    files_close(&d->files);
    files_close(&d->keys.files);
    files_close(&d->staged);
}

void db_close(struct db *d)
{
    db_close_but_main(d, NULL);
}

void db_close_but_main(struct db *d, struct env_file **main_file)
{
    db_local_detach_all(d); /* or the checkpoint would retain pages for them */
    if (d->config.tag && d->files.shm[0])
        db_checkpoint_all(d);
    db_disconnect(d, main_file);
    sqlite3_mutex_free(d->files.mutex);
    sqlite3_mutex_free(d->keys.files.mutex);
    sqlite3_mutex_free(d->staged.mutex);
    if (d->own_pool)
        page_pool_destroy(d->own_pool);
    db_writer_fini(&d->writer);
    if (d->capture)
        db_capture_destroy(d->capture);
    buf_fini(&d->view.lines);
    buf_fini(&d->costly_functions);
    sqlite3_mutex_free(d->view.mutex);
    sqlite3_mutex_free(d->versions.mutex);
    mem_free(d);
}
