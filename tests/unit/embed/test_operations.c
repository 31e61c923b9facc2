/* Clusters of several nodes in one process. */
#include "nodes.h"
#include <rq/local.h>

/* So that a busy machine causes no election. */
#define PATIENT                                                                                    \
    "-raft-heartbeat-timeout=5s", "-raft-election-timeout=5s", "-raft-leader-lease-timeout=5s"
#define NO_STEPDOWN "-raft-shutdown-stepdown=false"
#define REPLICA "-raft-non-voter" /* so that the leader is known in advance */

static struct seen seen;

static void test_leadership_moves_and_members_leave(void **state)
{
    (void)state;
    const rqlite_node a = ready_node(1, OPTIONS(PATIENT), NULL);
    const rqlite_node replica =
        ready_node(4, OPTIONS(PATIENT, joining(1), "-raft-non-voter"), NULL);
    EXPECT(rqlite_node_transfer(a, NULL, WAIT_MS), CLUSTER, "no other voter");
    EXPECT(rqlite_node_leave(a, WAIT_MS), CLUSTER, "last voter");
    const rqlite_node b = ready_node(2, OPTIONS(PATIENT, joining(1)), watch(&seen, ""));
    const rqlite_node c = ready_node(3, OPTIONS(PATIENT, joining(2)), NULL);
    const struct rqlite_node_status s = status_of(c);
    assert_true(s.ready);
    assert_true(s.is_voter);
    assert_false(s.is_leader);
    assert_true(s.member_count == 4);
    assert_string_equal(text("%s %s", s.id, s.leader_id), "n3 n1");
    EVENTUALLY(seen.leader == 1 && !seen.leads);

    struct rqlite_node_member members[5] = {0};
    size_t count;
    EXPECT(rqlite_node_members(c, members, 1, 5, &count), MISUSE, "member_size");
    SUCCEEDS(rqlite_node_members(c, members, sizeof(*members), 1, &count));
    assert_int_equal(count, 4);
    assert_string_equal(members[1].id, "");
    SUCCEEDS(rqlite_node_members(c, members, sizeof(*members), 5, &count));
    for (int i = 0; i < 4; i++) {
        assert_string_equal(members[i].id, text("n%d", i + 1));
        assert_non_null(strstr(joining(i + 1), members[i].raft_addr));
        assert_int_equal(members[i].is_leader, i == 0);
        assert_int_equal(members[i].is_this_node, i == 2);
        assert_int_equal(members[i].is_voter, i != 3);
    }

    EXPECT(rqlite_node_transfer(c, "n9", WAIT_MS), CLUSTER, "no member \"n9\"");
    int version = 0, available = 0;
    SUCCEEDS(rqlite_node_cluster_version(c, &version, &available));
    assert_int_equal(available, version);
    SUCCEEDS(rqlite_node_upgrade(c, version, WAIT_MS));
    EXPECT(rqlite_node_upgrade(c, version + 1, WAIT_MS), CLUSTER, "upgrade it first");
    EXPECT(rqlite_node_upgrade(c, 0, WAIT_MS), MISUSE, "at least 1");
    EXPECT(rqlite_node_remove(c, "n9", WAIT_MS), CLUSTER, "no member \"n9\"");
    EXPECT(rqlite_node_transfer(c, "n4", WAIT_MS), CLUSTER, "not a voter");
    SUCCEEDS(rqlite_node_transfer(c, "n2", WAIT_MS));
    SUCCEEDS(rqlite_node_transfer(c, "n2", WAIT_MS));
    assert_true(status_of(b).is_leader);
    EVENTUALLY(seen.leader == 2 && seen.leads);

    SUCCEEDS(rqlite_node_close(replica));
    SUCCEEDS(rqlite_node_remove(c, "n4", WAIT_MS));
    SUCCEEDS(rqlite_node_leave(c, WAIT_MS));
    assert_int_equal(status_of(b).member_count, 2);
    SUCCEEDS(rqlite_node_leave(c, WAIT_MS));
    SUCCEEDS(rqlite_node_close(c));
    SUCCEEDS(rqlite_node_transfer(b, NULL, WAIT_MS));
    assert_true(status_of(a).is_leader);
    SUCCEEDS(rqlite_node_leave(a, WAIT_MS));
    SUCCEEDS(rqlite_node_close(a));
    SUCCEEDS(rqlite_node_wait_ready(b, WAIT_MS));
    assert_int_equal(status_of(b).member_count, 1);
    SUCCEEDS(rqlite_node_close(b));
}

static void test_nodes_bootstrap_together(void **state)
{
    (void)state;
    rqlite_node nodes[2];
    for (int i = 0; i < 2; i++)
        SUCCEEDS(try_open(i,
                          OPTIONS("-bootstrap-expect=2", NO_STEPDOWN,
                                  text("%s,%s:%d", joining(0), host, RAFT_PORT + 1)),
                          NULL, &nodes[i]));
    for (int i = 0; i < 2; i++) {
        SUCCEEDS(rqlite_node_wait_ready(nodes[i], WAIT_MS));
        assert_int_equal(status_of(nodes[i]).member_count, 2);
    }
    SUCCEEDS(rqlite_node_close(nodes[0]));
    EXPECT(rqlite_node_leave(nodes[1], 0), TIMEOUT, "timed out");
    SUCCEEDS(rqlite_node_close(nodes[1]));
}

static void test_http_works_with_a_leader_that_has_none(void **state)
{
    (void)state;
    const rqlite_node a = ready_node(1, OPTIONS(NO_STEPDOWN), NULL);
    const rqlite_node b = ready_node(2, OPTIONS(REPLICA, joining(1), with_http(2)), NULL);
    row_write(2);
    assert_true(http(2, "GET /leader", "", "\"id\":\"n1\",\"api_addr\":\"\""));
    assert_true(http(2, "GET /nodes", "", "\"reachable\":true,\"leader\":true"));
    assert_true(http(2, "GET /readyz", "", "200 OK"));
    assert_true(http(2, "GET /db/backup?fmt=sql", "", "kept"));
    assert_true(http(2, "POST /db/query?redirect", "[\"SELECT 1\"]", "the leader has no HTTP API"));
    const rqlite_node c = ready_node(
        3, OPTIONS(REPLICA, with_http(3), text("-join=http://%s:%d", host, HTTP_PORT + 2)), NULL);
    assert_true(has_row(3));
    SUCCEEDS(rqlite_node_close(c));
    SUCCEEDS(rqlite_node_close(b));
    SUCCEEDS(rqlite_node_close(a));
}

static int writer_try(rqlite_node node)
{
    struct local *local;
    struct local_conn *conn;
    struct err_text why;

    assert_int_equal(embed_connection_begin(&node, &local, &why), 0);
    int rc = local_open(local, &(struct local_options){.database = "default"}, &conn, &why);
    if (rc == 0) {
        rc = local_begin(conn, true);
        local_close(conn);
    }
    embed_connection_end(node);
    return rc;
}

static void test_requests_have_the_credentials_of_join_as(void **state)
{
    (void)state;
    file_put("users",
             "[{\"username\": \"root\", \"password\": \"p\", \"perms\": [\"all\"]},"
             " {\"username\": \"guest\", \"password\": \"q\", \"perms\": [\"join-read-only\"]}]");
    const rqlite_node a = ready_node(1, OPTIONS(NO_STEPDOWN, "-auth=users"), NULL);
    const rqlite_node b =
        ready_node(2, OPTIONS(REPLICA, joining(1), "-auth=users", "-join-as=root"), NULL);
    const rqlite_node c =
        ready_node(3, OPTIONS(REPLICA, joining(1), "-auth=users", "-join-as=guest"), NULL);
    EXPECT(rqlite_node_transfer(c, NULL, WAIT_MS), CLUSTER, "unauthorized");
    EXPECT(rqlite_node_upgrade(c, 1, WAIT_MS), CLUSTER, "unauthorized");
    EXPECT(rqlite_node_remove(c, "n2", WAIT_MS), CLUSTER, "unauthorized");
    assert_int_equal(writer_try(c), ERR_DENIED);
    assert_int_equal(writer_try(b), 0);
    SUCCEEDS(rqlite_node_remove(b, "n3", WAIT_MS));
    SUCCEEDS(rqlite_node_close(c));
    SUCCEEDS(rqlite_node_close(b));
    SUCCEEDS(rqlite_node_close(a));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        NODE_TEST(test_leadership_moves_and_members_leave),
        NODE_TEST(test_nodes_bootstrap_together),
        NODE_TEST(test_http_works_with_a_leader_that_has_none),
        NODE_TEST(test_requests_have_the_credentials_of_join_as),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
