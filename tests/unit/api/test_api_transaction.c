/* Tests /db/transaction with raw HTTP: the request to the node for each step, what is freed at the
 * end of a transaction, and IDs of other nodes. tests/integration/api/test_transaction_rules.py uses
 * real nodes. */
#include "api_fixture.h"

#include <rq/wire/replay.h>

#define KEY "Idempotency-Key: k\r\n"

static char id[64];

static void begin(const char *query)
{
    char target[100];

    snprintf(target, sizeof(target), "/db/transaction%s", query);
    const char *answer = ask("POST", target, "", "");
    expect_starts(answer, 200, "begin");
    assert_int_equal(sscanf(body_of(answer), "{\"transaction\":\"%40[0-9a-f]\"}", id), 1);
}

static const char *target_of(const char *action)
{
    static char target[128];

    snprintf(target, sizeof(target), "/db/transaction/%s%s", id, action);
    return target;
}

static const char *post(const char *action, const char *headers, const char *body)
{
    return ask("POST", target_of(action), headers, body);
}

/* The node replies to a request, which must be this step. Returns the output. */
static const char *answer(enum wire_step step, struct node_answer a)
{
    node_reply_fn *reply = fake.reply;

    assert_non_null(reply);
    assert_int_equal(fake.last.f.step, step);
    assert_true(step ? fake.last.f.session.own : fake.last.f.kind == WIRE_HTTP);
    fake.reply = NULL;
    a.session.own = true;
    a.reason = a.text;
    reply(fake.reply_ctx, &a);
    return fake_written(&conn);
}

static const struct node_answer open_still = {.in_transaction = true}, done = {0};

static struct wire_cmd asked(void)
{
    struct wire_cmd cmd;

    assert_int_equal(wire_cmd_open(fake.last.f.payload, false, &cmd), 0);
    return cmd;
}

static void begin_writing(void)
{
    begin("");
    post("", "", "[\"DELETE FROM t\"]");
    expect_starts(answer(WIRE_STEP_BEGIN, open_still), 200, "the first statement");
}

static void reconnect(void)
{
    fake_stream_end(&conn);
    fake_connect(&conn);
}

static void test_each_statement_is_sent_once(void **state)
{
    (void)state;
    begin("");
    assert_int_equal(fake.submitted, 0);
    post("", "", "[\"SELECT 1\"]");
    uint64_t number = fake.last.f.transaction;
    expect_has(answer(WIRE_STEP_BEGIN, (struct node_answer){.in_transaction = true,
                                                            .body = slice_str("R[{}]"),
                                                            .session.last_insert_rowid = 7}),
               "{\"results\":[{}]}");
    expect_has(ask("GET", "/status", "", NULL),
               "\"last_statement\":\"SELECT ...\",\"mode\":"
               "\"write\",\"state\":\"writing\",\"statements\":1}");
    post("", "", "[\"DELETE FROM t\"]");
    assert_int_equal(asked().statement_count, 1);
    assert_int_equal(fake.last.f.session.last_insert_rowid, 7);
    (void)answer(WIRE_STEP_CONTINUE, open_still);
    post("/commit?db_timeout=2s", "", "");
    assert_int_equal(asked().statement_count, 0);
    assert_int_equal(fake.last.f.transaction, number);
    assert_int_equal(fake.last.f.db_timeout_ns, 2 * ENV_S_NS);
    assert_string_equal(body_of(answer(WIRE_STEP_COMMIT, done)), "{\"results\":[]}");
    expect_starts(post("/commit", "", ""), 404, "a second commit");
    assert_int_equal(fake.rollbacks, 0);
}

/* A result, and a receipt of zeros. */
static const uint8_t recorded_body[5 + 17] = "R[{}]";
static const struct node_answer recorded = {
    .in_transaction = true, .body = {recorded_body, sizeof(recorded_body)}, .receipt_bytes = 17};
static const struct node_answer suspended = {.rc = ERR_STALE, .outcome = WIRE_OUTCOME_NOT_EXECUTED};

/* Returns the number of steps in the record of the last request. */
static unsigned recorded_steps(void)
{
    struct slice record = asked().record, payload;
    struct wire_session first;
    struct wire_receipt receipt;
    unsigned count = 0;

    assert_true(record.len == 0 || wire_record_open(&record, &first) == 0);
    for (; record.len > 0; count++)
        assert_int_equal(wire_record_next(&record, &payload, &receipt), 0);
    return count;
}

static void begin_recorded(const char *query)
{
    begin(query);
    post("", "", "[\"DELETE FROM t\"]");
    assert_string_equal(body_of(answer(WIRE_STEP_BEGIN, recorded)), "{\"results\":[{}]}");
}

static void test_the_record_is_sent_when_the_leader_needs_it(void **state)
{
    (void)state;
    begin_recorded("");
    post("/commit", KEY, "");
    assert_int_equal(recorded_steps(), 0);
    assert_string_equal(answer(WIRE_STEP_COMMIT, suspended), "");
    assert_int_equal(recorded_steps(), 1);
    assert_true(slice_equal_str(asked().idempotency_key, "k"));
    expect_starts(answer(WIRE_STEP_COMMIT, done), 200, "the second attempt");
    assert_int_equal(api->bytes.transactions, 0);

    begin_recorded("?mode=concurrent");
    post("/commit", "", "");
    assert_int_equal(recorded_steps(), 1);
    expect_starts(answer(WIRE_STEP_COMMIT, suspended), 409, "the leader had the record");

    begin_recorded("?mode=exclusive");
    post("/commit", "", "");
    assert_false(fake.last.f.replay.resumable);
    expect_starts(answer(WIRE_STEP_COMMIT, suspended), 409, "it has no record");
}

static void test_a_lost_step_is_repeated_once_and_a_lost_commit_never(void **state)
{
    static const struct node_answer lost = {.rc = ERR_RESET, .outcome = WIRE_OUTCOME_UNKNOWN};
    (void)state;
    begin_recorded("");
    post("", "", "[\"DELETE FROM t\"]");
    assert_string_equal(answer(WIRE_STEP_CONTINUE, lost), "");
    fake_pass(100);
    assert_int_equal(fake.last.f.replay.serial, 3);
    assert_int_equal(fake.last.f.replay.after, 1);
    expect_starts(answer(WIRE_STEP_CONTINUE, lost), 409, "the second loss");

    begin_recorded("");
    post("/commit", KEY, "");
    expect_starts(answer(WIRE_STEP_COMMIT, lost), 503, "an unknown outcome");
    fake_pass(100);
    assert_null(fake.reply);
}

static void test_the_wait_for_a_leader_ends(void **state)
{
    static const struct node_answer none = {.rc = ERR_NO_LEADER,
                                            .outcome = WIRE_OUTCOME_NOT_EXECUTED};
    (void)state;
    begin_recorded("");
    post("/commit", "", "");
    for (int second = 0; second < 10; second++) {
        assert_string_equal(answer(WIRE_STEP_COMMIT, none), "");
        fake_pass(1000);
    }
    expect_starts(answer(WIRE_STEP_COMMIT, none), 409, "after 10 s");

    begin_recorded("");
    post("/commit", "", "");
    (void)answer(WIRE_STEP_COMMIT, none);
    reconnect();
    fake_pass(100);
    assert_null(fake.reply);
    assert_int_equal(api->transaction_count, 0);
}

static void test_a_deferred_transaction_repeats_its_reads_once(void **state)
{
    (void)state;
    begin("?mode=deferred");
    post("", "", "[\"SELECT 1\"]");
    assert_int_equal(fake.last.f.level, WIRE_LEVEL_LINEARIZABLE);
    const struct wire_seed seed = fake.last.f.replay.seed;
    (void)answer(WIRE_STEP_SNAPSHOT, recorded);
    post("", "", "[\"SELECT 2\",\"SELECT x\"]");
    assert_int_equal(asked().statement_count, 2);
    (void)answer(WIRE_STEP_READ, recorded);
    post("", "", "[\"WITH a AS (SELECT 1) DELETE FROM t\"]");
    assert_string_equal(answer(WIRE_STEP_READ, (struct node_answer){.writes = true}), "");
    assert_int_equal(fake.releases, 1);
    assert_int_equal(asked().statement_count, 1);
    assert_int_equal(recorded_steps(), 2);
    assert_memory_equal(&fake.last.f.replay.seed, &seed, sizeof(seed));
    expect_starts(answer(WIRE_STEP_BEGIN, open_still), 200, "the write");
    assert_int_equal(api->bytes.transactions, 0); /* that step had no receipt */
    post("", "", "[\"SELECT 3\"]");
    assert_int_equal(asked().statement_count, 1);
    (void)answer(WIRE_STEP_CONTINUE, open_still);

    begin("?mode=deferred");
    post("", "", "[\"SELECT 1\",\"INSERT INTO t VALUES(1)\"]"); /* needs no snapshot */
    assert_false(asked().flags & WIRE_CMD_RECORD);
    (void)answer(WIRE_STEP_BEGIN, open_still);
}

static void test_too_many_reads_prevent_only_a_write(void **state)
{
    (void)state;
    begin("?mode=deferred");
    api->bytes.transactions += LIMIT_ALL_RECORD_BYTES;
    post("", "", "[\"SELECT 1\"]");
    expect_starts(answer(WIRE_STEP_SNAPSHOT, recorded), 200, "a read");
    api->bytes.transactions -= LIMIT_ALL_RECORD_BYTES;
    post("", "", "[\"SELECT 2\"]");
    expect_starts(answer(WIRE_STEP_READ, recorded), 200, "a read");
    const char *refusal = post("", "", "[\"DELETE FROM t\"]");
    expect_starts(refusal, 409, "a write");
    expect_has(refusal, "reads are too many");
    assert_int_equal(fake.releases, 1);
}

static void test_mode_read_refuses_writes_and_commits_without_an_entry(void **state)
{
    (void)state;
    expect_starts(ask("POST", "/db/transaction?mode=x", "", ""), 400, "an unknown mode");
    begin("?mode=read");
    expect_has(post("", "", "[\"DELETE FROM t\"]"), "read-only transaction");
    post("", "", "[\"ANALYZE\"]");
    expect_has(answer(WIRE_STEP_SNAPSHOT, (struct node_answer){.writes = true}), "read-only");
    post("", "", "[\"SELECT 1\"]");
    (void)answer(WIRE_STEP_READ, recorded);
    assert_int_equal(api->bytes.transactions, 0);
    expect_starts(post("/commit", KEY, ""), 200, "commit");
    assert_int_equal(fake.submitted, 2);
    assert_int_equal(fake.releases, 1);
}

static void test_after_an_error_all_requests_get_the_reason(void **state)
{
    static const struct node_answer answers[] = {{.rc = ERR_ABORTED, .text = "the reason"},
                                                 {.rc = ERR_RESET, .text = "the reason"},
                                                 {.rc = ERR_SQL, .text = "the reason"}};
    (void)state;
    for (uint32_t i = 0; i < sizeof(answers) / sizeof(answers[0]); i++) {
        begin_writing();
        post("", "", "[\"SELECT 1\"]");
        expect_starts(answer(WIRE_STEP_CONTINUE, answers[i]), 409, "the failed request");
        assert_int_equal(fake.rollbacks, i + 1);
        expect_has(post("", "", "[\"SELECT 1\"]"), "the reason");
        expect_starts(post("/commit", "", ""), 409, "a commit");
        expect_starts(post("/rollback", "", ""), 404, "ended by the commit");
        assert_null(fake.reply);
    }
}

static void test_a_statement_can_roll_back(void **state)
{
    (void)state;
    begin_writing();
    post("", "", "[\"INSERT OR ROLLBACK INTO t VALUES(1)\"]");
    expect_starts(answer(WIRE_STEP_CONTINUE, done), 200, "the statement has its own error");
    expect_starts(post("/commit", "", ""), 409, "a commit");
}

static void test_a_commit_that_fails_on_a_deferred_key_keeps_it_open(void **state)
{
    (void)state;
    begin_writing();
    post("/commit", "", "");
    expect_has(answer(WIRE_STEP_COMMIT, (struct node_answer){.in_transaction = true,
                                                             .body = slice_str("EFOREIGN KEY")}),
               "FOREIGN KEY");
    post("", "", "[\"SELECT 1\"]");
    expect_starts(answer(WIRE_STEP_CONTINUE, open_still), 200, "a further statement");
}

static void test_an_unknown_outcome_is_not_a_409(void **state)
{
    static const struct node_answer lost = {.rc = ERR_LEADERSHIP_LOST};
    (void)state;
    begin_writing();
    post("/commit", "", "");
    expect_starts(answer(WIRE_STEP_COMMIT, lost), 200, "without a key");
    begin_writing();
    post("/commit", KEY, "");
    expect_starts(answer(WIRE_STEP_COMMIT, lost), 503, "with a key");
    post("/commit", KEY, "");
    expect_starts(answer(WIRE_STEP_ROLLBACK, (struct node_answer){.rc = ERR_NO_LEADER}), 503,
                  "repeated without a leader");
}

static void test_the_outcome_decides_what_a_failed_commit_reports(void **state)
{
    (void)state;
    for (enum wire_outcome outcome = 0; outcome <= WIRE_OUTCOME_EXECUTED; outcome++) {
        begin_writing();
        post("/commit", "", "");
        expect_starts(
            answer(WIRE_STEP_COMMIT, (struct node_answer){.rc = ERR_TIMEOUT, .outcome = outcome}),
            outcome == WIRE_OUTCOME_UNKNOWN || outcome == WIRE_OUTCOME_EXECUTED ? 200 : 409,
            "the same error");
    }
}

static void test_every_end_frees_the_writer(void **state)
{
    int stops = 0;
    (void)state;
    begin_writing();
    expect_starts(post("/rollback", "", ""), 200, "rollback");
    assert_int_equal(fake.rollbacks, 1);
    assert_int_equal(fake.last_rollback.f.transaction, fake.last.f.transaction);
    expect_starts(post("/rollback", "", ""), 404, "a second rollback");

    begin_writing();
    expect_starts(ask("DELETE", target_of(""), "", NULL), 200, "an operator");
    assert_int_equal(fake.rollbacks, 2);

    begin_writing();
    fake_pass(LIMIT_TRANSACTION_IDLE_MS - 1);
    expect_starts(post("", "", "7"), 400, "a bad body");
    fake_pass(LIMIT_TRANSACTION_IDLE_MS - 1);
    assert_int_equal(fake.rollbacks, 2);
    fake_pass(1);
    assert_int_equal(fake.rollbacks, 3);
    expect_starts(post("/commit", "", ""), 404, "it was idle");

    begin("");
    post("", "", "[\"SELECT 1\"]");
    reconnect(); /* while it waits for the writer */
    assert_int_equal(fake.forgotten, 1);
    assert_int_equal(fake.rollbacks, 4);

    begin_writing();
    api_stop(api, 1000, fixture_stopped, &stops);
    fake_pass(1000);
    fake_turn();
    assert_int_equal(stops, 1);
    assert_int_equal(fake.rollbacks, 5);
}

static void test_an_operator_ends_a_transaction_that_waits(void **state)
{
    struct fake_stream other;
    char request[200];
    (void)state;
    begin("");
    post("", "", "[\"SELECT 1\"]");
    fake_connect(&other);
    snprintf(request, sizeof(request), "DELETE %s HTTP/1.1\r\nHost: h\r\n\r\n", target_of(""));
    fake_send(&other, request);
    expect_starts(fake_written(&other), 200, "DELETE");
    assert_int_equal(fake.rollbacks, 1);
    expect_starts(answer(WIRE_STEP_BEGIN, open_still), 409, "the pending request");
    fake_stream_end(&other);
}

static void test_limits(void **state)
{
    (void)state;
    api->transactions =
        (struct api_transaction_config){.idle_ms = 10000, .age_ms = 5000, .open_max = 1};
    begin_writing();
    expect_starts(ask("POST", "/db/transaction", "", ""), 503, "one more");
    fake_pass(5000);
    expect_has(post("", "", "[\"SELECT 1\"]"), "open for too long");
    assert_int_equal(fake.rollbacks, 1);
    expect_starts(post("/commit", "", ""), 409, "a commit that is too late");
    begin("");
    fake_pass(9000);
    expect_starts(post("", "", "[\"SELECT 1\"]"), 409, "a request that does not extend it");
    fake_pass(9000);
    assert_int_equal(api->transaction_count, 0);
}

/* ---- repeated commits, and IDs of other nodes ------------------------------------------------ */

/* ROLLBACK comes first, so that the answer stays true if the first COMMIT arrives later. */
static const char *outcome_is(struct node_answer a)
{
    assert_string_equal(answer(WIRE_STEP_ROLLBACK, done), "");
    assert_true(slice_equal_str(asked().idempotency_key, "k"));
    return answer(WIRE_STEP_COMMIT, a);
}

static void test_a_commit_with_a_key_can_be_repeated(void **state)
{
    (void)state;
    begin_writing();
    post("/commit", KEY, "");
    uint64_t number = fake.last.f.transaction;
    reconnect();
    assert_int_equal(api->transaction_count, 0);
    post("/commit", KEY, "");
    expect_starts(outcome_is(done), 200, "it was committed");
    assert_int_equal(fake.last.f.transaction, number);
    id[8] ^= 1; /* the node has restarted */
    expect_has(post("", "", "[\"SELECT 1\"]"), "has restarted");
    post("/commit", KEY, "");
    expect_starts(outcome_is((struct node_answer){.rc = ERR_ABORTED}), 409, "it was not");
}

static void id_of_another_node(void)
{
    strcpy(id, "1111111122223333444444440000004444444444");
}

static void test_a_request_is_relayed_to_the_node_of_its_id(void **state)
{
    (void)state;
    id_of_another_node();
    assert_string_equal(post("/commit?pretty", KEY "Authorization: Bearer t\r\n", "[]"), "");
    char request[500];
    snprintf(request, sizeof(request), "%.*s", (int)fake.last.f.payload.len,
             fake.last.f.payload.data);
    assert_int_equal(fake.last.address, 0x11111111);
    expect_has(request, "4444/commit?pretty HTTP/1.1\r\n");
    expect_has(request, "\r\n" KEY "Authorization: Bearer t\r\n");
    assert_string_equal(body_of(request), "[]");
    fake_reply(0, "HTTP/1.1 409 Conflict\r\nConnection: close\r\nContent-Type: a/b\r\n"
                  "Idempotency-Replayed: true\r\nContent-Length: 2\r\n\r\n{}");
    const char *response = fake_written(&conn);
    expect_starts(response, 409, "the status of the other node");
    expect_has(response, "Content-Type: a/b\r\nIdempotency-Replayed: true\r\n");
    expect_lacks(response, "Connection:");
    assert_string_equal(body_of(response), "{}");
    assert_int_equal(fake.submitted, 1);
}

static void test_a_disconnect_reaches_the_other_node(void **state)
{
    (void)state;
    id_of_another_node();
    post("", "", "[\"SELECT 1\"]");
    fake_hang_up(&conn, ERR_EOF);
    fake_pass(1000);
    assert_int_equal(fake.canceled, 1);
}

static void test_errors_name_the_other_node(void **state)
{
    (void)state;
    id_of_another_node();
    post("", "", "[\"SELECT 1\"]");
    fake_reply(0, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{");
    expect_has(fake_written(&conn), "may have been executed");
    post("/commit", KEY, "");
    fake_reply(ERR_RESET, NULL);
    expect_starts(outcome_is(done), 200, "a lost commit with a key");
    struct node_answer unsent = {.rc = ERR_UNREACHABLE, .outcome = WIRE_OUTCOME_NOT_EXECUTED};
    post("/commit", "", "");
    expect_starts(answer(WIRE_STEP_NONE, unsent), 503, "it is not connected");
    post("/commit", KEY, "");
    (void)answer(WIRE_STEP_NONE, unsent);
    expect_starts(outcome_is(done), 200, "a commit with a key");
    unsent.rc = ERR_NOT_FOUND;
    post("", "", "[\"SELECT 1\"]");
    expect_starts(answer(WIRE_STEP_NONE, unsent), 404, "it was removed");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_each_statement_is_sent_once),
        TEST(test_a_deferred_transaction_repeats_its_reads_once),
        TEST(test_the_record_is_sent_when_the_leader_needs_it),
        TEST(test_a_lost_step_is_repeated_once_and_a_lost_commit_never),
        TEST(test_the_wait_for_a_leader_ends),
        TEST(test_too_many_reads_prevent_only_a_write),
        TEST(test_mode_read_refuses_writes_and_commits_without_an_entry),
        TEST(test_after_an_error_all_requests_get_the_reason),
        TEST(test_a_statement_can_roll_back),
        TEST(test_a_commit_that_fails_on_a_deferred_key_keeps_it_open),
        TEST(test_an_unknown_outcome_is_not_a_409),
        TEST(test_the_outcome_decides_what_a_failed_commit_reports),
        TEST(test_every_end_frees_the_writer),
        TEST(test_an_operator_ends_a_transaction_that_waits),
        TEST(test_limits),
        TEST(test_a_commit_with_a_key_can_be_repeated),
        TEST(test_a_request_is_relayed_to_the_node_of_its_id),
        TEST(test_a_disconnect_reaches_the_other_node),
        TEST(test_errors_name_the_other_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
