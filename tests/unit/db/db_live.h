/* db_live.h — one database that uses the file of its stored snapshot, and a model of that snapshot.
 * It also shows what SQLite in another process would read. */
#ifndef DB_LIVE_H
#define DB_LIVE_H

#include "db_fixture.h"
#include "db_int.h" /* to read the WAL index of other processes */
#include <rq/db/mirror.h>
#include <rq/util/crc.h>

#define ROWS(count)                                                                                \
    "INSERT INTO t(y) WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT " #count  \
    ") SELECT randomblob(3000) FROM n"

enum { PAGES_MAX = 9000, POOL_PAGES = 40 };

struct kept { /* the stored snapshot: pages of both files from the last snapshot */
    struct db_snapshot_metadata metadata;
    uint8_t state[512];
    uint8_t *page[DB_SET_COUNT][PAGES_MAX];
    bool given[PAGES_MAX]; /* by the last snapshot, of the main file */
    uint32_t sums[PAGES_MAX];
};

static struct node_db node;
static struct kept kept;
static struct err_text why;
static struct mem_budget *budget;

static inline struct db_config config_live(void)
{
    struct db_config c = config_default();
    c.on_disk = true;
    c.live = c.shared = true;
    c.cache_pages = 10;
    c.budget = budget;
    c.temp_dir = "n";
    return c;
}

static inline int setup(void **state)
{
    struct mem_plan plan = mem_plan_of(UINT64_C(1) << 30);
    plan.page_cache = 8 * DB_PAGE_BYTES;
    plan.changed_pages = POOL_PAGES * DB_PAGE_BYTES;
    budget = mem_budget_create(&plan);
    struct db_config c = config_live();
    (void)state;
    memset(&kept, 0, sizeof(kept));
    node_db_init(&node, 3, &c);
    return 0;
}

static inline int teardown(void **state)
{
    (void)state;
    for (unsigned i = 0; i < DB_SET_COUNT; i++)
        for (unsigned n = 0; n < PAGES_MAX; n++)
            free(kept.page[i][n]);
    node_db_fini(&node);
    assert_int_equal(page_pool_stat(budget->pool).copy_bytes, 0);
    assert_int_equal(page_pool_stat(budget->pool).held_bytes, 0);
    assert_int_equal(budget->changed, 0);
    assert_int_equal(page_pool_stat(budget->pool).damaged, 0);
    mem_budget_release(budget);
    return 0;
}

static inline int keep_page(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    uint32_t len = kept.metadata.page_bytes[set];
    (void)ctx;
    assert_true(number >= 1);
    assert_true(number < PAGES_MAX);
    if (!kept.page[set][number])
        kept.page[set][number] = malloc(65536);
    memcpy(kept.page[set][number], bytes, len);
    if (set == DB_SET_MAIN) {
        kept.given[number] = true;
        kept.sums[number - 1] = crc32c(0, bytes, len);
    }
    return number % 3 == 0 ? DB_MORE : 0; /* in pieces */
}

static inline void keep(struct db_snapshot *c)
{
    uint32_t known[DB_SET_COUNT] = {kept.metadata.page_count[0], kept.metadata.page_count[1]};

    kept.metadata = *db_snapshot_metadata(c);
    memcpy(kept.state, kept.metadata.state.data, kept.metadata.state.len);
    kept.metadata.state.data = kept.state;
    memset(kept.given, 0, sizeof(kept.given));
    int rc = DB_MORE;
    while (rc == DB_MORE)
        rc = db_snapshot_pages(c, known, keep_page, NULL);
    assert_int_equal(rc, 0);
}

/* Copies at most count pages from page n on, as the stored snapshot does from its journal. Returns
 * the next page. */
static inline uint32_t copy_pages(uint32_t n, uint32_t count)
{
    uint32_t bytes = kept.metadata.page_bytes[0];

    for (; n <= kept.metadata.page_count[0] && count > 0; n++) {
        if (!kept.given[n])
            continue;
        assert_int_equal(db_main_write(node.db, n, kept.page[0][n], bytes), 0);
        count--;
    }
    return n;
}

static inline void settle(void)
{
    uint32_t bytes = kept.metadata.page_bytes[0];
    assert_int_equal(db_main_finalize(node.db, (uint64_t)bytes * kept.metadata.page_count[0]), 0);
}

static inline void expect_file_matches_snapshot(void)
{
    static uint8_t got[65536];
    uint32_t bytes = kept.metadata.page_bytes[0];

    for (uint32_t n = 1; n <= kept.metadata.page_count[0]; n++) {
        size_t len;
        assert_int_equal(db_main_read(node.db, got, bytes, (uint64_t)(n - 1) * bytes, &len), 0);
        assert_int_equal(len, bytes);
        if (memcmp(got, kept.page[0][n], bytes) != 0)
            fail_msg("page %u of %u is not as of index %llu", n, kept.metadata.page_count[0],
                     (unsigned long long)kept.metadata.index);
    }
}

static inline struct db_snapshot *snapshot_begin(void)
{
    struct db_snapshot *c = NULL;
    assert_int_equal(db_snapshot_begin(node.db, &c, &why), 0);
    return c;
}

/* Completes a snapshot after its pages were stored. */
static inline void snapshot_finish(struct db_snapshot *c)
{
    assert_int_equal(db_snapshot_wait_readers(c), 0);
    (void)copy_pages(1, UINT32_MAX);
    assert_int_equal(db_snapshot_copy(c), 0);
    db_snapshot_end(c, true);
    settle();
    expect_file_matches_snapshot();
}

static inline void snapshot_whole(void)
{
    struct db_snapshot *c = snapshot_begin();
    keep(c);
    snapshot_finish(c);
}

/* ---- other processes ------------------------------------------------------------------------- */

/* Returns the frame in which SQLite in another process finds a page; 0: none. */
static inline uint32_t frame_for_others(uint32_t number, uint32_t last)
{
    uint32_t found = 0;

    while (last > 0 && found == 0) {
        const uint32_t region = wal_region_of(last);
        const struct wal_segment s = wal_segment_of(node.db->files.shared.regions[region], region);
        for (uint32_t step = 0, i; (i = *wal_slot_of(s, number, step)) != 0; step++)
            if (s.before + i <= last && s.pages[i - 1] == number)
                found = s.before + i;
        last = s.before;
    }
    return found;
}

static inline bool others_are_admitted(void)
{
    return db_wal_headers_are_valid(node.db->files.shared.regions[0]);
}

/* Another process opens the file. */
static inline void other_process_begin(void)
{
    assert_int_equal(sim_disk_other_lock(node.disk, "n/db.sqlite-shm", ENV_LOCKED_SHARED, 128, 1),
                     0);
}

static inline void other_process_serve(void)
{
    other_process_begin();
    if (db_mirror_check(node.db) == DB_MORE)
        assert_int_equal(db_mirror_open(node.db), 0);
    assert_true(others_are_admitted());
}

static inline void expect_others_see_the_published_state(void)
{
    struct db_files *f = &node.db->files;
    const struct wal_index_header *h = (const void *)f->shared.regions[0];
    struct db_checksum c = {0};
    uint8_t page[DB_PAGE_BYTES];

    for (uint32_t number = 1; number <= h->page_count; number++) {
        const uint32_t frame = frame_for_others(number, h->frames);
        const uint64_t offset =
            frame ? wal_frame_offset(frame) + WAL_FRAME_HEADER_BYTES : db_page_offset(number);
        size_t got;
        assert_int_equal(env_file_read(f->stores[frame ? DB_SLOT_WAL : DB_SLOT_MAIN].file, page,
                                       sizeof(page), offset, &got),
                         0);
        db_checksum_add(&c, slice_of(page, got));
    }
    assert_int_equal(c.sum, state_of(&node).main_sum);
}

#endif
