/* test_increments.c — two stores follow one random history of entries, and take snapshots at different
 * indexes. Either sends an increment on any earlier transfer. Its chain must restore the sender's
 * snapshot, and it must have exactly the pages that the model expects. Most pages have the same
 * checksum, and pages often return to an earlier content. */
#include "snapshot_fixture.h"

enum { PAGE = 512, COUNT_MAX = 150, TRANSFERS_MAX = 64, CHUNKS_MAX = 128 };

struct member {
    struct sim_disk *disk;
    struct env *env;
    struct snapshot_store *store;
    bool lazy;
    struct model stored;
    uint64_t written[SNAPSHOT_SET_COUNT][COUNT_MAX]; /* index of the update */
};

struct transfer {
    const struct transfer *parent;
    uint64_t index, page_bytes;
    struct buf chunks[CHUNKS_MAX];
    size_t chunk_count;
};

static struct {
    struct prng random;
    struct model now;
    uint64_t written[SNAPSHOT_SET_COUNT][COUNT_MAX]; /* index of the entry */
    struct member members[2];
    struct transfer transfers[TRANSFERS_MAX];
    size_t transfer_count;
    bool jumps; /* indexes are about 2^32 apart, so an increment may have further pages */
    struct err_text why;
} t;

static uint32_t below(uint64_t bound)
{
    return (uint32_t)prng_below(&t.random, bound);
}

static void member_open(struct member *m)
{
    const struct snapshot_place place = {.lazy = m->lazy, .durable_index = m->stored.index};

    assert_int_equal(snapshot_store_open_placed(m->env, DIR, &place, &m->store, &t.why), 0);
}

static void member_init(struct member *m, bool lazy)
{
    struct sim_disk_config c;

    sim_disk_config_default(&c, prng_u64(&t.random));
    *m = (struct member){.disk = sim_disk_create(&c), .lazy = lazy};
    m->env = env_sim_create(m->disk, prng_u64(&t.random));
    member_open(m);
}

static void member_fini(struct member *m)
{
    snapshot_store_close(m->store);
    env_sim_destroy(m->env);
    sim_disk_destroy(m->disk);
}

/* ---- the history ----------------------------------------------------------------------------- */

static void entry_apply(void)
{
    t.now.index += t.jumps && below(4) == 0 ? (uint64_t)UINT32_MAX + below(3) : 1;
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        const uint32_t old = t.now.count[i];
        if (old == 0 || below(8) == 0)
            t.now.count[i] = i == SNAPSHOT_MAIN ? 1 + below(COUNT_MAX) : below(10);
        for (uint32_t n = 0; n < t.now.count[i]; n++) {
            if (n < old && below(n < 3 ? 2 : 40) != 0)
                continue;
            t.now.version[i][n] = OF_LOAD | below(2) | (below(8) ? SAME_CRC : 0);
            t.written[i][n] = t.now.index;
        }
    }
}

static void snapshot_seal(struct member *m)
{
    struct model from = m->stored;

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++) {
        for (uint32_t n = 0; n < t.now.count[i]; n++) {
            if (t.written[i][n] > from.index) {
                from.version[i][n] = 0; /* so it is passed, whatever it contains */
                m->written[i][n] = t.now.index;
            }
        }
    }
    assert_int_equal(update_seal(m->store, &from, &t.now), 0);
    m->stored = t.now;
    m->stored.tracked_from = from.tracked_from;
    m->stored.earlier_from = from.earlier_from;
    m->stored.earlier_to = from.earlier_to;
}

static void snapshot_take(struct member *m)
{
    snapshot_seal(m);
    assert_int_equal(update_apply(m->store, UINT64_MAX), 0);
}

static void snapshot_interrupt(struct member *m)
{
    bool all;

    snapshot_seal(m);
    assert_int_equal(snapshot_update_write(m->store, 1 + below(20 * (uint64_t)PAGE), &all), 0);
}

static void version_1_restart(struct member *m)
{
    snapshot_store_close(m->store);
    version_1_make(m->disk, &m->stored);
    m->stored.tracked_from = m->stored.index;
    m->stored.earlier_to = 0;
    member_open(m);
}

static void load_end(void)
{
    if (t.now.count[SNAPSHOT_LOAD] == 0)
        return;
    for (unsigned i = 0; i < 2; i++)
        snapshot_take(&t.members[i]);
    if (below(4) == 0)
        version_1_restart(&t.members[below(2)]);
    model_replace(&t.now, t.now.index + 1);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(replace(t.members[i].store, &t.now), 0);
        t.members[i].stored = t.now;
    }
}

static void catch_up(struct member *to, struct member *from)
{
    struct snapshot_source *source;
    struct snapshot_sink *sink;
    struct buf summary, chunk;
    bool last, complete = false;

    snapshot_take(from);
    buf_init(&summary, 1 << 20);
    buf_init(&chunk, 1 << 20);
    assert_int_equal(snapshot_source_begin(from->store, &source), 0);
    assert_int_equal(snapshot_sink_resume(to->store, PAGE, below(4) != 0, &sink), 0);
    assert_int_equal(snapshot_sink_describe(sink, SIZE_MAX, &summary), 0);
    assert_int_equal(snapshot_source_compare(source, buf_slice(&summary), &chunk, &t.why), 0);
    const bool reverts = below(5) == 0;
    while (!reverts && !complete) {
        assert_int_equal(snapshot_source_next(source, SIZE_MAX, &chunk, &last, &t.why), 0);
        assert_int_equal(snapshot_sink_chunk(sink, buf_slice(&chunk), &complete, &t.why), 0);
    }
    const struct model old = to->stored;
    if (reverts)
        assert_true(snapshot_sink_revert(sink));
    else
        to->stored = from->stored;
    model_receive(&to->stored, &old, snapshot_sink_is_patch(sink));
    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        for (uint32_t n = 0; n < to->stored.count[i]; n++)
            if (n >= old.count[i] || old.version[i][n] != to->stored.version[i][n])
                to->written[i][n] = to->stored.index;
    if (snapshot_sink_is_patch(sink)) {
        assert_int_equal(snapshot_sink_seal(sink, &t.why), 0);
        assert_int_equal(snapshot_patch_apply(to->store), 0);
    } else {
        assert_int_equal(snapshot_sink_fill(sink, UINT64_MAX, &complete, &t.why), 0);
        assert_int_equal(snapshot_sink_finalize(sink), 0);
        assert_int_equal(snapshot_sink_install(sink), 0);
    }
    snapshot_source_end(source);
    buf_fini(&summary);
    buf_fini(&chunk);
}

/* ---- increments and chains ------------------------------------------------------------------- */

/* disturbs: it begins in the middle of an update, and further updates run between its chunks. */
static struct transfer *transfer_make(struct member *m, const struct transfer *parent,
                                      bool disturbs)
{
    struct transfer *x = &t.transfers[t.transfer_count++];
    struct snapshot_source *source;

    if (disturbs)
        snapshot_interrupt(m);
    assert_int_equal(snapshot_source_begin_since(m->store, parent ? parent->index : 0, &source), 0);
    if (disturbs)
        assert_int_equal(update_apply(m->store, UINT64_MAX), 0);
    const uint64_t start_index = m->stored.index;
    for (bool last = false; !last;) {
        assert_true(x->chunk_count < CHUNKS_MAX);
        struct buf *chunk = &x->chunks[x->chunk_count++];
        buf_init(chunk, 1 << 20);
        assert_int_equal(snapshot_source_next(source, 5000, chunk, &last, &t.why), 0);
        x->page_bytes += last ? 0 : buf_len(chunk) / (SNAPSHOT_FRAME_HEAD + PAGE) * PAGE;
        if (disturbs && !last && x->chunk_count < 4) {
            const uint32_t passed = snapshot_source_passed(source);
            entry_apply();
            snapshot_take(m);
            if (passed != 0 && below(2)) {
                snapshot_source_end(source);
                assert_int_equal(
                    snapshot_source_begin_since(m->store, parent ? parent->index : 0, &source), 0);
                assert_true(snapshot_source_resume(source, start_index, passed));
            }
        }
    }
    snapshot_source_end(source);
    x->parent = parent;
    x->index = m->stored.index;
    return x;
}

static int chain_apply(struct snapshot_sink *sink, const struct transfer *last)
{
    const struct transfer *chain[TRANSFERS_MAX];
    size_t count = 0;

    for (const struct transfer *x = last; x; x = x->parent)
        chain[count++] = x;
    while (count > 0) {
        const struct transfer *x = chain[--count];
        bool complete = false;
        for (size_t i = 0; i < x->chunk_count; i++) {
            const int rc = snapshot_sink_chunk(sink, buf_slice(&x->chunks[i]), &complete, &t.why);
            if (rc)
                return rc;
        }
        assert_true(complete);
        if (count > 0)
            snapshot_sink_continue(sink);
    }
    return 0;
}

static int chain_verify(const struct transfer *x, struct env_file *file)
{
    struct snapshot_sink *sink = snapshot_sink_begin_plain(file);
    const int rc = chain_apply(sink, x);

    snapshot_sink_end(sink);
    return rc;
}

static void restores_check(const struct transfer *x, const struct model *expected)
{
    static uint8_t pages[COUNT_MAX + 1][PAGE], page[PAGE];
    struct member target;
    struct snapshot_sink *sink;
    struct env_file *file;
    size_t got;

    member_init(&target, false);
    assert_int_equal(snapshot_sink_begin(target.store, &sink), 0);
    assert_int_equal(chain_apply(sink, x), 0);
    assert_int_equal(snapshot_sink_finalize(sink), 0);
    assert_int_equal(snapshot_sink_install(sink), 0);
    assert_null(model_differs(target.store, expected));

    assert_int_equal(env_file_open(target.env, "n1/plain", ENV_FILE_CREATE, &file), 0);
    assert_int_equal(chain_verify(x, file), 0);
    assert_int_equal(env_file_read(file, pages, sizeof(pages), 0, &got), 0);
    assert_int_equal(got, expected->count[SNAPSHOT_MAIN] * sizeof(page));
    for (uint32_t n = 0; n < expected->count[SNAPSHOT_MAIN]; n++) {
        page_make(page, SNAPSHOT_MAIN, n + 1, expected->version[SNAPSHOT_MAIN][n], PAGE);
        assert_int_equal(memcmp(pages[n], page, PAGE), 0);
    }
    env_file_close(file);
    member_fini(&target);
}

static uint64_t bytes_expected(const struct member *m, uint64_t parent_index)
{
    const bool all = !model_tracks(&m->stored, parent_index) || parent_index > m->stored.index;
    uint64_t bytes = 0;

    for (unsigned i = 0; i < SNAPSHOT_SET_COUNT; i++)
        for (uint32_t n = 0; n < m->stored.count[i]; n++)
            bytes += all || m->written[i][n] > parent_index ? PAGE : 0;
    return bytes;
}

static void increment_check(struct member *m)
{
    const size_t back = below(2) ? 0 : below(t.transfer_count);
    const struct transfer *parent = &t.transfers[t.transfer_count - 1 - back];
    const bool disturbs = below(3) == 0;
    const struct transfer *x = transfer_make(m, parent, disturbs);

    restores_check(x, &m->stored);
    if (!disturbs)
        assert_int_equal(x->page_bytes, snapshot_bytes_since(m->store, parent->index));
    if (!disturbs && !t.jumps)
        assert_int_equal(x->page_bytes, bytes_expected(m, parent->index));
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void history_begin(uint64_t seed)
{
    memset(&t, 0, sizeof(t));
    prng_init(&t.random, seed);
    t.now = (struct model){.term = 1, .page_bytes = {PAGE, PAGE, PAGE}, .state_bytes = 20};
    entry_apply();
    for (unsigned i = 0; i < 2; i++) {
        member_init(&t.members[i], i == 1);
        snapshot_take(&t.members[i]);
    }
    (void)transfer_make(&t.members[0], NULL, false);
}

static void history_end(void)
{
    for (unsigned i = 0; i < 2; i++)
        member_fini(&t.members[i]);
    for (size_t i = 0; i < t.transfer_count; i++)
        for (size_t c = 0; c < t.transfers[i].chunk_count; c++)
            buf_fini(&t.transfers[i].chunks[c]);
}

static void history_step(void)
{
    const uint32_t which = below(2), percent = below(100);
    struct member *m = &t.members[which];

    entry_apply();
    if (percent < 35) {
        increment_check(m);
    } else if (percent < 70) {
        snapshot_take(m);
    } else if (percent < 85) {
        snapshot_interrupt(m);
        snapshot_store_close(m->store);
        sim_disk_power_cut(m->disk);
        member_open(m);
    } else if (percent < 93) {
        catch_up(m, &t.members[1 - which]);
    } else if (percent < 97) {
        version_1_restart(m);
    } else {
        load_end();
    }
}

static void test_an_increment_on_its_parent_equals_the_store(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 30; seed++) {
        history_begin(seed);
        t.jumps = seed % 3 == 0;
        for (unsigned step = 1; step < TRANSFERS_MAX; step++)
            history_step();
        history_end();
    }
}

/* Changes one page, and returns an increment on the last transfer. */
static struct transfer *page_change(uint32_t version)
{
    t.now.version[SNAPSHOT_MAIN][0] = version;
    t.written[SNAPSHOT_MAIN][0] = ++t.now.index;
    snapshot_take(&t.members[0]);
    return transfer_make(&t.members[0], &t.transfers[t.transfer_count - 1], false);
}

static void test_an_incomplete_chain_is_refused(void **state)
{
    (void)state;
    history_begin(1);
    struct transfer *first = page_change(SAME_CRC | 5);
    const uint32_t crc = snapshot_sums(t.members[0].store, SNAPSHOT_MAIN)[0];
    struct transfer *second = page_change(SAME_CRC | 6);
    assert_int_equal(snapshot_sums(t.members[0].store, SNAPSHOT_MAIN)[0], crc);
    assert_int_equal(second->page_bytes, PAGE);
    struct transfer *third = page_change(7);
    assert_int_equal(chain_verify(third, NULL), 0);

    third->parent = first;
    assert_int_equal(chain_verify(third, NULL), ERR_PROTOCOL);
    assert_non_null(strstr(t.why.text, "builds on index 3, but follows index 2"));
    third->parent = NULL;
    assert_int_equal(chain_verify(third, NULL), ERR_PROTOCOL);
    third->parent = second;
    buf_truncate(&third->chunks[0], 0);
    assert_int_equal(chain_verify(third, NULL), ERR_PROTOCOL);
    assert_non_null(strstr(t.why.text, "do not match"));
    history_end();
}

/* The former program has crashed after it sealed an update of the first page. */
static void test_a_journal_of_version_1_is_applied(void **state)
{
    static uint8_t bytes[SNAPSHOT_STATE_MAX], page[PAGE], sector[SNAPSHOT_SECTOR];
    struct member *m = &t.members[0];
    uint32_t sums[SNAPSHOT_SUMS_PER_SECTOR_V1];
    struct buf journal;

    (void)state;
    history_begin(1);
    model_step(&t.now, 2, COUNT_MAX, 0, 1);
    assert_int_equal(update_seal(m->store, &m->stored, &t.now), 0);
    assert_int_equal(update_apply(m->store, UINT64_MAX), 0);
    memcpy(sums, snapshot_sums(m->store, SNAPSHOT_MAIN), sizeof(sums));
    snapshot_store_close(m->store);
    version_1_make(m->disk, &t.now);

    model_step(&t.now, 3, COUNT_MAX, 0, COUNT_MAX);
    struct snapshot_head h = {
        .number = 3, .generation = 1, .is_v1 = true, .metadata = metadata_of(&t.now, bytes)};
    struct snapshot_frame frames[] = {{.type = SNAPSHOT_FRAME_PAGE, .length = PAGE, .number = 1},
                                      {.type = SNAPSHOT_FRAME_SUMS, .length = SNAPSHOT_SECTOR},
                                      {.type = SNAPSHOT_FRAME_END, .frame_count = 2}};
    h.state_crc = crc32c(0, bytes, h.metadata.state.len);
    snapshot_head_put(sector, SNAPSHOT_HEAD_JOURNAL, &h);
    buf_init(&journal, 4096);
    assert_int_equal(buf_append(&journal, sector, sizeof(sector)), 0);
    assert_int_equal(buf_append_slice(&journal, h.metadata.state), 0);
    page_make(page, SNAPSHOT_MAIN, 1, 3, PAGE);
    sums[0] = crc32c(0, page, PAGE);
    snapshot_sums_put(sector, 0, sums, NULL, SNAPSHOT_SUMS_PER_SECTOR_V1);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(snapshot_frame_append(&journal, &h.crc, &frames[i], i ? sector : page), 0);
    sim_disk_file_put(m->disk, DIR "/journal", buf_slice(&journal).data, buf_len(&journal));
    buf_fini(&journal);

    member_open(m);
    assert_null(model_differs(m->store, &t.now));
    assert_int_equal(snapshot_bytes_since(m->store, 2), COUNT_MAX * sizeof(page));
    assert_int_equal(snapshot_bytes_since(m->store, 3), 0);
    history_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_an_increment_on_its_parent_equals_the_store),
        cmocka_unit_test(test_an_incomplete_chain_is_refused),
        cmocka_unit_test(test_a_journal_of_version_1_is_applied),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
