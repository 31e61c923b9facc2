/* contract_workers.c — the threads of env_uv take turns with the loop and with jobs. No job may
 * delay the loop, and no event or job may be missed. */
#include "env_contract.h"
#include "env_uv_int.h"
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

enum { ROUNDS = 2000, WAIT_SECONDS = 30 };

static struct {
    struct env *env;
    struct env_job jobs[ENV_LANE_COUNT];
    struct env_timer timer;
    atomic_uint started, released;
    unsigned done, rounds[ENV_LANE_COUNT];
    bool by_signal;
} t;

/* Without the timer of contract_until, which would hide a missed wake-up. */
static void run_loop(void)
{
    (void)alarm(WAIT_SECONDS);
    env_uv_run(t.env);
    (void)alarm(0);
}

static void blocked_run(struct env_job *j)
{
    (void)j;
    if (++t.started == 2 && t.by_signal)
        CHECK(raise(SIGUSR2) == 0); /* makes a descriptor of the loop readable */
    while (!t.released)
        (void)usleep(100);
}

static void blocked_done(struct env_job *j)
{
    (void)j;
    if (++t.done == 2)
        env_uv_stop(t.env);
}

static void on_signal(void *ctx, int signum)
{
    (void)ctx;
    (void)signum;
    t.released = 1;
}

static void on_timer(struct env_timer *timer)
{
    t.released = t.started == 2;
    if (!t.released)
        env_timer_arm(timer, 2 * ENV_MS_NS);
}

static void block_both_lanes(struct env_timer *timer)
{
    for (int lane = ENV_LANE_LOG; lane <= ENV_LANE_APPLY; lane++) {
        t.jobs[lane] = (struct env_job){.run = blocked_run, .done = blocked_done};
        env_job_submit(t.env, (enum env_lane)lane, &t.jobs[lane]);
    }
    env_timer_disarm(&uv_env_of(t.env)->load.tick); /* it would hide a missed wake-up too */
    timer->fire = on_timer;
    if (!t.by_signal)
        env_timer_arm(timer, 2 * ENV_MS_NS);
}

void contract_loop_runs_beside_two_blocked_jobs(struct contract *c)
{
    env_uv_on_signal(c->env, SIGUSR2, on_signal, NULL);
    for (int i = 0; i < 100; i++) {
        memset(&t, 0, sizeof(t));
        t.env = c->env;
        t.by_signal = i % 2;
        env_timer_init(&t.timer, c->env, block_both_lanes, NULL);
        env_timer_arm(&t.timer, 0);
        run_loop();
    }
}

static void chain_run(struct env_job *j)
{
    if (++t.rounds[j - t.jobs] % 7 == 0)
        (void)usleep((unsigned)(env_random_u64(t.env) % 100));
}

static void chain_done(struct env_job *j)
{
    if (t.rounds[j - t.jobs] < ROUNDS)
        env_job_submit(t.env, (enum env_lane)(env_random_u64(t.env) % ENV_LANE_COUNT), j);
    else if (++t.done == ENV_LANE_COUNT)
        env_uv_stop(t.env);
}

void contract_chains_of_jobs_need_no_other_event(struct contract *c)
{
    memset(&t, 0, sizeof(t));
    t.env = c->env;
    for (int i = 0; i < ENV_LANE_COUNT; i++) {
        t.jobs[i] = (struct env_job){.run = chain_run, .done = chain_done};
        chain_done(&t.jobs[i]);
    }
    run_loop();
}
