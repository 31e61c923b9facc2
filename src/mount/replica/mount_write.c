/* mount_write.c — what programs may write. A change is only staged until the call at which SQLite
 * commits it; that call returns the result of the cluster. All else is refused.
 *
 *   WAL mode           the write that completes a commit frame
 *   rollback journal   removing or truncating the journal, or clearing its header
 *
 * Without a journal (MEMORY, OFF), no call marks a commit in every locking mode. */
#include "mount_int.h"

enum {
    JOURNAL_HEADER_BYTES = 28,
    JOURNAL_GAP_MAX = 1 << 16, /* a further header begins at the next sector */
    FRAME_SALT_AT = 8,
    GROWTH_MAX = 1 << 22, /* pages that a transaction has added, but not written yet */
};

static int refuse(struct replica *r, const char *reason)
{
    return replica_fail(r, ERR_PERMISSION, "a change was refused: %s", reason);
}

static int refuse_other_program(struct replica *r)
{
    return refuse(r, "only SQLite with its locks can change these files; the rqlite shell can "
                     "replace or drop a database");
}

static int refuse_after_error(struct replica *r)
{
    return replica_fail(r, ERR_IO,
                        "after an error of the disk, a program with exclusive locking must open "
                        "the database again");
}

static bool page_number_is_plausible(const struct replica *r, uint64_t number)
{
    return number <= (uint64_t)r->version.page_count + r->wal.tail + GROWTH_MAX;
}

void transaction_discard(struct replica *r)
{
    struct replica_transaction *t = &r->transaction;

    if (t->last_page) { /* with a journal, the program has also written its pages to the cache */
        for (uint32_t frame = r->wal.tail; frame > r->wal.committed; frame--) {
            page_cache_outdate(r, r->wal.page_of[frame]);
            r->cache.is_torn = true;
        }
    }
    staged_discard(r);
    mount_frames_rewind(&t->frames, r->wal.committed);
    t->file_of[MOUNT_WAL] = t->file_of[MOUNT_JOURNAL] = NULL;
    t->journal_bytes = t->last_page = 0;
    t->journal_is_closed = false;
}

/* ---- WAL mode -------------------------------------------------------------------------------- */

/* A program restarts or truncates the WAL. The committed frames are first copied to the main
 * file. */
static int wal_empty(struct replica *r)
{
    if (r->wal.committed > 0 && !r->transaction.may_restart && !(r->exclusive & LOCK_FILE))
        return refuse_other_program(r);
    int rc = wal_copy(r, r->wal.committed);
    if (rc)
        return rc;
    wal_reset(r);
    r->transaction.may_restart = false;
    mount_frames_rewind(&r->transaction.frames, 0);
    return 0;
}

/* The salt and the number of its first frame identify the snapshot of a transaction. SQLite leaves
 * the salt out of a header that it will write again. */
static bool has_current_salt(const struct replica *r)
{
    const uint8_t *salt = r->transaction.frames.header + FRAME_SALT_AT;

    return get_u64(salt) == 0 || memcmp(salt, r->wal.salt, sizeof(r->wal.salt)) == 0;
}

static bool frame_is_valid(const struct replica *r, enum mount_frames_result result,
                           const struct mount_frame *f)
{
    switch (result) {
    case FRAMES_REFUSED:
        return false;
    case FRAMES_NOTHING:
        return true;
    case FRAMES_HEADER_AGAIN:
        return r->wal.page_of[f->frame] == f->page;
    case FRAMES_COMPLETE:
        return page_number_is_plausible(r, f->page) && page_number_is_plausible(r, f->page_count);
    }
    UNREACHABLE();
}

/* Without exclusive locking, SQLite holds a read lock of the WAL whenever it writes a frame. It lacks
 * that lock only after a statement has failed to get it, and has left its changes half finished. */
static bool writer_has_read_lock(const struct replica *r)
{
    for (struct list *l = r->owners.next; l != &r->owners; l = l->next) {
        const struct lock_owner *o = LIST_ENTRY(l, struct lock_owner, link);
        if (o->exclusive & LOCK_WRITE)
            return o->held & LOCK_READ_WAL;
    }
    return false;
}

/* Stores a part of a frame. The write that completes a commit frame commits in the cluster. */
static int frame_write(struct replica *r, struct slice bytes, uint64_t offset)
{
    struct mount_frame f = {0};
    const enum mount_frames_result result =
        mount_frames_write(&r->transaction.frames, bytes, offset, &f);

    if (!frame_is_valid(r, result, &f))
        return refuse(r, "the WAL was written in an order that no known version of SQLite uses");
    if (result != FRAMES_NOTHING && !has_current_salt(r))
        return refuse(r, "its transaction has read an earlier version");
    if (!(r->exclusive & LOCK_FILE) && !writer_has_read_lock(r))
        return refuse(r, "its transaction has lost its read lock; repeat the whole transaction");
    int rc = replica_write(r, MOUNT_WAL, bytes, offset);
    if (rc == 0 && result == FRAMES_COMPLETE)
        rc = frame_note(r, f.frame, f.page);
    if (rc || result != FRAMES_COMPLETE || f.page_count == 0)
        return rc;
    if (r->exclusive & LOCK_FILE) /* the program may update only a private index */
        r->wal.index_is_old = true;
    return writer_commit(r, f.page_count);
}

static int wal_write(struct replica *r, struct slice bytes, uint64_t offset)
{
    const bool is_header = offset == 0 && bytes.len == WAL_HEADER_BYTES &&
                           get_be32(bytes.data) == WAL_MAGIC &&
                           get_be32(bytes.data + WAL_PAGE_SIZE_AT) == PAGE;
    const uint64_t former_bytes = r->wal.bytes;
    int rc = is_header ? wal_empty(r) : frame_write(r, bytes, offset);

    if (rc == 0 && is_header) {
        /* A new header does not shorten a file. After ROLLBACK TO has discarded all frames, older
         * versions of SQLite read the checksum of one of them at the commit. */
        r->wal.bytes = former_bytes;
        memcpy(r->wal.salt, bytes.data + WAL_SALT_AT, sizeof(r->wal.salt));
        rc = replica_write(r, MOUNT_WAL, bytes, 0);
    }
    if (rc == 0) {
        if (offset + bytes.len > r->wal.bytes)
            r->wal.bytes = offset + bytes.len;
        return 0;
    }
    /* SQLite may have been completing a transaction that has committed. */
    const bool has_committed = r->wal.published < r->wal.committed;
    transaction_discard(r);
    if (has_committed || is_header || rc == ERR_PERMISSION)
        r->wal.index_is_old = true;
    return has_committed ? ERR_TIMEOUT : rc;
}

/* A write to the main file without a journal, which must not change the database. There are two
 * valid cases. With exclusive locking, SQLite checkpoints without further locks, and so writes
 * committed pages. And a change to journal_mode MEMORY or OFF rewrites the header; that is accepted
 * but not kept, so the next transaction returns to WAL mode. */
static int unchanged_page_write(struct replica *r, uint32_t number, const uint8_t *page)
{
    uint8_t own[PAGE];

    if (!r->uses_journal && number <= r->version.page_count) {
        int rc = page_read(r, number, false, own);
        if (rc)
            return rc;
        if (memcmp(own, page, PAGE) == 0)
            return page_write(r, number, page);
        memcpy(own, page, PAGE);
        header_for_cluster(r, own);
        if (number == 1 && memcmp(own, r->first, PAGE) == 0) {
            page_cache_outdate(r, 1);
            r->cache.is_torn = true;
            r->change_counter++;
            if (r->has_reported_mode)
                return 0;
            r->has_reported_mode = true;
            return replica_fail(r, 0,
                                "journal_mode MEMORY and OFF cannot be replicated, so the database "
                                "stays in WAL mode. Further connections that set them get "
                                "\"database is locked\"; use journal_mode=WAL, or rqlite run");
        }
    }
    return refuse(r, "it has no journal; use journal_mode WAL, DELETE, TRUNCATE or PERSIST");
}

/* ---- rollback journal ------------------------------------------------------------------------ */

/* Stages a page of a transaction with a journal in the WAL, which programs do not see in that
 * mode. */
static int main_write(struct replica *r, struct slice bytes, uint64_t offset)
{
    struct replica_transaction *t = &r->transaction;
    const uint32_t number = (uint32_t)(offset / PAGE) + 1;

    if (bytes.len != PAGE || offset % PAGE != 0 || !page_number_is_plausible(r, offset / PAGE))
        return refuse(r, "the page size must be 4096");
    if (t->journal_bytes == 0)
        return unchanged_page_write(r, number, bytes.data);
    if (t->last_page == 0)
        staged_discard(r); /* frames of a transaction in WAL mode that was rolled back */
    const bool is_new = number >= r->page_cap || !r->pages[number].staged_frame;
    const uint32_t frame = is_new ? r->wal.tail + 1 : r->pages[number].staged_frame;
    int rc = replica_write(r, MOUNT_WAL, bytes, wal_frame_offset(frame) + WAL_FRAME_HEADER_BYTES);
    if (rc == 0 && is_new)
        rc = frame_note(r, frame, number);
    if (rc)
        return rc;
    r->pages[number].staged_frame = frame;
    if (number > t->last_page)
        t->last_page = number;
    return 0;
}

/* Commits the staged pages, and copies them to the main file. A ROLLBACK gets here too, after it
 * has written the former pages back. SQLite shortens the file only after the commit, so the size is
 * taken from the header. */
static int journal_commit(struct replica *r)
{
    uint8_t first[PAGE];
    int rc = page_read(r, 1, true, first);

    if (rc)
        return rc;
    const uint32_t page_count = get_be32(first + FILE_PAGE_COUNT_AT);
    if (page_count == 0 || !page_number_is_plausible(r, page_count))
        return refuse(r, "the header has no valid size");
    rc = writer_commit(r, page_count);
    if (rc)
        return rc;
    r->uses_journal = first[FILE_WRITE_VERSION_AT] == 1;
    r->wal.index_is_old = !r->uses_journal;
    if (wal_copy(r, r->wal.committed)) { /* the cluster has the commit, so it must not fail */
        r->cache.is_torn = r->cache.has_frames = true;
        r->cache.page_count = page_count;
        return 0;
    }
    wal_reset(r);
    replica_mark_published(r);
    return 0;
}

/* The program finalizes its journal, which commits. With exclusive locking it reads on without a
 * new lock, so after a failure the cache is repaired at once. Such a program can even unlink its
 * journal, if a change to WAL mode has failed. */
static int journal_end(struct replica *r)
{
    int rc = r->transaction.last_page ? journal_commit(r) : 0;

    transaction_discard(r);
    if (rc)
        (void)cache_refresh(r);
    return rc;
}

/* SQLite writes the number, the page and the checksum of a record separately. A record begins
 * at a multiple of 8. If one is not recognized, the commit is refused. */
static int journal_record_note(struct replica *r, struct slice bytes, uint64_t offset)
{
    struct replica_transaction *t = &r->transaction;
    const uint32_t number = t->journal_page;
    const bool is_page_number = bytes.len == 4 && offset % 8 == 0;
    const bool is_page = bytes.len == PAGE && offset % 8 == 4;

    t->journal_page = is_page_number ? get_be32(bytes.data) : 0;
    return is_page ? journal_image_verify(r, number, bytes.data) : 0;
}

static int journal_write(struct replica *r, struct slice bytes, uint64_t offset)
{
    static const uint8_t zeros[JOURNAL_HEADER_BYTES];
    static const uint8_t magic[] = {0xD9, 0xD5, 0x05, 0xF9, 0x20, 0xA1, 0x63, 0xD7};
    struct replica_transaction *t = &r->transaction;

    if (offset == 0 && slice_equal(bytes, slice_of(zeros, sizeof(zeros))))
        return journal_end(r);
    /* The magic number alone follows the name of a super-journal. With a super-journal, SQLite
 * would ignore an error of the commit. */
    if (slice_equal(bytes, slice_of(magic, sizeof(magic))))
        return refuse(r, "a transaction cannot be atomic over several files");
    if (t->journal_bytes == 0 && (offset > 0 || bytes.len < JOURNAL_HEADER_BYTES))
        return refuse(r, "its transaction has lost its locks");
    if (offset > t->journal_bytes + JOURNAL_GAP_MAX)
        return refuse_other_program(r);
    if (t->journal_bytes == 0) {
        r->journal_number = r->journal_number % UINT32_MAX + 1; /* never 0 */
        blocks_forget(r, MOUNT_JOURNAL, 0);
    }
    int rc = replica_write(r, MOUNT_JOURNAL, bytes, offset);
    if (rc == 0 && offset + bytes.len > t->journal_bytes)
        t->journal_bytes = offset + bytes.len;
    return rc ? rc : journal_record_note(r, bytes, offset);
}

/* ---- the calls ------------------------------------------------------------------------------- */

/* Records which process writes to f, and whether it is or was a lock owner. Only then can
 * has_write_lock check the locks of that process. */
static void writer_note(struct mount_file *f, uint64_t process)
{
    const struct list *files = &f->replica->mount->files;

    if (f->writer == process)
        return;
    f->writer = process;
    f->writer_is_owner = owner_find(f->replica, process) != NULL;
    for (struct list *l = files->next; l != files && process && !f->writer_is_owner; l = l->next) {
        const struct mount_file *other = LIST_ENTRY(l, struct mount_file, link);
        f->writer_is_owner = other->replica == f->replica && other->locker == process;
    }
}

/* A process that has lost its locks must not write under those of the next one. */
static bool has_write_lock(const struct mount_file *f)
{
    const struct replica *r = f->replica;
    unsigned locks = r->exclusive;

    if (f->writer_is_owner) {
        const struct lock_owner *o = owner_find(r, f->writer);
        locks = o ? o->exclusive : 0;
    }
    if (f->kind == MOUNT_WAL)
        return locks & (LOCK_WRITE | LOCK_FILE) && !r->uses_journal && !r->transaction.last_page;
    if (f->kind == MOUNT_MAIN)
        return locks & LOCK_FILE && r->transaction.file_of[MOUNT_MAIN];
    return f->kind == MOUNT_JOURNAL && locks & (LOCK_RESERVED | LOCK_FILE);
}

/* Sets `busy` if the transaction that has the write lock uses this file. */
static bool write_begin(struct mount_file *f)
{
    const struct mount_file *used = f->replica->transaction.file_of[f->kind];

    return has_write_lock(f) && (!used || used == f) && replica_busy_try(f->replica);
}

/* Keeps the bytes that the kernel writes back, so that it can read them again. */
static int shm_write(struct replica *r, struct slice bytes, uint64_t offset)
{
    if (offset / WAL_REGION_BYTES >= SHM_REGIONS ||
        bytes.len > (uint64_t)SHM_REGIONS * WAL_REGION_BYTES - offset)
        return ERR_NOSPC;
    for (size_t done = 0, len; done < bytes.len; done += len) {
        uint8_t **region = &r->wal.shm[(offset + done) / WAL_REGION_BYTES];
        const size_t at = (size_t)((offset + done) % WAL_REGION_BYTES);
        len = bytes.len - done < WAL_REGION_BYTES - at ? bytes.len - done : WAL_REGION_BYTES - at;
        if (!*region) /* the kernel would drop the page after an error */
            *region = mem_must_zalloc(WAL_REGION_BYTES);
        memcpy(*region + at, bytes.data + done, len);
    }
    return 0;
}

static int file_write(struct mount_file *f, struct slice bytes, uint64_t offset)
{
    struct replica *r = f->replica;

    if (r->transaction.may_lack_commit)
        return refuse_after_error(r);
    if (r->transaction.may_have_misread)
        return refuse(r, "another program has written to the files during its transaction");
    if (!write_begin(f))
        return refuse_other_program(r);
    r->transaction.file_of[f->kind] = f;
    int rc;
    if (f->kind == MOUNT_WAL)
        rc = wal_write(r, bytes, offset);
    else if (f->kind == MOUNT_MAIN)
        rc = main_write(r, bytes, offset);
    else
        rc = journal_write(r, bytes, offset);
    replica_busy_end(r);
    return rc;
}

/* Repairs the cache after a write has failed with rc. The kernel has put the bytes into its cache
 * before the write, and may keep them. */
static void main_write_undo(struct replica *r, int rc, uint64_t offset, size_t len)
{
    if (rc == ERR_PERMISSION) {
        cache_distrust(r);
        cache_drop_await(r);
        return;
    }
    /* The writer has the exclusive lock, so no other program has read them. */
    for (uint64_t i = offset / PAGE; i < r->cache.page_count && i * PAGE < offset + len; i++) {
        page_cache_outdate(r, (uint32_t)i + 1);
        r->cache.is_torn = true;
    }
}

int mount_write(struct mount_file *f, uint64_t process, struct slice bytes, uint64_t offset)
{
    struct replica *r = f->replica;
    int rc = 0;

    mount_enter(r->mount);
    writer_note(f, process);
    if (f->kind == MOUNT_SHM)
        rc = shm_write(r, bytes, offset);
    else if (!f->for_cache)
        rc = file_write(f, bytes, offset);
    if (rc && f->kind == MOUNT_MAIN)
        main_write_undo(r, rc, offset, bytes.len);
    mount_leave(r->mount);
    return rc;
}

void mount_distrust(struct mount_file *f)
{
    struct replica *r = f->replica;

    ASSERT(f->kind == MOUNT_MAIN || f->kind == MOUNT_SHM);
    mount_enter(r->mount);
    if (f->kind == MOUNT_SHM) {
        (void)replica_fail(r, 0, "a program has written to the -shm file; that is undone");
        index_distrust(r);
    } else {
        (void)refuse_other_program(r);
    }
    cache_distrust(r); /* also a wrong index makes programs cache wrong pages */
    mount_leave(r->mount);
}

/* The size of MAIN follows from the commits, and the WAL is shortened when it restarts. */
static int file_truncate(struct mount_file *f, uint64_t bytes)
{
    struct replica *r = f->replica;
    int rc = 0;

    if (f->kind == MOUNT_WAL && bytes >= r->wal.bytes)
        return 0;
    if (r->transaction.may_lack_commit)
        return refuse_after_error(r);
    if (!write_begin(f))
        return refuse_other_program(r);
    if (f->kind == MOUNT_WAL && bytes < wal_frame_offset(r->wal.tail + 1))
        rc = wal_empty(r);
    else if (f->kind == MOUNT_JOURNAL && bytes == 0)
        rc = journal_end(r);
    replica_busy_end(r);
    return rc;
}

int mount_truncate(struct mount_file *f, uint64_t bytes)
{
    mount_enter(f->replica->mount);
    int rc = file_truncate(f, bytes);
    mount_leave(f->replica->mount);
    return rc;
}

int replica_remove(struct replica *r, enum mount_kind kind)
{
    if (kind == MOUNT_SHM && r->exclusive & LOCK_FILE)
        return ERR_PERMISSION; /* SQLite ignores that */
    if (kind == MOUNT_WAL && r->exclusive & LOCK_FILE) {
        r->transaction.wal_is_removed = true;
        r->transaction.file_of[MOUNT_WAL] = NULL;
        return 0;
    }
    if (kind == MOUNT_JOURNAL && r->transaction.journal_bytes == 0)
        return ERR_NOT_FOUND; /* it must not look like a commit */
    if (kind != MOUNT_JOURNAL || !r->transaction.journal_is_closed || !replica_busy_try(r))
        return refuse_other_program(r);
    int rc = journal_end(r);
    replica_busy_end(r);
    return rc;
}
