/* sim_leader_change.c — faults around a change of leader, at times that random faults rarely hit.
 * One case at a time.
 *
 *   OVERTAKE  the leader is partitioned and gets writes ─► another leader is elected and commits ─►
 *             it and as many nodes as a quorum can spare are partitioned, the first leader is
 *             connected again: its longer log must not win
 *   DEPOSE    the leader transfers its leadership ─► the successor starts its election: the old
 *             leader is partitioned ─► a write to the new leader succeeds ─► a read is sent to the
 *             old one, which has not stepped down yet
 *   HEIR      a write; when the acknowledgement that commits it is sent ─► no message of the leader
 *             arrives any more, so it reports success and no node receives the commit index ─► the
 *             next leader gets reads before it has committed an entry, while the disks of the
 *             others are slow
 *
 * Only broken links, slow disks and client requests are used, but at chosen times. Scripted clients
 * (sim_workload.c) send the requests. Their operations are checked like all others. */
#include "sim_int.h"
#include <rq/util/assert.h>
#include <stdlib.h>

struct sim_leader_change {
    struct prng rng;
    enum sim_family kind;
    uint64_t until_ns; /* 0: no case is active */
    bool struck;
    struct sim_server *old, *successor; /* the old leader; the new one, NULL: none yet */
    uint64_t term, last_index;          /* of the old leader, at the start */
    uint32_t key;
    bool cut;
    bool acked[SIM_NODES_MAX]; /* HEIR: acknowledged more than last_index */
};

static bool is_active(const struct sim *s, enum sim_family kind)
{
    const struct sim_leader_change *a = s->leader_change;
    return a->until_ns && world_now_ns(s->world) < a->until_ns && a->kind == kind &&
           !s->faults_over;
}

static uint64_t timeout_ns(const struct sim *s)
{
    return s->plan.heartbeat_timeout_ms * ENV_MS_NS;
}

static void case_end(void *ctx)
{
    struct sim *s = ctx;
    struct sim_leader_change *a = s->leader_change;

    if (a->until_ns == 0 || world_now_ns(s->world) < a->until_ns)
        return; /* the timer of an earlier case, or the end was postponed */
    a->until_ns = 0;
    if (s->faults_over)
        return;
    world_links_heal(s->world);
    if (!a->struck && prng_chance_ppm(&a->rng, 750000)) /* other faults often prevent it */
        sim_leader_change_begin(s, a->kind);
}

/* The case ends after this time, whether its situation occurred or not. */
static void case_end_after(struct sim *s, uint64_t ns)
{
    s->leader_change->until_ns = world_now_ns(s->world) + ns;
    world_after(s->world, ns, case_end, s);
}

static void situation_met(struct sim *s, uint64_t ns)
{
    struct sim_leader_change *a = s->leader_change;

    a->struck = true;
    s->result->families[a->kind]++;
    world_trace(s->world, "ambush: %s on %s", sim_family_name(a->kind), a->old->name);
    case_end_after(s, ns);
}

static void isolate(struct sim *s, const struct sim_server *v)
{
    struct host *hosts[SIM_NODES_MAX];

    for (uint32_t i = 0; i < s->plan.node_count; i++)
        hosts[i] = s->servers[i].host;
    world_partition_isolate(s->world, hosts, s->plan.node_count, v->at);
}

static bool leads(const struct sim_server *v)
{
    struct raft_view view;

    if (!v->node || !v->open)
        return false;
    raft_view_get(node_raft(v->node), &view);
    return view.role == RAFT_LEADER;
}

static void client_send(struct sim *s, enum sim_client_op_kind kind, uint32_t key,
                        struct sim_server *v)
{
    struct sim_scripted_op e = {.kind = kind, .level = SIM_LINEARIZABLE, .key = key, .server = v};
    (void)sim_scripted_client_send(s, &e);
}

static void write_all(struct sim *s, struct sim_server *v)
{
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++)
        client_send(s, SIM_CLIENT_OP_WRITE, (s->leader_change->key + i) % s->plan.key_count, v);
}

void sim_leader_change_begin(struct sim *s, enum sim_family f)
{
    struct sim_leader_change *a = s->leader_change;
    struct sim_server *leader = sim_leader(s);
    struct raft_view view;

    if (a->until_ns || !leader || s->plan.voter_count < 3)
        return;
    raft_view_get(node_raft(leader->node), &view);
    a->kind = f;
    a->struck = a->cut = false;
    a->old = leader;
    a->successor = NULL;
    a->term = view.hard.term;
    a->last_index = view.last_index;
    a->key = (uint32_t)prng_below(&a->rng, s->plan.key_count);
    for (uint32_t i = 0; i < SIM_NODES_MAX; i++)
        a->acked[i] = false;
    case_end_after(s, 6 * timeout_ns(s));
    if (f == SIM_FAMILY_STALE_LEADER)
        sim_server_transfer(leader);
    if (f == SIM_FAMILY_OVERTAKE)
        isolate(s, leader);
    if (f != SIM_FAMILY_STALE_LEADER)
        write_all(s, leader);
}

/* ---- OVERTAKE -------------------------------------------------------------------------------- */

/* The remaining nodes can elect a leader only with the old leader, which has the longest log. */
void sim_leader_change_committed(struct sim *s, struct sim_server *leader, uint64_t term)
{
    struct sim_leader_change *a = s->leader_change;
    uint32_t spare = (s->plan.voter_count - 1) / 2;

    if (!is_active(s, SIM_FAMILY_OVERTAKE) || a->struck || leader == a->old || term <= a->term)
        return;
    world_links_heal(s->world);
    isolate(s, leader);
    for (uint32_t i = 0; i < s->plan.voter_count && spare > 1; i++) {
        if (&s->servers[i] == leader || &s->servers[i] == a->old)
            continue;
        isolate(s, &s->servers[i]);
        spare--;
    }
    situation_met(s, prng_range(&a->rng, 3, 6) * timeout_ns(s));
}

/* ---- DEPOSE ---------------------------------------------------------------------------------- */

void sim_leader_change_campaigned(struct sim *s, struct sim_server *v, uint64_t term)
{
    struct sim_leader_change *a = s->leader_change;

    if (!is_active(s, SIM_FAMILY_STALE_LEADER) || a->cut || v == a->old || term <= a->term)
        return;
    a->cut = true;
    isolate(s, a->old);
}

static void stale_leader_elected(struct sim *s, struct sim_server *v)
{
    if (s->leader_change->cut)
        client_send(s, SIM_CLIENT_OP_WRITE, s->leader_change->key, v);
}

void sim_leader_change_scripted_client_done(struct sim *s, const struct sim_client_op *d)
{
    struct sim_leader_change *a = s->leader_change;

    if (!is_active(s, SIM_FAMILY_STALE_LEADER) || a->struck || !a->successor ||
        d->kind != SIM_CLIENT_OP_WRITE || d->end != SIM_END_OK || d->server != a->successor->at ||
        !leads(a->old))
        return;
    situation_met(s, timeout_ns(s));
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++)
        client_send(s, SIM_CLIENT_OP_READ, a->key, a->old);
}

/* ---- HEIR ------------------------------------------------------------------------------------ */

void sim_leader_change_acked(struct sim *s, struct sim_server *v, uint64_t index)
{
    struct sim_leader_change *a = s->leader_change;
    uint32_t have = 1; /* the leader itself */

    if (!is_active(s, SIM_FAMILY_NEW_LEADER) || a->cut || v == a->old || v->plan->replica ||
        index <= a->last_index)
        return;
    a->acked[v->at] = true;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        have += a->acked[i];
    if (have <= s->plan.voter_count / 2)
        return;
    a->cut = true;
    for (uint32_t i = 0; i < s->plan.node_count; i++)
        if (&s->servers[i] != a->old)
            world_partition_one_way(s->world, a->old->host, s->servers[i].host);
}

static void new_leader_elected(struct sim *s, struct sim_server *v)
{
    struct sim_leader_change *a = s->leader_change;

    if (!a->cut)
        return;
    situation_met(s, 2 * timeout_ns(s));
    for (uint32_t i = 0; i < s->plan.node_count; i++) {
        struct sim_server *o = &s->servers[i];
        if (o == a->old || !host_up(o->host))
            continue;
        sim_disk_stall_once(host_disk(o->host), timeout_ns(s) / 4, timeout_ns(s) / 2, 0);
    }
    for (uint32_t i = 0; i < SIM_SCRIPTED_CLIENTS; i++)
        client_send(s, SIM_CLIENT_OP_READ, (a->key + i) % s->plan.key_count, v);
}

void sim_leader_change_led(struct sim *s, struct sim_server *v, uint64_t term)
{
    struct sim_leader_change *a = s->leader_change;

    if (v == a->old || a->successor || term <= a->term)
        return;
    if (is_active(s, SIM_FAMILY_STALE_LEADER) || is_active(s, SIM_FAMILY_NEW_LEADER)) {
        a->successor = v;
        if (a->kind == SIM_FAMILY_STALE_LEADER)
            stale_leader_elected(s, v);
        else
            new_leader_elected(s, v);
    }
}

void sim_leader_change_create(struct sim *s)
{
    s->leader_change = calloc(1, sizeof(*s->leader_change));
    world_stream_init(s->world, &s->leader_change->rng, "ambush", 0);
}

void sim_leader_change_destroy(struct sim *s)
{
    free(s->leader_change);
}
