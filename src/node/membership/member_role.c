/* member_role.c — decides whether a member may be promoted or demoted now. member_change.c proposes the
 * configuration, in turn with the other changes.
 *
 * A configuration takes effect when it is in the log (thesis §4.1), so its voters must be able to commit
 * it. Otherwise the cluster would stop, although it worked before the change. */
#include "membership_module_int.h"

int member_role_plan(const struct node *n, const struct wire_member *m, bool votes, bool is_ready,
                     struct wire_conf *out, struct err_text *why)
{
    /* After a restart, a node of release 1.3 would wait for the role that its flags name. */
    if (cluster_version_committed(n) < CLUSTER_VERSION_1_4)
        return err_set(why, ERR_VERSION,
                       "nothing was changed: roles can change from cluster version %d on; upgrade "
                       "all nodes, and confirm that with .upgrade %d",
                       CLUSTER_VERSION_1_4, CLUSTER_VERSION_1_4);
    if (!votes && m->voter && conf_quorum(node_conf(n)) == 1)
        return err_set(why, ERR_INVALID,
                       "nothing was changed: node %s is the only voter; first promote another node",
                       m->name);
    if (!is_ready && votes)
        return err_set(why, ERR_BUSY,
                       "nothing was changed: node %s is unreachable or behind; start it, and wait "
                       "until it is ready",
                       m->name);
    if (!is_ready)
        return err_set(why, ERR_BUSY,
                       "nothing was changed: the remaining voters would have no quorum; first "
                       "restart or remove the voters that are unreachable or behind");
    *out = *node_conf(n);
    struct wire_member *changed = &out->members[m - node_conf(n)->members];
    changed->voter = votes;
    changed->replica = !votes;
    return 0;
}
