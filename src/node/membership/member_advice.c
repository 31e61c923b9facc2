/* member_advice.c — logs what an operator should know about the configuration of the cluster: flags
 * that it overrides, and a size that tolerates no failure. */
#include "membership_module_int.h"

enum { LASTING_TIMEOUTS = 5 }; /* longer than the usual time between two joins */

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
        env_warn(n->env, "cluster", "%s changes its role",
                 self->replica
                     ? "this node stays a read replica, also without -raft-non-voter. POST /promote"
                     : "-raft-non-voter has no effect: this node stays a voter. POST /demote");
}

void member_advice_check(struct node *n)
{
    struct member_advice *a = &n->membership->advice;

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
