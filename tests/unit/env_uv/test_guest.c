/* test_guest.c — the driver inside another program: wake-ups, signals, halt and fork(). Callbacks and
 * jobs use ASSERT, because cmocka works only on the main thread. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "env_uv_int.h"
#include <arpa/inet.h>
#include <fcntl.h>
#include <locale.h>
#include <rq/env_proc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum place { NOWHERE, TIMER, TURN, WOKEN, ACCEPTED, OPENED, DATA, ENDED, CLOSED, DONE, JOB };
enum { PLACE_COUNT = JOB + (int)ENV_LANE_COUNT, WAKES = 2000, FD_MAX = 256 };

static char dir[] = "/tmp/rq_guest_XXXXXX", lock_path[64], file_path[64];
static struct fixture {
    struct env *env;
    int halts_in;
    struct env_file *file;
    struct env_lock *lock;
    struct env_listener *listener;
    struct env_stream *accepted, *dialed;
    struct sockaddr_in address;
    struct env_job job, long_job;
    struct env_timer timer;
    struct env_turn turn;
    uv_sem_t signal, proceed;
    unsigned wakes, lines;
    char line[200];
} t;

static void reached(int place)
{
    ASSERT(t.halts_in >= JOB || !env_halted(t.env));
    if (place == t.halts_in)
        env_halt(t.env, "broken");
}

static void on_line(void *ctx, enum env_log_level level, const char *text)
{
    (void)ctx, (void)level;
    t.lines++;
    (void)snprintf(t.line, sizeof(t.line), "%s", text);
}

static void on_woken(void *ctx)
{
    (void)ctx;
    reached(WOKEN);
    uv_sem_post(&t.signal);
    if (++t.wakes == WAKES)
        env_uv_stop(t.env);
}

static void on_opened(void *ctx, int rc)
{
    const struct slice byte = slice_str("x");

    (void)ctx;
    ASSERT(rc == 0);
    reached(OPENED);
    (void)!env_stream_write(t.dialed, &byte, 1, 1);
    env_stream_finish(t.dialed);
}

static void on_data(void *ctx, struct slice bytes)
{
    (void)ctx, (void)bytes;
    reached(DATA);
}

static void on_ended(void *stream, int rc)
{
    (void)rc;
    reached(ENDED);
    env_stream_close(stream);
}

static void on_closed(void *ctx)
{
    (void)ctx;
    reached(CLOSED);
}

static void on_drained(void *ctx)
{
    (void)ctx;
}

static const struct env_stream_events events = {on_opened, on_data, on_ended, on_drained,
                                                on_closed};

static void on_accepted(void *ctx, struct env_stream *s)
{
    (void)ctx;
    reached(ACCEPTED);
    env_stream_attach(s, &events, s);
    env_stream_read_start(s);
    t.accepted = s;
    if (t.halts_in == NOWHERE)
        env_uv_stop(t.env);
}

static void on_timer(struct env_timer *timer)
{
    (void)timer;
    reached(TIMER);
}

static void on_turn(struct env_turn *turn)
{
    (void)turn;
    reached(TURN);
}

static void on_run(struct env_job *j)
{
    if (t.halts_in >= JOB)
        reached(JOB + (int)j->lane);
}

static void on_done(struct env_job *j)
{
    (void)j;
    ASSERT(t.halts_in < JOB);
    reached(DONE);
    if (t.halts_in == NOWHERE)
        env_uv_stop(t.env);
}

static void submit(struct env_job *j, enum env_lane lane, void (*run)(struct env_job *))
{
    *j = (struct env_job){.run = run, .done = on_done};
    env_job_submit(t.env, lane, j);
}

/* ---- the view of the program ----------------------------------------------------------------- */

static int descriptor_count(bool inheritable)
{
    int count = 0;

    for (int fd = 0; fd < FD_MAX; fd++)
        count += inheritable ? fcntl(fd, F_GETFD) == 0 : fcntl(fd, F_GETFD) >= 0;
    return count;
}

static bool is_locked(void)
{
    const int fd = open(lock_path, O_RDWR);
    const bool locked = flock(fd, LOCK_EX | LOCK_NB) != 0;

    assert_int_equal(close(fd), 0);
    return locked;
}

static int dial(void)
{
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (connect(fd, (struct sockaddr *)&t.address, sizeof(t.address)) == 0)
        return fd;
    (void)close(fd);
    return -1;
}

/* Creates a guest with a lock, a mapped file, a listener and a connection; returns its other end. */
static int guest_create(void)
{
    const struct env_uv_config config = {
        .log.line = on_line, .read_threads = 3, .guest = true, .woken = on_woken};
    const unsigned pid = (unsigned)getpid();
    char host[32], addr[40]; /* no other process uses this host, so a closed port stays closed */
    void *mapped;

    t = (struct fixture){.halts_in = NOWHERE};
    (void)snprintf(host, sizeof(host), "127.%u.%u.%u", 128 + (pid >> 16), pid >> 8 & 255,
                   pid & 255);
    (void)snprintf(addr, sizeof(addr), "%s:0", host);
    assert_int_equal(uv_sem_init(&t.signal, 0) || uv_sem_init(&t.proceed, 0), 0);
    assert_int_equal(env_uv_create(&config, &t.env, NULL), 0);
    assert_int_equal(env_lock_take(t.env, lock_path, &t.lock), 0);
    assert_int_equal(env_file_open(t.env, file_path, ENV_FILE_CREATE, &t.file), 0);
    assert_int_equal(env_file_write(t.file, "a", 1, 0), 0);
    assert_int_equal(env_file_map(t.file, 0, 1, &mapped), 0);
    assert_int_equal(env_listen(t.env, addr, on_accepted, NULL, &t.listener, NULL), 0);
    const long port = strtol(strchr(env_listener_addr(t.listener), ':') + 1, NULL, 10);
    assert_int_equal(uv_ip4_addr(host, (int)port, &t.address), 0);
    env_timer_init(&t.timer, t.env, on_timer, NULL);
    env_turn_init(&t.turn, t.env, on_turn, NULL);
    const int client = dial();
    env_uv_run(t.env);
    assert_null(env_uv_halt_reason(t.env));
    return client;
}

static void guest_destroy(int client)
{
    env_uv_destroy(t.env);
    (void)close(client);
    assert_false(is_locked());
}

/* ---- tests ----------------------------------------------------------------------------------- */

static void wake_often(void *arg)
{
    (void)arg;
    for (int i = 0; i < WAKES; i++) {
        env_uv_wake(t.env);
        uv_sem_wait(&t.signal);
    }
}

static void wait_run(struct env_job *j)
{
    (void)j;
    uv_sem_wait(&t.proceed);
}

static void test_no_wake_up_is_lost(void **state)
{
    (void)state;
    for (int beside_job = 0; beside_job < 2; beside_job++) {
        const int client = guest_create();
        uv_thread_t thread;
        if (beside_job)
            submit(&t.job, ENV_LANE_LOG, wait_run);
        assert_int_equal(uv_thread_create(&thread, wake_often, NULL), 0);
        env_uv_run(t.env);
        assert_int_equal(uv_thread_join(&thread), 0);
        uv_sem_post(&t.proceed);
        guest_destroy(client);
    }
}

static void signals_run(struct env_job *j)
{
    struct rlimit before, small;
    sigset_t mask;
    int ends[2];

    (void)j;
    ASSERT(uselocale((locale_t)0) != LC_GLOBAL_LOCALE);
    ASSERT(pthread_sigmask(SIG_BLOCK, NULL, &mask) == 0);
    ASSERT(sigismember(&mask, SIGINT));
    ASSERT(sigismember(&mask, SIGCHLD));
    ASSERT(!sigismember(&mask, SIGSEGV));
    ASSERT(pipe(ends) == 0);
    ASSERT(close(ends[0]) == 0);
    ASSERT(write(ends[1], "x", 1) == -1);
    ASSERT(close(ends[1]) == 0);
    ASSERT(getrlimit(RLIMIT_FSIZE, &before) == 0);
    small = (struct rlimit){1, before.rlim_max};
    ASSERT(setrlimit(RLIMIT_FSIZE, &small) == 0);
    const int rc = env_file_write(t.file, "x", 1, 100);
    ASSERT(setrlimit(RLIMIT_FSIZE, &before) == 0);
    ASSERT(rc == ERR_IO);
}

static void test_signals_are_blocked_and_keep_their_dispositions(void **state)
{
    (void)state;
    (void)signal(SIGPIPE, SIG_DFL);
    (void)signal(SIGXFSZ, SIG_DFL);
    const int client = guest_create();
    for (int lane = 0; lane < ENV_LANE_COUNT; lane++) {
        submit(&t.job, (enum env_lane)lane, signals_run);
        env_uv_run(t.env);
    }
    guest_destroy(client);
    assert_true(signal(SIGPIPE, SIG_DFL) == SIG_DFL);
    assert_true(signal(SIGXFSZ, SIG_DFL) == SIG_DFL);
}

static void long_run(struct env_job *j)
{
    struct env_file *f;

    (void)j;
    ASSERT(mem_region_zalloc(1000) != NULL); /* for the leak check */
    uv_sem_post(&t.signal);
    ASSERT(!env_job_sleep(t.env, UINT64_MAX, NULL));
    ASSERT(env_halted(t.env));
    ASSERT(env_file_write(t.file, "b", 1, 0) == ERR_IO);
    ASSERT(env_file_sync(t.file) == ERR_IO);
    ASSERT(env_file_truncate(t.file, 0) == ERR_IO);
    ASSERT(env_file_remove(t.env, file_path) == ERR_IO);
    ASSERT(env_file_rename(t.env, file_path, lock_path) == ERR_IO);
    ASSERT(env_file_open(t.env, lock_path, 0, &f) == ERR_IO);
    env_error(t.env, "test", "a consequence of the halt");
    uv_sem_wait(&t.proceed);
    env_halt(t.env, "another consequence");
}

static void halt_check(int place)
{
    const int client = guest_create();
    char byte;

    t.halts_in = place;
    submit(&t.long_job, place == JOB + (int)ENV_LANE_READ ? ENV_LANE_LOG : ENV_LANE_READ, long_run);
    uv_sem_wait(&t.signal);
    env_timer_arm(&t.timer, 0);
    env_turn_schedule(&t.turn);
    env_uv_wake(t.env);
    assert_int_equal(
        env_stream_connect(t.env, env_listener_addr(t.listener), &events, NULL, &t.dialed), 0);
    submit(&t.job, place >= JOB ? (enum env_lane)(place - JOB) : ENV_LANE_APPLY, on_run);
    env_uv_run(t.env);

    assert_string_equal(env_uv_halt_reason(t.env), "broken");
    assert_int_equal(read(client, &byte, 1), 0);
    assert_int_equal(dial(), -1);
    assert_true(is_locked()); /* long_job has not ended */
    uv_sem_post(&t.proceed);
    guest_destroy(client);
    assert_int_equal(t.lines, 1);
    assert_string_equal(strstr(t.line, "[ERROR]"), "[ERROR] FATAL: broken");
}

static void test_halt_in_any_callback_or_job_releases_everything(void **state)
{
    (void)state;
    guest_destroy(guest_create()); /* libuv keeps one pipe for the process */
    const int before = descriptor_count(false);
    for (int place = TIMER; place < PLACE_COUNT; place++)
        halt_check(place);
    assert_int_equal(descriptor_count(false), before);
}

/* ---- a halt while procedures run ------------------------------------------------------------- */

enum proc_place { BEFORE_WAITS, IN_OWN_JOB, AFTER_WAITS, IN_OTHER_JOB, IN_ENDED, PROC_PLACE_COUNT };

static struct procedures {
    enum proc_place halts_in;
    struct env_proc halting, waiting, sleeping, working, unbegun;
    pthread_key_t thread_key; /* its destructor counts the threads that end */
    atomic_int thread_ends;
} procs;

static void proc_reached(enum proc_place place)
{
    if (place == procs.halts_in)
        env_halt(t.env, "broken");
}

static void thread_ended(void *)
{
    atomic_fetch_add(&procs.thread_ends, 1);
}

static void thread_watch(void)
{
    ASSERT(pthread_setspecific(procs.thread_key, &procs) == 0);
}

static void unbegun_body(void *)
{
    UNREACHABLE();
}

static void waiting_body(void *)
{
    thread_watch();
    ASSERT(mem_region_zalloc(1000) != NULL); /* for the leak check */
    (void)!env_proc_wait(&procs.waiting, ENV_NEVER);
    UNREACHABLE();
}

static void sleeping_body(void *)
{
    thread_watch();
    (void)!env_proc_sleep(&procs.sleeping, 3600 * ENV_S_NS);
    UNREACHABLE();
}

/* It outlives the halt, and then still uses the stack of its procedure. */
static int lasting_work(void *local, struct err_text *why)
{
    uv_sem_wait(&t.proceed);
    *(int *)local = 1;
    return err_set(why, ERR_IO, "late");
}

static void working_body(void *)
{
    struct err_text why;
    int local = 0;

    thread_watch();
    (void)!env_proc_job(&procs.working, ENV_LANE_READ, lasting_work, &local, &why);
    UNREACHABLE();
}

static int own_work(void *, struct err_text *)
{
    proc_reached(IN_OWN_JOB);
    return 0;
}

static void other_run(struct env_job *)
{
    proc_reached(IN_OTHER_JOB);
}

static void halting_body(void *)
{
    thread_watch();
    proc_reached(BEFORE_WAITS);
    ASSERT(env_proc_job(&procs.halting, ENV_LANE_APPLY, own_work, NULL, NULL) == 0);
    if (procs.halts_in == IN_OTHER_JOB) {
        submit(&t.job, ENV_LANE_LOG, other_run);
        (void)!env_proc_wait(&procs.halting, ENV_NEVER);
        UNREACHABLE();
    }
    if (procs.halts_in == AFTER_WAITS)
        ASSERT(env_proc_start(&procs.unbegun, unbegun_body, NULL, NULL) == 0);
    proc_reached(AFTER_WAITS);
}

static void halting_ended(void *)
{
    ASSERT(procs.halts_in == IN_ENDED); /* a body that was left has not ended */
    proc_reached(IN_ENDED);
}

static void proc_halt_check(enum proc_place place)
{
    const int client = guest_create();

    procs.halts_in = place;
    env_proc_init(&procs.halting, t.env);
    env_proc_init(&procs.waiting, t.env);
    env_proc_init(&procs.sleeping, t.env);
    env_proc_init(&procs.working, t.env);
    env_proc_init(&procs.unbegun, t.env);
    assert_int_equal(env_proc_start(&procs.waiting, waiting_body, NULL, NULL), 0);
    assert_int_equal(env_proc_start(&procs.sleeping, sleeping_body, NULL, NULL), 0);
    assert_int_equal(env_proc_start(&procs.working, working_body, NULL, NULL), 0);
    assert_int_equal(env_proc_start(&procs.halting, halting_body, halting_ended, NULL), 0);
    env_uv_run(t.env);

    assert_string_equal(env_uv_halt_reason(t.env), "broken");
    uv_sem_post(&t.proceed);
    guest_destroy(client);
    assert_int_equal(t.lines, 1);
}

static void test_halt_ends_the_threads_of_all_procedures(void **state)
{
    (void)state;
    guest_destroy(guest_create()); /* libuv keeps one pipe for the process */
    const int descriptors = descriptor_count(false);
    assert_int_equal(pthread_key_create(&procs.thread_key, thread_ended), 0);
    for (enum proc_place place = 0; place < PROC_PLACE_COUNT; place++) {
        atomic_store(&procs.thread_ends, 0);
        proc_halt_check(place);
        assert_int_equal(atomic_load(&procs.thread_ends), 4);
    }
    assert_int_equal(descriptor_count(false), descriptors);
}

/* ---- other work during a halt ---------------------------------------------------------------- */

static void send_late(struct env_timer *timer)
{
    const struct slice byte = slice_str("x");

    (void)timer;
    submit(&t.job, ENV_LANE_READ, on_run);
    while (!env_halted(t.env))
        uv_sleep(1);
    ASSERT(env_stream_write(t.accepted, &byte, 1, 1) == ERR_RESET);
}

static void test_running_callback_sends_nothing_after_a_halt(void **state)
{
    const int client = guest_create();
    char byte;

    (void)state;
    t.halts_in = JOB + (int)ENV_LANE_READ;
    env_timer_init(&t.timer, t.env, send_late, NULL);
    env_timer_arm(&t.timer, 0);
    env_uv_run(t.env);
    assert_int_equal(read(client, &byte, 1), 0);
    guest_destroy(client);
}

static void fetch_run(struct env_job *j)
{
    const atomic_bool never = false;
    char url[80];
    struct buf answer;
    struct env_fetch f = {
        .method = "GET", .url = url, .answer = &answer, .timeout_ms = 1000 * 1000};
    struct err_text why;

    (void)j;
    buf_init(&answer, 100);
    (void)snprintf(url, sizeof(url), "http://%s/", env_listener_addr(t.listener));
    uv_sem_post(&t.signal);
    ASSERT(env_fetch(t.env, &f, &never, &why) == ERR_CANCELED);
    uv_sem_post(&t.signal);
}

static void test_halt_cancels_a_request(void **state)
{
    const int client = guest_create();

    (void)state;
    submit(&t.long_job, ENV_LANE_READ, fetch_run);
    uv_sem_wait(&t.signal);
    env_uv_run(t.env); /* until its connection is accepted */
    t.halts_in = JOB + (int)ENV_LANE_LOG;
    submit(&t.job, ENV_LANE_LOG, on_run);
    uv_sem_wait(&t.signal);
    guest_destroy(client);
}

static void test_names_are_resolved_and_lookups_are_discarded(void **state)
{
    const int client = guest_create();
    struct env_stream *unresolved;
    char addr[32];

    (void)state;
    assert_int_equal(env_listen(t.env, "127.0.0.1:0", on_accepted, NULL, &t.listener, NULL), 0);
    (void)snprintf(addr, sizeof(addr), "localhost%s", strchr(env_listener_addr(t.listener), ':'));
    assert_int_equal(env_stream_connect(t.env, addr, &events, NULL, &t.dialed), 0);
    env_uv_run(t.env);
    assert_int_equal(env_stream_connect(t.env, addr, &events, NULL, &unresolved), 0);
    guest_destroy(client);
}

static void test_second_guest_gets_no_lock_and_drops_none(void **state)
{
    const struct env_uv_config config = {.read_threads = 1, .guest = true};
    const int client = guest_create();
    struct env_lock *lock;
    struct env *second;

    (void)state;
    assert_int_equal(env_uv_create(&config, &second, NULL), 0);
    assert_int_equal(env_lock_take(second, lock_path, &lock), ERR_BUSY);
    env_uv_destroy(second);
    assert_true(is_locked());
    guest_destroy(client);
}

static void test_child_has_no_file_or_socket(void **state)
{
    const int inheritable = descriptor_count(true), client = guest_create();
    struct env_stream *connecting;
    int status;

    (void)state;
    assert_int_equal(env_stream_connect(t.env, "127.0.0.1:1", &events, NULL, &connecting), 0);
    const int all = descriptor_count(false);
    assert_int_equal(descriptor_count(true), inheritable);
    const pid_t child = fork();
    if (child == 0) /* a signal, because sanitizers would miss the threads at an exit */
        (void)raise(descriptor_count(false) == all - 5 ? SIGKILL : SIGTRAP);
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(WTERMSIG(status), SIGKILL);
    assert_true(is_locked());
    env_stream_close(connecting);
    const int second = dial();
    env_uv_run(t.env); /* until it is accepted */
    (void)close(second);
    guest_destroy(client);
}

/* posix_spawn runs no handlers of fork(). */
static void test_copies_of_descriptors_keep_no_lock_or_port(void **state)
{
    const int client = guest_create();
    const int lock = dup(uv_env_held_find(uv_env_of(t.env), UV_HELD_LOCK)->fd);
    const int listener = dup(uv_env_held_find(uv_env_of(t.env), UV_HELD_SOCKET)->fd);

    (void)state;
    guest_destroy(client);
    assert_int_equal(dial(), -1);
    assert_int_equal(close(lock) || close(listener), 0);
}

static void test_program_may_have_closed_its_input(void **state)
{
    (void)state;
    (void)close(STDIN_FILENO);
    guest_destroy(guest_create());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_wake_up_is_lost),
        cmocka_unit_test(test_signals_are_blocked_and_keep_their_dispositions),
        cmocka_unit_test(test_halt_in_any_callback_or_job_releases_everything),
        cmocka_unit_test(test_halt_ends_the_threads_of_all_procedures),
        cmocka_unit_test(test_running_callback_sends_nothing_after_a_halt),
        cmocka_unit_test(test_halt_cancels_a_request),
        cmocka_unit_test(test_names_are_resolved_and_lookups_are_discarded),
        cmocka_unit_test(test_second_guest_gets_no_lock_and_drops_none),
        cmocka_unit_test(test_child_has_no_file_or_socket),
        cmocka_unit_test(test_copies_of_descriptors_keep_no_lock_or_port),
        cmocka_unit_test(test_program_may_have_closed_its_input),
    };

    ASSERT(mkdtemp(dir) != NULL);
    (void)snprintf(lock_path, sizeof(lock_path), "%s/lock", dir);
    (void)snprintf(file_path, sizeof(file_path), "%s/file", dir);
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return unlink(lock_path) || unlink(file_path) || rmdir(dir) || failed;
}
