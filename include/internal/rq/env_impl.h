/* env_impl.h — interface between src/env and the drivers (env_uv, env_sim). Other modules
 * include it only to implement streams (src/env/tls, forwarded_http.c). */
#ifndef RQ_ENV_IMPL_H
#define RQ_ENV_IMPL_H

#include <rq/env_fetch.h>
#include <rq/env_meter.h>
#include <rq/env_proc.h>
#include <stdarg.h>

/* The running operations on a set of files (env_watch.c). */
struct env_disk {
    atomic_uint period;     /* 0 or 1: new operations count in running[period] */
    atomic_uint running[2]; /* by the period in which they began */
    uint64_t period_ns;     /* start of the present period; LOOP */
};
/* These two enclose an operation; env_disk_end returns rc. Any thread. */
static inline atomic_uint *env_disk_begin(struct env_disk *d)
{
    atomic_uint *running = &d->running[atomic_load(&d->period) & 1U];

    atomic_fetch_add(running, 1);
    return running;
}
static inline int env_disk_end(atomic_uint *running, int rc)
{
    atomic_fetch_sub(running, 1);
    return rc;
}
/* Returns a lower bound for the age of the oldest one; 0: none is running. LOOP. */
uint64_t env_disk_running_ns(struct env *e, struct env_disk *d);

struct env_disks {
    struct env_disk own, other;
    struct env_path_start { /* of the paths of `own`; a checksum needs no memory with an owner */
        size_t len;
        uint32_t crc;
    } dir, database;
};
/* Returns the set that contains this path. Any thread. */
struct env_disk *env_disk_of(struct env *e, const char *path);

/* First member of each environment. src/env/env.c checks the arguments, then calls the driver
 * through ops. env.h specifies the functions. The private fields are set as follows:
 *   timer   env.c sets env, fire, ctx in env_timer_init. The driver sets heap_at != 0 in timer_arm,
 *           and 0 in timer_disarm and before fire(). timer_disarm is called only for armed timers.
 *   turn    The driver sets `scheduled` in turn_schedule, and clears it in turn_cancel and before
 *           run(). turn_schedule is called only for unscheduled hooks, turn_cancel only for
 *           scheduled ones.
 *   job     env.c sets env, lane, submitted and next = NULL, then calls job_submit. The driver
 *           clears `submitted` before done(), and may use `next`.
 *   stream  The driver sets events and ctx in stream_connect; for accepted streams
 *           env_stream_attach does. */
struct env {
    const struct env_ops *ops;
    void *loaded_code; /* see env_loaded_code; NULL at first */
    atomic_uint tick;  /* see env_job_tick; the driver increments it */
    struct {           /* of env_meter.c; zeros at first */
        struct env_disk disk;
        struct env_meter_counters {
            _Atomic uint64_t count, ns;
        } reads, writes; /* that have ended */
    } meter;
    struct env_disks disks; /* zeros at first */
};

/* First members of the driver's objects, so that src/env finds their environment. */
struct env_file {
    struct env *env;
    struct env_disk *disk; /* env.c sets it */
};
struct env_coroutine {
    struct env *env;
};
struct env_lock {
    struct env *env;
};
struct env_stream {
    struct env *env;
    const struct env_stream_events *events; /* NULL before env_stream_attach */
    void *ctx;
    bool bulk; /* see env_stream_read_bulk */
};
struct env_listener {
    struct env *env;
};

struct env_ops {
    uint64_t (*now_ns)(struct env *);
    int64_t (*wall_ns)(struct env *);
    uint64_t (*random_u64)(struct env *);
    void (*timer_arm)(struct env_timer *, uint64_t due_ns);
    void (*timer_disarm)(struct env_timer *);
    void (*turn_schedule)(struct env_turn *);
    void (*turn_cancel)(struct env_turn *);
    void (*job_submit)(struct env *, enum env_lane, struct env_job *);
    void (*job_computed)(struct env *, uint64_t steps); /* may be NULL */
    void (*job_confine)(struct env_job *);              /* may be NULL */
    bool (*job_sleep)(struct env *, uint64_t ns, const atomic_bool *cancel);
    struct { /* for env_proc.c: a function that runs only within resume() */
        int (*create)(struct env *, void (*body)(void *), void *ctx, struct env_coroutine **);
        bool (*resume)(struct env_coroutine *); /* false: the body has returned, and it is freed */
        void (*yield)(struct env_proc *, const struct env_proc_site *);
    } coroutine;
    void (*process_totals)(struct env *, struct env_meter_totals *); /* may be NULL */
    uint64_t (*cpu_probe)(struct env *, uint64_t ns);                /* may be NULL */
    int (*file_open)(struct env *, const char *, unsigned, struct env_file **);
    void (*file_close)(struct env_file *);
    int (*file_read)(struct env_file *, void *, size_t, uint64_t, size_t *);
    int (*file_read_cached)(struct env_file *, void *, size_t, uint64_t);
    void (*file_read_ahead)(struct env_file *, size_t, uint64_t); /* may be NULL */
    int (*file_write)(struct env_file *, const void *, size_t, uint64_t);
    int (*file_write_direct)(struct env_file *, const void *, size_t, uint64_t); /* may be NULL */
    int (*file_sync)(struct env_file *);
    int (*file_truncate)(struct env_file *, uint64_t);
    int (*file_size)(struct env_file *, uint64_t *);
    int (*file_rename)(struct env *, const char *, const char *);
    int (*file_link)(struct env *, const char *, const char *);
    int (*file_stat)(struct env *, const char *, struct env_file_facts *);
    int (*file_protect)(struct env *, const char *, bool);
    struct { /* env_file_* for a file that other processes use */
        int (*copy_mode)(struct env *, const char *, const char *);
        int (*lock)(struct env_file *, enum env_file_lock, uint64_t, uint64_t);
        bool (*is_open_elsewhere)(struct env_file *);
        int (*map)(struct env_file *, uint64_t, size_t, void **);
    } sharing;
    int (*file_remove)(struct env *, const char *);
    int (*dir_remove)(struct env *, const char *);
    int (*dir_create)(struct env *, const char *);
    int (*dir_create_unsynced)(struct env *, const char *);
    int (*dir_sync)(struct env *, const char *);
    int (*dir_list)(struct env *, const char *, void (*)(void *, const char *), void *);
    int (*dir_scan)(struct env *, const char *, env_dir_scan_fn *, void *);
    int (*lock_take)(struct env *, const char *, struct env_lock **);
    void (*lock_release)(struct env_lock *);
    int (*disk_free)(struct env *, const char *, uint64_t *);
    int (*disk_size)(struct env *, const char *, uint64_t *);
    int (*stream_connect)(struct env *, const char *, const struct env_stream_events *, void *,
                          struct env_stream **);
    void (*stream_read_start)(struct env_stream *);
    void (*stream_read_stop)(struct env_stream *);
    int (*stream_write)(struct env_stream *, const struct slice *, size_t, size_t);
    size_t (*stream_pending)(const struct env_stream *);
    const char *(*stream_peer)(const struct env_stream *);
    void (*stream_finish)(struct env_stream *);
    void (*stream_require_finish)(struct env_stream *); /* NULL: it is no TCP connection */
    void (*stream_close)(struct env_stream *);
    int (*listen)(struct env *, const char *, void (*)(void *, struct env_stream *), void *,
                  struct env_listener **, struct err_text *);
    const char *(*listener_addr)(const struct env_listener *);
    void (*listener_close)(struct env_listener *);
    int (*fetch)(struct env *, struct env_fetch *, const atomic_bool *, struct err_text *);
    /* NULL: the requests are sent one after another. */
    void (*fetch_all)(struct env *, struct env_fetch *, size_t, const atomic_bool *);
    int (*resolve)(struct env *, const struct env_resolve *, const atomic_bool *,
                   struct err_text *);
    const char *(*variable)(struct env *, const char *);
    int (*file_load)(struct env *, const char *, struct buf *, struct err_text *);
    int (*stdout_write)(struct env *, struct slice, const atomic_bool *, struct err_text *);
    void (*log)(struct env *, enum env_log_level, const char *component, const char *fmt, va_list);
    void (*halt)(struct env *, const char *reason); /* never returns */
    bool (*halted)(struct env *);                   /* may be NULL */
    struct {                                        /* rq/env_watch.h; both may be NULL */
        uint64_t (*log_dropped)(struct env *);
        uint64_t (*log_wait_ns)(struct env *);
    } watch;
};

/* For ops->fetch. */
uint64_t env_fetch_body_len(const struct env_fetch_body *b);
/* Copy the next bytes of the body, from position `at`; *got is 0 at its end. Returns 0, or ERR_IO,
 * also if the file is too short. */
int env_fetch_body_read(const struct env_fetch_body *b, uint64_t at, void *dst, size_t cap,
                        size_t *got) MUST_USE;
/* Store the next bytes of the response body; f->status is set. Returns 0, or the error of
 * f->answer or f->on_body. */
int env_fetch_deliver(struct env_fetch *f, struct slice bytes) MUST_USE;

#endif
