/* sim_version.c — oracles V1–V3: the cluster version in a cluster of two releases. The scenarios of
 * sim_script_release.c check the cases that need exact timing. */
#include "sim_int.h"
#include <rq/node/version.h>
#include <string.h>

/* A member may have been rolled back since the leader checked it. */
static void rise_check(struct sim *s, const struct raft_conf *conf)
{
    sim_evaluated(s, SIM_V1);
    if (!s->upgrade.was_requested)
        sim_violate(s, SIM_V1, "the cluster version has risen without a confirmation");
    for (const struct sim_server *v = s->servers; v < s->servers + s->plan.node_count; v++)
        for (uint32_t i = 0; i < conf->count; i++)
            if (sim_server_is(v, conf->members[i].id) && !v->release.ran_newer)
                sim_violate(s, SIM_V1, "the cluster version has risen, but %s was never upgraded",
                            v->name);
}

void sim_version_inspect(struct sim *s, struct sim_server *v, const struct raft_view *view)
{
    struct sim_upgrade *u = &s->upgrade;

    if (v->release.skips) /* it needs no confirmation, and its scenario checks the version */
        return;
    if (node_cluster_version(v->node) == SIM_NEWER_VERSION) {
        if (u->raised_index == 0)
            rise_check(s, view->conf);
        if (u->raised_index == 0 || view->commit_index < u->raised_index)
            u->raised_index = view->commit_index;
    } else if (u->raised_index != 0) {
        sim_evaluated(s, SIM_V2);
        if (view->commit_index >= u->raised_index)
            sim_violate(s, SIM_V2,
                        "%s has the older cluster version at index %llu, but it rose at %llu",
                        v->name, (unsigned long long)view->commit_index,
                        (unsigned long long)u->raised_index);
    }
}

bool sim_version_on_failure(struct sim_server *v)
{
    if (v->release.runs_newer ||
        (!strstr(v->failure, "cluster version") && !strstr(v->failure, "newer release")))
        return false;
    sim_evaluated(v->sim, SIM_V3);
    if (!v->sim->upgrade.was_requested)
        sim_violate(v->sim, SIM_V3, "nothing was confirmed, but %s ended with: %s", v->name,
                    v->failure);
    v->release.refusals++;
    v->release.installs_newer = true;
    return true;
}
