/* sim_script_transaction.c — many transaction clients (sim_transaction_client.c) compete for few
 * keys: first without faults, then while the leader fails in several ways and the other nodes take
 * snapshots. At the end the transactions that they have abandoned must expire. A second
 * scenario has only concurrent sign-ups, none of which may fail. In a third one, an import sees a table
 * that is never committed. */
#include "sim_script_ask.h"
#include <stdlib.h>
#include <string.h>

enum { ROUNDS = 3, CALM_S = 3, ROUND_UNITS = 4 };

static void plan(struct sim_plan *p)
{
    p->transaction_client_count = SIM_TRANSACTION_CLIENTS_MAX;
    p->key_count = 2;
    p->think_ns = 30 * ENV_MS_NS;
    p->heartbeat_timeout_ms = 200;
    p->client_timeout_ns = 3 * ENV_S_NS;
    p->holder_idle_ms = 60;
    p->holder_ms = 100;
    p->bulk_rows_max = 15;
}

enum fault {
    CRASH,
    PARTITION,
    DISK_ERROR,
    DISK_STALL,
    CLOCK_JUMP,
    TRANSFER_LEADERSHIP,
    FAULT_COUNT
};

static void fault_inject(struct sim_script *g, struct sim_server *v, enum fault fault)
{
    struct sim_disk *disk = host_disk(v->host);

    switch (fault) {
    case CRASH:
        sim_script_kill(g, v);
        break;
    case PARTITION:
        sim_script_isolate(g, v);
        break;
    case DISK_ERROR: /* the node stops, and is started again */
        v->halt_expected = true;
        sim_disk_fail_once(disk, prng_below(&g->rng, 2) ? SIM_ONCE_SYNC_EIO : SIM_ONCE_WRITE_EIO,
                           0);
        break;
    case DISK_STALL:
        sim_disk_stall_once(disk, 10 * ENV_MS_NS, 3 * ENV_S_NS, 0);
        break;
    case CLOCK_JUMP:
        host_wall_jump(v->host, ((int64_t)prng_below(&g->rng, 120) - 60) * (int64_t)ENV_S_NS);
        break;
    case TRANSFER_LEADERSHIP:
        sim_server_transfer(v);
        break;
    case FAULT_COUNT:
        break;
    }
}

/* Returns true if the response contains the text. */
static bool ask(struct sim_script *g, struct sim_server *v, const char *method, const char *target,
                const char *text)
{
    int status = 0;
    char *body = sim_single_request(g->sim, v, method, target, "", g->unit_ns, &status);
    bool found = body && strstr(body, text);

    free(body);
    return found;
}

/* One fault, usually of the leader, and the time after it. */
static void round_play(struct sim_script *g, struct sim_server *leader)
{
    struct sim_server *v = prng_below(&g->rng, 4) ? leader : sim_script_other(g, leader, 0);
    enum fault fault = (enum fault)prng_below(&g->rng, FAULT_COUNT);

    if (!host_up(v->host))
        v = leader;
    fault_inject(g, v, fault);
    sim_script_idle(g, ROUND_UNITS);
    for (uint32_t k = 0; k + 1 < g->sim->plan.node_count; k++) {
        (void)ask(g, sim_script_other(g, v, k), "POST", "/snapshot?trailing_logs=1", "");
        sim_script_repair(g, v, sim_script_other(g, v, k));
    }
    if (fault == CRASH)
        sim_script_restart(g, v);
    sim_script_idle(g, ROUND_UNITS);
}

static void check_expiry(struct sim_script *g)
{
    struct sim *s = g->sim;

    s->stop_clients = true;
    (void)sim_go(s, 2 * ENV_MS_NS * s->plan.stream_idle_ms, NULL);
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (ask(g, &s->servers[i], "GET", "/status", "last_statement"))
            sim_violate(s, SIM_L1, "a transaction is open at %s after its idle timeout",
                        s->servers[i].name);
}

static void play(struct sim_script *g, struct sim_server *leader)
{
    struct sim *s = g->sim;
    bool all_met = true;

    s->disturbed = false; /* oracle L5 applies */
    (void)sim_go(s, CALM_S * ENV_S_NS, NULL);
    s->disturbed = true;
    for (int i = 0; i < ROUNDS && (leader = sim_script_leader(g)); i++)
        round_play(g, leader);
    check_expiry(g);
    static const enum sim_probe needed[] = {SIM_PROBE_CONFLICT, SIM_PROBE_HOLDER_ENDED,
                                            SIM_PROBE_COMMIT_REPEATED, SIM_PROBE_DEFERRED_COMMIT,
                                            SIM_PROBE_STREAM_COMMIT};
    for (size_t i = 0; i < sizeof(needed) / sizeof(needed[0]); i++)
        all_met = all_met && s->result->probes[needed[i]] > 0;
    if (all_met)
        sim_script_met(g);
}

static const struct sim_scenario transactions = {
    .name = "transactions",
    .text = "many transactions stay serializable with crashes, partitions, disk faults, clock "
            "jumps, new leaders, snapshots and lost responses",
    .nodes = 3,
    .plan = plan,
    .play = play,
};

static void sign_ups_plan(struct sim_plan *p)
{
    for (uint32_t i = 0; i < p->node_count; i++) /* each open transaction keeps a connection */
        p->nodes[i].reader_count = 100;
    p->only_sign_ups = true;
    p->transaction_client_count = SIM_TRANSACTION_CLIENTS_MAX;
    p->think_ns = 10 * ENV_MS_NS;
    p->heartbeat_timeout_ms = 500;
    p->client_timeout_ns = 30 * ENV_S_NS;
    p->holder_idle_ms = 2000;
    p->holder_ms = p->writer_wait_ms = 30000;
    p->world.net.latency = SIM_LATENCY_UNIFORM;
    p->world.net.latency_min_ns = ENV_MS_NS;
    p->world.net.latency_max_ns = 3 * ENV_MS_NS;
}

static void sign_ups_play(struct sim_script *g, struct sim_server *leader)
{
    enum { TRANSFERS = 8 };
    const uint64_t *probes = g->sim->result->probes;

    for (int i = 0; i < TRANSFERS && (leader = sim_script_leader(g)); i++) {
        sim_server_transfer(leader);
        (void)sim_go(g->sim, 300 * ENV_MS_NS, NULL);
    }
    g->sim->stop_clients = true;
    if (probes[SIM_PROBE_HANDOVER_USED] && probes[SIM_PROBE_RESUMED_COMMIT] &&
        probes[SIM_PROBE_STEP_BLOCKED])
        sim_script_met(g);
}

static const struct sim_scenario sign_ups = {
    .name = "sign_ups_across_transfers",
    .text = "concurrent transactions with generated ids and one counter have no conflict, also "
            "while leadership is transferred",
    .nodes = 3,
    .plan = sign_ups_plan,
    .play = sign_ups_play,
};

/* The leader is cut off while a slow CREATE TABLE runs, and the import already waits for the writer. */
static void discarded_table_play(struct sim_script *g, struct sim_server *leader)
{
    static const char slow_create[] = "[\"CREATE TABLE t AS WITH RECURSIVE c(i) AS (SELECT 1 UNION "
                                      "ALL SELECT i+1 FROM c LIMIT 150) "
                                      "SELECT max(i) FROM c\"]";

    sim_ask_long(g->sim, leader, "/db/execute", slow_create);
    sim_script_pass_ms(g, 10);
    sim_ask_long(g->sim, leader, "/db/import?table=t&create&timeout=30s", "a,b\n1,2\n");
    sim_script_pass_ms(g, 150);
    sim_script_isolate(g, leader);
    sim_script_idle(g, 8);
    for (uint32_t k = 0; k + 1 < g->sim->plan.node_count; k++)
        sim_script_repair(g, leader, sim_script_other(g, leader, k));
    sim_require_long(g, 30000, "", "a write of a former leader");
    sim_require_long(g, 30000, "\"imported\":1", "an import behind a discarded CREATE TABLE");
    /* No client sends one, so only here can a node be stopped during a preview. */
    sim_require_post(g, leader, "/db/import?table=u&create&dry_run", "a,b\n3,4\n", "\"sample\"",
                     "a preview");
    sim_script_met(g);
}

static const struct sim_scenario discarded_table = {
    .name = "import_sees_a_discarded_table",
    .text = "an import does not fail because of a write that is never committed",
    .nodes = 3,
    .any_schema = true,
    .plan = sim_plan_slow,
    .play = discarded_table_play,
};

const struct sim_scenario *const sim_scripts_of_transactions[] = {&transactions, &sign_ups,
                                                                  &discarded_table, NULL};
