/* db_exec_context.c — context of the current statement: clock and random numbers,
 * and errors of files and memory. There is one struct per thread, because SQLite passes no context
 * to its VFS, allocator and SQL functions. */
#include "db_int.h"

static thread_local struct db_exec_context now_of_thread; /* allowed global: see above */

struct db_exec_context *db_exec_context(void)
{
    return &now_of_thread;
}

void db_context_repeatable(int64_t wall_ns, const struct wire_seed *seed, uint64_t stream)
{
    now_of_thread.wall_ns = wall_ns;
    now_of_thread.seed = seed;
    now_of_thread.random_stream = stream;
    now_of_thread.random_blocks = 0;
}

void db_context_query(int64_t wall_ns)
{
    now_of_thread.writer = now_of_thread.over_memory_limit = false;
    now_of_thread.sql_error = NULL;
    now_of_thread.wall_ns = wall_ns;
    now_of_thread.seed = NULL;
    now_of_thread.progress.steps = now_of_thread.progress.pages = 0;
    now_of_thread.stack_top = (uintptr_t)__builtin_frame_address(0);
    db_context_statement();
}

void db_context_write(int64_t wall_ns)
{
    db_context_query(wall_ns);
    now_of_thread.writer = true;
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
    n->page_reads_max = n->page_reads = n->uncached_page = 0;
    n->page_fetches_max = n->page_fetches = 0;
    n->cached_only = false;
    n->disk_waits = NULL;
    db_context_query(0);
    n->running = (struct db_running){.sql.len = 0};
    n->stack_top = 0;
}

void db_context_resume(const struct db_exec_context *saved)
{
    ASSERT(!saved->writer); /* only reads pause */
    now_of_thread = *saved;
    now_of_thread.stack_top = (uintptr_t)__builtin_frame_address(0);
}

struct db_running db_running_of_thread(void)
{
    return now_of_thread.running;
}

/* SQLite limits each kind of nesting, but not their product, nor statements that virtual tables and
 * extensions run within others. Every level allocates memory, and SQLite recovers from any failed
 * allocation, so the allocator ends the recursion. A distance beyond the size of a stack means that
 * stack_top is not set. */
bool db_context_stack_check(void)
{
    const uintptr_t used = now_of_thread.stack_top - (uintptr_t)__builtin_frame_address(0);

    if (used <= LIMIT_SQL_STACK_BYTES || used > LIMIT_THREAD_STACK_BYTES)
        return true;
    now_of_thread.sql_error =
        "expressions, views, triggers or virtual tables are nested too deeply";
    (void)db_context_failed(ERR_SQL);
    return false;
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
