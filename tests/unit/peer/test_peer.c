/* test_peer.c — tests peer sets on a simulated network: which nodes connect, which frames arrive,
 * and the callbacks when a connection ends. */
#include "peer_fixture.h"

/* ---- successful connections ------------------------------------------------------------------ */

static void test_members_keep_one_connection_each_way(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 3, 1);
    cluster_start(&t);
    cluster_run(&t, SEC(10));
    for (uint32_t i = 0; i < 3; i++) {
        struct app *a = &t.apps[i];
        assert_int_equal(a->greeted_dialled, 2);
        assert_int_equal(a->handshake_done, 4);
        assert_int_equal(a->lost, 0);
        assert_int_equal(peer_conn_of(a->set, a->self.id), 0);
        for (raft_id id = 1; id <= 3; id++)
            assert_true((peer_conn_of(a->set, id) != 0) == (id != a->self.id));
    }
    world_destroy(t.world);
}

/* n1 supports versions 1 to 2. The range of n2 varies. */
static void test_ends_agree_on_a_version_or_disconnect(void **state)
{
    static const struct {
        uint16_t min, max, agreed;
    } rows[] = {{1, 1, 1}, {2, 3, 2}, {1, 2, 2}, {3, 4, 0}};
    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct cluster t;
        cluster_make(&t, 2, 40 + i);
        t.apps[0].config.protocol_min = 1;
        t.apps[0].config.protocol_max = 2;
        t.apps[1].config.protocol_min = rows[i].min;
        t.apps[1].config.protocol_max = rows[i].max;
        cluster_start(&t);
        cluster_run(&t, SEC(10));
        for (uint32_t k = 0; k < 2; k++) {
            struct app *a = &t.apps[k];
            const peer_conn c = peer_conn_of(a->set, 2 - k);
            assert_int_equal(peer_protocol_of(a->set, c), rows[i].agreed);
            assert_int_equal(a->handshake_done, rows[i].agreed ? 2 : 0);
            assert_int_equal(a->refused, 0); /* a peer that replies has not crashed */
        }
        world_destroy(t.world);
    }
}

static void frames_survive_cutting(enum sim_net_split cut, uint32_t count, uint32_t len_max)
{
    struct cluster t;

    cluster_make(&t, 2, 2);
    world_net(t.world)->cut = cut;
    t.apps[1].echo = true;
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0], *b = &t.apps[1];
    app_send_all(a, peer_conn_of(a->set, 2), 0, count, len_max);
    cluster_run(&t, SEC(20));
    assert_int_equal(b->frames, count);
    assert_int_equal(b->out_of_order, 0);
    assert_int_equal(a->frames, count); /* answers on the connection of the request */
    assert_int_equal(a->out_of_order, 0);
    assert_true(a->body_bytes == b->body_bytes);
    world_destroy(t.world);
}

static void test_frames_arrive_whole_and_in_order_for_any_segmentation(void **state)
{
    (void)state;
    frames_survive_cutting(SIM_SPLIT_WHOLE, 200, 5000);
    frames_survive_cutting(SIM_SPLIT_RANDOM, 200, 5000);
    frames_survive_cutting(SIM_SPLIT_BYTE, 50, 60);
}

struct built {
    struct app *app;
    size_t pending_after_half;
};

static void build_run(struct env *e, void *ctx)
{
    struct built *j = ctx;
    peer_conn c = peer_conn_of(j->app->set, 2);
    uint8_t body[16];

    (void)e;
    struct buf *out = peer_frame_begin(j->app->set, c, WIRE_RAFT, 0); /* never sent */
    assert_non_null(out);
    (void)buf_append_str(out, "half");
    j->pending_after_half = peer_pending(j->app->set, c);
    for (uint32_t i = 0; i < 2; i++) {
        body_fill(body, sizeof(body), i);
        out = peer_frame_begin(j->app->set, c, WIRE_RAFT, 0);
        assert_non_null(out);
        (void)buf_append(out, body, sizeof(body));
        assert_int_equal(peer_frame_send(j->app->set, c), 0);
    }
    assert_int_equal(peer_pending(j->app->set, c), 2 * (WIRE_FRAME_HEADER + sizeof(body)));
}

static void test_frame_built_in_place_is_sent_and_a_partial_frame_is_not(void **state)
{
    (void)state;
    struct cluster t;
    struct built j = {.app = &t.apps[0], .pending_after_half = 99};

    cluster_make(&t, 2, 3);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    assert_true(host_call(t.apps[0].host, build_run, &j));
    assert_int_equal(j.pending_after_half, 0);
    cluster_run(&t, SEC(2));
    assert_int_equal(t.apps[1].frames, 2);
    assert_int_equal(t.apps[1].out_of_order, 0);
    assert_int_equal(t.apps[1].lost, 0);
    world_destroy(t.world);
}

/* ---- refused connections --------------------------------------------------------------------- */

/* n1 dials n2 with the given expectations. The handshake must never succeed. */
static void stay_apart(struct cluster *t)
{
    struct app *a = &t->apps[0], *b = &t->apps[1];

    app_start(a);
    app_start(b);
    cluster_run(t, SEC(20));
    assert_int_equal(a->handshake_done, 0);
    assert_int_equal(b->handshake_done, 0);
    assert_int_equal(a->refused, 0);
    assert_int_equal(b->lost, 0);
    world_destroy(t->world);
}

static void test_member_with_another_data_directory_is_refused(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 4);
    app_add_member(&t.apps[0], &t.apps[1]);
    t.apps[0].members[0].store_id++;
    stay_apart(&t);
}

static void test_another_node_at_the_same_address_is_refused(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 5);
    app_add_member(&t.apps[0], &t.apps[1]);
    t.apps[0].members[0].id = 3;
    t.apps[0].members[0].store_id = 0;
    stay_apart(&t);
}

static void test_another_cluster_is_refused(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 6);
    app_add_member(&t.apps[0], &t.apps[1]);
    t.apps[1].self.cluster_id = 8;
    stay_apart(&t);
}

static void test_node_without_a_cluster_is_accepted(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 7);
    t.apps[1].self.cluster_id = 0;
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    assert_int_equal(t.apps[0].handshake_done, 2);
    assert_int_equal(t.apps[1].handshake_done, 2);
    world_destroy(t.world);
}

static void test_refused_handshake_is_never_answered(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 8);
    app_add_member(&t.apps[0], &t.apps[1]);
    t.apps[1].greet_rc = ERR_IDENTITY;
    stay_apart(&t);
}

/* The end that dials gets the reason from the owner of the other end, also if peer itself refuses
 * there. */
static void test_refused_end_receives_the_reason(void **state)
{
    (void)state;
    for (int by_owner = 0; by_owner < 2; by_owner++) {
        struct cluster t;
        cluster_make(&t, 2, 50);
        app_add_member(&t.apps[0], &t.apps[1]);
        if (by_owner)
            t.apps[1].greet_rc = ERR_BUSY;
        else
            t.apps[1].self.cluster_id = 8;
        app_start(&t.apps[0]);
        app_start(&t.apps[1]);
        cluster_run(&t, SEC(5));
        assert_true(t.apps[0].rejected > 1);
        assert_int_equal(t.apps[0].rejected, t.apps[1].refusing);
        assert_int_equal(t.apps[0].rejected_by, 2);
        assert_int_equal(t.apps[0].rejected_rc, by_owner ? ERR_BUSY : ERR_IDENTITY);
        assert_string_equal(t.apps[0].rejected_text, "n2 refuses n1");
        assert_int_equal(t.apps[0].handshake_done + t.apps[0].lost, 0);
        assert_int_equal(t.apps[0].refused, 0); /* its process is running */
        world_destroy(t.world);
    }
}

static void test_accepted_connections_are_bounded(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 4, 9);
    t.apps[0].config.accepted_max = 2;
    for (uint32_t i = 1; i < 4; i++)
        app_add_member(&t.apps[i], &t.apps[0]);
    for (uint32_t i = 0; i < 4; i++)
        app_start(&t.apps[i]);
    cluster_run(&t, SEC(10));
    assert_int_equal(t.apps[0].handshake_done, 2);
    assert_int_equal(t.apps[1].handshake_done + t.apps[2].handshake_done + t.apps[3].handshake_done,
                     2);
    world_destroy(t.world);
}

/* ---- the end of a connection ----------------------------------------------------------------- */

static void test_reset_connection_is_reported_and_dialled_again(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 10);
    cluster_start(&t);
    cluster_run(&t, SEC(5));
    struct app *a = &t.apps[0];
    peer_conn before = peer_conn_of(a->set, 2);
    world_reset_all(t.world, a->host, t.apps[1].host);
    cluster_run(&t, SEC(5));
    peer_conn after = peer_conn_of(a->set, 2);
    assert_true(after > before);
    assert_int_equal(a->lost, 2);
    assert_int_equal(a->lost_bye, 0);
    assert_int_equal(a->handshake_done, 4);
    assert_int_equal(a->refused, 0);
    world_destroy(t.world);
}

/* For 30 s, each connection is reset 100 ms after it was opened. */
static void test_redial_delay_stays_short_after_repeated_resets(void **state)
{
    (void)state;
    struct cluster t;
    uint32_t breaks = 0;

    cluster_make(&t, 2, 12);
    cluster_start(&t);
    cluster_run(&t, SEC(5));
    struct app *a = &t.apps[0];
    uint64_t changed_ns = world_now_ns(t.world), longest_ns = 0;
    bool there = true;
    for (uint64_t end_ns = changed_ns + SEC(30); world_now_ns(t.world) < end_ns;
         cluster_run(&t, MS(1))) {
        uint64_t now_ns = world_now_ns(t.world);
        bool was = there;
        there = peer_conn_of(a->set, 2) != 0;
        if (there && now_ns - changed_ns > MS(100)) {
            world_reset_all(t.world, a->host, t.apps[1].host);
            breaks++;
        }
        if (!there && now_ns - changed_ns > longest_ns)
            longest_ns = now_ns - changed_ns;
        if (there != was)
            changed_ns = now_ns;
    }
    assert_true(breaks > 100);
    assert_true(longest_ns <= MS(200));
    world_destroy(t.world);
}

static void test_crashed_member_is_suspected_at_once(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 11);
    cluster_start(&t);
    cluster_run(&t, SEC(5));
    uint64_t begun = world_now_ns(t.world);
    host_crash(t.apps[1].host, HOST_CRASH_PROCESS);
    cluster_run(&t, SEC(10));
    struct app *a = &t.apps[0];
    assert_int_equal(a->lost, 2);
    assert_int_equal(a->lost_bye, 0);
    assert_int_equal(a->refused, 1); /* once, not for every dial after it */
    assert_true(a->refused_ns - begun < MS(500));
    app_start(&t.apps[1]);
    cluster_run(&t, SEC(5));
    assert_int_equal(a->handshake_done, 4);
    world_destroy(t.world);
}

static void test_member_is_dialled_as_soon_as_it_is_back(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 11);
    cluster_start(&t);
    for (int round = 1; round <= 5; round++) {
        cluster_run(&t, MS(100));
        assert_int_equal(t.apps[0].handshake_done, 2 * round);
        host_crash(t.apps[1].host, HOST_CRASH_PROCESS);
        cluster_run(&t, SEC(10));
        app_start(&t.apps[1]);
    }
    world_destroy(t.world);
}

static void test_stopped_member_sends_bye_and_is_not_suspected(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 12);
    cluster_start(&t);
    cluster_run(&t, SEC(5));
    app_stop(&t.apps[1]);
    cluster_run(&t, SEC(10));
    assert_int_equal(t.apps[1].stopped, 1);
    assert_int_equal(host_exit_leak(t.apps[1].host), 0);
    assert_int_equal(t.apps[0].lost, 2);
    assert_int_equal(t.apps[0].lost_bye, 2);
    assert_int_equal(t.apps[0].refused, 0);
    world_destroy(t.world);
}

/* Bytes in flight to the stopping node must not turn its close notice into a reset. */
static void test_bye_arrives_while_the_other_end_is_sending(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 29);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0];
    host_pause(t.apps[1].host);
    app_send_all(a, peer_conn_of(a->set, 2), 0, 10, 1000);
    cluster_run(&t, MS(100)); /* the bytes stay unread */
    host_resume(t.apps[1].host);
    app_stop(&t.apps[1]);
    cluster_run(&t, SEC(10));
    assert_int_equal(a->lost, 2);
    assert_int_equal(a->lost_bye, 2);
    assert_int_equal(a->refused, 0);
    world_destroy(t.world);
}

static void test_two_that_leave_together_do_not_wait_for_each_other(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 28);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    app_stop(&t.apps[0]);
    app_stop(&t.apps[1]);
    cluster_run(&t, MS(500));
    assert_int_equal(t.apps[0].stopped, 1);
    assert_int_equal(t.apps[1].stopped, 1);
    world_destroy(t.world);
}

static void test_member_that_vanished_without_bye_is_detected(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 13);
    cluster_start(&t);
    cluster_run(&t, SEC(5));
    uint64_t begun = world_now_ns(t.world);
    world_black_hole(t.world, t.apps[0].host, t.apps[1].host);
    cluster_run(&t, SEC(8));
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(t.apps[i].lost,
                         2); /* the dialled after one idle time, the other after two */
        assert_true(t.apps[i].lost_ns - begun <= MS(5500));
        assert_int_equal(t.apps[i].handshake_done, 4); /* new connections work */
    }
    world_destroy(t.world);
}

static void test_idle_connections_stay_open(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 14);
    cluster_start(&t);
    cluster_run(&t, SEC(120));
    assert_int_equal(t.apps[0].handshake_done, 2);
    assert_int_equal(t.apps[0].lost, 0);
    assert_int_equal(t.apps[0].frames, 0); /* keepalives are internal to the module */
    world_destroy(t.world);
}

/* While a join request waits, the leader sends its health reports on that connection. */
static void test_a_connection_stays_open_if_only_the_accepting_end_sends(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 14);
    app_add_member(&t.apps[0], &t.apps[1]);
    app_start(&t.apps[1]);
    app_start(&t.apps[0]);
    cluster_run(&t, MS(500));
    for (uint32_t i = 0; i < 60; i++) {
        app_send_all(&t.apps[1], t.apps[1].last_greeted, i, 1, 100);
        cluster_run(&t, MS(300));
        assert_int_equal(t.apps[1].lost, 0);
    }
    assert_int_equal(t.apps[0].frames, 60);
    world_destroy(t.world);
}

/* On a busy machine, timers are late by more than one round trip. */
static void test_idle_connections_stay_open_on_a_busy_machine(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make_late(&t, 2, 14, MS(50));
    cluster_start(&t);
    cluster_run(&t, SEC(300));
    assert_int_equal(t.apps[0].handshake_done, 2);
    assert_int_equal(t.apps[0].lost, 0);
    world_destroy(t.world);
}

static void test_damaged_frames_close_the_connection_and_are_not_delivered(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 15);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0], *b = &t.apps[1];
    world_net(t.world)->flip_ppm = 1000 * 1000;
    app_send_all(a, peer_conn_of(a->set, 2), 0, 50, 1000); /* app_frame asserts on a wrong byte */
    cluster_run(&t, SEC(3));
    assert_true(b->lost >= 1);
    assert_int_equal(b->out_of_order, 0);
    assert_true(b->frames < 50);
    world_net(t.world)->flip_ppm = 0;
    cluster_run(&t, SEC(10));
    uint32_t next = b->next_in;
    app_send_all(a, peer_conn_of(a->set, 2), next, 10, 1000);
    cluster_run(&t, SEC(2));
    assert_int_equal(b->next_in, next + 10);
    world_destroy(t.world);
}

static void test_connection_may_be_closed_in_its_frame_callback(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 16);
    t.apps[1].close_on_frame = true;
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0], *b = &t.apps[1];
    app_send_all(a, peer_conn_of(a->set, 2), 0, 10, 100);
    cluster_run(&t, SEC(5));
    assert_int_equal(b->frames, 1); /* the rest of them is not shown any more */
    assert_int_equal(b->lost, 1);
    assert_int_equal(a->lost, 1);
    assert_int_equal(a->lost_bye, 1);
    assert_int_equal(a->greeted_dialled, 2);
    world_destroy(t.world);
}

/* ---- non-members ----------------------------------------------------------------------------- */

static void dial_run(struct env *e, void *ctx)
{
    struct app *a = ctx;
    (void)e;
    a->dial_rc = peer_dial(a->set, "n2:4002", a->config.dial_timeout_ms, &a->dialled);
}

static void close_run(struct env *e, void *ctx)
{
    struct app *a = ctx;
    uint32_t lost = a->lost;
    (void)e;
    peer_conn_close(a->set, a->dialled);
    peer_conn_close(a->set, a->dialled); /* harmless */
    assert_int_equal(a->lost, lost);     /* never inside of the call */
}

static void test_non_member_is_dialled_once_and_closed_on_demand(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 19);
    app_start(&t.apps[0]);
    app_start(&t.apps[1]);
    cluster_run(&t, MS(10));
    struct app *a = &t.apps[0];
    assert_true(host_call(a->host, dial_run, a));
    assert_int_equal(a->dial_rc, 0);
    cluster_run(&t, SEC(2));
    assert_int_equal(a->handshake_done, 1);
    assert_true(a->last_greeted == a->dialled);
    assert_true(host_call(a->host, close_run, a));
    cluster_run(&t, SEC(5));
    assert_int_equal(a->lost, 1);
    assert_true(a->last_lost == a->dialled);
    assert_int_equal(a->handshake_done, 1);
    assert_int_equal(t.apps[1].lost_bye, 1);
    world_destroy(t.world);
}

static void test_unreachable_non_member_is_reported_lost_once(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 20);
    app_start(&t.apps[0]);
    struct app *a = &t.apps[0];
    cluster_run(&t, MS(10));
    assert_true(host_call(a->host, dial_run, a));
    cluster_run(&t, SEC(20));
    assert_int_equal(a->handshake_done, 0);
    assert_int_equal(a->lost, 1);
    assert_int_equal(a->refused, 0);
    assert_true(a->last_lost == a->dialled);
    world_destroy(t.world);
}

/* ---- members change -------------------------------------------------------------------------- */

static void test_removed_member_receives_bye_and_is_not_dialled_again(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 3, 21);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0];
    peer_conn kept = peer_conn_of(a->set, 3);
    a->members[0] = a->members[1]; /* n2 leaves, n3 stays */
    a->member_count = 1;
    app_members_again(a);
    cluster_run(&t, SEC(10));
    assert_int_equal(peer_conn_of(a->set, 2), 0);
    assert_true(peer_conn_of(a->set, 3) == kept); /* untouched */
    assert_int_equal(t.apps[1].lost_bye, 1);
    assert_int_equal(t.apps[2].lost, 0);
    assert_int_equal(a->greeted_dialled, 2);
    world_destroy(t.world);
}

static void test_changed_store_id_or_address_is_dialled_again(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 22);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0];
    a->members[0].store_id = 0; /* matches any node */
    app_members_again(a);
    cluster_run(&t, SEC(5));
    assert_int_equal(a->greeted_dialled, 2);
    assert_int_equal(t.apps[1].lost_bye, 1);
    a->members[0].store_id = 999; /* matches no node */
    app_members_again(a);
    cluster_run(&t, SEC(5));
    assert_int_equal(peer_conn_of(a->set, 2), 0);
    a->members[0].store_id = 0;
    app_members_again(a);
    cluster_run(&t, SEC(5));
    assert_true(peer_conn_of(a->set, 2) != 0);
    a->members[0].addr = "n1:9"; /* not there any more */
    app_members_again(a);
    cluster_run(&t, SEC(5));
    assert_int_equal(peer_conn_of(a->set, 2), 0);
    world_destroy(t.world);
}

/* ---- the whole ------------------------------------------------------------------------------- */

static void test_stop_in_any_state_ends_everything_and_leaks_nothing(void **state)
{
    (void)state;
    /* from before the first dial to long after the last handshake */
    for (uint64_t at_us = 0; at_us < 4000; at_us += 100) {
        struct cluster t;
        cluster_make(&t, 3, 23 + at_us);
        cluster_start(&t);
        cluster_run(&t, at_us * 1000 + 1);
        app_stop(&t.apps[0]);
        cluster_run(&t, SEC(10));
        assert_int_equal(t.apps[0].stopped, 1);
        assert_false(host_up(t.apps[0].host));
        assert_int_equal(host_exit_leak(t.apps[0].host), 0);
        world_destroy(t.world);
    }
}

static void test_stop_does_not_wait_for_a_member_that_does_not_read(void **state)
{
    (void)state;
    struct cluster t;

    cluster_make(&t, 2, 24);
    cluster_start(&t);
    cluster_run(&t, SEC(2));
    struct app *a = &t.apps[0];
    struct send_job j = {.app = a,
                         .conn = peer_conn_of(a->set, 2),
                         .count = 100000,
                         .len_max = 2000,
                         .kind = WIRE_RAFT};
    host_pause(t.apps[1].host);
    assert_true(host_call(a->host, send_run, &j));
    cluster_run(&t, MS(100));
    uint64_t begun = world_now_ns(t.world);
    app_stop(a);
    while (a->stopped == 0 && world_now_ns(t.world) < begun + SEC(60))
        cluster_run(&t, MS(100));
    assert_int_equal(a->stopped, 1);
    assert_true(world_now_ns(t.world) - begun <= MS(1500));
    world_destroy(t.world);
}

static void test_every_failed_allocation_is_survived(void **state)
{
    (void)state;
    for (uint64_t k = 1; k <= 40; k++) {
        struct cluster t;
        cluster_make(&t, 2, 25);
        cluster_start(&t);
        cluster_run(&t, 1); /* booted */
        host_alloc_fail_at(t.apps[0].host, k);
        cluster_run(&t, SEC(10));
        struct app *a = &t.apps[0];
        host_alloc_fail_at(a->host, 0);
        assert_true(peer_conn_of(a->set, 2) != 0);
        app_send_all(a, peer_conn_of(a->set, 2), 0, 10, 100);
        cluster_run(&t, SEC(1));
        assert_int_equal(t.apps[1].frames, 10);
        world_destroy(t.world);
    }
}

static struct world_hash rough_hour(uint64_t seed)
{
    struct cluster t;

    cluster_make(&t, 3, seed);
    world_net(t.world)->reset_ppm = 20000;
    world_net(t.world)->refuse_ppm = 100000;
    world_net(t.world)->flip_ppm = 5000;
    cluster_start(&t);
    for (uint32_t i = 0; i < 60; i++) {
        cluster_run(&t, SEC(1));
        struct app *a = &t.apps[i % 3];
        peer_conn c = peer_conn_of(a->set, (i + 1) % 3 + 1);
        struct send_job j = {
            .app = a, .conn = c, .first = i, .count = 3, .len_max = 500, .kind = WIRE_RAFT};
        if (c)
            assert_true(host_call(a->host, send_run, &j));
    }
    uint32_t together =
        t.apps[0].handshake_done + t.apps[1].handshake_done + t.apps[2].handshake_done;
    assert_true(together > 12); /* connections failed and were reopened */
    for (uint32_t i = 0; i < 3; i++)
        assert_true(t.apps[i].lost <= t.apps[i].handshake_done);
    struct world_hash h = world_hash(t.world);
    world_destroy(t.world);
    return h;
}

static void test_same_seed_gives_the_same_history(void **state)
{
    (void)state;
    struct world_hash a = rough_hour(26), b = rough_hour(26), c = rough_hour(27);
    assert_true(a.a == b.a);
    assert_true(a.b == b.b);
    assert_false(a.a == c.a && a.b == c.b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_members_keep_one_connection_each_way),
        cmocka_unit_test(test_ends_agree_on_a_version_or_disconnect),
        cmocka_unit_test(test_frames_arrive_whole_and_in_order_for_any_segmentation),
        cmocka_unit_test(test_frame_built_in_place_is_sent_and_a_partial_frame_is_not),
        cmocka_unit_test(test_member_with_another_data_directory_is_refused),
        cmocka_unit_test(test_another_node_at_the_same_address_is_refused),
        cmocka_unit_test(test_another_cluster_is_refused),
        cmocka_unit_test(test_node_without_a_cluster_is_accepted),
        cmocka_unit_test(test_refused_handshake_is_never_answered),
        cmocka_unit_test(test_refused_end_receives_the_reason),
        cmocka_unit_test(test_accepted_connections_are_bounded),
        cmocka_unit_test(test_reset_connection_is_reported_and_dialled_again),
        cmocka_unit_test(test_redial_delay_stays_short_after_repeated_resets),
        cmocka_unit_test(test_crashed_member_is_suspected_at_once),
        cmocka_unit_test(test_member_is_dialled_as_soon_as_it_is_back),
        cmocka_unit_test(test_stopped_member_sends_bye_and_is_not_suspected),
        cmocka_unit_test(test_bye_arrives_while_the_other_end_is_sending),
        cmocka_unit_test(test_two_that_leave_together_do_not_wait_for_each_other),
        cmocka_unit_test(test_member_that_vanished_without_bye_is_detected),
        cmocka_unit_test(test_idle_connections_stay_open),
        cmocka_unit_test(test_a_connection_stays_open_if_only_the_accepting_end_sends),
        cmocka_unit_test(test_idle_connections_stay_open_on_a_busy_machine),
        cmocka_unit_test(test_damaged_frames_close_the_connection_and_are_not_delivered),
        cmocka_unit_test(test_connection_may_be_closed_in_its_frame_callback),
        cmocka_unit_test(test_non_member_is_dialled_once_and_closed_on_demand),
        cmocka_unit_test(test_unreachable_non_member_is_reported_lost_once),
        cmocka_unit_test(test_removed_member_receives_bye_and_is_not_dialled_again),
        cmocka_unit_test(test_changed_store_id_or_address_is_dialled_again),
        cmocka_unit_test(test_stop_in_any_state_ends_everything_and_leaks_nothing),
        cmocka_unit_test(test_stop_does_not_wait_for_a_member_that_does_not_read),
        cmocka_unit_test(test_every_failed_allocation_is_survived),
        cmocka_unit_test(test_same_seed_gives_the_same_history),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
