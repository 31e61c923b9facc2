/* contract_proc.c — tests procedures. */
#include "env_contract.h"
#include <rq/env_proc.h>
#include <string.h>

struct trial {
    struct contract *c;
    struct env_proc proc;
    env_proc_body_fn *body;
    char steps[16]; /* one letter for each */
};

static void step_note(struct trial *t, char letter)
{
    contract_callback(t->c);
    CHECK(t->c->driver->on_loop());
    t->steps[strlen(t->steps)] = letter;
}

static void ended(void *trial)
{
    struct trial *t = trial;

    CHECK(!env_proc_is_running(&t->proc));
    step_note(t, 'e');
}

static void stopped(void *trial)
{
    step_note(trial, '.');
}

static void start(void *trial)
{
    struct trial *t = trial;

    SUBMIT(t->c, CHECK(env_proc_start(&t->proc, t->body, ended, t) == 0));
}

static void wake(void *trial)
{
    struct trial *t = trial;

    SUBMIT(t->c, env_proc_wake(&t->proc));
}

static void stop(void *trial)
{
    struct trial *t = trial;

    SUBMIT(t->c, env_proc_stop(&t->proc, stopped, t));
}

static bool has_begun(void *trial)
{
    return ((struct trial *)trial)->steps[0] != '\0';
}

static bool has_ended(void *trial)
{
    return strchr(((struct trial *)trial)->steps, 'e') != NULL;
}

static void trial_begin(struct trial *t, struct contract *c, env_proc_body_fn *body)
{
    *t = (struct trial){.c = c, .body = body};
    env_proc_init(&t->proc, c->env);
    contract_call(c, start, t);
    contract_until(c, has_begun, t);
}

static int count_and_fail(void *count, struct err_text *why)
{
    ++*(int *)count;
    return err_set(why, ERR_IO, "no");
}

static void waits_of_each_kind(void *trial)
{
    struct trial *t = trial;
    struct err_text why = {""};
    int count = 0;

    step_note(t, 'b');
    CHECK(env_proc_job(&t->proc, ENV_LANE_READ, count_and_fail, &count, &why) == ERR_IO);
    CHECK(count == 1);
    CHECK_TEXT(why.text, "no");
    const uint64_t before_ns = env_now_ns(t->c->env);
    CHECK(env_proc_sleep(&t->proc, 2 * ENV_MS_NS) == 0);
    CHECK(env_now_ns(t->c->env) >= before_ns + 2 * ENV_MS_NS);
    const uint64_t deadline_ns = env_now_ns(t->c->env) + ENV_MS_NS;
    while (env_proc_wait(&t->proc, deadline_ns) != ERR_TIMEOUT)
        continue;
    CHECK(env_now_ns(t->c->env) >= deadline_ns);
    step_note(t, 'w');
}

static void test_a_procedure_waits_and_can_be_started_again(struct contract *c)
{
    struct trial t;

    trial_begin(&t, c, waits_of_each_kind);
    contract_until(c, has_ended, &t);
    CHECK_TEXT(t.steps, "bwe");
    memset(t.steps, 0, sizeof(t.steps));
    contract_call(c, start, &t);
    contract_until(c, has_ended, &t);
    contract_call(c, stop, &t);
    contract_linger(c);
    CHECK_TEXT(t.steps, "bwe.");
}

static void sleeps_and_cleans_up(void *trial)
{
    struct trial *t = trial;
    int count = 0;

    step_note(t, 'b');
    CHECK(env_proc_sleep(&t->proc, 3600 * ENV_S_NS) == ERR_CANCELED);
    CHECK(env_proc_wait(&t->proc, ENV_NEVER) == ERR_CANCELED);
    CHECK(env_proc_job(&t->proc, ENV_LANE_READ, count_and_fail, &count, NULL) == ERR_CANCELED);
    CHECK(count == 0);
    CHECK(env_proc_job_always(&t->proc, ENV_LANE_READ, count_and_fail, &count, NULL) == ERR_IO);
    step_note(t, 'c');
    env_proc_wait_always(&t->proc);
}

static bool has_cleaned_up(void *trial)
{
    return strchr(((struct trial *)trial)->steps, 'c') != NULL;
}

static void test_a_stop_cancels_all_waits_but_those_of_the_cleanup(struct contract *c)
{
    struct trial t;

    trial_begin(&t, c, sleeps_and_cleans_up);
    contract_call(c, wake, &t); /* it does not end a sleep */
    contract_linger(c);
    contract_call(c, stop, &t);
    contract_until(c, has_cleaned_up, &t);
    contract_linger(c);
    CHECK_TEXT(t.steps, "bc");
    contract_call(c, wake, &t);
    contract_until(c, has_ended, &t);
    CHECK_TEXT(t.steps, "bce.");
}

static int sleep_until_canceled(void *proc, struct err_text *)
{
    struct env_proc *p = proc;

    CHECK(!env_job_sleep(p->env, 3600 * ENV_S_NS, &p->cancel));
    return 0;
}

static void runs_a_long_job(void *trial)
{
    struct trial *t = trial;

    step_note(t, 'b');
    CHECK(env_proc_job(&t->proc, ENV_LANE_READ, sleep_until_canceled, &t->proc, NULL) ==
          ERR_CANCELED);
}

static void test_a_stop_reaches_the_running_job(struct contract *c)
{
    struct trial t;

    trial_begin(&t, c, runs_a_long_job);
    contract_call(c, stop, &t);
    contract_until(c, has_ended, &t);
    CHECK_TEXT(t.steps, "be.");
}

static void waits_for_ever(void *trial)
{
    struct trial *t = trial;

    step_note(t, 'b');
    env_proc_wait_always(&t->proc);
    CHECK(false); /* the body must not continue */
}

static void test_an_environment_ends_with_a_waiting_procedure(struct contract *c)
{
    static struct trial t; /* it outlives this case */

    trial_begin(&t, c, waits_for_ever);
    CHECK(env_proc_is_running(&t.proc));
}

const struct contract_case contract_proc_cases[] = {
    {"procedure_waits_and_can_be_started_again", test_a_procedure_waits_and_can_be_started_again},
    {"stop_cancels_all_waits_but_those_of_the_cleanup",
     test_a_stop_cancels_all_waits_but_those_of_the_cleanup},
    {"stop_reaches_the_running_job", test_a_stop_reaches_the_running_job},
    {"environment_ends_with_a_waiting_procedure",
     test_an_environment_ends_with_a_waiting_procedure},
    {NULL, NULL},
};
