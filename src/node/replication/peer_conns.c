/* peer_conns.c — the open connections to other nodes, with the identity from their handshakes. */
#include "node_int.h"

struct peer_conns_entry *peer_conns_find(struct node *n, peer_conn c)
{
    for (uint32_t i = 0; i < n->replication.conn_count; i++)
        if (n->replication.conns[i].conn == c)
            return &n->replication.conns[i];
    return NULL;
}

/* Returns the newest connection that the member has opened and keeps open; 0: none. */
static peer_conn accepted_from(const struct node *n, raft_id member)
{
    peer_conn newest = 0;

    for (uint32_t i = 0; i < n->replication.conn_count; i++) {
        const struct peer_conns_entry *k = &n->replication.conns[i];
        if (k->id == member && k->is_permanent && !k->original && k->conn > newest)
            newest = k->conn;
    }
    return newest;
}

/* One direction is enough: a joining node has no addresses before its first entries, and a name can
 * resolve to the former address of a member for as long as a cache keeps it. */
peer_conn peer_conns_to(const struct node *n, raft_id to)
{
    const peer_conn dialled = peer_conn_of(n->peers, to);

    return dialled ? dialled : accepted_from(n, to);
}

peer_conn peer_conns_other(const struct node *n, raft_id to)
{
    const peer_conn accepted = accepted_from(n, to);

    return accepted ? accepted : peer_conn_of(n->peers, to);
}

/* Returns true if the configuration has the name of this node with another data directory. Either
 * the node lost its directory, and with it the entries and votes that it had acknowledged; or this
 * node does not have the entry yet that added it again. */
bool peer_conns_is_another(const struct node *n, const struct peer_conns_entry *from)
{
    const struct wire_member *m = node_member(n, from->id);

    return m && m->store_id && m->store_id != from->store_id;
}

/* A node belongs to a cluster if it has a configuration. Without one it was about to be added,
 * which may never be committed. It then connects as an unknown node, which can send a join request
 * again. */
void peer_conns_publish_self(struct node *n)
{
    struct peer_self self = {
        .cluster_id = n->replication.confs.count ? n->cluster_id : 0,
        .store_id = n->store_id,
        .start_id = n->replication.start_id,
        .id = n->id,
        .name = n->name,
        .raft_addr = n->raft_addr,
        .api_url = n->api_url,
        .version = n->version,
        .sqlite = sqlite_build(n),
    };
    ASSERT(n->store_id != 0);
    peer_self_set(n->peers, &self);
}

void peer_conns_on_new_cluster(struct node *n)
{
    peer_conns_publish_self(n);
    for (uint32_t i = 0; i < n->replication.conn_count; i++) {
        const struct peer_conns_entry *k = &n->replication.conns[i];
        if (k->cluster_id != 0 && k->cluster_id != n->cluster_id)
            peer_conn_close(n->peers, k->conn);
    }
}
