/* db_library.c — sets up SQLite for the process: allocator, threading mode, VFSes. Also identifies
 * the build of SQLite, which nodes compare in their handshake (docs/reference/daemon.md). */
#include "db_int.h"
#include <rq/util/date.h>
#include <rq/util/endian.h>
#include <time.h>

/* ---- memory limit of a statement ------------------------------------------------------------- */

/* heap_used: bytes that SQLite allocated in this thread since the limit was set, minus the bytes
 * that it freed. An allowed global: SQLite's allocator has no context. */
static thread_local int64_t heap_used, heap_max = INT64_MAX;

int64_t db_heap_used(void)
{
    return heap_used;
}

void db_heap_limit(uint64_t bytes)
{
    mem_mode_set(bytes ? MEM_LIMITED : MEM_COUNTED);
    heap_used = 0;
    heap_max = bytes && bytes < INT64_MAX ? (int64_t)bytes : INT64_MAX;
}

static bool heap_take(int64_t len)
{
    if (!db_context_stack_check())
        return false;
    if (len > 0 && heap_used + len > heap_max) {
        db_exec_context()->over_memory_limit = true;
        return false;
    }
    heap_used += len;
    return true;
}

/* ---- allocator ------------------------------------------------------------------------------- */

/* Each block starts with its size, because SQLite asks for it. */
enum { ALLOC_HEADER = 16 };

static void *sqlite_alloc(int len)
{
    if (len >= DB_PROGRESS_BYTES && db_progress_refuses_memory())
        return NULL;
    uint8_t *p = heap_take(len) ? mem_alloc((size_t)len + ALLOC_HEADER) : NULL;
    if (!p) {
        (void)db_context_failed(ERR_NOMEM);
        return NULL;
    }
    put_u64(p, (uint64_t)len);
    return p + ALLOC_HEADER;
}

static void sqlite_free(void *p)
{
    if (!p)
        return;
    uint8_t *block = (uint8_t *)p - ALLOC_HEADER;
    heap_used -= (int64_t)get_u64(block);
    mem_free(block);
}

static int sqlite_size(void *p)
{
    return p ? (int)get_u64((uint8_t *)p - ALLOC_HEADER) : 0;
}

static void *sqlite_realloc(void *p, int len)
{
    if (len >= DB_PROGRESS_BYTES && db_progress_refuses_memory())
        return NULL;
    int64_t more = len - (int64_t)sqlite_size(p);
    uint8_t *block = p ? (uint8_t *)p - ALLOC_HEADER : NULL;
    uint8_t *grown = heap_take(more) ? mem_realloc(block, (size_t)len + ALLOC_HEADER) : NULL;
    if (!grown) {
        (void)db_context_failed(ERR_NOMEM);
        return NULL;
    }
    put_u64(grown, (uint64_t)len);
    return grown + ALLOC_HEADER;
}

static int sqlite_roundup(int len)
{
    return (len + 7) & ~7;
}

static int sqlite_mem_init(void *ctx)
{
    (void)ctx;
    return SQLITE_OK;
}

static void sqlite_mem_shutdown(void *ctx)
{
    (void)ctx;
}

/* Replaces localtime_r for SQLite, so that `localtime` is UTC on all nodes, also inside a program with
 * another time zone. */
static int utc_of(const void *time, void *out)
{
    const struct date d = date_of_seconds(*(const time_t *)time);

    *(struct tm *)out = (struct tm){.tm_year = (int)d.year - 1900,
                                    .tm_mon = (int)d.month - 1,
                                    .tm_mday = (int)d.day,
                                    .tm_hour = (int)d.hour,
                                    .tm_min = (int)d.minute,
                                    .tm_sec = (int)d.second};
    return 0;
}

int db_library_init(bool single_thread)
{
    static const sqlite3_mem_methods methods = {
        sqlite_alloc,   sqlite_free,     sqlite_realloc,      sqlite_size,
        sqlite_roundup, sqlite_mem_init, sqlite_mem_shutdown, NULL};

    db_context_idle();
    int mode = single_thread ? SQLITE_CONFIG_SINGLETHREAD : SQLITE_CONFIG_MULTITHREAD;
    if (sqlite3_config(mode) || sqlite3_config(SQLITE_CONFIG_MALLOC, &methods) ||
        sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0) ||
        sqlite3_config(SQLITE_CONFIG_PAGECACHE, NULL, 0, 0) || /* no pages in advance */
        sqlite3_config(SQLITE_CONFIG_LOOKASIDE, 0, 0) || db_vfs_configure() || sqlite3_initialize())
        return ERR_NOT_SUPPORTED;
    (void)sqlite3_test_control(SQLITE_TESTCTRL_LOCALTIME_FAULT, 2, utc_of);
    return db_vfs_register() ? ERR_NOT_SUPPORTED : 0;
}

const char *db_library_version(void)
{
    return sqlite3_libversion();
}

#if defined(__x86_64__)
#define DB_ARCH "x86_64"
#elif defined(__aarch64__)
#define DB_ARCH "aarch64"
#else
#define DB_ARCH "other"
#endif

/* Compile options that change the results of SQL. The library that is in use reports which of them
 * are set. */
static const char *const result_options[] = {
    "DEFAULT_RECURSIVE_TRIGGERS",
    "ENABLE_STAT4",
    "DQS=0",
    "MAX_LIKE_PATTERN_LENGTH=50000",
    "LIKE_DOESNT_MATCH_BLOBS",
    "ENABLE_UPDATE_DELETE_LIMIT",
    "ENABLE_FTS3_PARENTHESIS",
    "ENABLE_FTS5",
    "ENABLE_RTREE",
    "ENABLE_GEOPOLY",
    "ENABLE_MATH_FUNCTIONS",
    "SOUNDEX",
    "CASE_SENSITIVE_LIKE",
    "SECURE_DELETE",
    "ENABLE_PERCENTILE",
};

const char *db_library_option(uint32_t i)
{
    return i < INT32_MAX ? sqlite3_compileoption_get((int)i) : NULL;
}

const char *db_library_identity(struct env *e)
{
    static thread_local char text[256]; /* allowed global: a thread works for one node */

    if (text[0])
        return text;
    char options[sizeof(result_options) / sizeof(result_options[0]) + 1];
    size_t n = sizeof(result_options) / sizeof(result_options[0]);
    for (size_t i = 0; i < n; i++)
        options[i] = sqlite3_compileoption_used(result_options[i]) ? '1' : '0';
    options[n] = '\0';
    const char *digest = db_extensions(e)->digest;
    /* ".15" only keeps the identity of earlier builds: a new one would rebuild indexes. */
    (void)snprintf(text, sizeof(text), "%s%s%s %.100s/%s.15/%s", sqlite3_libversion(),
                   digest[0] ? "+" : "", digest, sqlite3_sourceid(), options, DB_ARCH);
    return text;
}

uint16_t db_build_id(const char *identity)
{
    uint16_t id = (uint16_t)prng_hash(0, identity, strlen(identity));
    return id == 0 || id == DB_BUILD_UNVERIFIED ? 1 : id;
}

bool db_library_reports_rows(void)
{
    return RQ_SQLITE_HAS_PREUPDATE;
}
