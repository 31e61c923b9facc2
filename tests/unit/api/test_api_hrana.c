/* Tests the endpoints for libSQL clients with raw HTTP: the requests to the node, the conversion of
 * its records into a response, and the lifecycle of a stream. Tests with real clients are in
 * tests/clients/. */
#include "api_fixture.h"

#include <rq/util/endian.h>

static struct buf records;

static void record(char kind, const void *head, size_t head_len, const char *text)
{
    uint8_t len[4];

    put_u32(len, (uint32_t)(head_len + strlen(text)));
    buf_append_byte(&records, (uint8_t)kind);
    buf_append(&records, len, sizeof(len));
    buf_append(&records, head, head_len);
    buf_append_str(&records, text);
}

static void records_begin(void)
{
    buf_init(&records, 100 * 1024 * 1024);
    buf_append_byte(&records, API_BODY_HRANA);
}

static void done(int64_t changes, int64_t rowid)
{
    uint8_t counts[16];

    put_u64(counts, (uint64_t)changes);
    put_u64(counts + 8, (uint64_t)rowid);
    record('D', counts, sizeof(counts), "");
}

static void failed(uint32_t code, const char *text)
{
    uint8_t head[4];

    put_u32(head, code);
    record('X', head, sizeof(head), text);
}

/* The node answers with the records. */
static void reply(bool more)
{
    const struct node_answer a = {.more = more, .body = buf_slice(&records), .served_by = "h:4001"};

    assert_non_null(fake.reply);
    fake.part_out = more;
    fake.reply(fake.reply_ctx, &a);
    buf_fini(&records);
}

static const char *post(const char *path, const char *body)
{
    return ask("POST", path, "", body);
}

#define EXECUTE(sql) "{\"type\":\"execute\",\"stmt\":{\"sql\":\"" sql "\"}}"
#define CLOSE "{\"type\":\"close\"}"
#define RESULT(cols, rows, count, id)                                                              \
    "{\"cols\":" cols ",\"rows\":" rows ",\"affected_row_count\":" #count                          \
    ",\"last_insert_rowid\":" #id "}"
#define EXECUTED(result)                                                                           \
    "{\"type\":\"ok\",\"response\":{\"type\":\"execute\",\"result\":" result "}}"
#define CLOSED "{\"type\":\"ok\",\"response\":{\"type\":\"close\"}}"

static void test_requests_run_one_after_the_other(void **state)
{
    (void)state;
    post("/v2/pipeline", "{\"requests\":[" EXECUTE("INSERT INTO t VALUES(1)") "," EXECUTE(
                             "SELECT 1") "," CLOSE "]}");
    assert_int_equal(fake.submitted, 1);
    assert_int_equal(fake.last.f.kind, WIRE_EXECUTE);
    records_begin();
    done(1, 7);
    reply(false);
    assert_int_equal(fake.submitted, 2);
    assert_int_equal(fake.last.f.kind, WIRE_QUERY);
    assert_int_equal(fake.last.f.level, WIRE_LEVEL_LINEARIZABLE);
    records_begin();
    record('C', "", 0, "[1]");
    record('R', "", 0, "[2]");
    reply(true); /* a large result comes in parts */
    assert_int_equal(fake.pulled, 1);
    records_begin();
    record('R', "", 0, "[3]");
    done(0, 0); /* only an INSERT has a rowid */
    reply(false);
    const char *answer = fake_written(&conn);
    expect_starts(answer, 200, "pipeline");
    expect_has(answer, "\r\nContent-Type: application/json\r\n");
    assert_string_equal(
        body_of(answer),
        "{\"baton\":null,\"base_url\":null,\"results\":[" EXECUTED(RESULT(
            "[]", "[]", 1, "7")) "," EXECUTED(RESULT("[1]", "[[2],[3]]", 0, null)) "," CLOSED "]}");
}

/* What was written of the result is taken back; the next request is executed. */
static void test_a_failure_is_a_result(void **state)
{
    (void)state;
    post("/v3/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," CLOSE "]}");
    records_begin();
    record('C', "", 0, "[1]");
    record('R', "", 0, "[2]");
    failed(2067, "UNIQUE constraint failed: t.n");
    reply(false);
    assert_string_equal(
        body_of(fake_written(&conn)),
        "{\"baton\":null,\"base_url\":null,\"results\":[{\"type\":\"error\","
        "\"error\":{\"message\":\"SQLite error: "
        "UNIQUE constraint failed: t.n\",\"code\":\"SQLITE_CONSTRAINT\",\"extended_code\":"
        "\"SQLITE_CONSTRAINT_UNIQUE\"}}," CLOSED "]}");
    post("/v3/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," CLOSE "]}");
    fake_reply(ERR_NO_LEADER, NULL);
    expect_has(
        fake_written(&conn),
        "{\"type\":\"error\",\"error\":{\"message\":\"leader not found\",\"code\":\"NO_LEADER\"}}");
    post("/v3/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," CLOSE "]}");
    fake_reply(0, "R[]"); /* an older leader */
    expect_has(fake_written(&conn), "\"code\":\"VERSION\"");
}

static const char transaction[] =
    "{\"requests\":[{\"type\":\"batch\",\"batch\":{\"steps\":[{\"stmt\":{\"sql\":\"BEGIN\"}},"
    "{\"condition\":{\"type\":\"ok\",\"step\":0},\"stmt\":{\"sql\":\"INSERT INTO t VALUES(1)\"}},"
    "{\"condition\":{\"type\":\"ok\",\"step\":1},\"stmt\":{\"sql\":\"INSERT INTO t VALUES(2)\"}},"
    "{\"condition\":{\"type\":\"ok\",\"step\":2},\"stmt\":{\"sql\":\"COMMIT\"}},"
    "{\"condition\":{\"type\":\"not\",\"cond\":{\"type\":\"ok\",\"step\":3}},\"stmt\":{\"sql\":"
    "\"ROLLBACK\"}}]}}," CLOSE "]}";
#define EMPTY RESULT("[]", "[]", 0, null)

static void test_a_transaction_is_one_entry(void **state)
{
    (void)state;
    post("/v2/pipeline", transaction);
    assert_int_equal(fake.submitted, 1);
    records_begin();
    done(1, 1);
    done(1, 2);
    reply(false);
    assert_int_equal(fake.submitted, 1);
    expect_has(fake_written(&conn),
               "{\"step_results\":[" EMPTY
               "," RESULT("[]", "[]", 1, "1") "," RESULT("[]", "[]", 1, "2") "," RESULT(
                   "[]", "[]", 0, null) ",null],\"step_errors\":[null,null,null,null,null]}");
}

static void test_a_failed_transaction_is_rolled_back(void **state)
{
    (void)state;
    post("/v2/pipeline", transaction);
    records_begin();
    failed(1, "no such table: t");
    reply(false);
    expect_has(fake_written(&conn), "{\"step_results\":[" EMPTY ",null,null,null," EMPTY
                                    "],\"step_errors\":[null,{\"message\":\"SQLite error: no such "
                                    "table: t\",\"code\":\"SQLITE_UNKNOWN\"}"
                                    ",null,null,null]}");
    post("/v2/pipeline", transaction);
    fake_reply(ERR_SQL, "execute timeout");
    expect_has(fake_written(&conn), "{\"step_results\":[null,null,null,null," EMPTY
                                    "],\"step_errors\":[{\"message\":\"execute "
                                    "timeout\",\"code\":\"SQL\"},null,null,null,null]}");
}

static void test_a_cursor_has_lines(void **state)
{
    (void)state;
    post("/v3/cursor", "{\"batch\":{\"steps\":[{\"stmt\":{\"sql\":\"SELECT "
                       "1\"}},{\"stmt\":{\"sql\":\"SELECT 2\"}}]}}");
    records_begin();
    record('C', "", 0, "[1]");
    record('R', "", 0, "[2]");
    done(0, 0);
    reply(false);
    records_begin();
    failed(1, "bad");
    reply(false);
    expect_has(fake_written(&conn),
               "\",\"base_url\":null}\n{\"type\":\"step_begin\",\"step\":0,\"cols\":[1]}\n{"
               "\"type\":\"row\",\"row\":[2]}\n"
               "{\"type\":\"step_end\",\"affected_row_count\":0,\"last_insert_rowid\":null}\n"
               "{\"type\":\"step_error\",\"step\":1,\"error\":{\"message\":\"SQLite error: "
               "bad\",\"code\":\"SQLITE_UNKNOWN\"}}\n");
}

static void baton_find(const char *answer, char baton[80])
{
    const char *at = strstr(answer, "{\"baton\":\"");
    assert_non_null(at);
    assert_int_equal(sscanf(at, "{\"baton\":\"%79[0-9a-fs]\"", baton), 1);
}

static const char *with_baton(const char *baton, const char *requests)
{
    char body[400];

    snprintf(body, sizeof(body), "{\"baton\":\"%s\",\"requests\":[%s]}", baton, requests);
    return post("/v2/pipeline", body);
}

#define STORE "{\"type\":\"store_sql\",\"sql_id\":3,\"sql\":\"SELECT 3\"}"
#define STORED "{\"type\":\"execute\",\"stmt\":{\"sql_id\":3}}"

static void test_a_stream_keeps_its_texts(void **state)
{
    char baton[80], other[80];
    (void)state;
    baton_find(post("/v2/pipeline", "{\"requests\":[" STORE "," STORE "]}"), baton);
    baton_find(post("/v2/pipeline", "{\"requests\":[]}"), other);
    expect_has(with_baton(other, STORED), "\"code\":\"SQL_NOT_FOUND\"");
    with_baton(baton, STORED "," CLOSE);
    records_begin();
    done(0, 0);
    reply(false);
    expect_has(fake_written(&conn), EXECUTED(EMPTY));
    expect_has(with_baton(baton, CLOSE), "\"code\":\"STREAM_EXPIRED\""); /* used */
}

static void test_an_idle_stream_with_state_ends(void **state)
{
    char baton[80];
    (void)state;
    baton_find(post("/v2/pipeline", "{\"requests\":[" STORE "]}"), baton);
    fake_pass(LIMIT_STREAM_IDLE_MS - 1000);
    baton_find(with_baton(baton, ""), baton);
    fake_pass(LIMIT_STREAM_IDLE_MS - 1000);
    baton_find(with_baton(baton, ""), baton);
    fake_pass(LIMIT_STREAM_IDLE_MS);
    const char *answer = with_baton(baton, "");
    expect_starts(answer, 400, "an expired baton");
    expect_has(answer, "\r\nContent-Type: application/json\r\n");
    assert_string_equal(
        body_of(answer),
        "{\"message\":\"The stream has expired due to inactivity\",\"code\":\"STREAM_EXPIRED\","
        "\"error\":\"The stream has expired due to inactivity\"}");
    expect_starts(with_baton("zzzzzzzz", ""), 400, "no baton");
    expect_starts(with_baton("zzzzzzzz00000000000000040000000000000004", ""), 400, "no number");
}

static void test_an_invalid_request_is_refused(void **state)
{
    (void)state;
    const char *answer = post("/v2/pipeline", "{\"requests\":7}");
    expect_starts(answer, 400, "no array");
    expect_has(answer, "\"error\":\"requests must be an array\"");
    expect_starts(ask("GET", "/v2", "", NULL), 200, "version 2");
    expect_starts(ask("GET", "/v3", "", NULL), 200, "version 3");
    expect_starts(ask("GET", "/v3-protobuf", "", NULL), 404, "Protobuf");
    expect_has(
        post("/v2/pipeline", "{\"requests\":[" EXECUTE("COMMIT") "," EXECUTE("RELEASE a") "]}"),
        "no transaction is active");
    assert_int_equal(fake.submitted, 0);
}

/* ---- transactions over several requests ------------------------------------------------------ */

#define PIPELINE(requests) post("/v3/pipeline", "{\"requests\":[" requests "]}")
#define AUTOCOMMIT "{\"type\":\"get_autocommit\"}"

/* The node replies to a request, which must be this step, with the records so far. */
static void step_replied(enum wire_step step, struct node_answer a)
{
    node_reply_fn *pending = fake.reply;

    assert_non_null(pending);
    assert_int_equal(fake.last.f.step, step);
    fake.reply = NULL;
    if (a.rc == 0 && step >= WIRE_STEP_SNAPSHOT) { /* only a leader reads a receipt */
        assert_int_equal(buf_append_byte(&records, 0), 0);
        a.receipt_bytes = 1;
    }
    a.body = buf_slice(&records);
    a.session.own = true;
    pending(fake.reply_ctx, &a);
    buf_fini(&records);
}

static void step_succeeded(enum wire_step step)
{
    records_begin();
    if (step != WIRE_STEP_COMMIT)
        done(0, 0);
    step_replied(step, (struct node_answer){.in_transaction = step != WIRE_STEP_COMMIT});
}

static void step_failed_with(enum wire_step step, int rc)
{
    records_begin();
    step_replied(step,
                 (struct node_answer){.rc = rc, .reason = "the reason", .text = "the reason"});
}

static void test_a_stream_has_its_own_session(void **state)
{
    char baton[80];
    (void)state;
    PIPELINE(EXECUTE("PRAGMA foreign_keys=off"));
    assert_true(fake.last.f.session.own);
    records_begin();
    done(0, 0);
    step_replied(WIRE_STEP_NONE, (struct node_answer){.session.settings = 5});
    baton_find(fake_written(&conn), baton);
    with_baton(baton, EXECUTE("SELECT 1"));
    assert_int_equal(fake.last.f.session.settings, 5);
    step_succeeded(WIRE_STEP_NONE);
    PIPELINE(EXECUTE("SELECT 1"));
    assert_int_equal(fake.last.f.session.settings, WIRE_SETTING_FOREIGN_KEYS);
}

static void test_a_concurrent_transaction_may_pause_longer(void **state)
{
    (void)state;
    PIPELINE(EXECUTE("BEGIN CONCURRENT"));
    fake_pass(LIMIT_TRANSACTION_IDLE_MS - 1);
    assert_int_equal(api->transaction_count, 1);
    fake_pass(1);
    assert_int_equal(api->transaction_count, 0);
}

static void test_after_an_abort_nothing_runs_until_rollback(void **state)
{
    char baton[80];
    (void)state;
    PIPELINE(EXECUTE("BEGIN IMMEDIATE") "," EXECUTE("SELECT 1") "," EXECUTE(
        "DELETE FROM t") "," EXECUTE("COMMIT") "," AUTOCOMMIT);
    step_failed_with(WIRE_STEP_BEGIN, ERR_TIMEOUT);
    const char *answer = fake_written(&conn);
    expect_has(answer, "the reason\",\"code\":\"SQLITE_BUSY\"}},{\"type\":\"ok\"");
    expect_has(answer, "\"is_autocommit\":false");
    baton_find(answer, baton);
    expect_has(with_baton(baton, EXECUTE("ROLLBACK") "," AUTOCOMMIT), "\"is_autocommit\":true");
    assert_int_equal(fake.submitted, 1);
    assert_int_equal(fake.rollbacks, 1);
}

static void test_a_statement_that_rolls_back_restores_autocommit(void **state)
{
    (void)state;
    PIPELINE(EXECUTE("BEGIN") "," EXECUTE("INSERT OR ROLLBACK INTO t VALUES(1)") "," AUTOCOMMIT);
    records_begin();
    failed(19, "UNIQUE");
    step_replied(WIRE_STEP_BEGIN, (struct node_answer){0});
    expect_has(fake_written(&conn), "\"is_autocommit\":true");
}

static void test_a_commit_that_fails_on_a_deferred_key_can_be_repeated(void **state)
{
    (void)state;
    PIPELINE(EXECUTE("BEGIN") "," EXECUTE("DELETE FROM t") "," EXECUTE("COMMIT") "," EXECUTE(
        "END") "," AUTOCOMMIT);
    step_succeeded(WIRE_STEP_BEGIN);
    records_begin();
    record('Q', "\023\003\0\0", 4, "FOREIGN KEY");
    step_replied(WIRE_STEP_COMMIT, (struct node_answer){.in_transaction = true});
    step_succeeded(WIRE_STEP_COMMIT);
    const char *answer = fake_written(&conn);
    expect_has(answer, "\"SQLITE_CONSTRAINT_FOREIGNKEY\"}}," EXECUTED(EMPTY));
    expect_has(answer, "\"is_autocommit\":true");
    assert_int_equal(fake.rollbacks, 0);
}

static void test_begin_replaces_a_transaction_only_after_its_commit_has_failed(void **state)
{
    char baton[80];

    (void)state;
    PIPELINE(
        EXECUTE("BEGIN") "," EXECUTE("DELETE FROM t") "," EXECUTE("BEGIN") "," EXECUTE("COMMIT"));
    step_failed_with(WIRE_STEP_BEGIN, ERR_TIMEOUT);
    const char *answer = fake_written(&conn);
    expect_has(answer, "within a transaction");
    baton_find(answer, baton);
    answer = with_baton(baton, EXECUTE("DELETE FROM t"));
    expect_has(answer, "SQLITE_BUSY");
    baton_find(answer, baton);
    answer = with_baton(baton, EXECUTE("BEGIN"));
    expect_lacks(answer, "error");
    baton_find(answer, baton);
    expect_has(with_baton(baton, EXECUTE("BEGIN")), "within a transaction");
    assert_int_equal(fake.submitted, 1);
}

static void test_a_client_is_not_told_to_repeat_after_an_unknown_outcome(void **state)
{
    (void)state;
    PIPELINE(
        EXECUTE("BEGIN") "," EXECUTE("DELETE FROM t") "," EXECUTE("COMMIT") "," EXECUTE("COMMIT"));
    step_succeeded(WIRE_STEP_BEGIN);
    step_failed_with(WIRE_STEP_COMMIT, ERR_LEADERSHIP_LOST);
    const char *answer = fake_written(&conn);
    expect_has(answer, "OUTCOME_UNKNOWN");
    expect_lacks(answer, "SQLITE_BUSY");
}

#define SEQUENCE(sql) "{\"type\":\"sequence\",\"sql\":\"" sql "\"}"

static void test_the_release_of_the_first_savepoint_commits(void **state)
{
    (void)state;
    PIPELINE(SEQUENCE("SAVEPOINT a; DELETE FROM t; SAVEPOINT b; SAVEPOINT A; RELEASE a; "
                      "SAVEPOINT a; ROLLBACK TO b; RELEASE [a]") "," AUTOCOMMIT);
    step_succeeded(WIRE_STEP_SNAPSHOT);
    step_succeeded(WIRE_STEP_BEGIN);
    for (int i = 0; i < 5; i++)
        step_succeeded(WIRE_STEP_CONTINUE);
    step_succeeded(WIRE_STEP_COMMIT);
    expect_has(fake_written(&conn), "\"is_autocommit\":true");
    PIPELINE(EXECUTE("SAVEPOINT a") "," AUTOCOMMIT);
    step_failed_with(WIRE_STEP_SNAPSHOT, ERR_TIMEOUT);
    expect_has(fake_written(&conn), "\"is_autocommit\":true");
}

static void test_a_sequence_ends_at_its_first_error(void **state)
{
    (void)state;
    PIPELINE(SEQUENCE("BEGIN; DELETE FROM x; COMMIT") "," AUTOCOMMIT "," CLOSE);
    records_begin();
    failed(1, "no such table: x");
    step_replied(WIRE_STEP_BEGIN, (struct node_answer){.in_transaction = true});
    expect_has(fake_written(&conn), "\"is_autocommit\":false");
    assert_int_equal(fake.rollbacks, 1); /* by `close` */
}

static void test_a_baton_of_another_node_is_relayed(void **state)
{
    (void)state;
    fake.submit_rc = ERR_NOT_OPEN;
    const char *answer = with_baton("1111111122223333444444444444444444444444", "");
    expect_starts(answer, 503, "its node is down");
    expect_has(answer, "NODE_UNREACHABLE");
}

/* ---- limits and disconnects ------------------------------------------------------------------ */

/* The rest of its requests is not executed. */
static void test_a_client_disconnect_ends_its_requests(void **state)
{
    (void)state;
    post("/v2/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," EXECUTE("DELETE FROM t") "]}");
    fake_hang_up(&conn, ERR_EOF);
    fake_pass(1000);
    assert_int_equal(fake.canceled, 1);
    assert_int_equal(fake.submitted, 1);
}

static void test_a_lost_connection_ends_its_requests(void **state)
{
    (void)state;
    post("/v2/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," EXECUTE("DELETE FROM t") "]}");
    fake_hang_up(&conn, ERR_RESET);
    assert_int_equal(fake.forgotten, 1);
    assert_int_equal(fake.submitted, 1);
}

static void test_an_answer_has_a_limit(void **state)
{
    static char row[1024 * 1024];
    (void)state;
    post("/v2/pipeline", "{\"requests\":[" EXECUTE("SELECT 1") "," EXECUTE("DELETE FROM t") "]}");
    memset(row, '1', sizeof(row) - 1);
    for (int i = 0; i < 70 && fake.reply; i++) {
        records_begin();
        if (i == 0)
            record('C', "", 0, "[1]");
        record('R', "", 0, row);
        reply(true);
    }
    assert_int_equal(fake.forgotten, 1);
    assert_int_equal(fake.submitted, 1);
    expect_has(fake_written(&conn), "\"code\":\"RESPONSE_TOO_LARGE\"");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_requests_run_one_after_the_other),
        TEST(test_a_failure_is_a_result),
        TEST(test_a_transaction_is_one_entry),
        TEST(test_a_failed_transaction_is_rolled_back),
        TEST(test_a_cursor_has_lines),
        TEST(test_a_stream_keeps_its_texts),
        TEST(test_an_idle_stream_with_state_ends),
        TEST(test_an_invalid_request_is_refused),
        TEST(test_a_stream_has_its_own_session),
        TEST(test_after_an_abort_nothing_runs_until_rollback),
        TEST(test_a_concurrent_transaction_may_pause_longer),
        TEST(test_begin_replaces_a_transaction_only_after_its_commit_has_failed),
        TEST(test_a_statement_that_rolls_back_restores_autocommit),
        TEST(test_a_commit_that_fails_on_a_deferred_key_can_be_repeated),
        TEST(test_a_client_is_not_told_to_repeat_after_an_unknown_outcome),
        TEST(test_the_release_of_the_first_savepoint_commits),
        TEST(test_a_sequence_ends_at_its_first_error),
        TEST(test_a_baton_of_another_node_is_relayed),
        TEST(test_a_client_disconnect_ends_its_requests),
        TEST(test_a_lost_connection_ends_its_requests),
        TEST(test_an_answer_has_a_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
