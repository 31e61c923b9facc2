/* test_wire_replay.c — records, receipts, reservations, claims and handovers. */
#include "wire_test.h"
#include <rq/wire/replay.h>

static const struct wire_session session = {.own = true, .last_insert_rowid = -7, .changes = 3};
static const char digest[] = "0123456789abcdef";

/* Appends a step with one statement and one rowid. Returns the bytes of its payload. */
static size_t step_append(struct buf *record, enum wire_cmd_kind kind, const char *key,
                          const struct wire_receipt *r)
{
    struct buf payload, receipt, rowids;

    buf_init(&payload, 1024);
    buf_init(&receipt, 1024);
    buf_init(&rowids, 1024);
    wire_cmd_begin(&payload, kind, 0, slice_str(key));
    wire_cmd_statement(&payload, slice_str("SELECT 1"));
    assert_int_equal(wire_cmd_finish(&payload), 0);
    wire_rowid_put(&rowids, (struct wire_rowid){UINT32_MAX, INT64_MIN + 1});
    wire_receipt_begin(&receipt, r);
    assert_int_equal(buf_append_slice(&receipt, r->digests), 0);
    wire_receipt_end(&receipt, buf_slice(&rowids));
    wire_record_append(record, &session, buf_slice(&payload), buf_slice(&receipt));
    const size_t bytes = buf_len(&payload);
    buf_fini(&payload);
    buf_fini(&receipt);
    buf_fini(&rowids);
    return bytes;
}

static int one_step_get(struct slice record)
{
    struct wire_session first;
    struct wire_receipt r;
    struct slice payload;

    if (wire_record_open(&record, &first) || wire_record_next(&record, &payload, &r))
        return ERR_PROTOCOL;
    return record.len > 0;
}

static void test_a_record_returns_its_steps(void **state)
{
    struct wire_session first;
    struct wire_receipt r;
    struct slice payload;
    struct buf b;
    size_t bytes = 0;

    (void)state;
    buf_init(&b, 4096);
    for (uint32_t i = 0; i < 4; i++) {
        r = (struct wire_receipt){.on_snapshot = i == 0,
                                  .qualify_columns = i == 1,
                                  .describe = i == 2,
                                  .has_outcomes = i == 3,
                                  .serial = i + 1,
                                  .wall_ns = -5,
                                  .digests = slice_str(digest)};
        bytes = step_append(&b, WIRE_CMD_REQUEST, "", &r);
        assert_true(buf_len(&b) <= (i + 1) * (wire_record_step_bytes(bytes, 1) + WIRE_ROWID_BYTES));
    }
    struct slice record = buf_slice(&b);
    assert_int_equal(wire_record_open(&record, &first), 0);
    assert_int_equal(first.last_insert_rowid, -7);
    assert_int_equal(first.changes, 3);
    for (uint32_t i = 0; i < 4; i++) {
        memset(&r, 0, sizeof(r));
        assert_int_equal(wire_record_next(&record, &payload, &r), 0);
        assert_int_equal(payload.len, bytes);
        assert_int_equal(r.on_snapshot, i == 0);
        assert_int_equal(r.qualify_columns, i == 1);
        assert_int_equal(r.describe, i == 2);
        assert_int_equal(r.has_outcomes, i == 3);
        assert_int_equal(r.serial, i + 1);
        assert_int_equal(r.wall_ns, -5);
        assert_true(slice_equal_str(r.digests, digest));
        assert_int_equal(r.rowids.len, WIRE_ROWID_BYTES);
        assert_int_equal(wire_rowid_at(r.rowids, 0).table, UINT32_MAX);
        assert_int_equal(wire_rowid_at(r.rowids, 0).rowid, INT64_MIN + 1);
    }
    assert_int_equal(record.len, 0);
    buf_fini(&b);
}

static void test_a_malformed_record_is_refused(void **state)
{
    enum { RECEIPT_BYTES = 17 + WIRE_DIGEST_BYTES + WIRE_ROWID_BYTES };
    struct wire_receipt r = {.serial = 1, .digests = slice_str(digest)};
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    (void)step_append(&b, WIRE_CMD_REQUEST, "", &r);
    assert_int_equal(one_step_get(buf_slice(&b)), 0);
    check_form(&b, one_step_get);
    assert_int_equal(get_changed(&b, buf_len(&b) - RECEIPT_BYTES, 0x80, one_step_get),
                     ERR_PROTOCOL);
    for (size_t i = 1; i <= 4; i++) /* the number of rowids */
        assert_int_equal(get_changed(&b, buf_len(&b) - i, 0x40, one_step_get), ERR_PROTOCOL);
    buf_reset(&b, 0);
    (void)step_append(&b, WIRE_CMD_EXECUTE, "", &r);
    assert_int_equal(one_step_get(buf_slice(&b)), ERR_PROTOCOL);
    buf_reset(&b, 0);
    (void)step_append(&b, WIRE_CMD_REQUEST, "key", &r);
    assert_int_equal(one_step_get(buf_slice(&b)), ERR_PROTOCOL);
    buf_reset(&b, 0);
    r.digests.len--;
    (void)step_append(&b, WIRE_CMD_REQUEST, "", &r);
    assert_int_equal(one_step_get(buf_slice(&b)), ERR_PROTOCOL);
    buf_fini(&b);
}

static void test_reservations_keep_the_highest_rowid_of_each_table(void **state)
{
    struct wire_reservations all = {0};

    (void)state;
    for (uint32_t root = 0; root <= WIRE_RESERVATIONS_MAX; root++)
        assert_int_equal(wire_reservations_add(&all, (struct wire_rowid){root, -3}),
                         root < WIRE_RESERVATIONS_MAX);
    assert_true(wire_reservations_add(&all, (struct wire_rowid){2, 9}));
    assert_true(wire_reservations_add(&all, (struct wire_rowid){2, 8}));
    assert_int_equal(wire_reservations_highest(&all, 2), 9);
    assert_int_equal(wire_reservations_highest(&all, 3), -3);
    assert_int_equal(wire_reservations_highest(&all, WIRE_RESERVATIONS_MAX), INT64_MIN);
}

static void test_claims_are_a_set_with_a_limit(void **state)
{
    const uint64_t spread = UINT64_C(0x9e3779b97f4a7c15);
    struct wire_claims all = {0};

    (void)state;
    for (uint64_t i = 0; i < WIRE_CLAIMS_MAX + 5; i++) {
        wire_claims_add(&all, i * spread);
        wire_claims_add(&all, i / 2 * spread);
    }
    for (uint64_t i = 0; i < WIRE_CLAIMS_MAX + 5; i++)
        assert_int_equal(wire_claims_contain(&all, i * spread), i < WIRE_CLAIMS_MAX);
    assert_int_equal(wire_claim_kind(wire_claim_of(UINT64_MAX, WIRE_CLAIM_CHANGED)),
                     WIRE_CLAIM_CHANGED);
}

static int writer_lost_get(struct slice body)
{
    return wire_writer_lost_get(body, &(struct wire_writer_lost){0});
}

static void test_a_lost_writer_is_returned_or_refused(void **state)
{
    struct wire_writer_lost got;
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    assert_int_equal(wire_writer_lost_put(&b, &(struct wire_writer_lost){2, 3, true}), 0);
    assert_int_equal(wire_writer_lost_get(buf_slice(&b), &got), 0);
    assert_int_equal(got.database_id, 2);
    assert_int_equal(got.number, 3);
    assert_true(got.is_ended);
    check_form(&b, writer_lost_get);
    buf_fini(&b);
}

static int handover_get(struct slice body)
{
    struct wire_handover h;

    return wire_handover_get(body, &h);
}

static void test_a_handover_is_returned_or_refused(void **state)
{
    enum { ROWID_COUNT_OFFSET = 32 };
    struct wire_handover got, h = {.term = 1,
                                   .database_id = 2,
                                   .transaction = 3,
                                   .origin = 4,
                                   .reserved = {1, {{5, 6}}},
                                   .claims = {2, {7, 8}}};
    struct buf b;

    (void)state;
    buf_init(&b, 4096);
    assert_int_equal(wire_handover_put(&b, &h), 0);
    assert_int_equal(wire_handover_get(buf_slice(&b), &got), 0);
    assert_int_equal(got.term, 1);
    assert_int_equal(got.database_id, 2);
    assert_int_equal(got.transaction, 3);
    assert_int_equal(got.origin, 4);
    assert_int_equal(wire_reservations_highest(&got.reserved, 5), 6);
    assert_int_equal(got.claims.count, 2);
    assert_true(wire_claims_contain(&got.claims, 8));
    check_form(&b, handover_get);
    buf_reset(&b, 0);
    h.claims.at[1] = 7;
    assert_int_equal(wire_handover_put(&b, &h), 0);
    assert_int_equal(handover_get(buf_slice(&b)), ERR_PROTOCOL);
    buf_fini(&b);

    uint8_t body[ROWID_COUNT_OFFSET + 2 + (WIRE_RESERVATIONS_MAX + 1) * WIRE_ROWID_BYTES] = {0};
    body[ROWID_COUNT_OFFSET] = WIRE_RESERVATIONS_MAX;
    assert_int_equal(handover_get(slice_of(body, sizeof(body) - WIRE_ROWID_BYTES)), 0);
    body[ROWID_COUNT_OFFSET]++;
    assert_int_equal(handover_get(slice_of(body, sizeof(body))), ERR_PROTOCOL);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_record_returns_its_steps),
        cmocka_unit_test(test_a_malformed_record_is_refused),
        cmocka_unit_test(test_reservations_keep_the_highest_rowid_of_each_table),
        cmocka_unit_test(test_claims_are_a_set_with_a_limit),
        cmocka_unit_test(test_a_lost_writer_is_returned_or_refused),
        cmocka_unit_test(test_a_handover_is_returned_or_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
