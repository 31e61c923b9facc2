/* node_peer_frames.c — handles connections and frames of other nodes: validates handshakes, and
 * passes each frame to the file that handles its kind. Raft gets only validated messages. */
#include "node_int.h"
#include <rq/util/endian.h>

/* ---- handshakes ------------------------------------------------------------------------------ */

/* Checks if this node accepts a connection of the other node. */
static int handshake_check(struct node *n, const struct wire_hello *h)
{
    if (h->id != wire_member_id(h->name) || h->store_id == 0)
        return ERR_IDENTITY;
    if (h->id == n->id && h->store_id != n->store_id)
        return ERR_IDENTITY;
    if (node_has_cluster(n) && h->cluster_id && n->cluster_id != h->cluster_id)
        return ERR_IDENTITY;
    if (h->cluster_id && cluster_conflict_current(n) == NODE_CONFLICT_STOPPED)
        return ERR_IDENTITY;
    /* A higher minimum is no reason: this node may not have received the last confirmation yet. */
    if (cluster_version_exceeds(n, wire_hello_versions(h).max))
        return ERR_VERSION;
    return 0;
}

static int on_handshake(void *ctx, peer_conn c, bool dialled, const struct wire_hello *h)
{
    struct node *n = ctx;

    ASSERT(!peer_conns_find(n, c));
    if (peer_rpc_on_inquiry_connect(n, c))
        return 0; /* the other node may belong to any cluster, so nothing else uses the connection */
    cluster_version_check_peer(n, h);
    int rc = handshake_check(n, h);
    if (rc)
        return rc;
    /* A join request was sent to an address of this node. */
    if (dialled && h->id == n->id) {
        member_copy_on_own_id(n, h);
        peer_rpc_on_own_address(n, c);
        return ERR_IDENTITY;
    }
    TRY(peer_conns_add(n, c, dialled, h));
    member_copy_check(n);
    sqlite_build_on_handshake(n, h);
    bootstrap_on_handshake(n, dialled, h);
    peer_rpc_on_connect(n, c);
    EACH_DATABASE (n, d)
        snapshot_receive_on_connect(d, c);
    raft_logging_peer(n, peer_conns_find(n, c), false);
    peer_conns_addresses_tell(n, peer_conns_find(n, c));
    if (peer_conns_to(n, h->id) != c)
        return 0;
    member_clock_ask(n, h->id);
    request_retry_now(n);
    if (n->view.role == RAFT_LEADER)
        (void)raft_driver_step(n,
                               &(struct raft_in){.kind = RAFT_IN_CONNECTED, .u.connected = h->id});
    return 0;
}

static void on_refused(void *ctx, raft_id member)
{
    struct node *n = ctx;
    struct raft_in in = {.kind = RAFT_IN_SUSPECT, .u.suspect = member};
    const struct wire_member *m = node_member(n, member);

    ASSERT(member != n->id);
    n->counters.members_suspected++;
    raft_logging_line(
        n, NODE_RAFT_LOG_WARN,
        "member process not running: member=%s reason=\"connection lost, port refuses\"",
        m ? m->name : "?");
    if (node_raft(n) && n->phase == NODE_OPEN)
        (void)raft_driver_step(n, &in);
}

static void on_lost(void *ctx, peer_conn c, bool bye_received)
{
    struct node *n = ctx;
    raft_id caller = 0; /* the member that had opened it, unless it has closed it on purpose */

    request_forward_on_disconnect(n, c);
    read_index_on_disconnect(n, c);
    struct peer_conns_entry *k = peer_conns_find(n, c);
    if (k) {
        raft_logging_peer(n, k, true);
        caller = k->is_permanent && !bye_received ? k->id : 0;
        peer_conns_remove(n, k);
    }
    member_copy_check(n);
    forwarded_reply_on_disconnect(n, c);
    EACH_DATABASE (n, d) {
        snapshot_receive_on_disconnect(d, c);
        snapshot_send_on_disconnect(d, c);
    }
    peer_rpc_on_disconnect(n, c);
    /* This was the only way to the leader, so no further dial can show whether its process runs. */
    if (caller && caller == n->view.leader && !peer_conns_to(n, caller) &&
        peer_dial_has_failed(n->peers, caller))
        on_refused(n, caller);
}

static int on_refusing(void *ctx, int rc, const struct wire_hello *h, struct err_text *why)
{
    struct node *n = ctx;

    bootstrap_on_refusing(n, h);
    if (rc == ERR_IDENTITY && h->cluster_id != 0 && h->cluster_id != n->cluster_id)
        succession_on_refusal(n, h->raft_addr);
    return cluster_conflict_refusing(n, rc, h, why);
}

static void on_rejected(void *ctx, raft_id member, peer_conn c, const struct wire_answer *answer)
{
    struct node *n = ctx;

    /* That node may be a member of a cluster, with another secret, release or certificate. */
    if (peer_rpc_is_join(n, c) && answer->rc != ERR_NOMEM)
        bootstrap_postpone(n, "the handshake with a node of the join list was refused");
    if (answer->cluster_id != 0 && node_member(n, member))
        succession_on_refusal(n, slice_str(node_member(n, member)->addr));
    cluster_conflict_rejected(n, member, c, answer);
}

static void on_incompatible(void *ctx, peer_conn c, const struct wire_hello *h)
{
    const struct wire_answer answer = {
        .rc = ERR_VERSION,
        .text = slice_str("its release has no cluster version in common with this one")};

    cluster_version_check_peer(ctx, h);
    on_rejected(ctx, 0, c, &answer);
}

static void on_receiving(void *ctx, peer_conn c)
{
    struct node *n = ctx;
    const struct peer_conns_entry *from = peer_conns_find(n, c);

    if (!from || from->original)
        return;
    struct raft_in in = {.kind = RAFT_IN_RECEIVING, .u.receiving = from->id};
    (void)raft_driver_step(n, &in);
}

static void on_drained(void *ctx, peer_conn c)
{
    struct node *n = ctx;

    forwarded_reply_on_drained(n, c);
    EACH_DATABASE (n, d)
        if (d->phase == NODE_OPEN)
            snapshot_send_on_drained(d, c);
}

/* ---- raft messages --------------------------------------------------------------------------- */

/* Messages of a leader count even if it has another data directory than the configuration states: a
 * quorum has elected it (thesis §4.1), and its log contains the entry that explains the difference.
 * Votes and acknowledgements do not count, nor do requests for votes: that node may have lost
 * entries that it had acknowledged. */
static bool is_leaders(enum raft_msg_kind kind)
{
    return kind == RAFT_MSG_APPEND_REQ || kind == RAFT_MSG_SNAPSHOT_REQ;
}

/* For Raft, such a message is lost. */
static bool is_ignored(const struct node *n, const struct raft_msg *m)
{
    const struct database *sole = node_sole_database(n);

    if (m->kind == RAFT_MSG_TIMEOUT_NOW)
        return sole && repair_refuses_leadership(sole);
    if (m->kind != RAFT_MSG_APPEND_REQ)
        return false;
    /* Many databases are checked only at intervals. */
    const bool is_full = sole ? wal_pace_refuses_entries(sole) : database_watch_refuses_entries(n);
    return node_resets_log(n) || (m->span.count > 0 && is_full);
}

static void raft_frame(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    struct raft_msg m;

    ASSERT(n->cluster_id != 0);
    int rc = message_receive_decode(n, body, &m);
    bool frozen = is_ignored(n, &m);
    if (rc == 0)
        raft_logging_line(n, NODE_RAFT_LOG_TRACE, "message: kind=%s from=%s term=%llu index=%llu",
                          raft_msg_name(m.kind), from->raft_addr, (unsigned long long)m.term,
                          (unsigned long long)m.log_index);
    bool counts = is_leaders(m.kind) || !peer_conns_is_another(n, from);
    if (rc == 0 && (m.kind == RAFT_MSG_PREVOTE_REQ || m.kind == RAFT_MSG_VOTE_REQ) &&
        !node_member(n, from->id))
        cluster_conflict_notify_removed(n, from);
    if (rc == 0 && counts && m.missing)
        cluster_conflict_follower_older(n, from);
    if (rc == 0 && counts && !frozen && m.from == from->id && m.to == n->id) {
        rc = message_receive_step(n, &m);
        read_freshness_on_contact(n, &m);
    }
    message_receive_end(n, from, rc);
}

/* The id of the other node is 0 if it had no entries at the handshake. */
static void raft_frame_arrived(struct node *n, const struct peer_conns_entry *from,
                               struct slice body)
{
    const bool is_of_other_cluster = from->cluster_id != 0 && from->cluster_id != n->cluster_id;

    if (!node_has_cluster(n))
        bootstrap_on_raft_message(n);
    if (cluster_adopt_is_running(n))
        return;
    if (is_of_other_cluster)
        cluster_adopt_start(n, from->cluster_id);
    else if (n->cluster_id != 0)
        raft_frame(n, from, body);
}

/* ---- frames ---------------------------------------------------------------------------------- */

/* The body is empty, or the id of the database whose readers are of interest. */
static void meta_frame(struct node *n, peer_conn c, const struct wire_frame *f)
{
    struct wire_meta m;
    struct buf *out = peer_frame_begin(n->peers, c, WIRE_META_RES, f->stream);

    n->counters.served.metas++;
    if (!out)
        return;
    peer_rpc_fill_member_info(n, &m);
    member_survey_fill(n, f->body.len == sizeof(uint64_t) ? get_u64(f->body.data) : 0, &m);
    (void)wire_meta_put(out, &m);
    (void)peer_frame_send(n->peers, c);
    n->counters.served.meta_replies++;
}

/* The database that has asked recognizes the stream. */
static void pages_frame(struct node *n, const struct peer_conns_entry *from,
                        const struct wire_frame *f)
{
    const peer_conn c = from->conn;

    EACH_DATABASE (n, d) {
        if (f->kind == WIRE_PAGE_RES)
            page_repair_on_reply(d, from, f);
        else
            snapshot_receive_on_reply(d, c, f);
    }
}

/* Returns true if the configuration has the sender, with its data directory, and it is no copy. */
static bool is_member(const struct node *n, const struct peer_conns_entry *from)
{
    return node_member(n, from->id) && !peer_conns_is_another(n, from) && !from->original;
}

/* A node that has missed a change of members must be able to follow a leader that it does not know. It can
 * wait for that until it has lost its present leader. */
static bool may_send_raft(const struct node *n, const struct peer_conns_entry *from)
{
    const bool has_other_leader = n->view.leader != 0 && n->view.leader != from->id;

    if (from->original)
        return false;
    return is_member(n, from) || !has_other_leader || !n->config.peers.distrusts_strangers;
}

/* Returns false if a frame of this kind is ignored, because of its sender. */
static bool may_send(const struct node *n, const struct peer_conns_entry *from, enum wire_kind kind)
{
    switch (kind) {
    case WIRE_RAFT:
        return may_send_raft(n, from);
    /* These read data, or change the state of this node, and have no credentials. */
    case WIRE_SNAPSHOT_REQ:
    case WIRE_PAGE_REQ:
    case WIRE_CATALOG_REQ:
    case WIRE_ENTRIES_REQ:
    case WIRE_ENTRIES_RES:
    case WIRE_CDC:
    case WIRE_WRITER_LOST:
    case WIRE_HANDOVER:
    case WIRE_HEALTH:
    case WIRE_SEEN_AT:
    case WIRE_DRAIN_REQ:
    case WIRE_DRAIN_RES:
        return is_member(n, from);
    /* forwarded_request.c checks the credentials in these. */
    case WIRE_FORWARD_REQ:
    case WIRE_JOIN_REQ:
    case WIRE_NOTIFY_REQ:
    case WIRE_REMOVE_REQ:
    case WIRE_STEPDOWN_REQ:
    case WIRE_UPGRADE_REQ:
    /* These tell a stranger only who this node is, its indexes and its time. */
    case WIRE_IDENTITY_REQ:
    case WIRE_META_REQ:
    case WIRE_INDEX_REQ:
    case WIRE_SPEED:
    case WIRE_PING:
    /* These have an effect only as a part of an exchange that has begun. */
    case WIRE_FORWARD_RES:
    case WIRE_FORWARD_PART:
    case WIRE_FORWARD_PULL:
    case WIRE_SNAPSHOT_RES:
    case WIRE_PAGE_RES:
    case WIRE_CATALOG_RES:
    case WIRE_INDEX_RES:
    case WIRE_JOIN_RES:
    case WIRE_NOTIFY_RES:
    case WIRE_REMOVE_RES:
    case WIRE_STEPDOWN_RES:
    case WIRE_UPGRADE_RES:
    case WIRE_META_RES:
    case WIRE_IDENTITY_RES:
    case WIRE_REFUSED:
    case WIRE_PONG:
        return true;
    case WIRE_HELLO: /* handled by src/node/peer */
    case WIRE_BYE:
    case WIRE_CHALLENGE:
    case WIRE_KIND_MAX_:
        break;
    }
    return false;
}

/* A request to join, or a notice of a bootstrap. */
static void admission_frame(struct node *n, peer_conn c, const struct wire_frame *f)
{
    static const char text[] =
        "unauthorized: this cluster requires credentials, but has no users (-auth), so a node can "
        "join only if all have -node-secret-file or -node-verify-client";
    const struct wire_answer denial = {.rc = ERR_DENIED, .text = slice_str(text)};

    if (!n->config.peers.joins_need_secret || peer_has_proven_secret(n->peers, c)) {
        forwarded_request_run(n, c, f);
        return;
    }
    struct buf *out = peer_frame_begin(
        n->peers, c, f->kind == WIRE_JOIN_REQ ? WIRE_JOIN_RES : WIRE_NOTIFY_RES, f->stream);
    if (!out)
        return;
    (void)wire_answer_put(out, &denial);
    (void)peer_frame_send(n->peers, c);
}

static void on_frame(void *ctx, peer_conn c, const struct wire_frame *f)
{
    struct node *n = ctx;
    const struct peer_conns_entry *from = peer_conns_find(n, c);

    if (!from && f->kind == WIRE_IDENTITY_RES)
        peer_rpc_on_reply(n, c, f);
    if (!from || n->phase != NODE_OPEN || from->id == n->id || member_copy_refuse_own(n, from))
        return;
    const bool is_of_other_cluster =
        from->cluster_id && from->cluster_id != n->cluster_id && node_has_cluster(n);
    if (is_of_other_cluster) {
        peer_conn_close(n->peers, c); /* it was opened before this node had entries */
        return;
    }
    if (!may_send(n, from, f->kind))
        return;
    switch (f->kind) {
    case WIRE_RAFT:
        raft_frame_arrived(n, from, f->body);
        return;
    case WIRE_SNAPSHOT_REQ:
    case WIRE_PAGE_REQ:
        database_pool_on_request(n, c, f);
        return;
    case WIRE_SNAPSHOT_RES:
    case WIRE_PAGE_RES:
        pages_frame(n, from, f);
        return;
    case WIRE_CATALOG_REQ:
    case WIRE_CATALOG_RES:
        catalog_fetch_on_frame(n, from, f);
        return;
    case WIRE_WRITER_LOST:
        write_client_on_frame(n, f->body);
        return;
    case WIRE_HANDOVER:
        concurrent_on_handover(n, f->body);
        return;
    case WIRE_HEALTH:
        node_health_on_report(n, from->id, f->body);
        return;
    case WIRE_CDC:
        node_capture_on_message(n, from->id, f->body);
        return;
    case WIRE_IDENTITY_REQ:
        node_identity_reply(n, c, f->stream);
        return;
    case WIRE_SEEN_AT:
        peer_conns_on_seen_at(n, f->body);
        return;
    case WIRE_DRAIN_REQ:
    case WIRE_DRAIN_RES:
        member_change_on_drain(n, from, f->kind);
        return;
    case WIRE_ENTRIES_REQ:
    case WIRE_ENTRIES_RES:
        entry_fetch_on_frame(n, c, f);
        return;
    case WIRE_JOIN_REQ:
    case WIRE_NOTIFY_REQ:
        admission_frame(n, c, f);
        return;
    case WIRE_FORWARD_REQ:
    case WIRE_REMOVE_REQ:
    case WIRE_STEPDOWN_REQ:
    case WIRE_UPGRADE_REQ:
        forwarded_request_run(n, c, f);
        return;
    case WIRE_FORWARD_RES:
        request_forward_on_reply(n, c, f);
        return;
    case WIRE_FORWARD_PART:
        request_forward_part(n, c, f);
        return;
    case WIRE_FORWARD_PULL:
        forwarded_reply_next_part(n, c, f);
        return;
    case WIRE_META_REQ:
        if (!node_member(n, from->id))
            cluster_conflict_notify_removed(n, from);
        meta_frame(n, c, f);
        return;
    case WIRE_INDEX_REQ:
        read_index_on_request(n, c, f);
        return;
    case WIRE_INDEX_RES:
        read_index_on_reply(n, c, f);
        return;
    case WIRE_JOIN_RES:
    case WIRE_NOTIFY_RES:
    case WIRE_REMOVE_RES:
    case WIRE_STEPDOWN_RES:
    case WIRE_UPGRADE_RES:
    case WIRE_META_RES:
        member_copy_on_reply(n, from, f->stream);
        peer_rpc_on_reply(n, c, f);
        return;
    case WIRE_REFUSED:
        member_copy_notice(n, from, f->body);
        cluster_conflict_notice(n, from, f->body);
        return;
    case WIRE_SPEED:
        speed_links_on_frame(n, from, f->body);
        return;
    case WIRE_PING:
        member_clock_on_request(n, c, f->body);
        return;
    case WIRE_PONG:
        member_clock_on_reply(n, from, f->body);
        return;
    case WIRE_HELLO:
    case WIRE_BYE:
    case WIRE_IDENTITY_RES:
    case WIRE_CHALLENGE:
    case WIRE_KIND_MAX_:
        return;
    }
}

const struct peer_events node_peer_events = {
    .handshake_done = on_handshake,
    .frame = on_frame,
    .receiving = on_receiving,
    .lost = on_lost,
    .refused = on_refused,
    .drained = on_drained,
    .incompatible = on_incompatible,
    .refusing = on_refusing,
    .rejected = on_rejected,
};
