/* world — hosts, virtual time and randomness, all derived from one 64-bit seed.
 *
 * The heap of events is ordered by (virtual ns, random tie, sequence). Time advances only when an
 * event is taken from it. Production code of a host runs only inside world_run, one host at a time,
 * with the memory pool of that incarnation. It returns, or it is left by longjmp when the
 * incarnation ends within it (crash at an armed env call, env_halt). A job runs in a fiber, and may
 * also wait for virtual time.
 *
 *   host:  DOWN ──host_start──► UP ⇄ PAUSED      UP/PAUSED ──crash, halt, exit──► DOWN
 *
 * The disk of a host (sim_disk.h) remains in all states. Streams: sim_net.h. Other services:
 * sim_peer.h. Simulated clients are hosts too. The trace hash contains every event and every env
 * call with its arguments. It is equal for equal seeds, with and without a trace file. */
#ifndef WORLD_H
#define WORLD_H

#include "env/sim_disk.h"
#include "env/sim_net.h"
#include "env/sim_peer.h"
#include <rq/env.h>
#include <rq/util/prng.h>
#include <stdio.h>

enum { WORLD_HOST_MAX = 64 };

/* order of events at the same time */
enum world_tie { WORLD_TIE_RANDOM, WORLD_TIE_OLDEST, WORLD_TIE_NEWEST };

struct world_config {
    uint64_t seed;
    enum world_tie tie;
    bool cpu_free;                   /* callbacks take no time */
    uint64_t cpu_min_ns, cpu_max_ns; /* of one callback, multiplied by the host's factor */
    uint64_t timer_late_max_ns;      /* maximum delay of timers (if the host is not busy) */
    uint64_t lane_delay_max_ns; /* maximum time from submit, or from the end of the previous job, to
                                 * run() */
    uint64_t step_ns;           /* duration of one step in env_job_computed(), multiplied by the
                                 * host's factor */
    unsigned read_width;        /* number of parallel READ jobs */
    /* A job is suspended at one of so many file calls and mutex calls, on average; 0: at none. */
    uint32_t switch_every;
    uint64_t
        switch_delay_max_ns; /* it continues after the time that it has used, plus up to this */
    /* A job that is this far ahead after a file call waits within the call, so that the loop sees
     * the call as running. 0: never. Like switch_every, it needs simulated mutexes. */
    uint64_t long_call_ns;
    uint64_t event_max; /* limits: for the run, and per virtual second */
    uint64_t event_second_max;
    FILE *trace; /* NULL, or a file that gets one line per event and call */
    struct sim_net_config net;
};
void world_config_default(struct world_config *c, uint64_t seed);

struct world *world_create(const struct world_config *c);
/* Ends all incarnations like a crash (no code runs) and frees everything, including the disks. */
void world_destroy(struct world *w);

/* ---- running --------------------------------------------------------------------------------- */

enum world_end {
    WORLD_END_TIME,
    WORLD_END_IDLE,
    WORLD_END_STOPPED,
    WORLD_END_EVENT_MAX,
    WORLD_END_LIVELOCK
};
/* Run all events up to until_ns (virtual time since creation). TIME: the clock is at until_ns. */
enum world_end world_run(struct world *w, uint64_t until_ns);
enum world_end world_run_for(struct world *w, uint64_t ns);
/* Run while unmet(ctx) returns true (called before each event), for at most `ns`. Returns true if
 * unmet returned false. */
bool world_run_while(struct world *w, uint64_t ns, bool (*unmet)(void *ctx), void *ctx);
bool world_step(struct world *w); /* one event; false: none */
void world_stop(struct world *w); /* called in a callback: world_run returns after this event */
uint64_t world_now_ns(const struct world *w);
uint64_t world_events(const struct world *w);

/* For oracles and nemesis: call fn(ctx) at now + after_ns. ctx: borrowed until then. */
void world_after(struct world *w, uint64_t after_ns, void (*fn)(void *ctx), void *ctx);

/* ---- randomness ------------------------------------------------------------------------------ */

/* Initialise a separate random stream, derived from the seed by name and number: "workload" 0,
 * "client" 3, "nemesis" 0, … */
void world_stream_init(const struct world *w, struct prng *out, const char *name, uint64_t number);
uint64_t world_seed(const struct world *w);

/* ---- trace ----------------------------------------------------------------------------------- */

struct world_hash {
    uint64_t a, b;
};
struct world_hash world_hash(const struct world *w);
/* The hash after each 1,024 events; i = 0: after the first 1,024. Returns false if the run is not
 * that far yet. */
bool world_hash_checkpoint(const struct world *w, size_t i, struct world_hash *out);
/* Add an event of the harness to the hash (an operation started, a response received). The text
 * goes to the trace. */
void world_note(struct world *w, const char *kind, uint64_t a, uint64_t b);
/* A line for people; not part of the hash. */
void world_trace(struct world *w, const char *fmt, ...) PRINTF_LIKE(2, 3);
bool world_tracing(const struct world *w);
/* env_log of all hosts; line: borrowed. */
void world_on_log(struct world *w,
                  void (*fn)(void *ctx, struct host *h, const char *component, const char *line),
                  void *ctx);
/* Tests that the trace hash depends on time: the n-th event from now (1: the next) is delayed by 1
 * ns. */
void world_delay_event(struct world *w, uint64_t nth);

/* ---- hosts ----------------------------------------------------------------------------------- */

struct host_config {
    int64_t wall_offset_ns;      /* offset from the wall clock of the world, which starts at
                                  * 2026-01-01 */
    int32_t drift_ppm;           /* of both clocks */
    uint32_t cpu_percent;        /* cost factor; 100: normal */
    struct sim_disk_config disk; /* seed 0: derived from the seed of the world */
};
void host_config_default(struct host_config *c);

/* What the operator gives the programs of a host. The files are read by env_file_load, and take
 * precedence over the disk. All texts are borrowed as long as the world exists. */
struct host_text {
    const char *name, *value; /* name NULL: the end of a list */
};
struct host_process {
    const struct host_text *variables, *files;                        /* NULL: none */
    void (*on_stdout)(void *ctx, struct host *h, struct slice bytes); /* NULL: discarded */
    void *ctx;
    unsigned read_width; /* number of parallel READ jobs; 0: world_config.read_width */
};
/* True if a job is suspended at a file call or a mutex. Its memory is then in no defined state. */
bool host_has_preempted_job(const struct host *h);
void host_process_set(struct host *h, const struct host_process *p);

/* name: "n1", "c1", …: unique, copied. The host exists as long as the world. c may be NULL. */
struct host *world_host_add(struct world *w, const char *name, const struct host_config *c);
struct host *world_host(const struct world *w, const char *name); /* NULL: none */
struct host *world_host_at(const struct world *w, size_t i);
size_t world_host_count(const struct world *w);
struct host *world_host_running(const struct world *w); /* its code is on the stack; NULL: none */

/* Start an incarnation: boot(env, ctx) runs as its first event, at the current virtual time. The
 * host must be DOWN. */
void host_start(struct host *h, void (*boot)(struct env *e, void *ctx), void *ctx);

enum host_crash { HOST_CRASH_PROCESS, HOST_CRASH_POWER };
/* End the incarnation now. PROCESS: the page cache stays, peers get FIN or RST. POWER: the profile
 * of the disk decides the pending writes, and peers receive nothing until the host runs again. If
 * code of the host is on the stack, it ends when that code makes an env call or returns. DOWN:
 * PROCESS does nothing, POWER is a power failure of the disk. */
void host_crash(struct host *h, enum host_crash kind);
/* Crash at the k-th env call from now (k >= 1), of any kind. Replaces an armed crash; 0: off. Reset
 * at the end of the incarnation. */
void host_crash_at_call(struct host *h, enum host_crash kind, uint64_t k);
/* The process ends as if main returned. For harness code that runs on the host, for example in the
 * callback of node_stop. Takes effect at the end of the turn. Then host_exit_leak returns the
 * number of blocks that were still allocated. */
void host_exit(struct host *h);
size_t host_exit_leak(const struct host *h); /* blocks left at the last host_exit */

void host_pause(struct host *h);  /* like SIGSTOP: no callback and no job runs; the kernel still
                                   * receives bytes */
void host_resume(struct host *h); /* everything that came due in the meantime runs now, in random
                                   * order */

/* Run fn(env, ctx) on the host as a separate turn. host_call: now, not from within production code;
 * returns false if the host is DOWN or the incarnation ended within fn. host_post: as an event
 * after_ns later, if that incarnation still runs. */
bool host_call(struct host *h, void (*fn)(struct env *e, void *ctx), void *ctx);
void host_post(struct host *h, uint64_t after_ns, void (*fn)(struct env *e, void *ctx), void *ctx);

/* Called after env_halt; the incarnation has already ended. */
void world_on_halt(struct world *w, void (*fn)(void *ctx, struct host *h, const char *reason),
                   void *ctx);
/* Called after any end, after on_halt. reason: "crash", "power", "halt" or "exit". */
void world_on_end(struct world *w, void (*fn)(void *ctx, struct host *h, const char *reason),
                  void *ctx);

/* Called on the stack of a procedure, before and after each of its waits (env_proc.h). */
struct env_proc;
struct env_proc_site;
typedef void world_wait_fn(void *ctx, struct host *h, struct env_proc *p,
                           const struct env_proc_site *site);
struct world_wait_observer {
    world_wait_fn *begins, *ends;
    void *ctx;
};
void world_on_wait(struct world *w, struct world_wait_observer observer);

struct world *host_world(const struct host *h);
const char *host_name(const struct host *h);
size_t host_index(const struct host *h); /* order of world_host_add */
bool host_up(const struct host *h);      /* an incarnation is running or paused */
bool host_paused(const struct host *h);
uint64_t host_incarnation(const struct host *h); /* 1 after the first start */
struct env *host_env(const struct host *h);      /* NULL when DOWN */
struct sim_disk *host_disk(const struct host *h);
/* Replace the disk (swap, restore, power-loss check). Returns the old disk, which the caller owns.
 * The host must be DOWN. */
struct sim_disk *host_disk_swap(struct host *h, struct sim_disk *d);
struct host *host_of_env(const struct env *e); /* of an env that belongs to a world */
uint64_t host_env_calls(const struct host *h); /* in this incarnation */
uint64_t host_now_ns(const struct host *h);    /* the value that env_now_ns would return */
int64_t host_wall_ns(const struct host *h);
void host_wall_jump(struct host *h, int64_t by_ns);
int64_t host_largest_wall_jump_ns(const struct host *h); /* in either direction; 0: none */
void host_cpu_set(struct host *h, uint32_t cpu_percent);

/* Lasting slowness of a machine; zeros: none. It stays across incarnations. */
#define HOST_HANGS_NS UINT64_MAX
struct host_slowness {
    /* Each such call waits this long before it takes effect. A change also applies to waiting ones. */
    uint64_t read_ns, write_ns, sync_ns;
    uint32_t cpu_permille; /* the process runs only in this share of every 100 ms */
};
struct host_slowness *host_slowness(struct host *h); /* may be changed between events */

size_t host_pool_live(const struct host *h);      /* allocated blocks of the current incarnation */
struct sim_pool *host_pool(const struct host *h); /* NULL when DOWN */
/* See sim_pool_fail_at; reset at the end of the incarnation. */
void host_alloc_fail_at(struct host *h, uint64_t k);

/* ---- fault statistics ------------------------------------------------------------------------ */

#define WORLD_FAULT_TABLE(X)                                                                       \
    X(CRASH, "crash")                                                                              \
    X(POWER, "power")                                                                              \
    X(HALT, "halt")                                                                                \
    X(PAUSE, "pause")                                                                              \
    X(PARTITION, "partition")                                                                      \
    X(RESET, "reset")                                                                              \
    X(HALF_OPEN, "half_open")                                                                      \
    X(BLACK_HOLE, "black_hole")                                                                    \
    X(REFUSE, "refuse")                                                                            \
    X(HANG, "hang")                                                                                \
    X(LOSS, "loss")                                                                                \
    X(FLIP, "flip")                                                                                \
    X(WALL_JUMP, "wall_jump")                                                                      \
    X(ALLOC, "alloc")                                                                              \
    X(PEER, "peer")                                                                                \
    X(SLOW, "slow")                                                                                \
    X(SWITCH, "switch")                                                                            \
    X(ROT, "rot")                                                                                  \
    X(READ_EIO, "read_eio")                                                                        \
    X(WRITE_EIO, "write_eio")                                                                      \
    X(SYNC_EIO, "sync_eio")                                                                        \
    X(NOSPC, "nospc") X(STALL, "stall") X(TORN, "torn") X(DROPPED, "dropped")
enum world_fault {
#define WORLD_FAULT_ENUM_(name, text) WORLD_FAULT_##name,
    WORLD_FAULT_TABLE(WORLD_FAULT_ENUM_)
#undef WORLD_FAULT_ENUM_
        WORLD_FAULT_COUNT
};
/* including those of disks */
uint64_t world_fault_count(const struct world *w, enum world_fault kind);
const char *world_fault_name(enum world_fault kind);

#endif
