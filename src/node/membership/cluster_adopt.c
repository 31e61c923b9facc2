/* cluster_adopt.c — a new node writes the id of its cluster to disk before it processes Raft messages. */
#include "membership_module_int.h"

static void adopt_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct membership_module, adopt_job)->node;
    n->membership->adopt_rc =
        log_store_identity_save(replication_log_store(n), n->membership->adopt_id);
}

static void adopt_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct membership_module, adopt_job)->node;

    ASSERT(n->membership->adopt_id != 0);
    if (n->membership->adopt_rc)
        env_halt(n->env, "the cluster's identity cannot be written to disk");
    n->cluster_id = n->membership->adopt_id;
    n->membership->adopt_id = 0;
    peer_conns_on_new_cluster(n);
    n->events->job_ended(n);
}

void cluster_adopt_start(struct node *n, uint64_t cluster_id)
{
    ASSERT(!node_has_cluster(n));
    n->membership->adopt_id = cluster_id;
    n->membership->adopt_job.run = adopt_run;
    n->membership->adopt_job.done = adopt_done;
    env_job_submit(n->env, ENV_LANE_LOG, &n->membership->adopt_job);
}

bool cluster_adopt_is_running(const struct node *n)
{
    return n->membership->adopt_id != 0;
}
