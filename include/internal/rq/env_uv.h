/* env_uv.h — the libuv driver for env.h. Only the programs and the contract test use it.
 *
 * A program creates it, runs its loop until env_uv_stop, and destroys it. The contract test runs
 * the same checks against this driver and that of the simulator, so that what a simulation shows
 * also holds for real sockets, files and threads. */
#ifndef RQ_ENV_UV_H
#define RQ_ENV_UV_H

#include <rq/env.h>

enum { ENV_UV_OFFSETS_MAX = 64 };
struct env_uv_log {           /* zeroed: all lines, as text, in UTC */
    enum env_log_level level; /* lines below it are dropped */
    bool json;
    /* The time zone: offsets from UTC, each from a Unix time on, ascending. None: text lines show
     * no offset. */
    unsigned offset_count;
    struct env_uv_offset {
        int64_t from_s;
        int32_t offset_s;
    } offsets[ENV_UV_OFFSETS_MAX];
    /* Gets each line, without its line feed, on the thread that logs it. NULL: lines go to stderr. */
    void (*line)(void *ctx, enum env_log_level level, const char *text);
    void *ctx;
};

struct env_uv_config {
    struct env_uv_log log;
    unsigned read_threads; /* maximum number of threads of lane READ, >= 1 */
    bool io_uring;         /* under high load, use it for sockets if the kernel allows that */
    /* The process belongs to another program: no signal disposition is changed, and env_halt ends only
     * env_uv_run. All threads of e block signals and use the locale "C". That includes the thread that
     * creates e, which should exist only for this purpose. */
    bool guest;
    void (*woken)(void *ctx); /* see env_uv_wake */
    void *woken_ctx;
};
int env_uv_create(const struct env_uv_config *config, struct env **out,
                  struct err_text *why) MUST_USE;
/* Run callbacks until env_uv_stop. They run on threads of e, while the caller waits. Before and
 * after it, the thread that created e is the LOOP. */
void env_uv_run(struct env *e);
void env_uv_stop(struct env *e); /* Call it in a callback: env_uv_run returns after this turn. */
/* Makes the LOOP call woken() before the hooks at the end of a turn; once for several calls. Any thread,
 * until env_uv_destroy. Such threads may also use the clocks, random numbers, the log and
 * env_file_read. */
void env_uv_wake(struct env *e);
/* Call after env_uv_run has returned. NULL: env_uv_stop has ended it. Else the reason of env_halt,
 * borrowed until env_uv_destroy; then no object that uses e may be called any more, not even to destroy
 * it. All sockets are closed. Jobs may still run, so the memory of jobs and timers must stay valid until
 * env_uv_destroy, which also releases files, locks and the blocks of util/mem_region.h. */
const char *env_uv_halt_reason(struct env *e);
/* Call fn on the LOOP for each signal signum such as SIGTERM. SIGPIPE and SIGXFSZ never have
 * an effect. Not for a guest. */
void env_uv_on_signal(struct env *e, int signum, void (*fn)(void *ctx, int signum), void *ctx);
/* Call after env_uv_run has returned for the last time. Waits for running jobs, and discards queued
 * ones. What env_uv_wake allows for other threads still works. */
void env_uv_threads_end(struct env *e);
/* Includes env_uv_threads_end. Closes all streams and listeners, and frees e. */
void env_uv_destroy(struct env *e);

#endif
