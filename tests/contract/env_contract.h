/* env_contract — the guarantees of env.h, as cases that every environment must pass.
 *
 * The cases use an environment only through env.h and this driver. contract_uv.c and contract_sim.c
 * adapt the two environments. Add a case for each difference between them before fixing it. A
 * failed check prints its location and ends the process. */
#ifndef ENV_CONTRACT_H
#define ENV_CONTRACT_H

#include <rq/env.h>
#include <stddef.h>

struct contract;
struct contract_case {
    const char *name; /* NULL ends a list */
    void (*run)(struct contract *c);
};

struct contract_driver {
    const char *name;
    /* A new environment, and a directory in it that does not exist yet but may be created. */
    struct env *(*create)(void);
    struct env *(*net)(void); /* streams go through this; NULL: through the environment */
    const char *(*folder)(void);
    /* Run fn(ctx) on the loop, as a turn of its own. */
    void (*call)(void (*fn)(void *ctx), void *ctx);
    /* Run the loop until met(ctx), or until after_ns have passed: false. */
    bool (*run_until)(bool (*met)(void *ctx), void *ctx, uint64_t after_ns);
    /* Returns an address to listen on, which may differ per call. Borrowed until the next call. */
    const char *(*listen_addr)(void);
    bool (*on_loop)(void);
    /* Another process: sets a lock, like env_file_lock; releases all; reads a mapped byte. */
    int (*other_lock)(const char *path, enum env_file_lock lock, uint64_t offset, uint64_t len);
    void (*other_exit)(void);
    uint8_t (*other_byte)(const char *path, uint64_t offset);
    bool resolves_localhost; /* to whatever listen_addr names */
    void (*destroy)(void);
    const struct contract_case *own_cases; /* of this environment alone; may be NULL */
};

struct contract {
    const struct contract_driver *driver;
    struct env *env;
    struct env *net; /* for env_listen and env_stream_connect */
    bool inside;     /* a call into env is on the stack: no callback may run now */
};

extern const struct contract_case contract_time_cases[];
extern const struct contract_case contract_proc_cases[];
extern const struct contract_case contract_file_cases[];
extern const struct contract_case contract_stream_cases[];
extern const struct contract_case contract_end_cases[];
/* contract_workers.c: only for env_uv. */
void contract_loop_runs_beside_two_blocked_jobs(struct contract *c);
void contract_chains_of_jobs_need_no_other_event(struct contract *c);
/* contract_load.c: only for env_uv. */
extern const struct contract_case contract_load_cases[];
void contract_many_inputs_are_high_load_for_a_short_time(struct contract *c);
void contract_io_uring_can_be_switched_off(struct contract *c);
void contract_alarm_is_that_of_the_earliest_timer(struct contract *c);

/* contract_syscalls.c: between these calls, system calls are interrupted and shortened. The second
 * returns false if one kind of call had no fault. */
void contract_syscall_faults_begin(void);
bool contract_syscall_faults_end(void);

/* Runs all cases, or those with `only` in their name. Returns the exit status for main. */
int contract_main(const struct contract_driver *driver, const char *only);

[[noreturn]] void contract_fail(const char *expr, const char *file, int line);
#define CHECK(expr) ((expr) ? (void)0 : contract_fail(#expr, __FILE__, __LINE__))
[[noreturn]] void contract_fail_text(const char *got, const char *want, const char *file, int line);
#define CHECK_TEXT(got, want)                                                                      \
    (strcmp((got), (want)) == 0 ? (void)0 : contract_fail_text((got), (want), __FILE__, __LINE__))

/* For the cases. */
void contract_call(struct contract *c, void (*fn)(void *ctx), void *ctx);
void contract_until(struct contract *c, bool (*met)(void *ctx), void *ctx); /* it must come true */
void contract_linger(struct contract *c); /* long enough for a wrong callback to show itself */
void contract_job(struct contract *c, enum env_lane lane, void (*run)(struct contract *c));
void contract_callback(const struct contract *c); /* first thing in every callback of a case */
/* Wrap a submission: callbacks inside it are a failure. */
#define SUBMIT(c, statement)                                                                       \
    do {                                                                                           \
        (c)->inside = true;                                                                        \
        statement;                                                                                 \
        (c)->inside = false;                                                                       \
    } while (0)

#endif
