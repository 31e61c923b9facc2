/* main.c — the program: parses the flags, creates the libuv environment, and runs one daemon in
 * it. */
#include <rq/db.h>
#include <rq/env_uv.h>
#include <rq/platform.h>
#include <rq/process.h>

#include <rq_commit.h>

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <uv.h>

#ifndef RQ_VERSION
#define RQ_VERSION "10"
#define RQ_RELEASE "0"
#endif
#if defined(__clang__)
#define COMPILER "clang" __clang_version_short
#define __clang_version_short "-" RQ_TEXT(__clang_major__) "." RQ_TEXT(__clang_minor__)
#else
#define COMPILER "gcc-" RQ_TEXT(__GNUC__) "." RQ_TEXT(__GNUC_MINOR__)
#endif
#define RQ_TEXT(x) RQ_TEXT_(x)
#define RQ_TEXT_(x) #x
#if defined(__x86_64__)
#define ARCH "amd64"
#elif defined(__aarch64__)
#define ARCH "arm64"
#else
#define ARCH "unknown"
#endif

enum { PATH_BYTES = 4096, INTERFACES_MAX = 64 };

struct program {
    struct env *env;
    struct daemon *daemon;
    struct signals signals;
    int status;
    bool stopping; /* the service manager knows it */
};

/* Another error than ENOENT is reported, with its reason, when the path is opened. */
static bool path_exists(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 || errno != ENOENT;
}

static void usage_line(void *ctx, const char *text)
{
    (void)ctx;
    fprintf(stderr, "%s\n", text);
}

/* Logs a line before there is an environment, in the format of env_log. */
static void log_early(const char *text)
{
    char when[32] = "";
    struct tm now;
    const time_t t = time(NULL);
    if (localtime_r(&t, &now))
        strftime(when, sizeof(when), "%Y/%m/%d %H:%M:%S", &now);
    fprintf(stderr, "[rqlited] %s %s\n", when, text);
}

static int flags_failed(enum flags_outcome outcome, const struct err_text *why)
{
    switch (outcome) {
    case FLAGS_VERSION:
        fprintf(stderr, "rqlited %s %s %s %s sqlite%s (commit %s, compiler %s)\n", RQ_VERSION,
                platform_name(), ARCH, COMPILER, db_library_version(), RQ_COMMIT, COMPILER);
        fprintf(stderr, "release %s, compatible with rqlite %s\n", RQ_RELEASE, RQ_VERSION);
        return 0;
    case FLAGS_HELP:
        flags_usage(usage_line, NULL);
        return 0;
    case FLAGS_SYNTAX:
        fprintf(stderr, "%s\n", why->text);
        flags_usage(usage_line, NULL);
        return 2;
    case FLAGS_REFUSED:
        fprintf(stderr, "fatal: %s\n", why->text);
        return 1;
    case FLAGS_PLAIN:
        fprintf(stderr, "%s\n", why->text);
        return 1;
    case FLAGS_MISSING:
        log_early(why->text);
        return 1;
    case FLAGS_RUN:
        break;
    }
    return 0;
}

/* Creates the files of -cpu-profile, -mem-profile and -trace-profile, which stay empty. */
static void profiles_create(const struct flags *f)
{
    const char *const paths[] = {f->cpu_profile, f->mem_profile, f->trace_profile};
    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        FILE *file = paths[i][0] != '\0' ? fopen(paths[i], "w") : NULL;
        if (file)
            fclose(file);
    }
}

static void log_start(struct env *e, const struct flags *f, int argc, char **argv)
{
    char line[2048] = "";
    size_t len = 0;
    for (int i = 0; i < argc && len < sizeof(line); i++)
        len += (size_t)snprintf(line + len, sizeof(line) - len, "%s%s", i > 0 ? " " : "", argv[i]);
    env_log(e, "rqlited",
            "rqlited starting, version %s, SQLite %s, commit %s, compiler (toolchain) %s, compiler "
            "(command) %s",
            RQ_VERSION, db_library_version(), RQ_COMMIT, COMPILER, COMPILER);
    env_log(e, "rqlited", "this is release %s of rqlited; times in the log are %s", RQ_RELEASE,
            f->log_timezone[0] != '\0' ? f->log_timezone : "UTC");
    env_log(e, "rqlited", "launch command: %s", line);
}

static void finished(void *ctx, int status)
{
    struct program *p = ctx;
    p->status = status;
    env_uv_stop(p->env);
}

static void started(void *ctx)
{
    (void)ctx;
    platform_notify_service_manager("READY=1");
}

static void state_changed(void *ctx, const struct daemon_parts *parts)
{
    struct program *p = ctx;

    if (parts->stopping && !p->stopping)
        platform_notify_service_manager("STOPPING=1");
    p->stopping = parts->stopping;
}

struct machine {
    char executable[PATH_BYTES], working_dir[PATH_BYTES], hostname[256];
    struct api_interface interfaces[INTERFACES_MAX];
};

/* m: zeroed; the result points into it. */
static struct api_facts machine_inspect(struct machine *m, char **argv)
{
    long cpus = sysconf(_SC_NPROCESSORS_ONLN);

    if (uv_exepath(m->executable, &(size_t){sizeof(m->executable)}) != 0)
        m->executable[0] = '\0';
    if (gethostname(m->hostname, sizeof(m->hostname) - 1) != 0)
        m->hostname[0] = '\0';
    if (!getcwd(m->working_dir, sizeof(m->working_dir)))
        m->working_dir[0] = '\0';
    return (struct api_facts){
        .release = RQ_RELEASE,
        .commit = RQ_COMMIT,
        .compiler = COMPILER,
        .executable = m->executable,
        .hostname = m->hostname,
        .os = platform_name(),
        .arch = ARCH,
        .args = (const char *const *)argv,
        .interfaces = m->interfaces,
        .interface_count = host_info_interfaces(m->interfaces, INTERFACES_MAX),
        .process = {.memory = platform_memory, .usage = host_info_usage},
        .pid = (uint32_t)getpid(),
        .ppid = (uint32_t)getppid(),
        .page_size = (uint32_t)sysconf(_SC_PAGESIZE),
        .cpu_count = cpus > 0 ? (uint32_t)cpus : 1,
    };
}

static int run(struct flags *f, const struct env_uv_log *log, int argc, char **argv)
{
    struct program p = {.status = 1};
    struct machine machine = {.hostname = ""};
    struct descriptors descriptors = {.http_max = 0};
    struct err_text why = {""};
    const struct api_facts facts = machine_inspect(&machine, argv);
    const struct env_uv_config uv = {.log = *log,
                                     .read_threads = daemon_read_threads(f, facts.cpu_count),
                                     .io_uring = f->io_uring};
    if (env_uv_create(&uv, &p.env, &why) != 0) {
        fprintf(stderr, "fatal: %s\n", why.text);
        return 1;
    }
    log_start(p.env, f, argc, argv);
    profiles_create(f);
    int rc = db_library_init(false);
    if (rc == 0)
        rc = descriptors_reserve(p.env, &descriptors, &why);
    const struct daemon_observer observer = {
        .changed = state_changed, .ctx = &p, .started = getenv("NOTIFY_SOCKET") ? started : NULL};
    const struct daemon_config config = {.flags = f,
                                         .observer = &observer,
                                         .version = RQ_VERSION,
                                         .working_dir = machine.working_dir,
                                         .facts = facts,
                                         .http_max = descriptors.http_max,
                                         .peer_max = descriptors.peer_max,
                                         .database_max = descriptors.database_max,
                                         .memory_bytes = host_info_memory_max()};
    if (rc == 0)
        rc = daemon_start(p.env, &config, finished, &p, &p.daemon, &why);
    if (rc != 0) {
        env_error(p.env, "rqlited", "%s", why.text[0] != '\0' ? why.text : err_text_of(rc));
    } else {
        p.signals = (struct signals){.env = p.env, .daemon = p.daemon};
        signals_watch(&p.signals);
        env_uv_run(p.env);
        daemon_destroy(p.daemon);
    }
    env_uv_destroy(p.env);
    return p.status;
}

int main(int argc, char **argv)
{
    struct flags flags;
    struct env_uv_log log;
    struct err_text why = {""};
    enum flags_outcome outcome =
        flags_parse(argc - 1, (const char *const *)argv + 1, path_exists, &flags, &why);
    if (outcome != FLAGS_RUN)
        return flags_failed(outcome, &why);
    if (log_options_of(&flags, &log, &why) != 0)
        return flags_failed(FLAGS_REFUSED, &why);
    if (!log.json)
        banner_print();
    return run(&flags, &log, argc, argv);
}
