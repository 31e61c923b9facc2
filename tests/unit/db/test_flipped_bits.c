/* test_flipped_bits.c — one bit changes in the WAL index or in another table of a node. The node
 * then does what a twin without damage does, or reports the damage; it makes no wrong entry.
 * RQ_SEEDS sets the number of random cases. */
#include "db_fixture.h"
#include "db_int.h" /* to aim at one bit */

#include <rq/db/tables.h>
#include <rq/util/endian.h>

#define ROWS(count)                                                                                \
    "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT " #count ") "              \
    "INSERT INTO t(n, pad) SELECT i, printf('%.3000c', 'x') FROM c"
#define SUM "SELECT count(*), sum(k * n) FROM t"

enum { START_WORDS = 34 };

static struct node_db victim, twin;
static uint64_t seed;
static bool on_disk; /* so that checkpoints write to the main file */

static void nodes_init(uint64_t wal_pages)
{
    struct db_config config = config_default();

    library_once();
    config.cache_pages = 10; /* transactions write frames before their COMMIT */
    config.on_disk = on_disk;
    config.wal_limit_bytes = wal_pages * DB_PAGE_BYTES;
    node_db_init(&victim, 1, &config);
    node_db_init(&twin, 1, &config);
    victim.alone = twin.alone = true;
    /* Entries contain the time, so the disks must not take any. */
    *sim_disk_config(victim.disk) = *sim_disk_config(twin.disk) =
        (struct sim_disk_config){.sync_ns = 0};
}

static void nodes_fini(void)
{
    node_db_fini(&victim);
    node_db_fini(&twin);
}

/* The next functions return false if the victim has reported damage. */
static bool agrees(int rc, bool same, const char *what)
{
    if (rc != ERR_CORRUPT && (rc != 0 || !same))
        fail_msg("seed %llu, %s: %s\n%s\n%s", (unsigned long long)seed, what, err_text_of(rc),
                 victim.last.text, twin.last.text);
    return rc == 0;
}

static int write_on(struct node_db *n, const char *sql, enum wire_step step, const char *key)
{
    return write_with(n, payload_make_keyed('r', slice_str(key), &sql, 1),
                      &(struct db_write){.step = step, .transaction = step != 0});
}

static bool both_write(const char *sql, enum wire_step step, const char *key)
{
    assert_int_equal(write_on(&twin, sql, step, key), 0);
    int rc = write_on(&victim, sql, step, key);
    const struct slice a = victim.log[victim.log_count - 1].entry.payload;
    const struct slice b = twin.log[twin.log_count - 1].entry.payload;
    return agrees(rc,
                  strcmp(victim.last.text, twin.last.text) == 0 && a.len == b.len &&
                      memcmp(a.data, b.data, a.len) == 0,
                  sql);
}

static bool both_commit(void)
{
    int rc = 0;

    commit_all(&twin);
    while (rc == 0 && victim.applied < victim.log_count)
        rc = commit_one(&victim);
    return agrees(rc, true, "commit");
}

static int read_on(struct node_db *n, const char *sql)
{
    struct payload p = payload_make('q', &sql, 1);
    struct db_query q = {.payload = slice_of(p.bytes, p.len), .sink = &n->last.sink};
    struct db_reader *r;

    on_reset(&n->last.sink);
    int rc = db_reader_open(n->db, &r, &n->why);
    if (rc == 0) {
        rc = db_query(r, &q, &n->why);
        db_reader_close(r);
    }
    free(p.bytes);
    return rc;
}

static bool both_read(const char *sql)
{
    assert_int_equal(read_on(&twin, sql), 0);
    int rc = read_on(&victim, sql);
    return agrees(rc, strcmp(victim.last.text, twin.last.text) == 0, sql);
}

static uint32_t stored[DB_SET_COUNT][1000], stored_count[DB_SET_COUNT];

static int page_store(void *ctx, unsigned set, uint32_t number, const void *bytes)
{
    (void)ctx;
    stored[set][number - 1] = crc32c(0, bytes, DB_PAGE_BYTES);
    return 0;
}

/* Only changed pages are stored, and all together must have the checksum of the log. */
static bool victim_snapshot(void)
{
    const uint32_t *const sums[] = {stored[0], stored[1]};
    struct db_snapshot *c;
    bool right = false;

    int rc = db_snapshot_begin(victim.db, &c, &victim.why);
    if (rc == 0) {
        rc = db_snapshot_pages(c, stored_count, page_store, NULL);
        right = db_snapshot_check(db_snapshot_metadata(c), sums) == 0;
        memcpy(stored_count, db_snapshot_metadata(c)->page_count, sizeof(stored_count));
        db_snapshot_end(c, rc == 0);
    }
    return agrees(rc, right, "snapshot");
}

static void both_apply(const char *sql)
{
    assert_true(both_write(sql, 0, ""));
    assert_true(both_commit());
}

static void table_create(uint64_t wal_pages, const char *rows)
{
    nodes_init(wal_pages);
    both_apply("CREATE TABLE t(k INTEGER PRIMARY KEY, n, pad)");
    both_apply(rows);
}

/* ---- single cases ---------------------------------------------------------------------------- */

static void test_an_older_frame_of_a_page_is_not_used(void **state)
{
    (void)state;
    table_create(1000, ROWS(1));
    both_apply("UPDATE t SET n = 20");
    struct db_files *f = &victim.db->files;
    const size_t at = (START_WORDS + db_wal_frames(f) - 1) * sizeof(uint32_t);
    f->shm[0][at] ^= 64;
    assert_true(both_read(SUM)); /* only the writer uses this index */
    assert_false(victim_snapshot());
    db_writer_close(victim.db); /* its cache has the page */
    assert_false(both_write("UPDATE t SET n = n + 1", 0, ""));
    nodes_fini();
}

static void test_a_damaged_header_is_reported_as_damage(void **state)
{
    (void)state;
    table_create(1000, ROWS(1));
    victim.db->files.wal.readers[16] ^= 1;
    assert_false(both_read(SUM));
    assert_non_null(strstr(victim.why.text, "damaged"));
    nodes_fini();
}

static void test_a_header_that_is_damaged_before_the_first_frame(void **state)
{
    (void)state;
    table_create(1, ROWS(20));
    assert_true(both_write("UPDATE t SET n = n + 5 WHERE k = 1", WIRE_STEP_BEGIN, ""));
    assert_int_equal(victim.db->files.wal.tip_frames, 0);
    victim.db->files.shm[0][8] ^= 1;
    assert_false(both_write("SELECT 1", WIRE_STEP_COMMIT, ""));
    nodes_fini();
}

/* Frames that were rolled back stay in the later regions of the index. */
static void test_a_rollback_across_regions_is_no_damage(void **state)
{
    (void)state;
    table_create(100000, ROWS(20));
    both_apply("BEGIN; UPDATE t SET n = 1; SAVEPOINT s; " ROWS(
        4300) "; UPDATE t SET n = 2; "
              "ROLLBACK TO s; UPDATE t SET n = n + 2; COMMIT");
    assert_string_equal(row_of(&victim, SUM), "20|630");
    nodes_fini();
}

/* Otherwise the entry would have a wrong checksum, and all followers would repair themselves. */
static void test_the_checksum_of_a_removed_page_is_verified(void **state)
{
    static const char *const rows[] = {ROWS(20), ROWS(300)};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        table_create(1, rows[i]);
        both_apply("DELETE FROM t WHERE k = 3");
        struct db_files *f = &victim.db->files;
        const struct db_position at = db_wal_tip(f);
        uint64_t sum = state_of(&victim).main_sum, share;
        assert_int_equal(db_wal_share_after(f, at, sum, at.page_count - 1, &share), 0);
        f->wal.table.pages[at.page_count].crc ^= 1;
        assert_int_equal(db_wal_share_after(f, at, sum, at.page_count - 1, &share), ERR_CORRUPT);
        nodes_fini();
    }
}

/* Otherwise the tables would lead to an older version, and a repair could even fetch that one. */
static void test_a_frame_with_a_damaged_page_number_is_not_forgotten(void **state)
{
    (void)state;
    table_create(1000, ROWS(1));
    assert_true(both_write("UPDATE t SET n = 20", 0, ""));
    struct db_files *f = &victim.db->files;
    f->wal.table.frames[f->wal.table.frame_count].number ^= 4;
    db_wal_rewind(f, db_wal_published(f));
    assert_int_equal(read_on(&victim, SUM), ERR_CORRUPT);
    nodes_fini();
}

/* ---- random cases ---------------------------------------------------------------------------- */

static bool step_run(struct prng *r, bool *open)
{
    static const char *const writes[] = {
        "UPDATE t SET n = n + 1",
        "UPDATE t SET n = n + k WHERE k % 7 = 1 RETURNING n",
        "UPDATE t SET n = n + 1 WHERE k = 1 RETURNING n",
        "SAVEPOINT s; UPDATE t SET n = -1; ROLLBACK TO s; RELEASE s",
        "DELETE FROM t WHERE k > 16",
        ROWS(3),
        SUM,
    };
    const char *sql = writes[prng_below(r, sizeof(writes) / sizeof(writes[0]))];
    const uint64_t draw = prng_below(r, 12);

    if (draw == 0)
        return both_read(SUM);
    if (*open) {
        if (draw < 8)
            return both_write(sql, WIRE_STEP_CONTINUE, "");
        *open = false;
        return both_write(sql, draw < 10 ? WIRE_STEP_COMMIT : WIRE_STEP_ROLLBACK, "");
    }
    if (draw == 1)
        return victim_snapshot();
    if (draw < 5)
        return both_commit();
    *open = draw < 7;
    return both_write(draw == 7 ? "VACUUM" : sql, *open ? WIRE_STEP_BEGIN : 0,
                      draw > 9 ? sql + strlen(sql) - 8 : "");
}

static void test_no_flipped_bit_changes_a_result_or_an_entry(void **state)
{
    const char *seeds = getenv("RQ_SEEDS");
    unsigned reported[DB_TABLE_COUNT] = {0};

    (void)state;
    for (seed = 0; seed < (seeds ? strtoull(seeds, NULL, 10) : 120); seed++) {
        const enum db_table table = (enum db_table)(seed % DB_TABLE_CHANGED_AT);
        bool open = false, intact = true;
        struct prng r;
        prng_init(&r, seed);
        on_disk = prng_below(&r, 2);
        table_create(prng_below(&r, 2) ? 30 : 1000, ROWS(20));
        for (int i = 0; i < 8; i++)
            assert_true(step_run(&r, &open));
        uint8_t *byte = db_table_byte(victim.db, table, &r);
        if (byte)
            *byte ^= (uint8_t)(1U << prng_below(&r, 8));
        for (int i = 0; intact && (i < 8 || open); i++)
            intact = step_run(&r, &open);
        reported[table] += !(intact && both_commit() && both_read(SUM) && victim_snapshot());
        nodes_fini();
    }
    on_disk = false;
    for (unsigned table = 0; table < DB_TABLE_DIRTY; table++)
        assert_true(reported[table] > 0);
}

/* ---- former versions of pages ---------------------------------------------------------------- */

static struct wire_version version_of(struct node_db *n)
{
    const struct db_state s = state_of(n);

    return (struct wire_version){1, 0, s.applied_index, s.main_sum, (uint32_t)s.page_count};
}

/* Returns a hash of the list in the reply: of changed pages if `number` is 0, else of that page.
 * 0: the node does not know. */
static uint64_t reply_of(struct node_db *n, struct wire_version known, uint32_t number)
{
    const struct wire_version now = version_of(n);
    uint8_t list[4];
    struct wire_pages_request q = {.version = known, .list = slice_of(list, sizeof(list))};
    struct wire_pages_reply reply;
    struct db_reader *r;
    struct buf out;

    put_u32(list, number);
    buf_init(&out, 1 << 20);
    assert_int_equal(db_reader_open(n->db, &r, &n->why), 0);
    assert_int_equal(number ? db_pages_read(r, &q, &now, &out, &n->why)
                            : db_pages_sync(n->db, &q, &now, true, &out),
                     0);
    db_reader_close(r);
    assert_int_equal(
        wire_pages_reply_get(buf_slice(&out), number ? WIRE_PAGES_READ : WIRE_PAGES_SYNC, &reply),
        0);
    const bool knows = number ? reply.list.len > 0 : !(reply.flags & WIRE_PAGES_ALL_CHANGED);
    const uint64_t hash = knows ? prng_hash(1, reply.list.data, reply.list.len) : 0;
    buf_fini(&out);
    return hash;
}

static void test_a_former_version_is_right_or_unavailable(void **state)
{
    unsigned unavailable = 0;

    (void)state;
    table_create(1000, ROWS(2));
    for (seed = 0; seed < 100; seed++) {
        const struct wire_version known = version_of(&twin);
        struct prng r;
        prng_init(&r, seed);
        assert_int_equal(reply_of(&victim, known, 1), reply_of(&twin, known, 1));
        both_apply("UPDATE t SET n = n + 1");
        both_apply("UPDATE t SET n = n + 1");
        if (seed % 2)
            victim.db->versions.changed_at[3] ^= 1U << prng_below(&r, 9);
        else
            *db_table_byte(victim.db, DB_TABLE_FORMER_PAGES, &r) ^=
                (uint8_t)(1U << prng_below(&r, 8));
        for (uint32_t number = 0; number <= known.page_count; number++) {
            const uint64_t hash = reply_of(&victim, known, number);
            unavailable += hash == 0;
            assert_true(hash == 0 || hash == reply_of(&twin, known, number));
        }
    }
    assert_in_range(unavailable, 1, 150);
    nodes_fini();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_older_frame_of_a_page_is_not_used),
        cmocka_unit_test(test_a_damaged_header_is_reported_as_damage),
        cmocka_unit_test(test_a_header_that_is_damaged_before_the_first_frame),
        cmocka_unit_test(test_a_rollback_across_regions_is_no_damage),
        cmocka_unit_test(test_the_checksum_of_a_removed_page_is_verified),
        cmocka_unit_test(test_a_frame_with_a_damaged_page_number_is_not_forgotten),
        cmocka_unit_test(test_no_flipped_bit_changes_a_result_or_an_entry),
        cmocka_unit_test(test_a_former_version_is_right_or_unavailable),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
