/* sim_script_read.c — reads at the moments when a node lacks an acknowledged write: a leader that
 * has been replaced, a leader that has just been elected, and a follower that lags. */
#include "sim_script_ask.h"
#include <stdlib.h>
#include <string.h>

enum { ARRIVAL_MS = 100, STALL_MS = 200, LONG_STALL_MS = 4000 };

#define INSERT "[\"INSERT INTO t VALUES(NULL)\"]"
#define COUNT "[\"SELECT count(*) FROM t\"]"
#define INSERTED "\"rows_affected\":1"

static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 1000;
}

static void prepare(struct sim *s)
{
    (void)s; /* the scripts need only an empty database */
}

/* Returns the leader when all nodes have the empty table; NULL: there is none. */
static struct sim_server *table_create(struct sim_script *g, struct sim_server *leader)
{
    sim_require_post(g, leader, "/db/execute", "[\"CREATE TABLE t(id INTEGER PRIMARY KEY)\"]",
                     "\"results\"", "the table");
    sim_script_pass_ms(g, PROMPT_MS);
    return sim_script_leader(g);
}

static struct raft_view view_of(const struct sim_server *v)
{
    struct raft_view view = {.role = RAFT_FOLLOWER};

    if (v->node && v->open)
        raft_view_get(node_raft(v->node), &view);
    return view;
}

/* Returns a leader of the highest term that has not committed an entry yet; NULL: none. */
static struct sim_server *new_leader(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        const struct raft_view view = view_of(&s->servers[i]);
        if (view.role == RAFT_LEADER && view.hard.term == sim_script_term(s) &&
            view.commit_index < view.term_start_index)
            return &s->servers[i];
    }
    return NULL;
}

static bool has_new_leader(struct sim *s)
{
    return new_leader(s) != NULL;
}

static bool has_candidate(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (view_of(&s->servers[i]).role == RAFT_CANDIDATE)
            return true;
    return false;
}

static void disk_stall(struct sim_server *v, uint64_t ms)
{
    sim_disk_stall_once(host_disk(v->host), ms * ENV_MS_NS, ms * ENV_MS_NS, 0);
}

/* ---- a leader that has been replaced --------------------------------------------------------- */

static void play_replaced(struct sim_script *g, struct sim_server *leader)
{
    static const char *const reads[] = {"/db/query", "/db/request", "/db/query?redirect",
                                        "/db/query?freshness=1h"};
    enum { READ_COUNT = sizeof(reads) / sizeof(reads[0]) };
    struct sim_server *old = table_create(g, leader);

    if (!old)
        return;
    sim_server_transfer(old);
    if (!sim_go(g->sim, g->unit_ns, has_candidate))
        return;
    sim_script_isolate(g, old);
    if (!sim_go(g->sim, g->unit_ns, has_new_leader))
        return;
    sim_require_post(g, new_leader(g->sim), "/db/execute", INSERT, INSERTED, "the write");
    if (view_of(old).role != RAFT_LEADER)
        return;
    for (uint32_t i = 0; i < READ_COUNT; i++)
        sim_ask_long(g->sim, old, reads[i], COUNT);
    sim_script_pass_ms(g, ARRIVAL_MS);
    world_links_heal(g->sim->world);
    for (uint32_t i = 0; i < READ_COUNT; i++) {
        const bool redirects = strstr(reads[i], "redirect") != NULL;
        int status;
        (void)sim_go(g->sim, PROMPT_MS * ENV_MS_NS, sim_ask_long_done);
        char *answer = sim_ask_long_end(g->sim, &status);
        if (redirects && answer && status != 200)
            free(answer);
        else
            sim_require_answer(g, answer, "[[1]]", "a read at a leader that has been replaced");
    }
    sim_script_met(g);
}

static const struct sim_scenario replaced = {
    .name = "reads_at_replaced_leader",
    .text = "a read without a level at a former leader sees the writes of its successor",
    .nodes = 3,
    .any_schema = true,
    .plan = plan,
    .prepare = prepare,
    .play = play_replaced,
};

/* ---- a leader that has just been elected ----------------------------------------------------- */

/* The leader acknowledges a write, and no follower learns that it is committed. */
static void write_in_secret(struct sim_script *g, struct sim_server *leader)
{
    for (uint32_t k = 0; k < 2; k++)
        sim_script_block(g, sim_script_other(g, leader, k), leader);
    sim_ask_long(g->sim, leader, "/db/execute", INSERT);
    sim_script_pass_ms(g, ARRIVAL_MS);
    for (uint32_t k = 0; k < 2; k++) {
        sim_script_repair(g, leader, sim_script_other(g, leader, k));
        sim_script_block(g, leader, sim_script_other(g, leader, k));
    }
    sim_require_long(g, PROMPT_MS, INSERTED, "the write");
}

static void play_elected(struct sim_script *g, struct sim_server *leader)
{
    static const char *const reads[] = {"/db/query", "/db/request", "/db/query?level=weak",
                                        "/db/request?level=weak", "/db/query?level=auto"};
    enum { READ_COUNT = sizeof(reads) / sizeof(reads[0]), ELECTION_UNITS = 10 };
    struct sim_server *old = table_create(g, leader);

    if (!old)
        return;
    write_in_secret(g, old);
    sim_script_kill(g, old);
    if (sim_go(g->sim, ELECTION_UNITS * g->unit_ns, has_new_leader)) {
        struct sim_server *elected = new_leader(g->sim);
        for (uint32_t k = 0; k < 2; k++)
            disk_stall(sim_script_other(g, old, k), STALL_MS);
        for (uint32_t i = 0; i < READ_COUNT; i++)
            sim_ask_long(g->sim, elected, reads[i], COUNT);
        for (uint32_t i = 0; i < READ_COUNT; i++)
            sim_require_long(g, PROMPT_MS, "[[1]]", "a read at a new leader");
        sim_script_met(g);
    }
    world_links_heal(g->sim->world);
    sim_script_restart(g, old);
}

static const struct sim_scenario elected = {
    .name = "reads_at_new_leader",
    .text = "even a weak read at a new leader sees the writes of its predecessor",
    .nodes = 3,
    .any_schema = true,
    .plan = plan,
    .prepare = prepare,
    .play = play_elected,
};

/* ---- a follower that lags -------------------------------------------------------------------- */

static void play_lagging(struct sim_script *g, struct sim_server *first_leader)
{
    struct sim_server *leader = table_create(g, first_leader);

    if (!leader)
        return;
    struct sim_server *follower = sim_script_other(g, leader, 0);
    disk_stall(follower, LONG_STALL_MS);
    sim_require_post(g, leader, "/db/execute", INSERT, INSERTED, "the write");
    sim_ask_long(g->sim, follower, "/db/query", COUNT);
    sim_ask_long(g->sim, follower, "/db/request", COUNT);
    for (uint32_t i = 0; i < 2; i++)
        sim_require_long(g, LONG_STALL_MS / 4, "[[1]]", "a read at a follower that lags");
    sim_script_pass_ms(g, LONG_STALL_MS);
    sim_script_met(g);
}

static const struct sim_scenario lagging = {
    .name = "reads_at_lagging_follower",
    .text = "a follower that cannot apply a write leaves reads without a level to the leader",
    .nodes = 3,
    .any_schema = true,
    .plan = plan,
    .prepare = prepare,
    .play = play_lagging,
};

const struct sim_scenario *const sim_scripts_of_reads[] = {&replaced, &elected, &lagging, NULL};
