/* db_pin.c — reads the pages of a replicated file as of one published state
 * (internals/storage.md, "Readers do not hold the WAL").
 *
 * A pin delays no snapshot. So a version of a page can move while a pin needs it:
 *
 *   pool or spill file ─► main file        and once it is replaced there: ─► pool ─► spill file
 *
 * A read finds the place under the mutex, and reads it without the mutex. A place in a file is reused only
 * after the table has stopped leading to it, so a read is valid if the table leads to the same place
 * afterwards. The pool knows a page by its version, so what it returns is always valid. */
#include "db_int.h"

void db_pin_begin_at(struct db_pin *p, struct db_files *f, struct db_position at)
{
    ASSERT(db_files_are_replicated(f));
    *p = (struct db_pin){.files = f, .at = at};
    list_init(&p->link);
    list_push_back(&f->wal.pins, &p->link);
}

void db_pin_begin(struct db_pin *p, struct db_files *f)
{
    sqlite3_mutex_enter(f->mutex);
    db_pin_begin_at(p, f, db_wal_published(f));
    ASSERT(p->at.frames >= f->wal.retained.through.frames);
    sqlite3_mutex_leave(f->mutex);
}

void db_pin_begin_snapshot(struct db_pin *p, struct db_files *f)
{
    ASSERT(!f->wal.snapshot);
    *p = (struct db_pin){.files = f, .at = db_wal_published(f), .is_bulk = true};
    list_init(&p->link);
    sqlite3_mutex_enter(f->mutex);
    f->wal.snapshot = p;
    sqlite3_mutex_leave(f->mutex);
}

void db_pin_end(struct db_pin *p)
{
    struct db_files *f = p->files;

    if (!f)
        return;
    sqlite3_mutex_enter(f->mutex);
    if (f->wal.snapshot == p)
        f->wal.snapshot = NULL;
    list_remove(&p->link);
    sqlite3_mutex_leave(f->mutex);
    p->files = NULL;
}

/* ---- versions -------------------------------------------------------------------------------- */

int db_page_table_damaged(const struct db_files *f)
{
    env_error(f->env, "store", "%s: the checksums of the pages are damaged in memory", f->path);
    return ERR_CORRUPT;
}

static int version_find(const struct db_pin *p, uint32_t number, struct db_version *out)
{
    struct db_files *f = p->files;

    sqlite3_mutex_enter(f->mutex);
    const bool has_expired = p->expired;
    const bool is_intact = db_page_table_find(&f->wal.table, p->at.frames, number, out);
    sqlite3_mutex_leave(f->mutex);
    if (has_expired)
        return ERR_ABORTED;
    return is_intact ? 0 : db_page_table_damaged(f);
}

int db_version_find(struct db_files *f, uint64_t view, uint32_t number, struct db_version *out)
{
    return version_find(&(struct db_pin){.files = f, .at.frames = view}, number, out);
}

/* Returns true if the pinned version is no longer where it was found. It never returns to a place in a file
 * that it has left. */
static bool has_moved(const struct db_pin *p, const struct db_version *found)
{
    struct db_version now;

    return version_find(p, found->number, &now) != 0 || now.place != found->place ||
           now.role != found->role;
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void damage_log(const struct db_files *f, const struct db_version *v)
{
    if (f->of_self_test)
        return;
    if (v->place == DB_IN_MAIN_FILE)
        env_error(f->env, "store", "%s: offset %llu: page %u is damaged", f->path,
                  (unsigned long long)db_place_offset(v), v->number);
    else
        env_error(f->env, "store", "%s: page %u is damaged in %s", f->path, v->number,
                  v->place == DB_IN_POOL ? "memory" : "a temporary file");
}

/* p: the pin that has led to v; NULL: the version cannot move. */
static int repaired_page_store(struct db_files *f, const struct db_pin *p,
                               const struct db_version *v, const uint8_t *page)
{
    sqlite3_mutex *mutex = v->place == DB_IN_POOL ? f->mutex : f->writing[db_place_slot(v)];
    struct db_version now;
    bool is_there = true; /* otherwise the place may hold another version now */

    sqlite3_mutex_enter(mutex);
    if (v->place == DB_IN_POOL)
        is_there = db_page_table_find(&f->wal.table, v->position, v->number, &now) &&
                   now.position == v->position && now.place == DB_IN_POOL;
    else if (p)
        is_there = !has_moved(p, v);
    const int rc = is_there ? db_place_write(f, v, page) : 0;
    sqlite3_mutex_leave(mutex);
    return rc;
}

/* Fetches the page, and writes it to its place. A short read must not wait; it is repeated as an ordinary
 * one. */
static int version_repair(struct db_files *f, const struct db_pin *p, const struct db_version *v,
                          uint8_t *page)
{
    const struct db_page_id id = {.set = f->set, .number = v->number, .crc = v->crc};
    bool is_from_file = false;

    if (db_exec_context()->page_reads_max)
        return ERR_CORRUPT;
    damage_log(f, v);
    if (!f->repairer.fetch)
        return ERR_CORRUPT;
    /* If no node supplies the page, it is read again: a temporary fault of shared storage must not make all
     * nodes wait for a repair. */
    if (!f->repairer.fetch(f->repairer.ctx, id, page))
        return db_place_read(f, v, page, &is_from_file);
    const int rc = repaired_page_store(f, p, v, page);
    if (rc == 0)
        env_log(f->env, "repair", "repaired page %u of %s from another node", v->number, f->path);
    return rc == 0 || rc == ERR_IO ? rc : ERR_CORRUPT;
}

/* A version at a position that no frame has, so that the pool has no page for it. */
static struct db_version unknown_in_main_file(uint32_t number, uint32_t crc)
{
    return (struct db_version){
        .position = UINT64_MAX, .number = number, .crc = crc, .place = DB_IN_MAIN_FILE};
}

int db_main_repair(struct db *d, uint32_t number, uint32_t crc, void *dst)
{
    const struct db_version v = unknown_in_main_file(number, crc);

    ASSERT(d->files.live);
    return version_repair(&d->files, NULL, &v, dst);
}

/* It needs no pin: any bytes with that checksum will do. */
bool db_page_find(struct db *d, struct db_page_id page, void *dst)
{
    struct db_files *f = db_files_of(d, page.set);
    struct db_page_table *t = &f->wal.table;
    struct db_version v;
    bool is_from_file = false;

    if (page.number == 0 || !f->stores[DB_SLOT_WAL].exists) /* closed by a load that failed */
        return false;
    sqlite3_mutex_enter(f->mutex);
    bool is_found = db_page_table_find(t, t->dropped + t->frame_count, page.number, &v);
    while (is_found && (v.crc != page.crc || v.place == DB_NOWHERE))
        is_found = db_page_table_before(t, &v);
    sqlite3_mutex_leave(f->mutex);
    if (is_found && db_place_read(f, &v, dst, &is_from_file) == 0)
        return true;
    v = unknown_in_main_file(page.number, page.crc);
    return db_place_read(f, &v, dst, &is_from_file) == 0;
}

/* ---- reads ----------------------------------------------------------------------------------- */

/* Reads the version that p sees, and repairs it unless only readers need it. *is_from_main: it has come from
 * the main file, and is the newest version. */
static int pinned_read(const struct db_pin *p, uint32_t number, uint8_t *page, struct db_version *v,
                       bool *is_from_main)
{
    for (;;) {
        int rc = version_find(p, number, v);
        if (rc || v->place == DB_NOWHERE)
            return rc ? rc : ERR_EOF;
        bool is_from_file = false;
        rc = db_place_read(p->files, v, page, &is_from_file);
        if ((is_from_file || rc) && rc != ERR_IO && has_moved(p, v))
            continue;
        if (rc == ERR_CORRUPT && v->role != DB_RETAINED) {
            rc = version_repair(p->files, p, v, page);
            if (rc == ERR_CORRUPT && has_moved(p, v)) /* during the wait */
                continue;
        }
        *is_from_main = rc == 0 && is_from_file && v->place == DB_IN_MAIN_FILE && v->older == 0;
        return rc;
    }
}

int db_pin_read(const struct db_pin *p, uint32_t number, uint8_t *page, uint32_t *crc)
{
    struct db_files *f = p->files;
    struct db_version v;
    bool is_from_main = false;

    ASSERT(f);
    if (number == 0 || number > p->at.page_count || number == DB_LOCK_PAGE)
        return ERR_EOF;
    const int rc = pinned_read(p, number, page, &v, &is_from_main);
    if (is_from_main && !p->is_bulk)
        page_pool_offer(f->pool, db_place_key(f, &v), page);
    if (crc)
        *crc = v.crc;
    if (rc == ERR_BUSY)
        db_exec_context()->uncached_page = number;
    if (rc == ERR_CORRUPT && v.role == DB_RETAINED) {
        env_error(f->env, "store", "%s: an older version of a page is damaged: its readers fail",
                  f->path);
        return ERR_ABORTED;
    }
    return rc == ERR_EOF ? db_page_table_damaged(f) : rc;
}

int db_version_read(struct db_files *f, uint64_t view, uint32_t number, bool is_reused,
                    uint8_t *page, struct db_version *v)
{
    bool is_from_main = false;
    const int rc = pinned_read(&(struct db_pin){.files = f, .at.frames = view}, number, page, v,
                               &is_from_main);

    if (is_from_main && is_reused)
        page_pool_cache(f->pool, db_place_key(f, v), page);
    return rc;
}

int db_published_read(struct db_files *f, uint32_t number, uint8_t *page)
{
    struct db_pin pin;
    int rc;

    do {
        db_pin_begin(&pin, f);
        rc = db_pin_read(&pin, number, page, NULL);
        db_pin_end(&pin);
    } while (rc == ERR_ABORTED && pin.expired);
    return rc;
}
