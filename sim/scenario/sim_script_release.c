/* sim_script_release.c — scenarios with two releases: a rolling upgrade, and rollbacks at the worst
 * moment of a confirmation (docs/reference/versions.md). */
#include "sim_script_ask.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ELECTION = 12, CHANGE = 100 }; /* in heartbeat timeouts */

struct confirmation {
    char body[32];
};

static struct confirmation confirmation_make(struct sim *s)
{
    struct confirmation c;

    s->upgrade.was_requested = true;
    (void)snprintf(c.body, sizeof(c.body), "{\"version\":%d}", SIM_NEWER_VERSION);
    return c;
}

/* part: of the expected response. */
static void confirm(struct sim_script *g, struct sim_server *v, int expected, const char *part)
{
    const struct confirmation c = confirmation_make(g->sim);
    int status = 0;
    char *answer = sim_single_request(g->sim, v, "POST", "/cluster-version", c.body,
                                      CHANGE * g->unit_ns, &status);

    sim_evaluated(g->sim, SIM_V1);
    if (!answer || status != expected || !strstr(answer, part))
        sim_violate(g->sim, SIM_V1, "the confirmation got %d instead of %d: %.200s", status,
                    expected, answer ? answer : "no response");
    free(answer);
}

/* Returns true if GET /cluster-version succeeds, and its response does not contain `part`. */
static bool state_lacks(struct sim_script *g, struct sim_server *v, const char *part)
{
    int status = 0;
    char *answer =
        sim_single_request(g->sim, v, "GET", "/cluster-version", "", g->unit_ns, &status);
    const bool lacks = answer && status == 200 && !strstr(answer, part);

    free(answer);
    return lacks;
}

/* All nodes are connected, and none has an uncommitted version. */
static bool is_settled(struct sim_script *g)
{
    for (uint32_t i = 0; i < g->sim->plan.node_count; i++) {
        struct sim_server *v = &g->sim->servers[i];
        if (!state_lacks(g, v, "\"connected\":false") || !state_lacks(g, v, "\"pending\""))
            return false;
    }
    return true;
}

static void settle(struct sim_script *g)
{
    for (uint32_t waited = 0; !g->sim->result->violated && !is_settled(g); waited++) {
        if (waited == CHANGE)
            sim_violate(g->sim, SIM_L1, "the nodes do not agree after a change of release");
        sim_script_pass(g, 1);
    }
    (void)sim_script_leader(g);
    sim_script_watch(g, sim_script_all(g), ELECTION, 3);
    sim_script_pass(g, 2);
}

static void restart_with(struct sim_script *g, struct sim_server *v, bool newer)
{
    if (host_up(v->host))
        sim_script_kill(g, v);
    v->release.installs_newer = newer;
    sim_script_restart(g, v);
}

static void install(struct sim_script *g, struct sim_server *v, bool newer)
{
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(v), ELECTION, 4);
    restart_with(g, v, newer);
    settle(g);
}

static void upgrade_voters(struct sim_script *g)
{
    for (uint32_t i = 0; i < g->sim->plan.voter_count; i++)
        install(g, &g->sim->servers[i], true);
}

/* After a refusal, v starts with the newer release again. */
static void roll_back(struct sim_script *g, struct sim_server *v, bool must_be_refused)
{
    v->release.refusals = 0;
    install(g, v, false);
    sim_evaluated(g->sim, SIM_V3);
    if ((v->release.refusals > 0) != must_be_refused)
        sim_violate(g->sim, SIM_V3, "the rollback of %s was %s", v->name,
                    must_be_refused ? "accepted" : "refused");
}

/* ---- a rolling upgrade ----------------------------------------------------------------------- */

static void plan_with_replica(struct sim_plan *p)
{
    p->voter_count = 3;
    p->nodes[3].replica = true;
}

static void play_rolling(struct sim_script *g, struct sim_server *first)
{
    struct sim_server *replica = &g->sim->servers[3];

    upgrade_voters(g);
    confirm(g, replica, 409, "n4 supports");
    roll_back(g, first, false);
    install(g, first, true);
    install(g, replica, true);

    sim_script_isolate(g, replica); /* its connections still look open */
    confirm(g, first, 409, "n4 is unreachable");
    world_links_heal(g->sim->world);
    install(g, replica, true);

    confirm(g, replica, 200, "");
    settle(g);
    roll_back(g, sim_script_other(g, replica, 0), true);
    confirm(g, first, 200, "");
    sim_script_met(g);
}

static const struct sim_scenario rolling = {
    .name = "release_upgraded_under_writes",
    .text = "upgrade, rollback and confirmation, which an old or unreachable read replica prevents",
    .nodes = 4,
    .plan = plan_with_replica,
    .play = play_rolling,
};

/* ---- a rollback between the check and the commit --------------------------------------------- */

static bool has_proposed(struct sim *s)
{
    struct raft_view view;

    raft_view_get(node_raft(s->watched->node), &view);
    return !view.conf_committed;
}

/* Returns the leader at the moment when only its own log has the new version; NULL: a violation. */
static struct sim_server *confirmation_begin(struct sim_script *g)
{
    struct sim *s = g->sim;
    int status;

    upgrade_voters(g);
    s->watched = sim_script_leader(g);
    if (!s->watched)
        return NULL;
    const struct confirmation c = confirmation_make(s);
    sim_ask_long(s, s->watched, "/cluster-version", c.body);
    if (!sim_go(s, CHANGE * g->unit_ns, has_proposed))
        sim_violate(s, SIM_L1, "the leader has not proposed the new version");
    free(sim_ask_long_end(s, &status));
    return s->result->violated ? NULL : s->watched;
}

static void play_majority(struct sim_script *g, struct sim_server *first)
{
    struct sim_server *leader = confirmation_begin(g);

    (void)first;
    if (!leader)
        return;
    sim_script_watch(g, 0, 0, 6);
    restart_with(g, sim_script_other(g, leader, 0), false);
    restart_with(g, sim_script_other(g, leader, 1), false);
    settle(g);
    roll_back(g, leader, false);
    sim_script_met(g);
}

static const struct sim_scenario majority = {
    .name = "majority_rolled_back_in_confirmation",
    .text =
        "both followers are rolled back before they get the new version; then the leader is too",
    .nodes = 3,
    .play = play_majority,
};

static void play_minority(struct sim_script *g, struct sim_server *first)
{
    struct sim_server *leader = confirmation_begin(g);

    (void)first;
    if (!leader)
        return;
    struct sim_server *late = sim_script_other(g, leader, 0);
    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(late), ELECTION, 0);
    restart_with(g, late, false);
    sim_script_pass(g, ELECTION);
    confirm(g, leader, 200, "");

    char connected[64];
    (void)snprintf(connected, sizeof(connected), "\"%s\",\"connected\":true", leader->name);
    sim_evaluated(g->sim, SIM_V2);
    if (!state_lacks(g, late, connected))
        sim_violate(g->sim, SIM_V2, "the leader accepts a connection of the older release");
    install(g, late, true);
    sim_script_met(g);
}

static const struct sim_scenario minority = {
    .name = "member_rolled_back_in_confirmation",
    .text = "a follower is rolled back before it gets the new version, and is refused until its "
            "upgrade",
    .nodes = 3,
    .play = play_minority,
};

/* ---- a release that only reads the version of the cluster ------------------------------------ */

static void version_exclude(struct sim_script *g, uint32_t other)
{
    char part[32];

    (void)snprintf(part, sizeof(part), "\"version\":%u", other);
    sim_evaluated(g->sim, SIM_V1);
    for (struct sim_server *v = g->sim->servers; v < g->sim->servers + g->sim->plan.node_count; v++)
        if (!state_lacks(g, v, part))
            sim_violate(g->sim, SIM_V1, "%s has the cluster version %u", v->name, other);
}

static void play_skipping(struct sim_script *g, struct sim_server *first)
{
    struct sim_server *const servers = g->sim->servers, *end = servers + g->sim->plan.node_count;

    sim_script_watch(g, sim_script_all(g) & ~sim_script_bit(first), ELECTION, 4);
    first->release.skips = first->halt_expected = true;
    restart_with(g, first, true);
    sim_script_pass(g, ELECTION);
    if (first->release.refusals == 0)
        sim_violate(g->sim, SIM_V1, "%s runs beside nodes whose version it does not write",
                    first->name);
    first->halt_expected = false;
    roll_back(g, first, false);
    version_exclude(g, SIM_NEWER_VERSION);

    sim_script_watch(g, 0, 0, 6);
    for (struct sim_server *v = servers; v < end; v++)
        sim_script_kill(g, v);
    for (struct sim_server *v = servers; v < end; v++) {
        v->release.skips = true;
        restart_with(g, v, true);
    }
    settle(g);
    version_exclude(g, CLUSTER_VERSION_MAX);
    sim_script_met(g);
}

static const struct sim_scenario skipping = {
    .name = "release_skips_a_version",
    .text = "a release that only reads the cluster's version stops beside its nodes, and raises it "
            "after a stop of all",
    .nodes = 3,
    .play = play_skipping,
};

const struct sim_scenario *const sim_scripts_of_releases[] = {&rolling, &majority, &minority,
                                                              &skipping, NULL};
