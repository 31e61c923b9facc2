/* member_advice.c — logs what an operator should know about the configuration of the cluster: flags
 * that it overrides, a size that tolerates no failure, and a lost quorum. */
#include "node_int.h"

enum {
    LASTING_TIMEOUTS =
        5, /* longer than an election, or the time between two joins, usually takes */
    REPEAT_MS = 60 * 1000,
};

static uint32_t voter_count(const struct node *n, bool only_connected)
{
    const struct wire_conf *conf = node_conf(n);
    uint32_t count = 0;

    for (uint32_t i = 0; conf && i < conf->count; i++) {
        const struct wire_member *m = &conf->members[i];
        count += m->voter && (!only_connected || m->id == n->id || peer_conn_of(n->peers, m->id));
    }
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
    /* The only voter corrects its record itself. */
    const bool has_other_voters = self && voter_count(n, false) > (self->voter ? 1U : 0U);
    if (has_other_voters && strcmp(self->addr, n->raft_addr) != 0)
        env_warn(n->env, "cluster",
                 "the new Raft address %s has no effect: the cluster has %s for this node. To "
                 "change it, restart the node with -join",
                 n->raft_addr, self->addr);
}

static enum member_risk risk_of(const struct node *n)
{
    if (!n->view.leader && n->view.am_member &&
        n->membership.conflict.kind != NODE_CONFLICT_REMOVED)
        return RISK_NO_LEADER;
    return n->view.role == RAFT_LEADER && voter_count(n, false) == 2 ? RISK_TWO_VOTERS : RISK_NONE;
}

void member_advice_check(struct node *n)
{
    struct member_advice *a = &n->membership.advice;
    enum member_risk risk = risk_of(n);
    uint64_t now_ms = node_now_ms(n);

    if (risk != a->risk)
        *a = (struct member_advice){risk,
                                    now_ms + LASTING_TIMEOUTS * n->config.heartbeat_timeout_ms};
    if (risk == RISK_NONE || now_ms < a->due_ms)
        return;
    a->due_ms = risk == RISK_NO_LEADER ? now_ms + REPEAT_MS : UINT64_MAX;
    if (risk == RISK_TWO_VOTERS)
        env_warn(n->env, "cluster",
                 "this cluster has two voters, so writes stop if either fails or restarts: add a "
                 "third voter");
    else
        env_warn(n->env, "cluster",
                 "there is no leader: a quorum needs %u of %u voters, and %u are connected. Start "
                 "the others, or repair the network. If they are lost permanently, see \"Recovery "
                 "by raft/peers.json\" in docs/use/operations.md",
                 voter_count(n, false) / 2 + 1, voter_count(n, false), voter_count(n, true));
}
