/* contract_uv.c — the contract against the real environment: idle, with interrupted and short
 * system calls, and as under high load. */
#include "env_contract.h"
#include "env_uv_int.h"
#include <errno.h>
#include <fcntl.h>
#include <rq/env_uv.h>
#include <rq/platform.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

static struct env *env;
static char folder_text[80];
static char scratch[64] = "/tmp/rq_contract_XXXXXX";

static bool high_load;

static void load_force(void)
{
    if (high_load)
        uv_env_of(env)->load.high_until_ms = UINT64_MAX;
}

static void run_loop(void)
{
    struct uv_workers *w = &uv_env_of(env)->workers;

    load_force();
    uv_mutex_lock(&w->mutex);
    w->keeps_loop = high_load; /* already in the first iteration */
    uv_mutex_unlock(&w->mutex);
    env_uv_run(env);
}

static struct env *uv_create(void)
{
    struct env_uv_config config = {.read_threads = 3, .io_uring = true};
    struct err_text why;
    static unsigned number;

    CHECK(env_uv_create(&config, &env, &why) == 0);
    load_force();
    (void)snprintf(folder_text, sizeof(folder_text), "%s/%u", scratch, number++);
    return env;
}

static const char *uv_folder(void)
{
    return folder_text;
}

struct wait {
    struct env_timer timer;
    bool (*met)(void *ctx);
    void *ctx;
    uint64_t end_ns;
    bool held;
};

static void on_wait(struct env_timer *t)
{
    struct wait *w = t->ctx;

    w->held = w->met(w->ctx);
    if (w->held || env_now_ns(env) >= w->end_ns)
        env_uv_stop(env);
    else
        env_timer_arm(t, ENV_MS_NS);
}

static bool uv_run_until(bool (*met)(void *ctx), void *ctx, uint64_t after_ns)
{
    struct wait w = {.met = met, .ctx = ctx, .end_ns = env_now_ns(env) + after_ns};

    env_timer_init(&w.timer, env, on_wait, &w);
    env_timer_arm(&w.timer, 0);
    run_loop();
    return w.held;
}

struct call {
    struct env_timer timer;
    void (*fn)(void *ctx);
    void *ctx;
};

static void on_call(struct env_timer *t)
{
    struct call *call = t->ctx;

    call->fn(call->ctx);
    env_uv_stop(env);
}

static void uv_call(void (*fn)(void *ctx), void *ctx)
{
    struct call call = {.fn = fn, .ctx = ctx};

    env_timer_init(&call.timer, env, on_call, &call);
    env_timer_arm(&call.timer, 0);
    run_loop();
}

static const char *uv_listen_addr(void)
{
    return "127.0.0.1:0";
}

static bool uv_on_loop(void)
{
    return uv_env_of_loop_thread == uv_env_of(env);
}

static void uv_destroy(void)
{
    env_uv_destroy(env);
}

/* The traditional locks that SQLite uses conflict with those of env_uv even within a process. */
static int other_fd = -1;

static int uv_other_lock(const char *path, enum env_file_lock lock, uint64_t offset, uint64_t len)
{
    static const short types[] = {F_UNLCK, F_RDLCK, F_WRLCK};
    struct flock range = {.l_type = types[lock], .l_start = (off_t)offset, .l_len = (off_t)len};

    if (other_fd < 0)
        other_fd = open(path, O_RDWR);
    if (fcntl(other_fd, F_SETLK, &range) == 0)
        return 0;
    return errno == EAGAIN ? ERR_BUSY : ERR_IO;
}

static void uv_other_exit(void)
{
    CHECK(close(other_fd) == 0);
    other_fd = -1;
}

static uint8_t uv_other_byte(const char *path, uint64_t offset)
{
    FILE *file = fopen(path, "rb");

    CHECK(file);
    CHECK(fseek(file, (long)offset, SEEK_SET) == 0);
    int byte = fgetc(file);
    CHECK(byte != EOF);
    CHECK(fclose(file) == 0);
    return (uint8_t)byte;
}

/* ---- what only the real environment does ----------------------------------------------------- */

static bool is_true(void *ctx)
{
    return *(volatile bool *)ctx;
}

static void on_signal(void *ctx, int signum)
{
    CHECK(uv_on_loop());
    CHECK(signum == SIGUSR1);
    *(bool *)ctx = true;
}

static void test_signal_is_delivered_on_the_loop(struct contract *c)
{
    bool notified = false;

    env_uv_on_signal(c->env, SIGUSR1, on_signal, &notified);
    for (int i = 0; i < 2; i++) {
        notified = false;
        CHECK(raise(SIGUSR1) == 0);
        CHECK(!notified);
        contract_until(c, is_true, &notified);
    }
    CHECK(raise(SIGPIPE) == 0); /* ignored: the process continues */
}

/* Runs fn(env) in a child process and captures its stderr. Returns its exit status. */
static int capture_stderr(void (*fn)(struct env *e), char *output, size_t space)
{
    int ends[2];
    int status = 0;
    size_t len = 0;
    ssize_t got;

    CHECK(pipe(ends) == 0);
    uv_destroy(); /* a process with threads does not fork well */
    pid_t child = fork();
    CHECK(child >= 0);
    if (child == 0) {
        (void)dup2(ends[1], STDERR_FILENO);
        (void)uv_create();
        fn(env);
        uv_destroy();
        _exit(0);
    }
    (void)close(ends[1]);
    while (len + 1 < space && (got = read(ends[0], output + len, space - 1 - len)) > 0)
        len += (size_t)got;
    output[len] = '\0';
    (void)close(ends[0]);
    (void)uv_create();
    CHECK(waitpid(child, &status, 0) == child);
    CHECK(WIFEXITED(status));
    return WEXITSTATUS(status);
}

/* "[component] YYYY/MM/DD HH:MM:SS text\n" */
static void check_line(const char *line, const char *component, const char *text)
{
    static const char shape[] = "dddd/dd/dd dd:dd:dd ";
    size_t len = strlen(component);

    CHECK(strncmp(line, component, len) == 0);
    line += len;
    for (size_t i = 0; shape[i]; i++, line++)
        CHECK(shape[i] == 'd' ? *line >= '0' && *line <= '9' : *line == shape[i]);
    CHECK_TEXT(line, text);
}

static void say_line(struct env *e)
{
    env_log(e, "http", "from %s: %d", "a\nb\x1b[2J", 7);
}

static void log_long_line(struct env *e)
{
    static char text[10000];

    memset(text, 'x', sizeof(text) - 1);
    env_log(e, "http", "%s", text);
}

static void test_log_line_has_its_shape_and_stays_one_line(struct contract *c)
{
    char output[8192];

    (void)c;
    CHECK(capture_stderr(say_line, output, sizeof(output)) == 0);
    check_line(output, "[http] ", "from a b [2J: 7\n");
    CHECK(capture_stderr(log_long_line, output, sizeof(output)) == 0);
    CHECK(strlen(output) <= 4096);
    CHECK(output[strlen(output) - 1] == '\n');
}

static void halt_with_message(struct env *e)
{
    env_halt(e, "the disk lied");
}

static void test_halt_prints_the_reason_and_exits_with_1(struct contract *c)
{
    char output[1024];

    (void)c;
    CHECK(capture_stderr(halt_with_message, output, sizeof(output)) == 1);
    check_line(output, "[rqlited] ", "[ERROR] FATAL: the disk lied\n");
}

static unsigned mode_of(const char *path)
{
    struct stat st;

    CHECK(stat(path, &st) == 0);
    return st.st_mode & 0777;
}

static void job_modes(struct contract *c)
{
    char public_path[128], private_path[128];
    struct env_file *public_file, *private_file;
    mode_t mask = umask(022);

    (void)snprintf(public_path, sizeof(public_path), "%s-public", folder_text);
    (void)snprintf(private_path, sizeof(private_path), "%s-private", folder_text);
    CHECK(env_file_open(c->env, public_path, ENV_FILE_CREATE, &public_file) == 0);
    CHECK(env_file_open(c->env, private_path, ENV_FILE_CREATE, &private_file) == 0);
    CHECK(PLATFORM_RETRY(chmod(public_path, 0644)) == 0);
    CHECK(mode_of(private_path) == 0600);
    CHECK(env_file_protect(c->env, public_path, true) == 0);
    CHECK(env_file_copy_mode(c->env, private_path, public_path) == 0);
    CHECK(mode_of(private_path) == 0444);
    env_file_close(public_file);
    env_file_close(private_file);
    (void)umask(mask);
}

static void test_files_have_their_modes(struct contract *c)
{
    contract_job(c, ENV_LANE_APPLY, job_modes);
}

#if !RQ_PORTABLE
static bool first_page_is_cached(int fd)
{
    unsigned char state;
    void *page = mmap(NULL, 1, PROT_READ, MAP_SHARED, fd, 0);

    CHECK(page != MAP_FAILED);
    CHECK(mincore(page, 1, &state) == 0);
    CHECK(munmap(page, 1) == 0);
    return state & 1;
}

static void job_reload(struct contract *c)
{
    char path[128];
    struct env_file *file;

    (void)snprintf(path, sizeof(path), "%s-reload", folder_text);
    CHECK(env_file_open(c->env, path, ENV_FILE_CREATE, &file) == 0);
    CHECK(env_file_write(file, "synced", 6, 0) == 0);
    CHECK(env_file_sync(file) == 0);
    env_file_close(file);
    CHECK(env_file_open(c->env, path, ENV_FILE_RELOAD, &file) == 0);
    env_file_close(file);

    int fd = open(path, O_RDONLY);
    CHECK(fd >= 0);
    /* The page may stay only on a file system that cannot drop it, such as tmpfs. */
    if (first_page_is_cached(fd)) {
        CHECK(posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED) == 0);
        CHECK(first_page_is_cached(fd));
    }
    CHECK(close(fd) == 0);
}

static void test_a_reload_drops_the_cached_pages(struct contract *c)
{
    contract_job(c, ENV_LANE_APPLY, job_reload);
}
#endif

static const struct contract_case uv_cases[] = {
    {"files_have_their_modes", test_files_have_their_modes},
#if !RQ_PORTABLE
    {"a_reload_drops_the_cached_pages", test_a_reload_drops_the_cached_pages},
#endif
    {"signal_is_delivered_on_the_loop", test_signal_is_delivered_on_the_loop},
    {"log_line_has_its_shape_and_stays_one_line", test_log_line_has_its_shape_and_stays_one_line},
    {"halt_prints_the_reason_and_exits_with_1", test_halt_prints_the_reason_and_exits_with_1},
    {"loop_runs_beside_two_blocked_jobs", contract_loop_runs_beside_two_blocked_jobs},
    {"chains_of_jobs_need_no_other_event", contract_chains_of_jobs_need_no_other_event},
    {"many_inputs_are_high_load_for_a_short_time",
     contract_many_inputs_are_high_load_for_a_short_time},
    {"io_uring_can_be_switched_off", contract_io_uring_can_be_switched_off},
    {"alarm_is_that_of_the_earliest_timer", contract_alarm_is_that_of_the_earliest_timer},
    {NULL, NULL},
};

static const struct contract_driver uv_driver = {
    .name = "uv",
    .create = uv_create,
    .folder = uv_folder,
    .call = uv_call,
    .run_until = uv_run_until,
    .listen_addr = uv_listen_addr,
    .on_loop = uv_on_loop,
    .other_lock = uv_other_lock,
    .other_exit = uv_other_exit,
    .other_byte = uv_other_byte,
    .resolves_localhost = true,
    .destroy = uv_destroy,
    .own_cases = uv_cases,
};

int main(int argc, char **argv)
{
    char command[128];

    CHECK(mkdtemp(scratch) != NULL);
    int status = contract_main(&uv_driver, argc > 1 ? argv[1] : NULL);
    struct contract_driver interrupted = uv_driver;
    interrupted.name = "uv with interrupted system calls";
    contract_syscall_faults_begin();
    status &= contract_main(&interrupted, argc > 1 ? argv[1] : NULL);
    CHECK(contract_syscall_faults_end() || argc > 1);
    struct contract_driver loaded = uv_driver;
    loaded.name = "uv under high load";
    loaded.own_cases = contract_load_cases;
    high_load = true;
    status &= contract_main(&loaded, argc > 1 ? argv[1] : NULL); /* 1: no case has that name */
    (void)snprintf(command, sizeof(command), "rm -rf '%s'", scratch);
    return system(command) == 0 ? status : 1;
}
