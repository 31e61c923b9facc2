/* db_pin.c — reads the pages of a replicated file as of one published state (docs/decisions/0050).
 *
 * A pin prevents neither a checkpoint nor a restart of the WAL. So a version of a page moves while
 * a pin needs it:
 *
 *   frame of the WAL ─(checkpoint)─► main file ─(next checkpoint of that page)─► retained page
 *
 * A read finds the place under the mutex, and reads the disk without it. A place is reused only
 * after the tables have stopped leading to it, so a read is valid if they lead to the same place
 * afterwards. */
#include "db_int.h"

#include <rq/util/crc.h>

void db_pin_begin_at(struct db_pin *p, struct db_files *f, struct db_position at)
{
    ASSERT(f->wal.tip);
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

void db_pin_end(struct db_pin *p)
{
    struct db_files *f = p->files;

    if (!f)
        return;
    sqlite3_mutex_enter(f->mutex);
    list_remove(&p->link);
    sqlite3_mutex_leave(f->mutex);
    p->files = NULL;
}

/* ---- places ---------------------------------------------------------------------------------- */

/* The caller holds the mutex of the files. */
static int place_find(const struct db_pin *p, uint32_t number, struct db_page_place *out)
{
    struct db_files *f = p->files;
    const struct db_wal *w = &f->wal;
    const uint32_t last = p->at.frames > w->dropped ? (uint32_t)(p->at.frames - w->dropped) : 0;
    uint32_t frame;

    if (p->expired)
        return ERR_ABORTED;
    int rc = db_retained_find(f, p->at.frames, number, out);
    if (rc != ERR_NOT_FOUND)
        return rc;
    if (!db_page_sums_find(&w->sums, last, number, &frame, &out->crc))
        return db_page_sums_damaged(f);
    frame = frame > atomic_load(&w->copied) ? frame : 0;
    out->slot = frame ? DB_SLOT_WAL : DB_SLOT_MAIN;
    out->offset = db_page_offset(number, frame);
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
    const bool is_intact = got == DB_PAGE_BYTES && crc32c(0, page, DB_PAGE_BYTES) == place->crc;
    return is_intact ? 0 : ERR_CORRUPT;
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void damage_log(const struct db_files *f, uint32_t number, const struct db_page_place *place,
                       const char *more)
{
    const bool in_wal = place->slot == DB_SLOT_WAL;

    if (f->of_self_test)
        return;
    env_error(f->env, "store", "%s%s: offset %llu: %s %u is damaged%s", f->path,
              in_wal ? "-wal" : "", (unsigned long long)place->offset, in_wal ? "frame" : "page",
              in_wal ? wal_frame_at(place->offset) : number, more);
}

/* Fetches the page, and writes it to its place. p: the pin that has led there; NULL: the version cannot
 * move. A short read must not wait; it is repeated as an ordinary one. */
static int place_repair(struct db_files *f, const struct db_pin *p, uint32_t number,
                        const struct db_page_place *place, uint8_t *page)
{
    const struct db_page_id id = {.set = f->set, .number = number, .crc = place->crc};

    ASSERT(place->slot <= DB_SLOT_WAL);
    if (db_exec_context()->page_reads_max)
        return ERR_CORRUPT;
    damage_log(f, number, place, "");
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
    const struct db_page_place place = {DB_SLOT_MAIN, db_page_offset(number, 0), crc};

    ASSERT(d->files.live);
    return place_repair(&d->files, NULL, number, &place, dst);
}

/* It needs no pin: any bytes with that checksum will do. */
bool db_page_find(struct db *d, struct db_page_id page, void *dst)
{
    struct db_files *f = db_files_of(d, page.set);
    uint32_t frame = 0, crc = 0;

    if (page.number == 0 || !f->stores[DB_SLOT_WAL].exists) /* closed by a load that failed */
        return false;
    sqlite3_mutex_enter(f->mutex);
    uint32_t last = f->wal.sums.frame_count; /* the search goes from newer to older versions */
    while (db_page_sums_find(&f->wal.sums, last, page.number, &frame, &crc)) {
        if (frame == 0 || crc == page.crc)
            break;
        last = frame - 1;
    }
    const struct db_page_place place = {frame ? DB_SLOT_WAL : DB_SLOT_MAIN,
                                        db_page_offset(page.number, frame), page.crc};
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
        rc = place_read_and_unlock(f, &place, page);
        again = on_disk && rc != ERR_IO && has_moved(p, number, &place);
        if (!again && rc == ERR_CORRUPT && place.slot < DB_SLOT_RETAINED) {
            rc = place_repair(f, p, number, &place, page);
            again = rc == ERR_CORRUPT && has_moved(p, number, &place); /* during the wait */
        }
    }
    if (crc)
        *crc = place.crc;
    if (rc == ERR_BUSY)
        db_exec_context()->uncached_page = number;
    return rc == ERR_CORRUPT && place.slot >= DB_SLOT_RETAINED ? db_retained_damaged(f) : rc;
}

int db_page_read(struct db_files *f, uint32_t last, uint32_t number, uint32_t frame, uint8_t *page,
                 uint32_t *crc)
{
    struct db_page_place place = {.slot = frame ? DB_SLOT_WAL : DB_SLOT_MAIN,
                                  .offset = db_page_offset(number, frame)};
    uint32_t version = 0;

    ASSERT(f->wal.tip); /* only replicated files have checksums */
    if (!db_page_sums_find(&f->wal.sums, last, number, &version, &place.crc))
        return db_page_sums_damaged(f);
    sqlite3_mutex_enter(f->mutex);
    int rc = place_read_and_unlock(f, &place, page);
    if (crc)
        *crc = place.crc;
    if (rc != ERR_CORRUPT)
        return rc;
    if (version == frame)
        return place_repair(f, NULL, number, &place, page);
    damage_log(f, number, &place, ", or the WAL index has led to a wrong version");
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
