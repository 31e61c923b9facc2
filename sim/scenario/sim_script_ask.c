/* sim_script_ask.c — see sim_script_ask.h. */
#include "sim_script_ask.h"
#include <stdlib.h>
#include <string.h>

void sim_plan_alone(struct sim_plan *p)
{
    p->client_count = p->transaction_client_count = 0;
    p->heartbeat_timeout_ms = 500;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].vacuum_interval_ms = p->nodes[i].optimize_interval_ms = 0;
}

void sim_plan_slow(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->world.step_ns = STEP_NS;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].cpu_percent = 100;
}

void sim_script_pass_ms(struct sim_script *g, uint64_t ms)
{
    (void)sim_go(g->sim, ms * ENV_MS_NS, NULL);
}

void sim_require_answer(struct sim_script *g, char *answer, const char *part, const char *what)
{
    sim_evaluated(g->sim, SIM_L1);
    if (!answer || !strstr(answer, part))
        sim_violate(g->sim, SIM_L1, "%s: expected %s, got %.200s", what, part,
                    answer ? answer : "no response in time");
    free(answer);
}

void sim_require_post(struct sim_script *g, struct sim_server *v, const char *target,
                      const char *body, const char *part, const char *what)
{
    int status;

    sim_require_answer(
        g, sim_single_request(g->sim, v, "POST", target, body, PROMPT_MS * ENV_MS_NS, &status),
        part, what);
}

void sim_require_long(struct sim_script *g, uint64_t limit_ms, const char *part, const char *what)
{
    int status;

    (void)sim_go(g->sim, limit_ms * ENV_MS_NS, sim_ask_long_done);
    sim_require_answer(g, sim_ask_long_end(g->sim, &status), part, what);
}
