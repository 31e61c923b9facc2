/* member_copy.c — keeps a copy of a data directory from acting as its member (docs/internals/cluster.md).
 *
 * A copy has the store id of the member, and another start id. So has the member itself after a
 * restart, perhaps at a new address, while this node still has a connection to its former process. So
 * this node sends a request on that connection:
 *
 *   it is answered           two processes run. The one that has connected is told so, and stops.
 *   the connection is lost   the member has restarted.
 *
 * Until then the Raft messages of the new process are ignored, and its join request waits. The idle
 * timeout of the connection limits that time. */
#include "membership_module_int.h"

/* Returns true if node `id`, which has the store id of `member`, can be a copy of it. A copy may
 * have another name, because the default of -node-id is the address. But a node that is a member
 * itself does not count as a copy, even if its directory was once made from one. */
static bool may_be_copy_of(const struct node *n, raft_id id, raft_id member)
{
    return id == member || !node_member(n, id);
}

/* Returns the connection to a member's address at which another process has this store id; 0: none. */
static peer_conn original_find(const struct node *n, raft_id id, uint64_t store_id,
                               uint64_t start_id)
{
    EACH_PEER_CONN (n, k) {
        if (k->store_id == store_id && k->start_id != start_id && may_be_copy_of(n, id, k->id) &&
            k->conn == peer_conn_of(n->peers, k->id))
            return k->conn;
    }
    return 0;
}

bool member_copy_is_suspected(const struct node *n, raft_id id, uint64_t store_id,
                              uint64_t start_id)
{
    return original_find(n, id, store_id, start_id) != 0;
}

void member_copy_check(struct node *n)
{
    if (n->phase != NODE_OPEN)
        return;
    EACH_PEER_CONN (n, k) {
        const peer_conn original =
            k->dialled ? 0 : original_find(n, k->id, k->store_id, k->start_id);
        if (original != k->original)
            k->probe = 0;
        k->original = original;
        if (!original || k->probe)
            continue;
        const uint32_t stream = peer_next_stream(n->peers);
        if (peer_send(n->peers, original, WIRE_META_REQ, stream, slice_of(NULL, 0)) == 0)
            k->probe = stream;
    }
}

static void refuse(struct node *n, const struct peer_conns_entry *copy, const char *member_addr)
{
    const struct wire_answer a = {
        .rc = ERR_EXISTS, .cluster_id = n->cluster_id, .text = slice_str(member_addr)};
    struct buf *out = peer_frame_begin(n->peers, copy->conn, WIRE_REFUSED, 0);

    env_log_limited(n->env, &n->membership->conflict.copies_limit, ENV_LOG_WARN, "cluster",
                    "refusing the node at %s: its data directory is a copy of that of the member "
                    "at %s, which is running",
                    copy->raft_addr, member_addr);
    if (out) {
        (void)wire_answer_put(out, &a);
        (void)peer_frame_send(n->peers, copy->conn);
    }
    peer_conn_close(n->peers, copy->conn);
}

bool member_copy_refuse_own(struct node *n, const struct peer_conns_entry *from)
{
    if (from->store_id != n->store_id || from->dialled || !n->view.am_member ||
        !may_be_copy_of(n, from->id, n->id))
        return false;
    refuse(n, from, n->raft_addr);
    return true;
}

void member_copy_on_reply(struct node *n, const struct peer_conns_entry *from, uint32_t stream)
{
    EACH_PEER_CONN (n, k) {
        if (k->original == from->conn && k->probe == stream)
            refuse(n, k, from->raft_addr);
    }
}

/* Members dial the address in their configuration. If one has reached this node, this node is the
 * real member, and a node that calls it a copy has an old configuration. */
static bool is_dialled_by_a_member(const struct node *n)
{
    EACH_PEER_CONN (n, k) {
        if (!k->dialled && !k->original && k->id != n->id && node_member(n, k->id))
            return true;
    }
    return false;
}

/* A copy that kept running would replace the member at its next restart. */
[[noreturn]] static void halt_as_copy(struct node *n, struct slice member_addr)
{
    struct err_text text;

    (void)err_set(&text, 0,
                  "this data directory is a copy of that of the member at %.*s, which is running. "
                  "To move that member, stop it first. To add a node, use an empty directory. For "
                  "a drill, restore a backup without -auto-backup",
                  (int)member_addr.len, (const char *)member_addr.data);
    env_halt(n->env, text.text);
}

void member_copy_notice(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    struct wire_answer a;

    if (wire_answer_get(body, &a) == 0 && a.rc == ERR_EXISTS && a.cluster_id == n->cluster_id &&
        from->dialled && !is_dialled_by_a_member(n))
        halt_as_copy(n, a.text);
}

/* ---- the only voter: it needs no other member to lead, so it checks its old address itself --- */

bool member_copy_is_unchecked(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);
    const struct wire_member *self = n->view.am_voter ? node_member(n, n->id) : NULL;

    if (!self || strcmp(self->addr, n->raft_addr) == 0)
        return false;
    for (const struct wire_member *m = conf->members; m < conf->members + conf->count; m++)
        if (m->voter && m != self)
            return false;
    return n->membership->conflict.old_address != OLD_ADDRESS_FREE;
}

void member_copy_on_own_id(struct node *n, const struct wire_hello *h)
{
    if (member_copy_is_unchecked(n) && h->start_id != n->start_id)
        halt_as_copy(n, h->raft_addr);
}
