/* test_call.c — client_pages_call, and client_http_run_while with servers that never respond. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <netinet/in.h>
#include <rq/client_http.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

static const struct client_pages_config config = {
    .node_count = 2, .cache_pages = CLIENT_PAGES_CACHE_PAGES_MIN, .timeout_ns = 100};
static const uint8_t numbers[] = {2, 0, 0, 0, 3, 0, 0, 0};

static int reply(struct client_pages *r, uint8_t flags, uint64_t index, struct slice list)
{
    struct buf body;

    buf_init(&body, 1024);
    wire_pages_reply_put(
        &body, &(struct wire_pages_reply){.flags = flags, .version = {1, 0, index, index, 5}});
    assert_int_equal(buf_append_slice(&body, list), 0);
    int rc = client_pages_replied(r, 0, 200, WIRE_OUTCOME_UNKNOWN, buf_slice(&body));
    buf_fini(&body);
    return rc;
}

static void test_a_call_leaves_snapshot_and_writer(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);
    struct wire_pages_request q = {.operation = WIRE_PAGES_READ, .version = {1, 0, 3, 3, 5}}, sent;

    (void)state;
    client_pages_version_set(r, &q.version);
    assert_int_equal(client_pages_begin(r, 0, true), CLIENT_PAGES_PENDING);
    assert_int_equal(reply(r, 0, 4, slice_of(numbers, 8)), 0);
    q.list = client_pages_reply(r)->list;
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_int_equal(client_pages_replied(r, 0, 503, WIRE_OUTCOME_UNKNOWN, slice_str("later")),
                     CLIENT_PAGES_PENDING);
    assert_int_equal(wire_pages_request_get(client_pages_request(r)->body, &sent), 0);
    assert_true(sent.version.index == 3);
    assert_true(slice_equal(sent.list, slice_of(numbers, 8)));
    assert_int_equal(reply(r, 0, 3, slice_of(numbers, 0)), 0);
    assert_int_equal(client_pages_reply(r)->list.len, 0);
    assert_int_equal(client_pages_version(r)->index, 4);
    assert_int_equal(client_pages_lock(r, 0), 0);
    client_pages_destroy(r);
}

static uint64_t transaction_sent(const struct client_pages *r)
{
    struct wire_pages_request sent;

    assert_int_equal(wire_pages_request_get(client_pages_request(r)->body, &sent), 0);
    return sent.transaction;
}

static void test_the_leader_can_tell_the_attempts_of_a_lock_from_other_clients(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_begin(r, 0, true), CLIENT_PAGES_PENDING);
    const uint64_t first = transaction_sent(r);
    for (int i = 0; i < 3; i++) {
        const uint64_t earlier = transaction_sent(r);
        assert_int_equal(
            client_pages_attempt_failed(r, 0, WIRE_PAGES_NO_RESPONSE, WIRE_OUTCOME_UNKNOWN, ""),
            CLIENT_PAGES_PENDING);
        assert_true(wire_pages_same_client(transaction_sent(r), first));
        /* The HOLD at the failed node must not end this attempt. */
        assert_int_not_equal(wire_pages_hold_id(transaction_sent(r)), wire_pages_hold_id(earlier));
        assert_false(client_pages_request(r)->waits);
    }
    assert_int_equal(
        client_pages_attempt_failed(r, 0, WIRE_PAGES_WRITER_BUSY, WIRE_OUTCOME_ROLLED_BACK, ""),
        CLIENT_PAGES_PENDING);
    assert_true(client_pages_request(r)->waits);
    client_pages_forked(r, 2);
    assert_int_equal(client_pages_begin(r, 0, true), CLIENT_PAGES_PENDING);
    assert_false(wire_pages_same_client(transaction_sent(r), first));
    client_pages_destroy(r);
}

static void test_the_changes_of_a_repeated_sync_add_up(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_begin(r, 0, false), CLIENT_PAGES_PENDING);
    assert_int_equal(reply(r, WIRE_PAGES_VERSIONS_BEGUN, 4, slice_of(numbers, 4)),
                     CLIENT_PAGES_PENDING);
    assert_int_equal(reply(r, 0, 5, slice_of(numbers + 4, 4)), 0);
    assert_true(slice_equal(client_pages_reply(r)->list, slice_of(numbers, 8)));
    client_pages_destroy(r);
}

static void test_the_next_operation_leaves_a_node_that_has_failed(void **state)
{
    const struct wire_pages_request q = {.operation = WIRE_PAGES_SYNC};
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_int_equal(
        client_pages_replied(r, config.timeout_ns, 503, WIRE_OUTCOME_UNKNOWN, slice_str("")),
        CLIENT_PAGES_PENDING);
    assert_int_equal(
        client_pages_replied(r, config.timeout_ns, 503, WIRE_OUTCOME_UNKNOWN, slice_str("")),
        ERR_UNREACHABLE);
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_true(client_pages_request(r)->other_node);
    assert_int_equal(client_pages_replied(r, 0, 404, WIRE_OUTCOME_UNKNOWN, slice_str("Not Found")),
                     CLIENT_PAGES_PENDING);
    assert_int_equal(client_pages_replied(r, 0, 404, WIRE_OUTCOME_UNKNOWN, slice_str("Not Found")),
                     ERR_PROTOCOL);
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_true(client_pages_request(r)->other_node);
    assert_int_equal(reply(r, 0, 3, slice_of(numbers, 0)), 0);
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_false(client_pages_request(r)->other_node);
    client_pages_destroy(r);
}

static int refuse(struct client_pages *r, enum wire_pages_result result)
{
    uint8_t body[] = "..reason";

    wire_pages_failure_head(body, result);
    return client_pages_replied(r, 0, wire_pages_status(result), WIRE_OUTCOME_UNKNOWN,
                                slice_of(body, sizeof(body) - 1));
}

static void test_all_nodes_are_asked_for_a_database_that_is_not_restored(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_begin(r, 0, false), CLIENT_PAGES_PENDING);
    assert_int_equal(refuse(r, WIRE_PAGES_NOT_RESTORED), CLIENT_PAGES_PENDING);
    assert_true(client_pages_request(r)->other_node);
    assert_int_equal(refuse(r, WIRE_PAGES_NOT_RESTORED), ERR_NOT_RESTORED);
    client_pages_destroy(r);
}

static void test_status_409_of_a_proxy_is_no_conflict(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_begin(r, 0, false), CLIENT_PAGES_PENDING);
    assert_int_equal(client_pages_replied(r, 0, 409, WIRE_OUTCOME_UNKNOWN, slice_str("Conflict")),
                     ERR_PROTOCOL);
    client_pages_destroy(r);
}

static void test_the_result_decides_about_a_repetition(void **state)
{
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_begin(r, 0, false), CLIENT_PAGES_PENDING);
    assert_int_equal(refuse(r, WIRE_PAGES_UNAVAILABLE), CLIENT_PAGES_PENDING);
    assert_int_equal(refuse(r, WIRE_PAGES_NOT_RESTORED), ERR_NOT_RESTORED); /* the same status */
    assert_string_equal(client_pages_error(r), "reason");
    client_pages_destroy(r);
}

static void test_only_a_node_can_deny_that_a_database_exists(void **state)
{
    const struct wire_pages_request q = {.operation = WIRE_PAGES_WAIT};
    const struct slice of_proxy = slice_str("the database was dropped");
    struct client_pages *r = client_pages_create(&config, 1);

    (void)state;
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_int_equal(client_pages_replied(r, 0, 404, WIRE_OUTCOME_UNKNOWN, of_proxy),
                     CLIENT_PAGES_PENDING);
    assert_int_equal(client_pages_replied(r, 0, 404, WIRE_OUTCOME_UNKNOWN, of_proxy), ERR_PROTOCOL);
    assert_int_equal(client_pages_call(r, 0, &q), CLIENT_PAGES_PENDING);
    assert_int_equal(refuse(r, WIRE_PAGES_NO_DATABASE), ERR_NO_DATABASE);
    assert_int_equal(client_pages_begin(r, 0, true), CLIENT_PAGES_PENDING);
    assert_int_equal(refuse(r, WIRE_PAGES_NO_DATABASE), ERR_NO_DATABASE);
    client_pages_destroy(r);
}

static bool count_down(void *argument)
{
    int *left = argument;

    assert_true(*left > 0);
    return --*left > 0;
}

static void test_each_wait_ends_when_the_caller_gives_up(void **state)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);
    socklen_t len = sizeof(address);
    struct client_http *l;
    struct err_text why;
    char url[64];

    (void)state;
    assert_true(fd >= 0);
    assert_true(bind(fd, (struct sockaddr *)&address, len) == 0);
    assert_true(listen(fd, 8) == 0);
    assert_true(getsockname(fd, (struct sockaddr *)&address, &len) == 0);
    (void)snprintf(url, sizeof(url), "http://127.0.0.1:%u", ntohs(address.sin_port));
    assert_int_equal(
        client_http_create(&(struct client_http_options){.url = url, .timeout = "1ms"}, &l, &why),
        0);
    for (int writes = 0; writes < 2; writes++) {
        int left = 3, rc = client_pages_begin(client_http_pages(l), client_http_now_ns(), writes);
        assert_int_equal(client_http_run_while(l, rc, count_down, &left), ERR_BUSY);
        assert_int_equal(left, 0);
    }
    client_http_destroy(l);
    (void)close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_call_leaves_snapshot_and_writer),
        cmocka_unit_test(test_the_leader_can_tell_the_attempts_of_a_lock_from_other_clients),
        cmocka_unit_test(test_the_changes_of_a_repeated_sync_add_up),
        cmocka_unit_test(test_the_next_operation_leaves_a_node_that_has_failed),
        cmocka_unit_test(test_all_nodes_are_asked_for_a_database_that_is_not_restored),
        cmocka_unit_test(test_status_409_of_a_proxy_is_no_conflict),
        cmocka_unit_test(test_the_result_decides_about_a_repetition),
        cmocka_unit_test(test_only_a_node_can_deny_that_a_database_exists),
        cmocka_unit_test(test_each_wait_ends_when_the_caller_gives_up),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
