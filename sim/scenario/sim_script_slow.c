/* sim_script_slow.c — scenarios with slow disks, links and processors, and with priorities
 * (internals/cluster.md, "Slow leaders"). They use the default timeouts, so a unit is one second. */
#include "sim_script_ask.h"
#include "sim_slow.h"
#include <stdlib.h>

#define WIDE_READ "[\"SELECT sum(length(b)) FROM wide\"]"

enum { ELECTION_TERMS = 2 }; /* one vote may be split */

static void plan_defaults(struct sim_plan *p)
{
    sim_plan_alone(p);
    p->heartbeat_timeout_ms = 1000;
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->append_count_max = n->window_msgs = n->delta_bytes = n->unpublished_bytes = 0;
        n->snapshot_entries = n->snapshot_trailing = 200;
        n->snapshot_wal_bytes = 0;
        n->segment_bytes = 262144;
    }
}

static void plan_on_disk(struct sim_plan *p)
{
    plan_defaults(p);
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->on_disk = true;
        n->cache_pages = 10;
        n->page_cache_pages = 8;
    }
}

/* It has more pages than the caches of plan_on_disk. */
static void wide_table_create(struct sim_script *g, struct sim_server *leader)
{
    sim_require_post(
        g, leader, "/db/execute",
        "[\"CREATE TABLE wide AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 "
        "FROM c LIMIT 30) SELECT zeroblob(3000) b FROM c\"]",
        "\"results\"", "a table with one row in each page");
}

static struct sim_slow_case case_begin(struct sim_script *g, struct sim_server *through,
                                       enum sim_resource r)
{
    struct sim_slow_case c = {.through = through, .resource = r};

    if (r == SIM_SLOW_READS || r == SIM_HUNG_READS) {
        wide_table_create(g, through);
        c.only_query = WIDE_READ;
        c.reads_weakly = true;
    }
    if (!sim_slow_case_begin(&c))
        sim_violate(g->sim, SIM_L1, "requests to the healthy cluster fail");
    return c;
}

/* Consecutive seeds get consecutive elements. */
#define BY_SEED(g, array) ((array)[(g)->sim->plan.seed % (sizeof(array) / sizeof((array)[0]))])

static const enum sim_resource slow_disks[] = {SIM_SLOW_SYNCS, SIM_SLOW_WRITES, SIM_SLOW_READS};
static const enum sim_resource hung_disks[] = {SIM_HUNG_SYNCS, SIM_HUNG_READS, SIM_HUNG_DISK};
static const enum sim_resource links_and_cpu[] = {SIM_SLOW_BANDWIDTH, SIM_SLOW_DELAY, SIM_SLOW_CPU};

static void condition_require(struct sim_server *asked, enum health_kind kind, uint32_t servers)
{
    const uint32_t blamed = sim_health_blamed(asked, kind);

    sim_evaluated(asked->sim, SIM_H1);
    if (blamed != servers)
        sim_violate(asked->sim, SIM_H1, "%s knows %s of the servers 0x%x instead of 0x%x",
                    asked->name, health_rule(kind)->name, blamed, servers);
}

/* ---- the leader is slow ---------------------------------------------------------------------- */

static void leader_is_replaced(struct sim_script *g, struct sim_server *leader, enum sim_resource r)
{
    struct sim_slow_case c = case_begin(g, sim_script_other(g, leader, 0), r);

    c.asks_leader = g->sim->plan.seed % 2 == 0;
    sim_script_watch(g, 0, 0, ELECTION_TERMS);
    sim_slow_case_play(&c, sim_script_bit(leader));
    sim_script_idle(g, 0);
    if (r != SIM_SLOW_READS) /* a follower reads nothing */
        condition_require(c.through, sim_resource_condition(r), sim_script_bit(leader));
    if (sim_leader(g->sim) != leader)
        sim_script_met(g);
}

static void play_slow_disk(struct sim_script *g, struct sim_server *leader)
{
    leader_is_replaced(g, leader, BY_SEED(g, slow_disks));
}

static const struct sim_scenario slow_disk = {
    .name = "leader_with_slow_disk",
    .text = "the syncs, writes or reads of the leader are slow: another node leads",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_slow_disk,
};

static void play_slow_reader(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *follower = sim_script_other(g, leader, 0);
    struct sim_slow_case c = case_begin(g, follower, SIM_SLOW_READS);

    c.reads_weakly = false;
    sim_slow_case_play(&c, sim_script_bit(follower));
    sim_script_met(g);
}

static const struct sim_scenario slow_reader = {
    .name = "follower_with_slow_reads",
    .text = "it leaves the reads without a level to the leader",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_slow_reader,
};

static void play_slow_twice(struct sim_script *g, struct sim_server *leader)
{
    const struct sim_slow_case c = case_begin(g, leader, SIM_SLOW_READS);

    sim_slow_case_play(&c, sim_script_bit(leader));
    sim_slow_heal(g->sim);
    sim_slow_case_continue(&c, 1);
    sim_script_pass_ms(g, 20 * 1000);
    struct sim_server *second = sim_script_leader(g);
    if (!second)
        return;
    sim_slow_case_play(&c, sim_script_bit(second));
    sim_script_met(g);
}

static const struct sim_scenario slow_twice = {
    .name = "next_leader_becomes_slow",
    .text = "the successor of a leader with slow reads later gets slow reads too: it is replaced",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_slow_twice,
};

static void plan_changes(struct sim_plan *p)
{
    plan_defaults(p);
    p->captures = true;
    p->services.sink = SIM_SINK_STREAM_ONLY;
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++)
        n->on_disk = false;
}

/* Each snapshot adds a record to the captured changes. A new consumer reads all of them. */
static void play_slow_changes(struct sim_script *g, struct sim_server *leader)
{
    enum { RECORDS = 30 };
    int status = 0;

    for (int i = 0; i < RECORDS; i++) {
        sim_require_post(g, leader, "/db/execute",
                         "[\"REPLACE INTO child VALUES(2,NULL,random())\"]", "\"results\"",
                         "a write");
        sim_require_post(g, leader, "/snapshot", "", "", "a snapshot");
    }
    const struct sim_slow_case c = {.through = sim_script_other(g, leader, 0)};
    sim_slow_set(leader, SIM_SLOW_READS, 100);
    sim_ask_long(g->sim, leader, "GET /db/changes?after=1 HTTP/1.1\r\nHost: sim\r\n\r\n", "");
    sim_slow_case_continue(&c, 8);
    condition_require(c.through, HEALTH_DISK_SLOW, sim_script_bit(leader));
    free(sim_ask_long_end(g->sim, &status));
    if (sim_leader(g->sim) != leader)
        sim_script_met(g);
}

static const struct sim_scenario slow_changes = {
    .name = "leader_with_slow_reads_of_changes",
    .text =
        "its database is in memory, but writes wait for the reads of a consumer: it is replaced",
    .nodes = 3,
    .plan = plan_changes,
    .play = play_slow_changes,
};

static void plan_log_reads(struct sim_plan *p)
{
    plan_defaults(p);
    p->captures = false;
    for (struct sim_node_plan *n = p->nodes; n < p->nodes + p->node_count; n++) {
        n->on_disk = false;
        n->entry_cache_bytes = 1;
        n->segment_bytes = 16384;
        n->append_count_max = 1;
    }
}

/* New entries wait while the leader reads old ones for a follower. */
static void play_slow_log_reads(struct sim_script *g, struct sim_server *leader)
{
    enum { ENTRIES = 60 };
    const struct sim_slow_case c = {.through = sim_script_other(g, leader, 0)};
    struct sim_server *behind = sim_script_other(g, leader, 1);

    sim_script_kill(g, behind);
    for (int i = 0; i < ENTRIES; i++)
        sim_require_post(g, leader, "/db/execute",
                         "[\"REPLACE INTO child VALUES(2,NULL,randomblob(9000))\"]", "\"results\"",
                         "a write");
    sim_slow_set(leader, SIM_SLOW_READS, 100);
    sim_script_restart(g, behind);
    sim_slow_case_continue(&c, 8);
    condition_require(c.through, HEALTH_DISK_SLOW, sim_script_bit(leader));
    if (sim_leader(g->sim) != leader)
        sim_script_met(g);
}

static const struct sim_scenario slow_log_reads = {
    .name = "leader_with_slow_reads_of_its_log",
    .text = "its database is in memory, but a follower needs old entries: it is replaced",
    .nodes = 3,
    .plan = plan_log_reads,
    .play = play_slow_log_reads,
};

/* One statement reads the whole table for each page that it writes, and the log is idle meanwhile. */
static void play_slow_writes_among_reads(struct sim_script *g, struct sim_server *leader)
{
    int status = 0;

    wide_table_create(g, leader);
    sim_slow_set(leader, SIM_SLOW_WRITES, 100);
    sim_ask_long(
        g->sim, leader, "/db/execute",
        "[\"CREATE TABLE larger AS WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 "
        "FROM c LIMIT 80) SELECT zeroblob(3000) b, (SELECT count(*) FROM wide WHERE b > i) "
        "n FROM c\"]");
    sim_script_pass_ms(g, 6000);
    condition_require(sim_script_other(g, leader, 0), HEALTH_DISK_SLOW, sim_script_bit(leader));
    sim_slow_heal(g->sim);
    free(sim_ask_long_end(g->sim, &status));
    sim_script_met(g);
}

static const struct sim_scenario slow_writes = {
    .name = "leader_with_slow_writes_among_reads",
    .text = "a long statement reads many pages quickly, and writes few slowly: the disk is named",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_slow_writes_among_reads,
};

static void play_hung_disk(struct sim_script *g, struct sim_server *leader)
{
    leader_is_replaced(g, leader, BY_SEED(g, hung_disks));
}

static const struct sim_scenario hung_disk = {
    .name = "leader_with_hung_disk",
    .text = "its syncs hang, its reads hang while no client writes, or its whole disk hangs",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_hung_disk,
};

static void play_slow_links(struct sim_script *g, struct sim_server *leader)
{
    leader_is_replaced(g, leader, BY_SEED(g, links_and_cpu));
}

static const struct sim_scenario slow_links = {
    .name = "leader_with_slow_links_or_cpu",
    .text = "its links carry a fifth of the writes or are delayed, or it gets 5 % of a processor",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_slow_links,
};

static void play_two_of_five(struct sim_script *g, struct sim_server *leader)
{
    static const enum sim_resource resources[] = {SIM_SLOW_SYNCS, SIM_SLOW_DELAY, SIM_SLOW_CPU,
                                                  SIM_SLOW_BANDWIDTH};
    struct sim_slow_case c = case_begin(g, sim_script_other(g, leader, 0), BY_SEED(g, resources));

    c.asks_leader = g->sim->plan.seed % 8 < 4;
    sim_script_watch(g, 0, 0, ELECTION_TERMS);
    sim_slow_case_play(&c, sim_script_bit(leader) | sim_script_bit(sim_script_other(g, leader, 1)));
    sim_script_idle(g, 0);
    sim_script_met(g);
}

static const struct sim_scenario two_of_five = {
    .name = "two_of_five_are_slow",
    .text = "the leader and one follower are slow: one of the other three leads",
    .nodes = 5,
    .plan = plan_defaults,
    .play = play_two_of_five,
};

/* ---- the leader stays ------------------------------------------------------------------------ */

static void leader_stays(struct sim_script *g, struct sim_server *through, enum sim_resource r,
                         uint32_t slow)
{
    const struct sim_slow_case c = case_begin(g, through, r);

    /* Only as the leader does a node read enough to show that it is no faster. */
    sim_script_watch(g, 0, 0, r == SIM_SLOW_READS && slow == sim_script_all(g));
    sim_slow_case_play(&c, slow);
    sim_script_idle(g, 0);
    sim_script_met(g);
}

static void play_all_disks(struct sim_script *g, struct sim_server *leader)
{
    leader_stays(g, leader, BY_SEED(g, slow_disks), sim_script_all(g));
}

static const struct sim_scenario all_disks = {
    .name = "all_disks_are_slow",
    .text = "the syncs, writes or reads of all nodes are slow: leadership does not circle",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_all_disks,
};

static void play_all_links(struct sim_script *g, struct sim_server *leader)
{
    leader_stays(g, leader, BY_SEED(g, links_and_cpu), sim_script_all(g));
}

static const struct sim_scenario all_links = {
    .name = "all_links_or_cpus_are_slow",
    .text = "all links or all processors are slow: the leader stays",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_all_links,
};

static void play_slow_follower(struct sim_script *g, struct sim_server *leader)
{
    leader_stays(g, leader, (enum sim_resource)prng_below(&g->rng, SIM_RESOURCE_COUNT),
                 sim_script_bit(sim_script_other(g, leader, 0)));
}

static const struct sim_scenario slow_follower = {
    .name = "one_follower_is_slow",
    .text = "any resource of one follower is slow: the leader stays, and is as fast as before",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_slow_follower,
};

static void play_hung_quorum(struct sim_script *g, struct sim_server *leader)
{
    const uint32_t hung = sim_script_all(g) & ~(g->sim->plan.seed % 2 ? sim_script_bit(leader) : 0);

    leader_stays(g, leader, SIM_HUNG_SYNCS, hung);
    for (struct sim_server *v = g->sim->servers; v < g->sim->servers + g->sim->plan.node_count;
         v++) {
        int status = 0;
        condition_require(v, HEALTH_COMMITS_STALLED, hung);
        condition_require(v, HEALTH_DISK_SLOW, hung);
        free(sim_single_request(g->sim, v, "GET", "/readyz", "", PROMPT_MS * ENV_MS_NS, &status));
        if (status != 503)
            sim_violate(g->sim, SIM_H1, "nothing commits, but /readyz of %s has status %d", v->name,
                        status);
    }
}

static const struct sim_scenario hung_quorum = {
    .name = "syncs_of_a_quorum_hang",
    .text =
        "the syncs of both followers or of all nodes hang: no node is ready, and each tells why",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_hung_quorum,
};

/* The syncs of the leader wait behind the reads of the scans. The disks of the followers are idle. */
static void play_heavy_tenant(struct sim_script *g, struct sim_server *leader)
{
    enum { SCANS = 2, READ_US = 1500 };
    struct sim *s = g->sim;
    const struct sim_slow_case c = case_begin(g, leader, SIM_SLOW_SYNCS);
    int status;

    wide_table_create(g, leader);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_disk_config(host_disk(s->servers[i].host))->read_ns = READ_US * UINT64_C(1000);
    sim_script_watch(g, 0, 0, 0);
    for (int i = 0; i < SCANS; i++)
        sim_ask_long(s, leader, "/db/query",
                     "[\"SELECT sum(length(e.b)) FROM wide a,wide b,wide c,wide d,wide e\"]");
    sim_slow_case_continue(&c, 10);
    sim_script_idle(g, 0);
    if (!sim_ask_long_done(s))
        sim_script_met(g);
    for (int i = 0; i < SCANS; i++)
        free(sim_ask_long_end(s, &status));
}

static const struct sim_scenario heavy_tenant = {
    .name = "scans_saturate_the_disk",
    .text = "the queries of a client keep the disk of the leader busy: the leader stays",
    .nodes = 3,
    .plan = plan_on_disk,
    .play = play_heavy_tenant,
};

/* ---- elections ------------------------------------------------------------------------------- */

static bool has_leader(struct sim *s)
{
    return sim_leader(s) != NULL;
}

/* Syncs take 0.6 s on all nodes, or in two of three seeds between 0.05 and 1.5 s. */
static void play_election(struct sim_script *g, struct sim_server *leader)
{
    enum { EQUAL_S = 20, UNEQUAL_S = 40, TERMS = 6 };
    struct sim *s = g->sim;
    const bool are_equal = s->plan.seed % 3 == 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_slow_set(&s->servers[i], SIM_SLOW_SYNCS,
                     are_equal ? 120 : (uint32_t)PICK(&g->rng, 10, 60, 120, 300));
    sim_script_watch(g, 0, 0, TERMS);
    sim_script_kill(g, leader);
    const uint64_t began_ns = world_now_ns(s->world);
    s->result->script.wait_allowed_ns = (are_equal ? EQUAL_S : UNEQUAL_S) * ENV_S_NS;
    sim_evaluated(s, SIM_L1);
    if (!sim_go(s, s->result->script.wait_allowed_ns, has_leader))
        sim_violate(s, SIM_L1, "with slow syncs, no leader is elected in time");
    s->result->script.wait_ns = world_now_ns(s->world) - began_ns;
    (void)sim_script_leader(g);
    sim_script_idle(g, 5);
    sim_script_met(g);
    sim_script_restart(g, leader);
}

static const struct sim_scenario election_of_three = {
    .name = "election_with_slow_syncs",
    .text = "a vote takes longer than the election timeout, on equal or unequal disks",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_election,
};

static const struct sim_scenario election_of_five = {
    .name = "election_of_five_with_slow_syncs",
    .text = "the same with five voters",
    .nodes = 5,
    .plan = plan_defaults,
    .play = play_election,
};

/* ---- priorities ------------------------------------------------------------------------------ */

static void plan_priorities(struct sim_plan *p)
{
    plan_defaults(p);
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].priority = i;
}

static bool watched_leads(struct sim *s)
{
    return sim_leader(s) == s->watched;
}

static void leader_await(struct sim_script *g, struct sim_server *v, uint32_t seconds,
                         uint64_t terms)
{
    g->sim->watched = v;
    sim_script_watch(g, 0, 0, terms);
    sim_evaluated(g->sim, SIM_L11);
    if (!sim_go(g->sim, seconds * ENV_S_NS, watched_leads))
        sim_violate(g->sim, SIM_L11, "%s is not the leader after %u s", v->name, seconds);
    sim_script_idle(g, 1);
}

static void play_priority(struct sim_script *g, struct sim_server *first)
{
    struct sim_server *second = &g->sim->servers[1], *preferred = &g->sim->servers[2];

    leader_await(g, preferred, 10, 1);
    sim_script_kill(g, preferred);
    leader_await(g, second, 15, ELECTION_TERMS + 1);
    sim_script_restart(g, preferred);
    leader_await(g, preferred, 15, 1);

    const struct sim_slow_case c = case_begin(g, first, SIM_SLOW_SYNCS);
    sim_script_watch(g, 0, 0, 2); /* the second node may still rest, and get it later */
    sim_slow_case_play(&c, sim_script_bit(preferred));
    for (int i = 0; i < 8; i++) {
        sim_script_idle(g, 3);
        sim_slow_case_continue(&c, 1);
        if (watched_leads(g->sim))
            sim_violate(g->sim, SIM_L11, "%s leads again, although it is slow", preferred->name);
    }
    if (sim_go(g->sim, 30 * ENV_S_NS, watched_leads))
        sim_violate(g->sim, SIM_L11, "%s leads again, only because nobody writes", preferred->name);
    sim_slow_heal(g->sim);
    sim_slow_case_continue(&c, 1);
    leader_await(g, preferred, 30, 1);
    sim_script_met(g);
}

static const struct sim_scenario priority = {
    .name = "preferred_leader_returns",
    .text = "the node with the highest priority leads, except while it is down or its disk is slow",
    .nodes = 3,
    .plan = plan_priorities,
    .play = play_priority,
};

static void plan_equal_priorities(struct sim_plan *p)
{
    plan_defaults(p);
    for (uint32_t i = 0; i < p->node_count; i++)
        p->nodes[i].priority = 1;
}

static void play_equal_priorities(struct sim_script *g, struct sim_server *leader)
{
    leader_is_replaced(g, leader, SIM_SLOW_DELAY);
}

static const struct sim_scenario equal_priorities = {
    .name = "delay_between_preferred_nodes",
    .text = "all nodes have one priority, so a condition reports the delayed links of the leader",
    .nodes = 3,
    .plan = plan_equal_priorities,
    .play = play_equal_priorities,
};

/* The links are idle between the writes, so most round trips are fast. */
static void play_narrow_links(struct sim_script *g, struct sim_server *first)
{
    enum { WRITES = 20, SLOW_WRITES_MAX = 7 };
    struct sim *s = g->sim;
    const bool are_equal = s->plan.seed % 3 == 0;
    int status;

    leader_await(g, &s->servers[2], 10, 1);
    for (uint32_t i = are_equal ? 0 : 2; i < s->plan.node_count; i++)
        sim_slow_set(&s->servers[i], SIM_SLOW_BANDWIDTH, 100);
    for (int i = 0; i < WRITES; i++) {
        free(sim_single_request(s, first, "POST", "/db/execute",
                                "[\"REPLACE INTO child VALUES(2,NULL,randomblob(9000))\"]",
                                5 * ENV_S_NS, &status));
        sim_script_pass_ms(g, 2000);
        if (i >= SLOW_WRITES_MAX && watched_leads(s) != are_equal)
            sim_violate(s, SIM_L10, "after %d writes over narrow links, the wrong node leads", i);
    }
    sim_script_met(g);
}

static const struct sim_scenario narrow_links = {
    .name = "rare_writes_over_narrow_links",
    .text = "the preferred leader is replaced and does not return, unless all links are as narrow",
    .nodes = 3,
    .plan = plan_priorities,
    .play = play_narrow_links,
};

/* Each entry needs about 0.3 s, and a request for a round trip waits only for the rest of one. */
static void play_full_links(struct sim_script *g, struct sim_server *leader)
{
    enum { WRITES = 25 };
    struct sim *s = g->sim;
    int status;

    sim_slow_set(leader, SIM_SLOW_BANDWIDTH, 100);
    for (int i = 0; i < WRITES && sim_leader(s) == leader; i++)
        free(sim_single_request(s, leader, "POST", "/db/execute",
                                "[\"REPLACE INTO child VALUES(2,NULL,randomblob(4200))\"]",
                                5 * ENV_S_NS, &status));
    if (sim_leader(s) == leader)
        sim_violate(s, SIM_L10, "%s still leads after %d writes over narrow links", leader->name,
                    WRITES);
    sim_script_met(g);
}

static const struct sim_scenario full_links = {
    .name = "one_client_fills_narrow_links",
    .text = "the leader is replaced, although no queue grows on its links",
    .nodes = 3,
    .plan = plan_defaults,
    .play = play_full_links,
};

/* The reports of the former leader wait behind its entries, while the idle links look fast. */
static void play_former_leader(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    struct sim_server *slow = &s->servers[(leader->at + 1) % s->plan.node_count];
    struct sim_server *next = &s->servers[(leader->at + 2) % s->plan.node_count];
    const struct sim_slow_case c = case_begin(g, next, SIM_SLOW_BANDWIDTH);
    char body[64];

    sim_slow_set(slow, SIM_SLOW_BANDWIDTH, 100);
    sim_slow_case_continue(&c, 5);
    (void)snprintf(body, sizeof(body), "{\"id\":\"%s\"}", next->name);
    sim_require_post(g, leader, "/leader?wait", body, "", "a transfer of leadership");
    for (int second = 0; second < 8; second++) {
        sim_slow_case_continue(&c, 1);
        sim_health_require_only(slow, HEALTH_LINK_SLOW, 1U << slow->at);
    }
    sim_script_met(g);
}

static const struct sim_scenario former_leader = {
    .name = "new_leader_for_a_slow_follower",
    .text = "a follower with narrow links does not blame the former leader for them",
    .nodes = 5,
    .plan = plan_defaults,
    .play = play_former_leader,
};

/* Rests of 15, 30 and 60 s leave time for three losses of leadership. */
static void play_unreliable(struct sim_script *g, struct sim_server *first)
{
    enum { SECONDS = 100, LOSSES_MAX = 3 };
    struct sim *s = g->sim;
    uint32_t losses = 0;

    (void)first;
    leader_await(g, &s->servers[2], 10, 1);
    const uint64_t until_ns = world_now_ns(s->world) + SECONDS * ENV_S_NS;
    while (world_now_ns(s->world) < until_ns &&
           sim_go(s, until_ns - world_now_ns(s->world), watched_leads)) {
        losses++;
        sim_script_isolate(g, s->watched);
        sim_script_pass_ms(g, 4000);
        world_links_heal(s->world);
    }
    if (losses > LOSSES_MAX)
        sim_violate(s, SIM_L4, "%s has led %u times in %d s", s->watched->name, losses, SECONDS);
    if (losses > 1)
        sim_script_met(g);
}

static const struct sim_scenario unreliable = {
    .name = "preferred_leader_keeps_failing",
    .text =
        "the node with the highest priority is cut off whenever it leads: it returns ever later",
    .nodes = 3,
    .plan = plan_priorities,
    .play = play_unreliable,
};

const struct sim_scenario *const sim_scripts_of_slowness[] = {&slow_disk,
                                                              &hung_disk,
                                                              &slow_links,
                                                              &two_of_five,
                                                              &all_disks,
                                                              &all_links,
                                                              &slow_follower,
                                                              &hung_quorum,
                                                              &heavy_tenant,
                                                              &election_of_three,
                                                              &election_of_five,
                                                              &priority,
                                                              &equal_priorities,
                                                              &unreliable,
                                                              &slow_twice,
                                                              &narrow_links,
                                                              &full_links,
                                                              &former_leader,
                                                              &slow_changes,
                                                              &slow_log_reads,
                                                              &slow_writes,
                                                              &slow_reader,
                                                              NULL};
