/* cluster_conflict.c — detects differences between the membership that this node has stored and the
 * answers of other nodes. Called by src/node/peer (a refused handshake), node_peer_frames.c
 * (notices) and node_events.c (at intervals).
 *
 *   another cluster  A member of cluster X connects to this node as a member of X, but this node
 *                    belongs to cluster Y. Usually this node lost its disk, was started without
 *                    -join, and created Y. If X has a leader, and Y no other member, this node
 *                    serves no data until X has removed it. It checks that every few seconds.
 *   removed          The log of this node contains its removal, or a member replies to its vote
 *                    requests with a notice. This affects only logs and status; a node that is
 *                    added again receives messages of its leader.
 *   older copy       This node does not have entries that it acknowledged: its data directory was
 *                    replaced by an older copy. Raft sends them again. Until then this node does
 *                    not start elections and does not count for a majority (rq/raft.h).
 *
 * Both sides log each refusal at once, and then once a minute while it continues. */
#include "membership_module_int.h"
#include <rq/node/identity.h>
#include <rq/node/version.h>
#include <rq/util/crc.h>

enum { PROBE_MS = 2000, PROBE_TIMEOUT_MS = 2000, LOG_AGAIN_MS = 60 * 1000, LOG_OTHER_MS = 5000 };
enum {
    CLAIM_MS = 30 * 1000
}; /* time during which the other cluster is probed after one of its members has connected */
enum { NO_CONTACT_TIMEOUTS = 4 }; /* without a leader: longer than an election takes */

/* ---- logging --------------------------------------------------------------------------------- */

/* Logs a text unless it was logged within the last minute. The rate is also limited for texts that
 * all differ. */
static void log_once(struct node *n, const char *text)
{
    struct logged_text *slot =
        &n->membership->conflict.logged[0]; /* element of this text, or the oldest one */
    uint32_t hash = crc32c(0, text, strlen(text));
    uint64_t now_ms = node_now_ms(n);

    for (uint32_t i = 0; i < CONFLICT_TEXTS_MAX && slot->hash != hash; i++) {
        struct logged_text *s = &n->membership->conflict.logged[i];
        if (s->hash == hash || s->at_ms < slot->at_ms)
            slot = s;
    }
    if (slot->at_ms && now_ms - slot->at_ms < (slot->hash == hash ? LOG_AGAIN_MS : LOG_OTHER_MS))
        return;
    *slot = (struct logged_text){.hash = hash, .at_ms = now_ms ? now_ms : 1};
    env_error(n->env, "cluster", "%s", text);
}

static void conflict_end(struct node *n, const char *why)
{
    ASSERT(n->membership->conflict.kind != NODE_CONFLICT_NONE);
    n->membership->conflict.kind = NODE_CONFLICT_NONE;
    n->membership->conflict.text.text[0] = '\0';
    env_timer_disarm(&n->membership->conflict.timer);
    memset(n->membership->conflict.logged, 0,
           sizeof(n->membership->conflict.logged)); /* log the next text at once */
    env_log(n->env, "cluster", "%s", why);
}

void cluster_conflict_set(struct node *n, enum cluster_conflict_kind kind, const char *text)
{
    struct cluster_conflict *c = &n->membership->conflict;

    ASSERT((kind == NODE_CONFLICT_NONE) == (text == NULL));
    c->kind = kind;
    (void)err_set(&c->text, 0, "%s", text ? text : "");
    if (text)
        log_once(n, text);
}

enum cluster_conflict_kind cluster_conflict_current(const struct node *n)
{
    return n->membership->conflict.kind;
}

const char *cluster_conflict_text(const struct node *n)
{
    const struct cluster_conflict *c = &n->membership->conflict;

    return c->kind != NODE_CONFLICT_NONE ? c->text.text : NULL;
}

/* ---- another cluster ------------------------------------------------------------------------- */

static bool is_of_other_cluster(const struct node *n, const struct wire_hello *h)
{
    return h->cluster_id && node_has_cluster(n) && h->cluster_id != n->cluster_id;
}

static bool was_recovered(const struct node *n)
{
    return node_conf(n) && node_conf(n)->former[0].cluster_id != 0;
}

/* Returns true if this cluster was probably created by mistake: it has no other member, and the
 * operator did not create it by a recovery. It then serves no data. */
static bool is_probably_mistake(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    return conf && conf->count == 1 && conf->members[0].id == n->id && !was_recovered(n);
}

static void conflict_begin(struct node *n)
{
    struct cluster_conflict *c = &n->membership->conflict;

    ASSERT(c->other_id != n->cluster_id);
    (void)err_set(&c->text, ERR_IDENTITY,
                  "this node (ID %.100s) belongs to cluster %016llx, but cluster %016llx has it as "
                  "a member; it serves no data. To join that one: stop this node, delete its "
                  "data directory, start it with -join %.100s. To keep this one: remove node "
                  "%.100s from the other (DELETE /remove)",
                  n->name, (unsigned long long)n->cluster_id, (unsigned long long)c->other_id,
                  c->addr, n->name);
    log_once(n, c->text.text);
    if (c->kind == NODE_CONFLICT_CLUSTER)
        return;
    c->kind = NODE_CONFLICT_CLUSTER;
    if (n->counters.commands_proposed)
        env_error(n->env, "cluster",
                  "%llu writes were accepted here since the start of this node. They exist in "
                  "cluster %016llx only, and are lost if its data directory is deleted",
                  (unsigned long long)n->counters.commands_proposed,
                  (unsigned long long)n->cluster_id);
}

const char *node_data_refusal(const struct node *n)
{
    const struct cluster_conflict *c = &n->membership->conflict;

    return c->kind == NODE_CONFLICT_CLUSTER || c->kind == NODE_CONFLICT_STOPPED ? c->text.text
                                                                                : NULL;
}

static void log_without_leader(struct node *n)
{
    struct err_text text;

    (void)err_set(&text, ERR_NO_LEADER,
                  "cluster %016llx, at %.100s, has this node as a member, but no leader: writes "
                  "are accepted here. Decide which cluster to keep, delete the data directories of "
                  "the other one's nodes and start them with -join",
                  (unsigned long long)n->membership->conflict.other_id,
                  n->membership->conflict.addr);
    log_once(n, text.text);
}

/* The other cluster replies ERR_IDENTITY if it has a leader and this node as a member, and
 * ERR_NOT_FOUND if this node is not a member. Other results change nothing, because the cluster may
 * be unreachable for some time. */
static void probe_answered(void *ctx, int rc, const char *why)
{
    struct node *n = ctx;
    struct cluster_conflict *c = &n->membership->conflict;

    ASSERT(c->probing);
    (void)why;
    c->probing = false;
    if (rc == ERR_CANCELED)
        return;
    if (rc == ERR_NOT_FOUND) {
        if (c->kind == NODE_CONFLICT_CLUSTER)
            conflict_end(n, "the other cluster no longer has this node as a member: reads and "
                            "writes are accepted");
        return;
    }
    if (rc == ERR_IDENTITY && is_probably_mistake(n) && !raft_driver_is_paused(n))
        conflict_begin(n);
    else if (rc == ERR_NO_LEADER && c->kind == NODE_CONFLICT_NONE)
        log_without_leader(n);
    if (c->kind == NODE_CONFLICT_CLUSTER || node_now_ms(n) - c->claimed_ms < CLAIM_MS)
        env_timer_arm(&c->timer, PROBE_MS * ENV_MS_NS);
}

static void probe(struct env_timer *t)
{
    struct node *n = t->ctx;

    if (n->phase != NODE_OPEN || n->membership->conflict.probing)
        return;
    ASSERT(n->membership->conflict.other_id != 0);
    if (peer_rpc_dial(n, RPC_PROBE, n->membership->conflict.addr, PROBE_TIMEOUT_MS, probe_answered,
                      n))
        env_timer_arm(t, PROBE_MS * ENV_MS_NS);
    else
        n->membership->conflict.probing = true;
}

/* Another cluster has this node as a member. Requests are refused only if that cluster has a leader:
 * an old machine that is switched on again must not stop a single node that replaced its
 * cluster. */
static void suspect(struct node *n, const struct wire_hello *h)
{
    struct cluster_conflict *c = &n->membership->conflict;

    c->other_id = h->cluster_id;
    c->claimed_ms = node_now_ms(n);
    memcpy(c->addr, h->raft_addr.data, h->raft_addr.len);
    c->addr[h->raft_addr.len] = '\0';
    if (c->kind != NODE_CONFLICT_CLUSTER && !c->probing)
        env_timer_arm(&c->timer, 0);
}

/* A member of another cluster connects to this node as a member of its cluster. why: text for that
 * member. */
static void claimed(struct node *n, const struct wire_hello *h, struct err_text *why)
{
    struct err_text text;

    if (is_probably_mistake(n)) {
        suspect(n, h);
        (void)err_set(why, ERR_IDENTITY,
                      "it belongs to another cluster (%016llx). It probably lost its data "
                      "directory and was started "
                      "without -join: delete its directory and start it with -join, or remove it "
                      "(DELETE /remove)",
                      (unsigned long long)n->cluster_id);
        return;
    }
    (void)err_set(why, ERR_IDENTITY,
                  "it belongs to another cluster (%016llx)%s. Decide which cluster to keep, delete "
                  "the data directories "
                  "of the other one's nodes and start them with -join",
                  (unsigned long long)n->cluster_id,
                  was_recovered(n) ? ", made by a recovery" : "");
    (void)err_set(&text, ERR_IDENTITY,
                  "node %.*s at %.*s belongs to another cluster (%016llx), which has this node as "
                  "a member. To add it "
                  "to this cluster: delete its data directory and start it with -join",
                  (int)h->name.len, (const char *)h->name.data, (int)h->raft_addr.len,
                  (const char *)h->raft_addr.data, (unsigned long long)h->cluster_id);
    log_once(n, text.text);
}

static void old_address_probed(void *ctx, int rc, const char *why)
{
    struct node *n = ctx;

    (void)rc, (void)why;
    n->membership->conflict.old_address = OLD_ADDRESS_FREE;
}

/* If the original of this node answers there, the handshake stops this node. */
void cluster_conflict_probe_old_address(struct node *n)
{
    enum { TIMEOUT_MS = 2000 };
    struct cluster_conflict *c = &n->membership->conflict;

    if (c->old_address != OLD_ADDRESS_UNCHECKED || !member_copy_is_unchecked(n))
        return;
    const int rc =
        peer_rpc_dial(n, RPC_PROBE, node_member(n, n->id)->addr, TIMEOUT_MS, old_address_probed, n);
    if (rc == 0)
        c->old_address = OLD_ADDRESS_PROBING;
    else if (rc == ERR_INVALID)
        c->old_address = OLD_ADDRESS_FREE;
}

/* ---- handshakes that this node refuses ------------------------------------------------------- */

/* The handshake comes from another cluster, which does not have this node as a member. Returns the
 * code for the other node: ERR_NOT_FOUND if it is not a member here, ERR_NO_LEADER if it is one and
 * this cluster has no leader. */
static int other_cluster(const struct node *n, const struct wire_hello *h, struct err_text *why)
{
    const struct wire_member *m = node_member(n, h->id);

    if (m && m->store_id == h->store_id && !slice_equal_str(h->raft_addr, m->addr))
        return err_set(why, n->view.leader ? ERR_IDENTITY : ERR_NO_LEADER,
                       "it has a copy of the data directory of member %s, and belongs to another "
                       "cluster since a recovery",
                       m->name);
    if (m)
        return err_set(
            why, n->view.leader ? ERR_IDENTITY : ERR_NO_LEADER,
            "node %s is a member of this cluster, but its data directory belongs to another one: "
            "delete "
            "the directory and start the node with -join, or remove it here (DELETE /remove)",
            m->name);
    return err_set(
        why, ERR_NOT_FOUND,
        "the node at %s belongs to another cluster: to join it, start with an empty data directory",
        n->raft_addr);
}

static int identity_text(const struct node *n, const struct wire_hello *h, struct err_text *why)
{
    if (is_of_other_cluster(n, h))
        return other_cluster(n, h, why);
    if (h->expect_id && h->expect_id != n->id)
        return err_set(why, ERR_IDENTITY, "the node at %s has the ID %s", n->raft_addr, n->name);
    if (h->expect_store_id && h->expect_store_id != n->store_id)
        return err_set(
            why, ERR_IDENTITY,
            "node %s has a new data directory, and cannot take part until its join is complete",
            n->name);
    if (h->id == n->id)
        return err_set(why, ERR_IDENTITY,
                       "the node at %s has the same ID (%s): give each node its own with -node-id",
                       n->raft_addr, n->name);
    return err_set(why, ERR_IDENTITY, "%s", err_text_of(ERR_IDENTITY));
}

int cluster_conflict_refusing(struct node *n, int rc, const struct wire_hello *h,
                              struct err_text *why)
{
    struct err_text text;

    if (rc == ERR_IDENTITY && raft_driver_is_paused(n))
        return err_set(why, rc, "%s", n->membership->conflict.text.text);
    if (rc == ERR_IDENTITY && is_of_other_cluster(n, h) && h->expect_id == n->id) {
        claimed(n, h, why);
        return rc;
    }
    if (rc == ERR_IDENTITY)
        rc = identity_text(n, h, why);
    else if (rc == ERR_VERSION)
        (void)cluster_version_refusal(h->name, wire_hello_versions(h), node_cluster_version(n),
                                      why);
    else
        (void)err_set(why, rc, "%s", err_text_of(rc));
    (void)err_set(&text, rc, "refusing node %.*s at %.*s: %s", (int)h->name.len,
                  (const char *)h->name.data, (int)h->raft_addr.len,
                  (const char *)h->raft_addr.data, why->text);
    log_once(n, text.text);
    return rc;
}

/* ---- handshakes of this node that were refused ----------------------------------------------- */

static struct node_rejection *rejection_of(struct node *n, raft_id member)
{
    struct node_rejection *oldest = &n->membership->conflict.rejections[0];

    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++) {
        struct node_rejection *r = &n->membership->conflict.rejections[i];
        if (r->id == member)
            return r;
        if (r->at_ms < oldest->at_ms)
            oldest = r;
    }
    return oldest;
}

void cluster_conflict_rejected(struct node *n, raft_id member, peer_conn c,
                               const struct wire_answer *a)
{
    const struct wire_member *m = node_member(n, member);
    struct err_text text;

    if (!m) {
        peer_rpc_rejected(n, c, a);
        return;
    }
    (void)err_set(&text, a->rc, "member %.100s at %.100s refuses connections of this node: %.*s",
                  m->name, m->addr, (int)a->text.len, (const char *)a->text.data);
    struct node_rejection *r = rejection_of(n, member);
    r->id = member;
    r->at_ms = node_now_ms(n);
    r->text = text;
    log_once(n, text.text);
}

const char *cluster_conflict_of(const struct node *n, raft_id member)
{
    for (uint32_t i = 0; i < RAFT_NODES_MAX; i++)
        if (n->membership->conflict.rejections[i].id == member && member &&
            !peer_conns_to(n, member))
            return n->membership->conflict.rejections[i].text.text;
    return NULL;
}

/* ---- removed --------------------------------------------------------------------------------- */

/* Returns the member that has used this data directory under another ID; NULL: none. */
static const struct wire_member *former_self(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].store_id == n->store_id && conf->members[i].id != n->id)
            return &conf->members[i];
    return NULL;
}

static void removed(struct node *n, const char *addr)
{
    struct cluster_conflict *c = &n->membership->conflict;

    ASSERT(n->view.leader == 0);
    if (c->kind == NODE_CONFLICT_REMOVED || c->kind == NODE_CONFLICT_CLUSTER ||
        raft_driver_is_paused(n))
        return;
    c->kind = NODE_CONFLICT_REMOVED;
    const struct wire_member *former = former_self(n);
    if (former)
        (void)err_set(
            &c->text, ERR_NOT_FOUND,
            "this node has the ID %.100s, but its data directory is that of another member; "
            "without -node-id, the ID is the Raft address. Start it with -node-id %.100s",
            n->name, former->name);
    else
        (void)err_set(
            &c->text, ERR_NOT_FOUND,
            "this node (ID %.100s) was removed from its cluster: it gets no new data. To add "
            "it again, start it "
            "with -join %.100s; otherwise stop it",
            n->name, addr);
    log_once(n, c->text.text);
}

/* A node that is not a member requests votes or state, although this cluster has a leader. */
void cluster_conflict_notify_removed(struct node *n, const struct peer_conns_entry *to)
{
    const struct wire_answer a = {.rc = ERR_NOT_FOUND,
                                  .cluster_id = n->cluster_id,
                                  .leader_addr = slice_str(n->raft_addr),
                                  .text = slice_str("no member of this cluster")};
    struct buf *out = NULL;

    if (n->view.leader && n->view.conf_committed)
        out = peer_frame_begin(n->peers, to->conn, WIRE_REFUSED, 0);
    if (!out)
        return;
    (void)wire_answer_put(out, &a);
    (void)peer_frame_send(n->peers, to->conn);
}

void cluster_conflict_notice(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    struct wire_answer a;

    if (wire_answer_get(body, &a) || a.cluster_id != n->cluster_id || n->view.leader)
        return;
    if (a.rc == ERR_NOT_FOUND)
        removed(n, from->raft_addr);
}

/* Returns an address of the cluster from the last configuration of this node. */
static const char *any_member(const struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].id != n->id)
            return conf->members[i].addr;
    return "HOST:PORT";
}

void cluster_conflict_leader_changed(struct node *n)
{
    n->membership->conflict.leaderless_ms = node_now_ms(n);
    if (n->view.leader && n->membership->conflict.kind == NODE_CONFLICT_REMOVED)
        conflict_end(n, "this node is a member of its cluster again");
}

static void state_ignore(void *ctx, int rc, const struct wire_meta *meta, const char *why)
{
    (void)ctx;
    (void)rc;
    (void)meta;
    (void)why;
}

/* A read replica requests no votes. It requests the state of the voters to get the notice. */
static void replica_ask(struct node *n)
{
    const struct wire_conf *conf = node_conf(n);

    n->membership->conflict.leaderless_ms = node_now_ms(n); /* again after the same time */
    for (uint32_t i = 0; conf && i < conf->count; i++)
        if (conf->members[i].voter && peer_conns_to(n, conf->members[i].id))
            (void)!node_meta(n, slice_str(conf->members[i].name), PROBE_TIMEOUT_MS, state_ignore,
                             NULL);
}

void cluster_conflict_check(struct node *n)
{
    uint64_t timeout_ms = NO_CONTACT_TIMEOUTS * n->config.heartbeat_timeout_ms;

    /* A node without a configuration was never a member, and a leader contacts only members. A
     * voter gets the notice of its removal in reply to its vote requests. */
    if (!node_conf(n) || n->view.leader || n->view.am_voter ||
        node_now_ms(n) - n->membership->conflict.leaderless_ms < timeout_ms)
        return;
    if (!n->view.am_member)
        removed(n, any_member(n));
    else if (n->membership->conflict.kind != NODE_CONFLICT_REMOVED)
        replica_ask(n);
}

/* ---- an older copy of the data directory ----------------------------------------------------- */

void cluster_conflict_follower_older(struct node *n, const struct peer_conns_entry *from)
{
    const struct wire_member *m = node_member(n, from->id);
    struct err_text text;

    (void)err_set(&text, ERR_STALE,
                  "member %.100s at %.100s lacks entries that it acknowledged: its data directory "
                  "is an older copy. They are sent again, and until then do not count as "
                  "stored there",
                  m ? m->name : "?", from->raft_addr);
    log_once(n, text.text);
}

void cluster_conflict_stepped(struct node *n)
{
    struct cluster_conflict *c = &n->membership->conflict;
    uint64_t missing = node_lacks_first_entry(n) ? 0 : n->view.hard.missing_index;

    ASSERT((c->kind == NODE_CONFLICT_NONE) == (c->text.text[0] == '\0'));
    if (!missing && c->kind == NODE_CONFLICT_OLDER)
        conflict_end(n, "this node has all entries again that it had acknowledged");
    if (!missing || c->kind != NODE_CONFLICT_NONE)
        return;
    c->kind = NODE_CONFLICT_OLDER;
    (void)err_set(&c->text, ERR_STALE,
                  "the data directory of this node (ID %.100s) is an older copy: it lacks entries "
                  "up to %llu, which it had acknowledged. It gets them from the leader; until then "
                  "it does not count for a majority. If there is no leader, start the members that "
                  "have these entries",
                  n->name, (unsigned long long)missing);
    log_once(n, c->text.text);
}

/* ---- start and stop -------------------------------------------------------------------------- */

void cluster_conflict_init(struct node *n)
{
    env_timer_init(&n->membership->conflict.timer, n->env, probe, n);
    n->membership->conflict.leaderless_ms = node_now_ms(n);
}

void cluster_conflict_stop(struct node *n)
{
    env_timer_disarm(&n->membership->conflict.timer);
}
