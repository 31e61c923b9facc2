/* main.c — the program: parses the flags, creates the libuv environment, and runs one daemon in
 * it. */
#include "daemon.h"
#include "descriptors.h"
#include "host_info.h"

#include "raft_timeouts.h"
#include "secrets.h"
#include "signals.h"

#include <rq/db.h>
#include <rq/env_uv.h>

#include <rq_commit.h>

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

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

enum {
    /* Concurrent short reads: the number of processors, within these limits. */
    READ_JOBS_MIN = 2,
    READ_JOBS_MAX = 8,
    LONG_READ_JOBS_MIN = 4,
    /* One for a health check, one for other jobs of the READ lane: backups, snapshots,
     * passwords. */
    OTHER_READ_JOBS = 2,
    PATH_BYTES = 4096,
    INTERFACES_MAX = 64
};

struct program {
    struct env *env;
    struct secrets secrets;
    struct daemon *daemon;
    struct signals signals;
    int status;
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
        fprintf(stderr, "rqlited %s linux %s %s sqlite%s (commit %s, compiler %s)\n", RQ_VERSION,
                ARCH, COMPILER, db_library_version(), RQ_COMMIT, COMPILER);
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

static void absolute_path(const char *path, char *dst, size_t cap)
{
    char cwd[PATH_BYTES] = "";
    if (path[0] == '/' || !getcwd(cwd, sizeof(cwd)))
        (void)snprintf(dst, cap, "%s", path);
    else
        (void)snprintf(dst, cap, "%s/%s", cwd, path);
}

static void log_start(struct env *e, const struct flags *f, int argc, char **argv)
{
    char line[2048] = "";
    size_t len = 0;
    (void)f;
    for (int i = 0; i < argc && len < sizeof(line); i++)
        len += (size_t)snprintf(line + len, sizeof(line) - len, "%s%s", i > 0 ? " " : "", argv[i]);
    env_log(e, "rqlited",
            "rqlited starting, version %s, SQLite %s, commit %s, compiler (toolchain) %s, compiler "
            "(command) %s",
            RQ_VERSION, db_library_version(), RQ_COMMIT, COMPILER, COMPILER);
    env_log(e, "rqlited", "launch command: %s", line);
}

static void finished(void *ctx, int status)
{
    struct program *p = ctx;
    p->status = status;
    env_uv_stop(p->env);
}

static struct daemon_read_jobs read_jobs(long cpus)
{
    long within = cpus > READ_JOBS_MAX ? READ_JOBS_MAX : cpus;
    uint32_t count = within < READ_JOBS_MIN ? READ_JOBS_MIN : (uint32_t)within;
    return (struct daemon_read_jobs){
        .of_short = count,
        .of_long = count < LONG_READ_JOBS_MIN ? LONG_READ_JOBS_MIN : count,
    };
}

struct host_info {
    char executable[PATH_BYTES], hostname[256];
    long cpus;
    struct api_interface interfaces[INTERFACES_MAX];
    uint32_t interface_count;
};

static void machine_inspect(struct host_info *m)
{
    memset(m, 0, sizeof(*m));
    ssize_t len = readlink("/proc/self/exe", m->executable, sizeof(m->executable) - 1);
    m->executable[len > 0 ? len : 0] = '\0';
    if (gethostname(m->hostname, sizeof(m->hostname) - 1) != 0)
        m->hostname[0] = '\0';
    m->cpus = sysconf(_SC_NPROCESSORS_ONLN);
    m->interface_count = host_info_interfaces(m->interfaces, INTERFACES_MAX);
}

static struct api_facts facts_of(const struct flags *f, const struct host_info *m, const char *dir,
                                 const char *db_path, const char *const *argv)
{
    struct raft_timeouts timing; /* the daemon reports an error of these flags */
    struct err_text why;
    (void)!raft_timeouts_of(f, &timing, &why);
    const struct api_facts facts = {
        .dir = dir,
        .release = RQ_RELEASE,
        .commit = RQ_COMMIT,
        .sqlite_version = db_library_version(),
        .compiler = COMPILER,
        .executable = m->executable,
        .hostname = m->hostname,
        .os = "linux",
        .arch = ARCH,
        .db_path = f->on_disk ? db_path : NULL,
        .args = argv,
        .interfaces = m->interfaces,
        .interface_count = m->interface_count,
        .memory = host_info_memory,
        .log_level = f->raft_log_level,
        .compress_snapshots = f->compress_snap_transport,
        .remove_shutdown = f->raft_remove_shutdown,
        .reap_timeout_ns = f->raft_reap_node_timeout,
        .reap_read_only_timeout_ns = f->raft_reap_read_only_node_timeout,
        .no_freelist_sync = f->raft_no_freelist_sync,
        .pid = (uint32_t)getpid(),
        .ppid = (uint32_t)getppid(),
        .page_size = (uint32_t)sysconf(_SC_PAGESIZE),
        .cpu_count = m->cpus > 0 ? (uint32_t)m->cpus : 1,
        .kubernetes = getenv("KUBERNETES_SERVICE_HOST") != NULL,
        .foreign_keys = f->fk,
        .on_disk = f->on_disk,
        .node_tls = f->node_cert[0] != '\0',
        .https.cert_file = f->http_cert[0] != '\0' ? f->http_cert : NULL,
        .https.key_file = f->http_key,
        .https.ca_file = f->http_ca_cert,
        .https.verify_client = f->http_verify_client,
        .db_reader_max = f->db_max_ro_conns,
        .apply_timeout_ns = f->raft_apply_timeout,
        .heartbeat_timeout_ns = timing.heartbeat,
        .election_timeout_ns = timing.election,
        .lease_timeout_ns = timing.lease,
        .commit_timeout_ns = timing.commit,
        .snapshot_interval_ns = timing.snapshot_interval,
        .snapshot_threshold = f->raft_snap,
        .auto_vacuum_ns = f->auto_vacuum_int,
    };
    return facts;
}

static int run(struct flags *f, int argc, char **argv)
{
    struct program p = {.status = 1};
    struct host_info machine;
    struct err_text why = {""};
    char dir[PATH_BYTES + FLAGS_DIR_MAX], db_path[PATH_BYTES + FLAGS_DIR_MAX + 16];
    machine_inspect(&machine);
    /* These features block a thread while they wait for the network, so each gets its own. */
    unsigned transfers =
        f->auto_backup[0] != '\0' ? 2 /* backup, log archive */ : f->auto_restore[0] != '\0';
    unsigned clients = (unsigned)(f->disco_mode[0] != '\0') + (f->cdc_config[0] != '\0') +
                       (f->otlp_endpoint[0] != '\0');
    const struct daemon_read_jobs jobs = read_jobs(machine.cpus);
    const struct env_uv_config uv = {.read_threads = jobs.of_short + jobs.of_long +
                                                     OTHER_READ_JOBS + transfers + clients,
                                     .io_uring = f->io_uring};
    if (env_uv_create(&uv, &p.env, &why) != 0) {
        fprintf(stderr, "fatal: %s\n", why.text);
        return 1;
    }
    absolute_path(f->dir, dir, sizeof(dir));
    if (f->on_disk_path[0] != '\0')
        (void)snprintf(db_path, sizeof(db_path), "%s", f->on_disk_path);
    else
        (void)snprintf(db_path, sizeof(db_path), "%s/db.sqlite", dir);
    log_start(p.env, f, argc, argv);
    profiles_create(f);
    const struct api_facts facts = facts_of(f, &machine, dir, db_path, (const char *const *)argv);
    struct daemon_config config = {
        .flags = f, .version = RQ_VERSION, .facts = &facts, .dir = dir, .read_jobs = jobs};
    int rc = db_library_init(false);
    if (rc == 0)
        rc = descriptors_reserve(p.env, &config.descriptors, &why);
    if (rc == 0)
        rc = secrets_load(p.env, f, &p.secrets, &why);
    config.secrets = p.secrets;
    config.memory_bytes = machine_memory_max();
    if (rc == 0)
        rc = daemon_start(p.env, &config, finished, &p, &p.daemon, &why);
    if (rc != 0) {
        env_log(p.env, "rqlited", "%s", why.text[0] != '\0' ? why.text : err_text_of(rc));
    } else {
        p.signals = (struct signals){.env = p.env, .daemon = p.daemon};
        signals_watch(&p.signals);
        env_uv_run(p.env);
        daemon_destroy(p.daemon);
    }
    secrets_destroy(&p.secrets);
    env_uv_destroy(p.env);
    return p.status;
}

int main(int argc, char **argv)
{
    struct flags flags;
    struct err_text why = {""};
    enum flags_outcome outcome =
        flags_parse(argc - 1, (const char *const *)argv + 1, path_exists, &flags, &why);
    if (outcome != FLAGS_RUN)
        return flags_failed(outcome, &why);
    /* SQLite's localtime must not depend on the node that executes a statement. Set before the
     * first thread starts. */
    if (setenv("TZ", "UTC0", 1) != 0) {
        fprintf(stderr, "fatal: cannot set the time zone: %s\n", strerror(errno));
        return 1;
    }
    tzset();
    banner_print();
    return run(&flags, argc, argv);
}
