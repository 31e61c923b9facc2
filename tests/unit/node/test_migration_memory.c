/* Tests which chunks of an online migration a database in memory admits. */
#include "node_client.h"
#include <rq/util/endian.h>

enum { LIMIT_PAGES = 64, FILE_PAGES = 40 };

static struct {
    struct wire_load load;
    struct call call;
} chunk;

static void configure(struct node_config *c)
{
    c->db.memory = mem_plan_of(1024 * 1024 * 1024);
    c->db.memory.database_write = LIMIT_PAGES * WIRE_PAGE_BYTES;
}

static void chunk_submit(struct env *e, void *ctx)
{
    struct node_request r = {
        .f = {.kind = WIRE_LOAD, .level = WIRE_LEVEL_WEAK, .timeout_ms = 30000}};
    struct buf payload;

    (void)e;
    (void)ctx;
    buf_init(&payload, 2 * WIRE_PAGE_BYTES);
    assert_int_equal(wire_cmd_load(&payload, WIRE_CMD_LOAD_CHUNK, &chunk.load), 0);
    r.f.payload = buf_slice(&payload);
    assert_int_equal(node_submit(t.a.node, &r, call_replied, &chunk.call, NULL), 0);
    buf_fini(&payload);
}

/* Sends a page of a file that has page_count pages then. Returns the result code. */
static int page_send(uint32_t page_number, uint32_t page_count)
{
    static const uint8_t page[WIRE_PAGE_BYTES] = {1};
    static uint8_t numbers[sizeof(page_number)];

    put_u32(numbers, page_number);
    chunk.load.id = 1;
    chunk.load.bytes = slice_of(page, sizeof(page));
    chunk.load.migration = (struct wire_load_migration){
        .id = 1, .page_count = page_count, .numbers = slice_of(numbers, sizeof(numbers))};
    chunk.call = (struct call){0};
    assert_true(host_call(t.a.host, chunk_submit, NULL));
    const int rc = await(&chunk.call);
    chunk.load.at += rc == 0 ? sizeof(page) : 0;
    return rc;
}

static void test_a_page_that_is_sent_again_counts_once(void **state)
{
    (void)state;
    cluster_begin(1, false, configure);
    for (uint32_t i = 1; i <= FILE_PAGES; i++)
        assert_int_equal(page_send(i, i), 0);
    for (uint32_t i = 1; i <= FILE_PAGES; i++)
        assert_int_equal(page_send(i, FILE_PAGES), 0);
    for (uint32_t i = FILE_PAGES + 1; i <= LIMIT_PAGES; i++)
        assert_int_equal(page_send(i, i), 0);
    assert_int_not_equal(page_send(LIMIT_PAGES + 1, LIMIT_PAGES + 1), 0);
    assert_non_null(strstr(chunk.call.reply.text, "not enough memory"));
    world_destroy(t.world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_page_that_is_sent_again_counts_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
