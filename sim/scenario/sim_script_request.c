/* sim_script_request.c — scenarios about single requests: those whose client disconnects or stalls,
 * those that compute for a long time, and the state that they share. */
#include "sim_script_ask.h"
#include "sim_slow.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void running_require(struct sim_script *g, struct sim_server *v, const char *part,
                            const char *what)
{
    int status;

    sim_require_answer(
        g, sim_single_request(g->sim, v, "GET", "/db/running", "", PROMPT_MS * ENV_MS_NS, &status),
        part, what);
}

/* Returns a statement in JSON that computes for about that time, and returns 7. */
static const char *work(char out[SIM_SQL_MAX], uint64_t ms, const char *before)
{
    (void)snprintf(out, SIM_SQL_MAX,
                   "[\"%s(WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c LIMIT %llu) "
                   "SELECT max(i)*0+7 FROM c)\"]",
                   before, (unsigned long long)(ms * ENV_MS_NS / (STEP_NS * STEPS_PER_ROW)));
    return out;
}

/* ---- clients that disconnect ----------------------------------------------------------------- */

static void disconnect(struct sim_script *g, struct sim_server *v, struct sim_server *executor,
                       const char *target, const char *body)
{
    int status;

    sim_ask_long(g->sim, v, target, body);
    sim_script_pass_ms(g, 600);
    running_require(g, executor, "\"state\":\"running\"", "an endless request");
    free(sim_ask_long_end(g->sim, &status));
    sim_script_pass_ms(g, 1500);
    running_require(g, executor, "\"requests\":[]", "after its client has disconnected");
    sim_require_post(g, v, "/db/execute", SHORT_WRITE, "}]}", "the next write");
}

/* More reads than may run at once, so one that computes on would block the last. */
static void play_disconnects(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);

    for (int i = 0; i < 5; i++)
        disconnect(g, i % 2 ? leader : follower, leader, "/db/query?level=weak", ENDLESS_READ);
    disconnect(g, follower, follower, "/db/query", ENDLESS_READ);
    disconnect(g, leader, leader, "/db/execute", ENDLESS_WRITE);
    disconnect(g, follower, leader, "/db/execute", ENDLESS_WRITE);
    sim_require_post(g, leader, "/db/query", "[\"SELECT count(*) FROM child\"]", "[[1]]",
                     "the rows that canceled writes had deleted");
    sim_script_met(g);
}

static const struct sim_scenario disconnects = {
    .name = "clients_disconnect",
    .text = "clients of endless reads and writes disconnect; their statements end on all nodes",
    .nodes = 3,
    .plan = sim_plan_slow,
    .play = play_disconnects,
};

/* ---- long requests --------------------------------------------------------------------------- */

static void play_long_reads(struct sim_script *g, struct sim_server *leader)
{
    enum { READS = 4, READ_MS = 10000 };
    char body[SIM_SQL_MAX];

    for (int i = 0; i < READS; i++)
        sim_ask_long(g->sim, leader, "/db/query?timeout=2m", work(body, READ_MS, "SELECT "));
    for (int i = 0; i < READS; i++) {
        sim_script_pass_ms(g, 500);
        sim_require_post(g, leader, "/db/query", "[\"SELECT unicode('a')\"]", "[[97]]",
                         "a short read beside long ones");
    }
    for (int i = 0; i < READS; i++)
        sim_require_long(g, 2 * READS * READ_MS, "[[7]]", "a long read");
    sim_script_met(g);
}

static const struct sim_scenario long_reads = {
    .name = "long_reads",
    .text = "more long reads than places for them: all complete, and short ones do not wait",
    .nodes = 1,
    .plan = sim_plan_slow,
    .play = play_long_reads,
};

/* The default of the parameter timeout is 30 s. */
static void play_long_forwarded(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);
    char body[SIM_SQL_MAX];

    sim_ask_long(g->sim, follower, "/db/execute?db_timeout=2m",
                 work(body, 45000, "DELETE FROM kv WHERE -k="));
    sim_require_long(g, 90000, "}]}", "a forwarded write of 45 s");
    sim_ask_long(g->sim, follower, "/db/execute?queue&wait&timeout=2m", ENDLESS_WRITE);
    sim_ask_long(g->sim, follower, "/db/execute?queue&wait&timeout=2m", SHORT_WRITE);
    sim_require_long(g, 90000, "\"error\"", "an endless queued write");
    sim_require_long(g, 0, "\"sequence_number\"", "the queued write after an endless one");
    sim_script_met(g);
}

static const struct sim_scenario long_forwarded = {
    .name = "long_writes_through_a_follower",
    .text = "a follower waits for a long write; its queue drops only the write that never ends",
    .nodes = 2,
    .plan = sim_plan_slow,
    .play = play_long_forwarded,
};

/* ---- clients that stall ---------------------------------------------------------------------- */

static void play_stalls(struct sim_script *g, struct sim_server *leader)
{
    static const struct {
        const char *start;
        uint64_t limit_ms;
    } stalls[] = {
        {"POST /db/execute HTTP/1.1\r\nHost", LIMIT_HTTP_HEADER_MS},
        {"POST /db/execute HTTP/1.1\r\nHost: sim\r\nContent-Length: 9\r\n\r\n[",
         LIMIT_HTTP_BODY_IDLE_MS},
    };
    struct sim *s = g->sim;
    int status;

    for (size_t i = 0; i < sizeof(stalls) / sizeof(stalls[0]); i++) {
        sim_ask_long(s, leader, stalls[i].start, "");
        bool early = sim_go(s, stalls[i].limit_ms * ENV_MS_NS * 9 / 10, sim_ask_long_done);
        sim_evaluated(s, SIM_N2);
        if (early || !sim_go(s, stalls[i].limit_ms * ENV_MS_NS / 5, sim_ask_long_done))
            sim_violate(s, SIM_N2, "an incomplete request is not ended after %llu ms",
                        (unsigned long long)stalls[i].limit_ms);
        free(sim_ask_long_end(s, &status));
    }
    sim_script_met(g);
}

static const struct sim_scenario stalls = {
    .name = "clients_stall",
    .text = "clients stop within a header and within a body; the server closes their connections",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_stalls,
};

/* ---- the shared connection ------------------------------------------------------------------- */

static void session_require(struct sim_script *g, struct sim_server *v, const char *what)
{
    sim_require_post(g, v, "/db/request", "[\"BEGIN IMMEDIATE\",\"END\",\"PRAGMA foreign_keys\"]",
                     "[[1]]", what);
    sim_require_post(g, v, "/db/execute", "[\"SELECT last_insert_rowid()\"]", "has no value", what);
}

static void play_session(struct sim_script *g, struct sim_server *leader)
{
    sim_require_post(g, leader, "/db/execute",
                     "[\"PRAGMA foreign_keys=ON\",\"INSERT INTO child(id) VALUES(77),(78)\"]",
                     "\"last_insert_id\":78", "two rows");
    sim_require_post(g, leader, "/db/load", "PRAGMA foreign_keys=OFF;BEGIN;COMMIT;", "}]}",
                     "a dump");
    session_require(g, leader, "the shared connection after a dump");
    sim_script_pass_ms(g, 1000);
    for (uint32_t i = 0; i < g->sim->plan.node_count; i++) {
        sim_require_post(g, &g->sim->servers[i], "/snapshot", "", "", "a snapshot");
        sim_script_kill(g, &g->sim->servers[i]);
    }
    for (uint32_t i = 0; i < g->sim->plan.node_count; i++)
        sim_script_restart(g, &g->sim->servers[i]);
    leader = sim_script_leader(g);
    if (!leader)
        return;
    session_require(g, leader, "the shared connection after a restart");
    sim_script_met(g);
}

static const struct sim_scenario session = {
    .name = "shared_connection_survives",
    .text = "foreign_keys survives a dump and a start from a snapshot; ids end with their request",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_session,
};

/* ---- many transactions at once --------------------------------------------------------------- */

static void plan_many(struct sim_plan *p)
{
    sim_plan_slow(p);
    p->holder_idle_ms = p->holder_ms = p->writer_wait_ms = 0;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].delay_ms = 5;
}

static bool leader_defers(struct sim *s)
{
    struct sim_server *leader = sim_leader(s);
    struct raft_view view = {.defers = false};

    if (leader)
        raft_view_get(node_raft(leader->node), &view);
    return view.defers;
}

/* Returns true if the leader lets an entry wait for the next ones
 * (internals/replication.md, "Combining work under steady writes"). A long write comes first, so that
 * all transactions wait for the writer. */
static bool transactions_defer(struct sim_script *g, struct sim_server *leader, int count)
{
    static const char body[] = "{\"requests\":[{\"type\":\"sequence\",\"sql\":\"BEGIN IMMEDIATE;"
                               "REPLACE INTO child VALUES(5,NULL,random());COMMIT\"}]}";

    sim_ask_long(g->sim, leader, "/db/execute?db_timeout=300ms", ENDLESS_WRITE);
    sim_script_pass_ms(g, 30);
    for (int i = 0; i < count; i++)
        sim_ask_long(g->sim, leader, "/v2/pipeline", body);
    bool defers = sim_go(g->sim, PROMPT_MS * ENV_MS_NS, leader_defers);
    for (int i = 0; i <= count; i++)
        sim_require_long(g, PROMPT_MS, i ? "\"type\":\"ok\"" : "execute timeout", "a transaction");
    return defers;
}

static void play_many(struct sim_script *g, struct sim_server *leader)
{
    enum { FEW = 3, MANY = 12 };

    sim_evaluated(g->sim, SIM_L5);
    if (transactions_defer(g, leader, FEW))
        sim_violate(g->sim, SIM_L5, "commits are delayed although few transactions wait");
    if (!transactions_defer(g, leader, MANY))
        sim_violate(g->sim, SIM_L5, "each commit is sent alone although many transactions wait");
    sim_script_met(g);
}

static const struct sim_scenario many = {
    .name = "many_transactions_wait",
    .text = "commits share their messages and syncs if, and only if, many transactions wait",
    .nodes = 3,
    .plan = plan_many,
    .play = play_many,
};

/* ---- a transaction waits at a former leader -------------------------------------------------- */

static void plan_former_leader(struct sim_plan *p)
{
    sim_plan_slow(p);
    p->heartbeat_timeout_ms = 200;
    p->writer_wait_ms = 1500;
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].on_disk = p->nodes[i].spills_all_pages = true;
}

/* The hung disk keeps the writer busy, and no entry of the next leader is applied. In half of the
 * seeds, the node learns of that leader only after -tx-busy-timeout. */
static void play_former_leader(struct sim_script *g, struct sim_server *leader)
{
    static const char body[] = "{\"requests\":[{\"type\":\"sequence\",\"sql\":\"BEGIN IMMEDIATE;"
                               "REPLACE INTO child VALUES(5,NULL,1);COMMIT\"}]}";
    int status = 0;

    sim_slow_set(leader, SIM_HUNG_DISK, 100);
    sim_ask_long(g->sim, leader, "/db/execute", "[\"REPLACE INTO child VALUES(6,NULL,1)\"]");
    sim_script_pass_ms(g, 30);
    sim_ask_long(g->sim, leader, "/v2/pipeline", body);
    sim_script_pass_ms(g, 30);
    if (g->sim->plan.seed % 2)
        sim_script_isolate(g, leader);
    sim_script_pass_ms(g, 1600);
    world_links_heal(g->sim->world);
    free(sim_ask_long_end(g->sim, &status));
    sim_require_long(g, PROMPT_MS, "\"type\":\"ok\"", "the only transaction");
    sim_slow_heal(g->sim);
    sim_script_met(g);
}

static const struct sim_scenario former_leader = {
    .name = "transaction_waits_at_former_leader",
    .text = "the disk of that node hangs: the next leader executes the transaction",
    .nodes = 3,
    .plan = plan_former_leader,
    .play = play_former_leader,
};

const struct sim_scenario *const sim_scripts_of_requests[] = {
    &disconnects, &long_reads, &long_forwarded, &stalls, &session, &many, &former_leader, NULL};
