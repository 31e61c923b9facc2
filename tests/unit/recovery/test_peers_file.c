/* test_peers_file.c — tests the content of raft/peers.json: valid files, and error texts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "recovery_int.h"
#include <cmocka.h>

static void test_a_file_becomes_members_in_their_order(void **state)
{
    (void)state;
    static struct wire_conf c;
    struct err_text why;
    const char *text = " [{\"id\":\"a\",\"address\":\"h:1\",\"more\":[1,{}]},"
                       "{\"non_voter\":true,\"address\":\"[::1]:2\",\"id\":\"b c\"}] and so on";

    assert_int_equal(peers_file_parse(slice_str(text), &c, &why), 0);
    assert_int_equal(c.count, 2);
    assert_true(c.members[0].id < c.members[1].id);
    const struct wire_member *a = member_in(&c, wire_member_id(slice_str("a")));
    const struct wire_member *b = member_in(&c, wire_member_id(slice_str("b c")));
    assert_true(a->voter);
    assert_false(a->replica);
    assert_true(strcmp(a->addr, "h:1") == 0);
    assert_false(b->voter);
    assert_true(b->replica);
    assert_true(strcmp(b->addr, "[::1]:2") == 0);
}

static void test_invalid_files_are_refused_with_exact_texts(void **state)
{
    (void)state;
    static struct wire_conf c;
    static const struct {
        const char *text, *message;
    } cases[] = {
        {"", "failed to read peers file: not JSON at offset 0"},
        {"{}", "failed to read peers file: an array is expected at offset 1"},
        {"null", "failed to read peers file: need at least one voter in configuration: {[]}"},
        {"[1]", "failed to read peers file: an object or the array's end is expected at offset 2"},
        {"[{\"id\":1}]", "failed to read peers file: a text is expected at offset 8"},
        {"[{\"non_voter\":\"x\"}]",
         "failed to read peers file: true or false is expected at offset 17"},
        {"[{\"id\":\"a\",\"address\":\"h:1\"", "failed to read peers file: not JSON at offset 26"},
        {"[{\"address\":\"h:1\"}]",
         "failed to read peers file: empty ID in configuration: {[{Voter  h:1}]}"},
        {"[{\"id\":\"a\"}]",
         "failed to read peers file: empty address in configuration: {Voter a }"},
        {"[{\"id\":\"a\",\"address\":\"a:b:1\"}]",
         "failed to recover node: invalid address in configuration: a:b:1"},
        {"[{\"id\":\"a\",\"address\":\"tcp://h\"}]",
         "failed to recover node: protocol specified in address: tcp://h"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct err_text why = {""};
        assert_int_equal(peers_file_parse(slice_str(cases[i].text), &c, &why), ERR_INVALID);
        assert_string_equal(why.text, cases[i].message);
    }
}

static void test_more_members_than_a_cluster_has_are_refused(void **state)
{
    (void)state;
    static struct wire_conf c;
    struct err_text why;
    struct buf b;

    for (int count = RAFT_NODES_MAX; count <= RAFT_NODES_MAX + 1; count++) {
        buf_init(&b, 100000);
        for (int i = 0; i < count; i++)
            (void)buf_printf(&b, "%c{\"id\":\"n%d\",\"address\":\"h:%d\"}", i ? ',' : '[', i, i);
        (void)buf_append_str(&b, "]");
        int rc = peers_file_parse(buf_slice(&b), &c, &why);
        assert_int_equal(rc, count == RAFT_NODES_MAX ? 0 : ERR_INVALID);
        buf_fini(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_file_becomes_members_in_their_order),
        cmocka_unit_test(test_invalid_files_are_refused_with_exact_texts),
        cmocka_unit_test(test_more_members_than_a_cluster_has_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
