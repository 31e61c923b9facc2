/* sim_script_sql.c — scenarios with a statement that takes long or never ends, at the same time as
 * other writes. */
#include "env/env_sim.h"
#include "sim_scenario.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* In heartbeat timeouts. WORK: duration of the long statement on a host of normal speed. */
enum { WORK = 20, WORK_MAX = 3 * WORK + 10, LIMIT = 10, QUICK = 3, ELECTION = 10 };
/* A step of SQLite takes long in virtual time, so that a long statement needs little real time. */
enum { STEP_NS = 100 * 1000, STEPS_PER_ROW = 22 };

static void plan(struct sim_plan *p)
{
    p->world.step_ns = STEP_NS;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].vacuum_interval_ms = p->nodes[i].optimize_interval_ms = 0;
}

/* Starts a DELETE that computes for `units` heartbeat timeouts and deletes no row. units 0: it
 * never ends. */
static void write_long(struct sim_script *g, struct sim_server *v, uint32_t units,
                       const char *target)
{
    char body[400], rows[40] = "";

    if (units)
        (void)snprintf(rows, sizeof(rows), " LIMIT %llu",
                       (unsigned long long)(units * g->unit_ns / (STEP_NS * STEPS_PER_ROW)));
    (void)snprintf(
        body, sizeof(body),
        "[\"DELETE FROM kv WHERE k=(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 "
        "FROM c%s) SELECT -max(i) FROM c)\"]",
        rows);
    sim_ask_long(g->sim, v, target, body);
}

static struct sim_server *any_server(struct sim_script *g, struct sim_server *leader)
{
    uint32_t k = (uint32_t)prng_below(&g->rng, g->sim->plan.node_count);

    return k ? sim_script_other(g, leader, k - 1) : leader;
}

/* ---- a long write ---------------------------------------------------------------------------- */

/* Other writes wait and do not fail, and the term stays. */
static void play_long(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    uint64_t begun_ns = world_now_ns(s->world);
    int status = 0;

    sim_script_watch(g, sim_script_all(g), WORK_MAX, 0);
    write_long(g, any_server(g, leader), WORK, "/db/execute");
    (void)sim_script_until(g, WORK_MAX, sim_ask_long_done);
    bool was_long = world_now_ns(s->world) - begun_ns > WORK / 3 * g->unit_ns;
    char *answer = sim_ask_long_end(s, &status);
    if (was_long && answer && status == 200 && !strstr(answer, "error") && sim_leader(s) == leader)
        sim_script_met(g);
    free(answer);
    sim_script_pass(g, WORK_MAX);
}

static const struct sim_scenario long_write = {
    .name = "long_write",
    .text =
        "a write takes twenty heartbeat timeouts; other writes wait for it, and the leader stays",
    .nodes = 3,
    .plan = plan,
    .play = play_long,
};

/* ---- an endless write ------------------------------------------------------------------------ */

/* Its time limit ends it. No node applies any part of it. */
static void play_endless(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    char target[64];
    int status = 0;

    (void)snprintf(target, sizeof(target), "/db/execute?db_timeout=%llums",
                   (unsigned long long)(LIMIT * g->unit_ns / ENV_MS_NS));
    sim_script_watch(g, sim_script_all(g), 2 * LIMIT, 0);
    write_long(g, any_server(g, leader), 0, target);
    if (!sim_script_until(g, 2 * LIMIT, sim_ask_long_done))
        sim_violate(s, SIM_L1, "a write with a limit of %d heartbeat timeouts got no response",
                    LIMIT);
    char *answer = sim_ask_long_end(s, &status);
    bool refused = answer && strstr(answer, "execute timeout");
    free(answer);
    sim_script_watch(g, sim_script_all(g), QUICK, 0);
    sim_script_pass(g, ELECTION);
    if (refused && sim_leader(s) == leader)
        sim_script_met(g);
}

static const struct sim_scenario endless = {
    .name = "write_without_end",
    .text = "a write never ends: its time limit ends it, and no other write fails",
    .nodes = 3,
    .plan = plan,
    .play = play_endless,
};

/* ---- the leader crashes during a long write -------------------------------------------------- */

/* The statement was not in the log yet, so the next leader does not execute it. */
static void play_leader_crash(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    int status = 0;

    write_long(g, leader, 3 * WORK, "/db/execute");
    sim_script_idle(g, QUICK);
    bool runs = !sim_ask_long_done(s);
    sim_script_kill(g, leader);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(leader), ELECTION, 3);
    sim_script_pass(g, WORK);
    free(sim_ask_long_end(s, &status));
    sim_script_restart(g, leader);
    sim_script_pass(g, ELECTION);
    if (runs)
        sim_script_met(g);
}

static const struct sim_scenario leader_crash = {
    .name = "leader_dies_in_a_long_write",
    .text = "the leader crashes while it executes a long write; the next leader writes at once",
    .nodes = 3,
    .plan = plan,
    .play = play_leader_crash,
};

/* ---- the test of SQLite at the start --------------------------------------------------------- */

struct self_test {
    struct env *env;
    int rc;
    struct err_text why;
};

static void self_test_run(void *ctx)
{
    struct self_test *t = ctx;

    t->rc = db_self_test(t->env, &t->why);
}

static void play_self_test(struct sim_script *g, struct sim_server *leader)
{
    enum { ROUNDS = 12, ALLOCATIONS = 3000 };
    struct sim_disk *disk = sim_disk_clone(host_disk(leader->host), 0);

    for (int i = 0; i < ROUNDS; i++) {
        struct self_test t = {.env = env_sim_create(disk, prng_u64(&g->rng))};
        const bool lacks_memory = i > 0;
        if (lacks_memory)
            env_sim_alloc_fail_at(t.env, prng_range(&g->rng, 1, ALLOCATIONS));
        const bool has_returned = env_sim_run(t.env, self_test_run, &t);
        if (lacks_memory && t.rc == ERR_NOMEM)
            sim_script_met(g);
        else if (!has_returned || t.rc != 0)
            sim_violate(g->sim, SIM_L1, "a node would not start: %s", t.why.text);
        if (env_sim_live_blocks(t.env) > 0)
            sim_violate(g->sim, SIM_N1, "the test of SQLite has not freed its memory");
        env_sim_destroy(t.env);
    }
    sim_disk_destroy(disk);
}

static const struct sim_scenario self_test = {
    .name = "self_test_without_memory",
    .text = "the test at the start of a node does not blame SQLite for a failed allocation",
    .nodes = 1,
    .play = play_self_test,
};

const struct sim_scenario *const sim_scripts_of_sql[] = {&long_write, &endless, &leader_crash,
                                                         &self_test, NULL};
