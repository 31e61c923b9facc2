/* member_advice.c — logs what an operator should know about the configuration of the cluster: flags
 * that it overrides, a size that tolerates no failure, and a recovery that finds no leader. */
#include "node_int.h"

enum { LASTING_TIMEOUTS = 5 }; /* longer than the usual time between two joins */
enum { REPEAT_MS = 60 * 1000 };

static uint32_t voter_count(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    uint32_t count = 0;

    for (uint32_t i = 0; conf && i < conf->count; i++)
        count += conf->members[i].voter;
    return count;
}

void member_advice_on_flags(const struct node *n)
{
    const struct wire_member *self = n->view.am_member ? node_member(n, n->id) : NULL;
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; !self && conf && i < conf->count; i++)
        if (conf->members[i].store_id == n->store_id)
            env_warn(n->env, "cluster",
                     "the ID %s is not that of a member: this data directory needs -node-id %s",
                     n->name, conf->members[i].name);
    if (self && self->replica != n->config.non_voter)
        env_warn(n->env, "cluster",
                 "%s. To change its role, remove it (DELETE /remove), and restart it with -join",
                 self->replica ? "this node stays a read replica, also without -raft-non-voter"
                               : "-raft-non-voter has no effect: this node stays a voter");
}

static void recovery_obstacle_log(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    bool has_replica = false;

    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++) {
        if (!peers_recovery_awaits_vote(conf, m))
            continue;
        if (m->id != n->id && !peer_conns_to(n, m->id)) {
            env_warn(n->env, "cluster",
                     "the recovery waits for node %s at %s, which may have the newest writes. "
                     "Start it with its data and the same raft/peers.json. If that does not help, "
                     "see \"If no leader is elected\" in docs/use/lost-quorum.md",
                     m->name, m->addr);
            return;
        }
        has_replica |= !m->voter;
    }
    if (has_replica)
        env_warn(n->env, "cluster",
                 "the recovery has elected no leader, probably because a read replica has a newer "
                 "log than the voters. Repeat the recovery, and list it as a voter");
}

static void recovery_check(struct node *n)
{
    struct member_advice *a = &n->membership.advice;

    if (n->view.leader != 0 || !node_former_is_pending(n)) {
        a->recovery_due_ms = 0;
    } else if (a->recovery_due_ms == 0) {
        a->recovery_due_ms = node_now_ms(n) + LASTING_TIMEOUTS * n->config.heartbeat_timeout_ms;
    } else if (node_now_ms(n) >= a->recovery_due_ms) {
        a->recovery_due_ms = node_now_ms(n) + REPEAT_MS;
        recovery_obstacle_log(n);
    }
}

void member_advice_check(struct node *n)
{
    struct member_advice *a = &n->membership.advice;

    recovery_check(n);
    if (n->view.role != RAFT_LEADER || voter_count(n) != 2) {
        a->due_ms = 0;
    } else if (a->due_ms == 0) {
        a->due_ms = node_now_ms(n) + LASTING_TIMEOUTS * n->config.heartbeat_timeout_ms;
    } else if (node_now_ms(n) >= a->due_ms) {
        a->due_ms = UINT64_MAX;
        env_warn(n->env, "cluster",
                 "this cluster has two voters, so writes stop if either fails or restarts: add a "
                 "third voter");
    }
}
