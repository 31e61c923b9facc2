/* node_peer_frames.c — handles connections and frames of other nodes: validates handshakes, and
 * passes each frame to the file that handles its kind. Raft gets only validated messages. */
#include "node_int.h"
#include <rq/util/endian.h>

/* ---- adopting a cluster id: a new node writes it to disk before it processes Raft messages --- */

static void adopt_run(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, membership.adopt_job);
    n->membership.adopt_rc =
        log_store_identity_save(n->replication.log_store, n->membership.adopt_id);
}

static void adopt_done(struct env_job *job)
{
    struct node *n = LIST_ENTRY(job, struct node, membership.adopt_job);

    ASSERT(n->membership.adopt_id != 0);
    if (n->membership.adopt_rc)
        env_halt(n->env, "the cluster's identity cannot be written to disk");
    n->cluster_id = n->membership.adopt_id;
    n->membership.adopt_id = 0;
    peer_conns_on_new_cluster(n);
    n->events->job_ended(n);
}

/* Raft's messages are ignored until the id of their cluster is durable. */
static void adopt_start(struct node *n, uint64_t cluster_id)
{
    ASSERT(!node_has_cluster(n));
    n->membership.adopt_id = cluster_id;
    n->membership.adopt_job.run = adopt_run;
    n->membership.adopt_job.done = adopt_done;
    env_job_submit(n->env, ENV_LANE_LOG, &n->membership.adopt_job);
}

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
    if (h->cluster_id && n->membership.conflict.kind == NODE_CONFLICT_STOPPED)
        return ERR_IDENTITY;
    /* A higher minimum is no reason: this node may not have received the last confirmation yet. */
    if (wire_hello_versions(h).max < n->replication.version.committed)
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
    if (n->replication.conn_count == n->replication.conn_cap) {
        uint32_t cap = n->replication.conn_cap ? n->replication.conn_cap * 2 : 16;
        struct peer_conns_entry *grown =
            mem_realloc(n->replication.conns, mem_array_bytes(cap, sizeof(*grown)));
        if (!grown)
            return ERR_NOMEM;
        n->replication.conns = grown;
        n->replication.conn_cap = cap;
    }
    struct peer_conns_entry *k = &n->replication.conns[n->replication.conn_count++];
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
    if (n->replication.raft && n->phase == NODE_OPEN)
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
        *k = n->replication.conns[--n->replication.conn_count];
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

static int incoming_reserve(struct raft_driver_incoming *in)
{
    if (in->count < in->cap)
        return 0;
    uint32_t cap = in->cap ? in->cap * 2 : 256;
    void *entries = mem_realloc(in->entries, mem_array_bytes(cap, sizeof(struct log_entry *)));
    if (!entries)
        return ERR_NOMEM;
    in->entries = entries;
    void *meta = mem_realloc(in->meta, mem_array_bytes(cap, sizeof(struct raft_entry)));
    if (!meta)
        return ERR_NOMEM;
    in->meta = meta;
    in->cap = cap;
    return 0;
}

static int incoming_conf(struct node *n, const struct wire_entry *e, struct raft_entry *meta)
{
    struct wire_conf conf;

    if (n->replication.incoming.conf_count == RAFT_ENTRIES_PER_STEP)
        return ERR_PROTOCOL;
    int rc = wire_conf_get(e->payload, &conf);
    if (rc)
        return rc;
    if (conf.version > n->config.replication.versions.max)
        return ERR_VERSION;
    struct raft_conf *out = mem_alloc(sizeof(*out));
    if (!out)
        return ERR_NOMEM;
    n->replication.incoming.confs[n->replication.incoming.conf_count++] = out;
    wire_conf_to_raft(&conf, n->id, n->store_id, out);
    meta->conf = out;
    return 0;
}

static int incoming_visit(void *ctx, uint64_t index, const struct wire_entry *e)
{
    struct node *n = ctx;
    struct wire_cmd cmd;

    ASSERT(n->replication.incoming.conf_count <= n->replication.incoming.count);
    (void)index;
    if (incoming_reserve(&n->replication.incoming))
        return ERR_NOMEM;
    struct raft_entry *meta = &n->replication.incoming.meta[n->replication.incoming.count];
    memset(meta, 0, sizeof(*meta));
    meta->term = e->term;
    meta->kind = e->kind;
    meta->bytes = (uint32_t)e->payload.len;
    int rc = 0;
    if (e->kind == RAFT_ENTRY_CONF)
        rc = incoming_conf(n, e, meta);
    else if (e->kind == RAFT_ENTRY_NORMAL)
        rc = wire_cmd_open(e->payload, true, &cmd);
    if (rc)
        return rc;
    struct log_entry *copy = entry_cache_new_entry(e->payload.len);
    if (!copy)
        return ERR_NOMEM;
    copy->term = e->term;
    copy->kind = e->kind;
    if (copy->len)
        memcpy(copy->payload, e->payload.data, copy->len);
    n->replication.incoming.entries[n->replication.incoming.count++] = copy;
    return 0;
}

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
    const bool is_full = sole ? wal_pace_refuses_entries(sole) : n->databases.watch.refuses_entries;
    return node_resets_log(n) || (m->span.count > 0 && is_full);
}

static void raft_frame(struct node *n, const struct peer_conns_entry *from, struct slice body)
{
    struct raft_msg m;

    ASSERT(n->cluster_id != 0);
    memset(&m, 0, sizeof(m));
    ASSERT(n->replication.incoming.count == 0);
    int rc = wire_raft_get(body, &m, incoming_visit, n);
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
        n->replication.incoming.first = m.log_index + 1;
        m.entries = n->replication.incoming.meta;
        struct raft_in in = {.kind = RAFT_IN_MSG, .u.msg = &m};
        rc = raft_driver_step(n, &in);
        read_freshness_on_contact(n, &m);
    }
    if (rc == ERR_VERSION)
        env_log_limited(
            n->env, &n->replication.version.log_limit, ENV_LOG_ERROR, "cluster",
            "refusing log entries from %s, which need a newer release: upgrade this node",
            from->raft_addr);
    else if (rc)
        raft_logging_line(n, NODE_RAFT_LOG_ERROR, "ignoring a malformed message: error=\"%s\"",
                          err_text_of(rc));

    for (uint32_t i = 0; i < n->replication.incoming.count; i++)
        entry_cache_unref(n->replication.incoming.entries[i]);
    for (uint32_t i = 0; i < n->replication.incoming.conf_count; i++)
        mem_free(n->replication.incoming.confs[i]);
    n->replication.incoming.count = 0;
    n->replication.incoming.conf_count = 0;
}

/* The id of the other node is 0 if it had no entries at the handshake. */
static void raft_frame_arrived(struct node *n, const struct peer_conns_entry *from,
                               struct slice body)
{
    const bool is_of_other_cluster = from->cluster_id != 0 && from->cluster_id != n->cluster_id;

    if (!node_has_cluster(n))
        bootstrap_on_raft_message(n);
    if (n->membership.adopt_id != 0)
        return;
    if (is_of_other_cluster)
        adopt_start(n, from->cluster_id);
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
