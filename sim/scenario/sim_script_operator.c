/* sim_script_operator.c — an operator who loses nodes and sites, and makes mistakes. Each episode begins and
 * ends with a healthy cluster, which sim_site.c then checks (docs/internals/cluster.md). */
#include "sim_script_ask.h"
#include "sim_site.h"
#include <stdio.h>
#include <stdlib.h>

enum { EPISODES = 4, SETTLE_S = 15, START_CALLS = 3000 };

static bool coin(struct site *x)
{
    return prng_below(x->rng, 2) != 0;
}

static struct site_machine *node_draw(struct site *x)
{
    return &x->nodes[prng_below(x->rng, SITE_NODES)];
}

static struct site_machine *other_node(struct site *x, const struct site_machine *m, uint32_t k)
{
    return &x->nodes[((uint32_t)(m - x->nodes) + 1 + k) % SITE_NODES];
}

static void all_start(struct site *x, struct site_machine *cluster)
{
    for (struct site_machine *m = cluster; m < cluster + SITE_NODES; m++) {
        site_start(m);
        site_crash_soon(x, m, START_CALLS);
    }
}

/* ---- a lost quorum --------------------------------------------------------------------------- */

static void hold_down(struct site *x, struct site_machine *m, bool is_down)
{
    m->server->stays_down = is_down;
    if (is_down)
        site_end_process(x, m);
}

/* Returns the rows that the survivor has. Later writes are lost with the others, unless the backup has
 * them. */
static struct site_rows survivor_falls_behind(struct site *x, struct site_machine *survivor)
{
    const struct site_rows own = x->kept;

    if (coin(x)) {
        hold_down(x, survivor, true);
        site_write(x, other_node(x, survivor, 0));
        if (coin(x))
            site_back_up(x, other_node(x, survivor, 0));
    }
    for (uint32_t k = 0; k < 2; k++) {
        other_node(x, survivor, k)->server->stays_down = true;
        host_crash(other_node(x, survivor, k)->server->host, HOST_CRASH_POWER);
    }
    hold_down(x, survivor, false);
    return own;
}

/* With the file, the new cluster is a copy, and `rqlited recover` must then replace its parent. */
static void peers_file_give(struct site *x, struct site_machine *survivor)
{
    site_end_process(x, survivor);
    if (coin(x))
        (void)snprintf(survivor->id, sizeof(survivor->id), "-node-id=new%u", x->last_row);
    site_peers_file_put(survivor);
    site_start(survivor);
    site_crash_soon(x, survivor, START_CALLS / 4);
    site_wait(x, SETTLE_S);
}

static void lost_nodes_return(struct site *x, struct site_machine *survivor)
{
    const bool reach_only_the_store = coin(x);

    site_link_all(x, survivor, !reach_only_the_store);
    for (uint32_t k = 0; k < 2; k++) {
        hold_down(x, other_node(x, survivor, k), false);
        site_start(other_node(x, survivor, k));
    }
    for (uint32_t k = 0; k < 2; k++)
        site_require_stopped(x, other_node(x, survivor, k));
    site_link_all(x, survivor, true);
}

static void quorum_is_lost(struct site *x)
{
    struct site_machine *survivor = node_draw(x);
    const struct site_rows own = survivor_falls_behind(x, survivor);
    const bool are_emptied = coin(x);

    for (uint32_t k = 0; are_emptied && k < 2; k++) {
        site_wipe(x, other_node(x, survivor, k));
        hold_down(x, other_node(x, survivor, k), false);
        site_start(other_node(x, survivor, k));
    }
    site_wait(x, SETTLE_S);
    if (coin(x))
        peers_file_give(x, survivor);
    const bool has_accepted_loss = site_recover(x, survivor);
    for (uint32_t row = 0; row < SITE_ROWS_MAX; row++)
        x->kept.has[row] = own.has[row] || (x->backed_up.has[row] && !has_accepted_loss);
    site_write(x, survivor);
    site_back_up(x, survivor);
    if (are_emptied)
        return;
    lost_nodes_return(x, survivor);
    for (uint32_t k = 0; k < 2; k++)
        site_wipe(x, other_node(x, survivor, k));
}

/* ---- a lost site ----------------------------------------------------------------------------- */

static void none_is_ready(struct site *x, struct site_machine *cluster, const char *when)
{
    site_wait(x, SETTLE_S);
    sim_evaluated(x->sim, SIM_I2);
    for (struct site_machine *m = cluster; m < cluster + SITE_NODES; m++)
        if (site_is_ready(x, m))
            sim_violate(x->sim, SIM_I2, "%s has created a cluster %s", m->server->name, when);
}

static void volumes_are_lost(struct site *x)
{
    site_write(x, node_draw(x));
    for (uint32_t i = 0; i < SITE_NODES; i++)
        site_wipe(x, &x->nodes[i]);
    x->kept = x->backed_up;
    if (coin(x)) {
        site_store_set(x, false);
        all_start(x, x->nodes);
        none_is_ready(x, x->nodes, "while its store was down");
        site_store_set(x, true);
    }
    all_start(x, x->nodes);
}

static void sites_link(struct site *x, bool is_up)
{
    for (uint32_t i = 0; i < SITE_NODES; i++)
        for (uint32_t k = SITE_NODES; k < 2 * SITE_NODES; k++) {
            struct host *a = x->machines[i].server->host, *b = x->machines[k].server->host;
            world_link_set(x->sim->world, a, b, is_up);
            world_link_set(x->sim->world, b, a, is_up);
        }
}

/* The second site takes the store over, but the first one has only been cut off, and goes on. */
static void second_site_starts(struct site *x)
{
    struct site_machine *first = x->nodes;
    struct site_machine *second = first == x->machines ? first + SITE_NODES : x->machines;
    const struct site_rows shared = x->kept, none = {{false}};

    all_start(x, second);
    none_is_ready(x, second, "beside the running owner of its store");
    sites_link(x, false);
    site_write(x, &second[0]);
    site_back_up(x, &second[0]);
    const struct site_rows of_second = x->kept;
    x->kept = shared;
    site_write(x, &first[0]);
    site_wait(x, SETTLE_S);
    site_check_restore(x, &none, true);

    struct site_machine *chosen = coin(x) ? first : second,
                        *other = chosen == first ? second : first;
    x->nodes = chosen;
    x->kept = chosen == first ? x->kept : of_second;
    (void)site_answers(x, &first[0], "/auto-backup", "", "");
    (void)site_answers(x, &second[0], "/auto-backup", "", "");
    if (!site_recover(x, &chosen[0]))
        sim_violate(x->sim, SIM_I2, "a site was replaced without an accepted loss");
    (void)site_answers(x, &other[0], "/auto-backup", "", "");
    for (uint32_t i = 0; i < SITE_NODES; i++)
        site_require_stopped(x, &other[i]);
    for (uint32_t i = 0; i < SITE_NODES; i++)
        site_wipe(x, &other[i]);
    sites_link(x, true);
}

/* ---- mistakes -------------------------------------------------------------------------------- */

static struct site_machine *copy_make(struct site *x, const struct site_machine *original)
{
    site_disk_copy(x, original, x->spare);
    site_configure(x, x->spare, x->nodes);
    memcpy(x->spare->id, original->id, sizeof(original->id));
    return x->spare;
}

static void accepts_no_write(struct site *x, struct site_machine *m, const char *what)
{
    site_wait(x, SETTLE_S);
    sim_evaluated(x->sim, SIM_I1);
    if (site_insert(x, m) != 0)
        sim_violate(x->sim, SIM_I1, "%s accepts a write", what);
}

static void member_is_cloned(struct site *x)
{
    x->spare->server->halt_expected = true;
    site_start(copy_make(x, node_draw(x)));
    accepts_no_write(x, x->spare, "the clone of a running member");
    site_wipe(x, x->spare);
    x->spare->server->halt_expected = false;
}

/* It has the flags of production, including -auto-backup. */
static void drill_runs_on_a_copy(struct site *x)
{
    struct site_machine *drill = copy_make(x, node_draw(x));
    const bool is_isolated = coin(x);

    site_link_all(x, drill, !is_isolated);
    site_peers_file_put(drill);
    /* Only a branch restarts it after its file was refused. It is then a plain clone. */
    drill->server->halt_expected = !is_isolated && x->sim->plan.stop_places;
    site_start(drill);
    if (is_isolated) {
        (void)site_await_ready(x, drill);
        site_link_all(x, drill, true);
        (void)site_answers(x, drill, "/db/execute", "[\"DELETE FROM t\"]", "");
        (void)site_insert(x, drill);
        (void)site_answers(x, drill, "/auto-backup", "", "");
        site_wait(x, SETTLE_S);
    } else {
        accepts_no_write(x, drill, "a copy that reaches its original");
    }
    site_wipe(x, drill);
    drill->server->halt_expected = false;
}

static void file_reaches_a_healthy_member(struct site *x)
{
    struct site_machine *m = node_draw(x);

    site_end_process(x, m);
    site_peers_file_put(m);
    site_start(m);
    accepts_no_write(x, m, "a member with raft/peers.json");
    site_end_process(x, m);
}

static void old_volume_returns(struct site *x)
{
    struct site_machine *m = node_draw(x);

    site_disk_copy(x, m, x->spare);
    for (uint32_t i = 0; i < 3; i++)
        site_write(x, m);
    site_wait(x, 2); /* both other nodes have these writes */
    site_disk_copy(x, x->spare, m);
}

static void surplus_node_starts(struct site *x)
{
    char body[48];
    int status = 0;

    site_wipe(x, x->spare);
    site_configure(x, x->spare, x->nodes);
    site_write(x, x->spare);
    (void)snprintf(body, sizeof(body), "{\"id\":\"%s\"}", x->spare->server->name);
    for (uint32_t i = 0; i < 10 && status != 200; i++) {
        site_wait(x, 2);
        free(sim_single_request(x->sim, node_draw(x)->server, "DELETE", "/remove", body,
                                30 * ENV_S_NS, &status));
    }
    site_wipe(x, x->spare);
}

/* ---- the scenarios --------------------------------------------------------------------------- */

static void (*const episodes[])(struct site *) = {
    quorum_is_lost,     volumes_are_lost,     second_site_starts,
    member_is_cloned,   drill_runs_on_a_copy, file_reaches_a_healthy_member,
    old_volume_returns, surplus_node_starts,  quorum_is_lost};
enum { EPISODE_KINDS = sizeof(episodes) / sizeof(episodes[0]) };

static void plan(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->captures = false;
}

/* Three consecutive seeds play each kind of episode. The last one of a seed is random. */
static void play(struct sim_script *g, struct sim_server *leader)
{
    static struct site x;
    struct sim *s = g->sim;

    (void)leader;
    site_begin(&x, g, false);
    all_start(&x, x.nodes);
    site_check(&x);
    for (uint64_t i = 0; i < EPISODES && !s->result->violated; i++) {
        const uint64_t kind = i + 1 < EPISODES ? (s->plan.seed + 3 * i) % EPISODE_KINDS
                                               : prng_below(&g->rng, EPISODE_KINDS);
        for (uint32_t k = 0; k < SITE_NODES; k++)
            if (host_up(x.nodes[k].server->host))
                host_crash_at_call(x.nodes[k].server->host, HOST_CRASH_PROCESS, 0);
        site_check(&x);
        world_trace(s->world, "site: episode of kind %u", (unsigned)kind);
        episodes[kind](&x);
        site_check(&x);
        sim_script_met(g);
    }
    site_end(&x);
}

static const struct sim_scenario mistakes = {
    .name = "operator_makes_mistakes",
    .text = "recoveries, lost volumes, a second site, clones, drills and old volumes, with crashes",
    .nodes = 1,
    .plan = plan,
    .play = play,
};

static void backups_stop_unnoticed(struct site *x)
{
    enum { LIMIT_MINUTES = 22 };
    struct site_machine *m = node_draw(x);
    uint32_t minutes = 0;

    site_end_process(x, m);
    m->flags[3] = "-raft-priority=1"; /* in place of -auto-backup and -auto-restore */
    m->flags[4] = NULL;
    site_write(x, m);
    site_wait(x, 60); /* it becomes the leader */
    site_write(x, m);
    for (; minutes < LIMIT_MINUTES && !site_answers(x, m, "/health", NULL, "backup_old"); minutes++)
        site_wait(x, 60);
    if (minutes == LIMIT_MINUTES)
        sim_violate(x->sim, SIM_L6, "no condition says that backups have stopped");
    site_end_process(x, m);
    site_configure(x, m, x->nodes);
}

static void all_nodes_stop(struct site *x)
{
    struct site_rows none = {{false}};

    site_write(x, node_draw(x));
    for (struct site_machine *m = x->nodes; m < x->nodes + SITE_NODES; m++)
        sim_server_stop(m->server);
    site_wait(x, 2 * SETTLE_S);
    x->backed_up = x->kept;
    site_check_restore(x, &none, false);
}

static void carelessness_play(struct sim_script *g, struct sim_server *leader)
{
    static struct site x;

    (void)leader;
    site_begin(&x, g, true);
    site_check(&x);
    backups_stop_unnoticed(&x);
    site_check(&x);
    all_nodes_stop(&x);
    sim_script_met(g);
    site_end(&x);
}

static const struct sim_scenario carelessness = {
    .name = "leader_has_no_backup_flag",
    .text = "the leader lacks -auto-backup, and later all nodes are stopped right after a write",
    .nodes = 1,
    .plan = plan,
    .play = carelessness_play,
};

const struct sim_scenario *const sim_scripts_of_operators[] = {&mistakes, &carelessness, NULL};
