/* db_wal.c — the two views of a replicated file, and access to its WAL without SQLite
 * (internals/replication.md, "Why the log carries pages"). The format is that of
 * https://sqlite.org/walformat.html §2.3.
 * internals/sql.md, "What the server assumes about SQLite" lists the behaviour of SQLite that this
 * file relies on.
 *
 *   frames   | of applied entries | that Raft has not committed |
 *                                 ▲ published                   ▲ tip
 *
 *   publish   write the header that readers see
 *   rewind    write the writer's header
 *   append    what SQLite does for a frame, on a follower
 *   restart   forget the order of the published frames (db_checkpoint.c)
 *
 * This WAL is no file: each frame that SQLite writes becomes a version of its page (db_place.c), and the
 * headers are not stored.
 *
 * The writer has a WAL index with the frames since the last restart. It asks the main file for all other
 * pages, and gets their newest versions. In its index no frame ever counts as copied, so SQLite never
 * restarts the WAL itself.
 *
 * Readers of this process have an index without frames. So SQLite asks the main file for each page,
 * and db_pin.c returns the version of their transaction.
 *
 * A WAL index has no checksums except for its header. db_page_table.c decides whether it has led to
 * the right version (internals/replication.md, "Each page is verified against its version"). */
#include "db_int.h"

#include <rq/util/crc.h>
#include <rq/util/endian.h>

static struct wal_index_start *start_of(uint8_t *region)
{
    return (struct wal_index_start *)(void *)region;
}

static int index_damaged(const struct db_files *f, const char *part)
{
    if (!f->of_self_test)
        env_error(f->env, "store", "%s: %s of the WAL index is damaged", f->path, part);
    return ERR_CORRUPT;
}

/* ---- headers --------------------------------------------------------------------------------- */

static void tip_write(struct db_files *f, uint32_t frames, uint32_t page_count)
{
    f->wal.tip_frames = frames;
    f->wal.tip_page_count = page_count;
    db_wal_header_write(f->shm[0], frames, db_wal_tip(f));
}

static void published_set(struct db_files *f, uint32_t frames, uint32_t page_count)
{
    atomic_store(&f->wal.published, (uint64_t)frames << 32 | page_count);
}

static void readers_write(struct db_files *f)
{
    ASSERT(atomic_load(&f->wal.header_writes) % 2 == 0); /* one thread publishes at a time */
    atomic_fetch_add(&f->wal.header_writes, 1);
    db_wal_header_write(f->wal.readers, 0, db_wal_published(f));
    atomic_fetch_add(&f->wal.header_writes, 1);
}

/* A reader has found its header invalid. Returns ERR_BUSY if it was being written. */
static int readers_check(const struct db_files *f)
{
    const unsigned writes = atomic_load(&f->wal.header_writes);
    const bool valid = db_wal_headers_are_valid(f->wal.readers);

    db_memory_barrier();
    const bool was_being_written = writes % 2 != 0 || writes != atomic_load(&f->wal.header_writes);
    if (valid || was_being_written)
        return ERR_BUSY;
    return index_damaged(f, "the header");
}

/* ---- the writer's index of the frames -------------------------------------------------------- */

/* The region of the frame exists. */
static struct wal_segment segment_of(const struct db_files *f, uint32_t frame)
{
    const uint32_t region = wal_region_of(frame);

    ASSERT(frame > 0);
    return wal_segment_of(db_shm_region(f, region), region);
}

/* Returns true if a search of the writer for the page of this frame passes the frame's slot. */
static bool has_slot(const struct db_files *f, uint32_t frame)
{
    const struct wal_segment s = segment_of(f, frame);
    ASSERT(frame <= f->wal.table.frame_count);
    const uint32_t page = f->wal.table.frames[frame].number;

    for (uint32_t step = 0; step < WAL_HASH_SLOTS && *wal_slot_of(s, page, step); step++)
        if (*wal_slot_of(s, page, step) == frame - s.before)
            return true;
    return false;
}

/* Removes the frames after this one. They were added later, so no search passes their slots. */
static void segment_truncate(struct wal_segment s, uint32_t frame)
{
    uint32_t count = frame - s.before;

    ASSERT(frame > s.before);
    if (s.pages + count == (uint32_t *)(void *)s.slots || s.pages[count] == 0)
        return;
    for (uint32_t slot = 0; slot < WAL_HASH_SLOTS; slot++)
        if (s.slots[slot] > count)
            __atomic_store_n(&s.slots[slot], 0, __ATOMIC_RELAXED);
    memset(s.pages + count, 0, (size_t)((uint8_t *)s.slots - (uint8_t *)(s.pages + count)));
}

static uint32_t frame_of(const struct db_files *f, struct db_position at)
{
    ASSERT(at.frames >= f->wal.table.dropped);
    return (uint32_t)(at.frames - f->wal.table.dropped);
}

int db_wal_index_check(const struct db_files *f, uint32_t first, uint32_t last)
{
    for (uint32_t frame = first; frame <= last; frame++)
        if (frame > f->wal.table.frame_count ||
            db_wal_page_of(f, frame) != f->wal.table.frames[frame].number)
            return index_damaged(f, "a page number");
    return 0;
}

/* Searches the writer's index as SQLite does. */
static uint32_t frame_find(const struct db_files *f, uint32_t last, uint32_t number)
{
    uint32_t found = 0;

    while (last > 0 && found == 0) {
        const struct wal_segment s = segment_of(f, last);
        for (uint32_t step = 0; step < WAL_HASH_SLOTS; step++) {
            const uint32_t i = __atomic_load_n(wal_slot_of(s, number, step), __ATOMIC_ACQUIRE);
            if (i == 0)
                break;
            if (s.before + i <= last && s.pages[i - 1] == number)
                found = s.before + i;
        }
        last = s.before;
    }
    return found;
}

/* ---- pages ----------------------------------------------------------------------------------- */

int db_wal_read(struct db_files *f, struct db_position at, uint32_t number, uint8_t *page,
                uint32_t *crc)
{
    struct db_version v;

    ASSERT(at.frames >= f->wal.retained.through.frames);
    const int rc = db_version_read(f, at.frames, number, false, page, &v);
    if (crc)
        *crc = v.crc;
    return rc == ERR_EOF ? db_page_table_damaged(f) : rc;
}

int db_wal_read_neighbors(struct db_files *f, struct db_position at, const struct wire_page *p,
                          uint8_t base[WIRE_BASE_BYTES])
{
    int rc = 0;

    for (size_t i = 0; rc == 0 && i < p->neighbor_count; i++) {
        uint32_t number = p->neighbors[i];
        if (number > at.page_count || number == DB_LOCK_PAGE)
            return ERR_CORRUPT;
        rc = db_wal_read(f, at, number, base + (i + 1) * DB_PAGE_BYTES, NULL);
    }
    return rc;
}

/* Adds the shares of the pages after page_count to *share. Reading a page verifies its checksum. */
static int share_from_pages(struct db_files *f, struct db_position at, uint32_t page_count,
                            uint64_t *share)
{
    uint8_t page[DB_PAGE_BYTES];
    int rc = 0;

    for (uint32_t number = at.page_count; rc == 0 && number > page_count; number--) {
        uint32_t crc = 0;
        if (number != DB_LOCK_PAGE)
            rc = db_wal_read(f, at, number, page, &crc);
        *share += wire_page_share(number, crc);
    }
    return rc;
}

/* The same without reading: the shares of all pages must add up to file_sum. */
static int share_from_tables(struct db_files *f, struct db_position at, uint64_t file_sum,
                             uint32_t page_count, uint64_t *share)
{
    uint64_t sum = 0;

    for (uint32_t number = at.page_count; number > 0; number--) {
        struct db_version v;
        if (db_version_find(f, at.frames, number, &v))
            return ERR_CORRUPT;
        sum += wire_page_share(number, v.crc);
        if (number > page_count)
            *share += wire_page_share(number, v.crc);
    }
    return sum == file_sum ? 0 : db_page_table_damaged(f);
}

/* The result enters the log, so the checksums in the tables are verified, in the cheaper way. */
int db_wal_share_after(struct db_files *f, struct db_position at, uint64_t sum, uint32_t page_count,
                       uint64_t *share)
{
    enum { LOOKUPS_PER_READ = 256 };
    const bool removes_few = at.page_count <= (uint64_t)page_count + page_count / LOOKUPS_PER_READ;

    *share = 0;
    if (removes_few)
        return share_from_pages(f, at, page_count, share);
    return share_from_tables(f, at, sum, page_count, share);
}

/* Stores the page as the version of the next frame. */
static int frame_push(struct db_files *f, uint32_t number, const uint8_t *page, uint32_t crc)
{
    struct db_page_table *t = &f->wal.table;
    struct db_version v = {.position = t->dropped + t->frame_count + 1, .number = number};

    int rc = db_place_store(f, &v, page);
    if (rc)
        return rc;
    sqlite3_mutex_enter(f->mutex);
    rc = db_page_table_push(t, number, crc, v.place);
    if (rc)
        db_place_free(f, &v, false);
    sqlite3_mutex_leave(f->mutex);
    if (rc == 0)
        db_mirror_write(f, v.position, page);
    return rc == ERR_CORRUPT ? db_page_table_damaged(f) : rc;
}

/* Gives an unpublished frame other bytes. */
static int frame_overwrite(struct db_files *f, uint32_t frame, const uint8_t *page, uint32_t crc)
{
    struct db_page_table *t = &f->wal.table;
    struct db_version v;

    int rc = db_version_find(f, t->dropped + frame, t->frames[frame].number, &v);
    if (rc || v.position != t->dropped + frame)
        return rc ? rc : db_page_table_damaged(f);
    sqlite3_mutex *writing = v.place == DB_IN_POOL ? NULL : f->writing[DB_SLOT_SPILL];
    sqlite3_mutex_enter(writing);
    rc = db_place_write(f, &v, page);
    sqlite3_mutex_leave(writing);
    if (rc)
        return rc;
    v.crc = crc;
    sqlite3_mutex_enter(f->mutex);
    db_page_table_update(t, &v);
    sqlite3_mutex_leave(f->mutex);
    db_mirror_write(f, v.position, page);
    return 0;
}

int db_wal_append(struct db_files *f, uint32_t number, const uint8_t *page, uint32_t crc)
{
    const uint32_t next = f->wal.tip_frames + 1;

    ASSERT(f->wal.table.frame_count == f->wal.tip_frames);
    int rc = db_shm_region_create(f, wal_region_of(next));
    rc = rc ? rc : frame_push(f, number, page, crc);
    if (rc)
        return rc;
    wal_segment_add(segment_of(f, next), next, number);
    tip_write(f, next, f->wal.tip_page_count);
    return 0;
}

/* ---- accesses by SQLite ---------------------------------------------------------------------- */

/* The writer's search has passed over this frame of its open transaction. The VFS is not told of a
 * rollback to a savepoint, but after one the frame's page number and slot are both intact or both
 * removed. Damage changes only one of them. */
static bool is_rolled_back(const struct db_files *f, uint32_t frame, uint32_t number)
{
    if (!db_shm_region(f, wal_region_of(frame)))
        return true; /* SQLite has failed to add it */
    if (start_of(f->shm[0])->copied != 0)
        return false;
    return db_wal_page_of(f, frame) == 0 ? !has_slot(f, frame)
                                         : frame_find(f, frame, number) == frame;
}

/* The index still has the frames of a page that the file has lost since. SQLite can read one after it has
 * allocated the page again, and accepts no short read of a frame. cut: the version that ended the page. */
static int cut_frame_read(const struct db_files *f, const struct db_version *cut, uint32_t frame,
                          uint8_t *page)
{
    const struct db_page_table *t = &f->wal.table;

    if (t->dropped + frame > cut->position || t->frames[frame].number != cut->number)
        return index_damaged(f, "an entry");
    memset(page, 0, DB_PAGE_BYTES);
    return 0;
}

/* Reads a page for the writer. SQLite has chosen a frame, or 0 if it has found none. That must be the
 * newest version that was not rolled back. */
static int writer_read(struct db_files *f, uint32_t number, uint32_t chosen, uint8_t *page)
{
    const struct db_page_table *t = &f->wal.table;
    uint64_t view = t->dropped + t->frame_count;
    struct db_version v;
    uint32_t frame = 0;

    for (;; view = v.position - 1) {
        if (db_version_find(f, view, number, &v))
            return ERR_CORRUPT;
        if (v.place == DB_NOWHERE)
            return chosen == 0 ? ERR_EOF : cut_frame_read(f, &v, chosen, page);
        frame = v.position > t->dropped ? (uint32_t)(v.position - t->dropped) : 0;
        if (frame <= f->wal.tip_frames || frame == chosen || !is_rolled_back(f, frame, number))
            break;
    }
    if (frame != chosen)
        return index_damaged(f, "an entry");
    if (frame == 0 && number > db_wal_published(f).page_count)
        return ERR_EOF;
    return db_version_read(f, view, number, true, page, &v);
}

int db_wal_sqlite_read(const struct db_file *file, uint8_t *page, uint64_t offset)
{
    struct db_files *f = file->files;
    const struct db_file *conn = file->main;
    const uint32_t frame = file == conn ? 0 : wal_frame_at(offset);
    const uint32_t number =
        frame ? db_exec_context()->fetched_page : (uint32_t)(offset / DB_PAGE_BYTES) + 1;

    ASSERT(conn->files == f);
    if (conn->writes)
        return writer_read(f, number, frame, page);
    ASSERT(frame == 0);
    /* SQLite reads the first page before it has a transaction, to find the journal mode. */
    return conn->pin.files ? db_pin_read(&conn->pin, number, page, NULL)
                           : db_published_read(f, number, page);
}

/* Forgets the frames from this one on, which SQLite has rolled back. */
static void frames_forget(struct db_files *f, uint32_t frame)
{
    struct db_version v;

    ASSERT(frame > 0);
    sqlite3_mutex_enter(f->mutex);
    while (f->wal.table.frame_count >= frame)
        if (db_page_table_pop(&f->wal.table, &v))
            db_place_free(f, &v, false);
    sqlite3_mutex_leave(f->mutex);
    if (!db_shm_region(f, wal_region_of(frame)))
        return;
    const struct wal_segment s = segment_of(f, frame);
    if (frame - 1 == s.before)
        wal_segment_clear(s);
    else
        segment_truncate(s, frame - 1);
}

/* SQLite has searched the index for a frame to overwrite. It does not tell for which page, so the
 * entries that can lead to this frame are verified: its own, and those of earlier regions whose
 * slot differs from it in one bit. */
static bool may_be_overwritten(const struct db_files *f, uint32_t frame)
{
    if (frame > f->wal.table.frame_count || !db_shm_region(f, wal_region_of(frame)) ||
        db_wal_page_of(f, frame) != f->wal.table.frames[frame].number)
        return false;
    for (uint32_t bit = WAL_REGION_FRAMES; bit <= UINT16_MAX && bit < frame; bit *= 2)
        if (!has_slot(f, frame - bit))
            return false;
    return true;
}

/* After a rollback to a savepoint, a new frame takes the place of an earlier one. */
static int frame_added(struct db_files *f, uint32_t frame, uint32_t number, const uint8_t *page,
                       uint32_t crc)
{
    frames_forget(f, frame);
    return frame_push(f, number, page, crc);
}

static int header_written(struct db_files *f, uint32_t frame, uint32_t number,
                          const struct db_frame_write *previous)
{
    if (!f->wal.page_first)
        f->wal.last_write = (struct db_frame_write){.frame = frame, .number = number};
    else if (previous->frame == frame)
        return frame_added(f, frame, number, previous->page, previous->crc);
    return 0;
}

static int page_written(struct db_files *f, uint32_t frame, const uint8_t *page,
                        const struct db_frame_write *previous)
{
    struct db_wal *w = &f->wal;
    const uint32_t crc = crc32c(0, page, DB_PAGE_BYTES);

    if (!w->page_first && previous->frame == frame)
        return frame_added(f, frame, previous->number, page, crc);
    const bool overwrites = may_be_overwritten(f, frame);
    if (!overwrites && !w->page_first)
        return index_damaged(f, "an entry");
    const int rc = overwrites ? frame_overwrite(f, frame, page, crc) : 0;
    if (rc == 0 && w->page_first) /* only the next write shows whether the frame is new */
        w->last_write = (struct db_frame_write){
            .frame = frame, .crc = crc, .page = page, .needs_header = !overwrites};
    return rc;
}

/* SQLite writes the header and the page of a new frame directly after each other: the header first
 * up to version 3.54, the page first since 3.55. The first write of a transaction shows the order,
 * because it belongs to a new frame. A page alone replaces an earlier version of the same
 * transaction. A header alone only has a new checksum. */
int db_wal_sqlite_write(struct db_files *f, const uint8_t *src, size_t len, uint64_t offset)
{
    struct db_wal *w = &f->wal;
    const struct db_frame_write previous = w->last_write;
    const uint32_t frame = wal_frame_at(offset);
    const uint64_t in_frame = offset - wal_frame_offset(frame);
    const bool is_header = in_frame == 0 && len == WAL_FRAME_HEADER_BYTES;
    const bool is_page = in_frame == WAL_FRAME_HEADER_BYTES && len == DB_PAGE_BYTES;

    w->last_write = (struct db_frame_write){.frame = 0};
    if (!is_header && !is_page)
        return ERR_NOT_SUPPORTED;
    if (frame <= w->tip_frames || frame > w->table.frame_count + 1)
        return index_damaged(f, "the writer's header");
    if (previous.needs_header && !(is_header && frame == previous.frame))
        return index_damaged(f, "an entry");
    if (previous.frame == 0 && w->table.frame_count == w->tip_frames)
        w->page_first = is_page;
    if (is_header)
        return header_written(f, frame, get_be32(src), &previous);
    return page_written(f, frame, src, &previous);
}

/* If frames were rolled back, SQLite has removed their pages from its cache by the numbers in the
 * index, which are not verified. The rewind makes it empty the cache. */
static void writer_transaction_ended(struct db_files *f)
{
    const struct wal_index_header *both = start_of(f->shm[0])->header;
    const struct wal_index_header *h = db_wal_header_is_valid(&both[0]) ? &both[0] : &both[1];

    f->wal.last_write = (struct db_frame_write){.frame = 0};
    if (db_wal_header_is_valid(h)) {
        f->wal.tip_frames = h->frames;
        f->wal.tip_page_count = h->page_count;
    }
    if (f->wal.table.frame_count > f->wal.tip_frames)
        db_wal_rewind(f, db_wal_tip(f));
}

/* SQLite asks for several locks at once to rebuild the index, or to restart the WAL. Both would
 * lose frames, and only damage makes the writer try them. */
int db_wal_writer_lock(struct db_files *f, int offset, int n, int flags)
{
    if (!(flags & SQLITE_SHM_LOCK)) {
        if (offset == DB_SHM_LOCK_WRITE)
            writer_transaction_ended(f);
        return 0;
    }
    if (n > 1)
        return index_damaged(f, "the writer's header");
    if (offset == DB_SHM_LOCK_CHECKPOINT)
        return ERR_BUSY;
    if (offset == DB_SHM_LOCK_WRITE && !db_wal_headers_are_valid(f->shm[0]))
        return index_damaged(f, "the writer's header");
    /* Before the first frame of the WAL, SQLite changes its read lock until the header matches. */
    if (offset > DB_SHM_LOCK_READ && !db_wal_header_is_valid(start_of(f->shm[0])->header))
        return index_damaged(f, "the writer's header");
    return 0;
}

/* SQLite verifies the header before it takes a read lock, and starts again if the header differs
 * afterwards. So the header at this moment is the view of the transaction. With the write lock, a
 * reader that finds a header half written would rebuild the index; without it, it tries again. */
int db_wal_reader_lock(struct db_file *reader, int offset, int flags)
{
    struct db_files *f = reader->files;

    ASSERT(!reader->writes);
    if (offset < DB_SHM_LOCK_READ)
        return flags & SQLITE_SHM_LOCK ? readers_check(f) : 0;
    if (flags == (SQLITE_SHM_UNLOCK | SQLITE_SHM_SHARED))
        db_pin_end(&reader->pin);
    if (flags != (SQLITE_SHM_LOCK | SQLITE_SHM_SHARED))
        return 0;
    ASSERT(!reader->pin.files);
    sqlite3_mutex_enter(f->mutex);
    const struct wal_index_header h = db_wal_header_load(f->wal.readers, 0);
    const bool valid = db_wal_header_is_valid(&h);
    if (valid)
        db_pin_begin_at(&reader->pin, f,
                        (struct db_position){(uint64_t)h.salt[1] << 32 | h.salt[0], h.page_count});
    sqlite3_mutex_leave(f->mutex);
    return valid ? 0 : ERR_BUSY;
}

/* ---- views ----------------------------------------------------------------------------------- */

struct db_position db_wal_tip(const struct db_files *f)
{
    return (struct db_position){f->wal.table.dropped + f->wal.tip_frames, f->wal.tip_page_count};
}

uint64_t db_wal_tip_end(const struct db_files *f)
{
    return wal_frame_offset(f->wal.tip_frames + 1);
}

void db_wal_rewind(struct db_files *f, struct db_position to)
{
    uint32_t frames = frame_of(f, to);

    ASSERT(frames <= f->wal.tip_frames);
    if (frames < f->wal.table.frame_count)
        frames_forget(f, frames + 1);
    tip_write(f, frames, to.page_count);
    ASSERT(f->wal.table.frame_count <= f->wal.tip_frames);
}

/* The frames of the table belong to lane APPLY, so the page numbers come from the writer's index. If one is damaged,
 * db_retained_advance finds it before a snapshot uses the record of changed pages. */
void db_wal_publish(struct db_files *f, struct db_position to)
{
    const uint32_t from = db_wal_frames(f), last = frame_of(f, to);

    ASSERT(last >= from);
    if (last == from && to.page_count == db_wal_published(f).page_count)
        return; /* readers keep their caches */
    for (uint32_t frame = from + 1; frame <= last; frame++) {
        const uint32_t number = db_wal_page_of(f, frame);
        db_dirty_note(&f->dirty, number <= to.page_count ? number : 0);
    }
    published_set(f, last, to.page_count);
    db_mirror_publish(f, f->wal.table.dropped + from, to);
    readers_write(f);
}

int db_wal_restart(struct db_files *f)
{
    struct db_wal *w = &f->wal;
    const uint32_t count = frame_of(f, w->retained.through);

    ASSERT(w->table.frame_count == w->tip_frames); /* the writer has no transaction */
    if (db_wal_index_check(f, count + 1, w->tip_frames))
        return ERR_CORRUPT;
    sqlite3_mutex_enter(f->mutex);
    published_set(f, db_wal_frames(f) - count, db_wal_published(f).page_count);
    db_page_table_drop_frames(&w->table, count);
    sqlite3_mutex_leave(f->mutex);
    for (uint32_t frame = 1; frame <= w->table.frame_count; frame++)
        wal_segment_add(segment_of(f, frame), frame, w->table.frames[frame].number);
    tip_write(f, w->table.frame_count, w->tip_page_count);
    return 0;
}

/* ---- open and close -------------------------------------------------------------------------- */

int db_wal_open(struct db_files *f, uint32_t page_count)
{
    ASSERT(db_files_are_replicated(f));
    ASSERT(page_count > 0);
    ASSERT(f->wal.table.frame_count == 0);
    ASSERT(page_count < f->wal.table.page_cap);
    int rc = db_shm_region_create(f, 0);
    if (rc)
        return rc;
    published_set(f, 0, page_count);
    tip_write(f, 0, page_count);
    readers_write(f);
    f->wal.retained.through = db_wal_published(f);
    f->stores[DB_SLOT_WAL].exists = true;
    return 0;
}

int db_wal_init(struct db_files *f)
{
    ASSERT(!db_files_are_replicated(f));
    f->wal = (struct db_wal){.readers = mem_zalloc(sizeof(struct wal_index_start)), .room.dir = ""};
    list_init(&f->wal.pins);
    list_init(&f->wal.leases.by_use);
    f->pool_id = page_pool_new_file(f->pool);
    f->writing[DB_SLOT_MAIN] = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    f->writing[DB_SLOT_WAL] = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    f->writing[DB_SLOT_SPILL] = sqlite3_mutex_alloc(SQLITE_MUTEX_FAST);
    if (!f->wal.readers || !f->writing[DB_SLOT_MAIN] || !f->writing[DB_SLOT_WAL] ||
        !f->writing[DB_SLOT_SPILL])
        return ERR_NOMEM;
    return 0;
}

void db_wal_fini(struct db_files *f)
{
    for (unsigned i = 0; i < DB_SLOT_COUNT; i++) {
        sqlite3_mutex_free(f->writing[i]);
        f->writing[i] = NULL;
    }
    if (db_files_are_replicated(f))
        db_place_free_all(f);
    db_page_table_fini(&f->wal.table);
    mem_free(f->wal.readers);
    f->wal = (struct db_wal){.readers = NULL};
}
