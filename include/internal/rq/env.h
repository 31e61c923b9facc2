/* env.h — interface to the operating system: time, random numbers, timers, jobs, files, streams.
 *
 * Two drivers implement it: env_uv (libuv) and env_sim (simulation with virtual time and one seed).
 * The other modules of the server do not call the C library for these services. tools/symbols.py
 * checks that, and tools/symbols.allow lists the exceptions.
 *
 * Lanes. The LOOP runs all callbacks, one at a time, but not always on the same thread. Jobs run on
 * the lanes LOG (one at a time, in order), APPLY (one at a time, in order), READ (several in
 * parallel) and DATABASES (few short ones in parallel, and any number of long ones).
 * Call each function only on the LOOP, unless its comment says "run()". Memory that a
 * job uses belongs to the job from submit until its done().
 *
 * No callback runs inside the call that causes it. It runs in a later turn of the loop. Several
 * callbacks may run in one turn. The `env_turn` hooks run once at its end.
 *
 * Errors of the operating system are returned. Only wrong calls (wrong lane, job submitted twice)
 * fail an assertion. */
#ifndef RQ_ENV_H
#define RQ_ENV_H

#include <rq/util/buf.h>
#include <rq/util/err.h>
#include <rq/util/slice.h>
#include <stdatomic.h>
#include <stdint.h>

struct env;

/* ---- time and random numbers ----------------------------------------------------------------- */

#define ENV_MS_NS UINT64_C(1000000)
#define ENV_S_NS UINT64_C(1000000000)

/* Monotonic clock; never decreases within a process; independent of the wall clock. LOOP and
 * run(). */
uint64_t env_now_ns(struct env *e);
/* Nanoseconds since 1970-01-01 UTC; may jump in both directions. For log lines and SQL, never for
 * ordering. LOOP and run(). */
int64_t env_wall_ns(struct env *e);
/* The only source of random numbers. With env_uv suitable for ids and secrets. LOOP and run(). */
uint64_t env_random_u64(struct env *e);

/* ---- timers ---------------------------------------------------------------------------------- */

/* One-shot timer in memory of the caller. Call env_timer_init once. Borrowed while armed. Fields
 * are private. */
struct env_timer {
    struct env *env;
    void (*fire)(struct env_timer *t);
    void *ctx; /* for the caller */
    uint64_t due_ns;
    uint64_t seq;   /* order of timers with equal due_ns */
    size_t heap_at; /* 1-based position in the heap; 0: not armed */
    void *impl;
};
void env_timer_init(struct env_timer *t, struct env *e, void (*fire)(struct env_timer *),
                    void *ctx);
/* Fire once, at now + after_ns or later. Arming an armed timer replaces its time. */
void env_timer_arm(struct env_timer *t, uint64_t after_ns);
/* The same for a time of env_now_ns, which may have passed. It does not read the clock. */
void env_timer_arm_at(struct env_timer *t, uint64_t due_ns);
/* The timer will not fire. No effect if it is not armed. */
void env_timer_disarm(struct env_timer *t);
static inline bool env_timer_armed(const struct env_timer *t)
{
    return t->heap_at != 0;
}

/* ---- end of a turn --------------------------------------------------------------------------- */

/* Hook that runs once at the end of the turn in which it was scheduled. If another hook schedules
 * it, it runs at the end of the next turn. Use it to combine the work of a turn: one raft_step for
 * many proposals, one write per peer. */
struct env_turn {
    struct env *env;
    void (*run)(struct env_turn *t);
    void *ctx;
    struct env_turn *next; /* private */
    bool scheduled;        /* private */
};
void env_turn_init(struct env_turn *t, struct env *e, void (*run)(struct env_turn *), void *ctx);
void env_turn_schedule(struct env_turn *t); /* no effect if already scheduled */
void env_turn_cancel(struct env_turn *t);   /* no effect if not scheduled */

/* ---- jobs ------------------------------------------------------------------------------------ */

enum env_lane { ENV_LANE_LOG, ENV_LANE_APPLY, ENV_LANE_READ, ENV_LANE_DATABASES, ENV_LANE_COUNT };

/* A job in memory of the caller; borrowed from submit until done() is called. */
struct env_job {
    /* On a thread of the lane; may block; uses only memory of the job. */
    void (*run)(struct env_job *j);
    /* On the LOOP, exactly once, after run(). It may free or submit j again. */
    void (*done)(struct env_job *j);
    struct env_job *next; /* private */
    struct env *env;      /* private */
    enum env_lane lane;   /* private */
    bool submitted;       /* private */
    uint64_t turn;        /* private */
    atomic_bool confined; /* private */
    atomic_int thread;    /* private */
};
/* Queue a job. It might not start before the end of this turn. It never fails. The caller limits
 * the number of its jobs. */
void env_job_submit(struct env *e, enum env_lane lane, struct env_job *j);
/* Call in run(): the job has executed this number of steps since the last call (SQLite: virtual
 * machine instructions). It advances a simulated clock, so that env_now_ns() can reach a
 * deadline within one job. With env_uv a long READ job lets other threads use its core. */
void env_job_computed(struct env *e, uint64_t steps);
/* Call in run(). A timer of the LOOP changes this number every ENV_TICK_MS while jobs run. It costs
 * much less than the clock, which a busy job therefore reads only after a change. In a simulation
 * it is constant, because computing takes time only in env_job_computed. */
enum { ENV_TICK_MS = 10 };
unsigned env_job_tick(struct env *e);
/* Keep a submitted job off one of the processors until its run() ends. It is the same processor for
 * all jobs, so other work finds it free. No effect if the job is confined already, with a single
 * processor, in a simulation, or if the system does not allow it. */
void env_job_confine(struct env_job *j);
/* Call in run(): wait for ns. Returns false, soon, if *cancel is or becomes set. cancel may be
 * NULL. */
bool env_job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel);

/* ---- files ----------------------------------------------------------------------------------- */

/* Call these functions only in run(), on any lane. They block and transfer all bytes or return an
 * error. Paths are UTF-8 with '/', absolute or relative to the working directory. A file may be
 * open only once per environment.
 *
 * Each function that takes a path may also return the reason why the operating system refused it:
 * ERR_PERMISSION, ERR_READ_ONLY, ERR_NOT_DIRECTORY, ERR_IS_DIRECTORY, ERR_NAME_TOO_LONG,
 * ERR_LINK_LOOP, ERR_OPEN_FILES. Unlike ERR_IO, these do not mean that stored data is in doubt. */
struct env_file;
enum {
    /* Create the file if it does not exist. Its name is durable after env_dir_sync of its
     * directory. */
    ENV_FILE_CREATE = 1,
    ENV_FILE_EXCLUSIVE = 2, /* with CREATE: ERR_EXISTS if the file exists */
    ENV_FILE_READONLY = 4,
    /* With READONLY: the file may be opened once more. Nobody may lock it meanwhile, because closing
     * any descriptor releases the locks of the process. */
    ENV_FILE_SHARED = 8,
    /* Ask the operating system to drop the clean pages of the file from its cache. After a failed sync,
     * such pages can have bytes that are not on the disk, and that no later sync writes (Rebello et al.,
     * USENIX ATC 2020). Unsynced writes stay. Some systems ignore the request. */
    ENV_FILE_RELOAD = 16,
    /* The file is overwritten often, and never synced. So only what extends it is sent to the disk early;
     * the rest is left to the operating system. */
    ENV_FILE_SCRATCH = 32,
};
/* Open a file. Returns 0 and *out, which env_file_close frees; ERR_NOT_FOUND, ERR_EXISTS,
 * ERR_NOSPC, ERR_IO, ERR_NOMEM: nothing is open. New files have mode 0600. */
int env_file_open(struct env *e, const char *path, unsigned flags, struct env_file **out) MUST_USE;
void env_file_close(struct env_file *f); /* does not sync; f may be NULL */
/* Read up to len bytes at offset; *got < len only at the end of the file. Returns 0 or ERR_IO. */
int env_file_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got) MUST_USE;
/* Read exactly len >= 1 bytes if the operating system has cached them. It does not wait for the disk,
 * so the LOOP may call it too (preadv2(2), RWF_NOWAIT). Returns 0; ERR_BUSY: use env_file_read;
 * ERR_NOT_SUPPORTED: never possible for this file. After an error, dst is undefined. */
int env_file_read_cached(struct env_file *f, void *dst, size_t len, uint64_t offset) MUST_USE;
/* Ask the operating system to begin reading these bytes into its cache. It may ignore that. */
void env_file_read_ahead(struct env_file *f, size_t len, uint64_t offset);
/* Write len bytes at offset. ERR_NOSPC, ERR_IO: any part of the range may have been written.
 * Durable only after env_file_sync. The file grows if necessary; gaps read as zeros. */
int env_file_write(struct env_file *f, const void *src, size_t len, uint64_t offset) MUST_USE;
/* The same for large amounts that nobody reads soon. If src, len and offset are multiples of
 * ENV_DIRECT_ALIGN, they may bypass the cache of the operating system. No other thread may use f
 * meanwhile. */
enum { ENV_DIRECT_ALIGN = 4096 };
int env_file_write_direct(struct env_file *f, const void *src, size_t len,
                          uint64_t offset) MUST_USE;
/* Make all written data and the size durable. After ERR_IO, data written since the last successful
 * sync is not trusted: the node must stop, and never repeat the sync. */
int env_file_sync(struct env_file *f) MUST_USE;
int env_file_truncate(struct env_file *f, uint64_t size) MUST_USE; /* 0, ERR_IO, ERR_NOSPC */
int env_file_size(struct env_file *f, uint64_t *out) MUST_USE;
/* Changes of names are durable only after env_dir_sync of the directories concerned. */
int env_file_rename(struct env *e, const char *from, const char *to) MUST_USE; /* replaces `to` */
/* Add a name to a file. ERR_EXISTS, ERR_NOT_FOUND; ERR_NOT_SUPPORTED: not possible
 * on this file system. Unlike a rename, an interrupted link never leaves a file without a name. */
int env_file_link(struct env *e, const char *from, const char *to) MUST_USE;
/* Attributes that usually change if another process changed the file. Returns 0, ERR_NOT_FOUND,
 * ERR_IO. */
struct env_file_facts {
    uint64_t size, inode;
    int64_t changed_ns;       /* wall clock time of the last change of the content */
    uint64_t allocated_bytes; /* on the disk; less than size if the file has holes */
    enum { ENV_KIND_REGULAR, ENV_KIND_DIRECTORY, ENV_KIND_OTHER } kind;
};
int env_file_stat(struct env *e, const char *path, struct env_file_facts *out) MUST_USE;
/* Remove (on) or restore write permission for future opens, except by root. Returns 0,
 * ERR_NOT_FOUND, ERR_IO. */
int env_file_protect(struct env *e, const char *path, bool on) MUST_USE;
/* Give a file the mode of `model`, and also its owner and group as far as the process may. Returns 0,
 * ERR_NOT_FOUND: there is no model; ERR_IO. */
int env_file_copy_mode(struct env *e, const char *path, const char *model) MUST_USE;
/* Set the advisory lock of len >= 1 bytes at offset, which may be after the end of the file. It
 * replaces the locks that f has on these bytes, and conflicts with the fcntl(2) locks of other
 * processes. It never waits. Closing f releases its locks. f is not READONLY. Returns 0; ERR_BUSY:
 * another process has a conflicting lock, or ERR_IO: nothing has changed. */
enum env_file_lock { ENV_UNLOCKED, ENV_LOCKED_SHARED, ENV_LOCKED_EXCLUSIVE };
int env_file_lock(struct env_file *f, enum env_file_lock lock, uint64_t offset,
                  uint64_t len) MUST_USE;
/* Returns true if the file is open once more, as in another process; false if it is not, or if the system
 * cannot tell. f is not READONLY. */
bool env_file_is_open_elsewhere(struct env_file *f);
/* Map len >= 1 bytes at offset into memory that is shared with other processes that map the file.
 * The range was written before, so that it has disk space. From now on it is accessed only through
 * *out, on any thread, until f is closed; what the file contains after that is unspecified. offset:
 * a multiple of 8. f is not READONLY. Returns 0, ERR_NOMEM, ERR_IO. */
int env_file_map(struct env_file *f, uint64_t offset, size_t len, void **out) MUST_USE;
/* ERR_NOT_FOUND if it does not exist. */
int env_file_remove(struct env *e, const char *path) MUST_USE;
/* Create a directory and its missing parents (mode 0700), and sync the parents. Returns 0 also if
 * it exists. */
int env_dir_create(struct env *e, const char *path) MUST_USE;
/* The same, but its own name is durable only after env_dir_sync of its parent. */
int env_dir_create_unsynced(struct env *e, const char *path) MUST_USE;
/* Remove an empty directory. It may exist again after a power failure, also with its former files.
 * Returns 0, ERR_NOT_FOUND, ERR_EXISTS (it is not empty), ERR_IO. */
int env_dir_remove(struct env *e, const char *path) MUST_USE;
int env_dir_sync(struct env *e, const char *path) MUST_USE;
/* Call entry() for each regular file, in unspecified order (shuffled in the simulator). name:
 * borrowed. entry() may remove the file that it is given; all others are still listed. ERR_NOT_FOUND: there
 * is no such directory. */
int env_dir_list(struct env *e, const char *path, void (*entry)(void *ctx, const char *name),
                 void *ctx) MUST_USE;
/* The same for all names except "." and "..", with their attributes. Unlike env_file_stat, it does
 * not follow symbolic links. The scan ends when entry() returns false. entry() may scan another
 * directory. */
typedef bool env_dir_scan_fn(void *ctx, const char *name, const struct env_file_facts *facts);
int env_dir_scan(struct env *e, const char *path, env_dir_scan_fn *entry, void *ctx) MUST_USE;
/* Lock path (created if missing) against other processes until it is released. ERR_BUSY: another
 * process has the lock. */
struct env_lock;
int env_lock_take(struct env *e, const char *path, struct env_lock **out) MUST_USE;
void env_lock_release(struct env_lock *l); /* may be NULL */
/* Free bytes of the file system that contains path. */
int env_disk_free(struct env *e, const char *path, uint64_t *out) MUST_USE;
/* Total size of that file system in bytes. */
int env_disk_size(struct env *e, const char *path, uint64_t *out) MUST_USE;

/* ---- streams --------------------------------------------------------------------------------- */

/* A TCP connection with TCP_NODELAY. After connect or accept, the owner has it until closed().
 *
 *   connect ─► opened(0) ─► data* / drained* ─► ended(rc)? ─► [owner closes] ─► closed
 *           └► opened(rc≠0) ─────────────────────────────────► [owner closes] ─► closed
 *
 * Reading starts with env_stream_read_start. After env_stream_close only `closed` is called. */
struct env_stream;
struct env_stream_events {
    /* Only after env_stream_connect; exactly once, unless the stream was closed before. */
    void (*opened)(void *ctx, int rc);
    /* Borrowed until return; len >= 1. Message boundaries are not kept. */
    void (*data)(void *ctx, struct slice bytes);
    /* ERR_EOF: the peer sent FIN; else an error. At most once; no data() follows. */
    void (*ended)(void *ctx, int rc);
    void (*drained)(void *ctx); /* all pending output was sent */
    /* Exactly once after env_stream_close or _finish; the stream is freed. */
    void (*closed)(void *ctx);
};
/* Connect to addr ("host:port", copied; resolved now). events: borrowed until closed(). Returns 0
 * and *out; ERR_INVALID, ERR_NOMEM: nothing started. opened() reports other errors: ERR_REFUSED,
 * ERR_UNREACHABLE, ERR_TIMEOUT, ERR_ADDRESS. The owner should also use a timer.
 * "host:port@ip:port" connects to the second address; a certificate must be for the first host. */
int env_stream_connect(struct env *e, const char *addr, const struct env_stream_events *events,
                       void *ctx, struct env_stream **out) MUST_USE;
void env_stream_read_start(struct env_stream *s);
/* No data() from now on; the kernel buffers further input. */
void env_stream_read_stop(struct env_stream *s);
/* A hint for an owner that expects much input: one data() may have up to ENV_BULK_BYTES instead of
 * 64 KB. */
enum { ENV_BULK_BYTES = 1024 * 1024 };
void env_stream_read_bulk(struct env_stream *s, bool bulk);
/* Send several parts; they are sent or copied before the call returns. Returns 0: sent or buffered,
 * not necessarily received; ERR_FULL: pending output would exceed pending_max, nothing was
 * accepted; ERR_RESET: the connection has failed. */
int env_stream_write(struct env_stream *s, const struct slice *parts, size_t count,
                     size_t pending_max) MUST_USE;
/* Bytes that the kernel has not accepted yet. It grows only in env_stream_write, so one short write
 * may not be counted (internals/runtime.md, "Batches of socket transfers"). Only env_stream_finish
 * ensures that all is sent. */
size_t env_stream_pending(const struct env_stream *s);
/* Address of the peer, "ip:port" ("?" if unknown); borrowed until closed(). */
const char *env_stream_peer(const struct env_stream *s);
/* Send pending output, then FIN, then close. Further input is discarded without a connection reset;
 * for this, env_uv reads for up to a second before closed(). Only closed() is called from now on.
 * The owner should limit the duration with a timer and env_stream_close. */
void env_stream_finish(struct env_stream *s);
/* From now on, the peer gets FIN only after env_stream_finish has sent all output. Any other end, also that of
 * this process, resets the connection. For a message whose end is the end of the stream. */
void env_stream_require_finish(struct env_stream *s);
/* Discard pending output and close immediately. Allowed after env_stream_finish; a second close is
 * a bug. */
void env_stream_close(struct env_stream *s);

struct env_listener;
/* Listen on bind_addr "host:port"; an empty host means all interfaces. accepted(): ownership of the
 * new stream is transferred to the callee, which must call env_stream_attach before it returns, and
 * may then close it. Returns 0; ERR_ADDRESS: in use, not local, or invalid, as `why` explains. */
int env_listen(struct env *e, const char *bind_addr,
               void (*accepted)(void *ctx, struct env_stream *s), void *ctx,
               struct env_listener **out, struct err_text *why) MUST_USE;
void env_stream_attach(struct env_stream *s, const struct env_stream_events *events, void *ctx);
/* The local address, numeric, e.g. "127.0.0.1:4001"; borrowed until env_listener_close. */
const char *env_listener_addr(const struct env_listener *l);
void env_listener_close(struct env_listener *l); /* frees l; accepted() is not called any more */

/* What a listener for nodes with TLS sends to a connection without it. */
#define ENV_TLS_REQUIRED "This port requires TLS.\n"

/* ---- the process ----------------------------------------------------------------------------- */

/* The value of an environment variable; NULL: it is not set. Borrowed as long as e exists. LOOP and
 * run(). */
const char *env_variable(struct env *e, const char *name);
const char *env_variable_text(struct env *e, const char *name); /* the same; "": it is not set */
/* Append a small file of the operator, such as a configuration or a certificate, to out; the
 * maximum size of out is the limit. The file may be a pipe. Returns 0; ERR_TOO_BIG, or an
 * error of env_file_open, with a text such as "open PATH: no such file or directory"; then out may
 * contain a part of the file. It blocks: run(), or the LOOP while the program starts. */
int env_file_load(struct env *e, const char *path, struct buf *out, struct err_text *why) MUST_USE;
/* Returns true if path is a pipe or a device. It was emptied when it was loaded, and opening it
 * again could block. path may be NULL. run() */
bool env_file_is_pipe(struct env *e, const char *path);
/* Write all bytes to the standard output. Returns 0; ERR_CANCELED soon after *cancel is set, or
 * ERR_IO, with `why`: a part may have been written. run() */
int env_stdout_write(struct env *e, struct slice bytes, const atomic_bool *cancel,
                     struct err_text *why) MUST_USE;

/* A place for the description of the code that was loaded for this node, as a process can have several
 * nodes; NULL at first. db_extensions_open owns it. Any thread. */
void **env_loaded_code(struct env *e);

/* ---- log and halt ---------------------------------------------------------------------------- */

enum env_log_level {
    ENV_LOG_DEBUG,
    ENV_LOG_INFO,
    ENV_LOG_WARN,  /* something is wrong, but the node or its peers can deal with it */
    ENV_LOG_ERROR, /* something has failed, and an operator should act */
};
const char *env_log_level_name(enum env_log_level level); /* static: "debug", "info", … */
bool env_log_level_parse(const char *name, enum env_log_level *out); /* ignores case */

/* Write a log line to stderr (reference/daemon.md, "The log"). The simulator writes it to the trace.
 * LOOP and run(). */
void env_log_at(struct env *e, enum env_log_level level, const char *component, const char *fmt,
                ...) PRINTF_LIKE(4, 5);
#define env_log(e, ...) env_log_at(e, ENV_LOG_INFO, __VA_ARGS__)
#define env_warn(e, ...) env_log_at(e, ENV_LOG_WARN, __VA_ARGS__)
#define env_error(e, ...) env_log_at(e, ENV_LOG_ERROR, __VA_ARGS__)

/* For lines that clients can cause. Zeroed at first; one thread at a time. */
struct env_log_limit {
    uint64_t until_ns;
    uint32_t logged, omitted;
};
enum { ENV_LOG_LIMIT_LINES = 10, ENV_LOG_LIMIT_S = 10 };
/* Like env_log_at, but at most ENV_LOG_LIMIT_LINES in ENV_LOG_LIMIT_S. The next line that is
 * written says how many were omitted. The message is cut at 1,000 bytes. */
void env_log_limited(struct env *e, struct env_log_limit *limit, enum env_log_level level,
                     const char *component, const char *fmt, ...) PRINTF_LIKE(5, 6);

/* Stop the node after an error that it cannot recover from (untrusted disk, system error while
 * applying). Logs reason and ends the process with status 1; in the simulator or in another program, only
 * the node (internals/library.md, "A halt does not end the process"). LOOP and run(), without a locked
 * mutex. Never returns. */
[[noreturn]] void env_halt(struct env *e, const char *reason);
/* Returns true after env_halt on another thread. The result of a job is then never used, and a long
 * computation must end. Any thread. */
bool env_halted(struct env *e);

#endif
