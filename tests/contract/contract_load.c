/* contract_load.c — env_uv under high load: batches of socket calls must be invisible to the owners
 * of streams. Where the kernel refuses io_uring, the same cases run without it. */
#define _GNU_SOURCE /* liburing.h */
#include "contract_link.h"
#include "env_uv_int.h"
#include <fcntl.h>
#include <liburing.h>
#include <rq/util/prng.h>
#include <sched.h>
#include <unistd.h>

enum { LINKS = UV_BATCH_MAX + 10 };

static struct link links[LINKS];
/* The next data() of an accepted end calls this for all other links. */
static void (*interfere)(void *link);

static void on_data_interfere(void *ctx, struct slice bytes)
{
    on_data(ctx, bytes);
    for (int i = 0; interfere && i < LINKS; i++)
        if (&links[i].accepted != ctx)
            interfere(&links[i]);
    interfere = NULL;
}

/* In these cases the dialed ends send. */
static void do_batch_output(void *link)
{
    struct link *l = link;

    CHECK(((struct uv_stream *)(void *)l->accepted.stream)->batches_output);
    CHECK(!((struct uv_stream *)(void *)l->dialed.stream)->batches_output);
    ((struct uv_stream *)(void *)l->dialed.stream)->batches_output = true;
}

static void do_each(void *ctx)
{
    void (**step)(void *link) = ctx;

    for (int i = 0; i < LINKS; i++)
        (*step)(&links[i]);
}

static void each_in_one_turn(void (*step)(void *link))
{
    contract_call(links->c, do_each, &step);
}

static void until_each(bool (*met)(void *link))
{
    for (int i = 0; i < LINKS; i++)
        if (!met(&links[i]))
            contract_until(links->c, met, &links[i]);
}

/* Afterwards the next reads of the accepted ends are batched. Destroying the environment closes
 * them. */
static void links_open(struct contract *c)
{
    static const struct env_stream_events events = {on_opened, on_data_interfere, on_ended,
                                                    on_drained, on_closed};

    for (int i = 0; i < LINKS; i++) {
        link_listen(&links[i], c);
        links[i].accepted_events = &events;
    }
    each_in_one_turn(do_connect);
    until_each(both_open);
    each_in_one_turn(do_batch_output);
    each_in_one_turn(do_send_small);
    until_each(accepted_got_all);
}

static bool has_interfered(void *ctx)
{
    (void)ctx;
    return interfere == NULL;
}

static void only_one_receives_after(struct contract *c, void (*step)(void *link))
{
    int count = 0;

    links_open(c);
    interfere = step;
    each_in_one_turn(do_send_small);
    contract_until(c, has_interfered, NULL);
    contract_linger(c);
    for (int i = 0; i < LINKS; i++)
        count += accepted_got_all(&links[i]);
    CHECK(count == 1);
}

static void check_complete_before_the_end(void)
{
    until_each(accepted_ended);
    for (int i = 0; i < LINKS; i++) {
        CHECK(accepted_got_all(&links[i]));
        CHECK_TEXT(links[i].accepted.event_text, "data ended:ERR_EOF");
    }
}

static void do_send_and_end(void *link)
{
    do_send_small(link);
    if (((struct link *)link - links) % 2)
        do_finish_dialed(link);
    else
        do_close_dialed(link);
}

static void do_read_and_stop(void *link)
{
    do_read_accepted(link);
    do_stop_read_accepted(link);
}

static void test_input_is_kept_for_a_stream_that_stops_reading(struct contract *c)
{
    only_one_receives_after(c, do_stop_read_accepted);
    each_in_one_turn(do_read_and_stop);
    each_in_one_turn(do_send_and_end);
    each_in_one_turn(do_read_accepted);
    check_complete_before_the_end();
}

static void test_closed_stream_gets_no_input(struct contract *c)
{
    only_one_receives_after(c, do_close_accepted);
}

static void do_send_short_and_long(void *link)
{
    do_send_small(link);
    CHECK(send_pattern(&((struct link *)link)->dialed, UV_BATCH_TRANSFER_BYTES + 1, NO_LIMIT) == 0);
    do_send_and_end(link);
}

static void test_writes_and_the_end_keep_their_order(struct contract *c)
{
    links_open(c);
    each_in_one_turn(do_send_short_and_long);
    check_complete_before_the_end();
}

/* A close with unread input sends RST. */
static void do_reset(void *link)
{
    CHECK(send_pattern(&((struct link *)link)->accepted, UV_BATCH_TRANSFER_BYTES + 1, NO_LIMIT) ==
          0);
    do_close_dialed(link);
}

static void test_reset_is_not_an_end_of_input(struct contract *c)
{
    links_open(c);
    each_in_one_turn(do_reset);
    until_each(accepted_ended);
    for (int i = 0; i < LINKS; i++)
        CHECK_TEXT(links[i].accepted.event_text, "data ended:ERR_RESET");
}

static size_t reported_pending;

static void do_fill_the_kernel(void *link)
{
    struct env_stream *s = ((struct link *)link)->dialed.stream;

    while (!((struct uv_stream *)(void *)s)->write_busy) {
        do_send_small(link);
        reported_pending = env_stream_pending(s);
        uv_env_streams_send(uv_env_of(s->env));
        CHECK(env_stream_pending(s) <= reported_pending);
    }
}

static void test_pending_output_grows_only_by_a_write(struct contract *c)
{
    link_open_unread(links, c);
    contract_call(c, do_batch_output, links);
    contract_call(c, do_fill_the_kernel, links);
    contract_call(c, do_read_accepted, links);
    contract_until(c, accepted_got_all, links);
    CHECK(links->dialed.drained == (reported_pending > 0));
}

/* Replaces the descriptor of the ring, so that each call with it fails. libuv 1.50 has a ring of
 * its own, which must stay intact. */
static void ring_break(const struct uv_env *u)
{
    const struct io_uring *queue = (const void *)u->batches.ring; /* its first field */
    int other = open("/dev/null", O_RDONLY);

    CHECK(!queue || dup2(other, queue->ring_fd) == queue->ring_fd);
    (void)close(other);
}

static void test_failure_of_io_uring_loses_no_byte(struct contract *c)
{
    links_open(c);
    ring_break(uv_env_of(c->env));
    each_in_one_turn(do_send_small);
    each_in_one_turn(do_send_and_end);
    check_complete_before_the_end();
    CHECK(!uv_env_of(c->env)->batches.allowed);
}

const struct contract_case contract_load_cases[] = {
    {"input_is_kept_for_a_stream_that_stops_reading",
     test_input_is_kept_for_a_stream_that_stops_reading},
    {"closed_stream_gets_no_input", test_closed_stream_gets_no_input},
    {"writes_and_the_end_keep_their_order", test_writes_and_the_end_keep_their_order},
    {"reset_is_not_an_end_of_input", test_reset_is_not_an_end_of_input},
    {"pending_output_grows_only_by_a_write", test_pending_output_grows_only_by_a_write},
    {"failure_of_io_uring_loses_no_byte", test_failure_of_io_uring_loses_no_byte},
    {"loop_runs_beside_two_blocked_jobs", contract_loop_runs_beside_two_blocked_jobs},
    {"chains_of_jobs_need_no_other_event", contract_chains_of_jobs_need_no_other_event},
    {NULL, NULL},
};

/* ---- cases for the driver without forced load ------------------------------------------------ */

void contract_many_inputs_are_high_load_for_a_short_time(struct contract *c)
{
    struct uv_env *u = uv_env_of(c->env);

    CHECK(u->load.high_until_ms == 0);
    links_open(c);
    CHECK(u->load.high_until_ms > 0);
    CHECK(u->load.high_until_ms < uv_now(&u->loop) + 1000);
}

void contract_io_uring_can_be_switched_off(struct contract *c)
{
    const struct env_uv_config config = {.read_threads = 1, .io_uring = false};
    struct err_text why;
    struct env *e;

    (void)c;
    CHECK(env_uv_create(&config, &e, &why) == 0);
    struct uv_env *u = uv_env_of(e);
    u->workers.keeps_loop = true;
    CHECK(!uv_env_batches_wanted(u));
    CHECK(!u->batches.ring);
    env_uv_destroy(e);
}

static void count_firing(struct env_timer *t)
{
    ++*(int *)t->ctx;
}

/* Random changes of ordered and of new timers, compared with a linear search. */
void contract_alarm_is_that_of_the_earliest_timer(struct contract *c)
{
    enum { COUNT = 20 };
    uint64_t base_ms = env_now_ns(c->env) / ENV_MS_NS + 1000;
    struct env_timer timers[COUNT];
    struct prng random;
    int fired = 0;

    prng_init(&random, 1);
    for (int i = 0; i < COUNT; i++)
        env_timer_init(&timers[i], c->env, count_firing, &fired);
    for (int step = 0; step < 50000; step++) {
        struct env_timer *t = &timers[prng_below(&random, COUNT)];
        uint64_t first_ns = 0;
        if (prng_below(&random, 2))
            env_timer_arm_at(t, (base_ms + prng_below(&random, 100)) * ENV_MS_NS);
        else
            env_timer_disarm(t);
        if (prng_below(&random, 8))
            continue;
        for (t = timers; t < timers + COUNT; t++)
            if (env_timer_armed(t) && (first_ns == 0 || t->due_ns < first_ns))
                first_ns = t->due_ns;
        uv_env_timers_set_alarm(uv_env_of(c->env));
        CHECK(uv_env_of(c->env)->alarm_ms == first_ns / ENV_MS_NS);
    }
    for (int i = 0; i < COUNT; i++)
        env_timer_disarm(&timers[i]);
    CHECK(fired == 0);
}
