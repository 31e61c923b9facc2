/* sim_trial.c — one run in a child process. The child writes result and record to shared memory,
 * and its standard error to a temporary file, in which a failed assertion is found. */
#include "sim_explain.h"
#include <rq/util/assert.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

void sim_cpu_limit(uint32_t seconds)
{
    const struct itimerval limit = {.it_value.tv_sec = seconds};

    (void)setitimer(ITIMER_VIRTUAL, &limit, NULL);
}

static void death_describe(struct sim_trial *t, int status, FILE *errors)
{
    rewind(errors);
    while (fgets(t->failure, sizeof(t->failure), errors)) {
        t->failure[strcspn(t->failure, "\n")] = '\0';
        if (strstr(t->failure, "ASSERT failed") || strstr(t->failure, "SUMMARY: ")) /* sanitizer */
            return;
    }
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGVTALRM)
        (void)snprintf(t->failure, sizeof(t->failure), "no end within the CPU limit");
    else
        (void)snprintf(t->failure, sizeof(t->failure), "%s %d",
                       WIFSIGNALED(status) ? "signal" : "exit status",
                       WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status));
}

struct sim_trial *sim_trial_run(const struct sim_runner *runner, const struct sim_plan *plan)
{
    struct sim_trial *t =
        mmap(NULL, sizeof(*t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    FILE *errors = tmpfile();
    int status = 0;

    ASSERT(t != MAP_FAILED && errors);
    (void)fflush(NULL);
    pid_t pid = fork();
    ASSERT(pid >= 0);
    if (pid == 0) {
        struct sim_plan recorded = *plan;
        recorded.record = &t->record;
        (void)dup2(fileno(errors), STDERR_FILENO);
        (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
        sim_cpu_limit(runner->cpu_limit);
        runner->run(&recorded, &t->result);
        _exit(0);
    }
    (void)waitpid(pid, &status, 0);
    if (t->result.violated) /* a crash after it is only a consequence */
        (void)snprintf(t->failure, sizeof(t->failure), "%s", sim_oracle_name(t->result.oracle));
    else if (status != 0)
        death_describe(t, status, errors);
    (void)fclose(errors);
    return t;
}

void sim_trial_free(struct sim_trial *t)
{
    if (t)
        (void)munmap(t, sizeof(*t));
}
