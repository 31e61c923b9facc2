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
    const char *text = "\xef\xbb\xbf [{\"ID\":\"a\",\"address\":\"h:1\"},\r\n"
                       "{\"non_voter\":true,\"address\":\"[::1]:2\",\"id\":\"b c\"}]\r\n";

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

static void test_invalid_files_are_refused_with_the_position(void **state)
{
    (void)state;
    static struct wire_conf c;
    static const struct {
        const char *text, *message;
    } cases[] = {
        {"{}", "line 1, column 1: this must be an array of nodes"},
        {"[] and so on", "line 1, column 4: this is not valid JSON"},
        {"[]", "line 1, column 1: need at least one voter in configuration"},
        {"[1]", "line 1, column 2: this must be an object"},
        {"[{\"id\":1}]", "line 1, column 3: id must be a text"},
        {"[{\"non_voter\":\"x\"}]", "line 1, column 3: non_voter must be true or false"},
        {"[{\"nonvoter\":true}]", "unknown key \"nonvoter\": did you mean \"non_voter\"?"},
        {"[{\"address\":\"h:1\"}]", "line 1, column 2: empty ID in configuration"},
        {"[{\"id\":\"a\"}]", "line 1, column 2: empty address in configuration"},
        {"[{\"id\":\"a\",\"address\":\"a:b:1\"}]",
         "line 1, column 12: invalid address in configuration: a:b:1"},
        {"[{\"id\":\"a\",\"address\":\"tcp://h\"}]",
         "line 1, column 12: protocol specified in address: tcp://h"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct err_text why = {""};
        assert_int_equal(peers_file_parse(slice_str(cases[i].text), &c, &why), ERR_INVALID);
        if (!strstr(why.text, cases[i].message))
            fail_msg("%s: %s", cases[i].text, why.text);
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
        cmocka_unit_test(test_invalid_files_are_refused_with_the_position),
        cmocka_unit_test(test_more_members_than_a_cluster_has_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
