/* db_delta_apply.c — applies the entries of another node's writer. Each page is built from its
 * published content and appended to the WAL. The last entry of a transaction publishes them.
 *
 * The log is the authority: if a page, or the whole file, gets another checksum than the entry
 * states, the database of this node is wrong. */
#include "db_int.h"

#include <rq/db/memory.h>
#include <rq/db/salvage.h>
#include <rq/env_room.h>
#include <rq/util/crc.h>

void db_series_drop(struct db *d)
{
    ASSERT(!d->series.on || d->writer.term == 0);
    PROBE(SERIES_DROPPED, d->series.on);
    for (unsigned i = 0; d->series.on && i < DB_SET_LOAD; i++)
        db_wal_rewind(db_files_of(d, i), db_wal_published(db_files_of(d, i)));
    d->series.on = false;
}

static void series_begin(struct db *d)
{
    db_series_drop(d);
    d->series = (struct db_series){.on = true};
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        d->series.files[i].sum = d->view.state.files[i].sum;
}

/* The snapshot that stores the changed pages needs space, or the log could never shrink. */
static bool lacks_space(struct db *d)
{
    enum { CHECK_FRAMES = 64 };
    const struct db_position base = db_wal_published(&d->files), tip = db_wal_tip(&d->files);
    uint64_t earlier = d->files.dirty.count;

    if (!d->config.live || (tip.frames + 1) % CHECK_FRAMES != 0)
        return false;
    uint64_t pages = 2 * (earlier < base.page_count ? earlier : base.page_count) + tip.frames -
                     base.frames + d->series.files[DB_SET_MAIN].added;
    return disk_room_free_at(d->env, d->temp.dir) < pages * WAL_FRAME_BYTES;
}

static bool is_salvaged(const struct db *d, unsigned set)
{
    return d->salvage && d->salvage->is_damaged[set];
}

/* Keeps a page that lacks the checksum of its entry, because most of its rows may be right. */
static int wrong_page_append(struct db *d, const struct wire_page *p, const uint8_t *page)
{
    if (p->file == DB_SET_MAIN)
        d->salvage->page_is_wrong(d->salvage, p->number);
    return db_wal_append(db_files_of(d, p->file), p->number, page, crc32c(0, page, DB_PAGE_BYTES));
}

/* Builds the new content of a page, verifies it, appends it to the WAL, and updates the checksum of
 * the series. */
static int page_apply(struct db *d, const struct wire_page *p)
{
    struct db_files *f = db_files_of(d, p->file);
    const struct db_position base = db_wal_published(f);
    struct db_series_file *s = &d->series.files[p->file];
    uint8_t old[WIRE_BASE_BYTES], now[DB_PAGE_BYTES];

    ASSERT(d->series.on);
    if (p->number <= s->last || p->number == DB_LOCK_PAGE)
        return ERR_CORRUPT;
    s->last = p->number;
    if (p->number <= base.page_count) {
        uint32_t crc;
        int rc = db_wal_read(f, base, p->number, old, &crc);
        if (rc)
            return rc;
        s->sum -= wire_page_share(p->number, crc);
    } else {
        memset(old, 0, DB_PAGE_BYTES);
        s->added++;
    }
    int rc = db_wal_read_neighbors(f, base, p, old);
    if (rc)
        return rc;
    if (p->file == DB_SET_MAIN)
        db_versions_note(d, &d->view.state, p->number, p->number <= base.page_count ? old : NULL);
    wire_page_apply(p, old, now);
    if (crc32c(0, now, DB_PAGE_BYTES) != p->crc)
        return is_salvaged(d, p->file) ? wrong_page_append(d, p, now) : ERR_CORRUPT;
    s->sum += wire_page_share(p->number, p->crc);
    db_memory_for_entry(f, 1);
    return db_wal_append(f, p->number, now, p->crc);
}

/* If the kernel cannot cache the file, nearly each page costs a read of the disk. A disk serves many of
 * them at once in little more time than one. */
static void pages_read_ahead(struct db *d, struct slice pages)
{
    struct db_files *f = &d->files;
    const struct db_position base = db_wal_published(f);
    struct wire_page p;

    if (!f->on_disk || db_page_offset(base.page_count) < db_memory_plan(&d->config)->limit / 2)
        return;
    while (wire_delta_next_page(&pages, &p)) {
        struct db_version v;
        if (p.file == DB_SET_MAIN && db_version_find(f, base.frames, p.number, &v) == 0 &&
            v.place == DB_IN_MAIN_FILE)
            env_file_read_ahead(f->stores[DB_SLOT_MAIN].file, DB_PAGE_BYTES, db_place_offset(&v));
    }
}

/* Returns ERR_CORRUPT unless the file has exactly the pages and the checksum of the state. */
static int file_check(struct db *d, unsigned set, const struct db_replicated *state)
{
    struct db_files *f = db_files_of(d, set);
    const struct db_series_file *s = &d->series.files[set];
    const struct db_position base = db_wal_published(f);
    uint32_t count = (uint32_t)state->files[set].page_count;
    uint32_t added = count > base.page_count ? count - base.page_count : 0;
    uint64_t lost;

    ASSERT(s->added <= s->last);
    if (base.page_count < DB_LOCK_PAGE && count >= DB_LOCK_PAGE)
        added--; /* no entry contains the lock page */
    const bool has_all_pages = s->last <= count && s->added == added;
    if (is_salvaged(d, set))
        return has_all_pages ? 0 : ERR_CORRUPT;
    int rc = db_wal_share_after(f, base, d->view.state.files[set].sum, count, &lost);
    if (rc)
        return rc;
    const bool has_sum = s->sum - lost == state->files[set].sum;
    return has_all_pages && has_sum ? 0 : ERR_CORRUPT;
}

static int series_end(struct db *d, const struct db_entry *e, const struct wire_delta *delta)
{
    struct db_position at[DB_SET_LOAD];
    struct db_replicated state;

    ASSERT(d->series.on);
    if (!db_replicated_get(delta->state, e->index, &state))
        return ERR_CORRUPT;
    for (unsigned i = 0; i < DB_SET_LOAD; i++) {
        int rc = file_check(d, i, &state);
        if (rc)
            return rc;
        at[i] = (struct db_position){.frames = db_wal_tip(db_files_of(d, i)).frames,
                                     .page_count = (uint32_t)state.files[i].page_count};
    }
    int rc = db_versions_note_size(d, &d->view.state, db_wal_published(&d->files),
                                   at[DB_SET_MAIN].page_count);
    if (rc)
        return rc;
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        db_wal_rewind(db_files_of(d, i), at[i]);
    d->series.on = false;
    db_view_publish(d, e, at, &state, delta);
    return 0;
}

int db_delta_apply(struct db *d, const struct db_entry *e, const struct wire_delta *delta,
                   struct err_text *why)
{
    struct slice pages = delta->pages;
    struct wire_page p;

    ASSERT(d->writer.term == 0);
    ASSERT(e->index > d->view.index);
    if ((delta->flags & WIRE_DELTA_OF_PROGRAM) && d->config.serves_programs)
        db_versions_keep(d);
    if (delta->flags & WIRE_DELTA_FIRST)
        series_begin(d);
    const struct db_series before = d->series;
    const struct db_position at[DB_SET_LOAD] = {db_wal_tip(&d->files), db_wal_tip(&d->keys.files)};
    int rc = d->series.on ? 0 : ERR_CORRUPT;
    pages_read_ahead(d, pages);
    while (rc == 0 && wire_delta_next_page(&pages, &p))
        rc = p.file == DB_SET_MAIN && lacks_space(d) ? ERR_NOSPC : page_apply(d, &p);
    if (rc == 0 && (delta->flags & WIRE_DELTA_LAST))
        rc = series_end(d, e, delta);
    else if (rc == 0)
        db_view_advance(d, e, false);
    if (rc == 0)
        return 0;
    for (unsigned i = 0; i < DB_SET_LOAD; i++)
        db_wal_rewind(db_files_of(d, i), at[i]);
    d->series = before;
    if (delta->flags & WIRE_DELTA_FIRST)
        db_series_drop(d);
    if (rc == ERR_CORRUPT)
        (void)err_set(why, rc,
                      "entry %llu: the pages of this node do not have the checksums of the log",
                      (unsigned long long)e->index);
    return rc;
}
