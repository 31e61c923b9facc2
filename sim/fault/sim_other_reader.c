/* sim_other_reader.c — another process holds read transactions on the file of an -on-disk node. It
 * follows SQLite's protocol (https://sqlite.org/walformat.html §2, §3), with the file locks and the
 * mapped WAL index of the simulated disk, and shares no code with the node.
 *
 * Oracle D1: the process gets no lock for a write, and a transaction sees the state that the node had
 * published at its start, until it ends. The process outlives a crash of the node, whose next start must wait for it. Called by sim_nemesis.c. */
#include "sim_int.h"
#include <rq/db/tables.h>
#include <rq/util/assert.h>
#include <rq/util/crc.h>
#include <stdlib.h>
#include <string.h>

#define MAIN_PATH "data/db.sqlite"
#define WAL_PATH MAIN_PATH "-wal"
#define INDEX_PATH MAIN_PATH "-shm"

enum { HOLD_MS_MAX = 1500, CHECK_MS = 50, RETRY_MS = 20, WAIT_MS = 10000 };
enum { PAGE_BYTES = 4096, WAL_HEADER_BYTES = 32, FRAME_HEADER_BYTES = 24 };
enum { MAIN_SHARED_AT = 0x40000002, MAIN_SHARED_BYTES = 510 };
enum { WRITE_LOCK_AT = 120, CHECKPOINT_LOCK_AT = 121, READ_LOCK_AT = 123, DEAD_MAN_AT = 128 };
/* 32-bit words of the WAL index. */
enum { VERSION = 0, FRAMES = 4, PAGES = 5, COPIED = 24, MARKS = 25, PAGE_NUMBERS = 34 };
enum { MARK_COUNT = 5, REGION_PAGE_NUMBERS = 4096, REGION_BYTES = 32768 };

static bool index_lock(struct sim_disk *d, enum env_file_lock lock, uint64_t at)
{
    return sim_disk_other_lock(d, INDEX_PATH, lock, at, 1) == 0;
}

static bool could_write(struct sim_disk *d)
{
    return index_lock(d, ENV_LOCKED_EXCLUSIVE, WRITE_LOCK_AT) ||
           index_lock(d, ENV_LOCKED_EXCLUSIVE, CHECKPOINT_LOCK_AT) ||
           index_lock(d, ENV_LOCKED_EXCLUSIVE, DEAD_MAN_AT) ||
           sim_disk_other_lock(d, MAIN_PATH, ENV_LOCKED_EXCLUSIVE, MAIN_SHARED_AT, 1) == 0;
}

/* Only a process that may write the WAL index sets a read mark. Returns false if no lock is free.
 */
static bool read_lock(struct sim_disk *d, uint32_t *index, bool sets_mark)
{
    uint32_t *marks = index + MARKS, best = 0;

    if (index[FRAMES] == index[COPIED] && index_lock(d, ENV_LOCKED_SHARED, READ_LOCK_AT))
        return true;
    for (uint32_t i = 1; i < MARK_COUNT; i++)
        if (marks[i] <= index[FRAMES] && (best == 0 || marks[i] >= marks[best]))
            best = i;
    for (uint32_t i = 1; sets_mark && i < MARK_COUNT; i++) {
        if ((best == 0 || marks[best] < index[FRAMES]) &&
            index_lock(d, ENV_LOCKED_EXCLUSIVE, READ_LOCK_AT + i)) {
            marks[i] = index[FRAMES];
            best = i;
        }
    }
    return best != 0 && index_lock(d, ENV_LOCKED_SHARED, READ_LOCK_AT + best);
}

static uint32_t page_of_frame(struct sim_disk *d, uint32_t frame)
{
    uint64_t word = PAGE_NUMBERS + frame - 1;
    const uint32_t *region =
        sim_disk_mapped(d, INDEX_PATH, word / REGION_PAGE_NUMBERS * REGION_BYTES);

    return region ? region[word % REGION_PAGE_NUMBERS] : 0;
}

/* Returns the checksum of the file that the transaction sees, as the log has it. */
static uint64_t pages_sum(struct sim_disk *d, const struct sim_other_reader *o)
{
    uint32_t *frame_of = calloc((size_t)o->page_count + 1, sizeof(*frame_of));
    uint64_t sum = 0;
    uint8_t page[PAGE_BYTES];

    ASSERT(frame_of);
    for (uint32_t frame = o->first_frame; frame <= o->last_frame; frame++) {
        uint32_t number = page_of_frame(d, frame);
        frame_of[number <= o->page_count ? number : 0] = frame;
    }
    for (uint32_t number = 1; number <= o->page_count; number++) {
        uint64_t frame = frame_of[number];
        uint64_t at = frame ? WAL_HEADER_BYTES + frame * (FRAME_HEADER_BYTES + PAGE_BYTES)
                            : (uint64_t)number * PAGE_BYTES;
        size_t got = 0;
        if (sim_disk_cache_read(d, frame ? WAL_PATH : MAIN_PATH, page, PAGE_BYTES, at - PAGE_BYTES,
                                &got) == 0)
            sum += wire_page_share(number, crc32c(0, page, got));
    }
    free(frame_of);
    return sum;
}

/* False if the node has begun to close the file, which first empties the WAL; or if a fault may
 * have changed the file. */
static bool is_comparable(struct sim_server *v)
{
    struct sim_disk *d = host_disk(v->host);
    const struct sim_other_reader *o = &v->other_reader;
    uint64_t wal_bytes = 0;

    return !sim_may_have_damage(v) &&
           !(v->halt_expected && v->sim->plan.family[SIM_FAMILY_SYNC_EIO]) &&
           sim_disk_inode(d, INDEX_PATH) == o->index_inode && sim_disk_mapped(d, INDEX_PATH, 0) &&
           sim_disk_cache_size(d, WAL_PATH, &wal_bytes) == 0 &&
           (wal_bytes > 0 || o->first_frame > o->last_frame);
}

static void process_end(struct sim_server *v)
{
    sim_disk_other_exit(host_disk(v->host));
    v->other_reader.end_ns = 0;
}

static void transaction_await(struct sim_server *v);

static void transaction_end(struct sim_server *v)
{
    struct sim_disk *d = host_disk(v->host);

    if (!is_comparable(v) || prng_below(&v->other_reader.random, 3) == 0 ||
        sim_disk_other_lock(d, INDEX_PATH, ENV_UNLOCKED, READ_LOCK_AT, MARK_COUNT) != 0)
        process_end(v);
    else
        transaction_await(v);
}

static void read_again(void *ctx)
{
    struct sim_server *v = ctx;
    struct sim_other_reader *o = &v->other_reader;

    if (is_comparable(v)) {
        sim_evaluated(v->sim, SIM_D1);
        if (pages_sum(host_disk(v->host), o) != o->sum)
            sim_violate(v->sim, SIM_D1, "%s changed pages that another process reads at frame %u",
                        v->name, o->last_frame);
    }
    if (world_now_ns(v->sim->world) < o->end_ns)
        world_after(v->sim->world, CHECK_MS * ENV_MS_NS, read_again, v);
    else
        transaction_end(v);
}

static void newest_state_expect(struct sim_server *v)
{
    const struct db *d =
        v->node && !host_has_preempted_job(v->host) ? node_database(v->node) : NULL;

    if (d && is_comparable(v) && v->other_reader.sum != db_table_published_sum(d))
        sim_violate(v->sim, SIM_D1, "another process does not get the published state of %s",
                    v->name);
}

/* Returns false if SQLite would try again. */
static bool transaction_begin(struct sim_server *v)
{
    struct sim_disk *d = host_disk(v->host);
    struct sim_other_reader *o = &v->other_reader;
    uint32_t *index = sim_disk_mapped(d, INDEX_PATH, 0);

    if (!index || !index_lock(d, ENV_LOCKED_SHARED, DEAD_MAN_AT) || index[VERSION] == 0 ||
        memcmp(index, index + COPIED / 2, COPIED / 2 * sizeof(*index)) != 0) /* the two headers */
        return false;
    if (could_write(d))
        sim_violate(v->sim, SIM_D1, "another process could write the database of %s", v->name);
    if (!read_lock(d, index, prng_chance_ppm(&o->random, 500000)))
        return false;
    o->end_ns =
        world_now_ns(v->sim->world) + prng_range(&o->random, 1, HOLD_MS_MAX) * ENV_MS_NS / 2;
    o->first_frame = index[COPIED] + 1;
    o->last_frame = index[FRAMES];
    o->page_count = index[PAGES];
    o->sum = pages_sum(d, o);
    newest_state_expect(v);
    world_after(v->sim->world, CHECK_MS * ENV_MS_NS, read_again, v);
    return true;
}

static void transaction_try(void *ctx)
{
    struct sim_server *v = ctx;
    struct sim_disk *d = host_disk(v->host);
    const bool is_served = sim_disk_inode(d, INDEX_PATH) == v->other_reader.index_inode &&
                           sim_disk_mapped(d, INDEX_PATH, 0);

    if (!is_served || world_now_ns(v->sim->world) >= v->other_reader.end_ns)
        process_end(v);
    else if (!transaction_begin(v))
        world_after(v->sim->world, RETRY_MS * ENV_MS_NS, transaction_try, v);
}

static void transaction_await(struct sim_server *v)
{
    struct sim_other_reader *o = &v->other_reader;

    o->end_ns = world_now_ns(v->sim->world) + WAIT_MS * ENV_MS_NS;
    world_after(v->sim->world, prng_range(&o->random, 1, CHECK_MS) * ENV_MS_NS, transaction_try, v);
}

static bool process_begin(struct sim_server *v, struct prng *r)
{
    struct sim_disk *d = host_disk(v->host);

    if (!sim_disk_mapped(d, INDEX_PATH, 0) ||
        sim_disk_other_lock(d, MAIN_PATH, ENV_LOCKED_SHARED, MAIN_SHARED_AT, MAIN_SHARED_BYTES))
        return false;
    v->other_reader = (struct sim_other_reader){.index_inode = sim_disk_inode(d, INDEX_PATH)};
    prng_init(&v->other_reader.random, prng_below(r, UINT64_MAX));
    transaction_await(v);
    return true;
}

bool sim_other_reader_begin(struct sim *s, struct prng *r)
{
    bool begun = false;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].other_reader.end_ns == 0)
            begun |= process_begin(&s->servers[i], r);
    return begun;
}
