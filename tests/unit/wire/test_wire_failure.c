/* test_wire_failure.c — tests the headers of an error, and the rule for repeating a request. */
#include "wire_test.h"

static struct wire_failure of_response(int status, const char *code, const char *outcome)
{
    return wire_failure_of_response(status, slice_str(code), slice_str(outcome));
}

static void test_each_error_and_outcome_survives_the_headers(void **state)
{
    (void)state;
    for (int rc = ERR_TABLE_START_ + 1; strcmp(err_name_of(rc), "ERR_?") != 0; rc++) {
        for (enum wire_outcome o = WIRE_OUTCOME_UNKNOWN; o <= WIRE_OUTCOME_EXECUTED; o++) {
            const struct wire_failure f =
                of_response(200, wire_failure_code(rc), wire_outcome_name(o));
            assert_string_equal(wire_failure_code(f.rc), wire_failure_code(rc));
            assert_int_equal(f.outcome, o);
        }
    }
    assert_string_equal(wire_failure_code(ERR_NOT_OPEN), "NOT_READY");
    assert_string_equal(wire_failure_code(ERR_LINK_LOOP), "IO");
}

static void test_what_a_client_does_not_know_promises_nothing(void **state)
{
    (void)state;
    assert_int_equal(of_response(200, "", "").rc, 0);
    assert_int_equal(of_response(200, "OF_A_LATER_RELEASE", "rolled-back").rc, ERR_IO);
    assert_int_equal(of_response(503, "NO_LEADER", "").outcome, WIRE_OUTCOME_UNKNOWN);
    assert_int_equal(of_response(503, "NO_LEADER", "later").outcome, WIRE_OUTCOME_UNKNOWN);
    assert_int_equal(of_response(503, "", "not-executed").outcome, WIRE_OUTCOME_UNKNOWN);
    assert_int_equal(of_response(408, "", "").outcome, WIRE_OUTCOME_UNKNOWN);
    assert_int_equal(of_response(401, "", "").outcome, WIRE_OUTCOME_NOT_EXECUTED);
}

static void test_status_503_without_headers_repeats_only_what_is_harmless(void **state)
{
    struct wire_attempts read = {.repetition = WIRE_REPETITION_HARMLESS};
    struct wire_attempts write = {.repetition = WIRE_REPETITION_CHANGES};

    (void)state;
    assert_true(wire_attempt_failed(&read, of_response(503, "", "")));
    assert_false(wire_attempt_failed(&write, of_response(503, "", "")));
    assert_true(write.in_doubt);
}

static void test_a_write_without_a_key_is_repeated_only_if_it_had_no_effect(void **state)
{
    const struct wire_failure doubtful[] = {wire_failure_of_silence(true),
                                            {ERR_LEADERSHIP_LOST, WIRE_OUTCOME_UNKNOWN},
                                            {ERR_CANCELED, WIRE_OUTCOME_EXECUTED}};

    (void)state;
    for (size_t i = 0; i < sizeof(doubtful) / sizeof(doubtful[0]); i++) {
        struct wire_attempts a = {.repetition = WIRE_REPETITION_CHANGES};
        assert_true(wire_attempt_failed(&a, wire_failure_of_silence(false)));
        assert_true(wire_attempt_failed(&a, wire_refusal(ERR_NO_LEADER)));
        assert_true(
            wire_attempt_failed(&a, (struct wire_failure){ERR_CANCELED, WIRE_OUTCOME_ROLLED_BACK}));
        assert_false(wire_attempt_failed(&a, wire_refusal(ERR_DENIED)));
        assert_false(a.in_doubt);
        assert_false(wire_attempt_failed(&a, doubtful[i]));
        assert_true(a.in_doubt);
    }
}

static void test_a_refusal_does_not_end_the_doubt_about_an_earlier_attempt(void **state)
{
    struct wire_attempts a = {.repetition = WIRE_REPETITION_REPLAYS};

    (void)state;
    assert_false(wire_attempt_failed(&a, wire_refusal(ERR_NOSPC)));
    assert_true(wire_attempt_failed(&a, wire_failure_of_silence(true)));
    assert_true(wire_attempt_failed(&a, wire_refusal(ERR_NOSPC)));
    assert_false(wire_attempt_failed(&a, wire_refusal(ERR_FENCED)));
    assert_false(wire_attempt_failed(&a, wire_refusal(ERR_NO_DATABASE)));
    assert_false(wire_attempt_failed(&a, wire_refusal(ERR_ABORTED)));
    assert_true(a.in_doubt);
    assert_false(
        wire_attempt_failed(&a, (struct wire_failure){ERR_ABORTED, WIRE_OUTCOME_ROLLED_BACK}));
    assert_false(a.in_doubt);
}

static void test_a_commit_is_not_repeated_after_its_rollback(void **state)
{
    struct wire_attempts a = {.repetition = WIRE_REPETITION_REPLAYS, .in_transaction = true};

    (void)state;
    assert_true(wire_attempt_failed(&a, wire_refusal(ERR_NO_LEADER)));
    assert_false(
        wire_attempt_failed(&a, (struct wire_failure){ERR_NO_LEADER, WIRE_OUTCOME_ROLLED_BACK}));
    assert_false(a.in_doubt);
}

static void test_a_read_is_never_in_doubt(void **state)
{
    struct wire_attempts a = {.repetition = WIRE_REPETITION_HARMLESS};

    (void)state;
    assert_true(wire_attempt_failed(&a, wire_failure_of_silence(true)));
    assert_false(wire_attempt_failed(&a, wire_refusal(ERR_TIMEOUT)));
    assert_false(a.in_doubt);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_error_and_outcome_survives_the_headers),
        cmocka_unit_test(test_what_a_client_does_not_know_promises_nothing),
        cmocka_unit_test(test_status_503_without_headers_repeats_only_what_is_harmless),
        cmocka_unit_test(test_a_write_without_a_key_is_repeated_only_if_it_had_no_effect),
        cmocka_unit_test(test_a_refusal_does_not_end_the_doubt_about_an_earlier_attempt),
        cmocka_unit_test(test_a_commit_is_not_repeated_after_its_rollback),
        cmocka_unit_test(test_a_read_is_never_in_doubt),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
