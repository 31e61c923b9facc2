/* test_snapshot.c — tests updates, corruption and transfers of a snapshot, without crashes. */
#include "snapshot_fixture.h"
#include <rq/util/crc.h>

struct field {
    struct sim_disk *disk;
    struct env *env;
    struct snapshot_store *stored;
    struct err_text why;
};

static void field_open(struct field *f)
{
    assert_int_equal(snapshot_store_open(f->env, DIR, &f->stored, &f->why), 0);
}

static void field_reopen(struct field *f)
{
    snapshot_store_close(f->stored);
    field_open(f);
}

static void field_init(struct field *f, uint64_t seed)
{
    struct sim_disk_config c;
    sim_disk_config_default(&c, seed);
    *f = (struct field){.disk = sim_disk_create(&c)};
    f->env = env_sim_create(f->disk, seed);
    field_open(f);
}

static void field_fini(struct field *f)
{
    snapshot_store_close(f->stored);
    env_sim_destroy(f->env);
    sim_disk_destroy(f->disk);
}

static void update(struct field *f, struct model *m, uint64_t index, uint32_t main, uint32_t keys,
                   uint32_t stride)
{
    struct model old = *m;
    model_step(m, index, main, keys, stride);
    assert_int_equal(update_seal(f->stored, &old, m), 0);
    assert_int_equal(update_apply(f->stored, 1000), 0);
}

static void test_a_new_snapshot_is_empty_and_stays_so(void **state)
{
    (void)state;
    struct field f;
    field_init(&f, 1);
    assert_int_equal(snapshot_store_now(f.stored)->index, 0);
    field_reopen(&f);
    assert_int_equal(snapshot_store_now(f.stored)->index, 0);
    field_fini(&f);
}

static void test_updates_grow_shrink_and_change_the_snapshot(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 700};
    field_init(&f, 2);
    static const struct {
        uint32_t main, keys, stride;
    } steps[] = {{5, 0, 1},   {5, 3, 2}, {300, 3, 5},  {128, 1, 7},
                 {127, 1, 3}, {1, 0, 1}, {400, 260, 9}};
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        update(&f, &m, i + 1, steps[i].main, steps[i].keys, steps[i].stride);
        assert_null(model_differs(f.stored, &m));
        field_reopen(&f);
        assert_null(model_differs(f.stored, &m));
    }
    field_fini(&f);
}

static void test_a_new_page_size_replaces_all_pages(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 1};
    field_init(&f, 3);
    update(&f, &m, 1, 200, 10, 1);
    struct model next = m;
    model_step(&next, 2, 40, 10, 1);
    next.page_bytes[SNAPSHOT_MAIN] = 4096;
    assert_int_equal(update_seal(f.stored, &m, &next), 0);
    assert_int_equal(update_apply(f.stored, UINT64_MAX), 0);
    field_reopen(&f);
    assert_null(model_differs(f.stored, &next));
    field_fini(&f);
}

static void test_an_update_costs_only_the_changed_pages(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 100};
    field_init(&f, 4);
    update(&f, &m, 1, 500, 0, 1);
    struct model next = m;
    model_step(&next, 2, 500, 0, 100); /* 5 pages, each in another table sector */
    struct sim_disk_stat before, after;
    sim_disk_stat(f.disk, &before);
    assert_int_equal(update_seal(f.stored, &m, &next), 0);
    sim_disk_stat(f.disk, &after);
    uint64_t journal = after.bytes_written - before.bytes_written;
    assert_true(journal > 5 * 512);
    assert_true(journal <= 512 + 100 + 5 * (24 + 512) + 5 * (24 + 512) + 24);
    assert_int_equal(update_apply(f.stored, 1), 0);
    assert_null(model_differs(f.stored, &next));
    field_fini(&f);
}

/* Half of the pages, a flush, the others; then into the files piece by piece, with flushes: when
 * the end comes, nothing but tables and records is left to write. */
static void test_an_update_in_steps_leaves_little_for_its_end(void **state)
{
    (void)state;
    static uint8_t page[512], bytes[SNAPSHOT_STATE_MAX];
    struct field f;
    struct model m = {.state_bytes = 100};
    struct sim_disk_stat before, after;
    bool all = false, done = false;

    field_init(&f, 4);
    update(&f, &m, 1, 200, 0, 1);
    struct model next = m;
    model_step(&next, 2, 200, 0, 1);
    struct snapshot_metadata metadata = metadata_of(&next, bytes);
    assert_int_equal(snapshot_update_begin(f.stored, &metadata), 0);
    for (uint32_t n = 1; n <= 200; n++) {
        page_make(page, 0, n, next.version[0][n - 1], 512);
        assert_int_equal(snapshot_update_page(f.stored, SNAPSHOT_MAIN, n, page), 0);
        if (n % 50 == 0) {
            assert_int_equal(snapshot_update_flush(f.stored), 0);
            assert_true(sim_disk_range_is_durable(f.disk, DIR "/journal", 0, n * (24 + 512)));
        }
    }
    assert_int_equal(snapshot_update_seal(f.stored), 0);
    uint32_t pieces = 0;
    while (!all) {
        assert_int_equal(snapshot_update_write(f.stored, 10 * 512, &all), 0);
        assert_int_equal(snapshot_update_flush(f.stored), 0);
        pieces++;
    }
    assert_true(pieces >= 20);
    assert_true(sim_disk_range_is_durable(f.disk, DIR "/0000000000000001.main", 0, 200 * 512));
    sim_disk_stat(f.disk, &before);
    assert_int_equal(snapshot_update_apply(f.stored, UINT64_MAX, &done), 0);
    sim_disk_stat(f.disk, &after);
    assert_true(done);
    assert_true(after.bytes_written - before.bytes_written < 3000);
    assert_null(model_differs(f.stored, &next));
    field_fini(&f);
}

static void test_a_dropped_update_changes_nothing(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 100};
    static uint8_t page[512], bytes[SNAPSHOT_STATE_MAX];
    field_init(&f, 5);
    update(&f, &m, 1, 20, 0, 1);
    struct model next = m;
    model_step(&next, 2, 20, 0, 2);
    struct snapshot_metadata metadata = metadata_of(&next, bytes);
    assert_int_equal(snapshot_update_begin(f.stored, &metadata), 0);
    assert_int_equal(snapshot_update_page(f.stored, SNAPSHOT_MAIN, 3, page), 0);
    snapshot_update_drop(f.stored);
    assert_null(model_differs(f.stored, &m));
    field_reopen(&f);
    assert_null(model_differs(f.stored, &m));
    update(&f, &m, 3, 21, 1, 3);
    field_reopen(&f);
    assert_null(model_differs(f.stored, &m));
    field_fini(&f);
}

/* ---- damage ---------------------------------------------------------------------------------- */

static void flip(struct field *f, const char *path, uint64_t offset)
{
    struct env_file *file;
    uint8_t byte;
    size_t got;
    assert_int_equal(env_file_open(f->env, path, 0, &file), 0);
    assert_int_equal(env_file_read(file, &byte, 1, offset, &got), 0);
    byte ^= 0x10;
    assert_int_equal(env_file_write(file, &byte, 1, offset), 0);
    env_file_close(file);
}

static void test_a_damaged_page_is_reported_and_not_returned(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 100};
    uint8_t page[512];
    field_init(&f, 6);
    update(&f, &m, 1, 20, 5, 1);
    snapshot_store_close(f.stored);
    flip(&f, DIR "/0000000000000001.main", 7 * 512 + 100);
    field_open(&f);
    assert_int_equal(snapshot_page_read(f.stored, SNAPSHOT_MAIN, 8, page, &f.why), ERR_CORRUPT);
    assert_non_null(strstr(f.why.text, "0000000000000001.main: offset 3584: page 8"));
    assert_int_equal(snapshot_page_read(f.stored, SNAPSHOT_MAIN, 9, page, &f.why), 0);
    field_fini(&f);
}

/* ---- a live file that another process wrote -------------------------------------------------- */

#define LIVE "n1/db.sqlite"
enum { LIVE_BYTES = 20 * 512 };

static int open_at(struct field *f, bool live)
{
    const struct snapshot_place place = {.main_path = LIVE, .live = live};
    return snapshot_store_open_placed(f->env, DIR, &place, &f->stored, &f->why);
}

static void whole_file(struct field *f, const char *path, uint8_t bytes[LIVE_BYTES], bool put)
{
    struct env_file *file;
    size_t got = LIVE_BYTES;
    assert_int_equal(env_file_open(f->env, path, 0, &file), 0);
    if (put)
        assert_int_equal(env_file_write(file, bytes, LIVE_BYTES, 0), 0);
    else
        assert_int_equal(env_file_read(file, bytes, LIVE_BYTES, 0, &got), 0);
    assert_int_equal(got, LIVE_BYTES);
    env_file_close(file);
}

/* The process crashed during an update. After a refused start, the file from the time of the crash
 * must still be usable. */
static void test_a_refused_start_can_be_repeated_on_the_file_as_it_was(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 100}, old;
    uint8_t before[LIVE_BYTES];
    bool all;
    field_init(&f, 16);
    snapshot_store_close(f.stored);
    assert_int_equal(open_at(&f, false), 0);
    update(&f, &m, 1, 20, 5, 1);
    old = m;
    model_step(&m, 2, 20, 5, 4); /* pages 1, 5, 9, … */
    assert_int_equal(update_seal(f.stored, &old, &m), 0);
    assert_int_equal(snapshot_update_write(f.stored, 600, &all), 0);
    assert_false(all);
    snapshot_store_close(f.stored);
    whole_file(&f, DIR "/0000000000000001.main", before, false);
    flip(&f, DIR "/0000000000000001.main", 2 * 512 + 100);
    for (int turn = 0; turn < 2; turn++) {
        assert_int_equal(open_at(&f, true), ERR_CORRUPT);
        assert_non_null(strstr(f.why.text, LIVE ": offset 1024: page 3 is damaged"));
        snapshot_store_close(f.stored);
    }
    whole_file(&f, LIVE, before, true);
    assert_int_equal(open_at(&f, true), 0);
    snapshot_store_close(f.stored);
    assert_int_equal(open_at(&f, false), 0);
    assert_null(model_differs(f.stored, &m));
    field_fini(&f);
}

static void transfer(struct field *a, struct field *b, struct model *m, uint64_t seed,
                     bool disturb);

static void test_with_a_damaged_table_only_another_snapshot_helps(void **state)
{
    (void)state;
    static uint8_t page[SNAPSHOT_PAGE_MAX];
    struct field f, other;
    struct model m = {.state_bytes = 100}, n = {.state_bytes = 50};
    struct snapshot_source *s;
    field_init(&f, 7);
    field_init(&other, 8);
    update(&f, &m, 1, 200, 5, 1);
    update(&other, &n, 1, 20, 5, 1);
    for (int missing = 0; missing < 2; missing++) {
        snapshot_store_close(f.stored);
        if (missing)
            assert_int_equal(env_file_remove(f.env, DIR "/0000000000000002.keys"), 0);
        else
            flip(&f, DIR "/0000000000000001.main.sums", 512 + 3);
        assert_int_equal(snapshot_store_open(f.env, DIR, &f.stored, &f.why), ERR_CORRUPT);
        if (!missing)
            assert_non_null(strstr(f.why.text, "0000000000000001.main.sums: offset 512"));
        assert_int_equal(snapshot_store_now(f.stored)->index, 1);
        assert_int_equal(snapshot_page_read(f.stored, SNAPSHOT_MAIN, 1, page, &f.why), ERR_CORRUPT);
        assert_int_equal(snapshot_source_begin(f.stored, &s), ERR_CORRUPT);
        transfer(&other, &f, &n, 1, false);
        assert_null(model_differs(f.stored, &n));
        field_reopen(&f);
        assert_null(model_differs(f.stored, &n));
    }
    field_fini(&f);
    field_fini(&other);
}

static void test_a_lazy_store_releases_its_files_again_after_a_damaged_table(void **)
{
    const struct snapshot_place lazy = {.lazy = true};
    struct field f, other;
    struct model m = {.state_bytes = 100}, n = {.state_bytes = 50};
    field_init(&f, 7);
    field_init(&other, 8);
    update(&f, &m, 1, 200, 5, 1);
    update(&other, &n, 1, 20, 5, 1);
    snapshot_store_close(f.stored);
    flip(&f, DIR "/0000000000000001.main.sums", 512 + 3);
    assert_int_equal(snapshot_store_open_placed(f.env, DIR, &lazy, &f.stored, &f.why), ERR_CORRUPT);
    transfer(&other, &f, &n, 1, false);
    for (uint64_t index = 2; index <= 3; index++) {
        update(&f, &n, index, 20, 5, 2);
        assert_true(snapshot_store_is_clean(f.stored));
    }
    field_reopen(&f);
    assert_null(model_differs(f.stored, &n));
    field_fini(&f);
    field_fini(&other);
}

static void test_one_bad_record_is_repaired_two_are_not(void **state)
{
    (void)state;
    for (int which = 1; which <= 3; which++) {
        struct field f;
        struct model m = {.state_bytes = 600};
        field_init(&f, 8);
        update(&f, &m, 1, 4, 0, 1);
        update(&f, &m, 2, 4, 0, 2);
        snapshot_store_close(f.stored);
        f.stored = NULL;
        if (which & 1)
            flip(&f, DIR "/record.a", 45);
        if (which & 2)
            flip(&f, DIR "/record.b", 600);
        if (which == 3) {
            assert_int_equal(snapshot_store_open(f.env, DIR, &f.stored, &f.why), ERR_CORRUPT);
        } else {
            field_open(&f);
            assert_null(model_differs(f.stored, &m));
            snapshot_store_close(f.stored);
            flip(&f, which == 1 ? DIR "/record.b" : DIR "/record.a",
                 45); /* the repaired record must suffice */
            field_open(&f);
            assert_null(model_differs(f.stored, &m));
        }
        field_fini(&f);
    }
}

static void test_a_full_disk_before_the_seal_changes_nothing(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 600};
    field_init(&f, 9);
    update(&f, &m, 1, 100, 0, 1);
    struct model next = m;
    model_step(&next, 2, 500, 0, 1);
    sim_disk_config(f.disk)->quota_bytes = 200 * 1024;
    int rc = update_seal(f.stored, &m, &next);
    assert_int_equal(rc, ERR_NOSPC);
    snapshot_update_drop(f.stored);
    assert_null(model_differs(f.stored, &m));
    field_reopen(&f);
    assert_null(model_differs(f.stored, &m));
    sim_disk_config(f.disk)->quota_bytes = 0;
    assert_int_equal(update_seal(f.stored, &m, &next), 0);
    sim_disk_config(f.disk)->quota_bytes = 1; /* full again while it is applied */
    assert_int_equal(update_apply(f.stored, 4000), ERR_NOSPC);
    sim_disk_config(f.disk)->quota_bytes = 0;
    assert_int_equal(update_apply(f.stored, 4000), 0);
    assert_null(model_differs(f.stored, &next));
    field_fini(&f);
}

/* The pages then read correctly from the cache, but no later sync writes them. */
static void test_an_update_is_written_again_after_a_failed_sync(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 600, .page_bytes = {4096}};
    field_init(&f, 10);
    update(&f, &m, 1, 10, 0, 1);
    struct model next = m;
    model_step(&next, 2, 10, 0, 1);
    assert_int_equal(update_seal(f.stored, &m, &next), 0);
    sim_disk_config(f.disk)->faults.sync_eio_mode = SIM_SYNC_EIO_CLEAN;
    sim_disk_fail_once(f.disk, SIM_ONCE_SYNC_EIO, 0);
    assert_int_equal(update_apply(f.stored, UINT32_MAX), ERR_IO);
    field_reopen(&f);
    snapshot_store_close(f.stored);
    sim_disk_power_cut(f.disk);
    field_open(&f);
    assert_null(model_differs(f.stored, &next));
    field_fini(&f);
}

static void test_a_failed_sync_is_final(void **state)
{
    (void)state;
    struct field f;
    struct model m = {.state_bytes = 600};
    field_init(&f, 10);
    update(&f, &m, 1, 10, 0, 1);
    struct model next = m;
    model_step(&next, 2, 10, 0, 1);
    sim_disk_config(f.disk)->faults.sync_eio_ppm = 1000000;
    assert_int_equal(update_seal(f.stored, &m, &next), ERR_IO);
    sim_disk_config(f.disk)->faults.sync_eio_ppm = 0;
    static uint8_t bytes[SNAPSHOT_STATE_MAX];
    struct snapshot_metadata metadata = metadata_of(&next, bytes);
    bool done;
    assert_int_equal(snapshot_update_begin(f.stored, &metadata), ERR_IO);
    assert_int_equal(snapshot_update_seal(f.stored), ERR_IO);
    assert_int_equal(snapshot_update_apply(f.stored, 1, &done), ERR_IO);
    field_fini(&f);
}

/* ---- transfers ------------------------------------------------------------------------------- */

/* Sends the stored snapshot of a to b, which installs it. a is sometimes updated between chunks. */
static void transfer(struct field *a, struct field *b, struct model *m, uint64_t seed, bool disturb)
{
    struct snapshot_source *s;
    struct snapshot_sink *r;
    struct prng p;
    struct buf chunk;
    bool last = false, complete = false;
    uint64_t index = m->index;

    prng_init(&p, seed);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(a->stored, &s), 0);
    assert_int_equal(snapshot_sink_begin(b->stored, &r), 0);
    while (!complete) {
        assert_int_equal(
            snapshot_source_next(s, (size_t)prng_range(&p, 1, 6000), &chunk, &last, &a->why), 0);
        if (disturb && !last && prng_below(&p, 4) == 0 && index < m->index + 6) {
            assert_int_equal(snapshot_sink_chunk(r, buf_slice(&chunk), &complete, &b->why), 0);
            struct model old = *m;
            model_step(m, m->index + 1, (uint32_t)prng_range(&p, 1, 500),
                       (uint32_t)prng_range(&p, 0, 20), (uint32_t)prng_range(&p, 1, 50));
            assert_int_equal(update_seal(a->stored, &old, m), 0);
            bool done = false;
            while (!done) { /* nothing is sent in the middle of it */
                assert_int_equal(snapshot_update_apply(a->stored, 2000, &done), 0);
                if (!done)
                    assert_int_equal(snapshot_source_next(s, 1, &chunk, &last, &a->why), 0);
                assert_true(done || (buf_len(&chunk) == 0 && !last));
            }
            if (m->index > index + 5)
                disturb = false;
            continue;
        }
        assert_int_equal(snapshot_sink_chunk(r, buf_slice(&chunk), &complete, &b->why), 0);
        assert_int_equal(complete, last);
    }
    assert_int_equal(snapshot_sink_metadata(r)->index, m->index);
    assert_int_equal(snapshot_sink_finalize(r), 0);
    assert_int_equal(snapshot_sink_install(r), 0);
    snapshot_source_end(s);
    buf_fini(&chunk);
}

static void test_a_transfer_gives_the_same_snapshot(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct field a, b;
        struct model m = {.state_bytes = 333}, other = {.state_bytes = 1};
        field_init(&a, seed);
        field_init(&b, seed + 1000);
        update(&a, &m, 10, (uint32_t)(1 + seed * 7 % 400), (uint32_t)(seed % 5), 1);
        if (seed % 2)
            update(&b, &other, 3, 77, 2, 1);
        transfer(&a, &b, &m, seed, seed % 3 != 0);
        assert_null(model_differs(b.stored, &m));
        field_reopen(&b);
        assert_null(model_differs(b.stored, &m));
        update(&b, &m, m.index + 1, 50, 50, 3); /* updates still work */
        field_reopen(&b);
        assert_null(model_differs(b.stored, &m));
        field_fini(&a);
        field_fini(&b);
    }
}

static void test_an_abandoned_receive_leaves_no_files(void **state)
{
    (void)state;
    struct field a, b;
    struct model m = {.state_bytes = 1};
    struct snapshot_source *s;
    struct snapshot_sink *r;
    struct buf chunk;
    bool last, complete;
    uint64_t size;
    field_init(&a, 1);
    field_init(&b, 2);
    update(&a, &m, 10, 100, 0, 1);
    assert_int_equal(snapshot_source_begin(b.stored, &s), ERR_NOT_FOUND);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    assert_int_equal(snapshot_sink_begin(b.stored, &r), 0);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_next(s, 5000, &chunk, &last, &a.why), 0);
    assert_int_equal(snapshot_sink_chunk(r, buf_slice(&chunk), &complete, &b.why), 0);
    snapshot_sink_end(r);
    snapshot_source_end(s);
    assert_int_equal(sim_disk_cache_size(b.disk, DIR "/incoming.main", &size), ERR_NOT_FOUND);
    assert_int_equal(snapshot_store_now(b.stored)->index, 0);
    buf_fini(&chunk);
    field_fini(&a);
    field_fini(&b);
}

static void test_a_transfer_slower_than_the_updates_times_out(void **state)
{
    (void)state;
    struct field a;
    struct model m = {.state_bytes = 1};
    struct snapshot_source *s;
    struct buf chunk;
    bool last;
    int rc = 0;
    uint64_t index = 10;
    field_init(&a, 1);
    update(&a, &m, index, 100, 0, 1);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    for (int round = 0; round < 100 && rc == 0; round++) {
        rc = snapshot_source_next(s, 80 * 512, &chunk, &last, &a.why);
        assert_false(last);
        update(&a, &m, ++index, 100, 0, 1); /* all of them */
    }
    assert_int_equal(rc, ERR_TIMEOUT);
    assert_true(index > 50);
    assert_non_null(strstr(a.why.text, "100 of 100 are left"));
    snapshot_source_end(s);
    buf_fini(&chunk);
    field_fini(&a);
}

static void test_a_growing_snapshot_outruns_its_transfer(void **state)
{
    (void)state;
    enum { FIRST_PAGES = 20 };
    struct field a;
    struct model m = {.state_bytes = 1};
    struct snapshot_source *s;
    struct buf chunk;
    bool last;
    field_init(&a, 1);
    update(&a, &m, 10, FIRST_PAGES, 0, 1);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    for (uint32_t sent = 1; sent <= 3 * FIRST_PAGES; sent++) {
        assert_int_equal(snapshot_source_next(s, 1, &chunk, &last, &a.why), 0); /* one page */
        assert_false(last);
        assert_int_equal(snapshot_source_is_outrun(s), sent > 2 * FIRST_PAGES);
        update(&a, &m, 10 + sent, FIRST_PAGES + sent, 0, 1000);
    }
    snapshot_source_end(s);
    buf_fini(&chunk);
    field_fini(&a);
}

static void test_packed_chunks_unpack_to_what_they_were(void **state)
{
    (void)state;
    static uint8_t zeros[100000], noise[1000];
    struct buf packed, back;
    struct prng p;
    prng_init(&p, 1);
    prng_fill(&p, noise, sizeof(noise));
    buf_init(&packed, 1 << 20);
    buf_init(&back, 100000);
    assert_int_equal(snapshot_pack(slice_of(noise, sizeof(noise)), &packed), ERR_TOO_BIG);
    memcpy(zeros + 500, noise, sizeof(noise));
    buf_reset(&packed, 0);
    assert_int_equal(snapshot_pack(slice_of(zeros, sizeof(zeros)), &packed), 0);
    assert_true(buf_len(&packed) < 1500);
    assert_int_equal(snapshot_unpack(buf_slice(&packed), &back), 0);
    assert_true(slice_equal(buf_slice(&back), slice_of(zeros, sizeof(zeros))));
    for (size_t len = 0; len < buf_len(&packed); len += 7) /* truncated */
        assert_int_equal(snapshot_unpack(slice_of(buf_slice(&packed).data, len), &back),
                         ERR_PROTOCOL);
    buf_fini(&back);
    buf_init(&back, 99999); /* it would not fit */
    assert_int_equal(snapshot_unpack(buf_slice(&packed), &back), ERR_PROTOCOL);
    buf_fini(&packed);
    buf_fini(&back);
}

static void test_a_full_disk_at_the_end_of_a_receive_changes_nothing(void **state)
{
    (void)state;
    struct field a, b;
    struct model m = {.state_bytes = 1}, other = {.state_bytes = 1};
    struct snapshot_source *s;
    struct snapshot_sink *r;
    struct buf chunk;
    bool last = false, complete;
    field_init(&a, 1);
    field_init(&b, 2);
    update(&a, &m, 10, 100, 0, 1);
    update(&b, &other, 3, 5, 0, 1);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    assert_int_equal(snapshot_sink_begin(b.stored, &r), 0);
    buf_init(&chunk, 1 << 20);
    while (!last) {
        assert_int_equal(snapshot_source_next(s, 5000, &chunk, &last, &a.why), 0);
        assert_int_equal(snapshot_sink_chunk(r, buf_slice(&chunk), &complete, &b.why), 0);
    }
    sim_disk_config(b.disk)->quota_bytes = 1;
    assert_int_equal(snapshot_sink_finalize(r), ERR_NOSPC);
    snapshot_sink_end(r);
    assert_null(model_differs(b.stored, &other));
    sim_disk_config(b.disk)->quota_bytes = 0;
    assert_int_equal(snapshot_sink_begin(b.stored, &r), 0);
    snapshot_sink_end(r);
    snapshot_source_end(s);
    buf_fini(&chunk);
    field_fini(&a);
    field_fini(&b);
}

/* Every byte of every chunk, damaged: refused, or without effect on what is installed. */
static void test_a_damaged_chunk_is_refused(void **state)
{
    (void)state;
    struct field a, b;
    struct model m = {.state_bytes = 40};
    struct snapshot_source *s;
    struct buf chunk;
    bool last = false, complete;
    unsigned refused = 0, tried = 0;
    field_init(&a, 1);
    field_init(&b, 2);
    update(&a, &m, 10, 3, 1, 1);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    struct slice chunks[4] = {{NULL, 0}};
    size_t count = 0;
    while (!last) {
        assert_int_equal(snapshot_source_next(s, 1200, &chunk, &last, &a.why), 0);
        uint8_t *copy = mem_must_alloc(buf_len(&chunk));
        memcpy(copy, buf_slice(&chunk).data, buf_len(&chunk));
        chunks[count++] = slice_of(copy, buf_len(&chunk));
    }
    for (size_t c = 0; c < count; c++) {
        for (size_t at = 0; at < chunks[c].len; at += 3) {
            struct snapshot_sink *r;
            int rc = 0;
            assert_int_equal(snapshot_sink_begin(b.stored, &r), 0);
            ((uint8_t *)(uintptr_t)chunks[c].data)[at] ^= 0x41;
            for (size_t i = 0; rc == 0 && i < count; i++)
                rc = snapshot_sink_chunk(r, chunks[i], &complete, &b.why);
            ((uint8_t *)(uintptr_t)chunks[c].data)[at] ^= 0x41;
            refused += rc == ERR_PROTOCOL;
            tried++;
            snapshot_sink_end(r);
        }
    }
    assert_int_equal(refused, tried);
    assert_true(tried > 500);
    for (size_t c = 0; c < count; c++)
        mem_free((void *)(uintptr_t)chunks[c].data);
    snapshot_source_end(s);
    buf_fini(&chunk);
    field_fini(&a);
    field_fini(&b);
}

static void test_a_transfer_that_misses_a_page_is_not_complete(void **state)
{
    (void)state;
    struct field a, b;
    struct model m = {.state_bytes = 40};
    struct snapshot_source *s;
    struct snapshot_sink *r;
    struct buf chunk;
    bool last = false, complete;
    int rc = 0;
    field_init(&a, 1);
    field_init(&b, 2);
    update(&a, &m, 10, 30, 1, 1);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(a.stored, &s), 0);
    assert_int_equal(snapshot_sink_begin(b.stored, &r), 0);
    for (unsigned i = 0; rc == 0 && !last; i++) {
        assert_int_equal(snapshot_source_next(s, 1, &chunk, &last, &a.why), 0);
        if (i != 7)
            rc = snapshot_sink_chunk(r, buf_slice(&chunk), &complete, &b.why);
    }
    assert_int_equal(rc, ERR_PROTOCOL);
    assert_non_null(strstr(b.why.text, "page 8 is missing"));
    snapshot_sink_end(r);
    snapshot_source_end(s);
    buf_fini(&chunk);
    field_fini(&a);
    field_fini(&b);
}

/* ---- transfers of differing pages ------------------------------------------------------------ */

static struct {
    struct field a, b; /* sender, receiver */
    struct model new, old;
    struct snapshot_source *source;
    struct snapshot_sink *sink;
    struct buf summary, chunk;
    uint32_t sent; /* pages of the last transfer */
} x;

/* Both have 200 pages, of which every stride-th differs. */
static void pair_init(uint32_t stride)
{
    memset(&x, 0, sizeof(x));
    field_init(&x.a, 1);
    field_init(&x.b, 2);
    update(&x.a, &x.new, 1, 200, 0, 1);
    update(&x.b, &x.old, 1, 200, 0, 1);
    update(&x.a, &x.new, 10, 200, 0, stride);
    buf_init(&x.summary, 1 << 20);
    buf_init(&x.chunk, 1 << 20);
}

static void pair_interrupt(void)
{
    snapshot_sink_suspend(x.sink);
    snapshot_source_end(x.source);
    x.sink = NULL;
    x.source = NULL;
}

static void pair_fini(const struct model *expected)
{
    pair_interrupt();
    field_reopen(&x.b);
    assert_null(model_differs(x.b.stored, expected));
    buf_fini(&x.summary);
    buf_fini(&x.chunk);
    field_fini(&x.a);
    field_fini(&x.b);
}

static int pair_compare(bool may_patch)
{
    bool complete;
    int rc;

    x.sent = 0;
    if (!x.source)
        assert_int_equal(snapshot_source_begin(x.a.stored, &x.source), 0);
    assert_int_equal(snapshot_sink_resume(x.b.stored, 512, may_patch, &x.sink), 0);
    do {
        assert_int_equal(snapshot_sink_describe(x.sink, 20000, &x.summary), 0);
        assert_int_equal(
            snapshot_source_compare(x.source, buf_slice(&x.summary), &x.chunk, &x.a.why), 0);
        rc = snapshot_sink_chunk(x.sink, buf_slice(&x.chunk), &complete, &x.b.why);
    } while (rc == 0 && buf_len(&x.summary) > 0);
    return rc;
}

static int pair_send(uint32_t pages_max)
{
    bool last = false, complete;
    int rc = 0;

    while (rc == 0 && !last && x.sent < pages_max) {
        assert_int_equal(snapshot_source_next(x.source, 1, &x.chunk, &last, &x.a.why), 0);
        rc = snapshot_sink_chunk(x.sink, buf_slice(&x.chunk), &complete, &x.b.why);
        x.sent += !last;
    }
    return rc;
}

static int pair_install(void)
{
    bool patch = snapshot_sink_is_patch(x.sink), all = patch;
    int rc = patch ? snapshot_sink_seal(x.sink, &x.b.why) : 0;

    while (rc == 0 && !all)
        rc = snapshot_sink_fill(x.sink, 5000, &all, &x.b.why);
    if (rc)
        return rc;
    assert_int_equal(patch ? snapshot_patch_apply(x.b.stored) : snapshot_sink_finalize(x.sink), 0);
    assert_int_equal(patch ? 0 : snapshot_sink_install(x.sink), 0);
    x.sink = NULL;
    return 0;
}

static void pair_transfer(bool may_patch, uint32_t expected_pages)
{
    assert_int_equal(pair_compare(may_patch), 0);
    assert_int_equal(pair_send(UINT32_MAX), 0);
    assert_int_equal(x.sent, expected_pages);
    assert_int_equal(pair_install(), 0);
}

static void test_only_differing_pages_are_sent(void **state)
{
    (void)state;
    for (int may_patch = 0; may_patch < 2; may_patch++) {
        uint64_t size;
        pair_init(20);
        pair_transfer(may_patch, 10);
        assert_int_equal(sim_disk_cache_size(x.b.disk, DIR "/0000000000000001.main", &size),
                         may_patch ? 0 : ERR_NOT_FOUND);
        assert_int_equal(sim_disk_cache_size(x.b.disk, DIR "/incoming.main", &size), ERR_NOT_FOUND);
        pair_fini(&x.new);
    }
}

static void test_a_page_with_an_equal_crc_is_sent(void **state)
{
    static const uint8_t polynomial[] = {0xf1, 0x76, 0xec, 0x05, 0x01};
    uint8_t page[512];

    (void)state;
    pair_init(20);
    assert_int_equal(snapshot_page_read(x.b.stored, SNAPSHOT_MAIN, 5, page, &x.b.why), 0);
    for (size_t i = 0; i < sizeof(polynomial); i++)
        page[i] ^= polynomial[i];
    assert_int_equal(crc32c(0, page, sizeof(page)), snapshot_sums(x.a.stored, SNAPSHOT_MAIN)[4]);
    assert_int_equal(snapshot_update_begin(x.b.stored, snapshot_store_now(x.b.stored)), 0);
    assert_int_equal(snapshot_update_page(x.b.stored, SNAPSHOT_MAIN, 5, page), 0);
    assert_int_equal(snapshot_update_seal(x.b.stored), 0);
    assert_int_equal(update_apply(x.b.stored, UINT64_MAX), 0);
    pair_transfer(true, 11);
    pair_fini(&x.new);
}

static void test_a_transfer_continues_with_the_intact_pages_that_arrived(void **state)
{
    (void)state;
    pair_init(1);
    assert_int_equal(pair_compare(true), 0);
    assert_int_equal(pair_send(150), 0);
    pair_interrupt();
    field_reopen(&x.b);
    assert_null(model_differs(x.b.stored, &x.old));
    flip(&x.b, DIR "/incoming.main", 1000);
    pair_transfer(true, 51);
    pair_fini(&x.new);
}

static void test_pages_of_a_failed_sync_are_written_again(void **state)
{
    (void)state;
    pair_init(1);
    assert_int_equal(pair_compare(true), 0);
    assert_int_equal(pair_send(150), 0);
    sim_disk_config(x.b.disk)->faults.sync_eio_mode = SIM_SYNC_EIO_CLEAN;
    sim_disk_fail_once(x.b.disk, SIM_ONCE_SYNC_EIO, 0);
    assert_int_equal(snapshot_sink_flush(x.sink), ERR_IO);
    pair_interrupt();
    field_reopen(&x.b);
    pair_transfer(true, 50);
    snapshot_store_close(x.b.stored);
    sim_disk_power_cut(x.b.disk);
    field_open(&x.b);
    pair_fini(&x.new);
}

static void test_local_pages_that_changed_after_the_comparison_are_not_used(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        pair_init(20);
        assert_int_equal(pair_compare(i % 2), 0);
        assert_int_equal(pair_send(UINT32_MAX), 0);
        update(&x.b, &x.old, 2, i < 2 ? 200 : 100, 0, i < 2 ? 7 : 20);
        assert_int_equal(pair_install(), ERR_CANCELED);
        pair_fini(&x.old);
    }
}

static void test_lack_of_space_is_reported_before_the_first_page(void **state)
{
    (void)state;
    pair_init(4);
    sim_disk_config(x.b.disk)->quota_bytes = sim_disk_used_bytes(x.b.disk) + 40960;
    assert_int_equal(pair_compare(true), ERR_NOSPC);
    assert_non_null(strstr(x.b.why.text, "needs 51200 bytes, and 40960 are free"));
    pair_fini(&x.old);
}

static void test_a_damaged_sender_helps_only_if_its_damaged_page_is_not_needed(void **state)
{
    (void)state;
    for (int needed = 0; needed < 2; needed++) {
        pair_init(needed ? 1 : 20);
        snapshot_store_close(x.a.stored);
        flip(&x.a, DIR "/0000000000000001.main", 4 * 512);
        field_open(&x.a);
        assert_int_equal(snapshot_source_begin_damaged(x.a.stored, &x.source), 0);
        assert_int_equal(pair_compare(true), 0);
        assert_int_equal(pair_send(UINT32_MAX), needed ? ERR_PROTOCOL : 0);
        assert_int_equal(needed ? 0 : pair_install(), 0);
        pair_fini(needed ? &x.old : &x.new);
    }
}

static void test_a_damaged_summary_is_refused(void **state)
{
    (void)state;
    pair_init(20);
    assert_int_equal(snapshot_source_begin(x.a.stored, &x.source), 0);
    assert_int_equal(snapshot_sink_resume(x.b.stored, 512, true, &x.sink), 0);
    assert_int_equal(snapshot_sink_describe(x.sink, 5000, &x.summary), 0);
    struct slice all = buf_slice(&x.summary);
    for (size_t at = 1; at < all.len; at++) {
        assert_int_equal(
            snapshot_source_compare(x.source, slice_of(all.data, at), &x.chunk, &x.a.why),
            ERR_PROTOCOL);
        x.summary.data[x.summary.start + at] ^= 1;
        assert_int_equal(snapshot_source_compare(x.source, all, &x.chunk, &x.a.why), ERR_PROTOCOL);
        x.summary.data[x.summary.start + at] ^= 1;
    }
    pair_fini(&x.old);
}

static void test_pages_that_arrive_again_need_no_more_space(void **state)
{
    (void)state;
    pair_init(4);
    assert_int_equal(pair_compare(true), 0);
    assert_int_equal(pair_send(40), 0);
    pair_interrupt();
    update(&x.a, &x.new, 14, 200, 0, 4);
    sim_disk_config(x.b.disk)->quota_bytes = sim_disk_used_bytes(x.b.disk) + 4096;
    assert_int_equal(pair_compare(true), ERR_NOSPC);
    /* 10 further pages, and 50 in the journal. */
    assert_non_null(strstr(x.b.why.text, "needs 30720 bytes"));
    pair_interrupt();
    sim_disk_config(x.b.disk)->quota_bytes = 0;
    pair_transfer(true, 50);
    pair_fini(&x.new);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_new_snapshot_is_empty_and_stays_so),
        cmocka_unit_test(test_updates_grow_shrink_and_change_the_snapshot),
        cmocka_unit_test(test_a_new_page_size_replaces_all_pages),
        cmocka_unit_test(test_an_update_costs_only_the_changed_pages),
        cmocka_unit_test(test_an_update_in_steps_leaves_little_for_its_end),
        cmocka_unit_test(test_a_dropped_update_changes_nothing),
        cmocka_unit_test(test_a_damaged_page_is_reported_and_not_returned),
        cmocka_unit_test(test_a_refused_start_can_be_repeated_on_the_file_as_it_was),
        cmocka_unit_test(test_with_a_damaged_table_only_another_snapshot_helps),
        cmocka_unit_test(test_a_lazy_store_releases_its_files_again_after_a_damaged_table),
        cmocka_unit_test(test_one_bad_record_is_repaired_two_are_not),
        cmocka_unit_test(test_a_full_disk_before_the_seal_changes_nothing),
        cmocka_unit_test(test_an_update_is_written_again_after_a_failed_sync),
        cmocka_unit_test(test_a_failed_sync_is_final),
        cmocka_unit_test(test_a_transfer_gives_the_same_snapshot),
        cmocka_unit_test(test_an_abandoned_receive_leaves_no_files),
        cmocka_unit_test(test_a_transfer_slower_than_the_updates_times_out),
        cmocka_unit_test(test_a_growing_snapshot_outruns_its_transfer),
        cmocka_unit_test(test_packed_chunks_unpack_to_what_they_were),
        cmocka_unit_test(test_a_full_disk_at_the_end_of_a_receive_changes_nothing),
        cmocka_unit_test(test_a_damaged_chunk_is_refused),
        cmocka_unit_test(test_a_transfer_that_misses_a_page_is_not_complete),
        cmocka_unit_test(test_only_differing_pages_are_sent),
        cmocka_unit_test(test_a_page_with_an_equal_crc_is_sent),
        cmocka_unit_test(test_a_transfer_continues_with_the_intact_pages_that_arrived),
        cmocka_unit_test(test_pages_of_a_failed_sync_are_written_again),
        cmocka_unit_test(test_local_pages_that_changed_after_the_comparison_are_not_used),
        cmocka_unit_test(test_lack_of_space_is_reported_before_the_first_page),
        cmocka_unit_test(test_a_damaged_sender_helps_only_if_its_damaged_page_is_not_needed),
        cmocka_unit_test(test_a_damaged_summary_is_refused),
        cmocka_unit_test(test_pages_that_arrive_again_need_no_more_space),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
