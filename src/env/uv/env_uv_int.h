/* env_uv_int.h — private state and functions of the libuv driver.
 *
 * Three threads share the LOOP and the lanes LOG and APPLY; READ has its own. All fields belong to
 * the thread that runs the loop, except where a comment states otherwise. A file calls only
 * files on the same line or on lines below it:
 *
 *      env_uv.c                 creation, run, destruction; table of functions
 *      worker.c                 the threads of the loop and of the lanes LOG and APPLY
 *      round.c   listen.c       one iteration of the loop; listeners
 *      job.c timer.c stream.c   lane READ and completed jobs; timers; connections
 *      turn.c                   end-of-turn hooks; work for the next turn
 *      coroutine.c              threads that run in place of the loop
 *      process.c                variables, files of the operator, standard output
 *      batch.c load.c file.c addr.c log.c
 *      halt.c held.c thread.c   what a guest in another program needs
 *      stderr.c                 the thread that writes log lines */
#ifndef RQ_ENV_UV_INT_H
#define RQ_ENV_UV_INT_H

#include <rq/env_impl.h>
#include <rq/env_uv.h>
#include <rq/fetch.h>
#include <rq/platform.h>
#include <rq/util/assert.h>
#include <rq/util/buf.h>
#include <rq/util/list.h>
#include <rq/util/mem_region.h>
#include <stdatomic.h>
#include <sys/socket.h>
#include <uv.h>

enum {
    UV_READ_BYTES = 64 * 1024,
    UV_BATCH_MAX = 64,
    UV_BATCH_TRANSFER_BYTES = 2000, /* no power of two, so that buffers use different cache sets */
    UV_ADDR_TEXT_BYTES = 80,        /* "[ipv6%scope]:port" */
    UV_RANDOM_WORDS = 64,
    UV_SERIAL_LANES = ENV_LANE_READ, /* LOG and APPLY */
    UV_WORKERS = UV_SERIAL_LANES + 1,
};

struct uv_job_queue {
    struct env_job *head;
    struct env_job *tail;
};

struct uv_env_thread {
    pthread_t id;
    void *stack; /* NULL: the C library has allocated it */
};

/* The lane READ. mutex protects queue and stopping. */
struct uv_read_lane {
    uv_mutex_t mutex;
    uv_cond_t wake;
    struct uv_job_queue queue;
    bool stopping;
    unsigned thread_count, thread_max, job_count; /* only the loop uses these */
    struct uv_env_thread *threads;
};

/* The lane DATABASES. */
struct uv_pool {
    struct uv_pool_thread *threads;
    struct uv_job_queue submitted; /* in this turn */
    struct env_turn turn;
    struct env_timer timer; /* armed while jobs wait for a thread */
    unsigned width, job_count;
    atomic_bool stopping;
    uv_mutex_t mutex; /* protects the rest */
    struct uv_job_queue queue;
    struct list running, idle; /* threads, by the time since when they are */
    unsigned queued, waking;
};

enum uv_loop_state {
    UV_LOOP_STOPPED,  /* outside env_uv_run */
    UV_LOOP_STARTING, /* the next thread that wakes must run it */
    UV_LOOP_TAKEN,    /* a thread runs it */
    UV_LOOP_FREE,     /* an event wakes a thread for it */
};

struct uv_load {
    unsigned inputs;               /* reads of sockets in this iteration */
    uint64_t high_until_ms;        /* loop time */
    atomic_uint_fast64_t input_ms; /* loop time of the last input; read by READ threads */
    struct env_timer tick;         /* see env_job_tick */
    uv_mutex_t confine_mutex;      /* held while the loop confines a thread */
    int spared_cpu;                /* that confined jobs do not use; -1: none */
};

/* Short reads or short writes, at most one for each stream. Empty between two iterations. */
struct uv_batch {
    struct uv_transfer {
        struct uv_stream *stream;
        uint8_t *bytes;
        size_t len;
        int result; /* transferred bytes, or UV_E* */
    } transfers[UV_BATCH_MAX];
    unsigned count;
    uint8_t *bytes; /* for all transfers; allocated with the ring */
};

struct uv_batches {
    bool allowed;               /* by the configuration, and io_uring has not failed */
    struct platform_ring *ring; /* NULL: not needed so far */
    struct uv_batch input, output;
};

struct uv_workers {
    struct platform_waiter *waiter;
    struct uv_env_thread threads[UV_WORKERS];
    unsigned thread_count;

    uv_mutex_t mutex; /* protects the fields below */
    uv_cond_t stopped;
    enum uv_loop_state loop;
    struct uv_serial_lane {
        struct uv_job_queue queue;
        bool running;
    } lanes[UV_SERIAL_LANES];
    uint64_t timer_ms; /* when the waiter's timer expires; 0: it has */
    bool keeps_loop;   /* high load: its thread runs no jobs. Only that thread changes it */
    bool ending;
};

/* Work for a later turn. Part of its owner's memory. */
struct uv_deferred {
    struct list link; /* points to itself if not queued */
    void (*run)(struct uv_deferred *d);
};

struct uv_halt {
    atomic_bool on;
    uv_mutex_t mutex;
    struct err_text reason; /* constant when `on` is set */
};

struct uv_wake {
    atomic_bool wanted; /* by env_uv_wake */
    void (*woken)(void *ctx);
    void *ctx;
};

struct uv_env {
    struct env base;
    uv_loop_t loop;
    uv_thread_t creator; /* the LOOP outside env_uv_run; constant */
    bool guest;          /* constant */
    bool running, stop_wanted;
    bool destroying; /* after a halt, or in env_uv_destroy: no callbacks any more */

    /* halt.c; only of a guest */
    struct uv_halt halt;
    struct mem_region *memory; /* of its threads; constant */

    /* worker.c */
    struct uv_workers workers;
    unsigned serial_jobs; /* of LOG and APPLY, from submit to done() */

    struct list coroutines;

    struct { /* round.c */
        uv_prepare_t prepare;
        uv_check_t check;
    };

    /* turn.c */
    uv_idle_t idle; /* active: the next poll does not block */
    uint64_t turn;  /* number of the current turn */
    struct env_turn *hooks_head;
    struct env_turn *hooks_tail;
    struct env_turn *hooks_running; /* removed from hooks_head, not run yet */
    struct list deferred;           /* deferred in this turn */
    struct list ripe;               /* deferred in earlier turns: run now */

    /* timer.c */
    uv_timer_t alarm;
    uint64_t alarm_ms; /* loop time of the alarm; 0: off */
    uint64_t alarm_fired_ns;
    struct env_timer **heap;
    size_t heap_count, heap_ordered;
    size_t heap_cap;
    uint64_t timer_seq;

    /* job.c */
    struct uv_read_lane reads;
    struct uv_pool pool;
    uv_async_t finished_async;
    /* Lock-free stack: any thread pushes, the loop removes all. */
    _Atomic(struct env_job *) finished;
    /* The loop blocks in the poll or is about to: a completed job must wake it. */
    atomic_bool asleep;
    struct uv_job_queue held; /* completed in the turn that submitted them */
    struct uv_wake wake;

    /* stream.c, listen.c */
    struct list streams;
    struct list listeners;
    struct uv_load load;
    struct uv_batches batches;
    uint8_t *read_bytes; /* ENV_BULK_BYTES; borrowed by data() */

    struct { /* constant */
        struct env_uv_log options;
        struct uv_stderr *output; /* NULL: options.line gets the lines */
    } log;
    struct fetch *fetch; /* constant; jobs use it */
    struct list signals;
    uint64_t random[UV_RANDOM_WORDS];
    unsigned random_left;
};

static inline struct uv_env *uv_env_of(struct env *e)
{
    return (struct uv_env *)(void *)e;
}

/* The environment whose loop the calling thread runs now, or NULL. */
extern thread_local const struct uv_env *uv_env_of_loop_thread;

static inline bool uv_env_on_loop(const struct uv_env *u)
{
    if (uv_env_of_loop_thread == u)
        return true;
    uv_thread_t self = uv_thread_self();
    return uv_thread_equal(&self, &u->creator) != 0;
}
static inline void uv_env_check_loop(const struct uv_env *u)
{
    ASSERT(uv_env_on_loop(u));
}

static inline bool uv_env_halted(struct env *e)
{
    return atomic_load(&uv_env_of(e)->halt.on);
}

/* A callback or job with its arguments. Exactly one function is set. */
struct uv_call {
    void *arg;
    void (*job)(struct env_job *arg);
    void (*timer)(struct env_timer *arg);
    void (*turn)(struct env_turn *arg);
    void (*plain)(void *arg);
    void (*with_rc)(void *arg, int rc);
    void (*with_bytes)(void *arg, struct slice bytes);
    void (*with_stream)(void *arg, struct env_stream *stream);
    int rc;
    struct slice bytes;
    struct env_stream *stream;
};
__attribute__((always_inline)) static inline void uv_call_run(const struct uv_call *c)
{
    if (c->job)
        c->job(c->arg);
    else if (c->timer)
        c->timer(c->arg);
    else if (c->turn)
        c->turn(c->arg);
    else if (c->plain)
        c->plain(c->arg);
    else if (c->with_rc)
        c->with_rc(c->arg, c->rc);
    else if (c->with_bytes)
        c->with_bytes(c->arg, c->bytes);
    else if (c->with_stream)
        c->with_stream(c->arg, c->stream);
}

/* halt.c. Every callback and job is called with UV_ENV_CALL. It takes the fields of a struct uv_call,
 * which the compiler omits unless u is a guest. */
#define UV_ENV_CALL(u, ...)                                                                        \
    ((u)->guest ? uv_env_guest_call(u, &(struct uv_call){.arg = __VA_ARGS__})                      \
                : uv_call_run(&(struct uv_call){.arg = __VA_ARGS__}))
void uv_env_guest_call(struct uv_env *u, const struct uv_call *c);
void uv_env_halt(struct env *e, const char *reason);
void uv_env_fail(struct uv_env *u, const char *reason); /* the same, but in a guest it returns */
bool uv_env_call_is_abandoned(struct env *e); /* this thread runs a callback or job after a halt */

/* held.c — any thread. It lists only the descriptors of guests. */
enum uv_held_kind { UV_HELD_FILE, UV_HELD_LOCK, UV_HELD_SOCKET };
struct uv_held { /* part of its owner's memory; zeroed at first */
    struct list link;
    const struct uv_env *env; /* NULL: not listed */
    enum uv_held_kind kind;
    int fd;
};
void uv_env_held_start(void);
void uv_env_held_add(struct uv_env *u, struct uv_held *h, enum uv_held_kind kind, int fd);
void uv_env_held_add_socket(struct uv_env *u, struct uv_held *h, const uv_tcp_t *tcp);
void uv_env_held_remove(struct uv_held *h); /* before the descriptor is closed */
struct uv_held *uv_env_held_find(const struct uv_env *u, enum uv_held_kind kind); /* NULL: none */

/* thread.c: starts a thread that may run SQLite. Returns 0 or ERR_NOMEM. */
int uv_env_thread_start(struct uv_env *u, struct uv_env_thread *thread, void (*run)(void *arg),
                        void *arg);
void uv_env_thread_join(struct uv_env_thread *thread);
/* Makes this thread of a guest independent of the signals and the locale of the program. */
void uv_env_thread_isolate(void);

/* worker.c */
int uv_env_workers_start(struct uv_env *u);
void uv_env_workers_run(struct uv_env *u);  /* returns when the loop has stopped */
void uv_env_workers_stop(struct uv_env *u); /* waits for running jobs, discards queued ones */
void uv_env_job_submit(struct env *e, enum env_lane lane, struct env_job *j);

/* round.c */
void uv_env_round_init(struct uv_env *u);
/* One iteration. With serial_jobs it waits for events only if workers.keeps_loop is set. */
void uv_env_round_run(struct uv_env *u);
/* Call between iterations. If it returns false, all further work is announced to libuv. */
bool uv_env_round_has_work(struct uv_env *u);

/* turn.c */
void uv_env_turn_init(struct uv_env *u);
void uv_env_turn_end(struct uv_env *u);   /* run the hooks; deferred work moves to `ripe` */
void uv_env_turn_again(struct uv_env *u); /* the next poll does not block */
void uv_env_ripe_run(struct uv_env *u);   /* run deferred work of earlier turns */
void uv_env_defer(struct uv_env *u, struct uv_deferred *d);
void uv_env_turn_schedule(struct env_turn *t);
void uv_env_turn_cancel(struct env_turn *t);

/* coroutine.c */
int uv_env_coroutine_create(struct env *e, void (*body)(void *ctx), void *ctx,
                            struct env_coroutine **out);
bool uv_env_coroutine_resume(struct env_coroutine *base);
void uv_env_coroutine_yield(struct env_proc *p, const struct env_proc_site *site);
/* Ends their threads. No job or timer may point into their stacks afterwards. */
void uv_env_coroutines_abandon(struct uv_env *u);

/* timer.c */
void uv_env_timers_init(struct uv_env *u);
void uv_env_timers_set_alarm(struct uv_env *u); /* call before each poll */
void uv_env_timer_arm(struct env_timer *t, uint64_t due_ns);
void uv_env_timer_disarm(struct env_timer *t);

/* job.c */
void uv_env_job_run(struct uv_env *u, struct env_job *j); /* on a thread of READ or DATABASES */
int uv_env_jobs_start(struct uv_env *u, unsigned read_threads);
void uv_env_jobs_stop(struct uv_env *u); /* waits for running jobs, discards queued ones */
void uv_env_jobs_release_held(struct uv_env *u);
/* Last call before the loop waits. Returns false if a job has completed. */
bool uv_env_jobs_allow_sleep(struct uv_env *u);
/* After each poll: call done() of completed jobs. */
void uv_env_jobs_deliver(struct uv_env *u);
void uv_env_job_computed(struct env *e, uint64_t steps);
void uv_env_job_confine(struct env_job *j);
void uv_env_job_prepare(struct uv_env *u, struct env_job *j); /* before it is queued */
void uv_env_job_call(struct uv_env *u, struct env_job *j);    /* its run(), on this thread */
void uv_env_jobs_wake_loop(struct uv_env *u); /* any thread; no effect unless it waits */
void uv_env_read_job_submit(struct uv_env *u, struct env_job *j);
/* Any thread: run() has returned. Returns true if no other job waits for its done(). */
bool uv_env_job_finished(struct uv_env *u, struct env_job *j);
void uv_job_queue_push(struct uv_job_queue *q, struct env_job *j);
struct env_job *uv_job_queue_pop(struct uv_job_queue *q); /* NULL: empty */

/* batch.c */
bool uv_env_batches_wanted(struct uv_env *u); /* true: transfers may be added now */
/* Returns the buffer of the new transfer. */
uint8_t *uv_env_batch_add(struct uv_batch *b, struct uv_stream *s, size_t len);
/* Sets the results; UV_EAGAIN for transfers that were not tried. The caller empties b. */
void uv_env_batch_run(struct uv_env *u, struct uv_batch *b);
void uv_env_batches_fini(struct uv_env *u);

/* load.c */
void uv_env_load_input(struct uv_env *u);   /* bytes have arrived */
bool uv_env_load_is_high(struct uv_env *u); /* call after each iteration */
void uv_env_load_yield(struct uv_env *u);   /* call often in a long job */

/* pool.c */
void uv_env_pool_start(struct uv_env *u);
void uv_env_pool_stop(struct uv_env *u);
void uv_env_pool_submit(struct uv_env *u, struct env_job *j);
void uv_env_pool_on_done(struct uv_env *u);

/* file.c — blocking; only for lane threads */
int uv_env_file_open(struct env *e, const char *path, unsigned flags, struct env_file **out);
void uv_env_file_close(struct env_file *f);
int uv_env_file_read(struct env_file *f, void *dst, size_t len, uint64_t offset, size_t *got);
int uv_env_file_read_cached(struct env_file *f, void *dst, size_t len, uint64_t offset);
void uv_env_file_read_ahead(struct env_file *f, size_t len, uint64_t offset);
int uv_env_file_write(struct env_file *f, const void *src, size_t len, uint64_t offset);
int uv_env_file_write_direct(struct env_file *f, const void *src, size_t len, uint64_t offset);
int uv_env_file_sync(struct env_file *f);
int uv_env_file_truncate(struct env_file *f, uint64_t size);
int uv_env_file_size(struct env_file *f, uint64_t *out);
int uv_env_file_rename(struct env *e, const char *from, const char *to);
int uv_env_file_link(struct env *e, const char *from, const char *to);
int uv_env_file_stat(struct env *e, const char *path, struct env_file_facts *out);
int uv_env_file_protect(struct env *e, const char *path, bool on);
int uv_env_file_copy_mode(struct env *e, const char *path, const char *model);
int uv_env_file_lock(struct env_file *f, enum env_file_lock lock, uint64_t offset, uint64_t len);
bool uv_env_file_is_open_elsewhere(struct env_file *f);
int uv_env_file_map(struct env_file *f, uint64_t offset, size_t len, void **out);
int uv_env_dir_remove(struct env *e, const char *path);
int uv_env_file_remove(struct env *e, const char *path);
int uv_env_dir_create(struct env *e, const char *path);
int uv_env_dir_create_unsynced(struct env *e, const char *path);
int uv_env_dir_sync(struct env *e, const char *path);
int uv_env_dir_list(struct env *e, const char *path, void (*entry)(void *, const char *),
                    void *ctx);
int uv_env_dir_scan(struct env *e, const char *path, env_dir_scan_fn *entry, void *ctx);
int uv_env_lock_take(struct env *e, const char *path, struct env_lock **out);
void uv_env_lock_release(struct env_lock *l);
int uv_env_disk_free(struct env *e, const char *path, uint64_t *out);
int uv_env_disk_size(struct env *e, const char *path, uint64_t *out);
void uv_env_files_close(struct uv_env *u); /* of a guest: all files, then all locks */
int uv_env_file_error(int errnum);         /* the code for an errno value */

/* process.c */
const char *uv_env_variable(struct env *e, const char *name);
int uv_env_file_load(struct env *e, const char *path, struct buf *out, struct err_text *why);
int uv_env_stdout_write(struct env *e, struct slice bytes, const atomic_bool *cancel,
                        struct err_text *why);
bool uv_env_job_sleep(struct env *e, uint64_t ns, const atomic_bool *cancel);

/* addr.c */
struct uv_host_port {
    char host[256]; /* "": all interfaces */
    char port[8];   /* decimal */
};
int uv_env_addr_split(const char *text, struct uv_host_port *out) MUST_USE; /* 0, ERR_INVALID */
bool uv_env_addr_numeric(const struct uv_host_port *hp, struct sockaddr_storage *out);
void uv_env_addr_text(const struct sockaddr *sa, char out[UV_ADDR_TEXT_BYTES]);
/* Translates an error of libuv for connecting or name resolution. */
int uv_env_connect_error(int uv_rc);

/* stream.c */
struct uv_stream {
    struct env_stream base;
    struct uv_env *u;
    struct list link; /* element of u->streams */
    uv_tcp_t tcp;
    struct uv_held held;
    uv_connect_t connect;
    uv_getaddrinfo_t lookup;
    struct uv_lookup *lookup_job; /* of a guest, in place of `lookup`; owned */
    uv_write_t write;
    uv_shutdown_t shutdown;
    struct addrinfo *found;    /* result of the name resolution; owned */
    struct addrinfo *next_try; /* next address to try, in `found` */
    struct uv_deferred deferred;
    int deferred_rc;
    struct env_timer linger;
    struct buf sending;        /* borrowed by libuv while write_busy */
    struct buf waiting;        /* data for the next write */
    struct buf unread;         /* received in a batch during which the owner stopped reading */
    struct uv_deferred resume; /* delivers `unread` */
    bool short_input;          /* the last read was short, so the next one may be part of a batch */
    bool batches_output;       /* short writes may be part of a batch */
    bool in_input_batch, in_output_batch;
    bool sending_hidden; /* `sending` was already reported as sent */
    bool write_busy;
    bool lookup_busy;
    bool open;      /* connected */
    bool want_read; /* set by env_stream_read_start */
    bool reading;   /* libuv is reading */
    bool ended;     /* ended() was called or is scheduled */
    bool saw_eof;   /* the peer sent FIN */
    bool broken;    /* writing is impossible */
    bool finishing; /* env_stream_finish was called: only closed() follows */
    bool closing;   /* env_stream_close was called, or finish has ended */
    bool retrying;  /* tcp is being closed, then the next address is tried */
    bool close_called;
    bool resets; /* closing the socket resets the connection */
    char peer[UV_ADDR_TEXT_BYTES];
};
struct uv_stream *uv_env_stream_new(struct uv_env *u); /* NULL: out of memory */
void uv_env_stream_accepted(struct uv_stream *s);      /* call after uv_accept */
void uv_env_stream_abandon(struct uv_stream *s);       /* close without callbacks */
void uv_env_lookups_discard(struct uv_env *u); /* frees closed streams that wait for a job */
void uv_env_streams_receive(struct uv_env *u); /* runs the input batch; calls data() */
void uv_env_streams_send(struct uv_env *u);    /* runs the output batch; no callbacks */
int uv_env_stream_connect(struct env *e, const char *addr, const struct env_stream_events *events,
                          void *ctx, struct env_stream **out);
void uv_env_stream_read_start(struct env_stream *s);
void uv_env_stream_read_stop(struct env_stream *s);
int uv_env_stream_write(struct env_stream *s, const struct slice *parts, size_t count,
                        size_t pending_max);
size_t uv_env_stream_pending(const struct env_stream *s);
const char *uv_env_stream_peer(const struct env_stream *s);
void uv_env_stream_finish(struct env_stream *s);
void uv_env_stream_require_finish(struct env_stream *s);
void uv_env_stream_close(struct env_stream *s);

/* listen.c */
int uv_env_listen(struct env *e, const char *bind_addr,
                  void (*accepted)(void *, struct env_stream *), void *ctx,
                  struct env_listener **out, struct err_text *why);
const char *uv_env_listener_addr(const struct env_listener *l);
void uv_env_listener_close(struct env_listener *l);
void uv_env_listeners_close(struct uv_env *u);

/* stderr.c */
enum { UV_LOG_LINE_BYTES = 4096 };
struct uv_stderr *uv_stderr_create(void); /* NULL: its thread cannot be started */
/* Waits a limited time for the queued lines. No other thread logs any more. s may be NULL. */
void uv_stderr_destroy(struct uv_stderr *s);
/* line: copied; it ends with a line feed. Any thread. */
void uv_stderr_put(struct uv_stderr *s, enum env_log_level level, const char *line, size_t len);
/* From now on, errors may use the whole queue, and wait longer for the output. s may be NULL. */
void uv_stderr_expect_fatal(struct uv_stderr *s);
uint64_t uv_env_log_dropped(struct env *e);
uint64_t uv_env_log_wait_ns(struct env *e);

/* log.c */
void uv_env_log(struct env *e, enum env_log_level level, const char *component, const char *fmt,
                va_list args) PRINTF_LIKE(4, 0);
/* Writes the text of an errno value, starting in lower case, and returns `text`. */
const char *uv_env_errno_text(int number, char *text, size_t cap);

#endif
