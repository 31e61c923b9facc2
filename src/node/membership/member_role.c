/* member_role.c — decides whether a member may be promoted or demoted now. member_change.c proposes the
 * configuration, in turn with the other changes.
 *
 * A configuration takes effect when it is in the log (thesis §4.1), so its voters must be able to commit
 * it. Otherwise the cluster would stop, although it worked before the change. */
#include "node_int.h"

#include <rq/node/role.h>

static int promotion_check(const struct node *n, const struct member_change *c,
                           const struct wire_member *m, struct err_text *why)
{
    if (member_change_has_confirmed(n, c, m->id))
        return 0;
    return err_set(
        why, ERR_BUSY,
        "nothing was changed: node %s is unreachable or behind; start it, and wait until "
        "it is ready",
        m->name);
}

static int demotion_check(const struct node *n, const struct member_change *c,
                          const struct wire_member *m, struct err_text *why)
{
    if (!m->voter) /* it is joining */
        return 0;
    if (conf_quorum(node_conf(n)) == 1)
        return err_set(why, ERR_INVALID,
                       "nothing was changed: node %s is the only voter; first promote another node",
                       m->name);
    if (member_change_quorum_remains(n, c, m->id))
        return 0;
    return err_set(
        why, ERR_BUSY,
        "nothing was changed: the remaining voters would have no quorum; first restart or "
        "remove the voters that are unreachable or behind");
}

int member_role_plan(const struct node *n, const struct member_change *c,
                     const struct wire_member *m, struct wire_conf *out, struct err_text *why)
{
    ASSERT(c->kind == CHANGE_ROLE);
    /* After a restart, a node of release 1.3 would wait for the role that its flags name. */
    if (n->replication.version.committed < CLUSTER_VERSION_1_4)
        return err_set(why, ERR_VERSION,
                       "nothing was changed: roles can change from cluster version %d on; upgrade "
                       "all nodes, and confirm that with .upgrade %d",
                       CLUSTER_VERSION_1_4, CLUSTER_VERSION_1_4);
    const int rc = c->voter ? promotion_check(n, c, m, why) : demotion_check(n, c, m, why);
    if (rc != 0)
        return rc;
    *out = *node_conf(n);
    struct wire_member *changed = &out->members[m - node_conf(n)->members];
    changed->voter = c->voter;
    changed->replica = !c->voter;
    return 0;
}

void node_role_change(struct node *n, struct slice name, bool votes, uint64_t timeout_ms,
                      node_done_fn *done, void *ctx)
{
    if (n->phase != NODE_OPEN)
        done(ctx, ERR_NOT_READY, NULL);
    else if (name.len == 0 || name.len > WIRE_NAME_MAX)
        done(ctx, ERR_NOT_FOUND, "node not found in cluster");
    else if (member_change_role(n, name, votes, timeout_ms, done, ctx) != 0)
        done(ctx, ERR_FULL, NULL);
}
