/* peer_conns.c — the open connections to other nodes, with the identity from their handshakes. */
#include "replication_module_int.h"
#include <rq/wire/identity.h>
#include <stdio.h>

int peer_conns_add(struct node *n, peer_conn c, bool dialled, const struct wire_hello *h)
{
    if (n->replication->conn_count == n->replication->conn_cap) {
        uint32_t cap = n->replication->conn_cap ? n->replication->conn_cap * 2 : 16;
        struct peer_conns_entry *grown =
            mem_realloc(n->replication->conns, mem_array_bytes(cap, sizeof(*grown)));
        if (!grown)
            return ERR_NOMEM;
        n->replication->conns = grown;
        n->replication->conn_cap = cap;
    }
    struct peer_conns_entry *k = &n->replication->conns[n->replication->conn_count++];
    memset(k, 0, sizeof(*k));
    k->conn = c;
    k->id = h->id;
    k->store_id = h->store_id;
    k->cluster_id = h->cluster_id;
    k->start_id = h->start_id;
    k->dialled = dialled;
    k->is_permanent = !dialled && h->expect_id != 0;
    k->versions = wire_hello_versions(h);
    size_t url = h->api_url.len < WIRE_ADDR_MAX ? h->api_url.len : WIRE_ADDR_MAX;
    memcpy(k->api_url, h->api_url.data, url);
    memcpy(k->raft_addr, h->raft_addr.data, h->raft_addr.len);
    return 0;
}

void peer_conns_remove(struct node *n, struct peer_conns_entry *k)
{
    *k = n->replication->conns[--n->replication->conn_count];
}

struct peer_conns_entry *peer_conns_after(const struct node *n, const struct peer_conns_entry *k)
{
    const ptrdiff_t next = k ? k - n->replication->conns + 1 : 0;

    return next < n->replication->conn_count ? &n->replication->conns[next] : NULL;
}

struct peer_conns_entry *peer_conns_find(struct node *n, peer_conn c)
{
    for (uint32_t i = 0; i < n->replication->conn_count; i++)
        if (n->replication->conns[i].conn == c)
            return &n->replication->conns[i];
    return NULL;
}

/* Returns the newest connection that the member has opened and keeps open; 0: none. A leader has the latest
 * configuration, and must send no entries to a node that only has the name of a member. */
static peer_conn accepted_from(const struct node *n, raft_id member)
{
    peer_conn newest = 0;

    for (uint32_t i = 0; i < n->replication->conn_count; i++) {
        const struct peer_conns_entry *k = &n->replication->conns[i];
        if (k->id != member || !k->is_permanent || k->original || k->conn < newest)
            continue;
        if (n->view.role != RAFT_LEADER || !peer_conns_is_another(n, k))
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
        .cluster_id = n->replication->confs.count ? n->cluster_id : 0,
        .store_id = n->store_id,
        .start_id = n->start_id,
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
    for (uint32_t i = 0; i < n->replication->conn_count; i++) {
        const struct peer_conns_entry *k = &n->replication->conns[i];
        if (k->cluster_id != 0 && k->cluster_id != n->cluster_id)
            peer_conn_close(n->peers, k->conn);
    }
}

/* The source port of an accepted connection is arbitrary, so the port is the advertised one. */
static void address_tell(struct node *n, peer_conn to, const struct peer_conns_entry *of)
{
    const char *remote = peer_remote_addr(n->peers, of->conn);
    const char *port = strrchr(of->raft_addr, ':');
    struct buf *out = remote && port ? peer_frame_begin(n->peers, to, WIRE_SEEN_AT, 0) : NULL;
    char addr[WIRE_ADDR_MAX + 1];

    if (!out)
        return;
    (void)snprintf(addr, sizeof(addr), "%.*s%s", (int)(strrchr(remote, ':') - remote), remote,
                   port);
    (void)wire_seen_at_put(out, &(struct wire_seen_at){of->id, slice_str(addr)});
    (void)peer_frame_send(n->peers, to);
}

/* Two members that have both restarted can each resolve the former address of the other. They could then
 * not elect a leader. Of the two, the one that connects later to this node learns the address of the other. */
void peer_conns_addresses_tell(struct node *n, const struct peer_conns_entry *to)
{
    const bool is_lasting = to->is_permanent || to->conn == peer_conn_of(n->peers, to->id);

    if (!is_lasting || !node_member(n, to->id))
        return;
    for (uint32_t i = 0; i < n->replication->conn_count; i++) {
        const struct peer_conns_entry *k = &n->replication->conns[i];
        if (k->id != to->id && node_member(n, k->id) && k->conn == peer_conns_to(n, k->id))
            address_tell(n, to->conn, k);
    }
}

void peer_conns_on_seen_at(struct node *n, struct slice body)
{
    struct wire_seen_at seen;

    if (wire_seen_at_get(body, &seen) == 0)
        peer_member_seen_at(n->peers, seen.member, seen.addr);
}
