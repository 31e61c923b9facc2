/* db_exec_context.c — context of the current statement: clock and random numbers,
 * and errors of files and memory. There is one struct per thread, because SQLite passes no context
 * to its VFS, allocator and SQL functions. */
#include "db_int.h"

static _Thread_local struct db_exec_context now_of_thread; /* allowed global: see above */

struct db_exec_context *db_exec_context(void)
{
    return &now_of_thread;
}

void db_context_seed(int64_t wall_ns, uint64_t seed)
{
    now_of_thread.wall_ns = wall_ns;
    now_of_thread.seed = seed;
    now_of_thread.seeded = false;
}

void db_context_query(int64_t wall_ns, uint64_t seed)
{
    now_of_thread.writer = now_of_thread.over_memory_limit = false;
    now_of_thread.sql_error = NULL;
    db_context_seed(wall_ns, seed);
    db_context_statement();
}

/* SQLite's own generator, which chooses rowids after 2^63−1, reads a new seed from the VFS. A
 * simulation then does not depend on the ones before it. */
void db_context_write(int64_t wall_ns, uint64_t seed)
{
    db_context_query(wall_ns, seed);
    now_of_thread.writer = true;
    sqlite3_randomness(0, NULL);
}

void db_context_statement(void)
{
    now_of_thread.machine_rc = 0;
    now_of_thread.refused = NULL;
}

void db_context_idle(void)
{
    struct db_exec_context *n = &now_of_thread;

    n->temp = NULL;
    n->lock_env = NULL;
    n->page_reads_max = n->page_reads = 0;
    db_context_query(0, 1);
}

/* Most statements need no random number, so the first use seeds the generator. */
struct prng *db_context_random(void)
{
    struct db_exec_context *n = &now_of_thread;

    if (!n->seeded)
        prng_init(&n->chance, n->seed);
    n->seeded = true;
    return &n->chance;
}

const char *db_context_error_text(int rc)
{
    return rc == ERR_SQL && now_of_thread.sql_error ? now_of_thread.sql_error : err_text_of(rc);
}

int db_context_failed(int rc)
{
    ASSERT(rc != 0);
    if (now_of_thread.machine_rc == 0)
        now_of_thread.machine_rc = rc;
    return rc;
}

/* ---- SQL functions --------------------------------------------------------------------------- */

static void sql_random(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    (void)argc;
    (void)argv;
    sqlite3_result_int64(c, (sqlite3_int64)prng_u64(db_context_random()));
}

static void sql_randomblob(sqlite3_context *c, int argc, sqlite3_value **argv)
{
    sqlite3_int64 len = sqlite3_value_int64(argv[0]);

    (void)argc;
    if (len < 1)
        len = 1;
    if (len > sqlite3_limit(sqlite3_context_db_handle(c), SQLITE_LIMIT_LENGTH, -1)) {
        sqlite3_result_error_toobig(c);
        return;
    }
    void *bytes = sqlite3_malloc64((sqlite3_uint64)len);
    if (!bytes) {
        sqlite3_result_error_nomem(c);
        return;
    }
    prng_fill(db_context_random(), bytes, (size_t)len);
    sqlite3_result_blob64(c, bytes, (sqlite3_uint64)len, sqlite3_free);
}

int db_functions_install(sqlite3 *conn)
{
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    int rc = sqlite3_create_function(conn, "random", 0, flags, NULL, sql_random, NULL, NULL);

    return rc ? rc
              : sqlite3_create_function(conn, "randomblob", 1, flags, NULL, sql_randomblob, NULL,
                                        NULL);
}
