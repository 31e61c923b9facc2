/* runner.c — creates the libuv environment, and runs one daemon in it. */
#include <rq/platform/limits.h>
#include <rq/runner.h>

#include "host_info.h"
#include <rq/db.h>
#include <rq/limits.h>
#include <rq/platform.h>
#include <rq/util/mask.h>
#include <rq/util/text.h>

#include <rq_commit.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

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

/* Other errors are reported, with its reason, when the path is opened. */
bool runner_path_exists(const char *path)
{
    struct stat st;
    return stat(path, &st) == 0 || (errno != ENOENT && errno != ENAMETOOLONG && errno != ENOTDIR);
}

void runner_version_text(char *out, size_t cap)
{
    (void)snprintf(out, cap,
                   "rqlited %s %s %s %s sqlite%s (commit %s, compiler %s)\n"
                   "compatible with rqlite %s\n"
                   "features: " RQ_FEATURES "\n",
                   RQ_RELEASE, platform_name(), ARCH, COMPILER, db_library_version(), RQ_COMMIT,
                   COMPILER, RQ_VERSION);
}

int runner_log_options(const struct flags *f, struct env_uv_log *out, struct err_text *why)
{
    *out = (struct env_uv_log){.json = strcmp(f->log_format, "json") == 0};
    if (!out->json && strcmp(f->log_format, "text") != 0)
        return err_set(why, ERR_INVALID, "-log-format must be text or json");
    if (!env_log_level_parse(f->log_level, &out->level))
        return err_set(why, ERR_INVALID, "-log-level must be debug, info, warn or error");
    return 0;
}

/* Returns the value of -auto-restore within args[i], or NULL. */
static const char *restore_value_find(const char *const *args, size_t i)
{
    struct slice rest = slice_str(args[i]);

    if (text_take(&rest, "-auto-restore=") || text_take(&rest, "--auto-restore="))
        return (const char *)rest.data;
    if (i > 0 && text_is_one_of(slice_str(args[i - 1]), "-auto-restore --auto-restore"))
        return args[i];
    return NULL;
}

/* Returns a copy of args for the log and for /debug, or NULL if memory is short. */
static const char *const *args_mask(struct arena *arena, const struct flags *f,
                                    const char *const *args)
{
    char masked[FLAGS_JOIN_BYTES];
    size_t count = 0;

    while (args[count])
        count++;
    const char **shown = arena_alloc(arena, (count + 1) * sizeof(*shown));
    if (!shown)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        const char *hidden = f->lacks_restore_file ? restore_value_find(args, i) : NULL;
        if (hidden)
            (void)snprintf(masked, sizeof(masked), "%.*s%s", (int)(hidden - args[i]), args[i],
                           f->auto_restore);
        else
            (void)mask_argument(args[i], masked, sizeof(masked));
        shown[i] = arena_dup(arena, masked, strlen(masked));
        if (!shown[i])
            return NULL;
    }
    shown[count] = NULL;
    return shown;
}

static void log_start(struct env *e, const struct flags *f, const char *const *args)
{
    char line[2048] = "";
    size_t len = 0;
    for (int i = 0; args[i] && len < sizeof(line); i++)
        len += (size_t)snprintf(line + len, sizeof(line) - len, "%s%s", i > 0 ? " " : "", args[i]);
    env_log(e, "rqlited",
            "rqlited starting, version %s, SQLite %s, commit %s, compiler (toolchain) %s, compiler "
            "(command) %s",
            RQ_RELEASE, db_library_version(), RQ_COMMIT, COMPILER, COMPILER);
    env_log(e, "rqlited", "times in the log are %s",
            f->log_timezone[0] != '\0' ? f->log_timezone : "UTC");
    env_log(e, "rqlited", "launch command: %s", line);
}

/* The result points into r. */
static struct api_facts machine_inspect(struct runner *r, const char *const *args)
{
    if (uv_exepath(r->executable, &(size_t){sizeof(r->executable)}) != 0)
        r->executable[0] = '\0';
    if (gethostname(r->hostname, sizeof(r->hostname) - 1) != 0)
        r->hostname[0] = '\0';
    if (!getcwd(r->working_dir, sizeof(r->working_dir)))
        r->working_dir[0] = '\0';
    return (struct api_facts){
        .release = RQ_RELEASE,
        .commit = RQ_COMMIT,
        .compiler = COMPILER,
        .executable = r->executable,
        .hostname = r->hostname,
        .os = platform_name(),
        .arch = ARCH,
        .args = args,
        .interfaces = r->interfaces,
        .interface_count = host_info_interfaces(r->interfaces, RUNNER_INTERFACES_MAX),
        .process = {.memory = platform_memory,
                    .usage = host_info_usage,
                    .cpu_ns = host_info_cpu_ns},
        .pid = (uint32_t)getpid(),
        .ppid = (uint32_t)getppid(),
        .page_size = (uint32_t)sysconf(_SC_PAGESIZE),
        .cpu_count = platform_cpu_count(""),
    };
}

int runner_init(struct runner *r, const struct flags *f, const char *const *args,
                struct env_uv_config uv, struct err_text *why)
{
    *r = (struct runner){.status = 1};
    arena_init(&r->shown_args, SIZE_MAX / 4);
    const char *const *shown = args_mask(&r->shown_args, f, args);
    r->config = (struct daemon_config){.flags = f,
                                       .version = RQ_VERSION,
                                       .working_dir = r->working_dir,
                                       .facts = machine_inspect(r, shown),
                                       .memory = mem_plan_of(host_info_memory_max())};
    uv.read_threads = daemon_read_threads(f, r->config.facts.cpu_count);
    uv.io_uring = f->io_uring;
    const int rc =
        shown ? env_uv_create(&uv, &r->env, why) : err_set(why, ERR_NOMEM, "out of memory");
    if (rc == 0)
        log_start(r->env, f, shown);
    else
        arena_fini(&r->shown_args);
    return rc;
}

static int sqlite_rc;

static void sqlite_init(void)
{
    sqlite_rc = db_library_init(false);
}

static void finished(void *ctx, int status)
{
    struct runner *r = ctx;

    r->status = status;
    env_uv_stop(r->env);
}

/* Small blocks of a connection are never refused, and those of OpenSSL and wslay are not counted. So
 * only the number of connections bounds that memory. */
static uint32_t http_connections(uint32_t by_descriptors, const struct mem_plan *memory)
{
    return memory->http_connections < by_descriptors ? (uint32_t)memory->http_connections
                                                     : by_descriptors;
}

/* Kubernetes and systemd can change the limit of a running process. */
static void memory_limit_follow(struct env_timer *t)
{
    const struct runner *r = t->ctx;
    const uint64_t limit = host_info_memory_max();

    env_timer_arm(t, ENV_S_NS);
    if (limit == 0 || limit == r->config.budget->plan.limit)
        return;
    const struct mem_plan plan = mem_plan_of(limit);
    env_log(r->env, "rqlited", "the memory limit is now %llu MB, and the budget %llu MB",
            (unsigned long long)limit >> 20, (unsigned long long)plan.budget >> 20);
    mem_budget_replan(r->config.budget, &plan);
    if (r->memory_limit_changed)
        r->memory_limit_changed(limit);
}

int runner_start(struct runner *r, const struct descriptors *descriptors,
                 const struct daemon_observer *observer, struct err_text *why)
{
    static uv_once_t once = UV_ONCE_INIT;

    uv_once(&once, sqlite_init);
    if (sqlite_rc != 0)
        return err_set(why, sqlite_rc, "cannot initialize SQLite: %s", err_text_of(sqlite_rc));
    const int rc = db_self_test(r->env, why);
    if (rc != 0)
        return rc;
    r->config.budget = mem_budget_create(&r->config.memory);
    r->config.observer = observer;
    r->config.http_max = http_connections(descriptors->http_max, &r->config.memory);
    r->config.peer_max = descriptors->peer_max;
    r->config.database_max = descriptors->database_max;
    return daemon_start(r->env, &r->config, finished, r, &r->daemon, why);
}

int runner_run(struct runner *r)
{
    struct env_timer memory_timer;

    env_timer_init(&memory_timer, r->env, memory_limit_follow, r);
    if (r->config.budget)
        env_timer_arm(&memory_timer, ENV_S_NS);
    env_uv_run(r->env);
    env_timer_disarm(&memory_timer);
    if (!env_uv_halt_reason(r->env))
        daemon_destroy(r->daemon);
    r->daemon = NULL;
    return r->status;
}

void runner_fini(struct runner *r)
{
    env_uv_destroy(r->env);
    r->env = NULL;
    arena_fini(&r->shown_args);
    mem_budget_release(r->config.budget);
    r->config.budget = NULL;
}
