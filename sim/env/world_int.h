/* world_int — private parts of the world: events, hosts, and the functions that its files share.
 * Files call only files further down:
 *
 *      world.c                        create, run, destroy
 *      host.c                         incarnations: start, pause, end
 *      host_env.c                     env_* of a host; file calls are in env_files.c
 *      host_fetch.c                   env_fetch, env_resolve: requests to peers
 *      host_job.c                     lanes and jobs; a job runs in a fiber (fiber.c)
 *      host_coroutine.c               the fibers of procedures
 *      net_stream.c  net_fault.c      env_stream_*; explicit faults
 *      net_conn.c                     connections, as two kernels handle them
 *      host_turn.c   net_link.c       entering and leaving code, turns; links between hosts
 *      event.c  trace.c  host_info.c  the heap; hash and counters; clocks and getters
 *
 * Calls in the other direction use callbacks: an event contains the function that it runs, and
 * host.ended reports the end of an incarnation. */
#ifndef WORLD_INT_H
#define WORLD_INT_H

#include "env/env_files.h"
#include "env/sim_mem.h"
#include "env/world.h"
#include <rq/util/list.h>
#include <setjmp.h>

/* Where an event runs. This determines what can delay it. */
enum where {
    EV_WIRE,   /* network and world: never delayed */
    EV_THREAD, /* thread of a job: delayed while the process is paused */
    EV_LOOP,   /* event loop of the host: delayed while it is paused or busy, in order */
};

enum { WORLD_PEER_MAX = 8 };

struct event {
    uint64_t due_ns, tie, seq;
    struct event_heap *heap; /* valid if heap_at is not 0 */
    size_t heap_at;          /* 1-based; 0: not in a heap */
    struct list waiting;     /* in host.waiting */
    const char *kind;
    struct host *host;    /* NULL: an event of the world */
    uint64_t incarnation; /* 0: independent of incarnations */
    enum where where;
    void (*run)(struct world *w, const struct event *ev);
    void *ctx;
    uint64_t arg;
    void (*fn)(void); /* a callback of the caller; run casts it back */
};

struct event_heap {
    struct event **events;
    size_t count, cap;
};

struct lane {
    struct env_job *queue, *queue_last;
    struct env_job *done, *done_last;
    unsigned starting, running, queued;
};

struct host {
    struct sim_env sim; /* first member: the struct env * of the current incarnation */
    struct world *world;
    char name[64];
    size_t index;
    struct host_config config;
    struct sim_disk *disk;
    struct sim_pool *pool;
    struct prng prng; /* stream "node" of this host and incarnation */
    uint64_t incarnation;
    bool up, paused, machine_on;
    uint64_t boot_ns, mono_base_ns; /* monotonic = base + drifted (now - boot) */
    int64_t wall_offset_ns;
    int64_t largest_wall_jump_ns;
    uint64_t busy_until_ns;
    struct list waiting; /* EV_LOOP and EV_THREAD events that are due */
    bool wake_posted;
    struct env_turn *turns, *turns_now; /* scheduled; currently running */
    struct lane lanes[ENV_LANE_COUNT];
    struct env_job *job; /* the job whose run() is on the stack */
    uint64_t job_ns;     /* virtual time it has used since it started or last waited */
    struct list jobs;    /* of running_job.in_host: started, and run() has not returned */
    struct running_job *running_job; /* that of `job` */
    struct {
        struct list all;
        bool is_running; /* one is on the stack */
    } coroutines;
    uint32_t switch_in; /* points until the next switch; 0: not drawn */
    struct host_process process;
    struct host_slowness slowness;
    uint64_t cpu_ns, device_read_bytes; /* for env_meter_totals */
    uint64_t examined_read_bytes; /* sim_disk_stat.bytes_read at the last update of that sum */
    uint64_t disk_free_ns;        /* the device processes one request at a time */
    uint64_t calls;               /* env calls in this incarnation */
    uint64_t crash_at;            /* countdown; 0: off */
    enum host_crash crash_kind;
    /* Takes effect at the next env call, or when the code returns. */
    enum end_why { END_NONE, END_CRASH, END_POWER, END_HALT, END_EXIT } ending;
    void (*ended)(struct host *h); /* called when the code of the incarnation has left the stack */
    char halt[ERR_TEXT_MAX];
    size_t exit_leak;
    struct list listeners; /* of sim_listener.in_host */
    uint16_t port_next;
    uint64_t disk_fault_base[SIM_DISK_EVENT_COUNT]; /* counts of disks that were replaced */
};

struct world {
    struct world_config config;
    uint64_t now_ns, seq, events;
    uint64_t second, second_events; /* to detect a livelock */
    struct event_heap soon, later;  /* event.c */
    struct event *spare;            /* free list, linked through ctx */
    struct prng schedule, net_prng, peer_prng, switch_prng;
    struct sim_peer_config peers[WORLD_PEER_MAX];
    size_t peer_count;
    struct list exchanges; /* with peers; of exchange.in_world */
    struct host *hosts[WORLD_HOST_MAX];
    size_t host_count;
    struct host *running; /* host whose code is on the stack */
    jmp_buf *out;         /* target of host_leave */
    void *borrowed;       /* bytes borrowed by the current callback; freed after it */
    bool stopped;
    uint64_t delay_event, swap_segment; /* for tests: countdowns */
    struct world_hash hash;
    struct world_hash *checkpoints;
    size_t checkpoint_count, checkpoint_cap;
    uint64_t faults[WORLD_FAULT_COUNT];
    struct net *net;
    void (*on_log)(void *, struct host *, const char *, const char *);
    void *on_log_ctx;
    void (*on_halt)(void *, struct host *, const char *);
    void *on_halt_ctx;
    void (*on_end)(void *, struct host *, const char *);
    void *on_end_ctx;
    struct world_wait_observer waits;
};

/* event.c */
struct event *event_post(struct world *w, uint64_t after_ns, const char *kind,
                         void (*run)(struct world *, const struct event *), void *ctx,
                         uint64_t arg); /* an event of the world; the caller may set host and where
                                         * directly afterwards */
struct event *event_post_host(struct host *h, uint64_t after_ns, enum where where, const char *kind,
                              void (*run)(struct world *, const struct event *), void *ctx,
                              uint64_t arg);
void event_cancel(struct world *w, struct event *ev); /* in the heap or in host.waiting */
struct event *event_next(const struct world *w);      /* the earliest one; NULL: none */
void event_unheap(struct event *ev);                  /* transferred to the caller */
void event_reheap(struct world *w, struct event *ev); /* with its old tie: draws nothing */
void event_push(struct world *w, struct event *ev);   /* with a new tie */
void event_free(struct world *w, struct event *ev);
static inline bool event_stale(const struct event *ev)
{
    return ev->incarnation && !(ev->host->up && ev->host->incarnation == ev->incarnation);
}

/* trace.c */
void event_fold(struct world *w, const struct event *ev, uint64_t len, uint32_t crc);
void host_call_note(struct host *h, const struct sim_call *c);
void world_fold(struct world *w, uint64_t x);
void world_checkpoint(struct world *w); /* stores the current hash and the draw counters */
void world_fault(struct world *w, enum world_fault kind);

/* host_info.c */
/* Virtual ns from now until this time of the host's clock, rounded up. */
uint64_t host_due_after_ns(const struct host *h, uint64_t mono_ns);
static inline struct host *host_of(struct env *e)
{
    return (struct host *)(void *)e;
}

/* host_turn.c */
/* LOOP and THREAD events: runs or delays ev; ev: transferred. */
void host_dispatch(struct host *h, struct event *ev);
/* Runs fn(ctx) as production code, with its memory pool and a setjmp for host_leave. Returns false
 * if the incarnation ended. */
bool host_enter(struct host *h, void (*fn)(void *ctx), void *ctx);
[[noreturn]] void host_leave(struct host *h);
void host_call_later(struct host *h, uint64_t after_ns, const char *kind,
                     void (*fn)(struct env *e, void *ctx), void *ctx);

/* An env call of any lane, or of the LOOP: hashes it, and may be the armed crash point. */
void host_on_call(struct sim_env *e, const struct sim_call *c, bool on_disk);
struct host *host_note(struct env *e, const char *kind, uint64_t a, uint64_t b);
struct host *host_note_loop(struct env *e, const char *kind, uint64_t a, uint64_t b);

/* host_job.c */
void host_job_submit(struct env *e, enum env_lane lane, struct env_job *j);
bool host_job_has_mutex(const struct host *h); /* the running job; false on the loop */
void host_job_computed(struct env *e, uint64_t steps);
/* Call in run(): the job continues after the time that it has used, plus ns, and after a pause of
 * its host. Meanwhile the rest of the world runs. It does not return if the incarnation ends. */
void host_job_wait(struct host *h, uint64_t ns);
/* The same in the middle of a file call. Returns false if no time can pass, because the loop waits
 * for a mutex of the job. */
bool host_job_suspend(struct host *h, uint64_t ns);
bool host_job_sleep(struct host *h, uint64_t ns, const atomic_bool *cancel); /* env_job_sleep */
/* A point at which another thread could run. In run() it sometimes calls host_job_wait. */
void host_job_switch_point(struct host *h);
void host_jobs_drop(struct host *h); /* at the end of an incarnation */

/* host_coroutine.c */
int host_coroutine_create(struct env *e, void (*body)(void *ctx), void *ctx,
                          struct env_coroutine **out);
bool host_coroutine_resume(struct env_coroutine *base);
void host_coroutine_yield(struct env_proc *p, const struct env_proc_site *site);
void host_coroutines_drop(struct host *h); /* after host_jobs_drop: jobs use their stacks */

/* host_fetch.c */
int host_fetch(struct env *, struct env_fetch *, const atomic_bool *, struct err_text *);
int host_resolve(struct env *, const struct env_resolve *, const atomic_bool *, struct err_text *);
void world_exchanges_free(struct world *w);

/* host.c */
void host_free(struct host *h);

/* host_env.c */
void host_env_init(struct host *h);

/* net_conn.c */
struct net *net_create(void);
void net_destroy(struct net *n);
void net_host_ended(struct host *h, bool power);

/* net_stream.c */
int net_connect(struct env *, const char *, const struct env_stream_events *, void *,
                struct env_stream **);
void net_read_start(struct env_stream *);
void net_read_stop(struct env_stream *);
int net_write(struct env_stream *, const struct slice *, size_t, size_t);
size_t net_pending(const struct env_stream *);
const char *net_peer(const struct env_stream *);
void net_finish(struct env_stream *);
void net_require_finish(struct env_stream *);
void net_close(struct env_stream *);
int net_listen(struct env *, const char *, void (*)(void *, struct env_stream *), void *,
               struct env_listener **, struct err_text *);
const char *net_listener_addr(const struct env_listener *);
void net_listener_close(struct env_listener *);

#endif
