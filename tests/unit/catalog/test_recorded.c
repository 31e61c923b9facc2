/* test_recorded.c — decodes the frames and the client messages in tests/fixtures, and encodes them again.
 * The bytes must be the same, because the release that has sent them must also be able to read them. It is
 * a test of the catalog because that is the highest module with an encoding in a frame. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <glob.h>
#include <rq/catalog.h>
#include <rq/util/endian.h>
#include <rq/util/hex.h>
#include <rq/util/text.h>
#include <rq/wire/identity.h>
#include <rq/wire/lease.h>
#include <rq/wire/pages.h>
#include <rq/wire/replay.h>
#include <rq/wire/speed.h>
#include <stdio.h>

enum { BYTES_MAX = 64 * 1024 };

static struct buf out;

static void expect_encoded(struct slice recorded)
{
    assert_int_equal(buf_len(&out), recorded.len);
    assert_memory_equal(buf_slice(&out).data, recorded.data, recorded.len);
    buf_truncate(&out, 0);
}

#define ROUND_TRIP(name, bytes)                                                                    \
    do {                                                                                           \
        struct wire_##name decoded;                                                                \
        assert_int_equal(wire_##name##_get(bytes, &decoded), 0);                                   \
        assert_int_equal(wire_##name##_put(&out, &decoded), 0);                                    \
        expect_encoded(bytes);                                                                     \
    } while (0)

static void command_check(struct slice payload)
{
    struct wire_catalog_change change;
    struct wire_cmd cmd;

    assert_int_equal(wire_cmd_open(payload, true, &cmd), 0);
    if (cmd.kind == WIRE_CMD_CATALOG) {
        assert_int_equal(wire_catalog_change_get(cmd.body, &change), 0);
        assert_int_equal(wire_cmd_catalog(&out, &change), 0);
    } else if (wire_cmd_loads(&cmd) && cmd.load.zero_pages == 0) {
        assert_int_equal(wire_cmd_load(&out, cmd.kind, &cmd.load), 0);
    } else {
        return; /* the encoder needs the pages; tests/golden has its output */
    }
    wire_cmd_set_database(out.data + out.start, wire_cmd_database(payload));
    wire_cmd_seal(out.data + out.start, buf_len(&out), cmd.wall_ns, cmd.build);
    expect_encoded(payload);
}

static int entry_check(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct wire_entry **next = ctx;

    (void)index;
    *(*next)++ = *e;
    if (e->kind == RAFT_ENTRY_CONF)
        ROUND_TRIP(conf, e->payload);
    if (e->kind == RAFT_ENTRY_NORMAL)
        command_check(e->payload);
    return 0;
}

static void raft_message_check(struct slice body)
{
    struct wire_entry entries[RAFT_ENTRIES_PER_STEP], *next = entries;
    struct raft_msg message;

    assert_int_equal(wire_raft_get(body, &message, entry_check, &next), 0);
    assert_int_equal(wire_raft_put(&out, &message, entries), 0);
    expect_encoded(body);
}

/* catalog_fetch.c describes the body. */
static void catalog_reply_check(struct slice body)
{
    const size_t at = 16 + 16 * get_u64(body.data + 8);
    const struct slice recorded = slice_of(body.data + at, body.len - at);
    struct slice rest = recorded;
    struct catalog_position position;
    struct catalog catalog = {0};

    assert_int_equal(catalog_position_take(&rest, &position), 0);
    assert_int_equal(catalog_merge(&catalog, rest, true), 0);
    assert_int_equal(catalog_position_put(&out, &position), 0);
    assert_int_equal(catalog_encode(&catalog, 0, &out), 0);
    expect_encoded(recorded);
    catalog_fini(&catalog);
}

static void speed_check(struct slice body)
{
    struct wire_speed_message message;

    assert_int_equal(wire_speed_get(body, &message), 0);
    assert_int_equal(wire_speed_put(&out, &message), 0);
    expect_encoded(body);
}

/* It has no default, so that a new kind of frame does not compile until it is considered here. */
static void body_check(enum wire_kind kind, struct slice body)
{
    switch (kind) {
    case WIRE_HELLO:
        ROUND_TRIP(hello, body);
        break;
    case WIRE_RAFT:
        raft_message_check(body);
        break;
    case WIRE_JOIN_REQ:
    case WIRE_NOTIFY_REQ:
        ROUND_TRIP(join, body);
        break;
    case WIRE_REMOVE_REQ:
    case WIRE_STEPDOWN_REQ:
        ROUND_TRIP(member_request, body);
        break;
    case WIRE_UPGRADE_REQ:
        ROUND_TRIP(upgrade, body);
        break;
    case WIRE_JOIN_RES:
    case WIRE_NOTIFY_RES:
    case WIRE_REMOVE_RES:
    case WIRE_STEPDOWN_RES:
    case WIRE_UPGRADE_RES:
    case WIRE_REFUSED:
        ROUND_TRIP(answer, body);
        break;
    case WIRE_FORWARD_REQ:
        ROUND_TRIP(forward, body);
        break;
    case WIRE_FORWARD_RES:
        ROUND_TRIP(forward_answer, body);
        break;
    case WIRE_FORWARD_PULL:
        ROUND_TRIP(forward_pull, body);
        break;
    case WIRE_META_RES:
        ROUND_TRIP(meta, body);
        break;
    case WIRE_INDEX_RES:
        ROUND_TRIP(index, body);
        break;
    case WIRE_SNAPSHOT_REQ:
        ROUND_TRIP(snapshot_req, body);
        break;
    case WIRE_SNAPSHOT_RES:
        ROUND_TRIP(snapshot_res, body);
        break;
    case WIRE_HANDOVER:
        ROUND_TRIP(handover, body);
        break;
    case WIRE_WRITER_LOST:
        ROUND_TRIP(writer_lost, body);
        break;
    case WIRE_CATALOG_RES:
        catalog_reply_check(body);
        break;
    case WIRE_SPEED:
        speed_check(body);
        break;
    case WIRE_IDENTITY_RES:
        ROUND_TRIP(identity, body);
        break;
    case WIRE_SEEN_AT:
        ROUND_TRIP(seen_at, body);
        break;
    /* These have no body, or one that their sender encodes in place. */
    case WIRE_META_REQ:
    case WIRE_BYE:
    case WIRE_PING:
    case WIRE_PONG:
    case WIRE_INDEX_REQ:
    case WIRE_FORWARD_PART:
    case WIRE_CDC:
    case WIRE_CHALLENGE:
    case WIRE_PAGE_REQ:
    case WIRE_PAGE_RES:
    case WIRE_CATALOG_REQ:
    case WIRE_HEALTH:
    case WIRE_IDENTITY_REQ:
    case WIRE_DRAIN_REQ:
    case WIRE_DRAIN_RES:
    case WIRE_ENTRIES_REQ:
    case WIRE_ENTRIES_RES:
    case WIRE_KIND_MAX_:
        break;
    }
}

static struct slice bytes_of(struct slice digits, uint8_t bytes[BYTES_MAX])
{
    for (size_t i = 0; i < digits.len / 2; i++) {
        uint64_t byte;
        assert_true(hex_parse(slice_of(digits.data + 2 * i, 2), &byte));
        bytes[i] = (uint8_t)byte;
    }
    return slice_of(bytes, digits.len / 2);
}

static void frame_check(struct slice line)
{
    static uint8_t bytes[BYTES_MAX];
    const struct slice recorded = bytes_of(line, bytes);
    struct wire_frame frame;
    size_t used, need;

    assert_int_equal(wire_frame_get(recorded, &frame, &used, &need), 0);
    assert_int_equal(wire_frame_put(&out, frame.kind, frame.stream, frame.body), 0);
    expect_encoded(recorded);
    body_check(frame.kind, frame.body);
}

static void exchange_check(struct slice line)
{
    static uint8_t bytes[2][BYTES_MAX];
    const struct slice path = text_cut(&line, ' ');
    const struct slice status = text_cut(&line, ' ');
    const struct slice request = bytes_of(text_cut(&line, ' '), bytes[0]);
    const struct slice response = bytes_of(line, bytes[1]);
    struct wire_pages_request q;
    struct wire_pages_reply reply;
    enum wire_pages_result result;
    struct slice text;

    if (slice_begins_with(path, "/leases/")) {
        ROUND_TRIP(lease_request, request);
        ROUND_TRIP(lease_reply, response);
        return;
    }
    assert_int_equal(wire_pages_request_get(request, &q), 0);
    wire_pages_request_put(&out, &q);
    assert_int_equal(buf_append_slice(&out, q.list), 0);
    expect_encoded(request);
    if (!slice_equal_str(status, "200")) {
        assert_true(wire_pages_failure_get(response, &result, &text));
        return;
    }
    assert_int_equal(wire_pages_reply_get(response, q.operation, &reply), 0);
    wire_pages_reply_put(&out, &reply);
    assert_int_equal(buf_append_slice(&out, reply.list), 0);
    expect_encoded(response);
}

static void lines_check(const char *pattern, void (*check)(struct slice line))
{
    static char line[2 * BYTES_MAX];
    glob_t paths;

    buf_init(&out, BYTES_MAX);
    assert_int_equal(glob(pattern, 0, NULL, &paths), 0);
    for (size_t i = 0; i < paths.gl_pathc; i++) {
        FILE *file = fopen(paths.gl_pathv[i], "r");
        unsigned count = 0;
        assert_non_null(file);
        for (; fgets(line, sizeof(line), file); count++)
            check(slice_of(line, strcspn(line, "\n")));
        assert_true(count > 0);
        assert_int_equal(fclose(file), 0);
    }
    globfree(&paths);
    buf_fini(&out);
}

static void test_recorded_frames_keep_their_encoding(void **state)
{
    (void)state;
    lines_check("tests/fixtures/*/frames.txt", frame_check);
}

static void test_recorded_exchanges_keep_their_encoding(void **state)
{
    (void)state;
    lines_check("tests/fixtures/*/exchanges.txt", exchange_check);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_recorded_frames_keep_their_encoding),
        cmocka_unit_test(test_recorded_exchanges_keep_their_encoding),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
