/* A node leaves its process as it was, also after a failed disk, fork and exit. The variable RQ_CYCLES
 * sets the number of cycles of open and close. */
#include "nodes.h"
#include <rq/local.h>
#include <rq/platform.h>

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <uv.h>

static struct seen seen;
static bool is_child;
static int child_tasks; /* entries of /proc/self/task at its start; qemu has a thread of its own */
static rqlite_node left_open;

static int entry_count(const char *path)
{
    DIR *dir = opendir(path);
    int count = 0;

    while (readdir(dir))
        count++;
    closedir(dir);
    return count;
}

static long resident_kb(void)
{
    uint64_t resident = 0, mapped;

    platform_memory(&resident, &mapped);
    return (long)(resident / 1024);
}

static void test_the_settings_of_the_process_stay(void **state)
{
    (void)state;
    struct sigaction actions[32], action;
    struct rlimit files;
    sigset_t mask;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = 1000;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    setenv("TZ", "JST-9", 1);
    sigemptyset(&mask);
    pthread_sigmask(SIG_SETMASK, &mask, NULL);
    for (int i = 1; i < 32; i++)
        sigaction(i, NULL, &actions[i]);
    const long before_kb = resident_kb();

    const rqlite_node node = ready_node(1, NULL, watch(&seen, ""));
    print_message("the first node adds %ld KB\n", resident_kb() - before_kb);
    pthread_sigmask(SIG_SETMASK, NULL, &mask);
    for (int i = 1; i < 32; i++) {
        sigaction(i, NULL, &action);
        assert_true(action.sa_handler == actions[i].sa_handler);
        assert_false(sigismember(&mask, i));
    }
    getrlimit(RLIMIT_NOFILE, &files);
    assert_int_equal(files.rlim_cur, 1000);
    assert_string_equal(getenv("TZ"), "JST-9");

    sigaddset(&mask, SIGUSR1); /* it would end the process if a thread of the node accepted it */
    pthread_sigmask(SIG_SETMASK, &mask, NULL);
    kill(getpid(), SIGUSR1);
    SUCCEEDS(rqlite_node_close(node));
    assert_int_equal(sigwait(&mask, &(int){0}), 0);
}

static void cycles_run(long count)
{
    for (long i = 0; i < count; i++)
        SUCCEEDS(rqlite_node_close(
            ready_node(1, i % 2 ? OPTIONS(with_http(1)) : NULL, watch(&seen, ""))));
}

static void test_cycles_of_open_and_close_leave_nothing(void **state)
{
    (void)state;
    const long count = getenv("RQ_CYCLES") ? strtol(getenv("RQ_CYCLES"), NULL, 10) : 10;
    cycles_run(2 + count / 10);
    const int files = entry_count("/proc/self/fd"), threads = entry_count("/proc/self/task");
    const long heap = heap_bytes(), before_kb = resident_kb();
    const uint64_t begin_ns = uv_hrtime();

    cycles_run(count);
    print_message("%ld cycles in %.2f s: heap %+ld bytes, resident %+ld KB\n", count,
                  (double)(uv_hrtime() - begin_ns) / 1e9, heap_bytes() - heap,
                  resident_kb() - before_kb);
    assert_int_equal(entry_count("/proc/self/fd"), files);
    EVENTUALLY(entry_count("/proc/self/task") <= threads);
    assert_true(heap_bytes() - heap < 128 * 1024); /* the arenas and caches of malloc */
}

/* ---- children -------------------------------------------------------------------------------- */

/* Runs after the handlers of the library and of OpenSSL. A child omits the search for leaks. */
static void last_exit_handler(void)
{
    if (!is_child)
        return;
    if (left_open) {
        /* The threads of the owner and of callbacks remain. Neither can run a job. */
        EVENTUALLY(entry_count("/proc/self/task") <= child_tasks + 2);
        EXPECT(rqlite_node_reload(left_open), FAILED, "exiting");
        SUCCEEDS(rqlite_node_close(left_open));
    }
    _exit(0);
}

static pid_t child_start(void (*run)(void))
{
    fflush(NULL);
    const pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid > 0)
        return pid;
    is_child = true;
    child_tasks = entry_count("/proc/self/task");
    setenv("CMOCKA_TEST_ABORT", "1", 1);
    alarm(2 * WAIT_MS / 1000);
    run();
    exit(0);
}

static void child_await(pid_t pid)
{
    int status;

    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(status, 0);
}

static void reopen_and_check(void)
{
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1), "-on-disk"), NULL);
    assert_true(has_row(1));
    SUCCEEDS(rqlite_node_close(node));
}

static void open_and_write(void)
{
    left_open = ready_node(1, OPTIONS(with_http(1), "-on-disk"), watch(&seen, ""));
    row_write(1);
}

static void test_exit_stops_an_open_node(void **state)
{
    (void)state;
    child_await(child_start(open_and_write));
    reopen_and_check();
}

/* Until exec, the child of a process with threads must not allocate with a sanitizer. */
static void fork_and_crash(int channel)
{
    open_and_write();
    const unsigned forks = embed_forks();
    if (fork() == 0) {
        const bool refused = embed_forks() != forks &&
                             rqlite_node_reload(left_open) == RQLITE_NODE_MISUSE &&
                             rqlite_node_close(left_open) == RQLITE_NODE_MISUSE &&
                             strstr(rqlite_node_error(), "forked");
        (void)!write(channel, &refused, 1);
        _exit((int)read(channel, &(char){0}, 1));
    }
    row_write(1);
    _exit(0);
}

static int channels[2];

static void parent_main(void)
{
    close(channels[0]);
    fork_and_crash(channels[1]);
}

static void test_a_child_keeps_no_port_or_lock_of_its_dead_parent(void **state)
{
    (void)state;
    bool refused = false;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, channels), 0);
    child_await(child_start(parent_main));
    close(channels[1]);
    assert_int_equal(read(channels[0], &refused, 1), 1);
    assert_true(refused);
    reopen_and_check();
    close(channels[0]);
}

static void open_is_refused(void)
{
    EXPECT(try_open(2, NULL, NULL, &left_open), MISUSE, "forked");
}

static void test_the_exit_of_a_child_leaves_the_node_running(void **state)
{
    (void)state;
    if (heap_bytes() == 0) {
        print_message("with a sanitizer, the child of a process with threads must not allocate\n");
        skip();
    }
    const rqlite_node node = ready_node(1, OPTIONS(with_http(1)), NULL);
    child_await(child_start(open_is_refused));
    row_write(1);
    EXPECT(try_open(1, NULL, NULL, &left_open), LOCKED, "in use");
    SUCCEEDS(rqlite_node_close(node));
}

/* A sync of /dev/null fails. */
static void log_files_break(void)
{
    const int null = open("/dev/null", O_RDWR);

    for (int fd = 0; fd < 256; fd++) {
        char path[1024] = "";
        if (readlink(text("/proc/self/fd/%d", fd), path, sizeof(path) - 1) > 0 &&
            strstr(path, ".seg"))
            syscall(SYS_dup3, null, fd, 0); /* ThreadSanitizer would report dup2 */
    }
    close(null);
}

static void halt_and_reopen(void)
{
    struct local *local;
    struct local_conn *conn;
    struct err_text why;
    const int files = entry_count("/proc/self/fd");

    open_and_write();
    assert_int_equal(embed_connection_begin(&left_open, &local, &why), 0);
    assert_int_equal(local_open(local, &(struct local_options){.database = "default"}, &conn, &why),
                     0);
    assert_int_equal(local_begin(conn, false), 0);
    log_files_break();
    assert_false(http(1, "POST /db/execute", "[\"DELETE FROM t\"]", "rows_affected"));
    EVENTUALLY(seen.stops == 1);
    EXPECT(rqlite_node_wait_ready(left_open, WAIT_MS), FAILED, "log");
    assert_int_equal(local_begin(conn, true), ERR_UNREACHABLE);
    EXPECT(rqlite_node_close(left_open), BUSY, "");
    local_close(conn);
    embed_connection_end(left_open);
    SUCCEEDS(rqlite_node_close(left_open));
    left_open = 0;
    assert_true(seen.leader == 0);
    assert_true(entry_count("/proc/self/fd") == files);
    reopen_and_check();
}

static void test_a_failed_disk_stops_only_the_node(void **state)
{
    (void)state;
    child_await(child_start(halt_and_reopen));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        NODE_TEST(test_the_settings_of_the_process_stay),
        NODE_TEST(test_cycles_of_open_and_close_leave_nothing),
        NODE_TEST(test_exit_stops_an_open_node),
        NODE_TEST(test_a_child_keeps_no_port_or_lock_of_its_dead_parent),
        NODE_TEST(test_the_exit_of_a_child_leaves_the_node_running),
        NODE_TEST(test_a_failed_disk_stops_only_the_node),
    };
    atexit(last_exit_handler);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
