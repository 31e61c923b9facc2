/* One node: wrong calls get an error and lose nothing, and callbacks never delay it. */
#include "nodes.h"

#include <sys/resource.h>

static struct seen seen;

static bool all_calls_return(rqlite_node node, int code)
{
    struct rqlite_node_status s = {.size = sizeof(s)};
    struct local *local;

    return rqlite_node_wait_ready(node, 0) == code && rqlite_node_status(node, &s) == code &&
           rqlite_node_transfer(node, NULL, 0) == code &&
           rqlite_node_remove(node, "x", 0) == code && rqlite_node_leave(node, 0) == code &&
           rqlite_node_reload(node) == code && embed_connection_begin(&node, &local, NULL) != 0;
}

static void test_wrong_arguments_and_closed_handles_are_misuse(void **state)
{
    (void)state;
    rqlite_node node = 7;
    assert_true(all_calls_return(0, RQLITE_NODE_MISUSE));
    EXPECT(rqlite_node_open(NULL, NULL, NULL, &node), MISUSE, "directory is NULL");
    assert_int_equal(node, 0);
    EXPECT(try_open(1, NULL, NULL, NULL), MISUSE, "node is NULL");
    EXPECT(try_open(1, NULL, &(struct rqlite_node_callbacks){.size = 0}, &node), MISUSE, "size");
    node = ready_node(1, NULL, NULL);
    EXPECT(rqlite_node_status(node, NULL), MISUSE, "NULL");
    EXPECT(rqlite_node_status(node, &(struct rqlite_node_status){.size = 8}), MISUSE, "size");
    EXPECT(rqlite_node_wait_ready(node, -1), MISUSE, "negative");
    EXPECT(rqlite_node_remove(node, NULL, 0), MISUSE, "ID");
    EXPECT(rqlite_node_transfer(node, text("%0256d", 0), 0), MISUSE, "ID");
    EXPECT(rqlite_node_close(0), MISUSE, "not open");
    SUCCEEDS(rqlite_node_close(node));

    const rqlite_node next = ready_node(1, NULL, NULL);
    assert_true(all_calls_return(node, RQLITE_NODE_MISUSE));
    EXPECT(rqlite_node_close(node), MISUSE, "not open");
    SUCCEEDS(rqlite_node_close(next));
    assert_string_equal(rqlite_node_code_text(-1), "unknown code");
    assert_string_equal(rqlite_node_code_text(RQLITE_NODE_INTERRUPTED + 1), "unknown code");
}

static void test_a_wrong_option_gets_its_text_and_creates_nothing(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"-nonsense", "not defined: -nonsense"},
        {"-join", "needs an argument"},
        {"-raft-snap=many", "invalid value"},
        {"-raft-addr=nowhere", "raft bind address"},
        {"-raft-heartbeat-timeout=1ns", "too low"},
        {"-log-level=loud", "-log-level must"},
        {"stray", "\"stray\" is not an option"},
        {"", "is not an option"},
        {"-auth=missing.json", "-auth: no such file"},
        {"-extensions-path=/,missing", "/missing"},
        {"-h", "only for rqlited"},
        {"-version", "only for rqlited"},
        {"-log-timezone=local", "only for rqlited"},
        {"-cpu-profile=p", "only for rqlited"},
        {"-cdc-config=stdout", "only for rqlited"},
        {"-cdc-config=cdc.json", "only for rqlited"},
        {"-http-adv-addr=a:1", "requires -http-addr"},
    };
    rqlite_node node;
    file_put("cdc.json", "{\"endpoint\": \"stdout\"}");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        EXPECT(try_open(1, OPTIONS(cases[i][0]), watch(&seen, ""), &node), OPTION, cases[i][1]);
        assert_true(node == 0);
        assert_true(seen.stops == 0);
        assert_true(access("n1", F_OK) != 0);
    }
    EXPECT(try_open(1, OPTIONS("-auth=users", "-raft-addr=0.0.0.0:1", "-raft-adv-addr=localhost:1"),
                    NULL, &node),
           OPTION, "add -node-secret-file");
    assert_true(access("n1", F_OK) != 0);
    EXPECT(rqlite_node_open("", NULL, NULL, &node), OPTION, "required");
    EXPECT(rqlite_node_open(text("%01000d", 0), NULL, NULL, &node), OPTION, "too long");
}

static void test_a_directory_or_port_in_use_is_refused(void **state)
{
    (void)state;
    rqlite_node node = ready_node(1, OPTIONS(with_http(1)), NULL), other;
    row_write(1);
    EXPECT(try_open(1, NULL, NULL, &other), LOCKED, "in use");
    EXPECT(try_open(2, OPTIONS(with_http(1)), NULL, &other), FAILED, "HTTP server");
    EXPECT(try_open(2, OPTIONS(text("-raft-addr=%s:%d", host, RAFT_PORT + 1)), NULL, &other),
           FAILED, "failed to listen");
    SUCCEEDS(rqlite_node_close(node));
    node = ready_node(1, OPTIONS(with_http(1)), NULL);
    assert_true(has_row(1));
    assert_true(http(1, "GET /console/", "", "200 OK"));
    SUCCEEDS(rqlite_node_close(node));
}

static void test_too_few_descriptors_are_refused(void **state)
{
    (void)state;
    struct rlimit files;
    rqlite_node node;

    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){64, files.rlim_max}), 0);
    const int code = try_open(1, NULL, NULL, &node);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    EXPECT(code, FAILED, "64");
    SUCCEEDS(rqlite_node_close(ready_node(1, NULL, NULL)));
}

static void test_an_open_connection_prevents_close(void **state)
{
    (void)state;
    rqlite_node node = ready_node(1, NULL, NULL), found = 0;
    struct local *local;
    assert_int_equal(embed_connection_begin(&found, &local, NULL), 0);
    assert_int_equal(found, node);
    EXPECT(rqlite_node_close(node), BUSY, "it has 1");
    assert_true(status_of(node).ready);

    const rqlite_node other = ready_node(2, NULL, NULL);
    assert_int_equal(embed_connection_begin(&(uint64_t){0}, &local, NULL), ERR_INVALID);
    SUCCEEDS(rqlite_node_close(other));
    embed_connection_end(node);
    SUCCEEDS(rqlite_node_close(node));
}

static void test_without_http_the_log_mentions_none(void **state)
{
    (void)state;
    SUCCEEDS(rqlite_node_close(ready_node(1, NULL, watch(&seen, "http"))));
    assert_int_equal(seen.lines, 0);
    SUCCEEDS(rqlite_node_close(ready_node(1, NULL, watch(&seen, "HTTP"))));
    assert_int_equal(seen.lines, 0);
    SUCCEEDS(rqlite_node_close(ready_node(1, OPTIONS(with_http(1)), watch(&seen, "HTTP API"))));
    assert_true(seen.lines == 1);
    assert_true(seen.stops == 0);
}

static void test_relative_paths_survive_chdir(void **state)
{
    (void)state;
    file_put("users", "[{\"username\": \"*\", \"perms\": [\"status\"]}]");
    rqlite_node node = ready_node(1, OPTIONS(with_http(1), "-auth=users"), NULL);
    assert_true(http(1, "POST /db/query", "[\"SELECT 1\"]", "401 "));
    assert_int_equal(chdir("/proc"), 0);
    file_put(text("%s/users", folder), "[{\"username\": \"*\", \"perms\": [\"all\"]}]");
    SUCCEEDS(rqlite_node_reload(node));
    EVENTUALLY(http(1, "POST /db/query", "[\"SELECT 1\"]", "200 OK"));
    row_write(1);
    assert_true(http(1, "POST /snapshot", "", "200 OK"));
    SUCCEEDS(rqlite_node_close(node));
    assert_int_equal(chdir(folder), 0);
    node = ready_node(1, OPTIONS(with_http(1)), NULL);
    assert_true(has_row(1));
    SUCCEEDS(rqlite_node_close(node));
}

static atomic_int refusals;

static void log_calls_back(void *context, int level, const char *line)
{
    const rqlite_node *node = context;
    rqlite_node other;

    if (level == RQLITE_NODE_LOG_WARN && strstr(line, "call now"))
        refusals = all_calls_return(*node, RQLITE_NODE_MISUSE) +
                   (rqlite_node_close(*node) == RQLITE_NODE_MISUSE) +
                   (rqlite_node_open("other", NULL, NULL, &other) == RQLITE_NODE_MISUSE);
}

static void test_calls_from_a_callback_are_misuse(void **state)
{
    (void)state;
    rqlite_node node;
    const struct rqlite_node_callbacks callbacks = {
        .size = sizeof(callbacks), .context = &node, .log = log_calls_back};
    node = ready_node(1, NULL, &callbacks);
    embed_log(node, "call now");
    EVENTUALLY(refusals != 0);
    assert_int_equal(refusals, 3);
    SUCCEEDS(rqlite_node_close(node));
}

static void test_a_blocked_callback_delays_no_commit_and_loses_only_lines(void **state)
{
    (void)state;
    watch(&seen, "were dropped");
    seen.blocks = true;
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), &seen.callbacks);
    EVENTUALLY(seen.is_blocked);
    for (int i = 0; i < 2000; i++)
        embed_log(node, "filler");
    for (int i = 0; i < 10; i++)
        row_write(1);
    const uint64_t index = status_of(node).applied_index;
    row_write(1);
    seen.blocks = false;
    EVENTUALLY(seen.index > index && seen.lines > 0 && seen.leader == 1 && seen.leads);
    assert_in_range(seen.changes, 1, 2); /* the last response may precede its report */
    SUCCEEDS(rqlite_node_close(node));
    assert_int_equal(seen.leader, 0);
}

static void test_a_failed_join_stops_the_node(void **state)
{
    (void)state;
    rqlite_node node;
    SUCCEEDS(try_open(1, OPTIONS(joining(2), "-join-attempts=2", "-join-interval=10ms"),
                      watch(&seen, ""), &node));
    EXPECT(rqlite_node_wait_ready(node, WAIT_MS), FAILED, "clustering failure");
    assert_true(all_calls_return(node, RQLITE_NODE_FAILED));
    SUCCEEDS(rqlite_node_close(node));
    assert_int_equal(seen.stops, 1);
    node = ready_node(2, OPTIONS("-raft-shutdown-stepdown=false"), NULL);
    SUCCEEDS(rqlite_node_close(ready_node(1, OPTIONS(joining(2)), NULL)));
    SUCCEEDS(rqlite_node_close(node));
}

static atomic_int callers, closes, surprises;

static void *call_until_closed(void *arg)
{
    const rqlite_node node = *(rqlite_node *)arg;
    struct rqlite_node_status s = {.size = sizeof(s)};
    const int kind = callers++;
    int code;

    do {
        if (kind >= 6)
            code = rqlite_node_close(node);
        else if (kind % 3 == 0)
            code = rqlite_node_status(node, &s);
        else if (kind % 3 == 1)
            code = rqlite_node_wait_ready(node, WAIT_MS);
        else
            code = rqlite_node_leave(node, WAIT_MS);
        closes += kind >= 6 && code == RQLITE_NODE_OK;
        embed_log(node, "still here");
    } while (code == RQLITE_NODE_OK || code == RQLITE_NODE_CLUSTER);
    surprises += code != RQLITE_NODE_MISUSE;
    return NULL;
}

static void test_close_ends_the_calls_of_other_threads(void **state)
{
    (void)state;
    for (int round = 1; round <= 6; round++) {
        pthread_t threads[8];
        rqlite_node node;
        /* Node 1 never finds its cluster. */
        SUCCEEDS(try_open(round % 2, round % 2 ? OPTIONS(joining(2), "-join-attempts=99") : NULL,
                          watch(&seen, ""), &node));
        if (round % 2)
            EXPECT(rqlite_node_wait_ready(node, 5), TIMEOUT, "timed out");
        callers = 0;
        for (int i = 0; i < 8; i++, usleep(1000))
            assert_int_equal(pthread_create(&threads[i], NULL, call_until_closed, &node), 0);
        for (int i = 0; i < 8; i++)
            pthread_join(threads[i], NULL);
        assert_true(closes == round);
        assert_true(surprises == 0);
        assert_true(seen.stops == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        NODE_TEST(test_wrong_arguments_and_closed_handles_are_misuse),
        NODE_TEST(test_a_wrong_option_gets_its_text_and_creates_nothing),
        NODE_TEST(test_a_directory_or_port_in_use_is_refused),
        NODE_TEST(test_too_few_descriptors_are_refused),
        NODE_TEST(test_an_open_connection_prevents_close),
        NODE_TEST(test_without_http_the_log_mentions_none),
        NODE_TEST(test_relative_paths_survive_chdir),
        NODE_TEST(test_calls_from_a_callback_are_misuse),
        NODE_TEST(test_a_blocked_callback_delays_no_commit_and_loses_only_lines),
        NODE_TEST(test_a_failed_join_stops_the_node),
        NODE_TEST(test_close_ends_the_calls_of_other_threads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
