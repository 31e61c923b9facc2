/* cluster_version.c — follows the cluster version in the log, and keeps newer formats away from nodes
 * that cannot read them (internals/formats.md, "The cluster version"). member_change.c raises the version.
 *
 * Every configuration contains the version. But unlike the members, a version takes effect only when
 * it is committed, and it also counts in a configuration of a former cluster, because a recovery
 * keeps the data. That is why conf_list.c does not serve this purpose. */
#include "replication_module_int.h"
#include <rq/node/version.h>

int cluster_version_check_stored(const struct node *n, uint32_t version, struct err_text *why)
{
    const struct version_range own = n->config.replication.versions;

    if (version <= own.max)
        return 0;
    return err_set(
        why, ERR_VERSION,
        "%.250s has data of cluster version %u, but this release supports versions %u to "
        "%u: start the node with the release that it had before",
        n->dir, version, own.min, own.max);
}

uint32_t cluster_version_at(const struct node *n, uint64_t index)
{
    const uint64_t *first_index = n->replication->version.first_index;

    for (uint32_t version = n->config.replication.versions.max; version > 0; version--)
        if (first_index[version] != 0 && first_index[version] <= index)
            return version;
    return 0;
}

uint32_t cluster_version_latest(const struct node *n)
{
    return cluster_version_at(n, UINT64_MAX);
}

uint32_t cluster_version_least(const struct node *n)
{
    return (uint32_t)max_u64(cluster_version_latest(n), n->config.replication.versions.min);
}

void cluster_version_note(struct node *n, uint64_t index, uint32_t version)
{
    ASSERT(index > 0);
    ASSERT(version <= n->config.replication.versions.max);
    if (version > cluster_version_at(n, index))
        n->replication->version.first_index[version] = index;
}

void cluster_version_truncate(struct node *n, uint64_t index)
{
    uint64_t *first_index = n->replication->version.first_index;

    for (uint32_t version = n->config.replication.versions.max; version > 0; version--)
        if (first_index[version] >= index)
            first_index[version] = 0;
}

void cluster_version_update(struct node *n)
{
    struct replication_module *r = n->replication;
    const uint32_t version = cluster_version_at(n, n->view.commit_index);

    if (version <= r->version.committed)
        return;
    if (r->version.committed != 0)
        env_log(n->env, "cluster", "the cluster version is now %u", version);
    r->version.committed = version;
    /* The next handshake of such a node is refused, with the reason. */
    for (uint32_t i = 0; i < r->conn_count; i++)
        if (r->conns[i].versions.max < version)
            peer_conn_close(n->peers, r->conns[i].conn);
}

uint32_t cluster_version_committed(const struct node *n)
{
    return (uint32_t)max_u64(n->replication->version.committed, CLUSTER_VERSION_FIRST);
}

uint32_t node_cluster_version(const struct node *n)
{
    return (uint32_t)max_u64(cluster_version_committed(n), n->config.replication.versions.min);
}

/* ---- other nodes ----------------------------------------------------------------------------- */

/* Together with such a member, this node would raise the version without a confirmation. It has not
 * exchanged a Raft message with it yet, so the former release can take its place again. A node that catches
 * up from the beginning of an old log passes that version too, but is no member in those entries. */
void cluster_version_check_peer(struct node *n, const struct wire_hello *h)
{
    const uint32_t version = cluster_version_latest(n);
    struct err_text text;

    if (version == cluster_version_least(n) || !n->view.am_member ||
        h->cluster_id != n->cluster_id || !node_member(n, h->id) ||
        !version_range_has(wire_hello_versions(h), version))
        return;
    (void)err_set(
        &text, 0,
        "node %.*s is running with cluster version %u, which this release does not write; "
        "nothing was changed. Either " CLUSTER_VERSION_REMEDY,
        (int)h->name.len, (const char *)h->name.data, version);
    env_halt(n->env, text.text);
}

struct version_range cluster_version_of_member(const struct node *n, raft_id id)
{
    if (id == n->id)
        return n->config.replication.versions;
    const peer_conn c = peer_conns_to(n, id);
    for (uint32_t i = 0; i < n->replication->conn_count; i++)
        if (n->replication->conns[i].conn == c)
            return n->replication->conns[i].versions;
    return (struct version_range){0};
}

int cluster_version_refusal(struct slice name, struct version_range supported, uint32_t version,
                            struct err_text *why)
{
    return err_set(why, ERR_VERSION,
                   "the cluster version is %u, but node %.*s supports versions %u to %u: start it "
                   "with the release that the other nodes have",
                   version, (int)name.len, (const char *)name.data, supported.min, supported.max);
}

/* A member can be rolled back just after the leader has checked it. It must then neither get the new
 * version nor elect a node that has it. It does get replies: if such members are the majority, one of
 * them becomes the leader and removes the uncommitted entry from this log. */
bool cluster_version_may_send(struct node *n, const struct peer_conns_entry *to,
                              enum raft_msg_kind kind)
{
    const uint32_t version = cluster_version_latest(n);
    const bool is_request = kind == RAFT_MSG_PREVOTE_REQ || kind == RAFT_MSG_VOTE_REQ ||
                            kind == RAFT_MSG_APPEND_REQ || kind == RAFT_MSG_SNAPSHOT_REQ;

    if (to->versions.max >= version || !is_request)
        return true;
    env_log_limited(n->env, &n->replication->version.log_limit, ENV_LOG_WARN, "cluster",
                    "the node at %s does not support cluster version %u, which is being confirmed: "
                    "start it with the newer release",
                    to->raft_addr, version);
    return false;
}

bool cluster_version_exceeds(const struct node *n, uint32_t version)
{
    return version < n->replication->version.committed;
}
