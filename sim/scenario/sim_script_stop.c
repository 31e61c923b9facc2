/* sim_script_stop.c — nodes are stopped and started in turn, and no request may fail
 * (internals/cluster.md, "Planned stops"). The script acts as the balancer: it sends nothing to a node
 * that stops. */
#include "sim_script_ask.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROUNDS = 4, BURST = 12, BURSTS_MAX = 2000, GAP_NS = 3 * 1000 * 1000, PAUSE_MS = 300 };

#define INSERT "[\"INSERT INTO t VALUES(NULL)\"]"
#define COUNT "[\"SELECT count(*) FROM t\"]"

static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 1000;
    p->holder_idle_ms = p->holder_ms = p->writer_wait_ms = 10 * 1000;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].leaves = false;
}

static void prepare(struct sim *s)
{
    (void)s; /* the script needs only an empty database */
}

/* Sends overlapping writes and reads through the other nodes. Returns the number of writes. */
static uint32_t burst(struct sim_script *g, const struct sim_server *stopping)
{
    static const char *const reads[] = {"/db/query", "/db/query?level=weak",
                                        "/db/query?level=linearizable", "/db/query?level=strong",
                                        "/db/query?level=none&freshness=5s"};

    for (uint32_t i = 0; i < BURST; i++) {
        struct sim_server *v = sim_script_other(g, stopping, (uint32_t)prng_below(&g->rng, 2));
        if (i % 2)
            sim_ask_long(g->sim, v, reads[prng_below(&g->rng, 5)], COUNT);
        else
            sim_ask_long(g->sim, v, "/db/execute", INSERT);
        (void)sim_go(g->sim, prng_below(&g->rng, GAP_NS), NULL);
    }
    for (uint32_t i = 0; i < BURST; i++)
        sim_require_long(g, PROMPT_MS, i % 2 ? "\"values\"" : "\"rows_affected\":1",
                         "a request during a planned stop");
    return BURST / 2;
}

/* Stops v within a transaction that inserts one row, and that no other leader could resume. */
static void stop_in_transaction(struct sim_script *g, struct sim_server *v,
                                struct sim_server *origin)
{
    struct sim_server *other = sim_script_other(g, v, 0);
    char id[64] = "", path[128];
    int status;
    char *begun = sim_single_request(g->sim, origin, "POST", "/db/transaction?mode=exclusive", "",
                                     PROMPT_MS * ENV_MS_NS, &status);
    const char *member = begun ? strstr(begun, "\"transaction\":") : NULL;

    if (member)
        (void)sscanf(member, "\"transaction\":\"%63[0-9a-f]", id);
    free(begun);
    (void)snprintf(path, sizeof(path), "/db/transaction/%s", id);
    sim_require_post(g, other, path, INSERT, "\"rows_affected\":1", "a step before the stop");
    sim_server_stop(v);
    sim_script_pass_ms(g, PAUSE_MS);
    sim_require_post(g, other, path, COUNT, "\"values\"", "a step during the stop");
    (void)snprintf(path, sizeof(path), "/db/transaction/%s/commit", id);
    sim_ask_long(g->sim, other, path, "");
    sim_require_long(g, PROMPT_MS, "{", "a commit during the stop"); /* the total checks it */
}

static void play(struct sim_script *g, struct sim_server *leader)
{
    uint32_t rows = 0;
    char total[32];

    sim_require_post(g, leader, "/db/execute", "[\"CREATE TABLE t(id INTEGER PRIMARY KEY)\"]",
                     "\"results\"", "the table");
    sim_script_pass_ms(g, PROMPT_MS);
    for (int round = 0; round < ROUNDS && (leader = sim_script_leader(g)); round++) {
        struct sim_server *follower = sim_script_other(g, leader, 1);
        struct sim_server *v = round == 1 ? follower : leader;
        v->stays_down = true;
        if (round == 0) {
            sim_server_stop(v);
        } else {
            stop_in_transaction(g, v, round == 2 ? leader : follower);
            rows++;
        }
        for (int i = 0; i < BURSTS_MAX && host_up(v->host); i++)
            rows += burst(g, v);
        sim_script_restart(g, v);
        sim_script_pass_ms(g, 2 * (uint64_t)PROMPT_MS);
    }
    (void)snprintf(total, sizeof(total), "[[%u]]", rows);
    sim_require_post(g, &g->sim->servers[0], "/db/query?level=strong", COUNT, total, "the total");
    sim_script_met(g);
}

static const struct sim_scenario planned_stops = {
    .name = "planned_stops",
    .text = "nodes are stopped in turn during writes, reads and transactions, and none fails",
    .nodes = 3,
    .any_schema = true,
    .plan = plan,
    .prepare = prepare,
    .play = play,
};

const struct sim_scenario *const sim_scripts_of_stops[] = {&planned_stops, NULL};
