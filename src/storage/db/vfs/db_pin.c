/* db_pin.c — reads the pages of a replicated file as of one published state (docs/decisions/0050).
 *
 * A pin prevents no checkpoint. So a version of a page moves while a pin needs it:
 *
 *   block of the WAL ─► an earlier block ─► main file        and once it is replaced: retained page
 *
 * A read finds the place under the mutex, and reads the disk without it. A place is reused only
 * after the tables have stopped leading to it, so a read is valid if they lead to the same place
 * afterwards. The page cache knows a page by its version, so it does not depend on places. */
#include "db_int.h"

#include <rq/util/crc.h>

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

/* ---- places ---------------------------------------------------------------------------------- */

static struct db_page_place place_of(uint32_t number, const struct db_version *v)
{
    return (struct db_page_place){.slot = v->block ? DB_SLOT_WAL : DB_SLOT_MAIN,
                                  .offset = db_page_offset(number, v->block),
                                  .version = *v};
}

/* The caller holds the mutex of the files. */
static int place_find(const struct db_pin *p, uint32_t number, struct db_page_place *out)
{
    struct db_files *f = p->files;
    struct db_version v;

    if (p->expired)
        return ERR_ABORTED;
    int rc = p == f->wal.snapshot ? ERR_NOT_FOUND : db_retained_find(f, p->at.frames, number, out);
    if (rc != ERR_NOT_FOUND)
        return rc;
    if (!db_page_sums_find(&f->wal.sums, p->at.frames, number, &v))
        return db_page_sums_damaged(f);
    *out = place_of(number, &v);
    return 0;
}

/* Returns true if the pinned version of the page is no longer at `from`. A version never returns to
 * a place that it has left. */
static bool has_moved(const struct db_pin *p, uint32_t number, const struct db_page_place *from)
{
    struct db_page_place now;

    sqlite3_mutex_enter(p->files->mutex);
    int rc = place_find(p, number, &now);
    sqlite3_mutex_leave(p->files->mutex);
    return rc || now.slot != from->slot || now.offset != from->offset;
}

/* Releases the mutex of the files. Returns ERR_CORRUPT if the page lacks its checksum, or if it
 * is unreadable and may be repaired: a disk replaces a bad sector when it is written. */
static int place_read_and_unlock(struct db_files *f, const struct db_page_place *place,
                                 uint8_t *page)
{
    size_t got = 0;

    int rc = db_files_read_and_unlock(f, place->slot, page, DB_PAGE_BYTES, place->offset, &got);
    if (rc == ERR_IO && f->repairer.fetch)
        return ERR_CORRUPT;
    if (rc)
        return rc;
    const bool is_intact =
        got == DB_PAGE_BYTES && crc32c(0, page, DB_PAGE_BYTES) == place->version.crc;
    return is_intact ? 0 : ERR_CORRUPT;
}

/* ---- the page cache -------------------------------------------------------------------------- */

static struct page_cache_key cache_key(const struct db_files *f, uint32_t number,
                                       const struct db_version *v)
{
    return (struct page_cache_key){.file = f->cache_id, .number = number, .version = v->serial};
}

/* The caller holds the mutex of the files. */
static bool uses_cache(const struct db_files *f, enum db_slot slot)
{
    return f->cache && slot <= DB_SLOT_WAL && f->stores[slot].file;
}

void db_page_cache(struct db_files *f, uint32_t number, const struct db_version *v,
                   const uint8_t *page)
{
    if (f->cache && f->stores[v->block ? DB_SLOT_WAL : DB_SLOT_MAIN].file)
        page_cache_put(f->cache, cache_key(f, number, v), page);
}

/* Like place_read_and_unlock, but tries the page cache first. A page from there is verified like any
 * other. *is_cached: it came from there. */
static int page_get_and_unlock(struct db_files *f, uint32_t number,
                               const struct db_page_place *place, uint8_t *page, bool *is_cached)
{
    *is_cached = false;
    if (!uses_cache(f, place->slot))
        return place_read_and_unlock(f, place, page);
    sqlite3_mutex_leave(f->mutex);
    *is_cached =
        page_cache_get(f->cache, cache_key(f, number, &place->version), place->version.crc, page);
    if (*is_cached)
        return 0;
    sqlite3_mutex_enter(f->mutex);
    return place_read_and_unlock(f, place, page);
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void damage_log(const struct db_files *f, uint32_t number, const struct db_page_place *place)
{
    const bool in_wal = place->slot == DB_SLOT_WAL;

    if (f->of_self_test)
        return;
    env_error(f->env, "store", "%s%s: offset %llu: %s %u is damaged", f->path, in_wal ? "-wal" : "",
              (unsigned long long)place->offset, in_wal ? "frame" : "page",
              in_wal ? place->version.block : number);
}

/* Fetches the page, and writes it to its place. p: the pin that has led there; NULL: the version cannot
 * move. A short read must not wait; it is repeated as an ordinary one. */
static int place_repair(struct db_files *f, const struct db_pin *p, uint32_t number,
                        const struct db_page_place *place, uint8_t *page)
{
    const struct db_page_id id = {.set = f->set, .number = number, .crc = place->version.crc};

    ASSERT(place->slot <= DB_SLOT_WAL);
    if (db_exec_context()->page_reads_max)
        return ERR_CORRUPT;
    damage_log(f, number, place);
    if (!f->repairer.fetch)
        return ERR_CORRUPT;
    if (!f->repairer.fetch(f->repairer.ctx, id, page)) {
        /* No node has supplied the page, so read it again: a temporary fault of shared storage must
         * not make all nodes wait for a repair. */
        sqlite3_mutex_enter(f->mutex);
        return place_read_and_unlock(f, place, page);
    }
    sqlite3_mutex_enter(f->writing[place->slot]);
    int rc = 0;
    if (!p || !has_moved(p, number, place)) /* otherwise the place may hold another version now */
        rc = db_files_change(f, place->slot, page, DB_PAGE_BYTES, place->offset);
    sqlite3_mutex_leave(f->writing[place->slot]);
    if (rc == 0)
        env_log(f->env, "repair", "repaired page %u of %s from another node", number, f->path);
    return rc == 0 || rc == ERR_IO ? rc : ERR_CORRUPT;
}

int db_main_repair(struct db *d, uint32_t number, uint32_t crc, void *dst)
{
    const struct db_page_place place = place_of(number, &(struct db_version){.crc = crc});

    ASSERT(d->files.live);
    return place_repair(&d->files, NULL, number, &place, dst);
}

/* It needs no pin: any bytes with that checksum will do. */
bool db_page_find(struct db *d, struct db_page_id page, void *dst)
{
    struct db_files *f = db_files_of(d, page.set);
    struct db_version v;

    if (page.number == 0 || !f->stores[DB_SLOT_WAL].exists) /* closed by a load that failed */
        return false;
    sqlite3_mutex_enter(f->mutex);
    /* The search goes from newer to older versions. */
    uint64_t view = f->wal.sums.dropped + f->wal.sums.frame_count;
    while (db_page_sums_find(&f->wal.sums, view, page.number, &v) && v.block != 0 &&
           v.crc != page.crc)
        view = v.position - 1;
    v.crc = page.crc;
    const struct db_page_place place = place_of(page.number, &v);
    return place_read_and_unlock(f, &place, dst) == 0;
}

/* ---- reads ----------------------------------------------------------------------------------- */

int db_pin_read(const struct db_pin *p, uint32_t number, uint8_t *page, uint32_t *crc)
{
    struct db_files *f = p->files;
    struct db_page_place place;
    int rc;

    ASSERT(f);
    if (number == 0 || number > p->at.page_count || number == DB_LOCK_PAGE)
        return ERR_EOF;
    for (bool again = true; again;) {
        sqlite3_mutex_enter(f->mutex);
        rc = place_find(p, number, &place);
        if (rc) {
            sqlite3_mutex_leave(f->mutex);
            return rc;
        }
        const bool on_disk = f->stores[place.slot].file != NULL;
        const bool fills_cache =
            uses_cache(f, place.slot) && place.version.is_newest && !p->is_bulk;
        bool is_cached;
        rc = page_get_and_unlock(f, number, &place, page, &is_cached);
        again = on_disk && !is_cached && rc != ERR_IO && has_moved(p, number, &place);
        if (!again && rc == ERR_CORRUPT && place.slot < DB_SLOT_RETAINED) {
            rc = place_repair(f, p, number, &place, page);
            again = rc == ERR_CORRUPT && has_moved(p, number, &place); /* during the wait */
        }
        if (!again && rc == 0 && fills_cache && !is_cached)
            page_cache_offer(f->cache, cache_key(f, number, &place.version), page);
    }
    if (crc)
        *crc = place.version.crc;
    if (rc == ERR_BUSY)
        db_exec_context()->uncached_page = number;
    return rc == ERR_CORRUPT && place.slot >= DB_SLOT_RETAINED ? db_retained_damaged(f) : rc;
}

int db_page_read(struct db_files *f, uint32_t number, const struct db_version *v, uint8_t *page)
{
    const struct db_page_place place = place_of(number, v);
    bool is_cached;

    ASSERT(db_files_are_replicated(f)); /* only then do pages have checksums */
    sqlite3_mutex_enter(f->mutex);
    int rc = page_get_and_unlock(f, number, &place, page, &is_cached);
    if (rc == ERR_CORRUPT)
        rc = place_repair(f, NULL, number, &place, page);
    if (rc == 0 && !is_cached && v->is_newest)
        db_page_cache(f, number, v, page);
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
