/* runner.h — one daemon on the real operating system. It is all that rqlited and rqlite_node_open have
 * in common: the former runs it on the main thread, the latter on a thread of its own.
 *
 *   runner_init ─► runner_start ─► runner_run ─► runner_fini      all on the same thread */
#ifndef RQ_RUNNER_H
#define RQ_RUNNER_H

#include <rq/daemon.h>
#include <rq/env_uv.h>
#include <rq/util/mem.h>

/* The descriptors of the process are divided between the node's files and connections. Otherwise
 * idle connections could use them all, and the node would stop at its next snapshot. */
struct descriptors {
    uint32_t http_max;     /* connections of clients */
    uint32_t peer_max;     /* connections that other nodes open */
    uint32_t database_max; /* open ones, without `default`; at least 1 */
};

/* Computes the limits. limit: descriptors that the process may have. Returns 0, or ERR_INVALID if
 * there are too few; why contains the necessary number. No side effects. */
int descriptors_divide(uint64_t limit, struct descriptors *out, struct err_text *why) MUST_USE;
/* The same for a node in an application, which keeps at least half of the limit. */
int descriptors_share(uint64_t limit, bool has_http, struct descriptors *out,
                      struct err_text *why) MUST_USE;
uint64_t descriptors_wanted(void); /* a higher limit has no effect */
uint64_t descriptors_limit(void);  /* the soft limit RLIMIT_NOFILE */

enum { RUNNER_PATH_BYTES = 4096, RUNNER_INTERFACES_MAX = 64 };
struct runner {
    struct env *env;       /* from runner_init until runner_fini */
    struct daemon *daemon; /* from runner_start until runner_run returns */
    /* The caller may set it after runner_init. */
    void (*memory_limit_changed)(uint64_t bytes);
    /* The rest is private. */
    struct daemon_config config;
    int status;
    struct arena shown_args; /* the command line without its secrets */
    char executable[RUNNER_PATH_BYTES], working_dir[RUNNER_PATH_BYTES], hostname[256];
    struct api_interface interfaces[RUNNER_INTERFACES_MAX];
};

/* Creates the environment, and logs the version. f: borrowed until runner_fini. args: ends with
 * NULL; borrowed. uv: its read_threads and io_uring are replaced according to the flags. After an
 * error, with why, there is nothing to release. */
int runner_init(struct runner *r, const struct flags *f, const char *const *args,
                struct env_uv_config uv, struct err_text *why) MUST_USE;
/* Returns like daemon_start. observer: borrowed until runner_fini. */
int runner_start(struct runner *r, const struct descriptors *descriptors,
                 const struct daemon_observer *observer, struct err_text *why) MUST_USE;
/* Returns the exit status when the daemon has finished, or a guest has halted. */
int runner_run(struct runner *r);
void runner_fini(struct runner *r);

/* Sets the format and the level of the log, in UTC. Returns 0, or ERR_INVALID with why. */
int runner_log_options(const struct flags *f, struct env_uv_log *out,
                       struct err_text *why) MUST_USE;
bool runner_path_exists(const char *path);       /* for flags_parse */
void runner_version_text(char *out, size_t cap); /* the lines of -version */

#endif
