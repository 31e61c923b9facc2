/* slow_disk — runs a program whose syncs, writes and reads can be delayed while it runs.
 *
 *   slow_disk CONTROL_FILE KINDS PROGRAM [ARGUMENT...]
 *
 * KINDS contains some of the words "sync", "write" and "read". The kernel reports those system
 * calls to a second process, which lets each one continue after its delay: seccomp_unotify(2),
 * Linux 5.19. Unlike LD_PRELOAD this also works for Go programs. As with a real disk, only a fatal
 * signal ends the wait. Writes and reads are the calls with an offset; mapped files are not
 * affected. The program keeps the process ID. slowness.py writes the control file. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum kind { SYNC, WRITE, READ, KIND_COUNT };
static const char *const kind_names[] = {"sync", "write", "read"};
static const struct {
    int number;
    enum kind kind;
} calls[] = {
    {SYS_fsync, SYNC},     {SYS_fdatasync, SYNC}, {SYS_sync_file_range, SYNC},
    {SYS_pwrite64, WRITE}, {SYS_pwritev, WRITE},  {SYS_pwritev2, WRITE},
    {SYS_pread64, READ},   {SYS_preadv, READ},    {SYS_preadv2, READ},
};
enum { CALL_COUNT = sizeof(calls) / sizeof(*calls), WAITING_MAX = 1024, RECHECK_MS = 50 };

static struct control {
    volatile uint32_t delay_ms[KIND_COUNT];
    volatile uint32_t waiting_count; /* written by this program */
    volatile uint32_t is_full;       /* writes that need more space fail */
    char paths[4076];                /* a pattern for fnmatch(3) */
} *control;

static struct waiting_call {
    uint64_t id;
    int64_t since_ms;
    enum kind kind;
} waiting[WAITING_MAX];
static uint32_t waiting_count;

static void must(bool ok)
{
    if (ok)
        return;
    perror("slow_disk");
    _exit(1);
}

static int64_t now_ms(void)
{
    struct timespec t;
    (void)clock_gettime(CLOCK_MONOTONIC, &t);
    return t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

/* Returns the descriptor on which the calls are reported, or -1. */
static int filter_install(const char *kinds)
{
    struct sock_filter code[2 * CALL_COUNT + 2] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr))};
    unsigned short len = 1;

    for (int i = 0; i < CALL_COUNT; i++) {
        if (!strstr(kinds, kind_names[calls[i].kind]))
            continue;
        code[len++] =
            (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ, (uint32_t)calls[i].number, 0, 1);
        code[len++] = (struct sock_filter)BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF);
    }
    code[len++] = (struct sock_filter)BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW);
    must(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
    return (int)syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER,
                        SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV,
                        &(struct sock_fprog){len, code});
}

/* Fails the call with `error`, or lets it continue if that is 0. */
static void respond(int listener, uint64_t id, int error)
{
    struct seccomp_notif_resp response = {
        .id = id, .error = -error, .flags = error ? 0 : SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    (void)ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response); /* fails if the caller was killed */
}

static bool path_matches(const struct seccomp_notif *call)
{
    char link[64], path[4096] = "";

    (void)snprintf(link, sizeof(link), "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
    return readlink(link, path, sizeof(path) - 1) > 0 && fnmatch(control->paths, path, 0) == 0;
}

static bool needs_space(const struct seccomp_notif *call)
{
    char link[64];
    struct stat facts;

    (void)snprintf(link, sizeof(link), "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
    return call->data.nr == SYS_pwrite64 && stat(link, &facts) == 0 &&
           call->data.args[3] + call->data.args[2] > (uint64_t)facts.st_blocks * 512;
}

static void receive(int listener)
{
    struct seccomp_notif call = {0};
    enum kind kind = SYNC;

    if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0)
        return;
    for (int i = 0; i < CALL_COUNT; i++)
        if (calls[i].number == call.data.nr)
            kind = calls[i].kind;
    must(waiting_count < WAITING_MAX);
    if (control->is_full && needs_space(&call) && path_matches(&call))
        respond(listener, call.id, EDQUOT);
    else if (!control->delay_ms[kind] || !path_matches(&call))
        respond(listener, call.id, 0);
    else if (call.data.nr == SYS_preadv2 && (call.data.args[5] & RWF_NOWAIT))
        respond(listener, call.id, EAGAIN); /* as if nothing were cached */
    else
        waiting[waiting_count++] = (struct waiting_call){call.id, now_ms(), kind};
}

/* Lets the calls continue whose delay has passed. Returns the timeout for poll(2). */
static int release(int listener)
{
    int timeout_ms = RECHECK_MS;

    for (uint32_t i = waiting_count; i-- > 0;) {
        const int64_t left_ms = waiting[i].since_ms + control->delay_ms[waiting[i].kind] - now_ms();
        if (left_ms <= 0) {
            respond(listener, waiting[i].id, 0);
            waiting[i] = waiting[--waiting_count];
        } else if (left_ms < timeout_ms) {
            timeout_ms = (int)left_ms;
        }
    }
    control->waiting_count = waiting_count;
    return waiting_count ? timeout_ms : -1;
}

/* Runs until the program has exited. The filter also applies here, so it must not access files. */
static void supervise(int listener, int program)
{
    struct pollfd events[] = {{listener, POLLIN, 0}, {program, POLLIN, 0}};

    while (!events[1].revents)
        if (poll(events, 2, release(listener)) > 0 && (events[0].revents & POLLIN))
            receive(listener);
}

int main(int argc, char **argv)
{
    if (argc < 4) {
        (void)fputs("usage: slow_disk CONTROL_FILE KINDS PROGRAM [ARGUMENT...]\n", stderr);
        return 2;
    }
    const int file = open(argv[1], O_RDWR | O_CLOEXEC);
    must(file >= 0);
    control = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    must(control != MAP_FAILED);
    const int program = (int)syscall(SYS_pidfd_open, getpid(), 0);
    const int listener = filter_install(argv[2]);
    must(program >= 0 && listener >= 0);
    const pid_t child = fork();
    must(child >= 0);
    if (child == 0)
        supervise(listener, program);
    else
        must(execvp(argv[3], argv + 3) == 0);
    return 0;
}
