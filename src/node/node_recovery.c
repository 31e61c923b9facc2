/* node_recovery.c — describes this node for a recovery, and begins one (rq/node/recovery.h). */
#include "node_int.h"

void node_identity_get(struct node *n, struct wire_identity *out)
{
    const struct raft_view *v = &n->view;

    *out = (struct wire_identity){
        .cluster_id = node_has_cluster(n) ? n->cluster_id : 0,
        .store_id = n->store_id,
        .start_id = n->start_id,
        .term = v->hard.term,
        .last = {v->last_index, v->last_term},
        .successor_id = succession_successor_id(n),
        .has_leader = v->leader != 0,
        .is_paused = raft_driver_is_paused(n),
        .awaits_recovery = n->config.start.awaits_recovery,
    };
    memcpy(out->name, n->name, sizeof(out->name));
    if (node_conf(n))
        out->conf = *node_conf(n);
    if (!node_lacks_first_entry(n))
        out->missing = (struct wire_position){v->hard.missing_index, v->hard.missing_term};
    const bool knows_snapshots = database_recovery_newest(n, &out->committed);
    if (v->commit_index >= out->committed.index)
        out->committed =
            (struct wire_position){v->commit_index, raft_term_at(node_raft(n), v->commit_index)};
    out->is_incomplete = !knows_snapshots || v->conf_index > v->durable_index;
}

void node_identity_reply(struct node *n, peer_conn c, uint32_t stream)
{
    struct wire_identity identity;

    node_identity_get(n, &identity);
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_IDENTITY_RES, stream);
    if (!out)
        return;
    (void)wire_identity_put(out, &identity);
    (void)peer_frame_send(n->peers, c);
}

bool node_log_has(const struct node *n, struct wire_position committed)
{
    if (committed.index <= n->view.snapshot_index)
        return true;
    if (committed.term == 0)
        return committed.index <= n->view.commit_index;
    return raft_term_at(node_raft(n), committed.index) == committed.term;
}

int node_recover(struct node *n, const struct node_recovery *recovery)
{
    const struct wire_conf *old = node_conf(n);
    struct wire_conf conf = recovery->members;

    ASSERT(old != NULL);
    ASSERT(conf_member_by_id(&conf, n->id) != NULL);
    if (n->phase != NODE_OPEN)
        return ERR_NOT_READY;
    do
        conf.cluster_id = env_random_u64(n->env);
    while (conf.cluster_id == 0);
    conf.version = cluster_version_least(n);
    conf.former[0] = (struct wire_former){.cluster_id = old->cluster_id,
                                          .last_index = n->view.last_index,
                                          .last_term = n->view.last_term};
    memcpy(conf.former + 1, old->former, sizeof(conf.former) - sizeof(conf.former[0]));
    /* A copy does not inherit the role of its original either. */
    for (uint32_t i = 0; i < WIRE_FORMER_MAX; i++)
        conf.former[i].is_copy |= recovery->is_copy && conf.former[i].cluster_id != 0;
    const int rc = succession_enter(n, &conf, max_u64(recovery->term, n->view.hard.term) + 1);
    if (rc == 0)
        bootstrap_start_election(n);
    return rc;
}

int node_replace_former(struct node *n, uint64_t cluster_id)
{
    struct wire_conf conf = *node_conf(n);
    const struct wire_former *former = wire_conf_former(&conf, cluster_id);

    if (!former)
        return ERR_NOT_FOUND;
    for (ptrdiff_t i = 0; i <= former - conf.former; i++)
        conf.former[i].is_copy = false;
    return member_change_propose(n, &conf);
}
