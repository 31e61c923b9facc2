/* test_repair.c — corrupts or edits the files or the memory of one of three nodes. */
#include "../storage/db/db_int.h"
#include "../storage/snapshot_store/snapshot_format.h"
#include "node_client.h"
#include <rq/util/crc.h>
#include <rq/util/endian.h>

#define MAIN "data/snapshot/0000000000000001.main"
#define LIVE "data/db.sqlite"
#define UNCHANGED "SELECT count(*) FROM t WHERE v GLOB 'changed by hand*'"

static bool single_pages; /* else no member has the version of a damaged page */

static bool page_is_missing(void *ctx, struct db_page_id page, void *dst)
{
    (void)ctx;
    (void)page;
    (void)dst;
    return false;
}

static void join(struct server *s)
{
    server_init(s, s == &t.b ? "n2" : "n3", false);
    s->config.db.repairer.fetch = single_pages ? NULL : page_is_missing;
    host_start(s->host, boot, s);
    run_ms(500);
    assert_true(host_call(s->host, join_now, s));
    for (int i = 0; i < 300 && !s->joined; i++) {
        run_ms(100);
        if (s->refused)
            assert_true(host_call(s->host, join_now, s));
    }
    assert_true(s->joined);
}

static void snapshot_of_c(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    assert_int_equal(node_snapshot(t.c.node, 0, snapshot_taken, NULL), 0);
}

/* Three nodes with the same rows; the third has a snapshot of them. */
static void begin(bool on_disk)
{
    memset(&t, 0, sizeof(t));
    t.on_disk = on_disk;
    world_begin();
    server_init(&t.a, "n1", true);
    t.a.config.db.repairer.fetch = single_pages ? NULL : page_is_missing;
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    join(&t.b);
    join(&t.c);
    single_pages = false;
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    execute("INSERT INTO t(v) VALUES('changed by hand')");
    for (int i = 0; i < 20; i++)
        execute("INSERT INTO t(v) VALUES(hex(randomblob(500)))");
    run_ms(3000);
    t.snapshot_taken = false;
    assert_true(host_call(t.c.host, snapshot_of_c, NULL));
    run_ms(2000);
    assert_true(t.snapshot_taken);
    execute("INSERT INTO t(v) VALUES('behind the stored snapshot')");
    run_ms(2000);
    t.log_len = 0;
}

static void end(void)
{
    world_destroy(t.world);
}

static void expect_healed(struct server *s)
{
    execute("UPDATE t SET v = v || '.'");
    run_ms(10000);
    assert_true(s->open);
    assert_false(s->node->default_db->snapshot->repair.active);
    assert_int_equal(s->node->default_db->applied_index, t.a.node->default_db->applied_index);
    assert_int_equal(s->node->default_db->state.checksum, t.a.node->default_db->state.checksum);
    node_check(s->node);
}

static void flip(const char *path, uint64_t at)
{
    assert_int_equal(sim_disk_flip(host_disk(t.c.host), path, at, 5), 0);
}

static void restart(void)
{
    host_start(t.c.host, boot, &t.c);
    run_ms(10000);
}

static void damaged_at(const char *path, uint64_t at, const char *logged, bool on_disk)
{
    begin(on_disk);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    flip(path, at);
    restart();
    if (on_disk) { /* found when it is first read */
        assert_false(t.c.node->default_db->snapshot->repair.active);
        struct call read = {.is_query = true};
        t.statements_may_fail = true;
        submit(&read, &t.c, UNCHANGED);
        assert_int_not_equal(await(&read), 0);
        run_ms(10000);
    }
    assert_true(was_logged(logged));
    assert_true(was_logged("repaired: the database is valid again"));
    assert_int_equal(t.c.node->counters.installs, 1);
    expect_healed(&t.c);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    restart(); /* with what it was given */
    assert_int_equal(t.c.node->counters.repairs_begun, 0);
    expect_healed(&t.c);
    end();
}

static void test_a_damaged_page_is_named_and_the_node_repairs_itself(void **state)
{
    (void)state;
    damaged_at(MAIN, 4096 + 100, "offset 4096: page 2 is damaged", false);
    damaged_at(LIVE, 4096 + 100, "damaged", true);
}

static void test_the_snapshot_of_a_repair_shortens_the_log(void **state)
{
    struct call read = {.is_query = true};

    (void)state;
    begin(true);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    flip(LIVE, 4096 + 100);
    t.c.config.snapshot.trailing = 1;
    restart();
    execute("CREATE TABLE u(x)");
    execute("DROP TABLE u");
    run_ms(1000);
    t.statements_may_fail = true;
    submit(&read, &t.c, UNCHANGED);
    run_ms(10000);
    assert_int_equal(t.c.node->counters.installs, 1);
    assert_int_equal(t.c.node->view.snapshot_index + 1, t.c.node->default_db->stored.index);
    expect_healed(&t.c);
    end();
}

static void test_damaged_checksums_are_repaired(void **state)
{
    (void)state;
    damaged_at(MAIN ".sums", 3, "main.sums: offset 0: damaged checksums", false);
}

static void test_one_damaged_record_is_repaired_and_two_are_refused(void **state)
{
    (void)state;
    begin(false);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    flip("data/snapshot/record.a", 20);
    restart();
    expect_healed(&t.c);
    assert_int_equal(t.c.node->counters.repairs_begun, 0);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    flip("data/snapshot/record.a", 20);
    flip("data/snapshot/record.b", 20);
    t.c.may_refuse = true;
    restart();
    assert_false(t.c.open);
    assert_non_null(strstr(t.c.why, "record.a, record.b: offset 0: no good copy"));
    end();
}

static void test_a_damaged_node_serves_nothing_but_still_votes(void **state)
{
    (void)state;
    begin(false);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    flip(MAIN, 4096 + 100);
    host_crash(t.a.host, HOST_CRASH_PROCESS); /* no leader */
    host_crash(t.b.host, HOST_CRASH_PROCESS);
    restart();
    assert_true(t.c.open);
    assert_true(t.c.node->default_db->snapshot->repair.exclusive);
    assert_false(t.c.node->default_db->db);
    RUN_UNTIL(has_condition(&t.c, HEALTH_DATABASE_DAMAGED));
    RUN_UNTIL(has_condition(&t.c, HEALTH_NOT_READY));
    uint64_t last = t.c.node->view.last_index;
    host_start(t.a.host, boot, &t.a); /* two of three are a quorum: the damaged one votes */
    run_ms(20000);
    assert_false(t.c.node->default_db->snapshot->repair.active);
    assert_true(t.c.node->view.last_index > last);
    host_start(t.b.host, boot, &t.b);
    run_ms(5000);
    end();
}

static void test_alone_the_damage_is_named_and_the_start_refused(void **state)
{
    (void)state;
    memset(&t, 0, sizeof(t));
    world_begin();
    server_init(&t.a, "n1", true);
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    execute("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    assert_true(host_call(t.a.host, snapshot_now, NULL));
    run_ms(2000);
    host_crash(t.a.host, HOST_CRASH_PROCESS);
    assert_int_equal(sim_disk_flip(host_disk(t.a.host), MAIN, 100, 0), 0);
    t.a.may_refuse = true;
    host_start(t.a.host, boot, &t.a);
    run_ms(3000);
    assert_false(t.a.open);
    assert_non_null(strstr(t.a.why, "offset 0: page 1 is damaged"));
    end();
}

static void test_damage_found_at_rest_is_rewritten_from_memory(void **state)
{
    (void)state;
    begin(false);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    t.c.config.snapshot.scrub_ms = 10;
    restart();
    assert_true(t.c.node->default_db->snapshot->scrub.passes > 10);
    flip(MAIN, 4096 + 100);
    run_ms(5000);
    assert_true(was_logged("offset 4096: page 2 is damaged"));
    assert_true(was_logged("repaired: the stored snapshot is valid again"));
    assert_int_equal(t.c.node->counters.installs, 0);
    assert_false(t.c.node->default_db->snapshot->repair.active);
    uint64_t damaged = t.c.node->default_db->snapshot->scrub.damaged,
             pages = t.c.node->default_db->snapshot->scrub.pages;
    run_ms(5000);
    assert_int_equal(t.c.node->default_db->snapshot->scrub.damaged, damaged);
    assert_true(t.c.node->default_db->snapshot->scrub.pages > pages + 100);
    expect_healed(&t.c);
    end();
}

static void test_damage_found_at_rest_under_a_database_on_disk_is_fetched(void **state)
{
    (void)state;
    begin(true);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    t.c.config.snapshot.scrub_ms = 10;
    restart();
    flip(LIVE, 4096 + 100);
    run_ms(5000);
    assert_true(was_logged("offset 4096: page 2 is damaged"));
    assert_true(was_logged("repaired: the database is valid again"));
    assert_int_equal(t.c.node->counters.installs, 1);
    expect_healed(&t.c);
    end();
}

/* ---- edited data ----------------------------------------------------------------------------- */

static struct {
    uint8_t page[4096];
    uint8_t sector[SNAPSHOT_SECTOR];
    bool done;
} file_edit;

/* In the text of a row, with the checksums made right again. */
static void edit_run(struct env_job *job)
{
    struct env *e = host_env(t.c.host);
    struct env_file *pages, *sums;
    size_t got;

    (void)job;
    assert_int_equal(env_file_open(e, MAIN, 0, &pages), 0);
    assert_int_equal(env_file_open(e, MAIN ".sums", 0, &sums), 0);
    for (uint32_t number = 2; !file_edit.done; number++) {
        assert_int_equal(env_file_read(pages, file_edit.page, sizeof(file_edit.page),
                                       (number - 1) * 4096ULL, &got),
                         0);
        assert_int_equal(got, sizeof(file_edit.page));
        for (size_t i = 0; i + 15 <= got && !file_edit.done; i++) {
            if (memcmp(file_edit.page + i, "changed by hand", 15) != 0)
                continue;
            file_edit.page[i] = 'C';
            file_edit.done = true;
        }
        if (!file_edit.done)
            continue;
        assert_int_equal(
            env_file_write(pages, file_edit.page, sizeof(file_edit.page), (number - 1) * 4096ULL),
            0);
        assert_true(number < SNAPSHOT_SUMS_PER_SECTOR);
        assert_int_equal(env_file_read(sums, file_edit.sector, sizeof(file_edit.sector), 0, &got),
                         0);
        uint32_t first[SNAPSHOT_SUMS_PER_SECTOR], written[SNAPSHOT_SUMS_PER_SECTOR];
        assert_true(snapshot_sums_get(file_edit.sector, 0, first, written));
        first[number - 1] = crc32c(0, file_edit.page, sizeof(file_edit.page));
        snapshot_sums_put(file_edit.sector, 0, first, written, SNAPSHOT_SUMS_PER_SECTOR);
        assert_int_equal(env_file_write(sums, file_edit.sector, sizeof(file_edit.sector), 0), 0);
    }
    env_file_close(pages);
    env_file_close(sums);
}

static void edit_done(struct env_job *job)
{
    (void)job;
    host_exit(t.c.host);
}

static void edit_boot(struct env *e, void *ctx)
{
    static struct env_job job;
    (void)ctx;
    job = (struct env_job){.run = edit_run, .done = edit_done};
    env_job_submit(e, ENV_LANE_READ, &job);
}

/* The checksum of the whole database, which comes from the log, shows it at the start. */
static void test_a_node_with_an_edited_snapshot_is_repaired(void **state)
{
    (void)state;
    begin(false);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    memset(&file_edit, 0, sizeof(file_edit));
    host_start(t.c.host, edit_boot, NULL);
    run_ms(1000);
    assert_true(file_edit.done);
    restart();
    expect_everywhere(UNCHANGED, 1);
    assert_int_equal(t.c.node->counters.installs, 1);
    assert_int_equal(repairs_begun(), 1);
    end();
}

/* ---- damage of a running node ---------------------------------------------------------------- */

static struct {
    struct env_job job;
    struct db *db;
    uint32_t copies;
} damage;

static void damage_run(struct env_job *job)
{
    static const char text[] = "changed by hand";
    struct db_files *f = &damage.db->files;
    const struct db_position now = db_wal_tip(f);
    uint8_t page[DB_PAGE_BYTES];
    struct db_version v;

    (void)job;
    for (uint32_t number = 1; number <= now.page_count; number++) {
        assert_int_equal(db_version_read(f, now.frames, number, false, page, &v), 0);
        for (size_t at = 0; at + strlen(text) <= sizeof(page); at++) {
            if (memcmp(page + at, text, strlen(text)) != 0)
                continue;
            damage.copies++;
            page[at] = 'C';
            if (v.place != DB_IN_POOL)
                page_pool_remove(f->pool, db_place_key(f, &v));
            assert_int_equal(db_place_write(f, &v, page), 0);
        }
    }
}

static void damage_done(struct env_job *job)
{
    (void)job;
    assert_true(damage.copies > 0);
}

static void damage_now(struct env *e, void *ctx)
{
    damage.job = (struct env_job){.run = damage_run, .done = damage_done};
    damage.db = ((struct server *)ctx)->node->default_db->db;
    damage.copies = 0;
    env_job_submit(e, ENV_LANE_APPLY, &damage.job);
}

/* Changes a bit in each stored copy of the first row, and waits until the writer renews its cache.
 */
static void row_damage(struct server *s)
{
    assert_true(host_call(s->host, damage_now, s));
    run_ms(2000);
}

static void expect_only_repaired(struct server *s)
{
    run_ms(10000);
    expect_everywhere(UNCHANGED, 1);
    assert_int_equal(s->node->counters.repairs, 1);
    assert_int_equal(repairs_begun(), 1);
}

/* The write is not based on the damaged page: another leader executes it. */
static void test_a_damaged_leader_or_follower_is_repaired_at_a_write(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        struct server *damaged = i < 2 ? &t.a : &t.b;
        begin(i % 2);
        t.statements_may_fail = true;
        row_damage(damaged);
        execute("UPDATE t SET v = v || '!' WHERE id = 1");
        expect_only_repaired(damaged);
        expect_everywhere("SELECT count(*) FROM t WHERE v = 'changed by hand!'", 1);
        end();
    }
}

static void test_a_damaged_leader_or_follower_is_repaired_at_a_read(void **state)
{
    (void)state;
    for (int i = 0; i < 8; i++) {
        struct call read = {.is_query = true, .is_backup = i >= 4};
        struct server *damaged = i % 4 < 2 ? &t.a : &t.b;
        begin(i % 2);
        t.statements_may_fail = true;
        row_damage(damaged);
        submit(&read, damaged, UNCHANGED);
        assert_int_not_equal(await(&read), 0);
        expect_only_repaired(damaged);
        end();
    }
}

/* Two nodes with the same wrong bit are a majority. */
static void test_two_damaged_nodes_are_repaired_from_the_third(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        struct call write = {0};
        begin(on_disk);
        t.statements_may_fail = true;
        row_damage(&t.a);
        row_damage(&t.b);
        submit(&write, &t.a, "UPDATE t SET v = v || '!' WHERE id = 1");
        (void)await(&write);
        run_ms(60000);
        execute("UPDATE t SET v = v || '?' WHERE id = 1");
        run_ms(60000);
        expect_everywhere(UNCHANGED, 1);
        assert_int_equal(t.c.node->counters.repairs_begun, 0);
        end();
    }
}

/* The leader finds the damage when it takes the snapshot. */
static void test_a_damaged_leader_passes_no_snapshot_on(void **state)
{
    (void)state;
    for (int on_disk = 0; on_disk < 2; on_disk++) {
        begin(on_disk);
        row_damage(&t.a);
        host_crash(t.c.host, HOST_CRASH_PROCESS);
        flip(MAIN ".sums", 3);
        restart();
        run_ms(60000);
        expect_everywhere(UNCHANGED, 1);
        assert_int_equal(t.c.node->counters.repairs, 1);
        assert_int_equal(t.b.node->counters.repairs_begun, 0);
        end();
    }
}

/* A write, a query and a backup, on the leader and on a follower, in memory and on disk. */
static void test_a_single_page_is_fetched_while_the_request_waits(void **state)
{
    (void)state;
    for (int i = 0; i < 12; i++) {
        struct call call = {.is_query = i >= 4, .is_backup = i >= 8};
        struct server *damaged = i % 4 < 2 ? &t.a : &t.c;
        single_pages = true;
        begin(i % 2);
        t.statements_may_fail = true;
        row_damage(damaged);
        submit(&call, damaged, i >= 4 ? UNCHANGED : "UPDATE t SET v = v || '!' WHERE id = 1");
        run_ms(500);
        assert_true(answered(&call));
        assert_int_equal(call.reply.rc, 0);
        assert_int_equal(damaged->node->counters.repaired_pages, 1);
        t.log[t.log_len = 0] = '\0';
        expect_everywhere(UNCHANGED, 1);
        assert_false(was_logged("is damaged"));
        assert_int_equal(repairs_begun(), 0);
        end();
    }
}

static void test_the_scrub_ends_in_time_and_fetches_single_pages(void **state)
{
    (void)state;
    single_pages = true;
    begin(true);
    execute("INSERT INTO t(v) VALUES(zeroblob(4096 * 1500))");
    run_ms(3000);
    assert_true(host_call(t.c.host, snapshot_of_c, NULL));
    run_ms(10000);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    t.c.config.snapshot.scrub_ms = 4000;
    restart();
    assert_int_equal(t.c.node->default_db->snapshot->scrub.passes, 2);
    flip(LIVE, 1400 * 4096);
    run_ms(4500);
    assert_int_equal(t.c.node->counters.repaired_pages, 1);
    assert_int_equal(repairs_begun(), 0);
    end();
}

static void test_the_scrub_reaches_the_last_pages_despite_restarts(void **state)
{
    (void)state;
    single_pages = true;
    begin(true);
    execute("INSERT INTO t(v) VALUES(zeroblob(4096 * 2100))");
    run_ms(3000);
    assert_true(host_call(t.c.host, snapshot_of_c, NULL));
    run_ms(10000);
    flip(LIVE, 2000 * 4096);
    t.c.config.snapshot.scrub_ms = 28 * 1000;
    for (int i = 0; i < 8 && t.c.node->counters.repaired_pages == 0; i++) {
        host_crash(t.c.host, HOST_CRASH_PROCESS);
        restart();
        assert_int_equal(t.c.node->default_db->snapshot->scrub.passes, 0);
    }
    assert_int_equal(t.c.node->counters.repaired_pages, 1);
    end();
}

static void test_a_passing_read_error_starts_no_repair(void **state)
{
    (void)state;
    begin(true);
    sim_disk_fail_once(host_disk(t.c.host), SIM_ONCE_READ_EIO, 0);
    execute("UPDATE t SET v = 1 WHERE id = 1"); /* its page is only in the main file */
    run_ms(3000);
    assert_true(was_logged("is damaged"));
    assert_int_equal(repairs_begun(), 0);
    end();
}

static void damage_report(struct env *e, void *ctx)
{
    (void)e;
    assert_true(repair_on_damaged_database(((struct server *)ctx)->node->default_db, ""));
}

static void test_a_node_is_repaired_before_any_node_has_a_snapshot(void **state)
{
    (void)state;
    cluster_begin(3, true, NULL);
    execute("INSERT INTO t(x) VALUES('changed by hand')");
    run_ms(1000);
    /* As after a restart, when the damage is found before an entry was applied. */
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    t.c.node = NULL;
    host_start(t.c.host, boot, &t.c);
    RUN_UNTIL(t.c.node && t.c.open);
    assert_int_equal(t.c.node->default_db->applied_index, 0);
    assert_true(host_call(t.c.host, damage_report, &t.c));
    run_ms(10000);
    assert_int_equal(t.c.node->counters.repairs, 1);
    expect_everywhere("SELECT count(*) FROM t", 1);
    end();
}

/* A node stores its term in one lane and a snapshot in another, so a crash can keep only the
 * snapshot. Here the files of the term are put back instead. */
static void test_a_snapshot_may_be_newer_than_the_stored_term(void **state)
{
    static const char *const paths[] = {"data/raft/hard.a", "data/raft/hard.b"};
    uint8_t old[4096], now[4096];
    size_t len;

    (void)state;
    cluster_begin(1, false, NULL);
    struct sim_disk *disk = host_disk(t.a.host);
    assert_int_equal(sim_disk_durable_read(disk, paths[0], old, sizeof(old), 0, &len), 0);
    for (int start = 0; start < 2; start++) {
        host_crash(t.a.host, HOST_CRASH_POWER);
        for (int i = 0; i < 2 && start == 1; i++)
            sim_disk_file_put(disk, paths[i], old, len);
        t.a.node = NULL;
        host_start(t.a.host, boot, &t.a);
        RUN_UNTIL(t.a.node &&
                  t.a.node->default_db->db); /* before its election stores another term */
        assert_int_equal(sim_disk_durable_read(disk, paths[0], now, sizeof(now), 0, &len), 0);
        assert_true(start == 0 || memcmp(now, old, len) != 0);
        run_ms(3000);
        assert_true(leads(&t.a));
        execute("INSERT INTO t(x) VALUES(1)");
        assert_true(host_call(t.a.host, snapshot_now, NULL));
        run_ms(1000);
    }
    assert_int_equal(number(&t.a, "SELECT count(*) FROM t"), 2);
    world_destroy(t.world);
}

static void snapshot_of(struct env *e, void *ctx)
{
    (void)e;
    assert_int_equal(node_snapshot(((struct server *)ctx)->node, 0, snapshot_taken, NULL), 0);
}

/* The snapshots have three different indexes. */
static void test_nodes_that_start_with_different_damaged_pages_repair_each_other(void **state)
{
    struct server *const all[] = {&t.a, &t.b, &t.c};

    (void)state;
    begin(false);
    for (int i = 0; i < 2; i++) {
        assert_true(host_call(all[i]->host, snapshot_of, all[i]));
        execute("INSERT INTO t(v) VALUES(1)");
        run_ms(2000);
    }
    for (unsigned i = 0; i < 3; i++) {
        host_crash(all[i]->host, HOST_CRASH_PROCESS);
        assert_int_equal(sim_disk_flip(host_disk(all[i]->host), MAIN, (2 + i) * 4096 + 100, 5), 0);
        host_start(all[i]->host, boot, all[i]);
    }
    run_ms(120000);
    for (int i = 0; i < 3; i++)
        assert_int_equal(all[i]->node->counters.repairs, 1);
    expect_everywhere("SELECT count(*) FROM t", 24);
    end();
}

/* Each node has a snapshot of so many pages, and has applied an entry after it. */
static void begin_with_pages(struct server *const all[3], int count)
{
    char sql[64];

    single_pages = true;
    begin(true);
    (void)snprintf(sql, sizeof(sql), "INSERT INTO t(v) VALUES(zeroblob(4096 * %d))", count);
    execute(sql);
    run_ms(5000);
    execute("CREATE TABLE u(x)");
    run_ms(2000);
    for (int i = 0; i < 3; i++)
        assert_true(host_call(all[i]->host, snapshot_of, all[i]));
    run_ms(10000);
    for (int i = 0; i < 3; i++) {
        host_crash(all[i]->host, HOST_CRASH_PROCESS);
        all[i]->config.snapshot.scrub_ms = 2000;
        host_start(all[i]->host, boot, all[i]);
    }
    run_ms(5000);
}

static void test_three_nodes_with_many_damaged_pages_keep_serving(void **state)
{
    enum { EACH = LIMIT_PAGE_REPAIRS + 10 };
    struct server *const all[] = {&t.a, &t.b, &t.c};

    (void)state;
    begin_with_pages(all, 3 * EACH + 20);
    for (uint64_t i = 0; i / 3 < EACH; i++)
        assert_int_equal(sim_disk_flip(host_disk(all[i % 3]->host), LIVE, (20 + i) * 4096, 5), 0);
    run_ms(10000);
    for (int i = 0; i < 3; i++)
        assert_int_equal(all[i]->node->counters.repaired_pages, EACH);
    assert_int_equal(repairs_begun(), 0);
    end();
}

static void test_nodes_that_await_a_repair_supply_pages(void **state)
{
    struct server *const all[] = {&t.a, &t.b, &t.c};

    (void)state;
    begin_with_pages(all, 30);
    flip(LIVE, 20 * 4096);
    assert_true(host_call(t.a.host, damage_report, &t.a));
    assert_true(host_call(t.b.host, damage_report, &t.b));
    run_ms(60000);
    assert_int_equal(t.c.node->counters.repairs_begun, 0);
    expect_everywhere(UNCHANGED, 1);
    end();
}

static void test_a_page_outside_the_live_file_is_fetched(void **state)
{
    (void)state;
    begin_with_pages((struct server *const[]){&t.a, &t.b, &t.c}, 1);
    flip("data/snapshot/0000000000000001.keys", 200);
    run_ms(5000);
    assert_int_equal(t.c.node->counters.repaired_pages, 1);
    assert_int_equal(repairs_begun(), 0);
    host_crash(t.c.host, HOST_CRASH_PROCESS);
    restart();
    assert_int_equal(repairs_begun(), 0);
    end();
}

/* Each of the three snapshots has another version of page 3. It is intact in only one of them. */
static void test_a_node_completes_its_own_snapshot_from_a_damaged_one(void **state)
{
    struct server *const all[] = {&t.c, &t.a, &t.b};

    (void)state;
    for (int intact = 0; intact < 3; intact++) {
        begin(false);
        for (int i = 1; i < 3; i++) {
            execute("UPDATE t SET v = v || '.' WHERE id = 1");
            run_ms(2000);
            assert_true(host_call(all[i]->host, snapshot_of, all[i]));
            run_ms(2000);
        }
        for (int i = 0; i < 3; i++) {
            const uint64_t at = (i == intact ? 4 : 2) * 4096 + 100;
            host_crash(all[i]->host, HOST_CRASH_PROCESS);
            assert_int_equal(sim_disk_flip(host_disk(all[i]->host), MAIN, at, 5), 0);
            host_start(all[i]->host, boot, all[i]);
        }
        run_ms(120000);
        for (int i = 0; i < 3; i++)
            assert_false(all[i]->node->default_db->snapshot->repair.active);
        expect_everywhere("SELECT count(*) FROM t WHERE v = 'changed by hand..'", 1);
        end();
    }
}

static void receive_now(struct env *e, void *ctx)
{
    (void)e;
    (void)ctx;
    snapshot_receive_start(t.c.node->default_db, t.a.node->id, t.c.node->default_db->applied_index);
}

static void test_a_repair_does_not_rely_on_an_earlier_comparison(void **state)
{
    (void)state;
    begin(true);
    assert_true(host_call(t.a.host, snapshot_of, &t.a));
    run_ms(2000);
    world_link_tune(t.world, t.a.host, t.c.host, 20 * ENV_MS_NS, 0);
    assert_true(host_call(t.c.host, receive_now, NULL));
    RUN_UNTIL(t.c.node->default_db->snapshot->receiver.described);
    assert_true(snapshot_receive_is_active(t.c.node->default_db));
    flip(LIVE, 2 * 4096 + 100);
    assert_true(host_call(t.c.host, damage_report, &t.c));
    expect_only_repaired(&t.c);
    assert_int_equal(t.c.node->counters.snapshot_receive.in_place, 1);
    end();
}

/* The first `count` nodes have a snapshot. None of them has the last entry that was applied. */
static void all_await_a_repair(bool on_disk, int count)
{
    struct server *const all[] = {&t.a, &t.b, &t.c};

    cluster_begin(3, on_disk, NULL);
    execute("INSERT INTO t(x) VALUES(zeroblob(40000))");
    for (int i = 0; i < 3; i++) {
        run_ms(1000);
        assert_true(i >= count || host_call(all[i]->host, snapshot_of, all[i]));
        run_ms(1000);
        execute("CREATE TABLE IF NOT EXISTS u(x); INSERT INTO u VALUES(1)");
    }
    run_ms(1000);
    for (unsigned i = 0; i < 3; i++) {
        if (count == 3)
            assert_int_equal(
                sim_disk_flip(host_disk(all[i]->host), on_disk ? LIVE : MAIN, (4 + i) * 4096, 5),
                0);
        assert_true(host_call(all[i]->host, damage_report, all[i]));
    }
}

static void test_running_nodes_that_all_await_a_repair_apply_their_log_again(void **state)
{
    (void)state;
    for (int i = 0; i < 8; i++) {
        struct call read = {.is_query = true};
        all_await_a_repair(i % 2, i / 2);
        const uint64_t term = t.a.node->view.hard.term,
                       applied = t.b.node->default_db->applied_index;
        RUN_UNTIL(t.b.node->default_db->applied_index < applied ||
                  t.c.node->default_db->applied_index < applied);
        struct server *first = t.b.node->default_db->applied_index < applied ? &t.b : &t.c;
        assert_false(node_is_ready(first->node));
        database_gate_enter(first->node->default_db, USER_LOG_READ);
        submit(&read, first, "SELECT count(*) FROM u");
        assert_true(await(&read) == ERR_NOT_READY || read.reply.value == 3);
        database_gate_leave(first->node->default_db, USER_LOG_READ);
        expect_everywhere("SELECT count(*) FROM u", 3);
        assert_int_equal(t.a.node->view.hard.term, term + 1);
        assert_int_equal(repairs_begun(), 3);
        execute_at(&t.a, "INSERT INTO u VALUES(1)");
        expect_everywhere("SELECT count(*) FROM u", 4);
        end();
    }
}

static void test_leadership_goes_to_the_only_intact_node(void **state)
{
    (void)state;
    for (int i = 0; i < 2; i++) {
        struct server *damaged = i ? &t.b : &t.c, *intact = i ? &t.c : &t.b;
        cluster_begin(3, true, NULL);
        run_ms(1000);
        const uint64_t term = t.a.node->view.hard.term;
        assert_true(host_call(damaged->host, damage_report, damaged));
        assert_true(host_call(t.a.host, damage_report, &t.a));
        assert_ptr_equal(successor(), intact);
        expect_everywhere("SELECT count(*) FROM t", 0);
        assert_int_equal(t.a.node->view.hard.term, term + 1);
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_snapshot_may_be_newer_than_the_stored_term),
        cmocka_unit_test(test_a_damaged_page_is_named_and_the_node_repairs_itself),
        cmocka_unit_test(test_the_snapshot_of_a_repair_shortens_the_log),
        cmocka_unit_test(test_damaged_checksums_are_repaired),
        cmocka_unit_test(test_one_damaged_record_is_repaired_and_two_are_refused),
        cmocka_unit_test(test_a_damaged_node_serves_nothing_but_still_votes),
        cmocka_unit_test(test_alone_the_damage_is_named_and_the_start_refused),
        cmocka_unit_test(test_damage_found_at_rest_is_rewritten_from_memory),
        cmocka_unit_test(test_damage_found_at_rest_under_a_database_on_disk_is_fetched),
        cmocka_unit_test(test_a_node_with_an_edited_snapshot_is_repaired),
        cmocka_unit_test(test_a_damaged_leader_or_follower_is_repaired_at_a_write),
        cmocka_unit_test(test_a_damaged_leader_or_follower_is_repaired_at_a_read),
        cmocka_unit_test(test_two_damaged_nodes_are_repaired_from_the_third),
        cmocka_unit_test(test_a_damaged_leader_passes_no_snapshot_on),
        cmocka_unit_test(test_a_node_is_repaired_before_any_node_has_a_snapshot),
        cmocka_unit_test(test_nodes_that_start_with_different_damaged_pages_repair_each_other),
        cmocka_unit_test(test_three_nodes_with_many_damaged_pages_keep_serving),
        cmocka_unit_test(test_nodes_that_await_a_repair_supply_pages),
        cmocka_unit_test(test_a_page_outside_the_live_file_is_fetched),
        cmocka_unit_test(test_a_node_completes_its_own_snapshot_from_a_damaged_one),
        cmocka_unit_test(test_a_repair_does_not_rely_on_an_earlier_comparison),
        cmocka_unit_test(test_a_single_page_is_fetched_while_the_request_waits),
        cmocka_unit_test(test_the_scrub_reaches_the_last_pages_despite_restarts),
        cmocka_unit_test(test_a_passing_read_error_starts_no_repair),
        cmocka_unit_test(test_the_scrub_ends_in_time_and_fetches_single_pages),
        cmocka_unit_test(test_running_nodes_that_all_await_a_repair_apply_their_log_again),
        cmocka_unit_test(test_leadership_goes_to_the_only_intact_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
