/* vfs_database.c — a database on a cluster, as a file in rollback journal mode
 * (https://sqlite.org/lockingv3.html). Its locks follow the rules of WAL mode:
 *
 *   SHARED             take a snapshot; if the statement writes, wait for the writer first
 *   RESERVED           wait for the writer; fails if the snapshot is outdated
 *   SQLITE_FCNTL_SYNC  commit, if SQLite has incremented the change counter
 *   a lower lock       discard the changed pages, and free the writer
 *
 * SQLite drops its own cache if the change counter of the header differs, which WAL mode does not
 * maintain. So it reads remote_generation there, and the original bytes are sent back. */
#include "vfs_int.h"

#include <rq/util/endian.h>
#include <rq/wire/sqlite_file.h>
#include <stdio.h>

enum { PAGE = WIRE_PAGE_BYTES, BEGIN_ATTEMPTS = 3 };

enum state {
    STATE_IDLE,
    STATE_READING,
    STATE_WRITING,
    STATE_FAILED,    /* a write or the commit has failed; until SQLite lowers its lock */
    STATE_COMMITTED, /* until SQLite lowers its lock */
};

struct database {
    struct vfs_link link;
    struct remote *remote;
    struct remote_busy_handler busy;
    struct vfs_temp changed;
    enum state state;
    bool read_only;
    bool creates;    /* a missing database; until the first snapshot, which a kept link defers */
    bool has_digits; /* FILE_REAL_DIGITS was set */
    uint32_t page_count;
    bool expects_write;                /* READING, with the writer */
    bool drops_cache;                  /* SQLite must do that after this transaction */
    uint32_t first_replacement;        /* remote_replacements when it was opened */
    uint32_t cache_drops;              /* added to the change counter */
    uint32_t written_counter;          /* WRITING: the change counter in the first page */
    uint8_t header[FILE_HEADER_BYTES]; /* WRITING: of the snapshot */
    const char *journal_mode;          /* as the program has set it */
};

/* It is not larger than the files of SQLite's own VFS. Libraries that wrap the default VFS rely on
 * an unchanged szOsFile. */
struct database_file {
    sqlite3_file base;
    struct database *database;
};
const size_t vfs_database_bytes = sizeof(struct database_file);

static struct database *database_of(sqlite3_file *file)
{
    struct database *d = ((struct database_file *)file)->database;

    if (d->link.forked)
        remote_link_forked(d->link.link);
    d->link.forked = false;
    return d;
}

int vfs_report(int code, const char *name, const char *url, const char *text)
{
    sqlite3_log(code, "librqlite: %s: %s", name, text);
    if ((code & 0xFF) != SQLITE_BUSY)
        (void)fprintf(stderr, "librqlite: %s%s%s: %s\n", name, url ? " at " : "", url ? url : "",
                      text);
    return code;
}

static int fail(const struct database *d, int code, const char *text)
{
    return vfs_report(code, d->link.name, remote_link_url(d->link.link),
                      text ? text : remote_error(d->remote));
}

/* Returns the time for the next operation, which must not begin during a read-ahead. */
static uint64_t settled_now(struct database *d)
{
    remote_link_settle(d->link.link);
    return remote_link_now_ns();
}

static int run(struct database *d, int rc)
{
    return remote_link_run(d->link.link, rc, d->busy.wait ? &d->busy : NULL);
}

static uint32_t change_counter(const struct database *d)
{
    return remote_generation(d->remote) + d->cache_drops;
}

/* A loaded database can have the same schema cookie, and SQLite would keep the former schema. */
static uint32_t cookie_shift(const struct database *d)
{
    return (remote_replacements(d->remote) - d->first_replacement) << 16;
}

/* Returns 0 and *page, or an error of remote_fetch. */
static int page_get(struct database *d, uint32_t number, const uint8_t **page)
{
    *page = remote_page(d->remote, number);
    if (!*page && remote_link_is_ahead(d->link.link)) {
        remote_link_settle(d->link.link);
        *page = remote_page(d->remote, number);
    }
    int rc = *page ? 0 : run(d, remote_fetch(d->remote, settled_now(d), number));

    *page = *page || rc ? *page : remote_page(d->remote, number);
    return rc;
}

/* ---- transactions ---------------------------------------------------------------------------- */

static void writer_free(struct database *d)
{
    (void)!run(d, remote_end(d->remote, settled_now(d)));
    vfs_temp_close(&d->changed);
    d->page_count = remote_page_count(d->remote);
    d->expects_write = false;
}

/* Returns true if a running statement writes any file of the connection. */
static bool statement_writes(const struct database *d)
{
    for (sqlite3_stmt *s = NULL; d->link.db && (s = sqlite3_next_stmt(*d->link.db, s));)
        if (sqlite3_stmt_busy(s) && !sqlite3_stmt_readonly(s))
            return true;
    return false;
}

/* Returns as remote_begin. */
static int snapshot_take(struct database *d, bool for_writing)
{
    const uint8_t *first;
    int rc = ERR_STALE;

    for (int i = 0; rc == ERR_STALE && i < BEGIN_ATTEMPTS; i++) {
        rc = run(d, remote_begin(d->remote, settled_now(d), for_writing));
        rc = rc ? rc : page_get(d, 1, &first);
        if (rc)
            writer_free(d);
        if (rc == ERR_NO_DATABASE && d->creates) {
            rc = run(d, remote_database_create(d->remote, settled_now(d)));
            d->creates = rc != 0;
            rc = rc ? rc : ERR_STALE;
        }
    }
    d->page_count = remote_page_count(d->remote);
    d->creates &= rc != 0;
    d->state = rc ? STATE_IDLE : STATE_READING;
    d->expects_write = rc == 0 && for_writing;
    return rc;
}

static int lock_error(const struct database *d, int rc, bool writes)
{
    if (rc == ERR_BUSY)
        return fail(d, SQLITE_BUSY, "other transactions have had the writer for too long");
    return fail(d,
                rc == ERR_ABORTED || rc == ERR_STALE ? SQLITE_BUSY_SNAPSHOT
                : rc == ERR_DENIED                   ? (writes ? SQLITE_READONLY : SQLITE_AUTH)
                : rc == ERR_NOSPC                    ? SQLITE_FULL
                                                     : SQLITE_IOERR_LOCK,
                NULL);
}

static int read_begin(struct database *d, bool for_writing)
{
    int rc = snapshot_take(d, for_writing);

    if (d->link.db && !d->has_digits)
        (void)sqlite3_db_config(*d->link.db, FILE_REAL_DIGITS_OPTION, FILE_REAL_DIGITS, NULL);
    d->has_digits = d->link.db != NULL;
    if (rc == ERR_DENIED && for_writing) /* the statement may only write a temporary table */
        rc = snapshot_take(d, false);
    return rc ? lock_error(d, rc, false) : SQLITE_OK;
}

static int write_begin(struct database *d)
{
    const uint8_t *first;
    int rc = run(d, remote_lock(d->remote, settled_now(d)));

    rc = rc ? rc : page_get(d, 1, &first);
    if (rc) {
        const int code = lock_error(d, rc, true);
        writer_free(d);
        return code;
    }
    memcpy(d->header, first, FILE_HEADER_BYTES);
    d->written_counter = change_counter(d);
    d->state = STATE_WRITING;
    d->expects_write = false;
    return SQLITE_OK;
}

static int database_lock(sqlite3_file *file, int level)
{
    struct database *d = database_of(file);

    /* A snapshot that is taken before the wait for the writer would be outdated after it. */
    if (level == SQLITE_LOCK_SHARED)
        return d->state <= STATE_READING ? read_begin(d, !d->read_only && statement_writes(d))
                                         : SQLITE_OK;
    return d->state == STATE_READING ? write_begin(d) : SQLITE_OK;
}

static int database_unlock(sqlite3_file *file, int level)
{
    struct database *d = database_of(file);

    /* Without a journal, SQLite's cache may still have the discarded changes. */
    d->cache_drops += d->state == STATE_FAILED || d->drops_cache ? 2 : 0;
    d->drops_cache = false;
    vfs_link_change_end(&d->link);
    if (d->state != STATE_READING || level == SQLITE_LOCK_NONE)
        writer_free(d);
    d->state = level == SQLITE_LOCK_NONE || d->state == STATE_IDLE ? STATE_IDLE : STATE_READING;
    return SQLITE_OK;
}

/* SQLite also syncs after a rollback, which has restored the counter. A file shrinks only after the
 * sync, so its size is taken from the header. */
static int commit(struct database *d)
{
    if (d->state == STATE_FAILED)
        return fail(d, SQLITE_IOERR_WRITE,
                    "COMMIT has already failed: repeat the whole transaction");
    if (d->state != STATE_WRITING || d->written_counter == change_counter(d))
        return SQLITE_OK;
    const uint32_t page_count = get_be32(remote_page(d->remote, 1) + FILE_PAGE_COUNT_AT);
    int rc = run(d, remote_commit(d->remote, settled_now(d), page_count));
    d->state = rc ? STATE_FAILED : STATE_COMMITTED;
    if (rc == 0)
        return SQLITE_OK;
    if (rc == ERR_INVALID) {
        struct err_text why;
        (void)err_set(&why, rc, "%s (this program has SQLite %s)", remote_error(d->remote),
                      sqlite3_libversion());
        return fail(d, SQLITE_IOERR_WRITE, why.text);
    }
    /* Programs rely on an open transaction after "database is locked". SQLite keeps it open only
     * after SQLITE_BUSY itself. */
    return fail(d,
                rc == ERR_ABORTED   ? SQLITE_BUSY
                : rc == ERR_TIMEOUT ? SQLITE_IOERR_FSYNC
                : rc == ERR_NOSPC   ? SQLITE_FULL
                                    : SQLITE_IOERR_WRITE,
                NULL);
}

/* ---- pages ----------------------------------------------------------------------------------- */

static void header_translate(const struct database *d, uint8_t *header)
{
    const bool written = d->state == STATE_WRITING && d->written_counter != change_counter(d);

    header[FILE_WRITE_VERSION_AT] = header[FILE_READ_VERSION_AT] = 1;
    put_be32(header + FILE_CHANGE_COUNTER_AT, written ? d->written_counter : change_counter(d));
    memcpy(header + FILE_VALID_FOR_AT, header + FILE_CHANGE_COUNTER_AT, 4);
    put_be32(header + FILE_SCHEMA_COOKIE_AT,
             get_be32(header + FILE_SCHEMA_COOKIE_AT) + cookie_shift(d));
    if (!written)
        put_be32(header + FILE_PAGE_COUNT_AT, remote_page_count(d->remote));
}

/* A file that was opened with immutable=1 is read without a lock. It keeps its first snapshot. */
static int database_read(sqlite3_file *file, void *dst, int len, sqlite3_int64 offset)
{
    struct database *d = database_of(file);
    const size_t at = (size_t)(offset % PAGE);
    const uint32_t number = (uint32_t)(offset / PAGE) + 1;
    uint8_t first[PAGE];
    const uint8_t *page;

    if (d->state == STATE_IDLE &&
        len == FILE_HEADER_BYTES) { /* sqlite3_open() asks for the page size */
        memset(dst, 0, FILE_HEADER_BYTES);
        put_be32((uint8_t *)dst + FILE_PAGE_SIZE_AT, (uint32_t)PAGE << 16);
        return SQLITE_OK;
    }
    int rc = d->state == STATE_IDLE ? read_begin(d, false) : SQLITE_OK;
    if (rc || at + (size_t)len > PAGE)
        return rc ? rc : fail(d, SQLITE_IOERR_READ, "the page size must be 4096");
    if (d->expects_write && offset >= PAGE) /* its statement writes another file */
        writer_free(d);
    rc = page_get(d, number, &page);
    if (rc) { /* only an I/O error makes SQLite roll back half of a write */
        const bool only_reads = d->state == STATE_READING && !statement_writes(d);
        return fail(d, rc == ERR_STALE && only_reads ? SQLITE_BUSY_SNAPSHOT : SQLITE_IOERR_READ,
                    NULL);
    }
    if (offset < FILE_HEADER_BYTES) {
        page = memcpy(first, page, PAGE);
        header_translate(d, first);
    }
    memcpy(dst, page + at, (size_t)len);
    if (!remote_link_is_ahead(d->link.link))
        remote_link_send_ahead(d->link.link,
                               remote_fetch_ahead(d->remote, remote_link_now_ns(), number));
    return SQLITE_OK;
}

static int database_write(sqlite3_file *file, const void *src, int len, sqlite3_int64 offset)
{
    struct database *d = database_of(file);
    const uint32_t number = (uint32_t)(offset / PAGE) + 1;
    uint8_t first[PAGE];

    /* This is a rollback, which SQLite then completes by dropping its cache. With exclusive locking
     * it may also be the next transaction, so it must not succeed. */
    if (d->state == STATE_FAILED)
        return SQLITE_IOERR_WRITE;
    if (d->state != STATE_WRITING)
        return fail(d, SQLITE_IOERR_WRITE,
                    "it has already committed: locking_mode=EXCLUSIVE is not supported, and a "
                    "transaction over several files is atomic only for each file");
    if (len != PAGE || offset % PAGE != 0 ||
        (number == 1 && get_be16((const uint8_t *)src + FILE_PAGE_SIZE_AT) != PAGE))
        return fail(d, SQLITE_IOERR_WRITE,
                    "the page size must be 4096; .restore of the rqlite shell converts a file");
    if (number == 1) {
        d->written_counter = get_be32((const uint8_t *)src + FILE_CHANGE_COUNTER_AT);
        src = memcpy(first, src, PAGE);
        d->drops_cache |= first[FILE_WRITE_VERSION_AT] != 1; /* a restored file was in WAL mode */
        file_header_restore(first, d->header, cookie_shift(d));
        file_header_note_program(first, (uint32_t)sqlite3_libversion_number());
    }
    int rc = remote_page_write(d->remote, number, src);
    if (rc) {
        d->state = STATE_FAILED;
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
    struct database *d = database_of(file);
    int rc = d->state == STATE_IDLE ? read_begin(d, false) : SQLITE_OK;

    *size = (sqlite3_int64)d->page_count * PAGE;
    return rc;
}

/* ---- the other methods ----------------------------------------------------------------------- */

/* Answers the PRAGMAs that would change how the file is used. They succeed without an effect.
 * words: the result, the name, and the value or NULL. */
static int pragma(struct database *d, char **words)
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
    struct database *d = database_of(file);

    switch (operation) {
    case SQLITE_FCNTL_SYNC:
        return commit(d);
    case SQLITE_FCNTL_PRAGMA:
        return pragma(d, argument);
    case SQLITE_FCNTL_PDB:
        d->link.db = argument;
        d->has_digits = false;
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
    struct database *d = database_of(file);

    writer_free(d);
    remote_spill_set(d->remote, NULL);
    vfs_link_give(&d->link, true);
    sqlite3_free(d);
    return SQLITE_OK;
}

static int database_sync(sqlite3_file *file, int flags)
{
    (void)file, (void)flags;
    return SQLITE_OK;
}

static int database_is_reserved(sqlite3_file *file, int *reserved)
{
    *reserved = database_of(file)->state >= STATE_WRITING;
    return SQLITE_OK;
}

static int database_characteristics(sqlite3_file *file)
{
    (void)file;
    return SQLITE_IOCAP_SAFE_APPEND | SQLITE_IOCAP_SEQUENTIAL | SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

static int database_connect(struct database *d, const char *name, const struct remote_options *o)
{
    struct err_text why;

    if (sqlite3_uri_boolean(name, "nolock", false))
        return vfs_report(SQLITE_CANTOPEN, name, NULL, "nolock is not supported");
    if (vfs_link_take(&d->link, name, o, &why))
        return vfs_report(SQLITE_CANTOPEN, name, NULL, why.text);
    d->remote = remote_link_remote(d->link.link);
    vfs_temp_attach(&d->changed, d->remote);
    int rc = remote_page_count(d->remote) == 0 ? snapshot_take(d, false) : 0;
    d->state = STATE_IDLE;
    d->first_replacement = remote_replacements(d->remote);
    if (rc) {
        rc = fail(d, rc == ERR_DENIED ? SQLITE_AUTH : SQLITE_CANTOPEN, NULL);
        vfs_link_give(&d->link, false);
    }
    return rc;
}

int vfs_database_open(sqlite3_vfs *base, sqlite3_file *file, const char *name,
                      const struct remote_options *o, int flags)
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
    struct database *d = sqlite3_malloc(sizeof(*d));

    if (!d)
        return SQLITE_NOMEM;
    *d = (struct database){.changed.vfs = base,
                           .read_only = flags & SQLITE_OPEN_READONLY,
                           .creates = flags & SQLITE_OPEN_CREATE,
                           .journal_mode = "wal"};
    int rc = database_connect(d, name, o);
    if (rc)
        sqlite3_free(d);
    else
        *(struct database_file *)file = (struct database_file){{&methods}, d};
    return rc;
}
