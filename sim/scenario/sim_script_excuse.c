/* sim_script_excuse.c — scenarios at the limits of what oracles excuse (sim_skip.h). Random seeds
 * reach these situations too rarely to show that an excuse hides nothing else. */
#include "sim_script_ask.h"
#include <rq/wire/delta.h>
#include <stdlib.h>

enum { UNITS = 60 }; /* the oracles under test have their own time limits */

/* ---- L6 -------------------------------------------------------------------------------------- */

static void plan_capture(struct sim_plan *p)
{
    p->captures = true;
}

static void play_lost_voter(struct sim_script *g, struct sim_server *leader)
{
    sim_script_kill(g, sim_script_other(g, leader, 0));
    sim_script_watch(g, sim_script_bit(leader), UNITS, 3);
    sim_script_pass(g, 10);
    sim_script_met(g);
}

static const struct sim_scenario lost_voter = {
    .name = "delivery_without_a_voter",
    .text = "a follower stays down: the changes are delivered without its removal",
    .nodes = 3,
    .plan = plan_capture,
    .play = play_lost_voter,
};

/* ---- S5 -------------------------------------------------------------------------------------- */

/* Each page is an entry, and snapshots are taken between the entries of one write. */
static void plan_long_series(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->captures = false;
    for (uint32_t i = 0; i < p->node_count; i++) {
        struct sim_node_plan *n = &p->nodes[i];
        n->delta_bytes = 200;
        n->append_count_max = n->window_msgs = 1;
        n->segment_bytes = 4096;
        n->snapshot_entries = 10;
        n->snapshot_trailing = 0;
        n->snapshot_interval_ms = 10;
    }
}

static void request_send(struct sim_script *g, struct sim_server *v, const char *method,
                         const char *target, const char *body)
{
    int status;

    free(sim_single_request(g->sim, v, method, target, body, UNITS * g->unit_ns, &status));
}

/* Stops `late`, fills the database `a`, and deletes those entries from the log of the leader. */
static void fall_behind(struct sim_script *g, struct sim_server *leader, struct sim_server *late)
{
    request_send(g, leader, "PUT", "/databases/a", "");
    sim_script_kill(g, late);
    request_send(g, leader, "POST", "/databases/a/db/execute", "[\"CREATE TABLE t(b)\"]");
    for (int i = 0; i < 20; i++)
        request_send(g, leader, "POST", "/databases/a/db/execute",
                     "[\"INSERT INTO t VALUES(randomblob(900))\"]");
    request_send(g, leader, "POST", "/snapshot?trailing_logs=1", "");
}

static struct node_counters counters_of(const struct sim_server *v)
{
    struct node_counters counters = {0};

    if (v->open)
        node_counters_get(v->node, &counters);
    return counters;
}

static void play_stalled_series(struct sim_script *g, struct sim_server *leader)
{
    enum { COMMITTED_ENTRIES = 60, STALL_MS = 25000 };
    struct sim *s = g->sim;
    struct sim_server *late = sim_script_other(g, leader, 0);
    struct sim_server *other = sim_script_other(g, leader, 1);
    int status;

    fall_behind(g, leader, late);

    uint64_t index = 1;
    while (sim_raft_committed_ns(s, index))
        index++;
    sim_ask_long(s, leader, "/databases/a/db/execute",
                 "[\"INSERT INTO t VALUES(randomblob(500000))\"]");
    for (int ms = 0; ms < STALL_MS && !sim_raft_committed_ns(s, index + COMMITTED_ENTRIES); ms++)
        sim_script_pass_ms(g, 1);
    sim_script_kill(g, other);
    sim_script_restart(g, late);
    sim_script_pass_ms(g, STALL_MS);
    free(sim_ask_long_end(s, &status));

    sim_require_post(g, leader, "/databases/a/db/execute", "[\"INSERT INTO t VALUES('last')\"]",
                     "rows_affected", "a write that needs the follower after its catch-up");
    sim_require_post(g, late, "/databases/a/db/query?level=linearizable",
                     "[\"SELECT b FROM t WHERE b='last'\"]", "[[\"last\"]]",
                     "a read on the follower after its catch-up");
    if (counters_of(late).databases.postponed > 0)
        sim_violate(s, SIM_S5, "%s has left an intact database to a repair", late->name);
    if (counters_of(late).installs > 0)
        sim_script_met(g);
    sim_script_restart(g, other);
}

static const struct sim_scenario stalled_series = {
    .name = "catch_up_during_a_large_write",
    .text = "the rest of a large write needs a follower that first needs a snapshot",
    .nodes = 3,
    .plan = plan_long_series,
    .play = play_stalled_series,
};

static void plan_damaged_sender(struct sim_plan *p)
{
    plan_long_series(p);
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].on_disk = true; /* a database in memory would write its snapshot again */
        p->nodes[i].snapshot_entries = 1000; /* the script requests the snapshot */
    }
}

/* Changes a bit in the second page of the newest database. */
static void database_damage(struct sim_server *v)
{
    const struct catalog *c = node_catalog(v->node);
    char dir[64], path[96];

    catalog_database_dir("data", c->by_id[c->count - 1]->database.id, dir, sizeof(dir));
    (void)snprintf(path, sizeof(path), "%s/db.sqlite", dir);
    v->corrupted = sim_disk_flip_cached(host_disk(v->host), path, WIRE_PAGE_BYTES, 0) == 0;
}

static bool has_postponed(struct sim *s)
{
    return s->watched->repairs.count > 0;
}

static bool has_repaired(struct sim *s)
{
    return s->watched->repairs.postponed[0].is_repaired;
}

static void play_damaged_sender(struct sim_script *g, struct sim_server *leader)
{
    enum { POSTPONE_S = 60, REPAIR_S = 300, CATCH_UP_MS = 3000 };
    struct sim *s = g->sim;
    struct sim_server *late = sim_script_other(g, leader, 0);
    struct sim_server *intact = sim_script_other(g, leader, 1);

    fall_behind(g, leader, late);
    database_damage(leader);
    sim_script_restart(g, late);
    sim_script_kill(g, intact);
    s->watched = late;
    if (sim_go(s, POSTPONE_S * ENV_S_NS, has_postponed))
        sim_script_met(g);
    sim_script_pass_ms(g, CATCH_UP_MS);
    sim_script_restart(g, intact);
    if (!sim_go(s, REPAIR_S * ENV_S_NS, has_repaired))
        sim_violate(s, SIM_L1, "%s has not repaired the postponed database", late->name);
}

static const struct sim_scenario damaged_sender = {
    .name = "catch_up_from_a_damaged_sender",
    .text = "no running node has an intact copy of one database: a follower catches up without it, "
            "and later repairs only that one",
    .nodes = 3,
    .plan = plan_damaged_sender,
    .play = play_damaged_sender,
};

/* ---- L7 -------------------------------------------------------------------------------------- */

static void play_abandoned(struct sim_script *g, struct sim_server *leader)
{
    char id[128] = "", target[192];
    int status;

    request_send(g, leader, "PUT", "/databases/a", "");
    char *answer = sim_single_request(g->sim, leader, "POST", "/databases/a/db/transaction", "",
                                      UNITS * g->unit_ns, &status);
    if (answer)
        (void)sscanf(answer, "{\"transaction\":\"%127[^\"]", id);
    free(answer);
    (void)snprintf(target, sizeof(target), "/databases/a/db/transaction/%s", id);
    sim_require_post(g, leader, target, "[\"CREATE TABLE t(b)\"]", "\"results\"",
                     "a write in a transaction");
    sim_script_met(g);
}

static const struct sim_scenario abandoned = {
    .name = "last_transaction_is_abandoned",
    .text = "no write waits for an abandoned transaction: it is rolled back, and its database is "
            "closed",
    .nodes = 1,
    .plan = sim_plan_alone,
    .play = play_abandoned,
};

const struct sim_scenario *const sim_scripts_of_excuses[] = {&lost_voter, &stalled_series,
                                                             &damaged_sender, &abandoned, NULL};
