/* stop_watch.c — ends the process if a disk that hangs prevents its stop
 * (internals/runtime.md, "Operations that hang"). No thread can be interrupted in a file operation,
 * and the next start recovers as after a crash.
 *
 * A timer of the LOOP watches the file operations. A thread watches the LOOP itself, which a page
 * fault can block: the WAL index and the program are mapped files. */
#include <rq/process.h>

#include <rq/env_watch.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <unistd.h>

enum {
    HUNG_S = 10,        /* one file operation */
    BLOCKED_S = 20,     /* one turn of the LOOP */
    HANDOVER_MS = 2000, /* after the wait for balancers */
    STACK_BYTES = 256 * 1024,
};

static struct { /* allowed global: a signal handler has no context */
    struct env *env;
    struct env_timer timer;
    uint64_t wait_ns, began_ns;
    pthread_t thread;
    bool has_thread;
    int pipe[2]; /* to the thread: 's' for a signal, 'e' for the end */
    void (*_Atomic loop_handler)(int number);
    atomic_bool loop_has_run;
} watch;

static void disks_check(struct env_timer *t)
{
    const uint64_t own_ns = env_disk_wait_ns(watch.env);
    const uint64_t other_ns = env_other_disk_wait_ns(watch.env);
    const bool hangs = own_ns >= HUNG_S * ENV_S_NS || other_ns >= HUNG_S * ENV_S_NS;

    atomic_store(&watch.loop_has_run, true);
    if (hangs && env_now_ns(watch.env) - watch.began_ns >= watch.wait_ns)
        env_halt(watch.env, "a disk does not respond: exiting without closing the files; the next "
                            "start recovers from the log");
    env_timer_arm(t, ENV_STALL_CHECK_MS * ENV_MS_NS);
}

void stop_watch_on_stopping(void)
{
    watch.began_ns = env_now_ns(watch.env);
    env_timer_arm(&watch.timer, 0);
}

static void signal_received(int number)
{
    void (*loop_handler)(int) = watch.loop_handler;
    const int saved_errno = errno;

    (void)!write(watch.pipe[1], "s", 1);
    errno = saved_errno;
    loop_handler(number);
}

/* It counts its own waits, so that the time of a paused process does not count. */
static void *loop_watch(void *arg)
{
    struct pollfd input = {.fd = watch.pipe[0], .events = POLLIN};
    char byte = 0;

    for (int blocked_s = 0; byte != 'e';) {
        const int ready = poll(&input, 1, byte ? 1000 : -1);
        if (ready > 0)
            (void)!read(input.fd, &byte, 1);
        else if (atomic_exchange(&watch.loop_has_run, false))
            blocked_s = 0;
        else if (ready == 0 && ++blocked_s == BLOCKED_S)
            env_halt(watch.env, "the event loop is blocked: exiting without closing the files");
    }
    return arg;
}

/* Without the thread, only a blocked LOOP is not noticed. */
void stop_watch_start(struct env *e, uint64_t shutdown_timeout_ms)
{
    watch.env = e;
    watch.wait_ns = (shutdown_timeout_ms + HANDOVER_MS) * ENV_MS_NS;
    env_timer_init(&watch.timer, e, disks_check, NULL);

    struct sigaction action;
    pthread_attr_t attributes;
    if (sigaction(SIGTERM, NULL, &action) != 0 || pipe(watch.pipe) != 0 ||
        pthread_attr_init(&attributes) != 0)
        return;
    (void)fcntl(watch.pipe[1], F_SETFL, O_NONBLOCK);
    (void)pthread_attr_setstacksize(&attributes, STACK_BYTES);
    watch.has_thread = pthread_create(&watch.thread, &attributes, loop_watch, NULL) == 0;
    (void)pthread_attr_destroy(&attributes);
    watch.loop_handler = action.sa_handler;
    action.sa_handler = signal_received;
    (void)sigaction(SIGTERM, &action, NULL);
}

void stop_watch_end(void)
{
    env_timer_disarm(&watch.timer);
    if (watch.has_thread && write(watch.pipe[1], "e", 1) == 1)
        (void)pthread_join(watch.thread, NULL);
}
