/* sim_run.c — runs one seed: start a cluster ─► clients and faults ─► end of faults ─► clients stop
 * ─► final checks. */
#include "sim_peers.h"
#include "sim_scenario.h"
#include "sim_slow.h"
#include <stdlib.h>
#include <string.h>

static bool formed(struct sim *s)
{
    struct sim_server *v = sim_leader(s);
    struct raft_view view;
    uint32_t voters = 0;

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if ((!s->servers[i].clustered || s->servers[i].stopping) &&
            !host_paused(s->servers[i].host))
            return false;
    if (!v || host_paused(v->host))
        return false;
    raft_view_get(node_raft(v->node), &view);
    for (uint32_t i = 0; i < view.conf->count; i++)
        voters += view.conf->members[i].voter;
    return voters == s->plan.voter_count && view.conf->count == s->plan.node_count &&
           view.conf_committed;
}

/* After faults the leader may change once more, and a connection may still break. */
static char *request_repeat(struct sim *s, const char *target, const char *body, int *status)
{
    char *answer = NULL;

    for (int i = 0; i < (s->disturbed ? 10 : 1) && sim_go(s, 120 * ENV_S_NS, formed); i++) {
        free(answer);
        answer = sim_single_request(s, sim_leader(s), "POST", target, body, 30 * ENV_S_NS, status);
        if (answer && *status == 200 && !strstr(answer, "leader"))
            break;
    }
    return answer;
}

/* A node that says it is ready has the data of the backup. */
static void restore_check(struct sim *s)
{
    struct sim_server *v = sim_leader(s); /* a later leader may not be ready yet */
    char *answer = NULL;
    int status = 0;

    for (int i = 0; i < (s->disturbed ? 10 : 1) && sim_go(s, 120 * ENV_S_NS, formed); i++) {
        free(answer);
        if (!sim_service_wait_ready(s, v))
            return;
        answer = sim_single_request(s, v, "POST", "/db/query", "[\"SELECT count(*) FROM pick\"]",
                                    30 * ENV_S_NS, &status);
        if (answer && status == 200 && !strstr(answer, "leader") && !strstr(answer, " tcp "))
            break;
        if (v != sim_leader(s)) /* it may not know the new leader yet */
            (void)sim_go(s, 500 * ENV_MS_NS, NULL);
    }
    sim_evaluated(s, SIM_B2);
    if (!answer || !strstr(answer, "[[60]]"))
        sim_violate(s, SIM_B2, "the cluster is ready without its backup: %.200s",
                    answer ? answer : "no response");
    free(answer);
}

static void create_tables(struct sim *s)
{
    static const char body[] = "[\"" SIM_SQL_SCHEMA "\"]";
    int status = 0;

    /* With one event per byte, this entry would take longer than the lease of the leader. */
    if (s->plan.world.net.cut == SIM_SPLIT_BYTE)
        world_net(s->world)->cut = SIM_SPLIT_WHOLE;
    char *answer = request_repeat(s, "/db/execute?transaction", body, &status);
    world_net(s->world)->cut = s->plan.world.net.cut;
    if (!answer || status != 200 ||
        (strstr(answer, "\"error\"") && !strstr(answer, "table account already exists")))
        sim_violate(s, SIM_L1, "the tables could not be created: %.200s",
                    answer ? answer : "no response");
    free(answer);
}

static bool script_is_alone(const struct sim *s)
{
    return s->plan.scenario && s->plan.scenario->prepare;
}

static bool has_any_member(struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (s->servers[i].open && s->servers[i].clustered)
            return true;
    return sim_leader(s) != NULL;
}

static void phase_form(struct sim *s)
{
    if (script_is_alone(s))
        s->plan.scenario->prepare(s);
    sim_release_prepare(s);
    s->forming = true;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        sim_server_start(&s->servers[i]);
    if (s->plan.services.faults_at_start)
        sim_nemesis_disturb_start(s);
    /* While the first node still restores, a restart with -join would leave none to bootstrap. */
    if (s->plan.family[SIM_FAMILY_REAP] && !sim_go(s, 20 * ENV_S_NS, formed) &&
        sim_go(s, 10 * ENV_S_NS, has_any_member))
        sim_members_rejoin_missing(s); /* the leader has reaped a node that was away */
    if (!sim_go(s, 120 * ENV_S_NS, formed))
        sim_violate(s, SIM_L1, "no cluster of %u nodes within 120 s", s->plan.node_count);
    s->forming = false;
    if (s->result->violated)
        return;
    if (s->plan.services.stored == SIM_STORED_FOREIGN) /* no cluster is created beside it */
        sim_store_fill(s);
    if (s->plan.services.stored == SIM_STORED_ORIGIN)
        restore_check(s);
    else if (!script_is_alone(s))
        create_tables(s);
}

static void phase_faults(struct sim *s)
{
    sim_clients_create(s);
    sim_health_watch(s);
    if (script_is_alone(s)) {
        sim_script_play(s, s->plan.scenario);
        create_tables(s); /* for the final checks */
        return;
    }
    sim_transaction_clients_create(s);
    sim_loader_create(s);
    if (!s->plan.scenario || !s->plan.scenario->any_schema)
        sim_saver_create(s);
    sim_page_client_create(s);
    sim_schema_client_create(s);
    sim_operator_client_create(s);
    sim_change_client_create(s);
    sim_permission_client_create(s);
    sim_tenants_create(s);
    sim_sign_up_clients_create(s);
    sim_mounts_create(s);
    sim_applications_create(s);
    sim_leases_create(s);
    sim_import_client_create(s);
    sim_purge_client_create(s);
    if (s->plan.scenario) {
        sim_script_play(s, s->plan.scenario);
        return;
    }
    sim_nemesis_begin(s);
    (void)sim_go(s, s->plan.fault_ns, NULL);
}

static void phase_heal(struct sim *s)
{
    (void)sim_mark(s, SIM_MARK_HEAL, SIM_NODES_MAX, 0);
    sim_nemesis_heal(s);
    s->disturbed = s->faults_over = true;
    sim_members_heal(s);
    if (s->plan.half_partitioned)
        sim_final_check_half_partitioned(s);
    sim_storage_case_busy(s);
    sim_service_check_prepare(s);
    (void)sim_go(s, 3 * ENV_S_NS, NULL);
    s->stop_clients = true;
    /* every operation has ended by then */
    (void)sim_go(s, s->plan.client_timeout_ns + ENV_S_NS, NULL);
    sim_members_heal(s); /* a removal may have waited for a stalled disk until now */
    sim_storage_case_quiet(s);
    sim_mounts_check_final(s);
    sim_applications_check_final(s);
    sim_health_check_recovered(s);
    sim_slow_case_after_faults(s);
    sim_mounts_check_election(s);
    sim_applications_check_election(s);
    sim_final_check_final(s);
}

static void finish(struct sim *s)
{
    struct sim_result *r = s->result;

    if (s->on.branched) /* a branch must not report a second result */
        s->on.branched(s);
    r->violated |= r->violation_is_deferred;
    r->virtual_ns = world_now_ns(s->world);
    r->events = world_events(s->world);
    r->hash = world_hash(s->world);
    for (int i = 0; i < WORLD_FAULT_COUNT; i++)
        r->faults[i] = world_fault_count(s->world, (enum world_fault)i);
    sim_probes_destroy(s);
    sim_durability_destroy(s);
    sim_raft_watch_destroy(s);
    sim_confs_destroy(s);
    sim_power_loss_destroy(s);
    world_destroy(s->world);
    sim_clients_destroy(s);
    sim_transaction_clients_destroy(s);
    sim_changes_destroy(s);
    sim_copies_destroy(s);
    sim_peers_destroy(s);
    sim_cluster_destroy(s);
    free(s->change_client);
    sim_permission_client_destroy(s);
    sim_sign_up_clients_destroy(s);
    sim_tenants_destroy(s);
    sim_mounts_destroy(s);
    sim_applications_destroy(s);
    sim_leases_destroy(s);
    free(s->owners.ids);
    sim_loader_destroy(s);
    sim_saver_destroy(s);
    sim_import_client_destroy(s);
    sim_purge_client_destroy(s);
    sim_page_client_destroy(s);
    sim_schema_client_destroy(s);
    sim_operator_client_destroy(s);
    sim_requester_destroy(s);
    sim_members_destroy(s);
    sim_node_leave_destroy(s);
    sim_leader_change_destroy(s);
    sim_wait_stop_destroy(s);
    sim_split_vote_destroy(s);
    sim_wipe_destroy(s);
    sim_storage_case_destroy(s);
    sim_nemesis_destroy(s);
    for (uint32_t i = 0; i < SIM_KEYS_MAX; i++)
        sim_history_destroy(s->histories[i]);
    free(s);
}

static void campaigned(struct sim *s, struct sim_server *v, uint64_t term)
{
    sim_split_vote_campaigned(s, v, term);
    sim_leader_change_campaigned(s, v, term);
}

static void ended(struct sim *s, struct sim_server *v, const char *reason)
{
    sim_record_ended(s, v, reason);
    sim_probes_ended(s, v, strcmp(reason, "crash") == 0 || strcmp(reason, "power") == 0);
    sim_nemesis_ended(s, v, reason);
}

static void hooks_set(struct sim *s)
{
    s->on.changed = sim_application_node_changed;
    s->on.may_exit = sim_application_stop;
    s->on.ended = ended;
    s->on.campaigned = campaigned;
    s->on.voted = sim_split_vote_voted;
    s->on.acked = sim_leader_change_acked;
    s->on.led = sim_leader_change_led;
    s->on.committed = sim_leader_change_committed;
    s->on.repair = sim_raft_on_repair;
    s->on.scripted_client_done = sim_leader_change_scripted_client_done;
}

void sim_run(const struct sim_plan *plan, struct sim_result *out)
{
    struct sim *s = calloc(1, sizeof(*s));

    memset(out, 0, sizeof(*out));
    s->plan = *plan;
    if (!sim_store_is_remote(&plan->services))
        s->plan.services.stored = SIM_STORED_NOTHING; /* rqsim shrink changes single fields */
    s->result = out;
    s->world = world_create(&plan->world);
    for (uint32_t i = 0; i < SIM_KEYS_MAX; i++)
        s->histories[i] = sim_history_create();
    sim_probes_create(s);
    sim_power_loss_create(s);
    sim_raft_watch_create(s);
    sim_confs_create(s);
    sim_nemesis_create(s);
    sim_wait_stop_create(s);
    sim_split_vote_create(s);
    sim_leader_change_create(s);
    sim_wipe_create(s);
    sim_storage_case_create(s);
    sim_members_create(s);
    sim_node_leave_create(s);
    sim_changes_create(s);
    sim_copies_create(s);
    sim_peers_create(s);
    hooks_set(s);
    sim_cluster_create(s);
    sim_requester_create(s);
    sim_durability_create(s);
    phase_form(s);
    if (!out->violated)
        phase_faults(s);
    if (!out->violated)
        phase_heal(s);
    finish(s);
}
