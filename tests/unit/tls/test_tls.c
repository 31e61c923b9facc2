/* Tests the TLS filter. Data arrives unchanged for any segmentation. Closes and corruption are
 * reported correctly. */
#include "tls_fixture.h"

/* ---- data transfer --------------------------------------------------------------------------- */

static void test_bytes_come_out_as_they_went_in(void **state)
{
    (void)state;
    start_open();
    acceptor.echo = true;
    send_text(&dialer, "hello");
    assert_true(world.received > 0);
    world_run();
    expect_got(&acceptor, "hello");
    expect_got(&dialer, "hello");
    assert_string_equal(env_stream_peer(dialer.stream), "192.0.2.1:7");
    assert_string_equal(world.logged, "");
}

static void test_pieces_of_any_size_make_no_difference(void **state)
{
    static const size_t pieces[] = {1, 2, 3, 7, 100, 5000};
    const struct tls_config s = server_config(), c = client_config();
    (void)state;
    start(&s, &c);
    for (size_t i = 0; i < sizeof(pieces) / sizeof(pieces[0]); i++) {
        static char text[40000];
        world.piece = pieces[i];
        memset(text, 'a' + (int)i, sizeof(text) - 1);
        dial("server.example:1");
        world_run();
        acceptor.echo = true;
        send_text(&dialer, text);
        world_run();
        expect_got(&dialer, text);
        env_stream_finish(dialer.stream);
        world_run();
        assert_int_equal(acceptor.ended_rc, ERR_EOF);
        env_stream_close(acceptor.stream);
        world_run();
        assert_false(acceptor.stream);
        assert_false(dialer.stream);
        buf_reset(&acceptor.got, 0);
        buf_reset(&dialer.got, 0);
        acceptor.ended = dialer.ended = acceptor.closed = dialer.closed = 0;
    }
    dial("server.example:1");
    world_run();
}

static void test_a_large_write_waits_as_plain_bytes_and_is_drained(void **state)
{
    enum { BYTES = 8 * 1024 * 1024 };
    (void)state;
    start_open();
    env_stream_read_stop(dialer.stream); /* the receiver does not read */
    char *large = mem_must_alloc(BYTES);
    for (size_t i = 0; i < BYTES; i++)
        large[i] = (char)(i * 31 >> 3);
    const struct slice parts[] = {slice_of(large, 1000), slice_of(large + 1000, 0),
                                  slice_of(large + 1000, BYTES - 1000)};
    assert_int_equal(env_stream_write(acceptor.stream, parts, 3, BYTES - 1), ERR_FULL);
    assert_int_equal(env_stream_write(acceptor.stream, parts, 3, BYTES), 0);
    world_run();
    assert_true(env_stream_pending(acceptor.stream) > BYTES - 1024 * 1024);
    for (int i = 0; i < ENDS_MAX; i++)
        assert_true(buf_len(&world.ends[i].out) < 512 * 1024); /* below, only what may soon leave */
    assert_int_equal(acceptor.drained, 0);
    env_stream_read_start(dialer.stream);
    world_run();
    assert_int_equal(acceptor.drained, 1);
    assert_true(slice_equal(buf_slice(&dialer.got), slice_of(large, BYTES)));
    mem_free(large);
}

static void test_no_data_is_delivered_while_reading_is_stopped(void **state)
{
    static char text[1024 * 1024];
    (void)state;
    start_open();
    memset(text, 'x', sizeof(text) - 1);
    acceptor.slow = true;
    send_text(&dialer, text);
    world_run();
    assert_in_range(buf_len(&acceptor.got), 1, 16 * 1024); /* one record */
    assert_true(env_stream_pending(dialer.stream) > 500 * 1024);
    for (int i = 0; i < 3; i++) {
        env_stream_read_start(acceptor.stream);
        assert_in_range(buf_len(&acceptor.got), 1,
                        16 * 1024 * (1 + (size_t)i)); /* not inside of the call */
        world_run();
    }
    acceptor.slow = false;
    env_stream_read_start(acceptor.stream);
    world_run();
    expect_got(&acceptor, text);
    assert_int_equal(dialer.drained, 1);
}

static void test_buffered_records_arrive_when_reading_resumes(void **state)
{
    (void)state;
    start_open();
    acceptor.slow = true;
    send_text(&dialer, "one ");
    send_text(&dialer, "two ");
    send_text(&dialer, "three");
    world_run(); /* all in one piece; nothing more comes from below */
    expect_got(&acceptor, "one ");
    env_stream_read_start(acceptor.stream);
    expect_got(&acceptor, "one "); /* not inside of the call */
    world_run();
    expect_got(&acceptor, "one two ");
    env_stream_read_start(acceptor.stream);
    world_run();
    expect_got(&acceptor, "one two three");
}

enum { SMALL_RECORDS = 500 };

/* They arrive in one chunk. No end-of-turn hook runs yet. */
static void small_records_deliver(char text[SMALL_RECORDS + 1])
{
    start_open();
    for (int i = 0; i < SMALL_RECORDS; i++) {
        text[i] = (char)('a' + i % 26);
        text[i + 1] = '\0';
        send_text(&dialer, &text[i]);
    }
    env_stream_finish(dialer.stream);
    for (int i = 0; i < ENDS_MAX; i++)
        (void)end_step(&world.ends[i]);
    assert_in_range(buf_len(&acceptor.got), 1, SMALL_RECORDS / 2);
}

static void test_many_small_records_let_other_callbacks_run(void **state)
{
    char text[SMALL_RECORDS + 1];
    (void)state;
    small_records_deliver(text);
    world_run();
    expect_got(&acceptor, text);
    assert_int_equal(acceptor.ended_rc, ERR_EOF);
}

static void test_a_stream_is_closed_while_its_records_wait(void **state)
{
    char text[SMALL_RECORDS + 1];
    (void)state;
    small_records_deliver(text);
    const size_t len = buf_len(&acceptor.got);
    env_stream_close(acceptor.stream);
    world_run();
    assert_int_equal(buf_len(&acceptor.got), len);
    assert_int_equal(acceptor.closed, 1);
}

/* For each failed allocation, the connection works or both ends get an error. */
static void test_out_of_memory_ends_one_connection_only(void **state)
{
    const struct tls_config s = server_config(), c = client_config();
    (void)state;
    start(&s, &c);
    for (unsigned long n = 1;; n++) {
        struct env_stream *made = NULL;
        dialer.opened = dialer.ended = dialer.closed = acceptor.ended = acceptor.closed = 0;
        buf_reset(&dialer.got, 1 << 20);
        buf_reset(&acceptor.got, 1 << 20);
        assert_non_null(buf_reserve(&dialer.got, 4096));
        assert_non_null(buf_reserve(&acceptor.got, 4096));
        acceptor.echo = false;
        mem_fault_arm(n);
        int rc = env_stream_connect(tls_net(client), "server.example:1", &events, &dialer, &made);
        dialer.stream = rc == 0 ? made : NULL;
        world_run();
        int fired = mem_fault_fired();
        mem_fault_arm(0);
        if (rc == 0 && dialer.opened_rc == 0 && !dialer.ended && acceptor.stream) {
            send_text(&dialer, "through");
            world_run();
            expect_got(&acceptor, "through");
        }
        if (dialer.stream)
            env_stream_close(dialer.stream);
        world_run();
        if (acceptor.stream)
            env_stream_close(acceptor.stream);
        world_pass(20 * 1000);
        assert_int_equal(world_streams(), 0);
        if (!fired)
            break;
    }
    dialer.opened = dialer.ended = dialer.closed = acceptor.ended = acceptor.closed = 0;
    dial("server.example:1");
    world_run();
}

static void test_finish_sends_what_waits_then_the_closing_alert(void **state)
{
    static char text[3 * 1024 * 1024];
    (void)state;
    start_open();
    memset(text, 'y', sizeof(text) - 1);
    send_text(&acceptor, text);
    env_stream_finish(acceptor.stream);
    world_run();
    expect_got(&dialer, text);
    assert_int_equal(dialer.ended, 1);
    assert_int_equal(dialer.ended_rc, ERR_EOF);
    assert_int_equal(acceptor.closed, 1);
}

static void test_finish_waits_for_a_slow_reader(void **state)
{
    static char text[200 * 1024];
    (void)state;
    start_open();
    memset(text, 'y', sizeof(text) - 1);
    env_stream_read_stop(dialer.stream);
    send_text(&acceptor, text);
    env_stream_finish(acceptor.stream);
    world_pass(60 * 1000);
    assert_int_equal(acceptor.closed, 0);
    env_stream_read_start(dialer.stream);
    world_run();
    expect_got(&dialer, text);
    assert_int_equal(dialer.ended_rc, ERR_EOF);
    assert_int_equal(acceptor.closed, 1);
}

static void test_what_is_written_before_the_handshake_leaves_after_it(void **state)
{
    const struct tls_config s = server_config(), c = client_config();
    (void)state;
    start(&s, &c);
    part_at_once = true;
    dial("server.example:1");
    world_run();
    expect_got(&dialer, "no room");
    assert_int_equal(dialer.ended_rc, ERR_EOF);
    assert_int_equal(acceptor.closed, 1);
}

static void test_an_end_without_alert_is_a_reset(void **state)
{
    (void)state;
    start_open();
    send_text(&dialer, "half an ans");
    world_run();
    for (int i = 0; i < ENDS_MAX; i++) /* an attacker injects a FIN */
        if (world.ends[i].used && world.ends[i].base.ctx == (void *)dialer.stream)
            world.ends[i].other->fin = true;
    world_run();
    expect_got(&acceptor, "half an ans");
    assert_int_equal(acceptor.ended, 1);
    assert_int_equal(acceptor.ended_rc, ERR_RESET);
}

static void test_damaged_records_end_the_connection(void **state)
{
    (void)state;
    start_open();
    send_text(&dialer, "precious");
    for (int i = 0; i < ENDS_MAX; i++) {
        struct end *d = &world.ends[i];
        if (d->used && buf_len(&d->out) > 0)
            d->out.data[d->out.end - 1] ^= 1;
    }
    world_run();
    assert_int_equal(buf_len(&acceptor.got), 0);
    assert_int_equal(acceptor.ended_rc, ERR_RESET);
    assert_int_equal(dialer.ended_rc, ERR_RESET); /* reported by an alert */
    const struct slice more = slice_str("more");
    assert_int_equal(env_stream_write(acceptor.stream, &more, 1, 100), ERR_RESET);
}

static void test_owners_may_close_in_their_callbacks(void **state)
{
    const struct tls_config s = server_config(), c = client_config();
    (void)state;
    start(&s, &c);
    dialer.close_in_opened = true;
    dial("server.example:1");
    world_run();
    assert_int_equal(dialer.closed, 1);
    assert_int_equal(acceptor.ended_rc, ERR_RESET);
    env_stream_close(acceptor.stream);
    world_run();
    memset(&dialer.opened, 0, sizeof(dialer.opened));
    dialer.closed = acceptor.closed = acceptor.ended = 0;
    dialer.close_in_opened = false;
    acceptor.close_in_data = true;
    dial("server.example:1");
    world_run();
    send_text(&dialer, "now");
    world_run();
    assert_int_equal(acceptor.closed, 1);
}

static void test_a_refused_connection_is_reported_as_refused(void **state)
{
    const struct tls_config s = server_config(), c = client_config();
    struct err_text why;
    struct env_listener *none = NULL;
    (void)state;
    start(&s, &c);
    dial("nobody:1");
    world_run();
    assert_int_equal(dialer.opened_rc, ERR_REFUSED);
    assert_int_equal(env_listen(tls_net(server), "taken", accepted, NULL, &none, &why),
                     ERR_ADDRESS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_bytes_come_out_as_they_went_in),
        CASE(test_pieces_of_any_size_make_no_difference),
        CASE(test_a_large_write_waits_as_plain_bytes_and_is_drained),
        CASE(test_no_data_is_delivered_while_reading_is_stopped),
        CASE(test_buffered_records_arrive_when_reading_resumes),
        CASE(test_many_small_records_let_other_callbacks_run),
        CASE(test_a_stream_is_closed_while_its_records_wait),
        CASE(test_out_of_memory_ends_one_connection_only),
        CASE(test_finish_sends_what_waits_then_the_closing_alert),
        CASE(test_finish_waits_for_a_slow_reader),
        CASE(test_what_is_written_before_the_handshake_leaves_after_it),
        CASE(test_an_end_without_alert_is_a_reset),
        CASE(test_damaged_records_end_the_connection),
        CASE(test_owners_may_close_in_their_callbacks),
        CASE(test_a_refused_connection_is_reported_as_refused),
    };
    return RUN(tests);
}
