/* test_snapshot_state.c — the state beside the pages of a snapshot, in all its layouts. */
#include "node_int.h"
#include <rq/snapshot_store.h>
#include <rq/util/endian.h>

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static struct wire_conf conf_with_members(void)
{
    struct wire_conf conf = {.cluster_id = 3, .count = 1};

    conf.members[0] = (struct wire_member){.id = wire_member_id(slice_str("a")),
                                           .store_id = 5,
                                           .voter = true,
                                           .name = "a",
                                           .addr = "a:1"};
    return conf;
}

/* Also checks that each prefix which ends before the state of db is refused. Frees bytes. */
static void expect_decoded(struct buf *bytes, const struct snapshot_state *want)
{
    const struct slice all = buf_slice(bytes);
    struct snapshot_state got;

    assert_int_equal(snapshot_state_decode(all, &got), 0);
    assert_int_equal(got.database_id, want->database_id);
    assert_true(slice_equal(got.db_state, want->db_state));
    for (size_t len = 0; len < all.len - want->db_state.len; len++)
        assert_int_equal(snapshot_state_decode(slice_of(all.data, len), &got), ERR_CORRUPT);
    buf_fini(bytes);
}

static void expect_previous_layout(const char *magic, uint64_t number, const struct wire_conf *conf,
                                   const struct snapshot_state *s)
{
    uint8_t head[16] = {0}, tail[8];
    struct buf bytes;

    buf_init(&bytes, SNAPSHOT_STATE_MAX);
    memcpy(head, magic, 4);
    put_u64(head + 4, number);
    assert_int_equal(buf_append(&bytes, head, sizeof(head)), 0);
    assert_int_equal(wire_conf_put(&bytes, conf), 0);
    put_u32(bytes.data + bytes.start + 12, (uint32_t)(buf_len(&bytes) - sizeof(head)));
    assert_int_equal(buf_append_slice(&bytes, s->db_state), 0);
    put_u64(tail, 9);
    if (strcmp(magic, "RQS2") == 0)
        assert_int_equal(buf_append(&bytes, tail, sizeof(tail)), 0);
    struct snapshot_state_raft raft;
    assert_int_equal(snapshot_state_decode_raft(buf_slice(&bytes), &raft), 0);
    assert_int_equal(raft.conf.count, conf->count);
    assert_int_equal(raft.conf_index, number);
    assert_int_equal(raft.first_database_index, strcmp(magic, "RQS2") == 0 ? 9 : 0);
    expect_decoded(&bytes, s);
}

static void test_each_value_has_its_own_field(void **state)
{
    struct snapshot_state s = {.db_state = slice_str("of db")};
    struct buf bytes;

    (void)state;
    s.database_id = 11;
    buf_init(&bytes, SNAPSHOT_STATE_MAX);
    assert_int_equal(snapshot_state_encode(&s, &bytes), 0);
    expect_decoded(&bytes, &s);
}

static void test_previous_layouts_are_read(void **state)
{
    const struct wire_conf members = conf_with_members(), no_members = {.cluster_id = 3};
    const struct snapshot_state of_default = {.db_state = slice_str("of db")};
    const struct snapshot_state pooled = {.database_id = 11, .db_state = slice_str("of db")};

    (void)state;
    expect_previous_layout("RQS1", pooled.database_id, &no_members, &pooled);
    expect_previous_layout("RQS1", 7, &members, &of_default);
    expect_previous_layout("RQS2", 7, &members, &of_default);
}

static void test_an_unknown_layout_is_not_damage(void **state)
{
    struct snapshot_state s;

    (void)state;
    assert_int_equal(snapshot_state_decode(slice_str("RQS4 of a later version"), &s), ERR_VERSION);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_value_has_its_own_field),
        cmocka_unit_test(test_previous_layouts_are_read),
        cmocka_unit_test(test_an_unknown_layout_is_not_damage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
