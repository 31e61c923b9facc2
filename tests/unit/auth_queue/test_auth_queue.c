/* Tests the queue for bcrypt checks. The test decides when the lane runs. */
#include <rq/auth_queue.h>
#include <rq/env_impl.h>
#include <rq/limits.h>
#include <rq/util/mem.h>

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#define HASH4 "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW" /* of "secret" */

static struct env_job *submitted;
static struct env_turn *turn;
static struct env_timer *timer;
static uint64_t clock_ns;
static uint64_t step_ns; /* by which each reading of the clock moves it */

enum { CHECK_MS = 50 };

static uint64_t w_random(struct env *e)
{
    (void)e;
    return 4;
}
static uint64_t w_now(struct env *e)
{
    (void)e;
    return clock_ns += step_ns;
}
static void w_timer_arm(struct env_timer *t, uint64_t due_ns)
{
    t->due_ns = due_ns;
    t->heap_at = 1;
    timer = t;
}
static void w_timer_disarm(struct env_timer *t)
{
    t->heap_at = 0;
    timer = NULL;
}
static void w_job_submit(struct env *e, enum env_lane lane, struct env_job *j)
{
    (void)e;
    assert_int_equal(lane, ENV_LANE_DATABASES);
    assert_null(submitted); /* one at a time */
    submitted = j;
}
static void w_turn_schedule(struct env_turn *t)
{
    t->scheduled = true;
    turn = t;
}
static void w_turn_cancel(struct env_turn *t)
{
    t->scheduled = false;
    turn = NULL;
}
static const struct env_ops world_ops = {.random_u64 = w_random,
                                         .now_ns = w_now,
                                         .timer_arm = w_timer_arm,
                                         .timer_disarm = w_timer_disarm,
                                         .job_submit = w_job_submit,
                                         .turn_schedule = w_turn_schedule,
                                         .turn_cancel = w_turn_cancel};
static struct env world = {.ops = &world_ops};

static void run_job(void)
{
    struct env_job *j = submitted;
    assert_non_null(j);
    submitted = NULL;
    step_ns = CHECK_MS * ENV_MS_NS;
    j->run(j);
    step_ns = 0;
    j->submitted = false;
    j->done(j);
}

/* Time passes until the timer fires; returns how many milliseconds. */
static uint64_t run_timer(void)
{
    struct env_timer *t = timer;
    assert_non_null(t);
    uint64_t before = clock_ns;
    if (t->due_ns > clock_ns)
        clock_ns = t->due_ns;
    w_timer_disarm(t);
    t->fire(t);
    return (clock_ns - before) / ENV_MS_NS;
}

struct requester {
    struct auth_queue_request wait;
    int notified; /* 1 + answer; 0: not yet */
};

static void notified(struct auth_queue_request *w, enum auth_queue_result answer)
{
    struct requester *a = LIST_ENTRY(w, struct requester, wait);
    assert_int_equal(a->notified, 0);
    a->notified = 1 + (int)answer;
}

static struct auth_queue *guard;

static enum auth_queue_result ask_from(uint32_t source, struct requester *a, const char *user,
                                       const char *password)
{
    const struct auth_request q = {
        .user = slice_str(user), .password = slice_str(password), .perms = AUTH_QUERY};
    memset(a, 0, sizeof(*a));
    a->wait.done = notified;
    a->wait.source = source;
    return auth_queue_ask(guard, &q, &a->wait);
}

static enum auth_queue_result ask(struct requester *a, const char *user, const char *password,
                                  uint32_t perms)
{
    const struct auth_request q = {
        .user = slice_str(user), .password = slice_str(password), .perms = perms};
    memset(a, 0, sizeof(*a));
    a->wait.done = notified;
    return auth_queue_ask(guard, &q, &a->wait);
}

static int setup(void **state)
{
    struct err_text why;
    (void)state;
    submitted = NULL;
    turn = NULL;
    timer = NULL;
    clock_ns = ENV_S_NS;
    return auth_queue_create(
        &world,
        slice_str("[{\"username\":\"bob\",\"password\":\"" HASH4 "\",\"perms\":[\"query\"]},"
                  "{\"username\":\"tom\",\"password\":\"s\",\"perms\":[\"all\"]}]"),
        &guard, &why);
}

static int teardown(void **state)
{
    (void)state;
    auth_queue_destroy(guard);
    return 0;
}

static void count(void *ctx)
{
    ++*(int *)ctx;
}

static void test_without_a_file_everything_is_permitted(void **state)
{
    struct requester a = {.wait = {.done = notified}};
    const struct auth_request q = {
        .user = slice_str("x"), .password = slice_str("y"), .perms = AUTH_ALL};
    (void)state;
    assert_int_equal(auth_queue_ask(NULL, &q, &a.wait), AUTH_QUEUE_YES);
}

static void test_plain_passwords_are_answered_at_once(void **state)
{
    struct requester a;
    (void)state;
    assert_int_equal(ask(&a, "tom", "s", AUTH_QUERY), AUTH_QUEUE_YES);
    assert_int_equal(ask(&a, "", "", AUTH_QUERY), AUTH_QUEUE_NO);
    assert_null(submitted);
}

static void test_one_check_serves_all_requests_with_the_same_password(void **state)
{
    struct requester a, b, c;
    (void)state;
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_LATER);
    assert_int_equal(ask(&b, "bob", "secret", AUTH_EXECUTE), AUTH_QUEUE_LATER);
    assert_int_equal(ask(&c, "bob", "wrong", AUTH_QUERY), AUTH_QUEUE_LATER);
    run_job();
    assert_int_equal(a.notified, 1 + AUTH_QUEUE_YES);
    assert_int_equal(b.notified, 1 + AUTH_QUEUE_NO);
    assert_int_equal(c.notified, 0);
    run_job();
    assert_int_equal(c.notified, 1 + AUTH_QUEUE_NO);
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_YES);
    assert_int_equal(ask(&c, "bob", "wrong", AUTH_QUERY), AUTH_QUEUE_NO);
    assert_null(submitted);
}

static void test_a_canceled_request_gets_no_callback(void **state)
{
    struct requester a, b;
    (void)state;
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_LATER);
    assert_int_equal(ask(&b, "bob", "wrong", AUTH_QUERY), AUTH_QUEUE_LATER);
    auth_queue_cancel(&a.wait);
    auth_queue_cancel(&a.wait);
    auth_queue_cancel(&b.wait);
    run_job();
    assert_int_equal(a.notified, 0);
    assert_null(submitted); /* no request waits for the other check */
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY),
                     AUTH_QUEUE_YES); /* the result was cached */
}

static void forget_all(struct requester *all, int count)
{
    for (int i = 0; i < count; i++)
        auth_queue_cancel(&all[i].wait);
}

/* No request waits any more. A check may still be running. */
static void finish(void)
{
    if (submitted)
        run_job();
    assert_null(submitted);
}

static void guess_all(struct requester *all, int count, uint32_t source)
{
    for (int i = 0; i < count; i++) {
        char guess[32];
        (void)snprintf(guess, sizeof(guess), "%u-%d", source, i);
        assert_int_equal(ask_from(source, &all[i], "bob", guess), AUTH_QUEUE_LATER);
    }
}

static void test_a_full_queue_drops_the_oldest_of_the_busiest_source(void **state)
{
    static struct requester all[LIMIT_AUTH_QUEUE_CHECKS], other, late;
    (void)state;
    guess_all(all, LIMIT_AUTH_QUEUE_CHECKS - 1, 1);
    assert_int_equal(ask_from(2, &other, "bob", "other"), AUTH_QUEUE_LATER);
    assert_int_equal(ask_from(1, &late, "bob", "secret"), AUTH_QUEUE_LATER);
    (void)run_timer();
    assert_int_equal(all[0].notified, 0); /* its check runs */
    assert_int_equal(all[1].notified, 1 + AUTH_QUEUE_FULL);
    assert_int_equal(all[2].notified, 0);
    assert_int_equal(other.notified, 0);
    run_job();
    run_job(); /* of the other source */
    run_job(); /* the oldest */
    run_job();
    assert_int_equal(late.notified, 1 + AUTH_QUEUE_YES);
    forget_all(all, LIMIT_AUTH_QUEUE_CHECKS);
    auth_queue_cancel(&other.wait);
    finish();
}

static void test_the_source_with_the_fewest_waiting_is_next(void **state)
{
    static struct requester all[20], right;
    (void)state;
    guess_all(all, 20, 1);
    assert_int_equal(ask_from(2, &right, "bob", "secret"), AUTH_QUEUE_LATER);
    run_job(); /* was already running */
    run_job();
    assert_int_equal(right.notified, 1 + AUTH_QUEUE_YES);
    forget_all(all, 20);
    finish();
}

enum { GUESSERS = 40 };

static void guess_again(struct requester *a)
{
    static int serial;
    char guess[32];
    (void)snprintf(guess, sizeof(guess), "again-%d", serial++);
    assert_int_equal(ask_from(1, a, "bob", guess), AUTH_QUEUE_LATER);
}

/* Until the right password is answered, or `limit` checks are over. */
static int checks_until_right(struct requester *all, struct requester *right, int limit)
{
    int checks = 0;
    while (checks < limit && !(right && right->notified)) {
        if (submitted) {
            run_job();
            checks++;
        } else {
            (void)run_timer();
        }
        for (int i = 0; i < GUESSERS; i++)
            if (all[i].notified) {
                assert_int_equal(all[i].notified, 1 + AUTH_QUEUE_NO);
                guess_again(&all[i]);
            }
    }
    return checks;
}

/* Clients with wrong passwords and one with the right one, all of one source, each with one request
 * at a time. */
static void test_clients_that_guess_leave_time_to_others(void **state)
{
    enum { CHECKS = 400 };
    static struct requester all[GUESSERS];
    struct requester right;
    (void)state;
    guess_all(all, GUESSERS, 1);
    assert_int_equal(ask_from(1, &right, "bob", "secret"), AUTH_QUEUE_LATER);
    assert_true(checks_until_right(all, &right, CHECKS) <=
                3); /* does not wait for the 40 before it */
    uint64_t began = clock_ns;
    (void)checks_until_right(all, NULL, CHECKS);
    /* Those that are in the queue come at once; of the time after them, a quarter is used. */
    assert_true((clock_ns - began) / ENV_MS_NS >= (CHECKS - GUESSERS - 4) * 4 * CHECK_MS);
    forget_all(all, GUESSERS);
    finish();
}

/* They never wait for an answer: each check finds 40 new guesses. */
static void test_clients_that_give_up_do_not_keep_others_out(void **state)
{
    static struct requester all[GUESSERS];
    struct requester right;
    int checks = 0;
    (void)state;
    guess_all(all, GUESSERS, 1);
    assert_int_equal(ask_from(1, &right, "bob", "secret"), AUTH_QUEUE_LATER);
    while (!right.notified) {
        forget_all(all, GUESSERS);
        for (int i = 0; i < GUESSERS; i++)
            guess_again(&all[i]);
        run_job();
        assert_true(++checks <= 4);
    }
    assert_int_equal(right.notified, 1 + AUTH_QUEUE_YES);
    forget_all(all, GUESSERS);
    finish();
}

static void test_a_half_closed_connection_comes_last_and_is_not_delayed(void **state)
{
    struct requester first, closed, open, delayed;
    (void)state;
    assert_int_equal(ask_from(1, &first, "bob", "wrong-1"), AUTH_QUEUE_LATER); /* runs */
    assert_int_equal(ask_from(1, &open, "bob", "secret"), AUTH_QUEUE_LATER);
    assert_int_equal(ask_from(2, &closed, "bob", "wrong-2"), AUTH_QUEUE_LATER);
    auth_queue_half_closed(guard, &closed.wait);
    run_job();
    run_job();
    assert_int_equal(open.notified, 1 + AUTH_QUEUE_YES);
    assert_int_equal(ask_from(1, &delayed, "bob", "wrong-3"), AUTH_QUEUE_LATER);
    run_job();
    run_job();
    assert_int_equal(closed.notified, 1 + AUTH_QUEUE_NO);
    assert_int_equal(delayed.notified, 0); /* decided, but not sent */
    auth_queue_half_closed(guard, &delayed.wait);
    assert_int_equal(run_timer(), 0);
    assert_int_equal(delayed.notified, 1 + AUTH_QUEUE_NO);
}

static void test_the_delay_has_a_limit_and_ends_with_the_client(void **state)
{
    static struct requester all[LIMIT_AUTH_QUEUE_DELAY_MS / CHECK_MS];
    int count = (int)(sizeof(all) / sizeof(all[0]));
    (void)state;
    for (int i = 0; i < count; i++) {
        char guess[16];
        (void)snprintf(guess, sizeof(guess), "%d", i);
        assert_int_equal(ask(&all[i], "bob", guess, AUTH_QUERY), AUTH_QUEUE_LATER);
        run_job();
    }
    assert_int_equal(all[0].notified, 1 + AUTH_QUEUE_NO); /* nothing before it */
    auth_queue_cancel(&all[1].wait);
    assert_true(run_timer() <= LIMIT_AUTH_QUEUE_DELAY_MS);
    assert_int_equal(all[1].notified, 0);
    while (timer)
        assert_true(run_timer() <= LIMIT_AUTH_QUEUE_DELAY_MS);
    for (int i = 2; i < count; i++)
        assert_int_equal(all[i].notified, 1 + AUTH_QUEUE_NO);
}

static void test_a_source_is_an_address_or_an_ipv6_network(void **state)
{
    (void)state;
    assert_int_equal(auth_queue_source("192.0.2.1:4001"), auth_queue_source("192.0.2.1:4002"));
    assert_int_not_equal(auth_queue_source("192.0.2.1:4001"), auth_queue_source("192.0.2.2:4001"));
    assert_int_equal(auth_queue_source("[2001:db8:1:2:3:4:5:6]:1"),
                     auth_queue_source("[2001:db8:1:2:9::]:2"));
    assert_int_not_equal(auth_queue_source("[2001:db8:1:2::1]:1"),
                         auth_queue_source("[2001:db8:1:3::1]:1"));
    assert_int_equal(auth_queue_source("[2001:db8::1]:1"), auth_queue_source("[2001:db8::2]:2"));
    assert_int_equal(auth_queue_source("?"), auth_queue_source("?"));
}

static void test_out_of_memory_is_no_refusal(void **state)
{
    struct requester a;
    (void)state;
    mem_fault_arm(1);
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_FULL);
    mem_fault_arm(0);
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_LATER);
    mem_fault_arm(1);
    run_job();
    mem_fault_arm(0);
    assert_int_equal(a.notified, 1 + AUTH_QUEUE_FULL);
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_LATER);
    run_job();
    assert_int_equal(a.notified, 1 + AUTH_QUEUE_YES);
}

static void test_stop_waits_for_the_running_check(void **state)
{
    struct requester a, b;
    int stopped = 0;
    (void)state;
    assert_int_equal(ask(&a, "bob", "secret", AUTH_QUERY), AUTH_QUEUE_LATER);
    assert_int_equal(ask(&b, "bob", "wrong", AUTH_QUERY), AUTH_QUEUE_LATER);
    auth_queue_cancel(&a.wait);
    auth_queue_cancel(&b.wait);
    auth_queue_stop(guard, count, &stopped);
    assert_null(turn);
    run_job();
    assert_null(submitted);
    assert_non_null(turn);
    turn->scheduled = false;
    turn->run(turn);
    assert_int_equal(stopped, 1);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(test_without_a_file_everything_is_permitted),
        CASE(test_plain_passwords_are_answered_at_once),
        CASE(test_one_check_serves_all_requests_with_the_same_password),
        CASE(test_a_canceled_request_gets_no_callback),
        CASE(test_a_full_queue_drops_the_oldest_of_the_busiest_source),
        CASE(test_the_source_with_the_fewest_waiting_is_next),
        CASE(test_clients_that_guess_leave_time_to_others),
        CASE(test_clients_that_give_up_do_not_keep_others_out),
        CASE(test_a_half_closed_connection_comes_last_and_is_not_delayed),
        CASE(test_the_delay_has_a_limit_and_ends_with_the_client),
        CASE(test_a_source_is_an_address_or_an_ipv6_network),
        CASE(test_out_of_memory_is_no_refusal),
        CASE(test_stop_waits_for_the_running_check),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
