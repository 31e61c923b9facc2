/* mem_plan.c — the fractions of the memory limit. */
#include <rq/util/mem_plan.h>

#include <rq/limits.h>
#include <rq/util/clamp.h>

#define KB UINT64_C(1024)
#define MB (1024 * KB)

/* Returns the limit divided by `divisor`; MEM_UNLIMITED if the limit is unknown. */
static uint64_t part(uint64_t limit, uint64_t divisor)
{
    return limit ? limit / divisor : MEM_UNLIMITED;
}

static uint64_t sixteenths(uint64_t limit, uint64_t count)
{
    return limit ? limit / 16 * count : MEM_UNLIMITED;
}

struct mem_plan mem_plan_of(uint64_t limit)
{
    /* For the program, stacks, the log, messages of Raft, and what malloc wastes. */
    const uint64_t reserve = limit < 64 * MB ? limit / 4 : limit / 8 + 8 * MB;

    return (struct mem_plan){
        .limit = limit,
        .budget = limit ? limit - reserve : MEM_UNLIMITED,
        .least_work = part(limit, 8),
        .small_work = part(limit, 32),
        .other_work = part(limit, 16),

        /* The operating system caches the files too, and needs the larger part. */
        .page_cache = limit / 8,
        .changed_pages = limit ? min_u64(limit / 4, 2048 * MB) : 64 * MB,
        .disk_wal = limit ? clamp_u64(limit / 4, 64 * MB, 2048 * MB) : LIMIT_WAL_BYTES,
        .connection_cache = clamp_u64(part(limit, 64), 2000 * KB, 8000 * KB),
        .write_cache = min_u64(limit / 32, 1024 * MB),
        .pooled_caches = limit / 16,
        .idle_caches = part(limit, 256),
        .idle_database = part(limit, 1024),
        .idle_connections = part(limit - reserve, 5),
        .entry_cache = min_u64(part(limit, 32), LIMIT_ENTRY_CACHE_BYTES),
        .statement_tables = min_u64(part(limit, 128), 16 * MB),
        .schema = part(limit, 16),
        .kept_schema = part(limit, 128),

        .query = max_u64(part(limit, 8), 32 * MB),
        .write = max_u64(part(limit, 2), 16 * MB),
        .check_cache = limit / 8,
        .load_chunks = part(limit, 16),
        .load_text = min_u64(part(limit, 8), LIMIT_LOAD_TEXT_BYTES),
        .large_entries = part(limit, 64),
        .record = part(limit, 64),
        .socket_input = part(limit, 16),
        .older_pages = part(limit, 32),

        .database_warning = sixteenths(limit, 8),
        .database = sixteenths(limit, 12),
        .database_write = sixteenths(limit, 13),
        .wal = part(limit, 8),

        .open_databases = max_u64(part(limit, 4 * MB), 1),
        .http_connections = max_u64(part(limit, LIMIT_HTTP_MEMORY_PER_CONNECTION), 1),
    };
}
