/* vfs_database.c — a database on a cluster, as a file in rollback journal mode
 * (https://sqlite.org/lockingv3.html). Its locks follow the rules of WAL mode:
 *
 *   SHARED             take a snapshot; if the statement writes, wait for the writer first
 *   RESERVED           wait for the writer; fails if the snapshot is outdated
 *   EXCLUSIVE          confirm the snapshot, if the commit of another file may depend on it
 *   SQLITE_FCNTL_SYNC  commit, if SQLite has incremented the change counter
 *   a lower lock       discard the changed pages, and free the writer
 *
 * SQLite drops its own cache if the change counter of the header differs, which WAL mode does not
 * maintain. So it reads the snapshot's generation there, and the original bytes are sent back. */
#include "client_vfs_int.h"

#include <rq/util/assert.h>

enum {
    PAGE = WIRE_PAGE_BYTES,
    DB_NAME_VERSION = 3039000, /* the first SQLite with sqlite3_db_name */
    FIRST_ATTACHED = 2,        /* after main and temp */
};

/* It is not larger than the files of SQLite's own VFS. Libraries that wrap the default VFS rely on
 * an unchanged szOsFile. */
struct database_file {
    sqlite3_file base;
    struct vfs_database *database;
};

static struct vfs_database *database_of(sqlite3_file *file)
{
    return ((struct database_file *)file)->database;
}

/* Logs the text, or the last error of the source if text is NULL. Returns code. */
static int fail(struct vfs_database *d, int code, const char *text)
{
    d->source->report(d, code, text ? text : d->source->error(d));
    return code;
}

static uint32_t change_counter(struct vfs_database *d)
{
    return d->source->snapshot(d).generation + d->cache_drops;
}

/* Returns what is added to the schema cookie that SQLite sees. A loaded database can have the same
 * cookie as the one that it replaces, and SQLite would then keep the former schema. */
static uint32_t cookie_shift(struct vfs_database *d)
{
    return (d->source->snapshot(d).replacements - d->first_replacement) << 16;
}

/* ---- transactions ---------------------------------------------------------------------------- */

/* Returns true if a snapshot with the writer can contain commits that may still fail. */
static bool may_see_pending_commits(const struct vfs_database *d)
{
    return d->source->confirm != NULL;
}

/* Returns true from the lock RESERVED until SQLite lowers its lock. */
static bool in_write_transaction(const struct vfs_database *d)
{
    return d->state == VFS_WRITING || d->state == VFS_FAILED || d->state == VFS_COMMITTED;
}

/* Returns as source->unlock. */
static int writer_free(struct vfs_database *d, bool confirms)
{
    const int rc = d->source->unlock(d, confirms);

    d->page_count = d->source->snapshot(d).page_count;
    d->expects_write = false;
    d->drops_cache |= rc != 0;
    return rc;
}

/* Sets d->header to that of the snapshot; no page is changed yet. Returns as source->page. */
static int header_load(struct vfs_database *d)
{
    const uint8_t *first;
    const int rc = d->source->page(d, 1, &first);

    if (rc == 0) {
        memcpy(d->header, first, FILE_HEADER_BYTES);
        d->header_counter = change_counter(d);
    }
    return rc;
}

/* Returns true if a running statement writes any file of the connection. */
static bool statement_writes(const struct vfs_database *d)
{
    if (!d->db)
        return false;
    for (sqlite3_stmt *s = sqlite3_next_stmt(*d->db, NULL); s; s = sqlite3_next_stmt(*d->db, s))
        if (sqlite3_stmt_busy(s) && !sqlite3_stmt_readonly(s))
            return true;
    return false;
}

static int database_lock(sqlite3_file *file, int level);

/* Returns true if the connection may write several databases. Local files count only if the writer
 * would expose a read to pending commits, because a program may have no busy handler. */
static bool has_several_databases(const struct vfs_database *d)
{
    int count = 0;

    if (!d->db || sqlite3_libversion_number() < DB_NAME_VERSION)
        return false;
    for (int i = 0;; i++) {
        const char *schema = sqlite3_db_name(*d->db, i);
        if (!schema)
            break;
        const char *path = sqlite3_db_filename(*d->db, schema);
        if (!path || !path[0] || sqlite3_db_readonly(*d->db, schema))
            continue;
        const sqlite3_file *file = sqlite3_database_file_object(sqlite3_filename_journal(path));
        const bool is_replicated = file->pMethods && file->pMethods->xLock == database_lock;
        if (is_replicated || may_see_pending_commits(d))
            count++;
    }
    return count > 1;
}

/* Returns true if the lock SHARED should wait for the writer, because a snapshot from before that
 * wait may be outdated after it. But SQLite does not tell which of several databases a statement
 * writes, and taking all their writers could deadlock. With several databases, RESERVED may
 * therefore fail once (was_outdated), and SQLite's busy handler repeats both locks. */
static bool needs_writer_first(const struct vfs_database *d)
{
    return !d->read_only && statement_writes(d) && (d->was_outdated || !has_several_databases(d));
}

/* Returns as source->begin. */
static int snapshot_take(struct vfs_database *d, bool for_writing)
{
    ASSERT(!in_write_transaction(d));
    const int rc = d->source->begin(d, for_writing);

    d->page_count = d->source->snapshot(d).page_count;
    d->state = rc ? VFS_IDLE : VFS_READING;
    d->expects_write = rc == 0 && for_writing;
    d->was_outdated = false;
    return rc;
}

/* Reports why the source has refused a snapshot or the writer, and returns the code for SQLite. */
static int lock_error(struct vfs_database *d, int rc, bool writes)
{
    switch (rc) {
    case ERR_BUSY:
        return fail(d, SQLITE_BUSY, "other transactions have had the writer for too long");
    case ERR_ABORTED:
    case ERR_STALE:
        return fail(d, SQLITE_BUSY_SNAPSHOT, NULL);
    case ERR_DENIED:
        return fail(d, writes ? SQLITE_READONLY : SQLITE_AUTH, NULL);
    case ERR_NOSPC:
        return fail(d, SQLITE_FULL, NULL);
    default:
        return fail(d, SQLITE_IOERR_LOCK, NULL);
    }
}

/* Gives the connection the database's setting real_digits. An index can contain a REAL that was
 * converted to text, and the program must compute the same keys as the nodes. */
static void digits_follow(struct vfs_database *d)
{
    const bool is_short = d->source->snapshot(d).short_digits;

    if (!d->db || is_short == d->short_digits)
        return;
    d->short_digits = is_short;
    (void)sqlite3_db_config(*d->db, FILE_DIGITS_OPTION,
                            is_short ? FILE_DIGITS_SHORT : FILE_DIGITS_EXACT, NULL);
}

static int read_begin(struct vfs_database *d, bool for_writing)
{
    int rc = snapshot_take(d, for_writing);

    if (rc == ERR_DENIED && for_writing) /* the statement may only write a temporary table */
        rc = snapshot_take(d, false);
    if (rc == 0)
        digits_follow(d);
    return rc ? lock_error(d, rc, false) : SQLITE_OK;
}

static int write_begin(struct vfs_database *d)
{
    ASSERT(d->state == VFS_READING);
    int rc = d->source->lock(d);

    d->was_outdated = rc == ERR_ABORTED;
    if (rc == 0)
        rc = header_load(d);
    if (rc) {
        const int code = lock_error(d, rc, true);
        (void)writer_free(d, false);
        return code;
    }
    vfs_writers_add(d);
    d->written_counter = change_counter(d);
    d->state = VFS_WRITING;
    d->expects_write = false;
    return SQLITE_OK;
}

/* Returns true if SQLite takes the lock EXCLUSIVE within a write transaction, and no database is
 * attached. BEGIN EXCLUSIVE differs: it takes that lock before its transaction counts as
 * writing. */
static bool commits_without_attached(const struct vfs_database *d)
{
    return d->db && sqlite3_libversion_number() >= DB_NAME_VERSION &&
           !sqlite3_db_name(*d->db, FIRST_ATTACHED) &&
           sqlite3_txn_state(*d->db, "main") == SQLITE_TXN_WRITE;
}

/* Confirms the snapshot of an unchanged file, because the commit of another file may depend on what
 * was read from it. This is the last chance: SQLite has EXCLUSIVE on all files before it commits
 * the first one. An unchanged file gets no further call until the others have committed, and then
 * SQLite may ignore its error. */
static int exclusive_begin(struct vfs_database *d)
{
    ASSERT(d->state == VFS_WRITING);
    if (!may_see_pending_commits(d) || d->writer.has_changed || d->writer.is_confirmed ||
        commits_without_attached(d))
        return SQLITE_OK;
    d->writer.is_confirmed = d->source->confirm(d) == 0;
    if (d->writer.is_confirmed)
        return SQLITE_OK;
    /* SQLite repeats BEGIN EXCLUSIVE after BUSY_SNAPSHOT. After BUSY it would keep the snapshot. */
    const bool repeats = statement_writes(d) && sqlite3_get_autocommit(*d->db);
    const int code = fail(d, repeats ? SQLITE_BUSY_SNAPSHOT : SQLITE_IOERR_WRITE, NULL);
    (void)writer_free(d, false);
    d->state = VFS_FAILED;
    return code;
}

static int database_lock(sqlite3_file *file, int level)
{
    struct vfs_database *d = database_of(file);

    if (level == SQLITE_LOCK_SHARED)
        return in_write_transaction(d) ? SQLITE_OK : read_begin(d, needs_writer_first(d));
    if (d->state == VFS_FAILED) /* SQLite has kept RESERVED after a failed BEGIN EXCLUSIVE */
        return fail(d, SQLITE_IOERR_LOCK, "the snapshot was not confirmed: close all cursors");
    if (level == SQLITE_LOCK_EXCLUSIVE && d->state == VFS_WRITING)
        return exclusive_begin(d);
    return d->state == VFS_READING ? write_begin(d) : SQLITE_OK;
}

static int database_unlock(sqlite3_file *file, int level)
{
    struct vfs_database *d = database_of(file);
    int rc = SQLITE_OK;

    if (in_write_transaction(d))
        vfs_writers_remove(d);
    if (level == SQLITE_LOCK_NONE)
        d->source->end(d);
    else if (in_write_transaction(d) && writer_free(d, false) && d->state != VFS_COMMITTED)
        rc = fail(d, SQLITE_IOERR_UNLOCK, NULL); /* open cursors must not use that snapshot */
    /* Without a journal, SQLite's cache may still have the discarded changes. */
    if (d->state == VFS_FAILED || d->drops_cache)
        d->cache_drops += 2; /* SQLite itself may have added 1 to the counter in its cache */
    d->drops_cache = false;
    d->state = level == SQLITE_LOCK_NONE || d->state == VFS_IDLE ? VFS_IDLE : VFS_READING;
    return rc;
}

/* Two databases would commit separately. Locks do not show which ones a transaction changes, because
 * BEGIN IMMEDIATE locks all. After an I/O error, SQLite rolls back the whole transaction. */
int vfs_database_journal_open(sqlite3_vfs *base, const char *journal, sqlite3_file *file)
{
    struct vfs_database *d = vfs_writers_find(journal);
    struct vfs_database *other = d ? vfs_writers_other_changed(d) : NULL;

    if (other)
        return fail(other, SQLITE_IOERR_WRITE,
                    "a transaction cannot change two databases of a cluster: commit "
                    "this one before changing the next");
    if (d)
        d->writer.has_changed = true;
    return vfs_journal_open(base, file);
}

/* Ends a transaction that has nothing to commit, and confirms its snapshot. A failure is an I/O
 * error, because after SQLITE_BUSY the program could repeat the COMMIT, which would then
 * succeed. */
static int unchanged_commit(struct vfs_database *d)
{
    if (d->state != VFS_WRITING || !may_see_pending_commits(d) || d->writer.is_confirmed)
        return SQLITE_OK;
    d->state = writer_free(d, true) ? VFS_FAILED : VFS_COMMITTED;
    return d->state == VFS_FAILED ? fail(d, SQLITE_IOERR_WRITE, NULL) : SQLITE_OK;
}

/* Reports why a commit has failed, and returns the code for SQLite. */
static int commit_error(struct vfs_database *d, int rc)
{
    struct err_text why;

    switch (rc) {
    case ERR_INVALID:
        (void)err_set(&why, rc, "%s (this program has SQLite %s)", d->source->error(d),
                      sqlite3_libversion());
        return fail(d, SQLITE_IOERR_WRITE, why.text);
    case ERR_ABORTED:
        /* After a COMMIT with SQLITE_BUSY, the transaction would stay open, and a pool could hand its
         * rows to the next user. With an extended code SQLite rolls back, but a program that repeats
         * only its commit() after "database is locked" would then be told that it has succeeded. */
        return fail(d, statement_writes(d) ? SQLITE_BUSY : SQLITE_ABORT_ROLLBACK, NULL);
    case ERR_TIMEOUT: /* the outcome is unknown */
        return fail(d, SQLITE_IOERR_FSYNC, NULL);
    case ERR_NOSPC:
        return fail(d, SQLITE_FULL, NULL);
    default:
        return fail(d, SQLITE_IOERR_WRITE, NULL);
    }
}

/* Commits when SQLite syncs the file. SQLite also syncs after a rollback, but then it has restored
 * the change counter. A file shrinks only after the sync, so its size is taken from the header. */
static int commit(struct vfs_database *d)
{
    if (d->state == VFS_FAILED)
        return fail(d, SQLITE_IOERR_WRITE,
                    "COMMIT has already failed: repeat the whole transaction");
    if (d->state != VFS_WRITING || d->written_counter == change_counter(d))
        return SQLITE_OK;
    const uint8_t *first;
    int rc = d->source->page(d, 1, &first);
    if (rc == 0)
        rc = d->source->commit(d, get_be32(first + FILE_PAGE_COUNT_AT));
    d->state = rc ? VFS_FAILED : VFS_COMMITTED;
    return rc ? commit_error(d, rc) : SQLITE_OK;
}

/* ---- pages ----------------------------------------------------------------------------------- */

/* Turns the cluster's header into the one that SQLite sees: that of a file with a rollback journal. */
static void header_translate(struct vfs_database *d, uint8_t *header)
{
    const bool written = d->state == VFS_WRITING && d->written_counter != change_counter(d);

    header[FILE_WRITE_VERSION_AT] = header[FILE_READ_VERSION_AT] = 1;
    put_be32(header + FILE_CHANGE_COUNTER_AT, written ? d->written_counter : change_counter(d));
    memcpy(header + FILE_VALID_FOR_AT, header + FILE_CHANGE_COUNTER_AT, 4);
    put_be32(header + FILE_SCHEMA_COOKIE_AT,
             get_be32(header + FILE_SCHEMA_COOKIE_AT) + cookie_shift(d));
    if (!written)
        put_be32(header + FILE_PAGE_COUNT_AT, d->source->snapshot(d).page_count);
}

/* A file that was opened with immutable=1 is read without a lock. It keeps its first snapshot. */
static int database_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    struct vfs_database *d = database_of(file);
    const size_t at = (size_t)(offset % PAGE);
    const uint32_t number = (uint32_t)(offset / PAGE) + 1;
    const uint8_t *page = d->header;

    /* sqlite3_open() reads the header without a lock, and needs only the page size. */
    if (d->state == VFS_IDLE && len == FILE_HEADER_BYTES) {
        memset(dst, 0, FILE_HEADER_BYTES);
        put_be32((uint8_t *)dst + FILE_PAGE_SIZE_AT, (uint32_t)PAGE << 16);
        return SQLITE_OK;
    }
    int rc = d->state == VFS_IDLE ? read_begin(d, false) : SQLITE_OK;
    if (rc)
        return rc;
    if (at + (size_t)len > PAGE)
        return fail(d, SQLITE_IOERR_READ, "the page size must be 4096");
    /* A statement that writes this file takes RESERVED before it reads beyond page 1. So this statement
     * writes another file, and does not need the writer. */
    if (d->expects_write && offset >= PAGE && writer_free(d, true))
        return fail(d, SQLITE_IOERR_READ, NULL);
    if (d->state != VFS_READING || offset + len > FILE_HEADER_BYTES)
        rc = d->source->page(d, number, &page);
    else if (d->header_counter != change_counter(d)) /* each transaction reads the counter */
        rc = header_load(d);
    if (rc) { /* only an I/O error makes SQLite roll back half of a write */
        const bool only_reads = d->state == VFS_READING && !statement_writes(d);
        return fail(d, rc == ERR_STALE && only_reads ? SQLITE_BUSY_SNAPSHOT : SQLITE_IOERR_READ,
                    NULL);
    }
    memcpy(dst, page + at, (size_t)len);
    if (offset < FILE_HEADER_BYTES) {
        uint8_t header[FILE_HEADER_BYTES];
        memcpy(header, page, sizeof(header));
        header_translate(d, header);
        memcpy(dst, header + at,
               offset + len < FILE_HEADER_BYTES ? (size_t)len : sizeof(header) - at);
    }
    if (d->source->page_used)
        d->source->page_used(d, number);
    return SQLITE_OK;
}

static int database_write(sqlite3_file *file, const void *src, int len, sqlite3_int64 offset)
{
    struct vfs_database *d = database_of(file);
    const uint32_t number = (uint32_t)(offset / PAGE) + 1;
    uint8_t first[PAGE];

    /* This is a rollback, which SQLite then completes by dropping its cache. With exclusive locking
     * it may also be the next transaction, so it must not succeed. */
    if (d->state == VFS_FAILED)
        return SQLITE_IOERR_WRITE;
    if (d->state != VFS_WRITING)
        return fail(d, SQLITE_IOERR_WRITE,
                    "it has already committed: locking_mode=EXCLUSIVE is not supported, and a "
                    "transaction over several files is atomic only for each file");
    if (len != PAGE || offset % PAGE != 0 ||
        (number == 1 && get_be16((const uint8_t *)src + FILE_PAGE_SIZE_AT) != PAGE))
        return fail(d, SQLITE_IOERR_WRITE,
                    "the page size must be 4096; .restore of the rqlite shell converts a file");
    if (number == 1) {
        d->written_counter = get_be32((const uint8_t *)src + FILE_CHANGE_COUNTER_AT);
        memcpy(first, src, PAGE);
        src = first;
        d->drops_cache |= first[FILE_WRITE_VERSION_AT] != 1; /* a restored file was in WAL mode */
        file_header_restore(first, d->header, cookie_shift(d));
        file_header_note_program(first, (uint32_t)sqlite3_libversion_number());
    }
    int rc = d->source->page_write(d, number, src);
    if (rc) {
        d->state = VFS_FAILED;
        return fail(d, rc == ERR_NOMEM ? SQLITE_IOERR_NOMEM : SQLITE_IOERR_WRITE, NULL);
    }
    d->page_count = number > d->page_count ? number : d->page_count;
    return SQLITE_OK;
}

static int database_truncate(sqlite3_file *file, sqlite3_int64 size)
{
    database_of(file)->page_count = (uint32_t)(size / PAGE);
    return SQLITE_OK;
}

static int database_size(sqlite3_file *file, sqlite3_int64 *size)
{
    struct vfs_database *d = database_of(file);
    int rc = d->state == VFS_IDLE ? read_begin(d, false) : SQLITE_OK;

    *size = (sqlite3_int64)d->page_count * PAGE;
    return rc;
}

/* ---- the other methods ----------------------------------------------------------------------- */

/* Answers the PRAGMAs that would change how the file is used. They succeed without an effect.
 * words: the result, the name, and the value or NULL. */
static int pragma(struct vfs_database *d, char **words)
{
    static const char *const modes[] = {"delete", "truncate", "persist", "memory", "wal", "off"};
    const char *value = words[2];

    if (sqlite3_stricmp(words[1], "page_size") == 0 && value)
        return SQLITE_OK;
    if (sqlite3_stricmp(words[1], "locking_mode") == 0) {
        words[0] = sqlite3_mprintf("normal");
        return SQLITE_OK;
    }
    if (sqlite3_stricmp(words[1], "journal_mode") != 0)
        return SQLITE_NOTFOUND;
    for (size_t i = 0; value && i < sizeof(modes) / sizeof(modes[0]); i++)
        if (sqlite3_stricmp(value, modes[i]) == 0)
            d->journal_mode = modes[i];
    words[0] = sqlite3_mprintf("%s", d->journal_mode);
    return SQLITE_OK;
}

static int database_control(sqlite3_file *file, int operation, void *argument)
{
    struct vfs_database *d = database_of(file);

    switch (operation) {
    case SQLITE_FCNTL_SYNC:
        return commit(d);
    case SQLITE_FCNTL_COMMIT_PHASETWO:
        return unchanged_commit(d);
    case SQLITE_FCNTL_PRAGMA:
        return pragma(d, argument);
    case SQLITE_FCNTL_PDB:
        d->db = argument;
        d->short_digits = false;
        return SQLITE_OK;
    case SQLITE_FCNTL_BUSYHANDLER: /* a function and its argument */
        memcpy(&d->busy, argument, sizeof(d->busy));
        return SQLITE_OK;
    default:
        return SQLITE_NOTFOUND;
    }
}

static int database_close(sqlite3_file *file)
{
    struct vfs_database *d = database_of(file);

    (void)database_unlock(file, SQLITE_LOCK_NONE);
    d->source->close(d);
    return SQLITE_OK;
}

static int database_sync(sqlite3_file *file, int flags)
{
    (void)file, (void)flags;
    return SQLITE_OK;
}

static int database_is_reserved(sqlite3_file *file, int *reserved)
{
    *reserved = in_write_transaction(database_of(file));
    return SQLITE_OK;
}

static int database_characteristics(sqlite3_file *file)
{
    (void)file;
    return SQLITE_IOCAP_SAFE_APPEND | SQLITE_IOCAP_SEQUENTIAL | SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

void vfs_database_open(sqlite3_file *file, struct vfs_database *d, const struct vfs_source *source,
                       const char *name, int flags)
{
    static const sqlite3_io_methods methods = {.iVersion = 1,
                                               .xClose = database_close,
                                               .xRead = database_read,
                                               .xWrite = database_write,
                                               .xTruncate = database_truncate,
                                               .xSync = database_sync,
                                               .xFileSize = database_size,
                                               .xLock = database_lock,
                                               .xUnlock = database_unlock,
                                               .xCheckReservedLock = database_is_reserved,
                                               .xFileControl = database_control,
                                               .xDeviceCharacteristics = database_characteristics};

    *d = (struct vfs_database){.source = source,
                               .journal = sqlite3_filename_journal(name),
                               .read_only = flags & SQLITE_OPEN_READONLY,
                               .first_replacement = source->snapshot(d).replacements,
                               .header_counter = -1,
                               .journal_mode = "wal"};
    *(struct database_file *)file = (struct database_file){{&methods}, d};
}
