/* test_wire_delta.c — tests the entries with changed bytes of pages: any change is reproduced,
 * usual changes are small, and no edit reaches beyond its page. */
#include "golden.h"
#include "wire_test.h"
#include <rq/util/crc.h>
#include <rq/util/endian.h>
#include <rq/util/mem.h>
#include <rq/util/prng.h>
#include <rq/wire/delta.h>

enum { PAGE = WIRE_PAGE_BYTES, AT_FLAGS = WIRE_CMD_HEAD, AT_PAGES = AT_FLAGS + 5, COPY = 0x8000 };

static uint8_t old[WIRE_BASE_BYTES], now[PAGE];
static uint8_t neighbor_count;

static int finish(struct buf *b, const struct wire_delta *d)
{
    int rc = wire_delta_finish(b, d);

    if (rc == 0)
        wire_cmd_seal(b->data + b->start, buf_len(b), 1234567890, 42);
    return rc;
}

/* Returns the bytes of the edits that turn `base` into `now`. */
static size_t round_trip(const uint8_t *base)
{
    static const uint8_t zeros[PAGE];
    uint8_t got[PAGE];
    struct wire_page p = {.number = 1, .neighbors = {8, 9}, .neighbor_count = neighbor_count};
    struct wire_delta d;
    struct wire_cmd c;
    struct buf b;

    buf_init(&b, 1 << 20);
    wire_delta_begin(&b);
    bool changed = wire_delta_page(&b, &p, base, now);
    assert_int_equal(changed, !base || memcmp(base, now, PAGE) != 0);
    assert_int_equal(finish(&b, &(struct wire_delta){.flags = 0}), 0);
    assert_int_equal(wire_cmd_open(buf_slice(&b), true, &c), 0);
    wire_delta_open(&c, &d);
    assert_int_equal(wire_delta_next_page(&d.pages, &p), changed);
    if (changed) {
        assert_int_equal(p.neighbor_count, neighbor_count);
        assert_true(neighbor_count < 2 || (p.neighbors[0] == 8 && p.neighbors[1] == 9));
        wire_page_apply(&p, base ? base : zeros, got);
        assert_true(memcmp(got, now, PAGE) == 0);
    }
    buf_fini(&b);
    return p.edits.len;
}

static void pages_make(struct prng *p)
{
    prng_fill(p, old, sizeof(old));
    memcpy(now, old, PAGE);
}

static void test_a_change_of_any_byte_is_small(void **state)
{
    struct prng p;

    (void)state;
    prng_init(&p, 1);
    pages_make(&p);
    assert_int_equal(round_trip(old), 0);
    for (size_t at = 0; at < PAGE; at++) {
        now[at] ^= 1;
        assert_in_range(round_trip(old), 5, 4 + 8);
        now[at] ^= 1;
    }
    memset(now, 0, PAGE);
    assert_int_equal(round_trip(NULL), 0);
}

static void test_moved_bytes_are_copied(void **state)
{
    struct prng p;

    (void)state;
    prng_init(&p, 2);
    pages_make(&p);
    memcpy(now + 102, old + 100, 600); /* cell pointers, after an insert */
    assert_in_range(round_trip(old), 6, 16);
    memcpy(now + 2001, old + 1003, 2000); /* cells, after a defragmentation */
    assert_in_range(round_trip(old), 12, 40);
    pages_make(&p);
    memcpy(now + 100, old + 102, 600); /* cell pointers, after a delete */
    assert_in_range(round_trip(old), 6, 16);
}

static void test_bytes_of_neighbors_are_copied(void **state)
{
    struct prng p;

    (void)state;
    prng_init(&p, 4);
    pages_make(&p);
    memcpy(now + 100, old + PAGE + 3, 1000);
    memcpy(now + 2000, old + sizeof(old) - 1000, 1000);
    for (neighbor_count = 0; neighbor_count <= WIRE_NEIGHBORS_MAX; neighbor_count++)
        assert_int_equal(round_trip(old) / 100, 20 - 10 * neighbor_count);
    neighbor_count = 0;
}

/* Few different bytes, and changes at short intervals, give the most edits. */
static void test_random_changes_are_reproduced(void **state)
{
    struct prng p;

    (void)state;
    prng_init(&p, 3);
    for (unsigned round = 0; round < 1500; round++) {
        pages_make(&p);
        for (size_t i = 0; i < PAGE; i++)
            now[i] = old[i] &= (uint8_t[]){0xFF, 1, 0}[round % 3];
        for (uint64_t n = prng_below(&p, round % 2 ? 400 : 5); n > 0; n--) {
            size_t len = prng_below(&p, n % 8 ? 30 : PAGE + 1), at = prng_below(&p, PAGE - len + 1);
            if (prng_below(&p, 2))
                prng_fill(&p, now + at, len);
            else
                memcpy(now + at, old + prng_below(&p, PAGE - len + 1), len);
        }
        for (size_t i = round % 16; round % 5 == 0 && i < PAGE; i += 1 + round % 23)
            now[i] ^= 2;
        (void)round_trip(old);
        (void)round_trip(NULL);
    }
}

/* Two pages, with both kinds of edits, and all other parts. */
static int delta_make(struct buf *b)
{
    struct buf commands;

    for (size_t i = 0; i < PAGE; i++)
        now[i] = old[i] = (uint8_t)(i * i >> 3);
    memcpy(now + 102, old + 100, 50);
    memcpy(now + 4000, "new", 3);
    buf_init(b, 1 << 20);
    buf_init(&commands, 1 << 20);
    wire_delta_begin(b);
    (void)wire_delta_page(b, &(struct wire_page){.number = 7, .crc = 0xA1B2C3D4}, old, now);
    memset(now, 0, PAGE);
    now[PAGE - 1] = 9;
    (void)wire_delta_page(b, &(struct wire_page){.file = 1, .number = 2, .crc = 5}, NULL, now);
    wire_delta_command(&commands, slice_str("ann"), slice_str("DELETE FROM t"));
    int rc = finish(
        b, &(struct wire_delta){.flags = WIRE_DELTA_FIRST | WIRE_DELTA_LAST | WIRE_DELTA_CAPTURED,
                                .state = slice_str("state"),
                                .events = slice_str("{}"),
                                .commands = buf_slice(&commands)});
    rc = commands.failed ? commands.failed : rc;
    buf_fini(&commands);
    return rc;
}

static void test_all_parts_read_back_and_match_the_golden_file(void **state)
{
    static char text[4096];
    struct slice user, sql;
    struct wire_delta d;
    struct wire_page p;
    struct wire_cmd c;
    struct buf b;

    (void)state;
    assert_int_equal(delta_make(&b), 0);
    assert_int_equal(wire_cmd_open(buf_slice(&b), false, &c), ERR_PROTOCOL); /* never a request */
    assert_int_equal(wire_cmd_open(buf_slice(&b), true, &c), 0);
    assert_true(c.kind == WIRE_CMD_DELTA);
    assert_true(c.wall_ns == 1234567890);
    assert_true(c.build == 42);
    wire_delta_open(&c, &d);
    assert_true(slice_equal_str(d.state, "state"));
    assert_true(slice_equal_str(d.events, "{}"));
    assert_true(wire_delta_next_page(&d.pages, &p));
    assert_true(p.file == 0);
    assert_true(p.crc == 0xA1B2C3D4);
    assert_true(wire_delta_next_page(&d.pages, &p));
    assert_true(p.file == 1);
    assert_true(p.number == 2);
    assert_false(wire_delta_next_page(&d.pages, &p));
    assert_true(wire_delta_next_command(&d.commands, &user, &sql));
    assert_true(slice_equal_str(user, "ann"));
    assert_true(slice_equal_str(sql, "DELETE FROM t"));
    assert_false(wire_delta_next_command(&d.commands, &user, &sql));
    golden_dump(text, sizeof(text), "delta", buf_slice(&b).data, buf_len(&b));
    golden_check("wire_delta.txt", text);
    buf_fini(&b);
}

/* Opens the payload with a valid checksum, and applies its pages. */
static int open_and_apply(struct slice s)
{
    uint8_t *bytes = exact_copy(s.data, s.len);
    struct wire_delta d = {.flags = 0};
    struct wire_page p;
    struct wire_cmd c;

    put_u32(bytes + s.len - 4, crc32c(0, bytes, s.len - 4));
    int rc = wire_cmd_open(slice_of(bytes, s.len), true, &c);
    if (rc == 0 && c.kind == WIRE_CMD_DELTA)
        wire_delta_open(&c, &d);
    while (wire_delta_next_page(&d.pages, &p))
        wire_page_apply(&p, old, now);
    free(bytes);
    return rc;
}

static void test_invalid_fields_are_refused(void **state)
{
    struct buf b;

    (void)state;
    assert_int_equal(delta_make(&b), 0);
    survive_flips(buf_slice(&b), open_and_apply);
    assert_int_equal(get_changed(&b, AT_FLAGS, WIRE_DELTA_LAST, open_and_apply), 0);
    assert_int_equal(get_changed(&b, AT_FLAGS, WIRE_DELTA_FIRST, open_and_apply), ERR_PROTOCOL);
    assert_int_equal(get_changed(&b, AT_FLAGS, 8 | WIRE_DELTA_LAST, open_and_apply), ERR_PROTOCOL);
    assert_int_equal(get_changed(&b, AT_PAGES, WIRE_DELTA_FILES, open_and_apply), ERR_PROTOCOL);
    assert_int_equal(get_changed(&b, AT_PAGES, 16 * (WIRE_NEIGHBORS_MAX + 1), open_and_apply),
                     ERR_PROTOCOL);
    assert_int_equal(get_changed(&b, AT_PAGES + 1, 0, open_and_apply), ERR_PROTOCOL);
    size_t events = buf_len(&b) - 4 - (2 + 3 + 2 + 13) - 2;
    assert_int_equal(get_changed(&b, events, ' ', open_and_apply), 0);
    assert_int_equal(get_changed(&b, events, '\n', open_and_apply), ERR_PROTOCOL);
    assert_int_equal(open_and_apply(slice_of(b.data + b.start, buf_len(&b) - 1)), ERR_PROTOCOL);
    buf_fini(&b);
}

static void test_edits_stay_within_the_page_and_in_order(void **state)
{
    static const struct {
        bool valid;
        uint16_t count, words[6];
    } rows[] = {
        {true, 3, {PAGE - 2, 2, 0}},     {false, 3, {PAGE - 1, 2, 0}},
        {false, 3, {0, 3, 0}},           {false, 2, {0, 0}},
        {true, 3, {0, PAGE | COPY, 0}},  {false, 3, {0, PAGE | COPY, 1}},
        {false, 3, {1, PAGE | COPY, 0}}, {false, 2, {0, 8 | COPY}},
        {true, 6, {10, 2, 0, 12, 2, 0}}, {false, 6, {10, 2, 0, 11, 2, 0}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        uint8_t page[11 + 12] = {0, 1, [9] = (uint8_t)(2 * rows[i].count)};
        struct buf b;
        for (size_t k = 0; k < rows[i].count; k++)
            put_u16(page + 11 + 2 * k, rows[i].words[k]);
        buf_init(&b, 1024);
        wire_delta_begin(&b);
        (void)buf_append(&b, page, 11U + page[9]);
        assert_int_equal(finish(&b, &(struct wire_delta){.flags = 0}), 0);
        assert_int_equal(open_and_apply(buf_slice(&b)), rows[i].valid ? 0 : ERR_PROTOCOL);
        buf_fini(&b);
    }
}

/* The text of a client may have any bytes. */
static void test_a_command_is_cut_and_may_contain_nul(void **state)
{
    static const char text[WIRE_COMMAND_TEXT_MAX + 1] = "SELECT 1";
    struct slice user, sql;
    struct buf b;

    (void)state;
    buf_init(&b, 1 << 20);
    wire_delta_command(&b, slice_of(NULL, 0), slice_of(text, sizeof(text)));
    assert_int_equal(b.failed, 0);
    struct slice commands = buf_slice(&b);
    assert_true(wire_delta_next_command(&commands, &user, &sql));
    assert_int_equal(sql.len, WIRE_COMMAND_TEXT_MAX);
    buf_fini(&b);
}

static void test_builder_reports_every_failed_allocation(void **state)
{
    (void)state;
    for (unsigned long n = 1, fired = 1; fired; n++) {
        struct buf b;
        mem_fault_arm(n);
        int rc = delta_make(&b);
        fired = mem_fault_fired() != 0;
        mem_fault_arm(0);
        assert_int_equal(rc, fired ? ERR_NOMEM : 0);
        buf_fini(&b);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_change_of_any_byte_is_small),
        cmocka_unit_test(test_moved_bytes_are_copied),
        cmocka_unit_test(test_bytes_of_neighbors_are_copied),
        cmocka_unit_test(test_random_changes_are_reproduced),
        cmocka_unit_test(test_all_parts_read_back_and_match_the_golden_file),
        cmocka_unit_test(test_invalid_fields_are_refused),
        cmocka_unit_test(test_edits_stay_within_the_page_and_in_order),
        cmocka_unit_test(test_a_command_is_cut_and_may_contain_nul),
        cmocka_unit_test(test_builder_reports_every_failed_allocation),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
