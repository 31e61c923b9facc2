/* test_crash.c — crashes the files of captured changes at every disk operation, and fails each of
 * their syncs. A snapshot replaces the log entries of synced groups, so these groups must survive
 * whatever follows. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cdc_int.h"
#include "crash_search.h"
#include <stdio.h>

enum { STORE_ID = 7, LINE_BYTES = 400 };

struct expectation {
    uint64_t synced; /* the index of the last snapshot */
};

static struct slice line_of(uint64_t index, char text[LINE_BYTES])
{
    snprintf(text, LINE_BYTES, "{\"index\":%u,\"events\":[\"%0*d\"]}\n", (unsigned)index,
             (int)(index * 67 % 300), 0);
    return slice_str(text);
}

/* Returns the last index up to which the store has every group. */
static uint64_t groups_read(struct cdc_store *s)
{
    char text[LINE_BYTES];
    uint64_t index = 0;
    struct buf buffer;

    buf_init(&buffer, CDC_BYTES_MAX);
    for (; index < s->last; index++) {
        const struct slice line = line_of(index + 1, text);
        struct cdc_chunk chunk;
        buf_truncate(&buffer, 0);
        if (cdc_store_read(s, index, &buffer, &chunk) != 0 || chunk.lines.len < line.len ||
            memcmp(chunk.lines.data, line.data, line.len) != 0)
            break;
    }
    buf_fini(&buffer);
    return index;
}

/* Each letter of a script is an operation: 'a' applies the next entry, 's' takes a snapshot, 'w' stores
 * the watermark. */
static void process_run(struct crash_run *l)
{
    static const struct cdc_config config = {.retention_bytes = 8000};
    static struct cdc_store s;
    struct expectation *expected = l->expectation;
    uint64_t applied = expected->synced;
    char text[LINE_BYTES];

    s = (struct cdc_store){.env = l->env, .config = &config, .dir = "n1/cdc"};
    const int rc = cdc_store_open(&s, STORE_ID);
    crash_halt_if_failed(l, rc);
    assert_int_equal(rc, 0);
    if (env_file_stat(l->env, "n1/cdc/mark.new", &(struct env_file_facts){0}) == 0)
        crash_violation(l, "a temporary file is left");
    const uint64_t complete = l->ops ? s.last : groups_read(&s);
    if (complete < expected->synced || complete < s.last)
        crash_violation(l, "group %u is missing", (unsigned)complete + 1);
    for (const char *op = l->ops; op && *op; op++) {
        if (*op == 'a') {
            applied++;
            assert_int_equal(cdc_store_append(&s, applied - 1, applied, line_of(applied, text)), 0);
        } else if (*op == 'w') {
            cdc_store_prune(&s, applied);
        } else {
            assert_int_equal(cdc_store_sync(&s), 0);
            expected->synced = applied;
        }
    }
    cdc_store_close(&s);
}

static void search(bool fails_sync, bool is_killed)
{
    struct crash_search s = {.live = process_run, .expectation_bytes = sizeof(struct expectation)};
    const struct crash_plan plan = {.name = "three segments",
                                    .ops = "aswaasaaasaaaaaasasaaaaaaaasas",
                                    .cut = {81, 256},
                                    .seconds = {{"two snapshots", "aasaas"}},
                                    .second_cut = {27, 32},
                                    .fails_sync = fails_sync,
                                    .is_killed = is_killed};

    crash_script_search(&s, &plan);
    crash_search_check(&s, 100, 500, 100);
}

static void test_every_crash_keeps_the_synced_groups(void **state)
{
    (void)state;
    search(false, false);
}

static void test_a_power_failure_may_follow_a_failed_sync(void **state)
{
    (void)state;
    search(true, false);
}

static void test_a_kill_may_follow_a_failed_sync(void **state)
{
    (void)state;
    search(true, true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_crash_keeps_the_synced_groups),
        cmocka_unit_test(test_a_power_failure_may_follow_a_failed_sync),
        cmocka_unit_test(test_a_kill_may_follow_a_failed_sync),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
