/* db_blocks.c — moves versions of pages out of their blocks of the WAL: to the main file, or to free
 * blocks nearer to its start (docs/decisions/0104).
 *
 *   | kept | free | kept | just kept, between replaced ones | frames |
 *   | kept | kept | kept | kept | frames |
 *
 * A version is written to its new place before the tables lead there, and its old place is reused only
 * afterwards. So readers continue meanwhile (db_pin.c), and a write that fails loses nothing. */
#include "db_int.h"

/* Returns the result of a checkpoint whose last step has returned rc. */
static int result_of(const struct db_files *f, int rc)
{
    if (f->wal.sums.is_damaged)
        return db_page_sums_damaged(f);
    return rc == ERR_IO || rc == ERR_CORRUPT ? rc : 0;
}

/* Returns the page in a block, and sets *v; 0: there is none. */
static uint32_t block_get(struct db_files *f, uint32_t block, struct db_version *v)
{
    sqlite3_mutex_enter(f->mutex);
    const uint32_t number = db_page_sums_block(&f->wal.sums, block, v);
    sqlite3_mutex_leave(f->mutex);
    return number;
}

/* ---- to the main file ------------------------------------------------------------------------ */

/* Copies the block if it has the version of its page in that state. */
static int block_copy_to_main(struct db_files *f, uint32_t block, struct db_position at)
{
    struct db_version v, wanted;
    uint8_t page[DB_PAGE_BYTES];
    const uint32_t number = block_get(f, block, &v);

    if (number == 0 || number > at.page_count || v.position <= f->wal.copied)
        return 0;
    if (!db_page_sums_find(&f->wal.sums, at.frames, number, &wanted) ||
        wanted.position < v.position)
        return db_page_sums_damaged(f);
    if (wanted.block != block)
        return 0;
    const int rc = db_page_read(f, number, &v, page);
    return rc ? rc
              : db_files_write(f, DB_SLOT_MAIN, page, DB_PAGE_BYTES, db_page_offset(number, 0));
}

void db_blocks_note_copied(struct db_files *f, struct db_position at)
{
    ASSERT(at.frames >= f->wal.copied);
    f->wal.has_copied_blocks |= at.frames > f->wal.copied;
    f->wal.copied = at.frames;
}

int db_blocks_trim_main(struct db_files *f, struct db_position at)
{
    const uint64_t size = (uint64_t)at.page_count * DB_PAGE_BYTES;

    sqlite3_mutex_enter(f->mutex);
    ASSERT(f->wal.retained.through.frames >= at.frames);
    const bool is_longer = f->stores[DB_SLOT_MAIN].size > size;
    sqlite3_mutex_leave(f->mutex);
    return is_longer ? db_files_truncate(f, DB_SLOT_MAIN, size) : 0;
}

int db_blocks_copy_to_main(struct db_files *f, bool *is_short)
{
    const struct db_position at = db_wal_published(f);
    const uint32_t last = f->wal.sums.base + db_wal_frames(f);
    int rc = 0;

    ASSERT(!f->live); /* only a snapshot writes to a live file */
    ASSERT(!f->wal.snapshot);
    for (uint32_t block = 1; rc == 0 && block <= last; block++)
        rc = block_copy_to_main(f, block, at);
    if (rc == 0 && !f->wal.sums.is_damaged) {
        db_blocks_note_copied(f, at);
        rc = db_blocks_trim_main(f, at);
    }
    *is_short = rc != 0;
    return result_of(f, rc);
}

/* ---- within the WAL -------------------------------------------------------------------------- */

static bool is_free(const struct db_page_sums *s, uint32_t block)
{
    return s->blocks[block].page == 0;
}

/* Copies the content; the tables still lead to `from`. */
static int block_copy(struct db_files *f, uint32_t from, uint32_t to)
{
    struct db_version v;
    uint8_t page[DB_PAGE_BYTES];
    const uint32_t number = block_get(f, from, &v);

    const int rc = number ? db_page_read(f, number, &v, page) : ERR_CORRUPT;
    return rc ? rc
              : db_files_write(f, DB_SLOT_WAL, page, DB_PAGE_BYTES, db_page_offset(number, to));
}

/* Moves the last kept blocks to the first free ones. Those up to `after` stay, so that the work is
 * limited by what was written since the last checkpoint. */
static int kept_blocks_move(struct db_files *f, uint32_t after)
{
    struct db_page_sums *s = &f->wal.sums;
    uint32_t to = 1;

    for (uint32_t from = s->base; from > after; from--) {
        if (is_free(s, from))
            continue;
        while (to < from && !is_free(s, to))
            to++;
        if (to == from)
            break;
        const int rc = block_copy(f, from, to);
        if (rc)
            return rc;
        sqlite3_mutex_enter(f->mutex);
        db_page_sums_move(s, from, to);
        sqlite3_mutex_leave(f->mutex);
        PROBE(BLOCK_MOVED, true);
    }
    return 0;
}

/* The frames stay if their new places would overlap the old ones, which a failure must leave intact. */
static int frames_move(struct db_files *f)
{
    struct db_page_sums *s = &f->wal.sums;
    uint32_t base = s->base;
    int rc = 0;

    while (base > 0 && is_free(s, base))
        base--;
    if (base == s->base || s->frame_count > s->base - base)
        return 0;
    for (uint32_t frame = 1; rc == 0 && frame <= s->frame_count; frame++)
        rc = block_copy(f, s->base + frame, base + frame);
    if (rc)
        return rc;
    /* Another lane truncates the WAL after wal_end (db_wal_truncate). */
    sqlite3_mutex_enter(f->mutex);
    db_page_sums_rebase(s, base);
    f->wal_end = db_wal_tip_end(f);
    if (f->stores[DB_SLOT_WAL].sparse)
        db_sparse_truncate(&f->stores[DB_SLOT_WAL], f->wal_end);
    sqlite3_mutex_leave(f->mutex);
    return 0;
}

int db_blocks_compact(struct db_files *f, uint32_t after)
{
    ASSERT(db_wal_frames(f) == 0);
    ASSERT(after <= f->wal.sums.base);
    const int rc = kept_blocks_move(f, after);
    return result_of(f, rc ? rc : frames_move(f));
}
