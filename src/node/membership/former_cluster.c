/* former_cluster.c — decides whether a cluster that was made with raft/peers.json replaces its former
 * cluster (docs/decisions/0064). Called by node_events.c on the first leader.
 *
 * A replacement takes over the automatic backup and the clients. But an operator also uses the file
 * for a drill with copies of the directories. So the leader dials the former voters first. If a
 * majority of them still belongs to the former cluster, the new cluster is a separate one. */
#include "node_int.h"

enum { PROBE_TIMEOUT_MS = 2000 };

void former_cluster_note(struct node *n, uint64_t cluster_id)
{
    const struct conf_list *confs = &n->replication.confs;

    for (uint32_t i = 0; i < confs->count; i++)
        if (confs->at[i].conf.cluster_id != cluster_id)
            n->membership.former.conf = confs->at[i].conf;
}

static void probed(void *ctx, int rc, const char *why)
{
    struct former_cluster *f = ctx;

    (void)why;
    ASSERT(f->probing > 0);
    f->probing--;
    f->running += rc == 0;
}

/* Returns true when all probes have ended. */
static bool voters_probe(struct node *n)
{
    struct former_cluster *f = &n->membership.former;

    for (; f->next < f->conf.count; f->next++) {
        const struct wire_member *m = &f->conf.members[f->next];
        if (!m->voter)
            continue;
        const int rc =
            peer_rpc_find_cluster(n, m->addr, f->conf.cluster_id, PROBE_TIMEOUT_MS, probed, f);
        if (rc && rc != ERR_INVALID)
            return false;
        f->voters++;
        f->probing += rc == 0;
    }
    return f->probing == 0;
}

void former_cluster_record(struct node *n, uint64_t last_index)
{
    const struct former_cluster *f = &n->membership.former;

    ASSERT(node_former_is_pending(n));
    if (!voters_probe(n))
        return;
    struct wire_conf conf = *node_conf(n);
    const bool is_separate = f->running > f->voters / 2;
    if (is_separate)
        memset(conf.former, 0, sizeof(conf.former));
    else
        conf.former[0].last_index = last_index;
    (void)member_store_ids_fill(n, &conf);
    if (member_change_propose(n, &conf) == 0 && is_separate)
        env_warn(n->env, "cluster",
                 "the former cluster %016llx is still running, so this is a separate cluster: it "
                 "takes over neither its automatic backup nor its mounts and programs",
                 (unsigned long long)f->conf.cluster_id);
}
