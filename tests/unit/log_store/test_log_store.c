/* test_log_store.c — tests the public interface of the log on a healthy disk, and with failed
 * syncs, a full disk and bit rot. */
#include "log_store_fixture.h"
#include "log_store_format.h"
#include <rq/util/crc.h>
#include <rq/util/endian.h>

enum { SEGMENT = 4096, STORE = 0x77 };

struct fixture {
    struct sim_disk *disk;
    struct env *env;
    struct log_store *log;
    struct model_log model;
    struct seen seen;
    struct err_text why;
    uint32_t spares;
};

static int fixture_open(struct fixture *r)
{
    struct log_store_config c = {.dir = DIR, .segment_bytes = SEGMENT, .spare_count = r->spares};
    memset(&r->seen, 0, sizeof(r->seen));
    r->why.text[0] = '\0';
    return log_store_open(r->env, &c, STORE, seen_visit, &r->seen, &r->seen.found, &r->log,
                          &r->why);
}

static void fixture_close(struct fixture *r)
{
    if (r->log)
        log_store_close(r->log);
    r->log = NULL;
}

static void fixture_reopen(struct fixture *r)
{
    fixture_close(r);
    assert_int_equal(fixture_open(r), 0);
}

/* Closes the log, and loses all that is pending. */
static void fixture_power_cut(struct fixture *r)
{
    fixture_close(r);
    enum sim_disk_outcome *fate = calloc(sim_disk_pending_count(r->disk) + 1, sizeof(*fate));
    for (size_t i = 0; i < sim_disk_pending_count(r->disk); i++)
        fate[i] = SIM_DROP;
    sim_disk_power_cut_choose(r->disk, fate);
    free(fate);
}

/* What was acknowledged must come back. */
static void fixture_power_loss(struct fixture *r)
{
    fixture_power_cut(r);
    assert_int_equal(fixture_open(r), 0);
}

static void fixture_matches(struct fixture *r)
{
    const char *differs = model_differs(&r->model, &r->seen);
    if (differs)
        fail_msg("%s", differs);
}

static struct fixture *fixture_make(uint32_t spares)
{
    struct sim_disk_config c;
    struct fixture *r = calloc(1, sizeof(*r));
    sim_disk_config_default(&c, 1);
    r->disk = sim_disk_create(&c);
    r->env = env_sim_create(r->disk, 1);
    r->spares = spares;
    assert_int_equal(fixture_open(r), 0);
    assert_true(r->seen.found.fresh);
    return r;
}

static void fixture_end(struct fixture *r)
{
    fixture_close(r);
    assert_int_equal(env_sim_live_blocks(r->env), 0);
    env_sim_destroy(r->env);
    sim_disk_destroy(r->disk);
    free(r);
}

/* rc of the append; the model follows if it is 0. */
static int append(struct fixture *r, uint64_t first, uint64_t term, uint32_t count, uint32_t bytes)
{
    static uint32_t salt;
    struct wire_entry e[64];
    struct model_log before = r->model;
    struct model_entry m = {.term = term, .salt = ++salt, .bytes = bytes};

    if (count)
        model_append(&r->model, first, &m, count, e);
    else
        r->model.last = first - 1;
    int rc = log_store_append(r->log, first, e, count);
    if (rc)
        r->model = before;
    log_store_check(r->log);
    return rc;
}

/* ---- plain ----------------------------------------------------------------------------------- */

static void test_append_survives_power_loss_over_segments(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(2);
    for (uint64_t i = 1; i <= 30; i += 3)
        assert_int_equal(append(r, i, 1 + i / 7, 3, 300), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    assert_false(r->seen.found.fresh);
    assert_false(r->seen.found.torn_tail_removed);
    assert_int_equal(r->seen.found.identity.store_id, STORE);
    fixture_end(r);
}

static void test_replaced_entries_never_reappear(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 9, 50), 0);
    assert_int_equal(append(r, 10, 3, 2, 50), 0);
    assert_int_equal(append(r, 10, 2, 1, 50), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    assert_int_equal(r->seen.found.last_index, 10);
    assert_int_equal(append(r, 5, 0, 0, 0), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    assert_int_equal(append(r, 5, 9, 1, 50), 0);
    fixture_reopen(r);
    fixture_matches(r);
    fixture_end(r);
}

static void test_entries_of_any_size_come_back(void **state)
{
    (void)state;
    static const uint32_t sizes[] = {0,   1,    7,    8,    9,     463,   464,
                                     465, 3488, 3489, 4096, 16384, 20000, 5};
    struct fixture *r = fixture_make(1);
    for (uint64_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++)
        assert_int_equal(append(r, i + 1, 1, 1, sizes[i]), 0);
    assert_int_equal(append(r, 15, 1, 20, 4000), 0); /* one batch, many chunks */
    fixture_power_loss(r);
    fixture_matches(r);
    fixture_end(r);
}

static int visit_count(void *ctx, uint64_t index, const struct wire_entry *e)
{
    (void)index;
    (void)e;
    ++*(int *)ctx;
    return 0;
}

static void test_read_stops_at_count_bytes_and_end(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    int n = 0;
    assert_int_equal(append(r, 1, 1, 20, 100), 0);
    assert_int_equal(log_store_read(r->log, 3, 5, SIZE_MAX, visit_count, &n), 0);
    assert_int_equal(n, 5);
    n = 0;
    assert_int_equal(log_store_read(r->log, 3, 50, 250, visit_count, &n), 0);
    assert_int_equal(n, 2);
    n = 0;
    assert_int_equal(log_store_read(r->log, 3, 50, 1, visit_count, &n), 0);
    assert_int_equal(n, 1); /* at least one */
    n = 0;
    assert_int_equal(log_store_read(r->log, 18, UINT32_MAX, SIZE_MAX, visit_count, &n), 0);
    assert_int_equal(n, 3);
    fixture_end(r);
}

static void test_compact_recycles_segments_and_keeps_the_rest(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(2);
    struct log_store_stat before, after;
    for (uint64_t i = 1; i <= 10; i++)
        assert_int_equal(append(r, i, i, 1, 3000), 0);
    log_store_stat(r->log, &before);
    r->model.compacted = 7;
    assert_int_equal(log_store_compact(r->log, 7, 7, UINT32_MAX), 0);
    log_store_check(r->log);
    log_store_stat(r->log, &after);
    assert_int_equal(after.first_index, 8);
    assert_int_equal(log_store_read(r->log, 7, 1, SIZE_MAX, visit_count, NULL), ERR_NOT_FOUND);
    assert_int_equal(before.disk_bytes - after.disk_bytes,
                     5 * SEGMENT); /* 7 dropped, 2 of them spares */
    for (uint64_t i = 11; i <= 12; i++)
        assert_int_equal(append(r, i, 20, 1, 3000), 0);
    log_store_stat(r->log, &before);
    assert_int_equal(before.disk_bytes, after.disk_bytes); /* both spares were used */
    fixture_power_loss(r);
    fixture_matches(r);
    assert_int_equal(r->seen.found.compacted_index, 7);
    assert_int_equal(r->seen.found.compacted_term, 7);
    fixture_end(r);
}

static void test_surplus_spares_are_removed_at_the_start(void **state)
{
    struct fixture *r = fixture_make(2);
    struct env_file_facts facts;

    (void)state;
    for (uint64_t i = 1; i <= 4; i++)
        assert_int_equal(append(r, i, i, 1, 3000), 0);
    assert_int_equal(log_store_compact(r->log, 3, 3, UINT32_MAX), 0);
    assert_int_equal(env_file_stat(r->env, DIR "/spare.1", &facts), 0);
    r->spares = 0;
    fixture_reopen(r);
    assert_int_equal(env_file_stat(r->env, DIR "/spare.1", &facts), ERR_NOT_FOUND);
    fixture_end(r);
}

static void test_reset_replaces_everything(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(1);
    for (uint64_t i = 1; i <= 5; i++)
        assert_int_equal(append(r, i, 1, 1, 2000), 0);
    r->model = (struct model_log){.base = 90, .base_term = 8, .compacted = 90, .last = 90};
    assert_int_equal(log_store_reset(r->log, 90, 8), 0);
    log_store_check(r->log);
    fixture_power_loss(r);
    fixture_matches(r);
    assert_int_equal(r->seen.found.compacted_index, 90);
    assert_int_equal(append(r, 91, 9, 2, 100), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    assert_true(log_store_can_compact(r->log, 90));
    while (log_store_can_compact(r->log, 90)) {
        assert_int_equal(log_store_compact(r->log, 90, 8, 1), 0);
        fixture_power_loss(r);
        fixture_matches(r);
    }
    fixture_end(r);
}

/* ---- hard state ------------------------------------------------------------------------------ */

static void test_hard_state_survives_one_bad_copy(void **state)
{
    (void)state;
    for (int copy = 0; copy < 2; copy++)
        for (uint64_t at = 0; at < LOG_STORE_SECTOR; at += 3) {
            struct fixture *r = fixture_make(0);
            struct raft_hard h = {.term = 5, .vote = 77};
            assert_int_equal(log_store_identity_save(r->log, 1234), 0);
            assert_int_equal(log_store_hard_save(r->log, &h), 0);
            fixture_close(r);
            assert_int_equal(
                sim_disk_flip(r->disk, copy ? DIR "/hard.b" : DIR "/hard.a", at, at % 8), 0);
            assert_int_equal(fixture_open(r), 0);
            assert_true(r->seen.found.hard_repaired);
            assert_int_equal(r->seen.found.hard.term, 5);
            assert_int_equal(r->seen.found.hard.vote, 77);
            assert_int_equal(r->seen.found.identity.cluster_id, 1234);
            fixture_reopen(r);
            assert_false(r->seen.found.hard_repaired);
            fixture_end(r);
        }
}

static void test_missing_copy_is_made_again(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    struct raft_hard h = {.term = 5, .vote = 77};
    assert_int_equal(log_store_hard_save(r->log, &h), 0);
    fixture_close(r);
    sim_disk_file_erase(r->disk, DIR "/hard.a");
    assert_int_equal(fixture_open(r), 0);
    assert_true(r->seen.found.hard_repaired);
    fixture_power_loss(r);
    assert_false(r->seen.found.hard_repaired);
    assert_int_equal(r->seen.found.hard.term, 5);
    fixture_end(r);
}

static void expect_corrupt(struct fixture *r, const char *file)
{
    r->log = NULL;
    assert_int_equal(fixture_open(r), ERR_CORRUPT);
    r->log = NULL;
    if (!strstr(r->why.text, file))
        fail_msg("\"%s\" does not name %s", r->why.text, file);
}

static void test_an_older_format_is_refused(void **state)
{
    struct fixture *r = fixture_make(0);
    uint8_t sector[LOG_STORE_SECTOR] = "rqloghrd";

    (void)state;
    fixture_close(r);
    put_u32(sector + 8, LOG_STORE_VERSION - 1);
    put_u32(sector + 12, crc32c(crc32c(0, sector, 12), sector + 16, sizeof(sector) - 16));
    sim_disk_file_put(r->disk, DIR "/hard.b", sector, sizeof(sector));
    assert_int_equal(fixture_open(r), ERR_VERSION);
    r->log = NULL;
    fixture_end(r);
}

static void test_a_segment_of_another_store_is_refused(void **state)
{
    struct fixture *r = fixture_make(0);
    static uint8_t file[SEGMENT];
    struct log_store_seg_head head;
    size_t len = 0;

    (void)state;
    assert_int_equal(append(r, 1, 1, 1, 96), 0);
    fixture_close(r);
    assert_int_equal(sim_disk_cache_read(r->disk, DIR "/0000000001.seg", file, SEGMENT, 0, &len),
                     0);
    assert_int_equal(log_store_seg_head_get(file, &head), 0);
    head.store_id++;
    log_store_seg_head_put(file, &head);
    sim_disk_file_put(r->disk, DIR "/0000000001.seg", file, len);
    assert_int_equal(fixture_open(r), ERR_CORRUPT);
    assert_non_null(strstr(r->why.text, "segment of another store"));
    fixture_end(r);
}

static const struct env_ops *real_ops;
static unsigned file_reads;

static int read_count(struct env_file *f, void *to, size_t len, uint64_t offset, size_t *got)
{
    file_reads++;
    return real_ops->file_read(f, to, len, offset, got);
}

static void test_consecutive_entries_share_a_read_of_the_file(void **state)
{
    struct fixture *r = fixture_make(0);
    struct env_ops ops = *(real_ops = r->env->ops);
    int n = 0;

    (void)state;
    assert_int_equal(append(r, 1, 1, 20, 10), 0);
    ops.file_read = read_count;
    r->env->ops = &ops;
    assert_int_equal(log_store_read(r->log, 1, 20, SIZE_MAX, visit_count, &n), 0);
    assert_int_equal(n, 20);
    assert_int_equal(file_reads, 1);
    fixture_end(r);
}

static void test_two_bad_copies_fail_the_open(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 100), 0);
    fixture_close(r);
    assert_int_equal(sim_disk_flip(r->disk, DIR "/hard.a", 40, 1), 0);
    assert_int_equal(sim_disk_flip(r->disk, DIR "/hard.b", 50, 1), 0);
    expect_corrupt(r, "hard.a");
    sim_disk_file_erase(r->disk, DIR "/hard.a");
    sim_disk_file_erase(r->disk, DIR "/hard.b");
    expect_corrupt(r, "hard.a");
    fixture_end(r);
}

static void test_lost_segments_are_not_a_fresh_directory(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    struct raft_hard h = {.term = 5, .vote = 77};
    assert_int_equal(append(r, 1, 1, 1, 100), 0);
    assert_int_equal(log_store_hard_save(r->log, &h), 0);
    fixture_close(r);
    sim_disk_file_erase(r->disk, DIR "/0000000001.seg");
    expect_corrupt(r, "segments are missing");
    fixture_end(r);
}

/* Corrupts both copies of the commit hint, so that recovery must work without it. */
static void hint_corrupt(struct fixture *r)
{
    sim_disk_make_durable(r->disk);
    sim_disk_power_cut(r->disk); /* nothing pends: only the cache is dropped */
    for (uint64_t at = LOG_STORE_HINT_OFFSET; at < LOG_STORE_HINT_OFFSET + 64; at++) {
        assert_int_equal(sim_disk_flip(r->disk, DIR "/hard.a", at, 1), 0);
        assert_int_equal(sim_disk_flip(r->disk, DIR "/hard.b", at, 1), 0);
    }
}

static void test_bad_hint_never_matters(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 4, 100), 0);
    assert_int_equal(log_store_hint(r->log, 3), 0);
    assert_int_equal(log_store_hint(r->log, 4), 0);
    fixture_reopen(r);
    assert_int_equal(r->seen.found.hinted_index, 4);
    fixture_close(r);
    hint_corrupt(r);
    assert_int_equal(fixture_open(r), 0);
    assert_int_equal(r->seen.found.hinted_index, 0);
    assert_false(r->seen.found.hard_repaired);
    fixture_matches(r);
    fixture_end(r);
}

/* ---- damage ---------------------------------------------------------------------------------- */

/* Flips one bit in each byte of [from, to) of the first segment. The log must never return wrong
 * data. It must not truncate entries that a later batch or the hint proves durable. */
static void flip_all(struct fixture *r, uint64_t from, uint64_t to, bool harmless_allowed)
{
    fixture_close(r);
    for (uint64_t at = from; at < to; at++) {
        struct sim_disk *whole = r->disk;
        struct env *env = r->env;
        r->disk = sim_disk_clone(whole, at);
        r->env = env_sim_create(r->disk, 1);
        assert_int_equal(sim_disk_flip(r->disk, DIR "/0000000001.seg", at, at % 8), 0);
        r->log = NULL;
        int rc = fixture_open(r);
        if (rc == 0) {
            if (!harmless_allowed)
                fail_msg("flip at %llu not noticed", (unsigned long long)at);
            fixture_matches(r); /* padding */
            fixture_close(r);
        } else {
            assert_int_equal(rc, ERR_CORRUPT);
            assert_non_null(strstr(r->why.text, "0000000001.seg: offset "));
        }
        env_sim_destroy(r->env);
        sim_disk_destroy(r->disk);
        r->disk = whole;
        r->env = env;
        r->log = NULL;
    }
}

static void test_damage_before_a_later_batch_is_refused(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 2, 96), 0); /* 48 + 2 * (48 + 96) = 336 bytes of 512 */
    assert_int_equal(append(r, 3, 1, 1, 96), 0);
    fixture_close(r);
    hint_corrupt(r);
    flip_all(r, 0, 512 + 336, false);
    flip_all(r, 512 + 336, 1024, true);
    fixture_end(r);
}

static void test_damage_of_a_marked_batch_is_refused(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 2, 96), 0);
    assert_int_equal(log_store_hint(r->log, 1), 0);
    flip_all(r, 512, 512 + 336, false);
    fixture_end(r);
}

static void test_refused_damage_is_still_refused_after_a_power_failure(void **state)
{
    (void)state;
    /* The hint alternates between two files. */
    for (uint64_t batches = 1; batches <= 2; batches++) {
        struct fixture *r = fixture_make(0);
        for (uint64_t i = 1; i <= batches; i++) {
            assert_int_equal(append(r, i, 1, 1, 96), 0);
            assert_int_equal(log_store_hint(r->log, 0), 0);
        }
        fixture_close(r);
        assert_int_equal(sim_disk_flip(r->disk, DIR "/0000000001.seg", 512 * batches + 100, 1), 0);
        assert_int_equal(fixture_open(r), ERR_CORRUPT);
        fixture_power_cut(r);
        assert_int_equal(fixture_open(r), ERR_CORRUPT);
        fixture_end(r);
    }
}

static void test_damage_before_a_later_segment_is_refused(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 3000), 0);
    assert_int_equal(append(r, 2, 1, 1, 3000), 0);
    flip_all(r, 0, 512 + 48 + 48 + 3000, false);
    fixture_end(r);
}

static void test_bad_last_batch_is_truncated_and_never_reappears(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 96), 0);
    struct model_log before = r->model;
    assert_int_equal(append(r, 2, 1, 3, 700), 0);
    /* The state after a power failure during the sync: the first sector of the batch is missing. */
    log_store_close(r->log);
    r->log = NULL;
    hint_corrupt(r);
    assert_int_equal(sim_disk_flip(r->disk, DIR "/0000000001.seg", 1024 + 30, 1), 0);
    assert_int_equal(fixture_open(r), 0);
    assert_true(r->seen.found.torn_tail_removed);
    r->model = before;
    fixture_matches(r);
    fixture_power_loss(r);
    assert_false(r->seen.found.torn_tail_removed);
    fixture_matches(r);
    assert_int_equal(append(r, 2, 4, 1, 10), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    fixture_end(r);
}

static void test_stray_files_are_left_alone(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    uint64_t size;
    assert_int_equal(append(r, 1, 1, 1, 96), 0);
    fixture_close(r);
    sim_disk_file_put(r->disk, DIR "/0000000007.seg.bak", "x", 1);
    sim_disk_file_put(r->disk, DIR "/lost+found", "x", 1);
    sim_disk_file_put(r->disk, DIR "/7.seg", "x", 1);
    assert_int_equal(fixture_open(r), 0);
    fixture_matches(r);
    assert_int_equal(sim_disk_cache_size(r->disk, DIR "/7.seg", &size), 0);
    fixture_close(r);
    sim_disk_file_put(r->disk, DIR "/0000000002.seg", "x",
                      1); /* named like a file of the log, but not one */
    expect_corrupt(r, "0000000002.seg");
    sim_disk_file_erase(r->disk, DIR "/0000000002.seg");
    sim_disk_file_put(r->disk, DIR "/0000000003.seg", "x", 1);
    expect_corrupt(r, "0000000002.seg: offset 0: segment is missing");
    fixture_end(r);
}

static void test_damage_while_running_is_never_served(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    int n = 0;
    for (uint64_t i = 1; i <= 3; i++)
        assert_int_equal(append(r, i, 1, 1, 3000), 0);
    assert_int_equal(sim_disk_flip(r->disk, DIR "/0000000001.seg", 2000, 1), 0);
    assert_int_equal(log_store_read(r->log, 2, 1, SIZE_MAX, visit_count, &n), 0);
    assert_int_equal(log_store_read(r->log, 1, 1, SIZE_MAX, visit_count, &n), ERR_CORRUPT);
    assert_int_equal(n, 1);
    assert_int_equal(append(r, 4, 1, 1, 10), ERR_IO); /* poisoned */
    fixture_end(r);
}

/* ---- refusals and failures ------------------------------------------------------------------- */

static void test_full_disk_refuses_and_allows_a_retry(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 2000), 0);
    sim_disk_config(r->disk)->quota_bytes = sim_disk_used_bytes(r->disk);
    for (int i = 0; i < 3; i++)
        assert_int_equal(append(r, 2, 1, 1, 3000), ERR_NOSPC);
    fixture_reopen(r); /* a full disk does not keep the log from opening */
    fixture_matches(r);
    assert_int_equal(append(r, 1, 2, 1, 3000), ERR_NOSPC); /* replacing: the old one stays */
    assert_int_equal(append(r, 2, 1, 1, 100), 0);          /* this entry fits */
    sim_disk_config(r->disk)->quota_bytes = 0;
    assert_int_equal(append(r, 3, 1, 2, 3000), 0);
    fixture_power_loss(r);
    fixture_matches(r);
    fixture_end(r);
}

static void test_failed_sync_poisons_and_is_not_trusted_after_restart(void **state)
{
    (void)state;
    for (int mode = SIM_SYNC_EIO_CLEAN; mode <= SIM_SYNC_EIO_REVERT; mode++) {
        struct fixture *r = fixture_make(0);
        assert_int_equal(append(r, 1, 1, 1, 100), 0);
        sim_disk_config(r->disk)->faults.sync_eio_mode = (enum sim_disk_sync_eio)mode;
        sim_disk_fail_once(r->disk, SIM_ONCE_SYNC_EIO, 0);
        assert_int_equal(append(r, 2, 1, 1, 100), ERR_IO);
        assert_int_equal(append(r, 2, 1, 1, 100), ERR_IO);
        assert_int_equal(log_store_hint(r->log, 1), ERR_IO);
        /* The process restarts. The state that it recovers must survive a power failure. */
        fixture_reopen(r);
        uint64_t recovered_last = r->seen.found.last_index;
        fixture_power_loss(r);
        assert_int_equal(r->seen.found.last_index, recovered_last);
        fixture_matches(r);
        fixture_end(r);
    }
}

static int sync_skip(struct env_file *f)
{
    (void)f;
    return 0;
}

/* The first process crashes before it syncs its batch. The second one cannot sync it. */
static void test_a_batch_is_durable_after_a_failed_sync_at_the_start(void **state)
{
    (void)state;
    for (uint64_t after = 0; after < 6; after++) {
        struct fixture *r = fixture_make(0);
        struct env_ops ops = *(real_ops = r->env->ops);
        ops.file_sync = sync_skip;
        r->env->ops = &ops;
        assert_int_equal(append(r, 1, 1, 1, 1000), 0);
        fixture_close(r);
        r->env->ops = real_ops;
        sim_disk_config(r->disk)->faults.sync_eio_mode = SIM_SYNC_EIO_CLEAN;
        sim_disk_fail_once(r->disk, SIM_ONCE_SYNC_EIO, after);
        (void)fixture_open(r);
        sim_disk_cancel_failures(r->disk);
        fixture_reopen(r);
        assert_int_equal(r->seen.found.last_index, 1);
        fixture_power_loss(r);
        assert_int_equal(r->seen.found.last_index, 1);
        fixture_end(r);
    }
}

static int write_fail(struct env_file *f, const void *src, size_t len, uint64_t offset)
{
    (void)f;
    (void)src;
    (void)len;
    (void)offset;
    return ERR_IO;
}

static struct env_ops killed_ops;

/* No write follows this sync, as if the process had been killed. */
static int sync_and_die(struct env_file *f)
{
    killed_ops.file_write = write_fail;
    return real_ops->file_sync(f);
}

/* Entry 1 is synced. The sync of entry 2 fails, and the next process opens the log. */
static struct fixture *failed_sync_and_kill(enum sim_disk_sync_eio mode)
{
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 100), 0);
    killed_ops = *(real_ops = r->env->ops);
    killed_ops.file_sync = sync_and_die;
    r->env->ops = &killed_ops;
    sim_disk_config(r->disk)->faults.sync_eio_mode = mode;
    sim_disk_fail_once(r->disk, SIM_ONCE_SYNC_EIO, 0);
    assert_int_equal(append(r, 2, 1, 1, 100), ERR_IO);
    r->env->ops = real_ops;
    fixture_reopen(r);
    return r;
}

static void test_the_log_is_read_from_the_disk_after_a_failed_sync_and_a_kill(void **state)
{
    (void)state;
    struct fixture *r = failed_sync_and_kill(SIM_SYNC_EIO_RELOADABLE);
    assert_int_equal(r->seen.found.last_index, 1);
    assert_int_equal(append(r, 2, 1, 1, 100), 0);
    fixture_power_loss(r);
    assert_int_equal(r->seen.found.last_index, 2);
    fixture_end(r);
}

/* If the cache cannot be dropped, the second process finds the batch, and may acknowledge it. */
static void test_a_batch_does_not_vanish_after_a_failed_sync_and_a_kill(void **state)
{
    (void)state;
    struct fixture *r = failed_sync_and_kill(SIM_SYNC_EIO_CLEAN);
    assert_int_equal(r->seen.found.last_index, 2);
    fixture_power_cut(r);
    assert_int_equal(fixture_open(r), ERR_CORRUPT);
    fixture_end(r);
}

static void test_a_hint_that_finds_no_space_does_not_stop_the_log(void **state)
{
    (void)state;
    struct fixture *r = fixture_make(0);
    assert_int_equal(append(r, 1, 1, 1, 100), 0);
    sim_disk_fail_once(r->disk, SIM_ONCE_NOSPC, 0);
    assert_int_equal(log_store_hint(r->log, 1), 0);
    assert_int_equal(append(r, 2, 1, 1, 100), 0);
    fixture_end(r);
}

static void test_every_failing_operation_keeps_acknowledged_data(void **state)
{
    (void)state;
    static const enum sim_disk_once kinds[] = {SIM_ONCE_WRITE_EIO, SIM_ONCE_SYNC_EIO,
                                               SIM_ONCE_NOSPC};
    unsigned failed = 0;

    for (size_t kind = 0; kind < 3; kind++)
        for (uint64_t after = 0; after < 12; after++) {
            struct fixture *r = fixture_make(1);
            struct raft_hard h = {.term = 5, .vote = 77};
            int rc = 0;
            sim_disk_fail_once(r->disk, kinds[kind], after);
            for (uint64_t i = 1; i <= 3 && rc == 0; i++)
                rc = append(r, i, 1, 1, 3000);
            if (rc == 0) {
                r->model.compacted = 2;
                rc = log_store_compact(r->log, 2, 1, UINT32_MAX);
            }
            if (rc == 0)
                rc = append(r, 4, 1, 1, 3000);
            if (rc == 0)
                rc = log_store_hard_save(r->log, &h);
            failed += rc != 0;
            if (rc == ERR_IO)
                assert_int_equal(log_store_hard_save(r->log, &h), ERR_IO);
            fixture_power_loss(r);
            fixture_matches(r);
            fixture_end(r);
        }
    assert_true(failed >= 12);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_append_survives_power_loss_over_segments),
        cmocka_unit_test(test_replaced_entries_never_reappear),
        cmocka_unit_test(test_entries_of_any_size_come_back),
        cmocka_unit_test(test_read_stops_at_count_bytes_and_end),
        cmocka_unit_test(test_compact_recycles_segments_and_keeps_the_rest),
        cmocka_unit_test(test_surplus_spares_are_removed_at_the_start),
        cmocka_unit_test(test_reset_replaces_everything),
        cmocka_unit_test(test_hard_state_survives_one_bad_copy),
        cmocka_unit_test(test_missing_copy_is_made_again),
        cmocka_unit_test(test_an_older_format_is_refused),
        cmocka_unit_test(test_a_segment_of_another_store_is_refused),
        cmocka_unit_test(test_consecutive_entries_share_a_read_of_the_file),
        cmocka_unit_test(test_two_bad_copies_fail_the_open),
        cmocka_unit_test(test_lost_segments_are_not_a_fresh_directory),
        cmocka_unit_test(test_bad_hint_never_matters),
        cmocka_unit_test(test_the_log_is_read_from_the_disk_after_a_failed_sync_and_a_kill),
        cmocka_unit_test(test_a_batch_does_not_vanish_after_a_failed_sync_and_a_kill),
        cmocka_unit_test(test_a_hint_that_finds_no_space_does_not_stop_the_log),
        cmocka_unit_test(test_damage_before_a_later_batch_is_refused),
        cmocka_unit_test(test_damage_of_a_marked_batch_is_refused),
        cmocka_unit_test(test_refused_damage_is_still_refused_after_a_power_failure),
        cmocka_unit_test(test_damage_before_a_later_segment_is_refused),
        cmocka_unit_test(test_bad_last_batch_is_truncated_and_never_reappears),
        cmocka_unit_test(test_stray_files_are_left_alone),
        cmocka_unit_test(test_damage_while_running_is_never_served),
        cmocka_unit_test(test_full_disk_refuses_and_allows_a_retry),
        cmocka_unit_test(test_failed_sync_poisons_and_is_not_trusted_after_restart),
        cmocka_unit_test(test_a_batch_is_durable_after_a_failed_sync_at_the_start),
        cmocka_unit_test(test_every_failing_operation_keeps_acknowledged_data),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
