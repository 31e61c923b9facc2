/* db_import.c — validates a database file that a client sent to be loaded. Called by src/node
 * before any chunk is proposed; independent of the open database.
 *
 *   header: magic, page size, file size ─► replace WAL mode in the header ─► integrity_check
 *   ─► page size other than DB_PAGE_BYTES: VACUUM INTO another file
 *
 * A damaged file is refused, and so is a schema that db_fulltext.c refuses. Rows that violate
 * constraints are accepted, and the content of virtual tables is not checked.
 *
 * The -wal file of a database in WAL mode is not part of the request. If the main file alone is
 * damaged, the error explains how to copy such a database. A main file that is valid but older than
 * its -wal file cannot be detected: the caller decides (struct db_import). */
#include "db_fts5_flags.h"
#include "db_schema_int.h"
#include <rq/sql/message.h>
#include <rq/util/clamp.h>

enum { SUBSTITUTES_MAX = 64 }; /* unknown functions of one file */

enum { WRITE_VERSION = 18, READ_VERSION = 19 };

static const struct db_config config = {.cache_pages = 1000, .path = "import"};

static bool is_wal(const struct db_head *h)
{
    return h->write_version == 2 || h->read_version == 2;
}

/* Reads and validates the header. Also switches the file out of WAL mode, so that SQLite can open
 * it without a -wal file; *h still has the original mode. */
static int head_check(struct env_file *f, uint64_t *bytes, struct db_head *h, struct err_text *why)
{
    static const uint8_t no_wal[2] = {1, 1};
    uint8_t head[DB_HEAD_BYTES];
    size_t got = 0;

    int rc = env_file_size(f, bytes);
    if (rc == 0)
        rc = env_file_read(f, head, sizeof(head), 0, &got);
    if (rc)
        return err_set(why, rc, "the file cannot be read: %s", err_text_of(rc));
    const char *refused =
        got < sizeof(head) ? "invalid SQLite data" : db_head_read(head, *bytes, h);
    if (refused)
        return err_set(why, ERR_INVALID, "%s", refused);
    if (*bytes > LIMIT_LOAD_BYTES)
        return err_set(why, ERR_INVALID, "the database is larger than the limit");
    if (is_wal(h))
        rc = env_file_write(f, no_wal, sizeof(no_wal), WRITE_VERSION);
    return rc ? err_set(why, rc, "the file cannot be written: %s", err_text_of(rc)) : 0;
}

void db_import_prepare(void *first, size_t len)
{
    uint8_t *head = first;

    ASSERT(len >= DB_HEAD_BYTES);
    head[WRITE_VERSION] = head[READ_VERSION] = 2;
    put_be32(head + FILE_SETTINGS_AT, 0); /* the replicated state has the current values */
    put_be32(head + FILE_INDEX_BUILD_AT, 0);
}

/* ---- checks by SQLite ------------------------------------------------------------------------ */

void db_import_work_begin(struct env *e, struct db_import_limits limits, uint64_t bytes)
{
    db_context_query(0);
    db_heap_limit(limits.memory_bytes);
    db_work_begin_on_file(e, bytes, limits.timeout_ns, limits.canceled);
}

int db_import_work_end(int rc, struct err_text *why)
{
    const int stopped = db_work_end();

    db_heap_limit(0);
    db_context_idle();
    if (stopped == ERR_TIMEOUT)
        return err_set(why, ERR_INVALID,
                       "the file " DB_WORK_LATE_TEXT ": raise the limit, or drop slow indexes");
    return stopped ? err_set(why, stopped, "canceled") : rc;
}

int db_import_open(struct env *e, const char *path, struct db_import_file **out,
                   struct err_text *why)
{
    struct db_import_file *i = mem_zalloc(sizeof(*i));
    struct db_backing *store = i ? &i->files.stores[DB_SLOT_MAIN] : NULL;

    *out = i;
    if (!i)
        return err_set(why, ERR_NOMEM, "no memory for loading");
    i->files.env = i->target.env = e;
    i->files.on_disk = i->target.on_disk = true;
    (void)snprintf(i->files.path, sizeof(i->files.path), "%s", path);
    int rc = env_file_open(e, path, ENV_FILE_CREATE, &store->file);
    if (rc == 0)
        rc = env_file_size(store->file, &store->size);
    store->exists = rc == 0;
    if (rc)
        return err_set(why, rc, "%s cannot be opened: %s", path, err_text_of(rc));
    rc = db_conn_open(&i->files, &config, DB_CONN_CHECKING, &i->conn, why);
    if (rc == 0)
        rc = db_exec(i->conn, "PRAGMA query_only=OFF;PRAGMA cache_spill=ON", why);
    return rc;
}

void db_import_close(struct db_import_file *i)
{
    if (!i)
        return;
    db_conn_close(i->conn);
    for (int s = 0; s < DB_SLOT_COUNT; s++) {
        db_backing_drop(&i->files.stores[s]);
        db_backing_drop(&i->target.stores[s]);
    }
    db_shm_free(&i->files);
    mem_free(i);
}

/* Returns the ERR_* of a failure of files or memory. Every other error is a fault of the file. */
static int import_result(int rc)
{
    if (rc == 0)
        return 0;
    if (db_exec_context()->machine_rc)
        return db_exec_context()->machine_rc;
    return rc == ERR_NOMEM ? rc : ERR_INVALID;
}

static int compare_nothing(void *ctx, int a_len, const void *a, int b_len, const void *b)
{
    (void)ctx, (void)a_len, (void)a, (void)b_len, (void)b;
    return 0;
}

static void on_collation_needed(void *ctx, sqlite3 *conn, int encoding, const char *name)
{
    (void)ctx, (void)encoding;
    (void)sqlite3_create_collation(conn, name, SQLITE_UTF8, NULL, compare_nothing);
}

static void compute_nothing(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc, (void)argv;
    sqlite3_result_int(c, 0);
}

/* Defines a collation or function without effect in place of the one that the error names. Returns false
 * for any other error. SQLite reports a missing function, and its name, only in this text. */
static bool substitute_add(sqlite3 *conn, const char *error)
{
    const enum sql_message message = sql_message_of(slice_str(error));
    char name[256];

    if (message == SQL_MESSAGE_NO_COLLATION)
        return sqlite3_collation_needed(conn, NULL, on_collation_needed) == SQLITE_OK;
    if (message != SQL_MESSAGE_NO_FUNCTION)
        return false;
    const struct slice function = sql_message_function(slice_str(error));
    (void)snprintf(name, sizeof(name), "%.*s", (int)function.len, (const char *)function.data);
    return sqlite3_create_function(conn, name, -1, DB_PURE_FUNCTION, NULL, compute_nothing, NULL,
                                   NULL) == SQLITE_OK;
}

enum { WINDOW_BYTES = 64 * 1024, NEAR_READS = 8 };

struct read_ahead {
    struct env_file *file;
    uint64_t last;       /* offset of the previous read */
    uint32_t near_reads; /* consecutive reads, each close to the one before */
    uint64_t from;       /* offset of `window` */
    size_t len;
    uint8_t window[WINDOW_BYTES];
};

/* SQLite checks a b-tree from its last page to its first, and then its rows in the other direction.
 * An aligned window serves both. Lookups in indexes read single pages. */
static int ahead_read(void *ctx, void *dst, size_t len, uint64_t offset)
{
    struct read_ahead *a = ctx;
    const size_t at = (size_t)(offset % WINDOW_BYTES);
    const uint64_t distance = offset > a->last ? offset - a->last : a->last - offset;
    size_t got = 0;
    int rc = 0;

    a->near_reads = distance <= 2 * (uint64_t)len ? a->near_reads + 1 : 0;
    a->last = offset;
    if (a->near_reads >= NEAR_READS && (a->from != offset - at || a->len == 0)) {
        a->from = offset - at;
        rc = env_file_read(a->file, a->window, WINDOW_BYTES, a->from, &got);
        a->len = rc ? 0 : got;
    }
    if (a->from == offset - at && at + len <= a->len) {
        memcpy(dst, a->window + at, len);
        return 0;
    }
    rc = rc ? rc : env_file_read(a->file, dst, len, offset, &got);
    return rc == 0 && got != len ? ERR_IO : rc;
}

static int check_reading_ahead(struct db_import_file *i, struct err_text *why)
{
    struct db_backing *store = &i->files.stores[DB_SLOT_MAIN];
    struct read_ahead *a = mem_zalloc(sizeof(*a));

    if (!a)
        return err_set(why, ERR_NOMEM, "no memory for loading");
    a->file = store->file;
    store->read = ahead_read;
    store->read_ctx = a;
    int rc = db_check(i->conn, DB_CHECK_ALL, why);
    store->read = NULL;
    store->read_ctx = NULL;
    mem_free(a);
    return rc;
}

/* ---- real_digits ----------------------------------------------------------------------------- */

struct differences {
    bool of_indexes; /* otherwise only of stored columns */
    uint32_t count;
};

static int differences_add(void *ctx, struct db_schema *s, struct db_table *t)
{
    struct differences *d = ctx;

    for (uint32_t i = 0; d->of_indexes && i < t->index_count; i++)
        d->count += db_index_verify(s, &t->indexes[i]) == DB_DIFFERS;
    d->count += db_stored_difference(s, t, NULL) != NULL;
    return 0;
}

/* Returns how many indexes and tables have values that these digits do not give. */
static uint32_t difference_count(sqlite3 *conn, uint8_t digits, bool of_indexes)
{
    struct differences d = {.of_indexes = of_indexes};

    db_digits_set(conn, digits);
    return db_tables_each(conn, differences_add, &d) ? UINT32_MAX : d.count;
}

/* Indexes and stored columns can depend on real_digits, so *digits changes if more of them fit the other
 * number. integrity_check cannot decide that, because it also fails for other reasons, such as the
 * collation of a program. Returns true if all values agree then. */
static bool digits_find(sqlite3 *conn, bool indexes_agree, uint8_t *digits)
{
    const uint8_t other = *digits == FILE_DIGITS_SHORT ? FILE_DIGITS_EXACT : FILE_DIGITS_SHORT;
    uint32_t count = difference_count(conn, *digits, !indexes_agree);
    const uint32_t other_count = count > 0 ? difference_count(conn, other, true) : 0;

    if (other_count < count) {
        *digits = other;
        count = other_count;
    }
    db_digits_set(conn, *digits);
    return count == 0;
}

static int unflagged_stop(void *unused, const char *table)
{
    (void)unused;
    (void)table;
    return DB_MORE;
}

/* Runs integrity_check if `checks` has it, and finds the digits. usual: those of the database. */
static int values_check(struct db_import_file *i, enum db_import_checks checks, uint8_t usual,
                        struct db_import *out, struct err_text *why)
{
    const bool checks_all = checks == DB_IMPORT_ALL;
    const uint8_t given = out->settings.real_digits ? out->settings.real_digits : usual;
    const uint8_t first = given ? given : FILE_DIGITS_EXACT;
    uint8_t digits = first;

    db_digits_set(i->conn, first);
    const int rc = checks_all ? check_reading_ahead(i, why) : 0;
    if (db_exec_context()->machine_rc)
        return rc;
    if (!digits_find(i->conn, checks_all && rc == 0, &digits) ||
        db_fts5_each_unflagged(i->conn, unflagged_stop, NULL) == DB_MORE)
        out->index_build = DB_BUILD_UNVERIFIED;
    if (db_exec_context()->machine_rc)
        return err_set(why, db_exec_context()->machine_rc, "the indexes cannot be checked: %s",
                       err_text_of(db_exec_context()->machine_rc));
    if (digits == first)
        return rc;
    out->settings.real_digits = digits;
    return rc ? check_reading_ahead(i, why) : 0;
}

/* ---- the content ----------------------------------------------------------------------------- */

/* integrity_check looks each row up in each index, and without it digits_find does. With a small cache they
 * would read a page for each of those lookups. */
static int cache_enlarge(sqlite3 *conn, uint64_t bytes, struct err_text *why)
{
    const uint64_t kilobytes = min_u64(bytes / 1024, INT32_MAX);
    char sql[64];

    if (bytes <= (uint64_t)config.cache_pages * DB_PAGE_BYTES)
        return 0;
    (void)snprintf(sql, sizeof(sql), "PRAGMA cache_size=-%u", (unsigned)kilobytes);
    return db_exec(conn, sql, why);
}

static int content_check(struct env *e, const char *path, enum db_import_checks checks,
                         struct db_import_limits limits, struct db_import *out,
                         struct err_text *why)
{
    struct db_import_file *i = NULL;

    db_import_work_begin(e, limits, out->bytes);
    int rc = db_import_open(e, path, &i, why);
    if (rc == 0)
        rc = db_exec(i->conn, "PRAGMA ignore_check_constraints=ON", why);
    if (rc == 0)
        rc = cache_enlarge(i->conn, limits.cache_bytes, why);
    if (rc == 0 && checks == DB_IMPORT_ALL)
        (void)sqlite3_drop_modules(i->conn, NULL);
    if (rc == 0)
        rc = values_check(i, checks, limits.real_digits, out, why);
    /* An index with a collation or a function of another program cannot be compared with its table.
     */
    for (int n = 0; rc && i && i->conn && n < SUBSTITUTES_MAX; n++) {
        if (!substitute_add(i->conn, why->text))
            break;
        rc = db_check(i->conn, DB_CHECK_WITHOUT_ORDER, why);
    }
    if (rc == ERR_CORRUPT) {
        const struct err_text reason = *why;
        (void)err_set(
            why, rc,
            "%.200s; to accept a file that fails integrity_check, use /db/load?no_integrity_check",
            reason.text);
    }
    if (rc == 0)
        rc = db_schema_size_check(db_schema_bytes(i->conn), why);
    if (rc == 0)
        rc = db_fulltext_check(i->conn, "main", why);
    if (rc == 0)
        rc = db_statistics_check(i->conn, NULL, why);
    rc = import_result(rc);
    db_import_close(i);
    return db_import_work_end(rc, why);
}

/* The main file of a database in WAL mode is incomplete. Appends to the reason how to make a
 * complete copy. */
int db_import_explain_wal(struct err_text *why)
{
    struct err_text reason = *why;

    return err_set(
        why, ERR_INVALID,
        "%.200s; the file is in WAL mode, so its rows can be in the -wal file beside it, "
        "which cannot be loaded: send a copy made with VACUUM INTO 'copy.db', or copy "
        "the file after PRAGMA wal_checkpoint(TRUNCATE)",
        reason.text);
}

int db_import_check(struct env *e, const char *path, enum db_import_checks checks,
                    struct db_import_limits limits, struct db_import *out, struct err_text *why)
{
    struct env_file *f;
    struct db_head h = {0};

    int rc = env_file_open(e, path, 0, &f);
    if (rc)
        return err_set(why, rc, "%s cannot be opened: %s", path, err_text_of(rc));
    rc = head_check(f, &out->bytes, &h, why);
    env_file_close(f);
    out->wal = is_wal(&h);
    out->settings = h.settings;
    out->index_build = checks == DB_IMPORT_HEADER ? h.index_build : 0;
    if (checks == DB_IMPORT_HEADER &&
        !h.settings.real_digits) /* a build without settings has stored it */
        out->settings.real_digits = FILE_DIGITS_SHORT;
    out->unused = h.encoding == 0;
    out->rewrite = h.page_bytes != DB_PAGE_BYTES;
    /* A missing -wal file can explain a wrong size or wrong content, but no other wrong header. */
    bool may_lack_wal = rc == 0 || (uint64_t)h.page_count * h.page_bytes != out->bytes;
    if (rc == 0 && checks != DB_IMPORT_HEADER)
        rc = content_check(e, path, checks, limits, out, why);
    return rc == ERR_INVALID && out->wal && may_lack_wal ? db_import_explain_wal(why) : rc;
}

/* Each page of 512 bytes can become one of DB_PAGE_BYTES. */
static uint64_t rewritten_bytes_max(struct db_import_limits limits, uint64_t bytes)
{
    enum { FACTOR = 10, SLACK_BYTES = 1024 * 1024 };
    const uint64_t max = FACTOR * bytes + SLACK_BYTES;

    return limits.copy_bytes && limits.copy_bytes < max ? limits.copy_bytes : max;
}

/* VACUUM sorts the keys of these indexes again. The guard computes them, with either real_digits. */
static int order_guard(sqlite3 *conn, struct err_text *why)
{
    const char *statement = "changing the page size to 4096";

    db_digits_set(conn, FILE_DIGITS_EXACT);
    const int rc = db_index_guard(conn, DB_INDEXES_COLLATED, NULL, statement, why);
    if (rc != ERR_SQL)
        return rc;
    db_digits_set(conn, FILE_DIGITS_SHORT);
    return db_index_guard(conn, DB_INDEXES_COLLATED, NULL, statement, why);
}

int db_import_rewrite(struct env *e, const char *path, const char *into,
                      struct db_import_limits limits, uint64_t *bytes, struct err_text *why)
{
    const uint64_t bytes_max = rewritten_bytes_max(limits, *bytes);
    struct db_import_file *i = NULL;
    char *sql = sqlite3_mprintf("PRAGMA page_size=%d;VACUUM INTO %Q", DB_PAGE_BYTES, into);

    db_import_work_begin(e, limits, *bytes);
    int rc =
        sql ? db_import_open(e, path, &i, why) : err_set(why, ERR_NOMEM, "no memory for loading");
    const int guard_rc = rc ? 0 : order_guard(i->conn, why);
    rc = rc ? rc : guard_rc;
    if (rc == 0) {
        (void)snprintf(i->target.path, sizeof(i->target.path), "%s", into);
        i->target.bytes_max = bytes_max;
        db_vfs_opening(&i->target);
        rc = db_exec(i->conn, sql, why);
        db_vfs_opening(NULL);
        *bytes = i->target.stores[DB_SLOT_MAIN].size;
    }
    rc = import_result(rc);
    if (rc == ERR_INVALID && !guard_rc && i && i->conn)
        (void)err_set(why, rc,
                      "the page size cannot be changed: %.200s; execute PRAGMA page_size=%d and "
                      "VACUUM in the program that created the file",
                      sqlite3_errmsg(i->conn), DB_PAGE_BYTES);
    else if (rc == ERR_TOO_BIG)
        rc = err_set(why, ERR_INVALID,
                     "with pages of %d bytes the file needs more than the %llu MB that it may use: "
                     "execute PRAGMA page_size=%d and VACUUM in the program that created the file",
                     DB_PAGE_BYTES, (unsigned long long)(bytes_max >> 20), DB_PAGE_BYTES);
    else if (rc && rc != ERR_INVALID) /* without the SQL, which has the path */
        (void)err_set(why, rc, "the page size cannot be changed: %s", db_context_error_text(rc));
    db_import_close(i);
    sqlite3_free(sql);
    return db_import_work_end(rc, why);
}
