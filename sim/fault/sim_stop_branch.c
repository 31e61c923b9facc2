/* sim_stop_branch.c — stops a node in a copy of the process, and starts it again.
 *
 * The script of a scenario expects no stop, and a second run for each wait would repeat all that came
 * before it. So the run forks. The child leaves the script where it is, and continues only the world,
 * with its clients and the oracles of each event. The parent continues as if nothing had happened. */
#include "sim_int.h"
#include <rq/env_proc.h>
#include <rq/util/assert.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FAULTS_S = 20, STOP_S = 60, RESTART_S = 2, CPU_LIMIT_S = 300 };

/* ---- the child ------------------------------------------------------------------------------- */

/* An allowed global: a process is at most one branch. */
static struct {
    struct sim_server *server;
    uint64_t incarnation;
    struct sim_result *report; /* shared with the parent */
} branch;

static bool has_stopped(struct sim *)
{
    const struct host *h = branch.server->host;

    return !host_up(h) || host_incarnation(h) != branch.incarnation;
}

[[noreturn]] static void branch_play(struct sim *s)
{
    struct sim_server *v = branch.server;

    s->on.branched = NULL;
    if (!sim_go(s, FAULTS_S * ENV_S_NS, has_stopped) && !s->result->violated) {
        sim_nemesis_heal(s); /* the script no longer ends its faults */
        *host_slowness(v->host) = (struct host_slowness){};
        host_resume(v->host);
    }
    if (!sim_go(s, STOP_S * ENV_S_NS, has_stopped))
        sim_violate(s, SIM_N1, "%s does not stop", v->name);
    sim_server_start(v);
    (void)sim_go(s, RESTART_S * ENV_S_NS, NULL);
    *branch.report = *s->result;
    world_trace(s->world, "the branch ends");
    (void)fflush(NULL);
    _exit(0);
}

static void branch_begin(struct sim_server *v, struct sim_result *report)
{
    struct sim *s = v->sim;

    (void)setrlimit(RLIMIT_CPU, &(struct rlimit){CPU_LIMIT_S, CPU_LIMIT_S});
    branch.server = v;
    branch.incarnation = host_incarnation(v->host);
    branch.report = report;
    s->plan.stop_places = NULL;
    s->plan.record = NULL;
    s->on.branched = branch_play;
    s->disturbed = true;
    s->plan.family[SIM_FAMILY_STOP] = true;
    s->result->families[SIM_FAMILY_STOP]++;
    if (!v->stopping)
        sim_server_stop(v);
}

/* ---- the parent ------------------------------------------------------------------------------ */

/* `reached` stays as it is, because it decides about later stops. */
static void report_take(struct sim_result *run, const struct sim_result *report)
{
    for (size_t i = 0; i < SIM_WAIT_PLACES_MAX; i++)
        run->waits.places[i].canceled = report->waits.places[i].canceled;
    sim_transitions_add(&run->transitions, &report->transitions);
}

static void branch_await(struct sim_server *v, const struct env_proc_site *site, pid_t child,
                         const struct sim_result *report)
{
    struct sim *s = v->sim;
    int status = 0;

    if (waitpid(child, &status, 0) != child || status != 0) {
        sim_violate(s, SIM_N1, "the simulator crashed or hung after a stop of %s at %s:%d", v->name,
                    site->file, site->line);
        return;
    }
    report_take(s->result, report);
    sim_waits_at(&s->result->waits, site)->stops++;
    if (report->violated)
        sim_violate(s, report->oracle, "after a stop of %s at %s:%d: %s", v->name, site->file,
                    site->line, report->text);
}

bool sim_stop_branch(struct sim_server *v, const struct env_proc_site *site)
{
    struct sim_result *report =
        mmap(NULL, sizeof(*report), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    world_trace(v->sim->world, "a branch begins, in which %s is stopped at %s:%d", v->name,
                site->file, site->line);
    (void)fflush(NULL);
    const pid_t child = fork();
    ASSERT(report != MAP_FAILED && child >= 0);
    if (child == 0) {
        branch_begin(v, report);
        return true;
    }
    branch_await(v, site, child, report);
    (void)munmap(report, sizeof(*report));
    return false;
}
